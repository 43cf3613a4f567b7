#!/usr/bin/python3
"""Data directories that are damaged, incomplete, empty, copied or not writable: what weft says, and what it keeps."""
import glob
import os
import shutil
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from data_node import AOF_WITH_X, RDB_WITH_X, Node, write  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from server import PATIENCE_S, free_port  # noqa: E402

suite = Suite('data directory')
SAVED = 'wal; +a; +b; settle; SAVE; +c; SHUTDOWN'
NO_SNAPSHOT = 'that belongs to this WAL segment is missing'


class Directory(Node):
    def start(self, setting, *args):
        super().start(setting, '--bind', '127.0.0.1', *args)

    def files(self, pattern):
        return sorted(glob.glob(os.path.join(self.dir, 'weft-data', pattern)))

    def remove(self, *patterns):
        for pattern in patterns:
            true(self.files(pattern), 'there is ' + pattern)
            for path in self.files(pattern):
                os.remove(path)

    def contents(self, pattern='*.log'):
        found = {}
        for path in self.files(pattern):
            with open(path, 'rb') as f:
                found[os.path.basename(path)] = f.read()
        return found

    def log(self):
        return self.server.log().decode()

    def run_to_end(self, status, *args):
        """The output of a start that is expected to exit."""
        self.server.args = ['--dir', self.dir, '--bind', '127.0.0.1', *args]
        write(self.server.log_path, b'')
        self.server.launch()
        try:
            equal(self.server.process.wait(PATIENCE_S), status, self.log())
        finally:
            self.server.kill()
        return self.log()

    def backup(self):
        path = os.path.join(self.server.dir, 'backup.rdb')
        write(path, RDB_WITH_X)
        return path

    def obey_permissions(self):
        if os.getuid() == 0:
            self.server.prefix = ['setpriv', '--bounding-set', '-dac_override,-dac_read_search', '--inh-caps', '-all']


def has(text, *parts):
    for part in parts:
        true(part in text, '%r in %r' % (part, text))


def flip(path, at):
    with open(path, 'r+b') as f:
        f.seek(at)
        byte = f.read(1)[0]
        f.seek(at)
        f.write(bytes([byte ^ 1]))


def as_first_segment(node):
    """Gives the oldest segment the name that it has when it is the first of its run."""
    path = node.files('*.log')[0]
    os.rename(path, path.rsplit('-', 1)[0] + '-0.log')


@suite.test
def a_missing_snapshot_stops_the_start(t):
    for steps in (SAVED, 'wal; +a; SHUTDOWN', 'rules; +a; SHUTDOWN'):
        node = Directory(t).play(steps)
        snapshot, = node.files('*.image')
        os.rename(snapshot, os.path.join(node.dir, 'away'))
        segments = node.contents()
        for args in (['--durable'], [], ['--repair', 'yes'], ['--export', 'out.rdb']):
            has(node.run_to_end(1, *args), NO_SNAPSHOT, '--import FILE')
        equal(node.contents(), segments)
        os.rename(os.path.join(node.dir, 'away'), snapshot)
        equal(node.play('wal').keys(), 'abc' if steps == SAVED else 'a')


@suite.test
def either_proof_of_a_snapshot_is_enough(t):
    node = Directory(t).play(SAVED)
    node.remove('*.image')
    as_first_segment(node)
    has(node.run_to_end(1, '--durable'), NO_SNAPSHOT)
    node = Directory(t).play('wal; +a; settle; SAVE')
    wait_until(lambda: len(node.files('*.log')) == 1, PATIENCE_S, 'older segments are deleted')
    node.play('SHUTDOWN').remove('*.image', 'mode')     # release 0.1.0 writes no mode
    has(node.run_to_end(1, '--durable'), NO_SNAPSHOT)


@suite.test
def an_older_snapshot_does_not_hide_the_loss(t):
    node = Directory(t).play('rules; +a; SHUTDOWN')
    older = {**node.contents(), **node.contents('*.image')}
    node.play('rules; +b; SHUTDOWN').remove('*.image')
    for name, content in older.items():
        write(os.path.join(node.dir, 'weft-data', name), content)
    has(node.run_to_end(1), NO_SNAPSHOT)


@suite.test
def segments_that_a_crash_may_have_left_are_set_aside(t):
    node = Directory(t).play(SAVED)
    node.remove('*.image', 'mode')
    as_first_segment(node)
    segments = node.contents()
    equal(node.play('wal; +d; settle; SAVE').keys(), 'd')
    has(node.log(), 'WAL segments but no snapshot', node.files('set-aside-*')[0])
    equal(node.contents('set-aside-*/weft-data/*'), segments)
    equal(node.play('SHUTDOWN; wal').keys(), 'd')
    true('no snapshot' not in node.log(), 'it warns once')


@suite.test
def a_crash_while_an_old_wal_is_set_aside(t):
    node = Directory(t)
    node.dir = node.directory('d[a]*')
    node.play(SAVED + '; off; SHUTDOWN')
    folder = os.path.join(node.dir, 'weft-data')
    for path in glob.glob(glob.escape(folder) + '/set-aside-*/weft-data/*.log'):
        shutil.move(path, folder)
    equal(node.play('off').keys(), '')
    has(node.log(), 'WAL segments but no snapshot')


