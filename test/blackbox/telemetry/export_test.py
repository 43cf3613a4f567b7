#!/usr/bin/python3
"""What weft sends by itself (docs/operate/exporters.md), at real receivers (receivers.py): DogStatsD, OTLP, the log's
formats."""
import contextlib
import json
import os
import re
import select
import socket
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from queries import info  # noqa: E402
from receivers import Otlp, Statsd, VictoriaMetrics, attributes  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('export')

EACH_SECOND = ['--telemetry-interval', 1]
WHO = {'DD_SERVICE': 'carts', 'DD_ENV': 'staging', 'DD_VERSION': '1.2', 'DD_TAGS': 'team:shop'}
TRACE, PARENT = '4bf92f3577b34da6a3ce929d0e0e4736', '00f067aa0ba902b7'
TRACEPARENT = '00-%s-%s-01' % (TRACE, PARENT)


def work(c, rounds=300):
    """Something for every counter that the tests compare."""
    for i in range(rounds):
        c.pipeline([('SET', 'key:%d' % i, 'v'), ('GET', 'key:%d' % i), ('GET', 'nothing'), ('GET', 'none')])


def counts(c, way):
    """Sent, dropped, failed."""
    fields = info(c)
    return [int(fields['%s_%s' % (way, fate)]) for fate in ('sent', 'dropped', 'failures')]


def value_of(metric, **labels):
    points = (metric.get('sum') or metric['gauge'])['dataPoints']
    return sum(point.get('asDouble', 0) for point in points if attributes(point).items() >= labels.items())


def newest_value(otlp, name):
    """-1 before the first request."""
    metrics = otlp.metrics()
    return value_of(metrics[name]) if metrics else -1


def awaited(find, what):
    wait_until(find, 60, what, pause_s=0.05)
    return find()


# ---- metrics ----

@suite.test
def totals_are_those_of_info_at_every_receiver(t):
    with Statsd() as statsd, Otlp() as otlp, VictoriaMetrics() as victoria:
        for receiver in otlp, victoria:
            s = t.start(EACH_SECOND * (receiver is otlp) + ['--otlp-endpoint', receiver.address], env=dict(
                WHO, OTEL_EXPORTER_OTLP_HEADERS='api-key=s3%20cret\n', OTEL_RESOURCE_ATTRIBUTES='zone=a',
                DD_AGENT_HOST='127.0.0.1', DD_DOGSTATSD_PORT=str(statsd.port)))
            c = s.conn()
            work(c)
            if receiver is otlp:    # so that counters are sent in parts
                awaited(lambda: statsd.value('redis.stats.keyspace_hits'), 'a part is sent')
            work(c)
            want, log = info(c), s.log()
            commands, port = int(want['total_commands_processed']) + 1, 'redis_port:%d' % s.port
            if receiver is otlp:
                awaited(lambda: newest_value(otlp, 'redis_commands_processed_total') >= commands, 'the rest is sent')
            s.stop()    # which sends what has happened up to then
            true(b's3 cret' not in log and 'cret' not in str(want), 'the header is a secret')
            numbers = [commands, int(want['keyspace_hits']), int(want['keyspace_misses']), 300, 600]
            equal(numbers[1:3], [600, 1200])
            tags = [x.replace(':', '=') for x in (port, 'service:carts', 'env:staging', 'version:1.2', 'team:shop')]

            def at_statsd():
                return [statsd.value('redis.net.commands', *tags), statsd.value('redis.stats.keyspace_hits', *tags),
                        statsd.value('redis.stats.keyspace_misses', *tags),
                        statsd.value('redis.keys', 'redis_db=db0', *tags),
                        statsd.value('redis.command.calls', 'command=set', *tags)]
            with contextlib.suppress(AssertionError):
                wait_until(lambda: at_statsd() == numbers, 60, 'statsd has flushed')
            equal(at_statsd(), numbers, 'statsd')
            names = [('redis_commands_processed_total', {}), ('redis_keyspace_hits_total', {}),
                     ('redis_keyspace_misses_total', {}), ('redis_db_keys', {'db': 'db0'}),
                     ('redis_commands_total', {'cmd': 'set'})]
            if receiver is otlp:
                metrics = otlp.metrics()
                equal([value_of(metrics[name], **labels) for name, labels in names], numbers, 'OTLP')
                equal(metrics[names[0][0]]['sum']['aggregationTemporality'], 2)
                points = [p for m in metrics.values() for p in m.get('histogram', {}).get('dataPoints', ())]
                true(points, 'there are histograms')
                for point in points:
                    equal(sum(map(int, point['bucketCounts'])), int(point['count']))
                    equal(len(point['bucketCounts']), len(point['explicitBounds']) + 1)
                for name, unit_s in ('weft_command_duration_seconds', 1), ('redis_commands_latencies_usec', 1e-6):
                    for point in metrics[name]['histogram']['dataPoints']:
                        bounds = point['explicitBounds']
                        most = sum(int(n) * top for n, top in zip(point['bucketCounts'], bounds))
                        equal(round(bounds[0] * unit_s * 1e9), 1024, 'the first bound of %s, in ns' % name)
                        true(point.get('sum', 0) <= 2 * most, 'sum and bounds have one unit: %s' % point)
                request = otlp.requests('metrics')[-1]
                equal(request['headers']['api-key'], 's3 cret')
                equal(otlp.resource(request), {
                    'service.name': 'carts', 'deployment.environment.name': 'staging', 'service.version': '1.2',
                    'team': 'shop', 'zone': 'a', 'service.instance.id': '%s:%d' % (socket.gethostname(), s.port)})
            else:
                def at_victoria():
                    return [sum(victoria.last('%s{team="shop"%s}' % (
                        name, ''.join(',%s="%s"' % x for x in of.items())))) for name, of in names]
                with contextlib.suppress(AssertionError):
                    wait_until(lambda: at_victoria() == numbers, 60, 'VictoriaMetrics shows them', pause_s=0.2)
                equal(at_victoria(), numbers, 'VictoriaMetrics')
        # Of all lines the daemon does not know one: Datadog's check.
        equal([name for name, _ in statsd.values() if not re.match(r'(redis|weft|statsd)\.', name)], [])


