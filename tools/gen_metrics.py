#!/usr/bin/python3
"""Generates everything that follows from the table of metrics, src/telemetry/metrics.json.

    tools/gen_metrics.py          build/gen/metric_ids.h, metric_table.c    ids, rows, values; the sections of INFO
    tools/gen_metrics.py --docs   docs/reference/metrics.md; with src/telemetry/views.json also docs/runbook.md, and
                                  the dashboards and alert rules in deploy/
    tools/gen_metrics.py --check  fails when these are not what the tables say

The table is a list of rows, one a line, in the order of INFO. A row with `section` begins one:

    section, title
    shown         default | all (by INFO all) | name (only when it is named)
    needs         parts of the shards' report (src/shard/meter/report.h)

The others are a metric (they have a `type`), a field of INFO (they have `info`), or both:

    id            METRIC_<ID> in C, and its name in the flight recorder; default: `info`
    type          gauge | counter | histogram
    each          what there is a series for (EACH below); default: node
    unit          bytes | s | ms | us
    value         a C expression over the snapshot `s` and the series' index `i`, with the words of SHORT below
    when          another one: only then does the row apply
    prometheus    its name there and in OTLP; "=": "redis_" and `info`. With "_seconds" in it, it is scaled so
    datadog       its name there; datadog_gauge: a counter that is sent as its total
    recorded      false: the flight recorder leaves it out, as it does constants, fractions and labelled series
    low_is_bad    true: of a minute it keeps this gauge's lowest value, not its highest
    help          a sentence; constants need none
    info          the field's name
    format        of `value` in INFO: FORMATS below, or printf's for a double; default: a whole number
    text, is      instead of `value`, for INFO alone: a C expression for a string; the text itself
    lines         instead of all that: info_<lines>() of src/admin/info_lines.c writes lines with several figures

views.json has the dashboards' panels, and the alerts: `when` is PromQL with {id} for a metric, `example` has series in
promtool's notation, a value a minute, with which it must fire.
"""
import argparse
import json
import os
import re
import sys

import pages

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
MADE = 'Made by tools/gen_metrics.py of src/telemetry/metrics.json'
KEYS = set('section title shown needs id type each unit value when prometheus datadog datadog_gauge recorded help info '
           'format text is lines low_is_bad'.split())
# Labels, as src/telemetry/metrics.c gives them: for Prometheus, for Datadog.
EACH = {'node': ('', ''), 'instance': ('role, redis_version, …', ''), 'master': ('master_host, master_port', ''),
        'shard': ('shard', 'shard'), 'database': ('db', 'redis_db'), 'command': ('cmd', 'command'),
        'timed': ('cmd', 'command'), 'percentile': ('cmd, quantile', 'command'), 'error': ('err', 'error'),
        'peer': ('peer', 'peer'), 'follower': ('slave_ip, slave_port, slave_state', 'slave_ip')}
SHORT = {'node': 's->node->', 'config': 's->config->', 'total': 's->report->total.', 'most': 's->report->most.',
         'replica': 's->replica.', 'memory': 's->memory.', 'saves': 's->saves.', 'archive': 's->archive.',
         'cluster': 's->node->cluster->', 'peers': 's->peers.', 'counts': 's->node->telemetry->counts.',
         'shard': 's->report->shards[i].', 'database': 's->report->databases[i].',
         'command': 's->report->commands[i].', 'peer': 's->node->cluster->reports[i].',
         'follower': 's->followers.of[i].'}
SECONDS = {'s': '1', 'ms': '1e-3', 'us': '1e-6'}
FORMATS = {'': 'INFO_NUMBER(out, "{0}", {1});',
           'human': 'INFO_NUMBER(out, "{0}", {1}), info_human(out, "{0}_human", {1});',
           'only-human': 'info_human(out, "{0}", {1});',
           'seconds': 'info_seconds(out, "{0}", {1});',
           'status': 'info_text(out, "{0}", ({1}) ? "ok" : "err");',
           'link': 'info_text(out, "{0}", ({1}) ? "up" : "down");'}


