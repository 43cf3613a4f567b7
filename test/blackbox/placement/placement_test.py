#!/usr/bin/python3
"""A replication factor: who holds which partitions, and how they move while nodes come, go and fail."""
import os
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, end, number, restart_all  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from placement import DURABLE, KEYS, fill, local_keys, set_factor, spread  # noqa: E402
from queries import wait_info  # noqa: E402
from server import free_port  # noqa: E402

suite = Suite('placement')


def expect_whole(cluster, data):
    """All nodes take all partitions again, which shows what the holders had."""
    set_factor(cluster, min(cluster.nodes), 'all')
    cluster.settle(copies=len(cluster.nodes))
    true(cluster.wait_equal() == data, 'the data is the same')


def total(cluster, field):
    return sum(number(cluster, node, field) for node in cluster.nodes)


def error_of(cluster, node, *words):
    with cluster.nodes[node].conn() as c:
        kind, text = c.call(*words)
    equal(kind, '-')
    return text.decode()


@suite.test
def a_new_node_takes_its_share_and_a_drained_one_leaves(t):
    with Cluster(t, 4, DURABLE, first=3) as cluster:
        data = spread(cluster, 2)
        dropped = total(cluster, 'partitions_dropped')
        cluster.add(4)
        cluster.settle(copies=2)
        equal(total(cluster, 'partitions_dropped') - dropped, number(cluster, 4, 'partitions_held'))
        equal(sum(local_keys(cluster, node) for node in cluster.nodes), 2 * KEYS)

        true('factor all' in error_of(cluster, 2, 'CLUSTER', 'DRAIN', 'KEEP'), 'a holder must hand its share over')
        cluster.call(2, 'CLUSTER', 'DRAIN')
        wait_until(lambda: number(cluster, 2, 'partitions_held') == 0, 30, 'node 2 is drained')
        equal((local_keys(cluster, 2), number(cluster, 2, 'draining')), (0, 1))
        cluster.nodes.pop(2).stop()
        wait_info(cluster.nodes[1], cluster_peers=2)
        cluster.settle(copies=2)
        expect_whole(cluster, data)


@suite.test
def a_drain_can_be_cancelled_and_needs_another_node(t):
    with Cluster(t, 2, QUICK) as cluster:
        fill(cluster, 1)
        data = cluster.wait_equal()
        cluster.call(1, 'CLUSTER', 'DRAIN')
        cluster.settle(copies=1)
        true('No other node' in error_of(cluster, 2, 'CLUSTER', 'DRAIN'), 'the last node is not drained')
        true('syntax' in error_of(cluster, 1, 'CLUSTER', 'DRAIN', 'NOW'), 'an unknown option is refused')
        cluster.call(1, 'CLUSTER', 'DRAIN', 'CANCEL')
        cluster.settle(copies=2)
        true(cluster.wait_equal() == data, 'the data is the same')


@suite.test
def a_restart_moves_nothing_and_a_long_absence_does(t):
    with Cluster(t, 3, DURABLE) as cluster:
        data = spread(cluster, 2)
        held = {node: number(cluster, node, 'partitions_held') for node in cluster.nodes}
        repaired = [number(cluster, node, 'repaired_keys') for node in (1, 2)]
        cluster.restart(3)
        cluster.settle(copies=2)
        equal({node: number(cluster, node, 'partitions_held') for node in cluster.nodes}, held)
        equal([number(cluster, node, 'repaired_keys') for node in (1, 2, 3)], [*repaired, 0])

        for node in 1, 2:
            cluster.call(node, 'CONFIG', 'SET', 'cluster-grace-ms', 200)
        end(cluster.nodes[3], in_order=False)
        cluster.settle((1, 2), copies=2)
        equal([local_keys(cluster, node) for node in (1, 2)], [KEYS, KEYS])
        true(b'other nodes take its partitions' in cluster.nodes[1].log(), 'it is logged')
        cluster.nodes[3].start()
        cluster.settle(copies=2)
        expect_whole(cluster, data)


