#!/usr/bin/env python3
"""What it costs that every node takes writes: nodes of one cluster on this machine, beside the same server alone.

    bench/cluster.py [--rounds 5] [--seconds 1] [--keys 1000000] [--join-keys 5000000] [SECTION ...]      all of them

lag      from a SET on one node to its keyspace event on another: loopback, and 50 ms away (a relay delays the links)
busy     how long a node that runs slow commands or scripts without a break stays behind after --keys SETs on its peer
cpu      CPU of a node for each kind of write, with two peers and alone; and of a peer for it
queue    CPU of a node for RPUSH and LPOP on one queue: alone, with two peers, and behind --keys jobs that one of them
         has not heard of
memory   bytes for a key of 14 + 8 bytes at rest, with a peer and alone; also with a TTL, counters and elements
wire     bytes to each peer for a SET of a 20-byte key and 100 bytes
origins  bytes and CPU for such a SET in a new cluster, and after its members have been started --starts times
compress bytes and CPU for such a SET with cluster-compression and without: values of JSON, and random ones
idle     CPU of a node of three without clients, for 5 seconds at a time: empty, and after --keys keys were written
total    three nodes that take writes to their own keys at once, against three servers that know nothing of each other
away     a node is out of reach while --keys keys change: what the others remember for it, and what its return takes
restart  bytes that travel when a member with --keys keys restarts, and when 100 of them differ after a long absence
join     a node joins --join-keys keys under load: how long it takes, what clients and memory feel; and clients of a
         bystander, a server alone that only shares the machine
spread   --keys keys on six nodes with a replication factor of 2: the fullest node, and what a seventh one moves
"""
import argparse
import concurrent.futures
import contextlib
import os
import random
import re
import socket
import statistics
import sys
import time

from servers import ALL_CORES, ROOT, Server, free_port, weft_spec

sys.path.insert(0, os.path.join(ROOT, 'test', 'support'))
from relay import Network  # noqa: E402
from resp import Conn  # noqa: E402


def percentile(values, share):
    return sorted(values)[min(len(values) - 1, int(len(values) * share))]


class Cluster:
    """Nodes 1 to `size`, all cores for each; links go through a relay if `network` is wanted."""

    def __init__(self, size, network=False, first=None, args=()):
        self.links = [free_port() for _ in range(size)]
        self.network = Network(dict(enumerate(self.links, 1)), free_port) if network else None
        self.reached = [self.network.port(n) for n in range(1, size + 1)] if network else self.links
        self.args, self.nodes = args, []
        for _ in range(first or size):
            self.add()
        self.wait()

    def add(self, is_idle=False):
        node = len(self.nodes) + 1
        seeds = ','.join('127.0.0.1:%d' % port for port in self.reached[:node])
        spec = weft_spec('weft', 1, '--cluster-node-id', str(node), '--cluster-port', str(self.links[node - 1]),
                         '--cluster-announce-bus-port', str(self.reached[node - 1]), '--cluster-seeds', seeds,
                         '--cluster-secret', 'bench', *self.args)
        spec.cores, spec.is_idle = ALL_CORES, is_idle
        self.nodes.append(Server(spec))
        return self.nodes[-1]

    def seconds_to_join(self, is_idle=False):
        began = time.monotonic()
        self.add(is_idle)
        self.wait()
        return time.monotonic() - began

    def wait(self):
        for node in self.nodes:
            while not node.ask('DBSIZE').startswith(':'):
                time.sleep(0.01)

    def wait_settled(self):
        while any(field(node, 'cluster_unsettled_keys') or field(node, 'cluster_backlog_bytes')
                  for node in self.nodes):
            time.sleep(0.05)

    @contextlib.contextmanager
    def paused(self):
        """While another server is measured: nodes that have nothing to do compare their data."""
        self.wait_settled()
        for node in self.nodes:
            node.pause()
        yield
        for node in self.nodes:
            node.resume()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for node in self.nodes:
            node.stop()
        if self.network:
            self.network.close()


def field(node, name, section='cluster'):
    return int(re.search(r'%s:(\d+)' % name, node.ask('INFO', section)).group(1))


def alone():
    spec = weft_spec('alone')
    spec.cores = ALL_CORES
    return Server(spec)


def connect(node):
    s = socket.create_connection(('127.0.0.1', node.port))
    s.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return s


