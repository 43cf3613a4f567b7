#!/usr/bin/python3
"""DOCTOR on real servers: each incident is made to happen, and has to be the first finding
(docs/operate/troubleshooting.md).

Incidents take seconds in which nothing is to be done, so all are under way at once, each with servers of its own; the
tests only fetch their results. Findings that a lack of CPU can cause may stand before the one that is waited for: the
simulator, where the machine has no say, judges their rank and that a healthy node has none.
"""
import concurrent.futures
import glob
import os
import random
import re
import resource
import signal
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Context, Skip, Suite, equal, true, wait_until  # noqa: E402
from queries import findings  # noqa: E402
import resp  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('DOCTOR')
PATIENCE_S = 120
OF_THE_MACHINE = {'starved-cpu', 'slow-command', 'overload', 'slow-disk', 'peer-lag'}
INCIDENTS = []
_results = {}


def of_the_test(rows, wanted=None):
    return [row for row in rows if row['cause'] == wanted or row['cause'] not in OF_THE_MACHINE]


def first(server, cause, meanwhile=lambda: None, **fields):
    """Waits until that is the first finding, and returns it."""
    began_ms, found, text = time.time() * 1000, None, None
    with server.conn() as c:
        def look():
            rows = of_the_test(findings(c), cause)
            return rows and all(rows[0][k] == v for k, v in dict(fields, cause=cause, until=0).items()) and rows[0]

        def is_first():
            """Both before and after the text is read, since a finding may go at any time."""
            nonlocal found, text
            meanwhile()
            found = look()
            text = found and c('DOCTOR').decode('ascii')
            return found and look()
        try:
            wait_until(is_first, PATIENCE_S, cause, pause_s=0.2)
        except AssertionError as error:
            raise AssertionError('%s, but:\n%s' % (error, c('DOCTOR').decode())) from None
    true(re.search(r'\d\. %s, \w+.*UTC.*\n   .+\.\n(.*\n)?   Next: .+\.\n' % cause, text), text)
    true(cause == 'clock-jump' or began_ms - 60000 < found['since'] < time.time() * 1000 + 1000, 'since: %r' % found)
    return found


def incident(function):
    def run(t, other):
        context = Context(t.suite, t.options)
        try:
            other(context)
            context.stop_all()
        finally:
            for s in context.started:
                s.kill()

    def test(t):
        if not _results:
            pool = concurrent.futures.ThreadPoolExecutor(len(INCIDENTS))
            _results.update((f, pool.submit(run, t, f)) for f in INCIDENTS
                            if not t.options.names or f.__name__ in t.options.names)
        _results[function].result()
    test.__name__ = function.__name__
    INCIDENTS.append(function)
    return suite.test(test)


def start(t, *args, **how):
    """A server whose recorder has seen some quiet seconds."""
    s = t.start(args=args, **how)
    with s.conn() as c:
        wait_until(lambda: len(c('METRICS', 'HISTORY', 'SECONDS', 0, 'keys')[1]) >= 4, 60, 'four seconds', pause_s=0.2)
    return s, s.conn()


def blast(c, command, count, reply_bytes):
    """Cheaper than a pipeline whose replies are parsed."""
    c.send_raw(resp.encode(command) * count)
    left = count * reply_bytes
    while left:
        left -= len(c.sock.recv(min(left, 1 << 20)))


@incident
def nothing_is_wrong(t):
    s, c = start(t, '--appendonly', 'yes')
    for second in range(4):
        c.pipeline([('SET', 'k%d' % i, i, 'EX', 100) for i in range(300)] + [('GET', 'k%d' % i) for i in range(300)])
        time.sleep(1)
    rows, text = findings(c), c('DOCTOR')
    equal(of_the_test(rows), [])
    true(text.startswith(b'No problems found, now or in the last ') or findings(c), text)
    true(b'\nThe node was started at ' in text, text)


