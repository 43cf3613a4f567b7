#!/usr/bin/python3
"""An archive whose cluster's members differ: old disks, empty ones, writes that only the archive has, and restores
to a point in time. archive_test.py has the usual life of a cluster's archive."""
import os
import re
import shutil
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [os.path.join(HERE, '..', '..', 'support'), os.path.join(HERE, '..', '..', 'released')]
from archives import (HASTY, PATIENT, Bucket, field, member, moment, refuses, says, shipped, shipped_by,  # noqa: E402
                      writer_of)
from cluster import Cluster, at_once  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from mock_store import MockStore  # noqa: E402
from queries import fails  # noqa: E402
import stored  # noqa: E402

suite = Suite('archive in a cluster')
LEASE = ('--archive-lease', '300ms')


def call(s, *words):
    with s.conn() as c:
        wait_until(lambda: c.call('DBSIZE')[0] == ':', 60, 'it serves')
        return c(*words)


def items(s):
    return sorted(call(s, 'LRANGE', 'list', 0, -1))


def archived_items(bucket, *args):
    s = bucket.node('--archive-read-only', 'yes', *args)
    got = items(s)
    s.stop()
    return got


def with_old_disk(t, bucket):
    """A member that has not started. Its disk has `first`, and the archive has `second`, too."""
    s, old = (member(t, 1, *bucket.args, start=start) for start in (True, False))
    call(s, 'RPUSH', 'list', 'first')
    shipped(s)
    s.copy_data(old.dir)
    call(s, 'RPUSH', 'list', 'second')
    shipped(s)
    s.stop()
    return old


@suite.test
def an_old_disk_leaves_the_archive_alone_until_it_has_merged_it(t):
    bucket = Bucket(t, *LEASE)
    old = with_old_disk(t, bucket)
    before = bucket.contents()
    old.start()
    call(old, 'RPUSH', 'list', 'third')
    says(old, b'OLDER DATA')
    wait_until(lambda: field(old, 'state') == 'fenced', 60, 'INFO says so, too')
    equal(bucket.contents(), before)
    true('writes of node 1' in field(old, 'last_error'), field(old, 'last_error'))
    empty = member(t, 2, *bucket.args, seeds=[old])
    wait_until(lambda: items(old) == items(empty) == [b'first', b'second', b'third'], 60, 'they merge')
    empty.stop()
    call(old, 'RPUSH', 'list', 'z')
    shipped(old)
    equal(archived_items(bucket), [b'first', b'second', b'third', b'z'])


@suite.test
def an_old_disk_takes_over_when_it_is_told_to(t):
    bucket = Bucket(t, *LEASE)
    old = with_old_disk(t, bucket)
    old.args += ['--archive-take-over', 'yes']
    old.start()
    shipped(old)
    equal(archived_items(bucket), [b'first'])
    time = re.search(rb'Taking over the archive without.*`--restore-at (\S+)`', old.log()).group(1)
    equal(archived_items(bucket, '--restore-at', time.decode()), [b'first', b'second'])


@suite.test
def a_member_that_was_cut_off_does_not_replace_what_the_others_wrote(t):
    bucket = Bucket(t, *LEASE)
    with Cluster(t, 3, args=[*bucket.args, *PATIENT]) as cluster:
        shipped_by(cluster)
        alone = cluster.nodes.pop(3)
        cluster.network.isolate(3)
        wait_until(lambda: str(alone.info('cluster')).count('link=up') == 0, 60, 'it is cut off')
        wait_until(lambda: field(alone, 'state') == 'standby', 60, 'another member writes')
        call(cluster.nodes[1], 'RPUSH', 'list', 'first')
        cluster.wait_equal()
        shipped_by(cluster)
        for s in cluster.nodes.values():
            s.kill()
        says(alone, b'OLDER DATA')
        equal(archived_items(bucket), [b'first'])


