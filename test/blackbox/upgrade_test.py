#!/usr/bin/python3
"""A rolling upgrade: nodes of an earlier version become this one's, one after the other, under load, and one goes back
meanwhile. The others go on, and nothing is lost.

    test/blackbox/upgrade_test.py [--server PATH]        make upgrade

The earlier one is the last release, or while there is none, the first commit that speaks the oldest version of what
nodes say which this one still speaks (VERSION_OLDEST in src/cluster/link.c). It is built once, into build/old/."""
import os
import re
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
from cluster import Cluster  # noqa: E402
from harness import Skip, Suite, equal  # noqa: E402
from network_test import Clients, judge  # noqa: E402
from server import ROOT  # noqa: E402

suite = Suite('upgrade')


def git(*words):
    done = subprocess.run(['git', *words], cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
    return done.stdout.split()


def earlier_commit():
    releases = git('tag', '--merged', 'HEAD~1', '--sort=-v:refname', 'v*')
    if releases:
        return git('rev-parse', releases[0] + '^{commit}')[0]
    with open(os.path.join(ROOT, 'src', 'cluster', 'link.c')) as f:
        version = re.search(r'#define VERSION_OLDEST +(\d+)', f.read()).group(1)
    speaks = git('log', '--format=%H', '--reverse', '-G', '#define VERSION +' + version, '--', 'src/cluster/link.c')
    if not speaks or speaks[0] == git('rev-parse', 'HEAD')[0]:
        raise Skip('no earlier commit that speaks version %s is in this clone' % version)
    return speaks[0]


def old_server():
    commit = earlier_commit()
    folder = os.path.join(ROOT, 'build', 'old', commit)
    binary, source = os.path.join(folder, 'weft-server'), os.path.join(folder, 'source')
    if not os.path.exists(binary):
        shutil.rmtree(source, ignore_errors=True)
        os.makedirs(source)
        subprocess.run('git archive %s | tar -x -C %s' % (commit, source), shell=True, cwd=ROOT, check=True)
        subprocess.run(['make', '-s', '-j2', '-C', source, 'build/weft-server'], check=True)
        shutil.copy(os.path.join(source, 'build', 'weft-server'), binary)
        shutil.rmtree(source)
    print('    the earlier one: %s' % os.path.relpath(binary, ROOT), flush=True)
    return binary


@suite.test
def nodes_change_one_by_one(t):
    old = old_server()
    with Cluster(t, 3, ['--appendonly', 'yes', '--appendfsync', 'always'], binary=old) as cluster:
        cluster.network.delay_s = 0.005     # who can, compresses
        with Clients(cluster, 1) as clients:
            for node, binary in [(1, t.options.server), (2, t.options.server), (2, old), (3, t.options.server),
                                 (2, t.options.server)]:
                cluster.nodes[node].binary = os.path.abspath(binary)
                cluster.nodes[node].restart(without_data=binary == old)    # that cannot play a newer one's log
                cluster.wait_joined()
        judge(cluster, clients)
        equal([s.binary for s in cluster.nodes.values()], [os.path.abspath(t.options.server)] * 3)


if __name__ == '__main__':
    suite.main()
