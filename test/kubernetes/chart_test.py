#!/usr/bin/python3
"""What the Helm chart renders and refuses, and that deploy/kubernetes is generated from it. real_test.py runs it.

    test/kubernetes/chart_test.py [--server PATH] [name ...]

Tests that need Helm are skipped if it is not in PATH, and tools/peers.sh cannot install it.
WEFT_KUBERNETES=full (`make kubernetes`) tries all bad values instead of a sample.
"""
import functools
import os
import re
import subprocess
import sys

import yaml

TESTS = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path[:0] = [os.path.join(TESTS, 'support'), os.path.join(os.path.dirname(TESTS), 'tools')]
import gen_kubernetes  # noqa: E402
from cluster import found_alone, member_args  # noqa: E402
from harness import Skip, Suite, equal, true  # noqa: E402
from manifests import CHART, ROOT, container_of, find, objections, pod_of, port_of, selects  # noqa: E402
import server as servers  # noqa: E402
import topologies  # noqa: E402

IS_FULL = os.environ.get('WEFT_KUBERNETES') == 'full'
suite = Suite('the Helm chart')
EVERYTHING = {
    'mode': 'partitioned', 'replicas': 2, 'replicationFactor': 3, 'existingSecret': 'mine',
    'image': {'repository': 'registry.example.com/weft', 'tag': 20260101, 'pullPolicy': 'Always', 'pullSecrets': ['a']},
    'config': {'maxclients': 1000000, 'appendonly': False, 'save': [3600, 1], 'user': ['a on', 'b off'],
               'cluster-zone': 'east', 'maxmemory-policy': None, 'notify-keyspace-events': ''},
    'env': [{'name': 'AWS_REGION', 'value': 'here'}],
    'tls': {'secret': 'certificate', 'http': True, 'authClients': 'optional'}, 'sentinel': {'enabled': True},
    'sites': {'nodeIdOffset': 10, 'extraSeeds': ['far.example.com:16379'], 'serviceType': 'NodePort',
              'announce': [{'host': '203.0.113.1', 'port': 30001, 'annotations': {'a': 'b'}},
                           {'host': 'b.example.com', 'port': 30002}]},
    'resources': {'limits': {'memory': '2.5Gi'}}, 'storage': {'size': '20Gi', 'className': 'fast'},
    'service': {'type': 'LoadBalancer', 'sessionAffinity': 'None', 'annotations': {'a': 'b'}},
    'prometheusOperator': {'enabled': True, 'labels': {'release': 'monitoring'}}, 'spread': 'DoNotSchedule',
    'affinity': {'nodeAffinity': {}}, 'nodeSelector': {'disk': 'ssd'}, 'tolerations': [{'operator': 'Exists'}],
    'priorityClassName': 'high', 'podLabels': {'team': 'a'}, 'podAnnotations': {'a': 'b'},
    'serviceAccountName': 'archiver', 'terminationGracePeriodSeconds': 1200, 'podSecurityContext': {'runAsUser': None},
    'extraVolumes': [{'name': 'more', 'emptyDir': {}}], 'extraVolumeMounts': [{'name': 'more', 'mountPath': '/more'}],
}
# Values, and a part of the message.
BAD = [
    ({'mode': 'cluster'}, 'active-active'),
    ({'replica': 3}, 'replica'),
    ({'replicas': 'three'}, 'replicas'),
    ({'storage': {'size': '5GB'}}, 'size'),
    ({'sites': {'extraSeeds': ['no-port']}}, 'extraSeeds'),
    ({'config': {'maxmemory-polcy': 'allkeys-lru'}}, 'has no such directive'),
    ({'config': {'requirepass': 'a'}}, 'use the value existingSecret'),
    ({'config': {'port': 7000}}, 'probes and volumes depend on it'),
    ({'replicas': 2}, 'needs at least 3'),
    ({'config': {'topology': 'single'}}, 'use the value mode'),
    ({'mode': 'active-active', 'replicas': 1}, 'needs at least 2'),
    ({'mode': 'partitioned', 'replicationFactor': 4}, 'needs at least 4'),
    ({'mode': 'single', 'replicas': 3}, 'has one pod'),
    ({'mode': 'single', 'sites': {'nodeIdOffset': 3}}, 'has no sites'),
    ({'replicationFactor': 3}, 'needs the mode partitioned'),
    ({'service': {'sessionAffinity': 'none'}}, 'sessionAffinity'),
    ({'sites': {'nodeIdOffset': 61}}, 'exceeds 63'),
    ({'sites': {'extraSeeds': ['a:1']}}, 'needs existingSecret'),
    ({'sites': {'announce': [{'host': 'a'}]}}, 'each of the 3 pods'),
    ({'sites': {'announce': [{'host': 'a'}] * 3, 'serviceType': 'NodePort'}}, 'needs its node port'),
    ({'tls': {'http': True}}, 'need tls.secret'),
    ({'mode': 'single', 'tls': {'secret': 'a', 'clients': False}}, 'nothing uses it'),
    ({'tls': {'secret': 'a', 'http': True, 'authClients': True}}, 'probes have no certificate'),
    ({'resources': {'limits': {'cpu': None}}}, 'config.shards'),
    ({'resources': {'limits': {'memory': None}}}, 'config.maxmemory'),
    ({'resources': {'limits': {'memory': '1gb'}}}, 'write it like'),
    ({'resources': {'limits': {'memory': 512}}}, 'less than 64Mi'),
    ({'podLabels': {'app.kubernetes.io/name': 'a'}}, 'the chart sets'),
    ({'fullnameOverride': '1.cache'}, 'must begin with a letter'),
]