class Wrong(Exception):
    pass


# ---- the table ----

def is_constant(row):
    return re.fullmatch(r'-?\d+', row['value']) is not None


def complete(row):
    """Fills in a metric's defaults."""
    row.setdefault('id', row.get('info'))
    row.setdefault('each', 'node')
    row.setdefault('unit', '')
    if row.get('prometheus') == '=':
        row['prometheus'] = 'redis_' + row['info']
    if is_constant(row):
        row.setdefault('help', 'Always %s in weft.' % row['value'])
    is_whole = not row.get('format', '').startswith('%') and row['type'] != 'histogram'
    row.setdefault('recorded', is_whole and row['each'] in ('node', 'master') and not is_constant(row))
    row['scale'] = SECONDS.get(row['unit'], '1') if '_seconds' in row.get('prometheus', '') else '1'
    if not (row['id'] and row.get('help', '').endswith('.') and row['each'] in EACH and
            row['type'] in ('gauge', 'counter', 'histogram') and row['unit'] in ('', 'bytes', *SECONDS)):
        raise Wrong('%s: id, help, each, type or unit is missing or unknown' % row['id'])
    if row.get('prometheus', '').startswith('weft_') and \
            row['prometheus'].endswith('_total') != (row['type'] == 'counter'):
        raise Wrong('%s: the names of counters end in _total, and no others' % row['id'])


def load():
    """The sections, each with its `rows`; all metrics by id."""
    with open(os.path.join(ROOT, 'src/telemetry/metrics.json'), encoding='utf-8') as f:
        rows = json.load(f)
    sections = []
    for row in rows:
        if set(row) - KEYS or not set(row) & {'section', 'type', 'info', 'lines'}:
            raise Wrong('what is %s?' % json.dumps(row))
        if 'section' in row:
            sections.append(dict(row, rows=[]))
            continue
        if 'type' in row:
            complete(row)
        sections[-1]['rows'].append(row)
    for key in 'id', 'info', 'prometheus', 'datadog':
        names = [row[key] for row in rows if key in row]
        for name in names:
            if names.count(name) > 1:
                raise Wrong('two rows have the %s %s' % (key, name))
    return sections, {row['id']: row for row in rows if 'type' in row}


# ---- C ----

def c_of(expression):
    return re.sub(r'(?<![\w.>])(%s)\.' % '|'.join(SHORT), lambda m: SHORT[m.group(1)], expression)


def c_text(text):
    return 'NULL' if text is None else json.dumps(text)


def ids_h(metrics):
    out = ['/* %s. */' % MADE, '#ifndef WEFT_METRIC_IDS_H', '#define WEFT_METRIC_IDS_H', '', 'enum metric_id {']
    out += ['    METRIC_%s,' % name.upper() for name in metrics]
    out += ['    METRIC_COUNT', '};', '#define METRIC_COLUMNS %d' % sum(row['recorded'] for row in metrics.values())]
    return '\n'.join(out + ['', '#endif', ''])


def info_statement(row):
    if 'lines' in row:
        return 'info_%s(s, out);' % row['lines']
    if 'value' not in row:
        return 'info_text(out, "%s", %s);' % (row['info'], c_of(row['text']) if 'text' in row else c_text(row['is']))
    form = row.get('format', '')
    if form.startswith('%'):
        return 'info_line(out, "%s:%s", (double)(%s));' % (row['info'], form, c_of(row['value']))
    return FORMATS[form].format(row['info'], c_of(row['value']))


def info_c(sections):
    out = []
    for section in sections:
        out += ['static void write_%s(const struct snapshot *s, struct buffer *out)' % section['section'], '{']
        out += ['    %s%s' % ('if (%s) ' % c_of(row['when']) if 'when' in row else '', info_statement(row))
                for row in section['rows'] if 'info' in row or 'lines' in row]
        out += ['}', '']
    out.append('const struct info_section info_sections[] = {')
    out += ['    {"%s", "%s", write_%s, %s, INFO_BY_%s},' % (
        s['section'], s['title'], s['section'], s.get('needs', '0'), s.get('shown', 'default').upper())
        for s in sections]
    return out + ['    {0}', '};', '_Static_assert(%d <= 32, "a word has a bit for each");' % len(sections), '']


