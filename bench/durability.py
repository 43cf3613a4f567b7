#!/usr/bin/env python3
"""What durability costs, beside Redis and Valkey: rounds of all servers interleaved, medians.

    bench/durability.py [--peers redis,valkey] [--rounds 5] [--seconds 1] [SECTION ...]      all of them

always   50 connections, one SET each, `appendfsync always`: replies a second; how long one takes in syncs of the disk.
         With --sync-us each sync takes that much longer (preload/syncs.c), as on a slower disk
price    CPU that the log adds to a SET of 64 bytes, 16 in flight, `appendfsync everysec`, and bytes on disk for each
save     1 M keys: the memory that a save takes while all of them are written anew, the longest answer meanwhile
load     ... and the CPU for each key when the server starts with them
followed 1 M keys are copied by a Redis that becomes its replica, while 20,000 SETs a second go on: how long that
         takes, the memory, the longest answer; then the CPU that the replica adds to a SET, 16 in flight
pauses   the longest turn of the event loop while it saves and is written to, in CPU time of its thread
         (preload/turns.c), and how many took more than 2 ms. 1 M keys; then also a sorted set and a list of --elements
         each, in use; then these are deleted in the middle of a save. In a virtual machine that clock also shows what
         the host takes, most of all while somebody writes to the disk. So the same load is also measured beside another
         program that writes files, and the first line is a thread that does nothing but look at the clock. Undisturbed
         is a turn during which nobody else ran on the thread's core
"""
import argparse
import contextlib
import os
import re
import statistics
import struct
import subprocess
import tempfile
import threading
import time

from servers import LOAD_CORE, ROOT, SERVER_CORE, Server, Spec, find_peers, weft_spec

SET = ['--mix', 'set:1', '--keys', 1000000, '--value-size', 64]
KEYS = 1000000
SETS = 300000  # of one slice


def sync_us(growing, later_us=0, folder=None):
    """The median of fdatasync after 4 KiB, at a file's end or inside one that was written before. With a sleep before
    it, as preload/syncs.c has: that lasts longer than was asked for, and the disk has fallen asleep, too."""
    times = []
    with tempfile.NamedTemporaryFile(dir=folder) as f:
        if not growing:
            f.write(b'x' * (1 << 20))
            f.flush()
            os.fdatasync(f.fileno())
            f.seek(0)
        for _ in range(200):
            f.write(b'y' * 4096)
            f.flush()
            began = time.perf_counter()
            if later_us:
                time.sleep(later_us / 1e6)
            os.fdatasync(f.fileno())
            times.append((time.perf_counter() - began) * 1e6)
    return statistics.median(times)


def with_log(specs, policy):
    words = ['--appendonly', 'yes', '--appendfsync', policy, '--auto-aof-rewrite-percentage', '0']
    return [Spec(s.name, s.binary, s.args + words, s.is_weft, s.env) for s in specs]


def log_bytes(server):
    """What it has logged: files may be larger, for what is to come."""
    return int(re.search(r'aof_current_size:(\d+)', server.ask('INFO', 'persistence')).group(1))


def medians(specs, rounds, measure):
    """measure(server) of each server, in turn; {name: median}."""
    servers = [Server(spec) for spec in specs]
    try:
        figures = {s.name: [] for s in servers}
        for _ in range(rounds):
            for server in servers:
                figures[server.name].append(measure(server))
        return {name: statistics.median(values) for name, values in figures.items()}
    finally:
        for server in servers:
            server.stop()


def build_preload(name):
    library = os.path.join(ROOT, 'build', 'bench', name)
    subprocess.run(['make', '-s', '-C', ROOT, library[len(ROOT) + 1:]], check=True)
    return library


def before_libc(spec, library, **environment):
    """The same server with that library; it has to do by calls of libc what others see there."""
    return Spec(spec.name, spec.binary, spec.args + (['--io', 'epoll'] if spec.is_weft else []), spec.is_weft,
                dict(environment, LD_PRELOAD=library))


def always(specs, options):
    sync = sync_us(False, options.sync_us)
    print('a sync of this disk, after a sleep of %d us: %.0f us, %.0f us where the file grows' % (
        options.sync_us, sync, sync_us(True, options.sync_us)))
    if options.sync_us:
        library = build_preload('syncs.so')
        specs = [before_libc(spec, library, WEFT_SYNC_US=str(options.sync_us)) for spec in specs]

    def measure(server):
        run = server.load(*SET, '--warmup', 0.2, '--duration', options.seconds)['run']
        return run['requests_per_s'], run['latency_us']['p50'], run['server_cpu_ns_per_request']
    runs = medians(with_log(specs, 'always'), options.rounds, measure)
    for name, (rate, p50, cpu) in runs.items():
        limit = 50e6 / (sync + 50 * cpu / 1000)
        print('always   %-8s %7.0f replies/s   p50 %6.0f us = %.1f syncs   %3.0f %% of 50 / (sync + 50 x CPU)' % (
            name, rate, p50, p50 / sync, 100 * rate / limit))


