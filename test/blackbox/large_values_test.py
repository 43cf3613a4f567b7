#!/usr/bin/python3
"""Large values, which are received and sent with few copies: the replies are those of a real Redis."""
import concurrent.futures
import contextlib
import random
import socket

from harness import Suite, equal, reference, true, wait_until
from resp import plain

suite = Suite('large-values')
SIZES = [16000, 16001, 32768, 32769, 65536, 1000000, 9000000]


def random_lines(rng):
    """Values change while replies that show them are still unread."""
    for _ in range(60):
        key = 'k%d' % rng.randrange(3)
        yield from rng.choice([
            [('SET', key, rng.randbytes(rng.choice(SIZES[:-1])))], [('GET', key)], [('GET', key)] * 3,
            [('GET', key), ('SETRANGE', key, rng.randrange(40000), 'changed')], [('GET', key), ('DEL', key)],
            [('MULTI',), ('GET', key), ('EXEC',)], [('CLIENT', 'REPLY', 'SKIP'), ('GET', key)],
            [('EVAL', 'return #(redis.call("GET", KEYS[1]) or "")', 1, key)], [('PING',), ('GET', key)],
            [('GET', key), ('BLPOP', 'none', 0.001), ('GET', key)]])


def replies_of(server, lines, at_once):
    """A small receive buffer makes the socket take only a part of a value."""
    with server.conn() as c:
        c.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 131072)
        c('FLUSHALL')
        replies, owed = [], 0
        for before, line in zip([()] + lines, lines):
            if line[0] == 'SET' or not at_once:
                replies += [c.read() for _ in range(owed)]
                owed = 0
            c.send([line])
            owed += 'SKIP' not in line[:3] and 'SKIP' not in before[:3]
        return replies + [c.read() for _ in range(owed)]


@suite.test
def replies_are_those_of_redis(t):
    for seed, io in enumerate(['auto', 'epoll'] * 2):
        rng = random.Random(seed)
        lines = [('SET', 'k0', rng.randbytes(SIZES[-1])), ('GET', 'k0'), ('SETRANGE', 'k0', SIZES[-1] - 1, 'x'),
                 ('DEL', 'k0'), *random_lines(rng)]
        wanted = replies_of(reference(), lines, seed < 2)
        true(replies_of(t.start(['--io', io]), lines, seed < 2) == wanted, 'seed %d' % seed)


@suite.test
def pipelines_get_the_replies_of_redis(t):
    """Each batch arrives in one piece, so its values share packets."""
    def replies(server):
        rng = random.Random(1)
        others = [('PING',), ('GET', 'none'), ('BLPOP', 'none', 0.001), ('SETRANGE', 1, 5, 'changed'), ('INCR', 1)]
        lines = [('GET', key) for key in range(len(SIZES) - 1)] * 4 + others
        with server.conn() as c:
            c.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 131072)
            c.pipeline([('SET', key, rng.randbytes(size)) for key, size in enumerate(SIZES[:-1])])
            return [c.pipeline(rng.choices(lines, k=rng.randrange(1, 30))) for _ in range(25)]

    wanted = replies(reference())
    for io in ('auto', 'epoll'):
        true(replies(t.start(['--io', io])) == wanted, io)


def random_writes(rng, client):
    """Sizes repeat, so that values are overwritten in place. Only digests come back, so that sends never block."""
    def value():
        return rng.randbytes(rng.choice([1100, 40000, 70000, 300000, 2200000]) + rng.randrange(40))

    for _ in range(12):
        key = 'k%d:%d' % (client, rng.randrange(2))
        yield from rng.choice([
            [('SET', key, value())], [('SET', key, value(), 'PXAT', 2 ** 42 + rng.randrange(9))] * 2,
            [('SET', key, value(), 'KEEPTTL')], [('MSET', key + 'x', value(), key, value())],
            [('APPEND', key, value())], [('MULTI',), ('SET', key, value()), ('EXEC',)], [('PING',)] * 20,
            [('BLPOP', 'none', 0.001), ('SET', key, value())], [('SET', key, value(), 'nonsense')]])
        yield 'EVAL', 'return redis.sha1hex(redis.call("GET", KEYS[1]) or "")', 1, key
        yield 'PEXPIRETIME', key


def replies_to_writes(server, client):
    lines = list(random_writes(random.Random(client), client))
    with server.conn() as c:
        return c.pipeline(lines) if client % 2 else [c.pipeline([line]) for line in lines]


@suite.spread_test
def concurrent_writes_store_what_redis_stores(t):
    with reference().conn() as c:
        c('FLUSHALL')
    wanted = [replies_to_writes(reference(), client) for client in range(6)]
    for words in (['--io', 'auto'], ['--io', 'epoll'], ['--receive-buffer-size', 65536]):
        s = t.start(words)
        with concurrent.futures.ThreadPoolExecutor(len(wanted)) as pool, s.conn() as c:
            replies = pool.map(replies_to_writes, [s] * len(wanted), range(len(wanted)))
            for shards in (3, 1, 2):
                c('CONFIG', 'SET', 'shards', shards)
            equal(list(replies), wanted)


@suite.test
def input_is_counted_and_limited(t):
    for io in ('auto', 'epoll'):
        s = t.start(['--io', io, '--client-query-buffer-limit', '1mb'])
        c = s.conn()
        c('CONFIG', 'RESETSTAT')
        for _ in range(5):
            c('SET', 'k', 'v' * 900000)
        true(b'total_net_input_bytes:%d\r' % (5 * 900031 + 25) in c('INFO', 'stats'), 'the bytes of six requests')
        with contextlib.suppress(OSError):
            c.send([('SET', 'k', 'w' * 1100000)])
        wait_until(lambda: s.info('stats')['client_query_buffer_limit_disconnections'] == '1', 30, 'it is closed')
        equal(s.conn()('STRLEN', 'k'), 900000)


@suite.test
def statistics_count_them(t):
    s = t.start(['--commandlog-reply-larger-than', 40000])
    c, other = s.conn(), s.conn()
    c('SET', 'k', 'v' * 50000)
    c('CONFIG', 'RESETSTAT')
    equal([plain(reply) for reply in c.pipeline([('GET', 'k'), ('STRLEN', 'k')])], [b'v' * 50000, 50000])
    true(b'total_net_output_bytes:%d\r' % (5 + 50010 + 8) in c('INFO', 'stats'), 'the bytes of three replies')
    equal([(entry[2], entry[3][0]) for entry in other('COMMANDLOG', 'GET', 9, 'large-reply')], [(50010, b'GET')])
    c.send([('GET', 'k')] * 100)
    c.close()
    wait_until(lambda: s.info('clients')['connected_clients'] == '2', 30, 'a client that leaves is closed')


if __name__ == '__main__':
    suite.main()
