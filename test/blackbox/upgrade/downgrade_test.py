#!/usr/bin/python3
"""Words that the last release lacks are not shared while a member runs it, and INFO says whether it could open a
node's files.

A release may have no new word yet. So some tests run a copy of the server from whose list of the last release's words
(src/config/last_release.def) a few have been erased."""
import os
import pathlib
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'released'))
import last_release  # noqa: E402
import loads  # noqa: E402
from archives import Bucket, shipped  # noqa: E402
from cluster import Cluster, at_once, config_file, start_member  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from keyspace import read_keyspace  # noqa: E402
from queries import OK, call, fails, wait_info  # noqa: E402
from relay import crc32c  # noqa: E402
from releases import LAST, begin, end, released_server, replace  # noqa: E402
from server import Server, refusing_socket  # noqa: E402
from shared_settings import ALL, SHARED, admitting, edit, values, wait_login  # noqa: E402

Server.founds_at_once = False
suite = Suite('downgrade')
ERASED = b' +@search ', b' slowlog-max-len=', b',allkeys-lfu,'
# Options of FT.CREATE in Redis 8, as (before SCHEMA, after it).
DEFINITIONS = [(before.split(), after.split()) for before, after in (
    ('', 'f TEXT'), ('FILTER @f==1', 'f TEXT'), ('TEMPORARY 1000', 'f TEXT'), ('LANGUAGE_FIELD l', 'f TEXT'),
    ('SCORE_FIELD s', 'f TEXT'), ('PAYLOAD_FIELD p', 'f TEXT'), ('LANGUAGE chinese', 'f TEXT'),
    ('', 'f TEXT PHONETIC dm:en'), ('', 'f GEOSHAPE'),
    ('', 'f VECTOR SVS-VAMANA 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2'))]


def server_with_new_words(t, directory):
    program = pathlib.Path(t.options.server).read_bytes()
    for word in ERASED:
        true(word in program, 'the server lists %r' % word)
        program = program.replace(word, word[:1] + b'?' * (len(word) - 2) + word[-1:])
    path = pathlib.Path(directory, 'weft-server')
    path.write_bytes(program)
    path.chmod(0o755)
    return str(path)


def acl_file(node, server):
    pathlib.Path(server.dir, 'users.acl').write_text('user app on >pw ~* +@all\n')


def attempt(server, *words):
    with server.conn() as c:
        return c.call(*words)


def expect_refusal(server, command, word, member):
    reply = attempt(server, *command.split())
    for text in word, 'member %d runs weft %s' % (member, LAST), 'Upgrade all members':
        fails(reply, 'ERR', text)


def rules(server, user):
    reply = call(server, 'ACL', 'GETUSER', user)
    return reply[reply.index(b'commands') + 1].decode()


def expect_obstacle(server, obstacle):
    wait_info(server, downgrade_version=LAST, downgrade_possible='yes' if obstacle == 'none' else 'no',
              downgrade_obstacle=obstacle)


# ---- the lists of what the last release knows ----

@suite.test
def the_list_has_exactly_the_words_that_the_last_release_accepts(t):
    equal(last_release.DEF.read_text(), last_release.definition(), 'run test/released/last_release.py')
    old, new = last_release.released_sources(), last_release.present_sources()
    listed = last_release.rules(old)
    with t.start(binary=released_server(LAST)).conn() as c:
        for rule in sorted({*listed, *last_release.rules(new)}):
            is_listed = rule in listed or rule.partition('.')[0] + '.' in listed
            example = rule + '1' if rule.endswith(('.', '=')) else rule
            equal(c.call('ACL', 'SETUSER', 'probe', 'reset', example) == OK, is_listed, rule)
        for name, row in last_release.directives(new).items():
            if row['kind'] != 'file':
                equal(bool(c('CONFIG', 'GET', name)), name in last_release.directives(old), name)
    for name, row in last_release.directives(old).items():
        for key in 'kind', 'alias', 'valkey', 'also':
            equal(last_release.directives(new)[name].get(key), row.get(key),
                  'src/config/last_release.c would not notice the new %s of %s' % (key, name))