@suite.test
def partitions_that_wait_for_their_holder_are_reported(t):
    def says_so():
        return any('lacks data of node 2' in text for text in cluster.info(1).values())

    with Cluster(t, 2, [*DURABLE, '--cluster-replication-factor', 1, '--cluster-grace-ms', 200]) as cluster:
        cluster.settle(copies=1)
        fill(cluster, 1)
        filled = time.monotonic()
        wait_until(lambda: number(cluster, 1, 'horizon_age_ms') < (time.monotonic() - filled) * 1000, 30, 'a report')
        true(not says_so(), 'nothing is missing yet')
        end(cluster.nodes[2], in_order=True)
        wait_until(says_so, 30, 'INFO says that keys are missing')
        true(b'lacks data of node 2' in cluster.nodes[1].log(), 'so does the log')
        true(error_of(cluster, 1, 'DBSIZE').startswith('CLUSTERDOWN'), 'no count is too low')
        cluster.nodes[2].start()
        cluster.settle(copies=1)
        equal(cluster.call(1, 'DBSIZE'), KEYS)


@suite.test
def a_moved_partition_outlives_a_crash_of_all_nodes(t):
    """Its only copy must be on the new holder's disk before the old one drops it, also without a WAL."""
    for storage in DURABLE, [*QUICK, '--save', '3600 1000000']:
        with Cluster(t, 2, storage) as cluster:
            data = spread(cluster, 1)
            cluster.call(1, 'CLUSTER', 'DRAIN')
            wait_until(lambda: number(cluster, 1, 'partitions_held') == 0, 30, 'node 1 is drained')
            cluster.call(1, 'SAVE')
            restart_all(cluster)
            cluster.settle(copies=1)
            equal(number(cluster, 2, 'replication_factor'), 1)
            expect_whole(cluster, data)


@suite.test
def copies_go_to_different_zones(t):
    with Cluster(t, 3, [*QUICK, '--cluster-replication-factor', 2, '--cluster-zone', 'east'], first=2) as cluster:
        cluster.add(3, '--cluster-zone', 'west')
        cluster.settle(copies=2)
        equal((number(cluster, 3, 'partitions_served'), cluster.info(3)['cluster_zone']), (256, 'west'))


@suite.test
def bad_settings_are_refused(t):
    with Cluster(t, 1, ['--consistency', 'causal']) as cluster:
        for value, why in ('0', 'between 1 and 63'), ('64', 'between 1 and 63'), ('two', "'all'"), ('2', 'causal'):
            true(why in error_of(cluster, 1, 'CONFIG', 'SET', 'cluster-replication-factor', value), value)
        equal(cluster.call(1, 'CONFIG', 'GET', 'cluster-replication-factor')[1], b'all')
    member = [t.options.server, '--cluster-node-id', '1', '--cluster-port', str(free_port()),
              '--cluster-secret', 'shared', '--bind', '127.0.0.1', '--save', '', '--port', str(free_port())]
    for args, why in ((['--cluster-zone', 'a,b'], 'cluster-zone must'),
                      (['--cluster-replication-factor', '2', '--consistency', 'causal'], 'causal needs')):
        with tempfile.TemporaryDirectory() as folder:
            ended = subprocess.run([*member, *args], cwd=folder, capture_output=True, text=True, timeout=60)
        true(ended.returncode and why in ended.stdout + ended.stderr, ended)


@suite.test
def the_factor_changes_on_a_running_cluster(t):
    with Cluster(t, 4, QUICK) as cluster:
        fill(cluster, 1)
        data = cluster.wait_equal()
        for node, factor in (2, 2), (3, 1), (4, 3), (1, 1):
            set_factor(cluster, node, factor)
            cluster.settle(copies=factor)
            equal(sum(local_keys(cluster, n) for n in cluster.nodes), factor * KEYS)
            equal({number(cluster, n, 'replication_factor') for n in cluster.nodes}, {factor})
        expect_whole(cluster, data)
        cluster.wait_stable()


if __name__ == '__main__':
    suite.main()
