"""Puts the directories of test/blackbox on the path, for programs that import helpers from a suite."""
import glob
import os
import sys

from server import ROOT

sys.path += sorted(glob.glob(os.path.join(ROOT, 'test', 'blackbox', '*')))
