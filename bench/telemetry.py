#!/usr/bin/env python3
"""What telemetry costs: instructions of the whole server, all threads, counted by callgrind.

    bench/telemetry.py [--requests 320000] [--rounds 3] [--before OLD-SERVER] [setting ...]
    bench/telemetry.py --slices 10000000
    bench/telemetry.py --questions 10000 [--before OLD-SERVER]

50 connections send GET and SET, 16 at once each, over 1,000 keys. Under valgrind the server is much slower, so its
clocks are slowed meanwhile (preload/counted.c). What it does once a second is counted apart, while it is idle. The last
column puts both together for a server that runs --rate commands a second. Exporters send, and /metrics is fetched, once
a second; by default that is once in ten.

--slices runs the server as it is, with so many keys and under load: how long a shard needs for its sample, and how
long /metrics takes.

--questions fills the flight recorder (preload/leaps.c), connects so many clients, and asks TOP, METRICS HISTORY and
DOCTOR: how much CPU time the shard's longest turn takes meanwhile (preload/turns.c), with its reading and sending.
Ten times a second the shard looks after its clients, asked or not, and the longer a question lasts the likelier that
turn is the longest. So all is measured twice, the second time with that work paused.
"""
import argparse
import http.server
import json
import mmap
import os
import re
import resource
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request

from servers import free_port

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path.append(os.path.join(ROOT, 'test', 'support'))
import resp  # noqa: E402

PRELOAD = 'build/bench/counted.so'
WATCHERS = ['build/bench/leaps.so', 'build/bench/turns.so']
QUESTIONS = ['PING', 'TOP HOTKEYS LAST 900', 'TOP BIGKEYS', 'TOP PREFIXES', 'TOP CLIENTS',
             'TOP CLIENTS BY AGE COUNT 100', 'TOP CLIENTS BY AGE COUNT 1000', 'METRICS HISTORY SECONDS -2000 commands',
             'METRICS HISTORY MINUTES 0 commands keys busy_us latency', 'DOCTOR', 'DOCTOR REPORT', 'BLPOP nothing 0.1']
SLOWER, NEVER = 50, 1 << 62
EXPORTERS = '--http-port {http} --statsd-address 127.0.0.1:{statsd} --otlp-endpoint http://127.0.0.1:{otlp} ' \
            '--telemetry-interval 1'
SETTINGS = {'off': '--flight-recorder no --track-hot-keys no --track-big-keys no',
            'recorder': '--track-hot-keys no --track-big-keys no',
            'default': '',
            'exporters': EXPORTERS,
            'traces': EXPORTERS + ' --trace-sample 0.01'}


class Receiver(http.server.BaseHTTPRequestHandler):
    protocol_version = 'HTTP/1.1'

    def do_POST(self):
        self.rfile.read(int(self.headers['Content-Length']))
        self.send_response(200)
        self.send_header('Content-Length', '0')
        self.end_headers()

    def log_message(self, *words):
        pass


def scrape(port, counter, is_over):
    while not is_over.wait(1):
        if not counter.is_slow:
            urllib.request.urlopen('http://127.0.0.1:%d/metrics' % port, timeout=30).read()


def load(port, requests, mix='get,set'):
    subprocess.run([ROOT + '/build/weft-bench', '--port', str(port), '--connections', '50', '--pipeline', '16',
                    '--keys', '1000', '--mix', mix, '--requests', str(requests), '--quiet'], check=True,
                   stdout=subprocess.DEVNULL)


def shared_words(path, *words):
    with open(path, 'w+b', buffering=0) as f:
        f.write(struct.pack('%dq' % len(words), *words))
        return memoryview(mmap.mmap(f.fileno(), 0)).cast('q')


