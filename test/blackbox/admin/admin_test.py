#!/usr/bin/python3
"""weft-admin: its connection options, and all commands but migrate."""
import gzip
import os
import pathlib
import signal
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from admin import Admin, Suite, Tap, call, setting  # noqa: E402
from archives import Bucket, moment, shipped  # noqa: E402
import certificates  # noqa: E402
from cluster import SECRET, Cluster, config_file  # noqa: E402
from harness import equal, true, wait_for  # noqa: E402
from keyspace import read_keyspace  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('weft-admin')
CA = ('--cacert', certificates.path('ca.crt'))
CERTIFICATE = ('--cert', certificates.path('ada.crt'), '--key', certificates.path('ada.key'))


def fill(server):
    with server.conn() as c:
        c.pipeline([('RPUSH', 'list:%d' % i, 'a', i) for i in range(200)])
        c('SET', 'several pieces', os.urandom(1200000))
    return read_keyspace(server)


def status_of(admin):
    """On a busy machine DOCTOR has findings, so the exit status is only compared with the problems."""
    result = admin('status', status=None)
    equal(result['ok'], not result['problems'])
    return result


@suite.test
def usage_errors_name_the_cause(t):
    admin = Admin(t, '-p', t.server.port)
    for reason, *words in (
            ('no command',), ('unknown command', 'stats'), ('unknown option --jsno', 'status', '--jsno'),
            ('needs a value', 'status', '-h'), ('takes no value', 'status', '--yes=no'), ('needs a file', 'backup'),
            ('takes no argument', 'status', 'x'), ('too many', 'backup', 'a', 'b'), ('-p must', 'status', '-p', 70000),
            ('not an option of restore', 'restore', '--back'), ('one of', 'restore', 'a', '--archive', 'latest'),
            ('node ID', 'remove', 'x'), ('--secret-file', 'rotate-secret'), ('needs a source', 'migrate'),
            ('exclude', 'migrate', '--back', '--abort'), ('--json', 'backup', '-'), ('option -a;', '-ahidden'),
            ('redis://', 'status', '-u', 'http://:hidden@127.0.0.1'), ('HOST:PORT', 'status', '-u', 'redis://[::1'),
            ('escape', 'status', '-u', 'redis://:hidden%@127.0.0.1')):
        true('hidden' not in str(admin.refuses(reason, *words, status=2)), 'it shows no password')


@suite.test
def it_connects_as_redis_cli_does(t):
    path = certificates.path('socket')
    s = certificates.start(t, unixsocket=path)
    call(s, 'ACL', 'SETUSER', 'ada', 'on', '>p@ss:/%', '+info')
    call(s, 'CONFIG', 'SET', 'requirepass', 'secret')
    admin = Admin(t, '-p', s.port, 'backup', s.dir + '/none', '--dry-run')
    admin.refuses('NOAUTH')
    admin.refuses('WRONGPASS', '-a', 'wrong')
    admin('-h', 'localhost', '-a', 'secret', '--no-auth-warning')
    admin('--user', 'ada', '--pass', 'p@ss:/%')
    admin('-u', 'redis://ada:p%%40ss:%%2f%%25@%s/0' % s.address)
    admin('--askpass', stdin=b'secret\n')
    admin.env['REDISCLI_AUTH'] = 'secret'
    true(path in admin('-s', path)['plan'][0], 'it uses the socket')
    tls = ('--tls', '-p', s.tls_port, *CERTIFICATE)
    admin('-u', 'rediss://127.0.0.1:%d' % s.tls_port, *CA, *CERTIFICATE)
    admin(*tls, '--insecure')
    admin.refuses('not trusted', *tls)
    admin.refuses('absent.crt: No such file', *tls, '--cacert', s.dir + '/absent.crt')
    admin.refuses(':%d: ' % s.tls_port, '--tls', '-p', s.tls_port, *CA)
    admin.env['SSL_CERT_FILE'] = CA[1]
    admin(*tls)
    admin.refuses('hostname mismatch', *tls, '--sni', 'other.invalid')
    with servers.refusing_socket() as closed:
        admin.refuses('Connection refused', '-p', closed.getsockname()[1])
    with s.suspended():
        admin.refuses('no answer within 1 s', '--timeout', 1)
    true(not os.path.exists(s.dir + '/none'), 'a dry run writes nothing')


