import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import org.springframework.data.redis.cache.RedisCacheConfiguration;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.RedisTemplate;
import org.springframework.data.redis.serializer.RedisSerializer;
import org.springframework.session.Session;
import org.springframework.session.SessionRepository;
import org.springframework.session.data.redis.RedisSessionRepository;

/** {@code java Jobs JOB} uses one library as an application would, with the server in REDIS_URL. */
public class Jobs {
    static final Duration HOUR = Duration.ofHours(1);
    static final int TIMEOUT_SECONDS = 90;

    public static void main(String[] arguments) throws InterruptedException {
        // The threads of a client would keep a failed job running.
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        var factory = new LettuceConnectionFactory(LettuceConnectionFactory.createRedisConfiguration(System.getenv("REDIS_URL")));
        factory.start();
        var template = new RedisTemplate<String, Object>();
        template.setConnectionFactory(factory);
        template.afterPropertiesSet();
        switch (arguments[0]) {
            case "spring-cache" -> cache(factory);
            case "spring-template" -> template(template);
            case "spring-session" -> {
                template.setKeySerializer(RedisSerializer.string());
                template.setHashKeySerializer(RedisSerializer.string());
                session(new RedisSessionRepository(template));
            }
            case "spring-session-indexed" -> IndexedSessions.run(factory);
            case "redisson" -> new RedissonJobs().run();
            default -> throw new IllegalArgumentException(arguments[0]);
        }
        factory.destroy();
    }

    static void equal(Object found, Object expected) {
        if (!Objects.equals(found, expected)) throw new AssertionError("found " + found + ", expected " + expected);
    }

    static void cache(LettuceConnectionFactory factory) throws InterruptedException {
        var manager = RedisCacheManager.builder(factory).cacheDefaults(RedisCacheConfiguration.defaultCacheConfig().entryTtl(HOUR)).build();
        var books = manager.getCache("books");
        var authors = manager.getCache("authors");
        equal(books.get(1, () -> List.of("é", 2)), List.of("é", 2));
        equal(books.get(1, () -> List.of()), List.of("é", 2));
        equal(authors.putIfAbsent(1, "ann"), null);
        // put, evict and clear may return before their commands have run.
        books.put(2, "second");
        while (books.get(2) == null) Thread.sleep(20);
        books.evict(2);
        while (books.get(2) != null) Thread.sleep(20);
        books.clear();
        while (books.get(1) != null) Thread.sleep(20);
        equal(authors.putIfAbsent(1, "bob").get(), "ann");
    }

    /** The default serializer makes keys, fields and elements binary. */
    static void template(RedisTemplate<String, Object> template) throws InterruptedException {
        template.opsForValue().set("value", List.of(1, 2), HOUR);
        equal(template.opsForValue().get("value"), List.of(1, 2));
        equal(template.opsForValue().increment("count", 5), 5L);
        template.opsForHash().putAll("hash", Map.of("a", 1, 2, "b"));
        equal(template.opsForHash().entries("hash"), Map.of("a", 1, 2, "b"));
        template.opsForList().rightPushAll("list", 1, "b");
        equal(template.opsForList().leftPop("list", HOUR), 1);
        template.opsForSet().add("set", 1, "b", 1);
        equal(template.opsForSet().members("set"), Set.of(1, "b"));
        template.opsForZSet().add("scores", "ann", 1.5);
        equal(template.opsForZSet().incrementScore("scores", "ann", 1), 2.5);
        equal(template.expire("value", Duration.ofMillis(50)), true);
        while (template.hasKey("value")) Thread.sleep(20);
        equal(template.delete(List.of("value", "count", "hash", "list", "set", "scores")), 5L);
    }

    static <S extends Session> void session(SessionRepository<S> sessions) {
        S created = sessions.createSession();
        created.setAttribute("cart", List.of("é", 2));
        sessions.save(created);
        S loaded = sessions.findById(created.getId());
        loaded.setAttribute("user", "ann");
        String id = loaded.changeSessionId();
        sessions.save(loaded);
        equal(sessions.findById(created.getId()), null);
        equal(sessions.findById(id).getAttribute("cart"), List.of("é", 2));
        equal(sessions.findById(id).getAttribute("user"), "ann");
        sessions.deleteById(id);
        equal(sessions.findById(id), null);
    }
}
