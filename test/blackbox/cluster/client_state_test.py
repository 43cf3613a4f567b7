#!/usr/bin/python3
"""What a client holds means the same on every node: cursors, stream positions, timeouts, watches and IDs."""
import itertools
import os
import select
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, start_member  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import change, homed, others, wait_home  # noqa: E402
from placement import key_on, placed  # noqa: E402
from resp import Conn, plain  # noqa: E402
from server import free_port  # noqa: E402

suite = Suite('client-state', spread=True)

NAMES = [b'{t}m%d' % i for i in range(1000)]    # as keys they share a table
SCANS = [('SSCAN', 's'), ('HSCAN', 'h'), ('ZSCAN', 'z'), ('SCAN',)]


def fill(c):
    pairs = [word for name in NAMES for word in (name, 1)]
    c.pipeline([('SADD', 's', *NAMES), ('HSET', 'h', *pairs), ('ZADD', 'z', *pairs[::-1]), ('MSET', *pairs)])


def in_multi(c):
    return lambda *words: plain(c.pipeline([('MULTI',), words, ('EXEC',)])[-1])[0]


def in_script(c):
    return lambda *words: c('EVAL', 'return redis.call(unpack(ARGV))', 1, words[1], *words)


class Scan:
    def __init__(self, words, names=NAMES):
        self.words, self.cursor, self.missing = words, 0, set(names)

    def step(self, c):
        self.cursor, page = c(*self.words, self.cursor, 'COUNT', 50)
        self.missing -= set(page)
        true(int(self.cursor) < 10 ** 14, 'the cursor has at most 14 digits')

    def to_the_middle(self, c):
        while len(self.missing) > len(NAMES) / 2:
            self.step(c)
        return self

    def finish(self, pool):
        for c in itertools.islice(itertools.cycle(pool), 600):
            if self.cursor != b'0':
                self.step(c)
        equal((self.cursor, len(self.missing)), (b'0', 0), 'the cursor and the missed elements of ' + self.words[0])


def scan_all(c):
    cursor, keys = c('SCAN', 0)
    while cursor != b'0':
        cursor, page = c('SCAN', cursor)
        keys += page
    return keys


def begin_scans(c):
    return [Scan(words).to_the_middle(c) for words in SCANS]


def finish_scans(scans, pool):
    for scan in scans:
        scan.finish(pool)


def connect(cluster):
    return [server.conn() for server in cluster.nodes.values()]


def check_pool(pool, scans=SCANS, nested=SCANS):
    finish_scans(map(Scan, scans), pool)
    for wrap in in_multi, in_script:
        finish_scans(map(Scan, nested), list(map(wrap, pool)))


def dump_filter(pool):
    chunks = [[0]]
    for c in itertools.cycle(pool):
        chunks.append(c('BF.SCANDUMP', 'filter', chunks[-1][0]))
        if not chunks[-1][0]:
            return chunks


def hand_over(cluster):
    home = cluster.settle()
    cluster.call(home, 'SENTINEL', 'FAILOVER', 'mymaster')
    wait_home(cluster, but=home)
    cluster.settle()


def block(server, *words, user='default'):
    """Returns the connection once its node knows that the command waits, or has answered it."""
    c, admin = server.conn(), server.conn()
    c('AUTH', user, '')
    own = c('CLIENT', 'ID')
    c.send([words])
    wait_until(lambda: b'flags=b' in admin('CLIENT', 'LIST', 'ID', own) or select.select([c.sock], [], [], 0)[0],
               60, 'the client is blocked')
    return c


def block_readers(cluster, nodes, key):
    """Of `key`, whose last ID is 1-1, and of an absent stream."""
    cluster.call(nodes[0], 'XADD', key, '1-1', 'f', 'v')
    return [block(cluster.nodes[node], 'XREAD', 'COUNT', 1, 'BLOCK', 0, 'STREAMS', *streams) for node in nodes
            for streams in ((key + 'idle', key, '5-5', '$'), (key + 'absent', '+'))]


def add_entries(key):
    return [('XADD', name, entry, 'f', 'v') for entry in ('2-1', '3-1') for name in (key, key + 'absent')]


def check_readers(readers):
    equal([plain(c.read())[0][1][0][0] for c in readers], [b'2-1'] * len(readers))


@suite.test
def scans_through_an_active_active_pool(t):
    ports = {node: free_port() for node in (1, 2, 3)}
    with Cluster(t, 3, [*QUICK, '--topology', 'active-active', '--cluster-home-keys', 'h:*'],
                 each=lambda node: ['--sentinel-port', free_port(), '--sentinel-replica-port', ports[node]]) as cluster:
        pool = connect(cluster)
        fill(pool[0])
        pool[0]('BF.MADD', 'filter', *NAMES)
        equal(pool[0]('WAIT', 2, 0), 2)
        check_pool(pool)
        finish_scans(map(Scan, SCANS), [Conn(port=port) for port in ports.values()])
        equal(dump_filter(pool), dump_filter(pool[:1]))
        place = cluster.nodes[1].info('replication')
        reply = cluster.nodes[2].conn().call('PSYNC', place['master_replid'], int(place['master_repl_offset']) + 1)
        equal(reply[1].split()[0], b'FULLRESYNC')
        cluster.network.isolate(3)
        finish_scans(map(Scan, SCANS[:3]), pool)
        cluster.heal()
        change(cluster, 1, '{t}*')      # each node lists its own copy of the home keys
        Scan(('SCAN',)).finish(connect(cluster))


