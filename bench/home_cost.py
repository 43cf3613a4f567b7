#!/usr/bin/env python3
"""What home keys and routing cost local keys: the whole server's instructions for a GET and a SET, by callgrind.

    bench/home_cost.py --before OLD-SERVER [--server build/weft-server] [--requests 160000]

OLD-SERVER runs without the patterns, the factor and cluster-enabled. The members have no peers. bench/telemetry.py
describes the load and the counting.
"""
import argparse
import subprocess
import tempfile

from servers import free_port
import telemetry

MEMBER = '--bind 127.0.0.1 --cluster-node-id 1 --cluster-port {0} --cluster-seeds 127.0.0.1:{0} --cluster-secret shared'
PATTERNS = ['--cluster-home-keys', '@bullmq lock:*']
CASES: list[tuple[str, bool, list[str]]] = [('one node', False, []), ('member', True, []),
                                            ('with patterns', True, PATTERNS),
                                            ('with a factor', True, ['--cluster-replication-factor', '1']),
                                            ('with cluster-enabled', True, ['--cluster-enabled', 'yes'])]


def measure_one(binary: str, words: list[str], command: str, requests: int) -> float:
    with tempfile.TemporaryDirectory() as folder:
        counter = telemetry.Counter(binary, words, folder)
        try:
            telemetry.load(counter.port, 8000)
            counter.take(2 if PATTERNS[0] in words else 0.5)  # the election is over
            idle, idle_s = counter.take(0.5)
            counter.load_slowly(requests, command)
            busy, busy_s = counter.take(0.5)
        finally:
            counter.process.kill()
            counter.process.communicate()
    return float(busy - idle * busy_s / idle_s) / requests


def measure(binary: str, is_member: bool, more: list[str], requests: int) -> list[float]:
    words = MEMBER.format(free_port()).split() if is_member else []
    return [measure_one(binary, words + more, command, requests) for command in ('get', 'set')]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.split('\n')[0])
    parser.add_argument('--before', required=True)
    parser.add_argument('--server', default=telemetry.ROOT + '/build/weft-server')
    parser.add_argument('--requests', type=int, default=160000)
    options = parser.parse_args()
    subprocess.run(['make', '-s', '-C', telemetry.ROOT, telemetry.PRELOAD, 'build/weft-bench'], check=True)
    before = [measure(options.before, is_member, [], options.requests) for is_member in (False, True)]
    for name, is_member, more in CASES:
        now = measure(options.server, is_member, more, options.requests)
        print('%-21s' % name, *('  %s %.1f -> %.1f (%+.2f %%)' % (command, old, new, (new / old - 1) * 100)
                                for command, old, new in zip(('GET', 'SET'), before[is_member], now)), flush=True)


if __name__ == '__main__':
    main()
