#!/usr/bin/python3
"""A full cache under writes stays within 1.25 times maxmemory plus 32 MB while it archives, restores, saves an RDB
file, serves replicas, waits for a member and repairs.

WEFT_HEADROOM_MB sets maxmemory, prints the peaks, and also tries all of these at once."""
import concurrent.futures
import contextlib
import os
import random
import resource
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from archives import Bucket, digest, shipped  # noqa: E402
from cluster import Cluster, member_args  # noqa: E402
from disk import Disk  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed, local_size, wait_home  # noqa: E402
from loads import rests_in  # noqa: E402
from peaks import LIMIT_MB, check_peak, save  # noqa: E402
from placement import holders, placed  # noqa: E402

suite = Suite('headroom')
MB = 1 << 20
CACHE = ('--maxmemory', LIMIT_MB * MB, '--maxmemory-policy', 'allkeys-lru')
SAVES = ('--save-rdb', 'yes')
FROM_FILES = b'Writing weft.rdb from the data files'
DEFAULT_INTERVAL = ('--archive-interval', '1s', '--archive-lease', '10s', '--archive-take-over', 'yes')
NO_REWRITE = ('--auto-aof-rewrite-percentage', 0)
NOISE = random.Random(1).randbytes(32 * MB)
LIBRARY = "#!lua name=one\nredis.register_function('one', function() return 1 end)"
slow = suite.spread_test if 'WEFT_HEADROOM_MB' in os.environ else lambda function: None
draws = random.Random(2)


def write(server, megabytes, prefix=''):
    """New keys, with values that do not compress."""
    with server.conn(timeout=300) as c:
        for _ in range(int(megabytes * 4)):
            places = [draws.randrange(len(NOISE) - 1000) for _ in range(256)]
            replies = c.pipeline([('SET', '%s%d' % (prefix, at), NOISE[at:at + 960]) for at in places])
            equal(set(replies), {('+', b'OK')})


@contextlib.contextmanager
def under_writes(server, prefix=''):
    def run():
        for _ in range(LIMIT_MB):
            if not is_over.is_set():
                write(server, 1, prefix)

    is_over = threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        writer = pool.submit(run)
        try:
            yield
        finally:
            is_over.set()
        writer.result()


def download(server):
    path = os.path.join(server.dir, 'download.rdb')
    subprocess.run(['redis-cli', '-p', str(server.port), '--rdb', path], check=True, capture_output=True)
    return path


def check_file(t, server, path, *options):
    """It has each key once."""
    said = subprocess.run(['redis-check-rdb', path], check=True, capture_output=True, text=True).stdout
    true('] %d keys read' % server.conn()('DBSIZE') in said, said)
    copy = t.start(['--import', path, *options])
    equal(digest(copy), digest(server))
    equal(copy.conn()('FUNCTION', 'LIST'), server.conn()('FUNCTION', 'LIST'))
    copy.kill()


def follow(t, primary):
    replica = t.start(['--replicaof', '127.0.0.1', primary.port])
    wait_until(lambda: replica.info('replication')['master_link_status'] == 'up', 300, 'the full sync has ended')
    return replica


def check_replica(primary, replica):
    def has_caught_up():
        return primary.conn()('WAIT', 1, 500) == 1 and digest(primary) == digest(replica)
    wait_until(has_caught_up, 300, 'the replica has caught up', 0.5)


def stuck_replica(primary):
    """Asks for a full sync, and reads none of it."""
    c = primary.conn()
    c.send([('PSYNC', '?', -1)])
    wait_until(lambda: 'send_bulk' in str(primary.info('replication')), 300, 'the snapshot is being sent')
    return c


@suite.test
def an_archive_is_written_and_restored(t):
    bucket = Bucket(t, *DEFAULT_INTERVAL, *CACHE)
    server = bucket.node()
    write(server, 2 * LIMIT_MB)
    want = shipped(server)
    check_peak(server, 'shipping')
    true(max(bucket.contents().values()) < max(2, LIMIT_MB / 32) * MB, 'the objects follow maxmemory')
    server.kill()
    server = bucket.node('--maxmemory-policy', 'noeviction')
    equal(digest(server), want)
    check_peak(server, 'restoring')


