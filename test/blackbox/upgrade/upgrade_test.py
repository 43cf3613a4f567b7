#!/usr/bin/python3
"""Rolling upgrades from the last release, of clusters in which every node holds all data: `make upgrade`.

    test/blackbox/upgrade/upgrade_test.py [--server PATH] [name ...]"""
import os
import subprocess
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster, at_once  # noqa: E402
from harness import Suite, equal, true  # noqa: E402
from queries import run  # noqa: E402
from releases import LAST, begin, end, released_server, replace  # noqa: E402
from workloads import (CAUSAL, DURABLE, SMALL_CACHE, Load, archive_args, judge_archive, log_in, overfill,  # noqa: E402
                       secured_members)

suite = Suite('upgrade')


def old_server():
    return released_server(LAST)


def roll(t, args, order):
    with Cluster(t, 3, args, binary=old_server()) as cluster:
        with Load(cluster.nodes) as load:
            for node, binary in order:
                load.wait()
                replace(cluster.nodes[node], binary)
                cluster.settle()
            load.wait()
        load.judge()
        return load


@suite.test
def a_roll_loses_no_write_and_one_node_goes_back(t):
    new = t.options.server
    load = roll(t, DURABLE, [(1, new), (2, new), (2, old_server()), (3, new), (1, new), (2, new)])
    for s in load.nodes.values():
        s.kill()
    at_once(lambda s: begin(s, new), load.nodes.values())
    load.judge()


@suite.test
def a_cache_keeps_its_data_through_a_roll(t):
    roll(t, ['--save', ''], [(node, t.options.server) for node in (3, 2, 1)])


@suite.test
def a_causal_cluster_rolls(t):
    roll(t, DURABLE + CAUSAL, [(node, t.options.server) for node in (3, 2, 1)])


@suite.test
def a_full_cache_takes_writes_through_a_roll(t):
    with Cluster(t, 2, SMALL_CACHE + ['--save', ''], binary=old_server()) as cluster:
        overfill(cluster.nodes[1], 'old')
        for node in 2, 1:
            replace(cluster.nodes[node], t.options.server)
            overfill(cluster.nodes[node], node)
        true(run(cluster.nodes[2], 'DBSIZE')[0] > 500, 'it has kept keys')


@suite.test
def the_archive_goes_on_after_a_roll(t):
    with tempfile.TemporaryDirectory() as bucket:
        load = roll(t, DURABLE + archive_args(bucket), [(node, t.options.server) for node in (3, 2, 1)])
        judge_archive(t, load, bucket)


@suite.test
def a_roll_with_a_password_and_tls(t):
    nodes = secured_members(t, 2, '--save', '', binary=old_server())
    at_once(lambda s: s.start(), nodes.values())
    with Load(nodes, log_in) as load:
        for node in 2, 1:
            load.wait()
            replace(nodes[node], t.options.server)
        load.wait()
    load.judge()


@suite.test
def an_export_is_the_way_back(t):
    with Cluster(t, 1, DURABLE, binary=old_server()) as cluster:
        s = cluster.nodes[1]
        run(s, 'RPUSH list old')
        replace(s, t.options.server)
        run(s, 'RPUSH list new')
        end(s)
        subprocess.run([s.binary, '--dir', s.dir, '--export', s.dir + '/back.rdb'], check=True, capture_output=True)
        os.rename(s.dir + '/weft-data', s.dir + '/aside')
        s.args += ['--import', s.dir + '/back.rdb']
        begin(s, old_server())
        equal(run(s, 'LRANGE list 0 -1'), [[b'old', b'new']])


if __name__ == '__main__':
    suite.main()
