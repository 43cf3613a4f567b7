#!/usr/bin/python3
"""`cluster-enabled yes` on the wire: CLUSTER's replies, redirects, and the addresses that clients are given."""
import os
import ssl
import subprocess
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster, member_args  # noqa: E402
from harness import Suite, equal, reference, true, wait_until  # noqa: E402
import resp  # noqa: E402
import server as servers  # noqa: E402
from slots import SLOTS, primaries, slot_of, slotted, wait_agreed  # noqa: E402

KEYS = ['key%d' % i for i in range(300)]
CROSSSLOT = ('-', b"CROSSSLOT Keys in request don't hash to the same slot")

suite = Suite('slots', ['--cluster-enabled', 'yes', '--bind', '127.0.0.1', '127.0.0.2'])


def fields(text):
    return dict(line.split(':', 1) for line in text.decode().split())


def key_of(owners, node):
    return next(key for key in KEYS if owners[slot_of(key)] == node)


def moved(cluster, owners, key):
    return '-', b'MOVED %d 127.0.0.1:%d' % (slot_of(key), cluster.nodes[owners[slot_of(key)]].port)


def fill(cluster, owners):
    for node, server in cluster.nodes.items():
        with server.conn() as c:
            equal(set(c.pipeline([('SET', key, key) for key in KEYS if owners[slot_of(key)] == node])), {('+', b'OK')})


def scan(c):
    cursor, keys = None, []
    while cursor != b'0':
        cursor, found = c('SCAN', cursor or 0, 'COUNT', 7)
        keys += found
    return keys


def assert_each_key_is_seen_once(cluster, nodes):
    expected = sorted(key.encode() for key in KEYS)
    conns = [cluster.nodes[node].conn() for node in nodes]
    equal(sum(c('DBSIZE') for c in conns), len(KEYS))
    equal(sum(resp.plain(c.pipeline([('MULTI',), ('DBSIZE',), ('EXEC',)])[2])[0] for c in conns), len(KEYS))
    equal(sorted(key for c in conns for key in c('KEYS', '*')), expected)
    equal(sorted(key for c in conns for key in scan(c)), expected)


# ---- one node ----

@suite.test
def one_node_has_all_slots(t):
    port = t.server.port
    c = resp.Conn(port, '127.0.0.2')
    own = c('CLUSTER', 'MYID')
    equal(len(bytes.fromhex(own.decode())), 20)
    equal(c('CLUSTER', 'SLOTS'), [[0, SLOTS - 1, [b'127.0.0.2', port, own, []]]])
    equal(c('CLUSTER', 'NODES'), b'%s 127.0.0.2:%d@0 myself,master - 0 0 0 connected 0-16383\n' % (own, port))
    info = fields(c('CLUSTER', 'INFO'))
    equal([info['cluster_' + x] for x in ('state', 'slots_ok', 'known_nodes', 'size')], ['ok', '16384', '1', '1'])
    equal([t.server.info()[x] for x in ('cluster_enabled', 'redis_mode')], ['1', 'cluster'])
    equal(c('HELLO', 3)[b'mode'], b'cluster')
    equal(c('CLUSTER', 'SHARDS'), [{b'slots': [0, SLOTS - 1], b'nodes': [{
        b'id': own, b'port': port, b'ip': b'127.0.0.2', b'endpoint': b'127.0.0.2', b'role': b'master',
        b'replication-offset': 0, b'health': b'online'}]}])
    equal([c('CLUSTER', 'MYSHARDID'), c('CLUSTER', 'REPLICAS', own)], [own, []])
    equal(c('MSET', 'a', 1, 'b', 2), b'OK')


