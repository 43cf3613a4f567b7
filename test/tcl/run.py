#!/usr/bin/python3
"""Redis's own Tcl test suite.

    run.py [--server build/weft-server] [--shards N] [--units a,b] [--jobs 2]     run, compare with baseline.json
    run.py --short                         in `make test-all`: without NOT_SHORT, long_only.txt, expected failures
    run.py --external                      in the suite's external mode: it gets one running server for each unit, and
                                           skips the tests that start or inspect processes; baseline_external.json
    run.py --home                          external, on three nodes with `topology consistent`. The main connection is
                                           not at the home, and the others go to each node in turn;
                                           home_failures.txt has what fails only there
    run.py --baseline --server REDIS       run, write the mode's baseline: the tests which a real Redis 8.0 passes

It plays the suite's own "test server" towards the suite's test clients (the little protocol between the two is
length-prefixed Tcl lists), so results come as data, by unit and test name. One client process runs one unit; shim.tcl
keeps it going after errors; a unit that hangs or dies has failed, and goes on behind the tests that it got through, so
that every test is reached or known not to be. No test runs twice.

A test of the baseline counts as passed only if it ran and passed. One that was not reached counts as failed. The
tests named in expected_failures.txt and home_failures.txt are counted apart, and one that passes fails the run, unless
its reason begins with "sometimes: ". External mode does not check that for the first file, because a test may fail only
after one that this mode skips. weft runs with `busy-reply-to-all yes`.
"""
import argparse
import collections
import concurrent.futures
import fnmatch
import itertools
import json
import os
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, HERE)
sys.path.insert(0, os.path.join(os.path.dirname(HERE), 'support'))
import server as servers  # noqa: E402
import suite  # noqa: E402
import topologies  # noqa: E402

UNITS = ['unit/type/' + u
         for u in 'string incr list list-2 list-3 set zset hash hash-field-expire stream stream-cgroups'.split()] + \
        ['unit/' + u for u in '''expire scan keyspace multi bitops bitfield dump sort protocol querybuf limits
         info info-command info-keysizes introspection introspection-2 other lazyfree maxmemory client-eviction auth
          pubsub pubsubshard geo hyperloglog scripting slowlog latency-monitor acl acl-v2 tls
          functions tracking pause wait quit networking replybufsize'''.split()] + \
        ['integration/redis-cli', 'integration/redis-benchmark']
# Longest first, so that two lanes end at about the same time.
LONG_FIRST = ['unit/type/list', 'unit/type/zset', 'unit/type/hash-field-expire', 'unit/type/set', 'unit/introspection',
              'unit/other', 'unit/expire', 'unit/maxmemory']
# Slow, or with many tests that a pause of the machine would fail.
NOT_SHORT = ['unit/maxmemory', 'unit/hyperloglog', 'unit/type/list-3', 'unit/info-keysizes', 'unit/geo',
             'unit/functions', 'unit/tracking', 'unit/pause', 'unit/wait', 'unit/networking', 'unit/replybufsize',
             'integration/redis-cli', 'integration/redis-benchmark']
SILENCE_S = 150       # no packet for so long: the unit hangs
UNIT_S = 900
RERUNS_MAX = 12


def parse_list(text):
    """A Tcl list's elements; enough of the syntax for what [list] produces."""
    out, i, n = [], 0, len(text)
    while True:
        while i < n and text[i] in ' \t\n\r\v\f':
            i += 1
        if i >= n:
            return out
        if text[i] == '{':
            depth, start = 1, i + 1
            i += 1
            while i < n and depth:
                if text[i] == '\\':
                    i += 1
                elif text[i] == '{':
                    depth += 1
                elif text[i] == '}':
                    depth -= 1
                i += 1
            out.append(text[start:i - 1])
            continue
        quoted = text[i] == '"'
        i += quoted
        word = []
        while i < n and not (text[i] == '"' if quoted else text[i] in ' \t\n\r\v\f'):
            if text[i] == '\\' and i + 1 < n:
                i += 1
                word.append({'n': '\n', 't': '\t', 'r': '\r', 'v': '\v', 'f': '\f', 'a': '\a', 'b': '\b'}
                            .get(text[i], text[i]))
            else:
                word.append(text[i])
            i += 1
        i += quoted
        out.append(''.join(word))


