#!/usr/bin/python3
"""sentinel-port on the wire, with the exchanges of Jedis, Lettuce, Redisson, StackExchange.Redis and rueidis."""
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import certificates  # noqa: E402
from cluster import QUICK, Cluster  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from homes import homed  # noqa: E402
from queries import OK, info, pairs  # noqa: E402
import resp  # noqa: E402
import server as servers  # noqa: E402

ADDRESS = ('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')

suite = Suite('sentinel port')


class Ports(dict):
    """For Cluster's `each`."""

    def __init__(self):
        super().__init__({node: servers.free_port() for node in (1, 2, 3)})

    def __call__(self, node):
        return '--sentinel-port', self[node]


def listed(c, what):
    return [pairs(row) for row in c('SENTINEL', what, 'mymaster')]


def events_until(c, channel):
    events = []
    while not events or events[-1][0] != channel:
        events.append(tuple(resp.plain(c.read())[-2:]))
    return events


@suite.test
def it_is_a_sentinel_and_nothing_else(t):
    port = servers.free_port()
    s = t.start(['--bind', '127.0.0.1', '--sentinel-port', port, '--requirepass', 'pw'], spread=True)
    c, data = resp.Conn(port), s.conn()
    equal(c.call('SENTINEL', 'SENTINELS', 'mymaster')[1][:6], b'NOAUTH')    # Redisson finds out like this
    equal(pairs(c('HELLO', 2, 'AUTH', 'default', 'pw', 'SETNAME', 'app'))[b'mode'], b'sentinel')
    equal(c.call('CLIENT', 'SETINFO', 'lib-name', 'jedis'), OK)
    equal(c(*ADDRESS), [b'127.0.0.1', b'%d' % s.port])
    equal((c('ROLE'), info(c, 'server')['redis_mode']), ([b'sentinel', [b'mymaster']], 'sentinel'))
    equal(info(c)['master0'], 'name=mymaster,status=ok,address=127.0.0.1:%d,slaves=0,sentinels=1' % s.port)
    for words in (('GET', '__Booksleeve_TieBreak'), ('CONFIG', 'GET', 'timeout'), ('CLUSTER', 'NODES'),
                  ('PUBLISH', 'a', 1), ('MULTI',), ('SSUBSCRIBE', 'a'), ('SYNC',)):
        equal(c.call(*words)[1][:19], b'ERR unknown command', repr(words))
    data('AUTH', 'pw')
    equal((data('ROLE')[0], info(data)['redis_mode'], data(*ADDRESS)), (b'master', 'standalone', c(*ADDRESS)))
    equal(c('PSUBSCRIBE', '*'), [b'psubscribe', b'*', 1])
    equal(c('SUBSCRIBE', 'orders'), [b'subscribe', b'orders', 2])
    equal(data.call('CONFIG', 'SET', 'shards', 3), OK)
    equal((data('PUBLISH', 'orders', 1), data('PUBSUB', 'NUMPAT')), (0, 0))
    equal(c('PING'), [b'pong', b''], 'no message comes before it')
    equal(c('UNSUBSCRIBE'), [b'unsubscribe', b'orders', 1])
    equal(c('UNSUBSCRIBE'), [b'unsubscribe', None, 1])
    equal(c('PUNSUBSCRIBE', '*'), [b'punsubscribe', b'*', 0])
    equal(c('PING'), b'PONG')
    equal(c.call('SUBSCRIBE', 'x' * 70000)[1][:26], b'ERR too many subscriptions')


@suite.test
def a_subscriber_whose_user_loses_the_channel_is_closed(t):
    port = servers.free_port()
    s = t.start(['--sentinel-port', port])
    c = resp.Conn(port)
    c('SUBSCRIBE', '+switch-master')
    s.conn()('ACL', 'SETUSER', 'default', 'resetchannels')
    true(c.at_end(), 'it is closed')


@suite.test
def replicas_say_that_they_are(t):
    ports = Ports()
    with Cluster(t, 3, QUICK, each=ports) as cluster:
        c = resp.Conn(ports[1])
        wait_for(lambda: {int(row[b'port']) for row in listed(c, 'SENTINELS')}, {ports[2], ports[3]})
        cluster.call(1, 'SET', 'a', 1)
        master = cluster.nodes[1].port
        for node, row in zip((2, 3), listed(c, 'REPLICAS')):
            equal((row[b'flags'], row[b'master-link-status'], int(row[b'master-port'])), (b'slave', b'ok', master))
            replica = resp.Conn(int(row[b'port']))
            equal(replica('ROLE')[:4], [b'slave', b'127.0.0.1', master, b'connected'])
            equal([info(replica)[name] for name in ('role', 'master_port')], ['slave', str(master)])
            equal(pairs(replica('HELLO', 2))[b'role'], b'replica')
            wait_until(lambda: replica('GET', 'a') == b'1', 30, 'it has the key')
            equal(cluster.call(node, 'ROLE')[0], b'master')


