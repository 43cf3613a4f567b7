#!/usr/bin/python3
"""deploy/kubernetes against the schemas of Kubernetes and the Prometheus Operator (schemas.js), and what no schema
says: that its parts fit together.

    test/kubernetes/manifests_test.py [--server PATH] [name ...]
"""
import copy
import os
import re
import subprocess
import sys

import yaml

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'support'))
import server as servers  # noqa: E402
from harness import Suite, equal, true  # noqa: E402
from manifests import (HERE, OVERLAYS, ROOT, container_of, find, objections, pod_of, port_of, render,  # noqa: E402
                       render_own, selects, size_of)

suite = Suite("Kubernetes' manifests")
PLAIN = {overlay: render(overlay) for overlay in OVERLAYS}
MONITORED = {overlay: render(overlay, 'prometheus-operator') for overlay in OVERLAYS}


def read(path):
    with open(os.path.join(ROOT, path), encoding='utf-8') as f:
        return f.read()


@suite.test
def all_objects_fit_their_schemas(t):
    equal(objections(sum((*PLAIN.values(), *MONITORED.values()), [])), [])


@suite.test
def planted_mistakes_do_not(t):
    mistakes = {
        'containerPort must be integer': ('StatefulSet', lambda x: container_of(x)['ports'][0].update(
            containerPort='6379')),
        'readOnlyRootFileSystem is unknown': ('StatefulSet', lambda x: container_of(x)['securityContext'].update(
            readOnlyRootFileSystem=True)),
        'required property port': ('StatefulSet', lambda x: container_of(x)['livenessProbe']['httpGet'].pop('port')),
        'sessionAffinity must be equal to one of': ('Service', lambda x: find(x, 'Service')['spec'].update(
            sessionAffinity='ClientIp')),
        'WEFT_APPENDONLY must be string': ('ConfigMap', lambda x: find(x, 'ConfigMap')['data'].update(
            WEFT_APPENDONLY=True)),
        'policy/v2': ('PodDisruptionBudget', lambda x: find(x, 'PodDisruptionBudget').update(apiVersion='policy/v2')),
        'interval must match pattern': ('PodMonitor', lambda x: find(x, 'PodMonitor')['spec'][
            'podMetricsEndpoints'][0].update(interval='soon')),
    }
    wrong = []
    for kind, plant in mistakes.values():
        objects = copy.deepcopy(MONITORED['three-nodes'])
        plant(objects)
        wrong.append(find(objects, kind))
    said = objections(wrong)
    equal(len(said), len(mistakes), repr(said))
    for expected, sentence in zip(mistakes, said):
        true(expected in sentence, '%r in %r' % (expected, sentence))


@suite.test
def selectors_and_ports_lead_to_the_pods(t):
    for overlay in OVERLAYS:
        objects = MONITORED[overlay]
        pod, container = pod_of(objects), container_of(objects)
        selectors = [x['spec']['selector'] for x in objects if 'selector' in x.get('spec', ())]
        selectors += [x['labelSelector'] for x in pod['spec'].get('topologySpreadConstraints', ())]
        true(len(selectors) >= 5, 'there are some')
        labels = {**pod['metadata']['labels'], 'apps.kubernetes.io/pod-index': '1'}
        for selector in selectors:
            true(selects(selector.get('matchLabels', selector), labels), repr(selector))
        for port in (port for x in objects if x['kind'] == 'Service' for port in x['spec']['ports']):
            equal(port_of(container, port['targetPort']), port['port'])
        scraped, = find(objects, 'PodMonitor')['spec']['podMetricsEndpoints']
        annotations = pod_of(PLAIN[overlay])['metadata']['annotations']
        equal({str(port_of(container, scraped['port'])), annotations['prometheus.io/port']},
              {find(objects, 'ConfigMap')['data']['WEFT_HTTP_PORT']})
        equal(['prometheus.io/scrape' in x for x in (annotations, pod['metadata']['annotations'])], [True, False])


@suite.test
def pods_are_confined_and_no_secret_is_a_default(t):
    for overlay, objects in PLAIN.items():
        pod, container = pod_of(objects)['spec'], container_of(objects)
        rules = [(x['kind'], x['rules']) for x in objects if 'rules' in x]
        reads_scale = {'apiGroups': ['apps'], 'resources': ['statefulsets/scale'], 'verbs': ['get']}
        equal(rules, [('Role', [reads_scale])] if overlay != 'one-node' else [])
        equal(container['securityContext'], {'allowPrivilegeEscalation': False, 'readOnlyRootFilesystem': True,
                                             'capabilities': {'drop': ['ALL']}})
        equal((pod['securityContext']['runAsNonRoot'], pod['securityContext']['seccompProfile']['type'],
               pod['automountServiceAccountToken']), (True, 'RuntimeDefault', bool(rules)))
        previous = {'name': 'WEFT_CLUSTER_SECRET_PREVIOUS', 'valueFrom': {'secretKeyRef': {
            'name': 'weft', 'key': 'cluster-secret-previous', 'optional': True}}}
        names = [*find(objects, 'ConfigMap')['data'], *(x['name'] for x in container['env'] if x != previous)]
        equal([x for x in names if re.search('PASS|SECRET', x) and not x.endswith('_FILE')], [])
        equal([x for x in objects if x['kind'] == 'Secret'], [])


