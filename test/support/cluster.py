"""Clusters of nodes for tests, and what is written to them.

    with Cluster(t, 3) as cluster:              # t: a test's context (harness.py)
        with Writers(cluster) as writers:
            cluster.network.isolate(3)          # relay.py; or wires.py, with nodes as if on machines of their own
            writers.wait(100)
            cluster.network.heal()
        equal(cluster.wait_equal()[b'counter'][1], b'%d' % writers.sum)

homed() in homes.py, placed() in placement.py and slotted() in slots.py start a Cluster with one feature. A test of how
members start or meet uses start_member() or member_args().

A Cluster settles (settling.py) when it starts, and in add(), restart() and heal(). A test of the time before that
passes `settles=False`, or uses the methods of the server or the network itself.
"""
import concurrent.futures
import os
import pathlib
import random
import time

from harness import all_same, wait_for, wait_until
from keyspace import read_keyspace
from random_writes import random_write
from relay import Network
import resp
import server as servers
import settling

QUICK = ['--cluster-start-wait-ms', 500]
# Suites run side by side, and a member may dial a port that has passed to another suite. They must not merge.
SECRET = 'shared-%d' % os.getpid()


def at_once(function, nodes):
    """A node that starts waits for its seeds, so they have to start together."""
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(function, nodes))


def member_args(node, port=None, seeds=(), secret=SECRET, bind='127.0.0.1'):
    """The options that make a server a member. `port` is its cluster port. A seed is an address, or a loopback port."""
    addresses = ','.join(seed if isinstance(seed, str) else '127.0.0.1:%d' % seed for seed in seeds)
    return ['--cluster-node-id', node, '--cluster-port', port or servers.free_port(), '--cluster-secret', secret,
            *(['--cluster-seeds', addresses] if addresses else []), *(['--bind', bind] if bind else [])]


def direct_members(size, **how):
    """{node: options} for members that are each other's seeds, with no relay between them."""
    ports = [servers.free_port() for _ in range(size)]
    return {node: member_args(node, port, ports, **how) for node, port in enumerate(ports, 1)}


def start_member(t, node, *args, port=None, seeds=(), **how):
    """One member outside a Cluster, with no relay between it and its seeds. The server has `cluster_port`."""
    port = port or servers.free_port()
    s = t.start([*member_args(node, port, seeds), *args], **how)
    s.cluster_port = port
    return s


def found_alone(s):
    """Starts a new node, and has it found a cluster without its seeds."""
    awaited, s.awaits_data = s.awaits_data, False
    s.start().awaits_data = awaited
    wait_for(lambda: s.conn().call('CLUSTER', 'CREATE'), ('+', b'OK'))
    wait_for(lambda: s.info()['cluster_state'], 'serving')
    return s


def config_file(text=''):
    """For Cluster's `prepare`: gives each node its own configuration file with this text."""
    def prepare(node, server):
        server.config = os.path.join(server.dir, 'weft.conf')
        pathlib.Path(server.config).write_text(text)
    return prepare


