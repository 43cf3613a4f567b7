// How each type is read a page at a time, and changed. A row is an array of bytes, one for each column.
//
//   length      the command that counts        columns   [title, kind of field]; without a kind it is not edited
//   read        -> {rows, next}; `from` and `next` are null at the beginning and the end
//   holds       is the row still as it was shown?
//   add, replace, remove   -> commands, which run as one transaction
import { pairs } from './resp.js';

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
        holds: async (ask, key, [field, value]) => await ask('HGET', key, field) === value,
        add: (key, row) => [['HSET', key, ...row]],
        replace: (key, [old], row) => (old === row[0] ? [['HSETEX', key, 'KEEPTTL', 'FIELDS', 1, ...row]] : [['HSET', key, ...row], ['HDEL', key, old]]),
        remove: (key, [field]) => [['HDEL', key, field]],
    },
    list: {
        length: 'LLEN', unit: 'element', columns: [['Index'], ['Element', 'long']],
        read: ranged(async (ask, key, first, last) => (await ask('LRANGE', key, first, last)).map((element, i) => [String(first + i), element])),
        holds: async (ask, key, [index, element]) => await ask('LINDEX', key, index) === element,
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
        holds: (ask, key, [member]) => ask('SISMEMBER', key, member),
        add: (key, [member]) => [['SADD', key, member]],
        replace: (key, [old], [member]) => [['SADD', key, member], ...(old === member ? [] : [['SREM', key, old]])],
        remove: (key, [member]) => [['SREM', key, member]],
    },
    zset: {
        length: 'ZCARD', unit: 'member', columns: [['Score', 'line'], ['Member', 'long']],
        read: ranged(async (ask, key, first, last) => (await ask('ZRANGE', key, first, last, 'WITHSCORES')).map((pair) => pair.reverse())),
        holds: async (ask, key, [score, member]) => await ask('ZSCORE', key, member) === score,
        add: (key, row) => [['ZADD', key, ...row]],
        replace(key, [, old], row) { // a transaction goes on behind an error: the old member must not go for a bad score
            if (!/^[+-]?((\d+\.?\d*|\.\d+)(e[+-]?\d{1,2})?|inf)$/i.test(row[0]) && old !== row[1]) throw new Error('The score is not a number.');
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
        holds: () => true,
        add: (key, row) => [['XADD', key, '*', ...row]],
        remove: (key, [id]) => [['XDEL', key, id]],
    },
};

// The fields of a form for a new row, or for `row`.
export const formOf = (type, row = []) => (type.adds ?? type.columns).map(([label, kind], i) => ({ label, kind, value: row[i] })).filter((field) => field.kind);
