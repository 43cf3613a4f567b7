#!/usr/bin/python3
"""A start from files that hold several times maxmemory stays within 1.25 times maxmemory plus 32 MB. Each key is then
whole or evicted, and none goes that the policy would keep."""
import os
import re
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from archives import Bucket, digest, shipped  # noqa: E402
from cluster import Cluster, member_args, restart_all  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed, insist, wait_home  # noqa: E402

suite = Suite('small-start')
MB = 1 << 20
LIMIT_MB = 16
KEYS = 20000    # of about 4 KB each
WAL = ['--appendonly', 'yes', '--auto-aof-rewrite-percentage', '0']
MEMBER = [*WAL, '--cluster-start-wait-ms', '500']
LIBRARY = "#!lua name=one\nredis.register_function('one', function() return 1 end)"


def limit(policy):
    return ['--maxmemory', str(LIMIT_MB * MB), '--maxmemory-policy', policy]


def send(server, commands):
    with server.conn(timeout=300) as c:
        for first in range(0, len(commands), 500):
            errors = [text for kind, text in c.pipeline(commands[first:first + 500]) if kind == '-']
            equal(errors, [])


def grow(server, tag, size=2000):
    """Adds an element to each key, so that its value depends on several records."""
    def command(i):
        name, *words = [('APPEND',), ('HSET', tag), ('RPUSH',), ('SADD',), ('ZADD', i), ('XADD', '*', tag)][i % 6]
        return (name, 'h:%d' % i, *words, ('%s%d' % (tag, i)).ljust(size, '.'))
    send(server, [command(i) for i in range(KEYS)])


def save(server):
    with server.conn(timeout=300) as c:
        wait_until(lambda: c.call('SAVE')[0] == '+', 300, 'it saves')


def fill(server):
    """Half of each value is in the snapshot, and half in the WAL."""
    grow(server, 'a')
    save(server)
    grow(server, 'b')


def values(server):
    """The digest of each key that is there, by its number."""
    with server.conn(timeout=300) as c:
        digests = [d for first in range(0, KEYS, 1000)
                   for d in c('DEBUG', 'DIGEST-VALUE', *('h:%d' % i for i in range(first, first + 1000)))]
    return {i: d for i, d in enumerate(digests) if d.strip(b'0')}


def differences(got, want):
    return [key for key in {*got, *want} if got.get(key) != want.get(key)][:10]


def crash(server):
    with server.conn(timeout=300) as c:
        c('CONFIG', 'SET', 'appendfsync', 'always')
        c('SET', 'synced', 1)
    server.kill()


def start_with(server, args):
    server.args += args
    server.timeout = 300
    server.start()


def check_peak(server, backlog_mb=0):
    true(b'Reading them again' in server.log(), 'it took several passes')
    with open('/proc/%d/status' % server.pid) as f:
        peak_mb = int(re.search(r'VmHWM:\s*(\d+)', f.read())[1]) / 1024
    true(peak_mb <= 1.25 * LIMIT_MB + 32 + backlog_mb or server.is_sanitized(), 'a peak of %.0f MB' % peak_mb)


