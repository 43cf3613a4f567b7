/* See bits.h. */
#include "base/bits.h"

#include <string.h>

typedef uint64_t block __attribute__((vector_size(16)));

/* `len` is at most the size of a block, whose other bytes are zeros. */
static inline block load(const uint8_t *from, size_t len)
{
    block value = {0, 0};
    memcpy(&value, from, len);
    return value;
}

__attribute__((always_inline)) static inline void combine_block(enum bits_op op, uint8_t *to,
                                                                const uint8_t *from, size_t len)
{
    block a = load(to, len);
    const block b = load(from, len);
    switch (op) {
    case BITS_AND: a &= b; break;
    case BITS_OR: a |= b; break;
    case BITS_XOR: a ^= b; break;
    case BITS_WITHOUT: a &= ~b; break;
    case BITS_OUTSIDE: a = ~a & b; break;
    case BITS_NOT_FROM: a = ~b; break;
    }
    memcpy(to, &a, len);
}

__attribute__((always_inline)) static inline void combine(enum bits_op op, uint8_t *to, const uint8_t *from,
                                                          size_t len)
{
    const size_t whole = len - len % sizeof(block);
#pragma GCC unroll 4
    for (size_t at = 0; at < whole; at += sizeof(block)) combine_block(op, to + at, from + at, sizeof(block));
    if (whole < len) combine_block(op, to + whole, from + whole, len % sizeof(block));
}

/* Each operation gets a loop of its own. */
void bits_combine(enum bits_op op, uint8_t *to, const void *from, size_t len)
{
    switch (op) {
    case BITS_AND: combine(BITS_AND, to, from, len); break;
    case BITS_OR: combine(BITS_OR, to, from, len); break;
    case BITS_XOR: combine(BITS_XOR, to, from, len); break;
    case BITS_WITHOUT: combine(BITS_WITHOUT, to, from, len); break;
    case BITS_OUTSIDE: combine(BITS_OUTSIDE, to, from, len); break;
    case BITS_NOT_FROM: combine(BITS_NOT_FROM, to, from, len); break;
    }
}

static inline void tally_block(uint8_t *some, uint8_t *several, const uint8_t *from, size_t len)
{
    const block next = load(from, len);
    const block once = load(some, len) | next;
    const block twice = load(several, len) | (load(some, len) & next);
    memcpy(some, &once, len);
    memcpy(several, &twice, len);
}

void bits_tally(uint8_t *some, uint8_t *several, const void *from, size_t len)
{
    const uint8_t *bytes = from;
    const size_t whole = len - len % sizeof(block);
    for (size_t at = 0; at < whole; at += sizeof(block))
        tally_block(some + at, several + at, bytes + at, sizeof(block));
    if (whole < len) tally_block(some + whole, several + whole, bytes + whole, len % sizeof(block));
}

static inline uint64_t count_word(const uint8_t *bytes)
{
    uint64_t word;
    memcpy(&word, bytes, sizeof word);
    return (uint64_t)__builtin_popcountll(word);
}

uint64_t bits_count(const void *bytes, size_t len)
{
    const uint8_t *at = bytes;
    uint64_t count = 0;
    for (; len >= 64; len -= 64, at += 64)
        count += (count_word(at) + count_word(at + 8)) + (count_word(at + 16) + count_word(at + 24)) +
                 (count_word(at + 32) + count_word(at + 40)) + (count_word(at + 48) + count_word(at + 56));
    for (; len >= 8; len -= 8, at += 8) count += count_word(at);
    for (; len; len--, at++) count += (uint64_t)__builtin_popcount(*at);
    return count;
}
