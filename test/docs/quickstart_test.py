#!/usr/bin/python3
"""Runs the commands of README.md and of the manual's quick starts, and checks the output that the pages show.

manual.py says which blocks are quick starts. Those that need root, a container engine or minutes are run by the long
tests in LONG_TESTS. A quick start that no test runs fails this suite.
"""
import functools
import importlib
import json
import os
import re
import socket
import subprocess
import sys
import time
import types

TESTS = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path += [os.path.join(TESTS, name) for name in ('', 'support', 'kubernetes', 'tcl', 'blackbox/archive')]
import manual  # noqa: E402
import npm  # noqa: E402
import resp  # noqa: E402
import server as servers  # noqa: E402
import suite as redis_source  # noqa: E402
import topologies  # noqa: E402
from admin import Admin, Suite  # noqa: E402
from harness import equal, true, wait_for, wait_until  # noqa: E402
from mock_store import MockStore  # noqa: E402
from reader import Reader, without_comment  # noqa: E402
from settling import settle  # noqa: E402

LONG_TESTS = 'newcomer', 'deb_test', 'api_test'  # make newcomer, make deb-test, make kubernetes
suite = Suite('quick starts')


def follows(page, *first_words):
    """Declares a test that gets a Reader and these blocks of the page. It fails unless it types all their commands."""
    blocks = [manual.block(page, words) for words in first_words]

    def declare(function):
        @functools.wraps(function)
        def test(t):
            reader = Reader(t.options.server)
            try:
                function(t, reader, *blocks)
            finally:
                reader.close()
            for block in blocks:
                if block.text not in reader.typed:
                    equal([x for x in block.commands if x not in reader.typed], [], 'not run from ' + page)
        return suite.test(test)
    return declare


def prompted(reader, lines, prompt):
    """The commands of a transcript without their prompts, and the lines that it shows as output."""
    reader.typed.update(lines)
    return ([re.sub(prompt, '', x, count=1) for x in lines if re.match(prompt, x)],
            [x for x in lines if not re.match(prompt, x)])


def listens(port):
    with socket.socket() as s:
        return s.connect_ex(('127.0.0.1', port)) == 0


def start_redis(t, reader, port):
    return t.start(binary=servers.find_reference(), port=reader.ports[port], args=['--repl-diskless-sync-delay', 0])


def start_cluster(reader, more_args=''):
    """`make cluster`: its process, and the ports of its nodes."""
    first = servers.free_port(3)
    ports = first, first + 1, first + 2
    reader.clone()
    reader.env['ARGS'] = '--port %d %s' % (first, more_args)
    command = manual.inline('README.md', 'make cluster')
    process = reader.start(command, lambda: is_linked(reader, ports))
    return process, ports


def is_linked(reader, ports):
    return all(info.get('cluster_state') == 'serving' and sum('link=up' in x for x in info.values()) == len(ports) - 1
               for info in map(reader.info, ports))


def wait_for_upload(reader):
    now_ms = time.time() * 1000 + 1
    wait_until(lambda: int(reader.info().get('archive_newest_time_ms', 0)) > now_ms, 10, 'the archive has everything')


@suite.test
def every_quick_start_is_run_by_a_test(t):
    for name in *LONG_TESTS, 'backup_test', 'lifecycle_test':
        importlib.import_module(name)
    blocks = [x for page in manual.pages() for x in manual.quick_starts(page, manual.read(page))]
    equal(['%s:%d' % (x.page, x.line) for x in blocks if x not in manual.taken], [], 'blocks that no test runs')
    headings = {x.heading for page in manual.pages() for x in manual.parse(page, manual.read(page))}
    equal(manual.HEADINGS - headings, set(), 'headings in manual.py that the manual no longer has')


@suite.test
def new_blocks_are_noticed(t):
    page = ('# Title\n\n    one \\\n        two\n    three\n\n```sh\n# four\n```\n\n- a list\n    goes on\n\n'
            '## Details\n\n    five\n\n## Quick start\n\n    six\n')
    equal([x.commands for x in manual.quick_starts('a new page', page)],
          [['one \\\n    two', 'three'], ['# four'], ['six']])
    equal(len(manual.quick_starts('README.md', page)), 4)
    page = '# Title\n\n## Details\n\n    one\n\nOr:\n\n    two\n'
    equal([x.text for x in manual.quick_starts('a new page', page)], ['one\n'])


