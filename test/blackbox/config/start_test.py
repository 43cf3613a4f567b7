#!/usr/bin/python3
"""Starting and stopping: the stock redis.conf and valkey.conf, the command line, bad configuration, daemonizing,
shutdown, and what a start must leave alone."""
import glob
import os
import re
import resource
import shutil
import signal
import socket
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Skip, Suite, equal, true, wait_until  # noqa: E402
import server as servers  # noqa: E402
from resp import Conn, ConnectionClosed, ReplyError  # noqa: E402

suite = Suite('start and stop')


def stock_confs():
    """Debian's own redis.conf of 7.0 (installed) and of 8.0, and its valkey.conf (beside the servers that
    tools/peers.sh unpacked)."""
    for peer in 'redis8', 'valkey8':
        servers.find_peer(peer)
    found = ['/etc/redis/redis.conf']
    cache = os.environ.get('WEFT_PEERS') or os.path.join(os.path.expanduser('~'), '.cache', 'weft-peers')
    found += glob.glob(os.path.join(cache, 'redis*', 'root', 'etc', 'redis', 'redis.conf'))
    found += glob.glob(os.path.join(cache, 'valkey*', 'root', 'etc', 'valkey', 'valkey.conf'))
    return [p for p in found if os.access(p, os.R_OK)]


def directives(path):
    out = []
    with open(path) as f:
        for line in f:
            line = line.strip()
            if line and not line.startswith('#'):
                out.append(line.split(None, 1)[0].lower())
    return out


def run_server(t, *args, data=None, timeout=60):
    """Runs the server until it ends by itself; (status, output)."""
    got = subprocess.run([t.options.server] + [str(a) for a in args], input=data, stdout=subprocess.PIPE,
                         stderr=subprocess.STDOUT, timeout=timeout)
    return got.returncode, got.stdout.decode('utf-8', 'replace')


def public_copy(t):
    """The server's program where any user may run it, which they may not under /root."""
    folder = t.start(start=False).dir
    os.chmod(folder, 0o755)
    return shutil.copy(t.options.server, folder)


@suite.test
def stock_configurations(t):
    confs = stock_confs()
    true(confs, 'Debian\'s redis.conf is to be had (apt-get install redis-server)')
    for path in confs:
        major = 9 if 'valkey' in path else 8 if 'redis8' in path else 7
        s = t.start(config=path, defaults=False, start=False)
        if not s.is_weft and ('v=%d.' % major) not in s.version:
            continue          # an older Redis does not know the newer one's directives
        # What a service would have: its own port and folders. Everything else is as Debian ships it.
        s.port = servers.free_port()
        s.args = ['--port', str(s.port), '--dir', s.dir, '--logfile', s.log_path, '--daemonize', 'no',
                  '--pidfile', os.path.join(s.dir, 'pid')]
        s.start()
        with s.conn() as c:
            equal(c.call('SET', 'k', 'v'), ('+', b'OK'))
            settings = {}
            for name in set(directives(path)) - {'include', 'loadmodule', 'rename-command', 'user'}:
                got = c('CONFIG', 'GET', name)
                true(got, 'CONFIG GET %s (%s) has an answer' % (name, path))
                settings[got[0].decode()] = got[1].decode()
            equal(settings['port'], str(s.port), 'the command line wins over the file')
            equal(settings['bind'], '127.0.0.1 -::1')
            equal(settings['maxmemory-policy'] if 'maxmemory-policy' in settings else 'noeviction', 'noeviction')
        s.stop()


@suite.test
def default_daemonize_of_the_stock_configuration(t):
    """daemonize yes: the starter returns 0, the pid file names the server, which is gone after SIGTERM."""
    s = t.start(start=False)
    s.port = servers.free_port()
    pid_file = os.path.join(s.dir, 'weft.pid')
    status, out = run_server(t, '--port', s.port, '--dir', s.dir, '--daemonize', 'yes', '--pidfile', pid_file,
                             '--logfile', s.log_path)
    equal(status, 0, out)
    wait_until(lambda: b'eady to accept connections' in s.log(), 20, 'the daemon is ready')
    with open(pid_file) as f:
        pid = int(f.read())
    true(os.path.exists('/proc/%d' % pid), 'the pid file\'s process')
    try:
        with Conn(s.port) as c:
            equal(c.call('PING'), ('+', b'PONG'))
            true(('process_id:%d\r\n' % pid).encode() in c('INFO', 'server'), 'INFO\'s process_id')
    except Exception:
        os.kill(pid, signal.SIGKILL)     # nobody else would end it
        raise
    os.kill(pid, signal.SIGTERM)
    wait_until(lambda: not os.path.exists('/proc/%d' % pid) or
               open('/proc/%d/stat' % pid).read().rsplit(')', 1)[1].split()[0] == 'Z', 15, 'the daemon ends')
    true(not os.path.exists(pid_file), 'the pid file is removed')
    s.process = None


