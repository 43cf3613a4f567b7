#!/usr/bin/python3
"""The exact commands that a replica receives. followers_test.py checks that real replicas end with the same data."""
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('replication stream')


def attach(s):
    """A connection that has skipped the snapshot, and the seconds after which a keepalive came, or None."""
    link = s.conn()
    began = time.monotonic()
    link.send([('SYNC',)])
    stream = link.sock.makefile('rb', buffering=0)
    header = stream.readline()
    keepalive_s = time.monotonic() - began if header == b'\n' else None
    while header == b'\n':
        header = stream.readline()
    left = int(header[1:])
    while left:
        data = stream.read(left)
        true(data, 'the snapshot arrives whole')
        left -= len(data)
    return link, keepalive_s


def received(c, link):
    c('SET', 'end', 1)
    commands = []
    while (command := b' '.join(plain(link.read())).decode()) != 'SET end 1':
        if command != 'PING' and not command.startswith('SELECT'):
            commands.append(command)
    return commands


@suite.test
def multi_key_pops_arrive_as_pops_with_a_count(t):
    s = t.start()
    c = s.conn()
    c('RPUSH', 'list', *'abcde')
    c('ZADD', 'zset', 1, 'a', 2, 'b', 3, 'c')
    link, _ = attach(s)
    c('LMPOP', 2, 'none', 'list', 'LEFT')
    c('BLMPOP', 0, 1, 'list', 'RIGHT', 'COUNT', 10)
    c('LMPOP', 1, 'list', 'LEFT')
    c('ZMPOP', 1, 'zset', 'MAX', 'COUNT', 2)
    c('BZMPOP', 0, 2, 'none', 'zset', 'MIN', 'COUNT', 10)
    equal(received(c, link), ['LPOP list 1', 'RPOP list 4', 'ZPOPMAX zset 2', 'ZPOPMIN zset 1'])


@suite.test
def mset_hgetdel_and_keepttl_arrive_as_from_redis(t):
    s = t.start()
    c = s.conn()
    c('HSET', 'hash', 'f', 1, 'g', 2)
    c('SET', 'timed', 1, 'EX', 100000)
    link, _ = attach(s)
    c('MSET', 'a', 1, 'b', 2, 'c', 3, 'd', 4)
    c('MSETNX', 'a', 5, 'e', 5)
    c('MSETNX', 'e', 5, 'f', 6)
    c('HGETDEL', 'hash', 'FIELDS', 1, 'none')
    c('HGETDEL', 'hash', 'FIELDS', 2, 'f', 'none')
    c('INCRBYFLOAT', 'timed', 0.5)
    c('SET', 'timed', 'v', 'KEEPTTL', 'GET')
    equal(received(c, link), ['MSET a 1 b 2 c 3 d 4', 'MSET e 5 f 6', 'HDEL hash f none', 'SET timed 1.5 KEEPTTL',
                              'SET timed v KEEPTTL'])


@suite.test
def expiry_alone_is_no_transaction(t):
    s = t.start()
    c = s.conn()
    c('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    link, _ = attach(s)
    for key in 'abc':
        c('SET', key, 1, 'PX', 1)
    received(c, link)
    c('DEBUG', 'SLEEP', 0.01)
    c('MGET', 'a', 'b')
    c('SADD', 'c', 'new')
    equal(received(c, link), ['DEL a', 'DEL b', 'MULTI', 'DEL c', 'SADD c new', 'EXEC'])


@suite.test
def lazyfree_directives_choose_unlink(t):
    s = t.start(['--lazyfree-lazy-expire', 'yes'])
    c = s.conn()
    c('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    c('MSET', 'a', 1, 'b', 1)
    link, _ = attach(s)
    c('SET', 'timed', 1, 'PX', 1)
    received(c, link)
    c('DEBUG', 'SLEEP', 0.01)
    c('GET', 'timed')
    c('DEL', 'a')
    c('CONFIG', 'SET', 'lazyfree-lazy-server-del', 'yes')
    c('DEL', 'b')
    equal(received(c, link), ['UNLINK timed', 'DEL a', 'UNLINK b'])
    c('CONFIG', 'SET', 'lazyfree-lazy-server-del', 'no', 'lazyfree-lazy-eviction', 'yes', 'maxmemory-policy',
      'allkeys-random', 'maxmemory', 1)
    c.call('SET', 'more', 1)
    while (command := plain(link.read())) == [b'PING']:
        pass
    equal(command, [b'UNLINK', b'end'])


@suite.test
def no_keepalive_comes_in_the_first_second(t):
    _, keepalive_s = attach(t.start())
    true(keepalive_s is None or keepalive_s > 0.9, 'a newline came within %s s' % keepalive_s)


if __name__ == '__main__':
    suite.main()
