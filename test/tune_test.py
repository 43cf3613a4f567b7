#!/usr/bin/python3
"""weft-tune: its statistics, search and judgement on made-up measurements (seeded), and short runs on real servers."""
import collections
import dataclasses
import itertools
import math
import os
import random
import re
import signal
import subprocess
import sys
import tempfile
import time
import types
import unittest

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path[:0] = [os.path.join(ROOT, 'tools'), os.path.join(ROOT, 'bench')]
from tune import Failure, judge, live, output, profile, result, search, stats  # noqa: E402
from tune.goal import Goal  # noqa: E402
from tune.rig import DEFAULT, Rig, share_out  # noqa: E402
import tuning_coverage  # noqa: E402
from tuning import SyntheticRig, random_search  # noqa: E402

BUILD = os.path.join(ROOT, 'build')
PORT = int(os.environ.get('WEFT_TEST_PORT', '21100'))
FLAT = (0,) * 9


class Statistics(unittest.TestCase):
    def test_interval_is_wilcoxons(self):
        """By counting: of all 2^10 ways to sign ten ranks, so many may fall into a tail, and one more rank sum not."""
        sums = sorted(sum(rank for rank, up in zip(range(1, 11), signs) if up)
                      for signs in itertools.product((0, 1), repeat=10))
        tail = sums[int(0.025 * len(sums))]
        values = [3 ** i for i in range(10)]
        averages = sorted((a + b) / 2 for a, b in itertools.combinations_with_replacement(values, 2))
        self.assertEqual(stats.interval(values), (averages[tail - 1], averages[27], averages[-tail]))

    def test_few_pairs_prove_nothing(self):
        self.assertEqual(stats.interval([-1] * 5).high, math.inf)
        self.assertEqual(stats.interval([-1] * 6).high, -1)

    def test_interval_holds_the_truth_in_95_percent(self):
        held = 0
        for seed in range(1000):
            rig = SyntheticRig(seed, 0.08)
            candidate = frozenset({('k0', '0')})
            low, _, high = judge.compare(rig, [candidate], 30, random.Random(str(seed)))[0]['cpu']
            held += low <= rig.truth(candidate)['cpu'] - rig.truth(DEFAULT)['cpu'] <= high
        self.assertTrue(930 <= held <= 970, held)

    def test_a_machine_that_gets_faster_shows_no_gain(self):
        """Who is always measured second would win every time."""
        class Warming(SyntheticRig):
            def trial(self, candidate, load):
                self.spent_s += 1
                return {m: cost - 0.03 * self.spent_s for m, cost in super().trial(candidate, load).items()}

        runs = [judge.compare(Warming(n, 0.01, FLAT), [DEFAULT], 30, random.Random(str(n))) for n in range(400)]
        self.assertLessEqual(sum(run[0]['cpu'].high < 0 for run in runs), 16)


def tuned(seed, noise, budget_s, **shape):
    rig, rng = SyntheticRig(seed, noise, **shape), random.Random(str(seed))
    return rig, judge.judge(rig, Goal(), search.evolve(rig, Goal(), budget_s, rng), judge.PAIRS, rng)


