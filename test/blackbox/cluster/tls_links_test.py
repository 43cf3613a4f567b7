#!/usr/bin/python3
"""TLS on the connections that a node opens or takes from other nodes: renewed files reach them, bad files do not, and
a failure is named with its cause."""
import http.server
import os
import pathlib
import shutil
import ssl
import subprocess
import sys
import tempfile
import threading

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster, start_member  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from queries import wait_info  # noqa: E402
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


def troubles(s):
    return '\n'.join(text for name, text in s.info('cluster').items() if name.startswith('trouble'))


def findings(s):
    with s.conn() as c:
        rows = [dict(zip(row[::2], row[1::2])) for row in c('DOCTOR', 'FINDINGS')]
    return {row[b'cause'].decode(): row[b'summary'].decode() for row in rows}


def wait_named(s, cause):
    wait_until(lambda: cause in troubles(s), 20, 'INFO cluster says: ' + cause, 0.1)
    wait_until(lambda: 'link-tls' in findings(s), 20, 'DOCTOR finds it', 0.1)
    wait_until(lambda: cause.encode() in s.log(), 20, 'the log says: ' + cause)


def break_links(cluster):
    """The relay cannot tell who dials under TLS, so this cuts every connection that it has seen."""
    def losses():
        return [s.log().count(b'Lost the link') for s in cluster.nodes.values()]
    before = losses()
    cluster.network.cuts = set(cluster.network.bytes)
    cluster.network.close_cut_links()
    cluster.network.heal()
    wait_until(lambda: all(now > then for now, then in zip(losses(), before)), 10, 'both nodes lose the link')


def tls_server(t, ca, *args):
    port = servers.free_port()
    return t.start(['--tls-port', port, *options(ca), *args]), port


# ---- cluster links ----

@suite.test
def replaced_files_reach_links_and_a_failure_is_named_until_then(t):
    live = install(OLD, new_directory())
    with Cluster(t, 2, ['--tls-cluster', 'yes', *options(live)]) as cluster:
        one, two = cluster.nodes.values()
        true(int(one.info('server')['tls_server_cert_expires_in_seconds']) > 0, 'no expiry time without tls-port')
        install(NEW, live)
        equal(one.conn().call('CONFIG', 'SET', 'tls-cert-file', live + '/node.crt'), OK)
        break_links(cluster)
        for node, other in (one, 2), (two, 1):
            wait_named(node, 'Node %d at %s: TLS failed: %s' % (other, cluster.network.address(other), UNTRUSTED))
            wait_named(node, 'to the cluster port: TLS failed: ' + DISTRUSTED)
        wait_until(lambda: int(cluster.peer(1, 2)['unheard_ms']) > 17000, 20, 'a dead node would be reported', 0.5)
        found = findings(one)
        true('dead-member' not in found and UNTRUSTED in found['link-tls'], found)
        true(one.log().count(b'TLS failed') <= 6, 'each attempt is logged')
        equal(two.conn().call('CONFIG', 'SET', 'tls-cert-file', live + '/node.crt'), OK)
        cluster.settle()
        wait_until(lambda: not any(troubles(s) or 'link-tls' in findings(s) for s in (one, two)), 20, 'it clears', 0.5)


@suite.test
def bad_files_leave_links_working(t):
    empty = new_directory()
    with Cluster(t, 2, ['--tls-cluster', 'yes', *options(OLD)]) as cluster:
        one = cluster.nodes[1]
        for words, cause in (
                (['tls-cert-file', empty + '/none'], 'No such file'),
                (['tls-key-file', NEW + '/node.key'], 'Failed to load private key'),
                (['tls-ca-cert-file', OLD + '/node.key'], 'Failed to load CA certificates'),
                (['tls-ca-cert-file', ''], 'tls-cluster requires tls-ca-cert-file'),
                (['tls-ca-cert-file', '', 'tls-ca-cert-dir', empty], 'has no CA certificates'),
                ([*files(NEW), 'tls-client-cert-file', empty + '/client'], empty + '/client'),
                (files(NEW)[:4], 'own CAs reject the certificate ' + NEW),
                (files(NEW)[4:], 'own CAs reject the certificate ' + OLD),
                (['tls-client-cert-file', NEW + '/expired.crt', 'tls-client-key-file', NEW + '/expired.key'],
                 'expired.crt for cluster links'),
                (['tls-protocols', 'TLSv9'], 'Invalid tls-protocols'),
                (files(OLD, 'expired'), 'expired.crt has expired')):
            true(b'Unable to update TLS' in one.conn().call('CONFIG', 'SET', *words)[1], words)
            wait_until(lambda cause=cause: cause.encode() in one.log(), 10, cause)
        break_links(cluster)
        cluster.settle()
        true(b'TLS failed' not in one.log() + cluster.nodes[2].log(), 'a part of a bad change is in force')


