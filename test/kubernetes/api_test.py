#!/usr/bin/python3
"""The chart and the overlays in a real control plane: etcd, kube-apiserver and kube-controller-manager on loopback,
with the Pod Security level `restricted` enforced. There is no kubelet, so no pod runs: this program says when one is
ready.

    test/kubernetes/api_test.py [name ...]

The programs are looked for in PATH. Otherwise tools/peers.sh installs them. Without them all tests are skipped.
"""
import atexit
import base64
import functools
import json
import os
import secrets
import shlex
import shutil
import subprocess
import sys
import tempfile
import time

TESTS = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path[:0] = [os.path.join(TESTS, name) for name in ('support', 'docs', '../tools')]
import gen_kubernetes  # noqa: E402
import manual  # noqa: E402
import server as servers  # noqa: E402
from harness import Skip, Suite, equal, true, wait_until  # noqa: E402
from manifests import CHART, DEPLOY, ROOT, container_of, kubectl, render, unpack_released_chart  # noqa: E402

PROGRAMS = 'etcd', 'kube-apiserver', 'kube-controller-manager'
CONTROLLERS = 'statefulset,serviceaccount,endpointslice,disruption'
QUICK_START = manual.block('docs/operate/kubernetes.md', 'helm install').text
KUSTOMIZE_START = manual.block('deploy/README.md', 'PASSWORD=').text
suite = Suite('a real control plane')


def find_programs():
    if not all(map(shutil.which, PROGRAMS)):
        done = subprocess.run([ROOT + '/tools/peers.sh', 'kubernetes'], capture_output=True, text=True)
        if done.returncode:
            raise Skip(done.stderr.strip())
        os.environ['PATH'] += os.pathsep + done.stdout.strip()


@functools.cache
def control_plane():
    """Its kubeconfig. It ends with this program."""
    def start(*words):
        with open(os.path.join(folder, words[0] + '.log'), 'w') as log:
            process = subprocess.Popen(words, cwd=folder, stdout=log, stderr=log)
        atexit.register(lambda: (process.kill(), process.wait()))

    def write(name, text):
        with open(os.path.join(folder, name), 'w') as f:
            f.write(text)
    find_programs()
    folder, token, port = tempfile.mkdtemp(prefix='weft-api-'), secrets.token_hex(16), servers.free_port()
    if not os.environ.get('WEFT_KEEP'):
        atexit.register(shutil.rmtree, folder)
    etcd, peers = ('http://127.0.0.1:%d' % servers.free_port() for _ in range(2))
    subprocess.run(['openssl', 'genrsa', '-out', folder + '/accounts.key', '2048'], check=True, capture_output=True)
    write('tokens.csv', token + ',admin,admin,system:masters\n')
    write('kubeconfig', json.dumps({
        'apiVersion': 'v1', 'kind': 'Config', 'current-context': 'test',
        'clusters': [{'name': 'test', 'cluster': {'server': 'https://127.0.0.1:%d' % port,
                                                  'certificate-authority': folder + '/apiserver.crt'}}],
        'users': [{'name': 'test', 'user': {'token': token}}],
        'contexts': [{'name': 'test', 'context': {'cluster': 'test', 'user': 'test'}}]}))
    start('etcd', '--unsafe-no-fsync', '--listen-client-urls', etcd, '--advertise-client-urls', etcd,
          '--listen-peer-urls', peers, '--initial-advertise-peer-urls', peers, '--initial-cluster', 'default=' + peers)
    start('kube-apiserver', '--etcd-servers', etcd, '--bind-address=127.0.0.1', '--advertise-address=127.0.0.1',
          '--secure-port=%d' % port, '--endpoint-reconciler-type=none', '--cert-dir=.', '--token-auth-file=tokens.csv',
          '--authorization-mode=RBAC', '--service-cluster-ip-range=198.51.100.0/24', '--service-account-issuer=test',
          '--service-account-key-file=accounts.key', '--service-account-signing-key-file=accounts.key')
    ask = [kubectl(), '--kubeconfig', folder + '/kubeconfig', '--cache-dir', folder + '/cache']
    wait_until(lambda: subprocess.run([*ask, 'get', '--raw=/readyz'], capture_output=True).returncode == 0, 90,
               'the API server is ready', pause_s=1)
    start('kube-controller-manager', '--kubeconfig=kubeconfig', '--secure-port=0', '--leader-elect=false',
          '--controllers=' + CONTROLLERS)
    print('    ' + servers.version('kube-apiserver'), flush=True)
    return ask


