#!/usr/bin/python3
"""The images that `make image` has built, run by Podman or Docker with limits: `make image-test`.

Containers share this machine's network and listen on loopback. The other architecture runs under qemu-user, which is
mounted into its container. Its tests are skipped if conda-forge's GCC 16 for it is not available."""
import contextlib
import functools
import io
import json
import os
import socket
import ssl
import subprocess
import sys
import tarfile
import tempfile
import threading
import uuid

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), 'support'))
from harness import Skip, Suite, equal, true, wait_until  # noqa: E402
import resp  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('the image')
TOOLS = os.path.join(servers.ROOT, 'tools')
VERSION = servers.version(servers.WEFT).split()[1][len('v='):]
IMAGE = '%s:%s' % (os.environ.get('IMAGE', 'weft'), VERSION)
OTHER, OTHER_MACHINE = ('arm64', 'aarch64') if os.uname().machine == 'x86_64' else ('amd64', 'x86_64')
ET_DYN = 3  # in an ELF header's e_type
LOCKED = '--read-only --cap-drop ALL --security-opt no-new-privileges --cpus 1 --memory 256m --memory-swap 256m'.split()


def engine(*words, check=True):
    got = subprocess.run([os.path.join(TOOLS, 'engine.sh'), *map(str, words)], capture_output=True, timeout=120)
    true(got.returncode == 0 or not check, '%s: %s' % (words, got.stderr.decode()))
    return got


def inspect(what):
    return json.loads(engine('inspect', what).stdout)[0]


class Container:
    """A server that may do nothing but serve. `program`: words that its programs are started with."""

    def __init__(self, *options, image=IMAGE, program=(), args=(), **env):
        self.name, self.port, self.program = 'weft-test-' + uuid.uuid4().hex[:8], servers.free_port(), program
        env = {'WEFT_PORT': self.port, 'WEFT_BIND': '127.0.0.1', 'REDIS_PASSWORD': 'secret', **env}
        self.words = ['run', '--detach', '--name', self.name, '--network', 'host', *LOCKED, *options,
                      *('--env=%s=%s' % pair for pair in env.items()), image, *program[1:], *args]
        if 'podman' in engine('--version').stdout.decode():
            self.words.insert(1, '--read-only-tmpfs=false')  # as Docker and Kubernetes: there is no /tmp
        if program:
            self.words.insert(1, '--entrypoint=' + program[0])

    def __enter__(self):
        engine(*self.words)
        return self

    def __exit__(self, kind, *_):
        if kind:
            print(self.log())
        engine('rm', '--force', '--volumes', self.name)

    def log(self):
        got = engine('logs', self.name)
        return (got.stdout + got.stderr).decode()

    def health(self, *words):
        """By the image's own check."""
        check = self.program or inspect(self.name)['Config']['Healthcheck']['Test'][1:-1]
        got = engine('exec', self.name, *check, '--health', *words, check=False)
        return got.returncode, got.stdout.decode()

    def wait(self):
        wait_until(lambda: self.health()[0] == 0, 60, 'it is healthy', pause_s=0.2)

    def conn(self):
        self.wait()
        c = resp.Conn(self.port)
        true(c.call('PING')[1].startswith(b'NOAUTH'), 'it wants the password')
        c('AUTH', 'secret')
        return c

    def stop(self):
        engine('stop', self.name)
        equal(inspect(self.name)['State']['ExitCode'], 0)


@contextlib.contextmanager
def volume():
    name = engine('volume', 'create').stdout.decode().strip()
    try:
        yield name + ':/data'
    finally:
        engine('volume', 'rm', name)


@contextlib.contextmanager
def certificates():
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run([os.path.join(servers.ROOT, 'test', 'certificates.sh'), folder, 'server'], check=True)
        subprocess.run(['chmod', '-R', 'a+rX', folder], check=True)
        yield folder


def info(c):
    return dict(line.split(':', 1) for line in c('INFO', 'everything').decode().split('\r\n') if ':' in line)


@functools.cache
def has_cross_compiler():
    return subprocess.run([os.path.join(TOOLS, 'peers.sh'), 'gcc-' + OTHER], capture_output=True).returncode == 0


def other_image():
    if not has_cross_compiler():
        raise Skip('GCC 16 for %s is not available' % OTHER)
    return '%s-%s' % (IMAGE, OTHER)


