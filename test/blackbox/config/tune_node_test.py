#!/usr/bin/python3
"""weft-tune on running servers: --record finds a known load again, --live keeps what is better and takes back the rest.

What --live decides is tried on made-up windows, as a busy machine would decide for it.
"""
import contextlib
import io
import math
import os
import random
import re
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import types
from unittest import mock

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Skip, Suite, equal, true, wait_until  # noqa: E402
from server import ROOT, free_port  # noqa: E402

sys.path.insert(0, os.path.join(ROOT, 'tools'))
from tune import Failure, live, main, profile, record  # noqa: E402
from tune.goal import Goal  # noqa: E402
from tune.keeper import Keeper  # noqa: E402
from tune.knobs import KNOBS  # noqa: E402
from tune.resp import Connection  # noqa: E402

suite = Suite('weft-tune --record and --live')
TUNE, BENCH = (os.path.join(ROOT, 'build', name) for name in ('weft-tune', 'weft-bench'))
LIVE = [knob for knob in KNOBS if not knob.restart]
DEFAULTS = {knob.name: knob.default for knob in LIVE}


def tune(*words, password='', status=0):
    done = subprocess.run([TUNE, *map(str, words)], capture_output=True, text=True, timeout=100,
                          env=dict(os.environ, REDISCLI_AUTH=password))
    equal(done.returncode, status, done.stderr)
    true('Traceback' not in done.stderr and not (password and password in done.stdout + done.stderr), done.stderr)
    return done.stderr if status else done.stdout


@contextlib.contextmanager
def under_load(server, words):
    command = [BENCH, '--quiet', '--port', str(server.port), *words.split()]
    subprocess.run(command + ['--preload', '--requests', '0'], check=True, stdout=subprocess.DEVNULL)
    with server.conn() as c, subprocess.Popen(command + ['--duration', '600'], stdout=subprocess.DEVNULL) as load:
        try:
            if '--auth' in command:
                c('AUTH', command[command.index('--auth') + 1])
            c('CONFIG', 'RESETSTAT')
            wait_until(lambda: b'get:calls' in c('INFO', 'commandstats'), 10, 'the load runs')
            yield
        finally:
            load.kill()


def near(got, wanted, share, what):
    true(abs(got - wanted) <= share * wanted, '%s is %g, not about %g' % (what, got, wanted))


# ---- --record ----

def record_by_count(server, commands, sample):
    """--record in this process, on a clock that waits for so many commands, so a slow machine sees as much."""
    def processed():
        return int(server.info('stats')['total_commands_processed'])

    def sleep(seconds):
        if seconds == options.seconds:
            enough = processed() + commands
            wait_until(lambda: processed() >= enough, 60, 'the load goes on', pause_s=0.1)
    options = main._parser().parse_args(['--record', server.address, '--seconds', '60', '--sample', str(sample)])
    clock = types.SimpleNamespace(sleep=sleep, monotonic=time.monotonic, strftime=time.strftime)
    with mock.patch.multiple(record, time=clock, BURST_S=60), contextlib.redirect_stderr(io.StringIO()):
        return record.run(options)


def finds_the_load_again(server):
    with under_load(server, '--mix get:60,set:20,mget:5,hget:10,zrange:5 --keys 20000 --collections 5000 --elements 12 '
                    '--dist zipf:0.9 --key-size 30 --element-size 11 --value-size 100-300 --ttl 5000 --multi 4 '
                    '--range 7 --connections 3 --pipeline 8'), server.conn():
        text = record_by_count(server, 50000, 20000)
    got = profile.parse(text)
    weights = dict(part.split(':') for part in got.mix.split(','))
    for name, wanted in ('get', 600), ('set', 200), ('mget', 50), ('hget', 100), ('zrange', 50):
        near(int(weights[name]), wanted, 0.4, name)
    near(got.keys, 20000, 0.2, 'keys')
    near(got.collections, 5000, 0.4, 'collections')
    near(float(got.dist.removeprefix('zipf:')), 0.9, 0.1, 'the skew')
    for size, wanted in zip(got.value_size.split('-'), (100, 300)):
        near(int(size), wanted, 0.15, 'an end of the sizes')
    equal((got.elements, got.key_size, got.element_size, got.multi, got.range, got.pipeline, got.rate),
          (12, 30, 11, 4, 7, 8, 0), text)
    true(got.connections in (3, 4, 5), text)  # this test's own are new
    return got, text


