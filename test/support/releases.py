#!/usr/bin/python3
"""Servers of earlier releases. Each is built once from the git history, and kept in the cache of tools/peers.sh.

    test/support/releases.py [VERSION]      builds that release, by default the last one, and prints its server's path

Tests run only the last release. The older ones are for the recorders in test/released."""
import argparse
import functools
import os
import shutil
import subprocess
import sys
import tempfile

from harness import Skip, equal
from server import PATIENCE_S, ROOT

sys.path.insert(0, os.path.join(ROOT, 'test'))
from debian_archive import Unavailable, cached  # noqa: E402

COMMITS = {'0.1.0': '606ba13', '0.2.0': 'c9392e03', '0.3.0': 'b4670a52', '0.4.0': '529e805f', '0.5.0': 'b3d9652c'}
LAST = list(COMMITS)[-1]
NEEDS_EPOLL = COMMITS['0.1.0'], COMMITS['0.2.0']    # they crash with liburing 2.6
# Compiling takes longer than the tests do, and the warnings are of no interest.
FLAGS = '-O0 -g0 -w -pipe'


def _build(commit, into):
    if subprocess.run(['git', 'cat-file', '-e', commit], cwd=ROOT, stderr=subprocess.DEVNULL).returncode:
        raise Skip('this clone lacks the commit ' + commit)
    with tempfile.TemporaryDirectory(prefix='weft-release-') as source:
        files = subprocess.run(['git', 'archive', commit], cwd=ROOT, check=True, stdout=subprocess.PIPE).stdout
        subprocess.run(['tar', '-x', '-C', source], input=files, check=True)
        # With `-o deps` it installs nothing: the packages that this tree needs are enough.
        subprocess.run(['make', '-s', '-j%d' % len(os.sched_getaffinity(0)), '-o', 'deps', '-C', source,
                        'build/weft-server', 'MODE=release', 'REVISION=' + commit, 'EXTRA_CFLAGS=' + FLAGS],
                       check=True, stdout=sys.stderr, env=dict(os.environ, MAKEFLAGS=''))
        shutil.copy(os.path.join(source, 'build', 'weft-server'), into)


def _wrap_for_epoll(server, into):
    script = os.path.join(into, 'weft-server')
    with open(script, 'w') as f:
        f.write('#!/bin/sh\nWEFT_IO=epoll exec "%s" "$@"\n' % server)
    os.chmod(script, 0o755)


@functools.cache
def server_of_commit(commit):
    """The path of that commit's weft-server. If several processes ask at once, one builds it and the others wait."""
    server = os.path.join(cached('weft-' + commit, functools.partial(_build, commit)), 'weft-server')
    if commit not in NEEDS_EPOLL:
        return server
    return os.path.join(cached('weft-%s-epoll' % commit, functools.partial(_wrap_for_epoll, server)), 'weft-server')


def released_server(version):
    return server_of_commit(COMMITS[version])


def end(s):
    """Stops a server with SIGTERM, and keeps its directory."""
    s.process.terminate()
    equal(s.process.wait(PATIENCE_S), 0, s.log_tail())
    s.kill()


def begin(s, binary):
    s.binary = os.path.abspath(binary)
    os.replace(s.log_path, s.log_path + '.before')
    s.start()


def replace(s, binary):
    end(s)
    begin(s, binary)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('version', nargs='?', choices=COMMITS, default=LAST, metavar='VERSION')
    try:
        print(released_server(parser.parse_args().version))
    except Skip as reason:      # the tests that need it will report their skips
        print('not built: %s' % reason, file=sys.stderr)
    except Unavailable as error:
        sys.exit(str(error))


if __name__ == '__main__':
    main()
