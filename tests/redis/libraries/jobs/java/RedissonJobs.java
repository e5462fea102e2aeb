import static java.util.concurrent.TimeUnit.HOURS;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.net.URI;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.IntStream;
import org.redisson.Redisson;
import org.redisson.api.RateType;
import org.redisson.api.RedissonClient;
import org.redisson.api.map.event.EntryExpiredListener;
import org.redisson.config.Config;

/** Two instances of an application share Redisson's objects. */
class RedissonJobs {
    final RedissonClient first = connect();
    final RedissonClient second = connect();

    static RedissonClient connect() {
        var url = URI.create(System.getenv("REDIS_URL"));
        var config = new Config().setPassword(url.getUserInfo().split(":")[1]).setMinCleanUpDelay(1);
        int timeoutMs = 1000 * Jobs.TIMEOUT_SECONDS;
        var address = "redis://" + url.getHost() + ":" + url.getPort();
        config.useSingleServer().setAddress(address).setTimeout(timeoutMs).setConnectTimeout(timeoutMs);
        return Redisson.create(config);
    }

    void run() throws InterruptedException {
        lock();
        map();
        topic();
        queue();
        mapCache();
        rateLimiter();
        first.shutdown();
        second.shutdown();
    }

    static void incrementUnderLock(RedissonClient client) {
        var lock = client.getLock("lock");
        var count = client.getAtomicLong("count");
        for (int round = 0; round < 20; round++) {
            lock.lock();
            count.set(count.get() + 1);
            lock.unlock();
        }
    }

    void lock() {
        var other = CompletableFuture.runAsync(() -> incrementUnderLock(second));
        incrementUnderLock(first);
        other.join();
        Jobs.equal(first.getAtomicLong("count").get(), 40L);
        var lock = first.getLock("lock");
        Jobs.equal(List.of(lock.tryLock(), lock.tryLock(), second.getLock("lock").tryLock()), List.of(true, true, false));
        Jobs.equal(lock.getHoldCount(), 2);
    }

    void map() {
        first.getMap("map").putAll(Map.of("a", 1, 2, "é"));
        var map = second.getMap("map");
        Jobs.equal(List.of(map.putIfAbsent("a", 9), map.replace("a", 1, 3), map.remove(2)), List.of(1, true, "é"));
        Jobs.equal(Map.copyOf(first.getMap("map")), Map.of("a", 3));
    }

    void topic() throws InterruptedException {
        var received = new LinkedBlockingQueue<String>();
        first.getTopic("news").addListener(String.class, (channel, message) -> received.add(message));
        Jobs.equal(second.getTopic("news").countSubscribers(), 1L);
        Jobs.equal(second.getTopic("news").publish("é"), 1L);
        Jobs.equal(received.poll(Jobs.TIMEOUT_SECONDS, SECONDS), "é");
    }

    void queue() {
        var queue = first.getBlockingQueue("queue");
        var taken = queue.takeAsync().toCompletableFuture();
        var numbers = IntStream.range(0, 200).boxed().toList();
        second.getBlockingQueue("queue").addAll(numbers);
        Jobs.equal(taken.join(), 0);
        Jobs.equal(queue.poll(numbers.size()), numbers.subList(1, numbers.size()));
    }

    void mapCache() throws InterruptedException {
        var expired = new LinkedBlockingQueue<String>();
        first.getMapCache("cache").addListener((EntryExpiredListener<String, String>) event -> expired.add(event.getValue()));
        var cache = second.getMapCache("cache");
        cache.put("lasting", "kept", 1, HOURS, 1, HOURS);
        cache.put("brief", "dropped", 1, SECONDS);
        Jobs.equal(expired.poll(Jobs.TIMEOUT_SECONDS, SECONDS), "dropped");
        Jobs.equal(first.getMapCache("cache").readAllMap(), Map.of("lasting", "kept"));
    }

    void rateLimiter() {
        Jobs.equal(first.getRateLimiter("limit").trySetRate(RateType.OVERALL, 10, Jobs.HOUR), true);
        var clients = IntStream.range(0, 25).parallel().mapToObj(number -> number % 2 == 0 ? first : second);
        Jobs.equal(clients.filter(client -> client.getRateLimiter("limit").tryAcquire()).count(), 10L);
        Jobs.equal(second.getRateLimiter("limit").availablePermits(), 0L);
    }
}
