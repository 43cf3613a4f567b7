#!/usr/bin/python3
"""The rule for edited files, what travels between members, and the users of a starting node
(src/cluster/settings/rule.h, start.c)."""
import itertools
import os
import pathlib
import select
import shutil
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster, at_once, config_file, direct_members  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from queries import OK, fails  # noqa: E402
from releases import end  # noqa: E402
from resp import ConnectionClosed  # noqa: E402
from shared_settings import ALL, SHARED, admitting, edit, split, values, wait_login  # noqa: E402

suite = Suite('edited files')
STORED = [*SHARED, '--appendonly', 'yes']     # for nodes that restart alone
probes = itertools.count(1)


def flush(cluster, *nodes):
    """Returns once all nodes have applied what these nodes, by default all, have decided so far."""
    for node in nodes or cluster.nodes:
        probe = b'%d' % next(probes)
        cluster.call(node, 'CONFIG', 'SET', 'acllog-max-len', probe)
        wait_for(lambda: set(values(cluster, 'acllog-max-len')), {probe})


def acl_path(server):
    return pathlib.Path(server.dir, 'users.acl')


def write_users(server, **passwords):
    lines = ['user %s on >%s ~* &* +@all\n' % pair for pair in passwords.items()]
    acl_path(server).write_text('user default on nopass ~* &* +@all\n' + ''.join(lines))


def acl_files(**passwords):
    def prepare(node, server):
        write_users(server, **passwords)
        server.args += ['--aclfile', str(acl_path(server))]
    return prepare


def logins(cluster, user, *passwords):
    return [len(admitting(cluster, user, password)) for password in passwords]


def wipe(server):
    server.kill()
    shutil.rmtree(os.path.join(server.dir, 'weft-data'))


# ---- directives ----

@suite.test
def a_file_that_repeats_an_earlier_command_undoes_no_later_one(t):
    """Node 1 has heard of both commands, node 2 was down, and node 3 also starts alone."""
    with Cluster(t, 4, STORED, prepare=config_file('timeout 100\n')) as cluster:
        cluster.call(4, 'CONFIG', 'SET', 'timeout', 150)
        flush(cluster)
        for node in 2, 3:
            cluster.nodes[node].kill()
        for timeout in 200, 300:
            cluster.call(4, 'CONFIG', 'SET', 'timeout', timeout)
        wait_until(lambda: cluster.call(1, 'CONFIG', 'GET', 'timeout')[1] == b'300', 30, 'node 1 has heard')
        cluster.nodes[1].kill()
        split(cluster, 3)
        for node in 1, 2, 3:
            edit(cluster.nodes[node], '100', '200')
            cluster.nodes[node].start()
        equal(cluster.call(3, 'CONFIG', 'GET', 'timeout')[1], b'200', 'alone, it goes by its file')
        cluster.heal()
        flush(cluster)
        equal(values(cluster, 'timeout'), [b'300'] * 4)
        true(b'The configured timeout is outdated' in cluster.nodes[3].log(), cluster.nodes[3].log_tail())


@suite.test
def a_file_that_repeats_a_command_behind_a_split_is_taken_back(t):
    with Cluster(t, 3, SHARED, prepare=config_file('timeout 100\nuser app on >one +ping\n')) as cluster:
        flush(cluster)
        split(cluster, 3)
        for node, timeout, password, rule in (3, 200, '>two', '+get'), (1, 300, '>three', '+set'):
            cluster.call(node, 'CONFIG', 'SET', 'timeout', timeout)
            cluster.call(node, 'ACL', 'SETUSER', 'app', 'resetpass', password, rule)
            time.sleep(0.005)       # concurrent changes are ordered by their milliseconds
        edit(cluster.nodes[2], '100\nuser app on >one +ping', '200\nuser app on >two +ping +get')
        cluster.nodes[2].restart()
        wait_login(cluster, 'app', 'three', ())
        wait_for(lambda: set(values(cluster, 'timeout')), {b'200'})
        cluster.heal()
        wait_for(lambda: set(values(cluster, 'timeout')), {b'300'})
        wait_login(cluster, 'app', 'three')
        equal([cluster.call(node, 'ACL', 'LIST')[0].split()[-2:] for node in cluster.nodes], [[b'+ping', b'+set']] * 3)
        equal(logins(cluster, 'app', 'one'), [0])


