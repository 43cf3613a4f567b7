"""Checks a node that forwards commands to the last member of 0.1.0, whether that is real or imitated."""
import os

from harness import equal, true, wait_until
from queries import run
import resp


def is_upgraded(info):
    return info['cluster_state'] == 'serving' and info['cluster_forwarding'] == '0'


def check_forwarding(old, new, stop_old):
    """`old` is the last member of 0.1.0."""
    info = new.info()
    wanted = {'cluster_state': 'serving', 'cluster_forwarding': '1', 'role': 'master', 'loading': '0',
              'cluster_health': 'ok'}
    equal({name: info[name] for name in wanted}, wanted)
    with new.conn() as c, new.conn() as other:
        c('SELECT', 2)
        c('HSET', 'hash', 'a', 1)
        equal(run(old, 'SELECT 2', 'HGET hash a')[1], b'1')
        c('HELLO', 3)
        equal(c.call('HGETALL', 'hash')[0], '%')
        c('HELLO', 2)
        equal(c('EVALSHA', c('SCRIPT', 'LOAD', 'return redis.call("INCR", KEYS[1])'), 1, 'n'), 1)
        big = os.urandom(3 << 20)
        equal(c.pipeline([('SET', 'big', big), ('GET', 'big')])[1][1], big)
        equal([c('MULTI'), c('SELECT', 0), c('SET', 'k', 1), c('EXEC'), c('GET', 'k')][3:], [[b'OK', b'OK'], b'1'])
        for leaves, result in ((['PING'], None), (['UNWATCH'], [b'OK'])):
            c('WATCH', 'k')
            other('SET', 'k', 2)
            c(*leaves)
            equal([c('MULTI'), c('SET', 'k', 3), c('EXEC')][2], result)
        c.send([('BLPOP', 'jobs', 0)])
        wait_until(lambda: old.info('clients')['blocked_clients'] == '1', 30, 'it blocks there')
        other('RPUSH', 'jobs', 'job')
        equal(resp.plain(c.read()), [b'jobs', b'job'])
        with new.conn() as leaving:
            leaving.send([('BLPOP', 'jobs', 0)])
            wait_until(lambda: old.info('clients')['blocked_clients'] == '1', 30, 'it blocks there')
        wait_until(lambda: old.info('clients')['blocked_clients'] == '0', 30, 'a client that leaves pops nothing')
        other('ACL', 'SETUSER', 'app', 'on', 'nopass', '~app:*', '+@all')
        other('AUTH', 'app', 'any')
        for command in ('SET', 'k', 4), ('EVAL', 'return redis.call("DEL", "k")', 0):
            true(other.call(*command)[1].startswith(b'NOPERM'), 'permissions hold')
        with new.conn() as listener:
            listener('SUBSCRIBE', 'news')
            c('PUBLISH', 'news', 'hello')
            equal(resp.plain(listener.read()), [b'message', b'news', b'hello'])
        c('WATCH', 'k')
        stop_old()
        true(c.at_end(), 'a client whose keys are no longer watched is closed')
    wait_until(lambda: is_upgraded(new.info('cluster')), 60, 'it goes on alone')
    equal(run(new, 'GET k', 'SELECT 2', 'GET n', 'STRLEN big'), [b'3', b'OK', b'1', len(big)])
