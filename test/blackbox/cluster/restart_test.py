#!/usr/bin/python3
"""Nodes of a cluster end, and start from their WALs: the outcome is the same as if only their links had been cut.

    WEFT_RESTARTS=200 WEFT_RESTART_SEED=7 test/blackbox/cluster/restart_test.py"""
import os
import pathlib
import random
import shutil
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster, at_once, end, restart_all  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from steps import in_turn, run, values  # noqa: E402

DURABLE = ['--appendonly', 'yes', '--appendfsync', 'always', '--cluster-backlog-size', '1mb',
           '--cluster-start-wait-ms', 300, '--cluster-compression', 'no']

KEYS = int(os.environ.get('WEFT_RESTART_KEYS', '60'))   # of each type, for random changes

suite = Suite('restart')


def settle_and_save(cluster, *nodes):
    for node in nodes:
        wait_until(lambda: cluster.info(node)['cluster_unsettled_keys'] == '0', 30, 'all is settled')
        run(cluster, node, 'SAVE')


@suite.test
def counters_are_exact_whoever_restarts(t):
    rng, count = random.Random(int(os.environ.get('WEFT_RESTART_SEED', '1'))), 0
    with Cluster(t, 3, DURABLE) as cluster:
        for _ in range(int(os.environ.get('WEFT_RESTARTS', '8'))):
            away, how = rng.randrange(1, 4), rng.choice(['cut', 'killed', 'stopped'])
            if how == 'cut':
                cluster.network.isolate(away)
            else:
                end(cluster.nodes[away], how == 'stopped')
            for node in rng.sample([n for n in cluster.nodes if n != away or how == 'cut'], 2):
                run(cluster, node, 'INCR n', 'HINCRBY h f 1', 'RPUSH l %d' % count, *['SAVE'] * (rng.random() < 0.2))
                count += 1
            if how != 'cut' and rng.random() < 0.7:
                cluster.nodes[away].start()
            restart_all(cluster, how != 'cut' and rng.random() < 0.5)
            wait_until(lambda: int(cluster.wait_equal().get(b'n', (0, 0))[1]) >= count, 10, 'all has returned')
            cluster.wait_stable()
            got = cluster.wait_equal()
            equal((int(got[b'n'][1]), int(got[b'h'][1][0][1]), sorted(map(int, got[b'l'][1]))),
                  (count, count, list(range(count))))


@suite.test
def a_start_remembers_the_version_of_a_member_that_is_away(t):
    with Cluster(t, 2, DURABLE) as cluster:
        version = cluster.peer(1, 2)['version']
        equal(version, cluster.nodes[2].info()['weft_version'])
        for node in 1, 2:
            end(cluster.nodes[node], in_order=True)
        cluster.nodes[1].start()
        wait_until(lambda: cluster.info(1)['cluster_state'] == 'serving', 30, 'node 1 serves')
        equal(cluster.peer(1, 2)['version'], version)


@suite.test
def half_a_repair_deletes_nothing(t):
    with Cluster(t, 3, DURABLE) as cluster:
        end(cluster.nodes[3], True)
        run(cluster, 1, 'MSET ' + ' '.join('k%d %s' % (i, 'v' * 100) for i in range(2000)), 'WAIT 1 25000')
        cluster.overflow_backlog(1)
        cluster.network.rates = {(1, 3): 20e3, (2, 3): 20e3}
        before = cluster.network.bytes_to(3)
        cluster.nodes[3].launch()
        wait_until(lambda: cluster.network.bytes_to(3) > before + 50e3, 20, 'the repair is under way')
        cluster.nodes[3].kill()
        cluster.network.rates = {}
        restart_all(cluster)
        equal(len(cluster.wait_equal()), 2000)


@suite.test
def nodes_that_start_together_wait_for_the_one_that_loads_longest(t):
    with Cluster(t, 3, [*DURABLE, '--cluster-start-wait-ms', 60000]) as cluster:
        for node in 1, 2:
            end(cluster.nodes[node], True)
        run(cluster, 3, 'DEBUG POPULATE 100000', 'SET last 1', 'SAVE')
        restart_all(cluster, True)
        equal([run(cluster, node, 'DBSIZE') for node in cluster.nodes], [[100001]] * 3)


