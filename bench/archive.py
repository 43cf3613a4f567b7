#!/usr/bin/env python3
"""What the archive costs, and how far it is behind. The bucket is a folder, or lies under --url (s3://bucket/prefix?…).

    bench/archive.py [--peers redis] [--rounds 5] [--seconds 20] [SECTION ...]      all of them

lag      1,000 SETs a second of JSON: from each one's answer until INFO says that the bucket has it; requests and bytes,
         and what a month of that would cost
size     bytes in the bucket for each byte of keys and values that were written: JSON, and bytes of chance
restore  --megabytes of JSON, all in an image or all in the log: keys and values that one core restores in a second,
         from the start of the process until it serves
price    the log with an archive beside a log alone and Redis's AOF, by `appendfsync`: CPU of all threads for a SET of
         64 bytes (16 in flight; these values shrink well), and answers a second to 50 clients with one SET each
"""
import argparse
import bisect
import contextlib
import json
import random
import socket
import statistics
import tempfile
import time

from durability import SET, SETS, with_log
from servers import Server, Spec, find_peers, weft_spec

SHIPPED_S = 300
MONTH_S = 30 * 86400
PUT_DOLLARS, GB_MONTH_DOLLARS = 0.005 / 1000, 0.023  # S3 Standard in us-east-1; a LIST costs as a PUT
WORDS = ['%x' % random.Random(i).getrandbits(8 + i % 24) for i in range(2000)]


