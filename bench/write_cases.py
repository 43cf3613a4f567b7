"""The loads of bench/writes.py: one for each write command, and patterns that applications use.

A load is the type of its keys and one *step*: commands with `;` between them. A step leaves its key about as large as
it found it, so a command that removes something is paired with one that adds it. The placeholders are:

    $k  the key; `$k:2` has the same hash tag     $e  an element of the key, or an offset in it
    $n  the step's number, from 1 on              $v  a value of 100 bytes
    $d  what DUMP returns for such a key
"""
import dataclasses

LATER_S = 4102444800  # the year 2100
READ = 'XADD $k MAXLEN ~ 20000 $n-1 f $v;XREADGROUP GROUP g c COUNT 1 STREAMS $k >'
UNLOCK = "if(redis.call('GET',KEYS[1])==ARGV[1])then_return_redis.call('DEL',KEYS[1])end"
LIMIT = "if(redis.call('INCR',KEYS[1])==1)then_redis.call('EXPIRE',KEYS[1],60)end"
LIBRARY = "#!lua_name=lib\nredis.register\\_function('f',function()end)"

# For each type, its steps. A `+` in front says that the step also works on a key that does not exist.
STEPS: dict[str, dict[str, str]] = {
    'string': {
        'append': '+APPEND $k 0123456789', 'bitfield': '+BITFIELD $k INCRBY u8 #$e 1',
        'bitop': 'BITOP NOT $k:2 $k', 'delex': '+SET $k $v;DELEX $k IFEQ $v', 'delifeq': '+SET $k $v;DELIFEQ $k $v',
        'getdel': '+SET $k $v;GETDEL $k', 'getex': 'GETEX $k EX 999', 'getset': '+GETSET $k $v',
        'mset': '+MSET $k $v $k:2 $v', 'msetex': '+MSETEX 2 $k $v $k:2 $v EX 999', 'msetnx': '+MSETNX $k:$n $v',
        'psetex': '+PSETEX $k 999000 $v', 'set': '+SET $k $v', 'setbit': '+SETBIT $k $e 1',
        'setex': '+SETEX $k 999 $v', 'setnx': '+SETNX $k:$n $v', 'setrange': '+SETRANGE $k $e abcd',
        'expire': 'EXPIRE $k 999', 'expireat': f'EXPIREAT $k {LATER_S}', 'pexpire': 'PEXPIRE $k 999000',
        'pexpireat': f'PEXPIREAT $k {LATER_S}000', 'persist': 'EXPIRE $k 999;PERSIST $k',
        'flushdb': '+SET $k $v;FLUSHDB', 'flushall': '+SET $k $v;FLUSHALL',
    },
    'counter': {
        'decr': '+DECR $k', 'decrby': '+DECRBY $k 5', 'incr': '+INCR $k', 'incrby': '+INCRBY $k 5',
        'incrbyfloat': '+INCRBYFLOAT $k 0.5', 'increx': '+INCREX $k EX 999',
    },
    'hyperloglog': {'pfadd': '+PFADD $k $n', 'pfmerge': 'PFMERGE $k:2 $k'},
    'hash': {
        'hdel': '+HSET $k $e $n;HDEL $k $e', 'hexpire': 'HEXPIRE $k 999 FIELDS 1 $e',
        'hexpireat': f'HEXPIREAT $k {LATER_S} FIELDS 1 $e', 'hpexpire': 'HPEXPIRE $k 999000 FIELDS 1 $e',
        'hpexpireat': f'HPEXPIREAT $k {LATER_S}000 FIELDS 1 $e',
        'hpersist': 'HEXPIRE $k 999 FIELDS 1 $e;HPERSIST $k FIELDS 1 $e',
        'hgetdel': '+HSET $k $e $n;HGETDEL $k FIELDS 1 $e', 'hgetex': 'HGETEX $k EX 999 FIELDS 1 $e',
        'himport|set': '+HIMPORT PREPARE fields a b c;HIMPORT SET $k:2 fields $n $n $n',
        'hincrby': '+HINCRBY $k $e 1', 'hincrbyfloat': '+HINCRBYFLOAT $k $e 0.5',
        'hmset': '+HMSET $k $e $n a $n b $n c $n', 'hset': '+HSET $k $e $n',
        'hsetex': '+HSETEX $k EX 999 FIELDS 1 $e $n', 'hsetnx': '+HSETNX $k new $n;HDEL $k new',
        'copy': 'COPY $k $k:2 REPLACE', 'del': 'COPY $k $k:2;DEL $k:2', 'unlink': 'COPY $k $k:2;UNLINK $k:2',
        'move': 'COPY $k $k:$n;MOVE $k:$n 1', 'rename': 'RENAME $k $k:2;RENAME $k:2 $k',
        'renamenx': 'RENAMENX $k $k:2;RENAMENX $k:2 $k', 'restore': 'RESTORE $k 0 $d REPLACE',
    },
    'list': {
        'blmove': 'BLMOVE $k $k LEFT RIGHT 1', 'blmovem': 'BLMOVEM $k $k LEFT RIGHT 1 COUNT 2 OBO',
        'blmpop': '+RPUSH $k $n;BLMPOP 1 1 $k LEFT', 'blpop': '+RPUSH $k $n;BLPOP $k 1',
        'brpop': '+LPUSH $k $n;BRPOP $k 1', 'brpoplpush': 'BRPOPLPUSH $k $k 1',
        'linsert': 'LINSERT $k BEFORE 5 x;LREM $k 1 x', 'lmove': 'LMOVE $k $k LEFT RIGHT',
        'lmovem': 'LMOVEM $k $k LEFT RIGHT COUNT 2 OBO', 'lmpop': '+RPUSH $k $n $n;LMPOP 1 $k LEFT COUNT 2',
        'lpop': '+RPUSH $k $n;LPOP $k', 'lpush': '+LPUSH $k $n', 'lpushx': 'LPUSHX $k $n',
        'lrem': '+LPUSH $k x;LREM $k 1 x', 'lset': 'LSET $k $e $n', 'ltrim': '+LPUSH $k $n;LTRIM $k 0 -2',
        'rpop': '+LPUSH $k $n;RPOP $k', 'rpoplpush': 'RPOPLPUSH $k $k', 'rpush': '+RPUSH $k $n',
        'rpushx': 'RPUSHX $k $n', 'sort': 'SORT $k STORE $k:2',
    },
    'set': {
        'sadd': '+SADD $k m$n', 'sdiffstore': 'SDIFFSTORE $k:2 $k $k:3', 'sinterstore': 'SINTERSTORE $k:2 $k $k',
        'smove': 'SMOVE $k $k:2 $e;SMOVE $k:2 $k $e', 'spop': '+SADD $k m$n;SPOP $k',
        'srem': '+SADD $k m;SREM $k m', 'sunionstore': 'SUNIONSTORE $k:2 $k $k',
    },
    'zset': {
        'bzmove': 'BZMOVE $k $k:2 MIN 1;BZMOVE $k:2 $k MIN 1', 'bzmpop': '+ZADD $k $n m$n;BZMPOP 1 1 $k MIN',
        'bzpopmax': '+ZADD $k -$n m$n;BZPOPMAX $k 1', 'bzpopmin': '+ZADD $k $n m$n;BZPOPMIN $k 1',
        'zadd': '+ZADD $k $n $e', 'zdiffstore': 'ZDIFFSTORE $k:2 2 $k $k:3', 'zincrby': '+ZINCRBY $k 3 $e',
        'zinterstore': 'ZINTERSTORE $k:2 2 $k $k', 'zmove': 'ZMOVE $k $k:2 MIN;ZMOVE $k:2 $k MIN',
        'zmovemember': 'ZMOVEMEMBER $k $k:2 MEMBERS 1 $e;ZMOVEMEMBER $k:2 $k MEMBERS 1 $e',
        'zmpop': '+ZADD $k $n m$n;ZMPOP 1 $k MIN', 'zpopmax': '+ZADD $k -$n m$n;ZPOPMAX $k',
        'zpopmin': '+ZADD $k $n m$n;ZPOPMIN $k', 'zrangestore': 'ZRANGESTORE $k:2 $k 0 9',
        'zrem': '+ZADD $k $n $e;ZREM $k $e', 'zremrangebylex': '+ZADD $k:2 0 a 0 b;ZREMRANGEBYLEX $k:2 [b +',
        'zremrangebyrank': '+ZADD $k $n m$n;ZREMRANGEBYRANK $k 0 0',
        'zremrangebyscore': '+ZADD $k -1 m;ZREMRANGEBYSCORE $k -inf -1', 'zunionstore': 'ZUNIONSTORE $k:2 2 $k $k',
    },
    'geo': {
        'geoadd': '+GEOADD $k 9.$n 48.$e $e', 'georadius': 'GEORADIUS $k 9.1 48.1 50 km COUNT 10 STORE $k:2',
        'georadiusbymember': 'GEORADIUSBYMEMBER $k $e 50 km COUNT 10 STORE $k:2',
        'geosearchstore': 'GEOSEARCHSTORE $k:2 $k FROMMEMBER $e BYRADIUS 50 km COUNT 10',
    },
    'stream': {
        'xack': READ + ';XACK $k g $n-1', 'xackdel': READ + ';XACKDEL $k g IDS 1 $n-1', 'xadd': '+XADD $k * f $v',
        'xautoclaim': READ + ';XAUTOCLAIM $k g d 0 $n-1 COUNT 1', 'xcfgset': 'XCFGSET $k IDMP-MAXSIZE 100',
        'xclaim': READ + ';XCLAIM $k g d 0 $n-1', 'xdel': '+XADD $k $n-1 f $v;XDEL $k $n-1',
        'xdelex': '+XADD $k $n-1 f $v;XDELEX $k IDS 1 $n-1', 'xgroup|create': '+XGROUP CREATE $k:$n g 0 MKSTREAM',
        'xgroup|createconsumer': 'XGROUP CREATECONSUMER $k g c$n',
        'xgroup|delconsumer': 'XGROUP CREATECONSUMER $k g d;XGROUP DELCONSUMER $k g d',
        'xgroup|destroy': 'XGROUP CREATE $k h 0;XGROUP DESTROY $k h', 'xgroup|setid': 'XGROUP SETID $k g $n-1',
        'xidmprecord': 'XADD $k $n-1 f $v;XIDMPRECORD $k p $n $n-1', 'xnack': READ + ';XNACK $k g FAIL IDS 1 $n-1',
        'xreadgroup': READ, 'xsetid': 'XSETID $k $n-1', 'xtrim': '+XADD $k * f $v;XTRIM $k MAXLEN 10000',
    },
    'json': {
        'json.arrappend': 'JSON.ARRAPPEND $k $.a $n', 'json.arrinsert': 'JSON.ARRINSERT $k $.a 1 $n',
        'json.arrpop': 'JSON.ARRAPPEND $k $.a $n;JSON.ARRPOP $k $.a 0',
        'json.arrtrim': 'JSON.ARRINSERT $k $.a 0 $n;JSON.ARRTRIM $k $.a 1 -1',
        'json.clear': 'JSON.SET $k $.b [1,2];JSON.CLEAR $k $.b', 'json.del': 'JSON.SET $k $.b 1;JSON.DEL $k $.b',
        'json.forget': 'JSON.SET $k $.b 1;JSON.FORGET $k $.b', 'json.merge': 'JSON.MERGE $k $ {"n":$n}',
        'json.mset': 'JSON.MSET $k $.n $n $k:2 $ {"n":$n}', 'json.numincrby': 'JSON.NUMINCRBY $k $.n 1',
        'json.nummultby': 'JSON.NUMMULTBY $k $.n -1', 'json.numpowby': 'JSON.NUMPOWBY $k $.n 1',
        'json.set': '+JSON.SET $k $ {"n":$n,"s":"$v"}', 'json.strappend': 'JSON.STRAPPEND $k $.s "x"',
        'json.toggle': 'JSON.TOGGLE $k $.t',
    },
    'bloom': {
        'bf.add': '+BF.ADD $k m$n', 'bf.insert': '+BF.INSERT $k ITEMS a$n b$n', 'bf.madd': '+BF.MADD $k a$n b$n',
        'bf.reserve': '+BF.RESERVE $k:$n 0.01 100',
    },
    'none': {'function|load': f'+FUNCTION LOAD REPLACE {LIBRARY}',
             'function|delete': f'+FUNCTION LOAD REPLACE {LIBRARY};FUNCTION DELETE lib',
             'function|flush': f'+FUNCTION LOAD REPLACE {LIBRARY};FUNCTION FLUSH'},
}

