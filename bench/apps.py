#!/usr/bin/env python3
"""What an application gets: BullMQ's jobs per second, added and then done by one Node process, and the server's CPU for
each job.

    bench/apps.py [--peers redis] [--shards 1,2,4] [--jobs 10000] [--rounds 3]

Rounds of all servers are interleaved, the median counts. The server runs on one core, Node on another. Node is what
limits the jobs per second on most machines: then only the CPU tells the servers apart.
"""
import argparse
import json
import os
import statistics
import subprocess
import sys

from servers import LOAD_CORE, ROOT, Server, find_peers, weft_spec

sys.path.insert(0, os.path.join(ROOT, 'test', 'apps'))
import run as apps  # noqa: E402


def measure(server, jobs, modules):
    """Jobs per second added and done, and microseconds of the server's CPU for each."""
    before = server.cpu_s()
    program = ['node', os.path.join(ROOT, 'bench', 'bullmq.js'), str(server.port), str(jobs)]
    got = subprocess.run(['taskset', '-c', LOAD_CORE, *program], env=dict(os.environ, NODE_PATH=modules),
                         stdout=subprocess.PIPE, check=True)
    took = json.loads(got.stdout)
    return jobs / took['add_s'], jobs / took['work_s'], (server.cpu_s() - before) / jobs * 1e6


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--peers', default='redis')
    parser.add_argument('--shards', default='1,2,4')
    parser.add_argument('--jobs', type=int, default=10000)
    parser.add_argument('--rounds', type=int, default=3)
    options = parser.parse_args()
    modules = os.path.join(apps.install('bullmq'), 'node_modules')
    specs = [weft_spec('weft, %s shards' % n, int(n)) for n in options.shards.split(',')]
    servers = [Server(spec) for spec in specs + find_peers(options.peers.split(','))]
    try:
        figures = {server.name: [] for server in servers}
        for _ in range(options.rounds):
            for server in servers:
                figures[server.name].append(measure(server, options.jobs, modules))
    finally:
        for server in servers:
            server.stop()
    for name, rounds in figures.items():
        print('%-16s %6.0f jobs/s added %6.0f done %6.1f us of the server a job' % (
            name, *(statistics.median(column) for column in zip(*rounds))))


if __name__ == '__main__':
    main()
