#!/usr/bin/python3
"""After a cluster has reached maxmemory, keys that its policy cannot evict merge as they do without a limit
(src/crdt/partition/doubt/). All keys with the tag {t} share a partition."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, number  # noqa: E402
from harness import Suite, equal, wait_until  # noqa: E402
from queries import run  # noqa: E402

suite = Suite('doubt')

POLICIES = 'noeviction', 'volatile-lru'


def members(t, policy, *args):
    return Cluster(t, 2, [*QUICK, '--maxmemory', '1gb', '--maxmemory-policy', policy, *args])


def split(cluster):
    cluster.wait_equal()
    cluster.wait_stable()
    cluster.network.cut(1, 2)


def heal(cluster):
    cluster.heal()
    cluster.wait_stable()


def touch_limit(s, keys):
    """The node frees or evicts that many keys."""
    run(s, 'CONFIG SET maxmemory 1')
    wait_until(lambda: int(s.info()['evicted_keys']) >= keys, 30, 'it makes room')
    run(s, 'CONFIG SET maxmemory 1gb')


def free_expired(s, key):
    """On a node that is cut off, and would otherwise keep the expired key."""
    run(s, 'PEXPIRE %s 1' % key)
    wait_until(lambda: run(s, 'EXISTS ' + key) == [0], 30, 'the key has expired')
    touch_limit(s, 1)


def is_in_doubt(s):
    return b'may lack evicted keys' in run(s, 'DEBUG WHY {t}absent')[0]


@suite.test
def deleted_keys_do_not_return_from_a_snapshot(t):
    for policy in POLICIES:
        with members(t, policy) as cluster:
            one, two = cluster.nodes.values()
            run(one, 'SET {t}user 1', 'HSET {t}cart f 1', 'SET {t}session 1', 'SET {t}page 1')
            if policy == 'noeviction':
                run(one, 'EXPIRE {t}session 3600')
            split(cluster)
            for s in one, two:
                free_expired(s, '{t}page')
            heal(cluster)
            equal(is_in_doubt(one), policy != 'noeviction')
            run(two, 'SAVE')
            equal(run(one, 'DEL {t}user {t}cart {t}session'), [3])
            cluster.wait_stable()
            two.kill()
            two.start()
            cluster.settle()
            equal(cluster.wait_equal(), {}, policy)
        t.stop_all()


@suite.test
def a_long_split_loses_no_push_to_a_queue_without_a_ttl(t):
    for policy in POLICIES:
        with members(t, policy, '--cluster-backlog-size', '1mb') as cluster:
            one, two = cluster.nodes.values()
            run(one, 'RPUSH {t}queue old', 'SET {t}page 1')
            split(cluster)
            free_expired(one, '{t}page')
            equal(run(one, 'LPOP {t}queue') + run(two, 'RPUSH {t}queue second'), [b'old', 2])
            cluster.overflow_metadata(1)
            wait_until(lambda: b'compaction goes on without it' in one.log() and
                       number(cluster, 1, 'unsettled_bytes') < 1 << 20, 60, 'node 1 compacts without node 2', 0.1)
            cluster.network.heal()
            wait_until(lambda: run(one, 'LRANGE {t}queue 0 -1') == [[b'second']], 60, 'the push arrives')
            run(one, 'RPUSH {t}queue third')
            equal(cluster.wait_equal()[b'{t}queue'][1], [b'second', b'third'], policy)
        t.stop_all()


@suite.test
def a_freed_key_returns_if_the_other_side_has_renewed_it(t):
    with members(t, 'noeviction') as cluster:
        one, two = cluster.nodes.values()
        run(one, 'HSET {t}session user ann')
        split(cluster)
        free_expired(one, '{t}session')
        # The later expiry time wins, also if the nodes' clocks differ a little.
        freed_s = int(run(one, 'TIME')[0][0])
        wait_until(lambda: int(run(two, 'TIME')[0][0]) > freed_s + 1, 10, 'a second has passed')
        run(two, 'EXPIRE {t}session 3600')
        heal(cluster)
        equal(cluster.wait_equal()[b'{t}session'][1], ((b'user', b'ann'),))
        equal([is_in_doubt(one), is_in_doubt(two), number(cluster, 1, 'differing_keys')], [False, False, 0])


@suite.test
def doubt_ends_when_a_cache_changes_to_noeviction(t):
    with members(t, 'allkeys-lru') as cluster:
        one, two = cluster.nodes.values()
        run(two, 'CONFIG SET maxmemory-policy volatile-lru', 'SET {t}gone 1 EX 3600', 'SET {t}kept 1')
        split(cluster)
        touch_limit(one, 2)
        touch_limit(two, 1)
        for s in one, two:
            run(s, 'CONFIG SET maxmemory-policy noeviction')
            equal(is_in_doubt(s), True)
        cluster.network.heal()
        wait_until(lambda: not is_in_doubt(one) and not is_in_doubt(two), 60, 'the doubt ends')
        equal(list(cluster.wait_equal()), [b'{t}kept'])


if __name__ == '__main__':
    suite.main()
