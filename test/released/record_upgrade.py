#!/usr/bin/python3
"""Adds the files of whole stopped clusters to 0.1.0/ and 0.2.0/, for test/blackbox/upgrade/full_stop_test.py, and to
0.3.0/, for stored_test.py. They are written by those releases, which it builds first. It replaces no fixture.

    test/released/record_upgrade.py [name ...]
"""
import argparse
import os
import sys
import tempfile

import record
import stored
from cluster import Cluster
from harness import Skip, Suite, wait_until
from queries import run
from releases import end, released_server

sys.path.insert(0, os.path.join(os.path.dirname(stored.HERE), 'blackbox', 'upgrade'))
from workloads import CAUSAL, DURABLE, SMALL_CACHE, Load, archive_args, overfill  # noqa: E402

suite = Suite('record stopped clusters of earlier releases')
SNAPSHOTS = ['--save', '3600 1']


def require_new(name):
    if os.path.exists(os.path.join(stored.HERE, name + '-1.tar.xz')):
        raise Skip(name + ' has been recorded')


def cluster_of_0_1(t, name, size, args):
    require_new('0.1.0/' + name)
    return Cluster(t, size, args + ['--shards', 2], binary=released_server('0.1.0'))


def pack_members(name, cluster):
    for node, s in cluster.nodes.items():
        record.pack(f'0.1.0/{name}-{node}', s.dir, 'weft-data')


def stop_under_load(t, name, args):
    """The members stop in turn while their clients write."""
    with cluster_of_0_1(t, name, 3, DURABLE + args) as cluster:
        if '--archive-url' in args:
            wait_until(lambda: any(s.info()['archive_state'] == 'shipping' for s in cluster.nodes.values()), 60,
                       'there is a writer')
        with Load(cluster.nodes, prefix=b'old:') as load:
            load.wait()
            for s in cluster.nodes.values():
                end(s)
        assert not load.faults, load.faults
        record.write_expected(f'0.1.0/{name}.jsonl', load.dump())
        pack_members(name, cluster)


@suite.test
def loaded(t):
    with tempfile.TemporaryDirectory() as directory:
        os.mkdir(directory + '/bucket')
        stop_under_load(t, 'loaded', archive_args(directory + '/bucket'))
        record.pack('0.1.0/loaded-archive', directory, 'bucket')


@suite.test
def causal(t):
    stop_under_load(t, 'causal', CAUSAL)


@suite.test
def full_cache(t):
    with cluster_of_0_1(t, 'full-cache', 2, SMALL_CACHE + SNAPSHOTS) as cluster:
        overfill(cluster.nodes[1], 'old')
        wait_until(lambda: run(cluster.nodes[2], 'EXISTS old:3999') == [1], 30, 'node 2 has the last key')
        for s in cluster.nodes.values():
            end(s)
        pack_members('full-cache', cluster)


def stop_with_unequal_disks(t, name, args, stop):
    """Each member ends with writes that another lacks."""
    with cluster_of_0_1(t, name, 3, args) as cluster:
        one, two, three = (cluster.nodes[node] for node in (1, 2, 3))
        run(one, 'RPUSH list a b c', 'SET counter 10', 'SET gone 1', 'SET dropped 1', 'HSET hash f 1 g 1', 'SET text a',
            'ZADD zset 1 m', 'SADD set a b', 'XADD stream 1-1 a b', 'PFADD visitors a', 'SET ttl 1')
        run(three, 'INCR counter', 'RPUSH list d')
        wait_until(lambda: run(two, 'LLEN list', 'EXISTS ttl') == [4, 1], 30, 'all have it')
        cluster.wait_equal()
        cluster.wait_stable()
        cluster.network.isolate(3)
        run(three, 'INCRBY counter 100', 'RPUSH list from-3', 'SET both older', 'DEL dropped', 'HINCRBY hash f 5',
            'HDEL hash g', 'APPEND text b', 'ZINCRBY zset 2 m', 'SREM set a', 'XADD stream 2-1 c d', 'PFADD visitors b',
            'PEXPIREAT ttl 4102444800000', 'SETBIT bits 9 1', 'SELECT 1', 'SET elsewhere 3')
        stop(three)
        run(one, 'INCRBY counter 1000', 'SET both newer', 'DEL gone', 'HINCRBY hash f 50', 'XADD stream 3-1 e f',
            'PFADD visitors c')
        wait_until(lambda: run(two, 'PFCOUNT visitors') == [2], 30, 'node 2 has it')
        wait_until(lambda: cluster.contents(1) == cluster.contents(2), 30, 'nodes 1 and 2 have the same')
        stop(one)
        run(two, 'INCRBY counter 10000', 'SADD set from-2')
        stop(two)
        pack_members(name, cluster)


@suite.test
def unequal_wals(t):
    stop_with_unequal_disks(t, 'unequal-wal', DURABLE, lambda s: s.kill())


@suite.test
def unequal_snapshots(t):
    stop_with_unequal_disks(t, 'unequal-snapshot', SNAPSHOTS, end)


@suite.test
def stopped_cluster_of_0_2(t):
    require_new('0.2.0/stopped')
    record.suite.run_one(record.stopped_cluster,
                         argparse.Namespace(release='0.2.0', server=released_server('0.2.0'), shards=None))


@suite.test
def doubt_under_noeviction(t):
    """0.3.0 took expired keys that it freed at maxmemory for evicted. Member 1 has that in a snapshot, 2 in its WAL."""
    require_new('0.3.0/doubt')
    pages = ['{doubt}page:%d' % n for n in range(5)]
    with Cluster(t, 2, record.UNUSED_ADDRESS + ['--shards', 2], each=lambda node: SNAPSHOTS if node == 1 else DURABLE,
                 binary=released_server('0.3.0')) as cluster:
        run(cluster.nodes[1], 'SET {doubt}user 1', 'SET {doubt}session 1 PXAT 4102444800000')
        run(cluster.nodes[1], *('SET %s 1' % page for page in pages))
        cluster.wait_equal()
        cluster.wait_stable()
        cluster.network.cut(1, 2)
        for s in cluster.nodes.values():
            run(s, *('PEXPIRE %s 1' % page for page in pages))
            wait_until(lambda s=s: run(s, 'DBSIZE') == [2], 30, 'the pages have expired')
            run(s, 'CONFIG SET maxmemory 1')
            wait_until(lambda s=s: int(s.info()['evicted_keys']) == len(pages), 30, 'they are freed')
            run(s, 'CONFIG SET maxmemory 0')
        cluster.network.heal()
        cluster.settle()
        cluster.wait_stable()
        record.write_expected('0.3.0/doubt.jsonl', stored.contents(cluster.nodes[1]))
        for node, s in cluster.nodes.items():
            end(s)
            record.pack(f'0.3.0/doubt-{node}', s.dir, 'weft-data')


if __name__ == '__main__':
    suite.main()
