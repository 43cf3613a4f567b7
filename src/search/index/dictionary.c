/* See dictionary.h. */
#include "search/index/dictionary.h"

#include "base/hash.h"

#define CAPACITY_MIN 4U

uint32_t term_hash(const struct store_env *env, struct slice text)
{
    return (uint32_t)hash_bytes(text.ptr, text.len, env->hash_seed);
}

uint64_t term_stem_hash(const struct store_env *env, struct slice stem)
{
    return hash_bytes(stem.ptr, stem.len, env->hash_seed) | UINT64_C(1) << 63;
}

static size_t term_bytes(uint32_t capacity, uint32_t len)
{
    return offsetof(struct term, docs) + capacity * sizeof(uint16_t) + len;
}

static size_t slots_bytes(uint32_t capacity)
{
    return capacity * sizeof(union term_slot);
}

static size_t chains_bytes(uint32_t capacity)
{
    return 2 * sizeof(struct chain_head) * capacity;
}

/* ---- chains ---- */

static uint32_t hash_of(const struct term *term, bool by_stem)
{
    return by_stem ? (uint32_t)term->stem_hash : term->hash;
}

static uint32_t *next_of(struct term *term, bool by_stem)
{
    return by_stem ? &term->next_stem : &term->next;
}

static void link_term(const struct dictionary *self, uint32_t id)
{
    struct term *term = dictionary_term(self, id);
    for (int by_stem = 0; by_stem <= (term->stem_hash != 0); by_stem++) {
        struct chain_head *head = dictionary_head(self, hash_of(term, by_stem), by_stem);
        *next_of(term, by_stem) = head->first;
        head->summary = (head->first ? head->summary : 0) | chain_summary_bits(hash_of(term, by_stem));
        head->first = id;
    }
}

static void unlink_term(const struct dictionary *self, uint32_t id)
{
    struct term *term = dictionary_term(self, id);
    for (int by_stem = 0; by_stem <= (term->stem_hash != 0); by_stem++) {
        uint32_t *link = &dictionary_head(self, hash_of(term, by_stem), by_stem)->first;
        while (*link != id) link = next_of(dictionary_term(self, *link), by_stem);
        *link = *next_of(term, by_stem);
    }
}

static bool grow(struct dictionary *self, struct index_memory *memory)
{
    const uint32_t capacity = self->capacity ? 2 * self->capacity : CAPACITY_MIN;
    struct chain_head *chains = index_grow(memory, NULL, 0, chains_bytes(capacity));
    union term_slot *slots =
        chains ? index_grow(memory, self->slots, slots_bytes(self->capacity), slots_bytes(capacity)) : NULL;
    if (!slots) {
        index_free(memory, chains, chains_bytes(capacity));
        return false;
    }
    index_free(memory, self->chains, chains_bytes(self->capacity));
    self->slots = slots;
    self->chains = chains;
    self->capacity = capacity;
    DCHECK(self->count == self->top);
    for (uint32_t id = 1; id <= self->top; id++) link_term(self, id);
    return true;
}

uint32_t dictionary_find(const struct dictionary *dictionary, uint16_t field, struct slice text,
                         uint32_t hash)
{
    uint32_t id = dictionary_chain(dictionary, hash, false);
    while (id) {
        const struct term *term = dictionary_term(dictionary, id);
        if (term->hash == hash && term->field == field && slice_equal(term_text(term), text)) break;
        id = term->next;
    }
    return id;
}

