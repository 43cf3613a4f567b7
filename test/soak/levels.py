"""Decides whether the memory of the soak's nodes has levelled off. Times are shares of the run, from 0 to 1.

    0        0.15       0.3              0.5      0.6        0.75     0.85       1
    | warm-up | BEFORE   | node 3 is dead | repair | AFTER    |        | END      |

The median of END is compared with that of BEFORE, which finds what the outage has left behind, and with that of AFTER.
RSS is compared only with AFTER, since an allocator may keep pages from the peak, and only on the node that is never
restarted, since it otherwise depends on the length of the WAL at the last start.
"""
import statistics
from dataclasses import dataclass
from typing import Iterator, Sequence

STEADY_NODE = 1
OUTAGE = (0.3, 0.5)
WINDOWS = {'before the outage': (0.15, 0.3), 'after the outage': (0.6, 0.75)}
END = (0.85, 1.0)
# A metric may rise by GROWTH_MAX and these bytes.
SLACK = {'rss': 4e6, 'used_memory': 1e6, 'cluster_unsettled_bytes': 1e6, 'cluster_backlog_bytes': 1e6}
METRICS = tuple(SLACK)
GROWTH_MAX = 1.1
OVER_LIMIT_MAX = 1.25  # the backlog and the metadata share cluster-backlog-size, which they meet only roughly


@dataclass(frozen=True)
class Sample:
    at: float
    node: int
    values: dict[str, int]  # METRICS and cluster_backlog_limit_bytes


def median(samples: Sequence[Sample], node: int, metric: str, window: tuple[float, float]) -> float | None:
    values = [sample.values[metric] for sample in samples if sample.node == node and window[0] <= sample.at < window[1]]
    return statistics.median(values) if values else None


def growth_faults(samples: Sequence[Sample], node: int) -> Iterator[str]:
    for name, window in WINDOWS.items():
        for metric in METRICS:
            if metric == 'rss' and (node != STEADY_NODE or window[0] < OUTAGE[0]):
                continue
            earlier, last = median(samples, node, metric, window), median(samples, node, metric, END)
            if earlier is None or last is None:
                yield f'node {node}: no samples {name} or at the end; the run is too short'
                break
            if last > GROWTH_MAX * earlier + SLACK[metric]:
                yield f'node {node}: {metric} rose from {earlier / 1e6:.1f} MB {name} to {last / 1e6:.1f} MB at the end'


def limit_faults(samples: Sequence[Sample]) -> Iterator[str]:
    """A node that replays its WAL may exceed the limit, so only the steady one is held to it."""
    for sample in samples:
        kept = sample.values['cluster_backlog_bytes'] + sample.values['cluster_unsettled_bytes']
        limit = sample.values['cluster_backlog_limit_bytes']
        if sample.node == STEADY_NODE and kept > OVER_LIMIT_MAX * limit:
            yield f'node {sample.node}: backlog and metadata took {kept / 1e6:.1f} MB of {limit / 1e6:.1f} allowed'
            return


def faults(samples: Sequence[Sample], nodes: Sequence[int]) -> list[str]:
    return [*(fault for node in nodes for fault in growth_faults(samples, node)), *limit_faults(samples)]
