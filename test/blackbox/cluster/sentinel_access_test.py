#!/usr/bin/python3
"""Who may use sentinel-port, and for what: sentinel-auth and sentinel-maxclients."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true, wait_until  # noqa: E402
from queries import OK, fails, info, pairs  # noqa: E402
import resp  # noqa: E402
import server as servers  # noqa: E402

ADDRESS = ('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')
FAILOVER = ('SENTINEL', 'FAILOVER', 'mymaster')
PUBLIC = {'auth', 'echo', 'hello', 'info', 'ping', 'quit', 'role', 'acl|whoami', 'subscribe', 'unsubscribe',
          'psubscribe', 'punsubscribe', *('client|' + name for name in (
              'capa', 'getname', 'help', 'id', 'info', 'no-touch', 'setinfo', 'setname', 'tracking'))}

suite = Suite('sentinel access')


def start_open(t, *args):
    """Returns the server, its Sentinel port and an administrator's connection to the data."""
    port = servers.free_port()
    s = t.start(['--bind', '127.0.0.1', '--sentinel-port', port, '--sentinel-auth', 'no', '--requirepass', 'pw', *args])
    admin = s.conn()
    admin('AUTH', 'pw')
    return s, port, admin


def shortest_calls(c):
    """(name, words) for each command and subcommand that the server has."""
    for row in c('COMMAND'):
        for name, arity, *_ in row[9] or [row]:
            words = name.split(b'|')
            yield name.decode(), words + [b'0'] * (abs(arity) - len(words))


@suite.test
def clients_find_the_master_without_a_password(t):
    replica_port = servers.free_port()
    s, port, admin = start_open(t, '--sentinel-replica-port', replica_port)
    for rules in (), ('off', '-@all', 'resetchannels'):
        jedis, lettuce = resp.Conn(port), resp.Conn(port)
        equal(jedis.call('CLIENT', 'SETINFO', 'LIB-NAME', 'jedis'), OK)
        equal(jedis(*ADDRESS), [b'127.0.0.1', b'%d' % s.port])
        equal(jedis('SUBSCRIBE', '+switch-master'), [b'subscribe', b'+switch-master', 1])
        admin('ACL', 'SETUSER', 'admin', 'on', '>pw', '+@all')
        admin('AUTH', 'admin', 'pw')
        admin('ACL', 'SETUSER', 'default', *rules)
        equal(jedis('PING'), [b'pong', b''], 'the default user does not matter')
        equal(lettuce('HELLO', 3)[b'mode'], b'sentinel')
        equal(lettuce('SENTINEL', 'MASTER', 'mymaster')[b'flags'], b'master')
        equal(lettuce('PSUBSCRIBE', '*'), [b'psubscribe', b'*', 1])
    for data_port in s.port, replica_port:
        fails(resp.Conn(data_port).call(*ADDRESS), 'NOAUTH')


@suite.test
def an_open_port_has_only_the_commands_of_a_sentinel(t):
    _, port, admin = start_open(t)
    stranger, user = resp.Conn(port), resp.Conn(port)
    user('AUTH', 'pw')
    refused = 0
    for name, words in shortest_calls(admin):
        if name in PUBLIC or name.startswith('sentinel|') or len(words) > 10:
            continue
        if name.startswith('command|') or name == 'client|no-evict':
            fails(stranger.call(*words), 'NOAUTH')
            continue
        for c in stranger, user:
            fails(c.call(*words), 'EXECABORT' if name == 'exec' else 'ERR', 'unknown command for a Sentinel')
        refused += 1
    true(refused > 300, 'only %d commands were tried' % refused)
    equal(set(info(stranger)), {'redis_version', 'redis_mode', 'run_id', 'sentinel_clients', 'sentinel_maxclients',
                                'sentinel_masters', 'sentinel_tilt', 'sentinel_running_scripts', 'master0'})
    stranger.send_raw(b'*2\r\n$4\r\nECHO\r\n$100000000\r\n')
    fails(stranger.read(), 'ERR', 'unauthenticated bulk length')


@suite.test
def an_open_port_shows_no_keys_and_no_messages(t):
    _, port, admin = start_open(t, '--notify-keyspace-events', 'KEA')
    c = resp.Conn(port)
    c('HELLO', 3)
    c('PSUBSCRIBE', '*')
    for options in ('OPTIN',), ('BCAST',), ('REDIRECT', admin('CLIENT', 'ID')), ('REDIRECT', 12345):
        equal(c.call('CLIENT', 'TRACKING', 'ON', *options), OK)
    fails(c.call('CLIENT', 'TRACKING', 'MAYBE'), 'ERR', 'syntax')
    equal(info(admin)['tracking_clients'], '0')
    equal(admin.pipeline([('SET', 'a', 1), ('PUBLISH', '+switch-master', 1), ('FLUSHALL',)]), [OK, (':', 0), OK])
    equal(c('PING'), b'PONG', 'nothing comes before it')


@suite.test
def a_password_is_checked_and_a_failover_needs_one(t):
    s, port, admin = start_open(t)
    admin('ACL', 'SETUSER', 'app', 'on', '>other', '+@read')
    c = resp.Conn(port)
    fails(c.call('AUTH', 'wrong'), 'WRONGPASS')
    fails(c.call('HELLO', 3, 'AUTH', 'default', 'wrong'), 'WRONGPASS')
    for login, code in (None, 'NOAUTH'), (('app', 'other'), 'NOPERM'), (('default', 'pw'), 'NOGOODSLAVE'):
        if login:
            equal(pairs(c('HELLO', 2, 'AUTH', *login))[b'mode'], b'sentinel')
        fails(c.call(*FAILOVER), code)
        equal(c(*ADDRESS), [b'127.0.0.1', b'%d' % s.port])


def fill(port, count):
    connections = [resp.Conn(port) for _ in range(count)]
    equal([c('PING') for c in connections], [b'PONG'] * count)
    fails(resp.Conn(port).read(), 'ERR', 'max number of clients')
    return connections


@suite.test
def each_port_has_its_own_limit(t):
    port = servers.free_port()
    s = t.start(['--sentinel-port', port, '--sentinel-maxclients', 5, '--maxclients', 3])
    admin = s.conn()
    wait_until(lambda: info(admin)['connected_clients'] == '1', 10, 'it is the only client')
    sentinels = fill(port, 5)
    clients = fill(s.port, 2)
    names = 'connected_clients', 'maxclients', 'sentinel_clients', 'sentinel_maxclients'
    equal([info(admin)[name] for name in names], ['3', '3', '5', '5'])
    admin('CONFIG', 'SET', 'sentinel-maxclients', 7)
    sentinels += fill(port, 2)
    for c in sentinels:
        c.close()
    wait_until(lambda: info(admin)['sentinel_clients'] == '0', 10, 'they are gone')
    equal(int(info(admin)['connected_clients']), 1 + len(clients))


if __name__ == '__main__':
    suite.main()
