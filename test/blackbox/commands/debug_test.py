#!/usr/bin/python3
"""The DEBUG subcommands that depend on weft's files or structures. test/scripts/debug.script has the others."""
import glob
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true, wait_until  # noqa: E402

suite = Suite('DEBUG')


def refusal(c, *words):
    kind, text = c.call(*words)
    equal(kind, '-', '%s is refused' % (words,))
    return text


def fill(c):
    c('DEBUG', 'POPULATE', 2000)
    c('SET', 'timed', 'v', 'PXAT', 4102444800000)
    c('HSET', 'hash', 'a', 1, 'b', 2)
    c('HPEXPIREAT', 'hash', 4102444800000, 'FIELDS', 1, 'a')
    c('RPUSH', 'list', *range(5000))
    c('ZADD', 'zset', 1.5, 'a')
    c('XADD', 'stream', '1-1', 'f', 'v')
    c('XGROUP', 'CREATE', 'stream', 'group', 0)
    c('XREADGROUP', 'GROUP', 'group', 'reader', 'STREAMS', 'stream', '>')
    c('SWAPDB', 0, 3)
    c('SADD', 'set', 'a', 'b')


def with_wal(t):
    s = t.start(['--appendonly', 'yes', '--appendfsync', 'no'])
    wait_until(lambda: s.conn().call('WAITAOF', 1, 0, 0)[0] == '*', 60, 'the WAL runs')
    return s


@suite.test
def loadaof_finds_every_write_in_the_wal_and_a_restart_still_does(t):
    s = with_wal(t)
    c = s.conn()
    fill(c)
    digest = c('DEBUG', 'DIGEST')
    equal(c.call('DEBUG', 'LOADAOF'), ('+', b'OK'))
    equal(c('DEBUG', 'DIGEST'), digest)
    c('SELECT', 3)
    equal(c('PEXPIRETIME', 'timed'), 4102444800000)
    equal(c('HPEXPIRETIME', 'hash', 'FIELDS', 2, 'a', 'b'), [4102444800000, -1])
    equal(c('XPENDING', 'stream', 'group'), [1, b'1-1', b'1-1', [[b'reader', b'1']]])
    equal(s.restart().conn()('DEBUG', 'DIGEST'), digest)


@suite.test
def loadaof_without_a_wal_goes_back_to_the_snapshot(t):
    c = t.start().conn()
    fill(c)
    true(b'no snapshot' in refusal(c, 'DEBUG', 'LOADAOF'), 'the error names the cause')
    c('SAVE')
    digest = c('DEBUG', 'DIGEST')
    c('SET', 'later', 1)
    c('SADD', 'set', 'later')
    c('SELECT', 3)
    c('DEL', 'list')
    c('DEBUG', 'LOADAOF')
    equal(c('DEBUG', 'DIGEST'), digest)


@suite.test
def a_rewrite_is_in_progress_until_loadaof_can_read_it(t):
    s = t.start()
    c = s.conn()
    for number, start in enumerate([('BGREWRITEAOF',)] * 5 + [('CONFIG', 'SET', 'appendonly', 'yes')]):
        c('SET', 'k', number)
        if b'aof_rewrite_in_progress:1' in c.pipeline([start, ('INFO', 'persistence')])[1][1]:
            wait_until(lambda: s.info('persistence')['aof_rewrite_in_progress'] == '0', 60, 'the rewrite has ended')
        c('DEBUG', 'LOADAOF')
        equal(c('GET', 'k'), b'%d' % number)


@suite.test
def loadaof_changes_nothing_if_a_file_is_damaged(t):
    s = t.start()
    c = s.conn()
    fill(c)
    c('SAVE')
    c('SET', 'later', 1)
    digest = c('DEBUG', 'DIGEST')
    path, = glob.glob(os.path.join(s.dir, 'weft-data', '*.image'))
    os.truncate(path, os.path.getsize(path) // 2)
    true(os.path.basename(path).encode() in refusal(c, 'DEBUG', 'LOADAOF'), 'the error names the file')
    equal(c('DEBUG', 'DIGEST'), digest)


@suite.test
def loadaof_keeps_the_writes_of_its_own_transaction(t):
    c = with_wal(t).conn()
    replies = c.pipeline([('MULTI',), ('SET', 'k', 'v'), ('DEBUG', 'LOADAOF'), ('EXEC',)])[-1][1]
    equal([kind for kind, _ in replies], ['+', '-'])
    equal(c('GET', 'k'), b'v')


@suite.test
def loadaof_is_refused_on_a_replica(t):
    replica = t.start(['--replicaof', '127.0.0.1', t.server.port])
    wait_until(lambda: replica.info('replication')['master_link_status'] == 'up', 60, 'the replica is in sync')
    true(b'replica' in refusal(replica.conn(), 'DEBUG', 'LOADAOF'), 'the error names the cause')


@suite.test
def a_rewrite_is_accepted_during_the_initial_snapshot(t):
    server = t.start()
    c = server.conn()
    c('DEBUG', 'POPULATE', 200000)
    c('CONFIG', 'SET', 'appendonly', 'yes')
    wait_until(lambda: server.info('persistence')['aof_rewrite_scheduled'] == '0', 60, 'the snapshot has begun')
    true(c('BGREWRITEAOF').startswith(b'Background append only file rewriting'), 'it is accepted')
    wait_until(lambda: server.info('persistence')['aof_rewrite_in_progress'] == '0', 60, 'both are written')
    equal(server.info('persistence')['aof_rewrites'], '2')


@suite.test
def object_shows_an_expired_key_that_is_still_in_memory(t):
    c = t.start().conn()
    c('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    c('SET', 'k', 'v', 'PX', 1)
    c('DEBUG', 'SLEEP', 0.01)
    true(b'encoding:embstr' in c('DEBUG', 'OBJECT', 'k'), 'it is described')
    equal(c('EXISTS', 'k'), 0)
    equal(refusal(c, 'DEBUG', 'OBJECT', 'k'), b'ERR no such key')


@suite.test
def reload_without_a_flush_needs_merge_for_libraries(t):
    c = t.start().conn()
    c('FUNCTION', 'LOAD', "#!lua name=lib\nredis.register_function('f', function() return 1 end)")
    true(b'MERGE' in refusal(c, 'DEBUG', 'RELOAD', 'NOFLUSH'), 'the error names the remedy')
    c('DEBUG', 'RELOAD', 'NOFLUSH', 'MERGE')
    equal(c('FCALL', 'f', 0), 1)


@suite.test
def listpack_and_client_eviction_say_what_is_true(t):
    s = t.start()
    c = s.conn()
    c('RPUSH', 'list', 'a', 'b', 'c')
    c('DEBUG', 'LISTPACK', 'list')
    wait_until(lambda: b'a listpack of 3 elements' in s.log(), 60, 'the log describes the list')
    c('CONFIG', 'SET', 'maxmemory-clients', '100mb')
    true(b'CLIENT LIST' in refusal(c, 'DEBUG', 'CLIENT-EVICTION'), 'it does not call the limit disabled')


if __name__ == '__main__':
    suite.main()
