#!/usr/bin/python3
"""Home keys (src/cluster/home/): through any node they behave as on one server, also across failovers."""
import concurrent.futures
import os
import random
import signal
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed, insist, others, wait_home  # noqa: E402
from placement import key_on  # noqa: E402
from queries import OK, fails, scan, wait_info  # noqa: E402
from random_writes import random_write  # noqa: E402
import resp  # noqa: E402

suite = Suite('home keys')

DEBUG = ('--enable-debug-command', 'yes')
GET_UNDECLARED = "return redis.call('GET', ARGV[1])"


def on_each(cluster, work, nodes=None):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        return list(pool.map(lambda node: work(cluster.nodes[node].conn()), nodes or cluster.nodes))


def copies(cluster, node):
    return int(cluster.info(node)['cluster_home_copies_taken'])


def is_repeatable(words):
    """Its reply depends neither on the clock nor on the order of a table."""
    return words[0] not in ('XADD', 'XAUTOCLAIM', 'XREADGROUP', 'EVAL') or '*' not in words and words[0] == 'XADD'


@suite.test
def any_node_answers_like_one_server(t):
    rng = random.Random(1)
    with homed(t, 3, *DEBUG, keys='*') as cluster:
        alone = t.start().conn()
        conns = [s.conn() for s in cluster.nodes.values()]
        for _ in range(60):
            batch = [words for words in (random_write(rng) for _ in range(40)) if is_repeatable(words)]
            if rng.randrange(3) == 0:
                batch = [('MULTI',), *batch, ('EXEC',)]
            c = rng.choice(conns)
            equal(list(zip(batch, c.pipeline(batch))), list(zip(batch, alone.pipeline(batch))))
            equal(sorted(c('KEYS', '*')), sorted(alone('KEYS', '*')))
        for c in conns:
            c.pipeline([random_write(rng) for _ in range(1000)])
        cluster.wait_same_digest()


@suite.spread_test
def counters_locks_and_pops_are_exact(t):
    with homed(t, 3) as cluster:
        numbers = on_each(cluster, lambda c: [n for _ in range(20) for _, n in c.pipeline([('INCR', 'h:id')] * 20)])
        equal(sorted(sum(numbers, [])), list(range(1, 1201)))
        grants = on_each(cluster, lambda c: [c.call('SET', 'h:lock%d' % i, 1, 'NX') == OK for i in range(200)])
        equal({sum(granted) for granted in zip(*grants)}, {1})
        cluster.nodes[1].conn()('RPUSH', 'h:jobs', *range(600))
        move = ('BLMOVE', 'h:jobs', 'h:taken', 'LEFT', 'LEFT', 0)
        popped = on_each(cluster, lambda c: [int(c(*move)) for _ in range(200)])
        equal(sorted(sum(popped, [])), list(range(600)))


@suite.test
def transactions_scripts_and_watches_run_at_the_home(t):
    with homed(t, 3) as cluster:
        home = wait_home(cluster)
        near, far = cluster.nodes[home].conn(), cluster.nodes[others(cluster, home)[0]].conn()
        for c, other in (near, far), (far, near):
            c('WATCH', 'h:a')
            other('INCR', 'h:a')
            equal(resp.plain(c.pipeline([('MULTI',), ('SET', 'h:a', 0), ('EXEC',)])[-1]), None)
            c('WATCH', 'h:a')
            c('SET', 'plain', 5)
            equal(c.pipeline([('MULTI',), ('SET', 'h:a', 0), ('INCR', 'plain'), ('EXEC',)])[-1], ('*', (OK, (':', 6))))
            equal(c('GET', 'plain'), b'6')
            equal(c('EVAL', GET_UNDECLARED, 1, 'h:b', 'h:a'), b'0')
            c('RENAME', 'plain', 'h:renamed')
            equal(c('MGET', 'plain', 'h:renamed'), [None, b'6'])
        fails(far.call('EVAL', GET_UNDECLARED, 0, 'h:a'), 'ERR', 'Pass a home key in KEYS')
        far('WATCH', 'plain')
        fails(far.pipeline([('MULTI',), ('SET', 'h:a', 1), ('EXEC',)])[-1], 'CROSSSLOT', 'cluster-home-keys')


