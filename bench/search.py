#!/usr/bin/python3
"""The CPU time and memory of search. Usage: search.py [--server PATH] [--scale N]

The vectors have 384 dimensions, whose variance falls off as that of text embeddings does."""
import argparse
import os
import random
import struct
import sys
from typing import Any, Callable, Iterable

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'test', 'support'))
import server as servers  # noqa: E402

DIMENSIONS = 384
BATCH = 500


def cpu_s(server: Any) -> float:
    """Of all threads, by the scheduler's count, which is finer than that of /proc/PID/stat."""
    total = 0
    for thread in os.listdir('/proc/%d/task' % server.pid):
        with open('/proc/%d/task/%s/schedstat' % (server.pid, thread)) as file:
            total += int(file.read().split()[0])
    return total / 1e9


def cpu_us_each(server: Any, commands: Iterable[tuple[Any, ...]]) -> float:
    pending = list(commands)
    with server.conn(timeout=600) as conn:
        before = cpu_s(server)
        for first in range(0, len(pending), BATCH):
            replies = conn.pipeline(pending[first:first + BATCH])
            errors = [text for kind, text in replies if kind == '-']
            if errors:
                sys.exit(errors[0])
        return (cpu_s(server) - before) / len(pending) * 1e6


def vector_source() -> Callable[[], bytes]:
    """Joins random pieces, which is much faster than drawing each number."""
    width = 32
    pieces = [[struct.pack('<%df' % width, *(random.gauss(0, (first + i + 8) ** -0.5) for i in range(width)))
               for _ in range(2000)] for first in range(0, DIMENSIONS, width)]
    return lambda: b''.join(map(random.choice, pieces))


def measure_vectors(server: Any, count: int) -> None:
    draw = vector_source()
    conn = server.conn(timeout=600)
    conn('FT.CREATE i PREFIX 1 v: SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM %d DISTANCE_METRIC COSINE' % DIMENSIONS)
    plain = cpu_us_each(server, (('HSET', 'p:%d' % i, 'v', draw()) for i in range(count)))
    indexed = cpu_us_each(server, (('HSET', 'v:%d' % i, 'v', draw()) for i in range(count)))
    print('HSET of a vector: %.1f us, and %.1f us without an index' % (indexed, plain))
    for title, query in ('ten nearest', '*=>[KNN 10 @v $q]'), ('within 0.1', '@v:[VECTOR_RANGE 0.1 $q]'):
        each = cpu_us_each(server, (('FT.SEARCH', 'i', query, 'NOCONTENT', 'PARAMS', 2, 'q', draw(), 'DIALECT', 2)
                                    for _ in range(100)))
        print('%s of %d: %.2f ms' % (title, count, each / 1000))
    index_bytes = int(server.info('modules')['search_used_memory_indexes'])
    print('memory of the index / its vectors: %.3f' % (index_bytes / (count * DIMENSIONS * 4)))


def measure_tags(server: Any, count: int) -> None:
    server.conn()('FT.CREATE t PREFIX 1 t: SCHEMA g TAG')
    cpu_us_each(server, (('HSET', 't:%d' % i, 'g', i // 10) for i in range(count)))
    search = cpu_us_each(server, (('FT.SEARCH', 't', '@g:{%d}' % random.randrange(count // 10)) for _ in range(5000)))
    size = cpu_us_each(server, [('DBSIZE',)] * 5000)
    print('a tag with 10 of %d documents: %.1f us; DBSIZE: %.1f us; ratio %.1f' % (count, search, size, search / size))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('--server', default=servers.WEFT)
    parser.add_argument('--scale', type=int, default=1)
    options = parser.parse_args()
    random.seed(1)
    for measure, count in (measure_vectors, 50000), (measure_tags, 1000000):
        with servers.Server(options.server, shards=2, args=['--gather-clients', 'no']) as server:
            measure(server, count * options.scale)


if __name__ == '__main__':
    main()
