#!/usr/bin/python3
"""What release 0.1.0 stored (0.1.0/*.tar.xz) opens with every key, value, expiry time and pending entry.

    test/released/stored_test.py [--server PATH] [name ...]
"""
import os
import subprocess
import tempfile

import stored
import server as servers
from cluster import Cluster
from harness import Suite, equal, wait_until

SHARES = '../version-3/shares'  # written by record_dotted.py, not by 0.1.0

suite = Suite('data of release 0.1.0')
DURABLE = ['--appendonly', 'yes']


def start_on(t, fixture, args, shards):
    s = t.start(args, shards=shards, start=False)
    stored.unpack(fixture, s.dir)
    return s.start()


def assert_keeps(server, name):
    """Also after new data was appended to the old, and after this build has written it all again."""
    stored.assert_holds(server, name)
    for command in ('SET added 1', 'SAVE'):
        with server.conn() as c:
            wait_until(lambda: c.call(*command.split())[0] == '+', 10, command)
        server.restart()
        with server.conn() as c:
            equal(c('DEL', 'added'), int(command != 'SAVE'))
        stored.assert_holds(server, name)


def archive_flags(fixture, directory):
    return ['--archive-url', 'file://%s/bucket' % stored.unpack(fixture, directory)]


@suite.test
def snapshot(t):
    for shards in (1, 3):
        stored.assert_holds(start_on(t, 'snapshot', ['--save', '3600 1'], shards), 'snapshot')


@suite.test
def rdb_file(t):
    """The file that `save-rdb yes` writes, restored from a backup as dump.rdb."""
    s = t.start(start=False)
    with tempfile.TemporaryDirectory(dir=s.dir) as directory:
        os.rename(stored.unpack('snapshot', directory) + '/weft-data/weft.rdb', s.dir + '/dump.rdb')
    stored.assert_holds(s.start(), 'snapshot')


@suite.test
def wal(t):
    assert_keeps(start_on(t, 'wal', DURABLE, 3), 'wal')


@suite.test
def snapshot_and_wal(t):
    assert_keeps(start_on(t, 'node', DURABLE, 1), 'node')


@suite.test
def archives_are_restored(t):
    for fixture, name in (('node-archive', 'node'), ('cluster-archive', 'cluster-archive'), (SHARES, SHARES)):
        with tempfile.TemporaryDirectory() as directory:
            s = t.start(archive_flags(fixture, directory), shards=2)
            stored.assert_holds(s, name)
            s.stop()


@suite.test
def a_node_goes_on_with_its_archive(t):
    with tempfile.TemporaryDirectory() as directory:
        s = start_on(t, 'node', DURABLE + archive_flags('node-archive', directory), 2)
        wait_until(lambda: s.info()['archive_state'] == 'shipping', 10, 'the node writes the archive')
        with s.conn() as c:
            c('SET', 'added', 1)
        with s.restart(without_data=True).conn() as c:
            equal(c('DEL', 'added'), 1)
        stored.assert_holds(s, 'node')
        s.stop()


@suite.test
def an_earlier_time_is_restored(t):
    with tempfile.TemporaryDirectory() as directory, open(stored.FIXTURES + '/node-earlier.time') as file:
        flags = archive_flags('node-archive', directory) + ['--archive-read-only', 'yes']
        s = t.start(flags + ['--restore-at', file.read().strip()], shards=2)
        stored.assert_holds(s, 'node-earlier')
        s.stop()


@suite.test
def archives_are_verified(t):
    for fixture in ('node-archive', 'cluster-archive', SHARES):
        with tempfile.TemporaryDirectory() as directory:
            done = subprocess.run([os.path.abspath(t.options.server), *archive_flags(fixture, directory),
                                   '--verify-archive'], cwd=directory, capture_output=True, text=True,
                                  timeout=servers.PATIENCE_S)
            equal(done.returncode, 0, done.stdout + done.stderr)


@suite.test
def dotted_files_open_with_and_without_a_cluster(t):
    """Written by record_dotted.py, not by 0.1.0."""
    name, port = '../version-3/member', servers.free_port()
    for flags in ([], ['--cluster-node-id', 2, '--cluster-port', port, '--cluster-seeds', f'127.0.0.1:{port}',
                       '--cluster-secret', 'shared', '--cluster-start-wait-ms', 0]):
        assert_keeps(start_on(t, name, DURABLE + flags, 3), name)


@suite.test
def home_keys_open_with_and_without_a_cluster(t):
    """Written by record_dotted.py, not by 0.1.0."""
    name, port = '../version-3/home', servers.free_port()
    assert_keeps(start_on(t, name, DURABLE, 3), name)
    s = t.start(DURABLE + ['--cluster-node-id', 9, '--cluster-port', port, '--cluster-secret', 'shared',
                           '--cluster-home-keys', '*', '--cluster-start-wait-ms', 0], shards=2, start=False)
    os.remove(stored.unpack(name, s.dir) + '/weft-data/members')
    s.start()
    wait_until(lambda: s.info()['cluster_home'] == '9', 60, 'it is the home')
    stored.assert_holds(s, name)


@suite.test
def source_records_open(t):
    """Written by record_sources.py, not by 0.1.0."""
    with start_on(t, '../version-4/libraries', DURABLE, 3).conn() as c:
        equal({library[1]: c('FCALL', library[1], 0) for library in c('FUNCTION', 'LIST')},
              {b'saved': 1, b'replaced': 2, b'logged': 3})


@suite.test
def a_member_starts_alone(t):
    for number in (1, 2):
        port = servers.free_port()
        flags = ['--cluster-node-id', number, '--cluster-port', port, '--cluster-seeds', f'127.0.0.1:{port}',
                 '--cluster-secret', 'shared']
        stored.assert_holds(start_on(t, f'member-{number}', DURABLE + flags, 2), f'member-{number}')


@suite.test
def members_merge_what_only_their_own_wal_has(t):
    class Restarted(Cluster):
        def add(self, node, *args, **how):
            s = super().add(node, *args, start=False, **how)
            stored.unpack(f'member-{node}', s.dir)
            return s.start()

    for _ in range(5):  # how the second member learns that the first has finished differs from run to run
        with Restarted(t, 2, DURABLE + ['--shards', 2]) as cluster:
            wait_until(lambda: any(int(cluster.info(n)['cluster_returned_changes']) for n in (1, 2)), 20, 'the rejoin')
            cluster.wait_equal()
            for s in cluster.nodes.values():
                stored.assert_holds(s, 'members-merged')
        t.stop_all()


if __name__ == '__main__':
    suite.main()
