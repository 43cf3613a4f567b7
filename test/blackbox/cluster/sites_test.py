#!/usr/bin/python3
"""Sites (src/cluster/distance.h, gateway.h)."""
import itertools
import os
import re
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from admin import Admin, Suite  # noqa: E402
from cluster import QUICK, Cluster, number  # noqa: E402
from harness import equal, true, wait_for, wait_until  # noqa: E402
from homes import homed, others, wait_home  # noqa: E402
from placement import KEYS, fill, local_keys  # noqa: E402
from sites import named, site_line, split, write_noise  # noqa: E402
import web  # noqa: E402

suite = Suite('sites')


def wait_absent(cluster, *nodes):
    wait_until(lambda: all(b'longer than cluster-grace-ms' in cluster.nodes[node].log() for node in nodes), 60,
               'the grace time is over')


@suite.test
def each_site_has_every_key_and_serves_alone(t):
    args = [*QUICK, '--cluster-replication-factor', 1, '--cluster-grace-ms', 500]
    with Cluster(t, 4, args, each=named('--cluster-site', 'aabb')) as cluster:
        cluster.settle(copies=2)
        forwards = [number(cluster, node, 'forwards_served') for node in (3, 4)]
        fill(cluster, 1)
        wait_for(lambda: [local_keys(cluster, a) + local_keys(cluster, b) for a, b in ((1, 2), (3, 4))],
                 lambda counts: counts == [KEYS, KEYS], 'the keys of each site')
        equal([number(cluster, node, 'forwards_served') for node in (3, 4)], forwards)
        for node, first in (2, 1), (4, 3):
            equal(int(cluster.call(node, 'SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')[1]),
                  cluster.nodes[first].port)
        held = [number(cluster, node, 'partitions_held') for node in cluster.nodes]
        split(cluster, (1, 2), (3, 4))
        wait_absent(cluster, *cluster.nodes)
        for node in cluster.nodes:
            for i in range(20):
                cluster.call(node, 'INCR', 'n%d' % i)
        equal([number(cluster, node, 'partitions_held') for node in cluster.nodes], held)
        cluster.heal()
        for node in cluster.nodes:
            wait_for(lambda: [int(cluster.call(node, 'GET', 'n%d' % i)) for i in range(20)],
                     lambda values: values == list(range(4, 24)), 'the counters')


@suite.test
def sites_count_once_all_members_have_one_and_a_new_node_needs_one(t):
    args = [*QUICK, '--cluster-replication-factor', 1, '--appendonly', 'yes']
    with Cluster(t, 3, args, first=2) as cluster:
        cluster.settle(copies=1)
        fill(cluster, 1)
        for node, site, copies in (1, 'a', 1), (2, 'b', 2):
            cluster.nodes[node].args += ['--cluster-site', site]
            cluster.restart(node)
            cluster.settle(copies=copies)
        equal([local_keys(cluster, node) for node in (1, 2)], [KEYS, KEYS])
        new = cluster.add(3, start=False)
        new.launch()
        wait_until(lambda: b'does not serve without one' in new.log(), 60, 'it names the cause')
        equal([number(cluster, node, 'partitions_assigned') for node in (1, 2)], [256, 256])
        new.kill()


@suite.test
def a_write_crosses_the_line_once_whichever_node_is_lost(t):
    with Cluster(t, 4, QUICK, each=named('--cluster-site', 'abbb')) as cluster:
        rounds = itertools.count()

        def write_and_count():
            """The far nodes to which node 1 has sent a megabyte."""
            far, prefix = others(cluster, 1), '%d:' % next(rounds)
            before = {node: cluster.network.bytes[1, node] for node in far}
            write_noise(cluster, 1, prefix, 1000)
            wait_until(lambda: all_have(far), 60, 'all have the writes')
            return [node for node in far if cluster.network.bytes[1, node] - before[node] > 200000]

        def all_have(nodes):
            return all(local_keys(cluster, node) == local_keys(cluster, 1) for node in nodes)

        relay, = wait_for(write_and_count, lambda nodes: len(nodes) == 1, 'the nodes that follow node 1')
        with cluster.nodes[1].conn() as c:
            c('SET', 'awaited', 1)
            equal(c('WAIT', 3, 60000), 3)
        cluster.lose(relay)
        wait_for(write_and_count, lambda nodes: len(nodes) == 1, 'the nodes that follow node 1')
        cluster.wait_equal()


