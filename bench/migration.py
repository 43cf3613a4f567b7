#!/usr/bin/env python3
"""What following a Redis costs a replica, beside Redis and Valkey: its CPU time, medians.

    bench/migration.py [--peers redis] [--keys 1000000] [--rounds 3]

copy     of all keys (64 bytes each) into a replica that is empty, and into one that has a key
stream   as many SETs of random ones, which have piled up at the master while the replica was stopped
"""
import argparse
import re
import statistics
import time

from servers import LOAD_CORE, Server, find_peers, weft_spec


def field(server, name):
    return re.search(name + r':(\w+)', server.ask('INFO', 'replication')).group(1)


def cpu_until(replica, is_done):
    began = replica.cpu_ns()
    while not is_done():
        time.sleep(0.02)
    return replica.cpu_ns() - began


def copy(master, replica):
    replica.ask('REPLICAOF', '127.0.0.1', str(master.port))
    return cpu_until(replica, lambda: field(replica, 'master_link_status') == 'up')


def stream(master, replica, load):
    while 'state=online' not in master.ask('INFO', 'replication'):
        time.sleep(0.02)
    replica.pause()
    master.load(*load)
    offset = int(field(master, 'master_repl_offset'))
    replica.resume()
    return cpu_until(replica, lambda: int(field(replica, 'slave_repl_offset')) >= offset)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--peers', default='redis')
    parser.add_argument('--keys', type=int, default=1000000)
    parser.add_argument('--rounds', type=int, default=3)
    options = parser.parse_args()
    source = find_peers(['redis'])[0]
    source.cores = LOAD_CORE
    source.args = ['--repl-diskless-sync-delay', '0', '--client-output-buffer-limit', 'replica 0 0 0']
    load = ['--mix', 'set:1', '--keys', options.keys, '--value-size', 64, '--pipeline', 64, '--requests', options.keys]
    with Server(source) as master:
        master.load(*load, '--preload')
        for spec in [weft_spec()] + find_peers(filter(None, options.peers.split(','))):
            rounds = []
            for _ in range(options.rounds):
                with Server(spec) as replica:
                    replica.ask('SET', 'own', 'key')
                    with_keys = copy(master, replica)
                with Server(spec) as replica:
                    rounds.append((copy(master, replica), with_keys, stream(master, replica, load)))
            print('%-8s copy %.0f ns a key, %.0f if it has data; stream %.0f ns a SET' % (
                spec.name, *(statistics.median(figures) / options.keys for figures in zip(*rounds))), flush=True)


if __name__ == '__main__':
    main()
