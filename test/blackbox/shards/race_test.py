#!/usr/bin/python3
"""Data races: a server built with ThreadSanitizer, and everything at once that makes its shards meet: commands on one
key and on many, transactions, watches, eviction, expiry, a changing number of shards, settings, statistics, MONITOR,
clients that come, go and are killed, and a stop in the middle of it. Further tests add scripts, client-side caching,
JSON documents, Bloom filters, search, forwarding, hot replicas and home keys, and go on until each has been used.
Checked is that the server ends well, without a report.

What is meant to race says so in the source (RACES in src/store/partition.c). `test/run.py race` builds that
server; where ThreadSanitizer does not run, the suite says so. WEFT_RACE_S: least seconds of each test.
"""
import collections
import contextlib
import ctypes
import os
import random
import subprocess
import sys
import tempfile
import threading

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import masters  # noqa: E402
import server as servers  # noqa: E402
import web  # noqa: E402
from cluster import Cluster, Writers, number  # noqa: E402
from crowd import Crowd, reshard  # noqa: E402
from harness import Suite, equal, wait_until  # noqa: E402
from homes import homed, others, wait_home  # noqa: E402
from placement import key_on, placed  # noqa: E402
from random_writes import random_filter_write, random_json_write  # noqa: E402
from resp import ConnectionClosed  # noqa: E402

SECONDS = float(os.environ.get('WEFT_RACE_S', '2'))
ROUNDS = 12
ADDR_NO_RANDOMIZE = 0x40000
KEYS = [b'k%d' % i for i in range(12)]
EVERYTHING = [
    'SET {k} {v}', 'SET {k} {v} PX 3', 'GET {k}', 'INCR n', 'DEL {k}', 'UNLINK {k}', 'PEXPIRE {k} 2',
    'APPEND {k} {v}', 'MSET {k} {v} {l} {v}', 'MGET {k} {l} {m}', 'RENAME {k} {l}', 'COPY {k} {l} REPLACE',
    'EXISTS {k} {l} {m}', 'TOUCH {k}', 'LPUSH list{k} {v} {v}', 'LMOVE list{k} list{l} LEFT RIGHT',
    'SORT list{k} ALPHA', 'LTRIM list{k} 0 50', 'SADD set{k} {v} {m}', 'SUNIONSTORE set{l} set{k} set{m}',
    'SMEMBERS set{k}', 'ZADD zset{k} 1 {v}', 'HSET hash{k} {l} {v} {m} {v}', 'HPEXPIRE hash{k} 2 FIELDS 1 {l}',
    'HGETALL hash{k}', 'XADD stream{k} MAXLEN 9 * a {v}', 'SCAN 0 COUNT 1000', 'RANDOMKEY', 'KEYS k*', 'DBSIZE',
    'SELECT 1', 'SELECT 0', 'OBJECT ENCODING {k}', 'MEMORY USAGE {k}', 'WATCH {k} {l}', 'UNWATCH',
    'PUBLISH {k} {v}', 'SPUBLISH {k} {v}', 'PUBSUB NUMSUB {k} {l}',
]
LOOKS = [
    'INFO everything', 'DBSIZE', 'CLIENT LIST', 'CLIENT INFO', 'MEMORY STATS', 'MEMORY PURGE', 'SLOWLOG GET',
    'LATENCY LATEST', 'CONFIG GET *', 'CONFIG RESETSTAT', 'CLIENT PAUSE 3 WRITE', 'CLIENT UNPAUSE',
    'DEBUG SLEEP 0.001', 'DEBUG JMAP', 'FLUSHALL', 'SWAPDB 0 1', 'CONFIG SET maxmemory {m}mb',
    'CONFIG SET slowlog-log-slower-than {m}00 loglevel notice', 'CONFIG SET maxmemory-policy volatile-lru',
    'CONFIG SET maxmemory-policy allkeys-lfu', 'CONFIG SET hz {m}', 'LASTSAVE', 'ROLE', 'DEBUG LOG hello',
    'TOP HOTKEYS', 'TOP BIGKEYS', 'TOP PREFIXES', 'TOP CLIENTS', 'HOTKEYS START METRICS 1 CPU', 'HOTKEYS STOP',
    'HOTKEYS GET', 'COMMANDLOG GET 10 delayed WITHTIMES', 'DOCTOR', 'DOCTOR REPORT', 'METRICS HISTORY SECONDS 0 keys',
]

