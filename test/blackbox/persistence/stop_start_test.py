#!/usr/bin/python3
"""What a restart finds after each way to stop, flush, switch and start, on weft and on a real Redis.

docs/operate/persistence.md summarizes what CASES proves."""
import glob
import os
import resource
import shutil
import socket
import subprocess
import sys
import threading

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import direct_members  # noqa: E402
from data_node import AOF_WITH_X, RDB_WITH_X, SETTINGS, Node, write  # noqa: E402
from harness import Skip, Suite, equal, true, wait_until  # noqa: E402
from resp import ConnectionClosed  # noqa: E402
from server import PATIENCE_S  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('stop and start')

# Steps (see Node.step), then the keys that weft has after the last one, and those that Redis has.
CASES = [
    # stops
    ('rules; +a; SHUTDOWN; rules', 'a', 'a'),
    ('rules; +a; SHUTDOWN NOW; rules', 'a', 'a'),
    ('rules; +a; SIGTERM; rules', 'a', 'a'),
    ('rules; +a; SIGINT; rules', 'a', 'a'),
    ('rules; +a; SAVE; settle; +b; SHUTDOWN NOSAVE; rules', 'a', 'a'),
    ('rules; +a; SAVE; settle; +b; SIGKILL; rules', 'a', 'a'),
    ('off; +a; SHUTDOWN; off', '', ''),
    ('off; +a; SIGTERM; off', '', ''),
    ('off; +a; SHUTDOWN SAVE; off; +b; SHUTDOWN; off', 'a', 'a'),
    ('wal; +a; SHUTDOWN NOSAVE; wal; +b; SIGKILL; wal; +c; SIGTERM; wal', 'abc', 'abc'),
    # signals with flags; each has its own directive
    ('off --shutdown-on-sigterm save; +a; SIGTERM; off --shutdown-on-sigterm save; +b; SIGINT; off', 'a', 'a'),
    ('off --shutdown-on-sigint save; +a; SIGINT; off --shutdown-on-sigint save; +b; SIGTERM; off', 'a', 'a'),
    ('rules --shutdown-on-sigterm nosave; +a; SIGTERM; rules', '', ''),
    ('rules --shutdown-on-sigterm now; +a; SIGTERM; rules', 'a', 'a'),
    ('rules; CONFIG SET shutdown-on-sigint "nosave now"; +a; SIGINT; rules', '', ''),
    ('wal --shutdown-on-sigterm nosave; +a; SIGTERM; wal', 'a', 'a'),
    # a save that fails at the stop
    ('rules; +a; break; refused SHUTDOWN; repair; SHUTDOWN; rules', 'a', 'a'),
    ('off; +a; break; refused SHUTDOWN SAVE; repair; SHUTDOWN SAVE; off', 'a', 'a'),
    ('rules; +a; break; refused SIGTERM; repair; SIGTERM; rules', 'a', 'a'),
    ('rules; +a; break; SHUTDOWN FORCE; repair; rules', '', ''),
    ('rules --shutdown-on-sigterm force; +a; break; SIGTERM; repair; rules', '', ''),
    # flushes
    ('rules; +a; SAVE; FLUSHALL; SIGKILL; rules', '', ''),
    ('rules; +a; SAVE; MULTI; FLUSHALL ASYNC; EXEC; SHUTDOWN NOSAVE; rules', '', ''),
    ('''rules; +a; SAVE; EVAL "redis.call('FLUSHALL')" 0; SIGKILL; rules''', '', ''),
    ('put dump.rdb; rules; FLUSHALL; SIGKILL; rules', '', ''),
    ('rules; +a; SAVE; settle; FLUSHDB; SIGKILL; rules', 'a', 'a'),
    ('off; +a; SAVE; settle; FLUSHALL; SHUTDOWN; off', 'a', 'a'),
    ('wal; +a; FLUSHALL; +b; SIGKILL; wal', 'b', 'b'),
    ('rules; +a; DEBUG RELOAD; SIGKILL; rules', '', 'a'),
    # appendonly switched while the server runs
    ('off; +a; CONFIG SET appendfsync always appendonly yes; settle; +b; SIGKILL; wal', 'ab', 'ab'),
    ('wal; +a; CONFIG SET appendonly no; settle; +b; SHUTDOWN; wal', 'a', 'a'),
    ('both; +a; CONFIG SET appendonly no; +b; SHUTDOWN; rules', 'ab', 'ab'),
    ('both; +a; CONFIG SET appendonly no; +b; SHUTDOWN; both', 'ab', 'a'),
    ('wal; +a; CONFIG SET appendonly no; +b; SAVE; SHUTDOWN; off; SHUTDOWN; off', 'ab', 'ab'),
    # ... and between runs
    ('rules; +a; SHUTDOWN; wal', 'a', ''),
    ('wal; +a; SHUTDOWN; rules', 'a', ''),
    ('both; +a; SAVE; +b; SIGKILL; rules', 'ab', 'a'),
    ('wal; +a; SHUTDOWN; off', 'a', ''),
    ('wal; +a; SHUTDOWN; off; SHUTDOWN; off', '', ''),
    ('wal; +a; settle; BGREWRITEAOF; settle; SHUTDOWN; off; SIGKILL; off', '', ''),
    ('off; +a; SHUTDOWN SAVE; wal; +b; SHUTDOWN; off; SHUTDOWN; off', '', 'a'),
    ('both; +a; SHUTDOWN; off; SHUTDOWN; off', '', 'a'),
    ('wal; +a; SHUTDOWN; off; +b; SAVE; SHUTDOWN; off; SHUTDOWN; off', 'ab', 'b'),
    # files of Redis
    ('put dump.rdb; off; SHUTDOWN; off', 'x', 'x'),
    ('put dump.rdb; wal', 'x', ''),
    ('put appendonlydir; wal', 'x', 'x'),
    ('put appendonlydir; rules; named appendonlydir', '', ''),
    ('put appendonlydir; put dump.rdb; rules; named appendonlydir', 'x', 'x'),
    ('rules; +a; SHUTDOWN; put dump.rdb; rules; named dump.rdb', 'a', 'x'),
    ('wal; +a; SHUTDOWN; put appendonlydir; wal; named appendonlydir', 'a', 'x'),
]


