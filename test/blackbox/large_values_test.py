#!/usr/bin/python3
"""Large values, which GET sends without a copy where it can: the replies are those of a real Redis."""
import random
import socket

from harness import Suite, equal, reference, true, wait_until
from resp import plain

suite = Suite('large-values')
SIZES = [32768, 32769, 65536, 1000000, 9000000]


def random_lines(rng):
    """Values change while replies that show them are still unread."""
    for _ in range(60):
        key = 'k%d' % rng.randrange(3)
        yield from rng.choice([
            [('SET', key, rng.randbytes(rng.choice(SIZES[:-1])))], [('GET', key)], [('GET', key)] * 3,
            [('GET', key), ('SETRANGE', key, rng.randrange(40000), 'changed')], [('GET', key), ('DEL', key)],
            [('MULTI',), ('GET', key), ('EXEC',)], [('CLIENT', 'REPLY', 'SKIP'), ('GET', key)],
            [('EVAL', 'return #(redis.call("GET", KEYS[1]) or "")', 1, key)], [('PING',), ('GET', key)]])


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
