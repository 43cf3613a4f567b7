#!/usr/bin/python3
"""Random streams of commands, multibulk and inline, some of them damaged, cut anywhere: weft and a real Redis must send
the same bytes and close at the same place.

    test/blackbox/clients/wire_differential_test.py [--server PATH] [--shards N] [--seed N] [--streams N]

A failing stream is printed, with what both have answered. Commands whose replies are the server's own words (HELP) or
in no order are not among these.
"""
import argparse
import os
import random
import re
import socket
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import server as servers  # noqa: E402
from resp import encode  # noqa: E402

COMMANDS = ('SET GET INCR ECHO PING LPUSH LRANGE DEL MULTI EXEC DISCARD WATCH UNWATCH SELECT RESET QUIT APPEND STRLEN '
            'nosuch HSET ZADD EXISTS MGET MSET SUBSTR SETRANGE TYPE ZRANGE SADD SINTERCARD GETEX HELLO CLIENT OBJECT '
            'CONFIG').encode().split()
SUBCOMMANDS = {b'CLIENT': [b'GETNAME', b'SETNAME', b'NO-TOUCH', b'nosuch'], b'OBJECT': [b'ENCODING', b'x'],
               b'CONFIG': [b'SET', b'x'], b'HELLO': [b'2', b'3', b'4', b'x']}
WORDS = [b'k1', b'k2', b'v', b'10', b'', b'x' * 70, b'\r\n', b'\x00', b'0', b'-1', b'"', b"'a", b'*1', b'$3', b'EX',
         b'NX', b'a b']
DAMAGE = b'\r\n$*0123456789-+ "\'\x00ab:'


def command(r):
    name = r.choice(COMMANDS)
    if r.random() < 0.05:
        return [b'CLIENT', b'REPLY', r.choice([b'ON', b'OFF', b'SKIP', b'x'])]
    words = [name] + ([r.choice(SUBCOMMANDS[name])] if name in SUBCOMMANDS else [])
    words += [r.choice(WORDS) for _ in range(r.choice([0, 1, 1, 2, 2, 2, 3, 4, 5]))]
    if words[:2] == [b'EXEC', b'NX']:
        words[1] = b'EX'    # weft has Valkey's EXEC NX, which Redis lacks
    return words


def quoted(word):
    escape = {34: b'\\"', 92: b'\\\\', 13: b'\\r', 10: b'\\n', 0: b'\\x00'}
    return b'"' + b''.join(escape.get(c, bytes([c])) for c in word) + b'"'


def damaged(r, data):
    data = bytearray(data)
    for _ in range(r.choice([1, 1, 2, 3])):
        at = r.randrange(len(data))
        data[at:at + r.choice([0, 1, 1, 8])] = bytes([r.choice(DAMAGE)]) * r.choice([0, 1, 1])
        data = data or bytearray(b'\n')
    return bytes(data)


def stream(r):
    parts = []
    for _ in range(r.randrange(1, 9)):
        words = command(r)
        part = encode(words) if r.random() < 0.75 else b' '.join(map(quoted, words)) + r.choice([b'\r\n', b'\n'])
        parts.append(damaged(r, part) if r.random() < 0.12 else part)
    data = b''.join(parts)
    return data, sorted(r.randrange(len(data) + 1) for _ in range(r.choice([0, 0, 1, 3])))


def answer(server, admin, data, cuts):
    """All that the server sends until it closes, without what names it."""
    admin('FLUSHALL')
    out = b''
    with socket.create_connection(('127.0.0.1', server.port), servers.PATIENCE_S) as s:
        s.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            for start, end in zip([0] + cuts, cuts + [len(data)]):
                s.sendall(data[start:end])
                time.sleep(0.0005 if cuts else 0)
            s.shutdown(socket.SHUT_WR)
        except OSError:
            pass    # it has closed already
        try:
            while True:
                got = s.recv(65536)
                if not got:
                    break
                out += got
        except ConnectionResetError:
            pass
    out = re.sub(rb'\$5\r\n8\.\d\.\d\r\n|\$2\r\nid\r\n:\d+', b'', out)
    return re.sub(rb'modules\r\n\*1.{0,90}?args\r\n\*0\r\n', b'modules\r\n*0\r\n', out, flags=re.S)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument('--server', default=servers.WEFT)
    parser.add_argument('--shards', type=int)
    parser.add_argument('--seed', type=int, default=1)
    parser.add_argument('--streams', type=int, default=3000)
    options = parser.parse_args()
    reference = servers.find_reference()
    if not reference:
        print('skipped: no real server to compare with\n0 passed, 0 failed')
        return
    print('seed %d' % options.seed, flush=True)
    r = random.Random(options.seed)
    real, weft = servers.Server(reference), servers.Server(options.server, shards=options.shards)
    real_admin, weft_admin = real.conn(), weft.conn()
    passed = failed = 0
    while passed + failed < options.streams and failed < 5:
        data, cuts = stream(r)
        want, got = answer(real, real_admin, data, cuts), answer(weft, weft_admin, data, cuts)
        if want == got:
            passed += 1
            continue
        failed += 1
        print('--- %r cut at %s\n  Redis %r\n  weft  %r' % (data, cuts, want[:2000], got[:2000]), flush=True)
    real.stop()
    weft.stop()
    print('%d passed, %d failed' % (passed, failed))
    sys.exit(failed > 0)


if __name__ == '__main__':
    main()
