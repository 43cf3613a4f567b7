#!/usr/bin/python3
"""CPU time of BF.ADD and of SADD for new items, on a node alone and on both members of a pair.

    bench/bloom.py [--server PATH] [--items N] [--runs N]

One client of redis-benchmark sends pipelines of 100 commands to one key. Prints medians, in ns for each command.
"""
import argparse
import contextlib
import os
import pathlib
import statistics
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'test', 'support'))
# mypy takes this for bench/cluster.py.
from cluster import Cluster, at_once, direct_members  # type: ignore[attr-defined]  # noqa: E402
from server import WEFT, Server  # noqa: E402


def cpu_ns(server: Server) -> int:
    threads = pathlib.Path('/proc/%d/task' % server.pid).glob('*/schedstat')
    return sum(int(path.read_text().split()[0]) for path in threads)


def measure(servers: list[Server], command: str, capacity: int, items: int) -> list[float]:
    """The first server gets the commands."""
    with servers[0].conn() as c:
        c('FLUSHALL', 'SYNC')
        if capacity:
            c('BF.RESERVE', 'k', 0.01, capacity)
        if len(servers) > 1:
            Cluster.of(*servers).wait_stable()
        before = [cpu_ns(server) for server in servers]
        subprocess.run(['redis-benchmark', '-p', str(servers[0].port), '-c', '1', '-P', '100', '-n', str(items),
                        '-r', '2000000000', command, 'k', 'item:__rand_int__'], check=True, capture_output=True)
        c('SET', 'last', 1)
        c('WAIT', len(servers) - 1, 0)
    return [(cpu_ns(server) - old) / items for server, old in zip(servers, before)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('--server', default=WEFT)
    parser.add_argument('--items', type=int, default=1000000)
    parser.add_argument('--runs', type=int, default=5)
    options = parser.parse_args()
    loads = {'SADD': ('SADD', 0), 'BF.ADD, reserved': ('BF.ADD', options.items), 'BF.ADD, scaling': ('BF.ADD', 100)}
    for title, nodes in ('alone', [[]]), ('member, its peer', list(direct_members(2).values())):
        with contextlib.ExitStack() as stack:
            servers = [stack.enter_context(Server(options.server, 1, args, start=False)) for args in nodes]
            at_once(Server.start, servers)
            if len(servers) > 1:
                Cluster.of(*servers).settle()
            runs = [{name: measure(servers, *load, options.items) for name, load in loads.items()}
                    for _ in range(options.runs)]
        for name in loads:
            print(title, '|', name, '|', *(round(statistics.median(ns)) for ns in zip(*(run[name] for run in runs))))


if __name__ == '__main__':
    main()
