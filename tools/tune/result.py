"""A verdict as a configuration file. It has directives only if they are a gain; all else is comment."""
import statistics
import time

from .goal import MEASURES, describe
from .rig import MEMORY_FLOOR
from .stats import percent

AS_GOOD_PERCENT = 5  # a gain that the interval must exclude for these words
BUSY = 0.9  # of its CPUs: who has so much is the bottleneck


def lines_of(candidate):
    return ', '.join('%s %s' % line for line in sorted(candidate))


def _headline(goal, verdict):
    if verdict.is_gain:
        return 'These directives are better than the defaults.'
    gain = verdict.intervals[goal.objective]
    if gain.high >= 0:
        if percent(gain.low) > -AS_GOOD_PERCENT:
            return 'The defaults are as good.'
        return 'Keep the defaults: no gain was shown, though the noise may hide one of %.0f %% (see --pairs).' % (
            percent(-gain.low) if goal.objective == 'throughput' else -percent(gain.low))
    broken = ' and '.join(MEASURES[guard][0] for guard in goal.broken(verdict.intervals))
    if broken:
        return 'Keep the defaults: the best candidate costs too much in %s (see --allow).' % broken
    return 'Keep the defaults: the best candidate gains, but no single directive is shown to gain 1 % (see --pairs).'


def _cautions(rig):
    server, load = (statistics.median(shares) for shares in zip(*rig.busy_shares))
    if set(rig.server_cpus) & set(rig.load_cpus):
        yield 'Server and load generator shared CPUs: throughput and latency would differ on dedicated CPUs.'
    if rig.profile.rate or server >= BUSY:
        return
    if load >= BUSY:
        yield 'The load generator was the bottleneck: a change in peak server throughput would not show.'
    else:
        yield 'Neither server nor load generator kept its CPUs busy: too few connections, or a busy machine.'


def text(rig, goal, verdict):
    comments = [_headline(goal, verdict), '']
    if not verdict.is_gain:
        comments.append('Best candidate: %s.' % lines_of(verdict.candidate))
    comments += ['Against the defaults, with 95 %% intervals from %d pairs on loads that the search never saw:'
                 % verdict.pairs, '    ' + describe(goal.objective, verdict.intervals[goal.objective])]
    for guard, allowed in goal.allowed.items():
        interval = verdict.intervals[guard]
        doubt = ', which the interval may exceed' if interval.centre <= goal.limits[guard] < interval.high else ''
        comments.append('    %s; %g %% worse is allowed%s' % (describe(guard, interval), allowed, doubt))
    comments.append('The 95 % applies to all intervals in this file together.')
    if verdict.intervals['memory'].centre == 0:
        comments.append('Resident memory counts as at least %d MiB: a larger data set may show a change.'
                        % (MEMORY_FLOOR >> 20))
    comments += _cautions(rig)
    comments += ['', 'By weft-tune on %s, for weft %s (CPUs: %d for the server, %d for the load) and this profile:'
                 % (time.strftime('%Y-%m-%d'), rig.version, len(rig.server_cpus), len(rig.load_cpus))]
    comments += ['    ' + line for line in rig.profile.text().splitlines()]
    lines = [('# ' + comment).rstrip() for comment in comments]
    for (name, value), intervals in verdict.reasons.items() if verdict.is_gain else ():
        moved = [m for m, i in intervals.items() if m == goal.objective or i.low > 0 or i.high < 0]
        lines += ['', '# %s.' % rig.knobs[name].what,
                  '# Against %s, with the other directives in place:' % rig.default[name]]
        lines += ['#     ' + describe(measure, intervals[measure]) for measure in moved]
        if intervals[goal.objective].high >= 0:
            lines.append('# The gain of the combination is confirmed, but not the part of this directive in it.')
        lines.append('%s %s' % (name, value))
    return '\n'.join(lines) + '\n'
