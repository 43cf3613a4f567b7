#!/usr/bin/python3
"""The web console in headless Chromium. This starts the servers and their load; browser.js does what a person does.

    test/console/run.py [--server PATH] [name ...]

WEFT_CONSOLE=full (`make console`) adds the phone and the dark to every view, and `large`: WEFT_CONSOLE_KEYS=10000000
keys, WEFT_CONSOLE_CLIENTS=10000 clients, and a page that stays open for WEFT_CONSOLE_BEATS=1800 refreshes, which is an
hour, on a fast clock. `hour` keeps a page open on the real clock, for WEFT_CONSOLE_MINUTES=60 (at least 16).
Screenshots stay in build/console-test/; those of docs/ are made by `pictures`.
"""
import contextlib
import gzip
import json
import os
import random
import resource
import socket
import subprocess
import sys
import tempfile
import threading
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(os.path.dirname(HERE), 'support'))
import npm  # noqa: E402
import server as servers  # noqa: E402
import web  # noqa: E402
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed  # noqa: E402
from placement import key_on  # noqa: E402
from slots import slotted, wait_agreed  # noqa: E402

OUT = os.path.join(servers.ROOT, 'build', 'console-test')
IS_FULL = os.environ.get('WEFT_CONSOLE') == 'full'
suite = Suite('web console')


def browse(parts, s, timeout_s=3000, **more):
    """Runs these parts of browser.js against the server."""
    npm.install(HERE, OUT)
    given = dict(parts=os.environ.get('WEFT_CONSOLE_PARTS', parts).split(), port=s.port, pid=s.pid, full=IS_FULL,
                 url='%s://127.0.0.1:%d/' % ('https' if 'trusted' in more else 'http', s.http_port), **more)
    done = subprocess.run(['node', os.path.join(HERE, 'browser.js'), json.dumps(given)], cwd=OUT,
                          timeout=timeout_s, env=dict(os.environ, NODE_PATH=os.path.join(OUT, 'node_modules')))
    equal(done.returncode, 0, 'browser.js')


@contextlib.contextmanager
def shop(s, pause_s=0.02, batch=20):
    """Data of every type, and a client that goes on using it; `cart:42` most."""
    def work(c, rng=random.Random(1)):
        while not over.wait(pause_s):
            c.pipeline([rng.choice([('HGETALL', 'cart:42'), ('HGETALL', 'cart:42'), ('ZRANGE', 'board:week', 0, 30),
                                    ('GET', 'app:session:%d' % int(rng.paretovariate(0.4) % 2400)),
                                    ('INCR', 'app:rate:%d' % rng.randrange(300))]) for _ in range(batch)])
    over = threading.Event()
    with s.conn() as c:
        c('CLIENT', 'SETNAME', 'checkout')
        session = '{"user":%d,"roles":["buyer"],"seen":9007199254740993}'
        c.pipeline([('SET', 'app:session:%d' % i, session % i, 'EX', 3600) for i in range(2000)])
        c('HSET', 'cart:42', 'owner', 'Ada', 'currency', 'EUR', 'item:1007', 2, 'item:2210', 1)
        c('ZADD', 'board:week', *[w for i in range(5000) for w in (i, 'player%d' % i)])
        c('RPUSH', 'queue:mail', *['letter %d' % i for i in range(20000)])
        c('SET', 'blob:logo', bytes(range(256)) * 2000)
        worker = threading.Thread(target=work, args=(c,))
        worker.start()
        try:
            yield
        finally:
            over.set()
            worker.join()


def node(t):
    """With a file of configuration, a log and an archive."""
    s = t.start(start=False, shards=2)
    s.config, s.http_port = os.path.join(s.dir, 'weft.conf'), servers.free_port()
    open(s.config, 'w').close()
    os.mkdir(os.path.join(s.dir, 'bucket'))
    s.args += ['--http-port', str(s.http_port), '--appendonly', 'yes', '--archive-url', 'file://%s/bucket' % s.dir]
    return s.start()


@suite.test
def files(t):
    s = web.start(t)
    names = os.listdir(os.path.join(servers.ROOT, 'src', 'console', 'pages'))
    names += ['directives.json']
    total = 0
    for path in ('/' + name.replace('index.html', '') for name in names):
        plain, packed = web.ask(s, path), web.ask(s, path, fields={'Accept-Encoding': 'gzip'})
        equal((plain.status, gzip.decompress(packed.body)), (200, plain.body), path)
        true("default-src 'none'" in plain.fields['Content-Security-Policy'], 'a policy for ' + path)
        equal(web.ask(s, path, fields={'If-None-Match': plain.fields['ETag']}).status, 304, path)
        equal(web.ask(s, path, fields={'If-None-Match': 'W/"0"'}).status, 200, path)
        total += len(packed.body)
    print('    %d files, %d bytes compressed' % (len(names), total))
    true(total <= 150000, 'at most 150 KB')
    for path in ('/main', '/main.jsx', '/../main.js', '/package.json'):
        equal(web.ask(s, path).status, 404, path)


@suite.test
def axis_labels(t):
    npm.require_node()
    done = subprocess.run(['node', os.path.join(HERE, 'ticks_test.mjs')], env=dict(os.environ, TZ='Asia/Kolkata'))
    equal(done.returncode, 0, 'ticks_test.mjs')


