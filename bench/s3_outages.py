#!/usr/bin/python3
"""Clients' latency while the archive's S3 server (Ceph's gateway, on loopback) is killed and stopped.

    bench/s3_outages.py [--rounds 2] [--long]

A twin without an archive has the same load at the same time, so both share the machine with the gateway. Each second
gives one p99 for each server. Wanted: the server with the archive is not more than 10 % slower in significantly more
than half of the seconds, and never by half a second. The status is 1 if it is. Run it on a quiet machine.
"""
import argparse
import os
import statistics
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'test', 'support'))
import radosgw  # noqa: E402
import server as servers  # noqa: E402

RATE = 5000  # requests a second


def measure(rounds: int, is_long: bool) -> list[tuple[float, float]]:
    """p99 in microseconds of each second, with the archive and without."""
    gateway = radosgw.Gateway(durable=is_long)
    wal = ['--appendonly', 'yes']
    archive = ['--archive-url', gateway.bucket('outages'), '--archive-interval', '1s', '--archive-object-size', '1mb',
               '--archive-image-after', '2mb']
    with servers.Server(shards=1, args=wal + archive, env=gateway.env) as node, \
            servers.Server(shards=1, args=wal) as twin, \
            radosgw.load_on(node, RATE) as with_us, radosgw.load_on(twin, RATE) as without_us:
        radosgw.play_outages(gateway, [node, twin], rounds, is_long)
    return list(zip(with_us, without_us))


def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__.split('\n')[0])
    parser.add_argument('--rounds', type=int, default=2, help='times through all kinds of outage')
    parser.add_argument('--long', action='store_true', help='outages of up to 15 s, and all daemons are killed too')
    options = parser.parse_args()
    pairs = measure(options.rounds, options.long)
    for name, p99s_us in zip(('with the archive', 'without'), zip(*pairs)):
        print('p99 %-17s %8.0f us in the median second, %8.0f in the worst' % (
            name, statistics.median(p99s_us), max(p99s_us)))
    worse = sum(with_us > 1.1 * without_us for with_us, without_us in pairs)
    print('more than 10 %% above the twin in %d of %d seconds' % (worse, len(pairs)))
    # Two equal servers differ by more than that in many seconds: allow half of them, and three standard deviations.
    is_slower = worse >= min(len(pairs), len(pairs) / 2 + 1.5 * len(pairs) ** 0.5)
    return is_slower or any(with_us > without_us + 500000 for with_us, without_us in pairs)


if __name__ == '__main__':
    sys.exit(main())
