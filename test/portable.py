#!/usr/bin/python3
"""Builds and runs the last commit in fresh roots of Debian 12, 13 and testing. `make portable`. Needs root.

In each root, the README's `make run` installs its packages, builds without a warning, and answers the README's session.
It must serve on io_uring, unless the kernel refuses that. The compiler is this machine's. Testing also builds with its
own GCC 16 and clang 22, and these link Lua's shared library, as on systems that have no static one.
"""
import argparse
import contextlib
import ctypes
import glob
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile

from fresh_debian import ROOT, run, true
from newcomer import ENTER, Machine, first_session

RELEASES = {'12': 'bookworm', '13': 'trixie', 'testing': 'testing'}
OTHER_COMPILERS = 'gcc-16', 'clang-22'
AUTHORITIES = '/usr/local/share/ca-certificates'
SYS_IO_URING_SETUP = 425
SERVE = r'''%s --io %s --http-port 8379 --save '' >/server.log 2>&1 &
    trap 'cat /server.log' ERR
    soon 'redis-cli PING'; redis-cli INFO server | grep multiplexing_api; console >/dev/null
    redis-benchmark -q -n 5000 -P 16 -d 20000 -t set,get >/dev/null
    redis-cli EVAL 'return #(ARGV[1]:rep(50) .. redis.call("GET", KEYS[1]))' 1 key:__rand_int__ ab
    redis-cli SHUTDOWN; wait $!'''


def kernel_allows_io_uring():
    ring = ctypes.CDLL(None).syscall(SYS_IO_URING_SETUP, 1, ctypes.create_string_buffer(120))
    if ring >= 0:
        os.close(ring)
    return ring >= 0


def prepare(root, release):
    """A new root, or the one that an earlier run kept, with the last commit and its history."""
    machine = Machine(root)
    if not os.path.exists(root):
        machine.create(release)
    git = 'git', '-C', root + '/root/weft'
    shallow = ['--unshallow'] if os.path.exists(root + '/root/weft/.git/shallow') else []
    run(*git, 'fetch', '--quiet', *shallow, 'file://' + ROOT, 'HEAD')
    run(*git, 'reset', '--quiet', '--hard', 'FETCH_HEAD')
    shutil.rmtree(root + '/root/weft/weft-data', ignore_errors=True)    # an earlier run's session has saved its keys
    # A mirror or proxy may have a certificate of this machine's own authorities.
    os.makedirs(root + AUTHORITIES, exist_ok=True)
    for path in glob.glob(AUTHORITIES + '/*.crt'):
        shutil.copy(path, root + AUTHORITIES)
    return machine


def check_server(machine, server, compiler, backend):
    said = machine.sh('starting', SERVE % (server, backend.removeprefix('io_')))
    true(said.split() == ['multiplexing_api:' + backend, '20100'], said)
    versions = machine.sh('starting', '%s --version | head -1; echo liburing $(pkg-config --modversion liburing); '
                          'ldd %s | grep -oE "lib(llhttp|http_parser|lua)\\S* " | uniq' % (compiler, server))
    print('    serves on %s: %s' % (backend, ', '.join(line.strip() for line in versions.split('\n'))), flush=True)


def check_builds(machine, name):
    backend = 'io_uring' if kernel_allows_io_uring() else 'epoll'
    if backend == 'epoll':
        print('    skipped io_uring: this kernel refuses it')
    said = machine.sh('building', 'make run ARGS=--version')
    true(not re.search(r'\.[ch]:\d+:\d+: warning:', said), re.sub(r'(?m)^  CC .*\n', '', said))
    first_session(machine)
    check_server(machine, 'build/weft-server', 'cc', backend)
    if name == 'testing':
        machine.sh('installing', 'apt-get install -y --no-install-recommends ' + ' '.join(OTHER_COMPILERS))
        for compiler in OTHER_COMPILERS:
            machine.sh('building', f'''lua=$(cc -print-file-name=liblua5.1.a); mv $lua $lua.hidden
                trap 'mv $lua.hidden $lua' EXIT
                make -s -j$(nproc) CC={compiler} OUT=build/{compiler} server''')
            check_server(machine, f'build/{compiler}/weft-server', compiler, backend)


@contextlib.contextmanager
def own_network():
    """Yields a command prefix for a network with ports of its own, from which the package mirrors can be reached."""
    with contextlib.ExitStack() as stack:
        # Both programs end when their standard input is closed.
        def start(*words):
            return stack.enter_context(subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                                        stderr=subprocess.DEVNULL))
        holder = start('unshare', '--net', 'sh', '-c', 'echo; read -r _')
        true(holder.stdout.read(1), 'a network namespace')
        slirp = start('sh', '-c', 'exec slirp4netns --configure --mtu 65520 --disable-host-loopback --ready-fd 3 '
                      '--exit-fd 0 %d tap0 3>&1 >/dev/null' % holder.pid)
        true(slirp.stdout.read(1), 'slirp4netns starts')
        yield ['nsenter', '--target', str(holder.pid), '--net']


def run_tests(machine, suites):
    """`make test`, with its output as it comes."""
    env = dict(machine.env, LANG='C.UTF-8', SSL_CERT_FILE='/etc/ssl/certs/ca-certificates.crt')
    if shutil.which('npm'):
        env['npm_config_registry'] = run('npm', 'config', 'get', 'registry')
    if shutil.which('micromamba'):    # for the peers that Debian does not have
        shutil.copy(shutil.which('micromamba'), machine.root + '/usr/local/bin')
    with open('/etc/resolv.conf') as f:
        resolver = f.read()
    if 'nameserver 127.' in resolver:
        machine.write('/etc/resolv.conf', 'nameserver 10.0.2.3\n')    # slirp4netns forwards that
    try:
        with own_network() as prefix:
            unshare = 'unshare --mount --pid --uts --ipc --kill-child'.split()
            script = 'make test TEST_ARGS=%s; exit' % shlex.quote(suites)    # the shell stays, to reap orphans
            return subprocess.run([*prefix, *unshare, 'sh', '-ec', ENTER, machine.root, script],
                                  stdin=subprocess.DEVNULL, env=env).returncode
    finally:
        machine.write('/etc/resolv.conf', resolver)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('releases', nargs='*', metavar='12|13|testing', help='all by default')
    parser.add_argument('--test', nargs='?', const='', metavar='SUITES', help='also run `make test`, or these suites')
    parser.add_argument('--keep', metavar='DIRECTORY', help='keep the roots there, and use those that are there')
    options = parser.parse_args()
    if not set(options.releases) <= set(RELEASES):
        parser.error('the releases are ' + ', '.join(RELEASES))
    if os.geteuid() != 0:
        parser.error('this needs root')
    status = 0
    for name in options.releases or RELEASES:
        print('Debian ' + name, flush=True)
        with tempfile.TemporaryDirectory(prefix='weft-portable-') as temporary:
            directory = os.path.abspath(options.keep or temporary)
            os.makedirs(directory, exist_ok=True)
            machine = prepare(os.path.join(directory, RELEASES[name]), RELEASES[name])
            check_builds(machine, name)
            if options.test is not None:
                status |= run_tests(machine, options.test)
    return status


if __name__ == '__main__':
    sys.exit(main())
