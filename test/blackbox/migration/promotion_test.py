#!/usr/bin/python3
"""Sentinels cannot undo an operator's REPLICAOF NO ONE, and can still manage the nodes that are theirs."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true  # noqa: E402
from queries import wait_info  # noqa: E402

suite = Suite('promotion')


def as_sentinel(node):
    c = node.conn()
    c('CLIENT', 'SETNAME', 'sentinel-0123abcd-cmd')
    return c


def reconfigure(node, *primary):
    """Sends a Sentinel's transaction, and returns the node's role."""
    as_sentinel(node).pipeline([('MULTI',), ('SLAVEOF', *primary), ('CONFIG', 'REWRITE'),
                                ('CLIENT', 'KILL', 'TYPE', 'normal'), ('EXEC',)])
    return node.conn()('ROLE')[0]


def hello(node, host, port):
    as_sentinel(node)('PUBLISH', '__sentinel__:hello', '127.0.0.1,1,%s,0,mymaster,%s,%d,0' % ('a' * 40, host, port))


def pair(t):
    old, new = t.start(), t.start(['--appendonly', 'yes'])
    address = '127.0.0.1', old.port
    new.conn()('REPLICAOF', *address)
    wait_info(new, master_link_status='up')
    return address, new


@suite.test
def a_promoted_node_keeps_its_writes_and_clients(t):
    old, new = pair(t)
    client = new.conn()
    client.pipeline([('REPLICAOF', 'NO', 'ONE'), ('SET', 'since', 1), ('WAITAOF', 1, 0, 0)])
    hello(new, *old)
    hello(new, 'other.example', new.port)
    equal(reconfigure(new, *old), b'master')
    equal(client('GET', 'since'), b'1')
    true(b'Refused a Sentinel' in new.log(), 'it logs the refusal')
    new.kill()
    equal(reconfigure(new.start(), *old), b'master')
    equal(new.conn()('GET', 'since'), b'1')
    equal(new.conn()('REPLICAOF', *old), b'OK')
    equal([reconfigure(new, 'NO', 'ONE'), reconfigure(new, *old)], [b'master', b'slave'])


@suite.test
def replicaof_on_the_command_line_does_not_undo_a_promotion(t):
    old = t.start()
    new = t.start(['--appendonly', 'yes', '--replicaof', '127.0.0.1', old.port])
    for _ in range(2):      # a replica's restart follows the option
        wait_info(new, master_link_status='up')
        new.restart()
    wait_info(new, master_link_status='up')
    new.conn().pipeline([('REPLICAOF', 'NO', 'ONE'), ('SET', 'since', 1), ('WAITAOF', 1, 0, 0)])
    new.kill()
    equal([new.start().conn()('ROLE')[0], new.conn()('GET', 'since')], [b'master', b'1'])
    new.conn()('REPLICAOF', '127.0.0.1', old.port)
    equal(new.restart().conn()('ROLE')[0], b'slave')


@suite.test
def sentinels_may_demote_their_own_master(t):
    old, new = pair(t)
    new.conn()('REPLICAOF', 'NO', 'ONE')
    new.kill()
    hello(new.start(), '127.0.0.1', new.port)
    new.kill()
    equal(reconfigure(new.start(), *old), b'slave')


if __name__ == '__main__':
    suite.main()