def price(specs, options):
    def ns(server):
        """CPU of all its threads for a SET, until all is written and synced."""
        before = server.cpu_ns()
        server.load(*SET, '--pipeline', 16, '--requests', SETS)
        time.sleep(0.5)
        return (server.cpu_ns() - before) / SETS

    for spec in specs:
        with Server(spec) as plain, Server(*with_log([spec], 'everysec')) as logged:
            for server in plain, logged:
                server.load(*SET, '--requests', 0, '--preload=string')
            before = log_bytes(logged)
            pairs = [(ns(plain), ns(logged)) for _ in range(options.rounds)]
            print('price    %-8s SET %5.0f ns, the log %+5.0f ns   %3.0f bytes on disk' % (
                spec.name, statistics.median(a for a, _ in pairs), statistics.median(b - a for a, b in pairs),
                (log_bytes(logged) - before) / options.rounds / SETS))


def tree_private(pid):
    """Private memory of a server and its children."""
    total = 0
    for path in ['/proc/%d/smaps_rollup' % pid] + ['/proc/%s/smaps_rollup' % p for p in open(
            '/proc/%d/task/%d/children' % (pid, pid)).read().split()]:
        try:
            with open(path) as f:
                total += sum(int(n) for n in re.findall(r'^Private_\w+:\s+(\d+) kB', f.read(), re.M))
        except OSError:
            pass
    return total / 1024


@contextlib.contextmanager
def more_memory(server):
    """Yields [MB before, the most]; the second is there at the end."""
    figures, done = [tree_private(server.pid)] * 2, threading.Event()

    def watch():
        while not done.wait(0.02):
            figures[1] = max(figures[1], tree_private(server.pid))
    watcher = threading.Thread(target=watch)
    watcher.start()
    yield figures
    done.set()
    watcher.join()


def save(specs, options):
    for spec in specs:
        with Server(spec) as server:
            server.load(*SET, '--requests', 0, '--preload=string')
            with more_memory(server) as mb:
                server.ask('BGSAVE')
                run = server.load(*SET, '--pipeline', 16, '--dist', 'sequential', '--requests', 3 * KEYS)['run']
                while 'rdb_bgsave_in_progress:1' in server.ask('INFO', 'persistence'):
                    time.sleep(0.05)
            print('save     %-8s %4.0f MB of data, %4.0f MB more while it saves   longest answer %.1f ms' % (
                spec.name, mb[0], mb[1] - mb[0], run['latency_us']['max'] / 1000))


def followed(specs, options):
    [redis] = find_peers(['redis'])
    redis.cores = LOAD_CORE

    def ns(server):
        before = server.cpu_ns()
        server.load(*SET, '--pipeline', 16, '--requests', SETS)
        return (server.cpu_ns() - before) / SETS

    for spec in specs:
        with Server(spec) as plain, Server(spec) as server, Server(redis) as replica:
            server.ask('CONFIG', 'SET', 'repl-diskless-sync-delay', '0')
            for each in plain, server:
                each.load(*SET, '--requests', 0, '--preload=string')
            longest_us, began = 0, time.monotonic()
            with more_memory(server) as mb:
                replica.ask('REPLICAOF', '127.0.0.1', str(server.port))
                while 'master_link_status:up' not in replica.ask('INFO', 'replication'):
                    run = server.load(*SET, '--open-rate', 20000, '--warmup', 0, '--duration', 0.25)['run']
                    longest_us = max(longest_us, run['latency_us']['max'])
            took_s = time.monotonic() - began
            pairs = [(ns(plain), ns(server)) for _ in range(options.rounds)]
            print('followed %-8s copied in %.1f s, %3.0f MB more than %3.0f, longest answer %4.1f ms   '
                  'SET %4.0f ns, the replica %+4.0f ns' % (
                      spec.name, took_s, mb[1] - mb[0], mb[0], longest_us / 1000,
                      statistics.median(a for a, _ in pairs), statistics.median(b - a for a, b in pairs)), flush=True)


def load(specs, options):
    for spec in specs:
        server = Server(spec)
        server.load(*SET, '--requests', 0, '--preload=string')
        server.ask('SAVE')
        folder = server.dir
        server.process.kill()
        server.process.wait()
        args = ['--dir', folder]
        with Server(Spec(spec.name, spec.binary, spec.args + args, spec.is_weft)) as again:
            while 'loading:1' in again.ask('INFO', 'persistence'):
                time.sleep(0.02)
            keys = int(again.ask('DBSIZE')[1:])
            print('load     %-8s %.2f us CPU for each of %d keys' % (spec.name, again.cpu_s() * 1e6 / keys, keys))
        server.stop()


