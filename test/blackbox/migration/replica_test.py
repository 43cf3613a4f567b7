#!/usr/bin/python3
"""weft follows a master (docs/start/migration.md): Redis 7.0, 8.0 and Valkey 9 under writes of every kind, without a
difference afterwards; links that break, masters that die or are hostile; what clients and the log see meanwhile.

WEFT_MIGRATION_COMMANDS: so many each real server gets; WEFT_MIGRATION_SEED."""
import os
import random
import subprocess
import sys
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, '..', '..', 'support'))
import masters  # noqa: E402
import resp  # noqa: E402
import samples  # noqa: E402
import server as servers  # noqa: E402
from as_replica import Writer, catch_up, follow, same, settle  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from queries import wait_info  # noqa: E402

suite = Suite('replica')
COMMANDS = int(os.environ.get('WEFT_MIGRATION_COMMANDS', '5000'))
SEED = int(os.environ.get('WEFT_MIGRATION_SEED', '1'))
READONLY = ('-', b"READONLY You can't write against a read only replica.")


# ---------------------------------------------------------------- real masters

def rare_things(c, suffix):
    """Its own payloads of every type; a stream whose last ID is below a deleted one, as Redis 7.0 allows."""
    c('SELECT', 5)
    c.pipeline([('HSET', 'timed', 'f', 1, 'g', 2), ('HPEXPIREAT', 'timed', samples.FAR_MS, 'FIELDS', 1, 'f')])
    for key in c('KEYS', '*'):
        c('RESTORE', key + suffix, 0, c('DUMP', key))
    key = b'set back' + suffix
    c.pipeline([('XADD', key, '5-5', 'a', 'b'), ('XDEL', key, '5-5'), ('XSETID', key, '1-1')])
    if suffix == b':late':  # weft keeps the highest deleted ID at the last one; from here on they agree again
        for key in (b'set back:early', b'set back:early:late', key):
            c.pipeline([('XADD', key, '6-6', 'a', 'b'), ('XDEL', key, '6-6')])


