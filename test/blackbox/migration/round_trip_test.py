#!/usr/bin/python3
"""Live migration from Redis 8.8 to weft and back (docs/start/migration.md), under traffic that uses the commands of
Redis 8.2 to 8.8, functions and MIGRATE. All keys must be equal after each switch, with consumer groups and producers.

WEFT_MIGRATION_COMMANDS: the number of commands in each direction; WEFT_MIGRATION_SEED."""
import os
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, '..', '..', 'support'))
import as_primary  # noqa: E402
import as_replica  # noqa: E402
import server as servers  # noqa: E402
from harness import Skip, Suite, equal, true  # noqa: E402
from masters import NO_WRITES, commands  # noqa: E402
from queries import wait_info  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('migration from Redis 8.8 and back')
COMMANDS = int(os.environ.get('WEFT_MIGRATION_COMMANDS', '6000'))
SEED = int(os.environ.get('WEFT_MIGRATION_SEED', '1'))
FUTURE_MS = 1 << 42  # after an entry of this time, generated IDs are predictable and idempotency IDs do not expire
DAY = ['--stream-idmp-duration', 86400]
NOT_REPLICATED = (b'entries-read', b'iids-duplicates')
NEWER = ('delex msetex increx bitop zunionstore zinterstore xdelex xackdel xnack xcfgset xidmprecord fcall '
         'migrate').split()
LIBRARY = """#!lua name=traffic
redis.register_function('take', function(keys, args)
    local got = redis.call('xreadgroup', 'group', 'g', args[1], 'count', 2, 'claim', 0, 'streams', keys[1], '>')
    for i, entry in ipairs(got and got[1][2] or {}) do
        if i == 1 then redis.call('xackdel', keys[1], 'g', 'acked', 'ids', 1, entry[1])
        else redis.call('xnack', keys[1], 'g', 'fail', 'ids', 1, entry[1]) end
    end
    redis.call('msetex', 1, keys[2], redis.call('time')[2], 'ex', 3600)
    return redis.call('increx', keys[2], 'byfloat', math.random())
end)"""

# The differential test leaves these out, because their replies hold times or generated IDs.
commands.pool('job', [b'%d-%d' % (FUTURE_MS, n) for n in range(1, 13)])
QUEUE_TEMPLATES = [commands.compile_template(text) for text in '''
XADD QUEUE IDMP (p|q) (1|2|3) * f v
XADD QUEUE IDMPAUTO (p|q) * f (1|2|3)
XADD QUEUE (KEEPREF|DELREF|ACKED) [IDMP p (1|2|3)] (MAXLEN [~] 6|MINID <job>) * f v
XTRIM QUEUE (MAXLEN [~] 6|MINID <job>) (KEEPREF|DELREF|ACKED)
XREADGROUP GROUP (g|h) (a|b) COUNT (1|3) [NOACK] STREAMS QUEUE >
XREADGROUP GROUP (g|h) (a|b) COUNT (1|3) CLAIM (0|3600000) [NOACK] STREAMS QUEUE >
XNACK QUEUE (g|h) (SILENT|FAIL|FATAL) IDS 2 <job> <job> [RETRYCOUNT 7] [FORCE]
XACKDEL QUEUE (g|h) [KEEPREF|DELREF|ACKED] IDS 1 <job>
XDELEX QUEUE [KEEPREF|DELREF|ACKED] IDS 1 <job>
(XCFGSET QUEUE IDMP-MAXSIZE (2|100)|XAUTOCLAIM QUEUE (g|h) b 3600000 -)
FCALL take 2 QUEUE <s> (a|b)
'''.strip().split('\n')]
# The start of each queue's life. It makes sure that every command of NEWER has an effect, whatever is drawn later.
OPENING = """SELECT 0
XADD {q} {ms}-1 f v; XADD {q} * f v; XADD {q} * f v; XADD {q} * f v; XADD {q} * f v; XADD {q} * f v
XGROUP CREATE {q} g 0; XGROUP CREATE {q} h 0; XREADGROUP GROUP h a COUNT 3 STREAMS {q} >
XCFGSET {q} IDMP-MAXSIZE 50; XIDMPRECORD {q} q 1 {ms}-4; XDELEX {q} DELREF IDS 1 {ms}-1
XNACK {q} h FAIL IDS 1 {ms}-2; XACKDEL {q} h IDS 1 {ms}-3; FCALL take 2 {q} {q}:taken a
MSETEX 4 {q}:a 1 {q}:b 6 {q}:deleted x {q}:moved y EX 3600; DELEX {q}:deleted IFEQ x; SET {q}:a 3 IFNE 2
INCREX {q}:b BYINT 9 UBOUND 12 SATURATE; BITOP ONE {q}:bits {q}:a {q}:b; ZADD {q}:z 5 m 7 n
ZUNIONSTORE {q}:union 2 {q}:z {q}:z AGGREGATE COUNT; ZINTERSTORE {q}:inter 2 {q}:z {q}:union AGGREGATE COUNT
MIGRATE 127.0.0.1 {port} {q}:moved 0 600000 REPLACE"""
MIGRATE_KEYS = commands.compile_template('[COPY] REPLACE KEYS <k> <s>')