@suite.test
def an_edit_overrides_an_earlier_command_that_its_node_has_missed(t):
    with Cluster(t, 2, STORED, prepare=config_file('timeout 100\n')) as cluster:
        flush(cluster)
        cluster.nodes[2].kill()
        cluster.call(1, 'CONFIG', 'SET', 'timeout', 200)
        split(cluster, 2)
        edit(cluster.nodes[2], '100', '300')
        cluster.nodes[2].start()
        cluster.nodes[2].restart()      # the undecided edit is stored
        cluster.heal()
        wait_for(lambda: set(values(cluster, 'timeout')), {b'300'})


@suite.test
def a_command_overrides_the_earlier_edit_of_a_node_that_has_lost_its_disk(t):
    """The node learns only from a peer that its files have changed, and by then it has heard of the command."""
    with Cluster(t, 2, SHARED, prepare=config_file('timeout 100\n')) as cluster:
        cluster.call(1, 'CONFIG', 'SET', 'timeout', 150)
        flush(cluster)
        server = cluster.nodes[2]
        wipe(server)
        split(cluster, 2)
        edit(server, '100', '200')
        server.args += ['--cluster-start-wait-ms', '600000']
        server.awaits_data = False
        server.start()
        time.sleep(0.005)       # concurrent changes are ordered by their milliseconds
        cluster.call(1, 'CONFIG', 'SET', 'timeout', 300)
        cluster.heal()
        flush(cluster)
        equal(values(cluster, 'timeout'), [b'300'] * 2)


@suite.test
def an_outdated_limit_evicts_nothing_during_a_start(t):
    args = [*SHARED, '--appendonly', 'yes', '--maxmemory-policy', 'allkeys-lru']
    with Cluster(t, 2, args, prepare=config_file('maxmemory 200mb\n')) as cluster:
        server = cluster.nodes[2]
        cluster.nodes[1].conn().pipeline([('SET', 'key:%d' % n, 'x' * 1000) for n in range(20000)])
        wait_until(lambda: cluster.call(2, 'DBSIZE') == 20000, 60, 'node 2 has them')
        server.kill()
        cluster.call(1, 'CONFIG', 'SET', 'maxmemory-policy', 'noeviction', 'maxmemory', '5mb')
        cluster.call(1, 'CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru', 'maxmemory', '250mb')
        edit(server, '200mb', '5mb')
        server.start()
        flush(cluster)
        equal([(s.info()['evicted_keys'], s.conn()('DBSIZE')) for s in cluster.nodes.values()], [('0', 20000)] * 2)


@suite.test
def one_node_rolls_back_an_edit_with_which_all_have_started(t):
    with Cluster(t, 2, STORED, prepare=config_file('timeout 100\nuser app on >one\n')) as cluster:
        cluster.call(1, 'CONFIG', 'SET', 'timeout', 100)
        flush(cluster)
        for server in cluster.nodes.values():
            end(server)
        split(cluster, 2)
        for server in cluster.nodes.values():
            edit(server, '100\nuser app on >one', '200\nuser app on >two')
            server.start()
        cluster.heal()
        flush(cluster)
        edit(cluster.nodes[1], '200\nuser app on >two', '100\nuser app on >one')
        cluster.restart(1)
        wait_for(lambda: set(values(cluster, 'timeout')), {b'100'})
        wait_login(cluster, 'app', 'one')


@suite.test
def a_node_without_its_disk_notices_an_edit(t):
    with Cluster(t, 2, SHARED, prepare=config_file('timeout 100\nuser app on >first\n')) as cluster:
        cluster.call(1, 'CONFIG', 'SET', 'timeout', 200)
        flush(cluster)
        wipe(cluster.nodes[2])
        cluster.nodes[2].start()
        flush(cluster)
        equal(values(cluster, 'timeout'), [b'200'] * 2, 'the same file is no edit')
        wipe(cluster.nodes[2])
        pathlib.Path(cluster.nodes[2].config).write_text('timeout 300\nuser app on >second\nuser added on >word\n')
        cluster.nodes[2].start()
        wait_for(lambda: set(values(cluster, 'timeout')), {b'300'})
        wait_login(cluster, 'app', 'second')
        wait_login(cluster, 'added', 'word')
        equal(logins(cluster, 'app', 'first'), [0])