@suite.test
def an_archive_with_large_objects_is_restored(t):
    bucket = Bucket(t, *DEFAULT_INTERVAL)
    server = bucket.node('--durable')
    write(server, 0.9 * LIMIT_MB)
    want = shipped(server)
    server.kill()
    server = bucket.node('--maxmemory', LIMIT_MB * MB)
    equal(digest(server), want)
    check_peak(server, 'restoring')


def overwrite(server, megabytes):
    """A long WAL of few keys, which does not compress."""
    with server.conn(timeout=300) as c:
        for i in range(megabytes * 10):
            at = draws.randrange(len(NOISE) - 100000)
            c('SET', 'key%d' % (i % 60), NOISE[at:at + 100000])


@suite.test
def a_small_node_restores_large_objects(t):
    bucket = Bucket(t, *DEFAULT_INTERVAL, *NO_REWRITE)
    server = bucket.node()
    overwrite(server, 60)
    want = shipped(server)
    server.kill()
    server = bucket.node('--maxmemory', '8mb')
    equal(digest(server), want)
    check_peak(server, 'restoring', limit_mb=8)


@suite.test
def maxmemory_is_set_for_a_start_from_a_long_wal(t):
    """Without syncs, the start has to write the whole segment again. A member also searches it."""
    for member in [], [*member_args(1), '--cluster-backlog-size', '1mb']:
        args = ['--appendonly', 'yes', '--appendfsync', 'no', *NO_REWRITE, *member]
        server = t.start(args)
        overwrite(server, 60)
        want = digest(server)
        server.conn()('CONFIG', 'SET', 'save', '')
        server.stop(keeps_dir=True)
        server = t.start([*args, '--maxmemory', '8mb', '--dir', server.dir])
        equal(digest(server), want)
        server.conn()('CONFIG', 'SET', 'appendfsync', 'always')
        equal(server.conn().call('SET', 'synced', 1), ('+', b'OK'))
        check_peak(server, 'a start', backlog_mb=1 if member else 0, limit_mb=8)


@suite.test
def an_rdb_file_is_saved(t):
    server = t.start([*CACHE, *SAVES])
    write(server, LIMIT_MB)
    with under_writes(server):
        save(server)
    check_peak(server, 'save-rdb')


@suite.test
def all_keys_have_one_tag(t):
    tag = '{3560}'  # of slot 0, whose partition also has the functions
    server = t.start([*CACHE, *SAVES, '--repl-timeout', 600])
    server.conn()('FUNCTION', 'LOAD', LIBRARY)
    write(server, LIMIT_MB, tag)
    with under_writes(server, tag):
        replica = follow(t, server)
    check_replica(server, replica)
    check_peak(server, 'a full sync')
    server.conn()('CONFIG', 'SET', 'maxmemory-policy', 'noeviction')
    check_file(t, server, save(server))
    check_peak(server, 'save-rdb')


@suite.test
def all_home_keys_have_one_tag(t):
    args = '--maxmemory', LIMIT_MB * MB, '--cluster-backlog-size', '4mb', *SAVES
    with homed(t, 2, *args) as cluster:
        server = cluster.nodes[wait_home(cluster)]
        write(server, 0.5, 'ordinary{tag}')
        write(server, 0.8 * LIMIT_MB, 'h:{tag}')
        check_file(t, server, download(server))
        check_file(t, server, save(server))
        check_peak(server, 'a member', backlog_mb=4)


