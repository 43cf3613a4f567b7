#!/usr/bin/env python3
"""The report of a comparison: from the facts and slices that compare.py has gathered to Markdown. Pure.

    bench/containers/report.py MODE.json        prints it again

Tests: test/containers_test.py.
"""
import collections
import json
import os
import re
import statistics
import sys

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'tools'))
import pages  # noqa: E402

BUSY_GENERATOR = 0.9  # of its core: then it may be what bounds the throughput
CLEAR_ROUNDS, CLEAR_SHARE = 5, 0.05  # the least, for a side to be named as ahead
DISTURBED = 0.1  # of the host's CPUs, taken by others
TITLES = {'memory': 'weft beside Redis, in memory', 'three-way': 'weft beside two versions of Redis',
          'persistent': "weft's log and S3 archive beside Redis's AOF"}
ORIGINS = {'official': 'official image', 'debian': "made from Debian's packages", 'built': '`make image`',
           'given': 'given'}

Spread = collections.namedtuple('Spread', 'median low high')
Metric = collections.namedtuple('Metric', 'title of best')  # of: a slice; best: max or min
THROUGHPUT = Metric('requests/s', lambda s: s['requests'] / s['elapsed_s'], max)
CPU = Metric('CPU µs/request', lambda s: s['cpu_ns'] / s['requests'] / 1000, min)
P50 = Metric('p50 µs', lambda s: s['p50_us'], min)
P99 = Metric('p99 µs', lambda s: s['p99_us'], min)
METRICS = [THROUGHPUT, CPU, P50, P99]


# --- arithmetic

def spread(values):
    values = list(values)
    return Spread(statistics.median(values), min(values), max(values))


def slices_of(group, load, server):
    """In the order of the rounds."""
    return sorted((s for s in group['slices'] if (s['load'], s['server']) == (load, server)), key=lambda s: s['round'])


def ratio(group, load, weft, rivals, metric):
    """weft's figure over a rival's of the same round. The rival is the one with the best median."""
    def figures(server):
        return [metric.of(s) for s in slices_of(group, load, server)]

    best = metric.best(map(figures, rivals), key=statistics.median)
    return spread(ours / theirs for ours, theirs in zip(figures(weft), best))


def rivals_by_version(group):
    """{"Redis 8.0": ["Redis 8.0", "Redis 8.0, io-threads 2"]}"""
    out = collections.defaultdict(list)
    for server in group['servers']:
        if not server['is_weft']:
            out[server['name'].partition(',')[0]].append(server['name'])
    return out


def is_generator_bound(slices):
    return statistics.median(s['generator_share'] for s in slices) >= BUSY_GENERATOR


# --- words

def number(value):
    """Three significant digits."""
    value = float('%.3g' % value)
    return format(value, ',.%df' % (0 if value >= 100 else 1 if value >= 10 else 2))


def show(figure):
    return '%s (%s–%s)' % tuple(map(number, figure))


def show_ratio(figure, metric, rounds):
    """A side is named only if it was ahead in each round, and by more than the luck of one process's start may give."""
    if rounds < CLEAR_ROUNDS or figure.low <= 1 <= figure.high or abs(figure.median - 1) < CLEAR_SHARE:
        return show(figure) + ' unclear'
    return show(figure) + (' weft' if metric.best(figure.median, 1) != 1 else ' **Redis**')


def table(header, rows, text_columns):
    rule = ['---'] * text_columns + ['---:'] * (len(header) - text_columns)
    return '\n'.join('| %s |' % ' | '.join(row) for row in [header, rule, *rows])


def items(lines):
    return '\n'.join('- ' + line for line in lines if line)


def cpu_list(cpus):
    return ('CPU ' if len(cpus) == 1 else 'CPUs ') + ', '.join(map(str, cpus))


def ratio_table(group, rounds):
    rows = []
    for weft in (server['name'] for server in group['servers'] if server['is_weft']):
        for version, rivals in rivals_by_version(group).items():
            for load in group['loads']:
                rows.append(['%s ÷ %s' % (weft, version), load['name']] + [
                    'fixed' if load['rate'] and metric is THROUGHPUT else
                    show_ratio(ratio(group, load['name'], weft, rivals, metric), metric, rounds) for metric in METRICS])
    return table(['', 'load'] + [metric.title.replace(' µs', '') for metric in METRICS], rows, 2)


