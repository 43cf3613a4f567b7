#!/usr/bin/python3
"""The archive of a cluster with a replication factor: each member writes its share, and clusters of other sizes
restore from them.

Which empty members take part in a restore depends on when they start. So these tests check only the data."""
import glob
import os
import random
import shutil
import signal
import struct
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from archives import (archived, contents, field, flip, lose_all, member, moment, new_bucket, new_cluster,  # noqa: E402
                      refuses, says, settle, shipped_by, spawn)
from cluster import Cluster, Writers, at_once, end, number  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from mock_store import MockStore  # noqa: E402
from placement import local_keys, set_factor  # noqa: E402

KEYS = 600
ROUNDS = int(os.environ.get('WEFT_SHARES_ROUNDS', '1'))
SEED = int(os.environ.get('WEFT_SHARES_SEED', '1'))
# Offsets in a manifest; the last two are of its first image.
IMAGE_COUNT_AT, LEFT_AT, NEEDED_AT = 16 + 144, 16 + 152 + 24, 16 + 152 + 80

suite = Suite('archive with a replication factor')


def start_two_restorers(t, bucket, *args, uploads=(1, 2)):
    """They have no seeds, and only those in `uploads` can upload a snapshot.

    If one comes too late to take part, both begin again with a longer lease."""
    for lease_ms in 400, 2000, 10000:
        nodes = [member(t, node, *bucket.args, '--cluster-replication-factor', 1, '--archive-lease', '%dms' % lease_ms,
                        *args, start=False) for node in (1, 2)]
        generation = int(bucket.objects('manifest')[-1][-15:]) + 1
        for node in {1, 2} - set(uploads):
            share = os.path.join(bucket.path, 'shares', '%015d-%02d' % (generation, node))
            os.makedirs(share)
            os.symlink('nowhere', share + '/data')
        at_once(spawn, nodes)
        wait_until(lambda: all(b'Done loading' in s.log() for s in nodes), 90, 'both have loaded')
        if all(b'is restored by nodes 1, 2' in s.log() for s in nodes):
            return nodes
        for s in nodes:
            s.kill()
    raise AssertionError('the two never restore together')


def meet(one, two):
    wait_until(lambda: one.conn().call('CLUSTER', 'MEET', '127.0.0.1', two.port, two.cluster_port)[0] == '+', 60,
               'it has loaded, and takes the command')
    members = Cluster.of(one, two)
    members.settle()
    return members


def fill(cluster, prefix=''):
    with cluster.nodes[min(cluster.nodes)].conn() as c:
        replies = c.pipeline([words for i in range(KEYS // 3) for words in (
            ('SET', '%ss%d' % (prefix, i), i, 'EX', 10000), ('INCRBY', '%sn%d' % (prefix, i), i),
            ('RPUSH', '%sl%d' % (prefix, i), 'a', i))])
    equal([reply for reply in replies if reply[0] == '-'], [])


def restored_alone(bucket, *args):
    s = bucket.node('--archive-read-only', 'yes', *args)
    data = contents(s)
    s.stop()
    return data


def shares(bucket, node):
    """The directories of the node's shares, the oldest first."""
    return sorted(glob.glob(os.path.join(bucket.path, 'shares', '*-%02d' % node)))


def read_manifest(path, form, offset):
    with open(path, 'rb') as f:
        return struct.unpack_from(form, f.read(), offset)[0]


@suite.test
def smaller_and_larger_clusters_restore_what_no_node_held(t):
    bucket = new_bucket(t)
    with new_cluster(t, bucket, 4, 2) as cluster:
        cluster.settle(copies=2)
        fill(cluster)
        data = settle(cluster, 2)
        true(all(local_keys(cluster, node) < KEYS for node in cluster.nodes), 'no node has all keys')
        status, said = bucket.verify()
        true(status == 0 and 'about %d keys' % KEYS in said, said)
        lose_all(cluster)
    equal(restored_alone(bucket), data)
    for size, factor in (3, 1), (5, 2):
        with new_cluster(t, bucket, size, factor) as cluster:
            equal(settle(cluster, factor), data, '%d nodes' % size)
            fill(cluster, 'of %d:' % size)
            fill(cluster)
            data = settle(cluster, factor)
            lose_all(cluster)
    equal((data[b'n7'][1], len(data)), (b'21', 3 * KEYS))
    equal(restored_alone(bucket), data)
    equal(bucket.verify()[0], 0)


