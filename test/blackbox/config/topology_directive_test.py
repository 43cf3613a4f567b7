#!/usr/bin/python3
"""`topology` sets defaults, which every explicit directive overrides, and refuses what contradicts it.
A node keeps its topology, its site and its role as a witness."""
import os
import pathlib
import shutil
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, config_file, end, found_alone, member_args  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from homes import change, insist, wait_said  # noqa: E402
from queries import fails, findings, pairs  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('the topology directive')
STOCK = {'appendonly': 'no', 'appendfsync': 'everysec', 'cluster-shared-settings': 'no', 'cluster-home-keys': '',
         'cluster-replication-factor': 'all', 'cluster-grace-ms': '60000'}
CLUSTER = {**STOCK, 'appendonly': 'yes', 'cluster-shared-settings': 'yes'}
CONSISTENT = {**CLUSTER, 'appendfsync': 'always', 'cluster-home-keys': '*'}
PARTITIONED = {**CLUSTER, 'cluster-replication-factor': '2', 'cluster-grace-ms': '300000'}


def settings(server):
    with server.conn() as c:
        return {name: c('CONFIG', 'GET', name)[1].decode() for name in STOCK}


def lone_member(t, *args, **how):
    """Its only seed is a node that is down."""
    return found_alone(t.start([*member_args(1, seeds=[servers.free_port()]), '--cluster-start-wait-ms', 0, *args],
                               start=False, **how))


def refuses(t, reason, *args):
    try:
        t.start(args)
    except servers.ServerFailed as error:
        true('status 1 ' in str(error) and reason in str(error), str(error))
    else:
        true(False, 'it starts with %r' % (args,))


@suite.test
def each_topology_has_its_defaults(t):
    equal(settings(t.start()), STOCK)
    equal(settings(t.start(['--topology', 'single'])), {**STOCK, 'appendonly': 'yes'})
    for name, wanted in ('consistent', CONSISTENT), ('active-active', CLUSTER), ('partitioned', PARTITIONED):
        s = lone_member(t, '--topology', name)
        equal(settings(s), wanted, name)
        equal(s.conn()('CONFIG', 'GET', 'topology'), [b'topology', name.encode()])
        true(b'immutable' in s.conn().call('CONFIG', 'SET', 'topology', 'custom')[1], 'it is fixed')
        s.kill()


@suite.test
def a_directive_wins_in_any_order_and_from_any_source(t):
    wanted = {**CONSISTENT, 'appendonly': 'no', 'appendfsync': 'everysec', 'cluster-home-keys': 'lock:*'}
    lines = 'appendonly no\nappendfsync everysec\ncluster-home-keys lock:*\n'
    flags = ('--appendonly', 'no', '--appendfsync', 'everysec', '--cluster-home-keys', 'lock:*')
    variables = {'WEFT_APPENDONLY': 'no', 'WEFT_APPENDFSYNC': 'everysec', 'WEFT_CLUSTER_HOME_KEYS': 'lock:*'}
    for text, env, args in ((lines + 'topology consistent', {}, ()),
                            (lines, {'WEFT_TOPOLOGY': 'consistent'}, ()),
                            ('topology partitioned', variables, ('--topology', 'consistent')),
                            ('topology consistent', {}, flags)):
        with tempfile.NamedTemporaryFile('w') as file:
            print(text, file=file, flush=True)
            s = lone_member(t, *args, config=file.name, env=env)
        equal(settings(s), wanted, repr((text, env, args)))
        true(b'cluster-home-keys overrides topology consistent' in s.log(), 'it warns')
        s.kill()


@suite.test
def contradictions_stop_the_start(t):
    refuses(t, 'topology single is one server', '--topology', 'single', *member_args(1))
    for name in 'consistent', 'active-active', 'partitioned':
        refuses(t, 'topology %s is a cluster, and needs a cluster-node-id' % name, '--topology', name)


@suite.test
def a_consistent_node_needs_another_seed(t):
    port = servers.free_port()
    for seeds, more in (((), ()), ((port,), ()), ((port, 'localhost:%d' % port), ()),
                        (('127.0.0.2:%d' % port,), ('--cluster-announce-ip', '127.0.0.2'))):
        refuses(t, 'needs another node in cluster-seeds', '--topology', 'consistent', *member_args(1, port, seeds),
                *more)


