#!/usr/bin/python3
"""What each release stored (VERSION/*.tar.xz) opens with every key, value, expiry time, pending entry, library and
search index.

    test/released/stored_test.py [--server PATH] [name ...]
"""
import os
import pathlib
import subprocess
import tempfile

import formats
import history
import stored
import loads
import masters
import server as servers
import topologies
from cluster import Cluster, at_once, config_file, direct_members, member_args, restart_all
from harness import Suite, equal, wait_until
from queries import OK, fails, wait_info
from relay import Network
from shared_settings import SHARED, admitting, edit, values, wait_login

suite = Suite('data of releases')
DURABLE = ['--appendonly', 'yes']
ALONE = ['--cluster-node-id', 0]
SHARES = 'version-3/shares'  # written by record_dotted.py, not by a release
# What each fixture was recorded for, in the words of formats.py.
SINCE_0_4 = {
    'wal': set(formats.PLAIN_OPS.values()),
    'member-2': {'json change', 'filter change'},
    **{f'{name}-2': {'members 3', 'partitions 1', 'settings 1', 'json change', 'filter change'}
       for name in topologies.MERGING},
    'consistent-2': {'members 3', 'partitions 1', 'settings 1', 'home 1'},
    'edited-2': {'settings 1', *formats.SETTINGS_KINDS.values()},
    'acl-file-2': set(formats.ACL_FILE_KINDS.values()),
    'compacted-1': set(formats.REMARKS.values()),
    'compacted-2': {'confirmed state'},
    'large-1': {'parts', 'short removal'},
    'large-2': {'parts', 'repair in parts'},
    'cache-1': {'marks of removals', 'eviction'},
    'mixed-cache-1': {'marks of removals', 'eviction', 'miss'},
}
DEFINITIONS = {'index', 'alias', 'dropped index', 'dropped alias'}
SINCE_0_5 = {
    **dict.fromkeys(('snapshot', 'wal', 'node', 'single', 'consistent-2', 'partitioned-2'), DEFINITIONS),
    **dict.fromkeys(('member-2', 'factor-1', 'active-active-2'), {*DEFINITIONS, *formats.JSON_MARKS}),
    **dict.fromkeys(('created-1', 'created-2'), {'saved creation'}),
    **{f'sites-{node}': {'members 4', 'founded id'} for node in (1, 2, 3)},
    **{f'imported-{node}': {'importer'} for node in (1, 2)},
    'detached': {'detached'},
    **dict.fromkeys(('load-single', 'load-partitioned-1', 'load-partitioned-3'), {'load begun', 'load ended'}),
    **{f'load-consistent-{node}': {'load begun at home', 'load ended at home'} for node in (1, 3)},
    **dict.fromkeys(('interrupted', 'interrupted-1', 'interrupted-2'), {'load begun'}),
    'following': {'load following'},
}
FEATURES = {
    '0.3.0/settings-1': {'settings 1'},
    '0.3.0/settings-2': {'settings 1'},
    '0.3.0/reused-1': {'members 3'},
    '0.3.0/reused-2': {'members 3'},
    **{f'0.3.0/{name}-{node}': {'home 1', 'members 2', 'versions 3'}
       for name in ('factor', 'stopped') for node in (1, 2, 3)},
    '0.3.0/large-1': {'parts', 'short removal'},
    '0.3.0/large-2': {'parts', 'repair in parts'},
    '0.3.0/cache-1': {'marks of removals', 'eviction'},
    '0.3.0/mixed-cache-1': {'marks of removals', 'eviction', 'miss'},
    '0.3.0/doubt-2': {'eviction'},
    **{'0.4.0/' + name: wanted for name, wanted in SINCE_0_4.items()},
    **{'0.5.0/' + name: SINCE_0_4.get(name, set()) | SINCE_0_5.get(name, set()) for name in SINCE_0_4 | SINCE_0_5},
}


def beside(fixture, name):
    return os.path.join(os.path.dirname(fixture), name)


