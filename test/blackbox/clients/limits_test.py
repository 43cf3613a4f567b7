#!/usr/bin/python3
"""What a client may take: replies that nobody reads, input that has to wait, all clients together
(maxmemory-clients). Memory is looked at from outside, as the process's greatest size, since a limit has to hold before
memory is taken.
"""
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, stays_open, true, wait_until  # noqa: E402
from resp import PATIENCE_S, ConnectionClosed  # noqa: E402

suite = Suite('limits', args=['--enable-debug-command', 'yes'])
MB = 1 << 20


def peak_mb(server):
    with open('/proc/%d/status' % server.pid) as f:
        return next(int(line.split()[1]) for line in f if line.startswith('VmHWM')) // 1024


def grows_by(server, most_mb, action):
    """The process may grow by so much meanwhile, and answers another client."""
    with open('/proc/%d/clear_refs' % server.pid, 'w') as f:
        f.write('5')
    before, other = peak_mb(server), server.conn()
    action()
    equal(other.call('PING'), ('+', b'PONG'))
    server.settle()
    grown = peak_mb(server) - before
    true(grown <= most_mb, 'grows by %d MB, not by %d' % (most_mb, grown))


@suite.test
def replies_end_at_the_hard_limit(t):
    s = t.start(['--client-output-buffer-limit', 'normal 5mb 0 0'])
    c = s.conn()
    c.call('SET', 'v', b'v' * MB)
    c.call('SADD', 's', *[b'member:%d' % i for i in range(1000)])
    c.call('HSET', 'h', *[b'%d' % i for i in range(1000)])
    c.call('ZADD', 'z', *[b'%d' % (i // 2) for i in range(1000)])
    get = ['GET', 'v']
    for commands in ([['SRANDMEMBER', 's', '-20000000']], [['HRANDFIELD', 'h', '-20000000', 'WITHVALUES']],
                     [['ZRANDMEMBER', 'z', '-20000000']], [['MGET'] + ['v'] * 1000], [get] * 250,
                     [['MULTI']] + [get] * 250 + [['EXEC']],
                     [['MULTI']] + [['GETEX', 'v', 'PERSIST']] * 250 + [['EXEC']]):
        victim = s.conn()
        grows_by(s, 40, lambda: victim.send(commands))
        # One that reads slowly is closed, or had all it asked for.
        victim.close()
    true(int(s.info('stats')['client_output_buffer_limit_disconnections']) >= 6, 'they were closed')


def receive(c, count):
    """Reads at least so many bytes; returns how many."""
    got = 0
    while got < count:
        try:
            data = c.sock.recv(1 << 20)
        except ConnectionResetError:
            data = b''
        if not data:
            raise ConnectionClosed('end of stream')
        got += len(data)
    return got


@suite.test
def a_soft_limit_forgives_who_reads(t):
    s = t.start(['--client-output-buffer-limit', 'normal 0 5mb 2'])
    admin = s.conn()
    admin('SET', 'large', b'x' * (30 << 20))
    admin('SET', 'larger', b'x' * (60 << 20))

    def with_pauses():
        with s.conn() as c:
            def get():
                c.send([['GET', 'large']])
                time.sleep(.3)
                equal(len(c.read()[1]), 30 << 20)
            if not stays_open(2, time.monotonic(), get):
                return False
            time.sleep(3)
            return stays_open(2, time.monotonic(), get)

    def with_something_left():
        with s.conn() as c:
            left = [0]

            def get(times, until):
                c.send([['GET', 'larger']] * times)
                left[0] += times * 60 << 20
                left[0] -= receive(c, left[0] - until)
            if not stays_open(2, time.monotonic(), lambda: get(2, 18 << 20)):
                return False
            time.sleep(2.5)
            return stays_open(2, time.monotonic(), lambda: get(1, 0))
    wait_until(with_pauses, 10, 'the time starts anew when all was read')
    admin('CONFIG', 'SET', 'client-output-buffer-limit', 'normal 0 25mb 2')
    wait_until(with_something_left, 10, 'the time starts anew below the limit')
    admin('CONFIG', 'SET', 'client-output-buffer-limit', 'normal 0 5mb 2')
    admin('CONFIG', 'RESETSTAT')
    with s.conn() as c:  # a new one: the kernel buffers more for who has read much
        c.send([['GET', 'large']])
        wait_until(lambda: b'client_output_buffer_limit_disconnections:1\r' in s.conn()('INFO', 'stats'), 10,
                   'who does not read is closed')


@suite.test
def a_pipeline_may_be_written_whole(t):
    """Most clients write all of it before they read the first reply."""
    c = t.start().conn()
    c.send([['SET', 'k', b'v' * 1000, 'GET']] * 40000)
    true(all(len(c.read()[1] or b'') in (0, 1000) for _ in range(40000)), 'the replies')


@suite.test
def an_exec_of_nothing_at_the_limit(t):
    limit = 100000
    s = t.start(['--client-output-buffer-limit', 'normal %d 0 0' % limit])
    admin = s.conn()
    for size in range(limit + 32768 - 90, limit + 32768):     # weft lets a client have that much more
        admin('SET', 'k', b'x' * size)
        victim = s.conn()
        victim.send([['GET', 'k'], ['MULTI'], ['EXEC']])
        victim.at_end(0.01)
        victim.close()
    equal(admin('PING'), b'PONG')


@suite.test
def who_does_not_read_waits(t):
    """Without a limit: replies do not pile up, and what was taken in runs when the client goes."""
    s = t.start()
    s.conn().call('SET', 'v', b'v' * MB)
    c = s.conn()
    c.sock.setblocking(False)
    sent = []

    def flood():
        data = b'GET v\r\n' * 500 + (b'SET k ' + b'x' * 10000 + b'\r\n') * 1500
        until = time.monotonic() + PATIENCE_S
        at = 0
        while at < len(data) and time.monotonic() < until:
            try:
                at += c.sock.send(data[at:at + 65536])
            except BlockingIOError:
                time.sleep(0.01)
        sent.append(at)
    grows_by(s, 60, flood)
    true(sent[0] > 14 * MB, 'all is taken from the client: it may read when it has written')

    def leave():
        c.close()
        wait_until(lambda: s.info('clients')['connected_clients'] == '2', 20, 'what it had sent has run')
    grows_by(s, 20, leave)
    other = s.conn()
    c = s.conn()
    c.send([['GET', 'v']] * 30 + [['INCR', 'n']] * 100)
    s.settle()
    c.close()
    wait_until(lambda: other.call('GET', 'n') == ('$', b'100'), 5, 'what was sent has run')


@suite.spread_test
def clients_that_take_most_are_evicted(t):
    s = t.start(['--maxmemory', '100mb', '--maxmemory-policy', 'allkeys-lru', '--maxmemory-clients',
                 '20%'])
    control = s.conn()
    control.call('CLIENT', 'NO-EVICT', 'on')
    for i in range(50):
        control.call('SET', 'k%d' % i, b'v' * MB)
    small = s.conn()
    small.call('CLIENT', 'SETNAME', 'small')
    crowd = [s.conn() for _ in range(80)]
    for c in crowd:
        c.send([['GET', 'k1']] * 8)
    wait_until(lambda: int(s.info('stats')['evicted_clients']) > 0, 5, 'some are evicted')
    s.settle()
    stats = s.info('everything')
    equal(stats['evicted_keys'], '0')
    # With the value that they share, which counts for each of them.
    left = sum(int(word[8:]) for word in control('CLIENT', 'LIST').split() if word.startswith(b'tot-mem='))
    true(left <= 21 * MB, 'what is left fits: %d' % left)
    true(left >= 10 * MB, 'no more than needed: %d' % left)
    equal(small.call('PING'), ('+', b'PONG'))
    equal(control.call('DBSIZE'), (':', 50))


@suite.test
def what_is_over_counts_no_more(t):
    """A connection that lives for long meets no limit with many small things."""
    c = t.start(['--client-query-buffer-limit', '1mb', '--client-output-buffer-limit', 'normal 1mb 0 0',
                 '--maxmemory-clients', '1mb']).conn()
    value = b'v' * 20000
    for unit in ([['MULTI'], ['SET', 'k', value], ['GET', 'k'], ['EXEC']],
                 [['MULTI'], ['SET', 'k', value], ['DISCARD']],
                 [['MULTI'], ['SET', 'k', value], ['RESET']], [['MULTI'], ['SET', 'k', value], ['nonsense'], ['EXEC']],
                 [['WATCH', value], ['UNWATCH']], [['SUBSCRIBE', value], ['UNSUBSCRIBE']]):
        for _ in range(100):
            c.pipeline(unit)
    equal(c.call('PING'), ('+', b'PONG'))


@suite.test
def a_new_policy_makes_room(t):
    c = t.start().conn()
    for before in 'noeviction', 'volatile-lru':
        c('CONFIG', 'SET', 'maxmemory', 0, 'maxmemory-policy', before)
        c.pipeline([['SET', 'k%d' % i, b'v' * MB] for i in range(20)])
        c('CONFIG', 'SET', 'maxmemory', '15mb')
        true(c.call('SET', 'k', 1)[1].startswith(b'OOM'), 'there is no room under ' + before)
        c('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru')
        equal(c.call('SET', 'k', 1), ('+', b'OK'))


if __name__ == '__main__':
    suite.main()
