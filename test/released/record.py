#!/usr/bin/python3
"""Writes the fixtures of a release into a new directory, which the suites then check too. See
docs/internals/releasing.md.

    test/released/record.py VERSION COMMIT [--server PATH]

Without --server it builds the commit's server first.

    snapshot, wal, node, node-archive       one node
    member-N, cluster-archive               two members, which were cut off from each other
Since 0.2.0:
    factor-N, factor-archive, factor.conf   three members with a factor and home keys, and an outdated CONFIG REWRITE
    stopped-N                               three members with a factor, home keys and default persistence, stopped in
                                            turn
Since 0.3.0:
    settings-N                              two members with shared users and settings
    large-N                                 two members with large keys in parts, a repair of them and a short removal
    cache-N, mixed-cache-N                  a member that evicted and has marks of removals, beside another cache or a
                                            member without a limit
    reused-N                                two members that have reused origins
Since 0.4.0, where the first three groups also have JSON documents and Bloom filters:
    single, consistent-N, active-active-N,  each topology with its defaults, and all types in a snapshot and the WAL
    partitioned-N
    edited-N, acl-file-N                    two members, of which one has read an edited configuration or ACL file
    compacted-N                             two members, of which the first has compacted with and without the other
Since 0.5.0, where all that have documents also have marked writes, search indexes and aliases:
    created-N                               two members with concurrent creations of documents in their snapshots
    sites-N                                 a named cluster with a factor of 1, and two sites of unequal size
    imported-N                              two members that were emptied and imported a file, and the third's old disk
    detached                                a replica that was promoted by REPLICAOF NO ONE
    load-single, load-single-archive,       two loads, the first before a snapshot, and later writes
    load-consistent-N, load-partitioned-N
    interrupted, interrupted-N              a server, and two members, killed in the middle of a load
    following                               a server whose load follows a primary with a password

record_upgrade.py has added loaded-*, causal-N, full-cache-N and unequal-*: clusters of 0.1.0 that stopped under load,
when full, or with unequal disks, and doubt-N: members of 0.3.0 that had reached maxmemory under noeviction. version-3/
and version-4/ are from the builds that introduced those record versions, between 0.1.0 and 0.2.0.
"""
import argparse
import contextlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import tarfile
import tempfile
import time

import formats
import history
import names
import stored
import loads
import masters
import server as servers
import topologies
from archives import archived
from cluster import QUICK, Cluster, at_once, config_file
from harness import Suite, all_same, true, wait_for, wait_until
from homes import change, insist
from placement import set_factor
from queries import play, wait_info
from releases import end, server_of_commit
from shared_settings import SHARED, split, wait_login
from sites import named

suite = Suite('record the fixtures of a release')
CREATE_SINCE_0_2 = history.CREATE_NEWER + history.CREATE_MODULES + history.CREATE_SEARCH
CHANGE_SINCE_0_2 = history.CHANGE_NEWER + history.CHANGE_MODULES + history.CHANGE_MARKED + history.CHANGE_SEARCH
CREATE = history.CREATE + CREATE_SINCE_0_2
CHANGE = history.CHANGE + CHANGE_SINCE_0_2
TOPOLOGY_CREATE = history.CREATE_SMALL + CREATE_SINCE_0_2
TOPOLOGY_CHANGE = CHANGE_SINCE_0_2 + history.APART[1]
# A member's files have its peers' addresses. Nothing listens on this one, so a test finds its peers by its seeds.
UNUSED_ADDRESS = ['--cluster-announce-ip', '127.0.2.1']
DURABLE = ['--appendonly', 'yes', '--appendfsync', 'always']


def write_expected(name, lines):
    with open(os.path.join(stored.HERE, name), 'w') as file:
        file.writelines(line + '\n' for line in lines)


def pack(name, directory, member):
    def anonymous(entry):
        entry.uid, entry.gid, entry.uname, entry.gname = 0, 0, '', ''
        return entry

    with tarfile.open(os.path.join(stored.HERE, name + '.tar.xz'), 'w:xz') as archive:
        archive.add(os.path.join(directory, member), member, filter=anonymous)