LINE = re.compile(r'(?:[a-z0-9_.]+:-?[0-9.e+-]+\|(?:c|g|d|d\|@[0-9.]+)|_sc\|redis\.can_connect\|0)\|#[^|#\n]+\Z')


@suite.test
def a_unix_socket_that_comes_late_misses_no_count(t):
    with tempfile.TemporaryDirectory() as folder, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as agent:
        s = t.start(EACH_SECOND + ['--statsd-address', 'unix://%s/dsd' % folder])
        c = s.conn()
        work(c)
        wait_until(lambda: counts(c, 'statsd')[1], 10, 'lines are dropped', pause_s=0.1)
        equal(s.log().count(b'Cannot send metrics to statsd-address: Connection refused'), 1)
        agent.bind(folder + '/dsd')
        agent.settimeout(60)
        hits = 0
        while hits < 300:
            datagram = agent.recv(65536)
            true(len(datagram) <= 8192, 'it fits into the Agent\'s buffer')
            for line in datagram.decode().splitlines():
                true(LINE.match(line), line)
                hits += int(line.split(':')[1].split('|')[0]) if line.startswith('redis.stats.keyspace_hits:') else 0
        equal(hits, 300)


@suite.test
def wrong_settings_end_the_start(t):
    for args, env, words in [(['--statsd-address', 'host:0'], {}, 'statsd-address must be an address such as'),
                             (['--otlp-endpoint', 'localhost:4317'], {}, 'otlp-endpoint must be a URL such as'),
                             (['--otlp-endpoint', 'http://127.0.0.1:1'], {'OTEL_EXPORTER_OTLP_HEADERS': 'a=b%0d%0ac'},
                              'OTEL_EXPORTER_OTLP_HEADERS must be a list such as'),
                             (['--trace-sample', '2'], {}, 'between 0 and 1')]:
        try:
            t.start(args, env=env)
        except servers.ServerFailed as e:
            true(words in str(e), str(e))
        else:
            raise AssertionError('it starts with %s %s' % (args, env))
    true(b'no effect without otlp-endpoint' in t.start(['--trace-sample', 1]).log(), 'it is said')
    log = t.start(env={'DD_DOGSTATSD_URL': 'tcp://x:1', 'OTEL_EXPORTER_OTLP_ENDPOINT': 'http://x'}).log()
    true(b'DogStatsD export is disabled' in log and b'ENDPOINT is ignored' in log, 'variables end no start')
    true('statsd_sent' not in t.start(['--statsd-address', 'no'], env={'DD_AGENT_HOST': '127.0.0.1'}).info(), 'off')


