"""For tests of the bound on memory. WEFT_HEADROOM_MB sets the default maxmemory, and prints the peaks."""
import contextlib
import os
import pathlib
import subprocess

from harness import true, wait_until

LIMIT_MB = int(os.environ.get('WEFT_HEADROOM_MB', '48'))


def check_peak(server, what, backlog_mb=0, limit_mb=LIMIT_MB):
    with open('/proc/%d/status' % server.pid) as f:
        peak_mb = next(int(line.split()[1]) for line in f if line.startswith('VmHWM')) / 1024
    bound_mb = 1.25 * limit_mb + 32 + backlog_mb
    text = '%s: a peak of %.0f MB, with %.0f allowed' % (what, peak_mb, bound_mb)
    if 'WEFT_HEADROOM_MB' in os.environ:
        print(text)
    true(peak_mb <= bound_mb or server.is_sanitized(), text)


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