def figure_table(group):
    rows = []
    for load in group['loads']:
        for server in group['servers']:
            slices = slices_of(group, load['name'], server['name'])
            cells = [show(spread(map(metric.of, slices))) for metric in METRICS]
            cells[0] += ' †' * is_generator_bound(slices)
            rows.append([load['name'], server['name'], *cells, '%.0f' % (sum(s['throttled_ns'] for s in slices) / 1e6),
                         '%.0f %%' % (100 * statistics.median(s['others_share'] for s in slices))])
            rows[-1] += ['%.1f' % (max(s['settle_ns'] for s in slices) / 1e9)] * group['is_logged']
    return table(['load', 'server'] + [metric.title for metric in METRICS] + ['throttled ms', 'others'] +
                 ['behind s'] * group['is_logged'], rows, 2)


def server_table(group):
    rows = []
    for server in group['servers']:
        most = max(server['filled_bytes'],
                   *(s['memory_bytes'] for s in group['slices'] if s['server'] == server['name']))
        rows.append([server['name'], '%s, %s' % (server['version'], server['allocator']),
                     '`%s` %s, %s' % (server['image'], server['image_id'], ORIGINS[server['origin']]),
                     server['io'] + (', shards: %s' % server['shards'] if server['is_weft'] else ''),
                     '`%s`' % ' '.join(server['arguments']) if server['arguments'] else '',
                     '%.0f' % (server['filled_bytes'] / 2**20), '%.0f' % (most / 2**20)])
    return table(['server', 'version, allocator', 'image', 'I/O', 'arguments', 'MiB, filled', 'MiB, most'], rows, 5)


def setup(facts):
    host, layout, disk = facts['host'], facts['layout'], facts.get('disk')
    return items([
        '**Run**: `%s`, %s, commit %s.' % (facts['command'], host['date'][:10], host['commit']),
        '**Host**: %s, %d cores with %d threads%s, %.0f GiB, Linux %s, transparent huge pages `%s`.' % (
            host['cpu'], host['cores'], host['threads'], ' of a virtual machine' * host['is_virtual'],
            host['memory_bytes'] / 2**30, host['kernel'], host['huge_pages']),
        "**Containers**: %s, cgroup v%d. Each has `--cpus %d`, %d MiB without swap, the host's network and "
        '`save ""`. One runs at a time, the others are paused.' % (
            facts['engine'], facts['groups'][0]['servers'][0]['cgroup_version'], facts['cpus'], facts['memory_mib']),
        '**Load**: weft-bench, %d connections, %s keys of 16 bytes with values of %d; P requests in flight on each. '
        '%s' % (
            facts['connections'], format(facts['keys'], ','), facts['value_bytes'],
            'Servers run on %s, the load on %s.' % (cpu_list(layout['servers']), cpu_list(layout['load']))
            if layout['load'] else 'It shares the cores with the server.'),
        disk and '**Disk**: %s, on which 4 KiB are appended and synced in %s µs. **Object store**: %s.' % (
            disk['file_system'], number(disk['sync_us']), facts['store'] or 'that of `--archive-url`'),
        '**Rounds**: %d, interleaved; %g s for each load and server. Figures are medians, with the lowest and highest '
        'round in brackets.' % (facts['rounds'], facts['seconds']),
        '**Checked**: all servers gave the same replies to the same requests. While measuring there was no error, and '
        "the number and total length of the replies were those that follow from the server's command counts." + (
            ' At the end each server was killed and came back with the same data, the one with the archive from S3 '
            'alone.' if disk else '')])


