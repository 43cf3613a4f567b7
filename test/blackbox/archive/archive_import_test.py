#!/usr/bin/python3
"""The archive never overrides a file that a cluster member imports, and remembers the options that have replaced its
data (src/persist/archive/lead.c)."""
import os
import shutil
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from archives import Bucket, archived, lose_all, member, moment, refuses, says, shipped, shipped_by  # noqa: E402
from cluster import Cluster, at_once  # noqa: E402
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


def forget_disk(s):
    s.kill()
    shutil.rmtree(os.path.join(s.dir, 'weft-data'))
    os.truncate(s.log_path, 0)
    return s


@suite.test
def a_server_on_a_new_disk_repeats_neither_an_import_nor_a_restore(t):
    bucket, backup = Bucket(t, '--durable'), make_backup(t)
    s = bucket.node('--import', backup, '--archive-take-over', 'yes')
    fill(s, 'later')
    shipped(s)
    at = moment(s)
    for path in backup, shutil.copy(backup, backup + '.copy'):
        s.args[s.args.index('--import') + 1] = path
        says(forget_disk(s).start(), b'Ignoring `import`, which has already acted on the archive')
        equal(values(s.restart()), {(b'good', b'later')})
    fill(s, 'mistake')
    shipped(s)
    forget_disk(s).args[s.args.index('--import') + 1] = backup
    with open(backup, 'ab') as file:
        file.write(b'changed')
    refuses(s, 'has changed since it replaced the archive')
    os.remove(backup)
    equal(values(s.start()), {(b'good', b'later', b'mistake')}, 'the file is gone')
    s.stop()

    s = bucket.node('--restore-at', at)
    fill(s, 'since')
    shipped(s)
    equal(values(forget_disk(s).start()), {(b'good', b'later', b'since')})
    s.stop()
    equal(values(bucket.node('--archive-read-only', 'yes', '--restore-at', at)), {(b'good', b'later')})


def lose_disks_of_importers(t, await_archive, *args):
    bucket = Bucket(t, '--archive-lease', '1s')
    options = '--import', make_backup(t), '--archive-take-over', 'yes'
    with Cluster(t, 2, [*bucket.args, '--durable', *args], each=lambda node: options * (node == 1)) as cluster:
        for nodes, wanted in ([1], (b'good', b'later')), ([1, 2], (b'good', b'later', b'later')):
            fill(cluster.nodes[1], 'later')
            cluster.wait_equal()
            await_archive(cluster)
            at_once(lambda s: s.start(), [forget_disk(cluster.nodes[node]) for node in nodes])
            cluster.settle()
            equal([values(s) for s in cluster.nodes.values()], [{wanted}] * 2)


@suite.test
def a_member_on_a_new_disk_does_not_repeat_its_import(t):
    lose_disks_of_importers(t, shipped_by)


@suite.test
def nor_does_one_with_a_share(t):
    lose_disks_of_importers(t, archived, '--cluster-replication-factor', 1)


@suite.test
def members_on_new_disks_do_not_repeat_their_restore(t):
    bucket = Bucket(t, '--archive-lease', '1s')
    with Cluster(t, 2, [*bucket.args, '--durable']) as cluster:
        fill(cluster.nodes[1], 'good')
        cluster.wait_equal()
        shipped_by(cluster)
        at = moment(cluster.nodes[1])
        for s in cluster.nodes.values():
            s.args += ['--restore-at', at]
        for value in 'mistake', 'since':
            fill(cluster.nodes[1], value)
            cluster.wait_equal()
            shipped_by(cluster)
            at_once(lambda s: s.start(), [forget_disk(s) for s in cluster.nodes.values()])
            cluster.settle()
        equal(values(cluster.nodes[2]), {(b'good', b'since')})


@suite.test
def an_import_that_cannot_be_read_leaves_the_archive_alone(t):
    bucket = spoilt_archive(t)
    before = bucket.contents()
    refuses(member(t, 1, *bucket.args, '--import', 'missing.rdb', '--archive-take-over', 'yes', start=False),
            'cannot be read, so the archive stays as it is')
    equal(bucket.contents(), before)


if __name__ == '__main__':
    suite.main()
