#!/usr/bin/python3
"""Scripts that lock only their KEYS: they run beside what holds other partitions, and stay atomic."""
import collections
import concurrent.futures
import os
import random
import re
import select
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster, member_args  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import insist  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('confined-scripts', spread=True)

TRANSFER = ("local a, b = redis.call('GET', KEYS[1]), redis.call('GET', KEYS[2]) "
            "redis.call('SET', KEYS[1], a - 1) redis.call('SET', KEYS[2], b + 1)")
STRAYING = TRANSFER.replace('KEYS[2]', 'ARGV[1]')
ACCOUNTS = ['account%d' % i for i in range(6)]


def warmed(c, script, *arguments):
    """The second run finds the proof."""
    name = c('SCRIPT', 'LOAD', script)
    for _ in range(2):
        c('EVALSHA', name, *arguments)
    return name


@suite.test
def it_runs_while_another_partition_is_locked(t):
    s = t.start(shards=4)
    holder, confined, straying = s.conn(), s.conn(), s.conn()
    names = [warmed(confined, "return redis.call('INCR', KEYS[1])", 1, 'a'),
             warmed(straying, "return redis.call('INCR', ARGV[1])", 1, 'b', 'b')]
    holder('SET', 'held', 'ab' * 3000)
    equal(len(set(re.findall(rb' shard=(\d+)', holder('CLIENT', 'LIST')))), 3, 'each has a shard of its own')

    def waits():
        """A slow transaction keeps one partition. False: it began too late or ended too soon."""
        holder.send([('MULTI',), *[('LCS', 'held', 'held', 'LEN')] * 8, ('EXEC',)])
        time.sleep(0.03)
        straying.send([('EVALSHA', names[1], 1, 'b', 'b')])
        time.sleep(0.03)
        confined('EVALSHA', names[0], 1, 'a')
        is_ahead = not select.select([holder.sock, straying.sock], [], [], 0.02)[0]
        straying.read()
        for _ in range(10):
            holder.read()
        return is_ahead
    wait_until(waits, 60, 'it has run while the other script waited')


@suite.test
def sums_hold_beside_scripts_that_stray(t):
    s = t.start(shards=4)
    c = s.conn()
    c('MSET', *(word for account in ACCOUNTS for word in (account, 0)))

    def work(seed):
        rng, moved = random.Random(seed), collections.Counter()
        with s.conn() as own:
            for _ in range(150):
                pairs = [rng.sample(ACCOUNTS, 2) for _ in range(20)]
                moved.subtract(payer for payer, _ in pairs)
                moved.update(payee for _, payee in pairs)
                name = own('SCRIPT', 'LOAD', TRANSFER)
                lines = [('EVALSHA', name, 2, *pair) if seed else ('EVAL', STRAYING, 1, *pair) for pair in pairs]
                *replies, balances = own.pipeline(lines + [('MGET', *ACCOUNTS)])
                equal([plain(reply) for reply in replies], [None] * len(pairs))
                equal(sum(map(int, plain(balances))), 0)
        return moved
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        moves = list(pool.map(work, range(4)))
    wanted = [sum(moved[account] for moved in moves) for account in ACCOUNTS]
    true(any(wanted), 'the transfers do not cancel out')
    equal(list(map(int, c('MGET', *ACCOUNTS))), wanted, 'each transfer has run once')


@suite.test
def it_serves_waiters_and_is_forgotten_like_any_script(t):
    s = t.start(shards=2)
    c, mover, popper = s.conn(), s.conn(), s.conn()
    name = warmed(c, "return redis.call('RPUSH', KEYS[1], ARGV[1])", 1, 'other', 'x')
    mover.send([('BLMOVE', 'from', 'to', 'LEFT', 'LEFT', 0)])
    popper.send([('BLPOP', 'to', 0)])
    wait_until(lambda: s.info('clients')['blocked_clients'] == '2', 30, 'both wait')
    equal(c('EVALSHA', name, 1, 'from', 'job'), 1)
    equal((plain(mover.read()), plain(popper.read())), (b'job', [b'to', b'job']))
    c('SCRIPT', 'FLUSH')
    true(c.call('EVALSHA', name, 1, 'from', 'job')[1].startswith(b'NOSCRIPT'), 'its hint outlives it')


# ---- functions, and scripts that pause ----

