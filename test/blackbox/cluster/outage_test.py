#!/usr/bin/python3
"""Outages as an operator meets them: dead peers, broken links, restarts at a bad moment, and the repairs that follow.
Random ones are in network_test.py."""
import itertools
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from as_primary import catch_up, follower, same  # noqa: E402
from cluster import Cluster, Writers, end, restart_all  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from random_writes import random_core_write  # noqa: E402
from resp import plain  # noqa: E402
from steps import in_turn, run, values  # noqa: E402

SMALL = ['--cluster-backlog-size', '1mb', '--cluster-start-wait-ms', 300, '--cluster-compression', 'no']
DURABLE = [*SMALL, '--appendonly', 'yes', '--appendfsync', 'always']
FILL = """local value = string.rep('v', ARGV[3])
for i = 1, tonumber(ARGV[2]) do redis.call('SET', ARGV[1] .. i, value, unpack(ARGV, 4)) end"""
WAIT_MS = 50000

suite = Suite('outage')


def fill(cluster, node, prefix, count, size, *options):
    with cluster.nodes[node].conn() as c:
        c('EVAL', FILL, 0, prefix, count, size, *options)


def begin_slow_repair(cluster, node):
    """Heals the network, and returns in the middle of the node's repair, which needs more than 100 KB."""
    cluster.network.rates = {(source, node): 50e3 for source in cluster.nodes}
    before = cluster.network.bytes_to(node)
    cluster.heal(settles=False)
    wait_until(lambda: cluster.network.bytes_to(node) > before + 40e3, 20, 'the repair is under way')


# ---- a peer is dead ----

@suite.test
def a_flush_keeps_nothing_of_old_keys_on_a_node_that_started_empty(t):
    for size, args in (3, []), (4, ['--cluster-replication-factor', 3]):
        with Cluster(t, size, ['--save', '', '--cluster-start-wait-ms', 300, *args]) as cluster:
            with cluster.nodes[2].conn() as c:
                c.pipeline([('SET', 'old%d' % i, 1) for i in range(2000)])
                equal(c('WAIT', 2, WAIT_MS), 2)     # the horizon also moves with the report of a peer that lags
            cluster.wait_stable()
            cluster.lose(3)
            cluster.restart(1)
            equal(run(cluster, 1, 'DBSIZE'), [2000])
            run(cluster, 1, 'SET new 1', 'FLUSHALL')
            wait_for(lambda: values(cluster), {})
            kept = int(cluster.info(1)['cluster_unsettled_keys'])
            true(kept <= 1, (size, kept))


@suite.test
def memory_stays_bounded_while_a_peer_is_dead(t):
    def write(prefix, rounds):
        for i in range(rounds):
            fill(cluster, 1, '%s%d:' % (prefix, i), 1000, 400, 'EX', 600)
            equal(run(cluster, 1, 'INCR rounds', 'WAIT 1 %d' % WAIT_MS)[1] > 0, True)
        return [int(cluster.nodes[node].info('memory')['used_memory_rss']) for node in (1, 2)]

    limit = 16 << 20
    with Cluster(t, 3, ['--maxmemory', limit, '--maxmemory-policy', 'allkeys-lru']) as cluster:
        before = write('alive', 40)
        cluster.nodes.pop(3).kill()
        after = write('dead', 120)
        for node, rss_before, rss_after in zip((1, 2), before, after):
            info = cluster.info(node)
            true(int(info['cluster_backlog_bytes']) + int(info['cluster_unsettled_bytes']) < limit, info)
            if not cluster.nodes[node].is_sanitized():
                true(rss_after < rss_before + 2 * limit, 'RSS has grown from %d to %d' % (rss_before, rss_after))


@suite.test
def expired_fires_while_a_peer_is_dead(t):
    with Cluster(t, 3, ['--notify-keyspace-events', 'Ex']) as cluster:
        run(cluster, 1, 'SET older 1', 'WAIT 2 %d' % WAIT_MS)
        cluster.wait_stable()
        cluster.nodes.pop(3).kill()
        listeners = [s.conn() for s in cluster.nodes.values()]
        for c in listeners:
            c('SUBSCRIBE', '__keyevent@0__:expired')
        run(cluster, 1, 'SET newer 1', 'WAIT 1 %d' % WAIT_MS, 'PEXPIRE older 100', 'PEXPIRE newer 100')
        for c in listeners:
            equal(sorted(plain(c.read())[2] for _ in range(2)), [b'newer', b'older'])


