#!/usr/bin/python3
"""Changes of cluster-home-keys (src/cluster/home/shard/move.h): no key is lost or doubled on its way."""
import concurrent.futures
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from homes import change, homed, insist, others, running, wait_home  # noqa: E402
from keyspace import groups_of  # noqa: E402
from queries import OK  # noqa: E402

suite = Suite('home moves')

FAST = ('--cluster-start-wait-ms', 500)
FACTOR_2 = ('--cluster-replication-factor', 2)
WAL = ('--appendonly', 'yes')


def logs(cluster):
    return b''.join(cluster.nodes[node].log() for node in running(cluster)).decode(errors='replace')


def sizes(cluster):
    """A key that is both ordinary and at the home counts twice."""
    return {insist(cluster.nodes[node], 'DBSIZE') for node in running(cluster)}


def fill_lists(c, count):
    c.pipeline([('RPUSH', 'm:%d' % i, 'a', i) for i in range(count)])


def check_lists(server, count):
    insist(server, 'EXISTS', 'm:0')
    c = server.conn()
    equal([c('LRANGE', 'm:%d' % i, 0, -1) for i in range(count)], [[b'a', b'%d' % i] for i in range(count)])


def fill_types(c):
    for db in (0, 5):
        c('SELECT', db)
        c('SET', 'm:string', 'x' * 700000, 'EX', 10000)
        c('INCRBY', 'm:counter', 7 + db)
        c('RPUSH', 'm:list', *range(20000))
        c('HSET', 'm:hash', 'a', 1, 'b', 2)
        c('HEXPIRE', 'm:hash', 9000, 'FIELDS', 1, 'a')
        c('SADD', 'm:set', *range(700))
        c('ZADD', 'm:zset', 1.5, 'a', '-inf', 'b')
        c('EXPIRE', 'm:zset', 8000)
        c('XADD', 'm:stream', '1-1', 'f', 'v')
        c('XGROUP', 'CREATE', 'm:stream', 'g', 0)
        c('XREADGROUP', 'GROUP', 'g', 'reader', 'STREAMS', 'm:stream', '>')


def read_types(c):
    out = []
    for db in (0, 5):
        c('SELECT', db)
        out += [c('GET', 'm:string'), c('PEXPIRETIME', 'm:string'), c('GET', 'm:counter'), c('LRANGE', 'm:list', 0, -1),
                c('HMGET', 'm:hash', 'a', 'b'), c('HPEXPIRETIME', 'm:hash', 'FIELDS', 2, 'a', 'b'),
                sorted(c('SMEMBERS', 'm:set')), c('ZRANGE', 'm:zset', 0, -1, 'WITHSCORES'), c('PEXPIRETIME', 'm:zset'),
                c('XRANGE', 'm:stream', '-', '+'), groups_of(c, 'm:stream')]
    return out


@suite.test
def all_types_enter_and_leave_a_cluster_that_had_no_patterns(t):
    with Cluster(t, 3, FAST + FACTOR_2) as cluster:
        cluster.settle(copies=2)
        c = cluster.nodes[1].conn()
        fill_types(c)
        before = read_types(c)
        for node, text, said in ((2, 'm:*', '14 keys became home keys, and 0'), (3, '', 'and 14 became ordinary')):
            change(cluster, node, text)
            wait_for(lambda: logs(cluster), lambda text: said in text)
            wait_for(lambda: sizes(cluster), {7})
            for s in cluster.nodes.values():
                true(read_types(s.conn()) == before, 'the values are the same under %r' % text)


def change_under_load(cluster):
    counts = dict.fromkeys(cluster.nodes, 0)
    goes_on = [True]

    def write(node):
        c = cluster.nodes[node].conn()

        def once(*words):
            while (reply := c.call(*words))[0] == '-':
                true(b'was not run' in reply[1], reply[1])
        while goes_on[0]:
            once('INCR', 'm:counter%d' % (counts[node] % 4))
            once('RPUSH', 'm:list', '%d-%d' % (node, counts[node]))
            counts[node] += 1

    def wait_writes():
        start = dict(counts)
        wait_until(lambda: any(w.done() for w in writers) or all(counts[n] > start[n] + 20 for n in counts), 60,
                   'all nodes write')

    with concurrent.futures.ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, node) for node in counts]
        try:
            for node, text in ((1, 'h:* m:*'), (2, 'h:*'), (3, 'm:l*'), (1, 'm:c*'), (2, ''), (3, '*')):
                wait_writes()
                change(cluster, node, text)
            wait_writes()
        finally:
            goes_on[0] = False
        for writer in writers:
            writer.result()
    c = cluster.nodes[2].conn()
    equal(sum(int(c('GET', 'm:counter%d' % i)) for i in range(4)), sum(counts.values()))
    equal(sorted(c('LRANGE', 'm:list', 0, -1)), sorted(b'%d-%d' % (n, i) for n in counts for i in range(counts[n])))
    wait_for(lambda: sizes(cluster), {5})


