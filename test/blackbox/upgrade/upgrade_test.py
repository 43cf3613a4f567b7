#!/usr/bin/python3
"""Upgrades of a cluster of real 0.1.0 processes: rolling under load, and after a full stop with unequal disks.

    test/blackbox/upgrade/upgrade_test.py [--server PATH] [name ...]        make upgrade"""
import collections
import os
import subprocess
import sys
import tempfile
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import certificates  # noqa: E402
import resp  # noqa: E402
from cluster import Cluster, at_once, direct_members  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from old_member import check_forwarding, is_upgraded  # noqa: E402
from queries import run  # noqa: E402
from releases import begin, end, released_server, replace  # noqa: E402
from server import free_port  # noqa: E402

suite = Suite('upgrade')
DURABLE = ['--appendonly', 'yes', '--appendfsync', 'always']


def old_server():
    return released_server('0.1.0')


class Load:
    """A client for each node, which pushes numbered items, counts them, and reads its own writes. It connects again
    when it is closed, and never repeats an item."""

    def __init__(self, nodes, connect=lambda s: s.conn()):
        self.nodes, self.connect, self.running = nodes, connect, True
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
                        self._write_one(c, node, b'%d:%d' % (node, number))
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


def roll(t, args, order):
    with Cluster(t, 3, args, binary=old_server()) as cluster:
        with Load(cluster.nodes) as load:
            for node, binary in order:
                load.wait()
                replace(cluster.nodes[node], binary)
            wait_until(lambda: all(is_upgraded(cluster.info(n)) for n in cluster.nodes), 60, 'the upgrade ends')
            load.wait()
        load.judge()
        return load


@suite.test
def a_roll_loses_no_write_and_one_node_goes_back(t):
    new = t.options.server
    load = roll(t, DURABLE, [(1, new), (2, new), (2, old_server()), (3, new), (1, new), (2, new)])
    for s in load.nodes.values():
        s.kill()
    at_once(lambda s: begin(s, new), load.nodes.values())
    load.judge()


@suite.test
def a_cache_keeps_its_data_through_a_roll(t):
    roll(t, [], [(node, t.options.server) for node in (3, 2, 1)])


@suite.test
def a_causal_cluster_rolls(t):
    roll(t, DURABLE + ['--consistency', 'causal'], [(node, t.options.server) for node in (3, 2, 1)])


@suite.test
def a_full_cache_takes_writes_through_a_roll(t):
    def overfill(s):
        with s.conn() as c:
            replies = c.pipeline([('SET', '%d:%d' % (s.port, n), 'x' * 2000) for n in range(4000)])
            equal({kind for kind, _ in replies}, {'+'}, repr(replies[-1]))

    with Cluster(t, 2, ['--maxmemory', '8mb', '--maxmemory-policy', 'allkeys-lru'], binary=old_server()) as cluster:
        overfill(cluster.nodes[1])
        for node in 2, 1:
            replace(cluster.nodes[node], t.options.server)
            overfill(cluster.nodes[node])
        true(run(cluster.nodes[2], 'DBSIZE')[0] > 500, 'it has kept keys')


@suite.test
def the_archive_goes_on_after_a_roll(t):
    with tempfile.TemporaryDirectory() as bucket:
        archive = ['--archive-url', 'file://' + bucket, '--archive-interval', '100ms']
        load = roll(t, DURABLE + archive, [(node, t.options.server) for node in (3, 2, 1)])
        wait_until(lambda: any(s.info()['archive_state'] == 'shipping' for s in load.nodes.values()), 60, 'a writer')
        for s in sorted(load.nodes.values(), key=lambda s: s.info()['archive_state'] == 'shipping'):
            end(s)
        load.nodes = {1: t.start(archive + ['--archive-read-only', 'yes'])}
        load.judge()
        load.nodes[1].stop()


@suite.test
def a_roll_with_a_password_and_tls(t):
    members, ports = direct_members(2), {node: free_port() for node in (1, 2)}
    nodes = {node: t.start(certificates.options(tls_cluster='yes', tls_port=str(port)) + [
        *members[node], '--requirepass', 'word', '--cluster-announce-port', port],
        binary=old_server(), start=False) for node, port in ports.items()}

    def connect(s):
        c = s.conn()
        c('AUTH', 'word')
        return c
    at_once(lambda s: s.start(), nodes.values())
    with Load(nodes, connect) as load:
        for node in 2, 1:
            load.wait()
            replace(nodes[node], t.options.server)
        load.wait()
    load.judge()


