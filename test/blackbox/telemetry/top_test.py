#!/usr/bin/python3
"""Where time and memory go: TOP, HOTKEYS, COMMANDLOG, and SLOWLOG with its times. What the server tells is compared
with what this test has sent, and with MEMORY USAGE. The full sizes: bench/truth.py."""
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import resp  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402

suite = Suite('top', spread=True)
SLOW = "local t = 0 for i = 1, 6e6 do t = t + i end return 1"   # holds all keys for some 30 ms, or more


def conn(server):
    c = server.conn()
    c('HELLO', 3)
    return c


def error_of(c, line):
    kind, text = c.call(*line.split())
    equal(kind, '-', line)
    return text.decode()


def rows(c, line):
    answer = c('TOP', *line.split())
    return answer[b'prefixes' if b'prefixes' in answer else b'keys']


def names(c, line):
    return [row.get(b'key', row.get(b'prefix')) for row in rows(c, line)]


def near(got, want, share, what):
    true(abs(got - want) <= share * want, '%s: %r is not within %g %% of %r' % (what, got, share * 100, want))


def after_a_whole_pass(c):
    began = time.monotonic()

    def is_fresh():
        asked = time.monotonic()
        return 0 <= c('TOP', 'PREFIXES')[b'age-ms'] < (asked - began) * 1000 - 2

    c('SET', 'changed', 1)
    c('DEL', 'changed')
    wait_until(is_fresh, 10, 'a pass that began after the last change')


# ---- hot keys

@suite.test
def hot_keys_by_each_measure_are_there_without_being_asked_for(t):
    server = t.start()
    cs = [conn(server) for _ in range(4)]
    c = cs[0]
    c('SET', 'wide', b'x' * 100000)
    c('RPUSH', 'long', *range(30000))
    for turn in range(400):     # in a fixed rhythm, which samples must not fall in with
        batch = [['GET', 'often' if i % 4 == 0 else 'rare:%d:%d' % (turn, i)] for i in range(64)]
        cs[turn % 4].pipeline(batch + ([['GET', 'wide'], ['SORT', 'long', 'LIMIT', 0, 1]] if turn % 10 == 0 else []))
    calls, net = (rows(c, 'HOTKEYS BY ' + by)[0] for by in ('CALLS', 'NET'))
    equal([calls[b'key'], net[b'key']], [b'often', b'wide'])
    by_cpu = rows(c, 'HOTKEYS BY CPU COUNT 64')     # a command that is preempted may get ahead of the SORTs
    times = [row[b'cpu-us'] for row in by_cpu]
    equal(times, sorted(times, reverse=True))
    cpu, = (row for row in by_cpu if row[b'key'] == b'long')
    near(calls[b'calls'], 400 * 16, 0.4, 'calls')       # at worst 100 samples: four deviations
    equal((net[b'calls'], cpu[b'calls']), (41, 41), 'heavy commands are all counted')
    near(net[b'net-bytes'], 41 * 100000, 0.001, 'bytes')
    near(c('TOP', 'HOTKEYS')[b'calls'], 400 * 64, 0.05, 'all calls')
    past, = c('HOTKEYS', 'GET')
    equal((past[b'tracking-active'], past[b'by-calls'][0], past[b'by-net-bytes'][0]), (0, b'often', b'wide'))
    equal(names(c, 'HOTKEYS AGO 200 LAST 30'), [], 'before the start')
    c('CONFIG', 'SET', 'shards', 1)
    for last in (60, 900):
        equal(rows(c, 'HOTKEYS COUNT 1 LAST %d' % last), [calls], 'what shards that have ended had counted')
    c('CONFIG', 'SET', 'track-hot-keys', 'no')
    true('track-hot-keys' in error_of(c, 'TOP HOTKEYS'), 'it names the directive')
    equal(c('HOTKEYS', 'GET'), None)


@suite.test
def a_key_is_not_hot_for_having_been_sampled(t):
    c = conn(t.start())
    c.pipeline([['GET', 'once:%d' % i] for i in range(50000)])
    equal([row for row in rows(c, 'HOTKEYS COUNT 64') if row[b'calls'] != 1], [])
    past, = c('HOTKEYS', 'GET')
    true(past[b'sample-ratio'] > 1 and set(past[b'by-calls'][1::2]) <= {1}, past)


