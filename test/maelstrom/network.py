"""The network of a Maelstrom test: child processes that speak JSON lines, clients, and a network between them that
delays, reorders, loses and repeats messages, cuts clients off, and parts nodes from each other.

Everything runs in one thread on real time; chance comes from one seeded generator. A client has one request under way.
If no answer has come within the timeout its outcome is unknown, and the client is replaced by one with a new name, as
Jepsen does; answers to the old one are thrown away. A timeout waits up to `grace_s` longer while the node itself has
the request, so that the faults decide which outcomes are unknown, and a slow machine does not.
"""
import collections
import concurrent.futures
import heapq
import json
import os
import random
import selectors
import subprocess
import time

# Maelstrom's errors which say that nothing was done, and never will be.
DEFINITE = {1, 10, 11, 12, 14, 20, 21, 22, 30}
INIT_TIMEOUT_S = 60
END_TIMEOUT_S = 60
LINE_MAX = 1 << 22


class NodeDied(Exception):
    pass


class Faults:
    """Chances of a message. latency_ms: the longest usual delay. Maelstrom itself repeats nothing; TCP below could."""

    def __init__(self, latency_ms=4.0, loss=0.01, repeat=0.02, tail=0.02, cuts=True):
        self.latency_ms, self.loss, self.repeat, self.tail, self.cuts = latency_ms, loss, repeat, tail, cuts

    @classmethod
    def none(cls):
        return cls(latency_ms=0.5, loss=0, repeat=0, tail=0, cuts=False)


class Client:
    def __init__(self, name, process, node):
        self.name, self.process, self.node = name, process, node
        self.next_msg_id = 0
        self.waiting = None  # (msg_id, what to call with the body of the answer, or None when none came)
        self.delivered = self.answered = 0  # the last msg_id that its node has got, and has answered