def lags_ms(cluster, count):
    """Of single SETs, with pauses of random length between them."""
    writer, reader = connect(cluster.nodes[0]), connect(cluster.nodes[1])
    reader.sendall(b'SUBSCRIBE __keyspace@0__:lag\r\n')
    reader.recv(4096)
    lags = []
    for i in range(count):
        time.sleep(0.001 * (i % 7))
        began = time.perf_counter()
        writer.sendall(b'*3\r\n$3\r\nSET\r\n$3\r\nlag\r\n$3\r\n%03d\r\n' % (i % 1000))
        reader.recv(4096)
        lags.append((time.perf_counter() - began) * 1000)
        writer.recv(4096)
    return lags


def lag(options):
    for delay_ms in 0, 50:
        with Cluster(2, network=delay_ms > 0, args=['--notify-keyspace-events', 'K$']) as cluster:
            if delay_ms:
                cluster.network.delay_s = delay_ms / 1000
            lags = lags_ms(cluster, 1000 if not delay_ms else 200)
            print('lag      %-12s p50 %6.2f ms   p99 %6.2f ms' % (
                '%d ms away' % delay_ms if delay_ms else 'loopback', percentile(lags, 0.5), percentile(lags, 0.99)))


def busy(options: argparse.Namespace) -> None:
    for command in ('DEBUG', 'SLEEP', 0.02), ('EVAL', 'for i = 1, 3000000 do end', 0):
        with Cluster(2, args=['--enable-debug-command', 'yes']) as cluster, \
                concurrent.futures.ThreadPoolExecutor() as pool:
            writer, slow = cluster.nodes

            def occupy() -> None:
                with Conn(slow.port) as c:
                    while c.pipeline([command, ('DBSIZE',)])[1][1] < options.keys:
                        pass

            clients = [pool.submit(occupy) for _ in range(3)]
            writer.load('--keys', options.keys, '--requests', 0, '--preload=string')
            began = time.monotonic()
            for client in clients:
                client.result()
            print('busy     beside %-5s %.2f s behind' % (command[0], time.monotonic() - began))


WRITES = (('SET', 1, 'set:1', 100000), ('SET', 16, 'set:1', 100000), ('SET EX', 16, 'set:1', 100000),
          ('INCR', 16, 'incr:1', 100000),
          ('HSET', 16, 'hset:1', 1000), ('ZADD', 16, 'zadd:1', 1000), ('push, pop', 16, 'lpush:1,rpop:1', 1000))


def cpu(options):
    def cost(servers, words):
        """For each request, of the first one, which gets them, and of the last one."""
        before = servers[-1].cpu_ns()
        run = servers[0].load(*words, '--duration', options.seconds)['run']
        return run['server_cpu_ns_per_request'], (servers[-1].cpu_ns() - before) / run['requests']

    for name, pipeline, mix, keys in WRITES:
        words = ['--mix', mix, '--keys', keys, '--elements', 100, '--value-size', 64]
        words += ['--ttl', 9999] if name == 'SET EX' else []
        with Cluster(3) as cluster, alone() as other:
            for server in cluster.nodes[0], other:
                server.load(*words, '--requests', 0, '--preload')
            rounds = []
            for _ in range(options.rounds):
                linked, peer = cost(cluster.nodes, words + ['--pipeline', pipeline])
                with cluster.paused():
                    single, _ = cost([other], words + ['--pipeline', pipeline])
                rounds.append((single, linked / single, peer / single))
        shares = [figures[1] for figures in rounds]
        single, linked, peer = map(statistics.median, zip(*rounds))
        print('cpu      %-9s P=%-2d %5.0f ns alone; with two peers %.2f times that (rounds %.2f to %.2f), at each peer '
              '%.2f' % (name, pipeline, single, linked, min(shares), max(shares), peer))


