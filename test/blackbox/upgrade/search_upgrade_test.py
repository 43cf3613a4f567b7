#!/usr/bin/python3
"""Search beside a member of the last release: before its upgrade, and after it has gone back."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster  # noqa: E402
from harness import Suite, equal, wait_for  # noqa: E402
from queries import fails  # noqa: E402
from releases import LAST, released_server, replace  # noqa: E402

suite = Suite('search upgrade')
CREATE = 'FT.CREATE i SCHEMA g TAG'


@suite.test
def indexes_can_be_dropped_after_a_member_has_gone_back(t):
    def run(node, binary):
        replace(cluster.nodes[node], binary)
        cluster.settle()

    with Cluster(t, 2, [*QUICK, '--durable'], binary=released_server(LAST)) as cluster:
        cluster.call(1, 'HSET k g a')
        run(1, t.options.server)
        c = cluster.nodes[1].conn()
        fails(c.call(CREATE), 'ERR', 'all members')
        run(2, t.options.server)
        for command in CREATE, 'FT.ALIASADD one i', 'FT.ALIASADD two i':
            c(command)
        wait_for(lambda: cluster.nodes[2].conn().call('FT.SEARCH two * LIMIT 0 0'), ('*', ((':', 1),)))
        run(2, released_server(LAST))
        equal((len(cluster.call(2, 'FUNCTION LIST')), c('FT.SEARCH i @g:{a} NOCONTENT')), (3, [1, b'k']))
        fails(c.call('FT.DROPINDEX i DD'), 'ERR', 'all members')
        equal([c('FT.ALIASDEL one'), c('FT.DROPINDEX i')], [b'OK', b'OK'])
        wait_for(lambda: cluster.call(2, 'FUNCTION LIST'), [])
        equal(cluster.call(2, 'HGET k g'), b'a')


if __name__ == '__main__':
    suite.main()
