#!/usr/bin/python3
"""A short command whose result or working memory cannot fit gets OOM, within the bound and with nothing changed."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from homes import homed, wait_home  # noqa: E402
from peaks import check_peak  # noqa: E402

suite = Suite('large-results')
MB = 1 << 20
LIMIT_MB = 64
CACHE = ('--maxmemory', LIMIT_MB * MB, '--maxmemory-policy', 'allkeys-lru')
TEXT = 'x' * 16000  # replies copy a value of this size


def fill(c, megabytes):
    for first in range(0, megabytes * 64, 64):
        c.pipeline([('SET', i, TEXT) for i in range(first, first + 64)])


def check_refused(c, *commands):
    for command in commands:
        kind, text = c.call(*command)
        true(kind == '-' and text.startswith(b'OOM'), '%.80r: %.80r' % (command, text))


def check_harmless(t, setup, *commands):
    server = t.start([*CACHE, '--enable-debug-command', 'yes'])
    c = server.conn(timeout=300)
    fill(c, LIMIT_MB * 3 // 4)
    for command in setup:
        c(*command)
    digest = c('DEBUG', 'DIGEST')
    check_refused(c, *commands)
    equal((c('DEBUG', 'DIGEST'), server.info()['evicted_keys']), (digest, '0'))
    check_peak(server, 'refusals', limit_mb=LIMIT_MB)
    return c


@suite.test
def offsets(t):
    bit = LIMIT_MB * MB * 8
    c = check_harmless(t, [], ('SETBIT', 'k', bit, 1), ('SETRANGE', 0, bit // 8, 'x'),
                       ('BITFIELD', 'k', 'SET', 'u8', 0, 1, 'INCRBY', 'u8', '#%d' % (bit // 8), 1),
                       ('EVAL', "return redis.call('SETBIT', KEYS[1], ARGV[1], 1)", 1, 'k', bit))
    equal([c('BITFIELD', 'k', 'GET', 'u8', bit), c('SETRANGE', 'k', bit, '')], [[0], 0])
    true(c.call('SETBIT', 'k', 1 << 40, 1)[1].startswith(b'ERR bit offset'), 'an invalid offset')


@suite.test
def repeats_and_products(t):
    many = 20000
    setup = [('SADD', 's', TEXT), ('HSET', 'h', 'f', TEXT), ('ZADD', 'z', 1, TEXT), ('XADD', 'x', '*', 'f', TEXT),
             ('RPUSH', 'l', *[0] * many)]
    check_harmless(t, setup, ('SRANDMEMBER', 's', -many), ('HRANDFIELD', 'h', -many, 'WITHVALUES'),
                   ('ZRANDMEMBER', 'z', -many), ('MGET', *[0] * many), ('HMGET', 'h', *['f'] * many),
                   ('XREAD', 'STREAMS', *['x'] * many, *[0] * many), ('SORT', 'l', 'GET', '*'),
                   ('SORT', 'l', 'GET', '*', 'STORE', 'out'))


@suite.test
def repeats_in_writes(t):
    many, read = 20000, ('XREADGROUP', 'GROUP', 'g', 'other')
    setup = [('HSET', 'h', 'f', TEXT), ('HEXPIRE', 'h', 10 ** 6, 'FIELDS', 1, 'f'), ('XADD', 'x', '1-1', 'f', TEXT),
             ('XGROUP', 'CREATE', 'x', 'g', 0), (*read, 'STREAMS', 'x', '>')]
    fields = 'FIELDS', many, *['f'] * many
    c = check_harmless(t, setup, *(('HGETEX', 'h', *option, *fields) for option in ((), ('EX', 100), ('PERSIST',))),
                       (*read, 'STREAMS', *['x'] * many, *[0] * many),
                       (*read, 'CLAIM', 0, 'STREAMS', *['x'] * many, *['>'] * many),
                       ('XCLAIM', 'x', 'g', 'c', 0, *['1-1'] * many))
    true(c('HTTL', 'h', 'FIELDS', 1, 'f')[0] > 100, 'the deadline has stayed')
    (_, consumer, _, deliveries), = c('XPENDING', 'x', 'g', '-', '+', 10)
    equal((consumer, deliveries), (b'other', 1))
    equal(len(c('XCLAIM', 'x', 'g', 'c', 0, *['1-1'] * many, 'JUSTID')), many)
    equal(list(c('HGETEX', 'h', 'PXAT', 1, *fields)), [TEXT.encode()] + [None] * (many - 1))


@suite.test
def pending_entries_without_repeats_are_not_refused(t):
    c, ids = t.start(['--maxmemory', '24mb']).conn(timeout=300), ['1-%d' % i for i in range(1, 601)]
    for key in 'x', 'y':
        c.pipeline([('XADD', key, each, 'f', TEXT) for each in ids])
        c('XGROUP', 'CREATE', key, 'g', 0)
    c('CONFIG', 'SET', 'maxmemory', '20mb')
    for start in '>', 0:
        streams = c('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'x', 'y', start, start)
        equal([len(entries) for _, entries in streams], [600, 600])
    equal(len(c('XCLAIM', 'x', 'g', 'other', 0, *ids)), 600)


def check_aborted(c, *commands):
    kind, text = c.pipeline([('MULTI',), *commands, ('EXEC',)])[-1]
    true(kind == '-' and text.startswith(b'EXECABORT') and b'OOM' in text, '%.80r' % (text,))


@suite.test
def the_replies_of_a_transaction(t):
    server = t.start(CACHE)
    c, reads = server.conn(timeout=300), [('GET', 0)] * 10000
    fill(c, LIMIT_MB * 3 // 4)
    check_aborted(c, *reads)
    check_aborted(c, ('DBSIZE',), *reads)
    check_aborted(c, *reads, ('DEL', 0))
    equal((c('EXISTS', 0), server.info()['evicted_keys']), (1, '0'))
    check_peak(server, 'transactions', limit_mb=LIMIT_MB)
    replies = c.pipeline([('MULTI',), ('SET', 'a', 1), *reads[:2000], ('SET', 'b', 1), ('EXEC',)])[-1][1]
    equal(replies, (('+', b'OK'), *[('$', TEXT.encode())] * 2000, ('+', b'OK')), 'after a write it runs whole')


@suite.test
def a_transaction_takes_one_large_value_out(t):
    c = t.start(['--maxmemory', '24mb']).conn(timeout=300)
    for _ in range(14):
        c('RPUSH', 'jobs', *[TEXT] * 100)
    length, jobs, removed = c.pipeline([('MULTI',), ('LLEN', 'jobs'), ('LRANGE', 'jobs', 0, -1), ('DEL', 'jobs'),
                                        ('EXEC',)])[-1][1]
    equal((length[1], len(jobs[1]), removed[1]), (1400, 1400, 1))


@suite.test
def the_replies_of_a_forwarded_transaction(t):
    with homed(t, 2, *CACHE, keys='*') as cluster:
        home = wait_home(cluster)
        c = cluster.nodes[3 - home].conn(timeout=300)
        fill(c, LIMIT_MB * 3 // 4)
        check_aborted(c, *[('GET', 0)] * 10000, ('DEL', 0), ('CLIENT', 'SETNAME', 'late'))
        equal([c('EXISTS', 0), c('CLIENT', 'GETNAME')], [1, None])
        check_peak(cluster.nodes[home], 'a forwarded transaction', LIMIT_MB // 4, LIMIT_MB)


@suite.test
def a_script_stops_once_it_has_added_more_than_maxmemory(t):
    c = t.start(['--maxmemory', '16mb']).conn(timeout=300)
    loop = "for i = 1, ARGV[2] do redis.call('RPUSH', KEYS[1], ARGV[1]) end"
    for _ in range(3):  # the last run is confined
        check_refused(c, ('EVAL', loop, 1, 'list', TEXT, 20000))
        true(c('LLEN', 'list') * len(TEXT) > 15 * MB, 'it has kept its writes')
        c('FLUSHALL', 'SYNC')
    fill(c, 13)
    equal([c('EVAL', loop, 1, 'list', TEXT, 900), c('LLEN', 'list')], [None, 900], 'a smaller one runs whole')


@suite.test
def working_memory(t):
    check_harmless(t, [('SET', 'a', TEXT[:8000])], ('LCS', 'a', 'a'))


@suite.test
def documents(t):
    setup = [('JSON.SET', 'wide', '$', '[1' + ',1' * 499999 + ']'), ('JSON.SET', 'few', '$', '[1' + ',1' * 3000 + ']')]
    c = check_harmless(t, setup, ('JSON.NUMINCRBY', 'wide', '$[*]', 1), ('JSON.SET', 'few', '$[*]', '"%s"' % TEXT),
                       ('JSON.GET', 'few', 'INDENT', TEXT), ('JSON.MGET', *['wide'] * 100, '$'),
                       ('JSON.MSET', 'few', '$[*]', '"%s"' % TEXT, 'few', '$[0]', 2))
    equal([len(c('JSON.GET', 'wide')), c('JSON.NUMINCRBY', 'wide', '$[0]', 1)], [1000001, b'[2]'])


@suite.test
def decompression(t):
    source = t.start([]).conn(timeout=300)
    source('SETRANGE', 'string', 40 * MB, 'x')
    source('RPUSH', 'list', *[bytes(MB)] * 40)
    check_harmless(t, [], *(('RESTORE', 'k', 0, source('DUMP', key)) for key in ('string', 'list')),
                   ('RESTORE', 'k', 1, source('DUMP', 'string'), 'ABSTTL'))


@suite.test
def scripts(t):
    hungry = ("return #string.rep('x', 2e8)", "local t = {} for i = 1, 1e8 do t[i] = {i} end",
              "local t = {string.rep('x', 1e4)} for i = 1, 20 do t = {t, t} end return t")
    library = "#!lua name=l\nredis.register_function('f', function() %s end)" % hungry[1]
    c = check_harmless(t, [('FUNCTION', 'LOAD', library)], *(('EVAL', code, 0) for code in hungry), ('FCALL', 'f', 0))
    fill(c, LIMIT_MB)
    garbage = "local kept = {} for i = 1, 3000 do kept[i % 500] = ARGV[1] .. i end return #kept"  # 8 MB live at a time
    equal(c('EVAL', garbage, 0, TEXT), 499)


@suite.test
def results_of_stored_values(t):
    c = t.start(['--maxmemory', '24mb']).conn(timeout=300)
    members = ['%d%s' % (i, TEXT) for i in range(1400)]
    for add, commands in (
            (lambda member: ('SADD', 'k', member), [('SUNIONSTORE', 'out', 'k'), ('SINTERSTORE', 'out', 'k'),
                                                    ('SDIFFSTORE', 'out', 'k'), ('SUNION', 'k')]),
            (lambda member: ('GEOADD', 'k', 0, 0, member),
             [('ZUNIONSTORE', 'out', 1, 'k'), ('ZINTERSTORE', 'out', 1, 'k'), ('ZRANGESTORE', 'out', 'k', 0, -1),
              ('GEOSEARCHSTORE', 'out', 'k', 'FROMLONLAT', 0, 0, 'BYRADIUS', 1, 'km')]),
            (lambda member: ('RPUSH', 'k', member), [('LMOVEM', 'k', 'out', 'LEFT', 'LEFT', 'COUNT', 1400, 'BULK')])):
        for member in members:
            c(*add(member))
        check_refused(c, *commands)
        equal(c('DBSIZE'), 1)
        c('FLUSHALL', 'SYNC')
    c('SETRANGE', 'k', 22 * MB, 'x')
    check_refused(c, ('BITOP', 'NOT', 'out', 'k'), ('APPEND', 'k', 'x'))


@suite.test
def a_value_above_maxmemory(t):
    c = t.start(['--maxmemory', '8mb', '--maxmemory-policy', 'allkeys-lru']).conn(timeout=300)
    check_refused(c, ('SET', 'k', bytes(9 * MB)))


@suite.test
def a_full_cache_evicts_before_a_string_grows(t):
    server = t.start(CACHE)
    c = server.conn(timeout=300)
    fill(c, LIMIT_MB)
    equal(c('SETBIT', 'k', 48 * MB * 8, 1), 0)
    check_peak(server, 'SETBIT in a full cache', limit_mb=LIMIT_MB)


@suite.test
def a_replica_is_not_refused(t):
    primary, replica = t.start([]), t.start(['--maxmemory', '8mb'])
    replica.conn()('REPLICAOF', '127.0.0.1', primary.port)
    wait_until(lambda: replica.info('replication')['master_link_status'] == 'up', 60, 'the full sync has ended')
    primary.conn()('SETBIT', 'k', 16 * MB * 8, 1)
    c = replica.conn()
    wait_for(lambda: c('STRLEN', 'k'), 16 * MB + 1)


@suite.test
def one_bit_empties_no_member(t):
    with Cluster(t, 2, CACHE) as cluster:
        c = cluster.nodes[1].conn(timeout=300)
        fill(c, 4)
        check_refused(c, ('SETBIT', 'k', 1 << 31, 1))
        equal([c('WAIT', 1, 0), cluster.call(2, 'DBSIZE')], [1, 256])


@suite.test
def waiting_clients_hold_no_buffers(t):
    server = t.start([])
    workers = [server.conn() for _ in range(20)]
    for worker in workers:
        worker.send([('BLPOP', 'jobs', 0)])
    c = server.conn()

    def sizes():
        lines = [dict(word.split(b'=', 1) for word in line.split()) for line in c('CLIENT', 'LIST').splitlines()]
        return [int(line[b'tot-mem']) for line in lines if b'b' in line[b'flags']]
    wait_for(sizes, lambda found: len(found) == len(workers) and max(found) < 4096)


if __name__ == '__main__':
    suite.main()
