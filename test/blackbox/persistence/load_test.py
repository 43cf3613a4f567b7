#!/usr/bin/python3
"""Snapshots of real servers (tools/peers.sh) are loaded at the start: every type, size and encoding, deadlines of keys
and fields, streams with their groups, several databases; from `dir` or by --import. The file stays as it was. Damaged
ones stop the start with a sentence. What --export writes passes the real servers' checkers, and they load it.
"""
import glob
import hashlib
import os
import random
import shutil
import subprocess
import sys
import threading
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, '..', '..', 'support'))
import samples  # noqa: E402
import server as servers  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from samples import fill, refuses, see, without  # noqa: E402

suite = Suite('load')


def snapshot(peer, folder):
    """A real server's data, and the file that it has saved: (content, path)."""
    real = samples.peer(peer)
    real('FLUSHALL')
    content = fill(real, peer)
    if peer != 'valkey9':
        real('SELECT', 0)
    real('SAVE')
    path = os.path.join(folder, peer + '.rdb')
    shutil.copy(os.path.join(real('CONFIG', 'GET', 'dir')[1].decode(), 'dump.rdb'), path)
    return content, path


def compare(c, content, encodings):
    for (db, name), (value, encoding) in content.items():
        got, got_encoding = see(c, db, name)
        if not encodings and value[0] == b'stream':
            got, value = (without(v, (b'lag', b'active-time', b'seen-time')) for v in (got, value))
        equal(got, value, '%r in %d' % (name, db))
        if encodings:
            equal(got_encoding, encoding, '%r in %d' % (name, db))
    keys = sum(int(line.split(b'keys=')[1].split(b',')[0]) for line in c('INFO', 'keyspace').split(b'\r\n')
               if line.startswith(b'db'))
    equal(keys, len(content))


def sum_of(path):
    with open(path, 'rb') as f:
        return hashlib.sha1(f.read()).hexdigest()


def loads(t, peer, encodings):
    content, path = snapshot(peer, t.server.dir)
    before = sum_of(path)
    imported = t.start(args=['--import', path])
    compare(imported.conn(), content, encodings)
    found = t.start(start=False)
    shutil.copy(path, os.path.join(found.dir, 'dump.rdb'))
    found.start()
    compare(found.conn(), content, encodings)
    equal(found.info('persistence')['rdb_last_load_keys_loaded'], str(len(content)))
    found.conn()('SET', 'another', 'one')
    found.process.terminate()
    found.process.wait()
    [kept] = [name for name in os.listdir(found.dir) if name.startswith('dump.rdb')]    # renamed if it has saved
    equal(sum_of(os.path.join(found.dir, kept)), before)
    found.process = None


@suite.test
def redis8(t):
    loads(t, 'redis8', True)


@suite.test
def redis7(t):
    loads(t, 'redis7', False)


@suite.test
def valkey9(t):
    loads(t, 'valkey9', False)


def change(c, content):
    """Changes of all kinds behind what fill() has made; the last one is a transaction."""
    c('SELECT', 0)
    for words in ('MULTI', 'SET stays v PX 60', 'PERSIST stays', 'EXEC',    # time stands still in a transaction
                  'SET was v PX 60', 'HSET h f v g w', 'HPEXPIRE h 60 FIELDS 1 f',
                  'MSET x 1 y 2', 'INCRBYFLOAT x 2.5', 'RENAME y yy', 'SADD s a b c', 'SPOP s', 'XADD st 5-5 a b',
                  'XGROUP CREATE st g 0', 'XREADGROUP GROUP g me STREAMS st >', 'ZADD z 1 a 2 b 3 c',
                  'ZREMRANGEBYSCORE z 2 3', 'SETRANGE r 5 abc', 'PFADD p a b c', 'GETDEL yy', 'MULTI',
                  'RPUSH l 1 2 3', 'LMOVE l m LEFT RIGHT', 'EXEC'):
        reply = c.call(*words.split())
        true(reply[0] != '-' or b'unknown command' in reply[1], '%s: %r' % (words, reply))
    time.sleep(0.1)
    for name in (b'stays', b'h', b'x', b's', b'st', b'z', b'r', b'p', b'l', b'm'):
        content[0, name] = see(c, 0, name)


def reread(c, content):
    """What the real server makes of its own log: that does not tell of consumers who have never got anything."""
    c('DEBUG', 'LOADAOF')
    return {at: see(c, *at) for at in content}


