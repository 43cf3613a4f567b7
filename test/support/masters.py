"""Masters for a replica to follow: real ones with clients that write all kinds of things, a line that breaks, and one
that says whatever a test wants. See replica_test.py."""
import contextlib
import os
import select
import socket
import struct
import subprocess
import sys
import threading
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [HERE, os.path.join(HERE, '..', 'differential')]
import commands  # noqa: E402
import resp  # noqa: E402
import server as servers  # noqa: E402
from harness import Skip  # noqa: E402

_paths = {}


def real(t, peer, *args):
    """A real server of the test's own, which begins a snapshot at once."""
    if peer not in _paths:
        got = subprocess.run(['sh', os.path.join(servers.ROOT, 'tools', 'peers.sh'), peer], capture_output=True)
        _paths[peer] = got.stdout.decode().strip() if got.returncode == 0 else None
    if not _paths[peer]:
        raise Skip('no ' + peer)
    return t.start(binary=_paths[peer], args=['--repl-diskless-sync-delay', 0, '--repl-backlog-size', '64mb', *args])


# What the differential test does not say: it is not the same on two servers, waits, or is Valkey's own.
MORE = [commands.compile_template(text) for text in '''
XADD <x> [MAXLEN ~ <cnt>|MAXLEN ~ <cnt> LIMIT 200|MINID ~ 5 LIMIT 2] * f <v>
XTRIM <x> MAXLEN ~ <cnt> [LIMIT 200]
XREADGROUP GROUP g1 (ann|bob) [NOACK] STREAMS <x> >
XAUTOCLAIM <x> g1 (ann|bob) 0 0
XGROUP CREATE <x> g1 0 MKSTREAM
SPOP <t> [<cnt>]
BLPOP <l> 0.001
BLMOVE <l> <l> LEFT RIGHT 0.001
BZPOPMIN <z> 0.001
PUBLISH news <v>
SET <s> <v> IFEQ (a|10|foobar)
DELIFEQ <s> (a|10|foobar)
DELEX <s> IFNE (a|10|foobar)
INCREX <s> [BYINT <n>|BYFLOAT <f>] [UBOUND 12 SATURATE] [EX <ex> ENX|PXAT <pxat>|PERSIST]
BITOP (DIFF|ONE) <b> <b> <b>
MSETEX 2 <s> <v> <s> <v> [NX|XX] [EX <ex>|PXAT <pxat>|KEEPTTL]
HSETEX <h> [NX|XX] [FNX|FXX] [EX <ex>|KEEPTTL] FIELDS 1 <m> <v>
'''.strip().split('\n')]
SCRIPT = b"redis.call('rpush', KEYS[1], redis.call('time')[2]) return redis.call('incrbyfloat', KEYS[2], math.random())"
NO_WRITES = ('@dumpcross @reload ASKING CLIENT CLUSTER COMMAND HELLO MEMORY READONLY READWRITE RESET ROLE FLUSHALL '
             'FLUSHDB SWAPDB KEYS SCAN WATCH').split()
BLOCKING = (b'BL', b'BR', b'BZ', b'XREAD', b'WAIT')     # how their names start


