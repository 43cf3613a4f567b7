#!/usr/bin/python3
"""Edited files during an upgrade from the last release, beside one of its members, and after a return to it."""
import os
import pathlib
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'released'))
import formats  # noqa: E402
import history  # noqa: E402
import stored  # noqa: E402
from cluster import QUICK, Cluster, at_once, config_file  # noqa: E402
from harness import Suite, equal, wait_for  # noqa: E402
from relay import crc32c  # noqa: E402
from releases import LAST, end, released_server, replace  # noqa: E402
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


@suite.test
def deleted_users_are_forgotten_once_all_are_upgraded_and_the_cluster_can_go_back(t):
    def remembering():
        return [b'lease' in pathlib.Path(s.dir, 'weft-data', 'settings').read_bytes() for s in cluster.nodes.values()]
    old = released_server(LAST)
    with Cluster(t, 2, [*SHARED, '--appendonly', 'yes'], binary=old) as cluster:
        replace(cluster.nodes[1], t.options.server)
        for words in ('SETUSER', 'app', 'on', '>word'), ('SETUSER', 'lease', 'on', '>word'), ('DELUSER', 'lease'):
            cluster.call(1, 'ACL', *words)
        cluster.settle()
        cluster.call(2, 'ACL', 'SETUSER', 'app', '>second')
        wait_login(cluster, 'app', 'second')
        equal(remembering(), [True, True])
        replace(cluster.nodes[2], t.options.server)
        wait_for(remembering, [False, False])
        for probe, binary in enumerate((old, t.options.server)):
            for node, s in cluster.nodes.items():
                replace(s, binary)
                pass_on(cluster, node, 2 * probe + node)
            equal([cluster.call(node, 'ACL', 'USERS') for node in cluster.nodes], [[b'app', b'default']] * 2)


@suite.test
def an_edit_counts_beside_the_stored_settings_of_0_3_0(t):
    with stored.restarted(t, 2, '0.3.0/settings', [*history.SETTINGS_ARGS, '--save', ''],
                          each=lambda node: ['--maxmemory', '300mb'] if node == 2 else []) as cluster:
        pass_on(cluster, 2, 1)
        equal(values(cluster, 'maxmemory') + values(cluster, 'slowlog-max-len'), [b'314572800'] * 2 + [b'77'] * 2)


@suite.test
def an_edited_factor_and_patterns_count_beside_the_files_of_0_3_0(t):
    edited = ['--cluster-replication-factor', 3, '--cluster-home-keys', 'b:*']
    with stored.restarted(t, 3, '0.3.0/stopped', [], each=lambda node: edited if node == 3 else []) as cluster:
        cluster.settle(copies=3, patterns='b:*')


@suite.test
def an_edited_requirepass_counts_beside_settings_without_readings(t):
    """0.3.0 stored only the entries of users and directives. No fixture of it has a requirepass."""
    with Cluster(t, 2, SHARED, prepare=config_file()) as cluster:
        cluster.call(1, 'CONFIG', 'SET', 'requirepass', 'first')
        wait_login(cluster, 'default', 'wrong', ())
        digest = b'\1' * 8      # of the configured user: any that differs from that of the edited one
        for s in cluster.nodes.values():
            end(s)
            path = pathlib.Path(s.dir, 'weft-data', 'settings')
            data = b'\1' + b''.join(entry[:-16] + digest * 2 for kind, entry in formats.settings_entries(path)
                                    if kind in b'uc')
            path.write_bytes(data + crc32c(data).to_bytes(4, 'little'))
        pathlib.Path(cluster.nodes[2].config).write_text('requirepass second\n')
        at_once(lambda s: s.start(), cluster.nodes.values())
        wait_login(cluster, 'default', 'second')
        wait_login(cluster, 'default', 'first', ())


if __name__ == '__main__':
    suite.main()
