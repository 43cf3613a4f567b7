// The console's frame: signing in, the list of views, and the beat by which the open one is kept fresh.
//
//     main ──▶ view_*.js ──▶ page (cards), chart, dom ──▶ api ──▶ resp ──▶ POST api/run
//
// A view exports a function of a Page that returns its elements. Tests: test/console/.
import { Silence, actAs, call, events, info } from './api.js';
import { button, explain, h, icon, input, route, show, submits, toasts } from './dom.js';
import { Page } from './page.js';
import { clock, counted, readable, utf8 } from './text.js';

const BEAT_MS = 2000, LATE_MS = 5000;
const VIEWS = {
    overview: ['Overview', 'M3 12h4l3-8 4 16 3-8h4'],
    latency: ['Latency', 'M12 21a8 8 0 1 0 0-16 8 8 0 0 0 0 16zM12 9v4l3 2M9 2h6'],
    slow: ['Slow commands', 'M6 3h12M6 21h12M7 3c0 7 10 11 10 18M17 3c0 7-10 11-10 18'],
    keys: ['Hot and big keys', 'M12 3c1 4 6 6 6 12a6 6 0 0 1-12 0c0-2 1-4 2-5l2 2c1-2 2-5 2-9z'],
    browse: ['Browse keys', 'M10 17a7 7 0 1 0 0-14 7 7 0 0 0 0 14zM15 15l6 6'],
    search: ['Search indexes', 'M4 5h16M4 11h5M4 17h5M16 18a4 4 0 1 0 0-8 4 4 0 0 0 0 8zM19 17l3 3'],
    clients: ['Clients', 'M9 3v5M15 3v5M6 8h12v3a6 6 0 0 1-12 0zM12 17v4'],
    shards: ['Shards', 'M4 4h6v6H4zM14 4h6v6h-6zM4 14h6v6H4zM14 14h6v6h-6z'],
    nodes: ['Nodes', 'M9 3h6v5H9zM2 16h6v5H2zM16 16h6v5h-6zM11 8l-5 8M13 8l5 8M8 19h8'],
    storage: ['Persistence', 'M3 4h18v5H3zM5 9v11h14V9M10 13h4'],
    config: ['Configuration', 'M4 7h16M4 17h16M9 4v6M15 14v6'],
    cli: ['Command line', 'M4 6l6 6-6 6M13 18h7'],
};

const root = h('div');
let page = null, frame = null, user = null, isPaused = false, answeredAt = 0;

// ---- light and dark ----

const darkness = matchMedia('(prefers-color-scheme: dark)');

function setTheme(theme = localStorage.theme ?? (darkness.matches ? 'dark' : 'light')) {
    document.documentElement.dataset.theme = theme;
    dispatchEvent(new Event('theme'));
}

const switchTheme = () => setTheme(localStorage.theme = document.documentElement.dataset.theme === 'dark' ? 'light' : 'dark');

// ---- signing in ----

const brand = () => h('.brand', h('img', { src: 'icon.svg', alt: '', width: 28, height: 28 }), 'weft');

// Is told 'stranger' if the server wants another password. One who may not ask who he is, is let in all the same.
async function signIn(credentials) {
    actAs(credentials);
    const name = await call('ACL', 'WHOAMI').catch((error) => {
        if (['NOPERM', 'BUSY', 'LOADING', 'ERR'].includes(error.code)) return credentials?.[0] ?? 'default';
        throw error;
    });
    user = { name: readable(name), hasPassword: Boolean(credentials) };
    enter();
}

function leave() {
    page?.leave();
    frame?.status.leave();
    page = frame = null;
    for (const dialog of document.querySelectorAll('dialog')) dialog.close();
}

function showLogin(why) {
    leave();
    actAs(null);
    sessionStorage.clear();
    const name = input({ value: 'default', autocomplete: 'username' }), password = input({ type: 'password', autocomplete: 'current-password' });
    const stays = input({ type: 'checkbox' }), problem = h('p.problem', { role: 'alert' }, why);
    const onsubmit = submits(async () => {
        const credentials = [utf8(name.value), utf8(password.value)];
        try {
            await signIn(credentials);
            if (stays.checked) sessionStorage.credentials = JSON.stringify(credentials);
        } catch (error) {
            problem.textContent = error.code === 'WRONGPASS' ? 'Wrong user or password, or the user is disabled.' : explain(error);
        }
    });
    document.title = 'Sign in · weft';
    root.replaceChildren(h('main.login', h('form.card', { onsubmit }, brand(), h('h1', 'Sign in'),
        h('p.note', `Sign in as an ACL user of the server at ${location.host}. The console will have that user's permissions.`),
        h('label.field', h('span', 'User'), name), h('label.field', h('span', 'Password'), password),
        h('label.check', stays, 'Keep the password in this tab across reloads'), problem, h('button.primary', 'Sign in'))));
    password.focus();
}

// ---- the frame ----