@suite.test
def survivors_go_on_though_only_one_has_the_last_writes_of_the_dead(t):
    with Cluster(t, 3, SMALL) as cluster:
        cluster.network.cut(2, 3)
        equal(run(cluster, 3, 'SET k old', 'INCR n', 'WAIT 1 %d' % WAIT_MS)[2], 1)
        cluster.nodes[3].kill()
        cluster.heal(settles=False)
        del cluster.nodes[3]
        equal(run(cluster, 1, 'SET k new', 'INCRBY n 10', 'WAIT 1 %d' % WAIT_MS)[2], 1)
        equal(run(cluster, 2, 'MGET k n'), [[b'new', b'11']])
        cluster.overflow_backlog(1)
        for node, other in (1, 2), (2, 1):
            count, _ = run(cluster, node, 'INCR n', 'WAIT 1 %d' % WAIT_MS)
            equal(run(cluster, other, 'GET n'), [b'%d' % count])
        equal(values(cluster), {b'k': b'new', b'n': b'13'})


# ---- restarts ----

@suite.test
def the_newest_write_wins_after_a_full_stop(t):
    with Cluster(t, 3, DURABLE) as cluster:
        for node in 1, 2:
            cluster.network.isolate(node)
        pairs = list(itertools.permutations(cluster.nodes, 2))
        in_turn(cluster, *[(pair[turn], ['SET k%d%d %s' % (*pair, value)])
                           for turn, value in enumerate(['older', 'newer']) for pair in pairs])
        restart_all(cluster, in_order=True)
        wait_for(lambda: values(cluster), {b'k%d%d' % pair: b'newer' for pair in pairs})


@suite.test
def a_restart_sends_no_data_that_the_node_has(t):
    with Cluster(t, 3, [*DURABLE, '--cluster-backlog-size', '64mb', '--cluster-start-wait-ms', WAIT_MS]) as cluster:
        fill(cluster, 1, 'k', 20000, 100)
        equal(run(cluster, 1, 'SET last 1', 'WAIT 2 %d' % WAIT_MS)[1], 2)
        cluster.wait_stable()
        wait_until(lambda: all(cluster.info(node)['cluster_backlog_bytes'] == '0' for node in (1, 2)), 30,
                   'both know that node 3 has all, so neither keeps anything to relay')
        end(cluster.nodes[3], in_order=True)
        before = cluster.network.bytes_to(3)
        cluster.nodes[3].start()
        sent = cluster.network.bytes_to(3) - before
        true(sent < 100e3, '%d bytes were sent' % sent)
        equal(run(cluster, 3, 'DBSIZE'), [20001])


@suite.test
def a_site_that_restarts_while_it_is_cut_off_serves(t):
    with Cluster(t, 2, DURABLE) as cluster:
        run(cluster, 1, 'SET k 1', 'WAIT 1 %d' % WAIT_MS)
        cluster.network.isolate(2)
        in_turn(cluster, (1, ['INCR n']), (2, ['INCR n']))
        cluster.nodes[2].restart()
        equal(run(cluster, 2, 'GET k', 'INCR n'), [b'1', 2])
        cluster.network.heal()
        wait_for(lambda: values(cluster), {b'k': b'1', b'n': b'3'})