@suite.test
def slot_commands_answer_as_redis_does(t):
    real = reference(('--cluster-enabled', 'yes', '--cluster-port', servers.free_port(), '--bind', '127.0.0.1')).conn()
    real('CLUSTER', 'ADDSLOTSRANGE', 0, SLOTS - 1)
    wait_until(lambda: fields(real('CLUSTER', 'INFO'))['cluster_state'] == 'ok', 10, 'Redis serves')
    slot = slot_of('tag')
    neighbour = next(key for key in KEYS if slot_of(key) // 64 == slot // 64 and slot_of(key) != slot)
    lines = [('SET', key, 1) for key in ('{tag}1', '{tag}2', 'tag', neighbour)]
    lines += [('CLUSTER', 'KEYSLOT', key) for key in ('', 'a', '{a}b', '{}a', 'a{b', 'a{b}{c}')]
    lines += [('CLUSTER', 'COUNTKEYSINSLOT', x) for x in (slot, slot_of(neighbour), 0, -1, SLOTS, 'x')]
    lines += [('CLUSTER', 'GETKEYSINSLOT', *x)
              for x in ((slot_of(neighbour), 9), (slot, 0), (slot, -1), (SLOTS, 1), (slot, 'x'))]
    lines += [('CLUSTER', 'REPLICAS', 'nosuch'), ('READONLY',), ('SET', 'a', 1), ('READWRITE',), ('ASKING',)]
    c = t.server.conn()
    for line in lines:
        equal(c.call(*line), real.call(*line), repr(line))
    equal(sorted(c('CLUSTER', 'GETKEYSINSLOT', slot, 9)), [b'tag', b'{tag}1', b'{tag}2'])
    equal(len(c('CLUSTER', 'GETKEYSINSLOT', slot, 2)), 2)


@suite.test
def slots_cannot_be_assigned(t):
    c = t.server.conn()
    for line in 'ADDSLOTS 1', 'DELSLOTSRANGE 1 2', 'SETSLOT 1 STABLE', 'REPLICATE x', 'FAILOVER', 'RESET':
        kind, text = c.call('cluster ' + line.lower())
        true(kind == '-' and text.startswith(b'ERR CLUSTER %s is not supported' % line.split()[0].encode())
             and b'CLUSTER DRAIN' in text, text)
    true(b'start it with cluster-node-id' in c.call('CLUSTER', 'MEET', '127.0.0.1', 1)[1], 'MEET says what is missing')


@suite.test
def one_node_announces_what_is_configured(t):
    c = t.start(['--cluster-enabled', 'yes', '--bind', '127.0.0.1', '--cluster-announce-ip', '127.0.0.9',
                 '--cluster-announce-port', 7, '--cluster-announce-hostname', 'cache.example']).conn()
    own = c('CLUSTER', 'MYID')
    ip, name = [b'ip', b'127.0.0.9'], [b'hostname', b'cache.example']
    for kind, host, more in ('ip', ip[1], name), ('hostname', name[1], ip), ('unknown-endpoint', None, ip + name):
        c('CONFIG', 'SET', 'cluster-preferred-endpoint-type', kind)
        equal(c('CLUSTER', 'SLOTS')[0][2], [host, 7, own, more])
    equal(c('CLUSTER', 'NODES').split()[1], b'127.0.0.9:7@0,cache.example')


# ---- several nodes ----

@suite.test
def stackexchange_redis_learns_of_other_nodes_only_in_cluster_mode(t):
    """Its handshake with the defaults, with a client name, with a suffix, and in versions without CLIENT SETINFO."""
    name, library = ('CLIENT', 'SETNAME', 'web(SE.Redis-v2.8.58)'), ('CLIENT', 'SETINFO', 'lib-name', 'SE.Redis')
    handshakes = ([name, library], [('CLIENT', 'SETNAME', 'web'), library], [name],
                  [('CLIENT', 'SETINFO', 'lib-name', 'SE.Redis-aspnet')], [('HELLO', 3, 'SETNAME', name[2])])

    def nodes(server, handshake):
        with server.conn() as c:
            return c.pipeline([*handshake, ('CLUSTER', 'NODES')])[-1]
    with Cluster(t, 2) as cluster:
        for handshake in handshakes:
            equal(nodes(cluster.nodes[1], handshake), nodes(reference(), []), repr(handshake))
        for handshake in [], [('CLIENT', 'SETNAME', 'web'), ('CLIENT', 'SETINFO', 'lib-name', 'redis-py')]:
            equal(len(resp.plain(nodes(cluster.nodes[1], handshake)).splitlines()), 2, repr(handshake))
    with slotted(t, 2, 1) as cluster:
        for handshake in handshakes:
            equal(len(resp.plain(nodes(cluster.nodes[1], handshake)).splitlines()), 2, repr(handshake))


@suite.test
def other_nodes_redirect(t):
    with slotted(t, 3, 1) as cluster:
        owners = wait_agreed(cluster)
        here, there, third = (key_of(owners, node) for node in (1, 2, 3))
        near = next(key for key in KEYS if owners[slot_of(key)] == 1 and slot_of(key) != slot_of(here))
        redirect = moved(cluster, owners, there)
        c = cluster.nodes[1].conn()
        for line in (('GET', there), ('SET', there, 1), ('MGET', there, '{%s}2' % there), ('WATCH', there),
                     ('BLPOP', there, 0), ('EVAL', 'return 1', 1, there), ('XREAD', 'STREAMS', there, 0),
                     ('OBJECT', 'ENCODING', there), ('MEMORY', 'USAGE', there)):
            equal(c.call(*line), redirect, line[0])
        equal(c.call('MSET', here, 1, there, 1), CROSSSLOT)
        equal(c.call('MGET', there, third), CROSSSLOT)
        equal(c('MSET', here, 1, near, 2), b'OK')
        equal(c.pipeline([('MULTI',), ('SET', there, 1), ('EXEC',), ('GET', here)])[2:], [redirect, ('$', b'1')])
        equal(c.pipeline([('MULTI',), ('INCR', here), ('SET', there, 1), ('EXEC',)])[3], CROSSSLOT)
        equal(resp.plain(c.pipeline([('MULTI',), ('INCR', here), ('INCR', near), ('EXEC',)])[3]), [2, 3])
        equal(cluster.nodes[1].info()['errorstat_MOVED'], 'count=10')
        equal(cluster.call(2, 'EXISTS', there), 0)
        true(b'does not serve' in c.call('EVAL', 'return redis.call("GET", ARGV[1])', 0, there)[1], 'an undeclared key')

        listener = cluster.nodes[3].conn()
        equal(listener('SSUBSCRIBE', there), [b'ssubscribe', there.encode(), 1])
        for node in cluster.nodes:
            cluster.call(node, 'SPUBLISH', there, node)
            equal(resp.plain(listener.read()), [b'smessage', there.encode(), b'%d' % node])

        cluster.lose(2)
        wait_until(lambda: c.call('GET', there)[1].startswith(b'CLUSTERDOWN Hash slot not served: '), 10,
                   'the slot is down')
        equal(primaries(cluster, 1), owners)
        info = fields(c('CLUSTER', 'INFO'))
        equal([info['cluster_' + x] for x in ('state', 'slots_fail', 'known_nodes', 'size')],
              ['ok', str(owners.count(2)), '3', '3'])
        equal(c('CLUSTER', 'NODES').splitlines()[1].split()[2:8], b'master,fail - 0 0 0 disconnected'.split())
        equal([shard[3][0][-1] for shard in c('CLUSTER', 'SHARDS')], [b'online', b'fail', b'online'])
        equal(c('GET', here), b'2')


@suite.test
def every_format_shows_the_same_primaries(t):
    with slotted(t, 3, 2, each=lambda node: ['--cluster-zone', node]) as cluster:
        owners = wait_agreed(cluster)
        true(None not in owners, 'all slots have a primary')
        expected = [[slot for slot in range(SLOTS) if owners[slot] == node] for node in (1, 2, 3)]
        lines = [line.split()[8:] for line in cluster.call(2, 'CLUSTER', 'NODES').decode().splitlines()]
        of_nodes = [[int(x) for word in line for x in word.split('-')] for line in lines]
        for ends in of_nodes, [shard[1] for shard in cluster.call(3, 'CLUSTER', 'SHARDS')]:
            equal([[slot for a, b in zip(x[::2], x[1::2]) for slot in range(a, b + 1)] for x in ends], expected)

        fill(cluster, owners)
        conns = [server.conn() for server in cluster.nodes.values()]

        def both_holders_answer():
            replies = zip(*(c.pipeline([('GET', key) for key in KEYS]) for c in conns))
            return all(got.count(('$', key.encode())) == 2 and moved(cluster, owners, key) in got
                       for key, got in zip(KEYS, replies))
        wait_until(both_holders_answer, 10, 'two nodes have each key, and the third redirects to its primary', 0.1)
        assert_each_key_is_seen_once(cluster, cluster.nodes)
        equal(sorted(c('CLUSTER', 'COUNTKEYSINSLOT', slot_of(KEYS[0])) for c in conns), [0, 0, 1])

        cluster.network.isolate(1)      # so that each node has to flush its copies itself
        cluster.network.cut(2, 3)
        equal(resp.plain(conns[0].pipeline([('MULTI',), ('FLUSHALL',), ('EXEC',)])[2]), [b'OK'])
        equal([conns[1]('FLUSHALL'), conns[2]('FLUSHDB')], [b'OK'] * 2)
        equal([c('INFO', 'keyspace').split() for c in conns], [[b'#', b'Keyspace']] * 3)
        cluster.network.heal()


@suite.test
def a_blocked_client_follows_its_key(t):
    with slotted(t, 2, 1) as cluster:
        key = key_of(wait_agreed(cluster), 1)
        c = cluster.nodes[1].conn()
        c.send([('BLPOP', key, 0)])
        wait_until(lambda: cluster.nodes[1].info()['blocked_clients'] == '1', 10, 'the client is blocked')
        cluster.call(1, 'CLUSTER', 'DRAIN')
        equal(c.read(), moved(cluster, [2] * SLOTS, key))
        wait_until(lambda: set(primaries(cluster, 1)) == {2}, 30, 'the drained node has no slots')


@suite.test
def a_node_without_cluster_mode_forwards_to_one_with_it(t):
    with slotted(t, 2, 1, each=lambda node: ['--cluster-enabled', 'yes' if node == 1 else 'no']) as cluster:
        c = cluster.nodes[2].conn()
        equal(c('MSET', *(word for key in KEYS for word in (key, key))), b'OK')
        equal([c('DBSIZE'), len(scan(c)), c('MGET', *KEYS)], [len(KEYS), len(KEYS), [key.encode() for key in KEYS]])
        equal(c.call('CLUSTER', 'SLOTS'), ('-', b'ERR This instance has cluster support disabled'))


@suite.test
def clients_can_be_kept_in_their_zone(t):
    with slotted(t, 3, 'all', each=lambda node: ['--cluster-zone', 'west' if node == 3 else 'east']) as cluster:
        fill(cluster, wait_agreed(cluster))
        wait_until(lambda: all(s.info().get('db0', '').startswith('keys=%d,' % len(KEYS))
                               for s in cluster.nodes.values()), 10, 'each node has all keys')
        assert_each_key_is_seen_once(cluster, [1, 2, 3])
        for node in cluster.nodes:
            cluster.call(node, 'CONFIG', 'SET', 'cluster-prefer-own-zone', 'yes')
        equal([set(primaries(cluster, node)) for node in (1, 2, 3)], [{1, 2}, {1, 2}, {3}])
        assert_each_key_is_seen_once(cluster, [1, 2])
        assert_each_key_is_seen_once(cluster, [3])


@suite.test
def a_tls_client_gets_tls_ports(t):
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run([os.path.join(servers.ROOT, 'test', 'certificates.sh'), folder, 'server'], check=True)
        ports = {node: servers.free_port() for node in (1, 2)}
        args = ['--tls-cert-file', folder + '/server.crt', '--tls-key-file', folder + '/server.key',
                '--tls-auth-clients', 'no', '--cluster-preferred-endpoint-type', 'hostname']
        with slotted(t, 2, 1, args, each=lambda node: [
                '--tls-port', ports[node], '--cluster-announce-hostname', 'node%d.example' % node,
                *(['--cluster-announce-tls-port', 9] if node == 1 else [])]) as cluster:
            key = key_of(wait_agreed(cluster), 2)
            plain, secure = cluster.nodes[1].conn(), resp.Conn(ports[1])
            context = ssl.create_default_context(cafile=folder + '/ca.crt')
            secure.sock = context.wrap_socket(secure.sock, server_hostname='127.0.0.1')
            for c, first, second in (secure, 9, ports[2]), (plain, cluster.nodes[1].port, cluster.nodes[2].port):
                equal(c.call('GET', key), ('-', b'MOVED %d node2.example:%d' % (slot_of(key), second)))
                equal({tuple(entry[2][:2]) for entry in c('CLUSTER', 'SLOTS')},
                      {(b'node1.example', first), (b'node2.example', second)})
            equal(secure('CLUSTER', 'SHARDS')[1][3][0][2:4], [b'tls-port', ports[2]])
            equal(plain.call('CONFIG', 'SET', 'cluster-announce-hostname', 'other.example')[0], '-')


@suite.test
def a_joining_node_shows_no_slots(t):
    c = t.start(['--cluster-enabled', 'yes', *member_args(1, seeds=[servers.free_port()], secret='x'),
                 '--cluster-start-wait-ms', 600000], awaits_data=False).conn()
    for command in 'SLOTS', 'SHARDS':
        kind, text = c.call('CLUSTER', command)
        true(kind == '-' and text.startswith(b'LOADING '), text)


if __name__ == '__main__':
    suite.main()
