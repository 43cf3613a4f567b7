"""Measures the coverage of weft-tune's intervals beside a busy process, for `bench/tuning.py --coverage`.

Both sides of a pair run the default configuration, so every interval should contain zero. Comparisons are cut from
consecutive pairs without overlap or resampling, which would hide order effects and correlation in time.
"""
import json
import random
import statistics
import sys
import time

from tune import judge, stats
from tune.goal import MEASURES, Goal
from tune.rig import DEFAULT, Rig, _spawn

Pair = list[dict[str, float]]

HEAD = ['intervals', *(label for label, _ in MEASURES.values()), 'any', 'coverage', 'median CPU interval']
# Bursts of about the length of a measurement often hit only one side of a pair; a steady load would hit both.
BUSY_PROGRAM = '''
import random, time
memory = bytearray(16 << 20)
while True:
    end = time.monotonic() + random.expovariate(1 / 0.4)
    while time.monotonic() < end:
        memory.reverse()
    time.sleep(random.expovariate(1 / 0.1))
'''


def record(rig: Rig, seconds: float, path: str, rng: random.Random) -> list[Pair]:
    """Measures pairs while a busy process shares the server's CPUs, and appends each to `path` as a line of JSON."""
    pairs, end = [], time.monotonic() + seconds
    with open(path, 'a') as file, _spawn([sys.executable, '-c', BUSY_PROGRAM], rig.server_cpus) as busy:
        try:
            while time.monotonic() < end:
                pairs.append([side[0] for side in judge.sample(rig, [DEFAULT, DEFAULT], 1, rng)])
                print(json.dumps(pairs[-1]), file=file, flush=True)
        finally:
            busy.kill()
    return pairs


def read(path: str) -> list[Pair]:
    with open(path) as file:
        return [json.loads(line) for line in file]


def _cells(reports: list[judge.Intervals]) -> list[str]:
    misses = [[not report[m].low <= 0 <= report[m].high for m in MEASURES] for report in reports]
    wrong = sum(map(any, misses))
    half_width = statistics.median((report['cpu'].high - report['cpu'].low) / 2 for report in reports)
    return [*(str(sum(column)) for column in zip(*misses)), str(wrong),
            '%.1f %%' % (100 - 100 * wrong / len(reports)), '±%.1f %%' % stats.percent(half_width)]


def rows(pairs: list[Pair], size: int) -> list[list[str]]:
    """The table under HEAD, for comparisons of `size` pairs."""
    groups = [pairs[end - size:end] for end in range(size, len(pairs) + 1, size)]
    separate = [{m: stats.interval([a[m] - b[m] for a, b in group]) for m in MEASURES} for group in groups]
    joint = [judge.joint_intervals(Goal(), [a for a, _ in group], [[b for _, b in group]])[0] for group in groups]
    return [['95 % each', *_cells(separate)], ['95 % together (weft-tune)', *_cells(joint)]]