@incident
def hot_key(t):
    s, c = start(t)
    key = b'cart:\x1b[2J"\xff'
    c('SELECT', 3)
    c('SET', key, 'x')
    found = first(s, 'hot-key', lambda: blast(c, ('GET', key), 40000, 7), about='key', subject=key.decode('latin-1'),
                  number=3)
    true(r'"cart:\x1b[2J\"\xff" in database 3' in found['summary'], found)


@incident
def big_key(t):
    s, c = start(t)
    c('SETRANGE', 'blob', 12000000, 'x')
    first(s, 'big-key', subject='blob', severity='notice')
    c('DEL', 'blob')
    wait_until(lambda: not of_the_test(findings(c)), 10, 'it is gone', pause_s=0.2)


@incident
def overfull_filter(t):
    s, c = start(t)
    for key, first_item in ('seen', 0), ('other', 1000), ('third', 2000):
        c('BF.RESERVE', key, 0.01, 1000, 'NONSCALING')
        c('BF.MADD', key, *range(first_item, first_item + 1000))
    loads = [('BF.LOADCHUNK', 'seen', *c('BF.SCANDUMP', key, 1)) for key in ('other', 'third')]
    equal(c.pipeline([('MULTI',), *loads, ('EXEC',)])[-1], ('*', (('+', b'OK'),) * 2))    # DOCTOR must not look between
    found = first(s, 'overfull-filter', subject='seen', severity='warning')
    told = float(re.search(r'about (\d+)% of absent items, where its layers allow 1%\.$', found['summary']).group(1))
    true(abs(told - sum(c('BF.MEXISTS', 'seen', *range(-5000, 0))) / 50) < 5, found)
    c('DEL', 'seen')
    wait_until(lambda: not of_the_test(findings(c)), 20, 'full filters are not named', pause_s=0.2)


@incident
def slow_command_and_its_end(t):
    s, c = start(t)

    def sleep_unless_found():
        """DOCTOR discounts the time in which a busy machine gave the shards no CPU, so one may be too short."""
        if not of_the_test(findings(c)):
            c('DEBUG', 'SLEEP', 0.6)
            time.sleep(1.5)
    found = first(s, 'slow-command', sleep_unless_found, about='command', subject='debug')
    true('client %d' % c('CLIENT', 'ID') in found['summary'], found)
    wait_until(lambda: any(f['cause'] == 'slow-command' and f['until'] > f['since'] for f in findings(c)), 20,
               'it is over', pause_s=0.5)
    true(b'slow-command, warning, resolved: from ' in c('DOCTOR'), c('DOCTOR'))


@incident
def script_that_does_not_end(t):
    s, c = start(t)
    c.send([('EVAL', 'while true do end', 0)])
    found = first(s, 'slow-command', severity='critical')
    true('SCRIPT KILL' in found['advice'], found)
    s.conn()('SCRIPT', 'KILL')


@incident
def client_that_does_not_read(t):
    s, c = start(t)
    c('SET', 'page', 'x' * 100000)
    number = c('CLIENT', 'ID')
    c.send([('GET', 'page')] * 200)
    first(s, 'unread-output', about='client', number=number, subject='%s:%d' % c.sock.getsockname())


@incident
def connection_storm(t):
    s, _ = start(t)

    def connect():
        for _ in range(1200):
            s.conn().close()
    first(s, 'connection-storm', connect)


@incident
def too_many_clients(t):
    s, _ = start(t, '--maxclients', 40)
    crowd = []
    first(s, 'client-limit', lambda: crowd.extend(s.conn() for _ in range(15)), severity='critical')


@incident
def memory_limit(t):
    s, c = start(t)
    c('CONFIG', 'SET', 'maxmemory', int(s.info()['used_memory']) + 2000000)
    rng = random.Random(1)
    found = first(s, 'memory-limit', lambda: c.pipeline([('SET', rng.randbytes(8), 'x' * 5000) for _ in range(100)]),
                  severity='critical')
    true('with OOM' in found['summary'], found)