class Cluster:
    """`size` nodes, of which the `first` ones start, behind a network of their own.

    args, env              options and environment variables of every node
    each(node)             returns further options of one node
    http                   gives each server an `http_port`
    prepare(node, server)  runs before a node's first start, for example to put files in its directory
    settles                False: waits only until the nodes serve
    """

    def __init__(self, t, size, args=(), first=None, network=Network, binary=None, *, env=None, each=lambda node: (),
                 http=False, prepare=None, settles=True):
        self.t, self.args, self.binary = t, list(args), binary or t.options.server
        self.env, self.each, self.http, self.prepare = env, each, http, prepare
        self.links = {node: servers.free_port() for node in range(1, size + 1)}
        self.network = network(self.links)
        self.nodes = {}
        self.first = range(1, (first or size) + 1)
        at_once(lambda node: self.add(node, settles=False), self.first)
        self.nodes = dict(sorted(self.nodes.items()))   # they were added in the order in which they came up
        if settles:
            self.settle(self._started())
        else:
            self.settle(up_to='ready')

    @classmethod
    def of(cls, *members):
        """For querying servers that already run, with the IDs 1, 2 and so on. It has no network and cannot add()."""
        cluster = cls.__new__(cls)
        cluster.nodes = dict(enumerate(members, 1))
        return cluster

    def add(self, node, *args, start=True, settles=True, **how):
        seeds = map(self.network.address, sorted({*self.first, node}))
        place = self.network.place(node)
        s = self.t.start(**{'env': self.env, **place, **how}, binary=self.binary, start=False, args=[
            *member_args(node, self.links[node], seeds, bind=None if 'host' in place else '127.0.0.1'),
            '--cluster-announce-bus-port', self.network.port(node), '--protected-mode', 'no',
            *self.args, *self.each(node), *args])
        if self.http:
            s.http_port = servers.free_port()
            s.args += ['--http-port', str(s.http_port)]
        if self.prepare:
            self.prepare(node, s)
        self.nodes[node] = s.start() if start else s
        if start and settles and s.awaits_data:
            self.settle(self._started())
        return s

    def lose(self, node):
        """Kills the node and removes it from `nodes`."""
        self.nodes.pop(node).kill()

    def restart(self, *nodes):
        """A rolling restart of these nodes, by default of all."""
        for node in nodes or self.nodes:
            self.nodes[node].restart()
            self.settle(self._started())

    def heal(self, settles=True):
        """Ends all cuts. What the network still holds of nodes that have ended is lost."""
        ended = [node for node, server in self.nodes.items() if not server.alive()]
        wait_until(lambda: not any(map(self.network.holds_bytes_of, ended)), 60, 'their connections are closed', 0.005)
        self.network.heal()
        if settles:
            self.settle(self._started())

    def settle(self, nodes=None, **how):
        """Waits until the nodes are at rest, and returns the home, if any. settling.settle() has the options.

        By default these are all that the test has not stopped, and no other may be a voter."""
        chosen = {node: self.nodes[node] for node in nodes or self._started()}
        return settling.settle(chosen, is_subset=bool(nodes), **how)

    def _started(self):
        """A server that has crashed is among them, and so is a pod, which has no process here."""
        return [node for node, server in self.nodes.items() if getattr(server, 'process', True)]

    def call(self, node, *words):
        with self.nodes[node].conn() as c:
            return c(*words)

    def rewrite(self, *nodes):
        for node in nodes or self.nodes:
            self.call(node, 'CONFIG', 'REWRITE')

    def wait_stable(self):
        """Every node knows that all have the changes made before this call, and has compacted their metadata."""
        began = time.monotonic()

        def is_stable(node):
            waited_ms = (time.monotonic() - began) * 1000
            info = self.info(node)      # a plain SET leaves no metadata, so only the horizon shows that it has arrived
            return int(info['cluster_horizon_age_ms']) < waited_ms and info['cluster_unsettled_keys'] == '0'
        wait_until(lambda: all(map(is_stable, self.nodes)), 60, 'all is stable', 0.05)

    def overflow_backlog(self, node):
        """Writes more than a cluster-backlog-size of 1mb, so a peer that is cut off or down needs a repair."""
        self.network.close_cut_links()
        with self.nodes[node].conn() as c:
            for _ in range(3):
                c.pipeline([('SET', 'ballast', 'x' * 100000)] * 5)
                time.sleep(0.005)   # peers that are linked keep up
            c('DEL', 'ballast')
        wait_until(lambda: int(self.info(node)['cluster_backlog_bytes']) <= 1 << 20, 10, 'the backlog is cut')

    def overflow_metadata(self, node):
        """Edits strings until the metadata exceeds a cluster-backlog-size of 1mb. Returns their keys."""
        keys = ['edited:%d:%d' % (node, i) for i in range(100)]
        with self.nodes[node].conn() as c:
            c.pipeline([('SETRANGE', key, 0, 'x' * 1000) for key in keys] * 15)
        return keys

    def repairs(self, node):
        """How many it has completed since its start."""
        return int(self.info(node)['cluster_copies_taken'])

    def info(self, node):
        with self.nodes[node].conn() as c:
            return dict(x.split(':', 1) for x in c('INFO', 'cluster').decode().splitlines() if ':' in x)

    def peer(self, node, other):
        return dict(x.split('=', 1) for x in self.info(node)['peer%d' % other].split(','))

    def contents(self, node):
        return read_keyspace(self.nodes[node])

    def wait_equal(self, seconds=60):
        """All nodes come to the same. Returns it."""
        self.last = [{}]

        def compare():
            try:
                self.last = [self.contents(n) for n in self.nodes]
            except resp.ReplyError:     # a key has changed its type meanwhile, or a node is starting
                return False
            return all(x == self.last[0] for x in self.last)
        try:
            wait_until(compare, seconds, 'all nodes have the same', 0.05)
        except AssertionError:
            for key in sorted(set().union(*self.last)):
                values = [x.get(key) for x in self.last]
                if any(v != values[0] for v in values):
                    print('    differs: %r: %.1500r' % (key, values), flush=True)
            raise
        return self.last[0]

    def wait_same_digest(self):
        """Like wait_equal(), for the nodes' own copies of home keys, whose reads would go to the home."""
        return wait_for(lambda: [self.call(node, 'DEBUG', 'DIGEST') for node in self.nodes], all_same, 'digests')[0]

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        if kind:
            for node in self.nodes:
                self._show(node)
        self.network.close()

    def _show(self, node):
        """What it says of a test that has failed."""
        try:
            state = ['%s:%s' % item for item in self.info(node).items()]
        except (OSError, resp.ConnectionClosed, resp.ReplyError, RuntimeError) as error:
            state = [repr(error)]
        print('    node %d: %s\n%s' % (node, ' '.join(state), self.nodes[node].log_tail(20)), flush=True)


