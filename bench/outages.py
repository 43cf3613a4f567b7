#!/usr/bin/python3
"""Clients' latency while a receiver of telemetry fails and comes back.

    bench/outages.py [--rounds 15] [--seconds 1] [--rate 10000] [statsd | unix | otlp | scraper | stall]

One server sends to one receiver once a second, and has an open-loop load of GET and SET: a request counts from the
moment when it was due. In each round the receiver is well, well once more (the noise of the measurement), and then
goes through its states. A state is measured for so many seconds, and on until INFO shows its effect. Its percentiles
are divided by those of the round's first state. Printed are medians over the rounds, and the ratios' quartiles.

statsd    the statsd daemon, over UDP
unix      a Unix socket for DogStatsD: its queue is full (hung), or nobody has it open (refusing)
otlp      OpenTelemetry's decoder takes metrics, the log and 1 % of commands as spans; refusing is status 401
scraper   of /metrics; hung are 100 that ask and do not read, refusing are 10 a second that ask and reset
stall     no receiver: the server sleeps for 20 ms twice a second. It shows that the measurement sees a delay.

The daemon and the decoder get a CPU only when nobody else wants it, as if they had a machine of their own.
Wanted: no median ratio of p99 above 1.25. The status is 1 if one is. It takes seven minutes on a quiet machine;
on a busy one run it under `chrt -r 1`.
"""
import argparse
import collections
import contextlib
import json
import os
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'test', 'support'))
import receivers  # noqa: E402
import server as servers  # noqa: E402
import web  # noqa: E402

RATIO_MAX = 1.25


def start(stack, *args):
    return stack.enter_context(servers.Server(shards=1, args=['--telemetry-interval', 1, *args]))


def give_way(receiver):
    for thread in os.listdir('/proc/%d/task' % receiver.process.pid):
        os.sched_setscheduler(int(thread), os.SCHED_IDLE, os.sched_param(0))


@contextlib.contextmanager
def every(seconds, act):
    def repeat():
        act()
        while not over.wait(seconds):
            act()
    over, thread = threading.Event(), threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()


# Each of these gives a server, and a round: it brings about one state after the other, and yields its name with the
# fields of INFO that must grow in it.

def statsd(stack):
    daemon = stack.enter_context(receivers.Statsd())
    give_way(daemon)

    def states():
        yield 'well', 'statsd_sent'
        yield 'well again', 'statsd_sent'
        daemon.hang()
        yield 'hung', 'statsd_sent'     # UDP does not tell
        daemon.stop()
        yield 'stopped', 'statsd_dropped'
        daemon.start()
        give_way(daemon)
        yield 'back', 'statsd_sent'
    return start(stack, '--statsd-address', daemon.address), states


def unix(stack):
    path = stack.enter_context(tempfile.TemporaryDirectory()) + '/statsd'

    def drain(sock):
        with contextlib.suppress(BlockingIOError):
            while True:
                sock.recv(65536, socket.MSG_DONTWAIT)

    def bound():
        sock = stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        sock.bind(path)
        return sock
    agent = bound()

    def states():
        nonlocal agent
        with every(0.05, lambda: drain(agent)):
            yield 'well', 'statsd_sent'
            yield 'well again', 'statsd_sent'
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as other, contextlib.suppress(BlockingIOError):
            while True:
                other.sendto(b'its queue is full', socket.MSG_DONTWAIT, path)
        yield 'hung', 'statsd_dropped'
        agent.close()
        yield 'refusing', 'statsd_dropped'
        os.unlink(path)
        agent = bound()
        with every(0.05, lambda: drain(agent)):
            yield 'back', 'statsd_sent'
    return start(stack, '--statsd-address', 'unix://' + path), states


