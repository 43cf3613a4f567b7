// The logs of commands that were slow, late or large, and where their time went.
import { call, change } from './api.js';
import { ask, button, choice, h, note, table } from './dom.js';
import { clock, micros, readable, size, word } from './text.js';

const LOGS = { slow: 'Slow', delayed: 'Delayed', 'large-request': 'Large request', 'large-reply': 'Large reply' };
const LIMITS = { 'large-request': 'commandlog-request-larger-than', 'large-reply': 'commandlog-reply-larger-than' };
const PHASES = [['run-us', 'running'], ['input-us', 'queued'], ['partition-us', 'waiting for locks'],
    ['sync-us', 'waiting for fsync'], ['output-us', 'sending the reply']];

function way(times) {
    const parts = PHASES.map(([field, name], i) => ({ us: times[field], name, i })).filter((part) => part.us > 0);
    const total = parts.reduce((us, part) => us + part.us, 0);
    return [h('.track.stack', parts.map((part) => h(`i.series${part.i}`, { style: { width: `${part.us / total * 100}%` } }))),
        h('small', parts.filter((part) => part.us >= total / 20).sort((a, b) => b.us - a.us).map((part) => `${micros(part.us)} ${part.name}`).join(', '))];
}

export default function (page) {
    const log = () => page.option('log', LOGS);
    const clear = () => ask({ title: `Clear the "${LOGS[log()]}" log?`, text: 'This deletes its entries on the server, for all users.', verb: 'Clear', danger: true,
        submit: () => change(0, ['COMMANDLOG', 'RESET', log()]).then(card.reload).then(() => 'Log cleared.') });
    const card = page.card('Newest first', async () => {
        const limit = LIMITS[log()], entries = await call('COMMANDLOG', 'GET', 100, log(), 'WITHTIMES');
        return [entries.length > 0 && h('.legend', PHASES.map(([, name], i) => h('span', h(`i.series${i}`), name))), table('Commands', [
            ['When', (e) => clock(e[1] * 1000), 'tight'], [limit ? 'Size' : 'Time', (e) => h('b', (limit ? size : micros)(e[2])), 'number'],
            ['Command', (e) => h('bdi.bytes.clamped', e[3].map(word).join(' ')), 'name'], ['Where the time went', (e) => way(e[6]), 'wide'],
            ['Client', (e) => [e[4], h('small', readable(e[5]))], 'tight']], entries, 'This log is empty.'),
        note('Commands are logged according to ', h('a', { href: `#/config?find=${limit ?? 'slowlog'}` }, limit ?? 'slowlog-log-slower-than'), '.')];
    }, { tools: [choice('Log', LOGS, log(), (value) => { page.remember('log', value); card.reload(); }), button('Clear', clear, '.small')] });
    return card;
}
