#!/usr/bin/python3
"""Others follow weft (docs/start/leaving.md): Redis 7.0, 8.0 and Valkey 9 under writes of every kind, without a
difference afterwards; followers that are stopped, cut off, too old or hostile; `redis-cli --rdb`; members of a cluster.

WEFT_MIGRATION_COMMANDS: so many are said while they follow; WEFT_MIGRATION_SEED."""
import contextlib
import os
import random
import re
import signal
import subprocess
import sys
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, '..', '..', 'support'))
import cluster as clusters  # noqa: E402
import masters  # noqa: E402
from random_writes import ACK_ONE, random_core_write  # noqa: E402
import resp  # noqa: E402
from as_primary import catch_up, follower, same  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402

suite = Suite('followers')
COMMANDS = int(os.environ.get('WEFT_MIGRATION_COMMANDS', '4500'))
SEED = int(os.environ.get('WEFT_MIGRATION_SEED', '1'))
FIELD_DEADLINES = b'HEXPIRE HPEXPIRE HEXPIREAT HPEXPIREAT HSETEX HGETEX'.split()
ACCOUNTS = ['account%d' % i for i in range(20)]
LARGE = 3000    # elements: more than one change record tells
MEGABYTE = b'x' * (1 << 20)
STREAM_COUNTS = (b'max-deleted-entry-id', b'entries-added', b'entries-read')    # a member does not track them


@contextlib.contextmanager
def stopped(*servers):
    for server in servers:
        server.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for server in servers:
            server.process.send_signal(signal.SIGCONT)


def stats(master, *names):
    info = master.info()
    return [int(info[name]) for name in names]


# ---------------------------------------------------------------- writers

class Writer(masters.Writer):
    def __init__(self, server, seed, has_field_deadlines):
        self.left_out = [] if has_field_deadlines else FIELD_DEADLINES
        super().__init__(server, seed)

    def batch(self, suffix):
        return [words for words in super().batch(suffix) if words[0].upper() not in self.left_out]


MOVE = """
redis.call('decrby', KEYS[1], 3)
for i = 1, ARGV[1] do end
return redis.call('incrby', KEYS[2], 3)"""


def fill_large(c):
    members = range(LARGE)
    c.pipeline([('MSET', *(word for account in ACCOUNTS for word in (account, 0))),
                ('RPUSH', 'list', *('%020d' % (i % 700) for i in members)), ('SET', 'length', LARGE),
                ('SADD', 'set', *('member %020d' % i for i in members)),
                ('HSET', 'hash', *(word for i in members for word in (i, '%020d' % i))),
                ('ZADD', 'zset', *(word for i in members for word in (i / 7, '%020d' % i))),
                *(('XADD', 'stream', '*', 'field', '%020d' % i) for i in members),
                ('XGROUP', 'CREATE', 'stream', 'g', 0)])


