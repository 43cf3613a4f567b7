#!/usr/bin/python3
"""What a container needs of the server, without one: WEFT_* variables, REDIS_PASSWORD, --health, the first process, the
limits of cgroups. That every directive has its variable: unit/config/config_file_test.c.
The image itself: image_test.py."""
import contextlib
import os
import signal
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Skip, Suite, equal, true, wait_until  # noqa: E402
from cluster import member_args  # noqa: E402
import masters  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('variables and containers')
IMAGE = {'WEFT_CONTAINER': 'yes'}
SECRET = ' a "pass" #word\\n'


def write(s, name, text):
    path = os.path.join(s.dir, name)
    with open(path, 'w') as f:
        f.write(text)
    return path


def prepare(t, *args, config=None, **env):
    """A server that has nothing on its command line but its port; not started yet."""
    s = t.start(defaults=False, start=False, port=servers.free_port(), env=env)
    s.args = ['--port', str(s.port), *map(str, args)]
    s.config = config is not None and write(s, 'weft.conf', config)
    return s


def login(s, *words):
    c = s.conn()
    equal(c.call('AUTH', *words), ('+', b'OK'))
    return c


def get(c, *names):
    return [c('CONFIG', 'GET', name)[1].decode() for name in names]


def run(t, *args, **env):
    got = subprocess.run([t.options.server, *args], env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                         text=True, timeout=60)
    return got.returncode, got.stdout


@suite.test
def variables_stand_between_file_and_command_line(t):
    s = prepare(t, '--hz', 30, config='hz 10\ntimeout 1000\ndatabases 3\nsave 10 10\nmaxmemory 1gb\n', WEFT_HZ='20',
                WEFT_TIMEOUT='2000', WEFT_SAVE='60 1 30 2', WEFT_MAXMEMORY='', WEFT_MAXCLIENTS='50',
                WEFT_RENAME_COMMAND='FLUSHALL ""\n\nKEYS list')
    s.env['WEFT_INCLUDE'] = write(s, 'one more.conf', 'maxclients 40\nslowlog-max-len 7\nsave 5 5\n')
    c = s.start().conn()
    equal(get(c, 'hz', 'timeout', 'databases', 'save', 'maxmemory', 'maxclients', 'slowlog-max-len'),
          ['30', '2000', '3', '60 1 30 2', str(2**30), '50', '7'])
    equal([c.call(*words)[0] for words in (['FLUSHALL'], ['KEYS', '*'], ['list', '*'])], ['-', '-', '*'])
    equal(get(prepare(t, '--save', '9 9', WEFT_SAVE='1 1').start().conn(), 'save'), ['9 9'])
    s = prepare(t, WEFT_SAVE='').start()
    equal(get(s.conn(), 'save'), [''])
    true(b'Variables: WEFT_SAVE\n' in s.log(), s.log())


@suite.test
def secrets_are_shown_nowhere(t):
    s = prepare(t, WEFT_REQUIREPASS=SECRET, WEFT_USER='ada on >lovelace +@all\nbob off', WEFT_LOGLEVEL='debug',
                WEFT_REQUIREPAS='misspelt', WEFT_RENAME_COMMAND='FLUSHALL renamed', config='')
    s.env['WEFT_MASTERAUTH_FILE'] = write(s, 'secret', 'of the master\r\n')
    c = login(s.start(), SECRET)
    login(s, 'ada', 'lovelace')
    equal(get(c, 'masterauth'), ['of the master'])
    c('CONFIG', 'REWRITE')
    with open('/proc/%d/environ' % s.pid, 'rb') as environ, open(s.config, 'rb') as config:
        shown = environ.read().replace(b'=misspelt', b'') + config.read() + s.log() + c('INFO', 'everything')
    true(b'WEFT_REQUIREPASS=*' in shown, 'the variables were seen')
    for secret in (b'#word', b'lovelace', b'of the master', b'misspelt', b'renamed'):
        true(secret not in shown, secret)


