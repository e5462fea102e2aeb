import static java.util.concurrent.TimeUnit.SECONDS;

import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.redisson.api.RateType;
import org.redisson.api.RedissonClient;
import org.redisson.client.codec.ByteArrayCodec;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;

/** {@code java Backlogs CASE} works off a backlog. ../../test_backlogs.py describes the variables. */
public class Backlogs {
    static final int BACKLOG = Integer.parseInt(System.getenv("BACKLOG"));
    static final int BATCH = 1000;

    public static void main(String[] arguments) {
        // The threads of a client would keep the program running.
        try {
            var client = RedissonJobs.connect();
            switch (arguments[0]) {
                case "spring-cache" -> springCache(client);
                case "redisson-queue" -> queue(client);
                case "redisson-map-cache" -> mapCache(client);
                case "redisson-limiter" -> limiter(client);
                default -> throw new IllegalArgumentException(arguments[0]);
            }
            System.exit(0);
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    static Map<String, String> batch(int start) {
        return IntStream.range(start, start + BATCH).boxed().collect(Collectors.toMap(number -> "books::" + number, "%0100d"::formatted));
    }

    static void springCache(RedissonClient client) {
        var factory = new LettuceConnectionFactory(LettuceConnectionFactory.createRedisConfiguration(System.getenv("REDIS_URL")));
        factory.start();
        var manager = RedisCacheManager.create(factory);
        manager.getCache("authors").putIfAbsent(1, "ann");
        for (int start = 0; start < BACKLOG; start += BATCH) client.getBuckets().set(batch(start));
        Jobs.equal(client.getKeys().count(), BACKLOG + 1L);
        manager.getCache("books").invalidate();
        Jobs.equal(List.of(client.getKeys().count(), manager.getCache("authors").get(1).get()), List.of(1L, "ann"));
    }

    static void queue(RedissonClient client) {
        var queue = client.<String>getBlockingQueue("queue");
        var added = new ArrayList<String>();
        for (int start = 0; start < BACKLOG; start += BATCH) {
            var values = batch(start).values();
            queue.addAll(values);
            added.addAll(values);
        }
        var drained = new ArrayList<String>();
        Jobs.equal(List.of(queue.drainTo(drained), drained.equals(added), queue.size()), List.of(BACKLOG, true, 0));
    }

    /** Redisson evicts 100 expired entries at a time. */
    static void mapCache(RedissonClient client) throws InterruptedException {
        var cache = client.<String, String>getMapCache("cache");
        for (int start = 0; start < BACKLOG; start += BATCH) cache.putAll(batch(start), 1, SECONDS);
        for (int size = cache.size(); cache.size() == size; ) Thread.sleep(100);
        cache.clear();
        cache.put("new", "é");
        Jobs.equal(cache.readAllMap(), Map.of("new", "é"));
    }

    /** After a pause, one script releases all permits of the last interval. */
    static void limiter(RedissonClient client) {
        var limiter = client.getRateLimiter("limit");
        limiter.trySetRate(RateType.OVERALL, BACKLOG + 1, Jobs.HOUR);
        Jobs.equal(limiter.tryAcquire(), true);
        var permits = client.<byte[]>getScoredSortedSet("{limit}:permits", ByteArrayCodec.INSTANCE);
        var permit = permits.first();
        var random = new Random(0);
        for (int start = 0; start < BACKLOG; start += BATCH) {
            var copies = new HashMap<byte[], Double>();
            // A permit starts with the length of its random id, and that id.
            for (int index = 0; index < BATCH; index++) {
                copies.put(ByteBuffer.wrap(permit.clone()).putLong(1, random.nextLong()).array(), 1.0 + start + index);
            }
            Jobs.equal(permits.addAll(copies), BATCH);
        }
        client.getAtomicLong("{limit}:value").set(0);
        Jobs.equal(List.of(limiter.tryAcquire(), limiter.availablePermits(), permits.size()), List.of(true, BACKLOG - 1L, 2));
    }
}
