/* The words and tags of one segment, each with the sorted numbers of its documents. A term goes with its last
 * document, and its ID is then used again. Threading: the partition's holder. */
#ifndef WEFT_SEARCH_INDEX_DICTIONARY_H
#define WEFT_SEARCH_INDEX_DICTIONARY_H

#include "search/index/memory.h"

struct term {
    uint64_t stem_hash;       /* 0: it is matched only by its text */
    uint32_t hash, len;       /* of its text, which follows `docs` */
    uint32_t next, next_stem; /* in its two chains */
    uint16_t field, count, capacity;
    uint16_t docs[];
};

union term_slot {
    struct term *term;
    uintptr_t free; /* odd: twice the next free ID, plus one */
};

struct chain_head {
    uint32_t first; /* ID */
    /* Two bits for each hash that is or was in the chain. Most segments lack the term of a query, and can
     * then say so without reading any. */
    uint32_t summary;
};

/* IDs begin at 1. All zeros is an empty one. */
struct dictionary {
    union term_slot *slots;
    struct chain_head *chains; /* `capacity` by hash, and as many by stem_hash */
    uint32_t capacity, top, count, first_free;
};

static inline struct slice term_text(const struct term *term)
{
    return (struct slice){(const char *)(term->docs + term->capacity), term->len};
}

/* For an ID up to `top`. NULL: it is free. */
static inline struct term *dictionary_term(const struct dictionary *dictionary, uint32_t id)
{
    DCHECK(id && id <= dictionary->top);
    return dictionary->slots[id - 1].free & 1 ? NULL : dictionary->slots[id - 1].term;
}

static inline struct chain_head *dictionary_head(const struct dictionary *dictionary, uint32_t hash,
                                                 bool by_stem)
{
    return &dictionary->chains[(by_stem ? dictionary->capacity : 0) + (hash & (dictionary->capacity - 1))];
}

static inline uint32_t chain_summary_bits(uint32_t hash)
{
    return UINT32_C(1) << (hash >> 27) | UINT32_C(1) << (hash >> 22) % 32;
}

static inline bool chain_may_have(const struct chain_head *head, uint32_t hash)
{
    return !(chain_summary_bits(hash) & ~head->summary);
}

/* The first ID of the chain that may have this hash, among the terms of all fields. 0 ends a chain. */
static inline uint32_t dictionary_chain(const struct dictionary *dictionary, uint32_t hash, bool by_stem)
{
    const struct chain_head *head = dictionary->capacity ? dictionary_head(dictionary, hash, by_stem) : NULL;
    return head && chain_may_have(head, hash) ? head->first : 0;
}

uint32_t term_hash(const struct store_env *env, struct slice text);
uint64_t term_stem_hash(const struct store_env *env, struct slice stem); /* never 0 */

uint32_t dictionary_find(const struct dictionary *dictionary, uint16_t field, struct slice text,
                         uint32_t hash);
/* Adds a term with its first document; `like` has all but `docs`. Returns its ID, or 0 without memory. */
uint32_t dictionary_add(struct dictionary *dictionary, struct index_memory *memory, const struct term *like,
                        struct slice text, uint16_t doc);
/* These two may be repeated for one document. False: no memory. */
bool dictionary_post(struct dictionary *dictionary, struct index_memory *memory, uint32_t id, uint16_t doc);
void dictionary_unpost(struct dictionary *dictionary, struct index_memory *memory, uint32_t id, uint16_t doc);

void dictionary_relocate(struct dictionary *dictionary, const struct index_memory *memory);
void dictionary_free(struct dictionary *dictionary, struct index_memory *memory);

#endif
