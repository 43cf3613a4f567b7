#!/usr/bin/python3
"""Recovery of home keys on three local nodes, beside a Redis 8.8 primary with two replicas and three Sentinels.

    bench/home_recovery.py [--server PATH] [--rounds 3] [--keys 1000000] [outages] [restart] [cpu]

outages  the longest time without a write after each fault. Sentinel has `down-after-milliseconds 2000`
restart  the bytes that the nodes exchange after all were killed under load, with a WAL
cpu      the CPU time of all three servers for a pipelined SET
"""
import argparse
import contextlib
import os
import pathlib
import resource
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path.insert(0, os.path.join(ROOT, 'test', 'support'))
from cluster import direct_members, end  # type: ignore[attr-defined]  # noqa: E402 (that of test/support)
from harness import wait_until  # noqa: E402
from homes import insist, start_again  # noqa: E402
from resp import ConnectionClosed  # noqa: E402
from server import WEFT, Server, find_peer, free_port  # noqa: E402

WAL = ['--appendonly', 'yes']
GIVE_UP_S = 15
SENTINEL = 'sentinel monitor m 127.0.0.1 %d 2\nsentinel down-after-milliseconds m 2000\n'


@dataclass
class Group:
    """Three servers with the writer first, and where a client would send a write now."""
    servers: list[Any]
    find_target: Callable[[], Any]


def all_vote(nodes: list[Any]) -> bool:
    infos = [s.info('cluster') for s in nodes]
    return all((info['cluster_home_voter'], info['cluster_home_voters']) == ('1', '1,2,3') for info in infos)


@contextlib.contextmanager
def weft(binary: str, words: list[str]) -> Iterator[Group]:
    nodes = [Server(binary, 1, [*member, '--cluster-home-keys', '*', *words], start=False)
             for member in direct_members(3).values()]
    try:
        for s in nodes:
            pathlib.Path(s.log_path).touch()
        start_again(*nodes)
        wait_until(lambda: all_vote(nodes), 60, 'all nodes vote')
        insist(nodes[0], 'SET', 'k', 1)
        home = int(nodes[0].info('cluster')['cluster_home']) - 1
        ordered = nodes[home:] + nodes[:home]
        yield Group(ordered, lambda: ordered[1])
    finally:
        for s in nodes:
            s.kill()


@contextlib.contextmanager
def redis(binary: str, words: list[str]) -> Iterator[Group]:
    primary = Server(binary, args=[*words, '--repl-diskless-sync-delay', 0])
    servers = [primary] + [Server(binary, args=[*words, '--replicaof', '127.0.0.1', primary.port]) for _ in range(2)]
    sentinels: list[Any] = []

    def ask(sentinel: Any, *command: str) -> Any:
        with sentinel.conn() as c:
            return c('SENTINEL', *command)

    def find_primary() -> Any:
        port = int(ask(sentinels[0], 'GET-MASTER-ADDR-BY-NAME', 'm')[1])
        return next(s for s in servers if s.port == port)
    try:
        wait_until(lambda: all(s.info()['master_link_status'] == 'up' for s in servers[1:]), 60, 'they have synced')
        for _ in range(3):
            s = Server(binary, start=False, defaults=False)
            sentinels.append(start_sentinel(s, primary.port))
        wait_until(lambda: all(len(ask(s, 'SENTINELS', 'm')) == len(ask(s, 'REPLICAS', 'm')) == 2 for s in sentinels),
                   60, 'the Sentinels know all')
        yield Group(servers, find_primary)
    finally:
        for s in servers + sentinels:
            s.kill()


def start_sentinel(s: Any, primary_port: int) -> Any:
    s.port = free_port()
    s.config = os.path.join(s.dir, 'sentinel.conf')
    pathlib.Path(s.config).write_text('port %d\nbind 127.0.0.1\n' % s.port + SENTINEL % primary_port)
    s.args = ['--sentinel']
    s.launch()
    wait_until(lambda: b'+monitor' in s.log(), 60, 'the Sentinel runs')
    return s


# ---- outages: each fault returns what has to stay open ----

def writer_is_killed(group: Group) -> Any:
    group.servers[0].kill()


def writer_hangs(group: Group) -> Any:
    c = group.servers[0].conn()
    c.send([('DEBUG', 'SLEEP', 60)])
    return c


def writers_disk_is_full(group: Group) -> Any:
    resource.prlimit(group.servers[0].pid, resource.RLIMIT_FSIZE, (1, resource.RLIM_INFINITY))


