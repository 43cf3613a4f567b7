#!/usr/bin/python3
"""Checks every cell of the table in docs/start/topology.md against real servers.

A row is a setting or a command. Each column's servers start once with all the settings that it allows, so these are
shown to work together, and once without any, for the commands. "yes" must hold on every node that holds data, and
"no" on none of them.
"""
import contextlib
import os
import re
import sys

sys.path.append(os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'support'))
import manual  # noqa: E402
import server as servers  # noqa: E402
from archives import Bucket  # noqa: E402
from cluster import QUICK, Cluster, member_args  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402

suite = Suite('topologies')
WITNESS = ('--cluster-witness', 'yes')
FACTOR = ('--cluster-replication-factor', 2)
# The options of each of three members, and the copies of a key.
CLUSTERS = {'full copies': (((), (), ()), 3), 'witness': (((), (), WITNESS), 2), 'factor': ((FACTOR,) * 3, 2)}


def table():
    """{column: {row: whether the page says yes}}, without the targets of links."""
    text = re.sub(r'\[(.*?)\]\(.*?\)', r'\1', manual.read('docs/start/topology.md'))
    head, _, *rows = ([cell.strip() for cell in line.split('|')[1:-1]] for line in re.findall(r'^\|.*', text, re.M))
    return {column: {row[0]: {'yes': True, 'no': False}[row[i]] for row in rows} for i, column in enumerate(head) if i}


@contextlib.contextmanager
def started(t, column, *args):
    """The servers that hold data."""
    if column == 'one node':
        yield [t.start(args)]
        return
    options, copies = CLUSTERS[column]
    with Cluster(t, 3, [*QUICK, *args], each=lambda node: options[node - 1]) as cluster:
        cluster.settle(copies=copies)
        if '--cluster-home-keys' in args:
            cluster.settle()
        yield [s for node, s in cluster.nodes.items() if options[node - 1] != WITNESS]


def runs(*commands, refusal):
    """A probe that sends the commands on one connection. The only error that it accepts is `refusal`."""
    def probe(server):
        with server.conn() as c:
            errors = [reply[1] for reply in (c.call(*words) for words in commands) if reply[0] == '-']
        true(all(re.search(refusal, x.decode()) for x in errors), 'errors for another reason: %r' % errors)
        return not errors
    return probe


def waits_for_token(server):
    with server.conn() as c:
        c('SET', 'cart', 'book')
        return c('SESSION', 'WAIT', c('SESSION', 'TOKEN'), 60000) == 1


def serves_replicas(server):
    with server.conn() as c:
        c('CONFIG', 'SET', 'repl-diskless-sync-delay', 0)
        c.send_raw(b'PSYNC ? -1\r\n')
        kind, text = c.read()
    true(re.match(b'FULLRESYNC' if kind == '+' else b'ERR .*only a part', text), text)
    return kind == '+'


def has_home(server):
    return server.info().get('cluster_home', '0') != '0'


def archives(server):
    wait_until(lambda: server.info()['archive_state'] in ('shipping', 'standby'), 60, 'the archive is written')
    return True


def is_causal(server):
    with server.conn() as c:
        is_set = c('CONFIG', 'GET', 'consistency')[1] == b'causal'
    return is_set and b'is not kept' not in server.log()


KEYS = ['key%d' % i for i in range(100)]    # no node with a share holds them all
COMMANDS = {
    'transactions and scripts on keys without a common `{tag}`':
        runs(('MULTI',), *(('INCR', key) for key in KEYS), ('EXEC',), ('EVAL', 'return 1', len(KEYS), *KEYS),
             refusal='CROSSSLOT'),
    'session tokens': waits_for_token,
    'Sentinel clients': runs(('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster'), refusal='unknown command'),
    '`CLIENT TRACKING ON BCAST`': runs(('CLIENT', 'TRACKING', 'ON', 'BCAST'), refusal='BCAST'),
    'Redis replicas of a node': serves_replicas,
    '`SWAPDB`': runs(('SWAPDB', 1, 2), refusal='active-active'),
    '`REPLICAOF`': runs(('REPLICAOF', '127.0.0.1', servers.free_port()), refusal='cluster|active-active'),  # last
}
# Each has its options, and a probe of whether it is in force.
SETTINGS = {
    'home keys': (lambda t: ('--cluster-home-keys', 'lock:*'), has_home),
    '`consistency causal`': (lambda t: ('--consistency', 'causal'), is_causal),
    'archive': (lambda t: Bucket(t).args, archives),
    'Redis Cluster clients': (lambda t: ('--cluster-enabled', 'yes'), runs(('CLUSTER', 'SLOTS'), refusal='disabled')),
}


def check_refused(t, column, row):
    """The last member of the column does not start with this setting. A single server ignores it."""
    options, probe = SETTINGS[row]
    if column == 'one node':
        equal(probe(t.start(options(t))), False, row)
        return
    try:
        t.start([*member_args(3), *QUICK, *CLUSTERS[column][0][-1], *options(t)])
    except servers.ServerFailed as error:
        true(re.search('needs (consistency|cluster-)', str(error)), str(error))
    else:
        true(False, 'a member starts with ' + row)


def check(t, column):
    says = table()[column]
    with started(t, column) as nodes:
        for row, probe in COMMANDS.items():
            equal(set(map(probe, nodes)), {says[row]}, row)
    allowed = [row for row in SETTINGS if says[row]]
    with started(t, column, *(word for row in allowed for word in SETTINGS[row][0](t))) as nodes:
        equal([row for row in allowed if not all(map(SETTINGS[row][1], nodes))], [], 'settings without effect')
    for row in SETTINGS.keys() - allowed:
        check_refused(t, column, row)


@suite.test
def every_row_and_column_is_checked(t):
    equal({column: set(rows) for column, rows in table().items()},
          dict.fromkeys(('one node', *CLUSTERS), {*COMMANDS, *SETTINGS}))


@suite.test
def one_node(t):
    check(t, 'one node')


@suite.test
def full_copies(t):
    check(t, 'full copies')


@suite.test
def witness(t):
    check(t, 'witness')


@suite.test
def factor(t):
    check(t, 'factor')


if __name__ == '__main__':
    suite.main()
