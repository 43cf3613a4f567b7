/* See home_snapshot.h. */
#include "persist/wal/home_snapshot.h"

#include "persist/wal/home_entry.h"

#define RECORD_BYTES (16U << 10) /* of change records in one dotted record, or somewhat more */

static void write_out(struct home_snapshot *snapshot, enum dotted_op op)
{
    struct journal_snapshot *stream = snapshot->stream;
    struct dotted_record record = {
        .body = buffer_contents(&snapshot->records), .partition = HOME_PARTITION, .op = (uint8_t)op};
    if (snapshot->records.failed ||
        (record.body.len && !journal_write(&stream->journal, &stream->output, &record)))
        stream->failed = true;
    buffer_clear(&snapshot->records);
}

static void add_record(void *context, const struct record *record)
{
    struct home_snapshot *snapshot = context;
    struct buffer *records = &snapshot->records;
    if (buffer_room(records, record_size_max(record)))
        records->at += record_encode(record, (uint8_t *)records->at);
    if (buffer_len(records) >= RECORD_BYTES) write_out(snapshot, DOTTED_HOME_RECORDS);
}

void home_snapshot_begin(struct home_snapshot *snapshot, struct home_store *store,
                         struct journal_snapshot *stream)
{
    *snapshot = (struct home_snapshot){.store = store, .stream = stream};
    image_begin(&snapshot->image, &store->partition, add_record, snapshot);
}

bool home_snapshot_step(struct home_snapshot *snapshot, struct store_env *env, uint64_t bytes)
{
    home_store_open(snapshot->store, env);
    return image_some(&snapshot->image, bytes);
}

bool home_snapshot_finish(struct home_snapshot *snapshot)
{
    const struct home_entry entry = home_entry_of_state(snapshot->store);
    write_out(snapshot, DOTTED_HOME_RECORDS);
    if (entry.mark.term || entry.settings.len) home_entry_write_head(&snapshot->records, &entry);
    write_out(snapshot, DOTTED_HOME_ENTRY);
    return !snapshot->stream->failed;
}

void home_snapshot_end(struct home_snapshot *snapshot)
{
    image_end(&snapshot->image);
    buffer_free(&snapshot->records);
}
