#!/usr/bin/python3
"""How clients are described and found: the fields of CLIENT INFO, ACL LOG and CLIENT LIST, and look-ups by ID."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, wait_until  # noqa: E402

suite = Suite('client descriptions')

# Redis 8.0's, in its order. go-redis fails on a field that it does not know.
FIELDS = (b'id addr laddr fd name age idle flags db sub psub ssub multi watch qbuf qbuf-free argv-mem multi-mem rbs '
          b'rbp obl oll omem tot-mem events cmd user redir resp lib-name lib-ver io-thread').split()


def fields(line):
    return dict(word.split(b'=', 1) for word in line.split())


def listed(c, *ids):
    return [int(fields(line)[b'id']) for line in c('CLIENT', 'LIST', 'ID', *ids).splitlines()]


@suite.test
def only_client_list_has_a_field_that_redis_lacks(t):
    with t.server.conn() as c:
        equal(list(fields(c('CLIENT', 'INFO'))), FIELDS)
        equal(c.call('AUTH', 'nobody', 'wrong')[0], '-')
        entry = c('ACL', 'LOG', 1)[0]
        equal(list(fields(entry[entry.index(b'client-info') + 1])), FIELDS)
        line = fields(c('CLIENT', 'LIST', 'ID', c('CLIENT', 'ID')))
        equal(list(line), FIELDS + [b'shard', b'wait'])
        equal(line[b'shard'], line[b'io-thread'])


@suite.spread_test
def clients_are_found_by_id_while_others_leave_and_shards_change(t):
    s = t.start(shards=1)
    c = s.conn()
    clients = {conn('CLIENT', 'ID'): conn for conn in (s.conn() for _ in range(400))}
    ids = sorted(clients)
    for shards in (3, 1, 2):
        for gone in sorted(clients)[::3]:
            equal(c('CLIENT', 'KILL', 'ID', gone), 1)
            equal(c('CLIENT', 'KILL', 'ID', gone), 0)
            clients.pop(gone).close()
        c('CONFIG', 'SET', 'shards', shards)
        wait_until(lambda: listed(c, *reversed(ids), *ids, 0, -1) == sorted(clients), 60, 'each is listed once')
    for conn in clients.values():
        conn.send([('BLPOP', 'empty', 0)])
    for number, conn in clients.items():
        wait_until(lambda: c('CLIENT', 'UNBLOCK', number, 'ERROR') == 1, 60, 'client %d is unblocked' % number)
        equal(conn.read()[1][:9], b'UNBLOCKED')
    equal(c('CLIENT', 'UNBLOCK', ids[0]), 0)


if __name__ == '__main__':
    suite.main()
