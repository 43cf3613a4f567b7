#!/usr/bin/python3
"""Definitions of indexes in files: those of Redis's module, backups and the archive."""
import os
import pathlib
import string
import struct
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from admin import Admin, Suite  # noqa: E402
import archives  # noqa: E402
from cluster import QUICK, Cluster  # noqa: E402
from harness import equal, true, wait_for  # noqa: E402
import loads  # noqa: E402
from loads import rdb_file, rdb_string  # noqa: E402
import masters  # noqa: E402
from peaks import check_peak  # noqa: E402
from resp import encode  # noqa: E402

suite = Suite('search-files')
TEXT, NUMERIC, TAG, VECTOR, SHAPE = 1, 2, 8, 16, 32


def module_data(name, encoding, fields):
    """A str is saved with a terminating zero, and bytes without."""
    def field(value):
        if isinstance(value, float):
            return b'\4' + struct.pack('<d', value)
        if isinstance(value, int):
            return b'\2\x81' + struct.pack('>Q', value % (1 << 64))
        return b'\5' + rdb_string(value if isinstance(value, bytes) else value.encode() + b'\0')
    letters = string.ascii_uppercase + string.ascii_lowercase + string.digits + '-_'
    module_id = sum(letters.index(letter) << 58 - 6 * i for i, letter in enumerate(name)) | encoding
    return b'\xf7\x81' + struct.pack('>Q', module_id) + b''.join(map(field, [1, *fields])) + b'\0'


def redis_field(name, kind, *rest):
    return [name, 0, kind, 0, -1, *rest]


def redis_index(name, fields, aliases=()):
    """On the hashes k:*, in the encodings from 24 on."""
    rule = ['HASH', 1, 'k:', 0, 0, 0, 0, 1.0, 0, 0]
    return [name, 0x53, len(fields), *sum(fields, []), *rule, 0, len(aliases), *aliases]


def redis_indexes(*indexes, encoding=25):
    return module_data('ft_index0', encoding, [len(indexes), *sum(indexes, [])])


def document(n):
    return {b't': b'running dogs' if n % 2 else b'a cat', b'g': b'x|%d' % n, b'n': b'%d' % n,
            b'v': struct.pack('<2f', n, 0)}


def rdb_hash(key, fields):
    return b'\4' + rdb_string(key) + bytes([len(fields)]) + b''.join(map(rdb_string, sum(fields.items(), ())))


HNSW = 8, 2, 1, 0, 0, 2, 0, 0, 16, 200, 10, 0.01    # two FLOAT32, by L2
FIELDS = [redis_field('t', TEXT, 0, 1.0), redis_field('g', TAG, 0, b'|'), redis_field('n', NUMERIC),
          redis_field('v', VECTOR, *HNSW)]
INDEX = redis_index('i', FIELDS, ['alias'])
DOCUMENTS = b''.join(rdb_hash(b'k:%d' % n, document(n)) for n in range(50)) + rdb_hash(b'other', document(7))
OLD = 'FT.CREATE old SCHEMA g TAG'


def write_file(t, data):
    path = pathlib.Path(t.server.dir, 'import.rdb')
    path.write_bytes(data)
    return path


def fill(c):
    c('FT.CREATE i PREFIX 1 k: SCHEMA t TEXT g TAG SEPARATOR | n NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 '
      'DISTANCE_METRIC L2')
    c('FT.ALIASADD alias i')
    c.pipeline([('HSET', 'k:%d' % n, *sum(document(n).items(), ())) for n in range(50)])


def check_index(*servers, names=(b'i',)):
    nearest = '(dog @n:[10 30])=>[KNN 2 @v $q AS d]', 'PARAMS', 2, 'q', struct.pack('<2f', 0, 0), 'NOCONTENT'
    for server in servers:
        with server.conn() as c:
            wait_for(lambda c=c: c.call('FT.SEARCH alias @g:{x} LIMIT 0 0'), ('*', ((':', 50),)))
            equal(c('FT._LIST'), list(names))
            equal(c('FT.SEARCH i @g:{7} NOCONTENT'), [1, b'k:7'])
            equal(c('FT.SEARCH', 'i', *nearest), [2, b'k:11', b'k:13'])


