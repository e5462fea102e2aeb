<?php
// `php jobs.php JOB-CLIENT` uses one library as an application would, with the server in REDIS_URL. CLIENT is phpredis or predis.
require 'Predis/autoload.php';

function equal($found, $expected): void
{
    if ($found !== $expected) {
        throw new Exception('found ' . json_encode($found) . ', expected ' . json_encode($expected));
    }
}

// Session handlers report errors as warnings and notices.
set_error_handler(fn ($level, $message) => error_reporting() & $level ? throw new ErrorException($message) : true);
[$job, $client] = explode('-', $argv[1]);
require __DIR__ . "/$job.php";
