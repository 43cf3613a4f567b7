#!/usr/bin/python3
"""The CPU time and memory of search, beside faiss, hnswlib and Redis's vector sets.

Vectors need python3-numpy. The peers are optional: python3-faiss, python3-hnswlib and Redis 8.8. Graphs take minutes to
build, so the last two run only at scale 1. Scale 10 needs about 4 GB. Debian's faiss lacks AVX2, and takes three
times as long as conda-forge's 1.7.4, which is the fairer peer.

Like text embeddings, the vectors have a low intrinsic dimension: they are Gaussian in a random subspace of 32 of their
384 dimensions, with noise of a tenth of their length in all, and are scaled to length 1. Queries are drawn alike."""
import argparse
import importlib
import os
import random
import statistics
import sys
import time
from typing import Any, Callable, Iterable, Optional

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'test', 'support'))
import server as servers  # noqa: E402

DIMENSIONS, INTRINSIC_DIMENSIONS, NOISE = 384, 32, 0.1
VECTORS, DOCUMENTS = 50000, 1000000
NEAREST, RECALL = 10, 0.99
ROUNDS, QUERIES = 9, 200
BATCH = 500

Measure = Callable[[], float]  # runs a round, and returns the CPU time of one operation in microseconds


def optional(name: str) -> Any:
    try:
        return importlib.import_module(name)
    except ImportError:
        print('skipped: what needs %s, which is not installed (Debian: python3-%s)' % (name, name))
        return None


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


def own_cpu_us_each(action: Callable[[Any], Any], queries: Any) -> float:
    before = time.thread_time()
    for i in range(len(queries)):
        action(queries[i:i + 1])
    return (time.thread_time() - before) / len(queries) * 1e6


def medians(measures: dict[str, Measure]) -> dict[str, float]:
    """Interleaves the rounds, so that other work on the machine affects all alike."""
    rounds = [{name: measure() for name, measure in measures.items()} for _ in range(ROUNDS)]
    return {name: statistics.median(each[name] for each in rounds) for name in measures}


def compare(title: str, own_us: float, other: str, other_us: float) -> None:
    print('%s: %.1f us; %s: %.1f us; ratio %.3g' % (title, own_us, other, other_us, own_us / other_us), flush=True)


def draw_vectors(numpy: Any, count: int) -> Any:
    source = numpy.random.default_rng(1)
    basis = numpy.linalg.qr(source.standard_normal((DIMENSIONS, INTRINSIC_DIMENSIONS)))[0].T.astype('<f4')
    vectors = source.standard_normal((count, INTRINSIC_DIMENSIONS), 'f4') @ basis
    vectors += source.standard_normal((count, DIMENSIONS), 'f4') * (NOISE * (INTRINSIC_DIMENSIONS / DIMENSIONS) ** 0.5)
    vectors /= numpy.linalg.norm(vectors, axis=1, keepdims=True)
    return vectors


def search(query: str, vector: Any) -> tuple[Any, ...]:
    return 'FT.SEARCH', 'i', query, 'NOCONTENT', 'PARAMS', 2, 'q', vector.tobytes(), 'DIALECT', 2


def prepare_faiss(faiss: Any, vectors: Any, queries: Any) -> dict[str, Measure]:
    faiss.omp_set_num_threads(1)
    index = faiss.IndexFlatIP(DIMENSIONS)
    index.add(vectors)
    return {'faiss %s (%s)' % (faiss.__version__, faiss.get_compile_options().strip()):
            lambda: own_cpu_us_each(lambda query: index.search(query, NEAREST), queries)}


def prepare_hnswlib(hnswlib: Any, vectors: Any, queries: Any) -> dict[str, Measure]:
    """With the M and EF_CONSTRUCTION that are Redis's defaults, and about the least ef that reaches RECALL."""
    truth = [set((vectors @ query).argpartition(-NEAREST)[-NEAREST:].tolist()) for query in queries]
    index = hnswlib.Index('ip', DIMENSIONS)
    index.init_index(len(vectors), M=16, ef_construction=200)
    index.set_num_threads(1)
    index.add_items(vectors)
    ef, recall = NEAREST, 0.0
    while recall < RECALL:
        ef += ef // 10
        index.set_ef(ef)
        found = index.knn_query(queries, NEAREST)[0].tolist()
        recall = statistics.mean(len(wanted.intersection(row)) for wanted, row in zip(truth, found)) / NEAREST
    return {'hnswlib, ef %d, recall %.3f' % (ef, recall):
            lambda: own_cpu_us_each(lambda query: index.knn_query(query, NEAREST), queries)}


