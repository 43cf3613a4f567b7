/* See home_replay.h. */
#include "persist/wal/home_replay.h"

#include <stdlib.h>

#include "persist/wal/home_entry.h"
#include "store/rdb/rdb_entry.h"

#define RECENT_BYTES (8U << 20)  /* in each of the store's two buffers, and one more entry */
#define ENTRY_BYTES  (64U << 20) /* a larger one leaves a gap */

/* From these a member that has become the home serves the others, which may be a few entries behind. */
static void keep_recent(struct home_store *store, struct slice entry)
{
    if (buffer_len(&store->recent[1]) > RECENT_BYTES) {
        const struct buffer older = store->recent[0];
        store->recent[0] = store->recent[1];
        store->recent[1] = older;
        buffer_clear(&store->recent[1]);
    }
    write_string(&store->recent[1], entry);
}

/* A store without a mark has nothing to lose, and takes the records at once. */
static void begin_switch(struct home_replay *replay, bool clears)
{
    struct home_store *store = replay->store;
    buffer_clear(&replay->switched);
    store->has_torn_switch = store->mark.term != 0;
    if (store->mark.term)
        replay->switching = clears ? HOME_SWITCHES_ALL : HOME_SWITCHES_SOME;
    else if (clears)
        home_store_clear(store);
}

static enum apply_result end_switch(struct home_replay *replay, const struct bitmap256 *wanted)
{
    struct home_store *store = replay->store;
    if (replay->switching == HOME_SWITCHES_ALL) home_store_clear(store);
    const enum apply_result result = home_records_apply(store, buffer_contents(&replay->switched), wanted);
    buffer_free(&replay->switched);
    buffer_clear(&store->recent[0]);
    buffer_clear(&store->recent[1]);
    replay->switching = HOME_NO_SWITCH;
    store->has_torn_switch = false;
    return result;
}

static enum apply_result apply_entry(struct home_replay *replay, struct slice bytes,
                                     const struct bitmap256 *wanted)
{
    struct home_entry entry;
    if (!home_entry_read(bytes, &entry)) return APPLY_CORRUPT;
    if (!entry.mark.term && replay->store->mark.term) {
        begin_switch(replay, false);
        return APPLY_DONE;
    }
    const enum apply_result result = replay->switching ? end_switch(replay, wanted) : APPLY_DONE;
    if (!replay->is_private && bytes.len <= ENTRY_BYTES) keep_recent(replay->store, bytes);
    return result == APPLY_DONE ? home_entry_apply(replay->store, &entry, wanted) : result;
}

static enum apply_result apply(struct home_replay *replay, const struct dotted_record *record,
                               const struct bitmap256 *wanted)
{
    if (record->op == DOTTED_HOME_ENTRY) return apply_entry(replay, record->body, wanted);
    if (record->op == DOTTED_HOME_CLEAR) {
        begin_switch(replay, true);
        return APPLY_DONE;
    }
    if (!replay->switching) return home_records_apply(replay->store, record->body, wanted);
    buffer_append(&replay->switched, record->body.ptr, record->body.len);
    return replay->switched.failed ? APPLY_NO_MEMORY : APPLY_DONE;
}

enum apply_result home_replay_apply(struct home_replay *replay, const struct home_replay_place *place,
                                    const struct dotted_record *record)
{
    if (record->partition != HOME_PARTITION) return APPLY_CORRUPT;
    const struct partition *model = place->partitions[place->folds ? place->first : HOME_PARTITION];
    if (model->sibling) replay->store = home_store_of(model->sibling);
    if (!replay->store) {
        if (!place->folds) return APPLY_DONE;
        replay->store = home_store_create(model->databases, place->memory, model->limit_bytes);
        replay->is_private = replay->store != NULL;
        for (unsigned p = place->first; p < place->end; p++) bitmap_add(&replay->wanted, p);
    }
    if (!replay->store) return APPLY_NO_MEMORY;
    home_store_open(replay->store, model->env);
    return apply(replay, record, replay->is_private ? &replay->wanted : NULL);
}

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
    struct partition *home = home_store_open(replay->store, place->partitions[place->first]->env);
    struct fold fold = {.partitions = place->partitions};
    for (unsigned db = 0; db < home->databases; db++) {
        uint64_t cursor = 0;
        do cursor = partition_scan(home, (uint8_t)db, cursor, fold_key, &fold);
        while (cursor && !fold.failed);
    }
    home_replay_free(replay);
    return !fold.failed;
}

void home_replay_free(struct home_replay *replay)
{
    if (replay->is_private) home_store_destroy(replay->store);
    buffer_free(&replay->switched);
    replay->store = NULL;
    replay->is_private = false;
}