# ---- spans ----

def traced(c, *commands):
    return c.pipeline([('CLIENT', 'TRACE', TRACEPARENT), *commands])[1:]


def wait_for_reply(c):
    """Until some of it can be read."""
    true(select.select([c.sock], [], [], 60)[0], 'a reply begins')


def check_parts(span):
    """They follow each other, and are all of it."""
    at = span['startTimeUnixNano']
    for part in sorted(span['parts'].values(), key=lambda x: (x['startTimeUnixNano'], x['endTimeUnixNano'])):
        equal((part['traceId'], part['startTimeUnixNano']), (span['traceId'], at), span['name'] + ' ' + part['name'])
        at = part['endTimeUnixNano']
    equal(at, span['endTimeUnixNano'])


@suite.spread_test
def client_trace_shows_where_the_time_went(t):
    with Otlp() as otlp:
        s = t.start(['--otlp-endpoint', otlp.address, '--appendonly', 'yes', '--appendfsync', 'always',
                     '--busy-reply-threshold', 600000], shards=2)
        c, other = s.conn(), s.conn()
        while re.search(rb'thread=\d+', c('CLIENT INFO'))[0] == re.search(rb'thread=\d+', other('CLIENT INFO'))[0]:
            c, spare = s.conn(), c  # noqa: F841
        began = time.time()
        c('SELECT', 3)
        traced(c, ('SET', 'secret-key', 'secret-value'), ('PING',))
        traced(c, ('LPUSH', 'secret-key', 'x'))
        traced(c, ('MULTI',), ('ECHO', 'x'), ('EXEC',))
        traced(c, ('BLPOP', 'empty', 0.1))
        traced(c, ('EVAL', 'for i = 1, 20000000 do end', 0))     # in many slices
        c.pipeline([('CLIENT', 'TRACE', TRACEPARENT[:-1] + '0'), ('DBSIZE',)])     # the caller has not sampled it
        traced(c, ('NOSUCH',), ('DBSIZE',))
        c.pipeline([('DEBUG', 'SLEEP', 0.1), ('CLIENT', 'TRACE', TRACEPARENT), ('TYPE', 'x')])
        other.send([('EVAL', "redis.log(redis.LOG_WARNING, 'has all keys') while true do end", 0)])
        wait_until(lambda: b'has all keys' in s.log(), 60, 'the script runs')
        c.send([('CLIENT', 'TRACE', TRACEPARENT), ('STRLEN', 'x')])
        c.read()    # so STRLEN, which came with it, waits
        time.sleep(0.1)
        s.conn()('SCRIPT', 'KILL')
        equal((c.read(), other.read()[0]), ((':', 0), '-'))
        c('SETRANGE', 'large', 30 << 20, 'x')
        c.send([('CLIENT', 'TRACE', TRACEPARENT), ('GET', 'large')])
        c.read()
        wait_for_reply(c)
        time.sleep(0.2)
        c.read()
        with s.conn() as leaver:
            leaver.send([('SELECT', 3), ('CLIENT', 'TRACE', TRACEPARENT), ('GETRANGE', 'large', 0, -1)])
            leaver.read(), leaver.read()
            wait_for_reply(leaver)
        for wrong in '', TRACEPARENT + '-x', TRACEPARENT.upper(), TRACEPARENT.replace(TRACE, '0' * 32):
            true(c.call('CLIENT', 'TRACE', wrong)[1].startswith(b'ERR Invalid traceparent'), wrong)
        c('CONFIG', 'SET', 'telemetry-keys', 'yes')
        traced(c, ('HSET', 'shown', b'\xff"', 'v' * 1000))
        traced(c, ('AUTH', 'user', 'secret-password'))
        client = c('CLIENT ID')
        names = sorted('SET LPUSH EXEC BLPOP EVAL TYPE STRLEN GET GETRANGE HSET AUTH'.split())
        awaited(lambda: len(otlp.spans()) >= len(names), 'all spans arrive')
        lines = awaited(lambda: [x for x in otlp.all_of('logs') if x.get('traceId') == TRACE], 'so do log lines')
        s.stop()
        spans = {span['name']: span for span in otlp.spans()}
        equal(sorted(x['name'] for x in otlp.spans()), names)
        for span in spans.values():
            equal((span['traceId'], span['parentSpanId'], span['kind']), (TRACE, PARENT, 2))
            true(began - 0.01 < int(span['startTimeUnixNano']) / 1e9 < time.time(), 'the wall clock')
            check_parts(span)
        true(spans['SET']['attributes'].items() >= {
            'db.system.name': 'redis', 'db.operation.name': 'SET', 'db.namespace': '3', 'weft.client.id': client,
            'client.address': '127.0.0.1'}.items(), spans['SET']['attributes'])
        equal((spans['LPUSH']['status'], spans['LPUSH']['attributes']['error.type'], spans['SET'].get('status')),
              ({'message': 'WRONGTYPE', 'code': 2}, 'WRONGTYPE', None))
        for name, part, least_us in [('SET', 'sync', 1), ('BLPOP', 'blocked', 95000), ('TYPE', 'input', 95000),
                                     ('STRLEN', 'partition', 50000), ('GET', 'output', 100000), ('EVAL', 'run', 10000)]:
            true(spans[name]['parts'][part]['us'] >= least_us,
                 '%s: %s' % (name, {x: y['us'] for x, y in spans[name]['parts'].items()}))
        true('secret' not in json.dumps(otlp.heard()), 'no keys, values or passwords')
        true(spans['HSET']['attributes']['db.query.text'].startswith('HSET shown \\xff" vvv'), spans['HSET'])
        true(all(x['body']['stringValue'].startswith('A traced') for x in lines), lines)


