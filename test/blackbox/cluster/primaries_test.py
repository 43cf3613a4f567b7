#!/usr/bin/python3
"""With `cluster-enabled yes`, what clients add up over the primaries is the truth."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from queries import OK  # noqa: E402
from resp import plain  # noqa: E402
from slots import SLOTS, slot_of, slotted, wait_agreed  # noqa: E402

KEYS = [b'key%d' % i for i in range(60)]
LIBRARY = "#!lua name=lib\nredis.register_function('f', function() return %d end)"

suite = Suite('primaries')


def key_of(owners, node):
    return next(key for key in KEYS if owners[slot_of(key.decode())] == node)


def write_all(cluster, owners):
    for key in KEYS:
        cluster.call(owners[slot_of(key.decode())], 'SET', key, 1)
    cluster.wait_stable()


def pushes(c):
    """Of a RESP3 connection: the last elements of those that have come so far."""
    c.send([('PING',)])
    return [plain(reply)[-1] for reply in iter(c.read, ('+', b'PONG'))]


def listen(cluster, *words):
    conns = [server.conn() for server in cluster.nodes.values()]
    for c in conns:
        c('HELLO', 3)
        c(*words)
    return conns


@suite.test
def subscribers_events_and_keys_count_once(t):
    with slotted(t, 3, 'all', ['--notify-keyspace-events', 'E$']) as cluster:
        owners = wait_agreed(cluster)
        equal(len(cluster.call(1, 'CLUSTER', 'SLOTS')), 3)
        events = listen(cluster, 'SUBSCRIBE', '__keyevent@0__:set')
        tracking = listen(cluster, 'CLIENT', 'TRACKING', 'ON', 'BCAST')
        write_all(cluster, owners)
        heard, invalidated = [], []

        def have_come():
            heard.extend(key for c in events for key in pushes(c))
            invalidated.extend(key for c in tracking for keys in pushes(c) for key in keys)
            return set(heard) == set(invalidated) == set(KEYS)
        wait_until(have_come, 30, 'each key is announced')
        equal(sorted(heard), sorted(KEYS), 'events')
        equal(sorted(invalidated), sorted(KEYS), 'invalidations')
        slot = slot_of('key1')
        equal(sum(cluster.call(node, 'CLUSTER', 'COUNTKEYSINSLOT', slot) for node in cluster.nodes), 1)
        equal([cluster.call(node, 'PUBSUB', 'NUMSUB', '__keyevent@0__:set')[1] for node in cluster.nodes], [1, 1, 1])


@suite.test
def a_plain_client_that_tracks_one_node_misses_no_invalidation(t):
    for read in ('GET',), ('EVAL', "return redis.call('GET', ARGV[1])", 0):
        with slotted(t, 2, 'all') as cluster:
            key = key_of(wait_agreed(cluster), 2)
            c = listen(cluster, 'CLIENT', 'TRACKING', 'ON', 'BCAST')[0]
            equal(c(*read, key), None)
            cluster.call(2, 'SET', key, 1)
            wait_until(lambda: pushes(c) == [[key]], 30, 'the key is invalidated')
        t.stop_all()


@suite.test
def only_earlier_clients_hear_of_a_slot_that_has_moved(t):
    with slotted(t, 2, 'all') as cluster:
        before = wait_agreed(cluster)
        moved, kept = key_of(before, 2), key_of(before, 1)
        dead = cluster.nodes.pop(2)
        dead.kill()
        wait_agreed(cluster)
        earlier = listen(cluster, 'CLIENT', 'TRACKING', 'ON', 'BCAST')[0]
        equal(earlier('GET', moved), None)
        cluster.nodes[2] = dead.start()
        equal(wait_agreed(cluster), before)
        later = listen(cluster, 'CLIENT', 'TRACKING', 'ON', 'BCAST')[0]
        cluster.call(2, 'SET', moved, 1)
        wait_until(lambda: [moved] in pushes(earlier), 30, 'the client that has cached the key hears of it')
        cluster.call(1, 'SET', kept, 1)
        heard = []
        wait_until(lambda: heard.extend(pushes(later)) or [kept] in heard, 30, 'the later client hears of its key')
        equal(heard, [[kept]])


@suite.test
def each_primary_takes_the_same_change_of_functions(t):
    with slotted(t, 3, 'all') as cluster:
        for node in cluster.nodes:
            wait_for(lambda: len(cluster.call(node, 'FUNCTION', 'LIST')), int(node > 1), 'libraries')
            equal(cluster.call(node, 'FUNCTION', 'LOAD', LIBRARY % 1), b'lib')
        for code in LIBRARY % 1, LIBRARY % 2:
            equal(cluster.nodes[3].conn().call('FUNCTION', 'LOAD', code), ('-', b"ERR Library 'lib' already exists"))
        for node in cluster.nodes:
            wait_for(lambda: len(cluster.call(node, 'FUNCTION', 'LIST')), int(node == 1), 'libraries')
            equal([cluster.nodes[node].conn().call('FUNCTION', 'DELETE', 'lib') for _ in range(2)],
                  [OK, ('-', b'ERR Library not found')])


@suite.test
def a_client_with_an_old_map_is_told_of_a_node_that_is_back(t):
    with slotted(t, 3, 'all') as cluster:
        before = wait_agreed(cluster)
        dead = cluster.nodes.pop(3)
        dead.kill()
        owners = wait_agreed(cluster)
        equal([node for node, old in zip(owners, before) if old != 3], [old for old in before if old != 3])
        key = key_of(before, 3)
        node = owners[slot_of(key.decode())]
        follower, plain_client = cluster.nodes[node].conn(), cluster.nodes[node].conn()
        equal((follower('GET', key), plain_client('GET', key_of(before, 3 - node))), (None, None))
        cluster.nodes[3] = dead.start()
        equal(wait_agreed(cluster), before)
        moved = '-', b'MOVED %d 127.0.0.1:%d' % (slot_of(key.decode()), cluster.nodes[3].port)
        wait_until(lambda: follower.call('SET', key, 1) == moved, 30, 'the client is redirected')
        equal((follower.call('SET', key, 1), plain_client.call('SET', key, 1)), (OK, OK))


@suite.test
def the_map_has_no_holes_while_the_only_holder_is_down(t):
    with slotted(t, 2, 1) as cluster:
        key = key_of(wait_agreed(cluster), 2)
        before = cluster.call(1, 'CLUSTER', 'SLOTS')
        cluster.nodes[2].kill()
        wait_until(lambda: b'slots_fail:0' not in cluster.call(1, 'CLUSTER', 'INFO'), 30, 'some slots have failed')
        equal(cluster.call(1, 'CLUSTER', 'SLOTS'), before)
        equal(sum(last - first + 1 for first, last, _ in before), SLOTS)
        true(cluster.nodes[1].conn().call('GET', key)[1].startswith(b'CLUSTERDOWN'), 'its keys fail')


if __name__ == '__main__':
    suite.main()