@suite.test
def values_move_between_home_keys_and_others(t):
    with homed(t, 2, *DEBUG) as cluster:
        c = cluster.nodes[others(cluster, wait_home(cluster))[0]].conn()
        for size in 3, 3000:
            words = range(2 * size)
            c.pipeline([('SET', 'string', 'x' * size), ('RPUSH', 'list', *words), ('SADD', 'set', *words),
                        ('HSET', 'hash', *words), ('ZADD', 'zset', *words),
                        *[('XADD', 'stream', i + 1, 'f', i) for i in range(size)],
                        ('XGROUP', 'CREATE', 'stream', 'g', 0)])
            for key in 'string', 'list', 'set', 'hash', 'zset', 'stream':
                digest = c('DEBUG', 'DIGEST-VALUE', key)
                c('RENAME', key, 'h:' + key)
                equal(c('COPY', 'h:' + key, key), 1)
                c('TYPE', key)
                equal(c('DEBUG', 'DIGEST-VALUE', key), digest, key)
            cluster.wait_same_digest()
            c('FLUSHALL')


@suite.test
def commands_on_all_keys_include_home_keys(t):
    with homed(t, 3) as cluster:
        for s in cluster.nodes.values():
            c = s.conn()
            keys = [b'%s%d' % (prefix, i) for prefix in (b'h:', b'k') for i in range(1500)]
            c.pipeline([('SET', key, 1) for key in keys])
            equal((c('DBSIZE'), sorted(c('KEYS', '*')), set(scan(c, 'COUNT', 7))), (3000, sorted(keys), set(keys)))
            c.pipeline([('SELECT', 1), ('SET', 'h:other', 1), ('SELECT', 0), ('FLUSHDB',)])
            equal((c('DBSIZE'), c('GET', 'h:1'), c('SELECT', 1), c('RANDOMKEY')), (0, None, b'OK', b'h:other'))
            c('FLUSHALL')
            equal(c('EXISTS', 'h:other'), 0)
            cluster.wait_equal()


@suite.test
def only_the_home_expires_keys(t):
    with homed(t, 3) as cluster:
        home = wait_home(cluster)
        c = cluster.nodes[others(cluster, home)[0]].conn()
        c.pipeline([('SET', 'h:short', 1, 'PX', 20), ('HSETEX', 'h:hash', 'PX', 20, 'FIELDS', 1, 'f', 1)])
        wait_until(lambda: all(s.conn()('DBSIZE') == 0 for s in cluster.nodes.values()), 30, 'both are deleted')
        equal([cluster.nodes[node].info('stats')['expired_keys'] for node in others(cluster, home)], ['0', '0'])
        c('SET', 'h:orphan', 1, 'PX', 1500)
        cluster.nodes[home].kill()
        wait_until(lambda: c('DBSIZE') == 0, 30, 'the next home deletes it')


@suite.test
def a_killed_home_loses_nothing(t):
    with homed(t, 3) as cluster:
        home = wait_home(cluster)
        first, second = others(cluster, home)
        c, blocked, watcher = cluster.nodes[first].conn(), cluster.nodes[second].conn(), cluster.nodes[first].conn()
        blocked.send([('XREAD', 'BLOCK', 0, 'STREAMS', 'h:news', 0)])
        popper = cluster.nodes[second].conn()
        popper.send([('BLPOP', 'h:jobs', 0)])
        wait_info(cluster.nodes[second], blocked_clients=2)
        watcher('WATCH', 'h:n')
        equal(c.pipeline([('INCR', 'h:n')] * 500)[-1], (':', 500))
        cluster.nodes[home].kill()
        equal(insist(cluster.nodes[first], 'GET', 'h:n'), b'500')
        c.pipeline([('RPUSH', 'h:jobs', 'job'), ('XADD', 'h:news', 1, 'f', 'v')])
        equal(resp.plain(blocked.read()), [[b'h:news', [[b'1-0', [b'f', b'v']]]]])
        equal((resp.plain(popper.read()), c('LLEN', 'h:jobs')), ([b'h:jobs', b'job'], 0), 'a waiting pop follows')
        equal(resp.plain(watcher.pipeline([('MULTI',), ('INCR', 'h:n'), ('EXEC',)])[-1]), None)
        cluster.nodes[home].start()
        cluster.nodes[cluster.settle()].kill()
        equal(insist(cluster.nodes[home], 'GET', 'h:n'), b'500')


