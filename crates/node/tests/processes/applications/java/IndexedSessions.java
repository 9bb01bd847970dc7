import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Set;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.session.Session;
import org.springframework.session.data.redis.RedisIndexedSessionRepository;
import org.springframework.session.data.redis.RedisIndexedSessionRepository.RedisSession;
import org.springframework.session.data.redis.config.annotation.web.http.EnableRedisIndexedHttpSession;
import org.springframework.session.events.AbstractSessionEvent;

/**
 * Indexed Spring Session with default settings, and an application at each URL. It turns keyspace notifications on itself. Every
 * application must hear of each session's beginning and end, and ended sessions must leave the index.
 */
final class IndexedSessions {
  private static final String INDEX = RedisIndexedSessionRepository.PRINCIPAL_NAME_INDEX_NAME;

  @EnableRedisIndexedHttpSession
  static class Settings {}

  private final Events events = new Events();
  private final RedisIndexedSessionRepository sessions;

  private IndexedSessions(String url) {
    AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext();
    context.registerBean(LettuceConnectionFactory.class,
        () -> new LettuceConnectionFactory(LettuceConnectionFactory.createRedisConfiguration(url)));
    context.register(Settings.class);
    context.addApplicationListener(event -> {
      if (event instanceof AbstractSessionEvent about) {
        events.add(about.getClass().getSimpleName() + " " + about.getSessionId());
      }
    });
    context.refresh();
    sessions = context.getBean(RedisIndexedSessionRepository.class);
  }

  public static void main(String[] urls) throws InterruptedException {
    Events.exitOnFailure();
    List<IndexedSessions> applications = Arrays.stream(urls).map(IndexedSessions::new).toList();
    List<String> expected = new ArrayList<>();
    for (int number = 0; number < 20; number++) {
      String id = applications.get(number % urls.length).logIn(Duration.ofSeconds(3)).getId();
      expected.addAll(List.of("SessionCreatedEvent " + id, "SessionExpiredEvent " + id));
    }
    String lasting = applications.get(0).logIn(Duration.ofHours(1)).getId();
    expected.add("SessionCreatedEvent " + lasting);
    for (IndexedSessions application : applications) {
      application.expect(expected, Set.of(lasting));
    }
    applications.get(1).sessions.deleteById(lasting);
    for (IndexedSessions application : applications) {
      application.expect(List.of("SessionDeletedEvent " + lasting), Set.of());
    }
    System.exit(0);
  }

  private Session logIn(Duration lifetime) {
    RedisSession session = sessions.createSession();
    session.setAttribute(INDEX, "ada");
    session.setMaxInactiveInterval(lifetime);
    sessions.save(session);
    return session;
  }

  private void expect(List<String> expected, Set<String> indexed) throws InterruptedException {
    events.expect(expected);
    // findByPrincipalName would hide the entries of expired sessions.
    Set<Object> found = sessions.getSessionRedisOperations().opsForSet().members("spring:session:index:" + INDEX + ":ada");
    Steps.check(indexed.equals(found), "the index has " + found);
  }
}
