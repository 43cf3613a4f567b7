#!/usr/bin/python3
"""test/run.py: its tiers, its schedule, how it counts, and which tests belong to a changed file."""
import contextlib
import glob
import io
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import threading
import unittest
from unittest import mock

import run
from runner import builds, changes, jobs, programs, schedule, skips, submission, suites, times
from support import jitter

ROOT = pathlib.Path(jobs.ROOT)
TIMEOUT_S = 120


def job(name, **fields):
    return jobs.Job(name, name, **{'words': (), 'seconds': 1, **fields})


def result(name, passed=1, failed=0, text=''):
    return programs.Result(name, name, passed, failed, 'log', text, 0, 0)


class Tiers(unittest.TestCase):
    def test_every_test_program_is_in_a_tier_or_has_a_make_target(self):
        rules = ''.join(path.read_text() for path in ROOT.glob('mk/*.mk'))
        found = set(glob.glob('test/**/*_test.py', root_dir=ROOT, recursive=True))
        left = {path for path in found - {suite.program for suite in suites.ALL} if path not in rules}
        self.assertEqual(left, set())

    def test_the_table_names_only_what_exists(self):
        names = [suite.name for suite in suites.ALL]
        self.assertEqual(len(names), len(set(names)))
        self.assertEqual((suites.ON_EPOLL | suites.ON_RELEASE | suites.CUT | suites.ROTATING) - set(names), set())
        for suite in suites.ALL:
            self.assertTrue((ROOT / suite.program).is_file(), suite.program)
            for start in suite.covers:
                self.assertTrue(glob.glob(start + '*', root_dir=ROOT), start)
        self.assertEqual({name for name, _ in skips.read_expected()} - {*names, *jobs.unit_sources()}, set())

    def test_the_quick_tier_has_every_area(self):
        areas = {os.path.dirname(path) for path in glob.glob('test/blackbox/*/*_test.py', root_dir=ROOT)}
        self.assertEqual(areas - {os.path.dirname(suite.program) for suite in suites.QUICK}, set())

    def test_the_quick_tier_compiles_the_sources_once_and_installs_nothing_more(self):
        targets = {target for build in builds.plan(jobs.of_tier('quick')) for target in build.targets}
        self.assertIn('build/sim/weft-server', targets)
        self.assertEqual({target for target in targets if not target.startswith('build/sim/')},
                         {'build/weft-sim', *builds.HELPERS})

    def test_suites_of_clusters_run_with_dchecks(self):
        for area in 'archive', 'cluster', 'home', 'placement', 'upgrade':
            found = run.jobs_named(str(ROOT / 'test/blackbox' / area), jobs.of_tier('slow'))
            self.assertEqual({job.needs[0] for job in found}, {'build/sim/weft-server'})

    def test_one_test_of_a_suite_in_parts_is_repeated(self):
        got = subprocess.run([sys.executable, ROOT / 'test/run.py', '--list', '--repeat', '2', 'home:one'],
                             capture_output=True, text=True)
        self.assertEqual(got.stdout.split(), ['home:one@1', 'home:one@2'])
        self.assertEqual({job.words[-3:] for job in run.jobs_named('home:one', jobs.of_tier('quick'))},
                         {('--shards', '2', 'one')})

    def test_servers_are_built_before_other_programs(self):
        names = [build.name for build in builds.plan(jobs.of_tier('quick') + jobs.of_tier('slow'))]
        self.assertEqual(names[:3], ['build-packages', 'build-sim-server', 'build-release-server'])
        self.assertEqual(names[-1], 'build-sim-units')

    def test_another_server_is_not_built(self):
        cut = jobs.of_cut('/bin/true')
        self.assertEqual({job.suite for job in cut}, suites.CUT)
        self.assertEqual([job.name for job in cut if '/bin/true' not in job.words], [])
        self.assertEqual([target for job in cut for target in job.needs if 'weft-server' in target], [])


