// A command line like redis-cli's, with the help that the server gives (COMMAND DOCS).
// Each line is a session of its own, so what a session would remember is kept here: the database, and a transaction.
import { call, converse, mayEnter, mayTransact } from './api.js';
import { ask, button, explain, h, input, show, submits } from './dom.js';
import { pairs } from './resp.js';
import { quoted, readable, readableLines, unescaped, utf8, word } from './text.js';

export const standsStill = true;
const ENTRIES_MAX = 300, REPLY_MAX = 100000; // on the screen; characters of one
const ENDLESS = /^(MONITOR|[PS]?SUBSCRIBE)$/;
const HARMFUL = { FLUSHALL: 'deletes all keys', FLUSHDB: 'deletes all keys in this database', SHUTDOWN: 'stops the server',
    KEYS: 'scans all keys and blocks other clients while it runs', REPLICAOF: 'may replace all data', SLAVEOF: 'may replace all data',
    'FT.DROPINDEX': 'deletes the index, and with DD all its documents' };
const NEEDS_SESSION = /^(AUTH|HELLO|RESET|QUIT|WATCH|P?SYNC|CLIENT REPLY)( |$)/;
const SECRET = /^\W*(auth|hello|migrate|acl\W+setuser|config\W+set\W.*(pass|secret|auth))/i; // also in quotes

// The words of a line, with redis-cli's quotes; null if one is not closed.
function split(line) {
    const words = [], token = /\s*(?:"((?:[^"\\]|\\.)*)"|'((?:\\'|[^'])*)'|([^\s"']\S*))(?=\s|$)/y, text = line.trim();
    while (token.lastIndex < text.length) {
        const found = token.exec(text);
        if (!found) return null;
        words.push(found[1] !== undefined ? unescaped(found[1]) : utf8(found[3] ?? found[2].replaceAll('\\\'', '\'')));
    }
    return words;
}

function format({ type, value }) {
    if (!Array.isArray(value)) {
        if (type === '$') return quoted(value.slice(0, REPLY_MAX));
        if (type === '=') return readableLines(value.slice(0, REPLY_MAX + 1).replaceAll('\r\n', '\n')).trimEnd();
        if (type === '_' || type === '#') return value === null ? '(nil)' : `(${value === 't'})`;
        return ({ '-': '(error) ', '!': '(error) ', ':': '(integer) ', ',': '(double) ', '(': '(big number) ' }[type] ?? '') + readable(value);
    }
    const [mark, name] = { '%': ['#', 'hash'], '~': ['~', 'set'] }[type] ?? [')', 'array'], some = value.slice(0, REPLY_MAX / 4);
    const items = type === '%' ? pairs(some).map(([k, v]) => `${format(k)} => ${format(v).replace(/^(?=.*\n)/, '\n')}`) : some.map(format);
    const width = String(items.length).length;
    return items.map((item, i) => `${String(i + 1).padStart(width)}${mark} ${item.replaceAll('\n', `\n${' '.repeat(width + 2)}`)}`).join('\n') || `(empty ${name})`;
}

function syntax(argument) {
    const flags = argument.flags ?? [], inner = argument.arguments?.map(syntax);
    const bare = argument.type === 'pure-token' ? '' : inner?.join(argument.type === 'oneof' ? '|' : ' ') ?? argument.display_text ?? argument.name;
    let text = [argument.token, bare].filter(Boolean).join(' ');
    if (flags.includes('multiple')) text += ` [${flags.includes('multiple_token') ? text : bare} …]`;
    return flags.includes('optional') ? `[${text}]` : text;
}

// By name: "GET", "CONFIG SET".
const manual = (docs) => new Map(Object.entries(docs).flatMap((entry) => [entry, ...Object.entries(entry[1].subcommands ?? {})])
    .map(([name, doc]) => [name.toUpperCase().replace('|', ' '), doc]).sort(([a], [b]) => (a < b ? -1 : 1)));

