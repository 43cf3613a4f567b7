#!/usr/bin/python3
"""Clients that avoid the hop to the home: `cluster-replica-reads`, and /health/home."""
import os
import select
import sys
import urllib.error
import urllib.request

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster  # noqa: E402
from harness import Suite, equal, true, wait_for  # noqa: E402
from homes import change, homed, insist, others, wait_home  # noqa: E402
from queries import OK, fails  # noqa: E402
from resp import Conn, ConnectionClosed, plain  # noqa: E402
from server import free_port  # noqa: E402

suite = Suite('replica-reads', spread=True)
CONSISTENT = [*QUICK, '--topology', 'consistent', '--cluster-replica-reads', 'yes']
READS = [('GET', 's'), ('MGET', 's', 'none'), ('HGETALL', 'h'), ('LRANGE', 'l', 0, -1), ('ZSCORE', 'z', 'm'),
         ('EXISTS', 's', 'h'), ('TTL', 's'), ('JSON.GET', 'j'), ('BF.EXISTS', 'b', 'x'), ('HSCAN', 'h', 0),
         ('DUMP', 's')]


def calls(server, name):
    return int(server.info('commandstats').get('cmdstat_' + name.lower(), 'calls=0').split(',')[0].split('=')[1])


def runs_here(server, c, *words):
    before = calls(server, words[0])
    c(*words)
    return calls(server, words[0]) > before


def reader(server, key='s'):
    """A connection whose reads run on this follower."""
    c = server.conn()
    c('READONLY')
    wait_for(lambda: runs_here(server, c, 'STRLEN', key), True, 'a read runs on the follower')
    return c


def has_reply(c):
    return bool(select.select([c.sock], [], [], 0)[0])


@suite.test
def only_plain_reads_of_clients_that_ask_run_on_the_follower(t):
    ports = {node: free_port() for node in (1, 2, 3)}
    with Cluster(t, 3, CONSISTENT,
                 each=lambda node: ['--sentinel-port', free_port(), '--sentinel-replica-port', ports[node]]) as cluster:
        home = cluster.settle()
        node = others(cluster, home)[0]
        follower, at_home = cluster.nodes[node], cluster.nodes[home].conn()
        at_home.pipeline([('SET', 's', 'v'), ('HSET', 'h', 'f', 'v'), ('RPUSH', 'l', 1, 2), ('ZADD', 'z', 1, 'm'),
                          ('JSON.SET', 'j', '$', '[1]'), ('BF.ADD', 'b', 'x')])
        cluster.wait_same_digest()
        c = reader(follower)
        true(b'flags=r ' in c('CLIENT', 'INFO'), 'the flag')
        for words in READS:
            true(runs_here(follower, c, *words), words)
            equal(c(*words), at_home(*words))
        true(runs_here(follower, Conn(port=ports[node]), 'GET', 's'), 'on sentinel-replica-port')
        true(not runs_here(follower, follower.conn(), 'GET', 's'), 'without READONLY')
        for words in ('TOUCH', 's'), ('XREAD', 'STREAMS', 'x', 0), ('PFCOUNT', 'p'), ('SET', 'other', 1):
            true(not runs_here(follower, c, *words), words)
        for before, after in ((('WATCH', 's'), ('UNWATCH',)), (('READWRITE',), ('READONLY',)),
                              (('RESET',), ('READONLY',)),
                              (('CLIENT', 'TRACKING', 'ON'), ('CLIENT', 'TRACKING', 'OFF')),
                              (('CONFIG', 'SET', 'cluster-replica-reads', 'no'), ('PING',))):
            wait_for(lambda: runs_here(follower, c, 'GET', 's'), True)
            c(*before)
            true(not runs_here(follower, c, 'GET', 's'), before)
            c(*after)
        fails(follower.conn().call('READONLY'), 'ERR', 'cluster support disabled')


@suite.test
def a_connection_reads_its_own_writes(t):
    with homed(t, 3, '--cluster-replica-reads', 'yes', '--cluster-replication-factor', 2) as cluster:
        c = reader(cluster.nodes[others(cluster, wait_home(cluster))[0]], 'h:n')
        for i in range(1, 600, 2):
            equal((c('INCR', 'h:n'), c('GET', 'h:n')), (i, b'%d' % i))
            equal([plain(r) for r in c.pipeline([('INCR', 'h:n'), ('GET', 'h:n')])], [i + 1, b'%d' % (i + 1)])
        c('SET', 'ordinary', 1)
        equal(c('MGET', 'h:n', 'h:none'), [b'600', None])
        for patterns in '', '*':
            change(cluster, 1, patterns)
            equal((c('GET', 'h:n'), c('GET', 'ordinary')), (b'600', b'1'))


