// The cluster clients of Node.js, for ../cluster_test.py: node cluster_driver.js CLIENT PORT
// Each line of input is a JSON array: an action and its arguments. Each gets one line of JSON.
'use strict';
const readline = require('readline');

const host = '127.0.0.1';
const port = Number(process.argv[3]);
const SCRIPT = "return redis.call('INCR', KEYS[1])";
const TIMEOUT_MS = 60000;
const ignore = () => {};
const each = (items, action) => Promise.all(items.map(action));

async function ioredis() {
    const Redis = require('ioredis');
    const open = () => new Redis.Cluster([{ host, port }], {
        scaleReads: 'all', shardedSubscribers: true, slotsRefreshTimeout: TIMEOUT_MS,
    }).on('error', ignore);
    const c = open();
    await c.ping();
    return {
        set: (key, value) => c.set(key, value),
        get: (key) => c.get(key),
        transaction: async (key) => (await c.multi().incr(key).incr(key).exec()).map((pair) => pair[1]),
        script: (key) => c.eval(SCRIPT, 1, key),
        keys: async () => (await each(c.nodes('master'), (node) => node.keys('*'))).flat(),
        flush: () => each(c.nodes('master'), (node) => node.flushall()),
        async message(channel) {
            const listener = open();
            await listener.ping();
            const heard = new Promise((resolve) => listener.on('smessage', (_, text) => resolve(text)));
            await listener.ssubscribe(channel);
            await c.spublish(channel, 'hello');
            return heard.finally(() => listener.disconnect());
        },
    };
}

async function nodeRedis(library, options) {
    const c = library.createCluster({ rootNodes: [{ socket: { host, port } }], useReplicas: true, ...options });
    await c.on('error', ignore).connect();
    const onPrimaries = (action) => each(c.masters, async (node) => action(await c.nodeClient(node)));
    return {
        set: (key, value) => c.set(key, value),
        get: (key) => c.get(key),
        transaction: (key) => c.multi(key).incr(key).incr(key).exec(),
        script: (key) => c.eval(SCRIPT, { keys: [key] }),
        keys: async () => (await onPrimaries((node) => node.keys('*'))).flat(),
        flush: () => onPrimaries((node) => node.flushAll()),
        message: (channel) => new Promise((resolve, reject) => {
            c.sSubscribe(channel, resolve).then(() => c.sPublish(channel, 'hello')).catch(reject);
        }),
    };
}

async function valkeyGlide() {
    const glide = require('@valkey/valkey-glide');
    glide.Logger.init('off');
    const c = await glide.GlideClusterClient.createClient({
        addresses: [{ host, port }], readFrom: 'preferReplica', requestTimeout: TIMEOUT_MS,
        periodicChecks: { duration_in_sec: 1 }, advancedConfiguration: { connectionTimeout: TIMEOUT_MS },
    });
    return {
        set: (key, value) => c.set(key, value),
        get: (key) => c.get(key),
        transaction: (key) => c.exec(new glide.ClusterBatch(true).incr(key).incr(key), true),
        script: (key) => c.invokeScript(new glide.Script(SCRIPT), { keys: [key] }),
        async keys() {
            const keys = [];
            for (let cursor = new glide.ClusterScanCursor(), found; !cursor.isFinished(); keys.push(...found)) {
                [cursor, found] = await c.scan(cursor);
            }
            return keys;
        },
        flush: () => c.flushall(),
        async message(channel) {
            await c.ssubscribe([channel], TIMEOUT_MS);
            await c.publish('hello', channel, true);
            return (await c.getPubSubMessage()).message;
        },
    };
}

const openers = {
    ioredis,
    'node-redis 5': () => nodeRedis(require('redis-5'), {}),
    'node-redis 6': () => nodeRedis(require('redis'), {
        topologyRefreshOnReconnectionAttemptStrategy: 100, defaults: { disableOfflineQueue: true },
    }),
    glide: valkeyGlide,
};
let client;

async function perform(action, ...args) {
    client = client || await openers[process.argv[2]]();
    if (action === 'write') return each(args[0], (key) => client.set(key, args[1]));
    if (action === 'read') return each(args[0], client.get);
    return client[action](...args);
}

async function main() {
    for await (const line of readline.createInterface({ input: process.stdin })) {
        const answer = await perform(...JSON.parse(line)).then((value) => ({ value }), (e) => ({ error: String(e) }));
        console.log(JSON.stringify(answer));
    }
    process.exit(0);
}

main();
