#!/usr/bin/python3
"""Search on one node: its answers, its definitions, and what it does beside the other features."""
import os
import random
import sys
import threading

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import masters  # noqa: E402
import search_model as model  # noqa: E402
from search_slices import begin_drop, fill  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from peaks import check_peak, save  # noqa: E402
from resp import encode  # noqa: E402

suite = Suite('search')
TAGS = 'FT.CREATE i PREFIX 1 k: SCHEMA g TAG n NUMERIC'


def keys(c, query, index='i'):
    found = c('FT.SEARCH', index, query, 'NOCONTENT', 'LIMIT', 0, 1000, 'DIALECT', 2)
    equal(found[0], len(found) - 1)
    return b' '.join(found[1:]).decode()


def check_error(c, command, text):
    kind, reply = c.call(*command) if isinstance(command, tuple) else c.call(command)
    true(kind == '-' and text.encode() in reply, '%.100s: %r' % (command, reply))


def index_info(c, index='i'):
    words = c('FT.INFO', index)
    return dict(zip(words[::2], words[1::2]))


@suite.test
def queries_equal_brute_force(t):
    c = t.server.conn()
    for is_json, prefix, count in (False, 'h:', 400), (True, 'j:', 400), (False, '{one}', 9000):
        documents = model.fill(random, c, prefix, is_json, count)
        c(*model.create(prefix, is_json, [prefix]))
        for _ in range(300 if count < 1000 else 25):
            for _ in range(4):
                model.change(random, c, documents, [prefix], is_json, count)
            model.check_query(random, c, prefix, documents, equal)


@suite.test
def replies_have_both_forms(t):
    c = t.server.conn()
    c(TAGS)
    c('HSET k:1 g a n 1.50')
    equal(c('FT.SEARCH i @g:{a}'), [1, b'k:1', [b'g', b'a', b'n', b'1.50']])
    equal(c('FT.SEARCH i * WITHSCORES WITHSORTKEYS SORTBY n RETURN 3 g AS x'), [1, b'k:1', b'1', b'#1.5', [b'x', b'a']])
    equal(c('FT.AGGREGATE i * LOAD 2 __key @n'), [1, [b'__key', b'k:1', b'n', b'1.5']])
    equal(c('FT.INFO i')[:10:2], [b'index_name', b'index_options', b'index_definition', b'attributes', b'num_docs'])
    equal(index_info(c)[b'attributes'][0], b'identifier g attribute g type TAG SEPARATOR ,'.split())
    c('HELLO 3')
    equal(c('FT.SEARCH i * RETURN 1 g'), {
        b'attributes': [], b'format': b'STRING', b'total_results': 1, b'warning': [],
        b'results': [{b'id': b'k:1', b'extra_attributes': {b'g': b'a'}, b'values': []}]})
    equal(c('FT.INFO i')[b'attributes'][1][b'flags'], [])


@suite.test
def a_sort_key_may_have_any_bytes(t):
    c = t.server.conn()
    c(TAGS)
    c('HSET', 'k:1', 'g', b'a\0b')
    equal(c('FT.SEARCH i * WITHSORTKEYS SORTBY g NOCONTENT'), [1, b'k:1', b'$a\0b'])


@suite.test
def text_is_ranked_and_found_by_its_forms(t):
    c = t.server.conn()
    c('FT.CREATE i SCHEMA title TEXT WEIGHT 5 body TEXT')
    c('HSET', 'a', 'title', 'Fish', 'body', 'Running cats, and one more dog')
    c('HSET', 'b', 'title', 'A CAT', 'body', 'ÉTÉ dog runs')
    for query, wanted in (('cat', 'b a'), ('"cats"', 'a'), ('été', 'b'), ('%fush%', 'a'), ('*unn*', 'a'),
                          ('"dog runs"', 'b'), ('"runs dog"', ''), ('(dog cats)=>{$slop:1}', ''),
                          ('(dog cats)=>{$slop:2}', 'a'), ('(dog cats)=>{$slop:2;$inorder:true}', ''),
                          ('dog ~fish', 'a b'), ('dog ~@title:cat', 'b a')):
        equal(keys(c, query), wanted, query)


