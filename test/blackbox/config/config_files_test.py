#!/usr/bin/python3
"""Configuration, ACL and secret files as people and other servers write them, and settings that ask for a password or
for TLS: each works, or gets a message that names the cause. Encodings in detail: unit/config/config_encoding_test.c."""
import os
import pathlib
import ssl
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true, wait_until  # noqa: E402
import resp  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('configuration files')
OK = ('+', b'OK')
RUST = {'WEFT_REDIS_RUST_ENV': 'yes'}


def prepare(t, files, *args, **env):
    """A server that is not started yet. Its directory has `files`, of which weft.conf is its configuration."""
    s = t.start(defaults=False, start=False, port=servers.free_port(), env=env)
    s.args = ['--port', str(s.port), '--shards', '1', '--save', '', *args]
    for name, data in files.items():
        with open(os.path.join(s.dir, name), 'wb') as f:
            f.write(data if isinstance(data, bytes) else data.encode())
    s.config = 'weft.conf' in files and os.path.join(s.dir, 'weft.conf')
    return s


def output(t, files, *args, **env):
    """What a server prints that stops at once: by an error, or because it has no port."""
    s = prepare(t, files)
    return subprocess.run([os.path.abspath(t.options.server), *([s.config] if s.config else []), '--port', '0',
                           '--shards', '1', *args], env=env, cwd=s.dir, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, errors='replace', timeout=60).stdout


def refusal(s):
    try:
        s.start()
    except servers.ServerFailed:
        s.kill()
        return s.log().decode()
    raise AssertionError('it started')


def login(s, *words):
    c = s.conn()
    equal(c.call('AUTH', *words), OK)
    return c


def read(s, name):
    with open(os.path.join(s.dir, name), encoding='utf-8') as f:
        return f.read()


def again(s):
    os.truncate(s.log_path, 0)
    return s.restart()


@suite.test
def acl_files_in_every_form(t):
    text = '# our users\nuser default on >pw ~* +@all\n\n  # indented\nuser ada on >geheimnis\u00df ~a* +get\n'
    s = prepare(t, {'users': text}, '--aclfile', 'users').start()
    c = login(s, 'pw')
    login(s, 'ada', 'geheimnis\u00df'.encode())
    wanted = c('ACL', 'LIST')

    def load(data):
        c('ACL', 'DELUSER', 'ada')
        with open(os.path.join(s.dir, 'users'), 'wb') as f:
            f.write(data)
        return c.call('ACL', 'LOAD')
    for data in (text.encode('utf-8-sig'), text.replace('\n', '\r\n').encode('utf-16'), text.encode('utf-16-be'),
                 text.replace('\n', '\r').encode(), text.replace(' ', '\t').encode(),
                 text.replace(' ', '   ').encode(), text.replace('+get', 'alldbs +get').encode()):
        equal((load(data), c('ACL', 'LIST')), (OK, wanted), data)
    for data, cause in ((text.encode('utf-32'), b'UTF-32'), (b'user ada on # ours', b'line of its own'),
                        ('user\u00a0ada on'.encode(), b'no-break space'), (b'user ada db=0,-1', b'out of range'),
                        (b'user ada (db=one +get)', b'Syntax error'), (b'user ada -flushal', b'Unknown command')):
        kind, message = load(data)
        true(kind == '-' and cause in message, message)
    equal(load(b'user default on >pw ~* +@all\nuser ada +@all -@array -ARSET -client|import-source'), OK)
    true(c('ACL', 'LIST')[0].endswith(b'+@all -@array -arset -client|import-source'), 'foreign rules are kept')


@suite.test
def quotes_survive_both_kinds_of_file(t):
    for files, args, save in (({'weft.conf': ''}, [], ['CONFIG', 'REWRITE']),
                              ({'users': ''}, ['--aclfile', 'users'], ['ACL', 'SAVE'])):
        s = prepare(t, files, *args).start()
        c = s.conn()
        for words in (["o'brien", 'on', '~a*'], ['app', "~it's:*", '~user:"*"', '&a\\b"', '+select|"'], ['', 'on'],
                      ['#x', '("~it\'s" \'~a"\' +get)', '(~a) +set)']):
            c('ACL', 'SETUSER', *words)
        wanted = c('ACL', 'LIST')
        c(*save)
        equal(again(s).conn()('ACL', 'LIST'), wanted, save)


@suite.test
def a_rewrite_keeps_the_settings_of_a_marked_file(t):
    for encoding in ('utf-8-sig', 'utf-16'):
        s = prepare(t, {'weft.conf': 'rename-command KEYS ""\r\n# f\u00fcr uns\r\nrequirepass pw\r\n'.encode(encoding)})
        login(s.start(), 'pw')('CONFIG', 'REWRITE')
        true(read(s, 'weft.conf').startswith('rename-command KEYS ""\n# f\u00fcr uns\nrequirepass "pw"\n'), encoding)