def otlp(stack):
    decoder = stack.enter_context(receivers.Otlp())
    give_way(decoder)

    def states():
        yield 'well', 'otlp_spans_sent'
        yield 'well again', 'otlp_spans_sent'
        decoder.set_mode('refusing')
        yield 'refusing', 'otlp_spans_dropped'
        decoder.hang()
        yield 'hung',
        decoder.stop()
        yield 'stopped', 'otlp_spans_failures'
        os.truncate(decoder.path, 0)    # to read what it has printed would take longer than the round
        decoder.read = 0
        decoder.start()
        give_way(decoder)
        yield 'back', 'otlp_spans_sent', 'otlp_metrics_sent'
    return start(stack, '--otlp-endpoint', decoder.address, '--trace-sample', 0.01), states


def scraper(stack):
    port = servers.free_port()
    s = start(stack, '--http-port', port)
    s.http_port = port

    def scrape():
        web.ask(s, '/metrics')

    def states():
        with every(1, scrape):
            yield 'well',
            yield 'well again',
        with contextlib.ExitStack() as hung:
            for _ in range(100):
                hung.enter_context(web.ask_and_hang(s, '/metrics'))
            yield 'hung',
        with every(0.1, lambda: web.ask_and_hang(s, '/metrics').close()):
            yield 'refusing',
        yield 'stopped',
        with every(1, scrape):
            yield 'back',
    return s, states


def stall(stack):
    s = start(stack)
    c = s.conn()

    def states():
        yield 'well',
        with every(0.5, lambda: c('DEBUG', 'SLEEP', 0.02)):
            yield 'asleep',
    return s, states


def measure(s, grow, options):
    """p99 and p99.9 in microseconds: the mean of the runs that it takes for these fields to grow."""
    before, runs = s.info('telemetry'), []
    while not runs or any(int(s.info('telemetry')[name]) <= int(before[name]) for name in grow):
        if len(runs) * options.seconds > 15:
            raise SystemExit('%s does not grow' % ' or '.join(grow))
        runs.append(json.loads(subprocess.check_output([
            servers.ROOT + '/build/weft-bench', '--port', str(s.port), '--connections', '8', '--mix', 'get,set',
            '--keys', '1000', '--open-rate', str(options.rate), '--duration', str(options.seconds), '--json',
            '--quiet']))['run']['latency_us'])
    return [statistics.mean(run[name] for run in runs) for name in ('p99', 'p99.9')]


def compare(kind, options):
    """Prints its lines; returns the greatest median ratio of p99."""
    rounds = collections.defaultdict(list)
    with contextlib.ExitStack() as stack:
        s, states = kind(stack)
        for _ in range(options.rounds):
            for name, *grow in states():
                rounds[name].append(measure(s, grow, options))
    worst = 0
    for name, runs in rounds.items():
        line = '%-8s %-11s' % (kind.__name__, name)
        for i in 0, 1:
            ratios = [run[i] / well[i] for run, well in zip(runs, rounds['well'])]
            low, median, high = statistics.quantiles(ratios, method='inclusive')
            line += ' %8.0f %6.2f %-16s' % (statistics.median(run[i] for run in runs), median,
                                            '(%.2f to %.2f)' % (low, high))
            worst = worst if i else max(worst, median)
        print(line.rstrip(), flush=True)
    return worst


def main():
    kinds = {kind.__name__: kind for kind in (statsd, unix, otlp, scraper, stall)}
    parser = argparse.ArgumentParser(description=__doc__.split('\n')[0])
    parser.add_argument('--rounds', type=int, default=15, help='at least 2')
    parser.add_argument('--seconds', type=float, default=1)
    parser.add_argument('--rate', type=int, default=10000, help='requests a second')
    parser.add_argument('kinds', nargs='*', default=list(kinds)[:-1], help=', '.join(kinds))
    options = parser.parse_args()
    print('%20s %8s %6s %16s %8s %6s' % ('', 'p99, us', 'ratio', '', 'p99.9', 'ratio'))
    worst = max(compare(kinds[name], options) for name in options.kinds)
    print('the greatest ratio of p99 is %.2f' % worst)
    return worst > RATIO_MAX


if __name__ == '__main__':
    sys.exit(main())