@suite.test
def a_node_that_finds_only_itself_elects_no_home(t):
    """Only the link shows that this address is its own. A node without the topology shows when it would have a home."""
    def start(*args):
        port = servers.free_port()
        return t.start([*member_args(1, port, ['127.1:%d' % port]), *args])
    refused, control = start('--topology', 'consistent'), start('--cluster-home-keys', '*')
    wait_said(refused, b'it elects no first home')
    equal(insist(control, 'INCR', 'n'), 1)
    equal(refused.info('cluster')['cluster_home'], '0')


@suite.test
def rewrite_writes_what_differs_from_the_topology(t):
    def written(s):
        s.conn()('CONFIG', 'REWRITE')
        return [line for line in pathlib.Path(s.config).read_text().splitlines() if line.split(' ')[0] in STOCK]

    with Cluster(t, 3, prepare=config_file('topology consistent\n')) as cluster:
        cluster.settle(patterns='*')
        s = cluster.nodes[1]
        equal(written(s), [])
        cluster.call(1, 'CONFIG', 'SET', 'appendfsync', 'everysec')
        cluster.call(1, 'CONFIG', 'SET', 'cluster-replication-factor', 2)
        equal(sorted(written(s)), ['appendfsync everysec', 'cluster-replication-factor 2'])
        # Node 2 has not rewritten its file. The defaults that it starts with again are no edit.
        changed = {**CONSISTENT, 'appendfsync': 'everysec', 'cluster-replication-factor': '2'}
        wait_until(lambda: settings(cluster.nodes[2]) == changed, 10, 'node 2 has the changes')
        cluster.restart(1, 2)
        wait_until(lambda: all(settings(s) == changed for s in cluster.nodes.values()), 10, 'the changes stay')


@suite.test
def a_topology_can_replace_its_directives_node_by_node(t):
    """That is no edit, so a change at run time is not taken back."""
    directives = {'WEFT_' + name.upper().replace('-', '_'): value for name, value in CONSISTENT.items()}
    with Cluster(t, 3, env=directives) as cluster:
        cluster.settle(patterns='*')
        insist(cluster.nodes[1], 'SET', 'k', 'v')
        cluster.call(1, 'CONFIG', 'SET', 'appendfsync', 'no')
        changed = {**CONSISTENT, 'appendfsync': 'no'}
        for node, s in cluster.nodes.items():
            wait_until(lambda: settings(s) == changed, 10, 'it has the change')
            s.env = {'WEFT_TOPOLOGY': 'consistent'}
            cluster.restart(node)
            equal(insist(s, 'GET', 'k'), b'v')
            equal([settings(other) for other in cluster.nodes.values()], [changed] * 3)


def without(server, directive):
    """Stops it, and removes that option. Returns the option."""
    end(server, in_order=True)
    at = server.args.index(directive)
    option = server.args[at:at + 2]
    del server.args[at:at + 2]
    return option


def refuses_to_start(server, reason):
    def files():
        return {path.name: path.read_bytes() for path in pathlib.Path(server.dir, 'weft-data').iterdir()}
    before = files()
    server.launch()
    equal(server.process.wait(servers.PATIENCE_S), 1)
    server.kill()
    true(reason in server.log_tail(), server.log_tail())
    true(files() == before, 'its files are unchanged')