@incident
def eviction_wave(t):
    s, c = start(t, '--maxmemory-policy', 'allkeys-lru')
    c('DEBUG', 'POPULATE', 10000, 'key', 1000)
    c('CONFIG', 'SET', 'maxmemory', int(s.info()['used_memory']) - 5000000)
    first(s, 'eviction-wave')


@incident
def expiry_wave(t):
    s, c = start(t)
    c.pipeline([('SET', i, 1) for i in range(3000)])
    wait_until(lambda: c('METRICS', 'HISTORY', 'SECONDS', 0, 'keys')[-1][-1] == 3000, 60, 'they are recorded',
               pause_s=0.2)
    c.pipeline([('MULTI',), *(('PEXPIRE', i, 2000) for i in range(3000)), ('EXEC',)])
    first(s, 'expiry-wave')


@incident
def full_disk(t):
    s, c = start(t, '--appendonly', 'yes')
    c('SET', 'data', random.Random(1).randbytes(200000))
    resource.prlimit(s.pid, resource.RLIMIT_FSIZE, (100000, -1))
    with s.conn() as unanswered:
        unanswered.send([('SET', 'k', 1)])
        equal(unanswered.sock.recv(100), b'')
    found = first(s, 'disk-full', lambda: c.call('SET', 'k', 1), severity='critical')
    true('writes are refused' in found['summary'], found)
    resource.prlimit(s.pid, resource.RLIMIT_FSIZE, (-1, -1))
    wait_until(lambda: c.call('SET', 'k', 1)[0] == '+', 20, 'writes are taken again')


@incident
def slow_disk(t):
    subprocess.run(['make', '-s', '-C', servers.ROOT, 'build/bench/syncs.so'], check=True)
    env = {'LD_PRELOAD': os.path.join(servers.ROOT, 'build/bench/syncs.so'), 'WEFT_SYNC_US': '100000',
           'ASAN_OPTIONS': 'verify_asan_link_order=0'}
    s, c = start(t, '--appendonly', 'yes', '--appendfsync', 'always', '--io', 'epoll', env=env)
    first(s, 'slow-disk', lambda: c('SET', 'k', 1))


@incident
def archive_lag(t):
    with tempfile.TemporaryDirectory(prefix='weft-test-') as folder:
        bucket = os.path.join(folder, 'bucket')
        os.mkdir(bucket)
        s = t.start(args=['--archive-url', 'file://' + bucket, '--archive-interval', '100ms'])
        c = s.conn()
        wait_until(lambda: s.info()['archive_state'] == 'shipping', 10, 'it ships')
        os.rename(bucket, bucket + '.away')
        with open(bucket, 'w'):
            first(s, 'archive-lag', lambda: c('INCR', 'n'))
        s.kill()


@incident
def peer_lag(t):
    with Cluster(t, 3) as cluster:
        c = cluster.nodes[1].conn()
        cluster.network.cut(1, 2)
        first(cluster.nodes[1], 'peer-lag', lambda: c('INCR', 'n'), about='peer', number=2)
        cluster.network.heal()


@incident
def dead_member(t):
    with Cluster(t, 3) as cluster:
        cluster.nodes[2].kill()
        found = first(cluster.nodes[1], 'dead-member', about='peer', number=2)
        true(found['summary'].startswith('Node 2 is dead'), found)
        states = [dict(zip(row[::2], row[1::2]))[b'state'] for row in cluster.nodes[1].conn()('CLUSTER', 'PLACEMENT')]
        equal(states, [b'serving', b'dead', b'serving'])


@incident
def divergence(t):
    with Cluster(t, 2) as cluster:
        cluster.nodes[1].conn()('SET', 'k', 1)
        cluster.wait_equal()
        wait_until(lambda: all(cluster.info(n)['cluster_unsettled_keys'] == '0' for n in (1, 2)), 10, 'it is settled')
        cluster.nodes[2].conn()('DEBUG', 'LOSE', 'k')
        first(cluster.nodes[2], 'divergence')       # the node whose copy is repaired
        equal(cluster.nodes[2].conn()('GET', 'k'), b'1')
        true(b'differ in database 0, key (named with' in cluster.nodes[2].log(), 'logged without its name')


