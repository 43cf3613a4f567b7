"""Dialogues with the commands of Redis 8.10, 8.12 and Valkey 9.2, which every kind of node has to answer alike.

No such server is available, so the replies follow their documentation. `@` stands for a prefix of the keys. A line has
commands, and perhaps the reply to the last one, as show() writes it; an error may be given by its beginning."""
import shlex

from harness import equal, true, wait_until

LISTS = """
RPUSH @l 1 2 3 4 5 6 7 8 9; LMOVEM @l @m LEFT LEFT => [1]
LMOVEM @l @m LEFT LEFT COUNT 2 OBO => [3 2]
lmovem @l @m right left exactly 2 bulk => [8 9]
LMOVEM @l @m LEFT LEFT EXACTLY 5 BULK => nil
LMOVEM @l @l LEFT LEFT EXACTLY 2 OBO => [5 4]
LMOVEM @l @l RIGHT LEFT COUNT 3 OBO => [4 6 7]
SET @text x; LMOVEM @l @text LEFT LEFT => -WRONGTYPE
LMOVEM @text @l LEFT LEFT => -WRONGTYPE
LMOVEM @l @m LEFT LEFT COUNT 0 OBO => -ERR count should be greater than 0
LMOVEM @l @m LEFT LEFT COUNT 2 => -ERR syntax error
LMOVEM @l @m LEFT LEFT COUNT 2 SOME => -ERR syntax error
LMOVEM @l @m LEFT UP => -ERR syntax error
BLMOVEM @l @m LEFT LEFT -1 => -ERR timeout is negative
BLMOVEM @l @m LEFT LEFT 0.01 EXACTLY 9223372036854775807 OBO => nil
MULTI; BLMOVEM @l @m LEFT LEFT 0 EXACTLY 5 OBO; BLMOVEM @l @m RIGHT RIGHT 0; EXEC => [nil [5]]
EVAL "return redis.call('LMOVEM', KEYS[1], KEYS[2], 'RIGHT', 'RIGHT', 'COUNT', 99, 'OBO')" 2 @l @m => [7 6 4]
LRANGE @m 0 -1 => [8 9 3 2 1 5 7 6 4]
EXISTS @l => 0
LMOVEM @l @m LEFT LEFT => nil
"""

SORTED_SETS = """
ZADD @z 1 a 2 b 2 c 3 d 4 e 5 f 6 NX 7 h 8 i inf j; ZADD @y 99 a 98 f; ZMOVE @z @y MIN => [[a 1]]
PEXPIREAT @y 4000000000000; ZMOVE @z @y MAX COUNT 2 => [[j inf] [i 8]]
ZMOVE @z @y BYSCORE (1 +inf COUNT 1 => [[b 2]]
ZMOVE @z @y BYSCORE 3 (5 => [[d 3] [e 4]]
ZMOVE @z @none BYSCORE 7 2 => nil
ZMOVEMEMBER @z @none XX MEMBERS 1 c => nil
EXISTS @none => 0
ZMOVE @z @z MIN => nil
BZMOVE @none @none MIN 0 => nil
BZMOVE @none @y MIN 0.01 => nil
SET @text x; ZMOVE @z @text MIN => -WRONGTYPE
ZMOVE @text @text MIN => -WRONGTYPE
ZMOVE @none @text MIN => nil
ZMOVE @z @y MIN COUNT 0 => -ERR count should be greater than 0
ZMOVE @z @y BYSCORE 1 => -ERR syntax error
ZMOVE @z @y BYSCORE 1 x => -ERR min or max is not a float
BZMOVE @z @y BYSCORE 1 2 0 => -ERR syntax error
ZMOVEMEMBER @z @y MEMBERS 2 c => -ERR The `num-members` parameter
ZMOVEMEMBER @z @y MEMBERS 0 c => -ERR Number of members
ZMOVEMEMBER @z @y MEMBERS 1 c h => -ERR syntax error
ZMOVEMEMBER @z @y NX XX MEMBERS => -ERR syntax error
ZMOVEMEMBER @z @y NX MEMBERS 1 c XX => -ERR XX and NX
ZMOVEMEMBER @z @y NX MEMBERS 4 f NX absent NX => [[NX 6]]
ZMOVEMEMBER @z @y MEMBERS 2 c f XX => [[f 5]]
MULTI; BZMOVE @none @y MIN 0; ZMOVEMEMBER @z @x MEMBERS 3 h c h; EXISTS @z; EXEC => [nil [[h 7] [c 2]] 0]
EVAL "return redis.call('BZMOVE', KEYS[1], KEYS[2], 'MIN', 0, 'COUNT', 9)" 2 @x @y => [[c 2] [h 7]]
ZRANGE @y 0 -1 WITHSCORES => [a 1 b 2 c 2 d 3 e 4 f 5 NX 6 h 7 i 8 j inf]
PEXPIRETIME @y => 4000000000000
"""

