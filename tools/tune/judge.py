"""From the search's winner to a verdict, by new measurements in pairs whose order is drawn (stats.py says why).

prune() keeps the lines that earn their place. compare() then measures what is left against the default, once, with a
number of pairs that is fixed beforehand, in new processes and on loads that nothing was chosen by. So its interval is
free of the search's luck, and a gain that does not exist is reported in at most 2.5 % of runs.
"""
import collections

from . import stats
from .goal import GAIN_LEAST, MEASURES
from .rig import DEFAULT

PAIRS = 30
SCREEN_PAIRS = 8

# candidate: what was judged. reasons: for each of its lines the intervals of having it; empty if no line earned its
# place, and the winner was judged whole. intervals: of the candidate against the default, for each measure.
Verdict = collections.namedtuple('Verdict', 'candidate reasons intervals pairs is_gain')


def _intervals(with_it, without):
    return {m: stats.interval([a[m] - b[m] for a, b in zip(with_it, without)]) for m in MEASURES}


def _weigh(rig, candidate, line, pairs, rng):
    """The intervals of `candidate` against the same without `line`."""
    sides = {candidate: [], candidate - {line}: []}
    rig.renew()
    for _ in range(pairs):
        for side in rng.sample(list(sides), 2):
            sides[side].append(rig.slice(side))
        if rig.knobs[line[0]].restart:  # the sides are two processes: their luck must not count in every pair
            rig.renew()
    return _intervals(*sides.values())


def _earns(goal, intervals):
    gain = intervals[goal.objective]
    return gain.high < 0 and gain.centre <= GAIN_LEAST


def prune(rig, goal, candidate, pairs, rng):
    """The lines that are worth having, each with its intervals. A few pairs first sort out the hopeless."""
    for line in sorted(candidate):
        if _weigh(rig, candidate, line, SCREEN_PAIRS, rng)[goal.objective].centre > GAIN_LEAST / 2:
            candidate -= {line}
    reasons = {}
    for line in sorted(candidate):
        intervals = _weigh(rig, candidate, line, pairs, rng)
        if _earns(goal, intervals) and not any(intervals[guard].low > 0 for guard in goal.broken(intervals)):
            reasons[line] = intervals
        else:
            candidate -= {line}
    return reasons


def compare(rig, candidates, pairs, rng):
    """For each candidate its intervals against the default. All meet each load one after the other."""
    rig.renew()
    field = [DEFAULT, *candidates]
    costs = [[] for _ in field]
    for _ in range(pairs):
        load = rig.unseen_load()
        for index in rng.sample(range(len(field)), len(field)):
            costs[index].append(rig.trial(field[index], load))
    return [_intervals(own, costs[0]) for own in costs[1:]]


def judge(rig, goal, winner, pairs, rng):
    reasons = prune(rig, goal, winner, pairs, rng)
    candidate = frozenset(reasons) or winner
    intervals, = compare(rig, [candidate], pairs, rng)
    is_gain = bool(reasons) and _earns(goal, intervals) and not goal.broken(intervals)
    return Verdict(candidate, reasons, intervals, pairs, is_gain)