@suite.test
def a_rewrite_with_users_from_elsewhere(t):
    users = ''.join('user %s on >pw ~* +@all\n' % name for name in ('same', 'default', 'changed', 'deleted'))
    s = prepare(t, {'weft.conf': 'include users\n', 'users': users}, '--user', 'given', 'on', '>pw').start()
    c = login(s, 'pw')
    c('ACL', 'SETUSER', 'changed', 'resetpass', '>new')
    c('ACL', 'DELUSER', 'deleted')
    c('CONFIG', 'REWRITE')
    equal([line.split()[1] for line in read(s, 'weft.conf').splitlines() if line.startswith('user')],
          ['changed', 'deleted', 'given'])
    again(s)
    equal([s.conn().call('AUTH', *words)[0] for words in (('same', 'pw'), ('given', 'pw'), ('changed', 'new'),
                                                          ('changed', 'pw'), ('deleted', 'pw'))], list('+++--'))
    true(b"'changed' is declared twice" in s.log(), s.log())
    true('Duplicate user' in output(t, {'weft.conf': 'user a on\nuser b on\nuser a off\n'}), 'twice in one file')


@suite.test
def a_rewrite_keeps_the_password_that_a_variable_overrides(t):
    user = 'user default on >file ~* &* +@all\n'
    for files in ({'weft.conf': user}, {'weft.conf': 'include users\n', 'users': user}):
        for env in ({'WEFT_USER': 'default on >variable ~* &* +@all'}, {'WEFT_REQUIREPASS': 'variable'}):
            s = prepare(t, files, **env).start()
            login(s, 'variable')('CONFIG', 'REWRITE')
            s.env = {}
            again(s)
            equal([s.conn().call(*words)[0] for words in (['PING'], ['AUTH', 'variable'], ['AUTH', 'file'])],
                  list('--+'), '%s, %s' % (files, env))


@suite.test
def secret_files_and_variables(t):
    for encoding in ('utf-8-sig', 'utf-16'):
        login(prepare(t, {'secret': 's3cret\r\n'.encode(encoding)}, WEFT_REQUIREPASS_FILE='secret\r').start(), 's3cret')
    s = prepare(t, {}, '--logfile', 'own.log', WEFT_REQUIREPASS='s3\ncret', WEFT_HZ='20\r')
    s.launch()
    wait_until(lambda: os.path.exists(s.dir + '/own.log') and 'Ready to' in read(s, 'own.log'), 60, 'it serves')
    equal(login(s, 's3\ncret')('CONFIG', 'GET', 'hz')[1], b'20')
    true('# requirepass contains a line break' in read(s, 'own.log'), read(s, 'own.log'))


@suite.test
def requirepass_beside_users(t):
    s = prepare(t, {'users': 'user ada on >a\n'}, '--requirepass', 'pw', '--aclfile', 'users').start()
    login(s, 'pw')('ACL', 'LOAD')
    true(s.conn().call('PING')[1].startswith(b'NOAUTH') and b'is ignored' not in s.log(), s.log())
    for config, warning in (('requirepass pw\nuser default on nopass', b'requirepass is ignored'),
                            ('requirepass pw\nuser default on >other', b'does not have that password'),
                            ('user ada on >a', b'clients need no password')):
        s = prepare(t, {'weft.conf': config}).start()
        true(warning in s.log(), s.log())


@suite.test
def what_has_no_effect_is_named(t):
    for args, env, message in (
            (['--tls-cert-file', 'x'], {}, 'all connections are plain text'),
            (['--tls-allowlist', 'x'], {}, 'cannot enforce it'),
            ([], {'WEFT_REQUIREPASS': ''}, 'no password: WEFT_REQUIREPASS is empty'),
            ([], {'REDIS_PASSWORD': 'hidden'}, 'no password: REDIS_PASSWORD is ignored'),
            (['--requirepass', 'x'], {'REDIS_REQUIRE_PASS': 'hidden'}, 'REDIS_REQUIRE_PASS is ignored'),
            ([], {'ACL_FILE': 'x', 'TLS_KEY_PATH': 'x'},
             'Ignoring ACL_FILE, TLS_KEY_PATH. Set WEFT_REDIS_RUST_ENV=yes'),
            ([], {'TLS_CERT_PATH': 'x', **RUST}, 'TLS_KEY_PATH\nThis variable is not set'),
            ([], {'TLS_REQUIRE_CLIENT_CERT': 'always', **RUST}, 'The value must be yes'),
            ([], {'TLS_CERT_PATH': 'x', 'TLS_KEY_PATH': 'x', 'TLS_REQUIRE_CLIENT_CERT': '1', **RUST}, 'TLS_CA_PATH\n')):
        text = output(t, {}, *args, **env)
        true(message in text and 'hidden' not in text, text)
    for env in ({'REDIS_PORT': 'tcp://10.0.0.1:6379'}, {'ACL_FILE': 'x', 'WEFT_REDIS_RUST_ENV': 'no'}):
        true('gnor' not in output(t, {}, **env), env)


