/* See kept.h. */
#include "store/kept.h"

#include <stdlib.h>

#include "store/internal.h"
#include "types/hash.h"
#include "types/zset.h"

static bool shrink(struct value *value, uint32_t len)
{
    if (len > value->len) return false;
    value->len = len;
    return true;
}

static void count_bytes(struct kept_value *kept, struct partition *partition)
{
    partition->kept_bytes -= kept->bytes;
    kept->bytes = kept->type == ITEM_HASH ? hash_memory(&kept->value) : zset_memory(&kept->value);
    partition->kept_bytes += kept->bytes;
}

bool kept_reserve(struct kept_value *kept, const struct entry *entry)
{
    CHECK(item_type(entry->item) == ITEM_HASH || item_type(entry->item) == ITEM_ZSET);
    *kept = (struct kept_value){.value = {.slab = &entry->partition->slab,
                                          .bytes = malloc(entry->value.len),
                                          .len = entry->value.len,
                                          .resize = shrink},
                                .type = (uint8_t)item_type(entry->item)};
    return kept->value.bytes != NULL;
}

void kept_take(struct kept_value *kept, const struct entry *entry)
{
    CHECK(!kept->is_taken && kept->value.len == entry->value.len);
    memcpy(kept->value.bytes, entry->value.bytes, entry->value.len);
    kept->is_taken = true;
    count_bytes(kept, entry->partition);
    entry->partition->env->stats.lazyfreed += pending_is_worth(entry);
}

bool kept_take_key(struct kept_value *kept, struct entry *entry, enum record_delete_reason reason)
{
    if (!kept_reserve(kept, entry)) return false;
    kept_take(kept, entry);
    entry_disown_value(entry);
    mutate_key_delete(entry, reason);
    return true;
}

uint64_t kept_count(const struct kept_value *kept)
{
    if (!kept->is_taken) return 0;
    return kept->type == ITEM_HASH ? hash_count(&kept->value) : zset_count(&kept->value);
}

void kept_remove(struct kept_value *kept, struct partition *partition, struct slice name)
{
    double score;
    if (!kept->is_taken) return;
    if (kept->type == ITEM_HASH ? hash_remove(&kept->value, name) : zset_remove(&kept->value, name, &score))
        count_bytes(kept, partition);
}

void kept_release(struct kept_value *kept, struct partition *partition)
{
    if (partition && kept->bytes) {
        partition->kept_bytes -= kept->bytes;
        pending_take_part(partition, kept->type, kept->value.bytes, kept->value.len);
    }
    free(kept->value.bytes);
    *kept = (struct kept_value){0};
}