@suite.test
def every_kind_of_change_reaches_the_index(t):
    c = t.server.conn()
    c(TAGS)
    for command, wanted in (('HSET k:1 g a', 'k:1'), ('COPY k:1 k:2', 'k:1 k:2'), ('RENAME k:1 k:3', 'k:2 k:3'),
                            ('RENAME k:2 other', 'k:3'), ('MOVE k:3 1', ''), ('SWAPDB 1 0', 'k:3'),
                            ('SWAPDB 0 1', ''), ('RENAME other k:4', 'k:4'), ('DEBUG RELOAD', 'k:4'),
                            ('SET k:4 text', ''), ('HSET k:5 g a n x', ''), ('HDEL k:5 n', 'k:5')):
        c(command)
        equal(keys(c, '@g:{a}'), wanted, command)
    c('RESTORE', 'k:6', 0, c('DUMP k:5'))
    equal([c('MULTI'), c('HSET k:5 g b'), c('FT.SEARCH i @g:{a} NOCONTENT'), c('EXEC')][3], [0, [1, b'k:6']])
    script = "redis.call('HSET', 'k:7', 'g', 'c') return redis.call('FT.SEARCH', 'i', '@g:{c}', 'NOCONTENT')"
    equal(c('EVAL', script, 0), [1, b'k:7'])
    c('EVAL', "for i = 1, 9000 do redis.call('HSET', 'k:{one}' .. i, 'g', 'd') end", 0)
    equal(c('FT.SEARCH i @g:{d} LIMIT 0 0'), [9000])
    c('FLUSHALL')
    equal(c('FT._LIST'), [])
    wait_for(lambda: t.server.info('modules')['search_used_memory_indexes'], '0')


@suite.test
def what_has_expired_is_not_found_before_it_is_deleted(t):
    server = t.start(['--enable-debug-command', 'yes'])
    c = server.conn()
    c('DEBUG SET-ACTIVE-EXPIRE 0')
    c(TAGS)
    c.pipeline([('HSET', 'k:%d' % i, 'g', 'a', 'n', i) for i in range(4)])
    equal(keys(c, '@g:{a}'), 'k:0 k:1 k:2 k:3')
    c.pipeline(['PEXPIRE k:0 5'.split(), 'HPEXPIRE k:1 5 FIELDS 1 g'.split(), 'HPEXPIRE k:2 5 FIELDS 2 g n'.split()])
    seconds, _ = c('TIME')
    wait_until(lambda: int(c('TIME')[0]) > int(seconds) + 1, 60, 'they have expired')
    equal((keys(c, '@g:{a}'), c('FT.SEARCH i @n:[0,2]')), ('k:3', [1, b'k:1', [b'n', b'1']]))


@suite.test
def a_value_that_cannot_be_indexed_is_stored_and_counted(t):
    c = t.server.conn()
    c(*model.create('i', True, ['k:']))
    for i, text in enumerate(('{"v":[1,2]}', '{"n":"x"}', '{"t":1}', '{"p":"200,0"}', '{"v":[1e99,1,1,1,1]}', '{}')):
        equal(c('JSON.SET', 'k:%d' % i, '$', text), b'OK')
    equal((index_info(c)[b'hash_indexing_failures'], keys(c, '*')), (5, 'k:5'))
    c('JSON.SET', 'k:0', '$.v', '[[9,9,9,9,9],[1,0,0,0,0]]')
    equal(c('FT.SEARCH', 'i', '*=>[KNN 5 @v $q AS d]', 'RETURN', 1, 'd', 'PARAMS', 2, 'q', model.blob([0] * 5)),
          [1, b'k:0', [b'd', b'1']])
    wait_for(lambda: t.server.info('modules')['search_indexing_failures'], '4')


