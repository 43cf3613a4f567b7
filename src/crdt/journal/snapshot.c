/* See snapshot.h. */
#include "crdt/journal/snapshot.h"

#include "base/mutant.h"

#define CHANGED_MAX_BYTES (16U << 20) /* of names */
#define STEP_BYTES        8           /* what a step of the scan costs, apart from its keys */
#define CELL_BYTES        32          /* what a cell of a large key is taken to cost */

static size_t write_payload(struct journal_snapshot *snapshot, enum dotted_op op)
{
    struct dotted_record record = {
        .op = op, .partition = snapshot->partition, .body = buffer_contents(&snapshot->payload)};
    snapshot->failed = snapshot->failed || snapshot->payload.failed ||
                       !journal_write(&snapshot->journal, &snapshot->output, &record);
    snapshot->bytes += record.body.len;
    buffer_clear(&snapshot->payload);
    return record.body.len;
}

static size_t write_key(void *context, struct repair_key key)
{
    struct journal_snapshot *snapshot = context;
    return write_payload(snapshot, durable_export_key(snapshot->crdt, key.db, key.name, &snapshot->payload));
}

static size_t write_part(void *context, struct repair_key key, enum part_place place, struct slice cells)
{
    struct journal_snapshot *snapshot = context;
    if (place != PART_LAST) dirty_add(&snapshot->in_parts, key, NULL);
    crdt_export_part(snapshot->crdt, key.db, key.name, place, cells, &snapshot->payload);
    return write_payload(snapshot, DOTTED_PART);
}

static size_t complete_key(void *context, struct repair_key key, const struct cell_name *cell)
{
    return write_part(context, key, PART_LAST, SLICE(""));
}

static void visit_key(void *context, uint8_t db, struct slice key)
{
    key_walks_send(&((struct journal_snapshot *)context)->walks, (struct repair_key){db, key}, NULL);
}

static void note_change(void *context, uint8_t db, struct slice key, const struct cell_name *cell)
{
    struct journal_snapshot *snapshot = context;
    if (db <= snapshot->cursor.db) dirty_add(&snapshot->changed, (struct repair_key){db, key}, cell);
}

void journal_snapshot_begin(struct journal_snapshot *snapshot, const struct crdt_node *node,
                            uint16_t partition, struct log_epochs *epochs, struct log_chunks *chunks)
{
    static const struct key_walks_owner owner = {.send_key = write_key, .send_part = write_part};
    struct crdt *crdt = node->partitions[partition];
    const bool has_parts = crdt_sends_parts(crdt);
    *snapshot = (struct journal_snapshot){
        .crdt = crdt,
        .output = {&node->origins, epochs, chunks},
        .changed = {.limit_bytes = CHANGED_MAX_BYTES, .takes_cells = has_parts},
        .in_parts = {.limit_bytes = UINT32_MAX / 2},
        .walks = {.crdt = crdt, .owner = &owner, .context = snapshot, .has_parts = has_parts},
        .partition = partition};
    durable_watch(crdt, note_change, snapshot);
    if (has_parts) crdt_follow_cells(crdt, true);
}

static void scan_again(struct journal_snapshot *snapshot, uint8_t db)
{
    struct crdt_cursor cursor = {.db = db};
    bool has_more = true;
    buffer_append(&snapshot->payload, &db, sizeof db);
    write_payload(snapshot, DOTTED_CLEAR);
    while (has_more && cursor.db == db && !snapshot->failed)
        has_more = crdt_scan(snapshot->crdt, &cursor, visit_key, snapshot);
    if (snapshot->cursor.db != db) return;
    snapshot->cursor = cursor;
    snapshot->is_scanned = !has_more;
}

/* True: the scan has ended. */
static bool scan_some(struct journal_snapshot *snapshot, uint64_t bytes)
{
    unsigned cells = (unsigned)(1 + bytes / CELL_BYTES);
    dirty_relieve(&snapshot->changed, key_walks_send, &snapshot->walks);
    for (const uint64_t until = snapshot->bytes + bytes;
         key_walks_run(&snapshot->walks, &cells) && !snapshot->is_scanned && snapshot->bytes < until;) {
        snapshot->is_scanned = !crdt_scan(snapshot->crdt, &snapshot->cursor, visit_key, snapshot);
        snapshot->bytes += STEP_BYTES;
    }
    return snapshot->is_scanned;
}

/* Adds about `bytes` of queue records, plus any growth since the last step. Returns true when done. */
static bool write_state(struct journal_snapshot *snapshot, uint64_t bytes)
{
    struct queue_cursor *cursor = &snapshot->queued;
    struct buffer records = {0};
    bool has_more = !MUTANT(snapshot_skips_tombstones);
    bytes += queue_take_growth(snapshot->crdt, cursor);
    while (has_more && buffer_len(&records) <= bytes && !records.failed) {
        has_more = queue_next(snapshot->crdt, cursor, &(struct vector){0});
        if (buffer_len(&cursor->record)) write_string(&records, buffer_contents(&cursor->record));
    }
    snapshot->failed |= records.failed || cursor->record.failed;
    durable_export_state(snapshot->crdt, buffer_contents(&records), &snapshot->payload);
    write_payload(snapshot, DOTTED_STATE);
    buffer_free(&records);
    return !has_more;
}

bool journal_snapshot_step(struct journal_snapshot *snapshot, uint64_t bytes)
{
    struct dirty_set *changed = &snapshot->changed;
    if (!snapshot->journal.sequence && durable_export_first_state(snapshot->crdt, &snapshot->payload))
        write_payload(snapshot, DOTTED_STATE);
    if (!write_state(snapshot, bytes)) return !snapshot->failed;
    for (unsigned db = 0; !bitmap_is_empty(&changed->lost_dbs) && db < PARTITION_DATABASES_MAX; db++)
        if (bitmap_has(&changed->lost_dbs, db)) scan_again(snapshot, (uint8_t)db);
    changed->lost_dbs = (struct bitmap256){0};
    const bool is_complete =
        (snapshot->is_scanned || scan_some(snapshot, bytes)) &&
        key_walks_drain(&snapshot->walks, changed, (unsigned)(1 + bytes / REPAIR_WORK_BYTES));
    while (is_complete && !dirty_drain(&snapshot->in_parts, UINT32_MAX, complete_key, snapshot)) continue;
    snapshot->failed |= snapshot->walks.failed || !bitmap_is_empty(&snapshot->in_parts.lost_dbs);
    return !is_complete && !snapshot->failed;
}

void journal_snapshot_end(struct journal_snapshot *snapshot, bool has_crdt)
{
    if (has_crdt) durable_watch(snapshot->crdt, NULL, NULL);
    if (has_crdt && snapshot->walks.has_parts) crdt_follow_cells(snapshot->crdt, false);
    key_walks_free(&snapshot->walks);
    dirty_free(&snapshot->in_parts);
    dirty_free(&snapshot->changed);
    buffer_free(&snapshot->payload);
    buffer_free(&snapshot->queued.record);
}
