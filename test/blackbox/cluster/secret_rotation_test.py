#!/usr/bin/python3
"""cluster-secret changes while the cluster serves (src/cluster/link/secrets.h)."""
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, SECRET, Cluster  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from placement import placed  # noqa: E402
from queries import OK  # noqa: E402

NEW = 'the new secret of %d' % os.getpid()
KEYS = ['key:%d' % i for i in range(30)]

suite = Suite('secret rotation')


def write_everywhere(cluster):
    for server in cluster.nodes.values():
        with server.conn() as c:
            equal(set(c.pipeline([('SET', key, 1) for key in KEYS])), {OK})


@suite.test
def config_set_closes_no_link(t):
    with placed(t, 3, 1) as cluster:
        for name, value in ('cluster-secret', NEW), ('cluster-secret-previous', ''):
            for node in cluster.nodes:
                cluster.call(node, 'CONFIG', 'SET', name, value)
                write_everywhere(cluster)
        for _ in range(15):     # for longer than a link may be in doubt
            time.sleep(0.2)
            write_everywhere(cluster)
        for server in cluster.nodes.values():
            true(b'Lost the link' not in server.log() and b'another cluster-secret' not in server.log(), 'all held')
        true(b'needs a secret' in cluster.nodes[1].conn().call('CONFIG', 'SET', 'cluster-secret', '')[1], 'refused')


@suite.test
def links_open_at_each_step_of_a_rolling_restart(t):
    with Cluster(t, 2, QUICK, first=1) as cluster:
        cluster.call(1, 'SET', 'a', 1)
        cluster.add(2, '--cluster-secret', NEW, '--cluster-secret-previous', SECRET)
        for node, previous in (1, None), (1, SECRET), (2, ''), (1, None), (1, ''):
            if previous is not None:
                cluster.nodes[node].args += ['--cluster-secret', NEW, '--cluster-secret-previous', previous]
            cluster.restart(node)
            cluster.call(node, 'INCR', 'a')
        wait_until(lambda: cluster.call(2, 'GET', 'a') == b'6', 30, 'node 2 has all writes')


@suite.test
def a_node_with_only_the_retired_secret_is_shut_out(t):
    with Cluster(t, 3, QUICK) as cluster:
        for node in 1, 2:
            cluster.call(node, 'CONFIG', 'SET', 'cluster-secret', NEW)
        equal(cluster.call(1, 'CONFIG', 'GET', 'cluster-secret-previous')[1], SECRET.encode())
        reply = cluster.nodes[1].conn().call('CONFIG', 'SET', 'cluster-secret', 'a third')
        true(b'may still need cluster-secret-previous' in reply[1], repr(reply))
        cluster.restart(3)
        for node in 1, 2:
            cluster.call(node, 'CONFIG', 'SET', 'cluster-secret-previous', '')
        wait_until(lambda: {cluster.peer(node, 3)['link'] for node in (1, 2)} == {'down'}, 30, 'node 3 has no link')
        wait_until(lambda: b'another cluster-secret' in cluster.nodes[3].log(), 30, 'node 3 says why')
        equal(cluster.peer(1, 2)['link'], 'up')
        cluster.call(3, 'CONFIG', 'SET', 'cluster-secret', NEW)
        cluster.settle()


if __name__ == '__main__':
    suite.main()
