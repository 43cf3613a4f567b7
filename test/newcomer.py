#!/usr/bin/python3
"""Follows the docs from an empty Debian to a running weft, and says how long that takes. `make newcomer`.

    test/newcomer.py [run|migration|tuning|source|image|deb|kind ...]

Each path gets a fresh root with a clone of the last commit, and of this machine only its compiler and what reaches
Debian's packages. `migration` and `tuning` go on where `run` has ended. Installing is the time in apt-get, building the
rest of `make`. Starting has a network of its own, so the ports of the docs are free. Needs root.

`kind` runs only when it is named. It uses this machine, which must have Docker, kind, kubectl, Helm, redis-tools,
access to Docker Hub, and ports 6379 and 8379 free.
"""
import os
import re
import resource
import shutil
import sys
import tempfile
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), 'docs'))
import manual  # noqa: E402
from fresh_debian import ENGINE, ROOT, apt_settings, boot, lend_compiler, run, true, unpack  # noqa: E402

# The commands are taken from the manual on import, so `make test` notices when a page no longer has them.
GET_MAKE = manual.replace(manual.inline('README.md', 'apt-get update'), 'install', 'install -y')
SESSION = manual.block('README.md', '$ redis-cli\n').text
START_REPLICA = manual.block('docs/reference/procedures.md', 'weft-server --port').text.strip()
RECORD, TUNE = manual.block('docs/operate/tuning.md', 'weft-tune --record').commands
BUILD_SOURCE, START_SERVICE = manual.block('docs/start/install.md', 'make &&').commands
BUILD_DEB, *INSTALL_DEB = manual.block('docs/start/install.md', 'make deb').commands
LOAD_DEB = manual.replace(manual.block('docs/start/install.md', 'port=').text, '--duration 60', '--duration 1')
BUILD_IMAGE = manual.inline('docs/start/containers.md', 'make image')
START_IMAGE = manual.block('docs/start/containers.md', 'export REDIS_PASSWORD').text
# redis-benchmark's -l has no end.
LOAD_IMAGE = manual.block('docs/start/containers.md', 'redis-benchmark').text
LOAD_IMAGE = manual.replace(LOAD_IMAGE, ' -l\n', ' -n 1000 -t set,get')
CREATE_KIND = manual.block('docs/operate/kubernetes.md', 'docker build').text
DEPLOY_KIND = manual.block('docs/operate/kubernetes.md', 'helm install').text
FORWARD_KIND, LOAD_KIND = manual.block('docs/operate/kubernetes.md', 'kubectl port-forward').commands
LOAD_KIND = manual.replace(LOAD_KIND, ' -l', ' -n 1000')
DELETE_KIND = manual.inline('docs/operate/kubernetes.md', 'kind delete')

# Mounts and processes end with the command. It is pivot_root, since Podman does not work after a chroot.
ENTER = '''mount --bind "$0" "$0"; cd "$0"
mount -t proc proc proc; mount --rbind /sys sys; mount --rbind /dev dev
mount -t tmpfs tmpfs dev/shm; mount -t tmpfs tmpfs run
pivot_root . mnt; umount -l /mnt; cd /root/weft; exec bash -ec "$1"'''
TIMED_APT = '''#!/bin/bash
TIMEFORMAT='%R %U %S'
{ time /usr/bin/apt-get "$@" 2>&3; } 3>&2 2>>/apt-times
'''
HELPERS = r'''
soon() { for i in $(seq 600); do eval "$1" >/dev/null 2>&1 && return; sleep 0.1; done; eval "$1"; }
page() { printf 'GET /%s HTTP/1.1\r\nHost: localhost:8379\r\nConnection: close\r\n\r\n' "$1" >&3; cat <&3; }
console() {
    page '' 3<>/dev/tcp/127.0.0.1/8379 | grep -c '<html'
    page plot.js 3<>/dev/tcp/127.0.0.1/8379 | grep -c 'class Plot'
}
'''
PHASES = 'installing', 'building', 'starting'


def clocks():
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.monotonic(), used.ru_utime + used.ru_stime