@suite.test
def all_name_one_master_without_home_keys(t):
    ports = Ports()
    with Cluster(t, 3, QUICK, each=ports) as cluster:
        addresses = {node: b'127.0.0.1 %d' % server.port for node, server in cluster.nodes.items()}
        for node in cluster.nodes:
            wait_until(lambda: b' '.join(resp.Conn(ports[node])(*ADDRESS)) == addresses[1], 30, 'it names node 1')
        jedis, lettuce, rueidis = resp.Conn(ports[2]), resp.Conn(ports[3]), resp.Conn(ports[3])
        jedis('SUBSCRIBE', '+switch-master')
        lettuce('PSUBSCRIBE', '*')
        rueidis('HELLO', 3)
        equal(rueidis.call('CLIENT', 'TRACKING', 'ON', 'OPTIN'), OK)
        rueidis('SUBSCRIBE', '+sdown')
        equal(b' '.join(rueidis(*ADDRESS)), addresses[1], 'RESP3 has commands beside subscriptions')
        cluster.nodes[1].kill()
        switch = b'+switch-master', b' '.join([b'mymaster', addresses[1], addresses[2]])
        down = b'+sdown', b'master mymaster ' + addresses[1]
        wait_until(lambda: events_until(jedis, switch[0]) == [switch], 30, 'the switch is announced')
        wait_until(lambda: down in events_until(lettuce, b'+sdown'), 30, 'the master is down')
        wait_until(lambda: events_until(lettuce, switch[0])[-1] == switch, 30, 'the switch comes after that')
        equal(events_until(rueidis, b'+sdown'), [down])
        true(events_until(lettuce, b'+slave')[0][1].endswith(b'@ mymaster ' + addresses[2]), 'it has a replica')
        for what in 'REPLICAS', 'SENTINELS':
            equal([b's-down-time' in row for row in listed(resp.Conn(ports[2]), what)], [True, False])


@suite.test
def a_deposed_or_cut_off_home_closes_its_clients(t):
    ports = Ports()
    with homed(t, 3, keys='*', each=ports) as cluster:
        for cuts in False, True:
            home = cluster.settle()
            sentinel = resp.Conn(ports[home])
            wait_until(lambda: sentinel(*ADDRESS) == [b'127.0.0.1', b'%d' % cluster.nodes[home].port], 30, 'named')
            clients = [cluster.nodes[home].conn() for _ in range(4)]
            clients[0].send([('BLPOP', 'jobs', 0)] * (not cuts))
            if cuts:
                cluster.network.isolate(home)
            else:
                equal(sentinel.call('SENTINEL', 'FAILOVER', 'mymaster'), OK)
            true(all(c.at_end() for c in clients), 'they are closed')
            equal(sentinel('PING'), b'PONG')


@suite.test
def no_client_is_closed_while_nobody_has_asked_for_the_master(t):
    with Cluster(t, 3, QUICK, each=Ports()) as cluster:
        cluster.nodes[1].kill()
        client = cluster.nodes[2].conn()
        wait_until(lambda: cluster.peer(2, 1)['link'] == 'down', 30, 'node 2 is the master')
        cluster.nodes[1].start()
        cluster.settle()
        time.sleep(4)       # longer than a former master waits
        equal(client('PING'), b'PONG')


@suite.test
def a_cut_off_home_closes_its_clients_once_any_member_has_sentinel_clients(t):
    with homed(t, 3, keys='*') as cluster:
        home = cluster.settle()
        other = home % 3 + 1
        cluster.call(other, *ADDRESS)
        cluster.call(other, 'SET', 'a', 1)      # it follows the news on their link
        client = cluster.nodes[home].conn()
        cluster.network.isolate(home)
        true(client.at_end(), 'it is closed')


@suite.test
def addresses_fit_the_transport(t):
    ports, tls_ports = Ports(), Ports()

    def secure(port):
        c = resp.Conn(port)
        c.sock = certificates.context().wrap_socket(c.sock, server_hostname='127.0.0.1')
        return c
    with Cluster(t, 3, [*QUICK, *certificates.options(tls_sentinel='yes')],
                 each=lambda node: (*ports(node), '--tls-port', tls_ports[node])) as cluster:
        c = secure(ports[1])
        wait_for(lambda: {int(row[b'port']) for row in listed(c, 'SENTINELS')}, {ports[2], ports[3]})
        equal(int(c(*ADDRESS)[1]), tls_ports[1])
        equal(secure(int(listed(c, 'REPLICAS')[0][b'port']))('ROLE')[:3], [b'slave', b'127.0.0.1', tls_ports[1]])
        equal([int(row[b'port']) for row in listed(cluster.nodes[1].conn(), 'SENTINELS')],
              [cluster.nodes[2].port, cluster.nodes[3].port], 'a plain client gets plain ports')
        listener = secure(ports[2])
        listener('SUBSCRIBE', '+switch-master')
        cluster.nodes[1].kill()
        wanted = b'mymaster 127.0.0.1 %d 127.0.0.1 %d' % (tls_ports[1], tls_ports[2])
        wait_until(lambda: events_until(listener, b'+switch-master')[0][1] == wanted, 30, 'it has TLS ports')


if __name__ == '__main__':
    suite.main()
