#!/usr/bin/python3
"""Eviction and key usage on a real server. The policies' details are in unit/store/store_evict_test.c."""
import os
import re
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402

suite = Suite('eviction')
VALUE = 'x' * 400


def fill(c, prefix, count, *options):
    for first in range(0, count, 500):
        replies = c.pipeline([['SET', '%s%d' % (prefix, i), VALUE, *options]
                              for i in range(first, min(first + 500, count))])
        equal(set(replies), {('+', b'OK')})


def read(c, prefix, count):
    c.pipeline([['GET', '%s%d' % (prefix, i)] for i in range(count)])


def limit_to_what_is_used(server):
    with server.conn() as c:
        c('CONFIG', 'SET', 'maxmemory', server.info('memory')['used_memory'])


def database(server, number):
    c = server.conn()
    c('SELECT', number)
    return c


@suite.test
def a_small_hot_database_outlives_an_idle_one(t):
    for policy in ('allkeys-lru', 'allkeys-lfu', 'volatile-lru'):
        server = t.start(['--maxmemory-policy', policy, '--lfu-decay-time', 0])
        hot, cache = database(server, 0), database(server, 1)
        fill(hot, 'hot', 100, 'EX', 9000)
        fill(cache, 'idle', 10000, 'EX', 9000)
        limit_to_what_is_used(server)
        for wave in range(10):
            read(hot, 'hot', 100)
            fill(cache, 'new%d:' % wave, 500, 'EX', 9000)
        true(int(server.info('stats')['evicted_keys']) > 4000, 'keys were evicted')
        equal(hot('DBSIZE'), 100, policy)


@suite.test
def lrm_keeps_what_was_changed_not_what_was_read(t):
    for policy in ('allkeys-lrm', 'volatile-lrm'):
        server = t.start(['--maxmemory-policy', policy])
        c, lasting = server.conn(), database(server, 1)
        changes = [('APPEND', 'x'), ('EXPIRE', 9001), ('SET', VALUE, 'KEEPTTL'), ('RENAME',)]
        fill(lasting, 'lasting', 500)
        fill(c, 'changed', 200, 'EX', 9000)
        fill(c, 'read', 10000, 'EX', 9000)
        # A read, or a write that changes nothing, must not keep the idle time from growing.
        wait_until(lambda: c('GET', 'read9999') and not c('SETNX', 'read9999', 1) and
                   c('OBJECT', 'IDLETIME', 'read9999') >= 1, 30, 'the keys have aged')
        for i in range(200):
            name, *words = changes[i % len(changes)]
            c(name, 'changed%d' % i, *(['changed-to%d' % i] if name == 'RENAME' else words))
        read(c, 'read', 10000)
        limit_to_what_is_used(server)
        fill(c, 'new', 3000, 'EX', 9000)
        true(len(c('KEYS', 'read*')) < 9000, 'keys that were only read are evicted')
        equal(len(c('KEYS', 'changed*')), 200, policy)
        equal(lasting('DBSIZE') == 500, policy == 'volatile-lrm', 'keys without a TTL')


@suite.test
def lfu_resists_a_scan(t):
    server = t.start(['--maxmemory-policy', 'allkeys-lfu', '--lfu-decay-time', 60])
    c = server.conn()
    fill(c, 'hot', 500)
    for _ in range(10):
        read(c, 'hot', 500)
    fill(c, 'cold', 5000)
    limit_to_what_is_used(server)
    fill(c, 'scan', 30000)
    equal(len(c('KEYS', 'hot*')), 500)


@suite.test
def a_delivered_message_no_longer_counts(t):
    """It stops counting when it is sent, not at the next periodic count, which is paused here. One subscriber has it
    in its buffer, and several share it."""
    for count, field in (1, 'mem_clients_normal'), (4, 'used_memory'):
        server = t.start(['--maxmemory', '20mb', '--client-output-buffer-limit', 'pubsub 0 0 0'])
        c, subscribers = server.conn(), [server.conn() for _ in range(count)]
        for subscriber in subscribers:
            subscriber('SUBSCRIBE', 'news')
        equal(c('PUBLISH', 'news', 'm' * (24 << 20)), count)
        wait_until(lambda: 24 << 20 < int(server.info('memory')[field]) < 48 << 20, 1, 'one copy is counted')
        c('DEBUG', 'PAUSE-CRON', 1)
        wait_until(lambda: c.call('SET', 'k', 'v')[0] == '-', 1, 'writes are refused')
        for subscriber in subscribers:
            equal(len(subscriber.read()[1][2][1]), 24 << 20)
        wait_until(lambda: c.call('SET', 'k', 'v')[0] == '+', 1, 'writes are accepted again')


