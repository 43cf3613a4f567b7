#!/usr/bin/python3
"""Repairs, frames and copies of the home keys on slow lines, and across reconnects (src/cluster/repair/route.c)."""
import os
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, number  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from homes import homed, others, wait_home  # noqa: E402
from placement import key_on, local_keys, placed  # noqa: E402
from sites import named, split, write_noise  # noqa: E402

suite = Suite('slow transfers')
SMALL_BACKLOG = '--cluster-backlog-size', '1mb'
LOAD = 3000000


def transfer_with_resets(cluster, sources, target, is_done):
    """Heals the line at a low rate, and resets it after each third of the load."""
    def received():
        return cluster.network.bytes_to(target) - before
    before = cluster.network.bytes_to(target)
    cluster.network.rates = {(source, target): 1000000 for source in sources}
    for third in 1, 2:
        cluster.network.heal()
        wait_until(lambda: received() > third * LOAD / 3, 60, 'a third has crossed', 0.005)
        split(cluster, sources, (target,))
    cluster.network.heal()
    wait_until(is_done, 60, 'the transfer has ended')
    true(received() < 1.25 * LOAD, '%d bytes have crossed' % received())


def miss_and_catch_up(t, args, count):
    with Cluster(t, 2, [*QUICK, *args]) as cluster:
        split(cluster, (1,), (2,))
        write_noise(cluster, 1, 'key', count, LOAD // count)
        is_repair = SMALL_BACKLOG[0] in args
        wait_until(lambda: (number(cluster, 1, 'backlog_bytes') < LOAD) == is_repair, 60, 'the backlog')
        transfer_with_resets(cluster, (1,), 2, lambda: local_keys(cluster, 2) == count)
        cluster.wait_equal()


@suite.test
def a_large_frame_goes_on_after_a_reset(t):
    miss_and_catch_up(t, (), 1)


@suite.test
def the_repair_of_a_large_value_goes_on_after_a_reset(t):
    miss_and_catch_up(t, SMALL_BACKLOG, 1)


@suite.test
def a_causal_repair_goes_on_after_a_reset(t):
    miss_and_catch_up(t, (*SMALL_BACKLOG, '--consistency', 'causal'), 1000)


@suite.test
def a_copy_of_the_home_keys_goes_on_after_a_reset(t):
    with homed(t, 3, *SMALL_BACKLOG) as cluster:
        home = wait_home(cluster)
        near, far = others(cluster, home)
        cluster.nodes[far].kill()
        split(cluster, (home, near), (far,))
        write_noise(cluster, home, 'h:', 300, LOAD // 300)
        for _ in range(30):
            write_noise(cluster, home, 'h:', 100, LOAD // 300)
        cluster.nodes[far].launch()
        transfer_with_resets(cluster, (home, near), far, lambda: cluster.peer(home, far)['lag_ms'] == '0')
        cluster.settle()
        equal(number(cluster, far, 'home_copies_taken'), 1)
        equal(local_keys(cluster, far), 300)


@suite.test
def a_backup_goes_on_after_a_reset(t):
    with placed(t, 2, 1) as cluster:
        tag = '{%s}' % key_on(cluster, 2)
        write_noise(cluster, 2, tag, 1000, LOAD // 1000)
        path = os.path.join(cluster.nodes[1].dir, 'backup.rdb')
        cluster.network.rates = {(2, 1): 1000000}
        with subprocess.Popen(['redis-cli', '-p', str(cluster.nodes[1].port), '--rdb', path],
                              stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as backup:
            transfer_with_resets(cluster, (2,), 1, lambda: backup.poll() is not None)
        equal(backup.returncode, 0)
        equal(Cluster.of(t.start(['--import', path, '--save', ''])).contents(1), cluster.contents(2))


@suite.test
def a_repair_whose_source_has_restarted_begins_anew(t):
    with Cluster(t, 2, [*QUICK, *SMALL_BACKLOG, '--appendonly', 'yes', '--consistency', 'causal']) as cluster:
        split(cluster, (1,), (2,))
        write_noise(cluster, 1, 'key', 1000, LOAD // 1000)
        cluster.network.rates = {(1, 2): 1000000}
        cluster.network.heal()
        wait_until(lambda: cluster.network.bytes_to(2) > LOAD / 3, 60, 'a third has crossed', 0.005)
        cluster.nodes[1].restart()
        cluster.network.rates = {}
        equal(len(cluster.wait_equal()), 1000)


@suite.test
def a_neighbour_takes_over_the_repair_of_a_node_that_loses_its_link(t):
    with Cluster(t, 3, [*QUICK, *SMALL_BACKLOG], each=named('--cluster-site', 'abb')) as cluster:
        split(cluster, (1,), (2, 3))
        write_noise(cluster, 1, 'key', 1000, LOAD // 1000)
        cluster.network.rates = {(1, 2): 500000, (1, 3): 500000}
        cluster.network.heal()
        first, = wait_for(lambda: [node for node in (2, 3) if cluster.network.bytes[1, node] > LOAD / 3], bool,
                          'the node that repairs')
        # Its repair never times out, because the link is back for a moment again and again.
        while local_keys(cluster, 5 - first) < 1000:
            true(cluster.network.bytes[1, first] < LOAD * 2 / 3, 'the neighbour does not wait for it')
            cluster.network.rates = {(1, first): 100000}
            split(cluster, (1,), (first,))
            time.sleep(1.5)
            cluster.network.heal()
            time.sleep(0.5)
        cluster.network.rates = {}
        cluster.wait_equal()


@suite.test
def a_value_that_needs_half_a_minute_is_copied_once(t):
    size = 3200000
    with Cluster(t, 2, [*QUICK, '--cluster-backlog-size', '1mb'], first=1) as cluster:
        write_noise(cluster, 1, 'large', 1, size)
        wait_until(lambda: number(cluster, 1, 'backlog_bytes') < size, 60, 'only a repair can bring it')
        cluster.network.rates = {(1, 2): 100000}
        cluster.add(2, start=False).launch()
        wait_until(lambda: b'Serving as node 2' in cluster.nodes[2].log(), 120, 'it has the copy', 0.2)
        equal(cluster.call(2, 'STRLEN', 'large0'), size)
        true(cluster.network.bytes[1, 2] < 1.2 * size, 'the value has crossed once')


@suite.test
def a_stop_waits_for_a_peer_that_makes_progress(t):
    with Cluster(t, 2, [*QUICK, '--save', '', '--shutdown-timeout', 60]) as cluster:
        cluster.network.rates = {(1, 2): 500000}
        for part in range(50):
            write_noise(cluster, 1, '%d:' % part, 50)
            time.sleep(0.005)
        cluster.nodes.pop(1).stop()
        equal(local_keys(cluster, 2), 2500)


if __name__ == '__main__':
    suite.main()
