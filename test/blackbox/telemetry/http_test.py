#!/usr/bin/python3
"""The HTTP port: probes, the console's commands under a user's rights, other sites, other machines, TLS, peers that
only hold on. What is cut, late or malformed: test/unit/http/http_server_test.c."""
import gzip
import json
import os
import random
import shutil
import select
import socket
import ssl
import subprocess
import sys
import tempfile
import threading

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import masters  # noqa: E402
import server as servers  # noqa: E402
import web  # noqa: E402
from harness import Skip, Suite, equal, true, wait_until  # noqa: E402
from web import ask, run  # noqa: E402

suite = Suite('http')
OK = b'+OK\r\n'


def begin(s, *commands):
    """A request without QUIT; its connection, behind the head of the answer."""
    body = web.body_of(*commands)
    sock = socket.create_connection(('127.0.0.1', s.http_port), 30)
    sock.sendall(b'POST /api/run HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/x-resp\r\n'
                 b'Content-Length: %d\r\n\r\n%s' % (len(body), body))
    stream = sock.makefile('rb')
    sock.close()    # the stream keeps it open
    equal(stream.readline(), b'HTTP/1.1 200 OK\r\n')
    while stream.readline() != b'\r\n':
        pass
    return stream


def outer_address():
    """One of this machine's that is not loopback."""
    links = json.loads(subprocess.run(['ip', '-4', '-j', 'address'], capture_output=True, check=True).stdout)
    for address in (a['local'] for link in links for a in link['addr_info']):
        if not address.startswith('127.'):
            return address
    raise Skip('this machine has only loopback addresses')


@suite.test
def paths_and_methods(t):
    s = web.start(t)
    true(b'Listening on http://127.0.0.1:%d' % s.http_port in s.log(), 'the log says where')
    equal([ask(s, path)[::2] for path in ('/health/live', '/health/ready?verbose')], [(200, b'OK\n')] * 2)
    equal([ask(s, *how).status for how in (('/nothing',), ('/../etc/passwd',), ('/metrics', 'POST'), ('/api/run',),
                                           ('/api/run', 'OPTIONS'), ('/health/live', 'HEAD'))],
          [404, 404, 405, 405, 405, 200])
    wait_until(lambda: [s.info()[x] for x in ('http_requests', 'http_refused')] == ['8', '5'], 5, 'they are counted')
    only = web.start(t, '--http-console', 'no', '--flight-recorder', 'no')
    equal([run(only, 'PING').status, ask(only, '/').status], [404, 404])
    wait_until(lambda: ask(only, '/metrics').status == 200, 5, 'metrics without a recorder')


@suite.test
def the_consoles_files(t):
    s = web.start(t, '--requirepass', 'secret')
    for path, kind in (('/', 'text/html'), ('/main.js', 'text/javascript')):
        plain, zipped = ask(s, path), ask(s, path, fields={'Accept-Encoding': 'br, gzip'})
        equal([plain.status, plain.fields['Content-Type'].split(';')[0], plain.fields['Content-Encoding']],
              [200, kind, None])
        equal([zipped.fields['Content-Encoding'], gzip.decompress(zipped.body)], ['gzip', plain.body])
        policy = plain.fields['Content-Security-Policy']
        true("default-src 'none'" in policy and "frame-ancestors 'none'" in policy and 'unsafe' not in policy, policy)
        equal([ask(s, path, fields={'If-None-Match': tag})[::2] for tag in (plain.fields['ETag'], 'W/"other"')],
              [(304, b''), (200, plain.body)])


@suite.test
def a_start_that_cannot_listen_says_why(t):
    s = web.start(t)
    for args, why in ((['--http-port', s.http_port], 'Could not listen for HTTP on 127.0.0.1'),
                      (['--http-bind', 'example.org'], 'Not an IP address'),
                      (['--http-bind', '-203.0.113.9'], 'no address in http-bind is available'),
                      (['--http-tls', 'yes'], 'Failed to configure TLS')):
        other = servers.Server(t.options.server, port=servers.free_port(), start=False,
                               args=['--http-port', servers.free_port(), *args])
        got = subprocess.run(other.command(), capture_output=True, text=True, timeout=60)
        true(got.returncode == 1 and why in got.stdout, '%s: %s' % (args, got))


