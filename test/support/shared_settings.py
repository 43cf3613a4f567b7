"""Helpers for clusters with cluster-shared-settings."""
import pathlib

from cluster import QUICK
from harness import true, wait_for
from queries import OK
from resp import ConnectionClosed

SHARED = [*QUICK, '--cluster-shared-settings', 'yes', '--save', '']
ALL = ('~*', '&*', '+@all')


def admitting(cluster, user, password):
    def admits(node):
        try:
            with cluster.nodes[node].conn() as c:
                return c.call('AUTH', user, password) == OK
        except (OSError, ConnectionClosed):    # a starting node closes the clients of a user that has lost a password
            return admits(node) if cluster.nodes[node].alive() else False
    return set(filter(admits, cluster.nodes))


def wait_login(cluster, user, password, nodes=None):
    wanted = set(cluster.nodes if nodes is None else nodes)
    wait_for(lambda: admitting(cluster, user, password), wanted, 'the nodes that admit ' + password)


def values(cluster, name):
    return [cluster.call(node, 'CONFIG', 'GET', name)[1] for node in cluster.nodes]


def edit(server, old, new):
    path = pathlib.Path(server.config)
    true(old in path.read_text(), 'the file has ' + old)
    path.write_text(path.read_text().replace(old, new))


def split(cluster, node):
    cluster.network.isolate(node)
    cluster.network.close_cut_links()
