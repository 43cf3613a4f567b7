#!/usr/bin/python3
"""Plain clients on nodes that hold only some partitions (src/cluster/forward/): any node answers like one server."""
import concurrent.futures
import hashlib
import itertools
import os
import random
import signal
import socket
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import number  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from placement import TOUCH_UNDECLARED, holders, key_on, local_keys, placed, set_factor  # noqa: E402
from queries import OK, fails, scan, wait_info  # noqa: E402
from resp import encode, plain  # noqa: E402

suite = Suite('forwarding')

INCR_AND_READ = "redis.call('INCRBY', KEYS[1], ARGV[1]) return {redis.call('GET', KEYS[1]), KEYS[1]}"


def random_commands(rng):
    """One command, or a few that belong together."""
    def key(kind='s'):
        return '%s{%d}' % (kind, rng.randrange(16))
    tag, value = '{%d}' % rng.randrange(16), rng.randrange(100)
    sha = hashlib.sha1(INCR_AND_READ.encode()).hexdigest()
    return rng.choice([
        [('SET', key(), value)], [('GET', key())], [('INCR', key())], [('APPEND', key(), 1)], [('GETDEL', key())],
        [('MGET', *(key() for _ in range(rng.randrange(1, 6))))], [('MSET', key(), value, key(), 7, key(), 8)],
        [('DEL', key(), key('l'), key())], [('EXISTS', key(), key(), key('l'))], [('UNLINK', key(), key('z'))],
        [('TOUCH', key(), key('h'))], [('RPUSH', key('l'), value, '\r\n$5\r\n')], [('LRANGE', key('l'), 0, -1)],
        [('RPUSH', 'l' + tag, value), ('BLPOP', 'l' + tag, 0)], [('HSET', key('h'), 'f', value)],
        [('HGETALL', key('h'))], [('ZINCRBY', key('z'), 1.5, value % 3)], [('ZRANGE', key('z'), 0, -1, 'WITHSCORES')],
        [('RENAME', 's' + tag, 'other' + tag)], [('LPUSH', key(), 'x'), ('DEL', *('s{%d}' % i for i in range(16)))],
        [('PING',)], [('ECHO', value)], [('NOSUCH', key())], [('GET',)], [('MSET', key(), 1, key())], [('DBSIZE',)],
        [('SELECT', rng.randrange(2))], [('TYPE', key('l'))], [('OBJECT', 'REFCOUNT', key('none'))],
        [('MULTI',), ('INCR', 's' + tag), ('ECHO', 1), ('LRANGE', 'l' + tag, 0, 1), ('EXEC',)],
        [('MULTI',), ('SELECT', rng.randrange(2)), ('INCR', 's' + tag), ('EXEC',)],
        [('MULTI',), ('INCR', 's' + tag), ('GET',), ('EXEC',)], [('MULTI',), ('INCR', 's' + tag), ('DISCARD',)],
        [('WATCH', 's' + tag), ('INCR', rng.choice('st') + tag), ('MULTI',), ('INCR', 's' + tag), ('EXEC',)],
        [('WATCH', key()), ('UNWATCH',)], [('EVAL', INCR_AND_READ, 1, key('n'), value)],
        [('EVAL', INCR_AND_READ, 1, key('n'), 0), ('EVALSHA', sha, 1, key('n'), 2)], [('EVALSHA', '0' * 40, 1, key())],
    ])


@suite.test
def pipelines_are_answered_like_on_one_server(t):
    with placed(t, 3, 1) as cluster:
        for node, protocol in (1, 2), (2, 3):
            c, alone = cluster.nodes[node].conn(), t.server.conn()
            rng = random.Random(protocol)
            for conn in c, alone:
                conn('HELLO', protocol)
                conn('FLUSHALL')
            for _ in range(40):
                batch = [words for _ in range(rng.randrange(1, 60)) for words in random_commands(rng)]
                for words, got, wanted in zip(batch, c.pipeline(batch), alone.pipeline(batch)):
                    equal(got, wanted, repr(words))
            true(number(cluster, node, 'forwarded_commands') > 500, 'commands were forwarded')
            equal(number(cluster, node, 'forward_failures'), 0)
        true(number(cluster, 3, 'forwards_served') > 500, 'the third node has run its share')