def is_unready(s, why):
    got = ask(s, '/health/ready')
    return got.status == 503 and why in got.body and ask(s, '/health/live').status == 200


def is_ready(s):
    return ask(s, '/health/ready').status == 200


@suite.test
def ready_when_it_has_its_masters_data(t):
    s, puppet = web.start(t), masters.Puppet()
    data = masters.snapshot({b'key:%d' % i: b'x' * 100 for i in range(3000)})
    s.conn()('REPLICAOF', '127.0.0.1', puppet.port)
    wait_until(lambda: is_unready(s, b'first sync with the primary'), 10, 'it has nothing')
    puppet.offer(data[:len(data) // 2], len(data))
    wait_until(lambda: is_unready(s, b'loading'), 10, 'it loads')
    puppet.send(data[len(data) // 2:])
    wait_until(lambda: is_ready(s) and b'redis_master_repl_offset 1000' in ask(s, '/metrics').body, 10, 'it serves')
    puppet.hang_up()
    wait_until(lambda: s.info()['master_link_status'] == 'down', 10, 'the link is down')
    true(is_ready(s), 'stale data is served')
    s.conn()('CONFIG', 'SET', 'replica-serve-stale-data', 'no')
    wait_until(lambda: is_unready(s, b'link to the primary'), 10, 'it is not served')


@suite.test
def not_ready_without_its_cluster(t):
    s = web.start(t, '--cluster-node-id', 2, '--cluster-port', servers.free_port(),
                  '--cluster-seeds', '127.0.0.1:%d' % servers.free_port(), '--bind', '127.0.0.1',
                  '--cluster-secret', 'shared', '--cluster-start-wait-ms', 60000, start=False, port=servers.free_port())
    with open(s.log_path, 'wb') as log:
        s.process = subprocess.Popen(s.command(), stdout=log)
    servers._running.add(s.process)
    wait_until(lambda: b'Server initialized' in s.log() and is_unready(s, b'joining'), 20, 'it says so')
    equal(web.ask(s, '/health/cluster').status, 503)
    true(s.conn().call('GET', 'k')[1].startswith(b'LOADING'), 'it refuses commands')
    equal(s.info()['loading'], '1')
    equal(web.ask(web.start(t), '/health/cluster').status, 200, 'a node that is alone')


@suite.test
def not_ready_while_it_hangs(t):
    s = web.start(t, '--busy-reply-threshold', 10, shards=2)
    with s.conn() as c, s.conn() as other:
        c.send([['EVAL', 'while true do end', 0]])
        wait_until(lambda: is_unready(s, b'script'), 10, 'a script runs')
        other('SCRIPT', 'KILL')
        c.read()
        wait_until(lambda: is_ready(s), 10, 'the script has ended')
        c.send([['DEBUG', 'SLEEP', 7]])

        def is_seen_stuck():
            if select.select([c.sock], [], [], 0)[0]:       # the test has missed it
                c.read()
                c.send([['DEBUG', 'SLEEP', 7]])
            return is_unready(s, b'has not responded')
        wait_until(is_seen_stuck, 7, 'a shard is stuck', pause_s=0.1)
        equal(ask(s, '/metrics').status, 200)
        c.read()
    wait_until(lambda: is_ready(s), 10, 'the shard is back')


@suite.test
def commands_run_as_who_logs_in(t):
    s = web.start(t, shards=1)
    c = s.conn()
    c('ACL', 'SETUSER', 'ada', 'on', '>secret', '~ada:*', '+@read', '+set', '+acl|whoami')
    equal(run(s, 'ACL WHOAMI').body, b'$7\r\ndefault\r\n' + OK)
    got = run(s, 'AUTH ada wrong', 'SET as default').body
    true(got.startswith(b'-WRONGPASS') and got.count(b'\n') == 1 and not c('EXISTS', 'as'), got)
    equal(run(s, *['PING'] * 500, 'BLPOP none 0.01', 'DBSIZE', *['PING'] * 500).body,
          b'+PONG\r\n' * 500 + b'*-1\r\n:0\r\n' + b'+PONG\r\n' * 500 + OK, 'many rounds, and a wait between them')
    c('CONFIG', 'SET', 'requirepass', 'other')
    equal(run(s, 'GET a').body, b'-NOAUTH Authentication required.\r\n' + OK)
    value = bytes(range(256)) * 12000
    got = run(s, 'AUTH ada secret', ['SET', 'ada:1', value], 'GET ada:1', 'GET bob:1', 'FLUSHALL').body
    equal(got, OK * 2 + b'$%d\r\n%s\r\n' % (len(value), value) + b'-NOPERM No permissions to access a key\r\n'
          b"-NOPERM User ada has no permissions to run the 'flushall' command\r\n" + OK)
    equal(len(c('ACL', 'LOG')), 3)
    waiting = begin(s, 'AUTH ada secret')
    equal(waiting.readline(), OK)
    c('ACL', 'DELUSER', 'ada')
    equal(waiting.read(), b'', 'closed with its user')
    true(run(s, 'AUTH ada secret').body.startswith(b'-WRONGPASS'), 'she is gone')
    equal(begin(s, 'PING').read(), b'-NOAUTH Authentication required.\r\n', 'closed, as it never logs in')
    equal(begin(s, 'AUTH other', 'RESET').read(), OK + b'+RESET\r\n')
    c('ACL', 'SETUSER', 'sidecar', 'on', 'nopass', '+@all')
    true(run(s, 'AUTH sidecar x').body.startswith(b'-WRONGPASS'), 'who has no password is guarded by something else')
    for body, before in ((b'*', b''), (b'AUTH other\nPING\nQUIT', OK + b'+PONG\r\n')):
        equal(ask(s, '/api/run', 'POST', body, {'Content-Type': 'application/x-resp'}).body,
              before + b'-ERR The request body ends in the middle of a command: end each command with a newline\r\n')
    true(b'secret' not in s.log(), 'the password is not in the log')


@suite.test
def answers_stream_until_the_browser_goes(t):
    s = web.start(t, '--maxclients', 1)
    wait_until(lambda: b'connected_clients:1\r' in run(s, 'INFO clients').body, 10, 'nobody else is there')
    c = s.conn()
    connections = c('INFO', 'stats').split(b'total_connections_received:')[1].split()[0]
    streams = [begin(s, 'BLPOP list 0') for _ in range(64)]
    wait_until(lambda: b'blocked_clients:64' in c('INFO', 'clients'), 10, 'all wait, beyond maxclients')
    equal(run(s, 'PING').status, 503)
    true(b'total_connections_received:%s\r' % connections in c('INFO', 'stats'), 'they are not counted')
    c('CONFIG', 'SET', 'shards', 3)
    c('RPUSH', 'list', *['x'] * 64)
    equal({stream.read(21) for stream in streams}, {b'*2\r\n$4\r\nlist\r\n$1\r\nx\r\n'})
    for stream in streams[1:]:
        stream.close()
    wait_until(lambda: b'connected_clients:2\r' in c('INFO', 'clients'), 10, 'they have gone')
    c.close()
    wait_until(lambda: b'connected_clients:2\r' in run(s, 'INFO clients').body, 10, 'there is room again')
    equal(s.conn()('PING'), b'PONG', 'a stream takes no place of a client')
    s.stop()
    equal(streams[0].read(), b'')


@suite.test
def other_sites_get_nothing(t):
    s = web.start(t, '--http-hosts', 'weft.example.org, db')
    for host in ('localhost', 'LOCALHOST:1', '10.1.2.3:8379', '[::1]:8379', 'weft.example.org', 'db:443'):
        for scheme in ('http://', 'https://'):
            equal(run(s, 'PING', fields={'Host': host, 'Origin': scheme + host}).body, b'+PONG\r\n' + OK, host)
    for host in ('evil.example', '127.0.0.1.evil.example', 'localhost.evil.example', 'weft.example.org.evil.example',
                 'example.org', 'd', '', ':80', '[evil.example]', '1e100.net'):
        fields = {'Host': host, 'Origin': 'http://' + host}
        equal([run(s, 'SET a 1', fields=fields).status] +
              [ask(s, path, fields=fields).status for path in ('/', '/metrics', '/health/live')],
              [403, 403, 403, 200], host)
    own = '127.0.0.1:%d' % s.http_port
    for origin in ('http://evil.example', 'null', '', 'http://127.0.0.1', 'http://%s0' % own, 'file://' + own):
        equal(run(s, 'SET a 1', fields={'Origin': origin}).status, 403, origin)
    for kind in ('text/plain', 'text/plain; application/x-resp', 'application/x-www-form-urlencoded',
                 'application/x-resp, text/plain', 'application/x-resp;,text/plain', ''):
        equal(run(s, 'SET a 1', fields={'Content-Type': kind}).status, 415, kind)
    equal(ask(s, '/api/run', 'POST', b'SET a 1\r\nQUIT\r\n').status, 415)
    asked = ask(s, '/api/run', 'OPTIONS', fields={'Origin': 'http://evil.example',
                                                  'Access-Control-Request-Method': 'POST'})
    true(not [name for name in asked.fields if name.lower().startswith('access-control')], 'nothing is granted')
    equal(s.conn()('DBSIZE'), 0)


@suite.test
def other_machines_need_a_password(t):
    outer = outer_address()
    s = web.start(t, '--protected-mode', 'no', '--enable-debug-command', 'local')
    with socket.socket() as probe:
        true(probe.connect_ex((outer, s.http_port)) != 0, 'it listens on loopback only')
    got = run(s, 'AUTH default any', 'SET a 1', source=outer).body
    true(got.startswith(b'-DENIED') and got.count(b'\n') == 1, got)
    c = s.conn()
    equal(c('DBSIZE'), 0)
    c('CONFIG', 'SET', 'requirepass', 'secret')
    got = run(s, 'AUTH secret', 'CLIENT INFO', 'DEBUG SLEEP 0', source=outer).body
    true(b' addr=%s:' % outer.encode() in got and b'-ERR DEBUG command not allowed' in got, got)
    far = web.start(t, '--http-bind', outer, '--http-console', 'no')
    wait_until(lambda: ask(far, '/metrics', host=outer, fields={'Host': 'any.name'}).status == 200, 5, 'a scrape')


@suite.test
def the_port_opens_no_data_that_was_closed(t):
    s = web.start(t)
    for field in ('Forwarded', 'X-Forwarded-For'):
        true(run(s, 'SET a 1', fields={field: 'x'}).body.startswith(b'-DENIED For remote clients'), field)
    c = s.conn()
    c('CONFIG', 'SET', 'port', 0)
    true(run(s, 'SET a 1').body.startswith(b'-DENIED Because this node has no plaintext client port'),
         'only who is connected may')
    c('CONFIG', 'SET', 'requirepass', 'secret')
    equal(run(s, 'AUTH secret', 'DBSIZE', fields={'Forwarded': 'x'}).body, OK + b':0\r\n' + OK)


@suite.test
def a_delayed_command_is_logged(t):
    s = web.start(t)
    run(s, 'DEBUG SLEEP 0.2', 'GET behind')
    delayed = s.conn()('COMMANDLOG', 'GET', -1, 'delayed')
    true([entry for entry in delayed if entry[3] == [b'GET', b'behind']], 'its wait is seen as any client\'s')


@suite.test
def tls_as_for_clients(t):
    folder = tempfile.mkdtemp(prefix='weft-test-')
    servers._folders.add(folder)
    subprocess.run([os.path.join(servers.ROOT, 'test', 'certificates.sh'), folder, 'server', 'next', 'ada'], check=True)
    s = web.start(t, '--http-tls', 'yes', '--tls-cert-file', folder + '/server.crt', '--tls-key-file',
                  folder + '/server.key', '--tls-ca-cert-file', folder + '/ca.crt', '--tls-auth-clients-user', 'CN')
    c = s.conn()
    c('ACL', 'SETUSER', 'ada', 'on', '~*', '+@all')
    c('CONFIG', 'SET', 'requirepass', 'secret')
    nobody, ada = (ssl.create_default_context(cafile=folder + '/ca.crt') for _ in range(2))
    ada.load_cert_chain(folder + '/ada.crt', folder + '/ada.key')

    def is_refused(tls):
        try:
            return not ask(s, '/health/live', tls=tls)
        except (OSError, web.http.client.HTTPException):
            return True

    def shown():
        with ada.wrap_socket(socket.create_connection(('127.0.0.1', s.http_port)), server_hostname='localhost') as x:
            return x.getpeercert()['subject'][0][0][1]

    true(is_refused(nobody) and is_refused(None), 'a certificate is needed')
    value = random.randbytes(3000000)
    equal(run(s, 'ACL WHOAMI', ['ECHO', value], tls=ada).body, b'$3\r\nada\r\n$3000000\r\n' + value + b'\r\n' + OK)
    wait_until(lambda: b'\nredis_up 1\n' in ask(s, '/metrics', tls=ada).body, 5, 'a scrape')
    equal(shown(), 'server')
    for kind in ('crt', 'key'):
        shutil.copy('%s/next.%s' % (folder, kind), '%s/server.%s' % (folder, kind))
    c('CONFIG', 'SET', 'tls-auth-clients', 'optional')
    equal(shown(), 'next')
    true(run(s, 'PING', tls=nobody).body.startswith(b'-NOAUTH'), 'without a certificate he is nobody')
    equal(c.call('CONFIG', 'SET', 'tls-cert-file', '/nowhere')[0], '-')
    equal(shown(), 'next')


@suite.test
def who_only_holds_on_keeps_nobody_out(t):
    s = web.start(t)
    wait_until(lambda: ask(s, '/metrics').status == 200, 5, 'there is a snapshot')
    before = int(s.info('memory')['used_memory_rss'])
    beginnings = (b'', b'GET /metrics HTTP/1.1\r\nX: ', b'GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n' * 200,
                  b'POST /api/run HTTP/1.1\r\nContent-Length: 4000000\r\n\r\n' + b'x' * 50000)
    held = []
    for i in range(600):
        held.append(socket.socket())
        held[-1].setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        held[-1].connect(('127.0.0.1', s.http_port))
        held[-1].sendall(beginnings[i % 4] if i % 4 != 2 or i % 40 == 2 else b'')
        if i % 50 == 0:
            equal([ask(s, '/metrics').status, run(s, 'PING').body], [200, b'+PONG\r\n' + OK])
    info = s.info()
    true(int(info['http_connections']) <= 128 and int(info['http_cut_off']) > 100, 'the oldest have gone')
    true(int(info['used_memory_rss']) - before < 40 << 20 or 'san' in os.path.realpath(s.binary), 'memory is bounded')
    for sock in held:
        sock.close()
    wait_until(lambda: s.info()['http_connections'] == '0', 10, 'all have gone')


@suite.test
def it_stops_while_requests_come(t):
    for io in ('epoll', 'auto'):
        s = web.start(t, '--io', io)

        def keep_asking():
            while s.alive():
                try:
                    run(s, 'INCR a')
                except (OSError, web.http.client.HTTPException):
                    pass

        threads = [threading.Thread(target=keep_asking) for _ in range(4)]
        for thread in threads:
            thread.start()
        try:
            wait_until(lambda: int(s.conn()('GET', 'a') or 0) > 200, 20, 'requests run')
        finally:
            s.stop()
        for thread in threads:
            thread.join()


if __name__ == '__main__':
    suite.main()
