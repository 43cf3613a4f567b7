#!/usr/bin/python3
"""Rolling upgrades of a cluster of the last release, with real processes of both versions: `make upgrade`."""
import os
import shutil
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'released'))
import formats  # noqa: E402
import stored  # noqa: E402
from archives import Bucket, archived  # noqa: E402
from backups import go_back  # noqa: E402
from cluster import QUICK, Cluster, NodeThreads, Writers, at_once  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from homes import change, homed, insist  # noqa: E402
from old_member import CHALLENGE, REFUSAL, OldMember, greet  # noqa: E402
from placement import key_on  # noqa: E402
from queries import fails, scan  # noqa: E402
from releases import LAST, begin, end, released_server, replace  # noqa: E402
from resp import ConnectionClosed  # noqa: E402
from rolling_load import Load  # noqa: E402
from server import free_port  # noqa: E402
from slots import wait_agreed  # noqa: E402

suite = Suite('rolling upgrade')
LAST_PROTOCOL, PROTOCOL = '12', '13'
DURABLE = ['--appendonly', 'yes', '--appendfsync', 'always']
FACTOR = ['--cluster-replication-factor', 2]


def roll(cluster, load, steps, copies=2):
    """The steps of docs/operate/upgrades.md."""
    for node, binary in steps:
        load.wait()
        replace(cluster.nodes[node], binary)
        cluster.settle(copies=copies)
    load.wait()


@suite.test
def a_roll_with_a_factor_home_keys_and_an_archive_loses_no_write(t):
    old, new = released_server(LAST), t.options.server
    bucket = Bucket(t)
    with homed(t, 3, *FACTOR, *DURABLE, *bucket.args, binary=old) as cluster:
        cluster.settle(copies=2)
        with Load(cluster.nodes) as load:
            roll(cluster, load, [(1, new), (2, new), (1, old), (3, new), (1, new)])
        load.judge(cluster.nodes.values())
        archived(cluster)
        for s in cluster.nodes.values():
            s.kill()
        at_once(lambda s: begin(s, new), cluster.nodes.values())
        load.judge(cluster.nodes.values())
        for s in cluster.nodes.values():
            s.kill()
            shutil.rmtree(os.path.join(s.dir, 'weft-data'))
    load.judge([bucket.node('--archive-read-only', 'yes')])


@suite.test
def a_single_node_is_upgraded_and_goes_back(t):
    s = t.start(['--topology', 'single'], binary=released_server(LAST))
    with Load({1: s}) as load:
        for binary in t.options.server, released_server(LAST), t.options.server:
            load.wait()
            replace(s, binary)
        load.wait()
    load.judge([s])
    added = [next(words for words in load.acknowledged[1] if words[0] == name) for name in ('BF.ADD', 'JSON.ARRAPPEND')]
    s.conn().pipeline([('DEL', added[0][1]), ('JSON.ARRPOP', added[1][1], '$', 0)])
    equal({('lost', words) for words in added} - set(load.problems(s)), set(), 'the check would notice a loss')


def roll_topology(t, topology, copies, each=lambda node: ()):
    """With its defaults. One node also goes back."""
    old, new = released_server(LAST), t.options.server
    with Cluster(t, 3, ['--topology', topology], binary=old, each=each) as cluster:
        with Load(cluster.nodes, has_home=topology == 'consistent') as load:
            roll(cluster, load, [(1, new), (2, new), (1, old), (3, new), (1, new)], copies)
        load.judge(cluster.nodes.values())


@suite.test
def a_consistent_cluster_rolls(t):
    roll_topology(t, 'consistent', copies=3)


@suite.test
def an_active_active_cluster_rolls(t):
    roll_topology(t, 'active-active', copies=3)


@suite.test
def a_partitioned_cluster_rolls(t):
    roll_topology(t, 'partitioned', copies=2)


