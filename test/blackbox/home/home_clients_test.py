#!/usr/bin/python3
"""What clients of home keys use besides reads and writes: events, WAIT, caching, permissions and statistics."""
import contextlib
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed, insist, others, wait_home  # noqa: E402
import resp  # noqa: E402
from placement import key_on  # noqa: E402
from queries import FLUSH, OK, Tracker, fails, wait_info  # noqa: E402

suite = Suite('home clients')

CHANGES = [('SET', 'h:a', 1, 'EX', 900), ('SET', 'h:a', 2), ('RENAME', 'h:a', 'h:b'), ('RPUSH', 'h:l', 1, 2, 3),
           ('LTRIM', 'h:l', 0, 0), ('LMOVE', 'h:l', 'h:m', 'LEFT', 'LEFT'), ('SADD', 'h:s', 1), ('SPOP', 'h:s'),
           ('EVAL', "return redis.call('HSET', KEYS[1], 'f', 1)", 1, 'h:h'), ('MOVE', 'h:b', 1), ('SET', 'h:m', 1),
           ('MULTI',), ('ZADD', 'h:z', 1, 'a'), ('ZINCRBY', 'h:z', 1, 'a'), ('EXEC',), ('DEL', 'h:z', 'h:none')]


def listen(server, classes='KEAnoc', pattern='__key*'):
    c = server.conn()
    c('CONFIG', 'SET', 'notify-keyspace-events', classes)
    c('PSUBSCRIBE', pattern)
    return c


def heard_until(listener, last):
    """The channels and texts up to the first with this text."""
    heard = []
    while not heard or heard[-1][1] != last:
        heard.append(resp.plain(listener.read())[2:])
    return heard


def roles(cluster):
    home = wait_home(cluster)
    return [home, *others(cluster, home)]


def hand_over(cluster):
    """Returns the next home."""
    home = cluster.settle()
    cluster.nodes[home].conn()('SENTINEL', 'FAILOVER', 'mymaster')
    return wait_home(cluster, but=home)


@suite.test
def each_node_publishes_the_events_of_one_server(t):
    def change(c, listeners):
        c.pipeline([*CHANGES, ('HSETEX', 'h:field', 'PX', 500, 'FIELDS', 1, 'f', 1), ('SET', 'h:short', 1, 'PX', 900)])
        return [heard_until(listener, b'expired') for listener in listeners]
    alone = t.start()
    wanted, = change(alone.conn(), [listen(alone)])
    true([b'__keyspace@0__:h:field', b'hexpired'] in wanted, 'the field has expired')
    with homed(t, 3, '--cluster-replication-factor', 1) as cluster:
        home, first, second = (cluster.nodes[node] for node in roles(cluster))
        listeners = [listen(first), listen(second, 'Kxl')]
        everything, lists = change(first.conn(), listeners)
        equal(everything, wanted)
        equal([text for _, text in lists], [b'rpush', b'ltrim', b'lpush', b'lpop', b'expired'])
        first.conn()('FLUSHALL')
        equal(change(second.conn(), [listen(home)]), [wanted])


@suite.test
def a_replica_publishes_events_between_the_entries_that_it_catches_up_on(t):
    with homed(t, 3) as cluster:
        home, replica, _ = (cluster.nodes[node] for node in roles(cluster))
        listener, c = listen(replica, 'E$'), home.conn()
        keys = [b'h:%d' % i for i in range(500)]
        for key in keys:
            c('SET', key, 1)
        equal([key for _, key in heard_until(listener, keys[-1])], keys)


@suite.test
def other_keys_in_a_command_have_only_the_configured_events(t):
    with homed(t, 2) as cluster:
        home = cluster.nodes[wait_home(cluster)]
        listener = listen(home, 'Kg')
        home.conn().pipeline([('MSET', 'h:a', 1, 'plain', 1), ('GET', 'h:none'), ('DEL', 'plain'), ('DEL', 'h:a')])
        equal(heard_until(listener, b'del') + heard_until(listener, b'del'),
              [[b'__keyspace@0__:plain', b'del'], [b'__keyspace@0__:h:a', b'del']])


