#!/usr/bin/python3
"""Follows docs/reference/procedures.md on real nodes, and checks after each step that every node has all data."""
import os
import pathlib
import shutil
import subprocess
import sys

sys.path.append(os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'support'))
import manual  # noqa: E402
import server as servers  # noqa: E402
from cluster import at_once, end, member_args  # noqa: E402
from harness import Suite, equal, wait_for, wait_until  # noqa: E402
from settling import settle  # noqa: E402

CHECK_VOTERS = manual.block('docs/reference/procedures.md', 'redis-cli INFO').text
DATA = {b'key:%d' % i: b'%d' % i for i in range(100)}
suite = Suite('procedures')


class Machines(dict):
    """{ID: server}. Each has its topology in a file, and the first three are the seeds."""

    def __init__(self, t):
        self.t, self.links = t, {node: servers.free_port() for node in range(1, 6)}

    def install(self, node, topology='consistent'):
        s = self[node] = self.t.start(start=False, awaits_data=False)
        s.config = os.path.join(s.dir, 'weft.conf')
        self.configure(node, topology)
        return s

    def configure(self, node, topology):
        pathlib.Path(self[node].config).write_text('topology %s\nrepl-diskless-sync-delay 0\n' % topology)
        member = member_args(node, self.links[node], [self.links[seed] for seed in (1, 2, 3)])
        self[node].args = [] if topology == 'single' else list(map(str, member))

    def found(self):
        at_once(servers.Server.start, [self.install(node) for node in (1, 2, 3)])
        self.check_voters()
        fill(self[1])
        return self

    def check_voters(self):
        wanted = {'cluster_home_voter:1', 'cluster_home_voters:' + ','.join(map(str, sorted(self)))}
        for s in self.values():
            command = manual.replace(CHECK_VOTERS, 'redis-cli', 'redis-cli -p %d' % s.port)
            wait_until(lambda: set(subprocess.getoutput(command).split()) == wanted, 60, str(wanted), 0.2)

    def check_data(self, patterns='*'):
        settle(self, patterns=patterns)
        for s in self.values():
            wait_for(lambda: s.conn().call('DBSIZE'), (':', len(DATA)))
        for s in self.values():
            equal(s.conn()('MGET', *DATA), list(DATA.values()))

    def back_up(self):
        path = os.path.join(self[1].dir, 'backup.rdb')
        subprocess.run(['redis-cli', '-p', str(self[1].port), '--rdb', path], check=True, capture_output=True)
        return path

    def archive_in(self, prefix):
        os.mkdir(path := os.path.join(self[1].dir, prefix))
        for s in self.values():
            s.args += ['--archive-url', 'file://' + path]


def fill(s):
    wait_until(lambda: s.conn().call('MSET', *sum(DATA.items(), ())) == ('+', b'OK'), 60, 'it takes writes', 0.1)


@suite.test
def replace_a_machine_grow_to_five_and_shrink(t):
    nodes = Machines(t).found()
    nodes[2].kill()
    nodes.links[2] = servers.free_port()  # the new machine has another address
    for node in 2, 4, 5:
        nodes.install(node).start()
        nodes.check_voters()
    for node in 1, 3:  # the last machines that got the data from the client
        s = nodes.pop(node)
        s.conn()('CLUSTER', 'DRAIN')
        wait_until(lambda: s.info('cluster')['cluster_partitions_held'] == '0', 60, 'it has drained', 0.1)
        s.stop()
        nodes.check_voters()
    nodes.check_data()


@suite.test
def restore_a_backup_beside_an_archive(t):
    nodes = Machines(t).found()
    backup = nodes.back_up()
    nodes[1].conn()('MSET', 'key:1', 'spoilt', 'later', 1)
    at_once(lambda s: end(s, True), nodes.values())
    for s in nodes.values():
        shutil.rmtree(os.path.join(s.dir, 'weft-data'))
    nodes.archive_in('empty')
    nodes[1].args += ['--import', backup]
    for s in nodes.values():
        s.start()
    nodes.check_voters()
    nodes.check_data()
    del nodes[1].args[-2:]
    nodes[1].restart()
    nodes.check_voters()
    nodes.check_data()


@suite.test
def change_the_topology(t):
    nodes = Machines(t)
    fill(nodes.install(1, 'single').start())
    nodes.configure(1, 'consistent')
    nodes[1].restart()
    at_once(servers.Server.start, [nodes.install(node) for node in (2, 3)])
    nodes.check_voters()
    nodes.check_data()
    for topology, patterns, copies in ('active-active', '', 3), ('partitioned', '', 2), ('consistent', '*', 3):
        for node, s in nodes.items():
            nodes.configure(node, topology)
            s.restart()
            nodes.check_data(patterns)
        wait_until(lambda: sum(int(s.info('cluster')['cluster_partitions_held']) for s in nodes.values())
                   == copies * 256, 60, '%s has %d copies' % (topology, copies), 0.1)
    nodes.check_voters()
    single = t.start(['--topology', 'single', '--import', nodes.back_up()])
    equal(single.conn()('MGET', *DATA), list(DATA.values()))


if __name__ == '__main__':
    suite.main()
