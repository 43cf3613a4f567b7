/* For the model tests of hashes and sets: the metadata that an element should have (types/meta.h). */
#ifndef WEFT_TEST_ELEMENT_META_H
#define WEFT_TEST_ELEMENT_META_H

#include "base/prng.h"
#include "types/meta.h"
#include "types/value.h"

struct element_meta {
    char bytes[META_MAX];
    size_t len;
};

#define ELEMENT_META_FRESH ((struct element_meta){.len = META_FRESH})

static inline struct slice element_meta_slice(const struct element_meta *meta)
{
    return (struct slice){meta->bytes, meta->len};
}

/* Random bytes. The length is often the usual one or a limit, and otherwise any. */
static inline struct element_meta element_meta_draw(struct prng *prng)
{
    static const size_t common[] = {0, META_FRESH, META_FRESH, META_MAX};
    struct element_meta meta = {.len = prng_below(prng, META_MAX + 1)};
    if (prng_below(prng, 2)) meta.len = common[prng_below(prng, sizeof(common) / sizeof(common[0]))];
    for (size_t i = 0; i < meta.len; i++) meta.bytes[i] = (char)prng_below(prng, 256);
    return meta;
}

static inline bool element_meta_is_after(struct slice stored, const struct element_meta *meta)
{
    return slice_equal(meta_after(stored), element_meta_slice(meta));
}

/* Runs a whole compaction of a slab that holds only this value. */
static inline void compact_in_steps(bool (*some)(struct value *, uint64_t *, uint32_t *), struct value *value)
{
    uint64_t cursor = 0;
    uint32_t work = 0;
    slab_compaction_begin(value->slab);
    do work = 20;
    while (!some(value, &cursor, &work));
    slab_compaction_end(value->slab, false);
}

#endif
