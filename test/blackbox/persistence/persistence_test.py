#!/usr/bin/python3
"""What a restart finds: images, the log, their tails and their damage; kill -9 under load against what clients know,
also on a disk that keeps only what was synced (disk.py).

WEFT_KILLS=200: so many kills (default 12). That `everysec` loses at most a second is judged by the simulator."""
import contextlib
import glob
import os
import random
import resource
import socket
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import restart_all  # noqa: E402
from disk import Disk  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from homes import homed, others, wait_home  # noqa: E402
import server as servers  # noqa: E402
from resp import Conn, ConnectionClosed  # noqa: E402
from samples import fill_all_types  # noqa: E402

suite = Suite('persistence')
ROUNDS = int(os.environ.get('WEFT_KILLS', '12'))


def start(t, *args):
    return t.start(args=args)


def again(s, *args):
    """The same folder, after the process has ended."""
    if args:
        s.args = list(args)
    s.start()
    return s.conn()


def kill(s):
    s.process.kill()
    s.process.wait()
    servers._running.discard(s.process)
    s.process = None
    os.rename(s.log_path, s.log_path + '.%d' % time.monotonic_ns())


def files(s, kind):
    return sorted(glob.glob(os.path.join(s.dir, 'weft-data', '*.' + kind)))


def stats(s, kind):
    """os.stat() of these files, which the server may rename or remove at any time."""
    with s.suspended():
        return [os.stat(path) for path in files(s, kind)]


@suite.test
def an_image_has_everything(t):
    s = start(t)
    c = s.conn()
    fill_all_types(c)
    digest = c('DEBUG', 'DIGEST')
    before = c('LASTSAVE')
    equal(c('SAVE'), b'OK')
    true(c('LASTSAVE') >= before, 'LASTSAVE is the time of the image')
    c('SET', 'too', 'late')
    kill(s)
    for shards in (1, 4):
        s.shards = shards
        c = again(s)
        equal(c('DEBUG', 'DIGEST'), digest, 'after a restart with %d shards' % shards)
        equal(c('XPENDING', 'x1', 'g')[0], 10)
        kill(s)


def slow_syncs(delay_us):
    """The environment of a server with `--io epoll` whose syncs take so much longer."""
    subprocess.run(['make', '-s', '-C', servers.ROOT, 'build/bench/syncs.so'], check=True)
    return {'LD_PRELOAD': os.path.join(servers.ROOT, 'build/bench/syncs.so'), 'WEFT_SYNC_US': str(delay_us),
            'ASAN_OPTIONS': 'verify_asan_link_order=0'}


@suite.test
def writes_during_the_final_save_are_kept(t):
    """Slow syncs keep the server saving long after the snapshot has passed the keys that are written."""
    s = t.start(['--save', '3600 1', '--io', 'epoll'], env=slow_syncs(100000))
    acknowledged = []

    def wrote_while_it_saved():
        c, before = s.conn(), len(acknowledged)
        c('SET', 'early', before)
        s.process.terminate()
        wait_until(lambda: b'Saving before exiting' in s.log(), 10, 'the final save has begun', 0.001)
        with contextlib.suppress(ConnectionClosed, ConnectionError):
            while True:
                key = 'late%d' % len(acknowledged)
                equal(c('SET', key, 1), b'OK')
                acknowledged.append(key)
                time.sleep(0.001)
        equal(s.process.wait(servers.PATIENCE_S), 0)
        kill(s)
        c = again(s)
        equal(c('GET', 'early'), b'%d' % before)
        equal([key for key in acknowledged if not c('EXISTS', key)], [], 'lost')
        return len(acknowledged) - before >= 10
    wait_until(wrote_while_it_saved, 60, 'ten writes are acknowledged during one final save')


@suite.test
def a_polite_stop_saves(t):
    """... if there are rules. SHUTDOWN NOSAVE does not."""
    s = start(t, '--save', '3600 1')
    with s.conn() as c:
        c('SET', 'a', 1)
    s.restart()
    c = s.conn()
    equal(c('GET', 'a'), b'1')
    c('SET', 'a', 2)
    try:
        c('SHUTDOWN', 'NOSAVE')
    except ConnectionClosed:
        pass
    process, s.process = s.process, None
    equal(process.wait(10), 0)
    servers._running.discard(process)
    c = again(s)
    equal(c('GET', 'a'), b'1')


