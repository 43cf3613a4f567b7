"""Installs a directory of Node.js programs, with the packages of its lock file."""
import fcntl
import filecmp
import os
import shutil
import subprocess
import sys

NODE_MAJOR = 26


def require_node():
    """Ends the program with one line if Node.js or npm is missing, or Node.js is too old."""
    if missing := [name for name in ('node', 'npm') if not shutil.which(name)]:
        problem = '%s is not on the PATH' % missing[0]
    else:
        version = subprocess.check_output(['node', '--version'], text=True).strip()
        if int(version.lstrip('v').partition('.')[0]) >= NODE_MAJOR:
            return
        problem = 'node is ' + version
    sys.exit("This needs Node.js %d or later, but %s. Debian's package is too old: see https://nodejs.org/en/download"
             % (NODE_MAJOR, problem))


def install(source, into):
    """Another suite may do the same meanwhile, or already run what is there."""
    require_node()
    os.makedirs(into, exist_ok=True)
    with open(into + '.lock', 'w') as mutex:
        fcntl.flock(mutex, fcntl.LOCK_EX)
        update(source, into)


def update(source, into):
    lock = os.path.join(source, 'package-lock.json')
    done = os.path.join(into, 'installed-lock.json')
    if not (os.path.isdir(os.path.join(into, 'node_modules')) and os.path.exists(done)
            and filecmp.cmp(lock, done, False)):
        for name in ('package.json', 'package-lock.json'):
            shutil.copy(os.path.join(source, name), into)
        subprocess.run(['npm', 'ci', '--no-audit', '--no-fund', '--ignore-scripts'], cwd=into, check=True, timeout=300,
                       stdout=subprocess.DEVNULL)
        shutil.copy(lock, done)
    for name in os.listdir(source):
        ours, theirs = os.path.join(source, name), os.path.join(into, name)
        if name.endswith('.js') and not (os.path.exists(theirs) and filecmp.cmp(ours, theirs, False)):
            shutil.copy(ours, theirs)