@suite.test
def what_the_last_release_serves_without_its_data_fails_until_its_holder_returns(t):
    args = [*QUICK, *DURABLE, '--cluster-replication-factor', 1, '--cluster-grace-ms', 100]
    with Cluster(t, 3, args, binary=released_server(LAST)) as cluster:
        cluster.settle(copies=1)
        keys = [key_on(cluster, 3, prefix=prefix) for prefix in 'abcdefgh']
        cluster.call(3, 'MSET', *(word for key in keys for word in (key, 'old')))
        end(cluster.nodes[3])
        for key in keys:
            insist(cluster.nodes[1], 'SET', key + 'added', 'new')
        for node in 1, 2:
            cluster.nodes[node].awaits_data = False
            replace(cluster.nodes[node], t.options.server)
            wait_until(lambda: int(cluster.info(node)['cluster_partitions_missing']), 60, 'it waits for node 3')
            for reply in cluster.nodes[node].conn().pipeline([('GET', key) for key in keys]):
                fails(reply, 'CLUSTERDOWN')
        begin(cluster.nodes[3], t.options.server)
        cluster.settle(copies=1)
        for key in keys:
            equal(cluster.call(1, 'MGET', key, key + 'added'), [b'old', b'new'])


@suite.test
def a_cluster_with_sites_rolls(t):
    roll_topology(t, 'active-active', copies=3, each=lambda node: ['--cluster-site', 'eu' if node < 3 else 'us'])


@suite.test
def a_cluster_that_could_still_go_back_to_0_4_0_rolls(t):
    """0.5.0 requires its own protocol only after a write to a document. This release always applies its rules."""
    def required():
        return {cluster.info(node)['cluster_protocol_required'] for node in cluster.nodes}

    old, new = released_server(LAST), t.options.server
    with Cluster(t, 3, DURABLE, binary=old) as cluster:
        cluster.call(1, 'SET', 'key', 'old')
        equal(required(), {'11'})
        for step, (node, binary) in enumerate([(1, new), (1, old), (2, new), (3, new), (1, new)]):
            replace(cluster.nodes[node], binary)
            cluster.settle()
            wait_for(required, {LAST_PROTOCOL})
            cluster.network.isolate(node)
            for writer in cluster.nodes:
                cluster.call(writer, 'JSON.MERGE', 'doc%d' % step, '$', '{"from%d":1}' % writer)
            cluster.network.heal()
            cluster.wait_equal()
            equal(sorted(cluster.call(node, 'JSON.OBJKEYS', 'doc%d' % step)), [b'from1', b'from2', b'from3'])
            equal(cluster.call(node, 'GET', 'key'), b'old')


@suite.test
def members_of_both_releases_list_each_key_once(t):
    keys = sorted(b'%s%d' % (prefix, i) for prefix in (b'h:', b'k') for i in range(1000))
    with homed(t, 3, *FACTOR, binary=released_server(LAST)) as cluster:
        cluster.settle(copies=2)
        cluster.nodes[1].conn().pipeline([('SET', key, 1) for key in keys])
        for node in 1, 2:
            replace(cluster.nodes[node], t.options.server)
            cluster.settle(copies=2)
            for c in (s.conn() for s in cluster.nodes.values()):
                wait_until(lambda c=c: c('DBSIZE') == len(keys), 10, 'DBSIZE counts each key once')
                equal(sorted(c('KEYS', '*')), keys)
                equal(sorted(set(scan(c, 'COUNT', 7))), keys)


@suite.test
def a_cluster_with_default_persistence_rolls_forward_and_back(t):
    old, new = released_server(LAST), t.options.server
    with homed(t, 3, *FACTOR, binary=old) as cluster:
        cluster.settle(copies=2)
        with Load(cluster.nodes) as load:
            roll(cluster, load, [(node, binary) for binary in (new, old) for node in (3, 2, 1)])
        load.judge(cluster.nodes.values())
        for s in cluster.nodes.values():
            true(b'member table cannot be read' not in s.log(), s.log_tail())
        first = next(words for words in load.acknowledged[1] if words[0] == 'SET')
        cluster.nodes[1].conn()('DEL', first[1])
        equal(load.problems(cluster.nodes[1]), [('lost', first)], 'the check would notice a loss')
        load.tickets.append(load.tickets[0])
        equal(load.tickets_of_two_homes(), {load.tickets[0][0]}, 'the check would notice a second home')


@suite.test
def exports_take_a_cluster_with_a_factor_back(t):
    go_back(t, released_server(LAST))