LISTENS = [
    'SUBSCRIBE {k} {l}', 'UNSUBSCRIBE {k}', 'UNSUBSCRIBE', 'PSUBSCRIBE {k}* k[1-5]', 'PUNSUBSCRIBE', 'SSUBSCRIBE {k}',
    'SUNSUBSCRIBE', 'PUBLISH {k} {v}', 'PUBSUB CHANNELS', 'RESET', 'HELLO 3',
]

suite = Suite('data races', args=['--maxmemory', '4mb', '--maxmemory-policy', 'allkeys-lru'], spread=True)


def words(template):
    k, l, m = (b.decode() for b in random.sample(KEYS, 3))
    is_setting = '{m}' in template and 'CONFIG' in template
    return template.format(k=k, l=l, m=random.randrange(2, 5) if is_setting else m,
                           v='x' * random.choice([1, 9, 90, 900, 9000])).split()


def work(c, stop):
    n = 0
    while not stop.is_set():
        batch = [words(random.choice(EVERYTHING)) for _ in range(20)]
        if n % 3 == 0:
            batch = [['MULTI']] + [b for b in batch if b[0] not in ('WATCH', 'UNWATCH')][:5] + [['EXEC']]
        equal(len(c.pipeline(batch)), len(batch))
        n += 1
    return n


def look(c, stop):
    n = 0
    while not stop.is_set():
        c.call(*words(random.choice(LOOKS)))
        n += 1
    return n


def monitor(c, stop):
    equal(c('MONITOR'), b'OK')
    n = 0
    c.sock.settimeout(0.1)      # the last command of the others may have come already
    while not stop.is_set():
        with contextlib.suppress(TimeoutError):
            c.read()
            n += 1
    return n


def listen(c, stop):
    n = 0
    while not stop.is_set():
        c.send([words(random.choice(LISTENS)) for _ in range(5)] + [['RESET'], ['ECHO', 'end']])
        while c.read() != ('$', b'end'):
            n += 1
    return n


def come_and_go(c, stop, server):
    n = 0
    while not stop.is_set():
        with server.conn() as other:
            other.pipeline([words('WATCH {k}'), words('SET {k} {v}')])
            if n % 4 == 0:
                c.call('CLIENT', 'KILL', 'ID', other('CLIENT', 'ID'), 'SKIPME', 'no')
        n += 1
    return n


def be_replica(c, stop, server):
    """Replicas that copy, read a while, and go."""
    n = 0
    while not stop.is_set():
        with server.conn() as replica:
            replica.send([['PSYNC', '?', -1]])
            for _ in range(random.randrange(300)):
                if stop.is_set() or not replica.sock.recv(65536):
                    break
        c.call('WAIT', 1, 1)
        n += 1
    return n


def crowd_of(server):
    crowd = Crowd(server, ROUNDS)
    for _ in range(4):
        crowd.add('work', work)
    crowd.add('look', look, rounds=3 * len(LOOKS))
    for _ in range(2):
        crowd.add('listen', listen)
    crowd.add('monitor', monitor)
    crowd.add('come and go', come_and_go, server)
    return crowd


@suite.test
def everything_at_once(t):
    crowd_of(t.server).run(SECONDS)


@suite.test
def everything_while_resharding(t):
    crowd = crowd_of(t.server)
    t.server.conn()('CONFIG', 'SET', 'repl-field-deadlines', 'yes')
    crowd.add('replica', be_replica, t.server)
    crowd.add('reshard', reshard)
    crowd.run(SECONDS)


def browse(c, stop, server):
    n = 0
    while not stop.is_set():
        web.run(server, words(random.choice(EVERYTHING)), words(random.choice(LOOKS)))
        web.ask(server, random.choice(['/metrics', '/health/ready']))
        n += 1
    return n


@suite.test
def everything_by_http(t):
    server = web.start(t, spread=False)
    crowd = Crowd(server, ROUNDS)
    crowd.add('work', work)
    crowd.add('reshard', reshard)
    for _ in range(2):
        crowd.add('browse', browse, server)
    crowd.run(SECONDS / 2)


def follow(c, stop):
    """Copies, commands and switches, one after the other."""
    master, n = masters.Puppet(), 0
    while not stop.is_set():
        c('REPLICAOF', '127.0.0.1', master.port)
        master.offer(masters.snapshot({key: b'1' for key in KEYS}))
        master.say(*['MULTI', 'MSET k1 a k2 b', 'PEXPIRE k2 1', 'EXEC', 'PUBLISH k1 x', 'DEL k3', 'SWAPDB 0 1'] * 20)
        stop.wait(random.random() / 10)
        c('REPLICAOF', 'NO', 'ONE')
        n += 1
    return n


