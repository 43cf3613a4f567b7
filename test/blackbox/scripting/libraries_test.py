#!/usr/bin/python3
"""Function libraries in the WAL, snapshots, RDB files and the archive, in Redis's replication and between the members
of a cluster; and the scripts that members share."""
import os
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from archives import lose_all, moment, new_bucket, new_cluster, settle, shipped  # noqa: E402
from as_replica import catch_up, follow  # noqa: E402
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
import masters  # noqa: E402
from placement import key_on, placed  # noqa: E402
from queries import call, fails, wait_info  # noqa: E402
from samples import code, load  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('libraries')


def codes(server):
    return sorted(library[7].decode() for library in call(server, 'FUNCTION', 'LIST', 'WITHCODE'))


def expect(server, **values):
    equal(codes(server), sorted(code(name, value) for name, value in values.items()))


def differing(nodes, **values):
    """The libraries of the nodes that do not have just these."""
    wanted = sorted(code(name, value) for name, value in values.items())
    return [got for got in map(codes, nodes) if got != wanted]


def crash(server):
    server.kill()
    return server.start()


def time_of(node):
    return [int(part) for part in call(node, 'TIME')]


def redis_from(t, path):
    real = t.start(binary=servers.find_reference(), start=False)
    shutil.copy(path, os.path.join(real.dir, 'dump.rdb'))
    return real.start()


@suite.test
def the_wal_and_snapshots_have_every_change(t):
    s = t.start(['--appendonly', 'yes', '--appendfsync', 'always'])
    load(s, a=1, b=1, c=1)
    dump = call(s, 'FUNCTION', 'DUMP')
    call(s, 'SAVE')
    load(s, a=2, d=1)
    call(s, 'FUNCTION', 'DELETE', 'b')
    call(s, 'FLUSHALL')
    expect(crash(s), a=2, c=1, d=1)
    equal(call(s, 'FCALL', 'a', 0), 2)
    call(s, 'SAVE')
    expect(crash(s), a=2, c=1, d=1)
    call(s, 'FUNCTION', 'RESTORE', dump, 'FLUSH')
    expect(crash(s), a=1, b=1, c=1)
    large = code('large', 1, padding=3 << 20)
    s.conn().pipeline([('MULTI',), ('FUNCTION', 'FLUSH'), ('INFO',), ('FUNCTION', 'LOAD', large), ('EXEC',)])
    true(codes(crash(s)) == [large], 'only the large library is left')


@suite.test
def a_change_counts_for_save_rules_and_is_in_the_rdb_backup(t):
    s = t.start(['--save', '3600 1', '--save-rdb', 'yes'])
    load(s, a=1, b=1)
    call(s, 'FUNCTION', 'DELETE', 'b')
    wait_info(s, rdb_changes_since_last_save=3)
    call(s, 'SAVE')
    path = os.path.join(s.dir, 'weft-data', 'weft.rdb')
    wait_until(lambda: os.path.exists(path), 60, 'the RDB file is written')
    expect(redis_from(t, path), a=1)
    load(s, c=1)
    expect(s.restart(), a=1, c=1)


@suite.test
def an_append_only_file_of_redis_is_imported(t):
    real = masters.real(t, 'redis8', '--appendonly', 'yes', '--appendfsync', 'always')
    load(real, a=1, b=1)
    call(real, 'BGREWRITEAOF')
    wait_info(real, aof_rewrite_in_progress=0, aof_rewrite_scheduled=0)
    load(real, a=2, c=1)
    call(real, 'FUNCTION', 'DELETE', 'b')
    s = t.start(['--appendonly', 'yes'], start=False)
    shutil.copytree(os.path.join(real.dir, 'appendonlydir'), os.path.join(s.dir, 'appendonlydir'))
    expect(s.start(), a=2, c=1)


@suite.test
def the_functions_file_of_0_1_0_is_loaded_and_stays_overruled(t):
    s = t.start(['--appendonly', 'yes', '--appendfsync', 'always'])
    call(s, 'SET', 'k', 'v')
    s.kill()
    path = os.path.join(s.dir, 'weft-data', 'functions')
    texts = [code(name, 1).encode() for name in 'abc'] + [b'#!other name=d\n' + b'?' * 64]
    items = b''.join(b'\xf5\x40' + bytes([len(text)]) + text for text in texts)
    with open(path, 'wb') as f:
        f.write(items[:-1])
    ended = subprocess.run(s.command(), cwd=s.dir, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60)
    true(ended.returncode == 1 and b'weft-data/functions: the file is damaged' in ended.stdout, ended.stdout)
    with open(path, 'wb') as f:
        f.write(items)
    equal(codes(s.start()), sorted(text.decode() for text in texts))
    load(s, a=2)
    call(s, 'FUNCTION', 'DELETE', 'b')
    call(s, 'SAVE')
    equal(codes(crash(s)), [code('a', 2), code('c', 1), texts[-1].decode()])


