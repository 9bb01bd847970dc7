import java.io.IOException;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.redisson.Redisson;
import org.redisson.api.RFuture;
import org.redisson.api.RLock;
import org.redisson.api.RRateLimiter;
import org.redisson.api.RateType;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * Two clients of Redisson. One holds several locks for the whole run, which only their renewal allows. Both hand other locks over,
 * and share a rate limiter. The arguments are {@code plain} or {@code cluster}, and the addresses that they know.
 */
final class RedissonLocks {
  /** The default is 30 s. The test keeps a server down for longer than this. */
  private static final long LEASE_MS = 12_000;

  private static final int HELD = 8;
  private static final int PERMITS = 20;

  private final RedissonClient holder;
  private final RedissonClient rival;

  /** The beginning of the keys of this process. It has no hash tag, so the locks are in different slots. */
  private final String name;

  private final List<RLock> held;
  private final long lockedAt;
  private int granted;
  private int refused;
  private int failedPermits;

  private RedissonLocks(String mode, String[] addresses) {
    holder = connect(mode, addresses);
    rival = connect(mode, addresses);
    name = "redisson-" + mode;
    held = IntStream.range(0, HELD).mapToObj(number -> holder.getLock(name + ":held:" + number)).toList();
    held.forEach(RLock::lock);
    lockedAt = System.nanoTime();
    Steps.check(limiter(holder).trySetRate(RateType.OVERALL, PERMITS, Duration.ofHours(1)), "the rate is not set");
  }

  public static void main(String[] arguments) throws IOException, InterruptedException {
    String[] addresses = Arrays.stream(arguments).skip(1).map(address -> "redis://" + address).toArray(String[]::new);
    try {
      RedissonLocks application = new RedissonLocks(arguments[0], addresses);
      Steps.repeat(application::step, application::list, 100);
    } catch (RuntimeException | AssertionError error) {
      error.printStackTrace();
      // The threads of Redisson would keep the process.
      System.exit(1);
    }
    System.exit(0);
  }

  private static RedissonClient connect(String mode, String[] addresses) {
    Config config = new Config().setLockWatchdogTimeout(LEASE_MS).setThreads(2).setNettyThreads(2);
    if (mode.equals("plain")) {
      config.useSingleServer().setAddress(addresses[0]);
    } else {
      // As in docs/develop/applications.md:
      config.useClusterServers().addNodeAddress(addresses).setScanInterval(500);
    }
    return Redisson.create(config);
  }

  private RRateLimiter limiter(RedissonClient client) {
    return client.getRateLimiter(name + ":limiter");
  }

  private void step(int number) {
    String taken = held.get(number % HELD).getName();
    Steps.check(!rival.getLock(taken).tryLock(), taken + " was given to a second client");
    handOver(name + ":passed:" + number);
    try {
      if (limiter(number % 2 == 0 ? holder : rival).tryAcquire()) {
        granted++;
      } else {
        refused++;
      }
    } catch (RuntimeException error) {
      failedPermits++;
      throw error;
    }
    Steps.check(granted <= PERMITS, granted + " permits were granted");
  }

  /** The rival waits for a lock, and learns of its release from a message that a script publishes. */
  private void handOver(String lock) {
    long thread = 1;
    Steps.check(holder.getLock(lock).tryLock(), lock + " is new, but not free");
    RFuture<Boolean> waiting = rival.getLock(lock).tryLockAsync(3, 60, TimeUnit.SECONDS, thread);
    Steps.check(!rival.getLock(lock).tryLock(), lock + " was given to a second client");
    holder.getLock(lock).unlock();
    if (!waiting.toCompletableFuture().join()) {
      throw new IllegalStateException("the release of " + lock + " was not noticed");
    }
    rival.getLock(lock).unlockAsync(thread).toCompletableFuture().join();
  }

  private void list() {
    Steps.check(System.nanoTime() - lockedAt > TimeUnit.MILLISECONDS.toNanos(LEASE_MS), "the first lease has not ended");
    for (RLock lock : held) {
      Steps.check(Scenario.retry(lock::isHeldByCurrentThread), lock.getName() + " has expired");
      lock.unlock();
      Steps.check(rival.getLock(lock.getName()).tryLock(), lock.getName() + " is not free after its release");
    }
    // Redisson may have sent one request again without telling.
    Steps.check(refused > 0 && granted + failedPermits + 1 >= PERMITS, granted + " permits granted, " + refused + " refused");
    // The next step would find them held by the rival.
    held.forEach(lock -> rival.getLock(lock.getName()).unlock());
    held.forEach(RLock::lock);
    System.out.println("listed " + HELD);
  }
}
