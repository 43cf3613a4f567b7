"""What three_nodes.py can say: commands about the state that clients share, in the templates of commands.py.

A row of TABLE is a block of commands: the kinds that it needs, its weight, and a template with these further words:

    any:  worker:  listener:    the following commands go to a random connection of that role
    resp2:                      ... to a worker that speaks RESP2, so that it never gets a push
    first:                      ... to the block's first connection again
    ;                           the next command of the same pipeline
    NOTE                        a text that occurs once in the sequence
    IT                          one of the sequence's scripts; SHA is its digest
    #WORKER  #FIRST             the client ID of a random worker, or of the block's first connection

Only workers block and are killed, and only listeners get messages. So no connection has to be asked for its pushes
while it is blocked.
"""
import hashlib
import itertools

import commands
import runner
import versions

NODES = 3       # connection N is at node N % NODES, and node 0 is the home
WORKERS = range(0, 2 * NODES)
LISTENERS = range(2 * NODES, 3 * NODES)
CONNECTIONS = range(3 * NODES)
ROLES = {b'any:': CONNECTIONS, b'worker:': WORKERS, b'listener:': LISTENERS, b'resp2:': WORKERS[:NODES]}
FLUSH = [b'@flush']     # ends a pipeline
CACHED = b'c:'          # invalidations are compared for keys with this prefix

KINDS = {
    'keys': 'the data commands of commands.py',
    'keyspace': 'KEYS, SCAN, DBSIZE and flushes, right after another connection has written',
    'swapdb': 'SWAPDB',
    'pubsub': 'subscriptions, the counts and order of messages, PUBSUB',
    'blocking': 'which blocked client is served, and with what',
    'transactions': 'MULTI, and WATCH across connections',
    'local': 'commands about the connection or its node in transactions',
    'scripts': 'scripts and functions that one connection loads and another calls',
    'tracking': 'client-side caching',
    'clients': 'CLIENT ID, LIST, KILL, UNBLOCK and names',
}

SCRIPTS = [b"return redis.call('INCR', KEYS[1])", b"return {redis.call('GET', KEYS[1]), 1}",
           b"redis.call('SET', KEYS[1], 7) return redis.call('STRLEN', KEYS[1])"]
LIBRARY = b"#!lua name=%b\nredis.register_function('%b', function(keys) return redis.call('INCRBY', keys[1], %d) end)"

commands.pool('shared', [b'k:1', b'k:2', b'k:3', b'k:4'])
commands.pool('cached', [CACHED + b'1', CACHED + b'2', CACHED + b'3'])
commands.pool('queue', [b'q:1', b'q:1', b'q:2'])
commands.pool('ranking', [b'r:1', b'r:2'])
commands.pool('channel', [b'news', b'news', b'notes', b'other'])
commands.pool('channels', [b'n*', b'*s', b'other'])
commands.pool('name', [b'ada', b'bob', b'eve'])
commands.pool('function', [b'f', b'g'])
commands.pool('library', [LIBRARY % (name, name, step) for name in (b'f', b'g') for step in (1, 100)])
commands.pool('publishing', [b"return redis.call('PUBLISH', ARGV[1], ARGV[2])"])
commands.pool('announcing', [b"return {redis.call('INCR', KEYS[1]), redis.call('PUBLISH', ARGV[1], ARGV[2])}"])
commands.pool('pushing', [b"return redis.call('RPUSH', KEYS[1], ARGV[1])"])
commands.pool('newest', [b'>'])

