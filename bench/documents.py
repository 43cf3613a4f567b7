#!/usr/bin/env python3
"""What JSON documents and Bloom filters cost, beside strings and sets. It takes about a minute.

    bench/documents.py [--server PATH] [--rounds 5] [memory] [cpu] [instructions] [field] [append]

memory        used_memory for documents of several sizes, keys included, divided by their compact text
cpu           of the server for JSON.GET and JSON.SET of a whole 1 KB document, and for BF.ADD, in pipelines of 16
instructions  the same, counted by callgrind
field         CPU of two members, and bytes on their link, for a write to one field of a 1 MB and of a 10 MB document
append        CPU for the first and the last thousand of 20,000 JSON.STRAPPENDs of 20 bytes, alone and on two members
"""
import argparse
import contextlib
import json
import os
import random
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator

import telemetry

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'test', 'support'))
from cluster import Cluster, at_once, direct_members  # type: ignore[attr-defined]  # noqa: E402
from resp import Conn, plain  # noqa: E402
from server import WEFT, Server  # noqa: E402

PIPELINE = 16
KEYS = 1000
Load = Callable[[int], list[object]]    # the command with this number


def document(records: int) -> str:
    """About 100 bytes and 7 values for each record."""
    rng = random.Random(1)
    return json.dumps({'users': [
        {'id': i, 'name': 'user %012x' % rng.getrandbits(48), 'visits': rng.randrange(1000), 'active': i % 3 > 0,
         'score': rng.randrange(10000) / 100, 'tags': ['new', 'eu']} for i in range(records)]}, separators=(',', ':'))


def pairs() -> list[tuple[Load, Load]]:
    """Each load, with the one that it is compared to."""
    text = document(10)
    return [(lambda i: ['JSON.SET', 'j%d' % (i % KEYS), '$', text], lambda i: ['SET', 's%d' % (i % KEYS), text]),
            (lambda i: ['JSON.GET', 'j%d' % (i % KEYS), '$'], lambda i: ['GET', 's%d' % (i % KEYS)]),
            (lambda i: ['BF.ADD', 'filter', 'item:%d' % i], lambda i: ['SADD', 'set', 'item:%d' % i])]


def send(port: int, load: Load, numbers: range) -> None:
    with Conn(port) as c:
        for at in range(0, len(numbers), PIPELINE):
            for reply in c.pipeline([load(i) for i in numbers[at:at + PIPELINE]]):
                plain(reply)    # raises an error reply


def cpu_us(*nodes: Server) -> float:
    return sum(time.clock_gettime_ns(~node.pid << 3 | 2) for node in nodes) / 1000


def medians(rounds: list[list[float]]) -> list[float]:
    return [statistics.median(column) for column in zip(*rounds)]


