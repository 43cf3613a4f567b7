"""An overlay of deploy/kubernetes that runs in machine.py, and clients that write to it."""
import contextlib
import itertools
import json

import ledger
import resp
from cluster import Cluster
from harness import equal
from machine import NAME
from manifests import pod_of, render

PASSWORD = 'the password'
ZONE = 'topology.kubernetes.io/zone'
SERVICE = 0     # among the pods' numbers
PAUSE_S = 0.1   # on average, between a client's pipelines


class Endpoint:
    def __init__(self):
        self.address = None

    def conn(self):
        address = self.address
        if not address:
            raise ConnectionRefusedError('the pod has no address')
        with contextlib.ExitStack() as stack:
            c = stack.enter_context(resp.Conn(6379, address))
            c('AUTH', PASSWORD)
            stack.pop_all()
            return c


class Installation(Cluster):
    """In a namespace of its own, with the Pod Security level `restricted`. `nodes` are the pods that should exist.

    There is one machine, so each pod waits behind a scheduling gate until the machine has the label of its zone."""

    def __init__(self, machine, overlay, zones):
        self.machine, self.namespace, self.zones = machine, overlay, zones
        self.endpoints = {n: Endpoint() for n in (SERVICE, *zones)}
        self.nodes, self.pods, self.volumes = {}, {}, set()
        self.kubectl('create', 'namespace', overlay)
        self.kubectl('label', 'namespace', overlay, 'pod-security.kubernetes.io/enforce=restricted')
        self.kubectl('create', 'secret', 'generic', 'weft', '--from-literal=password=' + PASSWORD,
                     '--from-literal=cluster-secret=the secret of ' + overlay)
        self._apply(overlay)
        self.endpoints[SERVICE].address = self.get('service/weft')['spec']['clusterIP']

    def kubectl(self, *words, given=None):
        return self.machine.kubectl('--namespace', self.namespace, *words, given=given)

    def get(self, what):
        return json.loads(self.kubectl('get', what, '-o', 'json'))

    def _apply(self, overlay):
        objects = render(overlay)
        pod_of(objects)['spec']['schedulingGates'] = [{'name': 'example.com/zone'}]
        self.kubectl('apply', '-f', '-', given={'apiVersion': 'v1', 'kind': 'List', 'items': objects})

    def _admit(self, n):
        if n not in self.volumes:
            self.machine.add_volume(self.namespace, 'data-weft-%d' % n)
            self.volumes.add(n)
        self.kubectl('label', '--overwrite', 'node', NAME, '%s=%s' % (ZONE, self.zones[n]))
        self.kubectl('patch', 'pod/weft-%d' % n, '-p', '{"spec": {"schedulingGates": null}}')
        self.machine.wait(lambda: 'nodeName' in self.get('pod/weft-%d' % n)['spec'], 'weft-%d is scheduled' % n)

    def _look(self):
        self.machine.keep_pod_logs()
        self.pods = {int(pod['metadata']['name'].split('-')[1]): pod for pod in self.get('pods')['items']}
        for n in self.zones:
            self.endpoints[n].address = self.pods.get(n, {}).get('status', {}).get('podIP')
        for n, pod in self.pods.items():
            equal([x['restartCount'] for x in pod['status'].get('containerStatuses', ()) if x['restartCount']], [],
                  'crashes of weft-%d' % n)
            if pod['spec'].get('schedulingGates'):
                self._admit(n)

    def wait_for_pods(self, count, replaced=()):
        """Until just these are there and ready, and none has a UID in `replaced`."""
        def is_ready(pod):
            return pod['metadata']['uid'] not in replaced and 'deletionTimestamp' not in pod['metadata'] and any(
                (x['type'], x['status']) == ('Ready', 'True') for x in pod['status'].get('conditions', ()))

        def are_ready():
            self._look()
            return sorted(self.pods) == list(self.nodes) and all(map(is_ready, self.pods.values()))
        self.nodes = {n: self.endpoints[n] for n in range(1, count + 1)}
        self.machine.wait(are_ready, '%d pods are ready' % count, 300)

    def scale(self, count):
        self.kubectl('scale', 'statefulset/weft', '--replicas=%d' % count)
        self.wait_for_pods(count)

    def _wait_for_rollout(self):
        self.wait_for_pods(len(self.nodes), {pod['metadata']['uid'] for pod in self.pods.values()})

    def restart(self):
        self.kubectl('rollout', 'restart', 'statefulset/weft')
        self._wait_for_rollout()

    def change_to(self, overlay):
        self._apply(overlay)
        self._wait_for_rollout()

    def failed_hooks(self):
        return [x['message'] for x in self.get('events')['items'] if x['reason'] == 'FailedPreStopHook']

    def __exit__(self, kind, *_):
        if kind:
            self.machine.keep_pod_logs()
            print(self.kubectl('get', 'pods,events', '--ignore-not-found')[-6000:], flush=True)
            for n in self.nodes:
                with contextlib.suppress(OSError, resp.ConnectionClosed):
                    print('    weft-%d: %s' % (n, ' '.join(map(':'.join, self.info(n).items()))), flush=True)
        self.kubectl('delete', 'statefulset/weft', '--wait=false')


