// A BullMQ application, with a producer and a worker, for a release of the chart; see jobs.py.
//
//     node jobs.js service|sentinel NAME [finish]
//
// It adds jobs until SIGTERM, and writes "added ID" to the journal once a job is acknowledged, "ran ID" for each run,
// and "error MESSAGE". Every fourth job is parked in a queue that has no worker, so that a loss at any time shows in
// the end. With `finish` it adds no jobs, and runs the parked ones too.
'use strict';
const dns = require('node:dns');
const fs = require('node:fs');
const { Queue, Worker } = require('bullmq');

const { JOURNAL: journal, HOST: host, PASSWORD: password, CA: ca, DNS: nameServer } = process.env;
const [way, name, finish] = process.argv.slice(2);
const sleep = (ms) => new Promise((done) => setTimeout(done, ms));
const record = (what, text) => fs.appendFileSync(journal, `${what} ${text}\n`);
const report = (error) => record('error', (error.message || error.code).replaceAll('\n', ' '));

// It runs beside the pods, so it has to ask their name server itself.
dns.setServers([nameServer]);
function lookup(hostname, options, done) {
    dns.resolve4(`${hostname}.cluster.local`, (error, addresses) => {
        if (error) done(error);
        else if (options.all) done(null, [{ address: addresses[0], family: 4 }]);
        else done(null, addresses[0], 4);
    });
}

const tls = { ca: fs.readFileSync(ca), lookup };
const addresses = {
    service: { host, port: 6379 },
    sentinel: { name: 'mymaster', sentinels: [{ host, port: 26379 }], sentinelPassword: password, sentinelTLS: tls,
                enableTLSForSentinelMode: true },
};
const connection = { ...addresses[way], password, tls, maxRetriesPerRequest: null };

async function main() {
    // A job whose fetch was cut off counts as stalled. BullMQ's defaults would take a minute to notice.
    const options = { connection, concurrency: 2, lockDuration: 5000, stalledInterval: 1000, maxStalledCount: 100 };
    const run = async (job) => { await sleep(20); record('ran', job.data.id); };
    const workers = (finish ? ['jobs', 'parked'] : ['jobs']).map((queue) =>
        new Worker(queue, run, options).on('error', report));
    const [jobs, parked] = ['jobs', 'parked'].map((queue) => new Queue(queue, { connection }).on('error', report));
    let isStopping = false;
    process.on('SIGTERM', () => { isStopping = true; });
    for (let n = 0; !isStopping; n++) {
        const queue = n % 4 ? jobs : parked;
        const id = `${way}:${queue.name}:${name}-${n}`;
        if (!finish && await queue.add('job', { id }).catch(report)) record('added', id);
        await sleep(50);
    }
    await Promise.all(workers.map((worker) => worker.close()));
    process.exit(0);
}
main().catch((error) => { console.error(error); process.exit(1); });
