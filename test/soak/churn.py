"""The soak's load: every node creates, edits and deletes the same keys of all types, and lets them expire.

The live data is bounded even if a kill loses writes, or a concurrent write revives a deleted key:

    fixed keys       have a bounded number of names, and are deleted now and then
    passing keys     always get new names, and each write gives them a TTL
    permanent keys   are never deleted; their elements are capped, expire, or have a bounded number of names

New names of keys and elements matter, because metadata that is left behind adds up only under different names.
"""
import random
import time
from dataclasses import dataclass
from typing import Any

import resp
from cluster import NodeThreads
from random_writes import ACK_ONE

Command = tuple[object, ...]

KINDS = ('string', 'counter', 'hll', 'hash', 'timed', 'set', 'zset', 'board', 'list', 'stream', 'json', 'filter')
EDITS_PER_LIFE = 30
ELEMENTS = 50
DOCUMENT = '{"n":0,"s":"","a":[],"o":{},"recent":{}}'
TICK_S = 0.05
EXPECTED_ERRORS = (b'LOADING', b'NOGROUP', b'BUSYGROUP', b'EXECABORT')  # the last follows LOADING


@dataclass(frozen=True)
class Load:
    rate: int           # edits a second, on all nodes together
    life_s: float       # of a key on average, and the longest TTL that ends
    seed: int
    leaks: bool         # instead of passing keys, it writes new ones that stay

    @property
    def keys_per_kind(self) -> int:
        """Of the fixed keys, and of the passing ones."""
        return max(1, round(self.rate * self.life_s / EDITS_PER_LIFE / len(KINDS) / 2))


def edit_document(rng: random.Random, key: str, known: str, new: str) -> list[Command]:
    choices: list[list[Command]] = [
        [('JSON.SET', key, f'$.o.{known}', f'{{"{new}":[1]}}')], [('JSON.DEL', key, f'$.o.{known}')],
        [('JSON.MERGE', key, '$.recent', f'{{"{new}":1}}')], [('JSON.CLEAR', key, '$.recent')],
        [('JSON.NUMINCRBY', key, '$.n', 1)],
        [('JSON.STRAPPEND', key, '$.s', f'"{new}"')], [('JSON.SET', key, '$.s', '""')],
        [('JSON.ARRINSERT', key, '$.a', 0, f'"{new}"', '{"n":1}'), ('JSON.ARRTRIM', key, '$.a', 0, ELEMENTS)],
        [('JSON.ARRPOP', key, '$.a')]]
    # An edit fails without a document, so that must not expire or be deleted in between.
    return [('MULTI',), ('JSON.SET', key, '$', DOCUMENT, 'NX'), *rng.choice(choices), ('EXEC',)]


def edit(rng: random.Random, kind: str, key: str, ttl_ms: int) -> list[Command]:
    known, new = f'm{rng.randrange(ELEMENTS)}', f'{rng.getrandbits(64):x}'
    value = new * rng.randrange(1, 12)
    choices: list[list[Command]]
    match kind:
        case 'string':
            choices = [[('SET', key, value)], [('APPEND', key, new)], [('SETRANGE', key, rng.randrange(200), new)],
                       [('SETBIT', key, rng.randrange(2000), 1)]]
        case 'counter':
            choices = [[('INCR', key)], [('DECRBY', key, 3)]]
        case 'hll':
            choices = [[('PFADD', key, rng.randrange(1000))]]
        case 'hash':
            choices = [[('HSET', key, known, value)], [('HDEL', key, known)], [('HINCRBY', key, 'n' + known, 1)]]
        case 'timed':
            choices = [[('HSETEX', key, 'PX', ttl_ms, 'FIELDS', 1, new, value)], [('HSET', key, known, value)],
                       [('HPEXPIRE', key, ttl_ms, 'FIELDS', 1, known)], [('HPERSIST', key, 'FIELDS', 1, known)]]
        case 'set':
            choices = [[('SADD', key, known)], [('SADD', key, known), ('SPOP', key)], [('SREM', key, known)]]
        case 'zset':
            choices = [[('ZADD', key, time.time(), new), ('ZREMRANGEBYRANK', key, 0, -ELEMENTS)],
                       [('ZADD', key, time.time(), known), ('ZPOPMIN', key)]]
        case 'board':
            choices = [[('ZINCRBY', key, 1, known)], [('ZINCRBY', key, 2, known)], [('ZREM', key, known)]]
        case 'list':
            choices = [[('LPUSH', key, value, known), ('LTRIM', key, 0, ELEMENTS)], [('RPOP', key)],
                       [('LREM', key, 1, known)]]
        case 'json':
            return edit_document(rng, key, known, new)
        case 'filter':
            choices = [[('BF.ADD', key, known)], [('BF.INSERT', key, 'CAPACITY', 8, 'ITEMS', rng.randrange(1000))]]
        case _:
            consumer = f'c{rng.randrange(3)}'
            choices = [[('XADD', key, 'MAXLEN', ELEMENTS, '*', 'f', value)],
                       [('XGROUP', 'CREATE', key, 'g', 0, 'MKSTREAM')],
                       [('XREADGROUP', 'GROUP', 'g', consumer, 'COUNT', 2, 'STREAMS', key, '>'),
                        ('EVAL', ACK_ONE, 1, key)],
                       [('XAUTOCLAIM', key, 'g', consumer, 0, 0, 'COUNT', 10)]]  # also drops trimmed pending entries
    return rng.choice(choices)


