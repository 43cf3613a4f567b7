// redlock and rate-limiter-flexible with a client on each node of a cluster: node members.js ROUNDS PORT...
'use strict'
const assert = require('node:assert')
const Redis = require('ioredis')
const Redlock = require('redlock')
const { RateLimiterRedis } = require('rate-limiter-flexible')

const [rounds, ...ports] = process.argv.slice(2).map(Number)
const clients = ports.map(port => new Redis(port, '127.0.0.1'))
const sleep = ms => new Promise(resolve => setTimeout(resolve, ms))

async function lock () {
  let holders = 0
  await Promise.all(clients.map(async client => {
    const locker = new Redlock([client], { retryCount: -1, retryDelay: 2, retryJitter: 2 })
    for (let i = 0; i < 10 * rounds; i++) {
      const held = await locker.lock('lock:report', 600000)
      assert.equal(++holders, 1, 'one holder at a time')
      await sleep(3)
      holders--
      await held.unlock()
    }
  }))
}

async function limit () {
  const limiters = clients.map(storeClient => new RateLimiterRedis({ storeClient, points: 100, duration: 600 }))
  for (let user = 0; user < rounds; user++) {
    const attempts = Array.from({ length: 300 }, (_, i) => limiters[i % limiters.length].consume(user))
    const asked = await Promise.allSettled(attempts)
    assert.ifError(asked.find(x => x.reason instanceof Error)?.reason)
    assert.equal(asked.filter(x => x.status === 'fulfilled').length, 100)
  }
}

lock().then(limit).then(() => process.exit(0), error => {
  console.error(error)
  process.exit(1)
})
