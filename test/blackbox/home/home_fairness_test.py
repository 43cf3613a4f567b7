#!/usr/bin/python3
"""No command overtakes a blocked client of another node: replies are those of one server."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed, others, wait_home  # noqa: E402
from placement import key_on, placed  # noqa: E402
from queries import wait_info  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('home-fairness', spread=True)

POP = "return(redis.call('LPOP',KEYS[1]))"
STRAY_POP = "return(redis.call('LPOP',ARGV[1]))"
# Commands that block in this order (with ! on the node that has the keys), a pipeline, the reply to its last command,
# and what the blocked clients get. @a is a key.
CASES = [('BLPOP @a 0', 'RPUSH @a x;' + later, reply, '@a x') for later, reply in (
    ('LPOP @a', 'None'), ('DEL @a', '0'), ('LLEN @a', '0'), ('LPUSH @a y', '1'), ('BLPOP @a 0.001', 'None'),
    ('UNLINK @b @a', '0'), ('COPY @a @b', '0'), ('SET @a y', 'OK'), ('MULTI;LPOP @a;EXEC', 'None'),
    ('MIGRATE 127.0.0.1 PORT @a 1 1000', 'NOKEY'), ('WATCH @a;MULTI;LLEN @a;EXEC', '0'),
    *[('EVAL %s 1 @a' % POP, 'None'), ('FCALL pop 1 @a', 'None')] * 3, ('EVAL %s 1 @b @a' % STRAY_POP, 'None'),
    ('MULTI;EVAL %s 1 @b @a;EXEC' % STRAY_POP, 'None'), ('KEYS @a', ''), ('FLUSHDB', 'OK'))] + [
    ('BLMPOP 0 1 @a LEFT COUNT 5', 'RPUSH @a x y;RPUSH @a z', '1', '@a x y'),
    ('BZPOPMIN @a 0', 'ZADD @a 2 x;ZADD @a 1 y;ZRANGE @a 0 -1', 'y', '@a x 2'),
    ('BZMPOP 0 1 @a MAX', 'ZADD @a 2 x;ZREM @a x', '0', '@a x 2'),
    ('XREADGROUP GROUP g c BLOCK 0 STREAMS @s >', 'XADD @s 1-0 f x;XREADGROUP GROUP g d STREAMS @s >', 'None',
     '@s 1-0 f x'),
    ('BLPOP @a @b 0', 'RPUSH @b x;RPUSH @a y;LLEN @a', '1', '@b x'),
    ('BLPOP @a 0;!BLPOP @a @b 0', 'MULTI;RPUSH @a x;RPUSH @b y;EXEC;DEL @a @b', '0', '@a x @b y'),
    ('BLPOP @a 0;!BLPOP @a 0;BLPOP @a 0', 'LPUSH @a x;LPUSH @a y;LPUSH @a z;DEL @a', '0', '@a x @a y @a z'),
    ('BLPOP @b 0;BLMOVE @a @b LEFT LEFT 0;!BLPOP @b @a 0', 'RPUSH @a x y;RPUSH @b z;LPOP @a', 'y', '@b z x @b x'),
    ('BLMOVE @a @b LEFT LEFT 0', 'RPUSH @a x;LLEN @b', '1', 'x'),
    # All clients of the first key are served before those of the second.
    ('!BLPOP @b 0;BLPOP @b @a 0', 'MULTI;RPUSH @a x;RPUSH @b y;EXEC;RPUSH @b z;LPOP @a', 'x', '@b z @b y'),
    ('!BLPOP @b 0;!BLMOVE @a @b LEFT LEFT 0;BLPOP @b @a 0', 'RPUSH @a x y;RPUSH @b z;LPOP @a', 'y', '@b z x @b x'),
    ('!BLPOP @b 0;!BLMOVE @a @b LEFT LEFT 0;BLMOVE @a @b LEFT LEFT 0', 'RPUSH @a x y;LPOP @b', 'x', '@b y x y'),
    ('BRPOPLPUSH @a @b 0;!BRPOPLPUSH @b @c 0;BRPOPLPUSH @c @d 0', 'RPUSH @a x;LPOP @d', 'x', 'x x x'),
    ('BRPOPLPUSH @a @b 0;BRPOPLPUSH @b @a 0', 'RPUSH @a x;LPOP @a', 'x', 'x x')]


def block(server, *commands):
    before = int(server.info('clients')['blocked_clients'])
    conns = [server.conn() for _ in commands]
    for c, words in zip(conns, commands, strict=True):
        c.send([words])
    wait_info(server, blocked_clients=before + len(conns))
    return conns


def offer_waits(server):
    return int(server.info('weft')['offer_waits'])


def check_cases(holder, entry, pusher, keys):
    names = {key.encode(): name for name, key in keys.items()}
    c = pusher.conn()

    def words(text):
        return [{**keys, 'PORT': holder.port}.get(word, word) for word in text.split()]

    def show(value):
        if isinstance(value, list):
            return ' '.join(map(show, value))
        return names.get(value, value.decode()) if isinstance(value, bytes) else str(value)
    c('FUNCTION', 'LOAD', 'REPLACE', "#!lua name=l\nredis.register_function('pop', function(KEYS) %s end)" % POP)
    wait_until(lambda: holder.conn()('FUNCTION', 'LIST'), 60, 'the function has arrived')
    for blocked, pipeline, last, served in CASES:
        c.pipeline([('DEL', *keys.values()), words('XGROUP CREATE @s g 0 MKSTREAM')])
        waiters = [block(holder if text[0] == '!' else entry, words(text.lstrip('!')))[0]
                   for text in blocked.split(';')]
        replies = c.pipeline([words(text) for text in pipeline.split(';')])
        equal((pipeline, show(plain(replies[-1]))), (pipeline, last))
        equal((pipeline, show([plain(waiter.read()) for waiter in waiters])), (pipeline, served))


@suite.test
def on_home_keys(t):
    with homed(t, 3, '--topology', 'consistent', keys='*') as cluster:
        home = wait_home(cluster)
        entry, third = (cluster.nodes[node] for node in others(cluster, home))
        for pusher in cluster.nodes[home], third:
            check_cases(cluster.nodes[home], entry, pusher, {'@' + name: name * 2 for name in 'abcds'})


@suite.test
def with_a_replication_factor(t):
    with placed(t, 2, 1) as cluster:
        keys = {'@' + name: key_on(cluster, 2, prefix=name) for name in 'abcds'}
        for pusher in cluster.nodes.values():
            check_cases(cluster.nodes[2], cluster.nodes[1], pusher, keys)


@suite.test
def within_one_partition(t):
    with placed(t, 2, 1) as cluster:
        entry, holder = cluster.nodes[1], cluster.nodes[2]
        keys = {'@' + name: '{%s}%s' % (key_on(cluster, 2), name) for name in 'abcds'}
        a, b, *rest = keys.values()
        first, second = block(entry, ('BLPOP', a, b, 0), ('BLPOP', b, 0))
        holder.conn().pipeline([('MULTI',), ('RPUSH', a, 'x'), ('RPUSH', b, 'y'), ('EXEC',), ('DEL', *rest)])
        equal([plain(first.read())[1], plain(second.read())[1]], [b'x', b'y'])
        check_cases(holder, entry, holder, keys)


@suite.test
def crowds_and_long_chains(t):
    with homed(t, 2) as cluster:
        node = wait_home(cluster)
        home, entry = cluster.nodes[node], cluster.nodes[3 - node]
        c = home.conn()
        waiters = block(entry, *[('BRPOPLPUSH', 'h:%d' % i, 'h:%d' % (i + 1), 0) for i in range(40)])
        equal(c.pipeline([('RPUSH', 'h:0', 'x'), ('LLEN', 'h:40')])[1], (':', 1))
        equal({plain(waiter.read()) for waiter in waiters}, {b'x'})
        waiters = block(entry, *[('BLPOP', 'h:l', 0)] * 99) + block(entry, ('BRPOPLPUSH', 'h:l', 'h:last', 0))
        equal(c.pipeline([('RPUSH', 'h:l', *range(100)), ('LLEN', 'h:last')])[1], (':', 1))
        equal([reply for reply in (waiter.read() for waiter in waiters) if reply[0] == '-'], [])

        waiters = block(entry, *[('BLPOP', 'h:l', 0)] * 100)
        before = offer_waits(home)
        equal(c.pipeline([('RPUSH', 'h:l', i) for i in range(100)]), [(':', 1)] * 100)
        equal(sorted(int(plain(waiter.read())[1]) for waiter in waiters), list(range(100)))
        true(offer_waits(home) - before < 50, 'the pushes of a pipeline share their round trips')


@suite.test
def a_script_is_not_starved_by_overlapping_offers(t):
    with homed(t, 2) as cluster:
        node = wait_home(cluster)
        home, entry = cluster.nodes[node], cluster.nodes[3 - node]
        queues = [['h:%d:%d' % (i, n) for n in range(30)] for i in range(4)]
        waiters = block(entry, *[('BLPOP', key, 0) for keys in queues for key in keys])
        cluster.network.delay_s = 0.02
        c, pushers = home.conn(), [home.conn() for _ in queues]
        for pusher, keys in zip(pushers, queues, strict=True):
            pusher.send([words for key in keys for words in (('RPUSH', key, 'x'), ('LLEN', key), ('INCR', 'h:n'))])
        before, after = map(plain, c.pipeline([('INCR', 'h:n'), ('EVAL', "return redis.call('INCR', 'h:n')", 0)]))
        true(after - before < 40, '%d pushes have passed the script' % (after - before))
        cluster.network.delay_s = 0
        equal({plain(waiter.read())[1] for waiter in waiters}, {b'x'})


@suite.test
def a_node_that_hangs_delays_its_keys_once(t):
    with homed(t, 3) as cluster:
        node = wait_home(cluster)
        lost = others(cluster, node)[0]
        home, entry = cluster.nodes[node], cluster.nodes[lost]
        c = home.conn()
        waiters = block(entry, ('BLPOP', 'h:a', 0), ('BLPOP', 'h:b', 0))
        cluster.network.isolate(lost)
        for key in 'h:a', 'h:b':
            equal(plain(c.pipeline([('RPUSH', key, 'x'), ('LPOP', key)])[1]), b'x')
            equal(offer_waits(home), 1)

        # It gets its turn again, although no client is left to accept those offers.
        for waiter in waiters:
            waiter.close()
        wait_info(entry, blocked_clients=0)
        cluster.heal()
        entry.conn()('EXISTS', 'h:c')
        [waiter] = block(entry, ('BLPOP', 'h:c', 0))
        equal(c.pipeline([('RPUSH', 'h:c', 'x'), ('DEL', 'h:c')])[1], (':', 0))
        equal(plain(waiter.read())[1], b'x')


@suite.test
def reads_go_on_while_a_pause_holds_the_pop(t):
    with placed(t, 2, 1) as cluster:
        key = key_on(cluster, 2)
        [waiter] = block(cluster.nodes[1], ('BLPOP', key, 0))
        c = cluster.nodes[2].conn()
        c.pipeline([('MULTI',), ('RPUSH', key, 'x'), ('CLIENT', 'PAUSE', 600000, 'WRITE'), ('EXEC',)])
        equal(c('LLEN', key), 1)
        equal(c.pipeline([('CLIENT', 'UNPAUSE'), ('DEL', key)])[1], (':', 0))
        equal(plain(waiter.read())[1], b'x')


@suite.test
def a_move_may_wait_to_go_from_an_ordinary_key_to_a_home_key_with_its_tag(t):
    with homed(t, 1) as cluster:
        [waiter] = block(cluster.nodes[1], ('BLMOVE', '{t}a', 'h:{t}', 'LEFT', 'LEFT', 0))
        c = cluster.nodes[1].conn()
        equal((c('DEL', '{t}a', '{t}b'), c('RPUSH', '{t}a', 'x'), c('LLEN', 'h:{t}')), (0, 1, 1))
        equal(waiter.read(), ('$', b'x'))


if __name__ == '__main__':
    suite.main()
