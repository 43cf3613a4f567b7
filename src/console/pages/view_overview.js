// What is wrong, if anything; then the figures that one looks at first.
import { call, info } from './api.js';
import { Recording, lines, percentile, rate } from './chart.js';
import { attempt, badge, button, download, h, icon, route, tiles } from './dom.js';
import { map, totals } from './placement.js';
import { infoRows, toArray } from './resp.js';
import { clock, count, counted, escaped, micros, millis, perSecond, percent, readable, seconds, size, whole } from './text.js';

const NAME_KEPT = 120; // bytes: a longer name may have been cut
const PLACES = [ // where to look on, by a finding's cause
    [/missing-keys|no-holder/, 'nodes', 'View nodes'],
    [/key|memory|evict/, 'keys', 'View keys'], [/slow-command/, 'slow', 'View slow commands'], [/output|connection/, 'clients', 'View clients'],
    [/disk|archive/, 'storage', 'View persistence'], [/peer|diverg|replica|member|cut-off|far-behind|duplicate-id|origin/, 'nodes', 'View nodes'], [/cpu|overload/, 'shards', 'View shards']];

function link({ cause, about, subject, number }) {
    if (about === 'key' && subject && subject.length < NAME_KEPT) return h('a', { href: route('browse', { db: number, key: escaped(subject) }) }, 'Open key');
    if (about === 'client') return h('a', { href: route('clients', { find: `id=${number}` }) }, 'View client');
    const [, view, text] = PLACES.find(([causes]) => causes.test(cause)) ?? [];
    return view && h('a', { href: route(view) }, text);
}

function finding(f) {
    const name = f.cause.replaceAll('-', ' ').replace('cpu', 'CPU');
    return h(`li.${f.until ? 'over' : f.severity}`,
        h('.head', h('h3', name[0].toUpperCase() + name.slice(1)), f.until ? badge('resolved') : badge(f.severity, f.severity),
            h('span.note', f.until ? `${clock(f.since)} to ${clock(f.until)}` : `since ${clock(f.since)}`)),
        h('p', readable(f.summary)), h('p.advice', readable(f.advice), ' ', link(f)));
}

async function findings() {
    const all = await call('DOCTOR', 'FINDINGS');
    return [all.every((f) => f.until) && h('.well', icon('M5 13l5 5 9-11'), h('div', h('b', 'No problems found.'),
        h('p.note', all.length ? 'These recent findings are resolved:' : 'Checked keys, commands, clients, memory, disk, peers and clocks.'))),
    all.length > 0 && h('ol.findings', all.map(finding))];
}

async function figures() {
    const i = await info(), databases = infoRows(i, 'db'), total = (field) => databases.reduce((n, db) => n + Number(db[field]), 0);
    const limit = Number(i.maxmemory);
    return tiles([
        ['Commands', perSecond(count)(i.instantaneous_ops_per_sec), `on ${counted(i.shards, 'shard')}`],
        ['Memory', size(i.used_memory), limit ? `${percent(i.used_memory / limit)} of ${size(limit)}` : 'no limit is set'],
        ['Keys', count(total('keys')), `${count(total('expires'))} with a TTL`],
        ['Hit rate', percent(i.keyspace_hits / (Number(i.keyspace_hits) + Number(i.keyspace_misses))), 'since startup'],
        ['Clients', whole(i.connected_clients), `${whole(i.blocked_clients)} blocked`],
        ['Uptime', seconds(i.uptime_in_seconds), i.loading === '1' ? `loading: ${i.loading_loaded_perc ?? 0} %` : `on ${i.io_backend}`]]);
}

function home(i) {
    if (!i.cluster_home_keys) return ['Home', 'none', 'there are no home keys'];
    return Number(i.cluster_home) ? ['Home', `node ${i.cluster_home}`, `of ${counted(i.cluster_home_voters.split(',').length, 'voter')}`]
        : ['Home', 'missing', 'home keys are not served'];
}

async function traffic() {
    const i = await info();
    return tiles([
        ['Maximum lag', millis(Math.max(0, ...infoRows(i, 'peer').map((p) => p.lag_ms))), 'of a peer behind this node'], home(i),
        ['Forwarded', count(i.cluster_forwarded_commands), `by this node, ${count(i.cluster_forward_failures)} failed`],
        ['Hot replicas', whole(i.cluster_hot_replicas), `${size(i.cluster_hot_replica_bytes)}, ${count(i.cluster_hot_replica_hits)} hits`]]);
}

// Stands where the cluster's cards go, once INFO has shown that this node is a member. The other cards do not wait for that.
function clusterCards(page, chart) {
    const place = h('div', { hidden: true });
    page.fill(place, async () => {
        if (!(await info()).cluster_node_id || page.signal.aborted) return null;
        place.after(page.part(() => totals()), page.part(traffic),
            page.card('Partitions', map, { tools: h('a', { href: route('nodes') }, 'All about the nodes') }),
            chart('Maximum lag', millis, { lag: (row) => row.cluster_lag_ms }),
            chart('Forwards per second', count, { sent: rate('cluster_forwarded_commands'), served: rate('cluster_forwards_served'), failed: rate('cluster_forward_failures') }),
            chart('Hot replica hits per second', count, { hits: rate('cluster_hot_replica_hits') }));
        return null;
    }, { once: true });
    return place;
}

export default function (page) {
    const recording = new Recording(page, ['commands', 'errors', 'latency', 'used_memory', 'used_memory_rss', 'bytes_in', 'bytes_out',
        'connected_clients', 'blocked_clients', 'keyspace_misses', 'expired_keys', 'evicted_keys',
        'cluster_lag_ms', 'cluster_forwarded_commands', 'cluster_forwards_served', 'cluster_forward_failures', 'cluster_hot_replica_hits']);
    const chart = (...what) => lines(page, recording, ...what);
    const report = attempt(async () => download('weft-report.txt', toArray(await call('DOCTOR', 'REPORT'))));
    return [
        page.card('Findings', findings, { tools: button('Download report', report, '.small') }),
        page.part(figures),
        clusterCards(page, chart),
        chart('Commands per second', count, { all: rate('commands'), errors: rate('errors') }),
        chart('Execution time', micros, { p99: (row) => percentile(row.latency, 0.99), median: (row) => percentile(row.latency, 0.5) }),
        chart('Memory', size, { used: (row) => row.used_memory, resident: (row) => row.used_memory_rss }),
        chart('Network traffic per second', size, { out: rate('bytes_out'), in: rate('bytes_in') }),
        chart('Clients', count, { connected: (row) => row.connected_clients, blocked: (row) => row.blocked_clients }),
        chart('Keys per second', count, { missed: rate('keyspace_misses'), expired: rate('expired_keys'), evicted: rate('evicted_keys') })];
}
