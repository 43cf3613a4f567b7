#!/usr/bin/python3
"""Clients that wait: BLPOP and its kin, WAIT, CLIENT UNBLOCK. An element goes to exactly one client or stays where it
is, whoever pushes, whatever ends the waiting, and however many shards there are.

All of it passes on a real Redis, too. WEFT_BLOCKING_S: least seconds of each storm.
"""
import os
import random
import socket
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, goes_on_until, true, wait_until  # noqa: E402
from resp import PATIENCE_S, ConnectionClosed, encode  # noqa: E402

suite = Suite('blocking', spread=True)
SECONDS = float(os.environ.get('WEFT_BLOCKING_S', '0'))


def blocked(t, count):
    """Waits until so many clients are blocked."""
    with t.server.conn() as c:
        wait_until(lambda: b'blocked_clients:%d\r\n' % count in c('INFO', 'clients'), 5, '%d clients wait' % count,
                   0.002)


def waiting(t, *commands):
    """Clients of their own that send a command each, one after the other, and wait."""
    out = []
    for words in commands:
        c = t.server.conn()
        c.send_raw(encode(words))
        out.append(c)
        blocked(t, len(out))
    return out


def is_silent(c, seconds=0.05):
    c.sock.settimeout(seconds)
    try:
        return c.sock.recv(1, socket.MSG_PEEK) == b'never'
    except socket.timeout:
        return True
    finally:
        c.sock.settimeout(PATIENCE_S)


def answer(c):
    """The next reply in plain Python."""
    return plain(c.read())


def plain(reply):
    kind, value = reply
    return [plain(v) for v in value] if kind in '*~>' and value is not None else value


@suite.test
def who_waits_is_answered_in_his_protocol(t):
    admin = t.server.conn()
    clients = [t.server.conn() for _ in range(2)]
    for c in clients:
        c('HELLO', '3')
    clients[0].send([['BZPOPMIN', 'z', '0']])
    clients[1].send([['XREAD', 'BLOCK', '0', 'STREAMS', 'x', '$']])
    blocked(t, 2)
    admin('ZADD', 'z', '1.5', 'a')
    admin('XADD', 'x', '1-1', 'f', 'v')
    equal(clients[0].read()[1][2], (',', b'1.5'))
    equal(clients[1].read()[0], '%')


@suite.test
def first_come_first_served(t):
    clients = waiting(t, *[['BLPOP', 'other%d' % i, 'q', '0'] for i in range(8)])
    with t.server.conn() as c:
        equal(c('RPUSH', 'q', 'a', 'b', 'c'), 3, 'the reply tells of all')
        equal(c('EXISTS', 'q'), 0, 'served before the next command')
        for i in range(5):
            equal(c('LPUSH', 'q', 'x%d' % i), 1)
    got = [answer(client) for client in clients]
    equal(got, [[b'q', b'a'], [b'q', b'b'], [b'q', b'c']] + [[b'q', b'x%d' % i] for i in range(5)])


@suite.test
def nothing_behind_it_runs_before_its_answer(t):
    a = t.server.conn()
    a.send_raw(encode(['BLPOP', 'q', '0']) + encode(['SET', 'after', '1']) + encode(['GET', 'after']))
    blocked(t, 1)
    with t.server.conn() as c:
        equal(c('GET', 'after'), None)
        c('RPUSH', 'q', 'v')
    equal([answer(a) for _ in range(3)], [[b'q', b'v'], b'OK', b'1'])


@suite.test
def a_transaction_shows_its_end_only(t):
    (a,) = waiting(t, ['BLPOP', 'q', '0'])
    with t.server.conn() as c:
        for words in (['MULTI'], ['RPUSH', 'q', 'v'], ['DEL', 'q'], ['EXEC']):
            c.call(*words)
        true(is_silent(a), 'what a transaction took back wakes nobody')
        c('MULTI')
        c('RPUSH', 'q', 'w')
        c('LPUSH', 'q', 'u')
        equal(c('EXEC'), [1, 2])
        equal(answer(a), [b'q', b'u'])
        equal(c('LRANGE', 'q', '0', '-1'), [b'w'])
        # One that asks all shards in between is as whole.
        (a,) = waiting(t, ['BLPOP', 'p', '0'])
        for words in (['MULTI'], ['RPUSH', 'p', 'v'], ['INFO'], ['LPUSH', 'p', 'first'], ['EXEC']):
            c.call(*words)
        equal(answer(a), [b'p', b'first'])