@suite.test
def a_first_pipeline_needs_no_reply_to_get_to_its_holder(t):
    with placed(t, 2, 1) as cluster:
        key, c = key_on(cluster, 2), cluster.nodes[1].conn()
        cluster.network.cut(2, 1, both=False)
        c.send([('INCR', key)] * 1000)
        wait_until(lambda: cluster.nodes[2].conn()('GET', key) == b'1000', 4, 'all commands have run')
        cluster.network.heal()
        equal([plain(c.read()) for _ in range(1000)], list(range(1, 1001)))


@suite.test
def holders_pause_for_a_client_that_does_not_read(t):
    """Replies that a node holds count towards these limits, and are 25 times as much."""
    with placed(t, 3, 1, '--client-query-buffer-limit', '8mb', '--cluster-hot-replicas-percent', 0) as cluster:
        for node in 2, 3:
            cluster.call(node, 'CONFIG', 'SET', 'client-output-buffer-limit', 'normal 8mb 0 0')
        keys = [key_on(cluster, node) for node in (1, 2, 3)]
        c, alone, rng = cluster.nodes[1].conn(), t.server.conn(), random.Random(1)
        for conn in c, alone:
            conn.pipeline([('SET', key, key.ljust(300000)) for key in keys])
        batch = [words for _ in range(700) for key in [rng.choice(keys)] for words in rng.choice([
            [('GET', key)], [('MGET', *rng.sample(keys, 2))], [('INCR', key + 'n')],
            [('MULTI',), ('GET', key), ('INCR', key + 'n'), ('EXEC',)]])] + [('SET', keys[1] + 'end', 1)]
        c.send(batch)
        wait_until(lambda: number(cluster, 1, 'forwarded_commands') > 100, 60, 'they are forwarded')
        equal(cluster.nodes[2].conn()('EXISTS', keys[1] + 'end'), 0)
        for index, words in enumerate(batch):
            true(c.read() == alone.call(*words), repr(words))
            if index == 20:  # requests now go to other shards than those of the paused proxies
                admins = [cluster.nodes[node].conn() for node in (2, 3)]
                for admin, shards in zip(admins, (3, 1)):
                    admin.send([('CONFIG', 'SET', 'shards', shards)])
        equal([admin.read() for admin in admins], [OK, OK])


@suite.test
def a_client_reads_its_writes_on_a_common_holder(t):
    with placed(t, 4, 2) as cluster:
        c = cluster.nodes[1].conn()
        keys = [key_on(cluster, *pair) for pair in itertools.combinations(cluster.nodes, 2)]
        cluster.network.delay_s = 0.002
        for i, (a, b) in enumerate(itertools.permutations(keys, 2)):
            replies = c.pipeline([('SET', a, i), ('GET', a), ('RENAME', a, b), ('GET', b), ('EXISTS', a)])
            if holders(cluster, a) & holders(cluster, b):
                equal(list(map(plain, replies)), [b'OK', b'%d' % i, b'OK', b'%d' % i, 0])
            else:
                fails(replies[2], 'CROSSSLOT')


@suite.test
def wait_counts_the_holders_of_what_was_written(t):
    with placed(t, 4, 2) as cluster:
        c = cluster.nodes[1].conn()
        near, far = key_on(cluster, 1, 2), key_on(cluster, 3, 4)
        for key in near, far:
            equal(c.pipeline([('SET', key, 1), ('WAIT', 1, 0), ('WAIT', 2, 20)]), [OK, (':', 1), (':', 1)])
        fails(c.call('PSYNC', '?', -1), 'ERR', 'only a part')
        for key, pair in (near, (1, 2)), (far, (3, 4)):    # the other two acknowledge, but hold no copy
            cluster.network.cut(*pair)
            equal(c.pipeline([('SET', key, 2), ('WAIT', 1, 50)]), [OK, (':', 0)])
            cluster.network.heal()
            equal(c('WAIT', 1, 0), 1)


