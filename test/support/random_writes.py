"""Random write commands on a few keys, so that those of different clients conflict. Some get an error reply.

The first letter of a key says its type. Tests: test/blackbox/cluster/comparison_test.py."""
DOCUMENT = '{"n":0,"s":"","t":true,"a":[1,{"n":2}],"o":{"m0":{"n":3}}}'
ACK_ONE = """
local pending = redis.pcall('XPENDING', KEYS[1], 'g', '-', '+', 1)
return pending[1] and redis.call('XACK', KEYS[1], 'g', pending[1][1])"""


def random_core_write(rng):
    """Only the types that Redis and Valkey have without modules."""
    key = '%d' % rng.randrange(12)
    member = 'm%d' % rng.randrange(5)
    return rng.choice([
        ('SET', 's' + key, rng.randrange(100)), ('SET', 's' + key, rng.randrange(100), 'EX', 1000), ('INCR', 's' + key),
        ('APPEND', 's' + key, 7), ('SETRANGE', 's' + key, 3, member), ('SETBIT', 's' + key, rng.randrange(99), 1),
        ('BITFIELD', 's' + key, 'INCRBY', 'u5', rng.randrange(99), 3),
        ('PFADD', 'p' + key, member, rng.randrange(999)), ('PFMERGE', 'p' + key, 'p1', 'p2'), ('DEL', 'p' + key),
        ('XADD', 'x' + key, '*', member, 1), ('XADD', 'x' + key, 'MAXLEN', 5, '*', member, 2), ('DEL', 'x' + key),
        ('XADD', 'x' + key, '%d-*' % (2**42 + rng.randrange(99)), member, 3), ('XTRIM', 'x' + key, 'MAXLEN', 2),
        ('XGROUP', 'CREATE', 'x' + key, 'g', rng.choice('0$'), 'MKSTREAM'), ('XGROUP', 'DESTROY', 'x' + key, 'g'),
        ('XREADGROUP', 'GROUP', 'g', member, 'COUNT', 3, 'STREAMS', 'x' + key, '>'),
        ('XREADGROUP', 'GROUP', 'g', member, 'NOACK', 'STREAMS', 'x' + key, '>'),
        ('XAUTOCLAIM', 'x' + key, 'g', member, 0, 0, 'COUNT', 2), ('XGROUP', 'DELCONSUMER', 'x' + key, 'g', member),
        ('EVAL', ACK_ONE, 1, 'x' + key),
        ('COPY', 'x' + key, 'x1', 'REPLACE'), ('DEL', 's' + key),
        ('HSET', 'h' + key, member, rng.randrange(100)), ('HDEL', 'h' + key, member),
        ('HINCRBY', 'h' + key, member, 3), ('HEXPIRE', 'h' + key, 900, 'FIELDS', 1, member),
        ('HPERSIST', 'h' + key, 'FIELDS', 1, member), ('HSETEX', 'h' + key, 'EX', 800, 'FIELDS', 1, member, 5),
        ('SADD', 'S' + key, member), ('SREM', 'S' + key, member),
        ('ZADD', 'z' + key, rng.randrange(9), member), ('ZINCRBY', 'z' + key, 2, member), ('ZREM', 'z' + key, member),
        ('RPUSH', 'l' + key, member, 'x'), ('LPUSH', 'l' + key, member), ('LPOP', 'l' + key), ('RPOP', 'l' + key, 2),
        ('LINSERT', 'l' + key, 'AFTER', 'x', member), ('LSET', 'l' + key, rng.randrange(-2, 3), member),
        ('LTRIM', 'l' + key, 0, 30), ('LREM', 'l' + key, 1, 'x'),
        ('LMOVE', 'l' + key, 'l%d' % rng.randrange(12), 'LEFT', 'RIGHT'),
        ('SORT', 'S' + key, 'ALPHA', 'STORE', 'l' + key),
        ('DEL', rng.choice('hSzl') + key), ('EXPIRE', rng.choice('shSzl') + key, 900),
        ('PERSIST', rng.choice('shSzl') + key), ('RENAME', 's' + key, 's%d' % rng.randrange(12)),
        ('SUNIONSTORE', 'S' + key, 'S1', 'S2'),
    ])


def random_json_write(rng):
    key, other = ('j%d' % rng.randrange(4) for _ in range(2))
    member, n = 'm%d' % rng.randrange(5), rng.randrange(100)
    value = rng.choice(['%d', '"%d"', '[%d]', '{"n":%d}']) % n
    return rng.choice([
        *[('JSON.SET', key, '$', DOCUMENT, 'NX')] * 4,      # the others need a document
        ('JSON.SET', key, '$', DOCUMENT), ('JSON.SET', key, '$.o.' + member, value), ('JSON.SET', key, '$.a[0]', value),
        ('JSON.MSET', key, '$.n', n, other, '$.' + member, value),
        ('JSON.MERGE', key, '$.o', '{"%s":%s}' % (member, rng.choice([value, 'null']))),
        ('JSON.DEL', key, '$..' + member), ('JSON.CLEAR', key, '$.' + rng.choice('nao')),
        ('JSON.NUMINCRBY', key, '$..n', n), ('JSON.NUMINCRBY', key, '$.n', 0.1), ('JSON.NUMMULTBY', key, '$.n', -1),
        ('JSON.TOGGLE', key, '$.t'), ('JSON.STRAPPEND', key, '$.s', '"%s"' % member),
        ('JSON.ARRAPPEND', key, '$.a', value, n), ('JSON.ARRINSERT', key, '$.a', rng.randrange(2), value),
        ('JSON.ARRPOP', key, '$.a', rng.randrange(-1, 2)), ('JSON.ARRTRIM', key, '$.a', 1, 8),
        *random_key_writes(rng, key, other),
    ])


def random_filter_write(rng):
    key, other = ('b%d' % rng.randrange(4) for _ in range(2))
    items = [rng.randrange(999) for _ in range(6)]
    return rng.choice([
        ('BF.RESERVE', key, 0.01, 4), ('BF.RESERVE', key, 0.001, 20, 'NONSCALING'),
        *[('BF.INSERT', key, 'CAPACITY', 4, 'ITEMS', *items)] * 3,      # small enough to get more layers
        ('BF.INSERT', key, 'NOCREATE', 'ITEMS', *items), ('BF.ADD', key, items[0]), ('BF.MADD', key, *items),
        *random_key_writes(rng, key, other),
    ])


def random_key_writes(rng, key, other):
    """One command that removes or replaces a whole value, and one that changes a TTL."""
    return (rng.choice([('DEL', key), ('RENAME', key, other), ('COPY', key, other, 'REPLACE')]),
            rng.choice([('EXPIRE', key, 900), ('PERSIST', key)]))


def random_write(rng):
    draw, = rng.choices([random_core_write, random_json_write, random_filter_write], [10, 2, 1])
    return draw(rng)
