#!/usr/bin/python3
"""`supervised systemd`: what a socket in systemd's place hears. With a real systemd: test/deb_test.py."""
import os
import re
import signal
import socket
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster, member_args  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('notifications to systemd')
EXTEND = 'EXTEND_TIMEOUT_USEC'
SERVES = 'Ready to accept connections'


class Manager:
    """A server that is not started yet, and its socket."""

    def __init__(self, t, *args, supervised='systemd', is_abstract=False, **how):
        self.server = s = t.start(['--supervised', supervised, *args], start=False, awaits_data=False, **how)
        self.address = '@' + os.path.basename(s.dir) if is_abstract else os.path.join(s.dir, 'notify')
        s.env = {'NOTIFY_SOCKET': self.address}
        self.bind()

    def bind(self):
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(re.sub('^@', '\0', self.address))

    def hear(self, seconds=servers.PATIENCE_S):
        """The next message; None if there is none in time."""
        self.socket.settimeout(seconds)
        try:
            return dict(line.split('=', 1) for line in self.socket.recv(4096).decode().splitlines())
        except TimeoutError:
            return None

    def until(self, name, value='1'):
        """All messages up to the one that says this."""
        heard = []
        while not heard or heard[-1].get(name) != value:
            heard.append(self.hear())
            true(heard[-1] and len(heard) < 100, 'no %s=%s after %s' % (name, value, heard))
        return heard

    def ping(self):
        with self.server.conn() as c:
            return c.call('PING')[1].split()[0]


@suite.test
def ready_and_stopping(t):
    for supervised, is_abstract in ('systemd', False), ('auto', True):
        m = Manager(t, '--daemonize', 'yes', supervised=supervised, is_abstract=is_abstract)
        m.server.start()
        equal(m.until('READY')[-1], {'STATUS': SERVES, 'READY': '1'})
        equal(m.server.info()['process_supervised'], 'systemd')
        equal(m.server.info()['process_id'], str(m.server.pid), 'systemd hears only the process that it started')
        equal(m.hear(1.2 if is_abstract else 0.01), None, 'a node that serves is silent')
        m.server.stop()
        equal(m.until('STOPPING')[-1]['STOPPING'], '1')


@suite.test
def silent_unless_asked(t):
    for supervised, address, line in (('no', None, b''), ('upstart', None, b'upstart has no effect'), ('auto', '', b''),
                                      ('systemd', '', b'names no Unix socket'),
                                      ('systemd', 'vsock:2:1', b'names no Unix socket')):
        m = Manager(t, supervised=supervised)
        if address is not None:
            m.server.env = {'NOTIFY_SOCKET': address}
        m.server.start()
        equal(m.server.info()['process_supervised'], 'no')
        true(line in m.server.log(), m.server.log())
        m.server.stop()
        equal(m.hear(0.01), None)


@suite.test
def a_start_that_fails_is_never_ready(t):
    m = Manager(t)
    with open(os.path.join(m.server.dir, 'dump.rdb'), 'wb') as f:
        f.write(b'REDIS0009\x00\x05ab')
    try:
        m.server.start()
    except servers.ServerFailed:
        m.server.kill()
    true(not m.server.alive(), 'a damaged file stops the start')
    equal([said for said in iter(lambda: m.hear(0.01), None) if 'READY' in said], [])


@suite.test
def systemd_is_away_for_a_while(t):
    m = Manager(t)
    m.socket.close()
    os.unlink(m.address)
    m.server.start()
    wait_until(lambda: b'Cannot notify systemd' in m.server.log(), 5, 'the log says so')
    time.sleep(0.3)
    m.bind()
    equal(m.hear(), {'STATUS': SERVES, 'READY': '1'})
    equal(m.server.log().count(b'Cannot notify systemd'), 1)


@suite.test
def saving_and_loading_get_their_time(t):
    m = Manager(t, '--save', '3600 1', shards=1)
    s = m.server.start()
    m.until('READY')
    with s.conn(timeout=120) as c:
        c('DEBUG', 'POPULATE', 1000000)
    s.process.send_signal(signal.SIGTERM)
    heard = m.until('STOPPING')
    equal(heard[0]['STATUS'], 'Saving before exiting')
    true(all(int(said[EXTEND]) >= 30e6 for said in heard), heard)
    equal(s.process.wait(60), 0)
    list(iter(lambda: m.hear(0.01), None))

    def progress_is_reported():
        """False if all was loaded before the server could be held up."""
        s.launch()
        heard = [m.hear()]
        while 'READY' not in heard[-1] and heard[-1]['STATUS'].split('%')[0] == heard[0]['STATUS'].split('%')[0]:
            time.sleep(0.01)
            with s.suspended():  # so that loading takes more than the second between two messages
                time.sleep(1)
            heard.append(m.hear())
        true(EXTEND in heard[0] and heard[0]['STATUS'].startswith('Loading: '), heard)
        if 'READY' in heard[-1]:
            s.kill()
            return False
        true(EXTEND in heard[-1] and re.fullmatch(r'Loading: \d+ %, \d+ s left', heard[-1]['STATUS']), heard)
        return True
    wait_until(progress_is_reported, 10, 'loading reports its progress')
    m.until('READY')
    with s.conn() as c:
        equal(c('DBSIZE'), 1000000, 'ready is when all is there')
        c('CONFIG', 'SET', 'save', '')


