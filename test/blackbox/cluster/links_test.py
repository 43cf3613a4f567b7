#!/usr/bin/python3
"""What lies between the nodes of a cluster (src/cluster/), and what operators see of it."""
import glob
import os
import random
import re
import socket
import sys
import tempfile
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster, member_args  # noqa: E402
from harness import Skip, Suite, equal, true, wait_until  # noqa: E402
from relay import Network  # noqa: E402
from resp import plain  # noqa: E402
from server import free_port  # noqa: E402

suite = Suite('links')
HOUR = 3600


class Clocks(Network):
    """Each node has a wall clock of its own, by libfaketime."""

    def __init__(self, links, hours):
        self.library = glob.glob('/usr/lib/*/faketime/libfaketimeMT.so.1')
        if not self.library:
            raise Skip('libfaketime is not installed')
        super().__init__(links)
        self.folder = tempfile.TemporaryDirectory(prefix='weft-test-')
        for node in links:
            self.set(node, hours.get(node, 0))

    def set(self, node, hours):
        path = os.path.join(self.folder.name, str(node))
        with open(path + '.new', 'w') as f:
            f.write('%+d\n' % (hours * HOUR))
        os.rename(path + '.new', path)

    def place(self, node):
        return {'env': {'LD_PRELOAD': self.library[0], 'FAKETIME_DONT_FAKE_MONOTONIC': '1', 'FAKETIME_NO_CACHE': '1',
                        'FAKETIME_TIMESTAMP_FILE': os.path.join(self.folder.name, str(node)),
                        'ASAN_OPTIONS': 'verify_asan_link_order=0'}}


def hours_ahead(cluster):
    """Of all nodes, by TIME and by the deadlines that they give."""
    times = []
    for node, s in cluster.nodes.items():
        with s.conn() as c:
            c('SET', node, 1, 'EX', 60)
            times += [c('EXPIRETIME', node), int(c('TIME')[0])]
    return {round((x - time.time()) / HOUR) for x in times}


@suite.test
def one_wrong_clock_stops_nobody(t):
    with Cluster(t, 3, network=lambda links: Clocks(links, {1: 5})) as cluster:  # node 1 begins the cluster
        equal(hours_ahead(cluster), {0})
        cluster.nodes[2].conn()('SET', 'session', 1, 'EX', 600)
        for hours in -3, 24:
            cluster.network.set(1, hours)
            wait_until(lambda: round(int(cluster.peer(2, 1)['skew_ms']) / 1000 / HOUR) == hours, 20, 'it is seen')
            equal(hours_ahead(cluster), {0})
        true(b'session' in cluster.wait_equal(), 'it lives')
        wait_until(lambda: 'The clock of node 1 is ahead' in str(cluster.info(2)), 20, 'a trouble')
        for node in 2, 3:
            cluster.network.set(node, 24)
        wait_until(lambda: hours_ahead(cluster) == {24}, 20, 'all clocks together are right')


@suite.test
def one_of_two_clocks_moves_nothing(t):
    with Cluster(t, 2, first=1, network=lambda links: Clocks(links, {2: 5})) as cluster:
        cluster.add(2)
        equal(hours_ahead(cluster), {0})
        wait_until(lambda: round(int(cluster.info(2)['cluster_skew_ms']) / 1000 / HOUR) == 5, 20, 'INFO has the skew')


def share_sent(cluster, source, target):
    """Of the bytes of small values and a large one."""
    before = cluster.network.bytes[source, target]
    values = ['{"user": %d, "role": "reader"}' % i * 5 for i in range(3000)]
    values.append(''.join(values))
    with cluster.nodes[source].conn() as c:
        c.pipeline([('SET', '%d:%d' % (source, i), value) for i, value in enumerate(values)])
    cluster.wait_equal()
    return (cluster.network.bytes[source, target] - before) / sum(map(len, values))


@suite.test
def near_links_are_compressed_on_demand(t):
    with Cluster(t, 2, first=1) as cluster:
        cluster.add(2, '--cluster-compression', 'yes')
        wait_until(lambda: int(cluster.peer(1, 2)['round_trip_us']) > 0, 60, 'a round trip is known')
        wait_until(lambda: cluster.peer(1, 2)['compressed'] == 'no', 60, 'one round trip was short')
        true(share_sent(cluster, 1, 2) > 1, 'auto')
        true(share_sent(cluster, 2, 1) < 0.5, 'yes')


@suite.test
def far_links_are_compressed_by_default(t):
    with Cluster(t, 2, first=1) as cluster:
        cluster.network.delay_s = 0.005
        cluster.add(2, '--cluster-compression', 'no')
        true(share_sent(cluster, 1, 2) < 0.5, 'auto')
        true(share_sent(cluster, 2, 1) > 1, 'no')
        equal(cluster.peer(1, 2)['compressed'], 'yes')