class Node:
    """A child process; `take` gets each of its messages."""

    def __init__(self, command, log, selector, take):
        self.child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, bufsize=0)
        self.selector, self.take = selector, take
        # Neither side may block: two full pipes would wait for each other for ever.
        for pipe in (self.child.stdin, self.child.stdout):
            os.set_blocking(pipe.fileno(), False)
        selector.register(self.child.stdout, selectors.EVENT_READ, self.read)
        self.unread, self.unwritten = b'', b''

    def read(self):
        data = self.child.stdout.read(1 << 16)
        if not data:
            raise NodeDied('the node has closed its output; status %s' % self.child.poll())
        lines = (self.unread + data).split(b'\n')
        self.unread = lines.pop()
        if len(self.unread) > LINE_MAX:
            raise NodeDied('the node writes a line without end')
        for line in lines:
            message = json.loads(line)  # what is no JSON is the node's fault
            for field, kind in (('src', str), ('dest', str), ('body', dict)):
                if not isinstance(message[field], kind):
                    raise NodeDied('the node wrote a malformed message: %r' % message)
            self.take(message)

    def write_line(self, line):
        was_empty = not self.unwritten
        self.unwritten += line + b'\n'
        if was_empty:
            self.selector.register(self.child.stdin, selectors.EVENT_WRITE, self.write)
            self.write()

    def write(self):
        try:
            self.unwritten = self.unwritten[os.write(self.child.stdin.fileno(), self.unwritten):]
        except BlockingIOError:
            return
        except BrokenPipeError:
            raise NodeDied('the node reads no more; status %s' % self.child.poll())
        if not self.unwritten:
            self.selector.unregister(self.child.stdin)

    def end(self):
        """Ends the input; returns the exit status (None: it had to be killed)."""
        try:
            self.child.communicate(timeout=END_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self.child.kill()
            self.child.wait()
            return None
        return self.child.returncode


class Network:
    def __init__(self, command, seed, faults, log_path, node_count=1):
        self.random = random.Random(seed)
        self.faults, self.node_faults = faults, Faults.none()  # of clients' messages; of those between nodes
        self.parted = set()  # (from, to): nodes between which nothing passes
        self.counts = collections.Counter()
        self.timers, self.sequence = [], 0
        self.clients, self.client_count = {}, 0
        self.cut = set()
        self.grace_s = 0
        self.log = open(log_path, 'ab')
        self.selector = selectors.DefaultSelector()
        self.nodes = {'n%d' % (i + 1): Node(command, self.log, self.selector, self.take) for i in range(node_count)}

    # ---- time ----

    def after(self, seconds, call):
        self.sequence += 1
        heapq.heappush(self.timers, (time.monotonic() + seconds, self.sequence, call))

    def turn(self, until):
        """Does what is due, and waits for more, not longer than `until`."""
        now = time.monotonic()
        wake = min(until, self.timers[0][0]) if self.timers else until
        while self.timers and self.timers[0][0] <= now:
            heapq.heappop(self.timers)[2]()
        # What was due may have been what the caller waits for: then this only looks.
        for key, _ in self.selector.select(max(0, wake - now)):
            key.data()

    def run(self, seconds, done=lambda: False):
        until = time.monotonic() + seconds
        while time.monotonic() < until and not done():
            self.turn(until)

    # ---- messages ----

    def take(self, message):
        """What a node has said."""
        self.counts['links ended'] += 'end' in message['body']
        if message['dest'] not in self.nodes:
            if client := self.clients.get(message['dest']):
                client.answered = max(client.answered, message['body'].get('in_reply_to', 0))
            self.carry(message, self.to_client, self.faults)
        elif (message['src'], message['dest']) in self.parted:
            self.counts['parted'] += 1
        else:
            self.carry(message, self.to_node, self.node_faults)

    def to_node(self, message):
        if client := self.clients.get(message['src']):
            client.delivered = max(client.delivered, message['body']['msg_id'])
        self.nodes[message['dest']].write_line(json.dumps(message).encode())

    def to_client(self, message):
        client = self.clients.get(message['dest'])
        body = message['body']
        if client and client.waiting and client.waiting[0] == body.get('in_reply_to'):
            call = client.waiting[1]
            client.waiting = None
            call(body)
        else:
            self.counts['late'] += 1

    def carry(self, message, deliver, f):
        """Takes a message from one side to the other, or does not, by the faults `f`."""
        self.counts['messages'] += 1
        if message['src'] in self.cut or message['dest'] in self.cut:
            self.counts['cut'] += 1
            return
        if self.random.random() < f.loss:
            self.counts['lost'] += 1
            return
        copies = 1
        if self.random.random() < f.repeat:
            copies = 2
            self.counts['repeated'] += 1
        for _ in range(copies):
            delay = self.random.random() * f.latency_ms / 1000
            if self.random.random() < f.tail:
                delay *= 20
                self.counts['slow'] += 1
            self.after(delay, lambda: deliver(message))

    # ---- clients ----

    def client(self, process, node='n1'):
        self.client_count += 1
        client = Client('c%d' % self.client_count, process, node)
        self.clients[client.name] = client
        return client

    def drop(self, client):
        self.clients.pop(client.name, None)
        self.cut.discard(client.name)

    def request(self, client, body, timeout_s, call):
        """Sends it; `call` gets the answer's body, or None."""
        client.next_msg_id += 1
        msg_id = client.next_msg_id
        assert client.waiting is None
        client.waiting = (msg_id, call)
        message = {'src': client.name, 'dest': client.node, 'body': dict(body, msg_id=msg_id)}
        self.carry(message, self.to_node, self.faults)
        self.after(timeout_s, lambda: self.time_out(client, msg_id, self.grace_s))

    def time_out(self, client, msg_id, grace_s):
        if grace_s > 0 and client.answered < msg_id == client.delivered:
            self.after(0.1, lambda: self.time_out(client, msg_id, grace_s - 0.1))
        elif client.waiting and client.waiting[0] == msg_id:
            call = client.waiting[1]
            client.waiting = None
            self.counts['timeouts'] += 1
            call(None)

    def ask(self, body, timeout_s=INIT_TIMEOUT_S):
        """One request over a perfect network, waited for. None: no answer."""
        answers = []
        client, faults, self.faults = self.client(-1), self.faults, Faults.none()
        self.request(client, body, timeout_s, answers.append)
        self.run(timeout_s + 1, lambda: answers)
        self.drop(client)
        self.faults = faults
        return answers[0] if answers else None

    def init(self):
        return self.ask({'type': 'init', 'node_id': 'n1', 'node_ids': ['n1']})

    # ---- cuts ----

    def begin_cuts(self, every_s=0.4, for_s=0.12):
        """Now and then half of the clients cannot reach the node, or hear nothing from it."""
        if not self.faults.cuts:
            return
        names = sorted(self.clients)
        self.cut = set(self.random.sample(names, len(names) // 2))
        self.counts['cuts'] += 1
        self.after(for_s, self.cut.clear)
        self.after(every_s * (0.5 + self.random.random()), self.begin_cuts)

    def heal(self):
        self.faults = Faults.none()
        self.cut.clear()

    def close(self):
        """Ends all nodes; returns an exit status that is not 0, if one of them has such."""
        self.selector.close()
        with concurrent.futures.ThreadPoolExecutor(len(self.nodes)) as pool:
            status = next((s for s in list(pool.map(Node.end, self.nodes.values())) if s != 0), 0)
        self.log.close()
        return status
