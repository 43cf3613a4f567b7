#!/usr/bin/python3
"""Hit rates of three members with full copies, beside one member with the same maxmemory.

    bench/shared_eviction.py [--server PATH] [--keys 10000] [--policies lru,lfu]

The load is the Zipf trace of bench/eviction.py, on a look-aside cache that holds about --keys keys.

sticky   each key is always requested through the same node
random   each batch of requests goes to any node

The last column has the bytes that one link carries for a read, while the trace is only read through one node.
"""
import argparse
import contextlib
import random
import sys
from typing import Iterator

from eviction import BATCH, VALUE, WARM_UP, Cache, Request, servers, zipf
# This is the module of test/support, which eviction.py puts first in the path.
from cluster import Cluster, at_once, direct_members  # type: ignore[attr-defined]

EMPTY_BYTES = 256 << 10  # about what a node uses without keys
KEY_BYTES = len(VALUE) + 70


@contextlib.contextmanager
def caches(options: argparse.Namespace, size: int, *args: str) -> Iterator[list[Cache]]:
    limit = ['--maxmemory', EMPTY_BYTES + options.keys * KEY_BYTES, '--save', '']
    with contextlib.ExitStack() as stack:
        members = [servers.Server(options.server, 1, [*member, *limit, *args], start=False)
                   for member in direct_members(size).values()]
        for member in members:
            stack.callback(member.stop)
        at_once(servers.Server.start, members)
        Cluster.of(*members).settle()
        yield [Cache(member) for member in members]


def hit_rate(nodes: list[Cache], trace: list[Request], is_sticky: bool, counted_from: int) -> float:
    chance, hits = random.Random(3), 0
    for at in range(0, len(trace), BATCH):
        batch = trace[at:at + BATCH]
        if is_sticky:
            found = sum(node.request([r for r in batch if r[1] % len(nodes) == i]) for i, node in enumerate(nodes))
        else:
            found = chance.choice(nodes).request(batch)
        hits += found if at >= counted_from else 0
    return hits / (len(trace) - counted_from)


def bytes_per_read(nodes: list[Cache], trace: list[Request]) -> float:
    def sent() -> int:
        return int(nodes[0].server.info('cluster')['cluster_sent_bytes'])
    before = sent()
    for at in range(0, len(trace), BATCH):
        nodes[0].connections[0]('MGET', *('key:%010d' % key for _, key in trace[at:at + BATCH]))
    return (sent() - before) / len(trace) / (len(nodes) - 1)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--server', default=servers.WEFT)
    parser.add_argument('--keys', type=int, default=10000)
    parser.add_argument('--policies', default='lru,lfu')
    options = parser.parse_args()
    trace = zipf(options.keys)
    print('%-12s %-20s %8s %10s %13s' % ('policy', 'nodes', 'hit rate', 'keys held', 'bytes a read'))
    for policy in ('allkeys-' + kind for kind in options.policies.split(',')):
        for name, size, mode in ('one', 1, 'auto'), ('sticky', 3, 'auto'), ('random', 3, 'auto'), \
                ('random, independent', 3, 'independent'):
            with caches(options, size, '--maxmemory-policy', policy, '--cluster-eviction', mode) as nodes:
                rate = hit_rate(nodes, trace, name == 'sticky', WARM_UP * options.keys)
                held = nodes[0].keys_held()
                cost = '%.2f' % bytes_per_read(nodes, trace[:len(trace) // 5]) if size > 1 else ''
                print('%-12s %-20s %8.4f %10d %13s' % (policy, name, rate, held, cost), flush=True)
    return 0


if __name__ == '__main__':
    sys.exit(main())
