"""A server with an HTTP port, and requests to it, for tests."""
import collections
import http.client
import socket

import resp
import server as servers

Answer = collections.namedtuple('Answer', 'status fields body')


def start(t, *args, **how):
    """The server has `http_port`."""
    for _ in range(5):
        port = servers.free_port()
        try:
            s = t.start(['--http-port', port, *args], **how)
        except servers.ServerFailed:
            if _is_free(port):
                raise
            continue
        s.http_port = port
        return s
    raise AssertionError('no port')


def _is_free(port):
    with socket.socket() as probe:
        return probe.connect_ex(('127.0.0.1', port)) != 0


def ask(s, path, method='GET', body=None, fields=(), host='127.0.0.1', source=None, tls=None):
    how = dict(timeout=servers.PATIENCE_S, source_address=source and (source, 0))
    conn = http.client.HTTPSConnection(host, s.http_port, context=tls, **how) if tls else \
        http.client.HTTPConnection(host, s.http_port, **how)
    try:
        conn.request(method, path, body, dict(fields))
        got = conn.getresponse()
        return Answer(got.status, got.headers, got.read())
    finally:
        conn.close()


def ask_and_hang(s, path):
    """The socket of one who has asked, and has little room for the answer. To close it resets the connection."""
    sock = socket.socket()
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    sock.connect(('127.0.0.1', s.http_port))
    sock.sendall(b'GET %s HTTP/1.1\r\nHost: localhost\r\n\r\n' % path.encode())
    return sock


def body_of(*commands):
    """Each is a line, or a list of words."""
    return b''.join(resp.encode(resp.split(c) if isinstance(c, str) else c) for c in commands)


def run(s, *commands, fields=(), **how):
    """The commands and QUIT, as the console sends them."""
    return ask(s, '/api/run', 'POST', body_of(*commands, 'QUIT'),
               {'Content-Type': 'application/x-resp', **dict(fields)}, **how)
