#!/usr/bin/python3
"""LOAD STAGE PRIMARY: a snapshot from a running server, and with FOLLOW its stream until LOAD FINISH."""
import os
import pathlib
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import as_replica  # noqa: E402
import certificates  # noqa: E402
import masters  # noqa: E402
import resp  # noqa: E402
import samples  # noqa: E402
import server as servers  # noqa: E402
from cluster import Cluster, direct_members  # noqa: E402
from harness import Suite, equal, true, wait_for  # noqa: E402
from homes import homed, insist, others, wait_home, wait_said  # noqa: E402
from loads import library, rests_in, status  # noqa: E402
from queries import OK, fails, wait_info  # noqa: E402

suite = Suite('load-primary')
WAL = ['--appendonly', 'yes']
ID = masters.Puppet.ID


def stage(c, port, *options):
    return c('LOAD', 'STAGE', 'PRIMARY', '127.0.0.1', port, *options)


def start(c, state):
    c('LOAD', 'START', rests_in(c, 'staged')['id'])
    return rests_in(c, state)


def follow(c, port, *options):
    stage(c, port, *options, 'FOLLOW')
    return start(c, 'following')


def follow_puppet(c, keys):
    puppet = masters.Puppet()
    stage(c, puppet.port, 'FOLLOW')
    puppet.offer(masters.snapshot(keys))
    start(c, 'following')
    return puppet


def place_of(primary):
    info = primary.info('replication')
    return info['master_replid'], int(info['master_repl_offset'])


def reach(c, offset, field='offset'):
    found = wait_for(lambda: status(c), lambda now: now[field] >= offset or now['error'], field)
    equal(found['error'], '')


def wait_error(c, state, text):
    found = wait_for(lambda: status(c), lambda now: now['error'], 'an error')
    true(found['state'] == state and text in found['error'], repr(found))
    return found


def finish(c, *place):
    equal(wait_for(lambda: c.call('LOAD', 'FINISH', *place), lambda reply: b'TRYAGAIN' not in reply[1]), OK)
    rests_in(c, 'done')


@suite.test
def a_cluster_follows_redis_through_a_cut_and_a_failover(t):
    primary = masters.real(t, 'redis8', '--stream-node-max-entries', 4)
    old, line = primary.conn(), masters.Line(primary)
    with homed(t, 3, *WAL, keys='*') as cluster:
        home = wait_home(cluster)
        node = cluster.nodes[others(cluster, home)[0]]
        c = node.conn()
        c('SET', 'from before', 1)
        stage(c, cluster.nodes[home].port, 'FOLLOW')
        wait_error(c, 'failed', 'cannot load from itself')
        stage(c, node.port, 'FOLLOW')
        wait_error(c, 'failed', 'cannot load from itself')
        old('SET', 'flushed', 1)
        follow(c, line.port)
        true(',port=0,' in primary.info('replication')['slave0'], 'Sentinels learn no address')
        for member in cluster.nodes.values():
            wait_for(lambda member=member: member.conn().call('GET', 'flushed'), ('$', b'1'))
            for words in ('SET', 'k', 1), ('FLUSHALL',), ('EVAL', "return redis.call('set', 'k', 1)", 0):
                fails(member.conn().call(*words), 'READONLY')
        old('FLUSHALL')
        samples.fill(primary.conn(), 'redis8')
        old.pipeline([('SWAPDB', 0, 1), ('FUNCTION', 'LOAD', library('late'))])
        writer = as_replica.Writer(primary, 1)
        line.left = 1234
        writer.write(1000)
        writer.stop()
        reach(c, place_of(primary)[1])
        cluster.network.isolate(home)   # it goes on applying, in vain
        old.pipeline([('SELECT', 2), *[('RPUSH', 'once', i) for i in range(100)]])
        wait_home(cluster, others(cluster, home), but=home)
        cluster.heal()
        c = node.conn()
        as_replica.settle(primary, node)
        old('CLIENT', 'PAUSE', 600_000, 'WRITE')
        finish(c, *place_of(primary))
        equal(primary.info('stats')['sync_full'], '1')
        true(as_replica.same(primary, node) > 100, 'there are keys')
        equal([c('FCALL', 'late', 0), insist(cluster.nodes[home], 'SET', 'k', 1)], [7, b'OK'])