PATTERNS: dict[str, dict[str, str]] = {
    'none': {
        'session': '+HSET $k:$n 1 $v 2 $v 3 $v 4 $v 5 $v 6 $v 7 $v 8 $v;EXPIRE $k:$n 999',
        'lock': f'+SET $k $n NX PX 9999;EVAL {UNLOCK} 1 $k $n', 'rate-limit': f'+EVAL {LIMIT} 1 $k',
        'chat': '+PUBLISH $k $v', 'look-aside': '+GET $k;GET $k:$n;SET $k:$n $v EX 3600;GET $k:$n',
    },
    'string': {'invalidation': '+DEL $k;SET $k $v EX 999'},
    'list': {'feed': '+LPUSH $k $v;LTRIM $k 0 49',
             'reliable-queue': '+LPUSH $k $n;LMOVE $k $k:2 LEFT LEFT;LREM $k:2 1 $n'},
    'zset': {'sliding-window': '+MULTI;ZADD $k $n m$n;ZREMRANGEBYRANK $k 0 -21;ZCARD $k;EXPIRE $k 60;EXEC'},
}

# Write commands without a step, by the beginning of their names.
UNTIMED = {
    'ft.': 'bench/search.py times indexes', '_ft.': 'as ft.', 'migrate': 'it needs a second server',
    'pfdebug': 'it is for test suites', 'restore-asking': 'as restore', 'swapdb': 'members refuse it',
    'bf.loadchunk': 'its chunks differ between servers', 'function|restore': 'as function|load',
}


