"""Values of every type and encoding, real servers to exchange them with, and readers for comparing them."""
import json
import os
import random
import struct
import subprocess

from harness import Skip, equal, true
from queries import pairs
from resp import ReplyError
import server as servers

peers = {}
CRC_POLYNOMIAL = 0x95ac9329ac4bc9b5
FAR_MS = 4102444800000


def peer(name):
    """A real server, started once."""
    if name not in peers:
        got = subprocess.run(['sh', os.path.join(servers.ROOT, 'tools', 'peers.sh'), name], stdout=subprocess.PIPE,
                             stderr=subprocess.PIPE)
        path = got.stdout.decode().strip()
        peers[name] = servers.Server(path, args=['--enable-debug-command', 'yes']) if got.returncode == 0 else None
    if peers[name] is None:
        raise Skip('no ' + name)
    return peers[name].conn()


def strings():
    yield [b'SET', b'k', b'']
    for v in (0, -1, 127, -129, 32768, -2 ** 31, 2 ** 31, 2 ** 63 - 1, -2 ** 63):
        yield [b'SET', b'k', b'%d' % v]
    for v in (b'01', b'-0', b'3.5', b'x' * 20, b'ab' * 40, b'y' * 44, b'z' * 45, bytes(range(256)) * 9,
              b'w' * 100000):
        yield [b'SET', b'k', v]
    r = random.Random(1)
    yield [b'SET', b'k', bytes(r.randrange(256) for _ in range(70000))]


def elements(r, n, longest):
    kinds = (lambda: b'%d' % r.randrange(-2 ** r.randrange(1, 63), 2 ** r.randrange(1, 63)),
             lambda: bytes(r.randrange(97, 123) for _ in range(r.randrange(longest))),
             lambda: b'%d' % r.randrange(100),
             lambda: bytes(r.randrange(256) for _ in range(r.randrange(longest))))
    return [r.choice(kinds)() for _ in range(n)]


def collections():
    """Commands that build key k: small and large, short and long elements, integers only."""
    r = random.Random(7)
    for n, longest in ((1, 5), (3, 60), (20, 30), (100, 65), (130, 20), (600, 40), (5000, 12), (3, 9000)):
        items = elements(r, n, longest)
        distinct = list(dict.fromkeys(items))
        ints = [b'%d' % (i * 7919 % 10007 - 3000) for i in range(n)]
        yield [[b'RPUSH', b'k'] + items]
        yield [[b'SADD', b'k'] + distinct]
        yield [[b'SADD', b'k'] + ints]
        scores = [r.choice([b'%d' % r.randrange(-99, 99), b'%.17g' % r.uniform(-1e5, 1e5), b'inf', b'-inf',
                            b'1e-300'])
                  for _ in distinct]
        yield [[b'ZADD', b'k'] + [w for pair in zip(scores, distinct) for w in pair]]
        values = elements(r, len(distinct), longest)
        fields = [w for pair in zip(distinct, values) for w in pair]
        yield [[b'HSET', b'k'] + fields]
        some = [f for f in distinct if r.random() < 0.5][:200] or distinct[:1]
        yield [[b'HSET', b'k'] + fields,
               [b'HPEXPIREAT', b'k', b'%d' % (4102444800000 + n), b'FIELDS', b'%d' % len(some)] + some,
               [b'HPEXPIREAT', b'k', b'4102444800999', b'FIELDS', b'1', some[0]]]


