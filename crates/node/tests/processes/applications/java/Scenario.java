import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.function.Supplier;

/**
 * Repeats what an application does while the test kills and freezes servers. After the input line {@code list} it checks that all
 * keys are listed, and after any other line it ends.
 */
abstract class Scenario {
  private static final int ATTEMPTS = 10;

  /** For the keys of this process. */
  private final String name;

  private final List<String> written = new ArrayList<>();
  private long counted;

  Scenario(String name) {
    this.name = name;
  }

  abstract void set(String key, String value);

  abstract String get(String key);

  abstract long increment(String key);

  /** {@code KEYS} on all servers. */
  abstract Collection<String> keys(String pattern);

  /** {@code SCAN} on all servers. */
  abstract Collection<String> scan(String pattern);

  /** Errors are expected, but no wrong answers. Prints the longest time without a success, in ms, then the number of steps and of errors. */
  final void run() throws IOException, InterruptedException {
    BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    long last = System.nanoTime();
    long longest = 0;
    int steps = 0;
    int failed = 0;
    while (true) {
      if (input.ready()) {
        longest = Math.max(longest, System.nanoTime() - last);
        if (!"list".equals(input.readLine())) {
          break;
        }
        list();
        last = System.nanoTime();
      }
      try {
        step(++steps);
        if (steps - failed == 1) {
          // The first step loads classes and connects.
          System.out.println("ready");
        } else {
          longest = Math.max(longest, System.nanoTime() - last);
        }
        last = System.nanoTime();
      } catch (RuntimeException error) {
        failed++;
        System.err.println(error);
      }
      Thread.sleep(30);
    }
    System.out.println("done " + longest / 1_000_000 + " " + steps + " " + failed);
  }

  /** Writes a numbered value, reads it, and counts. */
  private void step(int number) {
    String key = name + ":" + number;
    set(key, key);
    written.add(key);
    check(key.equals(get(key)), "the value of " + key + " is wrong");
    long count = increment(name + ":count");
    check(count > counted, count + " after " + counted);
    counted = count;
  }

  private void list() {
    String pattern = name + ":*";
    for (Collection<String> found : List.of(retry(() -> keys(pattern)), retry(() -> scan(pattern)))) {
      Set<String> missing = new HashSet<>(written);
      missing.removeAll(new HashSet<>(found));
      check(missing.isEmpty(), "keys are not listed: " + missing);
    }
    System.out.println("listed " + written.size());
  }

  /** The timeouts are short for a busy machine, and for a JVM that still loads its classes. */
  static <T> T retry(Supplier<T> action) {
    for (int attempt = 1; ; attempt++) {
      try {
        return action.get();
      } catch (RuntimeException error) {
        if (attempt == ATTEMPTS) {
          throw error;
        }
        System.err.println(error);
      }
    }
  }

  private static void check(boolean holds, String otherwise) {
    if (!holds) {
      throw new AssertionError(otherwise);
    }
  }
}