class Submissions(unittest.TestCase):
    def setUp(self):
        self.everything = jobs.of_all_tiers()
        self.turns = [self.choose('%x' % commit) for commit in range(16, 16 + submission.TURNS)]

    def choose(self, commit, *files):
        return {job.name for job in submission.choose(self.everything, commit, files)}

    def test_each_job_runs_always_or_in_exactly_one_turn(self):
        counts = {job.name: sum(job.name in turn for turn in self.turns) for job in self.everything}
        self.assertEqual(set(counts.values()), {1, submission.TURNS})
        self.assertEqual([counts[name] for name in ('spin', 'wire', 'unit-heap_test', 'small-start-asan')], [1] * 4)

    def test_only_the_listed_suites_ever_rest(self):
        for turn in self.turns:
            ran = {job.suite for job in self.everything if job.name in turn}
            self.assertLessEqual({job.suite for job in self.everything} - ran, suites.ROTATING)

    def test_a_suite_runs_in_every_turn_while_its_files_differ(self):
        for commit in range(submission.TURNS):
            chosen = self.choose('%x' % commit, 'test/spin/run.py', 'tools/mutate.py', 'test/unit/base/heap_test.c')
            self.assertEqual(chosen, self.turns[commit] | {'spin', 'mutants', 'unit-heap_test'})


class Times(unittest.TestCase):
    def test_every_suite_has_a_recorded_time(self):
        wanted = {job.group for job in jobs.of_all_tiers() if not job.is_unit}
        self.assertEqual(wanted - set(times.read(times.RECORD)), set(), 'run test/run.py --record with these names')

    def test_each_area_keeps_its_budget(self):
        cost = submission.cost_by_area()
        self.assertEqual(set(cost), set(times.BUDGETS))
        self.assertEqual({area: round(cpu_s) for area, cpu_s in cost.items() if cpu_s > times.BUDGETS[area]}, {})

    def test_the_record_adds_up_parts_and_takes_only_what_has_passed(self):
        path = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix='weft-runner-')), 'times.txt')
        times.write(path, {name: times.Time(9, 9) for name in ('good', 'bad', 'cut', 'other', 'gone')})
        ran = [job('%s.%d' % (group, part), group=group) for group in ('good', 'bad', 'cut') for part in (1, 2)]
        results = [result(each.name, failed=each.name == 'bad.2')._replace(seconds=3, cpu_s=2) for each in ran[:-1]]
        times.update_record(ran, [*results, result('build-sim-server')], {'good', 'bad', 'cut', 'other'}, path)
        self.assertEqual(times.read(path), {'good': (6, 4), 'bad': (9, 9), 'cut': (9, 9), 'other': (9, 9)})


