#!/usr/bin/python3
"""The chart and the overlays in a real Kubernetes of one machine (machine.py), with an image of the local build.

    test/kubernetes/real_test.py [--server PATH] [name ...]         make kubernetes

It needs root, namespaces, Debian, and micromamba, mamba or conda for the first run. Without one of them it names the
cause and exits with status 2. The logs of Kubernetes and the pods stay in build/kubernetes-test/logs."""
import functools
import os
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'support'))
import images  # noqa: E402
import jobs  # noqa: E402
import sandbox  # noqa: E402
from cluster import number  # noqa: E402
from harness import Suite, equal, true  # noqa: E402
from installation import SERVICE, Clients, Installation  # noqa: E402
from machine import Machine, fetch_programs  # noqa: E402
from manifests import CHART, container_of, render, unpack_released_chart  # noqa: E402
from placement import local_keys  # noqa: E402
from release import Namespace, Release  # noqa: E402
from releases import LAST, released_server  # noqa: E402

# Pods 4 and 5 differ, so some partitions have no other holder. Only a drain saves those when both are removed.
ZONES = {1: 'zone-a', 2: 'zone-b', 3: 'zone-c', 4: 'zone-a', 5: 'zone-b'}
HOLDER_STOPS = 'TRYAGAIN', 'UNCERTAIN'  # for commands that were on their way to it
BUSY_S = 0.005  # partitions move within a second or two, and many writes are to meet that
suite = Suite('a real Kubernetes')
machine = functools.cache(Machine)


@functools.cache
def load_image(server):
    machine().load_image(images.weft(container_of(render('one-node'))['image'], server))


def install(t, overlay, pods):
    load_image(t.options.server)
    return Installation(machine(), overlay, {n: ZONES[n] for n in range(1, pods + 1)})


def numbers(weft, field):
    return {n: number(weft, n, field) for n in weft.nodes}


def check_members(weft):
    """The pods are the members, and each has the zone of its machine."""
    def members(n):
        return sorted([n, *(int(name[4:]) for name in weft.info(n) if name.startswith('peer'))])
    machine().wait(lambda: all(members(n) == list(weft.nodes) for n in weft.nodes), 'the pods are the members', 0)
    equal({n: weft.info(n)['cluster_zone'] for n in weft.nodes}, {n: ZONES[n] for n in weft.nodes})


def check_shares_of_three(weft, clients):
    with clients.paused():
        total = len(weft.wait_equal())
        held = [local_keys(weft, n) for n in weft.nodes]
    print('    of %d keys the pods hold %s' % (total, ', '.join('%.0f %%' % (100 * x / total) for x in held)))
    equal(sum(held), 2 * total, 'copies')
    true(all(abs(x / total - 2 / 3) < 0.1 for x in held), 'each holds about two thirds')


def check_permissions(weft):
    def may(*words):
        return not subprocess.run(['kubectl', '--namespace', weft.namespace, 'auth', 'can-i', *words, '--as',
                                   'system:serviceaccount:%s:weft' % weft.namespace], capture_output=True).returncode
    asked = ('get statefulset/weft --subresource=scale', 'patch statefulset/weft --subresource=scale',
             'get statefulset/weft', 'get secret/weft', 'get pods', 'get nodes')
    equal([x for x in asked if may(*x.split())], [asked[0]])


@suite.test
def partitioned_pods_scale_and_restart_under_load(t):
    with install(t, 'partitioned', 5) as weft, Clients(weft) as clients:
        with clients.during('three pods'):
            weft.wait_for_pods(3)
            weft.settle(copies=2)
            clients.wait([SERVICE, 1, 2, 3], 500)
        check_members(weft)
        check_permissions(weft)

        with clients.during('from three to five', pause_s=BUSY_S):
            weft.scale(5)
            weft.settle(copies=2)
        check_members(weft)
        held = numbers(weft, 'partitions_held')
        true(min(held.values()) > 50 and held[1] + held[4] <= 256 and held[2] + held[5] <= 256, held)

        with clients.during('from five to three', ending=(SERVICE, 4, 5), pause_s=BUSY_S):
            weft.scale(3)
            equal(numbers(weft, 'partitions_unserved'), {1: 0, 2: 0, 3: 0})
            weft.settle(copies=2)
        check_members(weft)
        check_shares_of_three(weft, clients)

        held = numbers(weft, 'partitions_held')
        with clients.during('a rolling restart', ending=(SERVICE, 1, 2, 3), errors=HOLDER_STOPS):
            weft.restart()
            weft.settle(copies=2)
        # Pod 3 restarts first. Had it stood in for another since, it would have dropped partitions.
        equal((numbers(weft, 'partitions_held'), numbers(weft, 'partitions_dropped')), (held, {1: 0, 2: 0, 3: 0}))

        with clients.during('to five again, over drained volumes'):
            weft.scale(5)
            weft.settle(copies=2)
        check_members(weft)

        with clients.during('to zero and back', ending=(SERVICE, *ZONES)), clients.paused():
            weft.scale(0)
            weft.scale(5)
            weft.settle(copies=2)
            equal(set(numbers(weft, 'partitions_dropped').values()), {0})
        equal(weft.failed_hooks(), [])


