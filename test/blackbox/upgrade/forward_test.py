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
import web  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from old_member import check_forwarding  # noqa: E402
from queries import run  # noqa: E402
from relay import message  # noqa: E402
from server import PATIENCE_S, free_port  # noqa: E402

suite = Suite('forward')
SECRET = 'shared'
CHALLENGE, TABLE = 2, 6     # kinds of message
SERVING = 2                 # a member's state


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
