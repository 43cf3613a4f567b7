#!/usr/bin/python3
"""Several nodes that all take writes (src/cluster/): whatever happens between them, they come to the same values, and
counters add up."""
import contextlib
import hmac
import os
import resource
import socket
import struct
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import SECRET, Cluster, Writers, at_once, found_alone  # noqa: E402
from harness import Skip, Suite, equal, reference, true, wait_until  # noqa: E402
from relay import message  # noqa: E402
from resp import plain  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('cluster')

DELETE_MANY = "for i = 1, tonumber(ARGV[2]) do redis.call('SET', ARGV[1] .. i, i) redis.call('DEL', ARGV[1] .. i) end"


def stream_id(text):
    return tuple(map(int, text.split(b'-')))


@suite.test
def what_one_takes_all_have(t):
    with Cluster(t, 3) as cluster:
        for node, s in cluster.nodes.items():
            c = s.conn()
            for i in range(200):
                c('SET', 'k%d-%d' % (node, i), i)
        equal(len(cluster.wait_equal()), 600)
        wait_until(lambda: cluster.info(1)['cluster_unsettled_bytes'] == '0', 10, 'nothing is remembered at rest')


@suite.test
def writes_on_all_nodes_converge(t):
    with Cluster(t, 3) as cluster:
        with Writers(cluster) as writers:
            writers.wait(3000)
        both = cluster.wait_equal()
        equal(both[b'counter'][1], b'%d' % writers.sum)


@suite.test
def a_queue_between_nodes(t):
    with Cluster(t, 3) as cluster:
        with cluster.nodes[1].conn() as c, cluster.nodes[2].conn() as other, cluster.nodes[3].conn() as third:
            c('RPUSH', 'done', 0)
            other.send([('BLMOVE', 'jobs', 'done', 'LEFT', 'RIGHT', 0)])
            c('RPUSH', 'jobs', 'a')
            equal(plain(other.read()), b'a')       # a push on one node wakes who waits on another
            cluster.wait_equal()
            equal(third('LRANGE', 'done', 0, -1), [b'0', b'a'])
            cluster.network.isolate(3)
            taken = 0
            for i in range(900):
                c('RPUSH', 'jobs', i)
                third('RPUSH', 'jobs', -i)
                if i % 3:
                    equal([c('LPOP', 'jobs'), third('LPOP', 'jobs')], [b'%d' % taken, b'%d' % -taken])
                    taken += 1
            cluster.heal()
            left = cluster.wait_equal()[b'jobs'][1]
            equal(sorted(map(int, left)), sorted([*range(-899, -599), *range(600, 900)]))
            wait_until(lambda: cluster.info(1)['cluster_unsettled_keys'] == '0', 10, 'nothing is remembered')


@suite.test
def a_partition_heals(t):
    with Cluster(t, 3) as cluster:
        with Writers(cluster) as writers:
            writers.wait(500)
            cluster.network.isolate(3)
            writers.wait(1500)
            cluster.network.heal()
            cluster.network.cut(1, 2)
            writers.wait(1500)
            cluster.network.heal()
        equal(cluster.wait_equal()[b'counter'][1], b'%d' % writers.sum)


@suite.test
def damaged_bytes_are_sent_again(t):
    with Cluster(t, 3) as cluster:
        cluster.network.damage = 0.01
        with Writers(cluster) as writers:
            wait_until(lambda: writers.wait(100) or
                       all(b'damaged on its way' in s.log() for s in cluster.nodes.values()), 60, 'all notice')
        cluster.network.damage = 0
        equal(cluster.wait_equal()[b'counter'][1], b'%d' % writers.sum)


@suite.test
def what_two_nodes_count_apart_a_redis_reads(t):
    with Cluster(t, 2) as cluster, reference().conn() as redis:
        one, two = (s.conn() for s in cluster.nodes.values())
        for few, many in ('sparse', 100), ('dense', 20000):
            one('PFADD', few, 'both')
            cluster.wait_equal()
            cluster.network.isolate(2)
            for c, name in (one, 'a'), (two, 'b'):
                c.pipeline([('PFADD', few, *['%s%d' % (name, i + j) for j in range(20)]) for i in range(0, many, 20)])
            cluster.heal()
            value = cluster.wait_equal()[few.encode()][1]
            redis('SET', few, value)
            redis('DEL', 'all')
            redis('PFADD', 'all', 'both', *['%s%d' % (name, i) for name in 'ab' for i in range(many)])
            equal(redis('PFCOUNT', few), redis('PFCOUNT', 'all'))
            equal(two('PFCOUNT', few), redis('PFCOUNT', 'all'))


@suite.test
def streams_merge(t):
    with Cluster(t, 2) as cluster:
        one, two = (s.conn() for s in cluster.nodes.values())
        one('XADD', 'ahead', '%d-7' % 2**42, 'from', 'one')  # so clocks do not tell IDs apart
        cluster.wait_equal()
        cluster.network.isolate(2)
        given = {key: [] for key in ('x', 'ahead')}
        for key, ids in given.items():
            for c in one, two:
                ids += map(plain, c.pipeline([('XADD', key, '*', 'n', i) for i in range(300)]))
        gone = given['x'][0], given['x'][-1]
        equal([one('XDEL', 'x', gone[0]), two('XDEL', 'x', gone[1])], [1, 1])
        equal(two('XTRIM', 'ahead', 'MAXLEN', 300), 1)  # what it has seen
        cluster.heal()
        both = cluster.wait_equal()
        equal([entry[0] for entry in both[b'x'][1]], sorted(set(given['x']) - set(gone), key=stream_id))
        equal([entry[0] for entry in both[b'ahead'][1]], sorted(set(given['ahead']), key=stream_id))
        equal(len(both[b'ahead'][1]), 600)


