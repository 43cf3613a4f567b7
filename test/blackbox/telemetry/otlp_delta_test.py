#!/usr/bin/python3
"""OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE, against a receiver that fails by a script."""
import collections
import os
import struct
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true, wait_until  # noqa: E402
from mock_store import MockHandler, MockServer  # noqa: E402

suite = Suite('OTLP temporality')
PATIENCE_S = 60
DELTA, CUMULATIVE = 1, 2
CALLS, TIMES = b'redis_commands_total', b'redis_commands_latencies_usec'
Point = collections.namedtuple('Point', 'temporality start_ns end_ns amount')


def fields(message):
    """A protobuf message as {number: [values]}."""
    found, at = collections.defaultdict(list), 0

    def varint():
        nonlocal at
        first = at
        while message[at] & 128:
            at += 1
        at += 1
        return sum((byte & 127) << 7 * i for i, byte in enumerate(message[first:at]))
    while at < len(message):
        tag = varint()
        value = 8 if tag % 8 == 1 else varint()
        if tag % 8:
            value, at = message[at:at + value], at + value
        found[tag >> 3].append(value)
    return found


def points_of(request, name, command=b'echo'):
    """A counter's value, or a histogram's count. The numbers are those of opentelemetry-proto's metrics.proto."""
    for metric in map(fields, fields(fields(fields(request)[1][0])[2][0])[2]):
        if metric[1] != [name]:
            continue
        data = fields((metric[7] or metric[9])[0])
        for point in map(fields, data[1]):
            if fields(fields((point[7] if metric[7] else point[9])[0])[2][0])[1] == [command]:
                numbers = struct.unpack('<QQd' if metric[7] else '<QQQ', point[2][0] + point[3][0] + point[4][0])
                yield Point(data[2][0], *numbers)


class Handler(MockHandler):
    def do_POST(self):
        receiver, body = self.server, self.read_body()
        with receiver.lock:
            status = receiver.script.pop(0) if receiver.script and any(points_of(body, CALLS)) else 200
            if status in (200, None) and body not in receiver.kept:
                receiver.kept.append(body)
        if status:
            self.send_head(status, {}, 0)
        self.close_connection = not status


class Receiver(MockServer):
    """`script`: statuses for the next requests; None keeps the request, and hangs up without an answer. A request that
    comes again is kept once."""

    def __init__(self, *script):
        super().__init__(Handler)
        self.script, self.kept = list(script), []

    def points(self, name):
        with self.lock:
            return [point for request in self.kept for point in points_of(request, name)]


def start(t, receiver, preference):
    return t.start(args=['--otlp-endpoint', receiver.endpoint, '--telemetry-interval', '1'],
                   env={'OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE': preference, 'OTEL_LOGS_EXPORTER': 'none'})


@suite.test
def each_preference_is_followed(t):
    for preference, temporality in (('delta', DELTA), ('LowMemory', DELTA), ('cumulative', CUMULATIVE),
                                    ('', CUMULATIVE), ('sideways', CUMULATIVE)):
        with Receiver() as receiver:
            s = start(t, receiver, preference)
            s.conn()('ECHO', 'x')
            equal(b'TEMPORALITY_PREFERENCE' in s.log(), preference == 'sideways', 'a warning')
            wait_until(lambda: receiver.points(CALLS), PATIENCE_S, 'metrics come', 0.1)
            equal(receiver.points(CALLS)[0].temporality, temporality, preference)
            s.stop()


@suite.test
def deltas_add_up_though_posts_fail(t):
    with Receiver(200, 401, 503, None, 200, 500, 200) as receiver:
        s = start(t, receiver, 'delta')
        c, calls = s.conn(), []
        wait_until(lambda: calls.append(c('ECHO', 'x')) or not receiver.script, PATIENCE_S, 'the script ends', 0.05)
        for name in CALLS, TIMES:
            wait_until(lambda: sum(point.amount for point in receiver.points(name)) >= len(calls), PATIENCE_S,
                       'all calls are reported', 0.2)
        s.stop()
        for name in CALLS, TIMES:
            points = receiver.points(name)
            equal(sum(point.amount for point in points), len(calls))
            equal({point.temporality for point in points}, {DELTA})
            true(len(points) >= 3, 'there are several')
            equal([point.start_ns for point in points[1:]], [point.end_ns for point in points[:-1]], 'periods adjoin')


if __name__ == '__main__':
    suite.main()