@follows('README.md', 'make run', '$ redis-cli\n', '$ redis-cli --raw')
def readme(t, reader, make, session, diagnostics):
    run, test, *other_tiers = make.commands
    true(without_comment(test) in manual.read('.ci/run').split('\n'), 'CI runs `%s`, which runs this suite' % test)
    reader.typed.update((test, *other_tiers))  # these would run this suite again
    reader.clone()
    server = reader.start(run)

    (cli,), transcript = prompted(reader, session.commands, r'\$ ')
    commands, shown = prompted(reader, transcript, r'127\.0\.0\.1:6379(\(TX\))?> ')
    said = reader.session(commands, cli).splitlines()
    equal(said[:len(shown)], shown)
    equal(said[len(shown)], '# Weft', 'the reply that the page leaves out')
    wait_until(lambda: reader.info()['shards'] == '4', 10, 'four shards')

    (doctor, top, console), _ = prompted(reader, diagnostics.commands, r'\$ ')
    true(reader.run(doctor) and reader.run(top), 'DOCTOR and TOP answer')
    reader.stop(server)
    reader.start(console)
    url = re.search(r'http://\S+/', console)[0]
    true('<html' in reader.run('curl -fsS ' + url), 'the console')
    wait_until(lambda: 'redis_up 1' in reader.run('curl -sS %smetrics' % url), 10, 'metrics', 0.1)


@follows('docs/operate/operating.md', 'weft-server  ')
def operating(t, reader, starting):
    plain, with_file, piped, usage = starting.commands
    reader.write('etc/weft/weft.conf', 'maxmemory 1mb\nmaxclients 77\n')
    for command, port, maxmemory in (plain, 6379, 0), (with_file, 7000, 2 << 30), (piped, 6379, 1 << 30):
        server = reader.start(command, lambda: reader.serves(port))
        info = reader.info(port)
        equal((int(info['maxmemory']), info['maxclients'] == '77'), (maxmemory, command == with_file), command)
        reader.stop(server, port)
        true(os.listdir(reader.path('weft-data')), 'the data is in ./weft-data')
    true('maxmemory-policy' in reader.run(usage), 'the directives')


@follows('docs/develop/json.md', 'JSON.SET')
def json_documents(t, reader, session):
    reader.start('weft-server')
    reader.typed.update(session.commands)
    lines = [line.partition('  # ') for line in session.commands]
    said = reader.session([command.strip() for command, _, _ in lines], 'redis-cli')
    equal(said.splitlines(), [shown or 'OK' for _, _, shown in lines])


@follows('docs/develop/bloom.md', '> BF.RESERVE')
def bloom_filters(t, reader, session):
    reader.start('weft-server')
    commands, shown = prompted(reader, session.commands, '> ')
    equal(reader.session(commands, 'redis-cli').splitlines(), shown)


@follows('docs/develop/search.md', '> FT.CREATE')
def search(t, reader, session):
    reader.start('weft-server')
    commands, shown = prompted(reader, session.commands, '> ')
    equal(reader.session(commands, 'redis-cli').splitlines(), shown)


def check_semantic_cache(t, reader, cache, program, session, topology):
    """The second run goes through another node, if there is one."""
    source, installed = os.path.join(TESTS, 'apps', 'langchain'), os.path.join(manual.ROOT, 'build', 'langchain')
    locked = json.loads(manual.read('test/apps/langchain/package.json'))['dependencies']
    named = dict(word.rsplit('@', 1) for word in manual.inline(cache.page, 'npm ').split()[2:])
    equal(named, {name: locked[name] for name in named}, 'the versions on the page')
    npm.install(source, installed)
    os.symlink(installed + '/node_modules', reader.path('node_modules'))
    reader.write('cache.mjs', reader.localize(cache.text))
    reader.write('ask.mjs', reader.localize(program.text))
    (command,), shown = prompted(reader, session.commands, r'\$ ')
    with topologies.start(t.options.server, topology, 2, port=reader.ports[6379]) as first:
        equal(reader.run(command).splitlines(), shown)
        second = first if topology == 'single' else first.peers[0]
        wait_for(lambda: reader.ask(second.port, 'FT.SEARCH', 'replies', '*', 'LIMIT', 0, 0), [2], 'the entries')
        equal(reader.run('REDIS_URL=redis://127.0.0.1:%d %s' % (second.port, command)).splitlines(),
              [line for line in shown if line != '(calling the model)'])
        equal([reader.ask(6379, 'TTL', key) > 0 for key in reader.ask(6379, 'KEYS', 'reply:*')], [True, True])


