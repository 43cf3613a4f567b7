/* See home_entry.h. */
#include "persist/wal/home_entry.h"

#include "store/mutate/mutate.h"

void home_mark_write(struct buffer *out, const struct home_mark *mark)
{
    write_word(out, mark->group);
    write_word(out, mark->term);
    write_varint(out, mark->index);
    write_varint(out, mark->voters);
    write_varint(out, mark->voters_index);
}

struct home_mark home_mark_read(struct reader *reader)
{
    struct home_mark mark;
    mark.group = read_word(reader);
    mark.term = read_word(reader);
    mark.index = read_varint(reader);
    mark.voters = read_varint(reader);
    mark.voters_index = read_varint(reader);
    return mark;
}

void home_entry_write_head(struct buffer *out, const struct home_entry *entry)
{
    home_mark_write(out, &entry->mark);
    write_byte(out, entry->settings.ptr != NULL);
    if (entry->settings.ptr) write_string(out, entry->settings);
}

bool home_entry_read(struct slice bytes, struct home_entry *entry)
{
    struct reader reader = reader_of(bytes);
    *entry = (struct home_entry){.mark = home_mark_read(&reader)};
    if (read_byte(&reader)) entry->settings = read_string(&reader);
    entry->records = read_rest(&reader);
    const struct home_mark *mark = &entry->mark;
    const bool is_whole = mark->group && home_of_term(mark->term) && mark->index;
    const bool is_empty = !(mark->group | mark->term | mark->index | mark->voters);
    return !reader.failed && (is_whole || is_empty) && !(mark->voters & 1) &&
           mark->voters_index <= mark->index && mark->index <= INT64_MAX;
}

struct home_entry home_entry_of_state(const struct home_store *store)
{
    const struct slice settings =
        buffer_len(&store->settings) ? buffer_contents(&store->settings) : SLICE("");
    return (struct home_entry){.mark = store->mark, .settings = settings};
}

static bool is_wanted(const struct record *record, const struct bitmap256 *wanted)
{
    return !wanted || record->op == RECORD_FLUSH || bitmap_has(wanted, partition_of_key(record->key));
}

enum apply_result home_records_apply(struct home_store *store, struct slice records,
                                     const struct bitmap256 *wanted)
{
    struct applier applier; /* marks order the entries, so the records' own numbers are ignored */
    while (records.len) {
        struct record record;
        const int64_t used = record_decode((const uint8_t *)records.ptr, records.len, &record);
        if (used <= 0 || record.partition != HOME_PARTITION || !record.sequence) return APPLY_CORRUPT;
        records = (struct slice){records.ptr + used, records.len - (size_t)used};
        if (!is_wanted(&record, wanted)) continue;
        applier_start(&applier, HOME_PARTITION, record.sequence - 1);
        const enum apply_result result = record_apply(&applier, &store->partition, &record);
        if (result != APPLY_DONE) return result;
    }
    return APPLY_DONE;
}

enum apply_result home_entry_apply(struct home_store *store, const struct home_entry *entry,
                                   const struct bitmap256 *wanted)
{
    const enum apply_result result = home_records_apply(store, entry->records, wanted);
    if (result != APPLY_DONE) return result;
    if (entry->settings.ptr) {
        buffer_clear(&store->settings);
        buffer_append(&store->settings, entry->settings.ptr, entry->settings.len);
        if (store->settings.failed) return APPLY_NO_MEMORY;
    }
    store->mark = entry->mark;
    return APPLY_DONE;
}

/* A flush makes Redis replicas of this node sync again, so an empty database is left alone. */
void home_store_clear(struct home_store *store)
{
    struct partition *partition = &store->partition;
    store->mark = (struct home_mark){0};
    for (unsigned db = 0; db < partition->databases; db++)
        if (partition_keys(partition, (uint8_t)db)) mutate_flush(partition, (uint8_t)db);
}
