#!/usr/bin/python3
"""Commands and reports that walk the keys see the home keys, on the home and on its replicas."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed, insist, wait_home  # noqa: E402
from slots import slot_of, wait_agreed  # noqa: E402

suite = Suite('home-keyspace')


def rows(reply):
    return [dict(zip(row[::2], row[1::2])) for row in reply]


def connections(cluster, keys):
    """One to each node, once that has so many keys."""
    for server in cluster.nodes.values():
        wait_until(lambda: server.info('keyspace').get('db0', '').startswith('keys=%d,' % keys), 60, 'it has the keys')
        yield server.conn()


@suite.test
def a_large_queue_is_reported(t):
    with homed(t, 2) as cluster:
        home = cluster.nodes[wait_home(cluster)].conn()
        home.pipeline([('RPUSH', 'h:queue', *['j' * 50] * 1000)] * 200 + [('RPUSH', 'plain:queue', 'j')])
        for c in connections(cluster, 2):
            wait_until(lambda: [(row[b'key'], row[b'elements']) for row in rows(c('TOP', 'BIGKEYS')[-1])] ==
                       [(b'h:queue', 200000), (b'plain:queue', 1)], 60, 'TOP BIGKEYS has both', 0.2)
            wait_until(lambda: [(row[b'prefix'], row[b'keys']) for row in rows(c('TOP', 'PREFIXES')[-1])] ==
                       [(b'h:', 1), (b'plain:', 1)], 60, 'TOP PREFIXES has both', 0.2)
            wait_until(lambda: 'big-key' in str(c('DOCTOR', 'FINDINGS')), 60, 'DOCTOR names it', 0.2)
        home('DEL', 'h:queue')
        wait_until(lambda: 'h:queue' not in str(home('TOP', 'BIGKEYS')), 60, 'it is forgotten', 0.2)


@suite.test
def they_are_counted_and_listed(t):
    with homed(t, 2) as cluster:
        cluster.nodes[1].conn()('MSET', 'h:a', 'xx', 'h:b', 'xxxx', 'plain', 'xx')
        names = {b'h:a', b'h:b', b'plain'}
        for c in connections(cluster, 3):
            equal((c('DBSIZE'), set(c('KEYS', '*')), set(c('SCAN', 0, 'COUNT', 1000)[1])), (3, names, names))
            equal({c('RANDOMKEY') for _ in range(100)}, names)
            equal(rows([c('MEMORY', 'STATS')])[0][b'keys.count'], 3)
            true(b'number of elements: 3\n' in c('DEBUG', 'HTSTATS', 0), 'DEBUG HTSTATS')
            sizes = b'db0_distrib_strings_sizes:2=2,4=1\r\n'
            wait_until(lambda: sizes in c('INFO', 'keysizes'), 60, 'INFO keysizes, which skips busy partitions')
            c.pipeline([('MULTI',), ('DBSIZE',), ('INFO', 'keysizes')])
            true(sizes in c('EXEC')[1], 'INFO with all locks held')


@suite.test
def they_are_found_by_slot(t):
    with homed(t, 2, '--cluster-enabled', 'yes') as cluster:
        last = next(tag for tag in map(str, range(10000)) if slot_of(tag) // 64 == 255)
        tags = b'a', last.encode()
        cluster.nodes[1].conn().pipeline([('SET', name % tag, 1) for tag in tags for name in (b'h:{%s}', b'{%s}')])
        owners = wait_agreed(cluster)
        for tag in tags:
            slot = slot_of(tag.decode())
            primary = cluster.nodes[owners[slot]]
            wait_until(lambda: primary.conn()('CLUSTER', 'COUNTKEYSINSLOT', slot) == 2, 30, 'the primary has both')
            equal(cluster.call(3 - owners[slot], 'CLUSTER', 'COUNTKEYSINSLOT', slot), 0)
            for c in [primary.conn() for _ in range(4)]:
                equal(c('CLUSTER', 'COUNTKEYSINSLOT', slot), 2)
                equal(sorted(c('CLUSTER', 'GETKEYSINSLOT', slot, 10)), [b'h:{%s}' % tag, b'{%s}' % tag])
                equal(len(c('CLUSTER', 'GETKEYSINSLOT', slot, 1)), 1)


@suite.test
def memory_purge_returns_their_pages(t):
    with homed(t, 1) as cluster:
        server = cluster.nodes[1]
        c = server.conn()
        c('DEBUG', 'PAUSE-CRON', 1)
        c('MSET', 'h:small', 1, 'h:large', 'x' * 200000)
        c('MEMORY', 'PURGE')
        c('DEL', 'h:large')

        def unused_bytes():
            info = server.info('memory')
            return int(info['allocator_active']) - int(info['allocator_allocated'])
        before = unused_bytes()
        wait_until(lambda: c('MEMORY', 'PURGE') and unused_bytes() < before - 150000, 10, 'the pages are returned')


@suite.test
def a_watch_holds_where_the_partition_of_the_same_lock_is_not_served(t):
    with homed(t, 2, '--cluster-replication-factor', 1) as cluster:
        def last_partition():
            nodes = rows(insist(cluster.nodes[1], 'CLUSTER', 'PLACEMENT'))
            return {row[b'partitions'][255:]: row[b'id'] for row in nodes}
        wait_until(lambda: set(last_partition()) == {b'S', b'.'}, 60, 'one node serves it')
        holder = last_partition()[b'S']
        if wait_home(cluster) == holder:
            cluster.nodes[holder].conn()('SENTINEL', 'FAILOVER', 'mymaster')
        server = cluster.nodes[wait_home(cluster, but=holder)]
        insist(server, 'SET', 'h:a', 1)
        c = server.conn()
        c('WATCH', 'h:a')
        c('BLPOP', 'h:empty', 2.5)  # watches are compared with the placement every second
        c('MULTI')
        c('INCR', 'h:a')
        equal(c('EXEC'), [2])


if __name__ == '__main__':
    suite.main()