class Judgement(unittest.TestCase):
    def test_pure_noise_and_drift_give_no_gain(self):
        """The search always has a winner. Neither a gain nor a bias of the estimate comes of that."""
        verdicts = [tuned(seed, 0.08, 20, weights=FLAT)[1] for seed in range(200)]
        self.assertLessEqual(sum(verdict.is_gain for verdict in verdicts), 1)
        self.assertLessEqual(sum(verdict.intervals['cpu'].high < 0 for verdict in verdicts), 10)
        self.assertAlmostEqual(sum(verdict.intervals['cpu'].centre for verdict in verdicts) / 200, 0, delta=0.004)

    def test_the_one_line_that_matters_is_found_and_no_other_is_kept(self):
        verdicts = [tuned(seed, 0.04, 60, weights=(0.2,) + FLAT[1:])[1] for seed in range(40)]
        self.assertTrue(all(verdict.is_gain and 'k0' in dict(verdict.candidate) for verdict in verdicts))
        self.assertLessEqual(sum(len(verdict.candidate) > 1 for verdict in verdicts), 4)

    def test_a_gain_that_breaks_a_guard_is_refused_unless_allowed(self):
        trap = frozenset({('k8', '6')})
        for seed in range(20):
            rig, rng = SyntheticRig(seed, 0.03, FLAT, trap=0.2), random.Random(str(seed))
            self.assertFalse(judge.judge(rig, Goal(), trap, 30, rng).is_gain)
            self.assertTrue(judge.judge(rig, Goal(allowed={'p99': 150}), trap, 30, rng).is_gain)

    def test_the_luck_of_a_process_earns_no_line(self):
        class Lucky(SyntheticRig):
            def renew(self):
                self._luck = collections.defaultdict(lambda: self.rng.gauss(0, 0.1))

        line = frozenset({('k2', '0')})  # it needs a restart
        kept = [judge.prune(Lucky(n, 0.01, FLAT), Goal(), line, 30, random.Random(str(n))) for n in range(100)]
        self.assertLessEqual(sum(map(bool, kept)), 4)

    def test_a_guard_ends_at_the_percentage_that_is_printed(self):
        def broken(allowed, rate, p99):
            costs = {'throughput': -math.log(rate), 'p99': math.log(p99), 'memory': 0}
            return Goal(allowed=allowed).broken({m: stats.Interval(cost, cost, cost) for m, cost in costs.items()})

        halves = {'throughput': 50, 'p99': 50}
        self.assertEqual(broken(halves, 0.51, 1.49), [])
        self.assertEqual(broken(halves, 0.49, 1.51), ['throughput', 'p99'])
        self.assertEqual(broken({'throughput': 100}, 0.001, 1), [])

    def test_the_search_keeps_out_of_what_breaks_a_guard(self):
        for seed in range(20):
            rig, verdict = tuned(seed, 0.03, 60, trap=0.2)
            self.assertTrue(verdict.is_gain)
            self.assertNotIn(('k8', '6'), verdict.candidate)

    def test_the_smallest_space_and_no_budget(self):
        rig = SyntheticRig(1, 0.05, FLAT)
        rig.knobs = {'k0': rig.Knob(['3', '4'], False, '')}
        for budget_s in 0, 10:
            self.assertEqual(search.evolve(rig, Goal(), budget_s, random.Random(1)), {('k0', '4')})

    def test_races_keep_their_budget_and_beat_random_search(self):
        left = [0, 0]
        for seed in range(40):
            rig, rng = SyntheticRig(seed, 0.05), random.Random(str(seed))
            left[0] += rig.truth(search.evolve(rig, Goal(), 75, rng))['cpu']
            self.assertTrue(70 <= rig.spent_s <= 77, rig.spent_s)
            left[1] += rig.truth(random_search(rig, Goal(), 75, rng, 2)[0])['cpu']
        self.assertLess(left[0], 0.7 * left[1])


def excludes(interval, truth=0):
    return not interval.low <= truth <= interval.high


class BusyRig(SyntheticRig):
    """A neighbour comes and goes for several measurements at a time, and every second measurement is slower."""
    is_busy = is_second = False

    def _measure(self, candidate, length, luck):
        self.is_busy ^= self.rng.random() < 0.2
        self.is_second ^= True
        return {m: cost + 0.02 * self.is_second + self.rng.gauss(0, 0.03) + self.is_busy * self.rng.expovariate(8)
                for m, cost in super()._measure(candidate, length, luck).items()}


