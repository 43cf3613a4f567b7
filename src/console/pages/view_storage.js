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
        hasLog && ['Log since the image', size(i.aof_current_size - i.aof_base_size)], hasLog && ['Its buffers', size(i.aof_buffer_length)],
        hasLog && ['Syncs that were late', whole(i.aof_delayed_fsync)],
        ['Last image', i.rdb_bgsave_in_progress === '1' ? badge('being written', 'notice')
            : i.rdb_saves === '0' && i.rdb_last_bgsave_status === 'ok' ? 'none since the start' : [`${clock(i.rdb_last_save_time * 1000)} `, status(i.rdb_last_bgsave_status)]],
        hasLog && ['Its size', size(i.aof_base_size)], ['Changes since', whole(i.rdb_changes_since_last_save)]]);
}

async function archive() {
    const i = await info(), state = i.archive_state;
    if (state === 'off') return empty('There is no archive. With ', setting('archive-url'), ' the log streams to S3 or a folder, from which a lost machine is restored.');
    return facts([
        ['State', badge(state, { shipping: 'good', fenced: 'critical', failed: 'critical' }[state] ?? 'notice')],
        ['A lost machine would cost', seconds(i.archive_lag_seconds)], ['Not yet shipped', size(i.archive_lag_bytes)],
        ['Can be restored from', moment(i.archive_oldest_time_ms)], i.archive_newest_time_ms && ['… up to', moment(i.archive_newest_time_ms)],
        ['Holds', `${size(i.archive_bytes)}, ${counted(i.archive_images, 'image')}`], ['Failed requests', whole(i.archive_failed_requests)],
        i.archive_last_error && [`Error at ${clock(i.archive_last_error_time_ms)}`, readable(i.archive_last_error)]]);
}

export default function (page) {
    const recording = new Recording(page, ['log_syncs', 'log_sync_us', 'log_bytes', 'image_bytes', 'disk_free_bytes', 'archive_lag_us']);
    const save = attempt(async () => { await change(0, ['BGSAVE']); toast('An image is being written.'); await page.refresh(); });
    return [page.card('On the disk', disk, { narrow: true, tools: button('Write an image', save, '.small') }), page.card('Archive', archive, { narrow: true }),
        lines(page, recording, 'Time of a sync', micros, { mean: (row) => (row.log_syncs ? row.log_sync_us / row.log_syncs : null) }),
        lines(page, recording, 'Lag of the archive', micros, { lag: (row) => row.archive_lag_us }),
        lines(page, recording, 'Files', size, { log: (row) => row.log_bytes, image: (row) => row.image_bytes }),
        lines(page, recording, 'Free on the disk', size, { free: (row) => row.disk_free_bytes })];
}
