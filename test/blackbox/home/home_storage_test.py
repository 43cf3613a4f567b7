#!/usr/bin/python3
"""Home keys in the WAL, snapshots, exports, archives and Redis replicas (src/persist/wal/home_*.h)."""
import os
import random
import subprocess
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [os.path.join(HERE, '..', '..', 'support'), os.path.join(HERE, '..', '..', 'released')]
from archives import archived, field, lose_all, member, moment, new_bucket, says, shipped, shipped_by  # noqa: E402
from cluster import Cluster, Writers  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
import history  # noqa: E402
from homes import ALWAYS, homed, insist, others, start_again, wait_home  # noqa: E402
from queries import play  # noqa: E402
from random_writes import random_write  # noqa: E402
from record import save  # noqa: E402
import server as servers  # noqa: E402
from stored import contents  # noqa: E402

suite = Suite('storage of home keys')

SOME = 'h* l* x* S*'


def write_at_random(server, seed):
    rng = random.Random(seed)
    with server.conn() as c:
        for database in 3, 0:
            c('SELECT', database)
            c.pipeline([random_write(rng) for _ in range(400)])
        c('RPUSH', 'h:large', *range(3000))


def kill_and_start(cluster):
    for s in cluster.nodes.values():
        s.kill()
    start_again(*cluster.nodes.values())
    return cluster.nodes[cluster.settle()]


def wait_contents(server, wanted):
    insist(server, 'EXISTS', 'h:')
    wait_until(lambda: server.conn()('DBSIZE') >= sum(line.startswith('[0,') for line in wanted), 60, 'all keys show')
    equal(contents(server), wanted)


def alone_on_copy(t, server, *args, **how):
    alone = t.start(['--cluster-node-id', 0, *args], start=False, **how)
    server.copy_data(alone.dir, without=('pid',))
    return alone


@suite.test
def every_type_survives_the_death_of_all_members(t):
    with homed(t, 3, *ALWAYS, keys='*') as cluster:
        play(cluster.nodes[1], history.CREATE)
        for s in cluster.nodes.values():
            save(s)
        play(cluster.nodes[2], history.CHANGE)
        wanted = contents(cluster.nodes[wait_home(cluster)])
        true(len(wanted) > 20, wanted)
        for _ in range(2):
            wait_contents(kill_and_start(cluster), wanted)


@suite.test
def a_snapshot_follows_writes_and_a_restart_needs_no_copy(t):
    with homed(t, 3, '--appendonly', 'yes', keys='*') as cluster:
        home = wait_home(cluster)
        node = others(cluster, home)[0]
        cluster.nodes[home].conn().pipeline([('SADD', 'h:set%d' % i, *range(i, i + 700)) for i in range(100)])
        with Writers(cluster, 1) as writers:
            writers.wait(50)
            for s in cluster.nodes.values():
                save(s)
            writers.wait(50)
        wanted = contents(cluster.nodes[home])
        cluster.wait_equal()
        cluster.restart(node)
        equal(cluster.info(node)['cluster_home_copies_taken'], '0')
        for s in cluster.nodes.values():
            s.conn()('WAITAOF', 1, 0, 0)
            equal(contents(alone_on_copy(t, s, shards=3).start()), wanted)


@suite.test
def a_copy_replaces_what_the_disk_had(t):
    with homed(t, 3, *ALWAYS, '--cluster-backlog-size', '1mb') as cluster:
        home = wait_home(cluster)
        late = cluster.nodes[others(cluster, home)[0]]
        c = cluster.nodes[home].conn()
        c('MSET', 'h:gone', 1, 'h:kept', 2)
        cluster.wait_equal()
        save(late)
        late.kill()
        c('DEL', 'h:gone')
        c.pipeline([('SET', 'h:ballast', 'x' * 100000)] * 10 + [('DEL', 'h:ballast')])
        start_again(late)
        # With a whole log it may vote before its copy has arrived.
        wait_until(lambda: late.info()['cluster_home_copies_taken'] == '1', 60, 'it has taken one copy')
        cluster.wait_equal()
        late.conn()('KEYS', '*')  # its reply waits for the disk
        equal(alone_on_copy(t, late).start().conn()('KEYS', '*'), [b'h:kept'])


