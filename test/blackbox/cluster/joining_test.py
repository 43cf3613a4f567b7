#!/usr/bin/python3
"""Commands on a node that is still copying or is cut off, also if it began to serve alone
(src/cluster/wholeness/late_join.c)."""
import contextlib
import os
import random
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from homes import homed, insist, others, wait_home, wait_said  # noqa: E402
from newest import check_blocking, check_dialogues, show, talk, words_of  # noqa: E402
from placement import holders, key_on, placed  # noqa: E402
import web  # noqa: E402

suite = Suite('joining')

ARGS = ['--cluster-grace-ms', 600000, '--cluster-backlog-size', '1mb']
JOINS_LATE = b'began to serve without the data'
DATA = """
SET @string old; JSON.SET @document $ '{"n":1,"a":[1]}'; BF.ADD @filter old; RPUSH @jobs a b c d; SADD @set a b
ZADD @ranks 1 a 2 b 3 c; XADD @stream 1 f a; XADD @stream 2 f b; SET @moved 1
"""
# Each reply would differ without DATA, and most if the command had run before.
PROBES = """
SET @string new NX => null
JSON.SET @document $ 0 NX => null
JSON.NUMINCRBY @document $.n 1 => [2]
JSON.ARRAPPEND @document $.a 2 => [2]
JSON.MERGE @document $.m 3 => OK
JSON.MSET @document $.s 4 => OK
JSON.DEL @document $.a[0] => 1
JSON.GET @document => {"n":2,"a":[2],"m":3,"s":4}
JSON.MGET @document @none $.n => [[2] null]
BF.ADD @filter old => 0
BF.RESERVE @filter 0.1 10 => -ERR item exists
BF.INSERT @filter NOCREATE ITEMS new => [1]
BF.MEXISTS @filter old new => [1 1]
LMOVEM @jobs @done LEFT RIGHT COUNT 2 BULK => [a b]
BLMOVEM @jobs @done LEFT RIGHT 0 EXACTLY 2 BULK => [c d]
SUNIONCARD 2 @set @none => 2
SDIFFCARD 2 @set @none => 2
ZMOVE @ranks @best MIN => [[a 1]]
BZMOVE @ranks @best MAX 0 => [[c 3]]
ZMOVEMEMBER @ranks @best MEMBERS 1 b => [[b 2]]
XREAD MAXCOUNT 1 MAXSIZE 999 STREAMS @stream 0 => [[@stream [[1-0 [f a]]]]]
HIMPORT PREPARE u f; HIMPORT SET @string u 1 => -WRONGTYPE
MULTI; EXEC IFEQ @string old => []
MULTI; INCR @count; EXEC XX @string => [1]
MOVE @moved 1 REPLACE => 1
"""


def check_refusals(server, code, prefix=''):
    """Side by side, since a command may wait for a holder before it fails."""
    lines = [line.partition(' => ')[0].split(';') for line in PROBES.strip().splitlines()]
    conns = [server.conn() for _ in lines]
    for c, commands in zip(conns, lines):
        c.send([words_of(command, prefix) for command in commands])
    for c, commands in zip(conns, lines):
        with c:
            replies = [show(c.read()) for _ in commands]
        true(replies[-1].startswith('-') and code in ' '.join(replies), '%r: %r' % (commands, replies))


def is_ready(server):
    return web.ask(server, '/health/ready').status == 200


@contextlib.contextmanager
def slow_to_copy(t, *args, has_seeds=False):
    """Node 1 has DATA under {k0}. Node 2 has not started, and would take minutes to copy that partition."""
    with Cluster(t, 2, [*ARGS, *args], first=1, http=True) as cluster:
        if has_seeds:
            cluster.lose(1)
            cluster.add(1, '--cluster-seeds', cluster.network.address(2), settles=False)
        noise = random.Random(1)
        with cluster.nodes[1].conn() as c:
            c.pipeline([('MSET', '{k0}ballast%d' % i, noise.randbytes(10000), i % 20, 1) for i in range(1000)])
            talk(c, DATA, '{k0}')
        cluster.wait_stable()
        cluster.network.rates[1, 2] = 5e4
        yield cluster


def join_late(cluster, has_seeds):
    """Node 2 takes a write alone, and then meets node 1."""
    cluster.network.isolate(2)
    late = cluster.add(2, *QUICK, *([] if has_seeds else ['--cluster-seeds', '']), settles=False)
    talk(late.conn(), 'INCR own => 1')
    cluster.network.heal()
    if not has_seeds:
        cluster.call(1, 'CLUSTER', 'MEET', '127.0.0.1', late.port, cluster.network.port(2))
    return late


def finish_copy(cluster):
    cluster.network.rates = {}
    cluster.network.heal()
    wait_until(lambda: is_ready(cluster.nodes[2]), 60, 'it is ready')
    cluster.settle(up_to='ready')


@suite.test
def a_new_node_refuses_commands_while_it_copies(t):
    with slow_to_copy(t) as cluster:
        new = cluster.add(2, '--cluster-start-wait-ms', 600000, start=False)
        new.awaits_data = False
        new.start()
        wait_said(new, b'Linked with node 1')
        check_refusals(new, 'LOADING', '{k0}')
        talk(new.conn(), 'BGSAVE CANCEL => -LOADING')
        finish_copy(cluster)
        talk(new.conn(), PROBES, '{k0}')