def need_helm():
    try:
        return gen_kubernetes.helm()
    except gen_kubernetes.NoHelm as error:
        raise Skip(str(error)) from error


def render(values, release='weft'):
    need_helm()
    return gen_kubernetes.render(values, release, 'shop')


default = functools.cache(lambda: render({}))
everything = functools.cache(lambda: render(EVERYTHING))


def variables(objects):
    found, = (x['data'] for x in objects if (x['kind'], x['metadata']['name']) == ('ConfigMap', 'weft'))
    return {**found, **{x['name']: x.get('value', x.get('valueFrom')) for x in container_of(objects)['env']}}


def has(got, **wanted):
    """None stands for an absent key."""
    equal({key: got.get(key) for key in wanted}, wanted)


@suite.test
def its_tables_are_current(t):
    equal(gen_kubernetes.stale(gen_kubernetes.tables()), [], 'run tools/gen_kubernetes.py')


@suite.test
def the_overlays_are_current(t):
    need_helm()
    equal(gen_kubernetes.stale(gen_kubernetes.manifests()), [], 'run tools/gen_kubernetes.py')


@suite.test
def all_objects_fit_their_schemas(t):
    with open(CHART + '/values.yaml') as f:
        equal(set(yaml.safe_load(f)) - set(EVERYTHING), {'fullnameOverride'}, 'values that no test sets')
    equal(objections(default() + everything()), [])
    subprocess.run([need_helm(), 'lint', '--strict', '--quiet', CHART], check=True)


@suite.test
def the_default_is_three_durable_nodes_with_a_home(t):
    objects = default()
    equal(find(objects, 'StatefulSet')['spec']['replicas'], 3)
    has(variables(objects), WEFT_CLUSTER_HOME_KEYS='*', WEFT_APPENDONLY='yes', WEFT_APPENDFSYNC='always',
        WEFT_MAXMEMORY='512mb', WEFT_MAXMEMORY_POLICY='noeviction', WEFT_CLUSTER_SHARED_SETTINGS='yes')
    equal(container_of(objects)['lifecycle']['preStop']['exec']['command'][1:], ['--pre-stop', 'weft', '1', '5'])
    equal(find(objects, 'Role')['rules'][0]['resourceNames'], ['weft'])


@suite.test
def without_a_cluster_no_secret_is_generated_and_the_pods_say_what_they_need(t):
    equal(render({}), default(), 'two renderings')
    equal([x for x in default() if x['kind'] == 'Secret'], [])
    volume, = pod_of(default())['spec']['volumes']
    equal(volume['secret']['secretName'], 'weft')
    true(re.fullmatch('create-.*password.*cluster-secret', volume['name']), volume['name'])


@suite.test
def the_service_has_affinity_unless_it_is_turned_off(t):
    has(find(everything(), 'Service')['spec'], type='LoadBalancer', sessionAffinity='None', sessionAffinityConfig=None)
    # After `helm upgrade --reuse-values` from 0.3.0, the value is missing.
    for objects in default(), render({'service': {'type': 'LoadBalancer', 'sessionAffinity': None}}):
        has(find(objects, 'Service')['spec'], sessionAffinity='ClientIP')


@suite.test
def a_new_cluster_has_the_same_name_in_all_sites(t):
    for objects in default(), everything(), render({}, 'weft-east'):
        true(any(x.get('data', {}).get('WEFT_CLUSTER_NAME') == 'weft' for x in objects), 'it is named')
    has(variables(render({'mode': 'single'})), WEFT_CLUSTER_NAME=None)
    has(variables(render({'config': {'cluster-name': 'shop'}})), WEFT_CLUSTER_NAME='shop')