class Unit:
    """The results of one unit: (name, nth of that name) -> ok | err | skip."""

    def __init__(self, name):
        self.name = name
        self.results = collections.OrderedDict()
        self.messages = {}
        self.outside = []      # errors outside tests
        self.ignored = 0       # tests or blocks left out by tag
        self.seconds = 0.0
        self.reruns = 0

    def add(self, test, nth, result, message=None):
        key = test if nth == 1 else '%s #%d' % (test, nth)
        self.results[key] = result
        if message:
            self.messages[key] = message


def left_out(tests, baseline):
    """The names, by unit, that need not run: all tests of that name are among `tests`, which has (unit, test)."""
    out = collections.defaultdict(set)
    for unit, test in tests:
        name = test.rpartition(' #')[0] if re.search(r' #\d+$', test) else test
        if name not in baseline.get(unit, []):
            name = test           # the number is part of its own name
        same = [t for t in baseline.get(unit, []) if t == name or re.fullmatch(re.escape(name) + r' #\d+', t)]
        if all((unit, t) in tests for t in same):
            out[unit].add(name)
    return out


class Runner:
    def __init__(self, folder, log_dir, shim, leave_out, seed, expected=(), start_external=None):
        self.expected = expected                # (unit, test)
        self.start_external = start_external    # returns a running Server; None: the suite starts its own
        self.seed = seed
        self.leave_out = leave_out
        self.folder = folder
        self.log_dir = log_dir
        self.shim = shim
        ranges = list(range(servers.PORT_BASE + 100, servers.PORT_BASE + 900, 40))
        random.shuffle(ranges)         # another run beside this one would try the same ports in the same order
        self.ports = itertools.cycle(ranges)
        self.lock = threading.Lock()

    def run_unit(self, name):
        unit = Unit(name)
        began = time.monotonic()
        done = sorted(self.leave_out.get(name, ()))     # names not to run (again)
        for attempt in range(RERUNS_MAX):
            unit.reruns = attempt
            stuck = self._run_once(unit, done, UNIT_S - (time.monotonic() - began))
            if stuck is None:
                break
            # A rerun that got nowhere would only repeat itself.
            if stuck == '' or time.monotonic() - began > UNIT_S:
                unit.outside.append('given up after %d s' % (time.monotonic() - began))
                break
        unit.seconds = time.monotonic() - began
        return unit

    def _run_once(self, unit, done, seconds_left):
        """One client process. None when the unit ended; else the test it was in ('' if it made no progress)."""
        with self.lock:
            base_port = next(self.ports)
        listener = socket.socket()
        listener.bind(('127.0.0.1', 0))
        listener.listen(1)
        listener.settimeout(60)
        safe = unit.name.replace('/', '_')
        skip_file = os.path.join(self.folder, 'skip-' + safe)
        with open(skip_file, 'w', encoding='latin-1') as f:
            f.write('\n'.join(done))
        expected_file = os.path.join(self.folder, 'expected-' + safe)
        with open(expected_file, 'w', encoding='utf-8') as f:
            f.writelines('%s in tests/%s.tcl\n' % (test, name) for name, test in self.expected if name == unit.name)
        external = self.start_external and self.start_external()
        log = open(os.path.join(self.log_dir, 'tcl-%s.log' % safe), 'a' if unit.reruns else 'w', encoding='latin-1')
        client = subprocess.Popen(
            ['tclsh', 'tests/test_helper.tcl', '--client', str(listener.getsockname()[1]), '--durable',
             '--baseport', str(base_port), '--portcount', '40', '--skipfile', skip_file] +
            (['--host', external.host, '--port', str(external.port)] if external else []) +
            ['--tls'] * (unit.name == 'unit/tls'),
            cwd=self.folder, stdout=log, stderr=subprocess.STDOUT, stdin=subprocess.DEVNULL,
            env=dict(os.environ, WEFT_TCL_SHIM=self.shim, WEFT_TCL_SEED=str(self.seed), LC_ALL='C.UTF-8',
                     WEFT_TCL_EXPECTED=expected_file,
                     WEFT_TCL_PEERS=' '.join(str(s.port) for s in getattr(external, 'peers', ()))),
            start_new_session=True)
        pids = set()
        try:
            return self._talk(unit, done, client, listener, log, pids, seconds_left)
        finally:
            listener.close()
            for pid in list(pids) + [client.pid]:
                try:
                    os.kill(pid, signal.SIGKILL)
                except OSError:
                    pass
            client.wait()
            log.close()
            if external:
                if not external.alive():
                    unit.outside.append('the server died:\n' + external.log_tail())
                external.kill()

    def _talk(self, unit, done, client, listener, log, pids, seconds_left):
        deadline = time.monotonic() + seconds_left
        current, counts, solo = None, collections.Counter(), []
        progressed = False
        nested_error = None
        try:
            sock, _ = listener.accept()
        except socket.timeout:
            unit.outside.append('the test client did not start')
            return ''
        stream = sock.makefile('r', encoding='latin-1')   # universal newlines, as Tcl's "auto" translation does
        try:
            while True:
                sock.settimeout(max(1, min(SILENCE_S, deadline - time.monotonic())))
                header = stream.readline()
                if not header:
                    raise EOFError
                words = parse_list(stream.read(int(header)))
                status, data = words[0], words[1] if len(words) > 1 else ''
                log.write('[%s] %s\n' % (status, data))
                log.flush()
                if status == 'ready':
                    self._command(sock, ['run', unit.name])
                elif status == 'testing':
                    current, nested_error = data, None
                    counts[data] += 1
                    progressed = True
                elif status == 'ok':
                    unit.add(data, counts[data], 'err' if nested_error else 'ok', nested_error)
                    done.append(data)
                    current = None
                elif status == 'err':
                    if current is not None and data.startswith(current + ' in '):
                        unit.add(current, counts[current], 'err', data)
                        done.append(current)
                        current = None
                    elif current is not None and self.start_external:
                        nested_error = data     # a start_server in a test catches it, and the test then says "ok"
                    else:
                        unit.outside.append(data)
                elif status == 'exception':
                    unit.outside.append(data)
                    raise EOFError
                elif status == 'ignore':
                    unit.ignored += 1
                elif status == 'server-spawned':
                    pids.add(int(data))
                elif status == 'server-killed':
                    pids.discard(int(data))
                elif status == 'run_solo':
                    solo.append(parse_list(data))
                elif status == 'done':
                    if not solo:
                        return None
                    self._command(sock, ['run_code', solo.pop(0)])
        except (socket.timeout, EOFError) as e:
            what = 'hung' if isinstance(e, socket.timeout) else 'the test client ended'
            if current is not None:
                unit.add(current, counts[current], 'err', what)
                done.append(current)
            else:
                unit.outside.append(what)
            return (current or what) if progressed else ''
        finally:
            sock.close()

    @staticmethod
    def _command(sock, words):
        def quote(word):
            if isinstance(word, list):
                word = ' '.join(map(quote, word))
            return '{' + word + '}'      # words come from the suite itself, with balanced braces
        payload = ' '.join(map(quote, words))
        sock.sendall(('%d\n%s' % (len(payload), payload)).encode('latin-1'))


