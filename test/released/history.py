"""The commands that made the fixtures. Between them they write every type, in its small and its large encodings, and
change it in every way that has a WAL record of its own. Only record.py uses them."""
import json
import shlex
import struct

FAR_MS = 7258118400000  # the year 2200


def script(text):
    return [shlex.split(line.replace('FAR', str(FAR_MS))) for line in text.strip().splitlines() if line.strip()]


def numbered(prefix, count):
    return [f'{prefix}{i}' for i in range(count)]


def interleave(first, second):
    return [item for pair in zip(first, second) for item in pair]


CREATE_SMALL = script('''
    SET flushed-by-flushall 1
    FLUSHALL
    MSET string:int 12345 string:negative -9223372036854775808 string:short hello string:empty '' '' empty-name
    MSET string:deleted 1 string:renamed moved string:persisted 1 string:float 10.5 string:expired 1
    SET string:ttl value PXAT FAR
    PEXPIREAT string:persisted FAR
    SETBIT bitmap 4000 1
    PFADD hyperloglog:sparse a b c
    GEOADD geo 13.361389 38.115556 Palermo 15.087269 37.502669 Catania
    HSET hash:small a 1 b two c 1.5 gone 1
    HSET hash:field-ttl a 1 b 2 c 3
    HPEXPIREAT hash:field-ttl FAR FIELDS 2 a b
    SADD set:ints 1 -2 70000 5000000000
    SADD set:small a b c
    ZADD zset:small 1 a 2.5 b -inf lowest +inf highest 1e-300 tiny 0 gone
    RPUSH list:small a b c 1 2 3 b
    PEXPIREAT list:small FAR
    XADD stream:small 1-1 a 1
    XADD stream:small 2-1 a 2 b 2
    XADD stream:small 3-1 other 3
    XADD stream:small 4-1 a 4
    XGROUP CREATE stream:small workers 0
    XGROUP CREATE stream:small idle $
    XGROUP CREATE stream:small destroyed 0
    XREADGROUP GROUP workers alice COUNT 2 STREAMS stream:small >
    XREADGROUP GROUP workers bob COUNT 1 STREAMS stream:small >
    XGROUP CREATECONSUMER stream:small workers without-entries
    XGROUP CREATECONSUMER stream:small workers removed
    XGROUP CREATE stream:empty waiting $ MKSTREAM
    SELECT 1
    SET string:short in-database-1
    HSET hash:small other database
    SELECT 2
    SET flushed-by-flushdb 1
    SELECT 15
    SET last-database 15 PXAT FAR
    SELECT 0
''')

CREATE = CREATE_SMALL + [
    ['SET', b'binary:\x00\xff\r\n', bytes(range(256))],
    ['SET', 'long-name:' + 'k' * 300, 'v'],
    ['SET', 'string:medium', 'm' * 500],
    ['SET', 'string:raw', 'r' * 5000],
    ['SET', 'string:large', ' '.join(numbered('w', 500)) * 120],
    ['PFADD', 'hyperloglog:dense', *numbered('v', 4000)],
    ['HSET', 'hash:large', *interleave(numbered('f', 700), numbered('v', 700))],
    ['HSET', 'hash:long-value', 'f', 'h' * 70000],
    ['HPEXPIREAT', 'hash:large', FAR_MS + 1, 'FIELDS', 300, *numbered('f', 300)],
    ['SADD', 'set:large', *numbered('m', 700)],
    ['SADD', 'set:many-ints', *range(0, 3000, 2)],
    ['ZADD', 'zset:large', *interleave([i / 4 for i in range(700)], numbered('m', 700))],
    ['RPUSH', 'list:large', *numbered('element-', 1000), 'l' * 70000],
    *(['XADD', 'stream:large', f'{i}-0', 'field', f'value-{i}'] for i in range(1, 501)),
    ['XGROUP', 'CREATE', 'stream:large', 'workers', 0],
    ['XREADGROUP', 'GROUP', 'workers', 'carol', 'COUNT', 300, 'STREAMS', 'stream:large', '>'],
]

