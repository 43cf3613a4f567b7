"""Clusters with `cluster-enabled yes`, and the slots as their nodes report them."""
import binascii

from cluster import Cluster
from harness import wait_until

SLOTS = 16384


def slot_of(key):
    """Of a key without a {tag}."""
    return binascii.crc_hqx(key.encode(), 0) % SLOTS


class SlotCluster(Cluster):
    """`each` gives the further arguments of a node."""

    def __init__(self, t, size, factor, args=(), each=lambda node: (), first=None):
        self.each = each
        super().__init__(t, size, ['--cluster-enabled', 'yes', '--cluster-replication-factor', factor,
                                   '--cluster-start-wait-ms', 500, *args], first=first)
        self.wait_placed(len(self.nodes) if factor == 'all' else factor)

    def add(self, node, *args, **how):
        return super().add(node, *self.each(node), *args, **how)

    def call(self, node, *words):
        with self.nodes[node].conn() as c:
            return c(*words)

    def wait_placed(self, copies):
        def is_placed():
            infos = [self.info(node) for node in self.nodes]
            return (all(x['cluster_partitions_moving'] == x['cluster_partitions_unserved'] == '0' for x in infos)
                    and all(sum(int(x['cluster_partitions_' + what]) for x in infos) == copies * 256
                            for what in ('held', 'served')))
        wait_until(is_placed, 60, 'each partition has %d holders' % copies, 0.05)

    def primaries(self, node):
        """By slot: the number of its primary according to `node`, or None."""
        owners = [None] * SLOTS
        for first, last, primary in self.call(node, 'CLUSTER', 'SLOTS'):
            owners[first:last + 1] = [int(primary[2][-2:], 16)] * (last + 1 - first)
        return owners

    def wait_agreed(self):
        """Until all nodes show the same primaries, each of them among those. Returns the primaries."""
        def agree():
            self.agreed, *others = map(self.primaries, self.nodes)
            return all(x == self.agreed for x in others) and set(self.agreed) - {None} == set(self.nodes)
        wait_until(agree, 60, 'all nodes show the same primaries', 0.05)
        return self.agreed

    def kill(self, node):
        self.nodes.pop(node).kill()
