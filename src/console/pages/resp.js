// RESP3. Keys and values are bytes, not text: here and in all modules "bytes" is a string with one character for each.

export class Refusal extends Error {
    get code() { return this.message.split(' ')[0]; }
}

export function fromArray(array) {
    let bytes = '';
    for (let at = 0; at < array.length; at += 8192) bytes += String.fromCharCode.apply(null, array.subarray(at, at + 8192));
    return bytes;
}

export function toArray(bytes) {
    const array = new Uint8Array(bytes.length);
    for (let i = 0; i < bytes.length; i++) array[i] = bytes.charCodeAt(i);
    return array;
}

// Commands are arrays of bytes and numbers.
export const encode = (commands) => toArray(commands.map((words) =>
    `*${words.length}\r\n${words.map((word) => `$${String(word).length}\r\n${word}\r\n`).join('')}`).join(''));

// Makes replies, {type, value}, of bytes that come in pieces. What it has read it does not read again.
export class Parser {
    #bytes = '';
    #wanted = 0; // so many must be there before it is worth a look
    #open = []; // aggregates that lack elements, the innermost last

    // The replies that are whole with this piece.
    feed(piece) {
        const bytes = this.#bytes += piece, replies = [];
        if (bytes.length < this.#wanted) return replies;
        let at = 0;
        this.#wanted = 0;
        for (let lineEnd; (lineEnd = bytes.indexOf('\r\n', at)) >= 0;) {
            const type = bytes[at], line = bytes.slice(at + 1, lineEnd), body = lineEnd + 2;
            const isNull = type === '_' || (line === '-1' && '$*'.includes(type)), isBulk = !isNull && '$=!'.includes(type);
            const end = isBulk ? body + Number(line) + 2 : body;
            if (end > bytes.length) {
                this.#wanted = end - at;
                break;
            }
            at = end;
            if (isNull) this.#put({ type: '_', value: null }, replies);
            else if (isBulk) this.#put({ type, value: bytes.slice(type === '=' ? body + 4 : body, end - 2) }, replies);
            else if (!'*~>%|'.includes(type)) this.#put({ type, value: line }, replies);
            else if (line === '0') this.#put({ type, value: [] }, replies);
            else this.#open.push({ type, value: [], count: line * ('%|'.includes(type) ? 2 : 1) });
        }
        this.#bytes = bytes.slice(at);
        return replies;
    }

    #put(reply, replies) {
        const outer = this.#open.at(-1);
        if (reply.type === '|') return; // an attribute
        if (!outer) replies.push(reply);
        else if (outer.value.push(reply) === outer.count) this.#put(this.#open.pop(), replies);
    }
}

export const pairs = (list) => Array.from({ length: list.length / 2 }, (_, i) => [list[2 * i], list[2 * i + 1]]);

// An object in which no name is special, not even __proto__.
export const record = (entries) => Object.setPrototypeOf(Object.fromEntries(entries), null);

// A reply without its types. Doubles stay as they were written; errors become Refusals.
export function plain({ type, value }) {
    if (type === '-' || type === '!') return new Refusal(value);
    if (type === ':') return Number(value);
    if (type === '%') return record(pairs(value.map(plain)));
    return Array.isArray(value) ? value.map(plain) : value;
}

const split = (text, mark) => [text.slice(0, text.indexOf(mark)), text.slice(text.indexOf(mark) + 1)];

// "a=1,b=2", as in INFO and CLIENT LIST.
export const fields = (text, between = ',') => record(text.split(between).map((field) => split(field, '=')));

export const infoFields = (text) => record(text.split('\r\n').filter((line) => line.includes(':')).map((line) => split(line, ':')));

// INFO's lines "shard0:…", "shard1:…" as rows with an `id`.
export const infoRows = (info, name) => Object.keys(info).filter((field) => new RegExp(`^${name}\\d+$`).test(field))
    .map((field) => ({ ...fields(info[field]), id: Number(field.slice(name.length)) }));