@suite.test
def a_rewrite_leaves_variables_out(t):
    s = prepare(t, '--hz', 30, config='timeout 1000\nrequirepass old\n', WEFT_TIMEOUT='2000', WEFT_REQUIREPASS='new',
                WEFT_HZ='20', WEFT_MAXMEMORY='1gb', WEFT_SLOWLOG_MAX_LEN='5', WEFT_USER='ada on >x +@all',
                WEFT_SHARDS='2', **IMAGE).start()
    c = login(s, 'new')
    c('CONFIG', 'SET', 'slowlog-max-len', 6)
    c('ACL', 'SETUSER', 'ad')
    c('CONFIG', 'REWRITE')
    with open(s.config) as f:
        lines = sorted(line.strip() for line in f if not line.startswith('#'))
    equal([' '.join(line.split()[:2]) for line in lines],
          ['hz 30', 'port %d' % s.port, 'requirepass old', 'slowlog-max-len 6', 'timeout 1000', 'user ad'])
    os.truncate(s.log_path, 0)
    equal(get(login(s.restart(), 'ada', 'x'), 'timeout', 'slowlog-max-len'), ['2000', '5'])


@suite.test
def what_is_wrong_stops_the_start(t):
    for env, why in (({'WEFT_PORT': 'hidden'}, 'WEFT_PORT\nargument couldn\'t be parsed'),
                     ({'WEFT_RDMA_PORT': '6380'}, 'RDMA is not supported'),
                     ({'WEFT_USER': 'ada >hidden bogus'}, "declaration 'ada'"),
                     ({'WEFT_INCLUDE': '/no/such'}, '/no/such'),
                     ({'WEFT_REQUIREPASS_FILE': 'hidden'}, 'No such file'),
                     ({'WEFT_REQUIREPASS_FILE': write(prepare(t), 'empty', '\n')}, 'it is empty'),
                     ({'WEFT_REQUIREPASS': 'hidden', 'REDIS_PASSWORD': 'hidden', **IMAGE}, 'also sets requirepass'),
                     ({'WEFT_REPLICAOF': 'a 1', 'WEFT_SLAVEOF': 'b 2'}, 'also sets replicaof')):
        status, text = run(t, **env)
        true(status == 1 and why in text and 'hidden' not in text, '%s: %s' % (env, text))


@suite.test
def the_password_wins_over_users_in_files(t):
    for config, users in (('user default on nopass +@all -keys', ''), ('user default on >old +@all -keys', ''),
                          ('aclfile users', 'user ada on'), ('aclfile users', 'user default on >old +@all -keys')):
        s = prepare(t, config=config, REDIS_PASSWORD='new', **IMAGE)
        write(s, 'users', users + '\n')
        equal(login(s.start(), 'new').call('KEYS', '*')[0], '-' if '-keys' in config + users else '*', 'its rules stay')
        if users:
            login(s, 'new')('ACL', 'LOAD')
        equal([s.conn().call(*words)[0] for words in (['PING'], ['AUTH', 'old'], ['AUTH', 'new'])], list('--+'), config)


@suite.test
def an_empty_password_takes_none_away(t):
    s = prepare(t, config='user default on >old +@all')
    s.env['WEFT_INCLUDE'] = write(s, 'more.conf', 'requirepass ""\n')
    s.start()
    equal([s.conn().call(*words)[0] for words in (['PING'], ['AUTH', 'old'])], list('-+'))


@suite.test
def typos_are_told_and_strangers_are_not(t):
    typos = {'WEFT_MAX_MEMORY': 'WEFT_MAXMEMORY', 'WEFT_PROT': 'WEFT_PORT', 'WEFT_APPENDONY': 'WEFT_APPENDONLY',
             'WEFT_REQUIRE_PASS_FILE': 'WEFT_REQUIREPASS_FILE', 'WEFT_LOG_FILE': 'WEFT_LOGFILE'}
    strangers = {'WEFT_TEST_PORT': '22000'}
    for service in ('WEFT', 'WEFT_HTTP', 'WEFT_CLUSTER', 'WEFT_HEADLESS'):
        strangers.update({service + name: value for name, value in (
            ('_PORT', 'tcp://10.0.0.1:6379'), ('_SERVICE_HOST', '10.0.0.1'), ('_SERVICE_PORT', '6379'),
            ('_SERVICE_PORT_REDIS', '6379'), ('_PORT_6379_TCP', 'tcp://10.0.0.1:6379'), ('_PORT_6379_TCP_PORT', '6379'),
            ('_PORT_6379_TCP_PROTO', 'tcp'), ('_PORT_6379_TCP_ADDR', '10.0.0.1'))})
    far = {'WEFT_PASSWORD': 'x', 'WEFT_DISK': 'x', 'WEFT_' + 'LONG' * 100: 'x', 'WEFT_': 'x', 'REDIS_ARGS': 'x'}
    for env, told in (({}, {*typos, 'WEFT_PASSWORD'}), (IMAGE, {**typos, **far})):
        status, text = run(t, '--port', '0', **dict.fromkeys(typos, 'x'), **strangers, **far, **env)
        true('not listen anywhere' in text and 'Variables' not in text, text)
        equal({line.split()[6] for line in text.split('\n') if 'is ignored' in line}, set(told))
        for typo, meant in typos.items():
            true('%s is ignored: there is no such directive. Did you mean %s?' % (typo, meant) in text, text)


