// Three Socket.IO servers that know each other through Redis only: node app.js PORT
// Both of the adapter's ways: channels and patterns, and shard channels.
'use strict';
const assert = require('node:assert/strict');
const { once } = require('node:events');
const { createServer } = require('node:http');
const { createAdapter, createShardedAdapter } = require('@socket.io/redis-adapter');
const { createClient } = require('redis');
const { Server } = require('socket.io');
const { io } = require('socket.io-client');

const redisPort = Number(process.argv[2]);
const SERVERS = 3, MESSAGES = 200;

async function redisClient(RESP) {
    const client = createClient({ socket: { port: redisPort, host: '127.0.0.1' }, RESP });
    client.on('error', (e) => { throw e; });
    await client.connect();
    return client;
}

async function cluster(create, RESP) {
    const nodes = [];
    for (let i = 0; i < SERVERS; i++) {
        const [pub, sub] = [await redisClient(RESP), await redisClient(RESP)];
        const http = createServer();
        const server = new Server(http, { adapter: create(pub, sub) });
        server.on('connection', (socket) => socket.on('join', (room, done) => { socket.join(room); done(); }));
        http.listen(0, '127.0.0.1');
        await once(http, 'listening');
        const client = io(`http://127.0.0.1:${http.address().port}`, { transports: ['websocket'] });
        await once(client, 'connect');
        nodes.push({ pub, sub, server, client, heard: [] });
        client.on('news', (n) => nodes[i].heard.push(n));
    }
    return nodes;
}

async function until(condition, what) {
    for (const end = Date.now() + 60000; !await condition();) {
        assert.ok(Date.now() < end, `in time: ${what}`);
        await new Promise((done) => setTimeout(done, 5));
    }
}

async function use(create, RESP) {
    const nodes = await cluster(create, RESP), [a, b, c] = nodes;
    await until(async () => (await a.server.fetchSockets()).length === SERVERS, 'all servers know all clients');

    for (let i = 0; i < MESSAGES; i++) a.server.emit('news', i);
    await until(() => nodes.every((node) => node.heard.length >= MESSAGES), 'everybody hears');
    for (const node of nodes) assert.deepEqual(node.heard.splice(0), [...Array(MESSAGES).keys()]);

    await b.client.emitWithAck('join', 'room');
    await c.client.emitWithAck('join', 'room');
    await until(async () => (await a.server.in('room').fetchSockets()).length === 2, 'the room has two');
    a.server.to('room').except(c.client.id).emit('news', 'for b');
    a.server.to(c.client.id).emit('news', 'for c');
    await until(() => b.heard.length && c.heard.length, 'the room hears');
    assert.deepEqual(nodes.map((node) => node.heard.splice(0)), [[], ['for b'], ['for c']]);


    for (const node of nodes) node.client.on('question', (answer) => answer(node.client.id));
    assert.deepEqual((await a.server.timeout(60000).emitWithAck('question')).sort(),
        nodes.map((node) => node.client.id).sort());

    for (const node of [b, c]) node.server.on('hello', (name, answer) => answer(`${name}!`));
    assert.deepEqual(await a.server.serverSideEmitWithAck('hello', 'world'), ['world!', 'world!']);

    const gone = once(c.client, 'disconnect');
    a.server.in(c.client.id).disconnectSockets(true);
    await gone;
    await until(async () => (await a.server.fetchSockets()).length === SERVERS - 1, 'one has gone');

    for (const node of nodes) {
        node.client.close();
        await node.server.close();
        await node.pub.close();
        await node.sub.close();
    }
}

async function main() {
    await use((pub, sub) => createAdapter(pub, sub), 2);
    await use((pub, sub) => createShardedAdapter(pub, sub), 2);
    await use((pub, sub) => createAdapter(pub, sub), 3);
    process.exit(0);
}
main().catch((e) => { console.error(e); process.exit(1); });
