"""Servers of earlier releases, for tests of upgrades. Each is built once from the git history, and kept in the cache of
tools/peers.sh."""
import functools
import os
import shutil
import subprocess
import sys
import tempfile

from harness import Skip, equal
from server import PATIENCE_S, ROOT

sys.path.insert(0, os.path.join(ROOT, 'test'))
from debian_archive import cached  # noqa: E402

COMMITS = {'0.1.0': '606ba13', '0.2.0': 'c9392e03'}
# Their warnings are of no interest, and they compile faster without full optimization.
FLAGS = '-O1 -g0 -w'


def _build(commit, into):
    if subprocess.run(['git', 'cat-file', '-e', commit], cwd=ROOT, stderr=subprocess.DEVNULL).returncode:
        raise Skip('this clone lacks the commit ' + commit)
    with tempfile.TemporaryDirectory(prefix='weft-release-') as source:
        files = subprocess.run(['git', 'archive', commit], cwd=ROOT, check=True, stdout=subprocess.PIPE).stdout
        subprocess.run(['tar', '-x', '-C', source], input=files, check=True)
        subprocess.run(['make', '-s', '-j2', '-C', source, 'build/weft-server', 'EXTRA_CFLAGS=' + FLAGS], check=True,
                       env=dict(os.environ, MAKEFLAGS=''))
        shutil.copy(os.path.join(source, 'build', 'weft-server'), into)


@functools.cache
def server_of_commit(commit):
    """The path of that commit's weft-server. It runs on epoll, because releases up to 0.2.0 crash with liburing 2.6."""
    directory = cached('weft-' + commit, functools.partial(_build, commit))
    script = os.path.join(ROOT, 'build', 'weft-server-' + commit)
    os.makedirs(os.path.dirname(script), exist_ok=True)
    with open(script, 'w') as f:
        f.write('#!/bin/sh\nWEFT_IO=epoll exec "%s/weft-server" "$@"\n' % directory)
    os.chmod(script, 0o755)
    return script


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