def save(server):
    wait_until(lambda: server.info()['rdb_bgsave_in_progress'] == '0', 10, 'no snapshot is being written')
    play(server, [['SAVE']])


def let_the_archive_catch_up():
    time.sleep(3)


@suite.test
def snapshot(t):
    s = t.start(['--save', '', '--save-rdb', 'yes'], shards=2)
    play(s, CREATE + CHANGE + history.CHANGE_ALONE)
    save(s)
    write_expected(f'{t.options.release}/snapshot.jsonl', stored.contents(s))
    s.kill()
    pack(f'{t.options.release}/snapshot', s.dir, 'weft-data')


@suite.test
def wal(t):
    s = t.start(DURABLE, shards=2)
    play(s, CREATE + CHANGE + history.CHANGE_ALONE)
    write_expected(f'{t.options.release}/wal.jsonl', stored.contents(s))
    s.kill()
    pack(f'{t.options.release}/wal', s.dir, 'weft-data')


@suite.test
def snapshot_wal_and_archive(t):
    """The archive gets a full snapshot in several objects, and then the WAL of two processes."""
    with tempfile.TemporaryDirectory() as directory:
        os.mkdir(directory + '/bucket')
        s = t.start(DURABLE, shards=2)
        play(s, CREATE)
        save(s)
        s.args += ['--archive-url', f'file://{directory}/bucket', '--archive-object-size', '16384',
                   '--archive-grace', '4s']  # so that the WAL is soon merged into packs
        s.restart()
        write_expected(f'{t.options.release}/node-earlier.jsonl', stored.contents(s))
        let_the_archive_catch_up()
        write_expected(f'{t.options.release}/node-earlier.time', [str(int(time.time()) - 1)])
        play(s, CHANGE)
        let_the_archive_catch_up()
        s.restart()
        play(s, history.CHANGE_ALONE)
        write_expected(f'{t.options.release}/node.jsonl', stored.contents(s))
        let_the_archive_catch_up()
        s.kill()
        pack(f'{t.options.release}/node', s.dir, 'weft-data')
        pack(f'{t.options.release}/node-archive', directory, 'bucket')


@suite.test
def cluster(t):
    """Both members are killed during a partition, each with writes that only its own WAL has."""
    with tempfile.TemporaryDirectory() as directory:
        os.mkdir(directory + '/bucket')
        archive = ['--archive-url', f'file://{directory}/bucket']
        with Cluster(t, 2, DURABLE + UNUSED_ADDRESS + archive + ['--shards', 2]) as members:
            one, two = members.nodes[1], members.nodes[2]
            play(one, CREATE)
            members.wait_equal()
            save(one)
            play(two, CHANGE)
            members.wait_equal()
            wait_until(lambda: 'shipping' in (s.info()['archive_state'] for s in (one, two)), 60, 'there is a writer')
            let_the_archive_catch_up()
            writer = next(s for s in (one, two) if s.info()['archive_state'] == 'shipping')
            write_expected(f'{t.options.release}/cluster-archive.jsonl', stored.contents(writer))
            pack(f'{t.options.release}/cluster-archive', directory, 'bucket')
            members.network.cut(1, 2)
            for node, s in members.nodes.items():
                play(s, history.APART[node] + history.MODULES_APART[node] + history.MARKED_APART[node])
                write_expected(f'{t.options.release}/member-{node}.jsonl', stored.contents(s))
            time.sleep(1)
            for node, s in members.nodes.items():
                pack(f'{t.options.release}/member-{node}', s.dir, 'weft-data')  # what a kill would leave
            # What the members come to without a restart is also what they must come to after one.
            members.network.heal()
            members.wait_equal()
            true(any('only-on-2' in line for line in stored.contents(one)), 'the partition has healed')
            write_expected(f'{t.options.release}/members-merged.jsonl', stored.contents(one))
        t.stop_all()  # before their bucket is removed


