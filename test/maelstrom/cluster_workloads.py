"""Maelstrom's workloads for nodes that all take writes. Each chooses actions (anomalies.py), makes a request of them,
and reads them back from the answer."""
import itertools


class GSet:
    name, change = 'g-set', 'insert'
    verb, field, result = 'add', 'element', 'value'  # as its messages name them

    def __init__(self, rng):
        self.random, self.values = rng, itertools.count(1)

    def value(self):
        return next(self.values)

    def choose(self):
        return [['r', 0, None] if self.random.random() < 0.5 else [self.change, 0, self.value()]]

    def request(self, actions):
        f, _, value = actions[0]
        return {'type': 'read'} if f == 'r' else {'type': self.verb, self.field: value}

    def read(self, result):
        return sorted(result)

    def done(self, actions, answer):
        return [['r', 0, self.read(answer[self.result])]] if actions[0][0] == 'r' else actions


class Broadcast(GSet):
    name = 'broadcast'
    verb, field, result = 'broadcast', 'message', 'messages'


class GCounter(GSet):
    name, change, field = 'g-counter', 'add', 'delta'
    least = 0

    def value(self):
        return self.random.randint(self.least, 1 << 30)  # so large that two faults do not make up for each other

    def read(self, result):
        assert isinstance(result, int), result
        return result


class PnCounter(GCounter):
    name, least = 'pn-counter', -1 << 30


class TxnListAppend:
    name, change = 'txn-list-append', 'append'
    KEYS, ACTIONS_PER_KEY = 6, 40  # in use at a time; then the oldest gives way to a new one

    def __init__(self, rng):
        self.random, self.values = rng, itertools.count(1)

    def action(self, value):
        key = value // self.ACTIONS_PER_KEY + self.random.randrange(self.KEYS)
        return self.random.choice([['r', key, None], [self.change, key, value]])

    def choose(self):
        return [self.action(next(self.values)) for _ in range(self.random.randint(1, 5))]

    def request(self, actions):
        return {'type': 'txn', 'txn': actions}

    def done(self, actions, answer):
        assert [[f, k, None if f == 'r' else v] for f, k, v in answer['txn']] == actions, (actions, answer)
        return answer['txn']


class TxnRwRegister(TxnListAppend):
    name, change = 'txn-rw-register', 'w'


WORKLOADS = {w.name: w for w in (Broadcast, GSet, GCounter, PnCounter, TxnListAppend, TxnRwRegister)}
