"""--live: tunes a node while it serves, under the load that it has.

A *trial* compares two settings in pairs of short windows, in random order. One directive moves by one step at a time:
a glance, then a verdict on new windows, and at the end all that was won is tried once more against what was found. Only
then does anything stay (keeper.py). The node does not know how long its clients wait, so latency is that of PINGs which
wait in the same turns as their commands do. The guard rails are listed in docs/operate/tuning.md.

Tests: test/blackbox/config/tune_node_test.py.
"""
import collections
import contextlib
import itertools
import math
import random
import re
import time

from . import Failure, node, say, stats
from .goal import ERROR_RATE, GAIN_LEAST, MEASURES, Goal, describe
from .keeper import Keeper
from .knobs import KNOBS, matters

WINDOW_S = 0.5
SETTLE_S = 0.05  # after a change
PING_EVERY_S = 0.001
PING_TIMEOUT_S = 5
PROBES_MAX = 32  # connections
RATE_LEAST = 2000  # commands a second, or the PINGs would be much of what is measured
GLANCE_PAIRS, VERDICT_PAIRS = 5, 20
VERDICT_ROUNDS = 4  # of so many pairs, while only the noise of p99 speaks against a gain
LEVEL = 0.99  # of a gain: there are a dozen trials
# A verdict may stop after any round, so the rounds share the error rate. The guards get what the objective leaves.
GUARD_LEVEL = 1 - (ERROR_RATE / VERDICT_ROUNDS - (1 - LEVEL)) / (len(MEASURES) - 1)
STRIKES = 2  # windows with twice the p99 of the other side's worst, which end a trial
NAME = 'weft-tune-live-'  # of a run's connections, before a number of its own
OVER_LIMIT = 1.02  # of maxmemory

# costs: by measure, as goal.py has them; None when the node had too little traffic.
Window = collections.namedtuple('Window', 'costs is_over_limit')


class Dropped(Exception):
    """A trial ends early, for the reason in its text."""


