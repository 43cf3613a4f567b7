#!/usr/bin/python3
"""Scripts: whatever a command answers reaches a script, and through it the client, as in a real Redis 8.0 (random
commands of the differential test, called by EVAL); all shards know what one has answered; scripts are atomic towards
everybody else, whatever keys they make up; a long one stops only who needs keys.
"""
import hashlib
import os
import random
import sys
import threading

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, '..', '..', 'support'))
sys.path.insert(0, os.path.join(HERE, '..', '..', 'differential'))
import commands  # noqa: E402
import compare  # noqa: E402
import runner  # noqa: E402
from crowd import Crowd  # noqa: E402
from harness import Suite, equal, reference, true, wait_until  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('scripts', ['--enable-debug-command', 'yes'], spread=True)
COMMANDS = int(os.environ.get('WEFT_EVAL_COMMANDS', '10000'))
SEED = int(os.environ.get('WEFT_EVAL_SEED', '1'))


class Chance(commands.Draw):
    """The choices of a command, without hypothesis."""

    def __init__(self, seed):
        self.random = random.Random(seed)

    def int(self, low, high):
        return self.random.randint(low, high)


# How a script may hand a reply on. What a table's order decides (maps, sets) is compared as its command's reply is.
CALLERS = [b'return redis.call(unpack(ARGV))',
           b'return redis.pcall(unpack(ARGV))',
           b'redis.setresp(3) return redis.call(unpack(ARGV))',
           b'return {type(redis.pcall(unpack(ARGV))), 1}',
           b'local r = redis.pcall(unpack(ARGV)) return cjson.encode(type(r) == "table" and r.err or type(r))']
UNSTEADY = {b'INFO', b'TIME', b'HELLO', b'COMMAND', b'MEMORY', b'OBJECT', b'DEBUG', b'CONFIG', b'CLIENT', b'LATENCY',
            b'SLOWLOG', b'RESET', b'QUIT', b'LOLWUT', b'SORT', b'SORT_RO', b'DUMP', b'AUTH'}
TIMES = {b'TTL', b'PTTL', b'HTTL', b'HPTTL', b'EXPIRETIME', b'PEXPIRETIME', b'HEXPIRETIME', b'HPEXPIRETIME'}


def in_any_order(reply):
    """Sets and maps lose their order when they pass through Lua's tables."""
    items = compare.flat(reply)
    if items is None:
        return reply
    items = [in_any_order(i) for i in items]
    return reply[0], tuple(sorted(items, key=repr))


@suite.test
def replies_pass_through_scripts(t):
    seed = SEED * 100 + (t.options.shards or 0)
    print('    seed %d' % seed, flush=True)
    peer = reference()
    chance, language = Chance(seed), commands.Language()
    with t.server.conn() as weft, peer.conn() as real:
        real('FLUSHALL')
        done = 0
        while done < COMMANDS:
            if done % 2000 == 0:
                version = chance.pick([2, 3])
                for c in (weft, real):
                    c('FLUSHALL')
                    c('HELLO', version)
            batch = []
            for _ in range(50):
                words = chance.pick(language.fills)(chance) if chance.one_in(8) else language.command(chance)
                name = compare.name_of(words)
                # XTRIM ~ takes whole chunks, which differ. Of places that are equally far any may be among the first.
                is_open = b'~' in words or name.startswith(b'GEO') and b'COUNT' in [w.upper() for w in words]
                # Which of two deadlines is the later depends on the millisecond.
                is_open |= name.endswith(b'EXPIRE') and any(w.upper() in (b'GT', b'LT') for w in words)
                if runner.is_special(words) or name in UNSTEADY or name in TIMES or is_open:
                    continue
                caller = chance.pick(CALLERS)
                batch.append((words, [b'EVAL', caller, b'0'] + words))
            done += len(batch)
            lines = [line for _, line in batch]
            for (words, line), x, y in zip(batch, real.pipeline(lines), weft.pipeline(lines)):
                if x != y and in_any_order(x) != in_any_order(y):
                    raise AssertionError('%s\n  Redis: %.500r\n  weft:  %.500r' % (
                        runner.words_text(line)[:1000], x, y))