@suite.test
def a_large_value_makes_nobody_start_over(t):
    with Cluster(t, 2, ['--cluster-backlog-size', '1mb']) as cluster, cluster.nodes[1].conn() as c:
        cluster.network.rates[1, 2] = 2e6       # it takes longer than a link may be silent
        c('SET', 'large', random.Random(1).randbytes(13 * 10**6))
        wait_until(lambda: cluster.network.bytes[1, 2] > 4e6, 60, 'it is on its way')
        cluster.network.cut(1, 2, both=False)
        time.sleep(1)                           # after half a second without a frame, a node would repair
        cluster.network.heal()
        wait_until(lambda: c('WAIT', 1, 100) == 1, 60, 'it has arrived')
        wait_until(lambda: int(cluster.info(1)['cluster_horizon_age_ms']) < 2000, 60, 'node 2 has confirmed it')
        for _ in range(20):
            c('APPEND', 'large', 'x')           # remembers all of it for a moment
            time.sleep(0.01)
        cluster.wait_equal()
        true(cluster.network.bytes[1, 2] < 14e6, 'it was sent once')
        equal([b'cluster-backlog-size' in s.log() for s in cluster.nodes.values()], [False] * 2)


@suite.test
def a_slow_peer_costs_neither_memory_nor_the_others(t):
    with Cluster(t, 3, ['--cluster-backlog-size', '10mb']) as cluster, cluster.nodes[1].conn() as c:
        cluster.network.rates = {(1, 3): 2e5, (2, 3): 2e5}
        value = random.Random(1).randbytes(4 * 10**6)
        for i in range(8):
            c('SET', 'large', value + b'%d' % i)
            wait_until(lambda: c('WAIT', 1, 100) == 1, 60, 'node 2 has it')
        equal(cluster.repairs(2), 0)
        true(int(cluster.peer(1, 3)['lag_changes']) > 0, 'node 3 is behind')
        wait_until(lambda: int(cluster.info(1)['cluster_backlog_bytes']) <= 10 << 20, 20, 'the backlog is bounded')
        cluster.network.rates = {}
        equal(cluster.wait_equal()[b'large'][1], value + b'7')


@suite.test
def info_counts_lag_conflicts_and_copies(t):
    changes = {'write': ('SET', 2), 'edit': ('INCR',), 'removal': ('DEL',), 'deadline': ('EXPIRE', 900),
               'type': ('SADD', 1)}
    with Cluster(t, 2, ['--cluster-backlog-size', '1mb'], first=1) as cluster:
        one = cluster.nodes[1].conn()
        one('SET', 'copied', 1)
        cluster.overflow_backlog(1)
        two = cluster.add(2).conn()
        for _ in range(3):
            one('MSET', 'removal', 0, 'deadline', 0)
        wait_until(lambda: one('WAIT', 1, 100) == 1, 20, 'both have them')
        cluster.network.isolate(2)
        for key, (command, *args) in changes.items():
            one('SET', key, 1)
            two(command, key, *args)
        wait_until(lambda: cluster.peer(1, 2)['lag_changes'] == '5', 20, 'it is behind')
        cluster.network.heal()
        wait_until(lambda: two('WAIT', 1, 100) == 1, 20, 'they have met')
        cluster.wait_equal()
        counts = [[int(cluster.info(node)['cluster_%s_conflicts' % kind]) for kind in changes] for node in (1, 2)]
        equal(counts, [[1, 1, 1, 1, 1], [4, 0, 0, 0, 1]])
        equal([cluster.info(1)['cluster_copies_given'], cluster.info(2)['cluster_copies_taken']], ['1', '1'])


@suite.test
def events_have_the_same_names_on_other_nodes(t):
    with Cluster(t, 2, ['--notify-keyspace-events', 'KA']) as cluster, cluster.nodes[1].conn() as c:
        listeners = [s.conn() for s in cluster.nodes.values()]
        for listener in listeners:
            listener('SUBSCRIBE', '__keyspace@0__:k')
        for line in ('LPUSH k a', 'RPUSH k c', 'LINSERT k AFTER a b', 'LREM k 1 b', 'RPOP k', 'LPOP k', 'HSET k a 1',
                     'HDEL k a', 'SET k 1', 'SET k 1 EX 100', 'PERSIST k'):
            c(*line.split())
        equal(*[list(iter(lambda: plain(x.read())[2], b'persist')) for x in listeners])