def archives():
    """Each with the name of its contents."""
    return [(SHARES, SHARES), *((fixture, fixture) for fixture in stored.having('cluster-archive')),
            *((fixture, fixture.removesuffix('-archive'))
              for name in ('node', 'factor', 'load-single') for fixture in stored.having(name + '-archive'))]


def restarted(t, size, prefix, *args, **how):
    return stored.restarted(t, size, prefix, [*DURABLE, '--shards', 2, *args], **how)


def split_network(links):
    network = Network(links)
    network.cut(1, 2)
    return network


def apart(t, prefix, *args, **how):
    """Two members that cannot reach each other yet."""
    return restarted(t, 2, prefix, '--cluster-start-wait-ms', 0, *args, network=split_network, settles=False,
                     **how)


def clusters(name):
    """The prefix of that cluster's fixtures, in each release that has them."""
    return [fixture.removesuffix('-1') for fixture in stored.having(name + '-1')]


def start_on(t, fixture, args, shards):
    s = t.start(args, shards=shards, start=False)
    stored.unpack(fixture, s.dir)
    return s.start()


def assert_keeps(server, name):
    """Also after new data was appended to the old, and after this build has written it all again."""
    stored.assert_holds(server, name)
    for command in ('SET added 1', 'SAVE'):
        with server.conn() as c:
            wait_until(lambda: c.call(*command.split())[0] == '+', 10, command)
        server.restart()
        with server.conn() as c:
            equal(c('DEL', 'added'), int(command != 'SAVE'))
        stored.assert_holds(server, name)


def archive_flags(fixture, directory):
    return ['--archive-url', 'file://%s/bucket' % stored.unpack(fixture, directory), '--archive-lease', '300ms']


@suite.test
def snapshot(t):
    for fixture in stored.having('snapshot'):
        for shards in (1, 3):
            stored.assert_holds(start_on(t, fixture, ['--save', '3600 1'], shards), fixture)


@suite.test
def rdb_file(t):
    """The file that `save-rdb yes` writes, restored from a backup as dump.rdb."""
    for fixture in stored.having('snapshot'):
        s = t.start(start=False)
        with tempfile.TemporaryDirectory(dir=s.dir) as directory:
            os.rename(stored.unpack(fixture, directory) + '/weft-data/weft.rdb', s.dir + '/dump.rdb')
        stored.assert_holds(s.start(), fixture)


@suite.test
def wal(t):
    for fixture in stored.having('wal'):
        assert_keeps(start_on(t, fixture, DURABLE, 3), fixture)


@suite.test
def snapshot_and_wal(t):
    for fixture in stored.having('node'):
        assert_keeps(start_on(t, fixture, DURABLE, 1), fixture)


@suite.test
def archives_are_restored(t):
    for fixture, name in archives():
        with tempfile.TemporaryDirectory() as directory:
            s = t.start(archive_flags(fixture, directory), shards=2)
            stored.assert_holds(s, name)
            s.stop()


@suite.test
def a_node_goes_on_with_its_archive(t):
    for fixture in stored.having('node'):
        with tempfile.TemporaryDirectory() as directory:
            s = start_on(t, fixture, DURABLE + archive_flags(fixture + '-archive', directory), 2)
            wait_until(lambda: s.info()['archive_state'] == 'shipping', 10, 'the node writes the archive')
            with s.conn() as c:
                c('SET', 'added', 1)
            with s.restart(without_data=True).conn() as c:
                equal(c('DEL', 'added'), 1)
            stored.assert_holds(s, fixture)
            s.stop()


@suite.test
def an_earlier_time_is_restored(t):
    for fixture in stored.having('node-archive'):
        earlier = beside(fixture, 'node-earlier')
        with tempfile.TemporaryDirectory() as directory, open(f'{stored.HERE}/{earlier}.time') as file:
            flags = archive_flags(fixture, directory) + ['--archive-read-only', 'yes']
            s = t.start(flags + ['--restore-at', file.read().strip()], shards=2)
            stored.assert_holds(s, earlier)
            s.stop()


