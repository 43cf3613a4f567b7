#!/usr/bin/python3
"""Consumer groups, XREAD, XSETID and XINFO against a real Redis 8.0 (tools/peers.sh): random commands, good and bad,
get the same replies, in RESP2 and RESP3, and leave the same streams (XINFO STREAM FULL). Times are compared as "now" or
"long ago", which the commands make with XCLAIM's IDLE.
"""
import os
import random
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, '..', '..', 'support'))
from harness import Suite, equal, reference, true  # noqa: E402

suite = Suite('stream groups', ['--enable-debug-command', 'yes'])
LONG_MS = 3600000


def age(value):
    """A duration, or -1, as one of a few words."""
    return value if value < 0 else 'long' if value >= LONG_MS // 2 else 'short'


def masked(command, reply, now_ms):
    """The reply with its times made comparable."""
    kind, value = reply
    words = [w.upper() for w in command[:2]]
    if words[0] == b'XPENDING' and len(command) > 3 and kind == '*':
        return kind, tuple((k, v[:2] + ((':', age(v[2][1])),) + v[3:]) for k, v in value)
    if words == [b'XINFO', b'CONSUMERS'] and kind == '*':
        return kind, tuple((k, mask_fields(fields)) for k, fields in value)
    if words == [b'XINFO', b'STREAM'] and kind in '*%':
        parts = mask_times(reply, now_ms)[1]
        return kind, parts[:2] + parts[6:]      # how many nodes Redis's tree has depends on what they have lost
    return reply


def mask_fields(fields):
    """Of names and values, one after the other."""
    return tuple((kind, age(value)) if i % 2 and fields[i - 1][1] in (b'idle', b'inactive') else (kind, value)
                 for i, (kind, value) in enumerate(fields))


def mask_times(reply, now_ms):
    """Every integer that can only be a time of day."""
    kind, value = reply
    if kind == ':' and value > 10 ** 12:
        return kind, age(max(0, now_ms - value))
    return kind, tuple(mask_times(x, now_ms) for x in value) if isinstance(value, tuple) else value


def first_difference(mine, other):
    """The smallest parts that differ, and where."""
    path = []
    while isinstance(mine[1], tuple) and isinstance(other[1], tuple) and len(mine[1]) == len(other[1]):
        i = next(i for i, pair in enumerate(zip(mine[1], other[1])) if pair[0] != pair[1])
        path.append(mine[1][i - 1][1] if i and isinstance(mine[1][i - 1][1], bytes) else i)
        mine, other = mine[1][i], other[1][i]
    return path, mine, other


class Both:
    def __init__(self, t, resp=2):
        self.conns = [t.server.conn(), reference().conn()]
        self.resp = resp
        for conn in self.conns:
            conn('FLUSHALL')
            if resp == 3:
                conn('HELLO', '3')

    def now_ms(self, conn):
        seconds, us = conn('TIME')
        return int(seconds) * 1000 + int(us) // 1000

    def changes(self):
        """Since this began, as INFO counts them."""
        now = [int(c('INFO', 'persistence').split(b'since_last_save:')[1].split(b'\r')[0]) for c in self.conns]
        self.began = getattr(self, 'began', now)
        return [a - b for a, b in zip(now, self.began)]

    def clamped(self, command):
        """Redis 8.0 gets the ENTRIESREAD to which later releases and weft lower it."""
        if command[0] != b'XGROUP' or b'ENTRIESREAD' not in command[:-1]:
            return command
        at = command.index(b'ENTRIESREAD') + 1
        if not command[at].isdigit():
            return command
        kind, fields = self.conns[1].call(b'XINFO', b'STREAM', command[2])
        added = 0 if kind == '-' else fields[fields.index(('$', b'entries-added')) + 1][1]
        return command[:at] + [b'%d' % min(int(command[at]), added)] + command[at + 1:]

    def __call__(self, *command):
        command = [w if isinstance(w, bytes) else str(w).encode() for w in command]
        replies = []
        for conn, words in zip(self.conns, (command, self.clamped(command))):
            reply = conn.call(*words)
            timed = command[:2] == [b'XINFO', b'STREAM']
            replies.append(masked(command, reply, self.now_ms(conn) if timed else 0))
        if replies[0] != replies[1]:
            path, mine, other = first_difference(*replies)
            equal(mine, other, '%s, at %r' % (b' '.join(command)[:300].decode('latin1'), path))
        return replies[0]


BAD_IDS = [b'', b'-', b'+', b'*', b'$', b'>', b'x', b'1-', b'1-x', b'18446744073709551616', b'0', b'0-0', b'1-*']
NUMBERS = [b'0', b'1', b'2', b'5', b'-1', b'x', b'9223372036854775807']