class Counter:
    """A server under callgrind."""

    def __init__(self, binary, words, folder):
        self.port, self.out, self.dumps = free_port(), folder + '/counts', 0
        self.is_slow = False
        self.spell = shared_words(folder + '/spell', NEVER, NEVER, SLOWER)
        self.process = subprocess.Popen(
            ['valgrind', '-q', '--tool=callgrind', '--callgrind-out-file=' + self.out, binary, '--port', str(self.port),
             '--shards', '1', '--io', 'epoll', '--save', '', '--dir', folder, *words],
            env=dict(os.environ, LD_PRELOAD=os.path.join(ROOT, PRELOAD), WEFT_SPELL=folder + '/spell'),
            stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        if not any('Ready to accept' in line for line in self.process.stdout):
            raise SystemExit('the server did not start')
        self.second, self.lost_s = 0, 0

    def load_slowly(self, requests, mix='get,set'):
        self.is_slow, self.spell[0] = True, time.monotonic_ns()
        load(self.port, requests, mix)
        self.is_slow, self.spell[1] = False, time.monotonic_ns()
        self.lost_s = (self.spell[1] - self.spell[0]) / 1e9 * (1 - 1 / SLOWER)

    def take(self, pause_s):
        """Instructions since the last time, and its whole seconds: it is asked between two snapshots."""
        now_s = time.monotonic() - self.lost_s
        began, self.second = self.second, int(now_s + pause_s + 0.5)
        time.sleep(self.second + 0.5 - now_s)
        subprocess.run(['vgdb', '--pid=%d' % self.process.pid, 'dump'], check=True, capture_output=True)
        self.dumps += 1
        with open('%s.%d' % (self.out, self.dumps)) as f:
            return int(re.search(r'^(?:summary|totals): (\d+)', f.read(), re.M).group(1)), self.second - began


def measure(binary, setting, ports, options):
    """Instructions of a command, and of a second."""
    ports = dict(ports, http=free_port())
    is_over = threading.Event()
    with tempfile.TemporaryDirectory() as folder:
        counter = Counter(binary, setting.format(**ports).split(), folder)
        scraper = threading.Thread(target=scrape, args=(ports['http'], counter, is_over))
        try:
            if '{http}' in setting:
                scraper.start()
            load(counter.port, 16000)
            counter.take(2)
            idle, idle_s = counter.take(options.idle - 0.5)
            counter.load_slowly(options.requests, options.mix)
            busy, busy_s = counter.take(1.5)  # with what waits for an exporter
        finally:
            is_over.set()
            if scraper.is_alive():
                scraper.join()
            counter.process.terminate()
            counter.process.communicate()
    return (busy - idle * busy_s / idle_s) / options.requests, idle / idle_s


def slices(keys, seconds=20):
    port, http_port = str(free_port()), free_port()
    bench = [ROOT + '/build/weft-bench', '--port', port, '--keys', str(keys), '--value-size', '8', '--pipeline', '16',
             '--quiet']
    with tempfile.TemporaryDirectory() as folder:
        server = subprocess.Popen([ROOT + '/build/weft-server', '--port', port, '--http-port', str(http_port), '--dir',
                                   folder, '--shards', '1', '--save', ''], stdout=subprocess.PIPE, text=True)
        try:
            any('Ready to accept' in line for line in server.stdout)
            subprocess.run(bench + ['--preload=string', '--requests', '0'], check=True, stdout=subprocess.DEVNULL)
            since_ms, scrapes = int(time.time() * 1000), []
            with subprocess.Popen(bench + ['--mix', 'get,set,incr,lpush,rpop,sadd,hset,hget,zadd,exists', '--duration',
                                           str(seconds)], stdout=subprocess.DEVNULL) as clients:
                while clients.poll() is None:
                    began = time.monotonic()
                    page = urllib.request.urlopen('http://127.0.0.1:%d/metrics' % http_port).read()
                    scrapes.append((time.monotonic() - began) * 1e6)
                    time.sleep(0.5)
            rows = json.loads(subprocess.check_output(['redis-cli', '-p', port, '-3', '--json', 'METRICS', 'HISTORY',
                                                       'SECONDS', str(since_ms), 'sample_us', 'snapshot_us']))
        finally:
            server.kill()
            server.wait()
    for name, times in ('sample', rows['sample_us']), ('snapshot', rows['snapshot_us']), ('/metrics', scrapes):
        print('%-9s median %.0f us, at most %.0f: %s' % (name, statistics.median(times), max(times),
                                                        ' '.join('%.0f' % us for us in sorted(times)[-5:])))
    print('%d series' % sum(not line.startswith(b'#') for line in page.splitlines()))


def live_a_day(c, leap, http_port):
    """Its last quarter of an hour has other hot keys in every five seconds."""
    for step, seconds in enumerate([60] * 1440 + [5] * 180):
        names = [b'p%d:%d' % (i, step) for i in range(step * 37 % 50 + (600 if seconds == 5 else 1))]
        c.pipeline([['SET', name, 'v' * (len(name) + step % 90)] for name in names])
        for part in seconds - 1, 1:  # the actor puts a snapshot off that is very late
            leap[0] += part
            c('PING')
            with socket.create_connection(('127.0.0.1', http_port)) as web:  # wakes the actor
                web.sendall(b'GET /health/live HTTP/1.0\r\n\r\n')
                web.recv(1000)


def longest_turns(c, turns, question, tries=41):
    """Microseconds: the median, that of nine in ten, the most."""
    longest = []
    for _ in range(tries):
        turns[0] = 0
        answer = c(*question.split())
        assert not isinstance(answer, Exception), answer
        time.sleep(0.001)
        longest.append(turns[0] // 1000)
    return statistics.median(longest), sorted(longest)[tries * 9 // 10], max(longest)


def questions(binary, clients):
    port, http_port = free_port(), free_port()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with tempfile.TemporaryDirectory() as folder:
        leap, turns = shared_words(folder + '/leap', 0), shared_words(folder + '/turns', 0, 0, 0, 0)
        server = subprocess.Popen(
            [binary, '--port', str(port), '--http-port', str(http_port), '--dir', folder, '--shards', '1', '--io',
             'epoll', '--save', '', '--maxclients', str(clients + 10), '--enable-debug-command', 'local'],
            stdout=subprocess.PIPE, text=True,
            env=dict(os.environ, LD_PRELOAD=' '.join(os.path.join(ROOT, name) for name in WATCHERS),
                     WEFT_LEAP=folder + '/leap', WEFT_TURNS=folder + '/turns'))
        try:
            any('Ready to accept' in line for line in server.stdout)
            c = resp.Conn(port)
            live_a_day(c, leap, http_port)
            crowd = [socket.create_connection(('127.0.0.1', port)) for _ in range(clients)]
            print('%d minutes recorded, %d clients; the longest turn in us' % (
                len(c('METRICS', 'HISTORY', 'MINUTES', 0, 'keys')[1]), len(crowd)))
            print('%-58s %23s %23s' % ('', 'as it runs', 'periodic work paused'))
            print('%-58s' % '' + ' %7s' * 6 % (('median', '9 of 10', 'most') * 2))
            for question in QUESTIONS:
                figures = ()
                for is_paused in 0, 1:
                    c('DEBUG', 'PAUSE-CRON', is_paused)
                    figures += longest_turns(c, turns, question)
                print('%-58s' % question + ' %7d' * 6 % figures, flush=True)
        finally:
            server.kill()
            server.wait()


def main():
    parser = argparse.ArgumentParser(description=__doc__.split('\n')[0])
    parser.add_argument('--requests', type=int, default=320000)
    parser.add_argument('--mix', default='get,set', help='the commands, as for weft-bench')
    parser.add_argument('--rounds', type=int, default=3)
    parser.add_argument('--idle', type=float, default=3, help='seconds')
    parser.add_argument('--rate', type=int, default=1000000)
    parser.add_argument('--before', help='another server, which runs with its defaults')
    parser.add_argument('--slices', type=int, metavar='KEYS')
    parser.add_argument('--questions', type=int, metavar='CLIENTS')
    parser.add_argument('settings', nargs='*', default=list(SETTINGS), help=', '.join(SETTINGS))
    options = parser.parse_args()
    subprocess.run(['make', '-s', '-C', ROOT, PRELOAD, *WATCHERS, 'build/weft-server', 'build/weft-bench'], check=True)
    if options.questions:
        return questions(options.before or ROOT + '/build/weft-server', options.questions)
    if options.slices:
        return slices(options.slices)
    otlp = http.server.ThreadingHTTPServer(('127.0.0.1', 0), Receiver)
    threading.Thread(target=otlp.serve_forever, daemon=True).start()
    statsd = socket.socket(type=socket.SOCK_DGRAM)
    statsd.bind(('127.0.0.1', 0))
    ports = {'otlp': otlp.server_address[1], 'statsd': statsd.getsockname()[1]}
    runs = {name: (ROOT + '/build/weft-server', SETTINGS[name]) for name in options.settings}
    if options.before:
        runs['before'] = (options.before, '')
    rounds = [{name: measure(*run, ports, options) for name, run in runs.items()} for _ in range(options.rounds)]
    print('%-10s %12s %12s   at %d commands/s' % ('', 'a command', 'a second', options.rate))
    first = None
    for name in runs:
        each, second = (statistics.median(one[name][i] for one in rounds) for i in (0, 1))
        both = each + second / options.rate
        first = first or both
        print('%-10s %12.1f %12.0f   %+.2f %%' % (name, each, second, (both / first - 1) * 100))


if __name__ == '__main__':
    main()
