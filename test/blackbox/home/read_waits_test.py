#!/usr/bin/python3
"""A read waits for the commit, or the sync, of the writes that it shows, and of no others.

Stalled disks under `appendfsync always` hold both back, while the home keeps its lease. All keys share a partition."""
import contextlib
import os
import select
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from disk import Disk  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed, others, wait_home  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('read-waits', spread=True)

ALWAYS = '--appendonly', 'yes', '--appendfsync', 'always', '--enable-debug-command', 'yes'
KEY, OTHER = '{t}key', '{t}other'
CLEAN = ['{t}clean%d' % i for i in range(6)]    # one may collide with a changed key, but hardly all
SET, GET = ('SET', KEY, 1), ('GET', KEY)

# What exists, what changes it, a read that shows the change, and its reply.
CHANGES = [
    ([], [SET], GET, b'1'),
    ([SET], [('INCR', KEY)], ('MGET', CLEAN[0], KEY), [b'clean', b'2']),
    ([SET], [('DEL', KEY)], GET, None),
    ([SET], [('EXPIREAT', KEY, 9999999999)], ('EXPIRETIME', KEY), 9999999999),
    ([SET], [('RENAME', KEY, OTHER)], ('EXISTS', KEY), 0),
    ([SET], [('RENAME', KEY, OTHER)], ('GET', OTHER), b'1'),
    ([SET], [('MOVE', KEY, 2)], GET, None),
    ([('SADD', KEY, 'a')], [('SPOP', KEY)], ('TYPE', KEY), b'none'),
    ([('HSET', KEY, 'f', 1)], [('HEXPIREAT', KEY, 9999999999, 'FIELDS', 1, 'f')],
     ('HEXPIRETIME', KEY, 'FIELDS', 1, 'f'), [9999999999]),
    ([('XADD', KEY, '1-1', 'f', 1), ('XGROUP', 'CREATE', KEY, 'g', 0)], [('XGROUP', 'DESTROY', KEY, 'g')],
     ('XINFO', 'GROUPS', KEY), []),
    ([], [('MULTI',), SET, ('INFO', 'clients'), ('SET', OTHER, 1), ('EXEC',)], GET, b'1'),
    ([], [('EVAL', "redis.call('SET', KEYS[1], 1)", 1, KEY)], GET, b'1'),
    ([SET], [('EVAL', "redis.call('DEL', ARGV[1])", 0, KEY)], GET, None),
    ([('JSON.SET', KEY, '$', '{"a":1}')], [('JSON.NUMINCRBY', KEY, '$.a', 1)], ('JSON.GET', KEY), b'{"a":2}'),
    ([('BF.ADD', KEY, 'a')], [('BF.ADD', KEY, 'b')], ('BF.EXISTS', KEY, 'b'), 1),
    # These reads do not declare the key that they show.
    ([('RPUSH', OTHER, 'key')], [SET], ('SORT_RO', OTHER, 'BY', 'nosort', 'GET', '{t}*'), [b'1']),
    ([], [SET], ('EVAL_RO', "return redis.call('GET', ARGV[1])", 1, OTHER, KEY), b'1'),
    ([], [SET], ('KEYS', KEY), [KEY.encode()]),
]


def answered(conns, seconds=0):
    ready = select.select([c.sock for c in conns], [], [], seconds)[0]
    return [c for c in conns if c.sock in ready]


