"""The section `topologies` of bench/run.py: clients without a pipeline, on each topology with its defaults.

The peer is a primary with replicas, which keep as many copies under the same `appendfsync`. Unlike `consistent`, it
does not wait for them. All servers and the load share all cores. With TLS, the links between the servers use it too.
"""
import contextlib
import dataclasses
import os
import statistics
import subprocess
import tempfile
import time
from typing import Callable, Iterator

from servers import ALL_CORES, ROOT, WEFT, Server, Spec, free_port

Figures = dict[str, float]
Words = list[object]

KEYS = 20000
MIXED = 'get:9,set:1'
LOADS: dict[str, Words] = {
    'GET, 1 client': ['--mix', 'get', '--connections', 1],
    'SET, 1 client': ['--mix', 'set', '--connections', 1],
    '9 GET to 1 SET, 50 clients': ['--mix', MIXED, '--connections', 50],
    'SET, 50 clients': ['--mix', 'set', '--connections', 50],
    '9 GET to 1 SET, 2,000/s': ['--mix', MIXED, '--open-rate', 2000],
}
IDLE = 'idle'
SETTLING_S = 2


@dataclasses.dataclass(frozen=True)
class Topology:
    name: str
    nodes: int
    copies: int
    fsync: str


TOPOLOGIES = [Topology('single', 1, 1, 'everysec'), Topology('consistent', 3, 3, 'always'),
              Topology('active-active', 3, 3, 'everysec'), Topology('partitioned', 3, 2, 'everysec')]


class DurableServer(Server):
    """It keeps its own defaults for persistence. Clients of the load use `load_port`."""

    def __init__(self, binary: str, words: Words, certificates: str | None) -> None:
        spec = Spec(os.path.basename(binary), binary, map(str, words))
        spec.cores = ALL_CORES
        tls_port = free_port() if certificates else 0
        if certificates:
            spec.args += ['--tls-port', str(tls_port), '--tls-cert-file', certificates + '/node.crt', '--tls-key-file',
                          certificates + '/node.key', '--tls-ca-cert-file', certificates + '/ca.crt',
                          '--tls-auth-clients', 'no']
        super().__init__(spec)
        self.load_port: int = tls_port or self.port

    def _arguments(self, folder: str) -> list[str]:
        return ['--port', str(self.port), '--bind', '127.0.0.1', '--dir', folder, *self.spec.args]

    def field(self, name: str) -> str:
        return str(self.ask('INFO', 'everything').partition('\n' + name + ':')[2].partition('\r')[0])


@dataclasses.dataclass(frozen=True)
class Target:
    """A port on one of several servers, whose CPU time counts together."""
    name: str
    servers: list[DurableServer]
    port: int
    has_tls: bool

    def cpu_ns(self) -> int:
        return sum(server.cpu_ns() for server in self.servers)

    def run(self, words: Words) -> Figures:
        before_ns = self.cpu_ns()
        report = self.servers[0].load('--port', self.port, *(['--tls'] if self.has_tls else []), '--keys', KEYS, *words,
                                      cores=ALL_CORES)['run']
        return {'cpu_us': (self.cpu_ns() - before_ns) / 1000 / report['requests'],
                'requests_per_s': report['requests_per_s'],
                'p50_us': report['latency_us']['p50'], 'p99_us': report['latency_us']['p99']}


def wait_until(condition: Callable[[], bool], what: str) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        if time.monotonic() > deadline:
            raise SystemExit('not within a minute: ' + what)
        time.sleep(0.1)


