"""Runs one job, and counts its tests.

A suite ends with the line "N passed, N failed", and with a status other than 0 if something failed. A program that does
not counts as one failure.
"""
import collections
import contextlib
import os
import re
import signal
import subprocess
import threading
import time

from .jobs import ROOT

HUNG_S = 1200     # a program that runs this long is killed and counts as failed
COUNT = re.compile(r'^(\d+) passed, (\d+) failed[ \t\r]*$')

Result = collections.namedtuple('Result', 'name suite passed failed log text seconds cpu_s')
Outcome = collections.namedtuple('Outcome', 'text status seconds cpu_s')

_children = set()


def _kill_group(child, number=signal.SIGKILL):
    with contextlib.suppress(ProcessLookupError):
        os.killpg(child.pid, number)


def kill_all():
    """make gets SIGTERM, so that it deletes the files that it has half written."""
    for child in list(_children):
        _kill_group(child, signal.SIGTERM if child.args[0] == 'make' else signal.SIGKILL)


def run_program(words, log_path, env, limit_s=HUNG_S):
    """Runs it in a process group of its own, which ends with it."""
    began = time.monotonic()
    with open(log_path, 'wb') as log:
        child = subprocess.Popen(words, cwd=ROOT, stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT,
                                 env=env, start_new_session=True)
    _children.add(child)
    watchdog = threading.Timer(limit_s, _kill_group, [child])
    watchdog.start()
    _, status, usage = os.wait4(child.pid, 0)
    child.returncode = os.waitstatus_to_exitcode(status)
    watchdog.cancel()
    _kill_group(child)
    _children.discard(child)
    with open(log_path, encoding='utf-8', errors='replace') as log:
        return Outcome(log.read(), child.returncode, time.monotonic() - began, usage.ru_utime + usage.ru_stime)


def count_unit(outcome):
    """(passed, failed, what else went wrong or None), from cmocka's summaries."""
    passed = sum(map(int, re.findall(r'^\[  PASSED  \] (?:[^:\n]*: )?(\d+) test', outcome.text, re.M)))
    failed = sum(map(int, re.findall(r'^\[  FAILED  \] (?:[^:\n]*: )?(\d+) test\(s\), listed', outcome.text, re.M)))
    if (outcome.status != 0 and not failed) or not passed + failed:
        return passed, failed + 1, 'exit status %s, %d tests counted' % (outcome.status, passed)
    return passed, failed, None


def count_suite(outcome):
    """The same from a suite's last line. What a suite has reported before it was cut short does not count."""
    count = COUNT.match(outcome.text.strip().split('\n')[-1])
    if not count:
        return 0, 1, 'ended with status %s without a count' % outcome.status
    passed, failed = map(int, count.groups())
    if outcome.status != 0 and not failed:
        return passed, 1, 'exit status %s though nothing failed' % outcome.status
    return passed, failed, None


def name_failures(result):
    """A line for each failed test of the job, with the last line of its error. CI may show only the end of a log."""
    found = re.findall(r'^  FAILED (.*)\n((?:      .*\n)*)', result.text, re.M)
    lines = [': '.join([result.name, name, *trace.strip().splitlines()[-1:]]) for name, trace in found]
    return [' '.join(line.split())[:300] for line in lines[:10]] or [result.name]


def run_job(job, logs, port_base):
    env = dict(os.environ, WEFT_TEST_PORT=str(port_base), PYTHONUNBUFFERED='1', PYTHONHASHSEED='0')
    if job.on_epoll:
        env.setdefault('WEFT_IO', 'epoll')
    log = os.path.join(logs, job.name + '.log')
    outcome = run_program(job.words, log, None if job.is_unit else env)
    passed, failed, trouble = (count_unit if job.is_unit else count_suite)(outcome)
    if outcome.seconds >= HUNG_S:
        failed, trouble = failed or 1, 'killed after %d s' % HUNG_S
    text = outcome.text + ('\n%s: %s\n' % (job.name, trouble) if trouble else '')
    return Result(job.name, job.suite, passed, failed, log, text, outcome.seconds, outcome.cpu_s)
