"""Drives LOAD. `c` is a connection."""
import struct

from harness import equal, wait_for, wait_until
from queries import fails

AT_REST = ('none', 'staged', 'following', 'done', 'failed', 'interrupted')
PIECE_BYTES = 1 << 20


def rdb_string(text):
    return (bytes([len(text)]) if len(text) < 64 else b'\x80' + struct.pack('>I', len(text))) + text


def rdb_file(items):
    """Without a checksum."""
    return b'REDIS0010' + items + b'\xff' + bytes(8)


def rdb_strings(count, value=b'v' * 60):
    """Items for the keys new:0, new:1 and so on."""
    return b''.join(b'\0' + rdb_string(b'new:%d' % i) + rdb_string(value) for i in range(count))


def rdb_library(name):
    return b'\xf5' + rdb_string(library(name).encode())


def library(name):
    return "#!lua name=%s\nredis.register_function('%s', function() return 7 end)" % (name, name)


def status(c):
    words = [word.decode() if isinstance(word, bytes) else word for word in c('LOAD', 'STATUS')]
    return dict(zip(words[::2], words[1::2], strict=True))


def rests_in(c, state):
    found = wait_for(lambda: status(c), lambda now: now['state'] in AT_REST, 'the load comes to rest')
    equal(found['state'], state, repr(found))
    return found


def upload(c, data):
    """Returns the ID, without waiting for the verification."""
    load_id = c('LOAD', 'STAGE', 'UPLOAD', len(data))
    for at in range(0, len(data), PIECE_BYTES):
        equal(c('LOAD', 'DATA', load_id, at, data[at:at + PIECE_BYTES]), min(at + PIECE_BYTES, len(data)))
    return load_id


def stage(c, data):
    upload(c, data)
    return rests_in(c, 'staged')['id']


def load(c, data):
    c('LOAD', 'START', stage(c, data))
    return rests_in(c, 'done')


def load_a_part(c):
    """On the node that applies it. Leaves a load held up by CLIENT PAUSE, with only some of its keys written."""
    pause = ('CLIENT', 'PAUSE', 3600_000, 'WRITE')
    data = rdb_file(rdb_strings(30_000))

    def is_held():
        now = status(c)
        if now['state'] in AT_REST:     # at first, or because it has slipped through
            c.pipeline([pause, ('LOAD', 'START', stage(c, data))])
        elif now['state'] == 'applying' and 0 < now['keys'] < now['total_keys'] and 'PAUSE' in now['waits_for']:
            return True
        else:
            c.pipeline([('CLIENT', 'UNPAUSE'), *[('LOAD', 'STATUS')] * 2, pause])
        return False
    wait_until(is_held, 60, 'the load stands in its middle', 0.002)
    return status(c)


def expect_closed(server):
    with server.conn() as c:
        for words in ('GET new:0', 'SET k v', 'DBSIZE', 'SCAN 0', 'EVAL return 0', 'FUNCTION LIST', 'SYNC', 'BGSAVE'):
            fails(c.call(words), 'LOADING', 'LOAD STATUS')
        equal(c('PING'), b'PONG')
