#!/usr/bin/python3
"""CONFIG SET shards: partitions change hands 1 -> 4 -> 2 -> 7 while clients read, write and SCAN.

Nothing is lost, and every SCAN that was under way returns every key that was there all the time. Only for weft.
WEFT_RESHARD_KEYS sets the number of keys. How long clients wait meanwhile is measured by bench/stalls.py.
"""
import os
import random
import re
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Skip, Suite, equal, wait_until  # noqa: E402

suite = Suite('reshard', spread=True)
KEYS = int(os.environ.get('WEFT_RESHARD_KEYS', '100000'))


def only_weft(t):
    if not t.server.is_weft:
        raise Skip('only weft changes its number of shards')


def load(s, count):
    with s.conn(timeout=300) as c:
        for at in range(0, count, 5000):
            end = min(at + 5000, count)
            c.send_raw(b''.join(b'*3\r\n$3\r\nSET\r\n$%d\r\nkey:%d\r\n$%d\r\n%d\r\n' % (
                len('key:%d' % i), i, len('%d' % i), i) for i in range(at, end)))
            for _ in range(at, end):
                if c.read() != ('+', b'OK'):
                    raise AssertionError('SET failed')


def verify(s, count):
    with s.conn(timeout=300) as c:
        equal(c('DBSIZE'), count + EXTRA)
        for at in range(0, count, 5000):
            end = min(at + 5000, count)
            values = c.call(*[b'MGET'] + [b'key:%d' % i for i in range(at, end)])[1]
            for i, v in zip(range(at, end), values):
                if v[1] != b'%d' % i:
                    raise AssertionError('key:%d is %r' % (i, v))


EXTRA = 64


@suite.test
def keys_survive_under_load(t):
    only_weft(t)
    s = t.start(shards=1)
    load(s, KEYS)
    stop = threading.Event()
    problems, scans, steps = [], [0], [0]

    def guarded(body):
        def run():
            try:
                with s.conn(timeout=60) as c:
                    body(c)
            except Exception as e:
                problems.append('%s: %s' % (type(e).__name__, e))
                stop.set()
        return threading.Thread(target=run, daemon=True)

    def counters(c):
        """Counts up keys of its own: a lost or doubled write shows."""
        mine = [0] * EXTRA
        while not stop.is_set():
            batch = random.sample(range(EXTRA), 16)
            for i, reply in zip(batch, c.pipeline([[b'INCR', b'counter:%d' % i] for i in batch])):
                mine[i] += 1
                equal(reply, (':', mine[i]), 'counter:%d' % i)

    def reader(c):
        while not stop.is_set():
            i = random.randrange(KEYS)
            equal(c.call(b'GET', b'key:%d' % i), ('$', b'%d' % i))
            time.sleep(0.0005)

    def scanner(c):
        while not stop.is_set():
            seen, cursor = set(), b'0'
            while True:
                cursor, keys = (r[1] for r in c.call(b'SCAN', cursor, b'COUNT', b'2000', b'MATCH', b'key:*')[1])
                seen.update(k[1] for k in keys)
                steps[0] += 1
                if cursor == b'0':
                    break
                if stop.is_set():
                    return
            equal(len(seen), KEYS, 'keys that a whole SCAN returned')
            scans[0] += 1

    with s.conn() as c:
        c('MSET', *[w for i in range(EXTRA) for w in ('counter:%d' % i, 0)])
    threads = [guarded(counters), guarded(reader), guarded(scanner)]
    for thread in threads:
        thread.start()
    with s.conn() as c:
        for n in (4, 2, 7, 1, 4):       # each after a third of a SCAN
            step = steps[0] + KEYS // 6000
            wait_until(lambda: steps[0] > step or problems, 60, 'the SCAN goes on')
            equal(c.call('CONFIG', 'SET', 'shards', n), ('+', b'OK'))
            equal(c('CONFIG', 'GET', 'shards'), [b'shards', b'%d' % n])
    done = scans[0]
    wait_until(lambda: scans[0] > done or problems, 120, 'the SCAN that was under way ends')
    stop.set()
    for thread in threads:
        thread.join(60)
    if problems:
        raise AssertionError(problems[0])
    verify(s, KEYS)