def one_is_dead_and_one_restarts(group: Group) -> Any:
    group.servers[2].kill()
    end(group.servers[1], in_order=True)
    start_again(group.servers[1])


def writes(group: Group) -> bool:
    try:
        with group.find_target().conn(timeout=0.1) as c:
            return bool(c.call('INCR', 'n')[0] == ':')
    except (OSError, ConnectionClosed):
        return False


def outage_s(group: Group, fault: Callable[[Group], Any]) -> float:
    """It watches until writes have worked for two seconds, since a full disk shows late."""
    longest = 0.0
    last = steady = time.monotonic()
    _connection = fault(group)  # noqa: F841
    while time.monotonic() - last < GIVE_UP_S:
        works, now = writes(group), time.monotonic()
        if not works:
            steady = now
            time.sleep(0.01)
            continue
        longest, last = max(longest, now - last), now
        if now - steady > 2:
            return longest
    return float('inf')


def outages(options: argparse.Namespace) -> None:
    for fault in (writer_is_killed, writer_hangs, writers_disk_is_full, one_is_dead_and_one_restarts):
        medians = []
        for start, binary in ((weft, options.server), (redis, find_peer('redis88'))):
            times = []
            for _ in range(options.rounds):
                with start(binary, WAL) as group:
                    times.append(outage_s(group, fault))
            medians.append(statistics.median(times))
        print(f"{fault.__name__.replace('_', ' '):30} weft {medians[0]:5.2f} s, Sentinel {medians[1]:5.2f} s",
              flush=True)


# ---- bytes and CPU time ----

def set_keys(server: Any, requests: int, keys: int) -> 'subprocess.Popen[bytes]':
    words = 'redis-benchmark -p %d -t set -P 16 -d 100 -n %d -r %d' % (server.port, requests, keys)
    return subprocess.Popen(words.split(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def restart(options: argparse.Namespace) -> None:
    with weft(options.server, WAL) as group:
        nodes = group.servers
        with nodes[0].conn(timeout=600) as c:
            for first in range(0, options.keys, 1000):
                c('MSET', *(word for i in range(first, first + 1000) for word in ('filled:%d' % i, 'x' * 100)))
        with set_keys(nodes[0], 10**9, 1000) as load:
            time.sleep(3)
            for s in nodes:
                s.process.kill()
            load.kill()
        for s in nodes:
            s.kill()
        start_again(*nodes)
        wait_until(lambda: all_vote(nodes), 600, 'all nodes vote')
        infos = [s.info('cluster') for s in nodes]
        sent, copies = (sum(int(info['cluster_' + name]) for info in infos)
                        for name in ('sent_bytes', 'home_copies_taken'))
        print('after a kill of all nodes with %d keys: %d bytes, %d full copies'
              % (insist(nodes[0], 'DBSIZE'), sent, copies), flush=True)


def cpu_us(group: Group, requests: int) -> float:
    before_s = sum(s.cpu_s() for s in group.servers)
    set_keys(group.servers[0], requests, 100000).wait()
    with group.servers[0].conn() as c:
        c('SET', 'last', 1)
        c('WAIT', 2, 0)
    return float(sum(s.cpu_s() for s in group.servers) - before_s) * 1e6 / requests


def cpu(options: argparse.Namespace) -> None:
    with weft(options.server, ['--save', '']) as ours, redis(find_peer('redis88'), []) as theirs:
        rounds = [(cpu_us(ours, options.keys), cpu_us(theirs, options.keys)) for _ in range(options.rounds)]
    ours_us, theirs_us = map(statistics.median, zip(*rounds, strict=True))
    print('CPU of three servers for a SET: weft %.2f us, Redis %.2f us, ratio %.2f'
          % (ours_us, theirs_us, statistics.median(a / b for a, b in rounds)))


def main() -> None:
    parts = {part.__name__: part for part in (outages, restart, cpu)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--server', default=WEFT)
    parser.add_argument('--rounds', type=int, default=3)
    parser.add_argument('--keys', type=int, default=1000000)
    parser.add_argument('parts', nargs='*', metavar='part')
    options = parser.parse_args()
    if not set(options.parts) <= set(parts):
        parser.error('the parts are ' + ', '.join(parts))
    for name in options.parts or parts:
        parts[name](options)


if __name__ == '__main__':
    main()