@suite.test
def the_password_of_redis_rust_is_a_fallback(t):
    for config, password in (('', 'rust'), ('user default on nopass +@all', 'rust'), ('user default on >own', 'own')):
        s = prepare(t, {'weft.conf': config}, REDIS_REQUIRE_PASS='rust').start()
        equal([s.conn().call('AUTH', word) == OK for word in ('rust', 'own')], [password == 'rust', password == 'own'])
        equal(b'REDIS_REQUIRE_PASS is ignored' in s.log(), password == 'own')
        with open('/proc/%d/environ' % s.pid, 'rb') as f:
            true(b'REDIS_REQUIRE_PASS=****\0' in f.read(), 'it is overwritten')


@suite.test
def tls_as_redis_rust_has_it(t):
    folder = prepare(t, {'users': 'user default off\nuser ada on +@all\n'}).dir
    subprocess.run([os.path.join(servers.ROOT, 'test', 'certificates.sh'), folder, 'server', 'ada'], check=True)
    paths = {'TLS_CERT_PATH': 'server.crt', 'TLS_KEY_PATH': 'server.key', 'TLS_CA_PATH': 'ca.crt', 'ACL_FILE': 'users'}
    env = {name: os.path.join(folder, path) for name, path in paths.items()}

    def whoami(s, name):
        context = ssl.create_default_context(cafile=env['TLS_CA_PATH'])
        if name:
            context.load_cert_chain(os.path.join(folder, name + '.crt'), os.path.join(folder, name + '.key'))
        try:
            with resp.Conn(s.port) as c:
                c.sock = context.wrap_socket(c.sock, server_hostname='127.0.0.1')
                return c.call('ACL', 'WHOAMI')[1][:6]
        except (OSError, resp.ConnectionClosed):
            return None
    for required, stranger in (('false', b'NOAUTH'), ('true', None)):
        s = prepare(t, {}, TLS_REQUIRE_CLIENT_CERT=required, **env, **RUST)
        s.env['REDIS_PORT'], s.args = str(s.port), s.args[2:]
        s.launch()
        wait_until(lambda: b'Ready to accept connections tls' in s.log(), 60, 'it serves')
        equal((whoami(s, 'ada'), whoami(s, None)), (b'ada', stranger))
        true(b'connections tcp' not in s.log(), s.log())
    files = {'wide.crt': read(s, env['TLS_CERT_PATH']).encode('utf-16')}
    true('UTF-16' in refusal(prepare(t, files, **{**env, 'TLS_CERT_PATH': 'wide.crt'}, **RUST)), 'the cause is named')


@suite.test
def mistakes_get_a_hint(t):
    for config, args, hint in (('', ['--prot', '1'], 'Did you mean --port?'),
                               ('', ['--max-memory=1gb'], 'Did you mean --maxmemory?'),
                               ('apendonly yes', [], 'Did you mean appendonly?'), ('port=1', [], "not '='"),
                               ('hz 10 # often', [], 'line of its own'), ('http-bind a # b', [], 'line of its own'),
                               ('hz\u00a010', [], 'no-break space'), ('hz 10'.encode('utf-32'), [], 'UTF-32')):
        text = output(t, {'weft.conf': config}, *args)
        true(hint in text, text)
    common = output(t, {}, '--help').split('Common options:\n')[1].split('\n\n')[0].splitlines()
    equal((len(common), common[0].split()[0]), (10, '--port'))


@suite.test
def settings_of_other_servers_start(t):
    config = ('array-slice-size 4096\nstream-idmp-duration 100\nserver-threads 2\nactive-replica no\nactivedefrag yes\n'
              'io-threads-always-active no\ndatabases 1000\nuser default on nopass ~* &* alldbs +@all\n')
    s = prepare(t, {'weft.conf': config}, '--maxmemory=1gb', '--masterauth=a b=c').start()
    c = s.conn()
    equal([c('CONFIG', 'GET', name)[1] for name in ('databases', 'maxmemory', 'masterauth')],
          [b'256', b'1073741824', b'a b=c'])
    equal(c.call('SELECT', 255), OK)
    for words in (['SELECT', 256], ['MOVE', 'k', 999], ['SWAPDB', 0, 256]):
        true(b'at most 256 databases' in c.call(*words)[1], words)
    c('CONFIG', 'REWRITE')
    true(b'# databases is 1000' in s.log() and 'databases 1000\n' in read(s, 'weft.conf'), s.log())
    with open('/proc/%d/cmdline' % s.pid, 'rb') as f:
        true(b'b=c' not in f.read(), 'the password is overwritten')


