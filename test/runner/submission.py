"""Chooses what CI runs for a submission: all tiers, except that some jobs take turns.

Those are the suites of suites.ROTATING, and one of the two runs of whatever is also tested under ASan: the plain one,
unless ASan makes it slow. Each runs on one commit in TURNS, by the commit's hash. A plain job also runs while its
program, or a file that it covers, differs from the last release. `make release-test` runs everything.
"""
import collections

from . import changes, jobs, suites, times

TURNS = 4
SLOW_UNDER_ASAN_S = 20      # of recorded CPU time


def turns(everything):
    """{group: turn} of the jobs that take turns. They are dealt out by their cost, so all turns take about as long."""
    rotating = {job.group for job in everything if job.suite in suites.ROTATING}
    rotating |= {job.group if times.recorded(job.group).cpu_s > SLOW_UNDER_ASAN_S else job.suite
                 for job in everything if job.group.endswith('-asan')}
    ordered = sorted(rotating, key=lambda group: (-times.recorded(group).cpu_s, group))
    return {group: place % TURNS for place, group in enumerate(ordered)}


def choose(everything, commit, changed_files):
    turn_of, turn = turns(everything), int(commit, 16) % TURNS
    changed = set().union(*map(changes.running, changed_files))
    return [job for job in everything if turn_of.get(job.group, turn) == turn or job.group in changed]


def cost_by_area():
    """{area: recorded seconds of CPU time}, on average over the turns."""
    everything = jobs.of_all_tiers()
    turn_of, cost = turns(everything), collections.Counter()
    for group, area in {job.group: job.area for job in everything}.items():
        cost[area] += times.recorded(group).cpu_s / (TURNS if group in turn_of else 1)
    return cost
