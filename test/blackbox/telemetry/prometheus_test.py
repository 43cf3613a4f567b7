#!/usr/bin/python3
"""/metrics, as its real readers see it: Prometheus, promtool, the strict parser of OpenMetrics; and beside what
redis_exporter makes of weft and of Redis 8.0. What scrapes cost is measured by bench/stalls.py."""
import json
import os
import re
import subprocess
import sys
import tempfile
import urllib.parse
import urllib.request

from prometheus_client import parser
from prometheus_client.openmetrics import parser as strict_parser

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import server as servers  # noqa: E402
import web  # noqa: E402
from cluster import Cluster  # noqa: E402
from harness import Skip, Suite, equal, reference, true, wait_until  # noqa: E402
from heavy import call_every_command, usual_load  # noqa: E402

suite = Suite('prometheus')
OPENMETRICS = {'Accept': 'application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5'}
# What redis_exporter has, and /metrics has not; see docs/operate/monitoring.md.
NOT_IN_METRICS = re.compile(r'redis_(exporter_.*|target_scrape_.*|last_key_groups_.*|config_client_output_buffer_.*|'
                            r'config_io_threads|db_avg_ttl_seconds|db_keys_cached|total_(blocking|watched)_keys.*|'
                            r'latency_percentiles_usec_(sum|count))$')
LOCAL = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def samples(text, read=parser):
    """{(name, labels): value}"""
    found = [((x.name, frozenset(x.labels.items())), x.value)
             for family in read.text_string_to_metric_families(text) for x in family.samples]
    equal(len(dict(found)), len(found), 'series that differ')
    return dict(found)


def plain_samples(text):
    """The same with the names as they are written: the library adds _total to counters."""
    return samples(re.sub(r'(?m)^#.*\n', '', text))


def value(found, name, **labels):
    return found.get((name, frozenset(labels.items())))


def scrape(s, fields=()):
    """Of a snapshot that was taken after this call."""
    def snapshots():
        return value(plain_samples(web.ask(s, '/metrics').body.decode()), 'weft_snapshots_total')
    wait_until(lambda: web.ask(s, '/metrics').status == 200, 10, 'there is a snapshot')
    first = snapshots()
    wait_until(lambda: snapshots() >= first + 2, 10, 'there is a new one', pause_s=0.2)
    return web.ask(s, '/metrics', fields=fields)


def work(s):
    with s.conn() as c:
        c.pipeline([['SET', 'key:%d' % i, 'x' * i, 'EX', 1000] for i in range(300)] +
                   [['GET', 'key:%d' % i] for i in range(0, 600, 3)] +
                   [['LPUSH', 'key:1', 'x'], ['GET'], ['DEBUG', 'SLEEP', 0.02], ['SELECT', 3], ['HSET', 'h', 'f', 'v'],
                    ['EVAL', 'return redis.error_reply("A\\"\\\\\\255{ x")', 0]])


class Program:
    """A receiver that listens on a port of its own."""

    def __init__(self, *words):
        self.port = servers.free_port()
        self.log = tempfile.TemporaryFile()
        self.process = subprocess.Popen([*words, '--web.listen-address=127.0.0.1:%d' % self.port], stdout=self.log,
                                        stderr=self.log)

    def get(self, path, **query):
        """'' while it does not answer."""
        try:
            return LOCAL.open('http://127.0.0.1:%d%s?%s' % (self.port, path, urllib.parse.urlencode(query)),
                              timeout=servers.PATIENCE_S).read().decode()
        except OSError:
            return ''

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        self.process.kill()
        self.process.wait()
        if kind:
            self.log.seek(0)
            print(self.log.read()[-3000:].decode(errors='replace'))


def exporter():
    got = subprocess.run(['sh', os.path.join(servers.ROOT, 'tools', 'peers.sh'), 'prometheus-redis-exporter'],
                         capture_output=True, text=True)
    if got.returncode:
        raise Skip(got.stderr)
    return Program(got.stdout.split()[-1], '--redis.addr=', '--redis-only-metrics')


