#!/usr/bin/python3
"""What each release stored (VERSION/*.tar.xz) opens with every key, value, expiry time, pending entry and library.

    test/released/stored_test.py [--server PATH] [name ...]
"""
import os
import pathlib
import subprocess
import tempfile

import stored
import server as servers
from cluster import Cluster, member_args, restart_all
from harness import Suite, equal, wait_until
from homes import wait_patterns, wait_voters
from placement import wait_placed

suite = Suite('data of releases')
DURABLE = ['--appendonly', 'yes']
SHARES = 'version-3/shares'  # written by record_dotted.py, not by a release


def beside(fixture, name):
    return os.path.join(os.path.dirname(fixture), name)


def archives():
    """Each with the name of its contents."""
    return [(SHARES, SHARES), *((fixture, fixture) for fixture in stored.having('cluster-archive')),
            *((fixture, fixture.removesuffix('-archive'))
              for fixture in stored.having('node-archive') + stored.having('factor-archive'))]


def restarted(t, size, prefix):
    """Node N starts with the files of the fixture PREFIX-N, and with PREFIX.conf if there is one."""
    def prepare(node, s):
        config = pathlib.Path(stored.HERE, prefix + '.conf')
        s.config = str(config) if config.exists() else None
        stored.unpack(f'{prefix}-{node}', s.dir)
    return Cluster(t, size, DURABLE + ['--shards', 2], prepare=prepare)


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
    for fixture in stored.having('snapshot'):
        for shards in (1, 3):
            stored.assert_holds(start_on(t, fixture, ['--save', '3600 1'], shards), fixture)


@suite.test
def rdb_file(t):
    """The file that `save-rdb yes` writes, restored from a backup as dump.rdb."""
    for fixture in stored.having('snapshot'):
        s = t.start(start=False)
        with tempfile.TemporaryDirectory(dir=s.dir) as directory:
            os.rename(stored.unpack(fixture, directory) + '/weft-data/weft.rdb', s.dir + '/dump.rdb')
        stored.assert_holds(s.start(), fixture)


@suite.test
def wal(t):
    for fixture in stored.having('wal'):
        assert_keeps(start_on(t, fixture, DURABLE, 3), fixture)


@suite.test
def snapshot_and_wal(t):
    for fixture in stored.having('node'):
        assert_keeps(start_on(t, fixture, DURABLE, 1), fixture)


@suite.test
def archives_are_restored(t):
    for fixture, name in archives():
        with tempfile.TemporaryDirectory() as directory:
            s = t.start(archive_flags(fixture, directory), shards=2)
            stored.assert_holds(s, name)
            s.stop()


@suite.test
def a_node_goes_on_with_its_archive(t):
    for fixture in stored.having('node'):
        with tempfile.TemporaryDirectory() as directory:
            s = start_on(t, fixture, DURABLE + archive_flags(fixture + '-archive', directory), 2)
            wait_until(lambda: s.info()['archive_state'] == 'shipping', 10, 'the node writes the archive')
            with s.conn() as c:
                c('SET', 'added', 1)
            with s.restart(without_data=True).conn() as c:
                equal(c('DEL', 'added'), 1)
            stored.assert_holds(s, fixture)
            s.stop()


@suite.test
def an_earlier_time_is_restored(t):
    for fixture in stored.having('node-archive'):
        earlier = beside(fixture, 'node-earlier')
        with tempfile.TemporaryDirectory() as directory, open(f'{stored.HERE}/{earlier}.time') as file:
            flags = archive_flags(fixture, directory) + ['--archive-read-only', 'yes']
            s = t.start(flags + ['--restore-at', file.read().strip()], shards=2)
            stored.assert_holds(s, earlier)
            s.stop()


@suite.test
def archives_are_verified(t):
    for fixture, _ in archives():
        with tempfile.TemporaryDirectory() as directory:
            done = subprocess.run([os.path.abspath(t.options.server), *archive_flags(fixture, directory),
                                   '--verify-archive'], cwd=directory, capture_output=True, text=True,
                                  timeout=servers.PATIENCE_S)
            equal(done.returncode, 0, done.stdout + done.stderr)


@suite.test
def dotted_files_open_with_and_without_a_cluster(t):
    """Written by record_dotted.py, not by a release."""
    name, port = 'version-3/member', servers.free_port()
    for flags in ([], [*member_args(2, port, [port], bind=None), '--cluster-start-wait-ms', 0]):
        assert_keeps(start_on(t, name, DURABLE + flags, 3), name)


@suite.test
def home_keys_open_with_and_without_a_cluster(t):
    """Written by record_dotted.py, not by a release."""
    name, port = 'version-3/home', servers.free_port()
    assert_keeps(start_on(t, name, DURABLE, 3), name)
    s = t.start(DURABLE + [*member_args(9, port, bind=None),
                           '--cluster-home-keys', '*', '--cluster-start-wait-ms', 0], shards=2, start=False)
    os.remove(stored.unpack(name, s.dir) + '/weft-data/members')
    s.start()
    wait_until(lambda: s.info()['cluster_home'] == '9', 60, 'it is the home')
    stored.assert_holds(s, name)


@suite.test
def source_records_open(t):
    """Written by record_sources.py, not by a release."""
    with start_on(t, 'version-4/libraries', DURABLE, 3).conn() as c:
        equal({library[1]: c('FCALL', library[1], 0) for library in c('FUNCTION', 'LIST')},
              {b'saved': 1, b'replaced': 2, b'logged': 3})


@suite.test
def a_member_starts_alone(t):
    for number in (1, 2):
        for fixture in stored.having(f'member-{number}'):
            port = servers.free_port()
            flags = member_args(number, port, [port], bind=None)
            if not fixture.startswith('0.1.0/'):  # its files name the other member
                flags += ['--cluster-start-wait-ms', 0]
            stored.assert_holds(start_on(t, fixture, DURABLE + flags, 2), fixture)


@suite.test
def members_merge_what_only_their_own_wal_has(t):
    for fixture in stored.having('member-1'):
        converts = fixture.startswith('0.1.0/')
        for _ in range(5 if converts else 1):  # how the second member learns that the first has converted varies
            with restarted(t, 2, beside(fixture, 'member')) as cluster:
                if converts:
                    wait_until(lambda: any(int(cluster.info(n)['cluster_returned_changes']) for n in (1, 2)), 20,
                               'the rejoin')
                cluster.wait_equal()
                for s in cluster.nodes.values():
                    stored.assert_holds(s, beside(fixture, 'members-merged'))
            t.stop_all()


@suite.test
def members_keep_their_factor_and_home_keys(t):
    """Their configuration is what the release's CONFIG REWRITE wrote before both settings changed again."""
    for fixture in stored.having('factor-1'):
        name = beside(fixture, 'factor')
        with restarted(t, 3, name) as cluster:
            for start in 'first', 'second':
                if start == 'second':
                    restart_all(cluster, in_order=True)
                wait_voters(cluster)
                wait_placed(cluster, 2)
                for s in cluster.nodes.values():
                    stored.assert_holds(s, name)
                wait_patterns(cluster, 'hash:* stream:* only-on-*')
                equal([s.log().count(b'Changing cluster-home-keys') for s in cluster.nodes.values()], [0] * 3, start)
        t.stop_all()


if __name__ == '__main__':
    suite.main()