TABLE = '''
keyspace 8 worker: (SET <shared> NOTE|DEL <shared>|RENAME <shared> <shared>) worker: (DBSIZE|KEYS k:*|SCAN 0 MATCH k:*)
keyspace 2 worker: SET <shared> NOTE ; DBSIZE ; DEL <shared> ; KEYS k:*
keyspace 1 worker: (FLUSHDB|FLUSHALL) [ASYNC] worker: (DBSIZE|KEYS *|RANDOMKEY ; DBSIZE)
keyspace 2 worker: SELECT (0|0|1)
keyspace+transactions 3 worker: MULTI ; SET <shared> NOTE ; (DBSIZE|KEYS k:*) ; [SELECT (0|1) ; DBSIZE ;] EXEC
swapdb 4 worker: SELECT (0|1) ; SET <shared> NOTE
swapdb 4 worker: SWAPDB (0|1) (0|1|2) worker: MGET k:1 k:2 k:3 k:4
swapdb+transactions 2 worker: MULTI ; SET <shared> NOTE ; SWAPDB 0 1 ; GET <shared> ; EXEC
pubsub 6 listener: (SUBSCRIBE <channel>|PSUBSCRIBE <channels>|SSUBSCRIBE <channel>) [any: PUBLISH <channel> NOTE]
pubsub 2 listener: (UNSUBSCRIBE <channel>|PUNSUBSCRIBE <channels>|SUNSUBSCRIBE <channel>) [any: PUBLISH <channel> NOTE]
pubsub 6 any: (PUBLISH|PUBLISH|SPUBLISH) <channel> NOTE (; PUBLISH <channel> NOTE)*
pubsub 2 listener: PUBLISH <channel> NOTE ; (SUBSCRIBE|UNSUBSCRIBE) <channel> ; PUBLISH <channel> NOTE
pubsub 3 worker: PUBSUB (NUMSUB <channel>+|SHARDNUMSUB <channel>|NUMPAT|CHANNELS [<channels>]|SHARDCHANNELS)
pubsub+transactions 6 any: MULTI ; [INCR k:n ;] (PUBLISH <channel> NOTE ;)+ (EXEC|EXEC|DISCARD) ; PUBLISH <channel> NOTE
pubsub+transactions 2 worker: WATCH k:n worker: INCR k:n first: MULTI ; PUBLISH <channel> NOTE ; EXEC
pubsub+transactions 1 worker: MULTI ; INCR k:n ; PUBSUB NUMSUB <channel> ; SPUBLISH <channel> NOTE ; EXEC
pubsub+scripts 3 any: EVAL (<announcing> 1 k:n|<publishing> 0) <channel> NOTE ; PUBLISH <channel> NOTE
blocking 8 worker: ((BLPOP|BRPOP) <queue> [<queue>] 0|BLMOVE q:1 q:2 <dir> <dir> 0|BLMPOP 0 1 <queue> <dir> COUNT 2)
blocking 4 worker: DEL q:1 q:2 (worker: (BLPOP q:1 0|BRPOP q:2 q:1 0))+ any: RPUSH q:1 (NOTE)+
blocking 7 any: (RPUSH|LPUSH) <queue> NOTE [NOTE]
blocking 2 worker: ((BZPOPMIN|BZPOPMAX) <ranking> 0|BZMPOP 0 1 <ranking> MIN)
blocking 2 any: ZADD <ranking> 1 NOTE [2 NOTE]
blocking 2 worker: XGROUP CREATE x:1 g $ MKSTREAM first: XREADGROUP GROUP g <name> BLOCK 0 STREAMS x:1 <newest>
blocking 1 worker: XREAD BLOCK 0 STREAMS x:1 $
blocking 3 any: XADD x:1 1-* job NOTE
blocking 1 worker: (BLPOP <queue> 0.001|DEL <queue>|DEL x:1|XPENDING x:1 g)
blocking 2 worker: LRANGE <queue> 0 -1
blocking+transactions 3 worker: MULTI ; RPUSH <queue> NOTE [NOTE] ; (LPOP <queue>|BLPOP <queue> 0|LLEN q:1) ; EXEC
blocking+scripts 1 worker: EVAL <pushing> 1 <queue> NOTE
transactions 4 worker: WATCH <shared>+ [worker: (SET <shared> NOTE|DEL <shared>|GET <shared>)]
transactions 4 worker: WATCH <shared> worker: SET <shared> NOTE first: MULTI ; [APPEND <shared> x ;] EXEC
transactions 6 worker: MULTI ; ((SET <shared> NOTE|GET <shared>|INCR <shared>|PING|ECHO NOTE) ;)* (EXEC|EXEC|DISCARD)
transactions 1 worker: (UNWATCH|EXEC|MULTI ; SET <shared> ; EXEC|MULTI ; INCR k:n ; WATCH k:n ; EXEC)
local 6 worker: MULTI ; INCR k:n ; (INFO server|CONFIG GET maxclients|CLIENT GETNAME|TIME|ACL WHOAMI) ; GET k:n ; EXEC
local 2 worker: MULTI ; CLIENT SETNAME <name> ; INCR k:n ; CLIENT GETNAME ; EXEC ; CLIENT GETNAME
local 3 worker: WATCH k:n [worker: INCR k:n] first: MULTI ; CLIENT SETNAME <name> ; [INCR k:n ;] EXEC ; CLIENT GETNAME
local+scripts 2 worker: MULTI ; SCRIPT LOAD IT ; EVALSHA SHA 1 k:n ; EXEC worker: EVALSHA SHA 1 k:n
local+clients 1 worker: MULTI ; INCR k:n ; CLIENT ID ; EXEC
scripts 6 worker: (SCRIPT LOAD IT|EVAL IT 1 k:n) worker: (EVALSHA SHA 1 k:n|SCRIPT EXISTS SHA)
scripts 2 worker: [SCRIPT FLUSH worker:] (EVALSHA SHA 1 k:n|SCRIPT EXISTS SHA)
scripts 4 worker: FUNCTION LOAD [REPLACE] <library> worker: (FCALL <function> 1 k:n|FUNCTION LIST LIBRARYNAME f)
scripts 3 worker: [(FUNCTION DELETE <function>|FUNCTION FLUSH) worker:] FCALL <function> 1 k:n
scripts+transactions 2 worker: SCRIPT LOAD IT worker: MULTI ; EVALSHA SHA 1 k:n ; FCALL <function> 1 k:n ; EXEC
tracking 4 listener: CLIENT TRACKING ON [NOLOOP|BCAST PREFIX c:|OPTIN] ; GET <cached>
tracking 2 listener: SUBSCRIBE __redis__:invalidate resp2: CLIENT TRACKING ON REDIRECT #FIRST ; GET <cached>
tracking 8 (listener:|listener:|resp2:) [CLIENT CACHING YES ;] (GET <cached>|MGET <cached> <cached>|EXISTS <cached>)
tracking 8 any: (SET <cached> NOTE|APPEND <cached> x|DEL <cached>|MSET c:1 NOTE c:2 NOTE)
tracking 1 worker: FLUSHALL
tracking+transactions 2 worker: MULTI ; SET c:1 NOTE ; SET c:3 NOTE ; EXEC
clients 3 worker: CLIENT SETNAME <name> worker: CLIENT LIST [TYPE (normal|pubsub)|ID #FIRST]
clients 2 any: CLIENT (ID|GETNAME|INFO)
clients 2 worker: CLIENT KILL ID #WORKER [worker: CLIENT LIST]
clients+blocking 4 worker: BLPOP q:none 0 worker: CLIENT (UNBLOCK #FIRST [ERROR]|KILL ID #FIRST|LIST)
clients+blocking 2 worker: CLIENT UNBLOCK #WORKER [TIMEOUT]
'''
KEYS_WEIGHT = 20
INTRICATE = {'blocking', 'pubsub', 'tracking', 'transactions'}    # drawn twice as often
KEY_FAMILIES = ('string', 'bit', 'key', 'hash', 'list', 'set', 'zset', 'stream', 'hll')


