/* The causal context of a change: the vector that it was made on, in a form that does not grow with the
 * number of origins that have ended.
 *
 *     | [ newest time, alias 0 | digest, alias 0 ] | one dot for each listed origin |
 *
 * The two words in front are a *fold*. It stands for all entries that are not listed. The receiver takes its
 * own entries of unlisted origins up to the newest time. If they have the digest, it has the sender's vector
 * exactly. Otherwise it cannot read the context, and gets the change by a repair. So a sender may fold any
 * entries, but should fold only those that others have too and that no longer change.
 *
 * An encoded vector is a context without a fold. Pure. Tests: test/unit/crdt/crdt_context_test.c. */
#ifndef WEFT_CRDT_LATTICE_CONTEXT_H
#define WEFT_CRDT_LATTICE_CONTEXT_H

#include "crdt/lattice/vector.h"

#define CONTEXT_FOLD_BYTES (2 * sizeof(uint64_t))
#define CONTEXT_FOLD_MIN   3  /* entries: fewer would save nothing */
#define CONTEXT_CACHED_MAX 96 /* listed origins */

/* All zeros: nothing is folded. */
struct context_fold {
    uint64_t newest, digest; /* as they are encoded */
};

/* Returns the listed dots. */
static inline struct slice context_split(struct slice context, struct context_fold *fold)
{
    *fold = (struct context_fold){0};
    if (context.len < CONTEXT_FOLD_BYTES) return context;
    uint64_t first;
    memcpy(&first, context.ptr, sizeof first);
    if (dot_alias(first)) return context;
    memcpy(fold, context.ptr, CONTEXT_FOLD_BYTES);
    return (struct slice){context.ptr + CONTEXT_FOLD_BYTES, context.len - CONTEXT_FOLD_BYTES};
}

static inline bool context_fold_equal(struct context_fold fold, struct context_fold other)
{
    return fold.newest == other.newest && fold.digest == other.digest;
}

/* ---- the sender ---- */

typedef bool context_may_fold(const void *user, uint16_t alias);
void context_write(const struct origins *origins, const struct vector *vector, context_may_fold *may_fold,
                   const void *user, struct buffer *out);

/* Replaces the listed dot of the same origin. False: there is none. */
static inline bool context_update(struct buffer *context, uint64_t dot)
{
    for (char *at = context->begin; at != context->at; at += sizeof dot) {
        uint64_t word;
        memcpy(&word, at, sizeof word);
        if (dot_alias(word) != dot_alias(dot)) continue;
        memcpy(at, &dot, sizeof dot);
        return true;
    }
    return false;
}

/* ---- the receiver ---- */

/* What the last context has left in a vector, so that the next one with the same fold costs only its listed
 * dots. Whoever else writes to that vector clears `is_valid`. */
struct context_cache {
    struct context_fold fold;
    bool is_valid;
    uint16_t count;
    uint16_t listed[CONTEXT_CACHED_MAX];
};

/* Decodes a context into `theirs`. False: `mine` does not cover it, or has other entries than the folded
 * ones. `mine` never shrinks between calls with one cache. */
bool context_read(const struct origins *origins, const struct vector *mine, struct slice context,
                  struct vector *theirs, struct context_cache *cache);
/* Are the folded entries those of the greater of `mine` and `more`? */
bool context_fold_matches(const struct origins *origins, const struct vector *mine, const struct vector *more,
                          struct slice context);

#endif