def switch_c(head, rows, cast, none):
    out = [head, '{', '    switch (id) {']
    for row in rows:
        value = '%s(%s)' % (cast, c_of(row['value']))
        if 'when' in row:
            value = '(%s) ? %s : %s' % (c_of(row['when']), value, none)
        out.append('    case METRIC_%s: return %s;' % (row['id'].upper(), value))
    return out + ['    default: return %s;' % none, '    }', '}', '']


def table_c(sections, metrics):
    out = ['/* %s. */' % MADE, '#include <math.h>', '#include <stdlib.h>', '', '#include "admin/info.h"',
           '#include "telemetry/telemetry.h"', '', 'const struct metric metrics[METRIC_COUNT] = {']
    columns = 0
    for row in metrics.values():
        texts = ', '.join(c_text(row.get(key)) for key in ('id', 'help', 'prometheus', 'datadog', 'unit'))
        out.append('    {%s, %s, METRIC_TYPE_%s, METRIC_EACH_%s, %s, %s, %d},' % (
            texts, row['scale'], row['type'].upper(), row['each'].upper(),
            *(json.dumps(row.get(key, False)) for key in ('datadog_gauge', 'low_is_bad')),
            columns if row['recorded'] else -1))
        columns += row['recorded']
    out += ['};', '']
    words = '(const struct snapshot *s, enum metric_id id, uint32_t i)'
    out += switch_c('double metric_read' + words, [r for r in metrics.values() if r['type'] != 'histogram'],
                    '(double)', 'NAN')
    out += switch_c('const struct histogram *metric_read_times' + words,
                    [r for r in metrics.values() if r['type'] == 'histogram'], '', 'NULL')
    return '\n'.join(out + info_c(sections))


# ---- pages ----

def code(text):
    return '`%s`' % text if text else ''


def metrics_page(sections):
    out = ['<!-- %s. -->' % MADE, '# Metrics', '',
           pages.paragraph(pages.link_pages('''
               This page lists every metric that weft exports, with its name in each system. To set up the export,
               and for the INFO fields that are constant, see docs/monitoring.md.''')), '',
           pages.item('''
               **Prometheus** and OTLP use the names of redis_exporter, and `weft_*` for metrics that only weft has. A
               name that contains `_seconds` is in seconds, whatever unit the table gives.'''),
           pages.item('''
               **Datadog** uses the names of its Redis integration, and `weft.*`. A counter is sent as its increase,
               unless it is marked "total".'''),
           '- **Recorder** is the name to pass to `METRICS HISTORY`.', '',
           pages.paragraph('''
               Counters restart from zero when the server starts, and `CONFIG RESETSTAT` resets most of them. Metrics
               of a feature that is not in use (archive, cluster, replication from a primary) are omitted.''')]
    for section in sections:
        rows = [row for row in section['rows'] if 'type' in row]
        if rows:
            out += ['', '## ' + section['title'], '', '| Meaning | Type | INFO | Prometheus | Datadog | Recorder |',
                    '| --- | --- | --- | --- | --- | --- |']
        for row in rows:
            labels = EACH[row['each']][0]
            out.append('| %s |' % ' | '.join((
                row['help'], ', '.join(filter(None, (row['type'], row['unit']))), code(row.get('info')),
                code(row.get('prometheus') and row['prometheus'] + ('{%s}' % labels if labels else '')),
                code(row.get('datadog')) + (' (total)' if row.get('datadog_gauge') else ''),
                code(row['recorded'] and row['id']))))
    return '\n'.join(out) + '\n'


def promql(alert, metrics):
    return re.sub(r'\{(\w+)\}', lambda m: metrics[m.group(1)]['prometheus'], alert['when'])