@suite.test
def cluster_with_a_factor(t):
    """Three members that have moved partitions and home keys, and whose CONFIG REWRITE is outdated."""
    with tempfile.TemporaryDirectory() as directory:
        os.mkdir(directory + '/bucket')
        archive = ['--archive-url', f'file://{directory}/bucket', '--archive-lease', '1s',
                   '--archive-interval', '200ms']
        with Cluster(t, 3, DURABLE + UNUSED_ADDRESS + archive + ['--shards', 2], prepare=config_file()) as members:
            one = members.nodes[1]
            play(one, TOPOLOGY_CREATE + history.CHANGE)
            members.wait_equal()
            for node, s in members.nodes.items():
                set_factor(members, node, 1)
                change(members, node, 'hash:*')
            members.rewrite()
            members.settle(copies=1)
            set_factor(members, 2, 2)
            change(members, 2, 'hash:* stream:* only-on-*')
            members.settle(copies=2)
            save(one)
            play(one, CHANGE_SINCE_0_2)
            for node, commands in history.APART.items():
                play(members.nodes[node], commands)
            members.wait_equal()
            members.wait_stable()
            archived(members)
            write_expected(f'{t.options.release}/factor.jsonl', stored.contents(one))
            with one.suspended(), members.nodes[2].suspended(), members.nodes[3].suspended():
                pack(f'{t.options.release}/factor-archive', directory, 'bucket')
                for node, s in members.nodes.items():
                    pack(f'{t.options.release}/factor-{node}', s.dir, 'weft-data')
            rewritten = pathlib.Path(one.config).read_text().splitlines()
            write_expected(f'{t.options.release}/factor.conf',
                           [line for line in rewritten if re.search('cluster-(replication-factor|home-keys) ', line)])
        t.stop_all()  # before their bucket is removed


def pack_running(name, members, read=stored.contents):
    """Records what a kill would leave of each member, and what it must then hold."""
    for node, s in members.nodes.items():
        write_expected(f'{name}-{node}.jsonl', read(s))
    time.sleep(1)   # for what no reply waits for, such as evictions and a peer's changes
    for node, s in members.nodes.items():
        with s.suspended():
            pack(f'{name}-{node}', s.dir, 'weft-data')


@suite.test
def stopped_cluster(t):
    """Three members with a factor, home keys and default persistence stop in turn. The first misses some writes."""
    with Cluster(t, 3, UNUSED_ADDRESS + ['--shards', 2]) as members:
        one, two = members.nodes[1], members.nodes[2]
        play(one, history.CREATE_SMALL + history.CREATE_NEWER + history.CHANGE)
        members.wait_equal()
        set_factor(members, 1, 2)
        change(members, 1, 'hash:* stream:* only-on-*')
        members.settle(copies=2)
        members.wait_stable()
        end(one)
        insist(two, 'EXISTS', 'hash:small')
        play(two, history.CHANGE_NEWER + history.APART[1] + history.APART[2])
        write_expected(f'{t.options.release}/stopped.jsonl', stored.contents(two))
        end(two)
        end(members.nodes[3])
        for node, s in members.nodes.items():
            pack(f'{t.options.release}/stopped-{node}', s.dir, 'weft-data')


@suite.test
def shared_settings(t):
    """Two members without persistence have changed users and directives, at last during a partition."""
    def wait_same():
        wait_until(lambda: stored.settings(members.nodes[1]) == stored.settings(members.nodes[2]), 30, 'both agree')

    with Cluster(t, 2, UNUSED_ADDRESS + history.SETTINGS_ARGS + ['--save', '']) as members:
        play(members.nodes[1], history.CHANGE_SETTINGS)
        wait_same()
        members.network.cut(1, 2)
        for node, commands in history.SETTINGS_APART.items():
            play(members.nodes[node], commands)
        pack_running(f'{t.options.release}/settings', members, stored.settings)
        members.network.heal()
        wait_same()
        write_expected(f'{t.options.release}/settings-merged.jsonl', stored.settings(members.nodes[1]))


@suite.test
def large_keys(t):
    """Member 1 has parts in its snapshot and a short removal in its WAL. Member 2's WAL has a repair in parts."""
    with Cluster(t, 2, DURABLE + UNUSED_ADDRESS + ['--shards', 2, '--cluster-backlog-size', '1mb']) as members:
        play(members.nodes[1], history.CREATE_IN_PARTS)
        members.wait_equal()
        for s in members.nodes.values():
            save(s)
        members.network.cut(1, 2)
        play(members.nodes[1], history.CHANGE_IN_PARTS)
        members.overflow_backlog(1)
        members.network.heal()
        members.wait_equal()
        members.wait_stable()
        members.network.cut(1, 2)
        for node, commands in history.PARTS_APART.items():
            play(members.nodes[node], commands)
        pack_running(f'{t.options.release}/large', members)
        members.network.heal()
        members.wait_equal()
        write_expected(f'{t.options.release}/large-merged.jsonl', stored.contents(members.nodes[1]))


