/* See home_replay.h. */
#include "persist/wal/home_replay.h"

#include <stdlib.h>

#include "base/shares.h"
#include "persist/wal/home_entry.h"
#include "script/source_record.h"
#include "store/rdb/rdb_entry.h"

#define ENTRY_BYTES (64U << 20) /* a larger one leaves a gap */

/* ---- looking ahead ---- */

void home_scan_records(struct home_scan *scan, struct slice records)
{
    const uint8_t *at = (const uint8_t *)records.ptr;
    const uint8_t *end = at + records.len;
    struct dotted_record record;
    struct script_source library;
    struct load_record load;
    while (at < end) {
        struct home_entry entry;
        const size_t len = dotted_decode(at, (size_t)(end - at), &record);
        size_t other_len = len ? 0 : source_record_decode(at, (size_t)(end - at), &library);
        if (!len && !other_len) other_len = load_record_decode(at, (size_t)(end - at), &load);
        const bool is_of_home = len && dotted_op_is_of_home(record.op);
        scan->has_home_records |= is_of_home;
        scan->has_others |= !is_of_home;
        if (!len && !other_len) return; /* they are not a member's */
        at += len + other_len;
        if (!is_of_home || record.op != DOTTED_HOME_ENTRY || !home_entry_read(record.body, &entry)) continue;
        if (entry.mark.term && record.sequence > scan->end->sequence)
            *scan->end = (struct home_end){true, record.sequence};
    }
}

/* It gives up at a segment that has only other records, so that no start reads a whole WAL twice. */
bool home_scan_needs_earlier(const struct home_scan *scan)
{
    return !scan->end->is_known && (scan->has_home_records || !scan->has_others);
}

static enum apply_result note_in_survey(struct home_replay *replay, const struct dotted_record *record)
{
    struct home_survey *survey = replay->survey;
    struct home_entry entry;
    survey->has_records = true;
    if (record->op != DOTTED_HOME_ENTRY) return APPLY_DONE;
    if (!home_entry_read(record->body, &entry)) return APPLY_CORRUPT;
    if (entry.mark.term) *survey = (struct home_survey){true, entry.mark, record->sequence};
    if (entry.mark.term && home_entry_sets_load(&entry)) replay->load = entry.load;
    return APPLY_DONE;
}

/* ---- records ---- */

/* From these a member that has become the home serves the others, which may be a few entries behind. */
static void keep_recent(const struct home_share *share, struct slice entry)
{
    struct home_store *store = share->store;
    const uint64_t maxmemory = share->env->config->maxmemory_bytes;
    const uint64_t bytes = buffer_len(&store->recent[1]);
    if (bytes > share_bytes(SHARE_HOME_RECENT, maxmemory)) {
        const struct buffer older = store->recent[0];
        store->recent[0] = store->recent[1];
        store->recent[1] = older;
        buffer_clear(&store->recent[1]);
    }
    write_string(&store->recent[1], entry);
}

/* One reader keeps what the store has besides its keys. */
static bool has_state(const struct home_replay *replay, const struct home_share *share)
{
    return !replay->is_private && !replay->wants_only_keys && share->end == PARTITION_COUNT;
}

/* The old keys are freed first, so that the memory never has both states. */
static void clear(const struct home_share *share)
{
    home_share_clear(share);
    for (unsigned id = share->first; id < share->end; id++)
        while (partition_free_some(home_store_open(share->store, id, share->env), UINT32_MAX)) continue;
}

static void give_up_state(struct home_replay *replay, const struct home_share *share, bool clears)
{
    struct home_store *store = share->store;
    if (clears) clear(share);
    replay->has_mark = false;
    replay->switching = HOME_NO_SWITCH;
    if (!has_state(replay, share)) return;
    store->mark = (struct home_mark){0};
    store->has_torn_switch = false;
    if (clears) buffer_clear(&store->settings);
    buffer_clear(&store->recent[0]);
    buffer_clear(&store->recent[1]);
}

/* A store without a mark has nothing to lose. A torn switch that a later entry follows does no harm either:
 * the node has then logged all its keys again. */
static void begin_switch(struct home_replay *replay, const struct home_share *share, uint64_t sequence,
                         bool clears)
{
    buffer_clear(&replay->switched);
    if (!replay->has_mark || (replay->end.is_known && sequence < replay->end.sequence)) {
        give_up_state(replay, share, clears);
        return;
    }
    replay->switching = clears ? HOME_SWITCH_KEEPS_ALL : HOME_SWITCH_KEEPS_SOME;
    if (replay->end.is_known) replay->switching = HOME_SWITCH_IS_SKIPPED;
    if (has_state(replay, share)) share->store->has_torn_switch = true;
}

static enum apply_result end_switch(struct home_replay *replay, const struct home_share *share)
{
    if (replay->switching == HOME_SWITCH_IS_SKIPPED) return APPLY_CORRUPT; /* the files have changed */
    give_up_state(replay, share, replay->switching == HOME_SWITCH_KEEPS_ALL);
    const enum apply_result result = home_records_apply(share, buffer_contents(&replay->switched));
    buffer_free(&replay->switched);
    return result;
}

