"""Clusters with home keys, for tests.

    with homed(t, 3) as cluster:                # keys that begin with h: are home keys
        home = wait_home(cluster)
"""
import contextlib
import os

from cluster import Cluster, at_once
from harness import all_same, equal, true, wait_for, wait_until
from queries import OK
import resp
import server as servers

ALWAYS = ('--appendonly', 'yes', '--appendfsync', 'always')


def running(cluster):
    return [node for node, s in sorted(cluster.nodes.items()) if s.alive()]


def wait_home(cluster, nodes=None, but=None):
    """These nodes, by default all that run, agree on a home. Returns it, before the cluster has settled."""
    return wait_for(lambda: [int(cluster.info(node)['cluster_home']) for node in nodes or running(cluster)],
                    lambda homes: all_same(homes) and homes[0] not in (0, but), 'the homes that the nodes name')[0]


def others(cluster, home):
    return [node for node in running(cluster) if node != home]


def insist(server, *words):
    """Repeats a command that is safe to repeat until a home answers it."""
    replies = []

    def answered():
        with contextlib.suppress(OSError, resp.ConnectionClosed), server.conn() as c:
            replies.append(c.call(*words))
        return replies and not (replies[-1][0] == '-' and replies[-1][1].startswith((b'CLUSTERDOWN', b'TRYAGAIN')))
    wait_until(answered, 60, 'a home answers %r' % (words,), 0.02)
    return resp.plain(replies[-1])


def local_size(server):
    """The keys that this node has in database 0. DBSIZE would ask the home."""
    return int(server.info('keyspace').get('db0', 'keys=0').split(',')[0].removeprefix('keys='))


def start_again(*ended):
    """Starts these servers together, each with an empty server log."""
    for server in ended:
        os.truncate(server.log_path, 0)
    at_once(servers.Server.start, ended)


def wait_said(server, text):
    wait_until(lambda: text in server.log(), 60, 'its log has %r' % text)


@contextlib.contextmanager
def homed(t, size, *args, keys='h:*', **how):
    with Cluster(t, size, ['--cluster-home-keys', keys, '--cluster-start-wait-ms', 500, *args], **how) as cluster:
        true(cluster.info(1)['cluster_home_voters'], 'it has home keys')
        insist(cluster.nodes[1], 'EXISTS', 'h:')
        yield cluster


def change(cluster, node, text):
    equal(cluster.nodes[node].conn().call('CONFIG', 'SET', 'cluster-home-keys', text), OK)
    cluster.settle(patterns=text)
