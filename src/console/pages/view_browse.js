// The keys, a page of SCAN at a time: never all of them, and no search that goes on while nobody asks.
import { callIn, changeIf, info } from './api.js';
import { ask, badge, button, bytes, empty, h, input, note, select, show, submits } from './dom.js';
import { showKey } from './key.js';
import { infoRows } from './resp.js';
import { count, counted, escaped, unescaped } from './text.js';
import { TYPES, formOf } from './values.js';

export const standsStill = true;
const PAGE = 50, LISTED_MAX = 500;
const STEP_MAX = 2000, SEARCH_MS = 1500; // keys that one SCAN looks at; how long one search goes on

export default function (page) {
    const db = Math.max(0, parseInt(page.params.get('db')) || 0);
    const match = input({ type: 'search', 'aria-label': 'Key name, prefix or pattern', placeholder: 'user: or *:cart:*', 'data-search': true, value: page.params.get('match') });
    const type = select({ 'aria-label': 'Type', onchange: () => search() }, [['', 'any type'], ...Object.keys(TYPES)], page.params.get('type'));
    const databases = select({ 'aria-label': 'Database', onchange() { location.hash = `#/browse?db=${databases.value}`; } }, [[db, `db ${db}`]], db);
    const list = h('.body'), detail = h('section.card.detail');
    let scan, chosen = null;
    let isPartial = false; // other nodes have further keys, and a SCAN may stop well short of its COUNT

    const countKeys = () => info().then((i) => {
        isPartial = Number(i.cluster_partitions_served) < 256;
        const sizes = new Map([[0, 0], [db, 0], ...infoRows(i, 'db').map((row) => [row.id, row.keys])]);
        databases.replaceChildren(...select({}, [...sizes].sort(([a], [b]) => a - b).map(([id, keys]) => [id, `db ${id} · ${count(keys)} keys${isPartial ? ' on this node' : ''}`]), db).children);
        databases.value = db;
    }, () => {});

    function listAs(key, name, s = scan) {
        if (!s.found.has(key)) s.total++;
        s.found.set(key, name);
    }

    function choose(key, isAsked) {
        chosen = key;
        page.remember('key', key === null ? null : escaped(key));
        const place = h('div', { tabindex: -1 });
        detail.replaceChildren(key === null ? empty('Select a key to view or edit it.') : place);
        if (key !== null) {
            showKey(page, place, db, key, (name) => {
                if (name !== null) listAs(name, scan.found.get(key));
                if (scan.found.delete(key)) scan.total--;
                choose(name, true);
                countKeys();
            });
        }
        if (isAsked) {
            show(list, render());
            place.focus();
        }
    }

    function render() {
        const rows = [...scan.found].map(([key, name]) => h('li', h('button', { type: 'button', 'aria-current': key === chosen && 'true', onclick: () => choose(key, true) },
            bytes(key), name && badge(name))));
        return [rows.length ? h('ul.names', rows) : empty(scan.cursor === '0' ? 'No matching keys.' : 'No matches so far.'),
            h('.tools.pager', note(scan.cursor === '0' ? `${counted(scan.total, 'key')} in total.` : `${counted(scan.total, 'key')} so far${!isPartial && scan.seen > 2 * scan.total ? `, of about ${count(scan.seen)} scanned` : ''}.`),
                scan.cursor !== '0' && button('More', () => more(), '.small'))];
    }

    // A text without *, ? or [ is a beginning. The key of just that name comes first, whatever its characters.
    function begin() {
        const text = unescaped(match.value), isPattern = /[*?[]/.test(text);
        scan = { found: new Map(), unlisted: [], cursor: null, total: 0, seen: 0, exact: text ? [text] : [], type: type.value,
            words: ['MATCH', isPattern ? text : `${text.replaceAll('\\', '\\\\')}*`, ...(type.value ? ['TYPE', type.value] : [])] };
    }

    async function advance(s) {
        const until = performance.now() + SEARCH_MS;
        for (let step = PAGE; s.cursor !== '0' && s.unlisted.length < PAGE && performance.now() < until && s === scan && !page.signal.aborted;) {
            const [cursor, found] = await callIn(db, 'SCAN', s.cursor ?? 0, ...s.words, 'COUNT', step);
            s.unlisted.push(...found); // kept if the next step fails
            s.cursor = cursor;
            s.seen += step;
            if (found.length < PAGE / 4) step = Math.min(STEP_MAX, step * 4);
        }
        const exact = s.exact.splice(0), names = [...exact, ...s.unlisted.splice(0).sort()];
        const types = await Promise.all(names.map((key) => callIn(db, 'TYPE', key).catch(() => '')));
        names.forEach((key, i) => {
            if (types[i] === 'none' || (i < exact.length && (!types[i] || (s.type && s.type !== types[i])))) return;
            listAs(key, types[i], s);
        });
        for (const key of [...s.found.keys()].slice(0, -Math.max(LISTED_MAX, names.length))) s.found.delete(key);
        return render();
    }

    function search() {
        page.remember('match', match.value || null);
        page.remember('type', type.value || null);
        begin();
        more();
    }

    const create = () => ask({ title: 'New key', verb: 'Next', fields: [{ label: 'Name' }, { label: 'Type', value: 'string', choices: Object.keys(TYPES) }],
        submit: (key, name) => void setTimeout(ask, 0, { title: `New ${name}`, text: bytes(key), verb: 'Create', fields: formOf(TYPES[name]), async submit(...row) {
            await changeIf(db, key, [[['TYPE', key], 'none', 'A key with this name already exists.']], TYPES[name].add(key, row));
            listAs(key, name);
            choose(key, true);
            countKeys();
            return 'Key created.';
        } }) });

    begin();
    countKeys();
    const more = page.fill(list, () => advance(scan), { once: true });
    choose(page.params.has('key') ? unescaped(page.params.get('key')) : null);
    page.tools.append(databases, button('New key', create, '.primary'));
    return [h('section.card.list', h('form.tools', { role: 'search', onsubmit: submits(search) }, match, type), list), detail];
}