def is_not_replicated_by_redis(words):
    """Redis's own replicas miss these, too: XDELEX DELREF of a deleted entry, and a consumer reading its history."""
    upper = [word.upper() for word in words]
    return upper[0] == b'XDELEX' and b'DELREF' in upper or upper[0] == b'XREADGROUP' and words[-1] != b'>'


class Writer(as_replica.Writer):
    """Each batch fills a new queue and also works on an old one, which may have arrived in the snapshot."""

    def __init__(self, server, seed, queues, sink):
        self.queues, self.sink, self.is_of_redis = queues, sink, not server.version.startswith('weft')
        self.newer = commands.Language(without=NO_WRITES, peer='redis88')
        super().__init__(server, seed)

    def replicated(self, said):
        return [words for words in said if not (self.is_of_redis and is_not_replicated_by_redis(words))]

    def batch(self, suffix):
        g, self.language = self.dice, self.newer
        queue = b'queue:%d' % len(self.queues)
        self.queues.append(queue)
        said = self.replicated(super().batch(suffix)) + [[b'DISCARD']]
        for words in (MIGRATE_KEYS(g) for _ in range(3)):
            keys = [key + suffix for key in words[-2:]]
            said.append([b'MIGRATE', b'127.0.0.1', b'%d' % self.sink.port, b'', b'0', b'600000', *words[:-2], *keys])
        opening = OPENING.format(q=queue.decode(), ms=FUTURE_MS, port=self.sink.port)
        said += [line.encode().split() for line in opening.replace(';', '\n').split('\n')]
        return said + self.replicated([key if word == b'QUEUE' else word for word in g.pick(QUEUE_TEMPLATES)(g)]
                                      for key in [queue] * 30 + [g.pick(self.queues)] * 15)


def retry_all(server, queues):
    """Repeats every XADD that a producer may have sent. A known idempotency ID gets the ID of its entry."""
    options = [words for producer in 'pq' for n in '123'
               for words in (('IDMP', producer, n, '*', 'f', 'v'), ('IDMPAUTO', producer, '*', 'f', n))]
    c = server.conn()
    return {queue: [plain(reply) for reply in c.pipeline([('XADD', queue, *words) for words in options])]
            for queue in queues}


def comparable(content):
    """Without consumers that have nothing pending, since Redis does not replicate all of them. A replica cannot be told
    that the highest deleted ID is 0-0 again, and gets 0-1."""
    content = as_replica.without_idle(list(content))
    if content[:1] == [b'stream']:
        at = content[2].index(b'max-deleted-entry-id') + 1
        content[2][at] = b'0-1' if content[2][at] == b'0-0' else content[2][at]
    return content


