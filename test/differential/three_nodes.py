#!/usr/bin/python3
"""Three nodes with `topology consistent` against one Redis: nine connections, three at each node, run random commands.

    three_nodes.py [--server PATH] [--shards N] [--sequences 30] [--seed S] [--kinds pubsub,blocking]
    three_nodes.py --one-server      all connections go to one weft server
    three_nodes.py --replay FILE...  runs sequence files only

A sequence (shared_state.py) first runs on Redis, which shows what each pipeline causes on every connection: replies,
messages, invalidations, and which clients block, wake up or are closed. It then runs on weft, and each pipeline is sent
as soon as all effects of the last one have arrived. So nothing depends on timing, and nothing gives the nodes time to
catch up. Consecutive commands of a connection are one pipeline, up to `@flush`. `#id3` is connection 3's client ID.

A sequence that fails is shrunk, printed and kept in regressions/three_nodes/, which every later run replays first.
What may differ is in docs/reference/home-rules.md.
"""
import argparse
import collections
import dataclasses
import glob
import os
import select
import sys
import time

import run  # first: it adds test/support to the path

import commands
from compare import flat, is_error, name_of
import resp
import runner
from runner import Mismatch, words_text
import server as servers
from shared_state import CACHED, CONNECTIONS, FLUSH, KINDS, LISTENERS, NODES, Language
import topologies

BLOCKS_MAX = 60
SHRINK_PATIENCE_S = 0.5     # it can only make the printed sequence longer or shorter than it should be
ADMIN = b'admin'
BLOCKING = {b'BLPOP': -1, b'BRPOP': -1, b'BLMOVE': -1, b'BZPOPMIN': -1, b'BZPOPMAX': -1, b'BLMPOP': 1, b'BZMPOP': 1}
CLIENT_FIELDS = (b'name', b'db', b'sub', b'psub', b'ssub', b'resp')


def may_block(words):
    """Whether it can wait without a timeout."""
    if name_of(words) in BLOCKING:
        return len(words) > 2 and words[BLOCKING[name_of(words)]] == b'0'
    return name_of(words) in (b'XREAD', b'XREADGROUP') and b'BLOCK' in words


def pipelines(steps):
    """(connection, commands). A SCAN, or a command that may block, is alone; a transaction is whole."""
    def ended():
        if pipeline:
            yield conn, pipeline + [[b'EXEC']] * in_multi

    conn, pipeline, in_multi, was_alone = None, [], False, False
    for step_conn, words in steps:
        is_alone = (may_block(words) or name_of(words) == b'SCAN') and not (in_multi and step_conn == conn)
        if step_conn != conn or words == FLUSH or is_alone or was_alone:
            yield from ended()
            conn, pipeline, in_multi = step_conn, [], False
        was_alone = is_alone
        if words != FLUSH:
            pipeline.append(words)
            in_multi = words == [b'MULTI'] or (in_multi and words not in ([b'EXEC'], [b'DISCARD']))
    yield from ended()


def is_readable(conn, seconds=0):
    return conn.pos < len(conn.buf) or bool(select.select([conn.sock], [], [], seconds)[0])


def parse_clients(reply):
    return [dict(field.split(b'=', 1) for field in line.split()) for line in resp.plain(reply).splitlines()]


@dataclasses.dataclass
class Effects:
    """What one connection gets because of one pipeline."""
    replies: list = dataclasses.field(default_factory=list)
    messages: list = dataclasses.field(default_factory=list)
    invalidated: list = dataclasses.field(default_factory=list)     # keys; b'' for all

    def add(self, conn, frame):
        items = flat(frame) if conn in LISTENERS else None
        kind = items[0][1] if items else None
        if kind == b'invalidate' or (kind == b'message' and items[1][1] == b'__redis__:invalidate'):
            keys = resp.plain(items[-1])
            self.invalidated += [b''] if keys is None else [key for key in keys if key.startswith(CACHED)]
        elif kind in (b'message', b'pmessage', b'smessage'):
            self.messages.append(frame)
        else:
            self.replies.append(frame)

    def has_fewer(self, what, wanted):
        return len(getattr(self, what)) < len(getattr(wanted, what))


