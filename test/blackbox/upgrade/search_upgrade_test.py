#!/usr/bin/python3
"""Search beside a member of the last release: each holds half of the keys."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster  # noqa: E402
from harness import Suite, wait_for  # noqa: E402
from releases import LAST, released_server, replace  # noqa: E402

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


if __name__ == '__main__':
    suite.main()
