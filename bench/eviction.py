#!/usr/bin/python3
"""Hit rates of weft and Redis under allkeys-lru and allkeys-lfu, at the same number of keys held or the same limit.

    bench/eviction.py [--peer PATH] [--keys 10000 | --maxmemory 32mb] [--rate 0] [zipf | scans | ... | FILE]

A client uses each server as a look-aside cache: GET, and SET after a miss. Both get the same requests. During
a warm-up, maxmemory is adjusted until the server holds --keys keys; the hit rate counts what follows.
With --maxmemory the limit is fixed, and all requests count. RSS is the process's peak.

zipf       Zipf 0.99 over ten times as many keys as the cache holds
scans      the same, but a fifth of the requests are scans: twice the cache's size in keys that never return
moving     Zipf, and the whole set of keys is replaced four times
databases  Zipf in database 1; a tenth of the requests read 100 keys of database 0
FILE       a recorded trace, also as .gz or .xz: a key at the start of each line, or with --key-bytes a sequence of
           binary keys. --requests takes only its beginning

--rate limits the requests a second. Redis keeps access times in seconds, so its LRU does better at a low rate.
"""
import argparse
import itertools
import os
import random
import sys
import time
from typing import Callable, NamedTuple

import trace_files

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'test', 'support'))
import server as servers  # noqa: E402

Request = tuple[int, int]  # database, key number
BATCH = 100
VALUE = 'x' * 400
LENGTH = 100  # requests in a trace, for each key that the cache holds
WARM_UP = 20  # ... that are not counted


def zipf(keys: int) -> list[Request]:
    weights = list(itertools.accumulate((rank + 1) ** -0.99 for rank in range(10 * keys)))
    return [(0, key) for key in random.Random(1).choices(range(10 * keys), cum_weights=weights, k=LENGTH * keys)]


def scans(keys: int) -> list[Request]:
    return [(0, 10 * keys + i) if i // keys % 10 >= 8 else request for i, request in enumerate(zipf(keys))]


def moving(keys: int) -> list[Request]:
    return [(0, key + i // (20 * keys) * 10 * keys) for i, (_, key) in enumerate(zipf(keys))]


def databases(keys: int) -> list[Request]:
    chance = random.Random(2)
    return [(0, chance.randrange(100)) if chance.random() < 0.1 else (1, key) for _, key in zipf(keys)]


TRACES: dict[str, Callable[[int], list[Request]]] = {t.__name__: t for t in (zipf, scans, moving, databases)}


class Cache:
    """A server, with a connection to each of two databases."""

    def __init__(self, server: servers.Server) -> None:
        self.server = server
        self.connections = [server.conn(), server.conn()]
        self.connections[1]('SELECT', 1)
        self.limit_bytes = 0

    def keys_held(self) -> int:
        return sum(int(connection('DBSIZE')) for connection in self.connections)

    def request(self, batch: list[Request]) -> int:
        """Returns the hits. A key that misses twice in a batch is written once, and then counts as a hit."""
        misses = 0
        for db, connection in enumerate(self.connections):
            names = ['key:%010d' % key for where, key in batch if where == db]
            if not names:
                continue
            missed = dict.fromkeys(name for name, value in zip(names, connection('MGET', *names)) if value is None)
            connection.pipeline([('SET', name, VALUE) for name in missed])
            misses += len(missed)
        return len(batch) - misses

    def aim_at(self, keys: int) -> None:
        held = self.keys_held()
        if not self.limit_bytes and held < keys:
            return
        self.limit_bytes = self.limit_bytes or int(self.server.info('memory')['used_memory'])
        self.limit_bytes += (keys - held) * len(VALUE) // 2
        self.connections[0]('CONFIG', 'SET', 'maxmemory', self.limit_bytes)


class Result(NamedTuple):
    hit_rate: float
    keys_held: float  # the mean
    rss_mb: float


def peak_rss_mb(server: servers.Server) -> float:
    with open('/proc/%s/status' % server.info('server')['process_id']) as status:
        return next(int(line.split()[1]) for line in status if line.startswith('VmHWM:')) / 1024


def count_warm_up(options: argparse.Namespace) -> int:
    return 0 if options.maxmemory else int(WARM_UP * options.keys)


def measure(binary: str, policy: str, trace: list[Request], options: argparse.Namespace) -> Result:
    args = ['--maxmemory-policy', policy, '--maxmemory', options.maxmemory or 0]
    with servers.Server(binary, shards=options.shards, args=args) as server:
        cache, hits, counted, held, began = Cache(server), 0, 0, [], time.monotonic()
        counted_from = count_warm_up(options)
        for at in range(0, len(trace), BATCH):
            if options.rate:
                time.sleep(max(0, began + at / options.rate - time.monotonic()))
            batch = trace[at:at + BATCH]
            batch_hits = cache.request(batch)
            if at >= counted_from:
                hits, counted = hits + batch_hits, counted + len(batch)
            if at % (10 * BATCH) == 0 and at < counted_from:
                cache.aim_at(options.keys)
            elif at % (10 * BATCH) == 0:
                held.append(cache.keys_held())
        held.append(cache.keys_held())
        return Result(hits / counted, sum(held) / len(held), peak_rss_mb(server))


def load(name: str, options: argparse.Namespace) -> list[Request]:
    if name in TRACES:
        return TRACES[name](options.keys)
    if not os.path.exists(name):
        raise trace_files.BadTrace('%s is no file, and none of %s' % (name, ', '.join(TRACES)))
    trace = [(0, key) for key in trace_files.read(name, options.key_bytes, options.requests)]
    if len(trace) < count_warm_up(options) + BATCH:
        raise trace_files.BadTrace('%s: %d requests are too few for the warm-up. Lower --keys, or give --maxmemory'
                                   % (name, len(trace)))
    return trace


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--server', default=servers.WEFT)
    parser.add_argument('--peer', help="a Redis or Valkey server; by default the tests' Redis 8.0")
    parser.add_argument('--shards', type=int, default=2)
    parser.add_argument('--keys', type=int, default=10000)
    parser.add_argument('--maxmemory')
    parser.add_argument('--key-bytes', type=int, default=0, choices=(4, 8))
    parser.add_argument('--requests', type=int)
    parser.add_argument('--rate', type=int, default=0)
    parser.add_argument('--policies', default='lru,lfu')
    parser.add_argument('traces', nargs='*', metavar='TRACE')
    options = parser.parse_args()
    try:
        traces = {name: load(name, options) for name in options.traces or TRACES}
    except trace_files.BadTrace as error:
        parser.error(str(error))
    peer = options.peer or servers.find_reference()
    if not peer:
        parser.error('no Redis to compare with: name one with --peer')
    print('peer: ' + servers.version(peer))
    print('%-14s %-12s' % ('trace', 'policy'), *('%26s' % (who + ' (keys held, RSS)') for who in ('weft', 'peer')))
    for name, trace in traces.items():
        for policy in ('allkeys-' + kind for kind in options.policies.split(',')):
            results = [measure(binary, policy, trace, options) for binary in (options.server, peer)]
            print('%-14.14s %-12s' % (os.path.basename(name), policy),
                  *('%26s' % ('%.4f (%d, %.0f MB)' % result) for result in results), flush=True)
    return 0


if __name__ == '__main__':
    sys.exit(main())
