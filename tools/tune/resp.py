"""A blocking connection to a server that speaks RESP2."""
import socket

from . import Failure

TIMEOUT_S = 60


class Refused(Failure):
    """An error reply."""


class Connection:
    """`address` is (host, port), or the path of a unix socket; `tls` an ssl.SSLContext. What fails on the way raises
    OSError. Bytes that are no UTF-8 come as surrogates, and go back as they were."""

    def __init__(self, address, tls=None):
        if isinstance(address, str):
            self.socket = socket.socket(socket.AF_UNIX)
            self.socket.settimeout(TIMEOUT_S)
            try:
                self.socket.connect(address)
            except OSError:
                self.socket.close()
                raise
        else:
            self.socket = socket.create_connection(address, TIMEOUT_S)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname='localhost' if isinstance(address, str)
                                          else address[0])
        self.input = self.socket.makefile('rb')

    def call(self, *words):
        """The reply as str, int, list or None."""
        words = [str(word).encode(errors='surrogateescape') for word in words]
        self.socket.sendall(b'*%d\r\n' % len(words) + b''.join(b'$%d\r\n%s\r\n' % (len(w), w) for w in words))
        return self._read()

    def _read(self):
        line = self.input.readline()
        if not line.endswith(b'\r\n'):
            raise ConnectionError('the server closed the connection')
        kind, text = line[:1], line[1:-2].decode(errors='replace')
        if kind == b'-':
            raise Refused(text)
        if kind == b'+':
            return text
        if kind not in (b':', b'$', b'*') or not text.lstrip('-').isdigit():
            raise ConnectionError('what the server sends is no RESP')
        number = int(text)
        if kind == b':':
            return number
        if number < 0:
            return None
        if kind == b'$':
            return self.input.read(number + 2)[:-2].decode(errors='surrogateescape')
        return [self._read() for _ in range(number)]

    def info(self, *sections):
        return dict(line.split(':', 1) for line in self.call('INFO', *sections).splitlines() if ':' in line)

    def config(self, *names):
        words = self.call('CONFIG', 'GET', *names)
        return dict(zip(words[::2], words[1::2]))

    def close(self):
        self.input.close()
        self.socket.close()
