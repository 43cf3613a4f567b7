#!/usr/bin/python3
"""A cluster member's WAL and snapshots, as a restart and every other reader of them find them."""
import glob
import os
import struct
import subprocess
import sys
import tempfile
import threading

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'released'))
import history  # noqa: E402
from queries import play  # noqa: E402
from stored import contents  # noqa: E402
from cluster import Cluster, member_args  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('files of a cluster member')
DURABLE = ['--appendonly', 'yes', '--appendfsync', 'always']
HEADER_BYTES = 56


def member_flags():
    port = servers.free_port()
    return member_args(1, port, [port])


def save(server):
    with server.conn() as c:
        wait_until(lambda: c.call('SAVE')[0] == '+', 30, 'a snapshot is written')


def filled_member(t, args):
    """Every type in its snapshot, and every kind of change after that."""
    s = t.start(member_flags() + args)
    play(s, history.CREATE)
    save(s)
    play(s, history.CHANGE)
    return s


def crash(server, args=None, shards=None):
    server.kill()
    os.remove(server.log_path)
    server.args = server.args if args is None else [str(word) for word in args]
    server.shards = shards or server.shards
    return server.start()


def run_to_end(server, *args):
    done = subprocess.run(server.command() + list(args), cwd=server.dir, capture_output=True, text=True,
                          timeout=servers.PATIENCE_S)
    return done.returncode, done.stdout + done.stderr


def record_version(server):
    """Of the first record in the newest snapshot."""
    with open(max(glob.glob(server.dir + '/weft-data/*.image')), 'rb') as file:
        data = file.read()
    at = 0
    while (size := struct.unpack_from('<Q', data, at + 16)[0]) <= 8:
        at += HEADER_BYTES + size
    return data[next(i for i in range(at + HEADER_BYTES, len(data)) if data[i] < 0x80) + 1]


def loaded_from(t, rdb_path):
    s = t.start(start=False)
    os.rename(rdb_path, s.dir + '/dump.rdb')
    return contents(s.start())


@suite.test
def the_wal_has_every_acknowledged_write(t):
    s = filled_member(t, DURABLE)
    equal(record_version(s), 3)
    for shards in (1, 3):  # each start continues the WAL under other aliases
        play(s, [('INCRBY', 'counter', shards), ('RPUSH', 'starts', shards), ('APPEND', 'text', shards)])
        before = contents(s)
        equal(contents(crash(s, shards=shards)), before)
    with s.conn() as c:
        equal([c('GET', 'counter'), c('LRANGE', 'starts', 0, -1), c('GET', 'text')], [b'4', [b'1', b'3'], b'13'])


@suite.test
def edits_that_have_crossed_are_replayed_in_order(t):
    keys = ['{tag}%d' % i for i in range(3)]
    with Cluster(t, 2, DURABLE) as cluster:
        cluster.call(1, 'MSET', *(word for key in keys for word in (key, 'start')))
        cluster.wait_equal()
        cluster.network.isolate(1)
        for i in range(10):
            for node, s in cluster.nodes.items():
                s.conn().pipeline([words for key in keys for words in (
                    ('APPEND', key, '%d.%d' % (node, i)), ('SETRANGE', key, i, node), ('APPEND', key, ','))])
        cluster.heal()
        cluster.wait_equal()
        for s in cluster.nodes.values():
            s.conn().pipeline([('SET', 'synced', 1), ('WAITAOF', 1, 0, 0), ('DEL', 'synced')])
        cluster.wait_equal()
        wanted = cluster.call(1, 'MGET', *keys)
        for s in cluster.nodes.values():
            alone = t.start(['--cluster-node-id', 0], start=False)
            s.copy_data(alone.dir, without=('pid',))
            equal(alone.start().conn()('MGET', *keys), wanted)


@suite.test
def save_rules_keep_everything_across_a_stop(t):
    s = filled_member(t, ['--save', '3600 1'])
    true(int(s.info()['rdb_changes_since_last_save']) > 0, 'changes are counted')
    before = contents(s)
    equal(contents(s.restart()), before)


