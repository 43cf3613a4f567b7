// The whole cluster as this node sees it: totals, and which node holds which partitions.
import { call, info } from './api.js';
import { badge, h, table, tiles } from './dom.js';
import { Refusal } from './resp.js';
import { count, counted, readable, whole } from './text.js';

const PARTITIONS = 256;
const CELLS = { // by the letters of CLUSTER PLACEMENT
    S: { look: 'series0', name: 'served' },
    C: { look: 'series2', name: 'being copied' },
    H: { look: 'series1', name: 'being handed over' },
    A: { look: 'series7', name: 'assigned, not served' },
};
const SERVED = 'SH', ASSIGNED = 'SCA';
const TONES = { serving: 'good', joining: 'notice', draining: 'notice', relayed: 'warning' };

export const stateTone = (node) => TONES[node.state] ?? 'critical';
const isLinked = (node) => ['serving', 'joining', 'draining'].includes(node.state);
const having = (node, letters) => [...node.partitions].filter((letter) => letters.includes(letter)).length;

// For each partition: how many nodes have it in one of these states.
const holders = (nodes, letters) => Array.from({ length: PARTITIONS },
    (_, partition) => nodes.filter((node) => letters.includes(node.partitions[partition])).length);

let asked = null;
export function members() {
    asked ??= call('CLUSTER', 'PLACEMENT').finally(() => { asked = null; });
    return asked;
}

// Gives null after an error. A user who may not ask is not asked again: that would fill ACL LOG.
export function keyCounter() {
    let isAllowed = true;
    return () => (!isAllowed ? null : call('DBSIZE').catch((error) => {
        if (!(error instanceof Refusal)) throw error;
        isAllowed = error.code !== 'NOPERM';
        return null;
    }));
}

// `keys` is a keyCounter(). Without one, nothing waits for other nodes.
export async function totals(keys) {
    const [nodes, i] = await Promise.all([members(), info()]);
    const copies = holders(nodes, SERVED), wanted = holders(nodes, ASSIGNED);
    const served = copies.filter(Boolean).length, short = copies.filter((n, p) => n < wanted[p]).length;
    const zones = new Set(nodes.map((node) => node.zone)).size;
    const deaths = nodes.filter((node) => node.state === 'dead')
        .map((node) => h('p.trouble', `Node ${node.id} is dead, or cut off from every node that this one reaches.`));
    return [deaths, tiles([
        ['Nodes', `${nodes.filter(isLinked).length} of ${nodes.length}`, `reachable, in ${counted(zones, 'zone')}`],
        ['Copies', Number(i.cluster_replication_factor) || 'all', 'the replication factor'],
        ...(keys ? [['Keys in the cluster', count(served === PARTITIONS ? await keys() : null), 'in database 0']] : []),
        ['Partitions served', `${served} of ${PARTITIONS}`,
            short ? `${short} with too few copies` : 'with all their copies'],
        ['Partitions moving', whole(i.cluster_partitions_moving), 'to other nodes']])];
}

// Adjacent partitions in the same state are one element.
function strip(node) {
    const label = Object.entries(CELLS).map(([letter, { name }]) => `${having(node, letter)} ${name}`).join(', ');
    return h('.track.partitions', { role: 'img', 'aria-label': label }, node.partitions.match(/(.)\1*/g)
        .map((run) => h(run[0] in CELLS ? `i.${CELLS[run[0]].look}` : 'span', { style: { flexGrow: run.length } })));
}

function progress(node) {
    const lacking = isLinked(node) && having(node, 'CA'), leaving = having(node, 'H');
    return [lacking && `has ${having(node, 'S')} of ${having(node, ASSIGNED)}`, leaving && `${leaving} to hand over`]
        .filter(Boolean).join(', ');
}

const role = (node) => [node.home && 'home', node.witness && 'witness'].filter(Boolean).join(', ');

const consoleLink = (node) => node.console
    && h('a', { href: `${node.console}#/nodes`, 'aria-label': `Console of node ${node.id}` }, 'Console');

export async function map() {
    const [nodes, i] = await Promise.all([members(), info()]);
    return [table('Partitions', [
        ['Zone', (node) => readable(node.zone) || '–', 'tight'],
        ['Node', (node) => h('b', node.id)],
        ...(nodes.some(role) ? [['Role', role, 'tight']] : []),
        ['State', (node) => badge(node.state, stateTone(node)), 'tight'],
        [`Partitions 0 to ${PARTITIONS - 1}`, strip, 'rest'],
        ['Serves', (node) => having(node, SERVED), 'number'],
        ['Moves', progress, 'tight'],
        ['Console', (node) => (node.id === Number(i.cluster_node_id) ? 'this node' : consoleLink(node)), 'actions'],
    ], [...nodes].sort((a, b) => a.zone.localeCompare(b.zone) || a.id - b.id)),
    h('.legend', Object.values(CELLS).map(({ look, name }) => h('span', h(`i.${look}`), name)))];
}