@suite.test
def what_one_shard_has_answered_all_know(t):
    conns = [t.server.conn() for _ in range(16)] # spread over the shards
    for i in range(100):
        text = b'return %d' % i
        name = hashlib.sha1(text).hexdigest()
        equal(conns[i % 16].call('SCRIPT', 'LOAD', text), ('$', name.encode()))
        for c in conns:
            equal(c.call('EVALSHA', name, 0), (':', i))
        if i % 10 == 0:
            equal(conns[i % 7].call('SCRIPT', 'FLUSH'), ('+', b'OK'))
            for c in conns:
                equal(c.call('SCRIPT', 'EXISTS', name), ('*', ((':', 0),)))
                equal(c.call('EVALSHA', name, 0)[1][:8], b'NOSCRIPT')
    for c in conns:
        c.close()


@suite.test
def keys_that_scripts_make_up(t):
    with t.server.conn() as c:
        for i in range(300):
            equal(c.call('EVAL', "redis.call('SET','a'..ARGV[1],1) return 1", 0, i), (':', 1))
        equal(c('DBSIZE'), 300)


ACCOUNTS = 40
MOVE = """local from, to, sum = 'acct:' .. ARGV[1], 'acct:' .. ARGV[2], tonumber(ARGV[3])
if tonumber(redis.call('get', from)) < sum then return 0 end
redis.call('decrby', from, sum) redis.call('incrby', to, sum) return 1"""
COUNT = "local sum = 0 for i = 0, %d do sum = sum + redis.call('get', 'acct:' .. i) end return sum" % (ACCOUNTS - 1)


@suite.test
def money_is_neither_made_nor_lost(t):
    """Scripts, transactions and plain commands on the same accounts."""
    keys = ['acct:%d' % i for i in range(ACCOUNTS)]
    with t.server.conn() as c:
        c('MSET', *[w for k in keys for w in (k, 100)])

    def by_script(c, stop, seed):
        r, n = random.Random(seed), 0
        while not stop.is_set():
            c('EVAL', MOVE, 0, r.randrange(ACCOUNTS), r.randrange(ACCOUNTS), r.randrange(60))
            n += 1
        return n

    def by_transaction(c, stop, seed):
        r, n = random.Random(seed), 0
        while not stop.is_set():
            a, b = r.sample(keys, 2)
            c.pipeline([['MULTI'], ['DECR', a], ['EVAL', "return redis.call('incr', KEYS[1])", 1, b], ['EXEC']])
            n += 1
        return n

    def counts(c, stop):
        n = 0
        while not stop.is_set():
            equal(c('EVAL', COUNT, 0), ACCOUNTS * 100, 'seen by a script')
            equal(sum(map(int, c('MGET', *keys))), ACCOUNTS * 100, 'seen by MGET')
            n += 1
        return n

    crowd = Crowd(t.server, rounds=300)
    for seed in range(3):
        crowd.add('scripts', by_script, seed)
    crowd.add('transactions', by_transaction, 9)
    for _ in range(2):
        crowd.add('counts', counts)
    crowd.run()


@suite.test
def a_long_script_stops_only_who_needs_keys(t):
    with t.server.conn() as runs, t.server.conn() as c, t.server.conn() as waits:
        c('CONFIG', 'SET', 'busy-reply-threshold', 300)
        runs.send([['EVAL', "while true do end", 0]])
        t.server.settle(cpu_s=0.03)
        waits.send([['GET', 'x']])
        for _ in range(100):
            equal(c('PING'), b'PONG')
        equal(waits.read()[1][:4], b'BUSY')
        equal(c('PING'), b'PONG', 'what needs no key is served while the script still runs')
        equal(c.call('SCRIPT', 'KILL'), ('+', b'OK'))
        equal(runs.read()[0], '-')
        wait_until(lambda: c.call('GET', 'x') == ('$', None), 2, 'keys are free again')
        # Below the threshold one waits, and is served.
        c('CONFIG', 'SET', 'busy-reply-threshold', 60000)
        runs.send([['EVAL', "for i = 1, 4e7 do end redis.call('set', 'x', 1) return 7", 0]])
        t.server.settle(cpu_s=0.03)
        equal(c('GET', 'x'), b'1')
        equal(runs.read(), (':', 7))
        c('CONFIG', 'SET', 'busy-reply-threshold', 5000)


