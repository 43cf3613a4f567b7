#!/usr/bin/python3
"""The commands of Redis 8.10, 8.12 and Valkey 9.2 on members, on home keys and through forwarding; SHUTDOWN SAFE."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, wait_until  # noqa: E402
from homes import homed, others, wait_home, wait_said  # noqa: E402
from newest import check_blocking, check_dialogues, talk  # noqa: E402
from placement import key_on, placed  # noqa: E402
from resp import ConnectionClosed  # noqa: E402
from server import PATIENCE_S  # noqa: E402

suite = Suite('newest-cluster')


def refuses_to_stop(server, reason):
    talk(server.conn(), 'SHUTDOWN SAFE => -ERR Errors trying to SHUTDOWN')
    wait_said(server, reason)


def stops(server, *options):
    """It may refuse until it has heard what its peers hold."""
    def is_closed():
        try:
            return not c.call('SHUTDOWN', 'SAFE', *options)
        except (ConnectionError, ConnectionClosed):
            return True
    c = server.conn()
    wait_until(is_closed, 60, 'it agrees to stop')
    equal(server.process.wait(PATIENCE_S), 0)
    server.kill()


@suite.test
def members_converge(t):
    with Cluster(t, 2) as cluster:
        check_dialogues(cluster.nodes[1])
        check_blocking(cluster.nodes[1], cluster.nodes[2])
        one, two = (node.conn() for node in cluster.nodes.values())
        talk(one, 'RPUSH jobs a b c; ZADD ranks 1 a 2 b 3 c; HSET user old 1')
        cluster.wait_equal()
        cluster.network.isolate(2)
        talk(one, 'LMOVEM jobs mine LEFT LEFT COUNT 2 BULK; ZMOVE ranks best MIN\n'
             'HIMPORT PREPARE u f; HIMPORT SET user u 2')
        talk(two, 'RPUSH jobs d; ZMOVE ranks best MAX; HSET user new 3')
        cluster.network.heal()
        cluster.wait_equal()
        talk(two, 'LRANGE jobs 0 -1 => [c d]\nZRANGE best 0 -1 => [a c]\nHMGET user old f new => [null 2 3]')
        stops(cluster.nodes[2])


@suite.test
def home_keys(t):
    with homed(t, 3) as cluster:
        home = wait_home(cluster)
        first, second = others(cluster, home)
        for node in home, first:
            check_dialogues(cluster.nodes[node], 'h:%d' % node)
            check_blocking(cluster.nodes[node], cluster.nodes[second], 'h:%d' % node)
        talk(cluster.nodes[first].conn(), """
            SET h:lock mine; MULTI; INCR ordinary; EXEC IFEQ h:lock mine => [1]
            MULTI; INCR ordinary; EXEC NX h:lock => nil
            RPUSH h:jobs a b; LMOVEM h:jobs jobs LEFT LEFT COUNT 2 OBO => [b a]
            ZADD ranks 1 a; ZMOVE ranks h:ranks MIN => [[a 1]]
            ZMOVEMEMBER h:ranks ranks MEMBERS 1 a => [[a 1]]""")
        cluster.wait_equal()


@suite.test
def a_voter_stays_for_the_majority(t):
    with homed(t, 2) as cluster:
        def names_voters():
            talk(c, 'SHUTDOWN SAFE => -ERR Errors trying to SHUTDOWN')
            return b'no majority' in cluster.nodes[1].log()
        c = cluster.nodes[1].conn()
        wait_until(names_voters, 60, 'it gives its reason')
    with homed(t, 3) as cluster:
        stops(cluster.nodes[wait_home(cluster)])


@suite.test
def a_replication_factor(t):
    with placed(t, 2, 1) as cluster:
        near, far = key_on(cluster, 1), key_on(cluster, 2)
        check_dialogues(cluster.nodes[1], far)
        check_blocking(cluster.nodes[1], cluster.nodes[2], far)
        talk(cluster.nodes[1].conn(), f"""
            MULTI; SET {near} 1; EXEC NX {far} => -CROSSSLOT
            LMOVEM {near} {far} LEFT LEFT => -CROSSSLOT
            EXISTS {near} => 0""")
        refuses_to_stop(cluster.nodes[1], b'no other holder')
        stops(cluster.nodes[1], 'FORCE')


@suite.test
def a_condition_redirects_a_cluster_client(t):
    with placed(t, 2, 1, '--cluster-enabled', 'yes') as cluster:
        talk(cluster.nodes[1].conn(), 'MULTI; EXEC NX @ => -MOVED', key_on(cluster, 2))


@suite.test
def a_single_node_is_safe_to_stop(t):
    server = t.start()
    talk(server.conn(), 'SHUTDOWN ABORT SAFE => -ERR syntax error')
    stops(server)


if __name__ == '__main__':
    suite.main()
