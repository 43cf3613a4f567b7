"""Work that could stall a shard. The suites check its results, and bench/stalls.py measures its latency."""
import selectors

from resp import encode

LOAD = "for i = ARGV[1], ARGV[2] - 1 do redis.call('SET', 'dying:' .. i, 'v', 'PX', 1 + i * 7919 % 300) end"
HOT_KEYS = (50, [['SET', 'hot:%d' % (i % 3), 'x' * 20] for i in range(100)], b'+OK\r\n' * 100)
TRANSACTIONS = (1, [['MULTI'], ['DBSIZE'], ['SET', 'a', '1'], ['EXEC']] * 20,
                b'+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:2\r\n+OK\r\n' * 20)


def load_due_keys(c, count):
    """Switches active expiry off, so that they pile up."""
    c('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    for at in range(0, count, 10000):
        c('EVAL', LOAD, 0, at, min(at + 10000, count))


def keep_busy(c, stop, server, clients, commands, replies):
    """Sends the commands again on each connection as soon as they are answered. A round ends when every connection has
    had an answer."""
    request, rounds = b''.join(map(encode, commands)), 0
    conns = [server.conn() for _ in range(clients)]
    due = {conn.sock: len(replies) for conn in conns}     # bytes
    with selectors.DefaultSelector() as chooser:
        for sock in due:
            sock.sendall(request)
            chooser.register(sock, selectors.EVENT_READ)
        while not stop.is_set():
            unanswered = set(due)
            while unanswered and not stop.event.is_set():
                for key, _ in chooser.select(1):
                    sock = key.fileobj
                    due[sock] -= len(sock.recv(1 << 16))
                    if due[sock] == 0:
                        unanswered.discard(sock)
                        sock.sendall(request)
                        due[sock] = len(replies)
            rounds += 1
    for conn in conns:
        conn.close()
    return rounds


def info(c, section, name):
    for line in c('INFO', section).split(b'\r\n'):
        if line.startswith(name + b':'):
            return int(line.split(b':', 1)[1])
    raise AssertionError('no %s in INFO %s' % (name.decode(), section))


def fill(c, command, key, count, form, step=2000):
    """Element i of the key gets the arguments `part % i` for each part of the form."""
    for at in range(0, count, step):
        c(command, key, *[part % i for i in range(at, min(at + step, count)) for part in form])


def operations(count):
    """What else frees, moves or cuts: (name, what fills "big" and how, the command, what to ask then, the answer).
    "other" is in another partition than "big"."""
    zset, names = (b'ZADD', [b'%d', b'member:%012d']), [b'member:%012d']
    return [
        ('ZREMRANGEBYRANK', *zset, ['ZREMRANGEBYRANK', 'big', 10, count // 2], 'ZCARD big', count - count // 2 + 9),
        ('ZREMRANGEBYSCORE', *zset, ['ZREMRANGEBYSCORE', 'big', 10, '+inf'], 'ZCARD big', 10),
        ('RENAME sorted set', *zset, ['RENAME', 'big', 'other'], 'ZCARD other', count),
        ('RENAME hash', b'HSET', [b'field:%011d', b'%d'], ['RENAME', 'big', 'other'], 'HLEN other', count),
        ('COPY set', b'SADD', names, ['COPY', 'big', '{big}:2'], 'SCARD {big}:2', count),
        ('LTRIM', b'RPUSH', names, ['LTRIM', 'big', count // 4, count // 2], 'LLEN big', count // 2 - count // 4 + 1),
        ('DEL sorted set', *zset, ['DEL', 'big'], 'EXISTS big', 0),
    ]


def call_every_command(s):
    """Each has series of its own. They are refused, which is counted too."""
    with s.conn() as c:
        c('ACL', 'SETUSER', 'nobody', 'on', 'nopass')
        names = [name.split(b'|') for name in c('COMMAND', 'LIST')]
        c('AUTH', 'nobody', 'x')
        c.pipeline([name for name in names if name[0] not in (b'quit', b'reset', b'hello')])


def usual_load(s, keys):
    return ['redis-benchmark', '-p', str(s.port), '-P', '16', '-c', '8', '-r', str(keys), '-q', '-n', '2000', '-t',
            'get,set,incr,lpush,rpush,lpop,rpop,sadd,hset,spop,zadd,zpopmin,mset']