@suite.test
def a_restart_and_a_new_primary_resume_exactly(t):
    primary = masters.real(t, 'valkey9', '--repl-diskless-sync', 'no')
    replica = masters.real(t, 'valkey9', '--replicaof', '127.0.0.1', primary.port)
    wait_info(replica, master_link_status='up')
    node, old = t.start(WAL), primary.conn()
    old('SELECT', 5)
    follow(node.conn(), primary.port)
    for compacts in True, False:
        reach(node.conn(), place_of(primary)[1], 'durable_offset')
        old.pipeline([('INCR', 'n')] * 500)
        if compacts:
            wait_for(lambda: node.conn().call('SAVE'), OK)
        node.kill()
        old('INCR', 'n')
        fails(node.start().conn().call('SET', 'k', 1), 'READONLY')
    equal(old('WAIT', 2, 0), 2)
    primary.kill()
    wait_info(replica, master_link_status='down')
    replica.conn().pipeline([('REPLICAOF', 'NO', 'ONE'), ('SELECT', 5), ('INCR', 'n')])
    c = node.conn()
    wait_for(lambda: status(c)['waits_for'], lambda text: 'link to the primary' in text)
    c('LOAD', 'RESUME', '127.0.0.1', replica.port)
    reach(c, place_of(replica)[1])
    finish(c, *place_of(replica))
    node.kill()
    equal(node.start().conn().pipeline([('SELECT', 5), ('INCR', 'n')])[1], (':', 1004))
    found = rests_in(node.conn(), 'done')
    equal((found['source'], found['replid']), ('primary 127.0.0.1:%d' % replica.port, place_of(replica)[0]))


@suite.test
def the_password_is_used_over_tls_and_kept_nowhere(t):
    primary, secret = certificates.start(t), b'open-sesame'
    old = primary.conn()
    old.pipeline([('SET', 'k', 1), ('ACL', 'SETUSER', 'ada', 'on', b'>' + secret, '+psync', '+replconf', '+ping'),
                  ('CONFIG', 'SET', 'requirepass', 'other')])
    node = t.start([*WAL, *certificates.options(), '--slowlog-log-slower-than', 0, '--slowlog-max-len', 100_000])
    c, monitor = node.conn(), node.conn()
    monitor('MONITOR')
    for options, error in (['TLS'], 'NOAUTH'), (['TLS', 'AUTH', 'bob', secret], 'WRONGPASS'), ([], 'primary'):
        stage(c, primary.tls_port, *options)
        wait_error(c, 'failed', error)
    login = (primary.tls_port, 'AUTH', 'ada', secret, 'TLS')
    follow(c, *login)
    c('LOAD', 'RESUME', '127.0.0.1', *login)
    old('INCR', 'k')
    wait_for(lambda: c('GET', 'k'), b'2')
    reach(c, status(c)['offset'], 'durable_offset')
    c('ECHO', 'last')
    seen = [c('SLOWLOG', 'GET', -1), status(c), c('INFO', 'everything')]
    true('RESUME' in repr(seen[0]), 'SLOWLOG has the commands')
    while '"last"' not in repr(seen[-1]):
        seen.append(monitor.read())
    node.kill()
    seen += [path.read_bytes().rstrip(b'\0') for path in pathlib.Path(node.dir).rglob('*') if path.is_file()]
    true(secret.decode() not in repr(seen), 'the password is nowhere')
    old('INCR', 'k')
    c = node.start().conn()
    wait_error(c, 'interrupted', 'LOAD RESUME')
    wait_said(node, b'waits for an operator')
    c('LOAD', 'RESUME', '127.0.0.1', *login)
    wait_for(lambda: c('GET', 'k'), b'3')


