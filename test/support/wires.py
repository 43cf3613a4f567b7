#!/usr/bin/python3
"""Nodes of a cluster as if on machines of their own: each in a network namespace, and wires between them that delay,
lose and cut single packets. So links meet what they meet outside: packets that are sent again, connections that hang.

    if wires.enter():                         # the program has begun anew, where it may make namespaces
        net = Wires({1: 7101, 2: 7102})       # as relay.Network, with
        net.loss = 0.01                       # ... of the packets

    test node ── client1 ═ client ── node 1 ── wire ═ wire1 ── relay ── wire2 ═ wire ── node 2 ── client ═ client2 …

Clients have a way of their own to each node, which nothing disturbs. The relay is a process; it takes packets as the
kernel hands them over, with what is left to do for their checksums and segments. All ends with the program. By hand:
`test/support/wires.py` tells whether this machine allows it."""
import collections
import mmap
import os
import random
import select
import signal
import socket
import subprocess
import sys
import time

ENTERED = 'WEFT_WIRES'
NODES_MAX = 32
SOL_PACKET, PACKET_VNET_HDR, VNET_HDR_BYTES = 263, 15, 10
ETH_P_ALL = 3
BROADCAST = b'\xff' * 6


def enter():
    """False: this machine does not allow it, and nothing has happened."""
    if ENTERED not in os.environ:
        for words in ['unshare', '--net'], ['unshare', '--user', '--map-root-user', '--net']:
            try:
                tried = subprocess.run([*words, sys.executable, os.path.abspath(__file__), 'try'], timeout=20,
                                       stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            except (OSError, subprocess.TimeoutExpired):
                continue
            if tried.returncode == 0:
                os.environ[ENTERED] = 'yes'
                os.execvp(words[0], [*words, sys.executable, *sys.argv])
        os.environ[ENTERED] = 'no'
    if os.environ[ENTERED] == 'yes':
        run('ip link set lo up')
    return os.environ[ENTERED] == 'yes'


def run(commands, prefix=()):
    subprocess.run([*prefix, 'sh', '-ec', commands], check=True)


class Wires:
    def __init__(self, links):
        self._links = links
        self._spaces = {}
        for node in links:
            self._make(node)
        # Numbers that the relay looks at: delay, loss, and which way is cut.
        self._told = memoryview(mmap.mmap(-1, 8 * (2 + NODES_MAX * NODES_MAX))).cast('d')
        self._relay = os.fork()
        if self._relay == 0:
            try:
                signal.signal(signal.SIGINT, signal.SIG_DFL)
                _Relay(links, self._told).run()
            finally:
                os._exit(1)

    def _make(self, node):
        space = subprocess.Popen(['unshare', '--net', 'sh', '-c', 'echo; exec cat'], stdin=subprocess.PIPE,
                                 stdout=subprocess.PIPE)
        space.stdout.readline()     # now it is there
        self._spaces[node] = space
        run('''ip link add wire{0} type veth peer name wire netns {1}
               ip link add client{0} type veth peer name client netns {1}
               ip address add 10.8.{0}.1/24 dev client{0}
               ip link set client{0} up
               ip link set wire{0} up'''.format(node, space.pid))
        run('''ip link set lo up
               ip link set wire address {1}
               ip address add 10.9.0.{0}/24 dev wire
               ip address add 10.8.{0}.2/24 dev client
               ip link set wire up
               ip link set client up'''.format(node, hardware(node).hex(':')), self._prefix(node))

    def _prefix(self, node):
        return ['nsenter', '--net=/proc/%d/ns/net' % self._spaces[node].pid]

    def place(self, node):
        """Where its server runs: words for server.Server."""
        return {'prefix': self._prefix(node), 'host': '10.8.%d.2' % node}

    def address(self, node):
        return '10.9.0.%d:%d' % (node, self._links[node])

    def port(self, node):
        return self._links[node]

    @property
    def delay_s(self):
        return self._told[0]

    @delay_s.setter
    def delay_s(self, seconds):
        self._told[0] = seconds

    @property
    def loss(self):
        return self._told[1]

    @loss.setter
    def loss(self, share):
        self._told[1] = share

    def cut(self, a, b, both=True):
        self._told[way(a, b)] = 1
        if both:
            self._told[way(b, a)] = 1

    def isolate(self, node):
        for other in self._links:
            if other != node:
                self.cut(node, other)

    def heal(self):
        for a in self._links:
            for b in self._links:
                self._told[way(a, b)] = 0

    def close(self):
        os.kill(self._relay, signal.SIGKILL)
        os.waitpid(self._relay, 0)
        for node, space in self._spaces.items():
            run('ip link delete wire%d; ip link delete client%d' % (node, node))
            space.stdin.close()
            space.wait()


def way(a, b):
    return 2 + a * NODES_MAX + b


def hardware(node):
    """Its address."""
    return bytes([2, 0, 0, 0, 0, node])


class _Relay:
    def __init__(self, nodes, told):
        self.told = told
        self.parent = os.getppid()
        self.random = random.Random(1)
        self.waiting = collections.deque()      # (due, to, bytes)
        self.sockets = {}
        for node in nodes:
            s = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL))
            s.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
            s.bind(('wire%d' % node, 0))
            s.setblocking(False)
            self.sockets[node] = s

    def run(self):
        while os.getppid() == self.parent:
            wait = max(0, self.waiting[0][0] - time.monotonic()) if self.waiting else 0.2
            ready = select.select(list(self.sockets.values()), [], [], wait)[0]
            for node, s in self.sockets.items():
                if s in ready:
                    self.take(node, s)
            now = time.monotonic()
            while self.waiting and self.waiting[0][0] <= now:
                _, to, packet = self.waiting.popleft()
                try:
                    self.sockets[to].send(packet)
                except OSError:
                    pass        # its queue is full, or it is gone: the packet is lost

    def take(self, source, s):
        for _ in range(64):
            try:
                packet = s.recv(1 << 17)
            except OSError:
                return
            target = packet[VNET_HDR_BYTES:VNET_HDR_BYTES + 6]
            for to in self.sockets:
                if to == source or target not in (hardware(to), BROADCAST):
                    continue
                if self.told[way(source, to)] or self.random.random() < self.told[1]:
                    continue
                self.waiting.append((time.monotonic() + self.told[0], to, packet))


LISTEN = """
import socket
s = socket.create_server(('', 7102))
print('up', flush=True)
c = s.accept()[0]
print(sum(iter(lambda: len(c.recv(99999)), 0)))"""
SEND = "import socket; socket.create_connection(('10.9.0.2', 7102), 5).sendall(bytes(1000000))"


def try_out():
    """One node sends 1 MB to another."""
    run('ip link set lo up')
    wires = Wires({1: 7101, 2: 7102})
    listener = subprocess.Popen([*wires.place(2)['prefix'], sys.executable, '-c', LISTEN], stdout=subprocess.PIPE)
    listener.stdout.readline()
    subprocess.run([*wires.place(1)['prefix'], sys.executable, '-c', SEND], check=True)
    got = listener.stdout.readline()
    wires.close()
    return got == b'1000000\n'


if __name__ == '__main__':
    if sys.argv[1:] == ['try']:
        sys.exit(not try_out())
    print('Nodes can have namespaces of their own' if enter() else 'This machine allows no namespaces')
