#!/usr/bin/python3
"""The archive, in a folder (file://): machines that are lost, two writers, a bucket that is away, objects that are
damaged, going back in time, what is deleted, clusters.

WEFT_KILLS=100: so many machines are lost under load (default 4), and the slow tests run, too: `make archive`."""
import glob
import os
import random
import resource
import shutil
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from archives import (LONG_LEASE, SHORT_LEASE, TAKE_OVER, Bucket, digest, draws, field, flip, member,  # noqa: E402
                      moment, refuses, says, shipped, shipped_by, spawn, stops_unarchived, write, writer_of,
                      writers_of)
from cluster import Cluster, Writers, at_once  # noqa: E402
from harness import Suite, equal, reference, true, wait_until  # noqa: E402
from resp import ConnectionClosed  # noqa: E402
from samples import fill_all_types  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('archive')
KILLS = int(os.environ.get('WEFT_KILLS', '4'))
slow = suite.test if KILLS > 4 else lambda function: None
SMALL = ('--archive-object-size', '16kb')


def segments(s):
    return glob.glob(os.path.join(s.dir, 'weft-data', '*.log'))


def save(s):
    with s.conn() as c:
        wait_until(lambda: c.call('SAVE')[0] == '+', 10, 'it saves')


# ---- shipping and restoring

@suite.test
def another_machine_has_everything(t):
    bucket = Bucket(t, *SMALL)
    s = bucket.node('--durable')
    fill_all_types(s.conn(), 500)
    for shards in (1, 4):
        write(s)
        want = shipped(s)
        s.kill()
        s = bucket.node(shards=shards)
        equal(digest(s), want, 'with %d shards' % shards)
    shipped(s)
    equal(field(s, 'images'), '1', 'who has restored goes on with the same log')
    status, said = bucket.verify()
    true(status == 0 and 'can be restored' in said, said)


@suite.test
def a_polite_stop_ships_the_rest(t):
    """... of data that was there before the archive, too; and a restart goes on where that was."""
    bucket = Bucket(t, '--archive-interval', '1h', '--archive-grace', '2h', *LONG_LEASE)
    s = t.start(args=['--save', '3600 1'])
    write(s)
    s.args += bucket.args
    for _ in range(2):
        s.restart()
        write(s)
    want = digest(s)
    s.stop()
    equal(bucket.digest(), want)
    equal(len(bucket.objects('data')), 1, 'one image')


@suite.test
def a_snapshot_of_redis_is_loaded_only_beside_an_empty_archive(t):
    bucket = Bucket(t)
    source = t.start(args=['--save-rdb', 'yes'])
    write(source)
    save(source)
    want = digest(source)
    for _ in range(2):
        s = bucket.node(start=False)
        shutil.copy(os.path.join(source.dir, 'weft-data', 'weft.rdb'), os.path.join(s.dir, 'dump.rdb'))
        equal(digest(s.start()), want)
        write(s)
        want = shipped(s)
        s.kill()


@suite.spread_test
def machines_are_lost_under_load(t):
    """What comes back is a state in which the node was, and not older than INFO has said. Sometimes the disk stays."""
    bucket = Bucket(t, *SMALL, '--archive-image-after', '100kb', '--archive-keep-images', 2, '--archive-grace', '400ms')
    s, rng = bucket.node('--appendonly', 'yes', '--appendfsync', 'always'), random.Random(1)
    for kill in range(KILLS):
        answered = [(0, int(s.conn()('GET', 'count') or 0))]

        def work(c, values=random.Random(kill)):
            try:
                while True:
                    n = answered[-1][1] + 1
                    c.pipeline([('MULTI',), ('SET', 'count', n), ('SET', 'v%d' % (n % 50), values.randbytes(2000)),
                                ('INCR', 'twin'), ('EXEC',)])
                    answered.append((time.time() * 1000, n))
            except (OSError, ConnectionClosed):
                pass
        worker = threading.Thread(target=work, args=(s.conn(),))
        worker.start()
        shipped(s)
        enough = len(answered) + rng.randrange(500)
        wait_until(lambda: len(answered) >= enough, 60, 'it answers', 0.005)
        newest_ms = int(field(s, 'newest_time_ms'))
        s.kill()
        worker.join()
        keeps_disk = kill % 3 == 1
        s = s.start() if keeps_disk else bucket.node('--appendonly', 'yes', '--appendfsync', 'always')
        count, twin = (int(x or 0) for x in s.conn()('MGET', 'count', 'twin'))
        least = max(n for at_ms, n in answered if at_ms < newest_ms or keeps_disk)
        true(count == twin and least <= count <= answered[-1][1] + 1, (kill, count, twin, least, answered[-1]))
    s.stop()
    equal(bucket.verify()[0], 0)


