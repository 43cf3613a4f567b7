#!/usr/bin/python3
"""Patches and copies of the home keys: how little travels, and what a node has while it takes one."""
import concurrent.futures
import os
import random
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import end, number  # noqa: E402
from disk import scratch_files  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import ALWAYS, homed, insist, local_size, others, start_again, wait_home, wait_said  # noqa: E402
from queries import fails  # noqa: E402
from random_writes import random_write  # noqa: E402
import web  # noqa: E402

suite = Suite('copies of home keys')

SMALL_RING = ('--cluster-backlog-size', '1mb')
UNCOMPRESSED = ('--cluster-compression', 'no')
VALUE_BYTES = 100000


def fill(server, count, letter):
    server.conn().pipeline([('SET', 'h:%d' % i, letter * VALUE_BYTES) for i in range(count)])


def taken(cluster, node):
    return [number(cluster, node, 'home_%s_taken' % kind) for kind in ('patches', 'copies')]


def diverge(cluster, tail, rng):
    """The home runs these commands while it is cut off, and the next home runs others. Returns the first home."""
    old = cluster.settle()
    index = number(cluster, old, 'home_index')
    c = cluster.nodes[old].conn()
    cluster.network.isolate(old)
    c.send([('MULTI',), *tail, ('EXEC',)])
    wait_until(lambda: number(cluster, old, 'home_index') > index, 60, 'it has run them')
    cluster.network.close_cut_links()
    new = cluster.nodes[wait_home(cluster, others(cluster, old), but=old)]
    new.conn().pipeline([random_write(rng) for _ in range(300)] + [('LPOP', 'large', 5)])
    return old, new


@suite.test
def a_deposed_home_fetches_only_the_keys_that_it_has_changed(t):
    rng = random.Random(1)
    with homed(t, 3, *UNCOMPRESSED, *ALWAYS, keys='*') as cluster:
        home = cluster.nodes[wait_home(cluster)]
        fill(home, 30, 'a')
        home.conn().pipeline([random_write(rng) for _ in range(500)] + [('RPUSH', 'large', *range(20000))])
        for restarts in False, True:
            cluster.wait_same_digest()
            tail = [random_write(rng) for _ in range(40)] + [('LSET', 'large', 7, 'x'), ('SET', 'unanswered', 1)]
            old, new = diverge(cluster, tail, rng)
            if restarts:
                cluster.call(old, 'WAITAOF', 1, 0, 0)
                cluster.call(old, 'DEBUG', 'DIGEST')    # its reply waits for the disk
                cluster.nodes[old].kill()
                start_again(cluster.nodes[old])
            before, bytes_before = taken(cluster, old), cluster.network.bytes_to(old)
            cluster.network.heal()
            wait_until(lambda: new.conn().pipeline([random_write(rng), ('RPOPLPUSH', 'large', 'large')]) and
                       taken(cluster, old) != before, 60, 'it is repaired', 0.005)
            cluster.wait_same_digest()
            equal(taken(cluster, old), [before[0] + 1, before[1]])
            true(cluster.network.bytes_to(old) - bytes_before < 15 * VALUE_BYTES, 'most keys have not travelled')
            equal(insist(cluster.nodes[old], 'GET', 'unanswered'), None)
        cluster.restart(old)
        cluster.wait_same_digest()
        equal(taken(cluster, old), [0, 0])


@suite.test
def an_uncommitted_flush_takes_a_copy(t):
    with homed(t, 3, keys='*') as cluster:
        fill(cluster.nodes[wait_home(cluster)], 3, 'a')
        old, _ = diverge(cluster, [('FLUSHALL',)], random.Random(2))
        before = taken(cluster, old)
        cluster.network.heal()
        wait_until(lambda: taken(cluster, old) == [before[0], before[1] + 1], 60, 'it has a copy')
        cluster.wait_same_digest()
        equal(insist(cluster.nodes[old], 'STRLEN', 'h:2'), VALUE_BYTES)


def fall_behind(cluster, node, count):
    """The node has ten keys, and the others get `count` new ones while it is down."""
    home = cluster.nodes[wait_home(cluster)]
    fill(home, 10, 'a')
    cluster.wait_same_digest()
    end(cluster.nodes[node], in_order=True)
    fill(home, count, 'b')


