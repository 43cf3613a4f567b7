"""For tests in which real servers are replicas of weft."""
import time

from harness import equal
import masters
import resp
import samples

# When a consumer was seen is each server's own matter, and versions reckon a group's lag differently.
OWN_MATTERS = (b'seen-time', b'active-time', b'lag', b'radix-tree-keys', b'radix-tree-nodes')
KEY = object()
READ = {b'string': ('GET', KEY), b'list': ('LRANGE', KEY, 0, -1), b'set': ('SMEMBERS', KEY), b'hash': ('HGETALL', KEY),
        b'zset': ('ZRANGE', KEY, 0, -1, 'WITHSCORES'), b'stream': ('XINFO', 'STREAM', KEY, 'FULL', 'COUNT', 0)}


def follower(t, peer, master, *args):
    return masters.real(t, peer, '--replicaof', '127.0.0.1', master.port, *args)


def catch_up(master, *followers):
    count = len(followers) + int(master.info('cluster').get('cluster_peers', 0))
    equal(master.conn(timeout=130)('WAIT', count, 120000), count, 'WAIT')


def read_keys(c, keys, left_out):
    """Type, deadline and value of each, in a few round trips."""
    def ask(commands):
        return [resp.plain(reply) for reply in c.pipeline(list(commands))]
    kinds, deadlines = ask(('TYPE', key) for key in keys), ask(('PEXPIRETIME', key) for key in keys)
    alive = [x for x in zip(keys, kinds, deadlines) if x[1] != b'none' and x[2] != -2]
    values = ask([key if word is KEY else word for word in READ[kind]] for key, kind, _ in alive)
    for (key, kind, deadline), value in zip(alive, values):
        if kind == b'set':
            value = sorted(value)
        elif kind == b'zset':   # 7.0 writes the same scores otherwise
            value = list(zip(value[::2], map(float, value[1::2])))
        elif kind == b'hash':   # ... and knows no such command
            kind_of_reply, ends = c.call('HPEXPIRETIME', key, 'FIELDS', len(value) // 2, *value[::2])
            ends = [end for _, end in ends] if kind_of_reply == '*' else [-1] * len(value)
            value = sorted(field for field in zip(value[::2], value[1::2], ends) if field[2] != -2)
            if not value:       # all are dead, and not freed yet
                continue
        elif kind == b'stream':
            value = samples.without(value, OWN_MATTERS + left_out)
        yield key, (kind, deadline, value)


def contents(server, left_out=()):
    out = {}
    with server.conn() as c:
        for db in sorted(int(name[2:]) for name in server.info('keyspace')):
            c('SELECT', db)
            keys = c('KEYS', '*')
            for at in range(0, len(keys), 500):
                out.update(((db, key), value) for key, value in read_keys(c, keys[at:at + 500], left_out))
    return out


def dying(all_keys):
    """Those of which something has died by now, so perhaps between two looks."""
    now_ms = time.time() * 1000
    return {key for key, (kind, deadline, value) in all_keys.items()
            if any(0 < end <= now_ms for end in [deadline, *(field[2] for field in value if kind == b'hash')])}


def same(master, *followers, left_out=()):
    """Key by key; no follower has found fault with a command. Returns how many keys there are."""
    time.sleep(0.05)    # what lives for a moment
    catch_up(master, *followers)
    want = contents(master, left_out)
    for server in followers:
        equal([line for line in server.log().split(b'\n') if b'CRITICAL' in line][:3], [], server.version)
        got = contents(server, left_out)
        unsure = dying(want)
        equal(sorted((set(got) ^ set(want)) - unsure), [], 'keys that only one has, ' + server.version)
        for key in set(want) - unsure:
            equal(got[key], want[key], '%r, %s' % (key, server.version))
    return len(want)