def read_expected(name='expected_failures.txt'):
    """Lines of 'unit <tab> test <tab> reason' -> {(unit, test): reason}."""
    out = {}
    path = os.path.join(HERE, name)
    if os.path.exists(path):
        with open(path, encoding='utf-8') as f:
            for number, line in enumerate(f, 1):
                line = line.rstrip('\n')
                if not line or line.startswith('#'):
                    continue
                parts = line.split('\t')
                if len(parts) != 3:
                    sys.exit('%s:%d: not "unit<tab>test<tab>reason"' % (path, number))
                out[parts[0], parts[1]] = parts[2]
    return out


def expected_failures(options):
    return {**read_expected(), **(read_expected('home_failures.txt') if options.home else {})}


def baseline_path(options):
    return os.path.join(HERE, 'baseline_external.json' if options.external else 'baseline.json')


def read_baseline(options):
    path = baseline_path(options)
    if not os.path.exists(path):
        sys.exit('no %s: make one with --baseline on a real Redis 8.0' % path)
    with open(path) as f:
        return json.load(f)


def read_long_only():
    """The tests of baseline.json that long_only.txt names: {(unit, test)}."""
    with open(os.path.join(HERE, 'baseline.json')) as f:
        baseline = json.load(f)['passed']
    out = set()
    for unit, pattern in read_expected('long_only.txt'):
        tests = [t for t in baseline.get(unit, [])
                 if fnmatch.fnmatchcase(t, pattern) or fnmatch.fnmatchcase(t, pattern + ' #[0-9]')]
        if not tests:
            sys.exit('long_only.txt: %s has no test "%s" in baseline.json' % (unit, pattern))
        out.update((unit, test) for test in tests)
    return out


