#!/usr/bin/python3
"""JSON documents move in and out, and they and Bloom filters survive restarts and moves within a cluster.

No server with RedisJSON is packaged, so its formats are built here from their description."""
import json
import os
import random
import struct
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import masters  # noqa: E402
import resp  # noqa: E402
from archives import Bucket, digest, shipped  # noqa: E402
from cluster import Cluster, restart_all  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import ALWAYS, change, homed, insist, others  # noqa: E402
from placement import placed, set_factor  # noqa: E402
from queries import scan, wait_info  # noqa: E402
from samples import payload, refuses  # noqa: E402

suite = Suite('JSON exchange')
FAR_MS = 4102444800000
TEXT = b'{"z":[-1,1.5,true,null],"a":"\\n"}'


def compact(value):
    return json.dumps(value, separators=(',', ':')).encode()


def unsigned(number):
    return b'\2\x81' + struct.pack('>Q', number % 2 ** 64)


def string(data):
    return b'\5\x80' + struct.pack('>I', len(data)) + data


def module(version, fields, name='ReJSON-RL'):
    letters = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_'
    number = sum(letters.index(letter) << 58 - 6 * i for i, letter in enumerate(name)) | version
    return b'\x81' + struct.pack('>Q', number) + fields + b'\0'


def cbor(text):
    return module(4, string(bytes.fromhex(text)))


def typed(tag, form, *numbers):
    data = struct.pack('<%d%s' % (len(numbers), form), *numbers)
    return cbor('d8%02x58%02x' % (tag, len(data)) + data.hex()), compact(numbers)


NODES = b''.join([*map(unsigned, (32, 2, 128)), string(b'z'), *map(unsigned, (64, 4, 8, -1, 4)),
                  struct.pack('<Bd', 4, 1.5), unsigned(16), string(b'1'), unsigned(1),
                  unsigned(128), string(b'a'), unsigned(2), string(b'\n')])
FORMS = [
    (module(0, NODES), TEXT),
    (module(2, string(TEXT) + unsigned(0)), TEXT),
    (module(2, string(TEXT) + unsigned(1) + string(b'key') + string(b'index')), TEXT),
    (module(3, string(TEXT.replace(b',', b' , '))), TEXT),
    (module(3, b'\5\xc0\7'), b'7'),
    (cbor('a2 617a 84 20 f93e00 f5 f6 6161 610a'), TEXT),
    (cbor('84 1bffffffffffffffff 3b7fffffffffffffff fb3ff199999999999a fa47c35000'),
     compact([2 ** 64 - 1, -2 ** 63, 1.1, 100000.0])),
    (cbor('83 f98000 f90001 fb0000000000000001'), b'[-0.0,5.960464477539063e-8,5e-324]'),
    (cbor('81' * 128 + 'f4'), b'[' * 128 + b'false' + b']' * 128),
    (cbor('da00010000 44 c03f 00c0'), b'[1.5,-2.0]'),
    typed(64, 'B', 0, 255), typed(69, 'H', 1, 65535), typed(70, 'I', 2 ** 32 - 1), typed(71, 'Q', 2 ** 64 - 1),
    typed(72, 'b', -128, 127), typed(77, 'h', -2, 300), typed(78, 'i', -2 ** 31), typed(79, 'q', -2 ** 63, 1),
    typed(84, 'e', 0.25, -65504.0), typed(85, 'f', 1.5, 3.0), typed(86, 'd', 0.1), typed(86, 'd')]


def rdb(values, before=b''):
    keys = b''.join(b'\7\3k%02d' % i + value for i, value in enumerate(values))
    return b'REDIS0012' + before + b'\xfe\0' + keys + b'\xff' + bytes(8)


def write(t, data):
    path = os.path.join(t.server.dir, 'imported')
    with open(path, 'wb') as f:
        f.write(data)
    return path


# ---------------------------------------------------------------- other servers' formats

@suite.test
def all_versions_are_restored(t):
    c = t.server.conn()
    for value, text in FORMS:
        equal((c('RESTORE', 'k', 0, payload(b'\7' + value), 'REPLACE'), c('JSON.GET', 'k')), (b'OK', text))
    c('JSON.SET', 'k', '$', '[1]')
    c('JSON.ARRAPPEND', 'k', '$', 2)
    equal(c('DUMP', 'k'), payload(bytes.fromhex('07 81 45e25238df912c03') + b'\5\5[1,2]\0', 8))