class Setup:
    """`server` runs the commands, and waits for `disks`. Reads enter through each of `entries`."""

    def __init__(self, server, disks, entries=None):
        self.server, self.disks, self.entries = server, disks, entries or [server]
        self.c, self.due = server.conn(), []

    def prepare(self, *commands):
        for reply in self.c.pipeline([('FLUSHALL',), *[('SET', key, 'clean') for key in CLEAN], *commands]):
            plain(reply)

    @contextlib.contextmanager
    def holding(self):
        with contextlib.ExitStack() as stack:
            for disk in self.disks:
                stack.enter_context(disk.stalled())
            yield
        for c, reply in self.due:
            equal(plain(c.read()), reply)
        self.due = []

    def count(self, section, prefix):
        lines = self.c('INFO', section).decode().splitlines()
        return sum(int(line.split(':')[1].removeprefix('calls=').split(',')[0]) for line in lines
                   if line.startswith(prefix))

    @contextlib.contextmanager
    def until_more(self, section, prefix, count=1):
        before = self.count(section, prefix)
        yield
        wait_until(lambda: self.count(section, prefix) >= before + count, 60, '%s has risen' % prefix, 0.002)

    def run(self, *commands, entry=None):
        """Returns the connection once they have run."""
        c = (entry or self.server).conn()
        with self.until_more('commandstats', 'cmdstat_' + commands[-1][0].lower()):
            c.send(commands)
        return c

    def check_clean(self, entry):
        conns = [entry.conn() for _ in CLEAN]
        with self.until_more('commandstats', 'cmdstat_getrange', len(CLEAN)):
            for c, key in zip(conns, CLEAN):
                c.send([('GETRANGE', key, 0, -1)])
        true(answered(conns, 30), 'a read of an unchanged key is answered')
        equal(plain(answered(conns)[0].read()), b'clean')

    def check(self, read, reply, has_clean=True):
        for entry in self.entries:
            c = self.run(read, entry=entry)
            if has_clean:
                self.check_clean(entry)
            for server in self.server, entry:   # each shard ends the iteration in which it would have replied
                server.info('stats')
            true(not answered([c]), '%s waits' % (read,))
            self.due.append((c, reply))


def check_commands(s):
    for existing, change, read, reply in CHANGES:
        s.prepare(*existing)
        with s.holding(), s.run(*change):
            s.check(read, reply)

    s.prepare()
    blocked = s.server.conn()
    with s.until_more('clients', 'blocked_clients'):
        blocked.send([('BLMOVE', OTHER, KEY, 'LEFT', 'LEFT', 0)])
    with s.holding(), s.run(('RPUSH', OTHER, 'job')):
        s.check(('LLEN', KEY), 1)
        true(not answered([blocked]), 'the served client waits')
    check_change_of_all(s, 'FLUSHDB')


def check_change_of_all(s, *command):
    s.prepare(SET)
    with s.holding(), s.run(command):
        s.check(GET, None, has_clean=False)


def check_expiry(s):
    """The TTL is committed. Then the key or field is removed, by the read or in the background."""
    for is_active in 0, 1:
        for existing, counter, read in (
                ([('SET', KEY, 1, 'PX', 1)], 'expired_keys', GET),
                ([('HSET', KEY, 'f', 1, 'g', 1), ('HPEXPIRE', KEY, 1, 'FIELDS', 1, 'f')], 'expired_subkeys',
                 ('HGET', KEY, 'f'))):
            s.prepare(('DEBUG', 'SET-ACTIVE-EXPIRE', 0), *existing, ('DEBUG', 'SLEEP', 0.003))
            with s.holding():
                with s.until_more('stats', counter + ':', is_active):
                    s.c('DEBUG', 'SET-ACTIVE-EXPIRE', is_active)
                s.check(read, None)


def check_eviction(s):
    """A read that has had to make room does not show the eviction."""
    s.prepare(('SET', KEY, 1, 'EX', 1000), ('CONFIG', 'SET', 'maxmemory-policy', 'volatile-lru'))
    with s.holding(), s.server.conn() as c:
        with s.until_more('stats', 'evicted_keys'):
            c.send([('CONFIG', 'SET', 'maxmemory', 1), ('GET', 'in another partition'), ('PING',)])
        equal([plain(c.read()) for _ in range(3)], [b'OK', None, b'PONG'])
        s.check(GET, None)
    s.c('CONFIG', 'SET', 'maxmemory', 0)


