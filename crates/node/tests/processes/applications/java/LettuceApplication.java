import io.lettuce.core.RedisURI;
import io.lettuce.core.ScanArgs;
import io.lettuce.core.ScanIterator;
import io.lettuce.core.SocketOptions;
import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.ClusterTopologyRefreshOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.cluster.api.sync.RedisAdvancedClusterCommands;
import io.lettuce.core.cluster.models.partitions.RedisClusterNode.NodeFlag;
import io.lettuce.core.resource.ClientResources;
import io.lettuce.core.resource.Delay;
import java.io.IOException;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;

/** Lettuce as a cluster client. The arguments are the addresses that it knows. */
final class LettuceApplication extends Scenario {
  private final RedisAdvancedClusterCommands<String, String> commands;

  private LettuceApplication(RedisAdvancedClusterCommands<String, String> commands) {
    super("lettuce");
    this.commands = commands;
  }

  public static void main(String[] addresses) throws IOException, InterruptedException {
    List<RedisURI> seeds = Arrays.stream(addresses).map(address -> RedisURI.create("redis://" + address)).toList();
    // As in docs/develop/other-clients.md:
    Duration timeout = Duration.ofMillis(500);
    seeds.forEach(seed -> seed.setTimeout(timeout));
    ClientResources resources = ClientResources.builder().reconnectDelay(Delay.constant(timeout)).build();
    RedisClusterClient client = RedisClusterClient.create(resources, seeds);
    client.setOptions(ClusterClientOptions.builder()
        .socketOptions(SocketOptions.builder().connectTimeout(timeout).build())
        .topologyRefreshOptions(ClusterTopologyRefreshOptions.builder().enablePeriodicRefresh(timeout).build())
        .nodeFilter(node -> !node.is(NodeFlag.FAIL))
        .build());

    try (client) {
      new LettuceApplication(retry(() -> client.connect().sync())).run();
    } finally {
      resources.shutdown();
    }
  }

  @Override
  void set(String key, String value) {
    commands.set(key, value);
  }

  @Override
  String get(String key) {
    return commands.get(key);
  }

  @Override
  long increment(String key) {
    return commands.incr(key);
  }

  @Override
  Collection<String> keys(String pattern) {
    return commands.keys(pattern);
  }

  @Override
  Collection<String> scan(String pattern) {
    return ScanIterator.scan(commands, ScanArgs.Builder.matches(pattern).limit(100)).stream().toList();
  }
}
