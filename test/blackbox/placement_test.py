#!/usr/bin/python3
"""A replication factor: who holds which partitions, and how they move while nodes come, go and fail."""
import os
import sys

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402

KEYS = 3000
QUICK = ['--cluster-start-wait-ms', 500, '--save', '']

suite = Suite('placement')


def call(cluster, node, *words):
    with cluster.nodes[node].conn() as c:
        return c(*words)


def number(cluster, node, field):
    return int(cluster.info(node)['cluster_' + field])


def local_keys(cluster, node):
    """DBSIZE counts the cluster's keys, and INFO the node's."""
    lines = call(cluster, node, 'INFO', 'keyspace').decode().split()
    return sum(int(line.split('=')[1].split(',')[0]) for line in lines if line.startswith('db'))


def wait_placed(cluster, copies, nodes=None):
    """Until the nodes hold so many copies of each partition, and nothing moves."""
    def is_placed():
        infos = [cluster.info(node) for node in nodes or cluster.nodes]
        return (all(info['cluster_partitions_moving'] == info['cluster_partitions_unserved'] == '0' for info in infos)
                and sum(int(info['cluster_partitions_held']) for info in infos) == copies * 256
                and sum(int(info['cluster_partitions_served']) for info in infos) == copies * 256)
    wait_until(is_placed, 60, 'each partition has %d holders' % copies, 0.05)


def set_factor(cluster, node, factor):
    call(cluster, node, 'CONFIG', 'SET', 'cluster-replication-factor', factor)


def fill(cluster, node):
    with cluster.nodes[node].conn() as c:
        c.pipeline([words for i in range(KEYS // 3) for words in (
            ('SET', 's%d' % i, i, 'EX', 10000), ('INCRBY', 'n%d' % i, i), ('RPUSH', 'l%d' % i, 'a', i))])


@suite.test
def the_factor_changes_on_a_running_cluster(t):
    with Cluster(t, 4, QUICK) as cluster:
        fill(cluster, 1)
        data = cluster.wait_equal()
        for node, factor in (2, 2), (3, 1), (4, 3), (1, 1):
            set_factor(cluster, node, factor)
            wait_placed(cluster, factor)
            equal(sum(local_keys(cluster, n) for n in cluster.nodes), factor * KEYS)
            equal({number(cluster, n, 'replication_factor') for n in cluster.nodes}, {factor})
        set_factor(cluster, 2, 'all')
        wait_placed(cluster, 4)
        true(cluster.wait_equal() == data, 'the data is the same')
        cluster.wait_stable()


if __name__ == '__main__':
    suite.main()
