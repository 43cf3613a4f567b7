// How long commands run: over time, and by command.
import { call } from './api.js';
import { Recording, heatMap, lines, percentile, sum } from './chart.js';
import { bar, table } from './dom.js';
import { fields, infoFields } from './resp.js';
import { count, micros, percent } from './text.js';

async function commands() {
    const i = infoFields(await call('INFO', 'commandstats', 'latencystats'));
    const rows = Object.keys(i).filter((field) => field.startsWith('cmdstat_')).map((field) => field.slice(8))
        .map((name) => ({ name, ...fields(i[`cmdstat_${name}`]), ...fields(i[`latency_percentiles_usec_${name}`] ?? '') }));
    const total = sum(rows.map((row) => Number(row.usec)));
    return table('Commands', [
        ['Command', (r) => r.name.toUpperCase().replace('|', ' '), 'code'], ['Share of total time', (r) => bar(r.usec / total, percent(r.usec / total)), 'wide'],
        ['Calls', (r) => count(r.calls), 'number'], ['Mean', (r) => micros(r.usec_per_call), 'number'], ['p50', (r) => micros(r.p50), 'number'],
        ['p99', (r) => micros(r.p99), 'number'], ['Failed', (r) => count(Number(r.failed_calls) + Number(r.rejected_calls)), 'number'],
    ], rows.sort((a, b) => b.usec - a.usec).slice(0, 30), 'No commands have run yet.');
}

export default function (page) {
    const recording = new Recording(page, ['latency']), at = (share) => (row) => percentile(row.latency, share);
    return [heatMap(page, recording, 'Commands by execution time', 300),
        lines(page, recording, 'Percentiles, estimated from the histogram', micros, { 'p99.9': at(0.999), p99: at(0.99), median: at(0.5) }, { narrow: false }),
        page.card('By command, since startup', commands)];
}
