// The threads that run commands: is the work spread, and is one at its limit?
import { change, info } from './api.js';
import { Recording, lines } from './chart.js';
import { ask, attempt, bar, button, table } from './dom.js';
import { infoRows } from './resp.js';
import { count, perSecond, percent, size, whole } from './text.js';

const each = (name, scale) => (newest) => Object.fromEntries((newest[name] ?? []).map((_, i) =>
    [`shard ${i}`, (row) => (row[name]?.[i] == null ? null : row[name][i] * scale / row.length)]));

export default function (page) {
    const recording = new Recording(page, ['shard_busy_us', 'shard_commands']);
    const reshard = attempt(async () => ask({
        title: 'Change the number of shards', text: 'Clients stay connected, and no data is moved.', verb: 'Change',
        fields: [{ label: 'Shards', kind: 'number', value: (await info()).shards, hint: '0 means one per CPU.' }],
        submit: (n) => change(0, ['CONFIG', 'SET', 'shards', n]).then(() => page.refresh()).then(() => 'Shard count changed.') }));
    return [
        lines(page, recording, 'Busy', percent, each('shard_busy_us', 1e-3), { height: 200, most: 1 }),
        lines(page, recording, 'Commands per second', count, each('shard_commands', 1e3), { height: 200 }),
        page.card('Current load', async () => {
            const [i, rows] = await Promise.all([info(), recording.rows().catch(() => [])]), last = rows.at(-1);
            const busy = (s) => last?.shard_busy_us?.[s.id] / 1e3 / last?.length;
            return table('Shards', [
                ['Shard', (s) => s.id], ['Busy', (s) => bar(busy(s), percent(busy(s))), 'wide'], ['Commands', (s) => perSecond(count)(s.commands_per_sec), 'number'],
                ['Clients', (s) => whole(s.clients), 'number'], ['Keys maintained', (s) => count(s.keys), 'number'], ['Key memory', (s) => size(s.bytes), 'number'],
                ['Lock waits', (s) => count(s.partition_waits), 'number']], infoRows(i, 'shard'));
        }, { tools: button('Change shard count', reshard, '.small') })];
}