@suite.test
def one_request_an_interval_and_none_without_changes(t):
    s = Bucket(t, *LONG_LEASE).node()
    shipped(s)
    before, began = int(field(s, 'puts')), time.monotonic()
    for _ in range(100):
        write(s, 10)
        time.sleep(0.003)
    shipped(s)
    puts = int(field(s, 'puts'))
    true(0 < puts - before <= (time.monotonic() - began) / 0.03 + 1, puts - before)
    for _ in range(3):
        shipped(s)
    equal(int(field(s, 'puts')), puts)
    equal(field(s, 'store_fences'), 'yes')
    true('archive' in s.conn().call('CONFIG', 'SET', 'archive-url', '')[1].decode(), 'it cannot be changed')


# ---- who may write

@suite.test
def an_idle_writer_renews_its_lease_three_times_in_each(t):
    s = Bucket(t).node()
    shipped(s)
    began, before = time.monotonic(), s.info('archive')
    wait_until(lambda: int(field(s, 'puts')) > int(before['archive_puts']) + 5, 60, 'it renews')
    after = s.info('archive')
    true(int(after['archive_puts']) - int(before['archive_puts']) <= (time.monotonic() - began) / 0.1 + 1, after)
    equal([after[name] for name in ('archive_gets', 'archive_lists')],
          [before[name] for name in ('archive_gets', 'archive_lists')])


@suite.test
def a_live_writer_keeps_its_archive_and_a_stopped_one_releases_it(t):
    """The others have a shorter lease, and go by the writer's."""
    bucket = Bucket(t, '--durable')
    live, copy = bucket.node('--archive-lease', '3s'), bucket.node(start=False)
    write(live)
    shipped(live)
    live.copy_data(copy.dir, without=['pid'])
    copy.start().conn()('FLUSHALL')
    refuses(bucket.node(start=False), 'another server is writing it')
    says(copy, b'STOPPED ARCHIVING: another server is writing it')
    write(live)
    want = shipped(live)
    live.stop()
    stops_unarchived(copy)
    heir = bucket.node()
    equal(digest(heir), want)
    true(b'Waiting up to' not in heir.log(), heir.log_tail())


@suite.test
def the_copy_of_a_members_directory_stands_by(t):
    bucket = Bucket(t, '--archive-lease', '3s')
    live, copy = (member(t, 1, *bucket.args, start=start) for start in (True, False))
    write(live)
    shipped(live)
    live.copy_data(copy.dir, without=['pid'])
    number = int(field(live, 'manifest'))
    copy.start()
    wait_until(lambda: int(field(copy, 'manifest')) > number + 2, 60, 'the copy sees the lease renewed')
    equal((field(live, 'state'), field(copy, 'state'), field(copy, 'puts')), ('shipping', 'standby', '0'))
    copy.kill()


@suite.test
def a_take_over_acts_once(t):
    bucket = Bucket(t)
    first = bucket.node()
    shipped(first)
    first.stop(keeps_dir=True)
    for _ in range(2):
        second = bucket.node()
        write(second)
        want = shipped(second)
        second.stop()
        if TAKE_OVER[0] not in first.args:
            first.args += TAKE_OVER
            equal(shipped(first.start()), bucket.digest())
            first.stop(keeps_dir=True)
    refuses(first, 'Ignoring `archive-take-over`')
    equal(bucket.digest(), want)