@suite.test
def info_has_a_row_for_each_new_format(t):
    sources = last_release.present_sources()
    equal(last_release.unreported_formats(sources), [], 'missing in `formats` of src/admin/downgrade.c')
    for path, old, new, constant in (
            ('src/record/dotted.h', '#define DOTTED_VERSION ', '#define DOTTED_VERSION 10', 'DOTTED_VERSION'),
            ('src/record/record.h', '    RECORD_OP_COUNT', '    RECORD_NEW, RECORD_OP_COUNT', 'RECORD_NEW'),
            ('src/cluster/membership/table.c', 'FORMAT_WITH_SITES }', 'FORMAT_WITH_SITES, FORMAT_NEW }', 'FORMAT_NEW'),
            ('src/store/item.h', 'ITEM_BLOOM\n', 'ITEM_BLOOM, ITEM_NEW\n', 'ITEM_NEW')):
        released = last_release.released_sources()
        changed = {**released, path: released[path].replace(old, new), 'src/admin/downgrade.c': 'formats[] = {};'}
        equal(last_release.unreported_formats(changed), [os.path.basename(path) + ':' + constant])


# ---- mixed clusters ----

@suite.test
def commands_share_no_new_word_until_all_members_understand_it(t):
    with Cluster(t, 3, [*SHARED, '--aclfile', 'users.acl'], binary=released_server(LAST), prepare=acl_file) as cluster:
        first, new = cluster.nodes[1], server_with_new_words(t, cluster.nodes[1].dir)
        replace(first, new)
        cluster.settle()
        expect_refusal(first, 'ACL SETUSER app -@search', "'-@search' of the user 'app'", 2)
        for number, (before, after) in enumerate(DEFINITIONS):
            replies = [attempt(cluster.nodes[node], 'FT.CREATE', f'{node}-{number}', *before, 'SCHEMA', *after)
                       for node in (1, 2)]
            equal(replies[0] == OK, replies[1] == OK, 'both releases accept %s %s' % (before, after))
        replace(cluster.nodes[2], new)
        cluster.settle()
        cluster.network.isolate(3)
        cluster.network.close_cut_links()
        wait_for(lambda: cluster.peer(1, 3)['link'], lambda link: link != 'up')
        expect_refusal(first, 'ACL SETUSER other (~* +@search)', "'+@search' of the user 'other'", 3)
        expect_refusal(first, 'CONFIG SET timeout 5 slowlog-max-len 5', "'slowlog-max-len'", 3)
        expect_refusal(first, 'CONFIG SET maxmemory-policy ALLKEYS-LFU', "'maxmemory-policy allkeys-lfu'", 3)
        pathlib.Path(first.dir, 'users.acl').write_text('user app on >pw ~* +@all -@search\n')
        expect_refusal(first, 'ACL LOAD', "'-@search' of the user 'app'", 3)
        equal([rules(first, 'app'), values(cluster, 'timeout')], ['+@all', [b'0'] * 3])
        call(first, 'ACL', 'SETUSER', 'app', '-@json', '-ft.future')
        call(first, 'CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru')
        cluster.heal()
        wait_for(lambda: rules(cluster.nodes[3], 'app'), '+@all -@json -ft.future')
        replace(cluster.nodes[3], new)
        wait_for(lambda: attempt(first, 'ACL', 'SETUSER', 'app', '-@search'), OK)
        expect_obstacle(cluster.nodes[3], "the shared user 'app' has the rule '-@search'")
        call(first, 'ACL', 'SETUSER', 'app', '+@all')
        expect_obstacle(cluster.nodes[3], 'none')
        call(first, 'CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lfu')
        expect_obstacle(cluster.nodes[3], "the shared settings have 'maxmemory-policy allkeys-lfu'")