def log_of(t, peer, *args):
    """A real server with an append-only file: (its content, the folder)."""
    real = t.start(binary=samples.peer(peer) and samples.peers[peer].binary, args=('--appendonly', 'yes') + args)
    c = real.conn()
    content = fill(c, peer)
    return real, c, content, os.path.join(real.dir, 'appendonlydir')


@suite.test
def append_only_folders(t):
    for peer in ('redis8', 'redis7', 'valkey9'):
        _, c, content, folder = log_of(t, peer, '--aof-use-rdb-preamble', 'no' if peer == 'redis7' else 'yes')
        change(c, content)
        content = reread(c, content)
        compare(t.start(args=['--import', folder]).conn(), content, False)   # all of it as commands
        c('BGREWRITEAOF')
        wait_until(lambda: b'aof_rewrite_in_progress:0' in c('INFO', 'persistence') and
                   b'aof_rewrite_scheduled:0' in c('INFO', 'persistence'), 20, 'the log is rewritten')
        c('SELECT', 0)
        c('SET', 'x', 'new')
        content[0, b'x'] = see(c, 0, b'x')
        found = t.start(start=False, args=['--appendonly', 'yes'])
        shutil.copytree(folder, os.path.join(found.dir, 'appendonlydir'))
        found.start()
        compare(found.conn(), content, False)


@suite.test
def append_only_file_with_a_snapshot_in_front(t):
    """As before Redis 7; cut within its last transaction, and elsewhere damaged."""
    real, c, content, folder = log_of(t, 'redis8')
    c('BGREWRITEAOF')
    wait_until(lambda: os.path.exists(os.path.join(folder, 'appendonly.aof.2.base.rdb')) and
               b'aof_rewrite_in_progress:0' in c('INFO', 'persistence'), 20, 'the log is rewritten')
    change(c, content)
    content = reread(c, content)
    whole = b''
    for name in ('appendonly.aof.2.base.rdb', 'appendonly.aof.2.incr.aof'):
        with open(os.path.join(folder, name), 'rb') as f:
            whole += f.read()
    path = os.path.join(real.dir, 'old.aof')

    def write(data):
        with open(path, 'wb') as f:
            f.write(data)

    write(whole)
    compare(t.start(args=['--import', path]).conn(), content, False)
    write(whole[:whole.rindex(b'EXEC') + 2])
    cut = t.start(args=['--import', path])
    true(b'middle of a transaction, which was skipped' in cut.log(), cut.log_tail())
    equal(cut.conn()('EXISTS', 'l', 'm'), 0)
    true('middle of a command or transaction' in refuses(t, path, '--aof-load-truncated', 'no'), 'the end')
    write(whole + b'*1\r\n$7\r\nUNKNOWN\r\n')
    true(('at byte %d: weft cannot replay this command: UNKNOWN' % len(whole)) in refuses(t, path), 'where')


@suite.test
def damaged(t):
    _, path = snapshot('redis8', t.server.dir)
    with open(path, 'rb') as f:
        whole = f.read()
    r = random.Random(3)
    for i in range(12):
        bad = bytearray(whole)
        at = r.randrange(len(bad))
        if i % 3:
            bad[at] ^= 1 << r.randrange(8)
        else:
            del bad[at:]
        with open(path, 'wb') as f:
            f.write(bad)
        true('at byte' in refuses(t, path), 'where')
    true('No such file' in refuses(t, path + '.none'), 'a file that is not there')


def exports(t, peer, readers):
    """What a real server has saved goes through weft into real servers."""
    content, path = snapshot(peer, t.server.dir)
    out = path + '.out'
    server = t.start(start=False, port=servers.free_port())
    words = server.command() + ['--import', path, '--export', out]
    first = subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, cwd=server.dir, timeout=60)
    equal(first.returncode, 0, first.stdout.decode()[-500:])
    true(b'Exported %d keys' % len(content) in first.stdout, 'how many')
    before = sum_of(out)
    equal(subprocess.run(words, stdout=subprocess.DEVNULL, cwd=server.dir, timeout=60).returncode, 1)
    equal(sum_of(out), before, 'a file that was there')
    for reader in readers:
        binary = samples.peer(reader) and samples.peers[reader].binary
        checked = subprocess.run([binary.replace('-server', '-check-rdb'), out], stdout=subprocess.PIPE, timeout=60)
        equal(checked.returncode, 0, checked.stdout.decode()[-500:])
        real = t.start(binary=binary, start=False)
        shutil.copy(out, os.path.join(real.dir, 'dump.rdb'))
        real.start()
        compare(real.conn(), content, False)


