// One key: what it is, a page of its value, and the ways to change it.
import { callIn, change } from './api.js';
import { ask, badge, button, bytes, empty, h, note, table } from './dom.js';
import { TYPES, formOf } from './values.js';
import { counted, escaped, isText, millis, readableLines, size, whole } from './text.js';

const STRING_MAX = 256 * 1024; // bytes of a string at a time; a longer one is not edited
const ROWS_MAX = 50, PAGE_BYTES = 2 ** 20;
const STALE = 'Somebody has changed this meanwhile. Nothing was written: cancel, and reload the key.';

// JSON with its lines, and every token as it was: JSON.stringify would round large numbers. Other text: as it is.
function laidOut(text) {
    try {
        if (text.includes('\n') || typeof JSON.parse(text) !== 'object') return text;
    } catch { return text; }
    let depth = 0;
    const line = () => `\n${'  '.repeat(Math.min(depth, 20))}`;
    return text.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
        if (token === '{' || token === '[') return depth++, token + line();
        if (token === '}' || token === ']') return depth--, line() + token;
        return token === ',' ? token + line() : token === ':' ? ': ' : token.trim();
    });
}

// Shows the key in `element`. onchange(name) is called when it has got another name, with null when it is deleted.
export function showKey(page, element, db, key, onchange) {
    const read = (...words) => callIn(db, ...words), starts = [null]; // of the pages up to the one that is shown
    const write = async (said, ...commands) => { await change(db, ...commands); await reload(); return said; };
    const turn = (next) => () => { if (next === undefined) starts.pop(); else starts.push(next); reload(); };
    const pager = (next) => (starts.length > 1 || next != null) && h('.tools.pager',
        starts.length > 1 && button('Previous', turn(), '.small'), `Page ${starts.length}`, next != null && button('Next', turn(next), '.small'));

    const rename = () => ask({ title: 'Rename the key', verb: 'Rename', fields: [{ label: 'Name', value: key }], async submit(name) {
        if (!(await change(db, ['RENAMENX', key, name]))[0]) throw new Error('There is a key of this name.');
        onchange(name);
        return 'The key is renamed.';
    } });
    const expire = (ttl_ms) => ask({ title: 'Time to live', verb: 'Set',
        fields: [{ label: 'Seconds from now', kind: 'number', value: ttl_ms > 0 ? String(Math.ceil(ttl_ms / 1000)) : '', hint: 'Empty: it does not expire.' }],
        submit(s) {
            if (s && !(s > 0)) throw new Error('That would delete the key: give a number above 0.');
            return write('The time to live is set.', s ? ['EXPIRE', key, s] : ['PERSIST', key]);
        } });
    const remove = () => ask({ title: 'Delete the key?', text: bytes(key), verb: 'Delete', danger: true,
        submit: () => change(db, ['UNLINK', key]).then(() => onchange(null)).then(() => 'The key is deleted.') });

    async function string(length) {
        const from = starts.at(-1) ?? 0, value = await read('GETRANGE', key, from, from + STRING_MAX - 1);
        const edit = () => ask({ title: 'Edit the value', verb: 'Save', fields: formOf(TYPES.string, [value]), async submit(fresh) {
            if (await read('GETRANGE', key, 0, STRING_MAX) !== value) throw new Error(STALE);
            if (!(await change(db, ['SET', key, fresh, 'XX', 'KEEPTTL']))[0]) throw new Error(STALE);
            return reload().then(() => 'The value is saved.');
        } });
        return [h('pre.value', { tabindex: 0, role: 'group', 'aria-label': 'Value' }, isText(value) ? laidOut(readableLines(value)) : escaped(value)),
            length > STRING_MAX ? note(`Shown in pieces of ${size(STRING_MAX)}, and too long to be edited here.`) : h('.tools.pager', button('Edit the value', edit, '.small')),
            pager(from + STRING_MAX < length ? from + STRING_MAX : null)];
    }

    async function groups() {
        return [h('h3', 'Consumer groups'), table('Consumer groups', [['Group', (g) => bytes(g.name), 'name'], ['Consumers', (g) => whole(g.consumers), 'number'],
            ['Pending', (g) => whole(g.pending), 'number'], ['Not yet read', (g) => whole(g.lag), 'number']], (await read('XINFO', 'GROUPS', key)).slice(0, 100), 'There are none.')];
    }

    async function collection(type, bytesEach) {
        const { rows, next } = await type.read(read, key, starts.at(-1), Math.max(1, Math.min(ROWS_MAX, Math.floor(PAGE_BYTES / bytesEach))));
        const checked = async (row, said, commands) => {
            if (!await type.holds(read, key, row)) throw new Error(STALE);
            return write(said, ...commands);
        };
        const content = (cell) => (Array.isArray(cell) ? cell.slice(0, 20).map(([field, value]) => h('div', h('b', bytes(field)), ' ', bytes(value))).concat(cell.length > 20 && '…') : bytes(cell));
        const add = () => ask({ title: `Add: ${type.unit}`, verb: 'Add', fields: formOf(type), submit: (...row) => write('Added.', ...type.add(key, row)) });
        const edit = (row) => ask({ title: `Edit: ${type.unit}`, verb: 'Save', fields: formOf(type, row), submit: (...fresh) => checked(row, 'Saved.', type.replace(key, row, fresh)) });
        const drop = (row) => ask({ title: `Remove this ${type.unit}?`, text: row.map((cell) => h('div', content(cell))), verb: 'Remove', danger: true,
            submit: () => checked(row, 'Removed.', type.remove(key, row)) });
        const actions = (row) => [type.replace && button('Edit', () => edit(row), '.small'), button('Remove', () => drop(row), '.small')];
        return [table('Value', [...type.columns.map(([title, kind], i) => [title, (row) => content(row[i]), i === type.columns.length - 1 ? 'rest' : kind ? 'label' : 'tight']),
            ['Actions', actions, 'actions']], rows.slice(0, 1000), 'Nothing is here.'),
        h('.tools.pager', button(`Add: ${type.unit}`, add, '.small'), pager(next)), type === TYPES.stream && await groups().catch(() => null)];
    }

    const reload = page.fill(element, async () => {
        const [name, ttl_ms, memory] = await Promise.all([read('TYPE', key), read('PTTL', key).catch(() => null), read('MEMORY', 'USAGE', key).catch(() => null)]);
        const type = TYPES[name], title = h('h2', bytes(key, 1000));
        if (!type) return [h('header', title), empty('There is no such key.')];
        const length = await read(type.length, key);
        return [h('header', title, h('.tools', button('Reload', () => reload(), '.small'), button('Rename', rename, '.small'),
            button('Expire', () => expire(ttl_ms), '.small'), button('Delete', remove, '.small.warns'))),
        h('p.about', badge(name, 'notice'), h('span', counted(length, type.unit).replace('entrys', 'entries')), memory && h('span', `${size(memory)} of memory`),
            ttl_ms != null && h('span', ttl_ms < 0 ? 'does not expire' : `expires in ${millis(ttl_ms)}`)),
        await (type.read ? collection(type, memory / length || 1) : string(length))];
    }, { once: true });
}