@suite.test
def a_rolling_restart_gives_clients_no_error(t):
    with homed(t, 3) as cluster:
        for turn in range(3):
            home = cluster.settle()
            if turn == 0:
                cluster.nodes[home].conn()('CONFIG', 'SET', 'save', '')     # this one returns without data
            c, stops = cluster.nodes[others(cluster, home)[0]].conn(), []
            before = c('INCR', 'h:n')

            def count():
                numbers = []
                while len(numbers) < 50 or not stops:
                    numbers.append(c('INCR', 'h:n'))
                return numbers
            with concurrent.futures.ThreadPoolExecutor() as pool:
                counter = pool.submit(count)
                stops.append(cluster.nodes[home].restart())
            numbers = counter.result()
            equal(numbers, list(range(before + 1, before + 1 + len(numbers))))
            wait_home(cluster, but=home)


@suite.test
def a_home_that_is_cut_off_answers_nothing_and_forgets_its_last_writes(t):
    with homed(t, 3, *DEBUG) as cluster:
        home = wait_home(cluster)
        rest = others(cluster, home)
        c, blocked = cluster.nodes[home].conn(), cluster.nodes[home].conn()
        c('SET', 'h:kept', 'acknowledged')
        blocked.send([('BLPOP', 'h:jobs', 0)])
        wait_info(cluster.nodes[home], blocked_clients=1)
        cluster.network.isolate(home)
        c.send([('DEL', 'h:kept'), ('SET', 'h:lost', 1)])
        try:
            fails(c.read(), 'CLUSTERDOWN')  # on a slow machine its lease has ended before
        except resp.ConnectionClosed:
            pass
        fails(blocked.read(), 'CLUSTERDOWN', 'majority')
        c = cluster.nodes[home].conn()
        equal((c.call('SET', 'plain', 1), c('GET', 'plain')), (OK, b'1'))
        wait_home(cluster, rest, but=home)
        cluster.heal()
        equal(c('MGET', 'h:kept', 'h:lost'), [b'acknowledged', None])
        cluster.wait_same_digest()


@suite.test
def a_paused_home_gives_no_stale_reply(t):
    with homed(t, 3) as cluster:
        home = wait_home(cluster)
        rest = others(cluster, home)
        c = cluster.nodes[home].conn()
        c('SET', 'h:k', 'old')
        cluster.nodes[home].process.send_signal(signal.SIGSTOP)
        try:
            wait_home(cluster, rest, but=home)
            equal(insist(cluster.nodes[rest[0]], 'SET', 'h:k', 'new'), b'OK')
            c.send([('GET', 'h:k')])
        finally:
            cluster.nodes[home].process.send_signal(signal.SIGCONT)
        try:
            reply = c.read()
        except resp.ConnectionClosed:
            reply = None
        true(reply is None or reply[0] == '-' or reply[1] == b'new', 'it answered %r' % (reply,))


