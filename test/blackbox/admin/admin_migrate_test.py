#!/usr/bin/python3
"""weft-admin migrate, with real servers and Sentinels as the source."""
import contextlib
import itertools
import os
import pathlib
import re
import shlex
import signal
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from admin import Admin, Suite, Tap, call, setting  # noqa: E402
import certificates  # noqa: E402
from cluster import Cluster, config_file  # noqa: E402
from harness import equal, true, wait_for  # noqa: E402
from loads import load_a_part  # noqa: E402
import resp  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('weft-admin migrate')
SINGLE = ['--topology', 'single']
# The requests that change a server.
CHANGES = re.compile(rb'\r\n(STAGE|START|FINISH|PAUSE|UNPAUSE|REPLICAOF|CONFIG\r\n\$3\r\nSET)\r\n')


def start_redis(t, *args, peer='redis8', config=''):
    s = t.start(['--bind', '127.0.0.1', '--repl-diskless-sync', 'no', '--hz', 100, *args],
                binary=servers.find_peer(peer), start=False)
    config_file(config)(0, s)
    return s.start()


def start_sentinels(t, port, count, config='', each=tuple, peer='redis8'):
    sentinels = [t.start(['--sentinel', '--bind', '127.0.0.1', *each()], binary=servers.find_peer(peer), start=False)
                 for _ in range(count)]
    for s in sentinels:
        config_file('sentinel monitor shop 127.0.0.1 %d 2\nsentinel down-after-milliseconds shop 77000\n%s' %
                    (port, config))(0, s)
        s.launch()
    wait_watching(sentinels, port, others=count - 1)
    return sentinels


def master_of(sentinel):
    try:
        words = [word.decode() for word in call(sentinel, 'SENTINEL', 'MASTER', 'shop')]
    except (ConnectionRefusedError, resp.ReplyError):
        return {}
    return dict(zip(words[::2], words[1::2]))


def wait_watching(sentinels, port, others=0):
    for s in sentinels:
        master = wait_for(lambda s=s: master_of(s), lambda m: m.get('runid') and m['flags'] == 'master' and
                          int(m['num-other-sentinels']) >= others)
        equal((master['port'], master['quorum'], master['down-after-milliseconds']), (str(port), '2', '77000'))


def write_error(server):
    with server.conn() as c:
        kind, text = c.call('DEL', 'absent')
    return text.split()[0].decode() if kind == '-' else None


class Writer(threading.Thread):
    """Appends 0, 1, 2 and so on to a list, on whichever of the servers accepts that."""

    def __init__(self, *targets):
        super().__init__(daemon=True)
        self.targets, self.key = list(targets), 'list:%d' % id(self)
        self.acknowledged, self.runs = [], True
        self.start()

    def run(self):
        numbers = itertools.count()
        while self.runs:
            for target in self.targets:
                with contextlib.suppress(OSError, resp.ConnectionClosed, resp.ReplyError), target.conn() as c:
                    while self.runs:
                        number = next(numbers)
                        c('RPUSH', self.key, number)
                        self.acknowledged.append(number)
                        time.sleep(0.002)
            time.sleep(0.005)

    def check(self, server):
        """Writes go on, and the server has each acknowledged one, once and in order."""
        wanted = len(self.acknowledged) + 5
        wait_for(lambda: len(self.acknowledged), lambda count: count >= wanted)
        acknowledged = set(self.acknowledged)
        stored = list(map(int, call(server, 'LRANGE', self.key, 0, -1)))
        equal(acknowledged - set(stored), set(), 'lost writes')
        equal(stored, sorted(set(stored)))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.runs = False


