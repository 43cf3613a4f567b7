/* Verification of a whole partition, for tests and the simulator: what partition.h, item.h and wheel.h
 * promise is looked at in every item. Nothing is changed. Costs a walk over all there is.
 *
 * What is wrong with the partition's own books comes back as a sentence; what is wrong inside a table or a
 * value stops the process in that type's own <type>_verify, whose CHECK names it.
 * Tests: test/unit/store/store_verify_test.c. */
#include "store/internal.h"

#include <stdarg.h>
#include <stdio.h>

#include "sim/verify/verify.h"
#include "store/in_use.h"
#include "store/type/type.h"

struct verification {
    struct partition *partition;
    char *complaint;
    size_t size;
    bool failed;
    uint64_t bytes; /* what has been met so far takes in the slab */
    uint64_t filed; /* items that have to be in the wheel */
};

__attribute__((format(printf, 2, 3))) static void complain(struct verification *v, const char *format, ...)
{
    if (v->failed) return; /* the first one tells most */
    v->failed = true;
    int n = snprintf(v->complaint, v->size, "partition %u: ", v->partition->id);
    if (n < 0 || (size_t)n >= v->size) return;
    va_list args;
    va_start(args, format);
    vsnprintf(v->complaint + n, v->size - (size_t)n, format, args);
    va_end(args);
}

static void verify_string(struct verification *v, const struct entry *entry)
{
    struct item_large large;
    uint32_t len = entry->value.len;
    switch (item_representation(entry->item)) {
    case ITEM_INT:
        if (len != 1 && len != 2 && len != 4 && len != 8) complain(v, "an integer of %u bytes", len);
        break;
    case ITEM_LARGE:
        memcpy(&large, entry->value.bytes, sizeof large);
        if (len != sizeof large || large.len > large.capacity) complain(v, "a string longer than its bytes");
        break;
    default:
        if (len > ITEM_INLINE_MAX) complain(v, "%u bytes of a string inside its item", len);
    }
}

static void verify_item(struct verification *v, struct entry *entry)
{
    struct slice name = item_key(entry->item);
    int shown = name.len < 40 ? (int)name.len : 40;
    if (item_has_meta(entry->item) != v->partition->slab.has_meta)
        complain(v, "key %.*s and its slab disagree on whether it has metadata", shown, name.ptr);
    else if (item_meta(entry->item).len > META_MAX)
        complain(v, "key %.*s has more than %u bytes of metadata", shown, name.ptr, META_MAX);
    bool is_collection = item_representation(entry->item) == ITEM_COLLECTION;
    if (is_collection == (item_type(entry->item) == ITEM_STRING))
        complain(v, "key %.*s: a representation of another type", shown, name.ptr);
    else if (is_collection)
        entry_type(entry)->verify(&entry->value);
    else
        verify_string(v, entry);
    if (entry_count(entry) == 0 && !entry_type(entry)->may_be_empty)
        complain(v, "key %.*s is an empty collection (P3)", shown, name.ptr);
    bool has_deadline = item_deadline(entry->item) != ITEM_NO_DEADLINE || entry_is_timed_hash(entry);
    if (has_deadline && !item_has_expiry(entry->item))
        complain(v, "key %.*s has a deadline, but no place in the wheel", shown, name.ptr);
}

static void verify_keyspace(struct verification *v, unsigned number)
{
    struct partition *partition = v->partition;
    const struct keyspace *keyspace = partition_keyspace_at(partition, number);
    struct table_iter iter;
    uint32_t expires = 0, timed_hashes = 0, hidden = 0;
    uint64_t deadline_sum_ms = 0;
    /* The hashes of keys are the holder's knowledge. */
    table_check(&keyspace->table, &partition->slab, partition->env ? &store_item_table : NULL, partition);
    table_iter_begin(&iter, &keyspace->table, &partition->slab);
    for (slab_handle handle; (handle = table_iter_next(&iter)) != 0;) {
        struct entry entry;
        entry_at(&entry, partition, &handle);
        verify_item(v, &entry);
        int64_t deadline_ms = item_is_hidden(entry.item) ? ITEM_NO_DEADLINE : item_deadline(entry.item);
        hidden += item_is_hidden(entry.item);
        expires += deadline_ms != ITEM_NO_DEADLINE;
        deadline_sum_ms += deadline_weight_ms(deadline_ms);
        timed_hashes += entry_is_timed_hash(&entry);
        v->filed += item_has_expiry(entry.item);
        v->bytes += entry_memory(&entry) - ENTRY_TABLE_SHARE;
    }
    v->bytes += table_memory(&keyspace->table);
    for (unsigned db = partition_databases_in_use(partition);
         keyspace->table.buckets && db < partition->databases; db++)
        if (partition->keyspace_of_db[db] == number)
            complain(v, "database %u has a table, but is not in use", db);
    if (expires != keyspace->expires)
        complain(v, "keyspace %u has %u keys with a deadline, but counts %u (P4)", number, expires,
                 keyspace->expires);
    if (hidden != keyspace->hidden)
        complain(v, "keyspace %u has %u hidden keys, but counts %u (P4)", number, hidden, keyspace->hidden);
    if (deadline_sum_ms != keyspace->deadline_sum_ms)
        complain(v, "keyspace %u has a wrong sum of deadlines (P4)", number);
    if (timed_hashes != keyspace->timed_hashes)
        complain(v, "keyspace %u has %u hashes with a field that has a deadline, but counts %u (P5)", number,
                 timed_hashes, keyspace->timed_hashes);
}

