#!/usr/bin/python3
"""The telemetry actor and its flight recorder, as METRICS shows them; the alert rules, as promtool plays them."""
import ctypes
import json
import os
import pathlib
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import resp  # noqa: E402
import server as servers  # noqa: E402
import web  # noqa: E402
from cluster import Cluster  # noqa: E402
from harness import Skip, Suite, equal, true, wait_until  # noqa: E402

sys.path.insert(0, os.path.join(servers.ROOT, 'tools'))
import gen_metrics  # noqa: E402

suite = Suite('metrics')


def history(c, *names, since=0):
    flat = c('METRICS', 'HISTORY', 'SECONDS', since, *names)
    return {name.decode(): values for name, values in zip(flat[::2], flat[1::2])}


def await_sum(c, name, wanted):
    wait_until(lambda: sum(history(c, name)[name]) >= wanted, 10, '%d %s are recorded' % (wanted, name), 0.1)
    equal(sum(history(c, name)[name]), wanted, name)


@suite.spread_test
def seconds_add_up_to_info(t):
    """Also while shards come and go, and with more commands in use than one sample has histograms of."""
    server = t.start(shards=4)
    clients = [server.conn() for _ in range(4)]
    names = ('TYPE TTL PTTL EXISTS STRLEN LLEN SCARD ZCARD HLEN XLEN PFCOUNT BITCOUNT EXPIRETIME PEXPIRETIME HKEYS '
             'HVALS HGETALL SMEMBERS SRANDMEMBER HRANDFIELD ZRANDMEMBER DUMP TOUCH PERSIST LPOP RPOP SPOP').split()
    for shards in 1, 3:
        for i, c in enumerate(clients):
            c.pipeline([['SET', 'k%d' % i, 'v'], ['GET', 'k%d' % i]] * 50 + [[name, 'none'] for name in names])
        await_sum(c, 'keyspace_hits', int(server.info()['keyspace_hits']))
        c('CONFIG', 'SET', 'shards', shards)
    info = server.info()
    for name in 'keyspace_hits', 'keyspace_misses':
        await_sum(c, name, int(info[name]))
    await_sum(c, 'connections', int(info['total_connections_received']))

    def all_are_timed():
        rows = history(c, 'commands', 'latency', 'shards')
        return rows['shards'][-1] == 3 and sum(map(sum, rows['latency'])) == sum(rows['commands'])
    wait_until(all_are_timed, 15, 'each command is in the histogram', 0.1)
    rows = history(c, 'commands', 'shard_commands', 'keys', 'archive_lag_us')
    equal([sum(row) for row in rows['shard_commands']], rows['commands'])
    equal((rows['keys'][-1], rows['archive_lag_us'][-1], len(rows['shard_commands'][-1])), (4, None, 3))
    equal(history(c, 'keys', since=rows['time'][0])['time'][:1], rows['time'][1:2], 'only what is later')
    true(len(history(c, 'keys', since=-1)['time']) <= 1 < len(rows['time']), 'only the last moment')


@suite.test
def clients_and_configuration_are_seen(t):
    server = t.start()
    c, waits, listens = server.conn(), server.conn(), server.conn()
    waits.send([['BLPOP', 'none', 0]])
    listens('SUBSCRIBE', 'news')
    c('CONFIG', 'SET', 'maxmemory', 1 << 40)
    wanted = {'connected_clients': [3], 'blocked_clients': [1], 'pubsub_clients': [1], 'maxmemory': [1 << 40]}
    wait_until(lambda: {name: values[-1:] for name, values in history(c, *wanted).items() if name in wanted} == wanted,
               10, 'the newest row says so', 0.1)


@suite.test
def a_stuck_shard_and_a_stopped_process_are_on_record(t):
    server = t.start(shards=1)
    c = server.conn()
    wait_until(lambda: history(c, 'keys')['time'], 10, 'there is a row')

    def rows_are_made_meanwhile():
        c('DEBUG', 'SLEEP', 3.2)
        return max(history(c, 'snapshot_age_us')['snapshot_age_us']) > 2e6
    wait_until(rows_are_made_meanwhile, 4, 'rows are made while the shard stands still')
    with server.suspended():
        time.sleep(2.1)
    wait_until(lambda: max(history(c, 'keys')['length']) > 2000, 10, 'one row is as long as the standstill')


@suite.test
def names_and_errors(t):
    c = t.server.conn()
    names = [row[1] for row in c('METRICS', 'LIST')]
    for at in range(0, len(names), 32):
        equal(len(history(c, *names[at:at + 32])), 2 + len(names[at:at + 32]))
    equal(c('METRICS', 'HISTORY', 'MINUTES', 0, 'keys'), [b'time', [], b'length', [], b'keys', []])
    for words, error in ((['HOURS', 0, 'keys'], b'syntax'), (['SECONDS', 'x', 'keys'], b'not an integer'),
                         (['SECONDS', 0, 'keys', 'nosuch'], b'nosuch'), (['SECONDS', 0] + ['keys'] * 33, b'too many'),
                         (['SECONDS', 0] + ['shard_commands'] * 4, b'too many')):
        kind, text = c.call('METRICS', 'HISTORY', *words)
        true(kind == '-' and error in text, '%s: %s' % (words, text))


