"""The section `writes` of bench/run.py: the CPU of all nodes for each write command and pattern (write_cases.py).

The servers are those of topologies.py. One client sends pipelines. The time includes the replication and compaction
that follow, less what the servers use at rest.
"""
import contextlib
import dataclasses
import os
import time
from typing import Iterator

from servers import Spec
from topologies import TOPOLOGIES, Target, start_peer, start_weft
from write_cases import Case, all_cases
from write_load import PIPELINE, VARIANTS, Conn, Load, ReplyError, Variant, applies

LOOK_S = 0.3  # longer than members need to report a change, after which they compact
SETTLE_MOST_S = 30
FULL_MB = 32


@dataclasses.dataclass
class Result:
    topology: str
    case: str
    variant: str
    costs: list[float | str]  # of weft and of the peer: microseconds for a step, or the error that it answered

    def ratio(self) -> float | None:
        ours, theirs = self.costs
        return ours / theirs if isinstance(ours, float) and isinstance(theirs, float) and theirs > 0 else None

    def row(self) -> list[str]:
        ratio = self.ratio()
        return [f'{self.case}, {self.variant}', self.topology,
                *(cost[:40] if isinstance(cost, str) else f'{cost:.1f}' for cost in self.costs),
                '-' if ratio is None else f'{ratio:.2f}']


@dataclasses.dataclass
class Side:
    target: Target
    conn: Conn
    idle_share: float = 0


def settle(sides: list[Side]) -> None:
    """Waits until no side uses much more CPU than at rest."""
    for _ in range(int(SETTLE_MOST_S / LOOK_S)):
        before_ns = [side.target.cpu_ns() for side in sides]
        time.sleep(LOOK_S)
        if all(side.target.cpu_ns() - ns < (side.idle_share + 0.02) * LOOK_S * 1e9
               for side, ns in zip(sides, before_ns)):
            return
    print(f'  warning: the servers are still busy after {SETTLE_MOST_S} s')


def measure_case(sides: list[Side], case: Case, variant: Variant, seconds: float) -> list[float | str]:
    loads = [Load(side.conn, case, variant) for side in sides]
    errors: dict[int, str] = {}

    def on_each_side(steps: int) -> None:
        for index, load in enumerate(loads):
            try:
                if index not in errors:
                    load.run(steps) if steps else load.prepare()
            except ReplyError as error:
                errors[index] = str(error)

    if variant.name != 'full':
        for side in sides:
            side.conn('FLUSHALL')
    on_each_side(0)
    settle(sides)
    before_ns, began = [side.target.cpu_ns() for side in sides], time.monotonic()
    steps = 1
    while time.monotonic() < began + seconds and len(errors) < len(sides):
        on_each_side(steps)
        steps = min(2 * steps, 10 * PIPELINE)
    settle(sides)
    took_ns = (time.monotonic() - began) * 1e9
    return [errors.get(index) or (side.target.cpu_ns() - ns - side.idle_share * took_ns) / 1000 / load.steps
            for index, (side, load, ns) in enumerate(zip(sides, loads, before_ns))]


def fill(target: Target) -> None:
    for server in target.servers:
        server.ask('CONFIG', 'SET', 'maxmemory', f'{FULL_MB}mb', 'maxmemory-policy', 'allkeys-lru')
    count = 3 * (FULL_MB << 20) // 500
    target.run(['--mix', 'set', '--dist', 'sequential', '--value-size', 500, '--pipeline', 64, '--keys', count,
                '--requests', count])


def is_wanted(variable: str, name: str) -> bool:
    return name in os.environ.get(variable, name).split()


def measure(peer: Spec, seconds: float, is_full_set: bool) -> Iterator[list[Result]]:
    """Yields the results of each topology and variant. The two sides of a load share `seconds`."""
    variants = VARIANTS if is_full_set or 'VARIANTS' in os.environ else VARIANTS[:1]
    for topology in (each for each in TOPOLOGIES if is_wanted('TOPOLOGIES', each.name)):
        with contextlib.ExitStack() as stack:
            targets = [start_weft(stack, topology, None)[0], start_peer(stack, peer, topology, None)]
            sides = [Side(target, stack.enter_context(Conn(target.port))) for target in targets]
            time.sleep(2)
            before_ns = [target.cpu_ns() for target in targets]
            time.sleep(2)
            for side, ns in zip(sides, before_ns):
                side.idle_share = (side.target.cpu_ns() - ns) / 2e9
            for variant in (each for each in variants if is_wanted('VARIANTS', each.name)):
                for target in targets if variant.name == 'full' else []:
                    fill(target)
                yield [Result(topology.name, case.name, variant.name, measure_case(sides, case, variant, seconds))
                       for case in all_cases() if is_wanted('COMMANDS', case.name) and applies(case, variant)]


def worst(results: list[Result], count: int) -> list[Result]:
    return sorted((each for each in results if each.ratio()), key=lambda each: -(each.ratio() or 0))[:count]