@suite.test
def a_directive_is_each_nodes_own_until_it_is_set_and_after_it_is_reset(t):
    with Cluster(t, 3, SHARED, prepare=config_file('timeout 100\n')) as cluster:
        flush(cluster)
        edit(cluster.nodes[2], '100', '102')
        cluster.restart(2)
        flush(cluster)
        equal(values(cluster, 'timeout'), [b'100', b'102', b'100'])
        cluster.call(1, 'CONFIG', 'SET', 'timeout', 200, 'maxmemory', '1gb')
        wait_for(lambda: set(values(cluster, 'timeout')), {b'200'})
        cluster.nodes[3].kill()
        equal(cluster.call(2, 'CONFIG', 'RESET', 'TIMEOUT', 'maxmemory'), b'OK')
        equal(cluster.call(2, 'CONFIG', 'GET', 'timeout')[1], b'102', 'at once')
        edit(cluster.nodes[3], '100', '103')
        cluster.nodes[3].start()
        for _ in range(2):
            flush(cluster)
            equal(values(cluster, 'timeout') + values(cluster, 'maxmemory'), [b'100', b'102', b'103'] + [b'0'] * 3)
            cluster.restart()
        cluster.call(3, 'CONFIG', 'SET', 'timeout', 300)
        wait_for(lambda: set(values(cluster, 'timeout')), {b'300'})
        with cluster.nodes[1].conn() as c:
            for name in 'port', 'cluster-home-keys', 'requirepass', 'nonsense':
                true(b"'%s' is not one of" % name.encode() in c.call('CONFIG', 'RESET', 'timeout', name)[1], name)
            true(b'duplicate' in c.call('CONFIG', 'RESET', 'timeout', 'timeout')[1], 'a name twice')
            equal(c('CONFIG', 'GET', 'timeout')[1], b'300')
    true(b'needs a cluster member' in t.start().conn().call('CONFIG', 'RESET', 'timeout')[1], 'on one server')


@suite.test
def the_directives_of_one_command_apply_together(t):
    with Cluster(t, 3, [*SHARED, '--maxmemory', '200mb', '--maxmemory-policy', 'allkeys-lru']) as cluster:
        cluster.nodes[1].conn().pipeline([('SET', 'key:%d' % n, 'x' * 1000) for n in range(10000)])
        wait_until(lambda: all(cluster.call(node, 'DBSIZE') == 10000 for node in cluster.nodes), 60, 'all have them')
        for away in (), (3,):
            for words in (('maxmemory-policy', 'noeviction', 'maxmemory', '4mb'),
                          ('maxmemory', '200mb', 'maxmemory-policy', 'allkeys-lru')):
                for node in away:
                    split(cluster, node)
                cluster.call(1, 'CONFIG', 'SET', *words)
                cluster.heal()
                flush(cluster, 1)
        equal([s.info()['evicted_keys'] for s in cluster.nodes.values()], ['0'] * 3)


@suite.test
def a_command_that_a_node_refuses_blocks_no_other(t):
    def prepare(node, server):
        server.prefix = ['prlimit', '--nofile=1000'] if node == 2 else []
    with Cluster(t, 2, [*SHARED, '--maxclients', 100], prepare=prepare) as cluster:
        split(cluster, 2)
        cluster.call(1, 'CONFIG', 'SET', 'maxclients', 2000, 'timeout', 200)
        cluster.call(1, 'CONFIG', 'SET', 'slowlog-max-len', 7)
        cluster.network.heal()
        for _ in range(2):
            wait_for(lambda: set(values(cluster, 'slowlog-max-len')), {b'7'})
            equal(values(cluster, 'maxclients') + values(cluster, 'timeout'), [b'2000', b'100', b'200', b'0'])
            cluster.restart(2)


@suite.test
def a_value_that_a_machine_limits_stays_there(t):
    with Cluster(t, 2, SHARED, prepare=config_file('maxclients 2000\n')) as cluster:
        cluster.call(1, 'CONFIG', 'SET', 'maxclients', 1500)
        flush(cluster)
        cluster.nodes[2].prefix = ['prlimit', '--nofile=1000']
        cluster.restart(2)
        flush(cluster)
        first, second = map(int, values(cluster, 'maxclients'))
        true(first == 1500 and second < 1000, repr((first, second)))