@suite.test
def a_second_start_touches_nothing(t):
    """The same command line twice, by mistake: the running server keeps its socket and its pid file."""
    s = t.start(start=False)
    s.port = servers.free_port()
    names = ['--unixsocket', os.path.join(s.dir, 'socket'), '--pidfile', os.path.join(s.dir, 'pid'), '--dir', s.dir]
    s.args = names
    s.start()

    def mine():
        with open(names[3]) as f:
            pid = f.read()
        # Redis has written the second one's number by now.
        return os.stat(names[1]).st_ino, pid if t.server.is_weft else '', sorted(os.listdir(s.dir))
    before = mine()
    if t.server.is_weft:
        equal(before[1], '%d\n' % s.pid)
    status, out = run_server(t, '--port', s.port, *names)
    true(status != 0 and 'already in use' in out, out[-300:])
    equal(mine(), before)
    if t.server.is_weft:      # Redis takes both away in these cases
        status, out = run_server(t, '--port', 0, *names)
        true(status != 0 and 'already in use' in out, out[-300:])
        equal(mine(), before)
        status, out = run_server(t, '--port', s.port, '--daemonize', 'yes', '--logfile', 'log', *names)
        equal((status, 'weft did not start; the reason is in %s/log' % s.dir in out), (1, True), out)
        os.unlink(os.path.join(s.dir, 'log'))
        equal(mine(), before)
        other = t.start(['--pidfile', names[3]])
        true('belongs to the running process %d, and' % s.pid in other.log().decode(), 'the log says so')
        other.stop()
        equal(mine(), before)
    with socket.socket(socket.AF_UNIX) as c:
        c.connect(names[1])
        c.sendall(b'PING\r\n')
        equal(c.recv(100), b'+PONG\r\n')
    s.process.send_signal(signal.SIGTERM)
    equal(s.process.wait(60), 0)
    servers._running.discard(s.process)
    s.process = None
    equal([n for n in ('socket', 'pid') if os.path.exists(os.path.join(s.dir, n))], [], 'its own files go with it')


@suite.test
def without_standard_descriptors(t):
    """Started by something that closed them: the log must not go to whatever got their numbers."""
    if not t.server.is_weft:
        raise Skip('Redis does not look after them')
    s = t.start(start=False)
    s.port = servers.free_port()
    p = subprocess.Popen(['sh', '-c', 'exec "$0" "$@" <&- >&- 2>&-', t.options.server, '--port', str(s.port), '--dir',
                          s.dir, '--save', ''])
    try:
        wait_until(lambda: socket.socket().connect_ex(('127.0.0.1', s.port)) == 0, 20, 'it serves')
        with open('/proc/%d/stat' % p.pid) as f:
            true('sh)' not in f.read(), 'the server itself')
        equal([os.readlink('/proc/%d/fd/%d' % (p.pid, n)) for n in range(3)], ['/dev/null'] * 3)
    finally:
        p.terminate()
        equal(p.wait(60), 0)


