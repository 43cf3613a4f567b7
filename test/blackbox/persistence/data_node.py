"""Runs steps such as "rules; +a; SIGTERM; rules" against one data directory, on weft or on Redis."""
import glob
import os
import shlex
import shutil
import signal

from harness import equal, true, wait_until
from server import PATIENCE_S

SETTINGS = {
    'off': ['--save', '', '--appendonly', 'no'],
    'rules': ['--save', '3600 1', '--appendonly', 'no'],
    'wal': ['--save', '', '--appendonly', 'yes', '--appendfsync', 'always'],
    'both': ['--save', '3600 1', '--appendonly', 'yes', '--appendfsync', 'always'],
}
RDB_WITH_X = b'REDIS0009\xfe\x00\x00\x01x\x011\xff' + bytes(8)
AOF_WITH_X = b'*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*3\r\n$3\r\nSET\r\n$1\r\nx\r\n$1\r\n1\r\n'
NO_STOP = ('-', b'ERR Errors trying to SHUTDOWN. Check logs.')


def write(path, data):
    with open(path, 'wb') as f:
        f.write(data)


class Node:
    """A data directory, and the server that runs on it at the moment."""

    def __init__(self, t, binary=None):
        self.server = t.start(start=False, binary=binary or t.options.server)
        self.dir = self.directory('data')
        self.conn = None

    def directory(self, name):
        path = os.path.join(self.server.dir, name)
        os.mkdir(path)
        return path

    def start(self, setting, *args):
        self.server.args = ['--dir', self.dir, '--enable-protected-configs', 'yes', *SETTINGS[setting], *args]
        if os.path.exists(self.server.log_path):
            os.remove(self.server.log_path)
        self.conn = self.server.start().conn()

    def await_exit(self, status=0):
        equal(self.server.process.wait(PATIENCE_S), status, 'the exit status')
        self.conn.close()
        self.server.kill()

    def keys(self):
        return ''.join(sorted(key.decode() for key in self.conn('KEYS', '*')))

    def is_settled(self):
        info = self.server.info('persistence')
        return all(info[name] == '0' for name in ('aof_rewrite_in_progress', 'aof_rewrite_scheduled',
                                                  'rdb_bgsave_in_progress'))

    def settle(self):
        """Until a switch of appendonly, a rewrite or a save is over: weft logs changes until just after a save."""
        if self.conn('CONFIG', 'GET', 'appendonly')[1] == b'yes':
            if self.server.is_weft:
                self.conn('WAITAOF', 1, 0, 0)
            wait_until(self.is_settled, PATIENCE_S, 'the rewrite ends')
        elif self.server.is_weft:
            wait_until(lambda: not self.has_open_segment(), PATIENCE_S, 'the WAL is closed')

    def has_open_segment(self):
        with self.server.suspended():   # or it may close a file between the listing and the look at it
            paths = [os.path.realpath(fd) for fd in glob.glob('/proc/%d/fd/*' % self.server.pid)]
        return any(path.endswith('.log') and 'weft-data' in path for path in paths)

    def put(self, name):
        path = os.path.join(self.dir, name)
        if name == 'dump.rdb':
            return write(path, RDB_WITH_X)
        shutil.rmtree(path, ignore_errors=True)
        os.mkdir(path)
        write(os.path.join(path, 'appendonly.aof.1.incr.aof'), AOF_WITH_X)
        write(os.path.join(path, 'appendonly.aof.manifest'), b'file appendonly.aof.1.incr.aof seq 1 type i\n')

    def refused(self, *words):
        if words[0] == 'SHUTDOWN':
            equal(self.conn.call(*words), NO_STOP)
        else:
            self.server.process.send_signal(signal.Signals[words[0]])
            wait_until(lambda: b"can't exit" in self.server.log(), PATIENCE_S, 'it says that it stays')
        equal(self.conn('GET', 'a'), b'1')

    def step(self, verb, *words):
        if verb in SETTINGS:
            self.start(verb, *words)
        elif verb[0] == '+':
            self.conn('SET', verb[1:], 1)
        elif verb.startswith('SIG'):
            self.server.process.send_signal(signal.Signals[verb])
            self.await_exit(-signal.SIGKILL if verb == 'SIGKILL' else 0)
        elif verb == 'SHUTDOWN':
            self.conn.send([(verb, *words)])
            self.await_exit()
        elif verb == 'break':       # for either server, something is in the way of a save
            os.mkdir(os.path.join(self.dir, 'dump.rdb'))
            write(os.path.join(self.dir, 'weft-data'), b'')
        elif verb == 'repair':
            os.rmdir(os.path.join(self.dir, 'dump.rdb'))
            os.remove(os.path.join(self.dir, 'weft-data'))
        elif verb == 'named':
            true(not self.server.is_weft or words[0].encode() + b' is not loaded' in self.server.log(),
                 'the log names ' + words[0])
        elif verb.islower():
            getattr(self, verb)(*words)
        else:
            self.conn(verb, *words)

    def play(self, steps):
        for step in steps.split('; '):
            self.step(*shlex.split(step))
        return self

    def kill(self):
        self.step('SIGKILL')
