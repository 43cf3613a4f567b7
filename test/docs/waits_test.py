#!/usr/bin/python3
"""The manual's table of waits says what src/session/waits.def does."""
import pathlib
import re
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
SOURCE = (ROOT / 'src/session/waits.def').read_text()
ERRORS, WAITS = (ROOT / 'docs/develop/errors.md').read_text().split('\n## Waits\n')
ENDS = {'WAIT_ENDS_WITH_CLIENT': 'yes', 'WAIT_ENDS_BLOCKING': 'blocking commands'}
ROWS = re.findall(r'^WAIT\(\w+, +"([\w-]+)", +([\w |]+), +(\d+), (?:NULL|"(\w+)")\)$', SOURCE, re.M)


class Waits(unittest.TestCase):
    maxDiff = None

    def test_every_wait_is_described_with_its_end_and_limit(self):
        self.assertEqual(len(ROWS), SOURCE.count('\nWAIT('))
        wanted = {name: (next((text for flag, text in ENDS.items() if flag in properties), 'no'),
                         '%s s, then `%s`' % (limit, error) if error else '')
                  for name, properties, limit, error in ROWS}
        described = re.findall(r'^\| `([\w-]+)` \| [^|]+ \| ([\w ]+) \| ?([^|]*) \|$', WAITS, re.M)
        self.assertEqual({name: (ends, limit) for name, ends, limit in described}, wanted)

    def test_a_limit_has_an_error_that_promises_no_effect(self):
        for name, _, limit, error in ROWS:
            self.assertEqual(bool(int(limit)), bool(error), name)
            if error:
                self.assertRegex(ERRORS, r'\n\| `%s` \|[^|]+\| no \|' % error)


if __name__ == '__main__':
    unittest.main()
