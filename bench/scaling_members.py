"""Runs one row of `bench/scaling.py --cluster` on one cluster, and measures what it costs the members."""
import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from enum import Enum
from typing import Any, Iterator, Sequence

from cluster import Cluster, Conn  # type: ignore[attr-defined]  # mypy finds tools/cluster.py
from scaling_writes import Job, Row

FILL_PIPELINE = 500
PIPELINE = 20       # at every size, so that the client does not make iterations longer
POLL_S = 0.1
WATCH_S = 0.003
BUSY_NS = 300000    # of CPU time in WATCH_S


class Situation(Enum):
    ONE_WRITER = 'one-writer'   # node 1 of 2 writes
    CROSSING = 'crossing'       # both write the same key while their link stands still
    DEAD_PEER = 'dead-peer'     # node 1 of 3 writes after node 3 was killed, so nothing becomes stable


@dataclass(frozen=True)
class Waits:
    rest_s: float       # at least, before and after the job
    patience_s: float   # for one reply, and for the members to become stable


@dataclass
class Cost:
    """From the first write to the end of the rest that follows."""
    cpu_ms: float           # of all running members
    sent_kb: float          # likewise
    rss_mb: float           # the peak of any member
    added_rss_mb: float     # likewise, above its RSS at the start
    iteration_ms: float     # the longest of any member


class Member:
    """A node's connection, and its cost since begin()."""

    def __init__(self, node_id: int, server: Any, conn: Any) -> None:
        self.node_id, self.server, self.conn = node_id, server, conn
        self.begin()

    def begin(self) -> None:
        self.peak_rss = 0
        self.poll()
        self.first_sent_bytes, self.first_cpu_ns, self.first_rss = self.sent_bytes, self.cpu_ns, self.peak_rss

    def poll(self) -> None:
        lines = self.conn('INFO', 'cluster').decode().splitlines()
        self.info = dict(line.split(':', 1) for line in lines if ':' in line)
        self.sent_bytes: int = int(self.info['cluster_sent_bytes'])
        self.cpu_ns: int = self.server.cpu_ns()
        self.peak_rss = max(self.peak_rss, self.server.rss())

    def is_stable(self) -> bool:
        return self.info['cluster_unsettled_keys'] == self.info['cluster_backlog_bytes'] == '0'

    def run(self, lines: Sequence[str], size: int, numbers: range = range(1, 2), pipeline: int = PIPELINE) -> None:
        for at in range(0, len(numbers) if lines else 0, pipeline):
            commands = [line.format(i=i, size=size, node=self.node_id).split()
                        for i in numbers[at:at + pipeline] for line in lines]
            for command, (kind, reply) in zip(commands, self.conn.pipeline(commands)):
                if kind == '-':
                    raise RuntimeError(f'{" ".join(command)}: {reply.decode()}')

    def wait_delivered(self) -> None:
        self.conn('WAIT', 1, 0)


def rest(members: Sequence[Member], waits: Waits, until_stable: bool) -> None:
    began = time.monotonic()
    while True:
        for member in members:
            member.poll()
        passed_s = time.monotonic() - began
        if passed_s >= waits.rest_s and (not until_stable or all(member.is_stable() for member in members)):
            return
        if passed_s > waits.rest_s + waits.patience_s:
            raise TimeoutError('the members did not become stable')
        time.sleep(POLL_S)


def longest_iteration_ns(servers: Sequence[Any], done: threading.Event, patience_s: float) -> int:
    """The most CPU time that a server used around one PING, which misses the first few milliseconds of an iteration.
    Only a busy server gets a PING, so that watching adds little to its cost.

    INFO's eventloop_duration_max would not do: it is wall time, and omits merges in an iteration without commands."""
    longest_ns = 0
    with contextlib.ExitStack() as stack:
        conns = [stack.enter_context(Conn(server.port, timeout=patience_s)) for server in servers]
        seen_ns = [server.cpu_ns() for server in servers]
        while not done.wait(WATCH_S):
            for i, server in enumerate(servers):
                earlier_ns, seen_ns[i] = seen_ns[i], server.cpu_ns()
                if seen_ns[i] - earlier_ns > BUSY_NS:
                    conns[i]('PING')
                    longest_ns = max(longest_ns, server.cpu_ns() - seen_ns[i])
    return longest_ns


def bursts(row: Row, size: int) -> Iterator[range]:
    """The writes of a burst are delivered before the next begins. Many writes form one burst, so they pile up."""
    numbers = range(1, row.count(size) + 1)
    length = PIPELINE if row.job is Job.FEW else len(numbers)
    return (numbers[at:at + length] for at in range(0, len(numbers), length))


class Trial:
    """A fresh cluster for one measurement. `stack` ends it."""

    def __init__(self, situation: Situation, waits: Waits, stack: contextlib.ExitStack) -> None:
        self.situation, self.waits = situation, waits
        self.cluster = stack.enter_context(Cluster(3 if situation is Situation.DEAD_PEER else 2,
                                                   network=situation is Situation.CROSSING))
        self.members = [Member(node_id, server, stack.enter_context(Conn(server.port, timeout=waits.patience_s)))
                        for node_id, server in enumerate(self.cluster.nodes, 1)]

    def measure(self, row: Row, size: int) -> Cost:
        """Raises TimeoutError if a member outlasts the patience."""
        members = self.members
        self._fill(row, size)
        rest(members, self.waits, until_stable=True)
        if self.situation is Situation.DEAD_PEER:
            members.pop().server.stop()
        for member in members:
            member.begin()
        done = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            iteration_ns = pool.submit(longest_iteration_ns, [m.server for m in members], done, self.waits.patience_s)
            try:
                for numbers in bursts(row, size):
                    self._write(row, size, numbers)
                rest(members, self.waits, until_stable=self.situation is not Situation.DEAD_PEER)
            finally:
                done.set()
        return Cost(cpu_ms=sum(m.cpu_ns - m.first_cpu_ns for m in members) / 1e6,
                    sent_kb=sum(m.sent_bytes - m.first_sent_bytes for m in members) / 1e3,
                    rss_mb=max(m.peak_rss for m in members) / 1e6,
                    added_rss_mb=max(m.peak_rss - m.first_rss for m in members) / 1e6,
                    iteration_ms=iteration_ns.result() / 1e6)

    def _fill(self, row: Row, size: int) -> None:
        first = self.members[0]
        first.run(row.data.first, size)
        first.run(row.data.each, size, range(1, size + 1), FILL_PIPELINE)
        first.run(row.data.last, size)
        first.conn('WAIT', len(self.members) - 1, 0)

    def _write(self, row: Row, size: int, numbers: range) -> None:
        crosses = self.situation is Situation.CROSSING
        writers = self.members if crosses else self.members[:1]
        if crosses:
            self.cluster.network.cut(1, 2)
        for writer in writers:
            writer.run(row.writes_of(writer.node_id), size, numbers)
        if crosses:
            self.cluster.network.heal()
        for writer in writers:
            writer.wait_delivered()