def evict(server, policy, keys):
    """The policy must take exactly these keys. Some of them lose a field first."""
    play(server, [['HDEL', key, 'cart'] for key in keys if key in history.WITHOUT_CART])
    with server.conn() as c:
        c('CONFIG', 'SET', 'maxmemory-policy', policy, 'maxmemory', 1)
        wait_until(lambda: c('EXISTS', *keys) == 0, 30, 'they are evicted')
        c('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru', 'maxmemory', '100mb')


def record_cache(t, name, evicting):
    """Member 1 evicts during a partition, before and after its snapshot. Member 2 keeps all keys."""
    with Cluster(t, 2, DURABLE + UNUSED_ADDRESS + ['--shards', 2],
                 each=lambda node: history.CACHE_ARGS if node in evicting else ()) as members:
        one = members.nodes[1]
        play(one, [['HSET', key, 'user', key, 'cart', 1] for key in history.SESSIONS])
        play(one, [['PEXPIREAT', key, history.FAR_MS] for key in history.EVICTED_BEFORE_SAVE])
        members.wait_equal()
        members.wait_stable()
        save(members.nodes[2])
        members.network.cut(1, 2)
        members.network.close_cut_links()
        time.sleep(5)   # until member 2 counts as away, which INFO does not show
        evict(one, 'volatile-lru', history.EVICTED_BEFORE_SAVE)
        save(one)
        evict(one, 'allkeys-lru', history.EVICTED_AFTER_SAVE)
        play(one, [['PEXPIREAT', history.MISSED, history.FAR_MS], ['SET', 'after-eviction', 1]])
        pack_running(f'{t.options.release}/{name}', members)


@suite.test
def caches(t):
    record_cache(t, 'cache', evicting=(1, 2))


@suite.test
def cache_beside_a_full_member(t):
    """Only here is a miss stored as an eviction flag."""
    record_cache(t, 'mixed-cache', evicting=(1,))


@suite.test
def reused_origins(t):
    """Reuse begins only after 512 starts, so member 2 goes on starting from the files of 0.3.0, which had as many."""
    with stored.restarted(t, 2, '0.3.0/reused', UNUSED_ADDRESS + ['--shards', 2, '--appendonly', 'yes']) as members:
        two = members.nodes[2]
        for _ in range(3):
            play(two, [['INCR', '{starts}:count'], ['RPUSH', '{starts}:list', 1], ['WAIT', 1, 0]])
            end(two)
            os.remove(two.log_path)
            two.start()
        members.wait_equal()
        write_expected(f'{t.options.release}/reused.jsonl', stored.contents(two))
        for node, s in members.nodes.items():
            save(s)
            end(s)
            pack(f'{t.options.release}/reused-{node}', s.dir, 'weft-data')


def wait_written(server, *features):
    wait_until(lambda: formats.features(server.dir) >= set(features), 60, 'its files have %s' % (features,), 0.2)


@suite.test
def single_topology(t):
    s = t.start(['--topology', 'single'], shards=2)
    play(s, TOPOLOGY_CREATE)
    save(s)
    play(s, TOPOLOGY_CHANGE)
    write_expected(f'{t.options.release}/single.jsonl', stored.contents(s))
    end(s)
    pack(f'{t.options.release}/single', s.dir, 'weft-data')


def pack_killed(name, members):
    """Records what a kill of all members would leave, once they hold the same."""
    members.wait_stable()
    held = wait_for(lambda: [tuple(stored.contents(s)) for s in members.nodes.values()], all_same, 'their contents')
    write_expected(name + '.jsonl', held[0])
    time.sleep(2)   # for the WAL, which no reply waits for
    with contextlib.ExitStack() as stack:
        for s in members.nodes.values():
            stack.enter_context(s.suspended())
        for node, s in members.nodes.items():
            pack(f'{name}-{node}', s.dir, 'weft-data')