class Counts(unittest.TestCase):
    def setUp(self):
        self.dir = self.enterContext(tempfile.TemporaryDirectory(prefix='weft-runner-'))

    def run_shell(self, script, **fields):
        got = programs.run_job(job('x', words=('sh', '-c', script), **fields), self.dir, 1)
        return got.passed, got.failed

    def summarize(self, is_strict, *results):
        with contextlib.redirect_stdout(io.StringIO()) as out:
            run.summarize(list(results), is_strict, 0)
        return out.getvalue()

    def test_a_suite_that_is_cut_short_fails(self):
        self.assertEqual(self.run_shell('echo 3 passed, 0 failed'), (3, 0))
        self.assertEqual(self.run_shell('echo 3 passed, 2 failed; exit 1'), (3, 2))
        self.assertEqual(self.run_shell('echo 3 passed, 0 failed; exit 1'), (3, 1))
        self.assertEqual(self.run_shell('echo 3 passed, 0 failed; echo more'), (0, 1))
        self.assertEqual(self.run_shell('true'), (0, 1))

    def test_a_unit_program_that_crashes_or_counts_nothing_fails(self):
        self.assertEqual(self.run_shell('echo "[  PASSED  ] 4 test(s)."', is_unit=True), (4, 0))
        self.assertEqual(self.run_shell('echo "[  PASSED  ] 4 test(s)."; kill -9 $$', is_unit=True), (4, 1))
        self.assertEqual(self.run_shell('true', is_unit=True), (0, 1))

    def test_an_unexpected_skip_fails_only_a_strict_run(self):
        for skipping in (result('wire', text='  skipped one: no tool\n'), result('wire', text='[  SKIPPED ] one\n'),
                         result('race', passed=0)):
            self.assertRegex(self.summarize(True, skipping), r'(?s)Skipped, but not in .* passed, 1 failed\n$')
            self.assertRegex(self.summarize(False, skipping), r'(?s)Skipped, but not in .* passed, 0 failed\n$')

    def test_the_summary_names_each_failure_at_its_end(self):
        text = '  ok one (1 s)\n  FAILED two\n      Traceback\n      Error: why\n  FAILED at the end: dead\n'
        said = self.summarize(False, result('wire', failed=2, text=text), result('unit', failed=1), result('good'))
        self.assertEqual(said.split('\n')[-8:-3], ['Failed:', '    wire: two: Error: why', '    wire: at the end: dead',
                                                   '    unit', ''])

    def test_a_skip_is_expected_only_of_its_own_suite(self):
        suite, pattern = skips.read_expected()[0]
        text = 'skipped ' + pattern
        self.assertRegex(self.summarize(True, result(suite, text=text)), r'(?s)as expected.* passed, 0 failed\n$')
        self.assertRegex(self.summarize(True, result('other', text=text)), r' passed, 1 failed\n$')

    def test_the_parts_of_a_suite_run_each_test_once(self):
        program = pathlib.Path(self.dir, 'parts.py')
        program.write_text('import sys\nsys.path.insert(0, "test/support")\nimport harness\n'
                           'suite = harness.Suite("parts")\n'
                           + ''.join('@suite.test\ndef t%d(t): print("ran", %d)\n' % (n, n) for n in range(7))
                           + 'suite.main()\n')
        parts = jobs.of_suite(suites.waiting('parts', '%s --server {server}' % program, parts=3), 'sim', '/bin/true')
        results = [programs.run_job(part, self.dir, 1) for part in parts]
        self.assertEqual([got.passed for got in results], [3, 2, 2])
        self.assertEqual(sorted(line for got in results for line in got.text.split('\n') if line.startswith('ran')),
                         ['ran %d' % n for n in range(7)])

    def test_an_unknown_name_is_an_error(self):
        got = subprocess.run([sys.executable, ROOT / 'test/run.py', 'wire', 'wirx'], capture_output=True, text=True)
        self.assertEqual(got.returncode, 1)
        self.assertIn('"wirx"', got.stderr)


class Schedule(unittest.TestCase):
    def test_a_suite_runs_beside_later_builds_and_after_its_own(self):
        ran, made = threading.Event(), []

        def run_build(build):
            self.assertTrue(build.name == 'server' or ran.wait(TIMEOUT_S))
            made.extend(build.targets)
            return result(build.name)

        def run_job(job, slot):
            self.assertLessEqual(set(job.needs), set(made))
            ran.set()
            return result(job.name)
        planned = [builds.Build(name, 'sim', [name]) for name in ('server', 'units')]
        todo = [job('unit', needs=('units',), seconds=9), job('suite', needs=('server',))]
        names = [got.name for got in schedule.run_all(planned, todo, run_build, run_job, 1)]
        self.assertEqual((names[0], names[-1], len(names)), ('server', 'unit', 4))

    def test_nothing_starts_after_a_failed_build(self):
        planned = [builds.Build(name, 'sim', [name]) for name in ('server', 'units')]
        got = schedule.run_all(planned, [job('suite', needs=('server',))], lambda build: result(build.name, 0, 1),
                               lambda job, slot: result(job.name), 2)
        self.assertEqual([(each.name, each.failed) for each in got], [('server', 1)])

    def test_many_waiting_suites_share_a_cpu_and_few_busy_ones(self):
        for waits, cpus, at_once in (False, 1, 2), (False, 3, 6), (True, 1, 6), (True, 64, schedule.MAX_JOBS):
            meeting, slots = threading.Barrier(at_once, timeout=TIMEOUT_S), set()

            def run_job(job, slot):
                slots.add(slot)
                meeting.wait()
                return result(job.name)
            todo = [job(str(n), waits=waits) for n in range(3 * at_once)]
            self.assertEqual(len(list(schedule.run_all([], todo, None, run_job, cpus))), len(todo))
            self.assertEqual(len(slots), at_once)


