#!/usr/bin/python3
"""A cluster as in life: nodes on machines of their own (wires.py; relay.py where that is not allowed), clients that use
redis-py, and links that are slow, lose packets, are cut one way or both, while nodes are killed. Afterwards all nodes
have the same, nothing that was answered is missing, and nothing has counted twice.

By default it plays one fixed scenario: each kind of fault once, with a node killed in it, and the cluster whole again
before the next. With WEFT_NETWORK_S faults follow each other at random for so long. That form can meet the "Known
faults" of docs/replication.md, such as a node that restarts while another one has just joined and is cut off.

    WEFT_NETWORK_S=600 WEFT_NETWORK_SEED=7 test/blackbox/network_test.py        make network"""
import collections
import contextlib
import multiprocessing
import os
import random
import subprocess
import sys
import threading
import time

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
from cluster import Cluster, random_write  # noqa: E402
from harness import Suite, true, wait_until  # noqa: E402
from relay import Network  # noqa: E402
import server as servers  # noqa: E402
import wires  # noqa: E402

SECONDS = float(os.environ.get('WEFT_NETWORK_S', '0'))
SEED = int(os.environ.get('WEFT_NETWORK_SEED', '1'))
PAUSE_S = 0.002 if SECONDS else 0.01    # of a client, between pipelines
PIPELINES = 20      # of each client, in each step of the fixed scenario

suite = Suite('network')

# What adds one, and how to read the sum.
COUNTERS = {'INCR n%d': 'GET n%d', 'HINCRBY h f%d 1': 'HGET h f%d', 'ZINCRBY z 1 m%d': 'ZSCORE z m%d',
            'INCRBYFLOAT float%d 1': 'GET float%d'}


def wait_served(client, running):
    while running.value:
        try:
            client.dbsize()
            return
        except redis.RedisError:
            time.sleep(0.02)


def count(node, seed, running, served, results):
    """A client: until the end it adds to counters, and writes this and that. Result: {read: [answered, asked]}."""
    rng, counts, added, longest_s = random.Random(seed), collections.defaultdict(lambda: [0, 0]), 0, 0
    client = redis.Redis(node.host, node.port, socket_timeout=30, socket_connect_timeout=1,
                         retry=Retry(NoBackoff(), 0))
    while running.value:
        pipeline, names = client.pipeline(transaction=False), []
        for _ in range(rng.randrange(1, 9)):
            add, read = rng.choice(list(COUNTERS.items()))
            number = rng.randrange(4)
            pipeline.execute_command(*(add % number).split())
            names.append(read % number)
        pipeline.execute_command('SADD', 'seen', '%d-%d' % (seed, added))
        names.append('SISMEMBER seen %d-%d' % (seed, added))
        added += 1
        pipeline.execute_command(*random_write(rng))
        for name in names:
            counts[name][1] += 1
        began = time.monotonic()
        try:
            for name, reply in zip(names, pipeline.execute(raise_on_error=False)):
                if not isinstance(reply, Exception):
                    counts[name][0] += 1
            longest_s = max(longest_s, time.monotonic() - began)
            served.value += 1
        except redis.RedisError:
            wait_served(client, running)    # it was killed: who knows what it has done
        time.sleep(PAUSE_S)
    results.put((dict(counts), longest_s))


class Clients:
    """One for each node, as long as the block runs; then `counts`."""

    def __init__(self, cluster, seed):
        fork = multiprocessing.get_context('fork')
        self.running, self.results = fork.Value('b', 1), fork.Queue()
        self.counts, self.longest_s = collections.defaultdict(lambda: [0, 0]), 0
        self.served = {node: fork.RawValue('q', 0) for node in cluster.nodes}   # pipelines
        self.processes = [fork.Process(target=count, daemon=True,
                                       args=(s, seed * 100 + n, self.running, self.served[n], self.results))
                          for n, s in cluster.nodes.items()]

    def wait(self, nodes):
        """Until each of these nodes has answered some more pipelines."""
        wanted = {node: self.served[node].value + PIPELINES for node in nodes}
        wait_until(lambda: all(self.served[node].value >= n for node, n in wanted.items()), 60, 'clients are served')

    def __enter__(self):
        for process in self.processes:
            process.start()
        return self

    def __exit__(self, *_):
        self.running.value = 0
        for _ in self.processes:
            counts, longest_s = self.results.get(timeout=60)
            self.longest_s = max(self.longest_s, longest_s)
            for name, (answered, asked) in counts.items():
                self.counts[name][0] += answered
                self.counts[name][1] += asked