@suite.test
def the_last_release_takes_and_loads_keys_that_a_new_home_has_moved(t):
    old = released_server(LAST)
    with homed(t, 3, *DURABLE, keys='h:* m:*') as cluster:
        home = cluster.settle()
        replace(cluster.nodes[home % 3 + 1], old)
        home = cluster.settle()
        for words in ('RPUSH', 'm:list', 'a', 'b'), ('HSET', 'm:hash', 'a', 1, 'b', 2), ('XADD', 'm:log', '*', 'a', 1):
            cluster.call(home, *words)
        before = cluster.wait_equal()
        change(cluster, home, 'h:*')
        equal(cluster.wait_equal(), before)
        for s in cluster.nodes.values():
            s.kill()
        at_once(lambda s: begin(s, old), cluster.nodes.values())
        cluster.settle()
        equal(cluster.wait_equal(), before)


@suite.test
def both_versions_merge_all_types_alike(t):
    with Cluster(t, 3, binary=released_server(LAST)) as cluster:
        replace(cluster.nodes[2], t.options.server)
        cluster.settle()
        with Writers(cluster) as writers:
            writers.wait(200)
            cluster.network.cut(1, 3)       # the new node relays between the old ones
            writers.wait(200)
            cluster.network.isolate(2)
            writers.wait(200)
            cluster.network.heal()
        equal(cluster.wait_equal()[b'counter'][1], b'%d' % writers.sum)


def count_in_large_key(cluster, node):
    cluster.nodes[node].conn().pipeline([('ZINCRBY', 'board', 1, 'player%d' % i) for i in range(3000)])


@suite.test
def a_large_key_is_removed_and_repaired_across_versions(t):
    with Cluster(t, 3, DURABLE + ['--cluster-backlog-size', '1mb'], binary=released_server(LAST)) as cluster:
        for node in 1, 2, 3:
            replace(cluster.nodes[node], t.options.server)
            cluster.settle()
            count_in_large_key(cluster, 3)
            cluster.wait_equal()
            cluster.network.isolate(3)
            cluster.call(1, 'UNLINK', 'board')
            cluster.call(3, 'ZINCRBY', 'board', 5, 'player7')
            cluster.overflow_backlog(1)
            cluster.network.heal()
            cluster.wait_equal()
            equal(cluster.call(2, 'ZRANGE', 'board', 0, -1, 'WITHSCORES'), [b'player7', b'5'])


def go_back_alone(cluster, node, *features):
    """Restarts the node with the last release, on files with these features. It cannot copy from its peers."""
    s = cluster.nodes[node]
    data = cluster.wait_equal()
    end(s)
    equal(set(features) - formats.features(s.dir), set(), 'what its files lack')
    cluster.network.isolate(node)
    cluster.network.close_cut_links()
    begin(s, released_server(LAST))
    equal(cluster.contents(node), data)
    cluster.network.heal()
    cluster.settle()
    equal(cluster.wait_equal(), data)


@suite.test
def the_old_version_reads_parts(t):
    with Cluster(t, 3, DURABLE + QUICK + ['--save', '']) as cluster:
        count_in_large_key(cluster, 1)
        cluster.wait_equal()
        cluster.call(3, 'SAVE')
        cluster.call(2, 'UNLINK', 'board')
        cluster.call(2, 'ZINCRBY', 'board', 5, 'player7')
        cluster.wait_equal()
        for node, feature in (3, 'parts'), (2, 'short removal'):
            go_back_alone(cluster, node, feature)
            equal(cluster.call(node, 'ZRANGE', 'board', 0, -1, 'WITHSCORES'), [b'player7', b'5'])


@suite.test
def the_old_version_reads_passes_of_compaction(t):
    with Cluster(t, 3, DURABLE + QUICK + ['--save', '']) as cluster:
        for turn in range(3):
            cluster.nodes[1].conn().pipeline([words for i in range(200) for words in (
                ('SET', '{a}lock%d' % i, 1), ('DEL', '{a}lock%d' % i), ('INCR', '{a}count%d' % turn))])
            cluster.wait_stable()
        go_back_alone(cluster, 2, 'pass', 'confirmed')
        cluster.call(3, 'SAVE')
        go_back_alone(cluster, 3, 'confirmed state')
        equal(cluster.call(2, 'MGET', '{a}lock1', '{a}count2'), [None, b'200'])


