#!/usr/bin/python3
"""Search under strain: over slow lines, on nodes that copy or are cut off, and on a full cache with many clients."""
import os
import random
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster  # noqa: E402
from harness import Suite, equal, true, wait_for  # noqa: E402
from homes import others, wait_home  # noqa: E402
from peaks import check_peak  # noqa: E402
from queries import fails  # noqa: E402
from resp import plain  # noqa: E402
import sites  # noqa: E402

suite = Suite('search-strain')
CREATE = 'FT.CREATE i PREFIX 1 k: SCHEMA g TAG n NUMERIC'
COUNT = 'FT.SEARCH i @g:{a} LIMIT 0 0'
LINE_BYTES_PER_S, LINE_DELAY_S = 1.25e6, 0.04   # 10 Mbit, and a round trip of 80 ms


def fill(c, count, first=0, value_bytes=1000):
    for start in range(first, first + count, 1000):
        replies = c.pipeline([('HSET', 'k:%d' % i, 'g', 'a', 'n', i, 'value', random.randbytes(value_bytes))
                              for i in range(start, min(start + 1000, first + count))])
        equal(set(replies), {(':', 3)})


def counted(count):
    return '*', ((':', count),)


def slow_down(network, site_of):
    network.delay_between(site_of, LINE_DELAY_S)
    network.rates = dict.fromkeys(network.delays, LINE_BYTES_PER_S)


@suite.test
def each_site_searches_by_itself(t):
    each = sites.named('--cluster-site', 'aabb')
    with Cluster(t, 4, [*QUICK, '--cluster-replication-factor', 1], each=each) as cluster:
        slow_down(cluster.network, dict(enumerate('aabb', 1)))
        near, far = cluster.nodes[1].conn(), cluster.nodes[4].conn()
        near(CREATE)
        fill(near, 300)
        equal(near(COUNT), [300])
        wait_for(lambda: far.call(COUNT), counted(300))
        sites.split(cluster, (1, 2), (3, 4))
        far('FT.ALTER i SCHEMA ADD more TAG')
        fill(far, 20, first=300)
        equal((near(COUNT), far(COUNT)), ([300], [320]))
        cluster.heal(settles=False)
        wait_for(lambda: near.call('FT.SEARCH i -@more:{x} LIMIT 0 0'), counted(320))


@suite.test
def the_home_sends_an_aggregations_result_and_not_its_matches(t):
    with Cluster(t, 3, [*QUICK, '--topology', 'consistent']) as cluster:
        node = cluster.settle() % 3 + 1
        c = cluster.nodes[node].conn()
        c(CREATE)
        fill(c, 1000)
        cluster.settle()
        slow_down(cluster.network, {other: other == node for other in cluster.nodes})
        before = cluster.network.bytes_to(node)
        equal(c('FT.AGGREGATE i * GROUPBY 0 REDUCE COUNT_DISTINCT 1 @n AS c'), [1, [b'c', b'1000']])
        equal(len(c('FT.AGGREGATE i * LOAD * LIMIT 0 1')), 2)
        received = cluster.network.bytes_to(node) - before
        true(received < 200_000, '%d bytes crossed the line' % received)
        page, cursor = c('FT.AGGREGATE i * LOAD 1 @n withcursor COUNT 600')
        equal((len(page), len(c('FT.CURSOR', 'READ', 'i', cursor)[0])), (601, 401))


@suite.test
def a_forwarded_transaction_keeps_definitions_and_searches_in_order(t):
    def run(*commands):
        return plain(c.pipeline([command.split() for command in ('MULTI', *commands, 'EXEC')])[-1])

    with Cluster(t, 2, [*QUICK, '--topology', 'consistent']) as cluster:
        c = cluster.nodes[cluster.settle() % 2 + 1].conn()
        slow_down(cluster.network, {1: 'a', 2: 'b'})
        equal(run(CREATE, 'HSET k:1 g a', 'HSET k:2 g a', COUNT), [b'OK', 1, 1, [2]])
        cursor = c('FT.AGGREGATE i * LOAD 1 @g WITHCURSOR COUNT 1')[1]
        equal(run('GET other', 'FT.CURSOR READ i %d' % cursor), [None, [[2, [b'g', b'a']], 0]])
        equal(run('FT.DROPINDEX i', 'FT._LIST', 'FT.CREATE i PREFIX 1 k:1 SCHEMA g TAG', COUNT),
              [b'OK', [], b'OK', [1]])


