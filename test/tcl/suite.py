"""Where Redis's Tcl suite and its client library hiredis come from. Nothing of them is in this repository; they are
taken, in this order, from

    WEFT_REDIS_SRC   a directory with Redis's source (tests/, redis.conf, deps/hiredis/)
    WEFT_REDIS_GIT   a git directory of Redis (WEFT_REDIS_REF names the commit, default HEAD); not for hiredis
    the cache        ${WEFT_PEERS:-~/.cache/weft-peers}/redis-source-8.0
    Debian           the upstream tarball of trixie's source package, fetched with a private apt state from the mirror
                     that this machine already uses (not with WEFT_OFFLINE=1)

The suite is copied into a private folder, where src/ gets start scripts for the server under test and Redis's own
tools.
"""
import os
import re
import shutil
import subprocess
import sys
import tarfile

sys.path.append(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import debian_archive  # noqa: E402

NEEDED = ('tests/', 'redis.conf')
KEPT = NEEDED + ('deps/hiredis/',)


def fetched():
    """(the folder of Debian's copy, None) or (None, why there is none)."""
    try:
        return debian_archive.cached(
            'redis-source-8.0', lambda into: debian_archive.unpack_source('trixie', 'redis', '8.0', into, KEPT)), None
    except debian_archive.Unavailable as error:
        return None, '%s; WEFT_REDIS_SRC or WEFT_REDIS_GIT can name another copy' % error


def hiredis():
    """The folder with hiredis's source."""
    source, why = os.environ.get('WEFT_REDIS_SRC'), None
    if not source:
        source, why = fetched()
    if why:
        raise RuntimeError('no hiredis: ' + why)
    return os.path.join(source, 'deps', 'hiredis')


def obtain(into):
    """Fills the folder with the suite. Returns (what it came from, None) or (None, why there is none)."""
    source = os.environ.get('WEFT_REDIS_SRC')
    if source:
        for name in NEEDED:
            path = os.path.join(source, name.rstrip('/'))
            (shutil.copytree if os.path.isdir(path) else shutil.copy)(path, os.path.join(into, name.rstrip('/')))
        return source, None
    git = os.environ.get('WEFT_REDIS_GIT')
    if git:
        ref = os.environ.get('WEFT_REDIS_REF', 'HEAD')
        archive = subprocess.Popen(['git', '--git-dir', git, 'archive', ref, 'tests', 'redis.conf'],
                                   stdout=subprocess.PIPE)
        with tarfile.open(fileobj=archive.stdout, mode='r|') as tar:
            tar.extractall(into)
        if archive.wait() != 0:
            return None, 'git archive %s of WEFT_REDIS_GIT failed' % ref
        return 'git ' + ref, None
    cached, why = fetched()
    if why:
        return None, why
    for name in NEEDED:
        path = os.path.join(cached, name.rstrip('/'))
        (shutil.copytree if os.path.isdir(path) else shutil.copy)(path, os.path.join(into, name.rstrip('/')))
    return 'Debian trixie\'s redis source', None


def _script(path, text):
    with open(path, 'w') as f:
        f.write('#!/bin/sh\n' + text)
    os.chmod(path, 0o755)


def _make_certificates(into):
    """For the unit tls, which wants RSA keys."""
    os.makedirs(into, exist_ok=True)
    maker = os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'certificates.sh')
    subprocess.run([maker, into] + [name + ':30:2048' for name in ('server', 'client', 'redis')], check=True)
    subprocess.run(['openssl', 'genpkey', '-genparam', '-algorithm', 'DH', '-pkeyopt', 'group:ffdhe2048', '-out',
                    os.path.join(into, 'redis.dh')], check=True)


def prepare(into, server, tool_prefix, extra_args):
    """src/ with start scripts, and the hook for shim.tcl. extra_args: quoted words put after a config file."""
    os.makedirs(os.path.join(into, 'src'), exist_ok=True)
    os.makedirs(os.path.join(into, 'tests', 'tmp'), exist_ok=True)
    # Only starts with a configuration file get the extra words: the others test the command line itself.
    between_servers = ''        # weft has no TLS there yet, and refuses to start with it
    if 'weft' in os.path.basename(server):
        between_servers = "sed -i '/^tls-cluster /d; /^tls-replication /d' \"$1\"; "
    _script(os.path.join(into, 'src', 'redis-server'),
            'case "$1" in\n-*) exec "%s" "$@" ;;\n*) %sexec "%s" "$@" %s ;;\nesac\n'
            % (server, between_servers, server, extra_args))
    for tool in ('cli', 'benchmark'):
        path = tool_prefix + tool
        if not os.path.exists(path):
            path = shutil.which('redis-' + tool) or '/bin/false'
        _script(os.path.join(into, 'src', 'redis-' + tool), 'exec "%s" "$@"\n' % path)
    _make_certificates(os.path.join(into, 'tests', 'tls'))
    helper = os.path.join(into, 'tests', 'test_helper.tcl')
    with open(helper, encoding='latin-1') as f:
        text = f.read()
    text, hooks = re.subn(r'^if \{\$::client\} \{', 'if {$::client} { source $::env(WEFT_TCL_SHIM) }\n\\g<0>', text,
                          flags=re.M)
    if hooks != 1:
        raise RuntimeError('this version of the suite has another shape: no place for the shim')
    with open(helper, 'w', encoding='latin-1') as f:
        f.write(text)
