"""Starts and stops the servers under test, for every black-box suite.

    with Server('build/weft-server', shards=4) as s:
        c = s.conn()

Each server gets a free port of its own, a private working folder, and its output in a log file there. It counts as
up when its log says "Ready to accept connections" and it answers PING. stop() sends SIGTERM and demands an exit
status of 0 and a log without a sanitizer's report; a server which died on its own fails the test that used it.

weft runs with its default settings, except that DEBUG is enabled and new nodes found their cluster without a wait: it
saves when it stops, and keeps a light load on one shard.
A test that needs something else asks for it, with `--save ""` or `spread`.

The same class runs weft and any Redis-like peer; `is_weft` tells them apart (--version names the program).
Servers are signalled by pid only. WEFT_TEST_PORT and WEFT_TEST_PORT_COUNT move the range of ports; WEFT_KEEP keeps the
folders.
"""
import atexit
import collections
import contextlib
import fcntl
import functools
import os
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
import jitter  # noqa: E402
import resp  # noqa: E402

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
WEFT = os.path.join(ROOT, 'build', 'weft-server')
PORT_BASE = int(os.environ.get('WEFT_TEST_PORT', '22000'))
PORT_COUNT = int(os.environ.get('WEFT_TEST_PORT_COUNT', '900'))
PATIENCE_S = resp.PATIENCE_S

REPORTS = re.compile(rb'ERROR: (?:Address|Leak|Memory)Sanitizer|WARNING: ThreadSanitizer|runtime error:|'
                     rb'CHECK failed|REDIS BUG REPORT START')

_running = set()
_folders = set()


def ticks_of(pid):
    """CPU time of a process with all its threads, in clock ticks; 0 if it has gone."""
    try:
        with open('/proc/%d/stat' % pid) as f:
            fields = f.read().rsplit(')', 1)[1].split()
    except OSError:
        return 0
    return int(fields[11]) + int(fields[12])


class ServerFailed(Exception):
    """The server did not start, died, reported a defect or did not stop cleanly."""


def _kill_leftovers():
    for process in list(_running):
        process.kill()
        process.wait()
    if not os.environ.get('WEFT_KEEP'):
        for folder in _folders:
            shutil.rmtree(folder, ignore_errors=True)


atexit.register(_kill_leftovers)


_given = collections.deque()     # the latest ports handed out: their servers may not listen yet, or be restarting
_port_order = random.Random(0)
_port_lock = threading.Lock()


@functools.cache
def _reservations():
    """A file in which a process locks byte N to keep all other test processes away from port N."""
    return open(os.path.join(tempfile.gettempdir(), 'weft-test-ports-%d' % os.getuid()), 'ab')


