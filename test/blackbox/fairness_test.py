#!/usr/bin/python3
"""Everybody gets on: whoever needs a partition takes it (src/shard/take.h), and nobody waits for long because others
always come first.

    fifty busy clients on hot keys     against transactions over all partitions
    transactions back to back          against single commands
    one slow command on one key        against everybody who does not need that key, and is served by another shard

Each side has to come to a least number of answers, and its longest wait has a bound: far above what it takes, far
below what a client that starves would see. The busy side is a process of its own, so that the waits that are measured
are the server's. WEFT_FAIRNESS_S: seconds of each measurement.
"""
import multiprocessing
import os
import re
import selectors
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
from harness import Suite, out_of_bounds, true  # noqa: E402
from resp import Conn, encode  # noqa: E402
from server import Machine  # noqa: E402

suite = Suite('fairness')
SECONDS = float(os.environ.get('WEFT_FAIRNESS_S', '3'))
LONGEST_S = 1.0
EVERYWHERE = [['MULTI'], ['DBSIZE'], ['INCR', 'transactions'], ['EXEC']]  # DBSIZE needs every partition


def keep_busy(port, clients, request, reply_bytes, seconds, result):
    """Sends the request again on each connection as soon as it is answered, for a while; puts (answers, longest
    wait)."""
    chooser = selectors.DefaultSelector()
    for _ in range(clients):
        conn = Conn(port)
        conn.sock.sendall(request)
        chooser.register(conn.sock, selectors.EVENT_READ, [reply_bytes, time.monotonic(), conn])
    answers, longest, open_ones = 0, 0.0, clients
    end = time.monotonic() + seconds
    while open_ones and time.monotonic() < end + 20:
        for key, _ in chooser.select(1):
            state = key.data
            state[0] -= len(key.fileobj.recv(1 << 16))
            if state[0] > 0:
                continue
            now = time.monotonic()
            answers += 1
            longest = max(longest, now - state[1])
            if now < end:
                key.fileobj.sendall(request)
                state[0], state[1] = reply_bytes, time.monotonic()
            else:
                chooser.unregister(key.fileobj)
                open_ones -= 1
    result.put((answers, longest if not open_ones else 20.0))


def measure(conn, commands, until):
    """(answers, longest wait) of one client that sends these again and again."""
    answers, longest = 0, 0.0
    while not until():
        began = time.monotonic()
        replies = conn.pipeline(commands)
        longest = max(longest, time.monotonic() - began)
        true(all(r[0] != '-' for r in replies), 'an error: %r' % (replies,))
        answers += 1
    return answers, longest


def against(t, clients, request, reply_bytes, commands, least_busy, least_single):
    """Busy clients against a single one: both get on."""
    machine = Machine()
    result = multiprocessing.Queue()
    busy = multiprocessing.Process(target=keep_busy,
                                   args=(t.server.port, clients, request, reply_bytes, SECONDS, result))
    busy.start()
    with t.server.conn() as c:
        answers, longest = measure(c, commands, lambda: not result.empty() or not busy.is_alive())
    busy_answers, busy_longest = result.get(timeout=30)
    busy.join()
    print('    busy: %d answers, longest wait %.0f ms; single: %d, %.0f ms' % (
        busy_answers, busy_longest * 1000, answers, longest * 1000), flush=True)
    if longest > LONGEST_S or busy_longest > LONGEST_S or answers < least_single or busy_answers < least_busy:
        raise out_of_bounds(machine, 'busy clients: %d answers, longest wait %.3f s; the single one: %d, %.3f s' % (
            busy_answers, busy_longest, answers, longest))


@suite.test
def transactions_over_everything_against_hot_keys(t):
    hot = b''.join(encode(['SET', 'hot:%d' % (i % 3), 'x' * 20]) for i in range(100))
    against(t, 50, hot, 100 * len('+OK\r\n'), EVERYWHERE, least_busy=200 * SECONDS, least_single=20 * SECONDS)


@suite.test
def single_commands_against_transactions_over_everything(t):
    transaction = b''.join(map(encode, [['MULTI'], ['DBSIZE'], ['SET', 'a', '1'], ['EXEC']]))
    with t.server.conn() as c:
        c('MSET', 'a', '1', 'single', '1')
    reply = b'+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:2\r\n+OK\r\n'
    against(t, 1, transaction * 20, len(reply) * 20, [['GET', 'single']], least_busy=10 * SECONDS,
            least_single=100 * SECONDS)


def connect(server, wanted):
    """A connection whose shard is wanted, and that shard."""
    unwanted = []  # open until there is one: the next client goes where there are fewest
    while True:
        conn = server.conn(timeout=60)
        shard = int(re.search(rb' io-thread=(\d+)', conn('CLIENT', 'INFO')).group(1))
        if wanted(shard):
            for c in unwanted:
                c.close()
            return conn, shard
        unwanted.append(conn)


def one_slow_command(t, shards):
    server = t.start(shards=shards)
    machine = Machine()
    slow, slow_shard = connect(server, lambda shard: True)
    for at in range(0, 400000, 10000):
        slow.call('RPUSH', 'long', *['%d' % (i * 7919 % 1000003) for i in range(at, at + 10000)])
    others = [connect(server, lambda shard: shard != slow_shard)[0] for _ in range(3)]
    took = []

    def sort():
        for _ in range(2):
            began = time.monotonic()
            slow.call('SORT', 'long', 'ALPHA', 'LIMIT', '300000', '1')
            took.append(time.monotonic() - began)

    thread = threading.Thread(target=sort)
    thread.start()
    longest, answers = 0.0, 0
    reads = [[['SET', 'other:%d' % i, '1'], ['GET', 'other:%d' % i]] for i in range(3)]
    while thread.is_alive():
        for c, commands in zip(others, reads):
            n, wait = measure(c, commands, iter([False, True]).__next__)
            longest, answers = max(longest, wait), answers + n
    thread.join()
    print('    the slow command took %.0f ms; others: %d answers, longest wait %.0f ms' % (
        min(took) * 1000, answers, longest * 1000), flush=True)
    if longest > min(took) / 2:
        raise out_of_bounds(machine, 'others waited %.3f s while one command took %.3f s' % (longest, min(took)))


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