def check_slow_gateway(t, *phases):
    """In each phase, node 1 writes four times as fast as one way carries, and the named node has to keep up."""
    with Cluster(t, 3, QUICK, each=named('--cluster-site', 'abb')) as cluster:
        cluster.wait_stable()
        rounds = itertools.count()
        for slow_way, node in phases:
            cluster.network.rates = {slow_way: 50000}
            enough = local_keys(cluster, 1) + 2000

            def write_and_compare():
                before = local_keys(cluster, 1)
                write_noise(cluster, 1, '%d:' % next(rounds), 200)
                time.sleep(1)
                return before > enough and local_keys(cluster, node) >= before
            wait_until(write_and_compare, 120, 'node %d keeps up again' % node)
        cluster.network.rates = {}
        cluster.wait_equal()


@suite.test
def a_gateway_with_a_slow_far_link_is_replaced_until_its_successor_is_slow(t):
    check_slow_gateway(t, ((1, 3), 2), ((1, 2), 3))


@suite.test
def a_gateway_with_a_slow_near_link_is_replaced(t):
    check_slow_gateway(t, ((3, 2), 2))


@suite.test
def a_site_that_is_only_heard_through_a_neighbour_still_counts_as_a_copy(t):
    with Cluster(t, 3, QUICK, each=named('--cluster-site', 'abb')) as cluster:
        cluster.settle()
        split(cluster, (1,), (3,))
        wait_until(lambda: 'relayed=yes' in cluster.nodes[3].info('cluster')['peer1'], 60, 'node 2 relays')
        wait_for(lambda: site_line(cluster, 3, 'b')['sole_partitions'], lambda count: count == '0', 'its own')


def crossed(cluster, first, second):
    return sum(cluster.network.bytes[way] for way in itertools.product(first, second))


@suite.test
def writes_and_repairs_cross_once_beside_a_witness(t):
    def each(node):
        return ['--cluster-witness', 'yes'] if node == 5 else ['--cluster-site', 'abbb'[node - 1]]
    with Cluster(t, 5, [*QUICK, '--cluster-backlog-size', '1mb'], each=each) as cluster:
        far = 2, 3, 4
        cluster.wait_stable()
        for turn, is_split in enumerate((False, True), 1):
            before = crossed(cluster, (1,), far)
            if is_split:
                split(cluster, (1,), far)
            for part in range(10):
                write_noise(cluster, 1, '%d:%d:' % (turn, part), 200)
                if not is_split:
                    wait_until(lambda: local_keys(cluster, 2) == local_keys(cluster, 1), 60, 'it has arrived')
            cluster.network.rates = {(1, node): 1000000 for node in far}
            cluster.heal(settles=False)
            wait_until(lambda: all(local_keys(cluster, node) == 2000 * turn for node in far), 60, 'all have it')
            true(crossed(cluster, (1,), far) - before < 3000000, crossed(cluster, (1,), far) - before)


@suite.test
def the_nodes_of_a_new_site_copy_over_the_line_once(t):
    for args in (), ('--consistency', 'causal'), ('--cluster-replication-factor', 3):
        with Cluster(t, 4, [*QUICK, *args], first=1, each=named('--cluster-site', 'abbb')) as cluster:
            far = 2, 3, 4
            write_noise(cluster, 1, 'key', 12000)
            # Each copies until it has met the others. What is queued for it by then, about 1 MB, still crosses.
            cluster.network.rates = {(1, node): 100000 for node in far}
            for node in far:
                cluster.add(node, start=False).launch()
            wait_until(lambda: all(cluster.nodes[node].log().count(b'Linked with') >= 3 for node in far), 60, 'links')
            cluster.network.rates = {(1, node): 4000000 for node in far}
            wait_until(lambda: all(b'Serving as node' in cluster.nodes[node].log() and
                                   local_keys(cluster, node) == 12000 for node in far), 60, 'all have a copy')
            true(crossed(cluster, (1,), far) < 18000000, (args, crossed(cluster, (1,), far)))


@suite.test
def the_lag_of_a_follower_includes_home_keys(t):
    with homed(t, 3) as cluster:
        home = wait_home(cluster)
        near, far = others(cluster, home)
        cluster.network.rates = {(home, far): 50000}
        write_noise(cluster, home, 'h:', 2000)
        wait_for(lambda: cluster.peer(home, far),
                 lambda peer: int(peer['lag_ms']) > 2000 and int(peer['lag_changes']) > 0, 'the far follower')
        equal(cluster.peer(home, near)['lag_ms'], '0')
        cluster.network.rates = {}
        wait_for(lambda: cluster.peer(home, far)['lag_ms'], lambda lag: lag == '0', 'its lag')


