#!/usr/bin/python3
"""XGROUP SETID beside a member of the last release, and after its upgrade."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster  # noqa: E402
from harness import Suite, equal  # noqa: E402
from releases import LAST, released_server, replace  # noqa: E402

suite = Suite('group upgrade')


def read_new(cluster, node):
    reply = cluster.call(node, 'XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 's', '>')
    cluster.wait_equal()
    return [int(entry[0].split(b'-')[0]) for entry in reply[0][1]]


@suite.test
def pending_entries_are_replayed_by_both_releases(t):
    with Cluster(t, 2, QUICK, binary=released_server(LAST)) as cluster:
        replace(cluster.nodes[1], t.options.server)
        cluster.settle()
        cluster.call(1, 'XGROUP', 'CREATE', 's', 'g', 0, 'MKSTREAM')
        for n in range(1, 6):
            cluster.call(1, 'XADD', 's', '%d-0' % n, 'f', 'v')
        equal(read_new(cluster, 1), [1, 2, 3, 4, 5])
        cluster.call(1, 'XACK', 's', 'g', 1, 2)
        cluster.call(1, 'XGROUP', 'SETID', 's', 'g', 0)
        cluster.wait_equal()
        equal(cluster.call(2, 'XACK', 's', 'g', 5), 1)      # it must not make node 1 skip the first two
        cluster.wait_equal()
        equal(read_new(cluster, 1), [1, 2, 3, 4, 5])
        replace(cluster.nodes[2], t.options.server)
        cluster.settle()
        cluster.wait_equal()
        cluster.call(1, 'XGROUP', 'SETID', 's', 'g', 0)
        cluster.wait_equal()
        equal(read_new(cluster, 2), [1, 2, 3, 4, 5])


if __name__ == '__main__':
    suite.main()