@incident
def clock_jump(t):
    library = glob.glob('/usr/lib/*/faketime/libfaketimeMT.so.1')
    if not library:
        raise Skip('libfaketime is not installed')
    with tempfile.TemporaryDirectory(prefix='weft-test-') as folder:
        def set_clock(seconds):
            with open(folder + '/new', 'w') as f:
                f.write('%+d\n' % seconds)
            os.rename(folder + '/new', folder + '/time')
        set_clock(0)
        s, _ = start(t, env={'LD_PRELOAD': library[0], 'FAKETIME_DONT_FAKE_MONOTONIC': '1', 'FAKETIME_NO_CACHE': '1',
                             'FAKETIME_TIMESTAMP_FILE': folder + '/time', 'ASAN_OPTIONS': 'verify_asan_link_order=0'})
        set_clock(-600)
        true('back by 10 min' in first(s, 'clock-jump')['summary'], 'by how much')
        t.stop_all()


@incident
def starved_cpu(t):
    """It shares one CPU with a process that never sleeps, and has a lower priority."""
    if not os.path.exists('/proc/thread-self/schedstat'):
        raise Skip('this kernel does not tell how long a thread has waited')
    cpu = str(min(os.sched_getaffinity(0)))
    s, c = start(t, shards=1, prefix=['taskset', '-c', cpu, 'nice', '-n', '5'])
    rival = subprocess.Popen(['taskset', '-c', cpu, 'sh', '-c', 'while :; do :; done'])
    try:
        found = first(s, 'starved-cpu', lambda: blast(c, ('EVAL', 'for i = 1, 200000 do end', 0), 100, 5))
    finally:
        rival.kill()
        rival.wait()
    true(re.search(r'\d+% of their time waiting for a CPU|was frozen', found['summary']), found)


@incident
def process_that_stood_still(t):
    s, _ = start(t)
    s.process.send_signal(signal.SIGSTOP)
    time.sleep(3)
    s.process.send_signal(signal.SIGCONT)
    with s.conn() as c:
        wait_until(lambda: b'was frozen for about' in c('DOCTOR'), 10, 'it says so', pause_s=0.2)


@incident
def paused_clients(t):
    s, c = start(t)
    c('CLIENT', 'PAUSE', 60000, 'ALL')
    first(s, 'paused', severity='critical')
    c('CLIENT', 'UNPAUSE')


@incident
def old_password(t):
    s, c = start(t)
    c('ACL', 'SETUSER', 'shop', 'on', '>new')
    found = first(s, 'refused-commands', lambda: c.pipeline([('AUTH', 'shop', 'old')] * 10), severity='critical')
    true('WRONGPASS' in found['summary'], found)


@incident
def writes_to_a_replica(t):
    master, (s, c) = t.start(), start(t)
    c('REPLICAOF', '127.0.0.1', master.port)
    true('READONLY' in first(s, 'refused-commands', lambda: c.call('SET', 'k', 1))['summary'], 'which error')


@incident
def commands_that_fail(t):
    s, c = start(t)
    c('SET', 'k', 1)
    first(s, 'error-wave', lambda: c.pipeline([('HGET', 'k', 'name')] * 50))


@incident
def flush_by_mistake(t):
    s, c = start(t)
    c('DEBUG', 'POPULATE', 5000)
    wait_until(lambda: c('METRICS', 'HISTORY', 'SECONDS', 0, 'keys')[-1][-1] == 5000, 10, 'they are recorded',
               pause_s=0.2)
    c('FLUSHALL')
    true('from 5,000 to 0' in first(s, 'lost-keys')['summary'], 'how many')