@suite.test
def consumer_groups_merge(t):
    """Workers on two nodes get every entry, also those that come late; what is acknowledged stays so."""
    def read(c, consumer, *options):
        got = plain(c.call('XREADGROUP', 'GROUP', 'g', consumer, *options, 'STREAMS', 'x', '>'))
        return [entry for entry, _ in got[0][1]] if got else []

    with Cluster(t, 3, first=2) as cluster:
        one, two = (s.conn() for s in cluster.nodes.values())
        equal(one('XGROUP', 'CREATE', 'x', 'g', '$', 'MKSTREAM'), b'OK')
        old = [one('XADD', 'x', '*', 'n', i) for i in range(10)]
        cluster.wait_equal()
        true(two.call('XGROUP', 'CREATE', 'x', 'g', 0)[1].startswith(b'BUSYGROUP'), 'it is there')
        true(two.call('XCLAIM', 'x', 'g', 'b', 0, '1-1', 'LASTID', '9-9')[1].startswith(
            b'ERR This operation is not supported with active-active'), 'LASTID')
        equal(read(one, 'a', 'COUNT', 4), old[:4])
        cluster.wait_equal()
        equal([dict(zip(x[::2], x[1::2]))[b'lag'] for x in plain(two.call('XINFO', 'GROUPS', 'x'))], [6])
        true(b'is reserved' in two.call('XREADGROUP', 'GROUP', 'g', 'weft:nobody', 'STREAMS', 'x', '>')[1], 'reserved')
        equal(read(two, 'b', 'COUNT', 3), old[4:7])
        cluster.wait_equal()
        cluster.network.isolate(2)
        given = [c('XADD', 'x', '*', 'n', i) for i in range(20) for c in (one, two)]
        first, second = read(one, 'a'), read(two, 'b')
        equal([first, second], [old[7:] + given[::2], old[7:] + given[1::2]])
        equal(two('XACK', 'x', 'g', *second), 23)
        cluster.heal()
        groups = cluster.wait_equal()[b'x'][3]
        equal([(entry, who) for entry, who, _ in groups[0][3]],  # those that node 2 has not acknowledged
              [(entry, b'a') for entry in old[:4]] + [(entry, b'b') for entry in old[4:7]] +
              [(entry, b'a') for entry in given[::2]])
        cluster.network.isolate(2)
        late = two('XADD', 'x', '*', 'late', 1)
        time.sleep(0.005)
        newer = one('XADD', 'x', '*', 'n', 1)
        equal(read(one, 'a'), [newer])
        cluster.heal()
        cluster.wait_equal()
        with t.start().conn() as alone:     # what nobody has got goes where the stream goes
            equal(alone('RESTORE', 'x', 0, two('DUMP', 'x')), b'OK')
            equal([read(alone, 'c', 'NOACK'), read(alone, 'c', 'NOACK')], [[late], []])
        equal(read(two, 'b'), [late])
        cluster.add(3)
        cluster.wait_equal()
        equal(read(cluster.nodes[3].conn(), 'c'), [])
        equal(cluster.nodes[3].conn()('XACK', 'x', 'g', late, newer), 2)
        cluster.wait_equal()
        blocked = cluster.nodes[3].conn()
        blocked.send([('XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', 0, 'STREAMS', 'x', '>')])
        entry = one('XADD', 'x', '*', 'n', 2)
        equal(plain(blocked.read())[0][1][0][0], entry)


@suite.test
def who_reads_a_stream_waits_for_others(t):
    """With a holdback XREAD skips nothing that another node has added a little earlier."""
    with Cluster(t, 2, ['--stream-holdback-ms', 60000]) as cluster:
        one, two, reader = cluster.nodes[1].conn(), cluster.nodes[2].conn(), cluster.nodes[1].conn()
        first = one('XADD', 'x', '*', 'n', 0)
        cluster.wait_equal()
        wait_until(lambda: one.call('XREAD', 'STREAMS', 'x', 0)[1], 10, 'all nodes have it')
        cluster.network.isolate(2)
        early = two('XADD', 'x', '*', 'n', 1)
        time.sleep(0.005)       # or their nodes' numbers decide
        late = one('XADD', 'x', '*', 'n', 2)
        reader.send([('XREAD', 'BLOCK', 0, 'STREAMS', 'x', first)])
        time.sleep(0.2)
        equal(one('XREAD', 'STREAMS', 'x', first), None)
        cluster.network.heal()
        got = [entry for entry, _ in plain(reader.read())[0][1]]
        if got == [early]:      # node 2 has not confirmed the other yet
            got += [entry for entry, _ in reader('XREAD', 'BLOCK', 0, 'STREAMS', 'x', early)[0][1]]
        equal(got, [early, late])
        cluster.network.isolate(2)
        one('CONFIG', 'SET', 'stream-holdback-ms', 300)
        began = time.monotonic()
        alone = one('XADD', 'x', '*', 'n', 3)
        reader.send([('XREAD', 'BLOCK', 0, 'STREAMS', 'x', late)])
        equal(plain(reader.read())[0][1][0][0], alone)
        true(time.monotonic() - began > 0.25, 'the entry was held back first')


@suite.test
def a_newcomer_joins_under_load(t):
    with Cluster(t, 4, first=2) as cluster:
        with cluster.nodes[1].conn() as c:
            c.pipeline([('SET', 'old%d' % i, 'x' * 50) for i in range(20000)])
        with Writers(cluster) as writers:
            writers.wait(300)
            cluster.add(3, settles=False)
            cluster.add(4)
        equal(cluster.wait_equal()[b'counter'][1], b'%d' % writers.sum)


@suite.test
def who_joins_does_not_wait_for_the_dead(t):
    with Cluster(t, 4, ['--cluster-start-wait-ms', 500, '--save', ''], first=3) as cluster:
        with cluster.nodes[1].conn() as one, cluster.nodes[3].conn() as away:
            for i in range(100):
                away('INCR', 'n')
            cluster.wait_equal()
            cluster.network.isolate(3)
            for i in range(100):
                away('INCR', 'n')
                one('INCR', 'n')
            cluster.nodes[2].kill()
            cluster.nodes[2].start()
            cluster.add(4, settles=False)
            for node in 2, 4:
                wait_until(lambda n=node: cluster.nodes[n].conn().call('INCR', 'n')[0] == ':', 20, 'it has joined')
            cluster.network.heal()
        equal(cluster.wait_equal()[b'n'][1], b'302')


