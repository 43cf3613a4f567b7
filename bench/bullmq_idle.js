// For bench/home.py: node bullmq_idle.js PORT JOBS. Each queue gets a job 5 ms after its last one, so its worker
// blocks for every job. Prints the seconds that all took, as JSON.
'use strict';
const { once } = require('events');
const { setTimeout: sleep } = require('timers/promises');
const { Queue, Worker } = require('bullmq');

const [port, jobs] = process.argv.slice(2).map(Number);
const connection = { host: '127.0.0.1', port, maxRetriesPerRequest: null };
const QUEUES = 4;

async function main() {
    const queues = Array.from({ length: QUEUES }, (_, i) => new Queue(`idle${i}`, { connection }));
    const workers = queues.map(({ name }) => new Worker(name, async () => 0, { connection }));
    await Promise.all([...queues, ...workers].map((each) => each.waitUntilReady()));
    const began = performance.now();
    await Promise.all(queues.map(async (queue, i) => {
        for (let n = i; n < jobs; n += QUEUES) {
            await sleep(5);
            await Promise.all([once(workers[i], 'completed'), queue.add('job', { n }, { removeOnComplete: true })]);
        }
    }));
    console.log(JSON.stringify({ work_s: (performance.now() - began) / 1000 }));
    process.exit(0);
}
main().catch((e) => { console.error(e); process.exit(1); });
