#!/usr/bin/python3
"""A home that is busy, or cannot commit. The simulator's scenarios in sim/scenarios/home/ add disks that hang."""
import contextlib
import os
import resource
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import number  # noqa: E402
from harness import Suite, equal, true, wait_for  # noqa: E402
from homes import ALWAYS, homed, others, start_again, wait_home, wait_said  # noqa: E402
from queries import OK, fails  # noqa: E402
import resp  # noqa: E402
import web  # noqa: E402

suite = Suite('a busy or stuck home')

CLEAN = '{clean}'   # no other key is in its partition


def limit_files(server, size):
    resource.prlimit(server.pid, resource.RLIMIT_FSIZE, (size, resource.RLIM_INFINITY))


def ask(server, *words):
    """None: the connection was closed."""
    with contextlib.suppress(ConnectionError, resp.ConnectionClosed), server.conn() as c:
        return c.call(*words)
    return None


def wait_health(servers, status, text=b''):
    for s in servers:
        wait_for(lambda: web.ask(s, '/health/cluster'), lambda got: got.status == status and text in got.body)


def wait_stalled(cluster, node, witness):
    wait_for(lambda: cluster.peer(witness, node)['condition'], 'stalled', pause_s=0.1)


def check_stays(cluster, home):
    """A home that counts as hung has stepped down by the time that its peers hear of the stall."""
    for node in others(cluster, home):
        wait_stalled(cluster, home, node)
    for node in others(cluster, home):
        equal(number(cluster, node, 'home'), home)
        equal(int(cluster.call(node, 'SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')[1]), cluster.nodes[home].port)


def connect_to_shard(server, shard):
    connections = [server.conn() for _ in range(8)]
    return next(c for c in connections if b' io-thread=%d' % shard in c('CLIENT', 'INFO'))