@suite.test
def rules_save(t):
    s = start(t, '--save', '1 3')
    c = s.conn()
    c('MSET', 'a', 1, 'b', 2, 'c', 3)
    wait_until(lambda: files(s, 'image'), 10, 'an image is there')
    wait_until(lambda: s.info()['rdb_changes_since_last_save'] == '0', 5, 'INFO says so')
    equal(s.info()['rdb_last_bgsave_status'], 'ok')


class Writer(threading.Thread):
    """Counts in transactions over several keys; knows what was answered, and what WAITAOF has confirmed."""

    def __init__(self, port, number, start):
        super().__init__(daemon=True)
        self.port, self.number, self.sent, self.acked = port, number, start, start
        self.confirmed = start

    def run(self):
        i = self.number
        try:
            with Conn(self.port, timeout=20) as c:
                while True:
                    self.sent += 1
                    got = c.pipeline([('MULTI',), ('INCR', 'total'), ('INCR', 'c%d' % i),
                                      ('RPUSH', 'l%d' % i, self.sent), ('HSET', 'h', 'w%d' % i, self.sent),
                                      ('EXEC',)])[-1]
                    true(got[0] == '*', 'EXEC answers: %r' % (got,))
                    self.acked = self.sent
                    if i % 2 and self.sent % 20 == 0 and c.call('WAITAOF', 1, 0, 0) == ('*', ((':', 1), (':', 0))):
                        self.confirmed = self.sent
        except (OSError, ConnectionClosed):
            pass


def disturb(s, stop):
    """Images and changes of the shard count while it is written."""
    g = random.Random(1)
    try:
        with s.conn() as c:
            while not stop.is_set():
                if g.random() < 0.5:
                    c.call('BGSAVE')
                else:
                    c.call('CONFIG', 'SET', 'shards', g.randint(1, 4))
                time.sleep(g.random() * 0.05)
    except (OSError, ConnectionClosed):
        pass


def check(c, promised):
    """What there is, which must be a state in which the node was, and not older than what was promised."""
    got = [int(c('GET', 'c%d' % i) or 0) for i in range(6)]
    for i in range(6):
        true(got[i] >= promised[i], 'writer %d: %d were promised, %d are there' % (i, promised[i], got[i]))
        equal(c('LLEN', 'l%d' % i), got[i], 'half a transaction of writer %d' % i)
        equal(int(c('HGET', 'h', 'w%d' % i) or 0) if got[i] else 0, got[i])
    equal(int(c('GET', 'total') or 0), sum(got), 'a state in which the node never was')
    return got


def write_until_killed(s, counts, transactions):
    """The writers. They are at work when it is killed, and have got about so many answers."""
    writers = [Writer(s.port, i, count) for i, count in enumerate(counts)]
    stop = threading.Event()
    threads = writers + [threading.Thread(target=disturb, args=(s, stop), daemon=True)]
    for thread in threads:
        thread.start()
    wait_until(lambda: sum(w.acked for w in writers) >= sum(counts) + transactions, 60, 'they write', 0.005)
    kill(s)
    stop.set()
    for thread in threads:
        thread.join()
    return writers


def start_on(t, disk, fsync):
    """disk: of disk.py; None: the usual one."""
    words = ['--appendonly', 'yes', '--appendfsync', fsync]
    return t.start(args=words + disk.args + ['--dir', disk.path], env=disk.env) if disk else start(t, *words)


def kills(t, fsync, rounds, disk=None):
    """Compares what is there after each kill with what clients know; a disk's power is cut each time, too."""
    s = start_on(t, disk, fsync)
    got, rng = check(s.conn(), [0] * 6), random.Random(1)
    for _ in range(rounds):
        writers = write_until_killed(s, got, rng.randrange(50, 1000))
        if disk:
            disk.cut_power(luck=rng.choice((0, 0.5)))
        promised = [w.acked if fsync == 'always' or not disk else w.confirmed for w in writers]
        got = check(again(s), promised)


@suite.spread_test
def killed_under_load_always(t):
    kills(t, 'always', ROUNDS)


@suite.spread_test
def killed_under_load_everysec(t):
    kills(t, 'everysec', ROUNDS)


@suite.test
def killed_right_after_a_reply(t):
    s = start(t, '--save', '')
    c = s.conn()
    c('CONFIG', 'SET', 'appendonly', 'yes', 'appendfsync', 'no', 'maxmemory', '64mb')
    spilled = "for i = 1, 300 do redis.call('SET', KEYS[1], string.rep('x', 100000)) end redis.call('SET', KEYS[1], 2)"
    writes = [('SET', 'small', 0), ('SET', 'large', b'1' * (3 << 20)), ('EVAL', spilled, 1, 'spilled')]
    for words in writes:
        c(*words)
        digest = c('DEBUG', 'DIGEST')
        kill(s)
        c = again(s, '--appendonly', 'yes', '--appendfsync', 'no', '--maxmemory', '64mb')
        equal(c('DEBUG', 'DIGEST'), digest)
    equal(c('DBSIZE'), 3)


