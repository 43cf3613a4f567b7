#!/usr/bin/python3
"""Valkey 9.1's Tcl suite in external mode: each unit runs against a fresh server that this script starts.

    valkey.py [--server build/weft-server] [--shards N] [--units type/string,expire] [--jobs 2]

The suite comes from Debian's source package into the cache of tools/peers.sh. A unit first runs once against Valkey
itself, and the tests that pass there are cached as its baseline. Each of them has to pass on weft, unless
valkey_failures.txt lists it with a reason.
"""
import argparse
import concurrent.futures
import json
import os
import re
import shutil
import sys
import tempfile

import run
from run import servers

sys.path.append(os.path.dirname(run.HERE))
import debian_archive  # noqa: E402

# The units that have tests for external mode. Left out: fuzzer, and violations, which needs gigabytes.
UNITS = ['unit/type/' + name for name in 'list zset set hash stream stream-cgroups string incr list-2 list-3'.split()]
UNITS += ['unit/' + name for name in '''scripting hashexpire functions expire other introspection introspection-2 acl
         bitfield bitops commandlog dump geo hyperloglog info-command keyspace latency-monitor lazyfree multi pause
         protocol pubsub querybuf quit replybufsize scan slowlog sort tracking'''.split()]
# Payloads that exploit faults in Valkey's own parsers. A leading slash makes a name a regular expression.
LEFT_OUT = ['/CVE-', 'RESTORE rejects stream with shared NACK across consumers']
# What Valkey does by default.
WEFT_ARGS = ['--busy-reply-to-all', 'yes', '--lazyfree-lazy-expire', 'yes']


def download(into):
    try:
        debian_archive.unpack_source('forky', 'valkey', '9.1', into, ('tests/', 'valkey.conf'))
    except debian_archive.Unavailable:
        debian_archive.unpack_source('sid', 'valkey', '9.1', into, ('tests/', 'valkey.conf'))


def replace(path, pattern, replacement):
    with open(path, encoding='latin-1') as f:
        text, count = re.subn(pattern, replacement, f.read(), flags=re.M)
    with open(path, 'w', encoding='latin-1') as f:
        f.write(text)
    return count


def prepare(source, folder, valkey, closed_port):
    """Copies the suite, and adds Valkey's programs and the hook for valkey_shim.tcl."""
    shutil.copytree(source, folder, dirs_exist_ok=True)
    os.makedirs(os.path.join(folder, 'tests', 'tmp'), exist_ok=True)
    os.makedirs(os.path.join(folder, 'src'))
    for tool in ('server', 'cli', 'benchmark'):
        os.symlink(valkey.removesuffix('server') + tool, os.path.join(folder, 'src', 'valkey-' + tool))
    if not replace(os.path.join(folder, 'tests', 'test_helper.tcl'), r'^if \{\$::client\} \{',
                   'if {$::client} { source $::env(WEFT_TCL_SHIM) }\n\\g<0>'):
        sys.exit('this version of the suite has no place for the shim')
    # Some tests name a fixed port where they expect nobody. Another program might listen there.
    for unit in UNITS:
        replace(os.path.join(folder, 'tests', unit + '.tcl'),
                r'(?i)\b(replicaof|slaveof|migrate) (127\.0\.0\.1|localhost_?) \d+', r'\1 127.0.0.1 %d' % closed_port)


def run_units(names, binary, folder, expected, options):
    def start():
        return servers.Server(binary, options.shards, args)

    args = ['--enable-protected-configs', 'yes', *(WEFT_ARGS if binary == options.server else [])]
    leave_out = {name: [*LEFT_OUT, *(test for (unit, test), reason in expected.items()
                                     if unit == name and reason.startswith('not run'))] for name in names}
    logs = os.path.join(os.path.abspath(options.logs), os.path.basename(binary))
    os.makedirs(logs, exist_ok=True)
    runner = run.Runner(folder, logs, os.path.join(run.HERE, 'valkey_shim.tcl'), leave_out, 1, expected, start)
    with concurrent.futures.ThreadPoolExecutor(options.jobs) as pool:
        yield from pool.map(runner.run_unit, names)


def baselines(names, valkey, source, folder, options):
    """The tests that Valkey passes, by unit."""
    def path(name):
        return os.path.join(source, 'passed-%s.json' % name.replace('/', '_'))

    for unit in run_units([name for name in names if not os.path.exists(path(name))], valkey, folder, {}, options):
        passed = [test for test, result in unit.results.items() if result == 'ok']
        print('%-30s Valkey passes %d of %d in %.0f s' % (unit.name, len(passed), len(unit.results), unit.seconds),
              flush=True)
        if unit.reruns:
            sys.exit('%s did not run to its end on Valkey; see %s' % (unit.name, options.logs))
        with open(path(unit.name), 'w') as f:
            json.dump(passed, f)
    passed = {}
    for name in names:
        with open(path(name)) as f:
            passed[name] = json.load(f)
    return passed


def compare(unit, baseline, expected):
    """Prints the unit's result. Returns the numbers of passed tests and of problems."""
    passed = {test for test in baseline if unit.results.get(test) == 'ok'}
    listed = {test for name, test in expected if name == unit.name}
    problems = ['%s: %s' % (test, run.one_line(unit.messages.get(test, '\nnot reached')))
                for test in baseline if test not in passed and test not in listed]
    if unit.reruns or any('the server died' in text for text in unit.outside):
        problems.append('it hung, or its client or server died')
    print('%-30s %4d of %4d in %.0f s' % (unit.name, len(passed), len(baseline), unit.seconds))
    for test in sorted(passed & listed):
        print('  passes, though valkey_failures.txt lists it: %s' % test)
    for problem in problems:
        print('  FAILED %s: %s' % (unit.name, problem))
    sys.stdout.flush()
    return len(passed), len(problems)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument('--server', default=servers.WEFT)
    parser.add_argument('--shards', type=int, default=2)
    parser.add_argument('--units', help='comma-separated, e.g. type/string,expire')
    parser.add_argument('--jobs', type=int, default=2)
    parser.add_argument('--logs', default=os.path.join(servers.ROOT, 'build', 'test-logs', 'tcl-valkey'))
    options = parser.parse_args()
    names = ['unit/' + name for name in options.units.split(',')] if options.units else UNITS
    if not set(names) <= set(UNITS):
        sys.exit('unknown units: ' + ', '.join(sorted(set(names) - set(UNITS))))
    valkey = servers.find_peer('valkey9-debian')
    if not valkey or not shutil.which('tclsh'):
        sys.exit('this needs tclsh, and Valkey 9.1 from tools/peers.sh')
    try:
        source = debian_archive.cached('valkey-source-9.1', download)
    except debian_archive.Unavailable as error:
        sys.exit("no copy of Valkey's Tcl suite: %s" % error)
    expected = run.read_expected('valkey_failures.txt')
    with tempfile.TemporaryDirectory(prefix='weft-tcl-') as folder, servers.refusing_socket() as closed:
        prepare(source, folder, valkey, closed.getsockname()[1])
        baseline = baselines(names, valkey, source, folder, options)
        results = [compare(unit, baseline[unit.name], expected)
                   for unit in run_units(names, options.server, folder, expected, options)]
    passed, failed = map(sum, zip(*results))
    total = sum(map(len, baseline.values()))
    print('%d of the %d tests that Valkey passes (%.1f %%)' % (passed, total, 100 * passed / max(total, 1)))
    print('%d passed, %d failed' % (passed, failed))
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
