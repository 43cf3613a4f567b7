#!/usr/bin/env python3
"""Costs that must not grow: server CPU for one operation at a usual size and at ten times that size.

    bench/scaling.py [--peer redis] [--shards 1] [--rounds 3] [word ...]
    bench/scaling.py --cluster [option ...] [word ...]      writes on cluster members; see --cluster --help

A word selects the cases whose name contains it. Each size gets a fresh server, and the cheapest round counts. The last
column marks the cases in which weft's cost grows more than 3 times, and more than twice as much as the peer's; the exit
status is 1 if there is one.
"""
import argparse
import contextlib
import re
import resource
import socket
import sys
import time
from dataclasses import dataclass
from typing import Callable, Iterable, Iterator, Sequence

import scaling_cluster
from servers import ALL_CORES, Server, Spec, find_peers, weft_spec

Command = Sequence[object]
REPEATS = 1000
BATCH = 2000
END = b'$12\r\nend of batch\r\n'
GROWTH_MAX = 3


def encode(command: Command) -> bytes:
    words = [str(word).encode() for word in command]
    return b'*%d\r\n' % len(words) + b''.join(b'$%d\r\n%s\r\n' % (len(word), word) for word in words)


def exchange(conn: socket.socket, request: bytes, echo: str = 'ECHO') -> None:
    """Sends the commands and reads all their replies, of which none may be an error."""
    conn.sendall(request + encode([echo, 'end of batch']))
    replies = bytearray(b'\n')
    while not replies.endswith(END):
        got = conn.recv(1 << 20)
        if not got:
            raise SystemExit('the server closed the connection after %r' % bytes(replies[-200:]))
        replies += got
    at = replies.find(b'\n-')
    if at >= 0:
        raise SystemExit('a command failed: %r' % bytes(replies[at + 1:at + 200]))


class Rig:
    """A server, its main connection, and the size that a case fills it to."""

    def __init__(self, server: Server, size: int, stack: contextlib.ExitStack) -> None:
        self.server, self.size, self.stack = server, size, stack
        self.main = self.connect()

    def connect(self) -> socket.socket:
        return self.stack.enter_context(socket.create_connection(('127.0.0.1', self.server.port), timeout=600))

    def run(self, commands: Iterable[Command]) -> None:
        requests = [encode(command) for command in commands]
        for at in range(0, len(requests), BATCH):
            exchange(self.main, b''.join(requests[at:at + BATCH]))

    def cpu_ns(self) -> int:
        time.sleep(0.002)  # the clock of another process lags while its thread is still running
        return int(self.server.cpu_ns())

    def cpu_us(self, commands: Iterable[Command], operations: int) -> float:
        request = b''.join(encode(command) for command in commands)
        before = self.cpu_ns()
        exchange(self.main, request)
        return float(self.cpu_ns() - before) / 1000 / operations


def each(count: int, *lines: str) -> Iterator[Command]:
    """The lines, `count` times: `#` stands for 1, 2, ..."""
    return (line.replace('#', str(i)).split() for i in range(1, count + 1) for line in lines)


Fill = Callable[[Rig], None]
Measure = Callable[[Rig], float]


def filled(*lines: str, first: Sequence[str] = (), last: Sequence[str] = ()) -> Fill:
    return lambda rig: rig.run([*each(1, *first), *each(rig.size, *lines), *each(1, *last)])


def repeated(*lines: str, count: int = REPEATS) -> Measure:
    return lambda rig: rig.cpu_us(each(count, *lines), count)


def per_element(*lines: str, first: Sequence[str] = (), last: Sequence[str] = ()) -> Measure:
    """For work that is as large as the size: what counts is the cost of one element."""
    return lambda rig: rig.cpu_us([*each(1, *first), *each(rig.size, *lines), *each(1, *last)], rig.size)


def per_argument(line: str) -> Measure:
    """One command, in which each `[words]` stands as often as the size, and `%` for the size."""
    def measure(rig: Rig) -> float:
        def expand(match: re.Match[str]) -> str:
            return ' '.join(match[1].replace('#', str(i)) for i in range(1, rig.size + 1))
        words = re.sub(r'\[(.*?)]', expand, line.replace('%', str(rig.size))).split()
        return rig.cpu_us([words], rig.size)
    return measure


def visits(rig: Rig, count: int = 100) -> float:
    before = rig.cpu_ns()
    for _ in range(count):
        rig.server.ask('PING')
    return float(rig.cpu_ns() - before) / 1000 / count


