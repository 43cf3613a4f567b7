"""Runs the manual's backup and restore commands on a cluster with a replication factor, home keys and a witness."""
import contextlib
import glob
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile

from cluster import QUICK, Cluster, at_once, config_file, end
from harness import Skip, equal, true, wait_until
from homes import change
from placement import fill, set_factor
from server import PATIENCE_S, ROOT

sys.path.append(os.path.join(ROOT, 'test', 'docs'))
import manual  # noqa: E402

HOLDERS, WITNESS = (1, 2, 3), 4
LIBRARY = "#!lua name=kept\nredis.register_function('kept', function() return 7 end)"
RESTORING = 'operate/restoring.md'
OWN_FILE_ONLY = '''mv /var/lib/weft/weft-data /var/lib/weft/weft-data.before
weft-server /etc/weft/weft.conf --import /backup/weft-$ID.rdb
'''     # as the manuals of earlier releases say
GOING_BACK = manual.block('docs/operate/upgrades.md', 'weft-server /etc/weft/weft.conf --export').text


@contextlib.contextmanager
def filled(t, factor, *args):
    """Its `data` is what it holds, and `backup` an empty directory. No file has its factor or its patterns."""
    with Cluster(t, 4, [*QUICK, *args], first=3, prepare=config_file()) as cluster, \
            tempfile.TemporaryDirectory() as cluster.backup:
        cluster.add(WITNESS, '--cluster-witness', 'yes')
        set_factor(cluster, 1, factor)
        change(cluster, 2, 'l1*')
        cluster.settle(copies=factor)
        fill(cluster, 1)
        cluster.call(1, 'FUNCTION', 'LOAD', LIBRARY)
        cluster.data = cluster.wait_equal()
        cluster.settle()
        cluster.wait_stable()
        yield cluster


def stop_all(cluster):
    for s in cluster.nodes.values():
        end(s, True)
    cluster.heal(settles=False)


def start_all(cluster):
    at_once(lambda s: s.start(), cluster.nodes.values())
    cluster.settle()


def expect_restored(cluster, factor):
    cluster.settle(copies=factor, patterns='l1*')
    wait_until(lambda: cluster.call(1, 'DBSIZE') == len(cluster.data), 60, 'each key is there once')
    true(cluster.wait_equal() == cluster.data, 'the data is the same')
    equal(cluster.call(2, 'FCALL', 'kept', 0), 7)


def commands(page, heading):
    """The first block of commands under that heading."""
    page = 'docs/' + page
    return next(block.text for block in manual.parse(page, manual.read(page)) if block.heading == heading)


def follow(cluster, node, script):
    """Runs the commands on a node's machine. One that starts a server only sets the options of the next start."""
    if not shutil.which('redis-cli'):
        raise Skip('redis-cli is not installed')
    s = cluster.nodes[node]
    for name, value in (('/etc/weft/weft.conf', s.config), ('/var/lib/weft', s.dir), ('/backup', cluster.backup),
                        ('$ID', str(node)), ('redis-cli', 'redis-cli -p %d' % s.port)):
        script = script.replace(name, value)
    if start := re.search(r'(?m)^weft-server \S+ (--import .+)\n', script):
        script = script.replace(start[0], '')
        words = [] if node == WITNESS else start[1].split()
        s.args += [name for word in words for name in sorted(glob.glob(word)) or [word]]
    script = script.replace('weft-server ' + s.config, shlex.join(s.command()))
    done = subprocess.run(['sh', '-ec', script], capture_output=True, timeout=PATIENCE_S)
    equal(done.returncode, 0, script + (done.stdout + done.stderr).decode())


def restore_rdb_files(cluster, factor, commands_of_release=None):
    kept = {node: list(s.args) for node, s in cluster.nodes.items()}
    for node in cluster.nodes:
        follow(cluster, node, commands_of_release or commands(RESTORING, 'From the RDB files of all members'))
    start_all(cluster)
    cluster.settle(copies=factor)
    for node in HOLDERS:
        true('--import' in cluster.nodes[node].args, 'it has imported')
        cluster.nodes[node].args = kept[node]
        cluster.restart(node)
    expect_restored(cluster, factor)


def go_back(t, older_server):
    with filled(t, 1, '--durable') as cluster:
        cluster.rewrite()
        stop_all(cluster)
        for node in HOLDERS:
            follow(cluster, node, GOING_BACK)
        for s in cluster.nodes.values():
            s.binary = os.path.abspath(older_server)
        restore_rdb_files(cluster, 1, None if older_server == t.options.server else OWN_FILE_ONLY)
