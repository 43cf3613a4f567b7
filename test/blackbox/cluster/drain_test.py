#!/usr/bin/python3
"""A drain ends, and SHUTDOWN SAFE stops a node, only when the others can do without it."""
import os
import random
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, number  # noqa: E402
from harness import Suite, equal, true, wait_for  # noqa: E402
from homes import homed, insist, wait_said  # noqa: E402
import loads  # noqa: E402
from placement import local_keys, placed  # noqa: E402
from queries import fails, pairs, play, wait_info  # noqa: E402

suite = Suite('drains')
KEYS = 400
VALUE_BYTES = 10000


def status(cluster, node):
    return {name.decode(): value.decode() if isinstance(value, bytes) else value
            for name, value in pairs(cluster.call(node, 'CLUSTER', 'DRAIN', 'STATUS')).items()}


def wait_status(cluster, node, reason='', **fields):
    return wait_for(lambda: status(cluster, node),
                    lambda now: fields.items() <= now.items() and reason in now['why_not_leave'], 'node %d' % node)


def expect_waiting(cluster, node, reason):
    """It has handed its partitions over, and every way of asking says that it must stay."""
    wait_status(cluster, node, reason, state='draining', partitions=0, may_stop=0, may_leave=0)
    equal(number(cluster, node, 'partitions_held'), 1)
    fails(cluster.nodes[node].conn().call('SHUTDOWN', 'SAFE'), 'ERR', 'SHUTDOWN')
    wait_said(cluster.nodes[node], b'not safe to shut this node down')


def finish(cluster, node):
    wait_status(cluster, node, state='drained', may_stop=1, may_leave=1)
    wait_info(cluster.nodes[node], cluster_partitions_held=0)
    cluster.nodes.pop(node).stop()


def fill(cluster):
    rng = random.Random(1)
    play(cluster.nodes[1], [('SET', 'h:%d' % i, rng.randbytes(VALUE_BYTES)) for i in range(KEYS)])


def add_slowly(cluster, node):
    """Its copy of the home keys would take 20 seconds."""
    cluster.network.rates = {(other, node): 2e5 for other in cluster.nodes}
    cluster.add(node, settles=False)
    wait_for(lambda: local_keys(cluster, node), lambda keys: keys > 0, 'the copy has begun')


@suite.test
def replacing_all_machines_at_once_loses_nothing(t):
    with Cluster(t, 3, ['--topology', 'consistent', *QUICK], first=2) as cluster:
        fill(cluster)
        add_slowly(cluster, 3)
        wait_status(cluster, 1, 'node 3 is still copying', state='none', may_leave=0)
        cluster.call(1, 'CLUSTER', 'DRAIN')
        true(number(cluster, 1, 'partitions_held'), 'the drain waits')
        cluster.network.rates = {}
        wait_status(cluster, 1, state='drained')
        cluster.call(2, 'CLUSTER', 'DRAIN')
        expect_waiting(cluster, 2, 'node 1 is leaving too')
        finish(cluster, 1)
        finish(cluster, 2)
        equal(cluster.settle(up_to='home'), 3)
        equal(cluster.call(3, 'DBSIZE'), KEYS)


@suite.test
def a_node_that_stops_before_its_drain_has_ended_stays_a_member(t):
    with homed(t, 3, '--appendonly', 'yes', each=lambda node: ['--cluster-witness', 'yes'] * (node == 3)) as cluster:
        wait_status(cluster, 3, may_stop=1, may_leave=1, needs_keep=0)
        cluster.lose(2)
        wait_status(cluster, 3, 'no majority, which the home keys need: node 2', may_stop=0)
        cluster.call(3, 'CLUSTER', 'DRAIN')
        expect_waiting(cluster, 3, 'no majority')
        cluster.nodes.pop(3).stop()
        wait_for(lambda: cluster.peer(1, 3)['link'], 'down')
        equal(number(cluster, 1, 'peers'), 2)


@suite.test
def half_a_copy_never_becomes_the_data(t):
    for restarts in False, True:
        with homed(t, 2, '--appendonly', 'yes', '--appendfsync', 'always', first=1) as cluster:
            fill(cluster)
            add_slowly(cluster, 2)
            cluster.network.isolate(1)
            cluster.lose(1)
            heir = cluster.nodes[2]
            if restarts:
                heir.restart()
            true(0 < local_keys(cluster, 2) < KEYS, 'it has a part')
            cluster.call(2, 'CLUSTER', 'FORGET', 1)
            insist(heir, 'SET', 'h:new', 1)
            equal(cluster.call(2, 'KEYS', '*'), [b'h:new'])
            wait_said(heir, b'copy is unfinished')
            heir.restart()
            equal(local_keys(cluster, 2), 1)


@suite.test
def the_others_need_room(t):
    def leave_room(size):
        cluster.call(2, 'CONFIG', 'SET', 'maxmemory', used + size)

    with placed(t, 2, 1) as cluster:
        fill(cluster)
        cluster.wait_stable()
        memory = cluster.nodes[2].info('memory')
        used = int(memory['used_memory']) - int(memory['mem_not_counted_for_evict'])
        share = local_keys(cluster, 1) * VALUE_BYTES
        leave_room(share // 4)
        wait_status(cluster, 1, 'node 2 has no room')
        fails(cluster.nodes[1].conn().call('CLUSTER', 'DRAIN'), 'ERR', 'Raise maxmemory')
        leave_room(2 * share)
        wait_status(cluster, 1, state='none', may_leave=1, may_stop=0)
        cluster.call(1, 'CLUSTER', 'DRAIN')
        finish(cluster, 1)
        equal(local_keys(cluster, 2), KEYS)


@suite.test
def no_node_may_go_during_a_load(t):
    for topology, how in ('consistent', ()), ('active-active', ('KEEP',)):
        with Cluster(t, 3, ['--topology', topology, *QUICK]) as cluster:
            node = cluster.settle() or 1
            c = cluster.nodes[node].conn()
            keys = loads.load_a_part(c)['total_keys']
            for member, server in cluster.nodes.items():
                wait_status(cluster, member, 'LOAD STATUS', may_stop=0, may_leave=0)
                fails(server.conn().call('SHUTDOWN', 'SAFE'), 'ERR', 'SHUTDOWN')
            c('CLUSTER', 'DRAIN', *how)
            wait_status(cluster, node, 'LOAD STATUS', state='draining')
            c('CLIENT', 'UNPAUSE')
            loads.rests_in(c, 'done')
            wait_status(cluster, node, state='drained', may_stop=1)
            equal(c('DBSIZE'), keys)
        t.stop_all()


if __name__ == '__main__':
    suite.main()
