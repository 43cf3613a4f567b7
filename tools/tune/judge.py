"""From the search's winner to a verdict, by new measurements in pairs whose order is drawn (stats.py says why).

prune() selects the directives worth keeping. verify() then measures them once more, and supplies every interval of the
report. Those intervals all hold together in at least 95 % of runs, because:

1. No measurement that selected a directive is reported. It passed by excluding zero, so it would exclude zero for a
   directive without effect too.
2. The number of pairs is fixed beforehand, and every measurement has a new process. A process can favour one value for
   as long as it lives, by where a buffer lands for example, and repeating the measurement does not average that out.
3. The intervals share one error rate (weighted Bonferroni). The objective decides the verdict, so it gets half.
"""
import collections
import random
from collections.abc import Sequence

from . import stats
from .goal import ERROR_RATE, GAIN_LEAST, MEASURES, Goal
from .rig import DEFAULT, Rig

PAIRS = 30
SCREEN_PAIRS = 8

Candidate = frozenset[tuple[str, str]]
Samples = list[dict[str, float]]  # the costs of one candidate, by load and measure
Intervals = dict[str, stats.Interval]

# candidate: what was judged. reasons: for each of its lines the intervals of having it; empty if no line earned its
# place, and the winner was judged whole. intervals: of the candidate against the default, for each measure.
Verdict = collections.namedtuple('Verdict', 'candidate reasons intervals pairs is_gain')


def _intervals(with_it, without, level=0.95):
    return {m: stats.interval([a[m] - b[m] for a, b in zip(with_it, without)], level) for m in MEASURES}


def _weigh(rig, candidate, line, pairs, rng, is_screen=False):
    """The intervals of `candidate` against the same without `line`. A screen reuses its server if it can."""
    sides = {candidate: [], candidate - {line}: []}
    rig.renew()
    for _ in range(pairs):
        for side in rng.sample(list(sides), 2):
            sides[side].append(rig.slice(side))
        if rig.knobs[line[0]].restart or not is_screen:  # the bias of one process must not count in every pair
            rig.renew()
    return _intervals(*sides.values())


def _earns(goal, intervals):
    gain = intervals[goal.objective]
    return gain.high < 0 and gain.centre <= GAIN_LEAST


def prune(rig, goal, candidate, pairs, rng):
    """The lines that are worth having. A few pairs first sort out the hopeless."""
    for line in sorted(candidate):
        if _weigh(rig, candidate, line, SCREEN_PAIRS, rng, is_screen=True)[goal.objective].centre > GAIN_LEAST / 2:
            candidate -= {line}
    for line in sorted(candidate):
        intervals = _weigh(rig, candidate, line, pairs, rng)
        if not _earns(goal, intervals) or any(intervals[guard].low > 0 for guard in goal.broken(intervals)):
            candidate -= {line}
    return candidate


def sample(rig: Rig, field: Sequence[Candidate], pairs: int, rng: random.Random) -> list[Samples]:
    """Measures the candidates on `pairs` unseen loads, in a new random order for each load."""
    rig.renew()
    costs: list[Samples] = [[] for _ in field]
    for _ in range(pairs):
        load = rig.unseen_load()
        for index in rng.sample(range(len(field)), len(field)):
            costs[index].append(rig.trial(field[index], load))
    return costs


def compare(rig, candidates, pairs, rng):
    """For each candidate its intervals against the default, each at 95 % by itself."""
    default, *others = sample(rig, [DEFAULT, *candidates], pairs, rng)
    return [_intervals(own, default) for own in others]


def _shared_level(comparisons: int) -> float:
    """The confidence level of every interval but the objective's against the default."""
    return 1 - ERROR_RATE / 2 / (comparisons * len(MEASURES) - 1)


def joint_intervals(goal: Goal, own: Samples, baselines: Sequence[Samples]) -> list[Intervals]:
    """Simultaneous intervals of a candidate against each baseline. The first baseline is the default."""
    intervals = [_intervals(own, baseline, _shared_level(len(baselines))) for baseline in baselines]
    intervals[0][goal.objective] = _intervals(own, baselines[0], 1 - ERROR_RATE / 2)[goal.objective]
    return intervals


def verify(rig: Rig, goal: Goal, candidate: Candidate, kept: Candidate, pairs: int, rng: random.Random) -> Verdict:
    """Compares the candidate with the default, and with itself less each directive in `kept`."""
    without = {line: candidate - {line} for line in sorted(kept)}
    baselines = list(dict.fromkeys([DEFAULT, *without.values()]))
    pairs = max(pairs, stats.pairs_needed(_shared_level(len(baselines))))
    *costs, own = sample(rig, [*baselines, candidate], pairs, rng)
    against = dict(zip(baselines, joint_intervals(goal, own, costs)))
    intervals = against[DEFAULT]
    is_gain = bool(kept) and _earns(goal, intervals) and not goal.broken(intervals)
    return Verdict(candidate, {line: against[rest] for line, rest in without.items()}, intervals, pairs, is_gain)


def judge(rig, goal, winner, pairs, rng):
    kept = prune(rig, goal, winner, pairs, rng)
    return verify(rig, goal, kept or winner, kept, pairs, rng)