@suite.test
def all_keys_of_a_member_have_one_tag(t):
    """Both members write during the save, so that the WAL has changes that depend on those of other keys."""
    args = '--maxmemory', LIMIT_MB * MB, '--cluster-backlog-size', '4mb', *SAVES
    count = "redis.call('INCR', KEYS[1]) redis.call('HINCRBY', KEYS[2], 'n', 1) redis.call('RPUSH', KEYS[3], 'x')"

    def change(node):
        with cluster.nodes[node].conn() as c:
            for _ in range(1000):
                if is_over.wait(0.002):
                    break
                c('EVAL', count, 3, '{tag}string', '{tag}hash', '{tag}list')

    is_over = threading.Event()
    with Cluster(t, 2, args) as cluster, concurrent.futures.ThreadPoolExecutor() as pool:
        server = cluster.nodes[1]
        write(server, 0.8 * LIMIT_MB, '{tag}')
        writers = [pool.submit(change, node) for node in (1, 2)]
        try:
            wait_until(lambda: server.conn()('LLEN', '{tag}list') > 10, 60, 'they write')
            path = save(server)
        finally:
            is_over.set()
        for writer in writers:
            writer.result()
        check_peak(server, 'save-rdb on a member', backlog_mb=4)
        with t.start(['--import', path]).conn() as c:
            equal(c('DBSIZE'), server.conn()('DBSIZE'))
            equal({int(c('GET', '{tag}string')), int(c('HGET', '{tag}hash', 'n'))}, {c('LLEN', '{tag}list')})


def fill_key(server, key, command):
    """To four fifths of maxmemory."""
    with server.conn(timeout=300) as c:
        for first in range(0, LIMIT_MB * 3000, 1000):
            replies = c.pipeline([(command[0], key, *(part.replace(b'#', b'%d' % i) for part in command[1:]),
                                   NOISE[i * 7:i * 7 + 240]) for i in range(first, first + 1000)])
            true('-' not in {kind for kind, _ in replies}, replies[-1])


@suite.test
def one_key_is_most_of_the_data(t):
    for command in ('RPUSH',), ('ZADD', b'#'), ('XADD', b'*', b'job'):
        server = t.start(['--maxmemory', LIMIT_MB * MB, *SAVES, '--repl-timeout', 600])
        fill_key(server, 'large', command)
        server.conn()('EXPIRE', 'large', 10000)
        check_file(t, server, save(server))
        check_peak(server, 'save-rdb after ' + command[0])
        check_file(t, server, download(server))
        check_peak(server, 'a full sync after ' + command[0])
        server.kill()


@suite.test
def one_document_is_most_of_the_data(t):
    server = t.start(['--maxmemory', LIMIT_MB * MB, *SAVES, '--repl-timeout', 600])
    c = server.conn(timeout=300)
    c('JSON.SET', 'large', '$', '{"log":{"lines":[]}}')
    for first in range(0, LIMIT_MB * 2800, 100):
        lines = ('"%s"' % NOISE[i * 7:i * 7 + 120].hex() for i in range(first, first + 100))
        c('JSON.ARRAPPEND', 'large', '$.log.lines', *lines)
    check_file(t, server, save(server))
    check_file(t, server, download(server))
    check_peak(server, 'a large document')


def check_large_filter(t, server, backlog_mb=0):
    """It takes nine tenths of maxmemory, and has bits in almost every block."""
    with server.conn(timeout=300) as c:
        c('BF.RESERVE', 'large', 0.01, int(0.9 * LIMIT_MB * MB * 8 / 11))
        for first in range(0, LIMIT_MB * 500, 1000):
            c('BF.MADD', 'large', *range(first, first + 1000))
        true(c('MEMORY', 'USAGE', 'large') > 0.89 * LIMIT_MB * MB, 'the blocks are allocated')
    for write_file in save, download:
        check_file(t, server, write_file(server))
        check_peak(server, 'a large filter, ' + write_file.__name__, backlog_mb)


@suite.test
def one_filter_is_most_of_the_data(t):
    check_large_filter(t, t.start(['--maxmemory', LIMIT_MB * MB, *SAVES, '--repl-timeout', 600]))


@suite.test
def one_filter_is_most_of_a_members_data(t):
    with Cluster(t, 2, ['--maxmemory', LIMIT_MB * MB, '--cluster-backlog-size', '1mb', *SAVES], first=1) as cluster:
        check_large_filter(t, cluster.nodes[1], backlog_mb=1)
        want = digest(cluster.nodes[1])
        cluster.add(2, settles=False)
        wait_until(lambda: digest(cluster.nodes[2]) == want, 300, 'the new member has the filter', 0.5)
        for server in cluster.nodes.values():
            check_peak(server, 'a repair of a large filter', backlog_mb=1)