@suite.test
def who_does_not_read_keeps_no_spans(t):
    with Otlp() as otlp:
        s = t.start(['--otlp-endpoint', otlp.address])
        c, deaf = s.conn(), s.conn()
        c('SETRANGE', 'large', 500000, 'x')
        deaf.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        deaf.send([('CLIENT', 'TRACE', TRACEPARENT), ('GET', 'large')] * 30)
        awaited(lambda: [x for x in otlp.spans('GET') if 'weft.unsent' in x['attributes']], 'they are given up')
        for span in otlp.spans('GET'):
            check_parts(span)
        deaf.close()


@suite.test
def resetstat_begins_anew_only_what_it_resets(t):
    with Statsd() as statsd, Otlp() as otlp:
        s = t.start(EACH_SECOND + ['--otlp-endpoint', otlp.address, '--statsd-address', statsd.address])
        c = s.conn()
        work(c)
        hits, snapshots = 'redis_keyspace_hits_total', 'weft_snapshots_total'
        awaited(lambda: newest_value(otlp, hits) == 300, 'they are sent')
        before = otlp.metrics()
        c('CONFIG', 'RESETSTAT')
        awaited(lambda: newest_value(otlp, hits) == 0, 'they are sent again')
        s.stop()
        starts = [[x[name]['sum']['dataPoints'][0]['startTimeUnixNano'] for x in (before, otlp.metrics())]
                  for name in (hits, snapshots)]
        true(starts[0][0] < starts[0][1] and starts[1][0] == starts[1][1], starts)
        awaited(lambda: statsd.value('redis.stats.keyspace_hits') == 300, 'statsd has them once')