CHANGE = script('''
    DEL string:deleted
    RENAME string:renamed string:new-name
    PERSIST string:persisted
    PEXPIREAT string:expired 1
    PEXPIREAT set:large FAR
    INCRBY string:int 5
    INCRBYFLOAT string:float 0.25
    APPEND string:short ' world'
    SETRANGE string:large 100000 patched
    BITFIELD bitmap SET u8 16 255
    PFADD hyperloglog:sparse d
    PFMERGE hyperloglog:merged hyperloglog:sparse hyperloglog:dense
    HINCRBY hash:small a 41
    HINCRBYFLOAT hash:small c 0.25
    HDEL hash:small gone
    HPERSIST hash:field-ttl FIELDS 1 b
    HSETEX hash:field-ttl PXAT FAR FIELDS 1 d 4
    HDEL hash:large f1 f699
    SMOVE set:small set:moved-to a
    SREM set:ints 1
    SUNIONSTORE set:stored set:small set:ints
    ZINCRBY zset:small 0.5 a
    ZREM zset:small gone
    ZREMRANGEBYRANK zset:large 10 19
    LSET list:small 0 first
    LINSERT list:small BEFORE c inserted
    LREM list:small -1 b
    LPUSH list:small head
    LMOVE list:small list:moved-to RIGHT LEFT
    LTRIM list:large 5 -1
    XACK stream:small workers 1-1
    XCLAIM stream:small workers bob 0 2-1 RETRYCOUNT 7
    XDEL stream:small 3-1
    XGROUP DESTROY stream:small destroyed
    XGROUP DELCONSUMER stream:small workers removed
    XGROUP SETID stream:small idle 2-1 ENTRIESREAD 2
    XTRIM stream:large MAXLEN 480
    COPY hash:large copy:hash DB 1
    COPY hash:long-value copy:long-value
    COPY list:large copy:list
    COPY stream:small copy:stream
    MOVE geo 3
    MULTI
    SET transaction:a 1
    RPUSH transaction:b 1
    EXEC
    EVAL "redis.call('SET', KEYS[1], 1) redis.call('SADD', KEYS[2], 1)" 2 script:a script:b
    SELECT 2
    FLUSHDB
    SET after-flushdb 1
    SELECT 0
''')


def load_library(name, value):
    code = f"#!lua name={name}\nredis.register_function('{name}', function() return {value} end)"
    return ['FUNCTION', 'LOAD', 'REPLACE', code]


# What release 0.1.0 lacks: function libraries, and the state that streams have since Redis 8.6.
CREATE_NEWER = [load_library(name, 1) for name in ('kept', 'replaced', 'deleted_early', 'deleted_late')] + script('''
    FUNCTION DELETE deleted_early
    XADD stream:newer 7258118400000-1 a 1
    XCFGSET stream:newer IDMP-DURATION 86400 IDMP-MAXSIZE 2
    XADD stream:newer IDMP producer first * a 2
    XGROUP CREATE stream:newer workers 0
    XREADGROUP GROUP workers alice STREAMS stream:newer >
    XNACK stream:newer workers FAIL IDS 1 7258118400000-1
''')

CHANGE_NEWER = [load_library('replaced', 2), load_library('added', 3)] + script('''
    FUNCTION DELETE deleted_late
    XADD stream:newer IDMP producer second * a 3
    XADD stream:newer IDMP producer second * a 3
    XADD stream:newer IDMP producer third * a 4
    XNACK stream:newer workers FATAL IDS 1 7258118400000-2
    XDELEX stream:newer DELREF IDS 1 7258118400000-3
''')

# What release 0.3.0 lacks: JSON documents and Bloom filters. Containers of more than 4,096 bytes are split.
LARGE_DOCUMENT = {'rows': [{'id': i, 'name': 'row'} for i in range(250)], 'text': 't' * 5000,
                  'index': dict.fromkeys(numbered('a-member-with-a-long-name-', 150), 1)}
