#!/usr/bin/python3
"""LOAD on a standalone server."""
import os
import pathlib
import re
import struct
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import samples  # noqa: E402
import web  # noqa: E402
from cluster import end, member_args  # noqa: E402
from harness import Suite, equal, true, wait_for  # noqa: E402
from homes import local_size, wait_said  # noqa: E402
from loads import (expect_closed, library, load, load_a_part, rdb_file, rdb_library, rdb_string,  # noqa: E402
                   rdb_strings, rests_in, stage, status, upload)
from queries import call, fails, info, wait_info  # noqa: E402
from resp import plain  # noqa: E402
from server import PATIENCE_S, free_port  # noqa: E402

suite = Suite('load-single', spread=True)
SINGLE = ['--topology', 'single']
SMALL = rdb_file(rdb_library('new') + rdb_strings(100))


def run_once(s, *args):
    done = subprocess.run([*s.command(), *map(str, args)], capture_output=True, timeout=PATIENCE_S, cwd=s.dir)
    return done.returncode, (done.stdout + done.stderr).decode()


def crash(s):
    s.kill()
    return s.start().conn()


@suite.test
def all_types_replace_the_old_data_and_survive_a_crash(t):
    source = t.start(SINGLE)
    c = source.conn()
    samples.fill_all_types(c, 300)
    c('JSON.SET', 'document', '$', '{"a":[1,2]}')
    c('BF.ADD', 'filter', 'x')
    c('FUNCTION', 'LOAD', library('new'))
    digest = c('DEBUG', 'DIGEST')
    end(source, True)
    equal(run_once(source, '--export', 'out.rdb')[0], 0)
    data = pathlib.Path(source.dir, 'out.rdb').read_bytes()
    for args in (SINGLE, ['--save', '3600 1']):
        s = t.start(args)
        c = s.conn()
        c.pipeline([('SELECT', 9), ('SET', 'old', 1), ('FUNCTION', 'LOAD', library('old'))])
        upload(c, data[:-1] + bytes([data[-1] ^ 1]))
        true('checksum' in rests_in(c, 'failed')['error'], 'the checksum is verified')
        equal([load(c, data)['number'] for _ in range(2)], [1, 2])
        done = status(c)
        c = crash(s)
        equal((c('DEBUG', 'DIGEST'), c('FCALL', 'new', 0), status(c)), (digest, 7, {**done, 'source': ''}))
        fails(c.call('FCALL', 'old', 0), 'ERR', 'not found')


@suite.test
def a_bad_file_changes_nothing(t):
    c = t.start([*SINGLE, '--maxmemory', '8mb']).conn()
    c('SET', 'old', 1)
    good = rdb_library('new') + rdb_strings(3)
    for data, cause in ((b'no RDB file at all', 'RDB'), (b'R', 'end of file'), (SMALL[:-20], 'end of file'),
                        (SMALL + b'*1\r\n', 'AOF'), (rdb_file(good + b'\xfe\x20' + good), 'databases'),
                        (rdb_file(good + b'\x02\1s\2\1a\1a'), 'damaged'),
                        (rdb_file(good + b'\x07\1m\x81' + b'\x11' * 8 + b'\0'), 'module'),
                        (rdb_file(b'\xfa' + rdb_string(b'weft-share') + b'\x011' + good), 'share'),
                        (rdb_file(rdb_strings(90, bytes(100_000))), 'maxmemory')):
        load_id = upload(c, data)
        error = rests_in(c, 'failed')['error']
        true(cause in error, '%r is in %r' % (cause, error))
        fails(c.call('LOAD', 'START', load_id), 'ERR', cause)
    load_id = stage(c, rdb_file(rdb_strings(60, bytes(100_000))))
    c('CONFIG', 'SET', 'maxmemory', '5mb')
    fails(c.call('LOAD', 'START', load_id), 'ERR', 'maxmemory')
    c('LOAD', 'ABORT')
    equal((c('KEYS', '*'), c('FUNCTION', 'LIST'), rests_in(c, 'none')['number']), ([b'old'], [], 0))


@suite.test
def the_estimate_of_memory_is_close(t):
    c = t.start().conn()
    lists = b''.join(b'\1' + rdb_string(b'%d' % i) + b'\x08' + rdb_string(bytes(50)) * 8 for i in range(10_000))
    for items in (rdb_strings(40_000, bytes(100)), lists):
        load_id = stage(c, rdb_file(items))
        c('CONFIG', 'SET', 'maxmemory', '2mb')
        estimate = int(re.search(rb'about (\d+)', c.call('LOAD', 'START', load_id)[1])[1])
        c.pipeline([('CONFIG', 'SET', 'maxmemory', 0), ('LOAD', 'START', load_id)])
        rests_in(c, 'done')
        used = int(info(c)['used_memory_dataset'])
        true(0.85 * used < estimate < 1.15 * used, '%d is close to %d' % (estimate, used))


