#!/usr/bin/python3
"""JSON documents and Bloom filters beside release 0.3.0, which lacks them."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from archives import run  # noqa: E402
from cluster import QUICK, Cluster, member_args, start_member  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import ALWAYS, homed, wait_voters  # noqa: E402
from placement import key_on, wait_placed  # noqa: E402
from releases import end, released_server, replace  # noqa: E402

suite = Suite('types upgrade')
OLD = '0.3.0'
REFUSAL = b'need weft 0.4.0 on all members'


def create(server):
    with server.conn() as c:
        equal((c('JSON.SET', 'doc', '$', '[1]'), c('BF.ADD', 'filter', 'a')), (b'OK', 1))
    return server


def has_both(server):
    with server.conn() as c:
        return (c('JSON.GET', 'doc'), c('BF.EXISTS', 'filter', 'a')) == (b'[1]', 1)


def refused(c, *words, reasons=(REFUSAL,)):
    kind, text = c.call(*words)
    true(kind == '-' and any(reason in text for reason in reasons), '%r: %r' % (words[:2], text))


def wait_field(cluster, field, value):
    wait_until(lambda: all(cluster.info(node)[field] == value for node in cluster.nodes), 10, field + ' is ' + value)


@suite.test
def they_are_refused_until_all_members_have_them(t):
    source = create(t.server).conn()
    with Cluster(t, 2, [*QUICK, *ALWAYS], binary=released_server(OLD)) as cluster:
        replace(cluster.nodes[1], t.options.server)
        cluster.wait_linked()
        c = cluster.nodes[1].conn()
        c('SET', 'kept', 'v')
        for line in ('JSON.SET k $ 1', 'JSON.MSET k $ 1 j $ 2', 'JSON.MERGE k $ 1', 'BF.ADD k a', 'BF.MADD k a b',
                     'BF.RESERVE k 0.1 10', 'BF.INSERT k ITEMS a', "EVAL redis.call('BF.ADD',KEYS[1],'a') 1 k",
                     'ACL SETUSER u +@JSON', 'ACL SETUSER u (-bf.add)'):
            refused(c, *line.split())
        refused(c, 'BF.LOADCHUNK', 'k', *source('BF.SCANDUMP', 'filter', 0))
        for key in 'doc', 'filter':
            refused(c, 'RESTORE', 'kept', 0, source('DUMP', key), 'REPLACE')
            refused(source, 'MIGRATE', '127.0.0.1', cluster.nodes[1].port, key, 0, 600000)
        equal((list(cluster.wait_equal()), c('GET', 'kept'), c('JSON.GET', 'k')), ([b'kept'], b'v', None))
        true(has_both(t.server), 'MIGRATE has kept the keys')
        replace(cluster.nodes[2], t.options.server)
        wait_field(cluster, 'cluster_protocol', '11')
        refused(c, 'JSON.SET', 'k', '$', '{', reasons=[b'column'])
        cluster.wait_stable()
        wait_field(cluster, 'cluster_protocol_required', '10')
        create(cluster.nodes[1])
        wait_until(lambda: has_both(cluster.nodes[2]), 10, 'the peer has them')
        wait_field(cluster, 'cluster_protocol_required', '11')


@suite.test
def they_are_refused_at_the_home_and_by_holders(t):
    with homed(t, 3, *ALWAYS, '--cluster-replication-factor', 1) as cluster:
        wait_placed(cluster, 1)
        new = wait_voters(cluster)
        replace(cluster.nodes[new % 3 + 1], released_server(OLD))
        cluster.wait_linked()
        wait_field(cluster, 'cluster_protocol', '10')
        wait_placed(cluster, 1)
        wait_voters(cluster)
        c = cluster.nodes[new].conn()
        for key in 'h:k', *(key_on(cluster, node) for node in cluster.nodes):
            for words in ('JSON.SET', key, '$', 1), ('BF.ADD', key, 'a'):
                refused(c, *words, reasons=(REFUSAL, b'needs an upgrade to 0.4.0'))
            equal(c('EXISTS', key), 0)


@suite.test
def the_old_release_cannot_join_after_their_first_use(t):
    with Cluster(t, 2, [*QUICK, *ALWAYS], first=1) as cluster:
        member = create(cluster.nodes[1])
        member.kill()
        member.start()
        cluster.add(2, start=False)
        late = cluster.nodes[2]
        late.binary = released_server(OLD)
        late.start()
        wait_until(lambda: b'another replication protocol' in late.log(), 20, 'it is refused')
        equal((late.conn()('DBSIZE'), member.conn()('JSON.SET', 'more', '$', 1)), (0, b'OK'))
        replace(late, t.options.server)
        wait_until(lambda: has_both(late), 20, 'it has joined')


@suite.test
def a_node_with_such_data_joins_only_after_the_upgrade(t):
    member = start_member(t, 1, *QUICK, *ALWAYS, binary=released_server(OLD))
    member.conn()('SET', 'kept', 'v')
    joiner = create(t.start(ALWAYS))
    end(joiner)
    joiner.args += map(str, member_args(2, seeds=[member.cluster_port]))
    status, said = run(joiner)
    true(status == 1 and REFUSAL.decode() in said, said)
    equal(member.conn()('KEYS', '*'), [b'kept'])
    replace(member, t.options.server)
    joiner.start()
    wait_until(lambda: has_both(member), 20, 'the cluster has its keys')


@suite.test
def the_old_release_refuses_their_files_and_keeps_them(t):
    for args in ALWAYS, ('--save', '3600 1'), (*ALWAYS, *member_args(1)), ('--save', '3600 1', *member_args(1)):
        s = t.start(args)
        wait_until(lambda s=s: s.conn().call('SAVE')[0] == '+', 20, 'the first snapshot, without them')
        create(s)
        s.kill() if '--appendonly' in args else end(s)
        new, s.binary = s.binary, released_server(OLD)
        status, said = run(s)
        true(status == 1 and 'damaged' in said, said)
        s.binary = new
        true(has_both(s.start()), args)


if __name__ == '__main__':
    suite.main()
