// A picture of the sites as this node sees them: their nodes, the lines to them, and what the loss of each would cost.
import { info } from './api.js';
import { badge, facts, h } from './dom.js';
import { members, stateTone } from './placement.js';
import { infoRows } from './resp.js';
import { counted, micros, millis, readable, size } from './text.js';

function cost(site, unreplicatedMs) {
    const parts = [unreplicatedMs > 0 && `this node's last ${millis(unreplicatedMs)} of writes`,
        Number(site.sole_partitions) > 0 && counted(site.sole_partitions, 'partition'),
        site.needed_by_home === 'yes' && 'the majority for home keys'];
    return parts.filter(Boolean).join(', ') || 'no data known here';
}

function box(site, nodes, unreplicatedMs) {
    const name = readable(site.name);
    return h('.site', { role: 'group', 'aria-label': `Site ${name}` }, h('b', name),
        h('p', nodes.filter((node) => node.site === site.name).map((node) => badge(
            `${node.id}${node.home ? ', home' : ''}${node.state === 'serving' ? '' : `, ${node.state}`}`,
            stateTone(node)))),
        facts([['Its loss costs', cost(site, unreplicatedMs)]]));
}

function line(site) {
    if (site.reachable === '0') return h('.line.broken', h('span', 'cut off'), h('span', `lag ${millis(site.lag_ms)}`));
    return h('.line', h('span', `round trip ${micros(site.round_trip_us)}, lag ${millis(site.lag_ms)}`),
        h('span', `${size(site.sent_bytes)} sent, ${size(site.received_bytes)} received`));
}

export async function picture() {
    const [nodes, i] = await Promise.all([members(), info()]);
    const sites = infoRows(i, 'site'), own = sites.find((site) => site.name === i.cluster_site);
    return h('.sites', own && box(own, nodes, Number(i.cluster_unreplicated_ms)),
        h('.far', sites.filter((site) => site !== own).map((site) => [line(site), box(site, nodes, 0)])));
}
