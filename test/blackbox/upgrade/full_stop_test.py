#!/usr/bin/python3
"""A cluster of any release opens whole when all its nodes are stopped, and started with this build. The nodes start on
files from test/released, whose record.py and record_upgrade.py say how they came about. Those of 0.1.0 differ, so the
last release merges them first.

    test/blackbox/upgrade/full_stop_test.py [--server PATH] [name ...]"""
import contextlib
import os
import subprocess
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'released'))
import formats  # noqa: E402
import history  # noqa: E402
import stored  # noqa: E402
from cluster import QUICK, at_once, restart_all  # noqa: E402
from harness import Suite, equal, true  # noqa: E402
from homes import insist  # noqa: E402
from queries import fails, run  # noqa: E402
from releases import LAST, begin, end, released_server  # noqa: E402
from sites import named, site_line  # noqa: E402
from workloads import (CAUSAL, DURABLE, SMALL_CACHE, Load, archive_args, judge_archive, log_in, overfill,  # noqa: E402
                       secured_members)

suite = Suite('upgrade after a full stop')
SNAPSHOTS = ['--save', '3600 1']
PATTERNS = 'hash:* stream:* only-on-*'


def go_on_writing(nodes, name, *connect):
    """No write is lost or repeated, of the release's clients or of those that come after the upgrade."""
    with Load(nodes, *connect).resume(stored.expected(name)) as load:
        load.wait()
    load.judge()
    return load


def upgrade_all(t, nodes):
    for s in nodes.values():
        end(s)
    at_once(lambda s: begin(s, t.options.server), nodes.values())


@contextlib.contextmanager
def through_last_release(t, size, name, args):
    with stored.restarted(t, size, name, args, binary=released_server(LAST)) as cluster:
        upgrade_all(t, cluster.nodes)
        cluster.settle()
        yield cluster


@suite.test
def members_of_0_1_0_merge_what_only_their_own_wal_has(t):
    with through_last_release(t, 2, '0.1.0/member', DURABLE) as cluster:
        cluster.wait_equal()
        for s in cluster.nodes.values():
            stored.assert_holds(s, '0.1.0/members-merged')


@suite.test
def a_stop_of_0_1_0_under_load_loses_no_write(t):
    with through_last_release(t, 3, '0.1.0/loaded', DURABLE) as cluster:
        load = go_on_writing(cluster.nodes, '0.1.0/loaded')
        restart_all(cluster)
        load.judge()
        lost = load.acknowledged[1][0]
        equal((lost[:4], cluster.call(1, 'LREM', 'items', 0, lost)), (b'old:', 1), 'it checks the old writes too')


@suite.test
def a_causal_cluster_of_0_1_0_opens(t):
    with through_last_release(t, 3, '0.1.0/causal', DURABLE + CAUSAL) as cluster:
        go_on_writing(cluster.nodes, '0.1.0/causal')


@suite.test
def a_full_cache_of_0_1_0_takes_writes(t):
    with through_last_release(t, 2, '0.1.0/full-cache', SMALL_CACHE + SNAPSHOTS) as cluster:
        for node in 2, 1:
            true(len(cluster.call(node, 'KEYS', 'old:*')) > 500, 'it has the old keys')
        for node in 2, 1:
            overfill(cluster.nodes[node], node)
        true(run(cluster.nodes[2], 'DBSIZE')[0] > 500, 'it has kept keys')


@suite.test
def the_archive_of_0_1_0_goes_on(t):
    with tempfile.TemporaryDirectory() as directory:
        bucket = stored.unpack('0.1.0/loaded-archive', directory) + '/bucket'
        with through_last_release(t, 3, '0.1.0/loaded', DURABLE + archive_args(bucket)) as cluster:
            judge_archive(t, go_on_writing(cluster.nodes, '0.1.0/loaded'), bucket)


@suite.test
def a_cluster_of_0_1_0_opens_with_a_password_and_tls(t):
    nodes = secured_members(t, 3, *DURABLE)
    for node, s in nodes.items():
        stored.unpack('0.1.0/loaded-%d' % node, s.dir)
        s.binary = released_server(LAST)
    at_once(lambda s: s.start(), nodes.values())
    upgrade_all(t, nodes)
    go_on_writing(nodes, '0.1.0/loaded', log_in)


def check_unequal_disks(cluster):
    one = cluster.nodes[1]
    cluster.wait_equal()
    equal(run(one, 'GET counter', 'LRANGE list 0 -1', 'GET both', 'EXISTS gone dropped', 'HGETALL hash', 'GET text',
              'ZSCORE zset m', 'SMISMEMBER set a b from-2', 'XLEN stream', 'PFCOUNT visitors', 'PEXPIRETIME ttl',
              'BITPOS bits 1', 'SELECT 1', 'GET elsewhere'),
          [b'11111', [b'a', b'b', b'c', b'd', b'from-3'], b'newer', 0, [b'f', b'56'], b'ab', b'3', [0, 1, 1], 3, 3,
           4102444800000, 9, b'OK', b'3'])