@dataclasses.dataclass
class Exchange:
    """A pipeline, and what it has done on Redis."""
    conn: int
    commands: list
    effects: dict       # by connection
    blocked: dict       # afterwards: the command of each connection that waits
    closed: list
    ids: dict           # the connections of each client ID, before it


class Side(runner.Side):
    """The connections to Redis, or to weft's nodes."""

    def __init__(self, server, nodes):
        super().__init__(server)
        self.nodes = nodes
        self.patience_s = resp.PATIENCE_S
        self.admins = [node.conn() for node in nodes]
        for admin in self.admins:
            admin('CLIENT', 'SETNAME', ADMIN)
        self.admin = self.admins[-1]
        self.conns, self.ids = {}, {}

    def open(self, conn):
        if conn in self.conns:
            self.conns[conn].close()
        self.conns[conn] = self.nodes[conn % len(self.nodes)].conn(timeout=self.patience_s)
        self.ids[conn] = self.conns[conn]('CLIENT', 'ID')

    def wait(self, condition, what, patience_s, explain=str):
        deadline = time.monotonic() + patience_s
        while not condition():
            if time.monotonic() > deadline:
                raise Mismatch('not within %g s: %s %s' % (patience_s, what, explain()), ('never', what))
            time.sleep(0.001)

    def find_leftovers(self):
        """What each node shows that a fresh one does not."""
        def of(admin):
            *lists, clients = map(resp.plain, admin.pipeline([
                ('PUBSUB', 'CHANNELS'), ('PUBSUB', 'SHARDCHANNELS'), ('PUBSUB', 'NUMPAT'), ('FUNCTION', 'LIST'),
                ('INFO', 'clients')]))
            if {b'connected_clients:1', b'total_blocking_keys:0'} <= set(clients.split()):
                return [found for found in lists if found]
            return [clients, admin('CLIENT', 'LIST')]
        return [(node.port, found) for node, admin in zip(self.nodes, self.admins) if (found := of(admin))]

    def reset(self):
        for conn in self.conns.values():
            conn.close()
        for admin in self.admins:
            admin.pipeline([('SCRIPT', 'FLUSH'), ('FUNCTION', 'FLUSH')])
        self.wait(lambda: not self.find_leftovers(), 'the clients of the last sequence are gone', resp.PATIENCE_S,
                  self.find_leftovers)
        self.admin('FLUSHALL')
        self.wait(lambda: not any(admin('DBSIZE') for admin in self.admins), 'it is empty', resp.PATIENCE_S)
        for conn in CONNECTIONS:
            self.open(conn)

    def owners(self):
        return {number: [conn for conn in CONNECTIONS if self.ids[conn] == number] for number in self.ids.values()}

    def send(self, conn, pipeline):
        self.conns[conn].send([[self.ids[int(word[3:])] if word.startswith(b'#id') else word for word in words]
                               for words in pipeline])

    def state(self, conn):
        """'blocked', 'running' or 'closed', by the connection's own node."""
        clients = parse_clients(self.admins[conn % len(self.nodes)].call('CLIENT', 'LIST', 'ID', self.ids[conn]))
        return 'closed' if not clients else 'blocked' if b'b' in clients[0][b'flags'] else 'running'

    def scan(self, conn, words):
        """The keys of a whole iteration, as one reply."""
        keys, cursor = set(), words[1]
        while True:
            reply = self.conns[conn].call(words[0], cursor, *words[2:])
            if is_error(reply):
                return reply
            cursor = reply[1][0][1]
            keys.update(reply[1][1][1])
            if cursor == b'0':
                return ('*', tuple(sorted(keys)))

    def read_pushes(self, conn, effects):
        """Reads all that the connection has been sent before this call."""
        self.conns[conn].send([('PING', 'marker')])
        while True:
            frame = self.conns[conn].read()
            if resp.plain(frame) in (b'marker', [b'pong', b'marker']):
                return
            effects.add(conn, frame)


