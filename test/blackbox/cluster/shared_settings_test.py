#!/usr/bin/python3
"""cluster-shared-settings: users and directives hold on all members (src/cluster/settings/settings.h)."""
import hashlib
import os
import pathlib
import shutil
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, at_once, config_file, found_alone, start_member  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from placement import key_on, placed  # noqa: E402
from queries import OK, call, fails, pairs  # noqa: E402
from server import ServerFailed  # noqa: E402
from shared_settings import ALL, SHARED, admitting, edit, split, values, wait_login  # noqa: E402

suite = Suite('shared settings')


def crash_all(cluster):
    for server in cluster.nodes.values():
        server.kill()
    at_once(lambda server: server.start(), cluster.nodes.values())
    cluster.settle()


def drift(cluster, node):
    return [row for row in map(pairs, cluster.call(node, 'DOCTOR', 'FINDINGS')) if row[b'cause'] == b'settings-drift']


@suite.test
def changes_reach_a_member_that_was_away_and_outlast_a_crash(t):
    with Cluster(t, 3, [*SHARED, '--user', 'leaver', 'on', '>old', *ALL]) as cluster:
        leaver = cluster.nodes[2].conn()
        leaver('AUTH', 'leaver', 'old')
        cluster.nodes[3].kill()
        cluster.call(1, 'ACL', 'SETUSER', 'app', 'on', '>clear-text', '~app:*', '+@read', '(~other +set)')
        cluster.call(1, 'ACL', 'DELUSER', 'leaver')
        cluster.call(2, 'CONFIG', 'SET', 'maxmemory', '100mb', 'notify-keyspace-events', 'Ex', 'spin-us', 5)
        true(leaver.at_end(), 'the deleted user is disconnected from another node')
        cluster.nodes[3].start()
        stored = pathlib.Path(cluster.nodes[3].dir, 'weft-data', 'settings')
        words = hashlib.sha256(b'clear-text').hexdigest().encode(), b'104857600'
        cluster.settle()
        true(all(word in stored.read_bytes() for word in words), 'it has stored')
        for _ in range(2):
            wait_login(cluster, 'app', 'clear-text')
            wait_login(cluster, 'leaver', 'old', ())
            wait_for(lambda: set(values(cluster, 'maxmemory')), {b'104857600'})
            wait_for(lambda: set(values(cluster, 'notify-keyspace-events')), {b'xE'})
            equal(len({tuple(cluster.call(node, 'ACL', 'LIST')) for node in cluster.nodes}), 1)
            equal(cluster.call(1, 'CONFIG', 'GET', 'spin-us')[1], b'0', 'it is a node\'s own')
            crash_all(cluster)
        true(b'clear-text' not in stored.read_bytes() and words[0] in stored.read_bytes(), 'a hash')
        for node in 1, 2:
            cluster.lose(node)
        cluster.nodes[3].stop(keeps_dir=True)
        found_alone(cluster.nodes[3])
        equal((admitting(cluster, 'app', 'clear-text'), admitting(cluster, 'leaver', 'old')), ({3}, set()))
        equal(cluster.nodes[3].info()['maxmemory'], '104857600')


@suite.test
def revocations_beat_later_edits_on_the_other_side_of_a_split(t):
    with Cluster(t, 3, SHARED) as cluster:
        for name in 'deleted', 'disabled', 'rotated', 'reborn':
            cluster.call(1, 'ACL', 'SETUSER', name, 'on', '>first', '>second', *ALL)
        wait_login(cluster, 'reborn', 'first')
        stranger, stayer = cluster.nodes[3].conn(), cluster.nodes[3].conn()
        stranger('AUTH', 'reborn', 'first')
        stayer('AUTH', 'rotated', 'second')
        split(cluster, 3)
        cluster.call(1, 'ACL', 'DELUSER', 'deleted', 'reborn')
        cluster.call(1, 'ACL', 'SETUSER', 'reborn', 'on', '>other', *ALL)
        cluster.call(1, 'ACL', 'SETUSER', 'disabled', 'off')
        cluster.call(1, 'ACL', 'SETUSER', 'rotated', '<first')
        for name in 'deleted', 'disabled', 'rotated', 'reborn':
            cluster.call(3, 'ACL', 'SETUSER', name, 'on', '>third', '-del')
        cluster.heal()
        wait_login(cluster, 'rotated', 'third')
        wait_login(cluster, 'reborn', 'other')
        for name, password in (('deleted', 'first'), ('deleted', 'third'), ('disabled', 'third'), ('rotated', 'first'),
                               ('reborn', 'first'), ('reborn', 'third')):
            wait_login(cluster, name, password, ())
        equal(pairs(cluster.call(1, 'ACL', 'GETUSER', 'rotated'))[b'commands'], b'+@all -del')
        true(stranger.at_end(), 'a client of the deleted user is not taken for one of the new user')
        equal(stayer('PING'), b'PONG')