def assert_well_formed(s):
    text = scrape(s)
    open_text = web.ask(s, '/metrics', fields=OPENMETRICS)
    equal([x.fields['Content-Type'].split(';')[0] for x in (text, open_text)],
          ['text/plain', 'application/openmetrics-text'])
    equal(set(samples(open_text.body.decode(), strict_parser)), set(plain_samples(text.body.decode())))
    got = subprocess.run(['promtool', 'check', 'metrics'], input=text.body, capture_output=True)
    # 3: it has read all, and would have chosen other names. Those of redis_exporter are not ours to choose.
    remarks = [x for x in got.stderr.decode().splitlines() if not re.match(r'redis_\w+ .* should ', x)]
    true(got.returncode in (0, 3) and not remarks, remarks)
    return plain_samples(text.body.decode())


@suite.test
def the_text_is_well_formed_whatever_the_node_has(t):
    def options(node):
        return ['--appendonly', 'yes', *(['--archive-url', 'file://' + folder] if node == 1 else [])]

    with tempfile.TemporaryDirectory() as folder, Cluster(t, 2, each=options, http=True) as cluster:
        s = cluster.nodes[1]
        follower = web.start(t, '--replicaof', '127.0.0.1', s.port)
        work(s)
        wait_until(lambda: follower.info()['master_link_status'] == 'up', 20, 'it follows')
        found = assert_well_formed(s)
        equal(value(found, 'weft_peer_link_up', peer='2'), 1)
        true({'weft_archive_lag_seconds', 'redis_connected_slave_offset_bytes', 'weft_shard_keys'} <=
             {name for name, _ in found}, 'archive, follower and shards are there')
        true(not [x for x in found if 'key:' in str(x)], 'no key is named')
        equal(value(assert_well_formed(follower), 'redis_master_link_up', master_host='127.0.0.1',
                    master_port=str(s.port)), 1)
        s.stop()


@suite.test
def names_and_totals_are_redis_exporters(t):
    """It reads INFO: so what it has of weft are INFO's totals, by its own arithmetic."""
    s, real = web.start(t), reference(wanted='v=8.0')
    with exporter() as program:
        wait_until(lambda: program.get('/health'), 20, 'redis_exporter listens')
        for node in (s, real):
            work(node)
            program.get('/scrape', target=node.address)     # its own commands have figures, too
        s.conn()('CONFIG', 'SET', 'slowlog-log-slower-than', -1)    # on a busy machine any command is slow
        own = plain_samples(scrape(s).body.decode())
        of_weft, of_redis = (plain_samples(program.get('/scrape', target=node.address)) for node in (s, real))
    names = {name for name, _ in of_redis}
    true(len(names) > 170, 'it has scraped')
    equal(names - {name for name, _ in of_weft}, set(), 'what redis_exporter misses on weft')
    missing = names - {name for name, _ in own}
    equal(missing, set(filter(NOT_IN_METRICS.match, names)), 'what /metrics lacks')
    # What passes by itself, or by being asked for; buckets have other bounds.
    moves = re.compile(r'cpu|eventloop|instantaneous|mem|alloc|net_|uptime|start_time|_processed|connect|client_recent|'
                       r'instance_info|_bucket|percentiles')
    compared = [x for x in of_weft if x[0] not in missing and not moves.search(x[0]) and
                dict(x[1]).get('cmd', 'get') in ('get', 'set', 'lpush', 'eval') and
                dict(x[1]).get('err', 'ERR').isalpha()]
    equal({x: (own.get(x), of_weft[x]) for x in compared if x not in own or
           abs(own[x] - of_weft[x]) > (1 if x[0].endswith('_usec_sum') else 1e-9)}, {})
    true(len(compared) > 140 and value(own, 'redis_keyspace_hits_total') == 100, '%d are compared' % len(compared))
    print('    %d names, of which /metrics has %d; %d values are equal' % (
        len(names), len(names - missing), len(compared)))


