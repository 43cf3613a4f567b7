#!/usr/bin/python3
"""The checks of cluster.py can fail: each anomaly is found in a small history, in the modes that exclude it and in no
other; and real nodes are caught when they are held to more than they can give."""
import itertools
import json
import signal
import sys

import anomalies
import cluster
import cluster_home

# Kind of change, history, what is found with eventual, with causal. Transactions run one after the other:
# "a x=1 y?2" is one on node a that changes x by 1 and reads 2 at y; "a!" is a final one.
HISTORIES = [
    ('w', 'a x=1; b x?null x=2; a! x?2; b! x?2', None, None),
    ('w', 'a x=1 y=2; b x=3 y=4; a! x?1 y?4; b! x?1 y?4', None, None),
    ('w', 'a x=1; b y?1', 'garbage', 'garbage'),
    ('w', 'a x=1; a x=2 x?1', 'internal', 'internal'),
    ('w', 'a x=1; b x?null x?1', 'internal', 'internal'),
    ('w', 'a x?1 x=1', 'internal', 'internal'),
    ('w', 'a x=1 x=2; b x?1', 'G1b', 'G1b'),
    ('w', 'a x=1 y?2; b y=2 x?1', 'G1c', 'G1c'),
    ('w', 'a x=1; a x=2; a x?1', 'unseen', 'unseen'),
    ('w', 'a x=1 y=2; b x?1 y?null', None, 'unseen'),
    ('w', 'a x=1; b x?1 y=2; c y?2; c x?null', None, 'unseen'),
    ('w', 'a x=1; b x=2; a x?2; b x?1', 'order', 'order'),
    ('w', 'a x=1; b x=2; a! x?1; b! x?2', 'diverged', 'diverged'),
    ('w', 'a x=1; b x?1 x=2; a! x?1; b! x?1', 'lost', 'lost'),
    ('append', 'a x=1; b x=2 x?[2]; a! x?[1,2]; b! x?[1,2]', None, None),
    ('append', 'a x=1; b x?[1,1]', 'garbage', 'garbage'),
    ('append', 'a x=1; b x=2 x?[2,1]', 'internal', 'internal'),
    ('append', 'a x=1 x=2; b x?[1]', 'G1b', 'G1b'),
    ('append', 'a x=1; b x?[1] x=2; c x?[2]', 'unseen', 'unseen'),
    ('append', 'a x=1 y=2; b x?[1] y?null', None, 'unseen'),
    ('append', 'a x=1; b x=2; a x?[1,2]; b x?[2,1]', 'order', 'order'),
    ('append', 'a x=1; a x=2; b x?[2,1]', 'order', 'order'),
    ('append', 'a x=1 x=2; b x?[2,1]', 'order', 'order'),
    ('append', 'a x=1; b x=2; a! x?[1]; b! x?[1]', 'lost', 'lost'),
    ('insert', 'a x=2; a x=1; b x?[]; b! x?[1,2]', None, None),
    ('insert', 'a x=1; b x?[1]; b x?[]', 'unseen', 'unseen'),
    ('insert', 'a x=1; a! x?[]; b! x?[]', 'lost', 'lost'),
    ('add', 'a x=5; b x=-2; a x?5; a! x?3; b! x?3', None, None),
    ('add', 'a x=5; a x?0', 'bounds', 'bounds'),
    ('add', 'a x=5; b x?10; a x=5', 'bounds', 'bounds'),
    ('add', 'a x=5; b x?5; b x?0', 'unseen', 'unseen'),
    ('add', 'a x=5; b x=-2; a! x?5; b! x?5', 'lost', 'lost'),
]


def parse(change, text):
    for i, part in enumerate(text.split(';')):
        node, *words = part.split()
        actions = [['r' if word[1] == '?' else change, word[0], json.loads(word[2:])] for word in words]
        yield anomalies.Txn(node[0], 2 * i, 2 * i + 1, actions, node.endswith('!'))


def expect(title, name, call, *arguments):
    found = (None,)
    try:
        call(*arguments)
    except anomalies.Anomaly as anomaly:
        found = anomaly.args
    return '%s: %s' % (title, name or 'allowed'), found[0] != name and 'found %r' % (found,)


def written():
    for change, text, *names in HISTORIES:
        for consistency, name in zip(('eventual', 'causal'), names):
            yield expect('%s, %s "%s"' % (consistency, change, text), name, anomalies.check, list(parse(change, text)),
                         change, consistency)


# ---- real nodes ----

def never_healed(nodes):
    nodes.part(cluster.halves)
    nodes.work()
    nodes.judge(patience_s=0.2)


def one_stands_still(nodes):
    nodes.net.nodes['n2'].child.send_signal(signal.SIGSTOP)
    nodes.patience_s = 0.3
    nodes.work()


def eventual_taken_for_causal(nodes):
    nodes.part(cluster.bridged)
    for _ in range(100):
        nodes.work()
        anomalies.check(nodes.history, nodes.workload.change, 'causal')


def without_home_keys(nodes):
    for partition in cluster_home.SHORT_ROUND:
        nodes.endure(partition)
    nodes.judge()


def minority_taken_for_majority(nodes):
    nodes.patience_s = 1
    nodes.endure(lambda names: (cluster_home.home_in_majority(names)[0], names, []))


def real(options):
    for workload, trial, name in (('pn-counter', never_healed, 'diverged'), ('g-set', one_stands_still, 'unavailable'),
                                  ('txn-list-append', eventual_taken_for_causal, 'unseen'),
                                  ('lin-kv', without_home_keys, 'not linearizable'),
                                  ('lin-kv', minority_taken_for_majority, 'unavailable')):
        if workload == cluster_home.NAME:
            nodes = cluster_home.HomeCluster(options, 3, '' if trial is without_home_keys else '*', '-selftest')
        else:
            nodes = cluster.Cluster(options, workload, 3, 'eventual', '-selftest')
        try:
            nodes.start()
            yield expect('%s, %s' % (workload, trial.__name__.replace('_', ' ')), name, trial, nodes)
        finally:
            for node in nodes.net.nodes.values():
                node.child.kill()
            nodes.net.close()


if __name__ == '__main__':
    sys.exit(cluster.report(itertools.chain(written(), real(cluster.read_options()))))
