/* A version vector: for each origin, the time up to which all its changes have been seen.
 *
 * It is an array by alias, in memory of its owner's. Only vector_reserve() allocates; a vector must have room
 * for every alias that is put into it. Encoded, it is one dot for each origin of which anything was seen. */
#ifndef WEFT_CRDT_LATTICE_VECTOR_H
#define WEFT_CRDT_LATTICE_VECTOR_H

#include "crdt/lattice/codec.h"

/* All zeros: nothing has been seen. */
struct vector {
    uint64_t *times;
    uint32_t len;
};

bool vector_reserve(struct vector *vector, uint32_t last_alias); /* false: no memory, and it is as it was */
void vector_free(struct vector *vector);

static inline uint64_t vector_time(const struct vector *vector, uint16_t alias)
{
    return alias < vector->len ? vector->times[alias] : 0;
}

static inline bool vector_covers(const struct vector *vector, uint64_t dot)
{
    return dot_time(dot) <= vector_time(vector, dot_alias(dot));
}

static inline void vector_add(struct vector *vector, uint64_t dot)
{
    if (vector_covers(vector, dot)) return;
    CHECK(dot_alias(dot) < vector->len);
    vector->times[dot_alias(dot)] = dot_time(dot);
}

void vector_clear(struct vector *vector);
void vector_copy(struct vector *vector, const struct vector *from);
void vector_merge(struct vector *vector, const struct vector *other);     /* the greater of each */
void vector_intersect(struct vector *vector, const struct vector *other); /* the lesser of each */
bool vector_dominates(const struct vector *vector, const struct vector *other);
uint64_t vector_newest_time(const struct vector *vector);

void vector_write(const struct vector *vector, struct buffer *out);
void vector_write_string(const struct vector *vector, struct buffer *out); /* with its length in front */
void vector_read(struct vector *vector, struct slice encoded);
void vector_add_all(struct vector *vector, struct slice encoded);
bool vector_covers_all(const struct vector *vector, struct slice encoded);
/* The same on all nodes, whatever their aliases are. */
uint64_t vector_digest(const struct origins *origins, struct slice encoded);

#endif
