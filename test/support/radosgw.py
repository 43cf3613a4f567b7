"""A real S3 server for tests: Ceph's gateway with one monitor and one OSD, from Debian's packages, on loopback.

    gateway = Gateway()
    t.start(args=['--archive-url', gateway.bucket('name')], env=gateway.env)

All its state is in a private folder, and it ends with the test program. `durable`: the OSD has its data on the disk and
may be killed; else in memory, up to `memory_bytes`."""
import contextlib
import datetime
import glob
import hashlib
import hmac
import http.client
import json
import os
import random
import shutil
import signal
import subprocess
import tempfile
import threading
import time
import uuid

from harness import Skip, true, wait_until
import server as servers

KEY, SECRET, KMS_KEY = 'weft-test', 'of/this+test', 'key-1'
PORTS = 16

CONFIG = '''[global]
fsid = {fsid}
mon_host = [v2:127.0.0.1:{port2}/0]
public_network = 127.0.0.0/8
cluster_network = 127.0.0.0/8
ms_bind_port_min = {port3}
ms_bind_port_max = {last}
ms_bind_msgr1 = false
ms_async_op_threads = 1
ms_max_backoff = 0.5
auth_cluster_required = none
auth_service_required = none
auth_client_required = none
ms_mon_client_mode = crc
ms_mon_cluster_mode = crc
ms_mon_service_mode = crc
run_dir = {dir}
crash_dir = {dir}
admin_socket = {dir}/$name.$pid.asok
log_file = {dir}/$name.log
mon_cluster_log_file = {dir}/cluster.log
keyring = {dir}/keyring
osd_pool_default_size = 1
osd_pool_default_min_size = 1
osd_pool_default_pg_num = 1
osd_pool_default_pgp_num = 1
osd_pool_default_pg_autoscale_mode = off
osd_crush_chooseleaf_type = 0
mon_data_avail_crit = 1
mon_data_avail_warn = 1
debug_rgw = 0/0
debug_rocksdb = 0/0
[mon]
mon_data = {dir}/mon
mon_initial_members = a
mon_osd_crush_smoke_test = false
paxos_propose_interval = 0.02
paxos_min_wait = 0.02
[osd]
osd_data = {dir}/osd
osd_objectstore = {store}
memstore_device_bytes = {memory_bytes}
bluestore_block_size = 10G
bluestore_cache_autotune = false
bluestore_cache_size = 128M
osd_class_dir = {classes}
osd_class_load_list = *
osd_class_default_list = *
osd_check_max_object_name_len_on_startup = false
osd_op_num_shards = 1
osd_op_num_threads_per_shard = 2
[client]
rgw_frontends = beast endpoint=127.0.0.1:{port} tcp_nodelay=1 ssl_endpoint=127.0.0.1:{port1} {certificate}
rgw_data = {dir}
rgw_thread_pool_size = 16
rgw_enable_apis = s3
rgw_run_sync_thread = false
rgw_dynamic_resharding = false
rgw_override_bucket_index_max_shards = 1
rgw_gc_max_objs = 1
rgw_lc_max_objs = 1
rgw_data_log_num_shards = 1
rgw_objexp_hints_num_shards = 1
rgw_crypt_s3_kms_backend = testing
rgw_crypt_s3_kms_encryption_keys = {kms}
'''
DAEMONS = {'mon': ['ceph-mon', '-i', 'a'], 'osd': ['ceph-osd', '-i', '0'], 'rgw': ['radosgw', '-n', 'client.rgw']}
BENCH = os.path.join(servers.ROOT, 'build', 'weft-bench')