@suite.test
def an_edit_with_a_new_word_waits_for_the_last_member(t):
    text = 'maxmemory-policy noeviction\nuser app on >pw ~* +@all\nuser default on nopass ~* &* +@all -@json\n'
    with Cluster(t, 2, SHARED, binary=released_server(LAST), prepare=config_file(text)) as cluster:
        first, second = cluster.nodes.values()
        new = server_with_new_words(t, first.dir)
        call(second, 'ACL', 'SETUSER', 'app', '>second')
        call(second, 'CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru')
        wait_for(lambda: values(cluster, 'maxmemory-policy'), [b'allkeys-lru'] * 2)
        for old, edited in ('~* +@all\n', '~* +@all -@search\n'), ('noeviction', 'allkeys-lfu'), ('@json', '@search'):
            edit(first, old, edited)
        replace(first, new)
        cluster.settle()
        wait_until(lambda: b"waits: '-@search' of the user 'app' cannot be shared yet, because member 2" in first.log(),
                   60, 'the log says so')
        expect_refusal(first, 'CONFIG SET requirepass pw', "'-@search' of the user 'default'", 2)
        call(first, 'ACL', 'SETUSER', 'probe', 'on', '>pw')     # arrives after all that the start has shared
        wait_login(cluster, 'probe', 'pw')
        fails(attempt(first, 'CONFIG', 'REWRITE'), 'ERR', 'would overwrite an edit')
        equal([rules(s, user) for s in (first, second) for user in ('app', 'default')],
              ['+@all', '+@all -@search', '+@all', '+@all -@json'])
        equal(values(cluster, 'maxmemory-policy'), [b'allkeys-lru'] * 2)
        replace(second, new)
        wait_for(lambda: [rules(second, user) for user in ('app', 'default')], ['+@all -@search'] * 2)
        wait_for(lambda: values(cluster, 'maxmemory-policy'), [b'allkeys-lfu'] * 2)
        equal(admitting(cluster, 'app', 'second'), {1, 2})
        wait_for(lambda: attempt(first, 'CONFIG', 'REWRITE'), OK)


@suite.test
def acl_save_overwrites_no_edit_that_waits(t):
    with Cluster(t, 2, [*SHARED, '--aclfile', 'users.acl'], binary=released_server(LAST), prepare=acl_file) as cluster:
        first = cluster.nodes[1]
        pathlib.Path(first.dir, 'users.acl').write_text('user app on >next ~* +@all -@search\n')
        replace(first, server_with_new_words(t, first.dir))
        cluster.settle()
        fails(attempt(first, 'ACL', 'SAVE'), 'ERR', 'would overwrite an edit')
        replace(cluster.nodes[2], first.binary)
        wait_login(cluster, 'app', 'next')


@suite.test
def an_old_member_that_returns_is_linked_only_without_new_words(t):
    text = 'user app on >pw ~* +@all\n'
    with Cluster(t, 3, SHARED, binary=released_server(LAST), prepare=config_file(text)) as cluster:
        first, second, third = cluster.nodes.values()
        new = server_with_new_words(t, first.dir)
        end(third)      # without persistence, it leaves the cluster
        for s in first, second:
            replace(s, new)
            cluster.settle([1, 2])
        wait_for(lambda: attempt(first, 'ACL', 'SETUSER', 'app', '-@search'), OK)
        wait_for(lambda: rules(second, 'app'), '+@all -@search')
        begin(third, released_server(LAST))
        wait_until(lambda: b'another replication protocol' in third.log(), 60, 'the old member is refused')
        call(first, 'ACL', 'SETUSER', 'app', '>next')
        equal(rules(third, 'app'), '+@all')
        call(first, 'ACL', 'SETUSER', 'app', '+@all')
        wait_login(cluster, 'app', 'next')


@suite.test
def a_new_word_from_a_cut_off_node_never_reaches_a_downgraded_member(t):
    with Cluster(t, 3, [*SHARED, '--appendonly', 'yes'], prepare=config_file('user app on >pw ~* +@all\n')) as cluster:
        first, second, third = cluster.nodes.values()
        new = server_with_new_words(t, first.dir)
        at_once(lambda s: replace(s, new), [first, second])
        cluster.settle()
        cluster.network.isolate(1)
        cluster.network.close_cut_links()
        replace(third, released_server(LAST))
        wait_for(lambda: cluster.peer(2, 3)['link'], 'up')
        call(first, 'ACL', 'SETUSER', 'app', '-@search')
        cluster.network.heal()
        wait_for(lambda: rules(second, 'app'), '+@all -@search')
        wait_for(lambda: cluster.peer(2, 3)['link'], lambda link: link != 'up')
        equal(rules(third, 'app'), '+@all')
        call(second, 'ACL', 'SETUSER', 'app', 'off')
        replace(third, new)
        wait_for(lambda: [rules(third, 'app'), admitting(cluster, 'app', 'pw')], ['+@all -@search', set()])


