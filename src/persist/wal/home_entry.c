/* See home_entry.h. */
#include "persist/wal/home_entry.h"

#include "store/mutate/mutate.h"

#define BATCH_RECORDS 16 /* whose keys are prefetched together */

enum { HAS_SETTINGS = 1, HAS_LOAD = 2 };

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
    write_byte(out, (entry->settings.ptr ? HAS_SETTINGS : 0) | (entry->load.revision ? HAS_LOAD : 0));
    if (entry->settings.ptr) write_string(out, entry->settings);
    if (entry->load.revision && buffer_room(out, LOAD_RECORD_MAX))
        out->at += load_record_encode(&entry->load, (uint8_t *)out->at);
}

bool home_entry_read(struct slice bytes, struct home_entry *entry)
{
    struct reader reader = reader_of(bytes);
    *entry = (struct home_entry){.mark = home_mark_read(&reader)};
    const unsigned parts = read_byte(&reader);
    if (parts & HAS_SETTINGS) entry->settings = read_string(&reader);
    entry->records = read_rest(&reader);
    if (parts & HAS_LOAD) {
        const size_t len = load_record_decode(entry->records.ptr, entry->records.len, &entry->load);
        if (!len) return false;
        entry->records = (struct slice){entry->records.ptr + len, entry->records.len - len};
    }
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
    return (struct home_entry){.mark = store->mark, .settings = settings, .load = store->load};
}

bool home_entry_apply_head(struct home_store *store, const struct home_entry *entry)
{
    if (entry->settings.ptr) {
        buffer_clear(&store->settings);
        buffer_append(&store->settings, entry->settings.ptr, entry->settings.len);
        if (store->settings.failed) return false;
    }
    if (home_entry_sets_load(entry)) store->load = entry->load;
    store->mark = entry->mark;
    return true;
}

/* ---- records ---- */

/* Siblings are flushed in ascending order, and an empty one emits nothing. */
bool home_record_is_repeated(struct home_store *store, const struct record *record, uint8_t db)
{
    if (record->op == RECORD_SWAP) return record->partition != 0;
    for (unsigned id = record->partition + 1U; record->op == RECORD_FLUSH && id < store->end; id++)
        if (partition_keys(&store->partitions[id], db)) return true;
    return false;
}

void home_record_write(struct buffer *out, const struct record *record)
{
    struct record named = *record;
    named.partition = HOME_PARTITION;
    if (!out->failed && buffer_room(out, record_size_max(&named)))
        out->at += record_encode(&named, (uint8_t *)out->at);
}

/* Gives the record its sibling's ID. False: it is malformed. */
static bool take_record(struct slice *records, struct record *record)
{
    const int64_t used = record_decode((const uint8_t *)records->ptr, records->len, record);
    if (used <= 0 || record->partition != HOME_PARTITION || !record->sequence) return false;
    *records = (struct slice){records->ptr + used, records->len - (size_t)used};
    record->partition = partition_of_key(record->key);
    return true;
}

struct bitmap256 home_records_partitions(struct slice records)
{
    struct bitmap256 partitions = {0};
    for (struct record record; records.len && take_record(&records, &record);) {
        if (home_record_is_of_all(&record)) return bitmap_all();
        bitmap_add(&partitions, record.partition);
    }
    return partitions;
}

static bool is_in_share(const struct home_share *share, unsigned id)
{
    return id >= share->first && id < share->end && !bitmap_has(&share->skipped, id);
}

static enum apply_result apply_to(const struct home_share *share, unsigned id, struct record *record)
{
    struct applier applier; /* marks order the entries, so the records' own numbers are ignored */
    record->partition = (uint16_t)id;
    applier_start(&applier, record->partition, record->sequence - 1);
    return key_subset_apply(share->subset, &applier, home_store_open(share->store, id, share->env), record);
}

static enum apply_result apply(const struct home_share *share, struct record *record)
{
    if (!home_record_is_of_all(record)) return apply_to(share, record->partition, record);
    enum apply_result result = APPLY_DONE;
    for (unsigned id = share->first; id < share->end && result == APPLY_DONE; id++)
        if (is_in_share(share, id)) result = apply_to(share, id, record);
    return result;
}

enum apply_result home_records_apply(const struct home_share *share, struct slice records)
{
    enum apply_result result = APPLY_DONE;
    while (records.len && result == APPLY_DONE) {
        struct record batch[BATCH_RECORDS];
        struct key_lookup lookups[BATCH_RECORDS];
        size_t count = 0;
        size_t keys = 0;
        while (records.len && count < BATCH_RECORDS) {
            struct record *record = &batch[count];
            if (!take_record(&records, record)) return APPLY_CORRUPT;
            const unsigned id = record->partition;
            const bool is_of_key = !home_record_is_of_all(record);
            if (is_of_key && !is_in_share(share, id)) continue;
            if (is_of_key && !key_subset_has(share->subset, record->key)) continue;
            if (is_of_key)
                keys +=
                    record_find_lookup(home_store_open(share->store, id, share->env), record, &lookups[keys]);
            count++;
        }
        partition_prefetch_keys(lookups, keys);
        for (size_t i = 0; i < count && result == APPLY_DONE; i++) result = apply(share, &batch[i]);
    }
    return result;
}

static void restore_order(const struct home_share *share)
{
    unsigned first = share->first;
    while (first < share->end && !is_in_share(share, first)) first++;
    if (first == share->end) return;
    const struct partition *model = &share->store->partitions[first];
    for (unsigned db = 0; db < model->databases; db++) {
        unsigned other = db;
        while (model->keyspace_of_db[other] != db) other++;
        for (unsigned id = share->first; other != db && id < share->end; id++)
            if (is_in_share(share, id))
                mutate_swap_databases(home_store_open(share->store, id, share->env), (uint8_t)db,
                                      (uint8_t)other);
    }
}

/* A flush makes Redis replicas of this node sync again, so an empty database is left alone. */
void home_share_clear(const struct home_share *share)
{
    for (unsigned id = share->first; id < share->end; id++)
        for (unsigned db = 0; db < share->store->partitions[id].databases; db++)
            if (is_in_share(share, id) && partition_keys(&share->store->partitions[id], (uint8_t)db))
                mutate_flush(home_store_open(share->store, id, share->env), (uint8_t)db);
    restore_order(share);
}