def normal(words, reply, ids):
    """The reply without what describes a node, or has no order."""
    name = [word.upper() for word in words[:2]]
    if is_error(reply) or reply == ('+', b'QUEUED'):
        return reply
    if name[0] == b'INFO':
        return (reply[0], resp.plain(reply).split(b'\r\n')[0])
    if name[0] == b'RANDOMKEY':
        return (reply[0], reply[1] and b'a key')
    if name in ([b'PUBSUB', b'CHANNELS'], [b'PUBSUB', b'SHARDCHANNELS']):
        return (reply[0], tuple(sorted(reply[1])))
    if name == [b'CLIENT', b'ID']:
        return ('+', b'the ID of connections %r' % ids.get(reply[1]))
    if name in ([b'CLIENT', b'LIST'], [b'CLIENT', b'INFO']):
        return ('*', tuple(sorted(
            ('+', b'%r %b%b' % (ids.get(int(client[b'id'])), b','.join(client[field] for field in CLIENT_FIELDS),
                                b' blocked' * (b'b' in client[b'flags'])))
            for client in parse_clients(reply) if client[b'name'] != ADMIN)))
    return reply


def normal_replies(pipeline, replies, ids):
    """(command, reply, the commands of the transaction if it is EXEC)."""
    queued = []
    for words, reply in zip(pipeline, replies):
        if words == [b'EXEC'] and len(flat(reply) or ()) == len(queued) > 0:
            reply = ('*', tuple(normal(inner, item, ids) for inner, item in zip(queued, reply[1])))
        yield words, normal(words, reply, ids), queued
        if reply == ('+', b'QUEUED'):
            queued = [*queued, words]
        elif name_of(words) in (b'EXEC', b'DISCARD'):
            queued = []


