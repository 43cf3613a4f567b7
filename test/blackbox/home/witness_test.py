#!/usr/bin/python3
"""`cluster-witness yes`: two sites and a member that stores only home keys."""
import contextlib
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import insist, wait_home  # noqa: E402
from queries import OK  # noqa: E402
import server as servers  # noqa: E402

KEYS = ['key%d' % i for i in range(200)]

suite = Suite('witness')


def expect_placed(cluster, witness):
    cluster.settle(copies=len(cluster.nodes) - 1)
    equal(cluster.info(witness)['cluster_partitions_served'], '0')


@contextlib.contextmanager
def witnessed(t, size, *args):
    """The last node is the witness. Odd and even nodes are the two sites."""
    with Cluster(t, size, ['--cluster-home-keys', 'h:*', '--cluster-start-wait-ms', 500, *args],
                 first=size - 1) as cluster:
        cluster.add(size, '--cluster-witness', 'yes')
        expect_placed(cluster, size)
        yield cluster


@suite.test
def a_witness_forwards_and_is_not_named(t):
    with witnessed(t, 3) as cluster:
        c = cluster.nodes[3].conn()
        equal(c.pipeline([('SET', key, key) for key in KEYS]), [OK] * len(KEYS))
        equal(insist(cluster.nodes[3], 'SET', 'h:a', 1), b'OK')
        wait_until(lambda: all(cluster.nodes[node].conn()('MGET', *KEYS) == [key.encode() for key in KEYS]
                               for node in cluster.nodes), 60, 'all nodes show the keys')
        wait_until(lambda: cluster.nodes[3].info('keyspace').get('db0', '').startswith('keys=1,'), 60, 'it has one key')
        rows = [dict(zip(row[::2], row[1::2])) for row in c('CLUSTER', 'PLACEMENT')]
        equal([(row[b'witness'], set(row[b'partitions'].decode())) for row in rows],
              [(0, {'S'}), (0, {'S'}), (1, {'.'})])
        for server in cluster.nodes.values():
            c = server.conn()
            rows = c('SENTINEL', 'MASTERS') + c('SENTINEL', 'REPLICAS', 'mymaster')
            rows += c('SENTINEL', 'SENTINELS', 'mymaster')
            equal({int(row[5]) for row in rows}, {cluster.nodes[1].port, cluster.nodes[2].port})
            true(c('SENTINEL', 'CKQUORUM', 'mymaster').startswith(b'OK 3 '), 'but its vote counts')
        equal(cluster.nodes[1].conn()('CLUSTER', 'DRAIN'), b'OK')
        c = cluster.nodes[2].conn()
        wait_until(lambda: cluster.info(1)['cluster_partitions_served'] == '0' and
                   b'draining' in c('CLUSTER', 'PLACEMENT')[0], 60, 'node 1 drains, and node 2 knows it')
        equal(cluster.info(2)['cluster_partitions_served'], '256')
        true(c.call('CLUSTER', 'DRAIN')[1].startswith(b'ERR No other node'), 'it takes nothing')


@suite.test
def cluster_clients_do_not_see_it(t):
    with witnessed(t, 3, '--cluster-enabled', 'yes') as cluster:
        ports = {cluster.nodes[1].port, cluster.nodes[2].port}
        for server in cluster.nodes.values():
            equal({entry[2][1] for entry in server.conn()('CLUSTER', 'SLOTS')}, ports)
        c = cluster.nodes[1].conn()
        equal((len(c('CLUSTER', 'SHARDS')), len(c('CLUSTER', 'NODES').splitlines())), (2, 2))


@suite.test
def either_site_can_be_lost(t):
    with witnessed(t, 5) as cluster:
        for lost, kept in ((1, 3), (2, 4)), ((2, 4), (1, 3)):
            value = b'before %d' % lost[0]
            equal(insist(cluster.nodes[lost[0]], 'SET', 'h:a', value), b'OK')
            for a in lost:
                for b in (*kept, 5):
                    cluster.network.cut(a, b)
            cluster.network.close_cut_links()
            true(cluster.settle([*kept, 5], up_to='home') not in (None, 5), 'a data node is the home')
            equal(insist(cluster.nodes[kept[0]], 'GET', 'h:a'), value)
            wait_until(lambda: cluster.info(lost[0])['cluster_home'] == '0', 60, 'the lost site has no home')
            for node in lost[0], kept[0]:
                equal(cluster.nodes[node].conn().pipeline([('SET', key, node) for key in KEYS]), [OK] * len(KEYS))
            cluster.heal()


@suite.test
def it_stays_a_member_until_it_is_drained(t):
    """Any other node without persistence leaves when it stops."""
    with witnessed(t, 3, '--save', '') as cluster:
        cluster.nodes.pop(3).stop()
        wait_until(lambda: 'link=down' in cluster.info(1).get('peer3', ''), 60, 'it is a member without a link')
        equal(insist(cluster.nodes[1], 'SET', 'h:a', 'kept'), b'OK')
        equal(cluster.info(1)['cluster_home_voters'], '1,2,3')
        cluster.add(3, '--cluster-witness', 'yes')
        expect_placed(cluster, 3)
        equal(cluster.nodes[3].conn()('CLUSTER', 'DRAIN'), b'OK')
        wait_until(lambda: b'draining' in cluster.nodes[1].conn()('CLUSTER', 'PLACEMENT')[2], 60, 'it drains')
        cluster.nodes.pop(3).stop()
        cluster.settle()


@suite.test
def a_witness_has_what_only_the_lost_home_had(t):
    with witnessed(t, 3) as cluster:
        true(cluster.settle([1, 2, 3], up_to='home') not in (None, 3), 'a data node is the home')
        home = wait_home(cluster)
        cluster.network.isolate(3 - home)
        cluster.network.close_cut_links()
        equal(insist(cluster.nodes[home], 'SET', 'h:a', 'kept'), b'OK')
        cluster.nodes.pop(home).kill()
        cluster.network.heal()
        true(cluster.settle([3 - home, 3], up_to='home') not in (None, 3), 'a data node is the home')
        equal(insist(cluster.nodes[3 - home], 'GET', 'h:a'), b'kept')


@suite.test
def a_wrong_configuration_is_refused(t):
    member = ['--cluster-node-id', 1, '--cluster-secret', 'x', '--cluster-port', servers.free_port()]
    for args, text in (([], 'needs a cluster-node-id'),
                       ([*member, '--consistency', 'causal'], 'needs consistency eventual')):
        try:
            t.start(['--bind', '127.0.0.1', '--cluster-witness', 'yes', *args])
        except servers.ServerFailed as failure:
            true('cluster-witness ' + text in str(failure), str(failure))
        else:
            raise AssertionError('it starts with %r' % args)


if __name__ == '__main__':
    suite.main()
