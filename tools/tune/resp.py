"""A blocking connection to a server that speaks RESP2."""
import re
import socket

from . import Failure

TIMEOUT_S = 60
LINE_MAX, BULK_MAX, DEPTH_MAX = 1 << 16, 1 << 28, 8  # of a reply


def printable(text):
    """What a server says, fit for a terminal."""
    return ''.join(c if c.isprintable() else '?' for c in text)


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

    def _read(self, depth=0):
        line = self.input.readline(LINE_MAX)
        if not line.endswith(b'\r\n'):
            raise ConnectionError('the server sent invalid RESP' if line else 'the server closed the connection')
        kind, text = line[:1], printable(line[1:-2].decode(errors='replace'))
        if kind == b'-':
            raise Refused(text)
        if kind == b'+':
            return text
        if kind not in (b':', b'$', b'*') or not re.fullmatch(r'-?[0-9]{1,19}', text):
            raise ConnectionError('the server sent invalid RESP')
        number = int(text)
        if kind == b':':
            return number
        if number < 0:
            return None
        if number > BULK_MAX or depth > DEPTH_MAX:
            raise ConnectionError('a reply from the server is too large')
        if kind == b'$':
            return self.input.read(number + 2)[:-2].decode(errors='surrogateescape')
        return [self._read(depth + 1) for _ in range(number)]

    def info(self, *sections):
        return dict(line.split(':', 1) for line in self.call('INFO', *sections).splitlines() if ':' in line)

    def config(self, *names):
        words = self.call('CONFIG', 'GET', *names)
        return dict(zip(words[::2], words[1::2]))

    def config_set(self, values):
        """All at once; there may be none."""
        if values:
            self.call('CONFIG', 'SET', *(word for pair in values.items() for word in pair))

    def close(self):
        self.input.close()
        self.socket.close()
