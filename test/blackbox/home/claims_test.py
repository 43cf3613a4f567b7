#!/usr/bin/python3
"""DOCTOR names the keys that need a home (src/cluster/home/claims.h). DOCTOR reports a lost home."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, true, wait_for, wait_until  # noqa: E402
from homes import homed  # noqa: E402

suite = Suite('claims')
WARNING = b'may get the same job or lock'


@suite.test
def only_keys_that_several_nodes_claim_are_named(t):
    with homed(t, 2, keys='h:*') as cluster:
        conns = {node: s.conn() for node, s in cluster.nodes.items()}

        def is_named(words, line):
            for node, c in conns.items():
                c('LPOP', 'own:%d' % node)
                c('SET', 'nx', 'nx', 'EX', 100)
                c('EVAL', "return redis.call('GET', KEYS[1])", 1, 'read')
                c('LPOP', 'h:jobs')
                c(*words)
            return all(line in repr(c('DOCTOR')) for c in conns.values())

        patterns = 'h:*'
        for words, pattern in [(('EVAL', "return redis.call('INCR', KEYS[1])", 1, 'bull:mail:id'), '@bullmq'),
                               (('SET', 'cron\n:7', 1, 'PX', 9, 'NX'), 'cron?:*'), (('LPOP', 'jobs'), 'jobs')]:
            patterns += ' ' + pattern
            line = 'CONFIG SET cluster-home-keys "%s"' % patterns
            wait_until(lambda words=words, line=line: is_named(words, line), 60, 'both name ' + pattern, 0.05)
        wait_for(lambda: [s.log().count(WARNING) for s in cluster.nodes.values()], [3, 3])
        found = repr(conns[1]('DOCTOR'))
        true(patterns in found, found)

        conns[1]('ACL', 'SETUSER', 'limited', 'on', 'nopass', '+@all', '~own:*')
        conns[1]('AUTH', 'limited', 'any')
        found = repr(conns[1]('DOCTOR'))
        true(WARNING.decode() in found and 'cron' not in found, found)


@suite.test
def the_server_log_names_no_key(t):
    with Cluster(t, 2) as cluster:
        one, two = (s.conn() for s in cluster.nodes.values())
        log = cluster.nodes[1].log
        wait_until(lambda: one('LPOP', 'private') or two('LPOP', 'private') or WARNING in log(), 60, 'it warns', 0.05)
        true(b'private' not in log() and 'private' in repr(one('DOCTOR')), 'only DOCTOR names the key')


@suite.test
def doctor_reports_too_few_voters_and_then_no_home(t):
    with homed(t, 3) as cluster, cluster.nodes[1].conn() as c:
        cluster.nodes[3].kill()
        wait_until(lambda: 'reaches 2 of 3, and a majority is 2' in repr(c('DOCTOR')), 60, 'few-voters', 0.2)
        true('known no home' not in repr(c('DOCTOR')), 'there is a home')
        cluster.nodes[2].kill()
        wait_until(lambda: 'CLUSTERDOWN. It reaches 1 of 3 voters' in repr(c('DOCTOR')), 60, 'no-home', 0.2)


if __name__ == '__main__':
    suite.main()