@suite.test
def watch_and_transactions_across_a_move(t):
    """A WATCH set before the move still sees changes after it; what was queued runs."""
    only_weft(t)
    s = t.start(shards=1)
    a, b = s.conn(), s.conn()
    keys = [b'w:%d' % i for i in range(50)]
    b('MSET', *[w for k in keys for w in (k, '1')])
    a('WATCH', *keys)
    b('CONFIG', 'SET', 'shards', 4)
    out = a.pipeline([[b'MULTI'], [b'SET', b'x', b'1'], [b'EXEC']])
    equal(out[2], ('*', (('+', b'OK'),)), 'moving is no change')
    for n in (2, 7, 3):
        a('WATCH', *keys)
        b('CONFIG', 'SET', 'shards', n)
        b('SET', random.choice(keys), '1')
        out = a.pipeline([[b'MULTI'], [b'SET', b'x', b'1'], [b'EXEC']])
        equal(out[2], ('*', None), 'a change after the move to %d shards' % n)
    a.pipeline([[b'MULTI']] + [[b'INCR', k] for k in keys])
    b('CONFIG', 'SET', 'shards', 5)
    equal(a.call('EXEC'), ('*', tuple((':', 2) for _ in keys)))


@suite.test
def everything_stays(t):
    """All types with deadlines, databases, encodings: DEBUG DIGEST is the same after each move."""
    only_weft(t)
    s = t.start(shards=3)
    c = s.conn(timeout=60)
    for db in (0, 1, 9):
        c('SELECT', db)
        for i in range(300):
            c.pipeline([[b'SET', b's%d' % i, b'v' * i], [b'RPUSH', b'l%d' % i] + [b'%d' % j for j in range(i + 1)],
                        [b'SADD', b't%d' % i] + [b'%d' % j for j in range(i + 1)],
                        [b'ZADD', b'z%d' % i] + [w for j in range(i + 1) for w in (b'%d' % j, b'm%d' % j)],
                        [b'HSET', b'h%d' % i] + [w for j in range(i + 1) for w in (b'f%d' % j, b'v')],
                        [b'PEXPIREAT', b's%d' % i, b'4000000000%03d' % i],
                        [b'HPEXPIREAT', b'h%d' % i, b'4000000000%03d' % i, b'FIELDS', b'1', b'f0']])

    def counts():
        return re.sub(rb'avg_ttl=\d+', b'', c('INFO', 'keyspace'))  # it falls with time
    sizes = counts()
    digest = c('DEBUG', 'DIGEST')
    for n in (1, 7, 2, 4):
        equal(c.call('CONFIG', 'SET', 'shards', n), ('+', b'OK'))
        equal(c('DEBUG', 'DIGEST'), digest, 'DEBUG DIGEST on %d shards' % n)
        equal(counts(), sizes)


@suite.test
def wrong_numbers(t):
    only_weft(t)
    c = t.server.conn()
    before = c('CONFIG', 'GET', 'shards')
    for n in ('0', '-1', 'x', '1000000', ''):
        equal(c.call('CONFIG', 'SET', 'shards', n)[0], '-', 'shards %r' % n)
    equal(c('CONFIG', 'GET', 'shards'), before)


@suite.test
def clients_are_spread_over_new_shards(t):
    s = t.start(['--shards', '1'])
    conns = [s.conn() for _ in range(40)]

    def counts():
        lines = conns[0]('CLIENT', 'LIST').decode().split()
        return [lines.count('io-thread=%d' % i) for i in range(shards)]
    for shards in 4, 2, 5:
        for c in conns:
            c('PING')
        conns[0]('CONFIG', 'SET', 'shards', shards)
        wait_until(lambda: min(counts()) >= 40 // shards - 2, 10, 'each of %d shards has its share' % shards)


if __name__ == '__main__':
    suite.main()