def record_topology(t, name, args, **how):
    with Cluster(t, 3, UNUSED_ADDRESS + ['--shards', 2, *args], **how) as members:
        one, two = members.nodes[1], members.nodes[2]
        play(one, TOPOLOGY_CREATE)
        members.wait_stable()
        for s in one, two:
            save(s)
        play(two, TOPOLOGY_CHANGE)
        pack_killed(f'{t.options.release}/{name}', members)
    t.stop_all()


@suite.test
def cluster_topologies(t):
    for topology in topologies.NAMES[1:]:
        record_topology(t, topology, ['--topology', topology])


@suite.test
def sites(t):
    record_topology(t, 'sites', history.SITES_ARGS, each=named('--cluster-site', history.SITES))


@suite.test
def concurrent_creations(t):
    with Cluster(t, 2, DURABLE + UNUSED_ADDRESS + ['--shards', 2]) as members:
        play(members.nodes[1], history.CHANGE_MARKED)
        members.wait_stable()
        members.network.cut(1, 2)
        for node, s in members.nodes.items():
            play(s, history.MARKED_APART[node])
            save(s)
        pack_running(f'{t.options.release}/created', members)
        members.network.heal()
        members.wait_equal()
        write_expected(f'{t.options.release}/created-merged.jsonl', stored.contents(members.nodes[1]))


def make_rdb_file(t):
    s = t.start(['--save-rdb', 'yes'])
    play(s, history.CREATE_SMALL + history.CREATE_NEWER + history.CREATE_SEARCH)
    save(s)
    return pathlib.Path(s.dir, 'weft-data', 'weft.rdb')


@suite.test
def imported(t):
    name, imports = f'{t.options.release}/imported', {1: ['--import', make_rdb_file(t)], 2: []}
    with Cluster(t, 3, UNUSED_ADDRESS + ['--shards', 2, '--topology', 'active-active']) as members:
        old = members.nodes[3]
        play(old, history.BEFORE_LOAD)
        members.wait_stable()
        end(old)
        pack(name + '-3', old.dir, 'weft-data')
        for node in 1, 2, 3:
            members.lose(node)
        members.first = list(imports)
        at_once(lambda node: members.add(node, *imports[node], settles=False), imports)
        members.settle()
        pack_killed(name, members)


@suite.test
def detached(t):
    primary = t.start()
    play(primary, history.CREATE_SEARCH)
    s = t.start(DURABLE + ['--replicaof', '127.0.0.1', primary.port], shards=2)
    wait_info(s, master_link_status='up')
    play(s, [['REPLICAOF', 'NO', 'ONE'], *history.CHANGE_SEARCH])
    write_expected(f'{t.options.release}/detached.jsonl', stored.contents(s))
    s.kill()
    pack(f'{t.options.release}/detached', s.dir, 'weft-data')


def load_twice(t, nodes):
    """Each load replaces keys, a library and an index. All but the last of several nodes save between them."""
    def load(data):
        with nodes[0].conn() as c:
            loads.load(c, data)
        for s in nodes:
            wait_info(s, loading=0)

    play(nodes[0], history.BEFORE_LOAD)
    load(loads.rdb_file(loads.rdb_strings(10)))
    play(nodes[0], history.BEFORE_LOAD)
    for s in nodes[:2]:
        save(s)
    load(make_rdb_file(t).read_bytes())
    play(nodes[0], history.CHANGE_NEWER + history.CHANGE_SEARCH + history.APART[1])


@suite.test
def load_into_a_server(t):
    with tempfile.TemporaryDirectory() as directory:
        os.mkdir(directory + '/bucket')
        s = t.start(DURABLE + ['--archive-url', f'file://{directory}/bucket'], shards=2)
        load_twice(t, [s])
        write_expected(f'{t.options.release}/load-single.jsonl', stored.contents(s))
        archived(Cluster.of(s))
        s.kill()
        pack(f'{t.options.release}/load-single', s.dir, 'weft-data')
        pack(f'{t.options.release}/load-single-archive', directory, 'bucket')


