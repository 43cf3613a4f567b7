#!/usr/bin/python3
"""Founding and joining with and without a `cluster-name`, naming a running cluster, and two clusters that meet."""
import os
import pathlib
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from archives import Bucket, says, shipped_by  # noqa: E402
from cluster import Cluster, at_once, start_member  # noqa: E402
from harness import Suite, equal, true, wait_for  # noqa: E402
import loads  # noqa: E402
from queries import findings  # noqa: E402
import releases  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('cluster-name')
STORED = ['--appendonly', 'yes', '--cluster-start-wait-ms', '100']
NAME = ['--cluster-name', 'shop']
NAMED = STORED + NAME


def call(s, *words):
    """The reply, or the text of an error."""
    with s.conn() as c:
        return c.call(*words)[1]


def field(s, name):
    return s.info('cluster')['cluster_' + name]


def causes(s):
    with s.conn() as c:
        return {row['cause'] for row in findings(c)}


def start(t, node, *args, **how):
    return start_member(t, node, *NAMED, *args, awaits_data=False, **how)


def waits(s, why):
    """The reason is logged only after cluster-start-wait-ms is over."""
    says(s, why.encode())
    wait_for(lambda: field(s, 'waits_for'), lambda text: why in text)
    equal((field(s, 'membership'), field(s, 'id')), ('new', ''))
    for words in ('SET', 'k', 'new', 'NX'), ('SYNC',):
        true(call(s, *words).startswith(b'LOADING'), words)


def common_id(*members):
    """Waits until they serve as one cluster."""
    for s in members:
        wait_for(lambda s=s: field(s, 'state'), 'serving')
    found, = wait_for(lambda: {field(s, 'id') for s in members}, lambda ids: len(ids) == 1)
    return found


def create(s):
    wait_for(lambda: field(s, 'membership'), 'new')
    equal(call(s, 'CLUSTER', 'CREATE'), b'OK')
    common_id(s)
    return s


def meet(member, other):
    return call(member, 'CLUSTER', 'MEET', '127.0.0.1', other.port, other.cluster_port)


@suite.test
def new_nodes_wait_for_the_standalone_server_among_their_seeds(t):
    alone = t.start(STORED)
    call(alone, 'RPUSH', 'jobs', *range(100))
    alone.stop(keeps_dir=True)
    subprocess.run([os.path.join(servers.ROOT, 'test', 'certificates.sh'), alone.dir, 'node'], check=True)
    tls = ['--tls-cluster', 'yes', '--tls-cert-file', alone.dir + '/node.crt', '--tls-key-file',
           alone.dir + '/node.key', '--tls-ca-cert-file', alone.dir + '/ca.crt']
    for topology, more in ('active-active', ['--cluster-name', '']), ('partitioned', []), ('consistent', tls):
        ports = [servers.free_port() for _ in range(3)]
        nodes = [start(t, node, '--topology', topology, *more, port=port, seeds=ports, start=node < 3)
                 for node, port in enumerate(ports, 1)]
        waits(nodes[0], ':%d: It does not answer' % ports[2])
        shutil.copytree(alone.dir + '/weft-data', nodes[2].dir + '/weft-data')
        nodes[2].start()
        equal(wait_for(lambda: call(nodes[0], 'RPUSH', 'jobs', 'x'), lambda got: isinstance(got, int)), 101, topology)
        true(int(common_id(*nodes), 16), 'an ID is drawn')
        for s in nodes:
            s.kill()


@suite.test
def a_new_disk_waits_while_it_is_cut_off_and_a_member_does_not(t):
    for args in [*NAME, '--topology', 'partitioned'], ['--topology', 'active-active']:
        check_new_disk(t, args)
        t.stop_all()


def check_new_disk(t, args):
    with Cluster(t, 3, args=[*STORED, *args]) as cluster:
        founded, third = common_id(*cluster.nodes.values()), cluster.nodes[3]
        cluster.call(1, 'SET', 'k', 'old')
        cluster.call(1, 'WAIT', 1, 0)
        cluster.settle()
        third.kill()
        cluster.network.isolate(3)
        equal(common_id(third.start()), founded)
        cluster.lose(3)
        third = cluster.add(3, awaits_data=False)
        waits(third, 'It does not answer')
        cluster.heal()
        equal((common_id(third), call(third, 'GET', 'k')), (founded, b'old'))