@suite.test
def bad_input_gets_a_clear_error(t):
    c = t.server.conn()
    c(*model.create('i', False, ['k:']))
    for command, text in (
            (TAGS, 'Index already exists'), ('FT.SEARCH x *', 'x: no such index'), ('FT.INFO x', 'Unknown index name'),
            ('FT.DROPINDEX x', 'Unknown index name'), ('FT.SEARCH i (', 'Syntax error'), ('FT.CREATE x', 'No schema'),
            ('FT.SEARCH i * HIGHLIGHT', 'support HIGHLIGHT'), ('FT.SEARCH i * SORTBY x', 'Property `x`'),
            ('FT.SEARCH i * LIMIT 0', 'LIMIT'), ('FT.SEARCH i * LIMIT 5 1000000', 'LIMIT'), ('FT.HYBRID i', 'hybrid'),
            ('FT.CREATE x FILTER 1 SCHEMA a TAG', 'support FILTER'), ('FT.CREATE x SCHEMA a GEOSHAPE', 'GEOSHAPE'),
            ('FT.CREATE x SCHEMA a VECTOR FLAT 2 DIM 2', 'TYPE'), ('FT.ALTER i SCHEMA ADD n TAG', 'Duplicate field'),
            ('FT.CREATE x ON JSON SCHEMA $.[ TAG', 'JSONPath'), ('FT.CURSOR READ i 5', 'Cursor not found'),
            (('FT.SEARCH', 'i', '*=>[KNN 1 @v $q]', 'PARAMS', 2, 'q', 'abcd'), 'size'),
            (('FT.SEARCH', 'i', '(' * 100000), '128'), (('FT.SEARCH', 'i', 'ab* ' * 300), '256 patterns'),
            (('FUNCTION', 'DELETE', b'\xffii'), 'not found')):
        check_error(c, command, text)
    equal(c('FT._LIST'), [b'i'])


@suite.test
def a_cursor_returns_each_row_once(t):
    c = t.server.conn()
    c(TAGS)
    c.pipeline([('HSET', 'k:%d' % i, 'n', i) for i in range(25)])
    page, cursor = c('FT.AGGREGATE i * SORTBY 1 @n MAX 100 WITHCURSOR COUNT 10')
    rows = page[1:]
    c('DEL k:24')
    while cursor:
        page, cursor = t.server.conn()('FT.CURSOR', 'READ', 'i', cursor)
        rows += page[1:]
    equal(rows, [[b'n', b'%d' % i] for i in range(25)])
    equal(c('FT.CURSOR', 'DEL', 'i', c('FT.AGGREGATE i * WITHCURSOR COUNT 1')[1]), b'OK')
    c('FT.AGGREGATE i * WITHCURSOR COUNT 1 MAXIDLE 1')
    wait_for(lambda: t.server.info('modules')['search_used_memory_queries'], '0')


@suite.spread_test
def a_long_query_sees_one_moment(t):
    """A writer moves a group of documents that are nearest to the query from key to key, in transactions."""
    def move():
        for step in range(10 ** 9):
            writer.pipeline([('MULTI',), *(('DEL', 'k:m%d:%d' % (step - 1, i)) for i in range(8)),
                             *(('HSET', 'k:m%d:%d' % (step, i), 'n', 99, 'v', far) for i in range(8)), ('EXEC',)])
            started.set()
            if done.is_set():
                return

    c, writer, far = t.server.conn(), t.server.conn(), model.blob([500] * 5)
    started, done = threading.Event(), threading.Event()
    model.fill(random, c, 'k:', False, 20000)
    c(*model.create('i', False, ['k:']))
    thread = threading.Thread(target=move)
    thread.start()
    try:
        started.wait()
        for _ in range(25):
            for query in ('@n:[99 99]',), ('*=>[KNN 8 @v $q]', 'PARAMS', 2, 'q', far):
                found = c('FT.SEARCH', 'i', *query, 'NOCONTENT')
                equal((found[0], len(found), len({key.split(b':')[1] for key in found[1:]})), (8, 9, 1), found)
            equal(c('FT.SEARCH i * LIMIT 0 0'), [20008])
            equal(c('FT.AGGREGATE i * GROUPBY 0 REDUCE COUNT 0 AS c'), [1, [b'c', b'20008']])
    finally:
        done.set()
        thread.join()


