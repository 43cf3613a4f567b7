#!/usr/bin/python3
"""One RDB file of a cluster with a replication factor, and its import (src/cluster/backup/backup.h)."""
import glob
import os
import random
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, number  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import insist  # noqa: E402
from placement import KEYS, fill, key_on, placed, set_factor  # noqa: E402
from server import ServerFailed  # noqa: E402

suite = Suite('whole backup')


def back_up(server):
    path = os.path.join(server.dir, 'backup.rdb')
    done = subprocess.run(['redis-cli', '-p', str(server.port), '--rdb', path], capture_output=True, timeout=300)
    return path if done.returncode == 0 else done.stderr.decode()


def load(t, path):
    true(os.path.exists(path), path)
    return t.start(['--import', path, '--save', ''])


def contents(server):
    return Cluster.of(server).contents(1)


@suite.test
def any_member_gives_all_keys_and_each_imports_a_share(t):
    def witness(node):
        return ['--cluster-witness', 'yes'] * (node == 4)
    args = [*QUICK, '--cluster-replication-factor', 1, '--cluster-home-keys', 'h:*']
    with Cluster(t, 4, args, each=witness) as cluster:
        cluster.settle(copies=1)
        fill(cluster, 1)
        insist(cluster.nodes[1], 'RPUSH', 'h:jobs', 'a', 'b')
        timed = key_on(cluster, 3)
        cluster.call(1, 'HSETEX', timed, 'EX', 9999, 'FIELDS', 1, 'f', 1)
        cluster.call(2, 'SET', 'large', 'x' * 3000000)
        cluster.call(2, 'SADD', 'many', *range(50000))
        cluster.call(2, 'FUNCTION', 'LOAD', "#!lua name=lib\nredis.register_function('f', function() return 1 end)")
        data = cluster.contents(1)
        with ThreadPoolExecutor() as pool:
            paths = list(pool.map(back_up, cluster.nodes.values()))
    for path in paths[0], paths[3]:
        server = load(t, path)
        equal(contents(server), data)
        true(server.conn()('HTTL', timed, 'FIELDS', 1, 'f')[0] > 0, 'the field has its TTL')
        true(b'share' not in server.log(), 'the file is whole')
    with Cluster(t, 3, args, each=lambda node: ('--import', paths[1], '--import-share', '%d/3' % node)) as cluster:
        cluster.settle(copies=1)
        wait_until(lambda: cluster.nodes[1].conn().call('LLEN', 'h:jobs') == (':', 2), 60, 'the home keys are there')
        equal((cluster.contents(2), cluster.call(3, 'FCALL', 'f', 0)), (data, 1))
        for node in cluster.nodes:
            true(int(cluster.info(node)['cluster_repaired_keys']) < KEYS / 10, 'no share has been copied')


@suite.test
def a_backup_under_writes_and_moves_lacks_no_key(t):
    with placed(t, 3, 1) as cluster:
        cluster.nodes[1].conn().pipeline([('SET', 'kept:%d' % i, 'x' * 1000) for i in range(KEYS)])
        cluster.call(1, 'HSET', 'pairs', *(word for i in range(40000) for word in (i, 0)))
        with ThreadPoolExecutor(1) as pool:
            for factor in 2, 1:
                set_factor(cluster, 2, factor)
                backup = pool.submit(back_up, cluster.nodes[1])
                with cluster.nodes[2].conn() as c:
                    while not backup.done():
                        c.call('EVAL', "for i = 0, 39999, 400 do redis.call('HINCRBY', KEYS[1], i, 1) end", 1, 'pairs')
                restored = load(t, backup.result()).conn()
                equal((restored('DBSIZE'), restored('HLEN', 'pairs')), (KEYS + 1, 40000))
                equal(len(set(restored('HMGET', 'pairs', *range(0, 40000, 400)))), 1, 'a key is of one moment')


@suite.test
def a_node_that_holds_everything_gives_one_moment_beside_a_witness(t):
    names = ['turn:%d' % i for i in range(200)]
    with Cluster(t, 3, QUICK, each=lambda node: ['--cluster-witness', 'yes'] * (node == 3)) as cluster:
        cluster.settle(copies=2)
        c = cluster.nodes[1].conn()
        c.pipeline([('SET', 'kept:%d' % i, 'x' * 200) for i in range(10 * KEYS)] + [('SET', key, 0) for key in names])
        with ThreadPoolExecutor(1) as pool:
            backup = pool.submit(back_up, cluster.nodes[1])
            while not backup.done():
                c('EVAL', "for _, key in ipairs(KEYS) do redis.call('INCR', key) end", len(names), *names)
    restored = load(t, backup.result()).conn()
    equal(restored('DBSIZE'), 10 * KEYS + len(names))
    equal(len(set(restored('MGET', *names))), 1, 'values that were written together')