class Writer(threading.Thread):
    """Says what the differential test does, and more, until it is stopped. It turns to new keys now and then, so that
    what went wrong with the old ones is still there at the end. It writes at full speed only while somebody waits
    for it."""

    def __init__(self, server, seed):
        super().__init__(daemon=True)
        self.conn, self.dice, self.language = server.conn(), commands.Draw(seed), commands.Language(without=NO_WRITES)
        self.said, self.wanted, self.runs, self.error = 0, 0, True, None
        self.is_valkey = server.version.startswith('Valkey')
        self.start()

    def batch(self, suffix):
        g, steps = self.dice, []
        for _ in range(12):
            steps += self.language.fill(g)
        for _ in range(250):
            steps += self.language.step(g) if g.int(0, 9) else [(0, g.pick(MORE)(g))]
        steps.append((0, [b'EVAL', SCRIPT, b'2', b'l1', b's1']))
        said = ([w for w in words if w != b'@soon'] for _, words in steps)
        return [[w + suffix if w and w in commands.ALL_KEYS else w for w in words] for words in said if words]

    def send(self, batch):
        """Valkey 9.1.0 may leave the rest of a pipeline unanswered after a command that has blocked."""
        ends = [i + 1 for i, words in enumerate(batch) if self.is_valkey and words[0].upper().startswith(BLOCKING)]
        for start, end in zip([0, *ends], [*ends, len(batch)]):
            self.conn.pipeline(batch[start:end])

    def run(self):
        try:
            while self.runs:
                batch = self.batch(b':%d' % self.said) + [[b'DISCARD']]
                self.send(batch)
                self.said += len(batch)
                if self.said >= self.wanted:
                    time.sleep(len(batch) / 4000)
        except (OSError, resp.ConnectionClosed) as e:
            self.error = e

    def write(self, count):
        """Waits until it has said so much more."""
        self.wanted = self.said + count
        while self.said < self.wanted and self.is_alive():
            time.sleep(0.005)

    def stop(self):
        self.runs = False
        self.join()
        if self.error:
            raise self.error


class Listener:
    def __init__(self):
        self.listener = socket.create_server(('127.0.0.1', 0))
        self.port = self.listener.getsockname()[1]


class Line(Listener):
    """Between a replica and its master. It breaks when `left` more bytes have come from there, and passes nothing while
    it is `held`."""

    def __init__(self, master):
        super().__init__()
        self.master, self.left, self.held = master, None, False
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self):
        while True:
            near, _ = self.listener.accept()
            try:
                with near, socket.create_connection(('127.0.0.1', self.master.port)) as far:
                    self._pass(near, far)
            except OSError:
                pass

    def _pass(self, near, far):
        while self.left != 0:
            for end in select.select([near] if self.held else [near, far], [], [], 0.01)[0]:
                left = self.left if end is far else None
                data = end.recv(min(left or 65536, 65536))
                if not data:
                    return
                (near if end is far else far).sendall(data)
                if left:
                    self.left -= len(data)
        self.left = None


def snapshot(keys, notes=b''):
    """Of strings, without a checksum."""
    def string(s):
        return b'\x80' + struct.pack('>I', len(s)) + s
    return b'REDIS0009' + notes + b''.join(b'\0' + string(k) + string(v) for k, v in keys.items()) + b'\xff' + bytes(8)


class Puppet(Listener):
    """A master that says what it is told."""
    ID = b'ab' * 20

    def accept(self, until=b'PSYNC'):
        """The replica's next connection, as far as this question; returns its words."""
        self.listener.settimeout(60)
        while True:
            self.sock, _ = self.listener.accept()
            self.sock.settimeout(60)
            self.input = self.sock.makefile('rb')
            with contextlib.suppress(ConnectionError):  # an earlier try, which it has given up
                while (words := self.hear())[0] != until:
                    self.send(b'+OK\r\n')
                return words

    def hear(self):
        line = b'\n'
        while line == b'\n':
            line = self.input.readline()
        if not line:
            raise ConnectionError('the replica has hung up')
        return [self.input.read(int(self.input.readline()[1:]) + 2)[:-2] for _ in range(int(line[1:]))]

    def send(self, data):
        with contextlib.suppress(ConnectionError):  # it may have heard enough
            self.sock.sendall(data)

    def say(self, *lines):
        """Commands; returns how many bytes they are."""
        data = b''.join(resp.encode(resp.split(line)) for line in lines)
        self.send(data)
        return len(data)

    def offer(self, data, length=None):
        """Accepts, and begins a full synchronisation at offset 1000."""
        self.accept()
        self.send(b'\n+FULLRESYNC %s 1000\r\n\n\n$%d\r\n%s' % (self.ID, len(data) if length is None else length, data))

    def hang_up(self):
        """After all that it has sent."""
        with contextlib.suppress(OSError):
            self.sock.shutdown(socket.SHUT_WR)