@suite.test
def changes_under_load_keep_exact_totals(t):
    with homed(t, 3) as cluster:
        change_under_load(cluster)


@suite.test
def changes_under_load_keep_exact_totals_with_a_factor(t):
    with homed(t, 3, *FACTOR_2) as cluster:
        cluster.settle(copies=2)
        change_under_load(cluster)


def kill_home_in_move(t, old, new):
    """A member that does not answer keeps the move from ending."""
    with homed(t, 3, keys=old) as cluster:
        home = wait_home(cluster)
        asker, slow = others(cluster, home)
        fill_lists(cluster.nodes[asker].conn(), 300)
        wait_for(lambda: sizes(cluster), {300})
        with cluster.nodes[slow].suspended():
            equal(cluster.nodes[asker].conn().call('CONFIG', 'SET', 'cluster-home-keys', new), OK)
            wait_for(lambda: logs(cluster), lambda text: 'to "%s"' % new in text)
            cluster.nodes[home].kill()
        cluster.settle(running(cluster), patterns=new)
        wait_for(lambda: sizes(cluster), {300})
        check_lists(cluster.nodes[slow], 300)


@suite.test
def the_next_home_completes_an_addition(t):
    kill_home_in_move(t, 'h:*', 'h:* m:*')


@suite.test
def the_next_home_completes_a_removal(t):
    kill_home_in_move(t, 'h:* m:*', 'h:*')


@suite.test
def a_change_needs_all_members(t):
    with homed(t, 3) as cluster:
        home = wait_home(cluster)
        gone = others(cluster, home)[0]
        cluster.nodes[gone].kill()
        wait_until(lambda: cluster.peer(home, gone)['link'] != 'up', 60, 'the link is down')
        c = cluster.nodes[home].conn()
        kind, text = c.call('CONFIG', 'SET', 'cluster-home-keys', 'm:*')
        true(kind == '-' and b'node %d is unreachable' % gone in text, text)
        equal(c('CONFIG', 'GET', 'cluster-home-keys')[1], b'h:*')
        cluster.settle(running(cluster), patterns='h:*')


@suite.test
def a_founder_learns_the_patterns_and_its_keys_move_to_the_home(t):
    alone = t.start(args=WAL)
    fill_lists(alone.conn(), 50)
    alone.conn()('SAVE')
    with Cluster(t, 3, [*FAST, *WAL], each=lambda node: ('--cluster-home-keys', 'm:*') * (node < 3),
                 prepare=lambda node, s: node == 3 and alone.copy_data(s.dir)) as cluster:
        cluster.settle(patterns='m:*')
        equal(insist(cluster.nodes[3], 'EXISTS', *('m:%d' % i for i in range(50))), 50)
        wait_for(lambda: sizes(cluster), {50})
        check_lists(cluster.nodes[2], 50)


@suite.test
def writes_of_a_member_that_missed_a_change_are_adopted(t):
    with homed(t, 3) as cluster:
        home = wait_home(cluster)
        away = others(cluster, home)[0]
        with cluster.nodes[away].suspended():
            cluster.network.isolate(away)
            equal(cluster.nodes[home].conn().call('CONFIG', 'SET', 'cluster-home-keys', 'm:*'), OK)
        wait_for(lambda: logs(cluster), lambda text: 'to "m:*"' in text)
        wait_until(lambda: cluster.info(home)['cluster_home_keys'] == 'm:*', 60, 'the change is complete')
        fill_lists(cluster.nodes[away].conn(), 30)
        cluster.heal()
        cluster.settle(patterns='m:*')
        wait_until(lambda: insist(cluster.nodes[home], 'EXISTS', *('m:%d' % i for i in range(30))) == 30, 60,
                   'all are adopted')
        wait_for(lambda: sizes(cluster), {30})
        check_lists(cluster.nodes[away], 30)


