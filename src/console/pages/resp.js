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

// The reply that begins at `at`, as {type, value, end}; null if it has not come as a whole.
export function parse(bytes, at) {
    const lineEnd = bytes.indexOf('\r\n', at);
    if (lineEnd < 0) return null;
    const type = bytes[at], line = bytes.slice(at + 1, lineEnd);
    let end = lineEnd + 2;
    if (type === '_' || (line === '-1' && '$*'.includes(type))) return { type: '_', value: null, end };
    if ('$=!'.includes(type)) {
        const stop = end + Number(line);
        return stop + 2 > bytes.length ? null : { type, value: bytes.slice(type === '=' ? end + 4 : end, stop), end: stop + 2 };
    }
    if (!'*~>%|'.includes(type)) return { type, value: line, end };
    const value = [];
    for (let left = line * ('%|'.includes(type) ? 2 : 1); left > 0; left--) {
        const element = parse(bytes, end);
        if (!element) return null;
        value.push(element);
        end = element.end;
    }
    return type === '|' ? parse(bytes, end) : { type, value, end };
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