@suite.test
def commands_are_sampled_evenly(t):
    with Otlp() as otlp:
        s = t.start(['--otlp-endpoint', otlp.address])
        c = s.conn()
        work(c, 100)
        c('CONFIG', 'SET', 'trace-sample', '0.05')
        for _ in range(400):    # a rhythm that every 20th command would meet
            c.pipeline([('SET', 'k', 'v')] + [('GET', 'k')] * 19)
        c('CONFIG', 'SET', 'trace-sample', '1')
        c.pipeline([('INCR', 'n')] * 500)
        c('CONFIG', 'SET', 'shards', 3)
        for conn in [s.conn() for _ in range(3)]:
            conn.pipeline([('CLIENT', 'REPLY', 'ON'), ('DECR', 'n')])
        c('CONFIG', 'SET', 'trace-sample', '0')
        c.pipeline([('PING',)] * 100)
        traced(c, ('ECHO', 'last'))
        awaited(lambda: otlp.spans('ECHO') and len(otlp.spans('DECR')) >= 3, 'all spans arrive')
        s.stop()
        got = {name: len(otlp.spans(name)) for name in ('SET', 'GET', 'INCR', 'DECR', 'CLIENT REPLY', 'PING')}
        true(2 <= got.pop('SET') <= 50 and 300 <= got.pop('GET') <= 460, 'a twentieth of each')
        equal(got, {'INCR': 500, 'DECR': 3, 'CLIENT REPLY': 3, 'PING': 0})
        every = otlp.all_of('traces')
        equal(len({x['spanId'] for x in every}), len(every))
        equal(len({x['traceId'] for x in every}), len(otlp.spans()))
        for span in otlp.spans():
            check_parts(span)


@suite.test
def checkpoints_uploads_and_links_have_spans_and_lines(t):
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run([os.path.join(servers.ROOT, 'test', 'certificates.sh'), folder, 'otlp'], check=True)
        os.mkdir(folder + '/archive')
        os.environ['OTEL_EXPORTER_OTLP_CERTIFICATE'] = folder + '/ca.crt'
        with Otlp([folder + '/otlp.key', folder + '/otlp.crt']) as otlp:
            cluster = Cluster(t, 2, ['--otlp-endpoint', otlp.address, '--trace-sample', 1, '--log-format', 'json',
                                     '--archive-url', 'file://' + folder + '/archive', '--archive-interval', '100ms'])
            del os.environ['OTEL_EXPORTER_OTLP_CERTIFICATE']
            c = cluster.nodes[1].conn()
            c('SET', 'k', 'v')
            equal(c('WAIT', 1, 0), 1)
            c('SAVE')
            for name in 'archive.upload', 'peer.connect', 'peer.frames':
                awaited(lambda name=name: [x for x in otlp.spans(name) if 'status' not in x], name)
            true(otlp.spans('archive.upload')[0]['attributes']['weft.bytes'] > 0, 'its size')
            equal({x['attributes']['weft.peer'] for x in otlp.spans('peer.frames')} - {1, 2}, set())
            lines = [json.loads(line) for line in cluster.nodes[1].log().splitlines()]
            saved = [x for x in lines if x['message'].startswith('Saved:')][-1]
            span, = awaited(lambda: [x for x in otlp.spans('checkpoint') if x['traceId'] == saved['trace_id']], 'saved')
            equal((saved['span_id'], saved['dd.trace_id']), (span['spanId'], str(int(span['traceId'][16:], 16))))
            record, = awaited(lambda: [x for x in otlp.all_of('logs') if x.get('spanId') == span['spanId']], 'its line')
            equal((record['body']['stringValue'], record['severityNumber']), (saved['message'], 9))
            t.stop_all()
            cluster.network.close()


# ---- the log ----

@suite.test
def the_log_has_fields(t):
    s = t.start(['--log-format', 'json', '--syslog-ident', 'x'], env=dict(WHO, DD_ENV='a"b'))
    c = s.conn()
    c('CONFIG', 'SET', 'loglevel', 'debug')
    c('DEBUG', 'LOG', b'"\\\n\xff}' + b'\x01' * 400)
    lines = [json.loads(line) for line in s.log().splitlines()]
    true(any('syslog-ident' in line['message'] for line in lines[:2]), 'also what is said of the configuration')
    for line in lines:
        equal([line[x] for x in ('service', 'env', 'version', 'pid')], ['carts', 'a_b', '1.2', s.pid])
        true(re.fullmatch(r'\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z', line['timestamp']), line)
    true(lines[-1]['message'].startswith('DEBUG LOG: "\\\\x0a\\xff}\\x01'), lines[-1])
    c('CONFIG', 'SET', 'log-format', 'logfmt')
    c('DEBUG', 'LOG', 'a "b"')
    true(s.log().endswith(b' pid=%d service="carts" env="a_b" version="1.2" message="DEBUG LOG: a \\"b\\""\n' % s.pid),
         s.log_tail(2))


