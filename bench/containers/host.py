"""What Linux tells about the host: its cores and who gets which, and the counters of a container's cgroup.

Functions that read /proc and /sys take another root, for test/containers_test.py.
"""
import collections
import os
import pathlib
import re

Layout = collections.namedtuple('Layout', 'servers load')  # numbers of CPUs; both empty where all share all
Usage = collections.namedtuple('Usage', 'cpu_ns throttled_ns memory_bytes')


def read(*parts):
    return pathlib.Path(*parts).read_text()


def read_fields(*parts):
    return {name: int(value) for name, value in map(str.split, read(*parts).splitlines())}


def cores():
    """The CPUs that this process may use: a list of hardware threads for each physical core."""
    by_core = collections.defaultdict(list)
    for cpu in sorted(os.sched_getaffinity(0)):
        by_core[read('/sys/devices/system/cpu/cpu%d/topology/thread_siblings_list' % cpu)].append(cpu)
    return list(by_core.values())


def layout(threads_by_core, cpus):
    """`cpus` for the servers and up to twice as many for the load: whole cores if there are enough, else threads."""
    usable = [threads[0] for threads in threads_by_core]
    if len(usable) <= cpus:
        usable = [thread for threads in threads_by_core for thread in threads]
    return Layout(usable[:cpus], usable[cpus:3 * cpus]) if len(usable) > cpus else Layout([], [])


def busy_ns():
    """CPU time of everything on the host, with what a hypervisor has taken away."""
    user, nice, system, _, _, irq, softirq, steal = map(int, read('/proc/stat').split()[1:9])
    return (user + nice + system + irq + softirq + steal) * 10**9 // os.sysconf('SC_CLK_TCK')


def describe():
    pages = pathlib.Path('/sys/kernel/mm/transparent_hugepage/enabled')
    return {'cores': len(cores()), 'threads': os.cpu_count(), 'is_virtual': ' hypervisor' in read('/proc/cpuinfo'),
            'memory_bytes': os.sysconf('SC_PHYS_PAGES') * os.sysconf('SC_PAGESIZE'),
            'huge_pages': re.search(r'\[(\w+)]', pages.read_text()).group(1) if pages.exists() else 'never'}


class Cgroup:
    """That of the container `name` (its whole ID) in which process `pid` runs; version 1 or 2."""

    def __init__(self, pid, name, root='/'):
        paths = {}
        for line in read(root, 'proc/%d/cgroup' % pid).splitlines():
            _, controllers, path = line.split(':', 2)
            for controller in controllers.split(','):
                paths[controller] = re.sub('(%s[^/]*)/.*' % name, r'\1', path)  # crun makes a group inside it
        self.version = 1 if 'memory' in paths else 2
        self.cpu, self.cpuacct, self.memory = (
            os.path.join(root, 'sys/fs/cgroup', x) + paths[x]
            for x in (('cpu', 'cpuacct', 'memory') if self.version == 1 else ('', '', '')))

    def limits(self):
        """(CPUs, bytes) as the kernel has them; None for one that is not set."""
        if self.version == 1:
            quota, period = (read(self.cpu, 'cpu.cfs_%s_us' % x).strip() for x in ('quota', 'period'))
            memory = read(self.memory, 'memory.limit_in_bytes').strip()
        else:
            (quota, period), memory = read(self.cpu, 'cpu.max').split(), read(self.memory, 'memory.max').strip()
        return int(quota) / int(period) if quota.isdigit() else None, int(memory) if memory.isdigit() else None

    def usage(self):
        """Times since its start, of all threads and children. Memory is what is charged now, the kernel's included,
        less the cache of files on disk, which gives way when the limit is near."""
        cpu, memory = read_fields(self.cpu, 'cpu.stat'), read_fields(self.memory, 'memory.stat')
        if self.version == 1:
            charged = int(read(self.memory, 'memory.usage_in_bytes'))
            return Usage(int(read(self.cpuacct, 'cpuacct.usage')), cpu['throttled_time'],
                         charged - memory['total_cache'] + memory['total_shmem'])
        return Usage(cpu['usage_usec'] * 1000, cpu['throttled_usec'] * 1000,
                     int(read(self.memory, 'memory.current')) - memory['file'] + memory['shmem'])
