#!/usr/bin/python3
"""A node that forwards commands to a member of 0.1.0 in a rolling upgrade (src/replication/forward/forward.h).

That member is a standalone server here, beside a mock of its cluster port. upgrade_test.py uses the real release."""
import contextlib
import hmac
import os
import socket
import struct
import sys
import threading

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import resp  # noqa: E402
import web  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from server import PATIENCE_S, free_port  # noqa: E402

suite = Suite('forward')
SECRET = 'shared'
CHALLENGE, TABLE = 2, 6     # kinds of message
SERVING = 2                 # a member's state


def crc32c(data):
    crc = 0xffffffff
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82f63b78 if crc & 1 else 0)
    return crc ^ 0xffffffff


def message(kind, body):
    head = struct.pack('<IBI', len(body), kind, crc32c(body))
    return head + struct.pack('<I', crc32c(head)) + body


def read_body(stream):
    return stream.read(struct.unpack('<I9x', stream.read(13))[0])


class OldClusterPort:
    """Answers surveys (src/cluster/adopt/survey.h) as node 1 of release 0.1.0, which serves at `client_port`."""

    def __init__(self, client_port):
        self.client_port = client_port
        self.listener = socket.create_server(('127.0.0.1', free_port()))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        while True:
            try:
                peer, _ = self.listener.accept()
            except OSError:
                return
            with peer, peer.makefile('rb') as stream, contextlib.suppress(OSError, struct.error):
                self._answer(peer, stream)

    def _answer(self, peer, stream):
        run, nonce = 7, bytes(16)
        their_run, their_nonce = struct.unpack_from('<4xQ16s', read_body(stream))
        proof = hmac.digest(SECRET.encode(), their_nonce + nonce + struct.pack('<QQB', their_run, run, 0), 'sha256')
        peer.sendall(message(CHALLENGE, struct.pack('<HHQ16sHH', 8, 1, run, nonce, 8, 16) + proof))
        read_body(stream)
        member = struct.pack('<HHHIBQ', 1, self.port, self.client_port, 1, SERVING, 1) + b'127.0.0.1\0'
        peer.sendall(message(TABLE, struct.pack('<QqHH', 1 << 40, 0, 1, 0) + member))

    def close(self):
        with contextlib.suppress(OSError):      # it is closed already
            self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


@contextlib.contextmanager
def forwarding(t, *args):
    """The old member, its cluster port, and the upgraded node."""
    args = ['--bind', '127.0.0.1', *args]
    old = t.start(args)
    with contextlib.closing(OldClusterPort(old.port)) as cluster_port:
        port = free_port()
        seeds = '127.0.0.1:%d,127.0.0.1:%d' % (cluster_port.port, port)
        yield old, cluster_port, web.start(t, *args, '--cluster-node-id', 2, '--cluster-port', port,
                                           '--cluster-seeds', seeds, '--cluster-secret', SECRET)


def run(s, *commands):
    with s.conn() as c:
        return [c(*command.split()) for command in commands]


def is_upgraded(info):
    return info['cluster_state'] == 'serving' and info['cluster_forwarding'] == '0'


def check_forwarding(old, new, stop_old):
    """`old` is the last member of 0.1.0."""
    info = new.info()
    wanted = {'cluster_state': 'serving', 'cluster_forwarding': '1', 'role': 'master', 'loading': '0',
              'cluster_health': 'ok'}
    equal({name: info[name] for name in wanted}, wanted)
    with new.conn() as c, new.conn() as other:
        c('SELECT', 2)
        c('HSET', 'hash', 'a', 1)
        equal(run(old, 'SELECT 2', 'HGET hash a')[1], b'1')
        c('HELLO', 3)
        equal(c.call('HGETALL', 'hash')[0], '%')
        c('HELLO', 2)
        equal(c('EVALSHA', c('SCRIPT', 'LOAD', 'return redis.call("INCR", KEYS[1])'), 1, 'n'), 1)
        big = os.urandom(3 << 20)
        equal(c.pipeline([('SET', 'big', big), ('GET', 'big')])[1][1], big)
        equal([c('MULTI'), c('SELECT', 0), c('SET', 'k', 1), c('EXEC'), c('GET', 'k')][3:], [[b'OK', b'OK'], b'1'])
        for leaves, result in ((['PING'], None), (['UNWATCH'], [b'OK'])):
            c('WATCH', 'k')
            other('SET', 'k', 2)
            c(*leaves)
            equal([c('MULTI'), c('SET', 'k', 3), c('EXEC')][2], result)
        c.send([('BLPOP', 'jobs', 0)])
        wait_until(lambda: old.info('clients')['blocked_clients'] == '1', 30, 'it blocks there')
        other('RPUSH', 'jobs', 'job')
        equal(resp.plain(c.read()), [b'jobs', b'job'])
        with new.conn() as leaving:
            leaving.send([('BLPOP', 'jobs', 0)])
            wait_until(lambda: old.info('clients')['blocked_clients'] == '1', 30, 'it blocks there')
        wait_until(lambda: old.info('clients')['blocked_clients'] == '0', 30, 'a client that leaves pops nothing')
        other('ACL', 'SETUSER', 'app', 'on', 'nopass', '~app:*', '+@all')
        other('AUTH', 'app', 'any')
        for command in ('SET', 'k', 4), ('EVAL', 'return redis.call("DEL", "k")', 0):
            true(other.call(*command)[1].startswith(b'NOPERM'), 'permissions hold')
        with new.conn() as listener:
            listener('SUBSCRIBE', 'news')
            c('PUBLISH', 'news', 'hello')
            equal(resp.plain(listener.read()), [b'message', b'news', b'hello'])
        c('WATCH', 'k')
        stop_old()
        true(c.at_end(), 'a client whose keys are no longer watched is closed')
    wait_until(lambda: is_upgraded(new.info('cluster')), 60, 'it goes on alone')
    equal(run(new, 'GET k', 'SELECT 2', 'GET n', 'STRLEN big'), [b'3', b'OK', b'1', len(big)])


@suite.test
def commands_run_on_the_old_member_and_the_data_outlives_it(t):
    with forwarding(t) as (old, cluster_port, new):
        def stop_old():
            cluster_port.close()
            old.stop()
        check_forwarding(old, new, stop_old)


@suite.test
def a_node_that_forwards_reports_that_it_serves(t):
    with forwarding(t) as (_, _, new):
        wait_until(lambda: b'\nweft_cluster_serving 1\n' in web.ask(new, '/metrics').body, PATIENCE_S, 'it serves')
        equal([web.ask(new, '/health/' + route).status for route in ('live', 'ready', 'cluster')], [200] * 3)


@suite.test
def the_node_logs_in_with_its_password_and_so_must_its_clients(t):
    with forwarding(t, '--requirepass', 'word') as (old, _, new), new.conn() as c, old.conn() as there:
        true(c.call('SET', 'k', 'refused')[1].startswith(b'NOAUTH'), 'the password is required')
        c('AUTH', 'word')
        equal(c('INCR', 'k'), 1)
        there('AUTH', 'word')
        equal(there('GET', 'k'), b'1')


@suite.test
def a_command_under_way_is_not_sent_again(t):
    with forwarding(t) as (old, _, new), new.conn() as c:
        c.send([('BLPOP', 'jobs', 0)])
        wait_until(lambda: old.info('clients')['blocked_clients'] == '1', PATIENCE_S, 'it blocks there')
        run(old, 'CLIENT KILL TYPE normal')
        true(c.at_end(), 'its client is closed')
        equal(run(new, 'RPUSH jobs job', 'LLEN jobs'), [1, 1])


if __name__ == '__main__':
    suite.main()
