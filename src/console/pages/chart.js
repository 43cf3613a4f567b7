// Charts of what the flight recorder holds (METRICS HISTORY).
import { call } from './api.js';
import { choice, empty, h, show } from './dom.js';
import { frame } from './page.js';
import { Plot, color, drawSeries } from './plot.js';
import { clock, count, micros, size } from './text.js';
import { BINARY_STEPS, DECIMAL_STEPS, WHOLE_STEPS } from './ticks.js';

const SPANS = { '120s': '2 min', '900s': '15 min', '86400s': '24 h' };
const COLORS = 8; // --series0 … of style.css
let span = '900s'; // the same for all views

// Series of a view. Only what is new is asked for, and what has left the span is dropped.
export class Recording {
    #rows = [];
    #span;
    #asked;

    constructor(page, names) {
        this.names = names;
        page.tools.prepend(choice('Time range', SPANS, span, (chosen) => { span = chosen; this.#asked = null; page.refresh(); }));
    }

    // Oldest first: {time, length, and each of the names}.
    rows() { return this.#asked ??= this.#ask().finally(() => { this.#asked = null; }); }

    async #ask() {
        const wanted = span, span_ms = parseInt(span) * 1000;
        const kept = this.#span === wanted ? this.#rows : [];
        const columns = await call('METRICS', 'HISTORY', span_ms > 900000 ? 'MINUTES' : 'SECONDS', kept.at(-1)?.time ?? 0, ...this.names);
        const rows = [...kept];
        columns.time.forEach((time, i) => {
            while (rows.at(-1)?.time >= time) rows.pop(); // the clock was set back
            rows.push(Object.fromEntries(Object.entries(columns).map(([name, column]) => [name, column[i]])));
        });
        this.#span = wanted;
        return this.#rows = rows.filter((row) => row.time > rows.at(-1).time - span_ms);
    }
}

// What a counter has grown by in a row, for each second.
export const rate = (name) => (row) => (row[name] == null ? null : row[name] * 1000 / row.length);

// Bin i of a row's `latency` counts the commands that ran for less than this.
export const binMicros = (i) => 1.024 * 2 ** i;
export const sum = (numbers) => numbers.reduce((a, b) => a + b, 0);

// As if the commands of a bin were spread evenly over it.
export function percentile(bins, share) {
    let left = sum(bins ?? []) * share;
    if (!left) return null;
    const i = bins.findIndex((n) => (left -= n) <= 0), least = i ? binMicros(i - 1) : 0;
    return least + (binMicros(i) - least) * (1 + left / bins[i]);
}

// A card with a plot. `describe(rows, times)` gives the content for Plot.update().
// `legend(row, plot)` describes the row under the cursor, or else the newest.
function plotCard(page, recording, title, { narrow, height }, describe, legend) {
    const place = h('.plot', { role: 'img', 'aria-label': `Chart: ${title}` }), caption = h('.legend');
    let plot, rows = [];
    const current = () => legend(rows[plot.index] ?? rows.at(-1), plot);
    page.fill(caption, async () => {
        rows = await recording.rows();
        if (!rows.length || page.signal.aborted) return empty('No data for this time range yet.');
        const times = rows.map((row) => row.time), content = { times, ...describe(rows, times) };
        plot ??= new Plot(place, height, page.signal, () => rows.length && show(caption, current()));
        plot.update(content);
        return current();
    });
    return frame(title, { narrow }, caption, place);
}

// `series` is {label: row => number}, or a function of the newest row that gives that.
export function lines(page, recording, title, format, series, { narrow = true, height = 150, most = 0 } = {}) {
    const seriesOf = (row) => Object.entries(typeof series === 'function' ? series(row) : series);
    const steps = format === size ? BINARY_STEPS : format === count ? WHOLE_STEPS : DECIMAL_STEPS;
    const look = (i) => `series${i % COLORS}`;
    return plotCard(page, recording, title, { narrow, height }, (rows, times) => {
        const columns = seriesOf(rows.at(-1)).map(([, value]) => rows.map((row) => value(row) ?? NaN).map(Number));
        const highest = Math.max(0, ...columns.map((values) => Math.max(...values.filter(Number.isFinite))));
        return {
            top: Math.max(most, highest * 1.1) || 1, steps, space: 32, label: format,
            markers: (index) => columns.map((values, i) => ({ value: values[index], look: look(i) })),
            paint: (context, plot) => columns.forEach((values, i) =>
                drawSeries(context, plot, times, values, color(look(i)), { filled: i === 0 && columns.length < 3 })),
        };
    }, (row) => [seriesOf(row).map(([label, value], i) => h('span', h(`i.${look(i)}`), label, h('b', format(value(row))))),
        h('span.when', clock(row.time))]);
}

// Rows are merged until a cell is some pixels wide.
function drawHeat(context, plot, rows) {
    const per = Math.ceil(rows.length / (plot.width / 5)), columns = new Map();
    for (const row of rows.filter((r) => r.latency)) {
        const at = Math.floor(row.time / (per * (span === '86400s' ? 60000 : 1000)));
        const column = columns.get(at) ?? { from: row.time - row.length, bins: [] };
        columns.set(at, { ...column, to: row.time, bins: row.latency.map((n, i) => n + (column.bins[i] ?? 0)) });
    }
    const top = Math.log(2 + Math.max(...[...columns.values()].map((column) => Math.max(...column.bins))));
    const shades = Array.from({ length: 6 }, (_, i) => color(`heat${i}`));
    const x = (time) => Math.max(plot.left, Math.round(plot.x(time))), y = (bin) => Math.round(plot.y(bin));
    for (const { from, to, bins } of columns.values()) {
        bins.forEach((n, i) => {
            context.fillStyle = shades[Math.floor(Math.log(n) / top * shades.length)] ?? 'transparent';
            context.fillRect(x(from), y(i + 1), x(to) - x(from) + 1, y(i) - y(i + 1) - 1);
        });
    }
}

// Time across, running time up, and the colour says how many.
export function heatMap(page, recording, title, height) {
    return plotCard(page, recording, title, { height }, (rows) => ({
        top: Math.max(12, ...rows.map((row) => (row.latency ?? []).findLastIndex(Boolean) + 2)),
        steps: BINARY_STEPS, space: 24, label: (bin) => micros(binMicros(bin - 1)),
        paint: (context, plot) => drawHeat(context, plot, rows),
    }), (row, plot) => {
        const bin = Math.floor(plot.value ?? -1);
        return [h('span', 'few', h('i.heat'), 'many'), h('span.when', clock(row.time)), bin >= 0
            && h('b', `${count(row.latency?.[bin] ?? 0)} took ${bin ? micros(binMicros(bin - 1)) : 0} to ${micros(binMicros(bin))}`)];
    });
}
