// What would survive: the log and images on the disk, and the archive in its bucket.
import { change, info } from './api.js';
import { Recording, lines } from './chart.js';
import { attempt, badge, button, empty, facts, h, toast } from './dom.js';
import { clock, counted, micros, readable, seconds, size, whole } from './text.js';

const status = (word) => (word === 'ok' ? badge('ok', 'good') : badge('failed', 'critical'));
const moment = (ms) => (Number(ms) ? clock(ms) : 'nothing yet');
const setting = (name) => h('a', { href: `#/config?find=${name}` }, name);

async function disk() {
    const i = await info(), hasLog = i.aof_enabled === '1';
    return facts([
        ['Write-ahead log', hasLog ? status(i.aof_last_write_status) : ['off: ', setting('appendonly')]],
        hasLog && ['WAL since last snapshot', size(i.aof_current_size - i.aof_base_size)], hasLog && ['WAL buffers', size(i.aof_buffer_length)],
        hasLog && ['Delayed fsyncs', whole(i.aof_delayed_fsync)],
        ['Last snapshot', i.rdb_bgsave_in_progress === '1' ? badge('in progress', 'notice')
            : i.rdb_saves === '0' && i.rdb_last_bgsave_status === 'ok' ? 'none since startup' : [`${clock(i.rdb_last_save_time * 1000)} `, status(i.rdb_last_bgsave_status)]],
        hasLog && ['Snapshot size', size(i.aof_base_size)], ['Changes since last snapshot', whole(i.rdb_changes_since_last_save)]]);
}

async function archive() {
    const i = await info(), state = i.archive_state;
    if (state === 'off') return empty('No archive is configured. Set ', setting('archive-url'), ' to stream the WAL to S3 or a directory, so that you can restore the data if the machine is lost.');
    return facts([
        ['State', badge(state, { shipping: 'good', fenced: 'critical', failed: 'critical' }[state] ?? 'notice')],
        ['Lag (writes at risk)', seconds(i.archive_lag_seconds)], ['Not yet uploaded', size(i.archive_lag_bytes)],
        ['Earliest restore point', moment(i.archive_oldest_time_ms)], i.archive_newest_time_ms && ['Latest restore point', moment(i.archive_newest_time_ms)],
        ['Size', `${size(i.archive_bytes)}, ${counted(i.archive_images, 'snapshot')}`], ['Failed requests', whole(i.archive_failed_requests)],
        i.archive_last_error && [`Error at ${clock(i.archive_last_error_time_ms)}`, readable(i.archive_last_error)]]);
}

export default function (page) {
    const recording = new Recording(page, ['log_syncs', 'log_sync_us', 'log_bytes', 'image_bytes', 'disk_free_bytes', 'archive_lag_us']);
    const save = attempt(async () => { await change(0, ['BGSAVE']); toast('Snapshot started.'); await page.refresh(); });
    return [page.card('Local disk', disk, { narrow: true, tools: button('Take snapshot', save, '.small') }), page.card('Archive', archive, { narrow: true }),
        lines(page, recording, 'WAL fsync time', micros, { mean: (row) => (row.log_syncs ? row.log_sync_us / row.log_syncs : null) }),
        lines(page, recording, 'Archive lag', micros, { lag: (row) => row.archive_lag_us }),
        lines(page, recording, 'File sizes', size, { WAL: (row) => row.log_bytes, snapshot: (row) => row.image_bytes }),
        lines(page, recording, 'Free disk space', size, { free: (row) => row.disk_free_bytes })];
}