@suite.test
def a_primary_that_restarts_empty_changes_nothing(t):
    node = t.start(WAL)
    c = node.conn()
    puppet = follow_puppet(c, {b'k': b'1'})
    offset = 1000 + puppet.say('INCR k', 'SET expired 1 PXAT 5')
    puppet.say('MULTI', 'INCR k')
    puppet.hang_up()
    puppet.ID = b'cd' * 20
    puppet.offer(masters.snapshot({}))
    equal(wait_error(c, 'interrupted', 'another history')['offset'], offset)
    node.restart()
    c = node.conn()
    wait_error(c, 'interrupted', 'LOAD FINISH FORCE')
    fails(c.call('INCR', 'k'), 'READONLY')
    fails(c.call('LOAD', 'FINISH', ID, offset + 1), 'ERR', 'interrupted')
    equal(c('DBSIZE'), 2, 'the start has kept the expired key')
    finish(c, 'FORCE')
    equal(c('INCR', 'k'), 3)


@suite.test
def only_the_primary_expires_and_evicts_until_the_exact_end(t):
    with homed(t, 1, keys='*') as cluster:
        for node in t.start(), cluster.nodes[1]:
            c = node.conn()
            puppet = follow_puppet(c, {b'k': b'1', b'gone': b'1'})
            c('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-random', 'maxmemory', 1, 'min-replicas-to-write', 1)
            before = 1000 + puppet.say('PEXPIREAT k 5', 'PEXPIREAT gone 5')
            reach(c, before, 'durable_offset')
            equal(c('MGET', 'k', 'gone'), [None, None])
            fails(c.call('LOAD', 'FINISH', ID, before + 1), 'TRYAGAIN')
            end = before + puppet.say('PERSIST k')
            reach(c, end + puppet.say('PING', 'PUBLISH a b'))
            c('CONFIG', 'SET', 'maxmemory', 0)
            fails(c.call('LOAD', 'FINISH', ID, before), 'ERR', 'written after')
            fails(c.call('LOAD', 'FINISH', 'cd' * 20, end), 'ERR', 'another history')
            finish(c, ID, end)
            equal(c('GET', 'k'), b'1')
            wait_info(node, expired_keys=1, evicted_keys=0)


@suite.test
def a_restart_above_maxmemory_evicts_nothing(t):
    node = t.start(WAL)
    puppet = follow_puppet(node.conn(), {b'%d' % i: b'v' * 20_000 for i in range(1000)})
    node.args += ['--maxmemory', '2mb', '--maxmemory-policy', 'allkeys-random']
    node.restart()
    equal(node.conn()('DBSIZE'), 1000)
    equal(puppet.accept(), [b'PSYNC', ID, b'1001'])


@suite.test
def a_command_that_fails_interrupts_the_load(t):
    c = t.start().conn()
    puppet = follow_puppet(c, {b'k': b'1'})
    offset = 1000 + puppet.say('INCR k')
    puppet.say('MULTI', 'INCR k', 'TS.ADD t 1 1', 'EXEC')
    wait_error(c, 'interrupted', 'TS.ADD')
    c('LOAD', 'RESUME', '127.0.0.1', puppet.port)
    equal(puppet.accept(), [b'PSYNC', ID, b'%d' % (offset + 1)])
    puppet.send(b'+CONTINUE\r\n')
    puppet.say('MULTI', 'INCR k', 'LPUSH k 1', 'EXEC')
    wait_error(c, 'interrupted', 'WRONGTYPE')
    fails(c.call('LOAD', 'RESUME', '127.0.0.1', puppet.port), 'ERR', 'part of a transaction')
    fails(c.call('LOAD', 'FINISH', ID, offset), 'ERR', 'part of a transaction')
    follow_puppet(c, {b'new': b'1'})
    equal(c('KEYS', '*'), [b'new'])
    c('LOAD', 'ABORT')
    rests_in(c, 'none')
    equal([c('DBSIZE'), c('SET', 'k', 1)], [0, b'OK'])


