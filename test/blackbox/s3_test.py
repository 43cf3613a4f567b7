#!/usr/bin/python3
"""The archive in a real S3 server, Ceph's gateway (radosgw.py). What does not depend on the store is in
archive_test.py.

WEFT_S3_ROUNDS=10 (`make s3`): so many times the gateway is killed and stopped, and its OSD and monitor, too."""
import json
import os
import random
import re
import signal
import statistics
import subprocess
import sys
import threading
import time
import types

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
from archive_test import field, shipped, write  # noqa: E402
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, out_of_bounds, true, wait_until  # noqa: E402
import radosgw  # noqa: E402
import server as servers  # noqa: E402

ROUNDS = int(os.environ.get('WEFT_S3_ROUNDS', '0'))
BENCH = os.path.join(servers.ROOT, 'build', 'weft-bench')

suite = Suite('s3')
_gateway = []
_measured = []      # by outages_cost_no_data


def gateway():
    if not _gateway:
        _gateway.append(radosgw.Gateway(durable=ROUNDS > 0))
    return _gateway[0]


def node(t, url, *args, env=(), **how):
    return t.start(args=['--archive-url', url, '--archive-interval', '100ms', *args],
                   env={**gateway().env, **dict(env)}, **how)


def contents(s):
    return Cluster.contents(types.SimpleNamespace(nodes=[s]), 0)


def same_keys(got, wanted):
    true(len(wanted) > 100, 'there are only %d keys' % len(wanted))
    for key in sorted(got.keys() | wanted.keys()):
        equal(got.get(key), wanted.get(key), repr(key))