def json_value(rng, size):
    """A record as applications have them: the same names, numbers and words by chance, a token that does not shrink."""
    record = {'id': rng.randrange(10**9), 'token': '%032x' % rng.getrandbits(128), 'items': []}
    for _ in range(size // 60):
        record['items'].append({'name': rng.choice(WORDS), 'count': rng.randrange(20), 'cents': rng.randrange(10**5),
                                'state': rng.choice(['open', 'paid', 'sent'])})
    return json.dumps(record, separators=(',', ':')).encode()[:size]


def send(server, pairs):
    """SETs; returns the bytes of their keys and values."""
    with socket.create_connection(('127.0.0.1', server.port)) as s, s.makefile('rb') as replies:
        s.sendall(b''.join(b'*3\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n' % (len(k), k, len(v), v) for k, v in pairs))
        assert replies.read(5 * len(pairs)) == b'+OK\r\n' * len(pairs)
    return sum(len(k) + len(v) for k, v in pairs)


def info(server):
    fields = (line.partition(':') for line in server.ask('INFO', 'archive').split('\r\n'))
    return {name[len('archive_'):]: int(value) for name, _, value in fields if value.isdigit()}


def wait_shipped(server):
    now_ms = time.time() * 1000 + 1
    while info(server)['newest_time_ms'] < now_ms:
        if time.time() > now_ms / 1000 + SHIPPED_S:
            raise SystemExit('the archive does not catch up:\n' + server.ask('INFO', 'archive'))
        time.sleep(0.05)
    return info(server)


@contextlib.contextmanager
def archived(options, *words):
    """A server's Spec with a bucket of its own."""
    with tempfile.TemporaryDirectory(prefix='weft-bench-') as folder:
        path, mark, query = options.url.partition('?')
        url = '%s/%x%s%s' % (path, random.getrandbits(40), mark, query) if path else 'file://' + folder
        yield weft_spec('archive', 1, '--archive-url', url, *words)


def lag(options):
    rng, written, seen, changed = random.Random(1), [], [], 0
    with archived(options, '--durable') as spec, Server(spec) as server:
        before, began = wait_shipped(server), time.time()
        while not written or seen[-1][0] <= written[-1]:
            if time.time() < began + options.seconds:
                changed += send(server, [(b'user:%d' % rng.randrange(10**6), json_value(rng, 150)) for _ in range(10)])
                written.append(time.time())
            seen.append((info(server)['newest_time_ms'] / 1000, time.time()))
            time.sleep(max(0, began + 0.01 * len(seen) - time.time()))
        after, took = info(server), time.time() - began
    lags = sorted(seen[bisect.bisect(seen, (at,))][1] - at for at in written)
    puts, sent, kept = ((after[x] - before[x]) for x in ('puts', 'sent_bytes', 'bytes'))
    print('lag      %.0f SETs a second: p50 %.2f s, p99 %.2f s, most %.2f s; %.2f PUTs and %.0f KB a second' % (
        10 * len(written) / options.seconds, lags[len(lags) // 2], lags[len(lags) * 99 // 100], lags[-1], puts / took,
        sent / options.seconds / 1000))
    week_gb = kept / options.seconds * 7 * 86400 / 1e9
    print('lag      a month: $%.2f for PUTs, $%.2f for the %.0f GB of a week\'s log; %.2f bytes a byte changed' % (
        puts / took * MONTH_S * PUT_DOLLARS, week_gb * GB_MONTH_DOLLARS, week_gb, kept / changed))


def size(options):
    rng = random.Random(1)
    for name, value in (('JSON of 150 bytes', lambda: json_value(rng, 150)),
                        ('JSON of 1 KB', lambda: json_value(rng, 1000)),
                        ('chance, 64 bytes', lambda: rng.randbytes(64)), ('chance, 1 KB', lambda: rng.randbytes(1000))):
        with archived(options) as spec, Server(spec) as server:
            before = wait_shipped(server)
            changed = sum(send(server, [(b'user:%d' % rng.randrange(10**6), value()) for _ in range(1000)])
                          for _ in range(20))
            after = wait_shipped(server)
        print('size     %-18s %.2f bytes in the bucket, %.2f on the disk for each byte of keys and values' % (
            name, *((after[x] - before[x]) / changed for x in ('bytes', 'shipped_bytes'))))


def restore(options):
    def measure(spec, what):
        figures = []
        for _ in range(options.rounds):
            began = time.monotonic()
            with Server(Spec(spec.name, spec.binary, spec.args + ['--archive-read-only', 'yes'], True)) as again:
                figures.append((time.monotonic() - began, again.cpu_ns() / 1e9))
                assert int(again.ask('DBSIZE')[1:]) == len(values) * (options.megabytes // 4)
        print('restore  %d MB in values of %4d bytes, from %-9s %.0f MB/s by the clock, %.0f MB/s of CPU time' % (
            data / 1e6, options.value_size, what, *(data / 1e6 / statistics.median(x) for x in zip(*figures))))

    rng = random.Random(1)
    values = [json_value(rng, options.value_size) for _ in range(4000000 // options.value_size)]  # more than zstd sees
    with archived(options) as logged, archived(options) as imaged:
        with Server(logged) as server:
            data = sum(send(server, [(b'user:%d:%d' % (n, i), v) for i, v in enumerate(values)])
                       for n in range(options.megabytes // 4))
            wait_shipped(server)
            while not server.ask('SAVE').startswith('+'):
                time.sleep(0.1)
            server.process.terminate()
            server.process.wait()
            with Server(Spec(imaged.name, imaged.binary, imaged.args + ['--dir', server.dir], True)) as again:
                wait_shipped(again)
        measure(imaged, 'an image:')
        measure(logged, 'the log:')


def price(options):
    def cpu_ns(server):
        before = server.cpu_ns()
        server.load(*SET, '--pipeline', 16, '--requests', SETS)
        if server.name == 'archive':
            wait_shipped(server)
        else:
            time.sleep(0.5)
        return (server.cpu_ns() - before) / SETS

    for policy in options.fsync.split(','):
        with archived(options) as spec, contextlib.ExitStack() as stack:
            specs = [spec, weft_spec('log', 1)] + find_peers(filter(None, options.peers.split(',')))
            servers = [stack.enter_context(Server(x)) for x in with_log(specs, policy)]
            figures = {server.name: [] for server in servers}
            for _ in range(options.rounds):
                for server in servers:
                    ns = cpu_ns(server)
                    run = server.load(*SET, '--warmup', 0, '--duration', 1)['run']
                    figures[server.name].append((ns, run['requests_per_s'], run['latency_us']['p99']))
                    if server.name == 'archive':
                        wait_shipped(server)
        for name, rounds in figures.items():
            print('price    %-8s %-8s %5.0f ns for a SET   %7.0f answers a second, p99 %5.0f us' % (
                policy, name, *map(statistics.median, zip(*rounds))), flush=True)


def main():
    sections = {x.__name__: x for x in (lag, size, restore, price)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--peers', default='redis')
    parser.add_argument('--rounds', type=int, default=5)
    parser.add_argument('--seconds', type=float, default=20, help='of "lag"')
    parser.add_argument('--megabytes', type=int, default=400, help='of "restore"')
    parser.add_argument('--value-size', type=int, default=1000, help='of "restore"')
    parser.add_argument('--fsync', default='everysec,always', help='of "price"')
    parser.add_argument('--url', default='', help='under which archives are made, and left')
    parser.add_argument('sections', nargs='*', default=list(sections))
    options = parser.parse_args()
    for section in options.sections:
        sections[section](options)


if __name__ == '__main__':
    main()
