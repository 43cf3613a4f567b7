#!/usr/bin/python3
"""A node keeps its bound on memory under a flood of any kind, whichever of its queues is slow."""
import concurrent.futures
import contextlib
import os
import random
import re
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from disk import Disk, scratch_files  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed, others, wait_home  # noqa: E402
from peaks import LIMIT_MB as USUAL_MB, check_peak, starved  # noqa: E402
from queries import fails  # noqa: E402
import resp  # noqa: E402

suite = Suite('backpressure')
LIMIT_MB = USUAL_MB // 3
NODE = ('--maxmemory', LIMIT_MB << 20, '--save', '', '--auto-aof-rewrite-percentage', 0)
WAL = ('--appendonly', 'yes', '--appendfsync', 'no')    # or replies would wait for a sync that is overdue
COUNT = 60 * LIMIT_MB   # six times maxmemory
VALUE = random.Random(1).randbytes(100000)
WRITE = "redis.call('SET', KEYS[1], string.rep('0123456789', 10000)) return redis.call('INCR', KEYS[1] .. ':n')"
LIBRARY = """#!lua name=flood
redis.register_function('write', function(KEYS) %s end)
redis.register_function{function_name = 'read', callback = function() return 1 end, flags = {'no-writes'}}""" % WRITE
MESSAGES = [('PUBLISH', 'channel', VALUE)]


def writes(key='k'):
    """Each adds 100 KB to the queues. The requests of the scripts are so short that they all arrive at once."""
    script = ('EVAL', WRITE, 1, key)
    return ([('SET', key, VALUE)], [script], [('EVAL', '#!lua\n' + WRITE, 1, key)], [('FCALL', 'write', 1, key)],
            [('MULTI',), script, ('EXEC',)])


