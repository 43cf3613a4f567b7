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


# ---- imports ----

def import_on_all(t, *args):
    path, before, after = make_model(t)
    with Cluster(t, 3, FAST + ALWAYS + args + ('--import', path)) as cluster:
        wait_contents(cluster, before)
        edit(cluster.nodes[1])
        wait_contents(cluster, after)


@suite.test
def nodes_that_import_one_file_hold_it_once(t):
    import_on_all(t)


@suite.test
def so_do_nodes_with_a_factor(t):
    import_on_all(t, '--cluster-replication-factor', 2)


@suite.test
def so_do_nodes_with_home_keys(t):
    import_on_all(t, '--cluster-home-keys', '*')


@suite.test
def a_late_founder_keeps_what_expired_in_the_file_but_was_renewed(t):
    model = t.start(['--save-rdb', 'yes'])
    with Cluster(t, 2, FAST + ALWAYS) as cluster:
        early, late = cluster.nodes.values()
        soon = int(time.time() * 1000) + 15000
        model.conn().pipeline([('SET', 'text', 'v', 'PXAT', soon), ('SET', 'gone', 'v', 'PXAT', soon),
                               ('HSET', 'hash', 'a', 1, 'b', 2), ('HPEXPIREAT', 'hash', soon, 'FIELDS', 1, 'a'),
                               ('SAVE',)])
        for server in early, late:
            remove_data(server)
            server.args += ['--import', os.path.join(model.dir, 'weft-data', 'weft.rdb')]
        obstacle = os.path.join(late.dir, 'weft-data', 'home')     # it fails before its snapshot
        os.makedirs(obstacle + '/in the way')
        late.launch()
        early.awaits_data = False
        early.start()
        equal(late.process.wait(60), 1)
        late.kill()
        wait_until(lambda: early.conn().call('CLUSTER', 'CREATE') and cluster.info(1)['cluster_state'] == 'serving', 60,
                   'it serves without the other')
        equal([cluster.call(1, 'PERSIST', 'text'), cluster.call(1, 'HPERSIST', 'hash', 'FIELDS', 1, 'a')], [1, [1]])
        wait_until(lambda: not cluster.call(1, 'EXISTS', 'gone'), 60, 'the TTLs of the file pass')
        wanted = contents(early)
        shutil.rmtree(obstacle)
        late.start()
        wait_contents(cluster, wanted)


@suite.test
def an_import_beyond_maxmemory_deletes_no_key_of_a_peer(t):
    model = t.start(['--save-rdb', 'yes'])
    model.conn().pipeline([*(('SET', i, os.urandom(10000)) for i in range(3000)), ('SAVE',)])
    path = os.path.join(model.dir, 'weft-data', 'weft.rdb')
    small = '--maxmemory', '16mb', '--maxmemory-policy', 'allkeys-lru'
    with Cluster(t, 2, FAST + ('--cluster-eviction', 'independent', '--import', path),
                 each=lambda node: small * (node == 2)) as cluster:
        wait_until(lambda: cluster.call(2, 'DBSIZE') < 2000, 60, 'it evicts')
        cluster.call(2, 'SET', 'last', 1)
        cluster.wait_stable()
        equal(cluster.call(1, 'EXISTS', *range(3000)), 3000)


@suite.test
def a_dump_in_the_directory_revives_no_key(t):
    path = make_model(t)[0]

    def put_dump(node, server):
        if node == 1:
            shutil.copy(path, os.path.join(server.dir, 'dump.rdb'))
    with Cluster(t, 3, ALWAYS + ('--cluster-start-wait-ms', 60000), prepare=put_dump) as cluster:
        one = cluster.nodes[1]
        true(not os.path.exists(os.path.join(one.dir, 'dump.rdb')), 'it is renamed')
        cluster.wait_stable()
        cluster.call(2, 'FLUSHALL')
        wait_contents(cluster, {})
        remove_data(one)
        put_dump(1, one)   # as if it could not be renamed
        one.awaits_data = False
        one.start()
        wait_until(lambda: 'is refused' in cluster.info(1)['cluster_waits_for'], 60, 'it is refused')
        equal(cluster.call(2, 'DBSIZE'), 0)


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
