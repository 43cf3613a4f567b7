/* Short changes from other nodes, where they replace only what their senders had seen. See shortcut.h. */
#include "crdt/partition/shortcut/shortcut.h"

#include <stdckdint.h>

#include "base/mutant.h"
#include "crdt/partition/queue/queue.h"
#include "store/mutate/mutate_list.h"

enum outcome { DECLINED, APPLIED, OUT_OF_MEMORY };

static enum outcome outcome_of(int result)
{
    return result == VALUE_OK ? APPLIED : OUT_OF_MEMORY;
}

static bool is_replaced(const struct crdt *crdt, struct slice meta)
{
    uint64_t dot;
    if (MUTANT(set_wins_by_arrival)) return short_plain_dot(meta, &dot);
    return short_plain_dot(meta, &dot) && vector_covers(&crdt->their_seen, dot);
}

static void write_dot(struct slice meta, uint64_t dot)
{
    CHECK(meta.len == sizeof dot);
    memcpy((char *)meta.ptr, &dot, sizeof dot);
}

/* Whether the change had seen all that may be left of an absent key, here or elsewhere. */
static bool has_seen_remains(struct crdt *crdt, const struct key *key)
{
    return !short_has_note(crdt, key) && !queue_has_unseen(crdt, key, &crdt->their_seen) &&
           (!evicted_any(&crdt->missing, key->db) ||
            vector_dominates(&crdt->their_seen, &crdt->missing.settled));
}

static enum outcome apply_set(struct crdt *crdt, struct entry *entry, const struct short_change *change)
{
    if (entry->item ? !is_replaced(crdt, item_meta(entry->item)) : !has_seen_remains(crdt, &entry->key))
        return DECLINED;
    if (mutate_string_set(entry, change->value, change->at_ms) != VALUE_OK) return OUT_OF_MEMORY;
    write_dot(item_meta(entry->item), change->dot);
    return APPLIED;
}

static enum outcome apply_add(struct crdt *crdt, struct entry *entry, const struct plain_key *key,
                              const struct short_change *change)
{
    char bytes[META_MAX + 32];
    struct plain_sum sum;
    int64_t value;
    if (!short_find_sum(key, change->run, 0, &sum) || !vector_covers(&crdt->their_seen, sum.dot))
        return DECLINED;
    const int64_t delta = (int64_t)(change->total - sum.total);
    const bool fits = short_sum_fits(key, &sum, change->total);
    const struct slice meta = fits ? key->meta : short_replace_sum(key, &sum, change, bytes);
    if (!meta.len || !entry_integer(entry, &value) || ckd_add(&value, value, delta)) return DECLINED;
    if (mutate_string_add(entry, delta, value) != VALUE_OK) return OUT_OF_MEMORY;
    if (!fits) return outcome_of(entry_set_meta(entry, meta));
    short_overwrite_sum(item_meta(entry->item), &sum, change);
    return APPLIED;
}

/* An element keeps its metadata when its value changes, so one that is there gets its dot first. */
static enum outcome apply_element(struct crdt *crdt, struct entry *entry, const struct short_change *change)
{
    struct shown shown;
    const bool is_there = shown_find_in(&entry->value, change->type, change->name, &shown);
    if (is_there) {
        if (!is_replaced(crdt, shown.meta)) return DECLINED;
        write_dot(shown.meta, change->dot);
        if (shown.cell.expires_at_ms == change->field_at_ms && slice_equal(shown.cell.value, change->value))
            return APPLIED;
    }
    if (shown_set_in(entry, change->type, change->name, change->value, change->field_at_ms) != VALUE_OK)
        return OUT_OF_MEMORY;
    if (is_there) return APPLIED;
    CHECK(shown_find_in(&entry->value, change->type, change->name, &shown));
    write_dot(shown.meta, change->dot);
    return APPLIED;
}

static int compare_with(const struct crdt *crdt, const struct entry *entry, struct slice name, uint32_t index)
{
    struct position position;
    return position_compare(crdt->origins, name,
                            shown_list_position(list_get(&entry->value, index), &position));
}

static enum outcome apply_push(struct crdt *crdt, struct entry *entry, const struct short_change *change)
{
    const uint32_t count = list_count(&entry->value);
    const bool is_head = change->end == POSITION_HEAD;
    const int order = compare_with(crdt, entry, change->name, is_head ? 0 : count - 1);
    if (is_head ? order >= 0 : order <= 0) return DECLINED;
    if (mutate_list_push(entry, is_head ? LIST_HEAD : LIST_TAIL, &change->value, 1) != VALUE_OK)
        return OUT_OF_MEMORY;
    meta_overwrite(list_get(&entry->value, is_head ? 0 : count), change->name);
    return APPLIED;
}

/* Declines to pop the last element, since the general path must record that the key was emptied. */
static enum outcome apply_pop(struct crdt *crdt, struct entry *entry, const struct short_change *change)
{
    const uint32_t last = list_count(&entry->value) - 1;
    if (last == 0 || !vector_covers(&crdt->their_seen, position_dot(change->name))) return DECLINED;
    /* In a queue, an element leaves at the end opposite to its push. That end has been prefetched. */
    uint32_t index = change->name.ptr[0] == POSITION_HEAD ? last : 0;
    if (compare_with(crdt, entry, change->name, index) != 0) {
        index = last - index;
        if (compare_with(crdt, entry, change->name, index) != 0) return DECLINED;
    }
    mutate_list_remove(entry, index, 1);
    queue_note_removal(crdt, entry, change->dot);
    return APPLIED;
}

static enum outcome apply_any(struct crdt *crdt, struct entry *entry, const struct short_change *change)
{
    struct plain_key key;
    if ((entry->item && item_is_hidden(entry->item)) || !queue_files_are_seen(crdt, &crdt->their_seen))
        return DECLINED;
    if (change->form == SHORT_SET) return apply_set(crdt, entry, change);
    if (!entry->item || item_type(entry->item) != change->type || !short_plain_key(entry->item, &key) ||
        !slice_equal(key.expiry, change->expiry) || item_deadline(entry->item) != change->at_ms)
        return DECLINED;
    switch (change->form) {
    case SHORT_ADD: return apply_add(crdt, entry, &key, change);
    case SHORT_PUSH: return apply_push(crdt, entry, change);
    case SHORT_POP: return apply_pop(crdt, entry, change);
    default: return apply_element(crdt, entry, change);
    }
}

bool short_apply(struct crdt *crdt, const struct short_change *change)
{
    const struct key key = {
        .name = change->key, .hash = key_hash(crdt->partition->env, change->key), .db = change->db};
    struct entry entry;
    entry_find(&entry, crdt->partition, &key);
    const enum outcome outcome = apply_any(crdt, &entry, change);
    if (outcome == APPLIED) short_tell_watch(crdt, &entry, change);
    if (outcome == OUT_OF_MEMORY) {
        struct open_key k;
        key_open(&k, crdt, change->db, change->key);
        k.failed = true;
        key_close(&k);
    }
    return outcome != DECLINED;
}