def subscribed(command: str) -> Fill:
    def fill(rig: Rig) -> None:
        conn = rig.connect()
        for start in range(1, rig.size + 1, BATCH):
            names = ['topic:%d' % i for i in range(start, min(start + BATCH, rig.size + 1))]
            exchange(conn, encode([command, *names]), echo='PING')
    return fill


def clients(line: str, blocked: bool = False, first: Sequence[str] = ()) -> Fill:
    """As many clients as the size, each of which has sent the line."""
    def fill(rig: Rig) -> None:
        rig.run(each(rig.size, *first))
        conns = [rig.connect() for _ in range(rig.size)]
        for conn, command in zip(conns, each(rig.size, line)):
            conn.sendall(encode(command))
        for conn in conns if not blocked else []:
            conn.recv(1000)
        while blocked and 'blocked_clients:%d\r' % rig.size not in rig.server.ask('INFO', 'clients'):
            pass
    return fill


def watched(rig: Rig) -> None:
    exchange(rig.connect(), b''.join(encode(command) for command in each(rig.size, 'WATCH key:#')))


def scripts(rig: Rig) -> None:
    rig.run(['SCRIPT', 'LOAD', 'return %d' % i] for i in range(rig.size))


def script(text: str) -> Measure:
    return lambda rig: rig.cpu_us([['EVAL', text, 0, rig.size]], rig.size)


def acl_file(rig: Rig) -> None:
    with open(rig.server.dir + '/users.acl', 'w') as file:
        file.writelines('user u%d on >secret ~app:* +get\n' % i for i in range(rig.size, 0, -1))


def nothing(rig: Rig) -> None:
    pass


@dataclass
class Case:
    """`measures` run one after the other on the server that `fill` has prepared."""
    name: str
    size: int
    fill: Fill
    measures: dict[str, Measure]
    args: Sequence[str] = ()


GROUP = 'XGROUP CREATE s g 0 MKSTREAM'
RETURN_1 = 'e0e1f9fabfc9d4800c877a703b823ac0578ff8db'
SIMILAR = "local t, tail = {}, ('x'):rep(995) for i = 1, ARGV[1] do t[i] = ('%05d'):format(i) .. tail end"

