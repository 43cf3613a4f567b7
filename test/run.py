#!/usr/bin/python3
"""Builds what tests need, runs them side by side, and counts. docs/internals/testing.md describes the tiers.

    test/run.py [--tier quick|slow|sanitize]...     the quick tier by default
    test/run.py NAME...                             the suites and unit tests whose names start so, of any tier
    test/run.py SUITE:TEST... | DIRECTORY/...       one test of a suite; the suites in a directory
    test/run.py --repeat 10 --jitter NAME...        to find races in a new test
    test/run.py --changed [--base COMMIT] [FILE...] those that belong to the changed files, or to these
    test/run.py --submission                        all tiers, with some suites in turns (runner/submission.py)
    test/run.py --record NAME...                    also note their times in runner/times.txt
    test/run.py --cut --server PATH                 a broad choice of short suites, for a packaged server

The suites are listed in runner/suites.py, and their logs and times go to build/test-logs/. The summary repeats all that
they have skipped. The last line is "N passed, N failed", the sum.

Each suite runs once, beside others: a failure is never retried, and no suite may depend on having a CPU to itself.
"""
import argparse
import os
import re
import signal
import sys
import time

from runner import builds, changes, jobs, programs, schedule, skips, submission, times

sys.path.insert(0, os.path.join(jobs.ROOT, 'test', 'support'))
LOGS = os.path.join(jobs.ROOT, 'build', 'test-logs')
FIRST_PORT = 12000    # the ports of all jobs stay below those that the kernel assigns
PORTS_PER_JOB = 1000


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--tier', action='append', choices=jobs.TIERS)
    parser.add_argument('--submission', action='store_true', help='what CI runs for this commit')
    parser.add_argument('--record', action='store_true', help='note the times of the suites that pass')
    parser.add_argument('--changed', action='store_true', help='take the names for files; by default ask git')
    parser.add_argument('--base', help='the commit to compare with; by default the upstream branch, or else HEAD')
    parser.add_argument('--cut', action='store_true')
    parser.add_argument('--server', help='test this server, and build none')
    parser.add_argument('--cpus', type=int, default=len(os.sched_getaffinity(0)), help='to fill; by default all')
    parser.add_argument('--jobs', type=int, default=schedule.MAX_JOBS, help='at most so many tests at a time')
    parser.add_argument('--repeat', type=int, default=1, metavar='N', help='run each N times; every failure counts')
    parser.add_argument('--jitter', action='store_true', help='pause the servers at random (support/jitter.py)')
    parser.add_argument('--strict', action='store_true', help='fail on a skip that is not in ' + skips.EXPECTED)
    parser.add_argument('--list', action='store_true', help='only print the names')
    parser.add_argument('names', nargs='*')
    options = parser.parse_args()
    if min(options.cpus, options.jobs, options.repeat) < 1:
        parser.error('--cpus, --jobs and --repeat must be at least 1')
    if options.submission and (options.names or options.tier or options.changed or options.cut):
        parser.error('--submission chooses the tests itself')
    if options.server and not os.access(options.server, os.X_OK):
        parser.error('--server: %s is not a program' % options.server)
    return options


def jobs_of_changes(options):
    """They all use the build of the quick tier, so that src/ is compiled once."""
    for path in options.names:
        if not os.path.isfile(path):
            sys.exit('%s is not a file' % path)
    try:
        files = [os.path.relpath(path, jobs.ROOT) for path in options.names] or changes.changed_files(options.base)
    except changes.GitFailed as error:
        sys.exit('Cannot tell which files have changed (%s). Name them: make check FILES=...' % error)
    if not files:
        print('No file has changed. BASE=HEAD~1 checks the last commit, and FILES=... any files.')
    tests = {path: changes.tests_of(path) for path in files}
    for path in files:
        if not tests[path]:
            print('no test belongs to ' + path)
    wanted = set().union(*tests.values())
    return [job for tier in ('quick', 'slow') for job in jobs.of_tier(tier, options.server, 'sim')
            if job.suite in wanted]


def jobs_of_submission(options):
    import releases
    try:
        commit, files = changes.head(), changes.changed_files(releases.COMMITS[releases.LAST])
    except changes.GitFailed as error:
        sys.exit('--submission needs the git history since the last release (%s)' % error)
    everything = jobs.of_all_tiers(options.server)
    chosen = submission.choose(everything, commit, files)
    resting = {job.suite for job in everything} - {job.suite for job in chosen}
    print('Not in this turn: ' + ' '.join(sorted(resting)), file=sys.stderr)
    return chosen


def jobs_named(name, candidates):
    if '/' in name:
        path = os.path.relpath(name, jobs.ROOT)
        return [job for job in candidates if any(word.startswith(path) for word in job.words)]
    suite, _, test = name.partition(':')
    if test:
        return [jobs.of_test(job, test) for job in candidates if job.suite == suite and not job.is_unit]
    return [job for job in candidates if job.name.startswith(name)]


