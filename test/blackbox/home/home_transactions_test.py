#!/usr/bin/python3
"""A forwarded transaction may have commands about the connection or its node."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true  # noqa: E402
from homes import homed, others, wait_home  # noqa: E402
from queries import fails  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('home-transactions', spread=True)

LIBRARY = "#!lua name=l\nredis.register_function('f', function(keys) return redis.call('INCR', keys[1]) end)"
ONE = 'e0e1f9fabfc9d4800c877a703b823ac0578ff8db'    # the name of `return 1`
TRANSACTIONS = [
    [('CLIENT', 'SETNAME', 'web'), ('INCR', 'a'), ('CLIENT', 'GETNAME'), ('LPOP', 'a'), ('CONFIG', 'GET', 'maxmemory')],
    [('CONFIG', 'SET', 'timeout', 'x'), ('GET', 'a'), ('CONFIG', 'SET', 'timeout', 900), ('CONFIG', 'GET', 'timeout')],
    [('SELECT', 1), ('PUBSUB', 'NUMSUB', 'news'), ('SET', 'b', 'x' * 500000), ('GET', 'b'), ('DBSIZE',)],
    [('SCRIPT', 'LOAD', 'return 1'), ('EVALSHA', ONE, 1, 'a'), ('SCRIPT', 'FLUSH'), ('EVALSHA', ONE, 1, 'a')],
    [('FUNCTION', 'LOAD', LIBRARY), ('FCALL', 'f', 1, 'a'), ('ACL', 'WHOAMI'), ('FUNCTION', 'DELETE', 'l')],
    [('SCRIPT', 'EXISTS', ONE), ('CLIENT', 'GETNAME')],
    [('GET', 'a'), ('SUBSCRIBE', 'news', 'more'), ('INCR', 'a'), ('UNSUBSCRIBE', 'news', 'more')],
]


def transact(c, commands):
    return c.pipeline([('MULTI',), *commands, ('EXEC',)])[-1]


@suite.test
def every_node_answers_as_one_server(t):
    alone = t.start().conn()
    wanted = [transact(alone, commands) for commands in TRANSACTIONS]
    with homed(t, 2, keys='*') as cluster:
        for s in cluster.nodes.values():
            c = s.conn()
            c('FLUSHALL')
            for commands, reply in zip(TRANSACTIONS, wanted):
                true(transact(c, commands) == reply, 'the reply to %.200r' % commands)
        [entry] = others(cluster, wait_home(cluster))
        c, other = cluster.nodes[entry].conn(), cluster.nodes[entry].conn()
        true(b'tcp_port:%d' % cluster.nodes[entry].port in plain(transact(c, [('GET', 'a'), ('INFO', 'server')]))[1],
             "INFO describes the client's node")

        c('HSET', 'h', 'f', 'v')
        before, hello, after = transact(c, [('HGETALL', 'h'), ('HELLO', 3), ('HGETALL', 'h')])[1]
        equal((before[0], hello[0], after[0], c.call('HGETALL', 'h')[0]), ('*', '%', '%', '%'))
        c('HELLO', 2)

        named = [('INCR', 'n'), ('CLIENT', 'SETNAME', 'ran')]
        c('WATCH', 'n')
        other('SET', 'n', 5)
        equal(transact(c, named), ('*', None))
        fails(transact(c, [*named, ('GET',)]), 'EXECABORT')
        cluster.call(3 - entry, 'CONFIG', 'SET', 'maxmemory', 1)
        fails(transact(c, named), 'EXECABORT', 'OOM')
        cluster.call(3 - entry, 'CONFIG', 'SET', 'maxmemory', 0)
        equal((c('CLIENT', 'GETNAME'), c('GET', 'n')), (None, b'5'))
        c('WATCH', 'n')
        equal(plain(transact(c, named)), [6, b'OK'])
        c.send([('CLIENT', 'REPLY', 'OFF'), ('MULTI',), ('INCR', 'n'), ('CLIENT', 'SETNAME', 'quiet'), ('EXEC',)])
        equal((c('CLIENT', 'REPLY', 'ON'), c('CLIENT', 'GETNAME'), c('GET', 'n')), (b'OK', b'quiet', b'7'))


if __name__ == '__main__':
    suite.main()