@dataclasses.dataclass(frozen=True)
class Case:
    name: str
    type: str
    step: str
    creates: bool


def all_cases() -> list[Case]:
    return [Case(name, kind, step.removeprefix('+'), step.startswith('+'))
            for table in (PATTERNS, STEPS) for kind, steps in table.items() for name, step in steps.items()]


def commands_of(step: str, key: str, element: int, number: int, dump: bytes) -> list[list[str | bytes]]:
    """In a step, `_` stands for a blank within a word, and `\\_` for an underscore."""
    for mark, text in ('$k', key), ('$e', str(element)), ('$n', str(number)), ('$v', 'v' * 100):
        step = step.replace(mark, text)
    return [[dump if word == '$d' else word.replace('_', ' ').replace('\\ ', '_') for word in command.split(' ')]
            for command in step.split(';')]


def commands_to_fill(kind: str, key: str, size: int) -> list[list[str]]:
    """Creates a key of `size` elements, which are named 0, 1, 2 and so on. A string has ten bytes for each."""
    names = [str(n) for n in range(size)]
    match kind:
        case 'string':
            return [['SET', key, 'v' * 10 * size]]
        case 'counter':
            return [['INCRBY', key, str(size)]]
        case 'hash' | 'zset':
            return [['HSET' if kind == 'hash' else 'ZADD', key, *(name for name in names for _ in range(2))]]
        case 'geo':
            return [['GEOADD', key, *(word for name in names for word in ('9.' + name[::-1], '48.' + name, name))]]
        case 'stream':
            return [*(['XADD', key, f'0-{n + 1}', 'f', 'v'] for n in range(size)), ['XGROUP', 'CREATE', key, 'g', '$']]
        case 'json':
            return [['JSON.SET', key, '$', '{"n":1,"s":"","t":true,"a":[%s]}' % ','.join(names)]]
        case 'none':
            return []
    return [[{'list': 'RPUSH', 'set': 'SADD', 'hyperloglog': 'PFADD', 'bloom': 'BF.MADD'}[kind], key, *names]]
