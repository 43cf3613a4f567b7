#!/usr/bin/python3
"""The stream features of Redis 8.2 to 8.8: XDELEX, XACKDEL, XNACK, XREADGROUP CLAIM, trimming with DELREF and ACKED,
and idempotent producers. Replies are compared with Redis 8.8; their state has to survive restarts, files, replication
and merging."""
import os
import random
import re
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, '..', '..', 'support'))
import server as servers  # noqa: E402
from cluster import Cluster  # noqa: E402
from harness import Skip, Suite, equal, true, wait_until  # noqa: E402
from queries import pairs  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('newer stream commands', ['--stream-info-extended', 'yes', '--enable-debug-command', 'yes'])
HOUR_MS = 3600000
DAY = ['--stream-idmp-duration', 86400]
FUTURE_MS = 1 << 42  # behind an entry of this time, generated IDs are predictable and their receipts do not expire


def real(t, peer, *args):
    if not servers.find_peer(peer):
        raise Skip('no ' + peer)
    return t.start(binary=servers.find_peer(peer), args=['--repl-diskless-sync-delay', 0, *args])


def run(c, text):
    """Commands between semicolons; the last reply."""
    return [c(*line.split()) for line in text.split(';')][-1]


def facts(c, key, *names):
    info = pairs(c('XINFO', 'STREAM', key))
    return [info[name.encode()] for name in names]


def ids(reply):
    return [entry[0] for entry in reply[0][1]] if reply else []


def pending(c, key):
    return [(at, who, idle == -1, count) for at, who, idle, count in c('XPENDING', key, 'g', '-', '+', 100)]


# ---------------------------------------------------------------- against Redis 8.8

def comparable(reply, now_ms):
    """Without the radix tree, and with times and idle times rounded to hours."""
    kind, value = reply
    if kind == ':' and HOUR_MS // 2 < value < 1 << 62:
        return kind, 'long' if abs(value - now_ms) > HOUR_MS // 2 else 'now'
    if not isinstance(value, tuple):
        return reply
    if len(value) == 4 and value[2][0] == ':' and 0 < value[2][1] < HOUR_MS // 2:  # XPENDING, XREADGROUP CLAIM
        value = (*value[:2], (':', 0), value[3])
    if len(value) > 6 and value[2][1] == b'radix-tree-keys':
        value = value[:2] + value[6:]
    return kind, tuple(comparable(part, now_ms) for part in value)


def random_command(r, last):
    """About the stream k, whose last entry has this sequence number."""
    def entry():
        return f'{FUTURE_MS}-{r.randrange(max(1, last - 12), last + 2)}'
    count = r.randint(1, 4)
    listed = f'IDS {count} ' + ' '.join(entry() for _ in range(count))
    group, consumer, policy = r.choice('ggh'), r.choice('ab'), r.choice(['', 'KEEPREF', 'DELREF', 'ACKED'])
    trim = r.choice([f'MAXLEN {r.randint(3, 20)}', f'MINID {entry()}'])
    fields = ' '.join(r.sample(['a 1', 'b 2', f'c {r.randint(1, 3)}'], r.randint(1, 3)))
    producer = r.choice([f'IDMP {r.choice("pq")} {r.randrange(9)}', 'IDMPAUTO p'])
    words = r.choice([
        'XADD k * f v', 'XADD k * f v', f'XADD k {producer} * {fields}', f'XADD k {producer} * {fields}',
        f'XADD k {policy} {trim} {producer} * {fields}', f'XTRIM k {trim} {policy}',
        f'XREADGROUP GROUP {group} {consumer} COUNT {count} STREAMS k >',
        f'XREADGROUP GROUP {group} {consumer} COUNT {count} CLAIM {HOUR_MS} {r.choice(["", "NOACK"])} STREAMS k >',
        f'XREADGROUP GROUP {group} {consumer} CLAIM 0 STREAMS k 0', f'XDELEX k {policy} {listed}',
        f'XACKDEL k {group} {policy} {listed}', f'XCLAIM k {group} {consumer} {HOUR_MS} {entry()} {entry()}',
        f'XNACK k {group} {r.choice(["SILENT", "FAIL", "FATAL"])} {listed} {r.choice(["", "FORCE", "RETRYCOUNT 3"])}',
        f'XNACK k {group} FAIL {listed}', f'XPENDING k {group} - + 99', f'XPENDING k {group}',
        f'XAUTOCLAIM k {group} {consumer} {HOUR_MS} 0 COUNT {count}', f'XGROUP DELCONSUMER k {group} {consumer}',
        r.choice([f'XCFGSET k IDMP-MAXSIZE {r.randint(3, 4)}', 'COPY k k2 REPLACE', 'XINFO STREAM k2 FULL COUNT 0']),
        f'XIDMPRECORD k r {r.randrange(5)} {FUTURE_MS}-{last}', 'XINFO STREAM k FULL COUNT 0',
        'XINFO GROUPS k']).split()
    if r.random() < 0.05 and words[0] != 'XADD':
        del words[r.randrange(2, len(words) + 1):]
    return words


