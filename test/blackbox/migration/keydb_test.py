#!/usr/bin/python3
"""Moving in from KeyDB's files: weft starts in its directory, with its keydb.conf.

No distribution packages KeyDB, so the files are built here, in the layout that the source of KeyDB 6.3 writes.
"""
import os
import pathlib
import struct
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import resp  # noqa: E402
import server as servers  # noqa: E402
from cluster import Cluster, start_member  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from releases import end  # noqa: E402
from samples import FAR_MS, content, crc64, refuses  # noqa: E402

suite = Suite('KeyDB')
STRING, SET, HASH, ZSET, HASH_ZIPLIST, CRON = 0, 2, 4, 5, 13, 64
PAST_MS = 1600000000000
CONFIG = """\
bind 127.0.0.1
daemonize no
always-show-logo yes
save 900 1
save 60 10000
dbfilename keydb.rdb
hash-max-ziplist-entries 256
lua-time-limit 4000
maxmemory 300mb
maxmemory-policy allkeys-lru
server-threads 4
server-thread-affinity true
min-clients-per-thread 20
replica-weighting-factor 2
active-client-balancing yes
enable-motd no
"""


def length(n):
    return bytes([n]) if n < 64 else b'\x80' + struct.pack('>I', n)


def string(text):
    text = text if isinstance(text, bytes) else str(text).encode()
    if text.isdigit() and text[:1] != b'0' and int(text) < 128:
        return b'\xc0' + bytes([int(text)])
    return length(len(text)) + text


def aux(name, value):
    return b'\xfa' + string(name) + string(value)


def key(kind, name, value, expiry_ms=None, subkeys=()):
    """As an active replica with an LRU policy writes it: its timestamp stands between the expiry time and the key."""
    if kind == HASH:
        value = length(len(value)) + b''.join(string(field) + string(text) for field, text in value.items())
    elif kind in (SET, ZSET):
        value = length(len(value)) + b''.join(string(m) + (struct.pack('<d', 1) if kind == ZSET else b'')
                                              for m in value)
    elif kind != CRON:
        value = string(value)
    return (b'\xfc' + struct.pack('<q', expiry_ms) if expiry_ms else b'') + b'\xf8\x05' + \
        aux('mvcc-tstamp', PAST_MS << 20) + bytes([kind]) + string(name) + value + \
        b''.join(aux('keydb-subexpire-key', m) + aux('keydb-subexpire-when', when) for m, when in dict(subkeys).items())


def ziplist(*texts):
    entries, before = b'', 0
    for text in texts:
        entries, before = entries + bytes([before, len(text)]) + text, 2 + len(text)
    return struct.pack('<IIH', 11 + len(entries), 10 + len(entries) - before, len(texts)) + entries + b'\xff'


def snapshot(*items, preamble=0):
    head = {'redis-ver': '6.3.4', 'redis-bits': 64, 'ctime': PAST_MS // 1000, 'used-mem': 2000000, 'repl-stream-db': 0,
            'repl-id': 'a' * 40, 'repl-offset': 7, 'repl-masters': 'b' * 40 + ':7:127.0.0.1:1:0;',
            'aof-preamble': preamble}
    data = b'REDIS0009' + b''.join(aux(*item) for item in head.items()) + b'\xfe\x00' + b''.join(items) + \
        aux('lua', 'return 1') + b'\xff'
    return data + struct.pack('<Q', crc64(data) if len(data) < 10000 else 0)    # 0: rdbchecksum no


FILE = snapshot(
    key(STRING, 'plain', 'text'), key(STRING, 'timed', 7, FAR_MS), key(STRING, 'expired', 'x', PAST_MS),
    key(HASH, 'hash', {'due': 1, 'later': 2, 'never': 3, '': 4, 5: 5}, FAR_MS + 1,
        {'due': PAST_MS, 'later': FAR_MS, 'deleted': FAR_MS, '': FAR_MS + 2, 5: 2 ** 62}),
    key(HASH, 'expired hash', {'never': 1}, PAST_MS, {'never': PAST_MS}),   # not for the key before it
    key(HASH_ZIPLIST, 'small', ziplist(b'a', b'x', b'b', b'y'), subkeys={'a': FAR_MS}),
    key(HASH, 'emptied', {'a': 1}, subkeys={'a': PAST_MS, 'b': PAST_MS}),
    key(SET, 'cleaned', ['a', 'b'], subkeys={'a': PAST_MS, 'deleted': FAR_MS}),
    b'\xfe\x03', key(HASH, 'hash', {'later': 1}, subkeys={'later': FAR_MS + 3}))
WANTED = {
    (0, b'plain'): (b'string', -1, b'text'), (0, b'timed'): (b'string', FAR_MS, b'7'),
    (0, b'hash'): (b'hash', FAR_MS + 1, [(b'', b'4', FAR_MS + 2), (b'5', b'5', 2 ** 46 - 1), (b'later', b'2', FAR_MS),
                                         (b'never', b'3', -1)]),
    (0, b'small'): (b'hash', -1, [(b'a', b'x', FAR_MS), (b'b', b'y', -1)]),
    (0, b'cleaned'): (b'set', -1, [b'b']), (3, b'hash'): (b'hash', -1, [(b'later', b'1', FAR_MS + 3)])}


def data_of(s):
    with s.conn() as c:
        return {(db, name): content(c, name) for db in (0, 3) if c('SELECT', db) for name in c('KEYS', '*')}


