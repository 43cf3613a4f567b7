#!/usr/bin/python3
"""deploy/kubernetes in a real Kubernetes of one machine (machine.py), with an image of the local build.

    test/kubernetes/real_test.py [--server PATH] [name ...]         make kubernetes

It needs root, namespaces, Debian, and micromamba, mamba or conda for the first run. Without one of them it names the
cause and exits with status 2. The logs of Kubernetes and the pods stay in build/kubernetes-test/logs."""
import functools
import os
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'support'))
import images  # noqa: E402
import sandbox  # noqa: E402
from cluster import number  # noqa: E402
from harness import Suite, equal, true  # noqa: E402
from installation import SERVICE, Clients, Installation  # noqa: E402
from machine import Machine, fetch_programs  # noqa: E402
from manifests import container_of, render  # noqa: E402
from placement import local_keys, wait_placed  # noqa: E402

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
            wait_placed(weft, 2)
            clients.wait([SERVICE, 1, 2, 3], 500)
        check_members(weft)
        check_permissions(weft)

        with clients.during('from three to five', pause_s=BUSY_S):
            weft.scale(5)
            wait_placed(weft, 2)
        check_members(weft)
        held = numbers(weft, 'partitions_held')
        true(min(held.values()) > 50 and held[1] + held[4] <= 256 and held[2] + held[5] <= 256, held)

        with clients.during('from five to three', ending=(SERVICE, 4, 5), pause_s=BUSY_S):
            weft.scale(3)
            equal(numbers(weft, 'partitions_unserved'), {1: 0, 2: 0, 3: 0})
            wait_placed(weft, 2)
        check_members(weft)
        check_shares_of_three(weft, clients)

        held = numbers(weft, 'partitions_held')
        with clients.during('a rolling restart', ending=(SERVICE, 1, 2, 3), errors=HOLDER_STOPS):
            weft.restart()
            wait_placed(weft, 2)
        # Pod 3 restarts first. Had it stood in for another since, it would have dropped partitions.
        equal((numbers(weft, 'partitions_held'), numbers(weft, 'partitions_dropped')), (held, {1: 0, 2: 0, 3: 0}))

        with clients.during('to five again, over drained volumes'):
            weft.scale(5)
            wait_placed(weft, 2)
        check_members(weft)

        with clients.during('to zero and back', ending=(SERVICE, *ZONES)), clients.paused():
            weft.scale(0)
            weft.scale(5)
            wait_placed(weft, 2)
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
            wait_placed(weft, 2)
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


if __name__ == '__main__':
    try:
        if not sandbox.is_inside():
            sandbox.check_machine()
            sys.exit(sandbox.run_again(**fetch_programs()))
        sandbox.furnish()
        machine()
    except sandbox.Unavailable as error:
        print('NOT TESTED in a real Kubernetes: %s' % error, file=sys.stderr)
        sys.exit(2)
    suite.main()
