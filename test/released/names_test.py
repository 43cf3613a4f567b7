#!/usr/bin/python3
"""Every public name of each release (VERSION/names.txt) is still accepted or shown. The other programs are taken
from build/.

    test/released/names_test.py [--server PATH] [name ...]
"""
import contextlib
import os
import re
import subprocess
import tempfile

import names
import stored
import server as servers
import web
from harness import Suite, equal, true, wait_until

suite = Suite('names of releases')
# Values for the directives that CONFIG GET does not show; 1 will do for the others. None: its release refuses it.
FILE_DIRECTIVES = {'include': [os.devnull], 'rename-command': ['LOLWUT', 'RENAMED'], 'user': ['someone', 'off'],
                   'io-threads-do-reads': ['no'], 'lua-replicate-commands': ['yes'],
                   **dict.fromkeys(('loadmodule', 'sentinel', 'storage-provider', 'tls-allowlist'))}


def lines(*kinds):
    found = set()
    for release in stored.RELEASES:
        with open(os.path.join(stored.HERE, release, 'names.txt')) as file:
            found |= {line for line in file.read().splitlines() if line.split()[0] in kinds}
    equal({line.split()[0] for line in found}, set(kinds), 'kinds in names.txt')
    return found


def released(kind):
    return sorted(line.split(' ', 1)[1] for line in lines(kind))


def run(*command, env=None):
    return subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, timeout=servers.PATIENCE_S, env={'LC_ALL': 'C', **(env or {})})


def lacking(path, strings):
    with open(path, 'rb') as file:
        program = file.read()
    return [string for string in strings if string.encode() + b'\0' not in program]


@suite.test
def commands(t):
    equal(sorted(lines('command', 'category') - names.commands(t.server)), [], 'missing')


@suite.test
def info_fields_and_metrics(t):
    missing = lines('info', 'metric', 'reply')

    def all_were_seen():
        missing.difference_update(names.shown(nodes))
        return not missing

    with contextlib.ExitStack() as stack:
        nodes = []
        for deployment in names.DEPLOYMENTS:
            if not all_were_seen():
                nodes += stack.enter_context(deployment(t))
        with contextlib.suppress(AssertionError):
            wait_until(all_were_seen, 30, 'all names', 0.3)  # metrics follow once a second
    equal(sorted(missing), [], 'missing')


@suite.test
def table_of_metrics(t):
    seen_live = {'table info ' + name.split()[-1] for name in released('info')}  # by info_fields_and_metrics
    with open(os.path.join(servers.ROOT, 'docs', 'reference', 'metrics.md')) as file:
        equal(sorted(lines('table') - seen_live - names.documented_metrics(file.read())), [], 'missing')


@suite.test
def directives(t):
    """CONFIG GET knows each of them, and the command line accepts it."""
    wanted = released('directive')
    with t.server.conn() as c:
        replies = {name: c('CONFIG', 'GET', name) for name in wanted}
    equal([name for name, reply in replies.items() if reply[:1] != [name.encode()]], [], 'missing')
    flags = []
    for name, (_, value) in replies.items():
        if value and name not in ('port', 'dir'):
            flags += ['--' + name, value.decode()]
    for name in released('file-directive'):
        if words := FILE_DIRECTIVES.get(name, [1]):
            flags += ['--' + name, *words]
    with t.start(flags).conn() as c:
        true(b'someone' in c('ACL', 'USERS'), 'the last flag took effect')


@suite.test
def variables(t):
    """An empty variable sets nothing, but in a container the server warns of every name that it does not know."""
    env = dict.fromkeys(released('variable') + ['WEFT_NOT_A_DIRECTIVE'], '')
    with tempfile.TemporaryDirectory() as directory:
        with open(directory + '/secret', 'w') as file:
            file.write('from-a-file')
        health = {'WEFT_HEALTH_SOCKET': directory + '/health'}
        env.update(health, WEFT_CONTAINER='yes', WEFT_MAXMEMORY='1gb', WEFT_MASTERAUTH_FILE=file.name)
        s = t.start(['--bind', '127.0.0.1', '--http-port', 0], env=env)
        unknown = re.findall(r'(WEFT_\w+) is ignored', s.log().decode())
        equal([name for name in unknown if name in env], ['WEFT_NOT_A_DIRECTIVE'], 'unknown variables')
        with s.conn() as c:
            equal(c('CONFIG', 'GET', 'maxmemory')[1], b'1073741824')
            equal(c('CONFIG', 'GET', 'masterauth')[1], b'from-a-file')
        for words in ([], ['ready'], ['live']):
            wait_until(lambda: run(s.binary, '--health', *words, env=health).returncode == 0, 10, '--health')


