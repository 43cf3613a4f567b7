/* The position of a list element, which names its cell and says all by itself where the element stands. So a
 * neighbour that was popped leaves nothing behind.
 *
 *     | form | the element's dot | digits, if the form is POSITION_BETWEEN |
 *
 * Positions compare as byte strings that consist of a prefix, the dot's time and its origin's ID. At the tail
 * the prefix is a high byte, so the newest push is last; at the head it is a low byte and the rest is
 * inverted. An insertion's prefix is its digits, which lie between the byte strings of its neighbours. */
#ifndef WEFT_CRDT_LATTICE_POSITION_H
#define WEFT_CRDT_LATTICE_POSITION_H

#include "crdt/lattice/codec.h"

enum position_form { POSITION_HEAD, POSITION_TAIL, POSITION_BETWEEN };

#define POSITION_MIN        9U
#define POSITION_DIGITS_MAX 104U /* leaves room in an element's metadata for the dot of an LSET */
#define POSITION_MAX        (POSITION_MIN + POSITION_DIGITS_MAX)

struct position {
    uint8_t len;
    uint8_t bytes[POSITION_MAX];
};

static inline struct slice position_name(const struct position *position)
{
    return (struct slice){(const char *)position->bytes, position->len};
}

static inline uint64_t position_dot(struct slice name)
{
    uint64_t dot;
    memcpy(&dot, name.ptr + 1, sizeof dot);
    return dot;
}

void position_at_end(struct position *position, enum position_form form, uint64_t dot);
/* False: it would be too long. That takes several hundred insertions, each between the two newest. */
bool position_between(struct position *position, const struct origins *origins, struct slice before,
                      struct slice after, uint64_t dot);
int position_compare(const struct origins *origins, struct slice name, struct slice other);
uint64_t position_digest(const struct origins *origins, struct slice name);
/* Validates and localizes a position that `reader` has handed out. */
void position_check(struct reader *reader, struct slice name);

#endif
