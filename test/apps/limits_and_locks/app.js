// rate-limiter-flexible, redlock and connect-redis do what they promise when many ask at the same time.
'use strict'
const assert = require('node:assert')
const Redis = require('ioredis')
const redis = require('redis')
const Redlock = require('redlock')
const session = require('express-session')
const { RateLimiterRedis } = require('rate-limiter-flexible')

const port = Number(process.argv[2])
const sleep = ms => new Promise(resolve => setTimeout(resolve, ms))
const clients = Array.from({ length: 8 }, () => new Redis(port, '127.0.0.1'))

async function limits () {
  const limiters = clients.map(storeClient => new RateLimiterRedis({ storeClient, points: 20, duration: 600, keyPrefix: 'limit' }))
  for (const user of ['a', 'b', 'c']) {
    const asked = await Promise.allSettled(Array.from({ length: 100 }, (_, i) => limiters[i % 8].consume(user)))
    const let_in = asked.filter(x => x.status === 'fulfilled')
    assert.equal(let_in.length, 20, 'exactly as many as the limit says')
    assert.deepEqual(let_in.map(x => x.value.consumedPoints).sort((x, y) => x - y), Array.from({ length: 20 }, (_, i) => i + 1))
    const refused = asked.find(x => x.status === 'rejected').reason
    assert(refused.msBeforeNext > 500000 && refused.msBeforeNext <= 600000, 'it is told how long to wait')
  }
}

async function locks () {
  const locks = clients.map(client => new Redlock([client], { retryCount: -1, retryDelay: 5, retryJitter: 5 }))
  let inside = 0
  let done = 0
  await Promise.all(locks.map(async locker => {
    for (let i = 0; i < 10; i++) {
      const lock = await locker.lock('lock:door', 60000)
      assert.equal(++inside, 1, 'one at a time')
      const seen = Number(await clients[0].get('counter')) // lost updates would show
      await clients[1].set('counter', seen + 1)
      if (i === 5) await lock.extend(60000)
      inside--
      done++
      await lock.unlock()
    }
  }))
  assert.equal(done, 80)
  assert.equal(await clients[0].get('counter'), '80')
  const impatient = new Redlock([clients[0]], { retryCount: 0 })
  const held = await impatient.lock('lock:short', 60000)
  await assert.rejects(impatient.lock('lock:short', 60000))
  assert.equal(await clients[0].pexpire('lock:short', 1), 1) // as if its time had passed
  await sleep(5)
  await (await impatient.lock('lock:short', 60000)).unlock()
  await assert.rejects(held.unlock(), 'it was somebody else\'s by then')
}

async function sessions () {
  const { RedisStore } = await import('connect-redis')
  const client = await redis.createClient({ url: 'redis://127.0.0.1:' + port }).connect()
  const store = new RedisStore({ client, prefix: 'session:', ttl: 1000 })
  const call = (name, ...words) => new Promise((resolve, reject) =>
    store[name](...words, (error, value) => error ? reject(error) : resolve(value)))
  const cookie = new session.Cookie({ maxAge: 600000 })
  await Promise.all(Array.from({ length: 50 }, (_, i) => call('set', 's' + i, { cookie, user: i })))
  assert.equal((await call('get', 's7')).user, 7)
  assert.equal(await call('length'), 50)
  assert.equal((await call('ids')).length, 50)
  await call('touch', 's7', { cookie })
  await call('destroy', 's7')
  assert.equal(await call('get', 's7'), undefined)
  assert((await client.ttl('session:s8')) > 500)
  await call('clear')
  assert.equal(await call('length'), 0)
  await client.close()
}

async function main () {
  await limits()
  await locks()
  await sessions()
  for (const client of clients) client.disconnect()
}

main().catch(error => {
  console.error(error)
  process.exit(1)
})