@suite.test
def a_node_that_has_reached_no_seed_shares_no_new_word(t):
    with refusing_socket() as seed:
        s = start_member(t, 1, *SHARED, seeds=[seed.getsockname()[1]], start=False)
        s.binary = server_with_new_words(t, s.dir)
        s.awaits_data = False
        wait_for(lambda s=s.start(): s.info()['cluster_membership'], 'new')
        fails(attempt(s, 'ACL', 'SETUSER', 'app', '-@search'), 'LOADING', 'not a member')


@suite.test
def rules_of_a_later_release_are_skipped_and_kept(t):
    with Cluster(t, 2, SHARED) as cluster:
        first, second = cluster.nodes.values()
        call(first, 'ACL', 'SETUSER', 'app', 'on', '>pw', *ALL, '-@bloom', '-del')
        wait_login(cluster, 'app', 'pw')
        end(first)
        path = pathlib.Path(first.dir, 'weft-data', 'settings')
        data = path.read_bytes()[:-4].replace(b'-@bloom', b'-@later')   # of two entries, the greater one wins
        path.write_bytes(data + crc32c(data).to_bytes(4, 'little'))
        begin(first, t.options.server)
        wait_for(lambda: [rules(s, 'app') for s in (first, second)], ['+@all -del'] * 2)
        true(b"the user 'app' rules that this release does not understand" in second.log(), 'the log says so')
        fails(attempt(second, 'ACL', 'SETUSER', 'app', '-set'), 'ERR', 'does not understand')
        call(second, 'ACL', 'SETUSER', 'app', '>next')
        wait_login(cluster, 'app', 'next')
        expect_obstacle(second, "the shared user 'app' has the rule '-@later'")
        replace(second, released_server(LAST))
        equal(rules(second, 'app'), '-@all', 'INFO was right')
        replace(second, t.options.server)
        call(second, 'ACL', 'SETUSER', 'app', 'reset', 'on', '>pw', '+get')
        wait_for(lambda: rules(first, 'app'), '-@all +get')
        expect_obstacle(first, 'none')


# ---- going back ----

def fill(server):
    """Uses all that the last release could not take back to the one before it."""
    with server.conn() as c:
        loads.load(c, loads.rdb_file(loads.rdb_library('loaded') + loads.rdb_strings(100)))
        c('FT.CREATE', 'index', 'PREFIX', 1, 'doc:', 'SCHEMA', 'text', 'TEXT')
        c('HSET', 'doc:1', 'text', 'found')
        c('JSON.SET', 'json', '$', '{"a":[1]}')
        c('BF.ADD', 'filter', 'item')
        c('ACL', 'SETUSER', 'app', 'on', '>pw', *ALL, '-@search', '-ft.future', '(~a* +select|0)')
        c('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lfu')
        c('SAVE')
        c('INCR', 'counter')


def contents(server):
    with server.conn() as c:
        return (read_keyspace(server), c('FT.SEARCH', 'index', 'found'), c('FCALL', 'loaded', 0), c('ACL', 'LIST'),
                c('CONFIG', 'GET', 'maxmemory-policy'))


@suite.test
def the_last_release_opens_a_single_node_while_info_says_yes(t):
    s = t.start(['--appendonly', 'yes'], start=False)
    config_file()(1, s)
    fill(s.start())
    call(s, 'CONFIG', 'REWRITE')
    expected = contents(s)
    expect_obstacle(s, 'none')
    replace(s, released_server(LAST))
    wait_for(lambda: contents(s), expected)


@suite.test
def the_last_release_goes_on_with_an_archive_that_records_an_import(t):
    bucket, source = Bucket(t, '--durable'), t.start(start=False)
    path = pathlib.Path(source.dir, 'backup.rdb')
    path.write_bytes(loads.rdb_file(loads.rdb_strings(3)))
    for count, binary in enumerate((t.options.server, released_server(LAST), t.options.server), 1):
        s = bucket.node(*['--import', path] * (count == 1), binary=binary)
        equal([call(s, 'INCR', 'starts'), call(s, 'DBSIZE')], [count, 4])
        shipped(s)
        s.stop()


