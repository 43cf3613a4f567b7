#!/usr/bin/python3
"""A change whose folded context (src/crdt/lattice/context.h) the receiver cannot read arrives by a repair."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from resp import plain  # noqa: E402
from server import PATIENCE_S  # noqa: E402

suite = Suite('cluster_fold')
ENDED_ORIGINS = 5   # more than CONTEXT_FOLD_MIN


def restart_after_writes(cluster):
    """Node 1 leaves ended origins in the partition of {t}, which it folds since node 2 has them too."""
    one = cluster.nodes[1]
    for _ in range(ENDED_ORIGINS):
        with one.conn() as c:
            c('INCR', '{t}starts')
            equal(c('WAIT', 1, 0), 1)
        one.kill()
        one.start()


def await_report(cluster):
    """Node 1 drops a tombstone in that partition only after it has counted a report of node 2."""
    def has_tombstone():
        return cluster.info(1)['cluster_unsettled_keys'] != '0'
    cluster.network.cut(2, 1, both=False)
    cluster.nodes[1].conn().pipeline([('SET', '{t}gone', 1), ('DEL', '{t}gone')])
    wait_until(has_tombstone, PATIENCE_S, 'node 1 has a tombstone')
    cluster.network.cuts.remove((2, 1))
    wait_until(lambda: not has_tombstone(), PATIENCE_S, 'node 1 has compacted')


def check_mismatch(t, consistency):
    with Cluster(t, 3, ['--consistency', consistency]) as cluster:
        one, two, three = (cluster.nodes[node] for node in (1, 2, 3))
        cluster.network.isolate(3)
        cluster.network.close_cut_links()
        three.conn()('SET', '{t}old', 1)
        two.conn()('CLUSTER', 'FORGET', 3)     # or folding would wait for it
        restart_after_writes(cluster)
        await_report(cluster)

        # Node 2 gets an origin that is older than the fold, and of which node 1 does not hear.
        cluster.network.cuts = {(2, 1), (1, 3), (3, 1)}
        wait_for(lambda: two.conn().call('GET', '{t}old')[1], b'1')
        before = cluster.info(2)
        one.conn()('MSET', '{t}new', 1, 'elsewhere', 1)
        cluster.network.cuts = {(1, 3), (3, 1)}

        with two.conn() as c:
            def has_both():
                reply = c.call('MGET', '{t}new', 'elsewhere')
                if reply[0] == '-' and reply[1].startswith(b'LOADING'):
                    return False
                values = plain(reply)
                true(consistency == 'eventual' or values[0] == values[1], 'it shows a part of the MSET')
                return values == [b'1', b'1']
            wait_until(has_both, PATIENCE_S, 'the change arrives', 0.002)
        wait_until(lambda: int(cluster.info(2)['cluster_repaired_keys']) > int(before['cluster_repaired_keys']),
                   PATIENCE_S, 'a repair has brought it')

        one.conn()('INCR', '{t}new')
        cluster.heal()
        equal({key: entry[1] for key, entry in cluster.wait_equal().items()},
              {b'{t}old': b'1', b'{t}new': b'2', b'elsewhere': b'1', b'{t}starts': b'%d' % ENDED_ORIGINS})
        equal([cluster.info(node)['cluster_refused_changes'] for node in cluster.nodes], ['0'] * 3)


@suite.test
def an_eventual_node_repairs_what_it_cannot_unfold(t):
    check_mismatch(t, 'eventual')


@suite.test
def a_causal_node_shows_none_of_the_frame_until_the_repair(t):
    check_mismatch(t, 'causal')


if __name__ == '__main__':
    suite.main()
