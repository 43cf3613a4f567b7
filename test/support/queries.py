"""Commands that many suites send, and ways to read and check the replies."""
from harness import equal, true, wait_for
from resp import plain

OK = ('+', b'OK')
FLUSH = None


def call(server, *words):
    with server.conn() as c:
        return c(*words)


def run(s, *commands):
    with s.conn() as c:
        return [c(*command.split()) for command in commands]


def play(server, commands):
    with server.conn() as c:
        for command in commands:
            c(*command)


def pairs(flat):
    return dict(zip(flat[::2], flat[1::2]))


def info(c, section='everything'):
    return dict(x.split(':', 1) for x in c('INFO', section).decode().splitlines() if ':' in x)


def wait_info(server, **fields):
    """Until INFO has these values, and returns all fields. For a field named *_error, a part of the text will do."""
    wanted, seen = {name: str(value) for name, value in fields.items()}, {}

    def read():
        nonlocal seen
        seen = server.info('default')
        return {name: text if name.endswith('_error') and text in seen.get(name, '') else seen.get(name)
                for name, text in wanted.items()}
    try:
        wait_for(read, wanted, 'INFO', pause_s=0.01)
    except AssertionError as error:
        raise AssertionError('%s\n%s' % (error, server.log_tail(8))) from None
    return seen


def fails(reply, code, text=''):
    true(reply[0] == '-' and reply[1].startswith(code.encode() + b' ') and text.encode() in reply[1],
         'wanted %s with %r, got %r' % (code, text, reply))


def scan(c, *options, between=lambda: None):
    keys, cursor = [], b'0'
    while True:
        cursor, some = c('SCAN', cursor, *options)
        true(int(cursor) < 10**14, 'a cursor survives as a number in Lua')
        keys += some
        if cursor == b'0':
            return keys
        between()


def findings(c):
    rows = [dict(zip(row[::2], row[1::2])) for row in c('DOCTOR', 'FINDINGS')]
    return [{k.decode(): v.decode('latin-1') if isinstance(v, bytes) else v for k, v in row.items()} for row in rows]


class Tracker:
    """A RESP3 connection that collects the keys of its invalidations, or FLUSH."""

    def __init__(self, server, *options):
        self.conn, self.heard = server.conn(), []
        self.conn('HELLO', 3)
        self.conn('CLIENT', 'TRACKING', 'ON', *options)

    def take(self, push):
        kind, keys = plain(push)
        equal(kind, b'invalidate')
        self.heard += [FLUSH] if keys is None else [key.decode() for key in keys]

    def __call__(self, *words):
        reply = self.conn.call(*words)
        while reply[0] == '>':
            self.take(reply)
            reply = self.conn.read()
        return plain(reply)

    def drain(self):
        """On one node, this has the invalidations of all writes that were answered before."""
        self('PING')
        heard, self.heard = self.heard, []
        return heard

    def hears(self, *alternatives):
        """Waits for one of them, and forgets all that came until then."""
        while not set(alternatives) & set(self.heard):
            self.take(self.conn.read())
        self.heard = []
