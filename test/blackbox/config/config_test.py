#!/usr/bin/python3
"""CONFIG GET and SET beside a real server: every directive gets every value of a long list, and replies, error
texts and the value afterwards must be equal; and what only a sharded server can get wrong: all shards answer
alike, whoever set what at the same time. Needs a real Redis 8.0 (WEFT_REFERENCE, tools/peers.sh) for the comparison.

What differs on purpose is listed in EXCUSED, with the reason.
"""
import json
import os
import subprocess
import sys
import threading

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(os.path.dirname(HERE)))
sys.path.insert(0, os.path.join(HERE, '..', '..', 'support'))
from harness import Suite, equal, reference, true, wait_until  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('configuration', args=['--enable-protected-configs', 'yes'])

VALUES = '''|yes|no|YES|0|1|-1|2|10|64|65|100|101|512|1000|1001|65535|65536|70000|2147483647|2147483648|4294967295
4294967296|9223372036854775807|9223372036854775808|1k|1KB|3mb|1g|2Gb|50%|100%|101%|-5%|abc|a b|10 10|0777|777|8|a/b
normal|user|local0|debug|warning|relative|absolute|allkeys-lru|everysec|optional|swapdb|ip|hostname|clients|panic
save nosave|nosave now|A|KEA|xyz|Ex|KEAmn|gKmE|nmKEx|normal 0 0 0|replica 1mb 1kb 5 pubsub 5 6 7|0 200 800|50 99
50.12345678 0|1 2 3 4|{title} {port}|{titl}|{title|title}|-host.name|host_name|127.0.0.1|127.0.0.1 -::1|5 |+5|05|1.5'''
VALUES = VALUES.replace('\n', '|').split('|') + [' 5', 'x' * 255, 'x' * 256, 'a\\b']

# Not set here: they would change the servers under the test, or touch the machine.
SKIPPED = set('''dir port bind unixsocket requirepass masterauth maxclients dbfilename locale-collate crash-log-enabled
                 watchdog-period proc-title-template maxmemory timeout latency-monitor-threshold
                 enable-debug-command'''.split())
# Redis applies a floor of its own to the size of a backlog that weft does not have. Both refuse TLS between nodes, each
# with a reason of its own.
EXCUSED = {'repl-backlog-size', 'tls-cluster'}
# What weft's errors list beyond Redis 8.0's. test/scripts/conditions.script compares these values with Redis 8.8.
NEWER_VALUES = {'maxmemory-policy': [(b'volatile-ttl, ', b'volatile-lrm, '), (b'allkeys-random, ', b'allkeys-lrm, ')],
                'notify-keyspace-events': [(b'KEtmdn', b'oc')]}
# Directives of Redis 8.8 and its Bloom module that take effect, with their defaults.
NEWER_DEFAULTS = {'stream-idmp-duration': '100', 'stream-idmp-maxsize': '100',
                  'bf-error-rate': '0.01', 'bf-initial-size': '100', 'bf-expansion-factor': '2'}


def real():
    return reference(('--enable-protected-configs', 'yes'), 'v=8.').conn()


def rows():
    with open(os.path.join(ROOT, 'src', 'config', 'directives.json'), encoding='utf-8') as f:
        return [r for r in json.load(f) if r['kind'] != 'file']


def pairs(c, *patterns):
    got = c('CONFIG', 'GET', *patterns)
    return {k.decode(): v.decode('latin-1') for k, v in zip(got[::2], got[1::2])}


@suite.test
def same_directives(t):
    """Every directive of a real server is here, with its default."""
    port = servers.free_port()
    redis = t.start(['--port', port, '--enable-debug-command', 'yes', *suite.args], port=port, defaults=False,
                    binary=reference(wanted='v=8.').binary)
    theirs, ours = pairs(redis.conn(), '*'), pairs(t.server.conn(), '*')
    own = {r['name'] for r in rows() if r['group'] == 'weft'}
    equal(sorted(set(theirs) - set(ours)), [], 'missing')
    equal(sorted(set(ours) - set(theirs) - own), sorted(NEWER_DEFAULTS), 'extra')
    equal({name: ours[name] for name in NEWER_DEFAULTS}, NEWER_DEFAULTS)
    differ = ['%s: %r, not %r' % (k, ours[k], theirs[k]) for k in sorted(theirs)
              if ours[k] != theirs[k] and k not in ('port', 'dir', 'bind', 'maxclients')]
    true(not differ, 'defaults differ:\n' + '\n'.join(differ))