@suite.test
def the_keys_of_a_group_that_was_founded_apart_are_kept(t):
    with homed(t, 3, keys='m:*', first=2) as cluster:
        cluster.nodes[1].conn()('SET', 'm:both', 'winner')
        cluster.first = [3]
        loser = cluster.add(3, '--cluster-home-keys', 'm:* own:*', settles=False)
        cluster.settle(up_to='ready')
        insist(loser, 'MSET', 'm:both', 'loser', 'own:key', 'kept')
        fill_lists(loser.conn(), 30)

        def meet():
            return loser.conn()('CLUSTER', 'MEET', '127.0.0.1', cluster.nodes[1].port, cluster.network.port(1))
        wait_for(lambda: meet() and loser.info()['cluster_split'], '1')
        loser.conn()('CLUSTER', 'MERGE', loser.info()['cluster_other_id'])
        wait_for(lambda: meet() and loser.info()['cluster_peers'], '2')
        wait_for(lambda: logs(cluster), lambda text: 'it has kept 32, and dropped 0' in text)
        cluster.settle(patterns='m:*')
        wait_until(lambda: insist(loser, 'EXISTS', *('m:%d' % i for i in range(30))) == 30, 60, 'all are adopted')
        wait_for(lambda: sizes(cluster), {32})
        check_lists(cluster.nodes[2], 30)
        equal([insist(cluster.nodes[2], 'GET', key) for key in ('m:both', 'own:key')], [b'winner', b'kept'])


@suite.test
def a_redis_replica_keeps_the_keys_that_move(t):
    with Cluster(t, 2, FAST) as cluster:
        replicas = [t.start(args=['--replicaof', '127.0.0.1', s.port]) for s in cluster.nodes.values()]
        fill_lists(cluster.nodes[1].conn(), 30)
        for replica in replicas:
            wait_until(lambda r=replica: r.conn().call('DBSIZE') == (':', 30), 60, 'the replica has the keys')
        for text in ('m:*', ''):
            change(cluster, 1, text)
            wait_for(lambda: sizes(cluster), {30})
            cluster.nodes[1].conn()('SET', 'last', text)
            for replica in replicas:
                wait_until(lambda r=replica, x=text: r.conn()('GET', 'last') == x.encode(), 60, 'it has caught up')
                check_lists(replica, 30)
            cluster.nodes[1].conn()('DEL', 'last')


@suite.test
def founding_takes_the_keys_that_exist(t):
    with Cluster(t, 3, FAST + WAL) as cluster:
        fill_lists(cluster.nodes[1].conn(), 100)
        wait_for(lambda: sizes(cluster), {100})
        cluster.nodes[2].args += ['--cluster-home-keys', 'm:*']
        cluster.restart(2)
        cluster.settle(patterns='m:*')
        wait_for(lambda: logs(cluster), lambda text: '100 keys became home keys' in text)
        wait_for(lambda: sizes(cluster), {100})
        check_lists(cluster.nodes[3], 100)


@suite.test
def an_edited_value_takes_effect_when_all_members_are_there(t):
    def restart(node, *args):
        cluster.nodes[node].args += args
        cluster.restart(node)

    with homed(t, 3) as cluster:
        fill_lists(cluster.nodes[1].conn(), 20)
        change(cluster, 1, 'm:*')
        for node in (1, 2, 3):
            restart(node)
        cluster.settle(patterns='m:*')
        wait_for(lambda: logs(cluster), lambda text: "differs from the cluster's" in text)
        cluster.nodes[3].kill()
        cluster.nodes[1].args += ['--cluster-home-keys', 'e:*']
        cluster.nodes[1].restart()
        insist(cluster.nodes[1], 'SET', 'm:probe', 1)
        insist(cluster.nodes[1], 'DEL', 'm:probe')
        equal([cluster.call(node, 'CONFIG', 'GET', 'cluster-home-keys')[1] for node in (1, 2)], [b'm:*'] * 2)
        cluster.nodes[3].start()
        cluster.settle(patterns='e:*')
        wait_for(lambda: sizes(cluster), {20})
        check_lists(cluster.nodes[1], 20)


if __name__ == '__main__':
    suite.main()
