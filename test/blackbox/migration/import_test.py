#!/usr/bin/python3
"""An import loses nothing in silence, and current servers move in.

What Redis 8.8 and Valkey 9.1 wrote (test/fixtures/newer) arrives whole as a snapshot, an append-only file, RESTORE
payloads and a replication stream. State that cannot be kept is warned of. A command that fails, or a type that weft
cannot read, stops the start and is named with its place.
"""
import glob
import json
import os
import struct
import subprocess
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, '..', '..', 'support'))
import masters  # noqa: E402
import resp  # noqa: E402
import server as servers  # noqa: E402
from harness import Suite, equal, true  # noqa: E402
from queries import wait_info  # noqa: E402
from samples import contents, payload, refuses  # noqa: E402

suite = Suite('import')
FIXTURES = os.path.join(HERE, '..', '..', 'fixtures', 'newer')
SERVERS = ('redis-8.8', 'valkey-9.1')


def fixture(*path):
    with open(*glob.glob(os.path.join(FIXTURES, *path)), 'rb') as f:
        return f.read()


def expected(server):
    """{'db key': [content, DUMP payload in hex]}"""
    return json.loads(fixture(server, 'expected.json'))


def check(node, server, want=None):
    """It has what the server had, and has dropped nothing."""
    want, got = want or {where: row[0] for where, row in expected(server).items()}, contents(node.conn())
    equal(sorted(got), sorted(want), server)
    for where in want:
        equal(got[where], want[where], '%s, %s' % (server, where))
    true(b'Dropped' not in node.log(), node.log())


def write(t, data):
    path = os.path.join(t.server.dir, 'imported')
    with open(path, 'wb') as f:
        f.write(data)
    return path


def encode(*lines):
    return b''.join(resp.encode(resp.split(line)) for line in lines)


# ---------------------------------------------------------------- what real servers wrote

@suite.test
def snapshots(t):
    for server in SERVERS:
        check(t.start(args=['--import', os.path.join(FIXTURES, server, 'dump.rdb')]), server)


@suite.test
def append_only_files(t):
    """The keys 'prolonged...' have expired in the snapshot that the file begins with; later commands save them."""
    for server in SERVERS:
        node = t.start(args=['--import', os.path.join(FIXTURES, server, 'appendonlydir'), '--appendonly', 'yes'])
        check(node, server)
        equal(node.conn()('WAITAOF', 1, 0, 0), [1, 0])


@suite.test
def append_only_files_into_the_first_node_of_a_cluster(t):
    """Its clients may not send all of these commands."""
    for server in SERVERS:
        node = t.start(args=['--import', os.path.join(FIXTURES, server, 'appendonlydir'), '--cluster-node-id', 1,
                             '--cluster-port', servers.free_port(), '--cluster-secret', 'x' * 32])
        check(node, server)


@suite.test
def append_only_files_rewritten_as_commands(t):
    """Such a file cannot say that an entry is pending which has been deleted; no server gets that back."""
    for server in SERVERS:
        want = {where: row[0] for where, row in expected(server).items()}
        for entries, *_, groups in (value for kind, _, value in want.values() if kind == 'stream'):
            for group in groups:
                group[2] = [pending for pending in group[2] if pending[0] in (entry[0] for entry in entries)]
        check(t.start(args=['--import', os.path.join(FIXTURES, server, 'rewritten.aof')]), server, want)


@suite.test
def restore_payloads(t):
    for server in SERVERS:
        node = t.start()
        c = node.conn()
        for where, ((_, expiry_ms, _), dumped) in expected(server).items():
            db, key = where.split(' ', 1)
            c('SELECT', db)
            equal(c('RESTORE', key, max(0, expiry_ms), bytes.fromhex(dumped), 'ABSTTL'), b'OK')
        check(node, server)


@suite.test
def replication_streams(t):
    """A master sends what it writes into its append-only file. What arrives also gets through weft's own WAL."""
    for server in SERVERS:
        puppet, commands = masters.Puppet(), fixture(server, 'appendonlydir', '*.incr.aof')
        node = t.start(args=['--appendonly', 'yes'])
        c = node.conn()
        c('REPLICAOF', '127.0.0.1', puppet.port)
        puppet.offer(fixture(server, 'appendonlydir', '*.base.rdb'))
        wait_info(node, master_link_status='up', aof_rewrite_in_progress=0)
        puppet.send(commands)
        wait_info(node, slave_repl_offset=1000 + len(commands))
        check(node, server)
        c('REPLICAOF', 'NO', 'ONE')
        equal(c('WAITAOF', 1, 0, 0), [1, 0])
        node.kill()
        check(node.start(), server)


