#!/usr/bin/python3
"""The recipe for moving in from a Redis Cluster: the members import the RDB files of all its primaries."""
import os
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import masters  # noqa: E402
import server as servers  # noqa: E402
from cluster import Cluster, at_once, direct_members  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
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


def fill(shards):
    client = Client(shards)
    for _ in range(40):
        client.write()
    client('XGROUP', 'CREATE', 'stream0', 'workers', 0)
    client('XREADGROUP', 'GROUP', 'workers', 'ada', 'STREAMS', 'stream0', '>')


def save(shard):
    path = os.path.join(shard.dir, 'backup.rdb')
    shard.conn()('CONFIG', 'SET', 'repl-diskless-sync-delay', 0)
    subprocess.run(['redis-cli', '-p', str(shard.port), '--rdb', path], check=True, capture_output=True, timeout=60)
    return path


def switch(t, shards, args, has_shares):
    for shard in shards:
        shard.conn()('CLIENT', 'PAUSE', 600000, 'WRITE')
    files = [save(shard) for shard in shards]
    members = [t.start([*MEMBER, *member, *args, '--import', *files, *['--import-share', '%d/3' % node] * has_shares],
                       start=False) for node, member in direct_members(3).items()]
    at_once(servers.Server.start, members)
    cluster = Cluster.of(*members)
    cluster.settle()
    return cluster


def all_keys(nodes):
    """Each node lists the keys of its slots, in Redis as in weft."""
    parts = [contents(s.conn(), databases=[0]) for s in nodes]
    true(all(parts), 'each node has some keys')
    return {name: value for part in parts for name, value in part.items()}


def migrate(t, copies, *args):
    shards = redis_cluster(t, 3)
    fill(shards)
    wanted = all_keys(shards)
    cluster = switch(t, shards, args, copies < 3)
    members = list(cluster.nodes.values())
    cluster.settle(copies=copies)
    wait_until(lambda: sum(cluster.call(node, 'DBSIZE') for node in cluster.nodes) == len(wanted), 30, 'all keys')
    cluster.wait_stable()
    got = all_keys(members)
    equal(set(got), set(wanted))
    for name in wanted:
        equal(got[name], wanted[name], name)
    equal([len(cluster.call(node, 'FUNCTION', 'LIST')) for node in cluster.nodes], [1, 1, 1])
    equal(Client(members)('INCR', 'counter0'), int(wanted['0 counter0'][2]) + 1)


@suite.test
def every_member_gets_all_shards(t):
    migrate(t, 3)


@suite.test
def the_shards_are_spread_with_a_replication_factor(t):
    migrate(t, 2, '--cluster-replication-factor', 2)


if __name__ == '__main__':
    suite.main()
