#!/usr/bin/python3
"""TLS: clients of all kinds, certificates and options as Redis has them, new certificates under load, hostile peers.

Certificates come from test/certificates.sh. The server listens at a plain port and at a TLS port beside it.
"""
import os
import random
import re
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import npm  # noqa: E402
import resp  # noqa: E402
import server as servers  # noqa: E402
from certificates import FOLDER, Conn, context, make, options, path, start  # noqa: E402
from harness import Suite, Skip, equal, true, wait_until  # noqa: E402

suite = Suite('tls')
CLI = os.environ.get('WEFT_REDIS_CLI') or 'redis-cli'


def refused(s, tls):
    """What a client hears that is not let in; with TLS 1.3 that comes with its first answer."""
    try:
        with Conn(s, tls) as c:
            c('PING')
    except (ssl.SSLError, resp.ConnectionClosed, OSError) as e:
        return str(e) or type(e).__name__
    raise AssertionError('it was let in')


def cli(s, *words, who='ada', **kw):
    identity = ['--cert', path(who + '.crt'), '--key', path(who + '.key')] if who else []
    got = subprocess.run([CLI, '--tls', '--cacert', path('ca.crt'), '-p', str(s.tls_port)] + identity + list(words),
                         stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60, **kw)
    return got.stdout.decode().strip()


def alone(s):
    """All connections but the asker's are gone."""
    wait_until(lambda: s.info('clients')['connected_clients'] == '1', 10, 'the clients are gone')


# ---- clients ----

@suite.test
def redis_cli(t):
    s = start(t)
    equal(cli(s, 'PING'), 'PONG')
    equal(cli(s, 'SET', 'k', 'v'), 'OK')
    equal(cli(s, '-x', 'SET', 'big', input=b'x' * 300000), 'OK')
    equal(cli(s, 'STRLEN', 'big'), '300000')
    true('PONG' not in cli(s, 'PING', who=None), 'without a certificate nobody is let in')


@suite.test
def redis_py(t):
    import redis
    s = start(t)
    r = redis.Redis(port=s.tls_port, ssl=True, ssl_ca_certs=path('ca.crt'), ssl_certfile=path('ada.crt'),
                    ssl_keyfile=path('ada.key'))
    equal(r.set('k', b'\0\r\n' * 1000000), True)
    equal(r.get('k'), b'\0\r\n' * 1000000)
    p = r.pipeline(transaction=False)
    for i in range(20000):
        p.set('key:%d' % i, i).get('key:%d' % i)
    equal(p.execute()[1::2], [b'%d' % i for i in range(20000)])
    listener = r.pubsub()
    listener.subscribe('news')
    equal(listener.get_message(timeout=resp.PATIENCE_S)['type'], 'subscribe')
    r.publish('news', 'x' * 100000)
    equal(listener.get_message(timeout=resp.PATIENCE_S)['data'], b'x' * 100000)
    listener.close()
    r.close()


@suite.test
def node_clients(t):
    into = os.path.join(servers.ROOT, 'build', 'client-node')
    npm.install(os.path.join(servers.ROOT, 'test', 'clients', 'node'), into)
    s = start(t)
    got = subprocess.run(['node', 'tls_test.js', str(s.tls_port), FOLDER], cwd=into, stdout=subprocess.PIPE,
                         stderr=subprocess.STDOUT, timeout=120)
    text = got.stdout.decode()
    true(text.strip().endswith(' passed, 0 failed') and got.returncode == 0, text)


@suite.test
def hiredis(t):
    sys.path.append(os.path.join(servers.ROOT, 'test', 'apps'))
    import run as apps
    s = start(t)
    app = apps.install('hiredis', 'client-tls')
    subprocess.run(['./app', str(s.tls_port), FOLDER], cwd=app, check=True, timeout=100)


# ---- options ----