@suite.test
def a_crash_of_all_with_unequal_wals(t):
    with through_last_release(t, 3, '0.1.0/unequal-wal', DURABLE) as cluster:
        check_unequal_disks(cluster)


@suite.test
def a_stop_of_all_with_unequal_snapshots(t):
    with through_last_release(t, 3, '0.1.0/unequal-snapshot', SNAPSHOTS) as cluster:
        check_unequal_disks(cluster)


@suite.test
def an_export_has_the_writes_from_before_and_after_the_upgrade(t):
    with stored.restarted(t, 1, '0.1.0/unequal-wal', DURABLE) as cluster:
        s = cluster.nodes[1]
        run(s, 'RPUSH list new')
        end(s)
        subprocess.run([s.binary, '--dir', s.dir, '--export', s.dir + '/back.rdb'], check=True, capture_output=True)
        equal(run(t.start(['--import', s.dir + '/back.rdb']), 'LRANGE list 0 -1'), [[b'a', b'b', b'c', b'd', b'new']])


def without_one(t, size, name, args, **how):
    """All but the last member start. Their files may not allow them to elect a home."""
    cluster = stored.restarted(t, size, name, args + QUICK, first=size - 1, settles=False, **how)
    cluster.settle(up_to='linked')
    return cluster


def add_last(cluster):
    cluster.add(len(cluster.nodes) + 1)
    cluster.settle()


def check_late_member(t, release):
    with without_one(t, 2, release + '/member', DURABLE) as cluster:
        stored.assert_holds(cluster.nodes[1], release + '/member-1')
        cluster.call(1, 'INCRBY', 'string:int', 7)
        add_last(cluster)
        cluster.wait_equal()
        cluster.call(2, 'DECRBY', 'string:int', 7)
        cluster.wait_equal()
        for s in cluster.nodes.values():
            stored.assert_holds(s, release + '/members-merged')


@suite.test
def a_member_with_writes_of_its_own_comes_late(t):
    for fixture in stored.having('member-1'):
        if not fixture.startswith('0.1.0/'):
            check_late_member(t, os.path.dirname(fixture))
            t.stop_all()


def check_whole(cluster, name):
    """Each member serves all the data, with the factor and the home keys that the files have."""
    cluster.settle(copies=2, patterns=PATTERNS)
    cluster.wait_equal()
    for s in cluster.nodes.values():
        stored.assert_holds(s, name)


@suite.test
def members_with_a_factor_and_home_keys_that_stopped_in_turn(t):
    for fixture in stored.having('stopped-1'):
        name = fixture.removesuffix('-1')
        with stored.restarted(t, 3, name, []) as cluster:
            check_whole(cluster, name)
            restart_all(cluster, in_order=True)
            check_whole(cluster, name)
        t.stop_all()


def check_late_holder(t, name, args):
    """The two that are there count in many partitions, and elect a home if their files allow that."""
    counters = ['added:%d' % i for i in range(20)]
    with without_one(t, 3, name, args) as cluster:
        one = cluster.nodes[1]
        equal(run(one, *('INCR ' + key for key in counters)), [1] * 20)
        if name.startswith('0.2.0/'):   # it has no file `home`, so the last member may have newer home keys
            fails(one.conn().call('SET', 'only-on-2', 'refused'), 'CLUSTERDOWN')
        else:
            equal(insist(one, 'GET', 'only-on-2'), b'b')
            counters.append('only-on-majority')
            equal(run(one, 'INCR only-on-majority'), [1])
        add_last(cluster)
        cluster.settle(copies=2)
        cluster.wait_equal()
        equal(run(cluster.nodes[3], *('GETDEL ' + key for key in counters)), [b'1'] * len(counters))
        check_whole(cluster, name)
    t.stop_all()


@suite.test
def a_member_with_a_factor_and_home_keys_comes_late_after_a_crash(t):
    for fixture in stored.having('factor-1'):
        check_late_holder(t, fixture.removesuffix('-1'), DURABLE)


@suite.test
def a_member_with_a_factor_and_home_keys_comes_late_after_a_stop(t):
    for fixture in stored.having('stopped-1'):
        check_late_holder(t, fixture.removesuffix('-1'), [])


@suite.test
def a_site_of_a_named_cluster_comes_late(t):
    """Only their files tell the first two of the other site, and that their cluster has been founded."""
    for fixture in stored.having('sites-1'):
        name = fixture.removesuffix('-1')
        with tempfile.TemporaryDirectory() as directory:
            cluster_id = formats.cluster_id(stored.unpack(fixture, directory))
        with without_one(t, 3, name, history.SITES_ARGS, each=named('--cluster-site', history.SITES)) as cluster:
            cluster.settle([1, 2], copies=1)
            for node, s in cluster.nodes.items():
                equal([site_line(cluster, node, site)['nodes'] for site in ('eu', 'us')], ['2', '1'])
                stored.assert_holds(s, name)
            add_last(cluster)
            cluster.settle(copies=2)
            equal({int(cluster.info(node)['cluster_id'], 16) for node in cluster.nodes}, {cluster_id})
            stored.assert_holds(cluster.nodes[3], name)
        t.stop_all()


if __name__ == '__main__':
    suite.main()
