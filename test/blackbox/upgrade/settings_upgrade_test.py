#!/usr/bin/python3
"""Edited files during an upgrade from the last release, beside one of its members, and after a return to it."""
import os
import pathlib
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, config_file  # noqa: E402
from harness import Suite, equal, wait_for  # noqa: E402
from releases import LAST, released_server, replace  # noqa: E402
from shared_settings import SHARED, admitting, edit, values, wait_login  # noqa: E402

suite = Suite('settings upgrade')


def pass_on(cluster, node, probe):
    """Returns once all have what this node has decided."""
    cluster.call(node, 'CONFIG', 'SET', 'acllog-max-len', probe)
    wait_for(lambda: set(values(cluster, 'acllog-max-len')), {b'%d' % probe})


@suite.test
def stored_changes_stay_and_edits_count(t):
    old = released_server(LAST)
    text = 'timeout 100\nslowlog-max-len 10\nuser app on >one >revoked\n'
    with Cluster(t, 2, SHARED, binary=old, prepare=config_file(text)) as cluster:
        server = cluster.nodes[2]
        cluster.call(1, 'CONFIG', 'SET', 'timeout', 200, 'slowlog-max-len', 20)
        cluster.call(1, 'ACL', 'SETUSER', 'app', '<revoked')
        pass_on(cluster, 1, 1)
        edit(server, 'timeout 100', 'timeout 300')
        replace(server, t.options.server)
        pass_on(cluster, 2, 2)
        equal(values(cluster, 'timeout') + values(cluster, 'slowlog-max-len'), [b'300'] * 2 + [b'20'] * 2)
        edit(server, '>one', '>two')
        cluster.restart(2)
        wait_login(cluster, 'app', 'two')
        cluster.call(1, 'CONFIG', 'SET', 'timeout', 400)
        pass_on(cluster, 1, 3)
        for probe, binary in enumerate((old, t.options.server), 4):
            replace(server, binary)
            pass_on(cluster, 2, probe)
            equal(values(cluster, 'timeout') + values(cluster, 'slowlog-max-len'), [b'400'] * 2 + [b'20'] * 2)
            equal([admitting(cluster, 'app', word) for word in ('one', 'revoked', 'two')], [set(), set(), {1, 2}])


@suite.test
def a_requirepass_that_is_edited_with_the_upgrade_counts(t):
    with Cluster(t, 2, SHARED, binary=released_server(LAST), prepare=config_file()) as cluster:
        cluster.call(1, 'CONFIG', 'SET', 'requirepass', 'first')
        wait_login(cluster, 'default', 'wrong', ())
        pathlib.Path(cluster.nodes[2].config).write_text('requirepass second\n')
        replace(cluster.nodes[2], t.options.server)
        wait_login(cluster, 'default', 'second')
        wait_login(cluster, 'default', 'first', ())


@suite.test
def a_factor_and_patterns_that_are_edited_with_the_upgrade_count(t):
    text = 'cluster-replication-factor 3\ncluster-home-keys a:*\n'
    with Cluster(t, 3, [*QUICK, '--appendonly', 'yes'], binary=released_server(LAST),
                 prepare=config_file(text)) as cluster:
        cluster.settle(patterns='a:*')
        cluster.nodes[3].restart()      # which stores what it was started with
        cluster.settle()
        edit(cluster.nodes[3], 'factor 3', 'factor 2')
        edit(cluster.nodes[3], 'a:*', 'b:*')
        replace(cluster.nodes[3], t.options.server)
        wait_for(lambda: set(values(cluster, 'cluster-replication-factor')), {b'2'})
        cluster.settle(patterns='b:*')


if __name__ == '__main__':
    suite.main()
