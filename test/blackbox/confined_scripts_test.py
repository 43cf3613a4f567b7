#!/usr/bin/python3
"""Scripts that lock only their KEYS: they run beside what holds other partitions, and stay atomic."""
import concurrent.futures
import random
import re
import select
import time

from harness import Suite, equal, true, wait_until
from resp import plain

suite = Suite('confined-scripts')

TRANSFER = ("local a, b = redis.call('GET', KEYS[1]), redis.call('GET', KEYS[2]) "
            "redis.call('SET', KEYS[1], a - 1) redis.call('SET', KEYS[2], b + 1)")
STRAYING = TRANSFER.replace('KEYS[2]', 'ARGV[1]')
ACCOUNTS = ['account%d' % i for i in range(6)]


def warmed(c, script, *arguments):
    """The second run finds the proof."""
    name = c('SCRIPT', 'LOAD', script)
    for _ in range(2):
        c('EVALSHA', name, *arguments)
    return name


@suite.test
def it_runs_while_another_partition_is_locked(t):
    s = t.start(shards=4)
    holder, confined, straying = s.conn(), s.conn(), s.conn()
    names = [warmed(confined, "return redis.call('INCR', KEYS[1])", 1, 'a'),
             warmed(straying, "return redis.call('INCR', ARGV[1])", 1, 'b', 'b')]
    holder('SET', 'held', 'ab' * 3000)
    equal(len(set(re.findall(rb' shard=(\d+)', holder('CLIENT', 'LIST')))), 3, 'each has a shard of its own')

    def waits():
        """A slow transaction keeps one partition. False: it began too late or ended too soon."""
        holder.send([('MULTI',), *[('LCS', 'held', 'held', 'LEN')] * 8, ('EXEC',)])
        time.sleep(0.03)
        straying.send([('EVALSHA', names[1], 1, 'b', 'b')])
        time.sleep(0.03)
        confined('EVALSHA', names[0], 1, 'a')
        is_ahead = not select.select([holder.sock, straying.sock], [], [], 0.02)[0]
        straying.read()
        for _ in range(10):
            holder.read()
        return is_ahead
    wait_until(waits, 60, 'it has run while the other script waited')


@suite.test
def sums_hold_beside_scripts_that_stray(t):
    s = t.start(shards=4)
    c = s.conn()
    c('MSET', *(word for account in ACCOUNTS for word in (account, 0)))

    def work(seed):
        rng = random.Random(seed)
        with s.conn() as own:
            for _ in range(150):
                pairs = [rng.sample(ACCOUNTS, 2) for _ in range(20)]
                name = own('SCRIPT', 'LOAD', TRANSFER)
                lines = [('EVALSHA', name, 2, *pair) if seed else ('EVAL', STRAYING, 1, *pair) for pair in pairs]
                *replies, balances = own.pipeline(lines + [('MGET', *ACCOUNTS)])
                equal([plain(reply) for reply in replies], [None] * len(pairs))
                equal(sum(map(int, plain(balances))), 0)
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(work, range(4)))


@suite.test
def it_serves_waiters_and_is_forgotten_like_any_script(t):
    s = t.start(shards=2)
    c, mover, popper = s.conn(), s.conn(), s.conn()
    name = warmed(c, "return redis.call('RPUSH', KEYS[1], ARGV[1])", 1, 'other', 'x')
    mover.send([('BLMOVE', 'from', 'to', 'LEFT', 'LEFT', 0)])
    popper.send([('BLPOP', 'to', 0)])
    wait_until(lambda: s.info('clients')['blocked_clients'] == '2', 30, 'both wait')
    equal(c('EVALSHA', name, 1, 'from', 'job'), 1)
    equal((plain(mover.read()), plain(popper.read())), (b'job', [b'to', b'job']))
    c('SCRIPT', 'FLUSH')
    true(c.call('EVALSHA', name, 1, 'from', 'job')[1].startswith(b'NOSCRIPT'), 'its hint outlives it')


if __name__ == '__main__':
    suite.main()
