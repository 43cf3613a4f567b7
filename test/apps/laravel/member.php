<?php
// Laravel's queue and locks on one node of a cluster, with the prefixes of a new application; see ../cluster_test.py.
foreach (['Container', 'Events', 'Bus', 'Redis', 'Cache', 'Queue'] as $component) {
    require "Illuminate/$component/autoload.php";
}

use Illuminate\Bus\UniqueLock;
use Illuminate\Cache\RedisStore;
use Illuminate\Cache\Repository;
use Illuminate\Container\Container;
use Illuminate\Queue\RedisQueue;
use Illuminate\Redis\RedisManager;

function record($what)
{
    file_put_contents(getenv('WEFT_APP_JOURNAL'), "$what " . getenv('WEFT_APP_PORT') . "\n", FILE_APPEND);
}

class Recording
{
    public $uniqueFor = 600;

    public function __construct(public $uniqueId = null)
    {
    }

    public function fire($job, $n)
    {
        global $cache;
        $lock = $cache->lock('lock:report', 600);
        while (!$lock->get()) {
            usleep(1000);
        }
        // Only one process can create the directory, so this fails if two hold the lock.
        mkdir(getenv('WEFT_APP_JOURNAL') . '.held') || exit(1);
        record($n);
        usleep(1000);
        rmdir(getenv('WEFT_APP_JOURNAL') . '.held');
        $lock->release() || exit(1);
        $job->delete();
    }
}

$container = Container::getInstance();
$redis = new RedisManager($container, 'phpredis', [
    'options' => ['prefix' => 'laravel_database_'],
    'default' => ['host' => '127.0.0.1', 'port' => (int) getenv('WEFT_APP_PORT')],
]);
$cache = new Repository(new RedisStore($redis, 'laravel_cache'));
$queue = new RedisQueue($redis, 'default', 'default', 600, 1);
$queue->setContainer($container);

if ($argv[1] === 'work') {
    record('ready');
    while (true) {
        $queue->pop()?->fire();
    }
}
// Each producer also offers the job before its own, which belongs to another node. The unique lock lets one win.
foreach (array_map('intval', array_slice($argv, 2)) as $own) {
    foreach ([max(0, $own - 1), $own] as $n) {
        if ((new UniqueLock($cache))->acquire(new Recording($n))) {
            $n % 10 ? $queue->push('Recording', $n) : $queue->later(0, 'Recording', $n);
        }
    }
}