@suite.test
def everything_while_following(t):
    crowd = Crowd(t.start(args=['--appendonly', 'yes', '--replica-read-only', 'no', '--io', 'epoll']), ROUNDS)
    for body in (work, work, look, listen, follow):
        crowd.add(body.__name__, body)
    crowd.add('reshard', reshard)
    crowd.run(SECONDS / 2)


def look_at_peers(c, stop):
    n = 0
    while not stop.wait(0.005):
        c.call(*random.choice(['INFO everything', 'CLUSTER NODES', 'CLUSTER INFO', 'SESSION TOKEN', 'WAIT 1 1',
                               'DEBUG WHY s1', 'PUBLISH k1 x', 'FLUSHDB', 'MEMORY STATS']).split())
        n += 1
    return n


class Limited:
    """A client's `stop` that also comes after so many rounds."""

    def __init__(self, stop, rounds):
        self.stop, self.rounds_left = stop, rounds

    def wait(self, seconds):
        self.rounds_left -= 1
        return self.stop.wait(seconds) or self.rounds_left < 0


@suite.test
def everything_in_a_cluster(t):
    """Merges, a cut, a repair and a newcomer, beside those who look."""
    args = ['--appendonly', 'yes', '--cluster-backlog-size', '1mb']
    with Cluster(t, 3, args=args, first=2) as cluster, Writers(cluster):
        def shake(c, stop):
            cluster.network.isolate(2)
            stop.wait(SECONDS / 8)
            cluster.overflow_backlog(2)
            cluster.network.heal()
            cluster.add(3, '--consistency', 'causal', awaits_data=False)
            return 1
        crowd = Crowd(cluster.nodes[1], ROUNDS)
        # On a busy machine a repair hardly advances while its source reshards, so the disturbance must end.
        crowd.add('look', lambda c, stop: look_at_peers(c, Limited(stop, 100 * SECONDS)), rounds=100 * SECONDS)
        crowd.add('reshard', lambda c, stop: reshard(c, Limited(stop, 8 * SECONDS)), rounds=8 * SECONDS)
        crowd.add('shake', shake)
        crowd.run(SECONDS)
        cluster.settle(up_to='ready', seconds=120)


SWAP = "local v = redis.pcall('GET', KEYS[1]) redis.call('SET', KEYS[1], 'x') return redis.call('DEL', %s)"
LIBRARY = """#!lua name=races
local calls = 0
redis.register_function('swap', function(KEYS) calls = calls + 1 %s end)""" % (SWAP % 'KEYS[2]')
SCRIPTS = ['script', 'script with an undeclared key', 'function']
TRACKING = {'invalidation': [], 'broadcast': ['BCAST', 'PREFIX', 'k'], 'redirected invalidation': ['REDIRECT']}


def run_scripts(c, stop, seen):
    """Counts in `seen` those that have run to their end. Now and then all shards have to compile them again."""
    n = 0
    while not stop.is_set():
        if n % 8 == 0:
            c.pipeline([('FUNCTION', 'LOAD', 'REPLACE', LIBRARY), ('SCRIPT', 'FLUSH')])
        a, b = random.sample(KEYS, 2)
        replies = c.pipeline([('EVAL', SWAP % 'KEYS[2]', 2, a, b), ('EVAL', SWAP % 'ARGV[1]', 1, a, b),
                              ('FCALL', 'swap', 2, a, b)] * 2)
        seen.update(name for name, (kind, _) in zip(SCRIPTS * 2, replies) if kind == ':')
        n += 1
    return n


def cache(c, stop, server, seen, name):
    """Reads with one kind of TRACKING, and counts its invalidations in `seen`."""
    def drain(conn):
        conn.send([['ECHO', 'end']])
        while (reply := conn.read()) != ('$', b'end'):
            seen[name] += reply[0] == '>'

    n = 0
    with server.conn() as other:
        for conn in c, other:
            conn('HELLO', 3)
        options = TRACKING[name] + ([other('CLIENT', 'ID')] if 'REDIRECT' in TRACKING[name] else [])
        while not stop.is_set():
            if n % 32 == 0:
                c.send([['CLIENT', 'TRACKING', 'OFF'], ['CLIENT', 'TRACKING', 'ON', *options]])
            c.send([['GET', key] for key in random.sample(KEYS, 4)])
            drain(c)
            drain(other)
            n += 1
    return n