@suite.test
def a_script_waits_for_what_is_still_removed(t):
    """Members that a command has removed go in slices; a script sees none of them, and may delete the key."""
    with t.server.conn() as c:
        for script, want in (('return redis.call("ZCARD", KEYS[1])', 5000), ('return redis.call("DEL", KEYS[1])', 1),
                             ('for i = 1, 3e6 do end return redis.call("ZCARD", KEYS[1])', 5000)):
            c('DEL', 'large')
            for i in range(0, 100000, 10000):
                c('ZADD', 'large', *[word for n in range(i, i + 10000) for word in (n, 'member:%d' % n)])
            replies = c.pipeline([['ZREMRANGEBYRANK', 'large', 0, 94999], ['EVAL', script, 1, 'large']])
            equal([plain(reply) for reply in replies], [95000, want], script)


@suite.test
def many_long_scripts_take_turns(t):
    """Each stands still and goes on, beside others and beside clients that go."""
    text = "for i = 1, 1000000 do end redis.call('incr', 'n') for i = 1, 1000000 do end return redis.call('incr', 'm')"
    with t.server.conn() as c:
        threads, answers = [], []
        c('CONFIG', 'SET', 'busy-reply-threshold', 600000)

        def run(goes):
            with t.server.conn() as mine:
                mine.send([['EVAL', text, 0]])
                if not goes:
                    answers.append(mine.read())
        for i in range(20):
            threads.append(threading.Thread(target=run, args=(i % 4 == 3,)))
            threads[-1].start()
        for thread in threads:
            thread.join(60)
        equal(sorted(a[0] for a in answers), [':'] * 15)
        wait_until(lambda: c('GET', 'n') == c('GET', 'm'), 10, 'scripts run to their end')
        true(15 <= int(c('GET', 'n')) <= 20, 'each runs once')


@suite.test
def scan_in_a_script_crosses_partitions(t):
    """Each step is a script of its own, which is too short to yield and so has marked no partition as its own."""
    c = t.server.conn()
    keys = {b'k%d' % i for i in range(20000)}
    c('MSET', *[word for key in keys for word in (key, 1)])
    seen, cursor = set(), None
    while cursor != b'0':
        cursor, found = c('EVAL', "return redis.call('SCAN', ARGV[1], 'COUNT', 50)", 0, cursor or 0)
        seen.update(found)
    equal(seen, keys)


def figures(c):
    return dict(line.split(':', 1) for line in c('INFO').decode().split('\r\n') if ':' in line)


@suite.test
def memory_is_counted(t):
    server = t.start()
    with server.conn() as c:
        before = figures(c)
        equal(before['number_of_cached_scripts'], '0')
        c('SCRIPT', 'LOAD', 'return "%s"' % ('x' * 1000000))
        loaded = figures(c)
        equal(loaded['number_of_cached_scripts'], '1')
        true(1000000 < int(loaded['used_memory_scripts_eval']) < 1010000, 'the cache has its size')
        true(int(loaded['used_memory_lua']) > 1000000, 'so has the state that compiled it')
        true(int(loaded['used_memory']) - int(before['used_memory']) > 1900000, 'both are used memory')
        equal(dict(zip(*[iter(c('MEMORY', 'STATS'))] * 2))[b'lua.caches'], int(loaded['used_memory_scripts_eval']))
        c('SCRIPT', 'FLUSH')
        wait_until(lambda: int(figures(c)['used_memory']) - int(before['used_memory']) < 200000, 5,
                   'what SCRIPT FLUSH has freed is free')
        for i in range(700):
            c('EVAL', 'return %d' % i, 0)
        after = figures(c)
        equal((after['number_of_cached_scripts'], after['evicted_scripts']), ('500', '200'))


if __name__ == '__main__':
    suite.main()
