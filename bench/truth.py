#!/usr/bin/python3
"""Is it true what TOP tells? The server, as it comes, beside a full count that is made here.

    bench/truth.py [--shards 2] [--seed 1] [hot | prefixes]

hot        GETs by Zipf 1.0 over a million keys for ten seconds, with 1 and with 16 in flight on each connection. Every
           command that is sent is counted here. Wanted: 9 of the true first 10, each rate within 10 %.
prefixes   ten million keys of 12 kinds, whose memory follows from MEMORY USAGE of each size that a kind has. Wanted:
           every prefix within 5 %, the planted big keys found, and no slice of the walk above 200 us of its
           thread's CPU time. Slices that were preempted are not judged. Interrupts, and what the host of a virtual
           machine takes, are in that time all the same: so an empty loop is timed meanwhile in the same way. If that
           has long slices, too, the walk may have three times as many in a thousand; else none.

The status is 1 if something is missed.
"""
import argparse
import collections
import itertools
import math
import os
import random
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'test', 'support'))
import resp  # noqa: E402
import server as servers  # noqa: E402

CONNECTIONS = 16
NULL = len(b'$-1\r\n')
# Name, share of the keys, command, bytes of values.
KINDS = [('shop:session:%08d', 30, 'SET', (20, 60)), ('shop:cart:%08d:items', 10, 'RPUSH', (8, 30)),
         ('shop:page:en:%08d', 1, 'SET', (300, 900, 2000)), ('shop:page:de:%08d', 0.3, 'SET', (400, 2500)),
         ('user:%08d:friends', 15, 'SADD', (5, 10)), ('rate:%08d', 25, 'SET', (1,)),
         ('job_%08d', 5, 'SET', (50,)), ('blob:%08d', 0.001, 'SET', (20000, 300000)),
         ('lock:%08d', 0.5, 'SET', (16,)), ('t%08d:own', 6, 'SET', (10,)),     # each a prefix of its own
         ('mail:u%08d:inbox', 6.199, 'SET', (30,)), ('k%08d', 1, 'SET', (8,))]
PREFIXES = 'shop: shop:session: shop:cart: shop:page: shop:page:en: shop:page:de: user: rate: job_ blob: lock: mail:'


def connect(server):
    c = server.conn()
    c('HELLO', 3)
    return c


def hot(options, depth):
    ranks = range(options.keys or 10 ** 6)
    weights = list(itertools.accumulate(1 / (rank + 1) for rank in ranks))
    drawn = random.Random(options.seed).choices(ranks, cum_weights=weights, k=2 ** 21)
    batches = [b''.join(b'*2\r\n$3\r\nGET\r\n$11\r\nkey:%07d\r\n' % rank for rank in drawn[at:at + depth])
               for at in range(0, len(drawn), depth)]
    with servers.Server(options.server, shards=options.shards) as server:
        sockets = [server.conn().sock for _ in range(CONNECTIONS)]
        sent, end = 0, time.monotonic() + options.seconds
        while time.monotonic() < end:
            for sock in sockets:
                sock.sendall(batches[sent % len(batches)])
                sent += 1
            for sock in sockets:
                left = depth * NULL
                while left:
                    left -= len(sock.recv(left))
        told = {int(row[b'key'][4:]): row[b'calls'] for row in connect(server)('TOP', 'HOTKEYS')[b'keys']}
    true = collections.Counter(itertools.islice(itertools.cycle(drawn), sent * depth))
    found = len(set(told) & {rank for rank, _ in true.most_common(10)})
    worst = max(abs(calls / true[rank] - 1) for rank, calls in told.items())
    print('hot keys, P=%-2d  %8d commands/s   %2d of the first 10   worst rate %4.1f %% off' % (
        depth, sent * depth / options.seconds, found, worst * 100), flush=True)
    return found >= 9 and worst <= 0.1