def runbook(alerts, metrics):
    out = ['<!-- %s and views.json. -->' % MADE, '# Runbook', '',
           pages.paragraph('''
               This page explains each alert in [deploy/prometheus/alerts.yml](../deploy/prometheus/alerts.yml) and
               what to do about it. For any alert, first run `redis-cli --raw DOCTOR` on the node (see
               [troubleshooting](troubleshooting.md)).''')]
    for alert in alerts:
        lasts = '' if alert['for'] == '0m' else ', after ' + alert['for'].replace('m', ' min')
        out += ['', '## ' + alert['name'], '', '**%s** (%s%s)' % (alert['summary'], alert['severity'], lasts), '',
                '    ' + promql(alert, metrics), '', pages.paragraph(alert['steps'])]
    return '\n'.join(out) + '\n'


# ---- deploy/ ----

def annotations(alert):
    return {'summary': alert['summary'], 'runbook': 'docs/runbook.md#' + alert['name'].lower()}


RULE_OBJECT = ['apiVersion: monitoring.coreos.com/v1', 'kind: PrometheusRule', 'metadata:', '  name: weft', '  labels:',
               '    app.kubernetes.io/name: weft', 'spec:']


def rules(alerts, metrics, within=()):
    """A file of rules; or the same as the value of the last of the lines `within`."""
    out = ['groups:', '  - name: weft', '    rules:']
    for alert in alerts:
        out += ['      - alert: ' + alert['name'], '        expr: ' + json.dumps(promql(alert, metrics)),
                '        for: ' + alert['for'], '        labels:', '          severity: ' + alert['severity'],
                '        annotations:']
        out += ['          %s: %s' % (key, json.dumps(text)) for key, text in annotations(alert).items()]
    return '\n'.join(['# %s and views.json.' % MADE, *within, *('  ' * bool(within) + line for line in out)]) + '\n'


def grafana_targets(row):
    """Pairs of query and legend."""
    label = EACH[row['each']][0]
    name, chosen = row['prometheus'], '{instance=~"$instance"}'
    if row['type'] == 'histogram':
        return [('histogram_quantile(%s, sum by (le) (rate(%s_bucket%s[$__rate_interval])))' % (q, name, chosen), q)
                for q in ('0.5', '0.99', '0.999')]
    series = 'rate(%s%s[$__rate_interval])' % (name, chosen) if row['type'] == 'counter' else name + chosen
    return [(series, '{{instance}} ' + ('{{%s}}' % label if label else row['id'].replace('_', ' ')))]


def grafana_unit(row):
    if row['unit'] in SECONDS:
        return 'percentunit' if row['type'] == 'counter' else 's'
    return {('bytes', True): 'Bps', ('bytes', False): 'bytes', ('', True): 'ops', ('', False): 'short'}[
        row['unit'], row['type'] == 'counter']


def grafana(panels, metrics):
    source = {'type': 'prometheus', 'uid': '${source}'}
    out, x, y = [], 0, 0
    for panel in panels:
        rows = [metrics[name] for name in panel['metrics']]
        if x and ('row' in panel or x == 24):
            x, y = 0, y + 8
        if 'row' in panel:
            out.append({'id': len(out) + 1, 'type': 'row', 'title': panel['row'],
                        'gridPos': {'x': 0, 'y': y, 'w': 24, 'h': 1}})
            y += 1
        targets = [target for row in rows for target in grafana_targets(row)]
        out.append({'id': len(out) + 1, 'type': 'timeseries', 'title': panel['title'], 'datasource': source,
                    'description': ' '.join(row['help'] for row in rows), 'gridPos': {'x': x, 'y': y, 'w': 8, 'h': 8},
                    'fieldConfig': {'defaults': {'unit': grafana_unit(rows[0]), 'min': 0}, 'overrides': []},
                    'targets': [{'refId': chr(65 + i), 'expr': query, 'legendFormat': legend}
                                for i, (query, legend) in enumerate(targets)]})
        x += 8
    variables = [{'name': 'source', 'type': 'datasource', 'query': 'prometheus'},
                 {'name': 'instance', 'type': 'query', 'datasource': source, 'refresh': 2, 'multi': True,
                  'includeAll': True, 'query': 'label_values(%s, instance)' % metrics['shards']['prometheus']}]
    return {'uid': 'weft', 'title': 'weft', 'description': MADE + ' and views.json.', 'schemaVersion': 36,
            'refresh': '30s', 'time': {'from': 'now-1h', 'to': 'now'}, 'templating': {'list': variables},
            'panels': out}


