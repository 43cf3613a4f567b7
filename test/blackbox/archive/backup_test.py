#!/usr/bin/python3
"""Backups of a cluster with a replication factor, home keys and a witness: a file that has only a share says so, and
the manual's steps lose no key. The commands of those steps are read from the manual."""
import glob
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from archives import archived, contents, new_bucket, refuses  # noqa: E402
from backups import (HOLDERS, RESTORING, WITNESS, commands, expect_restored, filled, follow, go_back,  # noqa: E402
                     restore_rdb_files, start_all, stop_all)
from cluster import QUICK, Cluster, end, number  # noqa: E402
from harness import Suite, equal, reference, true, wait_until  # noqa: E402
from placement import fill, local_keys, set_factor  # noqa: E402
from server import PATIENCE_S  # noqa: E402

WARNING, MARK = b"only one node's share", b'weft-share'
ANYWAY = '--repair', 'yes'

suite = Suite('backup')


def export(s, *args):
    """Returns what it prints, and the file."""
    with tempfile.TemporaryDirectory() as directory:
        path = pathlib.Path(directory, 'export.rdb')
        done = subprocess.run([s.binary, *map(str, args), '--export', path], cwd=directory, timeout=PATIENCE_S,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        equal(done.returncode, 0, done.stdout.decode())
        return done.stdout, path.read_bytes()


def expect_export(s, is_share, *args):
    output, file = export(s, *args)
    equal((WARNING in output, MARK in file), (is_share, is_share), output.decode())
    return file


def save_rdb(s):
    with s.conn() as c:
        c('CONFIG', 'SET', 'save-rdb', 'yes')
        wait_until(lambda: c.call('SAVE')[0] == '+', 60, 'it saves')
    return pathlib.Path(s.dir, 'weft-data', 'weft.rdb')


# -- a share says so

@suite.test
def files_of_a_share_say_so_and_never_pass_for_all_data(t):
    with filled(t, 2) as cluster:
        files = {node: save_rdb(s) for node, s in cluster.nodes.items()}
        keys = local_keys(cluster, 1)
        for node, s in cluster.nodes.items():
            true(MARK in files[node].read_bytes() and WARNING in s.log(), 'save-rdb on node %d' % node)
            kind, text = s.conn().call('PSYNC', '?', -1)
            true(kind == '-' and b'only a part' in text, text)
        stop_all(cluster)
        for s in cluster.nodes[1], cluster.nodes[WITNESS]:
            expect_export(s, True, *s.command()[1:])
            expect_export(s, True, '--dir', s.dir, '--logfile', os.devnull)
            os.remove(s.dir + '/weft-data/share')  # as release 0.2.0 leaves its directory
            expect_export(s, True, *s.command()[1:])
        one = cluster.nodes[1]
        expect_export(one, True, '--dir', one.dir)
        equal(expect_export(one, True, '--import', files[1], *ANYWAY).count(MARK), 1)
        refuses(t.start(['--import', files[1]], start=False), 'of 256 partitions are missing')
        true(0 < keys < len(cluster.data), 'it is a share')
        equal(t.start(['--import', files[1], *ANYWAY]).conn()('DBSIZE'), keys)
        true(contents(t.start(['--import', files[1], files[3]])) == cluster.data, 'two shares have all keys')
        expect_export(one, False, '--import', files[2], files[1])

        alone = t.start(['--topology', 'single'], start=False)
        shutil.copytree(one.dir + '/weft-data', alone.dir + '/weft-data')
        refuses(alone, "only one member's share")
        alone.args += ANYWAY
        equal(alone.start().conn()('DBSIZE'), keys)
        alone.conn()('SAVE')
        end(alone, True)
        expect_export(alone, False, '--dir', alone.dir)  # the data is its own now


@suite.test
def a_save_without_persistence_says_so(t):
    with Cluster(t, 2, [*QUICK, '--save', '']) as cluster:
        set_factor(cluster, 1, 1)
        cluster.settle(copies=1)
        fill(cluster, 1)
        cluster.call(1, 'SAVE')
        expect_export(cluster.nodes[1], True, '--dir', cluster.nodes[1].dir)


@suite.test
def redis_loads_a_share(t):
    with Cluster(t, 2, [*QUICK, '--cluster-replication-factor', 1]) as cluster:
        cluster.settle(copies=1)
        fill(cluster, 1)
        file = save_rdb(cluster.nodes[1])
        true(MARK in file.read_bytes(), 'it is marked')
        redis = t.start(['--dir', file.parent, '--dbfilename', file.name], binary=reference().binary)
        equal(redis.conn()('DBSIZE'), local_keys(cluster, 1))


@suite.test
def files_with_all_keys_do_not(t):
    """Beside a witness, and after the cluster has had a smaller factor."""
    with filled(t, 1) as cluster:
        set_factor(cluster, 1, 3)
        cluster.settle(copies=3)
        one = cluster.nodes[1]
        file = save_rdb(one)
        true(MARK not in file.read_bytes() and WARNING not in one.log(), 'save-rdb')
        stop_all(cluster)
        expect_export(one, False, *one.command()[1:])
        expect_export(one, False, '--dir', one.dir)
        imported = t.start(['--import', file])
        true(contents(imported) == cluster.data and WARNING not in imported.log(), 'the import')


@suite.test
def a_share_stays_one_until_the_rest_has_arrived(t):
    with Cluster(t, 2, [*QUICK, '--durable', '--cluster-replication-factor', 1]) as cluster:
        cluster.settle(copies=1)
        fill(cluster, 1)
        one = cluster.nodes[1]
        cluster.nodes[2].kill()
        wait_until(lambda: cluster.peer(1, 2)['link'] != 'up', 60, 'the link is down')
        set_factor(cluster, 1, 'all')
        wait_until(lambda: number(cluster, 1, 'replication_factor') == 0, 60, 'the factor is all')
        end(one, True)
        expect_export(one, True, *one.command()[1:])


@suite.test
def an_archive_gives_all_keys_or_says_so(t):
    bucket = new_bucket(t)
    with filled(t, 1, *bucket.args) as cluster:
        archived(cluster)
        one = cluster.nodes[1]
        one.restart(without_data=True)  # it restores only its own share
        cluster.settle(copies=1)
        stop_all(cluster)
        expect_export(one, True, *one.command()[1:])

        whole = bucket.node('--archive-read-only', 'yes')
        true(contents(whole) == cluster.data and WARNING not in whole.log(), 'all shares are joined')
        end(whole, True)
        expect_export(whole, False, '--dir', whole.dir)

        share = glob.glob(bucket.path + '/shares/*-01')[0]
        part = t.start(['--archive-url', 'file://' + share, '--archive-read-only', 'yes'], start=False)
        part.launch()
        equal(part.process.wait(PATIENCE_S), 1, 'one share is no archive')
        part.kill()


# -- the manual's steps

def spoil(cluster):
    cluster.call(1, 'FLUSHALL')
    cluster.call(1, 'FUNCTION', 'FLUSH')
    cluster.call(1, 'SET', 'later', 1)
    cluster.wait_equal()


@suite.test
def directories_are_backed_up_and_restored(t):
    with filled(t, 1, '--durable') as cluster:
        for node, s in cluster.nodes.items():
            end(s, True)
            follow(cluster, node, commands('reference/procedures.md', 'Back up the directories'))
            s.start()
            cluster.settle()
        spoil(cluster)
        stop_all(cluster)
        for node in cluster.nodes:
            follow(cluster, node, commands(RESTORING, 'From the directories of all members'))
        start_all(cluster)
        expect_restored(cluster, 1)


@suite.test
def rdb_files_are_backed_up_and_restored(t):
    with filled(t, 2, '--save', '3600 1') as cluster:
        for node in HOLDERS:
            follow(cluster, node, commands('reference/procedures.md', 'Back up RDB files'))
        spoil(cluster)
        stop_all(cluster)
        restore_rdb_files(cluster, 2)


@suite.test
def exports_take_a_cluster_back(t):
    go_back(t, t.options.server)


if __name__ == '__main__':
    suite.main()