@suite.test
def no_restorer_serves_before_it_is_linked_with_the_others(t):
    bucket = new_bucket(t)
    with new_cluster(t, bucket, 3, 1) as cluster:
        cluster.settle(copies=1)
        fill(cluster)
        data = settle(cluster, 1)
        lose_all(cluster)
    one, two = start_two_restorers(t, bucket)
    says(one, b'Node 2: It restores another part of the archive')
    one.kill()
    before = len(one.log())
    spawn(one)
    wait_until(lambda: b'Node 2: It restores another part' in one.log()[before:], 60, 'it waits after a restart, too')
    true(one.conn().call('GET', 'n1')[1].startswith(b'LOADING'), 'it does not serve its part alone')
    equal(settle(meet(one, two), 1), data)
    wait_until(lambda: 'restorers' not in os.listdir(one.dir + '/weft-data'), 60, 'no later start waits')


@suite.test
def empty_nodes_of_another_cluster_leave_a_live_archive_alone(t):
    bucket = new_bucket(t)
    one = member(t, 1, *bucket.args, '--cluster-replication-factor', 1)
    cluster = Cluster.of(one)
    fill(cluster)
    archived(cluster)
    stranger = spawn(member(t, 1, *bucket.args, '--archive-lease', '8s', start=False))
    wait_until(lambda: stranger.info('cluster')['cluster_troubles'] != '0', 60, 'it says that it waits')
    true(stranger.conn().call('FLUSHALL')[1].startswith(b'LOADING'), 'it does not serve')
    fill(cluster, 'later:')
    data = settle(cluster, 1)
    equal(restored_alone(bucket), data)


@suite.test
def a_forgotten_node_does_not_undo_later_deletions(t):
    bucket = new_bucket(t)
    with new_cluster(t, bucket, 2, 1) as cluster:
        cluster.settle(copies=1)
        fill(cluster)
        data = settle(cluster, 1)
        before = [moment(s) for s in cluster.nodes.values()][-1]
        cluster.lose(2)
        wait_until(lambda: 'link=down' in cluster.info(1)['peer2'], 60, 'node 1 has noticed')
        cluster.call(1, 'CLUSTER', 'FORGET', 2)
        cluster.settle(copies=1)
        cluster.call(1, 'FLUSHALL')
        archived(cluster)
        wait_until(lambda: read_manifest(bucket.objects('manifest')[-1], '<Q', LEFT_AT) == 0b100, 60,
                   'the archive knows that it has left')
        lose_all(cluster)
    equal(restored_alone(bucket), {})
    equal(restored_alone(bucket, '--restore-at', before), data)
    shutil.rmtree(shares(bucket, 2)[-1])
    refuses(bucket.node('--archive-read-only', 'yes', '--restore-at', before, start=False), 'node 2 was deleted')


@suite.test
def a_restorer_that_has_uploaded_nothing_keeps_the_old_state_in_force(t):
    bucket = new_bucket(t)
    with new_cluster(t, bucket, 2, 1) as cluster:
        cluster.settle(copies=1)
        fill(cluster)
        data = settle(cluster, 1)
        lose_all(cluster)
    one, two = start_two_restorers(t, bucket, '--archive-grace', '1s', uploads=[1])
    meet(one, two)
    two.kill()
    wait_until(lambda: 'link=down' in one.info('cluster')['peer2'], 60, 'node 1 has noticed')
    one.conn()('CLUSTER', 'FORGET', 2)
    Cluster.of(one).settle(copies=1)
    manifest = int(bucket.objects('manifest')[-1][-15:])
    wait_until(lambda: int(bucket.objects('manifest')[-1][-15:]) > manifest + 10, 60, 'node 1 goes on')
    true(b'has the shares of all members' not in one.log(), 'the restore is not complete')
    one.kill()
    equal(restored_alone(bucket), data)