@suite.test
def switched_off_there_is_no_thread(t):
    server = t.start(['--flight-recorder', 'no'])
    equal(['telemetry' in s.threads().values() for s in (t.server, server)], [True, False], 'who has the thread')
    true(b'flight-recorder no' in server.conn().call('METRICS', 'HISTORY', 'SECONDS', 0, 'keys')[1], 'it says why')


@suite.test
def scripts_show_no_secret_and_an_endless_one_is_seen(t):
    port = servers.free_port()
    server = t.start(['--http-port', port, '--busy-reply-threshold', 10])
    c = server.conn()

    def page():
        return urllib.request.urlopen('http://127.0.0.1:%d/metrics' % port).read().decode()
    for secret in 's3cr3t', 'user:7':
        c.call('EVAL', 'return redis.error_reply(ARGV[1] .. " is locked")', 0, secret)
    await_sum(c, 'errors', 2)
    equal(re.findall(r'^redis_errors_total(.*)', page(), re.M), ['{err="other"} 2'])
    c.send([['EVAL', 'while true do end', 0]])
    wait_until(lambda: '\nweft_script_busy 1' in page(), 10, 'it is seen', 0.1)
    server.conn()('SCRIPT', 'KILL')


@suite.test
def the_reference_lists_every_info_field(t):
    """Including those that are not exported as metrics, and those that only a replica has."""
    primary = t.start(['--appendonly', 'yes'])
    primary.conn()('SET', 'k', 'v')
    replica = t.start(['--replicaof', '127.0.0.1', primary.port])
    wait_until(lambda: replica.info()['master_link_status'] == 'up', 30, 'the replica has synced')
    fields = set()
    for server in primary, replica:
        fields.update(re.findall(r'^([^#\s:]+):', server.conn()('INFO', 'everything', 'debug').decode(), re.M))
    true({'master_partial_syncs', 'slave0', 'db0', 'eventloop_duration_max'} <= fields, fields)
    page = pathlib.Path(servers.ROOT, 'docs/reference/metrics.md').read_text()
    cells = [line.split('|')[3] for line in page.splitlines() if line.startswith('|')]
    listed = '|'.join(re.sub(r'<\w+>', '.+', name.replace('<N>', r'\d+'))
                      for name in re.findall('`(.+?)`', ' '.join(cells)))
    equal(sorted(name for name in fields if not re.fullmatch(listed, name)), [], 'missing')


def promtool(folder, *words):
    if not shutil.which('promtool'):
        raise Skip('there is no promtool')
    got = subprocess.run(['promtool', *words], cwd=folder, capture_output=True, text=True, timeout=60)
    true(got.returncode == 0, got.stdout + got.stderr)


@suite.test
def each_alert_fires_and_none_on_a_healthy_node(t):
    _, metrics = gen_metrics.load()
    alerts = gen_metrics.load_views()['alerts']

    def case(values, alert, fires):
        series = [{'series': metrics[name]['prometheus'] + '{instance="a"}', 'values': text}
                  for name, text in values.items()]
        firing = 'count(ALERTS{alertname="%s",alertstate="firing"}) or vector(0)' % alert['name']
        return {'interval': '1m', 'input_series': series, 'promql_expr_test': [
            {'expr': firing, 'eval_time': '20m', 'exp_samples': [{'labels': '{}', 'value': int(fires)}]}]}
    c = t.start(['--appendonly', 'yes']).conn()
    c('SET', 'k', 'v')
    wait_until(lambda: history(c, 'keys')['keys'][-1:] == [1], 10, 'there is a row')
    used = {name for alert in alerts for name in re.findall(r'\{(\w+)\}', alert['when'])}
    healthy = {}
    for name in (name for name in used if metrics[name]['recorded']):
        value = history(c, name)[name][-1]
        if value is not None:
            healthy[name] = '%fx30' % (value * float(metrics[name]['scale']))
    tests = [case(alert['example'], alert, True) for alert in alerts] + [case(healthy, a, False) for a in alerts]
    gone = next(alert for alert in alerts if alert['name'] == 'WeftGone')
    for successor in 'weft-1', 'weft-2':    # of a pod, at another address
        series = 'redis_up{instance="%s",namespace="n",pod="%s"}'
        tests.append({**case({}, gone, successor != 'weft-1'), 'input_series': [
            {'series': series % ('a', 'weft-1'), 'values': '1x12 stale'},
            {'series': series % ('b', successor), 'values': '_x13 1x17'}]})
    with tempfile.TemporaryDirectory() as folder:
        with open(os.path.join(folder, 'cases.yml'), 'w') as f:
            json.dump({'rule_files': [os.path.join(servers.ROOT, 'deploy/prometheus/alerts.yml')], 'tests': tests}, f)
        promtool(folder, 'test', 'rules', 'cases.yml')


