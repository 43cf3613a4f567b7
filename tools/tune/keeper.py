"""The keeper: a process of its own that makes every change of --live, and takes them back when weft-tune is gone.

It learns of that from the end of a pipe, so however weft-tune ends, also by SIGKILL, the same code runs. As it makes
the changes itself, one after the other, none can arrive behind its taking back. It never overwrites a value that
another client has set. Tests: test/blackbox/config/tune_node_test.py.
"""
import contextlib
import json
import os
import signal
import socket
import time
import traceback

from . import Failure, say

PATIENCE_S = 60  # with a node that cannot be reached when it is time to take back
SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)


class _Changes:
    """In the keeper's process. `ours` has what each directive may be by our doing: two while an answer is due."""

    def __init__(self, connect, found):
        self.connect, self.found, self.server = connect, found, None
        self.rewrites = None  # the node's count of CONFIG REWRITEs before the first change
        self.ours = {name: {value} for name, value in found.items()}

    def _now(self):
        self.server = self.server or self.connect()
        return self.server.config(*self.found)

    def _count_rewrites(self):
        return self.server.info('commandstats').get('cmdstat_config|rewrite', '').partition(',')[0]

    def warn_of_rewrite(self):
        with contextlib.suppress(Failure, OSError):
            if self.server and self.rewrites is not None and self._count_rewrites() not in ('', self.rewrites):
                say('weft-tune: CONFIG REWRITE was run during tuning, so the configuration file may hold a trial '
                    'value. Run CONFIG REWRITE again.')

    def set(self, values):
        now = self._now()
        if self.rewrites is None:
            self.rewrites = self._count_rewrites()
        for name in self.found:
            if now[name] not in self.ours[name]:
                raise Failure('another client has set %s to %s' % (name, now[name]))
        changes = {name: value for name, value in values.items() if value != now[name]}
        for name, value in changes.items():
            self.ours[name].add(value)
        self.server.config_set(changes)
        self.ours.update({name: {value} for name, value in changes.items()})

    def take_back(self):
        end = time.monotonic() + PATIENCE_S
        while any(self.ours[name] != {value} for name, value in self.found.items()):
            try:
                now = self._now()
                self.server.config_set({name: value for name, value in self.found.items()
                                        if now[name] != value and now[name] in self.ours[name]})
                break
            except (Failure, OSError) as failure:
                self.server = None
                if time.monotonic() > end:
                    say('weft-tune: cannot revert its changes (%s). Run the CONFIG SET printed above.' % failure)
                    return False
                time.sleep(0.5)
        return True


def _keep(pipe, changes):
    """Serves until the pipe ends. True: the node is as it should be."""
    with contextlib.suppress(OSError, ValueError):
        for line in pipe:
            values, fault = json.loads(line), None
            if values is None:
                return True
            try:
                changes.set(values)
            except (Failure, OSError) as failure:
                fault = str(failure)
            pipe.write(json.dumps(fault).encode() + b'\n')
    is_well = changes.take_back()
    if is_well:
        with contextlib.suppress(OSError):  # the terminal may be gone
            say('All trial values have been reverted.')
    return is_well


class Keeper:
    """A context manager, at whose end the directives are as `found` says, unless keep() was called. `connect` makes a
    connection."""

    def __init__(self, connect, found):
        own, other = socket.socketpair()
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)  # in the keeper for good
        self.pid = os.fork()
        if self.pid == 0:
            is_well = False
            try:
                own.close()
                os.setsid()
                changes = _Changes(connect, found)
                is_well = _keep(other.makefile('rwb', 0), changes)
                changes.warn_of_rewrite()
            except Exception:
                traceback.print_exc()
            finally:
                os._exit(0 if is_well else 1)
        other.close()
        self.socket, self.pipe = own, own.makefile('rwb', 0)
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    def set(self, values):
        self.pipe.write(json.dumps(values).encode() + b'\n')
        fault = json.loads(self.pipe.readline() or '"the process that applies and reverts the changes has exited"')
        if fault:
            raise Failure(fault)

    def keep(self):
        """What is set stays."""
        self.pipe.write(b'null\n')

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.pipe.close()
        self.socket.close()
        if os.waitpid(self.pid, 0)[1]:
            raise Failure('trial values may still be in effect on the node')
