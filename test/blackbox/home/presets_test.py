#!/usr/bin/python3
"""The presets for Laravel, asynq, Redisson, Resque and LangGraph (src/command/home_presets.h).

The clients here make the calls of those libraries on their keys, in scripts of our own, from all nodes at once.
test/apps/cluster_test.py runs the real Laravel and LangGraph.js.
"""
import concurrent.futures
import os
import pathlib
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import server as servers  # noqa: E402
from cluster import Cluster, config_file  # noqa: E402
from harness import Suite, equal, true, wait_for  # noqa: E402
from homes import homed, insist  # noqa: E402

suite = Suite('presets of home keys')
JOBS = 60
FAR = 4102444800


def on_each_node(cluster, client):
    """What client(connection, node) returns on each node. They run together."""
    def run(node):
        with cluster.nodes[node].conn() as c:
            return client(c, node)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        return list(pool.map(run, cluster.nodes))


def check_queue(cluster, push, pop):
    """pop(c) finishes a job and returns its number, or None if there is none."""
    on_each_node(cluster, lambda c, node: [push(c, job) for job in range(node - 1, JOBS, 3)])
    done = on_each_node(cluster, lambda c, _: list(iter(lambda: pop(c), None)))
    equal(sorted(int(job) for jobs in done for job in jobs), list(range(JOBS)))


def check_exclusive(cluster, acquire):
    """Returns the node that got each of the locks. acquire(c, number, node) is true if it got that one."""
    got = on_each_node(cluster, lambda c, node: [(n, node) for n in range(JOBS) if acquire(c, n, node)])
    equal(sorted(n for locks in got for n, _ in locks), list(range(JOBS)))
    return dict(lock for locks in got for lock in locks)


def laravel(cluster):
    queue, cache = 'laravel-database-queues:default', 'laravel-database-laravel-cache-'
    keys = (3, queue, queue + ':reserved', queue + ':notify')

    def push(c, job):
        c('EVAL', "redis.call('rpush', KEYS[1], ARGV[1]) redis.call('rpush', KEYS[3], 1)", *keys, job)

    def pop(c):
        job = c('EVAL', """local job = redis.call('lpop', KEYS[1])
            if job then redis.call('zadd', KEYS[2], ARGV[1], job) redis.call('lpop', KEYS[3]) end
            return job""", *keys, FAR)
        true(job is None or c('ZREM', queue + ':reserved', job) == 1, 'it was reserved')
        return job
    check_queue(cluster, push, pop)
    for name in 'laravel_unique_job:Mail:', 'laravel-queue-overlap:Mail:', 'framework/schedule-', 'lock:':
        check_exclusive(cluster, lambda c, n, node: c('SET', '%s%s%d' % (cache, name, n), node, 'EX', 600, 'NX'))
    equal(cluster.call(2, 'EXISTS', *keys[1:]), 0)


def asynq(cluster):
    """Its scripts reach the hash of a task without declaring it."""
    q = 'asynq:{default}:'

    def push(c, job):
        c('SADD', 'asynq:queues', 'default')
        c('EVAL', "redis.call('hset', KEYS[1], 'msg', ARGV[1], 'state', 'pending') "
          "redis.call('lpush', KEYS[2], ARGV[1])", 2, '%st:%d' % (q, job), q + 'pending', job)

    def pop(c):
        job = c('EVAL', """local id = redis.call('exists', KEYS[2]) == 0 and redis.call('rpoplpush', KEYS[1], KEYS[3])
            if not id then return false end
            redis.call('hset', ARGV[2] .. id, 'state', 'active') redis.call('zadd', KEYS[4], ARGV[1], id)
            return redis.call('hget', ARGV[2] .. id, 'msg')""",
                4, q + 'pending', q + 'paused', q + 'active', q + 'lease', FAR, q + 't:')
        if job is not None:
            equal(c('EVAL', """redis.call('incr', KEYS[4]) return {redis.call('lrem', KEYS[1], 0, ARGV[1]),
                redis.call('zrem', KEYS[2], ARGV[1]), redis.call('del', KEYS[3])}""",
                    4, q + 'active', q + 'lease', '%st:%d' % (q, int(job)), q + 'processed', job), [1, 1, 1])
        return job
    check_queue(cluster, push, pop)
    equal(cluster.call(3, 'GET', q + 'processed'), b'%d' % JOBS)
    check_exclusive(cluster, lambda c, n, node: c('EVAL', "return redis.call('set', KEYS[1], 1, 'nx', 'ex', 600)",
                                                  1, '%sunique:mail:%d' % (q, n)))


