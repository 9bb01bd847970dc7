import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Set;
import java.util.stream.Collectors;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClusterClient;

/** Jedis as a cluster client. The arguments are the addresses that it knows. */
final class JedisApplication extends Scenario {
  private final RedisClusterClient client;

  private JedisApplication(RedisClusterClient client) {
    super("jedis");
    this.client = client;
  }

  public static void main(String[] addresses) throws IOException, InterruptedException {
    Set<HostAndPort> seeds = Arrays.stream(addresses).map(HostAndPort::from).collect(Collectors.toSet());
    // As in docs/clients.md:
    RedisClusterClient client = RedisClusterClient.builder()
        .nodes(seeds)
        .clientConfig(DefaultJedisClientConfig.builder().timeoutMillis(500).build())
        .maxTotalRetriesDuration(Duration.ofSeconds(1))
        .topologyRefreshPeriod(Duration.ofMillis(500))
        .build();

    try (client) {
      new JedisApplication(client).run();
    }
  }

  @Override
  void set(String key, String value) {
    client.set(key, value);
  }

  @Override
  String get(String key) {
    return client.get(key);
  }

  @Override
  long increment(String key) {
    return client.incr(key);
  }

  @Override
  Collection<String> keys(String pattern) {
    return client.keys(pattern);
  }

  @Override
  Collection<String> scan(String pattern) {
    return client.scanIteration(100, pattern).collect(new ArrayList<>());
  }
}