def play_cases(t, binary, column):
    wrong = []
    for case in CASES:
        node = Node(t, binary)
        try:
            got = node.play(case[0]).keys()
        except Exception as e:
            raise AssertionError(case[0]) from e
        node.kill()
        if got != case[column]:
            wrong.append('%s: got %r, wanted %r' % (case[0], got, case[column]))
    true(not wrong, '\n'.join(wrong))


@suite.test
def what_weft_finds(t):
    play_cases(t, t.options.server, 1)


@suite.test
def what_redis_finds(t):
    binary = servers.find_reference()
    if not binary:
        raise Skip('no real server to compare with')
    play_cases(t, binary, 2)


# ---- an old WAL ----

def data_files(directory):
    """Name and content of every snapshot and segment."""
    files = {}
    for path in glob.glob(os.path.join(directory, 'weft-data', '*-*-*.*')):
        with open(path, 'rb') as f:
            files[os.path.basename(path)] = f.read()
    return files


@suite.test
def a_wal_that_is_set_aside_is_whole_and_can_be_started_on(t):
    node = Node(t).play('wal; +a; settle; BGREWRITEAOF; settle; +b; SHUTDOWN')
    before = data_files(node.dir)
    node.play('off')
    [aside] = glob.glob(os.path.join(node.dir, 'weft-data', 'set-aside-*'))
    true(b'set aside in ' + aside.encode() in node.server.log(), 'the log says where it is')
    equal(data_files(node.dir), {})
    node.play('+c; CONFIG SET appendonly yes; settle; BGREWRITEAOF; settle; SHUTDOWN')
    true(before and data_files(aside) == before, 'the files are as they were')
    node.dir = aside
    equal(node.play('wal').keys(), 'ab')


@suite.test
def a_wal_stays_after_a_failed_start_and_under_a_running_server(t):
    node = Node(t).play('wal; +a')
    guest = Node(t)
    guest.dir = node.dir
    equal(guest.play('off').keys(), 'a')
    guest.kill()
    node.play('+b; SHUTDOWN')
    before = data_files(node.dir)
    with socket.create_server(('127.0.0.1', node.server.port)):
        equal(run_to_end(node.server, *SETTINGS['off']).returncode, 1)
    equal(data_files(node.dir), before)
    equal(node.play('wal').keys(), 'ab')


@suite.test
def files_of_release_0_1_0_have_no_note_of_their_mode(t):
    for steps, kept in ('wal; settle; +a; SHUTDOWN', ''), ('rules; +a; SHUTDOWN', 'a'):
        node = Node(t).play(steps)
        os.remove(os.path.join(node.dir, 'weft-data', 'mode'))
        equal(node.play('off').keys(), 'a', steps)
        equal(node.play('SHUTDOWN; off').keys(), kept, steps)


class Writer(threading.Thread):
    """Increments a counter until its connection ends."""

    def __init__(self, server):
        super().__init__(daemon=True)
        self.conn, self.acknowledged = server.conn(), 0
        self.start()
        wait_until(lambda: self.acknowledged, PATIENCE_S, 'the writer has begun')

    def run(self):
        try:
            while True:
                self.acknowledged = self.conn('INCR', 'n')
        except (OSError, ConnectionClosed):
            self.conn.close()


