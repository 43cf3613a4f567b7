#!/usr/bin/python3
"""The tunable directives at their bounds, and from one bound to the other, while clients check every reply.

That each has its effect: test/unit/config/tunable_test.c. WEFT_TUNABLE_S is how long each backend is tried [1].
"""
import concurrent.futures
import json
import os
import random
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Skip, Suite, equal, true, wait_until  # noqa: E402
from resp import encode  # noqa: E402
from server import ROOT, ServerFailed  # noqa: E402

suite = Suite('tunable directives')
SECONDS = float(os.environ.get('WEFT_TUNABLE_S', 1))
STEP_S = 0.04
MAXMEMORY = 24 << 20

with open(os.path.join(ROOT, 'src', 'config', 'directives.json'), encoding='utf-8') as table:
    ROWS = [row for row in json.load(table) if 'tune' in row and row['name'] not in ('io', 'shards')]


def talk(server, number, stop):
    """Pipelines of all lengths and sizes on keys of its own, and filling that expires or has to be evicted."""
    chance, c, count = random.Random(number), server.conn(), 0
    while not stop.is_set():
        said, wanted = [], []
        for _ in range(chance.choice((1, 20, 100))):
            count += 1
            value = chance.randbytes(chance.choices((10, 3000, 200000), (80, 18, 2))[0])
            own, field = 'own:%d' % number, count % 200
            said += [('INCR', own), ('ECHO', value), ('HSET', own + ':h', field, count), ('HGET', own + ':h', field),
                     ('SET', '%s:%d' % (own, count), value, 'PX', chance.choice((1, 100000)))]
            wanted += [(':', count), ('$', value), (':', int(count <= 200)), ('$', b'%d' % count), ('+', b'OK')]
        c.sock.sendall(b''.join(map(encode, said)))
        for reply in wanted:
            equal(c.read(), reply)
    return count


def draw(chance, row, step):
    """At first all are at one bound; then each is at either, or at some odd value between."""
    if step < 6:
        return row['min' if step < 3 else 'max']
    return chance.choice((row['min'], row['max'], row['min'] + chance.randint(0, (row['max'] - row['min']) // 16),
                          chance.randint(row['min'], row['max'])))


def from_bound_to_bound(t, io):
    try:
        server = t.start(['--io', io, '--maxmemory', MAXMEMORY, '--maxmemory-policy', 'volatile-random'])
    except ServerFailed as e:
        if io == 'uring' and 'io_uring' in str(e):
            raise Skip('io_uring is refused here') from e
        raise
    c, chance, stop = server.conn(), random.Random(1), threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        clients = [pool.submit(talk, server, number, stop) for number in range(4)]
        try:
            for step in range(int(SECONDS / STEP_S)):
                words = [word for row in ROWS for word in (row['name'], draw(chance, row, step))]
                equal(c.call('CONFIG', 'SET', *words), ('+', b'OK'))
                time.sleep(STEP_S)
            wait_until(lambda: int(server.info('stats')['evicted_keys']), 30, 'keys are evicted')
        finally:
            stop.set()
        true(all(client.result() for client in clients), 'a client was never served')
    wait_until(lambda: int(server.info('memory')['used_memory']) <= MAXMEMORY * 1.02, 5, 'memory is within its limit')


@suite.test
def over_epoll(t):
    from_bound_to_bound(t, 'epoll')


@suite.test
def over_io_uring(t):
    from_bound_to_bound(t, 'uring')


@suite.test
def beyond_the_bounds(t):
    c = t.server.conn()
    for row in ROWS:
        for value in row['min'] - 1, row['max'] + 1:
            equal(c.call('CONFIG', 'SET', row['name'], value)[0], '-', '%s %d' % (row['name'], value))
        equal(c('CONFIG', 'GET', row['name'])[1].decode(), row['default'])


@suite.test
def a_spin_ends(t):
    server = t.start(['--spin-us', 1000])
    c = server.conn()
    c('CONFIG', 'RESETSTAT')
    questions = []

    def has_spun():
        questions.append(1)
        cycles = int(c('INFO', 'stats').split(b'eventloop_cycles:')[1].split()[0])
        return cycles > 1000 + 20 * len(questions)
    wait_until(has_spun, 1, 'it polls after a request, and does not sleep at once', pause_s=0.002)
    server.settle()     # fails if it spins though nobody asks


if __name__ == '__main__':
    suite.main()