@suite.test
def a_witness_keeps_its_own_limits(t):
    def witness(node):
        return ['--cluster-witness', 'yes', '--maxmemory', '8mb'] if node == 3 else []
    with Cluster(t, 3, [*SHARED, '--cluster-home-keys', 'h:*'], each=witness) as cluster:
        cluster.call(1, 'CONFIG', 'SET', 'maxmemory', 200000000, 'timeout', 100)
        flush(cluster, 1)
        equal(values(cluster, 'maxmemory'), [b'200000000'] * 2 + [b'8388608'])
        equal(values(cluster, 'timeout'), [b'100'] * 3)
        cluster.call(3, 'CONFIG', 'SET', 'maxmemory', 10000000)
        flush(cluster, 3)
        equal(values(cluster, 'maxmemory'), [b'200000000'] * 2 + [b'10000000'])
        cluster.nodes[3].args += ['--maxmemory', '12mb']
        cluster.restart(3)
        flush(cluster, 3)
        equal(values(cluster, 'maxmemory'), [b'200000000'] * 2 + [b'12582912'])


# ---- users ----

@suite.test
def a_start_takes_an_edit_of_the_acl_file_and_a_rollback(t):
    with Cluster(t, 3, SHARED, prepare=acl_files(app='one', leaver='word')) as cluster:
        cluster.call(1, 'ACL', 'SETUSER', 'app', '-flushall')
        cluster.call(1, 'ACL', 'SETUSER', 'extra', 'on', '>word')
        for users in {'app': 'two'}, {'app': 'one', 'leaver': 'word'}:
            for node, server in cluster.nodes.items():
                write_users(server, **users)
                cluster.restart(node)
                flush(cluster)
                equal(logins(cluster, 'app', 'one', 'two'), [3, 0] if 'leaver' in users else [0, 3])
                equal(logins(cluster, 'leaver', 'word'), [3 * ('leaver' in users)])
        equal(logins(cluster, 'extra', 'word'), [3], 'what the file has not changed stays')
        true(b'-flushall' in cluster.call(2, 'ACL', 'LIST')[0], 'and so do the rules')


@suite.test
def a_file_that_the_cluster_has_replaced_changes_nothing(t):
    with Cluster(t, 3, SHARED, prepare=acl_files(app='one')) as cluster:
        for password in 'two', 'three':
            write_users(cluster.nodes[1], app=password)
            cluster.call(1, 'ACL', 'LOAD')
        flush(cluster)
        write_users(cluster.nodes[2], app='two')
        for restarts in False, True:
            for node in 2, 3:
                if restarts:
                    cluster.restart(node)
                fails(cluster.nodes[node].conn().call('ACL', 'LOAD'), 'ERR', 'ACL LOAD has changed nothing')
                flush(cluster)
                equal(logins(cluster, 'app', 'one', 'two', 'three'), [0, 0, 3])
        write_users(cluster.nodes[2], app='three')
        equal(cluster.call(2, 'ACL', 'LOAD'), b'OK', 'its users are in force already')
        acl_path(cluster.nodes[3]).write_text(acl_path(cluster.nodes[3]).read_text() + '# on purpose\n')
        cluster.call(3, 'ACL', 'LOAD')
        flush(cluster)
        equal(logins(cluster, 'app', 'one', 'two', 'three'), [3, 0, 0])


@suite.test
def a_late_load_on_a_node_that_is_cut_off_undoes_nothing(t):
    with Cluster(t, 2, SHARED, prepare=acl_files(app='one', kept='word')) as cluster:
        flush(cluster)
        split(cluster, 2)
        wait_until(lambda: all(cluster.peer(node, 3 - node)['link'] != 'up' for node in (1, 2)), 30, 'both know')
        for node, users in ((1, {'app': 'two'}), (1, {'app': 'three', 'kept': 'word'}), (2, {'app': 'two'})):
            time.sleep(0.005)   # concurrent changes are ordered by their milliseconds
            write_users(cluster.nodes[node], **users)
            cluster.call(node, 'ACL', 'LOAD')
        cluster.heal()
        flush(cluster)
        equal(logins(cluster, 'app', 'one', 'two', 'three') + logins(cluster, 'kept', 'word'), [0, 0, 2, 2])


@suite.test
def an_outdated_password_on_a_node_that_starts_alone_locks_nobody_out(t):
    with Cluster(t, 2, STORED, prepare=config_file('user app on >old\n')) as cluster:
        flush(cluster)
        cluster.nodes[2].kill()
        for rule in '>new', '<new':
            cluster.call(1, 'ACL', 'SETUSER', 'app', rule)
        edit(cluster.nodes[2], 'old', 'new')
        split(cluster, 2)
        cluster.nodes[2].start()
        wait_login(cluster, 'app', 'old', {1})
        equal(admitting(cluster, 'app', 'new'), {2})
        cluster.heal()
        wait_login(cluster, 'app', 'new', ())
        wait_login(cluster, 'app', 'old')