@suite.test
def seeds_with_other_separators(t):
    port, other = servers.free_port(), servers.free_port()
    args = ['--cluster-node-id', '1', '--cluster-secret', 'x' * 16, '--cluster-port', str(port), '--bind', '127.0.0.1']
    true('cluster-seeds are' in refusal(prepare(t, {}, *args, '--cluster-seeds', '127.0.0.1:1|127.0.0.1:2')), 'refused')
    seeds = '127.0.0.1:%d;127.0.0.1:%d' % (port, other)
    first = prepare(t, {}, *args, '--cluster-seeds', seeds)
    second = prepare(t, {}, *args, '--cluster-seeds', seeds, '--cluster-node-id', '2', '--cluster-port', str(other))
    first.launch()
    equal(second.start().conn().call('SET', 'k', 'v'), OK)


@suite.test
def bundled_modules_stop_no_start(t):
    names = 'rejson redistimeseries rediscompat libjson libsearch libvalkey_bloom libvalkey_ldap'.split()
    kept = [*('loadmodule /modules/%s.so' % name for name in names), 'loadmodule redisgears.so v8-plugin-path v8.so',
            'loadmodule ./redisbloom.so INITIAL_SIZE 400 CF_MAX_EXPANSIONS 8', 'search-timeout 100',
            'ts-compaction-policy ""', 'cf-bucket-size 4', 'json.max-path-limit 64', 'search.reader-threads 2']
    rules = '-@search -@timeseries -@cuckoo -@cms -@topk -@tdigest +ft.search -ft.config|set -ts.add'
    text = '\n'.join([*kept, 'bf.bloom-fp-rate 0.001', 'user app on >pw ~* +@all ' + rules])
    s = prepare(t, {'weft.conf': text}, '--loadmodule', '/modules/redisearch.so', 'MAXSEARCHRESULTS', '10').start()
    for phrase in (b'not have time series', b'redisearch has no effect', b'not have LDAP',
                   b'search-timeout has no effect'):
        wait_until(lambda phrase=phrase: phrase in s.log(), 10, phrase)
    for wanted in [b'400', b'0.001'], [b'100', b'0.01']:
        c = s.conn()
        equal(c('CONFIG', 'GET', 'bf-initial-size', 'bf-error-rate')[1::2], wanted)
        true(rules.encode() in c('ACL', 'LIST')[0], 'the rules are kept')
        for rule in '-@serach', '-json.sett', '-ft.a\nuser', '-ft.a)':
            equal(c.call('ACL', 'SETUSER', 'app', rule)[0], '-', rule)
        c('CONFIG', 'SET', 'bf-initial-size', 100, 'bf-error-rate', 0.01)
        c('CONFIG', 'REWRITE')
        equal(pathlib.Path(s.config).read_text().splitlines()[:len(kept)], kept)
        s.restart()
    for line, cause in (('loadmodule /modules/libredis_cell.so', 'loads no modules'), ('ldap.servers x', 'no modules'),
                        ('loadmodule redisbloom.so INITIAL_SIZE many', 'integer')):
        true(cause in refusal(prepare(t, {'weft.conf': line})), line)


@suite.test
def a_rewrite_leaves_included_secrets_where_they_are(t):
    def secrets(word):
        return 'requirepass {0}\nmasterauth {0}\ncluster-secret {0}\ncluster-secret-previous old-{0}\n'.format(word)

    def rewrite(new=None):
        if new:
            c('CONFIG', 'SET', *secrets(new).split())
        c('CONFIG', 'REWRITE')
        return pathlib.Path(s.config).read_text()

    s = prepare(t, {'weft.conf': 'include secrets.conf\ndir data\n', 'secrets.conf': secrets('word-1')})
    os.mkdir(s.dir + '/data')
    included = pathlib.Path(s.dir, 'secrets.conf')
    c = s.start().conn()
    c('AUTH', 'word-1')
    clean = rewrite()
    true('word-' not in clean and 'user default' not in clean, clean)
    included.write_text(secrets('word-2'))
    equal(rewrite(), clean, 'the edit is not in force yet')
    equal(rewrite('word-2'), clean, 'a rotation')
    equal(rewrite('word-3').count('word-3'), 4, 'no file has these')
    included.write_text(secrets('word-3'))
    equal(rewrite().split(), clean.split(), 'the copies go')
    included.write_text(secrets('word-4'))
    s.restart()
    equal([s.conn().call('AUTH', word)[0] for word in ('word-3', 'word-4')], ['-', '+'])


if __name__ == '__main__':
    suite.main()
