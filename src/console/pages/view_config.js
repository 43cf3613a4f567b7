// Every directive with its value, what it means, and whether it has an effect here.
import { call, change, json } from './api.js';
import { ask, badge, button, bytes, choice, empty, h, input, show } from './dom.js';
import { frame } from './page.js';
import { size } from './text.js';

export const standsStill = true;
const FILTERS = { effect: 'Supported', changed: 'Non-default', all: 'All' };

const meaning = (d) => [h('p', d.help), d.reason && h('p.note', d.state === 'idle' ? 'No effect in weft: ' : 'Only the default is accepted: ', d.reason, '.')];

export default async function (page) {
    const directives = await json('directives.json');
    const search = input({ type: 'search', 'aria-label': 'Find directives', placeholder: 'Find', 'data-search': true, value: page.params.get('find') });
    const list = h('.part.cards');
    let values = null;
    const isChanged = (d) => values[d.name] !== d.default;

    const edit = (d) => ask({ title: d.name, text: meaning(d), verb: 'Set',
        fields: [{ label: 'Value', value: d.secret ? '' : values[d.name], choices: d.choices, kind: d.secret ? 'secret' : 'line',
            hint: `Accepts: ${d.takes === 'bytes' ? 'a size in bytes, or with a unit (64mb, 2gb)' : d.takes}. Default: ${d.default || 'empty'}. Applies immediately, on this node only, until it restarts.` }],
        submit: (value) => change(0, ['CONFIG', 'SET', d.name, value]).then(reload).then(() => `${d.name} updated.`) });

    const row = (d) => h('li', h('div', h('h3.code', d.name), meaning(d)),
        h('.value', d.secret && values[d.name] ? h('em', 'set, not shown') : bytes(values[d.name]),
            d.takes.startsWith('bytes') && values[d.name] >= 1024 && h('small', size(values[d.name])), isChanged(d) && badge('non-default', 'notice')),
        d.changes ? button('Change', () => edit(d), '.small', `Change ${d.name}`) : h('small', 'set at startup only'));

    function render() {
        const words = search.value.toLowerCase().split(' '), filter = page.option('show', FILTERS);
        const rows = directives.filter((d) => d.name in values && words.every((w) => `${d.name} ${d.help}`.toLowerCase().includes(w))
            && (filter === 'changed' ? isChanged(d) : filter === 'all' || d.state === 'effect' || search.value === d.name));
        return rows.length ? [...new Set(rows.map((d) => d.group))].map((group) => frame(group, {}, h('ul.directives', rows.filter((d) => d.group === group).map(row))))
            : h('section.card', empty('No matching directives.'));
    }

    const reload = page.fill(list, async () => { values = await call('CONFIG', 'GET', '*'); return render(); }, { once: true });
    const remember = (name, value) => { page.remember(name, value); if (values) show(list, render()); };
    const rewrite = () => ask({ title: 'Write the configuration file?', text: 'This runs CONFIG REWRITE, so that the current settings survive a restart.', verb: 'Write',
        submit: () => change(0, ['CONFIG', 'REWRITE']).then(() => 'Configuration file written.') });
    search.oninput = () => remember('find', search.value || null);
    page.tools.append(search, choice('Show', FILTERS, page.option('show', FILTERS), (value) => remember('show', value)), button('Write config file', rewrite));
    return list;
}