@suite.test
def a_lost_node_gives_back(t):
    """Both sides outgrow their backlogs, and the repair ends as merging does."""
    with Cluster(t, 3, ['--cluster-backlog-size', '1mb']) as cluster:
        with cluster.nodes[1].conn() as one, cluster.nodes[3].conn() as lost:
            one('MSET', 'n', 10, 'stays', 1, 'here', 1, 'there', 1, 'gone', 1)
            one('HSET', 'h', 'a', 1, 'b', 1)
            one('HSET', 'both', 'a', 1, 'b', 1)
            one('ZADD', 'z', 5, 'm')
            one('RPUSH', 'jobs', 1, 2)
            one('XADD', 'x', '5-5', 'f', 1)
            one('XADD', 'x', '5-6', 'f', 1)
            one('XGROUP', 'CREATE', 'x', 'g', 0)
            one('XREADGROUP', 'GROUP', 'g', 'one', 'COUNT', 1, 'STREAMS', 'x', '>')
            one('PFADD', 'p', 'a')
            cluster.wait_equal()
            cluster.network.isolate(3)
            for command in ('INCRBY n 5', 'SET early lost', 'SET here lost EX 1000', 'HINCRBY h a 2', 'DEL gone',
                            'SADD s x y', 'ZINCRBY z 0.5 m', 'INCRBYFLOAT f 1.5', 'XADD x 6-6 f lost', 'PFADD p b',
                            'RPUSH jobs 3 4', 'LPUSH jobs 0 -1', 'RPUSH list a b c', 'LPOP list',
                            'HSET both a lost b lost', 'HSETEX both EX 1000 FIELDS 1 timed 1', 'ZADD z 1 lost',
                            'XREADGROUP GROUP g lost STREAMS x >', 'XACK x g 5-5 5-6', 'XGROUP CREATE x new 5-5'):
                lost(*command.split())
            time.sleep(0.05)
            one('MSET', 'early', 'one', 'there', 'one')
            one('INCR', 'n')
            one('HINCRBY', 'h', 'a', 4)
            one('HSET', 'both', 'b', 'one', 'c', 'one')
            one('SADD', 's', 'z')
            one('ZADD', 'z', 2, 'one')
            one('LMOVE', 'jobs', 'jobs', 'LEFT', 'RIGHT')
            one('XADD', 'x', '7-7', 'f', 'one')
            one('XREADGROUP', 'GROUP', 'g', 'one', 'STREAMS', 'x', '>')
            one('PFADD', 'p', 'c')
            for node in 1, 3:
                cluster.overflow_backlog(node)
            equal(lost('GET', 'n'), b'15')
            cluster.network.heal()
            wait_until(lambda: cluster.repairs(3), 20, 'it repairs')
        log = [[b'5-5', [b'f', b'1']], [b'5-6', [b'f', b'1']], [b'6-6', [b'f', b'lost']], [b'7-7', [b'f', b'one']]]
        wanted = {'x': log, 'n': b'16', 'stays': b'1', 'here': b'lost', 'there': b'one', 'early': b'one', 'f': b'1.5',
                  'h': ((b'a', b'7'), (b'b', b'1')), 's': (b'x', b'y', b'z'),
                  'z': [b'lost', b'1', b'one', b'2', b'm', b'5.5'],
                  'both': ((b'a', b'lost'), (b'b', b'one'), (b'c', b'one'), (b'timed', b'1')),
                  'jobs': [b'-1', b'0', b'2', b'3', b'4', b'1'], 'list': [b'b', b'c']}

        def values():
            return {k.decode(): v[1] for k, v in cluster.contents(3).items() if not k.startswith(b'p')}
        wait_until(lambda: values() == wanted, 10, 'all has returned')
        both = cluster.wait_equal()
        true(both[b'here'][2] > 0, 'with its deadline')
        # What it had acknowledged is done; what it had read, and the others had not heard of, is still its own.
        pending = [(b'g', [(b'6-6', b'lost'), (b'7-7', b'one')]), (b'new', [])]
        wait_until(lambda: [(group[0], [x[:2] for x in group[3]]) for group in cluster.wait_equal()[b'x'][3]] ==
                   pending, 10, 'so have its groups')
        equal(cluster.nodes[1].conn()('PFCOUNT', 'p'), 3)
        true(cluster.nodes[1].conn()('HTTL', 'both', 'FIELDS', 1, 'timed')[0] > 0, 'the field with its deadline')


@suite.test
def a_killed_node_returns(t):
    with Cluster(t, 3) as cluster:
        with cluster.nodes[1].conn() as c:
            c('SET', 'deleted', 1)
        cluster.wait_equal()
        cluster.nodes[2].kill()
        with cluster.nodes[1].conn() as c:
            c('DEL', 'deleted')
            c('SET', 'new', 1)
        cluster.nodes[2].start()
        cluster.settle()
        equal(sorted(cluster.wait_equal()), [b'new'])


