#!/usr/bin/python3
"""Real job queues and locks on three nodes with home keys. Each node has a producer and a worker.

A library's `member` program uses the node at WEFT_APP_PORT. `member produce N...` adds these jobs, and repeats a
request that fails. `member work` appends a line to the file WEFT_APP_JOURNAL when it is ready, and for each job.

WEFT_APP_JOBS sets the number of jobs. `make queues` runs 2,000, and adds the failovers of Sidekiq and Celery.
"""
import collections
import contextlib
import fnmatch
import json
import os
import signal
import subprocess
import sys
import tempfile
import time

from run import install  # first: it adds test/support to the path

from harness import Skip, equal, true, wait_for, wait_until
from homes import homed, insist, others, wait_home
import npm
import server as servers
import topologies

suite = topologies.Suite('apps-cluster')
IS_FULL = 'WEFT_APP_JOBS' in os.environ
JOBS = int(os.environ.get('WEFT_APP_JOBS', 150))
PATIENCE_S = 180
PROGRAMS = {'bullmq': ['node', 'member.js'], 'sidekiq': ['ruby', 'member.rb'],
            'celery': [sys.executable, 'member.py'], 'rq': [sys.executable, 'member.py'],
            'laravel': ['php', 'member.php']}


class Members:
    """The producers and workers of one library."""

    def __init__(self, library, cluster, folder, env):
        self.library, self.cluster, self.cwd = library, cluster, install(library, 'apps-cluster')
        self.journal, self.log = os.path.join(folder, 'journal'), os.path.join(folder, 'log')
        self.env = dict(os.environ, WEFT_APP_JOURNAL=self.journal, **env)
        self.processes, self.producers = [], []

    def start(self, node, *words):
        with open(self.log, 'a') as log:
            self.processes.append(subprocess.Popen(
                [*PROGRAMS[self.library], *map(str, words)], cwd=self.cwd, stdout=log, stderr=log,
                start_new_session=True, env=dict(self.env, WEFT_APP_PORT=str(self.cluster.nodes[node].port))))
        return self.processes[-1]

    def lines(self):
        with open(self.journal, 'a+') as journal:
            journal.seek(0)
            return [line.split() for line in journal if line.endswith('\n')]

    def runs(self):
        return collections.Counter(int(what) for what, _ in self.lines() if what != 'ready')

    def reserved(self):
        """The jobs that Celery keeps for a worker. After a broken connection they wait for its visibility timeout."""
        if self.library != 'celery':
            return set()
        messages = (json.loads(text)[0] for text in insist(self.cluster.nodes[1], 'HVALS', 'unacked'))
        return {int(message['headers']['argsrepr'].strip("(',)")) for message in messages}

    def begin(self):
        self.workers = [self.start(node, 'work') for node in self.cluster.nodes]
        wait_until(lambda: len(self.lines()) == 3, PATIENCE_S, 'the workers are ready', 0.1)
        self.producers = [self.start(node, 'produce', *range(node - 1, JOBS, 3)) for node in self.cluster.nodes]

    def wait_produced(self):
        equal([producer.wait(PATIENCE_S) for producer in self.producers], [0, 0, 0])

    def kill(self):
        for process in self.processes:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()


@contextlib.contextmanager
def three_nodes(t, presets):
    topology = t.options.topology
    if topology == 'single':
        raise Skip('it needs a cluster; run.py runs these libraries on one server')
    with homed(t, 3, *(['--topology', topology] if topology else []),
               keys='*' if topology == 'consistent' else 'h:* ' + presets) as cluster:
        if topology == 'partitioned':
            cluster.settle(copies=2)
        yield cluster


@contextlib.contextmanager
def running(t, library, **env):
    with three_nodes(t, '@' + library) as cluster, tempfile.TemporaryDirectory() as folder:
        members = Members(library, cluster, folder, env)
        try:
            members.begin()
            yield members
        except Exception:
            with open(members.log, errors='replace') as log:
                print('%s\n%d of %d jobs have run' % (log.read()[-4000:], len(members.runs()), JOBS))
            raise
        finally:
            members.kill()


