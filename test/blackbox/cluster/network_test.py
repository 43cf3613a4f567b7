#!/usr/bin/python3
"""A cluster under faults. Its nodes have network namespaces of their own (wires.py; relay.py where that is not
allowed). Links are slow, lose packets and are cut, while nodes are killed, suspended and restarted, and clients write
to all of them (ledger.py). Once the faults end, all nodes must have the same data: no acknowledged write is missing,
nothing has counted twice, and nothing deleted is back. A node that has begun to serve must never refuse.

By default it plays a short, fixed scenario. With WEFT_NETWORK_S, random faults overlap for so many seconds, and the
data is checked about once a minute. In the second half of that time they also force compaction without absent members.

    WEFT_NETWORK_S=600 WEFT_NETWORK_SEED=7 test/blackbox/cluster/network_test.py        make network

With WEFT_NETWORK_SITES, such as `aabb`, the nodes are in those sites, and the wires never lose less than 1 %."""
import collections
import contextlib
import os
import random
import signal
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from ledger import Clients, Ledger, items_in  # noqa: E402
from relay import Network  # noqa: E402
import server as servers  # noqa: E402
import wires  # noqa: E402

SECONDS = float(os.environ.get('WEFT_NETWORK_S', '0'))
SEED = int(os.environ.get('WEFT_NETWORK_SEED', '1'))
SITES = os.environ.get('WEFT_NETWORK_SITES', '')
ARGS = ['--appendonly', 'yes', '--appendfsync', 'always', '--cluster-backlog-size', '1mb',
        '--cluster-start-wait-ms', 500]
OUTAGE_MAX_S = 20   # of a suspension, and of a node's absence
DELETE_MANY = "for i = 1, 12000 do redis.call('SET', 'brief' .. i, 1) redis.call('DEL', 'brief' .. i) end"

suite = Suite('network')