@suite.test
def load_into_a_cluster(t):
    for topology in history.LOAD_TOPOLOGIES:
        with Cluster(t, 3, UNUSED_ADDRESS + ['--shards', 2, '--topology', topology]) as members:
            load_twice(t, list(members.nodes.values()))
            pack_killed(f'{t.options.release}/load-{topology}', members)
        t.stop_all()


@suite.test
def interrupted_loads(t):
    name = f'{t.options.release}/interrupted'
    s = t.start(DURABLE, shards=2)
    play(s, history.BEFORE_LOAD)
    loads.load_a_part(s.conn())
    s.kill()
    pack(name, s.dir, 'weft-data')
    with Cluster(t, 2, DURABLE + UNUSED_ADDRESS + QUICK + ['--shards', 2]) as members:
        play(members.nodes[1], history.BEFORE_LOAD)
        loads.load_a_part(members.nodes[1].conn())
        for node, s in members.nodes.items():
            with s.suspended():
                pack(f'{name}-{node}', s.dir, 'weft-data')
        for s in members.nodes.values():
            s.kill()


@suite.test
def following(t):
    """Because of the password, which is not stored, a server that opens these files does not dial the old address."""
    s, primary = t.start(DURABLE, shards=2), masters.Puppet()
    with s.conn() as c:
        stored.follow(c, primary, 'AUTH', 'default', 'secret')
        offset = loads.status(c)['offset'] + primary.say(*history.FOLLOWED)
        wait_for(lambda: loads.status(c)['durable_offset'], offset)
    write_expected(f'{t.options.release}/following.jsonl', stored.contents(s))
    write_expected(f'{t.options.release}/following.offset', [str(offset)])
    s.kill()
    pack(f'{t.options.release}/following', s.dir, 'weft-data')


@suite.test
def edited_files(t):
    with Cluster(t, 3, UNUSED_ADDRESS + SHARED, prepare=config_file(history.UNEDITED_FILE)) as members:
        play(members.nodes[2], history.BEFORE_EDIT)
        members.settle()
        pathlib.Path(members.nodes[2].config).write_text(history.EDITED_FILE)
        split(members, 3)   # so that the edit is provisional, and keeps the values that it displaces
        members.nodes[2].restart()
        wait_login(members, 'app', 'second', (1, 2))
        members.heal()
        end(members.nodes.pop(3))   # it keeps no data, and so leaves
        play(members.nodes[1], history.AFTER_EDIT)
        wait_login(members, 'app', 'revoked', ())
        pack_running(f'{t.options.release}/edited', members, stored.settings)


@suite.test
def acl_file(t):
    with Cluster(t, 2, UNUSED_ADDRESS + SHARED,
                 prepare=lambda node, s: stored.give_acl_file(s, history.ACL_FILES[1])) as members:
        stored.give_acl_file(members.nodes[2], history.ACL_FILES[2])
        play(members.nodes[2], [['ACL', 'LOAD'], ['ACL', 'SETUSER', 'app', '<revoked']])
        wait_login(members, 'app', 'second')
        wait_login(members, 'app', 'revoked', ())
        pack_running(f'{t.options.release}/acl-file', members, stored.settings)


@suite.test
def compaction(t):
    """Member 1 has every kind of remark in its WAL, and member 2 the confirmed vector in its snapshot."""
    args = DURABLE + UNUSED_ADDRESS + ['--shards', 2, '--save', '', '--cluster-backlog-size', '1mb']
    with Cluster(t, 2, args) as members, members.nodes[1].conn() as c:
        one, kept = members.nodes[1], range(12)
        c.pipeline([('SET', 'flushed', 1), ('FLUSHDB',), ('SET', 'page', 1)])
        c.pipeline([words for i in kept for words in (
            ('SET', f'long{i}', 'x' * 2000), ('HSET', f'hash{i}', 'stays', 1, 'expires', 1))])
        for _ in range(3):
            c.pipeline(history.CHURN)
            members.wait_stable()
        save(members.nodes[2])
        members.network.cut(1, 2)
        members.network.close_cut_links()
        count = c('DBSIZE')
        c('PEXPIRE', 'page', 1)
        wait_until(lambda: c('DBSIZE') < count, 30, 'the page has expired')
        c('CONFIG', 'SET', 'maxmemory', 1)
        wait_written(one, 'placeholder')
        c('CONFIG', 'SET', 'maxmemory', 0)
        c.pipeline([words for i in kept for words in (
            ('APPEND', f'long{i}', 'y'), ('HPEXPIRE', f'hash{i}', 1, 'FIELDS', 1, 'expires'))])
        # The names of these deleted keys outgrow the backlog, so that it compacts without member 2.
        c.pipeline([words for key in history.numbered('k' * 8000, 300) for words in (('SET', key, 1), ('DEL', key))])
        wait_written(one, *formats.REMARKS.values())
        pack_running(f'{t.options.release}/compacted', members)
        members.network.heal()
        members.wait_equal()
        write_expected(f'{t.options.release}/compacted-merged.jsonl', stored.contents(one))