def next_commands(rng: random.Random, load: Load) -> list[Command]:
    kind, slot = rng.choice(KINDS), rng.randrange(load.keys_per_kind)
    ttl_ms = 1 + int(rng.uniform(0.5, 1) * load.life_s * 1000)
    lifetime = rng.choices(('fixed', 'passing', 'permanent'), (9, 9, 2))[0]
    deletion = rng.choice(('DEL', 'UNLINK')) if rng.randrange(EDITS_PER_LIFE) == 0 else None
    if lifetime == 'permanent':
        return edit(rng, kind, f'permanent:{kind}', ttl_ms)
    if lifetime == 'fixed':
        key = f'fixed:{kind}:{slot}'
        # A TTL that outlasts the run leaves expiry times for the final comparison.
        ttl_changes: list[list[Command]] = [[], [('EXPIRE', key, 10**7)], [('PERSIST', key)]]
        return [(deletion, key)] if deletion else edit(rng, kind, key, ttl_ms) + rng.choices(ttl_changes, (18, 1, 1))[0]
    generation = int(time.monotonic() / load.life_s + slot / load.keys_per_kind)
    key = f'passing:{kind}:{slot}:{generation}'
    if load.leaks:
        return [('SET', f'leak:{rng.getrandbits(64):x}', 'x' * 500)]
    return [(deletion, key)] if deletion else [*edit(rng, kind, key, ttl_ms), ('PEXPIRE', key, ttl_ms)]


class Churn(NodeThreads):
    """Writes to each node that is up until the end of the `with` block. An unexpected error reply is a failure."""

    def __init__(self, cluster: Any, load: Load) -> None:
        super().__init__(cluster)
        self.load = load
        self.answered = dict.fromkeys(cluster.nodes, 0)

    def _run(self, node: int) -> None:
        rng = random.Random(self.load.seed * 100 + node)
        while self.running:
            try:
                with self.cluster.nodes[node].conn() as conn:
                    self._write(node, conn, rng)
            except (ConnectionError, resp.ConnectionClosed):
                time.sleep(0.2)  # the node is down; the caller checks that it should be

    def _write(self, node: int, conn: Any, rng: random.Random) -> None:
        rate = self.load.rate / len(self.answered)
        count = max(1, round(rate * TICK_S))
        while self.running:
            next_s = time.monotonic() + count / rate
            commands = [command for _ in range(count) for command in next_commands(rng, self.load)]
            for command, (kind, reply) in zip(commands, conn.pipeline(commands)):
                if command == ('EXEC',) and kind == '*':
                    kind, reply = next((part for part in reply if part[0] == '-'), (kind, reply))
                if kind != '-':
                    self.answered[node] += 1
                elif not reply.startswith(EXPECTED_ERRORS):
                    raise AssertionError(f'node {node} answered {command} with {reply.decode()}')
            time.sleep(max(0, next_s - time.monotonic()))
