#!/usr/bin/python3
"""Large values, which are received and sent with few copies: the replies are those of a real Redis."""
import concurrent.futures
import contextlib
import os
import random
import re
import socket
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import certificates  # noqa: E402
from harness import Suite, equal, reference, true, wait_for, wait_until  # noqa: E402
from homes import homed, wait_home  # noqa: E402
from placement import heat, key_on, placed  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('large-values')
SIZES = [16128, 16129, 32768, 32769, 65536, 1000000, 9000000]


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
    """Each batch arrives in one piece, so its values are sent together."""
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


# ---- slow readers ----

LARGE = random.Random(0).randbytes(8 << 20)  # more than the sockets' buffers take
CACHE = ['--maxmemory', '64mb', '--maxmemory-policy', 'allkeys-lru']


def figure(server, name):
    return int(server.info('everything')[name])


def ask(c, *lines):
    """Sends them and leaves the replies unread."""
    c.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 131072)
    c.send(lines)
    return c


def last_reply(c, count=1):
    return [plain(c.read()) for _ in range(count)][-1]


def unread(server):
    """How many clients have a large reply that they have not read."""
    with server.conn() as c:
        return len(re.findall(rb' omem=\d{7}', c('CLIENT', 'LIST')))


def wait_released(server):
    wait_until(lambda: figure(server, 'mem_clients_normal') < len(LARGE) // 2, 60, 'no reply holds a value')


def readers_share(server, connect, key, write, lines, wanted):
    """Sixteen of them neither take memory nor evict keys, and get the value although it changes."""
    with server.conn() as c:
        c.pipeline([('SET', 'small:%d' % i, 'v') for i in range(50)] + [write])
        readers = [ask(connect(), *lines) for _ in range(16)]
        wait_for(lambda: unread(server), len(readers))
        true(figure(server, 'mem_clients_normal') < len(LARGE), 'the replies to %r share the value' % lines)
        equal(c('DEL', key), 1)
        c('SET', key, bytes(len(LARGE)))
        equal(figure(server, 'evicted_keys'), 0)
        for reader in readers[:2]:
            true(last_reply(reader, len(lines)) == wanted, 'the reply to %r' % lines)
        for reader in readers:
            reader.close()
        c('DEL', key)
        wait_released(server)


def readers_share_string(server, connect=None, key='k'):
    readers_share(server, connect or server.conn, key, ('SET', key, LARGE), [('GET', key)], LARGE)


@suite.test
def slow_readers_share_a_value(t):
    s = t.start(CACHE)
    string, field, element = ('SET', 'k', LARGE), ('HSET', 'k', 'f', LARGE), ('RPUSH', 'k', LARGE)
    for write, lines, wanted in [
            (string, [('MGET', 'none', 'k')], [None, LARGE]), (string, [('GETEX', 'k', 'EX', 999)], LARGE),
            (string, [('GETRANGE', 'k', 5000, -2)], LARGE[5000:-1]), (string, [('SET', 'k', 1, 'NX', 'GET')], LARGE),
            (string, [('HELLO', 3), ('CLIENT', 'TRACKING', 'ON'), ('GET', 'k')], LARGE),
            (string, [('MULTI',), ('GET', 'k'), ('CONFIG', 'RESETSTAT'), ('EXEC',)], [LARGE, b'OK']),
            (field, [('HGET', 'k', 'f')], LARGE), (field, [('HGETALL', 'k')], [b'f', LARGE]),
            (element, [('LRANGE', 'k', 0, -1)], [LARGE])]:
        readers_share(s, s.conn, 'k', write, lines, wanted)


@suite.test
def slow_readers_share_with_any_settings(t):
    for words in (['--io', 'auto'], ['--io', 'epoll'], ['--appendonly', 'yes', '--appendfsync', 'always'],
                  ['--client-output-buffer-limit', 'normal 20mb 0 0', '--maxmemory-clients', '1gb']):
        readers_share_string(t.start(CACHE + words))
    s = certificates.start(t, maxmemory='64mb', maxmemory_policy='allkeys-lru')
    readers_share_string(s, lambda: certificates.Conn(s))


@suite.test
def slow_readers_share_in_a_cluster(t):
    with homed(t, 3, keys='home:*') as cluster:
        s = cluster.nodes[wait_home(cluster)]
        for key in ('k', 'home:k'):
            readers_share_string(s, key=key)


@suite.test
def slow_readers_share_a_value_of_another_node(t):
    with placed(t, 2, 1, *CACHE, '--cluster-hot-replicas-percent', 0) as cluster:
        s, key = cluster.nodes[1], key_on(cluster, 2)
        readers_share_string(s, key=key)
        readers_share(s, s.conn, key, ('HSET', key, 'f', LARGE), [('HGETALL', key)], [b'f', LARGE])
        other = LARGE[:-1] + b'?'
        readers_share(s, s.conn, key, ('MSET', key, LARGE, key + '2', other), [('MGET', key + '2', 'none', key)],
                      [other, None, LARGE])
        wait_until(lambda: figure(s, 'used_memory') < len(LARGE), 10, 'the shared copies are freed')
        equal(figure(cluster.nodes[2], 'evicted_keys'), 0)


@suite.test
def slow_readers_share_a_hot_replica_while_shards_leave(t):
    with placed(t, 2, 1) as cluster:
        s, key, value = cluster.nodes[1], key_on(cluster, 2), LARGE[:20000]
        c = s.conn()
        c('CONFIG', 'SET', 'shards', 4, 'gather-clients', 'no')
        c('SET', key, value)
        equal(heat(cluster, c, 'GET', key), ('$', value))
        readers = [ask(s.conn(), *[('GET', key)] * 400) for _ in range(8)]

        def unread():
            return [int(x) for x in re.findall(rb' omem=([1-9]\d*)', c('CLIENT', 'LIST'))]
        wait_until(lambda: len(unread()) == len(readers), 60, 'the sockets are full')
        s.settle()
        buffers = (len(readers) + 2) * 65536
        true(figure(s, 'mem_clients_normal') < buffers + sum(unread()) / 2, 'the replies share the value')
        c.send([('CONFIG', 'SET', 'shards', 1)])
        for reader in readers:
            true(last_reply(reader, 400) == value, 'the reply')
        equal(last_reply(c), b'OK')


@suite.test
def local_values_keep_their_place_among_forwarded_ones(t):
    with placed(t, 2, 1) as cluster:
        values = {key_on(cluster, node, prefix=prefix): random.Random(node + size).randbytes(size)
                  for node in (1, 2) for prefix, size in (('a', 9), ('b', 20000), ('c', 300000))}
        c, rng = cluster.nodes[1].conn(), random.Random(1)
        c.pipeline([('SET', *pair) for pair in values.items()])
        for _ in range(20):
            keys = rng.choices(list(values), k=12)
            replies = c.pipeline([('GET', key) for key in keys] + [('MGET', *keys)])
            wanted = [values[key] for key in keys]
            true([plain(reply) for reply in replies] == wanted + [wanted], keys)


@suite.test
def a_value_outlasts_its_key(t):
    s = t.start(['--enable-debug-command', 'yes', '--maxmemory-policy', 'allkeys-lru'])
    c = s.conn()
    for changes in ([('SET', 'k', bytes(len(LARGE)))], [('SETRANGE', 'k', len(LARGE) - 9, 'changed')],
                    [('FLUSHALL',), ('MEMORY', 'PURGE')], [('DEBUG', 'RELOAD')],
                    [('CONFIG', 'SET', 'maxmemory', 1), ('CONFIG', 'SET', 'maxmemory', 0)]):
        c('SET', 'k', LARGE)
        reader = ask(s.conn(), ('GET', 'k'))
        wait_for(lambda: unread(s), 1)
        for change in changes:
            c(*change)
        true(figure(s, 'mem_clients_normal') >= len(LARGE), 'the old value is counted after %r' % changes[0][0])
        true(last_reply(reader) == LARGE, changes[0][0])
        wait_released(s)


@suite.test
def readers_move_are_killed_and_see_the_shutdown(t):
    s = t.start(['--shards', 3, '--gather-clients', 'no'])
    c = s.conn()
    c('SET', 'k', LARGE)
    readers = [ask(s.conn(), ('GET', 'k')) for _ in range(4)]
    wait_for(lambda: unread(s), len(readers))
    c('DEL', 'k')
    c.send([('CONFIG', 'SET', 'shards', 1)])
    true(all(last_reply(reader) == LARGE for reader in readers), 'the value, while shards leave')
    equal(last_reply(c), b'OK')
    for end in (lambda: (c('CLIENT', 'KILL', 'TYPE', 'normal'), wait_released(s)), s.stop):
        c('SET', 'k', LARGE)
        with ask(s.conn(), ('GETDEL', 'k')):
            wait_for(lambda: unread(s), 1)
            end()


@suite.test
def limits_count_shared_values(t):
    for words, closed in ((['--client-output-buffer-limit', 'normal 6mb 0 0'],
                           'client_output_buffer_limit_disconnections'),
                          (['--client-output-buffer-limit', 'normal 0 1mb 1'],
                           'client_output_buffer_limit_disconnections'),
                          (['--maxmemory-clients', '6mb'], 'evicted_clients')):
        s = t.start(words)
        s.conn()('SETRANGE', 'k', len(LARGE), 'x')
        with ask(s.conn(), ('GETDEL', 'k')):
            wait_until(lambda: figure(s, closed) == 1, 60, 'the reader is closed')
            wait_released(s)


@suite.test
def silenced_replies_hold_nothing(t):
    s = t.start()
    with s.conn() as c:
        c.send([('CLIENT', 'REPLY', 'OFF'), *[('SETRANGE', 'k', len(LARGE), 'x'), ('GETDEL', 'k')] * 3])
        equal(c('CLIENT', 'REPLY', 'ON'), b'OK')
        wait_released(s)


if __name__ == '__main__':
    suite.main()
