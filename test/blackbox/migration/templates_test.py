#!/usr/bin/python3
"""Hashes with templates (RDB 15). No Redis 8.10 is available, so the bytes are built as rdb_template.h describes."""
import os
import struct
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import masters  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from queries import OK, pairs  # noqa: E402
from resp import encode  # noqa: E402
from samples import payload, refuses  # noqa: E402

suite = Suite('templates')

NAMES, VALUES = [7, b'id', b'name'], [b'', 42, b'ada']
HASH = {b'7': b'', b'id': b'42', b'name': b'ada'}


def length(n):
    return bytes([n]) if n < 64 else b'\x80' + struct.pack('>I', n)


def strings(*items):
    return b''.join(bytes([0xc0, item]) if isinstance(item, int) else length(len(item)) + item for item in items)


def compressed(data):
    """As LZF that has only literal runs."""
    runs = b''.join(bytes([len(data[at:at + 32]) - 1]) + data[at:at + 32] for at in range(0, len(data), 32))
    return b'\xc3' + length(len(runs)) + length(len(data)) + runs


def listpack(*items):
    entries = [bytes([item]) if isinstance(item, int) else bytes([0x80 | len(item)]) + item for item in items]
    body = b''.join(entry + bytes([len(entry)]) for entry in entries)
    return struct.pack('<IH', len(body) + 7, len(items)) + body + b'\xff'


def template(number, names):
    return b'\xf2' + length(number) + length(len(names)) + strings(*names)


def packed(key, number, values, form=strings):
    return b'\x1e' + strings(key) + form(listpack(number, *values))


def array(key, number, values):
    return b'\x20' + strings(key) + length(number) + strings(*values)


def rdb(*items):
    return b'REDIS0015' + b''.join(items) + b'\xff' + bytes(8)


def write(t, data):
    path = os.path.join(t.server.dir, 'imported')
    with open(path, 'wb') as f:
        f.write(data)
    return path


FIELDS = [b'\x00' + strings(listpack(*NAMES)), b'\x00' + compressed(listpack(*NAMES)), b'\x01\x03' + strings(*NAMES)]
BODIES = [kind + fields + values for fields in FIELDS for kind, values in (
    (b'\x1d', strings(listpack(9, *VALUES))), (b'\x1d', compressed(listpack(9, *VALUES))), (b'\x1f', strings(*VALUES)))]


@suite.test
def a_file_loads(t):
    wide = {b'%01000d' % i: b'%02000d' % i for i in range(1500)}      # longer than the pieces in which a file is read
    data = rdb(template(5, NAMES), template(1 << 30, list(wide)), template(0, [b'n']),
               b'\xfc' + struct.pack('<Q', 4000000000000), packed(b'a', 5, VALUES), array(b'b', 5, VALUES),
               packed(b'c', 5, VALUES, compressed), array(b'wide', 1 << 30, wide.values()),
               *[(packed, array)[i % 2](b'k%d' % i, 0, [i]) + b'\x00' + strings(b's%d' % i, i) for i in range(100)])
    c = t.start(args=['--import', write(t, data)]).conn()
    equal([pairs(c('HGETALL', key)) for key in ('a', 'b', 'c', 'wide')], [HASH, HASH, HASH, wide])
    equal([c('HGET', 'k%d' % i, 'n') for i in range(100)], [b'%d' % i for i in range(100)])
    equal((c('DBSIZE'), c('PEXPIRETIME', 'a'), c('TTL', 'b')), (204, 4000000000000, -1))


@suite.test
def a_damaged_file_is_refused(t):
    for item, why in ((packed(b'k', 2, VALUES), 'hash template'), (array(b'k', 2, VALUES), 'hash template'),
                      (template(1, NAMES), 'hash template'), (template(2, []), 'hash template'),
                      (packed(b'k', 1, VALUES[1:]), 'is damaged'), (packed(b'k', 1, VALUES * 2), 'is damaged'),
                      (template(2, [b'a', b'a']) + array(b'k', 2, [1, 2]), 'is damaged')):
        line = refuses(t, write(t, rdb(template(1, NAMES), item)))
        true(why in line, line)


@suite.test
def payloads_are_restored_whole_or_not_at_all(t):
    c = t.server.conn()
    for body in BODIES:
        c('DEL', 'k')
        equal(c.call('RESTORE', 'k', 0, payload(body, 15)), OK)
        damaged = [*(body[:cut] for cut in range(1, len(body))), body + b'\x00', body[:1] + b'\x02' + body[2:],
                   b'\x1f\x01\x00', b'\x1e' + strings(listpack(0, 1)), b'\x20\x00' + strings(1)]
        equal(set(c.pipeline([('RESTORE', 'k', 0, payload(each, 15), 'REPLACE') for each in damaged])),
              {('-', b'ERR Bad data format')})
        equal(pairs(c('HGETALL', 'k')), HASH)


@suite.test
def a_primary_sends_payloads_without_a_checksum(t):
    puppet, c = masters.Puppet(), t.start().conn()
    for version in 12, 80:
        equal(c.call('RESTORE', 'k', 0, payload(b'\x00\x01v', version)[:-8] + bytes(8)),
              ('-', b'ERR DUMP payload version or checksum are wrong'))
    c('REPLICAOF', '127.0.0.1', puppet.port)
    puppet.offer(rdb(template(0, NAMES), packed(b'a', 0, VALUES)))
    puppet.send(encode(['RESTORE', 'b', 0, payload(BODIES[0], 15)[:-8] + bytes(8), 'REPLACE']))
    wait_until(lambda: c.call('EXISTS', 'b') == (':', 1), 60, 'it has applied the stream')
    equal([pairs(c('HGETALL', key)) for key in 'ab'], [HASH, HASH])


if __name__ == '__main__':
    suite.main()
