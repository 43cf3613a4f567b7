#!/usr/bin/python3
"""The JSON commands: their replies (json_cases.txt), their limits, and how they work beside other features."""
import json
import os
import random
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from placement import heat, key_on, placed  # noqa: E402
from queries import fails  # noqa: E402
from resp import plain  # noqa: E402
import topologies  # noqa: E402

suite = Suite('json')

DOCUMENT = '{"n":2,"t":true,"s":"x","a":[1,2]}'
# Each changes or reads DOCUMENT. The key goes after the name.
WRITES = [line.split() for line in '''SET $.n 3; MSET $.n 3; MERGE $ {"n":3}; DEL $.n; FORGET $.n; CLEAR $.a;
    TOGGLE $.t; NUMINCRBY $.n 2; NUMMULTBY $.n 2; NUMPOWBY $.n 2; STRAPPEND $.s "y"; ARRAPPEND $.a 3 4;
    ARRINSERT $.a 0 3; ARRPOP $.a; ARRTRIM $.a 1 1'''.split(';')]
READS = [line.split() for line in
         'GET $; TYPE $; RESP $; STRLEN $.s; ARRLEN $.a; ARRINDEX $.a 1; OBJLEN $; OBJKEYS $'.split(';')]


def compact(value):
    return json.dumps(value, separators=(',', ':'))


def notation(reply):
    kind, value = reply
    if value is None:
        return 'nil'
    if kind == '*':
        return '(%s)' % ' '.join(map(notation, value))
    return kind.strip('$') + (str(value) if kind == ':' else value.decode())


def contents(c):
    return {key: notation(c.call('JSON.GET', key)) for key in c('KEYS', '*')}


def refuses(c, words, text):
    before = contents(c)
    kind, error = c.call(*words)
    true(kind == '-' and text.encode() in error, '%.200r: wanted an error with %r, got %.200r' % (words, text, error))
    equal(contents(c), before)


def play(server, protocol, after_each=lambda c: None):
    with open(os.path.join(HERE, 'json_cases.txt'), encoding='utf-8') as f:
        paragraphs = f.read().split('\n\n')[1:]
    with server.conn() as c:
        c('HELLO', protocol)
        for paragraph in paragraphs:
            c('FLUSHALL')
            for line in paragraph.splitlines():
                command, *replies = line.split(' => ')
                words = [b'' if word == '~' else word.replace('~', ' ').encode() for word in command.split()]
                wanted = replies[0 if protocol == 2 else -1]
                if wanted.startswith('!'):
                    refuses(c, words, wanted[1:])
                    continue
                equal(notation(c.call(*words)), wanted, command)
                if command != 'MULTI' and wanted != '+QUEUED':
                    after_each(c)


def emptied(server):
    with server.conn() as c:
        c('JSON.SET', 'emptied', '$', '{"a":1,"b":2}')
        equal(c('JSON.DEL', 'emptied', '$.*'), 2)
        return notation(c.call('JSON.GET', 'emptied'))


@suite.test
def replies_in_both_protocols(t):
    for protocol in 2, 3:
        play(t.server, protocol)
    equal(emptied(t.server), 'nil')


@suite.test
def expand_replies_maps_and_booleans(t):
    with t.server.conn() as c:
        c('HELLO', 3)
        c('JSON.SET', 'k', '$', '[{"a\\n":[true,"\\u00e9"]}]')
        value = ('%', (('$', b'a\n'), ('*', (('#', True), ('$', 'é'.encode())))))
        equal(c.call('JSON.GET', 'k', 'FORMAT', 'EXPAND', '$[0]'), ('*', (('*', (value,)),)))
        equal(c.call('JSON.ARRPOP', 'k', 'FORMAT', 'EXPAND', '$'), ('*', (value,)))


@suite.test
def a_member_replies_the_same_and_its_peer_follows(t):
    with Cluster(t, 2) as cluster, cluster.nodes[2].conn() as peer:
        def compare(c):
            wanted = contents(c)
            wait_until(lambda: contents(peer) == wanted, 10, 'the peer has %r' % wanted, 0.002)
        play(cluster.nodes[1], 2, compare)
        equal(emptied(cluster.nodes[1]), '{}')


@suite.test
def home_keys_reply_the_same(t):
    with topologies.start(t.options.server, 'consistent', t.options.shards) as node:
        play(node, 3)
        equal(emptied(node), 'nil')