@suite.test
def survivors_take_over_and_say_what_only_the_dead_writer_had(t):
    bucket = Bucket(t, '--archive-lease', '1500ms')
    with Cluster(t, 2, args=[*bucket.args, *PATIENT]) as cluster:
        first = writer_of(cluster)
        writer, survivor = cluster.nodes[first], cluster.nodes[3 - first]
        call(writer, 'RPUSH', 'list', 'first')
        cluster.wait_equal()
        shipped(writer)
        number = int(field(writer, 'manifest'))
        wait_until(lambda: int(field(survivor, 'manifest')) >= number, 60, 'the other member looks at the archive')
        cluster.network.isolate(first)
        call(writer, 'RPUSH', 'list', 'second')
        shipped(writer)
        writer.kill()
        call(survivor, 'RPUSH', 'list', 'third')
        shipped(survivor)
        equal(archived_items(bucket), [b'first', b'third'])
        time = re.search(rb'without some writes of node %d .*`--restore-at (\S+)`' % first, survivor.log()).group(1)
        equal(archived_items(bucket, '--restore-at', time.decode()), [b'first', b'second'])
        cluster.network.heal()
        writer.start()
        cluster.wait_equal()
        shipped_by(cluster)
        equal(archived_items(bucket), [b'first', b'second', b'third'])


def increment(cluster, node, amount):
    cluster.call(node, 'INCRBY', 'counter', amount)
    cluster.call(node, 'JSON.NUMINCRBY', 'document', '$[0]', amount)


def totals(s):
    return [call(s, 'GET', 'counter'), call(s, 'JSON.GET', 'document')]


def lose_all_but_the_last(t, bucket, size):
    """Nodes 1 and `size` have each added 1, which the archive has, and 10, which only the last node's disk has."""
    cluster = Cluster(t, size, args=PATIENT, each=lambda node: bucket.args if node == 1 else ())
    cluster.call(1, 'JSON.SET', 'document', '$', '[0]')
    for amount in 1, 10:
        cluster.wait_stable()
        increment(cluster, 1, amount)
        increment(cluster, size, amount)
        cluster.call(size, 'INCRBY', 'deleted', amount)
        cluster.wait_stable()
        if amount == 1:
            shipped(cluster.nodes[1])
            cluster.nodes[1].stop(keeps_dir=True)
            shutil.copytree(bucket.path, bucket.path + '.old')
            cluster.nodes[1].start()
            cluster.settle()
    survivor = cluster.nodes.pop(size)
    survivor.stop(keeps_dir=True)
    for node in range(1, size):
        cluster.lose(node)
    shutil.rmtree(bucket.path)
    os.rename(bucket.path + '.old', bucket.path)
    return cluster, survivor


def restore_two_of_three(cluster):
    """Leaves a deletion that node 3 has not seen."""
    for node in 1, 2:
        cluster.add(node, *HASTY, settles=False)
        cluster.settle()
    wait_until(lambda: cluster.repairs(2), 60, 'node 2 has the restored data')
    equal(call(cluster.nodes[2], 'DEL', 'deleted'), 1)
    for node, s in cluster.nodes.items():
        says(s, b'Node 3: It was a member before the restore')
        equal(cluster.info(node)['cluster_horizon_held_by'], '3')


@suite.test
def a_restored_cluster_keeps_counters_exact_for_an_absent_member(t):
    cluster, survivor = lose_all_but_the_last(t, Bucket(t, *LEASE), 3)
    with cluster:
        restore_two_of_three(cluster)
        increment(cluster, 1, 100)
        cluster.nodes[3] = survivor.start()
        cluster.settle()
        cluster.wait_stable()
        for s in cluster.nodes.values():
            equal([*totals(s), call(s, 'GET', 'deleted')], [b'122', b'[122]', b'10'])


@suite.test
def a_restored_cluster_can_forget_an_absent_member(t):
    cluster, _ = lose_all_but_the_last(t, Bucket(t, *LEASE), 3)
    with cluster:
        restore_two_of_three(cluster)
        true(cluster.info(2)['cluster_unsettled_keys'] != '0', 'the deletion waits for node 3')
        cluster.call(1, 'CLUSTER', 'FORGET', 3)
        cluster.wait_stable()
        cluster.restart()
        cluster.wait_stable()
        cluster.add(3)
        cluster.wait_stable()
        equal(totals(cluster.nodes[3]), [b'2', b'[2]'])