def go_on_until(crowd, name, count, least=ROUNDS):
    """Keeps the crowd running until count() has grown by `least`. The test fails if it never does."""
    def watch(c, stop):
        wanted = count() + least
        wait_until(lambda: stop.event.is_set() or count() >= wanted, 60, '%d times: %s' % (least, name), 0.1)
        return not stop.event.is_set()
    crowd.add(name, watch)


def add_scripts_and_caches(crowd, tracking=tuple(TRACKING), wrap=lambda body: body):
    seen = collections.Counter()
    for _ in range(2):
        crowd.add('scripts', wrap(run_scripts), seen)
    for name in tracking:
        crowd.add('cache', wrap(cache), crowd.server, seen, name)
    for name in [*SCRIPTS, *tracking]:
        go_on_until(crowd, name, lambda name=name: seen[name])


def on(server, body):
    """The same client, on another node than its crowd."""
    def run(_, stop, *args):
        with server.conn() as c:
            return body(c, stop, *args)
    return run


def reshard_a_while(c, stop):
    return reshard(c, Limited(stop, 4 * SECONDS))


@suite.test
def scripts_and_caches(t):
    crowd = Crowd(t.start(args=['--tracking-table-max-keys', 8]), ROUNDS)
    for body in (work, work, reshard):
        crowd.add(body.__name__, body)
    add_scripts_and_caches(crowd)
    crowd.run(SECONDS / 2)


# Beside the random writes: reads, a regular expression, an object with an index, and a filter of several blocks.
DOCUMENTS_AND_FILTERS = [
    'JSON.GET j# $..n', 'JSON.MGET j0 j1 j2 $.a', 'JSON.GET j# $.o[?(@=~"^[0-4]+")]', 'JSON.RESP j# $.a',
    'JSON.SET j# $.o {%s}' % ','.join('"m%d":%d' % (i, i) for i in range(300)), 'DUMP j#', 'MEMORY USAGE j#',
    'BF.MEXISTS b# 1 2 3', 'BF.INFO b#', 'BF.SCANDUMP b# 1', 'BF.INSERT b# CAPACITY 10000 ITEMS 1 2 3', 'DUMP b#',
    'UNLINK j# b#', 'PEXPIRE j# 2', 'PEXPIRE b# 2',
]


def use_documents_and_filters(c, stop, seen):
    """Counts in `seen` the commands that have had a result."""
    n = 0
    while not stop.is_set():
        batch = [draw(random) for draw in [random_json_write, random_json_write, random_filter_write] * 4]
        batch += [line.replace('#', random.choice('0123')).split() for line in random.sample(DOCUMENTS_AND_FILTERS, 4)]
        if n % 4 == 3:
            c.pipeline([['MULTI'], *batch, ['EXEC']])
        else:
            seen.update(command[0] for command, (kind, value) in zip(batch, c.pipeline(batch)) if value and kind != '-')
        n += 1
    return n


