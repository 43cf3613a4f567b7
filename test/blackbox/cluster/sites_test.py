#!/usr/bin/python3
"""Sites, and slow lines between them (src/cluster/distance.h)."""
import itertools
import os
import random
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, number  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from homes import homed, others, wait_home  # noqa: E402
from placement import KEYS, fill, local_keys  # noqa: E402
from queries import OK  # noqa: E402

suite = Suite('sites')
NOISE = random.Random(1)


def named(directive, letters):
    """Node N gets the Nth letter."""
    return lambda node: [directive, letters[node - 1]]


def write_noise(cluster, node, prefix, count, size=1000):
    with cluster.nodes[node].conn() as c:
        equal(set(c.pipeline([('SET', '%s%d' % (prefix, i), NOISE.randbytes(size)) for i in range(count)])), {OK})


def split(cluster, first, second):
    for a, b in itertools.product(first, second):
        cluster.network.cut(a, b)
    cluster.network.close_cut_links()


def wait_absent(cluster, *nodes):
    wait_until(lambda: all(b'longer than cluster-grace-ms' in cluster.nodes[node].log() for node in nodes), 60,
               'the grace time is over')


@suite.test
def each_site_has_every_key_and_serves_alone(t):
    args = [*QUICK, '--cluster-replication-factor', 1, '--cluster-grace-ms', 500]
    with Cluster(t, 4, args, each=named('--cluster-site', 'aabb')) as cluster:
        cluster.settle(copies=2)
        forwards = [number(cluster, node, 'forwards_served') for node in (3, 4)]
        fill(cluster, 1)
        wait_for(lambda: [local_keys(cluster, a) + local_keys(cluster, b) for a, b in ((1, 2), (3, 4))],
                 lambda counts: counts == [KEYS, KEYS], 'the keys of each site')
        equal([number(cluster, node, 'forwards_served') for node in (3, 4)], forwards)
        for node, first in (2, 1), (4, 3):
            equal(int(cluster.call(node, 'SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')[1]),
                  cluster.nodes[first].port)
        held = [number(cluster, node, 'partitions_held') for node in cluster.nodes]
        split(cluster, (1, 2), (3, 4))
        wait_absent(cluster, *cluster.nodes)
        for node in cluster.nodes:
            for i in range(20):
                cluster.call(node, 'INCR', 'n%d' % i)
        equal([number(cluster, node, 'partitions_held') for node in cluster.nodes], held)
        cluster.heal()
        for node in cluster.nodes:
            wait_for(lambda: [int(cluster.call(node, 'GET', 'n%d' % i)) for i in range(20)],
                     lambda values: values == list(range(4, 24)), 'the counters')


@suite.test
def sites_count_once_all_members_have_one_and_a_new_node_needs_one(t):
    args = [*QUICK, '--cluster-replication-factor', 1, '--appendonly', 'yes']
    with Cluster(t, 3, args, first=2) as cluster:
        cluster.settle(copies=1)
        fill(cluster, 1)
        for node, site, copies in (1, 'a', 1), (2, 'b', 2):
            cluster.nodes[node].args += ['--cluster-site', site]
            cluster.restart(node)
            cluster.settle(copies=copies)
        equal([local_keys(cluster, node) for node in (1, 2)], [KEYS, KEYS])
        new = cluster.add(3, start=False)
        new.launch()
        wait_until(lambda: b'does not serve without one' in new.log(), 60, 'it names the cause')
        equal([number(cluster, node, 'partitions_assigned') for node in (1, 2)], [256, 256])
        new.kill()


@suite.test
def a_write_crosses_the_line_once_whichever_node_is_lost(t):
    with Cluster(t, 4, QUICK, each=named('--cluster-site', 'abbb')) as cluster:
        rounds = itertools.count()

        def write_and_count():
            """The far nodes to which node 1 has sent a megabyte."""
            far, prefix = others(cluster, 1), '%d:' % next(rounds)
            before = {node: cluster.network.bytes[1, node] for node in far}
            write_noise(cluster, 1, prefix, 1000)
            wait_until(lambda: all_have(far), 60, 'all have the writes')
            return [node for node in far if cluster.network.bytes[1, node] - before[node] > 200000]

        def all_have(nodes):
            return all(local_keys(cluster, node) == local_keys(cluster, 1) for node in nodes)

        relay, = wait_for(write_and_count, lambda nodes: len(nodes) == 1, 'the nodes that follow node 1')
        with cluster.nodes[1].conn() as c:
            c('SET', 'awaited', 1)
            equal(c('WAIT', 3, 60000), 3)
        cluster.lose(relay)
        wait_for(write_and_count, lambda nodes: len(nodes) == 1, 'the nodes that follow node 1')
        cluster.wait_equal()