@suite.test
def a_reply_waits_for_the_commit_of_its_keys_and_never_shows_an_undone_write(t):
    with Cluster(t, 5, CONSISTENT) as cluster:
        for is_undone in False, True:
            home = cluster.settle()
            node, *majority = others(cluster, home)
            follower = cluster.nodes[node]
            cluster.nodes[home].conn().pipeline([('SET', '{t}dirty', 'old'), ('SET', 'clean', 'old')])
            cluster.wait_same_digest()
            dirty, clean, writer = reader(follower, '{t}dirty'), reader(follower, 'clean'), cluster.nodes[home].conn()
            equal(dirty('GET', '{t}dirty'), b'old')
            digest, before = cluster.call(node, 'DEBUG', 'DIGEST'), calls(follower, 'GET')
            for a in home, node:
                for b in majority:
                    cluster.network.cut(a, b)
            writer.send([('SET', '{t}dirty', 'new')])
            wait_for(lambda: cluster.call(node, 'DEBUG', 'DIGEST'), lambda now: now != digest, 'it is applied')
            dirty.send([('GET', '{t}dirty')])
            wait_for(lambda: calls(follower, 'GET'), lambda now: now > before or has_reply(dirty))
            equal(clean('GET', 'clean'), b'old')
            true(not has_reply(dirty), 'the reply waits')
            if is_undone:
                wait_for(lambda: cluster.info(majority[0])['cluster_home'], lambda now: int(now) in majority)
            cluster.heal()
            try:
                shown = plain(dirty.read())
            except (ConnectionClosed, ConnectionResetError):
                shown = None
            value = insist(cluster.nodes[majority[0]], 'GET', '{t}dirty')
            if is_undone:
                equal((shown, value), (None, b'old'))
            elif cluster.settle() == home:      # on a busy machine, the cut may outlast the lease
                equal((shown or b'new', value), (b'new', b'new'))


@suite.test
def a_node_that_copies_or_is_cut_off_shows_nothing_of_its_own(t):
    with Cluster(t, 3, CONSISTENT) as cluster:
        home = cluster.settle()
        node = others(cluster, home)[0]
        follower = cluster.nodes[node]
        keys = ['k%d' % i for i in range(2000)]
        cluster.nodes[home].conn().pipeline([('SET', key, os.urandom(500)) for key in keys])
        follower.awaits_data = False
        cluster.network.rates[home, node] = 500000
        follower.restart(without_data=True)
        c = follower.conn()
        wait_for(lambda: c.call('READONLY'), OK)

        def read_all():
            kind, found = c.call('EXISTS', *keys[::20])
            true(kind == '-' or found == 100, 'an error or all keys, not %r' % found)
            return calls(follower, 'EXISTS')
        wait_for(read_all, bool, 'a read runs on the follower')
        cluster.network.isolate(node)
        cluster.network.close_cut_links()
        wait_for(lambda: c.call('EXISTS', 'k0')[1], lambda got: got != 1 and got.startswith(b'CLUSTERDOWN'))


def health(server):
    try:
        with urllib.request.urlopen('http://127.0.0.1:%d/health/home' % server.http_port, timeout=60) as reply:
            return reply.status, reply.read().strip()
    except urllib.error.HTTPError as error:
        return error.code, error.read().strip()


@suite.test
def the_health_route_follows_the_home(t):
    with Cluster(t, 3, QUICK, http=True) as cluster:
        def expect(home):
            wanted = {node: (200, b'OK') if home in (node, None) else (503, b'The home is node %d.' % home)
                      for node in cluster.nodes}
            wait_for(lambda: {node: health(server) for node, server in cluster.nodes.items()}, wanted)
        expect(None)
        change(cluster, 1, '*')
        home = cluster.settle()
        expect(home)
        cluster.lose(home)
        home = wait_home(cluster, but=home)
        expect(home)
        cluster.lose(others(cluster, home)[0])
        wait_for(lambda: health(cluster.nodes[home])[0], 503)


if __name__ == '__main__':
    suite.main()
