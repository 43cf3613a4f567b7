#!/usr/bin/python3
"""Writes version-3/: a cluster member's files with dotted records. This was run once, when the format was made.

    test/released/record_dotted.py --server build/weft-server
"""
import history
import stored
from cluster import Cluster
from harness import Suite
from record import DURABLE, pack, play, save, write_expected

suite = Suite('record the fixture of dotted records')
NAME = '../version-3/member'


@suite.test
def member(t):
    """Member 2 has a snapshot of every type, and in its WAL a peer's changes, its own, and those of two starts."""
    with Cluster(t, 2, DURABLE + ['--shards', 2]) as members:
        one, two = members.nodes[1], members.nodes[2]
        play(one, history.CREATE)
        members.wait_equal()
        save(two)
        play(one, history.CHANGE)
        members.wait_equal()
        members.network.cut(1, 2)
        for number, s in members.nodes.items():
            play(s, history.APART[number])
        one.restart()  # its last changes can now come only by repair
        two.restart()
        members.network.heal()
        members.wait_equal()
        play(two, [('INCR', 'string:int')])
        write_expected(NAME + '.jsonl', stored.contents(two))
        two.kill()
        pack(NAME, two.dir, 'weft-data')


if __name__ == '__main__':
    suite.main()