def check_once(t, library, *lists):
    with running(t, library) as members:
        members.wait_produced()
        wait_until(lambda: len(members.runs()) == JOBS, PATIENCE_S, 'all jobs have run', 0.1)
        wait_for(lambda: members.cluster.call(1, 'EXISTS', *lists), 0, 'queues with jobs', PATIENCE_S, 0.05)
        equal(members.runs(), collections.Counter(range(JOBS)))
        true(len({port for what, port in members.lines() if what != 'ready'}) > 1, 'several nodes have run jobs')
        true(not any(b'same job or lock' in s.log() for s in members.cluster.nodes.values()), 'the preset is complete')


def check_failover(t, library, fetches, *lists):
    """The home returns after the election, so that its own producer and worker can go on."""
    with running(t, library, WEFT_APP_FAILOVER='1') as members:
        cluster = members.cluster
        home = wait_home(cluster)
        wait_until(lambda: len(members.runs()) >= JOBS // 4, PATIENCE_S, 'some jobs have run', 0.01)
        cluster.nodes[home].kill()
        wait_home(cluster, others(cluster, home), but=home)
        cluster.nodes[home].start()
        cluster.settle()
        members.wait_produced()
        wait_for(lambda: members.cluster.call(1, 'EXISTS', *lists), 0, 'queues with jobs', PATIENCE_S, 0.05)

        def lost():
            return set(range(JOBS)) - members.reserved() - set(members.runs())
        wait_until(lambda: len(lost()) <= fetches, 30, 'at most %d jobs are lost' % fetches, 0.1)
        time.sleep(1 if IS_FULL else 0)  # only for the printed counts: the last jobs may still be running
        equal([worker.poll() for worker in members.workers], [None] * 3)
        runs = members.runs()
        print('%s: of %d jobs %d are lost, %d are reserved, and %d ran twice'
              % (library, JOBS, len(lost()), len(members.reserved() - set(runs)),
                 sum(count > 1 for count in runs.values())))


@suite.test
def bullmq_runs_each_job_once(t):
    check_once(t, 'bullmq', 'bull:jobs:wait', 'bull:jobs:active')


@suite.test
def sidekiq_runs_each_job_once(t):
    check_once(t, 'sidekiq', 'queue:default')


@suite.test
def celery_runs_each_job_once(t):
    check_once(t, 'celery', 'celery', 'unacked')


@suite.test
def rq_runs_each_job_once(t):
    check_once(t, 'rq', 'rq:queue:default')


@suite.test
def laravel_runs_each_job_once(t):
    """Its jobs also take one lock, and the workers end if another node has it too."""
    check_once(t, 'laravel', 'laravel_database_queues:default', 'laravel_database_queues:default:reserved')


@suite.test
def bullmq_loses_no_job_with_the_home(t):
    check_failover(t, 'bullmq', 0, 'bull:jobs:wait')


@suite.test
def sidekiq_loses_only_fetches_in_flight(t):
    if not IS_FULL:
        raise Skip('make queues runs it')
    check_failover(t, 'sidekiq', 6, 'queue:default')  # three workers with two threads


@suite.test
def celery_loses_only_fetches_in_flight(t):
    if not IS_FULL:
        raise Skip('make queues runs it')
    check_failover(t, 'celery', 3, 'celery')


@suite.test
def a_lock_has_one_holder_and_a_limit_is_exact(t):
    folder = install('limits_and_locks', 'apps-cluster')
    with three_nodes(t, '@redlock rlflx:*') as cluster:
        subprocess.run(['node', 'members.js', str(JOBS // 100 + 1), *(str(s.port) for s in cluster.nodes.values())],
                       cwd=folder, check=True, timeout=PATIENCE_S)


@suite.test
def a_langgraph_agent_keeps_its_memory_from_node_to_node(t):
    folder = os.path.join(servers.ROOT, 'build', 'langchain')
    npm.install(os.path.join(servers.ROOT, 'test', 'apps', 'langchain'), folder)
    with three_nodes(t, '@langgraph') as cluster:
        cluster.network.delay_s = 0.01  # a node that did not ask the home would miss the last write
        subprocess.run(['node', 'langgraph.js', *(str(s.port) for s in cluster.nodes.values())], cwd=folder,
                       env={'PATH': os.environ['PATH']}, check=True, timeout=PATIENCE_S)
        patterns = cluster.call(1, 'CONFIG', 'GET', 'cluster-home-keys')[1].split()
        keys = cluster.call(1, 'KEYS', '*')
        true(keys, 'it has stored something')
        equal([key for key in keys if not any(fnmatch.fnmatchcase(key, x) for x in patterns)], [], 'without a home')


if __name__ == '__main__':
    suite.main()
