#!/usr/bin/python3
"""Home keys lie in all partitions: shards write them at once, and no work needs a second copy of them."""
import concurrent.futures
import os
import random
import socket
import sys
import threading

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from archives import archived, lose_all, new_bucket  # noqa: E402
from cluster import number  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import ALWAYS, change, homed, insist, others, start_again, wait_home  # noqa: E402
from queries import fails  # noqa: E402
from random_writes import random_write  # noqa: E402
from releases import end  # noqa: E402

suite = Suite('partitions of home keys')

SMALL_RING = ('--cluster-backlog-size', '1mb')
DATA_MB = 64


def digest(server):
    with server.conn() as c:
        return c('DEBUG', 'DIGEST')


def peak_mb(server):
    with open('/proc/%d/status' % server.process.pid) as f:
        return next(int(line.split()[1]) for line in f if line.startswith('VmHWM')) // 1024


def write_until(server, seed, is_over):
    rng = random.Random(seed)
    with server.conn() as c:
        while not is_over.is_set():
            batch = [random_write(rng) for _ in range(20)]
            batch += [('APPEND', 'wide%d' % rng.randrange(2000), 'x') for _ in range(20)]
            # INFO makes the transaction stand still while others run.
            batch += [('MULTI',), random_write(rng), ('INFO', 'server'), random_write(rng), ('EXEC',)]
            if rng.randrange(10) == 0:
                batch.append(rng.choice([('SWAPDB', 0, 1), ('SWAPDB', 1, 2), ('SELECT', rng.randrange(3))]))
            if rng.randrange(100) == 0:
                batch.append(('FLUSHDB',))
            c.pipeline(batch)


@suite.spread_test
def snapshots_and_copies_follow_writes_on_all_shards(t):
    with homed(t, 3, *SMALL_RING, '--appendonly', 'yes', keys='*') as cluster:
        home = wait_home(cluster)
        away = others(cluster, home)[0]
        c = cluster.nodes[home].conn()
        c.pipeline([('SELECT', 5), ('SWAPDB', 5, 6)])
        cluster.wait_same_digest()
        end(cluster.nodes[away])
        c.pipeline([('SET', 'ballast%d' % i, 'b' * 2000) for i in range(2000)] + [('SWAPDB', 5, 7)])
        is_over = threading.Event()
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            writers = [pool.submit(write_until, cluster.nodes[home], seed, is_over) for seed in range(4)]
            try:
                start_again(cluster.nodes[away])
                wait_until(lambda: number(cluster, away, 'home_copies_taken'), 60, 'it has taken a copy')
                cluster.settle()
                for node in cluster.nodes:
                    cluster.call(node, 'SAVE')
            finally:
                is_over.set()
            for writer in writers:
                writer.result()
        wanted = cluster.wait_same_digest()
        for s in cluster.nodes.values():
            with s.conn() as last:
                last('CONFIG', 'SET', 'save', '')   # so that it starts from that snapshot and the WAL
            end(s)
        start_again(*cluster.nodes.values())
        equal([digest(s) for s in cluster.nodes.values()], [wanted] * 3)


@suite.test
def swapdb_is_an_entry_of_the_log(t):
    with homed(t, 3, *ALWAYS, keys='*') as cluster:
        home = wait_home(cluster)
        first, second = (cluster.nodes[node] for node in others(cluster, home))
        c, waiting = first.conn(), second.conn()
        c.pipeline([('SET', 'catalogue', 'blue'), ('SELECT', 1), ('SET', 'catalogue', 'green'), ('RPUSH', 'jobs', 1)])
        waiting.send([('BLPOP', 'jobs', 0)])
        wait_until(lambda: second.info('clients')['blocked_clients'] == '1', 60, 'it waits')
        equal(c('SWAPDB', 0, 1), b'OK')
        equal(waiting.read(), ('*', (('$', b'jobs'), ('$', b'1'))))
        equal((waiting('GET', 'catalogue'), c('GET', 'catalogue')), (b'green', b'blue'))
        cluster.nodes[home].kill()
        equal(insist(second, 'GET', 'catalogue'), b'green')
        start_again(cluster.nodes[home])
        cluster.settle()
        change(cluster, home, 'h:*')
        equal([insist(s, 'GET', 'catalogue') for s in cluster.nodes.values()], [b'green'] * 3, 'as an ordinary key')
        fails(first.conn().call('SWAPDB', 0, 1), 'ERR', 'not supported')


