#!/usr/bin/python3
"""Pub/sub through the home: order, counts, subscriptions, failovers and losses."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from as_replica import follow  # noqa: E402
from cluster import number  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed, insist, wait_home  # noqa: E402
from listeners import CLOSED, cut_off, hear_until, roles, subscribe  # noqa: E402
from queries import wait_info  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('home-messages', spread=True)
ANNOUNCE = "redis.call('SET', KEYS[1], 1) return redis.call('PUBLISH', 'news', ARGV[1])"


def announce(text):
    return [('MULTI',), ('PUBLISH', 'news', text), ('SET', 'h:result', text), ('EXEC',)]


def keeps_order(cluster):
    """Each connection mixes the ways to publish."""
    subscribers = [subscribe(s) for s in cluster.nodes.values()]
    for server in cluster.nodes.values():
        c, texts = server.conn(), [b'%d' % i for i in range(80)]
        for a, b, d, e in zip(*[iter(texts)] * 4):
            c.pipeline([('PUBLISH', 'news', a), *announce(b), ('PUBLISH', 'news', d),
                        ('EVAL', ANNOUNCE, 1, 'h:result', e)])
        if [hear_until(s, texts[-1]) for s in subscribers] != [texts] * 3:
            return False
    return True


@suite.test
def one_connection_keeps_its_order_beside_some_home_keys(t):
    """A member that is slower than half a second is not waited for, so a stalled machine may try again."""
    with homed(t, 3) as cluster:
        wait_until(lambda: keeps_order(cluster), 20, 'the messages keep their order')


@suite.test
def with_all_keys_at_home_subscriptions_are_in_order_with_messages(t):
    with homed(t, 3, keys='*') as cluster:
        servers = list(cluster.nodes.values())
        conns = [s.conn() for s in servers]
        for i in range(18):
            listener, c, name = servers[i % 3].conn(), conns[i // 3 % 3], b'c%d' % i
            equal(c('PUBLISH', name, 'early'), 0)
            equal(listener('SUBSCRIBE', name), [b'subscribe', name, 1])
            equal([other('PUBSUB', 'NUMSUB', name) for other in conns], [[name, 1]] * 3)
            equal(c('PUBLISH', name, 'in time'), 1)
            listener.send([('UNSUBSCRIBE',)])
            equal([plain(listener.read()) for _ in range(2)],
                  [[b'message', name, b'in time'], [b'unsubscribe', name, 0]])
            equal(c('PUBLISH', name, 'late'), 0)
        true(keeps_order(cluster), 'the messages keep their order')


@suite.test
def every_home_counts_all_subscribers(t):
    with homed(t, 3, keys='*') as cluster:
        servers = list(cluster.nodes.values())
        listeners = [subscribe(s) for s in servers] + [subscribe(servers[0], 'PSUBSCRIBE', 'n*s')]
        unmatched, sharded = subscribe(servers[1], 'PSUBSCRIBE', 'x*'), subscribe(servers[2], 'SSUBSCRIBE')
        for has_moved in False, True:
            if has_moved:
                home = cluster.settle()
                cluster.call(home, 'SENTINEL', 'FAILOVER', 'mymaster')
                wait_home(cluster, but=home)
            for c in (s.conn() for s in servers):
                equal([c('PUBLISH', 'news', 'a'), c('EVAL', ANNOUNCE, 1, 'k', 'b'),
                       plain(c.pipeline(announce('c'))[-1])[0], c('SPUBLISH', 'news', 'd')], [4, 4, 4, 1])
                equal([hear_until(listener, b'c') for listener in listeners], [[b'a', b'b', b'c']] * 4)
                equal(hear_until(sharded, b'd'), [b'd'])
        equal(unmatched('PING'), [b'pong', b''])


@suite.test
def messages_are_in_order_with_events_and_reach_each_replica_once(t):
    with homed(t, 3, '--notify-keyspace-events', 'E$', keys='*') as cluster:
        home, near, far = (cluster.nodes[node] for node in roles(cluster))
        replicas = [t.start(), t.start()]
        for replica, primary in zip(replicas, (home, near)):
            follow(replica, primary)
            wait_info(replica, master_link_status='up')
        listeners = [subscribe(replica) for replica in replicas]
        everything = subscribe(near, 'PSUBSCRIBE', '*')
        far.conn().pipeline([('SET', 'a', 1), *announce('one'), ('PUBLISH', 'news', 'two')])
        equal(hear_until(everything, b'two'), [b'a', b'one', b'h:result', b'two'])
        equal([hear_until(listener, b'two') for listener in listeners], [[b'one', b'two']] * 2)


@suite.test
def a_message_is_undone_with_its_transaction(t):
    with homed(t, 3, '--consistency', 'causal') as cluster:
        home, *followers = roles(cluster)
        listeners = [subscribe(s) for s in cluster.nodes.values()]
        c, index = cluster.nodes[home].conn(), number(cluster, home, 'home_index')
        cluster.network.isolate(home)
        c.send(announce('undone'))
        wait_until(lambda: number(cluster, home, 'home_index') > index or cluster.info(home)['cluster_home'] == '0',
                   60, 'the transaction has run')
        c.close()
        wait_home(cluster, followers, but=home)
        cluster.network.close_cut_links()
        cluster.heal()
        equal(insist(cluster.nodes[home], 'EXISTS', 'h:result'), 0)
        insist(cluster.nodes[home], 'EVAL', "redis.call('SET', 'cause', 1) " + ANNOUNCE, 1, 'h:result', 'last')
        for listener, server in zip(listeners, cluster.nodes.values()):
            equal((hear_until(listener, b'last'), server.conn()('GET', 'cause')), ([b'last'], b'1'))


@suite.test
def a_node_that_is_cut_off_serves_its_own_clients_and_catches_up(t):
    with homed(t, 3, keys='*') as cluster:
        home, away, _ = roles(cluster)
        at_home, c = subscribe(cluster.nodes[home]), cluster.nodes[away].conn()
        cut_off(cluster, away)
        listener = subscribe(cluster.nodes[away])
        equal((c('PUBLISH', 'news', 'apart'), hear_until(listener, b'apart')), (1, [b'apart']))
        insist(cluster.nodes[home], 'PUBLISH', 'news', 'missed')
        cluster.heal()
        wait_until(lambda: cluster.call(home, 'PUBSUB', 'NUMSUB', 'news')[1] == 2, 60, 'the home counts it')
        equal(c('PUBLISH', 'news', 'back'), 2)
        equal(hear_until(listener, b'back'), [b'missed', b'back'])
        equal(hear_until(at_home, b'back'), [b'missed', b'apart', b'back'])


@suite.test
def a_copy_in_place_of_messages_disconnects_the_subscribers(t):
    with homed(t, 3, '--cluster-backlog-size', '1mb', keys='*') as cluster:
        home, away, _ = roles(cluster)
        listener = subscribe(cluster.nodes[away])
        copies = number(cluster, away, 'home_copies_taken')
        cut_off(cluster, away)
        for _ in range(30):
            insist(cluster.nodes[home], 'PUBLISH', 'news', 'x' * 100000)
        cluster.network.heal()
        wait_until(lambda: number(cluster, away, 'home_copies_taken') > copies, 60, 'it takes a copy')
        insist(cluster.nodes[home], 'PUBLISH', 'news', 'last')
        equal(hear_until(listener, b'last'), [CLOSED])
        wait_until(lambda: number(cluster, away, 'message_losses') > 0, 60, 'the loss is counted')


if __name__ == '__main__':
    suite.main()
