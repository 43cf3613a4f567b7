#!/usr/bin/python3
"""Expiry: keys that are due together go in slices, nothing goes early or is visible late, and the index does not grow
with repeated TTLs. How long clients wait meanwhile is measured by bench/stalls.py.
"""
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true, wait_until  # noqa: E402
from heavy import load_due_keys  # noqa: E402

suite = Suite('expiry')
KEYS = int(os.environ.get('WEFT_EXPIRY_KEYS', '200000'))


def mass_expiry(t, shards):
    s = t.start(shards=shards)
    c = s.conn()
    c('SET', 'stays', 'x', 'EX', 3600)
    load_due_keys(c, KEYS)
    equal(c('DBSIZE'), KEYS + 1)
    c('DEBUG', 'SET-ACTIVE-EXPIRE', 1)
    wait_until(lambda: c('DBSIZE') == 1, 15, 'all go without being touched')
    stats = s.info('stats')
    equal((int(stats['expired_keys']), c('GET', 'stays')), (KEYS, b'x'))
    true(int(stats['expired_time_cap_reached_count']) > 0, 'the work was interrupted for clients')


@suite.test
def many_keys_one_shard(t):
    mass_expiry(t, 1)


@suite.test
def many_keys_two_shards(t):
    mass_expiry(t, 2)


def server_ms(c):
    seconds, us = c('TIME')
    return int(seconds) * 1000 + int(us) // 1000


@suite.test
def never_early_never_late(t):
    """Deadlines over one second: by the server's clock, a key is there before its own and not after it."""
    c = t.server.conn()
    n = 2000
    start = server_ms(c) + 300
    deadlines = [start + i * 911 % 1000 for i in range(n)]
    c.pipeline([[b'SET', b'k:%d' % i, b'v', b'PXAT', b'%d' % d] for i, d in enumerate(deadlines)])
    while True:
        before = server_ms(c)
        replies = c.call(b'MGET', *[b'k:%d' % i for i in range(n)])[1]
        after = server_ms(c)
        for i, (reply, deadline) in enumerate(zip(replies, deadlines)):
            if reply[1] is None and after < deadline:
                raise AssertionError('k:%d went %d ms early' % (i, deadline - after))
            if reply[1] is not None and before > deadline:
                raise AssertionError('k:%d is %d ms late' % (i, before - deadline))
        if before > start + 1010:
            break
        time.sleep(0.01)
    wait_until(lambda: c('DBSIZE') == 0, 1.0, 'all are gone without being touched')


@suite.test
def untouched_keys_and_fields_go_by_themselves(t):
    c = t.server.conn()
    replies = c.pipeline([['MULTI'], ['SET', 's', 'v', 'PX', 100], ['RPUSH', 'l', 1], ['PEXPIRE', 'l', 120],
                          ['HSET', 'h', 'a', 1, 'b', 2], ['HPEXPIRE', 'h', 100, 'FIELDS', 1, 'a'],
                          ['HSET', 'h2', 'a', 1], ['HPEXPIRE', 'h2', 100, 'FIELDS', 1, 'a'], ['DBSIZE'], ['EXEC']])
    equal(replies[-1][1][-1], (':', 4))
    # DBSIZE and HLEN touch nothing: only the active cycle can make them fall.
    wait_until(lambda: c('DBSIZE') == 1, 2.5, 'keys, and the hash whose last field went, disappear')
    wait_until(lambda: c('HLEN', 'h') == 1, 2.5, 'the field disappears')
    equal(c('HGETALL', 'h'), [b'b', b'2'])


@suite.test
def set_active_expire_off_leaves_lazy_expiry(t):
    c = t.server.conn()
    c('DEBUG', 'SET-ACTIVE-EXPIRE', '0')
    try:
        c('SET', 'k', 'v', 'PX', '50')
        time.sleep(0.4)
        equal(c('DBSIZE'), 1, 'nothing is removed by itself')
        equal(c('GET', 'k'), None)
        equal(c('DBSIZE'), 0, 'the access removed it')
    finally:
        c('DEBUG', 'SET-ACTIVE-EXPIRE', '1')


@suite.test
def renewed_deadlines_cost_no_memory(t):
    """SET EX on the same keys again and again (sessions): memory must not grow with the number of renewals."""
    s = t.start(shards=2)
    c = s.conn()

    def used():
        return int(next(x for x in c('INFO', 'memory').split(b'\r\n') if x.startswith(b'used_memory:'))[12:])
    renew = "for i = 0, 4999 do redis.call('SET', 'session:' .. i, string.rep('v', 20), 'EX', 1800) end"
    for _ in range(10):
        c('EVAL', renew, 0)
    first = used()
    for _ in range(60):
        c('EVAL', renew, 0)
    second = used()
    true(second < first * 1.15 + (1 << 20), 'used_memory went from %d to %d by 300,000 renewals' % (first, second))
    # A later deadline given by EXPIRE is the one that counts, an earlier one too.
    c.pipeline([[b'MULTI'], [b'PEXPIRE', b'session:1', b'60'], [b'PEXPIRE', b'session:1', b'1000000'],
                [b'PEXPIRE', b'session:2', b'1000000'],
                [b'PEXPIRE', b'session:2', b'60'], [b'PEXPIRE', b'session:3', b'60'], [b'PERSIST', b'session:3'],
                [b'EXEC']])
    time.sleep(0.15)
    if s.is_weft:     # Redis finds two of five thousand by luck only
        wait_until(lambda: c('DBSIZE') == 4999, 2.5, 'exactly one expires')
    equal([c('EXISTS', b'session:%d' % i) for i in (1, 2, 3)], [1, 0, 1])


@suite.test
def time_goes_on_in_a_pipeline(t):
    """What follows a slow command in the same input sees the time after it; inside EXEC time stands still."""
    def us(reply):
        return int(reply[1][0][1]) * 1000000 + int(reply[1][1][1])
    c = t.server.conn()
    sleep = ['DEBUG', 'SLEEP', '0.2']
    before, _, _, after, gone = c.pipeline([['TIME'], ['SET', 'a', '1', 'PX', '100'], sleep, ['TIME'], ['GET', 'a']])
    true(us(after) - us(before) >= 200000, 'TIME behind DEBUG SLEEP is later')
    equal(gone, ('$', None))
    replies = c.pipeline([['MULTI'], ['TIME'], ['SET', 'b', '1', 'PX', '100'], sleep, ['GET', 'b'], ['TIME'], ['EXEC'],
                          ['GET', 'b'], ['TIME']])
    first, _, _, alive, last = replies[6][1]
    equal(first, last)
    equal(alive, ('$', b'1'))
    equal(replies[7], ('$', None))
    true(us(replies[8]) - us(last) >= 200000, 'TIME behind EXEC is later')


if __name__ == '__main__':
    suite.main()
