#!/usr/bin/env python3
"""What queues cost: server CPU for a stream's entry, added and read by a group, and for an LPUSH that wakes a BLPOP.

    bench/queues.py [--peers redis,valkey] [--rounds 5] [--shards 1] [add] [group] [wake]

add      XADD with MAXLEN ~ 10000, 64 bytes; 50 connections, 16 in flight each
group    XREADGROUP COUNT 1, likewise
wake     LPUSH and the BLPOP that gets it, one at a time

Rounds of all servers are interleaved, the median counts; behind it stands weft's divided by the best peer's.
"""
import argparse
import socket
import statistics

from publish import command, cpu_us
from servers import Server, find_peers, weft_spec

LOAD = ['--pipeline', 16, '--value-size', 64]
ENTRIES = 100000


def add(server):
    return server.slice(*LOAD, '--keys', 100, '--duration', 1, '--command',
                        'XADD s__key__ MAXLEN ~ 10000 * f __data__')['server_cpu_ns_per_request'] / 1000


def group(server):
    server.ask('DEL', 'queue')
    server.load(*LOAD, '--requests', ENTRIES, '--command', 'XADD queue * f __data__')
    server.ask('XGROUP', 'CREATE', 'queue', 'g', '0')
    run = server.load(*LOAD, '--requests', ENTRIES, '--command', 'XREADGROUP GROUP g c COUNT 1 STREAMS queue >')['run']
    return run['server_cpu_ns_per_request'] / 1000


def wake(server, times=3000):
    pusher, waiter = (socket.create_connection(('127.0.0.1', server.port), timeout=30) for _ in range(2))
    for s in (pusher, waiter):
        s.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    wait, push = command(b'BLPOP', b'list', b'0'), command(b'LPUSH', b'list', b'x' * 64)
    waiter.sendall(wait)
    before = cpu_us(server.pid)
    for _ in range(times):
        pusher.sendall(push)
        pusher.recv(100)
        waiter.recv(1000)
        waiter.sendall(wait)
    used = cpu_us(server.pid) - before
    pusher.close()
    waiter.close()
    return used / times


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--peers', default='redis,valkey')
    parser.add_argument('--rounds', type=int, default=5)
    parser.add_argument('--shards', type=int, default=1)
    parser.add_argument('names', nargs='*')
    options = parser.parse_args()
    servers = [Server(spec) for spec in [weft_spec('weft', options.shards)] + find_peers(options.peers.split(','))]
    measures = {'add': add, 'group': group, 'wake': wake}
    try:
        for name in options.names or measures:
            figures = {server.name: [] for server in servers}
            for _ in range(options.rounds):
                for server in servers:
                    figures[server.name].append(measures[name](server))
            medians = {who: statistics.median(values) for who, values in figures.items()}
            peers = [median for who, median in medians.items() if who != 'weft']
            print('%-6s %s%s' % (name, '   '.join('%s %.2f us' % pair for pair in medians.items()),
                                 '   weft / best peer: %.2f' % (medians['weft'] / min(peers)) if peers else ''),
                  flush=True)
    finally:
        for server in servers:
            server.stop()


if __name__ == '__main__':
    main()
