"""Does something delay a server's clients? It is judged beside a twin, and in a way that a busy machine does not blur.

A round trip counts without the time in which the client or a shard was ready to run and had no CPU, which the kernel
keeps (/proc/PID/task/TID/schedstat). And it counts by its length: the 99th percentile is that of a client who comes at
any moment. Counted one by one, a server that stands still for half of each second has one slow round trip in thousands.
"""
import glob
import itertools
import threading
import time

from harness import Skip

WINDOW_S = 1.1      # what is done once a second is in it
TRIES = 5           # a hiccup of the machine passes; what is looked for does not
TWIN_MAX_US = 1000  # beside a twin that is slower, nothing can be judged


def _shards(s):
    tasks = ['/proc/%d/task/%d' % (s.pid, s.pid)]
    for task in glob.glob('/proc/%d/task/*' % s.pid):
        with open(task + '/comm') as f:
            tasks += [task] if f.read().startswith('shard-') else []
    return tasks


def _waited_ns(tasks):
    total = 0
    for task in tasks:
        with open(task + '/schedstat', 'rb', buffering=0) as f:
            total += int(f.read(100).split()[1])
    return total


def _p99(times):
    times.sort()
    most = 0.99 * sum(times)
    return next(one for one, so_far in zip(times, itertools.accumulate(times)) if so_far >= most)


def p99s_us(nodes, meanwhile):
    """Of GETs that are sent to each server in turn, for one window."""
    own = '/proc/self/task/%d' % threading.get_native_id()
    probes = [(s.conn(), [own] + _shards(s), []) for s in nodes]
    end = time.monotonic() + WINDOW_S
    while time.monotonic() < end:
        meanwhile()
        for c, tasks, times in probes:
            waited = _waited_ns(tasks)
            began = time.perf_counter_ns()
            c.call('GET', 'k')
            took = time.perf_counter_ns() - began
            times.append(max(0, took - (_waited_ns(tasks) - waited)) / 1000)
    for c, _, _ in probes:
        c.close()
    return [_p99(times) for _, _, times in probes]


def is_delayed(name, s, twin, meanwhile=lambda: None):
    """True or False; None if the machine allowed no verdict. `meanwhile` is called between round trips."""
    against = 0
    for _ in range(TRIES):
        ours, its = p99s_us([s, twin], meanwhile)
        print('    %-10s p99 %3.0f us, the twin\'s %3.0f us' % (name, ours, its), flush=True)
        if its <= TWIN_MAX_US and ours <= 2 * its + 200:
            return False
        against += its <= TWIN_MAX_US
    return True if against == TRIES else None


def conclude(verdicts):
    """Of pairs (name, is_delayed()). Returns only if each was judged, and none was delayed."""
    delayed, open_ones = ([name for name, its in verdicts if its is verdict] for verdict in (True, None))
    if delayed:
        raise AssertionError('clients are delayed: ' + ', '.join(delayed))
    if open_ones:
        raise Skip('not judged, as the twin was slow, too: ' + ', '.join(open_ones))
