/* An index or an alias, compiled from its stored definition (store/rdb/rdb_index.h). The node's catalog,
 * running queries and cursors hold references. What changes in it needs all partitions. */
#ifndef WEFT_SEARCH_INDEX_DEFINITION_H
#define WEFT_SEARCH_INDEX_DEFINITION_H

#include <stdatomic.h>

#include "search/schema/schema.h"

/* Sets of TEXT fields (shard/text_fields.c). Fields whose numbers differ by 64 are indexed together. */
struct text_fields {
    uint64_t indexed;
    uint64_t on_trial; /* some of those */
    struct text_refusal {
        uint64_t fields;
        uint64_t bytes;     /* that the index had taken when it found no more room */
        uint64_t kept_keys; /* that the policy could not evict then */
    } refusals[8];          /* the newest first */
};

static inline uint64_t text_field_bit(uint16_t number)
{
    return UINT64_C(1) << number % 64;
}

struct definition {
    _Atomic uint32_t references;
    bool is_alias;
    bool is_dropped;
    struct slice code;
    uint64_t digest; /* of the code, alike on all nodes */
    struct slice *words;
    size_t word_count;
    struct slice name, target; /* the latter of an alias */
    /* An index that came from another server may use what weft lacks. It is kept, and cannot be queried. */
    struct search_error problem;
    struct schema schema;
    struct text_fields text;
    struct search_arena arena;
};

/* NULL: no memory, or the code is malformed. */
struct definition *definition_create(struct slice code);
struct definition *definition_retain(struct definition *definition);
void definition_release(struct definition *definition); /* or NULL */

static inline bool definition_has_parts(const struct definition *definition)
{
    return !definition->is_alias && !definition->problem.text[0];
}

#endif
