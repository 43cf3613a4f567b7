"""Clusters in several sites."""
import itertools
import random

from harness import equal
from queries import OK

NOISE = random.Random(1)


def named(directive, letters):
    """Node N gets the Nth letter."""
    return lambda node: [directive, letters[node - 1]]


def write_noise(cluster, node, prefix, count, size=1000):
    with cluster.nodes[node].conn() as c:
        equal(set(c.pipeline([('SET', '%s%d' % (prefix, i), NOISE.randbytes(size)) for i in range(count)])), {OK})


def split(cluster, first, second):
    for a, b in itertools.product(first, second):
        cluster.network.cut(a, b)
    cluster.network.close_cut_links()


def site_line(cluster, node, name):
    """The fields of that site in the node's INFO."""
    lines = (dict(x.split('=') for x in value.split(',')) for field, value in cluster.info(node).items()
             if field.startswith('site'))
    return next(line for line in lines if line['name'] == name)