@suite.test
def a_take_over_fences_the_writer(t):
    bucket = Bucket(t)
    first = bucket.node()
    write(first)
    want = shipped(first)
    equal(bucket.digest(), want, 'who only reads fences nobody')
    write(first)
    want = shipped(first)
    second = bucket.node(*TAKE_OVER)
    equal(digest(second), want)
    write(first)
    wait_until(lambda: b'THIS NODE HAS STOPPED ARCHIVING' in first.log(), 10, 'the first one says so')
    equal(field(first, 'state'), 'fenced')
    write(first)
    write(second)
    want, own = shipped(second), digest(first)
    equal(bucket.digest(), want)
    stops_unarchived(first)
    refuses(first, 'by another node')
    equal(bucket.digest(), want)
    first.args += ['--archive-take-over', 'yes']
    equal(shipped(first.start()), own)
    equal(bucket.digest(), own)
    second.kill()


@suite.test
def other_data_and_stale_data_do_not_start(t):
    bucket = Bucket(t, *LONG_LEASE)
    s, stale, clone = bucket.node('--durable'), bucket.node(start=False), t.start(['--durable'], start=False)
    write(s)
    shipped(s)
    for copy in stale, clone:
        s.copy_data(copy.dir, without=['pid'])
    write(s)
    shipped(s)
    other = t.start(args=['--durable'])
    write(other)
    save(other)
    other.kill()
    other.args += bucket.args
    twin = bucket.node('--dir', s.dir, start=False)
    before = bucket.contents()
    refuses(stale, 'with newer data than this node has')
    clone.start()       # without the archive, and its log gets longer than that
    for _ in range(20):
        write(clone, 5)
        moment(clone)
    clone.kill()
    clone.args = s.args
    refuses(clone, 'with newer data than this node has')
    refuses(other, 'by another node')
    refuses(twin, 'Cannot use the data directory')
    equal(bucket.contents(), before)
    s.kill()
    shutil.rmtree(os.path.join(bucket.path, 'manifest'))
    refuses(bucket.node(start=False), 'the archive has data objects but no manifest')


# ---- a bucket that is away

@suite.test
def without_its_bucket_an_empty_node_waits(t):
    bucket = Bucket(t)
    s = bucket.node()
    write(s)
    want = digest(s)
    s.stop()
    bucket.leave()
    s, stopped = spawn(bucket.node(start=False)), spawn(bucket.node(start=False))
    wait_until(lambda: field(s, 'last_error'), 10, 'it tells why')
    true(s.conn().call('SET', 'a', 1)[1].startswith(b'LOADING'), 'it does not serve')
    equal((s.info()['loading'], s.info()['loading_loaded_perc'], field(s, 'state')), ('1', '0.00', 'looking'))
    stopped.stop()
    bucket.come_back()
    wait_until(lambda: s.info()['loading'] == '0', 20, 'it has restored')
    equal(digest(s), want)


@suite.test
def without_its_bucket_a_node_with_data_serves(t):
    """The log waits on the disk, also over a restart, and no moment is lost."""
    bucket = Bucket(t, *SMALL)
    s = bucket.node('--durable')
    shipped(s)
    bucket.leave()
    write(s)
    middle, at = digest(s), moment(s)
    for _ in range(3):
        write(s)
        save(s)
    s.kill()
    write(s.start())
    wait_until(lambda: len(segments(s)) == 5, 10, 'all segments are kept')
    wait_until(lambda: int(field(s, 'backlog_bytes')) > 0 and int(field(s, 'lag_bytes')) > 200000, 10, 'INFO tells')
    wait_until(lambda: float(field(s, 'lag_seconds')) > 1, 10, 'and for how long')
    bucket.come_back()
    equal(shipped(s), bucket.digest())
    equal(bucket.digest('--restore-at', at), middle)
    wait_until(lambda: len(segments(s)) <= 2, 10, 'the log lets go')


def unmount(bucket):
    bucket.leave()
    os.mkdir(bucket.path)


def mount(bucket):
    os.rmdir(bucket.path)       # fails if anything was written to the mount point
    bucket.come_back()


@suite.test
def a_start_before_the_mount_waits_for_the_archive(t):
    for make in (lambda: bucket.node('--durable')), (lambda: member(t, 1, *SHORT_LEASE, *bucket.args)):
        bucket = Bucket(t)
        s = make()
        shipped(s)
        s.stop(keeps_dir=True)
        unmount(bucket)
        write(s.start())
        wait_until(lambda: b'Archiving has stopped' in s.conn()('DOCTOR'), 60, 'DOCTOR reports it')
        true('The archive is empty' in field(s, 'last_error'), field(s, 'last_error'))
        mount(bucket)
        equal(shipped(s), bucket.digest())