@suite.test
def a_follower_resumes_or_takes_a_copy_under_load(t):
    rng = random.Random(2)
    with homed(t, 3, *DEBUG, '--cluster-backlog-size', '1mb', keys='*') as cluster:
        home = wait_home(cluster)
        away = others(cluster, home)[0]
        c = cluster.nodes[home].conn()
        for ballast, more in (10, 0), (300000, 1):
            before = copies(cluster, away)
            cluster.network.isolate(away)
            cluster.network.close_cut_links()
            c.pipeline([('RPUSH', 'large', *range(ballast // 100 + 1))] +
                       [('SET', 'b%d' % i, 'x' * ballast) for i in range(9)])
            cluster.network.heal()
            wait_until(lambda: c.pipeline([random_write(rng) for _ in range(more * 20 + 1)]) and
                       cluster.nodes[away].conn()('DEBUG', 'DIGEST-VALUE', 'b8') == c('DEBUG', 'DIGEST-VALUE', 'b8'),
                       60, 'it is back', 0.01)
            cluster.settle()
            cluster.wait_same_digest()
            equal(min(copies(cluster, away) - before, 1), more)


@suite.test
def voters_follow_the_members(t):
    with homed(t, 4, first=2) as cluster:
        cluster.nodes[1].conn()('SET', 'h:k', 'first')
        for node in 3, 4:
            cluster.add(node)
        for node in 1, 2:
            cluster.nodes[node].kill()
            cluster.nodes[3].conn()('CLUSTER', 'FORGET', node)
            cluster.settle()
        equal(insist(cluster.nodes[4], 'GET', 'h:k'), b'first')


@suite.test
def home_keys_are_on_every_node_whatever_the_factor(t):
    with homed(t, 3, '--cluster-replication-factor', 1) as cluster:
        cluster.settle(copies=1)
        home = wait_home(cluster)
        first, second = others(cluster, home)
        c = cluster.nodes[first].conn()
        near, far = key_on(cluster, home), key_on(cluster, second)
        equal(c.call('MSET', 'h:a', 1, near, 2), OK)
        fails(c.call('MSET', 'h:a', 3, far, 4), 'CROSSSLOT', 'home')
        c.pipeline([('SET', 'h:%d' % i, i) for i in range(300)] + [('SET', far, 1)])
        wait_until(lambda: len(set(scan(c))) == c('DBSIZE') == 303, 30, 'each key is counted once')
        c('FLUSHALL')
        equal((c('GET', 'h:a'), c('GET', near), c('GET', far)), (None, None, None))
        c('SET', 'h:a', 5)
        cluster.nodes[home].kill()
        equal(insist(cluster.nodes[second], 'GET', 'h:a'), b'5')


@suite.test
def cluster_clients_are_not_redirected_for_home_keys(t):
    with homed(t, 3, '--cluster-enabled', 'yes', '--cluster-replication-factor', 1) as cluster:
        cluster.settle(copies=1)
        equal([s.conn()('INCR', 'h:n') for s in cluster.nodes.values()], [1, 2, 3])
        wait_until(lambda: sum(s.conn()('DBSIZE') for s in cluster.nodes.values()) == 1, 30, 'one node counts it')
        c = cluster.nodes[others(cluster, wait_home(cluster))[0]].conn()
        equal((c('FLUSHALL'), c('GET', 'h:n')), (b'OK', None))


@suite.test
def they_are_evicted_only_if_all_keys_are_home_keys(t):
    for keys in 'h:*', '*':
        with homed(t, 2, *DEBUG, '--maxmemory-policy', 'allkeys-lru', keys=keys) as cluster:
            for s in cluster.nodes.values():
                s.conn()('CONFIG', 'SET', 'maxmemory', int(s.info('memory')['used_memory']) + (3 << 20))
            c = cluster.nodes[others(cluster, wait_home(cluster))[0]].conn()
            replies = [c.call('SET', 'h:%d' % i, 'x' * 20000) for i in range(500)]
            if keys == '*':
                equal(set(replies), {OK})
                true(c('DBSIZE') < 400, 'keys were evicted')
            else:
                fails(replies[-1], 'OOM')
                equal(c('DBSIZE'), replies.count(OK))
            cluster.wait_same_digest()


@suite.test
def bad_patterns_are_refused(t):
    c = t.start(args=['--cluster-home-keys', 'lock:* @bullmq']).conn()
    equal(c.call('SET', 'lock:a', 1), OK)
    fails(c.call('CONFIG', 'SET', 'cluster-home-keys', '@bull'), 'ERR', "'@bull' is no preset")
    fails(c.call('CONFIG', 'SET', 'cluster-home-keys', 'a:*,b:*'), 'ERR', 'separated by spaces')


if __name__ == '__main__':
    suite.main()
