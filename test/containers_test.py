"""Tests of bench/containers that need no engine: the report's arithmetic, the checks of replies, cores and cgroups.

    test/containers_test.py [-v] [TestClass[.test]]
"""
import collections
import glob
import json
import os
import pathlib
import sys
import tempfile
import types
import unittest

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path.insert(0, os.path.join(ROOT, 'bench', 'containers'))
import compare  # noqa: E402
import host  # noqa: E402
import report  # noqa: E402

THREADED = 'Redis 8.0, io-threads 2'
# Three rounds of two seconds: thousands of requests, ms of CPU, p99.
ROUNDS = {'weft': [(400, 800, 900), (200, 600, 500), (600, 600, 700)],
          'Redis 8.0': [(100, 400, 300), (100, 500, 400), (900, 1800, 600)],
          THREADED: [(200, 2000, 2000), (250, 2500, 2000), (150, 1500, 100)]}


def made_up(**changes):
    servers = [{'name': name, 'is_weft': name == 'weft', 'image': 'x', 'image_id': '1', 'origin': 'official',
                'version': '1', 'allocator': 'a', 'io': 'io_uring', 'shards': '2', 'arguments': [],
                'cgroup_version': 2, 'filled_bytes': 100 << 20} for name in ROUNDS]
    slices = [{'round': i + 1, 'load': 'GET', 'server': name, 'requests': thousands * 1000, 'elapsed_s': 2,
               'p50_us': 50, 'p99_us': p99, 'cpu_ns': ms * 10**6, 'throttled_ns': 4 * 10**6 * i,
               'memory_bytes': (130 - 10 * i) << 20, 'generator_share': 0.95 if name == 'weft' or i == 0 else 0.5,
               'others_share': 0.01 * i, 'settle_ns': 6 * 10**8 * i}
              for name, rounds in ROUNDS.items() for i, (thousands, ms, p99) in enumerate(rounds)]
    slices.append(slices.pop(0))
    return {'mode': 'memory', 'command': 'run.sh', 'engine': 'podman', 'connections': 50, 'value_bytes': 64,
            'rounds': 3, 'seconds': 2, 'keys': 10, 'cpus': 2, 'memory_mib': 1024,
            'layout': {'servers': [0, 1], 'load': [2]},
            'host': {'date': '2026-01-01', 'commit': 'c', 'cpu': 'c', 'cores': 4, 'threads': 4, 'is_virtual': False,
                     'memory_bytes': 1 << 33, 'kernel': '6', 'huge_pages': 'never'},
            'groups': [{'title': 't', 'servers': servers, 'slices': slices, 'is_logged': True,
                        'loads': [{'name': 'GET', 'rate': 0}]}],
            **changes}


class Report(unittest.TestCase):
    def test_figures(self):
        text = report.to_markdown(made_up())
        self.assertIn('| GET | weft | 200,000 (100,000–300,000) † | 2.00 (1.00–3.00) | 50.0 (50.0–50.0) | '
                      '700 (500–900) | 12 | 1 % | 1.2 |', text)
        self.assertIn('| GET | Redis 8.0 | 50,000 (50,000–450,000) | 4.00 (2.00–5.00) |', text)
        self.assertIn('| 100 | 130 |', text)

    def test_ratios_pair_rounds_and_take_the_better_redis_for_each_figure(self):
        self.assertIn('| weft ÷ Redis 8.0 | GET | 2.00 (0.80–4.00) unclear | 0.50 (0.50–0.60) weft | '
                      '1.00 (1.00–1.00) unclear | 1.25 (1.17–3.00) **Redis** |',
                      report.to_markdown(made_up(rounds=5)))

    def test_who_is_ahead(self):
        for figure, rounds, word in (((2, 1.5, 3), 5, 'weft'), ((.5, .4, .9), 5, '**Redis**'),
                                     ((2, 2, 2), 4, 'unclear'), ((1.04, 1.03, 1.06), 9, 'unclear')):
            self.assertEqual(report.show_ratio(report.Spread(*figure), report.THROUGHPUT, rounds).split()[-1], word)

    def test_numbers(self):
        self.assertEqual([report.number(x) for x in (1234567, 999.6, 99.96, 12.34, 9.996, 0.456)],
                         ['1,230,000', '1,000', '100', '12.3', '10.0', '0.46'])

    def test_caveats_follow_the_facts(self):
        def changed(part, **changes):
            facts = made_up()
            facts['groups'][0][part][0].update(changes)
            return facts

        for words, facts in (('no cores of its own', made_up(layout={'servers': [], 'load': []})),
                             ('Redis 7.0 stands in', made_up(stand_in='Redis 7.0')),
                             ('one figure of 16', made_up(rounds=5)),
                             ('huge pages', made_up(host=dict(made_up()['host'], huge_pages='madvise'))),
                             ('folder is in memory', made_up(disk={'file_system': 'tmpfs'})),
                             ("Debian's builds", changed('servers', origin='debian')),
                             ('ran on epoll', changed('servers', io='epoll')),
                             ('In 1 of 9 slices', changed('slices', others_share=0.3))):
            self.assertIn(words, report.caveats(facts))
            self.assertNotIn(words, report.caveats(made_up()))

    def test_json_keeps_everything(self):
        self.assertEqual(json.loads(report.to_json(made_up())), made_up())

    def test_recorded_reports_follow_from_their_slices(self):
        paths = glob.glob(os.path.join(ROOT, 'test', 'fixtures', 'containers', '*.json'))
        self.assertTrue(paths)
        for path in map(pathlib.Path, paths):
            self.assertEqual(report.to_markdown(json.loads(path.read_text())), path.with_suffix('.md').read_text())