@suite.test
def snapshots_are_whole_while_clients_write(t):
    s = t.start(member_flags() + DURABLE)
    play(s, [('MSET', *(word for i in range(at, at + 500) for word in (f'{{t}}{i}', 'x' * 200)))
             for at in range(0, 4000, 500)])
    is_saved = threading.Event()

    def write():
        with s.conn() as c:
            step = 0
            while not is_saved.is_set():
                step += 7
                c.pipeline([('MULTI',), ('DEL', f'{{t}}{step % 4000}'), ('INCR', '{t}n'), ('SADD', '{t}s', step % 50),
                            ('COPY', '{t}s', '{t}copy', 'REPLACE'), ('DBSIZE',), ('INCR', 'other'), ('EXEC',)])

    writer = threading.Thread(target=write)
    writer.start()
    try:
        for _ in range(3):
            save(s)
    finally:
        is_saved.set()
        writer.join()
    before = contents(s)
    equal(contents(crash(s)), before)


@suite.test
def waitaof_covers_a_members_write(t):
    s = t.start(member_flags() + ['--appendonly', 'yes', '--appendfsync', 'everysec'])
    with s.conn() as c:
        c('SET', 'k', 'v')
        equal(c('WAITAOF', 1, 0, 0)[0], 1)
    with crash(s).conn() as c:
        equal(c('GET', 'k'), b'v')


@suite.test
def export_and_save_rdb_read_them(t):
    s = filled_member(t, DURABLE + ['--save-rdb', 'yes'])
    before = contents(s)
    s.kill()
    for args in (s.args, []):
        s.args = args
        status, output = run_to_end(s, '--export', 'out.rdb')
        equal(status, 0, output)
        equal(loaded_from(t, s.dir + '/out.rdb'), before)
    save(crash(s, member_flags() + DURABLE + ['--save-rdb', 'yes']))
    equal(loaded_from(t, s.dir + '/weft-data/weft.rdb'), before)


@suite.test
def a_member_leaves_its_cluster(t):
    s = filled_member(t, DURABLE)
    before = contents(s)
    equal(contents(crash(s, ['--topology', 'single'])), before)
    play(s, [('RPUSH', 'list:small', 'alone'), ('HSET', 'hash:small', 'alone', 1), ('WAITAOF', 1, 0, 0)])
    equal(record_version(s), 2)
    before = contents(s)
    equal(contents(crash(s)), before)


@suite.test
def its_archive_is_verified_and_restored(t):
    with tempfile.TemporaryDirectory() as directory:
        archive = ['--archive-url', 'file://' + directory, '--archive-interval', '30ms', '--archive-lease', '500ms']
        s = filled_member(t, DURABLE + archive)
        wait_until(lambda: s.info()['archive_state'] == 'shipping', 30, 'the member writes the archive')
        before = contents(s)
        equal(contents(s.restart(without_data=True)), before)
        s.stop()
        status, output = run_to_end(t.start(archive, start=False, port=servers.free_port()), '--verify-archive')
        true(status == 0 and f'{len(before)} keys' in output, output)
        alone = t.start(archive + ['--archive-read-only', 'yes'])
        equal(contents(alone), before)
        alone.stop()


@suite.test
def too_few_databases_stop_the_start(t):
    s = t.start(member_flags() + DURABLE)
    play(s, [('SELECT', 9), ('SET', 'k', 'v')])
    s.kill()
    status, output = run_to_end(s, '--databases', '4')
    true(status == 1 and 'if you lowered `databases`' in output, output)


@suite.test
def a_redis_replica_gets_plain_data(t):
    s = filled_member(t, DURABLE)
    replica = t.start(['--replicaof', f'127.0.0.1 {s.port}'])
    wait_until(lambda: replica.info().get('master_link_status') == 'up', 30, 'the replica has its copy')
    play(s, [('SADD', 'set:small', 'later'), ('WAIT', 1, 0)])
    equal(contents(replica), contents(s))


@suite.test
def what_peers_have_sent_is_kept(t):
    with Cluster(t, 2, DURABLE) as cluster:
        one, two = cluster.nodes[1], cluster.nodes[2]
        play(one, history.CREATE)
        cluster.wait_equal()
        play(two, history.CHANGE)
        cluster.wait_equal()
        before = contents(two)
        one.kill()
        equal(contents(crash(two, ['--cluster-node-id', 0])), before)


if __name__ == '__main__':
    suite.main()
