#!/usr/bin/python3
"""min-replicas-to-write and min-replicas-max-lag count the members of a cluster."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster  # noqa: E402
from harness import Suite, equal, wait_until  # noqa: E402
from homes import homed, others  # noqa: E402
from placement import key_on, placed  # noqa: E402
from queries import OK, wait_info  # noqa: E402

suite = Suite('min replicas')

TOO_FEW = ('-', b'NOREPLICAS Not enough good replicas to write.')


def require(server, count, *more):
    server.conn()('CONFIG', 'SET', 'min-replicas-to-write', count, *more)


def write(server, key='k'):
    return server.conn().call('SET', key, 1)


@suite.test
def members_count_beside_replicas(t):
    with Cluster(t, 3, [*QUICK, '--min-replicas-to-write', 3]) as cluster:
        first = cluster.nodes[1]
        wait_info(first, min_slaves_good_slaves=2)
        equal(write(first), TOO_FEW)
        t.start(['--replicaof', '127.0.0.1', first.port])
        wait_info(first, min_slaves_good_slaves=3)
        equal(write(first), OK)
        require(first, 3, 'min-replicas-max-lag', 1)
        cluster.network.isolate(3)
        wait_until(lambda: write(first) == TOO_FEW, 60, 'the silent member does not count')
        equal(first.conn()('GET', 'k'), b'1')
        require(first, 3, 'min-replicas-max-lag', 30)
        cluster.network.heal()
        wait_until(lambda: write(first) == OK, 60, 'it counts again')


@suite.test
def only_holders_count_with_a_factor(t):
    with placed(t, 3, 2) as cluster:
        here, elsewhere = key_on(cluster, 1, 2), key_on(cluster, 2, 3)
        first = cluster.nodes[1]
        require(first, 1)
        wait_info(first, min_slaves_good_slaves=1)
        equal(write(first, here), OK)
        require(first, 2)
        equal((write(first, here), write(first, elsewhere)), (TOO_FEW, OK), 'the holder decides')


@suite.test
def a_witness_counts_only_if_all_keys_are_at_home(t):
    for keys, count in ('*', 2), ('h:*', 1):
        with homed(t, 3, '--min-replicas-to-write', 1, keys=keys,
                   each=lambda node: ('--cluster-witness', 'yes') * (node == 3)) as cluster:
            for node in 1, 2:
                wait_info(cluster.nodes[node], min_slaves_good_slaves=count)
            equal([write(s, 'h:k') for s in cluster.nodes.values()], [OK] * 3)
        t.stop_all()


@suite.test
def a_home_that_is_cut_off_refuses_as_a_primary_does(t):
    with homed(t, 3, '--min-replicas-to-write', 1, keys='*') as cluster:
        home = cluster.settle()
        for s in cluster.nodes.values():
            wait_info(s, min_slaves_good_slaves=2)
        equal([write(s) for s in cluster.nodes.values()], [OK] * 3)
        cluster.network.isolate(home)
        cluster.network.close_cut_links()
        wait_info(cluster.nodes[home], min_slaves_good_slaves=0)
        equal(write(cluster.nodes[home]), TOO_FEW)
        wait_until(lambda: cluster.info(home)['cluster_home'] == '0', 60, 'its lease has ended')
        equal(write(cluster.nodes[home]), TOO_FEW)
        majority = [cluster.nodes[node] for node in others(cluster, home)]
        wait_until(lambda: all(write(s) == OK for s in majority), 60, 'the majority writes')
        for s in majority:
            wait_info(s, min_slaves_good_slaves=1)
            require(s, 2)
        equal([write(s) for s in majority], [TOO_FEW] * 2)


if __name__ == '__main__':
    suite.main()
