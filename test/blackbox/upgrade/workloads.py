"""Writes and settings that the upgrade tests share with test/released/record_upgrade.py."""
import collections
import json
import threading
import time

import resp
from cluster import direct_members
from harness import equal, wait_until
from releases import end
from server import free_port

DURABLE = ['--appendonly', 'yes', '--appendfsync', 'always']
CAUSAL = ['--consistency', 'causal']
SMALL_CACHE = ['--maxmemory', '8mb', '--maxmemory-policy', 'allkeys-lru']


class Load:
    """A client for each node, which pushes numbered items, counts them, and reads its own writes. It connects again
    when it is closed, and never repeats an item. Its items start with `prefix`."""

    def __init__(self, nodes, connect=lambda s: s.conn(), prefix=b''):
        self.nodes, self.connect, self.prefix, self.running = nodes, connect, prefix, True
        self.acknowledged = {node: [] for node in nodes}
        self.unknown, self.faults = set(), []
        self.threads = [threading.Thread(target=self._write, args=(node,)) for node in nodes]

    def _write_one(self, c, node, item):
        self.unknown.add(item)
        replies = c.pipeline([('MULTI',), ('RPUSH', 'items', item), ('INCR', 'count'), ('SET', node, item), ('EXEC',)])
        if replies[-1][0] == '-':
            self.unknown.discard(item)
            if not any(kind == '-' and b'LOADING' in text for kind, text in replies):
                self.faults.append(replies)
            return
        self.acknowledged[node].append(item)
        seen = c.call('GET', node)
        if seen[0] != '-' and seen[1] != item:
            self.faults.append((item, seen))

    def _write(self, node):
        number = 0
        while self.running:
            try:
                with self.connect(self.nodes[node]) as c:
                    while self.running:
                        number += 1
                        self._write_one(c, node, b'%s%d:%d' % (self.prefix, node, number))
                        time.sleep(0.002)
            except (OSError, resp.ConnectionClosed):
                time.sleep(0.02)

    def wait(self, count=30):
        """Every node acknowledges so many more."""
        wanted = {node: len(items) + count for node, items in self.acknowledged.items()}
        wait_until(lambda: all(len(self.acknowledged[n]) >= wanted[n] for n in wanted), 60, 'every node takes writes')

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.running = False
        for thread in self.threads:
            thread.join()

    def dump(self):
        """One line of JSON for each node's acknowledged items, and one for all that were not refused."""
        return [json.dumps([item.decode() for item in items])
                for items in (*self.acknowledged.values(), sorted(self.unknown))]

    def resume(self, lines):
        """Takes over the dump() of an earlier load with another prefix, so that judge() checks its items too."""
        *acknowledged, unknown = ([item.encode() for item in json.loads(line)] for line in lines)
        self.acknowledged, self.unknown = dict(zip(self.nodes, acknowledged, strict=True)), set(unknown)
        return self

    def judge(self):
        def read(s):
            with self.connect(s) as c:
                return c('LRANGE', 'items', 0, -1), int(c('GET', 'count'))
        acknowledged = {item for items in self.acknowledged.values() for item in items}
        wait_until(lambda: len({repr(read(s)) for s in self.nodes.values()}) == 1, 60, 'all nodes have the same')
        items, count = read(self.nodes[1])
        equal(self.faults, [])
        equal(acknowledged - set(items), set(), 'lost')
        equal([item for item, times in collections.Counter(items).items() if times > 1], [], 'twice')
        equal(set(items) - self.unknown, set(), 'refused, and yet written')
        equal(count, len(items))
        print('    %d acknowledged, %d with an unknown outcome' % (len(acknowledged), len(self.unknown - acknowledged)))


def overfill(s, prefix):
    """Writes more than SMALL_CACHE holds. The pipelines are short, because waiting requests count as used memory."""
    with s.conn() as c:
        for first in range(0, 4000, 100):
            replies = c.pipeline([('SET', '%s:%d' % (prefix, n), 'x' * 2000) for n in range(first, first + 100)])
            equal({kind for kind, _ in replies}, {'+'}, repr(replies[-1]))


def archive_args(bucket):
    return ['--archive-url', 'file://' + bucket, '--archive-interval', '100ms']


def judge_archive(t, load, bucket):
    """Stops the cluster, and checks what a restore gives."""
    wait_until(lambda: any(s.info()['archive_state'] == 'shipping' for s in load.nodes.values()), 60, 'a writer')
    for s in sorted(load.nodes.values(), key=lambda s: s.info()['archive_state'] == 'shipping'):
        end(s)
    load.nodes = {1: t.start(archive_args(bucket) + ['--archive-read-only', 'yes'])}
    load.judge()
    load.nodes[1].stop()


def secured_members(t, size, *args, **how):
    """{node: server} with a password and TLS on their links. They have not been started."""
    import certificates     # here, because importing it creates them
    members, ports = direct_members(size), {node: free_port() for node in range(1, size + 1)}
    return {node: t.start(certificates.options(tls_cluster='yes', tls_port=str(port)) + [
        *members[node], '--requirepass', 'word', '--cluster-announce-port', port, *args], start=False, **how)
        for node, port in ports.items()}


def log_in(s):
    c = s.conn()
    c('AUTH', 'word')
    return c
