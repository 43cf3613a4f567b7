#!/usr/bin/python3
"""Commands of the JSON and Bloom modules keep the meaning that they had on their source, in a replication stream and
in an append-only file. What weft sends to replicas works on the modules.

No server with these modules is packaged, so a stand-in sends the commands. The expected documents are those of
RedisJSON 8.8, and of valkey-json on Valkey 9.1."""
import os
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import masters  # noqa: E402
import resp  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from loads import rests_in  # noqa: E402
from queries import wait_info  # noqa: E402

suite = Suite('streams of modules')
FAR_MS = 4102444800000
REDIS = masters.snapshot({}, b'\xfa\x09redis-ver\x058.8.0')
VALKEY = masters.snapshot({}, b'\xfa\x0avalkey-ver\x059.1.0')

# A document, commands in which K is its key, and the document afterwards.
OF_REDIS = [
    ('{"a":1}', ['JSON.DEL K $.a'], None),
    ('{"a":1,"b":2}', ['JSON.DEL K $.a $.b'], '{"b":2}'),
    ('{"s":"x"}', ['JSON.STRAPPEND K $.s "y" "z"'], '{"s":"xy"}'),
    ('[1,2,3]', ['JSON.ARRPOP K $ first'], '[1,2]'),
    ('[1,2,3]', ['JSON.ARRPOP K FORMAT EXPAND $ 0'], '[2,3]'),
    ('{"s":"x","b":true,"n":1.5}', ['JSON.CLEAR K $.*'], '{"s":"x","b":true,"n":0}'),
    ('[{"id":1},{"s":"open"}]', ['JSON.DEL K $[?(@.s!="open")]'], '[{"s":"open"}]'),
    ('[{"s":0,"by":0}]', ['JSON.MSET K $[?(@.s==0)].s 1 K $[?(@.s==0)].by 7'], '[{"s":1,"by":7}]'),
    ('{"a":{"a":1},"b":{"a":2}}', ['JSON.SET K $..a 0'], '{"a":0,"b":{"a":0}}'),
    ('[[[]]]', ['JSON.ARRAPPEND K $..* 1'], '[[[1],1]]'),
    ('{"a":{"b":1}}', ['JSON.MSET K $.a {"b":2,"c":3} K $.a.b 4'], '{"a":{"b":4,"c":3}}'),
]
OF_VALKEY = [
    ('{"a":1}', ['JSON.DEL K $.a'], '{}'),
    ('{"a":1}', ['JSON.DEL K $.a', 'JSON.SET K $.b 1'], '{"b":1}'),
    ('[{"id":1}]', ['JSON.SET K $[?(@.id==2)].q 2'], '[{"id":1}]'),
    ('[{"id":1}]', ['JSON.SET K $[?(@.id==1)].q 2'], '[{"id":1,"q":2}]'),
    ('[{"id":1},{"s":"open"},{"s":"done"}]', ['JSON.DEL K $[?(@.s!="open")]'], '[{"id":1},{"s":"open"}]'),
    ('{"a":{"id":1,"n":1}}', ['JSON.NUMINCRBY K $.a[?(@.id==1)].n 2'], '{"a":{"id":1,"n":3}}'),
    ('{"s":"x","b":true,"n":1.5}', ['JSON.CLEAR K $.*'], '{"s":"","b":false,"n":0.0}'),
    ('[1.5]', ['JSON.NUMMULTBY K $[0] 2'], '[3]'),
    ('[1,2]', ['JSON.NUMINCRBY K $[-3] 5'], '[1,2]'),
    ('[1,2,3]', ['JSON.ARRTRIM K $ -1 1'], '[1,2]'),
    ('[1,2,3]', ['JSON.ARRTRIM K $ 0 -1'], '[]'),
    ('[]', ['JSON.ARRINSERT K $ -1 7'], '[7]'),
    ('{}', ['PEXPIREAT K %d' % FAR_MS, 'JSON.SET K $ [1]'], '[1]'),
    ('{}', ['PEXPIREAT K %d' % FAR_MS, 'JSON.MSET K $ [1]'], '[1]'),
]


def encode(*lines):
    return b''.join(resp.encode(line.encode().split()) for line in lines)


def encode_cases(cases):
    return encode(*(line.replace(' K ', ' k%d ' % i) for i, (document, commands, _) in enumerate(cases)
                    for line in ('JSON.SET K $ ' + document, *commands)))


def check_cases(c, cases):
    for i, (document, commands, wanted) in enumerate(cases):
        equal((document, commands, c('JSON.GET', 'k%d' % i)), (document, commands, wanted and wanted.encode()))
        true(c('TTL', 'k%d' % i) < 0, '%s leave no TTL' % commands)


def start_replica(t, snapshot, commands):
    primary = masters.Puppet()
    replica = t.start(['--replicaof', '127.0.0.1', primary.port])
    primary.offer(snapshot)
    primary.send(commands)
    return replica, primary