def changes(c):
    return int(re.search(rb'since_last_save:(\d+)', c('INFO', 'persistence'))[1])


@suite.test
def random_commands_get_the_replies_of_redis(t):
    redis = real(t, 'redis88', '--save', '')
    for resp in (2, 3):
        r, conns, last, history = random.Random(resp), [t.server.conn(), redis.conn()], 1, []
        for c in conns:
            run(c, f'HELLO {resp}; FLUSHALL; XADD k {FUTURE_MS}-1 f v; XGROUP CREATE k g 0; XGROUP CREATE k h 0')
        before, now_ms = [changes(c) for c in conns], int(conns[0]('TIME')[0]) * 1000
        for _ in range(1500):
            words = random_command(r, last)
            history.append(' '.join(words))
            mine, theirs = (c.call(*words) for c in conns)
            equal(comparable(mine, now_ms), comparable(theirs, now_ms), history[-4:])
            if words[0] == 'XADD':
                last = max(last, int(mine[1].split(b'-')[1]))
        equal(*(changes(c) - count for c, count in zip(conns, before)), 'changes')


@suite.test
def trimming_with_references_stops_where_redis_stops(t):
    conns = [t.server.conn(), real(t, 'redis88').conn()]
    for options in ('MAXLEN ~ 130 ACKED', 'MAXLEN 220 ACKED', 'MAXLEN ~ 130 DELREF', 'MAXLEN ~ 0 LIMIT 150 DELREF',
                    'MAXLEN ~ 0 LIMIT 150 ACKED', 'MINID 300 ACKED', 'MINID 160 ACKED', 'MINID ~ 160 DELREF'):
        for c in conns:
            c.pipeline([['DEL', 's'], *(['XADD', 's', i, 'f', 1] for i in range(1, 251))])
            run(c, 'XGROUP CREATE s g 0; XREADGROUP GROUP g c STREAMS s >')
            c('XACK', 's', 'g', *range(91, 251))
        after = [[run(c, line) for line in ('XTRIM s ' + options, 'XRANGE s - +', 'XPENDING s g')] for c in conns]
        equal(*after, options)


# ---------------------------------------------------------------- time

@suite.test
def claim_takes_released_entries_and_then_the_longest_idle(t):
    c = t.server.conn()
    c.pipeline([['DEL', 's'], *(['XADD', 's', i, 'f', i] for i in range(1, 41))])
    run(c, 'XGROUP CREATE s g 0; XREADGROUP GROUP g a STREAMS s >')
    order = random.Random(1).sample(range(1, 41), 30)
    for rank, at in enumerate(order[3:]):
        c('XCLAIM', 's', 'g', 'a', 0, at, 'TIME', 1000 + rank)
    c('XNACK', 's', 'g', 'FAIL', 'IDS', 3, *order[:3])
    got = [at for _ in range(8) for at in ids(run(c, f'XREADGROUP GROUP g b COUNT 4 CLAIM {HOUR_MS} STREAMS s >'))]
    equal(got, [b'%d-0' % at for at in order])


@suite.test
def claim_finds_what_is_dated_back_after_a_search_in_vain(t):
    c, claim = t.server.conn(), f'XREADGROUP GROUP g b CLAIM {HOUR_MS} STREAMS s >'
    run(c, 'DEL s; XADD s 1 f v; XADD s 2 f v; XGROUP CREATE s g 0; XREADGROUP GROUP g a STREAMS s >')
    for line in ('XCLAIM s g a 0 2 TIME 5', 'XNACK s g FAIL IDS 1 2', 'XACK s g 1 2; XCLAIM s g a 0 2 TIME 5 FORCE'):
        equal([run(c, claim), run(c, claim), ids(run(c, f'{line}; {claim}'))], [None, None, [b'2-0']], line)


