"""The evolutionary search. A generation is a race of heats:

    children (12) ──> heat 1 ──> the best 3 ──> heat 2 ──> the best 3 are the next parents ──> ... ──> final
                      short      + parents      longer

1. A candidate is measured in turn with the default (default, two candidates, default, ...), and only its difference
   to the defaults on either side counts: the machine's drift cancels.
2. A heat ranks by its own measurements alone. Nothing that was measured before is kept, so luck lasts for one heat.
3. What the search measures is never reported: it has chosen the best, so it is biased. judge.py measures anew.
"""
import math

from . import stats
from .rig import DEFAULT

CHILDREN = 12
PARENTS = 3
FINAL_SHARE = 0.1  # of the budget
PENALTY = 4  # a guard that is broken by 1 % weighs as much as so many percent of the objective


def heat(rig, goal, field, rng, passes=1, length=1):
    """The cost of each candidate of `field` against the default, from so many passes in random order."""
    differences = [[] for _ in field]
    defaults = [rig.slice(DEFAULT, length)]
    for _ in range(passes):
        order = rng.sample(range(len(field)), len(field))
        for turn in (order[at:at + 2] for at in range(0, len(order), 2)):
            measured = [rig.slice(field[index], length) for index in turn]
            defaults.append(rig.slice(DEFAULT, length))
            before, after = defaults[-2:]
            for place, (index, costs) in enumerate(zip(turn, measured), 1):
                late = place / (len(turn) + 1)
                differences[index].append({m: costs[m] - (1 - late) * before[m] - late * after[m] for m in costs})
    # Tail latencies are noisy: a guard counts against a candidate only beyond what chance explains.
    doubt = {m: 2 * stats.noise([costs[m] for costs in defaults]) / math.sqrt(passes) for m in goal.limits}

    def cost(rows):
        centre = {m: stats.centre([row[m] for row in rows]) for m in rows[0]}
        excess = sum(max(0, centre[m] - doubt[m] - limit) for m, limit in goal.limits.items())
        return centre[goal.objective] + PENALTY * excess

    return [cost(rows) for rows in differences]


def _best(count, rig, goal, field, rng, passes=1, length=1):
    costs = heat(rig, goal, field, rng, passes, length)
    return [field[index] for index in sorted(range(len(field)), key=costs.__getitem__)[:count]]


def candidate_of(rig, values):
    """`values` has a value for each knob."""
    return frozenset((name, value) for name, value in values.items() if value != rig.default[name])


def _child(rig, parents, rng):
    """Each knob as one of the parents has it; then one or more are moved, by a step or to anywhere."""
    values = {name: dict(rng.choice(parents)).get(name, rig.default[name]) for name in rig.knobs}
    surely = rng.choice(list(values))
    for name in [name for name in values if name == surely or rng.random() < 1 / len(values)]:
        ladder = rig.knobs[name].values
        at = ladder.index(values[name])
        reach = rng.choice((1, len(ladder)))
        values[name] = rng.choice([value for i, value in enumerate(ladder) if 0 < abs(i - at) <= reach])
    return candidate_of(rig, values)


def _children(rig, parents, rng):
    """Different ones; fewer than CHILDREN where there is little to choose from."""
    drawn = dict.fromkeys(_child(rig, parents or [DEFAULT], rng) for _ in range(10 * CHILDREN))
    return [child for child in drawn if child != DEFAULT and child not in parents][:CHILDREN]


def evolve(rig, goal, budget_s, rng, tell=lambda generation, leader: None):
    """The winner, which is not the default. One generation and the final are run however small the budget is."""
    end_s = rig.spent_s + budget_s
    parents, generation, race_s = [], 0, 0
    while not parents or rig.spent_s + race_s < end_s - FINAL_SHARE * budget_s:
        began_s = rig.spent_s
        rig.renew()
        children = _children(rig, parents, rng)
        survivors = children and _best(PARENTS, rig, goal, children, rng)
        field = survivors + parents
        before_s = rig.spent_s
        parents = _best(PARENTS, rig, goal, field, rng, passes=2)
        pass_s = (rig.spent_s - before_s) / 2 * len(parents) / len(field)
        race_s, generation = rig.spent_s - began_s, generation + 1
        tell(generation, parents[0])
    rig.renew()
    passes = max(1, int((end_s - rig.spent_s) / (2 * pass_s)))
    return _best(1, rig, goal, parents, rng, passes, length=2)[0]
