"""An operator's machines, for the tests that follow the manual's procedures."""
import os
import pathlib
import subprocess

import manual
import server as servers
from cluster import at_once, member_args
from harness import equal, wait_for, wait_until
from settling import settle

CHECK_VOTERS = manual.block('docs/reference/procedures.md', 'redis-cli INFO').text
DATA = {b'key:%d' % i: b'%d' % i for i in range(100)}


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
