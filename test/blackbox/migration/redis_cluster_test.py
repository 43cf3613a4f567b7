#!/usr/bin/python3
"""The recipe for moving in from a Redis Cluster: one weft replica for each shard, promoted and restarted as members."""
import concurrent.futures
import os
import sys
import threading

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import masters  # noqa: E402
import server as servers  # noqa: E402
from cluster import Cluster, at_once, direct_members  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from queries import wait_info  # noqa: E402
from releases import end  # noqa: E402
from samples import FAR_MS, code, contents  # noqa: E402

suite = Suite('from a Redis Cluster')
SLOTS = 16384
MEMBER = ['--durable', '--cluster-enabled', 'yes', '--cluster-start-wait-ms', 60000]


def redis_cluster(t, size):
    buses = [servers.free_port() for _ in range(size)]
    shards = [masters.real(t, 'redis8', '--bind', '127.0.0.1', '--cluster-enabled', 'yes', '--cluster-port', bus,
                           '--cluster-node-timeout', 600000) for bus in buses]
    for i, s in enumerate(shards):
        with s.conn() as c:
            c('CLUSTER', 'ADDSLOTSRANGE', SLOTS * i // size, SLOTS * (i + 1) // size - 1)
            c('FUNCTION', 'LOAD', code('lib', 7))
            for other, bus in zip(shards[:i], buses):
                c('CLUSTER', 'MEET', '127.0.0.1', other.port, bus)
    wait_until(lambda: all(b'cluster_state:ok' in s.conn()('CLUSTER', 'INFO') for s in shards), 30, 'it serves', 0.05)
    return shards


class Client:
    """Follows MOVED, and writes keys of every type. A counter, a list or a stream shows a write that came twice."""

    def __init__(self, nodes):
        self.conns, self.rounds = {s.port: s.conn() for s in nodes}, 0

    def __call__(self, *words):
        kind, reply = next(iter(self.conns.values())).call(*words)
        if kind == '-' and reply.startswith(b'MOVED'):
            kind, reply = self.conns[int(reply.rsplit(b':', 1)[1])].call(*words)
        true(kind != '-', '%r: %r' % (words, reply))
        return reply

    def write(self):
        n, k = self.rounds, self.rounds % 20
        for words in [('INCR', 'counter%d' % k), ('RPUSH', 'list%d' % k, n), ('SADD', 'set%d' % k, n),
                      ('ZINCRBY', 'zset%d' % k, 1.5, n % 3), ('HSET', 'hash%d' % k, n, n),
                      ('HPEXPIREAT', 'hash%d' % k, FAR_MS + n, 'FIELDS', 1, n), ('XADD', 'stream%d' % k, '*', 'n', n),
                      ('SET', 'timed%d' % k, n, 'PXAT', FAR_MS + n), ('DEL', 'timed%d' % ((k + 7) % 20)),
                      ('MSET', '{%d}a' % k, n, '{%d}b' % k, n)]:
            self(*words)
        self.rounds += 1


def replicate_under_load(t, shards):
    client, is_over = Client(shards), threading.Event()

    def keep_writing():
        while not is_over.wait(0.002):
            client.write()
    for _ in range(20):
        client.write()
    client('XGROUP', 'CREATE', 'stream0', 'workers', 0)
    client('XREADGROUP', 'GROUP', 'workers', 'ada', 'STREAMS', 'stream0', '>')
    with concurrent.futures.ThreadPoolExecutor() as pool:
        writer = pool.submit(keep_writing)
        try:
            replicas = [t.start(['--durable', '--replicaof', '127.0.0.1', s.port]) for s in shards]
            for replica in replicas:
                wait_info(replica, master_link_status='up')
            wanted = client.rounds + 20
            wait_until(lambda: client.rounds >= wanted or writer.done(), 30, 'more writes are streamed')
        finally:
            is_over.set()
        writer.result()
    return replicas


def switch(shards, replicas, *args):
    for shard in shards:
        shard.conn()('CLIENT', 'PAUSE', 600000, 'WRITE')
    for shard, replica in zip(shards, replicas):
        offset = int(shard.info('replication')['master_repl_offset'])
        wait_until(lambda: int(replica.info('replication')['slave_repl_offset']) >= offset, 30, 'it has all writes')
        with replica.conn() as c:
            c('REPLICAOF', 'NO', 'ONE')
            equal(c('WAITAOF', 1, 0, 0), [1, 0])
        end(replica)
    for replica, member in zip(replicas, direct_members(len(replicas)).values()):
        replica.args = [str(word) for word in (*MEMBER, *member, *args)]
        os.truncate(replica.log_path, 0)
    at_once(servers.Server.start, replicas)
    cluster = Cluster.of(*replicas)
    cluster.settle()
    return cluster


def all_keys(nodes):
    """Each node lists the keys of its slots, in Redis as in weft."""
    parts = [contents(s.conn(), databases=[0]) for s in nodes]
    true(all(parts), 'each node has some keys')
    return {name: value for part in parts for name, value in part.items()}


def migrate(t, copies, *args):
    shards = redis_cluster(t, 3)
    replicas = replicate_under_load(t, shards)
    wanted = all_keys(shards)
    cluster = switch(shards, replicas, *args)
    cluster.settle(copies=copies)
    wait_until(lambda: sum(cluster.call(node, 'DBSIZE') for node in cluster.nodes) == len(wanted), 30, 'all keys')
    cluster.wait_stable()
    got = all_keys(replicas)
    equal(set(got), set(wanted))
    for name in wanted:
        equal(got[name], wanted[name], name)
    equal([len(cluster.call(node, 'FUNCTION', 'LIST')) for node in cluster.nodes], [1, 1, 1])
    equal(Client(replicas)('INCR', 'counter0'), int(wanted['0 counter0'][2]) + 1)


@suite.test
def every_member_gets_all_shards(t):
    migrate(t, 3)


@suite.test
def the_shards_are_spread_with_a_replication_factor(t):
    migrate(t, 2, '--cluster-replication-factor', 2)


if __name__ == '__main__':
    suite.main()
