/* See home_snapshot.h. */
#include "persist/wal/home_snapshot.h"

#include "persist/wal/home_entry.h"

static void write_out(struct home_snapshot *snapshot, enum dotted_op op)
{
    struct journal_snapshot *stream = snapshot->stream;
    struct buffer *records = &snapshot->image.records;
    struct dotted_record record = {
        .body = buffer_contents(records), .partition = HOME_PARTITION, .op = (uint8_t)op};
    if (records->failed || (record.body.len && !journal_write(&stream->journal, &stream->output, &record)))
        stream->failed = true;
    buffer_clear(records);
}

void home_snapshot_begin(struct home_snapshot *snapshot, struct home_store *store,
                         struct journal_snapshot *stream)
{
    snapshot->stream = stream;
    io_mutex_lock(&store->lock);
    home_image_begin(&snapshot->image, store, HOME_IMAGE_SNAPSHOT, SLICE(""));
    io_mutex_unlock(&store->lock);
}

void home_snapshot_write(struct home_snapshot *snapshot)
{
    write_out(snapshot, DOTTED_HOME_RECORDS);
}

bool home_snapshot_finish(struct home_snapshot *snapshot)
{
    const struct home_entry entry = home_entry_of_state(snapshot->image.store);
    CHECK(home_image_next(&snapshot->image) < 0);
    write_out(snapshot, DOTTED_HOME_RECORDS);
    if (entry.mark.term || entry.settings.len) home_entry_write_head(&snapshot->image.records, &entry);
    write_out(snapshot, DOTTED_HOME_ENTRY);
    return !snapshot->stream->failed;
}

void home_snapshot_end(struct home_snapshot *snapshot)
{
    home_image_end(&snapshot->image);
}