@suite.test
def who_must_show_a_certificate(t):
    stranger = tempfile.mkdtemp(dir=FOLDER)
    subprocess.run([os.path.join(servers.ROOT, 'test', 'certificates.sh'), stranger, 'eve'], check=True)
    eve = context(None)
    eve.load_cert_chain(stranger + '/eve.crt', stranger + '/eve.key')
    s = start(t)
    c = s.conn()
    for rule, nobody, somebody in (('yes', False, False), ('optional', True, False), ('no', True, True)):
        equal(c.call('CONFIG', 'SET', 'tls-auth-clients', rule), ('+', b'OK'))
        with Conn(s) as known:
            equal(known('PING'), b'PONG')
        for tls, let_in in ((context(None), nobody), (eve, somebody)):
            if let_in:
                with Conn(s, tls) as other:
                    equal(other('PING'), b'PONG')
            else:
                refused(s, tls)


@suite.test
def a_certificate_logs_its_user_in(t):
    s = start(t)
    c = s.conn()
    equal(c.call('ACL', 'SETUSER', 'ada', 'on', '~ada:*', '+@all'), ('+', b'OK'))
    equal(c.call('ACL', 'SETUSER', 'urn:user:ada', 'on', '+acl'), ('+', b'OK'))
    for rule, name in (('CN', b'ada'), ('URI', b'urn:user:ada'), ('off', b'default')):
        equal(c.call('CONFIG', 'SET', 'tls-auth-clients-user', rule, 'requirepass', 'long'), ('+', b'OK'))
        with Conn(s) as known:
            if rule == 'off':
                equal(known.call('ACL', 'WHOAMI')[0], '-')
                known('AUTH', 'long')
            equal(known('ACL', 'WHOAMI'), name)
            if rule == 'CN':
                equal(known.call('GET', 'ada:1'), ('$', None))
                true(known.call('GET', 'eve:1')[1].startswith(b'NOPERM'), 'not her key')
    equal(c.call('CONFIG', 'SET', 'tls-auth-clients-user', 'CN'), ('+', b'OK'))
    equal(c.call('ACL', 'SETUSER', 'ada', 'off'), ('+', b'OK'))
    equal(c.call('ACL', 'SETUSER', 'default', 'nopass'), ('+', b'OK'))
    refused(s, context())   # "default" may do more than she


@suite.test
def protocols_and_ciphers(t):
    s = start(t, tls_protocols='TLSv1.2', tls_ciphers='ECDHE-ECDSA-AES256-GCM-SHA384')
    c = s.conn()
    with Conn(s) as old:
        equal((old.sock.version(), old.sock.cipher()[0]), ('TLSv1.2', 'ECDHE-ECDSA-AES256-GCM-SHA384'))
        equal(c.call('CONFIG', 'SET', 'tls-protocols', 'TLSv1.3', 'tls-ciphersuites', 'TLS_CHACHA20_POLY1305_SHA256'),
              ('+', b'OK'))
        equal(old('PING'), b'PONG')
    with Conn(s) as new:
        equal((new.sock.version(), new.sock.cipher()[0]), ('TLSv1.3', 'TLS_CHACHA20_POLY1305_SHA256'))
    refused(s, context(maximum_version=ssl.TLSVersion.TLSv1_2))
    for name, value in (('tls-protocols', 'SSLv2'), ('tls-ciphers', 'none such'), ('tls-cert-file', '/nowhere'),
                        ('tls-key-file', path('ada.key')), ('tls-ca-cert-file', path('ada.key'))):
        before = c('CONFIG', 'GET', name)
        equal(c.call('CONFIG', 'SET', name, value),
              ('-', b"ERR CONFIG SET failed (possibly related to argument '%s') - Unable to update TLS configuration. "
                    b"Check server logs." % name.encode()))
        equal(c('CONFIG', 'GET', name), before)
    with Conn(s) as new:
        equal(new.sock.version(), 'TLSv1.3')


@suite.test
def sessions_are_resumed(t):
    s = start(t)
    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        tls = context(maximum_version=version)
        with Conn(s, tls) as first:
            equal(first('PING'), b'PONG')       # behind it the ticket has come
            session = first.sock.session
        for caching, resumed in (('yes', True), ('no', False)):
            sock = tls.wrap_socket(socket.create_connection(('127.0.0.1', s.tls_port)), server_hostname='127.0.0.1',
                                   session=session)
            equal(sock.session_reused, resumed)
            sock.close()
            if caching == 'yes':
                s.conn()('CONFIG', 'SET', 'tls-session-caching', 'no')
        s.conn()('CONFIG', 'SET', 'tls-session-caching', 'yes')