CASES = [
    Case('groups', 1000, filled('XGROUP CREATE s g# 0', first=['XADD s 1-1 f v']), {
        'XREADGROUP, XACK': repeated('XGROUP SETID s g# 0', 'XREADGROUP GROUP g# c STREAMS s >', 'XACK s g# 1-1'),
        'XAUTOCLAIM': repeated('XAUTOCLAIM s g# c 0 0'),
        'XGROUP CREATE, DESTROY': repeated('XGROUP CREATE s new $', 'XGROUP DESTROY s new'),
        'COPY, per group': per_element(first=['COPY s copy', 'DEL copy']),
        'DEBUG RELOAD, per group': per_element(first=['DEBUG RELOAD']),
        'XADD, XDEL, XTRIM': repeated('XADD s MAXLEN 10 * f v', 'XDEL s 1-1', 'XTRIM s MAXLEN 5')}),
    Case('consumers', 1000, filled('XADD s #-1 f v', 'XREADGROUP GROUP g c# STREAMS s >', first=[GROUP]), {
        'XREADGROUP': repeated('XADD s * f v', 'XREADGROUP GROUP g c# NOACK STREAMS s >'),
        'XCLAIM': repeated('XCLAIM s g c1 0 #-1', 'XCLAIM s g c# 0 #-1'),
        'XINFO GROUPS': repeated('XINFO GROUPS s')}),
    Case('pending entries', 5000, filled('XADD s #-1 f v', first=[GROUP], last=['XREADGROUP GROUP g c STREAMS s >']), {
        'XPENDING': repeated('XPENDING s g', 'XPENDING s g #-1 + 5', 'XPENDING s g #-1 + 5 c'),
        'XAUTOCLAIM': repeated('XAUTOCLAIM s g other 0 #-1 COUNT 2'),
        'XCLAIM, per ID': per_argument('XCLAIM s g c 0 [#-1] JUSTID'),
        'DEBUG RELOAD, per entry': per_element(first=['DEBUG RELOAD']),
        'XREADGROUP history': repeated('XREADGROUP GROUP g c COUNT 2 STREAMS s #-1')}),
    Case('users', 2000, acl_file, {
        'ACL LOAD, per user': per_element(first=['ACL LOAD']),
        'ACL SETUSER': repeated('ACL SETUSER u# +set', count=200),
        'ACL SETUSER, DELUSER': repeated('ACL SETUSER new on', 'ACL DELUSER new', count=200),
        'AUTH': repeated('AUTH default any'),
        'ACL LIST, per user': per_element(first=['ACL LIST'])}, ['--aclfile', 'users.acl']),
    Case('similar Lua strings', 500, nothing, {'one more': script(SIMILAR)}),
    Case('keys behind INFO', 2000, filled('SET k# v'), {
        'INFO ' + section: repeated('INFO ' + section, count=200)
        for section in 'server clients memory persistence stats replication cpu errorstats keyspace'.split()}),
    Case('scripts', 2000, scripts, {
        'EVALSHA': repeated('EVALSHA %s 0' % RETURN_1),
        'EVAL of a new one': repeated('EVAL return(#) 0'),
        'INFO memory': repeated('INFO memory', count=50)}),
    Case('channels', 5000, subscribed('SUBSCRIBE'), {
        'PUBLISH': repeated('PUBLISH other:# m'),
        'PUBSUB NUMSUB': repeated('PUBSUB NUMSUB topic:#'),
        'INFO stats': repeated('INFO stats', count=50)}),
    Case('patterns', 500, subscribed('PSUBSCRIBE'), {
        'PUBLISH': repeated('PUBLISH other:# m', count=200),
        'PUBSUB NUMPAT': repeated('PUBSUB NUMPAT')}),
    Case('subscriptions of one client', 2000, nothing, {
        'SUBSCRIBE, per channel': per_element('SUBSCRIBE c#', last=['UNSUBSCRIBE']),
        'PSUBSCRIBE, per pattern': per_element('PSUBSCRIBE c#*', last=['PUNSUBSCRIBE']),
        'UNSUBSCRIBE by name': lambda rig: rig.cpu_us(
            [*each(rig.size, 'SUBSCRIBE c#'), *each(rig.size, 'UNSUBSCRIBE c#')], rig.size)}),
    Case('clients on one channel', 500, clients('SUBSCRIBE news'), {
        'SUBSCRIBE, UNSUBSCRIBE': repeated('SUBSCRIBE news', 'UNSUBSCRIBE news'),
        'INFO clients': repeated('INFO clients', count=50),
        'PUBSUB NUMSUB': repeated('PUBSUB NUMSUB news')}),
    Case('idle clients', 500, clients('PING'), {
        'SET': repeated('SET k# v'),
        'a new connection': visits,
        'INFO clients': repeated('INFO clients', count=50),
        'CLIENT LIST ID': repeated('CLIENT LIST ID 100', count=100),
        'CLIENT UNBLOCK': repeated('CLIENT UNBLOCK 100', count=100),
        'CLIENT KILL ID': repeated('CLIENT KILL ID 99999999', count=100),
        'CONFIG SET': repeated('CONFIG SET slowlog-max-len #', count=50),
        'ACL SETUSER of a new user (first round)': repeated('ACL SETUSER u# on', count=100),
        'FLUSHDB': repeated('FLUSHDB', count=50)}),
    Case('clients blocked on their own keys', 500, clients('BLPOP queue:# 10000', blocked=True), {
        'RPUSH, LPOP': repeated('RPUSH other v', 'LPOP other'),
        'MULTI, EXEC': repeated('MULTI', 'SET a 1', 'SET b 1', 'EXEC'),
        'INFO clients': repeated('INFO clients', count=50),
        'EVAL': repeated('EVAL return(1) 0')}),
    Case('clients blocked on one key', 500, clients('BLPOP queue 0', blocked=True), {
        'RPUSH that serves one': repeated('RPUSH queue v', count=50)}),
    Case('consumers blocked in one group', 300, clients(
        'XREADGROUP GROUP g c# BLOCK 0 STREAMS s >', blocked=True, first=['DEL s', GROUP]), {
        'XADD that serves one': repeated('XADD s * f v', count=20)}),
    Case('clients that watch one key', 500, clients('WATCH key'), {
        'WATCH, UNWATCH': repeated('WATCH key', 'UNWATCH'),
        'SET of it': repeated('SET key v')}),
    Case('watched keys', 1000, watched, {
        'SET': repeated('SET other:# v'),
        'WATCH, per key': per_element('WATCH mine:#', last=['MULTI', 'EXEC'])}),
    Case('hash fields with TTLs', 5000, filled('HSETEX h EX 1000# FIELDS 1 f# v'), {
        'HEXPIRE': repeated('HEXPIRE h 2000# FIELDS 1 f#'),
        'HPERSIST, HDEL, HSETEX': repeated('HPERSIST h FIELDS 1 f#', 'HDEL h f#', 'HSETEX h EX 999# FIELDS 1 f# v'),
        'HRANDFIELD': repeated('HRANDFIELD h', 'HRANDFIELD h 3'),
        'HSCAN, HTTL, HLEN': repeated('HSCAN h 0', 'HTTL h FIELDS 1 f#', 'HLEN h')}),
    Case('databases', 16, lambda rig: rig.run(each(rig.size - 1, 'SELECT #', 'SET k v EX 1000')), {
        'SELECT, SET': repeated('SELECT 1', 'SET k# v'),
        'DBSIZE, RANDOMKEY, SCAN': repeated('DBSIZE', 'RANDOMKEY', 'SCAN 0', count=200),
        'SWAPDB': repeated('SWAPDB 1 2', count=200),
        'FLUSHDB': repeated('SET k v', 'FLUSHDB', count=200)}, ['--databases', '#']),
    Case('keys in one command', 1000, filled('SADD set# m#', 'XGROUP CREATE s# g 0 MKSTREAM'), {
        'MSET, per key': per_argument('MSET [k# v]'),
        'MSETNX, per key': per_argument('MSETNX [new# v]'),
        'DEL, per key': per_argument('DEL [k#]'),
        'SUNION, per key': per_argument('SUNION [set#]'),
        'SDIFF, per key': per_argument('SDIFF [set#]'),
        'ZUNION, per key': per_argument('ZUNION % [set#]'),
        'EVAL, per key': per_argument('EVAL return(1) % [k#]'),
        'BLPOP, per key': per_argument('BLPOP [empty#] 0.001'),
        'XREAD BLOCK, per key': per_argument('XREAD BLOCK 1 STREAMS [s#] [0]'),
        'XREADGROUP, per key': per_argument('XREADGROUP GROUP g c STREAMS [s#] [>]')}),
    Case('commands in MULTI', 2000, nothing, {
        'SET, per command': per_element('SET k# v', first=['MULTI'], last=['EXEC']),
        'RPUSH, per command': per_element('RPUSH l# v', 'DEL l#', first=['MULTI'], last=['EXEC']),
        'PUBLISH, per command': per_element('PUBLISH c# v', first=['MULTI'], last=['EXEC'])}),
]


