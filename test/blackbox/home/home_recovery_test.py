#!/usr/bin/python3
"""What home keys survive: restarts, old disks, homes that cannot serve, and nodes that know nothing."""
import concurrent.futures
import contextlib
import os
import resource
import shutil
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster, QUICK, end, found_alone, number, start_member  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from homes import ALWAYS, change, homed, insist, others, start_again, wait_home, wait_said  # noqa: E402
from queries import fails  # noqa: E402
import resp  # noqa: E402

suite = Suite('recovery of home keys')

EVERYSEC = ('--appendonly', 'yes')
DISKLESS = ('--save', '')


def count_until_killed(server):
    """Returns the last value that was acknowledged."""
    last = 0
    with contextlib.suppress(OSError, resp.ConnectionClosed), server.conn() as c:
        while True:
            last = max([last] + [n for kind, n in c.pipeline([('INCR', 'h:n')] * 20) if kind == ':'])
    return last


def total(cluster, field):
    return sum(number(cluster, node, 'home_' + field) for node, s in cluster.nodes.items() if s.alive())


@suite.test
def after_a_crash_of_all_any_majority_has_each_write(t):
    with homed(t, 3, *ALWAYS) as cluster:
        for dead in cluster.nodes:
            home = cluster.nodes[cluster.settle()]
            before = int(insist(home, 'INCR', 'h:n'))
            with concurrent.futures.ThreadPoolExecutor() as pool:
                counter = pool.submit(count_until_killed, home)
                wait_until(lambda: int(insist(home, 'GET', 'h:n')) > before + 200, 60, 'it counts')
                for s in cluster.nodes.values():
                    s.kill()
            majority = [s for node, s in cluster.nodes.items() if node != dead]
            start_again(*majority)
            true(int(insist(majority[0], 'GET', 'h:n')) >= counter.result() > before, 'no increment is lost')
            start_again(cluster.nodes[dead])
            insist(cluster.nodes[dead], 'SET', 'h:back', dead)
            cluster.wait_equal()
            equal((total(cluster, 'copies_taken'), total(cluster, 'losses')), (0, 0))


@suite.test
def members_that_have_stopped_in_turn_need_no_copy(t):
    with homed(t, 3) as cluster:
        first, second, last = cluster.nodes.values()
        end(first, in_order=True)
        insist(last, 'SET', 'h:k', 'without the first')
        end(second, in_order=True)
        end(last, in_order=True)
        start_again(first, last)
        equal(insist(first, 'GET', 'h:k'), b'without the first')
        equal((total(cluster, 'copies_taken'), total(cluster, 'losses')), (0, 0))


@suite.test
def the_last_follower_may_stop_or_crash(t):
    with homed(t, 3) as cluster:
        home = wait_home(cluster)
        dead, other = (cluster.nodes[node] for node in others(cluster, home))
        dead.kill()
        for in_order in False, True:
            insist(cluster.nodes[home], 'RPUSH', 'h:list', str(in_order))
            end(other, in_order)
            wait_until(lambda: cluster.info(home)['cluster_home'] == '0', 60, 'the lease has ended')
            start_again(other)
            equal(insist(other, 'LINDEX', 'h:list', -1), b'%r' % in_order)
            wait_until(lambda: other.info()['cluster_home_voter'] == '1', 60, 'it votes')
        equal(total(cluster, 'losses'), 0)


@suite.test
def going_on_after_the_crash_of_a_majority_is_reported(t):
    with homed(t, 3, *EVERYSEC) as cluster:
        c = cluster.nodes[wait_home(cluster)].conn()
        c('SET', 'h:k', 'synced')
        c('WAITAOF', 1, 2, 0)
        for s in cluster.nodes.values():
            s.kill()
        start_again(*cluster.nodes.values())
        home = cluster.nodes[cluster.settle()]
        equal(insist(home, 'GET', 'h:k'), b'synced')
        equal((total(cluster, 'copies_taken'), total(cluster, 'losses')), (0, 1))
        wait_said(home, b'acknowledged writes to home keys may be lost')
        wait_until(lambda: 'home-loss' in repr(home.conn()('DOCTOR', 'FINDINGS')), 60, 'DOCTOR says so')


@suite.test
def an_old_copy_of_a_disk_does_not_vote(t):
    with homed(t, 3, *ALWAYS) as cluster:
        home = wait_home(cluster)
        restored, behind = others(cluster, home)
        s, backup = cluster.nodes[restored], t.start(start=False)
        s.copy_data(backup.dir, without=('pid',))
        insist(s, 'SET', 'h:k', 'old')
        s.restart()
        insist(s, 'SET', 'h:k', 'old')

        def has_handed_over():
            """Just after a member's restart, the home may win the next term itself."""
            if cluster.settle() != home:
                return True
            cluster.nodes[home].conn().call('SENTINEL', 'FAILOVER', 'mymaster')
        wait_until(has_handed_over, 60, 'all have followed another home', 3)
        cluster.network.isolate(behind)
        equal(insist(s, 'SET', 'h:k', 'new'), b'OK')
        for node in home, restored:
            cluster.nodes[node].kill()
        shutil.rmtree(s.dir + '/weft-data')
        shutil.move(backup.dir + '/weft-data', s.dir)
        cluster.network.close_cut_links()
        cluster.network.heal()
        start_again(s)
        wait_said(s, b'data directory is an old copy')
        fails(s.conn().call('GET', 'h:k'), 'CLUSTERDOWN')
        start_again(cluster.nodes[home])
        equal(insist(s, 'GET', 'h:k'), b'new')