/* The reader has learned the end in the middle of a switch, to which the record `sequence` belongs. */
static enum apply_result decide_switch(struct home_replay *replay, const struct home_share *share,
                                       uint64_t sequence)
{
    if (sequence <= replay->end.sequence) return end_switch(replay, share);
    replay->switching = HOME_SWITCH_IS_SKIPPED;
    buffer_free(&replay->switched);
    return APPLY_DONE;
}

static enum apply_result apply_entry(struct home_replay *replay, const struct home_share *share,
                                     const struct dotted_record *record)
{
    struct home_entry entry;
    if (!home_entry_read(record->body, &entry)) return APPLY_CORRUPT;
    if (!entry.mark.term && replay->has_mark) {
        begin_switch(replay, share, record->sequence, false);
        return APPLY_DONE;
    }
    enum apply_result result = replay->switching ? end_switch(replay, share) : APPLY_DONE;
    if (result == APPLY_DONE) result = home_records_apply(share, entry.records);
    replay->has_mark = entry.mark.term != 0;
    if (home_entry_sets_load(&entry)) replay->load = entry.load;
    if (result != APPLY_DONE || !has_state(replay, share)) return result;
    if (record->body.len <= ENTRY_BYTES) keep_recent(share, record->body);
    return home_entry_apply_head(share->store, &entry) ? APPLY_DONE : APPLY_NO_MEMORY;
}

static enum apply_result apply(struct home_replay *replay, const struct home_share *share,
                               const struct dotted_record *record)
{
    if (replay->end.is_known && home_replay_keeps_records(replay)) {
        const enum apply_result result = decide_switch(replay, share, record->sequence);
        if (result != APPLY_DONE) return result;
    }
    if (record->op == DOTTED_HOME_ENTRY) return apply_entry(replay, share, record);
    if (record->op == DOTTED_HOME_CLEAR) begin_switch(replay, share, record->sequence, true);
    if (record->op == DOTTED_HOME_CLEAR || replay->switching == HOME_SWITCH_IS_SKIPPED) return APPLY_DONE;
    if (!replay->switching) return home_records_apply(share, record->body);
    buffer_append(&replay->switched, record->body.ptr, record->body.len);
    return replay->switched.failed ? APPLY_NO_MEMORY : APPLY_DONE;
}

enum apply_result home_replay_apply(struct home_replay *replay, const struct home_replay_place *place,
                                    const struct dotted_record *record)
{
    if (record->partition != HOME_PARTITION) return APPLY_CORRUPT;
    if (replay->survey) return note_in_survey(replay, record);
    if (place->first == place->end) return APPLY_DONE;
    const struct partition *model = place->partitions[place->folds ? place->first : place->end - 1];
    if (model->sibling) replay->store = home_store_of(model->sibling);
    if (!replay->store) {
        if (!place->folds) return APPLY_DONE;
        replay->store =
            home_store_create(model->databases, place->memory, model->limit_bytes, place->first, place->end);
        replay->is_private = replay->store != NULL;
    }
    if (!replay->store) return APPLY_NO_MEMORY;
    const struct home_share share = {replay->store, model->env,    place->first,
                                     place->end,    place->subset, replay->skipped};
    return apply(replay, &share, record);
}

/* ---- folding ---- */

struct fold {
    struct partition *const *partitions;
    bool failed;
};

static void fold_key(void *context, struct entry *entry)
{
    struct fold *fold = context;
    const struct slice name = item_key(entry->item);
    struct partition *partition = fold->partitions[partition_of_key(name)];
    const struct key key = {.name = name, .hash = key_hash(partition->env, name), .db = entry->key.db};
    struct entry target;
    size_t len = 0;
    char *payload = rdb_object_dump_as(entry, false, &len);
    entry_find(&target, partition, &key);
    fold->failed |= !payload || rdb_object_restore_exact(&target, (struct slice){payload, len},
                                                         item_deadline(entry->item)) != RDB_OK;
    free(payload);
}

bool home_replay_fold(struct home_replay *replay, const struct home_replay_place *place)
{
    struct home_store *store = replay->store;
    struct fold fold = {.partitions = place->partitions};
    for (; store->first < store->end && !fold.failed; home_store_drop_first(store)) {
        struct partition *sibling =
            home_store_open(store, store->first, place->partitions[place->first]->env);
        for (unsigned db = 0; db < sibling->databases; db++) {
            uint64_t cursor = 0;
            do cursor = partition_scan(sibling, (uint8_t)db, cursor, fold_key, &fold);
            while (cursor && !fold.failed);
        }
    }
    home_replay_free(replay);
    return !fold.failed;
}

uint64_t home_replay_count_keys(const struct home_replay *replay)
{
    uint64_t keys = 0;
    if (!replay->is_private) return 0;
    for (unsigned id = replay->store->first; id < replay->store->end; id++)
        keys += partition_count_hint(&replay->store->partitions[id], false);
    return keys;
}

void home_replay_free(struct home_replay *replay)
{
    if (replay->is_private) home_store_destroy(replay->store);
    buffer_free(&replay->switched);
    replay->store = NULL;
    replay->is_private = false;
}
