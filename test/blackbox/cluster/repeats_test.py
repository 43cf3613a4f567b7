#!/usr/bin/python3
"""An import or a move of home keys that is done twice is done once (src/crdt/partition/derived.h)."""
import os
import shutil
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster, at_once, end  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import ALWAYS, change, homed, insist, others  # noqa: E402

suite = Suite('repeats')
FAST = ('--cluster-start-wait-ms', 500)
LATER_MS = 4102444800000
GROUPS = 30
BALLAST = ['m:ballast:%d' % i for i in range(10000)]    # so that a move takes a while


def fill(server):
    with server.conn() as c:
        for i in range(GROUPS):
            for words in (
                    ('RPUSH', 'list', 'a', 'b', 'a'), ('INCRBY', 'counter', 5), ('SET', 'text', 'v', 'PXAT', LATER_MS),
                    ('HSET', 'hash', *range(400)), ('HPEXPIREAT', 'hash', LATER_MS, 'FIELDS', 1, 2),
                    ('SADD', 'set', *('m%d' % n for n in range(200))), ('ZADD', 'zset', 1, 'a', 2, 'b'),
                    ('PFADD', 'hll', 'a', 'b'), *(('XADD', 'stream', '%d-1' % n, 'f', n) for n in (1, 2, 3))):
                c(words[0], 'm:%s:%d' % (words[1], i), *words[2:])
            c('XGROUP', 'CREATE', 'm:stream:%d' % i, 'g', 0)
            c('XREADGROUP', 'GROUP', 'g', 'reader', 'COUNT', 2, 'STREAMS', 'm:stream:%d' % i, '>')


def edit(server):
    """Deletes some keys of each type, and changes others."""
    with server.conn() as c:
        for i in range(0, GROUPS, 3):
            c('DEL', *('m:%s:%d' % (kind, i) for kind in 'list counter text hash set zset hll stream'.split()))
            for words in (('LPOP', 'list'), ('INCR', 'counter'), ('PERSIST', 'text'), ('HDEL', 'hash', 0),
                          ('HINCRBY', 'hash', 4, 1), ('SREM', 'set', 'm1'), ('ZINCRBY', 'zset', 1, 'a'),
                          ('XACK', 'stream', 'g', '1-1'), ('XDEL', 'stream', '3-1')):
                c(words[0], 'm:%s:%d' % (words[1], i + 1), *words[2:])


def contents(server):
    return Cluster.of(server).contents(1)


def make_model(t):
    """Returns an RDB file, its contents, and those after edit()."""
    model = t.start(['--save-rdb', 'yes'])
    fill(model)
    model.conn()('SAVE')
    path = shutil.copy(os.path.join(model.dir, 'weft-data', 'weft.rdb'), os.path.join(model.dir, 'backup.rdb'))
    before = contents(model)
    edit(model)
    return path, before, contents(model)


def wait_contents(cluster, wanted):
    cluster.settle()
    cluster.wait_stable()
    wait_until(lambda: cluster.call(1, 'DBSIZE') == len(wanted), 60, 'there are %d keys' % len(wanted))
    got = cluster.wait_equal()
    equal(sorted(key for key in {*got, *wanted} if got.get(key) != wanted.get(key)), [], 'the keys that differ')


def remove_data(server):
    end(server, False)
    shutil.rmtree(os.path.join(server.dir, 'weft-data'))


def start_with(server, *args):
    kept, server.args = server.args, server.args + list(args)
    server.start()
    server.args = kept


# ---- imports ----

def import_apart(t, *args):
    path, before, after = make_model(t)
    with Cluster(t, 3, FAST + ALWAYS + args) as cluster:
        for node, server in cluster.nodes.items():
            remove_data(server)
            cluster.network.isolate(node)
        for node in 1, 2:
            start_with(cluster.nodes[node], '--import', path)
            true(contents(cluster.nodes[node]) == before, 'a node alone has the file')
        edit(cluster.nodes[1])
        start_with(cluster.nodes[3], '--import', path)
        cluster.heal(settles=False)
        if '--cluster-replication-factor' in args:
            cluster.settle(copies=2)
        wait_contents(cluster, after)