class AclServer(Server):
    """Starts with an empty ACL file."""

    def _start(self) -> None:
        open(self.dir + '/users.acl', 'w').close()
        super()._start()


def costs(spec: Spec, case: Case, size: int, rounds: int) -> dict[str, float]:
    args = [word.replace('#', str(size)) for word in case.args]
    sized = Spec(spec.name, spec.binary, [*spec.args, *args, '--enable-debug-command', 'yes'], spec.is_weft)
    sized.cores = ALL_CORES
    with contextlib.ExitStack() as stack, AclServer(sized) as server:
        rig = Rig(server, size, stack)
        case.fill(rig)
        cheapest = {name: min(measure(rig) for _ in range(rounds)) for name, measure in case.measures.items()}
    return cheapest


def main() -> int:
    if '--cluster' in sys.argv[1:]:
        return scaling_cluster.main([word for word in sys.argv[1:] if word != '--cluster'])
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--peer', default='redis')
    parser.add_argument('--shards', type=int, default=1)
    parser.add_argument('--rounds', type=int, default=3)
    parser.add_argument('words', nargs='*')
    options = parser.parse_args()
    peers = find_peers([options.peer])
    if not peers:
        return 2
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    specs = [weft_spec('weft', options.shards), peers[0]]
    print('| with many | operation | weft, µs | growth | %s, µs | growth | |' % peers[0].name)
    print('| --- | --- | ---: | ---: | ---: | ---: | --- |')
    status = 0
    for case in CASES:
        if options.words and not any(word in case.name for word in options.words):
            continue
        results = [[costs(spec, case, size, options.rounds) for size in (case.size, 10 * case.size)] for spec in specs]
        for name in case.measures:
            growth = [large[name] / small[name] for small, large in results]
            grows = growth[0] > max(GROWTH_MAX, 2 * growth[1])
            status |= grows
            cells = ['%.2f → %.2f | %.1f' % (small[name], large[name], ratio)
                     for (small, large), ratio in zip(results, growth)]
            print('| %s (%d → %d) | %s | %s | %s |' % (
                case.name, case.size, 10 * case.size, name, ' | '.join(cells), 'grows' if grows else ''), flush=True)
    return status


if __name__ == '__main__':
    sys.exit(main())
