"""For tests of the bound on memory. WEFT_HEADROOM_MB sets the default maxmemory, and prints the peaks."""
import contextlib
import os
import pathlib
import signal
import subprocess

from harness import Skip, true, wait_until

LIMIT_MB = int(os.environ.get('WEFT_HEADROOM_MB', '48'))


def check_peak(server, what, backlog_mb=0, limit_mb=LIMIT_MB):
    with open('/proc/%d/status' % server.pid) as f:
        peak_mb = next(int(line.split()[1]) for line in f if line.startswith('VmHWM')) / 1024
    bound_mb = 1.25 * limit_mb + 32 + backlog_mb
    text = '%s: a peak of %.0f MB, with %.0f allowed' % (what, peak_mb, bound_mb)
    if 'WEFT_HEADROOM_MB' in os.environ:
        print(text)
    true(peak_mb <= bound_mb or server.is_sanitized(), text)


class MemoryGroup:
    """A cgroup of either version below this process's own. A server runs in it if it has this `prefix`."""

    def __init__(self, limit_mb):
        lines = pathlib.Path('/proc/self/cgroup').read_text().splitlines()
        own = dict(line.split(':', 2)[1:] for line in lines)
        self.is_old = 'memory' in own
        parent = '/sys/fs/cgroup' + ('/memory' + own['memory'] if self.is_old else own.get('', ''))
        self.path = pathlib.Path(parent, 'weft-test-%d' % os.getpid())
        self.prefix = ['sh', '-ec', 'echo $$ > "$0"; exec "$@"', str(self.path / 'cgroup.procs')]
        try:
            self.path.mkdir()
            with open(self.path / ('memory.limit_in_bytes' if self.is_old else 'memory.max'), 'r+') as f:
                f.write(str(limit_mb << 20))
            subprocess.run([*self.prefix, 'true'], check=True, capture_output=True)
        except (OSError, subprocess.CalledProcessError):
            with contextlib.suppress(OSError):
                self.path.rmdir()
            raise Skip('no memory cgroup may be made here') from None

    def kills(self):
        words = (self.path / ('memory.oom_control' if self.is_old else 'memory.events')).read_text().split()
        return int(words[words.index('oom_kill') + 1])

    def __enter__(self):
        return self

    def __exit__(self, *exception):
        def is_removed():
            with contextlib.suppress(OSError):
                for pid in (self.path / 'cgroup.procs').read_text().split():
                    os.kill(int(pid), signal.SIGKILL)
                self.path.rmdir()
            return not self.path.exists()
        wait_until(is_removed, 60, 'the cgroup is empty')


@contextlib.contextmanager
def starved(server, name):
    """That thread shares a CPU with a busy process, at the lowest priority."""
    thread, = (int(task.name) for task in pathlib.Path('/proc/%d/task' % server.pid).iterdir()
               if (task / 'comm').read_text() == name + '\n')
    os.setpriority(os.PRIO_PROCESS, thread, 19)
    with subprocess.Popen(['sh', '-c', 'while :; do :; done']) as rival:
        try:
            for task in thread, rival.pid:
                os.sched_setaffinity(task, [min(os.sched_getaffinity(0))])
            yield
        finally:
            rival.kill()


def save(server):
    with server.conn(timeout=300) as c:
        wait_until(lambda: c.call('SAVE')[0] == '+', 300, 'it saves')
    return os.path.join(server.dir, 'weft-data', 'weft.rdb')
