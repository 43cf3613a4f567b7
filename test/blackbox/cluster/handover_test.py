#!/usr/bin/python3
"""Unless something has failed, a node answers what it has run: after a handover, and before it closes its clients."""
import concurrent.futures
import os
import socket
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import ALWAYS, homed, insist, others, wait_home  # noqa: E402
from queries import OK, wait_info  # noqa: E402
import resp  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('handover')

CLIENTS = 8
LARGE = b'x' * (16 << 20)
BUFFERS_LARGE = ('--client-output-buffer-limit', 'normal 64mb 0 0')     # commands go on behind such a reply


class Counter:
    """Increments its own key until it is closed. `answered` is the last value that it has seen."""

    def __init__(self, server, key):
        self.conn, self.key, self.answered = server.conn(), key, 0

    def run(self):
        try:
            while True:
                self.conn.send([('INCR', self.key)] * 3)
                for _ in range(3):
                    self.answered = resp.plain(self.conn.read())
                time.sleep(0.001)
        except resp.ConnectionClosed:
            pass


def count_until_closed(server, close, prefix):
    """Returns what the counters have been answered, by key."""
    counters = [Counter(server, '%s:%d' % (prefix, n)) for n in range(CLIENTS)]
    with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
        threads = [pool.submit(counter.run) for counter in counters]
        try:
            wait_until(lambda: all(counter.answered for counter in counters), 60, 'all count')
            close()
            equal(concurrent.futures.wait(threads, 60).not_done, set(), 'all are closed')
        finally:
            for counter in counters:
                counter.conn.close()
    for thread in threads:
        thread.result()
    return {counter.key: counter.answered for counter in counters}


def check_stored(server, answered):
    equal(dict(zip(answered, map(int, insist(server, 'MGET', *answered)))), answered)


def stop(server):
    server.process.terminate()
    equal(server.process.wait(servers.PATIENCE_S), 0)
    server.kill()


def move_home(cluster, is_wanted):
    while not is_wanted(home := cluster.settle()):
        cluster.call(home, 'SENTINEL', 'FAILOVER', 'mymaster')
        wait_home(cluster, but=home)


def slow_readers(server):
    """Two connections whose next replies stay in the server, behind one that is too large for their sockets."""
    readers = server.conn(), server.conn()
    for reader in readers:
        reader.send([('ECHO', LARGE)])
        reader.sock.recv(1, socket.MSG_PEEK)
    return readers


def increment(server, reader, key):
    """Returns when the command has run, without its reply."""
    def calls():
        return server.info('commandstats').get('cmdstat_incr', '').split(',')[0]
    before = calls()
    reader.send([('INCR', key)])
    wait_until(lambda: calls() != before, 60, 'INCR has run')


@suite.spread_test
def replies_survive_handovers_that_bring_the_home_back(t):
    with homed(t, 3, *BUFFERS_LARGE) as cluster:
        move_home(cluster, lambda home: home == 1)
        server = cluster.nodes[1]
        idle, active = slow_readers(server)
        increment(server, idle, 'h:idle')
        for _ in range(3):
            increment(server, active, 'h:active')
            move_home(cluster, lambda home: home != 1)
            move_home(cluster, lambda home: home == 1)
        equal([resp.plain(idle.read()) for _ in range(2)], [LARGE, 1])
        equal([resp.plain(active.read()) for _ in range(4)], [LARGE, 1, 2, 3])


@suite.test
def an_undone_write_is_not_answered_when_its_home_comes_back(t):
    with homed(t, 3, *BUFFERS_LARGE) as cluster:
        move_home(cluster, lambda home: home == 1)
        server = cluster.nodes[1]
        readers = slow_readers(server)
        with server.suspended():    # so that the commands run before its lease ends
            for reader in readers:
                reader.send([('INCR', 'h:undone')])
            cluster.network.isolate(1)
        wait_home(cluster, [2, 3], but=1)
        cluster.network.close_cut_links()
        cluster.network.heal()
        move_home(cluster, lambda home: home == 1)
        increment(server, readers[1], 'h:later')
        equal(insist(server, 'MGET', 'h:undone', 'h:later'), [None, b'1'])
        equal([(resp.plain(reader.read()) == LARGE, reader.at_end()) for reader in readers], [(True, True)] * 2)


@suite.test
def a_former_master_answers_before_it_closes(t):
    with homed(t, 3, keys='*', each=lambda node: ('--sentinel-port', servers.free_port())) as cluster:
        home = cluster.nodes[cluster.settle()]
        worker = home.conn()
        worker('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')
        worker.send([('BLPOP', 'jobs', 0)])
        check_stored(home, count_until_closed(home, lambda: home.conn()('SENTINEL', 'FAILOVER', 'mymaster'), 'n'))
        true(worker.at_end(), 'a blocked client is closed too')
        equal(home.conn().pipeline([('RPUSH', 'jobs', 1), ('LLEN', 'jobs')]), [(':', 1)] * 2, 'and pops nothing')


@suite.spread_test
def a_member_that_stops_answers_before_it_closes(t):
    with homed(t, 3, *ALWAYS, keys='*') as cluster:
        for role in 'follower', 'home':
            home = cluster.settle()
            first, second = others(cluster, home)
            server = cluster.nodes[home if role == 'home' else first]
            worker = server.conn()
            worker.send([('SET', 'before', 1), ('BLPOP', role, 0), ('SET', 'after', 1)])
            wait_info(cluster.nodes[home], total_blocking_keys=1)
            check_stored(cluster.nodes[second], count_until_closed(server, lambda: stop(server), role))
            equal((worker.read(), worker.at_end(), insist(cluster.nodes[second], 'EXISTS', 'after')), (OK, True, 0))
            if role == 'follower':
                server.start()


@suite.spread_test
def a_standalone_node_that_stops_answers_what_it_has_logged(t):
    s = t.start(ALWAYS)
    answered = count_until_closed(s, lambda: stop(s), 'n')
    check_stored(s.start(), answered)


@suite.test
def a_client_that_does_not_read_does_not_hold_up_a_stop(t):
    s = t.start(['--save', ''])
    deaf = s.conn()
    deaf('SETRANGE', 'large', 30 << 20, 'x')
    deaf.send([('GET', 'large')])
    s.settle()
    stop(s)
    true(b'Closing a client that does not have all its replies' in s.log(), 'the server log says so')


if __name__ == '__main__':
    suite.main()