@suite.test
def a_killed_node_gives_back_what_it_has_logged(t):
    with Cluster(t, 3, ['--appendonly', 'yes', '--appendfsync', 'always']) as cluster:
        with cluster.nodes[1].conn() as one, cluster.nodes[3].conn() as killed:
            one('MSET', 'n', 10, 'both', 1)
            one('HSET', 'h', 'a', 1)
            one('XADD', 'x', '1-1', 'f', 1)
            one('XADD', 'x', '2-2', 'f', 2)
            one('XGROUP', 'CREATE', 'x', 'g', 0)
            cluster.wait_equal()
            cluster.network.isolate(3)
            for command in ('XREADGROUP GROUP g killed STREAMS x >', 'XACK x g 1-1',
                            'INCRBY n 5', 'INCRBY n 5', 'SET mine 1', 'SET mine 2', 'SET both killed', 'HINCRBY h a 2',
                            'HSET h b 3', 'SADD s x', 'INCRBYFLOAT f 1.5'):
                killed(*command.split())
            time.sleep(0.05)
            one('SET', 'both', 'one')
            one('INCR', 'n')
            one('HSET', 'h', 'c', 1)
            one('XADD', 'x', '3-3', 'f', 3)
        cluster.nodes[3].kill()
        cluster.network.heal()
        cluster.nodes[3].start()
        cluster.settle()
        wanted = {b'n': b'21', b'both': b'one', b'mine': b'2', b'f': b'1.5',
                  b'h': ((b'a', b'3'), (b'b', b'3'), (b'c', b'1')), b's': (b'x',),
                  b'x': [[b'%d-%d' % (i, i), [b'f', b'%d' % i]] for i in (1, 2, 3)]}
        wait_until(lambda: {k: v[1] for k, v in cluster.wait_equal().items()} == wanted, 20, 'all has returned')
        wait_until(lambda: cluster.wait_equal()[b'x'][3] == [(b'g', b'2-2', [b'killed'], [(b'2-2', b'killed', 1)])],
                   10, 'so has its group')


def both_sides_change(t, meet_again):
    """Node 3 is cut off, both sides change the same keys, and meet_again(cluster) ends that."""
    def run(node, *lines):
        with cluster.nodes[node].conn() as c:
            for line in lines:
                c(*line.split())
        time.sleep(0.05)

    with Cluster(t, 3, ['--appendonly', 'yes', '--appendfsync', 'always', '--cluster-backlog-size', '1mb']) as cluster:
        run(1, 'HSET h gone 1 again 1 stays 1', 'SADD s gone stays', 'ZADD z 1 gone 2 stays', 'SADD alone gone stays',
            'SET kept 1 EX 1000', 'SET rate 1', 'RPUSH jobs old', 'XADD x 1-1 f 1', 'XADD x 2-2 f 2', 'SADD deleted a',
            'SELECT 1', 'SET flushed 1', 'WAIT 2 25000')
        cluster.wait_equal()
        wait_until(lambda: all(cluster.info(n)['cluster_unsettled_keys'] == '0' for n in cluster.nodes), 20, 'settled')
        cluster.network.isolate(3)
        run(1, 'INCR rate', 'RPUSH jobs theirs', 'XADD x 3-3 f 3', 'HINCRBY h stays 4')
        run(3, 'HDEL h gone again', 'SREM s gone', 'ZREM z gone', 'SREM alone gone', 'PERSIST kept', 'DEL deleted',
            'HSET h n 1', 'HINCRBY h n 2', 'ZADD z 5 n', 'ZINCRBY z 2 n', 'INCR rate', 'EXPIRE rate 1000',
            'RPUSH jobs ours done', 'RPOP jobs', 'XDEL x 1-1', 'RPUSH jobs ours', 'RPOP jobs', 'INCRBY window 7',
            'PEXPIRE window 10', 'HEXPIRE h 1000 FIELDS 1 stays', 'SELECT 1', 'SET unseen 1')
        run(3, 'INCR window')
        run(1, 'HSET h again 2', 'SADD s new', 'ZADD z 3 new', 'SELECT 1', 'FLUSHDB')
        meet_again(cluster)
        wanted = {b'h': ((b'again', b'2'), (b'n', b'3'), (b'stays', b'5')), b's': (b'new', b'stays'), b'kept': b'1',
                  b'z': [b'stays', b'2', b'new', b'3', b'n', b'7'], b'alone': (b'stays',), b'rate': b'3',
                  b'window': b'1',
                  b'jobs': [b'old', b'theirs', b'ours'], b'x': [[b'2-2', [b'f', b'2']], [b'3-3', [b'f', b'3']]]}
        wait_until(lambda: {k: v[1] for k, v in cluster.wait_equal().items()} == wanted, 20, 'all has returned')
        cluster.settle()
        equal([key for key, value in cluster.wait_equal().items() if value[2] > 0], [b'rate'])
        ttl, _, flushed = map(plain, cluster.nodes[1].conn().pipeline([
            ('HTTL', 'h', 'FIELDS', 1, 'stays'), ('SELECT', 1), ('MGET', 'flushed', 'unseen')]))
        equal((ttl[0] > 0, flushed), (True, [None, b'1']))


def kill_and_start(cluster):
    cluster.nodes[3].kill()
    cluster.network.heal()
    cluster.nodes[3].start()


@suite.test
def removals_and_deadlines_return_with_a_lost_node(t):
    def overflow_and_heal(cluster):
        for node in 1, 3:
            cluster.overflow_backlog(node)
        cluster.network.heal()
    both_sides_change(t, overflow_and_heal)


@suite.test
def removals_and_deadlines_return_from_the_log(t):
    both_sides_change(t, kill_and_start)


@suite.test
def removals_and_deadlines_return_from_an_image(t):
    def save_and_kill(cluster):
        cluster.nodes[3].conn()('SAVE')
        kill_and_start(cluster)
    both_sides_change(t, save_and_kill)


@suite.test
def too_much_metadata_is_compacted_without_the_silent_member(t):
    with Cluster(t, 4, ['--cluster-backlog-size', '1mb']) as cluster:
        cluster.nodes[1].conn()('SET', 'deleted', 1)
        cluster.wait_equal()
        cluster.network.isolate(4)
        edited = cluster.overflow_metadata(1)
        for node in 1, 2, 3:
            with cluster.nodes[node].conn() as c:
                c('DEL', 'deleted')
                c('INCR', 'n')
        for node in 1, 2, 3:
            wait_until(lambda: b'Node 4: It confirms no changes' in cluster.nodes[node].log(), 40, 'it says so')
            wait_until(lambda: int(cluster.info(node)['cluster_unsettled_bytes']) < 1 << 20, 40, 'it compacts')
            equal(cluster.info(node)['cluster_peers'], '3')
        cluster.call(1, 'DEL', *edited)
        cluster.nodes[4].conn()('INCR', 'n')
        cluster.heal()
        equal({key: value[1] for key, value in cluster.wait_equal().items()}, {b'n': b'4'})