@suite.test
def keys_with_a_password(t):
    subprocess.run(['openssl', 'ec', '-aes128', '-passout', 'pass:secret', '-in', path('server.key'), '-out',
                    path('locked.key')], check=True, stderr=subprocess.DEVNULL)
    s = start(t, tls_key_file=path('locked.key'), tls_key_file_pass='secret')
    equal(cli(s, 'PING'), 'PONG')
    equal(s.conn().call('CONFIG', 'SET', 'tls-key-file-pass', 'wrong')[0], '-')
    equal([s.conn().call('CONFIG', 'SET', 'tls-key-file-pass', x)[0] for x in ('wrong\n', 'secret\r\n')], ['-', '+'])
    equal(cli(s, 'PING'), 'PONG')
    true(b'secret' not in s.log(), 'the log shows a password')


@suite.test
def a_start_without_certificates_says_why(t):
    for words, reason in ((dict(tls_cert_file=''), 'No tls-cert-file configured!'),
                          (dict(tls_ca_cert_file=''), 'Either tls-ca-cert-file or tls-ca-cert-dir'),
                          (dict(tls_key_file=path('ada.key')), 'Failed to load private key')):
        try:
            t.start(options(tls_port=servers.free_port(), **words))
        except servers.ServerFailed as e:
            true(reason in str(e), e)
        else:
            raise AssertionError('it started')


@suite.test
def only_a_tls_port(t):
    s = start(t)
    c = Conn(s)
    equal(c.call('CONFIG', 'SET', 'port', '0'), ('+', b'OK'))
    equal(c.call('CONFIG', 'GET', 'port'), ('*', (('$', b'port'), ('$', b'0'))))
    true(b'tcp_port:%d\r' % s.tls_port in c('INFO', 'server'), 'INFO shows another port')
    other = servers.free_port()
    equal(c.call('CONFIG', 'SET', 'tls-port', other), ('+', b'OK'))
    s.tls_port = other
    with Conn(s) as moved:
        equal(moved('PING'), b'PONG')
    equal(c('PING'), b'PONG')


@suite.test
def a_certificate_that_ends_soon(t):
    make('soon:5')
    s = start(t, tls_cert_file=path('soon.crt'), tls_key_file=path('soon.key'))
    wait_until(lambda: re.search(b'The TLS certificate expires in [45] days', s.log()), 5, 'a warning')
    left = int(s.info('server')['tls_server_cert_expires_in_seconds'])
    true(4 * 86400 < left <= 5 * 86400, left)
    equal(s.conn().call('CONFIG', 'SET', 'tls-cert-file', path('server.crt'), 'tls-key-file', path('server.key')),
          ('+', b'OK'))
    true(int(s.info('server')['tls_server_cert_expires_in_seconds']) > 28 * 86400, 'the new one counts')


# ---- while clients work ----

class Load:
    """Clients that write, read back and compare, until they are told to stop."""

    def __init__(self, s, count=4):
        self.s, self.stop, self.error, self.done = s, False, None, 0
        self.threads = [threading.Thread(target=self.run, args=(i,)) for i in range(count)]

    def run(self, number):
        try:
            r = random.Random(number)
            with Conn(self.s) as c:
                while not self.stop:
                    value = b'%d' % r.randrange(1 << 30) * r.choice((1, 10, 5000))
                    keys = ['%d:%d' % (number, i) for i in range(r.randrange(1, 20))]
                    c.send([('SET', k, value) for k in keys] + [('GET', k) for k in keys])
                    for i in range(2 * len(keys)):
                        equal(c.read(), ('+', b'OK') if i < len(keys) else ('$', value))
                    self.done += 1
        except Exception as e:    # shown by the test
            self.error = e

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *exc):
        self.stop = True
        for thread in self.threads:
            thread.join()
        if self.error and not exc[0]:
            raise self.error


