#!/usr/bin/python3
"""Outside data only founds a cluster: a standalone server's, imported files, and a directory of 0.1.0.
full_stop_test.py takes whole clusters of 0.1.0 through the last release.

    test/blackbox/cluster/adoption_test.py [--server PATH] [name ...]
"""
import os
import pathlib
import shutil
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'released'))
import loads  # noqa: E402
import stored  # noqa: E402
import server as servers  # noqa: E402
from archives import refuses  # noqa: E402
from cluster import Cluster, at_once, start_member  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from queries import run  # noqa: E402
from releases import end  # noqa: E402

suite = Suite('outside data')
DURABLE = ['--appendonly', 'yes']
KEYS = 300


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


def backup(t):
    path = pathlib.Path(t.start(start=False).dir, 'backup.rdb')
    path.write_bytes(loads.rdb_file(loads.rdb_strings(KEYS)))
    return path


def data_files(s):
    directory = pathlib.Path(s.dir, 'weft-data')
    return {path.name: path.read_bytes() for path in directory.iterdir() if path.suffix in ('.image', '.log')}


def reply(s, *words):
    with s.conn() as c:
        return c.call(*words)[1]


def waits(s, why):
    wait_for(lambda: s.info('cluster')['cluster_waits_for'], lambda text: why in text)
    true(reply(s, 'GET', 'k').startswith(b'LOADING'), 'it does not serve')


def wait_size(nodes, size):
    for s in nodes:
        equal(wait_for(lambda s=s: reply(s, 'DBSIZE'), lambda got: isinstance(got, int)), size)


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
def different_sources_wait_until_a_command_chooses_one(t):
    first, second, empty = nodes = members(t, 3, *DURABLE, '--save', '3600 1')
    fill_alone(t, first, 'RPUSH both first')
    fill_alone(t, second, 'RPUSH both second', 'SADD two a b')
    with t.start(['--dir', second.dir, *DURABLE]) as alone:
        reply(alone, 'FUNCTION', 'LOAD', "#!lua name=own\nredis.register_function('f', function() return 1 end)")
    before = data_files(second)
    for s in nodes:
        start(s, awaits_data=False)
    for s in nodes:
        waits(s, 'It has other outside data')
    true(b'would lack data' in reply(empty, 'CLUSTER', 'CREATE'), 'an empty node founds nothing')
    wait_for(lambda: reply(first, 'CLUSTER', 'CREATE'), b'OK', 'it has heard that its seeds have loaded')
    wait_size([first, empty], 1)
    waits(second, 'This node is refused')
    true(b'This node is refused' in reply(second, 'CLUSTER', 'CREATE'), 'it founds no second cluster')
    end(second)
    equal(data_files(second), before)
    for args in ('--cluster-join', 'discard'), ():
        equal(run(start(second, *args), 'LRANGE both 0 -1', 'DBSIZE', 'FUNCTION LIST'), [[b'first'], 1, []])
        second.kill()
    equal(run(first, 'FUNCTION LIST'), [[]])


@suite.test
def an_old_disk_never_overrides_an_import_even_of_the_same_file(t):
    path = backup(t)
    importer, empty, old = nodes = members(t, 3, *DURABLE)
    at_once(lambda s: start(s, *['--import', path] * (s is importer)), nodes)
    equal(run(old, 'SET damage 1', 'WAIT 2 0'), [b'OK', 2])
    for s in nodes:
        end(s)
    importer.args += ['--import', str(shutil.copy(path, importer.dir))]
    old.args += importer.args[-2:]
    refuses(old, 'Move weft-data away')
    del old.args[-2:]
    for s in importer, empty:
        shutil.rmtree(s.dir + '/weft-data')
        waits(start(s, awaits_data=False), 'It does not answer')
    start(old, '--cluster-start-wait-ms', 0)
    waits(importer, 'This node is refused')
    for s in empty, old:
        s.kill()
        shutil.rmtree(s.dir + '/weft-data')
    at_once(start, [empty, old])
    wait_size(nodes, KEYS)


@suite.test
def a_former_member_that_has_run_alone_founds_a_new_cluster(t):
    nodes = members(t, 2, *DURABLE)
    at_once(start, nodes)
    first_id = nodes[0].info('cluster')['cluster_id']
    equal(run(nodes[0], 'SET a 1', 'WAIT 1 0'), [b'OK', 1])
    end(nodes[0])
    with t.start(['--dir', nodes[0].dir, '--topology', 'single']) as alone:
        run(alone, 'SET b 2')
    waits(start(nodes[0], awaits_data=False), 'This node is refused')
    nodes[1].restart(without_data=True)
    wait_size(nodes, 2)
    true(nodes[1].info('cluster')['cluster_id'] != first_id, 'it has drawn another ID')


@suite.test
def nobody_serves_without_all_shares(t):
    path = backup(t)
    one, two = nodes = members(t, 2, *DURABLE, '--topology', 'partitioned', '--cluster-start-wait-ms', 0)
    for s in nodes:
        start(s, '--import', path, '--import-share', '1/2', awaits_data=False)
    for s in nodes:
        waits(s, 'no node has some of it')
        true(b'would lack data' in reply(s, 'CLUSTER', 'CREATE'), 'a share founds nothing')
    two.kill()
    obstacle = pathlib.Path(two.dir, 'weft-data', 'home', 'in the way')   # it fails before its snapshot
    obstacle.mkdir(parents=True)
    two.args += ['--import', str(path), '--import-share', '2/2']
    refuses(two, 'Its data files are unchanged')
    shutil.rmtree(obstacle.parent)
    wait_until(lambda: data_files(one), 60, 'the other node has saved its share')
    wait_for(lambda: one.info('cluster')['cluster_waits_for'], lambda text: 'saving' not in text)
    one.kill()
    waits(start(one, awaits_data=False), 'It does not answer')
    start(two)
    wait_size(nodes, KEYS)


@suite.test
def a_directory_of_0_1_0_opens_whole_and_never_merges(t):
    nodes = members(t, 2, *DURABLE, '--save', '3600 1')
    for node, s in enumerate(nodes, 1):
        stored.unpack('0.1.0/member-%d' % node, s.dir)
    before = [data_files(s) for s in nodes]
    true(all(before), 'there are files')
    for stop in end, servers.Server.kill:
        for s in nodes:
            start(s, awaits_data=False)
        for s in nodes:
            waits(s, 'start the cluster once with 0.5.0')
        for s in nodes:
            stop(s)
        equal([data_files(s) for s in nodes], before)
    waits(start(nodes[0], awaits_data=False), 'It does not answer')
    equal(reply(nodes[0], 'CLUSTER', 'CREATE'), b'OK')
    Cluster.of(nodes[0]).settle(up_to='ready')
    stored.assert_holds(nodes[0], '0.1.0/member-1')


if __name__ == '__main__':
    suite.main()
