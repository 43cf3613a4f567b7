#!/usr/bin/python3
"""WAIT and WAITAOF after a restart of the holder that ran the writes (src/cluster/forward/survivors.c)."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, wait_until  # noqa: E402
from placement import copies_seen, key_on, placed  # noqa: E402

suite = Suite('restarted holder')
ALWAYS = ['--appendonly', 'yes', '--appendfsync', 'always']


def writes_run(cluster, node):
    return cluster.nodes[node].info('commandstats').get('cmdstat_set', '').split(',')[0]


def write(cluster, c, key, value):
    """Through node 1, which does not hold the key. Returns the holder that has run it, and the other one."""
    before = writes_run(cluster, 2)
    c('SET', key, value)
    return (2, 3) if writes_run(cluster, 2) != before else (3, 2)


def cut_off(cluster, node):
    cluster.network.isolate(node)
    cluster.network.close_cut_links()
    wait_until(lambda: cluster.peer(1, node)['link'] == 'down' and copies_seen(cluster.nodes[1]) < 512, 60,
               'node 1 forwards nothing to it')


def crash(cluster, node):
    """What it has not sent is lost."""
    cluster.nodes[node].kill()
    cluster.heal(settles=False)
    cluster.nodes[node].start()
    cluster.settle(copies=2)


@suite.test
def replicated_writes_count_after_any_number_of_restarts(t):
    with placed(t, 3, 2, *ALWAYS) as cluster:
        key, near = key_on(cluster, 2, 3), key_on(cluster, 1, 2)
        c, busy = cluster.nodes[1].conn(), cluster.nodes[1].conn()
        writer, other = write(cluster, c, key, 'old')
        busy('SET', key + 'busy', 'old')
        for node in writer, other, writer:
            cluster.restart(node)
            cluster.settle(copies=2)
            equal([c('WAIT', 1, 0), c('WAITAOF', 1, 1, 0), c('WAIT', 2, 50)], [1, [1, 1], 1])
            busy('SET', key + 'busy', 'new')
            busy('SET', near, 'new')
        equal([busy('WAIT', 1, 0), busy('WAITAOF', 1, 1, 0)], [1, [1, 1]])


@suite.test
def a_write_that_only_the_wal_had_counts_once_it_is_replicated(t):
    with placed(t, 3, 2, *ALWAYS) as cluster:
        key, c = key_on(cluster, 2, 3), cluster.nodes[1].conn()
        cut_off(cluster, 3)
        c('SET', key, 'new')
        equal(c('WAIT', 1, 50), 0)
        crash(cluster, 2)
        equal([c('WAIT', 1, 0), c('WAITAOF', 1, 1, 0)], [1, [1, 1]])
        cluster.lose(2)
        equal(cluster.call(3, 'GET', key), b'new')


@suite.test
def a_lost_write_never_counts(t):
    with placed(t, 3, 2, '--save', '') as cluster:
        key, c, survivor = key_on(cluster, 2, 3), cluster.nodes[1].conn(), cluster.nodes[1].conn()
        cut_off(cluster, 3)
        survivor('SET', key + 'kept', 'old')
        cluster.network.heal()
        equal(survivor('WAIT', 1, 0), 1)
        cluster.settle(copies=2)
        cut_off(cluster, 3)
        c('SET', key, 'lost')
        crash(cluster, 2)
        equal([cluster.call(3, 'GET', key), survivor('WAIT', 1, 0)], [None, 1])
        c('SET', key + 'later', 1)     # in the same partition, so the holder's vector moves on
        equal([c('WAIT', 1, 0), c('WAITAOF', 0, 1, 0)], [0, [0, 0]])
        c('SET', key, 'repeated')
        equal(c('WAIT', 1, 0), 1)


@suite.test
def writes_count_where_their_partition_has_moved(t):
    with placed(t, 3, 2, *ALWAYS) as cluster:
        key, c = key_on(cluster, 2, 3), cluster.nodes[1].conn()
        writer, _ = write(cluster, c, key, 'moved')
        cluster.call(writer, 'CLUSTER', 'DRAIN')
        wait_until(lambda: cluster.info(writer)['cluster_partitions_held'] == '0', 60, 'it is drained', 0.05)
        cluster.nodes.pop(writer).stop()
        wait_until(lambda: 'peer%d' % writer not in cluster.info(1), 60, 'it has left')
        cluster.settle(copies=2)
        equal([c('WAIT', 1, 0), c('WAITAOF', 1, 1, 0), c('WAIT', 2, 50)], [1, [1, 1], 1])


if __name__ == '__main__':
    suite.main()
