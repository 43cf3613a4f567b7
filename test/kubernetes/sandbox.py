"""Runs the calling program again in a sandbox in which a kubelet cannot change the machine.

The sandbox has its own network, mount, PID, UTS, IPC and cgroup namespaces, and no network device that leads out.
Writes to /run and /var go to memory, and the machine's sysctls are read-only. When the program ends, the kernel
kills the other processes and drops the mounts and devices. Only the cgroups have to be removed, which the first
process does. If that is killed, the next run removes them.

    if not sandbox.is_inside():
        sys.exit(sandbox.run_again())   # may raise Unavailable
    sandbox.furnish()"""
import contextlib
import glob
import os
import signal
import subprocess
import sys
import time

INSIDE = 'WEFT_KUBERNETES_SANDBOX'
NAMESPACES = '--net', '--mount', '--pid', '--uts', '--ipc', '--cgroup'
CGROUPS = '/sys/fs/cgroup'
GROUP = 'weft-kubernetes-'  # and the ID of the process that made it
STATE = '/run/weft'
# No namespace separates these, and the kubelet refuses to start unless it can set them.
KUBELET_SYSCTLS = ('vm/overcommit_memory', 'vm/panic_on_oom', 'kernel/panic', 'kernel/panic_on_oops',
                   'kernel/keys/root_maxkeys', 'kernel/keys/root_maxbytes')


class Unavailable(Exception):
    """This machine cannot run Kubernetes. The message says why."""


def need(what, *words):
    """The output of a command without which there is no Kubernetes."""
    try:
        done = subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    except OSError as error:
        raise Unavailable('%s: %s' % (what, error)) from error
    if done.returncode:
        raise Unavailable('%s: %s' % (what, done.stderr.strip()))
    return done.stdout.strip()


def read(path):
    with open(path) as f:
        return f.read()


def write(path, text):
    with open(path, 'w') as f:
        f.write(text)


def is_inside():
    return INSIDE in os.environ


def check_machine():
    if os.geteuid() != 0:
        raise Unavailable('a kubelet needs root, and this is user %d. Run it with sudo' % os.geteuid())
    need('cannot create namespaces, as in a container that is not privileged', 'unshare', *NAMESPACES, '--fork', 'true')
    need('cannot create a bridge and a veth pair', 'unshare', '--net', 'sh', '-ec',
         'ip link add type bridge; ip link add type veth')


# -- cgroups

def hierarchies():
    """Mount point, file system type and options of each."""
    rows = [line.split()[1:4] for line in read('/proc/self/mounts').splitlines()]
    return [row for row in rows if row[1] in ('cgroup', 'cgroup2') and row[0].startswith(CGROUPS)]


def parent_groups():
    """The caller's own in version 1, so that its limits apply. In version 2 a group that has processes cannot pass
    controllers on, so there it is the root."""
    own = {names.split(',')[0]: path for _, names, path in (
        line.split(':', 2) for line in read('/proc/self/cgroup').splitlines())}
    for point, kind, options in hierarchies():
        paths = [own[name] for name in options.split(',') if kind == 'cgroup' and name in own]
        yield point + paths[0].rstrip('/') if paths and os.path.isdir(point + paths[0]) else point


def make_group(group):
    try:
        os.mkdir(group)
        for name in 'cpuset.cpus', 'cpuset.mems':   # version 1 admits no process while they are empty
            if os.path.exists(group + '/cpuset.memory_migrate'):
                write(os.path.join(group, name), read(os.path.join(group, '..', name)))
    except OSError as error:
        raise Unavailable('cannot create a cgroup: %s' % error) from error


def remove_group(group):
    """Waits for its processes, which have been killed."""
    deadline = time.monotonic() + 60
    while os.path.exists(group):
        try:
            for path, _, _ in os.walk(group, topdown=False):
                os.rmdir(path)
        except OSError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


# -- outside

def run_again(**variables):
    """Returns the exit status. Of the environment only PATH passes, so that no proxy or kubeconfig applies."""
    def enter_groups():
        for group in groups:
            write(group + '/cgroup.procs', '0')
    parents = list(parent_groups())
    for stale in (path for parent in parents for path in glob.glob(os.path.join(parent, GROUP + '*'))):
        if not os.path.exists('/proc/' + stale.rpartition('-')[2]):
            remove_group(stale)
    groups = [os.path.join(parent, GROUP + str(os.getpid())) for parent in parents]
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    with contextlib.ExitStack() as undo:
        for group in groups:
            undo.callback(remove_group, group)
            make_group(group)
        # The shell is process 1 there, and reaps orphans.
        child = subprocess.Popen(['setpriv', '--pdeathsig', 'KILL', 'unshare', *NAMESPACES, '--kill-child',
                                  '--mount-proc', 'sh', '-c', '"$@"; exit', 'sh', sys.executable, *sys.argv],
                                 env={'PATH': os.environ['PATH'], 'HOME': STATE, INSIDE: 'yes', **variables},
                                 preexec_fn=enter_groups, start_new_session=True)
        undo.callback(child.wait)
        undo.callback(child.kill)
        return child.wait()


# -- inside

def mount(*words):
    need('cannot mount ' + words[-1], 'mount', '--no-mtab', *words)


def mount_cgroups():
    """Again, since the mounts from outside still show the machine's whole tree."""
    found = hierarchies()
    links = {path: os.readlink(path) for path in glob.glob(CGROUPS + '/*') if os.path.islink(path)}
    need('cannot unmount ' + CGROUPS, 'umount', '--no-mtab', '--recursive', CGROUPS)
    mount('-t', 'sysfs', '-o', 'ro', 'sysfs', '/sys')
    if found[0][0] != CGROUPS:
        mount('-t', 'tmpfs', 'tmpfs', CGROUPS)
    for point, kind, options in found:
        os.makedirs(point, exist_ok=True)
        mount('-t', kind, '-o', options, kind, point)
    for path, target in links.items():
        os.symlink(target, path)
    if found[0][0] == CGROUPS:  # only version 2
        os.mkdir(CGROUPS + '/programs')
        for pid in set(read(CGROUPS + '/cgroup.procs').split()) - {'0'}:
            write(CGROUPS + '/programs/cgroup.procs', pid)


def protect_sysctls():
    mount('--bind', '/proc/sys', '/proc/sys')
    mount('--bind', '/proc/sys/net', '/proc/sys/net')   # these belong to the network namespace, and stay writable
    mount('-o', 'remount,bind,ro', '/proc/sys')
    for name in KUBELET_SYSCTLS:
        copy = os.path.join(STATE, name.replace('/', '.'))
        write(copy, read('/proc/sys/' + name))
        mount('--bind', copy, '/proc/sys/' + name)


def furnish():
    if os.getppid() != 1:
        raise Unavailable('%s is set outside the sandbox. Unset it' % INSIDE)
    mount('-t', 'tmpfs', '-o', 'mode=755', 'tmpfs', '/run')
    for path in STATE, '/run/var/upper', '/run/var/work', '/run/tmp':
        os.makedirs(path)
    os.environ['TMPDIR'] = '/run/tmp'
    # The kubelet and the CNI plugins have fixed paths there.
    mount('-t', 'overlay', '-o', 'lowerdir=/var,upperdir=/run/var/upper,workdir=/run/var/work', 'overlay', '/var')
    mount_cgroups()
    protect_sysctls()
    mount('--make-rshared', '/')    # among the sandbox's own mount namespaces: unshare has detached it from the rest
