#!/usr/bin/python3
"""ioredis, redis-py, Sidekiq and Celery find the home with their Sentinel settings, and follow it.

For each line of input a driver writes that text to the key by:NAME, by itself or through a job. It then prints
the port of the node that it is connected to, or an error."""
import contextlib
import os
import select
import subprocess
import sys
from unittest import mock

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, '..', 'support'))
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import homed, insist, others, wait_home  # noqa: E402
from npm import install  # noqa: E402
import resp  # noqa: E402
import server as servers  # noqa: E402

PASSWORD = 'secret'
NODE = os.path.join(servers.ROOT, 'build', 'client-node')

suite = Suite('apps-sentinel')


def log_in(server):
    c = resp.Conn(server.port)
    c('AUTH', PASSWORD)
    return c


@contextlib.contextmanager
def started(folder, words, settings, output=subprocess.PIPE):
    with subprocess.Popen(words, cwd=os.path.join(HERE, folder), stdin=subprocess.PIPE, stdout=output, bufsize=0,
                          env=dict(os.environ, WEFT_APP_SENTINELS=' '.join(settings), C_FORCE_ROOT='1')) as process:
        try:
            yield process
        finally:
            process.kill()


def ask(driver, text):
    driver.stdin.write(text + b'\n')
    true(select.select([driver.stdout], [], [], 120)[0], '%r answers' % driver.args)
    answer = driver.stdout.readline().strip()
    true(answer, '%r still runs' % driver.args)
    return answer


def wait_followed(cluster, drivers, text, but=None):
    home = cluster.nodes[wait_home(cluster, but=but)]
    for name, driver in drivers.items():
        def has_followed():
            answer = ask(driver, text)
            true(answer != b'error: Connection is closed.', '%s still reconnects %s' % (name, text.decode()))
            return answer == b'%d' % home.port and insist(home, 'GET', 'by:' + name) == text
        wait_until(has_followed, 120, '%s works at the home %s' % (name, text.decode()), 0.2)


@suite.test
def clients_follow_the_home(t):
    install(os.path.join(HERE, '..', 'clients', 'node'), NODE)
    with mock.patch.object(servers.Server, 'conn', log_in), \
            homed(t, 3, '--requirepass', PASSWORD, keys='*') as cluster, contextlib.ExitStack() as stack:
        settings = [PASSWORD, *(str(server.port) for server in cluster.nodes.values())]
        ports = {node: server.port for node, server in cluster.nodes.items()}
        stack.enter_context(started('sidekiq', ['sidekiq', '-r', './sentinel.rb', '-c', '2'], settings,
                                    subprocess.DEVNULL))
        stack.enter_context(started('celery', [sys.executable, '-m', 'celery', '-A', 'sentinel_app', 'worker', '--pool',
                                               'solo', '--without-mingle', '--loglevel', 'critical'], settings,
                                    subprocess.DEVNULL))
        drivers = {name: stack.enter_context(started(folder, words, settings)) for name, folder, words in (
            ('ioredis', NODE, ['node', 'sentinel_driver.js', *settings]),
            ('redis-py', 'celery', [sys.executable, 'sentinel_app.py', 'redis-py']),
            ('celery', 'celery', [sys.executable, 'sentinel_app.py', 'celery']),
            ('sidekiq', 'sidekiq', ['ruby', 'sentinel.rb']))}
        wait_followed(cluster, drivers, b'at first')
        for end in 'kill', 'stop':
            old = wait_home(cluster)
            getattr(cluster.nodes.pop(old), end)()
            wait_followed(cluster, drivers, b'after a ' + end.encode(), old)
            cluster.add(old, port=ports[old])
        old = wait_home(cluster)
        equal(cluster.nodes[old].conn()('SENTINEL', 'FAILOVER', 'mymaster'), b'OK')
        wait_followed(cluster, {'ioredis': drivers['ioredis']}, b'after +switch-master', old)


@suite.test
def ioredis_survives_a_time_without_a_home(t):
    """It gives up for good if +switch-master arrives while it is asking for the master."""
    install(os.path.join(HERE, '..', 'clients', 'node'), NODE)
    with mock.patch.object(servers.Server, 'conn', log_in), \
            homed(t, 3, '--requirepass', PASSWORD, keys='*') as cluster:
        settings = [PASSWORD, *(str(server.port) for server in cluster.nodes.values())]
        with started(NODE, ['node', 'sentinel_driver.js', *settings], settings) as driver:
            wait_followed(cluster, {'ioredis': driver}, b'at first')
            old = wait_home(cluster)
            left = [cluster.nodes[node] for node in others(cluster, old)]
            wait_until(lambda: all(s.info()['pubsub_channels'] == '1' for s in left), 60, 'ioredis has subscribed')
            listener = left[0].conn()
            listener('SUBSCRIBE', '+switch-master')
            cluster.network.cut(*others(cluster, old))
            cluster.nodes.pop(old).kill()
            wait_until(lambda: all(s.info('cluster')['cluster_home'] == '0' for s in left), 60, 'there is no home')

            def lookups():
                return left[0].info('commandstats').get('cmdstat_sentinel|get-master-addr-by-name')
            before = lookups()
            wait_until(lambda: lookups() != before, 60, 'ioredis asks for the master')
            cluster.network.heal()
            equal(resp.plain(listener.read())[:2], [b'message', b'+switch-master'])
            wait_followed(cluster, {'ioredis': driver}, b'after the election', old)


if __name__ == '__main__':
    suite.main()