@suite.test
def patterns_from_config_set_are_stored(t):
    with Cluster(t, 1, [*ALWAYS, '--cluster-start-wait-ms', 100]) as cluster:
        s = cluster.nodes[1]
        s.conn()('RPUSH', 'h:list', 1, 2)
        s.conn()('CONFIG', 'SET', 'cluster-home-keys', 'h:*')
        wait_until(lambda: (s.info()['cluster_home_keys'], s.info()['cluster_home_keys_moving']) == ('h:*', '0'), 60,
                   'the change is complete')
        equal(insist(s, 'RPUSH', 'h:list', 3), 3)
        kill_and_start(cluster)
        equal(s.info()['cluster_home_keys'], 'h:*')
        equal(insist(s, 'LRANGE', 'h:list', 0, -1), [b'1', b'2', b'3'])


@suite.test
def a_standalone_server_and_rdb_files_get_them_as_ordinary_keys(t):
    with homed(t, 1, *ALWAYS, '--save-rdb', 'yes', keys=SOME) as cluster:
        s = cluster.nodes[1]
        write_at_random(s, 1)
        saved = contents(s)
        save(s)
        wait_until(lambda: os.path.exists(s.dir + '/weft-data/weft.rdb'), 60, 'the RDB file is written')
        wait_until(lambda: contents(t.start(['--import', s.dir + '/weft-data/weft.rdb'])) == saved, 60, 'it has all')
        write_at_random(s, 2)
        wanted = contents(s)

        alone = alone_on_copy(t, s, *ALWAYS, shards=3).start()
        equal(contents(alone), wanted)
        alone.conn()('SET', 'added', 1)
        alone.restart().conn()('DEL', 'added')
        equal(contents(alone), wanted)

        for flags in [], s.args:
            copy = alone_on_copy(t, s)
            subprocess.run([s.binary, *flags, '--dir', copy.dir, '--export', 'out.rdb'], cwd=copy.dir, check=True,
                           capture_output=True, timeout=servers.PATIENCE_S)
            equal(contents(t.start(['--import', copy.dir + '/out.rdb'])), wanted)


@suite.test
def a_replica_of_any_member_gets_them(t):
    with homed(t, 3, keys=SOME) as cluster:
        home = wait_home(cluster)
        write_at_random(cluster.nodes[home], 1)
        replicas = [t.start(['--replicaof', '127.0.0.1', cluster.nodes[node].port], awaits_data=False)
                    for node in (home, others(cluster, home)[0])]
        for seed in 2, 3:
            write_at_random(cluster.nodes[home], seed)
            cluster.wait_equal()
            for replica in replicas:
                wait_until(lambda: replica.info()['master_link_status'] == 'up', 60, 'it has synced')
                wait_until(lambda: contents(replica) == contents(cluster.nodes[home]), 60, 'it has the same')


@suite.test
def the_last_member_goes_on_once_the_others_are_forgotten(t):
    with homed(t, 3, *ALWAYS) as cluster:
        last = others(cluster, wait_home(cluster))[0]
        s = cluster.nodes[last]
        insist(s, 'RPUSH', 'h:jobs', 1, 2)
        cluster.wait_equal()
        gone = others(cluster, last)
        for node in gone:
            cluster.nodes.pop(node).kill()
        wait_until(lambda: s.info()['cluster_home'] == '0', 60, 'it has no home')
        for node in gone:
            wait_until(lambda: s.conn().call('CLUSTER', 'FORGET', node)[0] == '+', 60, 'it is forgotten')
        equal(cluster.settle(), last)
        equal(insist(s, 'LRANGE', 'h:jobs', 0, -1), [b'1', b'2'])


def restore_into(t, bucket, nodes, wanted, *args):
    def renumbered(node):
        return ['--cluster-node-id', nodes[node - 1]]

    flags = [*bucket.args, '--cluster-start-wait-ms', 500, '--cluster-home-keys', SOME, *args]
    with Cluster(t, len(nodes), flags, each=renumbered) as cluster:
        voters = ','.join(map(str, nodes))
        cluster.settle()
        equal({s.info()['cluster_home_voters'] for s in cluster.nodes.values()}, {voters})
        for s in cluster.nodes.values():
            wait_contents(s, wanted)
            true(b'invalid message' not in s.log(), s.log_tail())
        insist(cluster.nodes[1], 'RPUSH', 'h:large', 'more')
        wanted = contents(cluster.nodes[1])
        (archived if args else shipped_by)(cluster)
        lose_all(cluster)
    return wanted


@suite.test
def an_archive_is_restored_onto_the_same_and_other_members(t):
    bucket = new_bucket(t)
    with homed(t, 3, *bucket.args, keys=SOME) as cluster:
        write_at_random(cluster.nodes[1], 1)
        cluster.wait_equal()
        wanted = contents(cluster.nodes[1])
        shipped_by(cluster)
        lose_all(cluster)
    status, said = bucket.verify()
    true(status == 0 and ': %d keys' % len(wanted) in said, said)
    for nodes in (1, 2, 3), (1,), (7, 8):
        wanted = restore_into(t, bucket, nodes, wanted)


