// One key: what it is, a page of its value, and the ways to change it.
import { callIn, change, changeIf } from './api.js';
import { ask, badge, button, bytes, empty, facts, h, note, table } from './dom.js';
import { TYPES, VALUE_MAX, formOf, isLarge } from './values.js';
import { counted, escaped, isText, millis, readableLines, size, whole } from './text.js';
import { tree } from './tree.js';

const ROWS_MAX = 50, PAGE_BYTES = 2 ** 20; // that are asked for
const LISTED_MAX = 1000; // rows: HSCAN and SSCAN give all of a packed value at once
const STALE = 'The key has changed since it was loaded, so nothing was written. Cancel and reload the key.';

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

// All of a value, or its first VALUE_MAX bytes.
function inFull(value) {
    const part = value.slice(0, VALUE_MAX), isPlain = isText(part);
    return [h('pre.value', { tabindex: 0, role: 'group', 'aria-label': 'Value' }, isPlain ? laidOut(readableLines(part)) : escaped(part)),
        !isPlain && note('Binary data, shown with escape sequences.'), isLarge(value) && note(`Showing the first ${size(VALUE_MAX)} of ${size(value.length)}.`)];
}

// Shows the key in `element`. onchange(name) is called when it has got another name, with null when it is deleted.
export function showKey(page, element, db, key, onchange) {
    const read = (...words) => callIn(db, ...words), starts = [null]; // of the pages up to the one that is shown
    // A key that has expired meanwhile must not come back, without its deadline.
    const write = async (said, typeName, conditions, commands) => {
        await changeIf(db, key, [[['TYPE', key], typeName, STALE], ...conditions.filter(Boolean)], commands);
        await reload();
        return said;
    };
    const turn = (next) => () => { if (next === undefined) starts.pop(); else starts.push(next); reload(); };
    const pager = (next) => (starts.length > 1 || next != null) && h('.tools.pager',
        starts.length > 1 && button('Previous', turn(), '.small'), `Page ${starts.length}`, next != null && button('Next', turn(next), '.small'));

    const rename = () => ask({ title: 'Rename key', verb: 'Rename', fields: [{ label: 'Name', value: key }], async submit(name) {
        if (!(await change(db, ['RENAMENX', key, name]))[0]) throw new Error('A key with this name already exists.');
        onchange(name);
        return 'Key renamed.';
    } });
    const expire = (ttl_ms) => ask({ title: 'Set TTL', verb: 'Set',
        fields: [{ label: 'Seconds from now', kind: 'number', value: ttl_ms > 0 ? String(Math.ceil(ttl_ms / 1000)) : '', hint: 'Leave empty to remove the TTL.' }],
        async submit(s) {
            if (s && !(s > 0)) throw new Error('Enter a number greater than 0. A TTL of 0 or less would delete the key.');
            const [isSet] = await change(db, s ? ['EXPIRE', key, s] : ['PERSIST', key]);
            if (!isSet && await read('TYPE', key) === 'none') throw new Error('The key no longer exists.');
            return reload().then(() => 'TTL updated.');
        } });
    const remove = () => ask({ title: 'Delete this key?', text: bytes(key), verb: 'Delete', danger: true,
        submit: () => change(db, ['UNLINK', key]).then(() => onchange(null)).then(() => 'Key deleted.') });

    async function string(length) {
        const from = starts.at(-1) ?? 0, value = await read('GETRANGE', key, from, from + VALUE_MAX - 1);
        const edit = () => ask({ title: 'Edit value', verb: 'Save', fields: formOf(TYPES.string, [value]),
            submit: (fresh) => write('Value saved.', 'string', [[['GETRANGE', key, 0, VALUE_MAX], value, STALE]], [['SET', key, fresh, 'XX', 'KEEPTTL']]) });
        return [inFull(value), length > VALUE_MAX ? note(`This value is too large to edit here. It is shown in pages of ${size(VALUE_MAX)}.`)
            : h('.tools.pager', button('Edit value', edit, '.small')), pager(from + VALUE_MAX < length ? from + VALUE_MAX : null)];
    }

    const filter = async () => facts(Object.entries(await read('BF.INFO', key)).map(([name, value]) => [name, (name === 'Size' ? size : whole)(value)]));

    async function groups() {
        return [h('h3', 'Consumer groups'), table('Consumer groups', [['Group', (g) => bytes(g.name), 'name'], ['Consumers', (g) => whole(g.consumers), 'number'],
            ['Pending', (g) => whole(g.pending), 'number'], ['Lag', (g) => whole(g.lag), 'number']], (await read('XINFO', 'GROUPS', key)).slice(0, 100), 'No consumer groups.')];
    }

    async function collection(name, bytesEach) {
        const type = TYPES[name];
        const { rows, next } = await type.read(read, key, starts.at(-1), Math.max(1, Math.min(ROWS_MAX, Math.floor(PAGE_BYTES / bytesEach))));
        const holds = (row) => type.holds && [...type.holds(key, row), STALE];
        const free = (row, old) => {
            const condition = type.free?.(key, row, old);
            return condition && [...condition, `This ${type.unit} already exists.`];
        };
        const content = (cell) => (Array.isArray(cell) ? cell.slice(0, 20).map(([field, value]) => h('div', h('b', bytes(field)), ' ', bytes(value))).concat(cell.length > 20 && '…') : bytes(cell));
        const add = () => ask({ title: `Add ${type.unit}`, verb: 'Add', fields: formOf(type), submit: (...row) => write('Added.', name, [free(row)], type.add(key, row)) });
        const edit = (row) => ask({ title: `Edit ${type.unit}`, verb: 'Save', fields: formOf(type, row),
            submit: async (...fresh) => write('Saved.', name, [holds(row), free(fresh, row)], await type.replace(key, row, fresh, read)) });
        const view = (row) => ask({ title: `View ${type.unit}`, text: row.map((cell) => (Array.isArray(cell)
            ? cell.slice(0, LISTED_MAX).map(([field, value]) => [h('b', bytes(field)), inFull(value)]).concat(cell.length > LISTED_MAX && '…') : inFull(cell))) });
        const drop = (row) => ask({ title: `Remove this ${type.unit}?`, text: row.map((cell) => h('div', content(cell))), verb: 'Remove', danger: true,
            submit: () => write('Removed.', name, [holds(row)], type.remove(key, row)) });
        const actions = (row) => [type.replace && !row.some(isLarge) ? button('Edit', () => edit(row), '.small') : button('View', () => view(row), '.small'),
            button('Remove', () => drop(row), '.small')];
        return [table('Value', [...type.columns.map(([title, kind], i) => [title, (row) => content(row[i]), i === type.columns.length - 1 ? 'rest' : kind ? 'label' : 'tight']),
            ['Actions', actions, 'actions']], rows.slice(0, LISTED_MAX), 'No elements.'),
        rows.length > LISTED_MAX && note(`${whole(rows.length - LISTED_MAX)} more are not shown.`),
        h('.tools.pager', button(`Add ${type.unit}`, add, '.small'), pager(next)), type === TYPES.stream && await groups().catch(() => null)];
    }

    const reload = page.fill(element, async () => {
        const [name, ttl_ms, memory] = await Promise.all([read('TYPE', key), read('PTTL', key).catch(() => null), read('MEMORY', 'USAGE', key).catch(() => null)]);
        const type = TYPES[name], title = h('h2', bytes(key, 1000));
        if (!type) return [h('header', title), empty('This key does not exist.')];
        const length = type.length && await read(type.length, key);
        return [h('header', title, h('.tools', button('Reload', () => reload(), '.small'), button('Rename', rename, '.small'),
            button('Expire', () => expire(ttl_ms), '.small'), button('Delete', remove, '.small.warns'))),
        h('p.about', badge(name, 'notice'), type.length && h('span', counted(length, type.unit).replace('entrys', 'entries')), memory && h('span', `${size(memory)} of memory`),
            ttl_ms != null && h('span', ttl_ms < 0 ? 'does not expire' : `expires in ${millis(ttl_ms)}`)),
        await (type.read ? collection(name, memory / length || 1) : name === 'ReJSON-RL' ? tree(read, key) : name === 'MBbloom--' ? filter() : string(length))];
    }, { once: true });
}