def memory(options: argparse.Namespace) -> None:
    for records in 1, 10, 400, 10000:
        text = document(records)
        count = min(50000, 30000000 // len(text))
        with Server(options.server, 1) as server:
            before = int(server.info('memory')['used_memory'])
            send(server.port, lambda i: ['JSON.SET', 'doc:%d' % i, '$', text], range(count))
            server.settle()
            fresh = int(server.info('memory')['used_memory']) - before
            send(server.port, lambda i: ['JSON.NUMINCRBY', 'doc:%d' % i, '$.users[0].visits', 1], range(count))
            edited = int(server.info('memory')['used_memory']) - before
        print('memory, %d bytes of text: %.2f times that; %.2f after a write to one field' % (
            len(text), fresh / count / len(text), edited / count / len(text)), flush=True)


def compare(port: int, counter: Callable[[], float], unit: str, rounds: int, requests: int) -> None:
    def cost(load: Load, turn: int) -> float:
        before = counter()
        send(port, load, range(turn * requests, (turn + 1) * requests))
        return (counter() - before) / requests

    with Conn(port) as c:
        c('BF.RESERVE', 'filter', '0.01', (rounds + 1) * requests)
    for pair in pairs():
        costs = [[cost(load, turn) for load in pair] for turn in range(rounds + 1)][1:]     # the first warms up
        new, old = medians(costs)
        print('%s %.2f %s, %s %.2f: %.2f times' % (pair[0](0)[0], new, unit, pair[1](0)[0], old, new / old), flush=True)


def cpu(options: argparse.Namespace) -> None:
    with Server(options.server, 1) as server:
        compare(server.port, lambda: cpu_us(server), 'us', options.rounds, 48000)


def instructions(options: argparse.Namespace) -> None:
    dumps: list[int] = []

    def counted() -> float:
        subprocess.run(['vgdb', '--pid=%d' % server.process.pid, 'dump'], check=True, capture_output=True)
        with open('%s.%d' % (server.out, len(dumps) + 1)) as f:
            dumps.append(int(re.findall(r'^(?:summary|totals): (\d+)', f.read(), re.M)[0]))
        return sum(dumps)

    subprocess.run(['make', '-s', '-C', telemetry.ROOT, telemetry.PRELOAD], check=True)
    with tempfile.TemporaryDirectory() as directory:
        server = telemetry.Counter(options.server, [], directory)
        try:
            server.spell[0] = time.monotonic_ns()   # slows its clocks, so that no command counts as a slow one
            compare(server.port, counted, 'instructions', 1, 8000)
        finally:
            server.process.kill()
            server.process.communicate()


@contextlib.contextmanager
def two_members(binary: str) -> Iterator[list[Server]]:
    nodes = [Server(binary, 1, words, start=False) for words in direct_members(2).values()]
    at_once(Server.start, nodes)
    with nodes[0], nodes[1]:
        Cluster.of(*nodes).settle()
        yield nodes


def field_cost(nodes: list[Server], records: int) -> list[float]:
    """Each write goes to another record of a fresh document."""
    def counters() -> tuple[float, int]:
        c('INCR', 'last')
        c('WAIT', 1, 0)
        return cpu_us(*nodes), int(nodes[0].info('cluster')['cluster_sent_bytes'])

    places = random.Random(1).sample(range(records), 8000)
    with nodes[0].conn() as c:
        c('JSON.SET', 'doc', '$', document(records))
        Cluster.of(*nodes).wait_stable()
        before = counters()
        send(nodes[0].port, lambda i: ['JSON.SET', 'doc', '$.users[%d].visits' % places[i], i], range(len(places)))
        return [(end - start) / len(places) for start, end in zip(before, counters())]


def field(options: argparse.Namespace) -> None:
    with two_members(options.server) as nodes:
        rounds = [field_cost(nodes, 10000) + field_cost(nodes, 100000) for _ in range(options.rounds)]
    small_us, small_bytes, large_us, large_bytes = medians(rounds)
    for unit, large, small in ('us', large_us, small_us), ('bytes on the link', large_bytes, small_bytes):
        print('one field of 10 MB %.2f %s, of 1 MB %.2f: %.2f times' % (large, unit, small, large / small), flush=True)


def append_costs(nodes: list[Server]) -> list[float]:
    """For each node, the CPU of one append in the first thousand, and in the last."""
    def thousand() -> list[float]:
        before = [cpu_us(node) for node in nodes]
        send(nodes[0].port, lambda i: ['JSON.STRAPPEND', 'doc', '$.text', '"%020d"' % i], range(1000))
        c('INCR', 'last')
        c('WAIT', len(nodes) - 1, 0)
        return [(cpu_us(node) - start) / 1000 for node, start in zip(nodes, before)]

    with nodes[0].conn() as c:
        c('JSON.SET', 'doc', '$', '{"id":1,"text":""}')
        costs = [thousand() for _ in range(20)]
    return [cost for pair in zip(costs[0], costs[-1]) for cost in pair]


def append(options: argparse.Namespace) -> None:
    with Server(options.server, 1) as alone, two_members(options.server) as nodes:
        costs = medians([append_costs([alone]) + append_costs(nodes) for _ in range(options.rounds)])
    for name, first, last in zip(('a node alone', 'a member', 'its peer'), costs[::2], costs[1::2]):
        print('append, %s: first %.2f us, last %.2f: %.2f times' % (name, first, last, last / first), flush=True)


def main() -> None:
    parts = {part.__name__: part for part in (memory, cpu, instructions, field, append)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--server', default=WEFT)
    parser.add_argument('--rounds', type=int, default=5)
    parser.add_argument('parts', nargs='*')
    options = parser.parse_args()
    if not set(options.parts) <= set(parts):
        parser.error('the parts are ' + ', '.join(parts))
    for name in options.parts or parts:
        parts[name](options)


if __name__ == '__main__':
    main()
