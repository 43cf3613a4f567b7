#!/usr/bin/python3
"""The archive in a real S3 server, Ceph's gateway (radosgw.py). What does not depend on the store is in
archive_test.py; what outages cost clients in latency, bench/s3_outages.py measures.

WEFT_S3_ROUNDS=10 (`make s3`): so many times the gateway is killed and stopped, and its OSD and monitor, too."""
import os
import re
import subprocess
import sys
import types

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from archives import field, shipped, write  # noqa: E402
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from radosgw import load_on, play_outages  # noqa: E402
import radosgw  # noqa: E402
import server as servers  # noqa: E402

ROUNDS = int(os.environ.get('WEFT_S3_ROUNDS', '0'))

suite = Suite('s3')
_gateway = []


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
    same_keys(contents(node(t, url, '--archive-take-over', 'yes', env=trust)), wanted)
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
    second = node(t, url, *small, '--archive-take-over', 'yes')
    equal(shipped(second), wanted)
    write(first)
    wait_until(lambda: field(first, 'state') == 'fenced', 10, 'the first is fenced')
    first.kill()
    wait_until(lambda: write(second) or not set(old) & set(keys_in('shared')), 20, 'the first image goes', 0.2)
    shipped(second)
    status, said = verify(t, url)
    true(status == 0 and 'can be restored' in said, said)


@suite.test
def outages_cost_no_data(t):
    url = gateway().bucket('outages')
    s = node(t, url, '--appendonly', 'yes', '--archive-interval', '1s', '--archive-object-size', '1mb',
             '--archive-image-after', '2mb' if ROUNDS else '500kb')
    write(s)
    with load_on(s, 5000 if ROUNDS else 2000):
        play_outages(gateway(), [s], ROUNDS or 1, ROUNDS > 0)
    shipped(s)
    wanted = contents(s)
    s.kill()
    same_keys(contents(node(t, url, '--archive-take-over', 'yes', shards=3)), wanted)


if __name__ == '__main__':
    suite.main()
