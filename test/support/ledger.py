"""Clients that write to every node of a cluster, and a checker of what the nodes have acknowledged to them.

    ledger = Ledger()
    with Clients(cluster, ledger, seed=1, pause_s=0.01) as clients:
        ...                                     # faults
        with clients.paused():
            ledger.settle(cluster.wait_equal())

A write whose connection broke may or may not have happened. The checker allows both, until settle() has seen which."""
import concurrent.futures
import contextlib
import itertools
import random
import threading
import time

from harness import true, wait_until
from random_writes import random_write
import resp

# How to add to a counter, by its key and field.
COUNTERS = {(b'count:int', None): 'INCRBY count:int %d', (b'count:float', None): 'INCRBYFLOAT count:float %d',
            (b'count:hash', b'a'): 'HINCRBY count:hash a %d', (b'count:hash', b'b'): 'HINCRBY count:hash b %d',
            (b'count:zset', b'a'): 'ZINCRBY count:zset %d a'}
# How to add and to remove an item, by its collection. No item is added twice.
COLLECTIONS = {'keys': ('SET item:%d 1', 'DEL item:%d'), 'set': ('SADD items:set %d', 'SREM items:set %d'),
               'hash': ('HSET items:hash %d 1', 'HDEL items:hash %d'),
               'zset': ('ZADD items:zset 1 %d', 'ZREM items:zset %d'),
               'list': ('RPUSH items:list %d', 'LREM items:list 1 %d'),
               'hashes': ('HSET record:%d a 1 b 2', 'DEL record:%d')}
ITEMS = 100         # in each collection, roughly
REGISTERS = 40
CLOCK_GAP_S = 0.05  # between two writes to a register, so that their timestamps order them


def elements(contents, key):
    """The fields, members or elements of a key in Cluster.contents(), each with its value."""
    kind, value, *_ = contents.get(key, (b'set', ()))
    if kind == b'string':
        return [(None, value)]
    if kind == b'zset':
        return list(zip(value[::2], value[1::2]))
    return value if kind == b'hash' else [(element, None) for element in value]


def items_in(contents, name):
    prefix = {'keys': b'item:', 'hashes': b'record:'}.get(name)
    if prefix:
        return [int(key[len(prefix):]) for key in contents if key.startswith(prefix)]
    return [int(item) for item, _ in elements(contents, b'items:' + name.encode())]


class Ledger:
    """Each write is a pair: the command, and a function to call with its reply, or with None if there was none."""

    def __init__(self):
        self.acknowledged = self.unanswered = 0
        self._numbers = itertools.count(1)
        self._sums = {name: [0, 0] for name in COUNTERS}    # at least, at most
        self._present = {name: set() for name in COLLECTIONS}
        self._uncertain = {name: set() for name in COLLECTIONS}
        self._values = {b'register:%d' % i: {None} for i in range(REGISTERS)}     # that it may have
        self._free_at = dict.fromkeys(self._values, 0)

    def writes(self, rng):
        made = [self._count(rng), self._count(rng), self._add(rng), self._remove(rng), self._assign(rng)]
        return [write for write in made if write]

    def _count(self, rng):
        name, amount = rng.choice(list(COUNTERS)), rng.randrange(1, 100)

        def note(reply):
            self._sums[name][0] += 0 if reply is None else amount
            self._sums[name][1] += amount
        return COUNTERS[name] % amount, note

    def _add(self, rng):
        name, item = rng.choice(list(COLLECTIONS)), next(self._numbers)

        def note(reply):
            (self._uncertain if reply is None else self._present)[name].add(item)
        return COLLECTIONS[name][0] % item, note

    def _remove(self, rng):
        name = rng.choice(list(COLLECTIONS))
        if len(self._present[name]) <= rng.randrange(2 * ITEMS) and (rng.randrange(4) or not self._present[name]):
            return None
        items = sorted(self._present[name])
        item = rng.choice(items[-3:] if rng.randrange(2) else items)    # the newest may not have arrived everywhere

        def note(reply):
            # A node removes what it has seen. DEL also beats a SET on its way, unless compaction was forced meanwhile.
            if reply == 1:
                self._present[name].discard(item)
                self._uncertain[name].discard(item)
            elif (reply is None or name == 'keys') and item in self._present[name]:
                self._present[name].remove(item)
                self._uncertain[name].add(item)
        return COLLECTIONS[name][1] % item, note

    def _assign(self, rng):
        key, value = rng.choice(list(self._values)), b'%d' % next(self._numbers)
        if time.monotonic() < self._free_at[key]:
            return None
        self._free_at[key] = float('inf')

        def note(reply):
            self._values[key] = self._values[key] | {value} if reply is None else {value}
            self._free_at[key] = time.monotonic() + CLOCK_GAP_S
        return 'SET %s %s' % (key.decode(), value.decode()), note

    def _sums_in(self, contents):
        return {(key, field): float(dict(elements(contents, key)).get(field, 0)) for key, field in COUNTERS}

    def _values_in(self, contents):
        return {key: dict(elements(contents, key)).get(None) for key in self._values}

    def problems(self, contents):
        """What contradicts the replies, in the contents of a cluster that has converged."""
        found = []
        for name, value in self._sums_in(contents).items():
            least, most = self._sums[name]
            if not least <= value <= most:
                found.append('%s: counter %r is %d, not in %d..%d' % (
                    'lost' if value < least else 'counted twice', name, value, least, most))
        for name, present in self._present.items():
            items = items_in(contents, name)
            wrong = {'lost': present - set(items), 'returned': set(items) - present - self._uncertain[name],
                     'counted twice': {a for a, b in itertools.pairwise(sorted(items)) if a == b}}
            found += ['%s: %s of the %s' % (how, sorted(which)[:20], name) for how, which in wrong.items() if which]
        for key, value in self._values_in(contents).items():
            if value not in self._values[key]:
                found.append('lost: %r is %r, not one of %r' % (key, value, self._values[key]))
        return found

    def settle(self, contents):
        """Checks the contents. From then on they also say what became of the writes without a reply."""
        found = self.problems(contents)
        true(not found, '\n'.join(found))
        self._sums = {name: [value, value] for name, value in self._sums_in(contents).items()}
        self._present = {name: set(items_in(contents, name)) for name in COLLECTIONS}
        self._uncertain = {name: set() for name in COLLECTIONS}
        self._values = {key: {value} for key, value in self._values_in(contents).items()}