@suite.test
def only_the_image_follows_redis_password(t):
    equal(get(prepare(t, REDIS_PASSWORD='x').start().conn(), 'requirepass', 'http-bind'), ['', '127.0.0.1 -::1'])
    s = prepare(t, REDIS_PASSWORD=SECRET, REDIS_PASSWORD_FILE='', WEFT_MAXMEMORY='10mb', **IMAGE).start()
    equal(get(login(s, SECRET), 'http-bind'), ['* -::*'])
    true(b'There is no password' not in s.log() and b'the kernel kills' not in s.log(), s.log())
    s = prepare(t, config='http-bind 127.0.0.1\n', **IMAGE)
    s.env['REDIS_PASSWORD_FILE'] = write(s, 'secret', SECRET + '\n')
    equal(get(login(s.start(), SECRET), 'http-bind'), ['127.0.0.1'])


@suite.test
def the_image_takes_a_command_for_redis(t):
    s = prepare(t, '--daemonize', 'yes', REDIS_PASSWORD='', **IMAGE)
    s.args.insert(0, 'redis-server')
    equal(s.start().info()['process_id'], str(s.pid))
    true(b'There is no password' in s.log() and b'the kernel kills' in s.log(), s.log())
    s = prepare(t, '--requirepass', '', '--protected-mode', 'no', '--bind', '127.0.0.1', REDIS_PASSWORD='x', **IMAGE)
    true(b'has full access' in s.start().log(), s.log())


def health(t, s, *words):
    return run(t, '--health', *words, WEFT_HEALTH_SOCKET=os.path.join(s.dir, 'health'))