@suite.test
def commands_on_the_keyspace_span_the_nodes(t):
    with placed(t, 3, 2) as cluster:
        c = cluster.nodes[1].conn()
        keys = [b'key:%d' % i for i in range(3000)]
        equal(c('RANDOMKEY'), None)
        c('MSET', *(word for key in keys for word in (key, key)))
        c.pipeline([('SELECT', 1), ('SET', key_on(cluster, 2, 3), 1), ('SELECT', 0)])
        equal(c('MGET', *keys), keys)
        equal(c('DBSIZE'), len(keys))
        equal(sorted(c('KEYS', 'key:1*')), sorted(key for key in keys if key.startswith(b'key:1')))
        equal(sorted(scan(c)), sorted(keys))
        equal(scan(c, 'MATCH', 'key:77', 'COUNT', 1000), [b'key:77'])
        fails(c.call('SCAN', 'x'), 'ERR', 'invalid cursor')
        fails(c.call('SCAN', 0, 'COUNT'), 'ERR', 'syntax')
        true(c('RANDOMKEY') in keys, 'a key')
        equal(c.pipeline([('MULTI',), ('DBSIZE',), ('EXEC',)])[2][1][:9], b'CROSSSLOT')
        fails(c.call('EVAL', "return redis.call('FLUSHALL')", 0), 'ERR', 'does not serve')
        equal(c.pipeline([('FLUSHDB',), ('DBSIZE',), ('SELECT', 1), ('DBSIZE',), ('FLUSHALL',), ('DBSIZE',)]),
              [OK, (':', 0), OK, (':', 1), OK, (':', 0)])
        wait_until(lambda: not any(local_keys(cluster, node) for node in cluster.nodes), 10, 'every copy is flushed')
        c('DEBUG', 'POPULATE', 300)
        true(100 < c('DBSIZE') < 300, 'DEBUG POPULATE writes served keys only')


@suite.test
def a_scan_misses_no_key_when_its_holder_changes(t):
    with placed(t, 3, 2) as cluster:
        tag = key_on(cluster, 2, 3)
        keys = {b'%s%d' % (tag.encode(), i) for i in range(400)}
        conns = [cluster.nodes[node].conn() for node in (2, 3)]
        conns[0].pipeline([*(('SET', key, 1) for key in keys), ('WAIT', 1, 0)])
        seen, cursor = set(), b'0'
        while len(seen) < len(keys) // 2:
            cursor, some = conns[0]('SCAN', cursor)
            seen.update(some)
        while cursor != b'0':
            cursor, some = conns[1]('SCAN', cursor)
            seen.update(some)
        equal(seen, keys)


