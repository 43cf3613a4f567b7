#!/usr/bin/python3
"""Oracle 14: what weft executed in the simulator, played to a real Redis 8.0; every reply compared.

    test/sim/tape_replay.py [--sim build/weft-sim] [--seeds 4] [--first-seed 1] [--server PATH]

A tape (sim/model/tape.h) holds the commands of node 0 in the order in which its shards ran them. They go to the real
server one by one over one connection. The simulator's clock is not the real one, so the workload has no deadlines, and
of those that keys get in the end only what comes of them is played. Where the server chooses (SPOP, XADD *), the real
one is told what weft chose; where order is free, it is not compared.
"""
import argparse
import os
import socket
import struct
import subprocess
import sys
import tempfile
import time

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
FAMILIES = 'bit key hash list set zset stream'
UNORDERED = {b'SMEMBERS', b'SINTER', b'SUNION', b'SDIFF', b'KEYS', b'HGETALL', b'HKEYS', b'HVALS', b'SORT', b'SORT_RO'}
NOT_COMPARED = {b'SRANDMEMBER', b'HRANDFIELD', b'ZRANDMEMBER', b'RANDOMKEY', b'SCAN', b'SSCAN', b'HSCAN', b'ZSCAN',
                b'DUMP', b'OBJECT', b'MULTI', b'DISCARD', b'WATCH', b'UNWATCH', b'HELLO', b'CLIENT', b'CONFIG',
                b'DEBUG', b'MEMORY', b'INFO', b'PEXPIREAT', b'PEXPIRETIME', b'SELECT', b'XPENDING', b'XINFO'}


class Tape:
    def __init__(self, path):
        with open(path, 'rb') as file:
            self.data = file.read()
        self.at = self.data.index(b'\n') + 1

    def take(self, form):
        got = struct.unpack_from('<' + form, self.data, self.at)
        self.at += struct.calcsize('<' + form)
        return got if len(got) > 1 else got[0]

    def text(self):
        length = self.take('I')
        self.at += length
        return self.data[self.at - length:self.at]

    def records(self):
        while self.at < len(self.data):
            kind, length = self.take('BI')
            end = self.at + length
            if kind == ord('C'):
                resp, _, db, _, _, argc = self.take('BBHqII')
                argv = [self.text() for _ in range(argc)]
                yield 'command', db, resp, argv, self.text()
            elif kind == ord('X'):
                db, _, _ = self.take('HBq')
                yield 'command', db, 2, [b'DEL', self.text()], None
            elif kind == ord('R'):
                yield 'command', 0, 2, [b'FLUSHALL'], None
            self.at = end


class Client:
    """One connection, raw replies."""

    def __init__(self, port):
        self.socket = socket.create_connection(('127.0.0.1', port))
        self.buffer = b''
        self.db, self.resp = 0, 2

    def send(self, argv):
        self.socket.sendall(b'*%d\r\n' % len(argv) + b''.join(b'$%d\r\n%s\r\n' % (len(a), a) for a in argv))
        self.start = 0
        raw = self.reply()
        return raw

    def line(self):
        while b'\r\n' not in self.buffer[self.start:]:
            self.more()
        end = self.buffer.index(b'\r\n', self.start) + 2
        line, self.start = self.buffer[self.start:end], end
        return line

    def more(self):
        got = self.socket.recv(1 << 16)
        if not got:
            raise EOFError('the real server closed the connection')
        self.buffer += got

    def skip(self):
        line = self.line()
        kind, rest = line[:1], line[1:-2]
        if kind in b'$=!' and rest != b'-1':
            while len(self.buffer) < self.start + int(rest) + 2:
                self.more()
            self.start += int(rest) + 2
        elif kind in b'*~>%' and rest != b'-1':
            for _ in range(int(rest) * (2 if kind == b'%' else 1)):
                self.skip()

    def reply(self):
        self.skip()
        raw, self.buffer = self.buffer[:self.start], self.buffer[self.start:]
        self.start = 0
        return raw

    def run(self, db, resp, argv):
        if resp != self.resp:
            self.send([b'HELLO', b'%d' % resp])
            self.resp = resp
        if db != self.db:
            self.send([b'SELECT', b'%d' % db])
            self.db = db
        return self.send(argv)


def bulks(raw):
    """The bulk strings of a flat reply."""
    out, at = [], 0
    while at < len(raw):
        end = raw.index(b'\r\n', at)
        if raw[at:at + 1] == b'$' and raw[at + 1:end] != b'-1':
            length = int(raw[at + 1:end])
            out.append(raw[end + 2:end + 2 + length])
            end += length + 2
        at = end + 2
    return out


def at_once(argv, reply):
    """What a command that waits, or could have, did in the end; None: it got nothing."""
    name, rest = argv[0].upper(), argv[1:]
    if name in (b'XREAD', b'XREADGROUP'):
        at = next((i for i, word in enumerate(argv) if word.upper() == b'BLOCK'), None)
        return argv if at is None else argv[:at] + argv[at + 2:]
    if name[:1] != b'B' or name[:3] == b'BIT':
        return argv
    if reply[:1] == b'-':
        return argv
    found = bulks(reply)
    if not found:
        return None
    if name in (b'BLMOVE', b'BRPOPLPUSH'):
        return [name[1:], *rest[:-1]]
    if name in (b'BLMPOP', b'BZMPOP'):
        return [name[1:], b'1', found[0], *rest[2 + int(rest[1]):]]
    return [name[1:], found[0]]