@suite.spread_test
def new_certificates_under_load(t):
    make('one', 'two')
    s = start(t)
    c = s.conn()
    with Load(s) as load:
        for i in range(20):
            name = ('one', 'two')[i % 2]
            equal(c.call('CONFIG', 'SET', 'tls-cert-file', path(name + '.crt'), 'tls-key-file', path(name + '.key')),
                  ('+', b'OK'))
            with Conn(s) as new:
                subject = dict(x[0] for x in new.sock.getpeercert()['subject'])
                equal(subject['commonName'], name)
                equal(new('PING'), b'PONG')
        # The files have changed behind their names: the same words read them again.
        shutil.copy(path('one.crt'), path('two.crt'))
        shutil.copy(path('one.key'), path('two.key'))
        equal(c.call('CONFIG', 'SET', 'tls-cert-file', path('two.crt')), ('+', b'OK'))
        with Conn(s) as new:
            equal(dict(x[0] for x in new.sock.getpeercert()['subject'])['commonName'], 'one')
        wait_until(lambda: load.done > 20 or load.error, 20, 'the clients go on')


@suite.spread_test
def shards_change_under_load(t):
    s = start(t)
    if not s.is_weft:
        raise Skip('only weft changes its number of shards')
    with Load(s, 8) as load, s.conn() as c:
        for shards in (1, 4, 2, 3, 1, 4, 1, 2):
            equal(c.call('CONFIG', 'SET', 'shards', shards), ('+', b'OK'))
            before = load.done
            wait_until(lambda: load.done > before + 8 or load.error, 20, 'the clients go on')


# ---- peers that are not what they should be ----

@suite.test
def plain_text_at_the_tls_port_and_the_reverse(t):
    s = start(t)
    for words in (b'PING\r\n', b'*1\r\n$4\r\nPING\r\n' * 10000, b'GET / HTTP/1.1\r\n\r\n',
                  b'\x16\x03\x01\xff\xff' * 9000, bytes(range(256)) * 300):
        with socket.create_connection(('127.0.0.1', s.tls_port), 60) as plain:
            try:
                plain.sendall(words)
                while plain.recv(65536):
                    pass
            except (ConnectionResetError, BrokenPipeError):
                pass
    try:
        context().wrap_socket(socket.create_connection(('127.0.0.1', s.port), 60), server_hostname='127.0.0.1')
    except (ssl.SSLError, OSError):
        pass
    else:
        raise AssertionError('TLS at the plain port')
    alone(s)


@suite.test
def tiny_records(t):
    s = start(t)
    with Conn(s) as c:
        for byte in resp.encode(['SET', 'k', 'v' * 1000]) + resp.encode(['GET', 'k']):
            c.sock.send(bytes([byte]))
        equal((c.read(), c.read()), (('+', b'OK'), ('$', b'v' * 1000)))


@suite.test
def renegotiation_is_refused(t):
    s = start(t)
    got = subprocess.run(['openssl', 's_client', '-tls1_2', '-connect', '127.0.0.1:%d' % s.tls_port, '-cert',
                          path('ada.crt'), '-key', path('ada.key')], input=b'R\nPING\n', stdout=subprocess.PIPE,
                         stderr=subprocess.STDOUT, timeout=60)
    true(b'no renegotiation' in got.stdout.lower(), got.stdout[-1000:])
    equal(cli(s, 'PING'), 'PONG')


@suite.test
def a_silent_client_speaks_later(t):
    s = start(t)
    with Conn(s) as c:
        time.sleep(2)
        equal(c('PING'), b'PONG')


@suite.test
def a_client_is_killed_while_its_commands_wait(t):
    """CVE-2026-56684: what was decrypted already must not run into a client that is gone."""
    s = start(t)
    tls = context()
    with s.conn() as killer:
        for i in range(200):
            c = Conn(s, tls)
            number = c('CLIENT', 'ID')
            c.send([('INCR', 'n')] * 100)
            killer.send([('CLIENT', 'KILL', 'ID', number)])
            equal(killer.read(), (':', 1))
            c.close()
    alone(s)


