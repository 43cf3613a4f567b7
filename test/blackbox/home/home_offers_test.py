#!/usr/bin/python3
"""A blocked client of another node is offered an element, and nothing is popped until its node accepts."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed, others, wait_home  # noqa: E402
from placement import key_on, placed  # noqa: E402
from queries import fails, wait_info  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('home-offers', spread=True)


def block(cluster, node, *commands):
    """Returns a connection for each command. They have blocked in this order."""
    conns = []
    before = int(cluster.nodes[node].info('clients')['blocked_clients'])
    for words in commands:
        conns.append(cluster.nodes[node].conn())
        conns[-1].send([words])
        wait_info(cluster.nodes[node], blocked_clients=before + len(conns))
    return conns


def read_group(group, *options):
    return 'XREADGROUP', 'GROUP', group, 'c', *options, 'BLOCK', 0, 'STREAMS', 'h:s', '>'


def entry_ids(c):
    return [entry[0] for entry in plain(c.read())[0][1]]


POPS = [('BLPOP', 'h:l', 0), ('BLMOVE', 'h:l', 'h:taken', 'LEFT', 'LEFT', 0), ('BLMPOP', 0, 1, 'h:l', 'LEFT'),
        ('BZPOPMIN', 'h:z', 0), ('BZMPOP', 0, 1, 'h:z', 'MIN'), read_group('g', 'COUNT', 1)]


@suite.test
def nothing_is_popped_for_a_node_that_is_cut_off(t):
    with homed(t, 3) as cluster:
        home = wait_home(cluster)
        lost, other = others(cluster, home)
        c = cluster.nodes[other].conn()
        c('XGROUP', 'CREATE', 'h:s', 'g', 0, 'MKSTREAM')
        absent = block(cluster, lost, *POPS * 5)
        live = block(cluster, other, POPS[0], POPS[3], POPS[5])
        cluster.network.isolate(lost)
        c.pipeline([('RPUSH', 'h:l', 'a', 'b'), ('ZADD', 'h:z', 1, 'a', 2, 'b'), ('XADD', 'h:s', 1, 'f', 'a'),
                    ('XADD', 'h:s', 2, 'f', 'b')])
        equal((plain(live[0].read())[1], plain(live[1].read())[1], entry_ids(live[2])), (b'a', b'a', [b'1-0']))
        equal((c('LLEN', 'h:l'), c('ZCARD', 'h:z'), c('XPENDING', 'h:s', 'g')[0]), (1, 1, 1))

        # No pop was sent for them, so they outlast their link.
        cluster.network.close_cut_links()
        cluster.network.heal()
        c.pipeline([('RPUSH', 'h:l', *range(14)), ('ZADD', 'h:z', *[n for i in range(9) for n in (3, i)]),
                    *[('XADD', 'h:s', '*', 'f', i) for i in range(4)]])
        equal([reply for reply in (worker.read() for worker in absent) if reply[0] == '-' or not reply[1]], [])
        equal((c('EXISTS', 'h:l', 'h:z'), c('LLEN', 'h:taken'), c('XPENDING', 'h:s', 'g')[0]), (0, 5, 6))


@suite.test
def waiters_are_served_in_order(t):
    with homed(t, 3) as cluster:
        home = wait_home(cluster)
        first, second = others(cluster, home)
        c = cluster.nodes[home].conn()

        def is_in_order():  # a node that stalls loses its turn, so this may be repeated
            workers = [block(cluster, node, POPS[0])[0] for node in (first, home, second, first, home)]
            c('RPUSH', 'h:l', *'abcde')
            return b''.join(plain(worker.read())[1] for worker in workers) == b'abcde'
        true(any(is_in_order() for _ in range(5)), 'first come, first served')

        crowd = [cluster.nodes[first].conn() for _ in range(100)]
        for worker in crowd:
            worker.send([POPS[0]])
        wait_info(cluster.nodes[first], blocked_clients=100)
        for left in 99, 98:
            c('RPUSH', 'h:l', 'job')
            wait_info(cluster.nodes[first], blocked_clients=left)
        c('RPUSH', 'h:l', *range(98))
        wait_info(cluster.nodes[first], blocked_clients=0)
        equal(c('LLEN', 'h:l'), 0)

        # A client that leaves holds nobody up.
        leaver, both, last = block(cluster, first, ('BLPOP', 'h:l', 'h:own', 0), ('BLPOP', 'h:other', 'h:l', 0),
                                   POPS[0])
        wait_info(cluster.nodes[home], total_blocking_keys=3)
        c.pipeline([('MULTI',), ('RPUSH', 'h:l', 'x'), ('DEL', 'h:l'), ('EXEC',)])  # serves nobody
        leaver.close()
        wait_info(cluster.nodes[first], blocked_clients=2)
        # Until the home has heard of it, it may still pop for that client.
        wait_info(cluster.nodes[home], total_blocking_keys=2)
        c.pipeline([('MULTI',), ('RPUSH', 'h:other', 'a'), ('RPUSH', 'h:l', 'b'), ('EXEC',)])
        equal([plain(worker.read())[1] for worker in (both, last)], [b'a', b'b'])


@suite.test
def each_consumer_group_has_its_own_queue(t):
    with homed(t, 2) as cluster:
        home = wait_home(cluster)
        [entry] = others(cluster, home)
        c = cluster.nodes[home].conn()
        groups = ['g%d' % i for i in range(20)]
        c.pipeline([('XGROUP', 'CREATE', 'h:s', group, 0, 'MKSTREAM') for group in groups])
        readers = block(cluster, entry, *map(read_group, groups))
        c('XADD', 'h:s', 1, 'f', 'v')
        equal([entry_ids(reader) for reader in readers], [[b'1-0']] * 20)
        [doomed] = block(cluster, entry, read_group('g0'))
        c('XGROUP', 'DESTROY', 'h:s', 'g0')
        fails(doomed.read(), 'NOGROUP')
        readers[1].send([('XCLAIM', 'h:s', 'g1', 'c', 0, '1-0', 'JUSTID'), read_group('g1', 'CLAIM', 300)])
        equal((plain(readers[1].read()), entry_ids(readers[1])), ([b'1-0'], [b'1-0']))


@suite.test
def a_holder_makes_offers_too(t):
    with placed(t, 2, 1) as cluster:
        key = key_on(cluster, 2)
        [absent] = block(cluster, 1, ('BLPOP', key, 0))
        [local] = block(cluster, 2, ('BLPOP', key, 0))
        cluster.network.isolate(1)
        cluster.call(2, 'RPUSH', key, 'a')
        equal(plain(local.read())[1], b'a')
        cluster.network.heal()
        wait_until(lambda: cluster.nodes[1].conn().call('EXISTS', key) == (':', 0), 60, 'the nodes are linked')
        wait_info(cluster.nodes[2], total_blocking_keys=1)
        cluster.call(2, 'RPUSH', key, 'b')
        equal(plain(absent.read())[1], b'b')


if __name__ == '__main__':
    suite.main()