@suite.test
def between_start_and_stop_every_command_counts(t):
    server = t.start(args=['--track-hot-keys', 'no'])
    c = conn(server)
    equal((c('HOTKEYS', 'GET'), c('HOTKEYS', 'STOP'), c('HOTKEYS', 'RESET')), (None, None, b'OK'))
    c('GET', 'before')
    equal(c('HOTKEYS', 'START', 'METRICS', 2, 'NET', 'CPU', 'COUNT', 3), b'OK')
    equal(error_of(c, 'HOTKEYS START METRICS 1 CPU'), 'ERR hotkey tracking session already in progress')
    equal(error_of(c, 'HOTKEYS RESET'), 'ERR hotkey tracking session in progress, stop tracking first')
    c('CONFIG', 'SET', 'shards', 5)
    cs = [server.conn() for _ in range(10)]
    command = ['SET', 'a', 'v' * 1234]
    for other in cs:
        other.pipeline([command] * 100 + [['MULTI'], ['INCRBY', 'b', 0], ['EXEC'], ['EXISTS', 'c', 'd'], ['PING']])
    equal(c('HOTKEYS', 'GET')[0][b'tracking-active'], 1)
    c('CONFIG', 'SET', 'shards', 2)
    equal(c('HOTKEYS', 'STOP'), b'OK')
    c('SET', 'after', 'v' * 10 ** 7)
    got, = c('HOTKEYS', 'GET')
    c('EVAL', SLOW, 0)
    equal(c('HOTKEYS', 'GET'), [got], 'nothing changes after STOP')
    equal(list(got), b'tracking-active sample-ratio selected-slots all-commands-all-slots-us '
          b'net-bytes-all-commands-all-slots collection-start-time-unix-ms collection-duration-ms '
          b'total-cpu-time-user-ms total-cpu-time-sys-ms total-net-bytes by-cpu-time-us by-net-bytes'.split())
    equal((got[b'tracking-active'], got[b'selected-slots']), (0, [[0, 16383]]))
    equal(got[b'by-net-bytes'][:4], [b'a', 1000 * (len(resp.encode(command)) + 5),
                                     b'b', 10 * (len(resp.encode(['INCRBY', 'b', 0])) + 4)])
    true(got[b'by-net-bytes'][4:] in ([b'c', 170], [b'd', 170]), 'two keys share their command: %r' % got)
    equal(c('HOTKEYS', 'START', 'METRICS', 1, 'CPU', 'DURATION', 1, 'SAMPLE', 7), b'OK')
    wait_until(lambda: not c('HOTKEYS', 'GET')[0][b'tracking-active'], 5, 'it ends by itself')
    got, = c('HOTKEYS', 'GET')
    equal((got[b'collection-duration-ms'], got[b'by-cpu-time-us'], got[b'sample-ratio']), (1000, [], 7))
    true(b'by-net-bytes' not in got, 'only what was asked for')
    equal((c('HOTKEYS', 'RESET'), c('HOTKEYS', 'GET')), (b'OK', None))


@suite.test
def wrong_words_are_refused(t):
    c = t.server.conn()
    for line, error in (
            ('HOTKEYS START', 'METRICS parameter is required'),
            ('HOTKEYS START METRICS 3 CPU', 'METRICS count must be > 0 and <= 2'),
            ('HOTKEYS START METRICS 2 CPU', 'METRICS count does not match number of metric types provided'),
            ('HOTKEYS START METRICS 2 CPU cpu', 'METRICS CPU defined more than once!'),
            ('HOTKEYS START METRICS 1 GPU', 'METRICS no valid metrics passed. Supported: CPU|NET'),
            ('HOTKEYS START METRICS 1 NET COUNT 65', 'COUNT must be between 1 and 64'),
            ('HOTKEYS START METRICS 1 NET SAMPLE 0', 'SAMPLE ratio must be positive'),
            ('HOTKEYS START METRICS 1 NET SLOTS 1 0', 'SLOTS parameter cannot be used in non-cluster mode'),
            ('HOTKEYS START METRICS 1 NET COUNT', 'syntax error'),
            ('TOP HOTKEYS BY AGE', 'BY should be one of the following: CALLS, CPU, NET'),
            ('TOP BIGKEYS LAST 5', 'syntax error'),
            ('TOP CLIENTS COUNT', 'syntax error'),
            ('TOP HOTKEYS LAST 901', 'LAST must be between 1 and 900'),
            ('COMMANDLOG GET -2 slow', 'count should be greater than or equal to -1'),
            ('COMMANDLOG LEN fast', 'type should be one of the following: slow, large-request, large-reply, delayed')):
        equal(error_of(c, line), 'ERR ' + error)


# ---- big keys and prefixes