SEMANTIC_CACHE = 'docs/develop/semantic-cache.md', 'import { BaseCache', 'import { SimpleChatModel', '$ node'


@follows(*SEMANTIC_CACHE)
def semantic_cache_on_one_node(t, reader, *blocks):
    check_semantic_cache(t, reader, *blocks, 'single')


@follows(*SEMANTIC_CACHE)
def semantic_cache_in_active_active(t, reader, *blocks):
    check_semantic_cache(t, reader, *blocks, 'active-active')


@follows('docs/operate/eviction.md', 'maxmemory')
def eviction(t, reader, directives):
    reader.write('weft.conf', reader.localize(directives.text))
    reader.start('weft-server weft.conf')
    info = reader.info()
    equal((int(info['maxmemory']), info['maxmemory_policy']), (4 << 30, 'allkeys-lfu'))


@follows('docs/operate/restoring.md', 'weft-server /etc/weft/weft.conf --import /backup/backup')
def backup(t, reader, restore):
    start, save = restore.commands
    reader.write('etc/weft/weft.conf', 'repl-diskless-sync-delay 0\n')
    plain = 'weft-server /etc/weft/weft.conf'
    server = reader.start(plain)
    reader.run('redis-cli SET greeting hello; mkdir backup; cd backup; %s; cd ..'
               % manual.inline('docs/operate/backup.md', 'redis-cli --rdb'))
    reader.run('redis-cli SET greeting later')
    reader.stop(server)
    server = reader.start(start)
    equal(reader.run(save), 'OK')
    reader.ask(6379, 'SHUTDOWN', 'NOSAVE')
    server.wait(servers.PATIENCE_S)
    reader.start(plain)
    equal(reader.ask(6379, 'GET', 'greeting'), b'hello')


@follows('docs/operate/object-stores.md', 'weft-server --topology')
def archive_in_s3(t, reader, start):
    with MockStore(bucket='my-bucket') as store:
        reader.env.update(store.env, AWS_ENDPOINT_URL=store.endpoint)
        server = reader.start(*start.commands)
        reader.run('redis-cli SET greeting hello')
        wait_for_upload(reader)
        reader.stop(server)
        reader.run('rm -r weft-data')
        reader.start(*start.commands)
        equal(reader.ask(6379, 'GET', 'greeting'), b'hello')


@follows('docs/operate/archive.md', 'mkdir')
def archive_in_a_directory(t, reader, story):
    # The page's sleeps suffice on an idle machine. On a busy one, the test also waits for what they are meant for.
    for command in story.commands:
        said = reader.run(command)
        if command.endswith('&'):
            wait_until(reader.serves, 10, 'the server starts')
        elif ' SET ' in command:
            wait_for_upload(reader)
        elif 'kill' in command:
            wait_until(lambda: not listens(reader.ports[6379]), 10, 'the server is gone')
    equal(said, '"hello"')


@follows('README.md', 'redis-cli -p 7001')
def readme_three_nodes(t, reader, story):
    def type_at_prompt(words):
        prompts = cluster.output().count('> ')
        print(words, file=cluster.stdin, flush=True)
        wait_until(lambda: cluster.output().count('> ') > prompts, 10, words)

    cluster, ports = start_cluster(reader)
    reader.names = dict(zip(('7001', '7002', '7003'), ports))
    wait_until(lambda: '> ' in cluster.output(), 10, 'the prompt')
    for command in story.commands:
        reader.run(command)
        then = re.search('then type: (.*)', command)
        # A person types more slowly than the nodes replicate.
        if then and then[1] == 'heal':
            type_at_prompt(then[1])
            wait_until(lambda: all(reader.ask(x, 'GET', 'visits') == b'12' for x in ports), 10, 'they converge')
        elif then:
            wait_until(lambda: all(reader.ask(x, 'EXISTS', 'visits') for x in ports), 10, 'the key replicates')
            type_at_prompt(then[1])