@suite.test
def a_node_that_ends_during_its_repair_loses_no_write(t):
    for in_order in True, False:
        with Cluster(t, 2, DURABLE) as cluster:
            run(cluster, 1, *('SET deleted%d 1' % i for i in range(50)), 'WAIT 1 %d' % WAIT_MS)
            cluster.network.isolate(2)
            run(cluster, 2, *(line % i for i in range(50)
                              for line in ('SET s%d 1', 'HSET h%d f 1', 'DEL deleted%d', 'INCRBY n %d')))
            end(cluster.nodes[2], in_order)
            fill(cluster, 1, 'missed', 1000, 300)
            cluster.overflow_backlog(1)
            cluster.heal(settles=False)
            cluster.nodes[2].args += ['--cluster-start-wait-ms', str(WAIT_MS)]
            cluster.network.isolate(2)
            cluster.nodes[2].launch()
            begin_slow_repair(cluster, 2)
            with cluster.nodes[2].conn() as c:
                reply, info = c.call('GET', 'n'), c('INFO', 'persistence')
                true(reply[1].startswith(b'LOADING') and b'\nloading:1' in info, 'INFO agrees with the refusal')
            end(cluster.nodes[2], in_order)
            cluster.network.rates = {}
            cluster.nodes[2].start()
            wait_for(lambda: values(cluster),
                     {b'n': b'%d' % sum(range(50)), **{b's%d' % i: b'1' for i in range(50)},
                      **{b'h%d' % i: ((b'f', b'1'),) for i in range(50)},
                      **{b'missed%d' % i: b'v' * 300 for i in range(1, 1001)}})
            t.stop_all()


# ---- splits ----

@suite.test
def sessions_that_the_other_side_renewed_outlive_a_split(t):
    def renew_apart(ttl_ms):
        """False: this machine was too slow for that TTL."""
        cluster.network.heal()
        keys = 'expire', 'getex', 'persist', 'count', 'hash'
        run(cluster, 1, 'DEL hash', 'MSET expire ada getex ada persist ada count 10', 'HSET hash user ada',
            *('PEXPIRE %s %d' % (key, ttl_ms) for key in keys), 'WAIT 2 %d' % WAIT_MS)
        cluster.network.isolate(3)
        return run(cluster, 3, 'EXPIRE expire 600', 'GETEX getex EX 600', 'PERSIST persist', 'INCR count',
                   'EXPIRE count 600', 'HSET hash seen 1', 'EXPIRE hash 600', 'HLEN hash') == [
                       1, b'ada', 1, 11, 1, 1, 1, 2]

    with Cluster(t, 3, DURABLE) as cluster:
        true(any(renew_apart(1500 << i) for i in range(5)), 'they are renewed in time')
        cluster.nodes[3].kill()
        cluster.overflow_backlog(1)
        wait_until(lambda: run(cluster, 1, 'KEYS *') == run(cluster, 2, 'KEYS *') == [[]], 30, 'they expire here')
        time.sleep(0.5)     # a chance to free them
        cluster.heal(settles=False)
        cluster.nodes[3].start()
        wait_for(lambda: values(cluster),
                 {b'expire': b'ada', b'getex': b'ada', b'persist': b'ada', b'count': b'11',
                  b'hash': ((b'seen', b'1'), (b'user', b'ada'))})


@suite.test
def all_serve_while_a_site_returns_with_more_than_the_backlog(t):
    with Cluster(t, 3, SMALL) as cluster:
        cluster.network.isolate(3)
        for node in 1, 3:
            fill(cluster, node, 'from%d:' % node, 2000, 1000)
            cluster.overflow_backlog(node)
        cluster.network.rates = dict.fromkeys(itertools.permutations(cluster.nodes, 2), 4e6)
        cluster.network.heal()
        conns = [s.conn() for s in cluster.nodes.values()]
        wait_until(lambda: [c('SET', 'probe', 1) and c('DBSIZE') for c in conns] == [4001] * 3, 30,
                   'all have both halves, and none has refused a command', 0.005)


@suite.test
def wait_and_tokens_work_around_a_broken_link(t):
    with Cluster(t, 3, SMALL) as cluster, cluster.nodes[1].conn() as one, cluster.nodes[3].conn() as three:
        cluster.network.cut(1, 3)
        cluster.network.close_cut_links()
        for i in range(3):
            for here, there in (one, three), (three, one):
                count = here('INCR', 'waited')
                equal((here('WAIT', 2, WAIT_MS), there('GET', 'waited')), (2, b'%d' % count))
                count = here('INCR', 'carried')
                equal(there('SESSION', 'WAIT', here('SESSION', 'TOKEN'), WAIT_MS), 1)
                equal(there('GET', 'carried'), b'%d' % count)
        cluster.wait_stable()
        three('SUBSCRIBE', 'news')
        one('PUBLISH', 'news', 'no repair brings this')
        equal(plain(three.read())[2], b'no repair brings this')
        equal(cluster.peer(1, 3)['link'], 'down')