def start_importer(t, files):
    folder = tempfile.mkdtemp(dir=t.server.dir)
    for name, data in files.items():
        with open(os.path.join(folder, name), 'wb') as f:
            f.write(data)
    return t.start(['--import', os.path.join(folder, *files) if len(files) == 1 else folder])


def replay(t, snapshot, commands):
    """Connections to a replica that has got the commands, and to importers of an AOF in one file and in parts."""
    replica, _ = start_replica(t, snapshot, commands)
    wait_info(replica, slave_repl_offset=1000 + len(commands))
    parts = {'a.1.base.rdb': snapshot, 'a.1.incr.aof': commands,
             'a.manifest': b'file a.1.base.rdb seq 1 type b\nfile a.1.incr.aof seq 1 type i\n'}
    return replica.conn(), *(start_importer(t, files).conn() for files in ({'a.aof': snapshot + commands}, parts))


@suite.test
def commands_of_redis_keep_their_meaning(t):
    for c in replay(t, REDIS, encode_cases(OF_REDIS)):
        check_cases(c, OF_REDIS)


@suite.test
def commands_of_valkey_keep_their_meaning(t):
    for c in replay(t, VALKEY, encode_cases(OF_VALKEY)):
        check_cases(c, OF_VALKEY)
        c('REPLICAOF', 'NO', 'ONE')
        c('JSON.SET', 'own', '$', '{"a":1}')
        equal((c('JSON.DEL', 'own', '$.a'), c('EXISTS', 'own')), (1, 0))


@suite.test
def a_load_that_follows_valkey_keeps_the_meaning_after_a_restart(t):
    primary = masters.Puppet()
    server = t.start(['--appendonly', 'yes', '--appendfsync', 'always'])
    c = server.conn()
    c('LOAD', 'STAGE', 'PRIMARY', '127.0.0.1', primary.port, 'FOLLOW')
    primary.offer(VALKEY)
    c('LOAD', 'START', rests_in(c, 'staged')['id'])
    rests_in(c, 'following')
    primary.send(encode('JSON.SET k $ {"a":1}', 'JSON.DEL k $.a', 'JSON.SET k $.b 2'))
    wait_until(lambda: c('JSON.GET', 'k') == b'{"b":2}', 20, 'the first commands')
    server.restart()
    primary.accept()
    primary.send(b'+CONTINUE\r\n' + encode('JSON.DEL k $.b', 'SET end 1'))
    wait_until(lambda: server.conn()('GET', 'end') == b'1', 20, 'the later commands')
    equal(server.conn()('JSON.GET', 'k'), b'{}')


@suite.test
def a_replica_halts_where_it_cannot_tell(t):
    document = '{"a":[{"b":{"c":1}},{"b":2}]}'
    for snapshot, command in ((VALKEY, 'JSON.DEL k $.a[?(@.b.c==1)]'), (VALKEY, 'JSON.SET k $..* {"b":0}'),
                              (VALKEY, 'JSON.DEL k $.a[5,1].b'), (REDIS, 'JSON.MSET k $.a[*] {} k $..c 2'),
                              (REDIS, 'JSON.NUMINCRBY k $.a[1,1].b 1'), (REDIS, 'JSON.DEL k $.a[0,0]'),
                              (REDIS, 'JSON.MERGE k $..* {"b":{}}'), (REDIS, 'JSON.ARRPOP k $..* 0')):
        replica, _ = start_replica(t, snapshot, encode('JSON.SET k $ ' + document, command, 'SET later 1'))
        wait_info(replica, master_link_halted=1)
        true('cannot tell' in replica.info()['master_link_error'], replica.info()['master_link_error'])
        equal((replica.conn()('JSON.GET', 'k'), replica.conn()('EXISTS', 'later')), (document.encode(), 0))


@suite.test
def adds_that_a_full_filter_has_refused_change_nothing(t):
    commands = encode('BF.RESERVE f 0.0001 2 NONSCALING', 'BF.MADD f 1 2', 'BF.ADD f 3', 'BF.MADD f 2 4')
    for c in replay(t, REDIS, commands):
        equal((c('BF.MEXISTS', 'f', 1, 2, 3, 4), c('BF.CARD', 'f')), ([1, 1, 0, 0], 2))


def start_follower(t, server):
    replica = t.start(['--replicaof', '127.0.0.1', server.port])
    wait_info(replica, master_link_status='up')
    return replica


@suite.test
def a_copied_filter_is_not_sent_as_copy(t):
    """RedisBloom refuses COPY, and a Redis replica skips a command that fails."""
    replica, c = start_follower(t, t.server), t.server.conn()
    c('BF.MADD', 'today', *range(5000))
    c('COPY', 'today', 'yesterday')
    equal(c('WAIT', 1, 20000), 1)
    equal(replica.conn()('DUMP', 'yesterday'), c('DUMP', 'today'))
    true('cmdstat_copy' not in replica.info('commandstats'), 'the replica has run no COPY')


if __name__ == '__main__':
    suite.main()