@follows('docs/start/topology.md', 'make cluster')
def topology(t, reader, start):
    first = servers.free_port(3)
    reader.clone()
    reader.env['ARGS'] = '--port %d' % first
    ports = range(first, first + 3)
    cluster = reader.start(*start.commands, lambda: is_linked(reader, ports))
    wait_until(lambda: '> ' in cluster.output() and all(reader.info(x)['cluster_home'] != '0' for x in ports), 30,
               'a home is elected')
    equal([reader.ask(x, 'SET', 'leader', x, 'NX') for x in ports], [b'OK', None, None])


@follows('docs/operate/replication.md', 'weft-server')
def replication_set_it_up(t, reader, start):
    command, = start.commands
    seeds = re.findall(r'[\d.]+:16379', command)
    ports, links = ([servers.free_port() for _ in seeds] for _ in range(2))
    reader.env['SECRET'] = 'sixteen or more characters'
    for node, (port, link) in enumerate(zip(ports, links), 1):
        # Each node has a machine of its own in the manual, and a directory and ports of its own here.
        os.mkdir(reader.path(str(node)))
        reader.env.update(WEFT_PORT=str(port), WEFT_DIR=str(node))
        reader.names = {**{seed: '127.0.0.1:%d' % x for seed, x in zip(seeds, links)},
                        '16379': link, '-id 1': '-id %d' % node}
        reader.start(command, lambda: listens(port))
    wait_until(lambda: is_linked(reader, ports), 20, 'the nodes form a cluster', 0.1)
    reader.ask(ports[0], 'SET', 'greeting', 'hello')
    wait_until(lambda: reader.ask(ports[2], 'GET', 'greeting') == b'hello', 10, 'the key replicates')


@follows('docs/operate/sites.md', 'make cluster')
def two_sites_on_one_machine(t, reader, start):
    first = servers.free_port(4)
    reader.clone()
    reader.env['ARGS'] = '--port %d' % first
    ports = range(first, first + 4)
    cluster = reader.start(*start.commands, lambda: is_linked(reader, ports))
    wait_until(lambda: '> ' in cluster.output(), 30, 'the prompt')
    equal([reader.info(x)['cluster_site'] for x in ports], list('aabb'))
    true(int(re.search(r'round_trip_us=(\d+)', reader.info(first)['site1'])[1]) >= 80000, 'the delay')
    print(manual.inline(start.page, 'cut b'), file=cluster.stdin, flush=True)
    wait_until(lambda: 'reachable=0' in reader.info(first)['site1'], 30, 'site b is cut off')
    equal([reader.ask(x, 'INCR', 'visits') for x in ports[::2]], [1, 1])
    print('heal', file=cluster.stdin, flush=True)
    wait_until(lambda: all(reader.ask(x, 'GET', 'visits') == b'2' for x in ports), 30, 'they converge')


@follows('docs/operate/sites.md', 'weft-server', 'weft-admin')
def two_regions(t, reader, start, check):
    command, = start.commands
    seeds = re.findall(r'[\w.-]+:16379', command)
    ports, links = ([servers.free_port() for _ in seeds] for _ in range(2))
    reader.env['SECRET'] = 'sixteen or more characters'
    for node, (port, link, seed) in enumerate(zip(ports, links, seeds), 1):
        os.mkdir(reader.path(str(node)))
        reader.env.update(WEFT_PORT=str(port), WEFT_DIR=str(node))
        reader.names = {**{seed: '127.0.0.1:%d' % x for seed, x in zip(seeds, links)},
                        '16379': link, '-id 1': '-id %d' % node, '-site eu': '-site ' + seed[:2]}
        reader.start(command, lambda: listens(port))
    settle({x: types.SimpleNamespace(conn=functools.partial(resp.Conn, x)) for x in ports}, copies=4)
    reader.names = {'weft-admin -h eu-1': '%s -p %d' % (Admin(t).words[0], ports[0])}
    status, = check.commands
    reader.typed.add(status)
    wait_for(lambda: reader.run(status + ' || true'),  # on a busy machine DOCTOR has findings
             lambda said: len(re.findall('Site (?:eu|us): nodes 2,.* would cost no data', said)) == 2, 'the status')


