"""For tests in which weft is the replica of a real server."""
import time

from harness import equal, true
import masters
import samples

DATABASES = (0, 1, 2, 5, 10)


def follow(node, master):
    equal(node.conn()('REPLICAOF', '127.0.0.1', master.port), b'OK')


def catch_up(master, *nodes):
    """WAIT on the master counts them, and then they have all that it had."""
    c = master.conn(timeout=120)
    c('PUBLISH', 'end', 'now')
    deadline = time.monotonic() + 100
    while c('WAIT', len(nodes), 500) < len(nodes):
        errors = [n.info('replication').get('master_link_error') for n in nodes]
        true(time.monotonic() < deadline and all(n.info('replication').get('master_link_halted') != '1' for n in nodes),
             'WAIT does not count all: %r' % errors)


def without_idle(value):
    """XINFO's answer without consumers that have nothing pending."""
    if not isinstance(value, list):
        return value
    return [without_idle(v) for v in value if not (isinstance(v, list) and v[2:] == [b'pel-count', 0, b'pending', []])]


def see(c, key):
    """A master does not tell any replica when a consumer was seen, nor always of one that got nothing, or how many
    entries a group has read."""
    kind, deadline, value = samples.content(c, key)
    if kind == b'hash' and not value:   # its fields are dead, and not freed yet
        return b'none', -2, None
    if kind == b'stream':
        value = without_idle(samples.without(value, (b'seen-time', b'active-time', b'lag', b'entries-read')))
    return kind, deadline, value


def same(master, node):
    """Key by key; returns how many there are."""
    theirs, ours, count = master.conn(), node.conn(), 0
    for db in DATABASES:
        theirs('SELECT', db)
        ours('SELECT', db)
        keys = set(theirs('KEYS', '*') + ours('KEYS', '*'))
        for key in keys:
            if see(ours, key) != see(theirs, key):  # or a deadline has come between the two looks
                equal(see(ours, key), see(theirs, key), '%r in %d' % (key, db))
        count += len(keys)
    return count


def settle(master, *nodes):
    """What lives for a moment has died, and the master has said so."""
    time.sleep(0.05)
    c = master.conn()
    for db in DATABASES:
        c('SELECT', db)
        cursor = c('SCAN', 0, 'COUNT', 1000)[0]  # which removes what is dead
        while cursor != b'0':
            cursor = c('SCAN', cursor, 'COUNT', 1000)[0]
    catch_up(master, *nodes)


class Writer(masters.Writer):
    """Without what no replica can be sure to get right (docs/start/migration.md): that is kept to keys where it can."""

    def __init__(self, server, seed):
        self.is_of_redis7 = server.info('server')['redis_version'].startswith('7.0.')
        super().__init__(server, seed)

    def batch(self, suffix):
        said = [[b'ZADD', b'names' + suffix, *(word for name in b'abcdefg' for word in (b'0', bytes([name])))]]
        for words in super().batch(suffix):
            name, upper = words[0].upper(), [word.upper() for word in words]
            if name == b'ZREMRANGEBYLEX':
                words[1:2] = [b'names' + suffix]
            elif name == b'ZRANGESTORE' and b'BYLEX' in upper:
                words[2:3] = [b'names' + suffix]
            elif name == b'ZRANGESTORE' and b'LIMIT' in upper[:-1] and self.is_of_redis7:
                at = upper.index(b'LIMIT') + 1
                words[at] = words[at].lstrip(b'-')
            elif name == b'HSETEX' and upper[1:2] == [b'FIELDS']:  # Valkey takes that word for the key, too
                continue
            elif name == b'HINCRBYFLOAT':
                words[1:2] = [b'floats' + suffix]
            elif name == b'BITFIELD' and b'FAIL' in upper:  # it is handed on only if something succeeds
                words += b'OVERFLOW WRAP INCRBY u8 0 1'.split()
            said.append(words)
        return said
