#!/usr/bin/python3
"""Clients of a node that loses its way to the home or to a holder, and of a cache whose keys are all home keys."""
import concurrent.futures
import os
import select
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster, number  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from homes import homed, insist, local_size, others, wait_home  # noqa: E402
from placement import holders  # noqa: E402
from queries import OK, fails, wait_info  # noqa: E402
import resp  # noqa: E402
import web  # noqa: E402

suite = Suite('home-routes', spread=True)

# ---- listing keys ----

LAST_PARTITION_KEY = 'k176'


@suite.test
def a_holder_that_lists_home_keys_waits_for_the_clients_writes(t):
    with homed(t, 3, '--cluster-replication-factor', 1) as cluster:
        cluster.settle(copies=1)
        lister, = holders(cluster, LAST_PARTITION_KEY)
        while (home := cluster.settle()) == lister:
            cluster.nodes[home].stop(keeps_dir=True)
            wait_home(cluster, but=home)
            cluster.nodes[home].start()
            cluster.settle(copies=1)
        entry, = set(cluster.nodes) - {home, lister}
        insist(cluster.nodes[entry], 'DBSIZE')
        with cluster.nodes[entry].conn() as c:
            cluster.network.cut(home, lister)
            c('SET', 'h:new', 1)
            c.send([('KEYS', '*')])
            select.select([c.sock], [], [], 0.2)    # a stale reply would come now
            cluster.network.heal()
            equal(resp.plain(c.read()), [b'h:new'])


# ---- blocking commands ----

LIST_POPS = [('BLPOP', 'h:l1', 0), ('BRPOP', 'h:l2', 0), ('BLMPOP', 0, 1, 'h:l3', 'LEFT'),
             ('BLMOVE', 'h:l4', 'h:taken', 'LEFT', 'LEFT', 0), ('BRPOPLPUSH', 'h:l5', 'h:taken', 0)]
