#!/usr/bin/python3
"""What home keys cost, on a cluster of local processes.

    bench/home.py [--server PATH] [--rounds 5] [--jobs 10000] [failover] [bullmq] [idle] [reads] [instructions]

failover      the longest wait of a client on another node when the home is killed, or stopped with SIGTERM
bullmq        jobs a second through one node without a cluster, through the home of three, and through another node
idle          the same for jobs that arrive one by one in four queues, whose workers keep blocking
reads         the latency of a GET, alone and beside writers of other keys: home keys, and `appendfsync always`
instructions  of a GET or SET without a home on a cluster member under callgrind, without and with patterns
"""
import argparse
import concurrent.futures
import contextlib
import json
import os
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import Any

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path[:0] = [os.path.join(ROOT, 'test', 'apps'), os.path.join(ROOT, 'test', 'support')]
from harness import wait_until  # noqa: E402
from homes import insist  # noqa: E402
from resp import ConnectionClosed  # noqa: E402
from run import install  # type: ignore[attr-defined]  # noqa: E402 (that of test/apps)
from server import WEFT, Server, free_port  # noqa: E402

PATTERNS = '@bullmq lock:*'
REQUESTS = 200000


def member_words(node: int, ports: list[int], patterns: str) -> list[str]:
    return ['--cluster-node-id', str(node), '--cluster-port', str(ports[node - 1]), '--bind', '127.0.0.1',
            '--cluster-secret', 'the secret of a benchmark', '--cluster-home-keys', patterns,
            '--cluster-seeds', ','.join('127.0.0.1:%d' % port for port in ports)]


@contextlib.contextmanager
def three_nodes(binary: str) -> Iterator[list[Any]]:
    """Yields the nodes, with the home first."""
    ports = [free_port() for _ in range(3)]
    nodes = [Server(binary, shards=1, args=member_words(node, ports, PATTERNS), awaits_data=False)
             for node in (1, 2, 3)]

    def is_ready(info: dict[str, Any]) -> bool:
        return (str(info['cluster_home_voter']), info['cluster_home_voters']) == ('1', '1,2,3')
    try:
        wait_until(lambda: all(is_ready(s.info('cluster')) for s in nodes), 60, 'all nodes vote')
        insist(nodes[0], 'SET', 'lock:a', 1)
        home = int(nodes[0].info('cluster')['cluster_home']) - 1
        yield nodes[home:] + nodes[:home]
    finally:
        for s in nodes:
            s.kill()


def increments(server: Any) -> bool:
    try:
        with server.conn() as c:
            return bool(c.call('INCR', 'lock:n')[0] == ':')
    except (OSError, ConnectionClosed):  # the reply was lost with the home
        return False


def longest_wait_ms(binary: str, how: signal.Signals) -> float:
    """Between two successful writes, from the signal until the node has a new home."""
    with three_nodes(binary) as (home, other, _):
        old = other.info('cluster')['cluster_home']
        longest, last = 0.0, time.monotonic()
        os.kill(home.pid, how)
        while True:
            is_last = other.info('cluster')['cluster_home'] not in (old, 0, '0')
            if not increments(other):
                continue
            now = time.monotonic()
            longest, last = max(longest, now - last), now
            if is_last:
                return longest * 1000


def failover(options: argparse.Namespace) -> None:
    for how in (signal.SIGKILL, signal.SIGTERM):
        waits = [longest_wait_ms(options.server, how) for _ in range(options.rounds)]
        print('%s: median %.0f ms, longest %.0f ms' % (how.name, statistics.median(waits), max(waits)), flush=True)


def run_jobs(options: argparse.Namespace, script: str) -> None:
    env = dict(os.environ, NODE_PATH=os.path.join(install('bullmq'), 'node_modules'))

    def measure(entry: Any, servers: list[Any]) -> tuple[float, float]:
        """Jobs a second, and the CPU time of all servers for a job in microseconds."""
        program = ['node', os.path.join(ROOT, 'bench', script), str(entry.port), str(options.jobs)]
        before_s = sum(s.cpu_s() for s in servers)
        took_s = sum(json.loads(subprocess.check_output(program, env=env)).values())
        return options.jobs / took_s, (sum(s.cpu_s() for s in servers) - before_s) * 1e6 / options.jobs
    with Server(options.server, shards=1) as single, three_nodes(options.server) as nodes:
        rounds = [[measure(single, [single]), measure(nodes[0], nodes), measure(nodes[1], nodes)]
                  for _ in range(options.rounds)]
        waits = int(nodes[0].info('weft').get('offer_waits', 0))
    for i, name in enumerate(('one node', 'the home of three', 'another of three')):
        rate, cpu_us = map(statistics.median, zip(*(row[i] for row in rounds), strict=True))
        ratios = [row[i][0] / row[0][0] for row in rounds]
        print('%-18s %6.0f jobs/s added and done, %.2f x (rounds %.2f to %.2f), %.0f us of server CPU for a job'
              % (name, rate, statistics.median(ratios), min(ratios), max(ratios), cpu_us), flush=True)
    print('%.3f waits for an offer for a job through another node' % (waits / options.rounds / options.jobs))