@follows('docs/start/production.md', 'printf', 'cluster-node-id', 'export', 'redis-cli --tls')
def production(t, reader, secrets, configuration, check, backup):
    # Each machine is a loopback address here, with a directory of its own.
    nodes = 1, 2, 3
    reader.names = {'10.0.0.': '127.0.0.', '16379': servers.free_port()}
    for command in secrets.commands:
        reader.run(command)
    install = manual.inline(secrets.page, 'sudo install')
    reader.run('mkdir -p /etc/weft; ' + manual.replace(install, 'sudo install -o weft', 'install'))
    reader.typed.add(configuration.text)
    for node in nodes:
        lines = configuration.commands
        text = '\n'.join([x.removesuffix('1') + str(node) for x in lines[:4]] + lines[4:])
        reader.write('%d/weft.conf' % node, reader.localize(manual.replace(text, '/var/lib/weft', str(node))))
        reader.start('env -u WEFT_PORT weft-server %d/weft.conf' % node, lambda: True)
    for node in nodes:
        probe = 'curl -fs http://10.0.0.%d:8379/health/ready >/dev/null && echo ready || true' % node
        wait_until(lambda: reader.run(probe) == 'ready', 30, 'node %d is ready' % node, 0.1)
    for command in check.commands + backup.commands:
        reader.run(command)
    true('greeting' in reader.read('backup.rdb'), 'the backup has the key')
    members = reader.run('redis-cli --tls --cacert ca.crt CLUSTER NODES')
    true(all('127.0.0.%d:' % node in members for node in nodes), members)
    true('NOAUTH' in reader.run('env -u REDISCLI_AUTH redis-cli --tls --cacert ca.crt PING || true'), 'the password')


@follows('docs/operate/placement.md', 'redis-cli CONFIG SET')
def placement(t, reader, story):
    _, ports = start_cluster(reader, '--' + manual.inline(story.page, 'topology'))
    reader.names = {'redis-cli': 'redis-cli -p %d' % ports[0]}
    nodes = {x: types.SimpleNamespace(conn=functools.partial(resp.Conn, reader.ports.get(x, x))) for x in ports}
    settle(nodes, copies=2)
    reader.ask(ports[0], 'SET', 'greeting', 'hello')
    set_factor, look = story.commands
    reader.run(set_factor)
    settle(nodes, copies=3)
    wait_until(lambda: 'cluster_partitions_moving:0' in reader.run(look), 10, 'nothing moves any more')
    equal([reader.ask(x, 'GET', 'greeting') for x in ports], [b'hello'] * 3)


@follows('docs/operate/home-keys.md', 'topology')
def home_keys(t, reader, setting):
    reader.typed.add(setting.text)
    _, ports = start_cluster(reader, ' '.join('--' + line for line in setting.commands))
    wait_until(lambda: all(reader.info(x)['cluster_home'] != '0' for x in ports), 30, 'a home is elected')
    equal([reader.ask(x, 'SET', 'lock:a', x, 'NX') for x in ports], [b'OK', None, None])


@follows('docs/develop/causal.md', 'node1>')
def consistency(t, reader, transcript):
    _, ports = start_cluster(reader)
    # Nodes that found a cluster together agree on its ID a moment after they serve, and a token names that ID.
    wait_until(lambda: len({reader.ask(x, 'CLUSTER', 'MYID')[:16] for x in ports}) == 1, 10, 'one cluster ID')
    first, rest = prompted(reader, transcript.commands, 'node1> ')
    second, (token, reply) = prompted(reader, rest, 'node2> ')
    said = reader.session(first, 'redis-cli -p %d' % ports[0]).splitlines()
    reader.names = {token.strip('"'): said[-1].strip('"')}
    wait_until(lambda: reader.session(second, 'redis-cli -p %d' % ports[1]) == reply, 10, 'node 2 catches up')
    equal(reader.ask(ports[1], 'GET', 'cart:7'), b'book')


