#!/usr/bin/python3
"""A member goes on while the writes of its files of state hang (src/cluster/state_write.h)."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster  # noqa: E402
from disk import Disk  # noqa: E402
from harness import Suite, equal, wait_until  # noqa: E402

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


if __name__ == '__main__':
    suite.main()
