import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.event.EventListener;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.session.FindByIndexNameSessionRepository;
import org.springframework.session.Session;
import org.springframework.session.data.redis.RedisIndexedSessionRepository;
import org.springframework.session.data.redis.config.annotation.web.http.EnableRedisIndexedHttpSession;
import org.springframework.session.events.AbstractSessionEvent;
import org.springframework.session.events.SessionCreatedEvent;
import org.springframework.session.events.SessionDeletedEvent;
import org.springframework.session.events.SessionExpiredEvent;

/** Spring enables keyspace notifications itself. Its cleanup task is off, so the server must report an expiry without a read of the key. */
@EnableRedisIndexedHttpSession(cleanupCron = Scheduled.CRON_DISABLED)
class IndexedSessions {
    final BlockingQueue<AbstractSessionEvent> events = new LinkedBlockingQueue<>();

    static void run(RedisConnectionFactory factory) throws InterruptedException {
        try (var context = new AnnotationConfigApplicationContext()) {
            context.getBeanFactory().registerSingleton("redisConnectionFactory", factory);
            context.register(IndexedSessions.class);
            context.refresh();
            var sessions = context.getBean(RedisIndexedSessionRepository.class);
            context.getBean(IndexedSessions.class).logOutAndExpire(sessions);
            Jobs.session(sessions);
        }
    }

    @EventListener
    void record(AbstractSessionEvent event) {
        events.add(event);
    }

    void expect(Class<?> type, Session session) throws InterruptedException {
        var event = Objects.requireNonNull(events.poll(Jobs.TIMEOUT_SECONDS, TimeUnit.SECONDS), "no " + type.getSimpleName());
        Jobs.equal(List.of(event.getClass(), event.getSessionId()), List.of(type, session.getId()));
    }

    <S extends Session> S logIn(FindByIndexNameSessionRepository<S> sessions) throws InterruptedException {
        S session = sessions.createSession();
        session.setAttribute(FindByIndexNameSessionRepository.PRINCIPAL_NAME_INDEX_NAME, "ann");
        sessions.save(session);
        expect(SessionCreatedEvent.class, session);
        return session;
    }

    <S extends Session> void logOutAndExpire(FindByIndexNameSessionRepository<S> sessions) throws InterruptedException {
        S kept = logIn(sessions);
        S deleted = logIn(sessions);
        S idle = logIn(sessions);
        Jobs.equal(sessions.findByPrincipalName("ann").keySet(), Set.of(kept.getId(), deleted.getId(), idle.getId()));
        sessions.deleteById(deleted.getId());
        expect(SessionDeletedEvent.class, deleted);
        idle.setMaxInactiveInterval(Duration.ofSeconds(2));
        sessions.save(idle);
        expect(SessionExpiredEvent.class, idle);
        Jobs.equal(sessions.findByPrincipalName("ann").keySet(), Set.of(kept.getId()));
    }
}