@follows('docs/reference/procedures.md', 'weft-server --port', '$ redis-cli', 'old>')
def migration_in(t, reader, start, watch, switch):
    start_redis(t, reader, 6379)
    reader.names = {'old.example': '127.0.0.1'}
    reader.run('mkdir -p /srv/weft; redis-cli SET before sync')
    reader.start(*start.commands, lambda: reader.info(6380).get('master_link_status') == 'up')
    reader.run('redis-cli SET after sync')

    (command,), shown = prompted(reader, watch.commands, r'\$ ')
    said = reader.run(command)
    for line in shown:
        true(re.search('^%s$' % re.sub(r'(?<=offset:)\d+', r'\\d+', line), said, re.M), line)

    offset = None
    for line in switch.commands:
        (command,), _ = prompted(reader, [line], '(old|new)> ')
        send = functools.partial(reader.session, [command], 'redis-cli -p %d' % (6379 if line[:3] == 'old' else 6380))
        if line.startswith('old> INFO'):
            offset = int(re.search(r'master_repl_offset:(\d+)', send())[1])
        elif line.startswith('new> INFO'):
            wait_until(lambda: int(re.search(r'slave_repl_offset:(\d+)', send())[1]) >= offset, 10, 'it catches up')
        else:
            send()
    equal((reader.ask(6380, 'MGET', 'before', 'after'), reader.ask(6380, 'INCR', 'new')), ([b'sync', b'sync'], 1))


@follows('docs/start/leaving.md', 'redis-cli -p NEW')
def migration_out(t, reader, steps):
    reader.start('weft-server --repl-diskless-sync-delay 0')
    reader.run('redis-cli SET greeting hello; redis-cli CONFIG SET requirepass PASSWORD')
    start_redis(t, reader, 6380)
    reader.names = {'NEW': reader.ports[6380], 'WEFT': reader.ports[6379], 'weft-host': '127.0.0.1'}
    for command in steps.commands:
        reader.run('export REDISCLI_AUTH=PASSWORD' if '-p WEFT' in command else 'unset REDISCLI_AUTH')
        if '# until' in command:
            wait_until(lambda: command.split()[-1] in reader.run(command), 10, command, 0.1)
        elif ' WAIT ' in command:
            wait_until(lambda: reader.run(command) == '(integer) 1', 10, command)
        else:
            equal(reader.run(command), 'OK', command)
    equal((reader.ask(6380, 'GET', 'greeting'), reader.ask(6380, 'INCR', 'new')), (b'hello', 1))


@follows('docs/operate/monitoring.md', 'weft-server --http-port')
def monitoring(t, reader, block):
    start, scrape = block.commands
    reader.start(start)
    wait_until(lambda: 'redis_up 1' in reader.run(scrape), 10, 'metrics', 0.1)


@follows('docs/operate/exporters.md', 'CLIENT TRACE')
def exporters(t, reader, block):
    reader.start('weft-server')
    equal(reader.session(block.commands).splitlines(), ['OK', '(nil)'])


@follows('docs/operate/inspecting.md', 'redis-cli')
def inspecting(t, reader, block):
    reader.start('weft-server')
    hot_keys, delayed, history = map(reader.run, block.commands)
    true(hot_keys and delayed and 'connected_clients' in history, history)


@follows('docs/operate/troubleshooting.md', 'redis-cli')
def troubleshooting(t, reader, block):
    reader.start('weft-server')
    text, findings, _ = map(reader.run, block.commands)
    true(text, 'DOCTOR answers')
    true(isinstance(json.loads(findings), (list, dict)), findings)
    true(reader.info()['weft_version'] in reader.read('weft-report.txt'), 'the report names the version')


@follows('docs/operate/security.md', 'cat > users.acl')
def security_users(t, reader, block):
    write, start = block.commands
    reader.run(write)
    reader.start(start, lambda: listens(reader.ports[6379]))
    cli = manual.inline(block.page, 'redis-cli --user')
    wait_until(lambda: 'PONG' in reader.run('echo app-password | %s PING || true' % cli), 10, 'app logs in')
    true(reader.session(['app-password', 'SET app:1 a'], cli).endswith('OK'), 'app writes its keys')
    true('NOPERM' in reader.run('echo app-password | %s GET other:1 || true' % cli), 'app reads no others')
    true('NOAUTH' in reader.run('redis-cli PING || true'), 'the default user is off')


