// How each type is read a page at a time, and changed. A row is an array of bytes, one for each column.
//
//   length      the command that counts        columns   [title, kind of field]; without a kind it is not edited
//   read        -> {rows, next}; `from` and `next` are null at the beginning and the end
//   holds       -> [words, reply] if the row is still as it was shown
//   free        -> [words, reply] if a row, new or in the place of an old one, overwrites no other
//   add, replace, remove   -> commands, which run as one step
import { pairs } from './resp.js';

export const VALUE_MAX = 256 * 1024; // bytes that are shown at a time; a larger value is not edited
export const isLarge = (value) => value.length > VALUE_MAX;

// What ZADD takes: neither too large nor too small for a double.
const isScore = (text) => /^[+-]?inf$/i.test(text) || (/^[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?$/i.test(text)
    && Number.isFinite(Number(text)) && (Number(text) !== 0 || !/^[^e]*[1-9]/i.test(text)));

const scanned = (command, rowsOf) => async (ask, key, from, count) => {
    const rows = [];
    let cursor = from ?? '0';
    do {
        const [next, found] = await ask(command, key, cursor, 'COUNT', count);
        rows.push(...rowsOf(found));
        cursor = next;
    } while (cursor !== '0' && !rows.length);
    return { rows, next: cursor === '0' ? null : cursor };
};

const ranged = (range) => async (ask, key, from, count) => {
    const first = from ?? 0, rows = await range(ask, key, first, first + count);
    return { rows: rows.slice(0, count), next: rows.length > count ? first + count : null };
};

export const TYPES = {
    __proto__: null,
    string: { length: 'STRLEN', unit: 'byte', columns: [['Value', 'long']], add: (key, [value]) => [['SET', key, value, 'NX']] },
    hash: {
        length: 'HLEN', unit: 'field', columns: [['Field', 'line'], ['Value', 'long']],
        read: scanned('HSCAN', pairs),
        holds: (key, [field, value]) => (isLarge(value) ? [['HSTRLEN', key, field], value.length] : [['HGET', key, field], value]),
        free: (key, [field], [old] = []) => field !== old && [['HEXISTS', key, field], 0],
        add: (key, row) => [['HSET', key, ...row]],
        async replace(key, [old], row, ask) {
            if (old === row[0]) return [['HSETEX', key, 'KEEPTTL', 'FIELDS', 1, ...row]];
            const [deadline] = await ask('HPEXPIRETIME', key, 'FIELDS', 1, old);
            return [deadline > 0 ? ['HSETEX', key, 'PXAT', deadline, 'FIELDS', 1, ...row] : ['HSET', key, ...row], ['HDEL', key, old]];
        },
        remove: (key, [field]) => [['HDEL', key, field]],
    },
    list: {
        length: 'LLEN', unit: 'element', columns: [['Index'], ['Element', 'long']],
        read: ranged(async (ask, key, first, last) => (await ask('LRANGE', key, first, last)).map((element, i) => [String(first + i), element])),
        holds: (key, [index, element]) => [['LINDEX', key, index], element],
        add: (key, [element]) => [['RPUSH', key, element]],
        replace: (key, [index], [element]) => [['LSET', key, index, element]],
        remove(key, [index]) { // no command removes by index
            const mark = `removed-${crypto.getRandomValues(new Uint32Array(4)).join('-')}`;
            return [['LSET', key, index, mark], ['LREM', key, 1, mark]];
        },
    },
    set: {
        length: 'SCARD', unit: 'member', columns: [['Member', 'long']],
        read: scanned('SSCAN', (members) => members.map((member) => [member])),
        holds: (key, [member]) => [['SISMEMBER', key, member], 1],
        free: (key, [member], [old] = []) => member !== old && [['SISMEMBER', key, member], 0],
        add: (key, [member]) => [['SADD', key, member]],
        replace: (key, [old], [member]) => [['SADD', key, member], ...(old === member ? [] : [['SREM', key, old]])],
        remove: (key, [member]) => [['SREM', key, member]],
    },
    zset: {
        length: 'ZCARD', unit: 'member', columns: [['Score', 'line'], ['Member', 'long']],
        read: ranged(async (ask, key, first, last) => (await ask('ZRANGE', key, first, last, 'WITHSCORES')).map((pair) => pair.reverse())),
        holds: (key, [score, member]) => [['ZSCORE', key, member], score],
        free: (key, [, member], [, old] = []) => member !== old && [['ZSCORE', key, member], null],
        add: (key, row) => [['ZADD', key, ...row]],
        replace(key, [, old], row) { // MULTI goes on behind an error: the old member must not go for a bad score
            if (!isScore(row[0]) && old !== row[1]) throw new Error('The score is not a number.');
            return [['ZADD', key, ...row], ...(old === row[1] ? [] : [['ZREM', key, old]])];
        },
        remove: (key, [, member]) => [['ZREM', key, member]],
    },
    stream: { // newest first; the second column is a list of [field, value]
        length: 'XLEN', unit: 'entry', columns: [['ID'], ['Fields']], adds: [['Field', 'line'], ['Value', 'long']],
        async read(ask, key, from, count) {
            const entries = await ask('XREVRANGE', key, from ?? '+', '-', 'COUNT', count + 1);
            return { rows: entries.slice(0, count).map(([id, content]) => [id, pairs(content)]), next: entries[count]?.[0] ?? null };
        },
        add: (key, row) => [['XADD', key, '*', ...row]],
        remove: (key, [id]) => [['XDEL', key, id]],
    },
    // These two have no rows: key.js shows them.
    'ReJSON-RL': { columns: [['JSON', 'long']], add: (key, [text]) => [['JSON.SET', key, '$', text, 'NX']] },
    'MBbloom--': { length: 'BF.CARD', unit: 'item', columns: [['Item', 'line']], add: (key, [item]) => [['BF.ADD', key, item]] },
};

// The fields of a form for a new row, or for `row`.
export const formOf = (type, row = []) => (type.adds ?? type.columns).map(([label, kind], i) => ({ label, kind, value: row[i] })).filter((field) => field.kind);
