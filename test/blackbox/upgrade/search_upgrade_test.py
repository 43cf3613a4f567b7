#!/usr/bin/python3
"""Search beside members of the last release."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster  # noqa: E402
from harness import Suite, equal, true, wait_for  # noqa: E402
from homes import insist, others, wait_home  # noqa: E402
from loads import library, load, rdb_file, rdb_library  # noqa: E402
from releases import LAST, begin, end, released_server, replace  # noqa: E402

suite = Suite('search upgrade')


def finds(cluster, name, keys):
    def ask(s):
        kind, reply = s.conn().call('FT.SEARCH', name, '@g:{a}', 'NOCONTENT', 'LIMIT', 0, 100)
        return None if kind == '-' else sorted(key for _, key in reply[1:])
    wait_for(lambda: [ask(s) for s in cluster.nodes.values()], [keys] * len(cluster.nodes))


@suite.test
def both_releases_define_search_and_drop_indexes(t):
    old, keys = released_server(LAST), sorted(b'k%d' % i for i in range(40))
    with Cluster(t, 2, [*QUICK, '--durable', '--cluster-replication-factor', 1], binary=old) as cluster:
        cluster.settle(copies=1)
        cluster.nodes[1].conn().pipeline([('HSET', key, 'g', 'a') for key in keys])
        cluster.call(1, 'FT.CREATE of-old SCHEMA g TAG')
        replace(cluster.nodes[1], t.options.server)
        cluster.settle(copies=1)
        cluster.call(1, 'FT.CREATE of-new SCHEMA g TAG')
        cluster.call(1, 'FT.ALIASADD alias of-old')
        for name in 'of-old', 'of-new', 'alias':
            finds(cluster, name, keys)
        cluster.call(2, 'FT.DROPINDEX of-old')
        finds(cluster, 'of-old', None)
        replace(cluster.nodes[1], old)
        cluster.settle(copies=1)
        finds(cluster, 'of-new', keys)


@suite.test
def definitions_change_through_any_node_while_consistent_rolls(t):
    with Cluster(t, 3, [*QUICK, '--topology', 'consistent'], binary=released_server(LAST)) as cluster:
        def change_everywhere():
            for node in others(cluster, None):
                with cluster.nodes[node].conn() as c:
                    c('FT.CREATE i SCHEMA g TAG')
                    equal((c('FT.ALTER i SCHEMA ADD n NUMERIC'), c('HSET k g a')), (b'OK', 1))
                    equal((c('FT.DROPINDEX i DD'), c('EXISTS k'), c('FT._LIST')), (b'OK', 0, []))
                    equal((c('FUNCTION', 'LOAD', library('f')), c('FCALL f 0'), c('FUNCTION FLUSH')), (b'f', 7, b'OK'))
        home = wait_home(cluster)
        first, last = others(cluster, home)
        replace(cluster.nodes[first], t.options.server)
        cluster.settle()
        change_everywhere()
        replace(cluster.nodes[home], t.options.server)
        cluster.settle()
        if wait_home(cluster) == last:
            cluster.restart(last)
        true(wait_home(cluster) != last, 'the home has the new release')
        change_everywhere()

        # The last release answers this without a majority. A restore in the node's absence removes it.
        cluster.network.isolate(last)
        cluster.network.close_cut_links()
        wait_for(lambda: cluster.info(last)['cluster_home'], '0')
        equal(cluster.call(last, 'FT.CREATE stray SCHEMA g TAG'), b'OK')
        end(cluster.nodes[last])
        cluster.heal(settles=False)
        load(cluster.nodes[wait_home(cluster)].conn(), rdb_file(rdb_library('new')))
        begin(cluster.nodes[last], t.options.server)
        cluster.settle()
        wait_for(lambda: [(insist(s, 'FT._LIST'), s.info('memory')['number_of_libraries'])
                          for s in cluster.nodes.values()], [([], '1')] * 3)


if __name__ == '__main__':
    suite.main()