@suite.test
def the_old_version_reads_what_was_dropped_without_a_member(t):
    with Cluster(t, 2, DURABLE + QUICK + ['--save', '', '--cluster-backlog-size', '1mb']) as cluster:
        c = cluster.nodes[1].conn()
        kept = range(200)
        c.pipeline([('SET', 'flushed', 1), ('FLUSHDB',), ('SET', 'page', 1)])
        c.pipeline([words for i in kept for words in (
            ('SET', 'long%d' % i, 'x' * 2000), ('HSET', 'hash%d' % i, 'stays', 1, 'expires', 1))])
        cluster.wait_stable()
        cluster.network.cut(1, 2)
        cluster.network.close_cut_links()
        c('PEXPIRE', 'page', 1)
        wait_until(lambda: c('DBSIZE') == 2 * len(kept), 30, 'the page has expired')
        c('CONFIG', 'SET', 'maxmemory', 1)
        wait_until(lambda: cluster.nodes[1].info()['evicted_keys'] == '1', 30, 'it is freed')
        c('CONFIG', 'SET', 'maxmemory', 0)
        c.pipeline([words for i in kept for words in (
            ('APPEND', 'long%d' % i, 'y'), ('HPEXPIRE', 'hash%d' % i, 1, 'FIELDS', 1, 'expires'))])
        edited = cluster.overflow_metadata(1)
        wait_until(lambda: b'compaction goes on without it' in cluster.nodes[1].log() and
                   int(cluster.info(1)['cluster_unsettled_bytes']) < 1 << 20, 60, 'it compacts alone', 0.1)
        c('DEL', *edited)
        cluster.network.heal()
        cluster.settle()
        go_back_alone(cluster, 1, 'placeholder', 'outcome', 'fold', 'flush')
        equal(cluster.call(1, 'DBSIZE'), 2 * len(kept))


@suite.test
def the_old_version_reads_marks_of_removals(t):
    with Cluster(t, 3, QUICK + ['--maxmemory', '100mb', '--maxmemory-policy', 'allkeys-lru']) as cluster:
        cluster.nodes[1].conn().pipeline([('HSET', 'session%d' % i, 'user', i, 'cart', 1) for i in range(1000)])
        cluster.wait_equal()
        end(cluster.nodes[3])       # marks are kept until all members have seen the removals
        away = cluster.nodes.pop(3)
        cluster.nodes[1].conn().pipeline([('HDEL', 'session%d' % i, 'cart') for i in range(1000)])
        data = cluster.wait_equal()
        go_back_alone(cluster, 1, 'marks of removals')
        replace(cluster.nodes[2], released_server(LAST))
        cluster.nodes[3] = away
        begin(away, released_server(LAST))
        cluster.settle()
        equal(cluster.wait_equal(), data)
        equal((len(data), cluster.call(3, 'HGETALL', 'session7')), (1000, [b'user', b'7']))


@suite.test
def full_caches_of_both_versions_work_together(t):
    with Cluster(t, 3, ['--maxmemory', '12mb', '--maxmemory-policy', 'allkeys-lru'],
                 binary=released_server(LAST)) as cluster:
        for node in 1, 2:
            replace(cluster.nodes[node], t.options.server)
        cluster.settle()
        wait_until(lambda: cluster.info(1)['cluster_eviction_partners'] == '2', 10, 'all nodes share evictions')
        clients = [s.conn() for s in cluster.nodes.values()]
        for i in range(120):
            clients[i % 3].pipeline([('SET', 'fill:%d:%d' % (i, k), 'x' * 4000) for k in range(50)])
        for c in clients:
            c('SET', 'last', id(c))
            equal(c('WAIT', 2, 0), 2)
            equal({other('GET', 'last') for other in clients}, {b'%d' % id(c)})
        true(int(cluster.nodes[3].info('stats')['evicted_keys']) > 0, 'the old node evicts')
        true(b'invalid message' not in cluster.nodes[3].log(), cluster.nodes[3].log_tail())


