// Elements, and the parts that all views are made of. Text only ever becomes a text node: nothing here parses markup.
import { Refusal } from './resp.js';
import { beginsWith, escaped, isText, readable, readableLines, unescaped, utf8 } from './text.js';

const HANDLERS = ['onclick', 'onchange', 'oninput', 'onsubmit', 'onkeydown'];
const flat = (children) => children.flat(Infinity).filter((child) => child != null && child !== false);

// h('a.button.quiet', {href}, children…); the attributes may be left out.
export function h(name, ...children) {
    const [tag, ...classes] = name.split('.'), element = document.createElement(tag || 'div');
    if (classes.length) element.className = classes.join(' ');
    if (children[0]?.constructor === Object) {
        for (const [attribute, value] of Object.entries(children.shift())) {
            if (HANDLERS.includes(attribute)) element[attribute] = value;
            else if (attribute === 'style') Object.assign(element.style, value);
            else if (value != null && value !== false) element.setAttribute(attribute, value === true ? '' : value);
        }
    }
    element.append(...flat(children));
    return element;
}

function patch(old, fresh) {
    if (old.nodeName !== fresh.nodeName) return old.replaceWith(fresh);
    if (old.nodeType === Node.TEXT_NODE) return old.data !== fresh.data && (old.data = fresh.data);
    for (const name of old.getAttributeNames()) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
    for (const { name, value } of fresh.attributes) {
        if (name === 'style') old.style.cssText = value;
        else if (old.getAttribute(name) !== value) old.setAttribute(name, value);
    }
    for (const handler of HANDLERS) old[handler] = fresh[handler];
    return show(old, [...fresh.childNodes]);
}

// Makes `parent` look as if it had these children, and keeps what is there: focus, selection and scrolling stay.
export function show(parent, ...children) {
    const fresh = flat(children).map((child) => (child instanceof Node ? child : new Text(child)));
    while (parent.childNodes.length > fresh.length) parent.lastChild.remove();
    fresh.forEach((child, i) => (parent.childNodes[i] ? patch(parent.childNodes[i], child) : parent.append(child)));
}

export function icon(path) {
    const [svg, line] = ['svg', 'path'].map((tag) => document.createElementNS('http://www.w3.org/2000/svg', tag));
    svg.setAttribute('viewBox', '0 0 24 24');
    svg.setAttribute('aria-hidden', 'true');
    line.setAttribute('d', path);
    svg.append(line);
    return svg;
}

export const route = (view, params = {}) => `#/${view}?${new URLSearchParams(params)}`.replace(/\?$/, '');
export const button = (label, onclick, look = '', name = null) => h(`button${look}`, { type: 'button', onclick, 'aria-label': name }, label);
export const badge = (text, tone = 'plain') => h(`span.badge.${tone}`, text);
export const empty = (...text) => h('p.empty', text);
export const note = (...text) => h('p.note', text);
export const bar = (share, text) => h('.bar', h('span', text), h('.track', h('i', { style: { width: `${Math.min(100, share * 100) || 0}%` } })));
export const facts = (rows) => h('dl.facts', rows.filter(Boolean).map(([name, value]) => h('div', h('dt', name), h('dd', value))));
export const tiles = (rows) => h('dl.tiles', rows.map(([name, value, more]) => h('div', h('dt', name), h('dd', value), h('dd.note', more))));

// A key, a field, a value: whatever it holds, it stays in its place and cannot pass for another.
export const bytes = (value, most = 160) => (value === '' ? h('em', 'empty')
    : h('bdi.bytes', escaped(value.slice(0, most)), value.length > most && h('em', '…')));

// `length`: of the whole name, of which the server may have kept only the beginning.
export const keyLink = (key, db, length = key.length) => [
    h('a', { href: route('browse', length > key.length ? { db, match: escaped(beginsWith(key)) } : { db, key: escaped(key) }) }, bytes(key), length > key.length && '…'),
    db > 0 && [' ', badge(`db ${db}`)]];

// Columns are [title, row => content, class].
export function table(name, columns, rows, otherwise) {
    if (!rows.length) return empty(otherwise);
    const cell = (tag, look) => (look ? `${tag}.${look}` : tag);
    return h('.scrolls', { tabindex: 0, role: 'group', 'aria-label': name }, h('table',
        h('thead', h('tr', columns.map(([title, , look]) => h(cell('th', look), { scope: 'col' }, look === 'actions' ? h('span.unseen', title) : title)))),
        h('tbody', rows.map((row) => h('tr', columns.map(([, content, look]) => h(cell('td', look), content(row))))))));
}

