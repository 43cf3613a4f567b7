#!/usr/bin/python3
"""LOAD in clusters whose keys merge."""
import os
import shutil
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from archives import lose_all, new_bucket, new_cluster, settle  # noqa: E402
from cluster import QUICK, Cluster  # noqa: E402
from harness import Suite, equal, true, wait_for  # noqa: E402
from homes import homed, others, wait_home, wait_said  # noqa: E402
from loads import (expect_closed, library, load, load_a_part, rdb_file, rdb_library, rdb_string,  # noqa: E402
                   rdb_strings, rests_in, stage, status, upload)
from placement import key_on, local_keys, placed  # noqa: E402
from queries import fails  # noqa: E402

suite = Suite('load-members', spread=True)
WAL = ['--appendonly', 'yes']
SMALL = rdb_file(rdb_library('new') + rdb_strings(100) + b'\1\4list\2\1a\1b' + b'\1\6h:list\1\1c' + b'\0\5count\0017')
SMALL_KEYS = 103


def write_old(cluster, node):
    with cluster.nodes[node].conn() as c:
        for words in (('RPUSH', 'list', node), ('RPUSH', 'h:list', node), ('INCRBY', 'count', 100),
                      ('SET', 'old:%d' % node, 1), ('SET', 'h:old', 1), ('EXPIRE', 'list', 10_000),
                      ('FUNCTION', 'LOAD', 'REPLACE', library('old'))):
            c(*words)


def expect_small(cluster, nodes=None):
    for node in nodes or cluster.nodes:
        with cluster.nodes[node].conn() as c:
            equal([c('LRANGE', 'list', 0, -1), c('LRANGE', 'h:list', 0, -1), c('GET', 'count'), c('TTL', 'list')],
                  [[b'a', b'b'], [b'c'], b'7', -1])
            equal((c('DBSIZE'), len(c('FUNCTION', 'LIST')), c('FCALL', 'new', 0)), (SMALL_KEYS, 1, 7))


def wait_status(server, field, text):
    with server.conn() as c:
        return wait_for(lambda: status(c), lambda now: text in now[field], field)


def load_twice(cluster):
    for node in cluster.nodes:
        write_old(cluster, node)
    for node in (1, 2):
        equal(load(cluster.nodes[node].conn(), SMALL)['number'], node)
        expect_small(cluster)
    equal(cluster.call(1, 'INCR', 'count'), 8)
    wait_for(lambda: cluster.call(2, 'GET', 'count'), b'8')
    cluster.call(2, 'DECR', 'count')
    wait_for(lambda: {cluster.call(node, 'GET', 'count') for node in cluster.nodes}, {b'7'})


@suite.test
def causal_order_with_snapshots_only(t):
    with Cluster(t, 2, [*QUICK, '--consistency', 'causal', '--appendonly', 'no', '--save', '3600 1']) as cluster:
        load_twice(cluster)
        for s in cluster.nodes.values():
            s.kill()
        cluster.nodes[1].start()
        expect_small(cluster, [1])


@suite.test
def home_keys_go_to_the_home_and_the_rest_to_their_holders(t):
    with homed(t, 3, '--cluster-replication-factor', 2, *WAL) as cluster:
        load_twice(cluster)
        home = wait_home(cluster)
        cluster.nodes[home].stop(keeps_dir=True)
        wait_home(cluster, but=home)
        expect_small(cluster, others(cluster, home))


@suite.test
def the_data_may_exceed_one_node_but_not_its_holders(t):
    with placed(t, 3, 1, '--maxmemory', '24mb', '--maxmemory-policy', 'noeviction') as cluster:
        c = cluster.nodes[1].conn()
        large = {b'large:%d' % i: os.urandom(1_200_000) for i in range(4)}
        data = rdb_file(rdb_strings(2200, bytes(10_000)) +
                        b''.join(b'\0' + rdb_string(key) + rdb_string(value) for key, value in large.items()))
        load(c, data)
        equal(sum(local_keys(cluster, node) for node in cluster.nodes), 2204)
        true(all(c('GET', key) == value for key, value in large.items()), 'values that exceed the window')
        tag = key_on(cluster, 2).encode()
        upload(c, rdb_file(b''.join(b'\0' + rdb_string(b'%s%d' % (tag, i)) + rdb_string(bytes(1 << 20))
                                    for i in range(25))))
        true(' bytes on node 2' in rests_in(c, 'failed')['error'], status(c))
        equal(c('DBSIZE'), 2204)


