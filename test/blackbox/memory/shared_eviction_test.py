#!/usr/bin/python3
"""Full members of a cluster act as one cache (src/cluster/eviction/sharing.h)."""
import itertools
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, number  # noqa: E402
from harness import Suite, all_same, equal, true, wait_for, wait_until  # noqa: E402
from placement import placed  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('shared eviction')

SESSIONS = ['session:%d' % i for i in range(50)]
FILLED = itertools.count()


def cache(policy='allkeys-lru'):
    return [*QUICK, '--maxmemory', '12mb', '--maxmemory-policy', policy, '--save', '']


def partners(cluster):
    return [number(cluster, node, 'eviction_partners') for node in cluster.nodes]


def evicted(cluster, node):
    return int(cluster.nodes[node].info('stats')['evicted_keys'])


def fill(c):
    """Writes 200 KB."""
    c.pipeline([('SET', 'fill:%d' % next(FILLED), 'x' * 4000, 'EX', 9999) for _ in range(50)])


def users(c):
    return [plain(reply) for reply in c.pipeline([('HGET', key, 'user') for key in SESSIONS])]


def log_in(c):
    c.pipeline([words for key in SESSIONS for words in (('HSET', key, 'user', 'ada'), ('EXPIRE', key, 3600))])


def churn(cluster, writer, reader, until):
    """Reads the sessions through one node, while another gets new keys."""
    with cluster.nodes[writer].conn() as c, cluster.nodes[reader].conn() as sticky:
        def step():
            fill(c)
            users(sticky)
            time.sleep(0.02)
            return until()
        wait_until(step, 120, 'the cache has turned over', 0)


def keys_of(cluster, node):
    return set(cluster.call(node, 'KEYS', '*'))


def check_sessions_survive_a_job(cluster):
    sticky = cluster.nodes[1].conn()
    log_in(sticky)
    churn(cluster, 2, 1, lambda: min(evicted(cluster, node) for node in cluster.nodes) > 3000)
    alive = [key for key, user in zip(SESSIONS, users(sticky)) if user]
    true(len(alive) >= 45, 'only %d sessions in use are left' % len(alive))
    cluster.nodes[2].conn().pipeline([('HSET', key, 'notice', 1) for key in alive])
    wait_until(lambda: all(sticky('HGET', key, 'notice') for key in alive), 60, 'the job has arrived')
    equal({(sticky('HGET', key, 'user'), sticky('TTL', key) > 0) for key in alive}, {(b'ada', True)})


@suite.test
def keys_that_one_node_reads_stay_on_all(t):
    for policy in 'allkeys-lru', 'volatile-lfu':
        with Cluster(t, 2, cache(policy)) as cluster:
            wait_for(lambda: partners(cluster), [1, 1])
            check_sessions_survive_a_job(cluster)
            wait_for(lambda: [frozenset(keys_of(cluster, node)) for node in cluster.nodes], all_same, pause_s=0.1)
        t.stop_all()


@suite.test
def a_restart_of_one_node_costs_no_key_in_use(t):
    with Cluster(t, 3, [*cache(), '--appendonly', 'yes']) as cluster:
        wait_for(lambda: partners(cluster), [2, 2, 2])
        sticky = cluster.nodes[1].conn()
        log_in(sticky)
        churn(cluster, 2, 1, lambda: evicted(cluster, 1) > 3000)
        alive = sum(map(bool, users(sticky)))
        with ThreadPoolExecutor(1) as pool:
            restarting = pool.submit(cluster.restart, 3)
            churn(cluster, 2, 1, restarting.done)
            restarting.result()
        before = evicted(cluster, 1)
        churn(cluster, 2, 1, lambda: evicted(cluster, 1) > before + 3000)
        left = sum(map(bool, users(sticky)))
        true(left >= alive - 2 and left >= 45, '%d of %d sessions in use are left' % (left, alive))


@suite.test
def keys_that_one_holder_reads_stay_on_the_other(t):
    with placed(t, 3, 2, *cache()) as cluster:
        check_sessions_survive_a_job(cluster)


@suite.test
def three_nodes_keep_about_as_many_keys_as_one(t):
    counts = {}
    for size in 1, 3:
        with Cluster(t, size, [*cache('allkeys-random'), '--cluster-backlog-size', '1mb']) as cluster:
            churn(cluster, 1, 1, lambda: evicted(cluster, 1) > 2000)
            wait_for(lambda: [frozenset(keys_of(cluster, node)) for node in cluster.nodes], all_same, pause_s=0.1)
            counts[size] = cluster.call(1, 'DBSIZE')
            equal(sum(number(cluster, node, 'evictions_followed') for node in cluster.nodes) > 0, size > 1)
        t.stop_all()
    true(counts[3] > counts[1] / 2, counts)