@suite.test
def new_seeds_join_a_member_that_dials_them(t):
    ports = [servers.free_port() for _ in range(2)]
    member = create(start(t, 3, seeds=ports))
    call(member, 'SET', 'k', 'old')
    first = start(t, 1, port=ports[0], seeds=ports)
    common_id(member, first)
    second = start(t, 2, port=ports[1], seeds=ports)
    common_id(member, second)
    equal(call(second, 'GET', 'k'), b'old')


@suite.test
def a_waiting_node_says_why_and_a_command_founds(t):
    first = start(t, 1)
    waits(first, 'cluster-seeds names no other node')
    seeds = [first.cluster_port]
    for node, args, why in ((2, ['--cluster-name', 'other'], 'another cluster-name'), (1, [], 'cluster-node-id. Give'),
                            (2, ['--cluster-secret', 'another'], 'another cluster-secret')):
        with start(t, node, *args, seeds=seeds) as stranger:
            waits(stranger, why)
    second = start(t, 2, seeds=seeds)
    waits(second, 'has other nodes in cluster-seeds')
    true(b'to a member' in meet(second, first), 'MEET is refused')
    true(b'no member' in call(second, 'CLUSTER', 'MERGE', 0), 'so is MERGE')
    common_id(create(first), second)
    true(b'already' in call(second, 'CLUSTER', 'CREATE'), 'a member founds nothing')
    equal((field(second, 'name'), field(second, 'waits_for')), ('shop', ''))
    second.args += ['--cluster-name', 'other']
    second.restart()
    says(first, b'Node 2 is not linked: its cluster-name is other')


@suite.test
def a_waiting_node_answers_its_operator_in_each_topology(t):
    for topology in 'consistent', 'active-active', 'partitioned':
        with start(t, 1, '--topology', topology, seeds=[servers.free_port()]) as s:
            waits(s, 'CLUSTER CREATE')
            for words in ('CLUSTER', 'PLACEMENT'), ('LOAD', 'STATUS'), ('CONFIG', 'GET', 'port'):
                true(b'cluster_waits_for' in call(s, *words), words)
            equal(len(call(create(s), 'CLUSTER', 'PLACEMENT')), 1)


@suite.test
def a_bad_name_stops_the_start(t):
    for name in 'two words', 'x' * 64:
        s = start(t, 1, '--cluster-name', name, start=False)
        s.launch()
        equal(s.process.wait(servers.PATIENCE_S), 1)
        true(b'cluster-name may have at most 63' in s.log(), s.log())
        s.kill()


@suite.test
def two_clusters_raise_an_alarm_until_a_command_merges_them(t):
    first, other = create(start(t, 1)), create(start(t, 3))
    second = start(t, 2, seeds=[first.cluster_port])
    own, theirs = common_id(first, second), common_id(other)
    call(second, 'SADD', 'set', 'a')
    call(other, 'SADD', 'set', 'b')
    true(b'reaches no cluster' in call(first, 'CLUSTER', 'MERGE', theirs), 'not before they meet')

    def alarms():
        meet(first, other)
        return [(field(s, 'split'), field(s, 'other_id'), 'split-cluster' in causes(s)) for s in (first, other)]
    wait_for(alarms, [('1', theirs, True), ('1', own, True)])
    equal(call(other, 'SCARD', 'set'), 1)
    true(theirs.encode() in call(first, 'CLUSTER', 'MERGE', own), 'a wrong ID is corrected')
    equal(call(first, 'CLUSTER', 'MERGE', theirs), b'OK')
    wait_for(lambda: meet(first, other) and [call(s, 'SCARD', 'set') for s in (first, second, other)], [2] * 3)
    second.restart()
    equal((common_id(first, second, other), field(first, 'split')), (theirs, '0'))