@contextlib.contextmanager
def flood(server, commands):
    """Sends without waiting for replies, like redis-cli --pipe. They are checked after the block."""
    def send():
        for _ in range(COUNT // 20):
            c.send_raw(requests)

    requests = b''.join(map(resp.encode, commands)) * 20
    with concurrent.futures.ThreadPoolExecutor() as pool, server.conn(timeout=120) as c:
        sender = pool.submit(send)
        yield sender
        replies = [c.read() for _ in range(COUNT * len(commands))]
        sender.result()
    equal([reply for reply in replies if reply[0] == '-'], [])


def empty_wal_queue(server):
    equal(server.conn(timeout=120).pipeline([('SET', 'first', 1), ('WAITAOF', 1, 0, 0)])[1][1][0], (':', 1))


def wait_backlog(c):
    wait_until(lambda: b'wait=backlog' in c('CLIENT', 'LIST'), 60, 'the flood waits')


def check_stalled_disk(server, disk, commands, *more):
    with server.conn() as c, contextlib.ExitStack() as stall:
        stall.enter_context(disk.stalled())
        with flood(server, commands) as sender, stall:
            wait_backlog(c)
            concurrent.futures.wait([sender], 0.3)
            reads = [('EXISTS', 'k'), ('PFCOUNT', 'absent'), ('EVAL_RO', 'return 1', 0), ('FCALL', 'read', 0),
                     ('EVAL', '#!lua flags=no-writes\nreturn 1', 0), *more]
            equal({kind for kind, _ in c.pipeline(reads)}, {':'})
    check_peak(server, commands[0][0], limit_mb=LIMIT_MB)


@suite.test
def all_writes_wait_for_the_wal_and_messages_do_not(t):
    disk = Disk('preload')
    server = t.start([*NODE, *WAL, '--dir', disk.path, *disk.args], env=disk.env)
    c = server.conn(timeout=120)
    c('FUNCTION', 'LOAD', LIBRARY)
    for commands in writes():
        empty_wal_queue(server)
        check_stalled_disk(server, disk, commands, *MESSAGES)
    equal(c('GET', 'k:n'), b'%d' % (4 * COUNT))


def check_large_script(server, disk, backlog_mb=0):
    script = "for i = 1, tonumber(ARGV[1]) do redis.call('SET', KEYS[1], i .. ARGV[2]) end return 1"
    with server.conn(timeout=120) as c:
        with disk.stalled():
            c.send([('EVAL', script, 1, 'k', COUNT, VALUE)])
            wait_until(lambda: scratch_files(server), 60, 'it writes a temporary file')
            fails(server.conn().call('GET', 'k'), 'BUSY')
        equal(c.read(), (':', 1))
        equal(list(c('WAITAOF', 1, 0, 0)), [1, 0])
        true(c('GET', 'k') == b'%d%s' % (COUNT, VALUE), 'the last value')
    check_peak(server, 'one script', backlog_mb, LIMIT_MB)


@suite.test
def a_large_script_waits_for_its_temporary_file(t):
    args = [*NODE, '--appendonly', 'yes', '--busy-reply-threshold', 1000]
    disk = Disk('preload')
    check_large_script(t.start([*args, '--dir', disk.path, *disk.args], env=disk.env), disk)
    disk = Disk('preload')

    def prepare(node, server):
        server.env = disk.env if node == 1 else {}
    with Cluster(t, 2, args, each=lambda node: ['--dir', disk.path, *disk.args] if node == 1 else [],
                 prepare=prepare) as cluster:
        cluster.settle()
        check_large_script(cluster.nodes[1], disk, min(256, LIMIT_MB // 4))


@suite.test
def scripts_and_messages_wait_for_the_backlog_of_replicas(t):
    disk = Disk('preload')
    server = t.start([*NODE, '--repl-timeout', 600, '--dir', disk.path, *disk.args], env=disk.env)
    server.conn()('FUNCTION', 'LOAD', LIBRARY)
    replica = t.start(['--replicaof', '127.0.0.1', server.port])
    wait_until(lambda: replica.info('replication')['master_link_status'] == 'up', 60, 'the full sync has ended')
    with replica.suspended():
        for commands in writes()[1], MESSAGES:
            check_stalled_disk(server, disk, commands)
    wait_until(lambda: replica.conn()('GET', 'k:n') == b'%d' % COUNT, 60, 'the replica has caught up')


def check_starved(server, commands, what):
    """The thread gets its CPU back once a fifth of the flood has run."""
    def count_calls():
        return int(server.info('stats')['total_commands_processed'])

    first = count_calls()
    with contextlib.ExitStack() as starving:
        starving.enter_context(starved(server, 'cluster'))
        with flood(server, commands), starving:
            wait_until(lambda: count_calls() > first + COUNT // 5, 120, 'the flood goes on', 0.1)
    check_peak(server, '%s %s' % (commands[0][0], what), min(256, LIMIT_MB // 4), LIMIT_MB)


@suite.test
def all_kinds_wait_for_a_cluster_thread_that_lacks_cpu_time(t):
    with Cluster(t, 2, NODE) as cluster:
        for commands in *writes()[:2], MESSAGES:
            check_starved(cluster.nodes[1], commands, 'on a member')
        cluster.wait_equal()
        equal(cluster.call(2, 'GET', 'k:n'), b'%d' % COUNT)


@suite.test
def so_they_do_over_a_slow_line_and_when_cut_off(t):
    with Cluster(t, 2, NODE) as cluster:
        cluster.network.delay_between({1: 'a', 2: 'b'}, 0.04)
        check_starved(cluster.nodes[1], writes()[1], 'over a slow line')
        cluster.network.isolate(1)
        check_starved(cluster.nodes[1], writes()[1], 'when cut off')
        cluster.heal()
        cluster.wait_equal()
        equal(cluster.call(2, 'GET', 'k:n'), b'%d' % (2 * COUNT))


@suite.test
def so_they_do_on_a_member_that_is_still_copying(t):
    with Cluster(t, 2, [*NODE, '--cluster-start-wait-ms', 200, '--save', '3600 1']) as cluster:
        server = cluster.nodes[1]
        server.stop(keeps_dir=True)
        cluster.call(2, 'SET', 'old', 1)
        cluster.network.isolate(1)
        server.start()
        wait_until(lambda: server.conn().call('EXISTS', 'old') == (':', 0), 60, 'it serves without the data')
        check_starved(server, writes()[1], 'without the data')
        cluster.heal()
        cluster.wait_equal()
        equal(list(cluster.call(1, 'MGET', 'old', 'k:n')), [b'1', b'%d' % COUNT])


@suite.test
def scripts_on_home_keys_wait_for_the_wal_of_the_home(t):
    disk = Disk('preload')
    with homed(t, 1, *NODE, *WAL, '--dir', disk.path, *disk.args, env=disk.env) as cluster:
        server = cluster.nodes[wait_home(cluster)]
        empty_wal_queue(server)
        with contextlib.ExitStack() as stall:
            stall.enter_context(disk.stalled())
            with flood(server, writes('h:k')[1]), stall:
                wait_backlog(server.conn())
        equal(server.conn()('GET', 'h:k:n'), b'%d' % COUNT)
        check_peak(server, 'scripts on home keys', min(256, LIMIT_MB // 4), LIMIT_MB)


@suite.test
def a_pipeline_that_is_forwarded_does_not_pile_up(t):
    with homed(t, 3, *NODE) as cluster:
        home = wait_home(cluster)
        entry = cluster.nodes[others(cluster, home)[0]]
        cluster.network.delay_between({node: node for node in cluster.nodes}, 0.002)
        for server in entry, cluster.nodes[home]:
            with flood(server, writes('h:k')[0]):
                pass
        for server in cluster.nodes.values():
            check_peak(server, 'a pipeline of home keys', min(256, LIMIT_MB // 4), LIMIT_MB)


@suite.test
def a_pipeline_does_not_pile_up_in_a_pause_or_behind_a_script(t):
    server = t.start([*NODE, '--busy-reply-threshold', 0])
    c, other = server.conn(), server.conn()
    for wait, begin, end in ((b'pause', ('CLIENT', 'PAUSE', 600000, 'WRITE'), ('CLIENT', 'UNPAUSE')),
                             (b'lock', ('EVAL', 'while true do end', 0), ('SCRIPT', 'KILL'))):
        other.send([begin])
        wait_until(lambda: re.search(rb'cmd=(eval|client.pause)', c('CLIENT', 'LIST')), 60, 'it has begun')
        with flood(server, writes()[0]) as sender:
            wait_until(lambda: b'wait=' + wait in c('CLIENT', 'LIST'), 60, 'the flood waits')
            concurrent.futures.wait([sender], 0.3)
            equal(c(*end), b'OK')
        other.read()
        other('PING')
    check_peak(server, 'other waits', limit_mb=LIMIT_MB)


@suite.test
def a_client_may_send_everything_before_it_reads(t):
    with homed(t, 2) as cluster:
        c = cluster.nodes[others(cluster, wait_home(cluster))[0]].conn(timeout=120)
        c.send([('SET', 'h:k', VALUE), ('GET', 'h:k')] * 400)
        true([c.read() for _ in range(800)] == [('+', b'OK'), ('$', VALUE)] * 400, 'all replies')


@suite.test
def a_flood_does_not_starve_other_clients(t):
    disk = Disk('preload')
    server = t.start([*NODE, *WAL, '--dir', disk.path, *disk.args], env=disk.env, shards=1)
    c, other = server.conn(), server.conn()
    empty_wal_queue(server)
    with contextlib.ExitStack() as stall:
        stall.enter_context(disk.stalled())
        with flood(server, writes()[1]), stall:
            wait_backlog(c)
            count = int(c('GET', 'k:n'))
            other.send([('INCRBY', 'k:n', 0)])
            wait_until(lambda: c('CLIENT', 'LIST').count(b'wait=backlog') == 2, 60, 'both wait')
    true(count < COUNT // 4, 'most of the flood has waited')
    equal(other.read(), (':', count))


if __name__ == '__main__':
    suite.main()