class Coverage(unittest.TestCase):
    LINE = frozenset({('k0', '0')})

    def test_the_intervals_of_a_report_hold_together(self):
        verdicts = [judge.judge(BusyRig(n, 0.02, FLAT), Goal(), self.LINE, 20, random.Random(str(n)))
                    for n in range(1000)]
        wrong = sum(any(map(excludes, verdict.intervals.values())) for verdict in verdicts)
        self.assertTrue(20 <= wrong <= 64, wrong)  # 5 % and two standard errors; far fewer means needless width

    def test_so_do_those_of_several_directives(self):
        class Additive(BusyRig):
            def truth(self, candidate):
                return dict.fromkeys(('cpu', 'throughput', 'p99', 'memory'), -0.3 * len(candidate))

        winner, wrong = frozenset((name, '0') for name in ('k0', 'k1', 'k2')), 0
        for seed in range(300):
            verdict = judge.judge(Additive(seed, 0.02), Goal(), winner, 20, random.Random(str(seed)))
            self.assertEqual(set(verdict.reasons), winner)
            wrong += (any(excludes(interval, -0.9) for interval in verdict.intervals.values()) or
                      any(excludes(interval, -0.3) for each in verdict.reasons.values() for interval in each.values()))
        self.assertLessEqual(wrong, 22)

    def test_a_directive_kept_by_chance_is_not_reported_with_that_chance(self):
        verdicts = [judge.judge(SyntheticRig(n, 0.08, FLAT), Goal(), self.LINE, 10, random.Random(str(n)))
                    for n in range(2000)]
        reported = [intervals['cpu'] for verdict in verdicts for intervals in verdict.reasons.values()]
        self.assertGreaterEqual(len(reported), 10)
        self.assertLessEqual(sum(map(excludes, reported)), 2)

    def test_a_process_that_favours_one_value_does_not_keep_it(self):
        class Biased(SyntheticRig):
            def slice(self, candidate, length=1):
                return self._measure(candidate, length, 30 * self._luck[candidate])

        kept = [judge.prune(Biased(n, 0.01, FLAT), Goal(), self.LINE, 30, random.Random(str(n))) for n in range(200)]
        self.assertLessEqual(sum(map(bool, kept)), 5)

    def test_the_fewest_pairs_still_give_bounds_and_a_gain(self):
        verdict = judge.judge(SyntheticRig(1, 0.001, FLAT, trap=0.2), Goal(allowed={'p99': 150}),
                              frozenset({('k8', '6')}), 6, random.Random(1))
        self.assertEqual((verdict.is_gain, verdict.pairs), (True, 8))
        self.assertTrue(all(math.isfinite(interval.high) for interval in verdict.intervals.values()))

    def test_the_intervals_of_a_live_verdict_hold_together(self):
        noise = random.Random(1)

        def measure(cost):
            return live.Window({m: noise.gauss(cost, 0.03) for m in ('cpu', 'throughput', 'p99', 'memory')}, False)

        trials = live.Trials(measure, Goal(), random.Random(2))
        wrong = sum(any(excludes(i, -0.2) for i in trials.verdict(0, -0.2).values()) for _ in range(300))
        self.assertLessEqual(wrong, 15)

    def test_the_benchmark_counts_comparisons_that_exclude_zero(self):
        zero = dict(cpu=0, throughput=0, p99=0, memory=0)
        clear, marginal, balanced, rest = range(1, 11), [1, 2, 3, 4, 5, 6, -7, 8, 9, 10], [1, -1] * 5, [1] * 9
        pairs = [[dict(zero, p99=difference), zero] for difference in (*clear, *marginal, *balanced, *rest)]
        self.assertEqual([row[1:7] for row in tuning_coverage.rows(pairs, 10)],
                         [['0', '0', '2', '0', '2', '33.3 %'], ['0', '0', '1', '0', '1', '66.7 %']])