@suite.test
def released_entries_can_be_claimed_at_once(t):
    c = t.start(args=['--import', os.path.join(FIXTURES, 'redis-8.8', 'dump.rdb')]).conn()
    equal(c('XAUTOCLAIM', 'jobs1', 'g', 'me', 1 << 40, 0, 'JUSTID')[1], [b'1-1', b'3-1'])


@suite.test
def a_failing_command_stops_the_start(t):
    before = encode('SELECT 0', 'SET k v', 'XADD s 1-1 f v')
    for lines, at, why in (
            (['LPUSH k 1'], 0, 'LPUSH failed: WRONGTYPE'),
            (['MULTI', 'SET a 1', 'INCR k', 'SET b 1', 'EXEC'], 2, 'INCR inside a transaction failed: ERR value'),
            (['SELECT 16'], 0, 'SELECT failed: ERR DB index'),
            (['SET k v SOMEDAY'], 0, 'SET failed: ERR syntax'),
            (['MSETEX 1 a 1 PXAT soon'], 0, 'MSETEX failed'),
            (['XADD k DELREF MAXLEN 1 2-1 f v'], 0, 'XADD failed: WRONGTYPE'),
            (['XNACK s nogroup FAIL IDS 1 1-1'], 0, 'XNACK failed: NOGROUP'),
            (['XDELEX s IDS 2 1-1'], 0, 'XDELEX failed: ERR The `numids` parameter'),
            (['XNACK s g'], 0, 'weft cannot replay this command: XNACK with this number of arguments'),
            (['MULTI', 'SET a 1', 'ARSET a 0 v', 'EXEC'], 2, 'weft cannot replay this command: ARSET'),
            (['EXEC'], 0, 'weft cannot replay this command: EXEC without MULTI')):
        path = write(t, before + encode(*lines, 'SET after 1'))
        line = refuses(t, path)
        true('%s: at byte %d: %s' % (path, len(before + encode(*lines[:at])), why) in line, line)


@suite.test
def a_failed_import_leaves_no_half_behind(t):
    """The next start reads the file again, and finds all of it once it is repaired."""
    node = t.start(start=False, port=servers.free_port(), args=['--appendonly', 'yes'])
    path = os.path.join(node.dir, 'appendonly.aof')
    with open(path, 'wb') as f:
        f.write(encode('SET k v', 'INCR k', 'SET last 1'))
    for _ in range(2):
        ended = subprocess.run(node.command(), capture_output=True, timeout=60)
        equal((ended.returncode, b'INCR failed' in ended.stdout + ended.stderr), (1, True))
    with open(path, 'wb') as f:
        f.write(encode('SET k 1', 'INCR k', 'SET last 1'))
    equal(node.start().conn()('MGET', 'k', 'last'), [b'2', b'1'])


@suite.test
def the_place_is_exact_behind_a_snapshot_and_in_a_long_transaction(t):
    before = masters.snapshot({b'k': b'v'}) + b'#TS:1\r\n' + encode('SET long ' + 'x' * 100000, 'MULTI')
    line = refuses(t, write(t, before + encode('INCR k', 'SET long ' + 'x' * 1000000, 'EXEC')))
    true('at byte %d: INCR inside a transaction failed' % len(before) in line, line)


@suite.test
def the_place_is_in_the_right_file_of_a_directory(t):
    directory = os.path.join(t.server.dir, 'parts')
    os.mkdir(directory)
    for name, data in (('a.manifest', b'file a.rdb seq 1 type b\nfile a.1 seq 1 type i\nfile a.2 seq 2 type i\n'),
                       ('a.rdb', masters.snapshot({b'k': b'v'}) + encode('SET a 1')), ('a.1', encode('SET b 1')),
                       ('a.2', encode('SET c 1', 'INCR k'))):
        with open(os.path.join(directory, name), 'wb') as f:
            f.write(data)
    line = refuses(t, directory)
    true('a.2: at byte %d: INCR failed' % len(encode('SET c 1')) in line, line)


