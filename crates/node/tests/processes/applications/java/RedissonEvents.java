import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RLongAdder;
import org.redisson.api.RedissonClient;
import org.redisson.api.map.event.EntryExpiredListener;
import org.redisson.config.Config;

/** Redisson with default settings, and a client at each URL. RMapCache and RLongAdder both act on the reply of PUBLISH. */
final class RedissonEvents {
  private RedissonEvents() {}

  public static void main(String[] urls) throws InterruptedException {
    Events.exitOnFailure();
    List<RedissonClient> clients = Arrays.stream(urls).map(RedissonEvents::connect).toList();
    expire(clients);
    sum(clients.stream().map(client -> client.getLongAdder("visits")).toList());
    System.exit(0);
  }

  private static RedissonClient connect(String url) {
    Config config = new Config();
    config.useSingleServer().setAddress(url);
    return Redisson.create(config);
  }

  private static void expire(List<RedissonClient> clients) throws InterruptedException {
    List<Events> listeners = new ArrayList<>();
    for (RedissonClient client : clients) {
      Events events = new Events();
      EntryExpiredListener<String, Integer> listener = event -> events.add(event.getKey() + "=" + event.getValue());
      client.getMapCache("offers").addListener(listener);
      listeners.add(events);
    }
    List<String> entries = new ArrayList<>();
    for (int number = 0; number < 20; number++) {
      clients.get(number % clients.size()).getMapCache("offers").put("offer" + number, number, 1, TimeUnit.SECONDS);
      entries.add("offer" + number + "=" + number);
    }
    for (Events events : listeners) {
      events.expect(entries);
    }
  }

  private static void sum(List<RLongAdder> adders) {
    long added = 0;
    for (int round = 1; round <= 100; round++) {
      for (RLongAdder adder : adders) {
        adder.add(round);
        added += round;
      }
      long sum = adders.get(round % adders.size()).sum();
      Steps.check(sum == added, "the sum is " + sum + " instead of " + added);
    }
  }
}
