#!/usr/bin/python3
"""A node goes on while its disk hangs (src/cluster/state_write.h, src/io/spill.h, src/shard/disk_wait.h)."""
import hashlib
import os
import pathlib
import re
import select
import signal
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, start_member  # noqa: E402
from disk import Disk, scratch_files  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from homes import others, wait_home  # noqa: E402
from loads import rdb_file, rdb_strings, rests_in  # noqa: E402

suite = Suite('hung-disk')


@suite.test
def a_member_takes_writes_and_settings_and_stores_them_later(t):
    disk = Disk('preload')

    def prepare(node, server):
        server.env = disk.env if node == 1 else {}

    def each(node):
        return ['--dir', disk.path, *disk.args] if node == 1 else []

    def has_user():
        return b'latecomer' in cluster.call(1, 'ACL', 'USERS')
    args = [*QUICK, '--appendonly', 'yes', '--appendfsync', 'no', '--cluster-shared-settings', 'yes']
    with Cluster(t, 3, args, each=each, prepare=prepare) as cluster:
        cluster.settle()
        with disk.stalled():
            cluster.call(2, 'ACL', 'SETUSER', 'latecomer', 'on', '>secret')
            wait_until(has_user, 60, 'node 1 has the user')
            cluster.nodes[3].restart()    # the member table changes
            for step in range(20):
                cluster.call(3, 'SET', 'step', step)
                wait_until(lambda: cluster.call(1, 'GET', 'step') == b'%d' % step, 60, 'node 1 has the write')
            equal(disk.holds(b'latecomer', synced=True), False)
        wait_until(lambda: disk.holds(b'latecomer', synced=True), 60, 'the user is stored')


@suite.test
def a_server_log_that_hangs_holds_up_no_shard(t):
    disk = Disk('preload')
    path = pathlib.Path(disk.path, 'server.log')
    s = t.start(['--logfile', path, '--save', '', *disk.args], env=disk.env, start=False)
    s.launch()
    wait_until(lambda: path.exists() and b'Ready to accept' in path.read_bytes(), 60, 'it serves')
    with disk.stalled():
        replies = s.conn().pipeline([('DEBUG', 'LOG', '%d %s' % (i, 'x' * 300)) for i in range(9000)])
        equal(set(replies), {('+', b'OK')})
    wait_until(lambda: s.conn()('DEBUG', 'LOG', 'last') and b'LOG: last' in path.read_bytes(), 60, 'the log goes on')
    numbers = [int(number) for number in re.findall(rb'DEBUG LOG: (\d+) ', path.read_bytes())]
    true(2000 < len(numbers) < 9000, 'the queue has a bound: %d' % len(numbers))
    equal(numbers, list(range(len(numbers))))
    true(b'log lines could not be written to this log' in path.read_bytes(), 'it counts the others')


def check_answers_while_it_stages(disk, server, begin):
    with disk.stalled():
        begin()
        wait_until(lambda: scratch_files(server), 60, 'it writes a temporary file')
        for _ in range(200):
            with server.conn() as c:
                equal(c('PING'), b'PONG')


def fill(c, prefix):
    for i in range(24):
        c('SET', '%s%d' % (prefix, i), os.urandom(1 << 20))


@suite.test
def a_member_answers_while_it_stages_a_repair_or_a_copy_of_the_home_keys(t):
    for prefix in '{one}', 'h:':
        disk = Disk('preload')

        def prepare(node, server):
            server.env = disk.env if node == 3 else {}

        def each(node):
            return ['--dir', disk.path, *disk.args, '--shards', 1, '--replica-priority', 0] if node == 3 else []
        args = [*QUICK, '--save', '3600 1', '--cluster-backlog-size', '4mb', '--cluster-home-keys', 'h:*']
        with Cluster(t, 3, args, each=each, prepare=prepare) as cluster:
            cluster.settle()
            wait_until(lambda: wait_home(cluster) != 3, 60, 'another node is the home')
            home = wait_home(cluster)
            cluster.call(home, 'SET', 'h:old', 1)
            cluster.wait_same_digest()
            cluster.network.isolate(3)
            cluster.network.close_cut_links()
            fill(cluster.nodes[home].conn(), prefix)

            def begin():
                cluster.network.heal()
                wait_until(lambda: scratch_files(cluster.nodes[3]), 60, 'it writes a temporary file')
                cluster.call(3, 'SET', 'meanwhile', 1)
                for node in others(cluster, 3):
                    wait_until(lambda: cluster.call(node, 'GET', 'meanwhile'), 60, 'its write has arrived')
            check_answers_while_it_stages(disk, cluster.nodes[3], begin)
            cluster.wait_same_digest()