def migrate(t, peer, diskless, own_keys):
    """From the first byte to the switch and a kill behind it, with a line that breaks and shards that come and go."""
    r = random.Random(SEED)
    master = masters.real(t, peer, '--repl-diskless-sync', diskless, '--stream-node-max-entries', 4)
    samples.fill(master.conn(), peer)
    rare_things(master.conn(), b':early')
    node = t.start(args=['--appendonly', 'yes'])
    if own_keys:
        node.conn()('SET', 'from before', 1)
    writer, line = Writer(master, SEED), masters.Line(master)
    writer.write(COMMANDS // 4)
    follow(node, line)
    wait_info(node, master_link_status='up')
    breaks = max(2, COMMANDS // 20000)
    for i in range(breaks):
        line.left = r.randrange(1, 5000)
        node.conn()('CONFIG', 'SET', 'shards', r.randint(1, 4))
        wait_info(node, master_partial_syncs=i + 1)
        writer.write(COMMANDS * 3 // 4 // breaks)
    writer.stop()
    rare_things(master.conn(), b':late')
    settle(master, node)
    equal(master.info('stats')['sync_partial_ok'], str(breaks))
    state = wait_info(node, master_full_syncs=1, master_link_status='up', aof_rewrite_in_progress=0)
    equal(state['master_replid'], master.info('replication')['master_replid'])
    equal(node.info('keyspace').keys(), master.info('keyspace').keys())
    wait_until(lambda: node.conn()('DBSIZE') == master.conn()('DBSIZE'), 5, 'as many keys, the dead included')
    with node.conn() as c:
        equal(c('REPLICAOF', 'NO', 'ONE'), b'OK')
        equal(c('WAITAOF', 1, 0, 0), [1, 0])
    node.kill()
    print('    %d commands, %d keys' % (writer.said, same(master, node.start())))


@suite.test
def from_redis7(t):
    migrate(t, 'redis7', 'no', False)


@suite.test
def from_redis8(t):
    migrate(t, 'redis8', 'yes', False)


@suite.test
def from_valkey9(t):
    migrate(t, 'valkey9', 'yes', True)


@suite.test
def the_source_dies_under_load(t):
    """What is here is a state in which it was, and has all that WAIT has confirmed."""
    master, node = masters.real(t, 'redis8'), t.start()
    follow(node, master)
    wait_info(node, master_link_status='up')
    c = master.conn()
    unit = [('MULTI',), ('INCR', 'a'), ('RPUSH', 'b', 'x'), ('HINCRBY', 'c', 'f', 1), ('EXEC',)]
    c.pipeline(unit * 200)
    equal(c('WAIT', 1, 20000), 1)
    c.send(unit * 5000)
    master.kill()
    wait_info(node, master_link_status='down')
    with node.conn() as c:
        equal(c('REPLICAOF', 'NO', 'ONE'), b'OK')
        count = int(c('GET', 'a'))
        true(count >= 200, 'confirmed writes are lost')
        equal((c('LLEN', 'b'), int(c('HGET', 'c', 'f')), c('INCR', 'a')), (count, count, count + 1))


@suite.test
def away_for_too_long_and_another_master(t):
    """Beyond the backlog all is copied again. A replica of the master goes on in its database, and as its successor."""
    master, node = masters.real(t, 'redis8', '--repl-backlog-size', 16384), t.start()
    second = masters.real(t, 'redis8', '--replicaof', '127.0.0.1', master.port, '--repl-backlog-size', 16384)
    c, line = master.conn(), masters.Line(second)
    wait_info(second, master_link_status='up')
    c.pipeline([('SELECT', 5), ('SET', 'goes', 1)])
    catch_up(master, second)
    follow(node, line)
    wait_info(node, master_link_status='up')
    c('SET', 'in five', 1)
    wait_until(lambda: node.info('keyspace').get('db5', '').startswith('keys=2'), 20, 'the key is in its database')
    line.held = True
    c.pipeline([('DEL', 'goes')] + [('SET', i, 'x' * 1000) for i in range(200)])
    catch_up(master, second)
    second.conn()('CLIENT', 'KILL', 'TYPE', 'replica')
    c('SET', 'trims the backlog', 'x' * 100000)
    catch_up(master, second)
    line.left, line.held = 0, False
    wait_info(node, master_full_syncs=2, master_link_status='up')
    second.conn()('REPLICAOF', 'NO', 'ONE')
    follow(node, second)
    wait_info(node, master_link_status='up', master_replid=second.info('replication')['master_replid'])
    second.conn().pipeline([('SWAPDB', 5, 1), ('SET', 'new', 1), ('FLUSHDB',), ('SET', 'newer', 1)])
    catch_up(second, node)
    equal(same(second, node), 203)
    wait_info(node, master_full_syncs=2)


@suite.test
def passwords_tls_and_the_file(t):
    folder = t.server.dir
    subprocess.run(['sh', os.path.join(HERE, '..', '..', 'certificates.sh'), folder, 'master', 'node'], check=True)
    port = servers.free_port()
    master = masters.real(t, 'redis8', '--tls-port', port, '--tls-cert-file', folder + '/master.crt', '--tls-key-file',
                          folder + '/master.key', '--tls-ca-cert-file', folder + '/ca.crt')
    c = master.conn()
    c.pipeline([('SET', 'k', 'v'), ('ACL', 'SETUSER', 'mover', 'on', '>sesame 1', '+psync', '+replconf', '+ping'),
                ('CONFIG', 'SET', 'requirepass', 'another')])
    with open(folder + '/weft.conf', 'w') as f:
        f.write('replicaof 127.0.0.1 %d\ntls-replication yes\nreplica-announce-ip far.example\n' % port)
        f.write('tls-client-cert-file {0}/node.crt\ntls-client-key-file {0}/node.key\n'.format(folder))
    node = t.start(config=folder + '/weft.conf',
                   args=['--tls-ca-cert-file', folder + '/node.crt', '--replica-announce-port', 7])
    n = node.conn()
    true(b'Unable to update TLS' in n.call('CONFIG', 'SET', 'tls-ca-cert-file', '')[1], 'it would trust anybody')
    for change, error in (((), 'TLS handshake'), (('tls-ca-cert-file', folder + '/ca.crt'), 'NOAUTH'),
                          (('masteruser', 'mover', 'masterauth', 'sesame 2'), 'WRONGPASS')):
        if change:
            n.pipeline([('CONFIG', 'SET', *change), ('REPLICAOF', 'NO', 'ONE'), ('REPLICAOF', '127.0.0.1', port)])
        wait_info(node, master_link_error=error)
    n('CONFIG', 'SET', 'masterauth', 'sesame 1')
    wait_info(node, master_link_status='up')
    equal(n('GET', 'k'), b'v')
    true(b'ip=far.example,port=7,' in c('INFO', 'replication'), 'it is announced')
    true(b'sesame' not in node.log() + n('INFO', 'everything'), 'the password shows')
    equal(n('CONFIG', 'GET', 'replicaof'), [b'replicaof', b'127.0.0.1 %d' % port])
    for words, is_there in ((('localhost', port), True), (('NO', 'ONE'), False)):
        n.pipeline([('SLAVEOF', *words), ('CONFIG', 'REWRITE')])
        with open(folder + '/weft.conf') as f:
            equal([x for x in f if x.startswith('replicaof')], ['replicaof localhost %d\n' % port] * is_there)


# ---------------------------------------------------------------- what clients see

def linked(t, keys=None, args=()):
    """A node that follows a puppet, at offset 1000."""
    puppet = masters.Puppet()
    node = t.start(args=['--replicaof', '127.0.0.1', puppet.port, *args])
    puppet.offer(masters.snapshot(keys or {b'k': b'v'}))
    wait_info(node, master_link_status='up')
    puppet.offset = 1000
    return puppet, node, node.conn()


def play(puppet, *lines):
    """Returns when the node says that it has all of it."""
    puppet.offset += puppet.say(*lines, 'REPLCONF GETACK *')
    while puppet.hear() != [b'REPLCONF', b'ACK', b'%d' % puppet.offset]:
        pass


@suite.test
def clients_of_a_replica(t):
    puppet, node = masters.Puppet(), t.start()
    c, popper, reader, listener, watcher = (node.conn() for _ in range(5))
    popper.send([('BLPOP', 'queue', 0)])
    wait_info(node, blocked_clients=1)
    c.pipeline([('MULTI',), ('SET', 'a', 1)])
    follow(node, puppet)
    true(popper.read()[1].startswith(b'UNBLOCKED'), 'who waits to take something goes on waiting')
    true(c.call('EXEC')[1].startswith(b'EXECABORT Transaction discarded because of: READONLY'), 'EXEC')
    equal(c('REPLICAOF', '127.0.0.1', puppet.port), b'OK Already connected to specified master')
    c('CONFIG', 'SET', 'replica-serve-stale-data', 'no')
    for words in (('GET', 'k'), ('EVAL', 'return 1', 0)):
        true(c.call(*words)[1].startswith(b'MASTERDOWN'), words)
    equal(c('EVAL', '#!lua flags=no-writes,allow-stale\nreturn 1', 0), 1)
    puppet.offer(masters.snapshot({b'k': b'v'}))
    puppet.offset = 1000
    wait_info(node, role='slave', master_link_status='up', slave_repl_offset=1000, master_replid=puppet.ID.decode())
    equal(c('ROLE'), [b'slave', b'127.0.0.1', puppet.port, b'connected', 1000])
    true(b'replica' in c('HELLO'), 'HELLO')
    for words in (('SET', 'k', 1), ('FLUSHALL',), ('EVAL', '#!lua\nreturn 1', 0)):
        equal(c.call(*words), READONLY)
    true(c.call('EVAL', "redis.call('del', 'k')", 0)[1].startswith(b'READONLY'), 'a script writes')
    reader.send([('XREAD', 'BLOCK', 0, 'STREAMS', 's', 0)])
    listener('SUBSCRIBE', 'news')
    watcher.pipeline([('WATCH', 'k'), ('MULTI',)])
    wait_info(node, blocked_clients=1)
    play(puppet, 'PING', 'XADD s 1-1 a b', 'PUBLISH news hello', 'APPEND k w', 'SCRIPT LOAD whatever')
    equal(resp.plain(reader.read()), [[b's', [[b'1-1', [b'a', b'b']]]]])
    equal(resp.plain(listener.read()), [b'message', b'news', b'hello'])
    equal(watcher('EXEC'), None)
    wait_info(node, master_functions_left_out=1)
    true(b'functions' in node.log(), 'the log says what is left out')
    c('CONFIG', 'SET', 'replica-read-only', 'no')
    equal(c('APPEND', 'k', 'x'), 3)
    true(b' flags=M ' in c('CLIENT', 'LIST', 'TYPE', 'master'), 'the master is a client')
    equal(c('CLIENT', 'KILL', 'TYPE', 'master'), 1)
    equal(puppet.accept(), [b'PSYNC', puppet.ID, b'%d' % (puppet.offset + 1)])
    anew = c.pipeline([('MULTI',), ('REPLICAOF', 'NO', 'ONE'), ('ROLE',), ('REPLICAOF', '127.0.0.1', puppet.port),
                       ('EXEC',)])
    equal(resp.plain(anew[-1])[1][0], b'master')
    equal(puppet.accept(), [b'PSYNC', b'?', b'-1'])


@suite.test
def only_the_master_lets_keys_go(t):
    """What comes late finds what it found there; clients do not see what is dead, and nothing is evicted."""
    puppet = masters.Puppet()
    node = t.start(args=['--replicaof', '127.0.0.1', puppet.port, '--maxmemory-policy', 'allkeys-random'])
    c, past = node.conn(), int(time.time() * 1000) - 5000
    puppet.offer(masters.snapshot({b'loaded': b'1'}, b'\xfc' + past.to_bytes(8, 'little')))
    puppet.offset = 1000
    play(puppet, 'SET a 1 PXAT %d' % past, 'SET b 1', 'PEXPIREAT b %d' % past, 'HSET h f 1 g 1',
         'HPEXPIREAT h %d FIELDS 1 f' % past, 'SET dies 1 PXAT %d' % past, 'SET relative 1 EX 100')
    c('CONFIG', 'SET', 'maxmemory', 1)
    equal((c('MGET', 'loaded', 'a', 'b', 'dies'), c('HGET', 'h', 'f'), c('KEYS', '[abd]*')), ([None] * 4, None, []))
    c.pipeline([('SCAN', 0, 'COUNT', 1000), ('DEBUG', 'RELOAD')])
    time.sleep(0.15)
    equal(c('DBSIZE'), 6)
    play(puppet, *('%s %s' % (name, key) for key in ('loaded', 'a', 'b') for name in ('INCR', 'PERSIST')),
         'HINCRBY h f 1', 'HPERSIST h FIELDS 1 f')
    equal((c('MGET', 'loaded', 'a', 'b'), c('HGET', 'h', 'f')), ([b'2'] * 3, b'2'))
    true(c('TTL', 'relative') > 50, 'a relative deadline counts from now')
    c.pipeline([('CONFIG', 'SET', 'maxmemory', 0), ('REPLICAOF', 'NO', 'ONE')])
    wait_until(lambda: c('DBSIZE') == 5, 20, 'what is dead goes after the switch')


@suite.test
def the_primary_s_entries_read_is_not_lowered(t):
    """Redis 8.0 allows more than the entries added, and its replica must show the same."""
    puppet, node, c = linked(t)
    play(puppet, 'XADD s 1-1 f v', 'XGROUP CREATE s g 0 ENTRIESREAD 7', 'XGROUP CREATE s h 0',
         'XGROUP SETID s h 0 ENTRIESREAD 9')
    equal([group[group.index(b'entries-read') + 1] for group in c('XINFO', 'GROUPS', 's')], [7, 9])


@suite.test
def options_that_newer_servers_repeat_are_played(t):
    puppet, node, c = linked(t)
    play(puppet, 'HSETEX h KEEPTTL KEEPTTL FIELDS 1 f v', 'HPEXPIREAT h 4000000000000 NX NX FIELDS 1 f')
    equal(c('HGET', 'h', 'f'), b'v')
    equal(c('HPEXPIRETIME', 'h', 'FIELDS', 1, 'f'), [4000000000000])


@suite.spread_test
def transactions_are_whole(t):
    """For readers on all shards, and when the link breaks in the middle of one."""
    puppet, node, c = linked(t)
    readers = [node.conn() for _ in range(4)]
    for _ in range(30):
        puppet.offset += puppet.say(*['MULTI', 'INCR a', 'INCR b', 'EXEC'] * 100)
        for reader in readers:
            reader.send([('MGET', 'a', 'b'), ('EVAL_RO', "return redis.call('mget', 'a', 'b')", 0)] * 20)
        true(all(len(set(resp.plain(r.read()))) == 1 for r in readers for _ in range(40)), 'half a transaction')
    puppet.offset += puppet.say('SELECT 1')
    puppet.say('MULTI', 'SELECT 2', 'INCR a')
    puppet.hang_up()
    equal(puppet.accept(), [b'PSYNC', puppet.ID, b'%d' % (puppet.offset + 1)])
    puppet.send(b'+CONTINUE\r\n')
    play(puppet, 'INCR a')
    equal(c('MGET', 'a', 'b'), [b'3000'] * 2)
    equal({k: v[:6] for k, v in node.info('keyspace').items()}, {'db0': 'keys=3', 'db1': 'keys=1'})


# ---------------------------------------------------------------- a snapshot that does not come whole

MANY = {b'key:%d' % i: b'%d' % i * 20 for i in range(30000)}


@suite.test
def an_empty_node_shows_no_half(t):
    """Not to clients, not after the master has gone or the operator has had enough, not after a kill or a stop."""
    data, puppet = masters.snapshot(MANY), masters.Puppet()
    node = t.start(args=['--appendonly', 'yes', '--appendfsync', 'always'])
    for end in (puppet.hang_up, lambda: node.conn()('REPLICAOF', 'NO', 'ONE'), lambda: (node.kill(), node.start()),
                node.restart):
        node.conn()('REPLICAOF', 'NO', 'ONE')
        follow(node, puppet)
        puppet.offer(data[:len(data) // 2], len(data))
        wait_until(lambda: int(node.info('persistence').get('loading_loaded_bytes', 0)) > len(data) // 3, 20, 'loads')
        true(node.conn().call('GET', 'key:1')[1].startswith(b'LOADING'), 'half of it is served')
        wait_info(node, loading=1, master_sync_in_progress=1, master_sync_total_bytes=len(data))
        end()
        wait_info(node, loading=0)
        equal(node.conn()('DBSIZE'), 0)


@suite.test
def a_node_with_data_keeps_it_until_all_is_there(t):
    puppet, node, c = linked(t, args=['--appendonly', 'yes'])
    data = masters.snapshot(MANY)
    puppet.hang_up()
    puppet.offer(data[:-1], len(data))
    wait_until(lambda: int(node.info('replication').get('master_sync_read_bytes', 0)) > len(data) - 50, 20, 'it comes')
    equal(c('GET', 'k'), b'v')
    puppet.hang_up()
    equal(puppet.accept(), [b'PSYNC', puppet.ID, b'1001'])
    equal(c('KEYS', '*'), [b'k'])
    puppet.send(b'+FULLRESYNC %s 5\r\n$EOF:%s\r\n%s%s' % (puppet.ID, b'm' * 40, data, b'm' * 40))
    length = puppet.say('DEL key:7')
    puppet.hang_up()
    wait_info(node, master_full_syncs=2, slave_repl_offset=5 + length)
    equal((c('DBSIZE'), c('GET', 'key:29999'), c('WAITAOF', 1, 0, 0)), (len(MANY) - 1, MANY[b'key:29999'], [1, 0]))
    equal([name for name in os.listdir(node.dir) if 'temp' in name], [])
    node.kill()
    equal(node.start().conn()('DBSIZE'), len(MANY) - 1)


# ---------------------------------------------------------------- hostile masters

def again(node, puppet):
    """After a halt only REPLICAOF makes it go on, and from the beginning."""
    wait_info(node, master_link_halted=1, master_link_status='down')
    follow(node, puppet)


@suite.test
def what_cannot_be_played_halts(t):
    puppet, node, c = linked(t, args=['--client-query-buffer-limit', '1mb'])
    for said, why in ((['TS.ADD k 1 1'], 'this command: TS.ADD'),
                      (['MULTI', 'DEL k', 'CF.ADD f 1', 'EXEC'], 'CF.ADD'),
                      (['LPUSH k 1'], 'LPUSH failed: WRONGTYPE'), (['SELECT 16'], 'out of range'),
                      (['SET k'], 'SET with this number of arguments'), (['MSETEX 2 k v'], 'MSETEX'),
                      (['MSETEX 1 k v a b c'], 'MSETEX'), (['SHUTDOWN'], 'SHUTDOWN'), (['CONFIG SET dir /'], 'CONFIG'),
                      (['EVAL "return 1" 0'], 'EVAL'), (['EXEC'], 'EXEC'), (['MULTI', 'MULTI'], 'MULTI'),
                      (b'*1\r\n$7\r\na\r\nrole\r\n', 'A??ROLE'), (b'SET k 1\r\n', 'expected a command'),
                      (b'*1\r\n$-5\r\n', 'expected a command'),
                      (b'*2\r\n$3\r\nSET\r\n$99999999999\r\n', 'query-buffer-limit'),
                      (['MULTI'] + ['SET k ' + 'x' * 1000] * 1000, 'query-buffer-limit')):
        offset = 1000 + puppet.say('BLPOP nothing 0', 'SET before 1')
        puppet.send(b''.join(resp.encode(resp.split(x)) for x in said + ['DEL k']) if isinstance(said, list) else said)
        wait_info(node, master_link_error=why, slave_repl_offset=offset)
        true(why.encode() in node.log(), 'the log does not say it')
        equal(c('MGET', 'k', 'before'), [b'v', b'1'])
        again(node, puppet)
        puppet.offer(masters.snapshot({b'k': b'v'}))
        wait_info(node, master_link_status='up')


@suite.test
def a_database_that_there_is_not_matters_when_it_is_written_to(t):
    puppet, node = masters.Puppet(), t.start()
    follow(node, puppet)
    for first, halted in (('SET k 1', 1), ('SELECT 1', 0)):
        puppet.offer(masters.snapshot({}, b'\xfa\x0erepl-stream-db\x0299'))
        offset = 1000 + puppet.say('PING')
        length = puppet.say(first, 'SET k 2')
        wait_info(node, master_link_halted=halted, slave_repl_offset=offset if halted else offset + length)
        equal(list(node.info('keyspace')), [] if halted else ['db1'])
        node.conn()('REPLICAOF', '127.0.0.1', puppet.port)


@suite.test
def a_bad_snapshot_costs_no_data(t):
    puppet, node, c = linked(t)
    good = masters.snapshot({b'a': b'1' * 100})
    puppet.hang_up()
    for data, length, why in ((good[:-1] + b'\1', None, 'checksum'), (good[:-9], None, 'unexpected end'),
                              (good, len(good) + 1, 'does not match the length'), (b'', None, 'unexpected end'),
                              (good[:9] + b'\x02\x03set\x02\x01a\x01a' + good[9:], None, "yes)' in database 0"),
                              (b'REDIS0099\x63' + good[10:], None, "'a' in database 0 has a value of type 99"),
                              (b'x' * 100, None, 'not a Redis or Valkey RDB file'),
                              (masters.snapshot({b'a': b'1'}, b'\xfe\x10'), None, '`databases`'),
                              (good[:9] + b'\x07\x01k\x81' + bytes(9) + good[9:], None, 'module')):
        puppet.offer(data, length)
        wait_info(node, master_link_error=why)
        equal(c('KEYS', '*'), [b'k'])
        again(node, puppet)


@suite.test
def a_bad_greeting_is_tried_again(t):
    node = t.start(args=['--masterauth', 'sesame'])
    c, full = node.conn(), b'+FULLRESYNC %s ' % masters.Puppet.ID
    for until, answer, why in ((b'PING', b'HTTP/1.1 400\r\n', 'PING with HTTP'),
                               (b'PING', b'x' * 5000, 'not in the Redis protocol'),
                               (b'AUTH', b"-ERR unknown command 'AUTH' 'sesame'\r\n", 'rejected masteruser'),
                               (b'PSYNC', b'+CONTINUE\r\n', 'PSYNC with +CONT'), (b'PSYNC', full + b'-1\r\n', 'PSYNC'),
                               (b'PSYNC', full + b'9223372036854775807\r\n', 'PSYNC with +FULL'),
                               (b'PSYNC', full + b'1\r\n$-1\r\n', 'expected a snapshot'),
                               (b'PSYNC', full + b'1\r\n$EOF:short\r\n', 'expected a snapshot'),
                               (b'PSYNC', full + b'1\r\n$9999999999999\r\nREDIS0009\xfb\x81' + b'\x7f' * 8,
                                'sent nothing')):
        puppet = masters.Puppet()
        follow(node, puppet)
        puppet.accept(until)
        puppet.send(answer)
        c('CONFIG', 'SET', 'repl-timeout', 1 if why == 'sent nothing' else 60)
        wait_info(node, master_link_error=why, master_link_halted=0)
    c('CONFIG', 'SET', 'repl-timeout', 60)
    puppet.offer(masters.snapshot({b'k': b'v'}))
    wait_info(node, master_full_syncs=1)
    true(b'sesame' not in node.log(), 'the password shows')


@suite.test
def damaged_bytes(t):
    """Whatever comes, the node lives, and is a node like any other afterwards."""
    r, puppet, node = random.Random(SEED), masters.Puppet(), t.start()
    master, c = masters.real(t, 'redis8'), node.conn()
    writer = masters.Writer(master, SEED)
    writer.write(1)
    writer.stop()
    master.conn().pipeline([('CONFIG', 'SET', 'rdbcompression', 'no'), ('SAVE',)])
    with open(os.path.join(master.dir, 'dump.rdb'), 'rb') as f:
        data = f.read()[:-8] + bytes(8)
    stream = b''.join(resp.encode(words) for words in writer.batch(b':0') if words[0] in (
        b'SET', b'DEL', b'HSET', b'SADD', b'RPUSH', b'MULTI', b'EXEC', b'PEXPIREAT', b'HPEXPIREAT'))
    for _ in range(COMMANDS // 200):
        said = bytearray(b'+FULLRESYNC %s 0\r\n$%d\r\n%s%s' % (puppet.ID, len(data), data, stream))
        for _ in range(r.randint(1, 3)):
            said[r.randrange(len(said))] = r.randrange(256)
        follow(node, puppet)
        puppet.accept()
        puppet.send(said)
        puppet.hang_up()
        wait_until(lambda: 'master_link_error' in node.info('replication'), 20, 'the link ends', 0.001)
        c('REPLICAOF', 'NO', 'ONE')
        wait_info(node, loading=0)
        c('DEBUG', 'DIGEST')
        c('FLUSHALL' if r.random() < 0.5 else 'DBSIZE')


@suite.test
def a_master_that_is_faster_waits(t):
    """While writes are paused it is read no further, and asking without listening takes no memory either."""
    puppet, node, c = linked(t)
    c('CLIENT', 'PAUSE', 60000, 'WRITE')
    before, sent = int(node.info('memory')['used_memory']), 0
    piece = resp.encode(['INCR', 'n']) * 1000 + resp.encode(['REPLCONF', 'GETACK', '*']) * 1000
    puppet.sock.settimeout(0.3)
    try:
        while sent < 200 << 20:
            sent += puppet.sock.send(piece[sent % len(piece):])
    except TimeoutError:
        pass
    true(int(node.info('memory')['used_memory']) - before < 16 << 20, 'it has kept all')
    equal(c('GET', 'n'), None)
    c('CLIENT', 'UNPAUSE')
    puppet.sock.settimeout(20)
    puppet.send(piece[sent % len(piece):])
    wait_info(node, slave_repl_offset=1000 + (sent // len(piece) + 1) * len(piece))
    equal(int(c('GET', 'n')), (sent // len(piece) + 1) * 1000)


@suite.test
def not_in_a_cluster(t):
    words = ['--cluster-node-id', 1, '--cluster-secret', 'a secret of this test', '--cluster-port', servers.free_port()]
    c = t.start(args=words).conn()
    true(b'not allowed in cluster mode' in c.call('REPLICAOF', '127.0.0.1', 1)[1], 'it follows')
    equal(c('REPLICAOF', 'NO', 'ONE'), b'OK')
    refused = t.start(args=words + ['--replicaof', '127.0.0.1', 1], start=False)
    try:
        refused.start()
    except servers.ServerFailed:
        refused.process = None
    true(b'not allowed in cluster mode' in refused.log() and not refused.process, refused.log_tail())


if __name__ == '__main__':
    suite.main()
