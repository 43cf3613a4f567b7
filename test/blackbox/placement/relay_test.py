#!/usr/bin/python3
"""Two holders whose link is broken replicate through a third member (src/cluster/link/tunnel.h)."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Writers  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from placement import key_on, placed  # noqa: E402

suite = Suite('relay')


def break_link(cluster, a, b):
    cluster.network.cut(a, b)
    cluster.network.close_cut_links()
    wait_until(lambda: cluster.peer(a, b)['link'] == cluster.peer(b, a)['link'] == 'down', 60, 'the link is down')


@suite.test
def a_node_that_is_no_holder_relays_changes_of_any_size(t):
    with placed(t, 3, 2) as cluster:
        key = key_on(cluster, 2, 3)
        break_link(cluster, 2, 3)
        for writer, reader, value in (2, 3, b'small'), (3, 2, os.urandom(5 << 20)), (2, 3, None):
            cluster.call(writer, *(('SET', key, value) if value else ('DEL', key)))
            wait_for(lambda: cluster.call(reader, 'GET', key), value)
        equal(cluster.peer(2, 3)['link'], 'down')
        true(b'Replicating with node 3 through node 1' in cluster.nodes[2].log(), 'it names the relay')
        cluster.heal()
        cluster.call(2, 'SET', key, 'direct')
        wait_for(lambda: cluster.call(3, 'GET', key), b'direct')


@suite.test
def wait_and_waitaof_count_a_holder_behind_a_relay(t):
    with placed(t, 3, 2, '--appendonly', 'yes') as cluster:
        key = key_on(cluster, 2, 3)
        break_link(cluster, 2, 3)
        for s in cluster.nodes.values():
            c = s.conn()
            c('SET', key, 1)
            equal([c('WAIT', 1, 0), c('WAITAOF', 1, 1, 0)], [1, [1, 1]])


@suite.test
def a_repair_passes_through_the_relay(t):
    with placed(t, 3, 2, '--cluster-backlog-size', '1mb') as cluster:
        key = key_on(cluster, 2, 3)
        cluster.network.isolate(3)
        cluster.call(2, 'SET', key, 'missed')
        cluster.network.close_cut_links()
        cluster.nodes[2].conn().pipeline([('SET', key + 'ballast', os.urandom(100000))] * 30)
        repairs = cluster.repairs(3)
        cluster.network.cuts = {(2, 3), (3, 2)}
        wait_for(lambda: cluster.call(3, 'GET', key), b'missed')
        wait_until(lambda: cluster.repairs(3) > repairs, 60, 'a repair')


@suite.test
def another_member_takes_over_from_a_relay_that_dies(t):
    with placed(t, 4, 2) as cluster:
        key = key_on(cluster, 2, 3)
        break_link(cluster, 2, 3)
        cluster.call(2, 'SET', key, 1)
        wait_for(lambda: cluster.call(3, 'GET', key), b'1')
        cluster.lose(1 if b'node 3 through node 1' in cluster.nodes[2].log() else 4)
        cluster.call(2, 'SET', key, 2)
        wait_for(lambda: cluster.call(3, 'GET', key), b'2')


@suite.test
def writes_of_all_types_converge_while_the_link_is_down(t):
    with placed(t, 3, 2) as cluster:
        break_link(cluster, 2, 3)
        with Writers(cluster) as writers:
            writers.wait(300)
        equal(cluster.wait_equal()[b'counter'][1], b'%d' % writers.sum)


if __name__ == '__main__':
    suite.main()
