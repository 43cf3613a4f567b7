#!/usr/bin/python3
"""Backups of a cluster with a replication factor, home keys and a witness: a file that has only a share says so, and
the manual's steps lose no key. The commands of those steps are read from the manual."""
import contextlib
import glob
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
sys.path.insert(1, os.path.join(os.path.dirname(sys.path[0]), 'docs'))
import manual  # noqa: E402
from archive_shares_test import archived, contents, new_bucket  # noqa: E402
from cluster import Cluster, at_once  # noqa: E402
from harness import Skip, Suite, equal, reference, true, wait_until  # noqa: E402
import suite_paths  # noqa: E402, F401
from home_moves_test import change, wait_patterns  # noqa: E402
from homes import wait_voters  # noqa: E402
from placement_test import call, fill, local_keys, number, set_factor, wait_placed  # noqa: E402
from restart_test import end, heal  # noqa: E402
from server import PATIENCE_S  # noqa: E402
from shared_config_test import QUICK, Configured  # noqa: E402

HOLDERS, WITNESS = (1, 2, 3), 4
WARNING, MARK = b"only one node's share", b'weft-share'
LIBRARY = "#!lua name=kept\nredis.register_function('kept', function() return 7 end)"
GOING_BACK = manual.block('docs/upgrades.md', 'weft-server /etc/weft/weft.conf --export').text

suite = Suite('backup')


@contextlib.contextmanager
def filled(t, factor, *args):
    """Its `data` is what it holds, and `backup` an empty directory. No file has its factor or its patterns."""
    with Configured(t, 4, [*QUICK, *args], first=3) as cluster, tempfile.TemporaryDirectory() as cluster.backup:
        cluster.add(WITNESS, '--cluster-witness', 'yes')
        cluster.wait_linked()
        set_factor(cluster, 1, factor)
        change(cluster, 2, 'l1*')
        wait_placed(cluster, factor)
        fill(cluster, 1)
        call(cluster, 1, 'FUNCTION', 'LOAD', LIBRARY)
        cluster.data = cluster.wait_equal()
        wait_voters(cluster)
        cluster.wait_stable()
        yield cluster


def stop_all(cluster):
    for s in cluster.nodes.values():
        end(s, True)
    heal(cluster)


def start_all(cluster):
    at_once(lambda s: s.start(), cluster.nodes.values())
    cluster.wait_linked()


def expect_restored(cluster, factor):
    wait_placed(cluster, factor)
    wait_patterns(cluster, 'l1*')
    wait_voters(cluster)
    wait_until(lambda: call(cluster, 1, 'DBSIZE') == len(cluster.data), 60, 'each key is there once')
    true(cluster.wait_equal() == cluster.data, 'the data is the same')
    equal(call(cluster, 2, 'FCALL', 'kept', 0), 7)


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
def files_of_a_share_say_so(t):
    with filled(t, 2) as cluster:
        files = {node: save_rdb(s) for node, s in cluster.nodes.items()}
        keys = local_keys(cluster, 1)
        for node, s in cluster.nodes.items():
            true(MARK in files[node].read_bytes() and WARNING in s.log(), 'save-rdb on node %d' % node)
            kind, text = s.conn().call('SYNC')
            true(kind == '-' and b'only a part' in text, text)
        stop_all(cluster)
        for s in cluster.nodes[1], cluster.nodes[WITNESS]:
            expect_export(s, True, *s.command()[1:])
            expect_export(s, True, '--dir', s.dir, '--logfile', os.devnull)
            os.remove(s.dir + '/weft-data/share')  # as release 0.2.0 leaves its directory
            expect_export(s, True, *s.command()[1:])
        one = cluster.nodes[1]
        expect_export(one, True, '--dir', one.dir)
        equal(expect_export(one, True, '--import', files[1]).count(MARK), 1)
        imported = t.start(['--import', files[1]])
        true(0 < keys < len(cluster.data), 'it is a share')
        equal((imported.conn()('DBSIZE'), imported.log().count(WARNING)), (keys, 1))

        alone = t.start(start=False)
        shutil.copytree(one.dir + '/weft-data', alone.dir + '/weft-data')
        true(WARNING in alone.start().log(), 'a start without the cluster')
        alone.conn()('SAVE')
        end(alone, True)
        expect_export(alone, False, '--dir', alone.dir)  # the data is its own now


