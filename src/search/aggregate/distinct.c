/* See distinct.h. */
#include "search/aggregate/distinct.h"

static struct distinct_entry *entry_at(const struct pages *entries, uint32_t index)
{
    return pages_at(entries, index);
}

static uint32_t top_bit(uint32_t number)
{
    DCHECK(number > 0);
    return 1U << (31 - __builtin_clz(number));
}

static uint32_t *bucket_of(const struct pages *entries, uint32_t hash)
{
    const uint32_t half = top_bit(entries->count), index = hash & (2 * half - 1);
    return &entry_at(entries, index < entries->count ? index : index - half)->bucket;
}

static void link_entry(const struct pages *entries, uint32_t index)
{
    struct distinct_entry *entry = entry_at(entries, index);
    uint32_t *bucket = bucket_of(entries, entry->hash);
    entry->next = *bucket;
    *bucket = index + 1;
}

static void split_into(const struct pages *entries, uint32_t new_bucket)
{
    struct distinct_entry *old = entry_at(entries, new_bucket - top_bit(new_bucket));
    uint32_t link = old->bucket;
    old->bucket = 0;
    while (link) {
        const uint32_t index = link - 1;
        link = entry_at(entries, index)->next;
        link_entry(entries, index);
    }
}

static bool has_keys(const struct table_cell *row, const struct table_cell *keys, size_t key_count)
{
    for (size_t i = 0; i < key_count; i++) {
        const struct search_value a = table_unpack(row[i]), b = table_unpack(keys[i]);
        if (search_value_compare(&a, &b) != 0) return false;
    }
    return true;
}

struct distinct_entry *distinct_add(struct pages *entries, struct pages *table, const struct table_cell *keys,
                                    size_t key_count, struct aggregate_run *run)
{
    DCHECK(entries->count == table->count);
    uint64_t hash = 0;
    for (size_t i = 0; i < key_count; i++) {
        hash = value_hash(table_unpack(keys[i]), hash);
        run->work -= value_work(table_unpack(keys[i]));
    }
    for (uint32_t link = entries->count ? *bucket_of(entries, (uint32_t)hash) : 0; link;) {
        struct distinct_entry *entry = entry_at(entries, link - 1);
        run->work -= 5;
        if (entry->hash == (uint32_t)hash && has_keys(pages_at(table, link - 1), keys, key_count))
            return entry;
        link = entry->next;
    }
    const uint32_t index = entries->count;
    struct table_cell *row = pages_push(table, run->arena);
    struct distinct_entry *entry = row ? pages_push(entries, run->arena) : NULL;
    if (!entry) return NULL;
    memset(row, 0, table->item_size);
    memcpy(row, keys, key_count * sizeof *keys);
    *entry = (struct distinct_entry){.hash = (uint32_t)hash};
    if (index) split_into(entries, index);
    link_entry(entries, index);
    run->work -= 20 + table->item_size / 16;
    return entry;
}
