"""The time that suites take, and each area's budget.

Every run writes its times to build/test-logs/times.txt, and `test/run.py --record` also into times.txt beside this
file. The recorded times decide the order of jobs, and test/runner_test.py holds them against the budgets. A run's own
times never fail it, because machines differ.
"""
import collections
import functools
import os

RECORD = os.path.join(os.path.dirname(os.path.abspath(__file__)), 'times.txt')
HEADER = '# Written by test/run.py: a name, its elapsed seconds beside other jobs, and its seconds of CPU time.\n'

Time = collections.namedtuple('Time', 'seconds cpu_s')

# Seconds of CPU time for an average submission. An area is a directory of test/ or test/blackbox/.
BUDGETS = {
    'admin': 50, 'apps': 80, 'archive': 110, 'client_suites': 50, 'clients': 190, 'cluster': 500, 'commands': 100,
    'config': 50, 'console': 50, 'differential': 50, 'docs': 50, 'home': 220, 'kubernetes': 40, 'load': 60,
    'maelstrom': 20, 'memory': 710, 'migration': 80, 'models': 20, 'persistence': 70, 'placement': 120, 'released': 100,
    'scripting': 30, 'search': 50, 'shards': 40, 'sim': 450, 'spin': 30, 'tcl': 110, 'telemetry': 80, 'tools': 40,
    'unit': 670, 'upgrade': 140,
}


def read(path):
    """{name: Time}"""
    with open(path, encoding='utf-8') as lines:
        rows = [line.split() for line in lines if not line.startswith('#')]
    return {name: Time(float(seconds), float(cpu_s)) for name, seconds, cpu_s in rows}


def write(path, times):
    with open(path, 'w', encoding='utf-8') as file:
        file.write(HEADER)
        file.writelines('%-38s %7.1f %7.1f\n' % (name, *time) for name, time in sorted(times.items()))


def recorded(name):
    """A unit program needs no record."""
    return _record().get(name, Time(1, 1))


@functools.cache
def _record():
    return read(RECORD)


def measured(jobs, results):
    """{name: Time} of the builds, and of each group of jobs, with its parts added up."""
    groups, times = {job.name: job.group for job in jobs}, {}
    for result in results:
        name = groups.get(result.name, result.name)
        before = times.get(name, Time(0, 0))
        times[name] = Time(before.seconds + result.seconds, before.cpu_s + result.cpu_s)
    return times


def update_record(jobs, results, known, path=RECORD):
    """Takes the groups whose jobs have all passed, and drops the names that are not in `known`."""
    passed = {result.name for result in results if not result.failed}
    incomplete = {job.group for job in jobs if job.name not in passed}
    new = {name: time for name, time in measured(jobs, results).items() if name not in incomplete}
    write(path, {name: time for name, time in {**read(path), **new}.items() if name in known})


def report(jobs, results):
    """A line for each area, with its CPU time in this run and its budget."""
    areas, used = {job.name: job.area for job in jobs}, collections.Counter()
    for result in results:
        used[areas.get(result.name, 'builds')] += result.cpu_s
    return ['%-16s %8s %8s' % ('area', 'CPU, s', 'budget'),
            *('%-16s %8.0f %8s' % (area, cpu_s, BUDGETS.get(area, '')) for area, cpu_s in used.most_common())]
