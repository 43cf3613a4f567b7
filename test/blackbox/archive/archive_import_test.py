#!/usr/bin/python3
"""The archive never overrides a file that a cluster member imports (src/persist/archive/lead.c)."""
import os
import shutil
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from archives import Bucket, archived, lose_all, member, refuses, shipped, shipped_by  # noqa: E402
from cluster import Cluster  # noqa: E402
from harness import Suite, equal  # noqa: E402

suite = Suite('archive and imports')
KEYS = ['k%d' % i for i in range(20)]


def fill(server, value):
    server.conn().pipeline([('RPUSH', key, value) for key in KEYS])


def values(server):
    with server.conn() as c:
        return {tuple(c('LRANGE', key, 0, -1)) for key in KEYS}


def make_backup(t):
    source = t.start(['--save-rdb', 'yes'])
    fill(source, 'good')
    source.conn()('SAVE')
    return shutil.copy(os.path.join(source.dir, 'weft-data', 'weft.rdb'), source.dir)


def spoilt_archive(t):
    bucket = Bucket(t, '--archive-lease', '400ms')
    writer = member(t, 1, *bucket.args)
    fill(writer, 'spoilt')
    shipped(writer)
    writer.stop(keeps_dir=True)
    return bucket


def take_over(t, await_archive, *args):
    bucket = Bucket(t, '--archive-lease', '1s')
    args = [*bucket.args, '--durable', '--cluster-start-wait-ms', 600000, *args]
    with Cluster(t, 2, args) as cluster:
        fill(cluster.nodes[1], 'spoilt')
        cluster.wait_equal()
        await_archive(cluster)
        lose_all(cluster)
        cluster.add(1, '--import', make_backup(t), '--archive-take-over', 'yes', awaits_data=False)
        cluster.add(2)
        equal(values(cluster.nodes[2]), {(b'good',)})
        await_archive(cluster)
        equal(values(bucket.node('--archive-read-only', 'yes')), {(b'good',)})


@suite.test
def empty_members_get_the_import_that_takes_the_archive_over(t):
    take_over(t, shipped_by, '--cluster-home-keys', 'k1*')


@suite.test
def they_do_not_restore_their_shares_either(t):
    take_over(t, archived, '--cluster-replication-factor', 1)


@suite.test
def named_members_found_their_cluster_again_around_the_import(t):
    take_over(t, shipped_by, '--cluster-name', 'shop', '--cluster-start-wait-ms', 500)


@suite.test
def an_import_needs_to_take_an_archive_with_data_over(t):
    bucket = spoilt_archive(t)
    before, backup = bucket.contents(), make_backup(t)
    refuses(member(t, 1, *bucket.args, '--import', backup, start=False), 'add `--archive-take-over yes`')
    equal(bucket.contents(), before)


if __name__ == '__main__':
    suite.main()