class Namespace:
    def __init__(self, name, is_created=True):
        self.name = name
        if not is_created:
            return
        self('create', 'namespace', name)
        self('label', 'namespace', name, *('pod-security.kubernetes.io/%s=restricted' % x for x in ('enforce', 'warn')))

    def attempt(self, *words, given=None):
        return subprocess.run([*control_plane(), '--namespace', self.name, *words], text=True, capture_output=True,
                              input=given and json.dumps(given))

    def __call__(self, *words, given=None):
        """Without so much as a warning."""
        done = self.attempt(*words, given=given)
        equal((done.returncode, done.stderr), (0, ''), ' '.join(words))
        return done.stdout

    def helm_command(self):
        try:
            return [gen_kubernetes.helm(), *control_plane()[1:3], '--namespace', self.name]
        except gen_kubernetes.NoHelm as error:
            raise Skip(str(error)) from error

    def helm(self, *words, refusal=''):
        done = subprocess.run([*self.helm_command(), *words], text=True, capture_output=True)
        true(bool(done.returncode) == bool(refusal) and refusal in done.stderr, '%r: %s' % (words, done.stderr))

    def all(self, kind):
        return {x['metadata']['name']: x for x in json.loads(self('get', kind, '-o', 'json'))['items']}

    def wait(self, condition, what):
        wait_until(condition, 30, what, pause_s=0.3)

    def wait_for_pods(self, count):
        self.wait(lambda: sorted(self.all('pods')) == ['weft-%d' % (n + 1) for n in range(count)], '%d pods' % count)

    def report(self, name, is_ready):
        """As its kubelet."""
        address = '192.0.2.' + name[len('weft-'):]
        self('patch', 'pod', name, '--subresource=status', '--type=merge', '-p', json.dumps({'status': {
            'phase': 'Running', 'podIP': address, 'podIPs': [{'ip': address}],
            'conditions': [{'type': 'Ready', 'status': str(is_ready)}]}}))

    def ready_in(self, service):
        return sorted(x.get('hostname', x['targetRef']['name']) for part in self.all('endpointslices').values()
                      if part['metadata']['labels']['kubernetes.io/service-name'] == service
                      for x in part['endpoints'] or () if x['conditions']['ready'])


def three_nodes(name):
    """Their pods are there; none has been ready yet."""
    space = Namespace(name)
    space('apply', '-k', DEPLOY + '/overlays/three-nodes')
    space.wait_for_pods(3)
    return space


def check_quick_start(space, commands, **programs):
    programs['kubectl'] = [*control_plane(), '--namespace', space.name]
    functions = ''.join('%s() { command %s "$@"; }\n' % (name, shlex.join(words)) for name, words in programs.items())
    shell = subprocess.Popen(['bash', '-ec', functions + commands + 'echo "$PASSWORD"'], cwd=ROOT,
                             stdout=subprocess.PIPE, text=True)
    space.wait_for_pods(3)
    equal(shell.poll(), None, 'it waits for the pods')
    for name in space.all('pods'):
        space.report(name, True)
    password = shell.communicate(timeout=servers.PATIENCE_S)[0].split()[-1]
    equal(shell.returncode, 0)
    secret = space.all('secrets')['weft']['data']
    equal((sorted(secret), base64.b64decode(secret['password']).decode()), (['cluster-secret', 'password'], password))


@suite.test
def the_quick_start_deploys_three_nodes(t):
    space = Namespace('quickstart')
    check_quick_start(space, QUICK_START, helm=space.helm_command())


@suite.test
def so_does_that_of_kustomize(t):
    check_quick_start(Namespace('kustomize'), KUSTOMIZE_START)


@suite.test
def the_generated_secret_outlasts_all_that_helm_does(t):
    def secret():
        return space.all('secrets')['weft']['data']
    space = Namespace('secret')
    space.helm('install', 'weft', CHART)
    space.helm('install', 'other', CHART)
    first = secret()
    equal(first.items() & space.all('secrets')['other-weft']['data'].items(), set(), 'what two releases share')
    space.helm('upgrade', 'weft', CHART, '--set', 'config.hz=20')
    equal(secret(), first)
    space('patch', 'secret', 'weft', '-p', '{"stringData": {"password": "rotated"}}')
    rotated = {**first, 'password': base64.b64encode(b'rotated').decode()}
    for words in (('upgrade', 'weft', CHART), ('rollback', 'weft', '1'), ('uninstall', 'weft'),
                  ('install', 'weft', CHART)):
        space.helm(*words)
        equal(secret(), rotated, words[0])


@suite.test
def the_secret_of_the_last_release_outlasts_an_upgrade_and_a_rendering(t):
    def secret():
        found = space.all('secrets')['weft']
        return found['metadata']['uid'], found['data']
    space = Namespace('released')
    with tempfile.TemporaryDirectory() as directory:
        space.helm('install', 'weft', unpack_released_chart(directory), '--set', 'mode=active-active')
    first = secret()
    for words in ('--reuse-values',), ('--reuse-values', '--set', 'service.sessionAffinity=None'):
        space.helm('upgrade', 'weft', CHART, *words)
        equal(secret(), first)
    equal(space.all('services')['weft']['spec']['sessionAffinity'], 'None')
    space.helm('uninstall', 'weft')
    rendered = subprocess.check_output([*space.helm_command(), 'template', 'weft', CHART])
    subprocess.run([*control_plane(), 'apply', '-f', '-'], input=rendered, check=True, stdout=subprocess.DEVNULL)
    equal(secret(), first)