@suite.test
def one_home_key_is_most_of_the_data(t):
    args = '--maxmemory', LIMIT_MB * MB, '--cluster-backlog-size', '4mb', *SAVES
    with homed(t, 2, *args) as cluster:
        server = cluster.nodes[wait_home(cluster)]
        fill_key(server, 'h:large', ('HSET', b'#'))
        check_file(t, server, save(server))
        check_file(t, server, download(server))
        check_peak(server, 'a large home key', backlog_mb=4)


@suite.test
def one_key_is_most_of_a_members_data(t):
    with Cluster(t, 2, ['--maxmemory', LIMIT_MB * MB, '--cluster-backlog-size', '1mb', *SAVES]) as cluster:
        server = cluster.nodes[1]
        server.conn()('FUNCTION', 'LOAD', LIBRARY)
        fill_key(server, 'large', ('HSET', b'#'))
        with concurrent.futures.ThreadPoolExecutor() as pool:
            paths = list(pool.map(lambda write_file: write_file(server), (save, download)))
        check_peak(server, 'save-rdb of a large key with dots', backlog_mb=1)
        for path in paths:
            check_file(t, server, path)
        cluster.lose(2)
        server.conn()('HSET', 'large', 'last', 1)
        want = digest(server)
        with server.conn() as c:
            c.send([('SHUTDOWN', 'SAVE')])
            equal(server.process.wait(300), 0)
        true(FROM_FILES not in server.log(), server.log())
        equal(digest(t.start(['--import', paths[0]])), want)
        server.kill()


@suite.test
def one_key_is_most_of_a_share(t):
    with placed(t, 2, 1, '--maxmemory', LIMIT_MB * MB, '--cluster-backlog-size', '1mb', *SAVES) as cluster:
        server = cluster.nodes[min(holders(cluster, 'large'))]
        fill_key(server, 'large', ('RPUSH',))
        path = save(server)
        check_peak(server, 'save-rdb of a share', backlog_mb=1)
        check_file(t, server, path, '--repair', 'yes')
        with open(path, 'rb') as f:
            true(b'weft-share' in f.read(200), 'the file is marked')


@suite.test
def a_member_without_a_temporary_file_saves_from_its_data_files(t):
    with Cluster(t, 1, ['--maxmemory', LIMIT_MB * MB, '--cluster-backlog-size', '4mb', *SAVES]) as cluster:
        server = cluster.nodes[1]
        write(server, 0.8 * LIMIT_MB, '{tag}')
        obstacle = os.path.join(server.dir, 'temp-%.16s.rdb' % server.info()['run_id'])
        os.mkdir(obstacle)
        check_file(t, server, save(server))
        true(FROM_FILES in server.log(), server.log())
        check_peak(server, 'save-rdb from the data files', backlog_mb=4)
        os.rmdir(obstacle)
        check_file(t, server, download(server))


def check_slow_subscribers(t, count, message_bytes, catch_up):
    limit_mb = 2 * LIMIT_MB
    server = t.start([*CACHE, '--maxmemory', limit_mb * MB, '--client-output-buffer-limit', 'pubsub 0 0 0'], shards=1)
    subscribers = [server.conn(timeout=300) for _ in range(count)]
    for subscriber in subscribers:
        subscriber('SUBSCRIBE', 'news')
    with server.conn(timeout=300) as c:
        messages = 0
        while int(server.info()['used_memory']) < 0.6 * limit_mb * MB:
            messages += len(c.pipeline([('PUBLISH', 'news', NOISE[:message_bytes])] * 200))
            c('SCRIPT', 'LOAD', 'return %d' % messages + ' ' * 10000)    # keeps the heap from shrinking
        c('CLIENT', 'SETNAME', 'n' * 3 * MB)    # and so does this
        for subscriber in subscribers if catch_up else ():
            for _ in range(messages):
                subscriber.read()
        c('CLIENT', 'KILL', 'TYPE', 'pubsub')
        write(server, limit_mb)
    check_peak(server, 'after slow subscribers', limit_mb=limit_mb)


@suite.test
def keys_take_the_room_of_subscribers_that_were_closed(t):
    check_slow_subscribers(t, LIMIT_MB, 100, catch_up=False)