@suite.test
def same_answers_to_every_value(t):
    a, b = real(), t.server.conn()
    names = sorted(set(pairs(a, '*')) - SKIPPED)
    compared = 0
    problems = []
    for name in names:
        for value in VALUES:
            if (name, value) == ('notify-keyspace-events', 'no'):  # two event classes since Redis 8.2
                continue
            wanted, got = a.call('CONFIG', 'SET', name, value), b.call('CONFIG', 'SET', name, value)
            compared += 1
            if wanted[0] == '-' and b'modified Jemalloc' in wanted[1]:  # Debian's build lacks what Redis's own has
                equal(got, ('+', b'OK'), name)
                b('CONFIG', 'SET', name, 'no')
                continue
            for before, newer in NEWER_VALUES.get(name, ()):
                wanted = wanted[0], wanted[1].replace(before, before + newer)
            if name in EXCUSED and got[0] == wanted[0]:
                continue
            now_a, now_b = pairs(a, name).get(name), pairs(b, name).get(name)
            if got != wanted or now_a != now_b:
                problems.append('%s %r: %r -> %r, Redis: %r -> %r' % (name, value, got, now_b, wanted, now_a))
                b.call('CONFIG', 'SET', name, now_a)
    for c in (a, b):
        c('CONFIG', 'SET', 'min-replicas-to-write', 0)  # the next tests write
    true(not problems, '%d of %d differ:\n' % (len(problems), compared) + '\n'.join(problems[:40]))
    true(compared > 10000, '%d compared' % compared)


@suite.test
def same_answers_to_odd_requests(t):
    a, b = real(), t.server.conn()
    before = pairs(b, 'lfu-decay-time')
    for words in (['SET'], ['SET', 'maxmemory'], ['SET', 'maxmemory', '1', 'timeout'], ['SET', 'nosuch', '1'],
                  ['SET', 'NoSuch', '1', 'daemonize', 'yes'], ['SET', 'Daemonize', 'yes'],
                  ['SET', 'hash-max-ziplist-entries', '1', 'hash-max-ziplist-entries', '2'],
                  ['SET', 'hz', '10', 'HZ', '20'], ['SET', 'lfu-decay-time', '5', 'lfu-log-factor', 'x'],
                  ['GET'], ['GET', 'nosuch'], ['GET', 'include'], ['GET', 'MAXMEMORY', 'maxmemory'],
                  ['GET', 'key-load-delay'], ['GET', 'key-load-*'], ['GET', 'lfu*', 'lfu-decay-time'],
                  ['REWRITE', 'x'], ['REWRITE'], ['nosuch'], ['GET', 'hz', 'io-threads', 'hz'],
                  ['GET', 'appendonl?'], ['GET', '[h]z'], ['SET', 'io-threads', '4'], []):
        wanted, got = a.call('CONFIG', *words), b.call('CONFIG', *words)
        if words[:1] == ['GET'] and wanted[0] != '-':  # Redis's order is its hash table's
            wanted, got = sorted(wanted[1]), sorted(got[1])
        equal(got, wanted, 'CONFIG ' + ' '.join(words))
    equal(pairs(b, 'lfu-decay-time'), before, 'nothing of a refused CONFIG SET is left')
    b3 = t.server.conn()
    b3.call('HELLO', '3')
    equal(b3.call('CONFIG', 'GET', 'hz')[0], '%', 'a map in RESP3')


def spread_conns(t, count=24):
    """So many connections that every shard has some."""
    return [t.server.conn() for _ in range(count)]


@suite.spread_test
def every_shard_knows(t):
    conns = spread_conns(t)
    conns[0]('CONFIG', 'SET', 'hash-max-listpack-entries', '77', 'save', '', 'maxmemory', '5gb')
    for c in conns:
        equal(pairs(c, 'hash-max-listpack-entries', 'save', 'maxmemory'),
              {'hash-max-listpack-entries': '77', 'save': '', 'maxmemory': str(5 << 30)})
    conns[-1]('CONFIG', 'SET', 'hash-max-listpack-entries', '128', 'maxmemory', '0')
    for c in conns:
        equal(pairs(c, 'hash-max-listpack-entries')['hash-max-listpack-entries'], '128')