def bullmq(options: argparse.Namespace) -> None:
    run_jobs(options, 'bullmq.js')


def idle(options: argparse.Namespace) -> None:
    run_jobs(options, 'bullmq_idle.js')


def get_latency_us(reader: Any, writer: Any | None) -> tuple[float, float]:
    """The p50 and p99 of GETs. Rates are fixed: a closed loop would send most reads while no write is pending."""
    def load(server: Any, words: str) -> bytes:
        return subprocess.check_output([os.path.join(ROOT, 'build', 'weft-bench'), '--port', str(server.port),
                                        '--keys', '10000', '--quiet', '--json', *words.split()])
    load(reader, '--prefix lock:r --preload --requests 0')
    with concurrent.futures.ThreadPoolExecutor() as pool:
        writes = writer and pool.submit(load, writer, '--prefix lock:w --mix set --open-rate 5000 --duration 2.5')
        output = load(reader, '--prefix lock:r --connections 10 --open-rate 1000 --warmup 0.3 --duration 2')
        if writes:
            writes.result()
    latency = json.loads(output)['run']['latency_us']
    return latency['p50'], latency['p99']


def reads(options: argparse.Namespace) -> None:
    def report(name: str, reader: Any, writer: Any) -> None:
        rounds = [(*get_latency_us(reader, None), *get_latency_us(reader, writer)) for _ in range(options.rounds)]
        row = '{:18} GET alone: p50 {:.0f} us, p99 {:.0f} us; beside writers: p50 {:.0f} us, p99 {:.0f} us'
        print(row.format(name, *map(statistics.median, zip(*rounds, strict=True))), flush=True)
    with three_nodes(options.server) as (home, other, _):
        report('the home of three', home, home)
        report('another of three', other, home)
    with Server(options.server, shards=1, args=['--appendonly', 'yes', '--appendfsync', 'always']) as single:
        report('appendfsync always', single, single)


def count_instructions(binary: str, patterns: str) -> float:
    """Of the shard's thread, for each command. The other threads' work depends on time, not on commands."""
    port = free_port()
    load = [os.path.join(ROOT, 'build', 'weft-bench'), '--port', str(port), '--connections', '50', '--pipeline', '16',
            '--keys', '1000', '--mix', 'get,set', '--quiet', '--requests']
    with tempfile.TemporaryDirectory() as folder, subprocess.Popen(
            ['valgrind', '-q', '--tool=callgrind', '--separate-threads=yes', '--callgrind-out-file=%s/out' % folder,
             binary, '--port', str(port), '--shards', '1', '--io', 'epoll', '--save', '', '--dir', folder,
             *member_words(1, [free_port()], patterns)], stdout=subprocess.DEVNULL) as process:
        try:
            time.sleep(10)  # it starts, and elects itself
            for requests in (16000, REQUESTS):
                subprocess.run([*load, str(requests)], check=True, stdout=subprocess.DEVNULL)
                subprocess.run(['vgdb', '--pid=%d' % process.pid, 'dump'], check=True, capture_output=True)
        finally:
            process.kill()
        counts: list[int] = []
        for name in os.listdir(folder):
            if name.startswith('out.2-'):
                with open(os.path.join(folder, name)) as dump:
                    counts += map(int, re.findall(r'^(?:summary|totals): (\d+)', dump.read(), re.M))
    return max(counts) / REQUESTS


def instructions(options: argparse.Namespace) -> None:
    plain, homed = (count_instructions(options.server, patterns) for patterns in ('', PATTERNS))
    print('instructions: %.1f without patterns, %.1f with (%+.2f %%)' % (plain, homed, 100 * (homed / plain - 1)))


def main() -> None:
    parts = {part.__name__: part for part in (failover, bullmq, idle, reads, instructions)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--server', default=WEFT)
    parser.add_argument('--rounds', type=int, default=5)
    parser.add_argument('--jobs', type=int, default=10000)
    parser.add_argument('parts', nargs='*', metavar='part')
    options = parser.parse_args()
    if not set(options.parts) <= set(parts):
        parser.error('the parts are ' + ', '.join(parts))
    for name in options.parts or parts:
        parts[name](options)


if __name__ == '__main__':
    main()
