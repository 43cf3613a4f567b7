// Charts of what the flight recorder holds (METRICS HISTORY), drawn by uPlot.
import uPlot from './uplot.js';
import { call } from './api.js';
import { choice, empty, h, show } from './dom.js';
import { frame } from './page.js';
import { clock, count, micros, size } from './text.js';

const SPANS = { '120s': '2 min', '900s': '15 min', '86400s': '24 h' };
const COLORS = 8; // --series0 … of style.css
let span = '900s'; // the same for all views

const color = (name) => getComputedStyle(document.documentElement).getPropertyValue(`--${name}`);

// Series of a view. Only what is new is asked for, and what has left the span is dropped.
export class Recording {
    #rows = [];
    #span;
    #asked;

    constructor(page, names) {
        this.names = names;
        page.tools.prepend(choice('Time span', SPANS, span, (chosen) => { span = chosen; this.#asked = null; page.refresh(); }));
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

const axis = (more) => ({ stroke: () => color('faint'), font: '11px Inter, system-ui, sans-serif', ticks: { show: false },
    grid: { stroke: () => color('grid'), width: 1 }, ...more });

const timeAxis = () => axis({ size: 26, space: 80, grid: { show: false },
    values: (u, times, _, __, step) => times.map((t) => clock(t * 1000).slice(-8, step < 60 ? undefined : -3)) });

// A card with a plot. `describe(rows)` gives {key, options, data}: the plot is made anew when the key changes.
// `legend(row, plot)` tells of the row under the pointer, else of the newest.
function plotCard(page, recording, title, { narrow, height }, describe, legend) {
    const place = h('.plot', { role: 'img', 'aria-label': `Chart: ${title}` }), caption = h('.legend');
    let plot, key, rows = [];
    const tell = () => legend(rows[plot?.cursor.idx] ?? rows.at(-1), plot);
    const resizes = new ResizeObserver(() => plot?.setSize({ width: place.clientWidth, height }));
    resizes.observe(place);
    addEventListener('theme', () => plot?.redraw(false, true), { signal: page.signal });
    page.signal.addEventListener('abort', () => { resizes.disconnect(); plot?.destroy(); });
    page.fill(caption, async () => {
        rows = await recording.rows();
        if (!rows.length || page.signal.aborted) return empty('Nothing is recorded yet for this span.');
        if (!uPlot) return [tell(), empty('No chart: this server was built without uPlot.')];
        const wanted = describe(rows), data = [rows.map((row) => row.time / 1000), ...wanted.data];
        if (plot && key === wanted.key) plot.setData(data);
        else {
            plot?.destroy();
            key = wanted.key;
            plot = new uPlot({ width: place.clientWidth, height, legend: { show: false }, padding: [8, 22, 0, 0], ...wanted.options,
                cursor: { y: false, drag: { x: false }, sync: { key: 'time' }, ...wanted.options.cursor },
                scales: { x: { range: (u, least, most) => [Math.min(least, most - 60), most] }, ...wanted.options.scales },
                hooks: { setCursor: [() => show(caption, tell())], ...wanted.options.hooks } }, data, place);
        }
        return tell();
    });
    return frame(title, { narrow }, caption, place);
}

// `series` is {label: row => number}, or a function of the newest row that gives that.
export function lines(page, recording, title, format, series, { narrow = true, height = 150, most = 0 } = {}) {
    const seriesOf = (row) => Object.entries(typeof series === 'function' ? series(row) : series);
    const incrs = format === size ? Array.from({ length: 50 }, (_, i) => 2 ** i) // steps between the lines of the grid
        : format === count ? Array.from({ length: 36 }, (_, i) => [1, 2, 5][i % 3] * 10 ** Math.floor(i / 3)) : undefined;
    return plotCard(page, recording, title, { narrow, height }, (rows) => {
        const all = seriesOf(rows.at(-1));
        return { key: all.length, data: all.map(([, value]) => rows.map((row) => value(row) ?? null)), options: {
            scales: { y: { range: (u, _, highest) => [0, Math.max(most, highest * 1.1) || 1] } },
            axes: [timeAxis(), axis({ size: 66, space: 32, incrs, values: (u, values) => values.map((v) => (v ? format(v) : '0')) })],
            series: [{}, ...all.map((_, i) => ({ width: 1.5, points: { show: (u) => u.data[0].length < 3 }, stroke: () => color(`series${i % COLORS}`),
                fill: i === 0 && all.length < 3 ? () => `${color('series0')}1f` : undefined }))] } };
    }, (row) => [seriesOf(row).map(([label, value], i) => h('span', h(`i.series${i % COLORS}`), label, h('b', format(value(row))))),
        h('span.when', clock(row.time))]);
}

// Time across, running time up, and the colour says how many. Rows are merged until a cell is some pixels wide.
export function heatMap(page, recording, title, height) {
    let shown = [];
    const draw = (u) => {
        const { ctx, bbox } = u, per = Math.ceil(shown.length / (bbox.width / 5)), columns = new Map();
        for (const row of shown.filter((r) => r.latency)) {
            const at = Math.floor(row.time / (per * (span === '86400s' ? 60000 : 1000)));
            const column = columns.get(at) ?? { from: row.time - row.length, bins: [] };
            columns.set(at, { ...column, to: row.time, bins: row.latency.map((n, i) => n + (column.bins[i] ?? 0)) });
        }
        const top = Math.log(2 + Math.max(...[...columns.values()].map((column) => Math.max(...column.bins))));
        const shades = Array.from({ length: 6 }, (_, i) => color(`heat${i}`));
        const x = (ms) => Math.max(bbox.left, Math.round(u.valToPos(ms / 1000, 'x', true))), y = (bin) => Math.round(u.valToPos(bin, 'y', true));
        for (const { from, to, bins } of columns.values()) {
            bins.forEach((n, i) => {
                ctx.fillStyle = shades[Math.floor(Math.log(n) / top * shades.length)] ?? 'transparent';
                ctx.fillRect(x(from), y(i + 1), x(to) - x(from) + 1, y(i) - y(i + 1) - 1);
            });
        }
    };
    return plotCard(page, recording, title, { height }, (rows) => {
        shown = rows;
        return { key: 0, data: [rows.map((row) => (row.latency ?? []).findLastIndex(Boolean))], options: {
            cursor: { y: true, points: { show: false } }, hooks: { draw: [draw] }, series: [{}, { paths: () => null, points: { show: false } }],
            scales: { y: { range: (u, _, highest) => [0, Math.max(12, highest + 2)] } },
            axes: [timeAxis(), axis({ size: 66, incrs: [1, 2, 4], space: 24, values: (u, bins) => bins.map((i) => (i ? micros(binMicros(i - 1)) : '0')) })] } };
    }, (row, plot) => {
        const bin = plot?.cursor.top >= 0 ? Math.floor(plot.posToVal(plot.cursor.top, 'y')) : -1;
        return [h('span', 'few', h('i.heat'), 'many'), h('span.when', clock(row.time)), bin >= 0
            && h('b', `${count(row.latency?.[bin] ?? 0)} ran for ${bin ? micros(binMicros(bin - 1)) : 0} to ${micros(binMicros(bin))}`)];
    });
}
