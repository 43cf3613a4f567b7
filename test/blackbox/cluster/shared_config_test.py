#!/usr/bin/python3
"""The directives that belong to the cluster (src/cluster/shard/shared_config.h): a restart changes them only after an
operator's edit, whatever CONFIG REWRITE has written."""
import os
import pathlib
import re
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from cluster import QUICK, Cluster, config_file, number, restart_all  # noqa: E402
from harness import Suite, equal, true, wait_until  # noqa: E402
from homes import change, insist  # noqa: E402
from placement import set_factor  # noqa: E402

FACTOR, PATTERNS = 'cluster-replication-factor', 'cluster-home-keys'
WAL, VOLATILE = [*QUICK, '--appendonly', 'yes'], [*QUICK, '--save', '']

suite = Suite('shared configuration')


def configured(t, size, args, text='', **how):
    return Cluster(t, size, args, prepare=config_file(text), **how)


def file_of(cluster, node):
    return pathlib.Path(cluster.nodes[node].config)


def edit(cluster, node, name, value):
    text, count = re.subn(f'^{name} .*', f'{name} {value}', file_of(cluster, node).read_text(), flags=re.M)
    equal(count, 1, text)
    file_of(cluster, node).write_text(text)


def settings(cluster, name):
    return [cluster.call(node, 'CONFIG', 'GET', name)[1].decode() for node in cluster.nodes]


def expect_factor(cluster, factor):
    cluster.settle()
    equal(settings(cluster, FACTOR), [str(factor)] * len(cluster.nodes))


def change_factor(cluster, node, factor):
    set_factor(cluster, node, factor)
    equal(cluster.call(node, 'CONFIG', 'GET', FACTOR)[1], b'%d' % factor, 'at once')
    expect_factor(cluster, factor)


def expect_factor_after_restart(cluster, factor, *nodes):
    for node in nodes or cluster.nodes:
        cluster.restart(node)
        expect_factor(cluster, factor)


def roll(cluster):
    """Returns once the home has acted on what the members were started with."""
    for node in cluster.nodes:
        cluster.restart(node)
    for node in cluster.nodes:
        insist(cluster.nodes[node], 'SET', 'both:probe', node)


@suite.test
def a_rewritten_factor_is_no_edit(t):
    for args, text in (WAL, ''), (VOLATILE, ''), (WAL, FACTOR + ' 2\n'), (VOLATILE, FACTOR + ' 2\n'):
        with configured(t, 3, args, text) as cluster:
            change_factor(cluster, 1, 1)
            cluster.rewrite(1, 3)
            change_factor(cluster, 2, 2)
            cluster.rewrite(3)
            true(f'\n{FACTOR} 1\n' in file_of(cluster, 1).read_text(), 'an outdated copy')
            true(f'\n{FACTOR} 2\n' in file_of(cluster, 3).read_text(), 'the value in force, which was set elsewhere')
            expect_factor_after_restart(cluster, 2)
            true(b"takes the cluster's factor" in cluster.nodes[1].log(), 'the unused value is logged')
            cluster.settle(copies=2)
        t.stop_all()


@suite.test
def an_edit_of_a_rewritten_file_counts_once(t):
    for args in WAL, VOLATILE:
        with configured(t, 3, args) as cluster:
            change_factor(cluster, 2, 1)
            cluster.rewrite()
            edit(cluster, 1, FACTOR, 2)
            expect_factor_after_restart(cluster, 2, 1, 2)
            change_factor(cluster, 3, 3)
            expect_factor_after_restart(cluster, 3, 1, 3)
            edit(cluster, 2, FACTOR, 'all')
            expect_factor_after_restart(cluster, 'all', 2)
        t.stop_all()