class Results(unittest.TestCase):
    def text(self, cpu, p99=(0, 0, 0), is_gain=False, memory=(0, 0, 0)):
        rig = types.SimpleNamespace(busy_shares=[(1, 1)], server_cpus=[0], load_cpus=[1], version='1',
                                    profile=profile.Profile(), default={'k': '3'},
                                    knobs={'k': SyntheticRig.Knob([], False, 'A knob')})
        intervals = {m: stats.Interval(*i) for m, i in dict(cpu=cpu, p99=p99, throughput=cpu, memory=memory).items()}
        verdict = judge.Verdict({('k', '4')}, {('k', '4'): intervals}, intervals, 30, is_gain)
        text = result.text(rig, Goal(), verdict)
        self.assertEqual([line for line in text.splitlines() if line[:1] not in '#'], ['k 4'] * is_gain)
        return text

    def test_as_good_only_if_a_gain_is_excluded(self):
        self.assertIn('The defaults are as good', self.text((-0.02, 0, 0.02)))
        self.assertIn('the noise may hide one of 26 %', self.text((-0.3, -0.1, 0.01)))

    def test_an_unconfirmed_directive_is_marked(self):
        self.assertIn('not the part of this directive', self.text((-0.2, -0.1, 0.01), is_gain=True))
        self.assertNotIn('not the part of this directive', self.text((-0.2, -0.1, -0.01), is_gain=True))

    def test_the_memory_floor_is_mentioned_where_it_hides_changes(self):
        self.assertIn('at least 64 MiB', self.text((-0.02, 0, 0.02)))
        self.assertNotIn('at least 64 MiB', self.text((-0.02, 0, 0.02), memory=(0, 0.01, 0.02)))

    def test_guards_are_told(self):
        gain = (-0.2, -0.1, -0.05)
        self.assertIn('costs too much in p99', self.text(gain, (0.2, 0.3, 0.4)))
        self.assertIn('the interval may exceed', self.text(gain, (-0.1, 0.1, 0.4), True))
        self.assertNotIn('the interval may exceed', self.text(gain, (-0.1, 0, 0.1), True))


class Profiles(unittest.TestCase):
    def test_text_is_read_back(self):
        for name in os.listdir(os.path.join(ROOT, 'bench', 'profiles')):
            load = profile.read(os.path.join(ROOT, 'bench', 'profiles', name))
            for each in load, dataclasses.replace(load.varied(random.Random(1)), server={'maxmemory': '1000'}):
                self.assertEqual(profile.parse(each.text()), each)

    def test_a_file_is_read_however_it_was_saved(self):
        text = '# f\u00fcr uns\nkeys 5000\nmix get:1,set:3\n'
        saved = [(mark + text).replace('\n', end).encode(encoding)
                 for encoding in ('utf-8', 'utf-16-le', 'utf-16-be') for mark in ('', '\ufeff')
                 for end in ('\n', '\r\n', '\r')]
        saved += [text.encode('latin-1'), text.encode('utf-32'), text.encode() + b'\x1a',
                  b''.join(line.encode('utf-8-sig') for line in text.splitlines(True))]
        with tempfile.TemporaryDirectory() as folder:
            for data in saved:
                with open(folder + '/load', 'wb') as file:
                    file.write(data)
                self.assertEqual(profile.read(folder + '/load'), profile.Profile(keys=5000, mix='get:1,set:3'), data)
            with open(folder + '/load', 'wb') as file:
                file.write('# mine\r\nkeys none\r\n'.encode('utf-16'))
            self.assertRaisesRegex(Failure, 'load:2: keys needs', profile.read, folder + '/load')

    def test_faults_name_their_line(self):
        for line in ('keys', 'keys 0', 'keys 1 2', 'mix get:0', 'mix eval', 'dist normal', 'host example', 'rate -1',
                     'server cluster-seeds example:1', 'server maxmemory 1gb', 'server io --dir', 'server io'):
            with self.subTest(line), self.assertRaisesRegex(Failure, '^profile:2: '):
                profile.parse('# fine\n' + line)

    def test_large_data_is_scaled_down_with_its_limit(self):
        load = profile.parse('keys 20000000\nserver maxmemory 1000000000').fitted()
        self.assertEqual((load.keys, load.server), (2000000, {'maxmemory': '100000000'}))
        self.assertLessEqual(profile.parse('value-size 1000000').fitted().keys, 1074)
        self.assertLessEqual(profile.parse('mix zadd\ncollections 1\nelements 50000000').fitted().elements, 2000000)

    def test_unseen_loads_differ_a_little(self):
        loads = [profile.Profile(pipeline=16).varied(random.Random(seed)) for seed in range(30)]
        self.assertEqual(len({load.text() for load in loads}), 30)
        self.assertTrue(all(12 <= load.pipeline <= 20 and load.rate == 0 for load in loads))

    def test_data_that_fits_into_maxmemory_does_so_in_unseen_loads(self):
        full = profile.parse('keys 1000\nkey-size 20\nvalue-size 80\nserver maxmemory 100000')
        for seed in range(30):
            load = full.varied(random.Random(seed))
            wanted = max(100000, load.keys * 100, load.keys * (20 + int(load.value_size)))
            self.assertAlmostEqual(int(load.server['maxmemory']), wanted, delta=1)