def told(argv, reply):
    """The command that makes the real server choose what weft chose; None: nothing happened."""
    argv = at_once(argv, reply)
    if argv is None:
        return None
    name = argv[0].upper()
    if name == b'SPOP' and reply[:1] not in b'-_':
        gone = bulks(reply)
        return [b'SREM', argv[1], *gone] if gone else None
    if name == b'HPEXPIREAT':  # all are dead before anything else looks
        return [b'HDEL', argv[1], *argv[5:]]
    if name == b'XADD' and reply[:1] == b'$':
        at = argv.index(b'*') if b'*' in argv else -1
        if at > 0 and reply[:3] != b'$-1':
            return argv[:at] + [bulks(reply)[0]] + argv[at + 1:]
    return argv


def plain_zeros(reply):
    """A score of -0 is 0 to weft in some cases (docs/reference/compatibility.md)."""
    return reply.replace(b',-0\r\n', b',0\r\n').replace(b'$2\r\n-0\r\n', b'$1\r\n0\r\n')


def same(argv, wanted, got):
    name = argv[0].upper()
    if name in UNORDERED:
        return sorted(bulks(wanted)) == sorted(bulks(got)) and wanted[:1] == got[:1]
    return plain_zeros(wanted) == plain_zeros(got)


def approximate(db, argv, loose):
    """Is it about a stream that was once trimmed with ~, or whose entries were claimed by how long they had been idle?
    Or about a sorted set that was cut by names, though its scores may differ? What goes then is the server's choice, or
    time's; so too, from then on, with what it is renamed or copied to."""
    name = argv[0].upper()
    keys = {(db, key) for key in argv[1:]}
    if name in (b'XADD', b'XTRIM') and b'~' in argv:
        loose.add((db, argv[1]))
    if name in (b'XCLAIM', b'XAUTOCLAIM') and argv[4:5] != [b'0']:
        loose.add((db, argv[1]))
    if name == b'ZREMRANGEBYLEX' or b'BYLEX' in [word.upper() for word in argv[1:]]:
        loose.add((db, argv[1]))
    found = bool(keys & loose)
    if name in (b'DEL', b'UNLINK'):
        loose -= keys
    elif name in (b'FLUSHALL', b'FLUSHDB'):
        loose.clear()
    elif name in (b'RENAME', b'RENAMENX', b'COPY') and (db, argv[1]) in loose:
        loose.update((at, argv[2]) for at in range(16))
    elif name == b'MOVE' and (db, argv[1]) in loose:
        loose.update((at, argv[1]) for at in range(16))
    if name in (b'RENAME', b'MOVE'):
        loose.discard((db, argv[1]))
    return found


def replay(tape, client):
    compared = differing = 0
    loose = set()
    client.run(0, 2, [b'FLUSHALL'])
    for _, db, resp, argv, wanted in tape.records():
        name = argv[0].upper()
        if wanted is not None and name in NOT_COMPARED or wanted and wanted.startswith(b'-OOM'):
            continue
        asked = told(argv, wanted) if wanted is not None else argv
        if asked is None:
            continue
        got = client.run(db, resp, asked)
        if approximate(db, argv, loose):
            continue
        # SORT BY: equal weights, any order; ALPHA: to a real server strings end at a zero byte
        if wanted is None or asked is not argv or b'BY' in argv or (b'ALPHA' in argv and b'LIMIT' in argv):
            continue
        compared += 1
        if not same(argv, wanted, got):
            differing += 1
            if differing <= 5:
                print('  %s\n    weft  %r\n    redis %r' % (b' '.join(argv)[:200], wanted[:200], got[:200]))
    return compared, differing


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument('--sim', default=os.path.join(ROOT, 'build', 'weft-sim'))
    parser.add_argument('--server')
    parser.add_argument('--seeds', type=int, default=4)
    parser.add_argument('--first-seed', type=int, default=1)
    options = parser.parse_args()
    server = options.server or subprocess.run([os.path.join(ROOT, 'tools/peers.sh'), 'redis8'], capture_output=True,
                                              text=True, check=True).stdout.split()[-1]
    passed = failed = 0
    with tempfile.TemporaryDirectory() as folder:
        with socket.socket() as probe:
            probe.bind(('127.0.0.1', 0))
            port = probe.getsockname()[1]
        process = subprocess.Popen([server, '--port', str(port), '--save', '', '--appendonly', 'no', '--dir', folder],
                                   stdout=subprocess.DEVNULL)
        try:
            for _ in range(100):
                try:
                    client = Client(port)
                    break
                except OSError:
                    time.sleep(0.1)
            for seed in range(options.first_seed, options.first_seed + options.seeds):
                path = os.path.join(folder, 'tape')
                words = [options.sim, '--seed', str(seed), '--workload', FAMILIES, '--theme', 'none', '--tape', path,
                         '--quiet']
                status = subprocess.run(words, capture_output=True).returncode
                compared, differing = replay(Tape(path), client)
                good = status == 0 and differing == 0 and compared > 500
                passed, failed = passed + good, failed + (not good)
                print('seed %d: %d replies compared, %d differ' % (seed, compared, differing))
        finally:
            process.kill()
            process.wait()
    print('%d passed, %d failed' % (passed, failed))
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