@suite.test
def archives_are_verified(t):
    for fixture, _ in archives():
        with tempfile.TemporaryDirectory() as directory:
            done = subprocess.run([os.path.abspath(t.options.server), *archive_flags(fixture, directory),
                                   '--verify-archive'], cwd=directory, capture_output=True, text=True,
                                  timeout=servers.PATIENCE_S)
            equal(done.returncode, 0, done.stdout + done.stderr)


@suite.test
def dotted_files_open_with_and_without_a_cluster(t):
    """Written by record_dotted.py, not by a release."""
    name, port = 'version-3/member', servers.free_port()
    for flags in (ALONE, [*member_args(2, port, [port], bind=None), '--cluster-start-wait-ms', 0]):
        assert_keeps(start_on(t, name, DURABLE + flags, 3), name)


@suite.test
def home_keys_open_with_and_without_a_cluster(t):
    """Written by record_dotted.py, not by a release."""
    name, port = 'version-3/home', servers.free_port()
    assert_keeps(start_on(t, name, DURABLE + ALONE, 3), name)
    s = t.start(DURABLE + [*member_args(9, port, bind=None),
                           '--cluster-home-keys', '*', '--cluster-start-wait-ms', 0], shards=2, start=False)
    os.remove(stored.unpack(name, s.dir) + '/weft-data/members')
    s.start()
    wait_until(lambda: s.info()['cluster_home'] == '9', 60, 'it is the home')
    stored.assert_holds(s, name)


@suite.test
def source_records_open(t):
    """Written by record_sources.py, not by a release."""
    with start_on(t, 'version-4/libraries', DURABLE, 3).conn() as c:
        equal({library[1]: c('FCALL', library[1], 0) for library in c('FUNCTION', 'LIST')},
              {b'saved': 1, b'replaced': 2, b'logged': 3})


@suite.test
def a_member_starts_alone(t):
    for number in (1, 2):
        for fixture in stored.having(f'member-{number}'):
            port = servers.free_port()
            flags = member_args(number, port, [port], bind=None)
            if not fixture.startswith('0.1.0/'):  # its files name the other member
                flags += ['--cluster-start-wait-ms', 0]
            stored.assert_holds(start_on(t, fixture, DURABLE + flags, 2), fixture)


def check_merge(t, name):
    with restarted(t, 2, name) as cluster:
        cluster.wait_equal()
        for s in cluster.nodes.values():
            stored.assert_holds(s, beside(name, 'members-merged'))
    t.stop_all()


@suite.test
def members_merge_what_only_their_own_wal_has(t):
    for name in clusters('member')[1:]:
        check_merge(t, name)


@suite.test
def members_keep_their_factor_and_home_keys(t):
    """Their configuration is what the release's CONFIG REWRITE wrote before both settings changed again."""
    for fixture in stored.having('factor-1'):
        name = beside(fixture, 'factor')
        with restarted(t, 3, name) as cluster:
            for start in 'first', 'second':
                if start == 'second':
                    restart_all(cluster, in_order=True)
                cluster.settle(copies=2)
                for s in cluster.nodes.values():
                    stored.assert_holds(s, name)
                cluster.settle(patterns='hash:* stream:* only-on-*')
                equal([s.log().count(b'Changing cluster-home-keys') for s in cluster.nodes.values()], [0] * 3, start)
        t.stop_all()


@suite.test
def each_topology_opens(t):
    for fixture in stored.having('single'):
        assert_keeps(start_on(t, fixture, ['--topology', 'single'], 3), fixture)
    for topology in topologies.NAMES[1:]:
        for name in clusters(topology):
            with stored.restarted(t, 3, name, ['--shards', 2, '--topology', topology]) as cluster:
                for s in cluster.nodes.values():
                    stored.assert_holds(s, name)
            t.stop_all()


def check_loaded(nodes, name):
    """They remember both loads, and can do a third."""
    for s in nodes:
        stored.assert_holds(s, name)
        with s.conn() as c:
            equal(loads.rests_in(c, 'done')['number'], 2)
    with nodes[0].conn() as c:
        equal(loads.load(c, loads.rdb_file(loads.rdb_strings(1)))['number'], 3)
        equal([c('KEYS', '*'), c('FT._LIST')], [[b'new:0'], []])