@suite.test
def one_node(t):
    s = node(t)
    with shop(s):
        browse('views charts documents hostile rights damage away' +
               (' types extremes actions commands phone keyboard silence' if IS_FULL else ''), s, config=s.config)


@suite.test
def search(t):
    browse('indexes', web.start(t, shards=2))


@suite.test
def over_tls(t):
    """The browser trusts the server's key alone, and has no certificate of its own."""
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run([os.path.join(servers.ROOT, 'test', 'certificates.sh'), folder, 'server'], check=True)
        s = web.start(t, '--http-tls', 'yes', '--tls-cert-file', folder + '/server.crt', '--tls-key-file',
                      folder + '/server.key', '--tls-ca-cert-file', folder + '/ca.crt', '--tls-auth-clients',
                      'optional', shards=2)
        with shop(s):
            browse('encrypted rights' + (' views commands' if IS_FULL else ''), s, trusted=folder + '/server.crt')


@suite.test
def overview_of_a_cluster(t):
    def keep_reading():
        while not over.wait(0.02):
            c.pipeline([('GET', key)] * 10)
    zones, over = {1: 'a', 2: '<img>&amp;'}, threading.Event()
    with homed(t, 2, '--cluster-replication-factor', 1, '--cluster-grace-ms', 3600000, http=True,
               each=lambda node: ['--cluster-zone', zones[node]]) as cluster:
        cluster.settle(copies=1)
        key, c = key_on(cluster, 2), cluster.nodes[1].conn()
        c('SET', key, 'hot')
        reader = threading.Thread(target=keep_reading)
        reader.start()
        try:
            browse('clusterOverview', cluster.nodes[1], zone=zones[2], second=cluster.nodes[2].pid)
        finally:
            over.set()
            reader.join()
            cluster.nodes[2].kill()
    browse('standaloneOverview', web.start(t))


@suite.test
def sites(t):
    names = 'eu', 'eu', '<img>&amp;'
    with homed(t, 3, http=True, each=lambda node: ['--cluster-site', names[node - 1]]) as cluster:
        try:
            browse('sites', cluster.nodes[1], site=names[2], third=cluster.nodes[3].pid)
        finally:
            cluster.nodes[3].kill()


def three_nodes(t):
    with Cluster(t, 3, http=True) as cluster, shop(cluster.nodes[2]):
        browse('views types cluster', cluster.nodes[1], other=cluster.nodes[2].port, third=cluster.nodes[3].pid,
               link=cluster.links[2])
        cluster.nodes[3].kill()


def four_nodes_in_two_zones(t):
    with slotted(t, 4, 2, http=True, each=lambda n: ['--cluster-zone', 'ba'[n % 2]]) as cluster:
        wait_agreed(cluster)
        subprocess.run(['redis-cli', '-c', '-p', str(cluster.nodes[1].port)], check=True, stdout=subprocess.DEVNULL,
                       input=b''.join(b'SET key%d value%d\n' % (i, i) for i in range(40)))
        cluster.wait_stable()
        browse('placement', cluster.nodes[1], second=cluster.nodes[2].http_port, third=cluster.nodes[3].pid,
               fourth=cluster.nodes[4].port)
        cluster.nodes[3].kill()


def large(t):
    keys, clients, beats = (int(os.environ.get('WEFT_CONSOLE_' + name, default))
                            for name, default in (('KEYS', 10000000), ('CLIENTS', 10000), ('BEATS', 1800)))
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    s = web.start(t, '--maxclients', clients + 100, shards=2)
    with s.conn(timeout=600) as c:
        c('DEBUG', 'POPULATE', keys, 'many')
    with shop(s), contextlib.ExitStack() as crowd:
        for _ in range(clients):
            crowd.enter_context(socket.create_connection(('127.0.0.1', s.port)))
        wait_until(lambda: int(s.info('clients')['connected_clients']) > clients, 20, 'all are connected')
        browse('speed large growth', s, keys=keys, clients=clients, beats=beats)


def hour(t):
    minutes = int(os.environ.get('WEFT_CONSOLE_MINUTES', 60))
    s = web.start(t, shards=2)
    with shop(s, 0.2):
        browse('growth', s, timeout_s=minutes * 120, beats=minutes * 30, real=True)


def pictures(t):
    """A minute and a half in which something goes wrong."""
    s = node(t)
    with s.conn() as c, shop(s, 0.01, 60):
        c('SADD', 'orders:open', *['order:%d' % i for i in range(200000)])
        time.sleep(55)
        sorter = subprocess.Popen(['redis-cli', '-p', str(s.port), '-r', '-1', '-i', '0.4', 'SORT', 'orders:open',
                                   'ALPHA', 'LIMIT', '0', '10'], stdout=subprocess.DEVNULL)
        try:
            time.sleep(20)
            browse('pictures', s)
        finally:
            sorter.kill()
            sorter.wait()


if __name__ == '__main__':
    suite.tests += [f for f in (three_nodes, four_nodes_in_two_zones, large) if IS_FULL or f.__name__ in sys.argv]
    suite.tests += [f for f in (hour, pictures) if f.__name__ in sys.argv]
    suite.main()
