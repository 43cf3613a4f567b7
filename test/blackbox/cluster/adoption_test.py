#!/usr/bin/python3
"""Data without dots gets into a cluster once: a standalone server's, an RDB file's, and that of members of 0.1.0
(the files in test/released/0.1.0). upgrade_test.py does more with real processes of 0.1.0.

    test/blackbox/cluster/adoption_test.py [--server PATH] [name ...]
"""
import os
import shutil
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'released'))
import stored  # noqa: E402
import server as servers  # noqa: E402
from cluster import at_once, start_member  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from queries import run  # noqa: E402
from releases import end  # noqa: E402

suite = Suite('data without dots')
DURABLE = ['--appendonly', 'yes']
HASTY = ['--cluster-start-wait-ms', 200]  # only for a node whose seeds are down: it may serve before it has linked
PATIENT = ['--cluster-start-wait-ms', 60000]


def members(t, size, *args):
    """Nodes that name each other as seeds. None is started."""
    ports = [servers.free_port() for _ in range(size)]
    return [start_member(t, node, *args, port=port, seeds=ports, start=False) for node, port in enumerate(ports, 1)]


def start(s, *args, awaits_data=True):
    """With arguments for this start only."""
    kept, s.args, s.awaits_data = s.args, s.args + [str(a) for a in args], awaits_data
    open(s.log_path, 'w').close()
    s.start()
    s.args = kept
    return s


def fill_alone(t, s, *commands):
    """Gives `s` the files of a standalone server."""
    alone = t.start(DURABLE)
    run(alone, *commands)
    end(alone)
    shutil.copytree(alone.dir + '/weft-data', s.dir + '/weft-data')


def data_files(s):
    directory = s.dir + '/weft-data'
    return {name: open(os.path.join(directory, name), 'rb').read() for name in os.listdir(directory)
            if name.endswith(('.image', '.log'))}


@suite.test
def nodes_that_start_with_one_rdb_file_hold_it_once(t):
    nodes = members(t, 3, *DURABLE)
    source = t.start(['--save-rdb', 'yes', '--save', '3600 1'])
    run(source, 'RPUSH list a b', 'INCRBY counter 5', 'XADD stream 1-1 a b', 'SELECT 3', 'SET other 1 EX 9000', 'SAVE')
    wait_until(lambda: os.path.exists(source.dir + '/weft-data/weft.rdb'), 30, 'the RDB file')
    for s in nodes:
        shutil.copy(source.dir + '/weft-data/weft.rdb', s.dir + '/dump.rdb')
    at_once(start, nodes)
    for s in nodes:
        equal(stored.contents(s), stored.contents(source))
    for s in nodes:
        s.kill()
    equal(stored.contents(start(nodes[2], '--cluster-start-wait-ms', 0)), stored.contents(source), 'after a crash')


@suite.test
def a_server_adds_the_keys_that_its_cluster_lacks(t):
    first, second, third = members(t, 3, *DURABLE, *PATIENT)
    fill_alone(t, first, 'RPUSH both first', 'SET one 1')
    fill_alone(t, second, 'RPUSH both second', 'SADD two a b')
    fill_alone(t, third, 'SET three 3')
    start(first, *HASTY, '--cluster-join', 'discard')  # the first node keeps everything
    start(second, '--cluster-seeds', '127.0.0.1:%d,127.0.0.1:%d' % (first.cluster_port, second.cluster_port))
    start(third, '--cluster-join', 'discard')
    for s in first, second, third:
        wait_for(lambda: run(s, 'SCARD two'), [2])
        equal(run(s, 'LRANGE both 0 -1', 'GET one', 'DBSIZE'), [[b'first'], b'1', 3])
    run(first, 'DEL two')
    wait_for(lambda: run(second, 'EXISTS two'), [0])
    end(second)
    equal(run(start(second), 'DBSIZE'), [2], 'a restart does not add them again')


@suite.test
def the_newest_data_goes_first(t):
    older, newer = members(t, 2, *DURABLE)
    fill_alone(t, older, 'SET key older')
    fill_alone(t, newer, 'SET key newer')
    at_once(start, [older, newer])
    equal(run(older, 'GET key') + run(newer, 'GET key'), [b'newer'] * 2)


@suite.test
def a_stop_before_its_turn_changes_no_file(t):
    s = members(t, 2, *DURABLE, '--save', '3600 1')[0]
    stored.unpack('0.1.0/member-1', s.dir)
    before = data_files(s)
    true(before, 'there are files')
    for stop in end, servers.Server.kill:
        start(s, '--cluster-start-wait-ms', 0, awaits_data=False)
        with s.conn() as c:
            true(c.call('DBSIZE')[1].startswith(b'LOADING'), 'it waits for its former peer')
        stop(s)
        equal(data_files(s), before)
    stored.assert_holds(start(s, '--cluster-upgrade-source', 'yes'), '0.1.0/member-1')


@suite.test
def a_former_member_that_comes_late_reapplies_its_own_changes_once(t):
    first, late = members(t, 2, *DURABLE, *PATIENT)
    stored.unpack('0.1.0/member-1', first.dir)
    stored.unpack('0.1.0/member-2', late.dir)
    start(first, *HASTY, '--cluster-upgrade-source', 'yes')
    counter = int(run(first, 'GET string:int')[0])
    run(first, 'DEL list:large', 'HSET hash:small from-2 newer')
    end(first)
    start(first, *HASTY)  # it still knows what its copy had covered
    start(late)
    equal([late.info('cluster')['cluster_%s_changes' % name] for name in ('returned', 'outdated')], ['5', '1'])
    wait_for(lambda: run(first, 'GET only-on-2'), [b'b'])
    late.kill()
    for name in data_files(late):  # as if it had crashed before its first snapshot was complete
        os.remove(os.path.join(late.dir, 'weft-data', name))
    stored.unpack('0.1.0/member-2', late.dir)
    equal(start(late).info('cluster')['cluster_returned_changes'], '0')
    late.kill()
    start(late)
    for s in first, late:
        wait_for(lambda: run(s, 'GET string:int'), [b'%d' % (counter + 1000)])
        equal(run(s, 'EXISTS list:large string:medium', 'HGET hash:small from-2', 'LPOS list:small from-2 RANK 2'),
              [0, b'newer', None])


if __name__ == '__main__':
    suite.main()