@suite.test
def redis_replication_carries_them_both_ways(t):
    primary, node = masters.real(t, 'redis8'), t.start(['--appendonly', 'yes'])
    load(primary, a=1, b=1)
    load(node, a=9, own=1)
    follow(node, primary)
    catch_up(primary, node)
    load(primary, c=1)
    call(primary, 'FUNCTION', 'DELETE', 'b')
    catch_up(primary, node)
    expect(node, a=1, c=1)
    wait_info(node, master_functions_left_out=0)
    with node.conn() as c:
        c('REPLICAOF', 'NO', 'ONE')
        equal(c('WAITAOF', 1, 0, 0), [1, 0])
    expect(crash(node), a=1, c=1)

    load(primary, stale=1)
    follow(primary, node)
    catch_up(node, primary)
    expect(primary, a=1, c=1)
    load(node, a=2, d=1)
    call(node, 'FUNCTION', 'DELETE', 'c')
    catch_up(node, primary)
    expect(primary, a=2, d=1)
    swapped, other = [code('a', 3, 'd'), code('d', 3, 'a')], t.start()
    for text in swapped:
        call(other, 'FUNCTION', 'LOAD', text)
    call(node, 'FUNCTION', 'RESTORE', call(other, 'FUNCTION', 'DUMP'), 'REPLACE')
    catch_up(node, primary)
    equal(codes(primary), swapped)
    call(node, 'FUNCTION', 'FLUSH')
    catch_up(node, primary)
    expect(primary)
    true(b'CRITICAL' not in primary.log(), primary.log_tail())


@suite.test
def the_archive_restores_them_also_for_an_earlier_time(t):
    bucket = new_bucket(t)
    s = bucket.node()
    load(s, a=1, b=1)
    call(s, 'SAVE')
    load(s, c=1)
    shipped(s)
    earlier = moment(s)
    load(s, a=2)
    call(s, 'FUNCTION', 'DELETE', 'b')
    shipped(s)
    s.kill()
    expect(bucket.node('--archive-read-only', 'yes'), a=2, c=1)
    expect(bucket.node('--archive-read-only', 'yes', '--restore-at', earlier), a=1, b=1, c=1)


@suite.test
def the_shares_of_an_archive_restore_them(t):
    bucket = new_bucket(t)
    with new_cluster(t, bucket, 2, 1) as cluster:
        call(cluster.nodes[1], 'SET', 'k', 'v')
        load(cluster.nodes[1], a=1, b=1)
        wait_for(lambda: differing(cluster.nodes.values(), a=1, b=1), [])
        for node in cluster.nodes.values():
            call(node, 'SAVE')
        load(cluster.nodes[2], c=1)
        call(cluster.nodes[2], 'FUNCTION', 'DELETE', 'b')
        settle(cluster, 1)
        lose_all(cluster)
    expect(bucket.node('--archive-read-only', 'yes'), a=1, c=1)


@suite.test
def members_converge_after_a_split_and_a_restart(t):
    with Cluster(t, 3, ['--appendonly', 'yes', '--appendfsync', 'always'], first=2) as cluster:
        one, two = cluster.nodes.values()
        replica = masters.real(t, 'redis8', '--replicaof', '127.0.0.1', two.port)
        load(one, both=1, deleted=1, revived=1)
        wait_for(lambda: differing([two, replica], both=1, deleted=1, revived=1), [])
        cluster.network.isolate(2)
        load(two, unseen=1)
        wait_for(lambda: time_of(one), lambda now, then=time_of(two): now > then)
        call(one, 'FUNCTION', 'FLUSH')
        load(one, both=2, first=1)
        wait_for(lambda: time_of(two), lambda now, then=time_of(one): now > then)
        load(two, both=3, revived=2)
        crash(one)
        cluster.network.heal()
        result = dict(both=3, first=1, revived=2, unseen=1)
        wait_for(lambda: differing([one, two, replica], **result), [])
        three = cluster.add(3)
        wait_for(lambda: differing([three], **result), [])
        for node in cluster.nodes.values():
            node.kill()
        alone = t.start(['--cluster-node-id', 0], start=False)
        shutil.copytree(os.path.join(three.dir, 'weft-data'), os.path.join(alone.dir, 'weft-data'))
        expect(alone.start(), **result)


@suite.test
def a_forwarded_call_finds_the_library_that_was_just_loaded(t):
    with placed(t, 2, 1) as cluster, cluster.nodes[1].conn() as c:
        key = key_on(cluster, 2)
        for value in range(100):
            replies = c.pipeline([('FUNCTION', 'LOAD', 'REPLACE', code('f', value)), ('FCALL', 'f', 1, key)])
            equal(replies[1], (':', value))


@suite.test
def members_share_loaded_scripts(t):
    with Cluster(t, 2) as cluster:
        one, two = cluster.nodes.values()
        names = [call(one, 'SCRIPT', 'LOAD', text) for text in ('return 7', "#!lua flags=no-writes\nreturn 8")]
        many = [name for _, name in one.conn().pipeline([('SCRIPT', 'LOAD', 'return %d --%s' % (i, 'x' * 20000))
                                                         for i in range(400)])]
        for _ in 'as they are loaded', 'after a restart':
            wait_until(lambda: all(call(two, 'SCRIPT', 'EXISTS', *names, *many)), 60, 'the scripts have arrived')
            equal([call(two, 'EVALSHA', name, 0) for name in names], [7, 8])
            two.restart()
            cluster.settle()
        wait_until(lambda: all(call(two, 'SCRIPT', 'EXISTS', *many)), 60, 'the scripts have arrived')
        call(two, 'SCRIPT', 'FLUSH')
        later = call(two, 'SCRIPT', 'LOAD', 'return 9')
        wait_until(lambda: call(one, 'SCRIPT', 'EXISTS', later, *names) == [1, 0, 0], 60, 'the flush has arrived')
        fails(two.conn().call('EVALSHA', names[0], 0), 'NOSCRIPT')


if __name__ == '__main__':
    suite.main()
