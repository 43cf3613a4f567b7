#!/usr/bin/python3
"""Follows docs/reference/procedures.md and docs/operate/restoring.md on real nodes, and checks after each
step that every node has all data."""
import os
import shutil
import sys

sys.path.append(os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'support'))
import server as servers  # noqa: E402
from cluster import at_once, end  # noqa: E402
from harness import Suite, equal, wait_until  # noqa: E402
from machines import DATA, Machines, fill  # noqa: E402

suite = Suite('procedures')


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
    at_once(servers.Server.start, nodes.values())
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
    end(nodes[1], True)
    at_once(servers.Server.start, [nodes[1], *(nodes.install(node) for node in (2, 3))])
    nodes.check_voters()
    nodes.check_data()
    for topology, patterns, copies in ('active-active', '', 3), ('partitioned', '', 2), ('consistent', '*', 3):
        for node, s in nodes.items():
            nodes.configure(node, topology)
            s.restart()
            # Keys leave the home only when no member is consistent any more.
            nodes.check_data('*' if topology == 'active-active' and node < 3 else patterns)
        wait_until(lambda: sum(int(s.info('cluster')['cluster_partitions_held']) for s in nodes.values())
                   == copies * 256, 60, '%s has %d copies' % (topology, copies), 0.1)
    nodes.check_voters()
    single = t.start(['--topology', 'single', '--import', nodes.back_up()])
    equal(single.conn()('MGET', *DATA), list(DATA.values()))


if __name__ == '__main__':
    suite.main()
