#!/usr/bin/env python3
"""What it costs that a plain client may use any node of a cluster with a replication factor.

    bench/forwarding.py [--rounds 5] [--seconds 1] [--keys 1000000] [SECTION ...]      all of them

get   CPU time of both nodes for a forwarded GET with 16 in flight on each of 50 connections, against a local one
zipf  six nodes, factor 2, GETs by Zipf 1.0 through one node: the forwards that hot replicas save, and their memory
skew  the same cluster, and one key takes half of the GETs through each node: the busiest node against the mean
new   how long it takes until a key that turns hot is answered by a copy, while the Zipf load has filled the budget
"""
import argparse
import concurrent.futures
import contextlib
import functools
import re
import statistics
import time
from types import SimpleNamespace
from typing import Any, Iterator

from cluster import Cluster, Conn, field  # type: ignore[attr-defined]  # mypy finds tools/cluster.py
from settling import settle

LOAD = ['--mix', 'get', '--pipeline', 16]
SKEW_REQUESTS = 300000  # through each node


@contextlib.contextmanager
def filled(size: int, factor: int, keys: int) -> Iterator[Any]:
    with Cluster(size, args=['--cluster-replication-factor', str(factor)]) as cluster:
        settle({node.port: SimpleNamespace(conn=functools.partial(Conn, node.port)) for node in cluster.nodes},
               copies=factor)
        cluster.nodes[0].load('--keys', keys, '--requests', 0, '--preload=string')
        cluster.wait_settled()
        yield cluster


def get(options: argparse.Namespace) -> None:
    def cost_ns(node: Any) -> float:
        before = sum(n.cpu_ns() for n in cluster.nodes)
        requests = node.load(*LOAD, '--keys', options.keys, '--duration', options.seconds)['run']['requests']
        return float((sum(n.cpu_ns() for n in cluster.nodes) - before) / requests)

    with filled(2, 1, options.keys) as cluster:
        entry, holder = cluster.nodes
        entry.ask('CONFIG', 'SET', 'cluster-hot-replicas-percent', '0')
        entry.ask('CLUSTER', 'DRAIN')
        while field(entry, 'cluster_partitions_held'):
            time.sleep(0.1)
        cluster.wait_settled()
        rounds = [(cost_ns(holder), cost_ns(entry)) for _ in range(options.rounds)]
        ratios = [forwarded / local for local, forwarded in rounds]
        print('get   local %.0f ns, forwarded %.0f ns: %.2f times (rounds %.2f to %.2f)' % (
            statistics.median(local for local, _ in rounds), statistics.median(forwarded for _, forwarded in rounds),
            statistics.median(ratios), min(ratios), max(ratios)))


def zipf(options: argparse.Namespace) -> None:
    words = [*LOAD, '--keys', options.keys, '--dist', 'zipf:1.0']
    with filled(6, 2, options.keys) as cluster:
        node = cluster.nodes[0]
        node.load(*words, '--duration', 3)
        before = [field(node, name) for name in ('cluster_hot_replica_hits', 'cluster_forwarded_commands')]
        node.load(*words, '--duration', options.seconds * options.rounds, '--seed', 2)
        hits = field(node, 'cluster_hot_replica_hits') - before[0]
        forwards = field(node, 'cluster_forwarded_commands') - before[1]
        print('zipf  %d hot replicas in %.2f %% of the memory save %.0f %% of %d forwards' % (
            field(node, 'cluster_hot_replicas'), 100 * field(node, 'cluster_hot_replica_bytes') / node.used_memory(),
            100 * hits / (hits + forwards), hits + forwards))


def skew(options: argparse.Namespace) -> None:
    words = [*LOAD, '--keys', options.keys, '--dist', 'hotset:%.12f:0.5' % (1 / options.keys), '--connections', 10,
             '--requests', SKEW_REQUESTS]
    with filled(6, 2, options.keys) as cluster, concurrent.futures.ThreadPoolExecutor(6) as pool:
        for percent in '0', '1':
            for node in cluster.nodes:
                node.ask('CONFIG', 'SET', 'cluster-hot-replicas-percent', percent)
            before = [(node.cpu_ns(), field(node, 'cluster_forwards_served')) for node in cluster.nodes]
            list(pool.map(lambda node: node.load(*words), cluster.nodes))
            cpu = [node.cpu_ns() - was for node, (was, _) in zip(cluster.nodes, before)]
            commands = [SKEW_REQUESTS + field(node, 'cluster_forwards_served') - was
                        for node, (_, was) in zip(cluster.nodes, before)]
            print('skew  %s hot replicas the busiest node has %.2f times the mean CPU time, %.2f times the commands' % (
                'without' if percent == '0' else 'with', max(cpu) / statistics.mean(cpu),
                max(commands) / statistics.mean(commands)))


def new(options: argparse.Namespace) -> None:
    """Only this connection uses STRLEN, so the holders' counts of it tell which reads were forwarded."""
    def forwarded() -> int:
        stats = ''.join(other.ask('INFO', 'commandstats') for other in cluster.nodes[1:])
        return sum(map(int, re.findall(r'cmdstat_strlen:calls=(\d+)', stats)))

    def ms_to_copy(key: str) -> float:
        """0 for a key that the node holds itself."""
        counts = [forwarded()]
        began = reading = time.monotonic()
        while True:
            for _ in range(10):
                c('STRLEN', key)
            counts.append(forwarded())
            if counts[-1] == counts[-2]:
                return (reading - began) * 1000
            reading = time.monotonic()

    words = [*LOAD, '--keys', options.keys, '--dist', 'zipf:1.0', '--connections', 10]
    with filled(6, 2, options.keys) as cluster, concurrent.futures.ThreadPoolExecutor(1) as pool:
        node = cluster.nodes[0]
        node.load(*words, '--duration', 2)
        load = pool.submit(node.load, *words, '--duration', 6)
        times: list[float] = []
        with Conn(node.port) as c:
            while not load.done():
                times.append(ms_to_copy('new%d' % len(times)))
        times = [ms for ms in times if ms]
        print('new   %d keys had a copy after %.0f ms in the median, %.0f ms at most' % (
            len(times), statistics.median(times), max(times)))


SECTIONS = {f.__name__: f for f in (get, zipf, skew, new)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--rounds', type=int, default=5)
    parser.add_argument('--seconds', type=float, default=1)
    parser.add_argument('--keys', type=int, default=1000000)
    parser.add_argument('section', nargs='*', choices=[[], *SECTIONS])
    options = parser.parse_args()
    for name in options.section or SECTIONS:
        SECTIONS[name](options)


if __name__ == '__main__':
    main()