@suite.test
def transactions_scripts_and_users(t):
    with placed(t, 3, 1, '--rename-command', 'GETDEL', 'TAKE') as cluster:
        c, other = cluster.nodes[1].conn(), cluster.nodes[3].conn()
        here, a, b = (key_on(cluster, node) for node in (1, 2, 3))
        equal(c.pipeline([('SET', a, 1), ('TAKE', a)]), [OK, ('$', b'1')])
        for changes, wanted in (True, None), (False, [6]):
            c('WATCH', a)
            other('SET' if changes else 'EXISTS', a, 5)
            equal(plain(c.pipeline([('MULTI',), ('INCR', a), ('EXEC',)])[2]), wanted)
        fails(c.pipeline([('WATCH', a), ('MULTI',), ('INCR', b), ('EXEC',)])[3], 'CROSSSLOT', 'watched')
        equal(plain(c.pipeline([('MULTI',), ('INCR', b), ('EXEC',)])[2]), [1])
        equal(plain(c.pipeline([('MULTI',), ('CLIENT', 'SETNAME', 'x'), ('GET', a), ('CLIENT', 'GETNAME'),
                                ('EXEC',)])[4]), [b'OK', b'6', b'x'])
        fails(c.call('SUNION', a, b), 'CROSSSLOT')
        fails(c.call('EVAL', 'return 1', 2, a, here), 'CROSSSLOT')
        equal(c('GET', a), b'6')

        sha = c('SCRIPT', 'LOAD', INCR_AND_READ)
        equal(c('EVALSHA', sha, 1, a, 1), [b'7', a.encode()])
        fails(c.call('EVAL', TOUCH_UNDECLARED, 1, a, b), 'ERR', 'does not serve')
        fails(c.call('EVAL', 'not lua', 1, a), 'ERR', 'compiling')
        library = "#!lua name=l\nredis.register_function('get', function(k) return redis.call('GET', k[1]) end)"
        c('FUNCTION', 'LOAD', 'REPLACE', library)
        equal(c('FCALL', 'get', 1, a), b'7')
        equal(plain(c.pipeline([('MULTI',), ('FCALL', 'get', 1, a), ('EXEC',)])[2]), [b'7'])
        fails(c.call('FCALL', 'get', 2, a, here), 'CROSSSLOT')
        c.pipeline([('RPUSH', a + 'list', 2, 1), ('MSET', a + '1', 'one', a + '2', 'two')])
        equal(c('SORT', a + 'list', 'GET', a + '*'), [b'one', b'two'])
        for options in ('GET', b + '*'), ('BY', b + '*'), ('GET', b + '*', 'STORE', a + 'sorted'):
            fails(c.call('SORT', a + 'list', *options), 'ERR', 'does not serve')
        equal(c('EXISTS', a + 'sorted'), 0)

        c('ACL', 'SETUSER', 'ann', 'on', '>secret', '~' + a, '+evalsha', '+get', '+incrby', '(~%sx +set)' % a)
        reads = c('SCRIPT', 'LOAD', "return redis.call('GET', ARGV[1])")
        ann = cluster.nodes[1].conn()
        ann('AUTH', 'ann', 'secret')
        equal(ann.pipeline([('EVALSHA', reads, 1, a, a), ('SET', a + 'x', 1)]), [('$', b'7'), OK])
        fails(ann.call('EVALSHA', reads, 1, a, a + '1'), 'ERR', 'No permissions to access a key')
        fails(ann.call('EVAL', 'return 1', 1, a), 'NOPERM')
        c('ACL', 'SETUSER', 'ann', '-get')
        fails(ann.call('EVALSHA', reads, 1, a, a), 'ERR', "User ann has no permissions to run the 'get' command")
        c('SCRIPT', 'FLUSH')
        fails(c.call('EVALSHA', sha, 1, a, 1), 'NOSCRIPT')

        other('CONFIG', 'SET', 'maxmemory', 1)
        fails(c.pipeline([('MULTI',), ('SET', b, 1), ('EXEC',)])[2], 'EXECABORT', 'OOM')


