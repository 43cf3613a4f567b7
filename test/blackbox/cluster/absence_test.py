#!/usr/bin/python3
"""Nodes keep the deletions that a member has missed, however long it is away (src/crdt/partition/queue/)."""
import os
import resource
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, number  # noqa: E402
from harness import Suite, equal, wait_until  # noqa: E402

suite = Suite('absence')

SMALL = [*QUICK, '--cluster-backlog-size', '1mb']
CHURN = "for i = 1, 2000 do local key = ARGV[1] .. i redis.call('SET', key, i) redis.call('DEL', key) end"
KEYS = ['key:%d' % i for i in range(100)]


def each(cluster, node, command, *words):
    with cluster.nodes[node].conn() as c:
        return c.pipeline([(command, key, *words) for key in KEYS])


def values(cluster, node):
    return set(cluster.call(node, 'MGET', *KEYS))


def split(cluster):
    cluster.wait_stable()
    cluster.network.cut(1, 2)
    cluster.network.close_cut_links()


def overflow_queue(cluster, node):
    for turn in range(10):
        cluster.call(node, 'EVAL', CHURN, 0, 'other:%0100d:' % turn)
    wait_until(lambda: number(cluster, node, 'queue_file_bytes') > 2 << 20, 30, 'the queue overflows')


def heal(cluster):
    cluster.heal()
    cluster.wait_stable()
    for node in cluster.nodes:
        equal([number(cluster, node, 'queue_' + name) for name in ('file_bytes', 'losses')], [0, 0])


def make_room(cluster, node, keys):
    cluster.call(node, 'CONFIG', 'SET', 'maxmemory', 1)
    wait_until(lambda: int(cluster.nodes[node].info()['evicted_keys']) >= keys, 30, 'it makes room')
    cluster.call(node, 'CONFIG', 'SET', 'maxmemory', '1gb')


@suite.test
def a_deletion_beats_an_older_write_after_an_overflow_and_a_restart(t):
    for persistence, saves in (['--appendonly', 'yes'], False), (['--save', '3600 1'], True):
        with Cluster(t, 2, [*SMALL, *persistence]) as cluster:
            split(cluster)
            each(cluster, 2, 'SET', 'stale')
            each(cluster, 1, 'DEL')
            overflow_queue(cluster, 1)
            wait_until(lambda: number(cluster, 1, 'unsettled_bytes') < 2 << 20, 30, 'memory is bounded')
            if saves:
                cluster.call(1, 'SAVE')
            cluster.nodes[1].restart()
            heal(cluster)
            equal([values(cluster, node) for node in (1, 2)], [{None}] * 2)


@suite.test
def doctor_reports_deletions_that_could_not_be_kept(t):
    with Cluster(t, 2, [*SMALL, '--save', '']) as cluster:
        split(cluster)
        server = cluster.nodes[1]
        resource.prlimit(server.pid, resource.RLIMIT_FSIZE, (4096, resource.RLIM_INFINITY))
        for turn in range(10):
            cluster.call(1, 'EVAL', CHURN, 0, 'other:%0100d:' % turn)
        wait_until(lambda: number(cluster, 1, 'queue_losses'), 30, 'a file cannot be written')
        resource.prlimit(server.pid, resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY,) * 2)
        wait_until(lambda: b'lost-deletions' in cluster.call(1, 'DOCTOR'), 30, 'DOCTOR reports it', 0.1)


@suite.test
def a_lock_that_is_often_released_leaves_one_record(t):
    with Cluster(t, 2, SMALL) as cluster:
        split(cluster)
        cluster.call(1, 'EVAL', "for i = 1, 20000 do redis.call('SET', 'lock', i) redis.call('DEL', 'lock') end", 0)
        equal([number(cluster, 1, name) for name in ('unsettled_keys', 'queue_file_bytes')], [1, 0])
        heal(cluster)


@suite.test
def sessions_that_were_renewed_elsewhere_outlive_a_full_node(t):
    with Cluster(t, 2, [*SMALL, '--maxmemory', '1gb']) as cluster:
        each(cluster, 1, 'SET', 'user', 'EX', 600)
        split(cluster)
        each(cluster, 1, 'PEXPIRE', 1)
        wait_until(lambda: values(cluster, 1) == {None}, 30, 'they have expired')
        each(cluster, 2, 'EXPIRE', 3600)
        make_room(cluster, 1, len(KEYS))
        overflow_queue(cluster, 1)
        heal(cluster)
        equal([values(cluster, node) for node in (1, 2)], [{b'user'}] * 2)


@suite.test
def a_freed_value_does_not_give_way_to_the_one_that_it_overwrote(t):
    with Cluster(t, 2, [*SMALL, '--maxmemory', '1gb']) as cluster:
        each(cluster, 1, 'SET', 'old', 'EX', 600)
        split(cluster)
        each(cluster, 1, 'SET', 'new', 'PX', 1)
        wait_until(lambda: values(cluster, 1) == {None}, 30, 'they have expired')
        each(cluster, 2, 'EXPIRE', 3600)
        make_room(cluster, 1, len(KEYS))
        cluster.overflow_backlog(1)     # or the new values would arrive from it
        heal(cluster)
        equal([values(cluster, node) for node in (1, 2)], [{None}] * 2)


@suite.test
def lists_of_a_split_cache_stay_whole_beside_evicted_keys(t):
    with Cluster(t, 2, [*SMALL, '--maxmemory', '1gb', '--maxmemory-policy', 'volatile-lru']) as cluster:
        split(cluster)
        for node in 1, 2:
            with cluster.nodes[node].conn() as c:
                c.pipeline([('SET', 'filler:%d:%d' % (node, i), 1, 'EX', 600) for i in range(3000)])
            make_room(cluster, node, 3000)
        each(cluster, 1, 'RPUSH', 'a', 'b', 'c')
        each(cluster, 1, 'EXPIRE', 600)
        for node in 1, 2:
            cluster.overflow_backlog(node)
        heal(cluster)
        split(cluster)
        for node in 1, 2:
            each(cluster, node, 'RPUSH', node)
        heal(cluster)
        for node in 1, 2:
            equal({b' '.join(cluster.call(node, 'LRANGE', key, 0, -1)) for key in KEYS}, {b'a b c 1 2'})


if __name__ == '__main__':
    suite.main()
