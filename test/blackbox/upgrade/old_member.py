"""The cluster port of a serving member of a release up to 0.4.0, as far as a node of this release gets to see it:
its answer to a greeting, and its own greeting."""
import contextlib
import socket
import struct
import threading

from relay import message

HELLO, CHALLENGE, REFUSAL = 1, 2, 5  # kinds of message
VERSIONS = {'0.1.0': 8, '0.2.0': 9, '0.3.0': 10, '0.4.0': 11}
REASONS = {'0.1.0': b"it runs a version too far from this one's. Upgrade by one release at a time",
           '0.2.0': b'it runs a version with another replication protocol',  # a page of its manual follows
           '0.3.0': b'it runs a version with another replication protocol (docs/operate/upgrades.md)',
           '0.4.0': b'it runs weft 0.4.0, which has another replication protocol (docs/operate/upgrades.md)'}


def read_message(stream):
    length, kind = struct.unpack('<IB8x', stream.read(13))
    return kind, stream.read(length)


def greeting(release, node):
    version = VERSIONS[release]
    common = struct.pack('<HHQ16sHH', version, node, 7 << 6 | node, b'nonce', version, 16)
    return common if release == '0.1.0' else common + struct.pack('<QH64x', 1, 0)


def greet(release, node, port):
    """Dials a cluster port as that member. Returns the kind and the body of the answer."""
    with socket.create_connection(('127.0.0.1', port)) as peer, peer.makefile('rb') as stream:
        peer.sendall(message(HELLO, greeting(release, node)))
        return read_message(stream)


class OldMember:
    """Listens on `port` within a `with` block. `reason` replaces that of its refusals."""

    def __init__(self, release, node, port, reason=None):
        self.release, self.node, self.reason = release, node, reason or REASONS[release]
        self.listener = socket.create_server(('127.0.0.1', port))
        self.thread = threading.Thread(target=self._accept, daemon=True)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.thread.join()
        self.listener.close()

    def _accept(self):
        while True:
            try:
                peer, _ = self.listener.accept()
            except OSError:
                return
            with peer, peer.makefile('rb') as stream, contextlib.suppress(OSError, struct.error):
                read_message(stream)
                peer.sendall(message(REFUSAL, self.reason))