def check_contents(image):
    config = inspect(image)['Config']
    equal((config['User'], list(config['Volumes'])), ('999:999', ['/data']))
    equal(config['Labels']['org.opencontainers.image.version'], VERSION, 'the Dockerfile\'s version')
    name = engine('create', image).stdout.decode().strip()
    archive = tarfile.open(fileobj=io.BytesIO(engine('export', name).stdout))
    engine('rm', '--volumes', name)
    files = {f.name: f for f in archive if f.isfile() and f.size}
    equal({n for n, f in files.items() if f.mode & 0o111 and '.so' not in n},
          {'usr/bin/weft-server', 'usr/bin/weft-admin'})
    for name in 'usr/bin/weft-server', 'usr/bin/weft-admin':
        equal(archive.extractfile(name).read(17)[16], ET_DYN, name + ' is position-independent')
    equal([n for n, f in files.items() if f.mode & 0o6022 or f.uid], [], 'what its user could change or gain')
    packages = {os.path.basename(n) for n in files if n.startswith('var/lib/dpkg/status.d/')}
    true({'libc6', 'libssl3', 'liblua5.1-0-dev'} <= {p.removesuffix('t64') for p in packages}, packages)
    is_debian_12 = archive.extractfile('etc/debian_version').read().startswith(b'12.')
    equal(any(p.startswith('libllhttp') for p in packages), not is_debian_12, 'llhttp')
    equal({n.split('/')[3] for n in files if n.endswith('/copyright')}, packages)
    equal(config['Labels']['org.opencontainers.image.licenses'], 'MIT')
    for path in 'LICENSE', 'README.md', 'docs/reference/configuration.md':
        true('usr/share/doc/weft/' + path in files, path)
    trusted = ssl.create_default_context(
        cadata=archive.extractfile('etc/ssl/certs/ca-certificates.crt').read().decode()).get_ca_certs()
    true(any('Amazon Root CA 1' in str(ca['subject']) for ca in trusted), 'S3\'s authority')
    print('    %s: %.1f MB' % (image, inspect(image)['Size'] / 1e6))


@suite.test
def what_is_inside(t):
    check_contents(IMAGE)


@suite.test
def what_is_inside_for_the_other_architecture(t):
    check_contents(other_image())
    equal(inspect(other_image())['Architecture'], OTHER)


@suite.test
def it_keeps_to_its_limits(t):
    with Container(WEFT_MAXMEMORY='192mb', WEFT_MAXMEMORY_POLICY='allkeys-lru', WEFT_SAVE='') as s:
        c = s.conn()
        equal((info(c)['process_id'], info(c)['total_system_memory']), ('1', str(256 << 20)))
        equal(c('CONFIG', 'GET', 'shards')[1], b'1')
        with open('/proc/%d/status' % inspect(s.name)['State']['Pid']) as f:
            status = dict(line.split(None, 1) for line in f if len(line.split()) > 1)
        true(status['Uid:'].split()[0] != '0' and int(status['CapEff:'], 16) == 0, status)
        for first in range(0, 600000, 1000):
            c.send([['SET', i, 'x' * 1000] for i in range(first, first + 1000)])
            equal({c.read() for _ in range(1000)}, {('+', b'OK')})
        true(int(info(c)['evicted_keys']) > 300000, 'more was written than the container has')
        s.stop()


@suite.test
def io_uring_is_forbidden(t):
    rule = {'names': ['io_uring_setup'], 'action': 'SCMP_ACT_ERRNO'}
    with tempfile.NamedTemporaryFile('w') as profile:
        json.dump({'defaultAction': 'SCMP_ACT_ALLOW', 'syscalls': [rule]}, profile)
        profile.flush()
        with Container('--security-opt', 'seccomp=' + profile.name) as s:
            s.conn()('SET', 'a', 1)
            true('1 shards, epoll' in s.log(), s.log())


@suite.test
def data_outlives_the_container(t):
    for user in ([], ['--user', '1234:0']):
        with volume() as data:
            with Container('--volume', data, *user) as s:
                s.conn()('SET', 'saved', 'at the stop')
                s.stop()
            with Container('--volume', data, *user, args=['redis-server', '--durable']) as s:
                c = s.conn()
                wait_until(lambda: info(c)['aof_rewrite_in_progress'] == '0', 10, 'the log has begun')
                c('SET', 'logged', 'before the kill')
                c('WAITAOF', 1, 0, 0)
                engine('kill', s.name)
                engine('start', s.name)
                equal(s.conn()('MGET', 'saved', 'logged'), [b'at the stop', b'before the kill'])
                s.stop()