@suite.test
def a_password_changes_with_two_commands(t):
    with Cluster(t, 2, SHARED, prepare=config_file()) as cluster:
        admin = cluster.nodes[1].conn()
        admin('CONFIG', 'SET', 'requirepass', 'old')
        wait_login(cluster, 'default', 'wrong', ())
        admin('AUTH', 'old')
        admin('ACL', 'SETUSER', 'default', '>new')
        wait_login(cluster, 'default', 'new')
        pathlib.Path(cluster.nodes[2].config).write_text('requirepass new\n')
        cluster.nodes[2].restart()
        equal(admitting(cluster, 'default', 'old'), {1, 2}, 'a restart with the new password revokes nothing')
        admin('ACL', 'SETUSER', 'default', '<old')
        wait_login(cluster, 'default', 'old', ())
        edit(cluster.nodes[2], 'new', 'old')
        cluster.nodes[2].restart()
        wait_until(lambda: b"user 'default' is outdated" in cluster.nodes[2].log(), 30, 'the log says why')
        equal((admitting(cluster, 'default', 'old'), admitting(cluster, 'default', 'new')), (set(), {1, 2}))
        edit(cluster.nodes[2], 'old', 'newest')
        cluster.nodes[2].restart()
        wait_login(cluster, 'default', 'newest')
        wait_login(cluster, 'default', 'new', ())


@suite.test
def an_edited_file_counts_and_a_rewritten_one_does_not(t):
    with Cluster(t, 2, SHARED, prepare=config_file('timeout 100\nuser app on >first\n')) as cluster:
        cluster.call(1, 'CONFIG', 'SET', 'timeout', 200)
        cluster.call(1, 'ACL', 'SETUSER', 'app', '+get')
        wait_for(lambda: set(values(cluster, 'timeout')), {b'200'})
        wait_until(lambda: b'+get' in b''.join(cluster.call(2, 'ACL', 'LIST')), 30, 'node 2 has the edit')
        cluster.rewrite(2)
        cluster.call(1, 'CONFIG', 'SET', 'timeout', 300)
        cluster.call(1, 'ACL', 'DELUSER', 'app')
        cluster.restart(2, 1)
        wait_for(lambda: set(values(cluster, 'timeout')), {b'300'})
        wait_login(cluster, 'app', 'first', ())
        edit(cluster.nodes[2], 'timeout 200', 'timeout 100')
        edit(cluster.nodes[1], '>first', '>first +set')
        cluster.restart(2, 1)
        wait_for(lambda: set(values(cluster, 'timeout')), {b'100'})
        equal(admitting(cluster, 'app', 'first'), set(), 'a file does not bring a revoked password back')
        true(b"user 'app' is outdated" in cluster.nodes[1].log(), 'the log says so')


@suite.test
def no_start_undoes_a_revocation(t):
    users = 'user gone on >a ~* +@all\nuser disabled on >a ~* +@all\nuser reader on >a ~* +@all\n'
    with Cluster(t, 2, SHARED, prepare=config_file(users)) as cluster:
        admin = cluster.nodes[1].conn()
        admin('ACL', 'DELUSER', 'gone')
        admin('ACL', 'SETUSER', 'disabled', 'off')
        admin('ACL', 'SETUSER', 'reader', '-@write', '(+set ~a))')
        admin('ACL', 'SETUSER', 'default', '>pw', '-flushall')
        wait_login(cluster, 'default', 'wrong', ())
        rules = admin('ACL', 'LIST')
        server = cluster.nodes[2]
        for text in users + 'acl-pubsub-default allchannels\n', users + 'requirepass new\n':
            pathlib.Path(server.config).write_text(text)
            server.restart()
            password = 'new' if 'new' in text else 'pw'
            wait_login(cluster, 'default', password)
            c = server.conn()
            c('AUTH', password)
            hashes = [hashlib.sha256(word.encode()).hexdigest().encode() for word in ('pw', password)]
            equal(c('ACL', 'LIST'), [line.replace(*hashes) for line in rules])