@suite.test
def options_and_variables_count_only_when_they_change(t):
    for args, env in (['--' + FACTOR, 1], None), ([], {'WEFT_CLUSTER_REPLICATION_FACTOR': '1'}):
        with configured(t, 2, WAL + args, env=env) as cluster:
            change_factor(cluster, 1, 3)
            cluster.rewrite()
            change_factor(cluster, 2, 2)
            expect_factor_after_restart(cluster, 2)
            cluster.nodes[1].args += ['--' + FACTOR, '3']  # which the note in its file has too
            expect_factor_after_restart(cluster, 3, 1)
        t.stop_all()


@suite.test
def an_edit_that_repeats_an_earlier_command_undoes_no_later_one(t):
    for args in WAL, VOLATILE:
        with configured(t, 3, args, f'{FACTOR} 3\n{PATTERNS} both:* a:*\n') as cluster:
            cluster.settle(patterns='both:* a:*')
            for factor, patterns in (1, 'both:* b:*'), (2, 'both:* c:*'):
                change_factor(cluster, 1, factor)
                change(cluster, 2, patterns)
            for node in cluster.nodes:
                edit(cluster, node, FACTOR, 1)
                edit(cluster, node, PATTERNS, 'both:* b:*')
            roll(cluster)
            for server in cluster.nodes.values():
                wait_until(lambda: server.log().count(b'is outdated, and its edit is ignored') == 2, 30, 'it says so')
            equal(settings(cluster, FACTOR) + settings(cluster, PATTERNS), ['2'] * 3 + ['both:* c:*'] * 3)
        t.stop_all()


@suite.test
def a_new_node_takes_the_clusters_factor(t):
    with configured(t, 3, VOLATILE, first=2) as cluster:
        change_factor(cluster, 1, 1)
        cluster.add(3, '--' + FACTOR, 2)
        equal(settings(cluster, FACTOR), ['1'] * 3)


@suite.test
def rewritten_files_configure_a_cluster_that_has_stored_nothing(t):
    with configured(t, 3, VOLATILE) as cluster:
        change_factor(cluster, 1, 2)
        change(cluster, 2, 'h:* @bullmq')
        cluster.rewrite()
        restart_all(cluster, in_order=True)
        expect_factor(cluster, 2)
        cluster.settle(patterns='h:* @bullmq')


@suite.test
def a_causal_node_restarts_with_its_rewritten_file(t):
    with configured(t, 2, WAL, first=1) as cluster:
        cluster.add(2, '--consistency', 'causal')
        set_factor(cluster, 1, 1)
        wait_until(lambda: number(cluster, 2, 'replication_factor') == 1, 60, 'node 2 knows the factor')
        cluster.rewrite(2)
        cluster.nodes[2].restart()
        cluster.settle(up_to='linked')      # node 1 counts the partitions that a causal node keeps as moving
        equal(settings(cluster, FACTOR), ['1', 'all'])


@suite.test
def rewritten_patterns_are_no_edit(t):
    for args in WAL, VOLATILE:
        with configured(t, 3, args, PATTERNS + ' both:* a:*\n') as cluster:
            cluster.settle(patterns='both:* a:*')
            change(cluster, 1, 'both:* b:*')
            equal(settings(cluster, PATTERNS), ['both:* b:*'] * 3)
            cluster.rewrite()
            change(cluster, 2, 'both:* c:*')
            roll(cluster)
            equal(settings(cluster, PATTERNS), ['both:* c:*'] * 3)
            equal(sum(s.log().count(b'Changing cluster-home-keys') for s in cluster.nodes.values()), 3, 'changes')
        t.stop_all()


@suite.test
def rewritten_patterns_can_be_edited_back(t):
    with configured(t, 3, WAL, PATTERNS + ' both:* a:*\n') as cluster:
        cluster.settle(patterns='both:* a:*')
        change(cluster, 1, 'both:* b:*')
        cluster.rewrite()
        roll(cluster)
        for node in cluster.nodes:
            edit(cluster, node, PATTERNS, 'both:* a:*')
        restart_all(cluster, in_order=True)
        cluster.settle(patterns='both:* a:*')


if __name__ == '__main__':
    suite.main()