@suite.test
def a_follower_keeps_its_keys_and_its_vote_until_its_copy_is_whole(t):
    with homed(t, 3, *SMALL_RING, *UNCOMPRESSED, *ALWAYS) as cluster:
        home = wait_home(cluster)
        node = others(cluster, home)[0]
        s = cluster.nodes[node]
        fall_behind(cluster, node, 300)
        cluster.network.rates[home, node] = 4e6
        start_again(s)
        wait_until(lambda: scratch_files(s), 60, 'its copy is under way', 0.005)
        cluster.network.isolate(node)
        for _ in 'before a crash', 'and after it':
            equal((local_size(s), s.info()['cluster_home_voter']), (10, '1'))
            s.kill()
            cluster.network.close_cut_links()
            start_again(s)
            wait_until(lambda: s.info()['cluster_home_voter'] == '1', 60, 'it may vote')
        equal(scratch_files(s), [])
        cluster.network.rates.clear()
        cluster.heal()
        cluster.wait_same_digest()
        equal(taken(cluster, node), [0, 1])
        wait_until(lambda: not scratch_files(s), 60, 'the staged copy is gone')


@suite.test
def a_follower_that_lacks_a_write_says_so_to_its_writer(t):
    with homed(t, 3, *SMALL_RING, *UNCOMPRESSED) as cluster:
        home = wait_home(cluster)
        node = others(cluster, home)[0]
        fall_behind(cluster, node, 300)
        cluster.network.rates[home, node] = 2e5
        start_again(cluster.nodes[node])
        insist(cluster.nodes[node], 'EXISTS', 'h:0')
        c = cluster.nodes[node].conn()
        c('SET', 'h:mine', 1)
        for words in ('KEYS', 'h:m*'), ('SCAN', 0), ('DBSIZE',):
            fails(c.call(*words), 'CLUSTERDOWN', 'has not received')
        cluster.network.rates.clear()
        cluster.wait_same_digest()
        equal(c('KEYS', 'h:m*'), [b'h:mine'])


@suite.test
def a_follower_without_room_for_a_copy_says_so(t):
    with homed(t, 3, *SMALL_RING, '--save', '') as cluster:
        home = wait_home(cluster)
        node = others(cluster, home)[0]
        s = cluster.nodes[node]
        fill(cluster.nodes[home], 10, 'a')
        cluster.wait_same_digest()
        os.rename(s.dir + '/weft-data', s.dir + '/away')
        os.symlink('/nonexistent/directory', s.dir + '/weft-data')
        s.conn()('CONFIG', 'SET', 'maxmemory', '6mb')
        cluster.network.isolate(node)
        cluster.network.close_cut_links()
        fill(cluster.nodes[home], 100, 'b')
        cluster.network.heal()
        wait_said(s, b'cannot take a copy of the home keys: maxmemory has no room')
        equal(local_size(s), 10)
        s.conn()('CONFIG', 'SET', 'maxmemory', 0)
        cluster.wait_same_digest()


@suite.test
def readiness_and_the_last_stop_wait_for_a_copy(t):
    with homed(t, 2, *UNCOMPRESSED, '--save', '', '--shutdown-timeout', 600, http=True) as cluster:
        home = wait_home(cluster)
        node = others(cluster, home)[0]
        last, s = cluster.nodes[home], cluster.nodes[node]
        fill(last, 100, 'a')
        cluster.wait_same_digest()
        cluster.network.rates[home, node] = 4e5
        s.kill()
        start_again(s)
        wait_until(lambda: int(s.info()['uptime_in_seconds']) > 6, 60, 'the wait without a home would be over')
        equal(web.ask(s, '/health/ready').body.strip(), b'The node cannot vote for a home yet.')
        with concurrent.futures.ThreadPoolExecutor() as pool:
            pool.submit(end, last, True)
            try:
                wait_said(last, b'The stop waits for their copy')
            finally:
                cluster.network.rates.clear()
        equal(insist(s, 'EXISTS', *('h:%d' % i for i in range(100))), 100)
        wait_until(lambda: web.ask(s, '/health/ready').status == 200, 60, 'it is ready')


if __name__ == '__main__':
    suite.main()