@suite.test
def a_causal_member_keeps_the_messages_that_wait_for_a_repair(t):
    disk = Disk('preload')

    def prepare(node, server):
        server.env = disk.env if node == 2 else {}

    def each(node):
        return ['--dir', disk.path, *disk.args] if node == 2 else []
    args = ['--consistency', 'causal', '--save', '3600 1', '--maxmemory', '100mb']
    with Cluster(t, 2, args, each=each, prepare=prepare) as cluster:
        c, listener = (cluster.nodes[node].conn() for node in (1, 2))
        listener('SUBSCRIBE', '{one}')
        with disk.stalled():
            large = [('SET', '{one}%d' % i, os.urandom(1 << 20)) for i in range(32)]
            c.pipeline([('MULTI',), *large, ('EXEC',), ('SET', '{one}', 1), ('PUBLISH', '{one}', 'after')])
            wait_until(lambda: scratch_files(cluster.nodes[2]), 60, 'it writes a temporary file')
            time.sleep(1)    # the link is paused for longer than frames may hold it up
        equal(listener.read()[1][2][1], b'after')


@suite.test
def a_node_answers_while_it_stages_a_load(t):
    disk, source = Disk('preload'), t.start(['--repl-diskless-sync-delay', 0])
    fill(source.conn(), 'key')
    server = t.start(['--dir', disk.path, *disk.args, '--shards', 1, '--save', ''], env=disk.env)
    c = server.conn()
    check_answers_while_it_stages(disk, server, lambda: c('LOAD', 'STAGE', 'PRIMARY', '127.0.0.1', source.port))
    rests_in(c, 'staged')


OK = ('+', b'OK')


def waiting_commands(server):
    """Another client asks, so the server has to be answering."""
    with server.conn() as c:
        rows = [dict(word.split('=', 1) for word in line.split()) for line in c('CLIENT', 'LIST').decode().splitlines()]
    return sorted(row['cmd'] for row in rows if row['wait'] == 'shards' and row['cmd'] != 'client|list')


def begin_waiting(server, *commands):
    """Returns the connection, whose last command waits while another client writes and reads."""
    before, c = len(waiting_commands(server)), server.conn()
    c.send(commands)
    wait_until(lambda: len(waiting_commands(server)) == before + 1, 60, 'the command waits')
    if commands[-1] != ('EXEC',):
        with server.conn() as other:
            equal(other.pipeline([('SET', 'k', 'v'), ('GET', 'k')]), [OK, ('$', b'v')])
    return c


@suite.test
def only_a_load_waits_to_learn_the_free_space(t):
    disk, data = Disk('preload'), rdb_file(rdb_strings(3, b'v' * (1 << 20)))
    server = t.start(['--dir', disk.path, *disk.args, '--save', ''], shards=1, env=disk.env)
    with disk.suffering('hanging-statvfs'):
        c = begin_waiting(server, ('LOAD', 'STAGE', 'UPLOAD', len(data)))
    load_id = c.read()[1]
    with disk.suffering('hanging-statvfs'):
        c('LOAD', 'DATA', load_id, 0, data)
        rests_in(c, 'staged')
        c = begin_waiting(server, ('LOAD', 'START', load_id))
    equal(c.read(), OK)
    rests_in(c, 'done')


@suite.test
def clients_are_served_while_the_backlog_learns_the_free_space(t):
    disk = Disk('preload')
    server = t.start(['--dir', disk.path, *disk.args, '--save', '', '--repl-timeout', 600], shards=1, env=disk.env)
    replica, c = t.start(['--replicaof', '127.0.0.1', server.port]), server.conn()
    wait_for(lambda: replica.info('replication')['master_link_status'], 'up')
    with replica.suspended(), disk.suffering('hanging-statvfs'):
        wait_until(lambda: c('SET', 'k', bytes(1 << 20)) and any(e.is_file() for e in os.scandir(disk.path)), 60,
                   'the backlog has made its file', 0)
        for _ in range(20):
            equal(c('PING'), b'PONG')
    c('SET', 'last', 1)
    wait_for(lambda: replica.conn()('GET', 'last'), b'1')
    equal(server.info('stats')['sync_full'], '1')


