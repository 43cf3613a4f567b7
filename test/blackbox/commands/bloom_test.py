#!/usr/bin/python3
"""Bloom filters on one node: their commands, their formats, and the features around them (src/bloom/)."""
import math
import os
import random
import struct
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from archives import Bucket, shipped  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from samples import payload  # noqa: E402

suite = Suite('bloom')
REDIS_ID, VALKEY_ID = 0x3016e5a289bef804, 0x6e5a2899f96dac01
SEED = bytes(range(32))
# What Redis's manual shows for "item1" in a filter of 10 items and an error rate of 0.1.
BITS_PER_ITEM = struct.unpack('<d', bytes.fromhex('4af7d49edef01840'))[0]
REDIS_BITS = bytes.fromhex('0108008000042000')
# Computed with the Rust crate `bloomfilter`, on which valkey-bloom is built, for 20 items and a rate of 0.01.
VALKEY_ITEMS = ['abcdefghijklmnopqrstuvwxyz'[:n] for n in range(20)]
VALKEY_BITMAP = struct.pack('<BQI', 1, 24, 7) + SEED + bytes.fromhex('e6a36a2afdcdeed6a0ea29a460756829af21f9e2bea7413e')


def header(size=8, bits=64, options=5, hashes=5):
    return struct.pack('<QIIIQQQddIQB', 1, 1, options, 2, size, bits, 1, 0.05, BITS_PER_ITEM, hashes, 10, 0)


def module_value(identifier, *fields):
    def length(n):
        return bytes([n]) if n < 64 else struct.pack('>H', 0x4000 | n)
    encode = {int: lambda n: b'\2' + length(n), float: lambda x: struct.pack('<Bd', 4, x),
              bytes: lambda s: b'\5' + length(len(s)) + s}
    return b'\7\x81' + struct.pack('>Q', identifier) + b''.join(encode[type(f)](f) for f in fields) + b'\0'


REDIS_VALUE = module_value(REDIS_ID, 1, 1, 5, 2, 10, 0.05, 5, BITS_PER_ITEM, 64, 0, REDIS_BITS, 1)
VALKEY_VALUE = module_value(VALKEY_ID, 1, 2, 0.01, 0.5, 1, VALKEY_BITMAP, 20, 20)


def fresh(t):
    c = t.server.conn()
    c('FLUSHALL')
    return c


def refused(c, text, *words):
    kind, error = c.call(*words)
    true(kind == '-' and error.startswith(text.encode()), '%r replies %.200r' % (words[:6], error))


def fill(c):
    """Makes filters of each kind, and returns their dumps."""
    c('BF.RESERVE', 'empty', 0.01, 500000)
    c('BF.INSERT', 'large', 'CAPACITY', 500000, 'ITEMS', *range(500))
    c('BF.MADD', 'scaled', *range(1000))
    c('BF.INSERT', 'valkey', 'SEED', SEED, 'ITEMS', *range(1000))
    c('PEXPIREAT', 'large', 4102444800000)
    return dumps(c)


def dumps(c):
    return {key: (c('DUMP', key), c('PEXPIRETIME', key)) for key in c('KEYS', '*')}


# ---- commands ----

@suite.test
def replies_in_both_protocols(t):
    c = fresh(t)
    equal([c('BF.EXISTS k a'), c('BF.MEXISTS k a b'), c('BF.CARD k')], [0, [0, 0], 0])
    equal(c.pipeline([('BF.ADD', 'k', 'a')] * 2), [(':', 1), (':', 0)])
    equal([c('BF.MADD k a b b'), c('BF.INSERT k NOCREATE CAPACITY 5 ITEMS c a')], [[0, 1, 0], [1, 0]])
    equal([c('BF.MEXISTS k c d'), c('BF.CARD k'), c('BF.INFO k size'), c('TYPE k')], [[1, 0], 3, [240], b'MBbloom--'])
    info = {b'Capacity': 100, b'Size': 240, b'Number of filters': 1, b'Number of items inserted': 3,
            b'Expansion rate': 2}
    equal(c('BF.INFO k'), [word for pair in info.items() for word in pair])
    c('HELLO 3')
    equal([c('BF.INFO k'), c('BF.INFO k CAPACITY')], [info, {b'Capacity': 100}])
    equal(repr([c('BF.ADD k d'), c('BF.EXISTS k e'), c('BF.MADD k d')]), '[True, False, [False]]')


