#!/usr/bin/python3
"""LOAD in a cluster whose keys are all home keys."""
import contextlib
import os
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster, end, restart_all  # noqa: E402
from harness import Suite, equal, true, wait_for  # noqa: E402
from homes import insist, local_size, others, start_again, wait_home  # noqa: E402
from loads import (expect_closed, library, load, load_a_part, rdb_file, rdb_library, rdb_strings,  # noqa: E402
                   rests_in, stage, status, upload)
from queries import fails, wait_info  # noqa: E402
from resp import ConnectionClosed  # noqa: E402
from server import PATIENCE_S  # noqa: E402

suite = Suite('load-home', spread=True)
CONSISTENT = ['--topology', 'consistent', '--cluster-start-wait-ms', 500]
SMALL = rdb_file(rdb_library('new') + rdb_strings(100) + b'\1\4list\2\1a\1b')


def expect_small(cluster):
    cluster.settle()
    for s in cluster.nodes.values():
        wait_info(s, loading='0')
        equal((insist(s, 'LRANGE', 'list', 0, -1), insist(s, 'FCALL', 'new', 0)), ([b'a', b'b'], 7))
        equal(local_size(s), 101)
        wait_info(s, number_of_libraries='1')


@suite.test
def values_that_take_several_iterations_reach_the_followers(t):
    """The load releases its locks in the middle of each value, and other shards may take them."""
    value = os.urandom(1 << 20)
    with Cluster(t, 3, CONSISTENT) as cluster:
        home = wait_home(cluster)
        load(cluster.nodes[home].conn(), rdb_file(rdb_strings(8, value)))
        end(cluster.nodes[home], True)
        follower = cluster.nodes[others(cluster, home)[0]]
        true(all(insist(follower, 'GET', 'new:%d' % i) == value for i in range(8)), 'it has all values')


@suite.test
def a_load_through_a_follower_needs_only_a_majority(t):
    with Cluster(t, 3, CONSISTENT) as cluster:
        home = wait_home(cluster)
        entry, absent = others(cluster, home)
        c, blocked = cluster.nodes[entry].conn(), cluster.nodes[entry].conn()
        c.pipeline([('SET', 'old', 1), ('FUNCTION', 'LOAD', library('old'))])
        blocked.send([('BLPOP', 'list', 0)])
        wait_info(cluster.nodes[home], total_blocking_keys='1')
        end(cluster.nodes[absent], True)
        load(c, rdb_file(rdb_strings(300, bytes(10_000))))
        fails(blocked.read(), 'LOADING')
        done = load(c, SMALL)
        equal((done['number'], done['node'], done['keys']), (2, home, 101))
        cluster.nodes[absent].start()
        expect_small(cluster)
        for node in cluster.nodes:
            cluster.call(node, 'SAVE')
        restart_all(cluster)
        expect_small(cluster)
        equal(status(cluster.nodes[absent].conn()), {**done, 'source': ''})


@suite.test
def a_load_removes_the_definitions_that_only_an_absent_node_has(t):
    with Cluster(t, 3, CONSISTENT) as cluster:
        home = wait_home(cluster)
        old = cluster.nodes[home]
        insist(old, 'FUNCTION', 'LOAD', library('old'))
        cluster.network.isolate(home)
        cluster.network.close_cut_links()
        with old.conn() as c, contextlib.suppress(ConnectionClosed):    # neither is answered
            c.pipeline([('FUNCTION', 'LOAD', library('stray')), ('FT.CREATE', 'stray', 'SCHEMA', 'n', 'TAG')])
        end(old, True)
        cluster.heal(settles=False)
        load(cluster.nodes[wait_home(cluster, but=home)].conn(), SMALL)
        old.start()
        expect_small(cluster)
        equal([insist(s, 'FT._LIST') for s in cluster.nodes.values()], [[]] * 3)


