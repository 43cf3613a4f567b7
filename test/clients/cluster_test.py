#!/usr/bin/python3
"""Redis Cluster clients against `cluster-enabled yes`: on one node, on three, and while one of these dies or is
drained. The libraries of Node.js run in node/cluster_driver.js."""
import concurrent.futures
import contextlib
import json
import logging
import os
import select
import subprocess
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, '..', 'support'))
from harness import Suite, equal, true, wait_until  # noqa: E402
import npm  # noqa: E402
import redis  # noqa: E402
import server as servers  # noqa: E402
from slots import slotted, wait_agreed  # noqa: E402

KEYS = ['key%d' % i for i in range(60)]
NODE_CLIENTS = ('ioredis', 'node-redis 5', 'node-redis 6', 'glide')
INSTALLED = os.path.join(servers.ROOT, 'build', 'client-node')

suite = Suite('cluster clients')
logging.getLogger('redis').setLevel(logging.CRITICAL)    # it logs every redirect as an exception


class ClientError(Exception):
    pass


class RedisPy:
    """Has the actions of node/cluster_driver.js, but for `message`: redis-py 4 has no shard channels."""
    name = 'redis-py'

    def __init__(self, port):
        self.c = redis.RedisCluster('127.0.0.1', port, decode_responses=True, read_from_replicas=True)

    def __call__(self, action, *args):
        try:
            return getattr(self, action)(*args)
        except (redis.RedisError, redis.exceptions.RedisClusterException) as e:
            raise ClientError('%s: %r' % (self.name, e)) from e

    def write(self, keys, value):
        for key in keys:
            self.c.set(key, value)

    def read(self, keys):
        pipeline = self.c.pipeline()
        for key in keys:
            pipeline.get(key)
        return pipeline.execute()

    def transaction(self, key):
        node = self.c.get_redis_connection(self.c.get_node_from_key(key))
        return node.pipeline().incr(key).incr(key).execute()

    def script(self, key):
        return self.c.evalsha(self.c.script_load("return redis.call('INCR', KEYS[1])"), 1, key)

    def keys(self):
        return list(self.c.scan_iter())

    def flush(self):
        self.c.flushall()


class NodeClient:
    def __init__(self, name, port):
        self.name = name
        self.driver = subprocess.Popen(['node', 'cluster_driver.js', name, str(port)], cwd=INSTALLED, text=True,
                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def close(self):
        with self.driver:
            self.driver.kill()

    def __call__(self, *words):
        print(json.dumps(words), file=self.driver.stdin, flush=True)
        is_ready = select.select([self.driver.stdout], [], [], servers.PATIENCE_S)[0]
        true(is_ready, '%s answers %s' % (self.name, words[0]))
        answer = json.loads(self.driver.stdout.readline())
        if 'error' in answer:
            raise ClientError('%s: %s' % (self.name, answer['error']))
        return answer.get('value')


@contextlib.contextmanager
def libraries(port):
    npm.install(os.path.join(HERE, 'node'), INSTALLED)
    with contextlib.ExitStack() as stack:
        others = [stack.enter_context(contextlib.closing(NodeClient(name, port))) for name in NODE_CLIENTS]
        yield [RedisPy(port), *others]


def run(*words, text=None):
    done = subprocess.run([str(word) for word in words], input=text, text=True, timeout=servers.PATIENCE_S,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    equal(done.returncode, 0, done.stdout[-500:])
    return done.stdout


def exercise(client):
    """Leaves no key."""
    client('write', KEYS, client.name)
    equal(client('read', KEYS), [client.name] * len(KEYS), client.name)
    equal(sorted(client('keys')), sorted(KEYS), client.name)
    for key in 'a', 'b', 'c', 'd':
        equal([client('transaction', key), client('script', key)], [[1, 2], 3], client.name)
    if client.name != 'redis-py':
        equal(client('message', 'news'), 'hello', client.name)
    client('flush')
    equal(client('read', KEYS), [None] * len(KEYS), client.name)


def eventually(client, *words):
    """An application has to repeat what fails while its client learns that a node is gone."""
    results = []

    def succeeds():
        with contextlib.suppress(ClientError):
            results.append(client(*words))
        return results
    wait_until(succeeds, 30, '%s can %s' % (client.name, words[0]))
    return results[0]


def keys_of(client):
    return [client.name + key for key in KEYS]


def redirects(cluster):
    return sum(int(s.info().get('errorstat_MOVED', '=0').split('=')[1]) for s in cluster.nodes.values())


def check_tools(cluster):
    port = cluster.nodes[1].port
    lines = ''.join('SET %s cli\nGET %s\n' % (key, key) for key in KEYS)
    equal(run('redis-cli', '-c', '-p', port, text=lines).split().count('cli'), len(KEYS))
    true('All 16384 slots covered' in run('redis-cli', '--cluster', 'check', '127.0.0.1:%d' % port), 'check')
    before = redirects(cluster)
    run('redis-benchmark', '--cluster', '-p', port, '-q', '-n', 600, '-c', 6, '-t', 'incr')
    calls = [int(s.info()['cmdstat_incr'].split(',')[0].split('=')[1]) for s in cluster.nodes.values()]
    true(min(calls) > 0 and sum(calls) >= 600, 'redis-benchmark uses every node: %r' % calls)
    equal(redirects(cluster), before)


@suite.test
def one_node(t):
    server = t.start(['--cluster-enabled', 'yes', '--bind', '127.0.0.1'])
    with libraries(server.port) as clients:
        for client in clients:
            exercise(client)


@suite.test
def three_nodes_of_which_one_dies(t):
    with slotted(t, 3, 2) as cluster:
        wait_agreed(cluster)
        with libraries(cluster.nodes[1].port) as clients:
            for client in clients:
                exercise(client)
            equal(redirects(cluster), 0, 'every command has gone straight to its node')

            # node-redis 5 asks for the slots again only after MOVED, with Redis too.
            clients = [client for client in clients if client.name != 'node-redis 5']
            for client in clients:
                client('write', keys_of(client), 'before')
            cluster.wait_stable()
            cluster.call(2, 'CLIENT', 'PAUSE', 600000, 'WRITE')
            with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
                writes = [pool.submit(eventually, x, 'write', keys_of(x)[::2], 'during') for x in clients]
                try:
                    wait_until(lambda: cluster.nodes[2].info()['blocked_clients'] == str(len(clients)), 10,
                               'each client has a write in flight to node 2')
                finally:
                    cluster.lose(2)
                for write in writes:
                    write.result()
            for client in clients:
                equal(eventually(client, 'read', keys_of(client)), ['during', 'before'] * (len(KEYS) // 2), client.name)
        wait_agreed(cluster)
        check_tools(cluster)


@suite.test
def clients_follow_moved_partitions(t):
    with slotted(t, 3, 1) as cluster:
        wait_agreed(cluster)
        check_tools(cluster)
        with libraries(cluster.nodes[1].port) as clients:
            for client in clients:
                client('write', keys_of(client), 'before')
            cluster.call(3, 'CLUSTER', 'DRAIN')
            wait_until(lambda: cluster.info(3)['cluster_partitions_held'] == '0', 60, 'node 3 is drained')
            cluster.settle(copies=1)
            before = redirects(cluster)
            for client in clients:
                equal(client('read', keys_of(client)), ['before'] * len(KEYS), client.name)
            true(redirects(cluster) > before, 'clients were redirected')


if __name__ == '__main__':
    suite.main()
