#!/usr/bin/python3
"""A secret that ends in a newline, as `openssl rand -hex 16 > file` makes it, is the same in a file and in a variable.
An upgrade must not lock out the nodes and clients that have it."""
import os
import pathlib
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import releases  # noqa: E402
import server as servers  # noqa: E402
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from queries import OK  # noqa: E402

SECRET, NEW, PASSWORD = 'the secret of this cluster', 'its new secret, just as long', 'the password'
ENDS = '', '\n', '\r\n', '\r'
suite = Suite('line ends after secrets')


def prepare(t, *args, files=None, **how):
    """A server that is not started yet. Each of `files` is a variable that names a file with that text."""
    s = t.start(list(args), start=False, **{'env': {}, **how})
    for name, text in (files or {}).items():
        s.env[name + '_FILE'] = os.path.join(s.dir, name)
        pathlib.Path(s.dir, name).write_bytes(text.encode())
    return s


def start_members(t, *members, args=()):
    """Each of `members` has the arguments of prepare() for one node. No option gives them a secret."""
    ports = [servers.free_port() for _ in members]
    seeds = ','.join('127.0.0.1:%d' % port for port in ports)
    nodes = [prepare(t, '--cluster-node-id', node, '--cluster-port', port, '--cluster-seeds', seeds,
                     '--cluster-start-wait-ms', 200, *args, awaits_data=False, **how).start()
             for node, (port, how) in enumerate(zip(ports, members), 1)]
    return Cluster.of(*nodes)


def accepts(s, *words):
    with s.conn() as c:
        return c.call('AUTH', *words) == OK


def call(s, password, *words):
    with s.conn() as c:
        c('AUTH', password)
        return c(*words)


@suite.test
def members_link_whatever_follows_their_secret(t):
    cluster = start_members(t, {'files': {'WEFT_CLUSTER_SECRET': SECRET + '\n'}},
                            {'env': {'WEFT_CLUSTER_SECRET': SECRET + '\r\n'}},
                            {'files': {'WEFT_CLUSTER_SECRET': NEW + '\n'},
                             'env': {'WEFT_CLUSTER_SECRET_PREVIOUS': SECRET + '\n'}})
    cluster.settle()
    for s in cluster.nodes.values():
        true(b'another cluster-secret' not in s.log() and b'counts as part of it' not in s.log(), s.log())


@suite.test
def other_characters_make_another_secret(t):
    cluster = start_members(t, *({'env': {'WEFT_CLUSTER_SECRET': SECRET + end}} for end in ('\n', ' \n')))
    first, second = cluster.nodes.values()
    wait_until(lambda: b'another cluster-secret' in first.log() + second.log(), 60, 'they refuse each other')
    true(b'cluster-secret contains a space or tab' in second.log(), second.log())


@suite.test
def a_password_works_with_any_line_end_and_nothing_else(t):
    for how in ({'env': {'WEFT_REQUIREPASS': PASSWORD + '\n'}}, {'env': {'WEFT_REQUIREPASS': PASSWORD + '\r\n'}},
                {'files': {'WEFT_REQUIREPASS': PASSWORD + '\n'}}):
        s = prepare(t, **how).start()
        equal([end for end in ENDS if not accepts(s, PASSWORD + end)], [], how)
        equal([x for x in (PASSWORD + ' ', PASSWORD + '\nx', '\n' + PASSWORD, '\n', '') if accepts(s, x)], [], how)
    call(s, PASSWORD, 'ACL', 'SETUSER', 'ada', 'on', '>lovelace')
    equal([end for end in ENDS if accepts(s, 'ada', 'lovelace' + end)], [''], 'other users are as in Redis')
    call(s, PASSWORD, 'CONFIG', 'SET', 'requirepass', '\n')
    equal([x for x in (*ENDS, PASSWORD + '\n') if accepts(s, x)], ['\n'])


@suite.test
def a_replica_logs_in_with_and_without_the_line_end(t):
    primary = t.start()
    with primary.conn() as c:
        for user, password in ('plain', PASSWORD), ('verbatim', PASSWORD + '\n'):
            c('ACL', 'SETUSER', user, 'on', '>' + password, '+@all')

    def replica(user, password):
        return t.start(['--replicaof', '127.0.0.1', primary.port], awaits_data=False,
                       env={'WEFT_MASTERUSER': user, 'WEFT_MASTERAUTH': password})
    for s in replica('plain\r\n', PASSWORD + '\r\n'), replica('verbatim', PASSWORD + '\n'):
        wait_until(lambda: s.info('replication')['master_link_status'] == 'up', 60, 'it replicates')
    s = replica('plain', 'another one\n')
    wait_until(lambda: b'rejected masteruser and masterauth: WRONGPASS' in s.log(), 60, 'it says why')


@suite.test
def an_upgrade_locks_out_nobody_who_has_the_newline(t):
    def replicates(value):
        cluster.settle(login=[password])
        for node, s in cluster.nodes.items():
            call(s, password, 'SET', 'from:%d' % node, value)
        for s in cluster.nodes.values():
            wait_until(lambda: call(s, password, 'MGET', 'from:1', 'from:2') == [value] * 2, 60, 'it has both writes')
            true(b'another cluster-secret' not in s.log(), s.log())
    old, password = releases.released_server(releases.LAST), PASSWORD + '\n'
    env = {'WEFT_CLUSTER_SECRET': SECRET + '\n', 'WEFT_REQUIREPASS': password}
    cluster = start_members(t, {'env': env, 'binary': old}, {'env': env, 'binary': old},
                            args=['--durable', '--cluster-shared-settings', 'yes'])
    replicates(b'before')
    for step, (node, binary) in enumerate(((1, t.options.server), (2, t.options.server), (1, old))):
        releases.replace(cluster.nodes[node], binary)
        replicates(b'%d' % step)


@suite.test
def a_rotation_reaches_an_old_node_that_reads_a_file(t):
    cluster = start_members(
        t, {'files': {'WEFT_CLUSTER_SECRET': SECRET + '\n'}, 'binary': releases.released_server(releases.LAST)},
        {'files': {'WEFT_CLUSTER_SECRET': NEW + '\n'}, 'env': {'WEFT_CLUSTER_SECRET_PREVIOUS': SECRET + '\n'}})
    cluster.settle()
    cluster.call(2, 'SET', 'key', 'value')
    wait_until(lambda: cluster.call(1, 'GET', 'key') == b'value', 60, 'the old node has the write')


if __name__ == '__main__':
    suite.main()