def check_tracking(s):
    """An invalidation comes before the commit, so the read that it causes has to wait."""
    for entry in s.entries:
        s.prepare(SET)
        c = entry.conn()
        c.pipeline([('HELLO', 3), ('CLIENT', 'TRACKING', 'ON'), GET])
        with s.holding(), s.run(('INCR', KEY)):
            equal(plain(c.read()), [b'invalidate', [KEY.encode()]])
            with s.until_more('commandstats', 'cmdstat_get'):
                c.send([GET])
            s.run(('INCR', KEY))
            s.check_clean(entry)
            true(not answered([c]), 'neither the reply nor the next invalidation is sent')
        equal([plain(c.read()), plain(c.read())], [b'2', [b'invalidate', [KEY.encode()]]])


def check_all(s):
    check_commands(s)
    check_change_of_all(s, 'SWAPDB', 0, 1)
    check_tracking(s)
    check_expiry(s)
    check_eviction(s)


def on_disks(count):
    """Returns the disks by node, and the options for a Cluster."""
    disks = {node: Disk('preload') for node in range(1, count + 1)}

    def prepare(node, server):
        server.env = disks[node].env
    return disks, {'each': lambda node: ('--dir', disks[node].path, *disks[node].args), 'prepare': prepare}


@suite.test
def one_node_waits_for_the_sync_of_its_keys(t):
    disk = Disk('preload')
    check_all(Setup(t.start(args=[*ALWAYS, '--dir', disk.path, *disk.args], env=disk.env), [disk]))


@suite.test
def a_member_waits_for_the_sync_of_its_keys(t):
    disks, how = on_disks(2)
    with Cluster(t, 2, ALWAYS, **how) as cluster:
        s = Setup(cluster.nodes[1], [disks[1]])
        check_commands(s)
        for change, reply in (('INCR', KEY), b'2'), (('DEL', KEY), None):
            s.prepare(SET, ('WAIT', 1, 0))
            with s.holding():
                with s.until_more('persistence', 'rdb_changes_since_last_save'):
                    cluster.call(2, *change)
                s.check(GET, reply)
        check_eviction(s)


@suite.test
def the_home_waits_for_the_commit_of_its_keys(t):
    disks, how = on_disks(3)
    with homed(t, 3, '--topology', 'consistent', *ALWAYS, keys='*', **how) as cluster:
        home = wait_home(cluster)
        rest = others(cluster, home)
        check_all(Setup(cluster.nodes[home], [disks[node] for node in rest],
                        [cluster.nodes[home], cluster.nodes[rest[0]]]))


@suite.test
def a_move_counts_for_all_keys(t):
    disks, how = on_disks(3)
    with homed(t, 3, *ALWAYS, keys='{t}*', **how) as cluster:
        home = wait_home(cluster)
        rest = others(cluster, home)
        s = Setup(cluster.nodes[home], [disks[node] for node in rest])
        s.prepare(SET)
        with s.holding():
            with s.until_more('cluster', 'cluster_home_index'):
                mover = s.run(('CONFIG', 'SET', 'cluster-home-keys', '{t}* more:*'))
            s.check(GET, b'1', has_clean=False)
        equal(plain(mover.read()), b'OK')
        cluster.settle(patterns='{t}* more:*')


@suite.test
def a_new_term_begins_with_all_keys_committed(t):
    """The third home is the first again."""
    disks, how = on_disks(2)
    with homed(t, 2, '--topology', 'consistent', *ALWAYS, keys='*', **how) as cluster:
        home = wait_home(cluster)
        Setup(cluster.nodes[home], []).prepare(SET)
        for value in b'2', b'3':
            cluster.call(home, 'SENTINEL', 'FAILOVER', 'mymaster')
            wait_home(cluster, but=home)
            home = cluster.settle()
            s = Setup(cluster.nodes[home], [disks[node] for node in others(cluster, home)])
            with s.holding(), s.run(('INCR', KEY)):
                s.check(GET, value)


if __name__ == '__main__':
    suite.main()
