#!/usr/bin/python3
"""A node serves, reports ready, gives a backup and archives only with its data, or says that its copy is outdated
(src/cluster/wholeness/wholeness.h)."""
import os
import random
import shutil
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from archives import Bucket, writer_of  # noqa: E402
from cluster import QUICK, Cluster, end, number, start_member  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from homes import homed, insist, others, wait_home, wait_said  # noqa: E402
from placement import DURABLE, key_on, local_keys, placed, set_factor  # noqa: E402
from queries import fails  # noqa: E402
from resp import ConnectionClosed, plain  # noqa: E402
import server as servers  # noqa: E402
import web  # noqa: E402

suite = Suite('wholeness')

KEYS = 1500
WAITS = b'This node lacks data of node'     # it is logged once the start wait is over
MISSING = b'KEYS ARE MISSING'


def fill(cluster, node):
    noise = random.Random(1)
    with cluster.nodes[node].conn() as c:
        replies = c.pipeline([('SET', 'filled:%d' % i, noise.randbytes(1000)) for i in range(KEYS)])
    equal(set(replies), {('+', b'OK')})


def is_ready(server):
    return web.ask(server, '/health/ready').status == 200


def slow_down(cluster, node):
    """A copy takes about a minute."""
    cluster.network.rates = {(other, node): 2e4 for other in cluster.nodes if other != node}


def start_empty(server, wait_ms=5000):
    """After a crash and on a new disk. It may still answer LOADING. It reaches its seeds within the default wait."""
    server.kill()
    shutil.rmtree(os.path.join(server.dir, 'weft-data'), ignore_errors=True)
    os.truncate(server.log_path, 0)
    server.awaits_data = False
    server.args += ['--cluster-start-wait-ms', str(wait_ms)]
    server.start()


def set_grace(cluster, ms, nodes):
    for node in nodes:
        cluster.call(node, 'CONFIG', 'SET', 'cluster-grace-ms', ms)


def ask_for_backup(server):
    c = server.conn()
    c('REPLCONF', 'rdb-only', 1)
    c.send([('SYNC',)])
    return c


def receive_backup(c):
    """The file, or the text of the error."""
    with c, c.sock.makefile('rb') as stream:
        line = b'\n'
        while line == b'\n':
            line = stream.readline()
        return stream.read(int(line[1:])) if line.startswith(b'$') else line.decode()


def back_up(server):
    return receive_backup(ask_for_backup(server))


@suite.test
def a_node_that_loses_its_links_while_it_copies_is_not_ready(t):
    for size, factor in (2, 'all'), (3, 2):
        args = [*QUICK, '--save', '', '--cluster-replication-factor', factor]
        with Cluster(t, size, args, http=True) as cluster:
            cluster.settle(copies=2)
            fill(cluster, 1)
            cluster.wait_stable()
            share, s = local_keys(cluster, 1), cluster.nodes[1]
            slow_down(cluster, 1)
            start_empty(s)
            wait_until(lambda: number(cluster, 1, 'repaired_keys'), 60, 'the copy has begun')
            cluster.network.isolate(1)
            cluster.network.close_cut_links()
            wait_said(s, WAITS)
            true(not is_ready(s), 'it is not ready')
            cluster.network.rates = {}
            cluster.network.heal()
            wait_until(lambda: is_ready(s), 60, 'it is ready')
            equal(local_keys(cluster, 1), share)
            true(MISSING not in s.log(), 'it has served nothing outdated')
        t.stop_all()


@suite.test
def an_outdated_copy_waits_from_its_last_contact(t):
    with Cluster(t, 2, ['--durable', '--cluster-start-wait-ms', 3000, '--cluster-backlog-size', '1mb']) as cluster:
        s = cluster.nodes[1]
        cluster.call(1, 'MSET', *(word for i in range(5000) for word in (i, 1)))
        cluster.wait_stable()
        end(s, in_order=True)
        fill(cluster, 2)
        cluster.overflow_backlog(2)
        slow_down(cluster, 1)
        s.awaits_data = False
        s.start()
        wait_until(lambda: int(s.info('server')['uptime_in_seconds']) > 4 and number(cluster, 1, 'peers'), 60,
                   'it has been copying for longer than the start wait')
        cut_at = time.monotonic()
        cluster.network.isolate(1)
        cluster.network.close_cut_links()
        cluster.settle(up_to='ready')
        true(time.monotonic() - cut_at > 2.5, 'it has waited again')
        wait_said(s, MISSING)
        s.restart()
        cluster.settle(up_to='ready')
        true('members with later writes' in back_up(s), 'a restart does not make it whole')