SORTED_POPS = [('BZPOPMIN', 'h:z1', 0), ('BZPOPMAX', 'h:z2', 0), ('BZMPOP', 0, 1, 'h:z3', 'MIN')]
POPS = [*LIST_POPS, *SORTED_POPS, ('XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 1, 'BLOCK', 0, 'STREAMS', 'h:s', '>')]
LISTS = ['h:l%d' % (i + 1) for i in range(len(LIST_POPS))]
SORTED_SETS = ['h:z%d' % (i + 1) for i in range(len(SORTED_POPS))]
TWO_EACH = [*[('RPUSH', key, 'a', 'b') for key in LISTS], *[('ZADD', key, 1, 'a', 2, 'b') for key in SORTED_SETS],
            ('XADD', 'h:s', 1, 'f', 'a'), ('XADD', 'h:s', 2, 'f', 'b')]


def block_all(cluster, node):
    """Returns a connection for each of POPS, blocked at the home."""
    cluster.call(node, 'XGROUP', 'CREATE', 'h:s', 'g', 0, 'MKSTREAM')
    conns = [cluster.nodes[node].conn() for _ in POPS]
    for c, words in zip(conns, POPS):
        c.send([words])
    wait_info(cluster.nodes[node], blocked_clients=len(POPS))
    return conns


def check_each_took_one(cluster, node):
    c = cluster.nodes[node].conn()
    counts = [*[c('LLEN', key) for key in LISTS], *[c('ZCARD', key) for key in SORTED_SETS],
              c('XPENDING', 'h:s', 'g')[0]]
    equal(list(zip(POPS, counts)), [(words, 1) for words in POPS])


def is_disconnected(c):
    try:
        c.read()
    except resp.ConnectionClosed:
        return True
    return False


@suite.test
def a_pop_whose_reply_is_lost_is_not_repeated(t):
    """The offers are accepted, and the pops run only when the link is cut."""
    with homed(t, 3, '--shards', 1) as cluster:
        home = wait_home(cluster)
        entry = others(cluster, home)[0]
        poppers, reader = block_all(cluster, entry), cluster.nodes[entry].conn()
        reader.send([('XREAD', 'BLOCK', 0, 'STREAMS', 'h:read', 0)])
        wait_info(cluster.nodes[home], total_blocking_keys=len(POPS) + 1)
        cluster.network.cut(entry, home, both=False)
        cluster.nodes[home].conn().pipeline(TWO_EACH)
        cluster.call(home, 'SET', 'h:last', 1)
        wait_until(lambda: local_size(cluster.nodes[entry]) == len(POPS) + 1, 60, 'it has the entries after the offers')
        cluster.network.cuts = {(home, entry)}
        wait_info(cluster.nodes[home], total_blocking_keys=1)
        cluster.call(home, 'XADD', 'h:read', 1, 'f', 'a')
        cluster.network.cut(home, entry)
        cluster.network.close_cut_links()
        equal([words for c, words in zip(poppers, POPS) if not is_disconnected(c)], [])  # when their node gives up
        cluster.network.heal()
        equal(resp.plain(reader.read()), [[b'h:read', [[b'1-0', [b'f', b'a']]]]])
        check_each_took_one(cluster, entry)
        true(number(cluster, entry, 'home_repeated_waits') >= 1, 'the read was repeated')


def hand_over(cluster):
    old = cluster.settle()
    equal(cluster.call(old, 'SENTINEL', 'FAILOVER', 'mymaster'), b'OK')
    return wait_home(cluster, but=old)


@suite.test
def pops_follow_a_home_that_hands_over_or_stops(t):
    with homed(t, 3) as cluster:
        first = wait_home(cluster)
        poppers = block_all(cluster, first)
        second = hand_over(cluster)
        wait_info(cluster.nodes[second], total_blocking_keys=len(POPS))
        cluster.settle()
        cluster.nodes.pop(second).stop()
        third = wait_home(cluster, but=second)
        cluster.nodes[third].conn().pipeline(TWO_EACH)
        for c, words in zip(poppers, POPS):
            true(resp.plain(c.read()) and c('PING') == b'PONG', '%s has its element' % words[0])
        check_each_took_one(cluster, third)
        equal(number(cluster, first, 'home_repeated_waits'), 0)


@suite.test
def clients_outlast_the_return_of_their_node_as_the_home(t):
    with homed(t, 2) as cluster:
        first = wait_home(cluster)
        poppers, silent = block_all(cluster, first), cluster.nodes[first].conn()
        silent.send([('CLIENT', 'REPLY', 'OFF'), ('SET', 'h:silent', 1)])
        wait_until(lambda: cluster.call(first, 'EXISTS', 'h:silent'), 60, 'the silent client has written')
        wait_info(cluster.nodes[hand_over(cluster)], total_blocking_keys=len(POPS))
        equal(hand_over(cluster), first)
        cluster.nodes[first].conn().pipeline(TWO_EACH)
        equal([words for c, words in zip(poppers, POPS) if not resp.plain(c.read())], [])
        equal((silent('CLIENT', 'REPLY', 'ON'), silent('GET', 'h:silent')), (b'OK', b'1'))


# ---- eviction ----

LRU = ('--maxmemory-policy', 'allkeys-lru', '--save', '')
SPIN = "redis.call('EXISTS', KEYS[1]) while ARGV[1] do end"
LIBRARY = "#!lua name=l\nredis.register_function('f', function() return 1 end)"


def overfill(cluster, nodes):
    """Stores 8 MB of home keys, and gives these nodes 6 MB."""
    cluster.nodes[1].conn().pipeline([('SET', 'h:%d' % i, 'x' * 4000) for i in range(2000)])
    for node in nodes:
        wait_until(lambda node=node: local_size(cluster.nodes[node]) == 2000, 60, 'it has all keys')
    for node in nodes:
        cluster.call(node, 'CONFIG', 'SET', 'maxmemory', '6mb')


@suite.test
def a_full_follower_refuses_only_what_no_eviction_could_admit(t):
    with homed(t, 2, *LRU, keys='*') as cluster:
        [follower] = others(cluster, wait_home(cluster))
        overfill(cluster, [follower])
        c = cluster.nodes[follower].conn()
        equal((c('SET', 'k', 1), c('FUNCTION', 'LOAD', LIBRARY)), (b'OK', b'l'))
        for policy in 'noeviction', 'volatile-lru':
            c('CONFIG', 'SET', 'maxmemory-policy', policy)
            fails(c.call('FUNCTION', 'LOAD', 'REPLACE', LIBRARY), 'OOM')
        c('EXPIRE', 'k', 1000)
        wait_until(lambda: c.call('FUNCTION', 'LOAD', 'REPLACE', LIBRARY)[0] != '-', 60, 'a key has a TTL')


@suite.test
def a_write_to_a_moving_key_waits_on_a_full_node(t):
    """A confined script that has paused holds the move up."""
    with homed(t, 2, *LRU, '--shards', 2, '--busy-reply-threshold', 0) as cluster:
        home = wait_home(cluster)
        [follower] = others(cluster, home)
        overfill(cluster, [follower])
        c, spinner = cluster.nodes[follower].conn(), cluster.nodes[home].conn()
        fails(c.call('SET', 'k', 1), 'OOM')
        spinner.pipeline([('EVAL', SPIN, 1, 'held')] * 2)
        spinner.send([('EVAL', SPIN, 1, 'held', 'for ever')])
        wait_until(lambda: b'NOTBUSY' not in c.call('FUNCTION', 'KILL')[1], 60, 'the script has paused')
        c('CONFIG', 'SET', 'cluster-home-keys', '*')
        wait_until(lambda: b'cluster_home_keys_moving:1' in c('INFO', 'cluster'), 60, 'the move has begun')
        c('PING')  # its shard takes the patterns when an iteration begins
        c.send([('PING',), ('SET', 'k', 1)])
        c.read()
        cluster.call(home, 'SCRIPT', 'KILL')
        reply = c.read()
        if reply != OK:
            fails(reply, 'CLUSTERDOWN', 'moving')  # on a slow machine
        equal(insist(cluster.nodes[follower], 'SET', 'k', 1), b'OK')


@suite.test
def a_full_cache_takes_every_write_while_the_home_changes(t):
    with homed(t, 3, *LRU, keys='*') as cluster:
        overfill(cluster, cluster.nodes)
        is_over = []

        def write(client):
            c, replies, batches = cluster.nodes[client % 3 + 1].conn(), set(), 0
            while not is_over:
                batches += 1
                replies.update(c.pipeline([('SET', '%d:%d:%d' % (client, batches, i), 'x' * 500) for i in range(100)]))
            return replies
        with concurrent.futures.ThreadPoolExecutor(6) as pool:
            writers = [pool.submit(write, client) for client in range(6)]
            try:
                for _ in range(4):
                    stats = cluster.nodes[hand_over(cluster)].info
                    before = stats('stats')['evicted_keys']
                    wait_until(lambda stats=stats, before=before: stats('stats')['evicted_keys'] != before, 60,
                               'the new home evicts')
            finally:
                is_over.append(True)
        equal([writer.result() for writer in writers], [{OK}] * 6)


# ---- /health/cluster ----

def health(cluster, node):
    answer = web.ask(cluster.nodes[node], '/health/cluster')
    return answer.status, answer.body.decode().strip()


def wait_unhealthy(cluster, node, cause):
    wait_until(lambda: cause in health(cluster, node)[1], 60, 'node %d says %r' % (node, cause), 0.1)
    equal((health(cluster, node)[0], web.ask(cluster.nodes[node], '/health/ready').status), (503, 200))


@suite.test
def a_follower_that_is_cut_from_the_home_is_unhealthy(t):
    """The home reaches no holder of the follower's partitions, but no key needs one."""
    with homed(t, 3, '--cluster-replication-factor', 1, keys='*', http=True) as cluster:
        cluster.settle(copies=1)
        home = wait_home(cluster)
        cut, other = others(cluster, home)
        wait_for(lambda: {health(cluster, node) for node in (1, 2, 3)}, {(200, 'OK')}, pause_s=0.1)
        cluster.network.cut(home, cut)
        cluster.network.close_cut_links()
        cause = 'no link to node %d, which may be the home' % home
        wait_unhealthy(cluster, cut, cause)
        wait_until(lambda: cause in repr(cluster.call(cut, 'DOCTOR')), 60, 'DOCTOR names the cause', 0.2)
        true(number(cluster, home, 'partitions_unserved') > 0, 'the home lacks holders')
        wait_for(lambda: {health(cluster, node) for node in (home, other)}, {(200, 'OK')}, pause_s=0.1)
        cluster.network.heal()
        wait_for(lambda: health(cluster, cut), (200, 'OK'), pause_s=0.1)


@suite.test
def nodes_without_a_majority_are_unhealthy(t):
    with homed(t, 4, http=True) as cluster:
        cluster.lose(3)
        cluster.lose(4)
        for node in 1, 2:
            wait_unhealthy(cluster, node, 'knows no home, and reaches 2 of 4 voters')


@suite.test
def a_node_that_is_cut_from_a_holder_is_unhealthy(t):
    with Cluster(t, 3, ['--cluster-replication-factor', 1, '--cluster-start-wait-ms', 500], http=True) as cluster:
        cluster.settle(copies=1)
        wait_for(lambda: {health(cluster, node) for node in (1, 2, 3)}, {(200, 'OK')}, pause_s=0.1)
        cluster.network.cut(1, 2)
        cluster.network.close_cut_links()
        wait_unhealthy(cluster, 1, 'no holder of %d of 256 partitions' % number(cluster, 2, 'partitions_served'))
        wait_for(lambda: health(cluster, 3), (200, 'OK'), pause_s=0.1)
        cluster.network.heal()
        wait_for(lambda: {health(cluster, node) for node in (1, 2)}, {(200, 'OK')}, pause_s=0.1)


if __name__ == '__main__':
    suite.main()