@suite.test
def an_archive_makes_up_for_a_missing_snapshot(t):
    node = Directory(t)
    archive = 'wal --archive-url file://' + node.directory('archive')
    node.play(archive + '; +a; settle; SAVE; +b; SHUTDOWN').remove('*.image')
    segments = node.contents()
    equal(node.play(archive).keys(), 'ab')
    equal(node.contents('set-aside-*/weft-data/*'), segments)


@suite.test
def an_import_needs_a_take_over_only_for_the_archive_of_another_directory(t):
    node, other = Directory(t), Directory(t)
    url = 'file://' + node.directory('archive')
    node.play('wal --archive-url %s; +a; SHUTDOWN' % url)
    has(other.run_to_end(1, '--archive-url', url, '--import', node.backup()), '--archive-take-over yes')
    equal(node.play('wal --archive-url %s --import %s; SAVE' % (url, node.backup())).keys(), 'x')
    node.play('SHUTDOWN').remove('*.log')
    node.run_to_end(1, '--port', '0')    # a start without the option
    has(node.run_to_end(1, '--archive-url', url, '--import', node.backup()), '--archive-take-over yes')
    equal(node.play('wal --archive-url %s --import %s --archive-take-over yes' % (url, node.backup())).keys(), 'x')


def import_x(node, setting, *args):
    return node.play('%s --import %s %s' % (setting, node.backup(), ' '.join(args)))


@suite.test
def an_import_acts_once(t):
    member = '--cluster-node-id 1 --cluster-port %d --cluster-secret shared --cluster-start-wait-ms 0' % free_port()
    for setting, args, end in (('wal', '', 'SIGKILL'), ('rules', '', 'SHUTDOWN'), ('off', '', 'SHUTDOWN SAVE'),
                               ('rules', '--import-share 1/1', 'SHUTDOWN'), ('wal', member, 'SIGKILL')):
        node = Directory(t)
        import_x(node, setting, args).play('DEL x; +a; ' + end)
        for added in 'a', 'ab':
            equal(import_x(node, setting, args).keys(), added, setting + args)
            has(node.log(), 'Ignoring `import`')
            node.play('+b; ' + end)


@suite.test
def an_import_is_recorded_with_its_data_and_follows_it(t):
    node = Directory(t).play('rules; +a; SHUTDOWN')
    before = node.contents('*')
    import_x(node, 'rules').play('SIGKILL')
    equal(node.contents('*'), before)
    equal(import_x(node, 'rules').keys(), 'x')
    node.play('+b; SHUTDOWN')
    for name, content in before.items():        # a crash came between the record and the snapshot's name
        write(os.path.join(node.dir, 'weft-data', name), content)
    os.remove(node.files('*.image')[-1])
    os.remove(node.files('mode')[0])
    equal(import_x(node, 'rules').keys(), 'x')
    node.dir = node.directory('other')
    node.play('+c; CONFIG SET dir %s; SHUTDOWN' % node.dir)
    equal(import_x(node, 'rules').keys(), 'cx')


@suite.test
def an_imported_file_may_move_or_go_but_not_change(t):
    node = Directory(t)
    path = node.backup()
    node.play('wal --import %s; +a; SHUTDOWN' % path)
    equal(node.play('wal --import %s' % shutil.copy(path, path + '.moved')).keys(), 'ax')
    node.play('SHUTDOWN')
    has(node.run_to_end(0, '--import', path, '--export', path + '.out'), 'Exported 2 keys')
    has(node.run_to_end(0, '--export', path + '.again'), 'Exported 2 keys')
    has(node.run_to_end(1, '--import', path + '.mistyped'), 'No such file')
    os.remove(path)
    equal(node.play('wal --import ' + path).keys(), 'ax')
    node.play('SHUTDOWN')
    write(path, RDB_WITH_X.replace(b'x', b'y'))
    before = node.contents('*')
    has(node.run_to_end(1, '--import', path), 'has changed')
    equal(node.contents('*'), before)
    equal(node.play('wal; SHUTDOWN; wal --import ' + path).keys(), 'y')
    other = Directory(t).play('put aof; wal --import aof; SHUTDOWN')
    write(os.path.join(other.dir, 'aof', 'appendonly.aof.1.incr.aof'), AOF_WITH_X * 2)
    has(other.run_to_end(1, '--import', 'aof'), 'has changed')


@suite.test
def a_start_beside_the_running_server_leaves_its_record(t):
    node, twin = import_x(Directory(t), 'wal').play('+a'), Directory(t)
    twin.dir = node.dir
    twin.run_to_end(1, '--port', str(node.server.port))
    equal(import_x(node.play('SIGKILL'), 'wal').keys(), 'ax')


@suite.test
def a_repair_acts_again_only_after_a_start_without_it(t):
    node = Directory(t).play(SAVED + '; wal --repair yes; +d; SHUTDOWN')
    flip(node.files('*.log')[-1], 33)
    has(node.run_to_end(1, '--repair', 'yes'), 'Ignoring `repair`', 'is damaged')
    has(node.run_to_end(1), 'is damaged')
    has(node.play('wal --repair yes').log(), 'Discarded the last')


