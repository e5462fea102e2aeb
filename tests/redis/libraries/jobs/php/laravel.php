<?php
// Laravel's cache, locks and queue, over $client.
require __DIR__ . '/laravel_app.php';

use Illuminate\Queue\WorkerOptions;
use Illuminate\Support\Facades\{Cache, Queue, Redis};

function useCache(): void
{
    equal([Cache::remember('book', HOUR, fn () => ['é', 2]), Cache::remember('book', HOUR, fn () => [])], [['é', 2], ['é', 2]]);
    equal([Cache::add('book', 1, HOUR), Cache::add('count', 1, HOUR), Cache::increment('count', 5)], [false, true, 6]);
    $keys = array_map(fn ($number) => "page:$number", range(1, 1500));
    $pages = array_combine($keys, $keys);
    Cache::putMany($pages, HOUR);
    equal(Cache::many($keys), $pages);
    Redis::set('kept', 'é');
    Cache::flush();
    equal([array_filter(Cache::many($keys)), Redis::get('kept')], [[], 'é']);

    Cache::tags('authors')->forever('ann', 'é');
    Cache::tags('pages')->putMany($pages, HOUR);
    $stored = fn () => count(Redis::connection('cache')->keys('*:page:*'));
    equal([Cache::tags('pages')->get('page:7'), $stored()], ['page:7', 1500]);
    Cache::tags('pages')->flush();
    equal([Cache::tags('pages')->get('page:7'), $stored(), Cache::tags('authors')->get('ann')], [null, 0, 'é']);
}

function useLocks(): void
{
    [$first, $second] = [Cache::lock('lock', HOUR), Cache::lock('lock', 1)];
    equal([$first->get(), $second->get(), $second->release(), $first->release(), $second->get()], [true, false, false, true, true]);
    equal($first->block(90, fn () => 'after the expiry'), 'after the expiry');
    $attempt = fn () => Redis::throttle('limit')->allow(10)->every(HOUR)->block(0)->then(fn () => 1, fn () => 0);
    equal(array_sum(array_map($attempt, range(1, 25))), 10);
}

function useQueue(): void
{
    Queue::bulk(array_map(fn ($number) => new RecordJob($number), range(1, 200)));
    Queue::later(1, new RecordJob(201));
    Queue::push(new RecordJob(202, failures: 1));
    Queue::push(new RecordJob(203, failures: 2));
    equal(Queue::size(), 203);
    while (Queue::size() > 0) {
        app('queue.worker')->runNextJob('redis', 'default', new WorkerOptions(sleep: 0, maxTries: 2));
    }
    sort(RecordJob::$completed);
    equal([RecordJob::$completed, RecordJob::$failed], [range(1, 202), [203]]);
}

boot($client);
useCache();
useLocks();
useQueue();
