#!/usr/bin/python3
"""TLS on the connections that a node opens or takes from other nodes: renewed files reach them, bad files do not, and
a failure is named with its cause."""
import http.server
import os
import shutil
import ssl
import subprocess
import sys
import tempfile
import threading

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
from harness import Suite, equal, wait_until  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('tls_links')
OK = ('+', b'OK')
UNTRUSTED = "the peer's certificate is not signed by a trusted CA"
DISTRUSTED = "the peer does not trust this node's certificate"


def new_directory():
    path = tempfile.mkdtemp(prefix='weft-test-')
    servers._folders.add(path)
    return path


def new_ca():
    """A directory with a CA, and its certificates `node` and `expired`."""
    path = new_directory()
    subprocess.run([os.path.join(servers.ROOT, 'test', 'certificates.sh'), path, 'node', 'expired:0'], check=True)
    return path


OLD, NEW = new_ca(), new_ca()


def files(ca, name='node'):
    return ['tls-cert-file', '%s/%s.crt' % (ca, name), 'tls-key-file', '%s/%s.key' % (ca, name),
            'tls-ca-cert-file', ca + '/ca.crt']


def options(ca, name='node'):
    return ['--' + word if word.startswith('tls-') else word for word in files(ca, name)]


def install(ca, directory):
    shutil.copytree(ca, directory, dirs_exist_ok=True)
    return directory


def tls_server(t, ca, *args):
    port = servers.free_port()
    return t.start(['--tls-port', port, *options(ca), *args]), port


# ---- replication, MIGRATE and HTTPS ----

def wait_link(replica, text):
    def says():
        info = replica.info('replication')
        return text in info.get('master_link_error', '') + ' link:' + info['master_link_status']
    wait_until(says, 20, text, 0.1)


@suite.test
def a_replica_names_the_cause_and_survives_bad_files(t):
    primary, port = tls_server(t, NEW)
    live = install(OLD, new_directory())
    replica = t.start(['--replicaof', '127.0.0.1', port, '--tls-replication', 'no', *options(live)])
    c = replica.conn()
    wait_link(replica, 'set tls-replication yes')
    c('CONFIG', 'SET', 'tls-replication', 'yes')
    wait_link(replica, UNTRUSTED)
    shutil.copy(NEW + '/ca.crt', live)  # after a failure it reads the files without a command
    wait_link(replica, DISTRUSTED)
    install(NEW, live)
    wait_link(replica, 'link:up')
    os.truncate(live + '/node.crt', 100)
    equal(primary.conn()('CLIENT', 'KILL', 'TYPE', 'replica'), 1)
    primary.conn()('SET', 'k', 'v')
    wait_until(lambda: c.call('GET', 'k') == ('$', b'v'), 20, 'it connects again with the old certificate')
    c.pipeline([('CONFIG', 'SET', 'repl-timeout', 2), ('REPLICAOF', '127.0.0.1', primary.port)])
    wait_until(lambda: 'not use TLS' in replica.info('replication').get('master_link_error', ''), 20, 'a plain port')


@suite.test
def migrate_names_the_cause_and_follows_a_reload(t):
    target, port = tls_server(t, NEW)
    c = t.start(['--tls-cluster', 'yes']).conn()
    c('SET', 'k', 'v')

    def migrate():
        return c.call('MIGRATE', '127.0.0.1', port, 'k', 0, 60000)
    equal(migrate(), ('-', b'IOERR tls-cluster requires tls-ca-cert-file or tls-ca-cert-dir'))
    c('CONFIG', 'SET', *files(OLD))
    equal(migrate(), ('-', b'IOERR error or timeout connecting to the client: TLS failed: ' + UNTRUSTED.encode()))
    c('CONFIG', 'SET', *files(NEW))
    equal(migrate(), OK)
    equal(target.conn()('GET', 'k'), b'v')


class Collector(http.server.BaseHTTPRequestHandler):
    """Answers in HTTP/1.0, so each request needs a new connection."""

    def do_POST(self):
        self.rfile.read(int(self.headers['content-length']))
        self.server.requests += 1
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


@suite.test
def an_https_client_follows_its_ca_file(t):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(NEW + '/node.crt', NEW + '/node.key')
    ca_file = install(OLD, new_directory()) + '/ca.crt'
    with http.server.HTTPServer(('127.0.0.1', servers.free_port()), Collector) as collector:
        collector.socket, collector.requests = context.wrap_socket(collector.socket, server_side=True), 0
        threading.Thread(target=collector.serve_forever, daemon=True).start()
        s = t.start(['--otlp-endpoint', 'https://127.0.0.1:%d' % collector.server_port, '--telemetry-interval', 1],
                    env={'OTEL_EXPORTER_OTLP_CERTIFICATE': ca_file})
        wait_until(lambda: b'certificate' in s.log(), 20, 'the log names the cause')
        equal(collector.requests, 0)
        shutil.copy(NEW + '/ca.crt', ca_file)
        wait_until(lambda: collector.requests, 20, 'the new CA is trusted')
        os.truncate(ca_file, 100)
        before = collector.requests
        wait_until(lambda: collector.requests > before + 3, 20, 'a bad file changes nothing')
        s.stop()
        collector.shutdown()


@suite.test
def a_client_certificate_that_ends_soon(t):
    s = t.start(['--tls-replication', 'yes', '--tls-ca-cert-file', OLD + '/ca.crt',
                 '--tls-client-cert-file', OLD + '/node.crt', '--tls-client-key-file', OLD + '/node.key'])
    wait_until(lambda: b'The TLS client certificate expires in' in s.log(), 10, 'a warning')


if __name__ == '__main__':
    suite.main()
