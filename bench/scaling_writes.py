"""The rows of `bench/scaling.py --cluster`: how each family of writes fills its key, and what it then writes.

In a command, {i} counts from 1, {size} is the number of elements, and {node} is the ID of the writing node.
"""
from dataclasses import dataclass
from enum import Enum
from typing import Sequence

FEW_WRITES = 200


class Job(Enum):
    FEW = 'few writes'      # as many at both sizes: nothing may grow
    MANY = 'many writes'    # ten times as many on the larger key: the cost of each may not grow
    REMOVAL = 'removal'     # one command; only the CPU time, which includes freeing, may grow with the key


@dataclass(frozen=True)
class Data:
    """`each` runs for each element, between `first` and `last`. `touch` is a write that crosses a removal."""
    each: Sequence[str]
    touch: str
    first: Sequence[str] = ()
    last: Sequence[str] = ()


@dataclass(frozen=True)
class Row:
    name: str
    job: Job
    data: Data
    writes: Sequence[str]

    def count(self, size: int) -> int:
        """How often each writer sends its writes."""
        return {Job.FEW: FEW_WRITES, Job.MANY: size // 4, Job.REMOVAL: 1}[self.job]

    def writes_of(self, node: int) -> Sequence[str]:
        return [self.data.touch] if self.job is Job.REMOVAL and node != 1 else self.writes


KEYS = Data(['SET k{i} v'], 'SET k1 w')
COUNTERS = Data(['INCR k{i}'], 'INCR k1')
STRING = Data([], 'APPEND k x', first=['SETRANGE k {size}00 x'])  # an element is 100 bytes
HYPERLOGLOG = Data(['PFADD k m{i}'], 'PFADD k new')
HASH = Data(['HSET k f{i} v'], 'HSET k new v')
HASH_OF_COUNTERS = Data(['HINCRBY k f{i} 1'], 'HINCRBY k f1 1')
HASH_WITH_TTLS = Data(['HSETEX k EX 9000{i} FIELDS 1 f{i} v'], 'HEXPIRE k 9000 FIELDS 1 f1')
SET = Data(['SADD k m{i}'], 'SADD k new')
SORTED_SET = Data(['ZADD k {i} m{i}'], 'ZADD k 0 new')
LEADERBOARD = Data(['ZINCRBY k {i} m{i}'], 'ZINCRBY k 1 m1')
LIST = Data(['RPUSH k e{i}'], 'RPUSH k new')
STREAM = Data(['XADD k {i}-1 f v'], 'XADD k * f v')
GROUP = Data(['XADD k {i}-1 f v'], 'XCLAIM k g other 0 1-1', first=['XGROUP CREATE k g 0 MKSTREAM'],
             last=['XREADGROUP GROUP g old STREAMS k >'])  # all entries are pending

WRITES = {
    'string SET': (KEYS, ['SET k{i} {node}', 'SET k1 {i} EX 9000']),
    'string APPEND': (STRING, ['APPEND k {node}']),
    'string SETRANGE': (STRING, ['SETRANGE k {i}0 {node}']),
    'string SETBIT, BITFIELD': (STRING, ['SETBIT k {i}{node} 1', 'BITFIELD k INCRBY u8 #{i} 1']),
    'string APPEND, SETRANGE': (STRING, ['APPEND k {node}', 'SETRANGE k {i}0 {node}']),
    'counter INCR': (COUNTERS, ['INCR k{i}', 'INCR k1', 'INCRBYFLOAT float 0.5']),
    'HyperLogLog PFADD': (HYPERLOGLOG, ['PFADD k {node}:{i}']),
    'hash HSET, HDEL': (HASH, ['HSET k f1 {i} {node}:{i} v', 'HDEL k f{i}']),
    'hash HINCRBY': (HASH_OF_COUNTERS, ['HINCRBY k f{i} 1', 'HINCRBY k f1 1']),
    'field TTL HEXPIRE, HPERSIST': (HASH_WITH_TTLS, ['HPERSIST k FIELDS 1 f{i}', 'HEXPIRE k 9000{node} FIELDS 1 f{i}']),
    'field TTL that ends': (HASH, ['HPEXPIRE k 300 FIELDS 1 f{i}']),
    'set SADD, SREM': (SET, ['SADD k {node}:{i}', 'SREM k m{i}']),
    'set SPOP': (SET, ['SADD k {node}:{i}', 'SPOP k']),
    'zset ZADD, ZPOPMIN': (SORTED_SET, ['ZADD k {size}{node} m{size} {size} {node}:{i}', 'ZPOPMIN k']),
    'zset ZINCRBY': (LEADERBOARD, ['ZINCRBY k 1 m{i}', 'ZINCRBY k 1 m1']),
    'list RPUSH, LPOP': (LIST, ['RPUSH k {node}:{i}', 'LPOP k']),
    'list LPUSH, LTRIM': (LIST, ['LPUSH k {node}:{i}', 'LTRIM k 0 {size}']),
    'list LSET, LINSERT': (LIST, ['LSET k -1 {node}:{i}', 'LINSERT k AFTER e1 {node}:{i}']),
    'stream XADD, XDEL': (STREAM, ['XADD k * f v', 'XDEL k {i}-1']),
    'stream XADD MAXLEN': (STREAM, ['XADD k MAXLEN {size} * f v']),
    'group XREADGROUP, XACK': (GROUP, ['XADD k * f v', 'XREADGROUP GROUP g c{node} COUNT 1 STREAMS k >',
                                       'XACK k g {i}-1']),
    'group XCLAIM': (GROUP, ['XCLAIM k g c{node} 0 {i}-1 JUSTID']),
}

REMOVALS = {
    'string UNLINK': (STRING, ['UNLINK k']),
    'hash UNLINK': (HASH, ['UNLINK k']),
    'hash replaced by SET': (HASH, ['SET k v']),
    'hash that expires': (HASH, ['PEXPIRE k 300']),
    'hash of HINCRBY, UNLINK': (HASH_OF_COUNTERS, ['UNLINK k']),
    'field TTL UNLINK': (HASH_WITH_TTLS, ['UNLINK k']),
    'set UNLINK': (SET, ['UNLINK k']),
    'zset of ZADD, UNLINK': (SORTED_SET, ['UNLINK k']),
    'zset of ZINCRBY, UNLINK': (LEADERBOARD, ['UNLINK k']),
    'list UNLINK': (LIST, ['UNLINK k']),
    'stream UNLINK': (STREAM, ['UNLINK k']),
    'group UNLINK': (GROUP, ['UNLINK k']),
}

ROWS = [Row(f'{name}: {job.value}', job, data, writes)
        for table, jobs in ((WRITES, (Job.FEW, Job.MANY)), (REMOVALS, (Job.REMOVAL,)))
        for name, (data, writes) in table.items() for job in jobs]
