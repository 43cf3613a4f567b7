/* The usual commands of this node become short changes. See shortcut.h. */
#include "crdt/partition/shortcut/shortcut.h"

#include "crdt/partition/queue/queue.h"
#include "crdt/partition/types/nested.h"
#include "store/mutate/mutate.h"
#include "types/list.h"

static bool capture_set(struct crdt *crdt, struct entry *entry, const struct record *record,
                        struct short_change *change)
{
    struct slice meta = item_meta(entry->item);
    uint64_t old;
    if (!short_plain_dot(meta, &old) || (!old && short_has_note(crdt, &entry->key))) return false;
    change->form = SHORT_SET;
    change->dot = crdt_next_dot(crdt);
    change->value = record->args[0];
    memcpy((char *)meta.ptr, &change->dot, sizeof change->dot);
    return true;
}

bool short_counts(const struct crdt *crdt, const struct item *item)
{
    struct plain_key key;
    struct plain_sum sum;
    return short_plain_key(item, &key) && short_find_sum(&key, 0, crdt->self, &sum);
}

/* Metadata of another length may move the item, into which the change points. */
static bool capture_add(struct crdt *crdt, struct entry *entry, const struct plain_key *key,
                        const struct record *record, struct short_change *change)
{
    char bytes[META_MAX + 32];
    struct plain_sum sum;
    if (!short_find_sum(key, 0, crdt->self, &sum)) return false;
    change->form = SHORT_ADD;
    change->dot = crdt_next_dot(crdt);
    change->run = sum.run;
    change->total = sum.total + (uint64_t)record_arg_int(record, 0);
    if (LIKELY(short_sum_fits(key, &sum, change->total))) {
        short_overwrite_sum(key->meta, &sum, change);
        return true;
    }
    const struct slice meta = short_replace_sum(key, &sum, change, bytes);
    if (!meta.len || entry_set_meta(entry, meta) != VALUE_OK) return false;
    change->key = item_key(entry->item);
    change->expiry.ptr = item_meta(entry->item).ptr + 1;
    return true;
}

void short_capture_element(struct crdt *crdt, struct short_change *change, struct slice name,
                           const struct shown *shown)
{
    change->field_at_ms = shown->cell.expires_at_ms;
    change->form = change->field_at_ms == EXPIRY_NONE ? SHORT_WRITE : SHORT_EXPIRING;
    change->dot = crdt_next_dot(crdt);
    change->name = name;
    change->value = shown->cell.value;
    memcpy((char *)shown->meta.ptr, &change->dot, sizeof change->dot);
}

static bool capture_element(struct crdt *crdt, struct entry *entry, const struct record *record,
                            struct short_change *change)
{
    struct shown shown;
    CHECK(shown_find_in(&entry->value, change->type, record->args[0], &shown));
    if (shown.meta.len != sizeof change->dot) return false;
    shown.cell.value = change->type == ITEM_SET ? SLICE("") : record->args[1];
    short_capture_element(crdt, change, record->args[0], &shown);
    return true;
}

static bool is_fresh(struct slice stored)
{
    return position_dot(meta_after(stored)) == 0;
}

/* Of one element, at an end. A push of several has put them all in before its first record. */
static bool capture_push(struct crdt *crdt, struct entry *entry, const struct record *record,
                         struct short_change *change)
{
    const uint32_t last = list_count(&entry->value) - 1;
    const int64_t index = record_arg_int(record, 0);
    struct position position;
    if (last == 0 || (index > 0 && index != last)) return false;
    change->end = index == 0 ? POSITION_HEAD : POSITION_TAIL;
    change->value = list_get(&entry->value, index == 0 ? 0 : last);
    if (!is_fresh(change->value) || is_fresh(list_get(&entry->value, index == 0 ? 1 : last - 1)))
        return false;
    change->form = SHORT_PUSH;
    change->dot = crdt_next_dot(crdt);
    position_at_end(&position, change->end, change->dot);
    meta_overwrite(change->value, position_name(&position));
    return true;
}

static bool capture_pop(struct crdt *crdt, struct short_change *change)
{
    change->name = position_name(&crdt->stash.first);
    if (!slice_equal(change->name, position_name(&crdt->stash.last))) return false;
    change->form = SHORT_POP;
    change->dot = crdt_next_dot(crdt);
    return true;
}

static bool capture_any(struct crdt *crdt, struct entry *entry, const struct record *record,
                        struct short_change *change)
{
    const bool has_stash = crdt->stash.kind != STASH_NONE;
    struct plain_key key;
    if (record->op == RECORD_STRING_SET) return !has_stash && capture_set(crdt, entry, record, change);
    if (!short_plain_key(entry->item, &key)) return false;
    change->expiry = key.expiry;
    if (has_stash)
        return record->op == RECORD_LIST_REMOVE && crdt->stash.kind == STASH_RANGE &&
               capture_pop(crdt, change);
    switch (record->op) {
    case RECORD_STRING_ADD: return capture_add(crdt, entry, &key, record, change);
    case RECORD_HASH_SET:
    case RECORD_SET_ADD:
    case RECORD_ZSET_SET: return capture_element(crdt, entry, record, change);
    case RECORD_LIST_INSERT: return capture_push(crdt, entry, record, change);
    default: return false;
    }
}

/* Such a change has the long encoding. */
static __attribute__((noinline)) bool capture_nested(struct crdt *crdt, struct entry *entry,
                                                     const struct record *record)
{
    const struct nested_type *nested = cell_type_of(item_type(entry->item))->nested;
    struct plain_key key;
    struct change change;
    if (!nested->shortcut || crdt->cell_followers || !short_plain_key(entry->item, &key) ||
        !nested->shortcut(crdt, &entry->value, record, &change))
        return false;
    struct reader expiry = reader_of(key.expiry);
    change.expiry = expiry_read(&expiry, &(struct cell_shown){.expires_at_ms = item_deadline(entry->item)});
    change.db = entry->key.db;
    change.key = record->key;
    change_prepare(crdt, &change);
    change_emit(crdt, change.dot);
    queue_note_removal(crdt, entry, change.dot);
    crdt_note_changed(crdt, &entry->key);
    crdt_tell_watch(crdt, change.db, change.key);
    return true;
}

bool short_capture(struct crdt *crdt, struct entry *entry, const struct record *record)
{
    struct short_change change;
    if (!entry->item) return false;
    if (UNLIKELY(record->op >= RECORD_FIRST_OF_MODULES)) return capture_nested(crdt, entry, record);
    change.type = (uint8_t)item_type(entry->item);
    change.db = entry->key.db;
    change.end = 0;
    change.key = record->key;
    change.at_ms = item_deadline(entry->item);
    change.expiry = change.name = change.value = SLICE("");
    if (!capture_any(crdt, entry, record, &change)) return false;
    short_emit(crdt, &change);
    if (change.form == SHORT_POP) queue_note_removal(crdt, entry, change.dot);
    short_tell_watch(crdt, entry, &change);
    return true;
}