SETS = """
SADD @a 1 2 3 x; SADD @b 3 4 y; SADD @c 4 5; SUNIONCARD 5 @a @none @b @c @a => 7
SUNIONCARD 2 @a @b LIMIT 5 APPROX => 5
SUNIONCARD 1 @none => 0
SDIFFCARD 3 @a @b @none LIMIT 0 => 3
SDIFFCARD 2 @a @b LIMIT 2 => 2
SDIFFCARD 2 @a @b APPROX => -ERR syntax error
SUNIONCARD 0 @a => -ERR numkeys should be greater than 0
SDIFFCARD 2 @a => -ERR Number of keys
SUNIONCARD 1 @a LIMIT -1 => -ERR LIMIT
SET @text x; SDIFFCARD 2 @none @text => -WRONGTYPE
"""

STREAMS = """
XADD @s 1-0 f a; XADD @s 2-0 f b; XADD @s 3-0 f c; XADD @t 1-0 f d; XADD @t 2-0 f e
XGROUP CREATE @s g 0; XGROUP CREATE @t g 0
XREAD BLOCK 0 STREAMS @t 1 => [[@t [[2-0 [f e]]]]]
XREAD BLOCK 0 STREAMS @s 2 => [[@s [[3-0 [f c]]]]]
XREAD COUNT 2 MAXCOUNT 3 STREAMS @s @t 0 0 => [[@s [[1-0 [f a]] [2-0 [f b]]]] [@t [[1-0 [f d]]]]]
XREAD MAXCOUNT 1 STREAMS @s @t 0 0 => [[@s [[1-0 [f a]]]]]
XREAD MAXSIZE 1 STREAMS @none @t @s 0 0 0 => [[@t [[1-0 [f d]]]]]
XREAD MAXSIZE 1 STREAMS @s $ => nil
XREAD MAXCOUNT 1 COUNT 2 STREAMS @s 0 => -ERR MAXCOUNT must be greater than or equal to COUNT
XREAD MAXCOUNT 0 STREAMS @s 0 => -ERR MAXCOUNT must be a positive integer
XREAD MAXSIZE -1 STREAMS @s 0 => -ERR MAXSIZE must be a positive integer
XREADGROUP GROUP g c MAXSIZE 1 STREAMS @s @t > > => [[@s [[1-0 [f a]]]]]
XREADGROUP GROUP g c MAXCOUNT 3 STREAMS @s @t > > => [[@s [[2-0 [f b]] [3-0 [f c]]]] [@t [[1-0 [f d]]]]]
XPENDING @t g => [1 1-0 1-0 [[c 1]]]
XREADGROUP GROUP g other MAXSIZE 1 CLAIM 0 STREAMS @s @t > >; XPENDING @s g => [3 1-0 3-0 [[c 2] [other 1]]]
XREADGROUP GROUP g c MAXSIZE 1 STREAMS @s @t 0 0 => [[@s [[2-0 [f b]]]]]
"""

