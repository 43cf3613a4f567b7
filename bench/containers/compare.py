#!/usr/bin/env python3
"""weft beside Redis in containers with the same limits; writes <mode>.md and <mode>.json.

memory       beside Redis 8.0, nothing on disk: strings, MGET, inserts and deletes, hashes and sorted sets
three-way    beside Redis 7.4 and 8.0, nothing on disk: strings
persistent   weft's log, alone and with the S3 archive, beside the AOF of Redis 8.0, for each --fsync

Every Redis runs with and without io-threads. How it is measured, and how to read it: docs/internals/design-tools.md.
"""
import argparse
import collections
import concurrent.futures
import contextlib
import os
import re
import secrets
import shlex
import signal
import subprocess
import sys
import time

sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from servers import BENCH, ROOT, Spec  # noqa: E402
sys.path.append(os.path.join(ROOT, 'test', 'support'))
from archive import wait_shipped  # noqa: E402
from container import Container, Limits, engine, redis_image, weft_image  # noqa: E402
from durability import sync_us, with_log  # noqa: E402
import host  # noqa: E402
from radosgw import Gateway  # noqa: E402
import report  # noqa: E402
from resp import Conn  # noqa: E402
from run import CONNECTIONS, OUT, environment, turns  # noqa: E402

VALUE_BYTES = 64
COLLECTIONS = ['--keys', 10000, '--elements', 20]
RATE = 20000
WARM_UP_S = 0.2
# The length of the right reply to each command of the loads: what is read is always there.
BULK_BYTES = len('$%d\r\n\r\n' % VALUE_BYTES) + VALUE_BYTES
REPLY_BYTES = {'get': BULK_BYTES, 'set': len('+OK\r\n'), 'del': len(':1\r\n'),
               'mget': len('*10\r\n') + 10 * BULK_BYTES, 'hget': BULK_BYTES,
               'hset': len(':0\r\n'), 'zadd': len(':0\r\n'), 'zrange': len('*10\r\n') + 10 * (len('$16\r\n\r\n') + 16)}

Load = collections.namedtuple('Load', 'name words pipeline rate', defaults=[0])  # rate 0: as fast as it answers
MIXED = ['--mix', 'get:80,set:20', '--dist', 'zipf:0.99']
GETS, SETS = ([Load('%s, P=%d' % (x.upper(), p), ['--mix', x], p) for p in (1, 16)] for x in ('get', 'set'))
STRINGS = GETS + SETS + [Load('80:20 Zipf, %s/s' % format(RATE, ','), MIXED, 16, RATE)]
OTHERS = [Load('MGET of 10, P=1', ['--mix', 'mget'], 1),
          Load('keys come and go, 16 to 256 bytes, P=16',
               ['--mix', 'set,del', '--prefix', 'new:', '--keys', 100000, '--value-size', '16-256'], 16),
          Load('hashes and sorted sets, P=16', ['--mix', 'hget:40,hset:10,zrange:40,zadd:10', *COLLECTIONS], 16)]

Group = collections.namedtuple('Group', 'title specs loads is_logged', defaults=[False])  # is measured side by side


def say(text):
    print(text, file=sys.stderr, flush=True)


# --- who is compared

def weft_spec(options):
    return Spec('weft', weft_image(options.weft_image), is_weft=True)


def redis_specs(version, given, options):
    """Named by the version that is really there. From 8.0 on, io-threads always read."""
    image = redis_image(version, given)
    found = re.search(r'v=(\d+)\.(\d+)', engine('run', '--rm', '--network', 'none', '--entrypoint', image.entrypoint,
                                                image.id, '--version'))
    name = 'Redis %s.%s' % found.groups()
    threads = ['--io-threads', str(options.cpus)] + ['--io-threads-do-reads', 'yes'] * (int(found.group(1)) < 8)
    return [Spec(name, image)] + [Spec('%s, io-threads %d' % (name, options.cpus), image, threads)] * (options.cpus > 1)


