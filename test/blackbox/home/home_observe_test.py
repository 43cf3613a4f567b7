#!/usr/bin/python3
"""What operators see of the home: INFO, metrics, CLUSTER PLACEMENT and the readiness probe."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed, others, wait_home  # noqa: E402
from server import free_port  # noqa: E402
import web  # noqa: E402

suite = Suite('home-observe')


def add_with_http(cluster, node, *args):
    port = free_port()
    server = cluster.add(node, '--http-port', port, *args, settles=False)
    server.http_port = port
    return server


def metric(server, name):
    lines = web.ask(server, '/metrics').body.decode().splitlines()
    return next((float(line.split()[-1]) for line in lines if line.split('{')[0].split(' ')[0] == name), None)


def readiness(server):
    return web.ask(server, '/health/ready').body.strip()


@suite.test
def a_cluster_without_home_keys_has_no_home(t):
    with Cluster(t, 2, first=1) as cluster:
        server = add_with_http(cluster, 2)
        wait_until(lambda: readiness(server) == b'OK', 60, 'it is ready')
        equal([cluster.info(2)['cluster_home' + end] for end in ('', '_term', '_voters', '_changes')],
              ['0', '0', '', '0'])
        wait_until(lambda: metric(server, 'weft_cluster_home_missing') == 0, 60, 'no home is missing')


@suite.test
def a_change_of_home_is_shown(t):
    with homed(t, 3) as cluster:
        old = wait_home(cluster)
        node = others(cluster, old)[0]
        before = cluster.info(node)
        cluster.nodes.pop(old).kill()
        new = wait_home(cluster, but=old)
        for field in 'cluster_home_changes', 'cluster_home_term':
            wait_until(lambda: int(cluster.info(node)[field]) > int(before[field]), 60, field + ' rises')
        rows = [dict(zip(row[::2], row[1::2])) for row in cluster.nodes[node].conn()('CLUSTER', 'PLACEMENT')]
        equal([row[b'id'] for row in rows if row[b'home']], [new])


@suite.test
def a_restarted_member_is_ready_once_it_may_vote(t):
    with homed(t, 3) as cluster:
        cluster.nodes.pop(3).kill()
        cluster.nodes.pop(2).kill()
        server = add_with_http(cluster, 3, '--cluster-start-wait-ms', 600000)
        wait_until(lambda: readiness(server) == b'The node cannot vote for a home yet.', 60, 'it waits')
        wait_until(lambda: metric(server, 'weft_cluster_home_missing') == 1, 60, 'the home is missing')
        cluster.add(2, settles=False)
        wait_until(lambda: readiness(server) == b'OK', 60, 'it is ready')
        equal(cluster.info(3)['cluster_home_voter'], '1')
        cluster.settle()
        wait_until(lambda: metric(server, 'weft_cluster_home_missing') == 0, 60, 'the home is back')


@suite.test
def the_wait_for_a_vote_ends(t):
    with homed(t, 3) as cluster:
        cluster.nodes.pop(3).kill()
        cluster.nodes.pop(2).kill()
        server = add_with_http(cluster, 3)
        wait_until(lambda: readiness(server) == b'OK', 60, 'it is ready')
        true(cluster.info(3)['cluster_home'] == cluster.info(3)['cluster_home_voter'] == '0', 'without a home')


if __name__ == '__main__':
    suite.main()
