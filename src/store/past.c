/* The timing wheel at a time that is earlier than the one at which its keys were filed. See partition.h. */
#include <limits.h>

#include "base/buffer.h"
#include "store/hidden.h"
#include "store/internal.h"

#define WHEEL_AHEAD_MS 1000

/* A scan's entry is only for reading. */
static void refile(void *context, struct entry *scanned)
{
    struct key key = scanned->key;
    struct entry entry;
    if (!item_has_expiry(scanned->item) || item_is_hidden(scanned->item)) return;
    key.hash = key_hash(scanned->partition->env, key.name);
    if (entry_find(&entry, scanned->partition, &key)) entry_refile(&entry);
}

void partition_refile_by(struct partition *partition, int64_t time_ms)
{
    if (LIKELY(partition->wheel.now_ms - WHEEL_AHEAD_MS <= time_ms) || !partition->wheel.slots) return;
    wheel_turn_back(&partition->wheel, &partition->slab, time_ms);
    const bool was_paused = partition->env->expiry_paused;
    partition->env->expiry_paused = true; /* nothing is removed during the scan */
    for (unsigned db = 0; db < partition->databases; db++) {
        uint64_t cursor = 0;
        do cursor = partition_scan(partition, (uint8_t)db, cursor, refile, NULL);
        while (cursor);
    }
    partition->env->expiry_paused = was_paused;
}

/* A hash is also visited if only some of its fields had expired. */
void partition_find_expired(struct partition *partition, int64_t time_ms, partition_visit *visit,
                            void *context)
{
    struct buffer due = {0};
    slab_handle handle;
    int steps = INT_MAX;
    if (time_ms <= 0) return;
    partition_refile_by(partition, time_ms);
    /* What is filed again at its own time would come up again, so that waits until all have been found. */
    while (buffer_room(&due, sizeof handle) &&
           (handle = wheel_pop(&partition->wheel, &partition->slab, time_ms, &steps))) {
        partition_file(partition, handle, INT64_MAX);
        buffer_append(&due, &handle, sizeof handle);
    }
    for (size_t at = 0; at < buffer_len(&due); at += sizeof handle) {
        struct entry entry;
        memcpy(&handle, due.begin + at, sizeof handle);
        if (!entry_of_item(&entry, partition, handle)) continue; /* of a flushed keyspace */
        const int64_t expires_at_ms = item_deadline(entry.item);
        const bool has_expired = expires_at_ms != ITEM_NO_DEADLINE && expires_at_ms < time_ms;
        if (has_expired || collection_earliest_ms(&entry) < time_ms) visit(context, &entry);
        entry_refile(&entry);
    }
    buffer_free(&due);
}
