#!/usr/bin/python3
"""Several weft-maelstrom as a cluster, under latency, losses and partitions, held to what their mode promises.

    test/maelstrom/cluster.py [--short] [--seed N] [--rounds N] [--latency MS] [--cut S] [--nodes N] [workload ...]

Each workload runs on 3 and on 5 nodes, with `consistency eventual` and `causal`; the first of these also with a cut
that no link survives. Every request must be answered with "ok" (total availability), and the history must show none of
anomalies.py. As in Maelstrom, partitions are between nodes: clients always reach theirs.
lin-kv runs on home keys instead, and must be linearizable (cluster_home.py). It needs build/history-check.

A partition lasts until every client has got some answers, so a node that waits for others is found out, and a slow
machine changes nothing but the time that it takes, as long as this program keeps up with what nodes send.
For five nodes that needs most of a CPU, so `make test` has three (--short).
That the checks can fail: cluster_selftest.py.
"""
import argparse
import concurrent.futures
import itertools
import json
import os
import random
import sys
import time

import anomalies
import cluster_home
import network
from cluster_workloads import WORKLOADS
from run import ROOT

CLIENTS = 2       # of each node
REQUESTS = 8      # of each client, until the network changes
PAUSE_S = 0.03    # between them, at most
PATIENCE_S = 60   # for an answer, and for the nodes to agree at the end
RUNS_AT_ONCE = 2


# ---- partitions: the (from, to) between which nothing passes ----

def whole(nodes):
    return set()


