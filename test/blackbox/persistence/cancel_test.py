#!/usr/bin/python3
"""BGSAVE CANCEL. A transaction with DBSIZE holds all partitions, so no snapshot can end before it does."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import server as servers  # noqa: E402
from harness import Skip, Suite, equal, true, wait_until  # noqa: E402
from newest import talk  # noqa: E402

suite = Suite('cancel')

CANCEL = 'MULTI; DBSIZE; BGSAVE; DEBUG SLEEP %s; BGSAVE CANCEL; EXEC'
CANCELLED = ' => [1 Background saving started OK Background saving cancelled]'
NOTHING_TO_CANCEL = """
BGSAVE CANCEL => -ERR Background saving is currently not in progress or scheduled
BGSAVE CANCEL NOW => -ERR syntax error"""


def count_saves(server):
    wait_until(lambda: server.info('persistence')['rdb_bgsave_in_progress'] == '0', 60, 'no snapshot runs')
    info = server.info('persistence')
    equal(info['rdb_last_bgsave_status'], 'ok')
    return int(info['rdb_saves'])


@suite.test
def a_cancelled_snapshot_neither_counts_nor_fails(t):
    for wal, kept in ('no', 3), ('yes', 5):     # without a WAL, writes just after a snapshot may survive too
        server = t.start(['--appendonly', wal, '--appendfsync', 'always', '--save', '3600 1'])
        c = server.conn()
        for pause_s in 0, 0.1:
            talk(c, 'INCR k; SAVE; INCR k')
            saves = count_saves(server)
            talk(c, CANCEL % pause_s + CANCELLED)
            equal(count_saves(server), saves)
            talk(c, NOTHING_TO_CANCEL)
        talk(c, 'INCR k => 5')
        server.kill()
        server.start()
        true(int(server.conn()('GET', 'k')) >= kept, 'what was durable is still there')


@suite.test
def a_snapshot_that_is_needed_goes_on(t):
    server = t.start(['--save', '3600 1'])
    c = server.conn()
    for commands, reply in (('BGREWRITEAOF;DBSIZE', b'ERR Background saving cannot be cancelled'),
                            ('BGSAVE;FLUSHALL', b'ERR Background saving cannot be cancelled'),
                            ('BGREWRITEAOF;DBSIZE;BGSAVE SCHEDULE', b'Scheduled background saving cancelled')):
        saves = count_saves(server)
        replies = c.pipeline([each.split() for each in f'MULTI;{commands};BGSAVE CANCEL;EXEC'.split(';')])[-1][1]
        equal(replies[-1][1][:len(reply)], reply)
        true(count_saves(server) - saves in ((1, 2) if 'FLUSHALL' in commands else (1,)), commands)


@suite.test
def valkey_has_these_replies(t):
    if not servers.find_peer('valkey9'):
        raise Skip('no Valkey 9')
    with servers.Server(servers.find_peer('valkey9'), args=['--rdb-key-save-delay', 600000000]) as valkey:
        talk(valkey.conn(), NOTHING_TO_CANCEL + """
            MULTI; BGSAVE; BGSAVE CANCEL; EXEC => [Background saving scheduled Scheduled background saving cancelled]
            SET k v; BGSAVE; BGSAVE CANCEL => Background saving cancelled
            DEL k; SHUTDOWN ABORT SAFE => -ERR syntax error""")


if __name__ == '__main__':
    suite.main()