@suite.test
def a_change_that_is_undone_has_no_event(t):
    with homed(t, 5) as cluster:
        home, near, *rest = roles(cluster)
        listeners = [listen(s, 'E$') for s in cluster.nodes.values()]
        c = cluster.nodes[home].conn()
        c('SET', 'h:first', 1)
        for listener in listeners:
            heard_until(listener, b'h:first')
        for node in rest:
            cluster.network.cut(home, node)
            cluster.network.cut(near, node)
        with contextlib.suppress(resp.ConnectionClosed):
            fails(c.call('SET', 'h:undone', 1), 'CLUSTERDOWN')  # on a slow machine its lease has ended before
        wait_home(cluster, rest, but=home)
        cluster.network.close_cut_links()
        cluster.heal()
        # A write that reached a node only with its patch would have no event there, and close the subscriber.
        cluster.wait_same_digest()
        insist(cluster.nodes[near], 'SET', 'h:last', 1)
        equal([heard_until(listener, b'h:last') for listener in listeners], [[[b'__keyevent@0__:set', b'h:last']]] * 5)


@suite.test
def messages_of_scripts_and_transactions_reach_all_nodes(t):
    with homed(t, 3) as cluster:
        listeners = [listen(s, '', 'news') for s in cluster.nodes.values()]
        c = cluster.nodes[roles(cluster)[1]].conn()
        c('EVAL', "return redis.call('PUBLISH', 'news', redis.call('INCR', KEYS[1]))", 1, 'h:n')
        c.pipeline([('MULTI',), ('INCR', 'h:n'), ('PUBLISH', 'news', 'last'), ('EXEC',)])
        equal([heard_until(listener, b'last') for listener in listeners], [[[b'news', b'1'], [b'news', b'last']]] * 3)


@suite.test
def wait_counts_the_nodes_that_have_the_write(t):
    with homed(t, 3) as cluster:
        home, near, away = roles(cluster)
        conns = [cluster.nodes[node].conn() for node in (home, near)]
        earlier = cluster.nodes[near].conn()
        for c in *conns, earlier:
            equal(c.pipeline([('SET', 'h:a', 1), ('WAIT', 2, 0)]), [OK, (':', 2)])
        cluster.network.isolate(away)
        for c in conns:
            equal(c.pipeline([('SET', 'h:a', 2), ('WAIT', 1, 0), ('WAIT', 2, 20)]), [OK, (':', 1), (':', 1)])
            c.send([('WAIT', 2, 0)])
        equal(earlier('WAIT', 2, 0), 2)
        cluster.network.heal()
        equal([c.read() for c in conns], [(':', 2)] * 2)
        hand_over(cluster)
        equal([c('WAIT', 2, 0) for c in conns], [2, 2])
        cluster.nodes[home].kill()
        insist(cluster.nodes[near], 'GET', 'h:a')
        true(conns[1]('WAIT', 1, 0) >= 1, 'a write outlasts the node that ran it')


@suite.test
def wait_concerns_the_write_of_a_client_that_has_been_idle(t):
    with homed(t, 3) as cluster:
        home, near, away = roles(cluster)
        cluster.network.cut(home, away)
        c = cluster.nodes[near].conn()
        equal(c.pipeline([('SET', 'h:a', 1), ('WAIT', 2, 20)]), [OK, (':', 1)])
        written = int(cluster.nodes[near].info()['uptime_in_seconds'])
        wait_until(lambda: int(cluster.nodes[near].info()['uptime_in_seconds']) > written + 3, 60,
                   'its node has dropped its forwarding state')
        equal(c('WAIT', 2, 20), 1)


@suite.test
def wait_counts_all_nodes_for_home_keys_and_holders_for_others(t):
    with homed(t, 3, '--cluster-replication-factor', 2) as cluster:
        cluster.settle(copies=2)
        home, near, away = roles(cluster)
        for node in home, near:
            c = cluster.nodes[node].conn()
            equal(c.pipeline([('SET', 'h:a', 1), ('WAIT', 2, 0)])[1], (':', 2))
            c('SET', key_on(cluster, home, away), 1)
            equal((c('WAIT', 1, 0), c('WAIT', 2, 20)), (1, 1))


@suite.test
def waitaof_covers_the_wal_of_the_clients_node(t):
    with homed(t, 3, '--appendonly', 'yes') as cluster:
        for s in cluster.nodes.values():
            c = s.conn()
            equal(resp.plain(c.pipeline([('INCR', 'h:n'), ('WAITAOF', 1, 0, 0)])[1]), [1, 0])


@suite.test
def cached_home_keys_are_invalidated(t):
    with homed(t, 3) as cluster:
        home, near, away = (cluster.nodes[node] for node in roles(cluster))
        writer = away.conn()
        readers = [Tracker(near), Tracker(home), Tracker(near, 'BCAST', 'PREFIX', 'h:')]
        for change in ('SET', 'h:a', 1), ('PEXPIRE', 'h:a', 300), (), ('SET', 'h:a', 2), ('FLUSHALL',):
            values = [reader('GET', 'h:a') for reader in readers]
            if change:
                writer(*change)
            for reader, value in zip(readers, values):
                if change or value:  # else it has expired already
                    reader.hears('h:a', FLUSH)
        readers = [Tracker(near), Tracker(home)]
        for reader in readers:
            reader('GET', 'h:b')
        hand_over(cluster)
        for reader in readers:
            reader.hears('h:b', FLUSH)
            reader('GET', 'h:b')
        writer('SET', 'h:b', 1)
        for reader in readers:
            reader.hears('h:b')


