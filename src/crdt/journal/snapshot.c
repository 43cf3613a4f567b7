/* See snapshot.h. */
#include "crdt/journal/snapshot.h"

#include "base/mutant.h"

#define CHANGED_MAX_BYTES (16U << 20) /* of names */
#define STEP_BYTES        8           /* what a step of the scan costs, apart from its keys */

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
    if (MUTANT(snapshot_skips_tombstones) && snapshot->cursor.is_in_side) return 0;
    return write_payload(snapshot, durable_export_key(snapshot->crdt, key.db, key.name, &snapshot->payload));
}

static void visit_key(void *context, uint8_t db, struct slice key)
{
    write_key(context, (struct repair_key){db, key});
}

static void note_change(void *context, uint8_t db, struct slice key)
{
    struct journal_snapshot *snapshot = context;
    if (db <= snapshot->cursor.db) dirty_add(&snapshot->changed, (struct repair_key){db, key});
}

void journal_snapshot_begin(struct journal_snapshot *snapshot, const struct crdt_node *node,
                            uint16_t partition, struct log_epochs *epochs, struct log_chunks *chunks)
{
    *snapshot = (struct journal_snapshot){.crdt = node->partitions[partition],
                                          .output = {&node->origins, epochs, chunks},
                                          .changed = {.limit_bytes = CHANGED_MAX_BYTES},
                                          .partition = partition};
    durable_watch(snapshot->crdt, note_change, snapshot);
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

bool journal_snapshot_step(struct journal_snapshot *snapshot, uint64_t bytes)
{
    struct dirty_set *changed = &snapshot->changed;
    durable_export_state(snapshot->crdt, &snapshot->payload);
    write_payload(snapshot, DOTTED_STATE);
    for (unsigned db = 0; !bitmap_is_empty(&changed->lost_dbs) && db < PARTITION_DATABASES_MAX; db++)
        if (bitmap_has(&changed->lost_dbs, db)) scan_again(snapshot, (uint8_t)db);
    changed->lost_dbs = (struct bitmap256){0};
    if (!snapshot->is_scanned) dirty_relieve(changed, write_key, snapshot);
    for (uint64_t until = snapshot->bytes + bytes; !snapshot->is_scanned && snapshot->bytes < until;) {
        snapshot->is_scanned = !crdt_scan(snapshot->crdt, &snapshot->cursor, visit_key, snapshot);
        snapshot->bytes += STEP_BYTES;
    }
    const bool is_complete =
        snapshot->is_scanned &&
        dirty_drain(changed, (unsigned)(1 + bytes / REPAIR_WORK_BYTES), write_key, snapshot);
    return !is_complete && !snapshot->failed;
}

void journal_snapshot_end(struct journal_snapshot *snapshot, bool has_crdt)
{
    if (has_crdt) durable_watch(snapshot->crdt, NULL, NULL);
    dirty_free(&snapshot->changed);
    buffer_free(&snapshot->payload);
}