def add_documents_and_filters(crowd, nodes, connect=on):
    seen = collections.Counter()
    for server in nodes:
        crowd.add('documents and filters', connect(server, use_documents_and_filters), seen)
    for name in 'JSON.SET', 'JSON.NUMINCRBY', 'JSON.GET', 'BF.INSERT', 'BF.INFO':
        go_on_until(crowd, name, lambda name=name: seen[name], ROUNDS // 2)


def save(c, stop):
    n = 0
    while not stop.wait(0.1):
        n += c.call('SAVE')[0] == '+'
    return n


@suite.test
def documents_and_filters(t):
    """They also go to the WAL, snapshots, an RDB file and a replica."""
    server = t.start(args=['--appendonly', 'yes', '--save-rdb', 'yes', '--io', 'epoll'])
    crowd = Crowd(server, ROUNDS)
    add_documents_and_filters(crowd, [server] * 3)
    crowd.add('look', look)
    crowd.add('save', save, rounds=2)
    crowd.add('replica', be_replica, server, rounds=100)
    crowd.add('reshard', reshard_a_while)
    crowd.run(SECONDS / 2)


@suite.test
def documents_and_filters_merge(t):
    """By replication and by a repair, while both nodes write to the same keys."""
    args = ['--appendonly', 'yes', '--io', 'epoll', '--cluster-backlog-size', '1mb', '--maxmemory', 0]
    with Cluster(t, 2, args) as cluster:
        def split_and_repair(c, stop):
            stop.event.wait(SECONDS / 4)
            cluster.network.isolate(2)
            cluster.overflow_backlog(2)
            before = cluster.repairs(1)
            cluster.network.heal()
            wait_until(lambda: stop.event.is_set() or cluster.repairs(1) > before, 60, 'a repair', 0.1)
            return 1
        crowd = Crowd(cluster.nodes[1], ROUNDS)
        add_documents_and_filters(crowd, [*cluster.nodes.values()] * 2)
        crowd.add('save', save, rounds=2)
        crowd.add('split', split_and_repair)
        crowd.run(SECONDS / 2)
        cluster.wait_equal()


SEARCHES = ['FT.CREATE # PREFIX 2 d: h:d: SCHEMA g TAG n NUMERIC w TEXT', 'FT.SEARCH # @g:{a}', 'FT.SEARCH # word',
            'FT.SEARCH # * SORTBY n LIMIT 0 500', 'FT.AGGREGATE # * GROUPBY 1 @g REDUCE COUNT 0', 'FT.INFO #',
            'FT.AGGREGATE # * LOAD * WITHCURSOR COUNT 50 MAXIDLE 1', 'FT.ALIASUPDATE alias #', 'FT.SEARCH alias *']


def search(c, stop, seen):
    """Counts in `seen` the commands that have succeeded."""
    n = 0
    while not stop.is_set():
        keys = ['%sd:%d' % (random.choice(['', 'h:']), random.randrange(1000)) for _ in range(30)]
        batch = [['HSET', key, 'g', random.choice('abc'), 'n', n, 'w', 'a word'] for key in keys]
        lines = random.sample(SEARCHES, 4) + ['FT.DROPINDEX # DD'] * (n % 8 == 7)
        batch += [['PEXPIRE', keys[0], 5], *(line.replace('#', random.choice('ij')).split() for line in lines)]
        seen.update(command[0] for command, (kind, _) in zip(batch, c.pipeline(batch)) if kind != '-')
        n += 1
    return n


@suite.test
def searches_beside_writes_and_definitions(t):
    with homed(t, 2, '--io', 'epoll', '--maxmemory', '256mb') as cluster:
        crowd, seen = Crowd(cluster.nodes[1], 8), collections.Counter()
        for server in [*cluster.nodes.values()] * 2:
            crowd.add('search', on(server, search), seen)
        for name in 'FT.CREATE', 'FT.SEARCH', 'FT.AGGREGATE', 'FT.DROPINDEX':
            go_on_until(crowd, name, lambda name=name: seen[name], 3)
        crowd.run(SECONDS / 4)


def read_hot_key(c, stop, key):
    n = 0
    while not stop.is_set():
        c.pipeline([('GET', key)] * 10)
        if n % 16 == 0:
            c.pipeline([('TOP', 'HOTKEYS'), ('INFO', 'cluster')])
        n += 1
    return n


def write_hot_key(c, stop, key):
    n = 0
    while not stop.wait(0.1):
        c.call('INCR', key)
        n += 1
    return n


@suite.test
def forwarding_and_hot_replicas(t):
    """Each of two nodes holds half of the keys."""
    with placed(t, 2, 1) as cluster:
        holder, key = cluster.nodes[2], key_on(cluster, 2, prefix='hot')
        crowd = Crowd(cluster.nodes[1], ROUNDS)
        for body in (work, work, on(holder, work)):
            crowd.add('work', body)
        for _ in range(2):
            crowd.add('read hot key', read_hot_key, key)
        for body in (write_hot_key, on(holder, write_hot_key)):
            crowd.add('write hot key', body, key, rounds=4)
        for body in (reshard_a_while, on(holder, reshard_a_while)):
            crowd.add('reshard', body)
        add_scripts_and_caches(crowd, ['invalidation', 'redirected invalidation'])      # such a node refuses BCAST
        add_documents_and_filters(crowd, cluster.nodes.values())
        for node, field in (1, 'forwarded_commands'), (2, 'forwards_served'), (1, 'hot_replica_hits'):
            go_on_until(crowd, field, lambda node=node, field=field: number(cluster, node, field), 100)
        crowd.run(SECONDS / 2)


def reconnecting(server, body):
    """A client is disconnected when its reply is lost with a home, whose lease may lapse on a busy machine."""
    def run(_, stop, *args):
        while True:
            with contextlib.suppress(ConnectionClosed, ConnectionError):
                return on(server, body)(None, stop, *args) or 1
    return run


@suite.test
def home_keys_and_a_handover(t):
    """All keys are home keys. Clients use the home and a follower, and the home changes under them."""
    with homed(t, 3, '--appendonly', 'yes', '--io', 'epoll', keys='*') as cluster:
        home = wait_home(cluster)
        follower = others(cluster, home)[0]
        crowd = Crowd(cluster.nodes[follower], ROUNDS)
        for node in home, follower:
            crowd.add('work', reconnecting(cluster.nodes[node], work))
            crowd.add('reshard', on(cluster.nodes[node], reshard_a_while))
        add_scripts_and_caches(crowd, wrap=lambda body: reconnecting(crowd.server, body))
        add_documents_and_filters(crowd, [cluster.nodes[home], crowd.server], reconnecting)

        def hand_over(c, stop):
            def has_moved():
                c.call('SENTINEL', 'FAILOVER', 'mymaster')
                return wait_home(cluster) != home
            stop.event.wait(SECONDS / 4)
            wait_until(has_moved, 60, 'the home has moved', 0.5)
            return 1
        crowd.add('hand over', hand_over)
        go_on_until(crowd, 'replicated changes', lambda: number(cluster, follower, 'home_index'), 100)
        crowd.run(SECONDS / 2)


@suite.test
def stopped_while_resharding(t):
    """SHUTDOWN on any shard, while actors come and go."""
    server = t.start()

    def ends(body):
        def run(c, stop, *args):
            try:
                return body(c, stop, *args)
            except (ConnectionClosed, ConnectionRefusedError):
                return 1
        return run

    shutting_down = threading.Event()

    def reshard_until_refused(c, stop):
        try:
            return reshard(c, stop)
        except AssertionError as e:
            if shutting_down.is_set() and 'the server is shutting down' in str(e):
                return 1
            raise

    crowd = Crowd(server, ROUNDS)
    for _ in range(3):
        crowd.add('work', ends(work))
    crowd.add('reshard', ends(reshard_until_refused))

    def shut_down(c, stop):
        stop.wait(SECONDS / 4)
        shutting_down.set()
        c.send([['SHUTDOWN', 'NOSAVE']])
        return 1
    crowd.add('shut down', shut_down)
    crowd.run(SECONDS / 2)
    equal(server.process.wait(servers.PATIENCE_S), 0, 'exit status')
    equal(servers.REPORTS.search(server.log()), None, server.log_tail(100))
    server.process = None


@suite.test
def large_operations_beside_small_ones(t):
    script = "local x = string.rep('x', 60000) for i = 1, 400 do redis.call('SET', KEYS[1], i .. x) end"
    with Cluster(t, 2, ['--maxmemory', '20mb', '--appendonly', 'yes']) as cluster:
        clients = [cluster.nodes[node].conn(timeout=servers.PATIENCE_S) for node in (1, 1, 2)]
        for c, key in zip(clients, 'abc'):
            c.send([('SET', 'small', 1), ('EVAL', script, 1, key), ('SET', 'small', 2), ('WAIT', 1, 0)])
        equal([[c.read() for _ in range(4)][-1] for c in clients], [(':', 1)] * 3)
        for server in cluster.nodes.values():
            equal([server.conn()('GETRANGE', key, 0, 3) for key in 'abc'], [b'400x'] * 3)
            equal(b'peers get them by a repair' in server.log(), True)
        for node in list(cluster.nodes):
            server = cluster.nodes.pop(node)
            server.stop()
            equal(servers.REPORTS.search(server.log()), None, server.log_tail(100))


def unable():
    """None, or why ThreadSanitizer does not run here."""
    with tempfile.TemporaryDirectory() as folder:
        program = os.path.join(folder, 'nothing')
        compiler = os.environ.get('CC', 'gcc').split()
        for command in [compiler + ['-fsanitize=thread', '-x', 'c', '-', '-o', program], [program]]:
            got = subprocess.run(command, input='int main(void) { return 0; }', stdout=subprocess.PIPE,
                                 stderr=subprocess.STDOUT, text=True)
            if got.returncode != 0:
                return (got.stdout.strip() or 'status %d' % got.returncode).split('\n')[-1]
    return None


def main():
    # Older versions of ThreadSanitizer cannot start with the 32 random address bits that some kernels use.
    ctypes.CDLL(None).personality(ADDR_NO_RANDOMIZE)
    reason = unable()
    if reason:
        print('skipped: ThreadSanitizer does not run here: %s\n0 passed, 0 failed' % reason)
        return
    if '--server' not in sys.argv:
        sys.argv += ['--server', os.path.join(servers.ROOT, 'build', 'race', 'weft-server')]
    suite.main()


if __name__ == '__main__':
    main()