def blocked(server, line):
    c, other = server.conn(), server.conn()
    c.send([line.split()])
    wait_until(lambda: b'blocked_clients:1' in other('INFO', 'clients'), 60, 'it blocks')
    return c


@suite.test
def a_blocked_claim_is_woken(t):
    c = t.server.conn()
    run(c, 'DEL s; XADD s 1 f v; XGROUP CREATE s g 0; XREADGROUP GROUP g a STREAMS s >')
    for wakes in ('XNACK s g FAIL IDS 1 1', f'XCLAIM s g a 0 1 IDLE {2 * HOUR_MS}',
                  f'XCLAIM s g a 0 1 IDLE {HOUR_MS - 200}'):
        waiter = blocked(t.server, f'XREADGROUP GROUP g b CLAIM {HOUR_MS} BLOCK 0 STREAMS s >')
        run(c, wakes)
        (at, _, idle_ms, _), = plain(waiter.read())[0][1]
        true(at == b'1-0' and idle_ms >= HOUR_MS, wakes)
    equal(run(c, 'XREADGROUP GROUP g b CLAIM 150 BLOCK 0 STREAMS s >')[0][1][0][2] >= 150, True)
    equal(run(c, f'XREADGROUP GROUP g b CLAIM {HOUR_MS} BLOCK 10 STREAMS s >'), None)


@suite.test
def receipts_expire_and_are_freed(t):
    c = t.server.conn()
    run(c, 'DEL s; XADD s 1 f v; XCFGSET s IDMP-DURATION 1')
    c.pipeline([['XADD', 's', 'MAXLEN', 1, 'IDMP', f'producer{i}', 'x' * 1000, '*', 'f', 'v'] for i in range(50)])
    first = run(c, 'XADD s IDMP p i * f v')
    wait_until(lambda: facts(c, 's', 'pids-tracked', 'iids-tracked') == [0, 0], 60, 'they expire')
    true(run(c, 'XADD s IDMP p i * f v') != first, 'it is added again')
    c.pipeline([['XADD', 's', 'MAXLEN', 1, 'IDMP', 'p', i, '*', 'f', 'v'] for i in range(100)])
    true(c('MEMORY', 'USAGE', 's') < 15000, c('MEMORY', 'USAGE', 's'))


@suite.test
def the_newer_fields_appear_only_on_demand(t):
    c = t.start(args=['--stream-idmp-maxsize', 7]).conn()
    run(c, 'XADD s 1 f v; XGROUP CREATE s g 0')
    names = [b'idmp-maxsize', b'nacked-count']
    for line, want in (('PING', []), ('XNACK s g FAIL IDS 1 1 FORCE', names[1:]), ('XADD s IDMPAUTO p * f v', names)):
        run(c, line)
        info = pairs(c('XINFO', 'STREAM', 's', 'FULL'))
        equal([name for name in names if name in {**info, **pairs(info[b'groups'][0])}], want, line)
    equal(facts(c, 's', 'idmp-maxsize'), [7])
    for line in ('XCLAIM s g weft:released 0 1', 'XREADGROUP GROUP g weft:released STREAMS s >'):
        true(b'is reserved' in c.call(*line.split())[1], line)
    equal([run(c, 'XGROUP DELCONSUMER s g weft:released'), run(c, 'XINFO CONSUMERS s g')], [0, []])


# ---------------------------------------------------------------- the state travels

RELEASED = [(b'1-0', b'', True, 1), (b'2-0', b'a', False, 1), (b'3-0', b'', True, (1 << 63) - 1)]


def fill(c, key, padding=0):
    """Returns the IDs that two retries have to get. With `padding` the stream is stored in several records."""
    run(c, f'XADD {key} 1-0 f v; XADD {key} 2-0 f v; XADD {key} 3-0 f v; XADD {key} 4-0 f v; XGROUP CREATE {key} g 0;'
           f'XREADGROUP GROUP g a STREAMS {key} >; XNACK {key} g FATAL IDS 1 3; XNACK {key} g FAIL IDS 1 1;'
           f'XDELEX {key} DELREF IDS 1 4; XCFGSET {key} IDMP-DURATION 86400 IDMP-MAXSIZE 2')
    c('XADD', key, 'IDMP', 'p', 'evicted', '*', 'f', 'x' * padding)
    return retry(c, key)


def retry(c, key):
    return [run(c, f'XADD {key} IDMP p i * f v'), run(c, f'XADD {key} IDMPAUTO p * a 1 bc 2')]


