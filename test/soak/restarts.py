#!/usr/bin/python3
"""Restarts one of three members thousands of times, and checks that the cluster still works.

Each start adds a key, increments a counter and deletes the key of an earlier start. Starts end by SIGKILL and by
SIGTERM in turn. In the end the member starts from a copy of its first disk, whose origins have been reused since. The
exit status is 1 if a write is lost, a deleted key returns, the nodes differ, or their origins keep growing.
"""
import argparse
import contextlib
import os
import shutil
import sys
import tempfile
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'support'))
from cluster import Cluster, at_once, direct_members, end, number  # noqa: E402
from queries import info  # noqa: E402
from server import WEFT, Server  # noqa: E402

NODE = 3
BACKUP_AT = 20
SAVE_EVERY = 50  # no start lives long enough for a save point
KEYS_LIVE = 100
ORIGINS_MAX = 512 + 2 * 64 + 100  # those that are kept, the streams that are remembered, and starts that did not wait


def write_and_restart(cluster: Cluster, start: int) -> None:
    server = cluster.nodes[NODE]
    with server.conn() as c:
        assert c('SET', f'key:{start}', start) == b'OK'
        assert c('INCR', 'starts') == start
        assert c('DEL', f'key:{start - KEYS_LIVE}') == (start > KEYS_LIVE)
        assert c('RPUSH', 'all', start) == start
        if start % SAVE_EVERY == 0:
            assert c('SAVE') == b'OK'
        assert c('WAIT', 2, 60000) == 2
    end(server, in_order=start % 2 == 0)


def check_data(cluster: Cluster, starts: int) -> None:
    cluster.settle()
    cluster.wait_equal()
    live = {b'key:%d' % start for start in range(max(1, starts - KEYS_LIVE + 1), starts + 1)}
    for node in cluster.nodes:
        assert set(cluster.call(node, 'KEYS', 'key:*')) == live, f'node {node} has other keys'
        assert int(cluster.call(node, 'GET', 'starts')) == starts, f'node {node} has another count'
        assert list(map(int, cluster.call(node, 'LRANGE', 'all', 0, -1))) == list(range(1, starts + 1))


def run(cluster: Cluster, starts: int, backup: str) -> None:
    server = cluster.nodes[NODE]
    began = time.monotonic()
    print('| starts | seconds | origins on node 1 | on node 3 | RSS of node 1, MB |')
    for start in range(1, starts + 1):
        write_and_restart(cluster, start)
        if start == min(BACKUP_AT, starts):
            shutil.copytree(server.dir, backup)
        server.start()
        cluster.settle(up_to='ready')
        if start % 250 and start != starts:
            continue
        origins = [number(cluster, node, 'origins') for node in (1, NODE)]
        with cluster.nodes[1].conn() as c:
            rss_mb = int(info(c, 'memory')['used_memory_rss']) / 1e6
        print(f'| {start} | {time.monotonic() - began:.0f} | {origins[0]} | {origins[1]} | {rss_mb:.0f} |', flush=True)
        assert max(origins) <= ORIGINS_MAX, 'the origins keep growing'
    check_data(cluster, starts)
    server.kill()
    shutil.rmtree(server.dir)
    shutil.copytree(backup, server.dir)
    server.start()
    check_data(cluster, starts)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--server', default=WEFT)
    parser.add_argument('--starts', type=int, default=5000)
    options = parser.parse_args()
    if options.starts <= 0:
        parser.error('--starts must be positive')
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(Server(options.server, args=[*args, '--appendonly', 'yes'], start=False))
                   for args in direct_members(3).values()]
        at_once(Server.start, servers)
        cluster = Cluster.of(*servers)
        cluster.settle()
        run(cluster, options.starts, os.path.join(stack.enter_context(tempfile.TemporaryDirectory()), 'backup'))
    print(f'restarts: the cluster works after {options.starts} starts')


if __name__ == '__main__':
    main()