@suite.test
def keys_take_the_room_of_messages_that_were_read_late(t):
    check_slow_subscribers(t, 4, 8000, catch_up=True)


@suite.test
def keys_leave_the_home_of_a_nearly_full_cache(t):
    """They are not evicted for their own copies, also if the home dies in the middle."""
    def has_begun():
        return cluster.repairs(follower) > repairs + 2

    for home_dies in False, True:
        with homed(t, 3, *CACHE, '--cluster-backlog-size', '4mb', keys='h:* leaves:*') as cluster:
            home = wait_home(cluster)
            follower = home % 3 + 1
            write(cluster.nodes[home], 0.8 * LIMIT_MB, 'leaves:')
            want, repairs = digest(cluster.nodes[home]), cluster.repairs(follower)
            cluster.call(follower, 'CONFIG', 'SET', 'cluster-home-keys', 'h:*')
            if home_dies:
                wait_until(has_begun, 300, 'some keys have left', 0.001)
                cluster.nodes.pop(home).kill()
            cluster.settle(list(cluster.nodes), patterns='h:*')
            for server in cluster.nodes.values():
                equal(server.info()['evicted_keys'], '0')
                wait_until(lambda: digest(server) == want, 60, 'it has all keys', 0.5)
                check_peak(server, 'keys leave the home', backlog_mb=4)


@suite.test
def few_keys_leave_a_full_home_in_one_wave(t):
    """Each wave takes the follower a repair, during which commands on these keys wait."""
    with homed(t, 2, *CACHE, keys='h:* leaves:*') as cluster:
        home = wait_home(cluster)
        write(cluster.nodes[home], 0.9 * LIMIT_MB, 'h:')
        write(cluster.nodes[home], 0.5, 'leaves:')
        repairs = cluster.repairs(3 - home)
        cluster.call(home, 'CONFIG', 'SET', 'cluster-home-keys', 'h:*')
        cluster.settle(patterns='h:*')
        repairs = cluster.repairs(3 - home) - repairs
        true(0 < repairs < 10, '%d repairs' % repairs)


@suite.spread_test
def replicas_are_slow(t):
    server = t.start([*CACHE, '--repl-timeout', 600])
    write(server, LIMIT_MB)
    with under_writes(server):
        replica = follow(t, server)
        stuck = stuck_replica(server)
    with stuck, replica.suspended():
        write(server, LIMIT_MB)
        wait_until(lambda: int(server.info()['mem_replication_backlog']) < (3 + LIMIT_MB / 32) * MB, 60,
                   'the backlog is on the disk')
    check_replica(server, replica)
    check_peak(server, 'slow replicas')


@slow
def slow_replicas_beside_an_archive_and_saves(t):
    server = Bucket(t, *DEFAULT_INTERVAL).node(*CACHE, *SAVES, '--repl-timeout', 600)
    write(server, LIMIT_MB)
    with under_writes(server):
        replica = follow(t, server)
        stuck = stuck_replica(server)
    with stuck, replica.suspended():
        write(server, LIMIT_MB)
        with under_writes(server):
            save(server)
    check_replica(server, replica)
    check_peak(server, 'all at once')


@suite.spread_test
def writes_wait_while_the_backlog_cannot_go_to_disk(t):
    disk = Disk('preload')
    server = t.start([*CACHE, '--repl-timeout', 600, '--dir', disk.path, *disk.args], env=disk.env)
    replica = follow(t, server)
    with concurrent.futures.ThreadPoolExecutor() as pool, replica.suspended():
        with disk.stalled():
            writer = pool.submit(write, server, 2 * LIMIT_MB)
            wait_until(lambda: int(server.info()['mem_replication_backlog']) > 6 * MB, 300, 'the backlog grows')
            concurrent.futures.wait([writer], 3)
            equal(server.conn()('GET', 'absent'), None)
            check_peak(server, 'a stalled disk')
            true(not writer.done(), 'all writes were taken')
        writer.result()
    check_replica(server, replica)


