"""What record.py and stored_test.py share: reading all data from a server, and starting servers on a fixture.
A fixture's name is its path below this directory without the extension, such as 0.1.0/wal."""
import glob
import hashlib
import json
import os
import pathlib
import re
import sys
import tarfile

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(os.path.dirname(HERE), 'support'))
import loads  # noqa: E402
import masters  # noqa: E402
from cluster import Cluster  # noqa: E402
from harness import equal  # noqa: E402
from history import FILTER_PROBES, QUERIES, SETTINGS_DIRECTIVES  # noqa: E402
from resp import plain  # noqa: E402

RELEASES = sorted(os.path.dirname(path) for path in glob.glob('*/names.txt', root_dir=HERE))
DATABASES = 16
SHOWN_MAX = 700  # of a value's JSON; a longer one is represented by its SHA-256


def as_text(value):
    if isinstance(value, (list, tuple)):
        return [as_text(item) for item in value]
    return value.decode('latin-1') if isinstance(value, bytes) else value


def pick(flat, *names):
    fields = dict(zip(flat[::2], flat[1::2]))
    return [fields[name.encode()] for name in names]


def read_hash(c, key):
    fields = sorted(c('HKEYS', key))
    return list(zip(fields, c('HMGET', key, *fields), c('HPEXPIRETIME', key, 'FIELDS', len(fields), *fields)))


def read_stream(c, key):
    """The pending entries include their consumer, delivery time and delivery count."""
    *stream, groups = pick(c('XINFO', 'STREAM', key, 'FULL', 'COUNT', 0), 'last-generated-id', 'max-deleted-entry-id',
                           'entries-added', 'entries', 'groups')
    return stream + [pick(group, 'name', 'last-delivered-id', 'entries-read', 'pending')
                     + [pick(consumer, 'name', 'pel-count') for consumer in pick(group, 'consumers')[0]]
                     for group in groups]


def read_filter(c, key):
    """Its shape and count, a digit for each probe, and a digest of its bits. Its size in memory may change."""
    shape = pick(c('BF.INFO', key), 'Capacity', 'Number of filters', 'Number of items inserted', 'Expansion rate')
    bits = hashlib.sha256()
    cursor, _ = c('BF.SCANDUMP', key, 0)
    while cursor:
        cursor, chunk = c('BF.SCANDUMP', key, cursor)
        bits.update(chunk or b'')
    return [*shape, ''.join(map(str, c('BF.MEXISTS', key, *FILTER_PROBES))), bits.hexdigest()[:16]]


READERS = {
    'string': lambda c, key: c('GET', key),
    'list': lambda c, key: c('LRANGE', key, 0, -1),
    'set': lambda c, key: sorted(c('SMEMBERS', key)),
    'zset': lambda c, key: c('ZRANGE', key, 0, -1, 'WITHSCORES'),
    'hash': read_hash,
    'stream': read_stream,
    'ReJSON-RL': lambda c, key: c('JSON.GET', key),
    'MBbloom--': read_filter,
}


def read_indexes(c):
    """Their names, and if there are any, the keys that each query finds. None: it is refused, as by a dropped alias."""
    rows = [['index', name] for name in sorted(c('FT._LIST'))]
    for words in QUERIES if rows else ():
        reply = c.call(*words)
        rows.append(['query', *words[1:3], None if reply[0] == '-' else sorted(plain(reply)[1:])])
    return rows


def contents(server):
    """One line of JSON for each key: database, name, type, expiry time, value. Then those of indexes and libraries."""
    lines = []
    with server.conn() as c:
        for database in range(DATABASES):
            c('SELECT', database)
            for key in sorted(c('KEYS', '*')):
                kind = c('TYPE', key).decode()
                value = as_text(READERS[kind](c, key))
                if len(json.dumps(value)) > SHOWN_MAX:
                    value = {'sha256': hashlib.sha256(json.dumps(value).encode()).hexdigest()}
                lines.append(json.dumps([database, as_text(key), kind, c('PEXPIRETIME', key), value]))
        c('SELECT', 0)
        lines += [json.dumps(as_text(row)) for row in read_indexes(c)]
        libraries = c('FUNCTION', 'LIST', 'WITHCODE')
    return lines + sorted(json.dumps(as_text(pick(library, 'library_name', 'library_code'))) for library in libraries)


def settings(server):
    """One line of JSON for each user, and for each directive that history.py shares."""
    def sort_passwords(user):   # their order differs between members
        return re.sub(rb'( #\w+)+', lambda hashes: b' ' + b' '.join(sorted(hashes[0].split())), user)

    with server.conn() as c:
        users = sorted(map(sort_passwords, c('ACL', 'LIST')))
        directives = [c('CONFIG', 'GET', name) for name in SETTINGS_DIRECTIVES]
    return [json.dumps(as_text(line)) for line in users + directives]


def having(fixture):
    """That fixture of each release that has it."""
    found = [f'{release}/{fixture}' for release in RELEASES if os.path.exists(f'{HERE}/{release}/{fixture}.tar.xz')]
    assert found, 'no release has ' + fixture
    return found


def expected(name):
    with open(os.path.join(HERE, name + '.jsonl')) as file:
        return file.read().splitlines()


def assert_holds(server, name):
    got, wanted = set(contents(server)), set(expected(name))
    equal(sorted(got - wanted), sorted(wanted - got), 'keys that differ from %s.jsonl' % name)


def unpack(name, directory):
    with tarfile.open(os.path.join(HERE, name + '.tar.xz')) as archive:
        archive.extractall(directory)
    return directory


def give_acl_file(server, text):
    path = pathlib.Path(server.dir, 'users.acl')
    path.write_text(text)
    server.args += ['--aclfile', str(path)]


def follow(c, primary, *options):
    """Begins a load that follows a masters.Puppet, whose snapshot has the key `copied`."""
    load_id = c('LOAD', 'STAGE', 'PRIMARY', '127.0.0.1', primary.port, *options, 'FOLLOW')
    primary.offer(masters.snapshot({b'copied': b'1'}))
    loads.rests_in(c, 'staged')
    c('LOAD', 'START', load_id)
    loads.rests_in(c, 'following')


def restarted(t, size, prefix, args, **how):
    """A Cluster whose node N starts with the files of the fixture PREFIX-N, and with PREFIX.conf if there is one."""
    def prepare(node, s):
        config = pathlib.Path(HERE, prefix + '.conf')
        s.config = str(config) if config.exists() else None
        unpack(f'{prefix}-{node}', s.dir)
    return Cluster(t, size, args, prepare=prepare, **how)
