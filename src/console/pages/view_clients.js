// Who is connected. The server picks the first hundred; the whole list is fetched only when somebody searches.
import { call, change, info } from './api.js';
import { Recording, lines, rate } from './chart.js';
import { ask, button, choice, h, input, note, submits, table } from './dom.js';
import { fields } from './resp.js';
import { count, counted, perSecond, readable, seconds, size, utf8 } from './text.js';

const ORDERS = { NET: 'Traffic', CALLS: 'Calls', BUFFER: 'Buffers', AGE: 'Age', IDLE: 'Idle' }, SHOWN = 100;

export default function (page) {
    const recording = new Recording(page, ['connected_clients', 'blocked_clients', 'connections', 'rejected_connections']);
    const kill = (c) => ask({ title: `Disconnect ${c.addr}?`, verb: 'Disconnect', danger: true,
        text: `Client ${c.id}${c.name && `, "${readable(c.name)}"`}, user ${readable(c.user)}. Most clients reconnect automatically.`,
        async submit() {
            const [killed] = await change(0, ['CLIENT', 'KILL', 'ID', c.id, 'ADDR', c.addr]); // ids begin anew with the server
            await Promise.all([top.reload(), found.reload()]);
            return killed ? 'Client disconnected.' : 'The client had already disconnected.';
        } });
    const list = (name, measures, rows, otherwise) => table(name, [
        ['Client', (c) => [h('span.code', c.addr), h('small', [`id ${c.id}`, c.name, c['lib-name']].filter(Boolean).map(readable).join(' · '))], 'name'],
        ['User', (c) => readable(c.user)], ['Last command', (c) => (c.cmd === 'NULL' ? '' : c.cmd), 'code'], ...measures,
        ['Output buffer', (c) => size(c['output-buffer'] ?? Number(c.obl) + Number(c.omem)), 'number'],
        ['Age', (c) => seconds(c['age-s'] ?? c.age), 'number'], ['Idle', (c) => seconds(c['idle-s'] ?? c.idle), 'number'],
        ['Actions', (c) => button('Disconnect', () => kill(c), '.small', `Disconnect ${c.addr}`), 'actions'],
    ], rows.filter((c) => c.name !== 'weft-console' || c['age-s'] > 0 || c.age > 0).slice(0, SHOWN), otherwise);

    const top = page.card('Connected', async () => {
        const [rows, i] = await Promise.all([call('TOP', 'CLIENTS', 'BY', page.option('by', ORDERS), 'COUNT', SHOWN + 1), info().catch(() => ({}))]);
        return [list('Clients', [['Calls', (c) => perSecond(count)(c['calls-per-s']), 'number'], ['In', (c) => perSecond(size)(c['net-in-per-s']), 'number'],
            ['Out', (c) => perSecond(size)(c['net-out-per-s']), 'number']], rows, 'No clients are connected except this console.'),
        i.connected_clients > SHOWN + 1 && note(`Showing the first ${SHOWN} of ${counted(i.connected_clients, 'client')}.`)];
    }, { tools: choice('Sort by', ORDERS, page.option('by', ORDERS), (by) => { page.remember('by', by); top.reload(); }) });

    const search = input({ type: 'search', 'aria-label': 'Find clients', placeholder: 'Address, name, user=…', 'data-search': true, value: page.params.get('find') });
    const found = page.card('Search results', async () => {
        const text = utf8(search.value.trim()), wanted = text.includes('=') ? ` ${text} ` : text;
        if (!text) return null;
        const rows = (await call('CLIENT', 'LIST')).split('\n').filter((line) => ` ${line} `.includes(wanted));
        return [list('Clients found', [['Flags', (c) => c.flags, 'code']], rows.slice(0, SHOWN + 1).map((line) => fields(line, ' ')), 'No matching clients.'),
            rows.length > SHOWN && note(`Showing the first ${SHOWN} of ${counted(rows.length, 'client')}.`)];
    }, { once: true });
    found.hidden = !search.value;
    page.tools.prepend(h('form', { role: 'search', onsubmit: submits(() => {
        page.remember('find', search.value || null);
        found.hidden = !search.value;
        found.reload();
    }) }, search));

    return [found, lines(page, recording, 'Clients', count, { connected: (row) => row.connected_clients, blocked: (row) => row.blocked_clients }),
        lines(page, recording, 'New connections per second', count, { accepted: rate('connections'), rejected: rate('rejected_connections') }), top];
}