@suite.test
def big_keys_and_prefixes_agree_with_memory_usage(t):
    c = conn(t.start())
    keys = {'app:user:%d:cart' % i: 50 for i in range(3000)}
    keys.update({'app:page:v%d' % i: 500 for i in range(1000)})
    keys.update({'job_%d' % i: 5 for i in range(1000)})
    keys.update({'x%d:y' % i: 5 for i in range(3000)})      # more prefixes than there are places
    keys.update({'plain': 300000, 'n' * 200: 200000})
    c.pipeline([['SET', key, 'v' * size] for key, size in keys.items()])
    c('SELECT', 3)
    c('SADD', 'app:set', *['member %d' % i for i in range(30000)])
    set_bytes = c('MEMORY', 'USAGE', 'app:set')
    c('SELECT', 0)
    sizes = dict(zip(keys, map(resp.plain, c.pipeline([['MEMORY', 'USAGE', key] for key in keys]))))
    after_a_whole_pass(c)
    equal([list(row.values()) for row in rows(c, 'BIGKEYS COUNT 3')],
          [[b'app:set', 7, 3, b'set', set_bytes, 30000], [b'plain', 5, 0, b'string', sizes['plain'], 1],
           [b'n' * 123, 200, 0, b'string', sizes['n' * 200], 1]])
    told = c('TOP', 'PREFIXES')
    equal((told[b'estimated'], told[b'keys'], told[b'bytes']), (0, len(keys) + 1, sum(sizes.values()) + set_bytes))
    found = {(row[b'prefix'].decode(), row[b'db']): row for row in told[b'prefixes']}
    for prefix, depth in (('app:', 1), ('app:user:', 2), ('app:page:', 2), ('job_', 1)):
        true_sizes = [size for key, size in sizes.items() if key.startswith(prefix)]
        equal(found[prefix, 0][b'depth'], depth)
        near(found[prefix, 0][b'keys'], len(true_sizes), 0.01, prefix)
        near(found[prefix, 0][b'bytes'], sum(true_sizes), 0.01, prefix)
    equal((found['app:', 3][b'bytes'], found['', 0][b'keys']), (set_bytes, 2))
    c('DEL', 'n' * 200, 'plain')
    wait_until(lambda: not {b'plain', b'n' * 123} & set(names(c, 'BIGKEYS')), 5, 'deleted keys are not told of')
    c('CONFIG', 'SET', 'shards', 1)
    wait_until(lambda: c('TOP', 'PREFIXES')[b'keys'] == len(keys) - 1, 5, 'one shard has counted all')
    c('FLUSHALL')
    wait_until(lambda: not names(c, 'BIGKEYS') and not names(c, 'PREFIXES'), 5, 'nothing is left')
    c('CONFIG', 'SET', 'track-big-keys', 'no')
    true('track-big-keys' in error_of(c, 'TOP PREFIXES'), 'it names the directive')


@suite.test
def names_are_shown_only_to_who_may_read_the_keys(t):
    server = t.start()
    c, tenant = conn(server), conn(server)
    c('ACL', 'SETUSER', 'tenant', 'on', '>pw', '~mine:*', '%W~drop:*', '+@all', '(%R~shared:* +get)')
    c('ACL', 'SETUSER', 'plain', 'on', '>pw', '~*', '+@all', '-@admin')
    for prefix in ('mine', 'shared', 'drop', 'secret'):
        c('SET', prefix + ':1', 'v' * 40000)
    after_a_whole_pass(c)
    equal(len(names(c, 'HOTKEYS BY NET COUNT 4') + names(c, 'BIGKEYS') + names(c, 'PREFIXES')), 12)
    tenant('AUTH', 'tenant', 'pw')
    for line in ('HOTKEYS', 'BIGKEYS'):
        equal(sorted(names(tenant, line)), [b'mine:1', b'shared:1'], line)
    equal(sorted(names(tenant, 'PREFIXES')), [b'mine:', b'shared:'])
    equal(sorted(tenant('HOTKEYS', 'GET')[0][b'by-net-bytes'][::2]), [b'mine:1', b'shared:1'])
    c('ACL', 'SETUSER', 'tenant', 'resetkeys', 'clearselectors', '~*:', '~*public', r'~mine:\*', '~x[*')
    c('SET', 'x' * 117 + 'public, but not really', 'v' * 40000)      # it is cut behind "public"
    after_a_whole_pass(c)
    equal(names(tenant, 'HOTKEYS') + names(tenant, 'BIGKEYS') + names(tenant, 'PREFIXES'), [], 'parts of names')
    tenant('AUTH', 'plain', 'pw')
    for line in ('TOP HOTKEYS', 'TOP BIGKEYS', 'TOP PREFIXES', 'TOP CLIENTS', 'HOTKEYS GET', 'COMMANDLOG GET 1 slow'):
        true(error_of(tenant, line).startswith('NOPERM'), line)