def p99_s(waits):
    """A PING that was late stands for those, too, that would have been sent meanwhile."""
    waits = sorted(wait - i * PING_EVERY_S for wait in waits for i in range(max(1, int(wait / PING_EVERY_S))))
    return waits[len(waits) * 99 // 100]


def watch(probes):
    """One window. `probes` are connections."""
    time.sleep(SETTLE_S)
    before, began, waits = probes[0].info('stats', 'cpu'), time.monotonic(), []
    for probe in itertools.cycle(probes):
        sent = time.monotonic()
        if waits and sent > began + WINDOW_S:
            break
        probe.call('PING')
        waits.append(time.monotonic() - sent)
        time.sleep(max(0, PING_EVERY_S - waits[-1]))
    after, seconds = probes[0].info('stats', 'cpu', 'memory'), time.monotonic() - began

    def grown(*names):
        return sum(float(after[name]) - float(before[name]) for name in names)

    commands, cpu_s = grown('total_commands_processed') - len(waits), grown('used_cpu_user', 'used_cpu_sys')
    is_over_limit = 0 < int(after['maxmemory']) * OVER_LIMIT < int(after['used_memory'])
    if commands < RATE_LEAST * seconds or cpu_s <= 0:
        return Window(None, is_over_limit)
    costs = {'cpu': cpu_s / commands, 'throughput': seconds / commands, 'p99': p99_s(waits),
             'memory': int(after['used_memory_rss'])}
    return Window({name: math.log(cost) for name, cost in costs.items()}, is_over_limit)


class Trials:
    """`measure(setting)` puts a setting (directive: value) into effect, and returns its Window."""

    def __init__(self, measure, goal, rng):
        self.measure, self.goal, self.rng = measure, goal, rng

    def _window(self, setting):
        window = self.measure(setting)
        if not window.costs:
            raise Dropped('the node had too little traffic')
        return window

    def _pairs(self, old, new, count):
        """Differences of costs by measure, new less old."""
        olds, strikes, differences = [self._window(old)], 0, collections.defaultdict(list)
        for _ in range(count):
            for setting in self.rng.sample((old, new), 2):
                window = self._window(setting)
                if setting is old:
                    olds.append(window)
                    continue
                tried = window
                strikes += window.costs['p99'] > max(w.costs['p99'] for w in olds) + math.log(2)
                if strikes == STRIKES:
                    raise Dropped('p99 latency doubled')
                if window.is_over_limit and not any(w.is_over_limit for w in olds):
                    raise Dropped('memory went above maxmemory')
            for name in MEASURES:
                differences[name].append(tried.costs[name] - olds[-1].costs[name])
        return differences

    def verdict(self, old, new):
        """Simultaneous intervals by measure, if `new` is better."""
        differences = collections.defaultdict(list)
        objective, limit = self.goal.objective, self.goal.limits.get('p99', 0)
        for _ in range(VERDICT_ROUNDS):
            for name, values in self._pairs(old, new, VERDICT_PAIRS).items():
                differences[name] += values
            intervals = {name: stats.interval(values) for name, values in differences.items()}
            if stats.interval(differences[objective], LEVEL).high >= 0 or intervals[objective].centre > GAIN_LEAST:
                raise Dropped('no significant gain, ' + describe(objective, intervals[objective]))
            if intervals['p99'].low > 0 or intervals['p99'].centre > limit:
                raise Dropped(describe('p99', intervals['p99']))
            if stats.interval(differences['p99'], 1 - 0.05 / VERDICT_ROUNDS).high <= limit:  # each look is a chance
                break
        else:
            raise Dropped('too noisy to be sure of ' + describe('p99', intervals['p99']))
        if broken := self.goal.broken(intervals):
            raise Dropped(describe(broken[0], intervals[broken[0]]))
        return {name: stats.interval(values, LEVEL if name == objective else GUARD_LEVEL)
                for name, values in differences.items()}

    def step(self, old, new):
        if stats.centre(self._pairs(old, new, GLANCE_PAIRS)[self.goal.objective]) > GAIN_LEAST:
            raise Dropped('no gain in the first measurements')
        return self.verdict(old, new)


def climb(trials, knobs, found, has_time):
    """(setting, reasons): a reason is the last step's (value before, intervals), by directive."""
    setting, reasons = found, {}
    for knob in trials.rng.sample(knobs, len(knobs)):
        values = sorted({*knob.values, found[knob.name]}, key=int)
        at = values.index(found[knob.name])
        for way in trials.rng.sample((values[at + 1:], values[:at][::-1]), 2):
            for value in itertools.takewhile(lambda _: has_time(), way):
                tried, words = {**setting, knob.name: value}, '%s %s' % (knob.name, value)
                try:
                    intervals = trials.step(setting, tried)
                except Dropped as why:
                    say('%s: reverted: %s' % (words, why))
                    break
                say('%s: %s' % (words, describe(trials.goal.objective, intervals[trials.goal.objective])))
                reasons[knob.name], setting = (setting[knob.name], intervals), tried
            if knob.name in reasons:
                break
    return setting, reasons


def tune(trials, knobs, found, has_time):
    """(the setting that is to stay, the text of the result)."""
    setting, reasons = climb(trials, knobs, found, has_time)
    if not reasons:
        return found, '# No change gave a significant gain. The node is unchanged.\n'
    try:
        whole = trials.verdict(found, setting)
    except Dropped as why:
        return found, '# The best setting did not hold up when measured again: %s. The node is unchanged.\n' % why
    lines = ['# These directives are in effect now. To keep them, run CONFIG REWRITE or add them to the file.',
             '# Compared with the previous settings, with 95 % confidence intervals from new measurements:']
    lines += ['#     ' + describe(name, interval) for name, interval in whole.items()]
    for knob in (knob for knob in knobs if knob.name in reasons):
        before, intervals = reasons[knob.name]
        lines += ['', '# %s. It was %s; the last step, from %s:' % (knob.what, found[knob.name], before),
                  '#     ' + describe(trials.goal.objective, intervals[trials.goal.objective]),
                  '%s %s' % (knob.name, setting[knob.name])]
    lines += ['', '# The figure of a step comes from the measurements that selected it, and may overstate its gain.']
    return setting, '\n'.join(lines) + '\n'


def _choose_knobs(server, only):
    knobs = [knob for knob in KNOBS if not knob.restart and (not only or knob.name in only)]
    if only and len(knobs) < len(set(only)):
        raise Failure('--live does not try %s' % ', '.join(knob.name for knob in KNOBS if knob.restart))
    knobs = [knob for knob in knobs if matters(knob, server.config(knob.name, knob.needs or knob.name))]
    if not knobs:
        raise Failure('none of these directives affects this node')
    return knobs


@node.understood()
def run(options):
    """The text of the result."""
    name = '%s%08x' % (NAME, random.SystemRandom().getrandbits(32))

    def connect():
        connection = node.connect(options.live, options)
        connection.call('CLIENT', 'SETNAME', name)
        return connection

    with contextlib.ExitStack() as stack:
        server = stack.enter_context(contextlib.closing(connect()))
        if not node.is_weft(server.info('everything')):
            raise Failure('--live tunes weft only')
        if set(re.findall(r' name=(%s\S*)' % NAME, server.call('CLIENT', 'LIST'))) != {name}:
            raise Failure('another weft-tune --live is running on this node')
        knobs = _choose_knobs(server, options.only)
        found = server.config(*(knob.name for knob in knobs))
        keeper = stack.enter_context(Keeper(connect, found))
        probes = [server]  # each goes to the shard that has the fewest clients
        while len(probes) < min(2 * int(server.config('shards')['shards']), PROBES_MAX):
            probes.append(stack.enter_context(contextlib.closing(connect())))
        for probe in probes:
            probe.socket.settimeout(PING_TIMEOUT_S)
        if not watch(probes).costs:
            raise Failure('the node serves fewer than %d commands a second, too few to measure' % RATE_LEAST)
        say('Do not run CONFIG REWRITE during tuning: it would save trial values.')
        say('If this machine fails during tuning, restore the settings with: CONFIG SET '
            + ' '.join('%s %s' % pair for pair in found.items()))

        def measure(setting):
            keeper.set(setting)
            return watch(probes)

        end = time.monotonic() + 60 * options.minutes
        trials = Trials(measure, Goal(options.objective, dict(options.allow)), random.Random(options.seed))
        setting, text = tune(trials, knobs, found, lambda: time.monotonic() < end)
        keeper.set(setting)
        keeper.keep()
        return text