class NodeThreads:
    """During a `with` block, runs a subclass's _run(node) in a thread for each node. It loops while `running`."""

    def __init__(self, cluster):
        self.cluster, self.running = cluster, True
        self._nodes = list(cluster.nodes)

    def raise_failure(self):
        for thread in self._threads:
            if thread.done():
                thread.result()

    def __enter__(self):
        self._pool = concurrent.futures.ThreadPoolExecutor(len(self._nodes))
        self._threads = [self._pool.submit(self._run, node) for node in self._nodes]
        return self

    def __exit__(self, kind, *_):
        self.running = False
        self._pool.shutdown()
        for thread in () if kind else self._threads:
            thread.result()


class Writers(NodeThreads):
    """A thread for each node that writes until the end of the block. `sum` is how many increments of the key `counter`
    were answered; there is one for each random write."""
    BATCH = 16
    PAUSE_S = 0.04  # between batches; wait() shortens it

    def __init__(self, cluster, seed=1, draw=random_write):
        super().__init__(cluster)
        self.seed, self.draw = seed, draw
        self._written = dict.fromkeys(cluster.nodes, 0)
        self._wanted, self._counted = dict(self._written), dict(self._written)

    @property
    def sum(self):
        return sum(self._counted.values())

    def wait(self, count):
        """Until each node has answered so many more writes."""
        def are_done():
            self.raise_failure()
            return all(self._written[node] >= wanted for node, wanted in self._wanted.items())
        self._wanted = {node: written + count for node, written in self._written.items()}
        wait_until(are_done, 120, 'each node has answered %d writes' % count)

    def _run(self, node):
        rng = random.Random(self.seed * 100 + node)
        with self.cluster.nodes[node].conn() as c:
            while self.running:
                batch = [words for _ in range(self.BATCH) for words in (self.draw(rng), ('INCR', 'counter'))]
                self._counted[node] += sum(kind == ':' for kind, _ in c.pipeline(batch)[1::2])
                self._written[node] += self.BATCH
                time.sleep(0.001 if self._written[node] < self._wanted[node] else self.PAUSE_S)


def number(cluster, node, field):
    return int(cluster.info(node)['cluster_' + field])


def end(server, in_order):
    if in_order and server.process:
        server.process.terminate()
        server.process.wait()
    server.kill()


def restart_all(cluster, in_order=False):
    for server in cluster.nodes.values():
        end(server, in_order)
    cluster.heal(settles=False)
    at_once(lambda server: server.start(), cluster.nodes.values())
    cluster.settle()