@suite.test
def the_tests_know_every_command(t):
    c = t.server.conn()
    names = {name.decode().split('|')[0].upper() for name in c('ACL', 'CAT', 'json')}
    equal(names, {'JSON.' + words[0] for words in WRITES + READS + [['MGET'], ['DEBUG']]})
    true(any(line.startswith(b'MEMORY') for line in c('JSON.DEBUG', 'HELP')), 'the help names MEMORY')
    c('JSON.SET', 'k', '$', DOCUMENT)
    equal(c('JSON.DEBUG', 'MEMORY', 'k'), c('MEMORY', 'USAGE', 'k'))


@suite.test
def bad_input_changes_nothing(t):
    c = t.server.conn()
    c('JSON.SET', 'k', '$', DOCUMENT)
    c('RPUSH', 'list', '1')
    for name, path, *rest in WRITES + READS:
        refuses(c, ['JSON.' + name, 'list', path, *rest], 'WRONGTYPE')
        for bad in '$[', '$.a[?(@>)]', '.a[1':
            refuses(c, ['JSON.' + name, 'k', bad, *rest], 'position')
        if name not in ('SET', 'MSET', 'MERGE', 'DEL', 'FORGET', 'GET', 'TYPE', 'RESP'):
            refuses(c, ['JSON.' + name, 'none', path, *rest], 'exist')
    for name in 'SET MSET MERGE NUMINCRBY STRAPPEND ARRAPPEND ARRINDEX'.split():
        for bad in '', '{"a":}', '[1]]', '01', '1e999', '"\\ud800"', b'"\xff"':
            refuses(c, ['JSON.' + name, 'k', '$.*', bad], 'line 1')
        refuses(c, ['JSON.' + name, 'k', '$.*', b'\x80\x04pickled'], "column 1 (Couldn't parse as UTF-8 string)")


@suite.test
def nesting_ends_at_128(t):
    def nested(levels):
        return '{"a":' * levels + '0' + '}' * levels
    c = t.server.conn()
    for words, room in (('SET k $', 128), ('SET k $.n', 127), ('SET k $.new', 127), ('SET k $..[?(@==2)]', 126),
                        ('MERGE k $.a', 127), ('ARRAPPEND k $.a 0', 126), ('ARRINSERT k $.a 0', 126),
                        ('MSET k $.n [[0]] k $.n[0][0]', 125)):
        c('JSON.SET', 'k', '$', DOCUMENT)
        command = ('JSON.' + words).split()
        refuses(c, [*command, nested(room + 1)], 'recursion limit exceeded')
        c(*command, nested(room))
        true(nested(room) in compact(json.loads(c('JSON.GET', 'k', 'INDENT', ' '))), words)


@suite.test
def work_that_would_explode_is_refused(t):
    c = t.server.conn()
    large, repeated = compact('x' * 200000), '$[%s]' % ','.join('0' * 1000)
    c('JSON.MSET', 'wide', '$', compact([[]] * 1000), 'long', '$', '[%s]' % large, 'deep', '$', '[' * 100 + ']' * 100)
    for name in 'SET', 'MSET', 'MERGE', 'ARRAPPEND':
        refuses(c, ['JSON.' + name, 'wide', '$[*]', large], 'too large')
    refuses(c, ['JSON.ARRAPPEND', 'wide', '$[*]', *[0] * 2000], 'too large')
    for name in 'GET', 'MGET', 'RESP', 'STRLEN':
        refuses(c, ['JSON.' + name, 'long', repeated], ' too ')
    refuses(c, ['JSON.GET', 'deep', 'INDENT', large], 'too large')
    for name in 'GET', 'DEL':
        refuses(c, ['JSON.' + name, 'deep', '$' + '..*' * 10], ' too ')


@suite.test
def mset_is_like_several_sets(t):
    c, start = t.server.conn(), '{"a":{"a":[1,{}]},"b":[{"b":2}]}'
    for _ in range(1500):
        triples = [['k', '$' + ''.join(random.choices('.a .a .b .c .d [0] .* ..b'.split(), k=random.randrange(3))),
                    random.choice(['3', '{}', '[{},4]', start])] for _ in range(random.randint(2, 4))]
        reset, get = ['JSON.SET', 'k', '$', start], ['JSON.GET', 'k']
        *replies, result = c.pipeline([reset, *(['JSON.SET', *triple] for triple in triples), get])
        errors = [reply for reply in replies if reply[0] == '-']
        summary = ('$', None) if ('$', None) in replies else ('+', b'OK')
        equal(c.pipeline([reset, sum(triples, ['JSON.MSET']), get])[1:],
              [errors[0], ('$', start.encode())] if errors else [summary, result], repr(triples))