@suite.test
def blocked_clients_and_connections(t):
    with placed(t, 2, 1) as cluster:
        c, admin = cluster.nodes[1].conn(), cluster.nodes[1].conn()
        here, far = key_on(cluster, 1), key_on(cluster, 2)
        own_id = c('CLIENT', 'ID')
        equal(c('BLPOP', far, 0.01), None)
        c.send([('GET', far), ('BLPOP', far, 0), ('PING',)])
        equal(c.read(), ('$', None))
        wait_info(cluster.nodes[1], blocked_clients=1)
        admin('RPUSH', far, 'x')
        equal([plain(c.read()), c.read()], [[far.encode(), b'x'], ('+', b'PONG')])
        c.send([('BLPOP', far, 0)])
        wait_info(cluster.nodes[1], blocked_clients=1)
        equal(admin('CLIENT', 'UNBLOCK', own_id, 'ERROR'), 1)
        fails(c.read(), 'UNBLOCKED')

        for end in 'close', 'half-close', 'kill':
            gone = cluster.nodes[1].conn()
            gone_id = gone('CLIENT', 'ID')
            gone.send([('BLPOP', far, 0)])
            wait_info(cluster.nodes[1], blocked_clients=1)
            wait_info(cluster.nodes[2], total_blocking_keys=1)
            if end == 'kill':
                admin('CLIENT', 'KILL', 'ID', gone_id)
            else:
                gone.sock.shutdown(socket.SHUT_WR if end == 'half-close' else socket.SHUT_RDWR)
            wait_info(cluster.nodes[1], blocked_clients=0)
            wait_info(cluster.nodes[2], total_blocking_keys=0)  # another client's push may overtake the news
            equal(admin.pipeline([('RPUSH', far, end), ('LPOP', far)]), [(':', 1), ('$', end.encode())])

        c.send([('CLIENT', 'REPLY', 'OFF'), ('INCR', far), ('INCR', here), ('MGET', far, here),
                ('BLPOP', far + 'l', 0.001), ('CLIENT', 'REPLY', 'ON'), ('CLIENT', 'REPLY', 'SKIP'), ('INCR', far),
                ('GET', far)])
        equal([c.read(), c.read()], [OK, ('$', b'2')])
        c.send([('INCR', far)] * 3000 + [('MGET', here, far)])
        c.sock.shutdown(socket.SHUT_WR)
        equal([plain(c.read()) for _ in range(3001)], [*range(3, 3003), [b'1', b'3002']])
        true(c.at_end(), 'a half-closed client is answered, and then closed')

        value = b'v' * 300000
        admin('SET', far, value)
        true(admin.pipeline([('GET', far), ('GET', here)] * 30) == [('$', value), ('$', b'1')] * 30, 'large replies')
        equal(admin.pipeline([('STRLEN', far), ('QUIT',)]), [(':', len(value)), OK])


@suite.test
def a_first_pipeline_is_sent_whole_after_a_few_small_replies(t):
    with placed(t, 2, 1) as cluster:
        far, before = key_on(cluster, 2), number(cluster, 1, 'forwarded_commands')
        cluster.call(2, 'CLIENT', 'PAUSE', 600000, 'WRITE')
        c = cluster.nodes[1].conn()
        with cluster.nodes[1].suspended():
            c.send([('GET', far)] * 16 + [('INCR', far)] * 100)
        wait_until(lambda: number(cluster, 1, 'forwarded_commands') == before + 116, 60, 'all are forwarded')
        cluster.call(2, 'CLIENT', 'UNPAUSE')
        equal([plain(c.read()) for _ in range(116)], [None] * 16 + list(range(1, 101)))


@suite.spread_test
def the_number_of_shards_changes_on_both_sides(t):
    with placed(t, 2, 1) as cluster:
        far = key_on(cluster, 2)
        waiting = [cluster.nodes[1].conn() for _ in range(4)]
        busy = cluster.nodes[1].conn()
        for c in waiting:
            c.send([('BLPOP', far, 0)])
        for turn, (node, shards) in enumerate([(1, 3), (2, 3), (1, 1), (2, 1)]):
            wait_info(cluster.nodes[1], blocked_clients=len(waiting))
            busy.send([('INCR', far + 'n')] * 2000)
            cluster.nodes[node].conn()('CONFIG', 'SET', 'shards', shards)
            equal([busy.read()[1] for _ in range(2000)], list(range(turn * 2000 + 1, turn * 2000 + 2001)))
        busy('RPUSH', far, *range(len(waiting)))
        equal(sorted(plain(c.read())[1] for c in waiting), [b'0', b'1', b'2', b'3'])


