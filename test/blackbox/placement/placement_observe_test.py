#!/usr/bin/python3
"""What a cluster with a replication factor tells its operator: readiness, DOCTOR's findings, warnings and errors."""
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, end, number  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from placement import DURABLE, KEYS, fill, holders, local_keys, placed, spread  # noqa: E402
from queries import fails, findings  # noqa: E402
from server import free_port  # noqa: E402
import web  # noqa: E402

suite = Suite('observing placement')


def critical_summary(server, cause):
    with server.conn() as c:
        return '\n'.join(f['summary'] for f in findings(c)
                         if (f['cause'], f['severity'], f['until']) == (cause, 'critical', 0))


def stop_and_read_log(cluster, node):
    with open(cluster.nodes[node].log_path, 'rb') as log:  # the stop removes it
        cluster.nodes.pop(node).stop()
        return log.read()


@suite.test
def a_node_is_ready_once_it_has_its_share(t):
    with Cluster(t, 3, QUICK, first=2) as cluster:
        spread(cluster, 1)
        cluster.network.cut(2, 3)
        http_port = free_port()
        new = cluster.add(3, '--http-port', http_port, '--cluster-seeds', cluster.network.address(1),
                          '--cluster-start-wait-ms', 600000, settles=False)
        new.http_port = http_port
        wait_until(lambda: new.conn().call('PING')[0] == '+' and number(cluster, 3, 'partitions_served'), 60,
                   'it serves what it has got from node 1', 0.05)
        answer = web.ask(new, '/health/ready')
        equal((answer.status, answer.body.strip()), (503, b'The node is copying its partitions.'))
        cluster.network.heal()
        wait_until(lambda: web.ask(new, '/health/ready').status == 200, 60, 'it is ready', 0.05)
        equal(number(cluster, 3, 'partitions_served'), number(cluster, 3, 'partitions_assigned'))

        cluster.network.cut(2, 3)
        cluster.call(1, 'CONFIG', 'SET', 'cluster-replication-factor', 'all')
        wait_until(lambda: number(cluster, 3, 'partitions_assigned') == 256, 60, 'it is to take more')
        equal(web.ask(new, '/health/ready').status, 200, 'a later move takes no node out of service')
        cluster.network.heal()


@suite.test
def no_keys_are_missing_while_one_holder_is_left(t):
    with Cluster(t, 3, DURABLE) as cluster:
        spread(cluster, 2)
        end(cluster.nodes[3], in_order=False)
        for node in 1, 2:
            cluster.call(node, 'CONFIG', 'SET', 'cluster-grace-ms', 1000)
        cluster.settle((1, 2), copies=2)
        for node in 1, 2:
            equal((local_keys(cluster, node), number(cluster, node, 'partitions_missing')), (KEYS, 0))
            true(b'KEYS ARE MISSING' not in cluster.nodes[node].log() and
                 b'lacks data of node' not in cluster.nodes[node].log(), 'there is no false alarm')
        cluster.nodes[3].start()


@suite.test
def doctor_finds_partitions_without_a_holder_and_without_their_data(t):
    with placed(t, 2, 1, *DURABLE, '--cluster-grace-ms', 600000) as cluster:
        fill(cluster, 1)
        filled = time.monotonic()
        wait_until(lambda: number(cluster, 1, 'horizon_age_ms') < (time.monotonic() - filled) * 1000, 30, 'a report')
        held = number(cluster, 2, 'partitions_held')
        end(cluster.nodes[2], in_order=False)
        wait_for(lambda: critical_summary(cluster.nodes[1], 'no-holder'),
                 lambda text: 'no holder of %d partitions' % held in text, pause_s=0.2)
        cluster.call(1, 'CONFIG', 'SET', 'cluster-grace-ms', 200)
        wait_for(lambda: critical_summary(cluster.nodes[1], 'missing-keys'),
                 lambda text: 'in %d partitions' % held in text, pause_s=0.2)
        equal(number(cluster, 1, 'partitions_missing'), held)
        cluster.nodes[2].start()
        wait_until(lambda: number(cluster, 1, 'partitions_missing') == 0, 60, 'the holder is back')


@suite.test
def keys_are_missing_also_if_their_holder_was_away_since_the_start(t):
    with placed(t, 2, 1, *DURABLE) as cluster:
        fill(cluster, 1)
        held = number(cluster, 2, 'partitions_held')
        end(cluster.nodes[2], in_order=False)
        end(cluster.nodes[1], in_order=True)
        cluster.nodes[1].start()
        cluster.call(1, 'CONFIG', 'SET', 'cluster-grace-ms', 200)
        wait_for(lambda: number(cluster, 1, 'partitions_missing'), held)
        cluster.nodes[2].start()
        wait_until(lambda: number(cluster, 1, 'partitions_missing') == 0, 60, 'the holder is back')


@suite.test
def a_stop_that_loses_the_only_copy_is_logged(t):
    with placed(t, 3, 2, '--save', '') as cluster:
        true(b'may be lost' not in stop_and_read_log(cluster, 3), 'each partition has another holder')
        cluster.call(1, 'CONFIG', 'SET', 'cluster-replication-factor', 1)
        cluster.settle(copies=1)
        held = number(cluster, 2, 'partitions_held')
        log = stop_and_read_log(cluster, 2)
        true(b'serves %d of its partitions, so their keys may be lost' % held in log, log)


@suite.test
def a_factor_without_a_node_id_is_warned_of(t):
    s = t.start(args=['--cluster-replication-factor', 2])
    true(b'cluster-replication-factor is set but cluster-node-id is not' in s.log(), s.log())


@suite.test
def a_key_is_found_in_the_placement_and_errors_name_their_cause(t):
    with placed(t, 2, 1) as cluster, cluster.nodes[1].conn() as c:
        members = [dict(zip(row[::2], row[1::2])) for row in c('CLUSTER', 'PLACEMENT')]
        for key in 'abcdef':
            partition = c('CLUSTER', 'KEYSLOT', key) // 64
            equal({m[b'id'] for m in members if m[b'partitions'][partition] == ord('S')}, holders(cluster, key))
        fails(c.pipeline([('MULTI',), ('FLUSHDB',), ('SET', 'a', 1), ('EXEC',)])[3], 'CROSSSLOT', 'on all keys')
        fails(c.call('EVAL', "return redis.call('KEYS', '*')", 0), 'ERR', 'cannot use KEYS')


if __name__ == '__main__':
    suite.main()
