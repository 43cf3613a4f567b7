// The way to the server. A request is a session of its own: HELLO with the user's password, commands, QUIT. So the
// console can do what its user can, and nothing else. Tells `events` of 'answer', 'silence' and 'stranger'.
import { Refusal, encode, fromArray, infoFields, parse, plain } from './resp.js';

const PATIENCE_MS = 20000;
export const events = new EventTarget();
const tell = (name, detail) => events.dispatchEvent(new CustomEvent(name, { detail }));

let credentials = null; // [user, password]; null: the default user, if that needs none
export function actAs(whom) { credentials = whom; }

export class Silence extends Error {}

// Yields what the server sends, some replies at a time, until it closes.
async function* receive(commands, signal) {
    try {
        const response = await fetch('api/run', {
            method: 'POST', headers: { 'Content-Type': 'application/x-resp' }, body: encode(commands), signal });
        if (!response.ok) throw new Refusal(await response.text());
        const reader = response.body.getReader();
        for (let bytes = '', piece; !(piece = await reader.read()).done;) {
            bytes += fromArray(piece.value);
            const replies = [];
            let at = 0;
            for (let reply; (reply = parse(bytes, at)); at = reply.end) replies.push(reply);
            bytes = bytes.slice(at);
            yield replies;
        }
    } catch (error) {
        if (error instanceof Refusal || error.name === 'AbortError') throw error;
        tell('silence');
        throw new Silence('The server does not answer.');
    }
}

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

// All of the commands or none. Returns their replies.
export async function change(db, ...commands) {
    await mayEnter(db);
    const isOne = commands.length === 1;
    if (!isOne) await mayTransact();
    const replies = await exchange(db, isOne ? commands : [['MULTI'], ...commands, ['EXEC']]);
    const refusal = replies.flat().find((reply) => reply instanceof Error);
    if (refusal) throw refusal;
    return isOne ? replies.slice(0, 1) : replies.at(-1);
}

let asked = null;

// The fields of INFO. Who asks while it is on its way gets the same answer.
export function info() {
    asked ??= call('INFO', 'default', 'weft', 'archive').then(infoFields).finally(() => { asked = null; });
    return asked;
}
