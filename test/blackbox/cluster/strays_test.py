#!/usr/bin/python3
"""A node with an old disk, a member's ID, another topology or an outdated limit harms no member."""
import os
import shutil
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster, at_once, member_args  # noqa: E402
from harness import Suite, equal, true, wait_for  # noqa: E402
from homes import change, insist, others, wait_said  # noqa: E402

suite = Suite('stray nodes')

TOPOLOGIES = 'consistent', 'active-active', 'partitioned'
PATIENT = '--cluster-start-wait-ms', 60000
KEYS = ['k%d' % i for i in range(30)]


def set_all(cluster, node, value):
    for key in KEYS:
        insist(cluster.nodes[node], 'SET', key, value)


def wait_all(cluster, value):
    for server in cluster.nodes.values():
        wait_for(lambda s=server: {insist(s, 'GET', key) for key in KEYS}, {value})


def is_loading(server):
    return server.conn().call('GET', 'k0')[1].startswith(b'LOADING')


def begin_again_without(cluster, old, *args):
    """The others start with empty disks, the first with these options. Returns the stopped server of `old`."""
    for node in old, *others(cluster, old):
        cluster.nodes[node].kill()
    server = cluster.nodes.pop(old)
    cluster.first = list(cluster.nodes)
    at_once(lambda node: cluster.add(node, *(args if node == cluster.first[0] else ()), settles=False), cluster.first)
    cluster.settle()
    return server


@suite.test
def an_old_disk_is_refused_after_a_restore(t):
    model = t.start(['--save-rdb', 'yes'])
    model.conn().pipeline([('RPUSH', 'list', 'a'), ('SET', 'deleted', 1), ('SAVE',)])
    path = os.path.join(model.dir, 'weft-data', 'weft.rdb')
    for topology in TOPOLOGIES:
        with Cluster(t, 3, ['--topology', topology, *PATIENT]) as cluster:
            cluster.nodes[3].conn().pipeline([('RPUSH', 'list', 'a'), ('MSET', 'deleted', 1), ('SET', 'later', 1)])
            cluster.wait_stable()
            old = begin_again_without(cluster, 3, '--import', path)
            wait_for(lambda: insist(cluster.nodes[2], 'DEL', 'deleted'), 1)
            set_all(cluster, 1, 'new')
            old.awaits_data = False
            old.start()
            wait_said(old, b'TWO CLUSTERS')
            true(is_loading(old), 'it serves no old data')
            old.kill()
            shutil.rmtree(os.path.join(old.dir, 'weft-data'))
            cluster.nodes[3] = old.start()
            cluster.settle()
            wait_all(cluster, b'new')
            equal([insist(old, *words) for words in (('LLEN', 'list'), ('GET', 'deleted'), ('GET', 'later'))],
                  [1, None, None])
            for node in list(cluster.nodes):
                cluster.lose(node)


@suite.test
def a_merge_of_the_last_old_disk_adds_its_home_keys_and_replaces_none(t):
    with Cluster(t, 3, ['--topology', 'consistent']) as cluster:
        follower = others(cluster, cluster.settle())[0]
        set_all(cluster, follower, 'old')
        cluster.nodes[follower].conn().pipeline([('RPUSH', 'list', 'a'), ('WAITAOF', 1, 2, 0)])
        old = begin_again_without(cluster, follower)
        set_all(cluster, cluster.first[0], 'new')
        old.awaits_data = False
        cluster.nodes[follower] = old.start()
        other_id = wait_for(lambda: cluster.info(follower)['cluster_other_id'], bool)
        equal(cluster.call(follower, 'CLUSTER', 'MERGE', other_id), b'OK')
        cluster.settle()
        wait_for(lambda: insist(old, 'LLEN', 'list'), 1)
        equal({insist(old, 'GET', key) for key in KEYS}, {b'new'})


@suite.test
def a_second_process_with_a_members_id_is_refused(t):
    for topology in TOPOLOGIES:
        with Cluster(t, 3, ['--topology', topology, *PATIENT]) as cluster:
            node = cluster.settle() or 1
            for seeds in others(cluster, node), [node]:
                twin = t.start([*member_args(node, seeds=map(cluster.network.address, seeds)), *cluster.args],
                               awaits_data=False)
                wait_said(twin, b'This node is refused: a running member')
                wait_for(lambda s=twin: s.info('cluster')['cluster_duplicate_id'], '1')
                true(is_loading(twin), 'it does not serve without data')
            wait_said(cluster.nodes[node], b'Another running process has this cluster-node-id')
            cluster.restart(node)
            set_all(cluster, others(cluster, node)[0], 'v')
            wait_all(cluster, b'v')
            true(is_loading(twin), 'it has not taken the place of the member that restarted')
        t.stop_all()


@suite.test
def a_new_node_takes_the_clusters_factor_and_patterns(t):
    def in_force():
        return {tuple(cluster.call(node, 'CONFIG', 'GET', name)[1]
                      for name in ('cluster-replication-factor', 'cluster-home-keys')) for node in cluster.nodes}
    for topology in TOPOLOGIES:
        with Cluster(t, 4, ['--topology', topology, *PATIENT], first=2) as cluster:
            before = in_force()
            set_all(cluster, 1, 'v')
            for node, other in enumerate(sorted({*TOPOLOGIES} - {topology}), 3):
                cluster.add(node, '--topology', other)
                equal(in_force(), before)
            synced = cluster.call(1, 'CONFIG', 'GET', 'appendfsync')
            cluster.nodes[2].args += ['--topology', other]      # a replaced disk, with a member's ID
            cluster.nodes[2].restart(without_data=True)
            cluster.settle()
            cluster.restart(2, 3, 4)
            equal(cluster.call(1, 'CONFIG', 'GET', 'appendfsync'), synced)
            equal(in_force(), before)
            wait_all(cluster, b'v')
            if topology == 'active-active':
                change(cluster, 3, '*')
                cluster.call(4, 'CONFIG', 'SET', 'cluster-replication-factor', 2)
                wait_for(in_force, {(b'2', b'*')})
        t.stop_all()


@suite.test
def evictions_under_an_outdated_limit_are_undone(t):
    cache = ['--maxmemory', '8mb', '--maxmemory-policy', 'allkeys-lru', '--appendonly', 'no', '--save', '']
    for topology, backlog in ('active-active', '64mb'), ('partitioned', '1mb'):     # by notices; by a repair
        with Cluster(t, 2, ['--topology', topology, '--cluster-backlog-size', backlog, *cache]) as cluster:
            set_all(cluster, 1, 'v')
            cluster.wait_stable()
            cluster.network.isolate(2)
            cluster.network.close_cut_links()
            cluster.call(1, 'CONFIG', 'SET', 'maxmemory', '100mb')
            with cluster.nodes[2].conn() as c:
                while c('EXISTS', *KEYS) > len(KEYS) / 2:
                    c.pipeline([('SET', os.urandom(8).hex(), 'x' * 10000) for _ in range(50)])
            cluster.heal()
            cluster.wait_stable()
            wait_for(lambda: [cluster.call(node, 'EXISTS', *KEYS) for node in cluster.nodes], [len(KEYS)] * 2)
            equal(cluster.nodes[1].info('stats')['evicted_keys'], '0')
        t.stop_all()


if __name__ == '__main__':
    suite.main()
