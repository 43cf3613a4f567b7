#!/usr/bin/python3
"""What INFO says about clients when a shard has too many to visit: counts are exact at once, and sizes soon."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402

suite = Suite('counts of clients', spread=True)

IDLE = 330  # more than REPORT_SESSIONS_FEW on each of three shards
MB = 1 << 20
NONE = {'blocked': 0, 'pubsub': 0, 'watching': 0, 'tracking': 0}


def crowded(t):
    """A server, and its idle clients."""
    s = t.start(shards=2)
    idle = [s.conn() for _ in range(IDLE)]
    for conn in idle:
        conn('PING')
    return s, idle


def info(c):
    lines = c('INFO', 'clients', 'memory').decode().splitlines()
    return dict(line.split(':', 1) for line in lines if ':' in line)


def counts(c):
    fields = info(c)
    return {name: int(fields[name + '_clients']) for name in NONE}


@suite.test
def counts_follow_each_command_without_the_periodic_pass(t):
    s, (c, a, *idle) = crowded(t)
    c('DEBUG', 'PAUSE-CRON', 1)
    for lines, wanted in (
            (['WATCH a b', 'WATCH c'], {'watching': 1}), (['UNWATCH'], {}),
            (['WATCH a', 'MULTI'], {'watching': 1}), (['EXEC'], {}),
            (['WATCH a', 'MULTI', 'DISCARD'], {}),
            (['WATCH a', 'MULTI', 'NOSUCH', 'EXEC'], {}),
            (['WATCH a', 'MULTI', 'EXEC surplus'], {}), (['WATCH a'], {'watching': 1}),
            (['CLIENT TRACKING ON'], {'watching': 1, 'tracking': 1}),
            (['SUBSCRIBE x', 'PSUBSCRIBE y*', 'SSUBSCRIBE z'], {'watching': 1, 'tracking': 1, 'pubsub': 1}),
            (['RESET'], {}),
            (['SUBSCRIBE x', 'PSUBSCRIBE y*', 'UNSUBSCRIBE'], {'pubsub': 1}), (['PUNSUBSCRIBE'], {}),
            (['BLPOP empty 0.01'], {})):
        for line in lines:
            a.call(line)
        equal(counts(c), {**NONE, **wanted}, lines)
    for release in (('RPUSH', 'queue', 'x'), ('CLIENT', 'UNBLOCK', a('CLIENT', 'ID'))):
        a.send([('BLPOP', 'queue', 0)])
        wait_for(lambda: counts(c), dict(NONE, blocked=1))
        c(*release)
        a.read()
        equal(counts(c), NONE, release)
    c('CLIENT', 'PAUSE', 600000, 'WRITE')
    for conn in a, idle[0]:
        conn.send([('SET', 'k', 'v')])
    wait_for(lambda: counts(c), dict(NONE, blocked=2))
    c('CLIENT', 'UNPAUSE')
    for conn in a, idle[0]:
        conn.read()
    equal(counts(c), NONE)
    c('DEBUG', 'PAUSE-CRON', 0)


@suite.test
def counts_move_and_end_with_their_clients(t):
    s, (c, *idle) = crowded(t)
    blocked, subscribed, watching = idle[:7], idle[7:12], idle[12:15]
    for conn in blocked:
        conn.send([('BLPOP', 'queue', 0)])
    for conn in subscribed:
        conn('SUBSCRIBE', 'news')
    for conn in watching:
        conn('WATCH', 'k')
    for shards in 3, 1, 2:
        c('CONFIG', 'SET', 'shards', shards)
        wait_for(lambda: counts(c), dict(NONE, blocked=7, pubsub=5, watching=3))
    for conn in blocked + subscribed + watching:
        conn.close()
    wait_for(lambda: counts(c), NONE)
    wait_until(lambda: int(info(c)['connected_clients']) == IDLE - 15, 10, 'they have gone')


@suite.test
def sizes_follow_the_buffers(t):
    s, (c, sender, reader, *idle) = crowded(t)

    def sizes():
        fields = info(c)
        return [int(fields[name]) for name in ('client_recent_max_input_buffer', 'client_recent_max_output_buffer',
                                               'mem_clients_normal')]
    wait_until(lambda: sizes()[2] > IDLE * 500, 10, 'idle clients are counted')
    at_rest = sizes()[2]
    sender.send_raw(b'*2\r\n$4\r\nECHO\r\n$%d\r\n' % (4 * MB) + b'x' * (3 * MB))
    wait_until(lambda: sizes()[0] >= 3 * MB and sizes()[2] >= at_rest + 2 * MB, 10, 'the input is counted')
    true(sizes()[0] < 4 * MB and sizes()[1] < MB, sizes())
    reader.send([('EVAL', 'return string.rep("x", ARGV[1])', 0, 32 * MB)])
    wait_until(lambda: sizes()[1] >= 16 * MB and sizes()[2] >= at_rest + 32 * MB, 10, 'the output is counted')
    sender.close()
    reader.read()
    wait_until(lambda: max(sizes()[:2]) < MB and sizes()[2] < at_rest + 2 * MB, 10, 'the buffers have gone')


if __name__ == '__main__':
    suite.main()
