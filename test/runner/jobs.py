"""Turns suites and unit tests into jobs: one process each, with the files that make has to build for it."""
import dataclasses
import glob
import os
import re
import sys

from . import suites, times

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
TIERS = 'quick', 'slow', 'sanitize'
PY = '/usr/bin/python3' if os.path.exists('/usr/bin/python3') else sys.executable
# What a suite's command may name in braces.
PROGRAMS = {'server': 'weft-server', 'maelstrom': 'weft-maelstrom', 'admin': 'weft-admin',
            'history': 'history-check', 'model': 'model-check'}


@dataclasses.dataclass(frozen=True)
class Job:
    name: str               # of its line in the output, and of its log
    suite: str              # without the build and the part
    words: tuple
    seconds: float          # as recorded, which decides the order
    group: str = ''         # its name without the part
    area: str = ''
    needs: tuple = ()       # make targets
    waits: bool = False
    is_unit: bool = False
    on_epoll: bool = False


def unit_sources():
    """{name: source file}"""
    paths = sorted(glob.glob('test/unit/*/*_test.c', root_dir=ROOT))
    return {'unit-' + os.path.basename(path)[:-2]: path for path in paths}


def of_unit(name, mode, suffix=''):
    program = 'build/%s/test/unit/%s' % (mode, name.removeprefix('unit-'))
    return Job(name + suffix, name, (os.path.join(ROOT, program),), times.recorded(name + suffix).seconds,
               name + suffix, 'unit', (program,), is_unit=True)


def of_suite(suite, mode, server=None, suffix='', swaps_io=False):
    """The suite's jobs, with the programs of that build mode. `server` is the path of another server."""
    paths = {name: 'build/%s/%s' % (mode, PROGRAMS[name]) for name in re.findall(r'{(\w+)}', suite.command)}
    needs = (*(path for name, path in paths.items() if not (server and name == 'server')), *suite.needs)
    if server:
        paths['server'] = os.path.abspath(server)
    paths = {name: os.path.join(ROOT, path) for name, path in paths.items()}
    words = (PY, *(word.format(**paths) for word in suite.command.split()))
    waits = suite.waits and mode != 'asan'      # sanitizers make every server busy
    name = suite.name + suffix
    job = Job(name, suite.name, words, times.recorded(name).seconds / suite.parts, name, suite.area, needs, waits,
              on_epoll=(suite.name in suites.ON_EPOLL) != swaps_io)
    if suite.parts == 1:
        return [job]
    return [dataclasses.replace(job, name='%s.%d' % (job.name, part),
                                words=(*words, '--part', '%d/%d' % (part, suite.parts)))
            for part in range(1, suite.parts + 1)]


def of_test(job, test):
    """One test of the job's suite. It is the same job for all parts."""
    words = job.words[:job.words.index('--part')] if '--part' in job.words else job.words
    name = '%s:%s' % (job.suite, test)
    return dataclasses.replace(job, name=name, group=name, words=(*words, test))


def repeated(chosen, count):
    if count == 1:
        return chosen
    return [dataclasses.replace(job, name='%s@%d' % (job.name, run), group='%s@%d' % (job.group, run))
            for run in range(1, count + 1) for job in chosen]


def of_cut(server=None):
    return [job for suite in suites.QUICK + suites.SLOW if suite.name in suites.CUT
            for job in of_suite(suite, 'asan', server, '' if server else '-asan', swaps_io=True)]


def _slow_mode(suite):
    return 'release' if suite.name in suites.ON_RELEASE else 'sim'


def of_tier(tier, server=None, mode=None):
    """`mode` replaces the build mode of the quick and the slow tier."""
    if tier == 'quick':
        units = [of_unit(name, mode or 'sim') for name in unit_sources()]
        return units + [job for suite in suites.QUICK for job in of_suite(suite, mode or 'sim', server)]
    if tier == 'slow':
        return [job for suite in suites.SLOW for job in of_suite(suite, mode or _slow_mode(suite), server)]
    # The simulator's own unit tests are left out: they would need all of sim/ built once more.
    units = [of_unit(name, 'asan', '-asan') for name in unit_sources() if not name.startswith('unit-sim_')]
    return units + of_cut(server) + [job for suite in suites.RACES for job in of_suite(suite, 'race', server)]


def of_all_tiers(server=None):
    return [job for tier in TIERS for job in of_tier(tier, server)]
