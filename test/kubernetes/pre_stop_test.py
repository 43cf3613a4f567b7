#!/usr/bin/python3
"""`weft-server --pre-stop` with real nodes and a mock of the Kubernetes API server. real_test.py has a real one."""
import contextlib
import os
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'support'))
import server as servers  # noqa: E402
from cluster import Cluster, Writers, number  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from mock_api import Api, statefulset  # noqa: E402
from placement import KEYS, fill, local_keys, set_factor  # noqa: E402

PASSWORD = 'a "quoted" pass word'
suite = Suite('the preStop hook')


class Pod:
    """Node 3 of a cluster, with what Kubernetes gives its container."""

    def __init__(self, t, cluster, api):
        self.cluster, self.account, self.api, self.binary = cluster, api.account, api, t.options.server
        self.variables = {**api.variables, 'WEFT_CLUSTER_NODE_ID': '3', 'WEFT_UNIXSOCKET': api.account + '/socket'}

    def begin(self, response, first=1, pause_s=0, **variables):
        self.api.response = response
        return subprocess.Popen([self.binary, '--pre-stop', 'cache', str(first), str(pause_s), self.account],
                                text=True, stdout=subprocess.PIPE, env={**self.variables, **variables})

    def expect(self, hook, status, *phrases):
        try:
            output = hook.communicate(timeout=servers.PATIENCE_S)[0]
        finally:
            hook.kill()
        equal(hook.returncode, status, output)
        for phrase in phrases:
            true(phrase in output, '%r in %r' % (phrase, output))

    def is_draining(self):
        return self.cluster.info(3)['cluster_draining'] == '1'


@contextlib.contextmanager
def pod_of_three(t, *args, factor=2):
    with contextlib.closing(Api()) as api, Cluster(t, 3, ['--cluster-start-wait-ms', 500, *args], first=2) as cluster:
        cluster.add(3, '--unixsocket', api.account + '/socket')
        fill(cluster, 1)
        cluster.wait_equal()
        if factor:
            set_factor(cluster, 1, factor)
            cluster.settle(copies=factor)
        yield Pod(t, cluster, api)


@suite.test
def only_a_pod_that_is_removed_drains(t):
    with pod_of_three(t) as pod:
        for response in statefulset(3), statefulset(5), statefulset(0), (404, '{}'):
            pod.expect(pod.begin(response), 0, 'Node 3 is not drained')
            true(not pod.is_draining(), response)
        equal(set(pod.api.requests), {('/apis/apps/v1/namespaces/shop/statefulsets/cache/scale', 'Bearer the-token')})
        began = time.monotonic()
        pod.expect(pod.begin(statefulset(2), first=2, pause_s=1), 0, 'Node 3 is not drained')
        true(time.monotonic() - began >= 1, 'it pauses')
        pod.api.put('password', PASSWORD + '\n')
        with pod.cluster.nodes[3].conn() as c:
            c('CONFIG', 'SET', 'requirepass', PASSWORD)
            pod.expect(pod.begin(statefulset(2), WEFT_REQUIREPASS='old'), 1, 'WRONGPASS', 'Node 3 is not drained')
            pod.expect(pod.begin(statefulset(2), WEFT_REQUIREPASS_FILE=pod.account + '/password'), 0, '3 is drained')
            c('CONFIG', 'SET', 'requirepass', '')
        equal([local_keys(pod.cluster, node) for node in (1, 2, 3)], [KEYS, KEYS, 0])


@suite.test
def a_causal_pod_keeps_its_partitions_and_leaves(t):
    with pod_of_three(t, '--consistency', 'causal', '--cluster-home-keys', 'lock:*', factor=None) as pod:
        cluster = pod.cluster
        true(cluster.settle(up_to='home'), 'the running nodes are the voters')
        for option in 'KEEP', 'CANCEL':
            cluster.call(3, 'CLUSTER', 'DRAIN', option)
        cluster.nodes[3].process.terminate()
        equal((cluster.nodes[3].process.wait(servers.PATIENCE_S), number(cluster, 1, 'peers')), (0, 2))
        cluster.nodes[3].kill()
        cluster.nodes[3].start()
        cluster.settle()
        with Writers(cluster) as writers:
            pod.expect(pod.begin(statefulset(2), WEFT_CONSISTENCY='causal'), 0, 'Node 3 is drained')
            writers.wait(20)
        equal(number(cluster, 3, 'partitions_held'), 256)
        data = cluster.wait_equal()
        cluster.nodes.pop(3).stop()
        true(cluster.settle(up_to='home'), 'the running nodes are the voters')
        equal([number(cluster, node, 'peers') for node in cluster.nodes], [1, 1])
        true(cluster.wait_equal() == data, 'the data is the same')
        true(all(b'Causal order needs' not in s.log() for s in cluster.nodes.values()), 'causal order is kept')


@suite.test
def a_drain_that_cannot_finish_ends_when_all_pods_stop(t):
    with pod_of_three(t) as pod:
        pod.cluster.network.isolate(1)
        hook = pod.begin(statefulset(2))
        wait_until(pod.is_draining, 0, 'it drains')
        pod.api.response = statefulset(0)
        pod.expect(hook, 0, 'Node 3 is not drained', 'It could not leave: node 1 ')
        true(not pod.is_draining(), 'the drain is cancelled')
        pod.cluster.network.heal()


@suite.test
def a_failure_names_its_cause(t):
    with pod_of_three(t) as pod:
        removed = statefulset(2)
        pod.expect(pod.begin((403, '{}')), 1, 'status 403', 'statefulsets/scale')
        pod.expect(pod.begin(removed, KUBERNETES_SERVICE_PORT=''), 1, 'KUBERNETES_SERVICE_PORT')
        pod.expect(pod.begin(removed, WEFT_UNIXSOCKET=''), 1, 'WEFT_UNIXSOCKET')
        pod.expect(pod.begin(removed, WEFT_UNIXSOCKET=pod.account + '/none'), 1, '/none failed: No such file')
        pod.expect(pod.begin(removed, pause_s='soon'), 1, 'Usage:')
        os.remove(pod.account + '/token')
        pod.expect(pod.begin(removed), 1, '/token: No such file', 'automountServiceAccountToken')
        true(not pod.is_draining(), 'none of these drains')
        pod.api.put('token', 'the-token')
        pod.expect(pod.begin((503, '')), 1, 'status 503', 'Node 3 is drained')
        equal(local_keys(pod.cluster, 3), 0)
        pod.expect(pod.begin((200, '<html>')), 1, 'not the scale of a StatefulSet')


if __name__ == '__main__':
    suite.main()
