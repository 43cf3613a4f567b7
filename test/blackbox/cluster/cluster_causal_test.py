#!/usr/bin/python3
"""`consistency causal` across repairs, restarts and unreachable nodes (src/cluster/causal/causal.h)."""
import glob
import os
import random
import resource
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster, NodeThreads  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('cluster_causal')

CAUSAL = ['--consistency', 'causal', '--cluster-backlog-size', '16mb']
NOISE = random.Random(1).randbytes(100000)


def keys_of(node):
    return ['n%d-%d' % (node, i) for i in range(60)]


def set_all(c, node, value):
    return c.call('MSET', *(word for key in keys_of(node) for word in (key, value)))


def is_loading(reply):
    return reply[0] == '-' and reply[1].startswith(b'LOADING')


class Witnesses(NodeThreads):
    """On each node, a client sets that node's keys to a rising number, and checks the other nodes' keys: each group is
    equal, and never goes back. `refused` counts the -LOADING replies of each node."""

    def __init__(self, cluster):
        super().__init__(cluster)
        self.refused = dict.fromkeys(cluster.nodes, 0)
        self.written = dict.fromkeys(cluster.nodes, 0)
        self.seen = {(node, other): 0 for node in cluster.nodes for other in cluster.nodes if other != node}

    def _read(self, c, node, other):
        reply = c.call('MGET', *keys_of(other))
        if is_loading(reply):
            self.refused[node] += 1
            return
        values = {int(value or 0) for value in plain(reply)}
        equal(len(values), 1, 'node %d shows parts of the writes %r of node %d' % (node, values, other))
        true(min(values) >= self.seen[node, other], 'a value has gone back')
        self.seen[node, other] = min(values)

    def _run(self, node):
        with self.cluster.nodes[node].conn() as c:
            while self.running:
                self.written[node] += not is_loading(set_all(c, node, self.written[node] + 1))
                for other in self.written.keys() - {node}:
                    self._read(c, node, other)
                time.sleep(0.01)

    def wait_seen(self):
        """Until each node shows writes of all others that are made from now on."""
        def are_seen():
            self.raise_failure()
            return all(value > before[other] + 1 for (_, other), value in self.seen.items())
        before = dict(self.written)
        wait_until(are_seen, 60, 'all nodes show new writes')


def break_links(cluster):
    """Unlike a cut, damage ends links at once, and nothing that was sent arrives later."""
    cluster.network.damage = 1
    wait_until(lambda: all(cluster.peer(node, other)['link'] != 'up' for node in cluster.nodes
                           for other in cluster.nodes if other != node), 60, 'all links are down')


def overflow_backlog(cluster, node, names):
    """Writes 20 MB to so many keys."""
    with cluster.nodes[node].conn() as c:
        for i in range(200):
            c('SET', 'noise%d-%d' % (node, i % names), NOISE)


def heal(cluster):
    cluster.network.delay_s = 0.002     # so that the source writes between two exchanges
    cluster.network.damage = 0


@suite.test
def nodes_serve_while_they_repair_from_each_other(t):
    for size in 2, 3:
        with Cluster(t, size, CAUSAL) as cluster:
            with Witnesses(cluster) as witnesses:
                witnesses.wait_seen()
                break_links(cluster)
                for node in cluster.nodes:
                    overflow_backlog(cluster, node, 1)
                heal(cluster)
                witnesses.wait_seen()
                wait_for(lambda: [cluster.repairs(node) for node in cluster.nodes], all, 'repairs')
            equal(set(witnesses.refused.values()), {0})
            equal(len(cluster.wait_equal()), 61 * size)
        t.stop_all()


def repair_much(cluster):
    """Each node misses more than it can stage in memory. Returns the -LOADING replies of each."""
    with cluster.nodes[1].conn() as blocked:
        blocked.send([('BLPOP', 'jobs', 0)])
        with Witnesses(cluster) as witnesses:
            witnesses.wait_seen()
            break_links(cluster)
            for node in cluster.nodes:
                overflow_backlog(cluster, node, 50)
            cluster.nodes[2].conn()('RPUSH', 'jobs', 'job')
            heal(cluster)
            witnesses.wait_seen()
        equal(plain(blocked.read()), [b'jobs', b'job'])
    equal(len(cluster.wait_equal()), 220)
    return witnesses.refused


