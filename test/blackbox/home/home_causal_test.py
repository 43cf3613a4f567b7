#!/usr/bin/python3
"""Under `consistency causal`, a home key does not overtake the ordinary writes that came before it."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal  # noqa: E402
from homes import homed, insist, others, wait_home  # noqa: E402
from queries import wait_info  # noqa: E402
from resp import plain  # noqa: E402

suite = Suite('home-causal', spread=True)


@suite.test
def a_job_does_not_arrive_before_its_data(t):
    with homed(t, 3, '--consistency', 'causal') as cluster:
        home = wait_home(cluster)
        first, second = others(cluster, home)
        cluster.network.cut(first, second)
        for job, (source, target) in enumerate([(first, second), (second, first), (first, home), (home, second)]):
            worker, pooled = cluster.nodes[target].conn(), cluster.nodes[target].conn()
            worker.send([('BRPOP', 'h:jobs', 0)])
            wait_info(cluster.nodes[target], blocked_clients=1)
            cluster.nodes[source].conn().pipeline([('SET', 'job:%d' % job, 'data'), ('LPUSH', 'h:jobs', job)])
            equal((plain(worker.read())[1], pooled('GET', 'job:%d' % job)), (b'%d' % job, b'data'))


@suite.test
def a_new_home_has_the_causes_of_its_keys(t):
    """The writer's changes reach the next home only through the first one, and so after the entries."""
    with homed(t, 3, '--consistency', 'causal') as cluster:
        for turn in range(2):
            home = cluster.settle()
            rest = others(cluster, home)
            cluster.network.cut(*rest)
            for node in rest:
                cluster.nodes[node].conn().pipeline([('SET', 'data:%d' % node, turn), ('SET', 'h:%d' % node, turn)])
            cluster.call(home, 'SENTINEL', 'FAILOVER', 'mymaster')
            heir = wait_home(cluster, [home], but=home)
            for node in rest:
                equal(insist(cluster.nodes[heir], 'GET', 'h:%d' % node), b'%d' % turn)
                equal(cluster.call(heir, 'GET', 'data:%d' % node), b'%d' % turn)
            cluster.network.heal()


if __name__ == '__main__':
    suite.main()