@suite.test
def two_edits_on_a_node_that_is_cut_off_both_count(t):
    with Cluster(t, 2, STORED, prepare=config_file('user app on >old\n')) as cluster:
        flush(cluster)
        split(cluster, 2)
        for old, new in ('old', 'new'), ('new', 'new +get'):
            edit(cluster.nodes[2], old, new)
            cluster.nodes[2].restart()
        cluster.heal()
        wait_login(cluster, 'app', 'new')
        equal(logins(cluster, 'app', 'old'), [0])


@suite.test
def of_two_edits_on_both_sides_of_a_split_the_later_holds(t):
    with Cluster(t, 2, STORED, prepare=config_file('user app on >old\nuser both on >old\n')) as cluster:
        flush(cluster)
        split(cluster, 2)
        for node, text in (1, 'user app on >first\nuser both on >first\n'), \
                          (2, 'user app on >second\nuser both on >first >second\n'):
            pathlib.Path(cluster.nodes[node].config).write_text(text)
            cluster.nodes[node].restart()
        cluster.heal()
        wait_login(cluster, 'app', 'second')
        wait_login(cluster, 'app', 'first', ())
        flush(cluster)
        equal(logins(cluster, 'app', 'old') + logins(cluster, 'both', 'old', 'first', 'second'), [0, 0, 2, 2])


@suite.test
def an_edit_overrides_earlier_commands_that_only_an_unknown_member_has(t):
    """Node 3 is forgotten, so node 1 takes node 2 for the only other member."""
    with Cluster(t, 3, STORED, prepare=config_file('timeout 100\nuser app on >one +ping\n')) as cluster:
        flush(cluster)
        split(cluster, 3)
        cluster.call(3, 'CONFIG', 'SET', 'timeout', 200)
        cluster.call(3, 'ACL', 'SETUSER', 'app', 'resetpass', '>two')
        cluster.call(1, 'CLUSTER', 'FORGET', 3)
        cluster.call(1, 'ACL', 'SETUSER', 'other', 'on', '>word')      # stores what node 1 has read
        wait_login(cluster, 'other', 'word', (1, 2))
        edit(cluster.nodes[1], '100\nuser app on >one', '300\nuser app on >three')
        cluster.nodes[1].restart()
        wait_login(cluster, 'app', 'three', (1, 2))
        cluster.call(2, 'ACL', 'SETUSER', 'app', '>later')
        wait_login(cluster, 'app', 'later', (1, 2))
        cluster.nodes[2].restart()      # node 1 decides again when it hears a peer, and it serves by now
        cluster.nodes[1].restart()      # the final edit is stored
        cluster.heal()
        wait_login(cluster, 'app', 'two', ())
        wait_for(lambda: set(values(cluster, 'timeout')), {b'300'})
        flush(cluster)
        equal(logins(cluster, 'app', 'one', 'two', 'three', 'later'), [0, 0, 3, 3])


@suite.test
def an_edit_undoes_no_later_command_while_a_member_is_down(t):
    text = 'user gone on >word\nuser paused on >word\n'
    with Cluster(t, 3, [*SHARED, '--appendonly', 'yes'], prepare=config_file(text)) as cluster:
        cluster.call(1, 'ACL', 'DELUSER', 'gone')
        cluster.call(1, 'ACL', 'SETUSER', 'paused', 'off')
        cluster.restart(1)
        cluster.lose(3)
        edit(cluster.nodes[1], text, 'user paused off >word\nmaxmemory-policy allkeys-lru\n')
        cluster.restart(1)
        flush(cluster)
        for user in 'gone', 'paused':
            cluster.call(2, 'ACL', 'SETUSER', user, 'on', '>word')
        cluster.call(2, 'CONFIG', 'SET', 'maxmemory', '1gb')
        flush(cluster)
        cluster.restart(1)      # which decides its edits again
        flush(cluster)
        equal(logins(cluster, 'gone', 'word') + logins(cluster, 'paused', 'word'), [2, 2])
        equal(values(cluster, 'maxmemory-policy'), [b'allkeys-lru', b'noeviction'])


