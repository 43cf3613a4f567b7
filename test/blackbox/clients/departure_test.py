#!/usr/bin/python3
"""Clients that leave while their command waits (src/session/waits.def, src/shard/clients/departure.c)."""
import os
import socket
import struct
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_for  # noqa: E402
from homes import homed, others, wait_home  # noqa: E402
from placement import key_on, placed  # noqa: E402
from queries import OK, call, fails, wait_info  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('departure')


def close(c):
    c.close()


def reset(c):
    c.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
    c.close()


def half_close(c):
    c.sock.shutdown(socket.SHUT_WR)


def waiting(server, wait, *commands, shown=None):
    """A new client that has sent these commands, and that CLIENT LIST shows in this wait."""
    c = server.conn()
    own_id = c('CLIENT', 'ID')
    c.send(commands)

    def look():
        fields = dict(field.split('=', 1) for field in call(server, 'CLIENT', 'LIST', 'ID', own_id).decode().split())
        return fields['wait'], fields['cmd']
    wait_for(look, lambda seen: seen[0] == wait and shown in (None, seen[1]), 'the wait %s of %s' % (wait, commands))
    return c


def writes(key):
    """Requests of each kind, all of which would change the list `key`."""
    return [[('LPOP', key)], [('BRPOP', key, 0)], [('DEL', key, key + '2')], [('LPOP', key), ('LPOP', key)],
            [('EVAL', 'return redis.call("LPOP", KEYS[1])', 1, key)], [('MULTI',), ('LPOP', key), ('EXEC',)]]


def leave_during_pause(entry, paused, key, wait):
    call(entry, 'DEL', key)
    call(entry, 'RPUSH', key, 'job')
    before = int(paused.info()['abandoned_commands'])
    call(paused, 'CLIENT', 'PAUSE', 600000, 'WRITE')
    patient = waiting(entry, wait, ('RPUSH', key, 'patient'), shown='rpush')
    clients = [(leave, waiting(entry, wait, *commands)) for leave in (close, reset, half_close)
               for commands in writes(key)]
    for leave, c in clients:
        leave(c)
    wait_info(paused, abandoned_commands=before + len(clients))
    wait_info(entry, connected_clients=2)
    call(paused, 'CLIENT', 'UNPAUSE')
    equal((patient.read(), patient('LRANGE', key, 0, -1)), ((':', 2), [b'job', b'patient']))
    patient.close()


@suite.test
def a_paused_command_ends_with_its_client(t):
    s = t.start()
    leave_during_pause(s, s, 'jobs', 'pause')

    call(s, 'CLIENT', 'PAUSE', 600000, 'WRITE')
    c = s.conn()
    with s.suspended():
        c.send([('LLEN', 'jobs'), ('DEL', 'jobs'), ('PING',)])
        half_close(c)
    equal(c.read(), (':', 2), 'the reply to an earlier command')
    true(c.at_end(), 'it is closed')
    call(s, 'CLIENT', 'UNPAUSE')
    equal(call(s, 'LLEN', 'jobs'), 2)


@suite.test
def a_wait_for_a_lock_outlasts_the_end_of_the_input(t):
    s = t.start(['--busy-reply-threshold', 600000])
    script = waiting(s, 'script', ('EVAL', 'while true do end', 0), shown='eval')
    c = waiting(s, 'lock', ('SET', 'k', 1), ('MGET', 'k', 'other'), shown='set')
    half_close(c)
    gone = waiting(s, 'lock', ('MSET', 'a', 1, 'b', 2), shown='mset')
    reset(gone)
    call(s, 'SCRIPT', 'KILL')
    fails(script.read(), 'ERR')
    equal((c.read(), c.read()[1][0]), (OK, ('$', b'1')))
    true(c.at_end(), 'it is closed')
    wait_for(lambda: call(s, 'GET', 'b'), lambda value: value == b'2', 'the write of a client that reads no replies')
    equal(s.info()['abandoned_commands'], '0')


@suite.test
def a_wait_for_the_settings_ends_with_its_client(t):
    with Cluster(t, 2, ['--topology', 'active-active']) as cluster:
        s = cluster.nodes[1]
        cluster.lose(2)
        s.stop(keeps_dir=True)
        s.args += ['--cluster-start-wait-ms', '600000']
        s.awaits_data = False
        s.start()
    with s.conn() as c:
        c.send([('CONFIG', 'SET', 'maxmemory', '1mb')])
    wait_info(s, abandoned_commands=1, connected_clients=1)


@suite.test
def a_command_for_the_home_ends_with_its_client(t):
    with homed(t, 3) as cluster:
        home = wait_home(cluster)
        node = others(cluster, home)[0]
        entry = cluster.nodes[node]
        leave_during_pause(entry, entry, 'h:jobs', 'pause')
        leave_during_pause(entry, cluster.nodes[home], 'h:jobs', 'forward')

        with waiting(entry, 'blocked', ('BLPOP', 'h:empty', 0), shown='blpop') as blocked:
            cluster.network.isolate(node)
            cluster.network.close_cut_links()
            wait_info(entry, blocked_clients=0)
            half_close(blocked)
            true(blocked.at_end(), 'it is closed')
        cluster.call(home, 'RPUSH', 'h:empty', 'job')
        for commands in writes('h:jobs'):
            waiting(entry, 'home', *commands).close()
        with waiting(entry, 'home', ('DEL', 'h:jobs'), ('PING',), shown='del') as c:
            half_close(c)
            fails(c.read(), 'CLUSTERDOWN', 'closed its connection during a wait for the home')
            true(c.at_end(), 'it is closed')
        cluster.heal()
        equal([call(entry, 'LLEN', key) for key in ('h:jobs', 'h:empty')], [2, 1])