@follows('docs/operate/tls.md', 'curve=', 'weft-server --port 0', 'redis-cli --tls', 'redis.Redis')
def security_tls(t, reader, certificates, start, cli, python):
    for command in certificates.commands:
        reader.run(command)
    reader.start(*start.commands, lambda: listens(reader.ports[6380]))
    wait_until(lambda: 'PONG' in reader.run(cli.text.strip() + ' PING || true'), 10, 'the server serves')
    equal(reader.session(['SET greeting hello'], *cli.commands), 'OK')
    reader.write('client.py', 'import redis\nprint(%s.get("greeting"))' % reader.localize(python.text).strip())
    equal(reader.run(sys.executable + ' client.py'), "b'hello'")
    true(not listens(reader.ports[6379]), 'the server is TLS-only')


@follows('docs/develop/clients.md', 'import redis', 'const Redis', 'Sidekiq', 'redisContext')
def clients_by_language(t, reader, python, javascript, ruby, c):
    modules, hiredis = os.path.join(manual.ROOT, 'build', 'client-node'), redis_source.hiredis()
    npm.install(os.path.join(TESTS, 'clients', 'node'), modules)
    reader.env['NODE_PATH'] = modules + '/node_modules'
    reader.write('client.py', reader.localize(python.text))
    reader.write('client.js', reader.localize(javascript.text))
    reader.write('client.rb', 'require "sidekiq"\n%sSidekiq.redis { |r| r.set("greeting", "hello", ex: 60) }'
                 % reader.localize(ruby.text))
    reader.write('client.c', '#include "hiredis.h"\nint main(void) {\n%sreturn !reply; }' % reader.localize(c.text))
    parts = [hiredis + '/%s.c' % x for x in ('alloc', 'async', 'hiredis', 'net', 'read', 'sds')]
    subprocess.run(['gcc', '-w', '-I', hiredis, '-o', 'client', 'client.c', *parts], cwd=reader.dir, check=True)
    reader.start('weft-server')
    for command in sys.executable + ' client.py', 'node client.js', 'ruby client.rb', './client':
        with resp.Conn(reader.ports[6379]) as watcher:
            watcher('CONFIG', 'SET', 'notify-keyspace-events', 'Kg')
            watcher('SUBSCRIBE', '__keyspace@0__:greeting')
            reader.run(command)
            true('expire' in str(watcher.read()), command + ' sets the key with a TTL')


@follows('docs/develop/cluster-clients.md', 'weft-server')
def cluster_clients(t, reader, block):
    start, write = block.commands
    reader.start(start)
    equal((reader.run(write), reader.info()['cluster_enabled']), ('OK', '1'))


@follows('docs/develop/scripts.md', 'local function hit')
def scripts(t, reader, limiter):
    reader.start('weft-server')
    with resp.Conn(reader.ports[6379]) as c:
        equal([c('EVAL', limiter.text, 2, *keys, 3600000) for keys in ('ab', 'ca', 'cd', 'ab')], [1, 2, 2, 3])
        true(c('PTTL', 'd') > 0, 'a counter gets a TTL')
    reader.typed.update(limiter.commands)  # EVAL has run all its lines


@follows('docs/develop/recipes.md', 'SET session', 'SESSION TOKEN', 'SET lock', 'EVAL', 'XGROUP', 'XREADGROUP')
def clients_recipes(t, reader, session, token, lock, unlock, produce, work):
    reader.start('weft-server')
    equal(reader.session(session.commands).splitlines(), ['OK', r'"{\"user\":7}"', '(integer) 1'])

    get_token, wait = token.commands
    reader.names = {'<token>': reader.session([get_token])}
    equal(reader.session([wait]), '(integer) 1')

    for holder, block, reply in (('a', lock, 'OK'), ('b', unlock, '(integer) 0'), ('b', lock, '(nil)'),
                                 ('a', unlock, '(integer) 1')):
        reader.names = {'<token>': holder}
        equal(reader.session(block.commands), reply, block.text)
        reader.ask(6379, 'PERSIST', 'lock:report')  # however slow the machine is

    reader.names = {'<id>': reader.session(produce.commands).splitlines()[-1]}
    said = reader.session(work.commands)
    true(reader.names['<id>'] in said and said.endswith('(integer) 1'), said)
    equal(reader.session(['XLEN jobs']), '(integer) 0')
    equal(reader.session(['XPENDING jobs workers - + 10']), '(empty array)')


if __name__ == '__main__':
    suite.main()