@suite.test
def a_node_that_is_drained_during_its_backup_lacks_no_key(t):
    with Cluster(t, 2, QUICK) as cluster:
        server = cluster.nodes[1]
        c = server.conn()
        c.pipeline([('SET', 'kept:%d' % i, 'x' * 1000) for i in range(20 * KEYS)])
        cluster.wait_stable()
        with ThreadPoolExecutor(1) as pool:
            backup = pool.submit(back_up, server)
            wait_until(lambda: server.info('stats')['sync_full'] == '1', 30, 'it has begun', 0.001)
            c('CLUSTER', 'DRAIN')
        equal(load(t, backup.result()).conn()('DBSIZE'), 20 * KEYS)


@suite.test
def a_backup_waits_for_a_large_value_on_a_slow_link(t):
    rate = 200000
    value = random.Random(1).randbytes(17 * rate)   # takes longer than the wait for an absent holder
    with placed(t, 2, 1) as cluster:
        key = key_on(cluster, 2)
        cluster.call(2, 'SET', key, value)
        cluster.network.rates[2, 1] = rate
        true(load(t, back_up(cluster.nodes[1])).conn()('GET', key) == value, 'the value is in the backup')


@suite.test
def a_backup_has_all_writes_before_its_request_while_another_is_made(t):
    with placed(t, 2, 1) as cluster:
        fill(cluster, 1)
        server, near = cluster.nodes[1], [key_on(cluster, 1, prefix='late%d' % i) for i in range(50)]
        cluster.network.delay_s = 0.2
        first = server.conn()
        first.send([('SYNC',)])
        wait_until(lambda: server.info('stats')['sync_full'] == '1', 30, 'the first has begun')
        server.conn().pipeline([('SET', key, 1) for key in near])
        with ThreadPoolExecutor(1) as pool:
            second = pool.submit(back_up, server)
            wait_until(lambda: server.info('stats')['sync_full'] == '2', 30, 'the second has been requested')
            cluster.network.delay_s = 0
        equal(load(t, second.result()).conn()('EXISTS', *near), len(near))


@suite.test
def a_backup_goes_on_without_one_holder_and_fails_without_both(t):
    with placed(t, 3, 2) as cluster:
        fill(cluster, 1)
        cluster.wait_stable()
        cluster.lose(3)
        equal(load(t, back_up(cluster.nodes[1])).conn()('DBSIZE'), KEYS)
        cluster.lose(2)
        true('no holder that answers' in back_up(cluster.nodes[1]), 'it is refused')


@suite.test
def a_backup_fails_while_partitions_have_no_holder(t):
    with placed(t, 4, 2, '--cluster-grace-ms', 1000, '--appendonly', 'yes') as cluster:
        fill(cluster, 1)
        cluster.wait_equal()
        holders = [cluster.nodes.pop(node) for node in (3, 4)]
        for server in holders:
            server.stop(keeps_dir=True)
        for _ in range(2):
            wait_until(lambda: all(number(cluster, node, 'partitions_missing') for node in cluster.nodes), 60,
                       'the grace is over')
            for server in cluster.nodes.values():
                true('no holder that answers' in back_up(server), 'it is refused')
            cluster.nodes[2].restart()
        cluster.nodes[3] = holders[0].start()
        cluster.settle(copies=2)
        wait_until(lambda: not any(number(cluster, node, 'partitions_missing') for node in cluster.nodes), 60,
                   'one holder is enough')
        wait_until(lambda: os.path.exists(back_up(cluster.nodes[1])), 60, 'a backup succeeds', 0.2)
        equal(load(t, os.path.join(cluster.nodes[1].dir, 'backup.rdb')).conn()('DBSIZE'), KEYS)


@suite.test
def a_replica_is_still_refused(t):
    with placed(t, 2, 1) as cluster:
        c = cluster.nodes[1].conn()
        c('REPLCONF', 'listening-port', 6380)
        for words in ('PSYNC', '?', -1), ('SYNC',):
            true(b'cannot have a replica' in c.call(*words)[1], repr(words))


@suite.test
def cluster_backup_gives_a_file_for_each_primary(t):
    with placed(t, 3, 2, '--cluster-enabled', 'yes') as cluster:
        server = cluster.nodes[1]
        subprocess.run(['redis-cli', '-c', '-p', str(server.port)], check=True, capture_output=True, text=True,
                       input=''.join('SET k%d 1\n' % i for i in range(100)))
        cluster.wait_stable()
        subprocess.run(['redis-cli', '--cluster', 'backup', server.address, server.dir], check=True, timeout=300,
                       capture_output=True)
        equal([load(t, path).conn()('DBSIZE') for path in glob.glob(server.dir + '/redis-node-*.rdb')], [100] * 3)


@suite.test
def a_wrong_share_is_named(t):
    server = t.start()
    server.conn()('SET', 'a', 1)
    path = back_up(server)
    for args, text in ((['--import', path, '--import-share', '4/3'], 'must be K/N'),
                       (['--import', path, '--import-share', '1/3'], 'needs a cluster'),
                       (['--import-share', '1/3'], 'needs `--import`')):
        try:
            t.start(args)
            said = ''
        except ServerFailed as failure:
            said = str(failure)
        true(text in said, said)


if __name__ == '__main__':
    suite.main()
