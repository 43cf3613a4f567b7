#!/usr/bin/python3
"""Client-side caching (src/shard/tracking/): every kind of change invalidates, from any shard or node, within bounds.

test/scripts/tracking.script has the options and their errors."""
import contextlib
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from placement import heat, key_on, placed, set_factor  # noqa: E402
from queries import FLUSH, Tracker, fails  # noqa: E402
from resp import ConnectionClosed, plain  # noqa: E402

suite = Suite('tracking', spread=True)


def count(server, name):
    return int(server.info()['tracking_' + name])


@suite.test
def every_kind_of_change_invalidates(t):
    server = t.start()
    readers, writer = [Tracker(server) for _ in range(3)], server.conn()
    for before, change, wanted in [
            ('SET k 1', 'APPEND k 2', 'k'), ('SET k 1', 'EXPIRE k 1000', 'k'), ('SET k 1', 'RENAME k other', 'k'),
            ('SET other 1', 'RENAME other k', 'k'), ('SET k 1', 'MOVE k 1', 'k'), ('RPUSH k a b', 'LPOP k', 'k'),
            ('ZADD k 1 a 2 b 3 c', 'ZREMRANGEBYRANK k 0 1', 'k'), ('SADD other a', 'SUNIONSTORE k other', 'k'),
            ('XADD k 1-1 a b', 'XDEL k 1-1', 'k'), ('SET k 1', 'SWAPDB 0 1', FLUSH), ('SET k 1', 'FLUSHALL', FLUSH)]:
        writer('FLUSHALL')
        writer(before)
        for reader in readers:
            reader.drain()
            reader('TYPE', 'k')
        writer(change)
        equal([reader.drain() for reader in readers], [[wanted]] * 3, change)
    equal((count(server, 'clients'), count(server, 'total_keys'), count(server, 'total_items')), (3, 0, 0))


@suite.test
def expiry_and_eviction_invalidate_despite_noloop(t):
    server = t.start()
    reader = Tracker(server, 'NOLOOP')
    for commands in [('SET k 1 PX 20', 'GET k'), ('HSET k a 1 b 2', 'HPEXPIRE k 20 FIELDS 1 a', 'HGETALL k')]:
        for words in ('MULTI', *commands, 'EXEC'):
            reader(words)
        reader.hears('k')
    reader('HGETALL k')
    reader('CONFIG SET maxmemory-policy allkeys-lru maxmemory 1')
    reader.hears('k')


@suite.test
def a_read_that_has_blocked_is_invalidated_after_its_reply(t):
    server = t.start()
    reader = Tracker(server)
    reader.conn.send([('XREAD', 'BLOCK', 0, 'STREAMS', 'k', 0)])
    wait_until(lambda: server.info('clients')['blocked_clients'] == '1', 10, 'the client blocks')
    server.conn()('XADD k 1-1 a b')
    equal(list(plain(reader.conn.read())), [b'k'])
    equal(reader.drain(), ['k'])
    broadcast = Tracker(server, 'BCAST', 'PREFIX', 'a')
    equal(broadcast('XREAD BLOCK 1 STREAMS a b 0 0'), None)
    equal(broadcast.drain(), ['a'])


@suite.test
def a_redirect_reaches_another_shard_and_reports_its_end(t):
    server = t.start()
    target, writer = server.conn(), server.conn()
    target_id = target('CLIENT ID')
    target('SUBSCRIBE __redis__:invalidate')
    readers = [Tracker(server, 'REDIRECT', target_id) for _ in range(2)]
    for number, reader in enumerate(readers):
        reader('GET', number)
        writer('SET', number, 1)
        equal(plain(target.read()), [b'message', b'__redis__:invalidate', [b'%d' % number]])
    fails(writer.call('CLIENT', 'TRACKING', 'ON', 'REDIRECT', target_id, 'REDIRECT', target_id), 'ERR', 'single')
    readers[0]('GET k')
    target('QUIT')
    writer('SET k 1')
    equal(plain(readers[0].conn.read()), [b'tracking-redir-broken', target_id])
    info = readers[0]('CLIENT INFO')
    true(b' flags=tR ' in info and b' redir=%d ' % target_id in info, info)


@suite.test
def clients_keep_tracking_when_they_change_shards(t):
    server = t.start()
    readers, writer = [Tracker(server, *options) for options in [(), ('BCAST',)] * 3], server.conn()
    for shards in (4, 1, 3):
        for reader in readers:
            reader('GET k')
        writer('CONFIG', 'SET', 'shards', shards)
        writer('INCR k')
        for reader in readers:
            reader.hears('k')


@suite.test
def the_table_is_bounded_in_keys_and_bytes(t):
    server = t.start(['--tracking-table-max-keys', 100])
    reader = Tracker(server)
    keys = ['k%d' % i for i in range(1000)]
    reader('MGET', *keys)
    evicted = reader.drain()
    equal((len(evicted), count(server, 'total_keys')), (900, 100))
    server.conn()('MSET', *(word for key in keys for word in (key, 1)))
    equal(sorted(evicted + reader.drain()), sorted(keys))
    for i in range(20):
        reader('GET', str(i) + 'x' * (1 << 20))
    equal((len(reader.drain()), count(server, 'total_keys')), (5, 15))


@suite.test
def prefixes_are_bounded(t):
    c = t.start().conn()
    many = [word for i in range(4097) for word in ('PREFIX', '%04d' % i)]
    fails(c.call('CLIENT', 'TRACKING', 'ON', 'BCAST', *many), 'ERR', 'at most 4096 prefixes')
    fails(c.call('CLIENT', 'TRACKING', 'ON', 'BCAST', 'PREFIX', 'x' * (2 << 20)), 'ERR', '1048576 bytes')
    equal(c('CLIENT GETREDIR'), -1)