class CacheLoad(NodeThreads):
    """Fills each node, makes lists, and invalidates entries. `turns` lists the fully answered iterations."""

    def __init__(self, cluster):
        super().__init__(cluster)
        self.turns = {node: [] for node in cluster.nodes}

    def wait(self, count):
        def are_done():
            self.raise_failure()
            return all(len(self.turns[node]) >= wanted[node] for node in wanted)
        wanted = {node: len(turns) + count for node, turns in self.turns.items()}
        wait_until(are_done, 120, 'each node has answered %d turns' % count)

    def _run(self, node):
        turn = 0
        while self.running:
            turn += 1
            name = '%d:%d' % (node, turn)
            commands = [*(('SET', 'fill:%s:%d' % (name, i), 'x' * 4000) for i in range(20)),
                        ('RPUSH', 'list:' + name, 'a', 'b', 'c'), ('SET', 'page:' + name, 1), ('DEL', 'page:' + name)]
            try:
                with self.cluster.nodes[node].conn() as c:
                    if all(kind != '-' for kind, _ in c.pipeline(commands)):
                        self.turns[node].append(turn)
            except (OSError, ConnectionClosed):     # it is being replaced
                pass
            time.sleep(0.02)


@suite.test
def a_full_cache_rolls_under_load(t):
    with Cluster(t, 3, [*DURABLE, '--maxmemory', '12mb', '--maxmemory-policy', 'allkeys-lru'],
                 binary=released_server(LAST)) as cluster:
        with CacheLoad(cluster) as load:
            load.wait(60)
            true(int(cluster.nodes[1].info('stats')['evicted_keys']) > 0, 'it is full')
            for s in cluster.nodes.values():
                replace(s, t.options.server)
                load.wait(15)
        cluster.settle()
        names = ['%d:%d' % (node, turn) for node, turns in load.turns.items() for turn in turns]
        for node, s in cluster.nodes.items():
            with s.conn() as c:
                equal(c('EXISTS', *('page:' + name for name in names)), 0)
                equal({b' '.join(c('LRANGE', 'list:' + name, 0, -1)) for name in names}, {b'', b'a b c'})
                true(c('DBSIZE') > 1000, 'it has kept its keys')
            true(b'invalid message' not in s.log(), s.log_tail())


@suite.test
def causal_nodes_of_both_versions_converge_after_a_silent_link(t):
    with Cluster(t, 3, ['--consistency', 'causal'], binary=released_server(LAST)) as cluster:
        replace(cluster.nodes[2], t.options.server)
        cluster.settle()
        wait_until(lambda: cluster.nodes[2].conn().call('DBSIZE')[0] != '-', 60, 'the new node serves')
        cluster.network.cut(1, 2)
        for node in 1, 2, 3:
            cluster.call(node, 'INCR', 'counter')
        wait_until(lambda: cluster.call(2, 'GET', 'counter') == b'3', 60, 'the old node has relayed')
        cluster.network.heal()
        equal(cluster.wait_equal()[b'counter'][1], b'3')


@suite.test
def members_of_both_versions_show_and_acknowledge_each_other(t):
    def shows(node, versions, protocol):
        wait_until(lambda: ({peer: cluster.peer(node, peer)['version'] for peer in versions},
                            cluster.info(node)['cluster_protocol']) == (versions, protocol), 10,
                   'node %d shows %r and protocol %s' % (node, versions, protocol))

    with Cluster(t, 3, DURABLE, binary=released_server(LAST)) as cluster:
        for node in 1, 2:
            replace(cluster.nodes[node], t.options.server)
        cluster.settle()
        version = cluster.nodes[1].info()['weft_version']
        shows(1, {2: version, 3: LAST}, LAST_PROTOCOL)
        c = cluster.nodes[1].conn()
        c('SET', 'k', 'v' * 10**6)      # it is sent in pieces
        equal((c('WAIT', 2, 0), c('WAITAOF', 1, 2, 0)), (2, [1, 2]))
        true(b'invalid message' not in cluster.nodes[3].log(), cluster.nodes[3].log_tail())

        end(cluster.nodes[3])       # the version of a member that is down is still known after a restart
        replace(cluster.nodes[1], t.options.server)
        shows(1, {2: version, 3: LAST}, LAST_PROTOCOL)
        begin(cluster.nodes[3], t.options.server)
        shows(1, {2: version, 3: version}, PROTOCOL)
        equal(cluster.nodes[1].conn()('WAITAOF', 1, 2, 0), [1, 2])


