#!/usr/bin/python3
"""All nodes of a cluster end, and start from their logs: the right one begins anew, and nothing counts twice.

    WEFT_RESTARTS=200 WEFT_RESTART_SEED=7 test/blackbox/restart_test.py"""
import os
import random
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
from cluster import Cluster, at_once  # noqa: E402
from harness import Suite, equal, wait_until  # noqa: E402
import server as servers  # noqa: E402

DURABLE = ['--appendonly', 'yes', '--appendfsync', 'always', '--cluster-backlog-size', '4mb']

suite = Suite('restart')


def run(cluster, node, *lines):
    with cluster.nodes[node].conn() as c:
        return [c(*line.split()) for line in lines]


def end(server, in_order):
    if in_order and server.process:
        server.process.terminate()
        server.process.wait()
    server.kill()


def restart_all(cluster, in_order=False):
    for server in cluster.nodes.values():
        end(server, in_order)
    cluster.network.heal()
    at_once(lambda server: server.start(), cluster.nodes.values())
    cluster.wait_joined()


def settle_and_save(cluster, *nodes):
    for node in nodes:
        wait_until(lambda: cluster.info(node)['cluster_unsettled_keys'] == '0', 30, 'all is settled')
        run(cluster, node, 'SAVE')


@suite.test
def counters_are_exact_whoever_restarts(t):
    rng, count = random.Random(int(os.environ.get('WEFT_RESTART_SEED', '1'))), 0
    with Cluster(t, 3, DURABLE) as cluster:
        for _ in range(int(os.environ.get('WEFT_RESTARTS', '8'))):
            away, how = rng.randrange(1, 4), rng.choice(['cut', 'killed', 'stopped'])
            if how == 'cut':
                cluster.network.isolate(away)
            else:
                end(cluster.nodes[away], how == 'stopped')
            for node in rng.sample([n for n in cluster.nodes if n != away or how == 'cut'], 2):
                run(cluster, node, 'INCR n', 'HINCRBY h f 1', 'RPUSH l %d' % count, *['SAVE'] * (rng.random() < 0.2))
                count += 1
            if how != 'cut' and rng.random() < 0.7:
                cluster.nodes[away].start()
            restart_all(cluster, how != 'cut' and rng.random() < 0.5)
            wait_until(lambda: int(cluster.wait_equal().get(b'n', (0, 0))[1]) >= count, 10, 'all has returned')
            time.sleep(0.2)
            got = cluster.wait_equal()
            equal((int(got[b'n'][1]), int(got[b'h'][1][0][1]), sorted(map(int, got[b'l'][1]))),
                  (count, count, list(range(count))))


@suite.test
def half_a_copy_does_not_begin_the_cluster(t):
    with Cluster(t, 3, DURABLE) as cluster:
        last = cluster.nodes[3]

        def start():
            try:
                last.start()
            except servers.ServerFailed:
                pass    # it is killed before it serves
        end(last, True)
        run(cluster, 1, 'MSET ' + ' '.join('k%d v' % i for i in range(2000)))
        settle_and_save(cluster, 1, 2)
        cluster.network.delay_s = 0.1
        starts = threading.Thread(target=start)
        starts.start()
        time.sleep(2.5)
        last.process.kill()
        starts.join()
        cluster.network.delay_s = 0
        restart_all(cluster)
        equal(len(cluster.wait_equal()), 2000)


@suite.test
def who_was_forgotten_does_not_begin_the_cluster(t):
    with Cluster(t, 3, DURABLE) as cluster:
        run(cluster, 1, 'SET deleted 1')
        settle_and_save(cluster, 1, 2, 3)
        cluster.network.isolate(3)
        run(cluster, 1, 'CLUSTER FORGET 3', 'CLUSTER FORGET 3')     # the second time it is lost, or about to be
        wait_until(lambda: all(cluster.peer(3, n)['link'] != 'up' for n in (1, 2)), 30, 'it sees that it is alone')
        time.sleep(1)
        run(cluster, 1, 'SET theirs 1', 'DEL deleted')
        settle_and_save(cluster, 1, 2)
        run(cluster, 3, 'SET own 1', 'SAVE')
        restart_all(cluster)
        wait_until(lambda: sorted(cluster.wait_equal()) == [b'own', b'theirs'], 10, 'both sides have all')


if __name__ == '__main__':
    suite.main()
