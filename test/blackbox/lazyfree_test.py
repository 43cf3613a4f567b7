#!/usr/bin/python3
"""Large values are freed, moved and cut in slices: nobody waits for it who does not need the key. Memory comes back,
counters tell, and what waits to be freed makes room before a write is refused or a key is evicted.
"""
import math
import os
import subprocess
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
from delays import Pinger  # noqa: E402
from harness import Suite, equal, out_of_bounds, true, wait_until  # noqa: E402
from server import ROOT, Machine, Server  # noqa: E402

suite = Suite('lazy free')
MB = 1 << 20
COUNT = int(os.environ.get('WEFT_LAZYFREE_COUNT', '2000000'))
WORST_MS = 40  # a shard that frees so many elements at once stands still for 75 ms and more
ROUNDS = 3     # the machine may be busy


def info(c, section, name):
    for line in c('INFO', section).split(b'\r\n'):
        if line.startswith(name + b':'):
            return int(line.split(b':', 1)[1])
    raise AssertionError('no %s in INFO %s' % (name.decode(), section))


def fill(c, command, key, count, form, step=2000):
    for at in range(0, count, step * 10):
        batch = []
        for start in range(at, min(at + step * 10, count), step):
            args = [command, key]
            for i in range(start, min(start + step, count)):
                args += [part % i for part in form]
            batch.append(args)
        for reply in c.pipeline(batch):
            if isinstance(reply, tuple) and reply[0] == '-':
                raise AssertionError(reply)


def worst_ping(server, c, action):
    """Runs the action; the longest round trip of another client until all is freed, and how long that took."""
    with Pinger(server) as pinger:
        before, began = info(c, 'memory', b'used_memory'), time.perf_counter()
        action()
        wait_until(lambda: info(c, 'memory', b'lazyfree_pending_objects') == 0, 60, 'all is freed', 0.005)
        took = time.perf_counter() - began
    return pinger.worst_ms(), took, before