# ---- command logs

def logged(c, kind, *words):
    """With their times; the newest first."""
    return [e for e in c('COMMANDLOG', 'GET', -1, kind, 'WITHTIMES') if e[3][:len(words)] == list(words)]


@suite.test
def large_requests_and_replies(t):
    c = conn(t.start())
    value = b'v' * 2 ** 20
    command = ['SET', 'k', value, 'EX', 1000]
    for _ in range(2):      # the second time no memory is taken
        c(*command)
    c('MULTI')
    c(*command)
    c('EXEC')
    c.pipeline([['GET', 'k'], ['GET', 'none'], ['EVAL', "return redis.call('GET', 'k')", 0]])
    equal([e[2] for e in logged(c, 'large-request')], [len(resp.encode(command))] * 3)
    equal([(e[0], e[2], e[3][0]) for e in logged(c, 'large-reply')],
          [(1, len(value) + 12, b'EVAL'), (0, len(value) + 12, b'GET')])
    equal(len(c('COMMANDLOG', 'GET', 1, 'large-reply')[0]), 6, 'as in Valkey')
    equal((c('COMMANDLOG', 'RESET', 'large-reply'), c('COMMANDLOG', 'LEN', 'large-reply'),
           c('COMMANDLOG', 'LEN', 'large-request')), (b'OK', 0, 3))
    c('CONFIG', 'SET', 'commandlog-reply-larger-than', 20, 'commandlog-request-larger-than', 50,
      'commandlog-large-request-max-len', 1)
    c.pipeline([['SET', 'a', 'v' * 30], ['GET', 'a'], ['GET', 'none'], ['AUTH', 'user', 'p' * 40]])
    equal([e[3] for e in logged(c, 'large-reply', b'GET')], [[b'GET', b'a']])
    c('CONFIG', 'SET', 'commandlog-large-request-max-len', 0)
    equal(c('COMMANDLOG', 'LEN', 'large-request'), 0)


@suite.test
def entries_tell_where_the_time_went(t):
    server = t.start(args=['--slowlog-log-slower-than', 5000, '--commandlog-waiting-longer-than', 5000])
    c, other = conn(server), conn(server)
    c.pipeline([['DEBUG', 'SLEEP', 0.05], ['GET', 'behind'], ['GET', 'further behind']])
    slow, = logged(c, 'slow', b'DEBUG')
    true(slow[6][b'run-us'] == slow[2] >= 50000 and slow[6][b'sync-us'] == 0 <= slow[6][b'output-us'], slow)
    equal([e for e in c('SLOWLOG', 'GET') if e[0] == slow[0]], [slow[:6]])
    true(slow in c('SLOWLOG', 'GET', -1, 'WITHTIMES'), 'the same log')
    behind, = logged(c, 'delayed', b'GET')
    true(behind[3][1] == b'behind' and behind[6][b'input-us'] == behind[2] >= 50000, behind)

    def waits_for_a_script():
        other.send([['EVAL', SLOW, 0]])
        time.sleep(0.005)
        c('STRLEN', 'held')
        other.read()
        return [e for e in logged(c, 'delayed', b'STRLEN') if e[6][b'partition-us'] >= 0.8 * e[2] >= 4000]

    wait_until(waits_for_a_script, 5, 'a wait for a partition is told as such')
    began = time.monotonic()
    c('BLPOP', 'none', 0.3)
    delays_us = [e[2] for e in logged(c, 'delayed', b'BLPOP')]
    true(sum(delays_us) < (time.monotonic() - began - 0.29) * 1e6, 'the wait that was asked for is no delay')

    c('SET', 'large', b'v' * 2 ** 25)
    other.send([['GET', 'large']])
    wait_until(lambda: logged(c, 'large-reply'), 5, 'it has run')
    time.sleep(0.1)
    equal(logged(c, 'large-reply')[0][6][b'output-us'], -1, 'nobody has read it')
    other.read()
    wait_until(lambda: logged(c, 'large-reply')[0][6][b'output-us'] >= 100000, 5, 'the time until it had gone')
    for leave in (lambda: c('COMMANDLOG', 'RESET', 'large-reply'), lambda: None):    # on its way: entry or client goes
        deaf = server.conn()
        count = c('COMMANDLOG', 'LEN', 'large-reply')
        deaf.send([['GET', 'large']])
        wait_until(lambda: c('COMMANDLOG', 'LEN', 'large-reply') > count, 5, 'it has run')
        leave()
        deaf.close()
    wait_until(lambda: logged(c, 'large-reply')[0][6][b'output-us'] >= 0, 5, 'its way has ended')


