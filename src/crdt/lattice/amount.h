/* What a node has added to a counter. Integer increments add up exactly, modulo 2^64; floating-point ones are
 * kept beside them, with a mantissa of 64 bits on every processor. */
#ifndef WEFT_CRDT_LATTICE_AMOUNT_H
#define WEFT_CRDT_LATTICE_AMOUNT_H

#include "crdt/lattice/codec.h"

struct amount {
    long double real;
    uint64_t whole;
    bool has_real;
};

static inline struct amount amount_of_integer(int64_t value)
{
    return (struct amount){.whole = (uint64_t)value};
}

struct amount amount_of_real(long double value);
struct amount amount_add(struct amount amount, struct amount other);
struct amount amount_subtract(struct amount amount, struct amount other);
long double amount_value(struct amount amount); /* never NaN: opposite infinities cancel */

/* `has_real` travels apart from these. */
void amount_write(struct amount amount, struct buffer *out);
struct amount amount_read(struct reader *reader, bool has_real);

#endif