@suite.test
def the_home_goes_to_the_best_priority(t):
    args = [*QUICK, '--cluster-home-keys', 'h:*', '--appendonly', 'yes']
    with Cluster(t, 3, args, each=lambda node: ['--replica-priority', (0, 100, 10)[node - 1]]) as cluster:
        def wait_home_is(node):
            wait_until(lambda: wait_home(cluster) == node, 60, 'node %d is the home' % node)
        wait_home_is(3)
        cluster.call(1, 'SET', 'h:key', 'value')
        cluster.nodes[3].kill()
        wait_home_is(2)
        cluster.call(2, 'CONFIG', 'SET', 'replica-priority', 0)
        cluster.call(1, 'CONFIG', 'SET', 'replica-priority', 1)
        wait_home_is(1)
        equal(cluster.call(2, 'GET', 'h:key'), b'value')


@suite.test
def a_split_makes_no_spare_copies_that_do_not_fit(t):
    args = [*QUICK, '--cluster-replication-factor', 2, '--cluster-grace-ms', 500, '--maxmemory', '24mb',
            '--maxmemory-policy', 'noeviction']
    with Cluster(t, 4, args, each=named('--cluster-zone', 'aabb')) as cluster:
        cluster.settle(copies=2)
        for part in range(30):
            write_noise(cluster, 1, '%d:' % part, 100, 10000)
        cluster.settle(copies=2)
        regular = number(cluster, 1, 'partitions_held')
        split(cluster, (1, 2), (3, 4))
        wait_until(lambda: all(b'has no room for the partitions' in s.log() for s in cluster.nodes.values())
                   and not any(number(cluster, node, 'partitions_moving') for node in cluster.nodes),
                   60, 'all have taken what fits')
        true(number(cluster, 1, 'partitions_held') > regular, 'it has taken some')
        for node in cluster.nodes:
            write_noise(cluster, node, 'new', 100, 10)

        def fill_up():
            """One reading may include buffers that are about to be freed."""
            memory = cluster.nodes[1].info('memory')
            used = int(memory['used_memory']) - int(memory['mem_not_counted_for_evict'])
            cluster.call(1, 'CONFIG', 'SET', 'maxmemory', int(used / 0.93))
            return number(cluster, 1, 'partitions_assigned') == regular
        wait_until(fill_up, 60, 'it has declined them', 0.5)
        wait_for(lambda: number(cluster, 1, 'partitions_held'), lambda held: held == regular, 'it has given them up')
        cluster.call(1, 'CONFIG', 'SET', 'maxmemory', '24mb')
        cluster.heal()
        cluster.settle(copies=2)
        equal(cluster.call(3, 'DBSIZE'), 3100)


@suite.test
def wait_and_min_replicas_can_ask_for_another_site(t):
    args = [*QUICK, '--cluster-count-replicas', 'other-sites', '--min-replicas-max-lag', 1]
    with Cluster(t, 3, args, each=named('--cluster-site', 'aab')) as cluster, cluster.nodes[1].conn() as c:
        replica = t.start(args=['--replicaof', '127.0.0.1', cluster.nodes[1].port])
        c('CONFIG', 'SET', 'repl-diskless-sync-delay', 0)
        wait_until(lambda: replica.info()['master_link_status'] == 'up', 60, 'the replica follows')
        c('SET', 'key', 1)
        equal(c('WAIT', 1, 60000), 1)
        split(cluster, (1, 2), (3,))
        c('SET', 'key', 2)
        equal(c('WAIT', 1, 300), 0)
        c('CONFIG', 'SET', 'min-replicas-to-write', 1)
        wait_until(lambda: b'NOREPLICAS' in c.call('SET', 'key', 3)[1], 60, 'writes are refused')
        c('CONFIG', 'SET', 'cluster-count-replicas', 'all')
        equal(c('WAIT', 2, 60000), 2)
        c('CONFIG', 'SET', 'cluster-count-replicas', 'other-sites')
        cluster.heal()
        equal(c('WAIT', 1, 60000), 1)
        wait_until(lambda: c.call('SET', 'key', 4)[1] == b'OK', 60, 'writes are taken')