def streams():
    """Small and large ones, entries with the same fields and with others, gaps, groups with and without consumers."""
    r = random.Random(5)
    for n, longest in ((1, 5), (3, 5000), (40, 30), (450, 12), (250, 100)):
        commands = []
        for i in range(n):
            names = [b'a', b'b'] if r.random() < 0.8 else elements(r, r.randrange(1, 4), longest)
            fields = [w for name in names for w in (name, elements(r, 1, longest)[0])]
            commands.append([b'XADD', b'k', b'%d-%d' % (1000 + i // 3, i)] + fields)
        commands.append([b'XDEL', b'k'] + [b'%d-%d' % (1000 + i // 3, i) for i in range(0, n, 7)])
        yield commands
        groups = [[b'XGROUP', b'CREATE', b'k', name, start] for name, start in
                  ((b'g', b'0'), (b'12', b'$'), (b'', b'1001'), (b'none', b'0'))]
        reads = [[b'XREADGROUP', b'GROUP', b'g', name, b'COUNT', b'%d' % count, b'STREAMS', b'k', b'>']
                 for name, count in ((b'one', 1), (b'5', 100), (b'two', 70))]
        yield commands + groups + [[b'XGROUP', b'CREATECONSUMER', b'k', b'12', b'idle']] + reads + \
            [[b'XCLAIM', b'k', b'g', b'one', b'0', b'1002-6', b'RETRYCOUNT', b'70000', b'TIME', b'1234567890123']]


def content(c, key=b'k'):
    """All that clients can see of a key, whatever order its encoding gives."""
    kind = c('TYPE', key)
    deadline = c('PEXPIRETIME', key)
    if kind == b'string':
        return kind, deadline, c('GET', key)
    if kind == b'list':
        return kind, deadline, c('LRANGE', key, 0, -1)
    if kind == b'set':
        return kind, deadline, sorted(c('SMEMBERS', key))
    if kind == b'zset':
        flat = c('ZRANGE', key, 0, -1, 'WITHSCORES')  # 7.0 writes the same scores otherwise
        return kind, deadline, list(zip(flat[::2], map(float, flat[1::2])))
    if kind == b'hash':
        flat = c('HGETALL', key)
        fields = list(flat[::2])
        try:
            ends = c('HPEXPIRETIME', key, 'FIELDS', len(fields), *fields)
        except ReplyError:  # Redis 7.0
            ends = [-1] * len(fields)
        return kind, deadline, sorted(zip(fields, flat[1::2], ends))
    if kind == b'stream':
        facts = c('XINFO', 'STREAM', key, 'FULL', 'COUNT', 0)
        facts = facts if isinstance(facts, dict) else dict(zip(facts[::2], facts[1::2]))
        return kind, deadline, [v for k, v in sorted(facts.items()) if not k.startswith(b'radix')]
    return kind, deadline, None


def build(c, commands):
    for command in commands:
        reply = c.call(*command)
        true(reply[0] != '-', '%r: %r' % (command[:3], reply))


def crc64(data):
    crc = 0
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ CRC_POLYNOMIAL if crc & 1 else crc >> 1
    return crc


def payload(body, version=10):
    body += struct.pack('<H', version)
    return body + struct.pack('<Q', crc64(body))


def values(peer):
    """Lists of commands that build key k, as far as this peer has the commands."""
    everything = [[s] for s in strings()] + list(collections()) + list(streams())
    if peer == 'redis7':
        return [c for c in everything if not any(w[0] == b'HPEXPIREAT' for w in c)]
    return everything


def fill(c, peer):
    """Builds every value under a name of its own, in three databases; some with deadlines. {(db, name): content}"""
    names, rng = [], random.Random(1)
    for i, commands in enumerate(values(peer)):
        db, name = i % 3 * 5, rng.choice([b'key:%d', b'%d', b'a long name of a key with the number %d']) % i
        c('SELECT', db)
        build(c, commands)
        if i % 4 == 0:
            c('PEXPIREAT', b'k', FAR_MS + i)
        c('RENAME', b'k', name)
        names.append((db, name))
    return {at: see(c, *at) for at in names}


def see(c, db, name):
    c('SELECT', db)
    return content(c, name), c('OBJECT', 'ENCODING', name)


def without(value, names):
    """XINFO's answer without these fields, which are not the same in all versions."""
    if not isinstance(value, (list, tuple)):
        return value
    return [without(v, names) for i, v in enumerate(value)
            if v not in names and not (i and value[i - 1] in names)]


def refuses(t, path, *args):
    """Starts weft with this file; what it says when it ends with status 1."""
    server = t.start(start=False, port=servers.free_port())
    got = subprocess.run(server.command() + ['--import', path] + list(args), stdout=subprocess.PIPE,
                         stderr=subprocess.STDOUT, cwd=server.dir, timeout=60)
    equal(got.returncode, 1)
    lines = [line for line in got.stdout.decode().split('\n') if 'Cannot load' in line]
    equal(len(lines), 1)
    return lines[0]


def stream_content(c, key):
    """Without what a server does not write down exactly: when things happened, and how much a group has read."""
    facts = pairs(c('XINFO', 'STREAM', key, 'FULL', 'COUNT', 0))
    groups = [[g[b'name'], g[b'last-delivered-id'], [[at, consumer, time_ms == 0, deliveries]
                                                     for at, consumer, time_ms, deliveries in g[b'pending']]]
              for g in map(pairs, facts[b'groups'])]
    names = (b'entries', b'last-generated-id', b'max-deleted-entry-id', b'entries-added')
    return b'stream', c('PEXPIRETIME', key), [facts[name] for name in names] + [groups]


def contents(c, databases=range(16)):
    """{'db key': [type, expiry time, value]}, as JSON can hold it."""
    found = {}
    for db in databases:
        c('SELECT', db)
        for key in sorted(c('KEYS', '*')):
            found['%d %s' % (db, key.decode())] = (stream_content if c('TYPE', key) == b'stream' else content)(c, key)
    return json.loads(json.dumps(found, default=lambda text: text.decode('latin-1')))


def fill_all_types(c, count=2000):
    """Something of every type, in two databases, with deadlines, groups and large collections."""
    for db in (0, 3):
        commands = [('SELECT', db)]
        for i in range(count):
            commands += [('SET', 's%d' % i, 'v%d' % i), ('SET', 'ttl%d' % i, 'x' * (i % 300), 'PX', 10000000 + i)]
        for i in range(count * 2):
            commands += [('HSET', 'h%d' % (i % 7), 'f%d' % i, i), ('SADD', 'set%d' % (i % 5), 'm%d' % i),
                         ('ZADD', 'z%d' % (i % 5), i * 1.5, 'm%d' % i), ('RPUSH', 'l%d' % (i % 5), 'e%d' % i),
                         ('XADD', 'x%d' % (i % 3), '%d-1' % (i + 1), 'f', i)]
        commands += [('HPEXPIRE', 'h1', 9999999, 'FIELDS', 2, 'f1', 'f8'), ('XGROUP', 'CREATE', 'x1', 'g', 0),
                     ('XREADGROUP', 'GROUP', 'g', 'joe', 'COUNT', 10, 'STREAMS', 'x1', '>'),
                     ('SETRANGE', 'big', 3000000, 'end'), ('PFADD', 'hll', 'a', 'b', 'c')]
        for at in range(0, len(commands), 1000):
            for reply in c.pipeline(commands[at:at + 1000]):
                true(reply[0] != '-', reply)
    c('SELECT', 0)


def code(name, value, function=None, padding=0):
    return "#!lua name=%s\nredis.register_function('%s', function() return %d end) --%s" % (
        name, function or name, value, 'x' * padding)


def load(server, **values):
    with server.conn() as c:
        for name, value in values.items():
            equal(c('FUNCTION', 'LOAD', 'REPLACE', code(name, value)), name.encode())