@suite.test
def an_absent_member_blocks_the_start_and_must_return_empty_once_forgotten(t):
    with Cluster(t, 3, [*QUICK, *WAL]) as cluster:
        c, third = cluster.nodes[1].conn(), cluster.nodes[3]

        def start_without_third():
            cluster.network.isolate(3)
            write_old(cluster, 3)
            cluster.network.close_cut_links()
            wait_for(lambda: cluster.peer(1, 3)['link'], 'down')
            c('LOAD', 'START', stage(c, SMALL))
            equal(wait_status(cluster.nodes[1], 'waits_for', 'node 3, out of reach')['state'], 'closing')
            write_old(cluster, 1)
        start_without_third()
        wait_status(cluster.nodes[1], 'error', 'it has waited 20 s for node 3')
        c('SET', 'later', 1)
        cluster.heal()
        equal(cluster.call(3, 'GET', 'later'), b'1', 'a load that has given up does not begin when the member returns')

        start_without_third()
        cluster.network.heal()
        rests_in(c, 'done')
        expect_small(cluster)

        start_without_third()
        c('CLUSTER', 'FORGET', 3)
        rests_in(c, 'done')
        cluster.network.heal()
        wait_said(cluster.nodes[1], b'Node 3 is not linked: it has missed a LOAD')
        wait_status(third, 'error', 'empty its data directory')
        expect_closed(third)
        expect_small(cluster, [1, 2])
        third.restart(without_data=True)
        cluster.settle()
        expect_small(cluster)


@suite.test
def a_member_with_an_older_disk_serves_nothing_and_undoes_nothing(t):
    with Cluster(t, 2, [*WAL, '--appendfsync', 'always']) as cluster, tempfile.TemporaryDirectory() as old:
        second = cluster.nodes[2]
        write_old(cluster, 2)
        second.copy_data(old)
        load(cluster.nodes[1].conn(), SMALL)
        second.stop(keeps_dir=True)
        shutil.rmtree(os.path.join(second.dir, 'weft-data'))
        shutil.move(os.path.join(old, 'weft-data'), second.dir)
        second.start()
        wait_said(second, b"a LOAD has replaced the cluster's data")
        expect_closed(second)
        expect_small(cluster, [1])


@suite.test
def databases_and_ttls_reach_another_holder(t):
    with placed(t, 2, 1) as cluster:
        key, expiry_ms = key_on(cluster, 2).encode(), 4_000_000_000_000
        field_ttl = b''.join(b'\xfa' + rdb_string(b'keydb-subexpire-' + name) + rdb_string(value)
                             for name, value in ((b'key', b'f'), (b'when', b'%d' % (expiry_ms - 1))))
        c = cluster.nodes[1].conn()
        load(c, b'REDIS0009\xfe\3\xfc' + expiry_ms.to_bytes(8, 'little') + b'\4' + rdb_string(key) + b'\1\1f\1v' +
             field_ttl + b'\xff' + bytes(8))
        c('SELECT', 3)
        equal((c('PEXPIRETIME', key), c('HPEXPIRETIME', key, 'FIELDS', 1, 'f')), (expiry_ms, [expiry_ms - 1]))


@suite.test
def empty_nodes_join_a_named_cluster_after_a_load(t):
    with Cluster(t, 3, [*QUICK, '--cluster-name', 'loaded'], first=2) as cluster:
        load(cluster.nodes[1].conn(), SMALL)
        cluster.add(3)
        cluster.nodes[1].restart(without_data=True)
        cluster.settle()
        equal(len(cluster.wait_equal()), SMALL_KEYS)