@suite.test
def a_bad_value_changes_nothing(t):
    c = t.server.conn()
    c('JSON.SET', 'k', '$', TEXT)
    bad = [*map(cbor, ('', '8201', '0101', '4100', '61ff', '6500', 'a10101', 'f7', 'f97c00', 'f97e00', '9fff', 'c101',
                       '3b8000000000000000', '9b' + 'ff' * 8, 'd84543000000', 'd841420000', 'd85740', 'd84001',
                       '81' * 128 + '80', '81' * 20000)),
           module(3, string(b'{')), module(3, string(b'')), module(3, unsigned(1)), module(3, string(b'1') * 2),
           module(2, string(b'1')), module(0, unsigned(3)), module(0, unsigned(16) + string(b'')),
           module(0, (unsigned(64) + unsigned(1)) * 200), module(0, unsigned(32) + unsigned(1) * 2),
           *(module(0, NODES)[:n] for n in range(len(module(0, NODES))))]
    for value in bad:
        equal(c.call('RESTORE', 'k', 0, payload(b'\7' + value), 'REPLACE'), ('-', b'ERR Bad data format'), value[:40])
    equal(c('JSON.GET', 'k'), TEXT)


@suite.test
def a_missing_type_is_named_with_its_key(t):
    for value, what in ((module(8, b'', 'TSDB-TYPE'), "'TSDB-TYPE'"), (module(5, b''), "'ReJSON-RL' in version 5")):
        line = refuses(t, write(t, rdb([FORMS[0][0], value])))
        true("the key 'k01' has a value of the module type %s," % what in line, line)
        kind, text = t.server.conn().call('RESTORE', 'k', 0, payload(b'\7' + value))
        true(kind == '-' and text.endswith(what.encode()), text)


@suite.test
def files_and_a_primary_bring_documents_and_commands(t):
    long = compact(['x' * 1000] * 3000)     # it comes in several pieces
    forms = [*FORMS, (module(3, string(long)), long)]
    data = rdb([value for value, _ in forms], b'\xf7' + module(2, unsigned(2) + string(b'index'), 'ft_index0'))
    commands = b''.join(resp.encode(line.encode().split()) for line in (
        'JSON.SET d $ {"a":[1],"n":1,"s":"x","t":true}', 'MULTI', 'JSON.ARRAPPEND d .a 2 3', 'JSON.NUMINCRBY d $..n 2',
        'EXEC', 'JSON.ARRPOP d $.a 0', 'JSON.STRAPPEND d s "y"', 'JSON.MERGE d $ {"t":null}', 'JSON.MSET d $.m 1 e $ 2',
        'BF.ADD f item'))
    puppet = masters.Puppet()
    replica = t.start(['--replicaof', '127.0.0.1', puppet.port])
    puppet.offer(data)
    puppet.send(commands)
    wait_info(replica, slave_repl_offset=1000 + len(commands))
    for c in replica.conn(), t.start(['--import', write(t, data + commands)]).conn():
        for i, (_, text) in enumerate(forms):
            true(c('JSON.GET', 'k%02d' % i) == text, 'form %d' % i)
        equal(c('JSON.MGET', 'd', 'e', '.'), [b'{"a":[2,3],"n":3,"s":"xy","m":1}', b'2'])
        equal(c('BF.EXISTS', 'f', 'item'), 1)


