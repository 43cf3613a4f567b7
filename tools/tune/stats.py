"""How much two configurations differ, and how sure that is.

A difference is the logarithm of a ratio, from a pair of measurements whose order was drawn at random. If the two do
not differ, each difference is then as likely to have either sign, whatever the machine did meanwhile. That is all
that Wilcoxon's signed-rank interval needs: it holds under drift and outliers, where Student's loses its power.
"""
import collections
import functools
import math
import statistics


class Interval(collections.namedtuple('Interval', 'low centre high')):
    """Of logarithms of ratios; prints as percentages."""

    def __neg__(self):
        return Interval(-self.high, -self.centre, -self.low)

    def __str__(self):
        return '%+.1f %% (%+.1f to %+.1f)' % (percent(self.centre), percent(self.low), percent(self.high))


def percent(difference):
    return 100 * math.expm1(difference)


def _walsh_averages(values):
    return sorted((a + b) / 2 for i, a in enumerate(values) for b in values[i:])


def centre(values):
    """The Hodges-Lehmann estimate: nearly as precise as the mean, and up to 29 % of the values may be wild."""
    return statistics.median(_walsh_averages(values))


@functools.lru_cache
def _tail_count(count, level):
    """How many of the smallest sums of ranks are together no likelier than one tail may be."""
    ways = [1] + [0] * (count * (count + 1) // 4)
    for rank in range(1, count + 1):
        for total in range(len(ways) - 1, rank - 1, -1):
            ways[total] += ways[total - rank]
    likelihood = 0
    for total, way_count in enumerate(ways):
        likelihood += way_count / 2 ** count
        if likelihood > (1 - level) / 2:
            return total


def interval(differences, level=0.95):
    """Holds the true difference with a probability of `level` or more; without bounds if the pairs are too few."""
    averages, tail = _walsh_averages(differences), _tail_count(len(differences), level)
    low, high = (averages[tail - 1], averages[-tail]) if tail else (-math.inf, math.inf)
    return Interval(low, statistics.median(averages), high)


def pairs_needed(level: float) -> int:
    """The fewest differences for which interval() has bounds at this level."""
    return math.ceil(math.log2(2 / (1 - level)))


def noise(series):
    """The standard deviation of one measurement, from the steps between neighbours: drift and outliers hardly count."""
    steps = [abs(b - a) for a, b in zip(series, series[1:])]
    return statistics.median(steps) / (0.6745 * math.sqrt(2))