@suite.test
def a_long_command_on_any_shard_keeps_the_home_up_to_the_limit(t):
    with homed(t, 3, '--shards', 2, '--gather-clients', 'no', '--cluster-busy-limit-ms', 5000, keys='*') as cluster:
        home = cluster.settle()
        c = connect_to_shard(cluster.nodes[home], 1)
        c('ZADD', 'day', *(i // 2 for i in range(100000)))
        c.send([('ZUNIONSTORE', 'total', 100000, *['day'] * 100000)])  # for minutes
        check_stays(cluster, home)
        wait_home(cluster, others(cluster, home), but=home)
        cluster.lose(home)


@suite.test
def a_busy_script_keeps_the_home_and_is_killed_through_any_node(t):
    with homed(t, 3, '--busy-reply-threshold', 10, keys='*') as cluster:
        home = cluster.settle()
        first, second = (cluster.nodes[node].conn() for node in others(cluster, home))
        first.send([('EVAL', 'while true do end', 1, 'k')])
        check_stays(cluster, home)
        fails(second.call('GET', 'k'), 'BUSY')
        equal(second.call('SCRIPT', 'KILL'), OK)
        fails(first.read(), 'ERR', 'killed')
        equal(cluster.settle(), home)


def check_reads_only(server, write_error):
    with server.conn() as c:
        for words in (('SET', CLEAN, 'new'), ('BLPOP', 'list', 0), ('FLUSHALL',)):
            fails(c.call(*words), write_error)
        fails(c.call('EVAL', "return redis.call('DEL', KEYS[1])", 1, CLEAN), write_error)
        kind, text = c.pipeline([('MULTI',), ('DEL', CLEAN), ('EXEC',)])[-1]
        true(kind == '-' and text.startswith((b'EXECABORT', write_error.encode())), repr(text))
        for words in (('GET', 'dirty'), ('MGET', CLEAN, 'dirty')):
            fails(c.call(*words), 'CLUSTERDOWN', 'cannot commit')
        equal(c('MGET', CLEAN, CLEAN + 'absent'), [b'old', None])


@suite.test
def a_home_without_a_writable_majority_refuses_writes_and_recovers(t):
    with homed(t, 3, *ALWAYS, keys='*', http=True) as cluster:
        home = cluster.settle()
        s, full, down = (cluster.nodes[node] for node in (home, *others(cluster, home)))
        equal(ask(s, 'SET', CLEAN, 'old'), OK)
        equal(ask(s, 'SET', 'brief', 1, 'PX', 4000), OK)
        equal(ask(s, 'HSETEX', 'fields', 'PX', 4000, 'FIELDS', 1, 'f', 1), (':', 1))
        down.kill()
        limit_files(full, 1)
        equal(ask(full, 'SET', 'dirty', b'x' * (9 << 20)), None)  # more than may be uncommitted before commands wait
        wait_health((s, full), 503, b'cannot commit')
        index = number(cluster, home, 'home_index')
        for server in s, full:
            check_reads_only(server, 'CLUSTERDOWN')
        for words in ('GET', 'brief'), ('HGET', 'fields', 'f'):
            fails(wait_for(lambda: ask(s, *words), lambda got: got != ('$', b'1'), pause_s=0.1), 'CLUSTERDOWN')
        equal(number(cluster, home, 'home_index'), index)

        limit_files(full, resource.RLIM_INFINITY)
        wait_health((s, full), 200)
        wait_for(lambda: cluster.call(home, 'DBSIZE'), 2, 'the expired keys are removed')
        equal(ask(full, 'STRLEN', 'dirty'), (':', 9 << 20))
        equal(ask(full, 'SET', CLEAN, 'new'), OK)


@suite.test
def three_full_disks_stop_writes_but_not_reads_or_messages(t):
    with homed(t, 3, *ALWAYS, keys='*', http=True) as cluster:
        home = cluster.settle()
        s, first, second = servers = [cluster.nodes[node] for node in (home, *others(cluster, home))]
        equal(ask(s, 'MSET', CLEAN, 'old', 'dirty', 1), OK)
        crowd = ['{crowd}%d' % i for i in range(1000)]
        equal(ask(s, 'MSET', *(word for key in crowd for word in (key, 1))), OK)
        cluster.settle()
        for server in servers:
            limit_files(server, 1)
        equal(ask(s, 'DEL', 'dirty', *crowd[100:]), None)
        wait_health(servers, 503, b'cannot commit')
        equal(ask(first, 'EXISTS', *crowd[:100]), (':', 100), 'keys beside many uncommitted deletions')
        for server in servers:
            check_reads_only(server, 'MISCONF')
        subscriber = first.conn()
        subscriber('SUBSCRIBE', 'news')
        equal(ask(second, 'PUBLISH', 'news', 'full')[0], ':')
        equal(resp.plain(subscriber.read()), [b'message', b'news', b'full'])

        first.kill()    # as to enlarge its disk
        start_again(first)
        wait_home(cluster)
        wait_for(lambda: int(first.info('server')['uptime_in_seconds']), lambda up: up > 5, 'two leases', pause_s=0.2)
        check_reads_only(first, 'MISCONF')
        limit_files(second, resource.RLIM_INFINITY)
        wait_home(cluster, but=home)
        equal(ask(s, 'SET', CLEAN, 'new'), OK)
        limit_files(s, resource.RLIM_INFINITY)
        cluster.settle()


@suite.test
def a_full_home_stays_until_its_followers_can_store_a_vote(t):
    """Their WALs work, as with room left in a segment."""
    with homed(t, 3, *ALWAYS, keys='*') as cluster:
        home = cluster.settle()
        s, *followers = [cluster.nodes[node] for node in (home, *others(cluster, home))]
        equal(ask(s, 'SET', CLEAN, 'old'), OK)
        paths = [server.dir + '/weft-data/home' for server in followers]
        for path in paths:
            os.remove(path)
            os.mkdir(path)
        limit_files(s, 1)
        equal(ask(s, 'SET', 'dirty', 1), None)
        for server in followers:
            wait_said(server, b'its disk does not take writes')
            check_reads_only(server, 'MISCONF')
        for path in paths:
            os.rmdir(path)
        wait_home(cluster, but=home)
        equal(ask(s, 'INCR', 'dirty'), (':', 2))
        limit_files(s, resource.RLIM_INFINITY)
        cluster.settle()


if __name__ == '__main__':
    suite.main()