@suite.test
def bad_replies_are_errors(t):
    tap = Tap(t.server)
    for reply, reason in ((b'HTTP/1.1 400\r\n', 'Redis protocol'), (b'$99999999999\r\n', 'too large'),
                          (b'*1\r\n' * 100, 'too large'), (b'+' * 5000, 'too long'), (b'+OK\r\n', 'not a weft'),
                          (None, 'closed'), (b'-ERR \x1b[2J\xff\r\n', 'ERR ?[2J?')):
        tap.on_reply = lambda _, reply=reply: reply
        Admin(t, '-p', tap.port).refuses(reason, 'status')


@suite.test
def a_failed_backup_keeps_the_old_file(t):
    tap, path = Tap(t.server), pathlib.Path(t.server.dir, 'backup.rdb')
    admin = Admin(t, '-p', tap.port)
    call(t.server, 'SET', 'key', 'intact')
    equal(admin('backup', path)['bytes'], path.stat().st_size)
    equal(path.stat().st_mode & 0o777, 0o600)
    path.write_text('old')
    admin.refuses('--yes', 'backup', path)
    admin.refuses('not a regular file', 'backup', path.parent)
    admin.refuses('cannot create', 'backup', path.parent / 'absent' / 'file')
    tap.before(b'SYNC', lambda: admin.signal(signal.SIGINT))
    admin.refuses('interrupted', 'backup', path, '--yes')
    tap.on_reply = lambda data: data.replace(b'intact', b'broken')
    admin.refuses('checksum', 'backup', path, '--yes')
    equal([file.read_text() for file in path.parent.glob('backup*')], ['old'])


@suite.test
def a_restore_verifies_and_asks_first(t):
    s = t.start(['--topology', 'single'])
    tap, path, saved = Tap(s), pathlib.Path(s.dir, 'backup.rdb'), fill(s)
    admin = Admin(t, '-p', tap.port, TMPDIR=s.dir)
    snapshot = admin.run('backup', '-')[1]
    path.write_bytes(snapshot)
    call(s, 'SET', 'later', 1)
    keyboard, terminal = os.openpty()
    os.write(keyboard, b'no\nyes\n')
    admin.refuses('cancelled', 'restore', path, stdin=terminal)
    admin.refuses('--yes', 'restore', path)
    admin.refuses('No such file', 'restore', s.dir + '/absent', '--yes')
    admin.refuses('is empty', 'restore', '-', '--yes')
    admin.refuses('data is unchanged', 'restore', '-', '--yes', stdin=snapshot[:-100])
    admin.refuses('gunzip', 'restore', '-', '--yes', stdin=gzip.compress(snapshot[:100]))
    admin.refuses('--import', 'restore', '-', '--yes', stdin=b'*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n')
    base = path.with_name('appendonly.aof.1.base.rdb')
    base.symlink_to(path)
    true('base of an AOF' in admin('restore', base, '--dry-run')['warnings'][0], 'it warns')
    equal(admin('restore', path, '--dry-run', '--yes')['keys'], len(saved))
    equal(status_of(admin)['load']['state'], 'none')
    tap.before(b'DATA', lambda: admin.signal(signal.SIGKILL))
    equal(admin.run('restore', path, '--yes')[0], -signal.SIGKILL)
    equal(status_of(admin)['load']['state'], 'staging')
    admin('restore', '--abort', '--yes')
    equal(status_of(admin)['load']['state'], 'none')
    equal(call(s, 'DBSIZE'), len(saved) + 1)

    admin('restore', path, stdin=terminal)
    equal(read_keyspace(s), saved)
    tap.before(b'START', lambda: admin.signal(signal.SIGKILL))
    equal(admin.run('restore', path, '--yes')[0], -signal.SIGKILL)
    wait_for(lambda: status_of(admin)['load']['state'], lambda state: state != 'staged')
    admin('restore', '-', '--yes', stdin=snapshot)
    equal(read_keyspace(s), saved)


@suite.test
def it_restores_the_archive_at_a_time(t):
    s = Bucket(t).node('--topology', 'single')
    admin = Admin(t, '-p', s.port, 'restore', '--yes')
    call(s, 'SET', 'key', 'right')
    shipped(s)
    before = moment(s)
    call(s, 'MSET', 'key', 'wrong', 'later', 1)
    shipped(s)
    admin.refuses('time', '--archive', 'yesterday')
    equal(admin('--archive', 'latest', '--dry-run')['keys'], 2)
    equal(admin('--archive', before)['keys'], 1)
    equal(call(s, 'MGET', 'key', 'later'), [b'right', None])


