// Bytes and numbers as people read and type them.
import { fromArray } from './resp.js';

const SEQUENCE = /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^ -~]/g;
const INVISIBLE = /[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}]/u;
const NAMED = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };
const hex = (bytes) => [...bytes].map((byte) => '\\x' + byte.charCodeAt(0).toString(16).padStart(2, '0')).join('');

export const utf8 = (text) => fromArray(new TextEncoder().encode(text));

const SINGLE = Array.from({ length: 256 }, (_, code) => String.fromCharCode(code)).map((byte) => NAMED[byte] ?? hex(byte));

function decoded(sequence) {
    if (sequence.length === 1) return SINGLE[sequence.charCodeAt(0)]; // most of a binary value: an exception for each takes seconds
    try {
        const character = decodeURIComponent(hex(sequence).replaceAll('\\x', '%'));
        if (!INVISIBLE.test(character)) return character;
    } catch { /* not UTF-8 */ }
    return hex(sequence);
}

// For reading only: what is invisible, turns the direction of writing or is not UTF-8 is written as \xNN.
export const readable = (bytes) => bytes.replace(SEQUENCE, decoded);
export const readableLines = (bytes) => bytes.replace(SEQUENCE, (s) => (s === '\n' || s === '\t' ? s : decoded(s)));

// Different bytes give different texts, and unescaped() is the way back.
export const escaped = (bytes) => readable(bytes.replaceAll('\\', '\\\\')).replace(/^ | $/g, hex);

export const unescaped = (text) => utf8(text).replace(/\\(x[0-9a-fA-F]{2}|[\\nrtab"])/g, (_, code) => (code[0] === 'x'
    ? String.fromCharCode(parseInt(code.slice(1), 16)) : { n: '\n', r: '\r', t: '\t', a: '\x07', b: '\b' }[code] ?? code));

// Can they be edited without escapes?
export const isText = (bytes) => utf8(readableLines(bytes)) === bytes;

// One word of a command line.
export const quoted = (bytes) => `"${escaped(bytes).replaceAll('"', '\\"')}"`;
export const word = (bytes) => (/^[!#-&(-[\]-~]+$/.test(bytes) ? bytes : quoted(bytes));

// The pattern of SCAN for all that begins so.
export const beginsWith = (bytes) => bytes.replace(/[*?[\]\\]/g, '\\$&') + '*';

const NONE = '–';
const grouped = new Intl.NumberFormat('en'), rounded = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });

// Units are [size, name, from how many on].
const scaled = (units) => (value) => {
    if (value == null || Number.isNaN(Number(value))) return NONE;
    const [size, unit] = units.findLast(([one, , least = 1]) => Math.abs(value) >= one * least) ?? units[0];
    return rounded.format(value / size) + unit;
};

export const whole = (value) => (value == null ? NONE : grouped.format(value));
export const count = scaled([[1, ''], [1e3, ' k'], [1e6, ' M'], [1e9, ' G']]);
export const size = scaled([[1, ' B'], [2 ** 10, ' KiB'], [2 ** 20, ' MiB'], [2 ** 30, ' GiB'], [2 ** 40, ' TiB']]);
export const micros = scaled([[1, ' µs'], [1e3, ' ms'], [1e6, ' s'], [6e7, ' min', 10], [36e8, ' h', 2], [864e8, ' days', 2]]);
export const millis = (ms) => (ms == null ? NONE : Number(ms) ? micros(ms * 1e3) : '0 ms');
export const seconds = (s) => (s == null ? NONE : Number(s) ? micros(s * 1e6) : '0 s');
export const percent = (share) => (Number.isFinite(share) ? `${rounded.format(Math.round(share * 1e3) / 10)} %` : NONE);
export const perSecond = (format) => (value) => (value == null ? NONE : `${format(value)}/s`);
export const counted = (n, thing) => `${whole(n)} ${thing}${Number(n) === 1 ? '' : 's'}`;

const two = (n) => String(n).padStart(2, '0');

// In the browser's time zone; with the date unless it is today.
export function clock(ms) {
    const d = new Date(Number(ms)), time = `${two(d.getHours())}:${two(d.getMinutes())}:${two(d.getSeconds())}`;
    return d.toDateString() === new Date().toDateString() ? time : `${d.getFullYear()}-${two(d.getMonth() + 1)}-${two(d.getDate())} ${time}`;
}
