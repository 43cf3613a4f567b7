"""Reads all keys of a server, in a form that is equal for servers that have the same data.

Tests: test/blackbox/cluster/comparison_test.py."""
from resp import plain

# For each reply of TYPE: the command that reads the value, and its arguments after the key.
READ_COMMANDS = {
    b'none': ('GET',),              # KEYS has listed it, so it counts as a difference until it is gone
    b'string': ('GET',),
    b'hash': ('HGETALL',),
    b'set': ('SMEMBERS',),
    b'zset': ('ZRANGE', 0, -1, 'WITHSCORES'),
    b'list': ('LRANGE', 0, -1),
    b'stream': ('XRANGE', '-', '+'),
    b'ReJSON-RL': ('JSON.GET',),    # as text, since clients see the order of members
    b'MBbloom--': ('DUMP',),        # the options, count and bits of each layer
}


def groups_of(c, key):
    """Name, how far, consumers and what is pending, of each consumer group; times may differ."""
    reply = c.call('XINFO', 'STREAM', key, 'FULL', 'COUNT', 0)
    if reply[0] == '-':
        return None  # it has gone meanwhile
    info = plain(reply)
    groups = []
    for group in dict(zip(info[::2], info[1::2]))[b'groups']:
        group = dict(zip(group[::2], group[1::2]))
        groups.append((group[b'name'], group[b'last-delivered-id'], sorted(x[1] for x in group[b'consumers']),
                       [(entry, consumer, times) for entry, consumer, _, times in group[b'pending']]))
    return groups


def read_command(key, kind):
    if kind not in READ_COMMANDS:
        raise NotImplementedError('cannot compare %r: READ_COMMANDS lacks the type %r' % (key, kind))
    name, *arguments = READ_COMMANDS[kind]
    return name, key, *arguments


def read_keyspace(server):
    """{key: (type, value, expiry time, consumer groups)} of database 0."""
    with server.conn() as c:
        def ask(commands):
            return map(plain, c.pipeline(commands))
        keys = c('KEYS', '*')
        kinds = dict(zip(keys, ask([('TYPE', key) for key in keys])))
        values = ask([read_command(key, kind) for key, kind in kinds.items()])
        expiry_times = ask([('PEXPIRETIME', key) for key in kinds])
        groups = {key: groups_of(c, key) for key, kind in kinds.items() if kind == b'stream'}
    out = {}
    for (key, kind), value, expiry_time in zip(kinds.items(), values, expiry_times):
        if kind == b'hash' and not value:
            continue  # all its fields have expired, and only some nodes may have removed it
        if kind == b'hash':
            value = tuple(sorted(zip(value[::2], value[1::2])))
        elif kind == b'set':
            value = tuple(sorted(value))
        out[key] = (kind, value, expiry_time, groups.get(key))
    return out