IMPORTS = """
HIMPORT SET @h u 1 => -ERR no such fieldset
HIMPORT PREPARE u name id ""; HSET @h old 1; EXPIRE @h 9999; HIMPORT SET @h u ada 7 empty => OK
HMGET @h id name "" old => [7 ada empty null]
TTL @h => -1
HIMPORT PREPARE u a b a => -ERR duplicate field name
HIMPORT SET @h u 1 2 => -ERR value count does not match
HIMPORT SET @h u 1 2 3 4 => -ERR value count does not match
SET @text x; HIMPORT SET @text u 1 2 3 => -WRONGTYPE
MULTI; HIMPORT SET @h u 1 2 3; HIMPORT PREPARE u f; HIMPORT SET @g u v; HGETALL @g; HLEN @h; EXEC => [OK OK OK [f v] 3]
MULTI; HIMPORT PREPARE u lost; HIMPORT SET @g u lost; EXEC NX @g => nil
MULTI; HIMPORT PREPARE u a a; HIMPORT SET @g u w; EXEC; HGETALL @g => [f w]
EVAL "redis.call('HIMPORT', 'PREPARE', 'u', 'lua') return redis.call('HIMPORT', 'SET', KEYS[1], 'u', 1)" 1 @g => OK
HGETALL @g => [lua 1]
EVAL "return redis.pcall('HIMPORT', 'SET', KEYS[1], 'u', 1)" 1 @g => -ERR no such fieldset
HIMPORT SET @g u x; HGETALL @g => [f x]
MULTI; HIMPORT DISCARD u; HIMPORT SET @g u v; HIMPORT DISCARD u; EXEC => [1 -ERR no such fieldset 0]
HIMPORT PREPARE u f; HIMPORT PREPARE v f
MULTI; HIMPORT DISCARDALL; HIMPORT SET @g u v; EXEC => [2 -ERR no such fieldset]
HIMPORT PREPARE u f; RESET; HIMPORT SET @g u v => -ERR no such fieldset
"""

CONDITIONS = """
SET @v 1; RPUSH @list x; MULTI; INCR @v; EXEC IFEQ @v 1 => [2]
MULTI; INCR @v; EXEC IFEQ @v 1 => nil
MULTI; INCR @v; exec ifne @v 1 IFNE @none "" NX @none XX @list XX @v IFEQ @v 2 => [3]
MULTI; INCR @v; EXEC XX @v IFNE @v 3 => nil
MULTI; INCR @v; EXEC IFEQ @none "" => nil
MULTI; EXEC NX @v => nil
MULTI; EXEC XX @v => []
MULTI; CLIENT SETNAME no; EXEC XX @none; CLIENT GETNAME => null
MULTI; CLIENT SETNAME yes; INCR @v; EXEC IFEQ @v 3 => [OK 4]
MULTI; SELECT 1; EXISTS @v; SELECT 0; EXEC XX @v => [OK 0 OK]
MULTI; INCR @v; EXEC IFNE @list x => -EXECABORT Transaction discarded because of: WRONGTYPE
MULTI; INCR @v; EXEC XX @v IFEQ @v => -EXECABORT Transaction discarded because of: invalid check condition syntax
MULTI; INCR @v; EXEC NX => -EXECABORT Transaction discarded because of: wrong number of arguments
EXEC XX @v => -ERR EXEC without MULTI
WATCH @v; INCR @v; MULTI; INCR @v; EXEC IFEQ @list x => nil
WATCH @v; MULTI; EXEC NX @v; INCR @v; MULTI; INCR @v; EXEC => [7]
"""

