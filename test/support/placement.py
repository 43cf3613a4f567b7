"""Clusters with a replication factor: which nodes hold a key."""
import contextlib

from cluster import QUICK, Cluster, number
from harness import wait_until

KEYS = 3000
DURABLE = [*QUICK, '--appendonly', 'yes', '--appendfsync', 'no']
TOUCH_UNDECLARED = "return redis.call('EXISTS', ARGV[1])"


def local_keys(cluster, node):
    """DBSIZE counts the cluster's keys, and INFO the node's."""
    lines = cluster.call(node, 'INFO', 'keyspace').decode().split()
    return sum(int(line.split('=')[1].split(',')[0]) for line in lines if line.startswith('db'))


def set_factor(cluster, node, factor):
    cluster.call(node, 'CONFIG', 'SET', 'cluster-replication-factor', factor)


def fill(cluster, node):
    with cluster.nodes[node].conn() as c:
        c.pipeline([words for i in range(KEYS // 3) for words in (
            ('SET', 's%d' % i, i, 'EX', 10000), ('INCRBY', 'n%d' % i, i), ('RPUSH', 'l%d' % i, 'a', i))])


def spread(cluster, factor):
    """Fills a cluster in which all hold everything, and sets its factor. Returns the data."""
    fill(cluster, 1)
    data = cluster.wait_equal()
    set_factor(cluster, 1, factor)
    cluster.settle(copies=factor)
    return data


def copies_seen(server):
    with server.conn() as c:
        return sum(row[row.index(b'partitions') + 1].count(b'S') for row in c('CLUSTER', 'PLACEMENT'))


@contextlib.contextmanager
def placed(t, size, factor, *args):
    with Cluster(t, size, ['--cluster-replication-factor', factor, '--cluster-start-wait-ms', 500, *args]) as cluster:
        cluster.settle(copies=factor)
        yield cluster


def holders(cluster, key):
    """A script without declared keys runs on its client's node, and fails there on a key that is not served."""
    def serves(node):
        with cluster.nodes[node].conn() as c:
            return c.call('EVAL', TOUCH_UNDECLARED, 0, key)[0] == ':'
    return set(filter(serves, cluster.nodes))


def key_on(cluster, *nodes, prefix='k'):
    """With a {tag}, so a suffix does not change its holders."""
    return next(key for key in ('{%s%d}' % (prefix, i) for i in range(999)) if holders(cluster, key) == set(nodes))


def heat(cluster, c, *words, unless=None):
    """Reads through node 1 until a copy answers, or the reply is `unless`. Returns that reply."""
    reply = None

    def is_answered_by_copy():
        nonlocal reply
        before = number(cluster, 1, 'forwarded_commands')
        reply = c.call(*words)
        c('PING')   # the counters are up to date after the read's iteration
        return reply == unless or number(cluster, 1, 'forwarded_commands') == before
    wait_until(is_answered_by_copy, 10, 'a copy answers %r' % (words,), 0.001)
    return reply