def replace_home(cluster, harm):
    home = cluster.settle()
    rest = others(cluster, home)
    insist(cluster.nodes[home], 'SET', 'h:k', home)
    harm(cluster.nodes[home])
    wait_home(cluster, rest, but=home)
    equal(insist(cluster.nodes[rest[0]], 'SET', 'h:k', 'later', 'GET'), b'%d' % home)
    return cluster.nodes[home]


@suite.test
def a_home_that_cannot_serve_is_replaced(t):
    def fill_disk(s):
        resource.prlimit(s.pid, resource.RLIMIT_FSIZE, (1, resource.RLIM_INFINITY))
        s.conn().send([('SET', 'h:fails', 1)])

    with homed(t, 3, *EVERYSEC, '--busy-reply-threshold', 100, '--cluster-busy-limit-ms', 2500) as cluster:
        s = replace_home(cluster, fill_disk)
        wait_until(lambda: s.conn().call('SET', 'plain', 1)[0] == '+', 10, 'it forwards other writes')
        equal(insist(s, 'SET', 'h:k', 'through it'), b'OK')
        resource.prlimit(s.pid, resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY,) * 2)
        wait_until(lambda: s.info('cluster')['cluster_condition'] == '0', 60, 'its WAL works again')
        waiting = []

        def send(s, *words):
            waiting.append(s.conn())
            waiting[-1].send([words])
        s = replace_home(cluster, lambda s: send(s, 'EVAL', 'while true do end', 1, 'h:k'))
        s.conn()('SCRIPT', 'KILL')
        equal(insist(s, 'GET', 'h:k'), b'later')
        replace_home(cluster, lambda s: send(s, 'DEBUG', 'SLEEP', 600)).kill()


def restart_cut_off(cluster, node):
    cluster.nodes[node].kill()
    cluster.network.isolate(node)
    cluster.network.close_cut_links()
    start_again(cluster.nodes[node])
    return cluster.nodes[node]


@suite.test
def a_node_without_persistence_remembers_the_patterns(t):
    with Cluster(t, 3, [*QUICK, *DISKLESS]) as cluster:
        change(cluster, 1, 'h:*')
        cluster.settle()
        equal(insist(cluster.nodes[3], 'SET', 'h:lock', 'first', 'NX'), b'OK')
        cluster.nodes[3].awaits_data = False
        s = restart_cut_off(cluster, 3)
        fails(s.conn().call('SET', 'h:lock', 'second', 'NX'), 'LOADING')
        s.kill()
        fails(found_alone(s).conn().call('SET', 'h:lock', 'second', 'NX'), 'CLUSTERDOWN')


@suite.test
def the_only_seed_is_warned_and_founds_no_second_group(t):
    with homed(t, 3, *DISKLESS, first=1) as cluster:
        for node in 2, 3:
            cluster.add(node)
        wait_said(cluster.nodes[1], b'Add another member to cluster-seeds')
        true(b'Add another member' not in cluster.nodes[2].log(), 'only the seed is warned')
        equal(insist(cluster.nodes[2], 'SET', 'h:lock', 'first', 'NX'), b'OK')
        s = restart_cut_off(cluster, 1)
        fails(s.conn().call('SET', 'h:lock', 'second', 'NX'), 'CLUSTERDOWN')
        wait_said(s, b'has not met the members that had them')
        cluster.network.heal()
        wait_for(lambda: s.info()['cluster_id'], cluster.info(2)['cluster_id'])
        cluster.settle(up_to='ready')
        equal(insist(s, 'GET', 'h:lock'), b'first')


@suite.test
def a_node_that_can_store_nothing_says_what_it_needs(t):
    first = start_member(t, 1, *QUICK, *DISKLESS)
    second = start_member(t, 2, *QUICK, *DISKLESS, seeds=[first.cluster_port], start=False)
    os.symlink('/nonexistent/directory', second.dir + '/weft-data')
    cluster = Cluster.of(first, second.start())
    cluster.settle()
    change(cluster, 1, 'h:*')
    cluster.settle()
    wait_said(second, b'put cluster-home-keys into its configuration')
    equal(insist(second, 'INCR', 'h:n'), 1)


@suite.test
def a_damaged_file_costs_only_the_vote(t):
    with homed(t, 3) as cluster:
        s = cluster.nodes[others(cluster, wait_home(cluster))[0]]
        insist(s, 'SET', 'h:k', 1)
        end(s, in_order=True)
        os.truncate(s.dir + '/weft-data/home', 30)
        start_again(s)
        wait_said(s, b'weft-data/home: it is damaged')
        cluster.settle()
        equal(insist(s, 'GET', 'h:k'), b'1')


if __name__ == '__main__':
    suite.main()