@suite.test
def the_last_release_opens_members_while_info_says_yes(t):
    args = [*SHARED, '--appendonly', 'yes', '--cluster-name', 'shop', '--cluster-home-keys', 'count*']
    with Cluster(t, 3, args, prepare=config_file(), each=lambda node: ['--cluster-site', 'site%d' % node]) as cluster:
        fill(cluster.nodes[1])
        expected = contents(cluster.nodes[1])
        for s in cluster.nodes.values():
            wait_for(lambda s=s: attempt(s, 'FT._LIST'), attempt(cluster.nodes[1], 'FT._LIST'))
            wait_for(lambda s=s: contents(s), expected)
            call(s, 'CONFIG', 'REWRITE')
            expect_obstacle(s, 'none')
        replace(cluster.nodes[3], released_server(LAST))
        cluster.settle()
        wait_for(lambda: contents(cluster.nodes[3]), expected)
        at_once(end, cluster.nodes.values())
        at_once(lambda s: begin(s, released_server(LAST)), cluster.nodes.values())
        cluster.settle()
        for s in cluster.nodes.values():
            wait_for(lambda s=s: contents(s), expected)


@suite.test
def info_follows_the_files_of_a_single_node(t):
    s = t.start(start=False)
    s.binary = server_with_new_words(t, s.dir)
    config_file()(1, s)
    s.start()
    for change, obstacle, undo in (
            ('ACL SETUSER app -@search', "the configuration has 'user app -@search'", 'ACL DELUSER app'),
            ('CONFIG SET maxmemory-policy allkeys-lfu', "the configuration has 'maxmemory-policy allkeys-lfu'",
             'CONFIG SET maxmemory-policy noeviction')):
        call(s, *change.split())
        expect_obstacle(s, 'none')
        call(s, 'CONFIG', 'REWRITE')
        expect_obstacle(s, obstacle)
        s.restart()
        call(s, *undo.split())
        expect_obstacle(s, obstacle)
        call(s, 'CONFIG', 'REWRITE')
        expect_obstacle(s, 'none')
    for value in 5, 128:    # the line stays, with the default
        call(s, 'CONFIG', 'SET', 'slowlog-max-len', value)
        call(s, 'CONFIG', 'REWRITE')
        expect_obstacle(s, "the configuration has 'slowlog-max-len'")
    pathlib.Path(s.config).write_text('aclfile users.acl\n')
    pathlib.Path(s.dir, 'users.acl').write_text('')
    s.restart()
    call(s, 'ACL', 'SETUSER', 'app', '+@search')
    expect_obstacle(s, 'none')
    call(s, 'ACL', 'SAVE')
    expect_obstacle(s, "the ACL file has 'user app +@search'")
    pathlib.Path(s.dir, 'users.acl').write_text('')
    call(s, 'ACL', 'LOAD')
    expect_obstacle(s, 'none')


@suite.test
def info_counts_overridden_words_and_no_others(t):
    lfu, lru = 'maxmemory-policy allkeys-lfu', 'maxmemory-policy allkeys-lru'
    rewrite = ['CONFIG SET ' + lru, 'CONFIG REWRITE']
    for main, other, args, commands, obstacle in (
            (lfu.upper(), '', ['--maxmemory-policy', 'allkeys-lru'], [], "the configuration has '%s'" % lfu),
            ('include other', lfu, [], rewrite, "the configuration has '%s'" % lfu),
            ('', '', ['--maxmemory-policy', 'allkeys-lfu'], rewrite, "the configuration has '%s'" % lfu),
            (lfu + '\n' + lru, '', [], rewrite, 'none'),
            ('user app ">a b" -@SEARCH +@all', '', [], [], "the configuration has 'user app -@SEARCH'"),
            ('user app ">a b" -@search +@all', '', [], rewrite, 'none'),
            ('aclfile other', 'user app (+@search -@all)', [], [], "the ACL file has 'user app +@search'"),
            ('', '', [], ['CONFIG SET slowlog-max-len 128', 'CONFIG REWRITE'], 'none')):
        s = t.start(args, start=False)
        s.binary = server_with_new_words(t, s.dir)
        config_file(main + '\n')(1, s)
        pathlib.Path(s.dir, 'other').write_text(other + '\n')
        s.start()
        for command in commands:
            call(s, *command.split())
        expect_obstacle(s, obstacle)
        s.stop()


if __name__ == '__main__':
    suite.main()