uint32_t dictionary_add(struct dictionary *dictionary, struct index_memory *memory, const struct term *like,
                        struct slice text, uint16_t doc)
{
    if (dictionary->count == dictionary->capacity && !grow(dictionary, memory)) return 0;
    const size_t bytes = term_bytes(1, (uint32_t)text.len);
    struct term *term = index_alloc(memory, bytes);
    if (!term) return 0;
    memcpy(term, like, offsetof(struct term, docs));
    term->len = (uint32_t)text.len;
    term->count = term->capacity = 1;
    term->docs[0] = doc;
    memcpy(term->docs + 1, text.ptr, text.len);
    const uint32_t id = dictionary->first_free ? dictionary->first_free : ++dictionary->top;
    if (dictionary->first_free) dictionary->first_free = (uint32_t)(dictionary->slots[id - 1].free >> 1);
    dictionary->slots[id - 1].term = term;
    dictionary->count++;
    link_term(dictionary, id);
    return id;
}

/* ---- documents ---- */

static uint32_t place_of(const struct term *term, uint16_t doc)
{
    uint32_t at = 0;
    if (term->docs[term->count - 1] < doc) return term->count;
    for (uint32_t end = term->count; at < end;) {
        const uint32_t middle = (at + end) / 2;
        if (term->docs[middle] < doc)
            at = middle + 1;
        else
            end = middle;
    }
    return at;
}

static struct term *widen(struct term *old, struct index_memory *memory)
{
    const uint32_t capacity = old->capacity + old->capacity / 2U + 4;
    struct term *term = index_alloc(memory, term_bytes(capacity, old->len));
    if (!term) return NULL;
    memcpy(term, old, term_bytes(old->count, 0));
    term->capacity = (uint16_t)capacity;
    memcpy(term->docs + capacity, term_text(old).ptr, old->len);
    index_free(memory, old, term_bytes(old->capacity, old->len));
    return term;
}

bool dictionary_post(struct dictionary *dictionary, struct index_memory *memory, uint32_t id, uint16_t doc)
{
    struct term *term = dictionary_term(dictionary, id);
    const uint32_t at = place_of(term, doc);
    if (at < term->count && term->docs[at] == doc) return true;
    if (term->count == term->capacity) term = widen(term, memory);
    if (!term) return false;
    dictionary->slots[id - 1].term = term;
    memmove(term->docs + at + 1, term->docs + at, (term->count++ - at) * sizeof *term->docs);
    term->docs[at] = doc;
    return true;
}

void dictionary_unpost(struct dictionary *dictionary, struct index_memory *memory, uint32_t id, uint16_t doc)
{
    struct term *term = dictionary_term(dictionary, id);
    const uint32_t at = term ? place_of(term, doc) : 0;
    if (!term || at == term->count || term->docs[at] != doc) return;
    memmove(term->docs + at, term->docs + at + 1, (--term->count - at) * sizeof *term->docs);
    if (term->count) return;
    unlink_term(dictionary, id);
    index_free(memory, term, term_bytes(term->capacity, term->len));
    dictionary->slots[id - 1].free = (uintptr_t)dictionary->first_free << 1 | 1;
    dictionary->first_free = id;
    dictionary->count--;
}

/* ---- all of it ---- */

void dictionary_relocate(struct dictionary *dictionary, const struct index_memory *memory)
{
    dictionary->slots = index_relocate(memory, dictionary->slots, slots_bytes(dictionary->capacity));
    dictionary->chains = index_relocate(memory, dictionary->chains, chains_bytes(dictionary->capacity));
    for (uint32_t id = 1; id <= dictionary->top; id++) {
        struct term *term = dictionary_term(dictionary, id);
        if (term)
            dictionary->slots[id - 1].term =
                index_relocate(memory, term, term_bytes(term->capacity, term->len));
    }
}

void dictionary_free(struct dictionary *dictionary, struct index_memory *memory)
{
    for (uint32_t id = 1; id <= dictionary->top; id++) {
        struct term *term = dictionary_term(dictionary, id);
        if (term) index_free(memory, term, term_bytes(term->capacity, term->len));
    }
    index_free(memory, dictionary->slots, slots_bytes(dictionary->capacity));
    index_free(memory, dictionary->chains, chains_bytes(dictionary->capacity));
    *dictionary = (struct dictionary){0};
}