@suite.test
def neither_a_failover_nor_a_new_disk_nor_a_restart_serves_a_part(t):
    with Cluster(t, 3, CONSISTENT) as cluster:
        home = wait_home(cluster)
        old = cluster.nodes[home]
        held = load_a_part(old.conn())
        old.kill()
        c = cluster.nodes[wait_home(cluster, but=home)].conn()
        equal(rests_in(c, 'interrupted')['id'], held['id'])
        fails(c.call('CONFIG', 'SET', 'cluster-home-keys', 'h:*'), 'ERR', 'a load has not ended')
        export = subprocess.run([*old.command(), '--export', 'out.rdb'], capture_output=True, timeout=PATIENCE_S,
                                cwd=old.dir)
        true(export.returncode == 1 and b'a LOAD has begun' in export.stdout + export.stderr, export)
        wait_info(cluster.add(home, settles=False), cluster_home_voter='1', loading='1')
        for s in cluster.nodes.values():
            expect_closed(s)
            s.kill()
        start_again(*cluster.nodes.values())
        home = wait_home(cluster)
        for s in cluster.nodes.values():
            expect_closed(s)
        rests_in(cluster.nodes[home].conn(), 'interrupted')
        equal(load(cluster.nodes[home].conn(), SMALL)['number'], held['number'] + 1)
        expect_small(cluster)


@suite.test
def a_home_that_is_cut_off_changes_nothing(t):
    with Cluster(t, 3, CONSISTENT) as cluster:
        home = wait_home(cluster)
        c = cluster.nodes[home].conn()
        load(c, SMALL)
        load_id = stage(c, rdb_file(rdb_library('other')))
        cluster.network.isolate(home)
        c.call('LOAD', 'START', load_id)    # refused if it has lost its lease by now
        wait_home(cluster, others(cluster, home), but=home)
        cluster.network.close_cut_links()
        cluster.heal()
        expect_small(cluster)
        fails(c.call('LOAD', 'START', load_id), 'ERR')

        c = cluster.nodes[wait_home(cluster)].conn()
        load_a_part(c)
        c.pipeline([('LOAD', 'ABORT'), ('CLIENT', 'UNPAUSE')])
        rests_in(c, 'none')
        wait_for(lambda: [local_size(s) for s in cluster.nodes.values()], [0] * 3)
        equal((c('SET', 'k', 1), c('FUNCTION', 'LIST')), (b'OK', []))


@suite.test
def a_member_that_has_missed_the_begin_passes_no_part_to_its_replica(t):
    with Cluster(t, 3, [*CONSISTENT, '--cluster-backlog-size', '1mb']) as cluster:
        home = wait_home(cluster)
        late = others(cluster, home)[0]
        c = cluster.nodes[home].conn()
        c('SET', 'old', 1)
        replica = t.start(['--replicaof', '127.0.0.1', cluster.nodes[late].port])
        wait_for(lambda: local_size(replica), 1)
        cluster.network.isolate(late)
        cluster.network.close_cut_links()
        load(c, rdb_file(rdb_strings(300, bytes(10_000))))
        load_a_part(c)
        cluster.network.heal()
        wait_info(cluster.nodes[late], loading='1')
        expect_closed(cluster.nodes[late])
        wait_info(replica, master_link_status='down')
        equal(insist(replica, 'KEYS', '*'), [b'old'])


@suite.test
def the_data_has_to_fit_on_every_member(t):
    with Cluster(t, 3, [*CONSISTENT, '--cluster-shared-settings', 'no']) as cluster:
        small, entry = others(cluster, wait_home(cluster))
        cluster.call(small, 'CONFIG', 'SET', 'maxmemory', '5mb')
        c = cluster.nodes[entry].conn()
        load(c, SMALL)
        upload(c, rdb_file(rdb_strings(60, bytes(100_000))))
        error = rests_in(c, 'failed')['error']
        true('on node %d' % small in error, error)
        equal(insist(cluster.nodes[wait_home(cluster)], 'DBSIZE'), 101)


if __name__ == '__main__':
    suite.main()