def one_way(nodes):
    return set(itertools.product(nodes[:len(nodes) // 2], nodes[len(nodes) // 2:]))


def halves(nodes):
    return one_way(nodes) | {(b, a) for a, b in one_way(nodes)}


def each_alone(nodes):
    return set(itertools.permutations(nodes, 2))


def bridged(nodes):
    """One node reaches both halves: effects arrive before their causes."""
    return halves(nodes[1:])


ROUND = (whole, bridged, halves, whole, one_way, each_alone)


class Cluster:
    def __init__(self, options, name, node_count, consistency, tag=''):
        self.path = os.path.join(options.keep, 'maelstrom-%s-%d-%s%s' % (name, node_count, consistency, tag))
        self.workload = WORKLOADS[name](random.Random(options.seed))
        self.consistency, self.history, self.patience_s = consistency, [], PATIENCE_S
        command = [options.bin, '--workload', name, '--consistency', consistency, '--shards', '2']
        command += ['--io', 'epoll'] if node_count > 3 else []
        os.makedirs(options.keep, exist_ok=True)
        open(self.path + '.log', 'w').close()
        self.net = network.Network(command, options.seed, network.Faults.none(), self.path + '.log', node_count)
        self.nodes = list(self.net.nodes)
        self.clients = [self.net.client(i, node) for i, node in enumerate(self.nodes * CLIENTS)]
        self.open_count = 0  # requests that are not answered yet

    def ask(self, client, body, then=lambda answer: None):
        def answered(answer):
            is_ok = answer and answer['type'] == body['type'] + '_ok'
            anomalies.demand(is_ok, 'unavailable', client.node, body, answer)
            self.open_count -= 1
            then(answer)
        self.open_count += 1
        self.net.request(client, body, self.patience_s, answered)

    def wait(self, done=lambda: True):
        while self.open_count or not done():
            self.net.turn(time.monotonic() + 1)

    def transact(self, client, actions, then):
        began = time.monotonic_ns()
        self.ask(client, self.workload.request(actions), lambda answer: then(
            anomalies.Txn(client.node, began, time.monotonic_ns(), self.workload.done(actions, answer))))

    def start(self):
        for node, client in zip(self.nodes, self.clients):
            self.ask(client, {'type': 'init', 'node_id': node, 'node_ids': self.nodes})
        self.wait()
        if self.workload.name == 'broadcast':
            for node, client in zip(self.nodes, self.clients):
                self.ask(client, {'type': 'topology', 'topology': dict.fromkeys(self.nodes, self.nodes)})
            self.wait()

    def part(self, partition):
        self.net.parted = partition(self.net.random.sample(self.nodes, len(self.nodes)))

    def work(self):
        def go_on(client, left):
            def done(txn):
                self.history.append(txn)
                if left > 1:
                    self.net.after(self.net.random.random() * PAUSE_S, lambda: go_on(client, left - 1))
            self.transact(client, self.workload.choose(), done)
        goal = len(self.history) + len(self.clients) * REQUESTS
        for client in self.clients:
            go_on(client, REQUESTS)
        self.wait(lambda: len(self.history) == goal)

    def outlast_links(self):
        """Stays as it is until links are given up; new ones have to bring what is missing."""
        ended = self.net.counts['links ended']
        self.net.run(self.patience_s, lambda: self.net.counts['links ended'] >= ended + len(self.net.parted))
        assert self.net.counts['links ended'] > ended, 'no link has ended'

    def judge(self, patience_s=PATIENCE_S):
        """Reads all keys on all nodes until they agree. Raises what is wrong with the history."""
        until = time.monotonic() + patience_s
        actions = [['r', key, None] for key in anomalies.keys_of(self.history)]
        while True:
            finals = []
            for client in self.clients[:len(self.nodes)]:
                self.transact(client, actions, finals.append)
            self.wait()
            # Each node has its own changes: those that agree have all.
            if time.monotonic() > until or all(txn.actions == finals[0].actions for txn in finals):
                break
            self.net.run(0.05)
        self.history += [txn._replace(is_final=True) for txn in finals]
        anomalies.check(self.history, self.workload.change, self.consistency)


def run(options, name, node_count, consistency, breaks_links=False):
    """(title, what is wrong or None)"""
    cluster = Cluster(options, name, node_count, consistency, '-relinked' * breaks_links)
    net, wrong = cluster.net, None
    try:
        cluster.start()
        net.node_faults = network.Faults(latency_ms=options.latency, loss=0.02)
        for partition in ROUND * options.rounds:
            cluster.part(partition)
            cluster.work()
            if partition is halves and breaks_links:
                cluster.outlast_links()
            if options.cut:
                net.run(net.random.random() * options.cut)
                cluster.work()
        cluster.part(whole)
        cluster.work()
        cluster.judge()
        assert net.counts['parted'], 'no partition has met a message'
    except Exception as error:
        wrong = repr(error)[:3000]
    finally:
        status = net.close()
    if wrong or status != 0:
        with open(cluster.path + '.jsonl', 'w') as f:
            f.writelines(json.dumps(txn) + '\n' for txn in cluster.history)
        wrong = '%s; exit status %s; see %s.*' % (wrong, status, os.path.relpath(cluster.path, ROOT))
    return '%s, %d nodes, %s%s (%d requests; messages: %d lost, %d cut off)' % (
        name, node_count, consistency, ', links made anew' * breaks_links, len(cluster.history), net.counts['lost'],
        net.counts['parted']), wrong


def read_options():
    parser = argparse.ArgumentParser()
    parser.add_argument('--bin', default=os.path.join(ROOT, 'build', 'weft-maelstrom'))
    parser.add_argument('--checker', default=os.path.join(ROOT, 'build', 'history-check'))
    parser.add_argument('--keep', default=os.path.join(ROOT, 'build', 'test-logs'), help='for logs and bad histories')
    parser.add_argument('--seed', type=int, default=1)
    parser.add_argument('--rounds', type=int, default=1, help='times through all kinds of partitions')
    parser.add_argument('--latency', type=float, default=10, help='between nodes, in ms; some take 20 times as long')
    parser.add_argument('--cut', type=float, default=0, help='partitions last up to so many seconds longer')
    parser.add_argument('--nodes', type=int, action='append')
    parser.add_argument('--short', action='store_true', help='3 nodes, in one of the modes by turns')
    parser.add_argument('names', nargs='*', default=[cluster_home.NAME, *WORKLOADS], metavar='workload')
    return parser.parse_args()


def report(results):
    """Prints each (title, what is wrong); returns the exit status."""
    passed = failed = 0
    for title, wrong in results:
        passed, failed = passed + (not wrong), failed + bool(wrong)
        print('FAIL %s: %s' % (title, wrong) if wrong else 'ok   ' + title, flush=True)
    print('%d passed, %d failed' % (passed, failed))
    return failed > 0


def main():
    options = read_options()
    sizes = options.nodes or ([3] if options.short else [3, 5])
    names = [name for name in options.names if name != cluster_home.NAME]
    plans = [(name, node_count, consistency) for i, name in enumerate(names) for j, node_count in enumerate(sizes)
             for k, consistency in enumerate(('eventual', 'causal')) if not options.short or (i + j + k) % 2]
    with concurrent.futures.ProcessPoolExecutor(RUNS_AT_ONCE) as pool:
        runs = [pool.submit(cluster_home.run, options, size) for size in sizes if cluster_home.NAME in options.names]
        runs += [pool.submit(run, options, *plan) for plan in [first + (True,) for first in plans[:1]] + plans]
        return report(each.result() for each in runs)


if __name__ == '__main__':
    sys.exit(main())
