#!/usr/bin/python3
"""Is weft-tune honest, and is its search any good? Prints Markdown tables (docs/operate/tuning.md).
`make evolve-evidence`.

    bench/tuning.py               on real servers: about 15 minutes, on a quiet machine
    bench/tuning.py --synthetic   on a noisy function whose optimum is known: no server runs; TPE computes for 4 minutes
    bench/tuning.py --coverage    how often A/A comparisons beside a busy process exclude zero; runs for --seconds
    bench/tuning.py --replay FILE the same from the samples that --coverage --samples FILE saved

weft-tune's search meets random search and Optuna's TPE (Debian's python3-optuna). All three get the same knobs, the
same measuring time, the same guards, and are measured in turn with the default. The rivals' own computing is free.
"""
import argparse
import collections
import dataclasses
import math
import os
import random
import statistics
import sys

from servers import PORT, ROOT

sys.path.insert(0, os.path.join(ROOT, 'tools'))
import tuning_coverage  # noqa: E402
from tune import judge, profile, result, say, search, stats  # noqa: E402
from tune.goal import MEASURES, Goal  # noqa: E402
from tune.rig import DEFAULT, SLICE_S, TRIAL_SLICES, Rig  # noqa: E402

PLANTED = {'batch-commands': '1'}


# ---- the rivals: each returns its best trial, and the gain that this trial had ----

def _try_in_pairs(rig, goal, budget_s, rng, passes, ask, tell):
    """ask() gives a value for each knob; tell(cost) answers the oldest of them that has had no answer."""
    end_s, tried = rig.spent_s + budget_s, []
    while rig.spent_s < end_s:
        if len(tried) % search.CHILDREN == 0:
            rig.renew()
        field = [search.candidate_of(rig, ask()) for _ in range(2)]
        for candidate, cost in zip(field, search.heat(rig, goal, field, rng, passes)):
            tell(cost)
            tried.append((candidate, cost))
    return min(tried, key=lambda trial: trial[1])


def random_search(rig, goal, budget_s, rng, passes):
    return _try_in_pairs(rig, goal, budget_s, rng, passes,
                         lambda: {name: rng.choice(knob.values) for name, knob in rig.knobs.items()}, lambda cost: None)


def tpe(rig, goal, budget_s, rng, passes):
    import optuna
    optuna.logging.set_verbosity(optuna.logging.ERROR)
    study = optuna.create_study(sampler=optuna.samplers.TPESampler(seed=rng.getrandbits(32)))
    study.enqueue_trial({name: knob.values.index(rig.default[name]) for name, knob in rig.knobs.items()})
    asked = collections.deque()

    def ask():
        asked.append(study.ask())
        return {name: knob.values[asked[-1].suggest_int(name, 0, len(knob.values) - 1)]
                for name, knob in rig.knobs.items()}

    return _try_in_pairs(rig, goal, budget_s, rng, passes, ask, lambda cost: study.tell(asked.popleft(), cost))


def races(rig, goal, budget_s, rng, passes):
    return search.evolve(rig, goal, budget_s, rng), None


SEARCHES = {'races (weft-tune)': races, 'random search': random_search, "Optuna's TPE": tpe}


def print_table(head, rows):
    for cells in (head, ['---'] * len(head), *rows):
        print('| ' + ' | '.join(cells) + ' |')
    print(flush=True)


# ---- a function whose optimum is known ----

class SyntheticRig:
    """Stands in for tune.rig.Rig. A knob has the values 0 to 6, and the default 3.

    CPU per request is 1 at the optimum, and grows with each knob's distance from its best value, by its weight (most
    knobs have little or none), and with the difference of the first two distances. Every second knob is best at its
    default. A measurement has white `noise` (a standard deviation), drifts by as much within seconds, and is now and
    then disturbed; each process has its luck. `trap`: what the last knob gains at 6, where it doubles p99.
    """
    Knob = collections.namedtuple('Knob', 'values restart what')
    WEIGHTS = (0.10, 0.06, 0.04, 0.04, 0.02, 0.02, 0, 0, 0)

    def __init__(self, seed, noise, weights=WEIGHTS, trap=0):
        self.rng, self.noise, self.weights, self.trap = random.Random(seed), noise, weights, trap
        self.knobs = {'k%d' % i: self.Knob(list('0123456'), i == 2, 'A knob') for i in range(len(weights))}
        self.default = dict.fromkeys(self.knobs, '3')
        self.best = [3 if i % 2 else self.rng.choice((0, 1, 5, 6)) for i in range(len(weights))]
        self.spent_s = self._drift = 0
        self.renew()

    def truth(self, candidate):
        values = [int(value) for value in {**self.default, **dict(candidate)}.values()]
        away = [(value - best) / 3 for value, best in zip(values, self.best)]
        cpu = sum(weight * abs(distance) ** 1.5 for weight, distance in zip(self.weights, away))
        cpu += self.weights[1] / 2 * abs(away[0] - away[1])
        trapped = self.trap and values[-1] == 6
        return {'cpu': cpu - self.trap * trapped, 'throughput': cpu, 'p99': cpu + math.log(2) * trapped, 'memory': 0}

    def _measure(self, candidate, length, luck):
        gauss = self.rng.gauss
        kept = 0.95 ** length
        self._drift = kept * self._drift + gauss(0, self.noise * math.sqrt(1 - kept ** 2))
        error = luck + self._drift + gauss(0, self.noise / math.sqrt(length))
        error += self.rng.expovariate(1) * 5 * self.noise * (self.rng.random() < 0.03)
        costs = self.truth(candidate)
        return {'cpu': costs['cpu'] + error, 'throughput': costs['throughput'] + error, 'memory': costs['memory'],
                'p99': costs['p99'] + error + gauss(0, 3 * self.noise)}

    def renew(self):
        self._luck = collections.defaultdict(lambda: self.rng.gauss(0, self.noise / 3))

    def slice(self, candidate, length=1):
        self.spent_s += 1.4 * SLICE_S * length
        return self._measure(candidate, length, self._luck[frozenset(c for c in candidate if self.knobs[c[0]].restart)])

    def unseen_load(self):
        return self.rng.gauss(0, 0.2)

    def trial(self, candidate, load):
        return self._measure(candidate, TRIAL_SLICES, load + self.rng.gauss(0, self.noise / 3))


