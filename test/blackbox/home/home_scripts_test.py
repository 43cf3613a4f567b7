#!/usr/bin/python3
"""Beside home keys, a change of scripts or functions shows through every node once it is answered. With all keys at
home, functions and indexes change only through the home and with a majority."""
import contextlib
import hashlib
import os
import select
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from homes import ALWAYS, homed, insist, others, wait_home  # noqa: E402
from queries import fails  # noqa: E402
from resp import ConnectionClosed, plain  # noqa: E402

suite = Suite('home-scripts', spread=True)


def library(number):
    return "#!lua name=app\nredis.register_function('f', function() return %d end)" % number


def name_of(script):
    return hashlib.sha1(script.encode()).hexdigest()


def play(cluster, has_all_keys):
    conns = [s.conn() for s in cluster.nodes.values()]
    for i in range(12):
        loader, caller = conns[i % 3], conns[(i + 1 + i // 6) % 3]
        sha = loader('SCRIPT', 'LOAD', 'return %d' % i)
        equal(caller('EVALSHA', sha, 1, 'h:k'), i)
        loader('FUNCTION', 'LOAD', 'REPLACE', library(i))
        equal(caller('FCALL', 'f', 1, 'h:k'), i)
        sent = "return 'sent %d'" % i
        equal(loader('EVAL', sent, 1, 'h:k'), caller('EVALSHA', name_of(sent), 1, 'h:k'))
        equal(loader('EVALSHA_RO', name_of(sent).upper(), 1, 'h:k'), b'sent %d' % i)
        if not has_all_keys:
            continue
        equal(caller('SCRIPT', 'EXISTS', sha, name_of(sent), 'f' * 40), [1, 1, 0])
        fails(caller.call('FUNCTION', 'LOAD', library(i)), 'ERR', 'already exists')
        caller.pipeline([('SCRIPT', 'FLUSH'), ('FUNCTION', 'DELETE', 'app')])
        fails(loader.call('EVALSHA', sha, 0), 'NOSCRIPT')
        equal(loader('FUNCTION', 'LIST'), [])


@suite.test
def a_call_on_a_home_key_finds_what_was_loaded(t):
    with homed(t, 3) as cluster:
        cluster.network.delay_s = 0.002
        play(cluster, False)


@suite.test
def with_all_keys_at_home_there_is_one_cache(t):
    with homed(t, 3, keys='*') as cluster:
        play(cluster, True)
        home = wait_home(cluster)
        first, second = others(cluster, home)
        c, old = cluster.nodes[home].conn(), cluster.nodes[first].conn()
        old('EVAL', "return 'old'", 0)

        cluster.network.isolate(home)
        c.send([('FUNCTION', 'LOAD', library(7))])
        equal(select.select([c.sock], [], [], 0.7)[0], [], 'no answer while only the home has it')
        cluster.network.heal()
        equal(plain(c.read()), b'app')
        cluster.lose(home)
        equal([insist(cluster.nodes[node], 'FCALL', 'f', 0) for node in (first, second)], [7, 7])
        equal(old('EVALSHA', name_of("return 'old'"), 0), b'old', 'the connection has not seen the failover')

        cluster.lose(second)
        wait_until(lambda: cluster.info(first)['cluster_home'] == '0', 60, 'there is no home')
        equal(old('SCRIPT', 'EXISTS', old('SCRIPT', 'LOAD', "return 'alone'")), [1])
        fails(old.call('FUNCTION', 'LOAD', 'REPLACE', library(8)), 'CLUSTERDOWN')


def alter(field):
    return 'FT.ALTER', 'i', 'SCHEMA', 'ADD', field, 'NUMERIC'


def definitions(server):
    """Of the node itself."""
    with server.conn() as c:
        return sorted(c('FT._LIST')), server.info('memory')['number_of_libraries']


@suite.test
def concurrent_changes_of_an_index_are_all_kept(t):
    for mode in 'no', 'yes':
        with homed(t, 3, '--cluster-enabled', mode, keys='*') as cluster:
            conns = {node: s.conn() for node, s in cluster.nodes.items()}
            for node, c in conns.items():
                c('FT.CREATE', 'i', 'SCHEMA', 'n', 'NUMERIC')
                equal(c('FT._LIST'), [b'i'])
                for other, each in conns.items():
                    each.send([alter('plain%d' % other), ('MULTI',), alter('queued%d' % other), ('EXEC',)])
                equal([plain(each.read()) for each in conns.values() for _ in range(4)],
                      [b'OK', b'OK', b'QUEUED', [b'OK']] * 3)
                found = repr(c('FT.INFO', 'i'))
                true(all('%s%d' % (kind, n) in found for kind in ('plain', 'queued') for n in conns), found)
                c.pipeline([('HSET', 'k', 'n', 1), ('FT.ALIASADD', 'alias', 'i')])
                c(*[('FT.DROPINDEX', 'alias', 'DD'), ('FLUSHALL',), ('FT.DROPINDEX', 'i')][node - 1])
                equal((c('FT._LIST'), c('EXISTS', 'k')), ([], int(node == 3)))


@suite.test
def a_cluster_client_sends_its_change_to_each_primary_once(t):
    with homed(t, 3, '--cluster-enabled', 'yes', keys='*') as cluster:
        conns = [s.conn() for s in cluster.nodes.values()]
        for words, reply in (('LOAD', library(1)), b'app'), (('DELETE', 'app'), b'OK'):
            equal([c('FUNCTION', *words) for c in conns], [reply] * 3)
            for c in conns:
                fails(c.call('FUNCTION', *words), 'ERR')


@suite.test
def a_node_that_is_cut_off_answers_no_change(t):
    changes = [[alter('minority')], [('FT.CREATE', 'stray', 'SCHEMA', 'n', 'TAG')], [('FT.DROPINDEX', 'i')],
               [('FT.DROPINDEX', 'i', 'DD')], [('FT.ALIASADD', 'alias', 'i')], [('FLUSHALL',)], [('FUNCTION', 'FLUSH')],
               [('FUNCTION', 'DELETE', 'app')], [('FUNCTION', 'LOAD', 'REPLACE', library(2))],
               [('MULTI',), ('FT.DROPINDEX', 'i'), ('FUNCTION', 'FLUSH'), ('EXEC',)]]
    with homed(t, 3, '--cluster-enabled', 'yes', keys='*') as cluster:
        home = wait_home(cluster)
        node, c = others(cluster, home)[0], cluster.nodes[home].conn()
        c('FT.CREATE', 'i', 'SCHEMA', 'n', 'NUMERIC')
        c('FUNCTION', 'LOAD', library(1))
        changes.append([('FUNCTION', 'RESTORE', c('FUNCTION', 'DUMP'), 'REPLACE')])
        cluster.network.isolate(node)
        cluster.network.close_cut_links()
        wait_until(lambda: cluster.info(node)['cluster_home'] == '0', 60, 'it knows no home')
        c(*alter('majority'))
        conns = [cluster.nodes[node].conn() for _ in changes]
        for each, commands in zip(conns, changes):
            each.send(commands)
        for each, commands in zip(conns, changes):
            reply = [each.read() for _ in commands][-1]
            true(reply[0] == '-' and b'CLUSTERDOWN' in reply[1], (commands, reply))
        cluster.heal()
        equal([definitions(s) for s in cluster.nodes.values()], [([b'i'], '1')] * 3)
        found = repr(c('FT.INFO', 'i'))
        true('majority' in found and 'minority' not in found and c('FCALL', 'f', 0) == 1, found)


@suite.test
def a_deposed_home_answers_no_change_and_its_successor_wins(t):
    with homed(t, 3, *ALWAYS, keys='*') as cluster:
        home = wait_home(cluster)
        c, successor = cluster.nodes[home].conn(), cluster.nodes[others(cluster, home)[0]]
        c('FT.CREATE', 'i', 'SCHEMA', 'n', 'NUMERIC')
        cluster.network.isolate(home)
        cluster.network.close_cut_links()
        with contextlib.suppress(ConnectionClosed):
            fails(c.call(*alter('minority')), 'CLUSTERDOWN')    # if it has lost its lease by now
        wait_home(cluster, others(cluster, home), but=home)
        equal(insist(successor, *alter('majority')), b'OK')
        cluster.heal()
        wait_for(lambda: ['majority' in repr(insist(s, 'FT.INFO', 'i')) for s in cluster.nodes.values()], [True] * 3)


if __name__ == '__main__':
    suite.main()