class Gateway:
    def __init__(self, durable=False, memory_bytes=2 << 30):
        if not shutil.which('radosgw'):
            raise Skip('no radosgw: tools/deps.sh s3')
        self.dir = tempfile.mkdtemp(prefix='weft-test-')
        servers._folders.add(self.dir)
        self.port = port = servers.free_port(PORTS)
        self.daemons = {}
        self.env = {'AWS_ACCESS_KEY_ID': KEY, 'AWS_SECRET_ACCESS_KEY': SECRET, 'AWS_SESSION_TOKEN': '',
                    'AWS_REGION': 'us-east-1', 'AWS_CA_BUNDLE': '', 'AWS_EC2_METADATA_DISABLED': 'true'}
        fsid, osd = str(uuid.uuid4()), str(uuid.uuid4())
        with open(self.path('ceph.conf'), 'w') as f:
            f.write(CONFIG.format(
                dir=self.dir, fsid=fsid, port=port, port1=port + 1, port2=port + 2, port3=port + 3,
                last=port + PORTS - 1, store='bluestore' if durable else 'memstore', memory_bytes=memory_bytes,
                classes=glob.glob('/usr/lib/*/rados-classes')[0], kms=KMS_KEY + '=' + 'a' * 43 + '=',
                certificate='ssl_certificate=%s ssl_private_key=%s' % (self.path('s3.crt'), self.path('s3.key'))))
        for name in 'mon', 'osd':
            os.mkdir(self.path(name))
        self.run(os.path.join(servers.ROOT, 'test', 'certificates.sh'), self.dir, 's3')
        self.run('ceph-authtool', '--create-keyring', 'keyring', '--gen-key', '-n', 'mon.', '--cap', 'mon', 'allow *')
        self.run('monmaptool', '--create', '--fsid', fsid, '--addv', 'a', '[v2:127.0.0.1:%d]' % (port + 2), 'monmap')
        self.run('ceph-mon', '--mkfs', '-i', 'a', '--monmap', 'monmap', '--keyring', 'keyring')
        self.start('mon')
        self.run('ceph', 'osd', 'new', osd, '0')
        self.run('ceph-osd', '-i', '0', '--mkfs', '--osd-uuid', osd)
        self.start('osd')
        wait_until(lambda: ' boot' in self.text('cluster.log'), 60, 'the OSD is up')
        self.run('radosgw-admin', '-n', 'client.rgw', 'user', 'create', '--uid=test', '--display-name=test',
                 '--access-key=' + KEY, '--secret-key=' + SECRET)
        self.start('rgw')
        self.wait_up()

    def path(self, name):
        return os.path.join(self.dir, name)

    def text(self, name):
        with open(self.path(name), 'a+', errors='replace') as f:
            f.seek(0)
            return f.read()

    def _how(self):
        return {'cwd': self.dir, 'env': dict(os.environ, CEPH_CONF=self.path('ceph.conf'), CEPH_ARGS=''),
                'stdin': subprocess.DEVNULL, 'stderr': subprocess.STDOUT}

    def run(self, *words):
        done = subprocess.run(words, stdout=subprocess.PIPE, timeout=120, **self._how())
        if done.returncode:
            raise servers.ServerFailed('%s: %s' % (' '.join(words), done.stdout.decode(errors='replace')))

    def start(self, *names):
        for name in names:
            with open(self.path(name + '.out'), 'ab') as out:
                self.daemons[name] = subprocess.Popen([*DAEMONS[name], '-f'], stdout=out, **self._how())
            servers._running.add(self.daemons[name])

    def kill(self, *names):
        for name in names:
            process = self.daemons.pop(name)
            process.kill()
            process.wait()
            servers._running.discard(process)

    def wait_up(self):
        def answers():
            for name, process in self.daemons.items():
                if process.poll() is not None:
                    raise servers.ServerFailed('%s has ended: %s' % (name, self.text(name + '.out')[-2000:]))
            try:
                return self.ask('GET', '/')[0] == 200
            except (OSError, http.client.HTTPException):
                return False
        wait_until(answers, 120, 'the gateway answers', 0.05)

    def ask(self, method, path, query=''):
        """(status, fields, body). `query`: escaped and sorted."""
        now = datetime.datetime.now(datetime.timezone.utc).strftime('%Y%m%dT%H%M%SZ')
        scope = now[:8] + '/us-east-1/s3/aws4_request'
        fields = {'host': '127.0.0.1:%d' % self.port, 'x-amz-content-sha256': 'UNSIGNED-PAYLOAD', 'x-amz-date': now}
        request = [method, path, query, *('%s:%s' % x for x in fields.items()), '', ';'.join(fields),
                   'UNSIGNED-PAYLOAD']
        text = '\n'.join(['AWS4-HMAC-SHA256', now, scope, hashlib.sha256('\n'.join(request).encode()).hexdigest()])
        key = ('AWS4' + SECRET).encode()
        for part in [*scope.split('/'), text]:
            key = hmac.digest(key, part.encode(), 'sha256')
        fields['authorization'] = 'AWS4-HMAC-SHA256 Credential=%s/%s,SignedHeaders=%s,Signature=%s' % (
            KEY, scope, ';'.join(fields), key.hex())
        connection = http.client.HTTPConnection('127.0.0.1', self.port, timeout=60)
        try:
            connection.request(method, path + '?' * bool(query) + query, headers=fields)
            answer = connection.getresponse()
            return answer.status, answer.headers, answer.read()
        finally:
            connection.close()

    def bucket(self, name, prefix='', tls=False):
        """Makes it; returns its address."""
        status, _, body = self.ask('PUT', '/' + name)
        assert status == 200, body
        return 's3://%s/%s?endpoint=%s://127.0.0.1:%d' % (name, prefix, 'https' if tls else 'http', self.port + tls)


def outages(g, rng, await_more, is_long):
    """Each in turn."""
    def killed(*names):
        g.kill(*names)
        await_more('failed_requests')
        g.start(*names)

    def stopped(name, seconds):
        g.daemons[name].send_signal(signal.SIGSTOP)
        time.sleep(seconds)
        g.daemons[name].send_signal(signal.SIGCONT)
    yield lambda: killed('rgw')
    yield lambda: stopped('rgw', rng.uniform(1, 15) if is_long else 1.5)
    yield lambda: stopped('osd', rng.uniform(1, 15) if is_long else 1.5)
    if is_long:
        yield lambda: killed('mon', 'osd', 'rgw')


def play_outages(g, servers_asked, rounds, is_long):
    """The first of the servers has its archive in the gateway. All are asked alike: that is work, too."""
    def await_more(name):
        def look():
            return [int(server.info('archive').get('archive_' + name, 0)) for server in servers_asked][0]
        before = look()
        wait_until(lambda: look() > before, 120, name + ' grows', 0.2)
    rng = random.Random(1)
    for _ in range(rounds):
        for outage in outages(g, rng, await_more, is_long):
            await_more('newest_time_ms')
            time.sleep(rng.random())
            outage()
            g.wait_up()


@contextlib.contextmanager
def load_on(s, rate):
    """So many requests a second, whatever the server does, in runs of a second. Gives the p99 of each, in us."""
    def run():
        while not over.is_set():
            done = subprocess.run([*words, '--seed', str(len(p99s_us))], stdout=subprocess.PIPE)
            p99s_us.append(json.loads(done.stdout)['run']['latency_us']['p99'] if done.returncode == 0 else None)
    words = [BENCH, '--port', str(s.port), '--connections', '8', '--open-rate', str(rate), '--duration', '1',
             '--mix', 'set:2,get:2,incr:1,hset:1,zadd:1', '--keys', '2000', '--json', '--quiet']
    p99s_us, over, thread = [], threading.Event(), threading.Thread(target=run)
    thread.start()
    try:
        yield p99s_us
    finally:
        over.set()
        thread.join()
    true(p99s_us and None not in p99s_us, 'a client has failed')