def synthetic(options):
    rows = []
    for noise in (0.02, 0.08):
        for name, run in SEARCHES.items():
            gains, shares, claims = [], [], []
            for seed in range(1, options.seeds + 1):
                rig = SyntheticRig(seed, noise)
                winner, claim = run(rig, Goal(), options.seconds, random.Random(str(seed)), options.passes)
                gains.append(rig.truth(winner)['cpu'] - rig.truth(DEFAULT)['cpu'])
                shares.append(-100 * gains[-1] / rig.truth(DEFAULT)['cpu'])
                claims.append(claim)
            error = 2 * statistics.stdev(shares) / math.sqrt(len(shares))
            rows.append(['%d %%' % (100 * noise), name, '%.0f ± %.0f %%' % (statistics.mean(shares), error),
                         '%.0f %%' % min(shares), '%+.1f %%' % stats.percent(statistics.mean(gains)),
                         '' if run is races else '%+.1f %%' % stats.percent(statistics.mean(claims))])
            say(' | '.join(rows[-1]))
    print('%d seeds, %g simulated seconds for each search.\n' % (options.seeds, options.seconds))
    print_table(['noise', 'search', 'share of the possible gain (mean ± 2 standard errors)', 'worst seed',
                 'CPU, in truth', 'as its best trial had it'], rows)


# ---- real servers ----

def _cells(goal, intervals):
    """CPU first, as it is the objective."""
    broken = goal.broken(intervals)
    return [str(-intervals[m] if m == 'throughput' else intervals[m]) + ' **beyond its guard**' * (m in broken)
            for m in MEASURES]


def contest(title, load, options, rng):
    goal = Goal()
    with Rig(load, os.path.join(ROOT, 'build'), rng, PORT) as rig:
        winners = {}
        for name, run in SEARCHES.items():
            say('%s: %s' % (title, name))
            winners[name], _ = run(rig, goal, options.seconds, rng, options.passes)
        say('%s: pruning and judging' % title)
        # The rivals' winners stand beside the races' winner unpruned, so that none has had more measurements.
        field = {'default against default': DEFAULT, **winners}
        rows = [[name, *_cells(goal, intervals)] for name, intervals in
                zip(field, judge.compare(rig, field.values(), options.pairs, rng))]
        verdict = judge.judge(rig, goal, next(iter(winners.values())), options.pairs, rng)
        print('**%s.** %g s for each search; 95 %% intervals from %d pairs on unseen loads.\n'
              % (title, options.seconds, options.pairs))
        print_table(['against the default', *(label for label, _ in MEASURES.values())], rows)
        for name, winner in winners.items():
            print('- %s: `%s`' % (name, result.lines_of(winner) or 'the default'))
        print('\nWhat weft-tune makes of its winner:\n\n```\n%s```\n' % result.text(rig, goal, verdict), flush=True)


def real(options):
    load, rng = profile.read(options.profile).fitted(), random.Random()
    contest('As shipped', load, options, rng)
    contest('With `%s` planted as the default' % result.lines_of(PLANTED.items()),
            dataclasses.replace(load, server={**load.server, **PLANTED}), options, rng)


def coverage(options: argparse.Namespace) -> None:
    if options.replay:
        pairs = tuning_coverage.read(options.replay)
    else:
        load, rng = profile.read(options.profile).fitted(), random.Random()
        load = dataclasses.replace(load, keys=options.keys or load.keys)
        with Rig(load, os.path.join(ROOT, 'build'), rng, PORT, slice_s=options.slice) as rig:
            pairs = tuning_coverage.record(rig, options.seconds, options.samples, rng)
    if len(pairs) < options.pairs:
        sys.exit('%d pairs are too few for one comparison: raise --seconds or lower --pairs' % len(pairs))
    print('%d A/A comparisons of %d pairs; the table counts those that exclude zero.\n'
          % (len(pairs) // options.pairs, options.pairs))
    print_table(tuning_coverage.HEAD, tuning_coverage.rows(pairs, options.pairs))


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument('--synthetic', action='store_true')
    mode.add_argument('--coverage', action='store_true')
    mode.add_argument('--replay', metavar='FILE')
    parser.add_argument('--samples', metavar='FILE', default=os.devnull, help='with --coverage: append samples here')
    parser.add_argument('--slice', type=float, default=SLICE_S, help='with --coverage: as in weft-tune')
    parser.add_argument('--keys', type=int, help="with --coverage: replaces the profile's; fewer fill faster")
    parser.add_argument('--seconds', type=float, default=70, help='of measuring, for each search')
    parser.add_argument('--seeds', type=int, default=20, help='with --synthetic')
    parser.add_argument('--profile', default=os.path.join(ROOT, 'bench', 'profiles', 'cache.profile'))
    parser.add_argument('--pairs', type=int, default=judge.PAIRS)
    parser.add_argument('--passes', type=int, default=2, help='how often the rivals measure each trial')
    options = parser.parse_args()
    (synthetic if options.synthetic else coverage if options.coverage or options.replay else real)(options)


if __name__ == '__main__':
    main()