class Churner(masters.Writer):
    """Changes large collections everywhere, moves money in units of all kinds, and empties and swaps databases."""

    def batch(self, suffix):
        g, r = self.dice, random.Random(self.dice.int(0, 1 << 60))
        element, (a, b) = '%020d' % g.int(0, 700), r.sample(ACCOUNTS, 2)
        counted = "redis.call(unpack(ARGV)) return redis.call('set', 'length', redis.call('llen', 'list'))"
        in_list = r.choice([('LINSERT', 'list', r.choice(['BEFORE', 'AFTER']), element, '%020d' % g.int(0, 700)),
                            ('LREM', 'list', g.int(-4, 4), element), ('LSET', 'list', g.int(-2000, 2000), element),
                            ('LPUSH', 'list', *[element] * 4), ('RPUSH', 'list', *[element] * 4),
                            ('LPOP', 'list', g.int(1, 2)), ('RPOP', 'list', g.int(1, 2))])
        seldom = r.choice([
            [('COPY', r.choice(['list', 'set', 'hash', 'zset', 'stream']), 'copy', 'DB', 11, 'REPLACE')],
            [('SWAPDB', 11, 12)], [('SELECT', 12), ('FLUSHDB',), ('SELECT', 0)],
            [('MULTI',), ('DECR', a), ('INFO', 'server'), ('SWAPDB', 12, 13), ('INCR', b), ('EXEC',)],
            [('EVAL', MOVE, 2, a, b, 600000)], [('ZREMRANGEBYRANK', 'zset', 100, 150)]])
        return [('EVAL', counted, 0, *in_list), ('MULTI',), ('DECRBY', a, 5), ('INCRBY', b, 5), ('EXEC',),
                ('EVAL', MOVE, 2, a, b, 1), ('SPOP', 'set'), ('SADD', 'set', r.random()),
                ('HINCRBY', 'hash', g.int(0, 99999), 1), ('HDEL', 'hash', g.int(0, LARGE)),
                ('ZINCRBY', 'zset', r.random(), element), ('ZADD', 'zset', r.random() * 700, r.random()),
                ('XADD', 'stream', 'MAXLEN', '~', LARGE, '*', 'a', element),
                ('XREADGROUP', 'GROUP', 'g', g.int(0, 2), 'COUNT', 2, 'STREAMS', 'stream', r.choice('>>0')),
                ('XAUTOCLAIM', 'stream', 'g', g.int(0, 2), 0, 0, 'COUNT', 2), ('EVAL', ACK_ONE, 1, 'stream'),
                *(seldom if g.one_in(20) else [])]


def is_one_moment(server):
    """No half of a unit, and the large list is as long as it was when everything else was as it is."""
    *_, (money, length, said) = map(resp.plain, server.conn().pipeline(
        [('MULTI',), ('MGET', *ACCOUNTS), ('LLEN', 'list'), ('GET', 'length'), ('EXEC',)]))
    equal((sum(map(int, money)), length), (0, int(said)), server.version)


# ---------------------------------------------------------------- real followers