@suite.test
def functions_are_kept(t):
    """weft gives back those that it has got, also after a start from its own data."""
    real = samples.peer('redis8')
    real('FLUSHALL')
    real('SET', 'k', 'v')
    real('FUNCTION', 'LOAD', 'REPLACE', "#!lua name=kept\nredis.register_function('f', function() return 1 end)")
    real('SAVE')
    ours = t.start(start=False, args=['--appendonly', 'yes'])
    shutil.copy(os.path.join(real('CONFIG', 'GET', 'dir')[1].decode(), 'dump.rdb'), ours.dir)
    real('FUNCTION', 'FLUSH')
    ours.start()
    wait_until(lambda: glob.glob('weft-data/*.image', root_dir=ours.dir), 20, 'there is an image')
    ours.restart()
    equal(ours.conn()('GET', 'k'), b'v')
    ours.process.terminate()
    ours.process.wait()
    out = os.path.join(ours.dir, 'out')
    equal(subprocess.run(ours.command() + ['--export', out], stdout=subprocess.DEVNULL, cwd=ours.dir,
                         timeout=60).returncode, 0)
    back = t.start(binary=samples.peers['redis8'].binary, start=False)
    shutil.copy(out, os.path.join(back.dir, 'dump.rdb'))
    ours.process = None
    back.start()
    equal(back.conn()('FCALL', 'f', 0), 1)


@suite.test
def export_with_deadlines_of_fields(t):
    exports(t, 'redis8', ['redis8'])


@suite.test
def export_for_all(t):
    exports(t, 'redis7', ['redis7', 'redis8', 'valkey9'])


def real_with(t, server):
    """A real server with the snapshot that this one has left beside its image."""
    real = t.start(binary=samples.peer('redis8') and samples.peers['redis8'].binary, start=False)
    shutil.copy(os.path.join(server.dir, 'weft-data', 'weft.rdb'), os.path.join(real.dir, 'dump.rdb'))
    real.start()
    return real.conn()


@suite.test
def each_save_leaves_a_snapshot(t):
    ours = t.start(args=['--save-rdb', 'yes', '--save', ''])
    c = ours.conn()
    content = fill(c, 'redis8')
    equal(c('SAVE'), b'OK')
    compare(real_with(t, ours), content, False)
    c('SET', 'one', 'more')
    os.mkdir(os.path.join(ours.dir, 'weft-data', 'weft.rdb.new'))   # in its way
    true(b'weft.rdb of save-rdb is not' in c.call('SAVE')[1], 'SAVE says what has failed')
    equal(ours.info('persistence')['save_rdb_last_status'], 'err')
    equal(ours.info('persistence')['rdb_last_bgsave_status'], 'ok')
    compare(real_with(t, ours), content, False)


@suite.test
def such_a_snapshot_shows_one_moment(t):
    """Keys get other names all the time, and in each transaction one counter gives what the other takes."""
    ours = t.start(args=['--save-rdb', 'yes', '--appendonly', 'yes'])
    c = ours.conn()
    count = 20000
    c.pipeline([('SET', 'k%d' % i, 'x' * 100) for i in range(count)])
    stop = threading.Event()

    def rename():
        with ours.conn() as own:
            names, rng = list(range(count)), random.Random(1)
            while not stop.wait(0.002):
                lines = []
                for i in rng.sample(range(count), 50):
                    lines += [('MULTI',), ('RENAME', 'k%d' % names[i], 'k%d' % (names[i] + count)),
                              ('INCR', 'given'), ('DECR', 'taken'), ('EXEC',)]
                    names[i] += count
                own.pipeline(lines)

    wait_until(lambda: ours.info()['rdb_bgsave_in_progress'] == '0', 20, 'the log has its first image')
    thread = threading.Thread(target=rename)
    thread.start()
    try:
        wait_until(lambda: c('GET', 'given'), 60, 'keys are renamed')
        for _ in range(4):
            given = int(c('GET', 'given'))
            equal(c('SAVE'), b'OK')
            real = real_with(t, ours)
            equal(real('DBSIZE'), count + 2)
            equal(int(real('GET', 'given')), -int(real('GET', 'taken')))
            true(int(real('GET', 'given')) >= given, 'what was there before')
    finally:
        stop.set()
        thread.join()


if __name__ == '__main__':
    suite.main()