@suite.test
def a_holder_dies(t):
    with placed(t, 3, 1) as cluster:
        dead, alive = key_on(cluster, 2), key_on(cluster, 3)
        c, blocked, watcher = (cluster.nodes[1].conn() for _ in range(3))
        watcher('WATCH', dead)
        blocked.send([('BLPOP', dead, 0)])
        wait_info(cluster.nodes[1], blocked_clients=1)
        sent = number(cluster, 1, 'forwarded_commands')
        cluster.nodes[2].process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, cluster.nodes[2].pid, os.WSTOPPED | os.WNOWAIT)
        c.send([('INCR', dead), ('INCR', alive), ('GET', dead)])
        wait_until(lambda: number(cluster, 1, 'forwarded_commands') == sent + 3, 10, 'the commands are under way')
        cluster.nodes.pop(2).kill()
        fails(c.read(), 'UNCERTAIN', 'node 2')
        equal(c.read(), (':', 1))
        fails(c.read(), 'TRYAGAIN', 'node 2')
        fails(blocked.read(), 'CLUSTERDOWN', 'was not run')
        equal(watcher.pipeline([('MULTI',), ('INCR', alive), ('EXEC',)])[2], ('*', None))
        replies = c.pipeline([('SET', dead, 1), ('MGET', alive, dead), ('DBSIZE',), ('GET', alive)])
        for reply in replies[:3]:
            fails(reply, 'CLUSTERDOWN', 'was not run')
        equal(replies[3], ('$', b'1'))
        equal(number(cluster, 1, 'forward_failures'), 6)


@suite.test
def a_blocked_client_outlasts_a_holder_that_stops(t):
    with placed(t, 3, 2) as cluster:
        key = key_on(cluster, 2, 3)
        c = cluster.nodes[1].conn()
        c('TYPE', key)
        holder = 2 if number(cluster, 2, 'forwards_served') else 3
        c.send([('BLPOP', key, 0)])
        wait_info(cluster.nodes[1], blocked_clients=1)
        cluster.nodes.pop(holder).stop()
        cluster.nodes[5 - holder].conn()('RPUSH', key, 'x')
        equal(plain(c.read()), [key.encode(), b'x'])


@suite.test
def clients_wait_for_a_congested_link(t):
    with placed(t, 2, 1, '--cluster-hot-replicas-percent', 0) as cluster:
        far, value = key_on(cluster, 2), random.randbytes(1 << 20)     # links compress
        conns = [cluster.nodes[1].conn() for _ in range(40)]
        cluster.network.rates[1, 2] = 200e3
        for i, c in enumerate(conns):
            c.sock.sendall(encode(('SET', far + str(i), value))[:-2])
        cluster.nodes[1].settle()
        with cluster.nodes[1].suspended():      # all commands become complete in one iteration
            for i, c in enumerate(conns):
                c.sock.sendall(b'\r\n' + encode(('GET', far + str(i))))
        cluster.nodes[1].settle(cpu_s=0.1)
        true(number(cluster, 1, 'forwarded_commands') < len(conns), 'not all commands are queued on the link')
        cluster.network.rates.clear()
        for c in conns:
            true([c.read(), c.read()] == [OK, ('$', value)], 'each is answered in the end')


def count_up(server, name, goes_on):
    """Each reply has to show all earlier increments, once. Returns how many rounds were answered."""
    keys = ['%s:%d' % (name, i) for i in range(40)]
    rounds = 0
    with server.conn() as c:
        while goes_on():
            rounds += 1
            replies = c.pipeline([*(('INCR', key) for key in keys), ('MGET', *keys)])
            equal(list(map(plain, replies)), [rounds] * len(keys) + [[b'%d' % rounds] * len(keys)])
            time.sleep(0.01)
    return dict.fromkeys(keys, rounds)