@suite.test
def acl_load_holds_on_all(t):
    def with_file(node, server):
        pathlib.Path(server.dir, 'users.acl').write_text('user default on nopass ~* +@all\nuser gone on >a\n')
        server.args += ['--aclfile', os.path.join(server.dir, 'users.acl')]
    with Cluster(t, 2, SHARED, prepare=with_file) as cluster:
        pathlib.Path(cluster.nodes[1].dir, 'users.acl').write_text('user default on nopass ~* +@all\nuser new on >b\n')
        cluster.call(1, 'ACL', 'LOAD')
        for _ in range(2):
            wait_login(cluster, 'new', 'b')
            wait_login(cluster, 'gone', 'a', ())
            cluster.restart()


@suite.test
def acl_load_does_not_bring_back_a_nodes_own_requirepass(t):
    for args, env, saves in ((['--requirepass', 'old'], {}, False), ([], {}, False),
                             ([], {'WEFT_REQUIREPASS': 'old'}, False), ([], {'WEFT_REQUIREPASS': 'old'}, True)):
        servers = []

        def with_file(node, server):
            pathlib.Path(server.dir, 'users.acl').write_text('user admin on >a ~* +@all\n')
            servers.append(server)
        with Cluster(t, 2, SHARED, prepare=with_file) as cluster:
            for server in servers:
                server.args += ['--aclfile', os.path.join(server.dir, 'users.acl'), *args]
                server.env = env
                server.restart()
                cluster.settle(login=('admin', 'a'))
            first, second = admins = [cluster.nodes[node].conn() for node in (1, 2)]
            for admin in admins:
                admin('AUTH', 'admin', 'a')
            first('CONFIG', 'SET', 'requirepass', 'new')
            wait_login(cluster, 'default', 'old', ())
            if saves:
                second('ACL', 'SAVE')
            with open(os.path.join(cluster.nodes[2].dir, 'users.acl'), 'a') as file:
                file.write('user loaded on >b\n')
            second('ACL', 'LOAD')
            wait_login(cluster, 'loaded', 'b')
            equal((admitting(cluster, 'default', 'old'), admitting(cluster, 'default', 'new')), (set(), {1, 2}))


@suite.test
def a_restricted_user_gains_nothing_through_another_node(t):
    with placed(t, 2, 1, *SHARED, '--cluster-home-keys', 'h:*') as cluster:
        far = key_on(cluster, 2, prefix='secret')
        cluster.call(2, 'ACL', 'SETUSER', 'app', 'on', '>pw', '~{app:*', '+@all', '-@admin', '(+get ~a))')
        wait_login(cluster, 'app', 'pw')
        near = key_on(cluster, 2, prefix='app:')
        for server in cluster.nodes.values():
            c = server.conn()
            c('AUTH', 'app', 'pw')
            equal(c.call('SET', near, 1), OK)
            for words in (('GET', far), ('SET', 'h:a', 1), ('ACL', 'SETUSER', 'app', '~*'),
                          ('CONFIG', 'SET', 'timeout', 1), ('SYNC',)):
                equal(c.call(*words)[1][:6], b'NOPERM', repr(words))
            reply = c.call('EVAL', "return redis.call('GET', KEYS[1]:gsub('app:', 'secret') .. '')", 1, near)
            true(b'ACL failure' in reply[1], repr(reply))


@suite.test
def a_thousand_users_reach_a_new_member(t):
    with Cluster(t, 2, SHARED, first=1) as cluster:
        def create(first):      # each command waits for a write of the file, which clients share
            with cluster.nodes[1].conn() as c:
                c.pipeline([('ACL', 'SETUSER', 'u%d' % i, 'on', '>p%d' % i) for i in range(first, 1000, 20)])
        at_once(create, range(20))
        cluster.add(2)
        wait_until(lambda: cluster.call(2, 'ACL', 'LIST') == cluster.call(1, 'ACL', 'LIST'), 30, 'it has all users')