@incident
def node_that_finds_no_cluster(t):
    ports = [servers.free_port() for _ in range(3)]
    s = t.start(args=['--cluster-node-id', 1, '--cluster-port', ports[0], '--cluster-secret', 'x' * 32,
                      '--cluster-seeds', ','.join('127.0.0.1:%d' % port for port in ports),
                      '--cluster-start-wait-ms', 600000], awaits_data=False)
    true('joined its cluster' in first(s, 'loading', severity='critical')['summary'], 'why')


@incident
def report_and_rights_keep_secrets(t):
    """Every text that a client or an operator can choose has the same word in it."""
    s, c = start(t, '--masterauth', 'hush1', '--dbfilename', 'hush2', '--cluster-announce-ip', 'hush3', '--hz', 20,
                 '--pidfile', 'hush4', '--rename-command', 'LOLWUT', 'hush5')
    c('ACL', 'SETUSER', 'hush6', 'on', '>hush7', '+doctor', '~public:*')
    c('CLIENT', 'SETNAME', 'hush8')
    c('SETRANGE', 'hush:big', 12000000, 'hush9')
    c.call('EVAL', 'return redis.error_reply("HUSH10 hush")', 0)
    began = time.monotonic()

    def is_blamed():
        """On a busy machine one run is not enough, as DOCTOR deducts the time that it has waited for a CPU."""
        c('EVAL', 'local t = os.clock() repeat until os.clock() > t + 0.6', 1, 'hush:slow')
        return 'slow-command' in {f['cause'] for f in findings(c)}
    wait_until(is_blamed, PATIENCE_S, 'the script is slow', 0.2)
    c('CONFIG', 'SET', 'requirepass', 'hush11')
    c('AUTH', 'hush11')
    reader = s.conn()
    reader.send([('AUTH', 'hush11')] + [('GET', 'hush:big')] * 3)
    wanted = {'big-key', 'slow-command', 'unread-output'}
    for cause in wanted:
        wait_until(lambda: cause in {f['cause'] for f in findings(c)}, PATIENCE_S, cause + ' beside others', 0.2)
    true(b'hush:big' in c('DOCTOR') and b'127.0.0.1' in c('DOCTOR'), c('DOCTOR'))
    report = c('DOCTOR', 'REPORT').decode('ascii')
    for secret in 'hush', '127.0.0.1', s.dir, os.path.basename(s.dir), servers.ROOT:
        true(secret.lower() not in report.lower(), '%s is in the report:\n%s' % (secret, report))
    for line in ('hz 20', 'requirepass (redacted)', 'dbfilename (redacted)', 'setrange 1 0 ', 'string 12', 'keys: 0',
                 '   The string (hidden) uses 1', *('. %s, ' % cause for cause in wanted)):
        true(line in report, 'no %r in the report:\n%s' % (line, report))
    took_us, ago_s = map(int, re.search(r'# Slow commands.*\n(?:\S.*\n)*?eval (\d+) (\d+)\n', report).groups())
    since_s = time.monotonic() - began
    true(500000 < took_us < since_s * 1e6 and ago_s <= since_s, 'the script: %d, %d' % (took_us, ago_s))
    rows = int(re.search(r'# The last (\d+) seconds', report).group(1))
    for line in report.split('# The last ')[1].strip().split('\n')[1:]:
        equal(sum(int((word + '*1').split('*')[1]) for word in line.split()[1:]), rows, line)
    c('AUTH', 'hush6', 'hush7')
    told = repr((findings(c), c('DOCTOR')))
    true('big-key' in told and 'hush' not in told, 'he may not read these keys: ' + told)


@suite.test
def without_the_recorder(t):
    c = t.start(args=['--flight-recorder', 'no']).conn()
    for words in ['DOCTOR'], ['DOCTOR', 'FINDINGS'], ['DOCTOR', 'REPORT']:
        kind, text = c.call(*words)
        true(kind == '-' and b'flight-recorder yes' in text, text)
    equal(c.call('DOCTOR', 'WHO')[0], '-')


if __name__ == '__main__':
    suite.main()
