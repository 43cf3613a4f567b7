#!/usr/bin/python3
"""A listener hears everything or is told: on a cut-off node, after healing, and right after an election."""
import itertools
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, number  # noqa: E402
from harness import Suite, equal, true  # noqa: E402
from homes import homed, insist, wait_home, wait_said  # noqa: E402
from listeners import CLOSED, cut_off, hear_until, roles, subscribe  # noqa: E402
from queries import FLUSH, Tracker  # noqa: E402
from server import free_port  # noqa: E402
import resp  # noqa: E402

suite = Suite('home-listeners', spread=True)
EVENTS = '--notify-keyspace-events', 'E$'
SETS = '__keyevent@0__:set'
PONG = [b'pong', b'']


def subscribe_all_kinds(server):
    kinds = ('SUBSCRIBE', 'news'), ('PSUBSCRIBE', 'n*'), ('SSUBSCRIBE', 'news'), ('SUBSCRIBE', SETS)
    subscribers = []
    for version, words in itertools.product((2, 3), kinds):
        subscribers.append(server.conn())
        subscribers[-1].pipeline([('HELLO', version), words])
    return subscribers


def send_all_kinds(server, text):
    for words in ('SET', text, 1), ('PUBLISH', 'news', text), ('SPUBLISH', 'news', text):
        insist(server, *words)


def redirect(server, *options):
    """The RESP2 target of a client that has read h:k."""
    target, reader = server.conn(), server.conn()
    reader('CLIENT', 'TRACKING', 'ON', 'REDIRECT', target('CLIENT', 'ID'), *options)
    target('SUBSCRIBE', '__redis__:invalidate')
    reader('GET', 'h:k')
    target.reader = reader      # keeps it open
    return target


@suite.test
def a_cut_off_node_closes_its_subscribers_once(t):
    ports = {node: free_port() for node in (1, 2, 3)}
    with homed(t, 3, *EVENTS, keys='*', each=lambda node: ('--sentinel-port', ports[node])) as cluster:
        home, near, away = roles(cluster)
        server = cluster.nodes[away]
        early, bystanders = subscribe_all_kinds(server), subscribe_all_kinds(cluster.nodes[near])
        sentinels = [server.conn(), resp.Conn(ports[away])]
        for c in sentinels:
            c('SUBSCRIBE', '+switch-master')
        broadcast = Tracker(server, 'BCAST')
        cluster.network.isolate(away)
        equal([hear_until(c, CLOSED) for c in early], [[CLOSED]] * 8)
        wait_said(server, b'with a home for 10 seconds, and disconnects its subscribers')
        late = subscribe_all_kinds(server)
        send_all_kinds(cluster.nodes[home], 'missed')
        for _ in range(2):
            broadcast.hears(FLUSH)
        equal([c('PING') for c in sentinels], [PONG] * 2)
        cluster.heal()
        equal([hear_until(c, b'missed') for c in late + bystanders], [[b'missed']] * 16)
        broadcast.hears('missed')
        equal([number(cluster, node, 'message_losses') for node in (home, near, away)], [0, 0, 1])
        equal(server.info('stats')['client_output_buffer_limit_disconnections'], '0')


@suite.test
def a_cut_off_site_goes_on_and_flushes_only_caches_of_home_keys(t):
    with homed(t, 3, *EVENTS) as cluster:
        home, _, away = roles(cluster)
        server = cluster.nodes[away]
        subscribers, ordinary = subscribe_all_kinds(server), Tracker(server, 'BCAST', 'PREFIX', 'local')
        readers = [Tracker(server), Tracker(server, 'BCAST', 'PREFIX', 'a', 'PREFIX', 'h:k')]
        readers[0]('GET', 'h:k')
        targets = [redirect(server), redirect(server, 'BCAST')]
        cluster.network.isolate(away)
        send_all_kinds(cluster.nodes[home], 'h:k')
        equal([hear_until(target, None) for target in targets], [[None]] * 2)
        for reader in *readers, Tracker(server, 'BCAST'):
            reader.hears(FLUSH)
        wait_said(server, b'keeps flushing the caches')
        equal(ordinary.drain(), [])
        send_all_kinds(server, 'local')
        ordinary.hears('local')
        cluster.heal()
        equal([hear_until(c, b'h:k') for c in subscribers], [[b'local', b'h:k']] * 8)
        equal(number(cluster, away, 'message_losses'), 0)


