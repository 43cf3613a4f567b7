#!/usr/bin/python3
"""Commands go to the holder that is in the best condition (src/cluster/condition.h)."""
import contextlib
import os
import resource
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, number  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from placement import key_on, placed  # noqa: E402
from queries import OK, fails  # noqa: E402
from resp import ConnectionClosed, plain  # noqa: E402
from slots import primaries, slotted, wait_agreed  # noqa: E402
import web  # noqa: E402

suite = Suite('holder choice')

CONDITIONS = ['fit', 'catching-up', 'cannot-write', 'stalled']
LOGGED = ['--appendonly', 'yes']
KEYS = ['k%d' % i for i in range(300)]


def conditions(cluster, node):
    """Its condition, according to itself and to each other node."""
    return {CONDITIONS[number(cluster, node, 'condition')],
            *(cluster.peer(other, node)['condition'] for other in cluster.nodes if other != node)}


def limit_files(cluster, node, size):
    resource.prlimit(cluster.nodes[node].pid, resource.RLIMIT_FSIZE, (size, resource.RLIM_INFINITY))


def fill_disk(cluster, node):
    wait_until(lambda: cluster.nodes[node].info('persistence')['aof_rewrites'] != '0', 30, 'its first snapshot')
    limit_files(cluster, node, 1)
    with cluster.nodes[node].conn() as c, contextlib.suppress(ConnectionClosed, ConnectionError):
        c.pipeline([('SET', key, 0) for key in KEYS])   # a write that fails is not answered
    wait_for(lambda: conditions(cluster, node), {'cannot-write'})


def writes_all(c, value):
    return all(reply == OK for reply in c.pipeline([('SET', key, value) for key in KEYS]))


@suite.test
def a_full_disk_fails_no_write_through_any_node(t):
    for factor in 2, 3:
        with placed(t, 3, factor, *LOGGED) as cluster:
            fill_disk(cluster, 3)
            for node, s in cluster.nodes.items():
                c = s.conn()
                wait_until(lambda: writes_all(c, node), 10, 'node %d takes all writes' % node)
                equal(set(c('MGET', *KEYS)), {b'%d' % node})
                key = 'counter%d' % node
                equal(plain(c.pipeline([('MULTI',), ('INCR', key), ('INCR', key), ('EXEC',)])[-1]), [1, 2])
            limit_files(cluster, 3, resource.RLIM_INFINITY)
            wait_for(lambda: conditions(cluster, 3), {'fit'})
            equal(cluster.wait_equal()[b'k0'][1], b'3')
        t.stop_all()


@suite.test
def with_full_copies_a_node_forwards_only_while_its_disk_is_full(t):
    with Cluster(t, 2, [*QUICK, *LOGGED], http=True) as cluster:
        c = cluster.nodes[2].conn()
        fill_disk(cluster, 2)
        wait_until(lambda: writes_all(c, 1), 10, 'it takes all writes')
        equal(web.ask(cluster.nodes[2], '/health/cluster').status, 200)
        limit_files(cluster, 2, resource.RLIM_INFINITY)
        wait_for(lambda: conditions(cluster, 2), {'fit'})

        def runs_them_itself():
            before = cluster.info(2)['cluster_forwarded_commands']
            return writes_all(c, 2) and c('PING') and cluster.info(2)['cluster_forwarded_commands'] == before
        wait_until(runs_them_itself, 10, 'it forwards no more')


@suite.test
def without_a_better_holder_the_error_and_the_health_route_name_the_disk(t):
    with Cluster(t, 2, [*QUICK, *LOGGED], http=True) as cluster:
        fill_disk(cluster, 2)
        fill_disk(cluster, 1)
        for s in cluster.nodes.values():
            wait_until(lambda: web.ask(s, '/health/cluster').status == 503, 10, 'it is unhealthy')
            true(b'cannot write to disk' in web.ask(s, '/health/cluster').body, 'it names the cause')
            fails(s.conn().call('SET', 'k', 1), 'MISCONF')
        for node in cluster.nodes:
            limit_files(cluster, node, resource.RLIM_INFINITY)


@suite.test
def a_holder_with_a_full_disk_is_the_primary_of_no_slot(t):
    with slotted(t, 3, 2, LOGGED) as cluster:
        wait_agreed(cluster)
        fill_disk(cluster, 3)
        wait_until(lambda: all(set(primaries(cluster, node)) == {1, 2} for node in cluster.nodes), 10, 'it is avoided')
        replies = cluster.nodes[3].conn().pipeline([('SET', key, 1) for key in KEYS])
        equal({text.split()[0] for _, text in replies}, {b'MOVED'})
        limit_files(cluster, 3, resource.RLIM_INFINITY)
        wait_agreed(cluster)


@suite.test
def a_holder_with_a_busy_script_gets_no_commands(t):
    with placed(t, 3, 2, '--busy-reply-threshold', 100) as cluster:
        for busy in 2, 3:
            key = key_on(cluster, 2, 3)
            looping = cluster.nodes[busy].conn()
            looping.send([('EVAL', 'while true do end', 0)])
            wait_until(lambda: cluster.peer(1, busy)['condition'] == 'stalled', 60, 'it has stalled')
            wait_until(lambda: cluster.nodes[1].conn().call('SET', key, busy) == OK, 10, 'the other holder is used')
            cluster.call(busy, 'SCRIPT', 'KILL')
            wait_for(lambda: conditions(cluster, busy), {'fit'})


@suite.test
def a_forwarded_command_may_run_for_longer_than_a_shard_may_hang(t):
    with placed(t, 2, 1) as cluster:
        key = key_on(cluster, 2)
        c = cluster.nodes[1].conn(timeout=120)
        c('SET', key, 'a' * 5000)
        compare = ('LCS', key, key, 'LEN')

        def seconds_for(count):
            began = time.monotonic()
            equal(plain(c.pipeline([('MULTI',), *[compare] * count, ('EXEC',)])[-1]), [5000] * count)
            return time.monotonic() - began
        count = 4
        while (seconds := seconds_for(count)) < 8:
            count = int(count * 9 / seconds) + 1


@suite.test
def a_returning_holder_gets_no_reads_until_it_is_current(t):
    with placed(t, 3, 2, '--cluster-backlog-size', '1mb') as cluster:
        c = cluster.nodes[1].conn()
        true(writes_all(c, 'old'), 'the first writes')
        cluster.wait_stable()
        cluster.network.isolate(3)
        cluster.network.close_cut_links()
        wait_until(lambda: writes_all(c, 'new'), 60, 'node 3 is avoided')
        cluster.nodes[2].conn().pipeline([('SET', 'ballast%d' % i, os.urandom(10000)) for i in range(400)])
        cluster.network.rates.update({(1, 3): 1e6, (2, 3): 1e6})
        cluster.network.heal()

        def is_back():
            equal(set(c('MGET', *KEYS)), {b'new'})
            return cluster.repairs(3) > repairs and cluster.peer(1, 3)['condition'] == 'fit'
        repairs = cluster.repairs(3)
        wait_until(is_back, 60, 'node 3 has caught up')
        equal(set(c('MGET', *KEYS)), {b'new'})


if __name__ == '__main__':
    suite.main()