MOVES = """
SET @k old; MOVE @k 1 REPLACE => 1
MOVE @k 1 REPLACE => 0
RPUSH @k new; MOVE @k 1 => 0
MOVE @k 0 REPLACE => -ERR source and destination objects are the same
MOVE @k 1 NOW => -ERR wrong number of arguments
EVAL "return redis.call('MOVE', KEYS[1], 1, 'replace')" 1 @k => 1
RPUSH @k newer; PEXPIREAT @k 4000000000000; MULTI; MOVE @k 1 REPLACE; EXISTS @k; EXEC => [1 0]
MULTI; SELECT 1; LRANGE @k 0 -1; PEXPIRETIME @k; SELECT 0; EXEC => [OK [newer] 4000000000000 OK]
"""

PERMISSIONS = """
ACL SETUSER few reset on nopass +@all -himport|prepare ~@own* %R~@read %W~@write; HIMPORT PREPARE u f; AUTH few x
HIMPORT SET @write u 1 => OK
HIMPORT SET @read u 1 => -NOPERM
LMOVEM @own @read LEFT LEFT => -NOPERM
ZMOVE @write @own MIN => -NOPERM
SUNIONCARD 2 @read @write => -NOPERM
XREAD MAXCOUNT 1 MAXSIZE 1 STREAMS @write 0 => -NOPERM
MULTI; INCR @own; EXEC NX @read XX @write => -EXECABORT Transaction discarded because of: NOPERM
MULTI; INCR @own; EXEC NX @read => [1]
"""


def show(reply):
    kind, value = reply
    if value is None:
        return 'nil' if kind == '*' else 'null'
    if kind == '*':
        return '[%s]' % ' '.join(map(show, value))
    return '-' * (kind == '-') + (value.decode() if isinstance(value, bytes) else str(value))


def words_of(command, prefix):
    return [word if word == '+@all' else word.replace('@', prefix) for word in shlex.split(command)]


def talk(c, dialogue, prefix=''):
    for line in dialogue.strip().splitlines():
        commands, _, wanted = line.partition(' => ')
        replies = [show(reply) for reply in c.pipeline([words_of(each, prefix) for each in commands.split(';')])]
        if wanted:
            last = replies.pop()
            equal(last[:len(wanted)] if wanted.startswith('-') else last, wanted.replace('@', prefix), line)
        true(not any(reply.startswith('-') for reply in replies), '%s: %r' % (line, replies))


def check_dialogues(server, prefix=''):
    for dialogue in LISTS, SORTED_SETS, SETS, STREAMS, IMPORTS, CONDITIONS, MOVES, PERMISSIONS:
        with server.conn() as c:
            talk(c, dialogue, prefix)


def check_blocking(server, writer, prefix=''):
    """Clients of `server` block, and one of `writer` feeds them."""
    commands = ('BLMOVEM @q @taken LEFT RIGHT 0 EXACTLY 3 BULK', 'BLMOVEM @q @taken LEFT RIGHT 0 COUNT 5 BULK',
                'BZMOVE @due @running MAX 0 COUNT 2', 'XREAD MAXCOUNT 1 BLOCK 0 STREAMS @log 0')
    exact, some, scored, reader = conns = [server.conn() for _ in commands]
    for count, (c, command) in enumerate(zip(conns, commands), 1):
        c.send([words_of(command, prefix)])
        wait_until(lambda count=count: int(server.info('clients')['blocked_clients']) == count, 60, command)
    with writer.conn() as c:
        talk(c, 'RPUSH @q a; ZADD @due 1 a; MULTI; XADD @log 1-0 f a; XADD @log 2-0 f b; EXEC', prefix)
        equal([show(each.read()) for each in (some, scored, reader)],
              ['[a]', '[[a 1]]', '[[%slog [[1-0 [f a]]]]]' % prefix])
        talk(c, 'RPUSH @q b c', prefix)
        wait_until(lambda: some('LLEN', prefix + 'q') == 2, 60, 'two are too few')
        talk(c, 'RPUSH @q d', prefix)
    equal(show(exact.read()), '[b c d]')
    talk(exact, 'LRANGE @taken 0 -1 => [a b c d]\nZSCORE @running a => 1', prefix)