class Faults:
    """Each fault lasts until another one undoes it."""

    def __init__(self, cluster, clients, rng):
        self.cluster, self.network, self.clients, self.rng = cluster, cluster.network, clients, rng
        self.down, self.suspended = {}, {}  # node: since when
        self.starting = {}                  # node: the pipelines that it had served before, and since when
        self.history, self.repairs = collections.deque(maxlen=60), 0

    def note(self, text):
        self.history.append('%s %s' % (time.strftime('%H:%M:%S'), text))

    def running(self):
        return [node for node in self.cluster.nodes if node not in self.down and node not in self.suspended]

    def serving(self):
        return [node for node in self.running() if node not in self.starting]

    def any_of(self, nodes):
        """A list of one, or an empty one."""
        return self.rng.sample(list(nodes), min(1, len(nodes)))

    # -- the network

    def cut(self, pairs, both=True):
        self.note('cut %s %s' % (pairs, 'both ways' if both else 'one way'))
        for a, b in pairs:
            self.network.cut(a, b, both)

    def cut_link(self):
        self.cut([self.rng.sample(list(self.cluster.nodes), 2)], both=self.rng.random() < 0.5)

    def cut_ring(self):
        nodes = list(self.cluster.nodes)
        self.cut(list(zip(nodes, nodes[1:] + nodes[:1])), both=False)

    def split(self):
        side = self.rng.sample(list(self.cluster.nodes), self.rng.randint(1, len(self.cluster.nodes) // 2))
        self.cut([(a, b) for a in side for b in self.cluster.nodes if b not in side])

    def leave_chain(self):
        chain = self.rng.sample(list(self.cluster.nodes), len(self.cluster.nodes))
        self.heal()
        self.cut([(a, b) for i, a in enumerate(chain) for b in chain[i + 2:]])

    def degrade(self):
        self.network.delay_s, self.network.loss = self.rng.choice([(0.05, 0), (0.01, 0.05), (0, 0.3)])
        self.note('delay %g s, loss %g' % (self.network.delay_s, self.network.loss))

    def heal(self):
        self.note('heal')
        self.network.heal()
        self.network.delay_s, self.network.loss = (0.02, 0.01) if SITES else (0.002, 0)

    # -- the processes

    def end(self, nodes, how=signal.SIGKILL):
        """In the middle of writes."""
        self.note('%s %s' % (how.name, nodes))
        self.clients.hurry(nodes, 10)
        time.sleep(self.rng.random() * 0.01)
        for node in nodes:
            self.clients.expect_end(node)
            self.cluster.nodes[node].process.send_signal(how)
        self.resume([node for node in nodes if node in self.suspended])
        for node in nodes:
            status = self.cluster.nodes[node].process.wait(servers.PATIENCE_S)
            equal(status, -how if how == signal.SIGKILL else 0, 'the exit status of node %d' % node)
            self.cluster.nodes[node].kill()
            self.starting.pop(node, None)
            self.down[node] = time.monotonic()

    def start(self, nodes):
        for node in nodes:
            self.note('start %d' % node)
            del self.down[node]
            self.starting[node] = self.clients.served[node], time.monotonic()
            self.cluster.nodes[node].launch()
            self.clients.expect_start(node)

    def suspend(self, nodes):
        for node in nodes:
            self.note('SIGSTOP %d' % node)
            self.cluster.nodes[node].process.send_signal(signal.SIGSTOP)
            self.suspended[node] = time.monotonic()

    def resume(self, nodes):
        for node in nodes:
            self.note('SIGCONT %d' % node)
            self.cluster.nodes[node].process.send_signal(signal.SIGCONT)
            del self.suspended[node]
            if node in self.starting:
                self.starting[node] = self.starting[node][0], time.monotonic()

    def restart_all(self):
        self.end([node for node in self.cluster.nodes if node not in self.down])
        self.start(self.rng.sample(list(self.down), self.rng.randint(1, len(self.down))))

    def interrupt_start(self):
        for node in self.any_of(self.down):
            self.start([node])
            time.sleep(self.rng.random() * 0.4)
            self.end([node])

    # -- what clients and operators do

    def run(self, nodes, *commands):
        for node in nodes:
            self.note('%.30s on %d' % (' '.join(map(str, commands[0][:3])), node))
            with self.cluster.nodes[node].conn() as c:
                for kind, text in c.pipeline(commands):
                    true(kind != '-' or b'in progress' in text, 'node %d: %r' % (node, text))

    def overflow_backlog(self, nodes):
        """Whoever misses these writes needs a repair."""
        self.run(nodes, *[('SET', 'ballast', 'x' * 100000)] * 13, ('DEL', 'ballast'))

    # -- scenarios

    def watch(self):
        self.clients.check()
        now = time.monotonic()
        for node, s in self.cluster.nodes.items():
            true(node in self.down or s.alive(), 'node %d has died: %s' % (node, s.how_it_ended()))
        for node, (served, since) in list(self.starting.items()):
            if self.clients.served[node] > served + 1:  # the first may have been its predecessor's
                del self.starting[node]
            else:
                true(node in self.suspended or now < since + servers.PATIENCE_S, 'node %d does not start' % node)
        self.start([node for node, since in self.down.items() if now > since + OUTAGE_MAX_S])
        self.resume([node for node, since in self.suspended.items() if now > since + OUTAGE_MAX_S])

    def happen_at_random(self, seconds, forces_compaction):
        weights = {
            self.cut_link: 5, self.cut_ring: 1, self.split: 4, self.leave_chain: 2, self.degrade: 2, self.heal: 7,
            self.restart_all: 1, self.interrupt_start: 2,
            lambda: self.end(self.any_of(self.running() + list(self.suspended))): 4,
            lambda: self.end(self.any_of(self.serving()), signal.SIGTERM): 2,
            lambda: self.start(self.any_of(self.down)): 10,
            lambda: self.suspend(self.any_of(self.running())): 3,
            lambda: self.resume(self.any_of(self.suspended)): 6,
            lambda: self.overflow_backlog(self.any_of(self.serving())): 6,
            lambda: self.run(self.any_of(self.serving()), ('EVAL', DELETE_MANY, 0)): 1 if forces_compaction else 0,
            lambda: self.run(self.any_of(self.serving()), ('BGREWRITEAOF',)): 3,
            lambda: self.run(self.any_of(self.serving()), ('CONFIG', 'SET', 'shards', self.rng.randint(1, 3))): 1}
        until = time.monotonic() + seconds
        while time.monotonic() < until:
            self.rng.choices(list(weights), weights.values())[0]()
            time.sleep(min(8, self.rng.expovariate(1 / 1.5)))
            self.watch()

    def happen_in_turn(self):
        def write():
            self.clients.wait(self.running(), 15)
            self.watch()
        for fault, victim in (self.cut_link, 1), (self.cut_ring, 2), (self.split, 3), (self.degrade, 1):
            fault()
            write()
            self.end([victim])
            self.overflow_backlog(self.any_of(self.serving()))
            write()
            self.start([victim])    # it has to serve while the fault lasts
            write()
            self.heal()
        self.suspend([2])
        write()
        self.restart_all()
        write()

    def check(self):
        """Ends all faults, and checks the data."""
        self.heal()
        self.resume(list(self.suspended))
        self.start(list(self.down))
        self.clients.wait(self.cluster.nodes, 2)
        self.watch()
        with self.clients.paused():
            self.cluster.settle()
            for node, s in self.cluster.nodes.items():
                with s.conn() as c:
                    others = len(self.cluster.nodes) - 1
                    c('SET', 'checked', node)
                    equal(c('WAIT', others, 1000 * (servers.PATIENCE_S - 5)), others, 'WAIT on node %d' % node)
            self.cluster.wait_stable()
            self.clients.ledger.settle(self.cluster.wait_equal())
        logs = b''.join(s.log() for s in self.cluster.nodes.values())
        self.repairs = logs.count(b'Repaired ')
        for node in self.cluster.nodes:
            info = self.cluster.info(node)
            equal(info['cluster_refused_changes'], '0', 'changes that node %d has refused' % node)
            # A node that has dropped a tombstone early shows a late SET until anti-entropy has run.
            if b'compaction goes on without it' not in logs:
                equal(info['cluster_differing_keys'], '0', 'keys that only anti-entropy has repaired on node %d' % node)

    @contextlib.contextmanager
    def explained(self):
        try:
            yield
        except BaseException:
            print('    the last faults:\n      ' + '\n      '.join(self.history), flush=True)
            for node in self.suspended:
                self.cluster.nodes[node].process.send_signal(signal.SIGCONT)
            raise


@suite.spread_test
def nothing_is_lost_and_nothing_counts_twice(t):
    network = wires.Wires if wires.enter() else Network
    print('    links: %s' % network.__module__, flush=True)
    ledger, rng, began = Ledger(), random.Random(SEED), time.monotonic()
    with Cluster(t, len(SITES) or (4 if SECONDS else 3), ARGS, network=network,
                 each=lambda node: ['--cluster-site', SITES[node - 1]] if SITES else []) as cluster:
        with Clients(cluster, ledger, SEED, pause_s=0.4) as clients:
            faults = Faults(cluster, clients, rng)
            with faults.explained():
                while True:
                    if SECONDS:
                        left_s = began + SECONDS - time.monotonic()
                        faults.happen_at_random(min(rng.uniform(20, 100), left_s), left_s < SECONDS / 2)
                    else:
                        faults.happen_in_turn()
                    faults.check()
                    print('    %4d s: %d writes acknowledged, %d unanswered, %d repairs' % (
                        time.monotonic() - began, ledger.acknowledged, ledger.unanswered, faults.repairs), flush=True)
                    if time.monotonic() >= began + SECONDS:
                        break
        true(faults.repairs, 'the faults have forced a repair')
        compare = subprocess.run([sys.executable, os.path.join(servers.ROOT, 'tools', 'compare'), '--patience', '60', *(
            s.address for s in cluster.nodes.values())], capture_output=True, text=True)
        true(compare.returncode == 0, compare.stdout + compare.stderr)


@suite.test
def the_checker_finds_each_kind_of_damage(t):
    def problems_after(damage, undo):
        c(*damage.split())
        found = [problem.split(':')[0] for problem in ledger.problems(cluster.contents(1))]
        c(*undo.split())
        return found

    ledger = Ledger()
    with Cluster(t, 1) as cluster, cluster.nodes[1].conn() as c:
        with Clients(cluster, ledger, SEED, pause_s=0.01) as clients:
            clients.wait([1], 200)
        contents = cluster.contents(1)
        ledger.settle(contents)
        key, element = items_in(contents, 'keys')[0], items_in(contents, 'list')[0]
        equal(problems_after('DECR count:int', 'INCR count:int'), ['lost'])
        equal(problems_after('HINCRBY count:hash a 1', 'HINCRBY count:hash a -1'), ['counted twice'])
        equal(problems_after('DEL item:%d' % key, 'SET item:%d 1' % key), ['lost'])
        equal(problems_after('SADD items:set %d' % key, 'SREM items:set %d' % key), ['returned'])
        equal(problems_after('RPUSH items:list %d' % element, 'RPOP items:list'), ['counted twice'])
        equal(problems_after('SET register:0 stale', 'PING'), ['lost'])
        try:
            with Clients(cluster, ledger, SEED, pause_s=0.01) as clients:
                clients.wait([1], 1)
                c('CONFIG', 'SET', 'maxmemory', 1)
                wait_until(clients.check, 0, 'a refusal is noticed')
        except AssertionError as error:
            true('has refused a write' in str(error), error)


if __name__ == '__main__':
    wires.enter()
    suite.main()