def edit_rows(c, rows):
    """Makes one random change to several rows, on the server and in `rows`."""
    first, step, n = random.randrange(len(rows)), random.randint(20, 90), random.randrange(1000)
    path, chosen = '$[%d::%d]' % (first, step), rows[first::step]
    words, change = random.choice([
        (['NUMINCRBY', '.n', n], lambda row: row.update(n=row['n'] + n)),
        (['STRAPPEND', '.s', compact('y' * n)], lambda row: row.update(s=row['s'] + 'y' * n)),
        (['ARRAPPEND', '.a', n, '[]'], lambda row: row['a'].extend([n, []])),
        (['ARRINSERT', '.a', 0, n, 1], lambda row: row.update(a=[n, 1] + row['a'])),
        (['ARRTRIM', '.a', 1, 2], lambda row: row.update(a=row['a'][1:3])),
        (['MERGE', '', '{"m%d":1,"n":0}' % n], lambda row: row.update({'m%d' % n: 1, 'n': 0})),
        (['DEL', ''], rows.remove)])
    c('JSON.' + words[0], 'k', path + words[1], *words[2:])
    for row in chosen:
        change(row)


@suite.test
def a_large_document_is_edited_in_many_places(t):
    with Cluster(t, 2) as cluster:
        for server in t.server, cluster.nodes[1]:
            c, rows = server.conn(), [{'id': i, 'n': 0, 's': '', 'a': [i]} for i in range(600)]
            c('JSON.SET', 'k', '$', compact(rows))
            for _ in range(100):
                edit_rows(c, rows)
                equal(c('JSON.GET', 'k').decode(), compact(rows))
            equal(c('JSON.GET', 'k', 'INDENT', ' ', 'NEWLINE', '\n', 'SPACE', ' ').decode(), json.dumps(rows, indent=1))
        wait_until(lambda: cluster.call(2, 'JSON.GET', 'k') == compact(rows).encode(), 10, 'the peer has the same')


@suite.test
def a_string_grows_by_pieces(t):
    c = t.server.conn()
    for start in '', 'long' * 2000:
        for path, wrap in ('$', lambda s: s), ('$.s', lambda s: {'s': s, 'n': 1}), ('$[1]', lambda s: [0, s, {}]):
            text = start
            c('JSON.SET', 'k', '$', compact(wrap(text)))
            for count in [1, 2000, 1] + [20] * 60 + [2000, 2000]:
                piece = 'a"\n\0' * count
                text += piece
                equal(c('JSON.STRAPPEND', 'k', path, compact(piece)), [len(text)])
            c('COPY', 'k', 'copy', 'REPLACE')
            c('RESTORE', 'restored', 0, c('DUMP', 'k'), 'REPLACE')
            equal(c('JSON.MGET', 'k', 'copy', 'restored', '.'), [compact(wrap(text)).encode()] * 3)
            equal(c('JSON.STRLEN', 'k', path), [len(text)])
            c('JSON.SET', 'k', path, '"new"')
            equal(c('JSON.STRAPPEND', 'k', path, '"er"'), [5])
            equal(c('JSON.GET', 'k').decode(), compact(wrap('newer')))


@suite.test
def writes_are_announced_and_reads_are_not(t):
    server = t.start(['--notify-keyspace-events', 'Kd'])
    c, listener, watcher = server.conn(), server.conn(), server.conn()
    listener('SUBSCRIBE', '__keyspace@0__:k')
    for name, *rest in READS + WRITES:
        c('JSON.SET', 'k', '$', DOCUMENT)
        equal(plain(listener.read())[2], b'json.set')
        watcher('WATCH', 'k')
        c('JSON.' + name, 'k', *rest)
        writes = [name, *rest] in WRITES
        watcher('MULTI')
        equal(watcher('EXEC'), None if writes else [], name)
        if writes:
            equal(plain(listener.read())[2].decode(), 'json.' + name.lower().replace('forget', 'del'))
    c('JSON.TOGGLE', 'k', '$.n')
    c('JSON.DEL', 'k')
    equal(plain(listener.read())[2], b'json.del')