SPIN = "if ARGV[1] == 'write' then redis.call('SET', KEYS[1], 'half') end while ARGV[1] do end"
LIBRARY = """#!lua name=lib
local step, unit, enabled, calls, seen = %d, 'hits', true, 0, {}
local function hit(key) return redis.call('INCRBY', key, step) end
local same = hit
local add = redis.register_function
add('limit', function(keys) for _, key in ipairs(keys) do hit(key) end return {step, unit, enabled, same == hit} end)
add('count', function() calls = calls + 1 return calls end)
add('counted', function() return calls end)
add('remember', function(keys) seen[#seen + 1] = keys[1] return #seen end)
add('third', function() return cjson.encode(1 / 3) end)
add('precision', function(_, args) if args[1] then cjson.encode_number_precision(tonumber(args[1])) end end)
add('global', function() return ARGV end)
add('old_api', function() return type(redis.replicate_commands) end)
add('fail', function(keys) return hit(keys[1]) + unit end)
add('spin', function(KEYS, ARGV) """ + SPIN + " end)"


def spread(t, count, **options):
    """A server that never says BUSY, and a connection to each of its shards."""
    s = t.start(shards=count, **options)
    conns = [s.conn() for _ in range(count)]
    for c in conns:
        c('CONFIG', 'SET', 'busy-reply-threshold', 0)
    equal(len(set(re.findall(rb' shard=(\d+)', c('CLIENT', 'LIST')))), count, 'each has a shard of its own')
    c('FUNCTION', 'LOAD', LIBRARY % 1)
    return s, conns


def is_error(reply, code):
    return isinstance(reply[1], bytes) and reply[1].startswith(code)


def await_pause(c, other_kind):
    """KILL of the wrong kind ends nothing."""
    wait_until(lambda: not is_error(c.call(other_kind, 'KILL'), b'NOTBUSY'), 30, 'it has paused')


@suite.test
def they_run_beside_an_endless_function_until_it_is_busy(t):
    _, (spinner, c) = spread(t, 2)
    lines = [('FCALL', 'limit', 2, 'a', 'b'),
             ('EVAL', "for _, key in ipairs(KEYS) do redis.call('INCR', key) end", 2, 'a', 'b'),
             ('EVAL', "redis.call('INCR', KEYS[1] .. ':n')", 1, '{a}')]
    c.pipeline(lines * 2)
    spinner('FCALL', 'spin', 1, 'held')
    spinner.send([('FCALL', 'spin', 1, 'held', 'read')])
    await_pause(c, 'SCRIPT')
    c.pipeline(lines)
    equal(c('MGET', 'a', 'b', '{a}:n'), [b'6', b'6', b'3'])
    equal(c('FUNCTION', 'STATS')[1][3], [b'FCALL', b'spin', b'1', b'held', b'read'])
    c('CONFIG', 'SET', 'busy-reply-threshold', 1)
    wait_until(lambda: is_error(c.call('GET', 'a'), b'BUSY'), 30, 'other keys are refused too')
    c('FUNCTION', 'KILL')
    true(is_error(spinner.read(), b'ERR Script killed by user'), 'it was killed')
    equal(spinner('FCALL', 'spin', 1, 'held'), None)


@suite.test
def those_on_ordinary_keys_stay_confined_beside_home_patterns(t):
    s, (spinner, c) = spread(t, 2, args=[*member_args(1), '--cluster-home-keys', 'h:* {t}:n'])
    insist(s, 'EXISTS', 'h:')
    appends = "return redis.call('INCR', KEYS[1] .. ':n')"
    ordinary = [('FCALL', 'limit', 2, 'a', 'b'), ('EVAL', appends, 1, '{a}')]
    at_home = [('FCALL', 'limit', 2, 'a', 'h:a'), ('FCALL', 'limit', 1, 'h:a'), ('EVAL', appends, 1, '{t}')]
    c.pipeline((ordinary + at_home) * 3 + ordinary)
    equal(c('MGET', 'a', 'h:a', '{t}:n'), [b'7', b'6', b'3'])
    spinner('FCALL', 'spin', 1, 'held')
    spinner.send([('FCALL', 'spin', 1, 'held', 'read')])
    await_pause(c, 'SCRIPT')
    c.pipeline(ordinary)
    equal((c('INCR', 'h:a'), c('MGET', 'b', '{a}:n')), (7, [b'5', b'5']))
    c('FUNCTION', 'KILL')
    true(is_error(spinner.read(), b'ERR Script killed by user'), 'it was killed')


@suite.test
def they_are_confined_if_all_keys_are_home_keys(t):
    s, (spinner, c) = spread(t, 2, args=[*member_args(1), '--cluster-home-keys', '*'])
    insist(s, 'EXISTS', 'h:')
    calls = [('FCALL', 'limit', 2, 'a', 'b'), ('EVAL', "return redis.call('INCR', KEYS[1] .. ':n')", 1, '{a}')]
    c.pipeline(calls * 3)
    spinner('FCALL', 'spin', 1, 'held')
    spinner.send([('FCALL', 'spin', 1, 'held', 'read')])
    await_pause(c, 'SCRIPT')
    c.pipeline(calls)
    equal(c('MGET', 'a', 'b', '{a}:n'), [b'4'] * 3)
    c('FUNCTION', 'KILL')
    true(is_error(spinner.read(), b'ERR Script killed by user'), 'it was killed')


