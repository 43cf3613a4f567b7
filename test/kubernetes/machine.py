"""A real Kubernetes cluster of one machine: control plane, kubelet, containerd, kube-proxy and CoreDNS.

It runs only inside sandbox.py, which also ends it. Each program's output goes to LOGS."""
import glob
import json
import os
import secrets
import shutil
import socket
import subprocess

import images
import sandbox
from harness import equal, true, wait_until
from manifests import ROOT
from sandbox import STATE

NAME = 'machine'
ADDRESS = '10.0.0.1'
PODS, SERVICES, API_SERVICE = '10.1.0.0/24', '10.2.0.0/24', '10.2.0.1'
PAUSE = 'localhost/pause:1'
KUBECONFIG = STATE + '/kubeconfig'
CONTAINERD = '/run/containerd/containerd.sock'
LOGS = os.path.join(ROOT, 'build', 'kubernetes-test', 'logs')
CONTROLLERS = ('statefulset,serviceaccount,endpointslice,disruption,garbagecollector,root-ca-cert-publisher,'
               'persistentvolume-binder,pvc-protection,nodelifecycle')

# Without CAP_SYS_RESOURCE no process may lower its OOM score, hence restrict_oom_score_adj and the scores of 0 below.
CONTAINERD_CONFIG = '''version = 2
root = "{state}/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{pause}"
restrict_oom_score_adj = true
disable_apparmor = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "{runtime}/usr/lib/cni"
conf_dir = "{state}/cni"
'''
# As kubeadm's, but without an upstream server.
COREFILE = '''.:53 {{
    bind {address}
    kubernetes cluster.local {{
        kubeconfig {kubeconfig} test
        ttl 30
    }}
    cache 30
}}
'''


def fetch_programs():
    """Needs the network. Returns the variables that tell Machine where they are."""
    peers = os.path.join(ROOT, 'tools', 'peers.sh')
    return {'WEFT_KUBERNETES_BIN': sandbox.need('no Kubernetes', peers, 'kubernetes'),
            'WEFT_HELM': sandbox.need('no Helm', peers, 'helm'),
            'WEFT_CONTAINERD_ROOT': sandbox.need('no container runtime', peers, 'containerd')}


def put(name, contents):
    path = os.path.join(STATE, name)
    os.makedirs(os.path.dirname(path), exist_ok=True)
    sandbox.write(path, contents if isinstance(contents, str) else json.dumps(contents))
    return path


