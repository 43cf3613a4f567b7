"""The test rig: scratch servers on loopback, and weft-bench as their load, each on CPUs of its own.

A *candidate* is a frozenset of (directive, value): how it differs from the default, which is the empty one. The rig
measures it in two ways, and answers with a cost for each of goal.MEASURES:

    slice   short, for the search. Candidates share a filled server and CONFIG SET switches between them, so that the
            luck of a process (addresses, hash seeds, huge pages) is the same for all. Only knobs that need a restart
            get a process for each value. Servers that are not being measured are stopped (SIGSTOP).
    trial   longer, for the verdict: a new server that is started with the candidate, filled, warmed and measured.

bench/tuning.py has a stand-in with the same members, whose optimum is known.
"""
import contextlib
import ctypes
import dataclasses
import json
import math
import os
import re
import signal
import socket
import subprocess
import tempfile
import time

from . import Failure
from .knobs import KNOBS, matters
from .resp import Connection

DEFAULT = frozenset()
SLICE_S = 0.1
SLICE_REQUESTS_MIN = 1000  # a slow load gets longer slices: p99 needs so many
RATE_MIN = 2000  # ... and a slower one would take hours
TRIAL_SLICES = 3
WARMUP_SHARE = 0.25
SERVERS_MAX = 4
PORT_COUNT = 100
START_S = 20
MEMORY_FLOOR = 64 << 20  # less counts as so much: a megabyte of buffers is no reason to refuse a gain
PR_SET_PDEATHSIG = 1


def _spawn(command, cpus, **options):
    """A process that ends with this one, and takes no directives, passwords or exporters from the environment."""
    prctl = ctypes.CDLL(None).prctl

    def prepare():
        os.sched_setaffinity(0, cpus)
        prctl(PR_SET_PDEATHSIG, signal.SIGKILL)

    environment = {name: value for name, value in os.environ.items() if name in ('PATH', 'LD_LIBRARY_PATH')}
    return subprocess.Popen(command, preexec_fn=prepare, env=environment, stdin=subprocess.DEVNULL, **options)


def _free_port(first):
    for port in range(first, min(first + PORT_COUNT, 65536)):
        with contextlib.suppress(OSError), socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind(('127.0.0.1', port))
            return port
    raise Failure('no free port at or above %d' % first)


def _core_of(cpu):
    """Named by its first hardware thread."""
    try:
        with open('/sys/devices/system/cpu/cpu%d/topology/thread_siblings_list' % cpu) as file:
            return int(re.match(r'\d+', file.read())[0])
    except OSError:
        return cpu