@suite.test
def an_upgrade_keeps_the_cluster_name_or_its_absence(t):
    with tempfile.TemporaryDirectory() as older, tempfile.TemporaryDirectory() as last:
        for label, chart, name in (('unnamed', unpack_released_chart(older, '0.4.0'), None),
                                   ('named', unpack_released_chart(last), 'weft')):
            space = Namespace(label)
            space.helm('install', 'weft', chart)
            space.helm('upgrade', 'weft', CHART)
            equal(space.all('configmaps')['weft']['data'].get('WEFT_CLUSTER_NAME'), name)


@suite.test
def the_secret_is_generated_in_a_namespace_that_helm_creates(t):
    space = Namespace('created', is_created=False)
    space.helm('install', 'weft', CHART, '--create-namespace')
    equal(sorted(space.all('secrets')['weft']['data']), ['cluster-secret', 'password'])


@suite.test
def the_chart_refuses_an_incomplete_secret_and_the_loss_of_a_majority(t):
    space = Namespace('refusals')
    space('create', 'secret', 'generic', 'mine', '--from-literal=password=something')
    space.helm('install', 'weft', CHART, '--set', 'existingSecret=mine', refusal='lacks the key cluster-secret')
    space.helm('install', 'weft', CHART, '--set', 'replicas=6')
    space.helm('upgrade', 'weft', CHART, '--set', 'replicas=3', refusal='scale to 4 first')
    space.helm('upgrade', 'weft', CHART, '--set', 'replicas=3,mode=active-active,config.cluster-home-keys=@bullmq',
               refusal='scale to 4 first')
    for count in 4, 3, 0:
        space.helm('upgrade', 'weft', CHART, '--set', 'replicas=%d' % count)
        space.wait_for_pods(count)


@suite.test
def one_node_is_admitted_and_may_become_three(t):
    space = Namespace('one')
    space('apply', '-k', DEPLOY + '/overlays/one-node')
    space.wait_for_pods(1)
    space('scale', 'statefulset/weft', '--replicas=0')
    space.wait_for_pods(0)
    equal(list(space.all('persistentvolumeclaims')), ['data-weft-1'])
    space('apply', '-k', DEPLOY + '/overlays/three-nodes')
    space.wait_for_pods(3)
    equal(space.all('services')['weft']['spec']['selector'], {'app.kubernetes.io/name': 'weft'})


@suite.test
def a_pod_that_could_gain_privileges_is_not(t):
    space, objects = Namespace('planted'), render('one-node')
    del container_of(objects)['securityContext']['allowPrivilegeEscalation']
    done = space.attempt('apply', '-f', '-', given={'apiVersion': 'v1', 'kind': 'List', 'items': objects})
    true('would violate PodSecurity' in done.stderr, done.stderr)
    space.wait(lambda: any('violates PodSecurity' in x['message'] for x in space.all('events').values()), 'refused')
    equal(space.all('pods'), {})


@suite.test
def pods_have_numbers_and_names_before_they_are_ready(t):
    space = three_nodes('names')
    space('create', '-f', '-', given={'apiVersion': 'v1', 'kind': 'Node', 'metadata': {'name': 'machine'}})
    for name, pod in space.all('pods').items():
        space('create', '-f', '-', given={'apiVersion': 'v1', 'kind': 'Binding', 'metadata': {'name': name},
                                          'target': {'kind': 'Node', 'name': 'machine'}})
        equal(('weft-' + pod['metadata']['labels']['apps.kubernetes.io/pod-index'], pod['spec']['hostname'],
               pod['spec']['subdomain']), (name, name, 'weft-pods'))
        space.report(name, name == 'weft-2')
    space.wait(lambda: space.ready_in('weft-pods') == ['weft-1', 'weft-2', 'weft-3'], 'all have names')
    space.wait(lambda: space.ready_in('weft') == ['weft-2'], 'clients get the one that is ready')
    for count in (5, 3):
        space('scale', 'statefulset/weft', '--replicas=%d' % count)
        space.wait_for_pods(count)
    equal(len(space.all('persistentvolumeclaims')), 5)


@suite.test
def restarts_and_evictions_take_one_pod_at_a_time(t):
    def identities():
        return {name: pod['metadata']['uid'] for name, pod in space.all('pods').items()}

    def evict(name):
        return space.attempt('create', '--raw', '/api/v1/namespaces/rolling/pods/%s/eviction' % name, '-f', '-',
                             given={'apiVersion': 'policy/v1', 'kind': 'Eviction', 'metadata': {'name': name}})
    space = three_nodes('rolling')
    before = identities()
    for name in before:
        space.report(name, True)
    space('rollout', 'restart', 'statefulset/weft')
    for name in sorted(before, reverse=True):
        space.wait(lambda: identities().get(name) not in (None, before[name]), name + ' is replaced')
        space.report(name, False)
        time.sleep(1)
        now = identities()
        equal([x for x in before if now.get(x) != before[x]], [name])
        before = now
        space.report(name, True)
    space.wait(lambda: space.all('poddisruptionbudgets')['weft']['status']['disruptionsAllowed'] == 1, 'one may go')
    equal(evict('weft-1').returncode, 0)
    true('disruption budget' in evict('weft-2').stderr, 'a second one may not')


if __name__ == '__main__':
    suite.main()