@suite.test
def definitions_are_stored_exported_and_replicated(t):
    def check(server, wanted):
        with server.conn() as conn:
            wait_for(lambda: conn.call('FT.SEARCH', 'alias', '@more:{x}', 'NOCONTENT'), wanted)

    one = ('*', ((':', 1), ('$', b'k:1')))
    server = t.start(['--appendonly', 'yes', '--save-rdb', 'yes'])
    early, c = t.start(['--replicaof', '127.0.0.1', server.port]), server.conn()
    wait_for(lambda: early.info('replication')['master_link_status'], 'up')
    for command in TAGS, 'FT.ALIASADD alias i', 'HSET k:1 more x', 'FT.ALTER i SCHEMA ADD more TAG', 'FUNCTION FLUSH':
        c(command)
    equal(c('FUNCTION LIST'), [])
    late = t.start(['--replicaof', '127.0.0.1', server.port])
    for each in server, early, late, t.start(['--import', save(server)]):
        check(each, one)
    server.restart()
    wait_for(lambda: server.info('modules')['search_indexed_documents'], '1')
    equal(server.conn()('FT.DROPINDEX alias DD'), b'OK')
    server.restart()
    for each in server, early, late:
        check(each, ('-', b'alias: no such index'))
        equal(each.conn()('DBSIZE'), 0)


@suite.test
def documents_are_deleted_in_slices_between_other_commands(t):
    for prefix in 'k:', 'k:{one}':
        server = t.start(['--appendonly', 'yes'], shards=1)
        replica, c, dropper = t.start(['--replicaof', '127.0.0.1', server.port]), server.conn(), server.conn()
        wait_for(lambda replica=replica: replica.info('replication')['master_link_status'], 'up')
        c(TAGS)
        fill(c, prefix, 8000)
        left = begin_drop(server, dropper, 'i')
        equal([c('FT.SEARCH i * LIMIT 0 0'), c('DBSIZE')], [[left], left], 'it obeys the pause')
        wait_for(lambda replica=replica: replica.conn()('DBSIZE'), left)
        first, second, third = c('FT.SEARCH i * NOCONTENT LIMIT 0 3')[1:]
        c.pipeline([('CLIENT', 'UNPAUSE'), ('MULTI',), ('SET', first, 'text'), ('HSET', second, 'n', 'no number'),
                    ('RENAME', third, 'moved'), ('EXEC',)])
        equal(dropper.read(), ('+', b'OK'))
        server.restart()
        for each in server, replica:
            with each.conn() as conn:
                wait_for(lambda conn=conn: conn.pipeline([('FT._LIST',), ('DBSIZE',)]), [('*', ()), (':', 3)])
                equal(conn('EXISTS', first, second, 'moved'), 3, 'what has left the index stays')


@suite.test
def a_deletion_that_ends_early_can_be_repeated(t):
    server = t.start(['--appendonly', 'yes', '--appendfsync', 'always'], shards=1)
    c, dropper = server.conn(), server.conn()
    c(TAGS)
    fill(c, 'k:', 8000)
    client_id = dropper('CLIENT ID')
    left = begin_drop(server, dropper, 'i')
    equal([c('CLIENT', 'KILL', 'ID', client_id), c('CLIENT UNPAUSE'), c('FT.SEARCH i * LIMIT 0 0')], [1, b'OK', [left]])
    begin_drop(server, server.conn(), 'i')
    left = c('DBSIZE')
    server.kill()
    server.start()
    c = server.conn()
    equal(c('FT.SEARCH i * LIMIT 0 0'), [left])
    equal([c('FT.DROPINDEX i DD'), c('DBSIZE'), c('FT._LIST')], [b'OK', 0, []])
    c(TAGS)
    fill(c, 'k:', 2000)
    with server.conn() as leaver:
        leaver.send([('FT.DROPINDEX', 'i', 'DD')])
    wait_for(lambda: [c('FT._LIST'), c('DBSIZE')], [[], 0], 'it outlasts a client that only leaves')