@suite.test
def loaded_data_opens(t):
    for fixture in stored.having('load-single'):
        check_loaded([start_on(t, fixture, DURABLE, 3)], fixture)
    for topology in history.LOAD_TOPOLOGIES:
        for name in clusters('load-' + topology):
            with stored.restarted(t, 3, name, ['--shards', 2, '--topology', topology]) as cluster:
                check_loaded(list(cluster.nodes.values()), name)
            t.stop_all()


def check_interrupted(nodes):
    for s in nodes:
        loads.expect_closed(s)
    with nodes[-1].conn() as c:
        equal(loads.rests_in(c, 'interrupted')['number'], 1)
        loads.load(c, loads.rdb_file(loads.rdb_strings(1)))
    for s in nodes:
        wait_info(s, loading=0)
        equal(stored.contents(s), ['[0, "new:0", "string", -1, "%s"]' % ('v' * 60)])


@suite.test
def an_interrupted_load_serves_nothing_until_the_next(t):
    for fixture in stored.having('interrupted'):
        check_interrupted([start_on(t, fixture, DURABLE, 3)])
        members = {node: t.start([*DURABLE, *args], shards=2, start=False) for node, args in direct_members(2).items()}
        for node, s in members.items():
            stored.unpack(f'{fixture}-{node}', s.dir)
        at_once(servers.Server.start, members.values())
        check_interrupted(list(members.values()))
        t.stop_all()


@suite.test
def a_load_goes_on_following_from_its_offset(t):
    for fixture in stored.having('following'):
        offset = int(pathlib.Path(stored.HERE, fixture + '.offset').read_text())
        s, primary = start_on(t, fixture, DURABLE, 3), masters.Puppet()
        stored.assert_holds(s, fixture)
        with s.conn() as c:
            fails(c.call('SET', 'refused', 1), 'READONLY')
            loads.rests_in(c, 'interrupted')
            c('LOAD', 'RESUME', '127.0.0.1', primary.port)
            equal(primary.accept(), [b'PSYNC', primary.ID, b'%d' % (offset + 1)])
            primary.send(b'+CONTINUE\r\n')
            offset += primary.say('RPUSH followed b')   # in the database that the stream had selected
            wait_until(lambda: c.call('LOAD', 'FINISH', primary.ID, offset) == OK, 30, 'it has caught up')
            loads.rests_in(c, 'done')
            c('SELECT', 5)
            equal(c('LRANGE', 'followed', 0, -1), [b'a', b'b'])


@suite.test
def a_promoted_replica_still_refuses_sentinels(t):
    for fixture in stored.having('detached'):
        s = start_on(t, fixture, DURABLE, 3)
        stored.assert_holds(s, fixture)
        with s.conn() as c:
            c('CLIENT', 'SETNAME', 'sentinel-0123abcd-cmd')
            fails(c.call('CLIENT', 'KILL', 'TYPE', 'normal'), 'ERR', 'An operator has promoted this node')


@suite.test
def a_cluster_that_was_restored_by_an_import_opens(t):
    for name in clusters('imported'):
        with stored.restarted(t, 3, name, ['--shards', 2, '--topology', 'active-active'], first=2) as cluster:
            for node in 1, 2:
                stored.assert_holds(cluster.nodes[node], name)
        t.stop_all()


def check_apart_and_merged(t, name):
    with apart(t, name) as cluster:
        for node, s in cluster.nodes.items():
            stored.assert_holds(s, f'{name}-{node}')
        cluster.network.heal()
        cluster.wait_equal()
        for s in cluster.nodes.values():
            stored.assert_holds(s, name + '-merged')
    t.stop_all()


@suite.test
def members_replay_their_compaction(t):
    for name in clusters('compacted'):
        check_apart_and_merged(t, name)


@suite.test
def concurrent_creations_in_snapshots_merge_into_one_document(t):
    for name in clusters('created'):
        check_apart_and_merged(t, name)


