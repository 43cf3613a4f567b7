"""BullMQ (jobs.js) on a release with TLS: one application uses the Service, and one asks the Sentinel port."""
import collections
import contextlib
import itertools
import os
import re
import subprocess

import npm
from harness import equal
from machine import ADDRESS, LOGS
from manifests import HERE, OUT, ROOT

PACKAGES = os.path.join(OUT, 'bullmq')
WAYS = 'service', 'sentinel'
# What a client may see when a pod goes. No error reply is among them.
LOST_CONNECTION = re.compile('ECONNRESET|ECONNREFUSED|EPIPE|ETIMEDOUT|EHOSTUNREACH|ENOTFOUND|socket disconnected|'
                             'Connection is closed|All sentinels are unreachable')
# BullMQ repeats a step whose reply it has lost, and then finds it done. A worker that is cut off loses its lock.
REPEATED_STEP = re.compile('Missing lock for job|could not renew lock|is not in the active state')


def install():
    """Needs the network."""
    npm.install(os.path.join(ROOT, 'test', 'apps', 'bullmq'), PACKAGES)


class Queue:
    def __init__(self, release):
        self.release, self.machine = release, release.space.machine
        self.journal = os.path.join(LOGS, 'jobs.journal')
        self._clients, self._names = [], itertools.count()

    def _lines(self, what):
        with open(self.journal, 'a+') as journal:
            journal.seek(0)
            return [line[len(what) + 1:-1] for line in journal if line.startswith(what + ' ') and line.endswith('\n')]

    def restart_clients(self, *words):
        """As a rollout of the application would: new ones start, with the Secret's password, and the old ones stop."""
        space = self.release.space
        env = {'PATH': os.environ['PATH'], 'NODE_PATH': PACKAGES + '/node_modules', 'JOURNAL': self.journal,
               'HOST': '%s.%s.svc' % (self.release.name, space.name), 'PASSWORD': self.release.secret('password'),
               'CA': space.ca, 'DNS': ADDRESS}
        old = self._clients
        with open(os.path.join(LOGS, 'jobs.log'), 'a') as log:
            self._clients = [subprocess.Popen(['node', HERE + '/jobs.js', way, str(next(self._names)), *words], env=env,
                                              stdout=log, stderr=log) for way in WAYS]
        for client in old:
            client.terminate()
        equal([client.wait(120) for client in old], [0] * len(old), 'how the old clients ended')

    def _wait(self, condition, what):
        def holds():
            equal([client.poll() for client in self._clients], [None] * len(WAYS), 'the clients run')
            equal({x for x in self._lines('error') if not LOST_CONNECTION.search(x) and not REPEATED_STEP.search(x)},
                  set(), 'errors of clients')
            return condition()
        self.machine.wait(holds, what, 60)

    @contextlib.contextmanager
    def during(self, what):
        """After the block both applications still add jobs, and all that are acknowledged and not parked run."""
        def added_by_way():
            return collections.Counter(job.partition(':')[0] for job in self._lines('added'))
        jobs_before, errors_before = len(self._lines('added')), len(self._lines('error'))
        yield
        then = added_by_way()
        self._wait(lambda: all(added_by_way()[way] >= then[way] + 20 for way in WAYS), 'both add jobs after ' + what)
        due = {job for job in self._lines('added') if ':parked:' not in job}
        self._wait(lambda: due <= set(self._lines('ran')), 'all jobs run after ' + what)
        print('    %s: %d jobs added, none lost; %d errors' % (
            what, len(self._lines('added')) - jobs_before, len(self._lines('error')) - errors_before), flush=True)

    def finish(self):
        """Runs the parked jobs. Then every job that was ever acknowledged has run, and none has failed."""
        self.restart_clients('finish')
        added = set(self._lines('added'))
        self._wait(lambda: added <= set(self._lines('ran')), 'the parked jobs run')
        equal(self.release.call(1, 'EXISTS', 'bull:jobs:failed', 'bull:parked:failed'), 0)
        runs = collections.Counter(self._lines('ran'))
        print('    of %d jobs none is lost, and %d ran twice' % (len(added), sum(x > 1 for x in runs.values())))

    def __enter__(self):
        self.restart_clients()
        return self

    def __exit__(self, *_):
        for client in self._clients:
            client.kill()
            client.wait()
