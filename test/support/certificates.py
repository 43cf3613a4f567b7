"""Servers and connections with TLS. Importing this creates a CA and the certificates `server` and `ada`."""
import os
import ssl
import subprocess
import tempfile

import resp
import server as servers

FOLDER = tempfile.mkdtemp(prefix='weft-test-')
servers._folders.add(FOLDER)


def make(*names):
    subprocess.run([os.path.join(servers.ROOT, 'test', 'certificates.sh'), FOLDER] + list(names), check=True)


make('server', 'ada')


def path(name):
    return os.path.join(FOLDER, name)


def options(**more):
    """The words of a command line; 'tls_port' and the like."""
    words = dict(tls_cert_file=path('server.crt'), tls_key_file=path('server.key'), tls_ca_cert_file=path('ca.crt'))
    words.update(more)
    return [w for k, v in words.items() for w in ('--' + k.replace('_', '-'), v)]


def start(t, **more):
    """A server with a TLS port beside its plain one."""
    for _ in range(5):
        tls_port = servers.free_port()
        try:
            s = t.start(options(tls_port=tls_port, **more))
        except servers.ServerFailed as e:
            if 'in use' not in str(e):
                raise
            continue
        s.tls_port = tls_port
        return s
    raise AssertionError('no port')


def context(who='ada', **more):
    c = ssl.create_default_context(cafile=path('ca.crt'))
    if who:
        c.load_cert_chain(path(who + '.crt'), path(who + '.key'))
    for name, value in more.items():
        setattr(c, name, value)
    return c


class Conn(resp.Conn):
    def __init__(self, s, tls=None, **kw):
        super().__init__(s.tls_port, **kw)
        self.sock = (tls or context()).wrap_socket(self.sock, server_hostname='127.0.0.1')