// One of some {value: label}.
export function choice(name, options, chosen, onchoose) {
    const buttons = Object.entries(options).map(([value, label]) => h('button', {
        type: 'button', 'aria-pressed': String(value === chosen), onclick(event) {
            for (const b of buttons) b.setAttribute('aria-pressed', b === event.currentTarget);
            onchoose(value);
        } }, label));
    return h('.choice', { role: 'group', 'aria-label': name }, buttons);
}

export const input = (attributes) => h('input', { autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false', ...attributes });
export const select = (attributes, options, chosen) => h('select', attributes,
    options.map((o) => (Array.isArray(o) ? o : [o, o])).map(([value, label]) => h('option', { value, selected: value === chosen }, label)));
export const submits = (action) => (event) => { event.preventDefault(); action(); };

export function explain(error) {
    if (error instanceof TypeError || error instanceof ReferenceError) reportError(error); // ours, not the server's
    if (!(error instanceof Refusal)) return error.message;
    return error.code === 'NOPERM' ? `Not allowed: ${readable(error.message.slice(7))}.` : readable(error.message.replace(/^ERR /, ''));
}

export const toasts = h('.toasts', { role: 'status' });

export function toast(text, tone = 'good') {
    const element = h(`p.${tone}`, text);
    toasts.replaceChildren(element);
    setTimeout(() => element.remove(), tone === 'good' ? 4000 : 10000);
}

// For a button: what goes wrong is told.
export const attempt = (action) => () => action().catch((error) => toast(explain(error), 'critical'));

// A field of a form is {label, value (bytes), hint, kind: 'line' | 'long' | 'secret' | 'number', choices}.
function field({ label, value = '', hint, kind = 'line', choices }) {
    const labelled = (control) => h('label.field', h('span', label), control, hint && h('small', hint));
    if (kind === 'long') {
        const area = h('textarea', { rows: 7, spellcheck: 'false' }), box = input({ type: 'checkbox', checked: !isText(value) });
        const read = (withEscapes = box.checked) => (withEscapes ? unescaped : utf8)(area.value);
        const write = (content) => {
            box.checked ||= !isText(content);
            area.value = (box.checked ? escaped : readableLines)(content);
        };
        write(value);
        box.onchange = () => write(read(!box.checked));
        return { element: [labelled(area), h('label.check', box, 'Escape sequences: \\xff, \\n, \\\\')], read };
    }
    const control = choices?.length ? select({}, choices, value)
        : input({ value: escaped(value), type: kind === 'secret' ? 'password' : 'text', inputmode: kind === 'number' && 'numeric' });
    return { element: labelled(control), read: () => (kind === 'secret' ? utf8 : unescaped)(control.value) };
}

// A dialog. `submit` gets the fields' bytes, and returns what to say; if it throws, the dialog stays and tells why.
// Without a verb it only shows its text.
export function ask({ title, text, fields = [], verb, danger, submit }) {
    const controls = fields.map(field), problem = h('p.problem', { role: 'alert' });
    const go = verb && h(`button.${danger ? 'danger' : 'primary'}`, verb);
    const onsubmit = submits(async () => {
        if (go.ariaBusy) return;
        go.ariaBusy = 'true';
        try {
            const said = await submit(...controls.map((control) => control.read()));
            dialog.close();
            if (said) toast(said);
        } catch (error) {
            if (dialog.open) problem.textContent = explain(error);
            else toast(explain(error), 'critical');
        }
        go.ariaBusy = null;
    });
    const dialog = h('dialog', { 'aria-label': title }, h('form', { onsubmit }, h('h2', title), text && h('.text', text),
        controls.map((control) => control.element), problem, h('.buttons', button(verb ? 'Cancel' : 'Close', () => dialog.close()), go)));
    dialog.onclose = () => dialog.remove();
    document.body.append(dialog);
    dialog.showModal();
}

export function download(name, content) {
    const href = URL.createObjectURL(new Blob([content]));
    h('a', { href, download: name }).click();
    setTimeout(URL.revokeObjectURL, 10000, href);
}
