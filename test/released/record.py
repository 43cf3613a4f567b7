#!/usr/bin/python3
"""Writes the fixtures of a release. This is run once, with that release's programs; see docs/testing.md.

    test/released/record.py --server RELEASE/build/weft-server
"""
import glob
import json
import os
import re
import tarfile
import tempfile
import time

import history
import names
import stored
from cluster import Cluster
from harness import Suite, true, wait_until

suite = Suite('record the fixtures of a release')
DURABLE = ['--appendonly', 'yes', '--appendfsync', 'always']


def play(server, commands):
    with server.conn() as c:
        for command in commands:
            c(*command)


def write_expected(name, lines):
    with open(os.path.join(stored.FIXTURES, name), 'w') as file:
        file.writelines(line + '\n' for line in lines)


def pack(name, directory, member):
    def anonymous(entry):
        entry.uid, entry.gid, entry.uname, entry.gname = 0, 0, '', ''
        return entry

    with tarfile.open(os.path.join(stored.FIXTURES, name + '.tar.xz'), 'w:xz') as archive:
        archive.add(os.path.join(directory, member), member, filter=anonymous)


def save(server):
    wait_until(lambda: server.info()['rdb_bgsave_in_progress'] == '0', 10, 'no snapshot is being written')
    play(server, [['SAVE']])


def let_the_archive_catch_up():
    time.sleep(3)


@suite.test
def snapshot(t):
    s = t.start(['--save-rdb', 'yes'], shards=2)
    play(s, history.CREATE + history.CHANGE + history.CHANGE_ALONE)
    save(s)
    write_expected('snapshot.jsonl', stored.contents(s))
    s.kill()
    pack('snapshot', s.dir, 'weft-data')


@suite.test
def wal(t):
    s = t.start(DURABLE, shards=2)
    play(s, history.CREATE + history.CHANGE + history.CHANGE_ALONE)
    write_expected('wal.jsonl', stored.contents(s))
    s.kill()
    pack('wal', s.dir, 'weft-data')


@suite.test
def snapshot_wal_and_archive(t):
    """The archive gets a full snapshot in several objects, and then the WAL of two processes."""
    with tempfile.TemporaryDirectory() as directory:
        os.mkdir(directory + '/bucket')
        s = t.start(DURABLE, shards=2)
        play(s, history.CREATE)
        save(s)
        s.args += ['--archive-url', f'file://{directory}/bucket', '--archive-object-size', '16384',
                   '--archive-grace', '4s']  # so that the WAL is soon merged into packs
        s.restart()
        write_expected('node-earlier.jsonl', stored.contents(s))
        let_the_archive_catch_up()
        write_expected('node-earlier.time', [str(int(time.time()) - 1)])
        play(s, history.CHANGE)
        let_the_archive_catch_up()
        s.restart()
        play(s, history.CHANGE_ALONE)
        write_expected('node.jsonl', stored.contents(s))
        let_the_archive_catch_up()
        s.kill()
        pack('node', s.dir, 'weft-data')
        pack('node-archive', directory, 'bucket')


@suite.test
def cluster(t):
    """Both members are killed during a partition, each with writes that only its own WAL has."""
    with tempfile.TemporaryDirectory() as directory:
        os.mkdir(directory + '/bucket')
        with Cluster(t, 2, DURABLE + ['--shards', 2, '--archive-url', f'file://{directory}/bucket']) as members:
            one, two = members.nodes[1], members.nodes[2]
            play(one, history.CREATE)
            members.wait_equal()
            save(one)
            play(two, history.CHANGE)
            members.wait_equal()
            let_the_archive_catch_up()
            writer = next(s for s in (one, two) if s.info()['archive_state'] != 'standby')
            write_expected('cluster-archive.jsonl', stored.contents(writer))
            pack('cluster-archive', directory, 'bucket')
            members.network.cut(1, 2)
            for number, s in members.nodes.items():
                play(s, history.APART[number])
                write_expected(f'member-{number}.jsonl', stored.contents(s))
            time.sleep(1)
            for number, s in members.nodes.items():
                pack(f'member-{number}', s.dir, 'weft-data')  # of an idle node: what a kill would leave
            # What the members come to without a restart is also what they must come to after one.
            members.network.heal()
            members.wait_equal()
            true(any('only-on-2' in line for line in stored.contents(one)), 'the partition has healed')
            write_expected('members-merged.jsonl', stored.contents(one))


@suite.test
def public_names(t):
    """The release's source tree is the one that its server was built in."""
    source = os.path.dirname(os.path.dirname(os.path.abspath(t.options.server)))

    def read(path):
        with open(os.path.join(source, path)) as file:
            return file.read()

    page, = glob.glob('docs/**/metrics.md', root_dir=source, recursive=True)  # it has moved since 0.1.0
    found = names.documented_metrics(read(page))
    with names.deployment(t) as servers:
        time.sleep(3)  # for the first samples
        found |= names.commands(servers[0]) | names.info_fields(servers) | names.metrics(servers)
    for row in json.loads(read('src/config/directives.json')):
        for name in filter(None, (row['name'], row.get('alias'), row.get('valkey'))):
            variable = 'WEFT_' + name.upper().replace('-', '_')
            found |= {('file-directive ' if row['kind'] == 'file' else 'directive ') + name, 'variable ' + variable}
            if 'sensitive' in row.get('flags', ()) or name in ('user', 'rename-command'):
                found.add(f'variable {variable}_FILE')
    for program, path, pattern in (('weft-bench', 'bench/options.c', r'\{"([\w-]+)", \w+_argument'),
                                   ('weft-sim', 'sim/main.c', r'\{"([\w-]+)", [01], 0,'),
                                   ('weft-tune', 'tools/tune/main.py', r"\('--([\w-]+)'")):
        found |= {f'{program} --{flag}' for flag in re.findall(pattern, read(path))}
    found |= {'route GET ' + path for path in ('/', '/metrics', '/health/live', '/health/ready')}
    write_expected('names.txt', sorted(found | {'route POST /api/run'}))


if __name__ == '__main__':
    os.makedirs(stored.FIXTURES, exist_ok=True)
    suite.main()
