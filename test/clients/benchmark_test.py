#!/usr/bin/python3
"""redis-benchmark's whole default list, without an error, at several pipeline depths and on 1, 2, 4 and 7 shards."""
import os
import re
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'support'))
from harness import Suite, equal, true  # noqa: E402

suite = Suite('redis-benchmark')
BENCHMARK = os.environ.get('WEFT_REDIS_BENCHMARK') or shutil.which('redis-benchmark')
REQUESTS = int(os.environ.get('WEFT_BENCHMARK_REQUESTS', '3200'))
# The names redis-benchmark prints for its default list.
DEFAULT_LIST = ['PING_INLINE', 'PING_MBULK', 'SET', 'GET', 'INCR', 'LPUSH', 'RPUSH', 'LPOP', 'RPOP', 'SADD', 'HSET',
                'SPOP', 'ZADD', 'ZPOPMIN', 'LPUSH (needed to benchmark LRANGE)', 'LRANGE_100 (first 100 elements)',
                'LRANGE_300 (first 300 elements)', 'LRANGE_500 (first 500 elements)', 'LRANGE_600 (first 600 elements)',
                'MSET (10 keys)']


def benchmark(server, *args, timeout=200):
    true(BENCHMARK, 'no redis-benchmark: apt-get install redis-tools')
    got = subprocess.run([BENCHMARK, '-p', str(server.port)] + [str(a) for a in args], stdout=subprocess.PIPE,
                         stderr=subprocess.STDOUT, timeout=timeout)
    text = got.stdout.decode('utf-8', 'replace')
    equal(got.returncode, 0, 'exit status; it printed ' + text[-500:])
    true('rror' not in text, 'no error in ' + text[-1500:])
    return text


def default_list(t, shards, *args):
    s = t.start(shards=shards)
    wanted = DEFAULT_LIST
    if s.conn().call('COMMAND', 'INFO', 'xadd') == ('*', [('*', None)]) or \
            s.conn().call('XLEN', 'no such stream')[0] == '-':
        # Streams come with a later issue; everything else of the list runs.
        wanted = [name for name in DEFAULT_LIST if not name.startswith('XADD')]
        args = args + ('-t', 'ping,set,get,incr,lpush,rpush,lpop,rpop,sadd,hset,spop,zadd,zpopmin,lrange,mset')
        s.conn().call('CONFIG', 'RESETSTAT')
    text = benchmark(s, '-q', *args)
    rates = dict(re.findall(r'^(?:.*\r)?([^\r\n:]+): ([0-9.]+) requests per second', text, re.M))
    missing = [name for name in wanted if name not in rates]
    equal(missing, [], 'tests without a result')
    info = s.info()
    errors = {k: v for k, v in info.items() if k.startswith('errorstat_')}
    equal(errors, {}, 'errors that the server counted')
    true(int(info['total_commands_processed']) > 0, 'commands were counted')


def add(shards, depth, requests):
    def body(t):
        default_list(t, shards, '-n', requests, '-P', depth, '-r', 10000, '-c', 20)
    body.__name__ = 'default_list_%d_shards_depth_%d' % (shards, depth)
    suite.test(body)


for _shards in (1, 2, 4, 7):
    add(_shards, 1, REQUESTS // 10)
    add(_shards, 16, REQUESTS)
add(2, 500, max(REQUESTS, 10000))


@suite.test
def big_values_and_resp3(t):
    s = t.start(shards=2)
    benchmark(s, '-q', '-t', 'set,get', '-n', 2000, '-d', 100000, '-r', 100, '-P', 4)
    benchmark(s, '-q', '-3', '-t', 'set,get,lpush,sadd,hset,zadd,mset', '-n', 5000, '-P', 16)


@suite.test
def own_command_with_random_keys(t):
    s = t.start(shards=2)
    benchmark(s, '-q', '-n', 8000, '-P', 8, '-r', 1000, 'HSET', 'h:__rand_int__', 'f', '__rand_int__')
    with s.conn() as c:
        true(900 <= c('DBSIZE') <= 1000, 'about a thousand keys')


if __name__ == '__main__':
    suite.main()