class Clients:
    """A thread for each node. It fails if its node refuses or drops a client after it has begun to serve.

    Call expect_end() before a node is killed or stopped for good."""

    def __init__(self, cluster, ledger, seed, pause_s):
        self.cluster, self.ledger, self.seed, self.pause_s = cluster, ledger, seed, pause_s
        self.served = dict.fromkeys(cluster.nodes, 0)   # pipelines
        self._ends = dict.fromkeys(cluster.nodes, 0)
        self._is_down = dict.fromkeys(cluster.nodes, False)
        self._wanted = dict(self.served)
        self._wakes = {node: threading.Event() for node in cluster.nodes}
        self._turns = {node: threading.Lock() for node in cluster.nodes}
        self._ledger_lock = threading.Lock()
        self._is_running = True

    def expect_end(self, node):
        self._is_down[node] = True
        self._ends[node] += 1

    def expect_start(self, node):
        self._is_down[node] = False

    def check(self):
        for thread in self._threads:
            if thread.done():
                thread.result()

    def hurry(self, nodes, pipelines):
        """These nodes get so many pipelines without a pause."""
        for node in nodes:
            self._wanted[node] = self.served[node] + pipelines
            self._wakes[node].set()

    def wait(self, nodes, pipelines):
        self.hurry(nodes, pipelines)
        wait_until(lambda: self.check() or all(self.served[node] >= self._wanted[node] for node in nodes), 0,
                   'nodes %s serve' % sorted(nodes))

    @contextlib.contextmanager
    def paused(self):
        """No write is under way during the block."""
        with contextlib.ExitStack() as locks:
            for turn in self._turns.values():
                locks.enter_context(turn)
            self.check()
            yield

    def _send(self, c, rng):
        with self._ledger_lock:
            writes = self.ledger.writes(rng)
        replies = []
        try:
            c.send([random_write(rng), *(command.split() for command, _ in writes)])
            c.read()    # a type conflict may make this one an error
            for _ in writes:
                replies.append(resp.plain(c.read()))
        finally:
            with self._ledger_lock:
                for (_, note), reply in itertools.zip_longest(writes, replies):
                    note(reply)
                self.ledger.acknowledged += len(replies)
                self.ledger.unanswered += len(writes) - len(replies)

    def _connect(self, node):
        """None until the node has started."""
        with contextlib.suppress(OSError, resp.ConnectionClosed), contextlib.ExitStack() as stack:
            c = stack.enter_context(self.cluster.nodes[node].conn())
            if c.call('DBSIZE')[0] == ':':
                stack.pop_all()
                return c
        return None

    def _serve(self, node, c, rng):
        while self._is_running:
            with self._turns[node]:
                self._send(c, rng)
            self.served[node] += 1
            self._wakes[node].wait(0.001 if self.served[node] < self._wanted[node] else rng.random() * 2 * self.pause_s)
            self._wakes[node].clear()

    def _run(self, node):
        rng = random.Random(self.seed * 100 + node)
        while self._is_running:
            ends = self._ends[node]
            c = None if self._is_down[node] else self._connect(node)
            if not c:
                time.sleep(0.05)
                continue
            try:
                with c:
                    self._serve(node, c, rng)
            except (OSError, resp.ConnectionClosed) as error:
                true(self._ends[node] != ends, 'node %d has dropped its client: %r' % (node, error))
            except resp.ReplyError as error:
                raise AssertionError('node %d has refused a write: %s' % (node, error))

    def __enter__(self):
        self._pool = concurrent.futures.ThreadPoolExecutor(len(self.served))
        self._threads = [self._pool.submit(self._run, node) for node in self.served]
        return self

    def __exit__(self, kind, *_):
        self._is_running = False
        self._pool.shutdown(wait=not kind)
        if not kind:
            self.check()
