import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.function.IntConsumer;

/** Repeats what an application does while the test kills and freezes servers. */
final class Steps {
  private Steps() {}

  /**
   * Calls {@code step} with 1, 2, 3 and so on. Errors are expected, but no wrong answers. After the input line {@code list} it calls
   * {@code list}, which checks that all confirmed writes are there. After any other line it ends.
   *
   * <p>Prints {@code worked} and the number after each success, and in the end the longest time without one, in ms, then the
   * number of steps and of errors.
   */
  static void repeat(IntConsumer step, Runnable list, long pauseMs) throws IOException, InterruptedException {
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
        list.run();
        last = System.nanoTime();
      }
      try {
        step.accept(++steps);
        if (steps - failed == 1) {
          // The first step loads classes and connects.
          System.out.println("ready");
        } else {
          longest = Math.max(longest, System.nanoTime() - last);
        }
        System.out.println("worked " + steps);
        last = System.nanoTime();
      } catch (RuntimeException error) {
        failed++;
        System.err.println(error);
      }
      Thread.sleep(pauseMs);
    }
    System.out.println("done " + longest / 1_000_000 + " " + steps + " " + failed);
  }

  /** A wrong answer ends the process. */
  static void check(boolean holds, String otherwise) {
    if (!holds) {
      throw new AssertionError(otherwise);
    }
  }
}
