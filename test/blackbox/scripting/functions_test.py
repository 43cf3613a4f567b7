#!/usr/bin/python3
"""Functions and script flags beside real servers: on replicas, with cluster-enabled, and FUNCTION DUMP's payloads.
What one standalone server can show is in test/scripts/function*.script and script_flags.script."""
import hashlib
import os
import re
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import server as servers  # noqa: E402
from harness import Skip, Suite, equal, reference, true, wait_until  # noqa: E402

suite = Suite('functions')

FLAGS = {'writes': [], 'reads': ['no-writes'], 'stale': ['no-writes', 'allow-stale'], 'stale_writes': ['allow-stale'],
         'alone': ['no-cluster'], 'across': ['allow-cross-slot-keys']}
BODY = "for _, line in ipairs(ARGV) do redis.call(unpack(cjson.decode(line))) end return 1"
LIBRARY = '#!lua name=lib\n' + ''.join(
    "redis.register_function{function_name='%s', flags={%s}, callback=function(KEYS, ARGV) %s end}\n"
    % (name, ','.join(map(repr, flags)), BODY) for name, flags in FLAGS.items())
SCRIPTS = [BODY] + ['#!lua flags=%s\n%s' % (','.join(flags), BODY) for flags in FLAGS.values()]


def sha(text):
    return hashlib.sha1(text.encode()).hexdigest()


def callers():
    for suffix in '', '_RO':
        yield from (('FCALL' + suffix, name) for name in FLAGS)
        yield from (('EVAL' + suffix, text) for text in SCRIPTS)
        yield from (('EVALSHA' + suffix, sha(text)) for text in SCRIPTS)


def prepare(c):
    c('FUNCTION', 'LOAD', LIBRARY)
    for text in SCRIPTS:
        c('SCRIPT', 'LOAD', text)


def answer_alike(real, own, commands):
    equal(own.pipeline(commands), real.pipeline(commands), repr(commands))


@suite.test
def flags_on_a_replica(t):
    nobody = servers.free_port()
    with servers.Server(reference().binary) as server, server.conn() as real, t.start().conn() as own:
        for c in real, own:
            prepare(c)
            c('REPLICAOF', '127.0.0.1', nobody)
        for serves_stale in 'yes', 'no':
            answer_alike(real, own, [('CONFIG', 'SET', 'replica-serve-stale-data', serves_stale)])
            for caller in callers():
                for line in '["echo", "x"]', '["get", "k"]', '["set", "k", "v"]':
                    answer_alike(real, own, [(*caller, 0, line)])
                    answer_alike(real, own, [('MULTI',), (*caller, 0, line), ('EXEC',)])
            for text in SCRIPTS:
                new = text + ' -- ' + serves_stale
                answer_alike(real, own, [('MULTI',), ('SCRIPT', 'LOAD', new), ('EVALSHA', sha(new), 0), ('EXEC',)])
            for words in ('LOAD', 'REPLACE', LIBRARY), ('DELETE', 'lib'), ('FLUSH',), ('RESTORE', 'x'), ('STATS',):
                answer_alike(real, own, [('FUNCTION', *words)])


@suite.test
def flags_with_cluster_enabled(t):
    enabled = ['--cluster-enabled', 'yes']
    with servers.Server(reference().binary, args=[*enabled, '--cluster-port', str(servers.free_port())]) as server, \
            server.conn() as real, t.start(enabled).conn() as own:
        real('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
        wait_until(lambda: b'cluster_state:ok' in real('CLUSTER', 'INFO'), 60, 'Redis serves its slots')
        prepare(real)
        prepare(own)
        a, same, b = '["get", "a"]', '["get", "{a}2"]', '["get", "b"]'
        for caller in callers():
            for rest in (0, a, '["time"]', same), (0, a, b), (1, 'a', same), (1, 'a', b):
                answer_alike(real, own, [(*caller, *rest)])
        answer_alike(real, own, [('FCALL', 'writes', 0, '["mget", "a", "b"]')])


def exchange_payloads(t, binary):
    if not binary:
        raise Skip('no such server')
    short = "#!lua name=s\nredis.register_function('s',redis.log)"
    with servers.Server(binary) as server, server.conn() as real, t.start().conn() as own:
        for source, target in (real, own), (own, real):
            source('FUNCTION', 'FLUSH')
            source('FUNCTION', 'LOAD', LIBRARY)
            source('FUNCTION', 'LOAD', short)
            payload = source('FUNCTION', 'DUMP')
            true(len(payload) < len(LIBRARY), 'the long library is compressed')
            target('FUNCTION', 'RESTORE', payload, 'FLUSH')
            equal(sorted(library[-1] for library in target('FUNCTION', 'LIST', 'WITHCODE')),
                  [LIBRARY.encode(), short.encode()])
            equal(target('FCALL_RO', 'reads', 0), 1)


@suite.test
def payloads_of_redis_8_0(t):
    exchange_payloads(t, reference().binary)


@suite.test
def payloads_of_redis_8_8(t):
    exchange_payloads(t, servers.find_peer('redis88'))


@suite.test
def payloads_of_valkey_9(t):
    exchange_payloads(t, servers.find_peer('valkey9'))


@suite.test
def garbage_is_returned_and_local_variables_stay(t):
    def engine_bytes():
        return int(re.search(rb'used_memory_vm_functions:(\d+)', c('INFO', 'memory'))[1])
    with t.start().conn() as c:
        c('FUNCTION', 'LOAD', '''#!lua name=lib
            local calls, kept = 0, nil
            local function build() local t for i = 1, 200000 do t = {t} end return t end
            redis.register_function('waste', function() build() calls = calls + 1 return calls end)
            redis.register_function('keep', function() kept = build() end)
            redis.register_function('drop', function() kept = nil collectgarbage() end)''')
        equal(c('FCALL', 'waste', 0), 1)
        true(engine_bytes() < 1 << 20, 'garbage is returned')
        c('FCALL', 'keep', 0)
        true(engine_bytes() > 10 << 20, 'what a library keeps is counted')
        c('FCALL', 'drop', 0)
        true(engine_bytes() < 1 << 20, 'what a library has dropped is returned')
        equal(c('FCALL', 'waste', 0), 2)


@suite.spread_test
def all_shards_share_local_variables(t):
    clients = [t.server.conn() for _ in range(8)]
    clients[0]('FUNCTION', 'LOAD',
               "#!lua name=count\nlocal n = 0 redis.register_function('count', function() n = n + 1 return n end)")
    for c in clients:
        c.send([('FCALL', 'count', 0), ('MULTI',), ('FCALL', 'count', 0), ('EXEC',)] * 100)
    seen = []
    for c in clients:
        for _ in range(100):
            alone, _, _, queued = (c.read() for _ in range(4))
            seen += [alone[1], queued[1][0][1]]
        c.close()
    equal(sorted(seen), list(range(1, 1601)))


if __name__ == '__main__':
    suite.main()
