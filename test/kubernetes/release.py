"""Releases of the Helm chart that run in machine.py."""
import base64
import contextlib
import json
import os
import ssl
import subprocess
import tempfile

import resp
from harness import equal, true
from machine import LOGS
from manifests import CHART

KEY = '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes'


class Namespace:
    """With the Pod Security level `restricted`, and a CA."""

    def __init__(self, machine, name):
        self.machine, self.name, self.releases = machine, name, []
        self.directory = tempfile.mkdtemp()
        self.ca = os.path.join(self.directory, 'ca.crt')
        self.kubectl('create', 'namespace', name)
        self.kubectl('label', 'namespace', name, 'pod-security.kubernetes.io/enforce=restricted')
        self._openssl('-keyout', 'ca.key', '-out', 'ca.crt', '-subj', '/CN=CA', '-addext', 'keyUsage=keyCertSign')

    def kubectl(self, *words, given=None):
        return self.machine.kubectl('--namespace', self.name, *words, given=given)

    def get(self, *words):
        return json.loads(self.kubectl('get', *words, '-o', 'json'))

    def helm(self, *words, given=None):
        done = subprocess.run(['helm', '--namespace', self.name, *words], text=True, capture_output=True,
                              input=json.dumps(given))
        equal(done.returncode, 0, 'helm %s: %s' % (' '.join(words), done.stderr))

    def _openssl(self, *words):
        subprocess.run(['openssl', 'req', '-x509', *KEY, *words], cwd=self.directory, check=True, capture_output=True)

    def issue_certificate(self, name):
        """Puts a new one, with the names that values.yaml asks for, in the Secret `certificate`. Returns it as DER."""
        self._openssl('-CA', 'ca.crt', '-CAkey', 'ca.key', '-keyout', 'tls.key', '-out', 'tls.crt', '-subj', '/CN=weft',
                      '-addext', 'basicConstraints=CA:FALSE', '-addext',
                      'subjectAltName=DNS:{0}.{1}.svc,DNS:*.{0}-pods.{1}.svc'.format(name, self.name))
        files = {}
        for key in 'ca.crt', 'tls.crt', 'tls.key':
            with open(os.path.join(self.directory, key)) as f:
                files[key] = f.read()
        self.kubectl('apply', '-f', '-', given={'apiVersion': 'v1', 'kind': 'Secret', 'type': 'kubernetes.io/tls',
                                                'metadata': {'name': 'certificate'}, 'stringData': files})
        return ssl.PEM_cert_to_DER_cert(files['tls.crt'])

    def add_claim(self, name):
        """Before its pod exists, which the scheduler might otherwise overlook (Machine.add_volume)."""
        self.kubectl('create', '-f', '-', given={
            'apiVersion': 'v1', 'kind': 'PersistentVolumeClaim', 'metadata': {'name': name},
            'spec': {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '5Gi'}}}})
        self.machine.add_volume(self.name, name)

    def endpoints(self, service):
        """The names of the ready pods behind it."""
        slices = self.get('endpointslices', '--selector', 'kubernetes.io/service-name=' + service)['items']
        return {x['targetRef']['name'] for part in slices for x in part['endpoints'] if x['conditions']['ready']}

    def failed_hooks(self):
        """Except in pods that were killed, where no hook can run."""
        killed = {uid for release in self.releases for uid in release.killed}
        return [x['involvedObject']['name'] for x in self.get('events')['items']
                if x['reason'] == 'FailedPreStopHook' and x['involvedObject']['uid'] not in killed]

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        if kind:
            self.machine.keep_pod_logs()
            print(self.kubectl('get', 'pods,events', '--ignore-not-found')[-6000:], flush=True)
        for release in self.releases:
            self.helm('uninstall', release.name)


