<?php
// A Laravel application with one kind of job.
require 'Illuminate/autoload.php';

use Illuminate\Support\Facades\Facade;

const HOUR = 3600;

class RecordJob implements Illuminate\Contracts\Queue\ShouldQueue
{
    use Illuminate\Queue\InteractsWithQueue;

    public static array $completed = [];
    public static array $failed = [];

    public function __construct(public int $number, public int $failures = 0)
    {
    }

    public function handle(): void
    {
        self::$completed[] = $this->attempts() > $this->failures ? $this->number : throw new DomainException('planned');
    }

    public function failed(): void
    {
        self::$failed[] = $this->number;
    }
}

/** By default, a worker logs an error of the server and continues. */
class StrictHandler extends Illuminate\Foundation\Exceptions\Handler
{
    public function report(Throwable $error): void
    {
        if (!$error instanceof DomainException) {
            throw $error;
        }
    }
}

function boot(string $client): void
{
    $app = new Illuminate\Foundation\Application(__DIR__);
    $url = getenv('REDIS_URL');
    $app->instance('config', new Illuminate\Config\Repository([
        'database' => ['redis' => ['client' => $client, 'default' => ['url' => $url], 'cache' => ['url' => "$url/1"]]],
        'cache' => ['default' => 'redis', 'stores' => ['redis' => ['driver' => 'redis', 'connection' => 'cache']]],
        'queue' => [
            'default' => 'redis',
            'connections' => ['redis' => ['driver' => 'redis', 'queue' => 'default', 'retry_after' => HOUR, 'block_for' => 1]],
        ],
    ]));
    $app->singleton(Illuminate\Contracts\Debug\ExceptionHandler::class, StrictHandler::class);
    foreach (['Bus', 'Cache', 'Queue', 'Redis'] as $service) {
        $app->register("Illuminate\\$service\\{$service}ServiceProvider");
    }
    Facade::setFacadeApplication($app);
}
