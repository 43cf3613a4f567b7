#!/usr/bin/python3
"""A subscriber gets each event of the cluster once, or is disconnected (src/cluster/events/events.h)."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, number  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from placement import DURABLE, key_on, local_keys, placed, set_factor  # noqa: E402
import resp  # noqa: E402

suite = Suite('keyspace-events')
ON = ['--notify-keyspace-events', 'KEA']
SMALL = ['--cluster-backlog-size', '1mb']
SET = '__keyevent@0__:set'


def names(prefix, count=60):
    return sorted(b'%s%d' % (prefix, i) for i in range(count))


def subscribe(cluster, node, name=SET):
    c = cluster.nodes[node].conn()
    c('PSUBSCRIBE' if '*' in name else 'SUBSCRIBE', name)
    return c


def run(cluster, node, commands):
    with cluster.nodes[node].conn() as c:
        equal([reply for reply in c.pipeline(list(commands)) if reply[0] == '-'], [])


def hear(subscriber, count):
    """The channels and texts of the next messages."""
    return [tuple(resp.plain(subscriber.read())[-2:]) for _ in range(count)]


def texts(subscriber, count):
    return sorted(text for _, text in hear(subscriber, count))


def check_hears_all(cluster, *subscribers):
    """Of SET. A duplicate would come among the keys of the next round."""
    for turn, node in enumerate([*cluster.nodes] * 2):
        keys = names(b'round%d:' % turn)
        run(cluster, node, (('SET', key, 1) for key in keys))
        for subscriber in subscribers:
            equal(texts(subscriber, len(keys)), keys)


def check_closed(cluster, node, subscriber, cause):
    try:
        while True:
            subscriber.read()
    except resp.ConnectionClosed:
        wait_until(lambda: cause.encode() in cluster.nodes[node].log(), 60, 'the log says "%s"' % cause)
    true(number(cluster, node, 'message_losses') > 0, 'it is counted')


def check_refused(cluster, node, cause):
    with cluster.nodes[node].conn() as c:
        c.send([('SUBSCRIBE', SET)])
        true(c.at_end(), 'the subscription is not confirmed')
        check_closed(cluster, node, c, cause)


@suite.test
def each_event_comes_once_and_in_the_order_of_its_key(t):
    with placed(t, 4, 2, *ON, '--cluster-home-keys', 'h:*') as cluster:
        subscribers = [subscribe(cluster, node, '__keyspace@3__:*') for node in cluster.nodes]
        for node in cluster.nodes:
            keys = [*names(b'k%d:' % node), *names(b'h:%d:' % node, 5), b'long' * 200, b'']
            run(cluster, node, [('SELECT', 3), *(words for key in keys for words in (
                ('RPUSH', key, 'a'), ('DEL', key), ('SET', key, 1, 'PX', 200)))])
            for subscriber in subscribers:
                heard = {key: [] for key in keys}
                for channel, event in hear(subscriber, 5 * len(keys)):
                    heard[channel.split(b':', 1)[1]].append(event)
                equal(heard, dict.fromkeys(keys, [b'rpush', b'del', b'set', b'expire', b'expired']))
        subscribers = [subscribe(cluster, node) for node in cluster.nodes]
        for shards in 3, 1:
            cluster.call(1, 'CONFIG', 'SET', 'shards', shards)
            check_hears_all(cluster, *subscribers)


@suite.test
def evictions_come_once(t):
    with placed(t, 3, 2, *ON, '--maxmemory', '100mb', '--maxmemory-policy', 'allkeys-lru') as cluster:
        subscriber, keys = subscribe(cluster, 1, '__keyevent@0__:*'), names(b'k')
        run(cluster, 2, (('SET', key, 1) for key in keys))
        equal(texts(subscriber, len(keys)), keys)
        for limit in 1, 0:
            for node in cluster.nodes:
                cluster.call(node, 'CONFIG', 'SET', 'maxmemory', limit)
            wait_until(lambda: not any(local_keys(cluster, node) for node in cluster.nodes), 60, 'all are evicted')
        equal(sorted(hear(subscriber, len(keys))), [(b'__keyevent@0__:evicted', key) for key in keys])
        check_hears_all(cluster, subscriber)


@suite.test
def the_subscribers_node_chooses_the_classes(t):
    with placed(t, 3, 2, *DURABLE, '--cluster-grace-ms', 600000) as cluster:
        cluster.call(1, 'CONFIG', 'SET', 'notify-keyspace-events', 'Emocs')
        subscriber, other = subscribe(cluster, 1, '*'), subscribe(cluster, 2, '*')
        for node in cluster.nodes:
            keys = names(b'k%d:' % node)
            run(cluster, node, (words for key in keys for words in (('GET', key), ('SADD', key, 1), ('SET', key, 1))))
            equal(sorted(hear(subscriber, 4 * len(keys))), [(b'__keyevent@0__:' + event, key) for event in (
                b'keymiss', b'overwritten', b'sadd', b'type_changed') for key in keys])
        equal(other('PING'), [b'pong', b''])
        cluster.lose(3)
        check_closed(cluster, 1, subscriber, 'node 3 has lost its link')
        subscriber = subscribe(cluster, 1, '*')
        cluster.add(3)
        check_closed(cluster, 1, subscriber, 'node 3 was out of reach')


@suite.test
def the_former_directive_changes_nothing(t):
    with Cluster(t, 3, [*QUICK, '--topology', 'partitioned', '--cluster-keyspace-events', 'no']) as cluster:
        cluster.settle(copies=2)
        for node in cluster.nodes:
            cluster.call(node, 'CONFIG', 'SET', 'notify-keyspace-events', 'E$')
        check_hears_all(cluster, *(subscribe(cluster, node) for node in cluster.nodes))


@suite.test
def links_carry_only_events_that_have_a_subscriber(t):
    with placed(t, 2, 1, *ON) as cluster:
        tag = key_on(cluster, 2).encode()

        def megabytes_sent():
            before = cluster.network.bytes[2, 1]
            run(cluster, 2, (('SET', tag + os.urandom(10000), 1) for _ in range(100)))
            cluster.call(1, 'GET', tag)     # its reply follows the events
            return round((cluster.network.bytes[2, 1] - before) / 1e6)

        def wait_counted(channel, count):
            wait_until(lambda: cluster.call(2, 'PUBSUB', 'NUMSUB', channel)[1] == count, 60, 'node 2 knows')
        equal(megabytes_sent(), 0)
        with subscribe(cluster, 1, '__keyevent@0__:del'):
            wait_counted('__keyevent@0__:del', 1)
            equal(megabytes_sent(), 0)
        with subscribe(cluster, 1) as subscriber:
            wait_until(lambda: (megabytes_sent(), len(hear(subscriber, 100))) == (1, 100), 60, 'they are sent')
        wait_counted(SET, 0)
        equal(megabytes_sent(), 0)


@suite.test
def a_confirmed_subscription_holds_on_a_distant_node(t):
    with placed(t, 2, 1, *ON) as cluster:
        tag, subscriber = key_on(cluster, 2), cluster.nodes[1].conn()
        cluster.network.delay_s = 0.05
        for key in tag + 'first', tag + 'second':
            subscriber('SUBSCRIBE', '__keyspace@0__:' + key)
            cluster.call(2, 'SET', key, 1, 'PX', 1)
            equal(texts(subscriber, 3), [b'expire', b'expired', b'set'])


@suite.test
def a_lost_holder_disconnects_only_the_subscribers_of_events(t):
    with placed(t, 3, 2, *ON, *DURABLE, '--cluster-grace-ms', 600000) as cluster:
        subscriber, other = subscribe(cluster, 1), subscribe(cluster, 1, 'news*')
        cluster.lose(3)
        check_closed(cluster, 1, subscriber, 'node 3 has lost its link')
        subscriber = subscribe(cluster, 1)
        check_hears_all(cluster, subscriber)
        cluster.lose(2)
        check_closed(cluster, 1, subscriber, 'node 2 has lost its link')
        check_refused(cluster, 1, 'reaches no working holder')
        equal(other('SUBSCRIBE', 'more'), [b'subscribe', b'more', 2])


@suite.test
def moving_partitions_disconnect(t):
    with Cluster(t, 3, [*QUICK, *ON]) as cluster:
        subscriber = subscribe(cluster, 1)
        check_hears_all(cluster, subscriber)
        for node, move in (1, lambda: set_factor(cluster, 1, 1)), (3, lambda: cluster.call(3, 'CLUSTER', 'DRAIN')):
            move()
            check_closed(cluster, 1, subscriber, 'node %d has stopped serving a partition' % node)
            cluster.settle(copies=1)
            subscriber = subscribe(cluster, 1)
            check_hears_all(cluster, subscriber)


@suite.test
def a_repair_of_a_source_disconnects(t):
    with placed(t, 3, 2, *ON, *SMALL, *DURABLE, '--cluster-grace-ms', 600000) as cluster:
        key = key_on(cluster, 2, 3)
        cluster.network.isolate(3)
        cluster.network.close_cut_links()
        wait_until(lambda: all(cluster.peer(node, 3)['link'] == 'down' for node in (1, 2)), 60, 'node 3 is away')
        subscribers = {node: subscribe(cluster, node) for node in (1, 2)}
        run(cluster, 3, [('SET', key, 'x' * 100000)] * 20)
        wait_until(lambda: number(cluster, 3, 'backlog_bytes') <= 1 << 20, 60, 'the backlog is cut')
        cluster.heal()
        for node, subscriber in subscribers.items():
            check_closed(cluster, node, subscriber, 'node 2 has received changes by a repair')


@suite.test
def anti_entropy_beside_writes_disconnects_nobody(t):
    with placed(t, 2, 2, *ON) as cluster:
        keys = names(b'k', 1000)
        subscriber = subscribe(cluster, 1)
        run(cluster, 2, (('SET', key, 1) for key in keys))
        equal(texts(subscriber, len(keys)), keys)
        cluster.wait_stable()
        cluster.network.delay_s = 0.1
        before = number(cluster, 1, 'compared_partitions')
        wait_until(lambda: number(cluster, 1, 'compared_partitions') > before, 60, 'anti-entropy has begun')
        for _ in range(5):
            run(cluster, 2, (('SET', key, 2) for key in keys))
            equal(texts(subscriber, len(keys)), keys)


@suite.test
def a_source_that_hangs_is_replaced(t):
    with placed(t, 3, 2, *ON, *DURABLE, '--cluster-grace-ms', 600000, '--enable-debug-command', 'yes') as cluster:
        subscriber, sleeper = subscribe(cluster, 1), cluster.nodes[3].conn()
        sleeper.send([('DEBUG', 'SLEEP', 600)])
        check_closed(cluster, 1, subscriber, 'node 3 has stopped running commands')
        subscriber = subscribe(cluster, 1)
        cluster.lose(3)
        wait_until(lambda: all(cluster.peer(node, 3)['link'] == 'down' for node in (1, 2)), 60, 'node 3 is away')
        check_hears_all(cluster, subscriber)


@suite.test
def a_full_queue_disconnects(t):
    with placed(t, 2, 1, *ON, *SMALL, '--busy-reply-threshold', 1) as cluster:
        tag, subscriber = key_on(cluster, 2), subscribe(cluster, 1)
        cluster.call(2, 'SET', tag + 'x' * 300000, 1)
        check_closed(cluster, 1, subscriber, 'node 2 has too many events queued')
        subscriber, busy, other = subscribe(cluster, 1), cluster.nodes[1].conn(), cluster.nodes[1].conn()
        busy.send([('EVAL', 'while true do end', 0)])
        cause = 'node 1 has too many events queued'
        wait_until(lambda: cluster.call(2, 'SET', tag + 'x' * 10000, 1) and cause.encode() in cluster.nodes[1].log(),
                   60, 'node 1 cannot publish them')
        other('SCRIPT', 'KILL')
        check_closed(cluster, 1, subscriber, cause)
        cluster.settle(copies=1)
        check_hears_all(cluster, subscribe(cluster, 1))


if __name__ == '__main__':
    suite.main()