@suite.spread_test
def writes_of_every_kind_wait_for_the_wal_and_reads_do_not(t):
    disk = Disk('preload')
    server = t.start(['--dir', disk.path, *disk.args, '--appendonly', 'yes', '--appendfsync', 'no'], env=disk.env)
    reader, blocked = server.conn(), server.conn()
    reader('SET', 'first', 1)
    blocked.send([('BLPOP', 'list', 0)])
    wait_for(lambda: server.info('clients')['blocked_clients'], '1')
    library = "#!lua name=lib\nredis.register_function('f', function() return 1 end)"
    writes = ([('SADD', 'set', 'a')], [('SADD', 'set', 'a')], [('RPUSH', 'list', 'a')], [('FUNCTION', 'LOAD', library)],
              [('EVAL', "return redis.call('INCR', KEYS[1])", 1, 'n')],
              [('MULTI',), ('INCR', 'n'), ('INFO', 'server'), ('EXEC',)])
    clients = [server.conn() for _ in writes]
    clients[-1].pipeline(writes[-1][:-1])
    with disk.stalled():
        for c, commands in zip(clients, writes):
            c.send(commands[-1:])
        wait_for(lambda: reader('CLIENT', 'LIST').count(b'wait=commit'), len(writes) + 1)
        equal(reader('GET', 'first'), b'1')
        equal(select.select([c.sock for c in (*clients, blocked)], [], [], 0)[0], [])
    equal([c.read()[0] for c in (*clients, blocked)], list(':::$:**'))


def start_with_files(t, disk, *args, shards=1):
    config, users = (pathlib.Path(disk.path, name) for name in ('weft.conf', 'users.acl'))
    config.write_text('aclfile %s\n' % users)
    users.write_text('')
    return t.start(['--save', '', *args], shards=shards, config=str(config), env=disk.env), config, users


@suite.test
def an_upload_waits_for_the_disk(t):
    disk, data, cut = Disk('preload'), rdb_file(rdb_strings(6, b'v' * (1 << 20))), 5 << 20
    server = t.start(['--dir', disk.path, *disk.args, '--save', ''], shards=1, env=disk.env)
    c = server.conn()
    with disk.stalled():
        load_id = c('LOAD', 'STAGE', 'UPLOAD', len(data))
        equal(c('LOAD', 'DATA', load_id, 0, data[:cut]), cut)
        aborted = begin_waiting(server, ('LOAD', 'DATA', load_id, cut, data[cut:]))
        c('LOAD', 'ABORT')
        equal(aborted.read()[0], '-')
        load_id = c('LOAD', 'STAGE', 'UPLOAD', len(data))
        equal(c('LOAD', 'DATA', load_id, 0, data[:cut]), cut)
        last = begin_waiting(server, ('LOAD', 'DATA', load_id, cut, data[cut:]))
    equal(last.read(), (':', len(data)))
    rests_in(c, 'staged')
    c('LOAD', 'START', load_id)
    rests_in(c, 'done')
    equal((c('DBSIZE'), c('STRLEN', 'new:5')), (6, 1 << 20))


@suite.test
def files_of_settings_and_users_are_written_in_order(t):
    disk = Disk('preload')
    for backend, shards, seconds in ('auto', 1, 2221), ('epoll', 1, 2222), ('auto', 3, 2223):
        server, config, users = start_with_files(t, disk, '--io', backend, shards=shards)
        c, name = server.conn(), b'late%d' % seconds
        with disk.stalled():
            c('CONFIG', 'SET', 'timeout', 1111)
            c('ACL', 'SETUSER', 'early')
            clients = [begin_waiting(server, ('CONFIG', 'REWRITE'))]
            begin_waiting(server, ('ACL', 'SAVE')).close()
            c('CONFIG', 'SET', 'timeout', seconds)
            c('ACL', 'SETUSER', name)
            for words in ('ACL', 'SAVE'), ('ACL', 'LOAD'), ('CONFIG', 'REWRITE'):
                clients.append(begin_waiting(server, words))
            equal(('timeout' in config.read_text(), users.read_text()), (False, ''))
        equal([client.read() for client in clients], [OK] * 4)
        for path, text in (config, b'timeout %d' % seconds), (users, name):
            equal((text in path.read_bytes(), disk.holds(text, synced=True)), (True, True))
        equal(sorted(c('ACL', 'USERS')), [b'default', b'early', name])


@suite.test
def a_transaction_waits_for_its_file_and_so_does_a_stop(t):
    disk = Disk('preload')
    server, config, users = start_with_files(t, disk)
    with disk.stalled():
        c = begin_waiting(server, ('MULTI',), ('CONFIG', 'SET', 'timeout', 1111), ('CONFIG', 'REWRITE'), ('EXEC',))
    equal([c.read() for _ in range(4)][-1], ('*', (OK, OK)))
    true('timeout 1111' in config.read_text(), config.read_text())
    c('ACL', 'SETUSER', 'last')
    with disk.stalled():
        begin_waiting(server, ('ACL', 'SAVE')).close()
        server.process.send_signal(signal.SIGTERM)
        true(c.at_end(), 'the stop has begun')
    equal(server.process.wait(60), 0)
    server.kill()
    true('user last' in users.read_text(), users.read_text())