@suite.test
def beside_a_wal_snapshots_are_hourly(t):
    has(variables(default()), WEFT_SAVE='3600 1')
    for config, save in ({'appendonly': False}, None), ({'save-rdb': True}, None), ({'save': ''}, ''):
        has(variables(render({'config': config})), WEFT_SAVE=save)


@suite.test
def the_mode_is_the_topology_and_release_0_3_0_gets_the_same_settings(t):
    """That release ignores WEFT_TOPOLOGY, and may be started with the new ConfigMap."""
    def settings(mode, env):
        s = t.start(env=env) if mode == 'single' else found_alone(
            t.start(member_args(1, seeds=[servers.free_port()]), env=env, start=False))
        words = s.conn()('CONFIG', 'GET', 'append*', 'cluster-*-keys', 'cluster-*-factor', 'cluster-*-settings',
                         'cluster-grace-ms')
        s.kill()
        return dict(zip(words[::2], words[1::2]))

    for mode in topologies.NAMES:
        env = find(render({'mode': mode}), 'ConfigMap')['data']
        has(env, WEFT_TOPOLOGY=mode)
        spelt_out = {name: value for name, value in env.items() if re.match('WEFT_(APPEND|CLUSTER_(H|R|SH|G))', name)}
        equal(settings(mode, spelt_out), settings(mode, {'WEFT_TOPOLOGY': mode}), mode)
    has(variables(render({'config': {'cluster-home-keys': ''}})), WEFT_TOPOLOGY='custom', WEFT_CLUSTER_HOME_KEYS='',
        WEFT_APPENDFSYNC='always')


@suite.test
def values_reach_the_pods(t):
    objects = everything()
    pod, container = pod_of(objects)['spec'], container_of(objects)
    has(variables(objects), WEFT_MAXCLIENTS='1000000', WEFT_APPENDONLY='no', WEFT_SAVE='3600 1',
        WEFT_USER='a on\nb off', WEFT_MAXMEMORY_POLICY='noeviction', WEFT_NOTIFY_KEYSPACE_EVENTS='',
        WEFT_MAXMEMORY='1280mb', WEFT_CLUSTER_ZONE='east', WEFT_CLUSTER_REPLICATION_FACTOR='3', AWS_REGION='here',
        WEFT_CLUSTER_HOME_KEYS=None)
    has(container, image='registry.example.com/weft:20260101', imagePullPolicy='Always',
        resources={'requests': {'cpu': '250m', 'memory': '2.5Gi'}, 'limits': {'cpu': '2', 'memory': '2.5Gi'}})
    has(pod, imagePullSecrets=[{'name': 'a'}], **{key: EVERYTHING[key] for key in (
        'nodeSelector', 'tolerations', 'priorityClassName', 'serviceAccountName', 'terminationGracePeriodSeconds')})
    equal([x['name'] for x in find(objects, 'RoleBinding')['subjects']], ['archiver'])
    has(pod['securityContext'], runAsUser=None, runAsNonRoot=True)
    equal(sorted(pod['affinity']), ['nodeAffinity', 'podAntiAffinity'])
    equal({x['whenUnsatisfiable'] for x in pod['topologySpreadConstraints']}, {'DoNotSchedule'})
    equal([x['name'] for x in container['volumeMounts']], ['data', *(x['name'] for x in pod['volumes'])])
    equal([x['secret']['secretName'] for x in pod['volumes'] if 'secret' in x], ['mine', 'certificate'])
    equal([x for x in objects if x['kind'] in ('Secret', 'ServiceAccount')], [])
    claim, = find(objects, 'StatefulSet')['spec']['volumeClaimTemplates']
    has(claim['spec'], storageClassName='fast', resources={'requests': {'storage': '20Gi'}})
    for port in (port for x in objects if x['kind'] == 'Service' for port in x['spec']['ports']):
        equal(port_of(container, port['targetPort']), 16379 if 'nodePort' in port else port['port'])