def write(path, data):
    with open(path, 'wb') as file:
        file.write(data)
    return path


@suite.test
def records_weft(t):
    got, text = finds_the_load_again(t.start(['--batch-commands', 16, '--maxmemory', '1gb', '--appendonly', 'yes',
                                              '--appendfsync', 'no']))
    equal(got.server, {'maxmemory': str(1 << 30), 'maxmemory-policy': 'noeviction', 'appendonly': 'yes',
                       'appendfsync': 'no', 'batch-commands': '16'})
    true('from weft' in text, text)


@suite.test
def records_redis_and_valkey(t):
    for peer in 'redis7', 'valkey9':
        path = subprocess.run([os.path.join(ROOT, 'tools', 'peers.sh'), peer], capture_output=True, text=True)
        if path.returncode:
            raise Skip('no %s here' % peer)
        got, text = finds_the_load_again(t.start(binary=path.stdout.split()[-1]))
        true('from ' + peer[:-1] in text and not got.server, text)


@suite.test
def writes_no_keys_and_no_values(t):
    """Also binary ones, in another database, beside commands that weft-bench does not have."""
    server, stop, rng = t.start(), threading.Event(), random.Random(1)

    def work():
        with server.conn() as c:
            c('SELECT', 3)
            while not stop.wait(0.001):
                c('SETEX', b'secret\xff"\\\r\n%03d' % rng.randrange(100), 900, b'hidden\0"\xc3 ' * 5)
                c('PUBLISH', 'secret', 'hidden')

    worker = threading.Thread(target=work)
    worker.start()
    try:
        text = record_by_count(server, 500, 300)
    finally:
        stop.set()
        worker.join()
    got = profile.parse(text)
    true('secret' not in text and 'hidden' not in text and '127.0.0.1' not in text and 'publish' in text, text)
    equal((got.mix, got.key_size, got.value_size, got.pipeline), ('set:1000', 14, '50', 1), text)
    true(got.rate and 800 < int(got.ttl) <= 900, text)


@suite.test
def passwords_tls_and_few_rights(t):
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run([os.path.join(ROOT, 'test', 'certificates.sh'), folder, 'server', 'ada'], check=True)
        port = free_port()
        server = t.start(['--requirepass', 'sesame', '--tls-port', port, '--tls-cert-file', folder + '/server.crt',
                          '--tls-key-file', folder + '/server.key', '--tls-ca-cert-file', folder + '/ca.crt',
                          '--user', 'ada', 'on', '>lovelace', '+info', '+ping'])
        words = ['--record', '127.0.0.1:%d' % port, '--seconds', 0.1, '--cert', folder + '/ada.crt', '--key',
                 folder + '/ada.key']
        true('certificate' in tune(*words, password='sesame', status=1), 'an unknown authority is believed')
        true('ada.ext is not in PEM' in tune(*words, '--cacert', write(folder + '/ada.ext', b'x'), status=1), 'no name')
        for name, encoding in ('ca.crt', 'utf-16'), ('ada.crt', 'utf-8-sig'), ('ada.key', 'utf-16'):
            with open(os.path.join(folder, name)) as file:
                write(file.name, file.read().replace('\n', '\r\n').encode(encoding))
        words += ['--cacert', folder + '/ca.crt']
        true('REDISCLI_AUTH' in tune(*words, status=1), 'no hint')
        true('WRONGPASS' in tune(*words, password='barley', status=1), 'no reason')
        true('ran no command' in tune(*words, password='sesame', status=1), 'a profile of nothing')
        with under_load(server, '--auth sesame --keys 1000 --connections 2 --open-rate 2000'):
            words += ['--seconds', 2]
            true('refused' not in tune(*words, '--sample', 1000, password='sesame'), 'all is allowed')
            text = tune(*words, '--user', 'ada', password='lovelace')
        equal(re.findall(r'refused (.*)\.', text), ['CLIENT LIST', 'RANDOMKEY', 'CONFIG GET', 'MONITOR'])
        true('dist' in text.partition('Not observed')[2].partition('\n')[0], text)
        equal(profile.parse(text).keys, 1000)