@suite.test
def acl_load_does_not_mistake_the_running_password_for_that_of_the_files(t):
    def prepare(node, server):
        acl_path(server).write_text('user admin on >word ~* &* +@all\n')
        server.args += ['--aclfile', str(acl_path(server))]
    with Cluster(t, 2, SHARED, prepare=prepare) as cluster:
        flush(cluster)
        admin = cluster.nodes[1].conn()
        admin('AUTH', 'admin', 'word')
        admin('CONFIG', 'SET', 'requirepass', 'new')
        admin('ACL', 'LOAD')
        wait_login(cluster, 'default', 'wrong', ())
        cluster.nodes[1].restart()
        with cluster.nodes[1].conn() as c:
            c('AUTH', 'admin', 'word')
            c('CONFIG', 'GET', 'timeout')       # waits until the node has decided
        equal(logins(cluster, 'default', 'wrong', 'new'), [0, 2])


@suite.test
def acl_load_of_the_current_file_undoes_commands_and_other_configurations(t):
    def prepare(node, server):
        acl_files(app='one', **{'own%d' % node: 'word'})(node, server)
    with Cluster(t, 2, SHARED, prepare=prepare) as cluster:
        cluster.call(2, 'ACL', 'SETUSER', 'app', 'resetpass', '>two')
        cluster.call(2, 'ACL', 'SETUSER', 'extra', 'on', '>word')
        flush(cluster)
        cluster.call(1, 'ACL', 'LOAD')
        for _ in range(2):
            flush(cluster)
            equal(logins(cluster, 'app', 'one', 'two'), [2, 0])
            equal([logins(cluster, user, 'word') for user in ('extra', 'own1', 'own2')], [[0], [2], [0]])
            cluster.restart()


@suite.test
def a_user_that_was_saved_and_then_removed_from_the_file_goes(t):
    for prepare, save in (acl_files(), ('ACL', 'SAVE')), (config_file(), ('CONFIG', 'REWRITE')):
        with Cluster(t, 2, SHARED, prepare=prepare) as cluster:
            server = cluster.nodes[1]
            cluster.call(1, 'ACL', 'SETUSER', 'app', 'on', '>word')
            cluster.call(1, *save)
            path = pathlib.Path(server.config) if server.config else acl_path(server)
            path.write_text(''.join(line for line in path.read_text().splitlines(True) if 'user app' not in line))
            cluster.restart(1)
            flush(cluster)
            equal(logins(cluster, 'app', 'word'), [0], repr(save))
        t.stop_all()


@suite.test
def a_rollback_of_requirepass_counts(t):
    with Cluster(t, 2, [*SHARED, '--user', 'admin', 'on', '>word', *ALL], prepare=config_file()) as cluster:
        def restart_with(password):
            for server in cluster.nodes.values():
                pathlib.Path(server.config).write_text('requirepass %s\n' % password)
                server.restart()
                run(server, 'CONFIG', 'GET', 'timeout')

        def run(server, *words):
            def attempt():
                try:
                    with server.conn() as c:
                        return c('AUTH', 'admin', 'word') and c(*words)
                except (OSError, ConnectionClosed):
                    return None
            wait_until(attempt, 30, 'it has run')

        restart_with('first')
        cluster.nodes[2].kill()
        run(cluster.nodes[1], 'ACL', 'SETUSER', 'default', '>second')
        cluster.nodes[2].start()
        restart_with('second')
        wait_login(cluster, 'default', 'second')
        equal(logins(cluster, 'default', 'first'), [2], 'the rotation is not over')
        run(cluster.nodes[1], 'ACL', 'SETUSER', 'default', '<first')
        wait_login(cluster, 'default', 'first', ())
        restart_with('second')
        restart_with('first')
        wait_login(cluster, 'default', 'first')
        wait_login(cluster, 'default', 'second', ())


@suite.test
def config_rewrite_writes_no_replaced_password(t):
    for has_acl_file in False, True:
        with Cluster(t, 2, SHARED, prepare=config_file()) as cluster:
            admin = cluster.nodes[1].conn()
            server = cluster.nodes[2]
            flush(cluster)
            acl_path(server).write_text('')
            pathlib.Path(server.config).write_text('requirepass replaced\n' + 'aclfile users.acl\n' * has_acl_file)
            server.restart()
            wait_login(cluster, 'default', 'wrong', ())
            admin('AUTH', 'replaced')
            admin('CONFIG', 'SET', 'requirepass', 'current')
            wait_login(cluster, 'default', 'current')
            with server.conn() as c:
                c('AUTH', 'current')
                c('CONFIG', 'REWRITE')
            true('replaced' not in pathlib.Path(server.config).read_text(), pathlib.Path(server.config).read_text())
            server.restart()
            wait_login(cluster, 'default', 'current')
            cluster.lose(1)
            wipe(server)
            server.awaits_data = False
            server.start()
            equal(logins(cluster, 'default', 'replaced', 'current', ''), [0, 1, 0], 'the files alone')
        t.stop_all()