@suite.test
def clusters_do_not_merge_after_a_load(t):
    loaded, older = (create(start(t, node, '--topology', 'active-active')) for node in (1, 2))
    call(older, 'SET', 'k', 'old')
    loads.load(loaded.conn(), loads.rdb_file(loads.rdb_strings(1)))
    for s in loaded, older:
        wait_for(lambda s=s: meet(loaded, older) and field(s, 'split'), '1')
        true(b'has had a LOAD' in call(s, 'CLUSTER', 'MERGE', field(s, 'other_id')), 'it is refused')
    equal(call(older, 'GET', 'k'), b'old')


@suite.test
def a_load_at_the_home_spares_the_functions_of_a_cluster_that_merges(t):
    older, loaded = (create(start(t, node, '--cluster-home-keys', '*')) for node in (1, 2))
    wait_for(lambda: [call(s, 'SET', 'k', 1) for s in (older, loaded)], [b'OK'] * 2)
    equal(call(older, 'FUNCTION', 'LOAD', loads.library('older')), b'older')
    loads.load(loaded.conn(), loads.rdb_file(loads.rdb_library('loaded')))
    wait_for(lambda: meet(loaded, older) and field(older, 'split'), '1')
    equal(call(older, 'CLUSTER', 'MERGE', field(older, 'other_id')), b'OK')
    wait_for(lambda: meet(loaded, older) and [s.info('memory')['number_of_libraries'] for s in (older, loaded)],
             ['2'] * 2)


@suite.test
def a_cluster_of_the_last_release_is_named_node_by_node(t):
    with Cluster(t, 3, first=2, args=STORED, binary=releases.released_server(releases.LAST)) as cluster:
        cluster.call(1, 'SET', 'k', 'old')
        cluster.binary = t.options.server
        cluster.add(3, *NAME)
        for node, args in (1, []), (1, NAME), (2, NAME):
            s = cluster.nodes[node]
            s.args += args
            releases.replace(s, t.options.server)
            cluster.settle()
        equal((common_id(*cluster.nodes.values()), cluster.call(3, 'GET', 'k')), ('0' * 16, b'old'))


@suite.test
def without_a_name_only_a_node_that_has_had_no_key_gives_its_id_up(t):
    """Home keys leave no trace in a node's version vectors."""
    member = create(start(t, 1))
    vacant = [start_member(t, node, *STORED) for node in (2, 3)]
    equal(meet(*vacant), b'OK')
    common_id(*vacant)
    for node, args in (4, []), (5, ['--cluster-home-keys', '*']):
        old = start_member(t, node, *STORED, *args)
        wait_for(lambda s=old: call(s, 'SET', 'k', 'old'), b'OK')
        own_id = field(old, 'id')
        meet(member, old)
        says(old, b'TWO CLUSTERS')
        equal((field(old, 'id'), call(old, 'GET', 'k'), call(member, 'GET', 'k')), (own_id, b'old', None))


@suite.test
def the_archive_keeps_the_id_when_all_disks_are_lost(t):
    with Cluster(t, 2, args=[*NAMED, *Bucket(t, '--archive-lease', '300ms').args]) as cluster:
        founded = common_id(*cluster.nodes.values())
        cluster.call(1, 'SET', 'k', 'old')
        cluster.wait_equal()
        shipped_by(cluster)
        at_once(cluster.lose, (1, 2))
        at_once(lambda node: cluster.add(node, settles=False), (1, 2))
        cluster.settle()
        equal((common_id(*cluster.nodes.values()), cluster.call(2, 'GET', 'k')), (founded, b'old'))


@suite.test
def nobody_serves_before_all_founders_have_stored_the_id(t):
    ports = [servers.free_port() for _ in range(2)]
    second = start(t, 2, port=ports[1], seeds=ports)
    waits(second, 'It does not answer')
    obstacle = pathlib.Path(second.dir, 'weft-data', 'timeline')
    obstacle.mkdir()
    first = start(t, 1, port=ports[0], seeds=ports)
    waits(second, "cannot store the cluster's ID")
    equal(field(first, 'membership'), 'proposed')
    obstacle.rmdir()
    common_id(first, second)


if __name__ == '__main__':
    suite.main()
