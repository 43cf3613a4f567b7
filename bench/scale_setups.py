"""The servers of scale.py: what each setup consists of, and what its processes use."""
import argparse
import functools
import glob
import os
import shutil
import signal
import sys
import tempfile
from typing import Any, Callable, Optional, Sequence

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'test', 'support'))
# mypy finds bench/cluster.py, which has the same name.
from cluster import at_once, direct_members  # type: ignore[attr-defined]  # noqa: E402
from harness import wait_until  # noqa: E402
import resp  # noqa: E402
import server as servers  # noqa: E402

VALUE_BYTES = 64
PATIENCE_S = 900
PASSING_ERRORS = (b'CLUSTERDOWN', b'TRYAGAIN', b'UNCERTAIN')
# Of `maxmemory`: docs/operate/sizing.md gives 95 bytes for such a key, and 103 on a member.
KEY_BYTES = 100
MEMBER_KEY_BYTES = 108
BASE_BYTES = 16 << 20   # for clients and empty partitions


class Node:
    """A server, and what its processes have used since begin_step()."""

    def __init__(self, binary: str, args: Sequence[object]) -> None:
        self.server = servers.Server(binary, args=args, port=servers.free_port(), start=False, timeout=PATIENCE_S)
        self.port: int = self.server.port
        self._cpu_s = 0.0   # of the processes that have ended, less what was used before the step
        self._peak_bytes = 0

    def start(self, *more: object) -> None:
        args = self.server.args
        self.server.args = [*args, *map(str, more)]
        open(self.server.log_path, 'w').close()
        self.server.start()
        self.server.args = args

    def end(self, in_order: bool) -> None:
        process = self.server.process
        process.send_signal(signal.SIGTERM if in_order else signal.SIGKILL)
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        if in_order and process.returncode:
            raise servers.ServerFailed('it ended with %s:\n%s' % (self.server.how_it_ended(), self.server.log_tail()))
        self.server.kill()
        self._cpu_s += usage.ru_utime + usage.ru_stime
        self._peak_bytes = max(self._peak_bytes, usage.ru_maxrss * 1024)

    def wipe(self) -> None:
        for name in 'weft-data', 'appendonlydir':
            shutil.rmtree(os.path.join(self.server.dir, name), ignore_errors=True)
        for path in glob.glob(os.path.join(self.server.dir, '*.rdb')):
            os.unlink(path)

    def insist(self, *words: object) -> None:
        """Repeats the command while the node is saving, or has no home."""
        def succeeds() -> bool:
            try:
                with self.server.conn(timeout=PATIENCE_S) as c:
                    kind, text = c.call(*words)
            except resp.ConnectionClosed:   # the command was on its way to the lost node
                return False
            if kind == '-' and not (text.startswith(PASSING_ERRORS) or b'in progress' in text):
                raise resp.ReplyError(text)
            return bool(kind != '-')
        wait_until(succeeds, PATIENCE_S, '%s succeeds' % words[0], 0.1)

    def info(self, section: str) -> dict[str, str]:
        with self.server.conn(timeout=PATIENCE_S) as c:
            lines = c('INFO', section).decode().split('\r\n')
        return dict(line.split(':', 1) for line in lines if ':' in line)

    def local_keys(self) -> int:
        return int(self.info('keyspace').get('db0', 'keys=0').split(',')[0].removeprefix('keys='))

    def _running_cpu_s(self) -> float:
        """With the children that it has waited for, since Redis saves in those."""
        with open('/proc/%d/stat' % self.server.pid) as stat:
            fields = stat.read().rsplit(')', 1)[1].split()
        return sum(map(int, fields[11:15])) / os.sysconf('SC_CLK_TCK')

    def begin_step(self) -> None:
        self._cpu_s, self._peak_bytes = -self._running_cpu_s(), 0
        with open('/proc/%d/clear_refs' % self.server.pid, 'w') as file:
            file.write('5')     # resets VmHWM

    def cpu_s(self) -> float:
        return self._cpu_s + self._running_cpu_s()

    def peak_bytes(self) -> int:
        with open('/proc/%d/status' % self.server.pid) as status:
            return max(self._peak_bytes, next(int(x.split()[1]) for x in status if x.startswith('VmHWM:')) * 1024)