@suite.test
def a_forgotten_node_brings_back_no_deleted_key(t):
    with Cluster(t, 3, DURABLE) as cluster:
        run(cluster, 1, 'SET deleted 1', 'WAIT 2 25000')
        settle_and_save(cluster, 1, 2, 3)
        cluster.network.isolate(3)
        run(cluster, 1, 'CLUSTER FORGET 3')
        wait_until(lambda: cluster.info(2)['cluster_peers'] == '1', 30, 'both have forgotten it')
        run(cluster, 1, 'SET theirs 1', 'DEL deleted')
        settle_and_save(cluster, 1, 2)
        run(cluster, 3, 'SET own 1', 'SAVE')
        restart_all(cluster)
        wait_until(lambda: sorted(cluster.wait_equal()) == [b'own', b'theirs'], 10, 'both sides have all')


BEFORE = ['MSET set 10 taken 10 lost 10 deleted 10 text a older a newer a gone a', 'HSET h f 10 g 10', 'ZADD z 10 m',
          'HSET hash a 1', 'SADD members a', 'SADD removed a b', 'SADD source x', 'SADD stored a',
          'RPUSH jobs a b a c d', 'RPUSH dropped a b', 'RPUSH queue a b a', 'RPUSH array a b',
          'RPUSH drained a',
          'XADD x 1-1 f 1', 'XGROUP CREATE x stays 0', 'XGROUP CREATE x goes 0',
          'XREADGROUP GROUP stays quits STREAMS x >', 'XADD log 1-1 f 1']
IN_ONE = ['MSET flushed 1 counted 1 late 1', 'SADD members a']     # database 1
EARLY = ['INCR set', 'INCR taken', 'INCR deleted', 'APPEND text b', 'SET older theirs', 'HINCRBY h f 1',
         'SET timed 1 EX 1000',
         'ZINCRBY z 1 m', 'HSET hash b 1', 'SADD members b', 'SADD removed a', 'SADD stored b', 'RPUSH jobs e',
         'RPUSH dropped c', 'RPUSH drained b', 'XADD log 2-2 f 2', 'SELECT 1', 'INCR counted', 'SADD members b']
APART = ['SET set 100', 'INCR set', 'GETSET taken 0', 'GETSET lost 0', 'DEL deleted', 'APPEND text c', 'SET older own',
         'SET timed 2', 'INCR timed',
         'SET newer own', 'SET gone own', 'HSET h f 100', 'HDEL h g', 'ZADD z 100 m', 'DEL hash members dropped log',
         'SADD members c', 'SREM removed a b', 'SUNIONSTORE stored source', 'LPOP jobs 2', 'RPOP jobs', 'RPUSH jobs f',
         'LPOP drained', 'LPUSH queue n', 'RPOP queue', 'LSET array 0 c',
         'XGROUP DESTROY x goes', 'XGROUP DELCONSUMER x stays quits',
         'SELECT 1', 'FLUSHDB', 'SET behind 1']
LATE = ['INCRBY set 10', 'DEL timed', 'SET newer theirs', 'DEL gone', 'SET lost 5', 'HINCRBY h g 2',
        'EXPIRE older 1000', 'SELECT 1', 'SET late 2']
MERGED = {b'set': b'112', b'taken': b'1', b'lost': b'5', b'deleted': b'1', b'text': b'abc', b'older': b'own',
          b'timed': b'1',
          b'newer': b'theirs', b'h': ((b'f', b'101'), (b'g', b'2')), b'z': [b'm', b'101'], b'hash': ((b'b', b'1'),),
          b'members': (b'b', b'c'), b'removed': (b'a',), b'source': (b'x',), b'stored': (b'b', b'x'),
          b'jobs': [b'a', b'c', b'e', b'f'], b'dropped': [b'c'], b'drained': [b'b'],
          b'queue': [b'n', b'a', b'b'], b'array': [b'c', b'b'],
          b'x': [[b'1-1', [b'f', b'1']]], b'log': [[b'2-2', [b'f', b'2']]]}