@suite.test
def every_way_to_a_value_wakes(t):
    """Whatever makes the key a list."""
    with t.server.conn() as c:
        c('RPUSH', 'source', 'v')
        payload = c('DUMP', 'source')
        ways = [['RPUSH', 'q', 'v'], ['RENAME', 'source', 'q'], ['COPY', 'source', 'q'], ['RESTORE', 'q', '0', payload],
                ['LMOVE', 'source', 'q', 'LEFT', 'LEFT'], ['SORT', 'source', 'BY', 'nosort', 'STORE', 'q'],
                ['RPOPLPUSH', 'source', 'q']]
        for way in ways:
            (a,) = waiting(t, ['BRPOP', 'q', '0'])
            c.call(*way)
            equal(answer(a), [b'q', b'v'], str(way[0]))
            equal(c('EXISTS', 'q'), 0)
            c('DEL', 'source')
            c('RPUSH', 'source', 'v')
        (a,) = waiting(t, ['BLPOP', 'q', '0'])
        c('SET', 'q', 'a string')
        true(is_silent(a), 'a string is nothing to it')
        c('DEL', 'q')
        c('SELECT', '9')
        c('RPUSH', 'q', 'from 9')
        true(is_silent(a), 'another database')
        c('SWAPDB', '0', '9')
        equal(answer(a), [b'q', b'from 9'])


@suite.test
def moves_wake_moves(t):
    """A chain over keys of many partitions: the last one has the element, nobody else."""
    keys = ['chain%d' % i for i in range(6)]
    clients = waiting(t, *[['BLMOVE', a, b, 'LEFT', 'RIGHT', '0'] for a, b in zip(keys, keys[1:])])
    with t.server.conn() as c:
        for i in range(3):
            if i:
                for client, (a, b) in zip(clients, zip(keys, keys[1:])):
                    client.send_raw(encode(['BLMOVE', a, b, 'LEFT', 'RIGHT', '0']))
                blocked(t, len(clients))
            equal(c('RPUSH', keys[0], 'v%d' % i), 1)
            equal([answer(client) for client in clients], [b'v%d' % i] * len(clients))
        equal([c('LLEN', k) for k in keys], [0, 0, 0, 0, 0, 3])
        # A target of the wrong type is an error, and the element stays.
        (a,) = waiting(t, ['BRPOPLPUSH', 'from', 'text', '0'])
        c('SET', 'text', 'x')
        c('RPUSH', 'from', 'v')
        true(answer(a).startswith(b'WRONGTYPE'), 'wrong type')
        equal(c('LLEN', 'from'), 1)


@suite.test
def sorted_sets(t):
    clients = waiting(t, ['BZPOPMIN', 'x', 'z', '0'], ['BZPOPMAX', 'z', '0'],
                      ['BZMPOP', '0', '2', 'y', 'z', 'MAX', 'COUNT', '2'], ['BLPOP', 'z', '0'])
    with t.server.conn() as c:
        equal(c('ZADD', 'z', '1', 'a', '2', 'b', '3', 'c', '4', 'd', '5', 'e'), 5)
        equal(answer(clients[0]), [b'z', b'a', b'1'])
        equal(answer(clients[1]), [b'z', b'e', b'5'])
        equal(answer(clients[2]), [b'z', [[b'd', b'4'], [b'c', b'3']]])
        equal(c('ZRANGE', 'z', '0', '-1'), [b'b'])
        true(is_silent(clients[3]), 'no list')
        equal(c('PING'), 'PONG' if isinstance(c('PING'), str) else b'PONG')


@suite.test
def timeouts(t):
    a = t.server.conn()
    for text, least in (('0.001', 0), ('0.0001', 0), ('0.2', 0.195)):
        for words in (['BLPOP', 'q', text], ['BLMOVE', 'q', 'p', 'LEFT', 'RIGHT', text], ['BZPOPMIN', 'q', text]):
            began = time.monotonic()
            equal(a.call(*words), ('*', None), 'null array')
            took = time.monotonic() - began
            true(took >= least, '%s ended after %.4f s' % (words, took))
    equal(a('WAIT', '1', '20'), 0)
    equal(a('INFO', 'clients').count(b'blocked_clients:0'), 1)