@suite.test
def a_restore_joins_what_the_holders_had_not_exchanged(t):
    bucket = new_bucket(t)
    with new_cluster(t, bucket, 2, 2) as cluster:
        cluster.settle(copies=2)
        with Writers(cluster) as writers:
            writers.wait(100)
        cluster.call(1, 'MSET', 'removed', 1, 'kept', 1)
        cluster.call(1, 'SADD', 'members', 'old', 'removed')
        settle(cluster, 2)
        cluster.network.isolate(1)
        with Writers(cluster, seed=2) as more_writers:
            more_writers.wait(100)
        cluster.call(1, 'DEL', 'removed')
        cluster.call(1, 'SADD', 'members', 'of 1')
        cluster.call(2, 'SADD', 'members', 'of 2')
        cluster.call(2, 'SREM', 'members', 'removed')
        archived(cluster)
        s = bucket.node('--archive-read-only', 'yes')
        equal(s.conn()('MGET', 'removed', 'kept', 'counter'), [None, b'1', b'%d' % (writers.sum + more_writers.sum)])
        equal(set(s.conn()('SMEMBERS', 'members')), {b'old', b'of 1', b'of 2'})
        cluster.heal()
        equal(contents(s), cluster.wait_equal(), 'the members come to the same')


@suite.test
def an_empty_node_restores_the_only_copy_of_its_partitions(t):
    bucket = new_bucket(t)
    with new_cluster(t, bucket, 3, 1) as cluster:
        cluster.settle(copies=1)
        fill(cluster)
        data = settle(cluster, 1)
        cluster.lose(2)
        cluster.add(2)
        equal(settle(cluster, 1), data)
        fill(cluster)
        data = settle(cluster, 1)
        cluster.nodes[2].kill()
        cluster.nodes[2].start()
        cluster.settle()
        fill(cluster, 'later:')
        true(data.items() < settle(cluster, 1).items(), 'it has its data after a restart, and archives again')
        equal(restored_alone(bucket), cluster.wait_equal())


@suite.test
def members_that_only_seemed_dead_follow_a_restore(t):
    bucket = new_bucket(t)
    with new_cluster(t, bucket, 3, 1, first=2) as cluster:
        cluster.settle(copies=1)
        fill(cluster)
        settle(cluster, 1)
        paused = list(cluster.nodes.values())
        for s in paused:
            s.process.send_signal(signal.SIGSTOP)
        try:
            true(b'The archive is restored by node 3' in cluster.add(3, settles=False).log(),
                 'it finds the archive deserted')
        finally:
            for s in paused:
                s.process.send_signal(signal.SIGCONT)
        cluster.settle(copies=1)
        fill(cluster)
        data = settle(cluster, 1)
        wait_until(lambda: all(shares(bucket, node)[1:] for node in (1, 2)), 60, 'they write the new generation')
        archived(cluster)
        lose_all(cluster)
    equal((data[b'n7'][1], len(data)), (b'14', KEYS))
    equal(restored_alone(bucket), data)


@suite.test
def a_partition_is_dropped_only_when_another_share_has_it(t):
    bucket = new_bucket(t)
    with new_cluster(t, bucket, 2, 1) as cluster:
        cluster.settle(copies=1)
        fill(cluster)
        data = settle(cluster, 1)
        keys = local_keys(cluster, 1)
        share = shares(bucket, 2)[-1]
        with cluster.nodes[2].suspended():
            os.rename(share, share + '.away')
            open(share, 'w').close()  # node 2 cannot upload
        cluster.call(1, 'CLUSTER', 'DRAIN')
        wait_until(lambda: number(cluster, 1, 'partitions_served') == 0, 60, 'node 2 serves everything')
        manifest = int(bucket.objects('manifest')[-1][-15:])
        wait_until(lambda: int(bucket.objects('manifest')[-1][-15:]) > manifest + 10, 60, 'the cluster goes on')
        equal(local_keys(cluster, 1), keys)
        with cluster.nodes[2].suspended():
            os.remove(share)
            os.rename(share + '.away', share)
        wait_until(lambda: number(cluster, 1, 'partitions_held') == 0, 60, 'node 1 is drained')
        archived(cluster, [1])
        lose_all(cluster)
    equal(restored_alone(bucket), data)


@suite.test
def the_writer_of_a_whole_archive_can_be_drained(t):
    bucket = new_bucket(t)
    with new_cluster(t, bucket, 2, 'all', first=1) as cluster:
        fill(cluster)
        archived(cluster)
        cluster.add(2)
        cluster.call(1, 'CLUSTER', 'DRAIN')
        wait_until(lambda: number(cluster, 1, 'partitions_held') == 0, 60, 'it is drained')
        cluster.call(1, 'SET', 'later', 1)
        archived(cluster, [2])
        equal(field(cluster.nodes[1], 'state'), 'standby')
        equal(len(restored_alone(bucket)), KEYS + 1)