@suite.spread_test
def concurrent_changes_agree(t):
    """Whatever interleaving: afterwards all shards have the same, and it is what somebody set."""
    conns = spread_conns(t, 8)
    errors = []

    def work(c, number):
        try:
            for i in range(200):
                c('CONFIG', 'SET', 'slowlog-max-len', str(1000 * number + i),
                  'client-output-buffer-limit', 'pubsub %d %d %d' % (number, i, number))
        except Exception as e:  # noqa: BLE001
            errors.append(e)
    threads = [threading.Thread(target=work, args=(c, n)) for n, c in enumerate(conns, 1)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    true(not errors, repr(errors))
    seen = {tuple(sorted(pairs(c, 'slowlog-max-len', 'client-output-buffer-limit').items())) for c in spread_conns(t)}
    equal(len(seen), 1, repr(seen))
    true(int(dict(seen.pop())['slowlog-max-len']) % 1000 == 199, 'the last of somebody\'s')
    conns[0]('CONFIG', 'SET', 'slowlog-max-len', '128')


@suite.test
def port_and_bind_move(t):
    s = t.start()
    c = s.conn()
    other = servers.free_port()
    c('CONFIG', 'SET', 'port', other)
    with servers.resp.Conn(other) as moved:
        equal(moved.call('PING'), ('+', b'PONG'))
    try:
        s.conn()
        raise AssertionError('the old port still listens')
    except OSError:
        pass
    equal(c.call('PING'), ('+', b'PONG'), 'clients that were there stay')
    taken = t.server.port
    got = c.call('CONFIG', 'SET', 'hash-max-listpack-entries', '3', 'port', taken)
    true(got[0] == '-' and b"argument 'port') - Unable to listen on this port" in got[1], got)
    equal(pairs(c, 'port', 'hash-max-listpack-entries'), {'port': str(other), 'hash-max-listpack-entries': '512'})
    with servers.resp.Conn(other) as still:
        equal(still.call('PING'), ('+', b'PONG'))
    c('CONFIG', 'SET', 'bind', '127.0.0.1')
    with servers.resp.Conn(other) as still:
        equal(still.call('CONFIG', 'GET', 'bind')[1][1], ('$', b'127.0.0.1'))
    got = c.call('CONFIG', 'SET', 'bind', '203.0.113.7')
    true(got[0] == '-' and b'Failed to bind to specified addresses.' in got[1], got)
    with servers.resp.Conn(other) as still:
        equal(still.call('PING'), ('+', b'PONG'))
    c('CONFIG', 'SET', 'port', s.port)
    equal(s.conn().call('PING'), ('+', b'PONG'))


@suite.test
def guarded_directives(t):
    for allowed, refused in (('no', True), ('local', False), ('yes', False)):
        s = t.start(args=['--enable-protected-configs', allowed])
        with s.conn() as c:
            got = c.call('CONFIG', 'SET', 'dbfilename', 'other.rdb')
            if refused:
                equal(got, ('-', b"ERR CONFIG SET failed (possibly related to argument 'dbfilename') - can't set "
                                 b"protected config"))
            else:
                equal(got, ('+', b'OK'))
        s.stop()
    c = t.server.conn()
    folder = os.path.join(t.server.dir, 'sub')
    os.mkdir(folder)
    equal(c.call('CONFIG', 'SET', 'dir', folder), ('+', b'OK'))
    equal(pairs(c, 'dir'), {'dir': folder})
    equal(c.call('CONFIG', 'SET', 'dir', '/nonexistent'),
          ('-', b"ERR CONFIG SET failed (possibly related to argument 'dir') - No such file or directory"))
    equal(c.call('CONFIG', 'SET', 'dir', '..'), ('+', b'OK'))
    equal(pairs(c, 'dir'), {'dir': t.server.dir})


@suite.test
def rewritten_files_start_again(t):
    """CONFIG REWRITE of a stock-like file: comments stay, a server starts from it and has the same values."""
    s = t.start(start=False)
    path = os.path.join(s.dir, 'weft.conf')
    with open(path, 'w') as f:
        f.write('# the first line\n\nport 1\nhash-max-ziplist-entries 20\n'
                'save 900 1\nsave 300 10\nrename-command FLUSHALL gone\nrequirepass "a b"\n# the last line\n')
    s.config = path
    s.start()
    c = s.conn()
    c('AUTH', 'a b')
    c('CONFIG', 'SET', 'maxmemory', '3gb', 'save', '60 5', 'requirepass', 'new "pass"', 'hz', '50',
      'client-output-buffer-limit', 'replica 1mb 2mb 3')
    equal(c.call('CONFIG', 'REWRITE'), ('+', b'OK'))
    with open(path) as f:
        text = f.read()
    true(text.startswith('# the first line\n'), text)
    for line in ('hash-max-listpack-entries 20', 'save 60 5', 'rename-command FLUSHALL gone', '# the last line',
                 'requirepass "new \\"pass\\""', '# Generated by CONFIG REWRITE', 'maxmemory 3gb', 'hz 50',
                 'client-output-buffer-limit replica 1mb 2mb 3'):
        true(('\n%s\n' % line) in text, '%r is in the file:\n%s' % (line, text))
    true('save 900' not in text and 'hash-max-ziplist' not in text and text.count('\nsave ') == 1, text)
    before = pairs(c, '*')
    s.process.terminate()
    s.process.wait(60)
    again = t.start(config=path, start=False, defaults=False)
    again.dir, again.log_path = s.dir, s.log_path + '.2'
    again.process = None
    with open(again.log_path, 'wb') as log:
        process = subprocess.Popen([t.options.server, path], stdout=log, stderr=subprocess.STDOUT)
    try:
        port = int(before['port'])
        wait_until(lambda: b'eady to accept connections' in open(again.log_path, 'rb').read(), 20, 'it starts again')
        with servers.resp.Conn(port) as c2:
            c2('AUTH', 'new "pass"')
            after = pairs(c2, '*')
            differ = ['%s: %r, was %r' % (k, after[k], before[k]) for k in before if after[k] != before[k]]
            true(not differ, '\n'.join(differ))
    finally:
        process.terminate()
        process.wait(60)
    s.process = None


if __name__ == '__main__':
    suite.main()