# ---- repairs ----

def repair(cluster, node, *sources):
    """The node is cut off, and can get what it has missed only by a repair."""
    before = cluster.repairs(node)
    for source in sources:
        cluster.overflow_backlog(source)
    cluster.network.heal()
    wait_until(lambda: cluster.repairs(node) > before, 30, 'node %d repairs' % node)


@suite.test
def a_gap_is_repaired_under_load(t):
    with Cluster(t, 3, SMALL) as cluster:
        with Writers(cluster) as writers:
            for node, other in (3, 1), (1, 2):
                cluster.network.isolate(node)
                writers.wait(300)
                repair(cluster, node, other, node)
                writers.wait(100)
        equal(cluster.wait_equal()[b'counter'][1], b'%d' % writers.sum)
        cluster.wait_stable()
        equal([cluster.info(node)['cluster_differing_keys'] for node in cluster.nodes], ['0'] * 3)


@suite.test
def caches_that_repair_keep_keys_whole_and_current(t):
    """Nodes 1 and 2 evict. Node 3 does not, and must not take what they have evicted for deleted."""
    def write(node, numbers, version):
        with cluster.nodes[node].conn() as c:
            c.pipeline([('HSET', i, 'version', version, 'bulk', 'x' * 8000, 'check', version) for i in numbers])
            wanted.update({b'%d' % i: ((b'bulk', b'x' * 8000), (b'check', version), (b'version', version))
                           for i in numbers})

    def held(node):
        return {key: value[1] for key, value in cluster.contents(node).items() if key != b'synced'}

    def sync():
        for node in cluster.nodes:
            equal(run(cluster, node, 'SET synced 1', 'WAIT 2 %d' % WAIT_MS)[1], 2)

    wanted = {}
    with Cluster(t, 3, SMALL) as cluster:
        for node in 1, 2:
            used = int(cluster.nodes[node].info('memory')['used_memory'])
            run(cluster, node, 'CONFIG SET maxmemory %d maxmemory-policy allkeys-random' % (used + (8 << 20)))
        for first in range(0, 1500, 50):
            write(3, range(first, first + 50), b'1')
            run(cluster, 3, 'SET synced 1', 'WAIT 2 %d' % WAIT_MS)
        cluster.wait_stable()
        cluster.network.isolate(2)
        write(3, range(100), b'2')
        run(cluster, 3, 'DEL ' + ' '.join(map(str, range(100, 200))))
        for i in range(100, 200):
            del wanted[b'%d' % i]
        write(2, range(2000, 2020), b'3')
        own = {b'%d' % i for i in range(2000, 2020)}
        repair(cluster, 2, 3)
        sync()
        cluster.wait_stable()
        for node in 1, 2:
            cached = held(node)
            true(100 < len(cached) < len(wanted) - 100, 'node %d holds %d keys' % (node, len(cached)))
            equal([key for key, value in cached.items() if value != wanted.get(key)], [], 'torn, stale or deleted')
        equal([key for key, value in held(3).items() if value != wanted.get(key)], [])
        equal(set(wanted) - set(held(3)) - own, set(), 'lost')
        equal(own & set(held(2)) - set(held(3)), set(), 'not replicated')


@suite.test
def anti_entropy_compares_caches_and_refills_neither(t):
    def counts():
        return [(run(cluster, n, 'DBSIZE')[0], cluster.nodes[n].info('stats')['evicted_keys']) for n in (1, 2)]

    def compared():
        return [int(cluster.info(node)['cluster_compared_partitions']) for node in cluster.nodes]

    with Cluster(t, 2, SMALL) as cluster:
        fill(cluster, 1, '{one partition}', 200, 200, 'EX', 3600)
        cluster.wait_equal()
        with cluster.nodes[2].conn() as c:
            c('CONFIG', 'SET', 'maxmemory-policy', 'volatile-random', 'maxmemory', 1)
            wait_until(lambda: c('DBSIZE') == 0, 20, 'node 2 evicts')
            c('CONFIG', 'SET', 'maxmemory', '1gb')
        before, compared_before = counts(), compared()
        wait_until(lambda: all(now > then for now, then in zip(compared(), compared_before)), 30, 'both compare')
        equal(counts(), before)
        equal(before[0][0], 200)
        equal([cluster.info(node)['cluster_differing_keys'] for node in cluster.nodes], ['0'] * 2)


