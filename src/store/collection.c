/* What differs by type of collection: one switch each. */
#include "store/internal.h"

#include "types/hash.h"
#include "types/list.h"
#include "types/set.h"
#include "types/stream.h"
#include "types/zset.h"

/* The types read values through a const pointer; an entry's is its first member. */

void collection_free(struct entry *entry)
{
    switch (item_type(entry->item)) {
    case ITEM_LIST: list_free(&entry->value); break;
    case ITEM_SET: set_free(&entry->value); break;
    case ITEM_ZSET: zset_free(&entry->value); break;
    case ITEM_HASH: hash_free(&entry->value); break;
    case ITEM_STREAM: stream_free(&entry->value); break;
    case ITEM_STRING: ITEM_UNEXPECTED_TYPE();
    }
}

uint64_t collection_count(const struct entry *entry)
{
    switch (item_type(entry->item)) {
    case ITEM_LIST: return list_count(&entry->value);
    case ITEM_SET: return set_count(&entry->value);
    case ITEM_ZSET: return zset_count(&entry->value);
    case ITEM_HASH: return hash_count(&entry->value);
    case ITEM_STREAM: return stream_count(&entry->value);
    case ITEM_STRING: break;
    }
    ITEM_UNEXPECTED_TYPE();
}

size_t collection_memory(const struct entry *entry)
{
    switch (item_type(entry->item)) {
    case ITEM_LIST: return list_memory(&entry->value);
    case ITEM_SET: return set_memory(&entry->value);
    case ITEM_ZSET: return zset_memory(&entry->value);
    case ITEM_HASH: return hash_memory(&entry->value);
    case ITEM_STREAM: return stream_memory(&entry->value);
    case ITEM_STRING: break;
    }
    ITEM_UNEXPECTED_TYPE();
}

const char *collection_encoding(const struct entry *entry)
{
    switch (item_type(entry->item)) {
    case ITEM_LIST: return list_is_quicklist(&entry->value) ? "quicklist" : "listpack";
    case ITEM_SET: return set_encoding(&entry->value);
    case ITEM_ZSET: return zset_is_skiplist(&entry->value) ? "skiplist" : "listpack";
    case ITEM_HASH: return hash_encoding(&entry->value);
    case ITEM_STREAM: return "stream";
    case ITEM_STRING: break;
    }
    ITEM_UNEXPECTED_TYPE();
}

int64_t collection_earliest_ms(const struct entry *entry)
{
    if (item_type(entry->item) != ITEM_HASH) return INT64_MAX;
    return hash_earliest_ms(&entry->value);
}