def both_sides_change(t, meet_again):
    """Node 3 is cut off, and both sides change the same keys. However they meet again, it ends as merging does."""
    with Cluster(t, 3, DURABLE) as cluster:
        run(cluster, 1, *BEFORE, 'SELECT 1', *IN_ONE, 'WAIT 2 25000')
        cluster.wait_equal()
        settle_and_save(cluster, 1, 2, 3)
        cluster.network.isolate(3)
        in_turn(cluster, (1, EARLY), (3, APART), (1, LATE))
        meet_again(cluster)
        wait_for(lambda: values(cluster), MERGED)
        got = cluster.wait_equal()
        equal([key for key, value in got.items() if value[2] > 0], [b'older'])
        equal([(group[0], group[2], group[3]) for group in got[b'x'][3]], [(b'stays', [], [])])
        wait_until(lambda: run(cluster, 1, 'SELECT 1', 'MGET flushed counted late behind', 'SMEMBERS members')[1:] ==
                   [[None, b'1', b'2', b'1'], [b'b']], 10, 'FLUSHDB has taken what it had seen')
        t.stop_all()


def kill_and_start(cluster):
    cluster.nodes[3].kill()
    cluster.heal(settles=False)
    cluster.nodes[3].start()


def save_and_kill(cluster):
    run(cluster, 3, 'SAVE')
    kill_and_start(cluster)


def overflow_and_heal(cluster):
    for node in cluster.nodes:
        cluster.overflow_backlog(node)
    cluster.network.heal()


def save_and_restart_all(cluster):
    for node in cluster.nodes:
        run(cluster, node, 'SAVE')
    restart_all(cluster)


def heal_only(cluster):
    cluster.network.heal()


WAYS = [kill_and_start, save_and_kill, overflow_and_heal, restart_all, save_and_restart_all]


@suite.test
def restarts_and_repairs_end_as_merging_does(t):
    for meet_again in heal_only, *WAYS:
        both_sides_change(t, meet_again)


CHANGES = {     # of key K, with an element E and a number N
    'n': ['SET K N', 'INCRBY K N', 'INCRBY K N', 'GETDEL K', 'SET K N PXAT 4000000000N'],
    't': ['SET K E', 'APPEND K E', 'APPEND K E'],
    'b': ['SET K EE', 'SETRANGE K 1 c', 'SETBIT K 4 1'],
    'h': ['HSET K E N', 'HINCRBY K E N', 'HDEL K E'],
    's': ['SADD K E', 'SADD K E', 'SREM K E', 'SUNIONSTORE K source'],
    'z': ['ZADD K N E', 'ZINCRBY K N E', 'ZREM K E'],
    'l': ['RPUSH K N N1', 'LPUSH K N', 'LPOP K', 'RPOP K', 'LTRIM K 1 -1'],
    'x': ['XADD K N-1 f E', 'XADD K N-1 f E', 'XTRIM K MAXLEN 1'],
}


def random_changes(rng, keys, count):
    """The lines of so many phases."""
    phases, number = [[] for _ in range(count)], 10000
    for phase in phases:
        for key in keys:
            for _ in range(rng.randrange(3)):
                number += 1
                line = rng.choice(CHANGES[key[0]] * 2 + ['DEL K', 'PEXPIREAT K 4000000000N']).split()
                phase.append(' '.join(line[:1] + [x if x in ('PXAT', 'MAXLEN') else x.replace('K', key).replace(
                    'E', rng.choice('ab')).replace('N', str(number)) for x in line[1:]]))
    return phases


def end_as_they_would_merge(t, sides, ways):
    """`sides` are nodes that do not hear each other, and write in this order."""
    rng = random.Random(int(os.environ.get('WEFT_RESTART_SEED', '1')))
    phases = random_changes(rng, ['%s%d' % (kind, i) for kind in CHANGES for i in range(KEYS)], 2 + len(sides))

    def outcome(meet_again):
        with Cluster(t, 3, [*DURABLE, '--appendfsync', 'everysec']) as cluster:
            run(cluster, 1, 'SADD source b c', *phases[0], 'WAIT 2 25000')
            settle_and_save(cluster, 1, 2, 3)
            run(cluster, 2, *phases[1], 'WAIT 2 25000')     # WALs have these, and snapshots do not
            cluster.wait_stable()
            for node in set(sides) - {1}:
                cluster.network.isolate(node)
            in_turn(cluster, *zip(sides, phases[2:]))
            for node in cluster.nodes:
                run(cluster, node, 'SELECT 2', 'INCR synced', 'WAITAOF 1 0 0')
            meet_again(cluster)
            cluster.wait_equal()
            cluster.wait_stable()
            got = cluster.wait_equal()
            t.stop_all()
            return got
    merged, wrong = outcome(heal_only), []
    for meet_again in ways:
        got = outcome(meet_again)
        differ = [key for key in sorted({*got, *merged}) if got.get(key) != merged.get(key)]
        for key in differ[:6]:
            print(meet_again.__name__, [[x for x in lines if x.split()[1] == key.decode()] for lines in phases],
                  got.get(key), 'merged:', merged.get(key))
        wrong += differ
    equal(wrong, [])