@suite.test
def from_three_sentinels_into_three_nodes_and_back(t):
    old = start_redis(t)
    replica = start_redis(t, '--replicaof', old.host, old.port)
    call(old, 'DEBUG', 'POPULATE', 5000)
    sentinels = start_sentinels(t, old.port, 3)
    with Cluster(t, 3, ['--topology', 'consistent']) as cluster, contextlib.ExitStack() as stack:
        new = cluster.nodes[cluster.settle() % 3 + 1]
        admin = Admin(t, '-p', new.port, 'migrate', '--yes')
        source = ('--sentinel', sentinels[0].address, '--master-name', 'shop')
        writers = [stack.enter_context(Writer(old)) for _ in cluster.nodes]
        admin.refuses('watched by Sentinels (3)', old.address)
        admin.refuses("no Sentinel watches 'mymaster'", *source[:2])
        admin.refuses('is a Sentinel', sentinels[0].address)
        admin.refuses('is a replica', replica.address)
        equal(admin(*source, '--no-switch')['switched'], False)
        equal((write_error(old), write_error(new)), (None, 'READONLY'))
        for writer, node in zip(writers, cluster.nodes.values()):
            writer.targets.append(node)

        result = admin(*source)
        equal([call(s, 'SENTINEL', 'MASTERS') for s in sentinels], [[]] * 3)
        for writer in writers:
            writer.check(new)
        equal(write_error(old.restart()), 'NOREPLICAS')
        way_back = shlex.split(result['arguments'])
        true(admin(*way_back)['switched'], 'a second run finds the work done')
        admin.refuses('has been migrated', *way_back, '-p', t.server.port)
        admin.refuses('newer writes', '--abort', *way_back)

        for _ in range(2):
            admin('--back', *way_back)
            for writer in writers:
                writer.check(old)
        equal(list(map(write_error, cluster.nodes.values())), ['NOREPLICAS'] * 3)
        tool, path = Admin(t, '-p', cluster.nodes[1].port), os.path.join(old.dir, 'backup.rdb')
        tool('backup', path)
        true('fenced weft' in str(tool('restore', path, '--dry-run')['warnings']), 'a restore names the fence')
        equal(call(old, 'DBSIZE'), 5003)
        wait_watching(sentinels, old.port)

        admin(*way_back)
        for writer in writers:
            writer.check(new)


@suite.test
def indexes_that_do_not_arrive_are_named(t):
    new = t.start(SINGLE)
    admin = Admin(t, '-p', new.port, 'migrate', '--yes')
    for peer in 'valkey8', 'redis8':
        tap = Tap(start_redis(t, peer=peer))    # makes it look as if the source had an index
        tap.on_request = lambda data: data.replace(resp.encode(['FT._LIST']), resp.encode(['EVAL', 'return {"i"}', 0]))
        if peer == 'valkey8':
            equal([(item['kind'], item['name']) for item in admin.refuses('--force', tap.address)['lacks']],
                  [('index', 'i')])
        else:
            for switch in ['--no-switch'], []:
                result = admin(tap.address, *switch)
                true(any("index 'i' cannot be queried" in text for text in result['warnings']), result)


@suite.test
def the_report_comes_first(t):
    old = start_redis(t, '--maxmemory-policy', 'allkeys-lfu')
    new = t.start([*SINGLE, '--databases', 4, '--maxmemory', '8mb'])
    with old.conn() as c:
        c.pipeline([('LOLWUT',), ('FAILOVER', 'ABORT'), ('SELECT', 9), ('SETRANGE', 'large', 10 << 20, 'x')])
    call(new, 'SET', 'key', 'kept')
    for s, user, password in (old, 'ada', 1), (new, 'ada', 1), (old, 'bob', 1), (new, 'bob', 2), (old, 'eve', 1):
        call(s, 'ACL', 'SETUSER', user, 'on', '>%d' % password, '~app:*', '+@read')
    tap = Tap(old)      # makes it look as if the source had a module
    tap.on_reply = lambda data: data.replace(b'cmdstat_lolwut', b'cmdstat_ts.add')
    tap.on_request = lambda data: data.replace(resp.encode(['MODULE', 'LIST']),
                                               resp.encode(['EVAL', 'return {{"name", "timeseries"}}', 0]))
    admin = Admin(t, '-p', new.port, 'migrate')
    result = admin.refuses('--force', tap.address, '--yes')
    equal([(item['kind'], item['name']) for item in result['lacks']],
          [('command', 'ts.add'), ('database', '9'), ('memory', 'maxmemory')])
    details = {item['name']: item['detail'] for item in result['differences']}
    equal([details.get(name) for name in ('default', 'ada', 'bob', 'eve', 'timeseries')],
          [None, None, 'has other passwords in weft', 'not in weft', 'not in weft'])
    true('allkeys-lfu' in details['maxmemory-policy'] and 'failover' in details, details)
    admin(old.address, '--force', '--dry-run')
    admin.refuses('--yes', old.address, '--force')
    admin.refuses('data is unchanged', old.address, '--force', '--yes')
    admin.refuses('both the source and the target', new.address)
    admin.refuses('not fenced', '--back', old.address, '--yes')
    admin.refuses('not a weft server', '-p', old.port, new.address)
    equal((call(new, 'GET', 'key'), write_error(old)), (b'kept', None))