@suite.test
def clients_find_the_types(t):
    c = t.server.conn()
    equal([row[1] for row in c('MODULE', 'LIST')], [b'ReJSON', b'bf', b'search'])
    equal([line.split(b',')[0] for line in c('INFO', 'modules').split()[2:5]],
          [b'module:name=ReJSON', b'module:name=bf', b'module:name=search'])
    for name, category, command in ('ReJSON', 'json', b'json.set'), ('bf', 'bloom', b'bf.add'):
        true(command in set(c('COMMAND', 'LIST', 'FILTERBY', 'MODULE', name)) == set(c('ACL', 'CAT', category)), name)
    Data(c)
    true('cmdstat_json.set' in t.server.info('commandstats'), 'the command is counted')
    for kind, keys in ('ReJSON-RL', [b'large', b'small']), ('MBbloom--', [b'filter']):
        equal(sorted(scan(c, 'TYPE', kind)), keys)

    def biggest():
        rows = [dict(zip(row[::2], row[1::2])) for row in c('TOP', 'BIGKEYS', 'COUNT', 2)[-1]]
        return {row[b'type']: row[b'elements'] for row in rows}
    wait_until(lambda: biggest() == {b'ReJSON-RL': 4, b'MBbloom--': 1}, 20, 'TOP counts members and items')


# ---------------------------------------------------------------- weft's own ways

class Data:
    """Two documents and a filter, with what they should hold."""

    def __init__(self, c, prefix='', size=3000):
        self.large, self.small, self.filter = (prefix + name for name in ('large', 'small', 'filter'))
        self.value = {'rows': [{'n': i, 's': 'text ' * 5} for i in range(size)], 'names': {}, 'max': 2 ** 64 - 1,
                      'log': ''}
        self.items = ['first']
        c('JSON.SET', self.large, '$', compact(self.value))
        c('PEXPIREAT', self.large, FAR_MS)
        c('JSON.SET', self.small, '$', TEXT)
        c('BF.INSERT', self.filter, 'CAPACITY', 100000, 'ITEMS', *self.items)

    def edit(self, c):
        lines = 'a "line"\n' * 250      # two of them fill a row
        rows, commands = self.value['rows'], [('JSON.STRAPPEND', self.large, '$.log', compact(lines))]
        self.value['log'] += lines
        for _ in range(10):
            a, b, d = (random.randrange(len(rows)) for _ in range(3))
            name = 'item%d' % len(self.items)
            rows.insert(a, {'n': 0, 's': ''})
            del rows[b]
            rows[d].update(n=rows[d]['n'] + 5, s=rows[d]['s'] + 'x')
            self.value['names'][name] = a
            self.items.append(name)
            commands += [('JSON.ARRINSERT', self.large, '$.rows', a, '{"n":0,"s":""}'),
                         ('JSON.DEL', self.large, '$.rows[%d]' % b),
                         ('JSON.NUMINCRBY', self.large, '$.rows[%d].n' % d, 5),
                         ('JSON.STRAPPEND', self.large, '$.rows[%d].s' % d, '"x"'),
                         ('JSON.SET', self.large, '$.names.' + name, a), ('BF.ADD', self.filter, name)]
        equal([reply for reply in c.pipeline(commands) if reply[0] == '-'], [])

    def is_in(self, server):
        with server.conn() as c:
            replies = c.pipeline([('JSON.GET', self.large), ('PEXPIRETIME', self.large), ('JSON.GET', self.small),
                                  ('BF.MEXISTS', self.filter, 'absent', *self.items)])
        return [value for _, value in replies] == [compact(self.value), FAR_MS, TEXT,
                                                   ((':', 0),) + ((':', 1),) * len(self.items)]

    def wait_in(self, *servers):
        for server in servers:
            wait_until(lambda server=server: self.is_in(server), 20, 'the data has arrived', 0.1)


@suite.test
def a_snapshot_under_writes_and_the_wal_restore_them(t):
    s = t.start(ALWAYS)
    c = s.conn()
    data = Data(c, size=50000)
    wait_until(lambda: c.call('BGSAVE')[0] == '+', 20, 'a snapshot begins')
    wait_until(lambda: data.edit(c) or s.info('persistence')['rdb_bgsave_in_progress'] == '0', 30, 'it ends', 0)
    data.edit(c)
    c('COPY', 'large', 'copy')
    before = digest(s)
    s.kill()
    s.start()
    equal((data.is_in(s), digest(s)), (True, before))
    c = s.conn()
    c('DEBUG', 'RELOAD')
    equal(digest(s), before)
    c('JSON.SET', 'copy', '$.rows[7].n', -1)
    true(digest(s) != before, 'the digest covers the values')


@suite.test
def the_archive_restores_them(t):
    bucket = Bucket(t)
    s = bucket.node()
    data = Data(s.conn())
    data.edit(s.conn())
    shipped(s)
    s.kill()
    true(data.is_in(bucket.node()), 'restored')


