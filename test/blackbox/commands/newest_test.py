#!/usr/bin/python3
"""The commands of Redis 8.10, 8.12 and Valkey 9.2 on one node, and those of modules that weft lacks."""
import concurrent.futures
import os
import random
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import server as servers  # noqa: E402
from harness import Skip, Suite, equal, true, wait_until  # noqa: E402
from newest import check_blocking, check_dialogues, talk  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('newest')


def dumps(server):
    """Of all keys but streams, in a form that Redis gives too."""
    reads = {b'string': ['GET'], b'list': ['LRANGE', 0, -1], b'zset': ['ZRANGE', 0, -1, 'WITHSCORES'],
             b'hash': ['HGETALL'], b'set': ['SORT_RO', 'ALPHA']}
    found = {}
    with server.conn() as c:
        c('HELLO', 3)
        for db in 0, 1:
            c('SELECT', db)
            for key in c('KEYS', '*'):
                if read := reads.get(c('TYPE', key)):
                    found[db, key] = c(read[0], key, *read[1:]), c('PEXPIRETIME', key)
    return found


@suite.test
def replies_are_as_documented_and_the_wal_has_the_effects(t):
    server = t.start(['--appendonly', 'yes', '--appendfsync', 'always'])
    check_dialogues(server)
    check_blocking(server, server)
    before = dumps(server)
    server.kill()
    server.start()
    equal(dumps(server), before)


@suite.test
def a_redis_without_the_commands_can_be_a_replica(t):
    if not servers.find_peer('redis8'):
        raise Skip('no Redis 8')
    server = t.start()
    with servers.Server(servers.find_peer('redis8'), args=['--replicaof', '127.0.0.1', server.port]) as replica:
        wait_until(lambda: replica.info('replication')['master_link_status'] == 'up', 60, 'it has synced')
        check_dialogues(server)
        talk(server.conn(), 'SET last 1; WAIT 1 0 => 1')
        equal(dumps(replica), dumps(server))


@suite.test
def lmovem_is_pops_and_then_pushes(t):
    c = t.server.conn()
    lists = {key: [b'%s%d' % (key, i) * random.choice([1, 9, 300]) for i in range(150)] for key in (b'a', b'{a}', b'b')}
    c.pipeline([('RPUSH', key, *elements) for key, elements in lists.items()])
    for _ in range(300):
        (source, target), (pop, push) = random.choices(list(lists), k=2), random.choices(['LEFT', 'RIGHT'], k=2)
        count, order = random.choice([1, 2, 30, 200]), random.choice(['OBO', 'BULK'])
        moved = [lists[source].pop(0 if pop == 'LEFT' else -1) for _ in range(min(count, len(lists[source])))]
        if push == 'LEFT' if order == 'OBO' else pop == 'RIGHT':
            moved.reverse()
        lists[target] = moved + lists[target] if push == 'LEFT' else lists[target] + moved
        equal(c('LMOVEM', source, target, pop, push, 'COUNT', count, order), moved or None)
    equal({key: c('LRANGE', key, 0, -1) for key in lists}, lists)


@suite.test
def zmove_takes_what_zrange_shows(t):
    c, keys = t.server.conn(), ['a', '{a}', 'b']
    c('HELLO', 3)
    c('ZADD', 'a', *[word for i in range(600) for word in (i % 97 / 2, str(i).zfill(random.choice([1, 9, 90])))])
    everything = c('ZRANGE', 'a', 0, -1, 'WITHSCORES')
    for _ in range(300):
        (source, target), count = random.sample(keys, 2), random.choice([1, 3, 200, 999])
        scores = random.choices(range(50), k=2)
        selection, shown = random.choice([(['MIN'], [0, count - 1]), (['MAX'], [0, count - 1, 'REV']),
                                          (['BYSCORE', *scores], [*scores, 'BYSCORE', 'LIMIT', 0, count])])
        wanted = c('ZRANGE', source, *shown, 'WITHSCORES')
        if wanted and random.random() < 0.3:
            equal(c('ZMOVEMEMBER', source, target, 'MEMBERS', len(wanted), *dict(wanted)), wanted)
        else:
            equal(c('ZMOVE', source, target, *selection, 'COUNT', count), wanted or None)
    equal(c('ZUNION', 3, *keys, 'WITHSCORES'), everything)


@suite.test
def counts_are_those_of_sunion_and_sdiff(t):
    c = t.server.conn()
    for key, size in enumerate([1, 2, 3, 5, 40, 200, 600]):
        c('SADD', key, *random.sample([*range(size), *('m%d' % i for i in range(size))], size))
    for _ in range(200):
        keys, limit = random.choices(range(8), k=random.randrange(1, 8)), random.choice([0, 0, 4, 210])
        for name in 'SUNION', 'SDIFF':
            equal(c(name + 'CARD', len(keys), *keys, 'LIMIT', limit), len(c(name, *keys)[:limit or None]))