class Setup:
    """Nodes that together hold each key `copies` times. A context manager."""

    def __init__(self, options: argparse.Namespace, nodes: list[Node], copies: int, maxmemory: int) -> None:
        self.options, self.nodes, self.copies, self.maxmemory = options, nodes, copies, maxmemory
        self.keys: int = options.keys   # that it should have after the step
        self._dir = tempfile.TemporaryDirectory(prefix='weft-scale-')
        self.backup = os.path.join(self._dir.name, 'backup.rdb')

    def primary(self) -> Node:
        return self.nodes[0]

    def bound_bytes(self) -> Optional[int]:
        return None

    def is_at_rest(self, node: Node) -> bool:
        info = node.info('default')
        return all(info.get(field, '0') == '0' for field in (
            'loading', 'rdb_bgsave_in_progress', 'aof_rewrite_in_progress', 'lazyfree_pending_objects'))

    def replace_primary(self, lost: Node) -> None:
        """Another node takes a write, and the lost one returns."""
        raise NotImplementedError

    def wait_whole(self) -> None:
        wait_until(lambda: all(map(self.is_at_rest, self.nodes)) and
                   sum(node.local_keys() for node in self.nodes) == self.keys * self.copies,
                   PATIENCE_S, 'the nodes are at rest, and have %d copies of %d keys' % (self.copies, self.keys), 0.2)

    def __enter__(self) -> 'Setup':
        at_once(Node.start, self.nodes)
        wait_until(lambda: all(map(self.is_at_rest, self.nodes)), PATIENCE_S, 'the nodes have met', 0.1)
        return self

    def __exit__(self, *_: Any) -> None:
        for node in self.nodes:
            node.server.kill()
            shutil.rmtree(node.server.dir)
        self._dir.cleanup()


class Weft(Setup):
    def __init__(self, topology: str, copies: int, options: argparse.Namespace) -> None:
        members = [[]] if topology == 'single' else list(direct_members(3).values())
        key_bytes = MEMBER_KEY_BYTES if topology in ('active-active', 'partitioned') else KEY_BYTES
        # Partitions are not spread quite evenly.
        share = 1.0 if copies == len(members) else 1.1 * copies / len(members)
        maxmemory = int(options.keys * key_bytes * share) + BASE_BYTES
        super().__init__(options, [Node(options.server, [*member, '--topology', topology, '--maxmemory', maxmemory])
                                   for member in members], copies, maxmemory)
        self.has_home = topology == 'consistent'

    def primary(self) -> Node:
        return self.nodes[int(self.nodes[0].info('cluster')['cluster_home']) - 1 if self.has_home else 0]

    def bound_bytes(self) -> int:
        backlog = int(self.nodes[0].info('cluster').get('cluster_backlog_limit_bytes', 0)) if self.nodes[1:] else 0
        return int(1.25 * self.maxmemory + backlog + (self.options.slack_mb << 20))

    def is_at_rest(self, node: Node) -> bool:
        if len(self.nodes) == 1:
            return super().is_at_rest(node)
        info = node.info('cluster')
        wanted = {'partitions_moving': '0', 'partitions_lacking': '0', 'unsettled_keys': '0', 'home_keys_moving': '0',
                  **({'home_voter': '1', 'home_voters': '1,2,3', 'home_keys': '*'} if self.has_home else {})}
        linked = sum('state=serving' in value and 'link=up' in value for value in info.values())
        return (linked == 2 and all(info['cluster_' + field] == value for field, value in wanted.items()) and
                super().is_at_rest(node))

    def replace_primary(self, lost: Node) -> None:
        for node in self.nodes:
            if node is not lost:
                node.insist('DEL', 'absent')
        lost.start()


class Redis(Setup):
    """With an append-only file, as the topologies have a WAL. Node 0 is the primary until the failover."""

    def __init__(self, options: argparse.Namespace) -> None:
        binary = servers.find_peer('redis88') or servers.find_reference()
        super().__init__(options, [Node(binary, ['--appendonly', 'yes']) for _ in range(3)], 3, 0)
        for node in self.nodes[1:]:
            node.server.args += ['--replicaof', '127.0.0.1', str(self.nodes[0].port)]

    def is_at_rest(self, node: Node) -> bool:
        return super().is_at_rest(node) and node.info('replication').get('master_link_status', 'up') == 'up'

    def replace_primary(self, lost: Node) -> None:
        _, successor, other = self.nodes
        successor.insist('REPLICAOF', 'NO', 'ONE')
        other.insist('REPLICAOF', '127.0.0.1', successor.port)
        successor.insist('DEL', 'absent')
        lost.start('--replicaof', '127.0.0.1', successor.port)
        self.nodes = [successor, other, lost]


SETUPS: dict[str, Callable[[argparse.Namespace], Setup]] = {
    'redis': Redis,
    'single': functools.partial(Weft, 'single', 1),
    'consistent': functools.partial(Weft, 'consistent', 3),
    'active-active': functools.partial(Weft, 'active-active', 3),
    'partitioned': functools.partial(Weft, 'partitioned', 2),
}
