#!/usr/bin/python3
"""How long some things take that the tests only wait for. Run it on a quiet machine.

    bench/waits.py [--rounds 5]

Prints the median of each beside its bound. The status is 1 if one is above.
"""
import argparse
import os
import socket
import statistics
import sys
import time
import types
from collections.abc import Callable

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'test', 'support'))
import server as servers  # noqa: E402
from cluster import Cluster  # type: ignore[attr-defined]  # noqa: E402 (the tests' module, not bench/cluster.py)
from harness import Context, Suite  # noqa: E402

HOLDBACK_S = 0.3


def seconds_of(action: Callable[[], object]) -> float:
    began = time.monotonic()
    action()
    return time.monotonic() - began


def until_stable(context: Context) -> float:
    """From a write until three nodes know that all have it."""
    with Cluster(context, 3) as cluster, cluster.nodes[1].conn() as client:
        return seconds_of(lambda: client.pipeline([('SET', 'k', 1), ('WAIT', 2, 0)])) + seconds_of(cluster.wait_stable)


def session_wait(context: Context) -> float:
    """SESSION WAIT on a node that lacks nothing."""
    with Cluster(context, 2) as cluster, cluster.nodes[1].conn() as one, cluster.nodes[2].conn() as two:
        one('SET', 'k', 1)
        one('WAIT', 1, 0)
        return seconds_of(lambda: two('SESSION', 'WAIT', one('SESSION', 'TOKEN'), 0))


def beyond_holdback(context: Context) -> float:
    """XREAD beyond stream-holdback-ms, while the other node is out of reach."""
    with Cluster(context, 2, ['--stream-holdback-ms', int(HOLDBACK_S * 1000)]) as cluster, \
            cluster.nodes[1].conn() as client:
        cluster.network.isolate(2)
        return seconds_of(lambda: client.pipeline([('XADD', 'x', '*', 'n', 1),
                                                   ('XREAD', 'BLOCK', 0, 'STREAMS', 'x', 0)])) - HOLDBACK_S


def stop_with_hung_receiver(context: Context) -> float:
    """From SIGTERM to the exit, while the OTLP receiver does not answer."""
    with socket.create_server(('127.0.0.1', 0)) as receiver:
        node = context.start(['--otlp-endpoint', 'http://127.0.0.1:%d' % receiver.getsockname()[1]])
        return seconds_of(node.stop)


BOUNDS_S = {until_stable: 0.3, session_wait: 0.1, beyond_holdback: 1, stop_with_hung_receiver: 3}


def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__.split('\n')[0])
    parser.add_argument('--rounds', type=int, default=5)
    rounds = parser.parse_args().rounds
    context, is_late = Context(Suite('waits'), types.SimpleNamespace(server=servers.WEFT, shards=2)), False
    for measure, bound_s in BOUNDS_S.items():
        times_s = []
        for _ in range(rounds):
            times_s.append(measure(context))
            context.stop_all()
        median_s = statistics.median(times_s)
        print('%7.3f s, at most %3g  %s' % (median_s, bound_s, measure.__doc__), flush=True)
        is_late |= median_s > bound_s
    return is_late


if __name__ == '__main__':
    sys.exit(main())