@suite.test
def a_node_keeps_its_role_on_its_own_disk_and_on_a_new_one(t):
    def each(node):
        return ['--cluster-witness', 'yes'] if node == 3 else ['--cluster-site', 'ab'[node - 1]]

    def roles():
        return [(row[b'id'], row[b'site'], b'S' in row[b'partitions'])
                for row in map(pairs, cluster.call(1, 'CLUSTER', 'PLACEMENT'))]

    with Cluster(t, 3, [*QUICK, '--topology', 'active-active'], each=each) as cluster:
        wanted = roles()
        for node, directive, remover in ((2, '--topology', 'custom'), (2, '--cluster-site', 'none'),
                                         (3, '--cluster-witness', 'no')):
            s, remedy = cluster.nodes[node], 'set it to %s to remove it' % remover
            option = without(s, directive)
            if directive == '--cluster-site':
                s.args += [directive, '']       # as from a template
            refuses_to_start(s, remedy)
            shutil.rmtree(os.path.join(s.dir, 'weft-data'))
            os.truncate(s.log_path, 0)
            s.launch()
            wait_said(s, remedy.encode())
            wait_until(lambda s=s: int(s.info()['uptime_in_seconds']) > 2, 30, 'its start wait is over')
            fails(s.conn().call('GET', 'k'), 'LOADING', 'is joining')
            true(b'CLUSTER FORGET' not in s.log(), 'it does not blame the members')
            equal([row[:2] for row in roles()], [row[:2] for row in wanted])
            s.kill()
            s.args += option
            s.start()
            cluster.settle()
            equal(roles(), wanted)

        for node, directive, remover in ((2, '--cluster-site', 'none'), (3, '--cluster-witness', 'no'),
                                         (2, '--topology', 'custom')):
            s = cluster.nodes[node]
            s.args += [directive, remover]
            cluster.restart(node)
            while directive in s.args:
                without(s, directive)
            s.start()
            cluster.settle()
        equal(roles(), [(1, b'a', True), (2, b'', True), (3, b'', True)])


@suite.test
def a_members_directory_is_served_alone_only_on_request(t):
    with Cluster(t, 2, [*QUICK, '--topology', 'active-active']) as cluster:
        s = cluster.nodes[1]
        cluster.call(1, 'SET', 'k', 'v')
        end(s, in_order=True)
        s.args = []
        refuses_to_start(s, 'belongs to a member of a cluster')
        s.args = ['--topology', 'single']
        equal(s.start().conn()('GET', 'k'), b'v')


@suite.test
def all_keys_stay_at_home_while_any_member_is_consistent(t):
    with Cluster(t, 3, ['--topology', 'consistent']) as cluster:
        insist(cluster.nodes[1], 'SET', 'k', 'v')
        for node, s in cluster.nodes.items():
            fails(s.conn().call('CONFIG', 'SET', 'cluster-home-keys', 'lock:*'), 'ERR', 'topology consistent')
            s.args += ['--topology', 'active-active']
            s.restart()
            cluster.settle(patterns='*' if node < 3 else '')
        equal(cluster.wait_equal()[b'k'][1], b'v')


@suite.test
def doctor_names_settings_that_contradict_it(t):
    def conflict(server):
        with server.conn() as c:
            return ''.join(row['summary'] for row in findings(c) if row['cause'] == 'topology-conflict')

    for name, factor in ('partitioned', 'all'), ('active-active', 2):
        s = lone_member(t, '--topology', name)
        equal(conflict(s), '')
        s.conn()('CONFIG', 'SET', 'cluster-replication-factor', factor)
        wait_for(lambda s=s: conflict(s), lambda text: 'but cluster-replication-factor' in text)
        s.kill()
    with Cluster(t, 2, ['--topology', 'consistent', '--cluster-home-keys', '@bullmq']) as cluster:
        other = cluster.nodes[2]
        wait_for(lambda: conflict(other), lambda text: 'cluster-home-keys is not *' in text)
        change(cluster, 1, '*')
        wait_for(lambda: conflict(other), '')
        cluster.call(2, 'CONFIG', 'SET', 'appendfsync', 'everysec')
        wait_for(lambda: conflict(other), lambda text: 'does not sync each write' in text)


@suite.test
def a_password_from_another_member_stays_in_its_included_file(t):
    with tempfile.TemporaryDirectory(prefix='weft-test-') as directory:
        secrets = pathlib.Path(directory, 'secrets.conf')
        secrets.touch()
        with Cluster(t, 2, ['--topology', 'active-active'], prepare=config_file('include %s\n' % secrets)) as cluster:
            links = {node: s.conn() for node, s in cluster.nodes.items()}
            equal([c('PING') for c in links.values()], [b'PONG'] * 2)
            for node, word in (1, 'word-1'), (2, 'word-2'):
                secrets.write_text('requirepass %s\n' % word)
                links[node]('CONFIG', 'SET', 'requirepass', word)
                other = links[3 - node]
                wait_for(lambda other=other, word=word: other.call('AUTH', word)[0], '+')
            links[1]('CONFIG', 'REWRITE')
            text = pathlib.Path(cluster.nodes[1].config).read_text()
            true('word-' not in text and 'user default' not in text, text)


if __name__ == '__main__':
    suite.main()
