#!/usr/bin/python3
"""A link between two live nodes is reset while forwarded commands are under way (src/cluster/resume.h)."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, number  # noqa: E402
from harness import Suite, equal, true, wait_for, wait_until  # noqa: E402
from homes import others  # noqa: E402
from placement import key_on, placed  # noqa: E402
from queries import OK, fails, wait_info  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('link-resets', spread=True)


def reset(cluster):
    """What the cut links hold is lost."""
    cluster.network.close_cut_links()
    cluster.network.heal()


def send_unanswered(cluster, entry, holder, key, commands):
    """Returns a connection whose commands have run, and whose replies the network holds. They must create the key."""
    c = cluster.nodes[entry].conn()
    cluster.network.cut(holder, entry, both=False)
    c.send(commands)
    wait_for(lambda: cluster.nodes[holder].conn()('EXISTS', key), 1, 'the commands have run')
    cluster.network.cut(holder, entry)
    return c


def send_unheard(cluster, entry, holder, commands):
    """Returns a connection whose commands the network holds."""
    c, before = cluster.nodes[entry].conn(), number(cluster, entry, 'forwarded_commands')
    cluster.network.cut(entry, holder)
    c.send(commands)
    wait_until(lambda: number(cluster, entry, 'forwarded_commands') > before, 60, 'the commands are sent')
    return c


@suite.test
def lost_requests_and_replies_are_sent_again_and_nothing_runs_twice(t):
    with placed(t, 3, 1) as cluster:
        key, large = key_on(cluster, 2), b'v' * 500000
        cluster.nodes[2].conn()('SET', key + 'large', large)
        answered = send_unanswered(cluster, 1, 2, key + 'done', [
            ('INCR', key), ('GET', key + 'large'), ('SET', key + 'done', 1)])
        small = send_unheard(cluster, 1, 2, [('INCR', key)])
        appender = send_unheard(cluster, 1, 2, [('APPEND', key + 'large', large)])
        reset(cluster)
        true([answered.read() for _ in range(3)] == [(':', 1), ('$', large), OK], 'the replies')
        equal((small.read(), appender.read()), ((':', 2), (':', 2 * len(large))))
        equal((small('GET', key), small('STRLEN', key + 'large')), (b'2', 2 * len(large)))
        equal(number(cluster, 1, 'forward_failures'), 0)
        true(number(cluster, 1, 'link_resumptions') > 0, 'it is counted')


@suite.test
def a_reset_that_only_one_end_sees_loses_nothing(t):
    with placed(t, 3, 1) as cluster:
        key = key_on(cluster, 2)
        for count, ends in enumerate([(1, 2), (1, 2), (2, 1), (2, 1)], 1):
            c = send_unheard(cluster, 1, 2, [('INCR', key)])
            cluster.network.reset_one_end(*ends)
            cluster.heal()
            equal(c.read(), (':', count))


@suite.test
def a_job_that_the_home_has_popped_reaches_its_worker(t):
    with Cluster(t, 3, [*QUICK, '--topology', 'consistent']) as cluster:
        home = cluster.settle()
        entry = others(cluster, home)[0]
        cluster.nodes[home].conn()('RPUSH', 'jobs', 'a', 'b')
        worker = send_unanswered(cluster, entry, home, 'taken', [('BLMOVE', 'jobs', 'taken', 'LEFT', 'LEFT', 0)])
        reset(cluster)
        equal((plain(worker.read()), worker('LRANGE', 'jobs', 0, -1)), (b'a', [b'b']))


@suite.test
def a_function_arrives_before_the_call_behind_it(t):
    with placed(t, 2, 1) as cluster:
        key, c = key_on(cluster, 2), cluster.nodes[1].conn()
        cluster.network.cut(1, 2)
        c('FUNCTION', 'LOAD', "#!lua name=late\nredis.register_function('seven', function() return 7 end)")
        caller = send_unheard(cluster, 1, 2, [('FCALL', 'seven', 1, key)])
        reset(cluster)
        equal(caller.read(), (':', 7))


@suite.test
def the_command_of_a_client_that_has_left_does_not_run(t):
    with placed(t, 3, 1) as cluster:
        key = key_on(cluster, 2)
        leaver = send_unheard(cluster, 1, 2, [('SET', key, 'late')])
        stayer = send_unheard(cluster, 1, 2, [('INCR', key + 'n')])
        clients = int(cluster.nodes[1].info()['connected_clients'])
        leaver.close()
        cluster.network.close_cut_links()
        cluster.nodes[2].conn()('SET', key, 'newer')
        cluster.network.heal()
        equal(stayer.read(), (':', 1))
        wait_until(lambda: int(cluster.nodes[1].info()['connected_clients']) < clients, 60, 'the client is gone')
        equal(stayer('GET', key), b'newer')


@suite.test
def a_command_that_was_given_up_never_runs(t):
    with placed(t, 3, 1) as cluster:
        key = key_on(cluster, 2)
        c = send_unheard(cluster, 1, 2, [('INCR', key)])
        cluster.network.close_cut_links()
        fails(c.read(), 'UNCERTAIN')
        true(b'has not come back within 5 seconds' in cluster.nodes[1].log(), 'the log says why')
        cluster.heal()
        equal(c('INCR', key), 1)


@suite.test
def a_reply_beyond_the_budget_gets_an_error(t):
    with placed(t, 3, 1, '--cluster-backlog-size', '1mb') as cluster:
        key = key_on(cluster, 2)
        incompressible = os.urandom(500000)
        cluster.nodes[2].conn()('SET', key, incompressible)
        before = number(cluster, 2, 'sent_bytes')
        c = send_unanswered(cluster, 1, 2, key + 'n', [('INCR', key + 'n'), ('GET', key)])
        # A reply that is still queued at the reset is sent on the next link, and counts against no budget.
        wait_until(lambda: number(cluster, 2, 'sent_bytes') - before > len(incompressible), 60, 'the reply is sent')
        reset(cluster)
        fails(c.read(), 'UNCERTAIN')
        fails(c.read(), 'TRYAGAIN')
        cluster.heal()
        equal(c('GET', key + 'n'), b'1')


@suite.test
def a_restarted_holder_gets_no_request_of_its_last_process(t):
    with placed(t, 3, 1, '--appendonly', 'yes') as cluster:
        key = key_on(cluster, 2)
        c = send_unheard(cluster, 1, 2, [('INCR', key)])
        cluster.nodes[2].kill()
        reset(cluster)
        cluster.nodes[2].start()
        fails(c.read(), 'UNCERTAIN')
        cluster.settle()
        equal(c('INCR', key), 1)


@suite.test
def a_reset_flushes_a_cache_and_keeps_a_blocked_client(t):
    with placed(t, 3, 1) as cluster:
        key, c, worker = key_on(cluster, 2), cluster.nodes[1].conn(), cluster.nodes[1].conn()
        c.pipeline([('HELLO', 3), ('CLIENT', 'TRACKING', 'ON'), ('GET', key)])
        worker.send([('BLPOP', key + 'l', 0)])
        wait_info(cluster.nodes[1], blocked_clients=1)
        cluster.network.cut(1, 2)
        reset(cluster)
        equal(plain(c.read()), [b'invalidate', None])
        cluster.nodes[2].conn()('RPUSH', key + 'l', 'job')
        equal(plain(worker.read())[1], b'job')


if __name__ == '__main__':
    suite.main()