@suite.test
def the_dashboards_queries_are_promql(t):
    with open(os.path.join(servers.ROOT, 'deploy/grafana/weft.json')) as f:
        queries = [target['expr'] for panel in json.load(f)['panels'] for target in panel.get('targets', [])]
    rules = [{'record': 'q%d' % i, 'expr': query.replace('$__rate_interval', '1m')} for i, query in enumerate(queries)]
    true(len(rules) > 20, 'there are some')
    with tempfile.TemporaryDirectory() as folder:
        with open(os.path.join(folder, 'rules.yml'), 'w') as f:
            json.dump({'groups': [{'name': 'panels', 'rules': rules}]}, f)
        promtool(folder, 'check', 'rules', 'rules.yml')


def dashboard(product):
    return json.loads(pathlib.Path(servers.ROOT, 'deploy', product, 'weft.json').read_text())


@suite.test
def the_dashboards_combine_the_nodes_of_a_cluster(t):
    queries = {panel['title']: panel['targets'][0]['expr'].replace('$__rate_interval', '5m').replace('$instance', 'a|b')
               for panel in dashboard('grafana')['panels'] if 'targets' in panel}
    series = {'weft_cluster_serving': '1x10', 'redis_commands_processed_total': '0+600x10',
              'weft_cluster_partitions_moving': '40x10', 'weft_cluster_hot_replica_hits_total': '0+60x10'}
    wanted = {'Nodes that serve, are cut off or are far behind': 2, 'Commands and errors of all nodes': 20,
              'Partitions that are moving, unserved or without their data': 40,
              'Hot replica hits and forwards of all nodes': 2}
    case = {'interval': '1m',
            'input_series': [{'series': '%s{instance="%s"}' % (name, node), 'values': values}
                             for name, values in series.items() for node in ('a', 'b', 'other')],
            'promql_expr_test': [{'expr': 'round(%s, 0.5)' % queries[title], 'eval_time': '10m',
                                  'exp_samples': [{'labels': '{}', 'value': value}]}
                                 for title, value in wanted.items()]}
    with tempfile.TemporaryDirectory() as folder:
        pathlib.Path(folder, 'cases.yml').write_text(json.dumps({'tests': [case]}))
        promtool(folder, 'test', 'rules', 'cases.yml')


@suite.test
def a_member_exports_what_the_clusters_panels_show(t):
    rows = ('Whole cluster', 'Sites', 'Partitions', 'Forwarding', 'Hot replicas')
    groups = [widget['definition'] for widget in dashboard('datadog')['widgets']]
    equal(tuple(group['title'] for group in groups[-len(rows):]), rows)
    sent = {re.search(r':([\w.]+)\{', request['q'])[1] for group in groups[-len(rows):] for widget in group['widgets']
            for request in widget['definition']['requests']}
    panels = dashboard('grafana')['panels']
    panels = panels[[panel['title'] for panel in panels].index(rows[0]):]
    scraped = {re.search(r'(\w+)\{', target['expr'])[1] for panel in panels for target in panel.get('targets', [])}
    equal(len(sent), len(scraped))
    with socket.socket(type=socket.SOCK_DGRAM) as statsd:
        statsd.bind(('127.0.0.1', 0))
        statsd.settimeout(servers.PATIENCE_S)
        with Cluster(t, 2, ['--statsd-address', '127.0.0.1:%d' % statsd.getsockname()[1], '--telemetry-interval', 1],
                     http=True, each=lambda node: ['--cluster-site', 'site%d' % node]) as cluster:
            cluster.call(1, 'SET', 'k', 'v')

            def all_have_come():
                sent.difference_update(re.findall(r'^([\w.]+):', statsd.recv(65536).decode(), re.M))
                scraped.difference_update(re.findall(r'^\w+', web.ask(cluster.nodes[1], '/metrics').body.decode(), re.M)
                                          if scraped else ())
                return not sent and not scraped
            try:
                wait_until(all_have_come, 10, 'all metrics are exported', 0)
            finally:
                equal(sent | scraped, set(), 'not exported')


@suite.test
def questions_are_answered_while_the_actor_hangs(t):
    server = t.start(shards=1)
    c, libc = server.conn(), ctypes.CDLL(None)
    seize, interrupt, detach, any_thread = 0x4206, 0x4207, 17, 0x40000000
    wait_until(lambda: history(c, 'keys')['keys'], 10, 'a second is recorded')
    actor, = (thread for thread, name in server.threads().items() if name == 'telemetry')
    if libc.ptrace(seize, actor, None, None):
        raise Skip('ptrace is not allowed here')
    libc.ptrace(interrupt, actor, None, None)
    os.waitpid(actor, any_thread)
    try:
        other = server.conn()
        other.send([['DOCTOR', 'REPORT']])
        true(history(c, 'keys')['keys'], 'the history')
        true(b'# Findings' in resp.plain(other.read()), 'the report')
    finally:
        libc.ptrace(detach, actor, None, None)


if __name__ == '__main__':
    suite.main()
