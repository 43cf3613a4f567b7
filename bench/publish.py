#!/usr/bin/env python3
"""What a delivery costs: a message to many subscribers, one message at a time, server CPU by the scheduler's clock.

    bench/publish.py [--peers redis,valkey] [--subscribers 100] [--messages 2000] [--rounds 5] [--shards 1]

Rounds of all servers are interleaved, the median counts. The last line is weft's median divided by the best peer's.
"""
import argparse
import glob
import select
import socket
import statistics

from servers import Server, find_peers, weft_spec

CHANNEL, TEXT = b'news', b'm' * 64


def cpu_us(pid):
    """Of all threads, the kernel's work for them included."""
    total = 0
    for path in glob.glob('/proc/%d/task/*/schedstat' % pid):
        with open(path) as f:
            total += int(f.read().split()[0])
    return total / 1000


def command(*words):
    return b'*%d\r\n' % len(words) + b''.join(b'$%d\r\n%s\r\n' % (len(w), w) for w in words)


class Crowd:
    """Subscribers of one server and a publisher."""

    def __init__(self, server, count):
        self.server = server
        self.poll = select.epoll()
        self.readers = {}
        for _ in range(count):
            s = self.connect()
            s.sendall(command(b'SUBSCRIBE', CHANNEL))
            s.recv(1000)
            self.readers[s.fileno()] = s
            self.poll.register(s.fileno(), select.EPOLLIN)
        self.writer = self.connect()
        self.message = len(command(b'message', CHANNEL, TEXT))

    def connect(self):
        s = socket.create_connection(('127.0.0.1', self.server.port), timeout=30)
        s.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return s

    def publish(self, messages):
        """CPU for each delivery, in microseconds."""
        request, count = command(b'PUBLISH', CHANNEL, TEXT), len(self.readers)
        before = cpu_us(self.server.pid)
        for _ in range(messages):
            self.writer.sendall(request)
            if self.writer.recv(100) != b':%d\r\n' % count:
                raise SystemExit('%s: not everybody was counted' % self.server.name)
            left = count * self.message
            while left:
                for fd, _ in self.poll.poll():
                    left -= len(self.readers[fd].recv(65536))
        return (cpu_us(self.server.pid) - before) / messages / count


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--peers', default='redis,valkey')
    parser.add_argument('--subscribers', type=int, default=100)
    parser.add_argument('--messages', type=int, default=2000)
    parser.add_argument('--rounds', type=int, default=5)
    parser.add_argument('--shards', type=int, default=1)
    options = parser.parse_args()
    servers = [Server(spec) for spec in [weft_spec('weft', options.shards)] + find_peers(options.peers.split(','))]
    try:
        crowds = [Crowd(server, options.subscribers) for server in servers]
        figures = {server.name: [] for server in servers}
        for _ in range(options.rounds):
            for crowd in crowds:
                figures[crowd.server.name].append(crowd.publish(options.messages))
    finally:
        for server in servers:
            server.stop()
    medians = {name: statistics.median(values) for name, values in figures.items()}
    for name, values in figures.items():
        print('%-10s %6.2f us a delivery   (%s)' % (name, medians[name], ' '.join('%.2f' % v for v in sorted(values))))
    peers = [median for name, median in medians.items() if name != 'weft']
    if peers:
        print('weft / best peer: %.2f' % (medians['weft'] / min(peers)))


if __name__ == '__main__':
    main()
