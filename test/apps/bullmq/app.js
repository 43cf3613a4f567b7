// BullMQ: node app.js PORT. Two worker processes do the jobs of one queue; some fail at first, some are to wait, one
// worker is killed in the middle of its work. Every job is done, and none twice that was not interrupted.
'use strict';
const assert = require('node:assert/strict');
const { fork } = require('node:child_process');
const { once } = require('node:events');
const { FlowProducer, Queue, QueueEvents, Worker } = require('bullmq');
const Redis = require('ioredis');

const [port, role] = [Number(process.argv[2]), process.argv[3]];
const connection = { host: '127.0.0.1', port, maxRetriesPerRequest: null };
const sleep = (ms) => new Promise((done) => setTimeout(done, ms));
const PLAIN = 300, FAILING = 20, DELAYED = 20, DELAY_MS = 400;

// What a worker does: it counts how often it began a job, and answers by the job's name.
async function work(job, redis) {
    const began = await redis.hincrby('began', job.name + job.data.n, 1);
    if (job.name === 'failing' && began < 3) throw new Error('not yet');
    if (job.name === 'delayed') assert.ok(Date.now() >= job.timestamp + DELAY_MS, 'not before its time');
    if (job.name === 'long' && began === 1) {
        process.send('busy');
        await sleep(600000);
    }
    if (job.name === 'total') return Object.values(await job.getChildrenValues()).reduce((a, b) => a + b, 0);
    return job.data.n * 2;
}

async function worker() {
    const redis = new Redis(connection);
    const options = { connection, concurrency: 10, lockDuration: 600000, stalledInterval: 500 };
    const jobs = new Worker('jobs', (job) => work(job, redis), options);
    await jobs.waitUntilReady();
    process.send('ready');
}

async function start() {
    const child = fork(__filename, [String(port), 'worker']);
    await once(child, 'message');
    return child;
}

async function main() {
    const queue = new Queue('jobs', { connection }), events = new QueueEvents('jobs', { connection });
    const redis = new Redis(connection);
    await events.waitUntilReady();
    const workers = await Promise.all([start(), start()]);

    const numbered = (count, name, opts) =>
        queue.addBulk(Array.from({ length: count }, (_, n) => ({ name, data: { n }, opts })));
    const jobs = (await Promise.all([
        numbered(PLAIN, 'plain', {}),
        numbered(FAILING, 'failing', { attempts: 3, backoff: { type: 'exponential', delay: 20 } }),
        numbered(DELAYED, 'delayed', { delay: DELAY_MS }),
    ])).flat();
    const flow = await new FlowProducer({ connection }).add({
        name: 'total', queueName: 'jobs', data: { n: 0 },
        children: [1, 2, 3, 4].map((n) => ({ name: 'part', queueName: 'jobs', data: { n } })),
    });
    assert.equal(await flow.job.waitUntilFinished(events, 60000), 20, 'the parent comes after its children');
    const results = await Promise.all(jobs.map((job) => job.waitUntilFinished(events, 60000)));
    assert.deepEqual(results, jobs.map((job) => job.data.n * 2));

    // Whoever takes the long job is killed; the other finds that it has stalled.
    const busy = Promise.race(workers.map((w) => once(w, 'message').then(() => w)));
    const long = await queue.add('long', { n: 7 });
    const killed = await busy;
    killed.kill('SIGKILL');
    await once(killed, 'exit');
    assert.equal(await redis.pexpire(`bull:jobs:${long.id}:lock`, 1), 1); // as if its time had passed
    assert.equal(await long.waitUntilFinished(events, 60000), 14);

    const began = await redis.hgetall('began');
    for (const job of jobs) assert.equal(began[job.name + job.data.n], job.name === 'failing' ? '3' : '1', job.name);
    assert.equal(began.long7, '2');
    assert.deepEqual(await queue.getJobCounts('completed', 'failed', 'wait', 'active', 'delayed', 'waiting-children'),
        { completed: jobs.length + 6, failed: 0, wait: 0, active: 0, delayed: 0, 'waiting-children': 0 });

    await queue.obliterate({ force: true });
    assert.deepEqual(await redis.keys('bull:jobs:*'), []);
    for (const w of workers) w.kill('SIGKILL');
    process.exit(0);
}
(role ? worker() : main()).catch((e) => { console.error(e); process.exit(1); });
