"""Writes on chosen nodes of a cluster, and the values on which all nodes then agree."""
import time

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
