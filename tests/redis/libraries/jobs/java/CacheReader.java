import java.net.URI;
import java.util.HashMap;
import java.util.Objects;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.csc.CacheConfig;
import redis.clients.jedis.util.JedisURIHelper;

/** Implements the job {@code read}, which test_client_caches.py describes. LettuceCache comes from the manual. */
public class CacheReader {
    interface Reader {
        String read(String key) throws ExecutionException, InterruptedException;
    }

    public static void main(String[] arguments) throws InterruptedException {
        var url = System.getenv("REDIS_URL");
        var reader = arguments[0].equals("jedis-read") ? jedis(URI.create(url)) : lettuce(url);
        for (String key; (key = IO.readln()) != null; ) {
            try {
                IO.println(reader.read(key));
            } catch (RuntimeException | ExecutionException error) {
                IO.println("error " + error.getClass().getName());
            }
        }
        System.exit(0);
    }

    static String line(boolean isHit, String value) {
        return (isHit ? "hit " : "miss ") + Objects.requireNonNullElse(value, "nil");
    }

    static Reader jedis(URI uri) {
        var client = RedisClient.builder()
                .hostAndPort(JedisURIHelper.getHostAndPort(uri))
                .clientConfig(DefaultJedisClientConfig.builder(uri).resp3().build())
                .cacheConfig(CacheConfig.builder().build())
                .build();
        return key -> {
            long hits = client.getCache().getStats().getHitCount();
            var value = client.get(key);
            return line(client.getCache().getStats().getHitCount() > hits, value);
        };
    }

    static Reader lettuce(String url) {
        var cache = new LettuceCache(url);
        var previous = new HashMap<String, Future<String>>();
        return key -> {
            var value = cache.get(key);
            return line(previous.put(key, value) == value, value.get());
        };
    }
}
