"""Chooses what CI runs for a submission: all tiers, except that some jobs take turns.

Those are the suites of suites.ROTATING, and the runs without sanitizers of whatever also runs with them. Each runs on
one commit in TURNS, by the commit's hash. It runs on every commit while its program, or a file that it covers, differs
from the last release. `make release-test` runs everything.
"""
import collections

from . import changes, jobs, suites, times

TURNS = 4


def turns(everything):
    """{group: turn} of the jobs that take turns. They are dealt out by their cost, so all turns take about as long."""
    groups = {job.group for job in everything}
    rotating = {job.group for job in everything if job.suite in suites.ROTATING or job.group + '-asan' in groups}
    ordered = sorted(rotating, key=lambda group: (-times.recorded(group).cpu_s, group))
    return {group: place % TURNS for place, group in enumerate(ordered)}


def choose(everything, commit, changed_files):
    turn_of, turn = turns(everything), int(commit, 16) % TURNS
    changed = set().union(*map(changes.running, changed_files))
    return [job for job in everything if turn_of.get(job.group, turn) == turn or job.suite in changed]


def cost_by_area():
    """{area: recorded seconds of CPU time}, on average over the turns."""
    everything = jobs.of_all_tiers()
    turn_of, cost = turns(everything), collections.Counter()
    for group, area in {job.group: job.area for job in everything}.items():
        cost[area] += times.recorded(group).cpu_s / (TURNS if group in turn_of else 1)
    return cost