def one_line(text, limit=160):
    lines = [x.strip() for x in text.split('\n') if x.strip()]
    line = lines[1] if len(lines) > 1 else (lines[0] if lines else '')
    return line if len(line) <= limit else line[:limit] + '...'


def run_all(options, server, extra_args):
    folder = tempfile.mkdtemp(prefix='weft-tcl-')
    log_dir = os.path.abspath(options.logs)
    os.makedirs(log_dir, exist_ok=True)
    try:
        source, why = suite.obtain(folder)
        if source is None:
            return None, why
        prefix = server[:-len('server')] if server.endswith('-server') and not server.endswith('weft-server') else ''
        if not prefix:
            reference = servers.find_reference() or ''
            prefix = reference[:-len('server')]
        suite.prepare(folder, server, prefix, ' '.join(extra_args))
        leave_out, expected = {}, {} if options.baseline else expected_failures(options)
        if expected:
            baseline = read_baseline(options)['passed']
            not_run = {test for test, reason in expected.items() if reason.startswith('not run: ')}
            leave_out = left_out({*expected, *read_long_only()} if options.short else not_run, baseline)

        def start_external():
            # The suite expects Redis's defaults.
            stock = ['--appendonly', 'no', '--appendfsync', 'everysec'] if options.home else []
            return topologies.start(server, 'consistent' if options.home else None,
                                    args=['--enable-protected-configs', 'yes', *stock, *extra_args])

        runner = Runner(folder, log_dir, os.path.join(HERE, 'shim.tcl'), leave_out, options.seed, expected,
                        start_external if options.external else None)
        wanted = options.units.split(',') if options.units else UNITS
        wanted = [u if u.startswith(('unit/', 'integration/')) else 'unit/' + u for u in wanted]
        wanted = [u for u in wanted if not (options.short and u in NOT_SHORT or options.external and u == 'unit/tls')]
        wanted = [u for u in wanted if os.path.exists(os.path.join(folder, 'tests', u + '.tcl'))]
        wanted.sort(key=lambda u: LONG_FIRST.index(u) if u in LONG_FIRST else len(LONG_FIRST))
        with concurrent.futures.ThreadPoolExecutor(options.jobs) as pool:
            units = []
            for unit in pool.map(runner.run_unit, wanted):
                tally = collections.Counter(unit.results.values())
                print('%-30s %4d ok %4d err %4d errors outside tests %3d reruns %6.1f s' % (
                    unit.name, tally['ok'], tally['err'], len(unit.outside), unit.reruns, unit.seconds), flush=True)
                units.append(unit)
        return units, source
    finally:
        if options.keep:
            print('kept: ' + folder)
        else:
            shutil.rmtree(folder, ignore_errors=True)


def write_baseline(units, server, source, path):
    old = {}
    if os.path.exists(path):
        with open(path) as f:
            old = json.load(f)['passed']
    for unit in units:
        old[unit.name] = [t for t, r in unit.results.items() if r == 'ok']
    with open(path, 'w') as f:
        json.dump({'server': servers.version(server), 'suite': source, 'passed': dict(sorted(old.items()))}, f,
                  indent=0)
        f.write('\n')
    print('baseline: %d tests in %d units' % (sum(map(len, old.values())), len(old)))