@suite.test
def what_an_installation_cannot_change_is_as_it_was_released(t):
    labels = {'app.kubernetes.io/name': 'weft'}
    released = {'serviceName': 'weft-pods', 'podManagementPolicy': 'Parallel', 'ordinals': {'start': 1},
                'selector': {'matchLabels': labels}, 'volumeClaimTemplates': [{
                    'metadata': {'name': 'data', 'labels': labels},
                    'spec': {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '5Gi'}}}}]}
    base = render_own({'resources': ['../deploy/kubernetes/base']})
    for objects in base, *PLAIN.values():
        spec = find(objects, 'StatefulSet')['spec']
        equal({field: spec[field] for field in spec.keys() - {'replicas', 'template'}}, released)
        equal(find(objects, 'Service', 'weft-pods')['spec']['clusterIP'], 'None')
    equal(find(base, 'Service')['spec']['selector'], labels)
    true('WEFT_TOPOLOGY' not in find(base, 'ConfigMap')['data'], 'an overlay can make a cluster of the base')


@suite.test
def the_drain_hook_names_its_statefulset_and_first_ordinal(t):
    for objects in PLAIN['three-nodes'], PLAIN['partitioned']:
        first = find(objects, 'StatefulSet')['spec']['ordinals']['start']
        equal(container_of(objects)['lifecycle']['preStop'],
              {'exec': {'command': ['weft-server', '--pre-stop', 'weft', str(first), '5']}})


@suite.test
def the_image_is_this_version_and_knows_all_variables(t):
    directives = set(re.findall(r'"name": "([\w-]+)"', read('src/config/directives.json')))
    for objects in PLAIN.values():
        name, version = container_of(objects)['image'].split(':')
        true(version in servers.version(t.options.server), version)
        for name in (*find(objects, 'ConfigMap')['data'], *(x['name'] for x in container_of(objects)['env'])):
            true(re.sub('^WEFT_|_FILE$', '', name).lower().replace('_', '-') in directives, name)


@suite.test
def memory_and_disk_are_enough(t):
    for objects in PLAIN.values():
        settings, resources = find(objects, 'ConfigMap')['data'], container_of(objects)['resources']
        maxmemory, limit = size_of(settings['WEFT_MAXMEMORY']), size_of(resources['limits']['memory'])
        backlog = maxmemory // 4 if 'WEFT_CLUSTER_PORT' in settings else 0
        true(maxmemory <= 0.75 * limit and maxmemory + 2 * backlog <= 0.85 * limit, 'below WeftMachineMemory')
        equal(resources['requests']['memory'], resources['limits']['memory'])
        claim, = find(objects, 'StatefulSet')['spec']['volumeClaimTemplates']
        true(size_of(claim['spec']['resources']['requests']['storage']) >= 5 * maxmemory, 'above WeftDiskNearlyFull')


@suite.test
def an_empty_pod_waits_longer_than_dns_lags(t):
    wait_ms = int(find(PLAIN['three-nodes'], 'ConfigMap')['data']['WEFT_CLUSTER_START_WAIT_MS'])
    true(wait_ms >= 2 * 30000, 'twice as long')


@suite.test
def the_operator_gets_the_same_alerts_and_each_has_its_page(t):
    rules = yaml.safe_load(read('deploy/prometheus/alerts.yml'))
    equal(find(MONITORED['one-node'], 'PrometheusRule')['spec'], rules)
    equal([rule['annotations']['runbook'] for group in rules['groups'] for rule in group['rules']],
          ['docs/operate/runbook.md#' + x.lower() for x in re.findall(r'^## (\w+)\n\n\*\*.*\n\n    .*\n\n.{40}',
                                                              read('docs/operate/runbook.md'), re.M)])


@suite.test
def the_overlay_of_the_docs_does_what_they_say(t):
    own, = re.findall(r'^```yaml\n(.*?)^```', read('deploy/README.md'), re.M | re.S)
    objects = render_own(yaml.safe_load(own))
    equal(objections(objects), [])
    equal({x['metadata']['namespace'] for x in objects}, {'cache'})
    container = container_of(objects)
    equal((container['image'], container['resources']['limits'], find(objects, 'StatefulSet')['spec']['replicas'],
           find(objects, 'ConfigMap')['data']['WEFT_MAXMEMORY'], find(objects, 'PodMonitor')['metadata']['name']),
          ('registry.example.com/weft:' + t.server.info()['weft_version'], {'cpu': '4', 'memory': '4Gi'}, 5, '2560mb',
           'weft'))


@suite.test
def the_test_in_a_real_cluster_fails_where_it_cannot_run(t):
    done = subprocess.run([sys.executable, os.path.join(HERE, 'real_test.py')], env={'PATH': '/nonexistent'},
                          capture_output=True, text=True)
    equal((done.returncode, done.stdout), (2, ''), done.stderr)
    true(done.stderr.startswith('NOT TESTED') and ('unshare' if os.geteuid() == 0 else 'root') in done.stderr,
         done.stderr)


if __name__ == '__main__':
    suite.main()
