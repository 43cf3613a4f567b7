/* See bits.h. */
#include "base/bits.h"

#include <string.h>
#ifdef __x86_64__
#include <immintrin.h>
#endif

typedef uint64_t block __attribute__((vector_size(16)));

/* `len` is at most the size of a block, whose other bytes are zeros. */
static inline block load(const uint8_t *from, size_t len)
{
    block value = {0, 0};
    memcpy(&value, from, len);
    return value;
}

#define INLINE __attribute__((always_inline)) static inline

/* For bytes and for vectors. */
#define APPLY(op, a, b)                                                                                      \
    ((op) == BITS_AND       ? (a) & (b)                                                                      \
     : (op) == BITS_OR      ? (a) | (b)                                                                      \
     : (op) == BITS_XOR     ? (a) ^ (b)                                                                      \
     : (op) == BITS_WITHOUT ? (a) & ~(b)                                                                     \
                            : ~(a))

INLINE void combine(enum bits_op op, uint8_t *to, const uint8_t *a, const uint8_t *b, size_t len)
{
    typedef uint64_t wide __attribute__((vector_size(32)));
    typedef wide unaligned __attribute__((aligned(1), may_alias));
    size_t at = 0;
#pragma GCC unroll 4
    for (; at < len - len % sizeof(wide); at += sizeof(wide)) {
        const wide x = *(const unaligned *)(a + at);
        const wide y = *(const unaligned *)(b + at);
        *(unaligned *)(to + at) = APPLY(op, x, y);
    }
    for (; at < len; at++) to[at] = (uint8_t)APPLY(op, a[at], b[at]);
}

/* Each operation gets a loop of its own. */
INLINE void combine_any(enum bits_op op, uint8_t *to, const void *a, const void *b, size_t len)
{
    switch (op) {
    case BITS_AND: combine(BITS_AND, to, a, b, len); break;
    case BITS_OR: combine(BITS_OR, to, a, b, len); break;
    case BITS_XOR: combine(BITS_XOR, to, a, b, len); break;
    case BITS_WITHOUT: combine(BITS_WITHOUT, to, a, b, len); break;
    case BITS_NOT: combine(BITS_NOT, to, a, b, len); break;
    }
}

#ifdef __x86_64__
__attribute__((target("avx2"))) static void combine_avx2(enum bits_op op, uint8_t *to, const void *a,
                                                         const void *b, size_t len)
{
    combine_any(op, to, a, b, len);
}
#endif

void bits_combine(enum bits_op op, uint8_t *to, const void *a, const void *b, size_t len)
{
#ifdef __x86_64__
    if (len >= BITS_AVX2_MIN && __builtin_cpu_supports("avx2")) {
        combine_avx2(op, to, a, b, len);
        return;
    }
#endif
    combine_any(op, to, a, b, len);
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

static uint64_t count_words(const uint8_t *at, size_t len)
{
    uint64_t count = 0;
    for (; len >= 64; len -= 64, at += 64)
        count += (count_word(at) + count_word(at + 8)) + (count_word(at + 16) + count_word(at + 24)) +
                 (count_word(at + 32) + count_word(at + 40)) + (count_word(at + 48) + count_word(at + 56));
    for (; len >= 8; len -= 8, at += 8) count += count_word(at);
    for (; len; len--, at++) count += (uint64_t)__builtin_popcount(*at);
    return count;
}

#ifdef __x86_64__
/* Looks up the count of each half of a byte. The sums of a block fit in a byte each. */
__attribute__((target("avx2"))) static uint64_t count_avx2(const uint8_t *at, size_t len)
{
    const __m256i counts =
        _mm256_broadcastsi128_si256(_mm_setr_epi8(0, 1, 1, 2, 1, 2, 2, 3, 1, 2, 2, 3, 2, 3, 3, 4));
    const __m256i half = _mm256_set1_epi8(0x0f);
    __m256i total = _mm256_setzero_si256();
    for (; len >= BITS_AVX2_MIN; len -= BITS_AVX2_MIN, at += BITS_AVX2_MIN) {
        __m256i sums = _mm256_setzero_si256();
#pragma GCC unroll 8
        for (size_t i = 0; i < BITS_AVX2_MIN; i += sizeof sums) {
            const __m256i x = _mm256_loadu_si256((const __m256i_u *)(at + i));
            sums += _mm256_shuffle_epi8(counts, x & half) +
                    _mm256_shuffle_epi8(counts, _mm256_srli_epi16(x, 4) & half);
        }
        total += _mm256_sad_epu8(sums, _mm256_setzero_si256());
    }
    return (uint64_t)(total[0] + total[1] + total[2] + total[3]) + count_words(at, len);
}

__attribute__((target("avx512f,avx512vpopcntdq"))) static uint64_t count_avx512(const uint8_t *at, size_t len)
{
    __m512i total = _mm512_setzero_si512();
#pragma GCC unroll 4
    for (; len >= sizeof total; len -= sizeof total, at += sizeof total)
        total += _mm512_popcnt_epi64(_mm512_loadu_si512(at));
    return (uint64_t)_mm512_reduce_add_epi64(total) + count_words(at, len);
}
#endif

uint64_t bits_count(const void *bytes, size_t len)
{
#ifdef __x86_64__
    if (len >= BITS_AVX512_MIN && __builtin_cpu_supports("avx512vpopcntdq")) return count_avx512(bytes, len);
    if (len >= BITS_AVX2_MIN && __builtin_cpu_supports("avx2")) return count_avx2(bytes, len);
#endif
    return count_words(bytes, len);
}