@suite.test
def a_folder_that_it_cannot_write_stops_the_start(t):
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o555)
        with Container('--volume', folder + ':/data') as s:
            equal(engine('wait', s.name).stdout, b'1\n')
            true('no write permission for /data' in s.log(), s.log())
        with Container('--volume', folder + ':/data', WEFT_SAVE='') as s:
            s.wait()
            s.stop()


@suite.test
def healthy_with_tls_only(t):
    with certificates() as folder, Container(
            '--volume', folder + ':/tls:ro', WEFT_PORT=0, WEFT_TLS_PORT=servers.free_port(), REDIS_PASSWORD='',
            REDIS_PASSWORD_FILE='/tls/ca.crt', WEFT_TLS_CERT_FILE='/tls/server.crt',
            WEFT_TLS_KEY_FILE='/tls/server.key', WEFT_TLS_CA_CERT_FILE='/tls/ca.crt') as s:
        s.wait()
        s.stop()


def member(number, ports, *options, **more):
    return Container(*options, '--add-host=seeds.test:127.0.0.1', WEFT_CLUSTER_NODE_ID=number,
                     WEFT_CLUSTER_SECRET='shared', WEFT_CLUSTER_PORT=ports[number - 1],
                     WEFT_CLUSTER_SEEDS=','.join('seeds.test:%d' % port for port in ports), **more)


@suite.test
def both_architectures_form_a_cluster(t):
    image = other_image()
    qemu = subprocess.check_output([os.path.join(TOOLS, 'peers.sh'), 'qemu-user'], text=True).strip()
    ports = [servers.free_port(), servers.free_port()]
    with member(1, ports) as first:
        wait_until(lambda: first.health() == (1, 'The node is joining its cluster.\n'), 30, 'it waits for the other')
        equal(first.health('live'), (0, 'OK\n'))
        with member(2, ports, '--volume', '%s/qemu-%s:/qemu:ro' % (qemu, OTHER_MACHINE), '--no-healthcheck',
                    image=image, program=['/qemu', '/usr/bin/weft-server']) as second:
            both = first.conn(), second.conn()
            true(OTHER_MACHINE in info(both[1])['os'], info(both[1])['os'])
            script = 'for i = 1, 1000 do redis.call("INCR", "n") redis.call("SADD", "s", i .. ARGV[1]) end'
            for c in both:
                c('EVAL', script, 0, id(c))
            for c in both:
                wait_until(lambda: (c('GET', 'n'), c('SCARD', 's')) == (b'2000', 2000), 30, 'each has what both wrote')
            second.stop()


def answer_names(sock):
    """A name server for which every name is 127.0.0.1."""
    with contextlib.suppress(OSError):
        while True:
            query, asker = sock.recvfrom(512)
            question = query[12:query.index(0, 12) + 5]
            answer = b'\xc0\x0c\0\1\0\1\0\0\0\1\0\4\x7f\0\0\1' if question[-3] == 1 else b''
            sock.sendto(query[:2] + b'\x81\x80\0\1\0%c\0\0\0\0' % bool(answer) + question + answer, asker)


@suite.test
def a_bucket_is_found_by_dns_and_its_certificate_is_checked(t):
    with socket.socket(type=socket.SOCK_DGRAM) as names, socket.create_server(('127.0.0.1', 0)) as bucket, \
            certificates() as folder:
        try:
            names.bind(('127.0.0.77', 53))
        except PermissionError:
            raise Skip('only root may be a name server')
        threading.Thread(target=answer_names, args=(names,), daemon=True).start()
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(folder + '/server.crt', folder + '/server.key')
        bucket.settimeout(30)
        with Container('--dns', '127.0.0.77', AWS_ACCESS_KEY_ID='a', AWS_SECRET_ACCESS_KEY='b',
                       AWS_EC2_METADATA_DISABLED='true',
                       WEFT_ARCHIVE_URL='s3://b/p?endpoint=https://s3.test:%d' % bucket.getsockname()[1]) as s:
            with contextlib.suppress(OSError):
                tls.wrap_socket(bucket.accept()[0], server_side=True)
            wait_until(lambda: 'unable to get local issuer' in s.log(), 30, 'it does not know the authority')


if __name__ == '__main__':
    suite.main()