class Machine:
    """A fresh root, and the seconds of wall time and CPU time that each phase has taken in it."""

    def __init__(self, root):
        self.root = root
        self.times = {}
        self.env = {'PATH': '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin', 'HOME': '/root',
                    'DEBIAN_FRONTEND': 'noninteractive'}

    def create(self, release=None):
        unpack(self.root, release)
        lend_compiler(self.root)
        run('git', 'clone', '--quiet', '--depth', '1', 'file://' + ROOT, self.root + '/root/weft')
        for path in '/etc/resolv.conf', '/etc/hosts':
            shutil.copy(path, self.root + path)
        self.write('/etc/apt/apt.conf.d/99host', ''.join(line + '\n' for line in apt_settings()))
        self.write('/usr/local/bin/apt-get', TIMED_APT, 0o755)
        self.sh('installing', GET_MAKE)

    def write(self, path, text, mode=0o644):
        with open(self.root + path, 'w') as f:
            f.write(text)
        os.chmod(self.root + path, mode)

    def count(self, phase, wall, cpu):
        before = self.times.get(phase, (0, 0))
        self.times[phase] = before[0] + wall, before[1] + cpu

    def sh(self, phase, script):
        """Runs a script in the source folder, and returns what it says."""
        network, up = (['--net'], 'ip link set lo up; ') if phase == 'starting' else ([], '')
        self.write('/apt-times', '')
        began = clocks()
        said = run('unshare', '--mount', '--pid', '--uts', '--ipc', '--kill-child', *network, 'sh', '-ec', up + ENTER,
                   self.root, HELPERS + script, env=self.env, timeout=3600)
        self.count(phase, *(now - then for now, then in zip(clocks(), began)))
        with open(self.root + '/apt-times') as f:
            for wall, user, system in (map(float, line.split()) for line in f):
                self.count('installing', wall, user + system)
                self.count(phase, -wall, -user - system)
        return said


def first_session(machine):
    machine.sh('building', 'make run ARGS=--version')
    # What README.md types, and the first line of each answer.
    session = re.findall(r'6379(?:\(TX\))?> (.*)\n *(.*)', SESSION)
    machine.write('/session', ''.join(command + '\n' for command, _ in session))
    said = machine.sh('starting', '''make run ARGS='--http-port 8379' >/server.log &
        soon 'redis-cli PING'; redis-cli --no-raw </session; redis-cli --raw DOCTOR; console
        redis-cli SHUTDOWN; wait $!''')
    true(re.match('.*'.join(re.escape(answer) for _, answer in session) + '.*shards', said, re.S), said)


def migration(machine):
    machine.sh('installing', 'apt-get install -y --no-install-recommends redis-server')
    machine.sh('starting', r'''PATH=$PWD/build:$PATH; mkdir /srv/weft; cd /tmp; echo 127.0.0.1 old.example >>/etc/hosts
        old() { redis-cli "$@"; }; new() { redis-cli -p 6380 "$@"; }
        redis-server --save '' --enable-debug-command yes >old.log &
        soon 'old PING'; old DEBUG POPULATE 100000
        redis-benchmark -c 1 -l INCR counter >/dev/null 2>&1 &
        %s &
        weft=$!
        soon 'new INFO replication | grep master_link_status:up'
        new SET a b | grep READONLY
        old CLIENT PAUSE 600000 WRITE
        offset=$(old INFO replication | grep -oP 'master_repl_offset:\K\d+')
        soon '(($(new INFO replication | grep -oP "slave_repl_offset:\K\d+") >= offset))'
        new REPLICAOF NO ONE; new WAITAOF 1 0 0
        counter=$(old GET counter); old SHUTDOWN NOSAVE
        test "$(new INCR counter) $(new DBSIZE)" = "$((counter + 1)) 100001"
        new SHUTDOWN; wait $weft; wait''' % START_REPLICA)


def tuning(machine):
    machine.sh('building', 'make -j$(nproc)')
    said = machine.sh('starting', '''PATH=$PWD/build:$PATH; cd /tmp; echo 127.0.0.1 cache-1 >>/etc/hosts
        weft-server --save '' >cache.log &
        soon 'redis-cli PING'; weft-bench --preload --keys 10000 --mix get:80,set:20 --duration 15 >/dev/null &
        %s
        wait $!; redis-cli SHUTDOWN; wait
        %s
        weft-server tuned.conf >tuned.log &
        soon 'redis-cli PING'; redis-cli SHUTDOWN NOSAVE; wait $!; head -1 tuned.conf''' % (RECORD, TUNE))
    true(said.split('\n')[-1].startswith('# '), 'the first line is the verdict:\n' + said)


