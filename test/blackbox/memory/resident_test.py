#!/usr/bin/python3
"""A full cache keeps its bound on resident memory while it is overwritten at full speed."""
import contextlib
import itertools
import os
import random
import resource
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster, at_once, direct_members, number  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from peaks import LIMIT_MB, MemoryGroup, check_peak, starved  # noqa: E402
import resp  # noqa: E402

suite = Suite('resident')
MB = 1 << 20
CACHE = ('--maxmemory', LIMIT_MB << 20, '--maxmemory-policy', 'allkeys-lru', '--save', '')
BACKLOG_MB = min(256, LIMIT_MB // 4)
VALUE = random.Random(1).randbytes(100000)
SIZES = 4000, 1500, 100000  # new sizes do not fit into what eviction frees, so defragmentation runs too


def overwrite(server, sizes=SIZES, total_mb=2 * LIMIT_MB):
    """Writes that much of each size, in pipelines of 1 MB."""
    prefix = os.urandom(4).hex()
    with server.conn(timeout=120) as c:
        for size in sizes:
            count = (1 << 20) // size
            requests = b''.join(resp.encode(('SET', '%s:%d:@batch@:%d' % (prefix, size, i), VALUE[:size]))
                                for i in range(count))
            for batch in range(total_mb):
                c.send_raw(requests.replace(b'@batch@', b'%07d' % batch))
                equal({c.read() for _ in range(count)}, {('+', b'OK')})


def check_members(cluster, what):
    for node, server in cluster.nodes.items():
        check_peak(server, '%s, node %d' % (what, node), BACKLOG_MB)


def wait_replicated(cluster):
    """Peers evict independently, so their keys need not be equal."""
    for node, server in cluster.nodes.items():
        with server.conn(timeout=120) as c:
            c('SET', 'last:%d' % node, 1)
            equal(c('WAIT', len(cluster.nodes) - 1, 100000), len(cluster.nodes) - 1)


def overwrite_everywhere(t, topology, size):
    with Cluster(t, size, [*CACHE, '--topology', topology]) as cluster:
        at_once(lambda node: overwrite(cluster.nodes[node], total_mb=2 * LIMIT_MB // size), cluster.nodes)
        true(sum(int(server.info()['evicted_keys']) for server in cluster.nodes.values()) > 0, 'it was full')
        check_members(cluster, topology)


@suite.test
def all_nodes_of_active_active_write(t):
    overwrite_everywhere(t, 'active-active', 3)


@suite.test
def all_nodes_of_partitioned_write(t):
    overwrite_everywhere(t, 'partitioned', 3)


@suite.test
def all_nodes_of_consistent_write(t):
    overwrite_everywhere(t, 'consistent', 3)


@suite.test
def the_metadata_that_an_absent_member_holds_up_is_bounded(t):
    with Cluster(t, 2, [*CACHE, '--topology', 'active-active']) as cluster:
        server = cluster.nodes[1]
        overwrite(server, [400], LIMIT_MB)
        with cluster.nodes[2].suspended():
            overwrite(server, [400], 3 * LIMIT_MB)
            check_peak(server, 'small values', BACKLOG_MB)
        wait_replicated(cluster)
        check_members(cluster, 'after the absence')


@suite.test
def metadata_beyond_its_allowance_counts_as_data(t):
    with Cluster(t, 2, ['--maxmemory', '48mb', '--cluster-backlog-size', '12mb']) as cluster:
        server = cluster.nodes[1]
        overwrite(server, [100000], 24)
        cluster.lose(2)
        with server.conn() as c:
            def charged_bytes():
                """None until the gauges agree."""
                info = {name: int(value) for name, value in server.info().items() if value.isdigit()}
                charged = info['cluster_memory_bytes'] - info['mem_not_counted_for_evict']
                return charged if charged == max(0, info['cluster_unsettled_bytes'] - 3 * MB) else None

            def edit(numbers=itertools.count()):
                before = number(cluster, 1, 'unsettled_bytes')
                c.pipeline([('SETRANGE', 'edited:%d' % next(numbers), 0, VALUE[:1000])] * 300)
                wait_until(lambda: number(cluster, 1, 'unsettled_bytes') > before, 60, 'the gauge rises')

            wait_until(lambda: edit() or (charged_bytes() or 0) > 3 * MB, 60, 'the edits count')
            c('CONFIG', 'SET', 'maxmemory', int(server.info()['used_memory']) -
              int(server.info()['mem_not_counted_for_evict']) - MB)
            wait_until(lambda: c.call('SET', 'more', 1)[1].startswith(b'OOM'), 60, 'it is full')
            equal(number(cluster, 1, 'silent_members'), 0)
            wait_until(lambda: cluster.peer(1, 2)['link'] != 'up', 60, 'it has lost the link')
            c('CLUSTER', 'FORGET', 2)
            wait_until(lambda: c.call('SET', 'more', 1) == ('+', b'OK'), 60, 'compaction makes room')


@contextlib.contextmanager
def many_clients(server, count):
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(server.conn(timeout=120)) for _ in range(count)]


@suite.test
def sockets_beyond_their_allowance_count_as_data(t):
    """The allowance is 9 MB, or 4,608 sockets."""
    def other_bytes():
        info = server.info('memory')
        return int(info['used_memory']) - int(info['mem_clients_normal'])

    server = t.start(['--maxmemory', '32mb'], shards=1)
    before = other_bytes()
    with many_clients(server, 4500):
        wait_until(lambda: int(server.info()['connected_clients']) > 4500, 60, 'they are accepted')
        true(other_bytes() < before + MB, 'these are in the pool')
        with many_clients(server, 1500):
            wait_until(lambda: other_bytes() > before + 2 * MB, 60, 'the others count')
    wait_until(lambda: other_bytes() < before + MB, 60, 'they have gone')


@suite.test
def the_kernel_kills_no_member_at_the_advised_limit(t):
    """A cgroup also counts page tables and sockets. The node gets the requests of all clients at once."""
    limit_mb = 64
    with MemoryGroup(int(1.25 * limit_mb + 32 + limit_mb / 4)) as group:
        members = [t.start([*CACHE, '--maxmemory', limit_mb * MB, *args], start=False)
                   for args in direct_members(2).values()]      # a relay cannot run beside so many sockets
        server, peer = members
        server.prefix = group.prefix
        try:
            at_once(lambda member: member.start(), members)
            cluster = Cluster.of(*members)
            cluster.settle()
            overwrite(server, [4000], limit_mb)
            with peer.suspended():
                overwrite(server, [1500], limit_mb // 2)
            with many_clients(server, 3000) as clients:
                for size in 200, 800, 3000:
                    with server.suspended():
                        for i, c in enumerate(clients):
                            c.send([('SET', '%d:%d' % (size, i), VALUE[:size], 'GET')])
                    equal({c.read()[1] for c in clients}, {None})
            wait_replicated(cluster)
            check_peak(server, 'in a cgroup', limit_mb / 4, limit_mb)
            t.stop_all()
        finally:
            equal(group.kills(), 0, 'processes that the kernel has killed')


@suite.test
def metadata_is_bounded_over_a_slow_line_beside_home_keys_and_during_a_copy(t):
    with Cluster(t, 3, [*CACHE, '--cluster-home-keys', 'home:*']) as cluster:
        server = cluster.nodes[1]
        cluster.network.delay_between({1: 'a', 2: 'b', 3: 'b'}, 0.04)
        cluster.lose(3)
        overwrite(server, [400], 2 * LIMIT_MB)
        wait_until(lambda: server.conn().call('SET', 'home:key', 1) == ('+', b'OK'), 60, 'there is a home')
        cluster.add(3, settles=False)
        overwrite(server, [400], LIMIT_MB)
        wait_replicated(cluster)
        check_members(cluster, 'small values')


def overwrite_starved(writer, server):
    """The thread that returns freed pages to the kernel gets almost no CPU time."""
    overwrite(writer, SIZES[:1])
    with starved(server, 'weft-pages'):
        overwrite(writer, SIZES[1:])


@suite.test
def writes_wait_for_freed_pages_alone_and_on_a_replica(t):
    server = t.start(CACHE)
    overwrite_starved(server, server)
    check_peak(server, 'alone')
    server = t.start(CACHE)
    replica = t.start([*CACHE, '--replicaof', '127.0.0.1', server.port])
    wait_until(lambda: replica.info('replication')['master_link_status'] == 'up', 60, 'the full sync has ended')
    overwrite_starved(server, replica)
    c = server.conn(timeout=120)
    equal(c.pipeline([('SET', 'last', 1), ('WAIT', 1, 100000)])[1], (':', 1))
    check_peak(server, 'a primary')
    check_peak(replica, 'its replica')


@suite.test
def they_wait_on_a_peer_and_on_home_keys(t):
    with Cluster(t, 2, CACHE) as cluster:
        overwrite_starved(cluster.nodes[1], cluster.nodes[2])
        wait_replicated(cluster)
        check_members(cluster, 'a starved peer')
    with Cluster(t, 1, [*CACHE, '--cluster-home-keys', '*']) as cluster:
        overwrite_starved(cluster.nodes[1], cluster.nodes[1])
        check_members(cluster, 'home keys')


@suite.test
def they_wait_over_a_slow_line_and_when_cut_off(t):
    with Cluster(t, 2, CACHE) as cluster:
        server = cluster.nodes[1]
        cluster.network.delay_between({1: 'a', 2: 'b'}, 0.04)
        overwrite_starved(server, server)
        check_members(cluster, 'over a slow line')
        cluster.network.isolate(1)
        overwrite_starved(server, server)
        cluster.heal()
        wait_replicated(cluster)
        check_members(cluster, 'after a split')


@suite.test
def they_wait_on_a_member_that_is_still_copying(t):
    with Cluster(t, 2, [*CACHE, '--cluster-start-wait-ms', 200],
                 each=lambda node: ('--save', '3600 1') * (node == 1)) as cluster:
        server = cluster.nodes[1]
        server.stop(keeps_dir=True)
        overwrite(cluster.nodes[2], SIZES[1:2])
        cluster.network.isolate(1)
        server.start()
        wait_until(lambda: server.conn().call('EXISTS', 'old') == (':', 0), 60, 'it serves without the data')
        with starved(server, 'weft-pages'):
            overwrite(server, SIZES[:1])
            cluster.heal(settles=False)
            overwrite(cluster.nodes[2], SIZES[2:])
        wait_replicated(cluster)
        check_members(cluster, 'while copying')


if __name__ == '__main__':
    suite.main()
