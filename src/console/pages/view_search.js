// The search indexes. FT.INFO waits while its index is built, so it has a request of its own, and the page waits
// for that only briefly.
import { call, converse } from './api.js';
import { ask, badge, button, bytes, explain, h, input, note, route, table } from './dom.js';
import { plain } from './resp.js';
import { beginsWith, escaped, percent, size, unescaped, whole } from './text.js';

const SHOWN = 100, LISTED = 6; // indexes; prefixes or fields of one
const REPLY_MS = 1000;

const sleep = (ms) => new Promise((done) => setTimeout(done, ms));
const some = (list, item) => [list.slice(0, LISTED).map((each) => h('div', item(each))),
    list.length > LISTED && h('small', `and ${list.length - LISTED} more`)];
const prefixLink = (prefix) => h('a', { href: route('browse', { match: escaped(beginsWith(prefix)) }) },
    prefix ? bytes(prefix) : 'all keys');
const nameAndType = (field) => [bytes(field.attribute), ' ', h('span.note', field.type)];
const options = (field) => [field.dim && `${field.dim} × ${field.data_type}`, field.distance_metric, field.algorithm,
    ...field.flags].filter(Boolean).join(', ');

const showSchema = (info) => ask({ title: 'Schema', text: [h('p', bytes(info.index_name)),
    table('Prefixes', [['Prefix', prefixLink]], info.index_definition.prefixes, 'All keys'),
    table('Fields', [['Field', (f) => bytes(f.attribute)], ['Source', (f) => bytes(f.identifier)],
        ['Type', (f) => [f.type, h('small', options(f))]]], info.attributes)] });

function state({ info, refusal, isBuilding }) {
    if (isBuilding) return badge('building', 'notice');
    if (refusal) return h('span.note', explain(refusal));
    if (!info) return badge('unknown');
    if (!info.indexing) return badge('ready', 'good');
    return [badge('out of memory', 'critical'), h('small', `${percent(Number(info.percent_indexed))} built`)];
}

const described = (content) => ({ info }) => info && content(info);
const COLUMNS = [
    ['Index', (row) => [bytes(row.name), h('small', row.info?.index_definition.key_type)], 'label'],
    ['Prefixes', described((info) => some(info.index_definition.prefixes, prefixLink)), 'label'],
    ['Fields', described((info) => some(info.attributes, nameAndType)), 'label'],
    ['Documents', described((info) => whole(info.num_docs)), 'number'],
    ['Failures', described((info) => whole(info.hash_indexing_failures)), 'number'],
    ['Memory', described((info) => size(info.total_index_memory_sz_mb * 2 ** 20)), 'number'],
    ['State', state, 'label'],
    ['Actions', described((info) => [h('a', { href: route('cli', { index: escaped(info.index_name) }) }, 'Query'), ' ',
        button('Schema', () => showSchema(info), '.small')]), 'actions'],
];

export default function (page) {
    const find = input({ type: 'search', 'aria-label': 'Find indexes', placeholder: 'Find', 'data-search': true,
        value: page.params.get('find') });
    const known = new Map(); // by name: {info} or {refusal}
    let request = null, unanswered = [];

    function describe(names) {
        // Repeating a forbidden command would fill ACL LOG.
        unanswered = names.filter((name) => known.get(name)?.refusal?.code !== 'NOPERM');
        const commands = [...unanswered.map((name) => ['FT.INFO', name]), ['QUIT']];
        return converse(0, commands, (reply) => {
            const result = reply.type === '-' ? { refusal: plain(reply) } : { info: plain(reply) };
            if (unanswered.length) known.set(unanswered.shift(), result); // the last reply is to QUIT
        }, page.signal).finally(() => { request = null; });
    }

    const card = page.card('Indexes', async () => {
        const all = await call('FT._LIST'), wanted = unescaped(find.value);
        const found = all.filter((name) => name.includes(wanted)), names = found.slice(0, SHOWN);
        for (const name of known.keys()) if (!names.includes(name)) known.delete(name);
        if (names.length) await Promise.race([request ??= describe(names), sleep(REPLY_MS)]);
        const rows = names.map((name) => ({ name, ...known.get(name), isBuilding: request && name === unanswered[0] }));
        const otherwise = all.length ? 'No matching indexes.' : 'There are no indexes. FT.CREATE defines one.';
        return [table('Indexes', COLUMNS, rows, otherwise),
            found.length > SHOWN && note(`Showing the first ${SHOWN} of ${whole(found.length)} indexes.`),
            rows.some((row) => row.info?.hash_indexing_failures)
                && note('A failure is a key that the index leaves out, because a value does not fit its field.')];
    });
    find.oninput = () => { page.remember('find', find.value || null); card.reload(); };
    page.tools.prepend(find);
    return card;
}
