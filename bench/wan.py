#!/usr/bin/python3
"""What a line between two sites costs. A relay delays it by 160 ms for a round trip, and limits it to 100 Mbit/s.

    bench/wan.py [--server PATH] [--rounds 3] [--scale 1] [crossing] [copy] [repair]

crossing  bytes on the line for each byte of data, to a site of three nodes: by the stream, and by a repair
copy      the time until a new node has its first copy of 20 MB, beside a Redis replica
repair    the round trips that a repair of 2,000 small keys takes
"""
import argparse
import contextlib
import os
import re
import socket
import statistics
import sys
import time
import types
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'test', 'support'))
from cluster import Cluster  # type: ignore[attr-defined]  # noqa: E402 (that of test/support)
from harness import wait_until  # noqa: E402
from placement import local_keys  # noqa: E402
from relay import Network  # noqa: E402
from server import WEFT, Server, find_reference  # noqa: E402
from sites import named, split, write_noise  # noqa: E402

TRIP_S = 0.16
BYTES_PER_S = 12500000
VALUE_BYTES = 1000


class PlainLine(Network):
    """From node 2 to node 1, for a protocol without weft's greeting."""

    def _relay(self, client: socket.socket, node: int) -> None:
        with contextlib.suppress(OSError), client, \
                socket.create_connection(('127.0.0.1', self._targets[node])) as server:
            self._pass(client, server, 2, node, b'')


def lay_line(network: Network, sites: str) -> None:
    network.delay_between(dict(enumerate(sites, 1)), TRIP_S / 2)
    network.rates = dict.fromkeys(network.delays, BYTES_PER_S)


@contextlib.contextmanager
def in_sites(binary: str, sites: str, *args: str, first: int = 0) -> Iterator[Any]:
    def start(start: bool = True, **how: Any) -> Any:
        server = Server(shards=1, start=False, **how)
        stack.callback(server.kill)
        return server.start() if start else server

    def connect(links: dict[int, int]) -> Network:
        network = Network(links)
        lay_line(network, sites)
        return network
    with contextlib.ExitStack() as stack:
        yield stack.enter_context(Cluster(types.SimpleNamespace(start=start), len(sites), args, first, connect, binary,
                                          each=named('--cluster-site', sites)))


def fill(cluster: Any, prefix: str, keys: int, size: int = VALUE_BYTES) -> None:
    for part in range(keys // 1000):
        write_noise(cluster, 1, '%s%d:' % (prefix, part), 1000, size)


def wait_keys(cluster: Any, keys: int) -> None:
    wait_until(lambda: all(local_keys(cluster, node) == keys for node in cluster.nodes), 300, 'all keys', 0.02)


def crossing(binary: str, scale: int) -> dict[str, float]:
    keys = 10000 * scale
    figures = {}
    for way, backlog in ('stream', '256mb'), ('repair', '1mb'):
        with in_sites(binary, 'abbb', '--cluster-backlog-size', backlog) as cluster:
            time.sleep(1)
            if way == 'repair':
                split(cluster, (1,), (2, 3, 4))
            before = sum(cluster.network.bytes[1, node] for node in (2, 3, 4))
            fill(cluster, 'key', keys)
            cluster.network.heal()
            wait_keys(cluster, keys)
            crossed = sum(cluster.network.bytes[1, node] for node in (2, 3, 4)) - before
            figures['bytes on the line / data, by ' + way] = crossed / (keys * VALUE_BYTES)
    return figures


def copy_to_replica(keys: int) -> float:
    # The relay would drop the end of a second connection for the snapshot, which also costs Redis round trips.
    args = ['--save', '', '--repl-diskless-sync-delay', '0', '--repl-rdb-channel', 'no']
    with Server(find_reference(), args=args) as primary:
        fill(Cluster.of(primary), 'key', keys)
        line = PlainLine({1: primary.port})
        lay_line(line, 'ab')
        began = time.monotonic()
        with Server(find_reference(), args=[*args, '--replicaof', '127.0.0.1', line.port(1)]) as replica:
            wait_until(lambda: replica.info()['master_link_status'] == 'up', 300, 'the full sync', 0.02)
            seconds = time.monotonic() - began
        line.close()
    return seconds


def copy(binary: str, scale: int) -> dict[str, float]:
    keys = 20000 * scale
    with in_sites(binary, 'ab', first=1) as cluster:
        fill(cluster, 'key', keys)
        time.sleep(2)
        began = time.monotonic()
        cluster.add(2, settles=False)
        wait_keys(cluster, keys)
        seconds = time.monotonic() - began
    redis_seconds = copy_to_replica(keys)
    return {'first copy, s': seconds, 'of Redis, s': redis_seconds, 'first copy / Redis': seconds / redis_seconds}


def repair(binary: str, scale: int) -> dict[str, float]:
    keys = 2000 * scale
    with in_sites(binary, 'ab', '--cluster-backlog-size', '1mb') as cluster:
        fill(cluster, 'old', keys, 10)
        wait_keys(cluster, keys)
        split(cluster, (1,), (2,))
        fill(cluster, 'new', keys, 10)
        cluster.overflow_backlog(1)
        began = time.monotonic()
        cluster.network.heal()
        wait_keys(cluster, 2 * keys)
        seconds = time.monotonic() - began
        time.sleep(1)
        repair_ms = int(re.findall(rb'Repaired \d+ partitions from node 1 in (\d+) ms', cluster.nodes[2].log())[-1])
    return {'round trips of the repair': repair_ms / 1000 / TRIP_S, '... with the reconnect': seconds / TRIP_S}


def main() -> None:
    sections = {f.__name__: f for f in (crossing, copy, repair)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--server', default=WEFT)
    parser.add_argument('--rounds', type=int, default=3)
    parser.add_argument('--scale', type=int, default=1, help='times as many keys')
    parser.add_argument('sections', nargs='*')
    options = parser.parse_args()
    if set(options.sections) - set(sections):
        parser.error('the sections are ' + ', '.join(sections))
    for name in options.sections or sections:
        rounds = [sections[name](options.server, options.scale) for _ in range(options.rounds)]
        for figure in rounds[0]:
            values = [figures[figure] for figures in rounds]
            print('%-40s %6.2f (%.2f to %.2f)' % (figure, statistics.median(values), min(values), max(values)),
                  flush=True)


if __name__ == '__main__':
    main()