@suite.test
def a_deletion_spares_a_new_index_of_the_same_name(t):
    server = t.start([], shards=1)
    c, dropper = server.conn(), server.conn()
    c(TAGS)
    fill(c, 'k:', 8000)
    begin_drop(server, dropper, 'i')
    c.pipeline([line.split() for line in ('CLIENT UNPAUSE', 'MULTI', 'FT.DROPINDEX i', 'HSET new:1 g a',
                                          'FT.CREATE i PREFIX 1 new: SCHEMA g TAG', 'EXEC')])
    true(dropper.read()[1].startswith(b'ERR The index was changed or replaced'), 'it fails')
    equal(keys(c, '*'), 'new:1')
    fill(c, 'new:', 2000)
    equal([c('MULTI'), c('FT.DROPINDEX i DD'), c('KEYS new:*'), c('EXEC')][3], [b'OK', []], 'there it is atomic')


@suite.test
def a_deletion_ends_beside_writers(t):
    """Each script adds more documents to one partition than a slice would delete."""
    def write(name):
        with server.conn() as writer:
            while not done.is_set() and written[name] < 1000:
                writer('EVAL', script, 0, name)
                written[name] += 1

    script = ("local n = redis.call('HINCRBY', ARGV[1], 'n', 1) "
              "for i = 1, 500 do redis.call('HSET', 'k:{one}' .. ARGV[1] .. n * 1000 + i, 'n', 1) end")
    server, done, written = t.start([]), threading.Event(), {'a': 0, 'b': 0}
    c = server.conn()
    c(TAGS)
    fill(c, 'k:{one}old', 8000)
    threads = [threading.Thread(target=write, args=(name,)) for name in written]
    for thread in threads:
        thread.start()
    try:
        wait_until(lambda: all(written.values()), 60, 'they write')
        equal(c('FT.DROPINDEX i DD'), b'OK')
        true(max(written.values()) < 1000, 'it has ended before the writers')
    finally:
        done.set()
        for thread in threads:
            thread.join()
    equal((c('KEYS k:{one}old*'), {name: int(c('HGET', name, 'n')) for name in written}), ([], written))


@suite.test
def a_duplicate_definition_is_refused_while_a_partition_is_locked(t):
    def overtakes():
        """A large COPY keeps its locks from one iteration to the next. False: it began late, or ended early."""
        copier.send([('COPY', 'large', 'copy', 'REPLACE')])
        before, *replies, after = c.pipeline([('CLIENT', 'LIST'), TAGS.split(), ('FT._LIST',), ('CLIENT', 'LIST')])
        equal((replies, copier.read()), ([('-', b'Index already exists'), ('*', (('$', b'i'),))], (':', 1)))
        return b'wait=yield' in before[1] and b'wait=yield' in after[1]

    server = t.start([], shards=1)
    c, copier = server.conn(), server.conn()
    c(TAGS)
    c('EVAL', "for i = 1, 100000 do redis.call('HSET', 'large', i, i) end", 0)
    wait_until(overtakes, 60, 'it is refused during the COPY')


@suite.test
def a_replica_takes_the_definitions_of_redis(t):
    def send(*lines):
        primary.send(b''.join(encode(line.encode().split()) for line in lines))

    primary = masters.Puppet()
    c = t.start(['--replicaof', '127.0.0.1', primary.port]).conn()
    primary.offer(b'REDIS0011\xff' + bytes(8))
    send('_FT._CREATEIFNX i SCHEMA g TAG', 'FT._ALTERIFNX i SKIPINITIALSCAN SCHEMA ADD n NUMERIC', 'HSET k n 1',
         '_FT._ALTERIFNX i SCHEMA ADD n NUMERIC', '_FT._CREATEIFNX shapes SCHEMA s GEOSHAPE', '_FT.ALIASUPDATE a i')
    wait_for(lambda: c.call('FT.SEARCH a @n:[1,1] NOCONTENT'), ('*', ((':', 1), ('$', b'k'))))
    check_error(c, 'FT.SEARCH shapes *', 'does not support GEOSHAPE')
    send('_FT._DROPINDEXIFX a _FORCEKEEPDOCS', '_FT._DROPINDEXIFX a _FORCEKEEPDOCS', 'FT._DROPINDEXIFX shapes')
    wait_for(lambda: c('FT._LIST'), [])
    equal(c('DBSIZE'), 1)