@suite.test
def a_client_that_does_not_read_gets_a_flush_instead(t):
    server = t.start()
    reader, writer = Tracker(server, 'BCAST'), server.conn()
    for _ in range(100):
        writer('SET', 'x' * (1 << 19), 1)
    heard = []
    wait_until(lambda: heard.extend(reader.drain()) or FLUSH in heard, 30, 'a flush comes')
    true(len(heard) < 90, '%d invalidations were kept' % len(heard))
    writer('SET k 1')
    reader.hears('k')


@suite.test
def a_primary_invalidates_by_its_stream_and_a_full_sync(t):
    primary, replica = t.start(['--repl-diskless-sync-delay', 0]), t.start()
    reader, writer = Tracker(replica), primary.conn()
    writer('SET k 1')
    reader('GET k')
    reader('REPLICAOF', '127.0.0.1', primary.port)
    reader.hears(FLUSH)
    wait_until(lambda: replica.info('replication')['master_link_status'] == 'up', 30, 'the sync ends')
    equal(reader('GET k'), b'1')
    writer('SET k 2')
    reader.hears('k')


@suite.test
def changes_from_peers_and_repairs_invalidate(t):
    with Cluster(t, 2, ['--cluster-backlog-size', '1mb']) as cluster:
        readers = [Tracker(cluster.nodes[1], *options) for options in [(), ('BCAST', 'PREFIX', 'k')]]
        writer = cluster.nodes[2].conn()
        for change, wanted in [('SET k 1', b'1'), ('FLUSHALL', None), ('SET k 2', b'2')]:
            readers[0]('GET k')
            writer(change)
            for reader in readers:
                reader.hears('k', FLUSH)
            equal(readers[0]('GET k'), wanted)
        cluster.network.isolate(1)
        writer('SET k 3')
        cluster.overflow_backlog(2)
        cluster.network.heal()
        for reader in readers:
            reader.hears('k')
        equal(readers[0]('GET k'), b'3')
        wait_until(lambda: cluster.repairs(1), 30, 'the repair is counted')


@suite.test
def a_string_that_a_peer_brings_back_reaches_caches_and_replicas(t):
    with Cluster(t, 2, ['--repl-diskless-sync-delay', '0']) as cluster:
        node, peer = cluster.nodes[1], cluster.nodes[2].conn()
        replica = t.start(['--replicaof', '127.0.0.1', node.port]).conn()
        reader = Tracker(node)
        peer('SET k old')
        wait_until(lambda: replica.call('GET k') == ('$', b'old'), 30, 'the replica has the key')
        cluster.network.isolate(1)
        reader('PEXPIRE k 1')
        wait_until(lambda: replica('DBSIZE') == 0, 30, 'the key has expired')
        equal(reader('GET k'), None)
        peer('SET k new')
        cluster.network.heal()
        reader.hears('k')
        wait_until(lambda: replica('GET k') == b'new', 30, 'the replica has the new value')


@suite.test
def forwarded_reads_are_invalidated(t):
    with placed(t, 2, 1) as cluster:
        key, entry, writer = key_on(cluster, 2), cluster.nodes[1], cluster.nodes[2].conn()
        reader, plain_client = Tracker(entry), entry.conn()
        fails(plain_client.call('CLIENT TRACKING ON BCAST'), 'ERR', 'holds only a part')
        for reads in [[('GET', key)], [('MGET', key_on(cluster, 1), key)], [('MULTI',), ('GET', key), ('EXEC',)],
                      [('EVAL', "return redis.call('GET', KEYS[1] .. '')", 1, key)]]:
            heat(cluster, plain_client, 'GET', key)
            for words in reads:
                reader(*words)
            writer('INCR', key)
            reader.hears(key)

        chooser = Tracker(entry, 'OPTIN', 'NOLOOP')
        chooser.conn.pipeline([('GET', key + 'a'), ('CLIENT', 'CACHING', 'YES'), ('MGET', key + 'b', key + 'c'),
                               ('GET', key + 'd'), ('SET', key + 'b', 1)])
        writer('MSET', *(word for suffix in 'adc' for word in (key + suffix, 1)))
        equal(plain(chooser.conn.read()), [b'invalidate', [key.encode() + b'c']])

        reader('GET', key)
        writer('FLUSHALL')
        reader.hears(FLUSH)
        fresh = Tracker(entry)
        fresh('GET', key)
        cluster.nodes[2].kill()
        fresh.hears(FLUSH)
        del cluster.nodes[2]


@suite.test
def a_node_that_gives_up_partitions_invalidates_them(t):
    with Cluster(t, 2) as cluster:
        keys = ['k%d' % i for i in range(100)]
        reader, broadcast = Tracker(cluster.nodes[1]), Tracker(cluster.nodes[1], 'BCAST')
        reader('MGET', *keys)
        set_factor(cluster, 1, 1)
        with contextlib.suppress(ConnectionClosed):
            while True:  # only null invalidations may come before the close; a read that times out fails
                equal(plain(broadcast.conn.read()), [b'invalidate', FLUSH])
        wait_until(lambda: b'disconnects clients that track' in cluster.nodes[1].log(), 60, 'that is logged')
        equal(cluster.info(1)['cluster_message_losses'], '1')
        cluster.nodes[2].conn()('MSET', *(word for key in keys for word in (key, 1)))
        wait_until(lambda: reader('PING') and set(reader.heard) == set(keys), 30, 'all keys are invalidated')


if __name__ == '__main__':
    sys.exit(suite.main())
