#!/usr/bin/python3
"""The CPU that three copies of a write cost: three nodes of weft beside a Redis primary with two replicas.

    bench/copies.py [--rounds 5] [--requests 400000] [--home] [--before OLD-SERVER] [WRITE ...]

All writes go to one node, from 50 connections with 16 in flight. A round ends when the other two have them. Nothing
is persisted.
"""
import argparse
import contextlib
import statistics
import time

from servers import ALL_CORES, WEFT, Server, Spec, find_peers, free_port
from loads import Words

STRINGS = ('--keys', 100000, '--value-size', 64)
ELEMENTS = ('--keys', 1000, '--elements', 100, '--value-size', 64)
WRITES: dict[str, Words] = {
    'set': ('--mix', 'set', *STRINGS),
    'set-ex': ('--mix', 'set', '--ttl', 9999, *STRINGS),
    'zadd': ('--mix', 'zadd', *ELEMENTS),
    'hset': ('--mix', 'hset', *ELEMENTS),
    'push-pop': ('--mix', 'lpush,rpop', *ELEMENTS),
    'incr': ('--mix', 'incr', *STRINGS)}
PATIENCE_S = 60


def start(stack: contextlib.ExitStack, binary: str, *words: object) -> Server:
    spec = Spec(binary, binary, list(map(str, words)))
    spec.cores = ALL_CORES
    server: Server = stack.enter_context(Server(spec))
    return server


def start_weft(stack: contextlib.ExitStack, binary: str, has_home: bool) -> list[Server]:
    ports = [free_port() for _ in range(3)]
    seeds = ','.join('127.0.0.1:%d' % port for port in ports)
    return [start(stack, binary, '--shards', 1, '--cluster-node-id', node, '--cluster-port', port, '--cluster-seeds',
                  seeds, '--cluster-secret', 'bench', *(['--cluster-home-keys', '*'] if has_home else []))
            for node, port in enumerate(ports, 1)]


def start_redis(stack: contextlib.ExitStack, binary: str) -> list[Server]:
    primary = start(stack, binary, '--repl-diskless-sync-delay', 0)
    return [primary, *(start(stack, binary, '--replicaof', '127.0.0.1', primary.port) for _ in range(2))]


def wait_for_copies(servers: list[Server]) -> None:
    deadline = time.monotonic() + PATIENCE_S
    mark = str(deadline)
    while not (servers[0].ask('SET', 'mark', mark).startswith('+') and
               all(mark in server.ask('GET', 'mark') for server in servers)):
        if time.monotonic() > deadline:
            raise SystemExit('%s does not replicate' % servers[0].name)
        time.sleep(0.005)


def writer(servers: list[Server]) -> Server:
    """The home, if there is one."""
    info = servers[0].ask('INFO', 'cluster')
    return next((server for node, server in enumerate(servers, 1) if 'cluster_home:%d' % node in info), servers[0])


def cpu_us(servers: list[Server], words: Words, requests: int) -> float:
    first = writer(servers)
    before_ns = sum(server.cpu_ns() for server in servers)
    first.load(*words, '--pipeline', 16, '--requests', requests)
    wait_for_copies(servers)
    return float(sum(server.cpu_ns() for server in servers) - before_ns) / 1000 / requests


def compare(name: str, redis: str, options: argparse.Namespace) -> None:
    builds = {'weft': WEFT, **({'before': options.before} if options.before else {})}
    with contextlib.ExitStack() as stack:
        groups = {'Redis': start_redis(stack, redis),
                  **{label: start_weft(stack, binary, options.home) for label, binary in builds.items()}}
        for servers in groups.values():
            wait_for_copies(servers)
            writer(servers).load(*WRITES[name], '--preload', '--pipeline', 16, '--requests', options.requests)
        rounds = [{label: cpu_us(servers, WRITES[name], options.requests) for label, servers in groups.items()}
                  for _ in range(options.rounds)]
    line = '%-8s Redis %5.2f us' % (name, statistics.median(costs['Redis'] for costs in rounds))
    for label in builds:
        ratios = [costs[label] / costs['Redis'] for costs in rounds]
        line += '; %s %5.2f us, ratio %.2f (%.2f to %.2f)' % (
            label, statistics.median(costs[label] for costs in rounds), statistics.median(ratios), min(ratios),
            max(ratios))
    print(line, flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--rounds', type=int, default=5)
    parser.add_argument('--requests', type=int, default=400000, help='in a round')
    parser.add_argument('--home', action='store_true', help='all keys are home keys')
    parser.add_argument('--before', metavar='OLD-SERVER', help='also measure this build')
    parser.add_argument('writes', nargs='*', metavar='WRITE', help='%s; default: all' % ', '.join(WRITES))
    options = parser.parse_args()
    if not set(options.writes) <= set(WRITES):
        parser.error('the writes are ' + ', '.join(WRITES))
    peers = find_peers(['redis'])
    if not peers:
        raise SystemExit('this benchmark needs Redis')
    for name in options.writes or WRITES:
        compare(name, peers[0].binary, options)


if __name__ == '__main__':
    main()