def git(*words):
    return subprocess.run(['git', *words], cwd=servers.ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout


def names_in_source(commit):
    def read(path):
        return git('show', f'{commit}:{path}')

    found = names.documented_metrics(read('docs/reference/metrics.md'))
    for row in json.loads(read('src/config/directives.json')):
        for name in filter(None, (row['name'], row.get('alias'), row.get('valkey'))):
            variable = 'WEFT_' + name.upper().replace('-', '_')
            found |= {('file-directive ' if row['kind'] == 'file' else 'directive ') + name, 'variable ' + variable}
            if 'sensitive' in row.get('flags', ()) or name in ('user', 'rename-command'):
                found.add(f'variable {variable}_FILE')
    quoted = git('grep', '-ohE', '"(REDIS|AWS|DD|OTEL|SSL)_[A-Z0-9_]*[A-Z0-9]"', commit, '--', 'src/*.c',
                 ':!src/script')
    found |= {'foreign-variable ' + name.strip('"') for name in quoted.split()}
    for program, path, pattern in (('weft-bench', 'bench/options.c', r'\{"([\w-]+)", \w+_argument'),
                                   ('weft-sim', 'sim/main.c', r'\{"([\w-]+)", [01], 0,'),
                                   ('weft-tune', 'tools/tune/main.py', r"\('--([\w-]+)'")):
        found |= {f'{program} --{flag}' for flag in re.findall(pattern, read(path))}
    admin = read('tools/admin/main.c') + read('tools/admin/options.c')
    found |= {'weft-admin ' + word for word in re.findall(r'^    \{"([\w-]+)",', admin, re.M)}
    found |= {'weft-admin-variable ' + name for name in re.findall(r'variable\("(\w+)"\)', admin)}
    routes = re.findall(r'\{"(/[\w/]+)", HTTP_VERB_(\w+)', read('src/telemetry/web.c'))
    return found | {'route GET /'} | {f'route {method} {path}' for path, method in routes}


@suite.test
def public_names(t):
    found = names_in_source(t.options.commit)
    found |= names.flags(subprocess.check_output([t.options.server, '--help'], text=True))
    for deployment in names.DEPLOYMENTS:
        with deployment(t) as nodes:
            time.sleep(3)  # for the first samples
            found |= names.commands(nodes[0]) | names.shown(nodes)
    write_expected(f'{t.options.release}/names.txt', sorted(found))


def main():
    parser = argparse.ArgumentParser(description=suite.title)
    parser.add_argument('release', metavar='VERSION')
    parser.add_argument('commit', metavar='COMMIT')
    parser.add_argument('--server', type=os.path.abspath, help='a server that was built from that commit')
    parser.set_defaults(shards=None)
    options = parser.parse_args()
    fixtures = os.path.join(stored.HERE, options.release)
    if not re.fullmatch(r'\d+\.\d+\.\d+', options.release) or os.path.exists(fixtures):
        parser.error('VERSION must look like 1.2.3, and must not have been recorded yet')
    options.server = options.server or server_of_commit(options.commit)
    os.mkdir(fixtures)
    try:
        for step in suite.tests:
            print(step.__name__, flush=True)
            suite.run_one(step, options)
    except BaseException:
        shutil.rmtree(fixtures)
        raise


if __name__ == '__main__':
    main()
