"""The images of a comparison, and a server in a container: bench/servers.py's Server, started through tools/engine.sh.

A Spec's `binary` is an Image here. All containers get the same limits, the host's network, the caller's user and a
folder of the host as /data. Nothing stays behind but the images.
"""
import collections
import os
import pathlib
import shutil
import subprocess
import sys
import tarfile
import tempfile

from host import Cgroup
from servers import ROOT, Server, find_peers

ENGINE = os.path.join(ROOT, 'tools', 'engine.sh')
DEBIAN_PEERS = {'7.4': 'redis7', '8.0': 'redis8'}  # Debian has no 7.4: redis7 is 7.0
PULL_S = 300

Image = collections.namedtuple('Image', 'name id origin entrypoint')  # entrypoint None: the image's own
Limits = collections.namedtuple('Limits', 'cpus memory_bytes cores words')  # words: more for `run`


def engine(*words, check=True, **how):
    """What Docker or Podman prints; if it fails the end of the program, or None."""
    try:
        done = subprocess.run([ENGINE, *words], stdin=subprocess.DEVNULL, capture_output=True, text=True, **how)
    except subprocess.TimeoutExpired:
        return None
    if done.returncode and check:
        raise SystemExit('%s failed: %s' % (' '.join(done.args), done.stderr.strip()))
    return None if done.returncode else done.stdout.strip()


def image_id(name):
    """Containers are started by this: a name may be given to another image during the run."""
    found = engine('image', 'inspect', '--format', '{{.Id}}', name, check=False)
    return found and found.rpartition(':')[2][:12]


def pull(name):
    return image_id(name) is not None or engine('pull', name, check=False, timeout=PULL_S) is not None


def image_from_debian(version):
    """Of the root that tools/peers.sh unpacks. Made once for each time that it does."""
    peers = find_peers([DEBIAN_PEERS[version]])
    root = peers and pathlib.Path(peers[0].binary).parent.parent / DEBIAN_PEERS[version] / 'root'
    if not root or not (root / 'usr/bin/redis-server').exists():
        raise SystemExit('Redis %s is to be had neither from a registry nor from Debian' % version)
    name = 'weft-bench-%s:%d' % (DEBIAN_PEERS[version], root.stat().st_ctime)
    if image_id(name) is None:
        with tempfile.NamedTemporaryFile(suffix='.tar') as file:
            with tarfile.open(file.name, 'w') as tar:
                for part in 'usr/bin', 'usr/lib', 'usr/lib64', 'lib', 'lib64':
                    if (root / part).exists():
                        tar.add(root / part, part)
                    elif (root / 'usr' / part).exists():  # the links of a merged /usr are in no library's package
                        link = tarfile.TarInfo(part)
                        link.type, link.linkname = tarfile.SYMTYPE, 'usr/' + part
                        tar.addfile(link)
            engine('import', file.name, name)
    return Image(name, image_id(name), 'debian', '/usr/bin/redis-server')


def redis_image(version, given):
    """`given`: an image's name, "debian", or None for the official image and Debian's package if that fails. The server
    is started itself: the official script of 8.0 would load four modules."""
    name = given or 'redis:' + version
    if given != 'debian' and pull(name):
        return Image(name, image_id(name), 'given' if given else 'official', 'redis-server')
    if given not in (None, 'debian'):
        raise SystemExit('cannot pull ' + given)
    if given is None:
        print("cannot pull %s: taking Debian's package" % name, file=sys.stderr)
    return image_from_debian(version)


def weft_image(given):
    if given is None:
        subprocess.run(['make', '-s', '-C', ROOT, 'image'], stdout=sys.stderr, check=True)
    elif not pull(given):
        raise SystemExit('cannot pull ' + given)
    return Image(given or 'weft', image_id(given or 'weft'), 'given' if given else 'built', None)


class Container(Server):
    """`pid` is the engine's client, which stays in the foreground; what the server uses is in `cgroup`."""
    ready_s = 300  # it may have a long log to load

    def __init__(self, spec, limits, parent):
        self.limits, self.container, self.start_count = limits, None, 0
        self.is_podman = 'podman' in engine('--version')
        super().__init__(spec, parent)

    def _command(self):
        self.start_count += 1
        self.container = '%s-%d' % (os.path.basename(self.dir), self.start_count)
        image, limits = self.spec.binary, self.limits
        words = [ENGINE, 'run', '--rm', '--name', self.container, '--network', 'host', '--no-healthcheck',
                 '--cpus', limits.cpus, '--memory', limits.memory_bytes, '--memory-swap', limits.memory_bytes,
                 '--user', '%d:%d' % (os.getuid(), os.getgid()), '--volume', self.dir + ':/data:Z']
        words += ['--userns', 'keep-id'] if self.is_podman and os.getuid() else []
        words += ['--cpuset-cpus', ','.join(map(str, limits.cores))] if limits.cores else []
        words += ['--entrypoint', image.entrypoint] if image.entrypoint else []
        words += ['--env=' + name for name in self.spec.env or {}]  # their values stay out of `ps`
        return [str(w) for w in words + [*limits.words, image.id, '--bind', '127.0.0.1', *self._arguments('/data')]]

    def _wait(self):
        super()._wait()
        pid, name = engine('inspect', '--format', '{{.State.Pid}} {{.Id}}', self.container).split()
        try:
            self.cgroup = Cgroup(int(pid), name)
            found = self.cgroup.limits()
        except (OSError, KeyError) as error:
            raise SystemExit('cannot read the cgroup of %s; the engine must run on this host: %s' % (self.name, error))
        if found != self.limits[:2]:
            raise SystemExit('%s has not got its limits: %s CPUs, %s bytes' % (self.name, *found))

    def pause(self):
        engine('pause', self.container)

    def resume(self):
        engine('unpause', self.container)

    def _kill(self):
        for verb in ['unpause'], ['kill'], ['rm', '--force']:
            engine(*verb, self.container, check=False)
        super()._kill()

    def crash(self, loses_disk):
        """SIGKILL, and a new container in its place."""
        self._kill()
        if loses_disk:
            shutil.rmtree(self.dir)
            os.mkdir(self.dir, 0o700)
        self._start()