@suite.test
def odd_answers_end_it_with_a_sentence(t):
    def serve(listener, answer):
        with listener.accept()[0] as s, contextlib.suppress(OSError):
            while said := s.recv(1000):
                s.sendall(answer if b'INFO' in said else b'+OK\r\n')

    for answer in (b':1\r\n', b'$-1\r\n', b'$13\r\ncmdstat_get:x\r\n', b'*1\r\n' * 5000, b'$99999999999999\r\n',
                   b'+' * 100000, b'-ERR \x1b[2J\r\n'):
        with socket.create_server(('127.0.0.1', 0)) as listener:
            threading.Thread(target=serve, args=(listener, answer), daemon=True).start()
            said = tune('--record', '127.0.0.1:%d' % listener.getsockname()[1], '--seconds', 0.1, status=1)
        true('\x1b' not in said, said)


@suite.test
def tells_the_skew(t):
    rng = random.Random(1)
    for count in 300, 100000:
        equal(record.skew(rng.choices(range(count), k=5000), count), 'uniform')
        for exponent in 0.7, 1, 1.5:
            uses = rng.choices(range(count), [k ** -exponent for k in range(1, count + 1)], k=20000)
            near(float(record.skew(uses, count)[5:]), exponent, 0.05, 'the skew')
    equal(record.skew([*range(1000), 7], 10 ** 9), 'uniform', 'one meeting')


# ---- --live ----

def made_up(seed, effect, over_limit=lambda setting: False, p99_noise=0.02):
    """Tunes a node whose costs are effect(setting), with noise and drift: the setting that stays, and all tried."""
    noise, tried = random.Random(seed), []

    def measure(setting):
        tried.append(setting)
        costs = {name: noise.gauss(effect(setting).get(name, 0) + math.sin(len(tried) / 9) / 10,
                                   p99_noise if name == 'p99' else 0.02)
                 for name in ('cpu', 'throughput', 'p99', 'memory')}
        return live.Window(costs, over_limit(setting))

    with contextlib.redirect_stderr(io.StringIO()):
        trials = live.Trials(measure, Goal(), random.Random(-seed << 32))
        setting, text = live.tune(trials, LIVE, DEFAULTS, lambda: True)
    equal([line.split() for line in text.splitlines() if line and line[0] != '#'],
          [[name, value] for name, value in setting.items() if value != DEFAULTS[name]])
    return setting, tried


def larger_batches(**costs):
    """These costs for each doubling."""
    return lambda setting: {name: cost * math.log2(int(setting['batch-commands']) / 64) for name, cost in costs.items()}


@suite.test
def keeps_a_gain_and_nothing_else(t):
    won = [made_up(seed, larger_batches(cpu=-0.1))[0] for seed in range(20)]
    true(sum(setting == {**DEFAULTS, 'batch-commands': '256'} for setting in won) >= 17, won)
    true(sum(made_up(seed, larger_batches())[0] != DEFAULTS for seed in range(40)) <= 1, 'luck is kept')


@suite.test
def takes_back_what_worsens_p99(t):
    for seed in range(10):
        for costs in {'p99': 0.08}, {'throughput': 0.1}:
            equal(made_up(seed, larger_batches(cpu=-0.2, **costs))[0]['batch-commands'], '64', costs)
        setting, tried = made_up(seed, larger_batches(cpu=-0.2, p99=2))
        equal((setting['batch-commands'], sum(s['batch-commands'] == '128' for s in tried)), ('64', live.STRIKES))
        setting, tried = made_up(seed, larger_batches(cpu=-0.2), lambda s: s['batch-commands'] == '128')
        equal((setting['batch-commands'], sum(s['batch-commands'] == '128' for s in tried)), ('64', 1))


@suite.test
def noisy_latency_takes_more_pairs(t):
    def kept(p99_noise):
        return sum(made_up(seed, larger_batches(cpu=-0.1), p99_noise=p99_noise)[0] != DEFAULTS for seed in range(20))

    true(kept(0.2) >= 16, 'a gain is given up too soon')
    true(kept(1.5) <= 1, 'it is kept though nothing is known of p99')


