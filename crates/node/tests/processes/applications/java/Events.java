import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/** What a listener has been told. */
final class Events {
  private final BlockingQueue<String> told = new LinkedBlockingQueue<>();

  void add(String event) {
    told.add(event);
  }

  /** Waits for these events, in any order. Each must come once, and no other. */
  void expect(List<String> events) throws InterruptedException {
    List<String> missing = new ArrayList<>(events);
    while (!missing.isEmpty()) {
      String event = told.poll(60, TimeUnit.SECONDS);
      Steps.check(missing.remove(event), "got " + event + " while waiting for " + missing);
    }
    Steps.check(told.isEmpty(), "further events: " + told);
  }

  /** Ends the process when the calling thread fails, which the threads of a library would otherwise outlive. */
  static void exitOnFailure() {
    Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
      error.printStackTrace();
      System.exit(1);
    });
  }
}