CREATE_MODULES = [
    ['JSON.SET', 'json:small', '$', json.dumps({'n': 1, 'f': 0.5, 's': 'caf\u00e9\n', 'list': [1, None, []], 'on': True,
                                               'gone': 1, 'inner': {'a': 1}, 'cleared': [1]})],
    ['JSON.SET', 'json:large', '$', json.dumps(LARGE_DOCUMENT)],
    ['BF.INSERT', 'bloom:scaled', 'CAPACITY', 4, 'EXPANSION', 3, 'ITEMS', *numbered('item', 10)],
] + script('''
    JSON.MSET json:scalar $ 7 json:deleted $ []
    PEXPIREAT json:scalar FAR
    BF.MADD bloom:small item0 item1
    PEXPIREAT bloom:small FAR
    BF.RESERVE bloom:empty 0.1 10 NONSCALING
    BF.INSERT bloom:large CAPACITY 100000 ITEMS item0 item1
''')

CHANGE_MODULES = [['BF.MADD', 'bloom:scaled', *numbered('item', 30)]] + script('''
    JSON.SET json:small $.added '{"b":[2]}'
    JSON.NUMINCRBY json:small $.n 41
    JSON.NUMMULTBY json:small $.f 3
    JSON.STRAPPEND json:small $.s '"more"'
    JSON.ARRINSERT json:small $.list 1 '"inserted"'
    JSON.ARRPOP json:small $.list 0
    JSON.TOGGLE json:small $.on
    JSON.DEL json:small $.gone
    JSON.CLEAR json:small $.cleared
    JSON.MERGE json:small $.inner '{"a":null,"c":3}'
    JSON.SET json:large $.rows[200].name '"changed"'
    JSON.ARRTRIM json:large $.rows 5 240
    JSON.ARRAPPEND json:large $.rows 1 2
    JSON.DEL json:deleted
    BF.ADD bloom:large item2
    BF.LOADCHUNK bloom:large 101 bits
    COPY json:large {json:large}copy
    COPY bloom:large {bloom:large}copy
''')

MODULES_APART = {node: script(f'''
    JSON.NUMINCRBY json:small $.n {node}00
    JSON.ARRAPPEND json:small $.list {node}
    JSON.SET json:large $.index.from{node} {node}
    BF.ADD bloom:small item1{node}
    BF.ADD bloom:concurrent item{node}
''') for node in (1, 2)}
FILTER_PROBES = numbered('item', 40)

# What release 0.4.0 lacks: writes that create a document or a member, which a cluster marks, and search indexes.
CHANGE_MARKED = script('''
    JSON.SET json:created $ '{"a":{"b":1}}' NX
    JSON.SET json:created $.c [] NX
    JSON.MERGE json:created $.a '{"d":{"e":2}}'
    JSON.SET json:replaced $ [1]
    JSON.SET json:replaced $ [2]
''')

# Concurrent creations, which show as one value.
MARKED_APART = {node: script(f'''
    JSON.SET json:united $ '{{"from{node}":{node}}}' NX
    JSON.SET json:created $.united '{{"from{node}":{node}}}' NX
''') for node in (1, 2)}


def vector(*numbers):
    return struct.pack(f'<{len(numbers)}f', *numbers)


def item(number, name, kind, price, place, *numbers):
    return ['HSET', f'item:{number}', 'name', name, 'kind', kind, 'price', price, 'place', place, 'v', vector(*numbers),
            'stock', 10 - number]


