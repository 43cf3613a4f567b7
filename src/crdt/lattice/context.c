/* See context.h. */
#include "crdt/lattice/context.h"

#include "base/hash.h"

/* The low bits stay zero, where a dot has its alias. */
static void fold_add(struct context_fold *fold, const struct origins *origins, uint32_t alias, uint64_t time)
{
    if (time > dot_time(fold->newest)) fold->newest = dot_make(time, 0);
    fold->digest += hash_bytes(&time, sizeof time, origins->ids[alias]) << DOT_ALIAS_BITS;
}

void context_write(const struct origins *origins, const struct vector *vector, context_may_fold *may_fold,
                   const void *user, struct buffer *out)
{
    struct context_fold fold = {0};
    unsigned folded = 0;
    for (uint32_t alias = 1; alias < vector->len; alias++) {
        if (!vector->times[alias] || !may_fold(user, (uint16_t)alias)) continue;
        fold_add(&fold, origins, alias, vector->times[alias]);
        folded++;
    }
    if (folded < CONTEXT_FOLD_MIN) {
        vector_write(vector, out);
        return;
    }
    buffer_append(out, &fold, CONTEXT_FOLD_BYTES);
    for (uint32_t alias = 1; alias < vector->len; alias++)
        if (vector->times[alias] && !may_fold(user, (uint16_t)alias))
            write_word(out, dot_make(vector->times[alias], (uint16_t)alias));
}

/* `out` gets the entries that were tried, and may be NULL. */
static bool unfold(const struct origins *origins, const struct vector *mine, const struct vector *more,
                   struct slice context, struct vector *out)
{
    struct context_fold wanted;
    struct context_fold found = {0};
    struct reader reader = reader_of(context_split(context, &wanted));
    if (!wanted.newest) return true;
    uint64_t listed[ORIGINS_MAX / 64] = {0};
    while (reader_has_more(&reader)) {
        const uint16_t alias = dot_alias(read_word(&reader));
        listed[alias / 64] |= UINT64_C(1) << (alias % 64);
    }
    for (uint16_t alias = 1; alias < mine->len || alias < more->len; alias++) {
        uint64_t time = vector_time(mine, alias);
        if (vector_time(more, alias) > time) time = vector_time(more, alias);
        if (!time || time > dot_time(wanted.newest) || listed[alias / 64] >> (alias % 64) & 1) continue;
        fold_add(&found, origins, alias, time);
        if (out) vector_add(out, dot_make(time, alias));
    }
    return context_fold_equal(found, wanted);
}

bool context_fold_matches(const struct origins *origins, const struct vector *mine, const struct vector *more,
                          struct slice context)
{
    return unfold(origins, mine, more, context, NULL);
}

bool context_read(const struct origins *origins, const struct vector *mine, struct slice context,
                  struct vector *theirs, struct context_cache *cache)
{
    struct context_fold fold;
    const struct slice listed = context_split(context, &fold);
    if (LIKELY(cache->is_valid && context_fold_equal(cache->fold, fold))) {
        for (unsigned i = 0; i < cache->count; i++) theirs->times[cache->listed[i]] = 0;
    } else {
        vector_clear(theirs);
        cache->fold = fold;
        cache->is_valid = unfold(origins, mine, &(struct vector){0}, context, theirs);
        if (!cache->is_valid) return false;
    }
    bool is_covered = true;
    cache->count = 0;
    for (size_t at = 0; at + sizeof(uint64_t) <= listed.len; at += sizeof(uint64_t)) {
        uint64_t dot;
        memcpy(&dot, listed.ptr + at, sizeof dot);
        /* Only a faulty sender lists an origin that it has folded. */
        if (UNLIKELY(cache->count == CONTEXT_CACHED_MAX || vector_time(theirs, dot_alias(dot))))
            cache->is_valid = false;
        else
            cache->listed[cache->count++] = dot_alias(dot);
        vector_add(theirs, dot);
        is_covered &= vector_covers(mine, dot);
    }
    return is_covered;
}
