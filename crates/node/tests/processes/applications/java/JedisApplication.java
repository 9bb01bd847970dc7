import java.io.File;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Set;
import java.util.stream.Collectors;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.RedisClusterClient;
import redis.clients.jedis.SslOptions;
import redis.clients.jedis.UnifiedJedis;

/**
 * Jedis. The arguments are {@code plain} or {@code cluster}, and the addresses that it knows. With the variable {@code TRUST_STORE} it
 * connects with TLS, as the user {@code shop} with the password in {@code SHOP_PASSWORD}.
 */
final class JedisApplication extends Scenario {
  private final UnifiedJedis client;

  private JedisApplication(String mode, UnifiedJedis client) {
    super("jedis-" + mode);
    this.client = client;
  }

  public static void main(String[] arguments) throws IOException, InterruptedException {
    Set<HostAndPort> seeds = Arrays.stream(arguments).skip(1).map(HostAndPort::from).collect(Collectors.toSet());
    try (UnifiedJedis client = connect(arguments[0], seeds)) {
      new JedisApplication(arguments[0], client).run();
    }
  }

  private static UnifiedJedis connect(String mode, Set<HostAndPort> seeds) {
    // As in docs/develop/other-clients.md:
    DefaultJedisClientConfig.Builder config = DefaultJedisClientConfig.builder().timeoutMillis(500);

    String trustStore = System.getenv("TRUST_STORE");
    if (trustStore != null) {
      String password = System.getenv("SHOP_PASSWORD");
      // As in docs/develop/other-clients.md:
      SslOptions tls = SslOptions.builder().truststore(new File(trustStore), "changeit".toCharArray()).build();
      config.sslOptions(tls).user("shop").password(password);
    }

    if (mode.equals("plain")) {
      return RedisClient.builder().hostAndPort(seeds.iterator().next()).clientConfig(config.build()).build();
    }
    // As in docs/develop/other-clients.md:
    RedisClusterClient client = RedisClusterClient.builder()
        .nodes(seeds)
        .clientConfig(config.build())
        .maxTotalRetriesDuration(Duration.ofSeconds(1))
        .topologyRefreshPeriod(Duration.ofMillis(500))
        .build();

    return client;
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