def memory(options, facts):
    yield Group('In memory', [weft_spec(options)] + redis_specs('8.0', options.redis8_image, options), STRINGS + OTHERS)


def three_way(options, facts):
    older = redis_specs('7.4', options.redis7_image, options)
    if older[0].name != 'Redis 7.4':
        facts['stand_in'] = older[0].name
    yield Group('In memory', [weft_spec(options), *older, *redis_specs('8.0', options.redis8_image, options)], STRINGS)


def object_store(options, facts):
    """(address, environment) of the user's store, or of a Ceph that ends with this program and keeps off the servers'
    cores."""
    if options.archive_url:
        facts['store'] = None
        return options.archive_url, {name: value for name, value in os.environ.items() if name.startswith('AWS_')}
    subprocess.run([os.path.join(ROOT, 'tools', 'deps.sh'), 's3'], check=True)
    say('starting Ceph')
    mine = os.sched_getaffinity(0)
    os.sched_setaffinity(0, mine - set(facts['layout']['servers']))
    gateway = Gateway(memory_bytes=facts['host']['memory_bytes'] // 2)
    os.sched_setaffinity(0, mine)
    facts['store'] = 'Ceph radosgw ' + subprocess.check_output(['radosgw', '--version'], text=True).split()[2]
    return gateway.bucket('bench', 'weft'), {name: value for name, value in gateway.env.items() if value}


def persistent(options, facts):
    weft, redis = weft_spec(options), redis_specs('8.0', options.redis8_image, options)
    url, env = object_store(options, facts)
    path, mark, query = url.partition('?')
    facts['disk'] = {'sync_us': sync_us(True, folder=options.dir), 'file_system': subprocess.check_output(
        ['df', '--output=fstype', options.dir], text=True).split()[-1]}
    for policy in options.fsync.split(','):
        own_url = '%s/%s%s%s' % (path.rstrip('/'), secrets.token_hex(5), mark, query)
        archived = Spec('weft, S3 archive', weft.binary, ['--archive-url', own_url], True, env)
        yield Group('appendfsync ' + policy, with_log([weft, archived, *redis], policy), SETS, is_logged=True)


MODES = {'memory': memory, 'three-way': three_way, 'persistent': persistent}


# --- are the replies right?

def info(server, *section):
    return dict(line.split(':', 1) for line in server.ask('INFO', *section).split('\r\n') if ':' in line)


def count_calls(server):
    stats = info(server, 'commandstats')
    return collections.Counter({name: int(re.match(r'calls=(\d+)', stats.get('cmdstat_' + name, 'calls=0')).group(1))
                                for name in REPLY_BYTES})


def check_replies(name, runs, calls):
    """weft-bench has seen no error. Did the server execute each request once, and is no reply nil or short?"""
    got = sum(run['requests'] for run in runs), sum(run['bytes_received'] for run in runs)
    wanted = sum(calls.values()), sum(count * REPLY_BYTES[command] for command, count in calls.items())
    if got != wanted:
        raise SystemExit('%s: %d replies of %d bytes; its count of commands makes %d of %d' % (name, *got, *wanted))


def check_alike(digests):
    if len(set(digests.values())) > 1:
        raise SystemExit('the replies to the same requests differ: %s' % digests)


def is_archived(server):
    return '--archive-url' in server.spec.args


class Comparison:
    """One group's servers, from their start to their end."""

    def __init__(self, group, options, layout):
        self.group, self.options = group, options
        self.limits = Limits(options.cpus, options.memory_mib << 20, layout.servers, options.run_option)
        self.generators = [str(cpu) for cpu in layout.load[:CONNECTIONS]] or [
            ','.join(map(str, os.sched_getaffinity(0)))]

    def load(self, server, *words, generator=0):
        return server.load('--keys', self.options.keys, '--value-size', VALUE_BYTES, *words,
                           cores=self.generators[generator])

    def digest(self, server, requests, *words):
        """On one connection the requests are the same to the byte each time, so the replies must be, too."""
        return self.load(server, *words, '--connections', 1, '--pipeline', 128, '--requests', requests,
                         '--digest')['run']['reply_digest']

    def digest_strings(self, server):
        return self.digest(server, self.options.keys, '--mix', 'get', '--dist', 'sequential')

    def settle(self, server):
        """Waits for the work that a server does behind its replies."""
        if self.group.is_logged:
            with Conn(server.port, timeout=120) as conn:
                conn('INCR', 'settled')
                conn('WAITAOF', 1, 0, 0)
        if is_archived(server):
            wait_shipped(server)

    def prepare(self, server):
        """Fills it and warms it up: (its line of the report, what it has replied)."""
        self.load(server, '--preload=string', '--requests', 0, '--connections', 1)
        if OTHERS[-1] in self.group.loads:
            self.load(server, '--preload=hash,zset', *COLLECTIONS, '--requests', 0, '--connections', 1)
        filled_bytes = server.cgroup.usage().memory_bytes
        digests = [self.digest(server, 20000, *load.words) for load in self.group.loads] + [self.digest_strings(server)]
        self.slice(server, SETS[0], 0, WARM_UP_S)
        said, spec = info(server), server.spec
        return {'name': spec.name, 'is_weft': spec.is_weft, 'image': spec.binary.name, 'origin': spec.binary.origin,
                'image_id': spec.binary.id, 'version': said.get('weft_version', said['redis_version']),
                'allocator': said['mem_allocator'], 'io': said['multiplexing_api'], 'shards': said.get('shards'),
                'arguments': [re.sub('^s3://.*', 's3://…', word) for word in spec.args],
                'cgroup_version': server.cgroup.version, 'filled_bytes': filled_bytes}, tuple(digests)

    def slice(self, server, load, turn, seconds):
        """One load for so long, by a weft-bench on each of the load's cores. Their histograms are not to be had, so
        a percentile is that of the one that saw the highest."""
        count = len(self.generators)

        def generate(i):
            return self.load(server, *load.words, '--pipeline', load.pipeline, '--duration', seconds,
                             '--connections', len(range(i, CONNECTIONS, count)), '--open-rate', load.rate / count,
                             '--seed', 1000 * turn + i, generator=i)['run']

        calls = count_calls(server)
        before, busy_ns, began_ns = server.cgroup.usage(), host.busy_ns(), time.monotonic_ns()
        with concurrent.futures.ThreadPoolExecutor(count) as pool:
            runs = list(pool.map(generate, range(count)))
        loaded, busy_ns, took_ns = server.cgroup.usage(), host.busy_ns() - busy_ns, time.monotonic_ns() - began_ns
        self.settle(server)
        after, settle_ns = server.cgroup.usage(), time.monotonic_ns() - began_ns - took_ns
        check_replies(server.name, runs, count_calls(server) - calls)
        others_ns = busy_ns - (loaded.cpu_ns - before.cpu_ns) - sum(
            run['own_cpu_ns_per_request'] * run['requests'] for run in runs)
        return {'round': turn, 'load': load.name, 'server': server.name,
                'requests': sum(run['requests'] for run in runs), 'elapsed_s': max(run['elapsed_s'] for run in runs),
                'p50_us': max(run['latency_us']['p50'] for run in runs),
                'p99_us': max(run['latency_us']['p99'] for run in runs),
                'cpu_ns': after.cpu_ns - before.cpu_ns, 'throttled_ns': after.throttled_ns - before.throttled_ns,
                'memory_bytes': loaded.memory_bytes, 'generator_share': max(run['own_cpu_share'] for run in runs),
                'others_share': round(max(0, others_ns) / took_ns / os.cpu_count(), 3), 'settle_ns': settle_ns}

    def check_recovery(self, server):
        """Was all that really written? One with an archive has to do without its disk."""
        server.resume()
        before = self.digest_strings(server)
        server.crash(loses_disk=is_archived(server))
        if self.digest_strings(server) != before:
            raise SystemExit('%s has other data after a crash than before' % server.name)
        server.stop()

    def run(self):
        """Its part of the report."""
        group, started, lines, digests, slices = self.group, [], [], {}, []
        with contextlib.ExitStack() as stack:
            for spec in group.specs:
                say('%s: filling %s' % (group.title, spec.name))
                started.append(stack.enter_context(Container(spec, self.limits, self.options.dir)))
                line, digests[spec.name] = self.prepare(started[-1])
                lines.append(line)
                started[-1].pause()
            check_alike(digests)
            say('%s: %d slices' % (group.title, self.options.rounds * len(group.loads) * len(started)))
            for turn, load, server in turns(started, group.loads, self.options.rounds):
                slices.append(self.slice(server, load, turn + 1, self.options.seconds))
            for server in started if group.is_logged else []:
                say('%s: killing and recovering %s' % (group.title, server.name))
                self.check_recovery(server)
        return {'title': group.title, 'servers': lines, 'slices': slices, 'is_logged': group.is_logged,
                'loads': [load._asdict() for load in group.loads]}


def parse_options():
    def positive(kind):
        def number(text):
            if not kind(text) > 0:
                raise ValueError
            return kind(text)
        return number

    parser = argparse.ArgumentParser('bench/containers/run.sh', description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add('mode', choices=MODES)
    add('--rounds', type=positive(int), default=5, help='[5]')
    add('--seconds', type=positive(float), default=3, help='of one load on one server in one round [3]')
    add('--keys', type=positive(int), default=1000000, help='[1000000]')
    add('--cpus', type=positive(int), default=2, help='of each container [2]')
    add('--memory-mib', type=positive(int), default=1024, help='of each container [1024]')
    add('--unpinned', action='store_true', help='all share all cores: for an engine that may not set a cpuset')
    add('--run-option', action='append', default=[], metavar='WORD',
        help='for all containers; --run-option=--security-opt=seccomp=unconfined allows io_uring')
    add('--weft-image', metavar='IMAGE', help='[what `make image` builds]')
    add('--redis7-image', metavar='IMAGE', help='or "debian" [redis:7.4, without a registry Debian\'s 7.0]')
    add('--redis8-image', metavar='IMAGE', help='or "debian" [redis:8.0, without a registry Debian\'s 8.0]')
    add('--fsync', default='everysec,always', metavar='POLICIES', help='of "persistent" [everysec,always]')
    add('--archive-url', metavar='URL', help='s3://bucket/prefix?…, under which archives are made, and left; keys '
        'come from AWS_* [a Ceph on this host]')
    add('--dir', type=os.path.abspath, default=OUT, help='on the disk to be measured [build/bench]')
    add('--out', default=os.path.join(OUT, 'containers'), metavar='DIR', help='of the reports [build/bench/containers]')
    return parser.parse_args()


def main():
    options = parse_options()
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda number, _: sys.exit(128 + number))  # containers are removed on the way out
    for folder in options.dir, options.out:
        os.makedirs(folder, exist_ok=True)
    about = dict(environment(), **host.describe())
    if 'WEFT_BENCH' not in os.environ:
        subprocess.run(['make', '-s', '-C', ROOT, os.path.relpath(BENCH, ROOT)], check=True)
    layout = host.Layout([], []) if options.unpinned else host.layout(host.cores(), options.cpus)
    facts = {'mode': options.mode, 'command': shlex.join(['bench/containers/run.sh', *sys.argv[1:]]), 'host': about,
             'engine': engine('--version'), 'layout': layout._asdict(), 'connections': CONNECTIONS,
             'value_bytes': VALUE_BYTES,
             **{x: getattr(options, x) for x in ('rounds', 'seconds', 'keys', 'cpus', 'memory_mib')}}
    facts['groups'] = [Comparison(group, options, layout).run() for group in MODES[options.mode](options, facts)]
    path = os.path.join(options.out, options.mode)
    with open(path + '.json', 'w') as f:
        f.write(report.to_json(facts))
    with open(path + '.md', 'w') as f:
        f.write(report.to_markdown(facts))
    print(report.to_markdown(facts))
    say('written: %s.md, %s.json' % (path, path))


if __name__ == '__main__':
    main()