CREATE_SEARCH = [
    item(1, 'Green tea', 'drink;Leaf', 4, '13.4,52.5', 1, 0),
    item(2, 'The tea kettles', 'tool', 30, '2.35,48.86', 10, 1),
    item(3, 'Green cup', 'tool;leaf', 8, '13.5,52.5', 0, 1),
    item(4, 'Green deleted tea', 'drink', 1, '13.4,52.5', 1, 0),
] + script('''
    JSON.SET doc:1 $ '{"title":"Katzen","tags":["a","b"],"rank":2,"v":[1,0]}'
    JSON.SET doc:2 $ '{"title":"Hunde","tags":["b"],"rank":1,"v":[0,1]}'
    FT.CREATE items PREFIX 1 item: STOPWORDS 1 cup SCHEMA name TEXT WEIGHT 2 kind TAG SEPARATOR ; CASESENSITIVE \
        price NUMERIC SORTABLE place GEO v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC COSINE
    FT.CREATE docs ON JSON PREFIX 2 doc: other: LANGUAGE german SCHEMA $.title AS title TEXT $.tags[*] AS tags TAG \
        $.rank AS rank NUMERIC $.v AS v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2
    FT.CREATE dropped-early PREFIX 1 item: SCHEMA price NUMERIC
    FT.CREATE dropped-late PREFIX 1 item: SCHEMA price NUMERIC
    FT.DROPINDEX dropped-early
    FT.ALIASADD kept-alias items
    FT.ALIASADD moved-alias items
    FT.ALIASADD deleted-alias items
    FT.ALIASADD dropped-alias dropped-late
''')

CHANGE_SEARCH = [item(5, 'Black tea', 'drink', 5, '0,51.5', 1, 1)] + script('''
    DEL item:4
    JSON.SET doc:2 $.rank 3
    FT.ALTER items SCHEMA ADD stock NUMERIC
    FT.CREATE added PREFIX 1 item: SCHEMA kind TAG
    FT.DROPINDEX dropped-late
    FT.ALIASUPDATE moved-alias docs
    FT.ALIASDEL deleted-alias
''')

# Each depends on another part of a definition. The *.jsonl files have their replies, so do not change this list.
QUERIES = [['FT.SEARCH', index, query, 'NOCONTENT', 'PARAMS', 2, 'q', vector(1, 0.25), 'DIALECT', 2]
           for index, query in script('''
    items kettle
    items the
    items @kind:{Leaf}
    items '@price:[5 30]'
    items '@place:[13.4 52.5 20 km]'
    items '*=>[KNN 2 @v $q]'
    items '@stock:[5 7]'
    added @kind:{tool}
    docs katze
    docs @tags:{a}
    docs '*=>[KNN 1 @v $q]'
    kept-alias *
    moved-alias *
    deleted-alias *
    dropped-alias *
''')]

# Enough changes in one partition that compaction records a pass.
CHURN = [words for key in numbered('{churn}', 200) for words in (['SET', key, 1], ['DEL', key], ['INCR', '{churn}'])]

# Not available in a cluster.
CHANGE_ALONE = script('''
    SWAPDB 1 4
    XSETID stream:small 9-9 ENTRIESADDED 9
''')

# What each member of a cluster does while it cannot reach the other.
APART = {
    1: script('''
        SET only-on-1 a
        INCRBY string:int 100
        SADD set:small from-1
        HSET hash:small from-1 1
        ZINCRBY zset:small 10 b
        DEL string:medium
    '''),
    2: script('''
        SET only-on-2 b PXAT FAR
        INCRBY string:int 1000
        SADD set:small from-2
        HSET hash:small from-2 2
        RPUSH list:small from-2
        XADD stream:large 600-0 from 2
    '''),
}

# Keys of more than 1,024 elements, which members store in parts since release 0.3.0.
PARTS_SIZE = 1100
CREATE_IN_PARTS = [
    ['HSET', 'parts:hash', *interleave(numbered('f', PARTS_SIZE), numbered('v', PARTS_SIZE))],
    ['HPEXPIREAT', 'parts:hash', FAR_MS, 'FIELDS', 3, *numbered('f', 3)],
    ['SADD', 'parts:set', *numbered('m', PARTS_SIZE)],
    ['RPUSH', 'parts:list', *numbered('e', PARTS_SIZE)],
    ['ZADD', 'parts:board', *interleave(range(PARTS_SIZE), numbered('player', PARTS_SIZE))],
    *(['ZINCRBY', 'parts:board', 1, player] for player in numbered('player', 20)),
    *(['XADD', 'parts:stream', f'{i}-1', 'f', 1] for i in range(PARTS_SIZE)),
]

