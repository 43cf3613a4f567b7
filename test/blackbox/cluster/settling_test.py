#!/usr/bin/python3
"""Cluster.settle(): each of its conditions holds it up, and it then names the condition and the node."""
import os
import pathlib
import re
import resource
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, start_member  # noqa: E402
from harness import Suite, equal, wait_for  # noqa: E402
from homes import others  # noqa: E402
from placement import fill, set_factor  # noqa: E402
from server import PATIENCE_S, free_port  # noqa: E402
from shared_settings import SHARED, split, values  # noqa: E402

suite = Suite('settling')


def expect_held_up(cluster, pattern, **how):
    def complaint():
        try:
            cluster.settle(seconds=-PATIENCE_S, **how)      # it gives up after one poll
        except AssertionError as error:
            return str(error)
        return 'it has settled'
    wait_for(complaint, re.compile(pattern).search, pattern)


@suite.test
def a_node_that_waits_for_its_seed(t):
    s = start_member(t, 1, '--cluster-start-wait-ms', 600000, seeds=[free_port()], awaits_data=False)
    expect_held_up(Cluster.of(s), 'ready: node 1 .*LOADING')


@suite.test
def a_cut_link_and_a_password(t):
    with Cluster(t, 3, QUICK) as cluster:
        split(cluster, 3)
        expect_held_up(cluster, 'linked: node 1 has peer3:.*link=down')
        equal(cluster.settle([1, 2]), None)
        cluster.heal()
        equal((cluster.peer(1, 3)['link'], cluster.peer(3, 1)['link']), ('up', 'up'))
        for node in cluster.nodes:
            cluster.call(node, 'CONFIG', 'SET', 'requirepass', 'word')
        expect_held_up(cluster, 'ready: node 1 .*NOAUTH')
        cluster.settle(login=['word'])


@suite.test
def a_missing_voter_and_other_patterns(t):
    with Cluster(t, 3, [*QUICK, '--cluster-home-keys', 'h:*']) as cluster:
        equal({cluster.info(node)['cluster_home_voters'] for node in cluster.nodes}, {'1,2,3'})
        expect_held_up(cluster, 'home: node 1 has cluster_home_keys:h', patterns='other:*')
        old = cluster.settle()
        cluster.lose(old)
        rest = others(cluster, old)
        equal(cluster.settle(rest) in rest, True, 'the others have a new home')
        expect_held_up(cluster, 'home: node %d has cluster_home_voters:1,2,3' % rest[0])


@suite.test
def partitions_that_move(t):
    with Cluster(t, 2, [*QUICK, '--cluster-replication-factor', 1, '--cluster-compression', 'no']) as cluster:
        expect_held_up(cluster, 'placed: .* not 2 of each', copies=2)
        fill(cluster, 1)
        cluster.network.rates = {(1, 2): 20000, (2, 1): 20000}
        set_factor(cluster, 1, 2)
        expect_held_up(cluster, 'placed: node . has cluster_partitions_')
        cluster.network.rates = {}
        cluster.settle()
        equal([cluster.info(node)['cluster_partitions_served'] for node in cluster.nodes], ['256'] * 2)


@suite.test
def settings_that_are_not_stored(t):
    with Cluster(t, 2, SHARED) as cluster:
        server = cluster.nodes[2]
        path = pathlib.Path(server.dir, 'weft-data', 'settings')
        old = path.read_bytes()
        limits = resource.prlimit(server.pid, resource.RLIMIT_FSIZE, (1, resource.RLIM_INFINITY))
        cluster.call(1, 'CONFIG', 'SET', 'timeout', 12345)
        expect_held_up(cluster, 'settings: node 2 has settings to store')
        resource.prlimit(server.pid, resource.RLIMIT_FSIZE, limits)
        cluster.settle()
        equal((values(cluster, 'timeout'), b'12345' in path.read_bytes()), ([b'12345'] * 2, True))
        path.write_bytes(old)   # as if it had not heard
        expect_held_up(cluster, 'settings: node 2 and node 1 .*timeout')


if __name__ == '__main__':
    suite.main()