def queue(options):
    words = ['--mix', 'rpush:1,lpop:1', '--keys', 1, '--pipeline', 16]

    def cost(server):
        runs = [server.load(*words, '--duration', options.seconds)['run'] for _ in range(options.rounds)]
        return statistics.median(run['server_cpu_ns_per_request'] for run in runs)

    with alone() as other:
        print('queue    alone                      %6.0f ns' % cost(other))
    with Cluster(3, network=True) as cluster:
        first = cluster.nodes[0]
        print('queue    with two peers             %6.0f ns' % cost(first))
        cluster.wait_settled()
        cluster.network.isolate(3)
        first.load(*words, '--requests', 2 * options.keys)
        print('queue    %7d jobs behind        %6.0f ns; %.1f MB kept about them' % (
            options.keys, cost(first), field(first, 'cluster_unsettled_bytes') / 1e6))
        cluster.network.heal()
        began = time.monotonic()
        cluster.wait_settled()
        print('queue    all have heard of them after %.1f s' % (time.monotonic() - began))


def memory(options):
    count = options.keys // 1000 * 1000
    keys = ['--keys', count, '--key-size', 14, '--value-size', 8, '--dist', 'sequential', '--pipeline', 16]
    elements = ['--keys', count // 1000, '--elements', 1000, '--element-size', 14, '--value-size', 8, '--requests', 0]
    loads = [('string', keys + ['--mix', 'set:1', '--requests', 0, '--preload']),
             ('with TTL', keys + ['--mix', 'set:1', '--ttl', 9999, '--requests', count, '--connections', 1]),
             ('counter', keys + ['--mix', 'incr:1', '--requests', count, '--connections', 1])]
    loads += [(kind, elements + ['--preload=' + kind]) for kind in ('hash', 'set', 'zset', 'list')]
    for name, words in loads:
        with Cluster(2) as cluster, alone() as other:
            used = []
            for server in cluster.nodes[0], other:
                before = server.used_memory()
                server.load(*words)
                time.sleep(1.5)
                cluster.wait_settled()
                used.append((server.used_memory() - before) / count)
        print('memory   %-9s %.1f bytes each with a peer, %.1f alone' % (name, *used))


def wire(options):
    with Cluster(3, network=True, args=['--cluster-compression', 'no']) as cluster:
        before = dict(cluster.network.bytes)
        cluster.nodes[0].load('--mix', 'set:1', '--key-size', 20, '--value-size', 100, '--pipeline', 16,
                              '--requests', 100000)
        cluster.wait_settled()
        for peer in 2, 3:
            sent = cluster.network.bytes[1, peer] - before.get((1, peer), 0)
            print('wire     to node %d    %.0f bytes a SET' % (peer, sent / 100000))


def origins(options):
    words = ['--mix', 'set:1', '--key-size', 20, '--value-size', 100, '--pipeline', 16, '--keys', 3000]
    count = 100000

    def spent(cluster):
        cluster.wait_settled()
        return cluster.network.bytes[1, 2], *(node.cpu_ns() for node in cluster.nodes[:2])

    def cost(cluster):
        before = spent(cluster)
        cluster.nodes[0].load(*words, '--requests', count)
        return [(now - then) / count for now, then in zip(spent(cluster), before)]

    def show(cluster, starts):
        time.sleep(2)  # for the members' reports
        costs = [cost(cluster) for _ in range(options.rounds)]
        print('origins  %4d starts %4.0f bytes a SET; CPU %5.0f ns where it is made, %5.0f at a peer' % (
            starts, *map(statistics.median, zip(*costs))), flush=True)

    def write_everywhere(node):
        with Conn(node.port) as c:
            c.pipeline([('SET', 'start:%d' % i, 1) for i in range(1500)] + [('WAIT', 2, 10000)])

    with Cluster(3, network=True, args=['--cluster-compression', 'no']) as cluster:
        last = cluster.nodes[2]
        for node in cluster.nodes:
            write_everywhere(node)
        show(cluster, 3)
        for _ in range(3, options.starts):
            last.process.terminate()
            last.process.wait()
            last._start()
            cluster.wait()
            write_everywhere(last)
        show(cluster, options.starts)


def idle(options):
    with Cluster(3) as cluster:
        for keys in 0, options.keys:
            if keys:
                cluster.nodes[0].load('--mix', 'set:1', '--keys', keys, '--requests', 0, '--preload=string')
            cluster.wait_settled()
            shares = []
            for _ in range(options.rounds):
                before = sum(node.cpu_ns() for node in cluster.nodes)
                time.sleep(5)
                shares.append('%.2f' % ((sum(node.cpu_ns() for node in cluster.nodes) - before) / 3 / 5e7))
            print('idle     %7d keys: %s %% of a core' % (keys, ', '.join(shares)), flush=True)


def compress(options):
    rng, count = random.Random(1), 100000

    def json():
        return '{"user":%d,"token":"%016x","role":"%s","seen":%d,"language":"en","n":%d}' % (
            rng.randrange(10**6, 10**7), rng.getrandbits(64), rng.choice(['reader', 'writer']),
            1700000000 + rng.randrange(10**5), rng.randrange(10))

    def spent(cluster):
        cluster.wait_settled()
        return cluster.network.bytes[1, 2], *(node.cpu_ns() for node in cluster.nodes)

    def cost(cluster, sets):
        before = spent(cluster)
        with Conn(cluster.nodes[0].port) as c:
            for at in range(0, count, 500):
                c.pipeline(sets[at:at + 500])
        return [(now - then) / count for now, then in zip(spent(cluster), before)]

    for name, value in ('JSON', json), ('random', lambda: rng.randbytes(100)):
        sets = [('SET', 'session:%012d' % rng.randrange(10**6), value()) for _ in range(count)]
        for mode in 'no', 'yes', 'auto':
            with Cluster(2, network=True, args=['--cluster-compression', mode]) as cluster:
                costs = [cost(cluster, sets) for _ in range(options.rounds)]
            print('compress %-6s %-5s %4.0f bytes a SET; CPU %5.0f ns where it is made, %5.0f at the peer' % (
                name, mode, *map(statistics.median, zip(*costs))))


def total(options):
    def load(servers, *words):
        with concurrent.futures.ThreadPoolExecutor() as pool:
            runs = [pool.submit(s.load, '--mix', 'set:1', '--keys', 100000, '--prefix', 'n%d:' % i, *words)
                    for i, s in enumerate(servers)]
            return [run.result() for run in runs]

    def rate(servers, pipeline):
        runs = load(servers, '--pipeline', pipeline, '--duration', options.seconds)
        return sum(run['run']['requests_per_s'] for run in runs)

    def linked_rate(cluster, pipeline):
        """A write counts when all nodes have it."""
        answered, ended = rate(cluster.nodes, pipeline), time.monotonic()
        while any(field(node, 'cluster_backlog_bytes') for node in cluster.nodes):
            time.sleep(0.002)
        return answered * options.seconds / (options.seconds + time.monotonic() - ended)

    with Cluster(3) as cluster, alone() as a, alone() as b, alone() as c:
        for servers in cluster.nodes, [a, b, c]:
            load(servers, '--requests', 0, '--preload=string')
        for pipeline in 1, 16:
            rounds = []
            for _ in range(options.rounds):
                linked = linked_rate(cluster, pipeline)
                with cluster.paused():
                    single = rate([a, b, c], pipeline)
                rounds.append((linked, single, linked / single))
            shares = [figures[2] for figures in rounds]
            print('total    P=%-3d        %.0f writes/s, %.0f by three alone: %.2f  (rounds %.2f to %.2f)' % (
                pipeline, *map(statistics.median, zip(*rounds)), min(shares), max(shares)))


def away(options):
    words = ['--mix', 'set:1', '--dist', 'sequential', '--key-size', 14, '--value-size', 8, '--pipeline', 16]
    with Cluster(4, network=True, first=3) as cluster:
        first = cluster.nodes[0]
        first.load(*words, '--keys', options.keys, '--requests', 0, '--preload=string')
        cluster.wait_settled()
        for changed in 1, 10000, options.keys:
            cluster.network.isolate(3)
            first.load(*words, '--keys', changed, '--requests', changed, '--connections', 1)
            time.sleep(0.5)
            index, ring = (field(first, 'cluster_%s_bytes' % name) / 1e6 for name in ('unsettled', 'backlog'))
            sent = cluster.network.bytes.get((1, 3), 0)
            cluster.network.heal()
            began = time.monotonic()
            cluster.wait_settled()
            print('away     %7d keys changed: %.1f MB index, %.1f MB to be sent; %.1f KB were sent in %.1f s' % (
                changed, index, ring, (cluster.network.bytes[1, 3] - sent) / 1e3, time.monotonic() - began))
        print('away     a copy of all keys takes %.1f s' % cluster.seconds_to_join())


def restart(options):
    def travelled(cluster, act):
        before = sum(cluster.network.bytes.values())
        act()
        cluster.wait()
        return (sum(cluster.network.bytes.values()) - before) / 1e3

    def start_again(node):
        node.process.terminate()
        node.process.wait()
        node._start()

    words = ['--mix', 'set:1', '--dist', 'sequential', '--key-size', 14, '--value-size', 8, '--pipeline', 16]
    with Cluster(2, network=True, args=['--appendonly', 'yes', '--cluster-backlog-size', '1mb']) as cluster:
        first, second = cluster.nodes
        first.load(*words, '--keys', options.keys, '--requests', 0, '--preload=string')
        first.ask('SET', 'last', '1')
        while second.ask('DBSIZE') != first.ask('DBSIZE'):
            time.sleep(0.1)
        cluster.wait_settled()
        print('restart  idle           %.0f KB' % travelled(cluster, lambda: start_again(second)))
        second.process.terminate()
        second.process.wait()
        first.load(*words, '--keys', 100, '--requests', 100000)  # more than the backlog holds
        print('restart  100 keys differ %.0f KB' % travelled(cluster, second._start))


def join(options):
    words = ['--keys', options.join_keys, '--key-size', 14, '--value-size', 8]

    def feel(*servers):
        """Latencies of half a second for each, and the first one's RSS after them."""
        runs = [s.load(*words, '--mix', 'get:1,set:1', '--open-rate', 5000, '--duration', 0.5)['run'] for s in servers]
        return [run['latency_us'] for run in runs], servers[0].rss()

    with Cluster(2, first=1) as cluster, alone() as bystander:
        first = cluster.nodes[0]
        first.load(*words, '--mix', 'set:1', '--requests', 0, '--preload=string')
        cluster.wait_settled()
        before, during = [feel(first, bystander) for _ in range(options.rounds)], []
        with concurrent.futures.ThreadPoolExecutor() as pool:
            joined = pool.submit(cluster.seconds_to_join, options.idle_newcomer)
            while not joined.done():
                during.append(feel(first, bystander))
        print('join     %d keys in %.1f s, %.0f MB more' % (
            options.join_keys, joined.result(), (max(rss for _, rss in during) - before[-1][1]) / 1e6))
        for i, who in enumerate(['the node', 'a bystander']):
            for name in 'p50', 'p90', 'p99':
                quiet, busy = (statistics.median(us[i][name] for us, _ in runs) for runs in (before, during))
                print('join     %-11s  %s %5.0f us, %5.0f before: %.2f' % (who, name, busy, quiet, busy / quiet))


def spread(options):
    def place():
        while (sum(field(node, 'cluster_partitions_held') for node in cluster.nodes) != 2 * 256 or
               any(field(node, 'cluster_partitions_moving') for node in cluster.nodes)):
            time.sleep(0.2)
        return [int(re.search(r'keys=(\d+)', node.ask('INFO', 'keyspace')).group(1)) for node in cluster.nodes]

    def copied():
        return sum(field(node, 'cluster_repaired_keys') for node in cluster.nodes)

    with Cluster(7, first=1, args=['--cluster-replication-factor', '2']) as cluster:
        cluster.nodes[0].load('--keys', options.keys, '--requests', 0, '--preload=string')
        for _ in range(5):
            cluster.seconds_to_join()
        print('spread   the fullest of 6 nodes has %.2f times a third of the keys' % (max(place()) / options.keys * 3))
        before = copied()
        cluster.seconds_to_join()
        place()
        print('spread   a seventh moves %.2f times its share' % ((copied() - before) / (options.keys * 2 / 7)))


SECTIONS = {f.__name__: f for f in (lag, busy, cpu, queue, memory, wire, origins, compress, idle, total, away, restart,
                                    join, spread)}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--rounds', type=int, default=5)
    parser.add_argument('--seconds', type=float, default=1)
    parser.add_argument('--keys', type=int, default=1000000)
    parser.add_argument('--join-keys', type=int, default=5000000)
    parser.add_argument('--starts', type=int, default=100)
    parser.add_argument('--idle-newcomer', action='store_true',
                        help='join: it takes no core from the node or the load, as if it had a machine of its own')
    parser.add_argument('section', nargs='*', choices=[[], *SECTIONS])
    options = parser.parse_args()
    for name in options.section or SECTIONS:
        SECTIONS[name](options)


if __name__ == '__main__':
    main()