@suite.test
def few_open_files(t):
    program = public_copy(t)

    def limited(files, *words, meanwhile=None):
        script = 'ulimit -n %d; exec "$0" "$@"' % files
        how = {'user': 65534} if os.getuid() == 0 else {}      # root may raise the limit
        try:
            p = subprocess.Popen(['timeout', '90', 'sh', '-c', script, program] + list(words), cwd='/', **how,
                                 stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
            if b'Permission denied' in (first := p.stdout.readline()):
                raise PermissionError
        except PermissionError:
            raise Skip('only root can run the server where it is') from None
        if meanwhile:
            meanwhile()
            p.terminate()
        with p:     # `timeout` ends it
            return (first + p.stdout.read()).decode()

    def grow():
        """More shards need more files: what is left for clients is said, and enough."""
        wait_until(lambda: socket.socket().connect_ex(('127.0.0.1', int(port))) == 0, 20, 'it serves')
        with Conn(int(port)) as c:
            if not t.server.is_weft:
                return
            clients = int(c('CONFIG', 'GET', 'maxclients')[1])
            kind, text = c.call('CONFIG', 'SET', 'shards', 9)
            true(kind == '-' and b"'maxclients'" in text and b'number of clients, try with ' in text, text)
            less = int(text.split()[-1])
            true(clients - 64 <= less < clients, 'try with %d, not %d' % (less, clients))
            equal(c.call('CONFIG', 'SET', 'shards', 9, 'maxclients', less), ('+', b'OK'))

    def share():
        """The Sentinel port gets a quarter of the files that are left for clients."""
        wait_until(lambda: socket.socket().connect_ex(('127.0.0.1', int(port))) == 0, 20, 'it serves')
        with Conn(int(port)) as c:
            equal([c('CONFIG', 'GET', name)[1] for name in ('maxclients', 'sentinel-maxclients')], [b'198', b'66'])
            kind, text = c.call('CONFIG', 'SET', 'sentinel-maxclients', 100)
            true(kind == '-' and b"'sentinel-maxclients'" in text and text.endswith(b'try with 66'), text)
            equal(c.call('CONFIG', 'SET', 'sentinel-maxclients', 100, 'maxclients', 164), ('+', b'OK'))
    port = str(servers.free_port())
    out = limited(30, '--port', port)
    true("Your current 'ulimit -n' of 30 is not enough for the server to start" in out, out)
    out = limited(300, '--port', port, '--save', '', *(['--shards', '1'] if t.server.is_weft else []), meanwhile=grow)
    true('eady to accept' in out and 'limited to 300' in out if t.server.is_weft else True, out)
    if t.server.is_weft:
        out = limited(300, '--port', port, '--save', '', '--shards', '1', '--sentinel-port', str(servers.free_port()),
                      meanwhile=share)
        true('sentinel-maxclients is now 66' in out, out)


STEPPED_CLOCK = r'''
#define _GNU_SOURCE
#include <dlfcn.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t id, struct timespec *t)
{
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(id, t);
    if (id == CLOCK_REALTIME && access("stepped", F_OK) == 0) t->tv_sec += 86400;
    return result;
}
'''


@suite.test
def uptime_when_the_clock_is_set(t):
    if not t.server.is_weft:
        raise Skip('Redis takes the wall clock')
    s = t.start(start=False)
    with open(os.path.join(s.dir, 'clock.c'), 'w') as f:
        f.write(STEPPED_CLOCK)
    subprocess.run(['gcc', '-shared', '-fPIC', '-o', 'clock.so', 'clock.c', '-ldl'], cwd=s.dir, check=True)
    s.env = {'LD_PRELOAD': os.path.join(s.dir, 'clock.so')}
    s.start()
    before = s.info()
    with open(os.path.join(s.dir, 'stepped'), 'w'):
        pass
    after = s.info()
    true(int(after['server_time_usec']) - int(before['server_time_usec']) > 86000 * 1000000, 'the clock was set')
    true(int(after['uptime_in_seconds']) < 1000, 'uptime %s s' % after['uptime_in_seconds'])


@suite.test
def limited_address_space(t):
    """`ulimit -v`: the message names the value that is needed, and that one is enough."""
    if not t.server.is_weft:
        raise Skip('Redis reserves no address space')
    s = t.start(start=False)
    got = subprocess.run([t.options.server, '--port', '0', '--unixsocket', os.path.join(s.dir, 's')],
                         stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60,
                         preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_AS, (4 << 30, 4 << 30)))
    out = got.stdout.decode()
    found = re.search(r'limited to (\d+) kB, and weft needs (\d+) kB.*`ulimit -v unlimited`.*LimitAS=infinity', out)
    true(got.returncode == 1 and found, out)
    equal(int(found.group(1)), 4 << 20)
    enough = int(found.group(2)) << 10
    s = t.start(start=False)
    s.port = servers.free_port()
    script = os.path.join(s.dir, 'limited')
    with open(script, 'w') as f:
        f.write('#!/bin/sh\nulimit -v %d\nexec %s "$@"\n' % (enough >> 10, os.path.abspath(t.options.server)))
    os.chmod(script, 0o755)
    s.binary = script
    s.start()
    with s.conn() as c:
        equal(c.call('SET', 'k', 'v' * 5000000), ('+', b'OK'))