export default function (page) {
    const log = h('.log', { role: 'log', tabindex: 0, 'aria-label': 'Commands and replies' }), hint = h('.hint'), prompt = h('span.prompt');
    const line = input({ 'aria-label': 'Command', 'data-first': true, 'data-search': true, enterkeyhint: 'send' });
    const stop = button('Stop', () => running?.abort(), '.small'), past = [];
    let docs = new Map(), db = 0, queue = null, running = null, recalled = 0;

    function print(look, text) {
        log.append(h(`pre.${look}`, text.length > REPLY_MAX ? `${text.slice(0, REPLY_MAX)}\n… output truncated` : text));
        while (log.childElementCount > ENTRIES_MAX) log.firstChild.remove();
        if (!print.scrolls) print.scrolls = requestAnimationFrame(() => { print.scrolls = 0; log.scrollTop = log.scrollHeight; });
    }

    const usage = (name) => [name, ...(docs.get(name).arguments ?? []).map(syntax)].join(' ');
    const typed = () => line.value.trimStart().replace(/\s+/g, ' ').toUpperCase();
    const candidates = () => (typed() ? [...docs.keys()].filter((name) => name.startsWith(typed()) && name.includes(' ') === typed().includes(' ')) : []);

    function update() {
        const words = typed().split(' '), name = [words.slice(0, 2).join(' '), words[0]].find((n) => docs.has(n)), others = candidates().filter((n) => n !== name);
        prompt.textContent = `db ${db}${queue ? ' (TX)' : ''} ›`;
        stop.hidden = !running;
        show(hint, name && h('div', h('span.code', usage(name)), h('p.note', docs.get(name).summary)),
            others.length > 0 && h('p.note.code', others.slice(0, 14).join('  '), others.length > 14 && ' …'),
            !typed() && h('p.note', 'Tab completes, ↑ and ↓ browse the history, and Esc stops a waiting command. For help, type "help", "help set" or "help @list". "clear" clears the screen.'));
    }

    function help(topic) {
        if (docs.has(topic)) return `${usage(topic)}\n${docs.get(topic).summary}\nComplexity: ${docs.get(topic).complexity || 'depends on the subcommand'}`;
        const names = [...docs].filter(([, doc]) => `@${doc.group.toUpperCase()}` === topic);
        return names.map(([name, doc]) => `${name.padEnd(22)} ${doc.summary}`).join('\n')
            || `Type help followed by a command name or one of: ${[...new Set([...docs.values()].map((doc) => `@${doc.group}`))].sort().join(' ')}`;
    }

    async function send(commands, name) {
        const isEndless = ENDLESS.test(name), replies = [], say = (reply) => print(reply.type === '-' ? 'error' : 'reply', format(reply));
        running = new AbortController();
        update();
        try {
            await mayEnter(db);
            if (name === 'EXEC') await mayTransact();
            await converse(db, isEndless ? commands : [...commands, ['QUIT']], (reply) => {
                if (!isEndless) return replies.push(reply);
                if (reply.type === '-') running.abort();
                return say(reply);
            }, running.signal);
            replies.slice(0, commands.length).filter((reply, i) => reply.type === '-' || i === commands.length - 1).forEach(say);
            if (replies.length < commands.length) print('said', 'The server has closed the connection.');
            commands.forEach(([first, n], i) => {
                const reply = name === 'EXEC' ? replies[commands.length - 1]?.value?.[i - 1] : replies[i];
                if (first.toUpperCase() === 'SELECT' && reply?.type === '+') db = Number(n);
            });
        } catch (error) {
            print(error.name === 'AbortError' ? 'said' : 'error', error.name === 'AbortError' ? 'Stopped.' : explain(error));
        }
        running = null;
        update();
    }

    function run(words) {
        const name = words[0].toUpperCase(), queued = queue;
        if (name === 'HELP') return print('said', help(words.slice(1).join(' ').toUpperCase()));
        if (name === 'CLEAR') return log.replaceChildren();
        if (NEEDS_SESSION.test(words.slice(0, 2).join(' ').toUpperCase())) return print('error', 'Not available in the console, where each line uses a new connection. Use redis-cli for this command.');
        if (queue && (name === 'EXEC' || name === 'DISCARD')) {
            queue = null;
            return name === 'EXEC' ? send([['MULTI'], ...queued, words], name) : print('reply', 'OK');
        }
        if (queue) return queue.push(words), print('reply', 'QUEUED');
        if (name === 'MULTI') return queue = [], print('reply', 'OK');
        return send([words], name);
    }

    function enter() {
        const text = line.value, words = split(text), harm = HARMFUL[words?.[0]?.toUpperCase()];
        if (running || words?.length === 0) return;
        if (!SECRET.test(text) && past.at(-1) !== text) past.push(text);
        recalled = past.length;
        line.value = '';
        print('asked', `${prompt.textContent} ${SECRET.test(text) ? `${text.trim().split(/\s/)[0]} … (not shown)` : text}`);
        if (!words) print('error', 'Unbalanced quotes.');
        else if (harm) ask({ title: `Run ${words[0].toUpperCase()}?`, text: `This command ${harm}.`, verb: 'Run', danger: true, submit() { run(words); } });
        else run(words);
        update();
    }

    if (page.params.has('index')) line.value = `FT.SEARCH ${word(unescaped(page.params.get('index')))} *`;
    line.oninput = update;
    line.onpaste = (event) => { // the field would join the lines: DEL a, GET b would delete three keys
        if (!/[\r\n]/.test(event.clipboardData.getData('text').trim())) return;
        event.preventDefault();
        print('error', 'Cannot paste several lines. Paste one command at a time.');
    };
    line.onkeydown = (event) => {
        const [first, ...rest] = candidates();
        let common = first ?? '';
        while (rest.some((name) => !name.startsWith(common))) common = common.slice(0, -1);
        if (event.key === 'Escape') running?.abort();
        else if (event.key === 'Tab' && !event.shiftKey && first && (!rest.length || common !== typed())) line.value = rest.length ? common : `${first} `;
        else if (event.key === 'ArrowUp') line.value = past[recalled = Math.max(0, recalled - 1)] ?? '';
        else if (event.key === 'ArrowDown') line.value = past[recalled = Math.min(past.length, recalled + 1)] ?? '';
        else return;
        event.preventDefault();
        update();
    };
    page.signal.addEventListener('abort', () => running?.abort());
    call('COMMAND', 'DOCS').then((all) => { docs = manual(all); update(); }, (error) => print('said', `Command help is not available. ${explain(error)}`));
    update();
    return h('section.card.terminal', log, h('form', { onsubmit: submits(enter) }, prompt, line, stop), hint);
}
