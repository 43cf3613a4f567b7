#!/usr/bin/python3
"""Valkey 9.1's additions for connections and users: CLIENT CAPA, the filters of CLIENT LIST and CLIENT KILL, ACL rules
for databases, and availability-zone. Where both servers should agree, the same steps run on a real Valkey."""
import os
import re
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true, wait_until  # noqa: E402
from server import find_peer  # noqa: E402

suite = Suite("Valkey's additions")
OK = ('+', b'OK')
NO_DATABASE = ('-', b'NOPERM No permissions to access database')

FILTERS = '''NAME one|NOT-NAME one|NAME ONE|DB 3|NOT-DB 0|LIB-NAME lib|NOT-LIB-NAME lib|LIB-VER 1.0|USER ada
NOT-USER ada|TYPE pubsub|NOT-TYPE pubsub|TYPE primary|FLAGS P|FLAGS N|FLAGS eT|FLAGS eP|NOT-FLAGS N|CAPA r|NOT-CAPA r
IP 127.0.0.1|NOT-IP 127.0.0.1|IP 127.0.0|SKIPME yes|SKIPME no|MAXAGE 100000|IDLE 100000|DB 3 USER ada|DB 0 USER ada
ID {one} {two}|ID {one} {two} DB 3|NOT-ID {one} {two}|ADDR {address}|NOT-ADDR {address}|LADDR {local}|NOT-LADDR {local}
IDLE 0|IDLE x|MAXAGE -1|CAPA z|NOT-CAPA z|FLAGS Q|NOT-FLAGS Q|DB 16|DB x|NOT-DB -1|USER nobody|TYPE x|NOT-TYPE x
NOT-MAXAGE 1|NAME one DB|SKIPME perhaps|COLOUR red|NOT-LIB-VER 1.0'''

RULES = ['db=1', 'db=0', 'db=3,1,1,300', 'resetdbs', 'db=1 alldbs', 'db=0,1', 'db=1 db=2', 'db=1 (db=0 +get ~k)',
         'db=' + ','.join(map(str, range(16))), 'db=', 'db=1,', 'db=-1', 'db=x', 'db=2147483648']
COMMANDS = '''GET k|GET other|SET k v|DBSIZE|KEYS *|SCAN 0|RANDOMKEY|FLUSHDB|FLUSHALL|PING|PUBLISH c m|SELECT 0|SELECT 1
SELECT 2|SELECT 99|SELECT x|MOVE k 1|MOVE k 2|COPY k l|COPY k l DB 1|COPY k l REPLACE DB 2|SWAPDB 0 1|SWAPDB 1 3
WATCH k|EVAL return 0|EVAL return 1 k|INFO|MEMORY USAGE k|OBJECT ENCODING k'''


def both(t):
    return t.start(), t.start(binary=find_peer('valkey9'))


def connect_clients(server):
    """Four clients that differ in every attribute, by name."""
    clients = {name: server.conn() for name in ('self', 'one', 'two', 'three')}
    clients['self']('ACL', 'SETUSER', 'ada', 'on', 'nopass', '+@all')
    for name, c in clients.items():
        c('CLIENT', 'SETNAME', name)
    for command in ('AUTH ada x', 'SELECT 3', 'CLIENT SETINFO LIB-NAME lib', 'CLIENT SETINFO LIB-VER 1.0'):
        clients['one'](*command.split())
    for command in ('CLIENT CAPA future redirect', 'CLIENT NO-EVICT on', 'CLIENT NO-TOUCH on'):
        clients['two'](*command.split())
    clients['three']('SUBSCRIBE', 'channel')
    return clients


def names_listed(c, *words):
    kind, text = c.call('CLIENT', 'LIST', *words)
    return text if kind == '-' else sorted(re.findall(rb' name=(\w+)', text))


@suite.test
def client_list_filters_like_valkey(t):
    results = []
    for server in both(t):
        clients = connect_clients(server)
        address, local = re.search(r'addr=(\S+) laddr=(\S+)', clients['one']('CLIENT', 'INFO').decode()).groups()
        values = {name: clients[name]('CLIENT', 'ID') for name in ('one', 'two')}
        values.update(address=address, local=local)
        results.append({line: names_listed(clients['self'], *line.format(**values).split())
                        for line in re.split(r'[|\n]', FILTERS)})
    for line, wanted in results[1].items():
        equal(results[0][line], wanted, line)
    equal(results[0]['ID {one} {two} DB 3'], [b'one'])


@suite.test
def client_kill_takes_the_same_filters(t):
    clients = connect_clients(t.start())
    c = clients['self']
    equal(c('CLIENT', 'KILL', 'NAME', 'self'), 0, 'SKIPME is the default')
    equal(c('CLIENT', 'KILL', 'LIB-NAME', 'lib', 'NOT-DB', 3), 0)
    equal(c.call('CLIENT', 'KILL', 'CAPA', 'r', 'IDLE', 0), ('-', b'ERR idle should be greater than 0'))
    equal(c('CLIENT', 'KILL', 'CAPA', 'r'), 1)
    true(clients['two'].at_end(), 'the client is closed')
    wait_until(lambda: names_listed(c, 'IDLE', 1, 'MAXAGE', 1) == [b'one', b'three'], 60, 'two clients are idle')
    equal(c('CLIENT', 'KILL', 'NOT-TYPE', 'pubsub', 'NAME', 'one'), 1)
    equal(names_listed(c), [b'self', b'three'])