class Maker:
    """Commands over two streams (and now and then a string or nothing), two groups, three consumers."""

    def __init__(self, seed):
        self.r = random.Random(seed)
        self.ms = 1

    def key(self):
        return self.r.choice([b'{t}a', b'{t}a', b'{t}b', b'{t}b', b'{t}c'] + [b'{t}none', b'{t}string'] *
                             (self.r.random() < 0.1))

    def group(self):
        return self.r.choice([b'g', b'g', b'g', b'h', b'h', b'', b'no'] if self.r.random() < 0.2 else [b'g', b'h'])

    def consumer(self):
        return self.r.choice([b'x', b'y', b'z', b'x', b'y', b''])

    def id(self):
        r = self.r
        if r.random() < 0.04:
            return r.choice(BAD_IDS)
        return b'%d-%d' % (r.randrange(max(1, self.ms - 40), self.ms + 3), r.choice([0, 0, 0, 1]))

    def end(self):
        return self.r.choice([b'-', b'+', self.id(), self.id(), b'(' + self.id()])

    def ids(self):
        return [self.id() for _ in range(self.r.choice([1, 1, 2, 3, 9]))]

    def some(self, *options):
        """Some of the options, each a list of words."""
        return [w for option in options if self.r.random() < 0.3 for w in option]

    def number(self):
        return self.r.choice(NUMBERS) if self.r.random() < 0.1 else b'%d' % self.r.randrange(1, 9)

    def idle(self):
        return self.r.choice([b'0', b'0', b'0', b'%d' % (LONG_MS // 2), b'-5'])

    def xadd(self):
        self.ms += self.r.choice([1, 1, 1, 2, 5])
        return [b'XADD', self.key()] + self.some([b'MAXLEN', b'%d' % self.r.randrange(5, 60)]) + \
            [b'%d-%d' % (self.ms, self.r.choice([0, 0, 1])), b'f', b'%d' % self.ms]

    def xreadgroup(self):
        r = self.r
        keys = [self.key() for _ in range(r.choice([1, 1, 1, 2, 3]))]
        words = [b'XREADGROUP', b'GROUP', self.group(), self.consumer()]
        words += self.some([b'COUNT', self.number()], [b'NOACK']) + [b'STREAMS'] + keys
        words += [b'>' if r.random() < 0.75 else r.choice([b'0', self.id(), self.id(), b'$', b'+'])
                  if r.random() < 0.95 else self.id() for _ in keys]
        return words if r.random() < 0.99 else words[:-1]

    def xread(self):
        keys = [self.key() for _ in range(self.r.choice([1, 1, 2, 3]))]
        return [b'XREAD'] + self.some([b'COUNT', self.number()]) + [b'STREAMS'] + keys + \
            [self.r.choice([b'0', self.id(), self.id(), b'$', b'+', b'+']) for _ in keys]

    def xgroup(self):
        r = self.r
        sub = r.choice([b'CREATE', b'CREATE', b'CREATE', b'SETID', b'SETID', b'DESTROY', b'CREATECONSUMER',
                        b'DELCONSUMER'])
        words = [b'XGROUP', sub, self.key(), self.group()]
        if sub in (b'CREATE', b'SETID'):
            words.append(r.choice([b'$', b'0', self.id(), self.id(), b'-', b'+']))
            words += self.some([b'ENTRIESREAD', self.number()], [b'MKSTREAM'])
        elif sub != b'DESTROY':
            words.append(self.consumer())
        return words

    def xclaim(self):
        words = [b'XCLAIM', self.key(), self.group(), self.consumer(), self.idle()] + self.ids()
        idle = b'%d' % self.r.choice([0, LONG_MS, 2 * LONG_MS])
        return words + self.some([b'IDLE', idle], [b'RETRYCOUNT', self.number()], [b'FORCE'], [b'JUSTID'],
                                 [b'LASTID', self.id()] * (self.r.random() < 0.3))

    def xautoclaim(self):
        start = self.r.choice([b'-', b'0', self.end()])
        return [b'XAUTOCLAIM', self.key(), self.group(), self.consumer(), self.idle(), start] + \
            self.some([b'COUNT', self.number()], [b'JUSTID'])

    def xpending(self):
        words = [b'XPENDING', self.key(), self.group()]
        if self.r.random() < 0.3:
            return words
        words += self.some([b'IDLE', self.idle()]) + [self.end(), self.end(), self.number()]
        return words + self.some([self.consumer()])

    def xsetid(self):
        return [b'XSETID', self.key(), b'%d-0' % (self.ms + self.r.choice([0, 0, -20]))] + \
            self.some([b'ENTRIESADDED', self.r.choice([self.number(), b'%d' % self.ms])], [b'MAXDELETEDID', self.id()])

    def xinfo(self):
        sub = self.r.choice([b'STREAM', b'GROUPS', b'GROUPS', b'CONSUMERS'])
        words = [b'XINFO', sub, self.key()]
        if sub == b'CONSUMERS':
            return words + [self.group()]
        return words + (self.some([b'FULL']) + self.some([b'COUNT', self.number()]) if sub == b'STREAM' else [])

    def make(self):
        makers = [(self.xadd, 30), (self.xreadgroup, 25), (self.xread, 5), (self.xgroup, 6), (self.xclaim, 8),
                  (self.xautoclaim, 5), (self.xpending, 6), (self.xsetid, 1), (self.xinfo, 5),
                  (lambda: [b'XACK', self.key(), self.group()] + self.ids(), 10),
                  (lambda: [b'XDEL', self.key()] + self.ids(), 4),
                  (lambda: [b'XTRIM', self.key(), b'MAXLEN', self.number()], 1)]
        return self.r.choices([m for m, _ in makers], [w for _, w in makers])[0]()


def random_commands(t, resp, seeds, steps):
    for seed in seeds:
        both, make = Both(t, resp), Maker(seed)
        both('SET', '{t}string', 'x')
        both.changes()
        for i in range(steps):
            command = make.make()
            both(*command)
            if i % 40 == 0:
                for key in ('{t}a', '{t}b', '{t}c'):
                    both('XINFO', 'STREAM', key, 'FULL', 'COUNT', '0')
                equal(*both.changes(), 'changes counted until %r' % command)


@suite.test
def random_resp2(t):
    random_commands(t, 2, (1, 2, 3, 4), 2000)


@suite.test
def random_resp3(t):
    random_commands(t, 3, (5, 6), 1500)


@suite.test
def as_a_key(t):
    """Groups go where their stream goes."""
    both = Both(t)
    for i in range(1, 300):
        both('XADD', '{t}s', i, 'f', i)
    for command in ('XGROUP CREATE {t}s g 0', 'XGROUP CREATE {t}s h 5 ENTRIESREAD 5',
                    'XREADGROUP GROUP g a COUNT 150 STREAMS {t}s >', 'XREADGROUP GROUP g b COUNT 50 STREAMS {t}s >',
                    'XCLAIM {t}s g b 0 7 8 9', 'COPY {t}s {t}copy', 'XACK {t}s g 1 2 3', 'XPENDING {t}copy g',
                    'XPENDING {t}s g', 'RENAME {t}copy {t}new', 'XPENDING {t}new g', 'XINFO STREAM {t}new FULL COUNT 0',
                    'OBJECT ENCODING {t}new', 'COPY {t}new other', 'RENAME {t}s further',
                    'XINFO STREAM other FULL COUNT 0', 'XINFO STREAM further FULL COUNT 0',
                    'XREADGROUP GROUP g a STREAMS other >', 'XGROUP DESTROY other g', 'XINFO GROUPS other',
                    'DEL {t}new other further', 'DBSIZE'):
        both(*command.split())


@suite.test
def memory(t):
    """MEMORY USAGE counts what is pending, and all of it comes back."""
    c = t.server.conn()
    used = lambda: int(c('MEMORY', 'USAGE', 's'))
    for i in range(1, 2001):
        c('XADD', 's', i, 'f', 'v')
    plain = used()
    c('XGROUP', 'CREATE', 's', 'g', '0')
    c('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 's', '>')
    true(50 * 2000 < used() - plain < 90 * 2000, '%d bytes for 2,000 pending entries' % (used() - plain))
    c('XACK', 's', 'g', *range(1, 2001))
    true(used() - plain < 500, '%d bytes for an empty group' % (used() - plain))
    c('XGROUP', 'DESTROY', 's', 'g')
    equal(used(), plain)


@suite.test
def watched(t):
    """Groups are beside the value: who watches the key is not disturbed, but by a stream that is made for a group."""
    both = Both(t)
    others = [t.server.conn(), reference().conn()]
    both('XADD', 's', '1-1', 'a', 'b')
    for command in ('XGROUP CREATE s g 0', 'XREADGROUP GROUP g c STREAMS s >', 'XCLAIM s g d 0 1-1', 'XACK s g 1-1',
                    'XGROUP SETID s g 0', 'XGROUP DELCONSUMER s g c', 'XGROUP DESTROY s g', 'XSETID s 9-9',
                    'XADD s 10-1 a b', 'XGROUP CREATE none g 0 MKSTREAM'):
        both('WATCH', 's', 'none')
        for other in others:
            other.call(*command.split())
        both('MULTI')
        both('PING')
        both('EXEC')


if __name__ == '__main__':
    suite.main()