@suite.test
def three_nodes_restart_and_become_partitioned_under_load(t):
    with install(t, 'three-nodes', 3) as weft, Clients(weft) as clients:
        with clients.during('three pods'):
            weft.wait_for_pods(3)
        with clients.during('a rolling restart', ending=weft.endpoints):
            weft.restart()
        with clients.during('a change of overlay', ending=weft.endpoints, errors=HOLDER_STOPS):
            weft.change_to('partitioned')
            weft.settle(copies=2)
        check_members(weft)
        check_shares_of_three(weft, clients)
        equal(weft.failed_hooks(), [])


@suite.test
def one_node_restarts_under_load(t):
    with install(t, 'one-node', 1) as weft, Clients(weft) as clients:
        with clients.during('one pod'):
            weft.wait_for_pods(1)
        with clients.during('a restart', ending=weft.endpoints):
            weft.restart()
        equal(weft.failed_hooks(), [])


def rotate_password(weft, queue):
    old, new = weft.secret('password'), 'the new password'
    weft.call(1, 'ACL', 'SETUSER', 'default', '>' + new)
    machine().wait(lambda: all(weft.accepts(n, new) for n in weft.pods), 'all pods accept the new password')
    weft.change_secret({'password': new})
    queue.restart_clients()
    weft.call(2, 'ACL', 'SETUSER', 'default', '<' + old)
    machine().wait(lambda: not any(weft.accepts(n, old) for n in weft.pods), 'no pod accepts the old password')


def rotate_cluster_secret(weft):
    old, new = weft.secret('cluster-secret'), 'the new secret of the cluster'
    for previous in old, None:
        weft.change_secret({'cluster-secret': new, 'cluster-secret-previous': previous})
        weft.restart()
        for n in weft.pods:
            equal([weft.setting(n, 'cluster-secret'), weft.setting(n, 'cluster-secret-previous')],
                  [new, previous or ''])


def rotate_certificate(weft):
    def is_reloaded(n):
        weft.call(n, 'CONFIG', 'SET', 'tls-cert-file', '/etc/weft/tls/tls.crt')
        return weft.certificate_of(n) == new
    old, new = weft.certificate_of(1), weft.space.issue_certificate(weft.name)
    true(new != old, 'it is another one')
    # The kubelet refreshes a pod's Secrets every minute or so, or as soon as the pod changes.
    weft.space.kubectl('annotate', 'pods', '--all', 'example.com/certificate=renewed')
    machine().wait(lambda: all(map(is_reloaded, weft.pods)), 'all pods present the new certificate')


@suite.test
def bullmq_loses_no_job_in_the_life_of_a_release(t):
    load_image(t.options.server)
    machine().load_image(images.weft('weft:next', t.options.server))
    with Namespace(machine(), 'jobs') as space:
        space.issue_certificate('weft')
        weft = Release(space, 'weft', range(1, 6), tls={'secret': 'certificate'}, sentinel={'enabled': True})
        weft.wait_for_pods(3)
        first_secrets = weft.secrets()
        with jobs.Queue(weft) as queue:
            with queue.during('helm install'):
                equal([weft.setting(1, name) for name in ('cluster-home-keys', 'appendfsync')], ['*', 'always'])

            with queue.during('a rolling upgrade'), weft.rollout():
                weft.upgrade(image={'tag': 'next'}, config={'maxclients': 5000})
            equal({pod['spec']['containers'][0]['image'] for pod in weft.pods.values()}, {'weft:next'})
            equal({weft.setting(n, 'maxclients') for n in weft.pods}, {'5000'})
            equal(weft.secrets(), first_secrets)

            with queue.during('the home is killed'):
                weft.kill(weft.home())
            with queue.during('the pod behind the Service is killed'):
                weft.kill(weft.behind_service())

            with queue.during('a new password'):
                rotate_password(weft, queue)
            with queue.during('a new certificate'):
                rotate_certificate(weft)
            with queue.during('a new cluster secret'):
                rotate_cluster_secret(weft)
            equal([n for n in weft.pods if weft.accepts(n, first_secrets['password'])], [], 'after two restarts')

            with queue.during('to five pods and back'):
                for count in 5, 3:
                    weft.upgrade(replicas=count)
                    weft.wait_for_pods(count)
                    weft.wait_for_voters()
            queue.finish()
        equal({weft.info(n)['cluster_home_losses'] for n in weft.pods}, {'0'})
        equal(space.failed_hooks(), [])


