<?php
// PHP's own sessions, with the save handler of $client.

/** Handles one request, and returns the session's number of visits. */
function visit(string $id): int
{
    session_id($id);
    session_start();
    $visits = $_SESSION['visits'] = ($_SESSION['visits'] ?? 0) + 1;
    session_write_close();
    return $visits;
}

$redis = new Predis\Client(getenv('REDIS_URL'));
if ($client === 'predis') {
    (new Predis\Session\Handler($redis))->register();
} else {
    $url = parse_url(getenv('REDIS_URL'));
    ini_set('session.save_handler', 'redis');
    ini_set('session.save_path', "tcp://$url[host]:$url[port]?auth=$url[pass]");
    ini_set('redis.session.locking_enabled', '1');
    ini_set('redis.session.lock_retries', '-1');

    // Only phpredis locks a session, so that concurrent requests lose no update.
    $child = pcntl_fork();
    array_map('visit', array_fill(0, 20, 'shared'));
    if ($child === 0) {
        exit;
    }
    pcntl_waitpid($child, $status);
    equal([$status, visit('shared')], [0, 41]);
}

equal(array_map('visit', ['ann', 'ann', 'bob', 'ann']), [1, 2, 1, 3]);
session_start();
session_regenerate_id(true);
$id = session_id();
session_write_close();
equal([visit('ann'), visit($id)], [1, 4]);
[$key] = $redis->keys("*$id");
$ttl = $redis->ttl($key);
equal(0 < $ttl && $ttl <= ini_get('session.gc_maxlifetime'), true);
session_start();
session_destroy();
equal([$redis->exists($key), visit('bob')], [0, 2]);