class SpyingRig(Rig):
    """Has real servers, but no load: in place of costs it gives a server's directives and its process."""

    def __init__(self, text):
        super().__init__(profile.parse(text), BUILD, random.Random(1), PORT)

    def _fill(self, server, load):
        pass

    def _measure(self, server, load, seed, seconds):
        return dict(server.control.config('*'), pid=server.process.pid), None


class WhatIsMeasured(unittest.TestCase):
    def test_server_and_load_get_whole_cores(self):
        for cpus, server, load, wanted in (([0, 1, 2, 3], None, None, ([0, 2], [1, 3])), ([1], None, None, ([1], [1])),
                                           ([0, 1, 2, 3], [3], None, ([3], [0, 1, 2])),
                                           ([0, 1, 2, 3], None, [0], ([1, 2, 3], [0]))):
            self.assertEqual(share_out(cpus, server, load, lambda cpu: cpu % 2), wanted)

    def test_costs_from_two_generators(self):
        """Each has seen all of the server's CPU time, and its own requests."""
        rig = types.SimpleNamespace(server_cpus=[0, 1], load_cpus=[2, 3], _bench=lambda server, loads: [
            {'requests_per_s': rate, 'server_cpu_share': 1.6, 'own_cpu_share': share, 'latency_us': {'p99': p99}}
            for rate, share, p99 in ((300, 0.7, 50), (500, 0.4, 90))])
        server = types.SimpleNamespace(resident_bytes=lambda: 10 ** 9)
        costs, shares = Rig._measure(rig, server, profile.Profile(), 1, 0.1)
        for measure, wanted in {'cpu': 1.6 / 800, 'throughput': 1 / 800, 'p99': 90, 'memory': 10 ** 9}.items():
            self.assertAlmostEqual(costs[measure], math.log(wanted))
        self.assertEqual(shares, (0.8, 0.7))

    def test_the_example_loads_are_searched_over_their_directives(self):
        for name, wanted in (('large-values', {'io', 'reply-buffer-size', 'receive-buffer-size'}),
                             ('deep-pipelines', {'io', 'batch-commands', 'turn-target-us'}),
                             ('small-collections', {'packed-max-entries'})):
            with SpyingRig(profile.read(os.path.join(ROOT, 'bench', 'profiles', name + '.profile')).text()) as rig:
                self.assertLessEqual(wanted, set(rig.knobs))

    def test_a_slice_has_its_own_lines_and_none_of_the_last(self):
        with SpyingRig('server batch-commands 4') as rig:
            seen = [rig.slice(frozenset(lines.items()))
                    for lines in ({'batch-commands': '16'}, {'spin-us': '5'}, {'io': 'epoll'}, {})]
        self.assertEqual([(s['batch-commands'], s['spin-us'], s['io']) for s in seen],
                         [('16', '0', 'auto'), ('4', '5', 'auto'), ('4', '0', 'epoll'), ('4', '0', 'auto')])

    def test_a_trial_has_its_lines_over_those_of_its_load(self):
        with SpyingRig('server batch-commands 4\nserver spin-us 5\nserver maxmemory 100000000') as rig:
            load = dataclasses.replace(rig.profile, server={**rig.profile.server, 'maxmemory': '120000000'})
            seen = rig.trial(frozenset({('batch-commands', '16')}), (load, 1))
        self.assertEqual((seen['batch-commands'], seen['spin-us'], seen['maxmemory']), ('16', '5', '120000000'))


