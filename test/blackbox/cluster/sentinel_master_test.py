#!/usr/bin/python3
"""Which master a node names while it knows of no home, and what it announces afterwards."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, wait_until  # noqa: E402
from homes import ALWAYS, homed, others, wait_home  # noqa: E402
from queries import info, pairs, wait_info  # noqa: E402
import resp  # noqa: E402
import server as servers  # noqa: E402

ADDRESS = ('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')
MASTER = ('SENTINEL', 'MASTER', 'mymaster')
DOWN = b's_down,master,disconnected'

suite = Suite('sentinel master')


class Ports(dict):
    """For Cluster's `each`: the Sentinel port of each node, which the replica port follows."""

    def __call__(self, node):
        port = self[node] = servers.free_port(2)
        return '--sentinel-port', port, '--sentinel-replica-port', port + 1


def address(server):
    return [b'127.0.0.1', b'%d' % server.port]


def next_master(listener):
    return resp.plain(listener.read())[2].split()[3:]


@suite.test
def a_node_that_is_cut_off_names_the_last_master(t):
    """Lettuce asks only the first Sentinel that it reaches. redis-py goes on to the next because of the flags."""
    ports = Ports()
    with homed(t, 3, keys='*', each=ports) as cluster:
        home = cluster.settle()
        node, third = others(cluster, home)
        port = cluster.nodes[home].port
        sentinel, replica = resp.Conn(ports[node]), resp.Conn(ports[node] + 1)
        wait_until(lambda: sentinel(*ADDRESS) == address(cluster.nodes[home]), 60, 'it names the home')
        epoch = pairs(sentinel(*MASTER))[b'config-epoch']
        for peer, quorum in (home, b'OK'), (third, b'NOQUORUM'):
            cluster.network.cut(node, peer)
            cluster.network.close_cut_links()
            wait_until(lambda: cluster.peer(node, peer)['link'] != 'up', 60, 'the link is down')
            wait_info(cluster.nodes[node], cluster_home=0)
            wait_until(lambda: sentinel.call('SENTINEL', 'CKQUORUM', 'mymaster')[1].startswith(quorum), 60, 'it knows')
            for c in sentinel, cluster.nodes[node].conn():
                equal(c(*ADDRESS), address(cluster.nodes[home]))
                for row in map(pairs, [c(*MASTER), *c('SENTINEL', 'MASTERS')]):
                    equal((int(row[b'port']), row[b'flags'], row[b'config-epoch']), (port, DOWN, epoch))
                equal([int(pairs(row)[b'master-port']) for row in c('SENTINEL', 'REPLICAS', 'mymaster')], [port] * 2)
            equal(info(sentinel)['master0'].split(',')[1:3], ['status=sdown', 'address=127.0.0.1:%d' % port])
            equal((replica('ROLE')[2:4], info(replica)['master_port']), ([port, b'connect'], str(port)))


@suite.test
def no_node_sends_clients_to_a_master_in_its_own_minority(t):
    """Sidekiq and Jedis take the first address that they get, and ask the next Sentinel only after a null."""
    ports = Ports()
    with homed(t, 5, keys='*', each=ports) as cluster:
        old = cluster.settle()
        beside, *majority = others(cluster, old)
        sentinels = [resp.Conn(ports[node]) for node in (old, beside)]
        for node in old, beside:
            for other in majority:
                cluster.network.cut(node, other)
        cluster.network.close_cut_links()
        wait_home(cluster, majority, but=old)
        for c in sentinels:
            wait_until(lambda: c(*ADDRESS) is None, 60, 'it names no master')
            equal(pairs(c(*MASTER))[b'flags'], DOWN)
            c('SUBSCRIBE', '+switch-master')
        cluster.network.heal()
        for c in sentinels:
            wait_until(lambda: next_master(c) == address(cluster.nodes[wait_home(cluster)]), 60, 'it is announced')


@suite.test
def the_first_master_after_a_full_restart_is_announced(t):
    """Jedis asks once on each connection, ignores a null, and then only listens. Older versions do not ask."""
    ports = Ports()
    with homed(t, 3, *ALWAYS, keys='*', each=ports) as cluster:
        for asks in True, False:
            first, second = others(cluster, cluster.settle())
            for server in cluster.nodes.values():
                server.kill()
            cluster.nodes[first].start()
            listener = resp.Conn(cluster.nodes[first].port if asks else ports[first])
            if asks:
                equal(listener(*ADDRESS), None)
            listener('SUBSCRIBE', '+switch-master')
            cluster.nodes[second].start()
            wait_until(lambda: next_master(listener) == address(cluster.nodes[wait_home(cluster)]), 60, 'it is named')
            for server in cluster.nodes.values():
                if not server.alive():
                    server.start()


if __name__ == '__main__':
    suite.main()