def share_out(cpus, server, load, core_of=_core_of):
    """(the server's CPUs, the load's). Who has been given none takes the rest, or half. Linux often numbers the first
    threads of all cores first: halves by number would put the load on the server's cores."""
    second_half = sorted(cpus, key=lambda cpu: (core_of(cpu), cpu))[(len(cpus) + 1) // 2:]
    server = server or [cpu for cpu in cpus if cpu not in (load or second_half)] or cpus
    return server, load or [cpu for cpu in cpus if cpu not in server] or cpus


class Server:
    """A running weft-server in a folder of its own."""

    def __init__(self, program, directives, cpus, port):
        self.port = port
        with contextlib.ExitStack() as stack:
            folder = stack.enter_context(tempfile.TemporaryDirectory(prefix='weft-tune-'))
            path = os.path.join(folder, 'socket')
            directives = dict(directives, bind='127.0.0.1', port=port, unixsocket=path, dir=folder, save='')
            words = [word for name, value in directives.items() for word in ('--' + name, str(value))]
            log = stack.enter_context(open(os.path.join(folder, 'log'), 'w+', errors='replace'))
            self.process = stack.enter_context(_spawn([program, *words], cpus, stdout=log, stderr=log))
            stack.callback(self.process.kill)
            self.control = stack.enter_context(contextlib.closing(self._connect(path, log)))
            self.close = stack.pop_all().close

    def _connect(self, path, log):
        deadline = time.monotonic() + START_S
        while self.process.poll() is None and time.monotonic() < deadline:
            with contextlib.suppress(OSError), contextlib.closing(Connection(path)) as probe:
                if probe.info('persistence')['loading'] == '0':
                    return Connection(path)
            time.sleep(0.002)
        log.seek(0)
        raise Failure('weft-server did not start:\n' + log.read()[-1000:].rstrip())

    def resident_bytes(self):
        with open('/proc/%d/statm' % self.process.pid) as file:
            return int(file.read().split()[1]) * os.sysconf('SC_PAGE_SIZE')


class Rig:
    """A context manager. `programs` is the folder of weft-server and weft-bench, `only` names knobs (None: all).

    knobs     those that can matter to the profile, by name; their values include the default's
    default   the value of each: the server's own, or the profile's
    spent_s   how long slices have taken so far, with all that was done for them
    """

    def __init__(self, profile, programs, rng, port, only=None, server_cpus=None, load_cpus=None, slice_s=SLICE_S):
        self.profile, self.programs, self.rng, self.port = profile, programs, rng, port
        if 0 < profile.rate < RATE_MIN:
            raise Failure('a rate below %d is too low to measure: use your peak rate, or 0' % RATE_MIN)
        cpus = sorted(os.sched_getaffinity(0))
        self.server_cpus, self.load_cpus = share_out(cpus, server_cpus, load_cpus)
        if not set(self.server_cpus + self.load_cpus) <= set(cpus):
            raise Failure('this process may use only the CPUs %s' % ','.join(map(str, cpus)))
        self.slice_s = max(slice_s, SLICE_REQUESTS_MIN / profile.rate if profile.rate else 0)
        self.spent_s = 0
        self.busy_shares = []  # of each trial: how much of their CPUs (the server, the load) used
        self._servers = {}
        with contextlib.closing(self._start(profile, DEFAULT)) as server:
            config, self.version = server.control.config('*'), server.control.info('server')['weft_version']
        self.knobs = self._choose_knobs(config, only)
        self.default = {name: config[name] for name in self.knobs}

    def _choose_knobs(self, config, only):
        chosen = {}
        for knob in KNOBS:
            if (only and knob.name not in only) or not matters(knob, config):
                continue
            if knob.name == 'packed-max-entries' and not self.profile.families() & {'hash', 'set', 'zset'}:
                continue
            values = [v for v in knob.values if knob.name != 'shards' or int(v) <= len(self.server_cpus)]
            if config[knob.name] not in values:
                values.append(config[knob.name])
                if all(value.isdigit() for value in values):
                    values.sort(key=int)
            if len(values) > 1:
                chosen[knob.name] = knob._replace(values=values)
        if not chosen:
            raise Failure('none of these directives can affect this profile on this machine')
        return chosen

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.renew()

    def renew(self):
        """The next slices get new servers: the data has drifted, and no process shall keep its luck."""
        while self._servers:
            self._servers.popitem()[1].close()

    def slice(self, candidate, length=1):
        began = time.monotonic()
        fixed = frozenset((name, value) for name, value in candidate if self.knobs[name].restart)
        if fixed not in self._servers:
            if len(self._servers) == SERVERS_MAX:
                self._servers.pop(next(key for key in self._servers if key != DEFAULT)).close()
            self._servers[fixed] = self._start(self.profile, fixed)
            self._fill(self._servers[fixed], self.profile)
        server = self._servers[fixed]
        server.process.send_signal(signal.SIGCONT)
        server.control.config_set({name: value for name, value in {**self.default, **dict(candidate)}.items()
                                   if not self.knobs[name].restart})
        costs, _ = self._measure(server, self.profile, self.rng.getrandbits(32), length * self.slice_s)
        server.process.send_signal(signal.SIGSTOP)
        self.spent_s += time.monotonic() - began
        return costs

    def unseen_load(self):
        """For trials: other numbers than the profile's, and a seed that no slice has."""
        return self.profile.varied(self.rng), (1 << 32) + self.rng.getrandbits(32)

    def trial(self, candidate, load):
        profile, seed = load
        with contextlib.closing(self._start(profile, candidate)) as server:
            self._fill(server, profile)
            costs, shares = self._measure(server, profile, seed, TRIAL_SLICES * self.slice_s)
        self.busy_shares.append(shares)
        return costs

    def _start(self, profile, candidate):
        return Server(os.path.join(self.programs, 'weft-server'), {**profile.server, **dict(candidate)},
                      self.server_cpus, _free_port(self.port))

    def _bench(self, server, loads):
        """Runs a weft-bench for each (profile, more words), all at once; their reports."""
        command = [os.path.join(self.programs, 'weft-bench'), '--json', '--quiet', '--allow-errors',
                   '--port', str(server.port), '--server-pid', str(server.process.pid)]
        with contextlib.ExitStack() as stack:
            processes = []
            for cpu, (profile, words) in zip(self.load_cpus, loads):
                processes.append(stack.enter_context(_spawn(command + profile.bench_words() + words, [cpu], text=True,
                                                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT)))
                stack.callback(processes[-1].kill)
            outputs = [process.communicate()[0] for process in processes]
        for process, output in zip(processes, outputs):
            if process.returncode != 0:
                raise Failure(output.strip() or 'weft-bench ended with status %d' % process.returncode)
        reports = [report.get('run') or report.get('preload') for report in map(json.loads, outputs)]
        for report in reports:
            if report['errors']:
                raise Failure('the server rejected some commands of this workload: ' + report['first_error'])
        return reports

    def _fill(self, server, profile):
        self._bench(server, [(dataclasses.replace(profile, connections=4), ['--preload', '--requests', '0'])])

    def _measure(self, server, profile, seed, seconds):
        """Costs, and busy shares. One weft-bench is one thread, so the connections are dealt out to several."""
        count = min(len(self.load_cpus), profile.connections)
        loads = []
        for i in range(count):
            connections = (profile.connections + i) // count
            part = dataclasses.replace(profile, connections=connections,
                                       rate=math.ceil(profile.rate * connections / profile.connections))
            loads.append((part, ['--seed', str(seed + i), '--duration', str(seconds),
                                 '--warmup', str(seconds * WARMUP_SHARE)]))
        runs = self._bench(server, loads)
        rate = sum(run['requests_per_s'] for run in runs)
        busy = sum(run['server_cpu_share'] for run in runs) / count
        if not rate or not busy:  # the machine stood still for the whole slice
            return self._measure(server, profile, seed, 2 * seconds)
        measured = {'cpu': busy / rate, 'throughput': 1 / rate, 'p99': max(run['latency_us']['p99'] for run in runs),
                    'memory': max(server.resident_bytes(), MEMORY_FLOOR)}
        return ({name: math.log(value) for name, value in measured.items()},
                (busy / len(self.server_cpus), max(run['own_cpu_share'] for run in runs)))