@suite.test
def the_last_release_is_upgraded_and_removed_pods_no_longer_vote(t):
    load_image(t.options.server)
    machine().load_image(images.weft('weft:' + LAST, released_server(LAST)))
    with Namespace(machine(), 'voters') as space:
        weft = Release(space, 'weft', range(1, 6), unpack_released_chart(space.directory), mode='active-active',
                       config={'cluster-home-keys': 'lock:*'})
        weft.wait_for_pods(3)
        weft.wait_for_voters()
        keys, first_secrets = ('lock:a', 'other'), weft.secrets()
        for key in keys:
            weft.call(1, 'SET', key, 1)
        equal({weft.info(n, 'everything')['weft_version'] for n in weft.pods}, {LAST})
        with weft.rollout():
            weft.upgrade()
        true(all(weft.info(n, 'everything')['weft_version'] != LAST for n in weft.pods), 'all pods are upgraded')
        equal((weft.secrets(), weft.setting(1, 'save')), (first_secrets, '3600 1'))
        for count in 5, 3:
            weft.upgrade(replicas=count)
            weft.wait_for_pods(count)
            weft.wait_for_voters()
        equal({(weft.info(n)['cluster_peers'], weft.call(n, 'GET', key)) for n in weft.pods for key in keys},
              {('2', b'1')})
        equal(space.failed_hooks(), [])


@suite.test
def a_rendered_chart_asks_for_its_secret_and_then_starts(t):
    load_image(t.options.server)
    with Namespace(machine(), 'rendered') as space:
        rendered = subprocess.check_output(['helm', 'template', 'weft', CHART, '--namespace', space.name, '--set',
                                            'mode=single'], text=True)
        space.add_claim('data-weft-1')
        subprocess.run(['kubectl', 'apply', '-f', '-'], input=rendered, text=True, check=True, capture_output=True)
        machine().wait(lambda: any('create-this-secret' in x['message'] and '"weft" not found' in x['message']
                                   for x in space.get('events')['items']), 'an event says what to do')
        command = ''.join(line[1:] + '\n' for line in rendered.splitlines() if line.startswith('#   '))
        subprocess.run(['sh', '-ec', command], check=True, capture_output=True)
        space.kubectl('rollout', 'status', 'statefulset/weft', '--timeout=300s')
        space.kubectl('delete', 'statefulset/weft', '--wait=false')


@suite.test
def two_releases_are_sites_of_one_cluster_and_a_third_stays_apart(t):
    def site(name, offset, other):
        numbers = range(offset + 1, offset + 4)
        announced = [{'host': '%s-%d.sites.svc' % (name, n), 'port': 17000 + n} for n in numbers]
        return Release(space, name, numbers, mode='partitioned', replicas=3, existingSecret='shared',
                       config={'cluster-zone': name}, resources=small,
                       sites={'nodeIdOffset': offset, 'extraSeeds': [other], 'announce': announced,
                              'serviceType': 'ClusterIP'})

    def peers(release, n):
        return {int(name[4:]): text for name, text in release.info(n).items() if name.startswith('peer')}

    def wait_for_members(members):
        def knows_all(release, n):
            found = peers(release, n)
            return {n, *found} == members and all('link=up' in text for text in found.values()) and \
                release.info(n)['cluster_partitions_moving'] == '0'
        machine().wait(lambda: all(knows_all(x, n) for x in (east, west) for n in x.pods), 'these are the members')
    load_image(t.options.server)
    small = {'requests': {'cpu': '50m'}, 'limits': {'cpu': '1', 'memory': '256Mi'}}
    with Namespace(machine(), 'sites') as space:
        space.kubectl('create', 'secret', 'generic', 'shared', '--from-literal=password=the password',
                      '--from-literal=cluster-secret=the secret of both sites')
        space.issue_certificate('weft')
        east = site('weft-east', 0, 'weft-west-11.sites.svc:17011')
        west = site('weft-west', 10, 'weft-east-1.sites.svc:17001')
        apart = Release(space, 'weft', [1], mode='single', resources=small,
                        tls={'secret': 'certificate', 'http': True})
        east.create_cluster(1)
        for release, count in (east, 3), (west, 3), (apart, 1):
            release.wait_for_pods(count)
        wait_for_members({1, 2, 3, 11, 12, 13})
        true('host=weft-west-12.sites.svc,' in peers(east, 1)[12] and 'link_port=17012,' in peers(east, 1)[12],
             peers(east, 1)[12])
        keys = ['key:%d' % n for n in range(300)]
        for key in keys:
            east.call(1, 'SET', key, 'east')

        west.upgrade(replicas=2)
        west.wait_for_pods(2)
        wait_for_members({1, 2, 3, 11, 12})
        machine().wait(lambda: sum(int(west.call(n, 'EXISTS', *keys)) for n in west.pods) == 600, 'west has the keys')
        equal((apart.call(apart.behind_service(), 'DBSIZE'), space.failed_hooks()), (0, []))
        equal([space.endpoints(x.name) for x in (east, west, apart)],
              [{pod['metadata']['name'] for pod in x.pods.values()} for x in (east, west, apart)])


if __name__ == '__main__':
    try:
        if not sandbox.is_inside():
            sandbox.check_machine()
            programs = fetch_programs()
            jobs.install()
            sys.exit(sandbox.run_again(**programs))
        sandbox.furnish()
        machine()
    except sandbox.Unavailable as error:
        print('NOT TESTED in a real Kubernetes: %s' % error, file=sys.stderr)
        sys.exit(2)
    suite.main()
