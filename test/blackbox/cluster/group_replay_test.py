#!/usr/bin/python3
"""XGROUP SETID on active-active members: a group replays its stream as on a real Redis."""
import os
import random
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster  # noqa: E402
from harness import Suite, equal, reference, wait_until  # noqa: E402
from keyspace import groups_of  # noqa: E402
from queries import pairs  # noqa: E402

suite = Suite('group replay')


def read(consumer, *options, start='>'):
    return ('XREADGROUP', 'GROUP', 'g', consumer, *options, 'STREAMS', 's', start)


def draw_command(rng, added):
    """Entries are numbered from 1 to `added`."""
    some, consumer, count = rng.randint(1, added), rng.choice('abc'), ('COUNT', rng.randint(1, 4))
    return rng.choice([
        *[('XADD', 's', '%d-0' % (added + 1), 'f', 'v')] * 2,
        ('XGROUP', 'SETID', 's', 'g', rng.choice([0, some, some, '$'])),
        read(consumer), read(consumer, *count), read(consumer, *count), read(consumer, *count, 'NOACK'),
        read(consumer, *count, start=0), ('XACK', 's', 'g', some), ('XACK', 's', 'g', some, rng.randint(1, added)),
        ('XCLAIM', 's', 'g', consumer, 0, some), ('XCLAIM', 's', 'g', consumer, 0, some, 'FORCE', 'RETRYCOUNT', 7),
        ('XAUTOCLAIM', 's', 'g', consumer, 0, some, *count),
        rng.choice([('XDEL', 's', some), ('XGROUP', 'DELCONSUMER', 's', 'g', consumer)])])


def expect_as_redis(redis, c, what, key='s'):
    """Redis's lag is an estimate after deletions, so the entries are counted."""
    wanted = groups_of(redis, 's')
    equal(groups_of(c, key), wanted, what)
    equal(pairs(c('XINFO', 'GROUPS', key)[0])[b'lag'], len(redis('XRANGE', 's', b'(' + wanted[0][1], '+')), what)


def run_on_both(redis, c, words):
    equal(c.call(*words), redis.call(*words), repr(words))
    equal(c('WAIT', 2, 0), 2)


def begin(c, entries):
    redis = reference().conn()
    redis('FLUSHALL')
    for words in [('XGROUP', 'CREATE', 's', 'g', 0, 'MKSTREAM')] + [
            ('XADD', 's', '%d-0' % n, 'f', 'v') for n in range(1, entries + 1)]:
        run_on_both(redis, c, words)
    return redis


@suite.test
def nodes_that_take_turns_act_as_one_redis(t):
    with Cluster(t, 3, QUICK) as cluster:
        rng, added = random.Random(1), 5
        nodes = [server.conn() for server in cluster.nodes.values()]
        redis = begin(nodes[0], added)
        for step in range(250):
            words = draw_command(rng, added)
            added += words[0] == 'XADD'
            run_on_both(redis, rng.choice(nodes), words)
            expect_as_redis(redis, nodes[step % 3], 'step %d: %r' % (step, words))


@suite.test
def a_replay_outlasts_a_restart_a_repair_and_a_copy(t):
    with Cluster(t, 3, [*QUICK, '--appendonly', 'yes', '--cluster-backlog-size', '1mb']) as cluster:
        c = cluster.nodes[1].conn()
        redis = begin(c, 10)
        cluster.network.isolate(3)
        for words in (read('old'), read('old', start=7), ('XACK', 's', 'g', 1, 2, 6), ('XDEL', 's', 8),
                      ('XGROUP', 'SETID', 's', 'g', 1), read('new', 'COUNT', 2), ('XACK', 's', 'g', 9)):
            equal(c.call(*words), redis.call(*words))
        c('COPY', 's', 'copy')
        repairs = cluster.repairs(3)
        cluster.overflow_backlog(1)
        cluster.network.heal()
        wait_until(lambda: cluster.repairs(3) > repairs, 60, 'node 3 is repaired')
        cluster.wait_equal()
        cluster.restart(1, 2)
        for node, server in cluster.nodes.items():
            for key in 's', 'copy':
                expect_as_redis(redis, server.conn(), '%s on node %d' % (key, node), key)
        for node, server in cluster.nodes.items():
            run_on_both(redis, server.conn(), read('new', 'COUNT', 2))
            expect_as_redis(redis, cluster.nodes[node % 3 + 1].conn(), 'after a read on node %d' % node)


if __name__ == '__main__':
    suite.main()
