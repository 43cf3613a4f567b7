#!/usr/bin/python3
"""What weft makes of an OTLP receiver's responses: which batches it sends again, and what it logs."""
import contextlib
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true, wait_until  # noqa: E402
from mock_store import MockHandler, MockServer  # noqa: E402

suite = Suite('OTLP responses')
LARGE = bytes(70000)


class Handler(MockHandler):
    def do_POST(self):
        body = self.read_body()
        with self.server.lock:
            self.server.batches.append(body)
        self.close_connection = True
        with contextlib.suppress(OSError):
            self.wfile.write(self.server.response)


def response(status, body=b'', headers=b'content-type: application/x-protobuf'):
    return b'HTTP/1.1 %d X\r\nconnection: close\r\n%s\r\ncontent-length: %d\r\n\r\n%s' % (
        status, headers, len(body), body)


def field(number, value):
    return bytes([number << 3 | 2, len(value)]) + value


def exchange(t, answer):
    """Whether the first batch of log lines came again, and the server's log. The line that weft logs about the answer
    makes a second batch."""
    receiver = MockServer(Handler)
    receiver.batches, receiver.response = [], answer
    with receiver:
        s = t.start(['--otlp-endpoint', receiver.endpoint], env={'OTEL_METRICS_EXPORTER': 'none'})
        wait_until(lambda: len(receiver.batches) >= 2, 30, 'a second request', 0.05)
        log = s.log()
        s.stop()
        return receiver.batches[0] == receiver.batches[1], log


@suite.test
def an_unreadable_response_does_not_block_later_batches(t):
    for answer in (response(200, LARGE), response(404, LARGE), response(400, b'cut short')[:-3],
                   response(200, headers=b'x: ' + b'y' * 9000)):
        equal(exchange(t, answer)[0], False, repr(answer[:60]))


@suite.test
def a_busy_or_silent_receiver_gets_the_batch_again(t):
    for answer in response(503), response(503, b'cut short')[:-3], b'', b'HTTP/1.1 2':
        equal(exchange(t, answer)[0], True, repr(answer[:60]))


@suite.test
def a_warning_is_logged_once(t):
    _, log = exchange(t, response(200, field(1, field(2, b'near the\nquota'))))
    equal(log.count(b'accepted logs with a warning: near the?quota'), 1, log.decode())
    true(b'Cannot send' not in log, log)


@suite.test
def a_refusal_is_logged_with_its_reason(t):
    for answer, words in ((response(400, b'\x08\x03' + field(2, b'bad\nlabel')), b'400 from /v1/logs: bad?label. '),
                          (response(400, b'no tenant\n', b'content-type: text/plain'), b'/v1/logs: no tenant. '),
                          (response(404), b'404 from /v1/logs (check the path')):
        _, log = exchange(t, answer)
        true(words in log, log)


if __name__ == '__main__':
    suite.main()