function enter() {
    const status = new Page(), health = h('a.health', { href: route('overview') }), identity = h('.identity');
    const nav = h('nav', { 'aria-label': 'Views' }, Object.entries(VIEWS).map(([name, [title, path]]) => h('a', { href: route(name) }, icon(path), title)));
    const menu = button('Menu', () => { menu.ariaExpanded = menu.ariaExpanded !== 'true'; }, '.menu');
    const main = h('main', { tabindex: -1 }), banner = h('.banner', { role: 'alert' });
    nav.onclick = () => { menu.ariaExpanded = false; };
    menu.ariaExpanded = false;
    status.fill(health, () => call('DOCTOR', 'FINDINGS').then((findings) => {
        const open = findings.filter((finding) => !finding.until);
        return h(`span.badge.${open[0]?.severity ?? 'good'}`, open.length ? counted(open.length, 'finding') : 'Healthy');
    }, (error) => { health.hidden = error.code === 'NOPERM'; if (health.hidden) throw error; return h('span.badge.plain', 'Unknown'); }));
    status.fill(identity, async () => {
        const i = await info();
        return [h('b', i.cluster_node_id ? `Node ${i.cluster_node_id} · ` : i.role === 'slave' ? 'Replica · ' : '', `${location.hostname}:${i.tcp_port}`),
            `weft ${i.weft_version}`];
    });
    frame = { status, nav, main, banner };
    root.replaceChildren(h('.shell', button('Skip to content', () => main.focus(), '.skip'),
        h('header.side', h('.top', brand(), health, menu), h('.drawer', nav, h('.foot', identity, h('span', 'Signed in as ', h('b', h('bdi', user.name))),
            h('.tools', button(user.hasPassword ? 'Sign out' : 'Switch user', () => showLogin(), '.small'), button('Theme', switchTheme, '.small', 'Switch between the light and dark theme'))))),
        h('.content', banner, main)));
    open();
}

function pauseButton() {
    const label = () => (isPaused ? 'Resume' : 'Pause');
    return button(label(), (event) => { isPaused = !isPaused; event.target.textContent = label(); });
}

// Null: it could not be fetched.
const load = (name) => import(`./view_${name}.js`).catch((error) => { if (!(error instanceof TypeError)) throw error; return null; });

async function open() {
    if (!frame) return;
    const [, wanted, query] = location.hash.match(/^#\/(\w*)\??(.*)/) ?? [];
    const name = Object.hasOwn(VIEWS, wanted) ? wanted : 'overview', [title] = VIEWS[name], isFirst = !page;
    page?.leave();
    const opened = page = new Page(new URLSearchParams(query));
    for (const link of frame.nav.children) link.ariaCurrent = link.hash === route(name) ? 'page' : null;
    document.title = `${title} · weft ${location.host}`;
    let content;
    try {
        const view = await load(name);
        if (page !== opened) return;
        if (!view) { // the browser does not ask a second time for a module that it has missed
            events.addEventListener('answer', () => location.reload(), { signal: opened.signal });
            throw new Error('The server is not responding.');
        }
        if (!view.standsStill) opened.tools.append(pauseButton());
        content = await view.default(opened);
    } catch (error) {
        content = h('p.refused', explain(error));
        if (error instanceof Silence) events.addEventListener('answer', open, { once: true, signal: opened.signal });
    }
    if (page !== opened) return;
    frame.main.replaceChildren(h('.title', h('h1', title), opened.tools), h(`.cards.${name}`, content));
    scrollTo(0, 0);
    (frame.main.querySelector('[data-first]') ?? (isFirst ? null : frame.main))?.focus({ preventScroll: true });
}

const tellOfSilence = () => frame && show(frame.banner, h('p', `The server is not responding. Showing data from ${clock(answeredAt)}. Retrying…`));

// The next beat is set when this one has been answered: a server in trouble is not asked more and more.
async function beat() {
    const late = setTimeout(tellOfSilence, LATE_MS); // a server that hangs must not look healthy until the request gives up
    if (frame && !document.hidden) await Promise.all([frame.status.refresh(), isPaused || page?.refresh()]);
    clearTimeout(late);
    setTimeout(beat, BEAT_MS);
}

events.addEventListener('answer', () => { answeredAt = Date.now(); if (frame) show(frame.banner); });
events.addEventListener('silence', tellOfSilence);
events.addEventListener('stranger', () => frame && showLogin('The server no longer accepts this user and password.'));
addEventListener('hashchange', open);
addEventListener('keydown', (event) => {
    const search = document.querySelector('[data-search]');
    if (event.key !== '/' || !search || event.target.closest('input, textarea, select, dialog')) return;
    event.preventDefault();
    search.focus();
});
darkness.onchange = () => setTheme();

setTheme();
document.body.append(root, toasts);
signIn(JSON.parse(sessionStorage.credentials ?? 'null')).catch((error) => showLogin(error.code === 'NOAUTH' ? '' : explain(error)));
setTimeout(beat, BEAT_MS);
setTimeout(() => Object.keys(VIEWS).forEach(load), BEAT_MS); // behind the first view, and while the server is there
