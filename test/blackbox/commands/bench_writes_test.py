#!/usr/bin/python3
"""The benchmark of writes (bench/writes.py) has a load for every write command, and its loads are valid."""
import os
import sys

TEST = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..')
sys.path[:0] = [os.path.join(TEST, 'support'), os.path.join(TEST, '..', 'bench')]
from harness import Suite, equal, true  # noqa: E402
from write_cases import UNTIMED, all_cases  # noqa: E402
from write_load import VARIANTS, Load, Variant, applies  # noqa: E402

suite = Suite('bench-writes')


@suite.test
def every_write_command_has_a_load(t):
    names = {name.decode() for name in t.server.conn()('ACL', 'CAT', 'write')}
    steps = {case.name: case.step for case in all_cases()}
    equal({name for name in names - steps.keys() if not name.startswith(tuple(UNTIMED))}, set())
    for name in names & steps.keys():
        words = name.replace('|', ' ').upper() + ' '
        true(any((command + ' ').startswith(words) for command in steps[name].split(';')), name)


@suite.test
def every_load_runs_without_an_error(t):
    c = t.server.conn()
    for case in all_cases():
        for variant in (each for each in VARIANTS if applies(case, each) and each.name != 'full'):
            c('FLUSHALL')
            load = Load(c, case, Variant(variant.name, min(variant.keys, 2), min(variant.size, 200)))
            load.prepare()
            load.run(5)
            equal(load.steps, 5)


if __name__ == '__main__':
    suite.main()