@suite.test
def nodes_that_import_one_file_while_cut_off_hold_it_once(t):
    import_apart(t)


@suite.test
def so_do_nodes_with_a_factor(t):
    import_apart(t, '--cluster-replication-factor', 2)


@suite.test
def a_late_import_keeps_what_expired_in_the_file_but_was_renewed(t):
    model = t.start(['--save-rdb', 'yes'])
    with Cluster(t, 2, FAST + ALWAYS) as cluster:
        for node, server in cluster.nodes.items():
            remove_data(server)
            cluster.network.isolate(node)
        c = model.conn()
        soon = int(time.time() * 1000) + 15000
        c.pipeline([('SET', 'text', 'v', 'PXAT', soon), ('SET', 'gone', 'v', 'PXAT', soon),
                    ('HSET', 'hash', 'a', 1, 'b', 2), ('HPEXPIREAT', 'hash', soon, 'FIELDS', 1, 'a'), ('SAVE',)])
        path = os.path.join(model.dir, 'weft-data', 'weft.rdb')
        start_with(cluster.nodes[1], '--import', path)
        equal([cluster.call(1, 'PERSIST', 'text'), cluster.call(1, 'HPERSIST', 'hash', 'FIELDS', 1, 'a')], [1, [1]])
        wait_until(lambda: not cluster.call(1, 'EXISTS', 'gone'), 60, 'the TTLs of the file pass')
        wanted = contents(cluster.nodes[1])
        start_with(cluster.nodes[2], '--import', path)
        equal([cluster.call(2, 'GET', 'text'), cluster.call(2, 'HKEYS', 'hash')], [None, [b'b']])
        cluster.heal()
        wait_contents(cluster, wanted)


@suite.test
def an_import_beyond_maxmemory_deletes_no_key_of_a_peer(t):
    model = t.start(['--save-rdb', 'yes'])
    model.conn().pipeline([*(('SET', i, os.urandom(10000)) for i in range(3000)), ('SAVE',)])
    path = os.path.join(model.dir, 'weft-data', 'weft.rdb')
    with Cluster(t, 2, FAST + ('--cluster-eviction', 'independent')) as cluster:
        for node, server in cluster.nodes.items():
            end(server, False)
            shutil.rmtree(os.path.join(server.dir, 'weft-data'), ignore_errors=True)
            cluster.network.isolate(node)
        start_with(cluster.nodes[1], '--import', path)
        start_with(cluster.nodes[2], '--import', path, '--maxmemory', '16mb', '--maxmemory-policy', 'allkeys-lru')
        wait_until(lambda: cluster.call(2, 'DBSIZE') < 2000, 60, 'it evicts')
        cluster.call(2, 'SET', 'last', 1)
        cluster.heal()
        cluster.wait_stable()
        equal(cluster.call(1, 'EXISTS', *range(3000)), 3000)


def import_again(t, *args):
    path, before, after = make_model(t)
    with Cluster(t, 3, ALWAYS + args + ('--cluster-start-wait-ms', 60000)) as cluster:
        for step, wanted in ((None, before), (edit, after), (lambda s: insist(s, 'FLUSHALL'), before)):
            if args:
                cluster.settle()
            if step:
                step(cluster.nodes[1])
            cluster.wait_stable()
            end(cluster.nodes[3], True)
            start_with(cluster.nodes[3], '--import', path)
            if args:
                cluster.settle()
                wait_until(lambda w=wanted: insist(cluster.nodes[1], 'DBSIZE') == len(w) == int(
                    cluster.nodes[1].conn()('EXISTS', *w)), 60, 'the home has the keys')
            wait_contents(cluster, wanted)
        true(b'so they are not added again' in cluster.nodes[3].log(), 'the log says what it has left out')


@suite.test
def a_file_is_imported_again_only_into_an_emptied_cluster(t):
    import_again(t)


@suite.test
def home_keys_count_as_keys_for_that(t):
    import_again(t, '--cluster-home-keys', '*')