/* ---- the wheel ---- */

/* An item in a slot that comes at `slot_ms`: is that early enough for it? */
static void verify_filing(struct verification *v, slab_handle handle, int64_t slot_ms)
{
    struct entry entry;
    entry_at(&entry, v->partition, &handle);
    int64_t deadline_ms = item_deadline(entry.item), field_ms = collection_earliest_ms(&entry);
    if (deadline_ms == ITEM_NO_DEADLINE || field_ms < deadline_ms) deadline_ms = field_ms;
    bool outlives = partition_peers(v->partition) && deadline_ms < v->partition->env->now_ms;
    /* A hash may have been filed for an expired field that has gone since. */
    int64_t delay_ms = partition_peers(v->partition) && item_type(entry.item) == ITEM_HASH ? OUTLIVES_MS : 0;
    if (slot_ms > v->partition->wheel.now_ms && slot_ms - 1 - delay_ms > deadline_ms && !outlives &&
        entry_of_item(&entry, v->partition, handle))
        complain(v, "an item that is due after %lld is looked at in %lld only", (long long)deadline_ms,
                 (long long)slot_ms);
}

static void verify_slot(struct verification *v, uint32_t slot, uint64_t *count)
{
    const struct wheel *wheel = &v->partition->wheel;
    struct slab *slab = &v->partition->slab;
    int64_t slot_ms = wheel_slot_ms(wheel, slot);
    slab_handle before = slot, at = ((const slab_handle *)slab_ptr(slab, wheel->slots))[slot];
    if ((at != 0) != (wheel->occupied[slot / 64] >> (slot & 63) & 1))
        complain(v, "the wheel's bit for slot %u is wrong", slot);
    for (bool first = true; at && !v->failed; first = false) {
        const struct item *item = slab_ptr(slab, at);
        if (!item_has_expiry(item) || item_expiry(item).previous != before ||
            first != !!(item->header & ITEM_WHEEL_HEAD)) {
            complain(v, "the list of the wheel's slot %u is broken", slot);
            return;
        }
        verify_filing(v, at, slot_ms);
        ++*count;
        before = at;
        at = item_expiry(item).next;
    }
}

static uint64_t verify_hidden(struct verification *v)
{
    const struct wheel *wheel = &v->partition->wheel;
    uint64_t count = 0;
    for (unsigned list = 0; list < HIDDEN_LISTS; list++) {
        slab_handle before = WHEEL_SLOTS + list;
        for (slab_handle at = wheel->hidden[list]; at && !v->failed; count++) {
            const struct item *item = slab_ptr(&v->partition->slab, at);
            if (!item_is_hidden(item) || item_expiry(item).previous != before) {
                complain(v, "list %u of hidden keys is broken", list);
                return count;
            }
            before = at;
            at = item_expiry(item).next;
        }
    }
    if (count != wheel->hidden_count) complain(v, "the wheel miscounts its hidden keys");
    return count;
}

static void verify_wheel(struct verification *v)
{
    const struct wheel *wheel = &v->partition->wheel;
    uint64_t count = 0;
    for (uint32_t slot = 0; wheel->slots && slot < WHEEL_SLOTS; slot++) verify_slot(v, slot, &count);
    if (wheel->slots) v->bytes += slab_rounded(WHEEL_SLOTS * sizeof(slab_handle));
    if (count != wheel->count)
        complain(v, "%llu items are in the wheel, but it counts %u", (unsigned long long)count, wheel->count);
    count += verify_hidden(v);
    /* Items of a flushed keyspace that wait to be freed are in it, too. */
    if (v->partition->pending ? count < v->filed : count != v->filed)
        complain(v, "%llu items are in the wheel, %llu have a place there (W1)", (unsigned long long)count,
                 (unsigned long long)v->filed);
}

bool partition_verify(const struct partition *partition, char *complaint, size_t size)
{
    /* Entries are made for writers: nothing is written here. */
    struct verification v = {
        .partition = (struct partition *)(uintptr_t)partition, .complaint = complaint, .size = size};
    for (unsigned number = 0; number < partition->databases; number++) verify_keyspace(&v, number);
    verify_wheel(&v);
    uint64_t used = slab_live_bytes(&partition->slab) - partition->kept_bytes - derived_bytes(partition);
    if (partition->pending ? used <= v.bytes : used != v.bytes)
        complain(&v, "%llu bytes are in use, what is there takes %llu", (unsigned long long)used,
                 (unsigned long long)v.bytes);
    return !v.failed;
}