class Faults:
    """What happens to a cluster: each kind at least once, if there is time, in an order that the seed draws."""

    def __init__(self, cluster, rng):
        self.cluster, self.network, self.rng = cluster, cluster.network, rng

    def one_way(self):
        self.network.cut(*self.rng.sample(list(self.cluster.nodes), 2), both=False)

    def in_a_ring(self):
        for a, b in (1, 2), (2, 3), (3, 1):
            self.network.cut(a, b, both=False)

    def alone(self):
        self.network.isolate(self.rng.choice(list(self.cluster.nodes)))

    def far(self):
        self.network.delay_s, self.network.loss = self.rng.choice([(0.05, 0), (0.01, 0.05), (0, 0.3)])

    def happen_in_turn(self, clients):
        nodes = self.cluster.nodes
        for fault, victim in (self.one_way, 1), (self.in_a_ring, 2), (self.alone, 3), (self.far, 1):
            fault()
            clients.wait(nodes)
            nodes[victim].kill()
            clients.wait(set(nodes) - {victim})
            self.heal()
            nodes[victim].start()
            self.cluster.wait_linked()
            for server in nodes.values():   # WAIT counts nobody until the changes of an earlier run have returned
                with server.conn() as c:
                    wait_until(lambda: c('INCR', 'rounds') and c('WAIT', 2, 1000) == 2, 60, 'the others have all')
            clients.wait(nodes)

    def happen(self, seconds):
        until, kinds, nodes = time.monotonic() + seconds, [], []
        while time.monotonic() < until:
            kinds = kinds or self.rng.sample([self.one_way, self.in_a_ring, self.alone, self.far], 4)
            nodes = nodes or self.rng.sample(list(self.cluster.nodes), 3)
            kinds.pop()()
            time.sleep(self.rng.random())
            node = self.cluster.nodes[nodes.pop()]
            node.kill()
            time.sleep(self.rng.random())
            starts = threading.Thread(target=node.start, daemon=True)    # which it can while most others are in reach
            starts.start()
            time.sleep(self.rng.random())
            self.heal()
            starts.join(50)
            true(not starts.is_alive(), 'a node joins again')

    def heal(self):
        self.network.heal()
        self.network.delay_s, self.network.loss = 0.002, 0


def judge(cluster, clients):
    """All nodes have the same, and the counters what was added to them."""
    def read():
        cluster.wait_joined()
        cluster.wait_stable()
        cluster.wait_equal()
        with cluster.nodes[1].conn() as c:
            return [float(value or 0) for _, value in c.pipeline([name.split() for name in clients.counts])]
    with contextlib.suppress(AssertionError):   # what is missing is named below
        wait_until(lambda: all(value >= answered for value, (answered, _) in zip(read(), clients.counts.values())), 60,
                   'the changes of nodes that were killed have returned')
    values = read()
    wrong = ['%s: %s, of which %s were answered, says %g' % (name, asked, answered, value)
             for (name, (answered, asked)), value in zip(clients.counts.items(), values)
             if not answered <= value <= asked]
    answered, asked = (sum(x) for x in zip(*clients.counts.values()))
    print('    %d additions, %d answered, longest wait %.2f s' % (asked, answered, clients.longest_s), flush=True)
    true(not wrong, '%d are wrong: %s' % (len(wrong), '; '.join(wrong[:5])))
    compare = subprocess.run([sys.executable, os.path.join(servers.ROOT, 'tools', 'compare'), *(
        s.address for s in cluster.nodes.values())], capture_output=True, text=True)
    true(compare.returncode == 0, compare.stdout + compare.stderr)


@suite.test
def nothing_is_lost_and_nothing_counts_twice(t):
    network = wires.Wires if wires.enter() else Network
    print('    links: %s' % network.__module__, flush=True)
    with Cluster(t, 3, ['--appendonly', 'yes', '--appendfsync', 'always'], network=network) as cluster:
        faults = Faults(cluster, random.Random(SEED))
        with Clients(cluster, SEED) as clients:
            if SECONDS:
                faults.happen(SECONDS)
            else:
                faults.happen_in_turn(clients)
        faults.heal()
        judge(cluster, clients)


if __name__ == '__main__':
    wires.enter()
    suite.main()