@suite.test
def the_next_home_knows_which_keys_are_in_use(t):
    """One learns it from the reads, and one that has restarted since from its peers."""
    hot = ['hot%d' % i for i in range(50)]
    cache = ('--maxmemory', '200mb', '--maxmemory-policy', 'allkeys-lru')

    def idle_s(server, key):
        with server.conn() as c:
            fields = dict(word.split(b':', 1) for word in c('DEBUG', 'OBJECT', key).split() if b':' in word)
        return int(fields[b'lru_seconds_idle'])
    with homed(t, 3, *cache, '--appendonly', 'yes', keys='*') as cluster:
        home = wait_home(cluster)
        follower = cluster.nodes[others(cluster, home)[0]]
        c = cluster.nodes[home].conn()
        c.pipeline([('SET', key, 1) for key in [*hot, 'cold']] + [('WAIT', 2, 0)])
        cluster.wait_same_digest()

        def knows():
            return idle_s(follower, 'cold') >= max(idle_s(follower, key) for key in hot) + 2
        wait_until(lambda: idle_s(follower, 'cold') >= 3, 60, 'the keys have aged')
        wait_until(lambda: c.pipeline([('GET', key) for key in hot]) and knows(), 60, 'it has heard of the reads')
        end(follower)
        start_again(follower)
        wait_until(knows, 60, 'it has asked a peer')


def fill(server, letter):
    with server.conn() as c:
        for first in range(0, DATA_MB * 100, 100):
            c.pipeline([('SET', 'k%d' % i, letter * 10000) for i in range(first, first + 100)])


@suite.test
def a_backup_and_a_start_after_a_copy_need_the_memory_once(t):
    with homed(t, 3, *SMALL_RING, '--appendonly', 'yes', '--auto-aof-rewrite-percentage', 0, '--save', '',
               '--repl-diskless-sync-delay', 0, keys='*') as cluster:
        home = wait_home(cluster)
        node = others(cluster, home)[0]
        follower = cluster.nodes[node]
        fill(cluster.nodes[home], 'a')
        cluster.wait_same_digest()
        cluster.call(node, 'SAVE')
        end(follower)
        start_again(follower)
        cluster.settle()
        usual = peak_mb(follower)
        with socket.create_connection(('127.0.0.1', follower.port), 120) as s, s.makefile('rb') as answer:
            s.sendall(b'SYNC\r\n')
            true(next(line for line in answer if line.strip()).startswith(b'$'), 'the backup is written')
        true(peak_mb(follower) < usual + DATA_MB // 2, 'a backup: from %d to %d MB' % (usual, peak_mb(follower)))

        end(follower)
        fill(cluster.nodes[home], 'b')
        start_again(follower)
        wait_until(lambda: number(cluster, node, 'home_copies_taken'), 60, 'it has taken a copy')
        # A start holds the end of the WAL in memory, as far as no later block says that it was synced.
        follower.conn().pipeline([('SET', 'last', 1), ('WAITAOF', 1, 0, 0), ('SET', 'last', 2)])
        wanted = cluster.wait_same_digest()
        end(follower)
        start_again(follower)
        equal(digest(follower), wanted)
        true(peak_mb(follower) < usual + DATA_MB // 2, 'a start: %d MB instead of %d' % (peak_mb(follower), usual))


@suite.test
def shares_are_joined_with_one_state_of_the_home_keys(t):
    bucket = new_bucket(t)
    with homed(t, 3, *bucket.args, '--cluster-replication-factor', 1, keys='*') as cluster:
        cluster.settle(copies=1)
        fill(cluster.nodes[wait_home(cluster)], 'a')
        cluster.wait_same_digest()
        usual = min(map(peak_mb, cluster.nodes.values()))
        archived(cluster)
        lose_all(cluster)
    alone = bucket.node('--archive-read-only', 'yes')
    equal(alone.conn()('DBSIZE'), DATA_MB * 100)
    true(peak_mb(alone) < usual + DATA_MB * 3 // 4, 'a restore: %d MB instead of %d' % (peak_mb(alone), usual))
    status, text = bucket.verify()
    true(status == 0 and '%d keys' % (DATA_MB * 100) in text, text)


if __name__ == '__main__':
    suite.main()