def caveats(facts):
    """What this run cannot show."""
    servers = [server for group in facts['groups'] for server in group['servers']]
    slices = [s for group in facts['groups'] for s in group['slices'] if 'archive' not in s['server']]
    disturbed = sum(s['others_share'] > DISTURBED for s in slices)
    is_shared, disk = not facts['layout']['load'], facts.get('disk')
    return items([
        is_shared and '**Throughput and latency with `--cpus %d` to itself.** The load has no cores of its own and '
        'takes its CPU time from the server. That hurts servers with several threads most: weft, and above all '
        "Redis with io-threads, which its documentation advises from four cores on. CPU per request depends on it "
        'less.' % facts['cpus'],
        (not is_shared or facts['host']['threads'] <= facts['cpus']) and '**Throttling by the CPU quota**: the '
        'containers can use no more cores than their quota is worth.',
        facts.get('stand_in') and '**Redis 7.4.** %s stands in for it.' % facts['stand_in'],
        any(s['origin'] == 'debian' for s in servers) and "**The official Redis images.** Debian's builds have other "
        "compiler flags, and Debian's jemalloc.",
        any(s['is_weft'] and s['io'] == 'epoll' for s in servers) and '**weft on io_uring.** It ran on epoll, as under '
        'the default seccomp profiles of Docker and Podman.',
        '**Small differences.** Between equal servers one is ahead in all rounds in one figure of %d. And each server '
        'is one process, whose luck with addresses and hash seeds repeats in every round.' % 2**(facts['rounds'] - 1),
        facts['host']['is_virtual'] and "**Steady tails.** Other guests of the virtual machine's host take part in "
        'them.',
        facts['host']['huge_pages'] != 'never' and '**How much is owed to huge pages.** weft asks the kernel for them; '
        'Redis by default turns them off, for the sake of its `fork`.',
        disturbed and '**A quiet machine.** In %d of %d slices others took more than %.0f %% of the CPUs.' % (
            disturbed, len(slices), 100 * DISTURBED),
        '**A network.** All traffic is on loopback, where the sender also pays for the delivery.',
        '**Other loads**: growing tables, large values, eviction, expiry, scripts, TLS, or anything that takes minutes '
        'to show. The loads named "SET" replace values by others of the same length.',
        disk and disk['file_system'] == 'tmpfs' and '**A disk.** The folder is in memory: give `--dir`.',
        disk and "**Rewrites of the log.** They are off for all, which spares Redis its `fork`.",
        disk and '**The same promise under `everysec`.** Redis hands a write to the kernel before it answers, so a '
        'killed process loses nothing; weft may lose 50 ms. When the power fails weft loses up to 1 s, Redis up to '
        '2 s. Under `always` neither loses what it has answered.',
        disk and "**The archive's price for other values.** These are cut from 64 KB of noise, and compress well. No "
        'reply waits for S3, and Redis has nothing like the archive.',
        facts.get('store') and '**A remote S3.** Ceph runs on this host, without TLS and with its objects in memory. '
        'Its CPU time counts under "others"%s.' % (', and is taken from the same cores' * is_shared)])


LEGEND = items([
    "**Ratios** are taken round by round. For each figure, Redis counts with whichever setting of io-threads has the "
    "better median. The word names who was ahead in every round, of %d or more, and by %.0f %% or more in the median; "
    'else it is "unclear".' % (CLEAR_ROUNDS, 100 * CLEAR_SHARE),
    "**CPU** is the growth of the cgroup's CPU time, all threads and the kernel's part included. **Throttled** is "
    "the sum over all rounds.",
    '**Behind**, where there is a log, is the longest time from the end of a load until the log was synced and the '
    'archive had caught up; CPU counts until then. Well above a second, that throughput could not be kept up.',
    '**Latency** at full speed is mostly waiting in line, and follows from the throughput. At a fixed rate it counts '
    'from when a request was due.',
    '**Memory** is what the cgroup is charged, less the page cache: after filling, and the most at the end of a slice.',
    '**Others** is the share of all CPUs that went neither to the server nor to the load: other programs, the '
    "kernel's own threads, the hypervisor.",
    '† The load generator used %.0f %% of its core or more: the server may be able to do more.' % (
        100 * BUSY_GENERATOR)])


def to_markdown(facts):
    parts = ['# ' + TITLES[facts['mode']], setup(facts), '## What this run cannot show', caveats(facts)]
    for group in facts['groups']:
        parts += ['## ' + group['title'], ratio_table(group, facts['rounds']), figure_table(group), server_table(group)]
    text = '\n\n'.join(parts + ['## How to read it', LEGEND]) + '\n'
    return re.sub(r'^- (.*)', lambda match: pages.item(match[1]), text, flags=re.M)


def to_json(facts):
    """Indented, with each slice on one line."""
    text = json.dumps(facts, indent=1) + '\n'
    return re.sub(r'\{\s+"round"[^{}]*}', lambda found: json.dumps(json.loads(found.group())), text)


if __name__ == '__main__':
    if len(sys.argv) != 2 or not sys.argv[1].endswith('.json'):
        sys.exit(__doc__)
    with open(sys.argv[1]) as file:
        print(to_markdown(json.load(file)), end='')
