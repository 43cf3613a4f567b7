#!/usr/bin/python3
"""`gather-clients`: connections stay on one shard, spread under load and return, and keep their state on the way."""
import collections
import os
import re
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, wait_until  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('gather')


def clients_by_shard(c):
    return collections.Counter(int(shard) for shard in re.findall(rb' shard=(\d+)', c('CLIENT', 'LIST')))


@suite.test
def the_directive_moves_clients_with_their_state(t):
    s = t.start(['--gather-clients', 'yes'], shards=4)
    c = s.conn()
    blocked, listeners, queuers, counters = ([s.conn() for _ in range(40)] for _ in range(4))
    for i in range(40):
        blocked[i].send([('BLPOP', 'list%d' % i, 0)])
        listeners[i]('SUBSCRIBE', 'news')
        queuers[i].pipeline([('WATCH', 'watched'), ('MULTI',), ('INCR', 'queued')])
    counts = []

    def are_placed(wanted):
        for counter in counters:
            counter.send([('INCR', 'count')] * 5)
        counts.extend(plain(counter.read()) for counter in counters for _ in range(5))
        return wanted(clients_by_shard(c))
    for _ in range(2):
        wait_until(lambda: are_placed(lambda found: found == {0: 161}), 60, 'all are on one shard', 0.05)
        c('CONFIG', 'SET', 'gather-clients', 'no')
        wait_until(lambda: are_placed(lambda found: all(found[shard] >= 30 for shard in range(4))), 60, 'they spread')
        c('CONFIG', 'SET', 'gather-clients', 'yes')
    equal(sorted(counts), list(range(1, len(counts) + 1)))
    c('PUBLISH', 'news', 'hello')
    for i in range(40):
        c('RPUSH', 'list%d' % i, i)
        equal(plain(blocked[i].read()), [b'list%d' % i, b'%d' % i])
        equal(plain(listeners[i].read()), [b'message', b'news', b'hello'])
        equal(queuers[i]('EXEC'), [i + 1])


@suite.test
def a_busy_shard_shares_its_clients(t):
    s = t.start(['--gather-clients', 'yes'], shards=2)
    sleeper, *others = (s.conn() for _ in range(8))

    def have_spread():
        sleeper('DEBUG', 'SLEEP', 0.3)
        return len(clients_by_shard(others[0])) == 2
    wait_until(have_spread, 120, 'a second shard serves', 0)
    wait_until(lambda: clients_by_shard(sleeper) == {0: 8}, 60, 'they return', 0.1)


if __name__ == '__main__':
    suite.main()
