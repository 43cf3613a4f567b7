#!/usr/bin/python3
"""Commands on a node that is still copying or is cut off, also if it has first been an empty cluster of its own."""
import contextlib
import os
import random
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed, insist, others, wait_home, wait_said  # noqa: E402
from newest import check_blocking, check_dialogues, show, talk, words_of  # noqa: E402
from placement import key_on, placed  # noqa: E402
import web  # noqa: E402

suite = Suite('joining')

ARGS = ['--cluster-grace-ms', 600000, '--cluster-backlog-size', '1mb']
DATA = """
SET @string old; JSON.SET @document $ '{"n":1,"a":[1]}'; BF.ADD @filter old; RPUSH @jobs a b c d; SADD @set a b
ZADD @ranks 1 a 2 b 3 c; XADD @stream 1-0 f a; XADD @stream 2-0 f b; SET @moved 1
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
def slow_to_copy(t, *args):
    """Node 1 has DATA under {k0}. Node 2 has not started, and would take minutes to copy that partition."""
    with Cluster(t, 2, [*ARGS, *args], first=1, http=True) as cluster:
        noise = random.Random(1)
        with cluster.nodes[1].conn() as c:
            c.pipeline([('MSET', '{k0}ballast%d' % i, noise.randbytes(10000), i % 20, 1) for i in range(1000)])
            talk(c, DATA, '{k0}')
        cluster.wait_stable()
        cluster.network.rates[1, 2] = 5e4
        yield cluster


def join_late(cluster, meets=1):
    """Node 2 serves an empty cluster of its own, until node `meets` gets CLUSTER MEET."""
    late = cluster.add(2, *QUICK, '--cluster-seeds', '', settles=False)
    talk(late.conn(), 'GET own => null')
    cluster.call(meets, 'CLUSTER', 'MEET', '127.0.0.1', cluster.nodes[3 - meets].port, cluster.network.port(3 - meets))
    wait_said(late, b'it gives its own cluster up')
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
    for meets, args in (1, []), (2, []), (1, ['--consistency', 'causal']):
        with slow_to_copy(t, *args) as cluster:
            late = join_late(cluster, meets)
            wait_said(late, b'Linked with node 1')
            check_refusals(late, 'LOADING', '{k0}')
            equal((is_ready(late), cluster.info(2)['cluster_state']), (False, 'joining'))
            finish_copy(cluster)
            talk(late.conn(), PROBES, '{k0}')
            equal(cluster.info(2)['cluster_id'], cluster.info(1)['cluster_id'])
        t.stop_all()


@suite.test
def a_node_that_served_alone_forwards_while_it_copies(t):
    with slow_to_copy(t, '--cluster-replication-factor', 2) as cluster:
        late = join_late(cluster, 2)
        wait_until(lambda: late.log().count(b'Serving as node 2') == 2, 60, 'it serves again')
        talk(late.conn(), PROBES, '{k0}')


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
