// The search indexes.
import { call } from './api.js';
import { ask, badge, button, bytes, explain, h, input, note, route, table } from './dom.js';
import { Refusal } from './resp.js';
import { beginsWith, escaped, percent, size, unescaped, whole } from './text.js';

const SHOWN = 100, LISTED = 6; // indexes; prefixes or fields of one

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

function state({ info, refusal }) {
    if (refusal) return h('span.note', explain(refusal));
    if (!info.indexing) return badge('ready', 'good');
    const lacksRoom = info['Index Errors']['background indexing status'] !== 'OK';
    return [lacksRoom ? badge('out of memory', 'critical') : badge('building', 'notice'),
        h('small', `${percent(Number(info.percent_indexed))} built`)];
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
    const forbidden = new Map(); // refusals by name: repeating a forbidden command would fill ACL LOG

    async function describe(name) {
        if (forbidden.has(name)) return { name, refusal: forbidden.get(name) };
        try {
            return { name, info: await call('FT.INFO', name) };
        } catch (refusal) {
            if (!(refusal instanceof Refusal)) throw refusal;
            if (refusal.code === 'NOPERM') forbidden.set(name, refusal);
            return { name, refusal };
        }
    }

    const card = page.card('Indexes', async () => {
        const all = await call('FT._LIST'), wanted = unescaped(find.value);
        const found = all.filter((name) => name.includes(wanted)), names = found.slice(0, SHOWN);
        for (const name of forbidden.keys()) if (!all.includes(name)) forbidden.delete(name);
        const rows = await Promise.all(names.map(describe));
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