@suite.test
def endless_scripts_are_killed_one_by_one(t):
    _, (first, second, c) = spread(t, 3)
    names = [warmed(own, SPIN, 1, 'a') for own in (first, second)]
    first.send([('EVALSHA', names[0], 1, 'a', 'read')])
    await_pause(c, 'FUNCTION')
    second.send([('EVALSHA', names[1], 1, 'b', 'write')])
    wait_until(lambda: b'cmdstat_set:' in c('INFO', 'commandstats'), 30, 'the second has written')
    c('SCRIPT', 'KILL')
    true(is_error(first.read(), b'ERR Script killed by user'), 'the first was killed')
    await_pause(c, 'FUNCTION')
    true(is_error(c.call('SCRIPT', 'KILL'), b'UNKILLABLE'), 'the second has written')
    c('CONFIG', 'SET', 'busy-reply-threshold', 1)
    true(is_error(c.call('GET', 'b'), b'BUSY'), 'its write stays hidden')
    c.send([('SHUTDOWN', 'NOSAVE')])


@suite.test
def replies_are_those_of_one_shard(t):
    """One shard runs no copies, and locks everything."""
    (_, [reference]), (_, conns) = spread(t, 1), spread(t, 3)
    rng = random.Random(1)
    functions = ['limit', 'count', 'counted', 'remember', 'third', 'precision', 'global', 'old_api', 'fail']
    scripts = ["return redis.call('INCR', KEYS[1] .. 'x}')", "return redis.call('MGET', unpack(KEYS))",
               "cjson.encode_number_precision(2)"]
    for n in range(3000):
        keys = rng.sample(['a', 'b', '{a}', '{b}c', '{}d', '{e'], rng.randrange(3))
        if n % 200 == 0:
            line = ('FUNCTION', 'LOAD', 'REPLACE', LIBRARY % n)
        elif n % 1000 == 700:
            line = ('FCALL', 'precision', 1, 'a', 5)
        elif n % 500 == 470:
            line = ('SCRIPT' if n % 1000 < 500 else 'FUNCTION', 'FLUSH')
        elif rng.random() < 0.3:
            line = ('EVAL', rng.choice(scripts), len(keys), *keys)
        else:
            line = (rng.choice(['FCALL'] * 9 + ['FCALL_RO']), rng.choice(functions), len(keys), *keys)
        equal(rng.choice(conns).call(*line), reference.call(*line), repr(line))


@suite.test
def a_stop_keeps_the_writes_beside_a_script_and_none_of_its_own(t):
    s, (spinner, c) = spread(t, 2, args=['--appendonly', 'yes'])
    spinner.send([('EVALSHA', warmed(spinner, SPIN, 1, 'a'), 1, 'a', 'write')])
    wait_until(lambda: b'cmdstat_set:' in c('INFO', 'commandstats'), 30, 'it has written')
    c('SET', 'b', 'beside')
    s.restart()
    equal(s.conn()('MGET', 'a', 'b'), [None, b'beside'])


def transfer_slowly(connect, observer):
    """Each transfer pauses between its writes. The observer must never see half of one."""
    slow = "redis.call('DECR', KEYS[1]) for i = 1, 500000 do end redis.call('INCR', KEYS[2])"

    def work(seed):
        rng = random.Random(seed)
        with connect() as own:
            for _ in range(60):
                own('EVAL', slow, 2, *rng.sample(ACCOUNTS, 2))
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        jobs = [pool.submit(work, seed) for seed in range(4)]
        while not all(job.done() for job in jobs):
            equal(sum(int(balance or 0) for balance in observer('MGET', *ACCOUNTS)), 0)
    for job in jobs:
        job.result()
    balances = connect()('MGET', *ACCOUNTS)
    wait_until(lambda: observer('MGET', *ACCOUNTS) == balances, 60, 'it has all transfers')


@suite.test
def a_replica_gets_paused_scripts_whole(t):
    primary, replica = t.start(shards=3), t.start(shards=2)
    observer = replica.conn()
    observer('REPLICAOF', '127.0.0.1', primary.port)
    wait_until(lambda: replica.info('replication')['master_link_status'] == 'up', 60, 'it follows')
    transfer_slowly(primary.conn, observer)


@suite.test
def a_causal_peer_gets_paused_scripts_whole(t):
    with Cluster(t, 2, args=['--consistency', 'causal']) as cluster:
        writer, reader = cluster.nodes.values()
        writer.conn()('CONFIG', 'SET', 'shards', 3)
        transfer_slowly(writer.conn, reader.conn())


if __name__ == '__main__':
    suite.main()
