#!/usr/bin/python3
"""Churns keys on three nodes with default settings and a WAL, and checks that their memory levels off.

Nodes 2 and 3 are restarted and killed in turn, and node 3 is dead for a fifth of the run. Node 1 runs throughout,
because a restart would hide a leak. The exit status is 1 if memory does not level off (see levels.py), if the nodes end
with different data, or if a node fails. WEFT_KEEP=1 keeps the nodes' directories and logs.
"""
import argparse
import contextlib
import functools
import itertools
import os
import sys
import time
from typing import Any, Callable

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'support'))
import levels  # noqa: E402
from churn import KINDS, Churn, Load  # noqa: E402
from cluster import Cluster, at_once, direct_members  # noqa: E402
from server import WEFT, Server, ServerFailed  # noqa: E402

ABSENT_NODE = 3
SAMPLES = 360
ROWS = 20
LIVES = 30              # of a key in one run, so that the live data is steady after the warm-up
RESTARTS = 24
RESTART_GAP_MIN_S = 10

Event = tuple[float, str, Callable[[], object]]  # when, as a share of the run


def kill_and_start(server: Any) -> None:
    server.kill()
    server.start()


def plan_events(nodes: dict[int, Any], duration_s: float) -> list[Event]:
    begin, end = levels.OUTAGE
    events: list[Event] = [(begin, f'{ABSENT_NODE} dies', nodes[ABSENT_NODE].kill),
                           (end, f'{ABSENT_NODE} returns', nodes[ABSENT_NODE].start)]
    count = min(RESTARTS, int(duration_s / RESTART_GAP_MIN_S))
    for i, (node, kills) in zip(range(count), itertools.cycle([(2, False), (3, True), (2, True), (3, False)])):
        at = (i + 0.5) / count
        if node == ABSENT_NODE and begin <= at <= end:
            continue
        action = functools.partial(kill_and_start, nodes[node]) if kills else nodes[node].restart
        events.append((at, f'{node} {"killed" if kills else "restarted"}', action))
    return sorted(events, key=lambda event: event[0])


def take_sample(at: float, node: int, server: Any) -> levels.Sample:
    if not server.alive():
        raise ServerFailed(f'node {node} ended with {server.how_it_ended()}:\n{server.log_tail()}')
    info = server.info('default')
    with open(f'/proc/{server.pid}/statm') as statm:
        info['rss'] = int(statm.read().split()[1]) * os.sysconf('SC_PAGE_SIZE')
    return levels.Sample(at, node, {name: int(info[name]) for name in (*levels.METRICS, 'cluster_backlog_limit_bytes')})


def print_row(minute: float, samples: dict[int, levels.Sample], nodes: list[int], events: list[str]) -> None:
    cells = [''.join(f'{samples[node].values[metric] / 1e6:7.1f}' if node in samples else f'{"-":>7}' for node in nodes)
             for metric in levels.METRICS]
    print(f'{minute:6.1f}', *cells, ', '.join(events), sep=' | ', flush=True)


def churn_and_sample(cluster: Any, load: Load, duration_s: float) -> list[levels.Sample]:
    titles = ('RSS', 'used_memory', 'unsettled', 'backlog')
    print('minute', *(f'{title + ", MB":>21}' for title in titles), 'events', sep=' | ')
    print('  node', *[''.join(f'{node:7}' for node in cluster.nodes)] * len(titles), '', sep=' | ')
    events = plan_events(cluster.nodes, duration_s)
    samples: list[levels.Sample] = []
    happened: list[str] = []
    rows, began = 0, time.monotonic()
    with Churn(cluster, load) as churn:
        while rows < ROWS:
            time.sleep(max(0.5, duration_s / SAMPLES))
            churn.raise_failure()
            at = (time.monotonic() - began) / duration_s
            latest = {node: take_sample(at, node, server) for node, server in cluster.nodes.items() if server.process}
            samples += latest.values()
            if int(at * ROWS) > rows:
                rows = int(at * ROWS)
                print_row(at * duration_s / 60, latest, list(cluster.nodes), happened)
                happened = []
            while events and events[0][0] <= at:
                _, name, action = events.pop(0)
                action()
                happened.append(name)
    print('commands answered:', ', '.join(f'{count} by node {node}' for node, count in churn.answered.items()))
    return samples


def data_faults(cluster: Any, load: Load) -> list[str]:
    time.sleep(load.life_s)  # until the short TTLs have ended: the nodes are read one after the other
    try:
        keys = cluster.wait_equal()
        cluster.wait_stable()
    except AssertionError as error:
        return [str(error)]
    print(f'all nodes hold the same {len(keys)} keys')
    return [f'no key of the kind {kind} is left' for kind in KINDS if not any(f':{kind}' in str(key) for key in keys)]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--server', default=WEFT)
    parser.add_argument('--minutes', type=float, default=60)
    parser.add_argument('--rate', type=int, default=2000, help='edits a second, on all nodes together')
    parser.add_argument('--seed', type=int, default=1)
    parser.add_argument('--leak', action='store_true', help='leave keys behind, to see the check fail')
    options = parser.parse_args()
    if options.minutes <= 0 or options.rate <= 0:
        parser.error('--minutes and --rate must be positive')
    duration_s = 60 * options.minutes
    load = Load(options.rate, duration_s / LIVES, options.seed, options.leak)
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(Server(options.server, args=[*args, '--appendonly', 'yes'], start=False))
                   for args in direct_members(3).values()]
        at_once(Server.start, servers)
        cluster = Cluster.of(*servers)
        cluster.settle()
        samples = churn_and_sample(cluster, load, duration_s)
        faults = levels.faults(samples, list(cluster.nodes)) + data_faults(cluster, load)
        for fault in faults:
            print('FAILED:', fault)
    print('soak:', 'failed' if faults else 'memory has levelled off')
    return 1 if faults else 0


if __name__ == '__main__':
    sys.exit(main())