@suite.test
def a_new_archive_needs_another_url_or_a_take_over(t):
    bucket, other = Bucket(t), Bucket(t)
    s = bucket.node()
    write(s)
    shipped(s)
    s.args = [*SHORT_LEASE, *other.args]
    equal(shipped(s.restart()), other.digest())
    s.stop(keeps_dir=True)
    unmount(other)
    says(s.start(), b'The archive is empty, though')
    stops_unarchived(s)
    s.args += TAKE_OVER
    equal(shipped(s.start()), other.digest())


@suite.test
def nothing_is_written_to_another_volume_at_the_same_path(t):
    bucket, other = Bucket(t), Bucket(t)
    for each in other, bucket:
        s = each.node()
        shipped(s)
        if each is other:
            s.stop()
    before = other.contents()
    for volume in None, other.path:
        with s.suspended():
            unmount(bucket)
            if volume:
                os.rename(volume, bucket.path)
        write(s)
        written_ms, failures = time.time() * 1000, int(field(s, 'failed_requests'))
        wait_until(lambda: int(field(s, 'failed_requests')) > failures + 2, 60, 'requests fail')
        true('no longer there' in field(s, 'last_error'), field(s, 'last_error'))
        true(int(field(s, 'newest_time_ms')) < written_ms, 'the writes do not count as archived')
        if volume:
            os.rename(bucket.path, volume)
            os.mkdir(bucket.path)
        mount(bucket)
        equal(shipped(s), bucket.digest())
    equal((other.contents(), bucket.verify()[0]), (before, 0))


@suite.test
def a_backlog_has_a_bound(t):
    bucket = Bucket(t, '--archive-backlog-size', '100kb', '--durable')
    s = bucket.node()
    shipped(s)
    bucket.leave()
    s.conn()('SET', 'a', 1)
    wait_until(lambda: field(s, 'last_error'), 10, 'it stands still')
    write(s, 1000)
    at = moment(s)
    save(s)
    wait_until(lambda: len(segments(s)) == 1, 10, 'the log lets go')
    true(b'exceeds archive-backlog-size' in s.log(), s.log_tail())
    write(s)
    bucket.come_back()
    equal(shipped(s), bucket.digest())
    equal(bucket.verify()[0], 0)
    refuses(bucket.node('--restore-at', at, start=False), 'the archive has a gap from')


# ---- time

@suite.test
def any_moment_is_restored(t):
    bucket = Bucket(t, *SMALL, '--archive-image-after', '100kb', '--durable')
    s, history = bucket.node(), []
    while len(history) < 4 or field(s, 'images') == '1':
        shipped(s)
        write(s)
        history.append((moment(s), digest(s)))
    s.conn()('FLUSHALL')
    s.stop()
    for at, want in history[:2] + history[-1:]:
        equal(bucket.digest('--restore-at', at), want, at)
    before = bucket.contents()
    refuses(bucket.node('--restore-at', '2001-01-01T00:00:00Z', start=False), 'the earliest restorable time is')
    refuses(bucket.node('--restore-at', 'yesterday', start=False), 'restore-at must be a time such as')
    equal(bucket.contents(), before)
    # The node goes on from there, and what it has left behind stays.
    s = bucket.node('--restore-at', history[1][0])
    equal(digest(s), history[1][1])
    write(s)
    want = shipped(s)
    s.kill()
    equal(digest(s.start()), want, 'restore-at acts once')
    s.stop(keeps_dir=True)
    s.args[-1] = history[0][0]
    refuses(s, 'restore-at requires a node without data')
    s.args = bucket.args
    write(s.start())
    equal(shipped(s), bucket.digest())
    equal(bucket.digest('--restore-at', history[-1][0]), history[-1][1])
    equal(bucket.verify()[0], 0)


