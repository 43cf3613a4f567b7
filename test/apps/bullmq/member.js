// BullMQ on one node of a cluster; see ../cluster_test.py.
'use strict';
const fs = require('node:fs');
const { Queue, Worker } = require('bullmq');

const { WEFT_APP_PORT: port, WEFT_APP_JOURNAL: journal } = process.env;
const [role, ...numbers] = process.argv.slice(2);
const connection = { host: '127.0.0.1', port: Number(port), maxRetriesPerRequest: null };
const sleep = (ms) => new Promise((done) => setTimeout(done, ms));
const record = (what) => fs.appendFileSync(journal, `${what} ${port}\n`);
const report = (error) => console.error(error.message);

async function work() {
    const stalls = { lockDuration: 5000, stalledInterval: 1000, maxStalledCount: 100 };
    const options = { connection, concurrency: 2, ...(process.env.WEFT_APP_FAILOVER ? stalls : {}) };
    const worker = new Worker('jobs', async (job) => { record(job.data.n); await sleep(2); }, options);
    await worker.on('error', report).waitUntilReady();
    record('ready');
}

async function produce() {
    const queue = new Queue('jobs', { connection }).on('error', report);
    for (const n of numbers) {
        while (!await queue.add('job', { n }).catch(report)) await sleep(50);
    }
    process.exit(0);
}
(role === 'work' ? work() : produce()).catch((e) => { console.error(e); process.exit(1); });