@suite.test
def maxsize_counts_only_its_own_reply(t):
    c = t.server.conn()
    c.pipeline([('XADD', key, '*', 'f', 'v' * 1000) for key in 'ab' * 3])
    for reply in c.pipeline([('XREAD', 'MAXSIZE', 4500, 'STREAMS', 'a', 'b', 0, 0)] * 3):
        equal([len(entries) for _, entries in plain(reply)], [3, 2])


@suite.test
def a_condition_is_atomic_with_its_transaction(t):
    def count_up(_):
        with t.server.conn() as c:
            for _ in range(200):
                seen = int(c('GET', 'version'))
                c.pipeline([('MULTI',), ('INCR', 'version'), ('RPUSH', 'log', seen), ('EXEC', 'IFEQ', 'version', seen)])
    c = t.server.conn()
    c('SET', 'version', 0)
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        list(pool.map(count_up, range(3)))
    equal(list(map(int, c('LRANGE', 'log', 0, -1))), list(range(max(200, int(c('GET', 'version'))))))


@suite.test
def a_condition_is_admitted_like_a_read(t):
    server = t.start(['--replica-serve-stale-data', 'no'])
    talk(server.conn(), """
        ACL SETUSER one on nopass +@all ~* db=1; AUTH one x
        MULTI; SELECT 1; EXEC NX k => -EXECABORT Transaction discarded because of: NOPERM
        SELECT 1; MULTI; EXEC NX k => []""")
    with servers.refusing_socket() as absent:
        talk(server.conn(), """
            REPLICAOF 127.0.0.1 %d; MULTI; EXEC => []
            MULTI; EXEC NX k => -EXECABORT Transaction discarded because of: MASTERDOWN
            REPLICAOF NO ONE""" % absent.getsockname()[1])


@suite.test
def fieldsets_belong_to_their_client(t):
    def memory():
        return int(dict(pair.split(b'=') for pair in c('CLIENT', 'INFO').split())[b'tot-mem'])
    c = t.server.conn()
    talk(c, 'HIMPORT PREPARE u aa c b; HIMPORT SET h u 1 2 3; HGETALL h => [b 3 c 2 aa 1]')
    talk(t.server.conn(), 'HIMPORT SET h u 1 2 3 => -ERR no such fieldset')
    for name in range(200):
        c('HIMPORT', 'PREPARE', name, *range(1000))
    c('HIMPORT', 'SET', 'h', 7, *range(1, 1001))
    talk(c, 'HMGET h 0 500 999 => [1 501 1000]\nOBJECT ENCODING h => hashtable')
    before = memory()
    equal(c('HIMPORT', 'DISCARDALL'), 201)
    true(before - memory() > 500000, 'they count as memory of the client')


@suite.test
def keyspace_events(t):
    server = t.start(['--notify-keyspace-events', 'EAo'])
    c, listener = server.conn(), server.conn()
    talk(c, 'RPUSH l 1 2; ZADD z 1 a 2 b 3 c 4 d; ZADD y 4 d; HIMPORT PREPARE u f; SET h x; MOVE h 1')
    listener('PSUBSCRIBE', '__keyevent*')
    for command, events in (('LMOVEM l m LEFT RIGHT COUNT 2 OBO', 'rpush m, lpop l, del l'),
                            ('ZMOVE z y MIN', 'zpopmin z, zadd y'), ('BZMOVE z y MAX 0', 'zpopmax z'),
                            ('ZMOVE z y BYSCORE 2 2', 'zremrangebyscore z, zadd y'),
                            ('ZMOVEMEMBER z y MEMBERS 1 c', 'zrem z, del z, zadd y'),
                            ('HIMPORT SET h u 1', 'hset h'), ('HIMPORT SET h u 2', 'overwritten h, hset h'),
                            ('MOVE h 1 REPLACE', 'move_from h, move_to h, overwritten h')):
        talk(c, command)
        heard = [plain(listener.read()) for _ in events.split(',')]
        equal(b', '.join(channel.split(b':')[1] + b' ' + key for *_, channel, key in heard).decode(), events)


@suite.test
def a_missing_module_is_named(t):
    c = t.server.conn()
    for name, feature in (('FT.GET', 'this command of the search module'), ('ts.add', 'time series'),
                          ('VSIM', 'vector sets'),
                          ('TopK.ADD', 'top-k sketches'), ('ARSET', 'arrays'), ('FT.', None), ('VSIMX', None)):
        addition = '(weft does not have %s)' % feature if feature else ''
        equal(c.call(name, 'k')[1].decode(), f"ERR unknown command '{name}', with args beginning with: 'k' {addition}")
    true(c.call('TS.' + 'x' * 999, 'y' * 999)[1].endswith(b'time series)'), 'long arguments leave room for it')
    equal(c.call('EVAL', "return redis.pcall('CF.ADD')", 0),
          ('-', b'ERR Unknown Redis command called from script (weft does not have cuckoo filters)'))


if __name__ == '__main__':
    suite.main()