@suite.test
def a_member_meets_who_finds_no_seed(t):
    with Cluster(t, 2, first=1) as cluster, cluster.nodes[1].conn() as c:
        c('SET', 'k', 1)
        equal(c.call('CLUSTER', 'MEET', '127.0.0.1', 60000), ('-', b'ERR Invalid node address specified'))
        c('CLUSTER', 'MEET', '127.0.0.1', 1, 1)
        wait_until(lambda: 'MEET has reached nobody' in str(cluster.info(1)), 20, 'it says so')
        threading.Thread(target=cluster.add, kwargs={'settles': False},
                         args=(2, '--cluster-seeds', '127.0.0.1:1', '--cluster-start-wait-ms', 600000)).start()

        def has_joined():
            if cluster.info(1)['cluster_peers'] == '0':
                c('CLUSTER', 'MEET', '127.0.0.1', cluster.links[2] - 10000)
            return 2 in cluster.nodes
        wait_until(has_joined, 30, 'it serves')
        equal(list(cluster.wait_equal()), [b'k'])


def run(cluster, node, *lines):
    with cluster.nodes[node].conn() as c:
        replies = [c(*line.split()) for line in lines]
    time.sleep(0.01)    # what comes next is newer
    return replies


@suite.test
def why_tells_which_change_won_over_which(t):
    with Cluster(t, 3) as cluster:
        cluster.network.isolate(3)
        run(cluster, 3, 'SET k old', 'SET peace 1')
        run(cluster, 2, 'SET k new')
        cluster.heal()
        cluster.wait_equal()
        for node in cluster.nodes:
            wait_until(lambda: run(cluster, node, 'DEBUG WHY k')[0].endswith(b'settled'), 10, 'settled')
            why, peace = run(cluster, node, 'DEBUG WHY k', 'DEBUG WHY peace')
            true(re.match(rb'conflict: a change by node 2, .* an older one by node 3, .* newer one wins', why), why)
            true(b'conflict' not in peace, peace)


@suite.test
def move_beside_a_write(t):
    with Cluster(t, 2) as cluster:
        run(cluster, 1, 'HSET k f 1', 'WAIT 1 25000')
        cluster.network.isolate(2)
        run(cluster, 1, 'MOVE k 1')
        run(cluster, 2, 'HSET k g 2')
        cluster.network.heal()
        wanted = [[b'g', b'2'], b'OK', [b'f', b'1']]
        for node in cluster.nodes:
            wait_until(lambda: run(cluster, node, 'HGETALL k', 'SELECT 1', 'HGETALL k') == wanted, 10, 'both are there')


@suite.test
def away_for_longer_than_the_backlog(t):
    """Each side writes its own keys; a key is deleted; both sides count; both sides set one key."""
    with Cluster(t, 3, ['--cluster-backlog-size', '1mb']) as cluster:
        run(cluster, 1, 'MSET own 1 deleted 1 counted 1 set 1', 'WAIT 2 25000')
        cluster.network.isolate(3)
        run(cluster, 1, 'DEL deleted', 'SET own 2', 'INCR counted', 'SET set 2')
        cluster.overflow_backlog(1)
        run(cluster, 3, 'SET its 3', 'INCRBY counted 5', 'SET set 3')
        cluster.network.heal()
        wanted = {b'own': b'2', b'its': b'3', b'counted': b'7', b'set': b'3'}
        wait_until(lambda: {key: x[1] for key, x in cluster.wait_equal().items()} == wanted, 20, 'all has returned')


@suite.test
def wait_counts_nobody_for_its_own_transaction(t):
    with Cluster(t, 2) as cluster:
        replies = run(cluster, 1, 'SET a 0', 'WAIT 1 25000', 'MULTI', 'WAIT 1 0', 'SET a 1', 'WAIT 1 0', 'EXEC')
        equal(replies[-1], [1, b'OK', 0])
        equal(run(cluster, 1, "EVAL redis.call('SET','a',2)return(redis.call('WAIT',1,0)) 0", 'WAIT 1 0'), [0, 1])


@suite.test
def dead_keys_that_wait_for_a_dead_peer_make_room(t):
    with Cluster(t, 2) as cluster, cluster.nodes[1].conn() as c:
        cluster.nodes.pop(2).kill()
        c.pipeline([('SET', 'live%d' % i, 'x' * 100) for i in range(1000)])
        wait_until(lambda: int(cluster.info(1)['cluster_horizon_age_ms']) > 3200, 20, 'the horizon stands')
        used = int(re.search(rb'used_memory:(\d+)', c('INFO', 'memory')).group(1))
        c('CONFIG', 'SET', 'maxmemory', used + (24 << 20), 'maxmemory-policy', 'noeviction')
        for batch in range(50):     # 50 MB, and none is refused
            replies = c.pipeline([('SET', 'short%d-%d' % (batch, i), 'x' * 10000, 'PX', 1) for i in range(100)])
            equal(set(replies), {('+', b'OK')})
            time.sleep(0.03)
        equal(len(c('KEYS', '*')), 1000)


