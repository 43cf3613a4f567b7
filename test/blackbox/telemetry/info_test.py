#!/usr/bin/python3
"""A section of INFO gathers only what it prints, and must not lack anything for that."""
import os
import re
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import Cluster  # noqa: E402
from harness import Suite, equal, wait_until  # noqa: E402

suite = Suite('info')


def shapes(text):
    """{section: its lines}, in which each number only says whether it is zero."""
    text = re.sub(r'(?<=[:=])-?(\d+(?:\.\d+)?)[BKMG]?', lambda m: 'N' if float(m[1]) else '0', text.decode())
    return {title.lower(): set(lines) for title, *lines in (part.split() for part in text.split('# ')[1:])}


@suite.test
def a_section_alone_has_the_same_values_as_among_all(t):
    with Cluster(t, 2) as cluster, cluster.nodes[1].conn() as c, cluster.nodes[1].conn() as blocked:
        c.pipeline([('SET', 'a', 1, 'EX', 10000), ('WATCH', 'a'), ('LPOP', 'a'), ('EVAL', 'return 1', 0)])
        blocked.send(['BLPOP list 0'.split()])
        wait_until(lambda: cluster.nodes[1].info('clients')['total_blocking_keys'] == '1', 60, 'it blocks')

        def agrees(name):
            return shapes(c('INFO', name))[name] == shapes(c('INFO', 'everything'))[name]

        for name in shapes(c('INFO', 'everything')):
            wait_until(lambda name=name: agrees(name), 60, 'INFO %s agrees' % name)


@suite.test
def keys_are_counted_in_any_database(t):
    server = t.start()
    with server.conn() as c:
        c('SET', 'a', 1)
        for command, db in (('MOVE', 'a', 15), 15), (('SWAPDB', 15, 3), 3), (('SWAPDB', 3, 0), 0):
            c(*command)
            equal(list(server.info('keyspace')), ['db%d' % db])
            equal(list(server.info('keysizes')), ['db%d_distrib_strings_sizes' % db])


@suite.test
def keys_are_counted_after_a_swap_with_an_unused_database(t):
    server = t.start()
    with server.conn() as c:
        c.pipeline([('SET', 'a', 1), ('SWAPDB', 0, 9), ('SELECT', 9), ('SET', 'b', 1)])
        equal(server.info('keyspace'), {'db9': 'keys=2,expires=0,avg_ttl=0,subexpiry=0'})


@suite.test
def numbers_are_rounded_as_by_printf(t):
    server = t.start()
    with server.conn() as c:
        for size, text in ((0, '0B'), (1023, '1023B'), (1024, '1.00K'), (1152, '1.12K'), (1153, '1.13K'),
                           (1408, '1.38K'), (2**20 - 1, '1024.00K'), (3 << 29, '1.50G'), (1 << 62, '4096.00P')):
            c('CONFIG', 'SET', 'maxmemory', size)
            info = server.info('memory')
            equal(info['maxmemory_human'], text)
            used, rss, peak = (int(info['used_memory' + suffix]) for suffix in ('', '_rss', '_peak'))
            equal(info['mem_fragmentation_ratio'], '%.2f' % (rss / used))
            equal(info['used_memory_peak_perc'], '%.2f%%' % (used / peak * 100))


@suite.test
def a_key_that_several_clients_follow_counts_once(t):
    def counts():
        info = server.info('clients')
        return [int(info[name]) for name in ('blocked_clients', 'total_watched_keys', 'total_blocking_keys',
                                             'total_blocking_keys_on_nokey')]

    server = t.start()
    clients = [server.conn() for _ in range(3)]
    clients[0]('XGROUP', 'CREATE', 's', 'g', '$', 'MKSTREAM')
    clients[0].send(['XREAD BLOCK 0 STREAMS s $'.split()])
    for c in clients[1:]:
        c('WATCH', 's')
        c.send(['XREADGROUP GROUP g c BLOCK 0 STREAMS s >'.split()])
    for expected in [3, 1, 1, 1], [2, 1, 1, 1], [1, 0, 1, 0], [0, 0, 0, 0]:
        wait_until(lambda expected=expected: counts() == expected, 60, 'the counts are %s' % expected)
        if clients:
            clients.pop().close()


if __name__ == '__main__':
    suite.main()
