#!/usr/bin/python3
"""Beside home keys, a change of scripts or functions shows through every node once it is answered."""
import hashlib
import os
import select
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, wait_until  # noqa: E402
from homes import homed, insist, others, wait_home  # noqa: E402
from queries import fails  # noqa: E402
from resp import plain  # noqa: E402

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
        equal(old('FUNCTION', 'LOAD', 'REPLACE', library(8)), b'app')


if __name__ == '__main__':
    suite.main()
