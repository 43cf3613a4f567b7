#!/usr/bin/python3
"""Redis's files in `dir` are renamed once weft's own take precedence (src/persist/shard/redis_files.h)."""
import os
import shutil
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from data_node import RDB_WITH_X, Node, write  # noqa: E402
from harness import Suite, equal, true  # noqa: E402

suite = Suite('files of Redis')
RENAMED = 'dump.rdb.before-weft'


def names(node):
    return sorted(set(os.listdir(node.dir)) - {'weft-data'})


def read(node, name):
    with open(os.path.join(node.dir, name), 'rb') as f:
        return f.read()


@suite.test
def a_dump_is_renamed_by_the_first_save_and_not_before(t):
    node = Node(t).play('put dump.rdb; rules; +a; SIGKILL; rules')
    equal((node.keys(), names(node)), ('x', ['dump.rdb']))
    os.chmod(os.path.join(node.dir, 'dump.rdb'), 0o444)
    node.play('DEL x; SAVE')
    equal((names(node), read(node, RENAMED)), ([RENAMED], RDB_WITH_X))
    true(RENAMED.encode() in node.server.log(), 'the log says where it is')
    node.play('SHUTDOWN')
    shutil.rmtree(os.path.join(node.dir, 'weft-data'))
    equal(node.play('rules').keys(), '')
    equal(node.play('SHUTDOWN; rules --import ' + RENAMED).keys(), 'x')


@suite.test
def a_failed_save_renames_nothing(t):
    node = Node(t).play('put dump.rdb; rules')
    shutil.rmtree(os.path.join(node.dir, 'weft-data'), ignore_errors=True)
    write(os.path.join(node.dir, 'weft-data'), b'')
    equal((node.conn.call('SAVE')[0], names(node)), ('-', ['dump.rdb']))
    node.kill()


@suite.test
def append_only_files_are_renamed_with_their_dump(t):
    node = Node(t).play('put dump.rdb; put appendonlydir; wal; +a; SHUTDOWN')
    equal(names(node), ['appendonlydir.before-weft', RENAMED])
    equal(node.play('wal --import appendonlydir.before-weft').keys(), 'x')


@suite.test
def files_that_are_still_to_be_imported_keep_their_names(t):
    node = Node(t).play('put appendonlydir; rules; +a; SHUTDOWN; rules --import appendonlydir; SHUTDOWN')
    equal(names(node), ['appendonlydir'])
    equal((node.play('rules').keys(), names(node)), ('x', ['appendonlydir.before-weft']))


@suite.test
def a_dump_beside_own_data_is_renamed_at_the_start_and_overwrites_nothing(t):
    node = Node(t).play('rules; +a; SHUTDOWN; put dump.rdb')
    write(os.path.join(node.dir, RENAMED), b'earlier')
    equal((node.play('rules').keys(), names(node)), ('a', [RENAMED, RENAMED + '.2']))
    equal((read(node, RENAMED), read(node, RENAMED + '.2')), (b'earlier', RDB_WITH_X))


@suite.test
def a_replica_leaves_them_to_its_master(t):
    node = Node(t).play('rules; +a; SHUTDOWN; put dump.rdb; rules --replicaof 127.0.0.1 1; SAVE')
    equal(names(node), ['dump.rdb'])
    equal(names(node.play('SHUTDOWN; rules')), [RENAMED])


@suite.test
def a_dump_that_cannot_be_renamed_gets_a_warning(t):
    name = 'd' * 250    # root may write to a read-only directory, but not use a longer name
    node = Node(t)
    write(os.path.join(node.dir, name), RDB_WITH_X)
    for _ in range(2):
        node.play('rules --dbfilename %s; +a; SAVE' % name)
        equal((node.keys(), names(node)), ('ax', [name]))
        true(b'Cannot rename' in node.server.log(), 'the log says so')
        node.kill()


@suite.test
def without_persistence_a_dump_is_loaded_at_every_start(t):
    node = Node(t).play('put dump.rdb; off; DEL x; SHUTDOWN; off')
    equal((node.keys(), names(node)), ('x', ['dump.rdb']))


@suite.test
def a_snapshot_in_another_directory_renames_nothing(t):
    node = Node(t).play('put dump.rdb; rules')
    node.conn('CONFIG', 'SET', 'dir', node.directory('other'))
    equal(names(node.play('SAVE')), ['dump.rdb'])


if __name__ == '__main__':
    suite.main()
