#!/usr/bin/python3
"""Peak RSS and CPU time of a full cache whose value sizes shift. Exits with 1 above 1.25 times maxmemory plus 32 MB.

    bench/shifting.py [--maxmemory-mb 200] [--server PATH]

Each phase writes as many bytes as the cache holds, in values of another size. A tenth of the previous phase's keys is
still read, so these stay behind in pages that are otherwise empty.
"""
import argparse
import os
import subprocess
import sys

from eviction import peak_rss_mb

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'test', 'support'))
import server as servers  # noqa: E402

SIZES = [(100, 300), (300, 700), (2000, 6000), (100, 300), (10000, 30000)]
PARTS = 4   # of a phase; the old keys are read after each
KEY_BYTES = 40


def send(server: servers.Server, count: int, command: str, *more: object) -> None:
    words = [os.path.join(os.path.dirname(servers.WEFT), 'weft-bench'), '--port', server.port, '--quiet',
             '--connections', 2, '--dist', 'sequential', '--keys', count, '--requests', count, '--command', command,
             *more]
    subprocess.run(list(map(str, words)), check=True, stdout=subprocess.DEVNULL)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--server', default=servers.WEFT)
    parser.add_argument('--maxmemory-mb', type=int, default=200)
    options = parser.parse_args()
    limit = options.maxmemory_mb << 20
    args = ['--maxmemory', str(limit), '--maxmemory-policy', 'allkeys-lru', '--save', '']
    with servers.Server(options.server, shards=2, args=args) as server:
        earlier = 0
        for phase, (least, most) in enumerate(SIZES):
            count = limit // ((least + most) // 2 + KEY_BYTES) // PARTS
            for part in range(PARTS):
                send(server, count, 'SET %d%d:__key__ __data__' % (phase, part),
                     '--value-size', '%d-%d' % (least, most), '--pipeline', 256 if most < 1000 else 16)
                for old in range(PARTS if earlier else 0):  # the keys that end in 0
                    send(server, earlier // 10, 'GET %d%d:__key__0' % (phase - 1, old), '--key-size', 15,
                         '--pipeline', 256)
            earlier = count
            cpu = server.info('cpu')
            print('values of %5d to %5d bytes: peak RSS %4.0f MB, %5.1f s of CPU so far' % (
                least, most, peak_rss_mb(server), float(cpu['used_cpu_user']) + float(cpu['used_cpu_sys'])))
        return int(peak_rss_mb(server) > 1.25 * options.maxmemory_mb + 32)


if __name__ == '__main__':
    sys.exit(main())
