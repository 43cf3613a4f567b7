/* Calls of a collection's type (store/type/type.h). */
#include "store/internal.h"

#include "store/type/type.h"
#include "types/hash.h"

/* The types read values through a const pointer; an entry's is its first member. */

void collection_free(struct entry *entry)
{
    entry_type(entry)->free(&entry->value);
}

uint64_t collection_count(const struct entry *entry)
{
    return entry_type(entry)->count(&entry->value);
}

size_t collection_memory(const struct entry *entry)
{
    return entry_type(entry)->memory(&entry->value);
}

const char *collection_encoding(const struct entry *entry)
{
    return entry_type(entry)->encoding(&entry->value);
}

int64_t collection_earliest_ms(const struct entry *entry)
{
    if (item_type(entry->item) != ITEM_HASH) return INT64_MAX;
    return hash_earliest_ms(&entry->value);
}
