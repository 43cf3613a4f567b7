#!/usr/bin/python3
"""What the clients of a cluster member see of other nodes' changes, and of expiry while a peer is away."""
import contextlib
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from queries import info  # noqa: E402
from resp import ConnectionClosed, plain  # noqa: E402

suite = Suite('member')
LOCAL = ['--bind', '127.0.0.1']
EVENTS = LOCAL + ['--notify-keyspace-events', 'EA']


def listen(server):
    listener = server.conn()
    listener('PSUBSCRIBE', '__keyevent@0__:*')
    return listener


def next_event(listener):
    """As 'event key'."""
    _, _, channel, key = plain(listener.read())
    return '%s %s' % (channel.decode().split(':')[1], key.decode())


def events_until(listener, last):
    """Up to and including `last`."""
    events = []
    while last not in events:
        events.append(next_event(listener))
    return events


def cut_off(cluster, node):
    cluster.wait_equal()
    cluster.wait_stable()
    cluster.network.isolate(node)


def is_blocked(c, clients):
    return info(c, 'clients')['blocked_clients'] == str(clients)


def clients_notice(t, by_repair):
    with Cluster(t, 2, EVENTS + ['--appendonly', 'yes', '--appendfsync', 'always']) as cluster:
        one, two = (cluster.nodes[n].conn() for n in (1, 2))
        one('XGROUP', 'CREATE', 'grouped', 'g', 0, 'MKSTREAM')
        one('MSET', 'watched', 1, 'goes', 1)
        cut_off(cluster, 2)
        listener = listen(cluster.nodes[1])
        watcher, *blocked = (cluster.nodes[1].conn() for _ in range(4))
        watcher('WATCH', 'watched')
        for c, line in zip(blocked, ['BLPOP list 0', 'XREAD BLOCK 0 STREAMS stream 0',
                                     'XREADGROUP GROUP g ann BLOCK 0 STREAMS grouped >']):
            c.send([line.split()])
        wait_until(lambda: is_blocked(one, 3), 20, 'they are blocked')
        for line in 'SET watched 2', 'DEL goes', 'RPUSH list a', 'XADD stream 1-1 n 1', 'XADD grouped 1-1 n 1':
            two(*line.split())
        if by_repair:  # the changes are lost, and only their result is on disk
            cluster.nodes[2].kill()
            wait_until(lambda: not cluster.network.holds_bytes_of(2), 20, 'its connections are closed')
        cluster.network.heal()
        if by_repair:
            cluster.nodes[2].start()
        equal([plain(c.read()) for c in blocked],
              [[b'list', b'a'], *[[[key, [[b'1-1', [b'n', b'1']]]]] for key in (b'stream', b'grouped')]])
        cluster.wait_equal()
        equal(plain(watcher.pipeline([('MULTI',), ('PING',), ('EXEC',)])[2]), None)
        if by_repair:   # it cannot report keys that came and went meanwhile, so it ends with a disconnect
            wanted, events = ['restore list', 'restore stream'], []
            with contextlib.suppress(ConnectionClosed):
                while True:
                    events.append(next_event(listener))
        else:
            one('SET', 'end', 1)
            wanted, events = ['rpush list', 'xadd stream'], events_until(listener, 'set end')
        equal([events.count(event) for event in ['set watched', 'del goes', *wanted]], [1] * 4, repr(events))


@suite.test
def clients_notice_changes_of_a_peer(t):
    clients_notice(t, False)


@suite.test
def clients_notice_a_repair(t):
    clients_notice(t, True)


@suite.test
def keys_and_fields_expire_once_while_a_peer_is_away(t):
    with Cluster(t, 2, EVENTS + ['--enable-debug-command', 'yes']) as cluster:
        one = cluster.nodes[1].conn()
        one('SET', 'key', 1)
        one('HSET', 'hash', 'goes', 1, 'stays', 1)
        one('HSET', 'emptied', 'goes', 1)
        cut_off(cluster, 2)
        listener = listen(cluster.nodes[1])
        for line in 'PEXPIRE key 20', 'HPEXPIRE hash 40 FIELDS 1 goes', 'HPEXPIRE emptied 60 FIELDS 1 goes':
            one(*line.split())
        wait_until(lambda: one('DBSIZE') == 1 and one('HLEN', 'hash') == 1, 20, 'they have expired')
        true(info(one, 'keyspace')['db0'].startswith('keys=1,expires=0,'), 'INFO counts no expired key')
        equal([one('KEYS', '*'), one('SCAN', 0, 'COUNT', 1000)[1]], [[b'hash']] * 2)
        equal({one('RANDOMKEY') for _ in range(20)}, {b'hash'})
        for key in 'key', 'emptied':
            equal([one('EXISTS', key), one('OBJECT', 'ENCODING', key), one('MEMORY', 'USAGE', key), one('DUMP', key)],
                  [0, None, None, None])
            equal(one.call('DEBUG', 'OBJECT', key)[0], '-')
        equal([one('HDEL', 'hash', 'goes'), one('HSET', 'hash', 'goes', 2)], [0, 1])
        true(b'expired: kept' in one('DEBUG', 'WHY', 'key'), 'it is kept')
        cluster.heal()
        cluster.wait_equal()
        wait_until(lambda: one('DEBUG', 'WHY', 'key') == b'settled', 20, 'it is freed')
        one('SET', 'end', 1)
        equal(sorted(x for x in events_until(listener, 'set end') if x.split()[0] in ('expired', 'hexpired', 'del')),
              ['del emptied', 'expired key', 'hexpired emptied', 'hexpired hash'])
        equal([info(one, 'stats')[name] for name in ('expired_keys', 'expired_subkeys')], ['1', '2'])


