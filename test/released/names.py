"""Collects the public names that running servers show. Each is a line of names.txt: a kind, then the name."""
import contextlib
import functools
import re
import tempfile

import history
import stored
import loads
import masters
import topologies
import web
from cluster import QUICK, Cluster
from harness import wait_until
from queries import play
from sites import named


@contextlib.contextmanager
def deployment(t):
    """Servers for which nearly every field and metric applies: two members with an archive, and a replica."""
    with tempfile.TemporaryDirectory() as bucket:
        args = ['--shards', 2, '--appendonly', 'yes', '--maxmemory', '1gb', '--archive-url', 'file://' + bucket,
                '--maxmemory-policy', 'allkeys-lru', '--cluster-shared-settings', 'yes']
        with Cluster(t, 2, args, http=True) as cluster:
            member = cluster.nodes[1]
            replica = web.start(t, '--replicaof', '127.0.0.1', member.port, shards=2)
            with member.conn() as c:
                c.pipeline([('SET', 'string', 1, 'EX', 10000), ('GET', 'string'), ('INCR', 'string', 'extra'),
                            ('HSET', 'hash', 'f', 1), ('SADD', 'set', 1), ('ZADD', 'zset', 1, 1), ('RPUSH', 'list', 1),
                            ('JSON.SET', 'json', '$', 1), ('BF.ADD', 'filter', 1)])
            wait_until(lambda: replica.info().get('master_link_status') == 'up', 30, 'the replica is connected')
            yield [member, cluster.nodes[2], replica]
            for server in (replica, *cluster.nodes.values()):
                server.kill()


@contextlib.contextmanager
def deployment_with_a_factor(t):
    """Two members with a replication factor, home keys and archive shares, and a witness."""
    with tempfile.TemporaryDirectory() as bucket:
        args = ['--shards', 2, '--appendonly', 'yes', '--save-rdb', 'yes', '--archive-url', 'file://' + bucket,
                '--archive-lease', '1s', '--archive-interval', '200ms', '--cluster-replication-factor', 1,
                '--cluster-home-keys', 'home:*', '--cluster-zone', 'zone', '--availability-zone', 'zone']
        with Cluster(t, 3, args, first=2, http=True) as cluster:
            cluster.add(3, '--cluster-witness', 'yes')
            cluster.settle()
            wait_until(lambda: all(s.info()['archive_state'] == 'shipping' for s in cluster.nodes.values()), 60,
                       'all shares are archived')
            for server in cluster.nodes.values():
                with server.conn() as c:
                    c.pipeline([('INCR', key) for key in ('home:counter', *'abcdefgh')])
            yield list(cluster.nodes.values())
            for server in cluster.nodes.values():
                server.kill()


@contextlib.contextmanager
def deployment_with_sites(t):
    """A named cluster in two sites that has had a load, and has an index with every type of field."""
    args = ['--shards', 2, '--topology', 'active-active', '--cluster-name', 'shop', *QUICK]
    with Cluster(t, 2, args, each=named('--cluster-site', 'ab'), http=True) as cluster:
        with cluster.nodes[1].conn() as c:
            loads.load(c, loads.rdb_file(loads.rdb_strings(1)))
        play(cluster.nodes[1], history.CREATE_SEARCH + history.QUERIES[:1])
        yield list(cluster.nodes.values())
        for server in cluster.nodes.values():
            server.kill()


@contextlib.contextmanager
def deployment_with_loads(t):
    """One server that CLIENT PAUSE holds in a load, and one whose load follows a primary."""
    held, following, primary = web.start(t, shards=2), web.start(t, shards=2), masters.Puppet()
    with held.conn() as c:
        loads.load_a_part(c)
    with following.conn() as c:
        stored.follow(c, primary)
    yield [held, following]
    for server in held, following:
        server.kill()


@contextlib.contextmanager
def deployment_of(topology, t):
    args = ['--shards', 2, '--topology', topology]
    with contextlib.ExitStack() as stack:
        nodes = ([web.start(t, *args)] if topology == 'single' else
                 list(stack.enter_context(Cluster(t, 3, args, http=True)).nodes.values()))
        yield nodes
        for server in nodes:
            server.kill()


DEPLOYMENTS = (deployment, deployment_with_a_factor, deployment_with_sites, deployment_with_loads,
               *(functools.partial(deployment_of, x) for x in topologies.NAMES))


def flags(help_text):
    """Those in the usage lines of --help."""
    return {'flag ' + flag for flag in re.findall(r'--[a-z][a-z-]+', help_text.split('\n\n')[1])}


def commands(server):
    with server.conn() as c:
        return ({'command ' + name.decode() for name in c('COMMAND', 'LIST')} |
                {'category ' + name.decode() for name in c('ACL', 'CAT')})


def reply_fields(nodes):
    """'reply COMMAND FIELD' for LOAD STATUS and FT.INFO."""
    found = set()
    for server in nodes:
        with server.conn() as c:
            found |= {'reply load|status ' + field for field in loads.status(c)}
            kind, indexes = c.call('FT._LIST')      # refused during a load
            for _, index in () if kind == '-' else indexes:
                found |= {'reply ft.info ' + field.decode() for field in c('FT.INFO', index)[::2]}
    return found


def info_fields(nodes):
    """'info SECTION FIELD', and 'info SECTION FIELD PART' for lines such as db0:keys=1,expires=0."""
    found = set()
    for server in nodes:
        with server.conn() as c:
            text = c('INFO', 'everything').decode()
        for line in filter(None, text.split('\r\n')):
            if line.startswith('# '):
                section = line[2:]
                continue
            field, _, value = line.partition(':')
            field = re.sub(r'^(cmdstat|errorstat|latency_percentiles_usec)_.*', r'\1_*', field)
            found.add(f'info {section} {field}')
            found |= {f'info {section} {field} {part}' for part in re.findall(r'(?:^|,)([a-z][\w.-]*)=', value)}
    return found


def metrics(nodes):
    """'metric NAME', and 'metric NAME LABEL' for each of its labels."""
    found = set()
    for server in nodes:
        for name, labels in re.findall(r'^(\w+)(\{.*\})? ', web.ask(server, '/metrics').body.decode(), re.M):
            found.add('metric ' + name)
            found |= {f'metric {name} {label}' for label in re.findall(r'[{,](\w+)="', labels)}
    return found


def shown(nodes):
    return info_fields(nodes) | metrics(nodes) | reply_fields(nodes)


def documented_metrics(page):
    """From docs/reference/metrics.md, which is generated from the server's table of metrics. It also has the names
    that are sent to Datadog, and those that appear only in rare states, such as while a snapshot is loaded."""
    found = set()
    for line in page.splitlines():
        for kind, cell in zip(('info', 'prometheus', 'datadog', 'recorder'), line.split('|')[-5:-1]):
            if name := re.match(r' `([\w.]+)', cell):
                found.add(f'table {kind} {name[1]}')
    return found