@suite.test
def bad_arguments_change_nothing(t):
    c = fresh(t)
    c('SET s v')
    c('BF.ADD f a')
    before = dumps(c)
    for text, *lines in (
            ('ERR bad error rate', 'RESERVE k x 1', 'RESERVE k nan 1'), ('ERR bad capacity', 'RESERVE k .1 x'),
            ('ERR error rate must be', 'RESERVE k 0 1', 'RESERVE k 1 1'), ('ERR item exists', 'RESERVE f .1 1'),
            ('ERR capacity must be', 'RESERVE k .1 0', 'RESERVE k .1 1073741825'),
            ('ERR could not create filter', 'RESERVE k 1e-100 1000000000'), ('ERR syntax', 'RESERVE k .1 1 x'),
            ('ERR no expansion', 'RESERVE k .1 1 EXPANSION'), ('ERR expansion must', 'RESERVE k .1 1 EXPANSION -1'),
            ('Nonscaling filters cannot', 'RESERVE k .1 1 EXPANSION 2 NONSCALING'),
            ('Bad capacity', 'INSERT k CAPACITY 0 ITEMS a'), ('Bad error rate', 'INSERT k ERROR 2 ITEMS a'),
            ('Bad expansion', 'INSERT k EXPANSION x ITEMS a'), ('Unknown argument', 'INSERT k x ITEMS a'),
            ('ERR the seed', 'INSERT k SEED x ITEMS a'), ('Invalid information', 'INFO f x'),
            ('ERR wrong number', 'INSERT k NOCREATE ITEMS', 'INSERT k ERROR .1', 'INFO f size items'),
            ('ERR not found', 'INSERT k NOCREATE ITEMS a', 'INFO k', 'DEBUG k', 'SCANDUMP k 0', 'LOADCHUNK k 2 a'),
            ('ERR received bad data', 'LOADCHUNK k 1 a', 'LOADCHUNK f -1 a'),
            ('ERR invalid offset', 'LOADCHUNK f 146 a'), ('ERR invalid chunk', 'LOADCHUNK f 146 ab'),
            ('WRONGTYPE', 'ADD s a', 'MADD s a', 'INSERT s ITEMS a', 'RESERVE s .1 1', 'CARD s', 'INFO s')):
        for line in lines:
            refused(c, text, 'BF.' + line)
    for bad in header(bits=128), header(0, 0), header(1 << 40, 1 << 43), header(hashes=1 << 20), header() + b'x':
        refused(c, 'ERR received bad data', 'BF.LOADCHUNK', 'k', 1, bad)
    refused(c, 'ERR filters with a 32-bit hash', 'BF.LOADCHUNK', 'k', 1, header(options=1))
    equal([c('BF.EXISTS s a'), dumps(c)], [0, before])


@suite.test
def scaling_keeps_the_items_and_the_error_rate(t):
    c = fresh(t)
    c('BF.RESERVE k 0.01 1000')
    c('BF.MADD', 'k', *range(15000))
    equal([sum(c('BF.MEXISTS', 'k', *range(15000))), c('BF.INFO k FILTERS')], [15000, [4]])
    true(100 < sum(c('BF.MEXISTS', 'k', *range(-20000, 0))) < 230, 'about 1% are false positives')
    # RedisBloom's own tests expect these false positives, and this last layer.
    equal(sum(c('BF.INSERT', 'r', 'ERROR', 0.001, 'ITEMS', *range(4000))), 3997)
    equal(c('BF.DEBUG r')[-1], b'bytes:9216 bits:73728 hashes:16 hashwidth:64 capacity:3200 size:897 ratio:1.5625e-05')


@suite.test
def a_full_filter_refuses_only_new_items(t):
    c = fresh(t)
    equal(c.call('BF.INSERT k CAPACITY 2 NONSCALING ITEMS a b a c d')[1],
          ((':', 1), (':', 1), (':', 0), ('-', b'ERR non scaling filter is full')))
    equal([c('BF.ADD k b'), c('BF.INFO k EXPANSION')], [0, [None]])
    replies = c.call('BF.INSERT', 'deep', 'CAPACITY', 1, 'EXPANSION', 1, 'ITEMS', *range(9000))[1]
    true(b'maximum size' in replies[-1][1], 'it stops scaling')
    c('RESTORE', 'copy', 0, c('DUMP deep'))
    equal(c('BF.INFO copy FILTERS'), [1024])