@suite.test
def listens_where_it_says(t):
    s = t.start(['--bind', 'localhost', '--unixsocket', 'here'])
    if t.server.is_weft:
        true('Listening on 127.0.0.1:%d\n' % s.port in s.log().decode(), s.log_tail())
        true('Listening on here\n' in s.log().decode(), s.log_tail())
    # An address may be missing where it has a '-', but not taken: two servers would share the clients.
    with socket.socket(socket.AF_INET6) as other:
        other.bind(('::1', 0))
        other.listen()
        status, out = run_server(t, '--port', other.getsockname()[1], '--bind', '127.0.0.1', '-::1')
        true(status == 1 and 'Address already in use' in out, out)
    for words in (['--port', 0], ['--port', s.port, '--bind', '']):
        status, out = run_server(t, *words)
        true(status == 1 and 'Configured to not listen anywhere, exiting.' in out, out)


@suite.test
def exit_status_of_signals_and_shutdown(t):
    for how in (signal.SIGTERM, signal.SIGINT):
        s = t.start()
        with s.conn() as c:
            c('SET', 'k', 'v')
            s.stop(how)
            true(c.at_end(), 'clients are disconnected')
    for words in (['SHUTDOWN'], ['SHUTDOWN', 'NOSAVE'], ['SHUTDOWN', 'NOW', 'FORCE']):
        s = t.start()
        with s.conn() as c:
            c.send([words])
            true(c.at_end(60), 'closed without a reply')
        equal(s.process.wait(60), 0, 'exit status after %s' % words)
        servers._running.discard(s.process)
        s.process = None
    # A busy server stops as well.
    s = t.start()
    conns = [s.conn() for _ in range(50)]
    for c in conns:
        c.send([[b'SET', b'k:%d' % i, b'v' * 100] for i in range(2000)])
    s.stop()


@suite.test
def shutdown_errors(t):
    c = t.server.conn()
    equal(c.call('SHUTDOWN', 'WRONG'), ('-', b'ERR syntax error'))
    equal(c.call('SHUTDOWN', 'ABORT'), ('-', b'ERR No shutdown in progress.'))
    equal(c.call('PING'), ('+', b'PONG'))


@suite.test
def log_lines(t):
    """Lines that service managers and test suites wait for."""
    s = t.start()
    log = s.log().decode('utf-8', 'replace')
    true(re.search(r'PID: ?%d|^%d:M ' % (s.pid, s.pid), log, re.M), 'the log names the process: ' + log[:500])
    true('Server initialized' in log, 'Server initialized')
    true('Ready to accept connections' in log, 'Ready to accept connections')
    s.process.send_signal(signal.SIGTERM)
    s.process.wait(60)
    equal(s.process.returncode, 0)
    true('User requested shutdown' in s.log().decode('utf-8', 'replace') or
         'shutdown' in s.log().decode('utf-8', 'replace').lower(), 'the log says why it ended')
    s.process = None


@suite.test
def port_in_use(t):
    s = t.start()
    status, out = run_server(t, '--port', s.port, '--bind', '127.0.0.1')
    true(status != 0, 'the second server does not start')
    true('already in use' in out, out[-400:])


BAD = [
    (['--no-such-directive', 'x'], 'no-such-directive'),
    (['--port', 'abc'], 'argument'),
    (['--port', '70000'], 'argument'),
    (['--maxmemory', '12xb'], 'argument'),
    (['--maxmemory-policy', 'sometimes'], 'argument'),
    (['--databases', '0'], 'argument'),
    (['--appendonly', 'maybe'], 'argument'),
]


@suite.test
def bad_command_lines(t):
    for words, text in BAD:
        status, out = run_server(t, *words)
        true(status != 0, '%s stops the start' % words)
        true(text in out, '%s: the message has %r: %s' % (words, text, out[-400:]))


@suite.test
def bad_configuration_names_file_and_line(t):
    s = t.start(start=False)
    path = os.path.join(s.dir, 'bad.conf')
    for lines, number in (('# fine\nport 0\n\nno-such-directive yes\n', 4), ('port 0\nmaxmemory lots\n', 2),
                          ('port 0\ntimeout 1 2 3\n', 2), ('port 0\nrequirepass "unbalanced\n', 2)):
        if 'no-such' in lines and not t.server.is_weft:
            continue          # Redis 8 keeps unknown directives for its modules
        with open(path, 'w') as f:
            f.write(lines)
        status, out = run_server(t, path)
        true(status != 0, 'a bad file stops the start: %r' % lines)
        true(re.search(r'line %d\b|:%d\b' % (number, number), out),
             'the message names line %d: %s' % (number, out[-500:]))
    status, out = run_server(t, os.path.join(s.dir, 'none.conf'))
    true(status != 0 and 'none.conf' in out, 'a missing file: ' + out[-300:])