class Turns:
    """What preload/turns.c measures of one server."""

    def __init__(self):
        self.library = build_preload('turns.so')
        self.file = tempfile.NamedTemporaryFile(prefix='weft-turns-')
        self.begin()

    def begin(self):
        os.pwrite(self.file.fileno(), bytes(32), 0)

    def read(self):
        """Since begin(): (ms of the longest, of the longest undisturbed one, how many there were, above 2 ms)."""
        longest_ns, count, slow, undisturbed_ns = struct.unpack('4q', os.pread(self.file.fileno(), 32, 0))
        assert count, 'the server does not sleep in epoll'
        return longest_ns / 1e6, undisturbed_ns / 1e6, count, slow

    def watch(self, spec):
        return before_libc(spec, self.library, WEFT_TURNS=self.file.name)


def idle_turn_ms(seconds):
    """What would be seen as the longest turn of a thread on the server's core that does nothing."""
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, [int(SERVER_CORE)])
    began = wall = time.monotonic_ns()
    cpu, longest = time.thread_time_ns(), 0
    while wall < began + seconds * 1e9:
        last_wall, last_cpu = wall, cpu
        wall, cpu = time.monotonic_ns(), time.thread_time_ns()
        longest = max(longest, min(wall - last_wall, cpu - last_cpu))
    os.sched_setaffinity(0, cores)
    return longest / 1e6


@contextlib.contextmanager
def another_writer(server):
    """A program on the server's core that writes as an image is written: 8 MB, a sync, and again."""
    loop = 'while :; do dd if=/dev/zero of="$0" bs=64k count=128 conv=fdatasync status=none; done'
    writer = subprocess.Popen(['taskset', '-c', SERVER_CORE, 'sh', '-c', loop, os.path.join(server.dir, 'noise')])
    try:
        yield
    finally:
        writer.kill()
        writer.wait()


def pauses(specs, options):
    zset, items = 'zst:000000000000', 'lst:000000000000'
    few = ['--keys', 1, '--elements', options.elements, '--requests', 0, '--pipeline', 100]
    strings = [*SET, '--pipeline', 16, '--duration', options.seconds]
    large = ['--keys', KEYS, '--elements', options.elements, '--pipeline', 16, '--duration', options.seconds]
    for command in ('SET key:__key__ __data__', 'ZADD %s __score__ e__element__' % zset, 'ZRANK %s e__element__' % zset,
                    'RPUSH %s __data__' % items, 'LPOP ' + items):
        large += ['--command', command]
    turns = Turns()

    def watch(server, load, saves=True, meanwhile=(), seconds=options.seconds):
        turns.begin()
        if saves:
            server.ask('BGSAVE')
        for command in meanwhile:
            server.ask(*command)
        began, saving = time.monotonic(), saves
        while saving or time.monotonic() < began + seconds:
            server.load(*load)
            saving = 'rdb_bgsave_in_progress:1' in server.ask('INFO', 'persistence')
        return turns.read()

    idle = [idle_turn_ms(10 * options.seconds) for _ in range(options.rounds)]
    print('pauses   a thread that does nothing: %.2f to %.2f ms' % (min(idle), max(idle)), flush=True)
    for spec in specs:
        figures = {}
        for _ in range(options.rounds):
            with Server(turns.watch(spec)) as server:
                def measure(what, *words, **more):
                    figures.setdefault(what, []).append(watch(server, *words, **more))
                server.load(*SET, '--requests', 0, '--preload=string')
                measure('1 M keys are written to', strings, saves=False)
                measure('... and saved', strings)
                server.load(*few, '--preload=zset,list')
                measure('with two collections of %d in use' % options.elements, large, saves=False)
                with another_writer(server):
                    measure('... while another program writes', large, saves=False, seconds=10 * options.seconds)
                measure('... and saved, too', large)
                measure('... and deleted while they are saved', strings, meanwhile=[('DEL', zset, items)])
        for what, rounds in figures.items():
            longest, undisturbed, counts, slow = zip(*rounds)
            print('pauses   %-8s %-48s %.2f to %.2f ms, undisturbed %.2f; %d of %d turns above 2 ms' % (
                spec.name, what, min(longest), max(longest), max(undisturbed), sum(slow), sum(counts)), flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--peers', default='redis,valkey')
    parser.add_argument('--rounds', type=int, default=5)
    parser.add_argument('--seconds', type=float, default=1)
    parser.add_argument('--sync-us', type=int, default=0, help='what each sync of "always" takes more')
    parser.add_argument('--shards', type=int, default=1)
    parser.add_argument('--elements', type=int, default=10000000, help='of each large collection of "pauses"')
    parser.add_argument('sections', nargs='*', default=['always', 'price', 'save', 'load', 'followed', 'pauses'])
    options = parser.parse_args()
    specs = [weft_spec('weft', options.shards)] + find_peers(filter(None, options.peers.split(',')))
    for section in options.sections:
        {f.__name__: f for f in (always, price, save, load, followed, pauses)}[section](specs, options)


if __name__ == '__main__':
    main()
