#!/usr/bin/python3
"""A subscriber gets every message of its cluster or is disconnected (src/cluster/stream/missed.h)."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, number  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed, insist, others, wait_home  # noqa: E402
from placement import placed  # noqa: E402
import resp  # noqa: E402

suite = Suite('subscribers')
SMALL = [*QUICK, '--cluster-backlog-size', '1mb', '--client-output-buffer-limit', 'pubsub 0 0 0']
CLOSED = b'closed'


def subscribe(cluster, node, command='SUBSCRIBE', name='news'):
    c = cluster.nodes[node].conn()
    c(command, name)
    return c


def hear_until(subscriber, last):
    """The texts up to `last`, or up to CLOSED."""
    heard = []
    try:
        while last not in heard[-1:]:
            heard.append(resp.plain(subscriber.read())[-1])
    except resp.ConnectionClosed:
        heard.append(CLOSED)
    return heard


def cut_off(cluster, node):
    cluster.network.isolate(node)
    cluster.network.close_cut_links()
    wait_until(lambda: all(cluster.peer(node, other)['link'] == 'down' for other in cluster.nodes if other != node),
               60, 'node %d has no links' % node)


def check_reported(cluster, node, text='has missed messages that were published on node 1'):
    wait_until(lambda: text.encode() in cluster.nodes[node].log(), 60, 'the loss is logged')
    true(number(cluster, node, 'message_losses') > 0, 'the loss is counted')


@suite.test
def a_burst_beyond_the_backlog_disconnects_instead_of_skipping(t):
    with Cluster(t, 2, SMALL) as cluster:
        subscriber, local = subscribe(cluster, 2), subscribe(cluster, 1, name='other')
        texts = [b'%d ' % i + os.urandom(100000) for i in range(300)]
        cluster.network.rates[1, 2] = 200e3
        with cluster.nodes[1].conn() as c:
            for text in texts:
                c('PUBLISH', 'news', text)
            cluster.network.rates.clear()
            c('PUBLISH', 'news', 'last')
        heard = hear_until(subscriber, b'last')
        true(heard == [*texts[:len(heard) - 1], CLOSED], 'it gets %d messages, and stays' % len(heard))
        check_reported(cluster, 2)
        cluster.wait_stable()   # the burst may have left several gaps
        again = subscribe(cluster, 2, name='other')
        cluster.call(1, 'PUBLISH', 'other', 'later')
        equal([hear_until(c, b'later') for c in (local, again)], [[b'later']] * 2)


@suite.test
def a_long_outage_disconnects_only_if_something_was_published(t):
    for factor in 0, 1:
        with placed(t, 2, 1, *SMALL) if factor else Cluster(t, 2, SMALL) as cluster:
            subscribers = {'PUBLISH': subscribe(cluster, 2), 'SPUBLISH': subscribe(cluster, 2, 'SSUBSCRIBE')}

            def check_delivery(text):
                for command, subscriber in subscribers.items():
                    cluster.call(1, command, 'news', text)
                    equal(hear_until(subscriber, text), [text])

            def overflow():     # node 1 holds some of these keys, whatever the factor
                with cluster.nodes[1].conn() as c:
                    for i in range(80):
                        c.call('EVAL', "return redis.pcall('SET', ARGV[1], ARGV[2])", 0, i, 'x' * 100000)
                wait_until(lambda: number(cluster, 1, 'backlog_bytes') <= 1 << 20, 60, 'the backlog is cut')

            check_delivery(b'before')
            cut_off(cluster, 2)
            overflow()
            cluster.network.heal()
            equal(cluster.call(2, 'SESSION', 'WAIT', cluster.call(1, 'SESSION', 'TOKEN'), 0), 1)
            cluster.wait_stable()
            check_delivery(b'after a gap')
            equal(number(cluster, 2, 'message_losses'), 0)

            cut_off(cluster, 2)
            cluster.call(1, 'SPUBLISH' if factor else 'PUBLISH', 'news', 'lost')
            overflow()
            cluster.network.heal()      # no later message shows the gap
            equal([hear_until(c, b'lost') for c in subscribers.values()], [[CLOSED]] * 2)
            check_reported(cluster, 2)
        t.stop_all()


@suite.test
def a_short_outage_loses_nothing(t):
    with Cluster(t, 2, SMALL) as cluster:
        subscriber = subscribe(cluster, 2)
        cut_off(cluster, 2)
        texts = [b'%d' % i for i in range(20)]
        for text in texts:
            cluster.call(1, 'PUBLISH', 'news', text)
        cluster.network.heal()
        equal(hear_until(subscriber, texts[-1]), texts)


@suite.test
def a_relay_tells_of_the_messages_that_it_no_longer_has(t):
    with Cluster(t, 3, SMALL) as cluster:
        subscriber, near = subscribe(cluster, 3), subscribe(cluster, 2)
        cut_off(cluster, 3)
        cluster.call(1, 'PUBLISH', 'news', 'lost')
        equal(hear_until(near, b'lost'), [b'lost'])
        cluster.overflow_backlog(2)
        cluster.lose(1)
        cluster.network.heal()
        equal(hear_until(subscriber, b'lost'), [CLOSED])
        check_reported(cluster, 3)
        equal(number(cluster, 2, 'message_losses'), 0)


@suite.test
def a_peer_that_stops_before_its_messages_have_left_disconnects(t):
    with Cluster(t, 2, QUICK) as cluster:
        subscriber = subscribe(cluster, 2)
        cluster.network.rates[1, 2] = 200e3
        text = os.urandom(20 << 20)
        cluster.call(1, 'PUBLISH', 'news', text)
        wait_until(lambda: cluster.network.bytes_to(2) > 1 << 20, 60, 'the message is on its way')
        cluster.nodes.pop(1).stop()
        cluster.network.rates.clear()
        true(hear_until(subscriber, text) == [CLOSED], 'the message has arrived')
        check_reported(cluster, 2)


@suite.test
def a_restart_of_a_peer_disconnects_nobody(t):
    with Cluster(t, 2, [*SMALL, '--appendonly', 'yes']) as cluster:
        subscriber = subscribe(cluster, 2)
        for end in cluster.nodes[1].kill, lambda: cluster.nodes[1].stop(keeps_dir=True):
            cluster.call(1, 'PUBLISH', 'news', 'before')
            equal(hear_until(subscriber, b'before'), [b'before'])
            end()
            cluster.network.isolate(1)
            cluster.nodes[1].args += ['--cluster-start-wait-ms', '600000']
            cluster.nodes[1].launch()

            def publishes():
                try:
                    return cluster.call(1, 'PUBLISH', 'news', 'while it starts') == 0
                except ConnectionRefusedError:
                    return False
            wait_until(publishes, 60, 'node 1 takes a message')
            cluster.heal()
            cluster.call(1, 'PUBLISH', 'news', 'after')
            equal(hear_until(subscriber, b'after'), [b'while it starts', b'after'])


@suite.test
def a_node_that_starts_alone_disconnects_for_messages_since_its_start(t):
    with Cluster(t, 2, [*SMALL, '--appendonly', 'yes']) as cluster:
        for expected in b'after', CLOSED:
            cut_off(cluster, 2)
            cluster.call(1, 'PUBLISH', 'news', 'before its start')
            # A sixteenth of an age does not count, so this leaves node 2 half a minute to start and link.
            wait_until(lambda: int(cluster.peer(1, 2)['lag_ms']) > 2000, 60, 'the message is old', 0.1)
            cluster.nodes[2].restart()
            subscriber = subscribe(cluster, 2)
            if expected == CLOSED:
                cluster.call(1, 'PUBLISH', 'news', 'before its link')
            cluster.heal()
            cluster.wait_stable()
            cluster.call(1, 'PUBLISH', 'news', 'after')
            equal(hear_until(subscriber, b'after'), [expected])


@suite.test
def a_copy_of_the_home_keys_disconnects_the_subscribers_of_their_events(t):
    with homed(t, 3, *SMALL, '--notify-keyspace-events', 'KEA') as cluster:
        home = wait_home(cluster)
        node = others(cluster, home)[0]
        listeners = [subscribe(cluster, node, 'PSUBSCRIBE', '__keyevent@*'),
                     subscribe(cluster, node, 'PSUBSCRIBE', '*'), subscribe(cluster, node, name='__keyevent@0__:set')]
        news = subscribe(cluster, node, 'PSUBSCRIBE', 'n*')
        insist(cluster.nodes[home], 'SET', 'h:first', 1)
        equal([hear_until(c, b'h:first')[-1] for c in listeners], [b'h:first'] * 3)
        copies = number(cluster, node, 'home_copies_taken')
        cut_off(cluster, node)
        for _ in range(30):
            insist(cluster.nodes[home], 'SET', 'h:missed', 'x' * 100000)
        cluster.network.heal()
        wait_until(lambda: number(cluster, node, 'home_copies_taken') > copies, 60, 'it takes a copy')
        insist(cluster.nodes[home], 'SET', 'h:last', 1)
        equal([hear_until(c, b'h:last')[-1] for c in listeners], [CLOSED] * 3)
        check_reported(cluster, node, 'has missed keyspace events of home keys')
        cluster.call(home, 'PUBLISH', 'news', 'still here')
        equal(hear_until(news, b'still here'), [b'still here'])


if __name__ == '__main__':
    suite.main()
