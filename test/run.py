#!/usr/bin/python3
"""Runs everything that `make test` promises: the unit programs, then the black-box suites, and counts.

    test/run.py [--server PATH] [--jobs 3] [--list] [name ...]        a name runs the suites whose name starts so

SUITES below is the one table of suites. Every suite is a program that ends with a line "N passed, N failed" and a
status other than 0 if something failed; a program that does not is counted as one failure. Logs go to
build/test-logs/. The last line is "N passed, N failed", the sum.
"""
import argparse
import concurrent.futures
import glob
import os
import queue
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
PY = '/usr/bin/python3' if os.path.exists('/usr/bin/python3') else sys.executable
LOGS = os.path.join(ROOT, 'build', 'test-logs')

# (name, timeout in seconds, program and its words, alone?). {server} is the binary under test.
# Those with True at the end measure time and run alone, after the others.
SUITES = [
    ('differential-1', 600, 'test/differential/run.py --server {server} --shards 1 --commands 55000 --seed '
     '1487308887 --lenient-encodings', False),
    ('differential-4', 600, 'test/differential/run.py --server {server} --shards 4 --commands 55000 --seed '
     '699035699 --lenient-encodings', False),
    ('events-1', 200, 'test/differential/run.py --events --server {server} --shards 1 --commands 12000 --seed 77 '
     '--lenient-encodings', False),
    ('events-4', 200, 'test/differential/run.py --events --server {server} --shards 4 --commands 12000 --seed 78 '
     '--lenient-encodings', False),
    ('differential-selftest', 300, 'test/differential/selftest.py', False),
    ('tcl', 1500, 'test/tcl/run.py --server {server} --jobs 2 --short', False),
    ('client-redis-cli', 200, 'test/clients/redis_cli_test.py --server {server} --shards 2', False),
    ('client-redis-py', 200, 'test/clients/redis_py_test.py --server {server} --shards 2', False),
    ('client-node', 400, 'test/clients/node_test.py --server {server} --shards 2', False),
    ('apps', 400, 'test/apps/run.py --server {server}', False),
    ('client-benchmark', 400, 'test/clients/benchmark_test.py --server {server}', False),
    ('wire', 300, 'test/blackbox/wire_test.py --server {server} --shards 2', False),
    ('wire-differential', 100, 'test/blackbox/wire_differential_test.py --server {server} --shards 2', False),
    ('tls', 300, 'test/blackbox/tls_test.py --server {server} --shards 2', False),
    ('http', 300, 'test/blackbox/http_test.py --server {server} --shards 2', False),
    ('prometheus', 300, 'test/blackbox/prometheus_test.py --server {server} --shards 2', False),
    ('concurrency-1', 300, 'test/blackbox/concurrency_test.py --server {server} --shards 1', False),
    ('concurrency-4', 300, 'test/blackbox/concurrency_test.py --server {server} --shards 4', False),
    ('concurrency-selftest', 300, 'test/blackbox/selftest.py', False),
    ('blocking-1', 200, 'test/blackbox/blocking_test.py --server {server} --shards 1', False),
    ('blocking-4', 200, 'test/blackbox/blocking_test.py --server {server} --shards 4', False),
    ('acl-1', 200, 'test/blackbox/acl_test.py --server {server} --shards 1', False),
    ('acl-4', 200, 'test/blackbox/acl_test.py --server {server} --shards 4', False),
    ('top', 200, 'test/blackbox/top_test.py --server {server} --shards 3', False),
    ('limits', 300, 'test/blackbox/limits_test.py --server {server} --shards 2', False),
    ('pubsub-1', 200, 'test/blackbox/pubsub_test.py --server {server} --shards 1', False),
    ('pubsub-4', 200, 'test/blackbox/pubsub_test.py --server {server} --shards 4', False),
    ('race', 400, 'test/blackbox/race_test.py --shards 4', False),
    ('persistence', 400, 'test/blackbox/persistence_test.py --server {server} --shards 2', False),
    ('archive', 300, 'test/blackbox/archive_test.py --server {server} --shards 2', False),
    ('cluster-1', 300, 'test/blackbox/cluster_test.py --server {server} --shards 1', False),
    ('cluster-2', 300, 'test/blackbox/cluster_test.py --server {server} --shards 2', False),
    ('export', 400, 'test/blackbox/export_test.py --server {server} --shards 2', False),
    ('links', 300, 'test/blackbox/links_test.py --server {server} --shards 2', False),
    ('restart', 300, 'test/blackbox/restart_test.py --server {server} --shards 2', False),
    ('network', 300, 'test/blackbox/network_test.py --server {server} --shards 2', False),
    ('dump', 300, 'test/blackbox/dump_test.py --server {server} --shards 2', False),
    ('load', 300, 'test/blackbox/load_test.py --server {server} --shards 3', False),
    ('replica', 400, 'test/blackbox/replica_test.py --server {server} --shards 2', False),
    ('followers-1', 400, 'test/blackbox/followers_test.py --server {server} --shards 1 redis_7_follows '
     'redis_8_and_valkey_9_follow', False),
    ('followers-4', 400, 'test/blackbox/followers_test.py --server {server} --shards 4', False),
    ('script', 300, 'test/blackbox/script_test.py --server {server}', False),
    ('eval-1', 300, 'test/blackbox/eval_test.py --server {server} --shards 1', False),
    ('eval-4', 300, 'test/blackbox/eval_test.py --server {server} --shards 4', False),
    ('stream', 200, 'test/blackbox/stream_test.py --server {server}', False),
    ('stream-group', 200, 'test/blackbox/stream_group_test.py --server {server} --shards 2', False),
    ('install', 400, 'test/counted.py test/install_test.py', False),
    ('kubernetes-manifests', 400, 'test/kubernetes/manifests_test.py --server {server}', False),
    ('kubernetes-life', 400, 'test/kubernetes/life_test.py --server {server}', False),
    ('command-table', 200, 'test/counted.py test/blackbox/command_table_test.py', False),
    ('bench', 200, 'test/counted.py test/bench_test.py', False),
    ('containers', 100, 'test/counted.py test/containers_test.py', False),
    ('mutants', 300, 'test/counted.py test/mutants_test.py', False),
    ('hash-set', 300, 'test/blackbox/hash_set_test.py --server {server} --shards 2', False),
    ('string', 300, 'test/blackbox/string_test.py --server {server} --shards 2', False),
    ('model', 300, 'test/sim/model_test.py --seeds 3 --seed 1 --lies 8', False),
    ('console', 400, 'test/console/run.py --server {server}', False),
    ('trace-page', 600, 'test/sim/trace_page_test.py firstsight failure escapes odd', False),
    ('maelstrom', 300, 'test/maelstrom/run.py', False),
    ('maelstrom-selftest', 300, 'test/maelstrom/run.py --selftest', False),
    ('maelstrom-cluster', 400, 'test/maelstrom/cluster.py --short', False),
    ('maelstrom-cluster-selftest', 200, 'test/maelstrom/cluster_selftest.py', False),
    ('sim', 900, 'test/sim/sim_test.py --count 32', False),
    ('sim-tape', 300, 'test/sim/tape_replay.py --seeds 5 --first-seed 12', False),
    ('spin', 300, 'test/spin/run.py', False),
    ('metrics', 200, 'test/blackbox/metrics_test.py --server {server} --shards 2', False),
    ('doctor', 300, 'test/blackbox/doctor_test.py --server {server} --shards 2', False),
    ('parity', 200, 'test/blackbox/parity_test.py --server {server}', False),
    ('server-commands-1', 300, 'test/blackbox/server_commands_test.py --server {server} --shards 1', False),
    ('server-commands-4', 300, 'test/blackbox/server_commands_test.py --server {server} --shards 4', False),
    ('config', 300, 'test/blackbox/config_test.py --server {server} --shards 3', False),
    ('tunable', 200, 'test/blackbox/tunable_test.py --server {server} --shards 2', False),
    ('tune', 400, 'test/counted.py test/tune_test.py', False),
    ('tune-node', 300, 'test/blackbox/tune_node_test.py --server {server} --shards 2', False),
    ('notify', 300, 'test/blackbox/notify_test.py --server {server} --shards 2', False),
    ('start', 300, 'test/blackbox/start_test.py --server {server}', False),
    ('environment', 200, 'test/blackbox/environment_test.py --server {server}', False),
    ('memory', 600, 'test/blackbox/memory_test.py --server {server}', False),
    ('s3', 400, 'test/blackbox/s3_test.py --server {server} --shards 1', True),
    ('fairness', 200, 'test/blackbox/fairness_test.py --server {server} --shards 4', True),
    ('lazyfree', 300, 'test/blackbox/lazyfree_test.py --server {server}', True),
    ('expiry', 300, 'test/blackbox/expiry_test.py --server {server}', True),
    ('reshard', 600, 'test/blackbox/reshard_test.py --server {server}', True),
]
assert all(isinstance(program, str) for _, _, program, _ in SUITES)
LONGEST = ('tcl', 'sim', 'cluster-1', 'cluster-2', 'memory')  # begin first: or one ends all alone
UNIT_TIMEOUT_S = 300
COUNT = re.compile(r'^(\d+) passed, (\d+) failed[ \t\r]*$', re.M)


