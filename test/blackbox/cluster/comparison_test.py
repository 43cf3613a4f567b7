#!/usr/bin/python3
"""Cluster.wait_equal() notices a difference in each type (keyspace.py), and random writes reach each type."""
import os
import sys
from unittest import TestCase, mock

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster, Writers  # noqa: E402
from harness import Suite, equal  # noqa: E402
from keyspace import READ_COMMANDS  # noqa: E402
from server import PATIENCE_S  # noqa: E402

suite = Suite('comparison of nodes')
raises = TestCase().assertRaisesRegex
TYPES = set(READ_COMMANDS) - {b'none'}

# A command, and two ways to complete it.
DIFFERENCES = [
    ('SET k %s', 'a', 'b'), ('HSET k f %s', 'a', 'b'), ('SADD k %s', 'a', 'b'), ('ZADD k %s m', 1, 2),
    ('RPUSH k %s', 'a b', 'b a'), ('XADD k 1 f %s', 'a', 'b'),
    ('JSON.SET k $ {"a":[{"n":%s}]}', 1, 2), ('JSON.SET k $ %s', '1', '1.0'),
    ('JSON.SET k $ {%s}', '"a":1,"b":2', '"b":2,"a":1'),
    ('BF.ADD k %s', 'a', 'b'), ('BF.INSERT k CAPACITY 2 ITEMS a b c %s', 'd', 'e'),
    ('BF.RESERVE k 0.01 10 EXPANSION %s', 2, 3), ('BF.INSERT k SEED ' + 's' * 32 + ' ITEMS %s', 'a', 'b'),
]


@suite.test
def a_difference_in_any_type_is_noticed(t):
    def write(node, command):
        unlinked.call(node, 'DEL k')
        unlinked.call(node, command)

    unlinked, compared = Cluster.of(t.start(), t.start()), set()
    for command, one, other in DIFFERENCES:
        write(1, command % one)
        write(2, command % other)
        with mock.patch('builtins.print'), raises(AssertionError, 'all nodes have the same', msg=command):
            unlinked.wait_equal(-PATIENCE_S)    # gives up after one comparison
        write(2, command % one)
        compared.add(unlinked.wait_equal()[b'k'][0])
    equal(compared, TYPES)


@suite.test
def an_unknown_type_is_an_error(t):
    alone = Cluster.of(t.start())
    alone.call(1, 'BF.ADD k a')
    with mock.patch.dict(READ_COMMANDS), raises(NotImplementedError, 'MBbloom--'):
        del READ_COMMANDS[b'MBbloom--']
        alone.wait_equal()


@suite.test
def concurrent_random_writes_of_every_type_converge(t):
    compared = set()
    with Cluster(t, 3) as cluster:
        for node in cluster.nodes:
            cluster.network.isolate(node)
            with Writers(cluster, seed=node) as writers:
                writers.wait(300)
            cluster.network.heal()
            compared |= {kind for kind, *_ in cluster.wait_equal().values()}
    equal(compared, TYPES)


if __name__ == '__main__':
    suite.main()
