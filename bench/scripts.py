#!/usr/bin/env python3
"""What a script costs: server CPU for each EVALSHA and FCALL, 50 connections, 16 in flight each, 64-byte values.
And how long others wait beside scripts: p99.9 of 10,000 GETs a second by 20 connections,
while nobody runs scripts, while others run 10,000 short ones a second, and while they run 100 of a thousand
commands each. There weft has one shard and two, and all servers may use all cores.

    bench/scripts.py [--peers redis,valkey] [--rounds 5] [--seconds 1] [--shards 1] [name ... | waiting]

Rounds of all servers are interleaved, the median counts. Behind each script stands weft's median divided by the best
peer's.

    bench/scripts.py [--rounds 5] [--seconds 1] scaling

Rate limiters on two shards against one, in weft-bench's own process. It needs two idle cores, and takes 40 s.
"""
import argparse
import contextlib
import hashlib
import json
import os
import pathlib
import statistics
import subprocess
import threading
import time

from servers import ALL_CORES, BENCH, Server, find_peers, weft_spec

LOAD = ['--pipeline', 16, '--keys', 10000]

SCRIPTS = {
    'return 1': 'return 1',
    'one GET': "return redis.call('GET', KEYS[1])",
    'rate limiter': "local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('PEXPIRE', KEYS[1], 60000) end "
                    "return {n, redis.call('PTTL', KEYS[1])}",
    'three commands': "local n = redis.call('INCR', KEYS[1]) redis.call('PEXPIRE', KEYS[1], 60000) "
                      "return redis.call('PTTL', KEYS[1])",
}
AS_FUNCTION = 'FCALL '  # before a script's name


LONG = "for i = 1, 1000 do redis.call('INCR', KEYS[1]) end"
BESIDE = {'nothing': None, 'short scripts': (SCRIPTS['rate limiter'], 10000), 'long scripts': (LONG, 100)}
STORM_LEAD_S = 0.3

LOOPING_LIMITER = ("local function hit(key) local n = redis.call('INCR', key) "
                   "if n == 1 then redis.call('PEXPIRE', key, 60000) end return n end "
                   "local most = 0 for _, key in ipairs(KEYS) do most = math.max(most, hit(key)) end return most")
LIBRARY = "#!lua name=bench\nredis.register_function('bench', function(KEYS) %s end)"


def load_script(server, text):
    return server.ask('SCRIPT', 'LOAD', text).split('\r\n')[1]


def load_function(server: Server, text: str) -> str:
    server.ask('FUNCTION', 'LOAD', 'REPLACE', LIBRARY % text)
    if not server.ask('FUNCTION', 'LIST').startswith('*1'):
        raise RuntimeError('%s has not loaded the function' % server.name)
    return 'bench'


def price(server, name, seconds):
    prefix = 'key:' if 'GET' in name else 'limit:'
    text = SCRIPTS[name.removeprefix(AS_FUNCTION)]
    call = 'FCALL ' + load_function(server, text) if name.startswith(AS_FUNCTION) else \
        'EVALSHA ' + load_script(server, text)
    run = server.slice(*LOAD, '--duration', seconds, '--command', '%s 1 %s__key__' % (call, prefix))
    return run['server_cpu_ns_per_request'] / 1000


def wait(server, name, seconds):
    """p99.9 of GET in microseconds."""
    storm = None
    if BESIDE[name]:
        text, rate = BESIDE[name]
        words = ['--connections', 10, '--open-rate', rate, '--duration', seconds + 2 * STORM_LEAD_S, '--command',
                 'EVALSHA %s 1 limit:__key__' % load_script(server, text)]
        storm = threading.Thread(target=server.load, args=words)
        storm.start()
        time.sleep(STORM_LEAD_S)
    run = server.load('--connections', 20, '--keys', 10000, '--open-rate', 10000, '--duration', seconds)['run']
    if storm:
        storm.join()
    return run['latency_us']['p99.9']


def measure(servers, names, rounds, take):
    """Yields each name with the medians of take(server, name), by server."""
    for server in servers:
        server.load(*LOAD, '--requests', 0, '--preload=string')
    for name in names:
        figures = {server.name: [] for server in servers}
        for _ in range(rounds):
            for server in servers:
                figures[server.name].append(take(server, name))
        yield name, {who: statistics.median(values) for who, values in figures.items()}


