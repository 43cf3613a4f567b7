"""lin-kv on the home keys of a cluster, for cluster.py. The history must be linearizable.

Clients ask all the time, also while the network changes. A partition lasts until each node of the majority has
acknowledged changes, and each node without one has refused a request. So a cluster that only fails does not pass,
and a slow machine changes nothing but the time that it takes.
"""
import collections
import itertools
import json
import os
import random
import re
import tempfile
import time

import anomalies
import network
import workloads

NAME = 'lin-kv'
CLIENTS = 2         # of each node; they wait for their answers
READER_WAIT_S = 0.3  # one more only reads, and soon gives up: it still asks a deposed home while the others hang
PAUSE_S = 0.04      # between requests, at most
CHANGES = 8         # that each node of the majority must acknowledge during a partition
PATIENCE_S = 90
UNAVAILABLE = 11
ENOUGH = {'read ok': 30, 'write ok': 30, 'cas ok': 5, 'cas refused': 30}


# ---- partitions of nodes, of which the first is the home: (cut links, nodes that must serve, or must refuse) ----

def split(nodes):
    """(the largest minority, the others)"""
    return nodes[:len(nodes) // 2], nodes[len(nodes) // 2:]


def between(some, others):
    return set(itertools.product(some, others)) | set(itertools.product(others, some))


def whole(nodes):
    return set(), nodes, []


def home_in_minority(nodes):
    minority, majority = split(nodes)
    return between(minority, majority), majority, minority


def home_in_majority(nodes):
    return home_in_minority(nodes[::-1])


def home_is_deaf(nodes):
    return set(itertools.product(nodes[1:], nodes[:1])), nodes[1:], []


def home_is_mute(nodes):
    return set(itertools.product(nodes[:1], nodes[1:])), nodes[1:], []


def bridged(nodes):
    """Both halves have a majority with the last node."""
    return between(*split(nodes[:-1])), nodes[-1:], []


def each_alone(nodes):
    return set(itertools.permutations(nodes, 2)), [], nodes


SHORT_ROUND = (home_in_minority, whole, home_is_deaf, whole)
ROUND = SHORT_ROUND + (home_in_majority, whole, bridged, home_is_mute, home_in_minority, each_alone, whole)


class HomeCluster:
    def __init__(self, options, node_count, patterns='*', tag=''):
        self.path = os.path.join(options.keep, 'maelstrom-%s-%d-home%s' % (NAME, node_count, tag))
        self.checker, self.patience_s = options.checker, PATIENCE_S
        self.workload = workloads.LinKv(random.Random(options.seed))
        os.makedirs(options.keep, exist_ok=True)
        open(self.path + '.log', 'w').close()
        self.directory = tempfile.TemporaryDirectory()
        command = [options.bin, '--shards', '2', '--dir', self.directory.name, '--cluster-home-keys', patterns]
        command += ['--io', 'epoll'] if node_count > 3 else []
        self.net = network.Network(command, options.seed, network.Faults.none(), self.path + '.log', node_count)
        self.nodes = list(self.net.nodes)
        self.open_count, self.is_over = 0, False
        # By node, of requests that were sent since the network last changed.
        self.changes, self.refusals = collections.Counter(), collections.Counter()
        self.parted_changes = 0

    def homes(self):
        """Each home so far, as the nodes have logged them."""
        with open(self.path + '.log') as log:
            return ['n' + number for number, _ in itertools.groupby(re.findall(r'Node (\d+) is the home', log.read()))]

    def wait(self, done, what):
        self.net.run(self.patience_s, done)
        anomalies.demand(done(), 'unavailable', what, dict(self.changes), dict(self.refusals))

    def ask(self, client, request, timeout_s, then):
        began, changes, refusals = time.monotonic_ns(), self.changes, self.refusals

        def answered(answer):
            self.open_count -= 1
            self.workload.done(request, answer, began, time.monotonic_ns())
            if answer:
                changes[client.node] += answer['type'] in ('write_ok', 'cas_ok')
                refusals[client.node] += answer.get('code') == UNAVAILABLE
            then(answer)
        self.open_count += 1
        self.net.request(client, request, timeout_s, answered)

    def keep_asking(self, client, only_reads):
        def go_on(answer):
            anomalies.demand(answer or only_reads, 'unavailable', client.node, request)
            successor = client
            if not answer:
                self.net.drop(client)
                successor = self.net.client(client.process, client.node)
            self.net.after(self.net.random.random() * PAUSE_S, lambda: self.keep_asking(successor, only_reads))
        if self.is_over:
            return
        request = self.workload.request(client.process)
        if only_reads:
            request = {'type': 'read', 'key': request['key']}
        self.ask(client, request, READER_WAIT_S if only_reads else PATIENCE_S, go_on)

    def start(self):
        answers = []
        for node in self.nodes:
            self.net.request(self.net.client(-1, node), {'type': 'init', 'node_id': node, 'node_ids': self.nodes},
                             PATIENCE_S, answers.append)
        self.wait(lambda: len(answers) == len(self.nodes), 'init')
        assert all(answer and answer['type'] == 'init_ok' for answer in answers), answers
        for process, node in enumerate(self.nodes * (CLIENTS + 1)):
            self.keep_asking(self.net.client(process, node), process < len(self.nodes))
        self.endure(whole)

    def endure(self, partition):
        nodes, home = self.net.random.sample(self.nodes, len(self.nodes)), self.homes()[-1:]
        self.net.parted, serving, refusing = partition(home + [node for node in nodes if node not in home])
        self.changes, self.refusals = collections.Counter(), collections.Counter()
        self.wait(lambda: all(self.changes[node] >= CHANGES for node in serving) and
                  all(self.refusals[node] or self.changes[node] for node in refusing), partition.__name__)
        self.parted_changes += sum(self.changes.values()) if self.net.parted else 0

    def judge(self):
        """Reads each key once more, on the nodes by turns. Raises what is wrong with the history."""
        self.is_over = True
        self.wait(lambda: not self.open_count, 'the last requests')
        unread = self.workload.final_requests()

        def read(client, request):
            def go_on(answer):
                is_read = answer and answer.get('code') in (None, 20)
                if unread or not is_read:
                    read(client, unread.pop() if is_read else request)
            self.ask(client, request, PATIENCE_S, go_on)
        for node in self.nodes:
            read(self.net.client(-1, node), unread.pop())
        self.wait(lambda: not self.open_count, 'the final reads')
        assert not self.workload.wrong, self.workload.wrong[:5]
        verdict, words = workloads.check(self.workload, self.checker)
        anomalies.demand(verdict == 'valid', 'not linearizable' if verdict == 'violation' else verdict, words)

    def has_enough(self):
        return all(self.workload.counts[what] >= least for what, least in ENOUGH.items())


def run(options, node_count):
    """(title, what is wrong or None)"""
    cluster = HomeCluster(options, node_count)
    net, wrong = cluster.net, None
    try:
        cluster.start()
        net.node_faults = network.Faults(latency_ms=options.latency, loss=0.02)
        for partition in (SHORT_ROUND if options.short else ROUND) * options.rounds:
            cluster.endure(partition)
            net.run(net.random.random() * options.cut)
        cluster.wait(cluster.has_enough, ENOUGH)
        cluster.judge()
        assert not os.listdir(cluster.directory.name), 'the nodes have stored files, which the next run would load'
        assert len(set(cluster.homes())) > 1, 'the home has never changed'
    except Exception as error:
        wrong = repr(error)[:3000]
    finally:
        status = net.close()
    if wrong or status != 0:
        with open(cluster.path + '.jsonl', 'w') as f:
            f.writelines(json.dumps(op) + '\n' for op in cluster.workload.history)
        wrong = '%s; exit status %s; see %s.*' % (wrong, status, os.path.relpath(cluster.path))
    counts = ', '.join('%s: %d' % pair for pair in sorted(cluster.workload.counts.items()))
    return '%s, %d nodes, home keys (%s; %d changes during partitions; %d homes)' % (
        NAME, node_count, counts, cluster.parted_changes, len(cluster.homes())), wrong