@suite.test
def a_node_that_served_alone_refuses_commands_while_it_copies(t):
    for has_seeds, args in (True, []), (False, []), (True, ['--consistency', 'causal']):
        with slow_to_copy(t, *args) as cluster:
            late = join_late(cluster, has_seeds)
            wait_for(lambda: show(late.conn().call('GET', 'own'))[:8], '-LOADING')
            wait_said(late, JOINS_LATE)
            check_refusals(late, 'LOADING', '{k0}')
            equal((is_ready(late), cluster.info(2)['cluster_state']), (False, 'joining'))
            finish_copy(cluster)
            talk(late.conn(), PROBES + 'INCR own => 2', '{k0}')
            equal(cluster.wait_equal()[b'own'][1], b'2')
            true(JOINS_LATE not in cluster.nodes[1].log(), 'the established node has kept serving')
        t.stop_all()


@suite.test
def of_two_nodes_that_served_alone_only_the_one_that_lacks_data_waits(t):
    with slow_to_copy(t, *QUICK, has_seeds=True) as cluster:
        cluster.network.isolate(2)
        late = cluster.add(2, *QUICK, settles=False)
        cluster.settle(up_to='ready')
        cluster.network.heal()
        wait_for(lambda: show(late.conn().call('GET', 'own'))[:8], '-LOADING')
        talk(cluster.nodes[1].conn(), PROBES, '{k0}')
        finish_copy(cluster)
        true(JOINS_LATE not in cluster.nodes[1].log(), 'the other node has kept serving')


@suite.test
def of_two_nodes_that_wrote_alone_the_one_that_has_caught_up_serves(t):
    """Once {k0} fills the slow link, the requests of node 1 wait behind it. So node 2 first has to copy over a hundred
    small partitions, which takes many more round trips than node 1 needs for one."""
    with slow_to_copy(t, *QUICK, has_seeds=True) as cluster:
        noise = random.Random(2)
        cluster.nodes[1].conn().pipeline([('SET', 'small%d' % i, noise.randbytes(500)) for i in range(1000)])
        cluster.wait_stable()
        late = join_late(cluster, True)
        wait_for(lambda: show(late.conn().call('GET', 'own'))[:8], '-LOADING')
        talk(cluster.nodes[1].conn(), PROBES + 'GET own => 1', '{k0}')
        finish_copy(cluster)
        true(JOINS_LATE not in cluster.nodes[1].log(), 'the other node has kept serving')


@suite.test
def two_nodes_that_both_wrote_alone_do_not_wait_for_each_other(t):
    """Either may be the first to have caught up, since both repairs share the slow link."""
    with slow_to_copy(t, *QUICK, has_seeds=True) as cluster:
        late = join_late(cluster, True)
        wait_said(late, b'Linked with node 1')
        finish_copy(cluster)
        equal(cluster.wait_equal()[b'own'][1], b'1')
        cluster.wait_stable()
        cluster.settle(up_to='ready')
        talk(late.conn(), PROBES, '{k0}')
        true(not all(JOINS_LATE in s.log() for s in cluster.nodes.values()), 'one node has kept serving')


@suite.test
def with_a_factor_a_node_that_served_alone_forwards_commands_while_it_copies(t):
    for factor in 1, 2:
        with slow_to_copy(t, '--cluster-replication-factor', factor, '--cluster-forward-when-unfit', 'no') as cluster:
            late = join_late(cluster, True)
            wait_until(lambda: late.conn().call('GET', '{k0}string')[1] == b'old', 60, 'it forwards')
            talk(late.conn(), PROBES, '{k0}')
            equal(holders(cluster, '{k0}'), {1}, 'it is still copying')
            finish_copy(cluster)
            cluster.settle(copies=factor)
            true(2 in holders(cluster, '{k0}'), 'the partition was meant for it')
            talk(late.conn(), 'JSON.GET {k0}document $.n => [2]\nBF.CARD {k0}filter => 2\nINCR own => 2')
        t.stop_all()


@suite.test
def a_node_that_is_cut_off_runs_commands_and_merges_them(t):
    with Cluster(t, 2) as cluster:
        one, two = (node.conn() for node in cluster.nodes.values())
        talk(one, DATA)
        cluster.wait_stable()
        cluster.network.isolate(2)
        cluster.network.close_cut_links()
        talk(two, PROBES)
        check_dialogues(cluster.nodes[2], 'cut:')
        check_blocking(cluster.nodes[2], cluster.nodes[2], 'cut:')
        talk(one, 'JSON.NUMINCRBY document $.n 10; BF.ADD filter other')
        cluster.heal()
        cluster.wait_stable()
        cluster.wait_equal()
        for c in one, two:
            talk(c, 'JSON.GET document => {"n":12,"a":[2],"m":3,"s":4}\nBF.MEXISTS filter old new other => [1 1 1]')


def check_cut_off(cluster, node, owner, prefix):
    server = cluster.nodes[node]
    talk(cluster.nodes[owner].conn(), DATA, prefix)
    cluster.network.isolate(node)
    cluster.network.close_cut_links()
    # A command that is still sent on the link may end with a closed connection.
    wait_until(lambda: cluster.peer(node, owner)['link'] != 'up', 60, 'the link has ended')
    wait_until(lambda: show(server.conn().call('GET', prefix)).startswith('-CLUSTERDOWN'), 60, 'it has noticed')
    check_refusals(server, 'CLUSTERDOWN', prefix)
    cluster.heal()
    insist(server, 'SET', prefix, 1)
    talk(server.conn(), PROBES, prefix)


@suite.test
def a_node_that_is_cut_off_from_the_holder_refuses_commands(t):
    with placed(t, 2, 1, *ARGS) as cluster:
        check_cut_off(cluster, 2, 1, key_on(cluster, 1))


@suite.test
def a_node_that_is_cut_off_from_the_home_refuses_commands(t):
    with homed(t, 3) as cluster:
        home = wait_home(cluster)
        check_cut_off(cluster, others(cluster, home)[0], home, 'h:')


if __name__ == '__main__':
    suite.main()