@suite.test
def all_members_are_killed_right_after_a_reply(t):
    """With the factor 1 most writes are forwarded, and have one copy."""
    for factor in 'all', 1:
        with homed(t, 3, '--appendonly', 'yes', '--cluster-replication-factor', factor) as cluster:
            c = cluster.nodes[others(cluster, wait_home(cluster))[0]].conn()
            keys = ['%s%d' % (prefix, i) for i in range(50) for prefix in ('k', 'h:')]
            for key in keys:
                c('SET', key, 1)
            for server in cluster.nodes.values():
                server.process.kill()
            restart_all(cluster)
            wait_for(lambda: [cluster.call(node, 'EXISTS', *keys[::2]) for node in cluster.nodes], [50] * 3)
            wait_for(lambda: cluster.nodes[1].conn().call('EXISTS', *keys[1::2]), (':', 50))


@suite.test
def a_write_that_cannot_be_stored_is_not_answered(t):
    s = start(t, '--appendonly', 'yes')
    c, reader = s.conn(), s.conn()
    c('SET', 'stored', 1)
    limits = resource.prlimit(s.pid, resource.RLIMIT_FSIZE, (100000, resource.RLIM_INFINITY))
    c.send([('SET', 'lost', os.urandom(200000))])
    equal(c.sock.recv(100), b'')
    equal((reader('GET', 'stored'), reader.call('SET', 'refused', 1)[1][:7]), (b'1', b'MISCONF'))
    resource.prlimit(s.pid, resource.RLIMIT_FSIZE, limits)
    wait_for(lambda: reader.call('SET', 'later', 1), ('+', b'OK'))
    kill(s)
    equal(again(s)('EXISTS', 'stored', 'later'), 2)


@suite.test
def a_wal_that_cannot_begin_or_end_is_no_success(t):
    disk = Disk('preload')
    s = t.start(['--save', '', '--appendfsync', 'no', '--dir', disk.path, *disk.args], env=disk.env)
    c = s.conn()
    with disk.suffering('failing-syncs'):
        c.send([('CONFIG', 'SET', 'appendonly', 'yes')])
        equal(c.sock.recv(100), b'')
    c = s.conn()
    wait_for(lambda: c.call('SET', 'unsynced', 1), ('+', b'OK'))
    with disk.suffering('failing-syncs'):
        s.process.terminate()
        equal(s.process.wait(60), 1)
    kill(s)