@suite.test
def the_operator_sees_what_the_loss_of_a_site_costs(t):
    def each(node):
        return ['--cluster-site', ('eu', 'eu', 'u"s')[node - 1], '--cluster-zone', 'z%d' % node]
    with homed(t, 3, '--cluster-replication-factor', 1, each=each, http=True) as cluster:
        cluster.settle(copies=2)
        equal(cluster.nodes[2].info()['availability_zone'], 'z2')
        equal([row[-1] for row in cluster.call(1, 'CLUSTER', 'PLACEMENT')], [b'eu', b'eu', b'u"s'])
        wait_for(lambda: [[site_line(cluster, 1, name)[x] for x in ('reachable', 'sole_partitions', 'needed_by_home')]
                          for name in ('eu', 'u"s')],
                 lambda sites: sites == [['2', '0', 'yes'], ['1', '0', 'no']], 'the sites')

        def traffic(field, name, *nodes):
            return sum(int(site_line(cluster, node, name)[field]) for node in nodes)
        write_noise(cluster, 1, 'key', 1000)
        wait_for(lambda: [traffic('sent_bytes', 'u"s', 1, 2), traffic('received_bytes', 'eu', 3)],
                 lambda counts: all(1e6 < x < 2e6 for x in counts), 'the traffic between the sites')
        split(cluster, (1, 2), (3,))
        write_noise(cluster, 3, 'lonely', 5)
        wait_until(lambda: number(cluster, 3, 'unreplicated_ms') > 500 and
                   site_line(cluster, 3, 'eu')['reachable'] == '0', 60, 'site eu lacks the writes')
        equal(number(cluster, 3, 'unreplicated_changes'), 5)
        wait_for(lambda: site_line(cluster, 3, 'u"s')['sole_partitions'], lambda count: count == '256', 'its own')
        wait_until(lambda: b'weft_site_reachable_nodes{site="u_s"} 0' in web.ask(cluster.nodes[1], '/metrics').body,
                   60, 'the metric')
        said = Admin(t, '-p', cluster.nodes[1].port).run('status')[1].decode()
        true(re.search(r'Site eu: nodes 2, .* (\d{3,}\.\d KiB|1\.\d MiB) sent .*the majority for home', said), said)
        true(re.search(r'Site u"s: nodes 1, .* its last \d+ ms of writes, 256 partitions\.', said), said)
        cluster.heal()
        wait_until(lambda: not number(cluster, 3, 'unreplicated_ms'), 60, 'site eu has the writes')


@suite.test
def a_lost_node_makes_writes_unreplicated_only_if_its_site_has_no_other_copy(t):
    for factor, copies in ('all', 3), (1, 2):
        args = [*QUICK, '--cluster-replication-factor', factor]
        with Cluster(t, 3, args, each=named('--cluster-site', 'abb')) as cluster:
            cluster.settle(copies=copies)
            cluster.lose(3)
            write_noise(cluster, 1, 'key', 100, 10)
            wait_until(lambda: int(cluster.peer(1, 3)['lag_ms']) > 1000 and cluster.peer(1, 2)['lag_ms'] == '0', 60,
                       'only node 3 lags')
            wait_until(lambda: (number(cluster, 1, 'unreplicated_ms') > 0) == (factor == 1), 60, 'the figure')


@suite.test
def a_healed_site_goes_on_serving_by_itself(t):
    args = [*QUICK, '--cluster-replication-factor', 1]
    with Cluster(t, 4, args, each=named('--cluster-site', 'aabb')) as cluster:
        cluster.settle(copies=2)
        split(cluster, (1, 2), (3, 4))
        write_noise(cluster, 1, 'missed', 2000)
        forwards = [number(cluster, node, 'forwards_served') for node in (1, 2)]
        cluster.network.rates = {way: 100000 for way in itertools.product((1, 2), (3, 4))}
        cluster.heal(settles=False)

        def write_and_count():
            write_noise(cluster, 4, 'own', 20, 10)
            return local_keys(cluster, 3) + local_keys(cluster, 4)
        wait_for(write_and_count, lambda keys: keys == 2020, 'the keys of site b')
        equal([number(cluster, node, 'forwards_served') for node in (1, 2)], forwards)


@suite.test
def a_witness_that_has_served_alone_does_not_decide_the_factor(t):
    with Cluster(t, 2, [*QUICK, '--save', ''], first=1) as cluster:
        cluster.nodes[1].kill()
        cluster.network.isolate(1)
        witness = cluster.add(2, '--cluster-witness', 'yes', '--cluster-seeds', '', start=False)
        witness.launch()
        wait_until(lambda: b'Serving as node 2' in witness.log(), 60, 'the witness serves alone')
        cluster.nodes[1].args += ['--cluster-replication-factor', '1']
        cluster.nodes[1].start()
        cluster.call(1, 'SET', 'key', 1)
        cluster.network.heal()
        cluster.call(1, 'CLUSTER', 'MEET', '127.0.0.1', witness.port, cluster.network.port(2))
        cluster.settle()
        equal([number(cluster, node, 'replication_factor') for node in (1, 2)], [1, 1])


if __name__ == '__main__':
    suite.main()