@suite.test
def odd_configuration_files(t):
    """What is no file, or no text: a sentence, not a server without its configuration."""
    if not t.server.is_weft:
        raise Skip('Redis reads some of them as nothing, or waits')
    s = t.start(start=False)
    path = os.path.join(s.dir, 'odd.conf')
    wanted = "can't open config file '%s': %%s" % path

    def refuses(why, program=t.options.server, **how):
        got = subprocess.run([program, path], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60,
                             stdin=subprocess.DEVNULL, **how)
        true(got.returncode == 1 and wanted % why in got.stdout.decode(), got.stdout[-300:])
    os.mkdir(path)
    refuses('Is a directory')
    os.rmdir(path)
    os.mkfifo(path)
    refuses('No data available')
    os.unlink(path)
    with open(path, 'w') as f:
        f.truncate(1 << 30)
    refuses('File too large')
    os.chmod(path, 0o600)
    os.chmod(s.dir, 0o755)
    if os.getuid() == 0:
        refuses('Permission denied', public_copy(t), user=65534)
    for text, line, why in ((b'port 0\nmaxmemory 1\x00mb\n', 2, 'NUL byte'), (b'port 0\r\n\r\nhz "1\r\n', 3, 'quotes'),
                            (b'port 0\ninclude %s' % path.encode(), None, '16 deep')):
        with open(path, 'wb') as f:
            f.write(text)
        status, out = run_server(t, path)
        true(status == 1 and why in out and (not line or 'at line %d of' % line in out), out)


@suite.test
def configuration_from_a_socket(t):
    """Node.js and others give their children sockets as standard input."""
    s = t.start(start=False)
    ours, theirs = socket.socketpair()
    ours.sendall(b'\xef\xbb\xbfport 0\r\nhz 0x\r\n')     # with a mark and line ends from Windows
    ours.close()
    got = subprocess.run([t.options.server, '-'], stdin=theirs, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                         timeout=60, cwd=s.dir)
    theirs.close()
    if not t.server.is_weft:
        raise Skip('Redis knows no such mark')
    true(got.returncode == 1 and b'at line 2 of standard input' in got.stdout, got.stdout)


@suite.test
def rewrite_says_what_was_said(t):
    """What values came to (the number of CPUs, absolute paths, a lower maxclients) is nobody's wish."""
    s = t.start(start=False)
    s.port = servers.free_port()
    s.config, s.defaults, s.shards = os.path.join(s.dir, 'my.conf'), False, None
    text = 'port %d\ndir "."\nlogfile ""\n' % s.port
    with open(s.config, 'w') as f:
        f.write(text)
    os.chmod(s.config, 0o640)
    s.start()
    with s.conn() as c:
        equal(c.call('CONFIG', 'REWRITE'), ('+', b'OK'))
        if t.server.is_weft:  # Redis adds dir, save, percentiles and a user
            with open(s.config) as f:
                equal(f.read(), text)
            equal(c('CONFIG', 'GET', 'dir'), [b'dir', s.dir.encode()])
            equal(os.stat(s.config).st_mode & 0o777, 0o640)
        c('CONFIG', 'SET', 'maxmemory', '5mb')
        equal(c.call('CONFIG', 'REWRITE'), ('+', b'OK'))
        with open(s.config) as f:
            true('\nmaxmemory 5mb\n' in f.read(), 'what was set is written')


@suite.test
def configuration_from_standard_input_and_arguments(t):
    s = t.start(start=False)
    s.port = servers.free_port()
    p = subprocess.Popen([t.options.server, '-', '--maxmemory', '77mb'], stdin=subprocess.PIPE,
                         stdout=open(s.log_path, 'ab'), stderr=subprocess.STDOUT, cwd=s.dir)
    s.process = p
    p.stdin.write(b'port %d\nsave ""\nmaxmemory 10mb\n' % s.port)
    p.stdin.close()
    wait_until(lambda: b'eady to accept connections' in s.log(), 20, 'ready')
    with Conn(s.port) as c:
        equal(c('CONFIG', 'GET', 'maxmemory'), [b'maxmemory', b'%d' % (77 << 20)])


