#!/usr/bin/python3
"""CLUSTER PLACEMENT, from which the console draws the whole cluster."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true, wait_until  # noqa: E402
import server as servers  # noqa: E402
from slots import slot_of, slotted, wait_agreed  # noqa: E402
import web  # noqa: E402

suite = Suite('the map of a cluster')


def members(cluster, node):
    rows = [[x.decode() if isinstance(x, bytes) else x for x in row]
            for row in cluster.call(node, 'CLUSTER', 'PLACEMENT')]
    return [dict(zip(row[::2], row[1::2])) for row in rows]


def column(cluster, node, field):
    return [member[field] for member in members(cluster, node)]


@suite.test
def members_zones_consoles_and_partitions(t):
    ports = {node: servers.free_port() for node in (1, 2, 3)}

    def options(node):
        return ['--cluster-zone', 'west' if node == 1 else 'east', '--http-port', ports[node],
                '--http-console', 'no' if node == 3 else 'yes']
    with slotted(t, 3, 2, each=options) as cluster:
        wait_agreed(cluster)
        wait_until(lambda: members(cluster, 1) == members(cluster, 2) == members(cluster, 3), 10, 'all see the same')
        equal(column(cluster, 3, 'zone'), ['west', 'east', 'east'])
        equal(column(cluster, 3, 'port'), [cluster.nodes[node].port for node in (1, 2, 3)])
        equal(column(cluster, 3, 'console'), ['http://127.0.0.1:%d/' % ports[node] for node in (1, 2)] + [''])
        equal(column(cluster, 3, 'state'), ['serving'] * 3)
        before = column(cluster, 1, 'partitions')
        equal(set(map(''.join, zip(*before))), {'SS.', 'S.S'})
        with cluster.nodes[2].conn() as c:
            keys = ['key%d' % i for i in range(200)]
            equal([kind == '$' for kind, _ in c.pipeline([('GET', key) for key in keys])],
                  [before[1][slot_of(key) // 64] == 'S' for key in keys])
        cluster.nodes[2].http_port = ports[2]
        writes = [('SET', key, 1) for key in keys]
        equal(web.run(cluster.nodes[2], *writes, 'DBSIZE').body, b'+OK\r\n' * 200 + b':200\r\n+OK\r\n',
              'the console is not redirected')

        cluster.lose(3)
        wait_until(lambda: column(cluster, 1, 'partitions')[2] == before[2].replace('S', 'A'), 10, 'node 3 is missed')
        true(column(cluster, 1, 'state')[2] in ('unreachable', 'dead'), members(cluster, 1))

        cluster.call(2, 'CLUSTER', 'DRAIN')     # node 3 should take over, and cannot
        wait_until(lambda: column(cluster, 1, 'state')[1] == 'draining', 10, 'node 2 drains')
        wait_until(lambda: column(cluster, 1, 'partitions')[1:] == [before[1].replace('S', 'H'), 'A' * 256], 10,
                   'node 2 has yet to hand over its partitions')


@suite.test
def a_server_without_a_cluster_says_so(t):
    true(b'cluster-node-id is not set' in t.server.conn().call('CLUSTER', 'PLACEMENT')[1], 'the error')


if __name__ == '__main__':
    suite.main()
