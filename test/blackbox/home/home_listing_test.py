#!/usr/bin/python3
"""KEYS, SCAN, DBSIZE and RANDOMKEY see all acknowledged writes to home keys, and no others."""
import os
import select
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import number  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed, insist, others, wait_home  # noqa: E402
from queries import fails, scan  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('home-listing', spread=True)


def check_listings(cluster):
    conns = [s.conn() for s in cluster.nodes.values()]
    for i in range(30):
        writer, reader = conns[i % 3], conns[i // 3 % 3]
        key = b'h:%d' % i
        writer.pipeline([('DEL', 'h:%d' % (i - 1)), ('SET', key, 1)])
        equal(list(map(plain, reader.pipeline([('DBSIZE',), ('KEYS', '*'), ('RANDOMKEY',)]))), [1, [key], key])
    equal([set(scan(c, 'COUNT', 1000)) for c in conns], [{key}] * 3)
    conns[0]('DEL', key)


@suite.test
def a_replica_is_read_once_it_is_current(t):
    with homed(t, 3) as cluster:
        check_listings(cluster)
        home = wait_home(cluster)
        behind = others(cluster, home)[0]
        c, reader = cluster.nodes[home].conn(), cluster.nodes[behind].conn()
        cluster.network.cut(home, behind)
        c.pipeline([('SET', 'h:kept', 1), ('SET', 'plain', 1)])
        reader.send([('KEYS', 'h:*')])
        select.select([reader.sock], [], [], 0.2)   # a stale reply would come now
        has_lost_home = cluster.info(behind)['cluster_home'] == '0'     # on a slow machine
        cluster.network.heal()
        true(plain(reader.read()) == [b'h:kept'] or has_lost_home, 'it waits while it knows a home')

        home = wait_home(cluster)
        c, index = cluster.nodes[home].conn(), number(cluster, home, 'home_index')
        wait_until(lambda: c('GET', 'plain'), 60, 'the home has the ordinary key')
        cluster.network.isolate(home)
        c.send([('SET', 'h:undone', 1)])
        wait_until(lambda: number(cluster, home, 'home_index') > index, 60, 'the write has run')
        wait_until(lambda: cluster.info(home)['cluster_home'] == '0', 60, 'the lease has ended')
        c = cluster.nodes[home].conn()
        for reply in c.pipeline([('KEYS', '*'), ('DBSIZE',), ('RANDOMKEY',), ('SCAN', 0)]):
            fails(reply, 'CLUSTERDOWN', 'cannot list the home keys')
        equal(c('GET', 'plain'), b'1')
        wait_home(cluster, others(cluster, home), but=home)
        cluster.network.heal()
        wait_home(cluster)
        equal(sorted(insist(cluster.nodes[home], 'KEYS', '*')), [b'h:kept', b'plain'])


@suite.test
def one_holder_lists_the_home_keys(t):
    with homed(t, 3, '--cluster-replication-factor', 1, keys='*') as cluster:
        cluster.settle(copies=1)
        check_listings(cluster)


@suite.test
def with_all_keys_at_home_a_scan_outlasts_the_home(t):
    with homed(t, 3, '--topology', 'consistent', keys='*') as cluster:
        check_listings(cluster)
        keys = {b'k%d' % i for i in range(3000)}
        c = cluster.nodes[1].conn()
        c.pipeline([('SET', key, 1) for key in keys])
        equal(plain(c.pipeline([('MULTI',), ('DBSIZE',), ('EVAL', "return redis.call('DBSIZE')", 0), ('EXEC',)])[-1]),
              [3000, 3000])
        cursor, found = 0, set()
        while len(found) < 1500:
            cursor, more = c('SCAN', cursor, 'COUNT', 5)
            found.update(more)
        home = wait_home(cluster)
        cluster.call(home, 'SENTINEL', 'FAILOVER', 'mymaster')
        wait_home(cluster, but=home)
        while cursor != b'0':
            cursor, more = c('SCAN', cursor, 'COUNT', 100)
            found.update(more)
        equal(keys - found, set())


if __name__ == '__main__':
    suite.main()