class Ledger(ledger.Ledger):
    """Also writes keys that nothing removes or overwrites, so that a loss in any partition stays visible."""

    def __init__(self):
        super().__init__()
        self.receipts, self._receipt_numbers = set(), itertools.count()

    def writes(self, rng):
        key = 'receipt:%d' % next(self._receipt_numbers)
        return [*super().writes(rng), ('SET %s 1' % key, lambda reply: reply and self.receipts.add(key.encode()))]

    def problems(self, contents):
        lost = sorted(self.receipts - contents.keys())
        return super().problems(contents) + ['lost: %d keys, such as %s' % (len(lost), lost[:5])] * bool(lost)


class Clients(ledger.Clients):
    """A plain client for each pod, and one for the Service."""

    def __init__(self, installation):
        self.installation, self.nodes = installation, installation.endpoints
        self._ending, self._errors = (), []
        super().__init__(self, Ledger(), seed=1, pause_s=PAUSE_S)

    def _connect(self, node):
        c = super()._connect(node)
        self._ends[node] += node in self._ending
        return c

    def _send(self, c, rng):
        with self._ledger_lock:
            writes = self.ledger.writes(rng)
        replies = []
        try:
            c.send([command.split() for command, _ in writes])
            for _ in writes:
                replies.append(c.read())
        finally:
            with self._ledger_lock:
                for (command, note), reply in itertools.zip_longest(writes, replies):
                    self._note(command, note, reply)

    def _note(self, command, note, reply):
        if reply and reply[0] != '-':
            self.ledger.acknowledged += 1
            note(resp.plain(reply))
            return
        error = reply and reply[1].decode()
        self._errors += [error] if error else []
        # After TRYAGAIN the write must not show. But the ledger leaves a register alone until it has a note.
        if not error or not error.startswith('TRYAGAIN') or command.startswith('SET register'):
            note(None)

    @contextlib.contextmanager
    def during(self, what, ending=(), errors=(), pause_s=PAUSE_S):
        """Clients write during the block. Only those of `ending` may lose their connection, and error replies must
        begin with one of `errors`. Then the data is checked through each pod."""
        before, self._ending, self.pause_s = self.ledger.acknowledged, ending, pause_s
        for node in ending:
            self._ends[node] += 1
        yield
        self._ending, self.pause_s = (), PAUSE_S
        self.wait([SERVICE, *self.installation.nodes], 20)
        with self.paused():
            self.ledger.settle(self.installation.wait_equal())
            got, self._errors = self._errors, []
        equal([error for error in got if not error.startswith(errors)], [], 'errors of clients')
        print('    %s: %d writes acknowledged, none lost; %d errors' % (
            what, self.ledger.acknowledged - before, len(got)), flush=True)