@suite.test
def totals_that_move_equal_those_of_info(t):
    s = web.start(t)
    with s.conn() as c:
        before = samples(scrape(s, OPENMETRICS).body.decode(), strict_parser)
        work(s)
        found = plain_samples(scrape(s).body.decode())
        after = samples(web.ask(s, '/metrics', fields=OPENMETRICS).body.decode(), strict_parser)
        name = 'redis_commands_processed_total'
        true(value(before, name) < value(after, name) == value(found, name), 'each format is kept fresh')
        c.send_raw(b'INFO\r\n')
        info = dict(re.findall(r'(\w+):(\d+)\r', c.read()[1].decode('latin-1')))
    equal([value(found, 'redis_' + name) for name in ('commands_processed_total', 'connections_received_total',
                                                      'net_output_bytes_total', 'connected_clients')],
          [int(info[name]) for name in ('total_commands_processed', 'total_connections_received',
                                        'total_net_output_bytes', 'connected_clients')])
    equal(value(found, 'redis_net_input_bytes_total') + len(b'INFO\r\n'), int(info['total_net_input_bytes']))
    equal(sum(n for (name, _), n in found.items() if name == 'weft_shard_commands_total'),
          int(info['total_commands_processed']))


@suite.test
def prometheus_scrapes_it(t):
    s = web.start(t)
    work(s)
    with tempfile.TemporaryDirectory() as folder:
        with open(folder + '/prometheus.yml', 'w') as f:
            json.dump({'global': {'scrape_interval': '1s', 'evaluation_interval': '1s'},
                       'rule_files': [os.path.join(servers.ROOT, 'deploy', 'prometheus', 'alerts.yml')],
                       'scrape_configs': [{'job_name': 'weft',
                                           'static_configs': [{'targets': ['localhost:%d' % s.http_port]}]}]}, f)
        with Program('prometheus', '--config.file=%s/prometheus.yml' % folder, '--storage.tsdb.path=' + folder) as p:
            def query(text):
                answer = p.get('/api/v1/query', query=text)
                return [float(x['value'][1]) for x in json.loads(answer)['data']['result']] if answer else []

            def rules():
                return [rule for group in json.loads(p.get('/api/v1/rules'))['data']['groups']
                        for rule in group['rules']]

            series = len(plain_samples(scrape(s).body.decode()))
            wait_until(lambda: query('sum(redis_db_keys)') == [301], 30, 'it has scraped', pause_s=0.2)
            equal([query(x) for x in ('max_over_time(up[1h])', 'last_over_time(redis_up[1h])',
                                      'count(last_over_time({__name__=~"redis_.*|weft_.*"}[1h]))',
                                      'last_over_time(redis_commands_total{cmd="set"}[1h])',
                                      'last_over_time(redis_keyspace_misses_total[1h])')],
                  [[1], [1], [series], [300], [100]])
            longest, = query('histogram_quantile(1, last_over_time(weft_command_duration_seconds_bucket[1h]))')
            true(0.02 <= longest < 20, 'DEBUG SLEEP 0.02 is in seconds, not in milliseconds: %g' % longest)
            wait_until(lambda: all(rule['health'] == 'ok' for rule in rules()), 10, 'it has evaluated all alerts')


@suite.test
def scrapers_that_hang_keep_nobody_out(t):
    """They ask and do not read; each is reset when 120 more have come."""
    s = web.start(t)
    wait_until(lambda: web.ask(s, '/metrics').status == 200, 10, 'there is a snapshot')
    scrapers = []
    with s.conn() as c:
        for i in range(240):
            scrapers.append(web.ask_and_hang(s, '/metrics'))
            if len(scrapers) > 120:
                scrapers.pop(0).close()
            equal(c('INCR', 'n'), i + 1)
    equal(web.ask(s, '/metrics').status, 200)
    for sock in scrapers:
        sock.close()


@suite.test
def the_number_of_series_is_bounded(t):
    s = web.start(t)
    call_every_command(s)
    subprocess.run(usual_load(s, 100000), stdout=subprocess.DEVNULL, check=True)
    series = len(plain_samples(scrape(s).body.decode()))
    true(1500 < series <= 3000, '%d series' % series)


if __name__ == '__main__':
    suite.main()
