"""Real receivers of what weft sends: the statsd daemon, OpenTelemetry's decoder, VictoriaMetrics.

    with Otlp() as otlp:
        ... --otlp-endpoint otlp.address ...
        otlp.spans()

Each is a process that can be stopped (stop), hung (hang, go_on) and started again at the same port (start).
"""
import collections
import json
import os
import signal
import subprocess
import tempfile
import urllib.parse
import urllib.request

from harness import wait_until
import server as servers
from npm import install

NODE = os.path.join(servers.ROOT, 'build', 'receivers')
LOCAL = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Receiver:
    def __init__(self):
        install(os.path.join(os.path.dirname(os.path.abspath(__file__)), 'receivers'), NODE)
        self.folder = tempfile.TemporaryDirectory(prefix='weft-receiver-')
        self.path = os.path.join(self.folder.name, 'out')
        self.port = servers.free_port(2)
        self.process, self.read, self.lines = None, 0, []
        self.start()

    def start(self):
        with open(self.path, 'ab') as out:
            self.process = subprocess.Popen(self.command(), cwd=NODE, stdout=out, stderr=subprocess.STDOUT)
        before = len(self.heard())
        wait_until(lambda: self.is_ready(before), 30, 'the receiver is ready')

    def is_ready(self, lines_before):
        return len(self.heard()) > lines_before

    def heard(self):
        """All lines of JSON that it has printed."""
        with open(self.path, 'rb') as f:
            f.seek(self.read)
            text = f.read()
        text = text[:text.rfind(b'\n') + 1]
        self.read += len(text)
        self.lines += [json.loads(line) for line in text.splitlines() if line.startswith(b'{')]
        return self.lines

    def hang(self):
        self.process.send_signal(signal.SIGSTOP)

    def go_on(self):
        self.process.send_signal(signal.SIGCONT)

    def stop(self):
        self.process.kill()
        self.process.wait()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()
        self.folder.cleanup()


class Statsd(Receiver):
    def command(self):
        self.address = '127.0.0.1:%d' % self.port
        config = os.path.join(self.folder.name, 'config.js')
        with open(config, 'w') as f:
            json.dump({'address': '127.0.0.1', 'port': self.port, 'mgmt_address': '127.0.0.1',
                       'mgmt_port': self.port + 1, 'flushInterval': 200, 'deleteCounters': True,
                       'keyNameSanitize': False, 'backends': [os.path.join(NODE, 'backend.js')]}, f)
        return ['node', 'statsd.js', config]

    def values(self):
        """{(name, tags): value}: counters summed over all flushes, gauges as they were last."""
        values = collections.Counter()
        for flush in self.heard():
            values.update(flush['counters'])
            dict.update(values, flush['gauges'])
        return {(key.split(';')[0], frozenset(key.split(';')[1:])): value for key, value in values.items()}

    def value(self, name, *tags):
        """The sum of all that have these tags; None if there is none."""
        found = [value for (its, has), value in self.values().items() if its == name and has >= set(tags)]
        return sum(found) if found else None


def attributes(of):
    """OTLP's list of pairs as a dict."""
    return {pair['key']: int(pair['value']['intValue']) if 'intValue' in pair['value']
            else pair['value']['stringValue'] for pair in of.get('attributes', [])}


class Otlp(Receiver):
    KEYS = {'metrics': ('resourceMetrics', 'scopeMetrics', 'metrics'),
            'traces': ('resourceSpans', 'scopeSpans', 'spans'),
            'logs': ('resourceLogs', 'scopeLogs', 'logRecords')}

    def __init__(self, key_and_certificate=()):
        self.tls = list(key_and_certificate)
        super().__init__()

    def command(self):
        self.address = 'http%s://127.0.0.1:%d' % ('s' if self.tls else '', self.port)
        return ['node', 'otlp.js', str(self.port)] + self.tls

    def set_mode(self, mode):
        LOCAL.open(self.address + '/mode', mode.encode(), timeout=30).close()

    def requests(self, signal_name, mode='good'):
        return [line for line in self.heard() if line.get('signal') == signal_name and line['mode'] == mode]

    def resource(self, request):
        return attributes(request['message'][self.KEYS[request['signal']][0]][0]['resource'])

    def items(self, request):
        resources, scopes, items = self.KEYS[request['signal']]
        return [item for resource in request['message'][resources] for scope in resource[scopes]
                for item in scope[items]]

    def all_of(self, signal_name):
        return [item for request in self.requests(signal_name) for item in self.items(request)]

    def spans(self, name=None):
        """Those at the top, each with 'parts' (by name), 'us', and its attributes as a dict."""
        every = [dict(span, attributes=attributes(span), parts={},
                      us=(int(span['endTimeUnixNano']) - int(span['startTimeUnixNano'])) // 1000)
                 for span in self.all_of('traces')]
        by_id = {span['spanId']: span for span in every}
        for span in every:
            if span.get('parentSpanId') in by_id:
                by_id[span['parentSpanId']]['parts'][span['name']] = span
        return [span for span in every if span.get('parentSpanId') not in by_id and name in (None, span['name'])]

    def metrics(self):
        """Of the newest request, by name."""
        return {metric['name']: metric for request in self.requests('metrics')[-1:] for metric in self.items(request)}


class VictoriaMetrics(Receiver):
    def command(self):
        self.address = 'http://127.0.0.1:%d/opentelemetry' % self.port
        program = subprocess.run([os.path.join(servers.ROOT, 'tools', 'peers.sh'), 'victoria-metrics'], check=True,
                                 stdout=subprocess.PIPE, text=True).stdout.strip()
        return [program, '-httpListenAddr=127.0.0.1:%d' % self.port, '-storageDataPath=' + self.folder.name + '/data',
                '-memory.allowedBytes=64MB', '-loggerLevel=ERROR']

    def get(self, path, **query):
        with LOCAL.open('http://127.0.0.1:%d%s?%s' % (self.port, path, urllib.parse.urlencode(query)), timeout=30) as f:
            return f.read()

    def is_ready(self, _):
        try:
            return self.get('/health') == b'OK'
        except OSError:
            return False

    def last(self, selector):
        """The newest value of each series that matches."""
        self.get('/internal/force_flush')
        series = map(json.loads, self.get('/api/v1/export', **{'match[]': selector}).splitlines())
        return [max(zip(one['timestamps'], one['values']))[1] for one in series]