@suite.test
def a_new_node_copies_an_outdated_copy(t):
    with Cluster(t, 3, ['--durable', *QUICK, '--cluster-backlog-size', '1mb'], first=2) as cluster:
        s = cluster.nodes[1]
        cluster.call(1, 'MSET', *(word for i in range(5000) for word in (i, 1)))
        cluster.wait_stable()
        end(s, in_order=True)
        fill(cluster, 2)
        cluster.overflow_backlog(2)
        slow_down(cluster, 1)
        s.awaits_data = False
        s.start()
        wait_until(lambda: number(cluster, 1, 'repaired_keys'), 60, 'the repair has begun')
        cluster.lose(2)
        cluster.network.rates = {}
        cluster.network.isolate(2)
        cluster.network.close_cut_links()
        wait_said(s, MISSING)
        new = cluster.add(3, settles=False)
        equal(new.conn()('EXISTS', *range(5000)), 5000)
        wait_said(new, MISSING)


@suite.test
def no_command_takes_the_partitions_of_absent_holders_for_empty(t):
    with Cluster(t, 3, [*DURABLE, '--cluster-replication-factor', 1, '--cluster-grace-ms', 100], http=True,
                 each=lambda node: ['--cluster-enabled', 'yes'] * (node == 2)) as cluster:
        cluster.settle(copies=1)
        s, key = cluster.nodes[1], key_on(cluster, 3)
        kept = key_on(cluster, 1)
        s.conn().pipeline([('FT.CREATE', 'index', 'SCHEMA', 'n', 'NUMERIC'), ('SET', key, 'old'), ('SET', kept, 1)])
        cluster.wait_stable()
        end(cluster.nodes[3], in_order=True)
        wait_until(lambda: number(cluster, 1, 'partitions_missing'), 60, 'the grace is over')
        s.restart()
        wait_until(lambda: is_ready(s), 60, 'it is ready for its other partitions')
        everywhere = ('DBSIZE',), ('KEYS', '*'), ('RANDOMKEY',), ('FLUSHALL',), ('FT.SEARCH', 'index', '*')
        named = (('GET', key), ('SET', key, 'new', 'NX'), ('DEL', key), ('BLPOP', key, 0), ('WATCH', key),
                 ('EVAL', 'return redis.call("GET", KEYS[1])', 1, key))
        for node, more in (1, [('MGET', kept, key)]), (2, [('SCAN', 0)]):
            with cluster.nodes[node].conn() as c:
                for words in *everywhere, *named, *more:
                    fails(c.call(*words), 'CLUSTERDOWN', 'CLUSTER FORGET')
        with s.conn() as c:
            cursor = 0
            while (reply := c.call('SCAN', cursor, 'COUNT', 1000))[0] != '-':
                cursor = int(plain(reply)[0])
                true(cursor, 'a scan does not end without these keys')
            equal(c('GET', kept), b'1')
        cluster.nodes[3].start()
        equal(insist(s, 'GET', key), b'old')

        cluster.settle(copies=1)
        cluster.lose(3)
        cluster.call(1, 'CLUSTER', 'FORGET', 3)
        cluster.settle(copies=1)
        equal((cluster.call(1, 'MGET', key, kept), number(cluster, 1, 'partitions_missing')), ([None, b'1'], 0))


@suite.test
def a_node_that_has_not_finished_its_first_copy_serves_only_once_its_source_is_forgotten(t):
    for args in ['--topology', 'active-active'], ['--save', '']:
        with Cluster(t, 2, [*QUICK, '--cluster-grace-ms', 100, *args], http=True) as cluster:
            fill(cluster, 2)
            cluster.wait_stable()
            s = cluster.nodes[1]
            slow_down(cluster, 1)
            start_empty(s, 500)
            wait_until(lambda: number(cluster, 1, 'repaired_keys'), 60, 'the copy has begun')
            cluster.lose(2)
            cluster.network.isolate(2)
            cluster.network.close_cut_links()
            for restarts in range(1 + ('--topology' in args)):
                if restarts:
                    s.restart()
                wait_for(lambda: s.conn().call('DBSIZE'), lambda reply: b'CLUSTER FORGET' in reply[1], 'the error')
                true(not is_ready(s) and number(cluster, 1, 'partitions_missing'), 'it says so')
            cluster.call(1, 'CLUSTER', 'FORGET', 2)
            wait_until(lambda: is_ready(s), 60, 'it is ready')
            true(cluster.call(1, 'DBSIZE') < KEYS, 'it serves what it has')
        t.stop_all()


