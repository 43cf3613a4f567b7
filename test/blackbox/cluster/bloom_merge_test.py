#!/usr/bin/python3
"""Bloom filters in a cluster (src/bloom/merge.c). Random histories are in test/unit/crdt/crdt_bloom_test.c."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster, at_once, restart_all  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import ALWAYS, change, homed, insist, others  # noqa: E402
from placement import set_factor  # noqa: E402

suite = Suite('bloom-merge')
FAST = ('--cluster-start-wait-ms', 500)


def items(*nodes):
    """The first are the same on all nodes."""
    return [*range(20), *('%d:%d' % (node, n) for node in nodes for n in range(200))]


def wait_merged(cluster, key, wanted):
    def agree():
        return len({cluster.call(node, 'DUMP', key) for node in cluster.nodes}) == 1
    wait_until(agree, 60, 'all nodes have the same %s' % key, 0.1)
    equal(cluster.call(1, 'BF.MEXISTS', key, *wanted), [1] * len(wanted), key)


def bits(c, key):
    chunks = [[1]]
    while chunks[-1][0]:
        chunks.append(c('BF.SCANDUMP', key, chunks[-1][0]))
    return chunks


def split_and_heal(t, needs_repair):
    with Cluster(t, 3, FAST + ALWAYS + ('--cluster-backlog-size', '1mb')) as cluster:
        cluster.call(1, 'BF.RESERVE', 'scaled', 0.001, 50)
        cluster.call(1, 'BF.RESERVE', 'large', 0.01, 1000000)
        replica = t.start(['--replicaof', '127.0.0.1', cluster.nodes[1].port])
        wait_until(lambda: replica.info()['master_link_status'] == 'up', 30, 'the replica has synchronized')
        cluster.wait_stable()
        counts = dict.fromkeys(('scaled', 'large', 'created', 'mixed'), 0)
        for node in cluster.nodes:
            cluster.network.isolate(node)
        cluster.call(2, 'BF.INSERT', 'mixed', 'SEED', 's' * 32)
        for node in cluster.nodes:
            for key in counts:
                counts[key] += sum(cluster.call(node, 'BF.MADD', key, *items(node)))
        if needs_repair:
            cluster.overflow_backlog(2)
        cluster.heal(settles=False)
        for key in counts:
            wait_merged(cluster, key, items(1, 2, 3))
        equal(cluster.call(1, 'BF.INFO', 'scaled', 'FILTERS'), [9], 'each writer has three layers')

        cluster.call(1, 'SET', 'done', 1)
        with replica.conn() as c, cluster.nodes[1].conn() as primary:
            wait_until(lambda: c.call('EXISTS done')[1] == 1, 30, 'the replica has caught up')
            true(bits(c, 'large') == bits(primary, 'large'), 'the replica has the same bits')
            for key in 'scaled', 'created', 'mixed':
                equal(c('DUMP', key), primary('DUMP', key), key)

        cluster.call(2, 'SAVE')
        for key in counts:
            cluster.call(3, 'RENAME', key, key + ':new')
        restart_all(cluster, in_order=True)
        for key, count in counts.items():
            wait_merged(cluster, key + ':new', items(1, 2, 3))
            equal(cluster.call(2, 'BF.CARD', key + ':new'), count)


@suite.test
def a_split_heals_by_changes(t):
    split_and_heal(t, False)


@suite.test
def a_split_heals_by_a_repair(t):
    split_and_heal(t, True)


@suite.test
def a_home_key_calls_each_item_new_once_and_moves(t):
    with homed(t, 3, *ALWAYS) as cluster:
        cluster.call(1, 'BF.RESERVE', 'h:f', 1e-9, 100)
        new = []
        at_once(lambda node: new.extend(cluster.call(node, 'BF.MADD', 'h:f', *range(500))), cluster.nodes)
        equal(sum(new), 500)
        dump = cluster.call(1, 'DUMP', 'h:f')
        for patterns in 'other:*', 'h:*':
            change(cluster, 1, patterns)
            wait_merged(cluster, 'h:f', range(500))
        home = cluster.settle()
        survivor = cluster.nodes[others(cluster, home)[0]]
        cluster.lose(home)
        equal(insist(survivor, 'DUMP', 'h:f'), dump)


@suite.test
def filters_follow_a_replication_factor(t):
    keys = ['f%d' % n for n in range(12)]
    with Cluster(t, 3, FAST + ('--cluster-replication-factor', 1)) as cluster:
        cluster.settle(copies=1)
        for node in cluster.nodes:
            for key in keys:
                cluster.call(node, 'BF.MADD', key, *items(node))
        set_factor(cluster, 1, 2)
        cluster.settle(copies=2)
        for key in keys:
            wait_merged(cluster, key, items(1, 2, 3))


@suite.test
def nodes_that_import_one_file_hold_one_generation(t):
    model = t.start(['--save-rdb', 'yes'])
    count = sum(model.conn()('BF.MADD', 'f', *items(0)))
    model.conn()('SAVE')
    with Cluster(t, 2, FAST + ALWAYS + ('--import', os.path.join(model.dir, 'weft-data', 'weft.rdb'))) as cluster:
        cluster.network.isolate(1)
        for node in cluster.nodes:
            count += sum(cluster.call(node, 'BF.MADD', 'f', *items(node)))
        cluster.heal()
        wait_merged(cluster, 'f', items(0, 1, 2))
        equal([cluster.call(1, 'BF.CARD', 'f'), cluster.call(1, 'BF.INFO', 'f', 'FILTERS')], [count, [4]])


if __name__ == '__main__':
    suite.main()