@suite.test
def health_needs_no_password_and_tells_of_loading(t):
    s = prepare(t, WEFT_REQUIREPASS='x', WEFT_HEALTH_SOCKET='health')
    true(health(t, s)[0] == 1 and 'No response' in health(t, s)[1], 'nobody is there')
    s.start()
    equal(health(t, s), (0, 'OK\n'))
    puppet, data = masters.Puppet(), masters.snapshot({b'key:%d' % i: b'x' * 100 for i in range(3000)})
    login(s, 'x')('REPLICAOF', '127.0.0.1', puppet.port)
    puppet.offer(data[:len(data) // 2], len(data))
    wait_until(lambda: health(t, s, 'ready') == (1, 'The node is loading its data.\n'), 10, 'it loads')
    equal(health(t, s, 'live'), (0, 'OK\n'))
    puppet.send(data[len(data) // 2:])
    wait_until(lambda: health(t, s)[0] == 0, 10, 'it serves')
    for status, text in (health(t, s, 'dead'), health(t, s, 'live', 'ready'), run(t, '--health')):
        true(status == 1 and 'Usage' in text, text)
    s.process.send_signal(signal.SIGSTOP)
    hangs = health(t, s, 'live')
    s.kill()
    true(hangs[0] == 1 and 'No response' in hangs[1], hangs)
    os.truncate(s.log_path, 0)
    equal(health(t, s.start()), (0, 'OK\n'), 'the socket that a dead one has left')
    true(b'Could not create the health-socket' in prepare(t, WEFT_HEALTH_SOCKET='/no/such').start().log(), 'it goes on')


@suite.test
def health_needs_no_certificate(t):
    s = prepare(t, '--port', 0, '--tls-port', servers.free_port(), '--http-port', servers.free_port(),
                '--http-tls', 'yes', '--tls-cert-file', 'server.crt', '--tls-key-file', 'server.key',
                '--tls-ca-cert-file', 'ca.crt', '--health-socket', 'health')
    subprocess.run([os.path.join(servers.ROOT, 'test', 'certificates.sh'), s.dir, 'server'], check=True)
    s.process = subprocess.Popen(s.command(), cwd=s.dir, stdout=subprocess.DEVNULL)
    wait_until(lambda: health(t, s) == (0, 'OK\n'), 20, 'it is healthy')


def unshared(*options):
    words = ['unshare', '--map-root-user', *options]
    if subprocess.run(words + ['true'], stderr=subprocess.DEVNULL).returncode:
        raise Skip('no namespaces may be made here')
    return words


@suite.test
def the_first_process_ends_while_it_starts(t):
    words = unshared('--pid', '--fork', '--kill-child') + [t.options.server, '-']

    def waits_for_input():
        with contextlib.suppress(OSError, ValueError), open('/proc/{0}/task/{0}/children'.format(parent.pid)) as f:
            pid = int(f.read())
            return any('eventpoll' in os.readlink(fd.path) for fd in os.scandir('/proc/%d/fd' % pid)) and pid

    with subprocess.Popen(words, stdin=subprocess.PIPE) as parent:
        try:
            wait_until(waits_for_input, 10, 'it reads its configuration')
            os.kill(waits_for_input(), signal.SIGTERM)
            equal(parent.wait(60), 128 + signal.SIGTERM)
        finally:
            parent.kill()


def show_cgroups(s, groups, files):
    write(s, 'groups', groups)
    for name, value in files.items():
        os.makedirs(os.path.dirname(os.path.join(s.dir, 'tree', name)), exist_ok=True)
        write(s, 'tree/' + name, '%s\n' % value)
    s.prefix = unshared('--mount') + ['sh', '-ec', 'mount --bind groups /proc/$$/cgroup; '
                                      'mount --bind tree /sys/fs/cgroup; exec "$@"', 'sh']


@suite.test
def limits_of_both_versions_of_cgroups(t):
    """The files of a group with half a CPU and 256 MiB, the limits one level up, as a pod's are."""
    if len(os.sched_getaffinity(0)) < 2:
        raise Skip('one CPU is all there is')
    for groups, files in (('0::/pod/own\n', {'pod/cpu.max': '50000 100000', 'pod/own/cpu.max': 'max 100000',
                                            'pod/memory.max': 2**28, 'pod/own/memory.max': 'max'}),
                          ('5:cpuset:/\n4:cpu,cpuacct:/pod/own\n3:memory:/pod/own\n',
                           {'cpu/pod/cpu.cfs_quota_us': 50000, 'cpu/pod/cpu.cfs_period_us': 100000,
                            'memory/pod/memory.limit_in_bytes': 2**28})):
        s = prepare(t)
        show_cgroups(s, groups, files)
        equal((get(s.start().conn(), 'shards'), s.info()['total_system_memory']), (['1'], str(2**28)), groups)


@suite.test
def a_member_with_shared_settings_loads_no_more_than_its_container_holds(t):
    container_kb = 128 << 10
    s = t.start([*member_args(1), '--cluster-shared-settings', 'yes', '--maxmemory-policy', 'allkeys-lru'])
    for first in range(0, 40000, 500):
        s.conn().pipeline([('SET', i, str(i).ljust(4000)) for i in range(first, first + 500)])
    s.stop(keeps_dir=True)
    s.args += ['--maxmemory', '64mb']
    show_cgroups(s, '0::/pod\n', {'pod/memory.max': container_kb << 10})
    true(s.start().conn()('DBSIZE') > 10000, 'the cache is full')
    with open('/proc/%d/status' % s.pid) as f:
        peak_kb = next(int(line.split()[1]) for line in f if line.startswith('VmHWM'))
    true(peak_kb <= container_kb or s.is_sanitized(), 'a peak of %d KB' % peak_kb)


if __name__ == '__main__':
    suite.main()
