#!/usr/bin/python3
"""On cluster members, writes wait for eviction that has fallen behind, and the shard goes on serving."""
import os
import re
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from homes import homed, insist, local_size, others, wait_home  # noqa: E402

suite = Suite('eviction-pace')
LIMIT = 8 << 20
SLICE_KEYS = 16  # with a tenacity of 0, which makes eviction much slower than merging
ARGS = ['--maxmemory-policy', 'volatile-random', '--maxmemory-eviction-tenacity', 0, '--shards', 1, '--save', '']
CACHE = [*ARGS, '--maxmemory', LIMIT]
WRITE = "local v = string.rep('x', ARGV[1]) for i = 1, ARGV[2] do redis.call('SET', KEYS[1] .. i, v, 'EX', 9999) end"


def counted_bytes(text):
    used, uncounted = (int(re.search(rb'\b%s:(\d+)' % name, text)[1])
                       for name in (b'used_memory', b'mem_not_counted_for_evict'))
    return used - uncounted


def has_room(share):
    return share < 1.02


def fullness(server):
    with server.conn() as c:
        return counted_bytes(c('INFO', 'memory')) / LIMIT


def fill(server, prefix=''):
    for batch in range(70):
        insist(server, 'EVAL', WRITE, 1, '%ssmall:%d:' % (prefix, batch), 200, 500)


def write_everywhere(cluster, node, *words):
    copies = len(cluster.nodes) - 1
    with cluster.nodes[node].conn() as c:
        c(*words)
        wait_until(lambda: c('WAIT', copies, 1000) == copies, 120, 'the others have the write')


def check_that_clients_wait(server, prefix=''):
    fill(server, prefix)
    wait_for(lambda: fullness(server), has_room, seconds=120)
    with server.conn() as c:
        large, small, (_, info) = c.pipeline([('SETRANGE', prefix + 'large', LIMIT // 2, 'x'),
                                              ('SET', prefix + 'one', 1), ('INFO', 'memory')])
    equal([large, small], [(':', LIMIT // 2 + 1), ('+', b'OK')])
    true(counted_bytes(info) < 1.2 * LIMIT, counted_bytes(info))


def check_that_merges_wait(cluster, writer, cache, prefix=''):
    """Only `cache` gets a limit, so the writer evicts nothing for it. The large key has no TTL, and so it stays."""
    server = cluster.nodes[cache]
    fill(cluster.nodes[writer])
    write_everywhere(cluster, writer, 'SET', 'filled', 1)
    cluster.wait_stable()
    cluster.call(cache, 'CONFIG', 'SET', 'maxmemory', LIMIT)
    wait_for(lambda: fullness(server), has_room, seconds=120)
    cluster.call(cache, 'CONFIG', 'RESETSTAT')
    for db, value in (1, 'x' * (LIMIT // 2)), (2, 'x'):
        with cluster.nodes[writer].conn() as c:
            c('SELECT', db)
            c('SET', prefix + 'key', value)
        wait_until(lambda db=db: 'db%d' % db in server.info('keyspace'), 120, 'it has applied the write')
    true(fullness(server) < 1.2, 'the second write has waited')
    evicted, iterations = (int(server.info('stats')[name]) for name in ('evicted_keys', 'eventloop_cycles'))
    true(5000 < evicted < 2 * SLICE_KEYS * iterations, '%d keys in %d iterations' % (evicted, iterations))


@suite.test
def merges_wait_for_eviction_in_slices(t):
    with Cluster(t, 2, ARGS) as cluster:
        check_that_merges_wait(cluster, 1, 2)


@suite.test
def so_do_merges_in_causal_order(t):
    with Cluster(t, 2, [*ARGS, '--consistency', 'causal']) as cluster:
        check_that_merges_wait(cluster, 1, 2)


@suite.test
def so_does_a_follower_of_the_home(t):
    with homed(t, 2, *ARGS) as cluster:
        home = wait_home(cluster)
        check_that_merges_wait(cluster, home, others(cluster, home)[0], 'h:')


@suite.test
def merges_go_on_when_nothing_can_be_evicted(t):
    with Cluster(t, 2, ARGS, each=lambda node: ['--maxmemory', LIMIT] * (node == 2)) as cluster:
        for policy in 'noeviction', 'volatile-random':
            cluster.call(2, 'CONFIG', 'SET', 'maxmemory-policy', policy)
            write_everywhere(cluster, 1, 'EVAL', WRITE, 1, 'small:', 200, 500)
            for n in range(4):
                write_everywhere(cluster, 1, 'SET', '%s:%d' % (policy, n), 'x' * (LIMIT // 2))
        wait_until(lambda: local_size(cluster.nodes[2]) == 8, 60, 'only the keys without a TTL are left')


@suite.test
def writes_of_home_keys_wait_through_any_node(t):
    with homed(t, 2, *CACHE, keys='*') as cluster:
        home = wait_home(cluster)
        follower, = others(cluster, home)
        check_that_clients_wait(cluster.nodes[home])
        write_everywhere(cluster, home, 'DEL', 'large')
        fill(cluster.nodes[follower])
        wait_for(lambda: fullness(cluster.nodes[home]), has_room, seconds=120)
        insist(cluster.nodes[follower], 'SETRANGE', 'large', LIMIT // 2, 'x')
        insist(cluster.nodes[follower], 'SET', 'one', 2)
        true(fullness(cluster.nodes[home]) < 1.2, 'the forwarded write has waited')
        wait_until(lambda: len(set(map(local_size, cluster.nodes.values()))) == 1, 60, 'both have evicted the same')


@suite.test
def writes_wait_on_nodes_that_are_cut_off(t):
    with Cluster(t, 2, CACHE) as cluster:
        cluster.network.isolate(2)
        check_that_clients_wait(cluster.nodes[2])
        fill(cluster.nodes[1], 'other:')
        cluster.network.heal()
        for node in cluster.nodes:
            write_everywhere(cluster, node, 'SET', 'healed', node)
        for server in cluster.nodes.values():
            wait_for(lambda: fullness(server), has_room, seconds=120)


@suite.test
def a_node_copies_more_than_fits(t):
    """Under LRU it also defers eviction until it has learnt how the keys are used."""
    with Cluster(t, 2, [*ARGS, '--maxmemory-policy', 'allkeys-lru'], first=1) as cluster:
        for prefix in 'ab':
            fill(cluster.nodes[1], prefix)
        cluster.add(2, '--maxmemory', LIMIT, settles=False)
        cluster.settle(up_to='ready', seconds=120)
        wait_for(lambda: fullness(cluster.nodes[2]), has_room, seconds=120)
        info = cluster.nodes[2].info('stats')
        evicted, iterations = int(info['evicted_keys']), int(info['eventloop_cycles'])
        true(20000 < evicted < 2 * SLICE_KEYS * iterations, '%d keys in %d iterations' % (evicted, iterations))


if __name__ == '__main__':
    suite.main()