@suite.test
def a_damaged_file_stops_the_start(t):
    with Cluster(t, 2, SHARED) as cluster:
        cluster.call(1, 'ACL', 'SETUSER', 'app', 'on', '>pw')
        server = cluster.nodes[1]
        path = pathlib.Path(server.dir, 'weft-data', 'settings')
        cluster.settle()
        true(b'app' in path.read_bytes(), 'it is stored')
        server.kill()
        path.write_bytes(path.read_bytes().replace(b'app', b'apq'))
        try:
            server.start()
        except ServerFailed as failure:
            true('weft-data/settings: the file is damaged' in str(failure), str(failure))
        true(not server.alive(), 'it has not started')
        path.unlink()
        server.start()


def stored_path(server):
    return pathlib.Path(server.dir, 'weft-data', 'settings')


@suite.test
def a_change_that_cannot_be_stored_gets_misconf_and_stays_in_force(t):
    def prepare(node, server):
        config_file('aclfile users.acl\n' + 'appendonly yes\n' * (node == 1))(node, server)
        pathlib.Path(server.dir, 'users.acl').write_text('user leaver on >word\n')
    with Cluster(t, 2, SHARED, prepare=prepare) as cluster:
        for server in cluster.nodes.values():
            wait_until(stored_path(server).exists, 30, 'it has stored its settings')
            stored_path(server).unlink()
            stored_path(server).mkdir()
        c = cluster.nodes[1].conn()
        for words in (('ACL', 'LOAD'), ('ACL', 'DELUSER', 'leaver'), ('ACL', 'DELUSER', 'leaver'), ('ACL', 'SAVE'),
                      ('ACL', 'SETUSER', 'app'), ('CONFIG', 'SET', 'timeout', 100), ('CONFIG', 'RESET', 'timeout'),
                      ('CONFIG', 'SET', 'requirepass', ''), ('CONFIG', 'REWRITE')):
            fails(c.call(*words), 'MISCONF', 'cannot store its settings: Is a directory')
        for words in ('MULTI',), ('SET', 'key', 1), ('CONFIG', 'SET', 'timeout', 200), ('CONFIG', 'SET', 'spin-us', 5):
            c(*words)
        replies = c.call('EXEC')[1]
        fails(replies[1], 'MISCONF')
        equal([replies[0], replies[2]], [OK, OK], 'neither is a shared setting')
        wait_login(cluster, 'leaver', 'word', ())
        wait_for(lambda: set(values(cluster, 'timeout')), {b'200'})
        equal(cluster.call(2, 'ACL', 'DELUSER', 'app'), 1, 'node 2 has no persistence')
        stored_path(cluster.nodes[1]).rmdir()
        equal(c('ACL', 'DELUSER', 'leaver'), 0)
        true(b'leaver' in stored_path(cluster.nodes[1]).read_bytes(), 'it is stored')


# ---- deleted users ----

def wait_forgotten(servers, name):
    """A command has the node store all that it knows."""
    def remembers(server):
        call(server, 'CONFIG', 'SET', 'timeout', 0)
        return name in stored_path(server).read_bytes()
    wait_until(lambda: not any(map(remembers, servers)), 30, 'they have forgotten it', 0.1)


def create(server, *names, password='word'):
    for name in names:
        call(server, 'ACL', 'SETUSER', name, 'on', '>' + password, *ALL)


@suite.test
def deleted_users_are_forgotten_and_no_old_disk_brings_them_back(t):
    with Cluster(t, 3, [*SHARED, '--appendonly', 'yes']) as cluster:
        first, second, third = servers = cluster.nodes.values()
        create(first, 'lease', 'again', 'stays')
        cluster.settle()
        third.kill()
        old = stored_path(third).read_bytes()
        call(second, 'ACL', 'DELUSER', 'lease', 'again', 'lease-unknown')
        cluster.restart(1)
        true(b'lease' in stored_path(second).read_bytes(), 'a member has not confirmed it')
        third.start()
        wait_forgotten(servers, b'lease')
        create(second, 'again', password='new')
        third.kill()
        stored_path(third).write_bytes(old)
        cluster.restart(1, 2)
        split(cluster, 3)
        third.args += ['--cluster-start-wait-ms', '600000']
        third.awaits_data = False
        early = third.start().conn()
        equal(early.call('AUTH', 'lease', 'word'), OK)
        early.send([('ACL', 'SETUSER', 'backdoor')])
        cluster.heal()
        true(early.at_end(), 'it is closed before its command runs')
        wait_forgotten(servers, b'lease')
        equal([call(s, 'ACL', 'USERS') for s in servers], [[b'again', b'default', b'stays']] * 3)
        equal([admitting(cluster, 'again', word) for word in ('word', 'new')], [set(), {1, 2, 3}])