def check(c, key, receipts):
    """It changes the stream. `receipts` None: the server was not to get any."""
    equal(pending(c, key), RELEASED, key)
    if receipts:
        equal(facts(c, key, 'idmp-duration', 'idmp-maxsize', 'iids-tracked', 'iids-added'), [86400, 2, 2, 3], key)
        equal(retry(c, key), receipts, key)
    equal(ids(run(c, f'XREADGROUP GROUP g b COUNT 2 CLAIM {HOUR_MS} STREAMS {key} >')), [b'3-0', b'1-0'], key)


@suite.test
def the_state_survives_restarts_and_copies(t):
    node = t.start(args=['--appendonly', 'yes', '--appendfsync', 'always'])
    c, receipts = node.conn(), {}
    for place in ('snapshot', 'wal'):
        for key, padding in ((place + '-small', 0), (place + '-large', 100000)):
            found = fill(c, key, padding)
            run(c, f'COPY {key} {key}-moved; RENAME {key}-moved {key}-copy')
            c('RESTORE', key + '-restored', 0, c('DUMP', key))
            receipts.update({key + suffix: found for suffix in ('', '-copy', '-restored')})
        if place == 'snapshot':
            c('SAVE')
    node.restart()
    for key, found in receipts.items():
        check(node.conn(), key, found)


@suite.test
def dumps_go_to_redis_and_back(t):
    conns = [t.server.conn(), real(t, 'redis88').conn()]
    for source, target in (conns, conns[::-1]):
        source('DEL', 's')
        receipts = fill(source, 's')
        target('RESTORE', 's', 0, source('DUMP', 's'), 'REPLACE')
        check(target, 's', receipts)


def replicate(primary, replica):
    """Streams from a full sync, from commands, and stored whole. The replica is promoted afterwards."""
    source, target = primary.conn(), replica.conn()
    receipts = {'synced': fill(source, 'synced'), 'large': fill(source, 'large', 100000)}
    target('REPLICAOF', '127.0.0.1', primary.port)
    wait_until(lambda: b'master_link_status:up' in target('INFO', 'replication'), 60, 'the sync ends')
    receipts['streamed'] = receipts['restored'] = fill(source, 'streamed')
    source('RESTORE', 'restored', 0, source('DUMP', 'streamed'))
    retry(source, 'streamed')
    source('SET', 'done', 1)
    wait_until(lambda: target('EXISTS', 'done'), 60, 'it has everything')
    target('REPLICAOF', 'NO', 'ONE')
    return target, receipts


@suite.test
def replication_carries_all_of_it(t):
    extended = ['--stream-export-extended', 'yes']
    for primary, replica in ((t.start(args=extended), t.start()), (real(t, 'redis88'), t.start()),
                             (t.start(args=extended), real(t, 'redis88'))):
        c, receipts = replicate(primary, replica)
        for key, found in receipts.items():
            check(c, key, found)


def replicated(c):
    """What a replica has to have of the stream k. Redis does not replicate the counts of redeliveries."""
    owners = [[row[:2] for row in c('XPENDING', 'k', group, '-', '+', 999)] for group in 'gh']
    return c('XRANGE', 'k', '-', '+'), owners, facts(c, 'k', 'idmp-maxsize', 'pids-tracked', 'iids-tracked')


@suite.test
def replicas_follow_random_commands(t):
    """The commands go from Redis through weft to Redis."""
    nodes = [real(t, 'redis88'), t.start(args=['--stream-export-extended', 'yes', '--stream-info-extended', 'yes']),
             real(t, 'redis88')]
    source, *replicas = (node.conn() for node in nodes)
    run(source, f'XADD k {FUTURE_MS}-1 f v; XGROUP CREATE k g 0; XGROUP CREATE k h 0')
    for primary, c in zip(nodes, replicas):
        c('REPLICAOF', '127.0.0.1', primary.port)
        wait_until(lambda c=c: b'master_link_status:up' in c('INFO', 'replication'), 60, 'the sync ends')
    r, last = random.Random(1), 1
    for batch in range(40):
        history = []
        for _ in range(25):
            history.append(random_command(r, last))
            reply = source.call(*history[-1])
            if history[-1][0] == 'XADD':
                last = max(last, int(reply[1].split(b'-')[1]))
        source('SET', 'batch', batch)
        wait_until(lambda want=b'%d' % batch: replicas[-1]('GET', 'batch') == want, 60, 'it arrives')
        for c in replicas:
            equal(replicated(c), replicated(source), [' '.join(words) for words in history])