@suite.test
def a_new_disk_waits_for_the_other_holder(t):
    with placed(t, 3, 2, *DURABLE, '--cluster-grace-ms', 600000) as cluster:
        key, value = key_on(cluster, 2, 3), random.Random(1).randbytes(100000)
        cluster.call(2, 'SET', key, value)
        cluster.wait_stable()
        end(cluster.nodes[3], in_order=True)
        start_empty(cluster.nodes[2])
        wait_said(cluster.nodes[2], WAITS)
        fails(cluster.nodes[1].conn().call('GET', key), 'CLUSTERDOWN')

        set_grace(cluster, 100, [1, 2])
        for node in 1, 2:
            wait_until(lambda: number(cluster, node, 'partitions_missing'), 60, 'node %d counts it' % node)
            fails(cluster.nodes[node].conn().call('GET', key), 'CLUSTERDOWN')

        cluster.network.rates = {(1, 2): 1e5, (3, 2): 1e5}   # the holder is back well before its keys are
        cluster.nodes[3].start()
        for node in 1, 2:
            wait_until(lambda: not number(cluster, node, 'partitions_missing'), 60, 'node %d has all' % node)
        true(insist(cluster.nodes[2], 'GET', key) == value, 'the first reply has the key')
        cluster.network.rates = {}
        true(cluster.wait_equal()[key.encode()][1] == value, 'all nodes read it')


@suite.test
def a_partition_that_was_about_to_move_waits_for_its_holder(t):
    with placed(t, 2, 1, *DURABLE, '--cluster-grace-ms', 600000) as cluster:
        keys = [key_on(cluster, 2, prefix=prefix) for prefix in 'xyz']
        fill(cluster, 2)
        for key in keys:
            cluster.call(2, 'SET', key, random.Random(1).randbytes(2000000))
        cluster.call(2, 'WAITAOF', 1, 0, 0)
        slow_down(cluster, 1)
        cluster.call(2, 'CLUSTER', 'DRAIN')
        wait_until(lambda: number(cluster, 1, 'partitions_assigned') == 256, 60, 'the move has begun')
        end(cluster.nodes[2], in_order=False)
        cluster.network.rates = {}
        for restarts in False, True:
            if restarts:
                os.truncate(cluster.nodes[1].log_path, 0)
                cluster.nodes[1].restart()
            wait_said(cluster.nodes[1], WAITS)
            fails(cluster.nodes[1].conn().call('EXISTS', keys[0]), 'CLUSTERDOWN')
        cluster.heal(settles=False)
        cluster.nodes[2].start()
        equal([insist(cluster.nodes[1], 'STRLEN', key) for key in keys], [2000000] * 3)


@suite.test
def an_intact_disk_with_empty_partitions_waits_for_nobody(t):
    for factor in 'all', 1:
        args = [*DURABLE, '--cluster-replication-factor', factor, '--cluster-grace-ms', 600000]
        with Cluster(t, 2, args, http=True) as cluster:
            cluster.settle(copies=1 if factor == 1 else 2)
            key, s = key_on(cluster, 1) if factor == 1 else 'k', cluster.nodes[1]
            cluster.lose(2)
            s.restart()
            wait_until(lambda: is_ready(s), 60, 'it is ready')
            equal((cluster.call(1, 'GET', key), number(cluster, 1, 'partitions_missing')), (None, 0))
            true(MISSING not in s.log() and WAITS not in s.log(), s.log_tail())

            end(s, in_order=True)
            with open(os.path.join(s.dir, 'weft-data', 'partitions'), 'r+b') as record:
                record.write(b'\1\2\3')
            s.awaits_data = False
            s.start()
            wait_said(s, b'Empty partitions count as lost')
            wait_said(s, WAITS)
        t.stop_all()


@suite.test
def a_dead_holder_is_replaced_by_a_node_that_has_handed_it_writes(t):
    def write(value):
        equal(insist(cluster.nodes[1], 'HSET', key + 'hash', value, 1), 1)
        insist(cluster.nodes[1], 'INCRBY', key + 'counter', value)

    with placed(t, 2, 1, *DURABLE) as cluster:
        key = key_on(cluster, 2)
        for value in 1, 100:    # the second time, it hands over writes of the origin that it took the first time
            set_factor(cluster, 1, 'all')
            cluster.settle(copies=2)
            write(value)
            set_factor(cluster, 1, 1)
            cluster.settle(copies=1)
            end(cluster.nodes[2], in_order=False)
            cluster.call(1, 'CLUSTER', 'FORGET', 2)
            cluster.settle([1], copies=1)
            write(10 * value)
            cluster.nodes[2].start()
            cluster.settle(up_to='linked')
            if value == 100:
                cluster.settle(copies=1)
        equal(sorted(cluster.call(2, 'HKEYS', key + 'hash')), [b'1', b'10', b'100', b'1000'])
        equal(cluster.call(2, 'GET', key + 'counter'), b'1111')