@suite.test
def idle_time_grows_until_the_key_is_used(t):
    c = t.server.conn()
    c('SET', 'k', 'v')
    wait_until(lambda: c('OBJECT', 'IDLETIME', 'k') >= 1, 1, 'OBJECT IDLETIME grows')
    month_s = 30 * 86400
    c('RESTORE', 'old', 0, c('DUMP', 'k'), 'IDLETIME', month_s)
    for look in (['TTL'], ['TYPE'], ['EXISTS'], ['MEMORY', 'USAGE'], ['WATCH']):
        c(*look, 'old')
    c('SAVE')
    true(month_s <= c('OBJECT', 'IDLETIME', 'old') <= month_s * 1.01, 'looking at a key is no access')
    c('GET', 'old')
    true(c('OBJECT', 'IDLETIME', 'old') < 3600, 'a read is an access')


@suite.test
def redis_cli_finds_the_hot_key(t):
    server = t.start(['--maxmemory-policy', 'allkeys-lfu'])
    c = server.conn()
    fill(c, 'k', 200)
    read(c, 'k', 200)
    c.pipeline([['GET', 'k77']] * 5000 + [['GET', 'k5']] * 500)
    cli = os.environ.get('WEFT_REDIS_CLI', 'redis-cli')
    output = subprocess.run([cli, '-p', str(server.port), '--hotkeys'], capture_output=True, text=True, check=True)
    found = [line.split()[-1].strip('"') for line in output.stdout.splitlines() if line.startswith('hot key found')]
    equal(found[:2], ['k77', 'k5'])


@suite.test
def nothing_is_evicted_during_a_client_pause(t):
    pause, lower = ['CLIENT', 'PAUSE', 3600000, 'WRITE'], ['CONFIG', 'SET', 'maxmemory', 1]
    for keys, commands in ((0, [['MULTI'], ['SET', 'k', 'v'], lower, pause, ['EXEC']]),
                           (99, [['SET', 'k', 'v'], pause, lower])):
        server = t.start(['--maxmemory-policy', 'allkeys-random'])
        c = server.conn()
        fill(c, 'k', keys)
        c.pipeline(commands)
        read(c, 'k', 99)
        server.settle()
        equal((c('DBSIZE'), server.info('stats')['evicted_keys']), (keys + 1, '0'))
        c('CLIENT', 'UNPAUSE')
        wait_until(lambda: c('DBSIZE') == 0, 30, 'eviction goes on after the pause')


@suite.test
def a_paused_cluster_member_evicts_because_its_peers_keep_writing(t):
    with Cluster(t, 2) as cluster:
        paused = cluster.nodes[1]
        c = paused.conn()
        limit = int(paused.info('memory')['used_memory']) + 2000000
        c('CONFIG', 'SET', 'maxmemory', limit, 'maxmemory-policy', 'allkeys-random')
        c('CLIENT', 'PAUSE', 3600000, 'WRITE')
        fill(cluster.nodes[2].conn(), 'k', 10000)
        wait_until(lambda: int(paused.info('stats')['evicted_keys']) > 0, 60, 'it evicts')
        c('CLIENT', 'UNPAUSE')


