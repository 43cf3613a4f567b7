"""A reader of the manual, who types its commands into bash in an empty directory.

The commands are run as written, except that the manual's ports, paths and host names become free ports, paths in that
directory and the loopback address. `weft-server` is the server under test, and `redis-cli` formats replies as in a
terminal and fails on an error reply.
"""
import contextlib
import os
import re
import select
import shutil
import signal
import subprocess
import tempfile

import manual
import resp
import server as servers
from harness import equal, true, wait_until

PORT = re.compile(r'(?<![\w.])(?:6379|6380|7000|8379)(?![\w.])')
PATH = re.compile(r'(?<=[ /])/(?=(?:tmp|srv|etc|backup)/)')
# A comment that shows the reply: a number, OK or a quoted string.
SHOWN_REPLY = re.compile(r' # (\d+|OK|"[^"]*")(?:;|$)')


def without_comment(command):
    return re.sub(r' {2,}# .*', '', command)


class Reader:
    def __init__(self, server):
        self.dir = tempfile.mkdtemp(prefix='weft-reader-')
        self.ports = {number: servers.free_port() for number in (6379, 6380, 7000, 8379)}
        self.names = {}     # further replacements, for host names and placeholders
        self.typed = set()  # the commands so far, as the manual has them
        self.processes = []
        self.shell = None
        self.env = {'PATH': self.dir + '/bin:' + os.environ['PATH'], 'HOME': self.dir, 'TMPDIR': self.dir,
                    'WEFT_PORT': str(self.ports[6379]), 'AWS_EC2_METADATA_DISABLED': 'true'}
        for name in 'bin', 'build', 'tmp':
            os.mkdir(self.path(name))
        for name in 'bin', 'build':
            os.symlink(os.path.abspath(server), self.path(name + '/weft-server'))
        cli = os.environ.get('WEFT_REDIS_CLI') or shutil.which('redis-cli')
        self.write('bin/redis-cli', '#!/bin/sh\nexec %s -e --no-raw -p %d "$@"\n' % (cli, self.ports[6379]), 0o755)

    def close(self):
        """Ends every terminal with Ctrl-C, so that `make cluster` stops its nodes, then kills what is left."""
        for process in self.processes:
            with contextlib.suppress(ProcessLookupError, subprocess.TimeoutExpired):
                os.killpg(process.pid, signal.SIGINT)
                process.wait(servers.PATIENCE_S)
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        shutil.rmtree(self.dir, ignore_errors=True)

    def path(self, name):
        return os.path.join(self.dir, name)

    def write(self, name, text, mode=0o644):
        os.makedirs(os.path.dirname(self.path(name)), exist_ok=True)
        with open(self.path(name), 'w') as f:
            f.write(text)
        os.chmod(self.path(name), mode)

    def read(self, name):
        with open(self.path(name), errors='replace') as f:
            return f.read()

    def clone(self):
        """Makes the directory look like a clone in which `make` has nothing left to install or build."""
        for name in set(os.listdir(manual.ROOT)) - {'weft-data', *os.listdir(self.dir)}:
            os.symlink(os.path.join(manual.ROOT, name), self.path(name))
        self.write('bin/make', '#!/bin/sh\nexec %s -o deps -o deps-run -o build/weft-server MAKE="$0" "$@"\n'
                   % shutil.which('make'), 0o755)

    def localize(self, text):
        self.typed.add(text)
        text = PATH.sub(self.dir + '/', PORT.sub(lambda x: str(self.ports[int(x[0])]), text))
        if self.names:
            text = re.sub('|'.join(map(re.escape, self.names)), lambda x: str(self.names[x[0]]), text)
        return text

    def spawn(self, words, **how):
        process = subprocess.Popen(['env', '--default-signal=INT', *words], cwd=self.dir, env=self.env, text=True,
                                   stdin=subprocess.PIPE, start_new_session=True, **how)
        self.processes.append(process)
        return process

    def run(self, command):
        """Types a command into the reader's shell, and returns its output. It must succeed, with the reply that its
        comment shows."""
        self.shell = self.shell or self.spawn(['bash', '-e', '-o', 'pipefail'], stdout=subprocess.PIPE)
        output = 'output-%d' % len(os.listdir(self.dir))  # a background job keeps its file
        print('{ %s\n} </dev/null >%s 2>&1; echo' % (self.localize(command), output), file=self.shell.stdin, flush=True)
        true(select.select([self.shell.stdout], [], [], servers.PATIENCE_S)[0], '`%s` does not end' % command)
        true(self.shell.stdout.readline(), '`%s` failed:\n%s' % (command, self.read(output)))
        said = self.read(output).strip()
        shown = SHOWN_REPLY.search(command)
        if shown:
            equal(said.removeprefix('(integer) '), shown[1], command)
        return said

    def session(self, commands, cli='redis-cli'):
        """Types the commands into one redis-cli, and returns the replies."""
        lines = [without_comment(self.localize(x)) + '\n' for x in commands]
        process = self.spawn(['bash', '-c', self.localize(cli)], stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        said = process.communicate(''.join(lines), timeout=servers.PATIENCE_S)[0]
        true(process.returncode == 0 and '(error)' not in said, '%s: %s' % (commands, said))
        return re.sub(r'^\(\d+\.\d+s\)\n', '', said, flags=re.M).strip()  # redis-cli prints how long a slow reply took

    def start(self, command, is_ready=None):
        """Types a command that keeps running into another terminal, and waits until is_ready(), by default until the
        server on port 6379 serves."""
        log = 'terminal-%d' % len(self.processes)
        with open(self.path(log), 'w') as f:
            process = self.spawn(['bash', '-c', self.localize(command)], stdout=f, stderr=f)
        process.output = lambda: self.read(log)

        def has_started():
            true(process.poll() is None, '`%s` has ended:\n%s' % (command, process.output()))
            return (is_ready or self.serves)()
        wait_until(has_started, 10, '`%s` starts' % command)
        return process

    def stop(self, process, port=6379):
        self.ask(port, 'SHUTDOWN')
        equal(process.wait(servers.PATIENCE_S), 0, process.output())

    def ask(self, port, *words):
        """The reply of the server on this port of the manual; None for an error, or if no server is there."""
        try:
            with resp.Conn(self.ports.get(port, port)) as c:
                return c(*words)
        except (OSError, resp.ConnectionClosed, resp.ReplyError):
            return None

    def serves(self, port=6379):
        return self.ask(port, 'DBSIZE') is not None

    def info(self, port=6379):
        return dict(re.findall(r'^(\w+):(.*)\r', (self.ask(port, 'INFO', 'everything') or b'').decode(), re.M))