@suite.test
def directives_set_the_defaults(t):
    c = t.start(['--bf-error-rate', 0.001, '--bf-initial-size', 64]).conn()
    c('CONFIG SET bf-expansion-factor 0')
    refused(c, 'ERR CONFIG SET failed', 'CONFIG SET bf-error-rate 1')
    c('BF.ADD k a')
    c('BF.INSERT same ERROR 0.001 CAPACITY 64 NONSCALING ITEMS a')
    equal([c('DUMP k'), c('CONFIG GET bf-error-rate')[1]], [c('DUMP same'), b'0.001'])


# ---- formats ----

@suite.test
def a_filter_has_the_bytes_of_redisbloom(t):
    c = fresh(t)
    c('BF.INSERT k ERROR 0.1 CAPACITY 10 ITEMS item1')
    equal([c('BF.SCANDUMP', 'k', cursor) for cursor in (0, 1, 9)], [[1, header()], [9, REDIS_BITS], [0, b'']])
    equal(c('DUMP k')[:-10], REDIS_VALUE)
    rounded = module_value(REDIS_ID - 1, 1, 1, 4, 10, 0.05, 5, BITS_PER_ITEM, 64, 6, REDIS_BITS, 1)
    for value in REDIS_VALUE, rounded:
        c('RESTORE', 'k', 0, payload(value), 'REPLACE')
        equal(c('BF.MEXISTS k item1 item2'), [1, 0])
    c('BF.MADD', 'k', *range(100))
    sizes = [int(line.split()[0][6:]) for line in c('BF.DEBUG k')[2:]]
    true(sizes and all(math.log2(size).is_integer() for size in sizes), 'an old filter keeps rounding its sizes')


@suite.test
def a_filter_with_a_seed_has_the_bytes_of_valkey_bloom(t):
    c = fresh(t)
    equal(c('BF.INSERT', 'k', 'CAPACITY', 20, 'ERROR', 0.01, 'TIGHTENING', 0.5, 'SEED', SEED, 'EXPANSION', 2), [])
    c('BF.MADD', 'k', *VALKEY_ITEMS)
    equal(c('DUMP k')[:-10], VALKEY_VALUE)
    c('RESTORE', 'r', 0, payload(VALKEY_VALUE))
    c('BF.MADD', 'r', *range(100))
    equal(c('BF.MEXISTS', 'r', *VALKEY_ITEMS, *range(100)), [1] * 120)
    refused(c, "ERR this filter has Valkey's hash", 'BF.SCANDUMP r 0')


@suite.test
def a_damaged_dump_is_refused_or_works(t):
    c, rng, outcomes = fresh(t), random.Random(1), set()
    for value in REDIS_VALUE, VALKEY_VALUE:
        for at in range(10, len(value)):
            refused(c, 'ERR', 'RESTORE', 'cut', 0, payload(value[:at]))
            kind, _ = c.call('RESTORE', 'k', 0, payload(value[:at] + rng.randbytes(1) + value[at + 1:]), 'REPLACE')
            outcomes.add(kind)
            if kind == '+' and c.call('BF.ADD k new')[0] == ':':
                equal(c('BF.EXISTS k new'), 1)
    equal(outcomes, {'+', '-'})


@suite.test
def copies_are_equal(t):
    c = fresh(t)
    c('BF.INSERT huge CAPACITY 1000000 ITEMS a')
    for key, (dump, _) in fill(c).items():
        c('COPY', key, 'copy')
        c('RENAME copy renamed')
        c('RESTORE', 'restored', 0, dump, 'REPLACE')
        true(c('DUMP renamed') == c('DUMP restored') == dump, 'copies of %r' % key)
        if key != b'valkey':
            c('DEL loaded')
            chunk = [0]
            while (chunk := c('BF.SCANDUMP', key, chunk[0]))[0]:
                c('BF.LOADCHUNK', 'loaded', *chunk)
            true(c('DUMP loaded') == dump, 'the chunks of %r' % key)


@suite.test
def filters_survive_restarts_and_an_export(t):
    server = t.start(['--appendonly', 'yes'])
    wanted = fill(server.conn())
    for source in 'the WAL', 'a snapshot':
        server.restart()
        true(dumps(server.conn()) == wanted, source)
        server.conn()('SAVE')
    server.stop(keeps_dir=True)
    path = os.path.join(server.dir, 'out.rdb')
    subprocess.run(server.command() + ['--export', path], stdout=subprocess.DEVNULL, cwd=server.dir, check=True)
    true(dumps(t.start(['--import', path]).conn()) == wanted, 'the import')


@suite.test
def filters_are_restored_from_the_archive(t):
    bucket = Bucket(t)
    server = bucket.node()
    fill(server.conn())
    for item in 'after the first start', 'after a restore':
        server.conn()('BF.ADD', 'large', item)
        wanted = dumps(server.conn())
        shipped(server)
        server.kill()
        server = bucket.node()
        true(dumps(server.conn()) == wanted, item)


