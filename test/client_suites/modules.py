#!/usr/bin/python3
"""Runs client libraries' own tests of JSON.* and BF.* against weft.

No Redis with these modules can be installed, so every test must pass, unless differences.txt lists it. That includes
tests that the suite skips. As in run.py, each run has a network namespace with nothing but loopback.
Without names, it runs the suites that come from a stable release of Debian.
"""
import argparse
import os
import sys

import run  # first, because it sets the path
import debian_archive
import libraries
import server as servers
import topologies


def main():
    suites = libraries.MODULE_SUITES | libraries.TESTING_MODULE_SUITES
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('names', nargs='*', metavar='SUITE', help=', '.join(suites))
    parser.add_argument('--server', default=servers.WEFT)
    topologies.add_option(parser)
    options = parser.parse_args()
    if not set(options.names) <= set(suites):
        parser.error('the suites are ' + ', '.join(suites))
    os.makedirs(run.LOGS, exist_ok=True)
    try:
        counts = [run.check_modules(name, suites[name](), options.server, options.topology, run.LOGS)
                  for name in options.names or libraries.MODULE_SUITES]
    except debian_archive.Unavailable as error:
        sys.exit(str(error))
    passed, failed = map(sum, zip(*counts))
    print('%d passed, %d failed' % (passed, failed))
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