@suite.test
def a_new_user_in_a_file_recovers_a_cluster_that_admits_nobody(t):
    with Cluster(t, 2, SHARED, prepare=config_file()) as cluster:
        flush(cluster)
        cluster.call(1, 'ACL', 'SETUSER', 'default', 'off')
        wait_login(cluster, 'default', 'any', ())
        pathlib.Path(cluster.nodes[2].config).write_text('user rescue on >word ~* &* +@all\n')
        cluster.nodes[2].restart()
        wait_login(cluster, 'rescue', 'word')


# ---- missing lines ----

def start_with(t, size, prepare, login):
    """Members whose users come only from their files. A Cluster would need an open `default` to start."""
    nodes = [t.start([*args, *SHARED, '--appendonly', 'yes'], start=False) for args in direct_members(size).values()]
    for node, server in enumerate(nodes, 1):
        prepare(node, server)
    at_once(lambda server: server.start(), nodes)
    cluster = Cluster.of(*nodes)
    cluster.settle(login=login)
    return cluster


def expect_closed(cluster):
    cluster.settle(login=('word',))
    equal(logins(cluster, 'default', 'word', 'wrong'), [len(cluster.nodes), 0])


@suite.test
def a_missing_password_opens_no_node(t):
    def prepare(node, server):
        config_file()(node, server)
        server.env = {'WEFT_REQUIREPASS': 'word'} if node < 3 else {}
    cluster = start_with(t, 3, prepare, ('word',))
    expect_closed(cluster)      # node 3 has never had it
    server = cluster.nodes[2]
    server.env = {}
    for text, loses_disk in ('', False), ('requirepass ""', False), ('', True):
        pathlib.Path(server.config).write_text(text)
        wipe(server) if loses_disk else server.kill()
        server.start()
        expect_closed(cluster)
    for other in cluster.nodes.values():
        other.kill()
    server.start()
    equal(logins(Cluster.of(server), 'default', 'word', 'wrong'), [1, 0], 'alone')
    for node in 1, 3:
        cluster.nodes[node].start()
    pathlib.Path(server.config).write_text('user default on nopass ~* &* +@all')
    server.restart()
    wait_login(cluster, 'default', 'wrong')


@suite.test
def a_missing_variable_uncovers_no_nopass(t):
    def prepare(node, server):
        acl_files()(node, server)
        server.env = {'WEFT_REQUIREPASS': 'word'}
    cluster = start_with(t, 2, prepare, ('word',))
    server = cluster.nodes[2]
    server.env = {}
    server.restart()
    expect_closed(cluster)
    write_users(server, app='one')
    with server.conn() as c:
        equal([c('AUTH', 'word'), c('ACL', 'LOAD')], [b'OK'] * 2)
    wait_login(cluster, 'app', 'one')
    expect_closed(cluster)


@suite.test
def a_missing_or_empty_acl_file_deletes_no_user(t):
    def prepare(node, server):
        config_file('requirepass word\naclfile users.acl\n')(node, server)
        acl_path(server).write_text('user default on >word ~* &* +@all -flushall\nuser app on >one\n')
    cluster = start_with(t, 2, prepare, ('word',))
    server = cluster.nodes[2]
    acl_path(server).write_text('\n')
    for text in 'requirepass word\naclfile users.acl\n', 'requirepass word\n', '':
        pathlib.Path(server.config).write_text(text)
        server.restart()
        expect_closed(cluster)
        equal(logins(cluster, 'app', 'one'), [2], text)
        with server.conn() as c:
            c('AUTH', 'word')
            fails(c.call('FLUSHALL'), 'NOPERM')
    pathlib.Path(server.config).write_text('aclfile users.acl\n')
    acl_path(server).write_text('# no users\n')
    server.restart()
    wait_login(cluster, 'app', 'one', ())
    expect_closed(cluster)


