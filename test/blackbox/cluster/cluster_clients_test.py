#!/usr/bin/python3
"""Client IDs in a cluster, and the CLIENT commands that concern the clients of other nodes."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed, others, wait_home  # noqa: E402
from queries import OK, Tracker, fails, wait_info  # noqa: E402
import resp  # noqa: E402

suite = Suite('cluster clients')

CONSISTENT = ('--topology', 'consistent', '--cluster-shared-settings', 'yes')
NO_TARGET = ('-', b'ERR The client ID you want redirect to does not exist')
CHANNEL = b'__redis__:invalidate'


def named(server, name='worker'):
    c = server.conn()
    c('CLIENT', 'SETNAME', name)
    c.id = c('CLIENT', 'ID')
    return c


def listener(server):
    c = named(server)
    c('SUBSCRIBE', CHANNEL)
    return c


def rows(text):
    return [dict(field.split('=', 1) for field in line.split(' ')) for line in text.decode().splitlines()]


def listed(c, *filters):
    return sorted(int(row['id']) for row in rows(c('CLIENT', 'LIST', *filters)))


def ids(clients):
    return sorted(c.id for c in clients)


@suite.test
def an_id_names_one_client_and_other_topologies_list_one_node(t):
    alone = t.start()
    first, second = named(alone), named(alone)
    equal(second.id, first.id + 1)
    with Cluster(t, 3, QUICK) as cluster:
        clients = {node: [named(s) for _ in range(5)] for node, s in cluster.nodes.items()}
        for node, own in clients.items():
            equal([c.id for c in own], ids(own), 'they rise')
            equal({c.id % 64 for c in own}, {node})
            equal(listed(own[0], 'NAME', 'worker'), ids(own))
        equal(clients[2][0]('CLIENT', 'KILL', 'ID', clients[1][1].id), 0)


@suite.test
def the_commands_cover_a_consistent_cluster(t):
    with homed(t, 3, *CONSISTENT, keys='*') as cluster:
        workers = [named(s) for s in cluster.nodes.values()]
        follower = others(cluster, wait_home(cluster))[0]
        c = named(cluster.nodes[follower], 'admin')
        c('WATCH', 'k')     # its proxy stays at the home
        for protocol in 3, 2:
            c('HELLO', protocol)
            equal(listed(c, 'NAME', 'worker'), ids(workers))
        equal([listed(w, 'NAME', 'admin') for w in workers], [[c.id]] * 3)
        equal(listed(c, 'ID', workers[0].id, workers[2].id), ids(workers[::2]))
        true(0 not in listed(c), 'no proxy is listed')
        equal(c.call('CLIENT', 'LIST', 'TYPE', 'odd'), ('-', b"ERR Unknown client type 'odd'"))
        replies = c.pipeline([('MULTI',), ('SET', 'k', 1), ('EXEC',), ('CLIENT', 'LIST', 'NAME', 'worker'),
                              ('GET', 'k'), ('CLIENT', 'LIST', 'NAME', 'admin')])
        equal((replies[2], len(rows(replies[3][1])), replies[4], len(rows(replies[5][1]))),
              (('*', (OK,)), 3, ('$', b'1'), 1))

        for node, w in enumerate(workers, 1):
            w.send([('BLPOP', 'jobs', 0)])
            wait_info(cluster.nodes[node], blocked_clients=1)
            equal(c('CLIENT', 'UNBLOCK', w.id, 'ERROR'), 1)
            fails(w.read(), 'UNBLOCKED')
            equal(c('CLIENT', 'UNBLOCK', w.id), 0)

        def paused():
            return [s.info('clients')['paused_actions'] for s in cluster.nodes.values()]
        equal((c.call('CLIENT', 'PAUSE', 600000, 'WRITE'), paused()), (OK, ['write'] * 3))
        equal((c.call('CLIENT', 'UNPAUSE'), paused()), (OK, ['none'] * 3))

        far = named(cluster.nodes[follower % 3 + 1], 'far')
        address = '%s:%d' % far.sock.getsockname()
        equal((c.call('CLIENT', 'KILL', address), far.at_end()), (OK, True))
        equal(c.call('CLIENT', 'KILL', address), ('-', b'ERR No such client'))
        equal((c('CLIENT', 'KILL', 'ID', workers[0].id), workers[0].at_end()), (1, True))
        c('CLIENT', 'SETNAME', 'worker')
        equal((c('CLIENT', 'KILL', 'NAME', 'worker'), [w.at_end() for w in workers[1:]]), (2, [True] * 2))
        far = named(cluster.nodes[follower % 3 + 1])
        equal((c('CLIENT', 'KILL', 'NAME', 'worker', 'SKIPME', 'no'), c.at_end(), far.at_end()), (2, True, True))


@suite.test
def a_node_that_does_not_answer_is_left_out(t):
    with homed(t, 3, *CONSISTENT, keys='*') as cluster:
        workers = [named(s) for s in cluster.nodes.values()]
        workers[2].pipeline([('MULTI',), ('CLIENT', 'PAUSE', 600000), ('EXEC',)])
        equal(listed(workers[0], 'NAME', 'worker'), ids(workers[:2]), 'it is paused')
        cluster.lose(3)
        equal(listed(workers[0], 'NAME', 'worker'), ids(workers[:2]), 'it is gone')


@suite.spread_test
def invalidations_are_redirected_to_another_node(t):
    with homed(t, 3) as cluster:
        target = listener(cluster.nodes[1])
        reader = Tracker(cluster.nodes[2], 'REDIRECT', target.id)
        equal(reader('CLIENT', 'GETREDIR'), target.id)
        for key in b'h:key', b'plain':
            reader('GET', key)
            cluster.call(3, 'SET', key, 1)
            equal(resp.plain(target.read()), [b'message', CHANNEL, [key]])
        broadcast = Tracker(cluster.nodes[3], 'BCAST', 'PREFIX', 'b:', 'REDIRECT', target.id)
        cluster.call(2, 'SET', 'b:1', 1)
        equal(resp.plain(target.read()), [b'message', CHANNEL, [b'b:1']])
        for unknown in target.id + 64000, 64 + 9:
            equal(reader.conn.call('CLIENT', 'TRACKING', 'ON', 'REDIRECT', unknown), NO_TARGET)
        equal(cluster.call(1, 'CLIENT', 'KILL', 'ID', target.id), 1)
        cluster.call(2, 'SET', 'b:2', 1)
        equal(resp.plain(broadcast.conn.read()), [b'tracking-redir-broken', target.id])


@suite.test
def a_redirection_ends_with_its_link(t):
    with Cluster(t, 2, QUICK) as cluster:
        target, bystander = listener(cluster.nodes[1]), listener(cluster.nodes[1])
        reader = Tracker(cluster.nodes[2], 'REDIRECT', target.id)
        cluster.network.isolate(1)
        cluster.network.close_cut_links()
        true(target.at_end(), 'it may have missed invalidations')
        wait_until(lambda: b'disconnects their REDIRECT targets' in cluster.nodes[1].log(), 60, 'that is logged')
        equal(cluster.info(1)['cluster_message_losses'], '1')
        wait_until(lambda: cluster.peer(2, 1)['link'] != 'up', 60, 'node 2 has lost the link too')
        cluster.network.heal()
        equal(bystander('PING'), [b'pong', b''])
        reader('GET', 'k')
        # A link is up before node 2 learns that the old one cannot be resumed.
        wait_until(lambda: cluster.nodes[2].conn().call('CLIENT', 'TRACKING', 'ON', 'REDIRECT', bystander.id)[0] == '+',
                   60, 'a new redirection works')
        cluster.call(2, 'SET', 'k', 1)
        equal(resp.plain(reader.conn.read()), [b'tracking-redir-broken', target.id])


if __name__ == '__main__':
    suite.main()