@suite.test
def what_is_of_no_use_goes(t):
    """By count, by age, and what a writer has left behind; nothing of others."""
    bucket = Bucket(t, *SMALL, '--archive-image-after', 0, '--archive-keep-images', 2, '--archive-grace', '200ms')
    s = bucket.node(*LONG_LEASE)
    shipped(s)
    first = min(set(bucket.objects('data')) - set(bucket.packs()))     # an image
    orphan, foreign = first[:-1] + '7', os.path.join(bucket.path, 'data', 'notes.txt')
    for path in orphan, foreign:
        shutil.copy(first, path)
    wait_until(lambda: write(s, 100) or not os.path.exists(first), 20, 'the first image goes')
    want = shipped(s)

    def is_tidy():
        data, manifests = len(bucket.objects('data')) - 1, len(bucket.objects('manifest'))
        return manifests <= 8 and data == int(field(s, 'objects')) - 1
    wait_until(is_tidy, 10, 'there is only what the manifest names')
    equal((field(s, 'images'), os.path.exists(orphan), os.path.exists(foreign)), ('2', False, True))
    equal(bucket.verify('--archive-grace', '1m')[0], 0)
    s.args += ['--archive-keep-time', '100ms']
    s.restart()
    wait_until(lambda: field(s, 'images') == '1' and is_tidy(), 10, 'only the newest image stays')
    equal(bucket.digest(), want)


@suite.test
def a_writer_that_has_slept_knows_that_it_is_fenced(t):
    """The manifest that would have told it is deleted."""
    bucket = Bucket(t, '--archive-grace', '100ms')
    first = bucket.node(*LONG_LEASE)
    shipped(first)
    taken = os.path.join(bucket.path, 'manifest', '%015d' % (int(field(first, 'manifest')) + 3))
    write(first, 10)
    first.process.send_signal(servers.signal.SIGSTOP)
    try:
        second = bucket.node(*TAKE_OVER)
        wait_until(lambda: write(second, 10) or bucket.objects('manifest')[0] > taken, 20, 'old manifests go')
    finally:
        first.process.send_signal(servers.signal.SIGCONT)
    wait_until(lambda: write(first, 10) or field(first, 'state') == 'fenced', 10, 'it is fenced')
    equal(shipped(second), bucket.digest())
    stops_unarchived(first)


# ---- damage

@suite.test
def every_damage_is_found(t):
    bucket = Bucket(t, *SMALL, '--durable', *LONG_LEASE)
    s = bucket.node()
    shipped(s)
    write(s)
    early, at = shipped(s), moment(s)
    write(s, 600)
    want = shipped(s)
    s.conn()('SET', 'last', 1)
    last = shipped(s)
    s.kill()
    image, pack, manifest = bucket.objects('data')[-1], bucket.packs()[-1], bucket.objects('manifest')[-1]
    true(image not in bucket.packs(), image)
    harms = flip, lambda path: os.truncate(path, 40), lambda path: shutil.copy(bucket.packs()[0], path), os.remove
    for path in image, pack, manifest:
        shutil.copy(path, bucket.path + '.kept')
        for harm in harms[:3] if path == manifest else harms:
            harm(path)
            status, said = bucket.verify()
            true(status == 1 and os.path.basename(path) in said, said)
            shutil.copy(bucket.path + '.kept', path)
        flip(path)
        refuses(bucket.node('--archive-read-only', 'yes', start=False), os.path.basename(path) + ' is damaged')
        if path == pack:
            equal(bucket.digest('--restore-at', at), early)
        shutil.copy(bucket.path + '.kept', path)
    equal(bucket.digest(), last)
    flip(manifest)
    refuses(bucket.node(*TAKE_OVER, start=False), '--repair yes')
    s = bucket.node(*TAKE_OVER, '--repair', 'yes')
    equal(shipped(s), want)
    equal(bucket.digest(), want)


@suite.test
def the_writer_goes_on_after_a_restore_that_has_failed(t):
    """... and the chain that a damaged manifest has cut does not pass for whole."""
    bucket = Bucket(t)
    s = bucket.node()
    shipped(s)
    write(s)
    shipped(s)
    s.conn().pipeline([('SELECT', 3), ('SET', 'a', 1)])
    shipped(s)
    s.stop(keeps_dir=True)
    refuses(bucket.node('--databases', 2, start=False), '`databases`')
    write(s.start(), 5)
    want = shipped(s)
    s.stop(keeps_dir=True)
    flip(max(bucket.objects('manifest'), key=os.path.getsize))
    refuses(bucket.node(start=False), 'is damaged')
    s.start()
    equal((shipped(s), bucket.digest()), (want, want))
    status, said = bucket.verify()
    true(status == 1 and 'the WAL is truncated' in said, said)


