// A backend for the statsd daemon: prints each flush as a line of JSON.
'use strict';
exports.init = (began, config, events) => {
    events.on('flush', (time, {counters, gauges}) => console.log(JSON.stringify({counters, gauges})));
    return true;
};