@suite.test
def random_changes_end_as_they_would_merge(t):
    end_as_they_would_merge(t, [1, 3, 1, 3], WAYS)


def two_meet_first(cluster):
    cluster.nodes[3].kill()
    cluster.heal(settles=False)
    for node in 1, 2:
        run(cluster, node, 'SELECT 2', 'SET met 1', 'WAIT 1 25000')


@suite.test
def so_do_those_of_three_sides(t):
    def then(step):
        return lambda cluster: (two_meet_first(cluster), step(cluster))
    end_as_they_would_merge(t, [1, 2, 3, 2, 1, 3], [then(lambda cluster: cluster.nodes[3].start()), then(restart_all)])


@suite.test
def what_all_had_does_not_return(t):
    """Also a change that has lost, and left the value as it was."""
    with Cluster(t, 3, DURABLE) as cluster:
        run(cluster, 3, 'INCR n', 'WAIT 2 25000')
        cluster.network.isolate(3)
        changes = 'SET text %d', 'HSET h f %d', 'ZADD z %d m', 'SET n %d'
        in_turn(cluster, (3, [x % 57 for x in changes]), (1, [x % 58 for x in changes]))
        cluster.network.heal()
        run(cluster, 3, 'INCR last', 'WAIT 2 25000')
        cluster.wait_equal()
        cluster.wait_stable()
        for node in cluster.nodes:
            run(cluster, node, 'SAVE')
        restart_all(cluster)
        cluster.wait_stable()
        equal(values(cluster),
              {b'text': b'58', b'h': ((b'f', b'58'),), b'z': [b'm', b'58'], b'n': b'58', b'last': b'1'})
        equal([cluster.repairs(node) for node in cluster.nodes], [0, 0, 0])


@suite.test
def increments_are_taken_once_and_only_by_who_saw_them(t):
    with Cluster(t, 3, DURABLE) as cluster:
        run(cluster, 2, 'INCR set', 'INCR deleted', 'SELECT 1', 'INCR flushed', 'WAIT 2 25000')
        cluster.network.isolate(2)
        cluster.network.isolate(3)
        in_turn(cluster, (3, ['MSET set 50 deleted 50', 'SELECT 1', 'SET flushed 50']),
                (2, ['INCRBY set 10', 'INCRBY deleted 10', 'INCRBY unseen 10', 'SELECT 1', 'INCRBY flushed 10']),
                (1, ['SET set 100', 'SET unseen 100', 'DEL deleted unseen', 'SELECT 1', 'FLUSHDB']),
                (3, ['DEL unseen']))
        two_meet_first(cluster)
        restart_all(cluster)
        for node in cluster.nodes:      # wait_equal() compares only database 0
            equal(run(cluster, node, 'SET synced 1', 'WAIT 2 25000')[1], 2)
        cluster.wait_equal()
        cluster.wait_stable()
        equal(run(cluster, 1, 'MGET set deleted unseen', 'SELECT 1', 'GET flushed')[::2],
              [[b'110', b'10', b'10'], b'60'])      # unlike DEL, FLUSHDB spares an older SET that it has not seen


@suite.test
def a_node_keeps_tombstones_for_missing_members_until_they_are_forgotten(t):
    with Cluster(t, 3, DURABLE) as cluster:
        run(cluster, 1, 'SET k 1', 'WAIT 2 25000')
        for server in cluster.nodes.values():
            server.kill()
        cluster.nodes[1].args += ['--cluster-seeds', cluster.network.address(1)]
        cluster.nodes[1].start()
        run(cluster, 1, 'DEL k', 'CLUSTER NODES')

        def remembers():
            info = cluster.info(1)
            return (info['cluster_unsettled_keys'], info['cluster_horizon_held_by']) == ('1', '2')
        wait_until(remembers, 60, 'it remembers the key for node 2')
        time.sleep(0.3)
        true(remembers(), 'it still does')
        run(cluster, 1, 'CLUSTER FORGET 2', 'CLUSTER FORGET 3')
        wait_until(lambda: cluster.info(1)['cluster_unsettled_keys'] == '0', 10, 'all is settled')


