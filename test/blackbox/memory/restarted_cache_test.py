#!/usr/bin/python3
"""A member of a full cache learns at its start which keys are in use (src/cluster/eviction/ranks.h)."""
import itertools
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, number  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from placement import placed  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('restarted cache')
USED = ['used:%d' % i for i in range(300)]
PAGES = ('page:%d' % i for i in itertools.count())
PAGE = 'x' * 4000
LOCAL = 'return redis.pcall(unpack(ARGV))'      # without declared keys, a script is not forwarded


def cache(policy):
    return [*QUICK, '--maxmemory', '16mb', '--maxmemory-policy', policy, '--appendonly', 'yes',
            '--cluster-backlog-size', '16mb', '--lfu-decay-time', 0, '--maxmemory-samples', 10]


def evicted(cluster, node):
    return int(cluster.nodes[node].info('stats')['evicted_keys'])


def run_locally(cluster, node, commands):
    """The replies; None where the node does not serve the key."""
    with cluster.nodes[node].conn() as c:
        return [None if reply[0] == '-' else plain(reply)
                for reply in c.pipeline([('EVAL', LOCAL, 0, *words) for words in commands])]


def fill(cluster):
    """Fills the cache with pages, and then adds the keys in use. Under LRU they are two seconds younger."""
    with cluster.nodes[1].conn() as c:
        while min(evicted(cluster, node) for node in cluster.nodes) < 100:
            c.pipeline([*(('SET', next(PAGES), PAGE) for _ in range(50)), ('WAIT', 1, 0)])
        c('SET', 'clock', 1)
        wait_until(lambda: c.call('OBJECT', 'IDLETIME', 'clock') not in ((':', 0), (':', 1)), 60, 'time passes', 0.1)
        c.pipeline([('SET', key, 'v') for key in USED] * 20)
    cluster.wait_stable()


def check_own_victims(cluster, node):
    """No client has used a key since the node's start. Cut off, it evicts alone and gets nothing back."""
    wait_until(lambda: number(cluster, node, 'partitions_unranked') == 0, 60, 'it has asked its partners')
    cluster.network.isolate(node)
    held = run_locally(cluster, node, [('EXISTS', key) for key in USED])
    true(0 not in held and held.count(1) > len(USED) / 2, 'it has the keys in use')
    before = evicted(cluster, node)
    while evicted(cluster, node) < before + 500:
        run_locally(cluster, node, [('SET', next(PAGES), PAGE) for _ in range(50)])
    equal(run_locally(cluster, node, [('EXISTS', key) for key in USED]).count(0), 0, 'keys in use that are evicted')
    cluster.network.heal()


def check_restarts(t, policy, factor):
    for without_data in False, True:
        with placed(t, 3, factor, *cache(policy)) if factor else Cluster(t, 2, cache(policy)) as cluster:
            fill(cluster)
            cluster.nodes[2].restart(without_data)
            cluster.settle()
            if factor:
                cluster.settle(copies=factor)
            check_own_victims(cluster, 2)
        t.stop_all()


@suite.test
def lru_with_full_copies(t):
    check_restarts(t, 'allkeys-lru', 0)


@suite.test
def lru_with_a_factor(t):
    check_restarts(t, 'allkeys-lru', 2)


@suite.test
def lfu_with_full_copies(t):
    check_restarts(t, 'allkeys-lfu', 0)


@suite.test
def lfu_with_a_factor(t):
    check_restarts(t, 'allkeys-lfu', 2)


@suite.test
def keys_that_were_written_during_its_absence_are_ranked_too(t):
    with Cluster(t, 2, cache('allkeys-lfu')) as cluster:
        fill(cluster)
        cluster.nodes[2].stop(keeps_dir=True)
        with cluster.nodes[1].conn() as c:
            c.pipeline([('DEL', key) for key in USED] + [('SET', key, 'v') for key in USED] * 20)
            c.pipeline([('SET', next(PAGES), PAGE) for _ in range(500)])
            pages = set(c('KEYS', 'page:*'))
        cluster.nodes[2].start()
        cluster.settle()
        cluster.wait_stable()
        equal(set(cluster.call(1, 'KEYS', 'page:*')) - pages, set(), 'evicted pages that the start has brought back')
        check_own_victims(cluster, 2)


if __name__ == '__main__':
    suite.main()