@suite.test
def the_archive_follows_the_factor_there_and_back(t):
    bucket = new_bucket(t, '--archive-grace', '1s')
    with new_cluster(t, bucket, 3, 'all') as cluster:
        fill(cluster)
        cluster.wait_equal()
        set_factor(cluster, 1, 1)
        cluster.settle(copies=1)
        fill(cluster, 'shared:')
        data = settle(cluster, 1)
        for s in cluster.nodes.values():
            end(s, in_order=True)
        equal(read_manifest(bucket.objects('manifest')[-1], '<I', 8), 2, 'older releases refuse this version')
        equal(restored_alone(bucket), data)
        for s in cluster.nodes.values():
            s.args += ['--archive-keep-images', '1']
        at_once(lambda node: cluster.nodes[node].start(), cluster.nodes)
        cluster.settle()
        set_factor(cluster, 1, 'all')
        cluster.settle(copies=3)
        fill(cluster, 'whole:')
        data = cluster.wait_equal()
        wait_until(lambda: not bucket.objects('members') and not glob.glob(bucket.path + '/shares/*/*/*'), 60,
                   'the shares are deleted')
        shipped_by(cluster)
        for s in cluster.nodes.values():
            s.stop()
    equal(read_manifest(bucket.objects('manifest')[-1], '<I', 8), 1)
    equal((restored_alone(bucket), len(data)), (data, 3 * KEYS))


@suite.test
def a_cluster_of_another_size_goes_back_in_time(t):
    bucket = new_bucket(t)
    with new_cluster(t, bucket, 3, 2) as cluster:
        cluster.settle(copies=2)
        fill(cluster)
        data = settle(cluster, 2)
        before = [moment(s) for s in cluster.nodes.values()][-1]
        cluster.call(1, 'FLUSHALL')
        cluster.call(1, 'SET', 'mistake', 1)
        mistaken = settle(cluster, 2)
        after = [moment(s) for s in cluster.nodes.values()][-1]
        lose_all(cluster)
    cluster = meet(*start_two_restorers(t, bucket, '--restore-at', before))
    equal(settle(cluster, 1), data)
    lose_all(cluster)
    equal(restored_alone(bucket), data, 'the share of node 3 does not bring the mistake back')
    equal(restored_alone(bucket, '--restore-at', after), mistaken)


@suite.test
def a_cluster_goes_back_to_before_it_had_a_factor(t):
    bucket = new_bucket(t)
    with new_cluster(t, bucket, 2, 'all', first=1) as cluster:
        fill(cluster)
        data = settle(cluster, 1)
        before = moment(cluster.nodes[1])
        fill(cluster)
        archived(cluster)
        cluster.add(2)
        set_factor(cluster, 1, 1)
        cluster.settle(copies=1)
        fill(cluster, 'later:')
        settle(cluster, 1)
        lose_all(cluster)
    with new_cluster(t, bucket, 2, 1, '--restore-at', before, first=1) as cluster:
        cluster.add(2, '--archive-lease', '8s')  # no pause of node 1 may look as if the archive were deserted
        equal(settle(cluster, 1), data)
        lose_all(cluster)
    equal(restored_alone(bucket), data)


@suite.test
def shares_work_in_an_s3_bucket(t):
    with MockStore() as store:
        args = ['--archive-url', store.url, '--archive-interval', '50ms', '--archive-lease', '400ms',
                '--cluster-replication-factor', 1]
        one = member(t, 1, *args, env=store.env)
        cluster = Cluster.of(one, member(t, 2, *args, seeds=[one], env=store.env))
        cluster.settle(copies=1)
        fill(cluster)
        data = contents(one)
        archived(cluster)
        lose_all(cluster)
        other = member(t, 9, *args, env=store.env)
        wait_until(lambda: other.info('cluster')['cluster_partitions_served'] == '256' and
                   other.conn().call('DBSIZE')[0] == ':', 60, 'it serves')
        equal(contents(other), data)
        other.kill()


@suite.test
def shares_count_even_if_no_manifest_has_called_them_complete(t):
    bucket = new_bucket(t)
    with new_cluster(t, bucket, 1, 1) as cluster:
        fill(cluster)
        data = settle(cluster, 1)
        lose_all(cluster)
    for path in bucket.objects('manifest'):
        if read_manifest(path, '<H', IMAGE_COUNT_AT):
            os.remove(path)
    equal(restored_alone(bucket), data)
    s = bucket.node()
    s.conn()('SET', 'alone', 1)
    s.stop()
    equal(len(restored_alone(bucket)), KEYS + 1, 'a standalone node goes on with the archive')


