#!/usr/bin/python3
"""Everybody gets on: whoever needs a partition takes it (src/shard/take.h), and nobody waits for ever because others
always come first.

    fifty busy clients on hot keys     against transactions over all partitions
    transactions back to back          against single commands
    one slow command on one key        against everybody who does not need that key, and is served by another shard

Each side goes on until both have had their number of answers, so a side that starves fails the test. How long they wait
is measured by bench/stalls.py.
"""
import os
import re
import select
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from crowd import Crowd  # noqa: E402
from harness import Suite, true, wait_until  # noqa: E402
from heavy import HOT_KEYS, TRANSACTIONS, keep_busy  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('fairness', spread=True)
EVERYWHERE = [['MULTI'], ['DBSIZE'], ['INCR', 'transactions'], ['EXEC']]  # DBSIZE needs every partition


def against(server, load, commands):
    """Busy clients against a single one: both get on."""
    def single(c, stop):
        answers = 0
        while not stop.is_set():
            replies = c.pipeline(commands)
            true(all(r[0] != '-' for r in replies), 'an error: %r' % (replies,))
            answers += 1
        return answers
    crowd = Crowd(server)
    crowd.add('busy', keep_busy, server, *load, rounds=300)
    crowd.add('single', single, rounds=1000)
    crowd.run()


@suite.test
def transactions_over_everything_against_hot_keys(t):
    against(t.server, HOT_KEYS, EVERYWHERE)


@suite.test
def single_commands_against_transactions_over_everything(t):
    s = t.start()
    with s.conn() as c:
        c('MSET', 'a', '1', 'single', '1')
    against(s, TRANSACTIONS, [['GET', 'single']])


def connect(server, wanted):
    """A connection whose shard is wanted, and that shard."""
    unwanted = []  # open until there is one: the next client goes where there are fewest
    while True:
        conn = server.conn()
        shard = int(re.search(rb' io-thread=(\d+)', conn('CLIENT', 'INFO')).group(1))
        if wanted(shard):
            for c in unwanted:
                c.close()
            return conn, shard
        unwanted.append(conn)


def time_us(reply):
    seconds, us = plain(reply)
    return int(seconds) * 1000000 + int(us)


def one_slow_command(t, shards):
    """By the server's own clock, the others' commands run between the beginning and the end of the slow one."""
    server = t.start(shards=shards)
    slow, slow_shard = connect(server, lambda shard: True)
    for at in range(0, 200000, 10000):
        slow.call('RPUSH', 'long', *['%d' % (i * 7919 % 1000003) for i in range(at, at + 10000)])
    others = [connect(server, lambda shard: shard != slow_shard)[0] for _ in range(3)]

    def all_are_served_meanwhile():
        slow.send([['TIME'], ['SORT', 'long', 'ALPHA', 'LIMIT', '150000', '1'], ['TIME']])
        times = [[] for _ in others]
        while not select.select([slow.sock], [], [], 0.002)[0]:
            for i, c in enumerate(others):
                replies = c.pipeline([['TIME'], ['SET', 'other:%d' % i, '1'], ['GET', 'other:%d' % i], ['TIME']])
                true(replies[2] == ('$', b'1'), replies)
                times[i].append((time_us(replies[0]), time_us(replies[3])))
        began, _, ended = (slow.read() for _ in range(3))
        quarter = (time_us(ended) - time_us(began)) // 4
        return all(any(time_us(began) + quarter < first and last < time_us(ended) - quarter for first, last in spans)
                   for spans in times)
    wait_until(all_are_served_meanwhile, 1, 'clients of other shards are served in the middle of a slow command')


@suite.test
def slow_command_stops_who_needs_its_key(t):
    if t.server.is_weft:
        one_slow_command(t, max(2, os.cpu_count()))


@suite.test
def slow_command_with_more_shards_than_cores(t):
    if t.server.is_weft:
        one_slow_command(t, os.cpu_count() + 1)


if __name__ == '__main__':
    suite.main()