@suite.spread_test
def partitions_move_under_clients(t):
    with placed(t, 3, 1) as cluster:
        moving = key_on(cluster, 2)
        waiting = [cluster.nodes[node].conn() for node in (1, 2)]
        watcher, replica = cluster.nodes[2].conn(), cluster.nodes[1].conn()
        watcher('WATCH', moving + 'w')
        for c in waiting:
            c.send([('BLMOVE', moving, moving + 'to', 'LEFT', 'RIGHT', 0)])
        for node in 1, 2:
            wait_info(cluster.nodes[node], blocked_clients=1)
        is_running = True
        with concurrent.futures.ThreadPoolExecutor() as pool:
            try:
                writers = [pool.submit(count_up, s, 'c%d' % node, lambda: is_running)
                           for node, s in cluster.nodes.items()]
                cluster.nodes[2].conn()('CLUSTER', 'DRAIN')
                wait_until(lambda: number(cluster, 2, 'partitions_held') == 0, 60, 'node 2 is drained')
                waiting.append(cluster.nodes[2].conn())
                waiting[2]('RPUSH', moving, 'x', 'x')
                equal([c.read() for c in waiting[:2]], [('$', b'x')] * 2)
                equal(watcher.pipeline([('MULTI',), ('SET', moving + 'w', 1), ('EXEC',)])[2], ('*', None))
                cluster.nodes[2].conn()('CLUSTER', 'DRAIN', 'CANCEL')
                set_factor(cluster, 1, 'all')
                cluster.settle(copies=3)
                replica.send([('SYNC',)])
                wait_until(lambda: cluster.nodes[1].info('replication')['connected_slaves'] == '1', 10, 'a replica')
                set_factor(cluster, 1, 2)
                cluster.settle(copies=2)
                equal(cluster.nodes[1].info('replication')['connected_slaves'], '0')
            finally:
                is_running = False
        counts = {key: count for writer in writers for key, count in writer.result().items()}
        for s in cluster.nodes.values():
            wait_until(lambda s=s: s.conn()('MGET', *counts) == [b'%d' % n for n in counts.values()], 10, 'all counts')


@suite.test
def a_forwarded_write_is_durable_when_it_is_answered(t):
    with placed(t, 2, 1, '--appendonly', 'yes', '--appendfsync', 'always') as cluster:
        c, far = cluster.nodes[1].conn(), key_on(cluster, 2)
        equal(c.pipeline([('INCR', far)] * 100)[-1], (':', 100))
        cluster.nodes[2].kill()
        cluster.nodes[2].start()
        cluster.settle(copies=1)
        equal(c('GET', far), b'100')


@suite.test
def a_script_whose_node_stops_is_uncertain_and_leaves_nothing(t):
    spin = "redis.call('SET', KEYS[1], 1) while true do end"
    with placed(t, 3, 2, '--save', '') as cluster:
        key = key_on(cluster, 2, 3)
        c = cluster.nodes[1].conn()
        for node in 2, 3:
            cluster.call(node, 'CONFIG', 'SET', 'busy-reply-threshold', 1)
        c.send([('EVAL', spin, 1, key)])

        def find_busy():
            return [node for node in (2, 3) if b'Slow script detected' in cluster.nodes[node].log()]
        wait_until(find_busy, 30, 'the script runs')
        busy, = find_busy()
        cluster.nodes.pop(busy).stop()
        fails(c.read(), 'UNCERTAIN')
        equal(cluster.call(5 - busy, 'GET', key), None)


@suite.test
def a_write_obeys_the_maxmemory_of_its_holder_alone(t):
    with placed(t, 2, 1) as cluster:
        full, roomy = key_on(cluster, 1), key_on(cluster, 2)
        cluster.call(1, 'CONFIG', 'SET', 'maxmemory', 1)
        for server in cluster.nodes.values():
            c = server.conn()
            equal(c.call('SET', roomy, 1), OK)
            equal(c('EVAL', INCR_AND_READ, 1, roomy, 1)[0], b'2')
            equal(plain(c.pipeline([('MULTI',), ('INCR', roomy), ('EXEC',)])[2]), [3])
            fails(c.call('SET', full, 1), 'OOM')
            fails(c.pipeline([('MULTI',), ('INCR', full), ('EXEC',)])[2], 'EXECABORT', 'OOM')
        c = cluster.nodes[1].conn()
        fails(c.call('MSET', roomy, 4, full, 4), 'OOM')
        equal(c('MGET', roomy, full), [b'3', None], 'no part runs if this node refuses its own')
        cluster.call(1, 'CONFIG', 'SET', 'maxmemory', 0)
        equal(c.call('MSET', roomy, 4, full, 4), OK)


if __name__ == '__main__':
    suite.main()
