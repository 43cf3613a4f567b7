#!/usr/bin/python3
"""How long a client waits while the server does large jobs for others.

    bench/stalls.py [--server PATH] [--scale 1] [name ...]

Each line has a figure and its goal; the status is 1 if a goal is missed. Run it on a quiet machine: the time in which
a thread waits for a CPU is subtracted (pinger.py), but that correction is not exact. --scale multiplies the numbers of
keys and elements. That these jobs give the right results is checked by the suites in test/blackbox. Both take
them from test/support/heavy.py.
"""
import argparse
import contextlib
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'test', 'support'))
import heavy  # noqa: E402
import server as servers  # noqa: E402
import web  # noqa: E402
from crowd import Crowd  # noqa: E402
from harness import wait_until  # noqa: E402
from pinger import Pinger  # noqa: E402

MB = 1 << 20
Figures = Iterator[tuple[str, float, str, float]]     # what was measured, its value, the unit, the most it should be


class Bench:
    """Starts the servers of one scenario and kills them at its end."""

    def __init__(self, binary: str, scale: float, stack: contextlib.ExitStack) -> None:
        self.binary, self.scale, self.stack = binary, scale, stack

    def start(self, args: Any = (), shards: int = 2, binary: str | None = None) -> servers.Server:
        server = servers.Server(binary or self.binary, shards=shards, args=args)
        self.stack.callback(server.kill)
        return server

    def scaled(self, count: int) -> int:
        return int(count * self.scale)


def percentile_ms(pinger: Pinger, share: float) -> float:
    times = sorted(ms for _, ms in pinger.trips)
    return times[int(len(times) * share)]


def watch(server: servers.Server, job: Callable[[], object]) -> Pinger:
    with Pinger(server, ('GET', 'probe')) as pinger:
        job()
    return pinger


def expiry(bench: Bench) -> Figures:
    """Keys that are all due at once."""
    keys = bench.scaled(1000000)
    for shards in 1, 2:
        server = bench.start(shards=shards)
        c = server.conn()
        heavy.load_due_keys(c, keys)
        quiet_ms = watch(server, lambda: time.sleep(0.5)).worst_ms()
        with Pinger(server, ('GET', 'probe')) as pinger:
            began = time.monotonic()
            c('DEBUG', 'SET-ACTIVE-EXPIRE', 1)
            wait_until(lambda: c('DBSIZE') == 0, 10, 'all keys expire')
            took_s = time.monotonic() - began
            time.sleep(1)       # tables shrink and memory is given back
        yield '%d keys expire, %d shards: worst GET' % (keys, shards), pinger.worst_ms(), 'ms', quiet_ms + 2
        yield '... all are gone after', took_s, 's', 2 * max(1, bench.scale)


def large_values(bench: Bench) -> Figures:
    """One large value is freed, moved or cut."""
    server = bench.start(shards=1)
    c = server.conn()

    def worst_ms(adds: bytes, form: list[bytes], count: int, command: list[Any]) -> float:
        c('FLUSHALL')
        heavy.fill(c, adds, b'big', count, form)
        with Pinger(server) as pinger:
            c(*command)
            c('TYPE', 'big')
            wait_until(lambda: heavy.info(c, 'memory', b'lazyfree_pending_objects') == 0, 60, 'it is freed')
        return pinger.worst_ms()

    count = bench.scaled(2000000)
    for name, adds, form, command in (
            ('UNLINK set', b'SADD', [b'member:%012d'], ['UNLINK', 'big']),
            ('UNLINK sorted set', b'ZADD', [b'%d', b'member:%012d'], ['UNLINK', 'big']),
            ('expiry of a sorted set', b'ZADD', [b'%d', b'member:%012d'], ['PEXPIRE', 'big', '0']),
            ('SET over a hash', b'HSET', [b'field:%011d', b'%d'], ['SET', 'big', 'small'])):
        yield '%s, %d elements: worst PING' % (name, count), worst_ms(adds, form, count, command), 'ms', 40
    count = bench.scaled(300000)
    for name, adds, form, command, _, _ in heavy.operations(count):
        yield '%s, %d elements: worst PING' % (name, count), worst_ms(adds, form, count, command), 'ms', 10


def reshard(bench: Bench) -> Figures:
    """CONFIG SET shards."""
    server, keys = bench.start(shards=1), bench.scaled(1000000)
    c = server.conn()
    c('DEBUG', 'POPULATE', keys)
    quiet_ms = percentile_ms(watch(server, lambda: time.sleep(2)), 0.999)
    with Pinger(server, ('GET', 'key:0')) as pinger:
        for shards in 4, 2, 7, 1, 4:
            c('CONFIG', 'SET', 'shards', shards)
            time.sleep(0.5)
    yield 'the number of shards changes, %d keys: p99.9 of GET' % keys, percentile_ms(pinger, 0.999), 'ms', quiet_ms + 5


