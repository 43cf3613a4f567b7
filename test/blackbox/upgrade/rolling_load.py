"""Clients that write during a rolling upgrade, and the check that none of their writes was lost or repeated."""
import collections
import contextlib
import json
import threading
import time

import resp
from harness import equal, true, wait_until
from homes import insist

NOT_RUN = (b'LOADING', b'CLUSTERDOWN', b'TRYAGAIN')
COUNTERS = 16
DOCUMENTS = 'h:doc', 'doc1', 'doc2', 'doc3'
TICKET = ('INCR', b'h:ticket')


def writes_of(node, number):
    item, document = b'%d:%d' % (node, number), DOCUMENTS[number % len(DOCUMENTS)]
    return [('SET', item, item), ('INCR', b'n%d' % (number % COUNTERS)), ('RPUSH', 'h:list', item),
            ('JSON.ARRAPPEND', document, '$', b'"%s"' % item), ('BF.ADD', document + ':filter', item),
            ('HSET', b'indexed:' + item, 'node', node), TICKET]


def count_indexed(server):
    """-1 after an error."""
    with server.conn() as c:
        kind, reply = c.call('FT.SEARCH', 'index', '*', 'LIMIT', 0, 0)
    return -1 if kind == '-' else reply[0][1]


class Load:
    """A client for each node. It sets new keys, increments counters, and adds to documents, filters and a search index,
    which most often lie on other nodes. It also pushes to a list and draws tickets, which are home keys if `has_home`.
    It connects again when it is closed, and never repeats a write."""

    def __init__(self, nodes, has_home=True):
        self.nodes, self.has_home, self.is_running = nodes, has_home, True
        self.acknowledged = {node: [] for node in nodes}
        self.unknown, self.faults = [], []
        self.tickets, self.highest, self.lock = [], 0, threading.Lock()
        self.threads = [threading.Thread(target=self._run, args=(node,)) for node in nodes]

    def _write(self, c, node, words):
        highest = self.highest
        try:
            kind, text = c.call(*words)
        except (OSError, resp.ConnectionClosed):
            self.unknown.append(words)
            raise
        if kind != '-':
            self.acknowledged[node].append(words)
            if words == TICKET:
                with self.lock:
                    self.tickets.append((text, highest))
                    self.highest = max(self.highest, text)
        elif text.startswith(b'UNCERTAIN'):
            self.unknown.append(words)
        elif not text.startswith(NOT_RUN):
            self.faults.append((words, text))

    def _run(self, node):
        number = 0
        while self.is_running:
            time.sleep(0.02)
            with contextlib.suppress(OSError, resp.ConnectionClosed), self.nodes[node].conn() as c:
                while self.is_running:
                    number += 1
                    for words in writes_of(node, number):
                        self._write(c, node, words)
                    time.sleep(0.005)

    def wait(self):
        """Until every node has acknowledged more writes of each kind, and its searches find those of all nodes."""
        def goes_on(node):
            writes = self.acknowledged[node][before[node]:]
            counts = collections.Counter((words[0], words == TICKET) for words in writes)
            return len(counts) == len(writes_of(node, 0)) and min(counts.values()) >= 20
        before = {node: len(writes) for node, writes in self.acknowledged.items()}
        wait_until(lambda: all(map(goes_on, self.nodes)), 60, 'every node takes writes')
        least = sum(words[0] == 'HSET' for writes in self.acknowledged.values() for words in list(writes))
        wait_until(lambda: all(count_indexed(s) >= least for s in self.nodes.values()), 60, 'searches find them', 0.05)

    def __enter__(self):
        for key in DOCUMENTS:
            insist(self.nodes[1], 'JSON.SET', key, '$', '[]')
        equal(insist(self.nodes[1], 'FT.CREATE', 'index', 'PREFIX', 1, 'indexed:', 'SCHEMA', 'node', 'TAG'), b'OK')
        wait_until(lambda: all(insist(s, 'EXISTS', key) for s in self.nodes.values() for key in DOCUMENTS), 60,
                   'all nodes have the documents')
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.is_running = False
        for thread in self.threads:
            thread.join()

    def problems(self, server):
        """What is wrong with the data that a client of this server sees."""
        acknowledged = collections.Counter(words for writes in self.acknowledged.values() for words in writes)
        possible = acknowledged + collections.Counter(self.unknown)
        found = collections.Counter(('RPUSH', 'h:list', item) for item in insist(server, 'LRANGE', 'h:list', 0, -1))
        found.update(('JSON.ARRAPPEND', key, '$', json.dumps(item).encode())
                     for key in DOCUMENTS for item in json.loads(insist(server, 'JSON.GET', key) or '[]'))
        asked = [words for words in possible if words[0] in ('SET', 'INCR')]
        added = [words for words in possible if words[0] == 'BF.ADD']
        hashes = [words for words in possible if words[0] == 'HSET']
        with server.conn() as c:
            for words, reply in zip(hashes, c.pipeline([('HEXISTS', *words[1:3]) for words in hashes])):
                found[words] = int(reply == (':', 1))
            for words, reply in zip(added, c.pipeline([('BF.EXISTS', *words[1:]) for words in added])):
                found[words] = int(reply == (':', 1))
            for words, (kind, value) in zip(asked, c.pipeline([('GET', words[1]) for words in asked])):
                if kind != '-':
                    found[words] = int(value or 0) if words[0] == 'INCR' else int(value == words[2])
        unindexed = sum(found[words] for words in hashes) - count_indexed(server)
        return ([('missing from the index', unindexed)] * bool(unindexed) +
                [('lost', words) for words in acknowledged - found] +
                [('refused or run twice', words) for words in found - possible])

    def tickets_of_two_homes(self):
        """Tickets that were drawn twice, or after a higher one had been acknowledged."""
        counts = collections.Counter(ticket for ticket, _ in self.tickets)
        return {ticket for ticket, highest_before in self.tickets if counts[ticket] > 1 or ticket <= highest_before}

    def judge(self, servers):
        equal(self.faults, [])
        true(self.tickets, 'tickets were drawn')
        if self.has_home:
            equal(self.tickets_of_two_homes(), set())
        for server in servers:
            with contextlib.suppress(AssertionError):
                wait_until(lambda server=server: not self.problems(server), 30, 'replication has caught up', 0.1)
            equal(self.problems(server), [])
        print('    %d acknowledged, %d with an unknown outcome' % (
            sum(map(len, self.acknowledged.values())), len(self.unknown)))
