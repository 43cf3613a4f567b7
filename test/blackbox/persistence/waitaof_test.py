#!/usr/bin/python3
"""WAITAOF: what it counts, and that all that it counts is on a disk."""
import contextlib
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import masters  # noqa: E402
import resp  # noqa: E402
from cluster import Cluster, at_once  # noqa: E402
from disk import Disk  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed, others, wait_home  # noqa: E402
from placement import key_on, placed  # noqa: E402

suite = Suite('WAITAOF')
ALWAYS = ['--appendonly', 'yes', '--appendfsync', 'always']
NEVER = ['--appendonly', 'yes', '--appendfsync', 'no']


@contextlib.contextmanager
def on_disks(cluster):
    """Restarts each member, one at a time, on a disk that knows what has been synced. Yields the disks by node."""
    disks = {node: Disk('preload') for node in cluster.nodes}
    for node, disk in disks.items():
        s = cluster.nodes[node]
        s.args += ['--dir', disk.path, *disk.args]
        s.env = disk.env
        s.restart()
        cluster.settle()
        s.conn()('WAITAOF', 1, 0, 0)
    yield disks
    at_once(lambda s: s.kill(), cluster.nodes.values())


def follow(replica, primary):
    replica.conn()('REPLICAOF', '127.0.0.1', primary.port)
    wait_until(lambda: replica.info('replication')['master_link_status'] == 'up', 60, 'the replica is linked')


@suite.test
def a_finished_local_sync_counts_whatever_is_asked(t):
    s = t.start(ALWAYS)
    c = s.conn()
    c('WAITAOF', 1, 0, 0)
    c('SET', 'a', 1)
    equal([c('WAITAOF', 0, 0, 0), c('WAITAOF', 0, 1, 10)], [[1, 0]] * 2)
    c('MULTI'), c('WAITAOF', 1, 0, 0), c('SET', 'a', 2), c('WAITAOF', 1, 0, 0)
    equal(c('EXEC'), [[1, 0], b'OK', [0, 0]])
    client_id = c('CLIENT', 'ID')
    c.send([('WAITAOF', 1, 1, 0)])
    other = s.conn()
    wait_until(lambda: s.info('clients')['blocked_clients'] == '1', 10, 'it waits')
    other('WAITAOF', 1, 0, 0)
    other('CLIENT', 'UNBLOCK', client_id)
    equal(resp.plain(c.read()), [1, 0])


@suite.test
def an_unsynced_write_does_not_count(t):
    s = t.start(NEVER)
    c, other = s.conn(), s.conn()
    c('WAITAOF', 1, 0, 0)
    c('SET', 'a', 1)
    equal([c('WAITAOF', 0, 0, 0), c('WAITAOF', 1, 0, 0)], [[0, 0], [1, 0]])
    other('SET', 'b', 1)
    equal([c('WAITAOF', 0, 0, 0), other('WAITAOF', 0, 0, 0)], [[1, 0], [0, 0]])
    c('CONFIG', 'SET', 'appendonly', 'no')
    equal(c('WAITAOF', 0, 0, 0), [0, 0])


@suite.test
def a_pop_that_another_client_has_served_is_synced_before_it_counts(t):
    disk = Disk('preload')
    s = t.start([*NEVER, '--dir', disk.path, *disk.args], env=disk.env)
    c = s.conn()
    c('WAITAOF', 1, 0, 0)
    c.send([('BLMOVE', 'jobs', 'in progress', 'LEFT', 'LEFT', 0)])
    wait_until(lambda: s.info('clients')['blocked_clients'] == '1', 10, 'it waits')
    s.conn()('LPUSH', 'jobs', 'one')
    c.read()
    equal((c('WAITAOF', 0, 0, 0), disk.holds(b'in progress', synced=True)), ([1, 0], True))


@suite.test
def replicas_count_if_they_have_synced(t):
    primary = t.start(ALWAYS)
    replicas = [t.start(ALWAYS), masters.real(t, 'redis8', *ALWAYS), t.start(NEVER), t.start()]
    for replica in replicas:
        follow(replica, primary)
    for replica in replicas[:3]:
        wait_until(lambda r=replica: r.info('persistence')['aof_rewrite_in_progress'] == '0', 60, 'its base is written')
    c = primary.conn()
    for number in range(3):
        c('SET', 'a', number)
        equal((c('WAIT', 4, 0), c('WAITAOF', 1, 2, 0)[0]), (4, 1))
    c('SET', 'a', 'last')
    equal((c('WAITAOF', 1, 2, 0), c('WAITAOF', 1, 3, 200)), ([1, 2], [1, 2]))
    replicas[2].conn()('CONFIG', 'SET', 'appendfsync', 'everysec')
    equal(c('WAITAOF', 1, 3, 0), [1, 3])