@suite.test
def a_snapshot_taken_under_load_is_no_wal(t):
    node = Node(t).play('off')
    writer = Writer(node.server)
    node.play('SAVE; SIGKILL')
    writer.join()
    equal(node.play('off; SHUTDOWN; off').keys(), 'n')


# ---- CONFIG SET dir ----

@suite.test
def the_new_dir_has_every_acknowledged_write(t):
    for setting, transaction in ('wal', False), ('wal', True), ('rules', False):
        node = Node(t).play(setting + '; DEBUG POPULATE 50000; BGSAVE SCHEDULE')
        node.dir = node.directory('new')
        writer = Writer(node.server)
        before = writer.acknowledged
        move = ('CONFIG', 'SET', 'dir', node.dir)
        replies = node.conn.pipeline([('MULTI',), move, ('EXEC',)] if transaction else [move])
        equal(replies[-1], ('*', (('+', b'OK'),)) if transaction else ('+', b'OK'))
        node.kill()
        writer.join()
        true(b'failed' not in node.server.log(), 'the save that was under way has not failed')
        node.start(setting)
        equal(node.conn('DBSIZE'), 50001, setting)
        promised = writer.acknowledged if setting == 'wal' else before
        true(int(node.conn('GET', 'n')) >= promised, '%s: a write is missing' % setting)
        node.kill()


@suite.test
def a_kill_during_the_move_loses_no_acknowledged_write(t):
    node = Node(t).play('wal; DEBUG POPULATE 200000')
    new = node.directory('new')
    writer = Writer(node.server)
    node.conn.send([('CONFIG', 'SET', 'dir', new)])
    wait_until(lambda: glob.glob(os.path.join(new, 'weft-data', '*.image*')), PATIENCE_S, 'the snapshot begins',
               pause_s=0.001)
    node.kill()
    writer.join()
    if glob.glob(os.path.join(new, 'weft-data', '*.image')):
        node.dir = new
    true(int(node.play('wal').conn('GET', 'n')) >= writer.acknowledged, 'a write is missing')


@suite.test
def a_dir_that_cannot_keep_the_data_is_refused(t):
    node, other = Node(t).play('wal; +a'), Node(t).play('wal; +z')
    blocked = node.directory('blocked')
    write(os.path.join(blocked, 'weft-data'), b'')
    for path, reason in ((other.dir, b'the data directory is in use by another running server'),
                         (blocked, b'Not a directory'),
                         (os.path.join(blocked, 'none'), b'No such file or directory')):
        equal(node.conn.call('CONFIG', 'SET', 'dir', path),
              ('-', b"ERR CONFIG SET failed (possibly related to argument 'dir') - " + reason))
        equal(node.conn('CONFIG', 'GET', 'dir')[1], node.dir.encode())
    equal(node.play('+b; SIGKILL; wal').keys(), 'ab')
    equal(other.play('SIGKILL; wal').keys(), 'z')


@suite.test
def a_move_whose_snapshot_fails_is_not_acknowledged(t):
    node = Node(t).play('rules; DEBUG POPULATE 5000')
    resource.prlimit(node.server.pid, resource.RLIMIT_FSIZE, (8192, 8192))
    try:
        reply = node.conn.call('CONFIG', 'SET', 'dir', node.directory('new'))
    except (ConnectionClosed, ConnectionError):
        reply = None
    equal(reply, None)
    equal(node.server.info('persistence')['rdb_last_bgsave_status'], 'err')
    node.kill()


# ---- imports ----

MANY = 100000       # keys: their first snapshot takes longer than a write and a kill
EVERYSEC = ['--appendfsync', 'everysec']


def write_large_rdb(path):
    write(path, b'REDIS0009\xfe\x00' + b''.join(b'\x00\x06%06d\x011' % i for i in range(MANY)) + b'\xff' + bytes(8))


def check_that_a_write_waits_for_the_import(node, what):
    """A crash just after the reply finds the import. Without `appendfsync always` it may lose the write itself, which
    is certain to be there only after WAITAOF."""
    crashed = node.directory('crashed')
    node.play('+b')
    with node.server.suspended():
        shutil.copytree(os.path.join(node.dir, 'weft-data'), os.path.join(crashed, 'weft-data'))
    node.play('WAITAOF 1 0 0; SIGKILL; wal')
    equal((node.conn('DBSIZE'), node.conn('GET', 'b')), (MANY + 1, b'1'), what)
    node.dir = crashed
    node.play('SIGKILL; wal; DEL b')
    equal((node.conn('DBSIZE'), node.conn('GET', 'a')), (MANY, None), what + ', a crash at the reply')
    node.kill()


@suite.test
def no_write_is_acknowledged_before_an_import_is_on_the_disk(t):
    for name, args in ('dump.rdb', []), ('appendonly.aof', ['--appendfsync', 'no']), ('old', ['--import', 'old']):
        node = Node(t)
        if '--import' in args:
            node.play('wal; +a; SHUTDOWN')
        write_large_rdb(os.path.join(node.dir, name))
        node.start('wal', *EVERYSEC, *args)
        check_that_a_write_waits_for_the_import(node, name)