class Pair(runner.Pair):
    def __init__(self, dut, nodes, reference):
        super().__init__(dut, reference)
        self.dut, self.ref = Side(dut, nodes), Side(reference, [reference])
        self.seen = collections.Counter()   # of effects on other connections than the sender

    def run(self, steps):
        """Raises Mismatch at the first difference."""
        if not self.dut.server.alive():
            raise servers.ServerFailed('a node has died:\n' + '\n\n'.join(s.log_tail() for s in self.dut.nodes))
        self.ref.reset()
        self.dut.reset()
        self.began = time.monotonic()
        exchanges = list(self.record(steps))
        self.present = [b'(the', b'start)']
        try:
            blocked = {}
            for exchange in exchanges:
                self.replay(exchange, blocked)
                blocked = exchange.blocked
            self.check_silence(blocked)
            self.dut.admin('DEL', 'a write, which any node must show its connection')
            self.compare_keyspaces()
        except (OSError, resp.ConnectionClosed, resp.ProtocolError) as error:
            raise self.broken(self.present, error) from error
        finally:
            for side in self.ref, self.dut:
                side.admin('SELECT', 0)

    @property
    def skew_ms(self):
        return int((time.monotonic() - self.began) * 2000) + 1

    # -- on Redis, which has done all that a command causes before it reads the next

    def record(self, steps):
        side, blocked, listening = self.ref, {}, set()
        for conn, pipeline in pipelines(steps):
            if conn in blocked:
                continue
            effects, ids = collections.defaultdict(Effects), side.owners()
            if name_of(pipeline[0]) == b'SCAN':
                effects[conn].replies.append(side.scan(conn, pipeline[0]))
            else:
                side.send(conn, pipeline)
            while may_block(pipeline[0]) and not is_readable(side.conns[conn]) and conn not in blocked:
                if side.state(conn) == 'blocked':
                    blocked[conn] = pipeline[0]
            while conn not in blocked and len(effects[conn].replies) < len(pipeline):
                effects[conn].add(conn, side.conns[conn].read())
            kills = any(words[:2] == [b'CLIENT', b'KILL'] for words in pipeline)
            states = {other: side.state(other) for other in (CONNECTIONS if kills else blocked)}
            closed = [other for other, state in states.items() if state == 'closed']
            for other in closed:
                side.open(other)
            for other in [other for other in blocked if states[other] != 'blocked']:
                del blocked[other]
                if other not in closed:
                    effects[other].add(other, side.conns[other].read())
            if conn in LISTENERS and any(name_of(words).endswith((b'SUBSCRIBE', b'CLIENT')) for words in pipeline):
                listening.add(conn)
            for listener in listening:
                side.read_pushes(listener, effects[listener])
            yield Exchange(conn, pipeline, dict(effects), dict(blocked), closed, ids)

    # -- on weft

    def replay(self, exchange, blocked):
        side, conn, pipeline = self.dut, exchange.conn, exchange.commands
        self.present = pipeline[0]
        ids = side.owners()
        if name_of(pipeline[0]) == b'SCAN':
            self.check(pipeline[0], exchange.effects[conn].replies[0], side.scan(conn, pipeline[0]))
            return
        side.send(conn, pipeline)
        # The sender comes first: its error says more than the silence of the others.
        for other, wanted in sorted(exchange.effects.items(), key=lambda item: item[0] != conn):
            answered = pipeline if other == conn else [blocked[other]] if other in blocked else []
            got = Effects()
            self.receive(exchange, other, got, ('replies',))
            for (words, x, queued), (_, y, _) in zip(normal_replies(answered, wanted.replies, exchange.ids),
                                                     normal_replies(answered, got.replies, ids)):
                self.check(words, x, y, queued)
            self.receive(exchange, other, got, ('messages', 'invalidated'))
            self.compare_pushes(exchange, other, wanted, got)
            if self.counting and other != conn:
                self.seen.update(wakeups=len(got.replies), messages=len(got.messages),
                                 invalidations=len(got.invalidated))
        for other in exchange.closed:
            if not side.conns[other].at_end(side.patience_s):
                raise Mismatch('connection %d is not closed' % other, ('CLIENT KILL', 'not closed'))
            side.open(other)
            self.seen['kills'] += self.counting
        if exchange.closed or exchange.blocked != blocked:
            self.wait_blocked(exchange)

    def receive(self, exchange, conn, got, kinds):
        """Reads until the connection has as many effects of these kinds as on Redis."""
        wanted = exchange.effects[conn]
        for what in kinds:
            while got.has_fewer(what, wanted):
                if not is_readable(self.dut.conns[conn], self.dut.patience_s):
                    self.differ(exchange, conn, what, wanted, got)
                got.add(conn, self.dut.conns[conn].read())

    def wait_blocked(self, exchange):
        """A node shows a client as blocked once the home has queued it, so the next one is queued behind it."""
        side = self.dut
        for conn, words in exchange.blocked.items():
            side.wait(lambda: is_readable(side.conns[conn]) or side.state(conn) == 'blocked', 'a client blocks',
                      side.patience_s)
            if is_readable(side.conns[conn]):
                raise Mismatch('connection %d stays blocked in %s on Redis\n  weft: %s' % (
                    conn, words_text(words), resp.show(side.conns[conn].read())), ('not blocked', name_of(words)))

    def compare_pushes(self, exchange, conn, wanted, got):
        def texts(effects):
            return [message[1][-1] for message in effects.messages]
        if len(got.replies) > len(wanted.replies):
            self.differ(exchange, conn, 'replies', wanted, got)
        # The patterns that match one message have no order.
        if texts(got) != texts(wanted) or collections.Counter(got.messages) != collections.Counter(wanted.messages):
            self.differ(exchange, conn, 'messages', wanted, got)
        if sorted(got.invalidated) != sorted(wanted.invalidated):
            self.differ(exchange, conn, 'invalidated', wanted, got)

    @staticmethod
    def differ(exchange, conn, what, wanted, got):
        def shown(effects):
            return [item if what == 'invalidated' else resp.show(item) for item in getattr(effects, what)]
        raise Mismatch('after %s\n  connection %d (node %d): %s\n  reference: %s\n  weft:      %s' % (
            ' ; '.join(map(words_text, exchange.commands)) if exchange else 'the last command', conn, conn % NODES,
            what, shown(wanted), shown(got)), (what, 'fewer' if got.has_fewer(what, wanted) else 'other'))

    def check_silence(self, blocked):
        for conn in CONNECTIONS:
            surplus = Effects()
            if conn not in blocked:
                self.dut.read_pushes(conn, surplus)
            elif is_readable(self.dut.conns[conn]):
                surplus.add(conn, self.dut.conns[conn].read())
            self.compare_pushes(None, conn, Effects(), surplus)

    def same(self, command, x, y, kind=b''):
        if command[0] != b'OBJECT':     # run.py compares encodings
            super().same(command, x, y, kind)


