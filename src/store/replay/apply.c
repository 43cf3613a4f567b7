/* The applier; see apply.h. It opens the key and calls the row of the op (store/type/type.h). */
#include "store/replay/apply.h"

#include "store/internal.h"
#include "store/type/type.h"
#include "store/usage.h"

void applier_start(struct applier *applier, uint16_t partition, uint64_t sequence)
{
    applier->applied[partition] = sequence;
}

void applier_adopt(const struct applier *applier, struct partition *partition)
{
    partition->sequence = applier->applied[partition->id];
    partition->creation = 0;
}

static bool has_form(const struct record *record, const struct record_row *row)
{
    if (!row->apply && record->op != RECORD_FLUSH && record->op != RECORD_SWAP)
        return record->op == RECORD_HEARD;
    if (record->args_count != row->args_count &&
        record->args_count != row->args_count + row->has_optional_arg)
        return false;
    for (int i = 0; i < row->args_count; i++)
        if (row->lens[i] != RECORD_ANY && record->args[i].len != row->lens[i]) return false;
    return true;
}

bool record_is_well_formed(const struct record *record)
{
    return has_form(record, record_row_of(record->op));
}

static enum apply_result apply_to_key(struct partition *partition, const struct record *record,
                                      const struct record_row *row, uint8_t db)
{
    struct entry entry;
    struct key key = {.name = record->key, .hash = key_hash(partition->env, record->key), .db = db};
    if (!entry_find(&entry, partition, &key) && !row->is_whole && !(record->flags & RECORD_CREATES))
        return APPLY_CORRUPT;
    if (entry.item && !(record->flags & RECORD_PART)) usage_touch(entry.item, partition->env);
    const enum item_type type = record_op_type(record->op);
    if (type != ITEM_STRING && entry.item && item_type(entry.item) != type) return APPLY_CORRUPT;
    return row->apply(&entry, record);
}

static enum apply_result apply(struct partition *partition, const struct record *record)
{
    uint8_t db, other;
    const struct record_row *row = record_row_of(record->op);
    if (!has_form(record, row) || !partition_database_of(partition, record->keyspace, &db))
        return APPLY_CORRUPT;
    if (record->op == RECORD_HEARD) return APPLY_DONE; /* only members of 0.1.0 wrote it */
    if (record->op == RECORD_FLUSH) return apply_result_of(mutate_flush(partition, db));
    if (record->op != RECORD_SWAP) return apply_to_key(partition, record, row, db);
    if (!partition_database_of(partition, (uint64_t)record_arg_int(record, 0), &other)) return APPLY_CORRUPT;
    return apply_result_of(mutate_swap_databases(partition, db, other));
}

bool record_find_lookup(struct partition *partition, const struct record *record, struct key_lookup *out)
{
    if (!record->key.len || !partition_database_of(partition, record->keyspace, &out->db)) return false;
    out->partition = partition;
    out->hash = key_hash(partition->env, record->key);
    return true;
}

enum apply_result record_apply(struct applier *applier, struct partition *partition,
                               const struct record *record)
{
    CHECK(record->partition == partition->id && partition->env);
    uint64_t *applied = &applier->applied[partition->id];
    if (record->sequence <= *applied) return APPLY_COVERED;
    if (record->sequence != *applied + 1) return APPLY_GAP;
    struct store_env *env = partition->env;
    bool paused = env->expiry_paused;
    env->applied = record;
    env->expiry_paused = true;
    enum apply_result result = apply(partition, record);
    env->applied = NULL;
    env->expiry_paused = paused;
    if (result == APPLY_DONE) *applied = record->sequence;
    return result;
}
