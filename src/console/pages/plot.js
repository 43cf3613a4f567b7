// A canvas with a time axis, a value axis that starts at 0, and a cursor that all plots of the page share.
// It follows the width of its parent and the theme. chart.js decides what is drawn on it.
import { h, show } from './dom.js';
import { clock } from './text.js';
import { timeTicks, valueTicks } from './ticks.js';

const MARGIN = { top: 8, right: 24, bottom: 26, left: 66 }; // all lengths are CSS pixels
const TIME_LABEL_SPACE = 80;
const SPAN_MIN_MS = 60000;
const plots = new Set();

export const color = (name) => getComputedStyle(document.documentElement).getPropertyValue(`--${name}`);
const px = (length) => `${length}px`;

export class Plot {
    #canvas = h('canvas');
    #cursor = h('.cursor');
    #parent;
    #height;
    #onCursor;
    #content = null;
    #pointer = null; // {x, y} on the canvas; y is null while the pointer is over another plot

    // `onCursor` is called when `index` or `value` may have changed. Aborting `signal` removes the listeners.
    constructor(parent, height, signal, onCursor) {
        this.#parent = parent;
        this.#height = height;
        this.#onCursor = onCursor;
        this.#canvas.style.height = px(height);
        parent.append(this.#canvas, this.#cursor);
        plots.add(this);
        const resizes = new ResizeObserver(() => this.#draw());
        resizes.observe(parent);
        addEventListener('theme', () => this.#draw(), { signal });
        for (const type of ['pointerdown', 'pointermove', 'pointerleave']) {
            this.#canvas.addEventListener(type, (event) => this.#track(event), { signal });
        }
        signal.addEventListener('abort', () => {
            resizes.disconnect();
            plots.delete(this);
        });
    }

    // The content has:
    //   times            of the samples in milliseconds, ascending; at least one
    //   top              the end of the value axis, above 0
    //   steps, space     the allowed distances between its labels (ticks.js), and the least in pixels
    //   label(value)     the text of such a label
    //   paint(context, plot)   draws the data, with x() and y()
    //   markers(index)   optional: {value, look (a CSS class)} for each of the cursor's dots. Without it the
    //                    cursor is a cross.
    update(content) {
        this.#content = content;
        this.#draw();
    }

    // Of the area within the axes.
    get left() { return MARGIN.left; }
    get width() { return this.#parent.clientWidth - MARGIN.left - MARGIN.right; }
    get height() { return this.#height - MARGIN.top - MARGIN.bottom; }

    x(time) { return MARGIN.left + (time - this.#from) / (this.#to - this.#from) * this.width; }
    y(value) { return MARGIN.top + (1 - value / this.#content.top) * this.height; }

    // The sample that is nearest to the cursor, or null.
    get index() {
        if (!this.#pointer || !this.#content) return null;
        const { times } = this.#content, time = this.#timeAt(this.#pointer.x);
        const next = times.findIndex((t) => t >= time);
        if (next < 0) return times.length - 1;
        return next > 0 && time - times[next - 1] < times[next] - time ? next - 1 : next;
    }

    // The value at the height of the pointer, or null.
    get value() {
        if (this.#pointer?.y == null) return null;
        return (1 - (this.#pointer.y - MARGIN.top) / this.height) * this.#content.top;
    }

    get #to() { return this.#content.times.at(-1); }
    get #from() { return Math.min(this.#content.times[0], this.#to - SPAN_MIN_MS); }
    #timeAt(x) { return this.#from + (x - MARGIN.left) / this.width * (this.#to - this.#from); }

    #track({ type, offsetX: x, offsetY: y }) {
        const inside = type !== 'pointerleave' && x >= MARGIN.left && x <= MARGIN.left + this.width
            && y >= MARGIN.top && y <= MARGIN.top + this.height;
        for (const plot of plots) {
            plot.#pointer = inside ? { x: plot.x(this.#timeAt(x)), y: plot === this ? y : null } : null;
            plot.#drawCursor();
            plot.#onCursor();
        }
    }

    #draw() {
        if (!this.#content || this.width <= 0) return;
        // Setting the size also clears the canvas and resets its context.
        this.#canvas.width = Math.round(this.#parent.clientWidth * devicePixelRatio);
        this.#canvas.height = Math.round(this.#height * devicePixelRatio);
        const context = this.#canvas.getContext('2d');
        context.scale(devicePixelRatio, devicePixelRatio);
        this.#drawAxes(context);
        this.#content.paint(context, this);
        this.#drawCursor();
    }

    #drawAxes(context) {
        const { top, steps, space, label } = this.#content, grid = color('grid'), faint = color('faint');
        context.font = '11px Inter, system-ui, sans-serif';
        context.textAlign = 'right';
        context.textBaseline = 'middle';
        for (const value of valueTicks(top, this.height / space, steps)) {
            const y = Math.round(this.y(value));
            context.fillStyle = grid;
            context.fillRect(MARGIN.left, y, this.width, 1);
            context.fillStyle = faint;
            context.fillText(value ? label(value) : '0', MARGIN.left - 8, y);
        }
        context.textAlign = 'center';
        const { step, values } = timeTicks(this.#from, this.#to, this.width / TIME_LABEL_SPACE);
        for (const time of values) {
            const withSeconds = clock(time).slice(-8);
            context.fillText(step < 60000 ? withSeconds : withSeconds.slice(0, 5), this.x(time), this.#height - 12);
        }
    }

    #drawCursor() {
        const { index } = this;
        if (index === null) return show(this.#cursor);
        const { times, markers } = this.#content, left = px(this.x(times[index])), { y } = this.#pointer;
        return show(this.#cursor,
            h('.vertical', { style: { left, top: px(MARGIN.top), height: px(this.height) } }),
            !markers && y !== null
                && h('.horizontal', { style: { left: px(MARGIN.left), top: px(y), width: px(this.width) } }),
            markers?.(index).map(({ value, look }) => Number.isFinite(value)
                && h(`i.${look}`, { style: { left, top: px(this.y(value)) } })));
    }
}

// Draws values over `times` as a line. A value that is missing leaves a gap, and one between two gaps is a dot.
export function drawSeries(context, plot, times, values, ink, { filled }) {
    const runs = [[]];
    values.forEach((value, i) => {
        if (Number.isFinite(value)) runs.at(-1).push([plot.x(times[i]), plot.y(value)]);
        else runs.push([]);
    });
    Object.assign(context, { strokeStyle: ink, lineWidth: 1.5, lineJoin: 'round' });
    for (const run of runs.filter((points) => points.length)) {
        context.beginPath();
        if (run.length === 1) {
            context.fillStyle = ink;
            context.arc(...run[0], 1.5, 0, 2 * Math.PI);
            context.fill();
            continue;
        }
        for (const point of run) context.lineTo(...point);
        context.stroke();
        if (!filled) continue;
        context.lineTo(run.at(-1)[0], plot.y(0));
        context.lineTo(run[0][0], plot.y(0));
        context.fillStyle = `${ink}1f`;
        context.fill();
    }
}
