// A JSON document as a tree. A value is loaded when it is opened: whole if it is small, or else child by child.
//
// A node is {text} for a scalar, {note} for what is not shown, or {brackets, count, children(from, to)}, which gives
// [name, node] pairs. Tokens stay as they are stored: JSON.parse would round large numbers and reorder members.
import { button, h, note } from './dom.js';
import { counted, readable, size, whole } from './text.js';
import { VALUE_MAX } from './values.js';

const PAGE = 50, NAMES_MAX = 10000, SHOWN_MAX = 2000; // children; members of an object; bytes of a token

function parse(text) {
    const tokens = text.match(/"(?:[^"\\]|\\.)*"|[{}[\]]|[^{}[\],:"]+/g).reverse();
    const next = () => {
        const token = tokens.pop(), brackets = token === '{' ? '{}' : token === '[' && '[]', all = [];
        if (!brackets) return { text: token };
        while (tokens.at(-1) !== brackets[1]) all.push([token === '{' ? tokens.pop() : String(all.length), next()]);
        tokens.pop();
        return { brackets, count: all.length, children: (from, to) => all.slice(from, to) };
    };
    return next();
}

async function load(read, key, path, most) {
    const all = async (...words) => [await read(...words, key, path)].flat(Infinity);
    const [memory] = await all('JSON.DEBUG', 'MEMORY');
    const found = memory <= most && (await all('JSON.GET'))[0]?.slice(1, -1);
    if (found) return parse(found);
    const [kind] = await all('JSON.TYPE');
    if (!kind) return { note: 'no longer exists' };
    if (kind !== 'object' && kind !== 'array') return { note: `a ${kind} of ${size(memory)}` };
    const [count] = await all(kind === 'object' ? 'JSON.OBJLEN' : 'JSON.ARRLEN');
    if (kind === 'object' && count > NAMES_MAX) return { note: `${whole(count)} members, too many to list` };
    return { brackets: kind === 'object' ? '{}' : '[]', count, async children(from, to) {
        const names = kind === 'object'
            ? (await all('JSON.OBJKEYS')).slice(from, to).map((name) => JSON.stringify(name))
            : Array.from({ length: to - from }, (_, i) => String(from + i));
        return Promise.all(names.map(async (name) => [name, await load(read, key, `${path}[${name}]`, VALUE_MAX / 8)]));
    } };
}

const token = (text) => h('bdi.bytes', readable(text.slice(0, SHOWN_MAX)), text.length > SHOWN_MAX && h('em', '…'));
const failed = (error) => [h('li', note(error.message))];

// Handlers find their elements through the event, since show() moves them to the elements that it keeps.
async function items(node, from) {
    const to = Math.min(from + PAGE, node.count);
    const more = async ({ currentTarget: it }) => it.parentNode.replaceWith(...await items(node, to).catch(failed));
    return (await node.children(from, to)).map(([name, child]) => h('li', branch([h('b', token(name)), ': '], child)))
        .concat(to < node.count ? h('li', button('Show more', more, '.small')) : []);
}

function branch(label, node, shown) {
    if (!node.count) return [label, node.note ? h('em', node.note) : token(node.text ?? node.brackets)];
    const onclick = async ({ currentTarget: { nextSibling: list } }) => {
        if (!list.firstChild) list.replaceChildren(...await items(node, 0).catch(failed));
    };
    const length = counted(node.count, node.brackets === '{}' ? 'member' : 'element');
    return h('details', { open: Boolean(shown) },
        h('summary', { onclick }, label, token(node.brackets), ' ', h('em', length)), h('ul', shown));
}

export async function tree(read, key) {
    const root = await load(read, key, '$', VALUE_MAX);
    return h('.tree', { tabindex: 0, role: 'group', 'aria-label': 'Value' },
        branch(null, root, root.count && await items(root, 0)));
}
