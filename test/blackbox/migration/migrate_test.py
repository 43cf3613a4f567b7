#!/usr/bin/python3
"""MIGRATE towards weft, Redis and Valkey, and towards a scripted target that answers when a test tells it to."""
import contextlib
import os
import socket
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, reference, true, wait_until  # noqa: E402
from placement import key_on, placed  # noqa: E402
from queries import wait_info  # noqa: E402
from resp import PATIENCE_S  # noqa: E402
from server import ROOT, find_peer, free_port, refusing_socket  # noqa: E402

suite = Suite('MIGRATE')
OK = ('+', b'OK')
LONG_MS = 600000
FILL = [['SET', 'string', os.urandom(300000), 'EX', 5000], ['RPUSH', 'list', *range(2000)], ['SADD', 'set', 'a', 'b'],
        ['HSET', 'hash', 'f', 'v'], ['ZADD', 'zset', 1.5, 'm'], ['XADD', 'stream', '1-1', 'f', 'v'],
        ['XGROUP', 'CREATE', 'stream', 'g', 0], ['XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'stream', '>']]
READ = [['GET', 'string'], ['LRANGE', 'list', 0, -1], ['SORT', 'set', 'ALPHA'], ['HGETALL', 'hash'],
        ['ZRANGE', 'zset', 0, -1, 'WITHSCORES'], ['XRANGE', 'stream', '-', '+'], ['XPENDING', 'stream', 'g']]
KEYS = ['string', 'list', 'set', 'hash', 'zset', 'stream']


def migrate(target, key, *options, db=0, timeout_ms=LONG_MS):
    return ['MIGRATE', '127.0.0.1', target.port, key, db, timeout_ms, *options]


def fails(reply, text):
    true(reply[0] == '-' and text.encode() in reply[1], 'wanted an error with %r, got %r' % (text, reply))


class Target(contextlib.ExitStack):
    def __init__(self):
        super().__init__()
        self.listener = self.enter_context(socket.create_server(('127.0.0.1', free_port())))
        self.listener.settimeout(PATIENCE_S)
        self.port = self.listener.getsockname()[1]

    def accept(self):
        self.sock = self.enter_context(self.listener.accept()[0])
        self.sock.settimeout(PATIENCE_S)
        self.input = self.enter_context(self.sock.makefile('rb'))

    def command(self):
        return [self.input.read(int(self.input.readline()[1:]) + 2)[:-2] for _ in range(int(self.input.readline()[1:]))]

    def receive(self, count=1):
        """Takes a new connection, and leaves its RESTORE commands unanswered."""
        self.accept()
        equal(self.command()[0], b'SELECT')
        self.sock.sendall(b'+OK\r\n')
        return [self.command() for _ in range(count)]

    def hang_up(self):
        self.sock.shutdown(socket.SHUT_RDWR)


@suite.test
def every_type_goes_to_each_server(t):
    c = t.server.conn()
    for binary in filter(None, [t.options.server, *map(find_peer, ('redis8', 'redis88', 'valkey9'))]):
        target = t.start(binary=binary)
        there = target.conn()
        there('ACL', 'SETUSER', 'ada', 'on', '>pw', '~*', '+select', '+restore')
        c.pipeline(FILL)
        wanted = c.pipeline(READ)
        equal(c.call(*migrate(target, '', 'AUTH2', 'ada', 'pw', 'KEYS', 'absent', *KEYS, db=3)), OK, target.version)
        there('SELECT', 3)
        true(there.pipeline(READ) == wanted, 'the values differ on ' + target.version)
        true(0 < there('TTL', 'string') <= 5000 and there('TTL', 'list') == -1, 'TTLs travel')
        equal(c('EXISTS', *KEYS), 0)
    wait_info(t.server, total_watched_keys=0)


@suite.test
def replies_and_effects_are_those_of_redis(t):
    results = []
    for source in (t.start(), t.start(binary=reference().binary)):
        target = t.start(['--requirepass', 'pw'])
        c, there = source.conn(), target.conn()
        there.pipeline([['AUTH', 'pw'], ['SET', 'b', 'old']])
        c('MSET', 'a', 1, 'b', 2, 'c', 3, 'd', 4, '', 5)
        auth = ('AUTH', 'pw')
        steps = [migrate(target, 'a'), migrate(target, 'a', 'AUTH', 'wrong'), migrate(target, 'absent'),
                 migrate(target, 'a', 'AUTH'), migrate(target, 'a', 'AUTH2', 'x'), migrate(target, 'a', 'MOVE'),
                 migrate(target, 'a', 'KEYS', 'b'), migrate(target, '', 'KEYS'), migrate(target, 'a', db='x'),
                 migrate(target, 'a', timeout_ms='x'), migrate(target, 'a', 'COPY', *auth),
                 migrate(target, '', *auth, 'KEYS', 'b', 'c'), migrate(target, '', *auth),
                 migrate(target, '', 'REPLACE', *auth, 'KEYS', 'a', 'b', 'a')]
        look = ('MGET', 'a', 'b', 'c', 'd', '')
        results.append([(c.call(*step), c(*look), there(*look)) for step in steps])
    for step, got, wanted in zip(steps, *results):
        equal(got, wanted, step[3:])


@suite.test
def nothing_is_sent_to_another_database_than_the_one_named(t):
    target, c = t.start(), t.server.conn()
    c('SET', 'k', 'v')
    fails(c.call(*migrate(target, 'k', 'REPLACE', db=99)), 'DB index is out of range')
    equal((c('GET', 'k'), target.conn()('DBSIZE')), (b'v', 0))


@suite.test
def a_key_that_changes_on_its_way_stays(t):
    server = t.start(shards=1)
    c, other = server.conn(), server.conn()
    for key, change in (('list', ['RPUSH', 'list', 'x']), ('hash', ['EXPIRE', 'hash', 1000]),
                        ('stream', ['XACK', 'stream', 'g', '1-1']), ('set', ['DEL', 'set'])):
        c.pipeline([['FLUSHALL'], *FILL])
        with Target() as target:
            c.send([migrate(target, '', 'KEYS', key, 'zset'), ['EXISTS', 'zset']])
            equal([words[:2] for words in target.receive(2)], [[b'RESTORE', key.encode()], [b'RESTORE', b'zset']])
            other(*change)
            wanted = other('DUMP', key)
            target.sock.sendall(b'+OK\r\n+OK\r\n')
            fails(c.read(), '1 of the keys changed')
            equal((c.read(), other('DUMP', key)), ((':', 0), wanted), change)
    wait_info(server, total_watched_keys=0)


@suite.test
def a_key_sent_to_its_own_server_is_not_lost(t):
    c = t.server.conn()
    c('SET', 'own', 'v')
    fails(c.call(*migrate(t.server, 'own', 'REPLACE')), 'changed')
    equal(c('GET', 'own'), b'v')
    equal(c.pipeline([migrate(t.server, 'own', db=1), ['EXISTS', 'own'], ['SELECT', 1], ['GET', 'own']]),
          [OK, (':', 0), OK, ('$', b'v')])


@suite.test
def a_failing_target_takes_only_what_it_has_accepted(t):
    c = t.server.conn()
    for answer, error, left in ((b'+OK\r\n', 'IOERR error or timeout reading', [None, b'2']),
                                (b'-OOM full\r\n+OK\r\n', 'replied with error: OOM full', [b'1', None]),
                                (b'+QUEUED\r\n', 'does not answer like', [b'1', b'2']),
                                (b'HTTP/1.1 400', 'does not answer like', [b'1', b'2']),
                                (b'+OK', 'IOERR', [b'1', b'2'])):
        with Target() as target:
            c('MSET', 'a', 1, 'b', 2)
            c.send([migrate(target, '', 'KEYS', 'a', 'b')])
            target.receive(2)
            target.sock.sendall(answer)
            target.hang_up()
            fails(c.read(), error)
            equal(c('MGET', 'a', 'b'), left, answer)
    with Target() as silent:
        fails(c.call(*migrate(silent, 'a', timeout_ms=50)), 'IOERR error or timeout')
    with refusing_socket() as closed:
        fails(c.call('MIGRATE', *closed.getsockname(), 'a', 0, LONG_MS), 'IOERR error or timeout writing')
        for host, port in (('127.0.0.1', 'x'), ('127.0.0.1', 65536), (t.server.dir + '/s', 1)):
            fails(c.call('MIGRATE', host, port, 'a', 0, LONG_MS), 'IOERR error or timeout connecting')
    equal(c('GET', 'a'), b'1')
    wait_info(t.server, total_watched_keys=0)


@suite.test
def an_interrupted_migration_deletes_nothing(t):
    server = t.start()
    admin = server.conn()
    admin.pipeline([['SET', 'k', 'v'], ['ACL', 'SETUSER', 'ada', 'on', 'nopass', '~*', '+@all']])
    with Target() as target:
        c = server.conn()
        c('AUTH', 'ada', 'x')
        c.send([migrate(target, 'k')])
        target.receive()
        admin('ACL', 'SETUSER', 'ada', '-migrate')
        target.sock.sendall(b'+OK\r\n')
        fails(c.read(), 'NOPERM')
        wait_info(server, total_watched_keys=0)
    with Target() as target:
        admin('ACL', 'SETUSER', 'ada', '+migrate')
        c.send([migrate(target, 'k')])
        target.receive()
        admin('CLIENT', 'KILL', 'USER', 'ada')
        equal(target.input.read(), b'', 'the link is closed')
        wait_info(server, total_watched_keys=0)
        equal(admin('GET', 'k'), b'v')
        admin.send([migrate(target, 'k')])
        target.receive()
        server.stop()


@suite.spread_test
def links_are_reused_and_outlive_a_change_of_shards(t):
    server, other = t.start(shards=3), t.start()
    clients = [server.conn() for _ in range(3)]
    clients[0]('MSET', 'k', 'v', *[word for i in range(3) for word in (i, i)])
    for _ in range(3):
        equal(clients[0].call(*migrate(other, 'k', 'COPY', 'REPLACE')), OK)
    equal(server.info('stats')['migrate_cached_sockets'], '1')
    with contextlib.ExitStack() as stack:
        targets = [stack.enter_context(Target()) for _ in clients]
        for i, (c, target) in enumerate(zip(clients, targets)):
            c.send([migrate(target, i)])
            target.receive()
        admin = server.conn()
        admin.send([['CONFIG', 'SET', 'shards', 1]])
        for c, target in zip(clients, targets):
            target.sock.sendall(b'+OK\r\n')
            equal(c.read(), OK)
        equal((admin.read(), admin('DBSIZE')), (OK, 1))
    other.stop()
    wait_until(lambda: server.info('stats')['migrate_cached_sockets'] == '0', 60, 'the links are closed')


@suite.test
def transactions_and_scripts_refuse_it_and_logs_hide_its_passwords(t):
    server = t.start(['--slowlog-log-slower-than', 0])
    c = server.conn()
    c('SET', 'k', 'v')
    fails(c.pipeline([['MULTI'], migrate(server, 'k', db=1), ['EXEC']])[2][1][0], 'not allowed in a transaction')
    fails(c.call('EVAL', 'return redis.call(unpack(ARGV))', 0, *migrate(server, 'k', db=1)), 'or a script')
    c(*migrate(server, '', 'AUTH', 'keys', 'COPY', 'AUTH2', 'ada', 'pw', 'KEYS', 'auth', 'x'))
    hidden = b'(redacted)'
    equal(c('SLOWLOG', 'GET', 1)[0][3][6:],
          [b'AUTH', hidden, b'COPY', b'AUTH2', hidden, hidden, b'KEYS', b'auth', b'x'])


@suite.test
def the_deletion_reaches_the_wal_and_replicas(t):
    server, target = t.start(['--appendonly', 'yes', '--appendfsync', 'always']), t.start()
    replica = t.start(['--replicaof', '127.0.0.1', server.port]).conn()
    c = server.conn()
    c('MSET', 'a', 1, 'b', 2)
    wait_until(lambda: replica.call('DBSIZE') == (':', 2), 60, 'the replica has both keys')
    equal(c.call(*migrate(target, 'a')), OK)
    wait_until(lambda: replica('KEYS', '*') == [b'b'], 60, 'the replica has deleted the key')
    server.kill()
    server.start()
    equal(server.conn()('KEYS', '*'), [b'b'])


@suite.test
def in_a_cluster_the_deletion_merges_with_unseen_writes(t):
    target = t.start()
    with Cluster(t, 2) as cluster:
        one, two = (cluster.nodes[node].conn() for node in (1, 2))
        one.pipeline([['MSET', 'gone', 1, 'string', 'old', 'own', 'v'], ['SADD', 'set', 'old'], ['SADD', 'owns', 'm']])
        cluster.wait_equal()
        for key in ('own', 'owns'):     # to a peer, whose RESTORE comes back before or after the deletion
            for _ in range(5):
                one.call(*migrate(cluster.nodes[2], key, 'REPLACE'))
                true(key.encode() in cluster.wait_equal(), 'a key sent to a peer is lost')
        cluster.network.isolate(2)
        two.pipeline([['SADD', 'set', 'new'], ['SET', 'string', 'new']])
        equal(one.call(*migrate(target, '', 'KEYS', 'gone', 'set', 'string')), OK)
        cluster.heal()
        cluster.wait_equal()
        equal((two('EXISTS', 'gone'), one('SMEMBERS', 'set'), one('GET', 'string')), (0, [b'new'], b'new'))
        equal(target.conn()('SMEMBERS', 'set'), [b'old'])


@suite.test
def a_node_that_does_not_hold_the_key_forwards_it(t):
    target = t.start()
    with placed(t, 2, 1) as cluster:
        key = key_on(cluster, 2)
        equal(cluster.nodes[1].conn().pipeline([['SET', key, 'v'], migrate(target, key), ['EXISTS', key]]),
              [OK, OK, (':', 0)])
        equal(target.conn()('GET', key), b'v')


@suite.test
def tls_cluster_encrypts_the_link(t):
    folder = t.server.dir
    subprocess.run([os.path.join(ROOT, 'test', 'certificates.sh'), folder, 'server:30'], check=True)
    tls = ['--tls-cert-file', folder + '/server.crt', '--tls-key-file', folder + '/server.key',
           '--tls-ca-cert-file', folder + '/ca.crt']
    port = free_port()
    target, c = t.start([*tls, '--tls-port', port]), t.start([*tls, '--tls-cluster', 'yes']).conn()
    c('SET', 'k', 'v')
    equal(c.call('MIGRATE', '127.0.0.1', port, 'k', 0, LONG_MS), OK)
    equal(target.conn()('GET', 'k'), b'v')


if __name__ == '__main__':
    suite.main()