@suite.test
def replicas_are_dropped_when_a_members_disk_stalls(t):
    """The writes of its peer do not wait."""
    disk = Disk('preload')
    args = '--maxmemory', LIMIT_MB * MB, '--cluster-backlog-size', '4mb', '--repl-timeout', 600
    with Cluster(t, 2, args, first=1) as cluster:
        cluster.add(2, '--dir', disk.path, *disk.args, env=disk.env)
        server = cluster.nodes[2]
        replica = follow(t, server)
        with replica.suspended(), disk.stalled():
            for step in range(3 * LIMIT_MB):
                overwrite(cluster.nodes[1], 1)
                cluster.call(1, 'SET', 'step', step)
                wait_until(lambda: cluster.call(2, 'GET', 'step') == b'%d' % step, 60, 'it has the writes', 0.005)
            check_peak(server, 'a stalled disk on a member', backlog_mb=4)
            equal(server.info('replication')['connected_slaves'], '0')


def check_stalled_wal(source, server, disk, what, backlog_mb=0):
    """`server` applies the writes of `source`, which go on while its disk takes none."""
    with disk.stalled():
        for _ in range(3 * LIMIT_MB):
            overwrite(source, 1)
            time.sleep(0.005)   # so that a node that does not wait keeps up
        if 'causal' not in server.args:     # there a repair writes to the disk from a shard
            equal(server.conn()('PING'), b'PONG')
        check_peak(server, what, backlog_mb)
    equal(source.conn()('SET', 'last', 1), b'OK')
    wait_until(lambda: server.info('keyspace') == source.info('keyspace') and digest(server) == digest(source), 120,
               'it has caught up')
    check_peak(server, what + ', afterwards', backlog_mb)


def check_stalled_member(t, what, *more, ballast_mb=0):
    disk = Disk('preload')
    args = '--maxmemory', LIMIT_MB * MB, '--cluster-backlog-size', '4mb', *more
    with Cluster(t, 3, args, first=2) as cluster:
        source = cluster.nodes[wait_home(cluster) if '--cluster-home-keys' in more else 1]
        write(source, ballast_mb, 'ballast')
        cluster.add(3, '--appendonly', 'yes', '--dir', disk.path, *disk.args, env=disk.env)
        equal(source.conn()('SET', 'first', 1), b'OK')
        wait_until(lambda: local_size(cluster.nodes[3]) == local_size(source), 60, 'it has the keys')
        check_stalled_wal(source, cluster.nodes[3], disk, what, backlog_mb=4)
        check_peak(source, 'the writer beside ' + what, backlog_mb=4)


@suite.test
def the_writes_of_peers_wait_for_a_stalled_wal(t):
    check_stalled_member(t, 'a member with a stalled WAL')


@suite.test
def causal_writes_wait_for_a_stalled_wal(t):
    check_stalled_member(t, 'a causal member with a stalled WAL', '--consistency', 'causal')


@suite.test
def the_writes_of_the_home_wait_for_a_stalled_wal(t):
    """The follower falls so far behind that it needs a copy, which ends at the home before it is sent."""
    check_stalled_member(t, 'a follower with a stalled WAL', '--cluster-home-keys', '*')


@suite.test
def a_copy_of_the_home_keys_waits_for_a_stalled_wal(t):
    """With so many keys the copy does not end, and collects the changes."""
    check_stalled_member(t, 'a copying follower', '--cluster-home-keys', '*', ballast_mb=LIMIT_MB / 2)


@suite.test
def the_writes_of_a_primary_wait_for_a_stalled_wal(t):
    disk = Disk('preload')
    source = t.start(['--repl-timeout', 600])
    server = t.start(['--maxmemory', LIMIT_MB * MB, '--appendonly', 'yes', '--dir', disk.path, *disk.args,
                      '--replicaof', '127.0.0.1', source.port], env=disk.env)
    wait_until(lambda: server.info('replication')['master_link_status'] == 'up' and
               server.info('persistence')['aof_rewrite_in_progress'] == '0', 60, 'it follows')
    check_stalled_wal(source, server, disk, 'a replica with a stalled WAL')


