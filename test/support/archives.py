"""Servers and clusters with an archive in a directory, and waiting until their writes are archived."""
import datetime
import glob
import os
import random
import subprocess
import tempfile
import time

from cluster import Cluster, start_member
from harness import true, wait_until
from random_writes import random_write
import server as servers

draws = random.Random(1)
# Only for a node with absent seeds. If it serves before it meets a peer with data, it answers LOADING again.
HASTY = ('--durable', '--cluster-start-wait-ms', 100)
PATIENT = ('--durable', '--cluster-start-wait-ms', 600000)
SHORT_LEASE = ('--archive-lease', '300ms')      # a restore after a crash waits for two
LONG_LEASE = ('--archive-lease', '3h')          # an idle writer adds no manifest
TAKE_OVER = ('--archive-take-over', 'yes')


class Bucket:
    def __init__(self, t, *args):
        self.t, home = t, tempfile.mkdtemp(prefix='weft-test-')
        servers._folders.add(home)
        self.path = os.path.join(home, 'bucket')
        os.mkdir(self.path)
        self.args = ['--archive-url', 'file://' + self.path, '--archive-interval', '30ms', *args]

    def node(self, *args, **how):
        """On a machine that has nothing."""
        return self.t.start(args=[*SHORT_LEASE, *self.args, *args], **how)

    def objects(self, folder):
        return sorted(glob.glob(os.path.join(self.path, folder, '*')))

    def packs(self):
        return [x for x in self.objects('data') if x.split('-')[-2] == '0']

    def contents(self):
        return {x: os.path.getsize(x) for x in self.objects('*')}

    def leave(self):
        os.rename(self.path, self.path + '.away')

    def come_back(self):
        os.rename(self.path + '.away', self.path)

    def verify(self, *args):
        """(exit status, what it says)"""
        return run(self.node('--verify-archive', *args, start=False))

    def digest(self, *args):
        """Of what a restore gives."""
        s = self.node('--archive-read-only', 'yes', *args)
        got = digest(s)
        s.stop()
        return got


def run(s):
    s.port = servers.free_port()
    done = subprocess.run(s.command(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60, text=True)
    true(not servers.REPORTS.search(done.stdout.encode()), done.stdout)
    return done.returncode, done.stdout


def refuses(s, words):
    status, said = run(s)
    true(status == 1 and words in said, 'status %d, and not %r in: %s' % (status, words, said))


def stops_unarchived(s):
    s.process.terminate()
    true(s.process.wait(60) == 1 and b'were not archived' in s.log(), s.log_tail())
    s.kill()


def spawn(s):
    """Starts it, and waits only until it listens."""
    s.port = servers.free_port()
    with open(s.log_path, 'ab') as log:
        s.process = subprocess.Popen(s.command(), stdout=log, stderr=subprocess.STDOUT, cwd=s.dir)
    servers._running.add(s.process)
    wait_until(lambda: b'Server initialized' in s.log(), 10, 'it listens')
    return s


def field(s, name):
    return s.info('archive')['archive_' + name]


def digest(s):
    with s.conn() as c:
        return c('DEBUG', 'DIGEST')


def shipped(s):
    """Waits until all is in the bucket; returns the data's digest."""
    now_ms = time.time() * 1000 + 1
    wait_until(lambda: int(s.info('archive').get('archive_newest_time_ms', 0)) > now_ms, 60, 'all is shipped', 0.005)
    return digest(s)


def write(s, count=300, size=200):
    """All types, and bytes that do not shrink."""
    rng = random.Random(draws.random())
    with s.conn() as c:
        c.pipeline([random_write(rng) for _ in range(count)] +
                   [('SET', 'k%d' % rng.randrange(500), rng.randbytes(size)) for _ in range(count)])


def flip(path):
    with open(path, 'r+b') as f:
        f.seek(os.path.getsize(path) // 2)
        byte = f.read(1)[0]
        f.seek(-1, 1)
        f.write(bytes([byte ^ 4]))


def moment(s):
    """After all that was changed, before all that will be."""
    s.conn()('WAITAOF', 1, 0, 0)
    time.sleep(0.002)
    at = datetime.datetime.now(datetime.timezone(datetime.timedelta(hours=2))).isoformat(timespec='milliseconds')
    time.sleep(0.002)
    return at


def writers_of(cluster):
    return [node for node, s in cluster.nodes.items() if field(s, 'state') == 'shipping']


def writer_of(cluster):
    writers = []

    def is_one():
        writers[:] = writers_of(cluster)
        return len(writers) == 1
    wait_until(is_one, 60, 'one member writes')
    return writers[0]


def shipped_by(cluster):
    """As shipped(), by whichever member has the lease: a short one may change hands at any time."""
    now_ms = time.time() * 1000 + 1
    wait_until(lambda: any(int(cluster.nodes[node].info('archive').get('archive_newest_time_ms', 0)) > now_ms
                           for node in writers_of(cluster)), 60, 'all is shipped')
    return digest(cluster.nodes[writer_of(cluster)])


def member(t, node, *args, seeds=(), **how):
    """A durable member whose seeds are these running members."""
    return start_member(t, node, *(PATIENT if seeds else HASTY), *args,
                        seeds=[seed.cluster_port for seed in seeds], **how)


def says(s, words):
    wait_until(lambda: words in s.log(), 60, 'the log has %r' % words)


def new_bucket(t, *args):
    return Bucket(t, '--archive-lease', '400ms', '--durable', *args)


def new_cluster(t, bucket, size, factor, *args, **how):
    return Cluster(t, size, [*bucket.args, '--cluster-start-wait-ms', 500, '--cluster-replication-factor', factor,
                             *args], **how)


def contents(server):
    return Cluster.of(server).contents(1)


def archived(cluster, nodes=None):
    """Waits until a restore would give all that the nodes have now."""
    now_ms = time.time() * 1000 + 1
    for node in nodes or cluster.nodes:
        wait_until(lambda: int(cluster.nodes[node].info('archive').get('archive_newest_time_ms', 0)) > now_ms, 60,
                   'the share of node %d is archived' % node, 0.01)


def settle(cluster, factor):
    """Returns the data, once it is placed, equal on its holders, and archived."""
    cluster.settle(copies=factor)
    data = cluster.wait_equal()
    archived(cluster)
    return data


def lose_all(cluster):
    for node in list(cluster.nodes):
        cluster.lose(node)
