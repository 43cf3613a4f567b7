"""The four topologies, for suites that need only one address.

    with topologies.start(binary, 'partitioned') as s:    # a Server; in a cluster, one of three nodes
        s.conn()

A `topologies.Suite` takes `--topology NAME`, and its t.server is then such a node.
"""
from cluster import Cluster, at_once, direct_members
import harness
from harness import true, wait_until
import server as servers

NAMES = ('single', 'consistent', 'active-active', 'partitioned')
# Their keys merge, so they refuse SWAPDB, and need home keys for locks and queues.
MERGING = ('active-active', 'partitioned')


class Node(servers.Server):
    """One of three nodes, which are started and stopped together. It is not the home. `peers` are the other two."""

    def __init__(self, binary, shards=None, args=(), topology='consistent', port=None, **how):
        words = {node: [*member, '--topology', topology, *args] for node, member in direct_members(3).items()}
        super().__init__(binary, shards, words[3], port, start=False, **how)
        self.peers = [servers.Server(binary, shards, words[node], start=False, **how) for node in (1, 2)]
        self.nodes = [*self.peers, self]
        at_once(servers.Server.start, self.nodes)
        cluster = Cluster.of(*self.nodes)
        home = cluster.settle(copies=2 if topology == 'partitioned' else None)
        if topology == 'consistent' or '--cluster-home-keys' in args:
            true(home, 'there is a home')
        if home == 3:
            wait_until(lambda: self._has_handed_over(cluster), 60, 'another node is the home', 0.05)

    def _has_handed_over(self, cluster):
        if cluster.settle() != 3:
            return True
        with self.conn() as c:
            c.call('SENTINEL', 'FAILOVER', 'mymaster')
        return False

    def home_first(self):
        home = self.nodes[int(self.info('cluster')['cluster_home']) - 1]
        return sorted(self.nodes, key=lambda s: s is not home)

    def alive(self):
        return all(map(servers.Server.alive, self.nodes))

    def stop(self, *args, **how):
        at_once(lambda s: servers.Server.stop(s, *args, **how), self.nodes)

    def kill(self):
        for s in self.nodes:
            servers.Server.kill(s)


def start(binary, topology, shards=None, args=(), **how):
    """Without a topology it is a server with weft's defaults, or a Redis."""
    if topology in (None, 'single'):
        return servers.Server(binary, shards, [*(['--topology', topology] if topology else []), *args], **how)
    return Node(binary, shards, args, topology, **how)


def add_option(parser):
    parser.add_argument('--topology', choices=NAMES, help='default: none, as with a stock configuration')


class Suite(harness.Suite):
    def add_options(self, parser):
        add_option(parser)

    def start_shared(self, options):
        return start(options.server, options.topology, options.shards, self.args, spread=self.spread)