@suite.test
def tls_covers_clients_sentinels_links_and_probes(t):
    objects = everything()
    has(variables(objects), WEFT_PORT='0', WEFT_TLS_PORT='6379', WEFT_SENTINEL_PORT='26379', WEFT_TLS_SENTINEL='yes',
        WEFT_TLS_CLUSTER='yes', WEFT_HTTP_TLS='yes', WEFT_TLS_AUTH_CLIENTS='optional',
        WEFT_CLUSTER_ANNOUNCE_HOSTNAME='$(POD_NAME).weft-pods.shop.svc')
    equal({probe['httpGet']['scheme'] for name, probe in container_of(objects).items() if 'Probe' in name}, {'HTTPS'})
    has(variables(render({'tls': {'secret': 'a', 'clients': False}, 'sentinel': {'enabled': True}})), WEFT_PORT=None,
        WEFT_TLS_PORT=None, WEFT_TLS_SENTINEL=None, WEFT_TLS_CLUSTER='yes', WEFT_CLUSTER_ANNOUNCE_HOSTNAME=None)


@suite.test
def a_site_has_its_own_numbers_and_addresses(t):
    objects = everything()
    equal(find(objects, 'StatefulSet')['spec']['ordinals'], {'start': 11})
    equal(container_of(objects)['lifecycle']['preStop']['exec']['command'][3], '11')
    has(variables(objects), WEFT_CLUSTER_ANNOUNCE_IP=None,
        WEFT_CLUSTER_SEEDS='weft-11.weft-pods:16379,weft-12.weft-pods:16379,far.example.com:16379')
    equal(find(objects, 'ConfigMap', 'weft-nodes')['data']['12.conf'].splitlines(),
          ['cluster-announce-ip b.example.com', 'cluster-announce-bus-port 30002'])
    spec = find(objects, 'Service', 'weft-12')['spec']
    equal((spec['selector']['apps.kubernetes.io/pod-index'], spec['ports'][0]['nodePort']), ('12', 30002))


@suite.test
def the_operator_gets_the_alerts_and_its_labels(t):
    objects = everything()
    with open(ROOT + '/deploy/prometheus/alerts.yml') as f:
        equal(find(objects, 'PrometheusRule')['spec'], yaml.safe_load(f))
    for kind in 'PodMonitor', 'PrometheusRule':
        has(find(objects, kind)['metadata']['labels'], release='monitoring')
    has(find(objects, 'PodMonitor')['spec']['podMetricsEndpoints'][0], scheme='https')
    equal(['prometheus.io/scrape' in pod_of(x)['metadata']['annotations'] for x in (default(), objects)], [True, False])


@suite.test
def a_directive_restarts_the_pods_and_scaling_does_not(t):
    equal(pod_of(render({'replicas': 5})), pod_of(default()))
    true(pod_of(render({'config': {'hz': 20}})) != pod_of(default()), 'the template changes')


@suite.test
def two_releases_share_no_name_and_no_pod(t):
    def names(objects):
        return {(x['kind'], x['metadata']['name']) for x in objects}
    ours, theirs = everything(), render(EVERYTHING, 'queue')
    equal(names(ours) & names(theirs), set())
    labels = find(theirs, 'StatefulSet', 'queue-weft')['spec']['template']['metadata']['labels']
    selectors = [x['spec']['selector'] for x in ours if 'selector' in x.get('spec', ())]
    equal(len(selectors), 7)
    equal([x for x in selectors if selects(x.get('matchLabels', x), labels)], [])
    true('weft-11.weft-pods' not in str(theirs) and 'queue-weft-11.queue-weft-pods' in str(theirs), 'its own seeds')


@suite.test
def the_values_of_the_docs_do_what_they_say(t):
    with open(ROOT + '/docs/operate/kubernetes.md') as f:
        sized, site = (render(yaml.safe_load(x)) for x in re.findall(r'^```yaml\n(.*?)^```', f.read(), re.M | re.S))
    has(variables(sized), WEFT_MAXMEMORY='2048mb', WEFT_CLUSTER_HOME_KEYS='@bullmq')
    equal([x['metadata']['name'] for x in site if x['kind'] == 'Service' and x['spec'].get('type') == 'LoadBalancer'],
          ['weft-11', 'weft-12', 'weft-13'])


@suite.test
def a_small_pod_gets_a_maxmemory_that_fits_its_limit(t):
    cases = ('single', '512Mi', '384mb'), ('single', '128Mi', '76mb'), ('consistent', '64Mi', '21mb')
    for mode, limit, wanted in cases:
        has(variables(render({'mode': mode, 'resources': {'limits': {'memory': limit}}})), WEFT_MAXMEMORY=wanted)


@suite.test
def bad_values_are_refused_with_the_reason(t):
    for values, reason in BAD if IS_FULL else BAD[::5]:
        try:
            render(values)
        except ValueError as error:
            true(reason in str(error), '%r in %r' % (reason, str(error)))
        else:
            true(False, '%r is accepted' % values)


if __name__ == '__main__':
    suite.main()