@suite.test
def a_replica_redirects_the_writes_of_clients_that_ask_for_it(t):
    primary = t.start()
    replica = t.start(['--replicaof', '127.0.0.1', primary.port])
    wait_until(lambda: replica.info('replication')['master_link_status'] == 'up', 60, 'the replica has synchronized')
    c = replica.conn()
    true(c.call('SET', 'k', 1)[1].startswith(b'READONLY'), 'other clients are not redirected')
    true(b'capa' not in c('CLIENT', 'INFO'), "they get only Redis's fields")
    equal(c.call('CLIENT', 'CAPA', 'REDIRECT'), OK)
    true(b' capa=r ' in c('CLIENT', 'INFO'), 'the capability is shown')
    equal(c.call('SET', 'k', 1), ('-', b'REDIRECT 127.0.0.1:%d' % primary.port))
    equal(c('GET', 'k'), None)
    c('REPLICAOF', 'NO', 'ONE')
    equal(c.call('SET', 'k', 1), OK)


def decisions(c):
    """{question: reply} for each of RULES and COMMANDS."""
    found = {}
    for rule in RULES:
        words = re.findall(r'\(.*\)|\S+', rule)
        found[rule] = c.call('ACL', 'SETUSER', 'ada', 'reset', 'on', '~*', '&*', '+@all', *words)
        found[rule + ': ACL LIST'] = '$', c('ACL', 'LIST')[0].replace(b' sanitize-payload', b'')
        for db in (0, 1):
            c('SELECT', db)
            for line in re.split(r'[|\n]', COMMANDS):
                found['%s, in %d: %s' % (rule, db, line)] = c.call('ACL', 'DRYRUN', 'ada', *line.split())
    return {question: kind + text.decode() for question, (kind, text) in found.items()}


@suite.test
def database_rules_decide_like_valkey(t):
    ours, theirs = (decisions(server.conn()) for server in both(t))
    with open(os.path.join(os.path.dirname(os.path.abspath(__file__)), 'valkey_corrections.txt')) as f:
        theirs.update(line.rstrip('\n').split('\t') for line in f if not line.startswith('#'))
    equal([(question, ours[question], reply) for question, reply in theirs.items() if ours[question] != reply], [])


@suite.test
def database_rules_hold_in_transactions_scripts_and_blocked_commands(t):
    server = t.start()
    admin, c = server.conn(), server.conn()
    true(b'databases' not in admin('ACL', 'GETUSER', 'default'), "without such rules the reply is Redis's")
    admin('ACL', 'SETUSER', 'ada', 'on', 'nopass', '~*', '+@all', 'db=1,2')
    true(b'db=1,2' in admin('ACL', 'GETUSER', 'ada'), 'GETUSER shows the rule')
    c('AUTH', 'ada', 'x')
    equal(c.call('SET', 'k', 1), NO_DATABASE)
    entry = admin('ACL', 'LOG', 1)[0]
    equal((entry[3], entry[7], server.info('stats')['acl_access_denied_db']), (b'database', b'set', '1'))
    equal(c.pipeline([['MULTI'], ['SELECT', 1], ['SET', 'k', 1], ['EXEC']])[-1], ('*', (OK, OK)))
    equal(c.pipeline([['MULTI'], ['SELECT', 0], ['DISCARD']])[1], NO_DATABASE)
    equal([c('EVAL', 'return redis.acl_check_cmd("select", ARGV[1])', 0, db) for db in (0, 2)], [None, 1])
    for script in ('redis.call("select", 0)', 'redis.call("move", "k", 0)', 'redis.call("flushall")'):
        true(b'No permissions to access database' in c.call('EVAL', script, 0)[1], script)
    c.send([['BLPOP', 'list', 0]])
    wait_until(lambda: server.info('clients')['blocked_clients'] == '1', 60, 'the client blocks')
    admin.pipeline([['ACL', 'SETUSER', 'ada', 'db=2'], ['SELECT', 1], ['LPUSH', 'list', 'x']])
    equal((c.read(), admin('LLEN', 'list')), (NO_DATABASE, 1))


@suite.test
def database_rules_survive_the_acl_file(t):
    server = t.start()
    path = os.path.join(server.dir, 'users.acl')
    with open(path, 'w') as f:
        f.write('user ada on nopass ~* db=2,1 +@all (resetdbs +ping)\n')
    c = t.start(['--aclfile', path]).conn()
    wanted = b'user ada on nopass sanitize-payload ~* resetchannels db=1,2 +@all (resetchannels resetdbs -@all +ping)'
    equal(c('ACL', 'LIST')[0], wanted)
    equal(c.pipeline([['ACL', 'SAVE'], ['ACL', 'LOAD']]), [OK, OK])
    equal(c('ACL', 'LIST')[0], wanted)


@suite.test
def the_zone_is_reported_once_it_is_set(t):
    server = t.start()
    c = server.conn()
    equal((len(c('HELLO', 2)), 'availability_zone' in server.info('server')), (14, False))
    c('CONFIG', 'SET', 'availability-zone', 'east-1')
    equal(c('HELLO', 2)[14:], [b'availability_zone', b'east-1'])
    equal(server.info('server')['availability_zone'], 'east-1')
    c('CONFIG', 'SET', 'availability-zone', 'a\r\nrole:slave')
    equal(server.info('server')['availability_zone'], 'a  role:slave')


@suite.test
def info_describes_a_pause(t):
    server = t.start()
    c = server.conn()

    def pause():
        info = server.info('clients')
        return info['paused_reason'], info['paused_actions'], int(info['paused_timeout_milliseconds'])
    c('CLIENT', 'PAUSE', 3600000, 'WRITE')
    reason, actions, left_ms = pause()
    equal((reason, actions, 0 < left_ms <= 3600000), ('client_pause', 'write', True))
    c('CLIENT', 'UNPAUSE')
    equal(pause(), ('none', 'none', 0))


if __name__ == '__main__':
    suite.main()