@suite.test
def a_restore_drops_the_patterns_only_if_it_is_told_to(t):
    bucket = new_bucket(t)
    with homed(t, 2, *bucket.args) as cluster:
        insist(cluster.nodes[1], 'SET', 'h:lock', 1)
        shipped_by(cluster)
        lose_all(cluster)
    for args, patterns in ((), 'h:*'), (('--cluster-home-keys', ''), ''):
        with Cluster(t, 2, [*bucket.args, '--cluster-start-wait-ms', 500, *args]) as cluster:
            insist(cluster.nodes[1], 'SET', 'h:probe', 1)
            cluster.settle(patterns=patterns)
            equal([insist(s, 'GET', 'h:lock') for s in cluster.nodes.values()], [b'1'] * 2)
            shipped_by(cluster)
            lose_all(cluster)


@suite.test
def shares_are_restored_onto_other_members(t):
    bucket = new_bucket(t)
    factor = ('--cluster-replication-factor', 1)
    with homed(t, 3, *bucket.args, *factor, keys=SOME) as cluster:
        cluster.settle(copies=1)
        late = others(cluster, wait_home(cluster))[0]
        cluster.nodes[1].conn()('SET', 'h:deleted', 1)
        write_at_random(cluster.nodes[1], 1)
        wanted = [line for line in contents(cluster.nodes[1]) if 'h:deleted' not in line]
        archived(cluster)
        cluster.nodes.pop(late).kill()
        equal(insist(cluster.nodes[wait_home(cluster)], 'DEL', 'h:deleted'), 1)
        archived(cluster)
        lose_all(cluster)
    equal(contents(bucket.node('--archive-read-only', 'yes')), wanted)
    restore_into(t, bucket, (late, 9), wanted, *factor)


@suite.test
def a_share_with_a_copy_in_its_wal_is_restored(t):
    bucket = new_bucket(t)
    factor = ('--cluster-replication-factor', 1)
    with homed(t, 3, *bucket.args, *factor, '--cluster-backlog-size', '1mb', keys=SOME) as cluster:
        cluster.settle(copies=1)
        home = cluster.nodes[wait_home(cluster)]
        late = cluster.nodes[others(cluster, wait_home(cluster))[0]]
        insist(home, 'SET', 'h:deleted', 1)
        archived(cluster)
        late.kill()
        insist(home, 'DEL', 'h:deleted')
        for n in range(200):
            insist(home, 'SET', 'h:%d' % n, 'x' * 10000)
        start_again(late)
        wait_until(lambda: late.info()['cluster_home_copies_taken'] == '1', 60, 'it has taken a copy')
        wanted = contents(home)
        wait_contents(late, wanted)
        archived(cluster)
        lose_all(cluster)
    restore_into(t, bucket, (1, 2, 3), wanted, *factor)


@suite.test
def an_earlier_time_is_restored(t):
    bucket = new_bucket(t)
    s = member(t, 1, *bucket.args, '--cluster-home-keys', '*')
    insist(s, 'SET', 'job', 'early')
    shipped(s)
    at = moment(s)
    insist(s, 'SET', 'job', 'late')
    s.stop()
    restored = member(t, 2, *bucket.args, '--restore-at', at)
    equal(insist(restored, 'GET', 'job'), b'early')
    equal(restored.info()['cluster_home_keys'], '*', 'a missing line removes no patterns')


@suite.test
def a_member_with_older_home_keys_leaves_the_archive_alone(t):
    bucket = new_bucket(t)
    flags = (*bucket.args, '--cluster-home-keys', '*')
    first = member(t, 1, *flags)
    second, old = (member(t, 2, *flags, seeds=[first], start=start) for start in (True, False))
    wait_until(lambda: second.info()['cluster_home_voters'] == '1,2', 60, 'both vote')
    second.conn()('WAITAOF', 1, 0, 0)
    second.copy_data(old.dir)
    insist(first, 'SET', 'job', 1)
    second.stop()
    wait_until(lambda: field(first, 'state') == 'shipping', 60, 'the first is the writer')
    shipped(first)
    first.stop()
    old.args += ['--cluster-start-wait-ms', '100']      # its seed is down
    says(old.start(), b'OLDER DATA')
    equal(bucket.node('--archive-read-only', 'yes').conn()('GET', 'job'), b'1')


if __name__ == '__main__':
    suite.main()