def start_weft(stack: contextlib.ExitStack, topology: Topology, certificates: str | None) -> list[Target]:
    links = [free_port() for _ in range(topology.nodes)]
    replica_ports = [free_port() for _ in links]
    nodes = []
    for index, link in enumerate(links):
        words: Words = ['--topology', topology.name, *os.environ.get('WEFT_ARGS', '').split()]
        if topology.nodes > 1:
            words += ['--cluster-node-id', index + 1, '--cluster-port', link, '--cluster-secret', 'for this benchmark',
                      '--cluster-seeds', ','.join(f'127.0.0.1:{port}' for port in links),
                      '--tls-cluster', 'yes' if certificates else 'no']
        if topology.name == 'consistent':
            words += ['--cluster-replica-reads', 'yes', '--sentinel-port', free_port(), '--sentinel-replica-port',
                      replica_ports[index], '--tls-sentinel', 'yes' if certificates else 'no']
        nodes.append(stack.enter_context(DurableServer(WEFT, words, certificates)))
    wait_until(lambda: all(node.ask('DBSIZE').startswith(':') for node in nodes), 'the nodes serve')
    if topology.name != 'consistent':
        return [Target(topology.name, nodes, nodes[0].load_port, bool(certificates))]
    wait_until(lambda: all(node.field('cluster_home_voter') == '1' for node in nodes), 'all nodes vote')
    home = int(nodes[0].field('cluster_home')) - 1
    ports = {'at the home': nodes[home].load_port, 'through another node': nodes[home - 1].load_port,
             'replica reads': replica_ports[home - 1]}
    return [Target(f'consistent, {way}', nodes, port, bool(certificates)) for way, port in ports.items()]


def start_peer(stack: contextlib.ExitStack, peer: Spec, topology: Topology, certificates: str | None) -> Target:
    words: Words = ['--appendonly', 'yes', '--appendfsync', topology.fsync, '--repl-diskless-sync-delay', 0]
    primary = stack.enter_context(DurableServer(peer.binary, words, certificates))
    words += ['--replicaof', '127.0.0.1', primary.load_port, *(['--tls-replication', 'yes'] if certificates else [])]
    replicas = [stack.enter_context(DurableServer(peer.binary, words, certificates))
                for _ in range(topology.copies - 1)]
    wait_until(lambda: all(each.field('master_link_status') == 'up' for each in replicas), 'the replicas follow')
    return Target(peer.name, [primary, *replicas], primary.load_port, bool(certificates))


def measure_idle(targets: list[Target], seconds: float) -> dict[str, Figures]:
    """`cpu_us` is for a millisecond."""
    time.sleep(SETTLING_S)
    before_ns = [target.cpu_ns() for target in targets]
    time.sleep(seconds)
    return {target.name: {'cpu_us': (target.cpu_ns() - ns) / 1e6 / seconds} for target, ns in zip(targets, before_ns)}


def measure_load(targets: list[Target], words: Words, rounds: int, seconds: float) -> dict[str, Figures]:
    runs = [[target.run([*words, '--duration', seconds]) for target in targets] for _ in range(rounds)]
    return {target.name: {key: statistics.median(run[index][key] for run in runs) for key in runs[0][index]}
            for index, target in enumerate(targets)}


def measure(peer: Spec, rounds: int, seconds: float) -> Iterator[tuple[str, dict[str, dict[str, Figures]]]]:
    """Yields a title, and the figures of each load for the peer and then for each way into weft."""
    wanted = os.environ.get('TOPOLOGIES', '').split()
    with tempfile.TemporaryDirectory(prefix='weft-bench-') as directory:
        subprocess.run([os.path.join(ROOT, 'test', 'certificates.sh'), directory, 'node'], check=True)
        for transport in os.environ.get('TRANSPORTS', 'tcp tls').split():
            certificates = directory if transport == 'tls' else None
            for topology in (each for each in TOPOLOGIES if not wanted or each.name in wanted):
                with contextlib.ExitStack() as stack:
                    targets = [start_peer(stack, peer, topology, certificates),
                               *start_weft(stack, topology, certificates)]
                    for target in targets[:2]:
                        target.run(['--mix', 'set', '--preload', '--requests', 1])
                    results = {IDLE: measure_idle(targets[:2], rounds * seconds)}
                    results |= {name: measure_load(targets, words, rounds, seconds) for name, words in LOADS.items()}
                yield f'{topology.name} over {transport.upper()}', results


def rows_of(results: dict[str, dict[str, Figures]], peer: str) -> list[list[str]]:
    return [[load, name, f'{figures["cpu_us"]:.1f}', f'{figures["cpu_us"] / by_target[peer]["cpu_us"]:.2f}',
             *(f'{figures[key]:.0f}' if key in figures else '-' for key in ('requests_per_s', 'p50_us', 'p99_us'))]
            for load, by_target in results.items() for name, figures in by_target.items()]