@suite.test
def all_commands_work_on_a_cluster_with_tls_and_users(t):
    ports = {node: servers.free_port() for node in range(1, 5)}
    config = config_file('user ada on >secret ~* &* +@all\nuser bob on >secret +info +cluster|placement +doctor\n')
    with Cluster(t, 4, ['--topology', 'consistent'], prepare=config,
                 each=lambda node: certificates.options(tls_port=ports[node])) as cluster:
        home = cluster.settle()
        entry = home % 4 + 1
        s = cluster.nodes[entry]
        admin = Admin(t, '-p', ports[entry], '--tls', *CA, *CERTIFICATE, '--user', 'ada', '-a', 'secret', '--yes')
        saved, path, secret = fill(s), s.dir + '/backup.rdb', pathlib.Path(s.dir, 'secret')
        equal([(m['address'], m['role']) for m in admin('status', '--user', 'bob', status=None)['members']],
              [('127.0.0.1:%d' % ports[node], 'home' if node == home else 'voter') for node in ports])
        for words in ('backup', path), ('restore', path), ('remove', home), ('rotate-secret', '--secret-file', secret):
            admin.refuses('NOPERM', *words, '--user', 'bob')

        admin('backup', path)
        call(s, 'RPUSH', 'list:1', 'later')
        admin('restore', path)
        admin('rotate-secret', '--secret-file', secret)
        equal({setting(node, 'cluster-secret') for node in cluster.nodes.values()}, {secret.read_text().strip()})
        true(admin('remove', home, '-p', ports[home])['was_member'], 'the home removes itself')
        equal(cluster.nodes[home].process.wait(servers.PATIENCE_S), 0)
        cluster.lose(home)
        cluster.settle()
        equal(admin('remove', home)['was_member'], False)
        equal(read_keyspace(s), saved)


@suite.test
def a_rotation_keeps_a_secret_in_common(t):
    with Cluster(t, 2, ['--topology', 'active-active'], prepare=config_file()) as cluster:
        def secrets():
            return {(setting(s, 'cluster-secret'), setting(s, 'cluster-secret-previous')) for s in (first, second)}
        first, second = cluster.nodes.values()
        tap, path = Tap(first), pathlib.Path(first.dir, 'secret')
        admin = Admin(t, '-p', tap.port, 'rotate-secret', '--secret-file', path, '--yes')
        path.write_text('short')
        admin.refuses('16 to')
        path.unlink()
        admin.refuses('does not exist', '--finish')
        tap.before(b'SET', lambda: admin.signal(signal.SIGTERM))
        admin.refuses('interrupted')
        new = path.read_text().strip()
        equal(secrets(), {(new, SECRET), (SECRET, '')})
        admin.refuses('another rotation', '--secret-file', first.dir + '/third')
        true(new not in str(admin.run()), 'it does not print the secret')
        equal(secrets(), {(new, SECRET)})
        equal(pathlib.Path(second.config).read_text(), '', 'the secret may belong in an included file')
        cluster.restart(2)
        admin('--finish')
        equal(secrets(), {(new, '')})
        text = pathlib.Path(second.config).read_text()
        true(new in text and SECRET not in text, text)
        cluster.lose(2)
        admin.refuses('start or remove node 2')


@suite.test
def a_removal_loses_no_keys_unless_forced(t):
    with Cluster(t, 4, ['--topology', 'partitioned', '--appendonly', 'yes']) as cluster:
        def lose(node):
            cluster.lose(node)
            for other in cluster.nodes:
                wait_for(lambda other=other: call(cluster.nodes[other], 'CLUSTER', 'PLACEMENT')[node - 1],
                         lambda row: b'unreachable' in row or b'dead' in row)
        s = cluster.nodes[1]
        admin, saved = Admin(t, '-p', s.port), fill(s)
        cluster.wait_stable()
        admin.refuses('--yes', 'remove', 4)
        equal(cluster.info(4)['cluster_draining'], '0')
        snapshot = admin.run('backup', '-')[1]
        lose(4)
        admin.refuses('start or remove it first', 'restore', '-', '--yes', stdin=snapshot)
        true(any(text.startswith('node 4: ') for text in admin('status', status=1)['problems']), 'status names it')
        tap = Tap(s)
        tap.before(b'FORGET', lambda: call(s, 'CLUSTER', 'FORGET', 4))
        admin('remove', 4, '--yes', '-p', tap.port)
        cluster.settle()
        equal(read_keyspace(s), saved)
        lose(3)
        lose(2)
        wait_for(lambda: cluster.info(1)['cluster_partitions_unserved'], lambda count: count != '0')
        admin.refuses('keys would be lost', 'remove', 3, '--yes')
        admin.refuses('may not leave', 'remove', 1, '--yes')
        admin('remove', 3, '--yes', '--force')
        equal([member['id'] for member in status_of(admin)['members']], [1, 2])


if __name__ == '__main__':
    suite.main()
