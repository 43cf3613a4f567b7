#!/usr/bin/python3
"""A consumer that polls an empty stream is not idle on any node, and its polls cost few writes."""
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed, others, wait_home  # noqa: E402
from queries import OK, pairs  # noqa: E402

suite = Suite('idle consumers')

POLLS = {'plain': lambda key: ('XREADGROUP', 'GROUP', 'g', 'plain', 'STREAMS', key, '>'),
         'blocks': lambda key: ('XREADGROUP', 'GROUP', 'g', 'blocks', 'BLOCK', 10, 'STREAMS', key, '>'),
         'claims': lambda key: ('XAUTOCLAIM', key, 'g', 'claims', 0, 0)}
KEYS = 'events', 'h:events'


def seen_ms(c, key):
    group, = map(pairs, pairs(c('XINFO', 'STREAM', key, 'FULL'))[b'groups'])
    return {consumer[b'name']: consumer[b'seen-time'] for consumer in map(pairs, group[b'consumers'])}


def seen_s(c, key):
    return {name: ms // 1000 for name, ms in seen_ms(c, key).items()}


@suite.test
def polls_reach_the_other_nodes_once_a_second(t):
    with homed(t, 3) as cluster:
        home = cluster.settle()
        c, other = (cluster.nodes[node].conn() for node in others(cluster, home))

        def poll():
            for key in KEYS:
                c.pipeline([words(key) for words in POLLS.values()])
        for key in KEYS:
            c('XGROUP', 'CREATE', key, 'g', '$', 'MKSTREAM')
        poll()
        created_ms = max(max(seen_ms(c, key).values()) for key in KEYS)
        watcher = cluster.nodes[home].conn()
        watcher('WATCH', 'h:events')
        began, index = time.monotonic(), int(cluster.info(home)['cluster_home_index'])
        wait_until(lambda: poll() or min(min(seen_ms(c, key).values()) for key in KEYS) > created_ms + 2000, 60,
                   'they have polled for two seconds')
        entries = int(cluster.info(home)['cluster_home_index']) - index
        true(entries <= len(POLLS) * (time.monotonic() - began + 2), '%d entries' % entries)
        equal(watcher.pipeline([('MULTI',), ('EXEC',)]), [OK, ('*', ())], 'a poll is no change')

        wanted = {key: seen_s(c, key) for key in KEYS}
        cluster.call(home, 'SENTINEL', 'FAILOVER', 'mymaster')
        wait_home(cluster, but=home)
        wait_until(lambda: other('EXISTS', 'events') and {key: seen_s(other, key) for key in KEYS} == wanted, 60,
                   'the others know the second of the last poll')


if __name__ == '__main__':
    suite.main()