CHANGE_IN_PARTS = script('''
    HSET parts:hash f7 changed added 1
    HDEL parts:hash f8
    SREM parts:set m7
    LSET parts:list 7 changed
    ZINCRBY parts:board 2 player7
    XDEL parts:stream 7-1
''')

PARTS_APART = {
    1: script('UNLINK parts:board'),
    2: script('''
        ZINCRBY parts:board 5 player7
        SADD parts:set from-2
    '''),
}

# Shared users and settings. Each member's configuration has the user `leaver`, and none of these directives.
SETTINGS_ARGS = ['--cluster-shared-settings', 'yes', '--user', 'leaver', 'on', '>old', '~*', '+@all']
SETTINGS_DIRECTIVES = 'maxmemory', 'notify-keyspace-events', 'slowlog-max-len'
CHANGE_SETTINGS = script('''
    ACL SETUSER app on >first >revoked ~app:* &news +@read '(~other +set)'
    ACL SETUSER paused on >word ~* +@all
    CONFIG SET maxmemory 100mb notify-keyspace-events Ex
''')

SETTINGS_APART = {
    1: script('''
        ACL DELUSER leaver
        ACL SETUSER app <revoked
        CONFIG SET maxmemory 200mb
    '''),
    2: script('''
        ACL SETUSER leaver >edited
        ACL SETUSER app >second
        ACL SETUSER paused off
        CONFIG SET slowlog-max-len 77
    '''),
}

# Both members start with the first file. Member 2 restarts with the second, between the two groups of commands.
UNEDITED_FILE = 'maxmemory 100mb\nslowlog-max-len 10\nuser app on >first >revoked\n'
EDITED_FILE = 'maxmemory 200mb\nslowlog-max-len 20\nuser app on >second >revoked +get\n'
BEFORE_EDIT = script('''
    CONFIG SET maxmemory 150mb slowlog-max-len 15
    ACL SETUSER app +set
''')
AFTER_EDIT = script('''
    CONFIG SET slowlog-max-len 30 notify-keyspace-events Ex
    CONFIG RESET notify-keyspace-events
    ACL SETUSER app <revoked
''')

# Both members start with the first ACL file, and member 2 loads the second.
ACL_FILES = {1: 'user app on >first\nuser leaver on >old\n', 2: 'user app on >second >revoked\n'}

# A cache. Member 1 removes the field `cart` from some sessions, misses one in a write, and evicts them all.
CACHE_ARGS = ['--maxmemory', '100mb', '--maxmemory-policy', 'allkeys-lru']
SESSIONS = numbered('session:', 24)
EVICTED_BEFORE_SAVE, EVICTED_AFTER_SAVE = SESSIONS[:12], SESSIONS[12:]
WITHOUT_CART = EVICTED_BEFORE_SAVE[:4] + EVICTED_AFTER_SAVE[:4]
MISSED = SESSIONS[-1]

SITES = 'eu', 'eu', 'us'
SITES_ARGS = ['--topology', 'partitioned', '--cluster-replication-factor', 1, '--cluster-name', 'shop']

# The first keeps its load records in the home's log, and the second with each member.
LOAD_TOPOLOGIES = 'consistent', 'partitioned'
BEFORE_LOAD = [load_library('unloaded', 1)] + script('''
    SET unloaded 1
    RPUSH list:small unloaded
    FT.CREATE unloaded PREFIX 1 item: SCHEMA price NUMERIC
''')
# The stream of the primary that a load follows.
FOLLOWED = 'INCR copied', 'SELECT 5', 'RPUSH followed a'
