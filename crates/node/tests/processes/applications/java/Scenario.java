import java.io.IOException;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.function.Supplier;

/** Writes, counts and lists strings, with any library. */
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

  final void run() throws IOException, InterruptedException {
    Steps.repeat(this::step, this::list, 30);
  }

  /** Writes a numbered value, reads it, and counts. */
  private void step(int number) {
    String key = name + ":" + number;
    set(key, key);
    written.add(key);
    Steps.check(key.equals(get(key)), "the value of " + key + " is wrong");
    long count = increment(name + ":count");
    Steps.check(count > counted, count + " after " + counted);
    counted = count;
  }

  private void list() {
    String pattern = name + ":*";
    for (Collection<String> found : List.of(retry(() -> keys(pattern)), retry(() -> scan(pattern)))) {
      Set<String> missing = new HashSet<>(written);
      missing.removeAll(new HashSet<>(found));
      Steps.check(missing.isEmpty(), "keys are not listed: " + missing);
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
}