@suite.test
def a_damaged_disk_does_not_reach_the_bucket(t):
    bucket = Bucket(t, '--durable')
    s = bucket.node()
    shipped(s)
    bucket.leave()
    s.conn()('SET', 'a', 1)
    wait_until(lambda: field(s, 'last_error'), 10, 'it stands still')
    write(s, 1000)
    moment(s)
    flip(max(segments(s)))
    bucket.come_back()
    equal(shipped(s), bucket.digest())
    true(b'WAL segment cannot be read' in s.log(), s.log_tail())
    equal(bucket.verify()[0], 0)


@suite.test
def a_log_that_begins_anew_is_followed(t):
    """The disk was full; without `appendonly` writes go on."""
    bucket = Bucket(t)
    s = bucket.node()
    write(s, 1000)
    shipped(s)
    resource.prlimit(s.pid, resource.RLIMIT_FSIZE, (100000, -1))
    wait_until(lambda: write(s) or s.info()['aof_last_write_status'] == 'err', 10, 'the log fails')
    equal(s.conn()('SET', 'unlogged', 1), b'OK')
    wait_until(lambda: b'is paused because the WAL' in s.log(), 10, 'the archive says why it lags')
    resource.prlimit(s.pid, resource.RLIMIT_FSIZE, (-1, -1))
    equal(shipped(s), bucket.digest())
    equal(field(s, 'images'), '2')


@suite.test
def what_a_master_gives_is_archived(t):
    """Its snapshot replaces all data, and does not pass the log."""
    bucket, master = Bucket(t), t.start(binary=reference().binary, args=['--repl-diskless-sync-delay', 0])
    s = bucket.node()
    write(s)
    shipped(s)
    master.conn()('SET', 'before', 1)
    s.conn()('REPLICAOF', '127.0.0.1', master.port)
    wait_until(lambda: s.conn().call('GET', 'before')[1] == b'1', 10, 'it has the snapshot')
    master.conn()('SET', 'after', 2)
    wait_until(lambda: s.conn()('GET', 'after'), 10, 'it follows')
    equal(shipped(s), bucket.digest())


@suite.test
def a_bucket_that_was_emptied_fills_again(t):
    """A request that fails makes it look at once."""
    bucket = Bucket(t)
    s = bucket.node()
    write(s)
    shipped(s)
    bucket.leave()
    write(s)
    wait_until(lambda: field(s, 'last_error'), 10, 'a request fails')
    for path in glob.glob(bucket.path + '.away/*/*'):
        os.remove(path)
    bucket.come_back()
    wait_until(lambda: b'deleted from the bucket' in s.log(), 10, 'it notices')
    equal(shipped(s), bucket.digest())
    s.args += ['--archive-grace', '100ms']
    s.restart()
    wait_until(lambda: field(s, 'images') == '1', 10, 'the manifest names only what is there')
    s.stop()
    equal(bucket.verify()[0], 0)


@suite.test
def a_writer_leaves_another_archive_in_its_bucket_alone(t):
    """... which has begun with the same numbers."""
    bucket = Bucket(t, '--archive-grace', '200ms')
    old = bucket.node(*LONG_LEASE)
    wait_until(lambda: write(old, 5) or int(field(old, 'manifest')) > 20, 10, 'it is ahead')
    wait_until(lambda: len(bucket.objects('manifest')) == 8, 10, 'it rests')
    old.process.send_signal(servers.signal.SIGSTOP)
    try:
        for path in bucket.objects('*'):
            os.remove(path)
        new = bucket.node()
        write(new)
        want = digest(new)
        new.stop()
    finally:
        old.process.send_signal(servers.signal.SIGCONT)
    wait_until(lambda: field(old, 'state') == 'fenced', 10, 'it is fenced')
    equal(bucket.digest(), want)
    stops_unarchived(old)


def fetched_percent(s):
    """The download's part of the progress, which is at most half."""
    info = s.info()
    return 100 * int(info['archive_restored_bytes']) / max(1, int(info['loading_total_bytes']))


