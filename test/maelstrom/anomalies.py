"""What may not happen between nodes that all take writes, found in a history.

A history is a list of transactions, all of them answered. An action is ['r', key, what was read], or a change of a
register ['w', key, value], a list ['append', ...], a set ['insert', ...] or a counter ['add', key, delta]. Values are
unique. The final transactions, one on each node, read all keys.

The *causes* of a transaction are those whose changes it has read, those that its node had answered before it was sent,
and all their causes. With `consistency causal` it sees all that they have changed. With `eventual` the same holds for
each key by itself: in the history that is left when all other keys are struck out.

    garbage     a value that nobody has written to the key, or one that is there twice
    internal    a read contradicts what its own transaction has done or read before
    G1b         some of the changes that a transaction has made to one key are seen, not all
    G1c         a transaction is among its own causes
    unseen      a read lacks a change of one of its causes: a fractured read, an effect without its cause, a node that
                forgets what it has taken or shown
    order       there is no one order of a key's changes that agrees with all reads, and puts causes first
    bounds      a counter has a value outside of what its node must have and what all can have added
    diverged    final reads differ
    lost        a final read lacks a change

Allowed, as nobody waits: stale reads, lost updates, write skew; elements that appear in the middle of a list; G0, as
transactions that have not seen each other may be in one order at one key, and in the other at another.
"""
import collections
import graphlib

Txn = collections.namedtuple('Txn', 'node invoked completed actions is_final', defaults=[False])


class Anomaly(Exception):
    """args: its name, and what shows it."""


def demand(good, name, *evidence):
    if not good:
        raise Anomaly(name, *evidence)


def elements(read):
    return read if isinstance(read, list) else [] if read is None else [read]


def reads(txn):
    return [(key, value) for f, key, value in txn.actions if f == 'r']


def changes(txn, key):
    return [value for f, k, value in txn.actions if f != 'r' and k == key]


def keys_of(history):
    return sorted({key for txn in history for _, key, _ in txn.actions})


def only_key(history, key):
    parts = (txn._replace(actions=[a for a in txn.actions if a[1] == key]) for txn in history)
    return [txn for txn in parts if txn.actions]


def in_order(before, name, show):
    """before: for each item those that precede it."""
    try:
        return list(graphlib.TopologicalSorter(before).static_order())
    except graphlib.CycleError as error:
        raise Anomaly(name, *map(show, error.args[1])) from None


def found_by(txn, change):
    """{key: elements} that it has found there, without its own."""
    found, own = {}, collections.defaultdict(list)
    for f, key, value in txn.actions:
        if f != 'r':
            own[key].append(value)
        elif change == 'w' and own[key]:
            demand(value == own[key][-1], 'internal', txn)
        else:
            others = [v for v in elements(value) if v not in changes(txn, key)]
            demand(elements(value) == found.setdefault(key, others) + own[key], 'internal', txn)
    return found


def earlier_on_node(history, txn):
    """Indices of the last ones; the rest is earlier than these."""
    earlier = [i for i, t in enumerate(history) if t.node == txn.node and t.completed < txn.invoked]
    last = max((history[i].invoked for i in earlier), default=0)
    return {i for i in earlier if history[i].completed >= last}


class Causes:
    """Who has seen whom. Finds garbage, internal, G1b and G1c when it is made."""

    def __init__(self, history, change):
        self.history, self.change = history, change
        self.writers = collections.defaultdict(dict)  # key, value: index
        for i, txn in enumerate(history):
            for f, key, value in txn.actions:
                if f != 'r':
                    self.writers[key][value] = i
        self.found = [found_by(txn, change) for txn in history]
        direct = {i: earlier_on_node(history, txn) | set(self.read_by(i)) for i, txn in enumerate(history)}
        self.causes = [0] * len(history)  # a bit for each
        for i in in_order(direct, 'G1c', history.__getitem__):
            for cause in direct[i]:
                self.causes[i] |= self.causes[cause] | 1 << cause

    def read_by(self, i):
        for key, values in self.found[i].items():
            seen = set(values)
            demand(len(seen) == len(values) and seen <= self.writers[key].keys(), 'garbage', self.history[i])
            for writer in {self.writers[key][value] for value in values}:
                made = changes(self.history[writer], key)
                is_whole = seen.issuperset(made[-1:] if self.change == 'w' else made)
                demand(is_whole, 'G1b', self.history[i], self.history[writer])
                yield writer

    def known(self, i, key):
        """What its causes have written there."""
        return {value for value, writer in self.writers[key].items() if self.causes[i] >> writer & 1}

    def check_key(self, key):
        writers, before = self.writers[key], {}
        for value, i in writers.items():
            made = changes(self.history[i], key)
            before[value] = self.known(i, key).union(made[:made.index(value)])
        for i, txn in enumerate(self.history):
            if key not in self.found[i]:
                continue
            values = self.found[i][key]
            lacks = (set(writers) if txn.is_final else self.known(i, key)) - set(values)
            if self.change == 'w' and values:  # it has won over them, which it cannot if they have seen it
                before[values[0]] |= lacks
                lacks = {v for v in lacks if self.causes[writers[v]] >> writers[values[0]] & 1}
            demand(not lacks, 'lost' if txn.is_final else 'unseen', key, lacks, txn)
            if self.change == 'append':
                for first, second in zip(values, values[1:]):
                    before[second].add(first)
        in_order(before, 'order', lambda value: (key, value, self.history[writers[value]]))


def check_counter(history, key):
    adds = [(txn, delta) for txn in history for delta in changes(txn, key)]
    looks = [(txn, value) for txn in history for _, value in reads(txn)]
    only_grows = all(delta >= 0 for _, delta in adds)
    for txn, value in looks:
        least = most = 0
        for add, delta in adds:
            if txn.is_final or (add.node == txn.node and add.completed < txn.invoked):
                least, most = least + delta, most + delta
            elif add.invoked <= txn.completed:
                least, most = least + min(delta, 0), most + max(delta, 0)
        demand(least <= value <= most, 'lost' if txn.is_final else 'bounds', least, most, txn)
        shown = (v for t, v in looks if t.node == txn.node and t.completed < txn.invoked)
        demand(not only_grows or value >= max(shown, default=0), 'unseen', txn)


def check(history, change, consistency):
    """Raises the first Anomaly. change: the one kind of change that the history has."""
    finals = [txn for txn in history if txn.is_final]
    for txn in finals:
        demand(txn.actions == finals[0].actions, 'diverged', finals[0], txn)
    whole = None if change == 'add' else Causes(history, change)
    for key in keys_of(history):
        if change == 'add':
            check_counter(only_key(history, key), key)
        else:
            (whole if consistency == 'causal' else Causes(only_key(history, key), change)).check_key(key)
