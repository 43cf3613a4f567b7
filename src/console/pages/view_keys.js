// Which keys take the time, and which the memory. The server has gathered all of it already: nothing is scanned here.
import { call } from './api.js';
import { badge, bar, bytes, choice, h, keyLink, note, route, table } from './dom.js';
import { beginsWith, count, escaped, millis, perSecond, percent, size, whole } from './text.js';

const MEASURES = { CALLS: 'Calls', CPU: 'CPU', NET: 'Bytes' }, SPANS = { '10s': '10 s', '60s': '1 min', '900s': '15 min' };
const name = (row) => keyLink(row.key, row.db, row['key-length']);

const freshness = (top) => note(top.passes ? `Measured by a background scan. The last complete scan started ${millis(top['age-ms'])} ago.`
    : `The first background scan is ${top['progress-percent']} % complete${top.estimated ? ', so these are estimates' : ''}.`);

async function hot(page) {
    const by = page.option('by', MEASURES), field = { CALLS: 'calls', CPU: 'cpu-us', NET: 'net-bytes' }[by];
    const top = await call('TOP', 'HOTKEYS', 'BY', by, 'LAST', parseInt(page.option('last', SPANS)), 'COUNT', 10), s = top['duration-ms'] / 1000;
    const keys = table('Hot keys', [
        ['Key', name, 'name'], ['Share', (k) => bar(k[field] / top[field], percent(k[field] / top[field])), 'wide'],
        ['Calls', (k) => perSecond(count)(k.calls / s), 'number'], ['CPU', (k) => percent(k['cpu-us'] / 1e6 / s), 'number'],
        ['Bytes', (k) => perSecond(size)(k['net-bytes'] / s), 'number']], top.keys, 'No keys were accessed in this time range.');
    if (!top.replicas?.length) return keys;
    return [keys, note('Other nodes hold the following keys. They are read so often that this node answers from a copy.'), table('Hot replicas', [
        ['Key', name, 'name'], ['Forwards saved', (k) => count(k['forwards-saved']), 'number'],
        ['Holder', (k) => `node ${k.holder}`], ['Memory', (k) => size(k.bytes), 'number']], top.replicas, '')];
}

async function big() {
    const top = await call('TOP', 'BIGKEYS', 'COUNT', 10);
    return [table('Big keys', [
        ['Key', name, 'name'], ['Memory', (k) => bar(k.bytes / top.keys[0].bytes, size(k.bytes)), 'wide'], ['Type', (k) => badge(k.type)],
        ['Elements', (k) => (k.type === 'string' ? '' : whole(k.elements)), 'number']], top.keys, 'No big keys found.'), freshness(top)];
}

// Each prefix, followed by those within it.
function nested(rows) {
    const parent = (row) => rows.filter((p) => p.prefix && p.db === row.db && p.depth < row.depth && row.prefix.startsWith(p.prefix))
        .sort((a, b) => b.depth - a.depth)[0];
    const parents = new Map(rows.map((row) => [row, parent(row)]));
    const below = (above, level) => rows.filter((row) => parents.get(row) === above).flatMap((row) => [{ ...row, level }, ...below(row, level + 1)]);
    return below(undefined, 0);
}

async function prefixes() {
    const top = await call('TOP', 'PREFIXES', 'COUNT', 40);
    const link = (p) => h(`.level${p.level}`, p.prefix ? h('a', { href: route('browse', { db: p.db, match: escaped(beginsWith(p.prefix)) }) }, bytes(p.prefix))
        : h('em', 'no prefix'), p.db > 0 && [' ', badge(`db ${p.db}`)]);
    return [table('Memory by prefix', [
        ['Prefix', link, 'name'], ['Memory', (p) => bar(p.bytes / top.bytes, size(p.bytes)), 'wide'], ['Share', (p) => percent(p.bytes / top.bytes), 'number'],
        ['Keys', (p) => count(p.keys), 'number'], ['Per key', (p) => size(p.bytes / p.keys), 'number']], nested(top.prefixes), 'No keys scanned yet.'), freshness(top)];
}

export default function (page) {
    const option = (label, param, options) => choice(label, options, page.option(param, options), (value) => { page.remember(param, value); card.reload(); });
    const card = page.card('Hot keys', () => hot(page), { tools: [option('Sort by', 'by', MEASURES), option('Time range', 'last', SPANS)] });
    return [card, page.card('Big keys', big), page.card('Memory by prefix', prefixes)];
}