@suite.test
def older_replicas_get_what_they_can_hold(t):
    c, receipts = replicate(t.start(), t.start())
    for key in receipts:
        check(c, key, None)
    for peer in ('redis8', 'valkey9'):
        c, receipts = replicate(t.start(), real(t, peer))
        for key in receipts:
            equal([who for _, who, _, _ in pending(c, key)], [b'weft:released', b'a', b'weft:released'], peer)
            equal([c('XLEN', key), run(c, f'XAUTOCLAIM {key} g b {HOUR_MS} 0 JUSTID')[1]], [6, [b'1-0', b'3-0']], peer)


@suite.test
def valkey_is_refused_the_extended_forms(t):
    primary, replica = t.start(), real(t, 'valkey9')
    run(replica.conn(), f'REPLICAOF 127.0.0.1 {primary.port}')
    wait_until(lambda: b'master_link_status:up' in replica.conn()('INFO', 'replication'), 60, 'the sync ends')
    run(primary.conn(), 'CONFIG SET stream-export-extended yes; XADD s IDMP p i * f v')
    wait_until(lambda: b'stream-export-extended is on' in replica.log(), 60, 'it is dropped, and told why')
    equal(replica.conn()('EXISTS', 's'), 0)


@suite.test
def rdb_files_have_it_on_demand(t):
    node = t.start(args=['--save-rdb', 'yes', '--stream-export-extended', 'yes'])
    receipts = fill(node.conn(), 's')
    node.conn()('SAVE')
    folder = os.path.join(node.dir, 'weft-data')
    check(t.start(args=['--import', os.path.join(folder, 'weft.rdb')]).conn(), 's', receipts)
    check(real(t, 'redis88', '--save', '', '--dir', folder, '--dbfilename', 'weft.rdb').conn(), 's', receipts)


# ---------------------------------------------------------------- clusters

@suite.test
def members_merge_it(t):
    with Cluster(t, 3, [*DAY, '--appendonly', 'yes'], first=2) as cluster:
        one, two = (cluster.nodes[n].conn() for n in (1, 2))
        receipts = fill(one, 's')
        one('COPY', 's', 'copy')
        cluster.wait_equal()
        for key in ('s', 'copy'):
            equal([pending(two, key), retry(two, key), facts(two, key, 'idmp-maxsize')], [RELEASED, receipts, [2]])
        run(two, 'XGROUP CREATE s w $')
        waiter = blocked(cluster.nodes[2], f'XREADGROUP GROUP w b CLAIM {HOUR_MS} BLOCK 0 STREAMS s >')
        cluster.wait_equal()
        run(one, 'XNACK s w FAIL IDS 1 2 FORCE')
        equal(ids(plain(waiter.read())), [b'2-0'])
        cluster.network.isolate(2)
        both = [run(c, 'XADD s IDMP q same * f v') for c in (one, two)]
        run(one, 'XNACK s g FAIL IDS 1 2')
        equal(run(two, 'XACKDEL s g IDS 1 2'), [1])
        cluster.network.heal()
        cluster.add(3)
        cluster.wait_equal()
        cluster.restart(1)
        newest = max(both, key=lambda text: [int(part) for part in text.split(b'-')])
        for node in cluster.nodes.values():
            c = node.conn()
            equal([run(c, 'XADD s IDMP q same * f v'), retry(c, 's'), c('XLEN', 's')], [newest, receipts, 7])
            equal(pending(c, 's'), RELEASED[::2])


@suite.test
def forwarded_commands_reach_the_holder(t):
    with Cluster(t, 2, ['--cluster-replication-factor', 1]) as cluster:
        one, two = (cluster.nodes[n].conn() for n in (1, 2))
        for key in 'abcd':
            receipts = fill(one, key)
            check(two, key, receipts)
            waiter = cluster.nodes[1].conn()
            waiter.send([f'XREADGROUP GROUP g c CLAIM {HOUR_MS} BLOCK 0 STREAMS {key} >'.split()])
            equal(len(ids(plain(waiter.read()))), 3)
            waiter.send([f'XREADGROUP GROUP g c CLAIM {HOUR_MS} BLOCK 0 STREAMS {key} >'.split()])
            run(two, f'XNACK {key} g FAIL IDS 1 2')
            equal(ids(plain(waiter.read())), [b'2-0'])


if __name__ == '__main__':
    suite.main()