@suite.test
def noloop_spares_a_broadcast_client_its_own_writes(t):
    def writes(name):
        script = "redis.call('SET', KEYS[1], 1) return redis.call('RPUSH', KEYS[2], 1)"
        return [*(('SET', name + str(i), i) for i in range(200)), ('EVAL', script, 2, name + 'a', name + 'b'),
                ('MULTI',), ('MSET', name + 'c', 1, name + 'd', 1), ('RENAME', name + 'c', name + 'e'), ('EXEC',)]

    def keys(name):
        return {name + str(end) for end in [*range(200), *'abcde']}

    def heard_until_end(tracker):
        while 'h:end' not in tracker.heard:
            tracker.take(tracker.conn.read())
        return set(tracker.drain()) - {'h:end'}

    with homed(t, 3) as cluster:
        home, near, away = (cluster.nodes[node] for node in roles(cluster))
        trackers = {'h:%d:' % i: Tracker(s, 'BCAST', 'NOLOOP') for i, s in enumerate([near, near, away, home])}
        trackers['h:loud:'] = Tracker(near, 'BCAST')
        for name, tracker in trackers.items():  # all at once, so that their writes share entries of the log
            tracker.conn.send(writes(name))
        for name, tracker in trackers.items():
            for _ in writes(name):
                while (reply := tracker.conn.read())[0] == '>':
                    tracker.take(reply)
        home.conn()('SET', 'h:end', 1)
        for name, tracker in trackers.items():
            writers = [other for other in trackers if other != name or name == 'h:loud:']
            equal(heard_until_end(tracker), set().union(*map(keys, writers)), name)

        home.conn()('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
        tracker = trackers['h:0:']
        tracker('SET', 'h:short', 1, 'PX', 1)
        wait_until(lambda: tracker('GET', 'h:short') is None, 30, 'its own command finds the key expired')
        home.conn()('SET', 'h:end', 2)
        equal(heard_until_end(tracker), {'h:short'})


@suite.test
def a_forwarded_pop_is_answered_before_its_invalidations(t):
    move = ('BLMOVE', 'h:from', 'h:to', 'LEFT', 'LEFT', 0)

    def invalidation(key):
        return [b'invalidate', [key]]

    with homed(t, 3) as cluster:
        home, near, _ = (cluster.nodes[node] for node in roles(cluster))
        writer, c = home.conn(), Tracker(near).conn

        def read(count):
            return [resp.plain(c.read()) for _ in range(count)]

        for _ in range(5):
            writer('RPUSH', 'h:from', 'ready')
            c('LLEN', 'h:to')
            c.send([move])
            equal(read(2), [b'ready', invalidation(b'h:to')])

            c.pipeline([('LLEN', 'h:to'), ('GET', 'h:other')])
            c.send([move])
            wait_until(lambda: near.info('clients')['blocked_clients'] == '1', 30, 'it blocks')
            taken = writer.pipeline([('RPUSH', 'h:from', 'taken'), ('LPOP', 'h:from'), ('SET', 'h:other', 1)])[1]
            if resp.plain(taken) is None:  # its node has accepted the offer in between
                equal(read(3)[0], b'taken')
                continue
            equal(read(1), [invalidation(b'h:other')], 'while it stays blocked, after an offer that came to nothing')
            writer('RPUSH', 'h:from', 'awaited')
            equal(read(2), [b'awaited', invalidation(b'h:to')])


@suite.test
def permissions_are_those_of_the_clients_node(t):
    with homed(t, 2) as cluster:
        c = cluster.nodes[roles(cluster)[1]].conn()
        c('SET', 'h:secret', 1)
        c('ACL', 'SETUSER', 'worker', 'on', '>word', '+@all', '~h:own*', '%R~h:shared')
        c('AUTH', 'worker', 'word')
        equal((c.call('SET', 'h:own', 1), c('GET', 'h:shared')), (OK, None))
        for words in ('GET', 'h:secret'), ('SET', 'h:shared', 1), ('COPY', 'h:secret', 'h:own'):
            fails(c.call(*words), 'NOPERM')
        fails(c.call('EVAL', "return redis.call('GET', 'h:secret')", 1, 'h:own'), 'ERR', 'permissions')


@suite.test
def a_blocked_client_loses_its_permissions_at_once(t):
    with homed(t, 2, '--shards', 1) as cluster:    # so the push cannot overtake the change
        home, near = (cluster.nodes[node].conn() for node in roles(cluster)[:2])
        for _ in range(5):
            near('ACL', 'SETUSER', 'worker', 'on', '>word', '+@all', '~h:*')
            worker = cluster.nodes[roles(cluster)[1]].conn()
            worker('AUTH', 'worker', 'word')
            worker.send([('BLPOP', 'h:jobs', 0)])
            wait_info(cluster.nodes[roles(cluster)[0]], total_blocking_keys=1)
            near('ACL', 'SETUSER', 'worker', 'resetkeys')
            near('RPUSH', 'h:jobs', 'secret')
            fails(worker.read(), 'NOPERM')
            equal(home('DEL', 'h:jobs'), 1)


@suite.test
def any_node_describes_home_keys(t):
    questions = [('OBJECT', 'ENCODING', 'h:l'), ('OBJECT', 'REFCOUNT', 'h:l'), ('DEBUG', 'DIGEST'), ('DBSIZE',),
                 ('DEBUG', 'DIGEST-VALUE', 'h:l'), ('MOVE', 'h:a', 2), ('SELECT', 2), ('RANDOMKEY',), ('KEYS', '*'),
                 ('MULTI',), ('WATCH', 'h:a'), ('DISCARD',), ('SELECT', 0)]
    changes = [('FLUSHALL',), ('SET', 'h:a', 1, 'EX', 900), ('RPUSH', 'h:l', *range(500))]
    alone = t.start().conn()
    wanted = alone.pipeline(changes + questions)
    with homed(t, 3) as cluster:
        for s in cluster.nodes.values():
            c = s.conn()
            equal(c.pipeline(changes + questions), wanted)
            equal(c('MEMORY', 'USAGE', 'h:l'), alone('MEMORY', 'USAGE', 'h:l'))
            lines = c.pipeline([('SET', 'h:b', 1), ('INFO', 'keyspace')])[1][1].decode().split()
            equal([line.split(',avg')[0] for line in lines[2:]], ['db0:keys=2,expires=0', 'db2:keys=1,expires=1'])
            fails(c.call('SWAPDB', 0, 2), 'ERR', 'not supported')
            c('DEBUG', 'POPULATE', 3, 'h')  # it skips home keys, or a replica would differ from the home
            equal(c('DBSIZE'), 2)


@suite.test
def only_the_memory_limit_of_the_home_refuses_a_write(t):
    with homed(t, 2, '--maxmemory-policy', 'noeviction') as cluster:
        home, other = (cluster.nodes[node].conn() for node in roles(cluster))
        other('CONFIG', 'SET', 'maxmemory', 1)
        equal(other.call('SET', 'h:a', 1), OK)
        fails(other.call('SET', 'plain', 1), 'OOM')
        other('CONFIG', 'SET', 'maxmemory', 0)
        home('CONFIG', 'SET', 'maxmemory', 1)
        fails(other.call('SET', 'h:a', 2), 'OOM')
        fails(other.pipeline([('MULTI',), ('SET', 'h:a', 2), ('EXEC',)])[-1], 'EXECABORT')
        equal((other('GET', 'h:a'), other('DEL', 'h:a')), (b'1', 1))


@suite.test
def a_script_at_the_home_is_killed_through_any_node(t):
    with homed(t, 2) as cluster:
        other = cluster.nodes[roles(cluster)[1]]
        c, killer = other.conn(), other.conn()
        killer('FUNCTION', 'LOAD', "#!lua name=l\nredis.register_function('spin', function() while true do end end)")
        for kind, words in ('SCRIPT', ('EVAL', 'while true do end')), ('FUNCTION', ('FCALL', 'spin')):
            fails(killer.call(kind, 'KILL'), 'NOTBUSY')
            c.send([(*words, 1, 'h:a')])
            wait_until(lambda kind=kind: killer.call(kind, 'KILL') == OK, 60, 'the script runs')
            fails(c.read(), 'ERR', 'killed')


@suite.test
def no_key_expires_in_the_middle_of_a_script(t):
    script = "redis.call('SET', KEYS[1], 1, 'PX', 2) for i = 1, 5000000 do end return redis.call('PTTL', KEYS[1])"
    with homed(t, 2) as cluster:
        equal([s.conn()('EVAL', script, 1, 'h:a') for s in cluster.nodes.values()], [2, 2])


if __name__ == '__main__':
    suite.main()