@suite.test
def a_primary_that_becomes_a_replica_ends_the_wait(t):
    s = t.start()
    for words in ('WAITAOF', 0, 1, 0), ('WAIT', 1, 0):
        c = s.conn()
        c('REPLICAOF', 'NO', 'ONE')
        c.send([words])
        wait_until(lambda: s.info('clients')['blocked_clients'] == '1', 10, 'it waits')
        s.conn()('REPLICAOF', '127.0.0.1', t.server.port)
        true(c.read()[1].startswith(b'UNBLOCKED'), words)


@suite.test
def a_redis_primary_counts_weft_once_the_write_is_on_its_disk(t):
    disk = Disk('preload')
    primary = masters.real(t, 'redis8')
    follow(t.start(['--appendonly', 'yes', '--dir', disk.path, *disk.args], env=disk.env), primary)
    c = primary.conn()
    for text in b'first value', b'second value':
        c('SET', 'a', text)
        equal((c('WAITAOF', 0, 1, 0), disk.holds(text, synced=True)), ([0, 1], True))


@suite.test
def members_sync_when_they_are_asked(t):
    with Cluster(t, 3, NEVER) as cluster, on_disks(cluster) as disks:
        c = cluster.nodes[1].conn()
        c('SET', 'a', 'only received')
        equal((c('WAIT', 2, 0), c('WAITAOF', 0, 0, 0)), (2, [0, 0]))
        for number in range(20):
            text = b'value number %d.' % number
            c('SET', number, text)
            equal(c('WAITAOF', 1, 2, 0), [1, 2])
            equal([disk.holds(text, synced=True) for disk in disks.values()], [True] * 3)

        cluster.network.isolate(3)
        c('SET', 'a', 1)
        equal((c('WAITAOF', 1, 1, 0), c('WAITAOF', 1, 2, 100)), ([1, 1], [1, 1]))
        c.send([('WAITAOF', 1, 2, 0)])
        cluster.network.heal()
        equal(resp.plain(c.read()), [1, 2])

        cluster.nodes[2].conn()('CONFIG', 'SET', 'appendonly', 'no')
        c('SET', 'a', 2)
        equal((c('WAIT', 2, 0), c('WAITAOF', 1, 1, 0), c('WAITAOF', 1, 2, 100)), (2, [1, 1], [1, 1]))


@suite.test
def members_count_for_home_keys_through_any_node(t):
    with homed(t, 3, *NEVER) as cluster, on_disks(cluster) as disks:
        home = wait_home(cluster)
        for node in home, *others(cluster, home):
            c = cluster.nodes[node].conn()
            for number in range(5):
                text = b'through node %d, number %d.' % (node, number)
                equal(resp.plain(c.pipeline([('SET', 'h:a', text), ('WAITAOF', 1, 2, 0)])[1]), [1, 2])
                equal([disk.holds(text, synced=True) for disk in disks.values()], [True] * 3)


@suite.test
def with_a_factor_only_holders_count(t):
    with placed(t, 3, 2, *ALWAYS) as cluster:
        for holders in (1, 2), (1, 3), (2, 3):
            with cluster.nodes[1].conn() as c:
                c('SET', key_on(cluster, *holders), 1)
                equal([c('WAITAOF', 1, 1, 0), c('WAITAOF', 1, 2, 50)], [[1, 1]] * 2, repr(holders))


@suite.test
def writes_that_a_restart_of_their_holder_has_lost_are_not_confirmed(t):
    with placed(t, 2, 1, *NEVER) as cluster:
        keys = [key_on(cluster, node) for node in (1, 2)]
        clients = [cluster.nodes[1].conn() for _ in keys]
        for c in clients:
            c('SET', keys[1], 'not synced')
        cluster.nodes[2].restart(without_data=True)
        cluster.settle()
        wait_until(lambda: clients[0].call('GET', keys[1])[0] != '-', 30, 'node 2 serves again')
        for c, key in zip(clients, keys):
            c('SET', key, 'after the restart')
            equal([c('WAITAOF', 1, 0, 0), c('WAITAOF', 1, 0, 0)], [[0, 0]] * 2)
            c('SET', key, 'repeated')
            equal(c('WAITAOF', 1, 0, 0), [1, 0])


if __name__ == '__main__':
    suite.main()