@suite.test
def acl_load_waits_for_its_file(t):
    server, _, users = start_with_files(t, Disk('preload'))
    users.unlink()
    os.mkfifo(users)
    with open(users, 'r+b', buffering=0) as pipe:
        c = begin_waiting(server, ('ACL', 'LOAD'))
        pipe.write(b'user piped on nopass\n')
        wait_until(lambda: not select.select([pipe], [], [], 0)[0], 60, 'the server has read it')  # or it is lost
    equal((c.read(), sorted(c('ACL', 'USERS'))), (OK, [b'default', b'piped']))


@suite.test
def a_promoted_replica_takes_writes_before_it_has_stored_that(t):
    disk, primary = Disk('preload'), t.start()
    server = t.start(['--dir', disk.path, *disk.args, '--save', '3600 1'], shards=1, env=disk.env)
    marker = pathlib.Path(disk.path, 'weft-data', 'detached')
    server.conn()('REPLICAOF', '127.0.0.1', primary.port)
    wait_for(lambda: server.info('replication')['master_link_status'], 'up')
    with disk.stalled():
        c = begin_waiting(server, ('REPLICAOF', 'NO', 'ONE'))
    equal((c.read(), marker.exists()), (OK, True))
    equal((c('REPLICAOF', '127.0.0.1', primary.port), marker.exists()), (b'OK', False))


def start_on_disk(t, disk, node, *args, **how):
    args = [*QUICK, '--dir', disk.path, *disk.args, '--save', '3600 1', *args]
    return start_member(t, node, *args, env=disk.env, **how)


@suite.test
def changes_of_shared_settings_are_answered_when_they_are_stored(t):
    def is_shown(other, text):
        return text in repr([other('ACL', 'LIST'), other('CONFIG', 'GET', 'timeout')])
    digest = hashlib.sha256(b'sesame').hexdigest()
    changes = ((('ACL', 'SETUSER', 'latecomer'), 'latecomer'), (('CONFIG', 'SET', 'timeout', 987654), '987654'),
               (('ACL', 'LOAD'), 'loaded'), (('CONFIG', 'SET', 'requirepass', 'sesame'), digest))
    for shards in 1, 2:
        disk, users = Disk('preload'), pathlib.Path(t.server.dir, 'users.acl')
        users.write_text('')
        server = start_on_disk(t, disk, 1, '--cluster-shared-settings', 'yes', '--aclfile', users, shards=shards,
                               spread=True)
        other, clients = server.conn(), [server.conn() for _ in changes]
        users.write_text('user loaded on\nuser latecomer off\n')
        with disk.stalled():    # the first change begins a write, which lacks the others
            for c, (words, text) in zip(clients, changes):
                c.send([words, ('SET', text, 1)])
                wait_until(lambda shown=text: is_shown(other, shown), 60, 'the change is in force')
            equal(select.select([c.sock for c in clients], [], [], 0.2)[0], [])
            equal(other('DBSIZE'), 0, 'the next commands wait too')
        for c, (_, text) in reversed(list(zip(clients, changes))):
            equal((c.read(), disk.holds(text.encode(), synced=True), c.read()), (OK, True, OK))


@suite.test
def a_member_replicates_while_it_stores_the_id_of_a_merge(t):
    def field(s, name):
        return s.info('cluster')['cluster_' + name]

    def meet():
        return c('CLUSTER', 'MEET', '127.0.0.1', other.port, other.cluster_port)

    def found(s):
        wait_for(lambda: field(s, 'membership'), 'new')
        s.conn()('CLUSTER', 'CREATE')
        wait_for(lambda: field(s, 'state'), 'serving')
        return s
    disk, named = Disk('preload'), ['--cluster-name', 'shop']
    first = found(start_on_disk(t, disk, 1, *named, shards=1, awaits_data=False))
    other = found(start_member(t, 3, *QUICK, *named, awaits_data=False))
    second = start_member(t, 2, *QUICK, *named, seeds=[first.cluster_port])
    c, peer, own_id, other_id = first.conn(), second.conn(), field(first, 'id'), field(other, 'id')
    wait_for(lambda: meet() and field(first, 'split'), '1')
    with disk.stalled('timeline'):      # the ID would queue behind a stalled write of another file
        c('CLUSTER', 'MERGE', other_id)
        wait_until(lambda: list(pathlib.Path(disk.path).glob('*/*timeline?*')), 60, 'the ID is being written')
        for step in range(20):
            c('SET', 'step', step)
            wait_for(lambda: peer('GET', 'step'), b'%d' % step)
        equal(field(first, 'id'), own_id)
    wait_for(lambda: meet() and [field(s, 'id') for s in (first, second)], [other_id] * 2)
    true(disk.holds(other_id.encode(), synced=True), 'the ID is durable')


if __name__ == '__main__':
    suite.main()
