/* See home_replay.h. */
#include "persist/wal/home_replay.h"

#include <stdlib.h>

#include "persist/wal/home_entry.h"
#include "store/rdb/rdb_entry.h"

static enum apply_result apply(struct home_store *store, const struct dotted_record *record,
                               const struct bitmap256 *wanted)
{
    struct home_entry entry;
    if (record->op == DOTTED_HOME_RECORDS) return home_records_apply(store, record->body, wanted);
    if (record->op == DOTTED_HOME_ENTRY)
        return home_entry_read(record->body, &entry) ? home_entry_apply(store, &entry, wanted)
                                                     : APPLY_CORRUPT;
    home_store_clear(store);
    return APPLY_DONE;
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
    return apply(replay->store, record, replay->is_private ? &replay->wanted : NULL);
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
    replay->store = NULL;
    replay->is_private = false;
}
