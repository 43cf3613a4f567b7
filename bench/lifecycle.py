#!/usr/bin/env python3
"""What a migration and a restore with weft-admin cost a cluster of three nodes on this machine.

    bench/lifecycle.py [--keys 5000000] [--topology consistent] [--peer redis8] [SECTION ...]      all of them

migrate  the time from the last write that the source acknowledges to a client until the first that weft does
restore  CPU of each node for a restore, against a standalone server that starts with --import of the same file

Both count the nodes that have restarted. Values have 100 bytes. WEFT_ADMIN names another build of the tool.
"""
import argparse
import concurrent.futures
import contextlib
import json
import os
import select
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from typing import Any

from servers import ALL_CORES, ROOT, Server, find_peers, free_port, weft_spec

sys.path.insert(0, os.path.join(ROOT, 'test', 'support'))
from queries import info  # noqa: E402
from resp import Conn, ConnectionClosed  # noqa: E402

ADMIN = os.environ.get('WEFT_ADMIN', os.path.join(ROOT, 'build', 'weft-admin'))
WAL = ('--appendonly', 'yes')
PATIENCE_S = 3600


def call(server: Server, *words: object) -> Any:
    with Conn(server.port, timeout=PATIENCE_S) as c:
        return c(*words)


def admin(cluster: list[Server], *words: str) -> Any:
    done = subprocess.run([ADMIN, '-h', '127.0.0.1', '-p', str(cluster[0].port), '--yes', '--json', *words],
                          capture_output=True, text=True)
    if done.returncode:
        raise SystemExit('weft-admin %s failed:\n%s%s' % (words[0], done.stderr[-2000:], done.stdout))
    return json.loads(done.stdout)


def run_id(server: Server) -> str:
    with Conn(server.port) as c:
        return str(info(c, 'server')['run_id'])


@contextlib.contextmanager
def filled_source(options: argparse.Namespace) -> Iterator[Server]:
    spec, = find_peers([options.peer])
    spec.args, spec.cores = ['--enable-debug-command', 'yes', '--repl-diskless-sync-delay', '0'], ALL_CORES
    with Server(spec) as source:
        call(source, 'DEBUG', 'POPULATE', options.keys, 'key', 100)
        yield source


@contextlib.contextmanager
def three_nodes(options: argparse.Namespace, section: str, keys: int) -> Iterator[list[Server]]:
    """Afterwards it checks that the keys are there."""
    links = [str(free_port()) for _ in range(3)]
    with contextlib.ExitStack() as stack:
        cluster: list[Server] = []
        for node, link in enumerate(links, 1):
            spec = weft_spec('weft', 1, '--topology', options.topology, '--cluster-node-id', str(node), *WAL,
                             '--bind', '127.0.0.1', '--cluster-port', link, '--cluster-secret', 'bench',
                             '--cluster-seeds', ','.join('127.0.0.1:' + port for port in links))
            spec.cores = ALL_CORES
            cluster.append(stack.enter_context(Server(spec)))
        for member in cluster:
            while not member.ask('EXISTS', 'key:0').startswith(':'):
                time.sleep(0.05)
        before = set(map(run_id, cluster))
        yield cluster
        if call(cluster[0], 'DBSIZE') != keys:
            raise SystemExit('%s: the cluster does not have %d keys' % (section, keys))
        print('%-8s %d restarts' % (section, len(set(map(run_id, cluster)) - before)))


def write_across(source: Server, node: Server, has_failed: threading.Event) -> float:
    """Increments a counter on the source until weft takes that write. Returns the seconds since the source's last."""
    count, acknowledged, is_sent = 0, time.monotonic(), False
    with Conn(source.port) as old, Conn(node.port) as new:
        while not has_failed.wait(0.002):
            with contextlib.suppress(OSError, ConnectionClosed):
                if not is_sent:
                    old.send([('INCR', 'counter')])
                is_sent = not select.select([old.sock], [], [], 0.005)[0]
                if not is_sent and (reply := old.read())[0] == ':':
                    count, acknowledged = reply[1], time.monotonic()
                    continue
            # Before the load, weft would take the write too.
            if new.call('EXISTS', 'key:0') == (':', 1) and (reply := new.call('INCR', 'counter'))[0] == ':':
                if reply[1] != count + 1:
                    raise SystemExit('the source acknowledged %d writes, and weft has %d' % (count, reply[1] - 1))
                break
    return time.monotonic() - acknowledged


def migrate(options: argparse.Namespace) -> None:
    has_failed = threading.Event()
    with filled_source(options) as source, three_nodes(options, 'migrate', options.keys + 1) as cluster, \
            concurrent.futures.ThreadPoolExecutor() as pool:
        gap = pool.submit(write_across, source, cluster[-1], has_failed)
        began = time.monotonic()
        try:
            paused_ms = admin(cluster, 'migrate', '127.0.0.1:%d' % source.port)['paused_ms']
            print('migrate  %.0f ms without writes (the tool says %d), %.1f s in all' % (
                gap.result(60) * 1000, paused_ms, time.monotonic() - began))
        finally:
            has_failed.set()


def cpu_s_at_rest(servers: list[Server]) -> list[float]:
    """Waits until they are nearly idle, so that snapshots and lagging members count too."""
    before = 0.0
    while sum(now := [server.cpu_ns() / 1e9 for server in servers]) - before > 0.02 * len(servers):
        before = sum(now)
        time.sleep(0.5)
    return now


def restore(options: argparse.Namespace) -> None:
    with filled_source(options) as source:
        call(source, 'SAVE')
        source.process.kill()   # only its file is needed
        path = os.path.join(source.dir, 'dump.rdb')
        spec = weft_spec('alone', 1, '--import', path, *WAL)
        spec.cores = ALL_CORES
        with Server(spec) as alone:
            import_s, = cpu_s_at_rest([alone])
        with three_nodes(options, 'restore', options.keys) as cluster:
            before = cpu_s_at_rest(cluster)
            admin(cluster, 'restore', path)
            spent = [end - start for start, end in zip(before, cpu_s_at_rest(cluster), strict=True)]
            print('restore  %s s of CPU, against %.2f s for an import: at most %.1f times' % (
                ', '.join('%.2f' % seconds for seconds in spent), import_s, max(spent) / import_s))


def main() -> None:
    sections = {'migrate': migrate, 'restore': restore}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--keys', type=int, default=5_000_000)
    parser.add_argument('--topology', default='consistent', choices=('consistent', 'active-active', 'partitioned'))
    parser.add_argument('--peer', default='redis8')
    parser.add_argument('sections', nargs='*', metavar='SECTION')
    options = parser.parse_args()
    if set(options.sections) - set(sections):
        parser.error('the sections are ' + ' and '.join(sections))
    Server.ready_s = PATIENCE_S
    for name in options.sections or sections:
        sections[name](options)


if __name__ == '__main__':
    main()
