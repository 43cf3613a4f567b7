/* What peers send is looked at before it is merged: a node that is faulty, or of another version, is refused,
 * and does no harm. See merge.h. */
#include <math.h>

#include "base/crc.h"
#include "store/replay/apply.h"
#include "store/internal.h"
#include "crdt/merge.h"
#include "crdt/merge_group.h"
#include "types/hash.h"

static bool is_deadline(int64_t ms)
{
    return ms == ITEM_NO_DEADLINE || ms >= 0;
}

static bool is_score(struct slice bytes)
{
    double score;
    memcpy(&score, bytes.ptr, sizeof score);
    return !isnan(score);
}

/* Lengths are right already. */
static bool has_good_arguments(const struct merge *m, const struct record *record)
{
    switch (record->op) {
    case RECORD_KEY_EXPIRE: return is_deadline(record_arg_int(record, 0));
    case RECORD_KEY_STORE: return record->args[0].len == 0 && is_deadline(record_arg_int(record, 1));
    case RECORD_STRING_SET: return is_deadline(record_arg_int(record, 1));
    case RECORD_STRING_APPEND:
    case RECORD_STRING_WRITE:
    case RECORD_STRING_BITS: return (uint64_t)record_arg_int(record, 0) <= unsettled_largest(&m->unsettled);
    case RECORD_LIST_INSERT: return record_arg_int(record, 0) >= -1;
    case RECORD_HASH_SET: return hash_is_deadline(record_arg_int(record, 2));
    case RECORD_HASH_EXPIRE: return hash_is_deadline(record_arg_int(record, 1));
    case RECORD_ZSET_SET:
    case RECORD_ZSET_ADD: return is_score(record->args[1]);
    default: return !merge_is_of_group(record->op) || merge_group_is_sound(record);
    }
}

/* What the index may have to keep of it. A SET's value stays in the partition, mostly. */
static bool fits(const struct merge *m, const struct record *record)
{
    size_t largest = unsettled_largest(&m->unsettled), len = record->key.len;
    for (int i = record->op == RECORD_STRING_SET; i < record->args_count; i++) {
        if (record->args[i].len > largest) return false;
        len += record->args[i].len;
    }
    return len <= largest;
}

bool merge_is_sound(const struct merge *m, const struct record *record)
{
    bool has_deadline = record->flags & RECORD_DEADLINE;
    if (!(record->flags & RECORD_STAMPED) || stamp_time(record->stamp) > STAMP_TIME_MAX ||
        record->seen.len > MERGE_SEEN_MAX || record->seen.len % sizeof(uint64_t))
        return false;
    if (has_deadline && (!is_deadline(record->deadline_ms) || record->deadline_from > record->stamp))
        return false;
    if (record->op == RECORD_MESSAGE) return record->args_count == 1 || record->args_count == 2;
    if (!record_is_well_formed(record) || !has_good_arguments(m, record) || !fits(m, record)) return false;
    return record->op == RECORD_FLUSH ||
           PARTITION_OF_SLOT(key_slot(record->key.ptr, record->key.len)) == m->partition->id;
}
