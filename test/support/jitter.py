"""Pauses servers at random, as a busy machine does, so that a test which races with them fails more often.

WEFT_JITTER=1 turns it on, and `test/run.py --jitter` sets that. The pauses are far shorter than a lease, so a cluster
must not notice a failure. They are not seeded: the timing of real processes cannot be replayed.
"""
import contextlib
import os
import random
import signal
import subprocess
import threading
import time

PAUSES_S = 0.005, 0.02, 0.05, 0.1, 0.25
MEAN_GAP_S = 0.5


class Process(subprocess.Popen):
    """A test that stops the process itself must do so by send_signal(), or the end of a pause would continue it."""

    def __init__(self, *args, **how):
        self.unpaused = threading.Lock()    # held during a pause; hold it to keep pauses away
        self._is_stopped = False
        super().__init__(*args, **how)
        if os.environ.get('WEFT_JITTER'):
            threading.Thread(target=self._pause_until_it_ends, args=[os.pidfd_open(self.pid)], daemon=True).start()

    def send_signal(self, number):
        if number not in (signal.SIGSTOP, signal.SIGCONT):
            super().send_signal(number)
            return
        with self.unpaused:
            self._is_stopped = number == signal.SIGSTOP
            super().send_signal(number)

    def _pause_until_it_ends(self, pidfd):
        rng = random.Random()
        with contextlib.suppress(ProcessLookupError):
            while self.returncode is None:
                time.sleep(rng.uniform(0, 2 * MEAN_GAP_S))
                with self.unpaused:
                    if not self._is_stopped:
                        signal.pidfd_send_signal(pidfd, signal.SIGSTOP)
                        time.sleep(rng.choice(PAUSES_S))
                        signal.pidfd_send_signal(pidfd, signal.SIGCONT)
        os.close(pidfd)
