#!/usr/bin/python3
"""Heartbeats and forwarded commands pass the large values on a link (src/cluster/link/channels.h)."""
import contextlib
import os
import random
import select
import socket
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed, others, wait_home  # noqa: E402
from placement import key_on  # noqa: E402
from queries import OK  # noqa: E402
from relay import Network  # noqa: E402
from resp import encode, plain  # noqa: E402

suite = Suite('slow links')
LEASE_S = 2
LARGE = random.Random(1).randbytes(12 << 20)


class ShallowNetwork(Network):
    """Its relays queue little, so the bytes that wait for a slow link are still with their sender."""

    def _pass(self, client, server, *rest):
        for s in client, server:
            s.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
        super()._pass(client, server, *rest)


def slow_down(cluster, source, rate):
    cluster.network.rates = {(source, node): rate for node in others(cluster, source)}


def wait_passed(cluster, source, count):
    """Until so many more bytes have gone from this node to each other one."""
    ways = [(source, node) for node in others(cluster, source)]
    goals = {way: cluster.network.bytes[way] + count for way in ways}
    wait_until(lambda: all(cluster.network.bytes[way] > goals[way] for way in ways), 60, 'the value is on its way')


@suite.test
def the_home_keeps_its_lease_while_a_large_entry_is_on_its_way(t):
    with homed(t, 3, network=ShallowNetwork) as cluster:
        home = wait_home(cluster)
        changes = [cluster.info(node)['cluster_home_changes'] for node in cluster.nodes]
        slow_down(cluster, home, 1e6)
        with cluster.nodes[home].conn() as c:
            c.sock.sendall(encode(('SET', 'h:large', LARGE)))
            wait_passed(cluster, home, 1.5 * LEASE_S * 1e6)
            equal({int(cluster.info(node)['cluster_home']) for node in cluster.nodes}, {home})
            cluster.network.rates = {}
            equal(c.read(), OK)
        true(cluster.call(others(cluster, home)[0], 'GET', 'h:large') == LARGE, 'it comes back whole in a reply')
        equal([cluster.info(node)['cluster_home_changes'] for node in cluster.nodes], changes)


def forwarded_command_passes_large_frames(t, compression):
    args = ['--cluster-replication-factor', 2, '--cluster-start-wait-ms', 500, '--cluster-compression', compression]
    with Cluster(t, 3, args, network=ShallowNetwork) as cluster, cluster.nodes[1].conn() as c:
        cluster.settle(copies=2)
        large, far = {node: key_on(cluster, 1, node) for node in (2, 3)}, key_on(cluster, 2, 3)
        slow_down(cluster, 1, 3e5)      # the values would take 40 s
        for key in large.values():
            c('SET', key, LARGE)
        wait_passed(cluster, 1, 1e5)
        equal(c('INCR', far), 1)
        equal([cluster.call(node, 'EXISTS', key) for node, key in large.items()], [0, 0])
        cluster.network.rates = {}
        for node, key in large.items():
            wait_until(lambda: cluster.call(node, 'GET', key) == LARGE, 60, 'node %d has its value' % node)


@suite.test
def a_forwarded_command_passes_large_frames(t):
    forwarded_command_passes_large_frames(t, 'no')


@suite.test
def a_forwarded_command_passes_large_frames_on_compressed_links(t):
    forwarded_command_passes_large_frames(t, 'yes')


@suite.test
def forwarded_commands_pass_large_requests_and_replies(t):
    with Cluster(t, 3, ['--cluster-replication-factor', 1], network=ShallowNetwork) as cluster, \
            contextlib.ExitStack() as stack:
        cluster.settle(copies=1)
        small, *clients = (stack.enter_context(cluster.nodes[1].conn()) for _ in range(4))
        key = key_on(cluster, 2)
        counter = '{%s}n' % key
        for way, command, reply in ((1, 2), ('SET', key, LARGE), b'OK'), ((2, 1), ('GET', key), LARGE):
            cluster.network.rates = {way: 3e5}      # each value would take 40 s
            goal = cluster.network.bytes[way] + 3e5
            for c in clients:
                c.sock.sendall(encode(command))
            wait_until(lambda: cluster.network.bytes[way] > goal, 60, 'a value is on its way')
            equal([small('SET', counter, 1), small('INCR', counter)], [b'OK', 2])
            equal(select.select([c.sock for c in clients], [], [], 0)[0], [], 'no value has arrived')
            clients[0].send([('STRLEN', key)])
            cluster.network.rates = {}
            true(all(plain(c.read()) == reply for c in clients), 'the values arrive whole')
            equal(plain(clients[0].read()), len(LARGE), "a client's own commands keep their order")


@suite.test
def a_follower_that_cannot_apply_changes_still_grants_the_lease(t):
    with homed(t, 2, '--cluster-backlog-size', '4mb', '--busy-reply-threshold', 10) as cluster:
        home = wait_home(cluster)
        follower, = others(cluster, home)
        with cluster.nodes[home].conn() as c, cluster.nodes[follower].conn() as busy, \
                cluster.nodes[follower].conn() as other:
            busy.sock.sendall(encode(('EVAL', 'while true do end', 0)))
            wait_until(lambda: other.call('EXISTS', 'k')[0] == '-', 2, 'the script runs')
            for i in range(24):
                c('SET', 'k%d' % i, LARGE[:1 << 20])
                equal(c('INCR', 'h:n'), i + 1)
                time.sleep(1.25 * LEASE_S / 24)
            true(cluster.network.bytes[home, follower] < 12 << 20, 'the home holds its changes back')
            equal(other.call('SCRIPT', 'KILL'), OK)
            wait_until(lambda: c('WAIT', 1, 100) == 1, 60, 'the follower has caught up')
        equal(cluster.call(follower, 'EXISTS', *('k%d' % i for i in range(24))), 24)


if __name__ == '__main__':
    suite.main()