def under_systemd(machine, script):
    name = 'weft-newcomer-%d' % os.getpid()
    try:
        boot(machine.root, name)
        cpu = lambda: int(run(ENGINE, 'stats', '--no-stream', '--format', '{{.CPUNano}}', name)) / 1e9  # noqa: E731
        used, began = cpu(), time.monotonic()
        run(ENGINE, 'exec', '--workdir', '/root/weft', name, 'bash', '-ec', HELPERS + script)
        machine.count('starting', time.monotonic() - began, cpu() - used)
    finally:
        run(ENGINE, 'rm', '--force', '--time', '0', name, status=None)


def source(machine):
    machine.sh('installing', 'apt-get install -y sudo redis-tools')
    machine.sh('building', BUILD_SOURCE)
    under_systemd(machine, START_SERVICE + '\nredis-cli INFO server | grep weft_version')


def image(machine):
    machine.sh('building', BUILD_IMAGE)
    machine.sh('installing', 'apt-get install -y redis-tools')
    # Podman by way of engine.sh, which mends its defaults on unusual hosts.
    machine.sh('starting', '''docker() { tools/engine.sh "$@"; }; trap 'docker rm --force --volumes weft' EXIT
        %s
        soon 'docker exec weft weft-server --health'
        %s
        console; docker stop weft''' % (START_IMAGE, LOAD_IMAGE))


def deb(machine):
    machine.sh('building', BUILD_DEB)
    machine.sh('installing', 'apt-get install -y sudo; apt-get install -y --download-only ./build/weft_*.deb')
    install = '\n'.join(INSTALL_DEB).replace('apt install', 'apt install -y')
    under_systemd(machine, install + '\n' + LOAD_DEB + 'console')


def kind(machine):
    missing = [name for name in ('docker', 'kind', 'kubectl', 'helm', 'redis-benchmark') if not shutil.which(name)]
    true(not missing, 'This needs ' + ', '.join(missing))
    # A cluster and a kubeconfig of its own, which leave this machine's untouched.
    env = dict(os.environ, KIND_CLUSTER_NAME='weft-newcomer-%d' % os.getpid(), KUBECONFIG=machine.root + '.kubeconfig')
    began = clocks()
    try:
        run('bash', '-ec', '\n'.join([HELPERS, CREATE_KIND, DEPLOY_KIND, FORWARD_KIND, "trap 'kill $!' EXIT",
                                      'soon console', LOAD_KIND]), env=env, timeout=3600)
    finally:
        run('bash', '-ec', DELETE_KIND, env=env)
    machine.count('starting', *(now - then for now, then in zip(clocks(), began)))


PATHS = {'run': first_session, 'migration': migration, 'tuning': tuning, 'source': source, 'image': image, 'deb': deb,
         'kind': kind}
AFTER_RUN = {'migration', 'tuning'}


def main():
    names = set(sys.argv[1:]) or set(PATHS) - {'kind'}
    if not names <= set(PATHS) or os.geteuid() != 0:
        sys.exit(__doc__)
    if names & AFTER_RUN:
        names.add('run')
    os.environ['WEFT_ENGINE'] = 'podman'
    print('seconds, wall / CPU' + ''.join('%14s' % title for title in PHASES) + '  load')
    with tempfile.TemporaryDirectory(prefix='weft-newcomer-') as work:
        for name in filter(names.__contains__, PATHS):
            machine = Machine(os.path.join(work, 'run' if name in AFTER_RUN else name))
            if name not in AFTER_RUN and name != 'kind':
                machine.create()
            PATHS[name](machine)
            print('%-19s' % name + ''.join('%14s' % ('%.0f / %.0f' % machine.times.get(phase, (0, 0)))
                                           for phase in PHASES) + '%6.1f' % os.getloadavg()[1], flush=True)


if __name__ == '__main__':
    main()