@suite.test
def members_remember_what_their_files_said(t):
    """So an unchanged line overrules nothing, and a line that is edited with the upgrade counts."""
    def prepare(node, s):
        stored.unpack(f'{name}-{node}', s.dir)
        config_file(history.EDITED_FILE if node == 2 else history.UNEDITED_FILE)(node, s)
        if node == 2:
            edit(s, '>second', '>third')
            edit(s, '200mb', '300mb')

    for name in clusters('edited'):
        with Cluster(t, 2, SHARED, first=1, prepare=prepare) as cluster:
            equal(stored.settings(cluster.nodes[1]), stored.expected(name + '-1'))
            cluster.add(2)
            wait_login(cluster, 'app', 'third')
            equal(values(cluster, 'maxmemory'), [b'%d' % (300 << 20)] * 2)
            equal(values(cluster, 'slowlog-max-len'), [b'30'] * 2)
            equal([admitting(cluster, 'app', word) for word in ('first', 'second', 'revoked')], [set()] * 3)
        t.stop_all()


@suite.test
def unchanged_acl_files_undo_nothing(t):
    def prepare(node, s):
        stored.unpack(f'{name}-{node}', s.dir)
        stored.give_acl_file(s, history.ACL_FILES[node])

    for name in clusters('acl-file'):
        with Cluster(t, 2, SHARED, prepare=prepare) as cluster:
            for node, s in cluster.nodes.items():
                equal(stored.settings(s), stored.expected(f'{name}-{node}'))
            equal([admitting(cluster, 'app', word) for word in ('first', 'second', 'revoked')], [set(), {1, 2}, set()])
        t.stop_all()


@suite.test
def fixtures_have_the_formats_of_their_release(t):
    def features(fixture):
        with tempfile.TemporaryDirectory() as directory:
            return formats.features(stored.unpack(fixture, directory))

    for fixture, wanted in FEATURES.items():
        equal(features(fixture) & wanted, wanted, fixture)
    equal(features('0.2.0/member-1'), {'members 1'}, 'an earlier release has none of them')
    for name in 'member-1', 'member-2', 'consistent-2':
        equal(features('0.4.0/' + name) & set().union(*SINCE_0_5.values()), set(), name)


@suite.test
def members_keep_and_merge_shared_users_and_settings(t):
    def admits(s, user, password):
        with s.conn() as c:
            return c.call('AUTH', user, password) == OK

    for name in clusters('settings'):
        with apart(t, name, *history.SETTINGS_ARGS, '--cluster-seeds', '') as cluster:
            for node, s in cluster.nodes.items():
                equal(stored.settings(s), stored.expected(f'{name}-{node}'))
            cluster.network.heal()
            cluster.call(1, 'CLUSTER', 'MEET', '127.0.0.1', cluster.nodes[2].port, cluster.network.port(2))
            cluster.settle()
            for s in cluster.nodes.values():
                del s.args[-2:]     # they have their seeds again
            for start in 'first', 'second':
                if start == 'second':
                    restart_all(cluster)
                for s in cluster.nodes.values():
                    wait_until(lambda: stored.settings(s) == stored.expected(name + '-merged'), 30, 'it has merged')
                    equal([admits(s, 'app', password) for password in ('first', 'second', 'revoked')],
                          [True, True, False])
                    equal([admits(s, 'leaver', 'old'), admits(s, 'paused', 'word')], [False, False])
        t.stop_all()


@suite.test
def large_keys_open_and_merge(t):
    """Only the increment that the removal of the board had not seen is left of it."""
    for name in clusters('large'):
        with apart(t, name) as cluster:
            for node, s in cluster.nodes.items():
                stored.assert_holds(s, f'{name}-{node}')
            cluster.network.heal()
            cluster.settle()
            equal(cluster.wait_equal()[b'parts:board'][1], [b'player7', b'5'])
            for s in cluster.nodes.values():
                stored.assert_holds(s, name + '-merged')
        t.stop_all()


@suite.test
def large_keys_open_without_a_cluster(t):
    for fixture in stored.having('large-1') + stored.having('large-2'):
        assert_keeps(start_on(t, fixture, DURABLE + ALONE, 3), fixture)