@suite.test
def a_replica_loses_an_expired_key_and_gets_it_back_when_it_was_renewed(t):
    with Cluster(t, 2, LOCAL) as cluster:
        one, two = (cluster.nodes[n].conn() for n in (1, 2))
        follow = LOCAL + ['--replicaof', '127.0.0.1 %d' % cluster.nodes[1].port]
        one('HSET', 'session', 'user', 'ann')
        one('SET', 'ends', 1)
        replicas = [t.start(args=follow).conn()]
        wait_until(lambda: replicas[0].call('DBSIZE') == (':', 2), 20, 'the replica has both')
        cut_off(cluster, 2)
        for key in 'session', 'ends':
            one('PEXPIRE', key, 20)
        one('SET', 'stays', 1)
        wait_until(lambda: one('DBSIZE') == 1, 20, 'they have expired')
        two('EXPIRE', 'session', 1000)
        replicas.append(t.start(args=follow).conn())
        for c in replicas:
            wait_until(lambda c=c: c.call('DBSIZE') == (':', 1), 20, 'the replica has only what has not expired')
        cluster.network.heal()
        for c in one, *replicas:
            wait_until(lambda c=c: c('HGET', 'session', 'user') == b'ann', 20, 'the session is back')
            equal([c('DBSIZE'), c('PEXPIRETIME', 'session')], [2, two('PEXPIRETIME', 'session')])


@suite.test
def expired_keys_are_evicted_before_any_other(t):
    for policy in 'noeviction', 'allkeys-random':
        with Cluster(t, 2, LOCAL + ['--maxmemory-policy', policy]) as cluster:
            one = cluster.nodes[1].conn()
            one.pipeline([('SET', 'old%d' % i, 'x' * 10000) for i in range(400)])
            cut_off(cluster, 2)
            one.pipeline([('PEXPIRE', 'old%d' % i, 1) for i in range(400)])
            wait_until(lambda: one('DBSIZE') == 0, 20, 'they have expired')
            one('CONFIG', 'SET', 'maxmemory', int(info(one, 'memory')['used_memory']))
            for i in range(200):
                one('SET', 'new%d' % i, 'x' * 10000)
            equal(one('DBSIZE'), 200, policy)
            true(int(info(one, 'stats')['evicted_keys']) > 0, 'memory was short')


@suite.test
def keys_made_after_the_last_contact_are_freed_at_once(t):
    with Cluster(t, 2, LOCAL + ['--enable-debug-command', 'yes']) as cluster:
        one = cluster.nodes[1].conn()
        one('SET', 'old', 1)
        cut_off(cluster, 2)
        one('PEXPIRE', 'old', 1)
        names = []

        def one_is_freed():
            names.append('new%d' % len(names))
            one('SET', names[-1], 1, 'PX', 1)
            return len(names) > 3 and b'newest write' not in one('DEBUG', 'WHY', names[-4])
        wait_until(one_is_freed, 30, 'a new key is freed', 0.1)
        true(b'expired: kept' in one('DEBUG', 'WHY', 'old'), 'the old one is kept')


@suite.test
def shared_counters_and_groups_settle(t):
    with Cluster(t, 3, LOCAL) as cluster:
        clients = [s.conn() for s in cluster.nodes.values()]
        clients[0]('XGROUP', 'CREATE', 'x', 'g', 0, 'MKSTREAM')
        cut_off(cluster, 3)
        for n, c in enumerate(clients):
            for words in ('INCRBYFLOAT', 'count', 0.1), ('XADD', 'x', '*', 'n', n), ('DEL', 'none'):
                c(*words)
            c('XREADGROUP', 'GROUP', 'g', n, 'STREAMS', 'x', '>')
        wait_until(lambda: cluster.info(1)['cluster_unsettled_keys'] != '0', 20, 'the DEL is not stable')
        cluster.heal()
        cluster.wait_equal()
        cluster.wait_stable()


@suite.test
def a_tombstone_does_not_slow_the_collection_that_follows_it(t):
    with Cluster(t, 3, LOCAL) as cluster:
        one, two = cluster.nodes[1], cluster.nodes[2]
        cut_off(cluster, 3)  # so the tombstone stays

        def cpu_s(key):
            before = one.cpu_s() + two.cpu_s()
            one.conn().pipeline([('RPUSH', key, n) for n in range(8000)] + [('LPOP', key)] * 4000)
            wait_until(lambda: two.conn()('LINDEX', key, 0) == b'4000', 60, 'all has arrived')
            return one.cpu_s() + two.cpu_s() - before
        one.conn()('DEL', 'deleted')
        fresh, deleted = cpu_s(b'fresh'), cpu_s(b'deleted')
        true(deleted < 5 * fresh + 0.5, '%.2f s of CPU, and %.2f s without a tombstone' % (deleted, fresh))
        equal(two.conn()('LRANGE', 'deleted', 0, -1), [b'%d' % n for n in range(4000, 8000)])


if __name__ == '__main__':
    suite.main()
