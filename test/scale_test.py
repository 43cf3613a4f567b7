#!/usr/bin/python3
"""bench/scale.py at a small size: it goes through all steps, and fails beyond its bound."""
import os
import subprocess
import sys
import unittest

SCALE = os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'bench', 'scale.py')
STEPS = ['load', 'save', 'restart', 'backup', 'new disk', 'failover', 'flush']


def scale(*words):
    done = subprocess.run([sys.executable, SCALE, '--keys', '20000', *words], capture_output=True, text=True)
    return done.returncode, done.stdout, done.stderr


class Scale(unittest.TestCase):
    def test_a_node_and_a_cluster_go_through_all_steps(self):
        status, out, errors = scale('single', 'active-active')
        self.assertEqual(status, 0, out + errors)
        self.assertEqual([line[:14].strip() for line in out.splitlines() if line.startswith(' ')], STEPS * 2)

    def test_it_fails_beyond_the_bound(self):
        status, out, errors = scale('--slack-mb', '-20', 'single')
        self.assertEqual((status, out.count('BEYOND THE BOUND'), errors), (1, len(STEPS), ''), out)


if __name__ == '__main__':
    unittest.main()
