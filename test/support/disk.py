"""A disk whose power can be cut: only what was synced comes back, files and names (test/disk/).

    disk = Disk('fuse')                    or 'preload', where no file system can be mounted
    server: --dir disk.path, and disk.args, disk.env
    ... the server is killed ...
    disk.cut_power(luck=0)

With luck, a share from 0 to 1, some of what was not synced is there all the same: pages of files, and the names that a
folder had at last. That is what a real disk leaves.
"""
import atexit
import contextlib
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
from harness import Skip  # noqa: E402
from server import ROOT  # noqa: E402

PAGE = 4096
QUICK_S = 0.05      # for so long after a quick write of the WAL, shards write it themselves


def content(path):
    try:
        with open(path, 'rb') as f:
            return f.read()
    except FileNotFoundError:
        return b''


def survivors(kept, last, luck, rng):
    """Of the pages that were written since the last sync some are there. The file is as long as it was at one time."""
    size = len(last if rng.random() < luck else kept)
    pages = [(last if rng.random() < luck else kept)[at:at + PAGE].ljust(PAGE, b'\0') for at in range(0, size, PAGE)]
    return b''.join(pages)[:size]


def names_of(folder):
    """As test/disk/disk.c writes them."""
    return ''.join('%s %d %s\n' % ('d' if e.is_dir() else 'f', e.inode(), e.name) for e in os.scandir(folder))


def scratch_files(server):
    """The temporary files that it has open. They have no name."""
    folder, names = '/proc/%d/fd/' % server.pid, []
    for fd in os.listdir(folder):
        with contextlib.suppress(FileNotFoundError):
            names.append(os.readlink(folder + fd))
    return [name for name in names if '/scratch-' in name]


class Disk:
    def __init__(self, way):
        self.uses_fuse = way == 'fuse'
        program = 'build/disk/fuse' if self.uses_fuse else 'build/disk/preload.so'
        subprocess.run(['make', '-s', '-C', ROOT, program], check=True)
        self.program = os.path.join(ROOT, program)
        self.folder = tempfile.mkdtemp(prefix='weft-disk-')
        self.process, self.random = None, random.Random(1)
        atexit.register(self.close)
        for kind in ('now', 'data', 'names', 'held', 'seen'):
            os.mkdir(os.path.join(self.folder, kind))
        self.path = os.path.join(self.folder, 'seen' if self.uses_fuse else 'now')
        self.args = [] if self.uses_fuse else ['--io', 'epoll']
        self.env = {} if self.uses_fuse else {'WEFT_DISK': self.folder, 'LD_PRELOAD': self.program}
        self._mount()

    def _mount(self):
        if not self.uses_fuse:
            return
        # A session of its own: it ends after this process, not with it, and takes the mount away.
        self.process = subprocess.Popen([self.program, self.folder, self.path], stdout=subprocess.PIPE,
                                        stderr=subprocess.STDOUT, start_new_session=True)
        while not os.path.ismount(self.path):
            if self.process.poll() is not None:
                raise Skip('no file system can be mounted here: ' + self.process.stdout.read().decode().strip()[-200:])
            time.sleep(0.01)

    def _unmount(self):
        if self.process:
            self.process.terminate()
            self.process.wait(20)
            self.process = None

    def close(self):
        self._unmount()
        shutil.rmtree(self.folder, ignore_errors=True)

    def holds(self, text, synced):
        """Has a file these bytes: as far as it was synced, or as far as it was written?"""
        folder = os.path.join(self.folder, 'data' if synced else 'held')
        return any(text in content(os.path.join(folder, name)) for name in os.listdir(folder))

    @contextlib.contextmanager
    def stalled(self, first_file=None):
        """No write ends during the block. With `first_file`, that begins with the first write to this file."""
        stalled = os.path.join(self.folder, 'stalled')
        path = os.path.join(self.folder, 'stall-' + first_file) if first_file else stalled
        time.sleep(QUICK_S)
        os.mkdir(path)
        try:
            yield
        finally:
            try:
                os.rmdir(path)
            except FileNotFoundError:
                os.rmdir(stalled)

    @contextlib.contextmanager
    def suffering(self, fault):
        """'hanging-statvfs' or 'failing-syncs', with 'preload'."""
        path = os.path.join(self.folder, fault)
        os.mkdir(path)
        try:
            yield
        finally:
            os.rmdir(path)

    def cut_power(self, luck=0.0):
        """Whoever uses it has ended."""
        self._unmount()
        old = os.path.join(self.folder, 'old')
        os.mkdir(old)
        for kind in ('now', 'data', 'names', 'held'):
            os.rename(os.path.join(self.folder, kind), os.path.join(old, kind))
            if kind != 'now':
                os.mkdir(os.path.join(self.folder, kind))
        before = os.path.join(old, 'now')
        self._bring_back(old, os.stat(before).st_ino, before, os.path.join(self.folder, 'now'), luck)
        shutil.rmtree(old)
        self._mount()

    def _bring_back(self, old, was, before, folder, luck):
        """`folder` becomes what is left of the one that had this inode number, and was `before`."""
        os.mkdir(folder)
        is_last = self.random.random() < luck and os.path.isdir(before)
        names = names_of(before) if is_last else content(os.path.join(old, 'names', str(was))).decode()
        for line in names.splitlines():
            kind, child, name = line.split(' ', 2)
            to = os.path.join(folder, name)
            if kind == 'd':
                self._bring_back(old, int(child), os.path.join(before, name), to, luck)
                continue
            kept, last = (content(os.path.join(old, where, child)) for where in ('data', 'held'))
            left = survivors(kept, last, luck, self.random) if luck else kept
            with open(to, 'wb') as f:
                f.write(left)
            number = str(os.stat(to).st_ino)
            os.link(to, os.path.join(self.folder, 'held', number))
            with open(os.path.join(self.folder, 'data', number), 'wb') as f:
                f.write(left)
        with open(os.path.join(self.folder, 'names', str(os.stat(folder).st_ino)), 'w') as f:
            f.write(names_of(folder))
