import io.lettuce.core.ClientOptions;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.SocketOptions;
import io.lettuce.core.resource.ClientResources;
import io.lettuce.core.resource.Delay;
import io.lettuce.core.resource.NettyCustomizer;
import io.netty.channel.Channel;
import io.netty.handler.timeout.ReadTimeoutHandler;
import java.io.IOException;
import java.time.Duration;
import java.util.Arrays;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.Config;
import org.redisson.config.ReadMode;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisSentinelClient;

/**
 * Jedis, Lettuce or Redisson through Sentinel. The first argument names the library. {@code sentinel/libraries.rs} describes the
 * others, and judges the writes.
 */
final class SentinelClients {
  private final String name;
  private final String password = System.getenv("SHOP_PASSWORD");
  private final List<String> sentinels;

  private SentinelClients(String name, List<String> sentinels) {
    this.name = name;
    this.sentinels = sentinels;
  }

  public static void main(String[] arguments) throws IOException, InterruptedException {
    SentinelClients clients = new SentinelClients(arguments[1], Arrays.stream(arguments).skip(2).toList());
    try {
      Consumer<String> push = Scenario.retry(() -> switch (arguments[0]) {
        case "Jedis" -> clients.jedis();
        case "Lettuce" -> clients.lettuce();
        case "Redisson" -> clients.redisson();
        default -> throw new AssertionError("no such library: " + arguments[0]);
      });
      Steps.repeat(number -> push.accept(String.valueOf(number)), () -> Steps.check(false, "the test reads the list itself"), 30);
    } catch (RuntimeException | AssertionError error) {
      error.printStackTrace();
      // The threads of the libraries would keep the process.
      System.exit(1);
    }
    System.exit(0);
  }

  private Consumer<String> jedis() {
    // As in docs/develop/clients.md:
    RedisSentinelClient client = RedisSentinelClient.builder()
        .masterName(name)
        .sentinels(new LinkedHashSet<>(sentinels.stream().map(HostAndPort::from).toList()))
        .clientConfig(DefaultJedisClientConfig.builder().user(name).password(password).timeoutMillis(2000).build())
        .build();

    return value -> client.rpush("Jedis", value);
  }

  private Consumer<String> lettuce() {
    // As in docs/develop/clients.md:
    Duration second = Duration.ofSeconds(1);
    RedisURI uri = RedisURI.create("redis-sentinel://" + String.join(",", sentinels) + "?timeout=2s#" + name);
    uri.setAuthentication(name, password.toCharArray());
    uri.getSentinels().forEach(sentinel -> sentinel.setTimeout(second));
    NettyCustomizer closeIfSilent = new NettyCustomizer() {
      @Override public void afterChannelInitialized(Channel channel) { channel.pipeline().addFirst(new ReadTimeoutHandler(3)); }
    };
    var resources = ClientResources.builder().nettyCustomizer(closeIfSilent).reconnectDelay(Delay.constant(Duration.ofMillis(200))).build();
    RedisClient client = RedisClient.create(resources, uri);
    client.setOptions(ClientOptions.builder()
        .socketOptions(SocketOptions.builder().connectTimeout(second).build())
        .replayFilter(command -> true).disconnectedBehavior(ClientOptions.DisconnectedBehavior.REJECT_COMMANDS)
        .build());
    var connection = client.connect();
    resources.eventExecutorGroup().scheduleAtFixedRate(connection.async()::ping, 1, 1, TimeUnit.SECONDS);

    return value -> connection.sync().rpush("Lettuce", value);
  }

  private Consumer<String> redisson() {
    // As in docs/develop/clients.md:
    Config config = new Config().setUsername(name).setPassword(password);
    config.useSentinelServers()
        .setMasterName(name)
        .addSentinelAddress(sentinels.stream().map(address -> "redis://" + address).toArray(String[]::new))
        .setReadMode(ReadMode.MASTER)
        .setConnectTimeout(1000)
        .setTimeout(2000)
        .setRetryAttempts(0);
    RedissonClient client = Redisson.create(config);

    return client.<String>getList("Redisson", StringCodec.INSTANCE)::add;
  }
}