def compare_keys(source, target):
    """Returns their number."""
    want, got = (as_primary.contents(server, NOT_REPLICATED) for server in (source, target))
    keys = (set(want) | set(got)) - as_primary.dying(want) - as_primary.dying(got)
    differences = []
    for key in sorted(keys):
        theirs, ours = (comparable(side.get(key, ())) for side in (want, got))
        if theirs != ours:
            differences.append('%r\n  source %r\n  target %r' % (key, theirs, ours))
    true(not differences, '%d keys differ on %s:\n%s' % (len(differences), target.version, '\n'.join(differences[:3])))
    equal([line for line in target.log().split(b'\n') if b'CRITICAL' in line][:3], [], 'commands that failed')
    return len(keys)


def check_coverage(source):
    stats = source.info('commandstats')
    for name in NEWER:
        counts = dict(pair.split('=') for pair in stats['cmdstat_' + name].split(','))
        true(int(counts['calls']) > int(counts['failed_calls']), name + ' never succeeded')


def migrate(source, target, sink, queues, seed):
    """A third of the traffic goes into the snapshot, and the rest is streamed. Both are primaries afterwards."""
    writer = Writer(source, seed, queues, sink)
    writer.write(COMMANDS // 3)
    as_replica.follow(target, source)
    wait_info(target, master_link_status='up')
    source.conn()('CONFIG', 'RESETSTAT')
    writer.write(COMMANDS * 2 // 3)
    writer.stop()
    check_coverage(source)
    as_replica.settle(source, target)
    count = compare_keys(source, target)
    equal(source.info('stats')['sync_full'], '0', 'further full syncs, which would hide a difference')
    equal(target.conn()('REPLICAOF', 'NO', 'ONE'), b'OK')
    equal(target.conn()('FUNCTION', 'LIST', 'WITHCODE'), source.conn()('FUNCTION', 'LIST', 'WITHCODE'))
    got, want = retry_all(target, queues), retry_all(source, queues)
    for queue in queues:
        equal(got[queue], want[queue], 'retries in %r' % queue)
    print('    %d commands, %d keys' % (writer.said, count))


def start_redis(t):
    binary = servers.find_peer('redis88')
    if not binary:
        raise Skip('no Redis 8.8')
    return t.start(binary=binary, args=['--repl-diskless-sync-delay', 0, *DAY])


@suite.test
def a_gap_left_by_trimming_is_no_deletion(t):
    replica, node = start_redis(t), t.start()
    as_replica.follow(replica, node)
    wait_info(replica, master_link_status='up')
    c = node.conn()
    for key, want in (('deleted', b'1-0'), ('untouched', b'0-1')):
        c.pipeline([('XADD', key, n, 'f', 'v') for n in range(1, 5)])
        c('XDEL', key, 1 if key == 'deleted' else 9)
        c.pipeline([('XGROUP', 'CREATE', key, 'g', 0), ('XREADGROUP', 'GROUP', 'g', 'a', 'STREAMS', key, '>')])
        equal((c('XACK', key, 'g', 3), c('XTRIM', key, 'MINID', 4, 'ACKED')), (1, 1))
        as_primary.catch_up(node, replica)
        equal(replica.conn()('XRANGE', key, '-', '+'), c('XRANGE', key, '-', '+'))
        info = replica.conn()('XINFO', 'STREAM', key)
        equal(info[info.index(b'max-deleted-entry-id') + 1], want, key)


@suite.test
def from_redis88_and_back(t):
    old, new, sink = (start_redis(t) for _ in range(3))
    node = t.start(args=['--stream-export-extended', 'yes', '--stream-info-extended', 'yes', *DAY])
    queues = []
    old.conn()('FUNCTION', 'LOAD', LIBRARY)
    for source, target, seed in ((old, node, SEED), (node, new, SEED + 1)):
        sink.conn()('FLUSHALL')
        migrate(source, target, sink, queues, seed)
        true(sink.conn()('DBSIZE') > 0, 'MIGRATE has moved no key')


if __name__ == '__main__':
    suite.main()