@suite.test
def a_copy_tells_every_kind_of_listener(t):
    with homed(t, 3, *EVENTS, '--cluster-backlog-size', '1mb', keys='*') as cluster:
        home, _, away = roles(cluster)
        copies = number(cluster, away, 'home_copies_taken')
        cut_off(cluster, away)
        subscribers, broadcast = subscribe_all_kinds(cluster.nodes[away]), Tracker(cluster.nodes[away], 'BCAST')
        send_all_kinds(cluster.nodes[home], 'missed')
        cluster.overflow_backlog(home)
        cluster.heal()
        true(number(cluster, away, 'home_copies_taken') > copies, 'it has taken a copy')
        equal([hear_until(c, b'missed') for c in subscribers], [[CLOSED]] * 8)
        broadcast.hears(FLUSH)


def check_order(one, other):
    """Through the first node, which knows a home, to a subscriber of the second, which may not yet."""
    equal(one.conn()('PUBLISH', 'news', 'old'), 0)
    subscriber = subscribe(other)
    equal([one.conn()('PUBLISH', 'news', 'first'), other.conn()('PUBLISH', 'news', 'second')], [1, 1])
    equal(hear_until(subscriber, b'second'), [b'first', b'second'])
    subscriber('UNSUBSCRIBE')


@suite.test
def messages_are_in_order_right_after_an_election(t):
    with Cluster(t, 3, [*QUICK, '--cluster-home-keys', '*'], settles=False) as cluster:
        cluster.network.delay_s = 0.03      # the first home takes several round trips to apply the patterns
        wait_home(cluster, [1])
        check_order(cluster.nodes[1], cluster.nodes[2])
        home, one, other = roles(cluster)
        cluster.lose(home)
        wait_home(cluster, [one], but=home)
        check_order(cluster.nodes[one], cluster.nodes[other])


def publish_without(cluster, away, node):
    """Returns a connection of `node` whose message `away` lacks. Then all nodes are cut off."""
    cut_off(cluster, away)
    c, own = cluster.nodes[node].conn(), subscribe(cluster.nodes[node])
    c('PUBLISH', 'news', 'logged')
    equal(hear_until(own, b'logged'), [b'logged'])
    own.close()
    cut_off(cluster, node)
    return c


def link_only(cluster, a, b):
    cluster.network.cuts = cluster.network.cuts - {(a, b), (b, a)}


@suite.test
def a_publisher_stays_and_an_absent_member_does_not_reorder_its_messages(t):
    with homed(t, 3, keys='*') as cluster:
        home, near, away = roles(cluster)
        present, early = subscribe(cluster.nodes[home]), subscribe(cluster.nodes[away])
        c = publish_without(cluster, away, near)
        c('PUBLISH', 'news', 'streamed')
        link_only(cluster, home, near)
        wait_home(cluster, [home, near])
        c('PUBLISH', 'news', 'logged again')
        equal(hear_until(present, b'logged again'), [b'logged', b'streamed', b'logged again'])
        true(early.at_end(), 'its node is stale, so only the fence can close a later one')
        absent = subscribe(cluster.nodes[away])
        cluster.heal()
        equal(hear_until(absent, b'logged again'), [CLOSED])
        wait_said(cluster.nodes[away], b'has missed messages that were published on node %d' % near)
        again = subscribe(cluster.nodes[away])
        c('PUBLISH', 'news', 'last')
        equal(hear_until(again, b'last'), [b'last'])


if __name__ == '__main__':
    suite.main()
