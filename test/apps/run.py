#!/usr/bin/python3
"""Short real programs that are written for Redis, with the packages that people use: each has to do its work and end
with status 0, on 1 and 4 shards, or on those that --shards names.

    test/apps/run.py [--server PATH] [--shards N] [--topology NAME] [name ...]

A program is a folder; its app.* is started with the server's port as its argument:

    app.js   with package.json and package-lock.json: the packages come from npm
    app.py   with packages of Debian (tools/deps.sh)
    app.rb   likewise
    app.c    compiled with the hiredis that comes with Redis's source (test/tcl/suite.py)

In a cluster it uses one node that is not the home. Where keys merge, its locks and queues are home keys.

Everything is copied to and built in build/apps, never in the source tree; an installation that is there is used as
it is.
"""
import argparse
import concurrent.futures
import contextlib
import glob
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [os.path.join(HERE, '..', 'support'), os.path.join(HERE, '..', 'tcl')]
import npm  # noqa: E402
import server as servers  # noqa: E402
import suite  # noqa: E402
import topologies  # noqa: E402

SHARDS = (1, 4)
APP_S = 300
HOME_KEYS = '@bullmq @celery *.reply.celery.pidbox* @redlock @rq @sidekiq limit:*'
STARTS = {'js': ['node', 'app.js'], 'py': [sys.executable, 'app.py'], 'rb': ['ruby', 'app.rb'], 'c': ['./app']}


def compile_c(into):
    hiredis = suite.hiredis()
    parts = [os.path.join(hiredis, name + '.c')
             for name in ('alloc', 'async', 'hiredis', 'net', 'read', 'sds', 'sockcompat', 'ssl')]
    subprocess.run(['gcc', '-O0', '-w', '-I', hiredis, '-o', 'app', 'app.c', *parts, '-lssl', '-lcrypto'], cwd=into,
                   check=True, timeout=100)


def install(name, under='apps'):
    """The folder where the program can be started, below build/."""
    into = os.path.join(servers.ROOT, 'build', under, name)
    shutil.copytree(os.path.join(HERE, name), into, dirs_exist_ok=True)
    if os.path.exists(os.path.join(into, 'package.json')):
        npm.install(os.path.join(HERE, name), into)
    elif os.path.exists(os.path.join(into, 'app.c')):
        compile_c(into)
    return into


def run(options, shards, folder):
    """Seconds, and what went wrong or nothing."""
    began = time.monotonic()
    kind = glob.glob(os.path.join(folder, 'app.*'))[0].rpartition('.')[2]
    args = ['--cluster-home-keys', HOME_KEYS] if options.topology in topologies.MERGING else []
    with topologies.start(options.server, options.topology, shards, args) as s, tempfile.TemporaryFile() as log:
        app = subprocess.Popen(STARTS[kind] + [str(s.port)], cwd=folder, stdout=log, stderr=log, start_new_session=True)
        try:
            problem = '' if app.wait(APP_S) == 0 else 'status %d' % app.returncode
        except subprocess.TimeoutExpired:
            problem = 'no end after %d s' % APP_S
        with contextlib.suppress(ProcessLookupError):
            os.killpg(app.pid, signal.SIGKILL)  # with workers that it has left behind
        app.wait()
        log.seek(0)
        said = log.read().decode('utf-8', 'replace')[-3000:]
    return time.monotonic() - began, problem and '%s\n%s\n' % (problem, said)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument('--server', default=servers.WEFT)
    parser.add_argument('--shards', type=int, action='append')
    topologies.add_option(parser)
    parser.add_argument('names', nargs='*')
    options = parser.parse_args()
    names = options.names or sorted(app.split(os.sep)[-2] for app in glob.glob(os.path.join(HERE, '*', 'app.*')))
    passed = failed = 0
    plans = [(name, shards) for name in names for shards in options.shards or SHARDS]
    folders = {name: install(name) for name in names}
    with concurrent.futures.ThreadPoolExecutor(2) as pool:  # they wait more than they work
        results = pool.map(lambda plan: run(options, plan[1], folders[plan[0]]), plans)
        for (name, shards), (took, problem) in zip(plans, results):
            passed, failed = passed + (not problem), failed + bool(problem)
            verdict = 'FAILED' if problem else 'ok'
            print('%s %s, %d shards (%.1f s)\n%s' % (verdict, name, shards, took, problem), end='', flush=True)
    print('%d passed, %d failed' % (passed, failed))
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