@suite.test
def use_is_relayed_around_a_broken_link(t):
    with Cluster(t, 3, cache()) as cluster:
        wait_for(lambda: partners(cluster), [2, 2, 2])
        sticky = cluster.nodes[1].conn()
        log_in(sticky)
        cluster.wait_stable()
        cluster.network.cut(1, 3)
        cluster.network.close_cut_links()

        def idle_s():
            return cluster.call(3, 'OBJECT', 'IDLETIME', SESSIONS[0])
        wait_until(lambda: idle_s() >= 3, 30, 'the key is idle on node 3', 0.2)
        wait_until(lambda: users(sticky) and idle_s() < 3, 30, 'node 3 knows of the reads', 0.2)


@suite.test
def a_split_destroys_nothing_that_the_other_side_uses(t):
    for backlog in '1mb', '64mb':
        with Cluster(t, 2, [*cache(), '--cluster-backlog-size', backlog]) as cluster:
            sticky = cluster.nodes[1].conn()
            log_in(sticky)
            cluster.wait_stable()
            cluster.network.isolate(2)
            churn(cluster, 2, 1, lambda: not cluster.call(2, 'EXISTS', *SESSIONS))
            cluster.network.heal()

            def are_back():
                equal(set(users(sticky)), {b'ada'})
                return cluster.call(2, 'EXISTS', *SESSIONS) == len(SESSIONS)
            wait_until(are_back, 120, 'the sessions are back on node 2')
        t.stop_all()


@suite.test
def evicted_keys_return_while_all_partitions_are_tied(t):
    def write_to_all_partitions():
        with cluster.nodes[1].conn() as c:
            while not is_over:
                c('MSET', *(word for i in range(1000) for word in ('tied:%d' % i, 1)))

    with Cluster(t, 2, [*cache(), '--cluster-backlog-size', '64mb']) as cluster, ThreadPoolExecutor() as pool:
        sticky, is_over = cluster.nodes[1].conn(), False
        log_in(sticky)
        cluster.wait_stable()
        cluster.network.isolate(2)
        churn(cluster, 2, 1, lambda: not cluster.call(2, 'EXISTS', *SESSIONS))
        cluster.network.heal()
        writer = pool.submit(write_to_all_partitions)
        try:
            wait_until(lambda: users(sticky) and cluster.call(2, 'EXISTS', *SESSIONS) == len(SESSIONS), 120,
                       'the sessions are back on node 2')
        finally:
            is_over = True
        writer.result()


@suite.test
def a_restart_during_a_split_destroys_nothing_that_the_other_side_uses(t):
    wal, snapshots = ['--appendonly', 'yes', '--appendfsync', 'always'], ['--save', '3600 1']
    for persistence in wal, snapshots:
        with Cluster(t, 2, [*cache(), *persistence]) as cluster:
            wait_for(lambda: partners(cluster), [1, 1])
            sticky = cluster.nodes[1].conn()
            log_in(sticky)
            sticky.pipeline([('HSET', key, 'user', 'ada', 'admin', 1) for key in ('removed', 'missed')])
            equal(sticky('WAIT', 1, 0), 1)
            cluster.network.isolate(2)
            cluster.network.close_cut_links()
            equal(cluster.call(2, 'HDEL', 'removed', 'admin'), 1)
            churn(cluster, 2, 1, lambda: not cluster.call(2, 'EXISTS', 'removed', 'missed', *SESSIONS))
            for words in ('PING',), ('HDEL', 'missed', 'admin'):
                cluster.call(2, *words)
                if persistence is wal:
                    cluster.nodes[2].kill()
                    cluster.nodes[2].start()
                else:
                    cluster.nodes[2].restart()
            sticky.pipeline([('HGET', key, 'user') for key in ('removed', 'missed', *SESSIONS)])
            cluster.network.heal()

            def is_settled():
                equal(set(users(sticky)), {b'ada'})
                return (not any(sticky('HEXISTS', key, 'admin') for key in ('removed', 'missed')) and
                        cluster.call(2, 'EXISTS', *SESSIONS) == len(SESSIONS))
            wait_until(is_settled, 120, 'the sessions are back on node 2, and the removals have arrived')
        t.stop_all()


REMOVALS = {
    'GETDEL': (('SET', 'old'), ()), 'EXPIRE': (('SET', 'old'), (0,)), 'PEXPIRE': (('SET', 'old'), (100,)),
    'HDEL': (('HSET', 'a', 1), ('a',)), 'SREM': (('SADD', 'a'), ('a',)), 'ZREM': (('ZADD', 1, 'a'), ('a',)),
    'LTRIM': (('RPUSH', 'a'), (1, 0)), 'LPOP': (('RPUSH', 'a'), ()), 'XTRIM': (('XADD', '*', 'a', 1), ('MAXLEN', 0)),
    'RENAME': (('SET', 'old'), ('elsewhere',)), 'LSET': (('RPUSH', 'a'), (0, 'b')),
}