@suite.test
def nodes_with_other_databases_are_not_linked(t):
    with Cluster(t, 2, first=1) as cluster:
        other = cluster.add(2, '--databases', 4, start=False)
        other.launch()
        wait_until(lambda: b'another number of databases' in other.log(), 60, 'it says why')
        other.kill()
        equal(cluster.info(1)['cluster_peers'], '0')


@suite.test
def seeds_without_a_node_id_are_warned_of(t):
    s = t.start(args=['--cluster-seeds', '127.0.0.1:%d' % free_port()])
    true(b'cluster-node-id is not, so this server runs alone' in s.log(), s.log())


@suite.test
def a_stop_names_the_peer_that_lacks_its_writes(t):
    with Cluster(t, 2) as cluster:
        cluster.network.cut(1, 2, both=False)
        run(cluster, 1, 'SET k 1')
        with open(cluster.nodes[1].log_path, 'rb') as log:      # the stop removes it
            cluster.nodes[1].stop()
            said = log.read()
        true(b'Stopping before node 2 has confirmed all writes' in said, said)


def count_in_a_new_life(cluster, node, times=1):
    """It starts without its data, and counts; a member has that."""
    cluster.nodes[node].kill()
    cluster.nodes[node].start()
    cluster.settle(up_to='ready')
    equal(run(cluster, node, 'INCRBY n %d' % times, 'WAIT 1 25000')[1], 1)


def wait_for_count(cluster, count):
    wait_until(lambda: cluster.wait_equal().get(b'n', (0, 0))[1] == b'%d' % count, 20, 'all have counted %d' % count)
    equal([cluster.info(node)['cluster_differing_keys'] for node in cluster.nodes], ['0'] * len(cluster.nodes))


@suite.test
def who_was_away_hears_of_lives_that_have_ended(t):
    with Cluster(t, 3, ['--save', '']) as cluster:
        cluster.network.isolate(3)
        for _ in range(2):
            count_in_a_new_life(cluster, 2)
        cluster.heal()
        wait_for_count(cluster, 2)


@suite.test
def two_starts_that_know_nothing_of_each_other_both_count(t):
    with Cluster(t, 3, ['--save', '']) as cluster:
        cluster.network.isolate(3)
        count_in_a_new_life(cluster, 2)
        cluster.network.isolate(1)
        cluster.network.cuts -= {(2, 3), (3, 2)}
        count_in_a_new_life(cluster, 2, 10)     # node 3 knows nothing of the one before
        cluster.heal()
        wait_for_count(cluster, 11)


@suite.test
def a_node_restarts_often_while_another_is_away(t):
    with Cluster(t, 3, ['--save', '']) as cluster:
        cluster.network.isolate(3)
        for _ in range(10):
            count_in_a_new_life(cluster, 2)
        cluster.heal()
        wait_for_count(cluster, 10)


@suite.test
def full_nodes_do_not_fill_each_other(t):
    """With noeviction what others write is taken in, so that a DEL behind it arrives; they stop as they are full."""
    with Cluster(t, 3, ['--maxmemory', '30mb']) as cluster:
        small, value, count = cluster.nodes[3].conn(), 'x' * 10000, 0
        small('CONFIG', 'SET', 'maxmemory', '20mb')
        for node in 1, 2:
            with cluster.nodes[node].conn() as c:
                while c.call('SET', count, value)[0] != '-':
                    count += 1
                    true(count < 4000, 'a node that is full refuses')
                equal(c('WAIT', 2, 20000), 2)
        equal((small('DBSIZE'), small.call('SET', 'own', 1)[0]), (count, '-'))
        cluster.nodes[1].conn()('FLUSHALL')
        wait_until(lambda: small.call('SET', 'own', 1)[0] == '+', 10, 'the small one has room again')


@suite.test
def nodes_that_announce_ipv6_listen_there(t):
    try:
        socket.create_server(('::1', 0), family=socket.AF_INET6).close()
    except OSError:
        raise Skip('this machine has no IPv6')
    ports = {node: free_port() for node in (1, 2)}
    seeds = ['[::1]:%d' % port for port in ports.values()]
    first, second = (t.start(awaits_data=False, args=[
        *member_args(node, port, seeds, bind=None), '--cluster-announce-ip', '::1']) for node, port in ports.items())
    wait_until(lambda: all(s.info('cluster')['cluster_state'] == 'serving' for s in (first, second)), 20, 'both serve')
    first.conn()('SET', 'k', 'v')
    wait_until(lambda: second.conn()('GET', 'k') == b'v', 10, 'a change arrives')


if __name__ == '__main__':
    suite.main()