@suite.test
def a_restored_node_without_other_seeds_replaces_no_increment(t):
    cluster, survivor = lose_all_but_the_last(t, Bucket(t, *LEASE), 2)
    with cluster:
        cluster.first = [1]
        cluster.add(1, *HASTY)
        says(cluster.nodes[1], b'Node 2: It was a member before the restore')
        increment(cluster, 1, 100)
        cluster.nodes[2] = survivor.start()
        cluster.settle()
        cluster.wait_stable()
        equal([totals(s) for s in cluster.nodes.values()], [[b'122', b'[122]']] * 2)


@suite.test
def a_restored_node_without_other_seeds_keeps_a_deletion_for_a_member_that_dials_late(t):
    cluster, survivor = lose_all_but_the_last(t, Bucket(t, *LEASE), 2)
    with cluster:
        cluster.first = [1]
        s = cluster.add(1, *HASTY)
        equal(call(s, 'DEL', 'deleted'), 1)
        says(s, b'Node 2: It was a member before the restore, so compaction waits for it')
        cluster.nodes[2] = survivor.start()
        cluster.settle()
        cluster.wait_stable()
        equal([call(s, 'GET', 'deleted') for s in cluster.nodes.values()], [b'10'] * 2)


@suite.test
def a_restored_cluster_waits_for_the_members_that_were_not_forgotten(t):
    """Node 2 has never written, so only the archive names it. The data names node 3, which was forgotten."""
    bucket = Bucket(t, *LEASE)
    with Cluster(t, 3, args=PATIENT, each=lambda node: bucket.args if node == 1 else ()) as cluster:
        cluster.call(3, 'INCR', 'counter')
        cluster.wait_stable()
        cluster.lose(3)
        cluster.call(1, 'CLUSTER', 'FORGET', 3)
        cluster.wait_stable()
        shipped(cluster.nodes[1])
        cluster.nodes[1].stop(keeps_dir=True)
        cluster.lose(2)
        cluster.first = [1]
        for _ in range(2):      # the second time from what the restored node has archived
            cluster.lose(1)
            s = cluster.add(1, *HASTY)
            says(s, b'Node 2: It was a member before the restore')
            true(b'Node 3: It was a member' not in s.log(), s.log_tail())
            call(s, 'INCR', 'counter')
            shipped(s)
        cluster.restart()
        wait_until(lambda: cluster.info(1)['cluster_horizon_held_by'] == '2', 60, 'it still waits for node 2')
        equal(call(cluster.add(2), 'DEL', 'counter'), 1)    # it has no archive, and must not wait for node 3 either
        cluster.wait_stable()


@suite.test
def a_cluster_goes_back_in_time_and_newer_data_stays_out(t):
    bucket = Bucket(t, *LEASE)
    with Cluster(t, 3, args=[*bucket.args, *PATIENT]) as cluster:
        call(cluster.nodes[1], 'RPUSH', 'list', 'first')
        cluster.wait_equal()
        shipped_by(cluster)
        time = moment(cluster.nodes[writer_of(cluster)])
        call(cluster.nodes[1], 'RPUSH', 'list', 'mistake')
        cluster.wait_equal()
        shipped_by(cluster)
        kept = cluster.nodes[3]
        kept.args += map(str, HASTY)
        kept.awaits_data = False
        for node in 1, 2, 3:
            cluster.lose(node)
        at_once(lambda node: cluster.add(node, *HASTY, '--restore-at', time, settles=False), (1, 2))
        cluster.settle()
        shipped_by(cluster)

        def stays_out():
            kept.start()
            says(kept, b"and this node's data would undo that")
            says(cluster.nodes[1], b'Node 3 is not linked')
            equal([items(s) for s in cluster.nodes.values()], [[b'first'], [b'first']])
            wait_until(lambda: int(kept.info()['uptime_in_seconds']) > 2, 60, 'its start wait has passed')
            fails(kept.conn().call('DBSIZE'), 'LOADING')
        stays_out()
        for s in cluster.nodes.values():
            s.stop()
        says(kept, b"this member's data is not from that restore")
        equal(archived_items(bucket), [b'first'])
        wait_for(lambda: kept.conn().call('DBSIZE'), (':', 1), 'it serves its own data once it is alone')
        equal(items(kept), [b'first', b'mistake'])
        kept.kill()
        os.truncate(kept.log_path, 0)
        for node in 1, 2:   # the timeline outlives the loss of all disks
            cluster.nodes.pop(node)
        at_once(lambda node: cluster.add(node, *HASTY, settles=False), (1, 2))
        cluster.settle()
        stays_out()
        kept.kill()
        cluster.add(3)
        equal(items(cluster.nodes[3]), [b'first'])