def choose_jobs(options):
    if options.submission:
        return jobs_of_submission(options)
    if options.changed:
        return jobs_of_changes(options)
    # Without --tier, a name is looked for among the sanitizers only if the other tiers do not have it.
    tiers = options.tier or (['quick', 'slow'] if options.names else ['quick'])
    chosen = jobs.of_cut(options.server) if options.cut else [
        job for tier in dict.fromkeys(tiers) for job in jobs.of_tier(tier, options.server)]
    if not options.names:
        return chosen
    others = [] if options.tier or options.cut else jobs.of_tier('sanitize', options.server)
    named = []
    for name in options.names:
        found = jobs_named(name, chosen) or jobs_named(name, others)
        if not found:
            sys.exit('No suite or unit test has a name that starts with "%s". See test/run.py --list.' % name)
        named += found
    return list(dict.fromkeys(named))


def find_reference():
    """The real server to compare with is unpacked once, before the suites need it."""
    import server as servers
    reference = servers.find_reference()
    if reference:
        os.environ['WEFT_REFERENCE'] = reference
        for tool in ('cli', 'benchmark'):
            path = re.sub(r'server$', tool, reference)
            if os.path.exists(path):
                os.environ.setdefault('WEFT_REDIS_' + tool.upper(), path)
        print('reference: ' + servers.version(reference), flush=True)


def show(result):
    counts = '%6d passed %4d failed' % (result.passed, result.failed)
    if result.suite is None:
        counts = '%25s' % ('failed' if result.failed else 'built')
    print('%-38s %s %7.1f s %6.1f s of CPU' % (result.name, counts, result.seconds, result.cpu_s), flush=True)


def summarize(results, is_strict, seconds):
    """Prints the failures, the skips and the totals. Returns the number of failures."""
    for result in results:
        if result.failed:
            lines = result.text.strip().split('\n')[-120:]
            print('\n======== %s failed; %s\n%s' % (result.name, os.path.relpath(result.log), '\n'.join(lines)))
    tests = sorted(result for result in results if result.suite)
    expected, unexpected = skips.read_expected(), 0
    for heading, kind in ('Skipped, as expected:', True), ('Skipped, but not in %s:' % skips.EXPECTED, False):
        lines = ['    %s: %s' % (result.name, skip) for result in tests for skip in skips.skips_of(result)
                 if skips.is_expected(result.suite, skip, expected) == kind]
        if lines:
            print('\n' + '\n'.join([heading, *lines]))
        unexpected = len(lines)
    failed = sum(result.failed for result in results) + (unexpected if is_strict else 0)
    failures = [line for result in results if result.failed for line in programs.name_failures(result)]
    if failures:
        print('\n' + '\n    '.join(['Failed:', *failures]))
    print('\n%d suites and unit programs, %.0f s, %.0f s of CPU, of which %.0f for builds' % (
        len(tests), seconds, sum(r.cpu_s for r in results), sum(r.cpu_s for r in results if not r.suite)))
    print('%d passed, %d failed' % (sum(result.passed for result in results), failed))
    return failed


def main():
    options = parse_options()
    chosen = jobs.repeated(choose_jobs(options), options.repeat)
    if options.list:
        print('\n'.join(job.name for job in chosen))
        return 0
    if options.jitter:
        os.environ['WEFT_JITTER'] = '1'
    os.makedirs(LOGS, exist_ok=True)
    began = time.monotonic()
    if not all(job.is_unit for job in chosen):
        find_reference()
    first_port = int(os.environ.get('WEFT_TEST_PORT', FIRST_PORT))

    def run_build(build):
        print('%s has started; its log is %s/%s.log' % (build.name, os.path.relpath(LOGS), build.name), flush=True)
        return builds.run(build, LOGS, options.cpus)

    def run_job(job, slot):
        return programs.run_job(job, LOGS, first_port + slot * PORTS_PER_JOB)

    results = []
    for result in schedule.run_all(builds.plan(chosen), chosen, run_build, run_job, options.cpus, options.jobs):
        results.append(result)
        show(result)
    times.write(os.path.join(LOGS, 'times.txt'), times.measured(chosen, results))
    if options.record:
        times.update_record(chosen, results, {job.group for job in jobs.of_all_tiers()})
    if options.submission:
        print('\n' + '\n'.join(times.report(chosen, results)))
    return 1 if summarize(results, options.strict, time.monotonic() - began) else 0


def interrupted(number, frame):
    programs.kill_all()
    os._exit(130)


if __name__ == '__main__':
    signal.signal(signal.SIGINT, interrupted)
    signal.signal(signal.SIGTERM, interrupted)
    sys.exit(main())
