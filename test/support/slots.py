"""Clusters with `cluster-enabled yes`, and the slots as their nodes report them."""
import binascii
import contextlib

from cluster import Cluster
from harness import wait_until

SLOTS = 16384


def slot_of(key):
    """Of a key without a {tag}."""
    return binascii.crc_hqx(key.encode(), 0) % SLOTS


@contextlib.contextmanager
def slotted(t, size, factor, args=(), **how):
    with Cluster(t, size, ['--cluster-enabled', 'yes', '--cluster-replication-factor', factor,
                           '--cluster-start-wait-ms', 500, *args], **how) as cluster:
        cluster.settle(copies=len(cluster.nodes) if factor == 'all' else factor)
        yield cluster


def primaries(cluster, node):
    """By slot: the number of its primary according to `node`, or None."""
    owners = [None] * SLOTS
    for first, last, primary in cluster.call(node, 'CLUSTER', 'SLOTS'):
        owners[first:last + 1] = [int(primary[2][-2:], 16)] * (last + 1 - first)
    return owners


def wait_agreed(cluster):
    """Until all nodes show the same primaries, each of them among those. Returns the primaries."""
    agreed = None

    def agree():
        nonlocal agreed
        agreed, *others = (primaries(cluster, node) for node in cluster.nodes)
        return all(x == agreed for x in others) and set(agreed) - {None} == set(cluster.nodes)
    wait_until(agree, 60, 'all nodes show the same primaries', 0.05)
    return agreed