@suite.test
def a_user_needs_all_keys_of_the_index(t):
    c = t.start([]).conn()
    c(TAGS)
    c('FT.CREATE all SCHEMA g TAG')
    c('ACL SETUSER app on nopass +@search %R~k:*')
    c('AUTH app x')
    equal(keys(c, '*'), '')
    for command in ('FT.SEARCH all *', 'FT.INFO all', 'FT.DROPINDEX all', 'FT.DROPINDEX i DD',
                    'FT.CREATE x SCHEMA a TAG'):
        check_error(c, command, 'NOPERM')


@suite.test
def a_user_cannot_move_the_alias_of_an_index_that_it_may_not_read(t):
    c = t.start([]).conn()
    for command in (TAGS, 'FT.CREATE all SCHEMA g TAG', 'FT.ALIASADD theirs all', 'FT.ALIASADD own i',
                    'ACL SETUSER app on nopass +@search %R~k:*', 'AUTH app x', 'FT.ALIASUPDATE own i'):
        equal(c(command), b'OK')
    for command in 'FT.ALIASUPDATE theirs i', 'FT.ALIASDEL theirs', 'FT.ALIASUPDATE own all', 'FT.SEARCH theirs *':
        check_error(c, command, 'NOPERM')


@suite.test
def info_does_not_wait_for_a_build(t):
    """With one shard, the build gets only a few slices between the two commands."""
    c = t.start([], shards=1).conn()
    c.pipeline([('HSET', 'k:%d' % i, 'g', i, 'n', i) for i in range(30000)])
    c.sock.sendall(encode(TAGS.split()) + encode(['FT.INFO', 'i']))
    equal(c.read(), ('+', b'OK'))
    words = [value for _, value in c.read()[1]]
    info = dict(zip(words[::2], words[1::2]))
    true(info[b'num_docs'] < 30000 and float(info[b'percent_indexed']) < 1, info)
    equal((info[b'indexing'], info[b'Index Errors'][-1]), (1, ('+', b'OK')))
    wait_for(lambda: [index_info(c)[name] for name in (b'indexing', b'num_docs')], [0, 30000])


@suite.test
def an_index_counts_towards_maxmemory(t):
    server = t.start(['--maxmemory', '24mb', '--maxmemory-policy', 'allkeys-lru'])
    c = server.conn()
    c('FT.CREATE i SCHEMA g TAG v VECTOR FLAT 6 TYPE INT8 DIM 1000 DISTANCE_METRIC L2')
    for first in range(0, 40000, 500):
        c.pipeline([('HSET', i, 'g', i, 'v', random.randbytes(1000)) for i in range(first, first + 500)])
    c('MULTI')
    c('DBSIZE')
    c('FT.SEARCH i * LIMIT 0 0')
    size, (found,) = c('EXEC')
    true(size == found and 5000 < size < 12000, '%d keys, %d found' % (size, found))
    check_error(c, 'FT.AGGREGATE i * LOAD *', "OOM The query needs more than")
    check_peak(server, 'a cache with an index', limit_mb=24)
    c('CONFIG SET maxmemory-policy noeviction')
    c('FT.DROPINDEX i')
    c('CONFIG SET maxmemory 0')
    c('FT.CREATE j SCHEMA g TAG')
    c('FT.CREATE t SCHEMA g TEXT')
    c('CONFIG SET maxmemory 4mb')
    check_error(c, 'FT.SEARCH t word', 'OOM There is no room')
    check_error(c, 'FT.SEARCH t *', 'OOM The index cannot be built')
    equal((index_info(c, 't')[b'indexing'], index_info(c, 't')[b'Index Errors'][-1]), (1, b'OOM failure'))
    c('CONFIG SET maxmemory 0')
    key = c('RANDOMKEY').decode()
    equal(keys(c, key, 't'), key)


if __name__ == '__main__':
    suite.main()