@suite.test
def a_save_that_fails_is_not_stopping(t):
    m = Manager(t, '--save', '3600 1')
    s = m.server.start()
    m.until('READY')
    open(os.path.join(s.dir, 'weft-data'), 'w').close()  # where the folder should go
    with s.conn() as c:
        c('SET', 'k', 'v')
        s.process.send_signal(signal.SIGTERM)
        heard = m.until('STATUS', SERVES)
        equal([said for said in heard if 'STOPPING' in said or 'READY' in said], [])
        equal(c('GET', 'k'), b'v')
        c('CONFIG', 'SET', 'save', '')


@suite.test
def a_start_that_stands_still_gets_no_more_time(t):
    m = Manager(t, '--archive-url', 's3://bucket/x')
    m.server.env.update(AWS_ACCESS_KEY_ID='a', AWS_SECRET_ACCESS_KEY='b', AWS_REGION='us-east-1',
                        AWS_EC2_METADATA_DISABLED='true',
                        AWS_ENDPOINT_URL_S3='http://127.0.0.1:%d' % servers.free_port())
    m.server.launch()
    true(EXTEND in m.hear(), 'the first message asks for time')
    equal(m.hear(), {'STATUS': 'Waiting for the archive'})
    m.server.kill()


@suite.test
def a_new_node_that_reaches_nobody_is_started_and_says_when_it_serves(t):
    m = Manager(t, *member_args(1, seeds=[servers.free_port()], bind=None), '--cluster-start-wait-ms', 300)
    m.server.launch()
    true(m.until('READY')[-1]['STATUS'].startswith('Waiting for the cluster'), 'systemd does not time it out')
    equal([m.ping(), m.server.conn()('CLUSTER', 'CREATE')], [b'LOADING', b'OK'])
    m.until('STATUS', SERVES)
    equal(m.ping(), b'PONG')


@suite.test
def a_node_of_a_cluster(t):
    ports = [servers.free_port() for _ in range(3)]
    first, second, third = (
        Manager(t, *member_args(i + 1, port, ports[:2], bind=None), '--cluster-start-wait-ms', 600000)
        for i, port in enumerate(ports))
    began = time.monotonic()
    first.server.launch()
    heard = first.until('READY')
    true(time.monotonic() - began > 9.9 and all(EXTEND in said for said in heard[:-1]), heard)
    true(heard[-1]['STATUS'].startswith('Waiting for the cluster'), 'who starts nodes in turn comes to the next')
    equal(first.ping(), b'LOADING')

    second.server.launch()
    for m in first, second:
        m.until('STATUS', SERVES)
    with first.server.conn() as c:
        c('MSET', *(word for i in range(20000) for word in (i, 'value')))
    third.server.launch()
    equal(third.until('READY')[-1]['STATUS'], SERVES, 'a rolling restart waits for the copy')
    equal(third.ping(), b'PONG')


@suite.test
def a_member_that_takes_clients_is_not_ready_without_its_partitions(t):
    ports = [servers.free_port() for _ in range(3)]
    first, second, third = (
        Manager(t, *member_args(i + 1, port, ports[:2], bind=None), '--cluster-replication-factor', 1,
                '--cluster-grace-ms', 600000) for i, port in enumerate(ports))
    for m in first, second:
        m.server.launch()
    for m in first, second:
        m.until('READY')
    Cluster.of(first.server, second.server).settle(copies=1)
    second.server.kill()
    third.server.launch()
    wait_until(lambda: b'This node lacks data of node 2' in third.server.log(), 60, 'it waits')
    equal(third.ping(), b'PONG')
    heard = []
    while said := third.hear(0.1):
        heard.append(said)
    true(heard[-1]['STATUS'].startswith('Copying') and not any('READY' in said for said in heard), heard)
    with third.server.conn() as c:
        c('CLUSTER', 'FORGET', 2)
    equal(third.until('READY')[-1]['STATUS'], SERVES)


if __name__ == '__main__':
    suite.main()