@suite.test
def wrong_requests_are_refused(t):
    c = t.start().conn()
    replaced, load_id = c('LOAD STAGE UPLOAD 9'), c('LOAD STAGE UPLOAD 3')
    for words, cause in ((('STAGE', 'UPLOAD', 0), 'range'), (('STAGE', 'UPLOAD', 1 << 62), 'does not fit'),
                         (('STAGE', 'TAPE', 1), 'syntax'), (('DATA', replaced, 0, 'x'), 'no load with this ID'),
                         (('DATA', load_id, 1, 'x'), 'offset is 0'), (('DATA', load_id, 0, 'four'), 'exceeds'),
                         (('START', load_id), 'not staged')):
        fails(c.call('LOAD', *words), 'ERR', cause)
    fails(c.call('EVAL', "return redis.call('LOAD', 'ABORT')", 0), 'ERR', 'not allowed')
    c('REPLICAOF', '127.0.0.1', t.start().port)
    fails(c.call('LOAD STAGE UPLOAD 9'), 'ERR', 'replica')
    c('ACL SETUSER default -@dangerous')
    fails(c.call('LOAD ABORT'), 'NOPERM')


@suite.test
def expired_keys_are_left_out_and_a_repeated_key_keeps_its_last_value(t):
    c = t.start().conn()
    load(c, rdb_file(b'\1\1l\1\1a' + b'\1\1l\1\1b' + b'\xfc' + struct.pack('<Q', 1000) + rdb_strings(1)))
    equal((c('KEYS *'), c('LRANGE l 0 -1')), ([b'l'], [b'b']))


@suite.test
def no_client_or_replica_sees_a_part(t):
    s = web.start(t, *SINGLE, '--notify-keyspace-events', 'KEAn')
    c, blocked, watching, queued, tracking, listening = (s.conn() for _ in range(6))
    c('SET', 'old', 1)
    replica = t.start(['--replicaof', '127.0.0.1', s.port])
    wait_info(replica, master_link_status='up')
    blocked.send([('BLPOP', 'queue', 0)])
    watching('WATCH', 'new:1')
    queued.pipeline([('MULTI',), ('GET', 'new:0')])
    tracking.pipeline([('HELLO', 3), ('CLIENT', 'TRACKING', 'ON'), ('GET', 'old')])
    listening('PSUBSCRIBE', '*')
    wait_info(s, blocked_clients='1')

    held = load_a_part(c)
    expect_closed(s)
    fails(blocked.read(), 'LOADING')
    fails(queued.call('EXEC'), 'EXECABORT', 'LOADING')
    equal(plain(tracking.read()), [b'invalidate', None])
    fails(c.call('LOAD STAGE UPLOAD 9'), 'ERR', 'another load')
    wait_info(replica, master_link_status='down')
    true(local_size(replica) in (1, held['total_keys']), 'the replica keeps a whole state')
    equal([web.ask(s, '/health/' + name).status for name in ('live', 'ready', 'cluster')], [200] * 3)
    equal(s.info()['loading'], '1')
    c('CONFIG', 'SET', 'shards', 3)
    for _ in range(3):
        expect_closed(s)

    c('CLIENT', 'UNPAUSE')
    equal(rests_in(c, 'done')['keys'], held['total_keys'])
    equal(plain(watching.pipeline([('MULTI',), ('EXEC',)])[1]), None)
    equal(listening('PING'), [b'pong', b''])
    wait_for(lambda: local_size(replica), held['total_keys'])


@suite.test
def an_interrupted_load_stays_closed_until_the_operator_acts(t):
    for args in (SINGLE, ['--save', '3600 1']):
        s = t.start(args)
        held = load_a_part(s.conn())
        end(s, args != SINGLE)
        for more in (['--export', 'out.rdb'], ['--topology', 'custom', *member_args(1, free_port())],
                     ['--replicaof', '127.0.0.1', free_port()]):
            code, said = run_once(s, *more)
            true(code == 1 and 'a LOAD has begun' in said, said)
        true(not os.path.exists(os.path.join(s.dir, 'out.rdb')), 'nothing is exported')
        c = s.start().conn()
        equal(rests_in(c, 'interrupted')['id'], held['id'])
        upload(c, b'bad')
        equal(rests_in(c, 'failed')['access'], 'none')
        expect_closed(s)
        if args == SINGLE:
            equal(load(c, SMALL)['number'], held['number'] + 1)
        else:
            c('LOAD', 'ABORT')
            rests_in(c, 'none')
        equal(crash(s)('DBSIZE'), 100 if args == SINGLE else 0)


@suite.test
def a_save_keeps_the_last_whole_rdb_file(t):
    s = t.start(['--save', '3600 1', '--save-rdb', 'yes'])
    c = s.conn()
    c('SAVE')
    wait_said(s, b'weft.rdb: 0.0 MB')
    load_a_part(c)
    path = pathlib.Path(s.dir, 'weft-data', 'weft.rdb')
    before = path.read_bytes()
    c('CONFIG', 'SET', 'save', '1 1')
    wait_said(s, b'weft.rdb: a LOAD has begun')
    true(path.read_bytes() == before, 'the file is unchanged')
    c.pipeline([('LOAD', 'ABORT'), ('CLIENT', 'UNPAUSE')])
    rests_in(c, 'none')
    equal(call(s, 'DBSIZE'), 0)


if __name__ == '__main__':
    suite.main()
