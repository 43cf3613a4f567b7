#!/usr/bin/python3
"""LOAD at the limits of memory and disk."""
import os
import re
import resource
import subprocess
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster  # noqa: E402
from harness import Skip, Suite, equal, true, wait_for, wait_until  # noqa: E402
from loads import expect_closed, load, rdb_file, rdb_string, rdb_strings, rests_in, stage, upload  # noqa: E402
from queries import fails, info  # noqa: E402

suite = Suite('load-room', spread=True)
MB = 1 << 20
WAL = ['--appendonly', 'yes']


@suite.test
def a_cache_takes_a_little_more_than_its_limit_and_evicts_that(t):
    def overfill(*nodes):
        c = nodes[0].conn()
        equal(load(c, rdb_file(rdb_strings(2200, bytes(4000))))['keys'], 2200)
        for other in (node.conn() for node in nodes):
            wait_until(lambda: int(info(other)['used_memory_dataset']) < 8 * MB, 60, 'the excess is evicted')
            true(other('DBSIZE') > 1000, 'the rest stays')
        upload(c, rdb_file(rdb_strings(2400, bytes(4000))))
        true('maxmemory' in rests_in(c, 'failed')['error'], 'more than an eighth is refused')

    cache = ['--maxmemory', 8 * MB, '--maxmemory-policy', 'allkeys-lru']
    overfill(t.start(cache))
    for args in [], ['--topology', 'consistent']:
        with Cluster(t, 2, [*QUICK, *cache, *args]) as cluster:
            overfill(*cluster.nodes.values())


@suite.test
def the_estimate_includes_the_dots_of_elements(t):
    with Cluster(t, 1, QUICK) as cluster:
        c = cluster.nodes[1].conn()
        for rdb_type, tail in (b'\1', b''), (b'\2', b''), (b'\4', b'\1v'), (b'\5', bytes(8)):
            value = b'\x0a' + b''.join(rdb_string(b'm:%d' % i) + tail for i in range(10))
            load_id = stage(c, rdb_file(b''.join(rdb_type + rdb_string(b'%d' % i) + value for i in range(500))))
            c('CONFIG', 'SET', 'maxmemory', 1000)
            estimate = int(re.search(rb'about (\d+)', c.call('LOAD', 'START', load_id)[1])[1])
            c.pipeline([('CONFIG', 'SET', 'maxmemory', 0), ('LOAD', 'START', load_id)])
            rests_in(c, 'done')
            used = int(info(c)['used_memory_dataset'])
            true(0.85 * used < estimate < 1.1 * used, '%d is close to %d' % (estimate, used))


@suite.test
def staging_leaves_room_for_the_wal(t):
    with tempfile.TemporaryDirectory() as disk:
        small = ['unshare', '--map-root-user', '--mount', 'sh', '-ec',
                 'mount -t tmpfs -o size=16m tmpfs "$0"; exec "$@"', disk]
        if subprocess.run([*small, 'true'], stderr=subprocess.DEVNULL).returncode:
            raise Skip('no file system may be mounted here')
        node = t.start([*WAL, '--dir', disk], prefix=small)
        c = node.conn()
        primary = t.start(['--repl-diskless-sync-delay', 0])
        primary.conn().pipeline([('SET', i, os.urandom(MB)) for i in range(12)])
        fails(c.call('LOAD', 'STAGE', 'UPLOAD', 12 * MB), 'ERR', 'the file does not fit')
        c('LOAD', 'STAGE', 'PRIMARY', '127.0.0.1', primary.port)
        failed = rests_in(c, 'failed')
        true('the file does not fit' in failed['error'] and failed['bytes'] < 9 * MB, failed)
        equal(load(c, rdb_file(rdb_strings(30, bytes(100_000))))['keys'], 30)
        node.stop()


@suite.test
def a_disk_that_fills_interrupts_the_load_and_the_next_one_works(t):
    data = rdb_file(b''.join(b'\0' + rdb_string(b'%d' % i) + rdb_string(os.urandom(10_000)) for i in range(200)))

    def fill_disk(entry, victim):
        c = entry.conn()
        load_id = stage(c, data)
        limits = resource.prlimit(victim.pid, resource.RLIMIT_FSIZE, (MB, resource.RLIM_INFINITY))
        c('LOAD', 'START', load_id)
        true('cannot write to its disk' in rests_in(c, 'interrupted')['error'], 'the cause is named')
        expect_closed(entry)
        expect_closed(victim)
        resource.prlimit(victim.pid, resource.RLIMIT_FSIZE, limits)
        other = victim.conn()
        wait_for(lambda: info(other)['aof_last_write_status'], 'ok')
        load(c, data)
        equal(other('DBSIZE'), 200)

    alone = t.start(WAL)
    fill_disk(alone, alone)
    with Cluster(t, 2, [*QUICK, *WAL]) as cluster:
        fill_disk(*cluster.nodes.values())


if __name__ == '__main__':
    suite.main()