@suite.test
def a_key_that_only_one_node_has_freed_after_its_expiry_is_no_difference(t):
    with Cluster(t, 2, SMALL) as cluster:
        run(cluster, 2, 'DEBUG SET-ACTIVE-EXPIRE 0')
        equal(run(cluster, 1, 'SET k 1 PX 500', 'WAIT 1 %d' % WAIT_MS)[1], 1)
        wait_until(lambda: cluster.info(2)['cluster_compared_partitions'] != '0', 30, 'node 2 compares')
        equal(cluster.info(2)['cluster_differing_keys'], '0')


@suite.test
def a_redis_replica_follows_a_member_through_a_repair(t):
    with Cluster(t, 2, SMALL) as cluster:
        member = cluster.nodes[1]
        replica = follower(t, 'redis8', member)
        catch_up(member, replica)
        with Writers(cluster, 1, random_core_write) as writers:
            writers.wait(300)
            cluster.network.isolate(1)
            writers.wait(600)
        repair(cluster, 1, 1, 2)
        cluster.wait_equal()
        cluster.wait_stable()
        true(same(member, replica, left_out=(b'max-deleted-entry-id', b'entries-added', b'entries-read')) > 50, 'keys')
        equal(member.info('stats')['sync_full'], '1')


@suite.test
def a_repair_wakes_blocked_clients(t):
    entries = [[b'1-1', [b'f', b'v']]]
    wanted = {'BLPOP list 0': [b'list', b'a'], 'BLMOVE from to LEFT LEFT 0': b'b', 'BZPOPMIN z 0': [b'z', b'm', b'1'],
              'XREAD BLOCK 0 STREAMS x 0': [[b'x', entries]],
              'XREADGROUP GROUP g c BLOCK 0 STREAMS x >': [[b'x', entries]]}
    with Cluster(t, 2, SMALL) as cluster, cluster.nodes[2].conn() as watcher:
        run(cluster, 1, 'XGROUP CREATE x g 0 MKSTREAM', 'WAIT 1 %d' % WAIT_MS)
        cluster.network.isolate(2)
        conns = {line: cluster.nodes[2].conn() for line in wanted}
        for line, c in conns.items():
            c.send([line.split()])
        wait_until(lambda: cluster.nodes[2].info('clients')['blocked_clients'] == '5', 10, 'all are blocked')
        watcher('WATCH', 'watched')
        run(cluster, 1, 'RPUSH list a', 'RPUSH from b', 'ZADD z 1 m', 'XADD x 1-1 f v', 'SET watched 1')
        repair(cluster, 2, 1)
        equal({line: plain(c.read()) for line, c in conns.items()}, wanted)
        equal(plain(watcher.pipeline([('MULTI',), ('DEL', 'watched'), ('EXEC',)])[-1]), None)
        wait_for(lambda: values(cluster), {b'to': [b'b'], b'x': entries, b'watched': b'1'})


@suite.test
def the_number_of_shards_changes_during_a_repair(t):
    with Cluster(t, 2, SMALL) as cluster:
        cluster.network.isolate(2)
        for node in cluster.nodes:
            fill(cluster, node, 'from%d:' % node, 2000, 200)
            cluster.overflow_backlog(node)
        begin_slow_repair(cluster, 2)
        for shards in 4, 1, 3:
            before = cluster.network.bytes_to(2)
            for node in cluster.nodes:
                run(cluster, node, 'CONFIG SET shards %d' % shards, 'INCR n')
            wait_until(lambda: cluster.network.bytes_to(2) > before + 5e3, 20, 'the repair goes on')
        cluster.network.rates = {}
        wait_until(lambda: all(run(cluster, node, 'DBSIZE') == [4001] for node in cluster.nodes), 30, 'both have all')
        for node in cluster.nodes:      # until then both may have counted 3, and look equal
            equal(run(cluster, node, 'SET synced 1', 'WAIT 1 %d' % WAIT_MS)[1], 1)
        equal(values(cluster)[b'n'], b'6')


if __name__ == '__main__':
    suite.main()