def measure_inserts(server: Any, vectors: Any, peer: Optional[str]) -> None:
    server.conn()('FT.CREATE i PREFIX 1 v: SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DISTANCE_METRIC COSINE DIM %d'
                  % DIMENSIONS)
    indexed, plain = (cpu_us_each(server, (('HSET', prefix + str(i), 'v', vector.tobytes())
                                           for i, vector in enumerate(vectors))) for prefix in ('v:', 'p:'))
    title = 'HSET of each of %d vectors' % len(vectors)
    compare(title, indexed, 'without an index', plain)
    index_bytes = int(server.info('modules')['search_used_memory_indexes'])
    print('memory of the index / its vectors: %.3f' % (index_bytes / vectors.nbytes))
    if not peer:
        return
    with servers.Server(peer) as redis:
        if redis.conn()('COMMAND INFO VADD') == [None]:
            print('skipped: %s has no VADD' % peer)
            return
        each = cpu_us_each(redis, (('VADD', 's', 'FP32', vector.tobytes(), i) for i, vector in enumerate(vectors)))
        compare(title, indexed, 'VADD in Redis ' + redis.info()['redis_version'], each)


def measure_vectors(server: Any, numpy: Any, scale: int, peer: Optional[str]) -> None:
    drawn = draw_vectors(numpy, QUERIES + VECTORS * scale)
    queries, vectors = drawn[:QUERIES], drawn[QUERIES:]
    few = queries[:max(50 // scale, 5)]
    measure_inserts(server, vectors, peer if scale == 1 else None)
    measures: dict[str, Measure] = {
        'nearest': lambda: cpu_us_each(server, (search('*=>[KNN %d @v $q]' % NEAREST, query) for query in few)),
        'within': lambda: cpu_us_each(server, (search('@v:[VECTOR_RANGE 0.1 $q]', query) for query in few))}
    if faiss := optional('faiss'):
        measures.update(prepare_faiss(faiss, vectors, few))
    if scale == 1 and (hnswlib := optional('hnswlib')):
        measures.update(prepare_hnswlib(hnswlib, vectors, queries))
    times = medians(measures)
    nearest = times.pop('nearest')
    print('of %d vectors, the ten nearest: %.1f us; those within 0.1: %.1f us'
          % (len(vectors), nearest, times.pop('within')))
    for name, each in times.items():
        compare('the ten nearest', nearest, name, each)


def measure_tags(server: Any, count: int) -> None:
    fill = "for i = ARGV[1], ARGV[1] + 9999 do redis.call('HSET', 't:' .. i, 'g', math.floor(i / 10)) end"
    conn = server.conn(timeout=600)
    conn('FT.CREATE t PREFIX 1 t: SCHEMA g TAG')
    for first in range(0, count, 10000):
        conn('EVAL', fill, 0, first)
    if conn('FT.SEARCH t @g:{0} LIMIT 0 0') != [10]:
        sys.exit('the tag does not have 10 documents')
    times = medians({
        'tag': lambda: cpu_us_each(server, (('FT.SEARCH', 't', '@g:{%d}' % random.randrange(count // 10))
                                            for _ in range(2000))),
        'size': lambda: cpu_us_each(server, [('DBSIZE',)] * 5000)})
    compare('a tag with 10 of %d documents' % count, times['tag'], 'DBSIZE', times['size'])


def find_redis() -> Optional[str]:
    try:
        return servers.find_peer('redis88')
    except servers.ServerFailed as error:
        print('skipped: VADD: %s' % error)
        return None


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--server', default=servers.WEFT)
    parser.add_argument('--peer', help="a Redis server with VADD; by default the tests' Redis 8.8")
    parser.add_argument('--scales', type=int, nargs='+', default=[1, 10])
    options = parser.parse_args()
    random.seed(1)
    numpy = optional('numpy')
    for scale in options.scales:
        if numpy:
            with servers.Server(options.server, shards=2, spread=True) as server:
                measure_vectors(server, numpy, scale, (options.peer or find_redis()) if scale == 1 else None)
        with servers.Server(options.server, shards=2, spread=True) as server:
            measure_tags(server, DOCUMENTS * scale)


if __name__ == '__main__':
    main()
