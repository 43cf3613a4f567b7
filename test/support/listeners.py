"""Subscribers in clusters with home keys, for tests."""
from harness import wait_until
from homes import others
from resp import ConnectionClosed, plain

CLOSED = b'closed'


def subscribe(server, command='SUBSCRIBE', name='news'):
    c = server.conn()
    c(command, name)
    return c


def hear_until(subscriber, last):
    """The texts up to `last`, or up to CLOSED."""
    heard = []
    try:
        while last not in heard[-1:]:
            heard.append(plain(subscriber.read())[-1])
    except (ConnectionClosed, ConnectionResetError):
        heard.append(CLOSED)
    return heard


def roles(cluster):
    home = cluster.settle()
    return [home, *others(cluster, home)]


def cut_off(cluster, node):
    cluster.network.isolate(node)
    cluster.network.close_cut_links()
    wait_until(lambda: cluster.info(node)['cluster_home'] == '0', 60, 'node %d has no home' % node)
