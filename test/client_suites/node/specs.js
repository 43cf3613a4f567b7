// Runs the *.spec.ts files of node-redis in the given directories against the server on port 6379. It stands in for
// Mocha, and for the package with which these tests start a container. Tests that need no server are left out.
'use strict';
const fs = require('node:fs');
const Module = require('node:module');
const path = require('node:path');
const { test } = require('node:test');
const { createClient } = require('@redis/client');
require('sucrase/register/ts');

let file;

class TestUtils {
  testWithClient(title, body, { clientOptions }) {
    test(`${file} ${title}`, async () => {
      const client = createClient({ ...clientOptions, url: 'redis://127.0.0.1:6379' });
      await client.connect();
      try {
        await client.flushAll();
        await body(client);
      } finally {
        await client.disconnect();
      }
    });
  }

  isVersionGreaterThanHook() {}
}

const load = Module.prototype.require;
Module.prototype.require = function (name) {
  return name === '@redis/test-utils' ? TestUtils : load.call(name.startsWith('@redis/') ? module : this, name);
};
globalThis.describe = (title, body) => body();
globalThis.it = () => {};

for (const directory of process.argv.slice(2)) {
  for (file of fs.readdirSync(directory).filter((name) => name.endsWith('.spec.ts'))) {
    require(path.resolve(directory, file));
  }
}
