#!/usr/bin/python3
"""Takes one cluster through docs/operate/lifecycle.md, and checks after each step that every node has all data."""
import datetime
import os
import pathlib
import sys
import time

sys.path.append(os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'support'))
import admin  # noqa: E402
import manual  # noqa: E402
import server as servers  # noqa: E402
from cluster import at_once  # noqa: E402
from harness import equal, true, wait_for  # noqa: E402
from machines import DATA, Machines, fill  # noqa: E402
from queries import call  # noqa: E402

PAGE = 'docs/operate/lifecycle.md'
STATUS, MIGRATE, BACKUP, REMOVE, ROTATE, FINISH_ROTATION = (
    manual.block(PAGE, block.text) for block in manual.parse(PAGE, manual.read(PAGE)))
RESTORE = manual.block('docs/operate/restoring.md', 'weft-admin restore backup')
RESTORE_AT = manual.block('docs/operate/restoring.md', 'weft-admin restore --archive')
DRY_RUN = manual.block('docs/start/migration.md', 'weft-admin')
suite = admin.Suite('lifecycle')


class NamedCluster(Machines):
    """As in docs/start/production.md: with a name, an included secret and an archive."""

    def __init__(self, t, directory):
        super().__init__(t)
        self.dir, self.seeds = pathlib.Path(directory), [1, 2, 3]
        self.names = {name: self.dir / name for name in ('backup.rdb', 'new-secret')}
        (self.dir / 'archive').mkdir()
        self.write_secret('the-first-secret-of-this-cluster')

    def write_secret(self, secret):
        (self.dir / 'secrets.conf').write_text('cluster-secret %s\n' % secret)

    def configure(self, node, topology):
        seeds = ','.join('127.0.0.1:%d' % self.links[seed] for seed in self.seeds)
        pathlib.Path(self[node].config).write_text(
            f'include {self.dir}/secrets.conf\ntopology {topology}\ncluster-name shop\ncluster-node-id {node}\n'
            f'cluster-port {self.links[node]}\ncluster-seeds {seeds}\narchive-url file://{self.dir}/archive\n'
            'repl-diskless-sync-delay 0\n')

    def run(self, block, server=None, **how):
        words = [self.names.get(word, word) for word in block.text.split()[1:]]
        return admin.Admin(self.t, '-p', (server or self[1]).port, '--yes')(*words, **how)

    def archived_time(self):
        """The present, once the archive has it."""
        for _ in range(2):      # the first round puts all earlier writes into the archive
            now = time.time()
            wait_for(lambda: max(int(s.info().get('archive_newest_time_ms', 0)) for s in self.values()),
                     lambda ms: ms > now * 1000 + 1, 'the archive')
        return datetime.datetime.fromtimestamp(now, datetime.timezone.utc).isoformat(timespec='milliseconds')

    def spoil_and_restore(self, block, patterns='*'):
        call(self[2], 'MSET', 'key:1', 'spoilt', 'later', 1)
        equal(self.run(block)['keys'], len(DATA))
        self.check_data(patterns)


@suite.test
def a_cluster_through_its_life(t):
    old = t.start(binary=servers.find_reference(), args=['--repl-diskless-sync-delay', 0])
    fill(old)
    nodes = NamedCluster(t, old.dir)
    nodes.names['old.example:6379'] = '127.0.0.1:%d' % old.port
    at_once(servers.Server.start, [nodes.install(node) for node in (1, 2, 3)])
    nodes.check_voters()
    status = nodes.run(STATUS, status=None)     # DOCTOR may object to a busy test machine
    equal((status['name'], status['topology'], len(status['members'])), ('shop', 'consistent', 3))

    equal((nodes.run(DRY_RUN)['lacks'], call(nodes[1], 'DBSIZE')), ([], 0))
    true(nodes.run(MIGRATE)['switched'], 'the switch')
    nodes.check_data()

    nodes.run(BACKUP)
    nodes.names[RESTORE_AT.text.split()[-1]] = nodes.archived_time()
    nodes.spoil_and_restore(RESTORE)
    nodes.spoil_and_restore(RESTORE_AT)

    nodes.install(4).start()
    nodes.check_voters()
    nodes.run(REMOVE)
    nodes.pop(3).stop()
    nodes.seeds = [1, 2, 4]
    nodes.check_voters()

    nodes.run(ROTATE)
    nodes.write_secret(nodes.names['new-secret'].read_text().strip())
    true(nodes.run(FINISH_ROTATION)['finished'], 'the rotation')
    nodes[2].kill()
    nodes.install(2).start()    # a new disk, and only the new secret
    nodes.check_voters()
    nodes.check_data()

    for node, s in nodes.items():
        nodes.configure(node, 'partitioned')
        s.restart()
        nodes.check_data('' if node == list(nodes)[-1] else '*')
    equal((nodes.run(STATUS, status=None)['topology'], admin.setting(nodes[4], 'cluster-replication-factor')),
          ('partitioned', '2'))
    nodes.spoil_and_restore(RESTORE, '')

    nodes.run(BACKUP)
    single = t.start(['--topology', 'single'])
    nodes.run(RESTORE, single)
    equal(call(single, 'MGET', *DATA), list(DATA.values()))


if __name__ == '__main__':
    suite.main()
