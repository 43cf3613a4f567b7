#!/usr/bin/python3
"""Writes version-4/: a node's files with source records. They were written once, when that format was made.

    test/released/record_sources.py --server build/weft-server
"""
import stored  # noqa: F401 (it finds the black-box modules)
from harness import Suite
from queries import call
from record import DURABLE, pack, save
from samples import load

suite = Suite('record the fixture of source records')


@suite.test
def libraries(t):
    """The snapshot and the WAL each have a library and a deletion."""
    s = t.start(DURABLE)
    load(s, saved=1, replaced=1, early=1, late=1)
    call(s, 'FUNCTION', 'DELETE', 'early')
    save(s)
    load(s, replaced=2, logged=3)
    call(s, 'FUNCTION', 'DELETE', 'late')
    s.kill()
    pack('version-4/libraries', s.dir, 'weft-data')


if __name__ == '__main__':
    suite.main()
