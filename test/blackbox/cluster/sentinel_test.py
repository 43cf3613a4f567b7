#!/usr/bin/python3
"""SENTINEL on the wire. test/apps/sentinel_test.py has real clients."""
import concurrent.futures
import os
import ssl
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, reference, true, wait_until  # noqa: E402
from homes import homed, insist, others, wait_home  # noqa: E402
from queries import OK, pairs  # noqa: E402
import resp  # noqa: E402
import server as servers  # noqa: E402

ADDRESS = ('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')

suite = Suite('sentinel', ['--bind', '127.0.0.1'])


def address(server):
    return [b'127.0.0.1', b'%d' % server.port]


def flags_by_port(c, subcommand):
    return {int(row[b'port']): row[b'flags'] for row in map(pairs, c('SENTINEL', subcommand, 'mymaster'))}


def code_of(c, subcommand):
    return c.call('SENTINEL', subcommand, 'mymaster')[1].split()[0]


@suite.test
def a_standalone_server_names_itself(t):
    s = t.start(['--bind', '127.0.0.1', '--sentinel-master-name', 'cache'])
    c = s.conn()
    equal(c(*ADDRESS), None)
    equal(c('SENTINEL', 'GET-PRIMARY-ADDR-BY-NAME', 'cache'), address(s))
    equal(c.call('CONFIG', 'SET', 'sentinel-master-name', 'mymaster'), OK)
    equal(c(*ADDRESS), address(s))
    equal(c('SENTINEL', 'PRIMARIES'), [c('SENTINEL', 'PRIMARY', 'mymaster')])
    equal([c('SENTINEL', what, 'mymaster') for what in ('SLAVES', 'SENTINELS')], [[], []])
    equal(c('SENTINEL', 'MYID').decode(), s.info()['run_id'])
    equal([code_of(c, 'CKQUORUM'), code_of(c, 'FAILOVER')], [b'OK', b'NOGOODSLAVE'])
    true(c.call('SENTINEL', 'MONITOR', 'a', 'b', 1, 2)[1].startswith(b"ERR unknown subcommand 'MONITOR'"), 'no MONITOR')


@suite.test
def discovery_needs_a_login_and_a_failover_an_administrator(t):
    s = t.start(['--bind', '127.0.0.1', '--requirepass', 'secret', '--user', 'app', 'on', '>pw', '+@all', '-@admin'])
    c = s.conn()
    equal(code_of(c, 'MASTER'), b'NOAUTH')
    c('AUTH', 'app', 'pw')
    equal((c(*ADDRESS), code_of(c, 'FAILOVER')), (address(s), b'NOPERM'))


@suite.test
def replies_have_the_shape_of_a_real_sentinel(t):
    binary = reference().binary
    master = t.start(['--bind', '127.0.0.1'], binary=binary)
    t.start(['--bind', '127.0.0.1', '--replicaof', '127.0.0.1', master.port], binary=binary)
    wait_until(lambda: master.info()['connected_slaves'] == '1', 60, 'the replica is there')
    with tempfile.TemporaryDirectory() as folder, Cluster(t, 2) as cluster:
        sentinels = []
        for name in 'ab':
            port, path = servers.free_port(), os.path.join(folder, name)
            with open(path, 'w') as f:
                f.write('bind 127.0.0.1\nport %d\nsentinel monitor mymaster 127.0.0.1 %d 2\n' % (port, master.port))
            sentinels.append(t.start(['--sentinel'], binary=binary, config=path, port=port, defaults=False,
                                     start=False))
            sentinels[-1].launch()  # a Sentinel does not log that it is ready
            wait_until(lambda: b'+monitor master' in sentinels[-1].log(), 60, 'the Sentinel has started')
        real, weft = sentinels[0].conn(), cluster.nodes[1].conn()
        wait_until(lambda: [row[9] for kind in ('SENTINELS', 'REPLICAS') for row in real('SENTINEL', kind, 'mymaster')]
                   == [b'sentinel', b'slave'], 60, 'the Sentinel is connected to the others')
        equal(weft(*ADDRESS), address(cluster.nodes[1]), 'without home keys a member names itself')
        for words in ('MASTERS',), ('REPLICAS', 'mymaster'), ('SENTINELS', 'mymaster'):
            (ours,), (theirs,) = weft('SENTINEL', *words), real('SENTINEL', *words)
            equal((ours[:10:2], ours[9]), (theirs[:10:2], theirs[9]))
            equal(set(ours[::2]) - set(theirs[::2]), set())
        for protocol in 2, 3:
            for c in real, weft:
                c('HELLO', protocol)
            for name in 'GET-MASTER-ADDR-BY-NAME', 'MASTER', 'REPLICAS', 'SENTINELS', 'CKQUORUM', 'FAILOVER':
                equal(weft.call('SENTINEL', name, 'other'), real.call('SENTINEL', name, 'other'))
            for name in 'GET-MASTER-ADDR-BY-NAME', 'MASTER', 'REPLICAS', 'CKQUORUM':
                equal(weft.call('SENTINEL', name, 'mymaster')[0], real.call('SENTINEL', name, 'mymaster')[0])
        for sentinel in sentinels:
            sentinel.kill()


