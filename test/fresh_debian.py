"""A Debian with nothing but apt and systemd, for the tests that must begin on an empty machine. Needs root.

It is made once by mmdebstrap, from this machine's mirror, and kept as build/debian-root.tar (WEFT_DEBIAN_ROOT names
another place). Another release than this machine's has no systemd, and its name is part of the file's.
"""
import glob
import os
import platform
import re
import shlex
import subprocess
import sys

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path.insert(0, os.path.join(ROOT, 'test', 'support'))
from harness import true, wait_until  # noqa: E402

ENGINE = os.path.join(ROOT, 'tools', 'engine.sh')


def run(*words, status=0, timeout=900, **how):
    """What a program says, on either stream. With status=None it may fail."""
    got = subprocess.run(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                         cwd=ROOT, timeout=timeout, **how)
    true(status in (None, got.returncode), '%s: status %d\n%s' % (words[-1], got.returncode, got.stdout[-3000:]))
    return got.stdout.strip()


def apt_settings():
    """The lines of this machine's apt configuration that it takes to reach the mirror."""
    return re.findall(r'^Acquire::(?:https?::|Check-).*', run('apt-config', 'dump'), re.M)


def unpack(root, release=None):
    """Makes the folder `root`, with the system in it."""
    path = os.environ.get('WEFT_DEBIAN_ROOT') or os.path.join(ROOT, 'build', 'debian-root.tar')
    if release:
        path = '%s-%s.tar' % (os.path.splitext(path)[0], release)
    if not os.path.exists(path):
        os.makedirs(os.path.dirname(path), exist_ok=True)
        own = platform.freedesktop_os_release()['VERSION_CODENAME']
        run('apt-get', 'update', status=None)
        mirror = run('apt-get', 'indextargets', '--format', '$(REPO_URI)', 'Origin: Debian', 'Codename: ' + own)
        run('mmdebstrap', '--variant=apt', '--include=' + ('mount' if release else 'systemd-sysv,dbus'), '--format=tar',
            *('--aptopt=' + line for line in apt_settings()), release or own, path + '.new', mirror.split()[0])
        os.rename(path + '.new', path)
    os.mkdir(root)
    run('tar', '-C', root, '-xf', path)


def lend_compiler(root):
    """Copies this machine's GCC to the same path in `root`, where `cc` and `gcc` run it with the root's libraries."""
    target = run('cc', '-dumpmachine')
    installed = re.search(r'^install: (.*)', run('cc', '-print-search-dirs', env=dict(os.environ, LC_ALL='C')), re.M)
    prefix = os.path.realpath(installed[1] + '../../../..')    # from lib/gcc/TARGET/VERSION/
    driver = '%s/bin/%s-gcc' % (prefix, target)
    true(prefix != '/usr' and os.path.exists(driver),
         'A fresh root needs a GCC that is installed outside /usr: docs/start/install.md#gcc-16')
    parts = 'bin/%s-*' % target, target, 'lib/gcc', 'libexec/gcc', 'lib/*.so*', 'lib64/*.so*'
    run('env', '--chdir=/', 'cp', '--archive', '--parents', '--target-directory', os.path.abspath(root),
        *(path for part in parts for path in glob.glob(os.path.join(prefix, part))))
    for name in 'cc', 'gcc':
        with open('%s/usr/local/bin/%s' % (root, name), 'w') as f:
            f.write('#!/bin/sh\nexec %s --sysroot=/ "$@"\n' % shlex.quote(driver))
        os.chmod(f.name, 0o755)
    # For the sanitizers' libraries. The file's name puts them after Debian's.
    with open(root + '/etc/ld.so.conf.d/zz-gcc.conf', 'w') as f:
        f.write('{0}/lib\n{0}/lib64\n'.format(prefix))
    run('chroot', root, '/sbin/ldconfig')


def boot(root, name):
    """Starts its systemd in a Podman container without a network. The caller removes the container."""
    # The sandbox of weft's unit is made of mounts, and its filter of system calls is to be the only one.
    run(ENGINE, 'run', '--detach', '--name', name, '--hostname', 'fresh', '--network', 'none', '--systemd', 'always',
        '--cap-add', 'SYS_ADMIN,SYS_PTRACE', '--security-opt', 'seccomp=unconfined',
        '--security-opt', 'apparmor=unconfined', '--security-opt', 'unmask=ALL', '--rootfs', root, '/sbin/init')
    wait_until(lambda: run(ENGINE, 'exec', name, 'systemctl', 'is-system-running', status=None)
               in ('running', 'degraded'), 60, 'it boots', 0.5)