@suite.test
def an_upgraded_node_serves_through_an_old_one(t):
    with Cluster(t, 2, binary=old_server()) as cluster:
        old, new = cluster.nodes[1], cluster.nodes[2]
        replace(new, t.options.server)
        check_forwarding(old, new, lambda: end(old))
        begin(old, t.options.server)


def stop_with_unequal_disks(t, args, stop):
    with Cluster(t, 3, args, binary=old_server()) as cluster:
        one, two, three = (cluster.nodes[node] for node in (1, 2, 3))
        run(one, 'RPUSH list a b c', 'SET counter 10', 'SET gone 1', 'SET dropped 1', 'HSET hash f 1 g 1', 'SET text a',
            'ZADD zset 1 m', 'SADD set a b', 'XADD stream 1-1 a b', 'PFADD visitors a', 'SET ttl 1')
        run(three, 'INCR counter', 'RPUSH list d')
        wait_until(lambda: run(two, 'LLEN list', 'EXISTS ttl') == [4, 1], 30, 'all have it')
        cluster.wait_equal()
        cluster.wait_stable()
        cluster.network.isolate(3)
        run(three, 'INCRBY counter 100', 'RPUSH list from-3', 'SET both older', 'DEL dropped', 'HINCRBY hash f 5',
            'HDEL hash g', 'APPEND text b', 'ZINCRBY zset 2 m', 'SREM set a', 'XADD stream 2-1 c d', 'PFADD visitors b',
            'PEXPIREAT ttl 4102444800000', 'SETBIT bits 9 1', 'SELECT 1', 'SET elsewhere 3')
        stop(three)
        run(one, 'INCRBY counter 1000', 'SET both newer', 'DEL gone', 'HINCRBY hash f 50', 'XADD stream 3-1 e f',
            'PFADD visitors c')
        wait_until(lambda: run(two, 'PFCOUNT visitors') == [2], 30, 'node 2 has it')
        wait_until(lambda: cluster.contents(1) == cluster.contents(2), 30, 'nodes 1 and 2 have the same')
        stop(one)
        run(two, 'INCRBY counter 10000', 'SADD set from-2')
        stop(two)
        cluster.network.close_cut_links()
        cluster.network.heal()
        at_once(lambda s: begin(s, t.options.server), cluster.nodes.values())
        cluster.wait_equal()
        equal(run(one, 'GET counter', 'LRANGE list 0 -1', 'GET both', 'EXISTS gone dropped', 'HGETALL hash', 'GET text',
                  'ZSCORE zset m', 'SMISMEMBER set a b from-2', 'XLEN stream', 'PFCOUNT visitors', 'PEXPIRETIME ttl',
                  'BITPOS bits 1', 'SELECT 1', 'GET elsewhere'),
              [b'11111', [b'a', b'b', b'c', b'd', b'from-3'], b'newer', 0, [b'f', b'56'], b'ab', b'3', [0, 1, 1], 3, 3,
               4102444800000, 9, b'OK', b'3'])


@suite.test
def a_crash_of_all_with_unequal_wals(t):
    stop_with_unequal_disks(t, DURABLE, lambda s: s.kill())


@suite.test
def a_stop_of_all_with_unequal_snapshots(t):
    stop_with_unequal_disks(t, ['--save', '3600 1'], end)


@suite.test
def an_export_is_the_way_back(t):
    with Cluster(t, 1, DURABLE, binary=old_server()) as cluster:
        s = cluster.nodes[1]
        run(s, 'RPUSH list old')
        replace(s, t.options.server)
        run(s, 'RPUSH list new')
        end(s)
        subprocess.run([s.binary, '--dir', s.dir, '--export', s.dir + '/back.rdb'], check=True, capture_output=True)
        os.rename(s.dir + '/weft-data', s.dir + '/aside')
        s.args += ['--import', s.dir + '/back.rdb']
        begin(s, old_server())
        equal(run(s, 'LRANGE list 0 -1'), [[b'old', b'new']])


if __name__ == '__main__':
    suite.main()
