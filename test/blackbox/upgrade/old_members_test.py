#!/usr/bin/python3
"""An operator has skipped a release, and starts this one beside members of 0.1.0 to 0.4.0.

Those members are mocks (old_member.py), and the nodes' files are the fixtures of test/released.

    test/blackbox/upgrade/old_members_test.py [--server PATH] [name ...]"""
import os
import pathlib
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'released'))
import stored  # noqa: E402
from cluster import start_member  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from old_member import REFUSAL, VERSIONS, OldMember, greet  # noqa: E402
from queries import run  # noqa: E402
from releases import end  # noqa: E402
from server import PATIENCE_S, free_port  # noqa: E402

suite = Suite('old members')
START_WAIT_S = 1
NOT_LINKED = ('It runs weft 0.4.0 or older, and is not linked. Upgrade through 0.5.0, or stop all nodes and start them '
              'with this version (docs/operate/upgrades.md)')
NOT_SERVING = 'This node does not serve while a member runs weft 0.4.0 or older'


def members(t, size, *args):
    """Nodes that name each other as seeds. None is started, and a start does not wait until the node serves."""
    ports = [free_port() for _ in range(size)]
    nodes = [start_member(t, node, '--appendonly', 'yes', '--cluster-start-wait-ms', START_WAIT_S * 1000, *args,
                          port=port, seeds=ports, start=False) for node, port in enumerate(ports, 1)]
    for s in nodes:
        s.awaits_data = False
    return nodes


def files(s):
    """Without the two that a start of 0.1.0 also rewrites, since the fixture's archive is not configured."""
    paths = pathlib.Path(s.dir, 'weft-data').iterdir()
    return {path.name: path.read_bytes() for path in paths if path.name not in ('pid', 'archive')}


def wait_for_trouble(s, text):
    def is_shown():
        return any(name.startswith('trouble') and text in value for name, value in s.info('cluster').items())
    wait_until(is_shown, PATIENCE_S, 'INFO shows: ' + text)
    wait_until(lambda: text.encode() in s.log(), PATIENCE_S, 'the server log has: ' + text)


def serves(s):
    return s.info('cluster')['cluster_state'] == 'serving'


def assert_waits(s):
    """For longer than the start wait."""
    time.sleep(2 * START_WAIT_S)
    with s.conn() as c:
        true(c.call('SET', 'forked', 1)[1].startswith(b'LOADING'), 'it takes no write')
    equal([s.info()[name] for name in ('loading', 'cluster_forwarding')], ['1', '0'])


def assert_refuses(s, old):
    wait_for_trouble(s, '127.0.0.1:%d: %s' % (old.cluster_port, NOT_LINKED))
    if s.info('cluster')['cluster_membership'] == 'member':
        wait_for_trouble(s, NOT_SERVING)
    assert_waits(s)


def assert_merged(nodes, release):
    for s in nodes:
        wait_until(lambda: serves(s), PATIENCE_S, 'it serves')
    wanted = set(stored.expected(release + '/members-merged'))
    wait_until(lambda: all(set(stored.contents(s)) == wanted for s in nodes), PATIENCE_S, 'all have all the data')


def upgrade_one_and_then_the_other(t, release):
    new, old = members(t, 2)
    stored.unpack(release + '/member-1', new.dir)
    stored.unpack(release + '/member-2', old.dir)
    with OldMember(release, 2, old.cluster_port):
        assert_refuses(new.start(), old)
    old.start()
    assert_merged([new, old], release)


@suite.test
def a_node_waits_beside_0_2_0_until_all_are_upgraded(t):
    upgrade_one_and_then_the_other(t, '0.2.0')


@suite.test
def a_node_waits_beside_0_3_0_until_all_are_upgraded(t):
    upgrade_one_and_then_the_other(t, '0.3.0')


@suite.test
def a_node_waits_beside_0_4_0_until_all_are_upgraded(t):
    upgrade_one_and_then_the_other(t, '0.4.0')


@suite.test
def data_of_0_1_0_stays_unchanged_beside_an_old_member(t):
    for release in VERSIONS:
        new, old = members(t, 2, '--save', '3600 1')
        stored.unpack('0.1.0/member-1', new.dir)
        before = files(new)
        with OldMember(release, 2, old.cluster_port):
            assert_refuses(new.start(), old)
            end(new)
        after = files(new)
        true(after == before, 'changed: %s' % sorted(n for n in {*before, *after} if before.get(n) != after.get(n)))


@suite.test
def an_empty_node_does_not_serve_beside_an_old_member(t):
    for release in VERSIONS:
        new, old = members(t, 2)
        with OldMember(release, 2, old.cluster_port):
            assert_refuses(new.start(), old)
            wait_until(lambda: b'LOADING' in run(new, 'DOCTOR')[0], PATIENCE_S, 'DOCTOR finds it', 0.2)


@suite.test
def an_old_member_is_told_what_to_do(t):
    serving, = members(t, 1)
    waiting = members(t, 2)[0]
    stored.unpack('0.1.0/member-1', waiting.dir)
    waiting.start()
    serving.start()
    wait_until(lambda: serves(serving), PATIENCE_S, 'it serves')
    for s in serving, waiting:
        for release in VERSIONS:
            kind, reason = greet(release, 2, s.cluster_port)
            equal(kind, REFUSAL)
            true(b'Upgrade through 0.5.0, or stop all nodes and start them with' in reason, reason)


@suite.test
def a_refusal_by_a_later_release_is_shown_but_does_not_keep_a_member_from_serving(t):
    node, later = members(t, 2)
    stored.unpack('0.2.0/member-1', node.dir)
    with OldMember('0.2.0', 2, later.cluster_port, b'it runs weft 9.0.0, which has another replication protocol'):
        wait_for_trouble(node.start(), 'It has another replication protocol')
        wait_until(lambda: serves(node), PATIENCE_S, 'it serves')


@suite.test
def a_cluster_serves_while_a_member_of_0_2_0_is_away_or_comes_back_unchanged(t):
    new, late = members(t, 2)
    stored.unpack('0.2.0/member-1', new.dir)
    stored.unpack('0.2.0/member-2', late.dir)
    new.start()
    wait_until(lambda: serves(new), PATIENCE_S, 'it serves')
    equal([new.info('cluster')[name] for name in ('cluster_peers', 'cluster_protocol')], ['1', '12'])
    with OldMember('0.2.0', 2, late.cluster_port):
        wait_for_trouble(new, NOT_LINKED)
        stored.assert_holds(new, '0.2.0/member-1')
    late.start()
    assert_merged([new, late], '0.2.0')


if __name__ == '__main__':
    suite.main()
