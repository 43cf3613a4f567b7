"""Concurrent clients for stress tests, which run for a number of rounds instead of a length of time."""
import itertools
import os
import threading

from harness import equal, true, wait_until

SECONDS = float(os.environ.get('WEFT_CONCURRENCY_S', '0'))
ROUNDS = 300
SHARD_COUNTS = [2, 4, 1, 3, 7, 2]


class Stop:
    """One client's view of the end of the test. Each time the client asks counts as a round."""

    def __init__(self, event, rounds):
        self.event, self.rounds_left = event, rounds

    def is_set(self):
        self.rounds_left -= 1
        return self.event.is_set()

    def wait(self, seconds):
        self.rounds_left -= 1
        return self.event.wait(seconds)


class Crowd:
    """Threads which run until each has done its rounds, or one of them finds something wrong. So a test does no less
    work on a busy machine, and a client that starves fails it."""

    def __init__(self, server, rounds=ROUNDS):
        self.server = server
        self.rounds = rounds
        self.stop = threading.Event()
        self.problems = []
        self.clients = []
        self.counts = {}
        self.lock = threading.Lock()

    def add(self, name, body, *args, rounds=None):
        """body(conn, stop, *args) -> how often it did its thing."""
        conn, stop = self.server.conn(), Stop(self.stop, rounds or self.rounds)

        def run():
            try:
                with conn:
                    n = body(conn, stop, *args)
                with self.lock:
                    self.counts[name] = self.counts.get(name, 0) + (n or 0)
            except Exception as e:     # whatever happened, it is a finding
                self.problems.append('%s: %s: %s' % (name, type(e).__name__, e))
                self.stop.set()
        self.clients.append((threading.Thread(target=run, daemon=True), stop))

    def run(self, seconds=SECONDS):
        def unfinished():
            return {(thread, stop.rounds_left) for thread, stop in self.clients
                    if stop.rounds_left >= 0 and thread.is_alive()}
        for thread, _ in self.clients:
            thread.start()
        self.stop.wait(seconds)
        try:
            while not self.problems and (before := unfinished()):
                wait_until(lambda: self.problems or not before & unfinished(), 60, 'every client does another round')
        finally:
            self.stop.set()
        for thread, _ in self.clients:
            thread.join(60)
            true(not thread.is_alive(), 'a client hangs')
        if self.problems:
            raise AssertionError(self.problems[0])
        for name, count in self.counts.items():
            true(count > 0, '%s did nothing: the test would prove nothing' % name)


def reshard(c, stop):
    """Keeps moving partitions, and puts them back in the end."""
    done, before = 0, c('CONFIG', 'GET', 'shards')[1]
    for n in itertools.cycle(SHARD_COUNTS):
        if stop.wait(0.02):
            c('CONFIG', 'SET', 'shards', before)
            return done
        equal(c.call('CONFIG', 'SET', 'shards', n), ('+', b'OK'))
        done += 1
