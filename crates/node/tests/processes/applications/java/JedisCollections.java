import java.io.IOException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Collectors;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.JedisPubSub;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.RedisClusterClient;
import redis.clients.jedis.UnifiedJedis;
import redis.clients.jedis.exceptions.JedisException;
import redis.clients.jedis.resps.Tuple;

/**
 * Jedis with default settings: a hash, a set, a sorted set, a queue and a channel. The arguments are {@code plain} or {@code cluster},
 * and the addresses that it knows.
 */
final class JedisCollections {
  /** How often Jedis may have sent a push or a pop again without telling, because its connection broke. */
  private static final int REPEATED = 2;

  private final UnifiedJedis client;

  /** The beginning of the keys of this process, and its channel. */
  private final String name;

  private final List<String> stored = new ArrayList<>();
  private final List<String> pushed = new ArrayList<>();
  private final List<String> popped = new ArrayList<>();
  private final BlockingQueue<String> messages = new LinkedBlockingQueue<>();
  private int failedPops;

  private JedisCollections(String mode, UnifiedJedis client) {
    this.client = client;
    this.name = "jedis-" + mode;
  }

  public static void main(String[] arguments) throws IOException, InterruptedException {
    Set<HostAndPort> seeds = Arrays.stream(arguments).skip(1).map(HostAndPort::from).collect(Collectors.toSet());
    UnifiedJedis client = arguments[0].equals("plain") ? RedisClient.create(seeds.iterator().next()) : RedisClusterClient.create(seeds);
    JedisCollections application = new JedisCollections(arguments[0], client);
    Thread subscriber = new Thread(application::subscribe);
    subscriber.setDaemon(true);
    subscriber.start();
    Steps.repeat(application::step, application::list, 100);
  }

  /** Jedis does not subscribe again by itself. */
  private void subscribe() {
    while (true) {
      try {
        client.subscribe(new JedisPubSub() {
          @Override
          public void onMessage(String channel, String message) {
            messages.add(message);
          }
        }, name);
      } catch (JedisException error) {
        System.err.println(error);
        LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(100));
      }
    }
  }

  private void step(int number) {
    String item = "item " + number;
    client.hset(name + ":hash", item, item);
    client.sadd(name + ":set", item);
    client.zadd(name + ":sorted", number + 0.5, item);
    stored.add(item);
    Steps.check(item.equals(client.hget(name + ":hash", item)), item + " is not in the hash");
    Double score = client.zscore(name + ":sorted", item);
    Steps.check(Double.valueOf(number + 0.5).equals(score), item + " has the score " + score);

    client.rpush(name + ":queue", item);
    pushed.add(item);
    pop();

    client.publish(name, item);
    await(item);
  }

  private void pop() {
    try {
      List<String> keyAndElement = client.blpop(1, name + ":queue");
      if (keyAndElement != null) {
        popped.add(keyAndElement.get(1));
      }
    } catch (JedisException error) {
      failedPops++;
      throw error;
    }
  }

  /** A message is lost while the subscriber has no connection. The step then fails. */
  private void await(String message) {
    try {
      String received;
      do {
        received = messages.poll(1, TimeUnit.SECONDS);
        if (received == null) {
          throw new IllegalStateException("the message " + message + " has not arrived");
        }
      } while (!received.equals(message));
    } catch (InterruptedException error) {
      throw new AssertionError(error);
    }
  }

  private void list() {
    Map<String, String> hash = Scenario.retry(() -> client.hgetAll(name + ":hash"));
    Steps.check(stored.stream().allMatch(item -> item.equals(hash.get(item))), "the hash is " + hash);
    Set<String> set = Scenario.retry(() -> client.smembers(name + ":set"));
    Steps.check(set.containsAll(stored), "the set is " + set);
    List<Tuple> sorted = Scenario.retry(() -> client.zrangeWithScores(name + ":sorted", 0, -1));
    Steps.check(sorted.stream().map(Tuple::getElement).filter(stored::contains).toList().equals(stored), "the sorted set is " + sorted);

    List<String> elements = new ArrayList<>(popped);
    elements.addAll(Scenario.retry(() -> client.lrange(name + ":queue", 0, -1)));
    List<String> notOnce = pushed.stream().filter(item -> Collections.frequency(elements, item) != 1).toList();
    Steps.check(notOnce.size() <= failedPops + REPEATED, "lost in the queue, or popped twice: " + notOnce);
    System.out.println("listed " + stored.size());
  }
}