def _reserve(port):
    if port in _given:
        return False
    try:
        fcntl.lockf(_reservations(), fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
    except OSError:
        return False
    _given.append(port)
    if len(_given) > 200:
        fcntl.lockf(_reservations(), fcntl.LOCK_UN, 1, _given.popleft())
    try:
        with socket.socket() as s:
            s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            s.bind(('127.0.0.1', port))
    except OSError:
        return False
    return True


def free_port(count=1):
    """A port which nothing listens on now, out of the tests' range; `count` consecutive ones."""
    with _port_lock:
        for _ in range(5000):
            port = PORT_BASE + _port_order.randrange(PORT_COUNT - count)
            if all(_reserve(port + i) for i in range(count)):
                return port
    raise ServerFailed('no free port from %d on' % PORT_BASE)


def refusing_socket():
    """Holds a port on which nothing listens. The kernel picks it: one from free_port() may be in TIME_WAIT."""
    sock = socket.socket()
    sock.bind(('127.0.0.1', 0))
    return sock


@functools.cache
def version(binary):
    """The first line of `binary --version`."""
    out = subprocess.run([binary, '--version'], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=PATIENCE_S)
    return out.stdout.decode('utf-8', 'replace').strip().split('\n')[0]


def has_founding_wait(binary):
    found = re.search(r'weft\D*(\d+)\.(\d+)', version(binary), re.IGNORECASE)
    return bool(found) and tuple(map(int, found.groups())) >= (0, 6)


def find_reference():
    """The real server to compare with: WEFT_REFERENCE, else Redis 8.0 of tools/peers.sh, else an installed one."""
    if os.environ.get('WEFT_REFERENCE'):
        return os.environ['WEFT_REFERENCE']
    peers = os.path.join(ROOT, 'tools', 'peers.sh')
    if os.path.exists(peers):
        got = subprocess.run(['sh', peers, 'redis8'], stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        if got.returncode == 0:
            return got.stdout.decode().strip().split('\n')[-1]
    return shutil.which('redis-server')


@functools.cache
def find_peer(name):
    """The real server that tools/peers.sh calls `name`; for redis8, the reference.

    Redis 8.8 needs a conda program, which a machine may lack: the result is then None, after a line that says so. Any
    other failure to get a server is an error.
    """
    if name == 'redis8':
        return find_reference()
    if name == 'redis88' and not any(map(shutil.which, ('micromamba', 'mamba', 'conda'))):
        print('skipped: Redis 8.8 comes from conda-forge, and no micromamba, mamba or conda is in PATH')
        return None
    got = subprocess.run(['sh', os.path.join(ROOT, 'tools', 'peers.sh'), name], capture_output=True, text=True)
    if got.returncode:
        raise ServerFailed('cannot get %s: %s' % (name, got.stderr.strip()))
    return got.stdout.strip().split('\n')[-1]


class Server:
    """One server process. args: further command line words; shards is passed on to weft only. host: where clients reach
    it. spread: weft gives new connections to all shards in turn."""

    founds_at_once = True   # by a directive that 0.5.0 lacks, so it is an obstacle to a downgrade

    def __init__(self, binary=WEFT, shards=None, args=(), port=None, config=None, start=True, timeout=60,
                 defaults=True, env=None, host='127.0.0.1', prefix=(), awaits_data=True, spread=False):
        self.binary = os.path.abspath(binary)
        self.version = version(self.binary)
        self.is_weft = 'weft' in self.version.lower()
        self.shards = shards if self.is_weft else None
        self.spread = spread and self.is_weft
        self.dir = tempfile.mkdtemp(prefix='weft-test-')
        _folders.add(self.dir)
        self.log_path = os.path.join(self.dir, 'server.log')
        self.port = port
        self.args = [str(a) for a in args]
        self.config = config
        self.defaults = defaults
        self.timeout = timeout
        self.env = env
        self.host = host
        self.prefix = list(prefix)      # words before the command
        self.awaits_data = awaits_data  # False: it has started when it answers, be it with LOADING
        self.process = None
        if start:
            self.start()

    def command(self):
        words = [*self.prefix, self.binary]
        if self.config:
            words.append(self.config)
        if self.defaults:
            words += ['--port', str(self.port), '--dir', self.dir, '--enable-debug-command', 'yes']
            words += [] if self.is_weft else ['--save', '']
        if self.shards is not None:
            words += ['--shards', str(self.shards)]
        if self.spread:
            words += ['--gather-clients', 'no']
        if self.founds_at_once and '--cluster-node-id' in self.args and has_founding_wait(self.binary):
            words += ['--cluster-founding-wait-ms', '0']
        return words + self.args

    def launch(self):
        """Starts the process, and does not wait for it."""
        self.port = free_port() if self.port is None else self.port
        env = dict(os.environ, ASAN_OPTIONS='allocator_may_return_null=1:' + os.environ.get('ASAN_OPTIONS', ''))
        env.update(self.env or {})
        with open(self.log_path, 'ab') as log:
            self.process = jitter.Process(self.command(), stdin=subprocess.DEVNULL, stdout=log,
                                          stderr=subprocess.STDOUT, cwd=self.dir, env=env)
        _running.add(self.process)

    def start(self):
        for attempt in range(5):
            if attempt:
                self.port = free_port()
            earlier_bytes = len(self.log())
            self.launch()
            if self._wait_ready(earlier_bytes):
                return self
        raise ServerFailed('no port to be had:\n' + self.log_tail())

    def _wait_ready(self, earlier_bytes):
        """True when it serves; False if the port was taken meanwhile. The log's first bytes are of earlier runs."""
        deadline = time.monotonic() + self.timeout
        while time.monotonic() < deadline:
            has_ended = self.process.poll() is not None
            log = self.log()[earlier_bytes:]
            if has_ended:
                _running.discard(self.process)
                if b'already in use' in log:
                    return False
                raise ServerFailed('%s ended with status %s while starting:\n%s' %
                                   (' '.join(self.command()), self.process.returncode, self.log_tail()))
            if b'eady to accept connections' in log or (not self.awaits_data and b'Joining the cluster;' in log):
                try:
                    with self.conn() as c:
                        reply = c.call('PING')
                        if reply[0] in '+-' and not (self.awaits_data and reply[1].startswith(b'LOADING')):
                            return True
                except (OSError, resp.ConnectionClosed):
                    pass
            time.sleep(0.01)
        self.kill()
        raise ServerFailed('%s was not ready after %d s:\n%s' % (self.binary, self.timeout, self.log_tail()))

    # -- while it runs

    @property
    def pid(self):
        return self.process.pid

    @property
    def address(self):
        return '%s:%d' % (self.host, self.port)

    def alive(self):
        return self.process is not None and self.process.poll() is None

    def how_it_ended(self):
        """'status 1', 'signal 11'."""
        status = self.process.poll() if self.process is not None else None
        return 'signal %d' % -status if status is not None and status < 0 else 'status %s' % status

    def conn(self, **kw):
        return resp.Conn(self.port, **{'host': self.host, **kw})

    def log(self):
        try:
            with open(self.log_path, 'rb') as f:
                return f.read()
        except FileNotFoundError:
            return b''

    def log_tail(self, lines=40):
        return '\n'.join(self.log().decode('utf-8', 'replace').split('\n')[-lines:])

    def info(self, section='everything'):
        """INFO's fields as a dict of strings."""
        with self.conn() as c:
            text = c('INFO', section).decode()
        return dict(line.split(':', 1) for line in text.split('\r\n') if ':' in line)

    def cpu_s(self):
        """User plus system CPU seconds used so far."""
        return ticks_of(self.pid) / os.sysconf('SC_CLK_TCK')

    def is_sanitized(self):
        with open('/proc/%d/maps' % self.pid) as maps:
            return 'san.so' in maps.read()

    def threads(self):
        """Their names by their IDs, without those that end meanwhile."""
        names = {}
        for thread in os.listdir('/proc/%d/task' % self.pid):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError), \
                    open('/proc/%d/task/%s/comm' % (self.pid, thread)) as f:
                names[int(thread)] = f.read().strip()
        return names

    def is_idle(self):
        """Whether all its threads sleep."""
        states = set()
        for thread in os.listdir('/proc/%d/task' % self.pid):
            try:
                with open('/proc/%d/task/%s/stat' % (self.pid, thread), 'rb', buffering=0) as f:
                    states.add(f.read(100).rsplit(b')', 1)[1][1:2])
            except (FileNotFoundError, ProcessLookupError):
                pass
        return not states & {b'R', b'D'}

    def settle(self, cpu_s=PATIENCE_S):
        """Waits until it has handled what was sent to it: until it is idle, or has worked for cpu_s more seconds.
        Use this instead of a sleep, which a busy machine outlasts."""
        until_cpu_s, deadline, quiet = self.cpu_s() + cpu_s, time.monotonic() + PATIENCE_S, 0
        while quiet < 3 and self.cpu_s() < until_cpu_s:     # three looks: one may miss work that passes between threads
            if time.monotonic() > deadline:
                raise ServerFailed('%s is still busy after %d s' % (self.binary, PATIENCE_S))
            time.sleep(0.001)
            with self.process.unpaused:
                quiet = quiet + 1 if self.is_idle() else 0

    @contextlib.contextmanager
    def suspended(self):
        """Stops the process during the block: it finds all that was sent meanwhile at once."""
        process = self.process
        process.send_signal(signal.SIGSTOP)
        try:
            os.waitid(os.P_PID, self.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
            yield
        finally:
            process.send_signal(signal.SIGCONT)

    def copy_data(self, folder, without=()):
        """Copies weft-data into `folder` as it is at one moment: a running server renames and removes files."""
        with self.suspended():
            shutil.copytree(os.path.join(self.dir, 'weft-data'), os.path.join(folder, 'weft-data'),
                            ignore=shutil.ignore_patterns(*without))

    # -- the end

    def stop(self, how=signal.SIGTERM, timeout=PATIENCE_S, keeps_dir=False):
        """Ends it politely; raises ServerFailed unless it exits with status 0 and without a sanitizer's report."""
        if self.process is None:
            return
        process, self.process = self.process, None
        died = process.poll()
        problem = None
        if died is not None:
            problem = 'died with status %d before it was asked to stop' % died
        else:
            process.send_signal(how)
            try:
                process.wait(timeout)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
                problem = 'did not stop within %d s of signal %d' % (timeout, how)
            else:
                if process.returncode != 0:
                    problem = 'exit status %d after signal %d' % (process.returncode, how)
        _running.discard(process)
        log = self.log()
        if REPORTS.search(log):
            problem = (problem or 'stopped') + ', with a defect report in its log'
        tail = self.log_tail(80)
        if problem:
            raise ServerFailed('%s (port %s) %s:\n%s' % (self.binary, self.port, problem, tail))
        if not keeps_dir:
            shutil.rmtree(self.dir, ignore_errors=True)

    def restart(self, without_data=False):
        """Stops it and starts it again where it was."""
        kept, self.process = self.process, None
        kept.send_signal(signal.SIGTERM)
        if kept.wait(PATIENCE_S) != 0:
            raise ServerFailed('%s ended with status %d:\n%s' % (self.binary, kept.returncode, self.log_tail()))
        _running.discard(kept)
        if without_data:
            shutil.rmtree(os.path.join(self.dir, 'weft-data'))
        return self.start()

    def kill(self):
        """Ends it at once, checks nothing."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            _running.discard(self.process)
            self.process = None

    def __enter__(self):
        return self

    def __exit__(self, kind, value, trace):
        if kind is None:
            self.stop()
            return
        # The test failed already: say whether the server was still alive, do not hide the first error.
        if not self.alive():
            sys.stderr.write('server on port %s is dead; its log ends:\n%s\n' % (self.port, self.log_tail()))
        self.kill()
