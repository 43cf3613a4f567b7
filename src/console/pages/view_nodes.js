// The other nodes as this one sees them: of a cluster, and masters and replicas in Redis's sense.
import { change, info } from './api.js';
import { Recording, lines } from './chart.js';
import { ask, badge, button, empty, facts, h, note, table, tiles } from './dom.js';
import { infoRows } from './resp.js';
import { count, counted, micros, millis, readable, seconds, size, whole } from './text.js';

const address = (host, port) => `${host.includes(':') ? `[${host}]` : host}:${port}`;

const forget = (peer) => ask({ title: `Forget node ${peer.id}?`, verb: 'Forget', danger: true,
    text: 'For a node that is gone for good. Nothing is kept for it any more; should it return, of what only it had changed just the counters count.',
    submit: () => change(0, ['CLUSTER', 'FORGET', peer.id]).then(() => `Node ${peer.id} is forgotten.`) });

const meet = () => ask({ title: 'Bring in a node', verb: 'Meet', text: 'For a new node that reaches none of its seeds.',
    fields: [{ label: 'Host' }, { label: 'Its cluster-port', kind: 'number', value: '16379' }],
    submit: (host, port) => change(0, ['CLUSTER', 'MEET', host, port, port]).then(() => 'It is being called.') });

async function summary() {
    const i = await info(), peers = infoRows(i, 'peer'), down = peers.filter((p) => p.link !== 'up').length;
    return [Object.keys(i).filter((field) => /^trouble\d/.test(field)).map((field) => h('p.trouble', readable(i[field]))), tiles([
        ['This node', i.cluster_node_id, `${i.cluster_state}, ${i.cluster_consistency}`],
        ['Peers', `${peers.length - down} of ${peers.length}`, down ? `${down} out of reach` : 'all are linked'],
        ['Longest lag', millis(Math.max(0, ...peers.map((p) => p.lag_ms))), `${size(i.cluster_backlog_bytes)} are kept for peers`],
        ['Unsettled keys', count(i.cluster_unsettled_keys), `all had everything ${millis(i.cluster_horizon_age_ms)} ago`]])];
}

const peers = async () => table('Peers', [
    ['Node', (p) => h('b', p.id)], ['Address', (p) => address(p.host, p.port), 'code'],
    ['State', (p) => (p.link === 'up' ? badge(p.state, p.state === 'serving' ? 'good' : 'notice') : badge('out of reach', 'critical')), 'tight'],
    ['Lag', (p) => millis(p.lag_ms), 'number'], ['Changes behind', (p) => count(p.lag_changes), 'number'],
    ['Round trip', (p) => micros(p.round_trip_us), 'number'], ['Clock ahead', (p) => millis(p.skew_ms), 'number'],
    ['Actions', (p) => p.link !== 'up' && button('Forget', () => forget(p), '.small', `Forget node ${p.id}`), 'actions'],
], infoRows(await info(), 'peer'), 'No other node has joined.');

async function divergence() {
    const i = await info(), differs = Number(i.cluster_differing_keys) + Number(i.cluster_refused_changes) > 0;
    return [facts([['Verdict', differs ? badge('nodes have differed', 'critical') : badge('no difference found', 'good')],
        ['Partitions compared', whole(i.cluster_compared_partitions)], ['Keys that differed', whole(i.cluster_differing_keys)],
        ['Keys mended', whole(i.cluster_mended_keys)], ['Changes refused', whole(i.cluster_refused_changes)]]),
    note('Nodes compare what they hold while nothing happens. The server\'s log names keys that differ.')];
}

async function conflicts() {
    const i = await info();
    return [facts(Object.entries({ write: 'Writes', edit: 'Increments and edits', removal: 'Removals', deadline: 'Deadlines', type: 'Of another type' })
        .map(([kind, name]) => [name, whole(i[`cluster_${kind}_conflicts`])])),
    note(`Of ${counted(i.cluster_merged_changes, 'change')} from others, these had not seen the newest one here, and were merged by rule.`)];
}

async function replication() {
    const i = await info();
    return [i.role === 'slave' && facts([['Follows', address(i.master_host, i.master_port)],
        ['Link', badge(i.master_link_halted === '1' ? 'halted' : i.master_link_status, i.master_link_status === 'up' ? 'good' : 'critical')],
        i.master_sync_perc && ['Copied', `${i.master_sync_perc} %`], i.master_link_error && ['Last error', readable(i.master_link_error)]]),
    table('Replicas', [['Replica', (r) => address(r.ip, r.port), 'code'], ['State', (r) => badge(r.state, r.state === 'online' ? 'good' : 'notice')],
        ['Behind', (r) => size(i.master_repl_offset - r.offset), 'number'], ['Last heard', (r) => `${seconds(r.lag)} ago`, 'number'],
    ], infoRows(i, 'slave'), 'No replica follows this node.')];
}

export default async function (page) {
    const replicas = page.card('Master and replicas', replication);
    if (!(await info()).cluster_node_id) {
        return [h('section.card', empty('This node is alone. Several nodes that all take writes are set up with ',
            h('a', { href: '#/config?find=cluster-' }, 'cluster-node-id, cluster-seeds and cluster-secret'), '.')), replicas];
    }
    const recording = new Recording(page, ['cluster_lag_ms', 'cluster_backlog_bytes']);
    return [page.part(summary), page.card('Peers', peers, { tools: button('Bring in a node', meet, '.small') }),
        lines(page, recording, 'Longest lag', millis, { lag: (row) => row.cluster_lag_ms }),
        lines(page, recording, 'Kept for peers', size, { backlog: (row) => row.cluster_backlog_bytes }),
        page.card('Divergence', divergence, { narrow: true }), page.card('Conflicts', conflicts, { narrow: true }), replicas];
}