def redisson(cluster):
    """A lock, whose release declares a channel and a latch as keys, and a delayed queue."""
    def acquire(c, n, node):
        return c('EVAL', """if redis.call('exists', KEYS[1]) == 1 then return redis.call('pttl', KEYS[1]) end
            redis.call('hincrby', KEYS[1], ARGV[1], 1) redis.call('pexpire', KEYS[1], 600000)""",
                 1, 'lock:%d' % n, node) is None

    def release(c, node):
        return [n for n in range(JOBS) if c(
            'EVAL', """if redis.call('hexists', KEYS[1], ARGV[1]) == 0 then return false end
            redis.call('del', KEYS[1]) redis.call('publish', KEYS[2], 0)
            return redis.call('set', KEYS[3], 1, 'px', 600000)""",
            3, 'lock:%d' % n, 'redisson_lock__channel:{lock:%d}' % n,
            'redisson_unlock_latch:{lock:%d}:%d' % (n, node), node)]
    owners = check_exclusive(cluster, acquire)
    equal(on_each_node(cluster, release), [sorted(n for n in owners if owners[n] == node) for node in cluster.nodes])
    check_exclusive(cluster, lambda c, n, node: c('SET', '{lock:%d}:id:1:rwlock_timeout:1' % n, node, 'NX'))
    keys = (3, 'queue:mail', 'redisson_delay_queue_timeout:{queue:mail}', 'redisson_delay_queue:{queue:mail}')

    def push(c, job):
        c('EVAL', "redis.call('zadd', KEYS[2], 1, ARGV[1]) redis.call('rpush', KEYS[3], ARGV[1])", *keys, job)

    def pop(c):
        c('EVAL', """for _, job in ipairs(redis.call('zrangebyscore', KEYS[2], 0, ARGV[1], 'limit', 0, 100)) do
            redis.call('rpush', KEYS[1], job) redis.call('lrem', KEYS[3], 1, job) redis.call('zrem', KEYS[2], job)
            end""", *keys, FAR)
        return c('LPOP', 'queue:mail')
    check_queue(cluster, push, pop)


def resque(cluster):
    def push(c, job):
        c.pipeline([('SADD', 'resque:queues', 'mail'), ('RPUSH', 'resque:queue:mail', job)])
    check_queue(cluster, push, lambda c: c('LPOP', 'resque:queue:mail'))
    equal(sorted(on_each_node(cluster, lambda c, node: bool(
        c('SET', 'resque:pruning_dead_workers_in_progress', node, 'EX', 600, 'NX')))), [False, False, True])


def check_libraries(t, *args):
    with homed(t, 3, *args, keys='h:* @laravel @asynq @redisson @resque') as cluster:
        for library in laravel, asynq, redisson, resque:
            library(cluster)


@suite.test
def each_job_and_lock_goes_to_one_node(t):
    check_libraries(t)


@suite.test
def scripts_find_all_their_keys_with_a_replication_factor(t):
    check_libraries(t, '--cluster-replication-factor', 1)


@suite.test
def a_langgraph_item_that_the_nodes_replace_in_turn_exists_once(t):
    """The links are slower than the client, so a node that did not ask the home would miss the last write."""
    def find(node):
        return cluster.call(node, 'FT.SEARCH', 'store', '@prefix:(users ada) @key:{mood}', 'NOCONTENT')[1:]
    with homed(t, 3, keys='h:* @langgraph') as cluster:
        cluster.call(1, 'FT.CREATE', 'store', 'ON', 'JSON', 'PREFIX', 1, 'store:',
                     'SCHEMA', '$.prefix', 'AS', 'prefix', 'TEXT', '$.key', 'AS', 'key', 'TAG')
        for node in cluster.nodes:
            wait_for(lambda: cluster.call(node, 'FT._LIST'), [b'store'], 'the indexes')
        cluster.network.delay_s = 0.02
        for turn in range(6):
            node = turn % 3 + 1
            for old in find(node):
                cluster.call(node, 'DEL', old)
            cluster.call(node, 'JSON.SET', 'store:%d' % turn, '$', '{"prefix":"users.ada","key":"mood"}')
        equal([find(node) for node in cluster.nodes], [[b'store:5']] * 3)


@suite.test
def members_and_rewritten_files_get_the_patterns_of_a_preset(t):
    """Node 3 has no patterns in its configuration."""
    def check_locks(prefix):
        insist(cluster.nodes[3], 'EXISTS', prefix)
        check_exclusive(cluster, lambda c, n, node: c('SET', '%s%d' % (prefix, n), node, 'NX'))

    def prepare(node, server):
        config_file('' if node == 3 else 'cluster-home-keys "@rq @asynq"\n')(node, server)
    with Cluster(t, 3, ['--cluster-start-wait-ms', 500], prepare=prepare) as cluster:
        cluster.settle(patterns='@rq asynq:*')
        check_locks('asynq:{default}:unique:')
        cluster.call(1, 'CONFIG', 'SET', 'cluster-home-keys', '@asynq @resque=shop')
        cluster.settle(patterns='asynq:* shop:*')
        check_locks('shop:lock:')
        cluster.rewrite(2)
        true('@asynq' not in pathlib.Path(cluster.nodes[2].config).read_text(), 'the file has the patterns')
        cluster.restart(2)
        cluster.settle(patterns='asynq:* shop:*')


@suite.test
def a_bad_parameter_is_refused(t):
    c = t.start(['--cluster-home-keys', '@resque']).conn()
    for text, why in ('@asynq=shop', b'is no preset'), ('@laravel=', b'is no preset'), ('@laravel ' * 20, b'4096'):
        true(why in c.call('CONFIG', 'SET', 'cluster-home-keys', text)[1], text)
        equal(c('CONFIG', 'GET', 'cluster-home-keys')[1], b'resque:*')
        try:
            t.start(['--cluster-home-keys', text])
        except servers.ServerFailed as e:
            true(why.decode() in str(e), str(e))
        else:
            raise AssertionError('it starts with ' + text)


if __name__ == '__main__':
    suite.main()