@suite.test
def a_dump_in_the_directory_revives_no_key(t):
    path = make_model(t)[0]

    def put_dump(node, server):
        if node == 1:
            shutil.copy(path, os.path.join(server.dir, 'dump.rdb'))
    with Cluster(t, 3, ALWAYS + ('--cluster-start-wait-ms', 60000), prepare=put_dump) as cluster:
        true(not os.path.exists(os.path.join(cluster.nodes[1].dir, 'dump.rdb')), 'it is renamed')
        cluster.wait_stable()
        cluster.call(2, 'FLUSHALL')
        wait_contents(cluster, {})
        remove_data(cluster.nodes[1])
        put_dump(1, cluster.nodes[1])   # as if it could not be renamed
        cluster.nodes[1].start()
        wait_contents(cluster, {})


# ---- moves ----

def crash_in_move(t, old, new):
    """The home writes or deletes the ordinary keys, and crashes before any other node has that."""
    before, after = make_model(t)[1:]
    with homed(t, 3, *ALWAYS, keys=old) as cluster:
        home = cluster.settle()
        fill(cluster.nodes[home])
        cluster.nodes[home].conn().pipeline([('SET', key, 'x') for key in BALLAST])
        cluster.wait_stable()
        home = cluster.settle()
        survivor = cluster.nodes[others(cluster, home)[0]]

        def is_over():
            info = cluster.info(home)
            return (info['cluster_home_keys'], info['cluster_home_keys_moving']) == (new, '0')
        with cluster.nodes[home].conn() as c:
            size = c('DBSIZE')
            c('CONFIG', 'SET', 'cluster-home-keys', new)
            wait_until(lambda: c('DBSIZE') != size or is_over(), 60, 'keys move', 0.001)
        cluster.network.isolate(home)
        wait_until(lambda: cluster.info(home)['cluster_home'] != str(home), 60, 'the home steps down')
        cluster.nodes[home].kill()
        cluster.settle(others(cluster, home), patterns=new)
        insist(survivor, 'DEL', *BALLAST)
        wait_until(lambda: contents(survivor) == before, 60, 'the others have finished the move')
        edit(survivor)
        cluster.heal(settles=False)
        cluster.nodes[home].start()
        cluster.settle()
        wait_contents(cluster, after)


@suite.test
def the_home_crashes_while_keys_leave(t):
    crash_in_move(t, 'h:* m:*', 'h:*')


@suite.test
def the_home_crashes_while_keys_enter(t):
    crash_in_move(t, 'h:*', 'h:* m:*')


@suite.test
def keys_that_leave_do_not_get_the_ttls_of_their_past(t):
    with homed(t, 3, *ALWAYS) as cluster:
        c = cluster.nodes[1].conn()
        c('SET', 'm:text', 'v', 'PXAT', LATER_MS)
        c('HSET', 'm:hash', 'a', 1, 'b', 2)
        c('HPEXPIREAT', 'm:hash', LATER_MS, 'FIELDS', 1, 'a')
        change(cluster, 1, 'h:* m:*')
        cluster.wait_stable()     # the nodes forget the deleted ordinary keys, and their WALs do not
        for words in (('PERSIST', 'm:text'), ('HPERSIST', 'm:hash', 'FIELDS', 1, 'a'),
                      ('HPEXPIREAT', 'm:hash', LATER_MS, 'FIELDS', 1, 'b'), ('PEXPIREAT', 'm:hash', LATER_MS + 1)):
            insist(cluster.nodes[1], *words)
        change(cluster, 1, 'h:*')
        for is_restarted in False, True:
            if is_restarted:
                at_once(lambda server: end(server, False), cluster.nodes.values())
                at_once(lambda server: server.start(), cluster.nodes.values())
            cluster.settle()
            cluster.wait_stable()
            for node in cluster.nodes:
                equal([insist(cluster.nodes[node], *words) for words in (
                    ('PEXPIRETIME', 'm:text'), ('PEXPIRETIME', 'm:hash'),
                    ('HPEXPIRETIME', 'm:hash', 'FIELDS', 2, 'a', 'b'))], [-1, LATER_MS + 1, [-1, LATER_MS]])


if __name__ == '__main__':
    suite.main()