@suite.test
def any_node_starts_a_failover_and_all_announce_it(t):
    with homed(t, 3) as cluster:
        for asks_home in False, True:
            old = cluster.settle()
            listeners = [server.conn() for server in cluster.nodes.values()]
            for c in listeners:
                equal(c(*ADDRESS), address(cluster.nodes[old]))
                equal(flags_by_port(c, 'REPLICAS'),
                      {cluster.nodes[node].port: b'slave' for node in others(cluster, old)})
                equal(pairs(c('SENTINEL', 'MASTERS')[0])[b'num-other-sentinels'], b'2')
                c('SUBSCRIBE', '+switch-master')
            equal(insist(cluster.nodes[old], 'SET', 'h:a', old), b'OK')
            equal(code_of(cluster.nodes[old if asks_home else others(cluster, old)[0]].conn(), 'FAILOVER'), b'OK')
            new = wait_home(cluster, but=old)
            text = b' '.join([b'mymaster', *address(cluster.nodes[old]), *address(cluster.nodes[new])])
            for c in listeners:
                equal(resp.plain(c.read()), [b'message', b'+switch-master', text])
                equal(c('PING'), [b'pong', b''], 'it comes once')
            equal(insist(cluster.nodes[new], 'GET', 'h:a'), b'%d' % old)


@suite.test
def clients_get_time_to_reconnect_before_the_announcement(t):
    with homed(t, 3) as cluster:
        old = wait_home(cluster)
        listener = cluster.nodes[others(cluster, old)[0]].conn()
        listener('SUBSCRIBE', '+switch-master')
        before_stop = time.monotonic()
        cluster.nodes.pop(old).stop()
        equal(resp.plain(listener.read())[2].split()[3:], address(cluster.nodes[wait_home(cluster, but=old)]))
        true(time.monotonic() - before_stop >= 1.5, 'the message is delayed')


@suite.test
def failovers_in_a_row_give_clients_no_error(t):
    """They go on for longer than a command waits for one election."""
    script = ('EVAL', "return redis.call('INCR', KEYS[1])", 1, 'h:n')
    batch = [('INCR', 'h:n'), script, ('MULTI',), ('INCR', 'h:n'), ('EXEC',)] * 20
    has_ended = False

    def count(server):
        batches = 0
        with server.conn() as c:
            while not has_ended:
                for reply in c.pipeline(batch):
                    resp.plain(reply)  # raises an error reply
                batches += 1
        return batches * 60

    with homed(t, 3) as cluster, concurrent.futures.ThreadPoolExecutor(6) as pool:
        counts = [pool.submit(count, server) for server in [*cluster.nodes.values()] * 2]
        until = time.monotonic() + 6
        try:
            while time.monotonic() < until:
                old = wait_home(cluster)    # the next failover comes before the cluster has settled
                equal(code_of(cluster.nodes[old].conn(), 'FAILOVER'), b'OK')
                wait_home(cluster, but=old)
        finally:
            has_ended = True
        total = sum(counted.result() for counted in counts)
        equal(int(insist(cluster.nodes[1], 'GET', 'h:n')), total)