@suite.test
def half_open_handshakes_are_bounded(t):
    """Peers that say nothing, or half a word, are given up after ten seconds; and nobody else notices them."""
    s = start(t)
    hello = ssl.MemoryBIO()
    begun = context().wrap_bio(ssl.MemoryBIO(), hello, server_hostname='127.0.0.1')
    try:
        begun.do_handshake()
    except ssl.SSLWantReadError:
        pass
    hello = hello.read()
    began = time.monotonic()
    peers = [socket.create_connection(('127.0.0.1', s.tls_port), 30) for _ in range(900)]
    for i, peer in enumerate(peers):
        peer.sendall((b'', hello[:100], hello)[i % 3])
    asked = time.monotonic()
    reply = cli(s, 'PING')
    if reply != 'PONG' and time.monotonic() - asked > 10:   # on a busy machine its own handshake has timed out
        reply = cli(s, 'PING')
    equal(reply, 'PONG')
    memory = int(s.info('memory')['used_memory_rss'])
    true(memory < 200 << 20 or s.is_sanitized(), 'they take %d bytes' % memory)
    wait_until(lambda: s.info('clients')['connected_clients'] == '1', 15, 'they are given up', pause_s=0.2)
    true(time.monotonic() - began > 9, 'not before their time')
    for peer in peers:
        peer.close()


@suite.test
def half_a_record_and_gone(t):
    """redis#12540, and the same at any place of a handshake."""
    s = start(t)
    tls = context()

    def come_and_go(seed):
        r = random.Random(seed)
        for _ in range(50):
            out, back = ssl.MemoryBIO(), ssl.MemoryBIO()
            peer = tls.wrap_bio(back, out, server_hostname='127.0.0.1')
            left = r.randrange(4000)
            with socket.create_connection(('127.0.0.1', s.tls_port), 60) as sock:
                step = peer.do_handshake
                while left > 0:
                    try:
                        step()
                        step = lambda: peer.write(resp.encode(['SET', 'k', 'x' * 1000]))  # noqa: E731
                        more = False
                    except ssl.SSLWantReadError:
                        more = True
                    words = out.read()[:left]
                    left -= len(words) + 1
                    sock.sendall(words)
                    if more and left > 0:
                        data = sock.recv(65536)
                        if not data:
                            break
                        back.write(data)
    threads = [threading.Thread(target=come_and_go, args=(i,)) for i in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    alone(s)
    equal(cli(s, 'PING'), 'PONG')


@suite.test
def links_between_nodes(t):
    """tls-cluster: nodes copy and tell each other over TLS; who speaks plainly, or has another CA, gets nothing."""
    ports = [servers.free_port() for _ in range(2)]

    def node(number, tls='yes', timeout=60, **more):
        seeds = ','.join('127.0.0.1:%d' % p for p in ports[:number])
        return t.start(options(tls_cluster=tls, cluster_node_id=str(number), cluster_port=str(ports[number - 1]),
                               cluster_seeds=seeds, cluster_secret='shared', cluster_start_wait_ms='600000',
                               **more), timeout=timeout)
    first = node(1)
    wait_until(lambda: first.conn().call('SET', 'k', 1) == ('+', b'OK'), 10, 'it serves')
    second = node(2, save='')  # without data it ceases to be a member when it stops
    wait_until(lambda: second.conn().call('GET', 'k') == ('$', b'1'), 10, 'it has joined')
    writer = second.conn()  # WAIT covers the writes of its own connection
    equal(writer('INCR', 'k'), 2)
    equal(writer('WAIT', 1, 60000), 1)
    equal(first.conn()('GET', 'k'), b'2')
    second.stop()
    with tempfile.TemporaryDirectory(prefix='weft-test-') as other:
        subprocess.run([os.path.join(servers.ROOT, 'test', 'certificates.sh'), other, 'server'], check=True)
        files = {'tls_%s_file' % k: os.path.join(other, v) for k, v in (
            ('cert', 'server.crt'), ('key', 'server.key'), ('ca_cert', 'ca.crt'))}
        for tls, strange in ('no', {}), ('yes', files):
            try:
                node(2, tls, timeout=2, **strange)
                raise AssertionError('it has joined')
            except servers.ServerFailed as e:
                true('not ready after' in str(e), str(e))
    true('cluster_peers:0' in first.conn()('INFO', 'cluster').decode(), 'nobody else is a member')


if __name__ == '__main__':
    suite.main()
