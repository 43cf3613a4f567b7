// The other nodes as this one sees them: of a cluster, and masters and replicas in Redis's sense.
import { change, info } from './api.js';
import { Recording, lines } from './chart.js';
import { ask, badge, button, empty, facts, h, note, table, tiles } from './dom.js';
import { keyCounter, map, totals } from './placement.js';
import { infoRows } from './resp.js';
import { picture } from './sites.js';
import { count, counted, micros, millis, readable, seconds, size, whole } from './text.js';

const address = (host, port) => `${host.includes(':') ? `[${host}]` : host}:${port}`;

const forget = (peer) => ask({ title: `Forget node ${peer.id}?`, verb: 'Forget', danger: true,
    text: 'Do this only if the node is permanently gone. The cluster stops keeping changes for it. If it returns, it becomes a member again and its data is merged.',
    submit: () => change(0, ['CLUSTER', 'FORGET', peer.id]).then(() => `Node ${peer.id} removed.`) });

const meet = () => ask({ title: 'Add a node', verb: 'Meet', text: 'Runs CLUSTER MEET, for a new node that cannot reach any of its seeds.',
    fields: [{ label: 'Host' }, { label: 'Cluster port', kind: 'number', value: '16379' }],
    submit: (host, port) => change(0, ['CLUSTER', 'MEET', host, port, port]).then(() => 'Connecting to the node.') });

const HEALTH = { 'cut-off': 'cut off', 'far-behind': 'far behind' };

function state(peer) {
    if (peer.link === 'up') return badge(peer.state, peer.state === 'serving' ? 'good' : 'notice');
    if (peer.relayed === 'yes') return badge('relayed', 'warning');
    return badge(peer.silent === 'yes' ? 'unreachable, not waited for' : 'unreachable', 'critical');
}

async function summary() {
    const i = await info(), peers = infoRows(i, 'peer'), down = peers.filter((p) => p.link !== 'up').length;
    const relayed = Number(i.cluster_relayed_peers), missing = [down > relayed && `${down - relayed} unreachable`, relayed && `${relayed} relayed`];
    return [Object.keys(i).filter((field) => /^trouble\d/.test(field)).map((field) => h('p.trouble', readable(i[field]))), tiles([
        ['This node', i.cluster_node_id, `${HEALTH[i.cluster_health] ?? i.cluster_state}, ${i.cluster_consistency}, version ${i.weft_version}`],
        ['Peers', `${peers.length - down} of ${peers.length}`, missing.filter(Boolean).join(', ') || 'all connected'],
        ['Maximum lag', millis(Math.max(0, ...peers.map((p) => p.lag_ms))), `${size(i.cluster_backlog_bytes)} of backlog`],
        ['Replication memory', size(i.cluster_memory_bytes), `confirmed by all ${millis(i.cluster_horizon_age_ms)} ago`]])];
}

const peers = async () => table('Peers', [
    ['Node', (p) => h('b', p.id)], ['Address', (p) => address(p.host, p.port), 'code'],
    ['State', state, 'tight'], ['Version', (p) => p.version],
    ['Lag', (p) => millis(p.lag_ms), 'number'], ['Changes behind', (p) => count(p.lag_changes), 'number'],
    ['Round trip', (p) => micros(p.round_trip_us), 'number'], ['Clock skew', (p) => millis(p.skew_ms), 'number'],
    ['Actions', (p) => p.link !== 'up' && p.relayed !== 'yes' && button('Forget', () => forget(p), '.small', `Forget node ${p.id}`), 'actions'],
], infoRows(await info(), 'peer'), 'No other node has joined.');

async function divergence() {
    const i = await info(), differs = Number(i.cluster_differing_keys) + Number(i.cluster_refused_changes) > 0;
    return [facts([['Status', differs ? badge('differences found', 'critical') : badge('no difference found', 'good')],
        ['Partitions compared', whole(i.cluster_compared_partitions)], ['Keys that differed', whole(i.cluster_differing_keys)],
        ['Changes refused', whole(i.cluster_refused_changes)], ['Repairs from peers', whole(i.cluster_copies_taken)],
        ['Keys repaired', whole(i.cluster_repaired_keys)], ['Partitions left to repair', whole(i.cluster_partitions_lacking)]]),
    note('Anti-entropy compares idle partitions between nodes. With telemetry-keys on, the server log names the keys that differ.')];
}

async function conflicts() {
    const i = await info();
    return [facts(Object.entries({ write: 'Writes', edit: 'Increments and edits', removal: 'Removals', deadline: 'TTL changes', type: 'Type mismatches' })
        .map(([kind, name]) => [name, whole(i[`cluster_${kind}_conflicts`])])),
    note(`Of ${counted(i.cluster_merged_changes, 'change')} from peers, these were concurrent with another change and were resolved by the CRDT merge rules.`)];
}

async function replication() {
    const i = await info();
    return [i.role === 'slave' && facts([['Primary', address(i.master_host, i.master_port)],
        ['Link', badge(i.master_link_halted === '1' ? 'halted' : i.master_link_status, i.master_link_status === 'up' ? 'good' : 'critical')],
        i.master_sync_perc && ['Full sync', `${i.master_sync_perc} %`], i.master_link_error && ['Last error', readable(i.master_link_error)]]),
    table('Replicas', [['Replica', (r) => address(r.ip, r.port), 'code'], ['State', (r) => badge(r.state, r.state === 'online' ? 'good' : 'notice')],
        ['Lag', (r) => size(i.master_repl_offset - r.offset), 'number'], ['Last acknowledged', (r) => `${seconds(r.lag)} ago`, 'number'],
    ], infoRows(i, 'slave'), 'No replicas are connected.')];
}

export default async function (page) {
    const replicas = page.card('Primary and replicas', replication);
    const { cluster_node_id: id, site0: site } = await info();
    if (!id) {
        return [h('section.card', empty('This node is not part of a cluster. To set up active-active replication, use ',
            h('a', { href: '#/config?find=cluster-' }, 'cluster-node-id, cluster-seeds and cluster-secret'), '.')), replicas];
    }
    const recording = new Recording(page, ['cluster_lag_ms', 'cluster_backlog_bytes', 'cluster_unsettled_bytes']);
    const keys = keyCounter();
    return [page.part(() => totals(keys)), site && page.card('Sites', picture), page.card('Partitions', map),
        page.part(summary), page.card('Peers', peers, { tools: button('Add a node', meet, '.small') }),
        lines(page, recording, 'Maximum lag', millis, { lag: (row) => row.cluster_lag_ms }),
        lines(page, recording, 'Backlog for peers', size, { changes: (row) => row.cluster_backlog_bytes, metadata: (row) => row.cluster_unsettled_bytes }),
        page.card('Repair and divergence', divergence, { narrow: true }), page.card('Conflicts', conflicts, { narrow: true }), replicas];
}
