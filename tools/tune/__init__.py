"""weft-tune: finds the configuration that serves a load best on this machine, or says that the defaults are as good.

    profile.py ──> rig.py ──> search.py ──> judge.py ──> result.py
    the load       servers    races         pruning,     the configuration
    knobs.py ──┘   and load                 verdict      file

goal.py says what is better, stats.py how sure that is. record.py makes a profile of a running server, live.py and
keeper.py tune one; node.py is the way there. The standard library only; `make` zips this folder into
build/weft-tune. The user's page is docs/operate/tuning.md. Tests: test/tune_test.py.
"""
import sys


class Failure(Exception):
    """Ends the program with its text, which is a sentence for the user."""


def say(text):
    """Progress. Only results go to stdout."""
    print(text, file=sys.stderr, flush=True)