class Machine:
    def __init__(self):
        assert sandbox.is_inside()
        self.runtime, self.processes = os.environ['WEFT_CONTAINERD_ROOT'], {}
        os.environ['PATH'] = os.pathsep.join([os.environ['WEFT_KUBERNETES_BIN'], self.runtime + '/usr/bin',
                                              self.runtime + '/usr/sbin', os.environ['PATH'], '/usr/sbin', '/sbin'])
        os.environ['KUBECONFIG'] = KUBECONFIG
        os.makedirs(STATE + '/bin')
        os.symlink(self.runtime + '/../../bin/nft', STATE + '/bin/nft')
        os.symlink(os.environ['WEFT_HELM'], STATE + '/bin/helm')
        os.environ['PATH'] = STATE + '/bin' + os.pathsep + os.environ['PATH']
        shutil.rmtree(LOGS, ignore_errors=True)
        os.makedirs(LOGS)
        self._make_network()
        self._make_credentials()
        self._start_runtime()
        self._start_control_plane()
        self._start_node()

    def kubectl(self, *words, given=None):
        """Its output. A warning is a failure."""
        done = subprocess.run(['kubectl', *words], text=True, capture_output=True, input=given and json.dumps(given))
        equal((done.returncode, done.stderr), (0, ''), 'kubectl ' + ' '.join(words))
        return done.stdout

    def wait(self, condition, what, seconds=120):
        def holds():
            for name, process in self.processes.items():
                true(process.poll() is None, '%s has ended: see %s/%s.log' % (name, LOGS, name))
            return condition()
        wait_until(holds, seconds, what, pause_s=1)

    def load_image(self, archive):
        subprocess.run(['ctr', '--address', CONTAINERD, '--namespace', 'k8s.io', 'images', 'import', '-'],
                       input=archive, stdout=subprocess.DEVNULL, check=True)

    def kill_container(self, container_id):
        """With SIGKILL. Even a forced deletion of the pod would send SIGTERM first."""
        subprocess.run(['ctr', '--address', CONTAINERD, '--namespace', 'k8s.io', 'tasks', 'kill', '--signal', 'KILL',
                        container_id.removeprefix('containerd://')], check=True)

    def add_volume(self, namespace, claim):
        """Waits until the claim is bound: the scheduler can miss that event, and then retries after five minutes."""
        name = '%s-%s' % (namespace, claim)
        os.makedirs(os.path.join(STATE, 'volumes', name))
        self.kubectl('create', '-f', '-', given={
            'apiVersion': 'v1', 'kind': 'PersistentVolume', 'metadata': {'name': name}, 'spec': {
                'capacity': {'storage': '5Gi'}, 'accessModes': ['ReadWriteOnce'],
                'claimRef': {'namespace': namespace, 'name': claim},
                'local': {'path': os.path.join(STATE, 'volumes', name)},
                'nodeAffinity': {'required': {'nodeSelectorTerms': [{'matchExpressions': [
                    {'key': 'kubernetes.io/hostname', 'operator': 'In', 'values': [NAME]}]}]}}}})
        self.wait(lambda: self.kubectl('get', '--namespace', namespace, 'pvc', claim, '-o',
                                       'jsonpath={.status.phase}') == 'Bound', claim + ' is bound')

    def keep_pod_logs(self):
        """The kubelet deletes a pod's log with the pod, so this follows each that has appeared since the last call."""
        for path in glob.glob('/var/log/pods/*/*/*.log'):
            copy = os.path.join(LOGS, '-'.join(path.split('/')[4:]))
            if not os.path.exists(copy):
                with open(copy, 'w') as log:
                    subprocess.Popen(['tail', '-n', '+1', '-f', path], stdout=log, stderr=log)

    def _start(self, *words):
        with open(os.path.join(LOGS, words[0] + '.log'), 'w') as log:
            self.processes[words[0]] = subprocess.Popen(words, cwd=STATE, stdout=log, stderr=log)

    def _make_network(self):
        """The default route ends at a bridge without ports. It only lets packets to Services reach their NAT rules."""
        socket.sethostname(NAME)
        subprocess.run(['sh', '-ec', '''ip link set lo up
                                        ip link add nowhere type bridge
                                        ip address add %s/24 dev nowhere
                                        ip link set nowhere up
                                        ip route add default dev nowhere''' % ADDRESS], check=True)
        sandbox.need('the kernel has no nftables', 'nft', 'list', 'ruleset')
        put('cni/pods.conflist', {'cniVersion': '1.0.0', 'name': 'pods', 'plugins': [{
            'type': 'bridge', 'bridge': 'pods', 'isDefaultGateway': True, 'hairpinMode': True,
            'ipam': {'type': 'host-local', 'subnet': PODS}}]})

    def _make_credentials(self):
        names = 'subjectAltName=IP:%s,IP:%s' % (ADDRESS, API_SERVICE)
        subprocess.run(['openssl', 'req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-keyout', 'api.key', '-out',
                        'api.crt', '-subj', '/CN=api', '-addext', names], cwd=STATE, check=True, capture_output=True)
        token = secrets.token_hex(16)
        put('tokens.csv', token + ',admin,admin,system:masters\n')
        put('kubeconfig', {
            'apiVersion': 'v1', 'kind': 'Config', 'current-context': 'test',
            'clusters': [{'name': 'test', 'cluster': {'server': 'https://%s:6443' % ADDRESS,
                                                      'certificate-authority': STATE + '/api.crt'}}],
            'users': [{'name': 'test', 'user': {'token': token}}],
            'contexts': [{'name': 'test', 'context': {'cluster': 'test', 'user': 'test'}}]})

    def _start_runtime(self):
        self._start('containerd', '--config', put('containerd.toml', CONTAINERD_CONFIG.format(
            state=STATE, pause=PAUSE, runtime=self.runtime)))
        self.wait(lambda: os.path.exists(CONTAINERD), 'containerd listens')
        self.load_image(images.pause(PAUSE, shutil.which('busybox', path='{0}/bin:{0}/usr/bin'.format(self.runtime))))

    def _start_control_plane(self):
        etcd = 'http://127.0.0.1:2379'
        self._start('etcd', '--unsafe-no-fsync', '--listen-client-urls', etcd, '--advertise-client-urls', etcd)
        self._start('kube-apiserver', '--etcd-servers', etcd, '--advertise-address', ADDRESS,
                    '--tls-cert-file=api.crt', '--tls-private-key-file=api.key', '--token-auth-file=tokens.csv',
                    '--authorization-mode=RBAC', '--service-cluster-ip-range', SERVICES,
                    '--service-account-issuer=test', '--service-account-key-file=api.key',
                    '--service-account-signing-key-file=api.key', '--kubelet-preferred-address-types=InternalIP',
                    '--feature-gates=PodTopologyLabelsAdmission=true')  # the default from 1.35 on
        self.wait(lambda: not subprocess.run(['kubectl', 'get', '--raw=/readyz'], capture_output=True).returncode,
                  'the API server is ready')
        shared = '--kubeconfig=' + KUBECONFIG, '--secure-port=0', '--leader-elect=false'
        self._start('kube-controller-manager', *shared, '--controllers=' + CONTROLLERS, '--root-ca-file=api.crt',
                    '--pvclaimbinder-sync-period=1s')
        self._start('kube-scheduler', *shared)

    def _start_node(self):
        def is_ready():
            nodes = json.loads(self.kubectl('get', 'nodes', '-o', 'json'))['items']
            return nodes and not nodes[0]['spec'].get('taints')
        self._start('kubelet', '--kubeconfig', KUBECONFIG, '--node-ip', ADDRESS, '--root-dir', STATE + '/kubelet',
                    '--cert-dir', STATE + '/kubelet/pki', '--config', put('kubelet.json', {
                        'apiVersion': 'kubelet.config.k8s.io/v1beta1', 'kind': 'KubeletConfiguration',
                        'containerRuntimeEndpoint': 'unix://' + CONTAINERD, 'cgroupDriver': 'cgroupfs',
                        'authentication': {'anonymous': {'enabled': True}, 'webhook': {'enabled': False}},
                        'authorization': {'mode': 'AlwaysAllow'}, 'failSwapOn': False, 'oomScoreAdj': 0,
                        'clusterDNS': [ADDRESS], 'clusterDomain': 'cluster.local', 'resolvConf': '',
                        'makeIPTablesUtilChains': False, 'volumePluginDir': STATE + '/kubelet/volume-plugins',
                        'evictionHard': {'memory.available': '0%'}, 'imageGCHighThresholdPercent': 100}))
        self._start('kube-proxy', '--config', put('kube-proxy.json', {
            'apiVersion': 'kubeproxy.config.k8s.io/v1alpha1', 'kind': 'KubeProxyConfiguration', 'mode': 'nftables',
            'clientConnection': {'kubeconfig': KUBECONFIG}, 'clusterCIDR': PODS, 'oomScoreAdj': 0,
            'conntrack': {'maxPerCore': 0, 'tcpEstablishedTimeout': '0s', 'tcpCloseWaitTimeout': '0s'}}))
        self._start('coredns', '-conf', put('Corefile', COREFILE.format(address=ADDRESS, kubeconfig=KUBECONFIG)))
        self.wait(is_ready, 'the node is ready')