def check_full_cache(server, before):
    after = values(server)
    true(after.items() <= before.items(), 'each key has its last value')
    true(len(after) > KEYS // 8, 'only %d keys are left' % len(after))
    return after


@suite.test
def a_cache_evicts_while_it_loads(t):
    server = t.start(WAL)
    server.conn()('FUNCTION', 'LOAD', LIBRARY)
    fill(server)
    before = values(server)
    crash(server)
    start_with(server, limit('allkeys-lru'))
    check_peak(server)
    server.conn()('CONFIG', 'SET', 'maxmemory', 0)
    check_full_cache(server, before)
    equal(int(server.info()['evicted_keys']) + server.conn()('DBSIZE'), KEYS + 1)
    equal(server.conn()('FCALL', 'one', 0), 1)
    # The next start must not add these writes to the evicted values.
    grow(server, 'c', 10)
    before = values(server)
    crash(server)
    start_with(server, ['--maxmemory', '0'])
    equal(differences(values(server), before), [])


def expire_most(server):
    """Whether a key may be evicted is known only at the end of the WAL. Returns those that may not."""
    grow(server, 'a')
    send(server, [('EXPIRE', 'h:%d' % i, 100000) for i in range(KEYS)])
    save(server)
    grow(server, 'b')
    send(server, [('PERSIST', 'h:%d' % i) for i in range(0, KEYS, 11)])
    return set(range(0, KEYS, 11))


@suite.test
def keys_without_a_ttl_stay(t):
    server = t.start(WAL)
    lasting = expire_most(server)
    before = values(server)
    crash(server)
    start_with(server, limit('volatile-lru'))
    check_peak(server)
    equal(lasting - check_full_cache(server, before).keys(), set())


@suite.test
def noeviction_and_replicas_load_everything(t):
    server = t.start(WAL)
    fill(server)
    before = values(server)
    crash(server)
    primary = t.start(['--requirepass', 'refuses-the-replica'])
    for args in limit('noeviction'), [*limit('allkeys-lru'), '--replicaof', '127.0.0.1', str(primary.port)]:
        start_with(server, args)
        equal(differences(values(server), before), [])
        true(b'cannot be evicted while it loads' in server.log(), 'a warning')
        server.kill()


@suite.test
def an_export_has_every_key(t):
    server = t.start(WAL)
    fill(server)
    before = values(server)
    crash(server)
    path = os.path.join(server.dir, 'export.rdb')
    subprocess.run([*server.command(), *limit('allkeys-lru'), '--export', path], check=True, capture_output=True)
    equal(differences(values(t.start(['--import', path])), before), [])


@suite.test
def expired_keys_go_before_live_ones(t):
    for member in [], member_args(1):
        server = t.start([*WAL, *member])
        fill(server)
        live = {i: d for i, d in values(server).items() if i % 11 == 0}
        server.conn()('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
        send(server, [('PEXPIRE', 'h:%d' % i, 500) for i in range(KEYS) if i not in live])
        crash(server)
        time.sleep(0.6)
        start_with(server, limit('allkeys-lru'))
        check_peak(server, backlog_mb=LIMIT_MB / 4 if member else 0)
        equal(differences(values(server), live), [])


def shrink(server):
    send(server, [('DEL', 'h:%d' % i) for i in range(KEYS) if i % 11])


@suite.test
def data_that_has_shrunk_loads_whole(t):
    """With persistence off, the start also moves the files away."""
    server = t.start(WAL)
    send(server, [('SET', 'swapped%d' % i, i) for i in range(2000)] + [('SWAPDB', 0, 1), ('SET', 'synced', 1)])
    fill(server)
    shrink(server)
    before = digest(server)
    crash(server)
    for args in limit('allkeys-lru'), ['--appendonly', 'no', '--save', '']:
        start_with(server, args)
        check_peak(server)
        equal(digest(server), before)
        server.kill()
    true(b'set aside in' in server.log(), server.log_tail())


@suite.test
def an_rdb_file_is_imported(t):
    source = t.start(['--save-rdb', 'yes'])
    source.conn()('FUNCTION', 'LOAD', LIBRARY)
    grow(source, 'a', 4000)
    save(source)
    path = os.path.join(source.dir, 'weft-data', 'weft.rdb')
    server = t.start(['--import', path, *limit('allkeys-lfu')])
    check_peak(server)
    check_full_cache(server, values(source))
    equal(server.conn()('FCALL', 'one', 0), 1)
    true(b'keys loaded: %d,' % KEYS in server.log(), server.log_tail())
    # Commands behind the snapshot need all its keys.
    with open(path, 'ab') as f:
        for key in (b'h:%d' % i for i in range(0, KEYS, 100)):
            f.write(b'*3\r\n$6\r\nRENAME\r\n$%d\r\n%s\r\n$1\r\nx\r\n' % (len(key), key))
    server = t.start(['--import', path, *limit('allkeys-lfu')])
    equal([i for i in values(server) if i % 100 == 0], [])


@suite.test
def an_archive_is_restored_and_continued(t):
    bucket = Bucket(t)
    server = bucket.node()
    fill(server)
    before = values(server)
    shipped(server)
    server.kill()
    server = bucket.node(*limit('allkeys-random'))
    check_peak(server)
    server.conn()('CONFIG', 'SET', 'maxmemory', 0)
    check_full_cache(server, before)
    grow(server, 'c', 10)
    want = shipped(server)
    server.kill()
    equal(digest(bucket.node()), want)


@suite.test
def what_a_cut_off_member_evicts_is_not_deleted(t):
    for policy in 'volatile-lru', 'allkeys-lru':
        with Cluster(t, 2, [*MEMBER, '--cluster-backlog-size', '1mb']) as cluster:
            large, small = cluster.nodes.values()
            lasting = expire_most(small)
            before = values(small)
            cluster.wait_stable()
            crash(small)
            cluster.network.isolate(2)
            start_with(small, limit(policy))
            check_peak(small, backlog_mb=1)
            after = check_full_cache(small, before)
            true(lasting <= after.keys() or policy == 'allkeys-lru', 'keys without a TTL stay')
            deleted = set(range(0, KEYS, 7))
            send(large, [('DEL', 'h:%d' % i) for i in deleted])
            repairs = cluster.repairs(2)
            cluster.overflow_backlog(1)
            cluster.heal(settles=False)
            wait_until(lambda: cluster.repairs(2) > repairs and not deleted & values(small).keys(), 120, 'a repair')
            cluster.wait_stable()
            equal(differences(values(large), {i: d for i, d in before.items() if i not in deleted}), [])
            true(values(small).items() <= before.items(), 'each key is whole')


@suite.test
def members_whose_data_has_shrunk_load_it_whole(t):
    """Both as home keys and as active-active keys."""
    for patterns in 'h:*', 'h:':
        with homed(t, 2, *MEMBER, keys=patterns) as cluster:
            writer = cluster.nodes[wait_home(cluster)]
            for node in cluster.nodes:  # in a slow run, a rule would save the data after it has shrunk
                cluster.call(node, 'CONFIG', 'SET', 'save', '')
            fill(writer)
            shrink(writer)
            before = cluster.wait_equal()
            cluster.wait_stable()
            for server in cluster.nodes.values():
                server.args += limit('allkeys-lru')
            restart_all(cluster, in_order=True)
            for server in cluster.nodes.values():
                check_peak(server, backlog_mb=LIMIT_MB / 4)
                insist(server, 'EXISTS', 'h:')
            equal(differences(cluster.wait_equal(), before), [])


if __name__ == '__main__':
    suite.main()