@suite.test
def a_forgotten_member_brings_back_its_own_changes_but_no_deleted_user(t):
    with Cluster(t, 3, [*SHARED, '--appendonly', 'yes']) as cluster:
        first, second, third = cluster.nodes.values()
        create(third, 'lease', 'revoked')
        cluster.settle()
        split(cluster, 3)
        create(third, 'made-apart')
        call(third, 'ACL', 'DELUSER', 'revoked')
        call(first, 'CLUSTER', 'FORGET', 3)
        call(first, 'ACL', 'DELUSER', 'lease')
        wait_forgotten([first, second], b'lease')
        first.kill()
        shutil.rmtree(os.path.join(first.dir, 'weft-data'))     # it learns from node 2 what has been forgotten
        first.start()
        cluster.settle([1, 2])
        cluster.lose(2)
        cluster.network.heal()
        for s in first, third:
            wait_for(lambda s=s: call(s, 'ACL', 'USERS'), [b'default', b'made-apart'])


@suite.test
def a_merge_keeps_the_users_of_both_clusters(t):
    both = [found_alone(start_member(t, node, *SHARED, '--cluster-name', 'shop', start=False)) for node in (1, 2)]
    for node, s in enumerate(both, 1):
        create(s, 'of%d' % node)
    for s in both:
        create(s, 'lease')
        call(s, 'ACL', 'DELUSER', 'lease')
    wait_forgotten(both, b'lease')
    first, other = both

    def meet():
        return call(first, 'CLUSTER', 'MEET', '127.0.0.1', other.port, other.cluster_port)
    wait_for(lambda: meet() and first.info()['cluster_split'], '1')
    call(first, 'CLUSTER', 'MERGE', first.info()['cluster_other_id'])
    wait_for(lambda: meet() and [call(s, 'ACL', 'USERS') for s in both], [[b'default', b'of1', b'of2']] * 2)


@suite.test
def a_deleted_user_that_a_file_has_named_is_remembered(t):
    with Cluster(t, 2, SHARED, prepare=config_file()) as cluster:
        first, second = servers = cluster.nodes.values()
        create(first, 'written')
        cluster.settle()
        cluster.rewrite(2)
        create(first, 'lease')
        call(first, 'ACL', 'DELUSER', 'written', 'lease')
        wait_forgotten(servers, b'lease')
        lines = pathlib.Path(second.config).read_text().splitlines(True)
        pathlib.Path(first.config).write_text(''.join(line for line in lines if line.startswith('user ')) +
                                              'user lease on >filed\n')
        cluster.restart()
        wait_login(cluster, 'lease', 'filed')
        equal(admitting(cluster, 'written', 'word'), set())


@suite.test
def without_sharing_doctor_names_what_differs(t):
    with Cluster(t, 3, [*QUICK, '--user', 'leaver', 'on', '>pw']) as cluster:
        cluster.call(1, 'ACL', 'DELUSER', 'leaver')
        cluster.call(2, 'CONFIG', 'SET', 'timeout', 100, 'spin-us', 5)
        wait_until(lambda: all(drift(cluster, node) for node in cluster.nodes), 60, 'DOCTOR reports it', 0.5)
        equal(admitting(cluster, 'leaver', 'pw'), {2, 3})
        true(b'node 1 differ: timeout, user leaver.' in drift(cluster, 2)[0][b'summary'], repr(drift(cluster, 2)))
        for node in cluster.nodes:
            cluster.call(node, 'ACL', 'DELUSER', 'leaver')
            cluster.call(node, 'CONFIG', 'SET', 'timeout', 100)
        wait_until(lambda: not any(drift(cluster, node) for node in cluster.nodes), 60, 'DOCTOR is content', 0.5)


if __name__ == '__main__':
    suite.main()
