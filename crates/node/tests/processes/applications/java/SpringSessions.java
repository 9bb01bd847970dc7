import io.lettuce.core.SocketOptions;
import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.ClusterTopologyRefreshOptions;
import io.lettuce.core.cluster.models.partitions.RedisClusterNode.NodeFlag;
import io.lettuce.core.resource.ClientResources;
import io.lettuce.core.resource.Delay;
import java.io.IOException;
import java.time.Duration;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.springframework.data.redis.connection.RedisClusterConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceClientConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.RedisTemplate;
import org.springframework.data.redis.serializer.RedisSerializer;
import org.springframework.session.Session;
import org.springframework.session.SessionRepository;
import org.springframework.session.data.redis.RedisSessionRepository;

/**
 * Spring Session with Lettuce: visitors fill a cart, log in, and log out. The arguments are the mode and the addresses. The modes
 * {@code plain} and {@code cluster} have default settings, {@code tuned-cluster} has those of the manual.
 *
 * @param <S> the sessions of the repository, whose class is not public
 */
final class SpringSessions<S extends Session> {
  private final SessionRepository<S> sessions;
  private final RedisTemplate<String, Object> redis;

  /** The sessions that must exist, each with the number of its visitor. */
  private final Map<String, Integer> loggedIn = new HashMap<>();

  /** The ids from before a login, and of visitors who have logged out. */
  private final Set<String> ended = new HashSet<>();

  /** The id of a session that every step changes, so that it lives through all failures. */
  private String regular;

  private int regularVisits;

  private SpringSessions(SessionRepository<S> sessions, RedisTemplate<String, Object> redis) {
    this.sessions = sessions;
    this.redis = redis;
  }

  public static void main(String[] arguments) throws IOException, InterruptedException {
    LettuceConnectionFactory connections = connect(arguments[0], List.of(arguments).subList(1, arguments.length));
    connections.afterPropertiesSet();
    // The template that @EnableRedisHttpSession makes.
    RedisTemplate<String, Object> redis = new RedisTemplate<>();
    redis.setKeySerializer(RedisSerializer.string());
    redis.setHashKeySerializer(RedisSerializer.string());
    redis.setConnectionFactory(connections);
    redis.afterPropertiesSet();
    SpringSessions<?> application = new SpringSessions<>(new RedisSessionRepository(redis), redis);
    Steps.repeat(application::step, application::list, 150);
    connections.destroy();
  }

  private static LettuceConnectionFactory connect(String mode, List<String> seeds) {
    if (mode.equals("plain")) {
      return new LettuceConnectionFactory(LettuceConnectionFactory.createRedisConfiguration("redis://" + seeds.get(0)));
    }
    if (mode.equals("cluster")) {
      return new LettuceConnectionFactory(new RedisClusterConfiguration(seeds));
    }
    // As in docs/develop/applications.md:
    Duration timeout = Duration.ofMillis(500);
    LettuceClientConfiguration lettuce = LettuceClientConfiguration.builder()
        .commandTimeout(Duration.ofSeconds(2))
        .clientResources(ClientResources.builder().reconnectDelay(Delay.constant(timeout)).build())
        .clientOptions(ClusterClientOptions.builder()
            .socketOptions(SocketOptions.builder().connectTimeout(timeout).build())
            .topologyRefreshOptions(ClusterTopologyRefreshOptions.builder().enablePeriodicRefresh(timeout).build())
            .nodeFilter(node -> !node.is(NodeFlag.FAIL))
            .build())
        .build();
    return new LettuceConnectionFactory(new RedisClusterConfiguration(seeds), lettuce);
  }

  private void step(int visitor) {
    visitAgain(visitor);

    S session = sessions.createSession();
    session.setAttribute("cart", cart(visitor));
    session.setAttribute("guest", true);
    sessions.save(session);

    // A login changes the id. That is RENAME for a plain client, and DUMP, RESTORE and DEL for a cluster client.
    String guestId = session.getId();
    session = find(guestId);
    String id = session.changeSessionId();
    session.setAttribute("user", visitor);
    session.removeAttribute("guest");
    sessions.save(session);
    ended.add(guestId);
    checkEnded(guestId);
    checkLoggedIn(id, visitor);

    if (visitor % 3 == 0) {
      sessions.deleteById(id);
      ended.add(id);
      checkEnded(id);
    } else {
      loggedIn.put(id, visitor);
    }
  }

  private void visitAgain(int visits) {
    S session = regular == null ? sessions.createSession() : find(regular);
    int found = session.getAttributeOrDefault("visits", 0);
    Steps.check(found >= regularVisits, found + " visits after " + regularVisits);
    session.setAttribute("visits", visits);
    sessions.save(session);
    regular = session.getId();
    regularVisits = visits;
  }

  private void list() {
    loggedIn.forEach((id, visitor) -> {
      Scenario.retry(() -> checkLoggedIn(id, visitor));
      long secondsLeft = Scenario.retry(() -> redis.getExpire("spring:session:sessions:" + id));
      Steps.check(secondsLeft > 0, "the session " + id + " does not expire");
    });
    ended.forEach(id -> Steps.check(Scenario.retry(() -> sessions.findById(id)) == null, "the session " + id + " is back"));
    System.out.println("listed " + loggedIn.size());
  }

  private static List<String> cart(int visitor) {
    return List.of("tea", "cup " + visitor);
  }

  private S find(String id) {
    S session = sessions.findById(id);
    Steps.check(session != null, "the session " + id + " is lost");
    return session;
  }

  private S checkLoggedIn(String id, int visitor) {
    S session = find(id);
    Map<String, Object> attributes = new HashMap<>();
    session.getAttributeNames().forEach(name -> attributes.put(name, session.getAttribute(name)));
    Steps.check(attributes.equals(Map.of("cart", cart(visitor), "user", visitor)), "visitor " + visitor + " has " + attributes);
    return session;
  }

  private void checkEnded(String id) {
    Steps.check(sessions.findById(id) == null, "the session " + id + " has not ended");
  }
}