def in_its_directory(s, data=FILE, config=CONFIG, name='keydb.rdb'):
    s.config = os.path.join(s.dir, 'keydb.conf')
    pathlib.Path(s.config).write_text(config)
    pathlib.Path(s.dir, name).write_bytes(data)
    return s


@suite.test
def its_configuration_and_snapshot_are_taken_over(t):
    s = in_its_directory(t.start(start=False)).start()
    equal(data_of(s), WANTED)
    equal([s.conn()('CONFIG', 'GET', name)[1] for name in ('maxmemory-policy', 'hash-max-listpack-entries')],
          [b'allkeys-lru', b'256'])
    true(b'Dropped' not in s.log(), s.log_tail())
    s.conn()('SAVE')
    end(s)
    os.remove(os.path.join(s.dir, 'keydb.rdb.before-weft'))
    equal(data_of(s.start()), WANTED, 'from its own snapshot')


@suite.test
def members_of_sets_lose_their_ttls_with_a_warning(t):
    data = snapshot(key(SET, 'set', 'abc', subkeys={'a': PAST_MS, 'b': FAR_MS, 'c': FAR_MS}),
                    key(ZSET, 'zset', 'ab', subkeys={'a': PAST_MS, 'b': FAR_MS}))
    s = in_its_directory(t.start(['--telemetry-keys', 'yes'], start=False, shards=1), data).start()
    equal(data_of(s), {(0, b'set'): (b'set', -1, [b'b', b'c']), (0, b'zset'): (b'zset', -1, [(b'b', 1.0)])})
    true(b"Dropped KeyDB's TTLs" in s.log() and b"key 'set' in database 0, and 1 more" in s.log(), s.log_tail())


@suite.test
def expiries_find_their_keys_in_a_large_file(t):
    """It is read in many pieces, and each shard skips the keys of the others."""
    names = ['%s%d' % ('k' * (i % 90), i) for i in range(4000)]
    data = snapshot(*(key(HASH, name, {'a': 'x' * 100, 'b': 1, 'c': 2}, subkeys={'a': FAR_MS + i, 'b': PAST_MS})
                      for i, name in enumerate(names)))
    c = in_its_directory(t.start(start=False), data).start().conn()
    equal(list(map(resp.plain, c.pipeline([('HPEXPIRETIME', name, 'FIELDS', 3, 'a', 'b', 'c') for name in names]))),
          [[FAR_MS + i, -2, -1] for i in range(len(names))])


@suite.test
def incomplete_expiries_are_ignored(t):
    member, when = aux('keydb-subexpire-key', 'a'), aux('keydb-subexpire-when', PAST_MS)
    data = snapshot(member, when, key(HASH, 'one', {'a': 1}), when, member, aux('keydb-subexpire-when', 'soon'), when,
                    member, key(HASH, 'two', {'a': 1}), when, key(STRING, 'text', 'x'), member, when)
    held = (b'hash', -1, [(b'a', b'1', -1)])
    equal(data_of(in_its_directory(t.start(start=False, shards=1), data).start()),
          {(0, b'one'): held, (0, b'two'): held, (0, b'text'): (b'string', -1, b'x')})


@suite.test
def fields_of_an_append_only_file_expire_after_its_commands(t):
    data = snapshot(key(HASH, 'hash', {'due': 1, 'later': 2}, subkeys={'due': PAST_MS, 'later': FAR_MS}), preamble=1)
    data += resp.encode(['HINCRBY', 'hash', 'due', 1]) + resp.encode(['HSET', 'hash', 'new', 3])
    s = in_its_directory(t.start(start=False), data, CONFIG + 'appendonly yes\n', 'appendonly.aof').start()
    wait_until(lambda: s.conn()('HLEN', 'hash') == 2, 10, 'the field has expired')
    equal(data_of(s), {(0, b'hash'): (b'hash', -1, [(b'later', b'2', FAR_MS), (b'new', b'3', -1)])})


@suite.test
def what_cannot_be_kept_stops_the_start(t):
    path = pathlib.Path(t.server.dir, 'imported')
    path.write_bytes(snapshot(key(CRON, 'nightly', string('return 1') + struct.pack('<qq', PAST_MS, 1000) + bytes(2))))
    said = refuses(t, str(path))
    true("'nightly'" in said and 'KEYDB.CRON' in said, said)
    path.write_bytes(snapshot(key(SET, 's', 'a'), preamble=1) + resp.encode(['PEXPIREMEMBERAT', 's', 'a', FAR_MS]))
    said = refuses(t, str(path))
    true('PEXPIREMEMBERAT' in said, said)
    for line, advice in [('active-replica yes', 'cluster-seeds'), ('multi-master yes', 'cluster-seeds'),
                         ('storage-provider flash /flash', 'in memory')]:
        s = in_its_directory(t.start(start=False, port=servers.free_port()), config=CONFIG + line + '\n')
        ran = subprocess.run(s.command(), capture_output=True, text=True, timeout=servers.PATIENCE_S)
        said = ran.stdout + ran.stderr
        true(ran.returncode == 1 and line in said and advice in said, said)


@suite.test
def active_replicas_become_members(t):
    """One of them brings its file, and the other starts empty."""
    ports = [servers.free_port() for _ in range(2)]
    first = in_its_directory(start_member(t, 1, port=ports[0], seeds=ports[:1], start=False)).start()
    second = start_member(t, 2, '--cluster-start-wait-ms', 60000, port=ports[1], seeds=ports)
    Cluster.of(first, second).settle()
    equal((data_of(first), data_of(second)), (WANTED, WANTED))


if __name__ == '__main__':
    suite.main()