@suite.test
def unblocked_by_others(t):
    a, b, w = waiting(t, ['BLPOP', 'q', '0'], ['BLPOP', 'q', '0'], ['WAIT', '3', '0'])
    with t.server.conn() as c:
        ids = {}
        for client, name in ((a, 'a'), (b, 'b'), (w, 'w')):
            port = client.sock.getsockname()[1]
            for line in c('CLIENT', 'LIST').decode().split('\n'):
                if ':%d ' % port in line:
                    ids[name] = line.split()[0][3:]
                    true(' flags=b ' in line, 'flags of a blocked client: ' + line)
        equal(c('CLIENT', 'UNBLOCK', ids['a']), 1)
        equal(answer(a), None)
        equal(c('CLIENT', 'UNBLOCK', ids['a']), 0)
        equal(c('CLIENT', 'UNBLOCK', ids['b'], 'ERROR'), 1)
        equal(answer(b), b'UNBLOCKED client unblocked via CLIENT UNBLOCK')
        equal(c('CLIENT', 'UNBLOCK', ids['w'], 'TIMEOUT'), 1)
        equal(answer(w), 0)
        equal(c('RPUSH', 'q', 'v'), 1)
        equal(c('LLEN', 'q'), 1)
    equal(a('PING'), b'PONG')


@suite.test
def who_has_gone_gets_nothing(t):
    """fppt/jedis-mock#770: closed, half closed, reset, killed."""
    with t.server.conn() as c:
        for how in ('close', 'shutdown', 'reset', 'kill', 'rest'):
            (a,) = waiting(t, ['BLPOP', 'other', 'q', '0'])
            if how == 'rest':
                a.send_raw(encode(['SET', 'rest', '1']))
            if how == 'reset':
                a.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b'\1\0\0\0\0\0\0\0')
            if how == 'shutdown':
                a.sock.shutdown(socket.SHUT_WR)
            elif how == 'kill':
                c('CLIENT', 'KILL', 'ADDR', '127.0.0.1:%d' % a.sock.getsockname()[1])
            else:
                a.sock.close()
            blocked(t, 0)
            equal(c('RPUSH', 'q', 'x'), 1)
            equal(c('LLEN', 'q'), 1, how)
            equal(c('EXISTS', 'rest'), 0, 'nothing behind the blocked command runs')
            c('DEL', 'q')


@suite.test
def killed_by_who_pushes(t):
    """redis/redis#15562: waking one waiter closes the next one in the list."""
    clients = waiting(t, *[['BLPOP', 'k', '0']] * 3)
    with t.server.conn() as c:
        c('MULTI')
        c('RPUSH', 'k', 'a', 'b')
        c('CLIENT', 'KILL', 'ADDR', '127.0.0.1:%d' % clients[1].sock.getsockname()[1])
        c('EXEC')
        equal(answer(clients[0]), [b'k', b'a'])
        equal(answer(clients[2]), [b'k', b'b'])
        equal(c('EXISTS', 'k'), 0)


@suite.test
def commands_behind_it_are_bounded(t):
    """redis/redis#2679"""
    with t.server.conn() as c:
        c('CONFIG', 'SET', 'client-query-buffer-limit', '4mb')
        (a,) = waiting(t, ['BLPOP', 'q', '0'])
        try:
            for _ in range(64):
                a.send_raw(encode(['SET', 'big', 'x' * 1000000]))
            a.read()
            raise AssertionError('it may pile up without end')
        except (ConnectionClosed, OSError):
            pass
        c('CONFIG', 'SET', 'client-query-buffer-limit', '1gb')