@suite.test
def being_alone_never_fills_a_node(t):
    with Cluster(t, 3, ['--cluster-backlog-size', '1mb']) as cluster, cluster.nodes[3].conn() as c:
        def remembered():
            time.sleep(0.3)
            return int(cluster.info(3)['cluster_unsettled_bytes'])
        cluster.network.isolate(3)
        cluster.overflow_backlog(3)
        c('EVAL', "for i = 1, 200000 do redis.call('INCR', 'n') end", 0)
        wait_until(lambda: remembered() < 100000, 30, 'a counter takes no more for being counted')
        equal(c('WAIT', 1, 100), 0)
        c('EVAL', DELETE_MANY, 0, 'k', 100000)
        cluster.overflow_metadata(3)
        c('INCR', 'n')
        # The gauge keeps its earlier, small value until the node has counted the edits.
        wait_until(lambda: c('INCRBY', 'n', 0) and b'compaction goes on without it' in cluster.nodes[3].log(), 30,
                   'it logs that it compacts alone', 0.3)
        wait_until(lambda: c('INCRBY', 'n', 0) and remembered() < 1 << 20, 30, 'the metadata is compacted')
        cluster.network.heal()
        wait_until(lambda: cluster.nodes[1].conn()('GET', 'n') == b'200001', 30, 'the counter returns')
        cluster.wait_equal()


@suite.test
def a_change_without_memory_to_tell_it_returns(t):
    with Cluster(t, 2) as cluster, cluster.nodes[2].conn() as c:
        pid, size = cluster.nodes[2].pid, 65 << 20      # more than a heap of malloc() has
        if cluster.nodes[2].is_sanitized():
            raise Skip('a sanitizer ends the process when there is no memory')
        c('SET', 'large', 'x' * size)
        equal(c('WAIT', 1, 0), 1)
        cluster.network.isolate(2)
        c('MSET', 'copy', 1, 'n', 1)                    # their partitions have their indexes now
        resource.prlimit(pid, resource.RLIMIT_AS, (1 << 30, resource.RLIM_INFINITY))
        done = c.pipeline([('MULTI',), ('COPY', 'large', 'copy', 'REPLACE'), ('INCR', 'n'), ('EXEC',)])
        resource.prlimit(pid, resource.RLIMIT_AS, (resource.RLIM_INFINITY, resource.RLIM_INFINITY))
        equal(plain(done[-1]), [1, 2])
        cluster.network.heal()
        wait_until(lambda: cluster.nodes[1].conn()('STRLEN', 'copy') == size, 30, 'the other one has it')
        wait_until(lambda: cluster.nodes[1].conn()('GET', 'n') == b'2', 10, 'and what came after it')
        true(b'no memory to send changes' in cluster.nodes[2].log(), 'there was none')


@suite.test
def all_lose_their_power(t):
    """Every write that was acknowledged is still there, and nothing counts twice."""
    def values(contents):
        return {key: (value, groups) for key, (_, value, _, groups) in contents.items()}

    with Cluster(t, 3, ['--appendonly', 'yes', '--appendfsync', 'always']) as cluster:
        for rewrites in False, True:
            with Writers(cluster, rewrites) as writers:
                writers.wait(1000)
            with cluster.nodes[2].conn() as c:
                before = cluster.wait_equal()
                if rewrites:
                    c('BGREWRITEAOF')
                    wait_until(lambda: b'aof_rewrite_in_progress:0' in c('INFO', 'persistence'), 20, 'it is written')
            for node in cluster.nodes:
                cluster.nodes[node].kill()
            at_once(lambda node: cluster.nodes[node].start(), cluster.nodes)
            cluster.settle()
            with contextlib.suppress(AssertionError):   # the comparison below shows what differs
                wait_until(lambda: values(cluster.wait_equal()) == values(before), 30, 'all has returned')
            equal(values(cluster.wait_equal()), values(before))


@suite.test
def wait_counts_the_pop_of_a_client_that_was_blocked(t):
    with Cluster(t, 3) as cluster:
        for pop in ('BLPOP', 'jobs', 0), ('BLMOVE', 'jobs', 'active', 'LEFT', 'RIGHT', 0):
            with cluster.nodes[1].conn() as worker:
                worker('SET', 'earlier', 1)
                equal(worker('WAIT', 2, 0), 2)
                cluster.network.isolate(3)
                worker.send([pop])
                wait_until(lambda: cluster.nodes[1].info('clients')['blocked_clients'] == '1', 60, 'it is blocked')
                cluster.call(1, 'RPUSH', 'jobs', 'job')
                true(worker.read()[1], 'it has the job')
                equal(worker('WAIT', 1, 0), 1)
                equal(worker('WAIT', 2, 100), 1)
                cluster.network.heal()
                equal(worker('WAIT', 2, 0), 2)


@suite.test
def wait_counts_nodes(t):
    with Cluster(t, 3) as cluster:
        with cluster.nodes[1].conn() as c, cluster.nodes[2].conn() as other, cluster.nodes[3].conn() as third:
            equal(c('WAIT', 0, 0), 2)
            for i in range(50):
                c('SET', 'k', i)
                equal(c('WAIT', 2, 0), 2)
                equal([other('GET', 'k'), third('GET', 'k')], [b'%d' % i] * 2)
            equal(c('WAIT', 3, 50), 2)
            cluster.network.isolate(3)
            c('SET', 'k', 'x')
            equal(c('WAIT', 1, 0), 1)
            equal(c('WAIT', 2, 100), 1)
            equal(c.call('MULTI')[1], b'OK')
            c('INCR', 'n')
            c('WAIT', 2, 0)
            equal(c('EXEC')[0], 1)      # and it has not waited
            cluster.network.heal()
            equal(c('WAIT', 2, 0), 2)