@suite.test
def keys_are_deleted_while_a_member_is_down(t):
    """Frames fill the backlog first, and tombstones then take their place."""
    limit_mb = 2 * LIMIT_MB
    churn = "for i = ARGV[1], ARGV[1] + 499 do redis.call('SET', ARGV[2] .. i, 1) redis.call('DEL', ARGV[2] .. i) end"
    with Cluster(t, 2, [*CACHE, '--maxmemory', limit_mb * MB]) as cluster:
        server = cluster.nodes[1]
        cluster.lose(2)
        wait_until(lambda: cluster.peer(1, 2)['link'] != 'up', 60, 'it has lost the link')
        write(server, 1.1 * limit_mb)
        with server.conn(timeout=300) as c:
            for first in range(0, limit_mb * 2000, 500):
                c('EVAL', churn, 0, first, 'lock:')
        check_peak(server, 'a member is down', limit_mb / 4, limit_mb)


# ---- repairs of one partition that has all data ----

MEMBER_MB = 2 * LIMIT_MB
MEMBER = ('--maxmemory', MEMBER_MB * MB)
MEMBER_VALUES = MEMBER_MB * 896


def strings(i, value):
    return 'SET', '{tag}%d' % i, value


def spread_strings(i, value):
    return 'SET', 'key%d' % i, value


def one_hash(i, value):
    return 'HSET', '{tag}hash', i, value


def one_list(i, value):
    return 'RPUSH', '{tag}list', value


def one_stream(i, value):
    return 'XADD', '{tag}stream', '*', 'field', value


def fill(server, command):
    """Replaces all data with as much as fits."""
    with server.conn(timeout=300) as c:
        c('DEL', '{tag}hash', '{tag}list', '{tag}stream')
        if command not in (strings, spread_strings):
            wait_until(lambda: int(server.info()['used_memory']) < MEMBER_MB * MB / 4, 300, 'it is freed', 0.05)
        for first in range(0, MEMBER_VALUES, 256):
            places = [draws.randrange(len(NOISE) - 1000) for _ in range(256)]
            replies = c.pipeline([command(first + i, NOISE[at:at + 960]) for i, at in enumerate(places)])
            equal([reply for reply in replies if reply[0] == '-'], [])
        c('INCR', '{tag}fills')


def wait_repaired(cluster, node, source):
    fills = cluster.nodes[source].conn().call('GET', '{tag}fills')
    with cluster.nodes[node].conn(timeout=300) as c:
        wait_until(lambda: c.call('GET', '{tag}fills') == fills, 300, 'node %d has repaired' % node, 0.1)
    want = digest(cluster.nodes[source])
    equal(digest(cluster.nodes[node]), want)
    return want


def check_members(cluster, what):
    for node, server in cluster.nodes.items():
        check_peak(server, '%s, node %d' % (what, node), MEMBER_MB / 4, MEMBER_MB)


def is_copied_replaced_and_replayed(t, command, *args):
    with Cluster(t, 2, [*MEMBER, '--appendonly', 'yes', *args], first=1) as cluster:
        fill(cluster.nodes[1], command)
        server = cluster.add(2, settles=False)
        wait_repaired(cluster, 2, 1)
        check_members(cluster, 'a new disk')
        with cluster.nodes[2].conn(timeout=300) as c:
            c('CONFIG', 'SET', 'auto-aof-rewrite-percentage', 0)  # a start is to replay the next repair
            wait_until(lambda: c.call('SAVE')[0] == '+', 300, 'it saves')
        cluster.network.isolate(2)
        cluster.network.close_cut_links()
        fill(cluster.nodes[1], command)
        cluster.network.heal()
        want = wait_repaired(cluster, 2, 1)
        check_members(cluster, 'a return')
        with server.conn(timeout=300) as c:
            c('SET', 'last', 1)
            c('DEL', 'last')
            c('WAITAOF', 1, 0, 0)
        cluster.lose(1)
        server.process.kill()
        server.process.wait()
        server.start()
        cluster.settle(up_to='ready', seconds=300)
        equal(digest(server), want)
        check_members(cluster, 'a replay')


@suite.test
def keys_of_one_tag_are_repaired(t):
    is_copied_replaced_and_replayed(t, strings)


@suite.test
def a_very_large_hash_is_repaired(t):
    is_copied_replaced_and_replayed(t, one_hash)