@suite.test
def replicas_rdb_files_and_migrate_take_them_out(t):
    s = t.start(['--save-rdb', 'yes', '--maxmemory', '32mb'])       # so that the document is sliced
    c = s.conn()
    data = Data(c, size=50000)
    replica, target = t.start(['--replicaof', '127.0.0.1', s.port]), t.start()
    wait_until(lambda: data.edit(c) or replica.info('replication')['master_link_status'] == 'up', 30, 'a full sync')
    data.edit(c)
    data.wait_in(replica)
    true('cmdstat_json.arrinsert' in replica.info('commandstats'), 'edits arrive as edits')
    wait_until(lambda: c.call('SAVE')[0] == '+', 30, 'it saves')
    path = os.path.join(s.dir, 'weft-data', 'weft.rdb')
    said = subprocess.run(['redis-check-rdb', path], check=True, capture_output=True, text=True).stdout
    true('] 3 keys read' in said, said)
    true(data.is_in(t.start(['--import', path])), 'imported')
    equal(c('MIGRATE', '127.0.0.1', target.port, '', 0, 600000, 'KEYS', 'large', 'small', 'filter'), b'OK')
    target.conn()('PEXPIREAT', 'large', FAR_MS)     # MIGRATE sends the time that is left
    true(data.is_in(target), 'migrated')


@suite.test
def members_pass_them_to_replicas_and_keep_them(t):
    with Cluster(t, 2, ALWAYS) as cluster:
        first, second = cluster.nodes.values()
        data = Data(first.conn())
        replica = t.start(['--replicaof', '127.0.0.1', second.port])
        for writer in first, second, first:
            data.wait_in(first, second, replica)
            data.edit(writer.conn())
        data.wait_in(second, replica)
        wait_until(lambda: first.conn().call('SAVE')[0] == '+', 30, 'it saves')
        restart_all(cluster)
        data.wait_in(first, second)


@suite.test
def merged_members_cost_a_replica_their_size(t):
    with Cluster(t, 2) as cluster:
        first = cluster.nodes[1]
        replica = t.start(['--replicaof', '127.0.0.1', first.port])
        cluster.call(1, 'JSON.SET', 'room', '$', '{}')
        cluster.wait_equal()
        wait_until(lambda: replica.info()['master_link_status'] == 'up', 30, 'the replica has synchronized')
        cluster.network.isolate(2)
        wanted = {'u%d_%d' % (node, n): n for node in (2, 1) for n in range(300)}
        for name, n in wanted.items():
            cluster.call(int(name[1]), 'JSON.SET', 'room', '$.' + name, n)
        before = int(first.info()['master_repl_offset'])
        cluster.heal()
        c = replica.conn()
        wait_until(lambda: json.loads(c('JSON.GET', 'room')) == wanted, 60, 'the replica has all members')
        sent = int(first.info()['master_repl_offset']) - before
        true(sent < 300 * 500, '%d bytes for 300 members' % sent)


@suite.test
def they_move_to_the_home_and_back(t):
    with homed(t, 3, *ALWAYS) as cluster:
        home = cluster.settle()
        server = cluster.nodes[others(cluster, home)[0]]
        data = Data(server.conn(), 'm:')
        for patterns in 'h:* m:*', 'h:*', 'm:*':
            change(cluster, home, patterns)
            data.wait_in(server)
            data.edit(server.conn())
            data.wait_in(*cluster.nodes.values())
        cluster.call(home, 'COPY', 'm:large', 'ordinary')
        true(cluster.call(home, 'JSON.GET', 'ordinary') == compact(data.value), 'copied from the home')
        cluster.lose(home)
        insist(server, 'EXISTS', 'm:small')
        data.wait_in(server)


@suite.test
def they_follow_the_replication_factor(t):
    with placed(t, 3, 1) as cluster:
        data = Data(cluster.nodes[1].conn())
        for server in cluster.nodes.values():
            data.edit(server.conn())
        set_factor(cluster, 1, 3)
        cluster.settle(copies=3)
        data.wait_in(*cluster.nodes.values())


if __name__ == '__main__':
    suite.main()