@suite.test
def wait_and_tokens_hold_for_a_node_that_was_forgotten(t):
    with Cluster(t, 3) as cluster, cluster.nodes[1].conn() as one, cluster.nodes[3].conn() as three:
        for node in 2, 3:
            cluster.network.isolate(node)
        cluster.network.close_cut_links()
        three('SET', 'k', 'mine')
        token = three('SESSION', 'TOKEN')
        one('CLUSTER', 'FORGET', 3)
        wait_until(lambda: cluster.info(1)['cluster_peers'] == '1', 10, 'node 3 is no member')
        equal(three('WAIT', 1, 50), 0)
        true(one.call('SESSION', 'WAIT', token, 50) != (':', 1), 'node 1 lacks its write')
        three.send([('WAIT', 1, 0)])
        cluster.network.cuts -= {(1, 3), (3, 1)}
        equal((plain(three.read()), one('GET', 'k')), (1, b'mine'))
        equal(one('SESSION', 'WAIT', token, 0), 1)
        equal(three('WAIT', 2, 50), 1)


@suite.test
def a_session_goes_from_node_to_node(t):
    """A client that carries its token reads what it wrote, and never older values than it has read."""
    with Cluster(t, 3) as cluster:
        cluster.network.delay_s = 0.005
        conns = [cluster.nodes[node].conn() for node in (1, 2, 3)]
        token, counted = conns[0]('SESSION', 'TOKEN'), 0
        for i in range(150):
            here, there = conns[i % 3], conns[(i + 1) % 3]
            for c in conns:
                c.pipeline([('INCR', 'counter'), *(('SET', 'k%d' % j, i) for j in range(20))])
            equal(here('SESSION', 'WAIT', token, 0), 1)
            if i % 10 == 0:
                cluster.network.isolate((i + 1) % 3 + 1)
            here('SET', 'own%d' % (i % 7), i)
            read = int(here('GET', 'counter'))
            true(read >= counted, 'it has read %d before, and now %d' % (counted, read))
            counted, token = read, here('SESSION', 'TOKEN')
            if i % 10 == 0:
                true(there('GET', 'own%d' % (i % 7)) != b'%d' % i, 'without waiting it misses its write')
                cluster.network.heal()
            equal(there('SESSION', 'WAIT', token, 0), 1)
            equal(there('GET', 'own%d' % (i % 7)), b'%d' % i)
        cluster.wait_equal()
        conns[0]('SET', 'k', 0)
        true(len(conns[0]('SESSION', 'TOKEN')) <= 64, 'short, even if it names all three')
        equal(conns[0]('WAIT', 2, 0), 2)
        true(len(conns[0]('SESSION', 'TOKEN')) <= 32, 'shorter at rest')
        cluster.network.isolate(2)
        equal(conns[1]('SESSION', 'WAIT', conns[0]('SESSION', 'TOKEN'), 0), 1, 'nothing is missing, so it asks nobody')
        cluster.network.heal()


@suite.test
def a_session_waits_for_what_is_missing(t):
    with Cluster(t, 3) as cluster:
        one, two, three = (cluster.nodes[node].conn() for node in (1, 2, 3))
        alone = t.start().conn()
        nothing = alone('SESSION', 'TOKEN')
        equal(alone('SESSION', 'WAIT', nothing, 0), 1)
        for bad in '', 'x', nothing, one('SESSION', 'TOKEN')[:-1], 'A' * 100000:
            equal(one.call('SESSION', 'WAIT', bad, 10), ('-', b'ERR This is no token of this cluster'))
        equal(one.call('SESSION', 'WAIT', one('SESSION', 'TOKEN'), 'x')[0], '-')
        cluster.network.isolate(2)
        one('SET', 'k', 1)
        token = one('SESSION', 'TOKEN')
        equal([two('SESSION', 'WAIT', token, 50), one('SESSION', 'WAIT', token, 0)], [0, 1])
        equal(three('SESSION', 'WAIT', token, 0), 1)
        equal(three('GET', 'k'), b'1')
        token = three('SESSION', 'TOKEN')   # what it has read there is missing, too
        two.send([('SESSION', 'WAIT', token, 0)])
        with cluster.nodes[2].conn() as other:
            equal(other('SESSION', 'WAIT', token, 50), 0)
            other('SET', 'a node waits for nobody', 1)
        cluster.network.heal()
        equal(plain(two.read()), 1)
        equal(two('GET', 'k'), b'1')
        cluster.network.isolate(3)
        three('SET', 'lost', 1)
        token = three('SESSION', 'TOKEN')
        cluster.nodes[3].kill()
        equal(one('SESSION', 'WAIT', token, 50), 0)
        two.send([('SESSION', 'WAIT', token, 0)])
        equal(one('CLUSTER', 'FORGET', 3), b'OK')
        gone = ('-', b'GONE A node that this token names has left. What others have of its changes is here')
        equal(two.read(), gone)
        equal(one.call('SESSION', 'WAIT', token, 0), gone)


@suite.test
def effects_come_after_their_causes(t):
    """Node 3 has no link to node 1, whose write node 2 has seen before its own."""
    for mode in 'eventual', 'causal':
        with Cluster(t, 3, ['--consistency', mode]) as cluster:
            one, two, three = (cluster.nodes[node].conn() for node in (1, 2, 3))
            cluster.network.cut(1, 3)
            one('SET', 'cause', 1)
            wait_until(lambda: two('GET', 'cause') == b'1', 5, 'node 2 has it')
            two('SET', 'effect', 1)
            two('SET', 'effect', 2)

            def has_both():
                effect, cause = three('MGET', 'effect', 'cause')
                true(cause or not effect or mode == 'eventual', 'the effect shows without its cause')
                return (effect, cause) == (b'2', b'1')
            wait_until(has_both, 20, 'both come through node 2', 0.001)