@suite.test
def a_reply_that_waits_for_the_disk(t):
    c = conn(t.start(args=['--appendonly', 'yes', '--appendfsync', 'always', '--slowlog-log-slower-than', 0,
                           '--commandlog-waiting-longer-than', 1]))

    def waits():
        c('SET', 'k', 'v')
        return [e for e in logged(c, 'delayed', b'set') if e[6][b'sync-us'] == e[2] > 0]

    wait_until(waits, 5, 'it is logged as delayed')
    true(any(e[6][b'sync-us'] > 0 for e in logged(c, 'slow', b'SET')), 'and the slow log tells it')


# ---- clients

@suite.test
def clients_by_traffic_buffer_and_age(t):
    server = t.start()
    cs = {name: conn(server) for name in ['oldest'] + ['idle%d' % i for i in range(20)] + ['calls', 'net', 'deaf']}
    for name, other in cs.items():
        other('CLIENT', 'SETNAME', name)
    c = conn(server)

    def first(by):
        return c('TOP', 'CLIENTS', 'BY', by, 'COUNT', 2)[0]

    def under_load():
        cs['calls'].pipeline([['PING']] * 500)
        cs['net']('ECHO', 'v' * 100000)
        return first('CALLS')[b'age-s'] > 1 and (first('CALLS')[b'name'], first('NET')[b'name']) == (b'calls', b'net')

    wait_until(under_load, 10, 'rates of the last second')
    true(first('NET')[b'net-out-per-s'] < first('NET')[b'net-out'], 'a rate is no total')
    cs['deaf'].send([['ECHO', 'v' * 2 ** 24]])
    wait_until(lambda: first('BUFFER')[b'output-buffer'] > 2 ** 20, 5, 'its reply is unread')
    equal(first('BUFFER')[b'name'], b'deaf')
    every = c('TOP', 'CLIENTS', 'BY', 'AGE', 'COUNT', 1000)
    equal(len(every), len(cs) + 1)
    equal(c('TOP', 'CLIENTS', 'BY', 'AGE', 'COUNT', 3)[0][b'age-s'] >= every[0][b'age-s'] >= 1, True)
    true(first('IDLE')[b'idle-s'] >= 1, 'who has said nothing')
    for name in cs.keys() - {'idle0', 'deaf'}:      # shards read their clocks at different moments
        cs[name]('PING')
    equal([first(by)[b'name'] for by in ('AGE', 'IDLE')], [b'oldest', b'idle0'])


@suite.test
def clients_leave_while_they_are_ranked(t):
    """TOP CLIENTS takes several turns, between which others are served."""
    server = t.start(shards=1)
    asker, killer = conn(server), conn(server)
    killer('ACL', 'SETUSER', 'crowd', 'on', 'nopass')
    crowd = [server.conn() for _ in range(700)]
    for c in crowd:
        c('AUTH', 'crowd', '')
    everybody = ['TOP', 'CLIENTS', 'BY', 'AGE', 'COUNT', 1000]
    equal(len({row[b'id'] for row in asker(*everybody)}), 702)
    server.settle()
    with server.suspended():  # so that these two come in one turn
        asker.send([everybody])
        killer.send([['CLIENT', 'KILL', 'USER', 'crowd']])
    users = [row[b'user'] for row in resp.plain(asker.read())]
    equal((users.count(b'default'), set(users) - {b'default', b'crowd'}), (2, set()))
    true(len(users) < 702, 'who has left is not shown')


@suite.test
def a_long_report_goes_in_small_pieces(t):
    """One in a turn; and whole, between other replies. Without the telemetry actor a shard makes the same."""
    def turns():
        return int(c('INFO', 'stats').split(b'eventloop_cycles:')[1].split()[0])

    piece = 32768
    for recorder in 'yes', 'no':
        server = t.start(shards=1, args=['--flight-recorder', recorder])
        c, name = conn(server), b''.join(b'%07d,' % i for i in range(200 * piece // 8))
        c('CLIENT', 'SETNAME', name)
        before = turns()
        c.send([['ECHO', name[:50000]], ['TOP', 'CLIENTS', 'COUNT', 100], ['ECHO', 'end']])
        first, told, last = (resp.plain(c.read()) for _ in range(3))
        true((first, max(row[b'name'] for row in told), last) == (name[:50000], name, b'end'), 'all bytes, in order')
        true(recorder == 'no' or turns() - before >= 200, 'a turn for each piece')


if __name__ == '__main__':
    suite.main()