@suite.test
def a_member_without_an_archive_is_named(t):
    bucket = new_bucket(t, '--archive-grace', '1s')
    one = member(t, 1, *bucket.args, '--cluster-replication-factor', 1)
    archived(Cluster.of(one))
    member(t, 2, seeds=[one])
    says(one, b'The archive has no snapshot of the share of node 2')
    wait_until(lambda: one.info('cluster')['cluster_partitions_held'] != '256', 60, 'it hands partitions over')
    archived(Cluster.of(one))
    one.kill()
    true(b'No share in the archive has' in bucket.node('--archive-read-only', 'yes').log(), 'a restore warns, too')


@suite.test
def damage_and_old_disks_are_named(t):
    bucket = new_bucket(t)
    with new_cluster(t, bucket, 2, 1) as cluster:
        cluster.settle(copies=1)
        fill(cluster)
        settle(cluster, 1)
        old = t.start(args=[*bucket.args, '--cluster-node-id', 0], start=False)
        cluster.nodes[2].copy_data(old.dir)
        fill(cluster)
        data = settle(cluster, 1)
        keys_of_1 = local_keys(cluster, 1)
        wait_until(lambda: read_manifest(bucket.objects('manifest')[-1], '<Q', NEEDED_AT) == 0b110, 60,
                   'the archive needs both shares')
        cluster.lose(2)
        stale = cluster.add(2, start=False)
        shutil.copytree(os.path.join(old.dir, 'weft-data'), os.path.join(stale.dir, 'weft-data'))
        stale.start()
        wait_until(lambda: field(stale, 'state') == 'fenced', 60, 'the old disk does not replace its share')
        true('the share of node 2 was last written' in field(stale, 'last_error'), field(stale, 'last_error'))
        lose_all(cluster)
    refuses(old, 'all members of a cluster with a replication factor')
    equal(restored_alone(bucket), data)
    share = shares(bucket, 2)[-1]
    for path in glob.glob(share + '/data/*'):
        flip(path)
    refuses(bucket.node('--archive-read-only', 'yes', start=False), 'the share of node 2: shares/')
    equal(bucket.verify()[0], 1)
    shutil.rmtree(share)
    refuses(bucket.node('--archive-read-only', 'yes', start=False), 'the share of node 2 was deleted')
    equal(len(restored_alone(bucket, '--repair', 'yes')), keys_of_1)


def disturb(cluster, rng):
    """Something that moves partitions, or interrupts a share. It does not wait for the result."""
    node = rng.choice(sorted(cluster.nodes))
    kind = rng.choice(('add', 'drain', 'factor', 'restart', 'replace'))
    if kind == 'add' and len(cluster.links) not in cluster.nodes:
        cluster.add(len(cluster.links), settles=False)
    elif kind == 'drain':
        cluster.nodes[node].conn().call('CLUSTER', 'DRAIN')
    elif kind == 'factor':
        cluster.nodes[node].conn().call('CONFIG', 'SET', 'cluster-replication-factor', rng.choice((1, 2, 3, 'all')))
    elif kind == 'restart':
        cluster.nodes[node].kill()
        cluster.nodes[node].start()
    elif kind == 'replace':
        cluster.lose(node)
        cluster.add(node, settles=False)
    return '%s %d' % (kind, node)


@suite.test
def nothing_archived_is_lost_with_a_cluster_in_the_middle_of_moves(t):
    rng, bucket, data = random.Random(SEED), new_bucket(t), {}
    for round_ in range(ROUNDS):
        size = rng.randint(2, 4)
        factor = rng.randint(1, min(2, size))
        with new_cluster(t, bucket, size + 1, factor, first=size) as cluster:
            cluster.settle(copies=factor)
            equal(cluster.wait_equal(), data, 'round %d' % round_)
            fill(cluster)
            fill(cluster, '%d:' % (round_ % 3))
            data = settle(cluster, factor)
            story = []
            for _ in range(rng.randint(2, 4)):
                story.append(disturb(cluster, rng))
                time.sleep(rng.random() * 0.6)
            lose_all(cluster)
        print('    %d nodes, factor %d: %s' % (size, factor, ', '.join(story)), flush=True)
        equal(restored_alone(bucket), data, 'after round %d' % round_)


if __name__ == '__main__':
    suite.main()