@suite.spread_test
def transactions_of_others_appear_at_once(t):
    keys = ['k%d' % i for i in range(20)]
    with Cluster(t, 2, ['--consistency', 'causal']) as cluster, cluster.nodes[1].conn() as c:
        def write():
            with cluster.nodes[2].conn() as other:
                for i in range(1500):
                    other.pipeline([('MULTI',), *(('SET', key, i) for key in keys), ('EXEC',)])
                    other('EVAL', "for _, k in ipairs(KEYS) do redis.call('INCRBY', k, ARGV[1]) end", 20, *keys, i)
                    if i % 25 == 0:
                        wait_until(lambda: b'%d' % (2 * i) in states, 60, 'the reader keeps up', 0.002)
                for i in range(20):     # these stand still in their middle
                    other.pipeline([('MULTI',), ('INCR', keys[0]), *[('INFO', 'clients')] * 20,
                                    *(('INCR', key) for key in keys[1:]), ('EXEC',)])
                    other('EVAL', "for _, k in ipairs(KEYS) do redis.call('DECR', k) for i = 1, 1e5 do end end",
                          20, *keys)
                other('RPUSH', 'end', 1)
        states, writer = set(), threading.Thread(target=write)
        writer.start()
        c.send([('BLPOP', 'end', 0)])
        with cluster.nodes[1].conn() as reader:
            while writer.is_alive():
                state = reader('MGET', *keys)
                equal(len(set(state)), 1, repr(state))
                states.add(state[0])
        equal(plain(c.read())[1], b'1')
        equal(c('MGET', *keys), [b'2998'] * 20)
        true(len(states) > 50, 'it has seen only %d states' % len(states))
        writer.join()
        cluster.wait_equal()


@suite.spread_test
def messages_reach_all_nodes(t):
    with Cluster(t, 3) as cluster:
        listeners = [s.conn() for s in cluster.nodes.values()]
        for c in listeners:
            c('SUBSCRIBE', 'news')
            c('PSUBSCRIBE', 'n?ws')
            c('SSUBSCRIBE', 'news')
        with cluster.nodes[2].conn() as c:
            for i in range(100):
                equal(c('PUBLISH', 'news', i), 2)       # those of this node
            c('SPUBLISH', 'news', 'end')
        for c in listeners:
            got = [plain(c.read()) for _ in range(201)]
            equal([m[2] for m in got if m[0] == b'message'], [b'%d' % i for i in range(100)])
            equal([m[3] for m in got if m[0] == b'pmessage'], [b'%d' % i for i in range(100)])
            equal(tuple(got[-1]), (b'smessage', b'news', b'end'))


@suite.test
def what_differs_is_named_and_mended(t):
    def compare():
        tool = os.path.join(servers.ROOT, 'tools', 'compare')
        ran = subprocess.run([sys.executable, tool, '--patience', '0.2', *(
            s.address for s in cluster.nodes.values())], capture_output=True, text=True)
        return ran.returncode, ran.stdout + ran.stderr

    with Cluster(t, 3, ['--telemetry-keys', 'yes']) as cluster:
        with cluster.nodes[1].conn() as c:
            c.pipeline([('SET', 'k%d' % i, i) for i in range(1000)])
            c('HSET', 'h', 'a', 1, 'b', 2)
            c('ZADD', 'z', 1.5, 'm')
            true(b'newest write by node 1' in c('DEBUG', 'WHY', 'h') or c('DEBUG', 'WHY', 'h') == b'settled', 'why')
        cluster.wait_equal()
        cluster.wait_stable()
        equal(compare()[0], 0)
        for node in 1, 2:   # or they may repair it before the tool looks
            cluster.network.isolate(node)
        for node, key in (2, 'k7'), (3, 'h'), (1, 'z'):
            equal(cluster.nodes[node].conn()('DEBUG', 'LOSE', key), b'OK')
        status, text = compare()
        true(status == 1 and 'k7' in text and '3 differ' in text, text)
        cluster.heal()
        cluster.wait_equal()
        cluster.wait_stable()
        equal(len(cluster.contents(3)), 1002)
        equal(compare()[0], 0)
        true(sum(int(cluster.info(n)['cluster_mended_keys']) for n in cluster.nodes) >= 3, 'counted')
        true(any(b'differ in database 0, key k7' in s.log() for s in cluster.nodes.values()), 'named')
        wait_until(lambda: cluster.nodes[1].conn()('DEBUG', 'WHY', 'h').endswith(b'settled'), 10, 'settled')


@suite.test
def troubles_are_told_once(t):
    with Cluster(t, 2) as cluster:
        with cluster.nodes[1].conn() as c:
            refused = c.call('CONFIG', 'SET', 'cluster-announce-ip', '10.0.0.9')
            true(refused[0] == '-' and b'at runtime on a cluster node' in refused[1], refused)
        seeds = '%s,127.0.0.1:1' % cluster.network.address(1)
        lost = found_alone(t.start(start=False, args=[
            '--cluster-node-id', 3, '--cluster-port', servers.free_port(), '--cluster-secret', 'another',
            '--cluster-seeds', seeds, '--cluster-start-wait-ms', 100, '--bind', '127.0.0.1']))
        sentences = ('%s: It has another cluster-secret' % cluster.network.address(1),
                     '127.0.0.1:1: This seed cannot be reached')
        wait_until(lambda: all(x.encode() in lost.log() for x in sentences), 20, 'it says what is wrong')
        time.sleep(1)
        with lost.conn() as c:
            shown = c('INFO', 'cluster').decode()
        true('cluster_peers:0\r' in shown, shown)
        true(int(lost.info('cluster')['cluster_horizon_age_ms']) < 3600000, 'an age, and not the time of day')
        for sentence in sentences:
            true(sentence in shown, shown)
            equal(lost.log().partition(b'Founded the cluster')[2].count(sentence.encode()), 1, sentence)


def greeting(newest=999, oldest=1):
    """Of node 9, with 16 databases. It is longer than that of any protocol."""
    return struct.pack('<HHQ16sHHQH420s', newest, 9, 12345 << 6 | 9, b'nonce', oldest, 16, 1, 0, b'')