@suite.test
def a_window_counts_the_kernel_and_not_its_pings(t):
    class Probe:
        pings = 0

        def call(self, command):
            self.pings += 1

        def info(self, *sections):
            n = 2 if self.pings else 1
            return {'total_commands_processed': n * 10 ** 6 + self.pings, 'used_cpu_user': n * 1, 'used_cpu_sys': n * 3,
                    'maxmemory': 100, 'used_memory': 103, 'used_memory_rss': 200}

    costs, is_over_limit = live.watch([Probe()])
    equal((costs['cpu'], costs['memory'], is_over_limit), (math.log(4 / 10 ** 6), math.log(200), True))


@suite.test
def a_stall_is_seen(t):
    """Though it holds up a single PING of hundreds. The clock is the test's own."""
    class Probe:
        now_s = pings = 0

        def sleep(self, seconds):
            self.now_s += seconds

        def call(self, command):
            self.pings += 1
            self.now_s += 0.2 if self.pings == 100 else 0.0001

        def info(self, *sections):
            return {'total_commands_processed': self.now_s * 10 ** 6, 'used_cpu_user': self.now_s, 'used_cpu_sys': 0,
                    'maxmemory': 0, 'used_memory': 100, 'used_memory_rss': 200}

    probe = Probe()
    with mock.patch.object(live, 'time', types.SimpleNamespace(sleep=probe.sleep, monotonic=lambda: probe.now_s)):
        p99_s = math.exp(live.watch([probe]).costs['p99'])
    true(probe.pings > 250 and 0.19 < p99_s <= 0.2, 'p99 is %g s after %d PINGs' % (p99_s, probe.pings))


@suite.test
def an_interrupted_run_leaves_nothing(t):
    file = tempfile.NamedTemporaryFile(suffix='.conf')
    server = t.start(['--batch-commands', 50], config=file.name)
    c = server.conn()

    def value():
        return c('CONFIG', 'GET', 'batch-commands')[1]

    true('fewer than' in tune('--live', server.address, status=1), 'an idle node is tuned')
    true('does not try' in tune('--live', server.address, '--only', 'shards', status=1), 'shards are tried')
    with under_load(server, '--keys 1000 --connections 2 --pipeline 32'):
        for how in signal.SIGINT, signal.SIGKILL:
            with subprocess.Popen([TUNE, '--live', server.address, '--only', 'batch-commands', '--seed', '1'],
                                  stderr=subprocess.PIPE, start_new_session=True) as tuner:
                wait_until(lambda: value() != b'50', 10, 'a value is tried')
                os.killpg(tuner.pid, signal.SIGSTOP)  # so that the trial lasts
                tried = value()
                true('another weft-tune' in tune('--live', server.address, status=1), 'two runs at once')
                if how == signal.SIGKILL:
                    c('CONFIG', 'REWRITE')
                os.killpg(tuner.pid, how)
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(tuner.pid, signal.SIGCONT)
                said = tuner.stderr.read()  # ends with the keeper
            true(tried in (b'32', b'64', b'50') and b'CONFIG SET batch-commands 50' in said, said)
            equal((value(), b'have been reverted' in said, b'Run CONFIG REWRITE again' in said),
                  (b'50', True, how == signal.SIGKILL), said)


@suite.test
def the_keeper(t):
    server = t.start()
    c, found = server.conn(), {'spin-us': '0', 'batch-commands': '64'}

    def keeper():
        return Keeper(lambda: Connection((server.host, server.port)), found)

    def now():
        return [int(c('CONFIG', 'GET', name)[1]) for name in found]

    with keeper() as k:
        k.set({'spin-us': '5', 'batch-commands': '16'})
        equal((now(), c('CLIENT', 'KILL', 'TYPE', 'normal') > 0), ([5, 16], True))
    equal(now(), [0, 64], 'after a lost connection')
    with contextlib.suppress(Failure), keeper() as k:
        k.set({'spin-us': '5', 'batch-commands': '16'})
        c('CONFIG', 'SET', 'spin-us', 7)
        k.set({'spin-us': '20'})
    equal(now(), [7, 64], "somebody else's value")
    c('CONFIG', 'SET', 'spin-us', 0)
    with keeper() as k:
        k.set({'batch-commands': '16'})
        k.keep()
    equal(now(), [0, 16], 'what is kept')


if __name__ == '__main__':
    suite.main()
