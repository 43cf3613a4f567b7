"""What is better: one measure is the objective, the others are guards that may get worse by so much only.

Every measure is kept as a cost, the logarithm of something of which less is better (of throughput: its inverse). A
difference of costs is then a ratio, and a negative one is a gain.
"""
import math

# name: (what it is called, by how many percent it may get worse as a guard)
MEASURES = {
    'cpu': ('CPU per request', 10),
    'throughput': ('requests/s', 5),
    'p99': ('p99 latency', 15),
    'memory': ('resident memory', 10),
}
OBJECTIVES = ('cpu', 'throughput', 'p99')
GAIN_LEAST = math.log(0.99)  # less is not worth a line in a configuration
ERROR_RATE = 0.05  # the probability that any interval of a report misses its true value


def describe(measure, interval):
    """Of a difference of costs, in the measure's own direction."""
    return '%s %s' % (MEASURES[measure][0], -interval if measure == 'throughput' else interval)


def _limit(measure, percent):
    """The difference of costs at which describe() says so many percent worse."""
    if measure != 'throughput':
        return math.log1p(percent / 100)
    return -math.log1p(-percent / 100) if percent < 100 else math.inf


class Goal:
    """`allowed` has percentages that take the place of those in MEASURES."""

    def __init__(self, objective='cpu', allowed=None):
        self.objective = objective
        self.allowed = {name: (allowed or {}).get(name, percent)
                        for name, (_, percent) in MEASURES.items() if name != objective}
        self.limits = {name: _limit(name, percent) for name, percent in self.allowed.items()}

    def broken(self, intervals):
        """The guards whose estimate is beyond their limit."""
        return [name for name, limit in self.limits.items() if intervals[name].centre > limit]