def migrate(t, peers, has_field_deadlines, *args):
    """From the first byte to the switch, with lines that break and shards that come and go."""
    master = t.start(args=args)
    fill_large(master.conn())
    if has_field_deadlines:
        master.conn()('HEXPIRE', 'hash', 9000, 'FIELDS', 2, 1, 2)
    writers = [Writer(master, SEED, has_field_deadlines), Churner(master, SEED)]
    writers[0].write(COMMANDS // 6)
    line = masters.Line(master)
    followers = [follower(t, peer, line if peer == peers[0] else master) for peer in peers]
    catch_up(master, *followers)
    for shards in (3, t.options.shards or 1):
        line.left = random.Random(SEED + shards).randrange(1, 20000)
        master.conn()('CONFIG', 'SET', 'shards', shards)
        writers[0].wanted = writers[0].said + COMMANDS // 3
        writers[1].wanted = writers[1].said + COMMANDS // 3
        while all(w.is_alive() for w in writers) and (line.left is not None or any(w.said < w.wanted for w in writers)):
            for server in followers:
                is_one_moment(server)
            time.sleep(0.01)
    for writer in writers:
        writer.stop()
    true(same(master, *followers) > 100, 'keys')
    equal(stats(master, 'sync_full', 'sync_partial_ok', 'sync_partial_err'), [len(peers), 2, 0])
    for server in followers:
        equal(server.conn()('REPLICAOF', 'NO', 'ONE'), b'OK')
        is_one_moment(server)
        equal(server.conn()('INCR', 'new'), 1)


@suite.test
def redis_7_follows(t):
    migrate(t, ['redis7'], False, '--io', 'epoll', '--appendonly', 'yes')


@suite.test
def redis_8_and_valkey_9_follow(t):
    migrate(t, ['redis8', 'valkey9'], True)


@suite.spread_test
def weft_follows_weft_and_redis_follows_that(t):
    """Who follows a replica copies anew when that does."""
    master = t.start()
    fill_large(master.conn())
    writers = [Writer(master, SEED, True), Churner(master, SEED)]
    middle = t.start(args=['--replicaof', '127.0.0.1', master.port])
    last = follower(t, 'redis8', middle)
    wait_until(lambda: last.info('replication')['master_link_status'] == 'up', 20, 'the chain stands')
    master.conn().pipeline([('DEBUG', 'CHANGE-REPL-ID'), ('CLIENT', 'KILL', 'TYPE', 'replica')])
    wait_until(lambda: stats(middle, 'sync_full') == [2], 20, 'both copy anew')
    writers[0].write(COMMANDS // 3)
    for writer in writers:
        writer.stop()
    same(master, middle)
    middle.conn()('REPLICAOF', 'NO', 'ONE')
    same(middle, last)
    equal(stats(middle, 'sync_full'), [2])


@suite.test
def what_is_dead_or_evicted_is_deleted(t):
    """A follower lets nothing expire by itself."""
    master = t.start()
    c = master.conn()
    server = follower(t, 'redis8', master)
    catch_up(master, server)
    c.pipeline([('SET', 'short', 1, 'PX', 20), ('HSETEX', 'h', 'PX', 20, 'FIELDS', 1, 'f', 'v')])
    wait_until(lambda: c('DBSIZE') == 0, 5, 'both are gone')
    c('CONFIG', 'SET', 'maxmemory', stats(master, 'used_memory')[0] + (3 << 20), 'maxmemory-policy', 'allkeys-random')
    c.pipeline([('SET', i, MEGABYTE[:30000]) for i in range(300)])
    c('CONFIG', 'SET', 'maxmemory', 0)
    true(stats(master, 'evicted_keys')[0] > 100, 'keys are evicted')
    equal(same(master, server), server.conn()('DBSIZE'))
    c('FLUSHALL')
    equal(same(master, server), 0)


@suite.test
def a_follower_that_lags_behind_deadlines(t):
    """What it is told of is dead by its clock, and comes to life again by a later command."""
    master = t.start()
    c = master.conn()
    followers = [follower(t, peer, master) for peer in ('redis8', 'valkey9')]
    followers.append(t.start(args=['--replicaof', '127.0.0.1', master.port]))
    catch_up(master, *followers)
    of_fields = ['HPERSIST K FIELDS 1 f', 'HGETEX K PERSIST FIELDS 1 f', 'HEXPIRE K 900 FIELDS 1 f', 'HSET K f 2',
                 'HDEL K f', 'HINCRBY K f 1;HPERSIST K FIELDS 1 f', 'COPY K K2;HPERSIST K2 FIELDS 1 f;DEL K']
    of_keys = ['SET K 1;PEXPIRE K 400;INCR K;APPEND K x', 'RPUSH K a b c;PEXPIRE K 400;LINSERT K AFTER a x;LREM K 1 b',
               'SADD K2 a;PEXPIRE K2 400;RENAME K2 K;SADD K b', 'ZADD K 1 a;PEXPIRE K 400;ZINCRBY K 1 a',
               'XADD K 1 a b;PEXPIRE K 400;XGROUP CREATE K g 0;XREADGROUP GROUP g c STREAMS K >;XADD K 2 a b']
    stories = ['HSET K f 1 %s;HPEXPIRE K 400 FIELDS 1 f;%s' % (more, then)
               for more in ('', 'g 1', 'g ' + 'long' * 30) for then in of_fields]
    stories += ['%s;%s' % (story, end) for story in of_keys for end in ('PERSIST K', 'EXPIRE K 900')]
    with stopped(*followers):
        for i, story in enumerate(stories):
            c.pipeline([('MULTI',), *([re.sub('^K(2?)$', r'%d:\1' % i, word) for word in words.split()]
                                      for words in story.split(';')), ('EXEC',)])
        time.sleep(0.5)
    equal(same(master, *followers), len(stories) - 1)


@suite.test
def a_stopped_follower_is_fed_from_the_disk(t):
    """... also when its link has timed out meanwhile; and copies anew when it is further behind than that keeps."""
    master = t.start(args=['--client-output-buffer-limit', 'replica 1mb 0 0', '--repl-backlog-disk-size', '70mb'])
    c = master.conn()
    server = follower(t, 'valkey9', master)
    catch_up(master, server)

    def write_while_stopped(megabytes, then=lambda: None):
        with stopped(server):
            for i in range(megabytes):
                c.pipeline([('SET', 'big', b'%d' % i + MEGABYTE), ('RPUSH', 'all', i)])
            wait_until(lambda: stats(master, 'mem_replication_backlog')[0] < 17 << 20, 10, 'memory is free')
            then()
        same(master, server)

    def is_on_disk():
        equal(c('WAIT', 1, 10), 0)
        true(stats(master, 'repl_backlog_disk_bytes')[0] > 10 << 20, 'it is on the disk')
        equal(os.listdir(master.dir), ['server.log'])

    def times_out():
        c('CONFIG', 'SET', 'repl-timeout', 1)
        wait_until(lambda: stats(master, 'connected_slaves') == [0], 10, 'it is given up')
        c('CONFIG', 'SET', 'repl-timeout', 60)

    write_while_stopped(60, is_on_disk)
    equal(stats(master, 'sync_full', 'sync_partial_ok'), [1, 0])
    write_while_stopped(60, times_out)
    equal(stats(master, 'sync_full', 'sync_partial_ok'), [1, 1])
    write_while_stopped(130)
    equal(stats(master, 'sync_full', 'sync_partial_err'), [2, 1])
    true(b'repl-backlog-disk-size' in master.log(), 'the log says why')


@suite.test
def a_polite_stop_leaves_followers_with_all(t):
    master = t.start()
    c = master.conn()
    server = follower(t, 'redis7', master)
    catch_up(master, server)
    with stopped(server):
        c.pipeline([('SET', 'big', MEGABYTE), ('INCR', 'count')] * 40)
        os.kill(master.pid, signal.SIGTERM)
        true(c.at_end(), 'clients are closed')
    equal(master.process.wait(20), 0)
    master.kill()
    equal(server.conn()('GET', 'count'), b'40')


@suite.test
def deadlines_of_fields_are_not_lost_on_redis_7(t):
    master = t.start(args=['--repl-timeout', 3])
    c = master.conn()
    c('HSET', 'h', 'f', 'v')
    server = follower(t, 'redis7', master)
    catch_up(master, server)
    c.pipeline([('MULTI',), ('SET', 'with it', 1), ('HEXPIRE', 'h', 900, 'FIELDS', 1, 'f'), ('EXEC',)])
    wait_until(lambda: b'hash fields have TTLs' in server.log(), 10, 'it is told why')
    true(b'hash fields have TTLs' in master.log(), 'the log says why')
    equal((c('WAIT', 1, 10), server.conn()('KEYS', '*')), (0, [b'h']))
    c('HPERSIST', 'h', 'FIELDS', 1, 'f')
    c('CONFIG', 'SET', 'repl-timeout', 1)
    wait_until(lambda: stats(master, 'sync_full') == [2], 10, 'it is let in')
    c('CONFIG', 'SET', 'repl-timeout', 60)
    equal(same(master, server), 2)


@suite.spread_test
def redis_cli_gets_a_snapshot_of_one_moment(t):
    master = t.start(args=['--requirepass', 'secret'])
    c = master.conn()
    c('AUTH', 'secret')
    c('ACL', 'SETUSER', 'default', 'nopass')
    fill_large(c)
    c.pipeline([('SET', 'key %d' % i, i) for i in range(20000)])
    loader = masters.real(t, 'redis7')
    tool, path = loader.binary[:-len('server')], os.path.join(loader.dir, 'dump.rdb')
    churner = Churner(master, SEED)
    for _ in range(3):
        churner.write(100)
        subprocess.run([tool + 'cli', '-p', str(master.port), '--rdb', path], check=True, capture_output=True,
                       timeout=60)
        true(b'Checksum OK' in subprocess.check_output([tool + 'check-rdb', path]), 'the file is good')
        loader.conn()('DEBUG', 'RELOAD', 'NOSAVE')
        is_one_moment(loader)
        equal(loader.conn()('DBSIZE'), c('DBSIZE'))
    churner.stop()
    equal(stats(master, 'connected_slaves', 'repl_backlog_active', 'master_repl_offset', 'rdb_saves'), [0] * 4)
    equal(os.listdir(master.dir), ['server.log'])


@suite.test
def a_member_of_a_cluster_is_followed(t):
    """Entries of streams come late from the other node; what that empties makes the follower copy anew."""
    with clusters.Cluster(t, 2) as cluster:
        master = cluster.nodes[1]
        followers = [follower(t, peer, master) for peer in ('redis8', 'valkey9')]
        catch_up(master, *followers)
        cluster.network.delay_s = 0.005
        with clusters.Writers(cluster, SEED, random_core_write):
            conns = [node.conn() for node in cluster.nodes.values()]
            for i in range(COMMANDS // 20):
                conns[i % 2]('XADD', 'shared', '*', 'n', i)
                time.sleep(0.001)
        cluster.network.isolate(2)      # so that one comes late for sure
        for c in reversed(conns):
            time.sleep(0.005)
            c('XADD', 'shared', '*', 'n', 'last')
        cluster.network.heal()
        for count in (0, 5, -5):    # runs of them, all over a list
            conns[1].pipeline([('RPUSH', count, *'abbcbabbbcabbba'), ('WAIT', 1, 0), ('LREM', count, count, 'b')])
        cluster.wait_equal()
        same(master, *followers, left_out=STREAM_COUNTS)
        true('cmdstat_xsetid' in followers[0].info('commandstats'), 'some came late')
        equal(stats(master, 'sync_full'), [2])
        conns[1]('FLUSHALL')
        equal(cluster.wait_equal(), {})
        equal(same(master, *followers), 0)


@suite.test
def a_merge_lowers_the_last_id_of_a_stream(t):
    """The replica has deleted the peer's entry by then, and Redis sets no last ID below one that it has deleted."""
    with clusters.Cluster(t, 2) as cluster:
        master = cluster.nodes[1]
        followers = [follower(t, peer, master) for peer in ('redis8', 'valkey9')]
        catch_up(master, *followers)
        c, peer = master.conn(), cluster.nodes[2].conn()
        cluster.network.isolate(2)
        c('XADD', 'one entry', '5-1', 'f', 'kept')
        c('XADD', 'lowest entry', '0-1', 'f', 'kept')
        c('XGROUP', 'CREATE', 'no entry', 'g', 0, 'MKSTREAM')
        keys = 'one entry', 'lowest entry', 'no entry'
        for key in keys:
            peer('XADD', key, '9-1', 'f', 'deleted')
        peer('DEL', *keys)
        cluster.network.heal()
        equal(peer('WAIT', 1, 0), 1)
        equal([c('XADD', key, '6-1', 'f', 'later') for key in keys], [b'6-1'] * 3)
        equal(same(master, *followers, left_out=STREAM_COUNTS), 3)
        equal(stats(master, 'sync_full'), [2])


# ---------------------------------------------------------------- the protocol

class Listener:
    """Says PSYNC, or SYNC if it knows no history, and what else a test wants."""

    def __init__(self, master, history='?', offset=-1, port=7):
        self.conn = master.conn()
        self.conn('REPLCONF', 'listening-port', port, 'capa', 'eof')
        self.conn.send([('PSYNC', history, offset) if history else ('SYNC',)])
        self.answer = self.line().split()
        if self.answer[0] == b'+FULLRESYNC':
            self.history, self.offset = self.answer[1], int(self.answer[2])
            self.snapshot = self.bytes(int(self.line()[1:]))
        elif not history:
            self.snapshot = self.bytes(int(self.answer[0][1:]))

    def bytes(self, count):
        while len(self.conn.buf) - self.conn.pos < count:
            self.conn._fill()
        self.conn.pos += count
        return bytes(self.conn.buf[self.conn.pos - count:self.conn.pos])

    def line(self):
        return self.conn._line().lstrip(b'\n')

    def hears(self, *commands):
        for words in commands:
            equal(resp.plain(self.conn.read()), words.encode().split())
            self.offset += len(resp.encode(words.split()))

    def acks(self, offset):
        self.conn.send([('REPLCONF', 'ACK', offset)])


@suite.test
def the_stream_and_what_is_shown_of_it(t):
    master = t.start(args=['--repl-ping-replica-period', 1000, '--shutdown-timeout', 0])
    c = master.conn()
    one = Listener(master)
    equal(one.snapshot[:9], b'REDIS0010')
    c.pipeline([('RPUSH', 'l', 'a', 'b'), ('SELECT', 3), ('MULTI',), ('SET', 'a', 1), ('SET', 'b', 2), ('EXEC',),
                ('INCR', 'a'), ('GET', 'a'),
                ('MULTI',), ('MOVE', 'b', 12), ('SELECT', 0), ('LREM', 'l', 0, 'a'), ('SELECT', 3),
                ('RENAME', 'a', 'c'), ('EXEC',), ('PUBLISH', 'news', 'x')])
    one.hears('SELECT 0', 'RPUSH l a b', 'MULTI', 'SELECT 3', 'SET a 1', 'SET b 2', 'EXEC', 'SET a 2',
              'MULTI', 'MOVE b 12', 'SELECT 0', 'LREM l 0 a', 'SELECT 3', 'RENAME a c', 'EXEC', 'PUBLISH news x')
    changed = one.offset
    one.acks(changed + 1000)    # it cannot have that
    one.acks(changed - 1)
    equal(c('WAIT', 1, 30), 0)
    one.hears('REPLCONF GETACK *')
    one.acks(changed)
    equal(c('WAIT', 1, 0), 1)
    offset = stats(master, 'master_repl_offset')[0]
    equal(c('ROLE'), [b'master', offset, [[b'127.0.0.1', b'7', b'%d' % changed]]])
    info = master.info('replication')
    true(info['slave0'].startswith('ip=127.0.0.1,port=7,state=online,offset=%d,lag=' % changed), info['slave0'])
    equal((info['master_replid'].encode(), info['repl_backlog_histlen']), (one.history, str(offset)))
    true(b' flags=S ' in c('CLIENT', 'LIST', 'TYPE', 'replica'), 'CLIENT LIST')
    equal(c('CLIENT', 'KILL', 'TYPE', 'replica'), 1)

    again = Listener(master, one.history, changed + 1)
    equal(again.answer, [b'+CONTINUE', one.history])
    again.offset = changed
    again.hears('REPLCONF GETACK *')
    two = Listener(master)
    c('FLUSHDB')
    two.hears('SELECT 3', 'FLUSHDB ASYNC')
    offset = two.offset
    for history, at in ((one.history, offset + 2), (one.history, 0), (one.history, -2 ** 63), (b'0' * 40, 1)):
        equal(Listener(master, history, at).answer[0], b'+FULLRESYNC')


@suite.test
def the_mark_in_a_list_cannot_be_learned(t):
    master = t.start(args=['--shutdown-timeout', 0])
    one = Listener(master)
    master.conn().pipeline([('RPUSH', 'l', 'a', 'b'), *[('LINSERT', 'l', 'AFTER', 'a', 'x')] * 2])
    heard = [resp.plain(one.conn.read()) for _ in range(12)]
    equal(len({words[3] for words in heard if words[0] == b'LINSERT'}), 2)


@suite.test
def without_followers_nothing_is_left(t):
    master = t.start(args=['--repl-backlog-ttl', 1, '--shutdown-timeout', 0])
    c = master.conn()
    one = Listener(master)
    c('SET', 'a', 1)
    one.conn.close()
    wait_until(lambda: stats(master, 'repl_backlog_active', 'mem_replication_backlog') == [0, 0], 10, 'it is given up')
    offset = stats(master, 'master_repl_offset')
    c('SET', 'a', 2)
    equal(stats(master, 'master_repl_offset'), offset)
    equal(Listener(master, one.history, offset[0] + 1).answer[0], b'+FULLRESYNC')


@suite.test
def rights_limits_and_a_disk_that_fails(t):
    master = t.start(args=['--enable-protected-configs', 'yes', '--save', ''])
    c = master.conn()
    c('ACL', 'SETUSER', 'reader', 'on', 'nopass', '~*', '+@all', '-@dangerous')
    c('ACL', 'SETUSER', 'replica', 'on', '>word', '+psync', '+replconf', '+ping')
    reader = master.conn()
    reader('AUTH', 'reader', '')
    for words in ('SYNC', 'PSYNC ? -1', 'REPLCONF capa eof'):
        equal(reader.call(words)[1][:6], b'NOPERM')
    c('CONFIG', 'SET', 'min-replicas-to-write', 1)
    mute = Listener(master, None)
    equal(c.call('SET', 'a', 1), ('-', b'NOREPLICAS Not enough good replicas to write.'))
    mute.conn.send([('RESET',)])    # it would not be that user any more, and could not be thrown out with him
    true(mute.conn.at_end(), 'a follower that says something else is closed')
    equal(c.call('EVAL', '#!lua\nreturn 1', 0)[1][:10], b'NOREPLICAS')
    catch_up(master, follower(t, 'redis7', master, '--masteruser', 'replica', '--masterauth', 'word'))
    equal((c('SET', 'a', 1), stats(master, 'min_slaves_good_slaves')), (b'OK', [1]))
    equal(c.call('REPLCONF', 'what', 'ever'), ('-', b'ERR Unrecognized REPLCONF option: what'))
    equal([x[0] for x in c.pipeline([('MULTI',), ('SYNC',), ('EXEC',)])], ['+', '-', '-'])

    many = [master.conn() for _ in range(40)]
    for conn in many:
        conn.send([('SYNC',)])
    answers = [conn._line().lstrip(b'\n')[:1] for conn in many]
    equal((answers.count(b'$'), answers.count(b'-')), (31, 9))
    c('CLIENT', 'KILL', 'USER', 'default')

    gone = os.path.join(master.dir, 'gone')
    os.mkdir(gone)
    c('CONFIG', 'SET', 'dir', gone)
    os.rmdir(gone)
    true(b'cannot write a snapshot' in b' '.join(Listener(master).answer), 'it is told why')


@suite.test
def a_stop_in_the_middle(t):
    """The harness demands a clean end: here with snapshots in every state, and a backlog on the disk."""
    master = t.start(args=['--shutdown-timeout', 0])
    c = master.conn()
    c('DEBUG', 'POPULATE', 200000)
    deaf = Listener(master)
    c.pipeline([('SET', 'big', MEGABYTE)] * 40)
    waiting = []
    for pause_s in (0, 0.01, 0.05, 0.1, 0.02):
        with master.conn() as gone:
            gone.send([('SYNC',)])
            time.sleep(pause_s)
    for _ in range(3):
        waiting.append(master.conn())
        waiting[-1].send([('PSYNC', '?', -1)])
        time.sleep(0.08)
    master.stop()
    deaf.conn.close()


if __name__ == '__main__':
    suite.main()