@suite.test
def a_former_home_keeps_its_clients_during_a_later_election(t):
    """A slow voter makes that election last beyond the 3 s after which a home that is cut off closes its clients."""
    with homed(t, 3) as cluster:
        old = wait_home(cluster)
        c = cluster.nodes[old].conn()
        equal(code_of(c, 'FAILOVER'), b'OK')
        second = wait_home(cluster, but=old)
        equal(c('INCR', 'h:n'), 1)
        cluster.lose(second)
        with cluster.nodes[others(cluster, old)[0]].suspended():
            time.sleep(3.2)
        wait_home(cluster, but=second)
        equal(c('INCR', 'h:n'), 2)


@suite.test
def a_reply_that_is_lost_with_the_home_closes_the_connection(t):
    with homed(t, 3) as cluster:
        home = wait_home(cluster)
        node = others(cluster, home)[0]
        writer, reader, idle = (cluster.nodes[node].conn() for _ in range(3))
        cluster.network.cut(home, node, both=False)  # the replies
        sent = int(cluster.info(node)['cluster_forwarded_commands'])
        writer.send([('INCR', 'h:n')])
        reader.send([('GET', 'h:n')])
        wait_until(lambda: int(cluster.info(node)['cluster_forwarded_commands']) == sent + 2, 60, 'both are under way')
        cluster.nodes.pop(home).kill()
        cluster.network.close_cut_links()
        true(writer.at_end() and reader.at_end(), 'both connections end without a reply')
        equal(idle('PING'), b'PONG')


@suite.test
def a_home_that_is_cut_off_names_no_master(t):
    with homed(t, 3) as cluster:
        old = wait_home(cluster)
        first, second = others(cluster, old)
        cluster.network.isolate(old)
        cluster.network.close_cut_links()
        c = cluster.nodes[old].conn()
        wait_until(lambda: c(*ADDRESS) is None and code_of(c, 'CKQUORUM') == b'NOQUORUM', 60, 'it is alone')
        equal(pairs(c('SENTINEL', 'MASTER', 'mymaster'))[b'flags'], b's_down,master,disconnected')
        equal(code_of(c, 'FAILOVER'), b'INPROG')
        wait_home(cluster, [first, second], but=old)
        c = cluster.nodes[first].conn()
        wanted = {cluster.nodes[old].port: b's_down,sentinel,disconnected', cluster.nodes[second].port: b'sentinel'}
        wait_until(lambda: flags_by_port(c, 'SENTINELS') == wanted, 60, 'it is shown as down')


@suite.test
def a_tls_client_gets_tls_ports(t):
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run([os.path.join(servers.ROOT, 'test', 'certificates.sh'), folder, 'server'], check=True)
        args = ['--tls-cert-file', folder + '/server.crt', '--tls-key-file', folder + '/server.key',
                '--tls-auth-clients', 'no', '--cluster-preferred-endpoint-type', 'hostname']
        with Cluster(t, 3, args, first=1) as cluster:
            ports = {node: servers.free_port() for node in (2, 3)}
            for node, port in ports.items():
                cluster.add(node, '--tls-port', port, '--cluster-announce-hostname', 'node%d.example' % node)
            plain, secure = cluster.nodes[2].conn(), resp.Conn(ports[2])
            context = ssl.create_default_context(cafile=folder + '/ca.crt')
            secure.sock = context.wrap_socket(secure.sock, server_hostname='127.0.0.1')
            for c, port in (secure, ports[3]), (plain, cluster.nodes[3].port):
                wait_until(lambda: [b'node3.example', b'%d' % port] in
                           [row[3:6:2] for row in c('SENTINEL', 'SENTINELS', 'mymaster')], 60, 'node 3 is named')


if __name__ == '__main__':
    suite.main()