@suite.test
def a_failure_gives_the_source_back(t):
    old, new = start_redis(t), t.start(SINGLE)
    start_redis(t, '--replicaof', old.host, old.port)
    call(old, 'CONFIG', 'SET', 'min-replicas-to-write', 1, 'min-replicas-max-lag', 1000)
    sentinels, tap = start_sentinels(t, old.port, 2), Tap(new)
    admin = Admin(t, '-p', tap.port, 'migrate', '--yes')
    report = admin('--sentinel', sentinels[0].address, '--master-name', 'shop', '--dry-run')
    source = shlex.split(report['arguments'])

    def check_given_back():
        writer.check(old)
        wait_watching(sentinels, old.port)
        true('min-replicas-to-write 1\n' in pathlib.Path(old.config).read_text(), 'it has its own minimum again')
    with Writer(old) as writer:
        tap.before(b'FINISH', lambda: call(new, 'ACL', 'SETUSER', 'default', '-load|finish'))
        admin.refuses('NOPERM', *source)
        check_given_back()
        equal(write_error(new), 'READONLY')

        tap.before(b'FINISH', lambda: True)     # it might still arrive, so the load has to end first
        admin.refuses('closed the connection', *source)
        check_given_back()
        equal(call(new, 'DBSIZE'), 0)

        tap.before(b'FINISH', lambda: admin.signal(signal.SIGKILL) or True)
        equal(admin.run(*source)[0], -signal.SIGKILL)
        call(old, 'CLIENT', 'UNPAUSE')
        equal((write_error(old), write_error(new)), ('NOREPLICAS', 'READONLY'))
        admin('--abort', *source)
        check_given_back()
    sentinels[1].kill()
    admin.refuses('every Sentinel must answer', *source)


@suite.test
def it_can_be_stopped_at_every_step(t):
    """Both ways. The signal comes while a request is on its way; SIGKILL also loses that request."""
    old, new = start_redis(t), t.start(SINGLE)
    taps = Tap(old), Tap(new)
    admin = Admin(t, '-p', taps[1].port, 'migrate', '--yes', taps[0].address)

    def run_until(step, number, *words):
        def on_request(data):
            if not CHANGES.search(data) or next(steps) != step:
                return data
            admin.signal(number)
            return None if number == signal.SIGKILL else data
        steps = itertools.count()
        taps[0].on_request = taps[1].on_request = on_request
        admin.run(*words)
        taps[0].on_request = taps[1].on_request = bytes
        return next(steps) > step

    admin()
    with Writer(old, new) as writer:
        writer.check(new)
        for step in itertools.count():
            was_stopped = False
            for number in signal.SIGINT, signal.SIGKILL:
                for words, target, other in (['--back'], old, new), ([], new, old):
                    was_stopped |= run_until(step, number, *words)
                    admin(*words)
                    writer.check(target)
                    equal(write_error(other), 'NOREPLICAS')
            if not was_stopped:
                break
    true(step >= 8, 'only %d steps' % step)


@suite.test
def writes_after_a_pause_that_ends_early_are_kept(t):
    old, new = start_redis(t, '--min-replicas-max-lag', 0, peer='redis7'), t.start(SINGLE)
    tap = Tap(old)

    def write():
        call(old, 'CLIENT', 'UNPAUSE')
        call(old, 'SET', 'late', 1)
    tap.before(b'PAUSE', lambda: tap.before(b'SET', write))
    Admin(t, '-p', new.port)('migrate', tap.address, '--yes')
    equal((call(new, 'GET', 'late'), write_error(old)), (b'1', 'NOREPLICAS'))


@suite.test
def a_source_that_restarts_empty_does_not_empty_weft(t):
    old, new = start_redis(t), t.start(SINGLE)
    admin = Admin(t, '-p', new.port, 'migrate', '--yes')
    admin.refuses('does not follow', '--source-lost')
    call(old, 'SET', 'key', 1)
    admin(old.address, '--no-switch')
    old.kill()
    os.remove(old.dir + '/dump.rdb')
    admin.refuses('--source-lost', old.start().address)
    other = Admin(t, '-p', new.port, TMPDIR=new.dir)
    wait_for(lambda: other('status', status=1)['problems'][0], lambda text: 'another history' in text)
    other.refuses('data is unchanged', 'restore', '-', '--dry-run', stdin=b'no snapshot' * 9)
    admin.refuses('--source-lost', old.address)
    admin('--source-lost')
    equal(call(new, 'INCR', 'key'), 2)