@suite.test
def keys_enter_and_leave_the_home_during_a_scan(t):
    keys = [b'%s:%d' % (prefix, i) for prefix in (b'a', b'b', b'c', b'{t}a', b'{t}b') for i in range(200)]
    for args in ['active-active', '--cluster-home-keys', '*'], ['active-active'], ['partitioned']:
        with Cluster(t, 3, [*QUICK, '--topology', *args]) as cluster:
            pool = connect(cluster)
            pool[0].pipeline([('SET', key, 1) for key in keys])
            cluster.wait_stable()
            for patterns in '*a:*', '*b:*', '', '*':
                scans = [Scan(('SCAN',), keys).to_the_middle(c) for c in pool]
                change(cluster, 1, patterns)
                finish_scans(scans, pool)
                equal(sorted(scan_all(pool[1])), sorted(keys), 'one connection gets each key once')
        t.stop_all()


@suite.test
def scans_with_cluster_enabled(t):
    with Cluster(t, 2, [*QUICK, '--cluster-enabled', 'yes']) as cluster:
        pool = connect(cluster)
        fill(pool[0])
        equal(pool[0]('WAIT', 1, 0), 1)
        check_pool(pool, SCANS[:3], SCANS[:3])      # SCAN covers one node's slots


@suite.test
def scans_on_a_replica_and_after_a_restart(t):
    server = t.start(['--appendonly', 'yes'])
    c = server.conn()
    replica = t.start(['--replicaof', '127.0.0.1 %d' % server.port])
    fill(c)
    equal(c('WAIT', 1, 0), 1)
    finish_scans(map(Scan, SCANS), [c, replica.conn()])
    scans = begin_scans(c)
    server.restart()
    finish_scans(scans, [server.conn()])


@suite.test
def a_holder_changes(t):
    with placed(t, 3, 2, '--topology', 'partitioned') as cluster:
        pool = connect(cluster)
        fill(pool[0])
        equal(pool[0]('WAIT', 1, 0), 1)
        check_pool(pool, nested=SCANS[:3])
        key = key_on(cluster, 2, 3)
        readers = block_readers(cluster, [1], key)
        cluster.wait_stable()
        holder = next(node for node in (2, 3) if 'cmdstat_xadd' in cluster.nodes[node].info('commandstats'))
        scans = begin_scans(pool[holder - 1])
        timed = block(cluster.nodes[1], 'XREAD', 'BLOCK', 2000, 'STREAMS', key + 'timed', 0)
        cluster.network.isolate(holder)
        heir = cluster.nodes[5 - holder].conn()
        heir.pipeline([*add_entries(key), ('BLPOP', key + 'idle', 2)])     # the timeout passes meanwhile
        cluster.lose(holder)
        cluster.network.close_cut_links()
        check_readers(readers)
        pool[0].pipeline([('BLPOP', key + 'idle', 0.5), ('XADD', key + 'timed', '*', 'f', 'v')])
        equal(plain(timed.read()), None, 'its timeout has not begun again')
        finish_scans(scans, connect(cluster))


@suite.test
def the_home_changes(t):
    with homed(t, 3, '--topology', 'consistent', keys='*') as cluster:
        home = wait_home(cluster)
        entry, other = others(cluster, home)
        c, watchers = cluster.nodes[entry].conn(), connect(cluster)
        fill(c)
        scans, sha, token = begin_scans(c), c('SCRIPT', 'LOAD', 'return 7'), c('SESSION', 'TOKEN')
        c('HIMPORT', 'PREPARE', 'fields', 'a')
        for watcher in watchers:
            watcher('WATCH', 'watched')
        readers = block_readers(cluster, [home, entry, other], 'x')
        c('XSETID', 'x', '2-5')     # a `$` that is looked up again would skip 2-1
        hand_over(cluster)
        cluster.nodes[entry].conn().pipeline([('XSETID', 'x', '1-1'), *add_entries('x')])
        check_readers(readers)

        finish_scans(scans, [c])
        equal((c('WAIT', 2, 0), c('EVALSHA', sha, 0)), (2, 7))
        equal(cluster.call(other, 'SESSION', 'WAIT', token, 0), 1)
        c('HIMPORT', 'SET', 'watched', 'fields', 1)
        equal(c('HGETALL', 'watched'), [b'a', b'1'])
        equal([plain(w.pipeline([('MULTI',), ('DEL', 'watched'), ('EXEC',)])[-1]) for w in watchers], [None] * 3)


@suite.test
def a_refused_command_leaves_nothing_to_the_next(t):
    with placed(t, 2, 1) as cluster:
        key = key_on(cluster, 2)
        cluster.call(1, 'XADD', key, '1-1', 'f', 'v')
        cluster.call(1, 'ACL', 'SETUSER', 'reader', 'on', 'nopass', '+@all', '~*')
        c = block(cluster.nodes[1], 'XREAD', 'BLOCK', 0, 'STREAMS', key, '$', user='reader')
        cluster.call(1, 'ACL', 'SETUSER', 'reader', '-xread')
        equal(c.read()[1][:6], b'NOPERM')
        cluster.call(1, 'ACL', 'SETUSER', 'reader', '+xread')
        equal(c('XREAD', 'STREAMS', key, 0), [[key.encode(), [[b'1-1', [b'f', b'v']]]]])


@suite.test
def an_id_from_before_a_restart_names_nobody(t):
    server = start_member(t, 1, *QUICK)
    old = [server.conn()('CLIENT', 'ID') for _ in range(20)][-1]
    server.restart()
    conns = [server.conn() for _ in range(40)]
    equal(conns[-1]('CLIENT', 'KILL', 'ID', old), 0)


if __name__ == '__main__':
    suite.main()