class Jitter(unittest.TestCase):
    def test_it_pauses_a_process_but_continues_none_that_the_test_has_stopped(self):
        gaps = threading.Semaphore(0)

        def sleep(seconds):
            gaps.release()
            threading.Event().wait(0.002)
        self.enterContext(mock.patch.dict(os.environ, WEFT_JITTER='1'))
        self.enterContext(mock.patch.object(jitter, 'time', mock.Mock(sleep=sleep)))
        process = self.enterContext(jitter.Process(['sleep', str(TIMEOUT_S)]))
        self.addCleanup(process.kill)
        for event, code in (os.WSTOPPED, os.CLD_STOPPED), (os.WCONTINUED, os.CLD_CONTINUED):
            self.assertEqual(os.waitid(os.P_PID, process.pid, event | os.WEXITED).si_code, code)
        process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, process.pid, os.WSTOPPED)
        gaps = threading.Semaphore(0)
        for _ in range(10):
            self.assertTrue(gaps.acquire(timeout=TIMEOUT_S))
        self.assertIsNone(os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WCONTINUED | os.WNOHANG))


class Changes(unittest.TestCase):
    def test_a_source_file_has_the_tests_that_it_or_its_header_names(self):
        self.assertEqual(changes.tests_of('src/base/chain.h'), {'unit-chain_test'})
        self.assertEqual(changes.tests_of('src/base/chain.c'), {'unit-chain_test'})
        self.assertEqual(changes.tests_of('src/admin/top_commands.c'), {'top'})
        self.assertEqual(changes.tests_of('src/command/modules.c'), {'script'})
        self.assertEqual(changes.tests_of('src/config/config_audit.c'), {'config-files', 'config-warnings'})
        self.assertLessEqual({'unit-crdt_parts_test', 'unit-crdt_edits_test'},
                             changes.tests_of('src/crdt/partition/crdt.h'))

    def test_every_file_of_the_server_has_tests(self):
        files = [path for path in glob.glob('src/**', root_dir=ROOT, recursive=True) if (ROOT / path).is_file()]
        self.assertEqual([path for path in files if not changes.tests_of(path)], [])

    def test_a_test_belongs_to_itself_and_a_helper_to_its_users(self):
        self.assertEqual(changes.tests_of('test/blackbox/clients/acl_test.py'), {'acl-1', 'acl-4'})
        self.assertEqual(changes.tests_of('test/unit/base/heap_test.c'), {'unit-heap_test'})
        self.assertEqual(changes.tests_of('test/support/radosgw.py'), {'s3'})
        self.assertIn('unit-list_test', changes.tests_of('test/unit/support/drawn_limits.h'))
        self.assertEqual(changes.tests_of('LICENSE'), set())

    def test_git_names_what_differs_from_the_upstream_branch(self):
        top = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix='weft-runner-')))

        def git(directory, *words):
            subprocess.run(['git', '-c', 'user.name=test', '-c', 'user.email=test@example.com', *words], check=True,
                           cwd=top / directory, capture_output=True)
        with self.assertRaises(changes.GitFailed):
            changes.changed_files(root=top)
        git('', 'init', 'first')
        for name in 'same', 'edited', 'committed', 'deleted':
            (top / 'first' / name).write_text(name)
        git('first', 'add', '.')
        git('first', 'commit', '-m', 'Begin')
        git('', 'clone', 'first', 'second')
        (top / 'second/committed').write_text('new')
        git('second', 'commit', '-am', 'Change')
        for name in 'edited', 'néw file':
            (top / 'second' / name).write_text('new')
        (top / 'second/deleted').unlink()
        self.assertEqual(changes.changed_files(root=top / 'first'), [])
        self.assertEqual(changes.changed_files(root=top / 'second'), ['committed', 'deleted', 'edited', 'néw file'])
        self.assertEqual(changes.changed_files('HEAD', top / 'second'), ['deleted', 'edited', 'néw file'])
        with self.assertRaises(changes.GitFailed):
            changes.changed_files('nowhere', top / 'second')


if __name__ == '__main__':
    unittest.main()