@suite.test
def pushed_is_delivered_or_left(t):
    """The storm: workers with short timeouts that come, go, are unblocked and killed, on keys of several partitions,
    while the number of shards changes. Every element is seen once, or still there."""
    seen, pushed = [], []
    lock, goes_on = threading.Lock(), goes_on_until(lambda: len(seen) > 5000, SECONDS)
    queues = ['queue%d' % i for i in range(5)]

    def worker(seed):
        r = random.Random(seed)
        while goes_on():
            with t.server.conn() as c:
                for _ in range(r.randint(1, 200)):
                    some = r.sample(queues, r.randint(1, 3))
                    words = r.choice([['BLPOP', *some, '%.3f' % r.choice([0.001, 0.003, 0.02])],
                                      ['BRPOP', *some, '0.01'],
                                      ['BLMPOP', '0.004', str(len(some)), *some, 'LEFT', 'COUNT', '3'],
                                      ['BLMOVE', some[0], queues[r.randrange(5)], 'LEFT', 'LEFT', '0.002']])
                    try:
                        got = plain(c.call(*words))
                    except (ConnectionClosed, OSError):
                        return
                    if words[0] != 'BLMOVE' and isinstance(got, list):
                        with lock:
                            seen.extend(got[1] if isinstance(got[1], list) else [got[1]])
                    if not goes_on():
                        break

    def pusher(seed):
        r = random.Random(seed)
        with t.server.conn() as c:
            while goes_on():
                some = [b'%d:%d' % (seed, len(pushed) + i) for i in range(r.randint(1, 4))]
                some = [b'%s-%d' % (s, r.getrandbits(60)) for s in some]
                with lock:
                    pushed.extend(some)
                if r.random() < 0.2:
                    c('MULTI')
                    c('RPUSH', r.choice(queues), some[0])
                    if some[1:]:
                        c('LPUSH', r.choice(queues), *some[1:])
                    c('EXEC')
                else:
                    c('RPUSH', r.choice(queues), *some)

    def disturb():
        with t.server.conn() as c:
            while goes_on():
                lines = c('CLIENT', 'LIST').decode().split('\n')
                ids = [line.split()[0][3:] for line in lines if ' flags=b ' in line]
                if ids:
                    c('CLIENT', 'UNBLOCK', random.choice(ids), random.choice(['ERROR', 'TIMEOUT']))
                if t.server.is_weft and random.random() < 0.1:
                    c('CONFIG', 'SET', 'shards', str(random.randint(1, 5)))
                time.sleep(0.002)

    threads = [threading.Thread(target=worker, args=(i,)) for i in range(12)]
    threads += [threading.Thread(target=pusher, args=(100 + i,)) for i in range(3)]
    threads.append(threading.Thread(target=disturb))
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    with t.server.conn() as c:
        left = [v for q in queues for v in c('LRANGE', q, '0', '-1')]
        found = sorted(seen + left)
        lost = set(pushed) - set(found)
        print('    %d pushed, %d seen, %d left' % (len(pushed), len(seen), len(left)))
        true(not lost, '%d are gone, the first %r' % (len(lost), sorted(lost)[:1]))
        equal(found, sorted(pushed), 'each once')
        if t.server.is_weft:
            c('CONFIG', 'SET', 'shards', str(t.server.shards or 1))
    true(len(seen) > 5000, 'workers got something')


# ---------------------------------------------------------------- streams

def entry(n, key=b's'):
    """What XREAD answers when this one came."""
    return [[key, [[b'%d-0' % n, [b'f', b'%d' % n]]]]]


def add(c, n, key='s'):
    return c('XADD', key, '%d-0' % n, 'f', n)


@suite.test
def streams_from_now_on(t):
    with t.server.conn() as c:
        add(c, 1)
        clients = waiting(t, ['XREAD', 'BLOCK', '0', 'STREAMS', 's', '$'],
                          ['XREAD', 'BLOCK', '0', 'STREAMS', 's', '1-0'],
                          ['XREAD', 'BLOCK', '0', 'COUNT', '1', 'STREAMS', 'other', 's', '0', '2-0'],
                          ['XREAD', 'BLOCK', '0', 'STREAMS', 'other', '+'])
        c('MULTI')
        add(c, 2)
        add(c, 3)
        add(c, 4)
        c('EXEC')
        all_three = [[b's', [e[0][1][0] for e in (entry(2), entry(3), entry(4))]]]
        equal([answer(client) for client in clients[:3]], [all_three, all_three, entry(3)], 'since it asked')
        c('MULTI')
        add(c, 7, 'other')
        add(c, 8, 'other')
        c('EXEC')
        equal(answer(clients[3]), entry(8, b'other'), 'the last one')
        (a,) = waiting(t, ['XREAD', 'BLOCK', '0', 'STREAMS', 's', '$'])
        for words in (['DEL', 's'], ['SET', 's', 'x'], ['DEL', 's'], ['XADD', 's', '2-0', 'f', '2'],
                      ['XDEL', 's', '2-0'], ['XSETID', 's', '3-0'], ['XGROUP', 'CREATE', 's', 'g', '0'],
                      ['XGROUP', 'DESTROY', 's', 'g']):
            c(*words)
        true(is_silent(a), 'nothing above 4-0 yet')
        c('MULTI')
        add(c, 9)
        c('XDEL', 's', '9-0')
        c('EXEC')
        true(is_silent(a), 'what a transaction took back')
        add(c, 10)
        equal(answer(a), entry(10))


