"""Sends the steps of write_cases.py to a server. Each variant differs from `small` in one respect."""
import dataclasses
import os
import random
import sys
from typing import Sequence

from write_cases import Case, commands_of, commands_to_fill

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'test', 'support'))
from resp import Conn, ReplyError, plain  # noqa: E402

__all__ = ['PIPELINE', 'VARIANTS', 'Conn', 'Load', 'ReplyError', 'Variant', 'applies']
Command = Sequence[str | bytes]

PIPELINE = 96  # commands
SCRIPT = ('local at = 1 while at <= #ARGV do local last = at + ARGV[at] '
          'redis.call(unpack(ARGV, at + 1, last)) at = last + 1 end')


@dataclasses.dataclass(frozen=True)
class Variant:
    name: str
    keys: int = 500  # 0: each step has a new one
    size: int = 10  # elements of each


VARIANTS = [Variant('small'), Variant('new', keys=0), Variant('large', keys=2, size=10000), Variant('multi'),
            Variant('script'), Variant('full')]


def applies(case: Case, variant: Variant) -> bool:
    if variant.name in ('multi', 'script') and case.step.startswith('MULTI'):
        return False
    if variant.name == 'script':
        return not any(word in case.step for word in ('EVAL', 'FUNCTION'))
    if variant.name == 'full':
        return 'FLUSH' not in case.step
    return case.creates if variant.name == 'new' else variant.name != 'large' or case.type not in ('none', 'counter')


class Load:
    """The steps of one case on one side. Both sides get the same commands."""

    def __init__(self, conn: Conn, case: Case, variant: Variant) -> None:
        self.conn, self.case, self.variant = conn, case, variant
        self.random = random.Random(1)
        self.steps = 0
        self.dump = b''

    def key(self, number: int) -> str:
        return f'{{{self.case.name}{number}}}'

    def send(self, commands: Sequence[Command]) -> None:
        for at in range(0, len(commands), PIPELINE):
            for reply in self.conn.pipeline(commands[at:at + PIPELINE]):
                plain(reply)  # raises an error reply

    def prepare(self) -> None:
        self.send([command for number in range(self.variant.keys)
                   for command in commands_to_fill(self.case.type, self.key(number), self.variant.size)])
        if '$d' in self.case.step:
            self.dump = self.conn('DUMP', self.key(0))

    def next_step(self) -> list[Command]:
        self.steps += 1
        key = self.key(self.random.randrange(self.variant.keys) if self.variant.keys else self.steps)
        commands = commands_of(self.case.step, key, self.random.randrange(self.variant.size), self.steps, self.dump)
        if self.variant.name == 'multi':
            return [['MULTI'], *commands, ['EXEC']]
        if self.variant.name == 'script':
            return [['EVAL', SCRIPT, '1', key, *(word for each in commands for word in (str(len(each)), *each))]]
        return [*commands]

    def run(self, steps: int) -> None:
        self.send([command for _ in range(steps) for command in self.next_step()])
