#!/usr/bin/env python3
"""Many connections to one port: latency, CPU for each request, and CPU while idle afterwards.

    bench/connections.py [--connections 10000] [--seconds 3] [--peer valkey9] [one] [four] [peer]      all three

`four` is a cluster with a replication factor of 2, whose first node has all clients. Each connection has one request in
flight, a SET for every nine GETs, so the mean latency is the number of connections divided by the throughput. A p99 far
above the p50 means that some connections are served less often than others.

`drops` counts the overflows of all listen queues on the machine; each delays a connection by a second or more. The idle
columns are percent of a core for each node, in the mean and in the busiest second, after the clients have left.
"""
import argparse
import resource
import statistics
import time
from typing import Any

from forwarding import filled
from servers import ALL_CORES, Server, find_peers, weft_spec

ROW = '%-10s %10s %7s %7s %7s %14s %6s %7s %9s'


def listen_overflows() -> int:
    with open('/proc/net/netstat') as file:
        names, values = (line.split() for line in file if line.startswith('TcpExt:'))
    return int(values[names.index('ListenOverflows')])


def cpu_ns(nodes: list[Any]) -> int:
    return sum(node.cpu_ns() for node in nodes)


def idle_percent(nodes: list[Any]) -> float:
    before = cpu_ns(nodes)
    time.sleep(1)
    return (cpu_ns(nodes) - before) / 1e7 / len(nodes)


def measure(name: str, nodes: list[Any], options: argparse.Namespace) -> None:
    entry, *others = nodes
    entry.ask('CONFIG', 'SET', 'maxclients', str(options.connections + 10))
    drops, before = listen_overflows(), cpu_ns(others)
    run = entry.load('--connections', options.connections, '--mix', 'get:9,set:1', '--keys', options.keys,
                     '--duration', options.seconds, cores=ALL_CORES)['run']
    request_ns = run['server_cpu_ns_per_request'] + (cpu_ns(others) - before) / run['requests']
    drops = listen_overflows() - drops
    while 'connected_clients:1\r' not in entry.ask('INFO', 'clients'):
        time.sleep(0.05)
    idle = [idle_percent(nodes) for _ in range(options.idle_seconds if others else 2)]
    latencies = [round(run['latency_us'][which] / 1000) for which in ('p50', 'p99', 'max')]
    print(ROW % (name, round(run['requests_per_s']), *latencies, round(request_ns / 1000, 1), drops,
                 round(statistics.mean(idle), 1), round(max(idle), 1)), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--connections', type=int, default=10000)
    parser.add_argument('--seconds', type=float, default=3)
    parser.add_argument('--idle-seconds', type=int, default=12, help='of the cluster')
    parser.add_argument('--keys', type=int, default=100000)
    parser.add_argument('--peer', default='valkey9')
    parser.add_argument('setups', nargs='*', choices=[[], 'one', 'four', 'peer'])
    options = parser.parse_args()
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    print(ROW % ('', 'requests/s', 'p50 ms', 'p99 ms', 'max ms', 'CPU us/request', 'drops', 'idle %', 'busiest %'))
    for setup in options.setups or ['one', 'four', 'peer']:
        if setup == 'four':
            with filled(4, 2, options.keys) as cluster:
                measure('four nodes', cluster.nodes, options)
            continue
        for spec in [weft_spec('one node')] if setup == 'one' else find_peers([options.peer]):
            spec.cores = ALL_CORES
            with Server(spec) as server:
                server.load('--keys', options.keys, '--requests', 0, '--preload=string')
                measure(spec.name, [server], options)


if __name__ == '__main__':
    main()