@suite.test
def indexes_of_redis_arrive_by_import_sync_and_load(t):
    data = rdb_file(redis_indexes(INDEX, redis_index('shapes', [redis_field('s', SHAPE, 0)])) + DOCUMENTS)
    imported, primary = t.start(['--import', write_file(t, data)]), masters.Puppet()
    imported.restart()
    replica = t.start([])
    replica.conn().pipeline([OLD.split(), ('REPLICAOF', '127.0.0.1', primary.port)])
    primary.offer(data)
    with Cluster(t, 2, [*QUICK, '--cluster-replication-factor', 1]) as cluster:
        cluster.call(1, OLD)
        loads.load(cluster.nodes[2].conn(), data)
        for server in imported, replica, *cluster.nodes.values():
            check_index(server, names=(b'i', b'shapes'))
            true(b'GEOSHAPE' in server.conn().call('FT.SEARCH shapes *')[1], 'the reason is given')
            true(b"index 'shapes' is kept, but cannot be queried" in server.log(), server.log_tail())


@suite.test
def unreadable_indexes_cost_no_keys(t):
    many_aliases = redis_index('i' * (1 << 20), FIELDS, ['a'] * 1000)
    for indexes in (redis_indexes(INDEX, encoding=99), redis_indexes(INDEX, INDEX[:-5]), redis_indexes(many_aliases)):
        server = t.start(['--import', write_file(t, rdb_file(indexes + DOCUMENTS))])
        equal([server.conn()(command) for command in ('DBSIZE', 'FT._LIST')], [51, []])
        true(b"cannot read: 'ft_index0'. If search indexes are missing" in server.log(), server.log_tail())


@suite.test
def the_vectors_in_valkeys_indexes_are_not_held_in_memory(t):
    data = rdb_file(module_data('Vk-Search', 1, [bytes(1 << 20)] * 64) + DOCUMENTS)
    server = t.start(['--import', write_file(t, data), '--maxmemory', '8mb'])
    equal(server.conn()('DBSIZE'), 51)
    true(b"'Vk-Search'" in server.log(), server.log_tail())
    check_peak(server, 'an import', limit_mb=8)


@suite.test
def a_damaged_definition_is_found_before_data_is_replaced(t):
    c = t.start([]).conn()
    c('SET kept 1')
    code = encode('FT.CREATE i SCHEMA g TAG'.split())
    note = b'\xfa' + rdb_string(b'weft-search')
    for head, damaged in (note, code[:-3]), (note, code[1:]), (note, code[:-2] + b'xx'), (b'\xf5', code[:-3]):
        loads.upload(c, rdb_file(head + rdb_string(damaged) + DOCUMENTS))
        true('definition of a search index is damaged' in loads.rests_in(c, 'failed')['error'], damaged)
        equal(c('KEYS *'), [b'kept'])


@suite.test
def a_backup_restores_the_indexes(t):
    with Cluster(t, 2, [*QUICK, '--cluster-replication-factor', 1]) as cluster:
        c, path = cluster.nodes[1].conn(), os.path.join(cluster.nodes[1].dir, 'backup.rdb')
        admin = Admin(t, '-p', cluster.nodes[1].port)
        fill(c)
        admin('backup', path)
        c('FT.DROPINDEX i DD')
        c(OLD)
        admin('restore', path, '--yes')
        check_index(*cluster.nodes.values(), t.start(['--import', path]))


@suite.test
def the_archive_restores_the_indexes_of_a_moment(t):
    bucket = archives.Bucket(t)
    server = bucket.node('--topology', 'single')
    c = server.conn()
    fill(c)
    archives.shipped(server)
    before = archives.moment(server)
    c('FT.DROPINDEX i DD')
    c(OLD)
    archives.shipped(server)
    equal(bucket.node('--archive-read-only', 'yes').conn()('FT._LIST'), [b'old'])
    Admin(t, '-p', server.port)('restore', '--archive', before, '--yes')
    check_index(server)
    archives.shipped(server)
    check_index(bucket.node('--archive-read-only', 'yes'))


@suite.test
def the_archive_of_a_lost_cluster_has_the_indexes(t):
    bucket = archives.new_bucket(t)
    with archives.new_cluster(t, bucket, 2, 1) as cluster:
        fill(cluster.nodes[2].conn())
        archives.settle(cluster, 1)
        archives.lose_all(cluster)
    check_index(bucket.node('--archive-read-only', 'yes'))


if __name__ == '__main__':
    suite.main()
