#!/usr/bin/python3
"""A repair of one large partition, which is joined in slices (src/cluster/repair/shard/receiver.c)."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402

suite = Suite('cluster_large_join')

KEYS = 40000
SAMPLE = ['{tag}%d' % i for i in range(1, KEYS, 400)]


@suite.test
def clients_and_the_wal_get_a_partition_whole(t):
    with Cluster(t, 2, ['--appendonly', 'yes', '--cluster-backlog-size', '1mb', '--cluster-start-wait-ms', 100]) as c:
        one, two = c.nodes[1].conn(), c.nodes[2].conn()
        c.network.damage = 1
        wait_until(lambda: c.peer(1, 2)['link'] != 'up', 60, 'the link is down')
        one('EVAL', "for i = 1, %d do redis.call('SET', '{tag}' .. i, string.rep('x', 40)) end" % KEYS, 0)
        wait_until(lambda: int(c.info(1)['cluster_backlog_bytes']) < 1 << 20, 60, 'the backlog has dropped it')
        c.network.damage = 0

        def has_arrived():
            found = two('EXISTS', *SAMPLE)
            true(found in (0, len(SAMPLE)), 'a client has seen %d keys of a half-joined partition' % found)
            return found
        wait_until(has_arrived, 60, 'the repair', 0.001)
        wait_until(lambda: c.info(2)['cluster_repaired_keys'] == str(KEYS), 60, 'all slices are counted')
        c.nodes[1].kill()
        c.nodes[2].restart()
        wait_until(lambda: c.nodes[2].conn().call('DBSIZE')[0] == ':', 60, 'it serves alone')
        equal(c.nodes[2].conn()('DBSIZE'), KEYS)


if __name__ == '__main__':
    suite.main()
