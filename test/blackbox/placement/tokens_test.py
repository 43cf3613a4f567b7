#!/usr/bin/python3
"""SESSION TOKEN, SESSION WAIT and WAITAOF with a replication factor (src/cluster/forward/session_tokens.c)."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, wait_until  # noqa: E402
from placement import heat, key_on, placed  # noqa: E402
from queries import OK, fails  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('tokens')


@suite.test
def a_token_carries_writes_to_any_node(t):
    with placed(t, 4, 2) as cluster:
        keys = [key_on(cluster, *pair) for pair in ((1, 2), (3, 4), (2, 3), (1, 4))]
        clients = [s.conn() for s in cluster.nodes.values()]
        cluster.network.delay_s = 0.01
        for i in range(24):
            writer, reader = clients[i % 4], clients[(i + 1 + i // 4 % 3) % 4]
            token = plain(writer.pipeline([*(('SET', key, i) for key in keys), ('SESSION', 'TOKEN')])[-1])
            equal(list(map(plain, reader.pipeline([('SESSION', 'WAIT', token, 0), ('MGET', *keys)]))),
                  [1, [b'%d' % i] * 4])


@suite.test
def a_token_outlasts_a_rolling_restart(t):
    with placed(t, 3, 2) as cluster:
        c = cluster.nodes[2].conn()
        c.pipeline([('SET', key_on(cluster, *pair), 1) for pair in ((1, 2), (2, 3), (1, 3))])
        token = c('SESSION', 'TOKEN')
        for restarted in 2, 3, 1:
            cluster.wait_stable()
            cluster.restart(restarted)
            equal([cluster.call(node, 'SESSION', 'WAIT', token, 0) for node in cluster.nodes], [1, 1, 1])


@suite.test
def a_wait_times_out_while_a_holder_lacks_the_write(t):
    with placed(t, 3, 2) as cluster:
        key, two, three = key_on(cluster, 2, 3), cluster.nodes[2].conn(), cluster.nodes[3].conn()
        cluster.network.isolate(2)
        cluster.network.close_cut_links()
        wait_until(lambda: cluster.peer(2, 3)['link'] == cluster.peer(3, 2)['link'] == 'down', 60, 'the link is down')
        two('SET', key, 1)
        token = two('SESSION', 'TOKEN')
        equal(three('SESSION', 'WAIT', token, 100), 0)
        cluster.network.heal()
        equal([three('SESSION', 'WAIT', token, 0), three('GET', key)], [1, b'1'])
        fails(three.call('SESSION', 'WAIT', 'nonsense', 0), 'ERR')


@suite.test
def a_wait_times_out_on_a_silent_link_and_ignores_the_late_answer(t):
    with placed(t, 2, 1) as cluster:
        key, c = key_on(cluster, 2), cluster.nodes[1].conn()
        token = plain(c.pipeline([('SET', key, 'v'), ('SESSION', 'TOKEN')])[1])
        cluster.network.isolate(2)
        equal(c('SESSION', 'WAIT', token, 50), 0)
        c.send([('GET', key)])
        cluster.network.heal()
        equal(plain(c.read()), b'v')


@suite.test
def a_wait_bypasses_an_old_hot_replica(t):
    with placed(t, 3, 1) as cluster:
        key, reader, writer = key_on(cluster, 2), cluster.nodes[1].conn(), cluster.nodes[3].conn()
        heat(cluster, reader, 'GET', key)
        token = plain(writer.pipeline([('SET', key, 1), ('SESSION', 'TOKEN')])[1])
        equal(list(map(plain, reader.pipeline([('SESSION', 'WAIT', token, 0), ('GET', key)]))), [1, b'1'])


@suite.test
def waitaof_counts_the_wals_of_the_holders(t):
    with placed(t, 4, 2, '--appendonly', 'yes') as cluster:
        c = cluster.nodes[1].conn()
        for pair in (1, 2), (3, 4):
            key = key_on(cluster, *pair)
            equal(c.pipeline([('SET', key, 1)]), [OK])
            equal([c('WAITAOF', 1, 1, 0), c('WAITAOF', 1, 2, 20)], [[1, 1], [1, 1]])
        cluster.network.cut(3, 4)
        equal(c.pipeline([('SET', key, 2)]), [OK])
        equal(c('WAITAOF', 0, 1, 50)[1], 0)
        cluster.network.heal()
        equal(c('WAITAOF', 1, 1, 0), [1, 1])


if __name__ == '__main__':
    suite.main()