def sessions(cluster, node):
    with cluster.nodes[node].conn() as c:
        return {key: sorted(fields) for key in history.SESSIONS if (fields := c('HKEYS', key))}


@suite.test
def a_cache_remembers_which_evicted_keys_had_removals(t):
    """Member 2 uses all sessions. They return to member 1, but for those that it had removed from or missed."""
    gone = {*history.WITHOUT_CART, history.MISSED}
    wanted = {key: [b'cart', b'user'] for key in history.SESSIONS if key not in gone}
    for name in clusters('cache'):
        with apart(t, name, *history.CACHE_ARGS) as cluster:
            for node, s in cluster.nodes.items():
                stored.assert_holds(s, f'{name}-{node}')
            cluster.network.heal()
            wait_until(lambda: sessions(cluster, 2) == wanted == sessions(cluster, 1), 30, 'the sessions in use return')
            equal(cluster.wait_equal()[b'after-eviction'][1], b'1')
        t.stop_all()


@suite.test
def the_evictions_of_a_cache_cost_a_full_member_nothing(t):
    """It keeps every session. The fields that the cache has removed do not return to the cache."""
    for name in clusters('mixed-cache'):
        with apart(t, name, each=lambda node: history.CACHE_ARGS if node == 1 else ()) as cluster:
            for node, s in cluster.nodes.items():
                stored.assert_holds(s, f'{name}-{node}')
            cluster.network.heal()
            cluster.settle()
            cluster.wait_stable()
            equal(cluster.call(2, 'GET', 'after-eviction'), b'1')
            equal([cluster.call(2, 'HGET', key, 'user').decode() for key in history.SESSIONS], history.SESSIONS)
            equal({key for key, fields in sessions(cluster, 2).items() if b'cart' in fields} | {*history.WITHOUT_CART},
                  {*history.SESSIONS})
            equal([key for key in history.WITHOUT_CART if cluster.call(1, 'HEXISTS', key, 'cart')], [])
        t.stop_all()


@suite.test
def members_lose_the_doubt_that_they_stored_under_noeviction(t):
    """With it, a deleted key with a TTL returns from an older snapshot."""
    def is_in_doubt(node):
        return b'may lack evicted keys' in cluster.call(node, 'DEBUG', 'WHY', '{doubt}absent')

    with stored.restarted(t, 2, '0.3.0/doubt', ['--shards', 2, '--cluster-start-wait-ms', 0],
                          each=lambda node: DURABLE if node == 2 else (), network=split_network,
                          settles=False) as cluster:
        for node, s in cluster.nodes.items():
            stored.assert_holds(s, '0.3.0/doubt')
            equal(is_in_doubt(node), True)
        cluster.network.heal()
        wait_until(lambda: not any(map(is_in_doubt, cluster.nodes)), 60, 'the doubt ends')
        cluster.network.cut(1, 2)
        cluster.nodes[2].restart()
        cluster.settle(up_to='ready')
        equal(is_in_doubt(2), False, 'after a replay of the WAL')
        cluster.network.heal()
        cluster.settle()
        equal(sorted(cluster.wait_equal()), [b'{doubt}session', b'{doubt}user'])
        cluster.call(1, 'SAVE')
        equal(cluster.call(2, 'DEL', '{doubt}session', '{doubt}user'), 2)
        cluster.wait_stable()
        cluster.nodes[1].kill()
        cluster.nodes[1].start()
        cluster.settle()
        equal(cluster.wait_equal(), {})


@suite.test
def members_go_on_reusing_origins(t):
    for name in clusters('reused'):
        with restarted(t, 2, name) as cluster:
            for s in cluster.nodes.values():
                stored.assert_holds(s, name)
                equal(s.info()['cluster_protocol_required'], '12')
            count = cluster.call(1, 'LLEN', '{starts}:list')
            for added in 1, 2, 3:
                equal(cluster.call(2, 'INCR', '{starts}:count'), count + added)
                cluster.restart(2)
            equal(cluster.wait_equal()[b'{starts}:count'][1], b'%d' % (count + 3))
        t.stop_all()


if __name__ == '__main__':
    suite.main()
