#!/usr/bin/python3
"""Runs client libraries' own test suites against weft and against Redis 8.8.

    run.py [SUITE ...]                          those of libraries.py; by default also go-redis's of modules.py
    run.py --name NAME [--replica] -- COMMAND   any other suite: COMMAND runs in the current directory, finds its server
                                                on port 6379, and writes JUnit XML to {junit}

Every test that passes on Redis and not on weft must be in differences.txt, and every line there must still apply.
The suites choose tests by `redis_version`, and weft reports an earlier release, so tests that a suite skips on
weft alone are counted apart.

The suites connect to fixed ports and addresses, so each run has a network namespace with nothing but loopback.
"""
import argparse
import concurrent.futures
import contextlib
import json
import os
import re
import subprocess
import sys
from xml.etree import ElementTree

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [os.path.dirname(HERE), os.path.join(os.path.dirname(HERE), 'support')]
import debian_archive  # noqa: E402
import libraries  # noqa: E402
import server as servers  # noqa: E402
import topologies  # noqa: E402
from harness import wait_until  # noqa: E402
from verdict import FAILED, PASSED, SKIPPED, compare, read_differences  # noqa: E402

PORT, REPLICA_PORT = 6379, 6380
RUN_LIMIT_S = 3600
REFERENCE = 'redis88'
LOGS = os.path.join(servers.ROOT, 'build', 'test-logs', 'client-suites')


def release_of(server):
    return '.'.join(server.info('server')['redis_version'].split('.')[:2])


def run_inside(binary, suite, stem):
    """In the namespace: starts the servers and the suite. Writes <stem>.xml and <stem>.log."""
    subprocess.run(['ip', 'link', 'set', 'lo', 'up'], check=True)
    words = ['--enable-protected-configs', 'yes', '--repl-diskless-sync-delay', '0']
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(topologies.start(binary, suite.topology, 2, words, port=PORT))
        if suite.has_replica:
            replica = servers.Server(binary, 2, [*words, '--replicaof', '127.0.0.1', PORT], port=REPLICA_PORT)
            stack.enter_context(replica)
            wait_until(lambda: replica.info('replication')['master_link_status'] == 'up', 120, 'the replica is in sync')
        command = [word.replace('{junit}', stem + '.xml').replace('{version}', release_of(server))
                   for word in suite.command]
        with open(stem + '.log', 'w') as log:
            subprocess.run(command, cwd=suite.directory, stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT,
                           timeout=RUN_LIMIT_S)


def read_results(stem):
    """{test: (outcome, message)}. Tests of the same name get a number from the second on."""
    results = {}

    def add(name, outcome, message):
        name = key = ' '.join(name.split())
        count = 1
        while key in results:
            count += 1
            key = '%s #%d' % (name, count)
        results[key] = outcome, ' '.join(message.split())

    with open(stem + '.xml', encoding='utf-8', errors='replace') as f:
        report = ElementTree.fromstring(re.sub(r'[\x00-\x08\x0b-\x1f]|&#x1[Bb];', '', f.read()))
    for case in report.iter('testcase'):
        name = '%s %s' % (case.get('classname', ''), case.get('name'))
        problems = case.findall('failure') + case.findall('error')
        if problems:
            add(name, FAILED, problems[0].get('message') or problems[0].text or '')
        else:
            add(name, PASSED if case.find('skipped') is None else SKIPPED, '')
    # Go's plain tests are not in Ginkgo's report.
    with open(stem + '.log', encoding='utf-8', errors='replace') as f:
        for outcome, name in re.findall(r'^--- (PASS|FAIL|SKIP): (?!TestGinkgoSuite)(\S+)', f.read(), re.M):
            add(name, {'PASS': PASSED, 'FAIL': FAILED, 'SKIP': SKIPPED}[outcome], 'see the log')
    return results


