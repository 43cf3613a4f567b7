#!/usr/bin/python3
"""Forwarded commands whose partition moves while they wait, or while they are on their way."""
import collections
import os
import re
import select
import struct
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster, number  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from placement import holders, key_on, placed  # noqa: E402
from queries import OK, fails  # noqa: E402
from relay import Network, message  # noqa: E402

suite = Suite('forwarding during moves')

HEAD_BYTES, LINK_REQUESTS = 13, 50  # src/cluster/link/message.h
KIND_AT, HOPS_AT, REQUEST_RUN = 2, 5, 0  # in a batch whose first client has a small ID: src/cluster/forward/internal.h
HOPS_MAX = 8


def without_time(batch):
    """Removes the RECORD_TIME that follows its lane."""
    return batch[:1] + re.fullmatch(rb'.[\x80-\xff]*[\x00-\x7f]\xfe(.*)', batch, re.S)[1]


class HoldingNetwork(Network):
    """Once `holds` is set, it holds back the commands that node 1 forwards, and notes the hops of node 2's."""

    def __init__(self, links):
        super().__init__(links)
        self.holds = False
        self.held, self.hops = collections.deque(), []
        self._released = collections.deque()
        self._rests = collections.defaultdict(bytes)

    def release(self, hops):
        """The oldest arrives, as if it had passed so many nodes."""
        body = self.held.popleft()
        self._released.append(message(LINK_REQUESTS, body[:HOPS_AT] + bytes([hops]) + body[HOPS_AT + 1:]))

    def _whole_messages(self, way):
        while way.waiting:
            self._rests[way] += way.waiting.popleft()[1]
        while len(self._rests[way]) >= HEAD_BYTES:
            rest = self._rests[way]
            size, kind = struct.unpack_from('<IB', rest)
            if len(rest) < HEAD_BYTES + size:
                return
            self._rests[way] = rest[HEAD_BYTES + size:]
            yield kind, rest[:HEAD_BYTES], rest[HEAD_BYTES:HEAD_BYTES + size]

    def _send_due(self, way):
        for kind, head, body in self._whole_messages(way):
            is_command = self.holds and kind == LINK_REQUESTS and without_time(body)[KIND_AT] == REQUEST_RUN
            if is_command and way.name == (1, 2):
                self.held.append(without_time(body))
                continue
            if is_command:
                self.hops.append(without_time(body)[HOPS_AT])
            way.target.sendall(head + body)
        while way.name == (1, 2) and self._released:
            way.target.sendall(self._released.popleft())
        return 0.05


@suite.test
def a_command_follows_its_partition_for_a_limited_number_of_hops(t):
    args = ['--cluster-replication-factor', 1, '--cluster-compression', 'no', '--cluster-start-wait-ms', 500]
    with Cluster(t, 2, args, network=HoldingNetwork) as cluster:
        cluster.settle(copies=1)
        network, key = cluster.network, key_on(cluster, 2)
        network.holds = True
        clients = [cluster.nodes[1].conn() for _ in range(3)]
        for count, c in enumerate(clients, 1):
            c.send([('INCR', key)])
            wait_until(lambda count=count: len(network.held) == count, 30, 'the command is on its way')
        equal([body[HOPS_AT] for body in network.held], [1, 1, 1])
        cluster.call(2, 'CLUSTER', 'DRAIN')
        wait_until(lambda: number(cluster, 2, 'partitions_held') == 0, 30, 'node 2 is drained')

        network.release(hops=1)
        equal(clients[0].read(), (':', 1))
        network.release(hops=HOPS_MAX - 1)
        equal(clients[1].read(), (':', 2))
        network.release(hops=HOPS_MAX)
        fails(clients[2].read(), 'CLUSTERDOWN', 'disagree on who holds the keys')
        equal(network.hops, [2, HOPS_MAX])
        equal(cluster.call(1, 'GET', key), b'2')


@suite.test
def a_blocked_command_keeps_its_timeout(t):
    """Its partition moves back and forth until the reply comes, so a timeout that began anew would never end."""
    timeout_s = 3

    def move_and_look():
        source = min(holders(cluster, key))
        cluster.call(3 - source, 'CLUSTER', 'DRAIN', 'CANCEL')
        with cluster.nodes[source].conn() as admin:
            wait_until(lambda: admin.call('CLUSTER', 'DRAIN') == OK, 30, 'node %d drains' % source)
        wait_until(lambda: holders(cluster, key) == {3 - source}, 30, 'the key has moved', 0.05)
        return select.select([c.sock], [], [], 0)[0]

    with placed(t, 2, 1) as cluster:
        key = key_on(cluster, 2)
        c = cluster.nodes[1].conn()
        began = time.monotonic()
        c.send([('BLPOP', key, timeout_s)])
        wait_until(move_and_look, 60, 'the command times out')
        equal(c.read(), ('*', None))
        true(time.monotonic() - began > timeout_s - 0.1, 'a move does not end the wait')


if __name__ == '__main__':
    suite.main()
