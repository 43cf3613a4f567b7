#!/usr/bin/python3
"""Copies of hot keys on the nodes that read them (src/cluster/hot/): they save forwards, and never hide a change."""
import concurrent.futures
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import number  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from placement import heat, key_on, placed, set_factor  # noqa: E402
from queries import fails, info  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('hot replicas')


def replicas(c):
    top = c('TOP', 'HOTKEYS', 'COUNT', 64)
    return [dict(zip(row[::2], row[1::2])) for row in dict(zip(top[::2], top[1::2]))[b'replicas']]


@suite.spread_test
def a_write_through_the_node_is_seen_by_the_next_read(t):
    with placed(t, 2, 1) as cluster:
        reader, writer, three = (cluster.nodes[1].conn() for _ in range(3))
        key = key_on(cluster, 2)
        for write, wanted in [
                (('SET', key, 1), b'1'), (('INCR', key), b'2'), (('MSET', key, 3, key_on(cluster, 1), 0), b'3'),
                (('EVAL', "redis.call('APPEND', KEYS[1], 4)", 1, key), b'34'), (('RENAME', key, key + 'x'), None),
                (('COPY', key + 'x', key), b'34'), (('FLUSHALL',), None), (('SET', key, 5), b'5'),
                (('PEXPIREAT', key, 1), None)]:
            heat(cluster, reader, 'GET', key)
            writer(*write)
            equal(reader('GET', key), wanted, repr(write))
        heat(cluster, reader, 'GET', key)
        equal(list(map(plain, reader.pipeline([('GET', key), ('SET', key, 6), ('GET', key)]))), [None, b'OK', b'6'])

        writer('HSET', key + 'h', 'a', 1, 'b', 2)
        three('HELLO', 3)
        equal([heat(cluster, reader, 'HGET', key + 'h', field) for field in 'ab'], [('$', b'1'), ('$', b'2')])
        equal([heat(cluster, c, 'HGETALL', key + 'h')[0] for c in (reader, three)], ['*', '%'])
        equal(reader.pipeline([('SELECT', 1), ('HGET', key + 'h', 'a')])[1], ('$', None))
        writer('ACL', 'SETUSER', 'ann', 'on', 'nopass', '~other', '+@all')
        three('AUTH', 'ann', 'x')
        fails(three.call('HGETALL', key + 'h'), 'NOPERM')
        equal(three('TOP', 'HOTKEYS')[b'replicas'], [])


@suite.test
def reads_from_a_copy_count_in_the_statistics(t):
    def counts():
        fields = info(c)
        calls = fields.get('cmdstat_get', 'calls=0').split(',')[0].split('=')[1]
        return [int(x) for x in (fields['keyspace_hits'], fields['keyspace_misses'], calls)]

    with placed(t, 2, 1) as cluster:
        c, key = cluster.nodes[1].conn(), key_on(cluster, 2)
        for value, wanted in (None, [0, 1, 1]), (b'1', [1, 0, 1]):
            if value:
                c('SET', key, value)
            heat(cluster, c, 'GET', key)
            before = counts()
            equal(heat(cluster, c, 'GET', key), ('$', value))
            equal([new - old for old, new in zip(before, counts())], wanted)


@suite.spread_test
def readers_on_all_shards_see_each_acknowledged_write(t):
    with placed(t, 2, 1) as cluster:
        key, written = key_on(cluster, 2), 0

        def read():
            with cluster.nodes[1].conn() as c:
                while written is not None:
                    least = written or 0
                    values = [int(plain(reply) or 0) for reply in c.pipeline([('GET', key)] * 4)]
                    true(least <= values[0] and values == sorted(values), 'read %r after %d' % (values, least))
        with concurrent.futures.ThreadPoolExecutor() as pool, cluster.nodes[1].conn() as c:
            readers = [pool.submit(read) for _ in range(3)]
            try:
                for _ in range(60):
                    written = c('INCR', key)
                    equal(heat(cluster, c, 'GET', key), ('$', b'%d' % written))
            finally:
                written = None
        for reader in readers:
            reader.result()


@suite.test
def a_copy_follows_other_nodes_and_expiry(t):
    with placed(t, 3, 2) as cluster:
        c, key = cluster.nodes[1].conn(), key_on(cluster, 2, 3)
        for node in 2, 3:   # one of them is the holder that the copy comes from, and the other replicates to it
            heat(cluster, c, 'GET', key)
            cluster.nodes[node].conn().pipeline([('SET', key, node), ('WAIT', 1, 0)])
            c('STRLEN', key + 'behind the news of the change')
            equal(c('GET', key), b'%d' % node)
        for s in cluster.nodes.values():
            s.conn()('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
        reads = ('GET', key), ('HGET', key + 'h', 'f')

        def are_copied_before_they_expire(ttl_ms):
            """False: this machine was too slow for that TTL."""
            c.pipeline([('SET', key, 1, 'PX', ttl_ms), ('HSETEX', key + 'h', 'PX', ttl_ms, 'FIELDS', 1, 'f', 1)])
            return all(heat(cluster, c, *words, unless=('$', None)) == ('$', b'1') for words in reads)
        true(any(are_copied_before_they_expire(400 << i) for i in range(8)), 'both have a copy')
        wait_until(lambda: c('PTTL', key) == -2 and c('HPTTL', key + 'h', 'FIELDS', 1, 'f') == [-2], 10, 'both expire')
        equal([c(*words) for words in reads], [None, None])

        c('SET', key, 'old')
        heat(cluster, c, 'GET', key)
        cluster.nodes[replicas(c)[0][b'holder']].conn()('CLUSTER', 'DRAIN')
        set_factor(cluster, 1, 1)
        cluster.settle(copies=1)
        equal(c.pipeline([('SET', key, 'new'), ('GET', key)])[1], ('$', b'new'))
        equal(c('GET', key), b'new')


@suite.test
def copies_have_a_budget_and_go_when_they_cool(t):
    with placed(t, 2, 1) as cluster:
        c, tag = cluster.nodes[1].conn(), key_on(cluster, 2)
        c.pipeline([('GET', 'cold%d' % i) for i in range(2000)])
        equal(number(cluster, 1, 'hot_replicas'), 0)
        warm = ['warm%d' % i for i in range(200)]
        c.pipeline([('SET', key, 'v' * 5000) for key in warm] + [('SET', tag, 'v' * 60000)])
        for _ in range(8):
            c.pipeline([('GET', key) for key in warm])
        true(100000 < number(cluster, 1, 'hot_replica_bytes') <= 256 << 10, '500 KB are hot, and 256 KB kept')

        def has_displaced_warm_keys():
            c.pipeline([('GET', key) for key in warm])
            for _ in range(20):
                c('GET', tag)
            return replicas(c)[0][b'key'] == tag.encode()
        wait_until(has_displaced_warm_keys, 10, 'a hotter key gets room', 0.1)
        top = replicas(c)[0]
        true(top[b'holder'] == 2 and top[b'bytes'] > 60000, repr(top))
        true(0 < top[b'forwards-saved'] < number(cluster, 1, 'hot_replica_hits'), repr(top))
        wait_until(lambda: number(cluster, 1, 'hot_replica_bytes') == 0, 10, 'unread copies go', 0.1)

        c('CONFIG', 'SET', 'cluster-hot-replicas-percent', 0)
        sent = number(cluster, 1, 'forwarded_commands')
        for _ in range(20):
            c('STRLEN', tag)
        c('PING')
        equal((number(cluster, 1, 'forwarded_commands'), number(cluster, 1, 'hot_replicas')), (sent + 20, 0))


if __name__ == '__main__':
    suite.main()