def verify(t, url, env=()):
    """(exit status, what it says)"""
    s = node(t, url, '--verify-archive', env=env, start=False, port=servers.free_port())
    done = subprocess.run(s.command(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, env={**os.environ, **s.env},
                          timeout=60, text=True)
    true(radosgw.SECRET not in done.stdout, 'the secret is told')
    return done.returncode, done.stdout


def keys_in(bucket):
    return re.findall(r'<Key>(.*?)</Key>', gateway().ask('GET', '/' + bucket, 'list-type=2')[2].decode())


@suite.test
def encrypted_on_the_way_and_at_rest(t):
    g = gateway()
    url = g.bucket('sealed', 'a=1/b+c', tls=True) + '&kms-key=' + radosgw.KMS_KEY
    trust = {'AWS_CA_BUNDLE': g.path('ca.crt')}
    s = node(t, url, env=trust)
    write(s)
    shipped(s)
    equal((field(s, 'store_fences'), field(s, 'failed_requests')), ('yes', '0'))
    true(radosgw.SECRET not in str(s.info()) + s.log().decode(), 'the secret is told')
    wanted = contents(s)
    s.kill()
    true(all(key.startswith('a=1/b+c/') for key in keys_in('sealed')), keys_in('sealed'))
    status, _, _ = g.ask('GET', '/sealed/' + keys_in('sealed')[0].replace('=', '%3D').replace('+', '%2B'))
    equal(status, 400, 'the gateway gives what is encrypted only over TLS')
    same_keys(contents(node(t, url, env=trust)), wanted)
    for wrong, words in [(url, 'certificate'),
                         (url.replace('127.0.0.1', '127.1') + '&ca-file=' + g.path('ca.crt'), 'hostname mismatch')]:
        status, said = verify(t, wrong, {'SSL_CERT_FILE': g.path('s3.crt')})
        true(status == 1 and words in said, said)


@suite.test
def what_is_wrong_is_said(t):
    url = gateway().bucket('rights')
    for address, env, words in [(url, {'AWS_SECRET_ACCESS_KEY': 'wrong'}, '403 SignatureDoesNotMatch'),
                                (url, {'AWS_ACCESS_KEY_ID': 'nobody'}, '403 InvalidAccessKeyId'),
                                (url.replace('rights', 'other'), {}, '404 NoSuchBucket')]:
        status, said = verify(t, address, env)
        true(status == 1 and words in said, said)


@suite.test
def a_second_writer_fences_the_first_and_old_objects_go(t):
    url = gateway().bucket('shared')
    small = ['--archive-grace', '1500ms', '--archive-keep-images', '1', '--archive-image-after', '0']
    first = node(t, url, *small)
    write(first)
    wanted, old = shipped(first), [key for key in keys_in('shared') if key.startswith('data/')]
    second = node(t, url, *small)
    equal(shipped(second), wanted)
    write(first)
    wait_until(lambda: field(first, 'state') == 'fenced', 10, 'the first is fenced')
    wait_until(lambda: write(second) or not set(old) & set(keys_in('shared')), 20, 'the first image goes', 0.2)
    shipped(second)
    status, said = verify(t, url)
    true(status == 0 and 'can be restored' in said, said)


def outages(g, rng, await_more):
    """Each in turn."""
    def killed(*names):
        g.kill(*names)
        await_more('failed_requests')
        g.start(*names)

    def stopped(name, seconds):
        g.daemons[name].send_signal(signal.SIGSTOP)
        time.sleep(seconds)
        g.daemons[name].send_signal(signal.SIGCONT)
    yield lambda: killed('rgw')
    yield lambda: stopped('rgw', rng.uniform(1, 15) if ROUNDS else 1.5)
    yield lambda: stopped('osd', rng.uniform(1, 15) if ROUNDS else 1.5)
    if ROUNDS:
        yield lambda: killed('mon', 'osd', 'rgw')


class Load:
    """5,000 requests a second, whatever the server does, in runs of a second; `p99_us` of each."""

    def __init__(self, s):
        self.words = [BENCH, '--port', str(s.port), '--connections', '8', '--open-rate', '5000', '--duration', '1',
                      '--mix', 'set:2,get:2,incr:1,hset:1,zadd:1', '--keys', '2000', '--json', '--quiet']
        self.p99_us, self.ends = [], False
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def run(self):
        while not self.ends:
            done = subprocess.run([*self.words, '--seed', str(len(self.p99_us))], stdout=subprocess.PIPE)
            self.p99_us.append(json.loads(done.stdout)['run']['latency_us']['p99'] if done.returncode == 0 else None)


@suite.test
def outages_cost_no_data(t):
    """A twin without an archive has the same load at the same time, so both share the machine with the gateway."""
    g, rng = gateway(), random.Random()
    url = g.bucket('outages')
    args = ['--archive-interval', '1s', '--archive-object-size', '1mb', '--archive-image-after', '2mb']
    s, twin = node(t, url, '--appendonly', 'yes', *args), t.start(args=['--appendonly', 'yes'])
    for server in s, twin:
        write(server)

    def await_more(name):
        def look():     # at both: that is work, too
            return [int(server.info('archive').get('archive_' + name, 0)) for server in (s, twin)][0]
        before = look()
        wait_until(lambda: look() > before, 60, name + ' grows', 0.2)
    machine, loads = servers.Machine(), [Load(s), Load(twin)]
    try:
        for _ in range(ROUNDS or 2):
            for outage in outages(g, rng, await_more):
                await_more('newest_time_ms')
                time.sleep(rng.random())
                outage()
                g.wait_up()
    finally:
        for load in loads:
            load.ends = True
        for load in loads:
            load.thread.join()
    _measured[:] = loads, machine.others()
    true(None not in loads[0].p99_us + loads[1].p99_us, 'a client has failed')
    shipped(s)
    wanted = contents(s)
    s.kill()
    same_keys(contents(node(t, url, shards=3)), wanted)


@suite.test
def outages_cost_clients_no_time(t):
    if not _measured:
        outages_cost_no_data(t)
    loads, others = _measured
    pairs = list(zip(*(load.p99_us for load in loads)))
    worse = sum(with_us > 1.1 * without_us for with_us, without_us in pairs)
    said = 'p99 with and without the archive: %.0f and %.0f us in the median second, %.0f and %.0f in the worst' % (
        *(statistics.median(load.p99_us) for load in loads), *(max(load.p99_us) for load in loads))
    said += '; more than 10 %% above in %d of %d' % (worse, len(pairs))
    print('    ' + said, flush=True)
    # Two equal servers differ by more than that in many a second: half of them, and three standard deviations.
    is_slower = worse >= min(len(pairs), len(pairs) / 2 + 1.5 * len(pairs) ** 0.5)
    if is_slower or any(with_us > without_us + 500000 for with_us, without_us in pairs):
        raise out_of_bounds(types.SimpleNamespace(is_busy=others > servers.Machine.BUSY, others=lambda: others), said)


if __name__ == '__main__':
    suite.main()
