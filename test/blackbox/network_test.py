#!/usr/bin/python3
"""A cluster as in life: nodes on machines of their own (wires.py; relay.py where that is not allowed), clients that use
redis-py, and links that are slow, lose packets, are cut one way or both, while nodes are killed. Afterwards all nodes
have the same, nothing that was answered is missing, and nothing has counted twice.

    WEFT_NETWORK_S=600 WEFT_NETWORK_SEED=7 test/blackbox/network_test.py        make network"""
import collections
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
from harness import Suite, true  # noqa: E402
from relay import Network  # noqa: E402
import server as servers  # noqa: E402
import wires  # noqa: E402

SECONDS = float(os.environ.get('WEFT_NETWORK_S', '14'))
SEED = int(os.environ.get('WEFT_NETWORK_SEED', '1'))
PAUSE_S = 0.002     # of a client, between pipelines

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


def count(node, seed, running, results):
    """A client: until the end it adds to counters, and writes this and that. Result: {read: [answered, asked]}."""
    rng, counts, added, longest_s = random.Random(seed), collections.defaultdict(lambda: [0, 0]), 0, 0
    client = redis.Redis(node.host, node.port, socket_timeout=10, socket_connect_timeout=1,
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
        self.processes = [fork.Process(target=count, args=(s, seed * 100 + n, self.running, self.results), daemon=True)
                          for n, s in cluster.nodes.items()]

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
    cluster.wait_joined(60)
    cluster.wait_equal(60)
    names = list(clients.counts)
    with cluster.nodes[1].conn() as c:
        values = [float(value or 0) for _, value in c.pipeline([name.split() for name in names])]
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
            faults.happen(SECONDS)
        faults.heal()
        judge(cluster, clients)


if __name__ == '__main__':
    wires.enter()
    suite.main()
