#!/usr/bin/python3
"""Runs client libraries' own tests of JSON.* and BF.* against weft.

No Redis with these modules can be installed, so every test must pass, unless differences.txt lists it. That includes
tests that the suite skips. As in run.py, each run has a network namespace with nothing but loopback.
"""
import argparse
import os
import sys

import run  # first, because it sets the path
import debian_archive
import libraries
import server as servers
import topologies
from verdict import PASSED, compare, read_differences


def check(name, options):
    suite = libraries.MODULE_SUITES[name]()
    suite.topology = options.topology
    stem = os.path.join(run.LOGS, '%s-%s' % (name, options.topology or 'default'))
    results = run.run(os.path.abspath(options.server), suite, stem)
    wanted = {test: (PASSED, '') for test in results if libraries.is_module_test(test)}
    verdict = compare(wanted, results, read_differences(name))
    for problem in verdict.problems:
        print('  FAILED %s: %s' % (name, problem))
    print('%s: weft passes %d of %d tests; %d are listed differences' % (
        name, verdict.passed, verdict.total, verdict.listed), flush=True)
    return verdict.passed, len(verdict.problems)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('names', nargs='*', metavar='SUITE', help=', '.join(libraries.MODULE_SUITES))
    parser.add_argument('--server', default=servers.WEFT)
    topologies.add_option(parser)
    options = parser.parse_args()
    if not set(options.names) <= set(libraries.MODULE_SUITES):
        parser.error('the suites are ' + ', '.join(libraries.MODULE_SUITES))
    os.makedirs(run.LOGS, exist_ok=True)
    try:
        counts = [check(name, options) for name in options.names or libraries.MODULE_SUITES]
    except debian_archive.Unavailable as error:
        sys.exit(str(error))
    passed, failed = map(sum, zip(*counts))
    print('%d passed, %d failed' % (passed, failed))
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