@suite.test
def stream_consumers_share(t):
    """An entry goes to one consumer of a group, the one who came first; each group gets it."""
    with t.server.conn() as c:
        c('XGROUP', 'CREATE', 's', 'g', '$', 'MKSTREAM')
        c('XGROUP', 'CREATE', 's', 'h', '$')
        read = lambda group, name, *more: ['XREADGROUP', 'GROUP', group, name, 'BLOCK', '0', *more, 'STREAMS', 's', '>']
        clients = waiting(t, read('g', 'a'), read('g', 'b', 'COUNT', '1'), read('h', 'a', 'NOACK'), read('g', 'c'))
        add(c, 1)
        equal([answer(clients[0]), answer(clients[2])], [entry(1), entry(1)])
        c('MULTI')
        add(c, 2)
        add(c, 3)
        c('EXEC')
        equal([answer(clients[1]), answer(clients[3])], [entry(2), entry(3)])
        owners = [[e[0], e[1], e[3]] for e in c('XPENDING', 's', 'g', '-', '+', '10')]
        equal(owners, [[b'1-0', b'a', 1], [b'2-0', b'b', 1], [b'3-0', b'c', 1]])
        equal(c('XPENDING', 's', 'h')[0], 0, 'NOACK')
        (a,) = waiting(t, read('g', 'a'))
        c('XGROUP', 'SETID', 's', 'g', '0')
        true(is_silent(a), 'an older ID alone wakes nobody')
        add(c, 4)
        equal([e[0] for e in answer(a)[0][1]], [b'1-0', b'2-0', b'3-0', b'4-0'])


@suite.test
def stream_groups_that_go(t):
    """Who reads by a group hears that it has gone, or its stream; who reads the stream alone goes on waiting."""
    with t.server.conn() as c:
        gone = "NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option"
        wrong = 'WRONGTYPE Operation against a key holding the wrong kind of value'
        c('XGROUP', 'CREATE', 'r', 'g', '0', 'MKSTREAM')
        ways = ((['XGROUP', 'DESTROY', 's', 'g'], gone), (['DEL', 's'], gone), (['SET', 's', 'x'], wrong),
                (['RENAME', 's', 'away'], gone), (['PEXPIRE', 's', '1'], gone),
                (['XADD', 'new', '1-0', 'a', 'b'], None), (['RENAME', 'new', 's'], gone),
                (['SWAPDB', '0', '9'], gone), (['FLUSHALL'], gone))
        for way, want in ways:
            c('DEL', 's')
            c('XGROUP', 'CREATE', 's', 'g', '0', 'MKSTREAM')
            c('XGROUP', 'CREATE', 'r', 'g', '0', 'MKSTREAM') if not c('EXISTS', 'r') else None
            keys = ['s'] if way[0] in ('SWAPDB', 'FLUSHALL') else ['r', 's']
            by_group, plain_one = waiting(t, ['XREADGROUP', 'GROUP', 'g', 'a', 'BLOCK', '0', 'STREAMS', *keys] +
                                          ['>'] * len(keys), ['XREAD', 'BLOCK', '0', 'STREAMS', 's', '500-0'])
            c(*way)
            if want is None:
                true(is_silent(by_group), str(way))
                c('DEL', 's')
            equal(answer(by_group), (want or gone).encode(), str(way))
            true(is_silent(plain_one), str(way))
            plain_one.close()
            blocked(t, 0)


@suite.test
def streams_do_not_wait(t):
    """What is answered at once, whatever BLOCK says; and the end of the waiting."""
    with t.server.conn() as c:
        none = b"NOGROUP No such key 'none' or consumer group 'g' in XREADGROUP with GROUP option"
        equal(plain(c.call('XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', '5000', 'STREAMS', 'none', '>')), none)
        c('XGROUP', 'CREATE', 's', 'g', '0', 'MKSTREAM')
        equal(c('XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', '5000', 'STREAMS', 's', '0'), [[b's', []]], 'history')
        c('MULTI')
        c('XREAD', 'BLOCK', '0', 'STREAMS', 's', '$')
        c('XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', '0', 'STREAMS', 's', '>')
        equal(c('EXEC'), [None, None])
        began = time.monotonic()
        equal(c('XREAD', 'BLOCK', '30', 'STREAMS', 's', '$'), None)
        equal(c('XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', '30', 'STREAMS', 's', '>'), None)
        true(time.monotonic() - began >= 0.06, 'a timeout does not end early')
        (a,) = waiting(t, ['XREAD', 'BLOCK', '9000000000000000000', 'STREAMS', 's', '$'])
        true(is_silent(a), 'a very long timeout')
        add(c, 1)
        equal(answer(a), entry(1))