def power_cuts(t, way):
    disk = Disk(way)
    try:
        s = start_on(t, disk, 'no')
        c = s.conn()
        c('SET', 'synced', 1)
        equal(c('WAITAOF', 1, 0, 0), [1, 0])
        c('SET', 'never synced', 1)
        wait_until(lambda: disk.holds(b'never synced', synced=False), 60, 'it is written')
        kill(s)
        disk.cut_power()
        equal(again(s)('KEYS', '*'), [b'synced'], 'what such a disk keeps')
        t.stop_all()
        kills(t, 'always', ROUNDS // 2, disk)
        t.stop_all()
        kills(t, 'everysec', ROUNDS // 4, disk)
        t.stop_all()
        s = start_on(t, disk, 'everysec')
        s.conn()('SET', 'nobody waits for this', 1)
        wait_until(lambda: disk.holds(b'nobody waits for this', synced=True), 60, 'everysec syncs by itself', 0.1)
        t.stop_all()
    finally:
        disk.close()


@suite.spread_test
def power_cuts_over_fuse(t):
    power_cuts(t, 'fuse')


@suite.test
def power_cuts_without_fuse(t):
    power_cuts(t, 'preload')


@suite.test
def a_torn_tail_is_cut_and_damage_is_not(t):
    s = start(t, '--appendonly', 'yes', '--appendfsync', 'always')
    c = s.conn()
    for i in range(100):
        c('SET', 'k%d' % i, 'v' * 100)
    kill(s)
    last = files(s, 'log')[-1]
    size = os.path.getsize(last)
    with open(last, 'ab') as f:
        f.write(b'\0' * 5000)
    c = again(s)
    equal(c('DBSIZE'), 100)
    kill(s)
    s = start(t, '--appendonly', 'yes', '--appendfsync', 'always')
    c = s.conn()
    for i in range(100):
        c('SET', 'k%d' % i, 'v' * 100)
    kill(s)
    last = files(s, 'log')[-1]
    with open(last, 'rb') as f:
        size = len(f.read().rstrip(b'\0'))  # zeros are written ahead of its end
    os.truncate(last, size - 30)          # the last block: it was never synced, for all the file says
    c = again(s)
    equal(c('DBSIZE'), 99)
    c('SET', 'new', 1)
    c('SET', 'new', 2)
    kill(s)
    with open(files(s, 'log')[0], 'r+b') as f:
        f.seek(size // 2)
        f.write(b'damage')
    for _ in range(100):    # the kernel gives a port back some time after its owner was killed
        got = subprocess.run(s.command(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, cwd=s.dir, timeout=20)
        if b'already in use' not in got.stdout:
            break
        time.sleep(0.02)
    equal(got.returncode, 1)
    true(b'byte' in got.stdout and b'.log' in got.stdout, 'it names file and place: %r' % got.stdout[-400:])
    c = again(s, '--appendonly', 'yes', '--appendfsync', 'always', '--repair', 'yes')
    left = c('DBSIZE')
    true(10 < left < 99, 'what stands before the damage is there: %d keys' % left)
    c('SET', 'after', 1)
    kill(s)
    equal(again(s, '--appendonly', 'yes')('DBSIZE'), left + 1)


@suite.test
def a_full_disk_refuses_writes_and_recovers(t):
    s = start(t, '--appendonly', 'yes', '--appendfsync', 'always')
    c = s.conn()
    equal(c('SET', 'a', 1), b'OK')
    resource.prlimit(s.pid, resource.RLIMIT_FSIZE, (100000, resource.RLIM_INFINITY))
    refused = None
    for i in range(400):
        try:
            got = c.call('SET', 'k%d' % i, 'x' * 1000)
        except (ConnectionClosed, OSError):   # nobody knows whether that one is on the disk
            c = s.conn()
            continue
        if got[0] == '-':
            refused = got[1]
            break
    true(refused and refused.startswith(b'MISCONF'), 'writes are refused: %r' % refused)
    equal(c('GET', 'a'), b'1', 'reads go on')
    resource.prlimit(s.pid, resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY, resource.RLIM_INFINITY))
    wait_until(lambda: c.call('SET', 'b', 2)[0] == '+', 10, 'writes are taken again')
    digest = c('DEBUG', 'DIGEST')
    kill(s)
    equal(again(s)('DEBUG', 'DIGEST'), digest)


@suite.test
def slow_syncs_are_latency_events(t):
    c = t.start(['--appendonly', 'yes', '--appendfsync', 'always', '--latency-monitor-threshold', 20, '--io', 'epoll'],
                env=slow_syncs(30000)).conn()

    def longest_ms():
        c('SET', 'k', 1)
        return {event[0]: event[3] for event in c('LATENCY', 'LATEST')}.get(b'aof-fsync-always', 0)
    wait_until(lambda: longest_ms() >= 30, 60, 'a sync that takes 30 ms is an event')


@suite.test
def the_log_is_switched_on_and_off(t):
    s = start(t)
    c = s.conn()
    fill_all_types(c, 200)
    c('CONFIG', 'SET', 'appendonly', 'yes')
    c('SET', 'on', 1)
    equal(c('WAITAOF', 1, 0, 0), [1, 0])
    digest = c('DEBUG', 'DIGEST')
    kill(s)
    c = again(s)
    equal(c('DEBUG', 'DIGEST'), digest)
    equal(c.call('WAITAOF', 1, 0, 0)[0], '-')


@suite.test
def old_segments_go(t):
    s = start(t, '--appendonly', 'yes', '--appendfsync', 'no', '--auto-aof-rewrite-min-size', '4mb')
    c = s.conn()

    def rests():
        images = s.info()['aof_rewrites']
        time.sleep(0.5)
        return s.info()['aof_rewrites'] == images
    for _ in range(20):
        c.pipeline([('SET', 'k%d' % i, 'x' * 1000) for i in range(1000)])
    wait_until(lambda: sum(x.st_size for x in stats(s, 'log')) < 5000000, 10, 'the log is written anew')
    wait_until(lambda: rests() and len(files(s, 'image')) == 1 and s.info()['aof_rewrite_in_progress'] == '0', 60,
               'while nothing changes there is one image, and no further one')
    digest, size = c('DEBUG', 'DIGEST'), s.info()['aof_current_size']
    s.restart()
    c = s.conn()
    equal(c('DEBUG', 'DIGEST'), digest)
    true(0 <= int(s.info()['aof_current_size']) - int(size) < 10000, 'the size is known after a start')


@suite.test
def segments_are_used_again(t):
    """What an image has made superfluous becomes a later part of the log; what it held does not come back."""
    s = start(t, '--appendonly', 'yes', '--appendfsync', 'always', '--save', '', '--auto-aof-rewrite-percentage', '0')
    c = s.conn()
    value = 'x' * 1000000

    def fill_segment(name):
        for i in range(70):
            c('SET', '%s%d' % (name, i % 10), value)
        equal(c('WAITAOF', 1, 0, 0), [1, 0])

    def inodes(kind):
        return {x.st_ino for x in stats(s, kind)}

    wait_until(lambda: files(s, 'image'), 10, 'the first image')
    fill_segment('old')
    old = inodes('log')
    c('DEL', *['old%d' % i for i in range(10)])
    equal(c('SAVE'), b'OK')
    wait_until(lambda: old & inodes('new') and not old & inodes('log'), 10, 'it is kept')
    wait_until(lambda: old & inodes('log') or fill_segment('new'), 30, 'it is used again')
    c('SET', 'last', 1)
    equal(c('WAITAOF', 1, 0, 0), [1, 0])
    digest = c('DEBUG', 'DIGEST')
    kill(s)
    c = again(s)
    equal(c('DBSIZE'), 11)
    equal(c('DEBUG', 'DIGEST'), digest)


@suite.test
def stopped_before_the_first_image(t):
    """CONFIG SET appendonly yes has just been answered; a write has just been answered after a start."""
    s = start(t, '--save', '')
    c = s.conn()
    fill_all_types(c, 1000)
    digest = c('DEBUG', 'DIGEST')
    c('CONFIG', 'SET', 'appendonly', 'yes')
    s.restart()
    equal(s.conn()('DEBUG', 'DIGEST'), digest)
    s.args = ['--appendonly', 'yes']
    s.restart()
    for i in range(5):
        with s.conn() as c:
            c('SET', 'last', i)
        s.restart()
        equal(s.conn()('GET', 'last'), b'%d' % i)


@suite.spread_test
def units_that_stand_still(t):
    """A script that writes for long, beside transactions that ask all shards."""
    s = start(t, '--appendonly', 'yes', '--appendfsync', 'always')
    script = "for i = 1, ARGV[1] do redis.call('INCR', KEYS[1]) end return redis.call('SET', KEYS[2], 'done')"
    for round_ in range(3):
        runner, other = s.conn(), s.conn()
        runner.send([('EVAL', script, 2, 'n%d' % round_, 'done%d' % round_, 60000)])
        for i in range(20):
            other.pipeline([('MULTI',), ('INFO',), ('DBSIZE',), ('EXEC',)])
            other.pipeline([('MULTI',), ('INCR', 'a'), ('INFO',), ('INCR', '{b}b'), ('EXEC',)])
        runner.read()
        kill(s)
        c = again(s)
        equal(c('GET', 'n%d' % round_), b'60000')
        equal(c('GET', 'a'), c('GET', '{b}b'))
    runner = s.conn()
    runner.send([('EVAL', script, 2, 'half', 'done', 100000000)])
    time.sleep(0.3)
    process, s.process = s.process, None
    process.terminate()
    process.wait(20)
    servers._running.discard(process)
    equal(again(s)('EXISTS', 'half', 'done'), 0, 'half a script')


@suite.test
def the_wal_is_switched_on_when_it_has_its_snapshot(t):
    s = start(t)
    c = s.conn()
    c('DEBUG', 'POPULATE', 1000000)
    c('CONFIG', 'SET', 'appendonly', 'yes')
    equal([s.info()[field] for field in ('aof_rewrite_in_progress', 'aof_rewrites')], ['0', '1'])
    equal(c('SAVE'), b'OK')


@suite.test
def large_values_and_odd_folders(t):
    s = start(t, '--appendonly', 'yes', '--appendfsync', 'always')
    c = s.conn()
    value = b'x' * (20 << 20)
    c('SET', 'large', value)
    equal(c('SAVE'), b'OK')
    c('APPEND', 'large', 'y')
    kill(s)
    equal(again(s)('STRLEN', 'large'), len(value) + 1)
    odd = os.path.join(s.dir, 'a[b]*')
    os.mkdir(odd)
    s = start(t, '--dir', odd)
    s.conn()('SET', 'a', 1)
    equal(s.conn()('SAVE'), b'OK')
    kill(s)
    equal(again(s)('GET', 'a'), b'1')


@suite.test
def a_folder_belongs_to_one(t):
    s = start(t, '--appendonly', 'yes')
    s.conn()('SET', 'a', 1)
    second = start(t, '--dir', s.dir, '--save', '')
    c = second.conn()
    equal(c.call('SAVE')[0], '-')
    true(b'is in use by process' in second.log(), 'the log says why')
    equal(second.conn()('SET', 'b', 1), b'OK')
    c = s.conn()
    c('SET', 'c', 1)
    c('WAITAOF', 1, 0, 0)
    kill(s)
    equal(again(s)('MGET', 'a', 'b', 'c'), [b'1', None, b'1'])


@suite.test
def a_stop_without_a_disk(t):
    """The folder cannot be made: SAVE says so, SIGTERM keeps the server as in Redis, a second one ends it."""
    s = start(t, '--save', '3600 1')
    with open(os.path.join(s.dir, 'weft-data'), 'w'):
        pass
    c = s.conn()
    equal(c.call('SAVE')[0], '-')
    s.process.terminate()
    wait_until(lambda: b"can't exit" in s.log(), 10, 'it says that it stays')
    os.remove(os.path.join(s.dir, 'weft-data'))
    s.stop()


@suite.test
def switched_at_bad_moments(t):
    """appendonly, dir and stops in the middle of loading, of images, of each other."""
    s = start(t, '--save', '3600 1')
    c = s.conn()
    c('SET', 'x', 1)
    c('SAVE')
    c('CONFIG', 'SET', 'appendonly', 'yes')
    c('SET', 'x', 3)
    s.restart()
    c = s.conn()
    equal(c('GET', 'x'), b'3')
    fill_all_types(c, 3000)
    for _ in range(3):                     # a stop while an image is written
        c('BGSAVE')
        c('CONFIG', 'SET', 'appendonly', 'yes')
        digest = c('DEBUG', 'DIGEST')
        s.restart()
        c = s.conn()
        equal(c('DEBUG', 'DIGEST'), digest)
    other = os.path.join(s.dir, 'other')
    os.mkdir(other)
    s = start(t, '--appendonly', 'yes', '--enable-protected-configs', 'yes')
    c = s.conn()
    fill_all_types(c, 500)
    digest = c('DEBUG', 'DIGEST')
    c('WAITAOF', 1, 0, 0)
    c('CONFIG', 'SET', 'dir', other)
    c('CONFIG', 'SET', 'dir', s.dir)       # there is data here already
    kill(s)
    equal(again(s)('DEBUG', 'DIGEST'), digest)


@suite.test
def a_script_is_killed_by_a_stop(t):
    """... beside keys that expire, and writes of others."""
    s = start(t, '--appendonly', 'yes', '--appendfsync', 'always')
    c = s.conn()
    c.pipeline([('SET', 'k%d' % i, 1, 'PX', 200 + i) for i in range(1000)])
    c('SET', 'stays', 1)
    c.send([('EVAL', "while true do redis.call('INCR', KEYS[1]) end", 1, 'half')])
    time.sleep(0.4)
    others = [s.conn() for _ in range(4)]
    for i, o in enumerate(others):
        o.send([('SET', 'o%d' % i, 1)])
    s.process.terminate()
    s.process.wait(20)
    servers._running.discard(s.process)
    s.process = None
    equal(again(s)('MGET', 'stays', 'half'), [b'1', None])


@suite.test
def an_idle_log_does_not_spin(t):
    """Judged by CPU time, which a busy machine does not add to."""
    s = start(t, '--appendonly', 'yes', '--appendfsync', 'no')
    s.conn()('SET', 'a', 1)

    def is_idle():
        before = s.cpu_s()
        time.sleep(1)
        return s.cpu_s() - before <= 0.011
    wait_until(is_idle, 30, 'a second passes in which it takes next to no CPU')


@suite.test
def what_was_sent_behind_save_runs(t):
    s = t.start(['--save', ''])
    with socket.create_connection((s.host, s.port), 30) as c:
        c.sendall(b'SAVE\r\nSET behind 1\r\n')
        c.shutdown(socket.SHUT_WR)
        equal(c.makefile('rb').read(), b'+OK\r\n+OK\r\n')


if __name__ == '__main__':
    suite.main()