def fill(c, keys):
    """Returns the bytes of each kind."""
    c.send([['CLIENT', 'REPLY', 'OFF']])
    groups = []
    for name, share, command, sizes in KINDS:
        for first, size in enumerate(sizes):
            numbers = range(first, int(keys * share / 100), len(sizes))
            line = resp.encode([command, name % 0, 'v' * size]).replace((name % 0).encode(), name.encode())
            for at in range(0, len(numbers), 10000):
                c.send_raw(b''.join([line % number for number in numbers[at:at + 10000]]))
            groups.append((name, numbers))
    c('CLIENT', 'REPLY', 'ON')
    true = collections.Counter()
    for name, numbers in groups:
        sizes = {c('MEMORY', 'USAGE', name % number) for number in numbers[::len(numbers) // 50 + 1]}
        assert len(sizes) <= 1, 'keys that are alike take the same'
        true[name] += sum(sizes) * len(numbers)
    return true


def compare(told, true):
    """The prefix that is furthest off, and how far."""
    rows = {row[b'prefix'].decode(): row[b'bytes'] for row in told[b'prefixes']}
    sums = {prefix: sum(size for name, size in true.items() if name.startswith(prefix)) for prefix in PREFIXES.split()}
    return max((abs(rows.get(prefix, 0) / size - 1), prefix) for prefix, size in sums.items() if size)


def spin(seconds, control):
    """Counts slices of 50 us in which nothing is done, and those that src/shard/meter/census.c would call too long."""
    now_ns, end_ns = 0, time.monotonic_ns() + seconds * 1e9
    while now_ns < end_ns:
        before_ns = time.thread_time_ns()
        began_ns = now_ns = time.monotonic_ns()
        while now_ns - began_ns < 50000:
            now_ns = time.monotonic_ns()
        cpu_ns, passed_ns = time.thread_time_ns() - before_ns, now_ns - began_ns
        control['slices'] += 1
        control['long'] += min(cpu_ns, passed_ns) > 200000 and passed_ns - cpu_ns <= 50000


def prefixes(options):
    with servers.Server(options.server, shards=options.shards) as server:
        c = connect(server)
        c.sock.settimeout(300)
        true = fill(c, options.keys or 10 ** 7)
        planted = [b'planted:%d' % i for i in range(5)]
        for i, name in enumerate(planted):
            c('SETRANGE', name, 10 ** 6 * (len(planted) - i), 'x')
        began = time.monotonic()
        before, control = c('TOP', 'PREFIXES'), collections.Counter()
        while True:
            spin(0.5, control)
            told = c('TOP', 'PREFIXES', 'COUNT', 128)
            passed_s = time.monotonic() - began
            if 0 <= told[b'age-ms'] < passed_s * 1000:
                break
            if options.verbose:
                print('  %4.1f s: %3d %%, %.1f %% off (%s)' % (
                    passed_s, told[b'progress-percent'], compare(told, true)[0] * 100, compare(told, true)[1]))
        big = [row[b'key'] for row in c('TOP', 'BIGKEYS', 'COUNT', len(planted))[b'keys']]
    off, prefix = compare(told, true)
    slices, long, spent_us = (told[name] - before[name] for name in (b'slices', b'slices-over-200-us', b'spent-us'))
    print('prefixes, %d keys   a whole pass %.0f s after the last write   worst %.2f %% off (%s)   big keys %s' % (
        told[b'keys'], passed_s, off * 100, prefix, 'found' if big == planted else 'MISSED'))
    print('the walk: %d slices of %.0f us, %d above 200 us' % (slices, spent_us / slices, long))
    allowed = math.ceil(3 * slices * control['long'] / control['slices'])
    print('an empty loop: %d slices, %d above 200 us; so the walk may have %d' % (
        control['slices'], control['long'], allowed))
    return off <= 0.05 and big == planted and long <= allowed


def main():
    parser = argparse.ArgumentParser(description=__doc__.split('\n')[0])
    parser.add_argument('--server', default=servers.WEFT)
    parser.add_argument('--shards', type=int, default=2)
    parser.add_argument('--seed', type=int, default=1)
    parser.add_argument('--seconds', type=float, default=10)
    parser.add_argument('--keys', type=int)
    parser.add_argument('--verbose', action='store_true', help='what is told while the pass goes on')
    parser.add_argument('parts', nargs='*', default=['hot', 'prefixes'])
    options = parser.parse_args()
    results = [hot(options, depth) for depth in (1, 16) if 'hot' in options.parts]
    if 'prefixes' in options.parts:
        results.append(prefixes(options))
    sys.exit(0 if results and all(results) else 1)


if __name__ == '__main__':
    main()