@suite.test
def two_streams_at_once_serve_two(t):
    """While one change looks in vain whether it has something for a client, another one has."""
    with t.server.conn() as c:
        for key in ('s', 't'):
            c('XGROUP', 'CREATE', key, 'g', '$', 'MKSTREAM')
    readers, writers = [t.server.conn() for _ in range(2)], [t.server.conn() for _ in range(2)]
    until = time.monotonic() + SECONDS
    rounds = 0
    while rounds < 400 or time.monotonic() < until:
        rounds += 1
        for i, c in enumerate(readers):
            c.send_raw(encode(['XREADGROUP', 'GROUP', 'g', 'c%d' % i, 'BLOCK', '0', 'STREAMS', 's', 't', '>', '>']))
        blocked(t, 2)
        for c, key in zip(writers, ('s', 't')):
            c.send_raw(encode(['XADD', key, '*', 'f', 'v']))
        for c in readers + writers:
            true(c.read()[0] != '-', 'served in round %d' % rounds)


@suite.test
def stream_storm(t):
    """Entries added = entries delivered once each + entries left, while consumers time out, go and are unblocked."""
    streams, seen, added, lock = ['x%d' % i for i in range(4)], [], [], threading.Lock()
    goes_on = goes_on_until(lambda: len(seen) > 2000, SECONDS)
    with t.server.conn() as c:
        for s in streams:
            c('XGROUP', 'CREATE', s, 'g', '0', 'MKSTREAM')

    def consumer(seed):
        r = random.Random(seed)
        while goes_on():
            with t.server.conn() as c:
                for _ in range(r.randint(1, 200)):
                    some = r.sample(streams, r.randint(1, 3))
                    got = plain(c.call('XREADGROUP', 'GROUP', 'g', 'c%d' % seed, 'COUNT', r.choice(['1', '3']), 'BLOCK',
                                       r.choice(['1', '20']), 'STREAMS', *some, *['>'] * len(some)))
                    if isinstance(got, list):
                        with lock:
                            seen.extend((key, e[0]) for key, entries in got for e in entries)
                    if not goes_on():
                        break

    def producer(seed):
        r = random.Random(seed)
        with t.server.conn() as c:
            while goes_on():
                key = r.choice(streams)
                got = c('XADD', key, '*', 'f', 'v')
                with lock:
                    added.append((key.encode(), got))

    def disturb():
        with t.server.conn() as c:
            while goes_on():
                ids = [line.split()[0][3:] for line in c('CLIENT', 'LIST').decode().split('\n') if ' flags=b ' in line]
                if ids:
                    c('CLIENT', 'UNBLOCK', random.choice(ids))
                if t.server.is_weft and random.random() < 0.1:
                    c('CONFIG', 'SET', 'shards', str(random.randint(1, 5)))
                time.sleep(0.003)

    threads = [threading.Thread(target=consumer, args=(i,)) for i in range(8)]
    threads += [threading.Thread(target=producer, args=(100 + i,)) for i in range(2)]
    threads.append(threading.Thread(target=disturb))
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    with t.server.conn() as c:
        pending = [(s.encode(), e[0]) for s in streams for e in c('XPENDING', s, 'g', '-', '+', '1000000')]
        got = c('XREADGROUP', 'GROUP', 'g', 'last', 'STREAMS', *streams, *['>'] * len(streams))
        left = [(key, e[0]) for key, entries in got or [] for e in entries]
        if t.server.is_weft:
            c('CONFIG', 'SET', 'shards', str(t.server.shards or 1))
    print('    %d added, %d seen, %d left' % (len(added), len(seen), len(left)))
    equal(sorted(pending), sorted(seen), 'what was answered is pending, once')
    equal(sorted(seen + left), sorted(added), 'each once')
    true(len(seen) > 2000, 'consumers got something')


if __name__ == '__main__':
    suite.main()