@suite.test
def a_node_that_copies_gives_no_partial_answer(t):
    for factor in 'all', 1:
        with Cluster(t, 2, [*QUICK, '--cluster-replication-factor', factor], first=1) as cluster:
            old = cluster.nodes[1].conn()
            old(CREATE)
            fill(old, 1000)
            slow_down(cluster.network, {1: 'a', 2: 'b'})
            new, answers = cluster.add(2, awaits_data=False).conn(), []

            def has_copied(cluster=cluster, conns=(old, new), answers=answers):
                answers.extend(c.call(COUNT) for c in conns)
                return (answers[-1] == counted(1000) and cluster.info(2)['cluster_partitions_moving'] == '0'
                        and cluster.nodes[2].info('modules')['search_indexed_documents'] != '0')
            wait_for(has_copied, True)
            for answer in set(answers) - {counted(1000)}:
                true(answer[0] == '-' and answer[1].startswith((b'LOADING', b'TRYAGAIN')), answer)


@suite.test
def a_node_that_is_cut_off_from_a_holder_gives_no_partial_answer(t):
    with Cluster(t, 2, [*QUICK, '--cluster-replication-factor', 1]) as cluster:
        c = cluster.nodes[1].conn()
        c(CREATE)
        fill(c, 200)
        sites.split(cluster, [1], [2])
        wait_for(lambda: cluster.peer(1, 2)['link'], lambda link: link != 'up')
        for reply in c.pipeline([command.split() for command in (COUNT, 'FT.AGGREGATE i *', 'FT.DROPINDEX i DD')]):
            true(reply[0] == '-' and reply[1].startswith((b'CLUSTERDOWN', b'TRYAGAIN')), reply)
        cluster.heal()
        equal(c(COUNT), [200])


@suite.test
def an_index_can_grow_and_shrink_behind_a_message_of_its_transaction(t):
    c, subscriber = t.server.conn(), t.server.conn()
    subscriber('SUBSCRIBE news')
    commands = 'MULTI', 'PUBLISH news x', CREATE, 'HSET k:1 g a', COUNT, 'FT.DROPINDEX i DD', 'EXEC'
    equal(plain(c.pipeline([command.split() for command in commands])[-1]), [1, b'OK', 1, [1], b'OK'])
    equal(plain(subscriber.read()), [b'message', b'news', b'x'])


def start_full_cache(t):
    server = t.start(['--maxmemory', '48mb', '--maxmemory-policy', 'allkeys-lru'])
    c = server.conn()
    c(CREATE)
    fill(c, 12000, value_bytes=3500)
    return server, c


@suite.spread_test
def many_long_queries_do_not_evict_the_cache(t):
    server, c = start_full_cache(t)
    size, clients = c('DBSIZE'), [server.conn() for _ in range(60)]
    for client in clients:
        client.send(['FT.AGGREGATE i * GROUPBY 1 @g REDUCE MAX 1 @n AS most'.split()])
    for client in clients[::2]:     # perhaps also the one that the others wait for
        client.close()
    for client in clients[1::2]:
        equal(plain(client.read())[1][:3], [b'g', b'a', b'most'])
    wait_for(lambda: server.info('modules')['search_used_memory_queries'], '0')
    true(c('DBSIZE') > size * 0.6, '%d of %d keys are left' % (c('DBSIZE'), size))
    check_peak(server, 'many aggregations', limit_mb=48)


@suite.test
def abandoned_cursors_do_not_evict_the_cache(t):
    _, c = start_full_cache(t)
    size, query = c('DBSIZE'), 'FT.AGGREGATE i * LOAD 1 @n WITHCURSOR COUNT '
    replies = [c.call(query + '1') for _ in range(20)]
    fails(replies[-1], 'OOM', 'FT.CURSOR DEL')
    true(c('DBSIZE') > size * 0.6, '%d of %d keys are left' % (c('DBSIZE'), size))
    equal(c(query + '20000')[1], 0, 'a result of one page needs no cursor')
    c('FT.CURSOR', 'DEL', 'i', plain(replies[0])[1])
    true(c(query + '1')[1], 'there is room again')


def fill_with_text(c, count):
    draw = random.Random(1)
    c('FT.CREATE i PREFIX 1 k: SCHEMA title TEXT body TEXT g TAG')
    for first in range(0, count, 1000):
        c.pipeline([('HSET', 'k:%d' % i, 'g', 'a', 'title', 'green', 'body',
                     'tea ' + ' '.join('w%d' % draw.randrange(300000) for _ in range(40)))
                    for i in range(first, first + 1000)])


def index_bytes(server):
    return int(server.info('modules')['search_used_memory_indexes'])


