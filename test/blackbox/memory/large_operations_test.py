#!/usr/bin/python3
"""The changes of a large operation reach the WAL and the peers in pieces, atomically and within the bound on memory."""
import os
import random
import resource
import shutil
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from peaks import LIMIT_MB as USUAL_MB, check_peak  # noqa: E402

suite = Suite('large-operations')
LIMIT_MB = max(100, USUAL_MB)
NODE = ('--maxmemory', LIMIT_MB << 20, '--appendonly', 'yes', '--auto-aof-rewrite-percentage', 0)
NOISE = random.Random(1).randbytes(1 << 20)
FIELDS = LIMIT_MB * 900  # a hash of 43 % of maxmemory
BY_REPAIR = b'peers get them by a repair'
# It writes twice as much as maxmemory, and leaves ten keys.
CHURN = ('EVAL', "for i = 1, tonumber(ARGV[1]) do redis.call('SET', KEYS[1] .. i % 10, i .. ARGV[2]) end", 1, '{k}',
         LIMIT_MB * 500, NOISE[:4000])


def value(field):
    return NOISE[field % 1000000:field % 1000000 + 460]


def make_hash(c, key):
    for first in range(0, FIELDS, 1000):
        c('HSET', key, *(word for i in range(first, first + 1000) for word in (i, value(i))))


def check_hash(c, key):
    fields = range(0, FIELDS, 97)
    equal(c('HLEN', key), FIELDS)
    true(list(c('HMGET', key, *fields)) == [value(i) for i in fields], 'the same values')


def check_churn(c):
    equal([c('GET', '{k}%d' % (i % 10)) for i in range(CHURN[4] - 9, CHURN[4] + 1)],
          [b'%d%s' % (i, CHURN[5]) for i in range(CHURN[4] - 9, CHURN[4] + 1)])