@suite.test
def a_limit_that_changes_node_by_node_leaves_no_key_split(t):
    with Cluster(t, 2, cache()) as cluster:
        wait_for(lambda: partners(cluster), [1, 1])
        time.sleep(4)       # a key is in use if its idle time is under half the age of the cache
        log_in(cluster.nodes[2].conn())
        cluster.call(2, 'CONFIG', 'SET', 'maxmemory', '64mb')
        wait_for(lambda: partners(cluster), [0, 0])
        churn(cluster, 1, 2, lambda: evicted(cluster, 1) > 1000)
        true(keys_of(cluster, 1) < keys_of(cluster, 2), 'node 1 has evicted alone')
        cluster.call(1, 'CONFIG', 'SET', 'maxmemory', '64mb')
        with cluster.nodes[1].conn() as c, cluster.nodes[2].conn() as sticky:
            def is_restored():      # under writes to all partitions, which keep anti-entropy away
                for conn in c, sticky:
                    equal(set(users(sticky)), {b'ada'}, 'node 2 keeps the sessions')
                    conn.pipeline([('INCR', 'visits:%d' % i) for i in range(2000)])
                return c('EXISTS', *SESSIONS) == users(sticky).count(b'ada') == len(SESSIONS)
            wait_until(is_restored, 30, 'node 1 has the sessions again', 0)


@suite.test
def a_removal_on_a_node_that_has_evicted_the_key_reaches_the_others(t):
    with Cluster(t, 2, [*cache(), '--cluster-eviction', 'independent']) as cluster:
        wait_for(lambda: partners(cluster), [0, 0])
        one, two = cluster.nodes[1].conn(), cluster.nodes[2].conn()
        one.pipeline([(write[0], name, *write[1:]) for name, (write, _) in REMOVALS.items()])
        one('SET', 'renewed', 1, 'EX', 9999)
        cluster.wait_stable()
        two('CONFIG', 'SET', 'maxmemory', 1)
        wait_until(lambda: two('DBSIZE') == 0, 60, 'node 2 has evicted everything')
        two('CONFIG', 'SET', 'maxmemory', '12mb')
        equal(one('DBSIZE'), len(REMOVALS) + 1)
        two.pipeline([('GETEX', 'renewed'), ('GETEX', 'renewed', 'PERSIST'), ('PERSIST', 'renewed')])
        two.pipeline([(name, name, *more) for name, (_, more) in REMOVALS.items()])
        wait_until(lambda: not one('EXISTS', *REMOVALS), 60, 'node 1 has dropped them')
        cluster.wait_stable()
        equal(one('KEYS', '*'), [b'renewed'], 'these commands shorten nothing')


@suite.test
def a_miss_on_a_node_that_has_evicted_nothing_sends_nothing(t):
    with Cluster(t, 2, cache()) as cluster:
        before = cluster.network.bytes_to(2)
        cluster.nodes[1].conn().pipeline([('HDEL', 'never:%d' % i, 'field') for i in range(20000)])
        cluster.call(1, 'SET', 'last', 1)
        wait_until(lambda: cluster.call(2, 'EXISTS', 'last'), 60, 'all has arrived')
        true(cluster.network.bytes_to(2) - before < 100000, 'it has told its peer')


@suite.test
def only_members_with_like_settings_share_by_default(t):
    with Cluster(t, 3, cache()) as cluster:
        wait_for(lambda: partners(cluster), [2, 2, 2])
        cluster.call(3, 'CONFIG', 'SET', 'maxmemory', '6mb')
        wait_for(lambda: partners(cluster), [1, 1, 0])
        with cluster.nodes[1].conn() as c:
            while not evicted(cluster, 3):
                fill(c)
                c('WAIT', 2, 0)
        equal([evicted(cluster, node) for node in (1, 2)], [0, 0])
        for node in cluster.nodes:
            cluster.call(node, 'CONFIG', 'SET', 'cluster-eviction', 'shared')
        wait_for(lambda: partners(cluster), [2, 2, 2])
        cluster.call(1, 'CONFIG', 'SET', 'maxmemory-policy', 'noeviction')
        wait_for(lambda: partners(cluster), [0, 1, 1])
        before = [evicted(cluster, node) for node in (1, 2)]    # they may have followed node 3 meanwhile
        churn(cluster, 2, 2, lambda: evicted(cluster, 2) > before[1])
        equal(evicted(cluster, 1), before[0])


if __name__ == '__main__':
    suite.main()
