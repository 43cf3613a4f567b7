#!/usr/bin/python3
"""LOAD STAGE ARCHIVE (src/load/archive/), and restores to a time inside a load."""
import os
import random
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from archives import (Bucket, archived, contents, digest, flip, moment, refuses, shipped, shipped_by,  # noqa: E402
                      write)
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from loads import library, load, load_a_part, rdb_file, rdb_strings, rests_in, status  # noqa: E402
from queries import fails  # noqa: E402

suite = Suite('loads from the archive')
INSIDE = 'inside a LOAD'


def stage(c, when):
    c('LOAD', 'STAGE', 'ARCHIVE', when)
    return rests_in(c, 'staged')


def restore(c, when):
    c('LOAD', 'START', stage(c, when)['id'])
    return rests_in(c, 'done')


def is_refused(c, when, words):
    c('LOAD', 'STAGE', 'ARCHIVE', when)
    error = rests_in(c, 'failed')['error']
    true(words in error, error)


def expect_inside(bucket, c, when):
    is_refused(c, when, INSIDE)
    refuses(bucket.node('--archive-read-only', 'yes', '--restore-at', when, start=False), INSIDE)
    refuses(bucket.node('--verify-archive', '--restore-at', when, start=False), INSIDE)


@suite.test
def a_server_goes_back_in_time_and_forth_again(t):
    bucket = Bucket(t, '--durable')
    s = bucket.node()
    with s.conn() as c:
        write(s)
        for words in ('JSON.SET doc $ [1]', 'BF.ADD filter a', 'HSETEX fields EX 9999 FIELDS 1 f v', 'MOVE doc 3'):
            c(*words.split())
        c('FUNCTION', 'LOAD', library('early'))
        early = shipped(s), moment(s)
        c('FUNCTION', 'FLUSH')
        write(s)
        late = shipped(s), moment(s)
        restore(c, early[1])
        equal((digest(s), c('FCALL', 'early', 0)), (early[0], 7))
        equal(shipped(s), bucket.digest())
        restore(c, 'latest')
        equal(digest(s), early[0])
        restore(c, late[1])
        equal((digest(s), c('FUNCTION', 'LIST')), (late[0], []))


@suite.test
def what_cannot_be_staged_changes_nothing(t):
    fails(t.start().conn().call('LOAD STAGE ARCHIVE latest'), 'ERR', 'no archive-url')
    bucket = Bucket(t, '--durable')
    s = bucket.node()
    write(s)
    before = shipped(s)
    with s.conn() as c:
        for when in 'noon', '0', '', '1\0', '1' * 100:
            fails(c.call('LOAD', 'STAGE', 'ARCHIVE', when), 'ERR', 'the time must be')
        fails(c.call('LOAD', 'STAGE', 'ARCHIVE', int(time.time()) + 3600), 'ERR', 'future')
        is_refused(c, 1000000000, 'earliest restorable time')
        bucket.leave()
        for _ in range(2):
            c('LOAD', 'STAGE', 'ARCHIVE', 'latest')
        c('LOAD', 'ABORT')
        bucket.come_back()
        equal(stage(c, 'latest')['source'], 'archive')
        for path in bucket.objects('data'):
            flip(path)
        is_refused(c, 'latest', 'is damaged')
        equal(digest(s), before)
        c('LOAD', 'STAGE', 'ARCHIVE', 'latest')
    s.stop()


@suite.test
def the_archive_ends_an_interrupted_load_but_has_no_state_inside_it(t):
    bucket = Bucket(t, '--durable')
    s = bucket.node()
    write(s)
    data, before = shipped(s), moment(s)
    load_a_part(s.conn())
    inside = '%.3f' % time.time()
    archived(Cluster.of(s))
    s.kill()
    s.awaits_data = False
    with s.start().conn() as c:
        wait_until(lambda: c.call('LOAD STATUS')[0] != '-', 60, 'it has started')
        equal(status(c)['state'], 'interrupted')
        expect_inside(bucket, c, inside)
        is_refused(c, 'latest', INSIDE)
        restore(c, before)
    equal(digest(s), data)