@suite.test
def avg_ttl_is_the_mean_of_each_database(t):
    def check(mean_ms):
        before = now_ms()
        line = t.server.info('keyspace')['db3']
        told_ms = int(dict(field.split('=') for field in line.split(','))['avg_ttl'])
        true(mean_ms - now_ms() <= told_ms <= mean_ms - before, line)

    def now_ms():
        seconds, microseconds = c('TIME')
        return int(seconds) * 1000 + int(microseconds) // 1000

    c = database(t.server, 3)
    base_ms = now_ms() + 10 ** 7
    c.pipeline([['SET', 'k%d' % i, 'v', 'PXAT', base_ms + 2000 * i] for i in range(1001)] + [['SET', 'lasting', 'v']])
    database(t.server, 0)('SET', 'other', 'v', 'EX', 10 ** 8)
    check(base_ms + 10 ** 6)
    c.pipeline([['PERSIST' if i % 2 else 'DEL', 'k%d' % i] for i in range(1, 1001)])
    check(base_ms)
    c('PERSIST', 'k0')
    true(',avg_ttl=0,' in t.server.info('keyspace')['db3'], 'without a TTL it is 0')


@suite.test
def sparse_pages_are_emptied_as_fast_as_eviction_leaves_them(t):
    """Random eviction leaves a few old values in every page, and the new values are too large for the gaps."""
    limit = 96 << 20
    # By default a command evicts for half a millisecond, so on a slow machine the data itself outgrows the limit.
    server = t.start(['--maxmemory', limit, '--maxmemory-policy', 'allkeys-random', '--save', '',
                      '--maxmemory-eviction-tenacity', 100])
    write = "local v = string.rep('x', ARGV[2]) for i = 1, ARGV[3] do redis.call('SET', ARGV[1] .. i, v) end"
    most = 0
    with server.conn() as c:
        for size in 300, 900:
            for batch in range(limit // 200000):
                c('EVAL', write, 0, '%d:%d:' % (size, batch), size, 200000 // size)
                most = max(most, int(server.info('memory')['allocator_active']) if batch % 8 == 0 else 0)
    true(limit < most < limit * 1.25 + (16 << 20), 'the slabs have %d MB' % (most >> 20))


@suite.test
def pipelined_scripts_do_not_outpace_eviction(t):
    """Each script displaces thousands of small keys, and so does each batch of changes on the other member."""
    limit = 32 << 20
    write = "local v = string.rep('x', ARGV[2]) for i = 1, ARGV[3] do redis.call('SET', ARGV[1] .. i, v) end"
    args = ['--maxmemory', limit, '--maxmemory-policy', 'allkeys-lru', '--save', '']
    with Cluster(t, 2, args) as cluster:
        for servers in [t.start(args)], list(cluster.nodes.values()):
            with servers[0].conn(timeout=300) as c:
                for batch in range(20):
                    c('EVAL', write, 0, 'small:%d:' % batch, 100, 10000)
                for batch in range(8):
                    c.pipeline([('EVAL', write, 0, 'large:%d:%d:' % (batch, n), 4000, 50) for n in range(20)])
                    equal(c('WAIT', len(servers) - 1, 0), len(servers) - 1)
            for info in (server.info() for server in servers):
                peak = int(info['used_memory_peak']) - int(info.get('cluster_backlog_limit_bytes', 0))
                true(peak < 1.25 * limit, '%d MB with %d nodes' % (peak >> 20, len(servers)))
                true(int(info['evicted_keys']) > 20000, info['evicted_keys'])


@suite.test
def after_a_large_write_only_writes_wait_for_eviction(t):
    limit = 32 << 20
    server = t.start(['--maxmemory', limit, '--maxmemory-policy', 'allkeys-lru', '--save', ''], shards=1)
    with server.conn() as c:
        for batch in range(25):
            c('EVAL', "for i = 1, 10000 do redis.call('SET', ARGV[1] .. i, ARGV[2]) end", 0, '%d:' % batch, 'x' * 100)
        large = ('EVAL', "for i = 1, 16 do redis.call('SETRANGE', 'large' .. i, ARGV[1], 'x') end", 0, limit // 32)
        _, (_, read), _, (_, written) = c.pipeline([large, ('INFO', 'memory'), ('SET', 'small', 1), ('INFO', 'memory')])
    before, after = (int(re.search(rb'used_memory:(\d+)', text)[1]) for text in (read, written))
    true(before > 1.3 * limit and after < 1.1 * limit, 'from %d to %d bytes' % (before, after))


if __name__ == '__main__':
    suite.main()
