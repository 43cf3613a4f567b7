"""Downloads from any release of Debian, with a private apt state. It uses the mirror and the proxies that this machine
already has, installs nothing and needs no root."""
import contextlib
import fcntl
import glob
import os
import re
import shutil
import subprocess
import tarfile
import tempfile


class Unavailable(Exception):
    """The text says what could not be downloaded, and why."""


def cached(name, fill):
    """The directory `name` in the cache of tools/peers.sh. If it is missing, fill(directory) makes its contents."""
    base = os.environ.get('WEFT_PEERS') or os.path.join(os.path.expanduser('~'), '.cache', 'weft-peers')
    path = os.path.join(base, name)
    os.makedirs(base, exist_ok=True)
    with open(path + '.lock', 'w') as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)        # several suites may ask at once
        if not os.path.isdir(path):
            if os.environ.get('WEFT_OFFLINE'):
                raise Unavailable('%s is not in the cache, and WEFT_OFFLINE forbids downloading it' % name)
            part = path + '.part'
            shutil.rmtree(part, ignore_errors=True)
            os.makedirs(part)
            fill(part)
            os.rename(part, path)
    return path


def _mirror():
    for path in ['/etc/apt/sources.list'] + sorted(glob.glob('/etc/apt/sources.list.d/*')):
        with contextlib.suppress(OSError), open(path, encoding='utf-8', errors='replace') as f:
            for match in re.finditer(r'^(?:URIs:|deb(?:\s+\[[^\]]*\])?)\s+(\S+)', f.read(), re.M):
                if match.group(1).rstrip('/').endswith('/debian'):
                    return match.group(1).rstrip('/')
    raise Unavailable('no Debian mirror among the apt sources')


def _run(words, **options):
    try:
        return subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=900,
                              **options)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Unavailable(str(error)) from error


@contextlib.contextmanager
def _apt(kind, release):
    """Yields a directory and a function that runs apt-get in it. `kind` is deb or deb-src."""
    with tempfile.TemporaryDirectory(prefix='weft-apt-') as work:
        def write(name, text):
            with open(os.path.join(work, name), 'w') as f:
                f.write(text)

        def apt_get(*words):
            return _run(['apt-get', *words], cwd=work,
                        env=dict(os.environ, APT_CONFIG=os.path.join(work, 'apt.conf'), LC_ALL='C'))

        for name in ('etc/apt/apt.conf.d', 'etc/apt/preferences.d', 'etc/apt/sources.list.d', 'etc/apt/trusted.gpg.d',
                     'var/lib/apt/lists/partial', 'var/cache/apt/archives/partial', 'var/lib/dpkg'):
            os.makedirs(os.path.join(work, name))
        write('var/lib/dpkg/status', '')
        write('etc/apt/apt.conf.d/00acquire',
              ''.join(re.findall(r'^Acquire::.*\n', _run(['apt-config', 'dump']).stdout, re.M)))
        write('apt.conf', 'Dir "%s/";\nDir::State::status "%s/var/lib/dpkg/status";\nAPT::Sandbox::User "root";\n'
              'Acquire::Languages "none";\n' % (work, work))
        # An old system's keyring may lack the keys of a new release.
        for option in ('signed-by=/usr/share/keyrings/debian-archive-keyring.gpg', 'trusted=yes'):
            write('etc/apt/sources.list', '%s [%s] %s %s main\n' % (kind, option, _mirror(), release))
            done = apt_get('-qq', 'update')
            if done.returncode == 0 and not re.search(r'^[WE]:', done.stdout, re.M):
                break
        yield work, apt_get


def unpack_source(release, package, version, into, kept=('',)):
    """Unpacks the upstream tarball of a source package whose version starts with `version`: the paths that start with
    one of `kept`."""
    with _apt('deb-src', release) as (work, apt_get):
        done = apt_get('-qq', '--download-only', '--tar-only', 'source', package)
        tarballs = glob.glob(os.path.join(work, '%s_%s*.orig.tar.*z' % (package, version)))
        if not tarballs:
            raise Unavailable('%s has no source of %s %s: %s' % (release, package, version, done.stdout[-200:]))
        with tarfile.open(tarballs[0]) as tar:
            for member in tar:
                member.name = member.name.partition('/')[2]
                if member.name and member.name.startswith(kept) and (member.isfile() or member.isdir()):
                    tar.extract(member, into)


def unpack_packages(release, packages, into):
    """Unpacks binary packages, without their dependencies. A name may have wildcards."""
    with _apt('deb', release) as (work, apt_get):
        done = apt_get('-qq', 'download', *packages)
        if done.returncode:
            raise Unavailable('cannot download from %s: %s' % (release, done.stdout[-200:]))
        for path in glob.glob(os.path.join(work, '*.deb')):
            subprocess.run(['dpkg-deb', '-x', path, into], check=True)
