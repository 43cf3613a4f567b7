#!/usr/bin/env python3
"""The cost of commands that run in one piece (docs/reference/blocking.md): the longest wait of another client of the
same shard.

    bench/blocking.py [--elements 1000000] [--rounds 3]

Each command runs on a new collection, with and without a WAL. The table has the least of the rounds, in ms.
"""
import argparse
import select
import socket
import time

from servers import Server, weft_spec

KEY = 'KEY'  # stands for the collection's name
COMMANDS = [('list', 'SORT KEY ALPHA STORE to'), ('list', 'SORT KEY ALPHA LIMIT 0 10'), ('list', 'LPOP KEY {half}'),
            ('set', 'SUNIONSTORE to KEY'), ('set', 'SPOP KEY {half}'), ('zset', 'ZUNIONSTORE to 1 KEY'),
            ('zset', 'ZRANGESTORE to KEY 0 -1'), ('zset', 'ZPOPMIN KEY {half}'),
            ('zset', 'ZREMRANGEBYRANK KEY 0 {half}'), ('hash', 'COPY KEY to'), ('hash', 'RENAME KEY to')]


def longest_wait_ms(server: Server, line: str) -> float:
    """PINGs until the command's reply begins."""
    address = ('127.0.0.1', server.port)
    longest = 0.0
    with socket.create_connection(address) as asker, socket.create_connection(address) as pinger:
        asker.sendall(line.encode() + b'\r\n')
        while not select.select([asker], [], [], 0)[0] or not longest:
            began = time.perf_counter()
            pinger.sendall(b'PING\r\n')
            pinger.recv(16)
            longest = max(longest, time.perf_counter() - began)
        if asker.recv(1) == b'-':
            raise SystemExit('%s: %s' % (line, asker.recv(200).decode()))
    return longest * 1000


def measure(server: Server, kind: str, line: str, elements: int) -> float:
    server.ask('FLUSHALL')
    server.load('--preload=' + kind, '--keys', 1, '--elements', elements, '--value-size', 16, '--requests', 0)
    key = server.ask('RANDOMKEY').split('\r\n')[1]
    return longest_wait_ms(server, line.replace(KEY, key).format(half=elements // 2))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.split('\n')[0])
    parser.add_argument('--elements', type=int, default=1000000)
    parser.add_argument('--rounds', type=int, default=3)
    options = parser.parse_args()
    with Server(weft_spec()) as plain, Server(weft_spec('logged', 1, '--appendonly', 'yes')) as logged:
        print('| command | of a | without a WAL | with one |\n| --- | --- | ---: | ---: |')
        for kind, line in COMMANDS:
            waits = [min(measure(server, kind, line, options.elements) for _ in range(options.rounds))
                     for server in (plain, logged)]
            print('| `%s` | %s | %.0f | %.0f |' % (line, kind, waits[0], waits[1]), flush=True)


if __name__ == '__main__':
    main()