@suite.test
def reads_are_tracked(t):
    c, reader = t.server.conn(), t.server.conn()
    c('JSON.SET', 'k', '$', DOCUMENT)
    reader('HELLO', 3)
    reader('CLIENT', 'TRACKING', 'ON')
    for name, *rest in READS + [['MGET', '$']]:
        reader('JSON.' + name, 'k', *rest)
        c('JSON.TOGGLE', 'k', '$.t')
        equal(plain(reader.read()), [b'invalidate', [b'k']], name)


@suite.test
def acls_know_categories_and_keys(t):
    c = t.start().conn()
    c('ACL', 'SETUSER', 'reader', 'on', 'nopass', '~k*', '+@json', '-@write')
    c('ACL', 'SETUSER', 'writer', 'on', 'nopass', '~k*', '+json.mset')
    c('ACL', 'SETUSER', 'blind', 'on', 'nopass', '%W~*', '+@json')
    c('AUTH', 'blind', '')
    fails(c.call('JSON.DEBUG', 'MEMORY', 'k', '$[?(@==2)]'), 'NOPERM')  # a filter would reveal values
    c('AUTH', 'writer', '')
    c('JSON.MSET', 'k', '$', DOCUMENT, 'k2', '$', 1)
    fails(c.call('JSON.MSET', 'k', '$', 1, 'other', '$', 1), 'NOPERM')
    c('AUTH', 'reader', '')
    for name, *rest in WRITES:
        fails(c.call('JSON.' + name, 'k', *rest), 'NOPERM')
    for name, *rest in READS + [['MGET', '$']]:
        c('JSON.' + name, 'k', *rest)
        fails(c.call('JSON.' + name, 'other', *rest), 'NOPERM')


@suite.test
def documents_expire_and_are_evicted(t):
    server = t.start()
    c = server.conn()
    c('JSON.SET', 'k', '$', DOCUMENT)
    c('PEXPIRE', 'k', 20)
    wait_until(lambda: c('DBSIZE') == 0, 5, 'it expires')
    c('JSON.SET', 'k', '$', DOCUMENT)
    c('CONFIG', 'SET', 'maxmemory-policy', 'noeviction', 'maxmemory', 1)
    for name, *rest in WRITES:
        if name in ('DEL', 'FORGET', 'CLEAR', 'ARRPOP', 'ARRTRIM'):
            c('JSON.' + name, 'k', *rest)
        else:
            refuses(c, ['JSON.' + name, 'k', *rest], 'OOM')
    limit = int(server.info('memory')['used_memory']) + (4 << 20)
    c('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru', 'maxmemory', limit)
    text = compact(['x' * 1000] * 20)
    for i in range(800):
        c('JSON.SET', i, '$', text)
    wait_until(lambda: c('DBSIZE') < 400, 5, 'documents are evicted')


@suite.test
def several_keys_are_split_among_their_holders(t):
    with placed(t, 3, 1) as cluster, cluster.nodes[1].conn() as c:
        a, b, d = (key_on(cluster, node) for node in (1, 2, 3))
        equal(c('JSON.MSET', d, '$', '{}', a, '$', '{"n":1}', b, '$', '{"n":2}', d, '$.n', 3), b'OK')
        equal(c('JSON.MGET', b, 'none', d, a, b, '.n'), [b'2', None, b'3', b'1', b'2'])
        refuses(c, ['JSON.MSET', a, '$', 0, b, '$', '{'], 'line 1')
        refuses(c, ['JSON.MSET', a, '$', 0, b, '$[', 0], 'position')
        refuses(c, ['JSON.MSET', a, '$', 0, b, '$'], 'wrong number of arguments')
        refuses(c, ['JSON.MGET', a, b, '$['], 'position')
        equal(c('JSON.MSET', a, '$.n', 4, d, '$.no.such', 0), None)
        c('CONFIG', 'SET', 'cluster-hot-replicas-percent', 5)
        equal(heat(cluster, c, 'JSON.GET', b, '.n'), ('$', b'2'))
        cluster.call(2, 'JSON.NUMINCRBY', b, '.n', 1)
        wait_until(lambda: c('JSON.GET', b, '.n') == b'3', 10, 'the hot replica is dropped')


if __name__ == '__main__':
    suite.main()
