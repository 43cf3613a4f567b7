"""What writes cost the members of a cluster, on data of one size and of ten times that size.

    bench/scaling.py --cluster [--size 10000] [--situation NAME]... [option ...] [word ...]
    bench/scaling.py --cluster --size 1000 --rest 1 zset     # a quick run

A word selects the rows whose name contains it. Each row runs in three situations, on fresh clusters:

one-writer  one of two nodes writes
crossing    both write the same key while their link stands still
dead-peer   one of three nodes writes after another was killed

A row's job is 200 rounds of its writes (few), a round for every fourth element (many), or one removal. The columns are
the members' CPU time, the bytes that they sent on links, the peak RSS of one, how much of that the job added, and the
longest event-loop iteration, in CPU time. They cover the job and a rest, in which the members merge and compact.

The last column names the costs that grew over 3 times as much as the job; the exit status is 1 if there is one. An
iteration may never grow. Such a row is measured again, and the least of each cost counts.
"""
import argparse
import contextlib
import dataclasses
from concurrent.futures import ThreadPoolExecutor
from typing import Sequence

from scaling_members import Cost, Situation, Trial, Waits
from scaling_writes import FEW_WRITES, ROWS, Job, Row

FACTOR = 10
GROWTH_MAX = 3
# Smaller costs count as these, because noise would decide their ratio.
FLOOR = Cost(cpu_ms=10, sent_kb=10, rss_mb=0, added_rss_mb=1, iteration_ms=4)

Pair = tuple[Cost, Cost]  # at the smaller and at the larger size


def growing_costs(job: Job, pair: Pair) -> list[str]:
    small, large = pair
    writes = FACTOR if job is Job.MANY else 1
    work = 1 if job is Job.FEW else FACTOR
    limits = (('CPU', 'cpu_ms', work), ('bytes', 'sent_kb', writes), ('RSS', 'added_rss_mb', writes),
              ('iteration', 'iteration_ms', 1))
    return [label for label, name, growth in limits
            if getattr(large, name) > GROWTH_MAX * max(growth * getattr(small, name), getattr(FLOOR, name))]


def least(a: Cost, b: Cost) -> Cost:
    return Cost(*(min(x, y) for x, y in zip(dataclasses.astuple(a), dataclasses.astuple(b))))


def measure_once(row: Row, situations: Sequence[Situation], size: int, waits: Waits) -> dict[Situation, Pair | None]:
    """None stands for a timeout. The clusters mostly wait, so they run side by side. All start before any node is
    killed: a new one could otherwise take the port that the dead node's peers dial."""
    results: dict[Situation, Pair | None] = {}
    with ThreadPoolExecutor(2 * len(situations)) as pool, contextlib.ExitStack() as stack:
        trials = {situation: (Trial(situation, waits, stack), Trial(situation, waits, stack))
                  for situation in situations}
        runs = {situation: (pool.submit(small.measure, row, size), pool.submit(large.measure, row, FACTOR * size))
                for situation, (small, large) in trials.items()}
        for situation, (small_run, large_run) in runs.items():
            try:
                results[situation] = small_run.result(), large_run.result()
            except TimeoutError:
                results[situation] = None
    return results


def measure(row: Row, situations: Sequence[Situation], options: argparse.Namespace) -> dict[Situation, Pair | None]:
    waits = Waits(options.rest, options.patience)
    results = measure_once(row, situations, options.size, waits)
    for _ in range(1, options.rounds):
        suspects = {situation: pair for situation, pair in results.items() if pair and growing_costs(row.job, pair)}
        if not suspects:
            break
        for situation, pair in measure_once(row, list(suspects), options.size, waits).items():
            if pair:
                results[situation] = least(pair[0], suspects[situation][0]), least(pair[1], suspects[situation][1])
    return results


def cells(pair: Pair | None) -> list[str]:
    if not pair:
        return [''] * len(dataclasses.fields(Cost))
    return [f'{small:.1f} → {large:.1f}' for small, large in zip(*map(dataclasses.astuple, pair))]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog='scaling.py --cluster', description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--size', type=int, default=10000, help='elements at the smaller size')
    parser.add_argument('--situation', action='append', choices=[situation.value for situation in Situation])
    parser.add_argument('--rounds', type=int, default=3, help='measurements at most of a row that grows')
    parser.add_argument('--rest', type=float, default=2,
                        help='seconds at least before and after the job; 12 includes anti-entropy')
    parser.add_argument('--patience', type=float, default=60, help='seconds of waiting after which a row fails')
    parser.add_argument('--list', action='store_true', help='print the names of the rows')
    parser.add_argument('words', nargs='*')
    options = parser.parse_intermixed_args(arguments)
    if options.size < FEW_WRITES:
        parser.error(f'--size must be at least {FEW_WRITES}')
    for word in options.words:
        if not any(word in row.name for row in ROWS):
            parser.error(f'no row contains {word!r}; see --list')
    rows = [row for row in ROWS if not options.words or any(word in row.name for word in options.words)]
    if options.list:
        print('\n'.join(row.name for row in rows))
        return 0
    situations = [situation for situation in Situation if not options.situation or situation.value in options.situation]
    print(f'| {options.size} → {FACTOR * options.size} elements | situation | CPU, ms | sent, KB | RSS, MB '
          '| added RSS, MB | longest iteration, ms | grows |')
    print('| --- | --- | ---: | ---: | ---: | ---: | ---: | --- |')
    status = 0
    for row in rows:
        for situation, pair in measure(row, situations, options).items():
            faults = growing_costs(row.job, pair) if pair else ['timeout']
            status |= bool(faults)
            print('|', ' | '.join([row.name, situation.value, *cells(pair), ', '.join(faults)]), '|', flush=True)
    return status
