"""Compares a suite's results on Redis and on weft with differences.txt."""
import dataclasses
import os
import re
import sys

PASSED, FAILED, SKIPPED = 'passed', 'failed', 'skipped'
DIFFERENCES = os.path.join(os.path.dirname(os.path.abspath(__file__)), 'differences.txt')


def matches(pattern, name):
    """Only * is a wildcard, because the names of tests are full of brackets."""
    return re.fullmatch('.*'.join(map(re.escape, pattern.split('*'))), name) is not None


def read_differences(suite):
    """{pattern: reason} of the tests that are listed for this suite."""
    patterns = {}
    with open(DIFFERENCES, encoding='utf-8') as f:
        for number, line in enumerate(f, 1):
            if line.strip() and not line.startswith('#'):
                fields = line.rstrip('\n').split('\t')
                if len(fields) != 3 or not all(fields):
                    sys.exit('%s:%d: not "suite<tab>test<tab>reason"' % (DIFFERENCES, number))
                if matches(fields[0], suite):
                    patterns[fields[1]] = fields[2]
    return patterns


@dataclasses.dataclass
class Verdict:
    total: int = 0      # tests that Redis passes, without `skipped`
    passed: int = 0
    listed: int = 0
    skipped: int = 0    # for weft's version
    problems: list = dataclasses.field(default_factory=list)


def compare(on_redis, on_weft, patterns, is_older=False):
    """The results are {test: (outcome, message)}. is_older: weft reports an earlier version than this Redis."""
    verdict = Verdict()
    used = set()
    for test in (test for test, (outcome, _) in on_redis.items() if outcome == PASSED):
        outcome, message = on_weft.get(test, ('not reached', ''))
        if is_older and outcome == SKIPPED:
            verdict.skipped += 1
            continue
        listing = {pattern for pattern in patterns if matches(pattern, test)}
        used |= listing
        verdict.total += 1
        if outcome == PASSED:
            verdict.passed += 1
            if any(not patterns[pattern].startswith('sometimes: ') for pattern in listing):
                verdict.problems.append('%s: it passes; remove it from differences.txt' % test)
        elif listing:
            verdict.listed += 1
        else:
            verdict.problems.append('%s: %s: %s' % (test, outcome, message[:300]))
    verdict.problems += ['%s: differences.txt names no test that Redis passes' % pattern
                         for pattern in patterns if pattern not in used]
    if not verdict.total:
        verdict.problems.append('no test passes on Redis')
    return verdict