@suite.test
def a_password_that_the_cluster_has_dropped_returns_with_its_line(t):
    cluster = start_with(t, 2, config_file('requirepass word'), ('word',))
    server = cluster.nodes[1]
    with server.conn() as c:
        equal([c('AUTH', 'word'), c('CONFIG', 'SET', 'requirepass', '')], [b'OK'] * 2)
    for text, open_nodes in ('', (1, 2)), ('requirepass word', ()):
        pathlib.Path(server.config).write_text(text)
        server.restart()
        server.conn().pipeline([('AUTH', 'default', 'word'), ('CONFIG', 'SET', 'timeout', 0)])  # after the start
        wait_login(cluster, 'default', 'wrong', open_nodes)


@suite.test
def missing_directives_keep_the_values_of_the_cluster(t):
    lines = {'cluster-shared-settings': 'yes', 'timeout': '100', 'cluster-replication-factor': '1',
             'cluster-home-keys': 'h:*'}
    text = ''.join('%s %s\n' % pair for pair in lines.items())
    with Cluster(t, 2, ['--cluster-start-wait-ms', 500, '--appendonly', 'yes'], prepare=config_file(text)) as cluster:
        cluster.call(1, 'CONFIG', 'SET', 'timeout', 200)
        cluster.settle(patterns='h:*')
        for next_text in '', text:
            for node, server in cluster.nodes.items():
                pathlib.Path(server.config).write_text(next_text)
                cluster.restart(node)
            flush(cluster)
            equal([set(values(cluster, name)) for name in lines], [{b'yes'}, {b'200'}, {b'1'}, {b'h:*'}])
        true(b"lacks the directive 'timeout'" in server.log(), 'the log says so')


@suite.test
def a_command_that_waits_for_the_password_is_refused_after_the_start_wait(t):
    with Cluster(t, 2, [*STORED, '--cluster-start-wait-ms', 1000]) as cluster:
        server = cluster.nodes[1]
        cluster.lose(2)
        server.stop(keeps_dir=True)
        os.remove(os.path.join(server.dir, 'weft-data', 'settings'))
        server.awaits_data = False
        fails(server.start().conn().call('CONFIG', 'GET', 'cluster-secret'), 'LOADING', 'has no password')


@suite.test
def a_new_disk_without_a_password_runs_nothing_until_it_hears_from_a_member(t):
    with Cluster(t, 2, [*SHARED, '--cluster-name', 'shop'], prepare=config_file()) as cluster:
        cluster.call(1, 'CONFIG', 'SET', 'requirepass', 'word')
        server = cluster.nodes[2]
        wipe(server)
        split(cluster, 2)
        server.awaits_data = False
        server.start()
        early = server.conn()
        wait_until(lambda: int(server.info()['uptime_in_seconds']) >= 2, 30, 'its start wait is over')
        fails(early.call('ACL', 'SETUSER', 'backdoor', 'on', 'nopass'), 'LOADING')
        cluster.network.heal()
        true(early.at_end(), 'the client that has not logged in is closed')
        expect_closed(cluster)


# ---- the start ----

def has_reply(c, seconds):
    return bool(select.select([c.sock], [], [], seconds)[0])


@suite.test
def a_starting_node_runs_no_command_of_a_revoked_login(t):
    users = 'user app on >old ~* &* +@all\nuser other on >word ~* &* +@all\n'
    with Cluster(t, 2, STORED, prepare=config_file(users)) as cluster:
        flush(cluster)
        server = cluster.nodes[2]
        server.kill()
        cluster.call(1, 'ACL', 'SETUSER', 'app', '>new', '<old')
        split(cluster, 2)
        server.args += ['--cluster-start-wait-ms', '600000']
        server.awaits_data = False
        server.start()
        revoked, listener = server.conn(), server.conn()
        equal([revoked.call('AUTH', 'app', 'old'), listener.call('AUTH', 'other', 'word')], [OK, OK])
        true(b'loading:' in revoked('INFO', 'persistence'), 'it tells how the start goes')
        equal(revoked.call('GET', 'key')[1][:7], b'LOADING')
        revoked.send([('ACL', 'SETUSER', 'backdoor', 'on', 'nopass', *ALL)])
        listener.send([('SUBSCRIBE', 'news')])
        true(not has_reply(revoked, 0.3) and not has_reply(listener, 0), 'both wait')
        cluster.network.heal()
        true(revoked.at_end(), 'it is closed without a reply')
        equal(listener.read()[1][0][1], b'subscribe')
        flush(cluster)
        equal(logins(cluster, 'backdoor', 'any') + logins(cluster, 'app', 'old', 'new'), [0, 0, 2])


if __name__ == '__main__':
    suite.main()