def check_peaks(cluster, what):
    for server in cluster.nodes.values():
        check_peak(server, what, min(256, LIMIT_MB // 4), LIMIT_MB)


@suite.test
def the_wal_gets_more_than_maxmemory_from_one_script(t):
    for fsync in 'everysec', 'always':
        server = t.start([*NODE, '--appendfsync', fsync])
        with server.conn(timeout=300) as c:
            c(*CHURN)
            equal(list(c('WAITAOF', 1, 0, 0)), [1, 0])
        check_peak(server, 'a script', limit_mb=LIMIT_MB)
        server.kill()
        check_churn(server.start().conn(timeout=300))


@suite.test
def a_write_is_kept_if_the_temporary_file_fails(t):
    server = t.start(NODE)
    c = server.conn(timeout=300)
    make_hash(c, 'table')
    c('WAITAOF', 1, 0, 0)
    limits = resource.prlimit(server.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(server.pid, resource.RLIMIT_NOFILE, (3, limits[1]))
    equal(c('COPY', 'table', 'copy'), 1)
    resource.prlimit(server.pid, resource.RLIMIT_NOFILE, limits)
    wait_until(lambda: c.call('WAITAOF', 1, 0, 1000)[1][0] == (':', 1), 60, 'it is on the disk')
    server.kill()
    check_hash(server.start().conn(timeout=300), 'copy')


@suite.test
def a_table_is_replaced_at_once_on_all_members(t):
    for more in ('--topology', 'active-active'), ('--consistency', 'causal'):
        with Cluster(t, 3, [*NODE, *more]) as cluster:
            c, reader, listener = (cluster.nodes[node].conn(timeout=300) for node in (1, 2, 3))
            c('HSET', '{p}', 'old', 1)
            make_hash(c, '{p}:new')
            equal(c('WAIT', 2, 0), 2)
            listener('SUBSCRIBE', '{p}')
            c.pipeline([('MULTI',), ('PUBLISH', '{p}', 'before'), ('RENAME', '{p}:new', '{p}'), ('EXEC',),
                        ('SET', '{p}:version', 2), ('PUBLISH', '{p}', 'after')])
            states = set()

            def has_arrived():
                states.add(tuple(reader('EVAL_RO', "return {redis.call('HLEN', KEYS[1]), redis.call('EXISTS', KEYS[2]),"
                                        " redis.call('EXISTS', KEYS[3])}", 3, '{p}', '{p}:new', '{p}:version')))
                return (FIELDS, 0, 1) in states
            wait_until(has_arrived, 300, 'the peer has the table', 0.002)
            equal(states - {(1, 1, 0), (FIELDS, 0, 0)}, {(FIELDS, 0, 1)})
            equal([listener.read()[1][2][1] for _ in range(2)], [b'before', b'after'])
            check_hash(cluster.nodes[3].conn(timeout=300), '{p}')
            true(BY_REPAIR in cluster.nodes[1].log(), 'it did not fit')
            check_peaks(cluster, 'RENAME')
            for server in cluster.nodes.values():
                server.kill()


def lose_writer_after_removal(cluster, old, *names, relay=None):
    """The peer must have the value under one of the names."""
    reader = cluster.nodes[2].conn(timeout=300)
    true(BY_REPAIR in cluster.nodes[1].log(), 'it did not fit')
    wait_until(lambda: not reader('EXISTS', old), 300, 'the peer has removed the old name', 0.001)
    cluster.lose(1)
    if relay:
        cluster.lose(relay)
    wait_until(lambda: reader('EXISTS', *names), 20, 'the peer has a new name')
    true([FIELDS, value(FIELDS - 1)] in [[reader('LLEN', name), reader('LINDEX', name, -1)] for name in names], 'whole')


def make_list(c, key, peers=1):
    for first in range(0, FIELDS, 1000):
        c('RPUSH', key, *map(value, range(first, first + 1000)))
    equal(c('WAIT', peers, 0), peers)


@suite.test
def a_renamed_value_survives_its_writer(t):
    """Over a long line, in a transaction that writes to many other partitions too."""
    others = [('SET', 'other%d' % i, 1) for i in range(40)]
    for order, old, new in ('eventual', 'k0', 'k1'), ('eventual', 'k1', 'k0'), ('causal', 'k0', 'k1'):
        with Cluster(t, 2, [*NODE, '--consistency', order]) as cluster:
            c = cluster.nodes[1].conn(timeout=300)
            make_list(c, old)
            cluster.network.delay_between({1: 'a', 2: 'b'}, 0.04)
            c.pipeline([('MULTI',), ('RENAME', old, new), *others])
            equal(set(c('EXEC')), {b'OK'})
            lose_writer_after_removal(cluster, old, new)


@suite.test
def a_value_that_is_renamed_during_its_repair_survives_its_writer(t):
    with Cluster(t, 2, NODE) as cluster:
        c = cluster.nodes[1].conn(timeout=300)
        make_list(c, 'k0')
        cluster.network.delay_between({1: 'a', 2: 'b'}, 0.04)
        sent = cluster.network.bytes_to(2)
        c('RENAME', 'k0', 'k1')
        wait_until(lambda: cluster.network.bytes_to(2) > sent + 200000, 60, 'the repair has begun', 0.001)
        c('RENAME', 'k1', 'k2')
        lose_writer_after_removal(cluster, 'k0', 'k1', 'k2')


@suite.test
def a_renamed_value_survives_its_writer_on_a_peer_that_was_cut_off(t):
    """The peer gets no frame of the operation: later writes have pushed that out of the backlog."""
    with Cluster(t, 2, [*NODE, '--cluster-backlog-size', '1mb']) as cluster:
        c = cluster.nodes[1].conn(timeout=300)
        make_list(c, 'k0')
        cluster.network.isolate(2)
        cluster.network.close_cut_links()
        c('RENAME', 'k0', 'k1')
        for _ in range(100):
            c('SET', 'other', NOISE[:100000])
        cluster.network.delay_between({1: 'a', 2: 'b'}, 0.04)
        cluster.heal()
        lose_writer_after_removal(cluster, 'k0', 'k1')


@suite.test
def a_renamed_value_survives_its_writer_through_a_third_node(t):
    with Cluster(t, 3, NODE) as cluster:
        c = cluster.nodes[1].conn(timeout=300)
        make_list(c, 'k0', peers=2)
        cluster.network.cut(1, 2)
        cluster.network.close_cut_links()
        cluster.network.delay_between({1: 'a', 2: 'b', 3: 'a'}, 0.04)
        c('RENAME', 'k0', 'k1')
        lose_writer_after_removal(cluster, 'k0', 'k1', relay=3)


@suite.test
def a_value_is_renamed_while_a_new_member_copies_it(t):
    with Cluster(t, 2, NODE, first=1) as cluster:
        c = cluster.nodes[1].conn(timeout=300)
        make_hash(c, 'k0')
        cluster.network.rates = {(1, 2): 1e6}
        cluster.add(2, settles=False, awaits_data=False)
        wait_until(lambda: cluster.network.bytes_to(2) > 200000, 60, 'the copy has begun')
        c('RENAME', 'k0', 'k1')
        true(BY_REPAIR in cluster.nodes[1].log(), 'it did not fit')
        cluster.network.rates = {}
        cluster.settle()
        equal(c('WAIT', 1, 0), 1)
        check_peaks(cluster, 'RENAME')
        cluster.lose(1)
        reader = cluster.nodes[2].conn(timeout=300)
        check_hash(reader, 'k1')
        equal(reader('EXISTS', 'k0'), 0)


@suite.test
def a_new_member_passes_on_no_half_of_a_rename(t):
    """It gets the removal from the writer at once, but the value only slowly."""
    with Cluster(t, 3, NODE, first=2) as cluster:
        c = cluster.nodes[1].conn(timeout=300)
        make_list(c, 'k0')
        cluster.network.cut(1, 2)
        cluster.network.cut(2, 3)
        cluster.network.close_cut_links()
        cluster.network.rates = {(1, 3): 1e5}     # the link compresses the whole list to about 2 MB
        c('RENAME', 'k0', 'k1')
        true(BY_REPAIR in cluster.nodes[1].log(), 'it did not fit')
        cluster.add(3, settles=False, awaits_data=False)
        wait_until(lambda: cluster.network.bytes_to(3) > 300000, 60, 'it has copied for a while')
        cluster.network.cut(1, 3)
        cluster.network.close_cut_links()
        true(b'Repaired' not in cluster.nodes[3].log(), 'the copy is unfinished')
        cluster.lose(1)
        cluster.network.rates = {}
        cluster.heal(settles=False)
        wait_until(lambda: cluster.nodes[2].conn().call('CLUSTER', 'FORGET', 1)[0] == '+', 60, 'it is forgotten')
        cluster.settle()
        cluster.wait_stable()
        equal([cluster.call(node, 'LLEN', 'k0') for node in (2, 3)], [FIELDS] * 2)


@suite.test
def large_scripts_without_a_pause_reach_the_peer(t):
    script = CHURN[1] + " redis.call('INCR', 'rounds')"
    with Cluster(t, 2, NODE) as cluster:
        c = cluster.nodes[1].conn(timeout=300)
        cluster.network.delay_between({1: 'a', 2: 'b'}, 0.04)

        def has_arrived():
            c('EVAL', script, 1, 'k', LIMIT_MB * 150, NOISE[:4000])
            return cluster.call(2, 'EXISTS', 'rounds')
        wait_until(has_arrived, 120, 'the peer has some', 0)
        true(BY_REPAIR in cluster.nodes[1].log(), 'it did not fit')
        cluster.wait_equal()


@suite.test
def wait_counts_a_holder_only_when_it_has_the_value(t):
    with Cluster(t, 3, [*NODE, '--topology', 'partitioned']) as cluster:
        c = cluster.nodes[1].conn(timeout=300)
        make_hash(c, '{p}')
        equal([c('WAIT', 1, 0), c('COPY', '{p}', '{p}:copy'), c('WAIT', 1, 0)], [1, 1, 1])
        check_peaks(cluster, 'COPY')
        writer, = (node for node, server in cluster.nodes.items() if BY_REPAIR in server.log())
        cluster.lose(writer)
        c = next(iter(cluster.nodes.values())).conn(timeout=300)
        wait_until(lambda: c.call('EXISTS', '{p}')[0] == ':', 60, 'the other holder answers')
        check_hash(c, '{p}:copy')


@suite.test
def a_member_without_a_disk_stops_after_its_peer_has_the_value(t):
    with Cluster(t, 2, ['--maxmemory', LIMIT_MB << 20, '--save', '', '--shutdown-timeout', 120]) as cluster:
        c = cluster.nodes[1].conn(timeout=300)
        make_hash(c, 'new')
        equal([c('WAIT', 1, 0), c('RENAME', 'new', 'table')], [1, b'OK'])
        true(BY_REPAIR in cluster.nodes[1].log(), 'it did not fit')
        cluster.nodes.pop(1).stop(timeout=300)
        check_hash(cluster.nodes[2].conn(timeout=300), 'table')


@suite.test
def a_member_that_is_cut_off_keeps_its_bound(t):
    with Cluster(t, 2, NODE) as cluster:
        cluster.network.isolate(2)
        cluster.nodes[2].conn(timeout=300)(*CHURN)
        cluster.heal()
        wait_until(lambda: cluster.call(1, 'DBSIZE') == 10, 300, 'the peer has the keys')
        check_churn(cluster.nodes[1].conn(timeout=300))
        check_peaks(cluster, 'a script')


@suite.test
def a_full_cache_stores_a_large_result(t):
    with Cluster(t, 2, [*NODE, '--maxmemory-policy', 'allkeys-lru']) as cluster:
        c, count = cluster.nodes[1].conn(timeout=300), LIMIT_MB * 1500
        for first in range(0, LIMIT_MB * 256, 256):
            c.pipeline([('SET', i, NOISE[:4000]) for i in range(first, first + 256)])
        for first in range(0, count, 1000):
            c('SADD', 'set', *(NOISE[i % 1000000:i % 1000000 + 70] + b'%d' % i for i in range(first, first + 1000)))
        equal([c('WAIT', 1, 0), c('SUNIONSTORE', 'union', 'set'), c('WAIT', 1, 0)], [1, count, 1])
        equal(cluster.call(2, 'SCARD', 'union'), count)
        check_peaks(cluster, 'SUNIONSTORE')


if __name__ == '__main__':
    # The bound holds only while the disk keeps up, and other suites may stall a real one.
    if os.path.isdir('/dev/shm') and shutil.disk_usage('/dev/shm').free > LIMIT_MB * 30 << 20:
        tempfile.tempdir = '/dev/shm'
    suite.main()
