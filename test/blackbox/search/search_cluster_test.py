#!/usr/bin/python3
"""Search in every kind of cluster: through any node, after changes that come from peers, and when cut off."""
import os
import random
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import search_model as model  # noqa: E402
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from homes import homed, insist, local_size, others, wait_home  # noqa: E402
from search_slices import begin_drop, fill  # noqa: E402

suite = Suite('search-cluster')
PREFIXES = 'k:', 'h:'


def contents(c, index):
    return c.call('FT.AGGREGATE', index, '*', 'LOAD', 3, '__key', '@n', '@t')


def check_everywhere(cluster, conn, index, documents):
    for server in cluster.nodes.values():
        with server.conn() as c:
            wait_for(lambda c=c: contents(c, index), contents(conn, index))
            for _ in range(10):
                model.check_query(random, c, index, documents, equal)


def check_cluster(cluster, node, is_json):
    """One connection finds its own writes at once, and all nodes come to agree."""
    c = cluster.nodes[node].conn()
    c(*model.create('i', is_json, PREFIXES))
    documents = {**model.fill(random, c, 'k:', is_json, 100), **model.fill(random, c, 'h:', is_json, 100)}
    for _ in range(60):
        for _ in range(3):
            model.change(random, c, documents, PREFIXES, is_json, 100)
        model.check_query(random, c, 'i', documents, equal)
    cluster.settle()
    c('WAIT', 1, 0)
    check_everywhere(cluster, c, 'i', documents)
    equal(c('FT.INFO i')[8:10], [b'num_docs', len(documents)])
    page, cursor = c('FT.AGGREGATE i * WITHCURSOR COUNT 7')
    equal(len(page) + len(c('FT.CURSOR', 'READ', 'i', cursor, 'COUNT', 1000)[0]) - 2, len(documents))
    c('HELLO 3')
    result = c('FT.SEARCH i * RETURN 1 t LIMIT 2 1')[b'results'][0]
    key = sorted(documents)[2]
    equal((result[b'id'], result[b'extra_attributes'].get(b't', b'').decode()), (key, documents[key].get('t', '')))
    c('SET other 1')
    for prefix in PREFIXES:
        model.fill(random, c, prefix + 'more', is_json, 400)  # for several slices
    equal([c('FT.DROPINDEX i DD'), c('DBSIZE'), c('FT._LIST')], [b'OK', 1, []])
    for server in cluster.nodes.values():
        wait_for(lambda server=server: server.info('modules')['search_used_memory_indexes'], '0')


@suite.test
def with_full_copies_and_home_keys(t):
    with homed(t, 3) as cluster:
        check_cluster(cluster, others(cluster, wait_home(cluster))[0], True)


@suite.test
def with_a_replication_factor(t):
    with Cluster(t, 3, ['--topology', 'partitioned']) as cluster:
        check_cluster(cluster, 1, False)
        c = cluster.nodes[1].conn()
        c('FT.CREATE i SCHEMA g TAG')
        for commands in [('MULTI',), ('FT.SEARCH', 'i', '*'), ('EXEC',)], [
                ('EVAL', "return redis.call('FT.SEARCH', 'i', '*')", 0)]:
            equal(c.pipeline(commands)[-1][0], '-', 'a part of the answer is no answer')


@suite.test
def with_a_replication_factor_and_home_keys(t):
    with homed(t, 3, '--cluster-replication-factor', 2) as cluster:
        check_cluster(cluster, others(cluster, wait_home(cluster))[0], False)


@suite.test
def with_all_keys_at_home(t):
    with Cluster(t, 3, ['--topology', 'consistent']) as cluster:
        home = wait_home(cluster)
        node = others(cluster, home)[0]
        check_cluster(cluster, node, True)
        c = cluster.nodes[node].conn()
        c(*model.create('i', False, PREFIXES))
        documents = model.fill(random, c, 'k:', False, 200)
        cluster.lose(home)
        wait_home(cluster, but=home)
        check_everywhere(cluster, c, 'i', documents)


@suite.test
def a_cluster_client_searches_all_primaries(t):
    for factor in 'all', 1:
        with Cluster(t, 2, ['--cluster-enabled', 'yes', '--cluster-replication-factor', factor]) as cluster:
            conns = [server.conn() for server in cluster.nodes.values()]
            conns[0]('FT.CREATE i SCHEMA g TAG')
            for i in range(40):
                true(any(c.call('HSET', i, 'g', 'a')[0] == ':' for c in conns), 'a node takes it')
            for c in conns:
                wait_for(lambda c=c: c.call('FT.SEARCH i @g:{a} LIMIT 0 0'), ('*', ((':', 40),)))