@suite.test
def text_that_does_not_fit_leaves_the_node_writable(t):
    query = 'FT.SEARCH i @body:tea LIMIT 0 0'
    for policy in 'noeviction', 'volatile-lru':
        server = t.start(['--maxmemory', '24mb', '--maxmemory-policy', policy])
        c = server.conn(timeout=120)
        fill_with_text(c, 20000)
        for _ in range(3):
            fails(c.call(query), 'OOM', 'to index the text')
            equal([c(COUNT), c('SET other 1')], [[20000], b'OK'])
        equal(server.log().count(b'does not fit into maxmemory'), 1, 'it is tried once')
        equal(c('FT.SEARCH i @title:green LIMIT 0 0'), [20000], 'a smaller field fits')
        c('DEL', *('k:%d' % i for i in range(2000, 20000)))
        equal(c(query), [2000])


@suite.test
def text_that_fits_is_indexed_beside_text_that_does_not(t):
    queries = 'i @body:tea', 'i @title:green', 'small @title:green', 'i @g:{a}'
    for order in queries, queries[::-1]:
        server = t.start(['--maxmemory', '28mb', '--maxmemory-policy', 'noeviction'])
        fill_with_text(server.conn(timeout=120), 20000)
        server.conn()('FT.CREATE small PREFIX 1 k: SCHEMA title TEXT')
        clients = {query: server.conn(timeout=120) for query in order}
        for query, client in clients.items():
            client.send([('FT.SEARCH %s LIMIT 0 0' % query).split()] * 5)
        for _ in range(5):
            fails(clients[queries[0]].read(), 'OOM', 'to index the text')
            equal([clients[query].read() for query in queries[1:]], [counted(20000)] * 3)
        true(server.log().count(b'does not fit into maxmemory') <= 2, 'it is not tried again and again')


@suite.test
def text_that_does_not_fit_leaves_the_home_writable(t):
    with Cluster(t, 3, [*QUICK, '--topology', 'consistent', '--maxmemory', '24mb']) as cluster:
        c = cluster.nodes[cluster.settle() % 3 + 1].conn(timeout=120)
        fill_with_text(c, 20000)
        fails(c.call('FT.SEARCH i tea'), 'OOM', 'to index the text')
        equal([c(COUNT), c('SET other 1')], [[20000], b'OK'])


@suite.test
def a_cluster_clients_text_is_indexed_where_keys_can_be_evicted(t):
    cache = '--maxmemory', '24mb', '--maxmemory-policy', 'allkeys-lru'
    with Cluster(t, 3, [*QUICK, '--topology', 'consistent', '--cluster-enabled', 'yes', *cache]) as cluster:
        home = wait_home(cluster)
        fill_with_text(cluster.nodes[home].conn(timeout=120), 12000)
        found, = cluster.nodes[others(cluster, home)[0]].conn(timeout=120)('FT.SEARCH i tea LIMIT 0 0')
        true(3000 < found < 12000, 'the home has evicted some keys for the index, and %d are left' % found)


@suite.test
def an_index_shrinks_with_its_documents(t):
    server = t.start([])
    c = server.conn(timeout=120)
    fill_with_text(c, 20000)
    equal(c('FT.SEARCH i tea LIMIT 0 0'), [20000])
    whole = wait_for(lambda: index_bytes(server), lambda size: size > 20000 * 40 * 30)
    c('DEL', *('k:%d' % i for i in range(2000, 20000)))
    wait_for(lambda: index_bytes(server), lambda size: size < whole * 0.15)
    equal(c('FT.SEARCH i tea LIMIT 0 0'), [2000])


@suite.test
def an_index_of_home_keys_is_read_at_the_home(t):
    for topology in 'active-active', 'partitioned':
        with Cluster(t, 3, [*QUICK, '--topology', topology, '--cluster-home-keys', 'k:*']) as cluster:
            home = wait_home(cluster)
            near, lost = (cluster.nodes[node].conn() for node in others(cluster, home))
            near(CREATE)
            fill(near, 100)
            wait_for(lambda c=lost: c.call(COUNT), counted(100))
            cluster.network.isolate(others(cluster, home)[1])
            fill(near, 50, first=100)
            equal([near(COUNT), cluster.call(home, COUNT)], [[150], [150]])
            equal(near('FT.AGGREGATE i * GROUPBY 0 REDUCE COUNT 0 AS n WITHCURSOR'), [[1, [b'n', b'150']], 0])
            script = "return redis.call('FT.SEARCH', 'i', '*', 'LIMIT', 0, 0)"
            near.pipeline([('MULTI',), ('DEL', 'k:0'), COUNT.split()])
            equal([near('EXEC'), near('EVAL', script, 1, 'k:0')], [[1, [149]], [149]])
            fails(near.call('EVAL', script, 0), 'ERR', 'Pass a home key')
            wait_for(lambda n=others(cluster, home)[1]: cluster.info(n)['cluster_home'], '0')
            fails(lost.call(COUNT), 'CLUSTERDOWN', 'knows no home')
            equal(lost.pipeline([('MULTI',), COUNT.split(), ('EXEC',)])[-1][0], '-')


if __name__ == '__main__':
    suite.main()