@suite.test
def a_cluster_that_has_reused_origins_rolls_forward_and_back(t):
    """Its member table has the newest rules, with which older nodes are refused."""
    old = released_server(LAST)
    with stored.restarted(t, 2, LAST + '/reused', DURABLE, binary=old) as cluster:
        count = int(cluster.call(1, 'GET', '{starts}:count'))
        for node, binary in (2, t.options.server), (1, t.options.server), (2, old), (1, old):
            replace(cluster.nodes[node], binary)
            cluster.settle()
            cluster.call(node, 'INCR', '{starts}:count')
            count += 1
            equal(cluster.wait_equal()[b'{starts}:count'][1], b'%d' % count)
            equal([cluster.info(n)['cluster_protocol_required'] for n in cluster.nodes], [LAST_PROTOCOL] * 2)


@suite.test
def both_versions_show_the_same_slots_while_a_member_of_0_2_0_is_away(t):
    args = QUICK + ['--cluster-enabled', 'yes']
    with stored.restarted(t, 3, '0.2.0/stopped', args, first=2, binary=released_server(LAST), settles=False) as cluster:
        cluster.settle(up_to='linked')      # these files allow no election without the third member
        wait_agreed(cluster)
        replace(cluster.nodes[2], t.options.server)
        cluster.settle(up_to='linked')
        mixed = wait_agreed(cluster)
        replace(cluster.nodes[1], t.options.server)
        cluster.settle(up_to='linked')
        true(wait_agreed(cluster) == mixed, 'the slots stay where they were')


@suite.test
def a_member_of_0_4_0_is_shut_out_only_once_a_new_node_serves(t):
    """Until then, 0.5.0 links with that member, and makes no write that it would misread."""
    with stored.restarted(t, 3, '0.4.0/stopped', QUICK, first=2, binary=released_server(LAST)) as cluster:
        early, port = cluster.nodes[2], free_port()
        early.args += ['--cluster-seeds', '%s,127.0.0.1:%d' % (cluster.network.address(1), port)]
        early.awaits_data = False
        with OldMember('0.4.0', 3, port):
            replace(early, t.options.server)
            wait_until(lambda: b'does not serve while a member runs weft 0.4.0' in early.log(), 60, 'it says why')
            wait_until(lambda: cluster.peer(1, 2)['version'] != LAST, 60, 'node 1 has its member table')
            fails(early.conn().call('JSON.SET', 'doc', '$', 1), 'LOADING')
            equal(cluster.info(1)['cluster_protocol_required'], '11')
            equal(greet('0.4.0', 3, cluster.links[1])[0], CHALLENGE)
        cluster.settle([1, 2])
        equal(cluster.info(1)['cluster_protocol_required'], LAST_PROTOCOL)
        equal(greet('0.4.0', 3, cluster.links[1])[0], REFUSAL)
        for node in cluster.nodes:
            equal({insist(cluster.nodes[node], 'JSON.SET', 'doc%d:%d' % (node, i), '$', 1) for i in range(9)}, {b'OK'})


@suite.test
def both_versions_share_users_and_settings(t):
    def change_on(node):
        cluster.call(node, 'ACL', 'SETUSER', 'from-%d' % node, 'on', '>word', '+get')
        cluster.call(node, 'CONFIG', 'SET', 'slowlog-max-len', node)
        wanted = stored.settings(cluster.nodes[node])
        wait_until(lambda: all(stored.settings(s) == wanted for s in cluster.nodes.values()), 30, 'both have it')
        return wanted

    old = released_server(LAST)
    with Cluster(t, 2, QUICK + ['--cluster-shared-settings', 'yes'], binary=old) as cluster:
        replace(cluster.nodes[2], t.options.server)
        change_on(1)
        wanted = change_on(2)
        end(cluster.nodes[1])
        replace(cluster.nodes[2], old)
        equal(stored.settings(cluster.nodes[2]), wanted, 'the old version reads the file of the new one')


if __name__ == '__main__':
    suite.main()