@suite.test
def the_ca_changes_only_in_the_right_order(t):
    live = install(OLD, new_directory())
    trusted = pathlib.Path(live, 'ca.crt')
    old_ca, new_ca = trusted.read_text(), pathlib.Path(NEW, 'ca.crt').read_text()
    args, reload = ['--tls-cluster', 'yes', *options(live)], ['CONFIG', 'SET', *files(live)[:2]]
    with Cluster(t, 2, args) as cluster:
        install(NEW, live)
        trusted.write_text(old_ca)
        equal(cluster.nodes[1].conn().call(*reload)[0], '-')
        t.start(['--tls-port', servers.free_port(), *args]).stop()  # it has no links
        try:
            start_member(t, 3, *args)
            true(False, 'a member starts')
        except servers.ServerFailed as error:
            true('own CAs reject' in str(error), str(error))
        for issuer, cas in (OLD, old_ca + new_ca), (NEW, old_ca + new_ca), (NEW, new_ca):
            install(issuer, live)
            trusted.write_text(cas)
            for node in cluster.nodes:
                cluster.call(node, *reload)
        break_links(cluster)
        cluster.settle()


@suite.test
def protocols_and_ciphers_reach_links(t):
    with Cluster(t, 2, ['--tls-cluster', 'yes', *options(OLD)]) as cluster:
        one, two = (s.conn() for s in cluster.nodes.values())
        one('CONFIG', 'SET', 'tls-protocols', 'TLSv1.2')
        two('CONFIG', 'SET', 'tls-protocols', 'TLSv1.3')
        break_links(cluster)
        for s in cluster.nodes.values():
            wait_named(s, 'no TLS version in common')
        two('CONFIG', 'SET', 'tls-ciphersuites', 'TLS_AES_128_GCM_SHA256')
        one('CONFIG', 'SET', 'tls-protocols', 'TLSv1.3', 'tls-ciphersuites', 'TLS_AES_256_GCM_SHA384')
        for s in cluster.nodes.values():
            wait_named(s, "accepts none of this node's ciphers")
        one('CONFIG', 'SET', 'tls-ciphersuites', '')
        cluster.settle()


@suite.test
def both_ends_name_the_cause_when_a_node_cannot_join(t):
    """Only the new node dials, so the member knows of it by its incoming connections alone."""
    tls, plain = ['--tls-cluster', 'yes', *options(OLD)], []
    mixed = 'the peer does not use TLS', 'the peer uses TLS, and this node has tls-cluster no'
    cases = [(tls, plain, *mixed), (plain, tls, *reversed(mixed)),
             (tls, ['--tls-cluster', 'yes', *options(OLD, 'expired')],
              "the peer's certificate, or that of its CA, has expired", "rejects this node's certificate as expired")]
    for member_args, new_args, member_says, new_says in cases:
        port = servers.free_port()
        member = start_member(t, 1, *member_args, port=port, seeds=[port])
        new = start_member(t, 2, *new_args, seeds=[port], awaits_data=False)
        wait_named(member, member_says)
        wait_named(new, new_says)


# ---- replication, MIGRATE and HTTPS ----

@suite.test
def a_replica_names_the_cause_and_survives_bad_files(t):
    primary, port = tls_server(t, NEW)
    live = install(OLD, new_directory())
    replica = t.start(['--replicaof', '127.0.0.1', port, '--tls-replication', 'no', *options(live)])
    c = replica.conn()
    wait_info(replica, master_link_error='set tls-replication yes')
    c('CONFIG', 'SET', 'tls-replication', 'yes')
    wait_info(replica, master_link_error=UNTRUSTED)
    shutil.copy(NEW + '/ca.crt', live)  # after a failure it reads the files without a command
    wait_info(replica, master_link_error=DISTRUSTED)
    install(NEW, live)
    wait_info(replica, master_link_status='up')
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