def report(units, options):
    """Compares with the baseline; returns (passed, failed)."""
    data = read_baseline(options)
    expected = expected_failures(options)
    # Those that have to be in the baseline, and to fail.
    listing = 'home_failures.txt' if options.home else 'expected_failures.txt'
    checked = read_expected(listing) if options.home or not options.external else {}
    long_only = read_long_only() if options.short else set()
    passed = failed = later = total = beyond = 0
    print('\nbaseline: %s' % data['server'])
    print('%-30s %8s %8s %8s %8s' % ('unit', 'redis', 'here', 'failed', 'expected'))
    for unit in units:
        base = [test for test in data['passed'].get(unit.name, []) if (unit.name, test) not in long_only]
        known = set(base)
        good, bad, wait = 0, [], 0
        for test in base:
            result = unit.results.get(test)
            may_pass = checked.get((unit.name, test), 'sometimes: ').startswith('sometimes: ')
            if (unit.name, test) in expected and not (may_pass and result == 'ok'):
                wait += 1
                if result == 'ok':
                    failed += 1
                    print('  FAILED %s: %s: it passes; remove it from %s' % (unit.name, test, listing))
            elif result == 'ok':
                good += 1
            else:
                bad.append(test)
        beyond += sum(1 for t, r in unit.results.items() if r == 'ok' and t not in known)
        print('%-30s %8d %8d %8d %8d' % (unit.name, len(base), good, len(bad), wait))
        for test in bad:
            print('  FAILED %s: %s: %s' % (unit.name, test, one_line(unit.messages.get(test, '\nnot reached'))))
        for text in unit.outside[:20]:
            print('  outside tests in %s: %s' % (unit.name, one_line(text, 200)))
        if unit.reruns or any('the server died' in text for text in unit.outside):
            print('  FAILED %s: it hung, or its client or server died' % unit.name)
            failed += 1
        passed += good
        failed += len(bad)
        later += wait
        total += len(base)
    for unit, test in checked:
        if test not in data['passed'].get(unit, []):
            failed += 1
            print('  FAILED %s: %s: %s names a test that the baseline lacks' % (unit, test, listing))
    print('%d of the %d tests that Redis passes (%.1f %%); %d expected failures; %d passed which the baseline lacks' % (
        passed, total, 100 * passed / max(total, 1), later, beyond))
    if long_only:
        print('%d tests of long_only.txt are left to `make tcl`' % len(long_only))
    return passed, failed


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument('--server', default=servers.WEFT)
    parser.add_argument('--shards', type=int)
    parser.add_argument('--units', help='comma-separated, e.g. type/string,expire')
    parser.add_argument('--short', action='store_true', help='without NOT_SHORT, long_only.txt and expected failures')
    parser.add_argument('--seed', type=int, default=1, help='of what the tests draw')
    parser.add_argument('--jobs', type=int, default=2)
    parser.add_argument('--logs', help='default: build/test-logs/tcl, or tcl-home')
    parser.add_argument('--keep', action='store_true', help='keep the private folder')
    parser.add_argument('--external', action='store_true', help="in the suite's external mode")
    parser.add_argument('--baseline', action='store_true')
    parser.add_argument('--home', action='store_true', help='external, with connections to three consistent nodes')
    options = parser.parse_args()
    options.external |= options.home
    options.logs = options.logs or os.path.join(servers.ROOT, 'build', 'test-logs', 'tcl' + '-home' * options.home)

    if not shutil.which('tclsh'):
        print('skipped: no tclsh (apt-get install tcl)\n0 passed, 0 failed')
        return 0
    server = os.path.abspath(options.server)
    extra = [] if options.baseline else ['--busy-reply-to-all', 'yes']
    if options.shards:
        extra += ['--shards', str(options.shards)]
    units, source = run_all(options, server, extra)
    if units is None:
        print('skipped: no copy of Redis\'s Tcl suite: %s\n0 passed, 0 failed' % source)
        return 0
    if options.baseline:
        write_baseline(units, server, source, baseline_path(options))
        return 0
    passed, failed = report(units, options)
    print('%d passed, %d failed' % (passed, failed))
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