def pin_shards(process: subprocess.Popen[bytes], count: int) -> None:
    """Gives each shard its own core. In a short run the kernel may leave both on one."""
    threads: list[int] = []
    while len(threads) < count and process.poll() is None:
        time.sleep(0.01)
        names = pathlib.Path('/proc/%d/task' % process.pid).glob('*/comm')
        threads = [int(name.parent.name) for name in names if 'shard' in name.read_text()]
    for thread, core in zip(threads, sorted(os.sched_getaffinity(0))):
        os.sched_setaffinity(thread, {core})


def in_process(shards: int, setup: str, command: str, seconds: float) -> tuple[float, float]:
    """Requests per second, and the cores that it used."""
    words = [BENCH, '--in-process', '--shards', shards, '--json', '--quiet', *LOAD, '--warmup', 0.2,
             '--duration', seconds, '--setup', setup, '--command', command]
    with subprocess.Popen([str(word) for word in words], stdout=subprocess.PIPE) as process:
        pin_shards(process, shards)
        output = process.communicate()[0]
    if process.returncode:
        raise RuntimeError('weft-bench failed with status %d' % process.returncode)
    run = json.loads(output)['run']
    return run['requests_per_s'], run['server_cpu_share']


def scaling(rounds: int, seconds: float) -> None:
    def script(text: str, keys: str) -> tuple[str, str]:
        return 'SCRIPT LOAD ' + json.dumps(text), 'EVALSHA %s %s' % (hashlib.sha1(text.encode()).hexdigest(), keys)

    limiter = SCRIPTS['rate limiter']
    cases = {'script': script(limiter, '1 limit:__key__'),
             'function': ('FUNCTION LOAD ' + json.dumps(LIBRARY % limiter), 'FCALL bench 1 limit:__key__'),
             'loop, 2 keys': script(LOOPING_LIMITER, '2 user:__key__ address:__key__')}
    for name, (setup, command) in cases.items():
        runs = [[in_process(shards, setup, command, seconds) for shards in (1, 2)] for _ in range(rounds)]
        pairs = [(one, two) for (one, _), (two, _) in runs]
        cores = statistics.median(used for _, (_, used) in runs)
        ratios = [two / one for one, two in pairs]
        one, two = (statistics.median(rates) for rates in zip(*pairs))
        print('%-13s 1 shard %8.0f/s   2 shards %8.0f/s on %.2f cores   ratio %.2f (%.2f to %.2f)'
              % (name, one, two, cores, statistics.median(ratios), min(ratios), max(ratios)), flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--peers', default='redis,valkey')
    parser.add_argument('--rounds', type=int, default=5)
    parser.add_argument('--seconds', type=float, default=1)
    parser.add_argument('--shards', type=int, default=1)
    parser.add_argument('names', nargs='*', default=[*SCRIPTS, *(AS_FUNCTION + name for name in SCRIPTS), 'waiting'])
    options = parser.parse_args()
    if options.names == ['scaling']:
        scaling(options.rounds, options.seconds)
        return
    peers = find_peers(options.peers.split(','))
    names = [name for name in options.names if name != 'waiting']
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(Server(spec)) for spec in [weft_spec('weft', options.shards), *peers]]
        for name, medians in measure(servers, names, options.rounds, lambda s, n: price(s, n, options.seconds)):
            best = min((median for who, median in medians.items() if who != 'weft'), default=None)
            print('%-20s %s%s' % (name, '   '.join('%s %.2f us' % pair for pair in medians.items()),
                                  '   weft / best peer: %.2f' % (medians['weft'] / best) if best else ''), flush=True)
    if 'waiting' not in options.names:
        return
    specs = [weft_spec('weft, 1 shard', 1), weft_spec('weft, 2 shards', 2), *peers]
    with contextlib.ExitStack() as stack:
        for spec in specs:
            spec.cores = ALL_CORES
        servers = [stack.enter_context(Server(spec)) for spec in specs]
        for name, medians in measure(servers, BESIDE, options.rounds, lambda s, n: wait(s, n, options.seconds)):
            print('GET beside %-14s p99.9: %s' % (name, '   '.join('%s %.0f us' % pair for pair in medians.items())),
                  flush=True)


if __name__ == '__main__':
    main()