def fill_unevenly(c, prefix):
    """One partition alone exceeds what a full node may convert at once."""
    noise = random.Random(1)
    c.pipeline([('SET', '%s{big}%d' % (prefix, i), noise.randbytes(20000)) for i in range(200)])
    c.pipeline([('RPUSH', '%slist:%d' % (kind, i), 'a', 'b') for i in range(150) for kind in ('', 'h:')])


def rewind_cluster(t, await_archive, prefix, *args):
    bucket = Bucket(t, '--durable', '--archive-lease', '3s')
    with Cluster(t, 3, [*bucket.args, *args]) as cluster:
        s = cluster.nodes[cluster.settle() or 1]
        c = s.conn()
        fill_unevenly(c, prefix)
        c('FUNCTION', 'LOAD', library('early'))
        for node in cluster.nodes:
            cluster.call(node, 'INCRBY', 'counter', node)
        data = cluster.wait_equal()
        await_archive(cluster)
        before = moment(s)
        c('FUNCTION', 'FLUSH')
        c('RPUSH', 'list:1', 'late')
        c('SET', 'h:late', 1)
        await_archive(cluster)
        # Without free memory it needs many passes, and then finds that the data does not fit.
        c('CONFIG', 'SET', 'maxmemory', 1 << 20)
        is_refused(c, before, 'maxmemory')
        equal(status(c)['total_keys'], len(data))
        c('CONFIG', 'SET', 'maxmemory', 0)
        cluster.settle()
        restore(c, before)
        cluster.settle()
        true(cluster.wait_equal() == data, 'all nodes have the earlier data')
        equal(c('FCALL', 'early', 0), 7)
        await_archive(cluster)
        true(contents(bucket.node('--archive-read-only', 'yes')) == data, 'so has the archive')
        load_a_part(c)
        inside = '%.3f' % time.time()
        c('CLIENT', 'UNPAUSE')
        rests_in(c, 'done')
        await_archive(cluster)
        expect_inside(bucket, c, inside)


@suite.test
def a_consistent_cluster_goes_back(t):
    rewind_cluster(t, shipped_by, 'h:', '--topology', 'consistent')


@suite.test
def shares_and_their_home_keys_are_joined(t):
    rewind_cluster(t, archived, '', '--topology', 'partitioned', '--cluster-home-keys', 'h:*')


@suite.test
def a_share_from_before_a_load_counts_only_until_then(t):
    bucket = Bucket(t, '--durable', '--archive-lease', '1s')
    with Cluster(t, 2, [*bucket.args, '--cluster-replication-factor', 1]) as cluster:
        s = cluster.nodes[2]
        c = s.conn()
        c.pipeline([('SET', 'old:%d' % i, 1) for i in range(50)])
        archived(cluster)
        before = moment(s)
        cluster.lose(1)
        wait_until(lambda: c.call('CLUSTER FORGET 1')[0] == '+', 60, 'node 1 is forgotten')
        cluster.settle()
        load(c, rdb_file(rdb_strings(7)))
        archived(cluster)
        after = moment(s)
        wait_until(lambda: bucket.verify('--restore-at', after)[0] == 0, 60, 'the archive knows that it has left', 0.5)
        equal([stage(c, when)['total_keys'] for when in (before, after)], [50, 7])
        equal(len(contents(bucket.node('--archive-read-only', 'yes', '--restore-at', after))), 7)


@suite.test
def a_share_that_ends_before_a_load_is_not_mixed_with_later_ones(t):
    bucket = Bucket(t, '--durable', '--archive-lease', '1s')
    with Cluster(t, 2, [*bucket.args, '--cluster-replication-factor', 1]) as cluster:
        archived(cluster)
        cluster.nodes[2].args += ['--archive-read-only', 'yes']
        cluster.restart(2)
        c = cluster.nodes[1].conn()
        load(c, rdb_file(rdb_strings(50)))
        archived(cluster, [1])
        is_refused(c, 'latest', 'some shares end before a LOAD')
        refuses(bucket.node('--archive-read-only', 'yes', start=False), 'some shares end before a LOAD')


if __name__ == '__main__':
    suite.main()
