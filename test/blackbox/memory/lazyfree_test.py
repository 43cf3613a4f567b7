#!/usr/bin/python3
"""Large values are freed, moved and cut in slices: nobody waits for it who does not need the key. Memory comes back,
counters tell, and what waits to be freed makes room before a write is refused or a key is evicted.
How long clients wait is measured by bench/stalls.py.
"""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true, wait_until  # noqa: E402
from heavy import fill, info, operations  # noqa: E402

suite = Suite('lazy free')
MB = 1 << 20
COUNT = int(os.environ.get('WEFT_LAZYFREE_COUNT', '200000'))
LEAST_SLICES = 10


def start_sliced(t):
    """With short slices: the work on a value of this size takes far more than LEAST_SLICES of them."""
    return t.start(['--background-slice-us', 20], shards=1)


def in_slices(server, c, *command):
    """Runs the command, and asserts that the work it leaves is spread over many iterations of the event loop, in each
    of which other clients are served. Returns the bytes that came back."""
    before, polls = info(c, 'memory', b'used_memory'), []

    def is_done():
        server.settle()
        polls.append(1)
        return info(c, 'memory', b'lazyfree_pending_objects') == 0
    c('CONFIG', 'RESETSTAT')
    c(*command)
    wait_until(is_done, 5, 'all is freed')
    slices = info(c, 'stats', b'eventloop_cycles') - 2 * len(polls)
    print('    %s: %d slices' % (command[0], slices), flush=True)
    true(slices >= LEAST_SLICES, '%s: all was done in %d iterations of the event loop' % (command[0], slices))
    return before - info(c, 'memory', b'used_memory')


def is_freed_lazily(t, make, command, least_bytes):
    """`make` fills the key "big"; the command takes it away."""
    s = start_sliced(t)
    c = s.conn()
    make(c)
    freed = in_slices(s, c, *command)
    equal(info(c, 'memory', b'lazyfreed_objects'), 1)
    true(freed > least_bytes, 'memory came back: %d of %d' % (freed, least_bytes))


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
    is_freed_lazily(t, make_set, ['UNLINK', 'big'], COUNT * 17)


@suite.test
def unlink_of_a_sorted_set(t):
    is_freed_lazily(t, make_zset, ['UNLINK', 'big'], COUNT * 25)


@suite.test
def set_over_a_hash(t):
    is_freed_lazily(t, make_hash, ['SET', 'big', 'small'], COUNT * 20)


@suite.test
def expiry_of_a_sorted_set(t):
    s = start_sliced(t)
    c = s.conn()
    make_zset(c)
    c('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    c('PEXPIRE', 'big', 1)
    c('DEBUG', 'SLEEP', 0.005)
    true(in_slices(s, c, 'EXISTS', 'big') > COUNT * 25, 'memory came back')
    equal((c('DBSIZE'), info(c, 'memory', b'lazyfreed_objects')), (0, 1))


@suite.test
def what_moves_and_cuts(t):
    s = start_sliced(t)
    c = s.conn()
    for name, adds, form, command, question, answer in operations(COUNT // 2):
        c('FLUSHALL')
        fill(c, adds, b'big', COUNT // 2, form)
        if name == 'LTRIM':     # drops whole nodes, without touching their elements
            c(*command)
        else:
            in_slices(s, c, *command)
        equal(c(question), answer, name)


@suite.test
def flush_of_one_of_two_databases(t):
    s = start_sliced(t)
    c = s.conn()
    c('DEBUG', 'POPULATE', 400000)
    c('SELECT', '1')
    c('DEBUG', 'POPULATE', 4000)  # in every partition
    c('SELECT', '0')
    true(in_slices(s, c, 'FLUSHDB') > 400000 * 20, 'memory came back')
    equal(c('DBSIZE'), 0)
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
        fill(c, b'SADD', key, 100000, [b'member:%012d'])
    full = info(c, 'memory', b'used_memory')
    c.pipeline([[b'UNLINK', b'a', b'b', b'c', b'd'], [b'CONFIG', b'SET', b'shards', b'5']])
    c('CONFIG', 'SET', 'shards', '3')
    wait_until(lambda: info(c, 'memory', b'lazyfree_pending_objects') == 0, 30, 'all is freed')
    wait_until(lambda: info(c, 'memory', b'used_memory') < full - 4 * 100000 * 17, 5, 'memory came back')
    equal(info(c, 'memory', b'lazyfreed_objects'), 4)
    c.close()
    # Stopping in the midst of it is clean.
    c = s.conn()
    fill(c, b'SADD', b'a', 100000, [b'member:%012d'])
    c('UNLINK', 'a')


if __name__ == '__main__':
    suite.main()