def run(binary, suite, stem, reuse=False):
    if not (reuse and os.path.exists(stem + '.xml')):
        with contextlib.suppress(FileNotFoundError):
            os.remove(stem + '.xml')
        unshare = ['unshare', '--net'] + ['--map-root-user'] * (os.geteuid() != 0)
        done = subprocess.run([*unshare, sys.executable, os.path.abspath(__file__), '--inside',
                               json.dumps([binary, vars(suite), stem])])
        if done.returncode or not os.path.exists(stem + '.xml'):
            sys.exit('the run against %s did not finish; see %s.log' % (binary, stem))
    return read_results(stem)


def check(name, suite, reference, releases, options):
    """releases: Redis's and weft's. Returns the numbers of tests that passed and of problems."""
    stem = os.path.join(os.path.abspath(options.logs), name)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        on_redis = pool.submit(run, reference, suite, '%s-redis-%s' % (stem, releases[0]), options.reuse)
        on_weft = pool.submit(run, os.path.abspath(options.server), suite, '%s-weft-%s' % (stem, releases[1]))
        verdict = compare(on_redis.result(), on_weft.result(), read_differences(name),
                          is_older=releases[0] != releases[1])
    for problem in verdict.problems:
        print('  FAILED %s: %s' % (name, problem))
    print('%s: weft passes %d of the %d tests that Redis %s passes; %d are listed differences; '
          'the suite skips %d more for version %s' % (
              name, verdict.passed, verdict.total, releases[0], verdict.listed, verdict.skipped, releases[1]),
          flush=True)
    return verdict.passed, len(verdict.problems)


def check_modules(name, suite, server, topology, logs):
    """Like check(), for the tests of JSON.* and BF.*, which have no Redis to compare with."""
    suite.topology = topology
    stem = os.path.join(os.path.abspath(logs), '%s-%s' % (name, topology or 'default'))
    results = run(os.path.abspath(server), suite, stem)
    wanted = {test: (PASSED, '') for test in results if libraries.is_module_test(test)}
    verdict = compare(wanted, results, read_differences(name))
    for problem in verdict.problems:
        print('  FAILED %s: %s' % (name, problem))
    print('%s: weft passes %d of %d tests; %d are listed differences' % (
        name, verdict.passed, verdict.total, verdict.listed), flush=True)
    return verdict.passed, len(verdict.problems)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('words', nargs='*', metavar='SUITE', help=', '.join(libraries.SUITES))
    parser.add_argument('--server', default=servers.WEFT)
    parser.add_argument('--name', help='of the other suite in differences.txt')
    parser.add_argument('--replica', action='store_true', help='the other suite needs a replica on port 6380')
    parser.add_argument('--logs', default=LOGS)
    parser.add_argument('--reuse', action='store_true', help="take Redis's results from the last run's logs")
    parser.add_argument('--inside', help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.inside:
        binary, fields, stem = json.loads(options.inside)
        return run_inside(binary, libraries.Suite(**fields), stem)

    if options.name and not options.words:
        parser.error('--name needs a command')
    if not options.name and not set(options.words) <= set(libraries.SUITES):
        parser.error('the suites are ' + ', '.join(libraries.SUITES))
    reference = servers.find_peer(REFERENCE)
    if not reference:
        sys.exit('there is no Redis to compare with')
    with servers.Server(reference) as redis, servers.Server(options.server) as weft:
        releases = release_of(redis), release_of(weft)
    try:
        suites = ({options.name: libraries.Suite(os.getcwd(), options.words, options.replica)} if options.name else
                  {name: libraries.SUITES[name]() for name in options.words or libraries.SUITES})
        modules = {} if options.words else {name: make() for name, make in libraries.TESTING_MODULE_SUITES.items()}
    except debian_archive.Unavailable as error:
        sys.exit(str(error))
    os.makedirs(options.logs, exist_ok=True)
    counts = [check(name, suite, reference, releases, options) for name, suite in suites.items()]
    counts += [check_modules(name, suite, options.server, topology, options.logs)
               for name, suite in modules.items() for topology in (None, 'consistent')]
    passed, failed = map(sum, zip(*counts))
    print('%d passed, %d failed' % (passed, failed))
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
