// The labels of the charts' axes. run.py runs this with TZ=Asia/Kolkata, which is 5:30 ahead of UTC.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';

// Node.js would read a file named .js as CommonJS.
const source = readFileSync(new URL('../../src/console/pages/ticks.js', import.meta.url), 'base64');

import(`data:text/javascript;base64,${source}`).then((ticks) => {
    const { valueTicks, timeTicks } = ticks;
    assert.deepEqual(valueTicks(1100, 4, ticks.WHOLE_STEPS), [0, 500, 1000]);
    assert.deepEqual(valueTicks(1.1, 4, ticks.WHOLE_STEPS), [0, 1]);
    assert.deepEqual(valueTicks(1, 4, ticks.DECIMAL_STEPS), [0, 0.5, 1]);
    assert.equal(valueTicks(0.3, 3.5, ticks.DECIMAL_STEPS).length, 4);
    assert.deepEqual(valueTicks(3000, 4, ticks.BINARY_STEPS), [0, 1024, 2048]);
    assert.deepEqual(valueTicks(1e30, 4, ticks.WHOLE_STEPS), [0, 1e30]);

    const noon = Date.parse('2030-01-01T12:00:00+05:30'), hour = 3600000;
    assert.deepEqual(timeTicks(noon - 1000, noon + 59000, 3), { step: 30000, values: [noon, noon + 30000] });
    assert.deepEqual(timeTicks(noon - 13 * hour, noon + 11 * hour, 2).values, [noon - 12 * hour, noon]);
});