@suite.test
def a_value_that_needs_half_a_minute_is_copied_once(t):
    size = 3200000
    with Cluster(t, 2, [*QUICK, '--cluster-backlog-size', '1mb'], first=1) as cluster:
        write_noise(cluster, 1, 'large', 1, size)
        wait_until(lambda: number(cluster, 1, 'backlog_bytes') < size, 60, 'only a repair can bring it')
        cluster.network.rates = {(1, 2): 100000}
        cluster.add(2, start=False).launch()
        wait_until(lambda: b'Serving as node 2' in cluster.nodes[2].log(), 120, 'it has the copy', 0.2)
        equal(cluster.call(2, 'STRLEN', 'large0'), size)
        true(cluster.network.bytes[1, 2] < 1.2 * size, 'the value has crossed once')


@suite.test
def a_stop_waits_for_a_peer_that_makes_progress(t):
    with Cluster(t, 2, [*QUICK, '--save', '', '--shutdown-timeout', 60]) as cluster:
        cluster.network.rates = {(1, 2): 500000}
        for part in range(50):
            write_noise(cluster, 1, '%d:' % part, 50)
            time.sleep(0.005)
        cluster.nodes.pop(1).stop()
        equal(local_keys(cluster, 2), 2500)


@suite.test
def the_lag_of_a_follower_includes_home_keys(t):
    with homed(t, 3) as cluster:
        home = wait_home(cluster)
        near, far = others(cluster, home)
        cluster.network.rates = {(home, far): 50000}
        write_noise(cluster, home, 'h:', 2000)
        wait_for(lambda: cluster.peer(home, far),
                 lambda peer: int(peer['lag_ms']) > 2000 and int(peer['lag_changes']) > 0, 'the far follower')
        equal(cluster.peer(home, near)['lag_ms'], '0')
        cluster.network.rates = {}
        wait_for(lambda: cluster.peer(home, far)['lag_ms'], lambda lag: lag == '0', 'its lag')


@suite.test
def the_home_goes_to_the_best_priority(t):
    args = [*QUICK, '--cluster-home-keys', 'h:*', '--appendonly', 'yes']
    with Cluster(t, 3, args, each=lambda node: ['--replica-priority', (0, 100, 10)[node - 1]]) as cluster:
        def wait_home_is(node):
            wait_until(lambda: wait_home(cluster) == node, 60, 'node %d is the home' % node)
        wait_home_is(3)
        cluster.call(1, 'SET', 'h:key', 'value')
        cluster.nodes[3].kill()
        wait_home_is(2)
        cluster.call(2, 'CONFIG', 'SET', 'replica-priority', 0)
        cluster.call(1, 'CONFIG', 'SET', 'replica-priority', 1)
        wait_home_is(1)
        equal(cluster.call(2, 'GET', 'h:key'), b'value')


@suite.test
def a_split_makes_no_spare_copies_that_do_not_fit(t):
    args = [*QUICK, '--cluster-replication-factor', 2, '--cluster-grace-ms', 500, '--maxmemory', '24mb',
            '--maxmemory-policy', 'noeviction']
    with Cluster(t, 4, args, each=named('--cluster-zone', 'aabb')) as cluster:
        cluster.settle(copies=2)
        for part in range(30):
            write_noise(cluster, 1, '%d:' % part, 100, 10000)
        cluster.settle(copies=2)
        regular = number(cluster, 1, 'partitions_held')
        split(cluster, (1, 2), (3, 4))
        wait_until(lambda: all(b'has no room for the partitions' in s.log() for s in cluster.nodes.values())
                   and not any(number(cluster, node, 'partitions_moving') for node in cluster.nodes),
                   60, 'all have taken what fits')
        true(number(cluster, 1, 'partitions_held') > regular, 'it has taken some')
        for node in cluster.nodes:
            write_noise(cluster, node, 'new', 100, 10)
        cluster.call(1, 'CONFIG', 'SET', 'maxmemory', int(int(cluster.nodes[1].info()['used_memory']) / 0.93))
        wait_for(lambda: number(cluster, 1, 'partitions_held'), lambda held: held == regular, 'it has given them up')
        cluster.call(1, 'CONFIG', 'SET', 'maxmemory', '24mb')
        cluster.heal()
        cluster.settle(copies=2)
        equal(cluster.call(3, 'DBSIZE'), 3100)


if __name__ == '__main__':
    suite.main()
