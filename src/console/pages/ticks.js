// Where the labels of an axis go. Pure: test/console/ticks_test.mjs runs it without a browser.

const range = (length, item) => Array.from({ length }, (_, i) => item(i));
const oneTwoFive = (i) => [1, 2, 5][i % 3] * 10 ** Math.floor(i / 3);

// The distances that may lie between two labels, in ascending order.
export const DECIMAL_STEPS = range(54, (i) => oneTwoFive(i) / 1000);
export const WHOLE_STEPS = range(45, oneTwoFive);
export const BINARY_STEPS = range(50, (i) => 2 ** i);
const TIME_STEPS_MS = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10800, 21600, 43200, 86400]
    .map((seconds) => seconds * 1000);

// The multiples, from `least` to `most`, of the smallest step that divides this range into at most `parts` parts.
function ticks(least, most, parts, steps) {
    const step = steps.find((candidate) => candidate * parts >= most - least) ?? most - least;
    const first = Math.ceil(least / step), last = Math.floor(most / step + 1e-9);
    return { step, values: range(Math.max(0, last - first + 1), (i) => (first + i) * step) };
}

export const valueTicks = (most, parts, steps) => ticks(0, most, parts, steps).values;

// Round times of day in the local time zone, as {step, values} in milliseconds.
export function timeTicks(from, to, parts) {
    const offset = new Date(to).getTimezoneOffset() * 60000;
    const { step, values } = ticks(from - offset, to - offset, parts, TIME_STEPS_MS);
    return { step, values: values.map((local) => local + offset) };
}