@suite.test
def it_follows_the_source_through_a_failover(t):
    old, new = start_redis(t), t.start(SINGLE)
    replica = start_redis(t, '--replicaof', old.host, old.port)
    wait_for(lambda: old.info('replication').get('slave0', ''), lambda line: 'online' in line)
    admin = Admin(t, '-p', new.port, 'migrate', '--yes')
    admin(old.address, '--no-switch')
    with Writer(old, replica, new) as writer:
        writer.check(old)
        call(old, 'FAILOVER', 'TO', replica.host, replica.port)
        wait_for(lambda: write_error(replica), None)
        admin(replica.address)
        writer.check(new)
    equal(replica.info('stats')['sync_full'], '0')


@suite.test
def the_way_back_waits_for_the_writes_of_every_member(t):
    old = start_redis(t)
    with Cluster(t, 2, ['--topology', 'active-active']) as cluster:
        admin = Admin(t, '-p', cluster.nodes[1].port, 'migrate', '--back', old.address, '--yes')

        @contextlib.contextmanager
        def once_it_waits(action):
            def watch():
                wait_for(lambda: cluster.nodes[1].info('commandstats'), lambda stats: 'cmdstat_session|wait' in stats)
                action()
            cluster.call(1, 'CONFIG', 'RESETSTAT')
            thread = threading.Thread(target=watch, daemon=True)
            thread.start()
            yield
            thread.join()
        cluster.network.isolate(2)
        cluster.call(2, 'INCR', 'cut off')
        with once_it_waits(lambda: admin.signal(signal.SIGINT)):
            admin.refuses('interrupted')
        equal(list(map(write_error, (old, *cluster.nodes.values()))), ['NOREPLICAS', None, None])
        with once_it_waits(cluster.network.heal):
            admin()
        equal(call(old, 'INCR', 'cut off'), 2)


@suite.test
def the_way_back_works_with_a_witness(t):
    def each(node):
        return ['--cluster-witness', 'yes'] * (node == 3)
    for args in ['consistent'], ['active-active', '--cluster-home-keys', 'lock:*']:
        old = start_redis(t)
        with Cluster(t, 3, ['--topology', *args], each=each) as cluster, \
                Writer(cluster.nodes[3 - cluster.settle()]) as writer:
            writer.check(writer.targets[0])
            cluster.call(3, 'SET', 'lock:1', 'held')
            writer.targets.append(old)
            Admin(t, '-p', cluster.nodes[3].port)('migrate', '--back', old.address, '--yes')
            writer.check(old)
            equal(call(old, 'GET', 'lock:1'), b'held')
        t.stop_all()


@suite.test
def merging_topologies_load_a_snapshot(t):
    for topology in 'active-active', 'partitioned':
        old = start_redis(t)
        call(old, 'DEBUG', 'POPULATE', 1000)
        with Cluster(t, 3, ['--topology', topology, '--durable']) as cluster, Writer(old) as writer:
            tap, new = Tap(cluster.nodes[1]), cluster.nodes[2]
            admin = Admin(t, '-p', tap.port, 'migrate', '--yes', old.address)
            admin.refuses('single or consistent', '--no-switch')
            tap.before(b'STAGE', lambda admin=admin: admin.signal(signal.SIGINT))
            admin.refuses('interrupted')
            writer.check(old)
            for word in b'STAGE', b'START':
                tap.before(word, lambda admin=admin: admin.signal(signal.SIGKILL) or True)
                equal(admin.run()[0], -signal.SIGKILL)
            admin()
            writer.targets.append(new)
            writer.check(new)
            admin()
            writer.check(new)
            if topology == 'partitioned':
                admin.refuses('cluster-replication-factor all', '--back')
                call(new, 'CONFIG', 'SET', 'cluster-replication-factor', 'all')
                cluster.settle(copies=3)
            admin('--back')
            writer.check(old)
            equal(call(old, 'DBSIZE'), 1001)
            cluster.lose(3)
            wait_for(lambda: cluster.call(1, 'CLUSTER', 'PLACEMENT')[2], lambda row: b'unreachable' in row)
            admin.refuses('start or remove it first')
        t.stop_all()


