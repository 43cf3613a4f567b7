"""Plays a StatefulSet with plain processes, which get all that they know from rendered manifests and the Dockerfile.

    with Play(binary, render('three-nodes')) as play:
        play.settle()
        play.scale(5)

It stands for: the StatefulSet controller (ordinals, both policies, rolling updates, claims that stay), the kubelet
(variables, Secrets, volumes, the three probes, preStop, SIGTERM and the grace period), DNS of headless Services, which
lags, and the endpoints of the others, which lag, too. Each pod has a new address on loopback (pod_network.c), and its
preStop hook asks mock_api.py.

It does not stand for: scheduling, limits, users, a read-only root; and a dead address refuses where a real one is
mostly silent. What the controller is assumed to do, api_test.py asks of the real one.

A pod that ends by itself, fails a probe that would kill it, or outlasts its grace period fails the play."""
import http.client
import itertools
import os
import random
import re
import secrets
import shutil
import signal
import subprocess
import tempfile
import threading
import time

from manifests import ROOT, find, port_of, selects
from mock_api import Api, statefulset
import resp
from harness import wait_until

NAMESPACE = 'a-namespace-whose-name-makes-the-names-of-pods-long'
ENDPOINTS_LAG_S = 2
PRELOAD = 'build/kubernetes-test/pod_network.so'


def image():
    """The variables and the working folder of the Dockerfile's last stage."""
    with open(os.path.join(ROOT, 'Dockerfile')) as f:
        stage = f.read().replace('\\\n', ' ').rsplit('\nFROM ', 1)[1]
    words = ' '.join(re.findall(r'^ENV (.*)', stage, re.M)).split()
    return dict(word.split('=', 1) for word in words), re.search(r'^WORKDIR (.*)', stage, re.M).group(1)


class Probe:
    def __init__(self, pod, name):
        self.pod, self.spec = pod, pod.container[name]
        self.due, self.failing_since, self.has_passed = 0, None, False

    def run(self):
        """If it is due. True: it has failed for too long, by the real clock: a busy machine is no fault."""
        now, get, period_s = time.monotonic(), self.spec['httpGet'], self.spec['periodSeconds']
        if now < self.due:
            return False
        self.due = now + period_s * self.pod.play.pace
        conn = http.client.HTTPConnection(self.pod.address, port_of(self.pod.container, get['port']),
                                          timeout=self.spec['timeoutSeconds'])
        try:
            conn.request('GET', get['path'])
            passes = 200 <= conn.getresponse().status < 400
        except (OSError, http.client.HTTPException):
            passes = False
        conn.close()
        self.has_passed |= passes
        self.failing_since = None if passes else self.failing_since or now
        return not passes and now >= self.failing_since + period_s * (self.spec['failureThreshold'] - 1)