class Replies(unittest.TestCase):
    def test_a_nil_or_a_skipped_command_ends_the_run(self):
        def check(replies, **calls):
            compare.check_replies('x', [{'requests': 1, 'bytes_received': len(r)} for r in replies],
                                  collections.Counter(calls))

        value = '$64\r\n%s\r\n' % ('v' * 64)
        check([value, value, '+OK\r\n'], get=2, set=1)
        self.assertRaises(SystemExit, check, [value, '$-1\r\n', '+OK\r\n'], get=2, set=1)
        self.assertRaises(SystemExit, check, [value, value, '+OK\r\n'], get=2)

    def test_servers_that_disagree_end_the_run(self):
        compare.check_alike({'a': ('1', '2'), 'b': ('1', '2')})
        self.assertRaises(SystemExit, compare.check_alike, {'a': ('1', '2'), 'b': ('1', '3')})


class Counting:
    """A server whose load takes 700 ns of CPU, and what it does behind its replies 300 more."""
    name = 'x'

    def __init__(self):
        self.cgroup, self.calls, self.used = self, 50, host.Usage(5000, 40, 1)

    def usage(self):
        return self.used

    def ask(self, *words):
        return 'cmdstat_set:calls=%d' % self.calls

    def load(self, *words, cores):
        count, p99 = {'2': (10, 90), '3': (30, 70)}[cores]
        if cores == '2':  # they run at once
            self.calls, self.used = 90, host.Usage(5700, 42, 2)
        return {'run': {'requests': count, 'bytes_received': 5 * count, 'elapsed_s': count / 10,
                        'latency_us': {'p50': count, 'p99': p99}, 'own_cpu_ns_per_request': 1,
                        'own_cpu_share': p99 / 100}}

    def settle(self):
        self.used = host.Usage(6000, 43, 3)


class Slices(unittest.TestCase):
    def test_all_generators_count_and_the_work_behind_the_replies(self):
        options = types.SimpleNamespace(cpus=2, memory_mib=1, run_option=[], keys=1)
        comparison = compare.Comparison(None, options, host.Layout([0, 1], [2, 3]))
        comparison.settle = Counting.settle
        got = comparison.slice(Counting(), compare.SETS[0], 1, 1)
        wanted = {'requests': 40, 'elapsed_s': 3, 'p50_us': 30, 'p99_us': 90, 'generator_share': 0.9, 'cpu_ns': 1000,
                  'throttled_ns': 3, 'memory_bytes': 2}
        self.assertEqual({name: got[name] for name in wanted}, wanted)


class Host(unittest.TestCase):
    def test_layout(self):
        for cores, cpus, wanted in (([[0], [1]], 2, ([], [])), ([[0], [1]], 1, ([0], [1])),
                                    ([[0, 2], [1, 3]], 2, ([0, 2], [1, 3])),
                                    ([[i, i + 8] for i in range(8)], 2, ([0, 1], [2, 3, 4, 5]))):
            self.assertEqual(host.layout(cores, cpus), wanted)

    def cgroup(self, own, files):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        for name, text in {'proc/7/cgroup': own, **{'sys/fs/cgroup/' + n: t for n, t in files.items()}}.items():
            path = pathlib.Path(folder.name, name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text + '\n')
        return host.Cgroup(7, 'abc', folder.name)

    def test_cgroup_1(self):
        group = self.cgroup('4:memory:/d/abc\n2:cpu,cpuacct:/d/abc\n0::/', {
            'cpu/d/abc/cpu.cfs_quota_us': '-1', 'cpu/d/abc/cpu.cfs_period_us': '100000',
            'cpu/d/abc/cpu.stat': 'nr_throttled 1\nthrottled_time 7000', 'cpuacct/d/abc/cpuacct.usage': '5000',
            'memory/d/abc/memory.limit_in_bytes': '4096', 'memory/d/abc/memory.usage_in_bytes': '900',
            'memory/d/abc/memory.stat': 'total_cache 500\ntotal_shmem 20'})
        self.assertEqual((group.limits(), group.usage()), ((None, 4096), (5000, 7000, 420)))

    def test_cgroup_2(self):
        group = self.cgroup('0::/libpod-abc.scope/container', {'libpod-abc.scope/' + name: text for name, text in {
            'cpu.max': '200000 100000', 'cpu.stat': 'usage_usec 5\nthrottled_usec 7', 'memory.max': 'max',
            'memory.current': '900', 'memory.stat': 'file 500\nshmem 20'}.items()})
        self.assertEqual((group.limits(), group.usage()), ((2, None), (5000, 7000, 420)))


if __name__ == '__main__':
    unittest.main()
