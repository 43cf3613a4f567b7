#!/usr/bin/python3
"""The archive never overrides a file that a cluster member imports (src/persist/archive/import.c)."""
import os
import shutil
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from archives import Bucket, archived, lose_all, member, refuses, says, shipped, shipped_by, spawn  # noqa: E402
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, wait_until  # noqa: E402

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
    """Returns the bucket, and the member that has written it and is stopped."""
    bucket = Bucket(t, '--archive-lease', '400ms')
    writer = member(t, 1, *bucket.args)
    fill(writer, 'spoilt')
    shipped(writer)
    writer.stop(keeps_dir=True)
    return bucket, writer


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
def only_the_last_writer_needs_no_take_over(t):
    bucket, writer = spoilt_archive(t)
    before, backup = bucket.contents(), make_backup(t)
    refuses(member(t, 1, *bucket.args, '--import', backup, start=False), 'would override the import')
    equal(bucket.contents(), before)
    writer.args += ['--import', backup]
    shipped(writer.start())
    equal(values(bucket.node('--archive-read-only', 'yes')), {(b'good',)})


@suite.test
def a_restoring_member_does_not_pass_for_a_running_cluster(t):
    bucket, _ = spoilt_archive(t)
    importer = spawn(member(t, 1, *bucket.args, '--archive-lease', '8s', '--import', make_backup(t), start=False))
    says(importer, b'Waiting up to')
    member(t, 2, *bucket.args)
    says(importer, b'another member is restoring it')
    equal(importer.process.wait(), 1)
    importer.process = None


@suite.test
def an_import_still_adds_keys_to_a_running_cluster(t):
    bucket = Bucket(t, '--archive-lease', '2s')
    writer = member(t, 1, *bucket.args)
    writer.conn()('RPUSH', KEYS[0], 'own')
    shipped(writer)
    member(t, 2, *bucket.args, '--import', make_backup(t), seeds=[writer])
    wait_until(lambda: values(writer) == {(b'own',), (b'good',)}, 60, 'the cluster has the keys')


if __name__ == '__main__':
    suite.main()