@suite.test
def a_restore_that_was_broken_off_is_no_data(t):
    bucket = Bucket(t, *SMALL)
    s = bucket.node()
    write(s, 1000)
    want = shipped(s)
    s.kill()
    pack = bucket.packs()[-1]
    os.rename(pack, pack + '.away')
    os.mkdir(pack)      # it cannot be read for now
    data, s = bucket.objects('data'), spawn(bucket.node(start=False))
    wait_until(lambda: 40 < fetched_percent(s) < 50, 10, 'nearly all is fetched')
    equal((field(s, 'state'), field(s, 'shipped_bytes'), bucket.objects('data')), ('restoring', '0', data))
    true(int(s.info()['loading_eta_seconds']) >= 0 and s.conn().call('GET', 'a')[1].startswith(b'LOADING'), 'it loads')
    s.kill()
    true(segments(s), 'some of it is there')
    os.rmdir(pack)
    refuses(s, 'is missing')
    os.rename(pack + '.away', pack)
    equal(digest(s.start()), want)


def check_loading_during_download(t, from_snapshot):
    """The last object is held back, and the restore then ends in each possible way."""
    bucket, rng, keys = Bucket(t, *SMALL, '--durable'), random.Random(1), 200
    s = t.start(args=['--durable']) if from_snapshot else bucket.node()
    if not from_snapshot:
        shipped(s)
    with s.conn() as c:
        for first in range(0, keys, 10):
            c.pipeline([('SET', i, rng.randbytes(4000)) for i in range(first, first + 10)] + [('WAITAOF', 1, 0, 0)])
    if from_snapshot:
        save(s)
        s.args = [*SHORT_LEASE, *bucket.args]
        s.restart()
    want = shipped(s)
    s.kill()
    last = max(set(bucket.objects('data')) - set(bucket.packs()) if from_snapshot else bucket.packs())
    kept = bucket.path + '.kept'
    os.rename(last, kept)
    shutil.copy(kept, kept + '.damaged')
    flip(kept + '.damaged')

    def point_to(target):
        os.symlink(target, kept + '.link')
        os.rename(kept + '.link', last)

    def start_and_load_most():
        point_to(bucket.path)       # a directory, so the node retries
        node = spawn(bucket.node('--save', '3600 1', start=False))
        wait_until(lambda: int(node.info().get('db0', 'keys=0').split(',')[0][len('keys='):]) > keys * 0.6 and
                   float(node.info()['loading_loaded_perc']) > 60, 60, 'most keys are in memory')
        equal(field(node, 'state'), 'restoring')
        true(node.conn().call('GET', 0)[1].startswith(b'LOADING'), 'it does not serve them')
        return node

    def has_no_data(node):
        equal(glob.glob(os.path.join(node.dir, 'weft-data', '*.image')), [])
        true(b'Ready to accept' not in node.log(), node.log_tail())

    for target, words in (kept + '.absent', ' is missing'), (kept + '.damaged', ' is damaged'):
        s = start_and_load_most()
        point_to(target)
        equal(s.process.wait(60), 1)
        true((os.path.basename(last) + words).encode() in s.log(), s.log_tail())
        has_no_data(s)
        s.kill()
    stopped = start_and_load_most()
    stopped.process.terminate()
    equal(stopped.process.wait(60), 0)
    has_no_data(stopped)
    s = start_and_load_most()
    point_to(kept)
    wait_until(lambda: s.info()['loading'] == '0', 60, 'it has restored')
    equal(digest(s), want)
    s.kill()
    equal(digest(s.start()), want, 'from its own files')
    s.kill()
    equal(digest(stopped.start()), want, 'an interrupted restore starts over')


@suite.test
def a_snapshot_is_loaded_during_its_download(t):
    check_loading_during_download(t, from_snapshot=True)


@suite.test
def a_wal_is_loaded_during_its_download(t):
    check_loading_during_download(t, from_snapshot=False)


# ---- clusters

def work(cluster):
    with Writers(cluster, draws.randrange(1000)) as writers:
        writers.wait(300)
    cluster.wait_equal()
    return writers.sum