@suite.test
def a_holder_deletes_its_documents_in_slices(t):
    with Cluster(t, 2, ['--cluster-replication-factor', 1, '--shards', 1]) as cluster:
        c = cluster.nodes[1].conn()
        c('FT.CREATE i PREFIX 1 k: SCHEMA n NUMERIC')
        fill(c, 'k:', 8000)
        fill(c, 'other:', 20)
        begin_drop(cluster.nodes[2], c, 'i')
        cluster.call(2, 'CLIENT', 'UNPAUSE')
        equal([c.read(), c('DBSIZE'), c('FT._LIST')], [('+', b'OK'), 20, []])


@suite.test
def the_home_deletes_in_slices_and_its_successor_finishes(t):
    with homed(t, 3, '--shards', 1, keys='*') as cluster:
        home = wait_home(cluster)
        server = cluster.nodes[others(cluster, home)[0]]
        c = server.conn()
        c('FT.CREATE i PREFIX 1 k: SCHEMA n NUMERIC')
        fill(c, 'k:', 8000)
        c('SET other 1')
        left = begin_drop(cluster.nodes[home], c, 'i')
        wait_for(lambda: local_size(server), left, 'the slices are replicated')
        cluster.lose(home)
        true(c.at_end(), 'its reply is lost, as that of any write at the home')
        wait_home(cluster, but=home)
        c = server.conn()
        equal([insist(server, 'FT.DROPINDEX', 'i', 'DD'), c('KEYS *'), c('FT._LIST')], [b'OK', [b'other'], []])


@suite.test
def only_an_index_with_home_keys_depends_on_the_home(t):
    def overtakes():
        with cluster.nodes[home].conn() as reader, cluster.nodes[home].conn() as c:
            listing = ('CLIENT', 'LIST', 'ID', reader('CLIENT ID'))
            reader.send([('FT.SEARCH', 'far', '*')])
            wait_for(lambda: c(*listing), lambda line: b'cmd=ft.search' in line)
            for name in 'k', 'alias':
                equal(c('FT.SEARCH', name, '*', 'NOCONTENT'), [1, b'k:1'])
            equal([c('MULTI'), c('FT.AGGREGATE k * LOAD 1 @n'), c('EXEC')][2], [[1, [b'n', b'1']]])
            equal(c.call('FT.CREATE h PREFIX 1 h: SCHEMA n NUMERIC'), ('-', b'Index already exists'))
            equal(c.call('FT.INFO unknown'), ('-', b'Unknown index name'))
            return b'wait=home' in c(*listing)

    with homed(t, 3) as cluster:
        home = wait_home(cluster)
        node = others(cluster, home)[0]
        c = cluster.nodes[node].conn()
        for command in ('FT.CREATE h PREFIX 1 h: SCHEMA n NUMERIC', 'FT.CREATE k PREFIX 1 k: SCHEMA n NUMERIC',
                        'FT.ALIASADD far h', 'FT.ALIASADD alias k', 'HSET k:1 n 1', 'HSET h:1 n 1'):
            c(command)
        equal(c('FT.SEARCH h * NOCONTENT'), [1, b'h:1'])
        cluster.settle()
        # A former home that is cut off with an uncommitted write cannot list its home keys.
        c, writer = cluster.nodes[home].conn(), cluster.nodes[home].conn()
        wait_for(lambda: c.call('FT.SEARCH alias * LIMIT 0 0'), ('*', ((':', 1),)))
        cluster.network.isolate(home)
        writer.send([('HSET', 'h:2', 'n', 2)])
        wait_for(lambda: cluster.info(home)['cluster_home'], lambda named: int(named) != home)
        wait_until(overtakes, 60, 'they are answered while a query of the other index waits')
        equal([c('FT.DROPINDEX k DD'), c('EXISTS k:1')], [b'OK', 0])


@suite.test
def both_sides_of_a_split_search_and_then_agree(t):
    with homed(t, 3, '--appendonly', 'yes', '--cluster-backlog-size', '1mb') as cluster:
        node = others(cluster, wait_home(cluster))[0]
        cut, rest = cluster.nodes[node].conn(), cluster.nodes[wait_home(cluster)].conn()
        cluster.network.isolate(node)
        sides = {}
        for c, prefix in (cut, 'k:a'), (rest, 'k:b'):
            c(*model.create('i', True, ['k:']))
            documents = model.fill(random, c, prefix, True, 100)
            for _ in range(10):
                model.check_query(random, c, 'i', documents, equal)
            sides.update(documents)
        cluster.overflow_backlog(node)
        cluster.heal()
        cluster.wait_equal()
        check_everywhere(cluster, rest, 'i', sides)
        cluster.nodes[node].restart(without_data=True)
        with cluster.nodes[node].conn() as c:
            wait_until(lambda: c.call('FT.SEARCH i * LIMIT 0 0')[0] == '*', 60, 'it has copied')
            equal(c('FT.SEARCH i * LIMIT 0 0'), [200])


if __name__ == '__main__':
    suite.main()
