#!/usr/bin/python3
"""cluster-shared-settings: users and directives hold on all members (src/cluster/settings/settings.h)."""
import hashlib
import os
import pathlib
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, at_once, config_file  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from placement import key_on, placed  # noqa: E402
from queries import OK, pairs  # noqa: E402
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
        cluster.nodes[3].restart()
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
        cluster.nodes[1].conn().pipeline([('ACL', 'SETUSER', 'u%d' % i, 'on', '>p%d' % i) for i in range(1000)])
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