def is_repeatable(words):
    """Whether a command gives the same reply and data when it runs a moment later on another server."""
    upper = [word.upper() for word in words]
    return not (runner.is_special(words) or upper[0] == b'OBJECT' or versions.has_past_time(upper))


class Language:
    left_out = frozenset()

    def __init__(self, kinds):
        self.kinds = sorted([*kinds, *INTRICATE.intersection(kinds)])
        self.data = commands.Language(families=KEY_FAMILIES)
        rows = (line.split(None, 2) for line in TABLE.strip().split('\n'))
        self.rows = [(set(needs.split('+')), int(weight), commands.compile_template(text))
                     for needs, weight, text in rows]
        self.rows.append(({'keys'}, KEYS_WEIGHT, self.data_commands))

    def data_commands(self, g):
        drawn = (self.data.command(g) for _ in itertools.count())
        pipeline = itertools.islice(filter(is_repeatable, drawn), g.int(1, 4))
        return [b'worker:', *(word for words in pipeline for word in (*words, b';'))]

    def draw_kinds(self, g):
        """A few at a time, so that their commands meet each other."""
        kinds = {g.pick(self.kinds) for _ in range(g.int(1, 5))}
        if 'tracking' in kinds:
            kinds.discard('swapdb')     # weft invalidates all caches, where Redis leaves them stale
        return kinds

    @staticmethod
    def block(g, words, notes):
        script = g.pick(SCRIPTS)
        steps = []
        for word in words:
            if word in ROLES or word == b'first:':
                conn = g.pick(ROLES[word]) if word in ROLES else steps[0][0]
                steps += [(conn, FLUSH), (conn, [])]
            elif word == b';':
                steps.append((conn, []))
            elif word == b'NOTE':
                steps[-1][1].append(b'note%d' % next(notes))
            elif word in (b'#WORKER', b'#FIRST'):
                steps[-1][1].append(b'#id%d' % (g.pick(WORKERS) if word == b'#WORKER' else steps[0][0]))
            else:
                steps[-1][1].append({b'IT': script, b'SHA': hashlib.sha1(script).hexdigest().encode()}.get(word, word))
        return [step for step in steps if step[1]]

    def sequence(self, g, length_max):
        kinds = self.draw_kinds(g)
        wheel = [template for needs, weight, template in self.rows if needs <= kinds for _ in range(weight)]
        steps = [(conn, [b'HELLO', b'3']) for conn in CONNECTIONS[NODES:] if g.int(0, 2)]
        notes = itertools.count(1)
        for _ in range(g.int(length_max // 4, length_max)):
            steps += self.block(g, g.pick(wheel)(g), notes)
        if 'pubsub' in kinds:   # a surplus message from any node would arrive before that node's last one
            steps += [(conn, [b'SUBSCRIBE', b'end']) for conn in LISTENERS]
            steps += [(conn, [b'PUBLISH', b'end', b'%d' % conn]) for conn in WORKERS]
        needed = [step for before, step in zip([(None, None), *steps], steps)
                  if step[1] != FLUSH or step[0] == before[0]]
        return commands.space_deadlines(needed)