@slow
def a_very_large_list_is_repaired(t):
    is_copied_replaced_and_replayed(t, one_list)


@slow
def a_very_large_stream_is_repaired(t):
    is_copied_replaced_and_replayed(t, one_stream)


@suite.test
def a_causal_member_is_repaired(t):
    """It merges all partitions in one step."""
    is_copied_replaced_and_replayed(t, spread_strings, '--consistency', 'causal')


@suite.test
def a_new_member_cannot_write_its_directory(t):
    with Cluster(t, 2, [*MEMBER, '--save', ''], first=1) as cluster:
        fill(cluster.nodes[1], strings)
        cluster.network.isolate(2)
        server = cluster.add(2, awaits_data=False)
        resource.prlimit(server.pid, resource.RLIMIT_FSIZE, (50000, resource.RLIM_INFINITY))  # enough for the log
        cluster.network.heal()
        wait_repaired(cluster, 2, 1)
        check_members(cluster, 'no disk')


@suite.test
def a_large_repair_waits_for_the_wal(t):
    def buffered_bytes():
        return int(server.info('persistence')['aof_buffer_length'])

    def has_stopped():
        before = buffered_bytes()
        time.sleep(1)
        return buffered_bytes() == before > 4 * MB

    disk = Disk('preload')
    with Cluster(t, 2, MEMBER, first=1) as cluster:
        # With this backlog the keys are staged in memory, so only the WAL needs the disk.
        server = cluster.add(2, '--appendonly', 'yes', '--cluster-backlog-size', 8 * MEMBER_MB * MB,
                             '--dir', disk.path, *disk.args, env=disk.env)
        cluster.settle()
        cluster.network.isolate(2)
        cluster.network.close_cut_links()
        write(cluster.nodes[1], MEMBER_MB / 2, '{tag}')
        cluster.call(1, 'INCR', '{tag}fills')
        with disk.stalled():
            cluster.network.heal()
            wait_until(has_stopped, 300, 'the WAL is behind')
            true(buffered_bytes() < MEMBER_MB * MB / 4, '%d bytes wait for the disk' % buffered_bytes())
        wait_repaired(cluster, 2, 1)


@suite.test
def a_partition_with_all_data_gets_a_new_holder(t):
    with placed(t, 3, 2, *MEMBER) as cluster:
        source, lost = holders(cluster, '{tag}')
        fill(cluster.nodes[source], strings)
        cluster.lose(lost)
        wait_until(lambda: cluster.peer(source, lost)['link'] != 'up', 60, 'it has lost the link')
        cluster.call(source, 'CLUSTER', 'FORGET', lost)
        cluster.settle(copies=2)
        equal({local_size(server) for server in cluster.nodes.values()}, {MEMBER_VALUES + 1})
        check_members(cluster, 'a new holder')


@suite.test
def home_keys_of_one_tag_are_copied(t):
    with Cluster(t, 3, [*MEMBER, '--topology', 'consistent']) as cluster:
        home = cluster.settle()
        fill(cluster.nodes[home], strings)
        cluster.lose(home % 3 + 1)
        server = cluster.add(home % 3 + 1, settles=False)
        wait_until(lambda: local_size(server) == MEMBER_VALUES + 1, 300, 'it has all keys', 0.1)
        cluster.settle()
        check_members(cluster, 'a copy of the home keys')


@slow
def a_member_with_one_tag_sends_an_rdb_file(t):
    with Cluster(t, 1, MEMBER) as cluster:
        fill(cluster.nodes[1], strings)
        check_file(t, cluster.nodes[1], download(cluster.nodes[1]))
        check_members(cluster, 'redis-cli --rdb')


@suite.test
def a_full_node_stages_its_archive(t):
    server = Bucket(t).node(*CACHE, *DEFAULT_INTERVAL)
    write(server, LIMIT_MB * 0.8)
    shipped(server)
    with server.conn() as c:
        c('LOAD', 'STAGE', 'ARCHIVE', 'latest')
        equal(rests_in(c, 'staged')['total_keys'], c('DBSIZE'))
    check_peak(server, 'staging the archive')


if __name__ == '__main__':
    suite.main()