def fairness(bench: Bench) -> Figures:
    """Commands that need every partition, against busy clients that need one."""
    for name, load, command in (('DBSIZE beside 50 clients on hot keys', heavy.HOT_KEYS, ['DBSIZE']),
                                ('GET beside transactions', heavy.TRANSACTIONS, ['GET', 'single'])):
        server = bench.start(shards=4)
        server.conn()('MSET', 'a', '1', 'single', '1')
        crowd = Crowd(server)
        crowd.add('busy', heavy.keep_busy, server, *load)
        with Pinger(server, command) as pinger:
            crowd.run(3)
        yield name + ': worst', pinger.worst_ms(), 'ms', 1000


def longest_round_ms(server: servers.Server) -> float:
    """What eight clients wait at most for 50 SETs each, when maxmemory falls from 130 to 30 MB meanwhile."""
    control, crowd = server.conn(), [server.conn() for _ in range(8)]
    control('CONFIG', 'SET', 'maxmemory', 130 * MB, 'maxmemory-policy', 'allkeys-lru')
    control('DEBUG', 'POPULATE', 400000, 'old', 200)
    longest_s = 0.0
    for n in range(100):
        if n == 10:
            control('CONFIG', 'SET', 'maxmemory', 30 * MB)
        began = time.monotonic()
        for i, c in enumerate(crowd):
            c.send([['SET', 'new:%d:%d:%d' % (n, i, j), 'v' * 50] for j in range(50)])
        for c in crowd * 50:
            c.read()
        longest_s = max(longest_s, time.monotonic() - began)
    return longest_s * 1000


def lower_limit(bench: Bench) -> Figures:
    """Redis lets each command evict for half a millisecond. The goal is a quarter of its wait."""
    redis_ms = longest_round_ms(bench.start(binary=servers.find_reference()))
    for shards in 1, 4:
        ours_ms = longest_round_ms(bench.start(shards=shards))
        yield 'maxmemory falls, %d shards: worst 400 SETs' % shards, ours_ms, 'ms', redis_ms / 4


def monitoring(bench: Bench) -> Figures:
    """/metrics under load, and the flight recorder. What scrapers that hang cost clients: outages.py."""
    server, keys = web.start(bench), bench.scaled(100000)
    c = server.conn(timeout=600)
    c('DEBUG', 'POPULATE', keys)
    heavy.call_every_command(server)
    took_ms = []
    with subprocess.Popen(heavy.usual_load(server, keys) + ['-l'], stdout=subprocess.DEVNULL) as load:
        try:
            for _ in range(20):
                time.sleep(1)       # so that the text is written anew
                began = time.monotonic()
                size = len(web.ask(server, '/metrics').body)
                took_ms.append((time.monotonic() - began) * 1000)
        finally:
            load.kill()
    yield 'a scrape of %d kB under load, %d keys: median' % (size // 1000, keys), statistics.median(took_ms), 'ms', 20
    with Pinger(server, ('METRICS', 'HISTORY', 'SECONDS', '0', 'keys')) as pinger:
        time.sleep(1)
    yield 'METRICS HISTORY: median', percentile_ms(pinger, 0.5), 'ms', 250


def idle(bench: Bench) -> Figures:
    """Twenty clients that send nothing."""
    server = bench.start()
    for _ in range(20):
        bench.stack.enter_context(server.conn())
    server.settle()
    before_s = server.cpu_s()
    time.sleep(10)
    yield 'an idle server', (server.cpu_s() - before_s) * 10, '% of a CPU', 0.5


def main() -> int:
    scenarios = {f.__name__: f for f in (expiry, large_values, reshard, fairness, lower_limit, monitoring, idle)}
    parser = argparse.ArgumentParser(description=__doc__.split('\n')[0])
    parser.add_argument('--server', default=servers.WEFT)
    parser.add_argument('--scale', type=float, default=1)
    parser.add_argument('names', nargs='*', default=list(scenarios), help=', '.join(scenarios))
    options = parser.parse_args()
    for name in set(options.names) - set(scenarios):
        parser.error('there is no scenario %r; choose from %s' % (name, ', '.join(scenarios)))
    missed = 0
    for name in options.names:
        with contextlib.ExitStack() as stack:
            for what, value, unit, most in scenarios[name](Bench(options.server, options.scale, stack)):
                missed += value > most
                print('%-62s %8.2f %-10s goal %7.2f%s' % (what, value, unit, most, '  MISSED' * (value > most)),
                      flush=True)
    return 1 if missed else 0


if __name__ == '__main__':
    sys.exit(main())