def hello(newest=999, oldest=1, more=b''):
    return message(1, greeting(newest, oldest) + more)


def next_message(s):
    length, kind = struct.unpack('<IB8x', s.recv(13, socket.MSG_WAITALL))
    return kind, s.recv(length, socket.MSG_WAITALL)


def greeting_of_member(port):
    """Node 9 says of its cluster what the member at this port says."""
    with socket.create_connection(('127.0.0.1', port), servers.PATIENCE_S) as s:
        s.sendall(hello())
        return greeting()[:42] + next_message(s)[1][42:-32]


@suite.test
def versions_that_have_one_in_common_talk(t):
    def greet(*said):
        with socket.create_connection(('127.0.0.1', cluster.links[1])) as s:
            s.sendall(hello(*said))
            return next_message(s)

    with Cluster(t, 1) as cluster:
        kind, challenge = greet(999, 1, b'what later versions say')
        equal(kind, 2)
        newest, oldest = struct.unpack('<H26xH', challenge[:30])
        equal([greet(*both)[0] for both in ((oldest, 1), (999, newest))], [2, 2])
        for both in (oldest - 1, 1), (999, newest + 1):
            kind, why = greet(*both)
            true(kind == 5 and b'another replication protocol' in why, why)


@suite.test
def greetings_that_end_leave_room_for_others(t):
    """Only 64 may be greeting at a time. Wherever one ends, its place is free again."""
    def prove(s, secret):
        s.sendall(message(1, own))
        theirs = next_message(s)[1][:-32]
        s.sendall(message(3, hmac.digest(secret, own + theirs + b'\1', 'sha256')))
        return bool(s.recv(1))

    ways = {'silence': lambda s: None,
            'half a hello': lambda s: s.sendall(hello()[:20]),
            'another protocol': lambda s: s.sendall(b'GET / HTTP/1.1\r\n\r\n'),
            'another version': lambda s: s.sendall(hello(1, 1)),
            'no proof': lambda s: s.sendall(hello()),
            'a frame for a proof': lambda s: s.sendall(hello() + message(38, b'')),
            'another secret': lambda s: equal(prove(s, b'another'), False),
            'a welcome': lambda s: equal(prove(s, SECRET.encode()), True)}
    with Cluster(t, 2, first=1) as cluster:
        own = greeting_of_member(cluster.links[1])
        for name, way in ways.items():
            for i in range(70):
                try:
                    with socket.create_connection(('127.0.0.1', cluster.links[1])) as s:
                        way(s)
                        s.shutdown(socket.SHUT_WR)
                        while s.recv(1 << 16):
                            pass
                except (OSError, struct.error):  # a reset
                    pass
            with socket.create_connection(('127.0.0.1', cluster.links[1])) as s:
                s.sendall(hello())
                true(s.recv(1), 'nobody is greeted after ' + name)
        cluster.add(2)


@suite.test
def a_link_that_ends_while_the_next_one_greets_is_lost_only_if_that_fails(t):
    """As when two nodes dial each other at once, and the end of the spare link overtakes the proof on the other."""
    def greet():
        s = socket.create_connection(('127.0.0.1', cluster.links[1]), servers.PATIENCE_S)
        s.sendall(message(1, own))
        theirs = next_message(s)[1][:-32]
        return s, message(3, hmac.digest(SECRET.encode(), own + theirs + b'\1', 'sha256'))

    def prove(s, proof):
        s.sendall(proof)
        true(s.recv(1), 'the link is open')
        return s

    def end(s):
        with s:
            s.shutdown(socket.SHUT_WR)
            while s.recv(1 << 16):
                pass

    def counts():
        return [cluster.nodes[1].log().count(line) for line in (b'Linked with node 9', b'Lost the link to node 9')]

    with Cluster(t, 1) as cluster:
        own = greeting_of_member(cluster.links[1])
        second, failing = greet(), greet()[0]
        end(prove(*greet()))
        end(prove(*second))
        equal(counts(), [1, 0])
        end(failing)
        wait_until(lambda: counts() == [1, 1], 10, 'the loss is logged')
        end(prove(*greet()))
        wait_until(lambda: counts() == [2, 2], 10, 'a loss without a handshake is logged')


@suite.test
def people_see_the_nodes(t):
    with Cluster(t, 3) as cluster:
        with cluster.nodes[1].conn() as c:
            ids = [cluster.nodes[n].conn()('CLUSTER', 'MYID') for n in (1, 2, 3)]
            equal(len(set(ids)), 3)
            lines = c('CLUSTER', 'NODES').decode().splitlines()
            equal(sorted(x.split()[0].encode() for x in lines), sorted(ids))
            true('myself,master' in [x for x in lines if x.startswith(ids[0].decode())][0], 'itself')
            equal([x.split()[1].split('@')[0] for x in lines[1:]],
                  ['127.0.0.1:%d' % cluster.nodes[n].port for n in (2, 3)])
            true('cluster_state:ok' in c('CLUSTER', 'INFO').decode(), 'state')
            equal(c.call('CLUSTER', 'FORGET', 'nosuch'), ('-', b'ERR Unknown node nosuch'))
            equal(c.call('CLUSTER', 'FORGET', ids[0])[0], '-')
            cluster.network.isolate(3)
            c('SET', 'k', 1)
            wait_until(lambda: int(cluster.peer(1, 3)['lag_ms']) > 300, 5, 'it is behind')
            equal(cluster.peer(1, 2)['link'], 'up')
            wait_until(lambda: cluster.info(1)['cluster_horizon_held_by'] == '3', 5, 'it keeps them from forgetting')
            equal(c('CLUSTER', 'FORGET', ids[2]), b'OK')
            wait_until(lambda: cluster.info(2)['cluster_peers'] == '1', 5, 'all have forgotten it')
            cluster.network.heal()
            wait_until(lambda: cluster.info(2)['cluster_peers'] == '2', 20, 'it is a member again')
        cluster.settle()
        equal(list(cluster.wait_equal()), [b'k'])


if __name__ == '__main__':
    suite.main()
