"""Runs weft-admin. An `admin.Suite` takes `--admin PATH`; the default is the one beside the server."""
import contextlib
import json
import os
import select
import socket
import socketserver
import subprocess
import threading

import harness
from harness import equal, true
import server as servers


class Suite(harness.Suite):
    def add_options(self, parser):
        parser.add_argument('--admin')


class Admin:
    """weft-admin with these options and variables. A call returns the JSON result of a run that ends with `status`."""

    def __init__(self, t, *options, **env):
        program = getattr(t.options, 'admin', None) or os.path.join(os.path.dirname(t.options.server), 'weft-admin')
        self.words = [os.path.abspath(program), '--timeout', int(servers.PATIENCE_S), *options]
        self.env, self.process = env, None
        self._is_launched = threading.Event()

    def run(self, *words, stdin=b''):
        """(exit status, stdout, stderr). `stdin` is bytes, or a file descriptor."""
        is_piped = isinstance(stdin, bytes)
        self._is_launched.clear()
        with subprocess.Popen(list(map(str, [*self.words, *words])), stdin=subprocess.PIPE if is_piped else stdin,
                              stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=self.env,
                              start_new_session=True) as self.process:
            self._is_launched.set()
            try:
                out, err = self.process.communicate(stdin if is_piped else None, 2 * servers.PATIENCE_S)
            except subprocess.TimeoutExpired:
                self.process.kill()
                raise AssertionError('weft-admin hangs: %r' % self.process.communicate()[1][-1000:]) from None
        return self.process.returncode, out, err.decode()

    def signal(self, number):
        """From another thread, during a run."""
        self._is_launched.wait()
        os.kill(self.process.pid, number)

    def __call__(self, *words, status=0, **how):
        got, out, err = self.run('--json', *words, **how)
        true(got == status or status is None, 'status %d: %s' % (got, err))
        result = json.loads(out)
        equal(result['ok'], got == 0)
        return result

    def refuses(self, reason, *words, status=1, **how):
        result = self(*words, status=status, **how)
        true(reason in result['error'], '%r is not in %r' % (reason, result['error']))
        return result


class Tap(socketserver.ThreadingTCPServer):
    """A proxy for a server. on_request(bytes) and on_reply(bytes) return what to pass on, or None to disconnect."""
    daemon_threads = True

    def __init__(self, server):
        super().__init__(('127.0.0.1', 0), None)
        self.target, self.port = server, self.server_address[1]
        self.address = '127.0.0.1:%d' % self.port
        self.on_request = self.on_reply = bytes
        threading.Thread(target=self.serve_forever, args=(None,), daemon=True).start()

    def before(self, word, action):
        """Runs the action before the next request with that word. If it returns True, the request is lost."""
        def on_request(data):
            if b'\r\n%s\r\n' % word not in data:
                return data
            self.on_request = bytes
            return None if action() is True else data
        self.on_request = on_request

    def finish_request(self, near, _):
        with contextlib.suppress(OSError), socket.create_connection(('127.0.0.1', self.target.port)) as far:
            for end in near, far:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                for end in select.select([near, far], [], [])[0]:
                    data = end.recv(1 << 16)
                    data = data and (self.on_request if end is near else self.on_reply)(data)
                    if not data:
                        return
                    (far if end is near else near).sendall(data)


def call(server, *words):
    with server.conn() as c:
        return c(*words)


def setting(server, name):
    return call(server, 'CONFIG', 'GET', name)[1].decode()