class RealServers(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = folder.name

    def start(self, text, *words):
        path = os.path.join(self.folder, 'profile')
        with open(path, 'w') as file:
            file.write(text)
        return subprocess.Popen([os.path.join(BUILD, 'weft-tune'), '--profile', path, '--port', str(PORT), *words],
                                stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
                                env=dict(os.environ, TMPDIR=self.folder, WEFT_REQUIREPASS='not for scratch servers'))

    def test_a_run_ends_with_a_verdict(self):
        """Which one depends on what is measured. That a planted default is found, `make evolve-evidence` shows."""
        tune = self.start('mix get\nkeys 1000\nconnections 2\nrate 5000\nserver spin-us 5\n',
                          '--only', 'spin-us', '--minutes', '0', '--pairs', '6')
        text, progress = tune.communicate()
        self.assertEqual(tune.returncode, 0, progress)
        self.assertRegex(text, r'#     CPU per request [-+]\d')
        self.assertRegex(text, r'\A(#.*\n|\n)+(spin-us \d+\n)?\Z')
        self.assertEqual(os.listdir(self.folder), ['profile'])

    def test_every_command_and_every_value_of_every_knob_runs(self):
        load = profile.Profile(mix=','.join(profile.COMMANDS), keys=300, collections=30, connections=3, rate=20000,
                               ttl='100-200', server={'maxmemory': '200000000', 'maxmemory-policy': 'allkeys-lru'})
        cpu = min(os.sched_getaffinity(0))
        with Rig(load, BUILD, random.Random(1), PORT, load_cpus=[cpu, cpu], slice_s=0.03) as rig:
            for step in range(max(len(knob.values) for knob in rig.knobs.values())):
                values = {name: knob.values[step % len(knob.values)] for name, knob in rig.knobs.items()}
                costs = rig.slice(search.candidate_of(rig, values))
                self.assertLess(math.exp(-costs['throughput']), 1.9 * load.rate, 'each generator has its share')

    def test_a_load_that_is_refused_is_no_result(self):
        for line, why in ('server maxmemory 1', 'the server rejected some commands .*: .*OOM'), ('rate 1', 'a rate '):
            tune = self.start(line, '--minutes', '0')
            text, progress = tune.communicate()
            self.assertEqual((tune.returncode, text), (1, ''))
            self.assertRegex(progress, 'weft-tune: ' + why)

    def test_a_failed_run_leaves_the_output_path_as_it_was(self):
        new, old, link = (os.path.join(self.folder, name) for name in ('new', 'old', 'link'))
        output.write(old, 'spin-us 5\n')
        os.symlink('missing', link)
        for path in new, old, link:
            self.assertIn('too low to measure', self.start('rate 1', '--output', path).communicate()[1])
        self.assertEqual(sorted(os.listdir(self.folder)), ['link', 'old', 'profile'])
        with open(old) as file:
            self.assertEqual(file.read(), 'spin-us 5\n')

    def test_an_unwritable_output_path_fails_before_the_run(self):
        tune = self.start('rate 1', '--output', os.path.join(self.folder, 'missing', 'new'))
        self.assertIn('No such file or directory', tune.communicate()[1])

    def test_a_failed_write_leaves_no_new_file(self):
        with self.assertRaises(UnicodeEncodeError):
            output.write(os.path.join(self.folder, 'new'), '\ud800')
        self.assertEqual(os.listdir(self.folder), [])

    def test_no_server_outlives_it(self):
        def servers():
            listing = subprocess.run(['ps', '-eww', '-o', 'args'], stdout=subprocess.PIPE, text=True).stdout
            return re.findall('weft-server .*' + re.escape(self.folder), listing)

        for number in signal.SIGTERM, signal.SIGKILL:
            with self.start('keys 1000\n') as tune:
                self.assertIn('Searching', tune.stderr.readline())
                while not servers():
                    self.assertIsNone(tune.poll())
                time.sleep(0.2)
                tune.send_signal(number)
            deadline = time.monotonic() + 20
            while servers() and time.monotonic() < deadline:
                time.sleep(0.05)
            self.assertEqual(servers(), [])
            if number == signal.SIGTERM:
                self.assertEqual(os.listdir(self.folder), ['profile'])


if __name__ == '__main__':
    unittest.main()