@suite.test
def an_increment_on_what_another_has_set_returns_once(t):
    with Cluster(t, 5, DURABLE) as cluster:
        for one in 4, 5:
            for other in 1, 2, 3:
                cluster.network.cut(one, other)
        run(cluster, 4, 'SET n 10', 'HSET h f 10')
        wait_until(lambda: run(cluster, 5, 'GET n', 'HGET h f') == [b'10', b'10'], 10, 'one has heard the other')
        run(cluster, 5, 'INCR n', 'HINCRBY h f 1')
        wait_until(lambda: run(cluster, 4, 'GET n', 'HGET h f') == [b'11', b'11'], 10, 'and the other the one')
        run(cluster, 4, 'SAVE', 'ZADD z 10 m')
        wait_until(lambda: run(cluster, 5, 'ZCARD z') == [1], 10, 'again')
        run(cluster, 5, 'ZINCRBY z 1 m')
        wait_until(lambda: run(cluster, 4, 'ZSCORE z m') == [b'11'], 10, 'and again')
        for node in 4, 5:
            cluster.nodes[node].kill()
        cluster.heal(settles=False)
        at_once(lambda node: cluster.nodes[node].start(), (4, 5))
        wait_for(lambda: values(cluster), {b'n': b'11', b'h': ((b'f', b'11'),), b'z': [b'm', b'11']})


@suite.test
def a_return_does_not_wait_for_the_dead(t):
    with Cluster(t, 3, DURABLE) as cluster:
        cluster.network.isolate(3)
        run(cluster, 3, 'INCR n')
        cluster.nodes[2].kill()
        kill_and_start(cluster)
        wait_until(lambda: run(cluster, 1, 'GET n') == [b'1'], 30, 'it has returned')
        cluster.nodes[2].start()
        wait_for(lambda: values(cluster), {b'n': b'1'})


def has_recorded_its_copies(server):
    """A new node stores that in the background. Until then, a restart makes it wait for all members."""
    record = pathlib.Path(server.dir, 'weft-data', 'partitions')
    return record.exists() and record.read_bytes()[33:65] == bytes(32)      # no partition is incomplete


@suite.test
def a_node_that_was_cut_off_while_the_others_restarted_merges(t):
    with Cluster(t, 3, DURABLE) as cluster:
        run(cluster, 1, 'MSET n 10 deleted 1', 'WAIT 2 25000')
        cluster.network.isolate(3)
        run(cluster, 3, 'INCR n', 'SET its 3')
        for node in 1, 2:
            wait_until(lambda: has_recorded_its_copies(cluster.nodes[node]), 30, 'it has recorded its copies')
            end(cluster.nodes[node], False)
        at_once(lambda node: cluster.nodes[node].start(), [1, 2])
        run(cluster, 2, 'INCRBY n 100', 'DEL deleted')
        cluster.network.heal()
        wanted = {b'n': b'111', b'its': b'3'}
        wait_until(lambda: {key: x[1] for key, x in cluster.wait_equal().items()} == wanted, 20, 'all has returned')


@suite.test
def nodes_with_empty_disks_wait_for_the_last_copy(t):
    with Cluster(t, 3, DURABLE) as cluster:
        run(cluster, 1, 'MSET n 10 kept 1 both old', 'WAIT 2 25000')
        run(cluster, 3, 'INCR n')
        for node, server in cluster.nodes.items():
            end(server, True)
            if node != 3:
                shutil.rmtree(os.path.join(server.dir, 'weft-data'))
                server.awaits_data = False
        at_once(lambda node: cluster.nodes[node].start(), [1, 2])
        wait_until(lambda: 'It does not answer' in cluster.info(1)['cluster_waits_for'], 60, 'it misses node 3')
        true(cluster.nodes[1].conn().call('SET', 'both', 'lost')[1].startswith(b'LOADING'), 'it takes no write')
        cluster.nodes[3].start()
        cluster.settle()
        run(cluster, 1, 'SET both new')
        wanted = {b'n': b'11', b'kept': b'1', b'both': b'new'}
        wait_until(lambda: {key: x[1] for key, x in cluster.wait_equal().items()} == wanted, 20, 'all has returned')


if __name__ == '__main__':
    suite.main()