@suite.test
def a_slow_line_delays_a_departure_and_loses_no_reply(t):
    with homed(t, 3) as cluster:
        home = wait_home(cluster)
        entry = cluster.nodes[others(cluster, home)[0]]
        cluster.network.delay_s = 0.08
        leave_during_pause(entry, cluster.nodes[home], 'h:jobs', 'forward')
        with entry.conn() as c:
            c.send([('RPUSH', 'h:jobs', 'last'), ('SELECT', 0), ('LLEN', 'h:jobs')])
            half_close(c)
            equal([c.read() for _ in range(3)], [(':', 3), OK, (':', 3)])


@suite.test
def a_command_for_a_holder_ends_with_its_client(t):
    with placed(t, 2, 1) as cluster:
        entry, far, near = cluster.nodes[1], key_on(cluster, 2), key_on(cluster, 1)
        leave_during_pause(entry, cluster.nodes[2], far, 'forward')

        cluster.call(2, 'CLIENT', 'PAUSE', 600000, 'WRITE')
        with waiting(entry, 'forward', ('MSET', near + 'm', 1, far + 'm', 1), ('DEL', far)) as c:
            half_close(c)
            fails(c.read(), 'UNCERTAIN')
        cluster.call(2, 'CLIENT', 'UNPAUSE')
        equal((call(entry, 'GET', far + 'm'), call(entry, 'LLEN', far)), (None, 2), 'no part of a write runs late')

        cluster.network.isolate(1)
        with waiting(entry, 'forward', ('LLEN', far)) as c:
            c.send([('SET', near, 'behind a lost command')])
            half_close(c)
            entry.settle()
            cluster.network.close_cut_links()
            fails(c.read(), 'TRYAGAIN')
            true(c.at_end(), 'it is closed')
        for commands in writes(far):
            waiting(entry, 'holder', *commands).close()
        wait_info(entry, abandoned_commands=len(writes(far)))
        cluster.heal()
        equal((call(entry, 'LLEN', far), call(entry, 'GET', near)), (2, None))


@suite.test
def a_healthy_cluster_answers_a_client_that_has_finished_sending(t):
    """As `echo ... | nc` does. These commands meet forwarding, round trips, catching up and full links."""
    with homed(t, 3, '--cluster-replication-factor', 1) as cluster:
        for node, server in cluster.nodes.items():
            for key in 'h:%d' % node, key_on(cluster, node % 3 + 1):
                with server.conn() as c:
                    c.send([*[('SET', key, 'x' * 100000)] * 50, ('SET', key, 0), ('KEYS', key), ('PUBLISH', 'news', 1),
                            ('SCRIPT', 'LOAD', 'return 1'), ('INFO', 'keyspace'), ('CLIENT', 'LIST'), ('WATCH', key),
                            ('MULTI',), ('INCR', key), ('EXEC',)])
                    half_close(c)
                    replies = [c.read() for _ in range(60)]
                    equal([reply for reply in replies if reply[0] == '-'], [])
                    equal((plain(replies[51]), plain(replies[-1])), ([key.encode()], [1]))
                    true(c.at_end(), 'it is closed')


@suite.test
def a_pop_behind_an_offer_ends_with_its_client(t):
    with homed(t, 3) as cluster:
        home = wait_home(cluster)
        s, entry = cluster.nodes[home], cluster.nodes[others(cluster, home)[0]]
        with waiting(entry, 'blocked', ('BLPOP', 'h:jobs', 0)) as worker, s.conn() as c:
            with entry.suspended():
                with s.suspended():
                    c.send([('RPUSH', 'h:jobs', 'job'), ('BLPOP', 'h:jobs', 0)])
                    half_close(c)
                equal(c.read(), (':', 1))
                true(c.at_end(), 'it is closed')
            equal(plain(worker.read()), [b'h:jobs', b'job'])


@suite.test
def a_command_that_a_short_cut_has_held_up_ends_with_its_client(t):
    with placed(t, 2, 1) as cluster:
        entry, key = cluster.nodes[1], key_on(cluster, 2)
        cluster.call(2, 'CLIENT', 'PAUSE', 600000, 'WRITE')
        answered = waiting(entry, 'forward', ('SET', key + 'first', 1), ('SELECT', 0), ('SET', key, 'after a reply'))
        call(entry, 'EXISTS', key)      # a round trip behind that request
        cluster.network.isolate(1)
        cluster.call(2, 'CLIENT', 'UNPAUSE')
        answered.close()
        patient = waiting(entry, 'forward', ('SET', key + 'patient', 1))
        for commands in ([('SET', key, 'alone')], [('MSET', key_on(cluster, 1), 1, key, 'split')],
                         [('GET', key), ('SELECT', 0), ('SET', key, 'after a read')]):
            waiting(entry, 'forward', *commands).close()
        cluster.call(2, 'SET', key, 'new')
        time.sleep(1)       # the fault: as long as the shortest usual timeout of clients
        cluster.network.heal()
        equal(patient.read(), OK)
        wait_info(entry, connected_clients=2)
        equal(cluster.call(2, 'GET', key), b'new')


if __name__ == '__main__':
    suite.main()