@suite.test
def include_and_quoting(t):
    s = t.start(start=False)
    os.makedirs(os.path.join(s.dir, 'conf.d'))
    with open(os.path.join(s.dir, 'conf.d', 'a.conf'), 'w') as f:
        f.write('requirepass "with \\x41 blank"\nmaxmemory 1gb\n')
    main = os.path.join(s.dir, 'main.conf')
    s.port = servers.free_port()
    with open(main, 'w') as f:
        f.write('port %d\nsave ""\nmaxmemory 1mb\ninclude %s/conf.d/a.conf\n'
                'CLIENT-output-BUFFER-limit normal 10mb 5mb 3\nslowlog-max-len 5\nslowlog-max-len 6\n'
                % (s.port, s.dir))
    s.config, s.defaults = main, False
    s.start()
    with s.conn() as c:
        equal(c.call('AUTH', 'with A blank'), ('+', b'OK'))
        equal(c('CONFIG', 'GET', 'maxmemory'), [b'maxmemory', b'%d' % (1 << 30)])
        equal(c('CONFIG', 'GET', 'slowlog-max-len'), [b'slowlog-max-len', b'6'], 'the last of two lines wins')
        true(b'normal 10485760 5242880 3' in c('CONFIG', 'GET', 'client-output-buffer-limit')[1], 'the buffer limit')


@suite.test
def rename_command(t):
    s = t.start(['--rename-command', 'FLUSHALL', 'secret-flush', '--rename-command', 'KEYS', ''])
    with s.conn() as c:
        c('SET', 'k', 'v')
        true(c.call('FLUSHALL')[1].startswith(b"ERR unknown command 'FLUSHALL'"), 'the old name')
        true(c.call('KEYS', '*')[1].startswith(b"ERR unknown command 'KEYS'"), 'the removed command')
        equal(c.call('SECRET-FLUSH'), ('+', b'OK'))
        equal(c('DBSIZE'), 0)


@suite.test
def renamed_commands_are_described_as_in_redis(t):
    """The expected replies are those of Redis 8.0."""
    renames = ('FLUSHDB', ''), ('OBJECT', ''), ('GET', 'FETCH'), ('CONFIG', 'MyConf'), ('SET', 'X1'), ('X1', 'X2')
    c = t.start([word for pair in renames for word in ('--rename-command', *pair)]).conn()
    for name in 'flushdb', 'object|freq', 'get', 'config', 'config|get', 'set', 'x1', '', '|':
        equal((c('COMMAND', 'INFO', name), c('COMMAND', 'DOCS', name)), ([None], []))
    for name, shown in ('fetch', b'get'), ('myconf', b'config'), ('MYCONF|get', b'config|get'), ('x2', b'set'):
        equal((c('COMMAND', 'INFO', name)[0][0], c('COMMAND', 'DOCS', name)[0]), (shown, shown))
    everything = {row[0] for row in t.server.conn()('COMMAND')}
    left = everything - {b'flushdb', b'object'}
    equal({row[0] for row in c('COMMAND')}, left)
    equal(set(c('COMMAND', 'DOCS')[::2]), left)
    equal({name.partition(b'|')[0] for name in c('COMMAND', 'LIST')}, left)
    equal(c('COMMAND', 'COUNT'), len(everything) - 2)
    equal(c('COMMAND', 'LIST', 'FILTERBY', 'PATTERN', 'fetch'), [])
    true(b'flushdb' not in c('COMMAND', 'LIST', 'FILTERBY', 'ACLCAT', 'dangerous'), 'a filter shows it')
    equal(c('COMMAND', 'GETKEYS', 'fetch', 'k'), [b'k'])
    for words in ('GETKEYS', 'get', 'k'), ('GETKEYSANDFLAGS', 'object', 'freq', 'k'):
        equal(c.call('COMMAND', *words), ('-', b'ERR Invalid command specified'))
    true(c('MYCONF', 'HELP')[0].startswith(b'MYCONF <subcommand>'), 'the help has the name to type')
    c('FETCH', 'k')
    equal((c('LATENCY', 'HISTOGRAM', 'fetch')[::2], c('LATENCY', 'HISTOGRAM', 'get')), ([b'get'], []))
    # ACL rules keep the original names.
    true({b'flushdb', b'config|get'} <= set(c('ACL', 'CAT', 'dangerous')), 'ACL CAT leaves one out')
    equal(c('ACL', 'SETUSER', 'u', '+flushdb', '+get'), b'OK')
    equal(c.call('ACL', 'SETUSER', 'u', '+fetch')[0], '-')