@suite.test
def a_node_that_starts_empty_and_alone_waits_for_the_loaded_data(t):
    with Cluster(t, 2, QUICK) as cluster:
        load(cluster.nodes[1].conn(), SMALL)
        cluster.network.isolate(2)
        cluster.nodes[2].awaits_data = False
        cluster.nodes[2].restart(without_data=True)
        wait_for(lambda: cluster.info(2)['cluster_waits_for'], lambda text: 'It does not answer' in text)
        fails(cluster.nodes[2].conn().call('SET', 'later', 1), 'LOADING')
        cluster.heal()
        equal(len(cluster.wait_equal()), SMALL_KEYS)


@suite.test
def an_abort_or_a_fault_before_the_commit_changes_nothing(t):
    with Cluster(t, 3, QUICK) as cluster:
        c = cluster.nodes[1].conn()
        write_old(cluster, 1)
        before = cluster.wait_equal()
        cluster.call(3, 'CLIENT', 'PAUSE', 3600_000, 'WRITE')
        for end, error in ((lambda: cluster.call(2, 'LOAD', 'ABORT'), 'node 2 has got LOAD ABORT'),
                           (lambda: cluster.lose(3), 'node 3 has stopped')):
            c('LOAD', 'START', stage(c, SMALL))
            wait_status(cluster.nodes[2], 'waits_for', 'node 3, to end running commands')
            expect_closed(cluster.nodes[2])
            end()
            true(error in rests_in(c, 'failed')['error'], status(c))
            equal([cluster.contents(1), cluster.contents(2)], [before, before])


@suite.test
def neither_a_restart_nor_a_new_disk_serves_a_part(t):
    with Cluster(t, 3, [*QUICK, *WAL]) as cluster:
        write_old(cluster, 2)
        held = load_a_part(cluster.nodes[1].conn())
        cluster.nodes[1].kill()
        found = rests_in(cluster.nodes[2].conn(), 'interrupted')
        equal((found['id'], found['error']), (held['id'], 'node 1 has stopped, or has lost a link'))
        cluster.nodes[3].restart(without_data=True)
        cluster.nodes[1].start()
        cluster.nodes[2].restart()
        for s in cluster.nodes.values():
            expect_closed(s)
        c = cluster.nodes[3].conn()
        fails(c.call('LOAD', 'START', held['id']), 'ERR', 'no load with this ID')
        c('LOAD', 'ABORT')
        rests_in(c, 'none')
        equal([cluster.call(node, 'DBSIZE') for node in cluster.nodes], [0, 0, 0])


@suite.test
def a_node_that_joins_meanwhile_opens_with_all_its_keys(t):
    with Cluster(t, 3, [*QUICK, '--cluster-replication-factor', 1], first=2) as cluster:
        c = cluster.nodes[1].conn()
        held = load_a_part(c)
        expect_closed(cluster.add(3, settles=False))
        wait_status(cluster.nodes[3], 'state', 'applying')
        c('CLIENT', 'UNPAUSE')
        rests_in(c, 'done')
        rests_in(cluster.nodes[3].conn(), 'done')
        cluster.settle(copies=1)
        wait_for(lambda: sum(local_keys(cluster, node) for node in cluster.nodes), held['total_keys'])


@suite.test
def members_that_restore_different_shares_agree_on_the_last_load(t):
    bucket = new_bucket(t)
    with new_cluster(t, bucket, 2, 1) as cluster:
        write_old(cluster, 1)
        load(cluster.nodes[1].conn(), SMALL)
        data = settle(cluster, 1)
        lose_all(cluster)
    with new_cluster(t, bucket, 3, 1) as cluster:
        equal(settle(cluster, 1), data)
        expect_small(cluster)
        equal({status(s.conn())['number'] for s in cluster.nodes.values()}, {1})


if __name__ == '__main__':
    suite.main()