class Pod:
    def __init__(self, play, ordinal, address):
        self.play, self.ordinal, self.address, self.template = play, ordinal, address, play.spec['template']
        self.name = 'weft-%d' % ordinal
        self.container, = self.template['spec']['containers']
        self.labels = {**self.template['metadata']['labels'], 'apps.kubernetes.io/pod-index': str(ordinal)}
        self.startup, self.liveness, self.readiness = (Probe(self, x + 'Probe')
                                                       for x in ('startup', 'liveness', 'readiness'))
        self.is_ready, self.deleted_at, self.is_signalled, self.hook = False, None, False, None
        self.folder = tempfile.mkdtemp(dir=play.folder)
        self.mounts = {'/dev/shm': self.folder,
                       **{x['mountPath']: self._volume(x['name']) for x in self.container['volumeMounts']}}
        variables, workdir = image()
        variables = {name: self._outside(value) for name, value in {**variables, **self._variables()}.items()}
        self.environment = {**variables, **play.api.variables}
        variables.update(LD_PRELOAD=os.path.join(ROOT, PRELOAD), POD_ADDRESS=address, POD_NAMES=play.names)
        with open(play.log_of(ordinal), 'ab') as log:
            self.process = subprocess.Popen([play.binary, *map(self._outside, self.container.get('args', []))],
                                            env=variables, cwd=self.mounts[workdir], stdin=subprocess.DEVNULL,
                                            stdout=log, stderr=log)

    def _volume(self, name):
        if name in (claim['metadata']['name'] for claim in self.play.spec['volumeClaimTemplates']):
            path = os.path.join(self.play.claims_of(self.ordinal), name)
            os.makedirs(path + '/lost+found', exist_ok=True)
            return path
        volume, = (x for x in self.template['spec']['volumes'] if x['name'] == name)
        path = tempfile.mkdtemp(dir=self.folder)
        for key, value in self.play.secrets[volume['secret']['secretName']].items():
            with open(os.path.join(path, key), 'w') as f:
                f.write(value)
        return path

    def _variables(self):
        fields = {'status.podIP': self.address, **{"metadata.labels['%s']" % k: v for k, v in self.labels.items()}}
        out = {}
        for source in self.container['envFrom']:
            out.update(find(self.play.objects, 'ConfigMap', source['configMapRef']['name'])['data'])
        for x in self.container['env']:
            if 'value' in x:
                out[x['name']] = x['value']
            elif 'fieldRef' in x['valueFrom']:
                out[x['name']] = fields[x['valueFrom']['fieldRef']['fieldPath']]
            else:
                source = x['valueFrom']['secretKeyRef']
                secret = self.play.secrets[source['name']]
                if source['key'] in secret or not source.get('optional'):
                    out[x['name']] = secret[source['key']]
        return out

    def _outside(self, word):
        """A path in the container as one of this machine."""
        for inside, outside in self.mounts.items():
            if word.startswith(inside + '/'):
                return outside + word[len(inside):]
        return word

    def delete(self):
        self.deleted_at = self.deleted_at or self.play.now

    def _has_run_pre_stop(self, since_s):
        """The command's own pause would go by the real clock, so it is taken here."""
        hook = self.container['lifecycle']['preStop']
        if 'sleep' in hook:
            return since_s >= hook['sleep']['seconds'] * self.play.pace
        _, *words, pause_s = hook['exec']['command']
        if not self.hook:
            with open(self.play.log_of(self.ordinal), 'ab') as log:
                self.hook = subprocess.Popen([self.play.binary, *words, '0', self.play.api.account],
                                             env=self.environment, stdout=log, stderr=log)
        assert not self.hook.poll(), "%s's preStop hook has failed" % self.name
        return self.hook.returncode == 0 and since_s >= int(pause_s) * self.play.pace

    def kill(self):
        for process in filter(None, (self.process, self.hook)):
            process.kill()
            process.wait()

    def step(self):
        """False: it has gone."""
        status = self.process.poll()
        if status is not None:
            assert self.is_signalled and status == 0, '%s has ended with status %d' % (self.name, status)
            return False
        if self.deleted_at:
            since_s = self.play.now - self.deleted_at
            assert since_s < self.template['spec']['terminationGracePeriodSeconds'], self.name + ' does not stop'
            if not self.is_signalled and self._has_run_pre_stop(since_s):
                self.process.send_signal(signal.SIGTERM)
                self.is_signalled = True
        elif not self.startup.has_passed:
            assert not self.startup.run(), self.name + ' fails its startup probe'
        else:
            assert not self.liveness.run(), self.name + ' fails its liveness probe'
            has_failed = self.readiness.run()
            self.is_ready = not has_failed and (self.is_ready or self.readiness.failing_since is None)
        return True

    @property
    def serves(self):
        return self.is_ready and not self.deleted_at

    def conn(self, port=6379):
        c = resp.Conn(port, self.address)
        c('AUTH', self.play.secrets['weft']['password'])
        return c

    def info(self, section):
        with self.conn() as c:
            return dict(x.split(':', 1) for x in c('INFO', section).decode().splitlines() if ':' in x)