@suite.test
def commands_wait_in_a_file_until_the_start(t):
    values = [b'%d' % i * 20_000 for i in range(200)] + [b'x' * 2_000_000]
    stream = b''.join(resp.encode([b'RPUSH', b'list', value]) for value in values)
    node, puppet = t.start(), masters.Puppet()
    c, cut = node.conn(), len(stream) - 1_000_000
    stage(c, puppet.port, 'FOLLOW')
    puppet.offer(masters.snapshot({}))
    equal(puppet.hear(), [b'REPLCONF', b'ACK', b'0'])
    memory = int(node.info('memory')['used_memory'])
    puppet.send(stream[:cut])
    puppet.hang_up()
    equal(puppet.accept()[2], b'%d' % (1001 + cut))
    true(int(node.info('memory')['used_memory']) - memory < cut * 3 // 4, 'they are not in memory')
    c('CONFIG', 'SET', 'repl-backlog-disk-size', 0)     # the rest has to wait in the link
    puppet.send(b'+CONTINUE\r\n' + stream[cut:])
    start(c, 'following')
    finish(c, ID, 1000 + len(stream))
    true(c('LRANGE', 'list', 0, -1) == values, 'all arrive once, in order')


@suite.test
def bad_sources_change_nothing(t):
    node, puppet = t.start(), masters.Puppet()
    c, snapshot = node.conn(), masters.snapshot({b'k': b'new'})
    c('SET', 'k', 'old')
    for words, error in (('STAGE PRIMARY 127.0.0.1', 'syntax'), ('STAGE PRIMARY 127.0.0.1 0', 'port'),
                         ('STAGE PRIMARY u:p@127.0.0.1 0', 'host'), ('FINISH now', 'syntax'),
                         ('STAGE PRIMARY 127.0.0.1 %d AUTH pw' % puppet.port, 'syntax'),
                         ('FINISH FORCE', 'no load'), ('RESUME 127.0.0.1 %d' % puppet.port, 'no load')):
        fails(c.call('LOAD ' + words), 'ERR', error)
    with servers.refusing_socket() as closed:
        for port, options, error in ((closed.getsockname()[1], [], 'refused'), (node.port, [], 'from itself'),
                                     (puppet.port, ['TLS'], 'tls-ca-cert-file')):
            stage(c, port, *options)
            wait_error(c, 'failed', error)
    for data, length, error in (snapshot, 999, 'closed'), (snapshot[:-12], None, 'RDB'), (b'', None, 'RDB'):
        stage(c, puppet.port)
        puppet.offer(data, length)
        puppet.hang_up()
        wait_error(c, 'failed', error)
    stage(c, puppet.port, 'FOLLOW')
    for _ in range(2):
        puppet.offer(snapshot)
        puppet.hang_up()
    wait_error(c, 'failed', 'repl-backlog-size')
    equal(c('GET', 'k'), b'old')


@suite.test
def a_new_cluster_delays_a_load_until_all_keys_are_at_home(t):
    primary = t.start()
    members = [t.start([*args, '--topology', 'consistent'], awaits_data=False) for args in direct_members(3).values()]
    with members[0].conn() as c:
        reply = wait_for(lambda: c.call('LOAD', 'STAGE', 'PRIMARY', '127.0.0.1', primary.port, 'FOLLOW'),
                         lambda reply: 'TRYAGAIN' not in repr(reply) and 'LOADING' not in repr(reply), pause_s=0.001)
        equal(reply[0], ':', repr(reply))
        start(c, 'following')


@suite.test
def a_snapshot_leaves_and_enters_a_partitioned_cluster(t):
    with Cluster(t, 2, ['--cluster-replication-factor', 1]) as cluster:
        cluster.settle(copies=1)
        member, single = cluster.nodes[1], t.start()
        c = single.conn()
        member.conn().pipeline([('SET', i, i) for i in range(100)])
        stage(c, member.port, 'FOLLOW')
        wait_error(c, 'failed', 'only a part')
        stage(c, member.port)
        equal(start(c, 'done')['source'], 'primary 127.0.0.1:%d' % member.port)
        equal([c('DBSIZE'), c('INCR', 7)], [100, 8])
        c = member.conn()
        fails(c.call('LOAD', 'STAGE', 'PRIMARY', '127.0.0.1', single.port, 'FOLLOW'), 'ERR', 'FOLLOW needs')
        stage(c, single.port)
        equal(start(c, 'done')['replid'], place_of(single)[0])
        equal([c('DBSIZE'), c('INCR', 7)], [100, 9])


if __name__ == '__main__':
    suite.main()
