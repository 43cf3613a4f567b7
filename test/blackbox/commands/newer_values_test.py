#!/usr/bin/python3
"""Conditional writes, MSETEX and INCREX across restarts, in an active-active cluster and with a replication factor;
the events of replaced values. Their replies are in test/scripts/ and test/differential/newer_values.py."""
import os
import re
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Skip, Suite, equal, true, wait_until  # noqa: E402
from placement import key_on, placed  # noqa: E402
from queries import fails  # noqa: E402
from resp import plain  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('newer-values')

FAR_MS = 4000000000000


def run(c, lines):
    return [c(*line.split()) for line in lines.split(';')]


def values_and_ttls(c):
    return {key: (c('GET', key), c('PEXPIRETIME', key)) for key in c('KEYS', '*')}


@suite.test
def the_wal_has_every_change(t):
    server = t.start(['--appendonly', 'yes', '--appendfsync', 'always'])
    run(server.conn(), f'MSETEX 3 a 1 b 2 c 3 PXAT {FAR_MS}; SET a 4 IFEQ 1 KEEPTTL; SET a 5 IFEQ 1; DELEX b IFEQ 2;'
        f'INCREX c BYINT 9 UBOUND 7 SATURATE PERSIST; INCREX d BYFLOAT 1.5 PXAT {FAR_MS + 1}; SET e x; DELIFEQ e x;'
        f'INCREX f BYFLOAT 1e20 PXAT {FAR_MS}; INCREX f BYFLOAT 1 UBOUND 0.3 SATURATE')
    server.kill()
    server.start()
    equal(values_and_ttls(server.conn()),
          {b'a': (b'4', FAR_MS), b'c': (b'7', -1), b'd': (b'1.5', FAR_MS + 1), b'f': (b'0.3', FAR_MS)})


@suite.test
def concurrent_commands_merge(t):
    with Cluster(t, 2) as cluster:
        one, two = (node.conn() for node in cluster.nodes.values())
        run(one, 'MSET lock free kept old over 10 huge 1e20')
        cluster.wait_equal()
        cluster.network.isolate(2)
        for c in one, two:
            equal(run(c, f'INCREX hits BYINT 3 UBOUND 5 PXAT {FAR_MS} ENX; INCREX hits BYINT 3 UBOUND 5;'
                      'INCREX hits BYINT 3 UBOUND 5 SATURATE; INCREX over UBOUND 7 SATURATE;'
                      'INCREX real BYFLOAT 1.5; INCREX real BYFLOAT 9 UBOUND 2.25 SATURATE'),
                  [[3, 3], [3, 0], [5, 2], [7, -3], [b'1.5', b'1.5'], [b'2.25', b'0.75']])
        equal(run(one, f'SET lock one IFEQ free; SET unseen x; MSETEX 2 a 1 b 1 NX PXAT {FAR_MS}; DELEX kept IFEQ old;'
                  'INCREX huge BYFLOAT 1 UBOUND 0.3 SATURATE')[:4], [b'OK', b'OK', 1, 1])
        time_ms = int(one('TIME')[0]) * 1000 + 1000
        wait_until(lambda: int(two('TIME')[0]) * 1000 >= time_ms, 10, 'the other node writes later')
        equal(run(two, f'SET lock two IFEQ free; DELEX unseen IFNE y; MSETEX 2 b 2 c 2 NX PXAT {FAR_MS + 1};'
                  'SET kept new IFEQ old'), [b'OK', 0, 1, b'OK'])
        cluster.heal()
        cluster.wait_equal()
        equal(values_and_ttls(one),
              {b'hits': (b'10', FAR_MS), b'over': (b'4', -1), b'real': (b'4.5', -1), b'huge': (b'0.3', -1),
               b'lock': (b'two', -1), b'kept': (b'new', -1), b'unseen': (b'x', -1),
               b'a': (b'1', FAR_MS), b'b': (b'2', FAR_MS + 1), b'c': (b'2', FAR_MS + 1)})
        equal(one('INCREX', 'hits', 'UBOUND', 5), [10, 0])
        wait_until(lambda: re.search('Keys that match (b )?lock( b)? are', repr(two('DOCTOR'))), 20,
                   'the finding about SET IFEQ')