class Hunt(run.Hunt):
    def reduce(self, steps, mismatch):
        patience_s, self.pair.dut.patience_s = self.pair.dut.patience_s, SHRINK_PATIENCE_S
        try:
            return super().reduce(steps, mismatch)
        finally:
            self.pair.dut.patience_s = patience_s


def kinds_of(text):
    if not set(text.split(',')) <= KINDS.keys():
        raise argparse.ArgumentTypeError('the kinds are ' + ', '.join(KINDS))
    return text.split(',')


def parse():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter,
                                     epilog='kinds:\n' + '\n'.join('  %-14s%s' % kind for kind in KINDS.items()))
    parser.add_argument('--server', default=servers.WEFT)
    parser.add_argument('--shards', type=int, default=2)
    parser.add_argument('--one-server', action='store_true')
    parser.add_argument('--kinds', type=kinds_of, default=list(KINDS), help='comma-separated; default: all')
    parser.add_argument('--sequences', type=int, default=30)
    parser.add_argument('--seed', type=int, default=1)
    parser.add_argument('--failures', type=int, default=3, help='stop after so many sequences have failed')
    parser.add_argument('--patience', type=float, default=resp.PATIENCE_S, help='seconds to wait for what must arrive')
    parser.add_argument('--regressions', default=os.path.join(run.HERE, 'regressions', 'three_nodes'))
    parser.add_argument('--no-shrink', action='store_true', help='keep failing sequences as they are')
    parser.add_argument('--replay', nargs='*')
    parser.add_argument('--directives', default='', help="further words for weft's command line, in one string")
    return parser.parse_args()


def hunt(options, dut, reference):
    print('%s, %s, against %s; seed %d' % (dut.version, 'one server' if options.one_server else 'three nodes',
                                           reference.version, options.seed), flush=True)
    pair = Pair(dut, [dut] if options.one_server else dut.home_first(), reference)
    pair.dut.patience_s = options.patience
    language, draw = Language(options.kinds), commands.Draw(options.seed)
    h = Hunt(pair, options, language)
    kept = sorted(glob.glob(os.path.join(options.regressions, '*.txt')))
    passed, failed = h.replay(kept if options.replay is None else options.replay)
    try:
        while options.replay is None and h.sequences < options.sequences and h.failures + h.cut < options.failures:
            h.play(language.sequence(draw, BLOCKS_MAX))
    finally:
        print('\n%d replies compared in %d sequences; on other connections %s' % (
            pair.compared, h.sequences, ', '.join('%d %s' % (n, what) for what, n in sorted(pair.seen.items()))))
    return passed + h.sequences - h.cut - h.failures, failed + h.cut + h.failures


def main():
    options = parse()
    with servers.Server(servers.find_reference()) as reference, \
            topologies.start(options.server, None if options.one_server else 'consistent', options.shards,
                             options.directives.split(), spread=True) as dut:
        passed, failed = hunt(options, dut, reference)
    print('%d passed, %d failed' % (passed, failed))
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