class Result:
    def __init__(self, name, passed, failed, text, seconds, status):
        self.name, self.passed, self.failed, self.text = name, passed, failed, text
        self.seconds, self.status = seconds, status


_children = set()
_lock = threading.Lock()


def run_program(name, words, timeout, env=None):
    """Runs one program in its own process group; (output, exit status, what went wrong or None, seconds)."""
    began = time.monotonic()
    log_path = os.path.join(LOGS, name + '.log')
    trouble = None
    with open(log_path, 'wb') as log:
        child = subprocess.Popen(words, cwd=ROOT, stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT,
                                 env=env, start_new_session=True)
        with _lock:
            _children.add(child)
        try:
            status = child.wait(timeout)
        except subprocess.TimeoutExpired:
            trouble = 'no end after %d s' % timeout
            status = None
        # What the program left behind ends with it.
        try:
            os.killpg(child.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
        child.wait()
        with _lock:
            _children.discard(child)
    with open(log_path, encoding='utf-8', errors='replace') as log:
        return log.read(), status, trouble, time.monotonic() - began


def run_unit(path):
    """One cmocka program: its own summary on stderr is counted."""
    name = 'unit-' + os.path.basename(path) + ('-limits' if '/build/sim/' in path else '')
    text, status, trouble, seconds = run_program(name, [path], UNIT_TIMEOUT_S)
    passed = sum(int(n) for n in re.findall(r'^\[  PASSED  \] (?:[^:\n]*: )?(\d+) test', text, re.M))
    failed = sum(int(n) for n in re.findall(r'^\[  FAILED  \] (?:[^:\n]*: )?(\d+) test\(s\), listed', text, re.M))
    if trouble or (status != 0 and not failed) or not passed + failed:
        failed += 1
        text += '\n%s: %s\n' % (name, trouble or 'exit status %s, %d tests counted' % (status, passed))
    return Result(name, passed, failed, text, seconds, status)


def run_suite(suite, server, port_base):
    name, timeout, words, _ = suite
    words = [PY] + [w.format(server=server) for w in words.split()]
    env = dict(os.environ, WEFT_TEST_PORT=str(port_base), PYTHONUNBUFFERED='1')
    text, status, trouble, seconds = run_program(name, words, timeout, env)
    counts = COUNT.findall(text)
    last = text.strip().split('\n')[-1] if text.strip() else ''
    if trouble is None and counts and COUNT.match(last):
        passed, failed = map(int, counts[-1])
        if status != 0 and failed == 0:
            failed = 1
            text += '\n%s: exit status %s though nothing failed\n' % (name, status)
    else:
        # Cut short: what it reported so far does not count as passed.
        passed, failed = 0, 1
        text += '\n%s: %s\n' % (name, trouble or 'ended with status %s without a count' % status)
    return Result(name, passed, failed, text, seconds, status)


def show(result, failures):
    print('%-28s %6d passed %4d failed %7.1f s' % (result.name, result.passed, result.failed, result.seconds),
          flush=True)
    skipped = [line.strip() for line in result.text.split('\n') if line.strip().startswith('skipped')]
    for line in skipped[:10]:
        print('    ' + line[:180], flush=True)
    if result.failed:
        failures.append(result)


def failing_lines(text):
    """The lines that say what failed, each with the last one of its trace."""
    lines = text.split('\n')
    at = [i for i, line in enumerate(lines) if re.match(r'\s*(FAILED|DIFFERENCE|REGRESSION)\b', line)]
    out = []
    for i in at[:10]:
        out.append(lines[i].strip())
        trace = [x for x in lines[i + 1:i + 40] if re.match(r'\s+\w*(Error|Exception|Failed|Slow)\w*: ', x)]
        out += [trace[0].strip()] if trace else []
    return out or lines[-5:]


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument('--server', default=os.path.join(ROOT, 'build', 'weft-server'))
    parser.add_argument('--jobs', type=int, default=3, help='many suites wait most of their time')
    parser.add_argument('--unit-dir', default=os.path.join(ROOT, 'build', 'release', 'test', 'unit'))
    parser.add_argument('--list', action='store_true')
    parser.add_argument('names', nargs='*')
    options = parser.parse_args()
    # Beside them those that the simulator's build has: with drawn limits (src/types/limits.h).
    limited = os.path.join(ROOT, 'build', 'sim', 'test', 'unit', '*_test')
    units = sorted(p for p in glob.glob(os.path.join(options.unit_dir, '*_test')) + glob.glob(limited)
                   if os.access(p, os.X_OK))

    def wanted(name):
        return not options.names or any(name.startswith(n) for n in options.names)

    units = [u for u in units if wanted('unit-' + os.path.basename(u))]
    suites = [s for s in SUITES if wanted(s[0])]
    if options.list:
        print('\n'.join(['unit-' + os.path.basename(u) for u in units] + [s[0] for s in suites]))
        return 0
    os.makedirs(LOGS, exist_ok=True)
    results, failures = [], []
    began = time.monotonic()
    if suites:
        # The real server to compare with is unpacked once, before the clocks of the suites run.
        sys.path.insert(0, os.path.join(ROOT, 'test', 'blackbox'))
        import server as servers
        reference = servers.find_reference()
        if reference:
            os.environ['WEFT_REFERENCE'] = reference
            for tool in ('cli', 'benchmark'):
                path = re.sub(r'server$', tool, reference)
                if os.path.exists(path):
                    os.environ.setdefault('WEFT_REDIS_' + tool.upper(), path)
            print('reference: ' + servers.version(reference), flush=True)
    base = int(os.environ.get('WEFT_TEST_PORT', '22000'))
    free_ports = queue.SimpleQueue()  # a thousand for each suite that runs, below those that the kernel hands out
    for first_port in range(base, base + 10000, 1000):
        free_ports.put(first_port)

    def run_beside_others(suite):
        ports = free_ports.get()
        result = run_suite(suite, os.path.abspath(options.server), ports)
        free_ports.put(ports)
        return result

    with concurrent.futures.ThreadPoolExecutor(options.jobs) as pool:
        running = [pool.submit(run_beside_others, s) for s in sorted(suites, key=lambda s: s[0] not in LONGEST)
                   if not s[3]]
        running += [pool.submit(run_unit, u) for u in units]
        for future in concurrent.futures.as_completed(running):
            results.append(future.result())
            show(results[-1], failures)
    for suite in suites:
        if suite[3]:
            results.append(run_suite(suite, os.path.abspath(options.server), base))
            show(results[-1], failures)

    # Two cores, three suites at a time: what failed is run once more, alone, and that result counts; both are shown.
    # The differential test has repeated what it found already.
    for first in list(failures):
        suite = next((s for s in SUITES if s[0] == first.name), None)
        if suite is None or first.name.startswith('differential-'):
            continue
        log = os.path.join(LOGS, first.name + '.log')
        os.replace(log, log + '.first')
        print('again, alone: %s; what failed at first (%s.first):\n%s' % (
            first.name, os.path.relpath(log, ROOT), '\n'.join('    ' + x[:180] for x in failing_lines(first.text))),
            flush=True)
        failures.remove(first)
        second = run_suite(suite, os.path.abspath(options.server), base)
        results[results.index(first)] = second
        show(second, failures)

    for result in failures:
        lines = result.text.strip().split('\n')
        log = os.path.relpath(os.path.join(LOGS, result.name + '.log'), ROOT)
        print('\n======== %s failed; %s\n%s' % (result.name, log, '\n'.join(lines[-120:])))
    passed, failed = sum(r.passed for r in results), sum(r.failed for r in results)
    print('\n%d suites and unit programs, %.0f s' % (len(results), time.monotonic() - began))
    print('%d passed, %d failed' % (passed, failed))
    return 1 if failed or not results else 0


def interrupted(number, frame):
    for child in list(_children):
        try:
            os.killpg(child.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
    os._exit(130)


if __name__ == '__main__':
    signal.signal(signal.SIGINT, interrupted)
    signal.signal(signal.SIGTERM, interrupted)
    sys.exit(main())