@suite.test
def a_save_without_persistence_says_so(t):
    with Cluster(t, 2, [*QUICK, '--save', '']) as cluster:
        set_factor(cluster, 1, 1)
        wait_placed(cluster, 1)
        fill(cluster, 1)
        call(cluster, 1, 'SAVE')
        expect_export(cluster.nodes[1], True, '--dir', cluster.nodes[1].dir)


@suite.test
def redis_loads_a_share(t):
    with Cluster(t, 2, [*QUICK, '--cluster-replication-factor', 1]) as cluster:
        wait_placed(cluster, 1)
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
        wait_placed(cluster, 3)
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
        wait_placed(cluster, 1)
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
        wait_placed(cluster, 1)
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

def commands(page, heading):
    """The first block of commands under that heading."""
    page = 'docs/' + page
    return next(block.text for block in manual.parse(page, manual.read(page)) if block.heading == heading)


def follow(cluster, node, script):
    """Runs the commands on a node's machine. One that starts a server only sets the options of the next start."""
    if not shutil.which('redis-cli'):
        raise Skip('redis-cli is not installed')
    s = cluster.nodes[node]
    for name, value in (('/etc/weft/weft.conf', s.config), ('/var/lib/weft', s.dir), ('/backup', cluster.backup),
                        ('$ID', str(node)), ('redis-cli', 'redis-cli -p %d' % s.port)):
        script = script.replace(name, value)
    if start := re.search(r'(?m)^weft-server \S+ (--import \S+)\n', script):
        script = script.replace(start[0], '')
        s.args += [] if node == WITNESS else start[1].split()
    script = script.replace('weft-server ' + s.config, shlex.join(s.command()))
    done = subprocess.run(['sh', '-ec', script], capture_output=True, timeout=PATIENCE_S)
    equal(done.returncode, 0, script + (done.stdout + done.stderr).decode())


def spoil(cluster):
    call(cluster, 1, 'FLUSHALL')
    call(cluster, 1, 'FUNCTION', 'FLUSH')
    call(cluster, 1, 'SET', 'later', 1)
    cluster.wait_equal()


def restore_rdb_files(cluster, factor):
    for node in cluster.nodes:
        follow(cluster, node, commands('persistence.md', 'Restore RDB files'))
    start_all(cluster)
    wait_placed(cluster, factor)
    for node in HOLDERS:
        equal(cluster.nodes[node].args[-2], '--import')
        del cluster.nodes[node].args[-2:]
        cluster.restart(node)
        wait_voters(cluster)
    expect_restored(cluster, factor)


@suite.test
def directories_are_backed_up_and_restored(t):
    with filled(t, 1, '--durable') as cluster:
        for node, s in cluster.nodes.items():
            end(s, True)
            follow(cluster, node, commands('persistence.md', 'Back up the directories'))
            s.start()
            cluster.wait_linked()
            wait_voters(cluster)
        spoil(cluster)
        stop_all(cluster)
        for node in cluster.nodes:
            follow(cluster, node, commands('persistence.md', 'Restore the directories'))
        start_all(cluster)
        expect_restored(cluster, 1)


@suite.test
def rdb_files_are_backed_up_and_restored(t):
    with filled(t, 2, '--save', '3600 1') as cluster:
        for node in HOLDERS:
            follow(cluster, node, commands('persistence.md', 'Back up RDB files'))
        spoil(cluster)
        stop_all(cluster)
        restore_rdb_files(cluster, 2)


def go_back(t, older_server):
    with filled(t, 1, '--durable') as cluster:
        cluster.rewrite()
        stop_all(cluster)
        for node in HOLDERS:
            follow(cluster, node, GOING_BACK)
        for s in cluster.nodes.values():
            s.binary = os.path.abspath(older_server)
        restore_rdb_files(cluster, 1)


@suite.test
def exports_take_a_cluster_back(t):
    go_back(t, t.options.server)


if __name__ == '__main__':
    suite.main()