def datadog_queries(row):
    label = EACH[row['each']][1]
    if row['type'] == 'histogram':
        return ['%s:%s{$host}' % (p, row['datadog']) for p in ('p50', 'p99', 'p99.9')]
    query = '%s{$host} by {%s}' % (row['datadog'], 'host,' + label if label else 'host')
    if row['type'] == 'gauge':
        return ['avg:' + query]
    return ['per_second(avg:%s)' % query if row.get('datadog_gauge') else 'sum:%s.as_rate()' % query]


def datadog(panels, metrics):
    groups = []
    for panel in panels:
        if 'row' in panel:
            groups.append({'type': 'group', 'layout_type': 'ordered', 'title': panel['row'], 'widgets': []})
        requests = [{'q': query, 'display_type': 'line'} for name in panel['metrics']
                    for query in datadog_queries(metrics[name])]
        groups[-1]['widgets'].append({'definition': {'type': 'timeseries', 'title': panel['title'],
                                                     'requests': requests}})
    return {'title': 'weft', 'description': MADE + ' and views.json.', 'layout_type': 'ordered',
            'template_variables': [{'name': 'host', 'prefix': 'host', 'default': '*'}],
            'widgets': [{'definition': group} for group in groups]}


def load_views():
    with open(os.path.join(ROOT, 'src/telemetry/views.json'), encoding='utf-8') as f:
        return json.load(f)


def documents(sections, metrics):
    views = load_views()
    return {'docs/reference/metrics.md': metrics_page(sections),
            'docs/runbook.md': runbook(views['alerts'], metrics),
            'deploy/prometheus/alerts.yml': rules(views['alerts'], metrics),
            'deploy/kubernetes/components/prometheus-operator/rules.yaml': rules(views['alerts'], metrics, RULE_OBJECT),
            'deploy/grafana/weft.json': json.dumps(grafana(views['panels'], metrics), indent=1) + '\n',
            'deploy/datadog/weft.json': json.dumps(datadog(views['panels'], metrics), indent=1) + '\n'}


def is_there(path, text):
    try:
        with open(os.path.join(ROOT, path), encoding='utf-8') as f:
            return f.read() == text
    except FileNotFoundError:
        return False


def write(path, text):
    os.makedirs(os.path.dirname(os.path.join(ROOT, path)), exist_ok=True)
    with open(os.path.join(ROOT, path), 'w', encoding='utf-8') as f:
        f.write(text)


def main():
    parser = argparse.ArgumentParser(description=__doc__.split('\n')[0])
    parser.add_argument('--docs', action='store_true')
    parser.add_argument('--check', action='store_true')
    options = parser.parse_args()
    sections, metrics = load()
    if options.check:
        stale = [path for path, text in documents(sections, metrics).items() if not is_there(path, text)]
        for path in stale:
            print('%s is stale: run tools/gen_metrics.py --docs' % path)
        return 1 if stale else 0
    if options.docs:
        for path, text in documents(sections, metrics).items():
            write(path, text)
        return 0
    if not is_there('build/gen/metric_ids.h', ids_h(metrics)):
        write('build/gen/metric_ids.h', ids_h(metrics))
    write('build/gen/metric_table.c', table_c(sections, metrics))
    return 0


if __name__ == '__main__':
    try:
        sys.exit(main())
    except (Wrong, json.JSONDecodeError) as e:
        sys.exit('gen_metrics.py: %s' % e)
    except KeyError as e:
        sys.exit('gen_metrics.py: a row lacks %s, or there is no such metric' % e)
