// The way to the server. A request is a session of its own: HELLO with the user's password, commands, QUIT. So the
// console can do what its user can, and nothing else. Tells `events` of 'answer', 'silence' and 'stranger'.
import { Parser, Refusal, encode, fromArray, infoFields, plain } from './resp.js';
import { utf8 } from './text.js';

const PATIENCE_MS = 20000;
export const events = new EventTarget();
const tell = (name, detail) => events.dispatchEvent(new CustomEvent(name, { detail }));

let credentials = null; // [user, password]; null: the default user, if that needs none
export function actAs(whom) { credentials = whom; }

export class Silence extends Error {}

function silence() {
    tell('silence');
    return new Silence('The server is not responding.');
}

// Yields what the server sends, some replies at a time, until it closes.
async function* receive(commands, signal) {
    try {
        const response = await fetch('api/run', {
            method: 'POST', headers: { 'Content-Type': 'application/x-resp' }, body: encode(commands), signal });
        if ([502, 504].includes(response.status)) throw new Silence(); // says a proxy
        if (!response.ok) throw new Refusal(utf8(await response.text()).trim());
        const reader = response.body.getReader(), parser = new Parser();
        for (let piece; !(piece = await reader.read()).done;) yield parser.feed(fromArray(piece.value));
    } catch (error) {
        if (error instanceof Refusal) throw error;
        throw signal.reason?.name === 'AbortError' ? signal.reason : silence(); // a time-out is silence
    }
}

// A file of the console's own.
export const json = (path) => fetch(path).then((response) => response.json()).catch(() => { throw silence(); });

// Gives each reply, with its types, to `take`. Unless the commands end with QUIT it goes on until `signal` ends it.
export async function converse(db, commands, take, signal) {
    const opening = [['HELLO', 3, ...(credentials ? ['AUTH', ...credentials] : []), 'SETNAME', 'weft-console']];
    if (db) opening.push(['SELECT', db]);
    let opened = 0;
    for await (const replies of receive([...opening, ...commands], signal)) {
        for (const reply of replies) {
            if (opened++ >= opening.length) take(reply);
            else if (reply.type === '-') {
                const refusal = plain(reply);
                if (['NOAUTH', 'WRONGPASS', 'DENIED'].includes(refusal.code)) tell('stranger', refusal);
                throw refusal;
            } else if (opened === 1) tell('answer');
        }
    }
}

async function exchange(db, commands) {
    const replies = [];
    await converse(db, [...commands, ['QUIT']], (reply) => replies.push(plain(reply)), AbortSignal.timeout(PATIENCE_MS));
    if (replies.length < commands.length) throw new Silence('The server has closed the connection.');
    return replies;
}

const waiting = new Map(); // by database: the calls of this moment

async function flush(db) {
    const calls = waiting.get(db);
    waiting.delete(db);
    const replies = await exchange(db, calls.map((c) => c.words)).catch((error) => calls.map(() => error));
    calls.forEach((c, i) => (replies[i] instanceof Error ? c.reject : c.resolve)(replies[i]));
}

// One command; rejects with a Refusal or Silence. The calls of one moment travel in one request.
export function callIn(db, ...words) {
    if (!waiting.has(db)) {
        waiting.set(db, []);
        setTimeout(flush, 0, db);
    }
    return new Promise((resolve, reject) => waiting.get(db).push({ words, resolve, reject }));
}
export const call = (...words) => callIn(0, ...words);

// Commands behind a SELECT that is refused would run in database 0: what writes asks first.
export const mayEnter = async (db) => db && exchange(db, []);

// ... and behind a MULTI that is refused, each by itself.
export async function mayTransact() {
    const [reply] = await exchange(0, [['MULTI']]);
    if (reply instanceof Error) throw reply;
}

// A request that writes, and whose answer may get lost.
const commit = (db, commands) => exchange(db, commands).catch((error) => {
    throw error instanceof Silence ? new Silence(`${error.message} The change may still have been applied. Check before you try again.`) : error;
});

// All of the commands or none. Returns their replies.
export async function change(db, ...commands) {
    await mayEnter(db);
    const isOne = commands.length === 1;
    if (!isOne) await mayTransact();
    const replies = await commit(db, isOne ? commands : [['MULTI'], ...commands, ['EXEC']]);
    const refusal = replies.flat().find((reply) => reply instanceof Error);
    if (refusal) throw refusal;
    return isOne ? replies.slice(0, 1) : replies.at(-1);
}

// ARGV[1] conditions, then commands; each is "=" and the reply that is expected ("": a null), the number of words, and the words.
// Returns the number of the condition that fails, 0 if it has written, -1 if the user lacks a right.
const CHANGE_IF = `local steps, at = {}, 2
while ARGV[at] do
    local last = at + 1 + ARGV[at + 1]
    steps[#steps + 1], at = {expected = ARGV[at], unpack(ARGV, at + 2, last)}, last + 1
    if not redis.acl_check_cmd(unpack(steps[#steps])) then return -1 end
end
for i, step in ipairs(steps) do
    local reply = redis.pcall(unpack(step))
    if type(reply) == 'table' and reply.err then return reply end
    if type(reply) == 'table' then reply = reply.ok end
    if i <= tonumber(ARGV[1]) and (reply and '=' .. reply or '') ~= step.expected then return i end
end
return 0`;

// Runs commands on `key` if all conditions, [words, the reply that is expected, what to say if not], hold. A script makes
// one step of that, as WATCH does not outlast a request. Without the right to scripts there is a gap between look and write.
export async function changeIf(db, key, conditions, commands) {
    const steps = [...conditions, ...commands.map((words) => [words, null])]
        .flatMap(([words, expected]) => [expected === null ? '' : `=${expected}`, words.length, ...words]);
    const [failed] = await change(db, ['EVAL', CHANGE_IF, 1, key, conditions.length, ...steps]).catch((error) => {
        if (error.code === 'NOPERM') return [-1];
        throw error;
    });
    if (failed > 0) throw new Error(conditions[failed - 1][2]);
    if (failed === 0) return;
    for (const [words, expected, otherwise] of conditions) if (await callIn(db, ...words) !== expected) throw new Error(otherwise);
    await change(db, ...commands);
}

let asked = null;

// The fields of INFO. Who asks while it is on its way gets the same answer.
export function info() {
    asked ??= call('INFO', 'default', 'weft', 'archive').then(infoFields).finally(() => { asked = null; });
    return asked;
}