@suite.test
def a_load_that_loses_a_member_can_be_repeated(t):
    old = start_redis(t)
    call(old, 'DEBUG', 'POPULATE', 30000)
    with Cluster(t, 2, ['--topology', 'active-active', '--durable']) as cluster:
        new = cluster.nodes[1]
        tap = Tap(new)
        admin = Admin(t, '-p', tap.port, 'migrate', '--yes', old.address)

        def interrupt():
            with new.conn() as c:
                load_a_part(c)
            cluster.nodes[2].kill()
            wait_for(lambda: call(new, 'LOAD', 'STATUS'), lambda status: b'interrupted' in status)
            call(new, 'CLIENT', 'UNPAUSE')
        call(new, 'CLIENT', 'PAUSE', 1000000, 'WRITE')
        tap.before(b'START', lambda: tap.before(b'STATUS', interrupt))
        true('start or remove node 2' in admin.refuses('was interrupted')['undo_error'], 'it names the node')
        cluster.nodes[2].launch()
        wait_for(lambda: call(new, 'CLUSTER', 'PLACEMENT')[1], lambda row: b'serving' in row or b'joining' in row)
        equal((write_error(old), write_error(new)), ('NOREPLICAS', 'LOADING'))
        admin()
        equal((call(new, 'DBSIZE'), write_error(new)), (30000, None))


@suite.test
def the_way_back_over_tls_needs_certificates_on_the_source(t):
    old, new = start_redis(t), certificates.start(t)
    admin = Admin(t, '-p', new.tls_port, '--tls', '--insecure', '--cert', certificates.path('ada.crt'),
                  '--key', certificates.path('ada.key'))
    admin.refuses('tls-cert-file', 'migrate', '--back', old.address, '--dry-run')


@suite.test
def from_valkey_with_tls_and_users(t):
    source_port, sentinel_port, weft_port = (servers.free_port() for _ in range(3))
    old = start_redis(t, *certificates.options(tls_port=source_port), '--masterauth', 'its own', peer='valkey9',
                      config='user mover on >secret-1 &* +info +config +client +command +pubsub +ping +replconf +psync '
                      '+replicaof +subscribe +publish\nuser weak on >secret-1 +@all -client|pause\n')
    sentinels = start_sentinels(t, source_port, 1, 'user watcher on >secret-2 +@all\n', peer='valkey9',
                                each=lambda: certificates.options(tls_port=sentinel_port, tls_replication='yes'))
    new = t.start([*SINGLE, *certificates.options(tls_port=weft_port)], start=False)
    config_file('user ada on >secret-3 +@all ~* &*\n')(0, new)
    for s in old, new.start():
        call(s, 'ACL', 'SETUSER', 'default', '-psync', '-sync', '-client')
    admin = Admin(t, '-u', 'rediss://ada:secret-3@127.0.0.1:%d' % weft_port, '--cacert', certificates.path('ca.crt'),
                  '--cert', certificates.path('ada.crt'), '--key', certificates.path('ada.key'), 'migrate', '--yes',
                  '--source-user', 'mover', '--sentinel-user', 'watcher', '--master-name', 'shop',
                  '--sentinel', 'rediss://127.0.0.1:%d' % sentinel_port,
                  WEFT_SOURCE_AUTH='secret-1', WEFT_SENTINEL_AUTH='secret-2')
    admin.refuses('WEFT_SOURCE_AUTH', '--source-user', 'nobody')
    admin.refuses('WEFT_SENTINEL_AUTH', '--sentinel-user', 'nobody')
    admin.refuses('client|pause', '--source-user', 'weak', '--dry-run')
    admin.refuses('not trusted', '--source-cacert', certificates.path('ada.crt'))
    with Writer(old) as writer:
        admin('--no-switch')
        writer.targets.append(new.restart())    # it has not stored the password
        result = admin()
        true('secret' not in str(result), 'it shows no password')
        equal(old.info('stats')['sync_full'], '1')
        writer.check(new)
        admin('--back', *shlex.split(result['arguments']))
        writer.check(old)
    wait_watching(sentinels, source_port)
    equal([setting(old, name) for name in ('masteruser', 'masterauth', 'tls-replication')], ['', 'its own', 'no'])
    equal(write_error(new.restart()), 'NOREPLICAS')


if __name__ == '__main__':
    suite.main()
