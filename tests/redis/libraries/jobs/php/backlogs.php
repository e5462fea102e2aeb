<?php
// `php jobs.php backlogs-CLIENT-CASE` works off a backlog of Laravel. ../../test_backlogs.py describes the variables.
require __DIR__ . '/laravel_app.php';

use Illuminate\Queue\WorkerOptions;
use Illuminate\Support\Facades\{Cache, Queue, Redis};

define('BACKLOG', (int) getenv('BACKLOG'));
const BATCH = 1000;
const JOB_BYTES = 400;

/** Adds copies of one real job to a sorted set, and returns them. */
function fill(string $key, int $number, int $dueAt): array
{
    Queue::push(new RecordJob($number));
    $job = json_decode(Redis::lpop('queues:default'), true) + ['padding' => ''];
    Redis::lpop('queues:default:notify');
    $job['padding'] = str_repeat('x', max(0, JOB_BYTES - strlen(json_encode($job))));
    $copy = fn ($id) => json_encode(['uuid' => "job-$id", 'id' => $id] + $job);
    $jobs = array_map(fn ($index) => $copy(md5("$number-$index")), range(1, BACKLOG));
    foreach (array_chunk($jobs, BATCH) as $batch) {
        equal(Redis::zadd($key, array_fill_keys($batch, $dueAt)), BATCH);
    }
    return $jobs;
}

/** Before each pop, one script moves all due jobs of $key to the queue. */
function catchUp(string $key): void
{
    $due = fill($key, 1, time() - HOUR);
    fill('queues:default:delayed', 2, time() + 24 * HOUR);
    foreach (range(1, 10) as $_) {
        app('queue.worker')->runNextJob('redis', 'default', new WorkerOptions(sleep: 0));
    }
    equal(RecordJob::$completed, array_fill(0, 10, 1));
    sort($due, SORT_STRING);
    foreach (array_chunk(array_slice($due, 10), BATCH) as $index => $batch) {
        equal(Redis::lrange('queues:default', $index * BATCH, ($index + 1) * BATCH - 1), $batch);
    }
    equal([Redis::zcard('queues:default:delayed'), Queue::clear('default'), Queue::size()], [BACKLOG, 2 * BACKLOG - 10, 0]);
}

function flushTag(): void
{
    $redis = Redis::connection('cache');
    Cache::forever('kept', 'é');
    Cache::tags('pages')->forever('page:1', 'é');
    [[$key], [$references]] = [$redis->keys('*:page:1'), $redis->keys('*:forever_ref')];
    foreach (array_chunk(range(2, BACKLOG), BATCH) as $numbers) {
        $keys = array_map(fn ($number) => substr($key, 0, -1) . $number, $numbers);
        $redis->mset(array_fill_keys($keys, $redis->get($key)));
        $redis->sadd($references, ...$keys);
    }
    equal([Cache::tags('pages')->get('page:' . BACKLOG), $redis->scard($references)], ['é', BACKLOG]);
    Cache::tags('pages')->flush();
    equal([count($redis->keys('*:page:*')), Cache::get('kept')], [0, 'é']);
}

boot($client);
match (explode('-', $argv[1])[2]) {
    'due' => catchUp('queues:default:delayed'),
    'reserved' => catchUp('queues:default:reserved'),
    'cache' => flushTag(),
};