def measure(t, name, make, action, freed):
    """`make` fills the key "big"; `action` takes it away."""
    s = t.start(shards=1)  # the other client is on the shard that frees
    c = s.conn(timeout=300)
    best = None
    machine = Machine()
    for attempt in range(ROUNDS):
        c('FLUSHALL')
        make(c)
        c('CONFIG', 'RESETSTAT')
        worst, took, before = worst_ping(s, c, lambda: action(c))
        best = worst if best is None else min(best, worst)
        after = info(c, 'memory', b'used_memory')
        print('  %-28s worst round trip %.2f ms while %d MB were freed in %.0f ms' %
              (name, worst, (before - after) // MB, took * 1000), flush=True)
        equal(info(c, 'memory', b'lazyfreed_objects'), 1)
        true(before - after > freed, '%s: memory came back: %d of %d' % (name, before - after, freed))
        if best < WORST_MS:
            return
    raise out_of_bounds(machine, '%s: another client waited for %.1f ms' % (name, best))


def make_set(c):
    fill(c, b'SADD', b'big', COUNT, [b'member:%012d'])


def make_zset(c):
    make_set(c)
    c('ZUNIONSTORE', 'big', '1', 'big')
    wait_until(lambda: info(c, 'memory', b'lazyfree_pending_objects') == 0, 60, 'the set is freed')


def make_hash(c):
    fill(c, b'HSET', b'big', COUNT, [b'field:%011d', b'%d'])


@suite.test
def unlink_of_a_set(t):
    measure(t, 'UNLINK set', make_set, lambda c: c('UNLINK', 'big'), COUNT * 17)


@suite.test
def unlink_of_a_sorted_set(t):
    measure(t, 'UNLINK sorted set', make_zset, lambda c: c('UNLINK', 'big'), COUNT * 25)


@suite.test
def set_over_a_hash(t):
    measure(t, 'SET over a hash', make_hash, lambda c: c('SET', 'big', 'small'), COUNT * 20)


@suite.test
def expiry_of_a_sorted_set(t):
    def expire(c):
        c('PEXPIRE', 'big', '1')
        wait_until(lambda: c('EXISTS', 'big') == 0, 10, 'the key expires')
    measure(t, 'expiry of a sorted set', make_zset, expire, COUNT * 25)


# What else frees, moves or cuts: the worst that another client meets, here and at the peers. "other" is in another
# partition than "big".
SLICED = 300000
SLICED_MS = 10
OPERATIONS = [
    ('ZREMRANGEBYRANK', b'ZADD', [b'%d', b'member:%012d'], ['ZREMRANGEBYRANK', 'big', 10, SLICED // 2]),
    ('ZREMRANGEBYSCORE', b'ZADD', [b'%d', b'member:%012d'], ['ZREMRANGEBYSCORE', 'big', 10, '+inf']),
    ('RENAME sorted set', b'ZADD', [b'%d', b'member:%012d'], ['RENAME', 'big', 'other']),
    ('RENAME hash', b'HSET', [b'field:%011d', b'%d'], ['RENAME', 'big', 'other']),
    ('COPY set', b'SADD', [b'member:%012d'], ['COPY', 'big', '{big}:2']),
    ('LTRIM', b'RPUSH', [b'member:%012d'], ['LTRIM', 'big', SLICED // 4, SLICED // 2]),
    ('DEL sorted set', b'ZADD', [b'%d', b'member:%012d'], ['DEL', 'big']),
]


def worst_beside(server, c, command, form, action):
    """The longest round trip of another client until the one that asked has got its next answer, too; in ms."""
    c('FLUSHALL')
    fill(c, command, b'big', SLICED, form)
    with Pinger(server) as pinger:
        c(*[str(word) for word in action])
        c('TYPE', 'big')
    return pinger.worst_ms()


def peers():
    for name in ('redis8', 'valkey9'):
        got = subprocess.run(['sh', os.path.join(ROOT, 'tools', 'peers.sh'), name], stdout=subprocess.PIPE,
                             stderr=subprocess.DEVNULL, universal_newlines=True)
        if got.returncode == 0:
            yield name, got.stdout.strip()


@suite.test
def what_moves_and_cuts(t):
    """Also beside the peers, which do some of it in one piece."""
    s = t.start(shards=1)
    c = s.conn(timeout=100)
    machine, late = Machine(), []
    others = [(name, Server(path)) for name, path in peers()]
    try:
        for name, command, form, action in OPERATIONS:
            best = math.inf
            for _ in range(ROUNDS):
                if best > SLICED_MS:
                    best = min(best, worst_beside(s, c, command, form, action))
            beside = ['%s %.1f' % (peer, worst_beside(p, p.conn(timeout=100), command, form, action))
                      for peer, p in others]
            print('  %-18s worst round trip %.1f ms; %s' % (name, best, ', '.join(beside)), flush=True)
            if best > SLICED_MS:
                late.append('%s: %.1f ms' % (name, best))
    finally:
        for _, peer in others:
            peer.stop()
    if late:
        raise out_of_bounds(machine, 'another client waited for ' + ', '.join(late))


@suite.test
def flush_of_one_of_two_databases(t):
    s = t.start(shards=1)
    c = s.conn()
    for i in range(0, 400000, 1000):
        c.pipeline([[b'SET', b'key:%d' % (i + j), b'value'] for j in range(1000)])
    c('SELECT', '1')
    for i in range(0, 4000, 1000):  # in every partition
        c.pipeline([[b'SET', b'key:%d' % (i + j), b'value'] for j in range(1000)])
    c('SELECT', '0')
    c('CONFIG', 'RESETSTAT')
    worst, took, before = worst_ping(s, c, lambda: c('FLUSHDB'))
    print('  FLUSHDB of 400,000 keys: worst round trip %.2f ms, freed in %.0f ms' % (worst, took * 1000))
    equal(c('DBSIZE'), 0)
    true(before - info(c, 'memory', b'used_memory') > 400000 * 20, 'memory came back')
    equal(info(c, 'memory', b'lazyfreed_objects'), 400000)
    c('SELECT', '1')
    equal(c('DBSIZE'), 4000)


@suite.test
def what_waits_makes_room(t):
    """noeviction: nothing is refused while freeing what waits would do; evicting policies: nothing else is evicted."""
    for policy in ('noeviction', 'allkeys-lru'):
        s = t.start(args=['--maxmemory-policy', policy], shards=2)
        c = s.conn()
        fill(c, b'SADD', b'big', 1000000, [b'member:%012d'])
        for i in range(200):
            c('SET', 'other:%d' % i, 'x')
        used = info(c, 'memory', b'used_memory')
        c('CONFIG', 'SET', 'maxmemory', str(used + 3 * MB))
        value = b'v' * 100000
        equal(c('UNLINK', 'big'), 1)
        for i in range(0, 150, 3):  # what a pipeline keeps in the server's buffers is used memory, too
            for reply in c.pipeline([[b'SET', b'new:%d' % (i + j), value] for j in range(3)]):
                equal(reply, ('+', b'OK'), '%s, write %d' % (policy, i))
        equal(info(c, 'stats', b'evicted_keys'), 0)
        wait_until(lambda: info(c, 'memory', b'lazyfree_pending_objects') == 0, 30, 'all is freed')
        equal(info(c, 'memory', b'lazyfreed_objects'), 1)
        c.close()


@suite.test
def it_moves_with_its_partition(t):
    s = t.start(shards=2)
    c = s.conn()
    for key in (b'a', b'b', b'c', b'd'):
        fill(c, b'SADD', key, 300000, [b'member:%012d'])
    full = info(c, 'memory', b'used_memory')
    c.pipeline([[b'UNLINK', b'a', b'b', b'c', b'd'], [b'CONFIG', b'SET', b'shards', b'5']])
    c('CONFIG', 'SET', 'shards', '3')
    wait_until(lambda: info(c, 'memory', b'lazyfree_pending_objects') == 0, 30, 'all is freed')
    wait_until(lambda: info(c, 'memory', b'used_memory') < full - 4 * 300000 * 17, 5, 'memory came back')
    equal(info(c, 'memory', b'lazyfreed_objects'), 4)
    c.close()
    # Stopping in the midst of it is clean.
    c = s.conn()
    fill(c, b'SADD', b'a', 300000, [b'member:%012d'])
    c('UNLINK', 'a')


if __name__ == '__main__':
    suite.main()
