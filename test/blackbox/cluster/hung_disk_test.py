#!/usr/bin/python3
"""A member goes on while the writes of its files hang (src/cluster/state_write.h, src/io/spill.h)."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster  # noqa: E402
from disk import Disk, scratch_files  # noqa: E402
from harness import Suite, equal, wait_until  # noqa: E402
from homes import others, wait_home  # noqa: E402
from loads import rests_in  # noqa: E402

suite = Suite('hung-disk')


@suite.test
def a_member_takes_writes_and_settings_and_stores_them_later(t):
    disk = Disk('preload')

    def prepare(node, server):
        server.env = disk.env if node == 1 else {}

    def each(node):
        return ['--dir', disk.path, *disk.args] if node == 1 else []

    def has_user():
        return b'latecomer' in cluster.call(1, 'ACL', 'USERS')
    args = [*QUICK, '--appendonly', 'yes', '--appendfsync', 'no', '--cluster-shared-settings', 'yes']
    with Cluster(t, 3, args, each=each, prepare=prepare) as cluster:
        cluster.settle()
        with disk.stalled():
            cluster.call(2, 'ACL', 'SETUSER', 'latecomer', 'on', '>secret')
            wait_until(has_user, 60, 'node 1 has the user')
            cluster.nodes[3].restart()    # the member table changes
            for step in range(20):
                cluster.call(3, 'SET', 'step', step)
                wait_until(lambda: cluster.call(1, 'GET', 'step') == b'%d' % step, 60, 'node 1 has the write')
            equal(disk.holds(b'latecomer', synced=True), False)
        wait_until(lambda: disk.holds(b'latecomer', synced=True), 60, 'the user is stored')


def check_answers_while_it_stages(disk, server, begin):
    with disk.stalled():
        begin()
        wait_until(lambda: scratch_files(server), 60, 'it writes a temporary file')
        for _ in range(200):
            with server.conn() as c:
                equal(c('PING'), b'PONG')


def fill(c, prefix):
    for i in range(24):
        c('SET', '%s%d' % (prefix, i), os.urandom(1 << 20))


@suite.test
def a_member_answers_while_it_stages_a_repair_or_a_copy_of_the_home_keys(t):
    for prefix in '{one}', 'h:':
        disk = Disk('preload')

        def prepare(node, server):
            server.env = disk.env if node == 3 else {}

        def each(node):
            return ['--dir', disk.path, *disk.args, '--shards', 1, '--replica-priority', 0] if node == 3 else []
        args = [*QUICK, '--save', '3600 1', '--cluster-backlog-size', '4mb', '--cluster-home-keys', 'h:*']
        with Cluster(t, 3, args, each=each, prepare=prepare) as cluster:
            cluster.settle()
            wait_until(lambda: wait_home(cluster) != 3, 60, 'another node is the home')
            home = wait_home(cluster)
            cluster.call(home, 'SET', 'h:old', 1)
            cluster.wait_same_digest()
            cluster.network.isolate(3)
            cluster.network.close_cut_links()
            fill(cluster.nodes[home].conn(), prefix)

            def begin():
                cluster.network.heal()
                wait_until(lambda: scratch_files(cluster.nodes[3]), 60, 'it writes a temporary file')
                cluster.call(3, 'SET', 'meanwhile', 1)
                for node in others(cluster, 3):
                    wait_until(lambda: cluster.call(node, 'GET', 'meanwhile'), 60, 'its write has arrived')
            check_answers_while_it_stages(disk, cluster.nodes[3], begin)
            cluster.wait_same_digest()


@suite.test
def a_node_answers_while_it_stages_a_load(t):
    disk, source = Disk('preload'), t.start(['--repl-diskless-sync-delay', 0])
    fill(source.conn(), 'key')
    server = t.start(['--dir', disk.path, *disk.args, '--shards', 1, '--save', ''], env=disk.env)
    c = server.conn()
    check_answers_while_it_stages(disk, server, lambda: c('LOAD', 'STAGE', 'PRIMARY', '127.0.0.1', source.port))
    rests_in(c, 'staged')


if __name__ == '__main__':
    suite.main()
