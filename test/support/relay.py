"""A network between nodes of a cluster: every link goes through a relay, which can delay it, cut it, or let it hang.

    net = Network({1: 7101, 2: 7102, 3: 7103})  # nodes, and where they listen
    net.address(2)               # where the others reach node 2
    net.cut(1, 2)                # both ways: nothing passes, and connections seem to live
    net.heal()
    net.delay_s = 0.05           # each way
    net.delays[1, 2] = 0.08      # ... or of one way
    net.rates[1, 2] = 1e6        # bytes a second
    net.damage = 0.01            # of what passes is changed

Who has connected is read from its greeting (src/cluster/link/link.c): the relay is no part of the protocol."""
import collections
import contextlib
import random
import select
import socket
import struct
import threading
import time

HEAD = 13 + 2 + 2  # of the greeting: message head, version, node


class _Way:
    """One direction of a connection."""

    def __init__(self, source, target, name):
        self.source, self.target = source, target
        self.name = name        # (from, to)
        self.waiting = collections.deque()  # (due, bytes)
        self.reads_at = 0       # a slow one takes nothing until then


class Network:
    def __init__(self, links, next_port=lambda: 0):
        self.delay_s = self.damage = 0
        self._random = random.Random(1)
        self.cuts = set()
        self.rates, self.delays = {}, {}
        self.bytes = {}  # (from, to): passed
        self._connections = {}  # by the socket that was accepted: (from, to)
        self._unaware = {}  # likewise: the node whose end stays open
        self._left_open = []
        self._targets = links
        self._listeners = {}
        for node in links:
            listener = socket.socket()
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.bind(('127.0.0.1', next_port()))
            listener.listen(64)
            self._listeners[node] = listener
        self._running = True
        for node in self._listeners:
            threading.Thread(target=self._accept, args=(node,), daemon=True).start()

    def address(self, node):
        return '127.0.0.1:%d' % self.port(node)

    def port(self, node):
        return self._listeners[node].getsockname()[1]

    def place(self, node):
        """Where its server runs: words for server.Server."""
        return {}

    def cut(self, a, b, both=True):
        self.cuts |= {(a, b), (b, a)} if both else {(a, b)}

    def delay_between(self, sites, seconds):
        """`sites` has the site of each node. Links within one keep `delay_s`."""
        self.delays = {(a, b): seconds for a in sites for b in sites if sites[a] != sites[b]}

    def isolate(self, node):
        for other in self._listeners:
            if other != node:
                self.cut(node, other)

    def close_cut_links(self):
        """As after a long cut: their nodes see them end, and what was on its way is lost."""
        ended = [client for client, ends in list(self._connections.items()) if ends in self.cuts]
        for client in ended:
            with contextlib.suppress(OSError):  # it has just ended
                client.shutdown(socket.SHUT_RDWR)
        while any(client in self._connections for client in ended):
            time.sleep(0.002)

    def reset_one_end(self, node, other):
        """As a firewall that has forgotten their link: only `node` sees it end, and the other hears nothing more."""
        ended = [client for client, ends in list(self._connections.items()) if set(ends) == {node, other}]
        self._unaware.update(dict.fromkeys(ended, other))
        while any(client in self._connections for client in ended):
            time.sleep(0.002)

    def heal(self):
        self.cuts = set()

    def bytes_to(self, node):
        return sum(count for (_, target), count in list(self.bytes.items()) if target == node)

    def holds_bytes_of(self, node):
        """Is a connection of that node still open here? Then what it has sent may yet arrive."""
        return any(node in ends for ends in list(self._connections.values()))

    def close(self):
        self._running = False
        for s in self._left_open:
            s.close()
        for listener in self._listeners.values():
            with contextlib.suppress(OSError):
                listener.shutdown(socket.SHUT_RDWR)  # ends accept(), which would keep the port
            listener.close()

    def _accept(self, node):
        while self._running:
            try:
                client, _ = self._listeners[node].accept()
            except OSError:
                return
            threading.Thread(target=self._relay, args=(client, node), daemon=True).start()

    def _relay(self, client, node):
        head = b''
        server = None
        try:
            client.settimeout(5)
            while len(head) < HEAD:
                part = client.recv(HEAD - len(head))
                if not part:
                    return
                head += part
            source = head[-2] | head[-1] << 8
            self._connections[client] = source, node
            server = socket.create_connection(('127.0.0.1', self._targets[node]), 5)
            self._pass(client, server, source, node, head)
        except OSError:
            pass
        finally:
            ends = self._connections.pop(client, (0, 0))
            for end, s in zip(ends, (client, server)):
                if end == self._unaware.get(client):
                    self._left_open.append(s)
                elif s:
                    s.close()

    def _pass(self, client, server, source, node, head):
        for s in (client, server):
            s.setblocking(True)
            s.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        there, back = _Way(client, server, (source, node)), _Way(server, client, (node, source))
        there.waiting.append((self._due(there), head))
        while self._running and client not in self._unaware:
            wait = min(self._send_due(there), self._send_due(back))
            now = time.monotonic()
            wait = min([wait] + [way.reads_at - now for way in (there, back) if way.reads_at > now])
            taken = [way.source for way in (there, back) if len(way.waiting) < 5000 and way.reads_at <= now]
            ready = select.select(taken, [], [], wait)[0]
            for way in there, back:
                if way.source in ready:
                    data = way.source.recv(int(min(1 << 18, self.rates.get(way.name, float('inf')) / 20)))
                    if not data:
                        return
                    way.reads_at = time.monotonic() + len(data) / self.rates.get(way.name, float('inf'))
                    way.waiting.append((self._due(way), self._hurt(data)))

    def _due(self, way):
        return time.monotonic() + self.delays.get(way.name, self.delay_s)

    def _send_due(self, way):
        """What has arrived; returns how long the next may wait."""
        while way.waiting:
            wait = way.waiting[0][0] - time.monotonic()
            if way.name in self.cuts:
                return 0.02
            if wait > 0:
                return wait
            _, data = way.waiting.popleft()
            way.target.sendall(data)
            self.bytes[way.name] = self.bytes.get(way.name, 0) + len(data)
        return 0.2

    def _hurt(self, data):
        if self._random.random() >= self.damage:
            return data
        at = self._random.randrange(len(data))
        return data[:at] + bytes([data[at] ^ 1 << self._random.randrange(8)]) + data[at + 1:]


def crc32c(data):
    crc = 0xffffffff
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82f63b78 if crc & 1 else 0)
    return crc ^ 0xffffffff


def message(kind, body):
    """As in src/cluster/link/message.h."""
    head = struct.pack('<IBI', len(body), kind, crc32c(body))
    return head + struct.pack('<I', crc32c(head)) + body
