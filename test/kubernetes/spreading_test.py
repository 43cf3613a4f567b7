#!/usr/bin/python3
"""Where the pods of deploy/kubernetes' three-nodes overlay go, and how long clients stay with one."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'support'))
from harness import Suite, equal, true  # noqa: E402
from manifests import find, pod_of, render, selects  # noqa: E402

suite = Suite('Spreading and affinity in Kubernetes')
OBJECTS = render('three-nodes')


@suite.test
def pods_avoid_each_other_without_zone_labels(t):
    pod = pod_of(OBJECTS)
    rules = pod['spec']['affinity']['podAntiAffinity']
    equal(list(rules), ['preferredDuringSchedulingIgnoredDuringExecution'], 'three pods still fit on one machine')
    term, = (rule['podAffinityTerm'] for rule in rules['preferredDuringSchedulingIgnoredDuringExecution'])
    equal(term['topologyKey'], 'kubernetes.io/hostname')
    true(selects(term['labelSelector']['matchLabels'], pod['metadata']['labels']), 'it selects these pods')


@suite.test
def session_affinity_lasts_as_long_as_kubernetes_allows(t):
    spec = find(OBJECTS, 'Service')['spec']
    equal(spec['sessionAffinity'], 'ClientIP')
    equal(spec['sessionAffinityConfig'], {'clientIP': {'timeoutSeconds': 86400}})


if __name__ == '__main__':
    suite.main()