@suite.test
def an_import_names_a_filter_with_the_old_hash(t):
    value = module_value(REDIS_ID, 1, 1, 1, 2, 10, 0.05, 5, BITS_PER_ITEM, 64, 0, REDIS_BITS, 1)
    server = t.start(['--telemetry-keys', 'yes', '--save', ''])
    refused(server.conn(), 'ERR filters with a 32-bit hash', 'RESTORE', 'old', 0, payload(value))
    server.stop(keeps_dir=True)
    path = os.path.join(server.dir, 'old.rdb')
    with open(path, 'wb') as f:
        f.write(b'REDIS0009' + value[:1] + b'\3old' + value[1:] + b'\xff' + bytes(8))
    ended = subprocess.run(server.command() + ['--import', path], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                           cwd=server.dir, timeout=60)
    equal(ended.returncode, 1)
    true(b"key 'old' in database 0 is a Bloom filter with a 32-bit hash" in ended.stdout, ended.stdout)


@suite.test
def a_replica_has_the_same_bytes(t):
    primary = t.start()
    c = primary.conn()
    c('BF.ADD scaled early')
    replica = t.start(['--replicaof', '127.0.0.1', primary.port])
    wait_until(lambda: replica.info()['master_link_status'] == 'up', 30, 'it has synchronized')
    wanted = fill(c)
    c('WAIT 1 0')
    true(dumps(replica.conn()) == wanted, 'the replica')


# ---- other features ----

@suite.test
def maxmemory_limits_new_layers(t):
    c = t.start(['--maxmemory', '20mb']).conn()
    c('BF.INSERT', 'k', 'CAPACITY', 1000, 'ERROR', 1e-6, 'EXPANSION', 30000, 'ITEMS', *range(1000))
    before = dumps(c)
    for policy in 'noeviction', 'allkeys-lru':
        c('CONFIG', 'SET', 'maxmemory-policy', policy)
        for words in (['BF.RESERVE big 0.01 20000000'], ['BF.ADD k new'], ['BF.MADD k a b'],
                      ['BF.LOADCHUNK', 'big', 1, header(1 << 30, 1 << 33)]):
            refused(c, 'OOM the Bloom filter needs', *words)
        equal([c('BF.ADD k 7'), dumps(c)], [0, before])
    for n in range(40):
        c('BF.INSERT', n, 'CAPACITY', 1000000, 'ITEMS', *range(300))
    wait_until(lambda: c('DBSIZE') < 16, 30, 'filters are evicted')


@suite.test
def transactions_scripts_and_ttls(t):
    c, other = fresh(t), t.server.conn()
    c('BF.ADD k a')
    for item, replies in ('a', [1, 2]), ('b', None):
        c('WATCH k')
        other('BF.ADD', 'k', item)
        c.pipeline([('MULTI',), ('BF.ADD', 'k', 'c'), ('BF.CARD', 'k')])
        equal(c('EXEC'), replies)
    c('PEXPIREAT k 4102444800000')
    equal(c('EVAL', "return redis.call('BF.MADD', KEYS[1], 'a', 'd')", 1, 'k'), [0, 1])
    equal(c('PEXPIRETIME k'), 4102444800000)
    c('PEXPIRE k 1')
    wait_until(lambda: not c('BF.EXISTS k a'), 10, 'it expires')


@suite.test
def events_tracking_and_permissions(t):
    server = t.start(['--notify-keyspace-events', 'Kg'])
    c, listener, cache = server.conn(), server.conn(), server.conn()
    listener('SUBSCRIBE __keyspace@0__:k')
    cache.pipeline([('HELLO', 3), ('CLIENT', 'TRACKING', 'ON'), ('BF.EXISTS', 'k', 'a')])
    c.pipeline([('BF.MADD', 'k', 'a', 'b'), ('BF.ADD', 'k', 'a'), ('DEL', 'k')])
    equal([listener.read()[1][2][1] for _ in range(3)], [b'bloom.reserve', b'bloom.add', b'del'])
    equal(cache.read()[1][0][1], b'invalidate')
    c('ACL SETUSER reader on >secret ~k +@bloom -@write')
    c('AUTH reader secret')
    equal(c('BF.CARD k'), 0)
    for line in 'BF.ADD k a', 'BF.CARD other', 'GET k':
        refused(c, 'NOPERM', line)


if __name__ == '__main__':
    suite.main()