DAMAGES = [
    (lambda node: node.remove('*.log'), ['segment that belongs to this snapshot is missing', '--import FILE']),
    (lambda node: node.remove('*.image'), [NO_SNAPSHOT]),
    (lambda node: flip(node.files('*.log')[-1], 33), ['is damaged at byte 0', '--repair yes']),
    (lambda node: os.truncate(node.files('*.image')[-1], 1000), ['unexpected end', 'cannot be repaired', '--import']),
    (lambda node: flip(node.files('*.image')[-1], 33), ['checksum is wrong', 'cannot be repaired', '--import']),
]


@suite.test
def damage_names_the_next_step_and_an_import_replaces_it(t):
    for damage, parts in DAMAGES:
        node = Directory(t).play(SAVED)
        damage(node)
        has(node.run_to_end(1, '--durable'), *parts)
        for setting in ('rules', 'wal'):
            equal(node.play('%s --import %s' % (setting, node.backup())).keys(), 'x')
            node.play('+y; SHUTDOWN NOSAVE')
            if setting == 'rules':      # the damaged files stay until there is a snapshot
                has(node.run_to_end(1), *parts)
        equal(node.play('wal').keys(), 'xy')


@suite.test
def an_export_needs_data_files(t):
    node = Directory(t)
    out = os.path.join(node.dir, 'out.rdb')
    has(node.run_to_end(1, '--export', out), 'Nothing to export', node.dir)
    equal(os.listdir(node.dir), [])
    node.play('off; SHUTDOWN SAVE')
    has(node.run_to_end(0, '--export', out), 'Exported 0 keys')
    has(node.run_to_end(0, '--import', node.backup(), '--export', out + '2'), 'Exported 1 keys')


@suite.test
def an_unwritable_directory_is_named_as_the_cause(t):
    node = Directory(t)
    node.obey_permissions()
    os.chmod(node.dir, 0o555)
    node.play('rules')
    has(node.log(), 'Cannot save data: %s is not writable' % node.dir)
    for saves in (1, 2):
        equal(node.conn.call('SAVE'), ('-', b'ERR'))
        time.sleep(0.3)     # the automatic retry is not due yet, so it does not stand in the way of the next SAVE
        lines = [line for line in node.log().splitlines() if 'Saving failed' in line]
        equal(len(lines), saves)
        has(lines[-1], node.dir, 'Permission denied', 'write permission')
    os.chmod(node.dir, 0o755)
    node.play('SAVE; SHUTDOWN NOSAVE')
    true('WAL' not in node.log(), node.log())
    os.chmod(os.path.join(node.dir, 'weft-data'), 0o555)
    node.play('wal')
    has(node.log(), 'weft-data is not writable')
    wait_until(lambda: 'The WAL in' in node.log(), PATIENCE_S, 'the WAL fails')
    node.server.settle()
    has(node.server.conn().call('SET', 'a', 1)[1].decode(), 'MISCONF', 'Permission denied', 'write permission')
    node.kill()
    os.chmod(os.path.join(node.dir, 'weft-data'), 0o755)


@suite.test
def unreadable_data_names_the_remedy(t):
    node = Directory(t).play(SAVED)
    node.obey_permissions()
    for path in (os.path.join(node.dir, 'weft-data'), node.files('*.image')[-1], node.files('*.log')[-1]):
        os.chmod(path, 0)
        has(node.run_to_end(1), path, 'Permission denied', 'Run weft as the user that owns the data')
        os.chmod(path, 0o700)


@suite.test
def a_copy_of_a_running_server_is_a_directory_of_its_own(t):
    node, copy, link = Directory(t).play('rules; +a; SAVE; settle'), Directory(t), Directory(t)
    node.server.settle()
    with node.server.suspended():
        subprocess.run(['cp', '-a', os.path.join(node.dir, 'weft-data'), copy.dir], check=True)
    equal(copy.play('wal; +b; SHUTDOWN; wal').keys(), 'ab')
    os.symlink(os.path.join(node.dir, 'weft-data'), os.path.join(link.dir, 'weft-data'))
    equal(link.play('off').conn.call('SAVE')[0], '-')
    has(link.log(), 'is in use by process %d' % node.server.pid, 'If this directory is a copy, delete')


@suite.test
def a_small_node_keeps_small_files(t):
    node = Directory(t)
    node.start('wal', '--maxmemory', '16mb', '--maxmemory-policy', 'allkeys-lru')
    value = os.urandom(100000)
    for first in range(0, 1200, 20):
        node.conn.pipeline([('SET', key, value) for key in range(first, first + 20)])

    def size():
        try:
            return sum(os.stat(path).st_blocks * 512 for path in node.files('*'))
        except FileNotFoundError:
            return float('inf')
    wait_until(lambda: node.files('*.image') and size() <= 80 << 20, PATIENCE_S, 'the files fit five times maxmemory')


if __name__ == '__main__':
    suite.main()