@suite.test
def variables_of_other_programs(t):
    """The server still has their names. What they do is tested with their features."""
    equal(lacking(t.options.server, released('foreign-variable')), [], 'missing')


@suite.test
def server_flags(t):
    """Those that are not directives. stored_test.py uses --verify-archive."""
    equal(sorted(lines('flag') - names.flags(run(t.options.server, '--help').stdout)), [], 'missing')
    for flag, text in (('--help', 'Usage'), ('-h', 'Usage'), ('--version', 'weft v='), ('-v', 'weft v=')):
        done = run(t.options.server, flag)
        equal((done.returncode, text in done.stdout), (0, True), flag)
    equal(t.start(['--durable']).info()['aof_enabled'], '1')


@suite.test
def flags_of_the_tools(t):
    for program in ('weft-bench', 'weft-sim'):
        # The last word stops the program before it starts any work, whether or not the flag takes a value.
        path, flags = os.path.join(servers.ROOT, 'build', program), released(program) + ['--not-a-flag']
        unknown = [flag for flag in flags
                   if re.search(f"unrecognized option '{flag}'|is ambiguous", run(path, flag, '--?', '--?').stdout)]
        equal(unknown, ['--not-a-flag'], program)
    offered = re.findall(r'^  (--[\w-]+)', run(os.path.join(servers.ROOT, 'build', 'weft-tune'), '--help').stdout, re.M)
    equal(sorted(set(released('weft-tune')) - set(offered)), [], 'missing in weft-tune')


@suite.test
def names_of_weft_admin(t):
    """Its help is printed from the tables that it parses its arguments with."""
    path = os.path.join(servers.ROOT, 'build', 'weft-admin')
    offered = re.findall(r'^  ([\w-]+)', run(path, '--help').stdout, re.M)
    equal(sorted(set(released('weft-admin')) - set(offered)), [], 'missing')
    equal(lacking(path, released('weft-admin-variable')), [], 'missing')


@suite.test
def names_from_before_the_release(t):
    """Commands no longer travel between shards, so these counters stay 0, and a pipeline always runs in order."""
    s = t.start(['--pipeline-order', 'relaxed'], shards=2)
    with s.conn() as c:
        c('MSET', *range(100))
    info = s.info('weft')
    equal([info[name] for name in ('hops', 'batches', 'borrows', 'pipeline_order')], ['0', '0', '0', 'strict'])
    true('hops=0,batches=0,borrows=0' in info['shard1'], info['shard1'])


def shard_figures(server, name):
    info = server.info('weft')
    return [int(re.search(rf'\b{name}=(\d+)', info[f'shard{i}'])[1]) for i in range(int(info['shards']))]


@suite.test
def bench_locality(t):
    """The keys of one connection all belong to the shard that serves it, or to the two others."""
    s = t.start(shards=3)
    bench = [os.path.join(servers.ROOT, 'build', 'weft-bench'), '--port', str(s.port), '--connections', '1', '--mix',
             'set', '--keys', '1000', '--requests', '300', '--pipeline', '50', '--key-size', '22', '--quiet']
    for locality, shards_with_keys in (('local', 1), ('remote', 2)):
        before = shard_figures(s, 'commands')
        done = run(*bench, '--locality', locality, '--shards', '3')
        equal(done.returncode, 0, done.stdout)
        served = [now - then >= 300 for now, then in zip(shard_figures(s, 'commands'), before)]
        has_keys = [keys > 0 for keys in shard_figures(s, 'keys')]
        equal((sum(has_keys), has_keys[served.index(True)]), (shards_with_keys, locality == 'local'), locality)
        with s.conn() as c:
            c('FLUSHALL')
    equal(run(*bench, '--locality', 'local').returncode, 2, 'without --shards')


@suite.test
def routes(t):
    s = web.start(t)
    for route in released('route'):
        method, path = route.split()
        body = web.body_of('QUIT') if method == 'POST' else None
        wait_until(lambda: web.ask(s, path, method, body, {'Content-Type': 'application/x-resp'}).status == 200, 10,
                   route)


if __name__ == '__main__':
    suite.main()