@suite.test
def restore_at_is_refused_beside_a_running_cluster(t):
    bucket = Bucket(t, '--archive-lease', '3s')
    s = member(t, 1, *LEASE, '--archive-url', 'file://' + bucket.path, '--archive-interval', '30ms')
    call(s, 'RPUSH', 'list', 'first')
    shipped(s)
    refuses(member(t, 2, *bucket.args, '--restore-at', moment(s), seeds=[s], start=False), 'would undo restore-at')


@suite.test
def an_empty_member_without_the_archive_joins_a_restored_cluster_for_good(t):
    bucket = Bucket(t, *LEASE)
    s = member(t, 1, *bucket.args)
    call(s, 'RPUSH', 'list', 'first')
    shipped(s)
    time = moment(s)
    s.stop()
    restored = member(t, 1, *bucket.args, '--restore-at', time)
    call(restored, 'DBSIZE')
    joined = member(t, 2, seeds=[restored])
    wait_until(lambda: items(joined) == [b'first'], 60, 'it has the data')
    joined.kill()
    call(restored, 'RPUSH', 'list', 'second')
    joined.start()
    wait_until(lambda: items(joined) == [b'first', b'second'], 60, 'it links again')
    equal(items(restored.restart()), [b'first', b'second'], 'restore-at acts once')
    true(b'not linked' not in joined.log() + restored.log(), 'nobody was refused')


@suite.test
def a_member_far_from_the_bucket_starts_beside_a_busy_writer(t):
    with MockStore() as near, MockStore() as far:
        far.objects, far.lock, far.delay_s = near.objects, near.lock, 0.15
        args = '--archive-interval', '10ms', *LEASE
        writer = member(t, 1, '--archive-url', near.url, *args, env=near.env)
        call(writer, 'RPUSH', 'list', 'first')
        shipped(writer)
        late = member(t, 2, '--archive-url', far.url, *args, seeds=[writer], env=far.env, start=False)
        late.launch()
        with writer.conn() as c:
            wait_until(lambda: c('INCR', 'busy') and b'Not restoring' in late.log(), 60, 'it has found the writer')
        wait_until(lambda: items(late) == [b'first'], 60, 'it has the data')


@suite.test
def a_cluster_restores_an_archive_of_the_first_release(t):
    bucket = Bucket(t, *LEASE)
    stored.unpack('0.1.0/cluster-archive', os.path.dirname(bucket.path))
    with Cluster(t, 2, args=[*bucket.args, '--durable']) as cluster:
        for s in cluster.nodes.values():
            stored.assert_holds(s, '0.1.0/cluster-archive')
        shipped_by(cluster)
        for node in 1, 2:
            cluster.lose(node)
        # these restore what the first two have archived
        at_once(lambda node: cluster.add(node, settles=False), (1, 2))
        cluster.settle()
        for s in cluster.nodes.values():
            stored.assert_holds(s, '0.1.0/cluster-archive')


if __name__ == '__main__':
    suite.main()
