#!/usr/bin/python3
"""The bound on memory holds while a large value is loaded, copied, dumped or written whole."""
import os
import random
import select
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster, start_member  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed, wait_home  # noqa: E402
from peaks import check_peak, save, starved  # noqa: E402
from samples import refuses  # noqa: E402

suite = Suite('large-keys')
MB = 1 << 20
NOISE = random.Random(1).randbytes(MB)
SAVES = ('--save-rdb', 'yes')
LIMIT_MB = 80
LIMIT = ('--maxmemory', LIMIT_MB * MB)
EVICTS = ('--maxmemory-policy', 'allkeys-lru')
MEMBER = (*LIMIT, '--cluster-backlog-size', '4mb', '--cluster-start-wait-ms', 500)


def make_filter(c, key, megabytes):
    """It has bits in almost every block."""
    c('BF.RESERVE', key, 0.01, megabytes * MB * 8 // 11)
    for first in range(0, megabytes * 200, 200):
        c('BF.MADD', key, *range(first, first + 200))


def check_filter(c, key):
    equal(list(c('BF.MEXISTS', key, *range(-200, 2000))), [0] * 200 + [1] * 2000)


def make_text(megabytes):
    lines = (b'"%s"' % NOISE[i:i + 125].hex().encode() for i in range(megabytes * 4096))
    return b'{"log":{"lines":[%s]}}' % b','.join(lines)


def fill(c, megabytes, tag=''):
    for first in range(0, megabytes * 256, 256):
        commands = [('SET', tag + str(i), NOISE[:4000]) for i in range(first, first + 256)]
        equal(set(c.pipeline(commands)), {('+', b'OK')})


def check_refused(c, *command):
    kind, text = c.call(*command)
    true(kind == '-' and b'OOM' in text and b'copies of the value' in text, '%s: %.100r' % (command[0], text))


def check_loads(t, source, check, replica_mb):
    imported = t.start([*LIMIT, '--import', save(source)])
    check_peak(imported, 'an import', limit_mb=LIMIT_MB)
    check(imported.conn(timeout=300))
    imported.kill()
    replica = t.start(LIMIT)
    with replica.conn(timeout=300) as c:
        fill(c, replica_mb)  # with data, it validates the snapshot before it loads it
        c('REPLICAOF', '127.0.0.1', source.port)
        wait_until(lambda: replica.info('replication')['master_link_status'] == 'up', 300, 'the full sync has ended')
        check_peak(replica, 'a full sync', limit_mb=LIMIT_MB)
        check(c)


@suite.test
def a_filter_is_loaded(t):
    source = t.start([*SAVES, '--repl-timeout', 600])
    make_filter(source.conn(timeout=300), 'large', 72)
    check_loads(t, source, lambda c: check_filter(c, 'large'), replica_mb=60)


@suite.test
def a_document_is_loaded(t):
    source, text = t.start([*SAVES, '--repl-timeout', 600]), make_text(68)
    source.conn(timeout=300)('JSON.SET', 'large', '$', text)
    check_loads(t, source, lambda c: true(c('JSON.GET', 'large') == text, 'the same text'), replica_mb=0)


@suite.test
def a_compressed_document_is_loaded(t):
    """Redis compresses a module's strings. weft does that only to a plain string, whose bytes are used here."""
    source, text = t.start([]), make_text(68)
    c = source.conn(timeout=300)
    c('SET', 'text', text)
    c('JSON.SET', 'small', '$', '1')
    module_id, string = c('DUMP', 'small')[1:10], c('DUMP', 'text')[1:-10]
    true(len(string) < len(text) / 2, 'it is compressed')
    path = os.path.join(source.dir, 'compressed.rdb')
    with open(path, 'wb') as f:
        f.write(b'REDIS0010\x07\x05large' + module_id + b'\x05' + string + b'\x00\xff' + bytes(8))
    server = t.start([*LIMIT, '--import', path])
    check_peak(server, 'an import', limit_mb=LIMIT_MB)
    true(server.conn(timeout=300)('JSON.GET', 'large') == text, 'the same text')


@suite.test
def a_damaged_compressed_string_is_refused(t):
    def write(stream, length, cut=None):
        string = b'\xc3\x80' + len(stream).to_bytes(4, 'big') + b'\x80' + length.to_bytes(4, 'big') + stream
        with open(path, 'wb') as f:
            f.write((b'REDIS0010\x07\x05large' + module_id + b'\x05' + string + b'\x00\xff' + bytes(8))[:cut])
        return path

    source = t.start([])
    source.conn()('JSON.SET', 'small', '$', '1')
    module_id, path = source.conn()('DUMP', 'small')[1:10], os.path.join(source.dir, 'damaged.rdb')
    match = b'\xe0\xff\x00'  # repeats the last byte 264 times
    good, size = b'\x01"a' + match * 5000 + b'\x00"', 264 * 5000 + 3
    equal(t.start(['--import', write(good, size)]).conn()('JSON.STRLEN', 'large'), size - 2)
    for case in ((good, size - 1), (good, size + 1), (good, 500 * MB), (match + good, size + 264), (good[:-1], size),
                 (good[:-3], size), (good + match, size), (good + match[:1], size), (good + match[:2], size)):
        said = refuses(t, write(*case))
        true('a compressed string is damaged' in said, said)
    for cut in 30, 37, 7000, -11, -10:
        refuses(t, write(good, size, cut))


@suite.test
def a_new_filter_replaces_the_old(t):
    server = t.start(LIMIT)
    c = server.conn(timeout=300)
    c('BF.ADD', 'old', 'item')
    for _ in range(2):
        wait_until(lambda: int(server.info()['used_memory']) < 35 * MB, 60, 'the source is freed')
        make_filter(c, 'new', 27)
        equal(c('RENAME', 'new', 'old'), b'OK')
    check_filter(c, 'old')
    check_peak(server, 'RENAME', limit_mb=LIMIT_MB)


@suite.test
def a_command_that_cannot_fit_changes_nothing(t):
    server = t.start(LIMIT)
    c = server.conn(timeout=300)
    make_filter(c, 'large', 66)
    fill(c, 2)
    for policy in 'noeviction', 'volatile-lru', 'allkeys-lru':
        c('CONFIG', 'SET', 'maxmemory-policy', policy)
        check_refused(c, 'RENAME', 'large', 'other')
        check_refused(c, 'COPY', 'large', 'other')
        check_refused(c, 'DUMP', 'large')
        check_refused(c, 'MIGRATE', '127.0.0.1', server.port, 'large', 1, 1000)
        check_refused(c, 'EVAL', "return redis.call('COPY', KEYS[1], KEYS[2])", 2, 'large', 'other')
        equal((c('DBSIZE'), c('EXISTS', 'other')), (513, 0))
    # These copy nothing.
    equal((c('RENAMENX', 'large', 1), c('COPY', 'large', 1)), (0, 0))
    equal((c('RENAME', 'large', '{large}2'), c('MOVE', '{large}2', 1)), (b'OK', 1))
    c('SELECT', 1)
    check_filter(c, '{large}2')
    check_peak(server, 'refusals', limit_mb=LIMIT_MB)


@suite.test
def a_large_request_that_cannot_fit_is_refused(t):
    server = t.start([*LIMIT, '--appendonly', 'yes'])
    source = t.start([]).conn(timeout=300)
    make_filter(source, 'large', 42)
    for command in ('RESTORE', 'large', 0, source('DUMP', 'large')), ('JSON.SET', 'large', '$', make_text(42)):
        with server.conn(timeout=300) as c:
            check_refused(c, *command)
            equal(c('DBSIZE'), 0)
        wait_until(lambda: int(server.info()['used_memory']) < 10 * MB, 60, 'the request is freed')
    check_peak(server, 'refusals', limit_mb=LIMIT_MB)


@suite.test
def the_core_types_are_refused_too(t):
    c = t.start(['--maxmemory', '24mb']).conn(timeout=300)
    c('RPUSH', 'list', *[NOISE[:MB]] * 23)
    check_refused(c, 'RENAME', 'list', 'other')
    equal(c('RENAME', 'list', '{list}2'), b'OK')


@suite.test
def a_full_cache_evicts_first(t):
    server = t.start([*LIMIT, *EVICTS, '--appendonly', 'yes', '--auto-aof-rewrite-percentage', 0])
    c = server.conn(timeout=300)
    make_filter(c, 'new', 26)  # it is the least recently used key
    fill(c, 46)
    c('WAITAOF', 1, 0, 0)
    equal(server.info()['evicted_keys'], '0')
    equal(c('RENAME', 'new', 'old'), b'OK')
    check_filter(c, 'old')
    true(int(server.info()['evicted_keys']) > 0, 'it has evicted')
    check_peak(server, 'RENAME in a full cache', limit_mb=LIMIT_MB)
    c('FLUSHALL')
    wait_until(lambda: int(server.info()['used_memory']) < 10 * MB, 60, 'the claim is released')


@suite.test
def a_full_cache_evicts_first_for_the_core_types(t):
    for add in ('HSET', 'large'), ('RPUSH', 'large'), ('XADD', 'large', '*'):
        server = t.start([*LIMIT, *EVICTS, '--appendonly', 'yes', '--auto-aof-rewrite-percentage', 0])
        c = server.conn(timeout=300)
        for first in range(0, 22 * 256, 256):
            c.pipeline([(*add, i, NOISE[i:i + 4000]) for i in range(first, first + 256)])
        fill(c, 51)
        c('WAITAOF', 1, 0, 0)
        equal([c('COPY', 'large', 'copy'), c('EXISTS', 'copy')], [1, 1])
        check_peak(server, 'COPY after %s in a full cache' % add[0], limit_mb=LIMIT_MB)
        server.stop()


@suite.test
def a_full_cache_evicts_first_for_any_large_write(t):
    value = NOISE * 18
    for commands in ([('SET', 'large', value)], [('HSET', 'large', *(x for i in range(18) for x in (i, NOISE)))],
                     [('MULTI',), *[('RPUSH', 'large', NOISE[:MB // 4])] * 72, ('EXEC',)],
                     [('BF.INSERT', 'large', 'CAPACITY', 40 * 10 ** 6, 'ITEMS', *range(10000))]):
        server = t.start([*LIMIT, *EVICTS, '--appendonly', 'yes', '--auto-aof-rewrite-percentage', 0])
        c = server.conn(timeout=300)
        fill(c, 78)
        c('WAITAOF', 1, 0, 0)
        true(all(kind != '-' for kind, _ in c.pipeline(commands)), commands[0][0])
        equal(c('EXISTS', 'large'), 1)
        check_peak(server, commands[0][0] + ' in a full cache', limit_mb=LIMIT_MB)
        server.stop()


@suite.test
def a_bulk_write_evicts_first_from_all_partitions(t):
    names, text = ['new:%d' % i for i in range(4500)], b'"%s"' % NOISE[:2000].hex().encode()
    for tag, commands in (('', [('MSET', *(word for name in names for word in (name, text)))]),
                          ('', [('JSON.MSET', *(word for name in names for word in (name, '$', text)))]),
                          ('', [('MULTI',), *(('SET', name, text) for name in names), ('EXEC',)]),
                          ('{t}', [('SET', '{t}', NOISE * 18)])):
        server = t.start([*LIMIT, *EVICTS, '--appendonly', 'yes', '--auto-aof-rewrite-percentage', 0])
        c = server.conn(timeout=300)
        fill(c, 78, tag)
        c('WAITAOF', 1, 0, 0)
        true(all(kind != '-' for kind, _ in c.pipeline(commands)), commands[0][0])
        equal(c('EXISTS', tag, *names), 1 if tag else len(names))
        check_peak(server, commands[0][0] + ' in a full cache', limit_mb=LIMIT_MB)
        c('FLUSHALL')
        wait_until(lambda: int(server.info()['used_memory']) < 10 * MB, 60, 'the claim is released')
        server.stop()


@suite.test
def a_large_write_waits_for_the_pages_that_it_has_freed(t):
    server = t.start([*LIMIT, *EVICTS, '--appendonly', 'yes', '--auto-aof-rewrite-percentage', 0])
    c = server.conn(timeout=300)
    fill(c, 78, '{t}')
    c('WAITAOF', 1, 0, 0)
    with starved(server, 'weft-pages'), starved(server, 'weft-pages'):  # two rivals delay it by seconds
        equal(c('SET', '{t}', NOISE * 18), b'OK')
    check_peak(server, 'SET while pages return slowly', limit_mb=LIMIT_MB)


@suite.test
def keys_that_another_shard_has_locked_count_as_evictable(t):
    def is_dumped():
        """On a busy machine, DUMP can give up before the script is killed."""
        script.send([('PING',), (*locker, 'for ever')])
        script.read()  # PONG is sent when the script pauses, with its lock
        dumper.send([('DUMP', 'large')])
        select.select([dumper.sock], [], [], 0.3)
        wait_until(lambda: c.call('SCRIPT', 'KILL') == ('+', b'OK'), 60, 'the script is killed')
        script.read()
        return dumper.read()[0] == '$'

    server = t.start([*LIMIT, *EVICTS])
    c, script, dumper = (server.conn(timeout=300) for _ in range(3))
    make_filter(c, 'large', 36)
    fill(c, 40, '{t}')
    locker = 'EVAL', "redis.call('EXISTS', KEYS[1]) while ARGV[1] do end", 1, '{t}'
    script.pipeline([locker] * 2)  # its later runs lock only that partition
    wait_until(is_dumped, 10, 'DUMP has evicted')


@suite.test
def a_full_member_evicts_first_for_home_keys_and_when_cut_off(t):
    for key in 'h:large', 'large':
        with homed(t, 3, *LIMIT, *EVICTS) as cluster:
            home = cluster.nodes[wait_home(cluster)]
            c = home.conn(timeout=300)
            if key == 'large':
                cluster.network.isolate(wait_home(cluster))     # so its backlog fills up
            fill(c, 78)
            equal([c('SET', key, NOISE * 16), c('STRLEN', key)], [b'OK', 16 * MB])
            check_peak(home, 'SET %s on a full member' % key, LIMIT_MB // 4, LIMIT_MB)


def check_bulk_write(c, server, what, backlog_mb):
    names = ['new:%d' % i for i in range(3000)]
    equal(c('MSET', *(word for name in names for word in (name, NOISE[:4000]))), b'OK')
    equal(c('EXISTS', *names), len(names))
    check_peak(server, what, backlog_mb, LIMIT_MB)


@suite.test
def the_home_evicts_first_for_a_bulk_write_that_is_forwarded(t):
    with homed(t, 2, *LIMIT, *EVICTS, keys='*') as cluster:
        home = wait_home(cluster)
        fill(cluster.nodes[home].conn(timeout=300), 78)
        check_bulk_write(cluster.nodes[3 - home].conn(timeout=300), cluster.nodes[home], 'a full home', LIMIT_MB // 4)


@suite.test
def a_member_evicts_first_for_a_bulk_write_while_it_catches_up(t):
    with Cluster(t, 2, [*LIMIT, *EVICTS, '--appendonly', 'yes'],
                 each=lambda node: ('--cluster-backlog-size', '1mb') if node == 1 else ()) as cluster:
        cluster.network.isolate(2)
        cluster.network.close_cut_links()
        fill(cluster.nodes[1].conn(timeout=300), 8, 'missed:')
        c, repairs = cluster.nodes[2].conn(timeout=300), cluster.repairs(2)
        fill(c, 68)
        cluster.network.rates = {(1, 2): 2e4, (2, 1): 2e4}
        cluster.heal(settles=False)
        wait_until(lambda: cluster.peer(2, 1)['link'] == 'up', 60, 'they are linked')
        check_bulk_write(c, cluster.nodes[2], 'a full member during a repair', LIMIT_MB // 4)
        equal(cluster.repairs(2), repairs, 'the repair has not ended')


@suite.test
def a_write_that_will_not_run_evicts_nothing_for_copies(t):
    server, value = t.start([*LIMIT, *EVICTS, '--appendonly', 'yes']), NOISE * 14
    c = server.conn(timeout=300)
    for commands, kind in (([('SET', 'absent', value, 'XX')], '$'), ([('RPUSH', 'text', value)], '-'),
                           ([('MULTI',), ('SET', 'absent', value), ('EXEC',)], '*')):
        fill(c, 80)
        before = c('DBSIZE')
        c('WATCH', 'text')
        server.conn()('SET', 'text', 1)
        equal((c.pipeline(commands)[-1][0], c('EXISTS', 'absent')), (kind, 0))
        true(c('DBSIZE') > before * 0.6, '%s has left %d of %d keys' % (commands[0][0], c('DBSIZE'), before))


@suite.test
def a_cache_takes_a_large_document_as_it_takes_a_string(t):
    server = t.start([*LIMIT, *EVICTS, '--appendonly', 'yes'])
    c, text = server.conn(timeout=300), make_text(14)
    fill(c, 80)
    before = c('DBSIZE')
    equal(c('JSON.SET', 'catalog', '$', text, 'XX'), None)
    true(c('DBSIZE') > before * 0.7, 'a failed condition has left %d of %d keys' % (c('DBSIZE'), before))
    fill(c, 80)
    equal([c('MULTI'), c('JSON.SET', 'catalog', '$', text), list(c('EXEC'))], [b'OK', b'QUEUED', [b'OK']])


@suite.test
def a_renamed_home_key_is_held_once(t):
    with homed(t, 3, *LIMIT, keys='{h}*') as cluster:
        c = cluster.nodes[wait_home(cluster)].conn(timeout=300)
        for first in range(0, 64000, 1000):
            c('HSET', '{h}:new', *(word for i in range(first, first + 1000) for word in (i, NOISE[i:i + 460])))
        equal(c('WAIT', 2, 0), 2)
        equal([c('RENAME', '{h}:new', '{h}'), c('WAIT', 2, 0)], [b'OK', 2])
        equal(c('HLEN', '{h}'), 64000)
        cluster.settle()
        for server in cluster.nodes.values():
            check_peak(server, 'RENAME of a home key', LIMIT_MB // 4, LIMIT_MB)


@suite.test
def dump_and_migrate_evict_first(t):
    for command in 'DUMP', 'MIGRATE':
        server, target = t.start([*LIMIT, *EVICTS]), t.start([])
        c = server.conn(timeout=300)
        make_filter(c, 'large', 36)
        fill(c, 37)
        if command == 'DUMP':
            target.conn(timeout=300)('RESTORE', 'large', 0, c('DUMP', 'large'))
        else:
            equal(c('MIGRATE', '127.0.0.1', target.port, 'large', 0, 300000), b'OK')
        check_filter(target.conn(), 'large')
        check_peak(server, command + ' in a full cache', limit_mb=LIMIT_MB)


@suite.test
def a_client_that_leaves_releases_its_claim(t):
    def is_claiming():
        return int(server.info('memory')['used_memory']) > LIMIT_MB * MB

    def leaves_while_it_waits(is_killed):
        with server.conn(timeout=300) as waiter:
            client_id = waiter('CLIENT', 'ID')
            waiter.sock.sendall(b'DUMP large\r\n')
            while not is_claiming():
                if select.select([waiter.sock], [], [], 0.01)[0]:
                    return False  # it has given up already
            if is_killed:
                equal(c('CLIENT', 'KILL', 'ID', client_id), 1)
        return True

    server = t.start([*LIMIT, *EVICTS])
    c = server.conn(timeout=300)
    make_filter(c, 'large', 37)
    fill(c, 37)
    c('CLIENT', 'PAUSE', 3600000, 'WRITE')  # stops eviction
    for is_killed in True, False:
        wait_until(lambda: leaves_while_it_waits(is_killed), 120, 'a client has left while it waited')
        wait_until(lambda: not is_claiming(), 60, 'the claim is released')
        check_filter(c, 'large')
    equal(c('DBSIZE'), 37 * 256 + 1)


@suite.test
def members_count_the_copies_for_their_peers(t):
    for prefix in '', 'h:':
        with homed(t, 2, *LIMIT, '--cluster-backlog-size', '4mb') as cluster:
            home = wait_home(cluster)
            c, peer = (cluster.nodes[node].conn(timeout=300) for node in (3 - home, home))
            make_filter(c, prefix + 'large', 34)
            check_refused(c, 'RENAME', prefix + 'large', prefix + 'other')
            check_refused(c, 'COPY', prefix + 'large', prefix + 'other')
            make_filter(c, prefix + 'new', 12)
            equal(c('RENAME', prefix + 'new', prefix + 'old'), b'OK')
            wait_until(lambda: peer('EXISTS', prefix + 'old') and all(peer('BF.MEXISTS', prefix + 'old', *range(2000))),
                       300, 'the peer has the filter')
            for server in cluster.nodes.values():
                check_peak(server, 'RENAME on a member', 4, LIMIT_MB)


def check_member_imports(t, source, check):
    def check_member(server, what):
        with server.conn(timeout=300) as c:
            wait_until(lambda: c.call('DBSIZE')[1] == keys and server.info('keyspace').get('db0', '').startswith(
                'keys=%d,' % keys), 300, 'it has all keys')
            check_peak(server, what, 4, LIMIT_MB)
            check(c)
            equal((c('PEXPIRETIME', 'large'), c('GET', '{large}small')), (1 << 42, b'value'))

    c = source.conn(timeout=300)
    c('PEXPIREAT', 'large', 1 << 42)
    c('SET', '{large}small', 'value')
    fill(c, 8)
    keys = c('DBSIZE')
    first = start_member(t, 1, *MEMBER, '--appendonly', 'yes', '--import', save(source))
    check_member(first, 'an import into a member')
    check_member(start_member(t, 2, *MEMBER, seeds=[first.cluster_port]), 'its peer')


@suite.test
def a_member_imports_filters(t):
    source, sizes = t.start(SAVES), {'large': 56, '{large}2': 10}
    for key, megabytes in sizes.items():
        make_filter(source.conn(timeout=300), key, megabytes)
    check_member_imports(t, source, lambda c: [check_filter(c, key) for key in sizes])


@suite.test
def a_member_imports_a_document(t):
    source, text = t.start(SAVES), make_text(40)
    source.conn(timeout=300)('JSON.SET', 'large', '$', text)
    check_member_imports(t, source, lambda c: true(c('JSON.GET', 'large') == text, 'the same text'))


@suite.test
def a_full_peer_evicts_before_a_large_value_arrives(t):
    args = [*LIMIT, *EVICTS, '--cluster-backlog-size', '12mb']
    with Cluster(t, 2, args, each=lambda node: ('--maxmemory', 0) if node == 1 else ()) as cluster:
        c, peer = cluster.nodes[1].conn(timeout=300), cluster.nodes[2]
        source = t.start([]).conn(timeout=300)
        make_filter(source, 'large', 30)
        with peer.conn(timeout=300) as writer:
            fill(writer, 74)
            equal(writer('WAIT', 1, 0), 1)
        c('RESTORE', 'large', 0, source('DUMP', 'large'))
        equal(c('WAIT', 1, 0), 1)
        check_peak(peer, 'a peer with a full cache', 12, LIMIT_MB)
        check_filter(peer.conn(timeout=300), 'large')
        c('FLUSHALL')
        wait_until(lambda: int(peer.info()['used_memory']) < 20 * MB, 60, 'the claim is released')


if __name__ == '__main__':
    suite.main()
