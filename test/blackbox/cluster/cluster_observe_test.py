#!/usr/bin/python3
"""What operators and programs see of a cluster: subscriber counts, health routes, INFO, DOCTOR and the server log."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster, found_alone, member_args  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
import server as servers  # noqa: E402
import web  # noqa: E402

suite = Suite('observing a cluster')
PATIENCE_S = 60


def subscribe(s, command, *names):
    c = s.conn()
    c.send([(command, *names)])
    for _ in names:
        c.read()
    return c


def causes(s):
    with s.conn() as c:
        return {dict(zip(row[::2], row[1::2]))[b'cause'].decode() for row in c('DOCTOR', 'FINDINGS')}


def health(s):
    return [web.ask(s, '/health/' + route).status for route in ('live', 'ready', 'cluster')]


@suite.test
def pubsub_counts_the_subscribers_of_all_nodes(t):
    with Cluster(t, 3, first=2) as cluster:
        one, two = cluster.nodes.values()
        listeners = [subscribe(one, 'SUBSCRIBE', 'a', 'b'), subscribe(two, 'SUBSCRIBE', 'a', '', '__keyevent@0__:del'),
                     subscribe(two, 'SUBSCRIBE', 'a'), subscribe(two, 'SSUBSCRIBE', 'a', 's'),
                     subscribe(one, 'PSUBSCRIBE', 'x*'), subscribe(two, 'PSUBSCRIBE', 'x*', 'y*')]
        cluster.add(3)

        def view(c):
            return [c('PUBSUB', 'NUMSUB', 'a', 'b', 's')[1::2], c('PUBSUB', 'SHARDNUMSUB', 'a', 'b')[1::2],
                    c('PUBSUB', 'NUMPAT'), sorted(c('PUBSUB', 'CHANNELS')), sorted(c('PUBSUB', 'CHANNELS', '[ab]')),
                    sorted(c('PUBSUB', 'SHARDCHANNELS'))]
        for s in cluster.nodes.values():
            c = s.conn()
            wait_for(lambda c=c: view(c),
                     [[3, 1, 0], [1, 0], 2, [b'', b'__keyevent@0__:del', b'a', b'b'], [b'a', b'b'], [b'a', b's']])
        equal(c('EVAL', "return redis.call('PUBSUB', 'NUMSUB', 'a')", 0), [b'a', 3])
        c.pipeline([('MULTI',), ('PUBSUB', 'NUMSUB', 'a'), ('PUBSUB', 'NUMPAT')])
        equal(c('EXEC'), [[b'a', 3], 2])
        listeners[0]('UNSUBSCRIBE', 'b')
        listeners[2].close()
        wait_for(lambda: c('PUBSUB', 'NUMSUB', 'a', 'b')[1::2], [2, 0])
        two.kill()
        wait_for(lambda: view(c), [[1, 0, 0], [0, 0], 1, [b'a'], [b'a'], []])


@suite.test
def channels_beyond_the_limit_are_reported_and_counted_once_there_is_room(t):
    with Cluster(t, 2) as cluster:
        c = cluster.nodes[1].conn()
        c('CONFIG', 'SET', 'maxmemory', '4mb')      # the backlog gets a quarter, and the counts half of that
        names = ['channel:%d' % i for i in range(20000)]
        listener = subscribe(cluster.nodes[2], 'SUBSCRIBE', *names)
        wait_until(lambda: b'more pub/sub channels' in c('INFO', 'cluster'), PATIENCE_S, 'it is reported')
        true(400000 < int(cluster.info(1)['cluster_pubsub_bytes']) <= 512 * 1024, cluster.info(1))
        c('CONFIG', 'SET', 'maxmemory', '32mb')
        wait_for(lambda: len(c('PUBSUB', 'CHANNELS')), len(names))
        listener.close()
        for node in 1, 2:
            wait_for(lambda node=node: cluster.info(node)['cluster_pubsub_bytes'], '0')


@suite.test
def a_relayed_peer_and_a_node_that_is_cut_off(t):
    with Cluster(t, 3, http=True) as cluster:
        one, third = cluster.nodes[1], cluster.nodes[3]
        c = one.conn()
        wait_for(lambda: health(third), [200, 200, 200])
        cluster.network.cut(1, 3)
        with subscribe(third, 'SUBSCRIBE', 'a'):
            wait_for(lambda: [cluster.peer(1, 3)[field] for field in ('link', 'relayed')], ['down', 'yes'])
            wait_for(lambda: c('PUBSUB', 'NUMSUB', 'a'), [b'a', 1])
            equal(cluster.info(1)['cluster_relayed_peers'], '1')
            equal(health(third), [200, 200, 200])
            cluster.network.isolate(3)
            wait_for(lambda: health(third), [200, 200, 503])
            true(b'cut off' in web.ask(third, '/health/cluster').body, 'the reason')
            equal(cluster.info(3)['cluster_health'], 'cut-off')
            equal(third.conn()('SET', 'k', 1), b'OK')
            wait_for(lambda: c('PUBSUB', 'NUMSUB', 'a'), [b'a', 0])
            wait_for(lambda: cluster.peer(1, 3)['relayed'], 'no')
            wait_until(lambda: 'cut-off' in causes(third), PATIENCE_S, 'DOCTOR finds it', 0.2)
            true(int(cluster.peer(1, 3)['unheard_ms']) > 0, cluster.info(1))
            equal(cluster.peer(1, 3)['version'], one.info()['weft_version'], 'also of a member that is out of reach')
            equal([cluster.info(1)['cluster_protocol' + x] for x in ('', '_required')], ['13', '12'])
            equal(health(one), [200, 200, 200])
            cluster.network.heal()
            wait_for(lambda: health(third), [200, 200, 200])
            wait_for(lambda: c('PUBSUB', 'NUMSUB', 'a'), [b'a', 1])
        for line in b'Linked with node 1', b'Lost the link to node 1', b'is cut off', b'no longer cut off':
            wait_until(lambda line=line: line in third.log(), PATIENCE_S, line)


@suite.test
def memory_that_is_kept_for_a_dead_member_is_accounted_for(t):
    with Cluster(t, 2, args=['--cluster-backlog-size', '2mb']) as cluster:
        s = cluster.nodes[1]
        c = s.conn()
        cluster.nodes[2].kill()

        def add_edits():
            c.pipeline([('SETRANGE', 'edited:%d' % i, 0, 'x' * 500) for i in range(100)] * 5)

        def adds_up():
            i = {k: int(v) for k, v in s.info().items() if k.startswith(('cluster', 'mem_', 'used')) and v.isdigit()}
            parts = [i['cluster_%s_bytes' % part] for part in ('backlog', 'unsettled', 'staged', 'tree', 'pubsub')]
            stats = c('MEMORY', 'STATS')
            stats = dict(zip(stats[::2], stats[1::2]))
            return (sum(parts) + i['mem_cluster_links'] == i['cluster_memory_bytes'] == i['mem_not_counted_for_evict']
                    == stats[b'replication.backlog'] + stats[b'cluster.links'] and
                    min(parts[:2]) > 100000 and i['used_memory_overhead'] > i['cluster_memory_bytes'])
        add_edits()
        wait_until(adds_up, PATIENCE_S, 'the parts add up')
        equal(cluster.info(1)['cluster_backlog_limit_bytes'], str(2 << 20))
        wait_until(lambda: add_edits() or 'silent-member' in causes(s), PATIENCE_S, 'DOCTOR finds it', 0.1)
        true(b'Node 2: It confirms no changes' in s.log(), 'the server log says so')
        c('CLUSTER', 'FORGET', 2)
        wait_for(lambda: [cluster.info(1)[x] for x in ('cluster_health', 'cluster_unsettled_keys')], ['ok', '0'])
        wait_until(lambda: b'Node 2 is no longer a member' in s.log(), PATIENCE_S, 'the server log says so')


@suite.test
def two_processes_with_one_id(t):
    with Cluster(t, 2) as cluster:
        twin = t.start(member_args(2, seeds=[cluster.network.address(1)]))
        for s in twin, cluster.nodes[2]:
            wait_until(lambda s=s: 'duplicate-id' in causes(s), PATIENCE_S, 'DOCTOR finds it', 0.2)
            equal(s.log().count(b'Another running process has this cluster-node-id'), 1)
        equal(cluster.info(1)['cluster_duplicate_id'], '0')


@suite.test
def more_troubles_than_info_shows_do_not_flood_the_log(t):
    seeds = [servers.free_port() for _ in range(30)]
    s = found_alone(t.start([*member_args(1, seeds=seeds), '--cluster-start-wait-ms', 0], start=False))
    wait_for(lambda: s.info()['cluster_troubles'], '8')
    wait_until(lambda: s.log().count(b'seed cannot be reached') >= 20, PATIENCE_S, 'the allowance is used')
    uptime_s = int(s.info()['uptime_in_seconds'])
    wait_until(lambda: int(s.info()['uptime_in_seconds']) > uptime_s + 2, PATIENCE_S, 'all seeds are tried again', 0.2)
    true(s.log().count(b'seed cannot be reached') < 30, 'eight troubles, a burst of twelve, then one a minute')


@suite.test
def a_node_with_the_wrong_secret_says_why_it_waits_or_serves_alone(t):
    with Cluster(t, 1) as cluster:
        s = t.start([*member_args(2, seeds=[cluster.network.address(1)], secret='another'),
                     '--cluster-start-wait-ms', 0], awaits_data=False)
        wait_for(lambda: s.info()['cluster_waits_for'], lambda text: 'It has another cluster-secret' in text)
        s.kill()
        os.truncate(s.log_path, 0)
        found_alone(s)
        for line in b'It has another cluster-secret', b'linked with none of its seeds':
            wait_until(lambda line=line: line in s.log(), PATIENCE_S, line)
        wait_until(lambda: int(s.info()['uptime_in_seconds']) > 7, PATIENCE_S, 'the seed is tried many times', 0.2)
        as_member = s.log().partition(b'Founded the cluster')[2]
        equal([s.info()['cluster_troubles'], as_member.count(b'another cluster-secret')], ['1', 1])


if __name__ == '__main__':
    suite.main()