@suite.test
def one_member_archives_and_a_cluster_is_restored(t):
    bucket = Bucket(t, '--archive-lease', '600ms', '--durable')
    with Cluster(t, 3, args=bucket.args) as cluster:
        count = work(cluster)
        first = writer_of(cluster)
        cluster.lose(first)
        count += work(cluster)
        shipped_by(cluster)
        cluster.add(first)
        equal(field(cluster.nodes[first], 'restored_bytes'), '0', 'it copies from those who live')
        count += work(cluster)
        want = cluster.wait_equal()
        equal(want[b'counter'][1], b'%d' % count)
        shipped_by(cluster)
        for node in 1, 2, 3:
            cluster.lose(node)
        at_once(lambda node: cluster.add(node, settles=False), (1, 2, 3))
        cluster.settle()
        equal(cluster.wait_equal(), want)
        count += work(cluster)
        equal(cluster.wait_equal()[b'counter'][1], b'%d' % count)
        equal(shipped_by(cluster), bucket.digest())
    equal(bucket.verify()[0], 0)


@slow
def members_that_have_their_disks_and_one_that_restores(t):
    """All end at once, and the bucket is behind; nothing counts twice, and nothing is lost."""
    bucket = Bucket(t, '--archive-lease', '300ms', '--appendonly', 'yes', '--appendfsync', 'always')
    with Cluster(t, 3, args=bucket.args) as cluster:
        count = work(cluster)
        shipped_by(cluster)
        bucket.leave()
        count += work(cluster)
        wiped = draws.choice((1, 2, 3))
        for s in cluster.nodes.values():
            s.kill()
        bucket.come_back()
        at_once(lambda node: cluster.add(node, settles=False) if node == wiped else cluster.nodes[node].start(),
                (1, 2, 3))
        cluster.settle()
        true(int(field(cluster.nodes[wiped], 'restored_bytes')) > 0, 'it has restored')
        count += work(cluster)
        equal(cluster.wait_equal()[b'counter'][1], b'%d' % count)
        equal(shipped_by(cluster), bucket.digest())


@slow
def a_member_that_is_cut_off_loses_the_lease(t):
    bucket = Bucket(t, '--archive-lease', '300ms')
    with Cluster(t, 3, args=bucket.args) as cluster:
        first = writer_of(cluster)
        cluster.network.isolate(first)
        wait_until(lambda: writers_of(cluster) not in ([], [first]), 20, 'one of the others writes')
        wait_until(lambda: first not in writers_of(cluster), 20, 'the first one knows')
        second = cluster.nodes[writer_of(cluster)]
        write(second)
        equal(shipped(second), bucket.digest())
        cluster.heal()
        cluster.wait_equal()
        second.stop()
        cluster.nodes = {node: s for node, s in cluster.nodes.items() if s is not second}
        equal(shipped_by(cluster), bucket.digest())


@suite.test
def a_member_without_data_waits_for_the_writer(t):
    bucket = Bucket(t, '--archive-lease', '5s', '--cluster-secret', 'shared', '--cluster-start-wait-ms', 100)
    first = bucket.node('--cluster-node-id', 1, '--cluster-port', servers.free_port())
    shipped(first)
    second = spawn(bucket.node('--cluster-node-id', 2, '--cluster-port', servers.free_port(), start=False))
    wait_until(lambda: b'No node with data is found' in second.log(), 20, 'it says why it waits')
    true(second.conn().call('DBSIZE')[1].startswith(b'LOADING'), 'it does not serve')


@suite.test
def a_cluster_leaves_other_data_alone(t):
    bucket = Bucket(t, '--archive-lease', '100ms')
    s = bucket.node()
    write(s)
    shipped(s)
    s.stop()
    before = bucket.contents()
    member = t.start(args=['--durable', '--cluster-node-id', 1, '--cluster-port', servers.free_port(),
                           '--cluster-secret', 'shared'])
    wait_until(lambda: member.conn().call('SET', 'a', 1)[0] == '+', 10, 'it serves')
    member.args += bucket.args
    member.restart()
    wait_until(lambda: b'data that is not from this cluster' in member.log(), 10, 'it says so')
    wait_until(lambda: field(member, 'state') == 'fenced', 10, 'INFO says so, too')
    equal(bucket.contents(), before)


if __name__ == '__main__':
    suite.main()
