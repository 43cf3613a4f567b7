/* Compaction of a partition's slab: after a churn the objects that are left lie alone in their pages. A pass
 * goes over all keys in slices and shows every allocation to slab_relocate (base/slab.h), which moves it out
 * of a sparse page; the one place that names its handle is mended at once. No back-pointers are needed.
 *
 * The place in the pass is kept in partition->compaction: a keyspace, a hand over its table, and a
 * cursor into the collection there. Commands may change anything between two slices: what is passed
 * over then stays for the next pass, what is shown twice does no harm. Nothing that a client, a change
 * record or the memory count can see is touched.
 *
 * Cost: ~50 ns for what stays, ~200 ns for what moves; nothing while the slab is dense. Threading: the
 * partition's holder, between commands. Tests: test/unit/store/store_compact_test.c. */
#include "store/internal.h"

#include "base/mark.h"
#include "store/type/type.h"

static void compact_large(struct entry *entry)
{
    struct item_large large;
    memcpy(&large, entry->value.bytes, sizeof large);
    large.bytes = slab_relocate(&entry->partition->slab, large.bytes, large.capacity);
    memcpy(entry->value.bytes, &large, sizeof large);
}

/* The item in `slot` with all it owns, a collection from *cursor on; false: out of work. */
static bool compact_item(struct partition *partition, slab_handle *slot, uint64_t *cursor, uint32_t *work)
{
    struct slab *slab = &partition->slab;
    struct entry entry;
    slab_handle handle = slab_relocate(slab, *slot, item_size(slab_ptr(slab, *slot)));
    slab_handle from = *slot;
    *slot = handle;
    entry_at(&entry, partition, slot);
    if (handle != from && item_has_expiry(entry.item)) wheel_moved(&partition->wheel, slab, from, handle);
    value_work_done(work, 1);
    switch (item_representation(entry.item)) {
    case ITEM_LARGE: compact_large(&entry); return true;
    case ITEM_COLLECTION: return entry_type(&entry)->compact_some(&entry.value, cursor, work);
    default: return true;
    }
}

static bool compact_keyspace(struct partition *partition, struct keyspace *keyspace, uint32_t *work)
{
    struct compaction *at = &partition->compaction;
    slab_handle *slot;
    while ((slot = table_relocate(&keyspace->table, &partition->slab, &at->hand)) != NULL) {
        if (*work == 0 || !compact_item(partition, slot, &at->cursor, work)) return false;
        at->hand++;
        at->cursor = 0;
    }
    return true;
}

bool partition_compact_some(struct partition *partition, uint32_t *work)
{
    struct compaction *at = &partition->compaction;
    struct slab *slab = &partition->slab;
    CHECK(partition->env && !partition->reserved_next); /* P1; no promise is open */
    if (partition->pending) return false;               /* what waits there is not shown, and soon gone */
    if (!at->running) {
        if (LIKELY(!slab_is_loose(slab))) return false;
        MARK("compact.begins");
        *at = (struct compaction){.running = true, .sequence = partition->sequence};
        slab_compaction_begin(slab);
        if (partition->wheel.slots)
            partition->wheel.slots =
                slab_relocate(slab, partition->wheel.slots, WHEEL_SLOTS * sizeof(slab_handle));
    }
    uint64_t used_bytes = slab->used_bytes;
    while (at->keyspace < partition->databases &&
           compact_keyspace(partition, partition_keyspace_at(partition, at->keyspace), work)) {
        at->keyspace++;
        at->hand = 0;
    }
    const bool has_ended = at->keyspace == partition->databases &&
                           (!partition->derived || partition->derived->compact_some(partition, work));
    CHECK(slab->used_bytes == used_bytes);
    if (!has_ended) return true;
    slab_compaction_end(slab, at->sequence == partition->sequence);
    at->running = false;
    return false;
}
