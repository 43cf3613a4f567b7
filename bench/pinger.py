"""How long a server keeps a client waiting, without what the machine adds.

    with Pinger(server) as pinger:
        ...
    max(ms for began, ms in pinger.trips)

Two things are taken off a round trip. One is the time for which the client, and the server's thread that waited
longest, were ready but had no CPU (the kernel's schedstat). The other is the time for which a CPU stood still: the host
of a virtual machine takes one away for 10 ms and more, and the guest's scheduler knows nothing of it.

All times are those of time.time().
"""
import bisect
import contextlib
import multiprocessing
import os
import time
from collections.abc import Iterable, Iterator, Sequence
from multiprocessing.connection import Connection
from typing import IO, Any

Span = tuple[float, float]
TICK_S = 0.001
LATE_S = 0.0005     # a sleep that ends so much later was held up


def waited_s(schedstat: IO[str]) -> float:
    """How long a thread was ready to run but had no CPU, so far."""
    return int(os.pread(schedstat.fileno(), 100, 0).split()[1]) / 1e9


class Watcher:
    """Runs a generator in a process of its own, so that no interpreter's lock delays it. It gives one item, or None,
    for each step, and has made its first when this returns."""

    def __init__(self, steps: Iterator[Any]) -> None:
        context = multiprocessing.get_context('fork')
        self._ends: Any = context.RawValue('b', False)
        self._pipe, theirs = context.Pipe(duplex=False)
        self._process = context.Process(target=self._run, args=(steps, theirs, os.getpid()), daemon=True)
        self._process.start()
        theirs.close()
        self._pipe.recv()

    def _run(self, steps: Iterator[Any], pipe: Connection, parent: int) -> None:
        next(steps)
        pipe.send(None)
        items = []
        while not self._ends.value and os.getppid() == parent:
            item = next(steps)
            if item:
                items.append(item)
        pipe.send(items)

    def stop(self) -> list[Any]:
        """The items."""
        self._ends.value = True
        with self._pipe:
            items = self._pipe.recv()
        self._process.join()
        return items


def stalls_of(cpu: int) -> Iterator[Span | None]:
    """Sleeps on it, and tells from when to when it was neither woken nor waiting for others. Without the right to go
    before all others it misses what happens while it waits for them."""
    os.sched_setaffinity(0, {cpu})
    with contextlib.suppress(PermissionError):
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    with open('/proc/thread-self/schedstat') as own:
        then, waited = time.time(), waited_s(own)
        while True:
            time.sleep(TICK_S)
            now, waits = time.time(), waited_s(own)
            ended = now - (waits - waited)
            yield (then, ended) if ended - then > TICK_S + LATE_S else None
            then, waited = now, waits


def united(spans: Iterable[Span]) -> list[Span]:
    """In order, and apart."""
    out: list[Span] = []
    for began, ended in sorted(spans):
        if out and began <= out[-1][1]:
            began, earlier = out.pop()
            ended = max(ended, earlier)
        out.append((began, ended))
    return out


def overlap_s(spans: list[Span], began: float, ended: float) -> float:
    near = spans[max(0, bisect.bisect(spans, (began,)) - 1):bisect.bisect(spans, (ended,))]
    return sum(max(0, min(ended, last) - max(began, first)) for first, last in near)


def waits_of(pid: int, files: dict[str, Any]) -> dict[str, float]:
    """waited_s() of each thread that a client may have to wait for. `files` keeps them open; threads come and go."""
    waits = {}
    for task in os.listdir('/proc/%d/task' % pid):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if task not in files:
                folder = '/proc/%d/task/%s/' % (pid, task)
                with open(folder + 'comm') as name:
                    files[task] = name.read().strip() != 'weft-pages' and open(folder + 'schedstat')
            if files[task]:
                waits[task] = waited_s(files[task])
    return waits


def round_trips(server: Any, command: Sequence[str]) -> Iterator[tuple[float, float, float]]:
    """When each began and ended, and how many seconds of it were spent waiting for a CPU."""
    files: dict[str, Any] = {}
    with server.conn(timeout=100) as c, open('/proc/thread-self/schedstat') as own:
        while True:
            before, waited = waits_of(server.pid, files), waited_s(own)
            began = time.time()
            c(*command)
            ended = time.time()
            waited = waited_s(own) - waited
            waited += max(now - before.get(task, 0) for task, now in waits_of(server.pid, files).items())
            yield began, ended, waited
            time.sleep(0.0002)


class Pinger:
    """A client that sends one command again and again during the block. Then `trips` has when each began, and its
    ms."""

    def __init__(self, server: Any, command: Sequence[str] = ('PING',)) -> None:
        self._steps = round_trips(server, command)

    def __enter__(self) -> 'Pinger':
        self._cpus = [Watcher(stalls_of(cpu)) for cpu in os.sched_getaffinity(0)]
        self._client = Watcher(self._steps)
        return self

    def __exit__(self, *_: object) -> None:
        try:
            trips = self._client.stop()
        finally:
            stalls = united(span for cpu in self._cpus for span in cpu.stop())
        self.trips = [(began, max(0, ended - began - waited - overlap_s(stalls, began, ended)) * 1000)
                      for began, ended, waited in trips]

    def worst_ms(self) -> float:
        return max((ms for _, ms in self.trips), default=0)