# ---- receivers that fail ----

@suite.test
def receivers_that_fail_stop_no_client(t):
    """What they cost clients in latency, bench/outages.py measures."""
    with Statsd() as statsd, Otlp() as otlp:
        began = time.monotonic()
        s = t.start(EACH_SECOND + ['--otlp-endpoint', otlp.address, '--statsd-address', statsd.address,
                                   '--trace-sample', 0.01])
        admin = s.conn()

        def phase(name, *grow):
            """Clients are served until these counts have grown: (way, 0 sent | 1 dropped | 2 failures)."""
            def has_grown():
                equal(admin.pipeline([('GET', 'k')] * 200), [('$', None)] * 200)
                return all(counts(admin, way)[i] > n for (way, i), n in zip(grow, before))
            before = [counts(admin, way)[i] for way, i in grow]
            wait_until(has_grown, 60, 'the state "%s" has had its effect' % name, pause_s=0.1)
        all_sent = ('statsd', 0), ('otlp_metrics', 0), ('otlp_spans', 0)
        phase('well', *all_sent)
        otlp.set_mode('busy')
        phase('busy', ('otlp_spans', 2))
        otlp.set_mode('good')
        phase('not busy', ('otlp_spans', 0))
        first = otlp.requests('traces', 'busy')[-1]
        again = [x for x in otlp.requests('traces') if x['message'] == first['message']]
        true(len(again) == 1 and again[0]['at'] >= first['at'] + 1, 'it is sent again, after Retry-After')
        equal(counts(admin, 'otlp_spans')[1], 0)
        otlp.set_mode('refusing')
        phase('refusing', ('otlp_spans', 1))
        otlp.set_mode('good')
        statsd.hang(), otlp.hang()
        admin('CONFIG', 'SET', 'trace-sample', 1)
        memory, dropped = int(info(admin)['used_memory_rss']), counts(admin, 'otlp_spans')[1]
        for _ in range(100):
            admin.pipeline([('PING',)] * 1000)
        admin('CONFIG', 'SET', 'trace-sample', 0.01)
        phase('hung')
        true(counts(admin, 'otlp_spans')[1] > dropped + 50000, 'spans are dropped, and counted')
        true(int(info(admin)['used_memory_rss']) < memory + (24 << 20) or 'asan' in s.binary or 'tsan' in s.binary,
             'and have a bound')
        statsd.stop(), otlp.stop()
        phase('stopped', ('statsd', 1), ('otlp_metrics', 2))
        statsd.start(), otlp.start()
        phase('back', *all_sent)
        for what in b'spans to otlp-endpoint', b'metrics to statsd-address':
            count = s.log().count(b'Cannot send %s:' % what)
            true(1 <= count <= 1 + (time.monotonic() - began) // 60, 'logged once a minute, not %d times' % count)
        otlp.hang()
        s.stop()


@suite.test
def only_what_the_protocol_names_is_tried_again(t):
    again, never = (429, 502, 503, 504), (400, 500, 505)
    with Otlp() as otlp:
        otlp.set_mode('as_told')
        conns = {status: t.start(['--otlp-endpoint', '%s/%d' % (otlp.address, status)], shards=1).conn()
                 for status in again + never}
        for c in conns.values():
            traced(c, ['PING'])
        for status, c in conns.items():
            wait_until(lambda: counts(c, 'otlp_spans')[1] or counts(c, 'otlp_spans')[2] > 1, 20, 'its fate is known')
            equal(counts(c, 'otlp_spans')[1], int(status in never), 'dropped after %d' % status)


@suite.test
def hostile_answers_are_counted(t):
    with Otlp() as otlp:
        for mode, words in (('partial', b'the receiver rejected part of the data (too old?)'),
                            ('garbage', b'the response is not valid HTTP'),
                            ('endless', b'the response body exceeds the size limit')):
            otlp.set_mode(mode)
            s = t.start(EACH_SECOND + ['--otlp-endpoint', otlp.address])
            awaited(lambda: b'Cannot send metrics to otlp-endpoint: ' + words in s.log(), mode)
            t.stop_all()


if __name__ == '__main__':
    suite.main()
