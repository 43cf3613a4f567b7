/* See vector.h. */
#include "crdt/lattice/vector.h"

#include <stdlib.h>

#include "base/hash.h"

bool vector_reserve(struct vector *vector, uint32_t last_alias)
{
    if (last_alias < vector->len) return true;
    uint64_t *times = realloc(vector->times, (last_alias + 1) * sizeof *times);
    if (!times) return false;
    memset(times + vector->len, 0, (last_alias + 1 - vector->len) * sizeof *times);
    *vector = (struct vector){times, last_alias + 1};
    return true;
}

void vector_free(struct vector *vector)
{
    free(vector->times);
    *vector = (struct vector){0};
}

void vector_clear(struct vector *vector)
{
    for (uint32_t alias = 0; alias < vector->len; alias++) vector->times[alias] = 0;
}

void vector_copy(struct vector *vector, const struct vector *from)
{
    if (vector == from) return;
    vector_clear(vector);
    vector_merge(vector, from);
}

void vector_merge(struct vector *vector, const struct vector *other)
{
    for (uint32_t alias = 1; alias < other->len; alias++)
        vector_add(vector, dot_make(other->times[alias], (uint16_t)alias));
}

void vector_intersect(struct vector *vector, const struct vector *other)
{
    for (uint32_t alias = 1; alias < vector->len; alias++) {
        uint64_t time = vector_time(other, (uint16_t)alias);
        if (time < vector->times[alias]) vector->times[alias] = time;
    }
}

bool vector_dominates(const struct vector *vector, const struct vector *other)
{
    for (uint32_t alias = 1; alias < other->len; alias++)
        if (vector_time(vector, (uint16_t)alias) < other->times[alias]) return false;
    return true;
}

uint64_t vector_newest_time(const struct vector *vector)
{
    uint64_t newest = 0;
    for (uint32_t alias = 1; alias < vector->len; alias++)
        if (vector->times[alias] > newest) newest = vector->times[alias];
    return newest;
}

void vector_write(const struct vector *vector, struct buffer *out)
{
    for (uint32_t alias = 1; alias < vector->len; alias++)
        if (vector->times[alias]) write_word(out, dot_make(vector->times[alias], (uint16_t)alias));
}

void vector_write_string(const struct vector *vector, struct buffer *out)
{
    size_t mark = write_string_open(out);
    vector_write(vector, out);
    write_string_close(out, mark);
}

void vector_add_all(struct vector *vector, struct slice encoded)
{
    for (struct reader reader = reader_of(encoded); reader_has_more(&reader);)
        vector_add(vector, read_dot(&reader));
}

void vector_read(struct vector *vector, struct slice encoded)
{
    vector_clear(vector);
    vector_add_all(vector, encoded);
}

bool vector_covers_all(const struct vector *vector, struct slice encoded)
{
    for (struct reader reader = reader_of(encoded); reader_has_more(&reader);) {
        const uint64_t dot = read_dot(&reader);
        if (dot_alias(dot) && !vector_covers(vector, dot)) return false; /* alias 0: a context's fold */
    }
    return true;
}

uint64_t vector_digest(const struct origins *origins, struct slice encoded)
{
    uint64_t sum = 0;
    for (struct reader reader = reader_of(encoded); reader_has_more(&reader);) {
        uint64_t dot = read_dot(&reader);
        uint64_t time = dot_time(dot);
        sum += hash_bytes(&time, sizeof time, dot_origin(origins, dot));
    }
    return sum;
}
