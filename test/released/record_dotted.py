#!/usr/bin/python3
"""Writes version-3/: a cluster member's files with dotted records, with and without home keys, and an archive with
shares. Each was written once, when its format was made.

    test/released/record_dotted.py --server build/weft-server member
"""
import os

import history
import stored
from archives import archived, new_bucket, new_cluster
from cluster import Cluster
from harness import Suite, wait_until
from homes import homed, others, wait_home
from queries import play
from record import DURABLE, pack, save, write_expected

suite = Suite('record the fixture of dotted records')
NAME = 'version-3/member'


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


@suite.test
def shares(t):
    """Two holders are archived while they cannot reach each other. A restore must give what they merge to later."""
    bucket = new_bucket(t, '--archive-interval', '300ms', '--archive-lease', '3s')
    with new_cluster(t, bucket, 2, 2, '--shards', 2) as members:
        members.settle(copies=2)
        play(members.nodes[1], history.CREATE)
        members.wait_equal()
        play(members.nodes[2], history.CHANGE)
        members.wait_equal()
        members.network.cut(1, 2)
        for number, s in members.nodes.items():
            play(s, history.APART[number])
        archived(members)
        with members.nodes[1].suspended(), members.nodes[2].suspended():
            pack('version-3/shares', os.path.dirname(bucket.path), 'bucket')
        members.network.heal()
        members.wait_equal()
        write_expected('version-3/shares.jsonl', stored.contents(members.nodes[1]))


@suite.test
def home(t):
    """A follower has home keys of every type in its snapshot, and in its WAL a copy and later entries."""
    with homed(t, 3, *DURABLE, '--shards', 2, '--cluster-backlog-size', '1mb', keys='*') as members:
        leader = members.nodes[wait_home(members)]
        follower = members.nodes[others(members, wait_home(members))[0]]
        play(leader, history.CREATE)
        members.wait_equal()
        save(follower)
        follower.kill()
        play(leader, [('SET', 'ballast', 'x' * 100000)] * 10 + [('DEL', 'ballast')])
        follower.launch()
        wait_until(lambda: b'too old' in leader.log(), 60, 'it gets a copy')
        members.settle()
        members.wait_equal()
        play(leader, history.CHANGE)
        members.wait_equal()
        write_expected('version-3/home.jsonl', stored.contents(leader))
        follower.conn()('WAITAOF', 1, 0, 0)
        follower.kill()
        pack('version-3/home', follower.dir, 'weft-data')


if __name__ == '__main__':
    suite.main()