@suite.test
def lrm_counts_the_changes_of_other_members(t):
    changes = 'SET s 2; INCR n; APPEND a x; HSET h f 2; SADD t b; ZADD z 2 a; RPUSH l b; XADD x * f v; EXPIRE e 9000'
    keys = [line.split()[1] for line in changes.split(';')]
    with Cluster(t, 2, args=['--maxmemory-policy', 'allkeys-lrm']) as cluster:
        one, two = (node.conn() for node in cluster.nodes.values())
        run(one, 'MSET s 1 n 1 a 1 e 1; HSET h f 1; SADD t a; ZADD z 1 a; RPUSH l a; XADD x * f v; SET unchanged 1')
        cluster.wait_equal()
        wait_until(lambda: two('OBJECT', 'IDLETIME', 'unchanged') >= 2, 30, 'the keys have aged')
        run(one, changes)
        cluster.wait_equal()
        two('GET', 'unchanged')
        # One transaction reads all idle times at one moment.
        *idle, unchanged = run(two, ';'.join(['MULTI', *('OBJECT IDLETIME ' + key for key in keys + ['unchanged']),
                                              'EXEC']))[-1]
        equal([key for key, seconds in zip(keys, idle) if seconds >= unchanged], [])


@suite.test
def msetex_is_split_unless_it_has_a_condition(t):
    with placed(t, 3, 1) as cluster:
        here, there, far = (key_on(cluster, node) for node in (1, 2, 3))
        c = cluster.nodes[1].conn()
        keys = [there, here, far, there + 'x']
        equal(c('MSETEX', 4, keys[0], 'NX', keys[1], 2, keys[2], 3, keys[3], 4, 'PXAT', FAR_MS), 1)
        equal(c('MSETEX', 2, here, 5, far, 6, 'KEEPTTL'), 1)
        for words, code in ((['NX'], 'CROSSSLOT'), (['EX', 5, 'xx'], 'CROSSSLOT'), (['EX', 0], 'ERR'), (['x'], 'ERR')):
            fails(c.call('MSETEX', 2, there, 7, far, 7, *words), code)
        for count in 3, 0, 'x':
            fails(c.call('MSETEX', count, there, 7, far, 7), 'ERR')
        fails(c.call('MSETEX', 2, there, 7, far), 'ERR')
        equal(c('MGET', *keys), [b'NX', b'5', b'6', b'4'])
        equal({c('PEXPIRETIME', key) for key in keys}, {FAR_MS})
        equal(run(c, f'MSETEX 2 {far} 8 {far}x 8 NX; MSETEX 2 {there} 8 {there}x 8 XX; INCREX {there} UBOUND 9;'
                  f'DELEX {there} IFEQ 9; DELIFEQ {far} 6; EXISTS {there} {far}'), [0, 1, [9, 1], 1, 1, 0])


def events_of(server, lines):
    c, listener = server.conn(), server.conn()
    c('CONFIG', 'SET', 'notify-keyspace-events', 'EAoc')
    listener('PSUBSCRIBE', '__keyevent@0__:*')
    run(c, lines)
    c('RESTORE', 'b', 0, c('DUMP', 'a'), 'REPLACE')
    c('PUBLISH', '__keyevent@0__:end', '')
    heard = iter(lambda: plain(listener.read())[2:], [b'__keyevent@0__:end', b''])
    return [(channel.split(b':')[1], key) for channel, key in heard]


@suite.test
def replaced_values_have_the_events_of_redis(t):
    binary = servers.find_peer('redis88')
    if not binary:
        raise Skip('no Redis 8.8')
    lines = ('SET a 1; SET a 2; SET a 3 EX 100; SETEX a 100 4; GETSET a 1; INCR a; APPEND a 1; INCREX a EX 100;'
             'RPUSH l a; MSET l 1 a 2; MSETEX 1 l 1 EX 100; SADD t 1; SUNIONSTORE l t; ZUNIONSTORE l 1 t;'
             'ZRANGESTORE l l 0 -1; SORT t STORE l; BITOP OR l a; COPY t l REPLACE; RENAME l a; RENAME t a; SET b 1;'
             'GEOADD g 1 1 a; GEOSEARCHSTORE b g FROMLONLAT 1 1 BYRADIUS 1 km; SINTERSTORE g none')
    expected = events_of(t.start(binary=binary), lines)
    true((b'type_changed', b'l') in expected and (b'overwritten', b'a') in expected, expected)
    equal(events_of(t.start(), lines), expected)


if __name__ == '__main__':
    suite.main()