@suite.test
def config_set_and_rewrite(t):
    s = t.start(start=False)
    conf = os.path.join(s.dir, 'rewrite.conf')
    s.port = servers.free_port()
    with open(conf, 'w') as f:
        f.write('# a comment that stays\nport %d\nsave ""\nmaxmemory 10mb\n# another\nhz 10\n' % s.port)
    s.config, s.defaults = conf, False
    s.start()
    with s.conn() as c:
        equal(c.call('CONFIG', 'SET', 'maxmemory', '20mb', 'maxmemory-policy', 'allkeys-lru'), ('+', b'OK'))
        equal(c.call('CONFIG', 'SET', 'maxmemory', '30mb', 'no-such', '1')[0], '-')
        equal(c('CONFIG', 'GET', 'maxmemory')[1], b'%d' % (20 << 20), 'a failed CONFIG SET changes nothing')
        equal(c.call('CONFIG', 'SET', 'port', 'x')[0], '-')
        equal(c.call('CONFIG', 'SET', 'requirepass', 'p"w \\'), ('+', b'OK'))
        c('AUTH', 'p"w \\')
        equal(c.call('CONFIG', 'REWRITE'), ('+', b'OK'))
    with open(conf) as f:
        text = f.read()
    true('# a comment that stays' in text and '# another' in text, 'comments stay: ' + text)
    true(re.search(r'^maxmemory (20mb|20971520)$', text, re.M), text)
    s.process.send_signal(signal.SIGTERM)
    equal(s.process.wait(60), 0)
    s.process = None
    s.start()
    with s.conn() as c:
        equal(c.call('AUTH', 'p"w \\'), ('+', b'OK'), 'the rewritten password')
        equal(c('CONFIG', 'GET', 'maxmemory')[1], b'%d' % (20 << 20))
        equal(c('CONFIG', 'GET', 'maxmemory-policy')[1], b'allkeys-lru')


@suite.test
def config_resetstat(t):
    c = t.server.conn()
    for i in range(10):
        c('SET', 'k', i)
    true(b'cmdstat_set:calls=1' in c('INFO', 'commandstats') or b'cmdstat_set:' in c('INFO', 'commandstats'),
         'statistics')
    equal(c.call('CONFIG', 'RESETSTAT'), ('+', b'OK'))
    true(b'cmdstat_set:' not in c('INFO', 'commandstats'), 'cleared')


@suite.test
def version_and_help(t):
    status, out = run_server(t, '--version')
    equal(status, 0)
    status, out = run_server(t, '--help')
    if not t.server.is_weft:
        raise Skip('only weft\'s --help names every directive')
    equal(status, 0)
    confs = stock_confs()
    for name in sorted({d for p in confs for d in directives(p)} - {'include'}):
        true(name in out, '--help names %s' % name)


@suite.test
def identity(t):
    """Clients choose code paths by redis_version."""
    info = t.server.info()
    true(info['redis_version'].startswith('8.4.' if t.server.is_weft else '8.0.'), info['redis_version'])
    equal(info['redis_mode'], 'standalone')
    if t.server.is_weft:
        with open(os.path.join(servers.ROOT, 'src/base/version.h')) as f:
            true('#define WEFT_VERSION "%s"' % info['weft_version'] in f.read(), info['weft_version'])
        equal(t.server.version, 'weft v=%(weft_version)s redis=%(redis_version)s commit=%(weft_commit)s' % info)
        equal(info['tcp_port'], str(t.server.port))


@suite.test
def an_idle_server_sleeps(t):
    """It wakes for its timers only. What that costs is measured by bench/stalls.py."""
    s = t.start(['--hz', '10'], shards=2)
    keep = [s.conn() for _ in range(20)]
    s.settle()
    began, before = time.monotonic(), int(s.info('stats')['eventloop_cycles'])
    time.sleep(1)
    cycles = int(s.info('stats')['eventloop_cycles']) - before
    true(cycles <= 20 + 40 * (time.monotonic() - began), '%d iterations of the event loops' % cycles)
    for c in keep:
        c.close()


if __name__ == '__main__':
    suite.main()