class Play:
    """`pace`: how long a second of the manifests' periods and pauses takes, and of the lags."""

    def __init__(self, binary, objects, pace=1.0, dns_lag_s=30, **secret):
        subprocess.run(['make', '-s', '-C', ROOT, PRELOAD], check=True)
        self.binary, self.pace, self.dns_lag_s = os.path.abspath(binary), pace, dns_lag_s
        self.secrets = {'weft': {'password': secrets.token_hex(16), 'cluster-secret': secrets.token_hex(16), **secret}}
        self.folder = tempfile.mkdtemp(prefix='weft-play-')
        self.names = tempfile.mkdtemp(dir=self.folder)
        self.api = Api()
        self.pods = {}          # by ordinal
        self.pending = set()    # ordinals for which there is no machine
        self.reused = {}        # by ordinal: the address of its next pod, instead of a new one
        net = '127.%d.%d.' % (random.randrange(64, 250), random.randrange(250))   # plays may run side by side
        self._addresses = (net + str(n) for n in itertools.count(1))
        self.now = time.monotonic()     # one reading for each step, so that a pause does not outrun a lag
        self._random = random.Random(1)
        self._past = []         # of (when, addresses by name, endpoints)
        self._endpoints, self._known = [], {}
        self._lock, self._over, self._failure = threading.RLock(), threading.Event(), None
        self._thread = threading.Thread(target=self._run)
        self.apply(objects)

    # -- what an operator does

    def apply(self, objects):
        with self._lock:
            self.objects, self.spec = objects, dict(find(objects, 'StatefulSet')['spec'])

    def scale(self, replicas):
        self.spec['replicas'] = replicas
        self.settle()

    def restart(self):
        """kubectl rollout restart"""
        self.spec['template'] = {**self.spec['template'], 'restartedAt': time.monotonic()}
        self.settle()

    def kill(self, ordinal, with_volume=False):
        """Its machine fails."""
        with self._lock:
            self.pods.pop(ordinal).kill()
            if with_volume:
                shutil.rmtree(self.claims_of(ordinal))

    def wait(self, condition, seconds, what):
        def holds():
            with self._lock:
                if self._failure:
                    raise self._failure
                return condition()
        wait_until(holds, seconds, what)

    def settle(self, seconds=None):
        """kubectl rollout status"""
        def is_done():
            return set(self.pods) == set(self._ordinals()) - self.pending and all(
                pod.serves and pod.template == self.spec['template'] for pod in self.pods.values())
        self.wait(is_done, seconds or 40 + 150 * self.pace, 'all pods are up to date, and ready')

    def wait_for_lags(self):
        self.wait(lambda: self._past and all(x[1:] == self._now() for x in self._past), 60, 'DNS and endpoints know')

    def connect(self, rng=None):
        """Through the Service for clients. OSError: it has no endpoint, or one that is gone."""
        with self._lock:
            if not self._endpoints:
                raise ConnectionRefusedError('the Service has no endpoint')
            pod = (rng or self._random).choice(self._endpoints)
            port, = find(self.objects, 'Service')['spec']['ports']
            return pod.conn(port_of(pod.container, port['targetPort']))

    def claims_of(self, ordinal):
        return os.path.join(self.folder, 'claims-%d' % ordinal)

    def log_of(self, ordinal):
        return os.path.join(self.folder, 'weft-%d.log' % ordinal)

    # -- what Kubernetes does

    def _ordinals(self):
        first = self.spec.get('ordinals', {}).get('start', 0)
        return range(first, first + self.spec['replicas'])

    def _control(self):
        wanted = self._ordinals()
        self.api.response = statefulset(len(wanted))
        for n in wanted:
            if n not in self.pods and n not in self.pending:
                self.pods[n] = Pod(self, n, self.reused.pop(n, None) or next(self._addresses))
            if self.spec.get('podManagementPolicy') != 'Parallel' and not (n in self.pods and self.pods[n].serves):
                return
        for n in set(self.pods) - set(wanted):
            self.pods[n].delete()
        for pod in map(self.pods.get, reversed(wanted)):
            if pod and pod.template != self.spec['template']:
                pod.delete()
            if not pod or not pod.serves:
                return

    def _now(self):
        """Addresses by name, and the endpoints for clients."""
        headless, service = (find(self.objects, 'Service', name)['spec'] for name in (self.spec['serviceName'], 'weft'))
        assert headless['clusterIP'] == 'None'
        names = {'%s.%s%s' % (pod.name, self.spec['serviceName'], domain): pod.address
                 for pod in self.pods.values() for domain in ('', '.%s.svc.cluster.local' % NAMESPACE)
                 if selects(headless['selector'], pod.labels)
                 and (pod.serves or headless.get('publishNotReadyAddresses'))}
        return names, [pod for pod in self.pods.values() if pod.serves and selects(service['selector'], pod.labels)]

    def _publish(self):
        """What was true a while ago."""
        now, dns_lag_s = self.now, self.dns_lag_s * self.pace
        self._past = (self._past or [(0, {}, [])]) + [(now, *self._now())]
        while self._past[1:] and self._past[1][0] <= now - max(dns_lag_s, ENDPOINTS_LAG_S * self.pace):
            del self._past[0]
        names, endpoints = (next((x for x in reversed(self._past) if x[0] <= now - lag_s), self._past[0])
                            for lag_s in (dns_lag_s, ENDPOINTS_LAG_S * self.pace))
        for name in self._known.keys() - names[1].keys():
            os.remove(os.path.join(self.names, name))
        for name, address in names[1].items() - self._known.items():
            os.symlink(address, os.path.join(self.folder, 'name'))
            os.replace(os.path.join(self.folder, 'name'), os.path.join(self.names, name))
        self._known, self._endpoints = names[1], endpoints[2]

    def _run(self):
        while not self._over.wait(0.02) and not self._failure:
            with self._lock:
                self.now = time.monotonic()
                try:
                    self.pods = {n: pod for n, pod in self.pods.items() if pod.step()}
                    self._control()
                    self._publish()
                except Exception as error:
                    self._failure = error

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, kind, *_):
        self._over.set()
        self._thread.join()
        for ordinal in list(self.pods):
            self.kill(ordinal)
        for ordinal in range(64) if kind else ():
            if os.path.exists(self.log_of(ordinal)):
                with open(self.log_of(ordinal), errors='replace') as log:
                    print('    weft-%d:\n%s' % (ordinal, ''.join(log.readlines()[-20:])), flush=True)
        shutil.rmtree(self.folder)
        self.api.close()
        if self._failure and not kind:
            raise self._failure
