"""Writes on chosen nodes of a cluster, and the values on which all nodes then agree."""
import time

from harness import equal, wait_until
from resp import plain


def run(cluster, node, *lines):
    with cluster.nodes[node].conn() as c:
        return [plain(reply) for reply in c.pipeline([line.split() for line in lines])]


def in_turn(cluster, *steps):
    for node, lines in steps:
        run(cluster, node, *lines)
        time.sleep(0.02)


def values(cluster):
    return {key: value[1] for key, value in cluster.wait_equal().items()}


def wait_for(cluster, wanted):
    try:
        wait_until(lambda: values(cluster) == wanted, 20, 'all has returned')
    except AssertionError:
        got = values(cluster)
        equal({k: v for k, v in got.items() if v != wanted.get(k)},
              {k: v for k, v in wanted.items() if v != got.get(k)})
        raise