def copy_from_a_primary(node, primary):
    node.conn('REPLICAOF', '127.0.0.1', primary.server.port)
    wait_until(lambda: node.server.info('replication')['master_link_status'] == 'up', PATIENCE_S, 'the full sync ends',
               pause_s=0.001)
    node.conn('REPLICAOF', 'NO', 'ONE')


@suite.test
def no_write_is_acknowledged_before_a_full_sync_is_on_the_disk(t):
    primary, node = Node(t).play('off --repl-diskless-sync-delay 0; DEBUG POPULATE %d' % MANY), Node(t)
    node.start('wal', *EVERYSEC)
    copy_from_a_primary(node.play('+a'), primary)
    check_that_a_write_waits_for_the_import(node, 'after REPLICAOF NO ONE')


def save_by_rule_and_restart(node):
    node.conn('CONFIG', 'SET', 'save', '1 1')
    wait_until(lambda: b'Saved: ' in node.server.log(), PATIENCE_S, 'the rule saves')
    return node.play('SIGKILL; rules')


@suite.test
def save_rules_count_an_import_as_changes(t):
    for content, keys in (RDB_WITH_X, 'x'), (AOF_WITH_X, 'x'), (b'REDIS0009\xff' + bytes(8), ''):
        node = Node(t).play('rules; +a; SHUTDOWN')
        write(os.path.join(node.dir, 'old'), content)
        node.play('rules --import old')
        wait_until(lambda: node.server.info('persistence')['rdb_changes_since_last_save'] == '1', PATIENCE_S,
                   'INFO counts the import')
        equal(save_by_rule_and_restart(node).keys(), keys)
        node.kill()


@suite.test
def save_rules_count_a_full_sync_as_changes(t):
    node = Node(t).play('rules; +a; SHUTDOWN; rules')
    copy_from_a_primary(node, Node(t).play('off --repl-diskless-sync-delay 0; +x'))
    equal(save_by_rule_and_restart(node).keys(), 'x')


# ---- the start ----

def run_to_end(server, *args):
    return subprocess.run([*server.command(), *args], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          timeout=PATIENCE_S)


@suite.test
def every_listener_is_free_after_a_kill(t):
    ports = [servers.free_port() for _ in range(3)]
    node = Node(t)
    key, certificate = (os.path.join(node.server.dir, name) for name in ('key.pem', 'certificate.pem'))
    subprocess.run(['openssl', 'req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes',
                    '-subj', '/CN=localhost', '-keyout', key, '-out', certificate], check=True, capture_output=True)
    args = ['--tls-port', ports[0], '--tls-cert-file', certificate, '--tls-key-file', key, '--tls-auth-clients', 'no',
            '--http-port', ports[1], '--cluster-port', ports[2], '--cluster-node-id', 1, '--cluster-secret', 's' * 32,
            '--cluster-seeds', '127.0.0.1:%d' % ports[2], '--unixsocket', os.path.join(node.dir, 'socket')]
    node.server.awaits_data = False
    for _ in range(3):
        node.start('off', *map(str, args))
        second = run_to_end(node.server)
        true(second.returncode == 1 and b'Address already in use' in second.stdout, second.stdout)
        node.kill()
        for port in node.server.port, *ports:
            socket.create_server(('127.0.0.1', port)).close()


@suite.test
def the_reason_of_a_failed_load_is_the_last_line(t):
    node = Node(t)
    write(os.path.join(node.dir, 'dump.rdb'), RDB_WITH_X[:-10])
    node.server.port = servers.free_port()
    for _ in range(10):
        ended = run_to_end(node.server, '--dir', node.dir, '--shards', '4')
        true(ended.returncode == 1 and b'Cannot load dump.rdb' in ended.stdout.splitlines()[-1], ended.stdout)


@suite.test
def a_member_is_ready_when_it_serves(t):
    members = direct_members(2, secret='s' * 32, bind=None)

    def start_member(i):
        return t.start([*members[i + 1], '--cluster-start-wait-ms', 600000], awaits_data=False)

    first = start_member(0)
    c = first.conn()
    true(c.call('GET', 'k')[1].startswith(b'LOADING'), 'it waits for its seed')
    equal(first.info('persistence')['loading'], '1')
    true(b'Ready to accept' not in first.log(), 'it does not claim to be ready')
    start_member(1)
    wait_until(lambda: b'Ready to accept connections' in first.log(), PATIENCE_S, 'it is ready')
    equal(c('GET', 'k'), None)
    equal(first.info('persistence')['loading'], '0')


if __name__ == '__main__':
    suite.main()