@suite.test
def a_large_repair_is_staged_on_disk_and_wakes_blocked_clients(t):
    with Cluster(t, 2, CAUSAL) as cluster:
        equal(repair_much(cluster), {1: 0, 2: 0})
        for s in cluster.nodes.values():
            files = [*glob.glob(s.dir + '/weft-data/*'), *map(os.path.realpath, glob.glob('/proc/%d/fd/*' % s.pid))]
            equal([path for path in files if os.path.basename(path).startswith('scratch-')], [])


@suite.test
def without_a_disk_nodes_take_turns_to_stop_serving(t):
    with Cluster(t, 2, [*CAUSAL, '--save', '']) as cluster:
        for s in cluster.nodes.values():
            resource.prlimit(s.pid, resource.RLIMIT_FSIZE, (50000, resource.RLIM_INFINITY))   # enough for the log
        repair_much(cluster)
        for s in cluster.nodes.values():
            true(b'`dir` cannot be written' in s.log(), 'it says why')
            true(b'has caught up, and serves again' in s.log(), 'it says when')


@suite.test
def a_silent_link_is_bridged_without_a_repair(t):
    """A node rightly repairs if a busy machine holds up the relay for half a second, so that attempt shows nothing.
    Without relays, every attempt repairs. In virtual time none may: sim/scenarios/silent_link_is_bridged.txt."""
    def is_bridged():
        with Cluster(t, 3, CAUSAL) as cluster, Witnesses(cluster) as witnesses:
            witnesses.wait_seen()
            before = [cluster.repairs(node) for node in cluster.nodes]
            cluster.network.cut(1, 2)
            witnesses.wait_seen()
            after = [cluster.repairs(node) for node in cluster.nodes]
        equal(set(witnesses.refused.values()), {0})
        t.stop_all()
        return after == before
    true(any(is_bridged() for _ in range(3)), 'a node has repaired in each of three attempts')


@suite.test
def a_new_node_serves_a_consistent_state(t):
    with Cluster(t, 2, CAUSAL, first=1) as cluster, Witnesses(cluster):
        cluster.network.delay_s = 0.002
        with cluster.add(2, awaits_data=False).conn() as c:
            states = set()

            def has_seen_enough():
                reply = c.call('MGET', *keys_of(1))
                if not is_loading(reply):
                    equal(len(set(plain(reply))), 1)
                    states.add(plain(reply)[0])
                return len(states) >= 10
            wait_until(has_seen_enough, 60, 'it shows ten states', 0.001)
            true(None not in states, 'it has served before it had the data')


@suite.test
def a_node_that_restarts_alone_has_whole_transactions(t):
    args = [*CAUSAL, '--appendonly', 'yes', '--appendfsync', 'no', '--cluster-start-wait-ms', 100]
    with Cluster(t, 2, args) as cluster:
        with cluster.nodes[1].conn() as c, cluster.nodes[2].conn() as other:
            set_all(c, 1, 0)
            equal(c('WAIT', 1, 0), 1)
            other('SAVE')
            for i in range(1, 300):
                set_all(c, 1, i)
        cluster.nodes[2].kill()
        cluster.nodes[1].kill()
        cluster.nodes[2].start()
        wait_until(lambda: not is_loading(cluster.nodes[2].conn().call('DBSIZE')), 60, 'it serves alone')
        values = set(cluster.nodes[2].conn()('MGET', *keys_of(1)))
        true(len(values) == 1 and None not in values, values)


@suite.test
def an_unreachable_node_delays_nothing_that_is_independent(t):
    with Cluster(t, 3, CAUSAL) as cluster:
        one, two, three = (cluster.nodes[node].conn() for node in (1, 2, 3))
        listener = cluster.nodes[3].conn()
        listener('SUBSCRIBE', 'news')
        cluster.network.isolate(1)
        one('SET', 'apart', 1)
        for i in range(50):
            two('PUBLISH', 'news', i)
            two('SET', 'k', i)
        equal([plain(listener.read())[2] for _ in range(50)], [b'%d' % i for i in range(50)])
        wait_until(lambda: three('MGET', 'k', 'apart') == [b'49', None], 60, 'the write of node 2 is shown')


if __name__ == '__main__':
    suite.main()