# ---------------------------------------------------------------- versions, types and opcodes

def rdb(header, items):
    return header + items + b'\xff' + bytes(8)


STRING = b'\x00\x01k\x01v'
# An integer, a float, a double, a string that is longer than the pieces in which a file is read, and the end mark.
MODULE_FIELDS = b''.join([b'\1\5', b'\3' + bytes(4), b'\4' + b'\xff' * 8, b'\5\x80\0\x10\0\0' + bytes(1 << 20), b'\0'])
KEY_METADATA = b'\xf3\x02' + b'name\x02\x05\x00' + b'more\x05\x02xy\x00'


def module_data(name):
    letters = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_'
    module_id = sum(letters.index(letter) << 58 - 6 * i for i, letter in enumerate(name)) | 1
    return b'\xf7\x81' + struct.pack('>Q', module_id) + b'\x02\x02' + MODULE_FIELDS


@suite.test
def a_version_number_is_no_reason_to_refuse(t):
    for header in (b'REDIS0015', b'VALKEY081'):
        equal(t.start(args=['--import', write(t, rdb(header, STRING))]).conn()('GET', 'k'), b'v')
    for version in (13, 15, 81):
        equal(t.server.conn()('RESTORE', 'k', 0, payload(b'\x00\x01v', version), 'REPLACE'), b'OK')


@suite.test
def an_unknown_type_or_opcode_is_refused_by_name(t):
    for data, why in (
            (fixture('redis-8.8', 'array.rdb'), "the key 'sparse' in database 3 has a value of type 28 (an array)"),
            (rdb(b'REDIS0020', STRING + b'\x63\x03a\nb'), "the key 'a?b' in database 0 has a value of type 99,"),
            (rdb(b'REDIS0014', b'\x80\x01k\x00'), "the key 'k' in database 0 has a value of type 128,"),
            (rdb(b'VALKEY081', b'\x1a\x01k\x00'), "the key 'k' in database 0 has a value of type 26,"),
            (rdb(b'REDIS0016', b'\xf1\x00'), 'opcode 241,'), (rdb(b'VALKEY081', b'\xf2\x00'), 'opcode 242,'),
            (rdb(b'VALKEY080', KEY_METADATA + STRING), 'saved during a slot migration')):
        line = refuses(t, write(t, data))
        true(why in line, line)
    c = t.server.conn()
    for body, version, why in ((b'\x1c\x01', 14, b'type 28 (an array)'), (b'\x1a\x00', 80, b'type 26')):
        equal(c.call('RESTORE', 'k', 0, payload(body, version)),
              ('-', b'ERR Bad data format: weft cannot read values of ' + why))


@suite.test
def module_data_outside_of_values_is_skipped_with_a_warning(t):
    data = rdb(b'REDIS0014', module_data('ft_index0') + KEY_METADATA + STRING + b'\x00\x01j\x01w' +
               module_data('scdtype00') + module_data('ft_index0'))
    naming = ['--telemetry-keys', 'yes']
    puppet, replica, restored = masters.Puppet(), t.start(args=naming), t.start(args=naming)
    replica.conn().pipeline([('SET', 'old', 1), ('REPLICAOF', '127.0.0.1', puppet.port)])
    puppet.offer(data)
    puppet.send(encode('PING'))
    wait_info(replica, slave_repl_offset=1000 + len(encode('PING')))
    for node in (t.start(args=['--import', write(t, data), *naming]), replica):
        equal(node.conn()('MGET', 'k', 'j'), [b'v', b'w'])
        equal(node.log().count(b"weft cannot read: 'ft_index0', 'scdtype00'. "), 1, node.log_tail())
        equal(node.log().count(b"its value is kept: key 'k' in database 0\n"), 1, node.log_tail())
    c = restored.conn()
    equal((c('RESTORE', 'k', 0, payload(KEY_METADATA + b'\x00\x01v', 14)), c('GET', 'k')), (b'OK', b'v'))
    true(b"its value is kept: key 'k' in database 0\n" in restored.log(), restored.log_tail())
    for cut in range(1, len(KEY_METADATA) + 1):
        equal(c.call('RESTORE', 'cut', 0, payload(KEY_METADATA[:cut], 14)), ('-', b'ERR Bad data format'))


if __name__ == '__main__':
    suite.main()