@suite.test
def after_a_restore_with_home_keys_ready_means_that_commands_work(t):
    source = t.start()
    source.conn().pipeline([('RPUSH', 'list:%d' % i, 'a', 'b', 'c') for i in range(20000)])
    path = os.path.join(source.dir, 'backup.rdb')
    with open(path, 'wb') as backup:
        backup.write(back_up(source))
    with Cluster(t, 3, ['--cluster-home-keys', '*'], each=lambda node: ('--import', path) * (node == 1), http=True,
                 settles=False) as cluster:
        for node, s in cluster.nodes.items():
            wait_until(lambda: is_ready(s), 120, 'node %d is ready' % node, 0.002)
            equal((number(cluster, node, 'home_keys_moving'), cluster.call(node, 'LLEN', 'list:1')), (0, 3))


@suite.test
def a_backup_has_every_home_write_that_was_acknowledged_before_it(t):
    with homed(t, 3, '--appendonly', 'yes', '--save-rdb', 'yes', keys='*') as cluster:
        home = wait_home(cluster)
        node = others(cluster, home)[0]
        fill(cluster, home)
        slow_down(cluster, node)
        start_empty(cluster.nodes[node], 600000)     # on this link, heartbeats come too seldom to keep a home
        wait_said(cluster.nodes[node], b'Ready to accept connections')
        wait_said(cluster.nodes[node], b'is the home')
        equal(cluster.nodes[node].conn().call('SAVE')[0], '-')
        equal(cluster.nodes[node].info('persistence')['save_rdb_last_status'], 'err')
        waiting = ask_for_backup(cluster.nodes[node])
        wait_until(lambda: cluster.nodes[node].info('replication')['connected_slaves'] == '1', 60, 'it is asked')
        cluster.network.rates = {}
        equal(receive_backup(waiting).count(b'filled:'), KEYS)

        cluster.network.delay_s = 0.1     # the other follower's acknowledgement commits it
        insist(cluster.nodes[home], 'SET', 'newest', 1)
        true(b'newest' in back_up(cluster.nodes[node]), 'it has the last write')
        cluster.network.delay_s = 0

        cluster.nodes[node].args += ['--cluster-start-wait-ms', '5000']
        cluster.restart(node)
        cluster.network.isolate(node)
        refusal = back_up(cluster.nodes[node])
        true('reaches no home' in refusal, 'without a home it fails by name: %s' % refusal)
        wait_said(cluster.nodes[node], b'has reached no home')


@suite.test
def an_empty_node_that_has_reached_no_seed_gives_no_backup(t):
    port = servers.free_port()
    first = start_member(t, 1, *QUICK, seeds=[port], awaits_data=False)
    wait_until(lambda: int(first.info()['uptime_in_seconds']) > 1, 60, 'its start wait is over')
    fails(first.conn().call('SYNC'), 'LOADING')
    start_member(t, 2, *QUICK, port=port, seeds=[first.cluster_port]).conn()('SET', 'written', 1)
    wait_for(lambda: back_up(first), lambda file: isinstance(file, bytes) and b'written' in file)


@suite.test
def the_archive_shows_a_lag_and_changes_hands_while_its_writer_does_not_reach_the_home(t):
    bucket = Bucket(t, '--archive-lease', '3s', '--durable')
    with homed(t, 3, *bucket.args) as cluster:
        writer = writer_of(cluster)
        if wait_home(cluster) == writer:
            cluster.call(writer, 'SENTINEL', 'FAILOVER', 'mymaster')
        home = wait_home(cluster, but=writer)
        cluster.network.cut(writer, home)
        written_ms = time.time() * 1000
        insist(cluster.nodes[home], 'SET', 'h:late', 1)
        answered_ms = time.time() * 1000 + 1

        def is_archived():
            try:
                infos = {node: s.info('archive') for node, s in cluster.nodes.items()}
            except (ConnectionClosed, ConnectionError):     # a former master that is cut off closes its clients
                return False
            newest_ms = int(infos[writer].get('archive_newest_time_ms', 0))
            true(newest_ms <= answered_ms, 'the writer claims %d ms after the cut' % (newest_ms - written_ms))
            return any(int(x.get('archive_newest_time_ms', 0)) > answered_ms
                       for x in infos.values() if x['archive_state'] == 'shipping')
        wait_until(is_archived, 120, 'another member has archived the write', 0.05)
        equal(bucket.node('--archive-read-only', 'yes').conn()('GET', 'h:late'), b'1')


if __name__ == '__main__':
    suite.main()