class Release:
    """Runs `helm install`. `name` contains "weft", and `numbers` are those of all pods that it will ever have.

    `pods` are the pods by number, as of the last wait. A container that ends without kill() fails that wait."""

    def __init__(self, space, name, numbers, chart=CHART, **values):
        self.space, self.name, self.numbers, self.values = space, name, list(numbers), values
        self.pods, self.killed = {}, set()
        for n in numbers:
            space.add_claim('data-%s-%d' % (name, n))
        space.helm('install', name, chart, '--values', '-', given=values)
        space.releases.append(self)
        self._secret_name = values.get('existingSecret', name)
        self.password = self.secret('password')

    # -- what an operator does

    def upgrade(self, **values):
        self.values.update(values)
        self.space.helm('upgrade', self.name, CHART, '--values', '-', given=self.values)

    @contextlib.contextmanager
    def rollout(self):
        """The block begins one. Waits until it has replaced all pods."""
        before = {pod['metadata']['uid'] for pod in self.pods.values()}
        yield
        self.wait_for_pods(len(before), before)

    def restart(self):
        with self.rollout():
            self.space.kubectl('rollout', 'restart', 'statefulset/' + self.name)

    def kill(self, n):
        """Its server gets no warning. Another pod, with another address, takes its place."""
        pod = self.pods[n]
        self.killed.add(pod['metadata']['uid'])
        self.space.machine.kill_container(pod['status']['containerStatuses'][0]['containerID'])
        self.space.kubectl('delete', 'pod', pod['metadata']['name'], '--grace-period=1', '--wait=false')
        self.wait_for_pods(len(self.pods), self.killed)

    def create_cluster(self, n):
        """Sends CLUSTER CREATE to a pod, as soon as that listens and has loaded its directory."""
        def is_created():
            pods = self.space.get('pods', '--field-selector', 'metadata.name=%s-%d' % (self.name, n))['items']
            if not pods or 'podIP' not in pods[0]['status']:
                return False
            self.pods[n] = pods[0]
            try:
                return self.call(n, 'CLUSTER', 'CREATE') == b'OK'
            except (OSError, resp.ConnectionClosed, resp.ReplyError):
                return False
        self.space.machine.wait(is_created, 'the cluster is created', 300)

    def secrets(self):
        data = self.space.get('secret', self._secret_name)['data']
        return {key: base64.b64decode(value).decode() for key, value in data.items()}

    def secret(self, key):
        return self.secrets()[key]

    def change_secret(self, changes):
        """None removes a key."""
        data = {key: value and base64.b64encode(value.encode()).decode() for key, value in changes.items()}
        self.space.kubectl('patch', 'secret', self._secret_name, '-p', json.dumps({'data': data}))
        self.password = self.secret('password')

    def wait_for_pods(self, count, replaced=()):
        """Until just the first `count` are there and ready, and none has a UID in `replaced`."""
        def is_ready(pod):
            uid, status = pod['metadata']['uid'], pod['status']
            true(uid in self.killed or not any(x['restartCount'] for x in status.get('containerStatuses', ())),
                 '%s has crashed: see %s' % (pod['metadata']['name'], LOGS))
            return uid not in replaced and 'deletionTimestamp' not in pod['metadata'] and any(
                (x['type'], x['status']) == ('Ready', 'True') for x in status.get('conditions', ()))

        def are_ready():
            self.space.machine.keep_pod_logs()
            pods = self.space.get('pods', '--selector', 'app.kubernetes.io/name=' + self.name)['items']
            self.pods = {int(pod['metadata']['name'].rpartition('-')[2]): pod for pod in pods}
            return all([is_ready(pod) for pod in pods]) and sorted(self.pods) == self.numbers[:count]
        self.space.machine.wait(are_ready, '%d pods of %s are ready' % (count, self.name), 300)

    # -- what a client sees

    def _connect(self, address):
        c = resp.Conn(6379, address)
        if 'tls' in self.values:
            c.sock = ssl.create_default_context(cafile=self.space.ca).wrap_socket(
                c.sock, server_hostname='%s.%s.svc' % (self.name, self.space.name))
        return c

    def _conn(self, n):
        return self._connect(self.pods[n]['status']['podIP'])

    def call(self, n, *words):
        with self._conn(n) as c:
            c('AUTH', self.password)
            return c(*words)

    def accepts(self, n, password):
        with self._conn(n) as c:
            return c.call('AUTH', password) == ('+', b'OK')

    def certificate_of(self, n):
        with self._conn(n) as c:
            return c.sock.getpeercert(binary_form=True)

    def setting(self, n, name):
        return self.call(n, 'CONFIG', 'GET', name)[1].decode()

    def info(self, n, section='cluster'):
        return dict(line.split(':', 1) for line in self.call(n, 'INFO', section).decode().splitlines() if ':' in line)

    def home(self):
        home, = {int(self.info(n)['cluster_home']) for n in self.pods}
        return home

    def behind_service(self):
        """The number of the pod to which the Service sends this machine."""
        with self._connect(self.space.get('service', self.name)['spec']['clusterIP']) as c:
            c('AUTH', self.password)
            address = c('CLIENT', 'INFO').decode().partition('laddr=')[2].partition(':')[0]
        n, = (n for n, pod in self.pods.items() if pod['status']['podIP'] == address)
        return n

    def wait_for_voters(self):
        """Until the pods, and nobody else, elect the home."""
        wanted = ','.join(map(str, sorted(self.pods)))
        self.space.machine.wait(lambda: all(self.info(n)['cluster_home_voters'] == wanted for n in self.pods),
                                'the voters are ' + wanted)
