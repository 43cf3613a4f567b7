// Runs the statsd daemon: node statsd.js CONFIG. Its latest release calls util.log(), which Node.js no longer has.
'use strict';
require('node:util').log = console.log;
require('statsd/stats.js');
