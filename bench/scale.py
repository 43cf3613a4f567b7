#!/usr/bin/python3
"""Takes each topology through its life with many keys, beside a Redis primary with two replicas.

    bench/scale.py [--keys 10000000] [SETUP ...]

Prints, for each step, the CPU time of all nodes together and the peak RSS of the largest. `maxmemory` is just enough
for the keys. Exits with 1 if a node of weft exceeds 1.25 times maxmemory, plus its backlog, plus 32 MB, or if keys are
missing after a step.
"""
import argparse
import os
import subprocess
import sys
import time
from typing import Callable

from scale_setups import SETUPS, VALUE_BYTES, Setup

MB = 1 << 20


def load(setup: Setup) -> None:
    words = [os.path.join(os.path.dirname(setup.options.server), 'weft-bench'), '--port', setup.primary().port,
             '--quiet', '--connections', 4, '--pipeline', 256, '--dist', 'sequential', '--mix', 'set:1',
             '--keys', setup.keys, '--requests', setup.keys, '--value-size', VALUE_BYTES]
    subprocess.run(list(map(str, words)), check=True, stdout=subprocess.DEVNULL)


def save(setup: Setup) -> None:
    for node in setup.nodes:
        node.insist('SAVE')


def restart(setup: Setup) -> None:
    setup.nodes[-1].end(in_order=True)
    setup.nodes[-1].start()


def back_up(setup: Setup) -> None:
    subprocess.run(['redis-cli', '-p', str(setup.nodes[-1].port), '--rdb', setup.backup], check=True,
                   stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def replace_disk(setup: Setup) -> None:
    """A node that has no peers gets its keys from the backup."""
    node = setup.nodes[-1]
    node.end(in_order=False)
    node.wipe()
    if len(setup.nodes) > 1:
        node.start()
    else:
        node.start('--import', setup.backup)
        node.insist('SAVE')


def fail_over(setup: Setup) -> None:
    lost = setup.primary()
    lost.end(in_order=False)
    setup.replace_primary(lost)


def flush(setup: Setup) -> None:
    setup.primary().insist('FLUSHALL', 'ASYNC')
    setup.keys = 0


STEPS: dict[str, Callable[[Setup], None]] = {
    'load': load, 'save': save, 'restart': restart, 'backup': back_up, 'new disk': replace_disk,
    'failover': fail_over, 'flush': flush}


def run(name: str, options: argparse.Namespace) -> bool:
    """False if it has exceeded the bound."""
    fits = True
    with SETUPS[name](options) as setup:
        bound = setup.bound_bytes()
        limits = ': maxmemory %d MB, bound %d MB' % (setup.maxmemory / MB, bound / MB) if bound else ''
        print(name + limits, flush=True)
        for step, action in STEPS.items():
            began = time.monotonic()
            for node in setup.nodes:
                node.begin_step()
            action(setup)
            setup.wait_whole()
            peak = max(node.peak_bytes() for node in setup.nodes)
            exceeds = bound is not None and peak > bound
            fits &= not exceeds
            print('    %-9s %6.1f s %6.1f s of CPU %6d MB%s' % (
                step, time.monotonic() - began, sum(node.cpu_s() for node in setup.nodes), peak / MB,
                '  BEYOND THE BOUND' if exceeds else ''), flush=True)
    return fits


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('setups', nargs='*', metavar='SETUP', help='%s; default: all' % ', '.join(SETUPS))
    parser.add_argument('--keys', type=int, default=10000000)
    parser.add_argument('--server', default=os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))),
                                                         'build', 'weft-server'))
    parser.add_argument('--slack-mb', type=int, default=32, help="the bound's last term")
    options = parser.parse_args()
    for name in options.setups:
        if name not in SETUPS:
            parser.error('no such setup: %s' % name)
    return int(not all([run(name, options) for name in options.setups or SETUPS]))


if __name__ == '__main__':
    sys.exit(main())
