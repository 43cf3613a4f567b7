"""Finds what jobs have skipped, and compares it with test/expected_skips.txt."""
import fnmatch
import os
import re

from .jobs import ROOT

EXPECTED = 'test/expected_skips.txt'


def skips_of(result):
    """Each skip once. A suite reports one in a line that starts with "skipped"; cmocka gives only the test's name."""
    lines = re.findall(r'^[ \t]*skipped:? (.*)', result.text, re.M)
    lines += re.findall(r'^\[  SKIPPED \] (\w+)$', result.text, re.M)
    if not lines and not result.passed and not result.failed:
        lines = ['no test ran']
    return list(dict.fromkeys(lines))


def read_expected():
    """[(suite, pattern)]"""
    with open(os.path.join(ROOT, EXPECTED), encoding='utf-8') as lines:
        return [tuple(line.strip().split(None, 1)) for line in lines if line.strip() and not line.startswith('#')]


def is_expected(suite, skip, expected):
    return any(suite == its_suite and fnmatch.fnmatchcase(skip, pattern) for its_suite, pattern in expected)
