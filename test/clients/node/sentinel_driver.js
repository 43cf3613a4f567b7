// sentinel_driver.js PASSWORD PORT...: see test/apps/sentinel_test.py.
const Redis = require('ioredis');
const readline = require('readline');

const [password, ...ports] = process.argv.slice(2);
const redis = new Redis({ name: 'mymaster', sentinels: ports.map((port) => ({ host: '127.0.0.1', port: Number(port) })),
    password, sentinelPassword: password, failoverDetector: true });
redis.on('error', () => {});

(async () => {
    for await (const line of readline.createInterface({ input: process.stdin })) {
        try {
            await redis.set('by:ioredis', line);
            console.log((await redis.config('GET', 'port'))[1]);
        } catch (error) {
            console.log(`error: ${error.message}`);
        }
    }
    redis.disconnect();
})();
