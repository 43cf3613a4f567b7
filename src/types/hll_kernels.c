/* See hll_kernels.h. */
#include "types/hll_kernels.h"

#include <string.h>

#include "types/hyperloglog.h"

/* ---- portable ---- */

/* The compiler's vector types become SSE or NEON instructions, and plain ones on other processors. */
typedef uint64_t two_words __attribute__((vector_size(16)));
typedef int8_t sixteen_ranks __attribute__((vector_size(16)));

/* In each word, eight registers of 6 bits each are spread over eight bytes. */
static two_words spread(two_words x)
{
    x = (x & 0x000000ffffff) | (x & 0xffffff000000) << 8;
    x = (x & 0x00000fff00000fff) | (x & 0x00fff00000fff000) << 4;
    return (x & 0x003f003f003f003f) | (x & 0x0fc00fc00fc00fc0) << 2;
}

static two_words squeeze(two_words x)
{
    x = (x & 0x003f003f003f003f) | (x >> 2 & 0x0fc00fc00fc00fc0);
    x = (x & 0x00000fff00000fff) | (x >> 4 & 0x00fff00000fff000);
    return (x & 0x000000ffffff) | (x >> 8 & 0xffffff000000);
}

/* Reads eight registers with the two bytes in front of them, where the header is at first. */
static void merge(uint8_t *registers, const uint8_t *packed)
{
    for (int i = 0; i < HLL_REGISTERS; i += 16, packed += 12) {
        uint64_t low, high;
        sixteen_ranks old;
        memcpy(&low, packed - 2, 8);
        memcpy(&high, packed + 4, 8);
        memcpy(&old, registers + i, sizeof old);
        const sixteen_ranks ranks = (sixteen_ranks)spread((two_words){low, high} >> 16);
        old ^= (old ^ ranks) & (ranks > old);
        memcpy(registers + i, &old, sizeof old);
    }
}

static void pack(uint8_t *to, const uint8_t *registers)
{
    for (int i = 0; i < HLL_REGISTERS; i += 16, to += 12) {
        two_words ranks;
        memcpy(&ranks, registers + i, sizeof ranks);
        ranks = squeeze(ranks);
        const uint64_t first = ranks[0] | ranks[1] << 48;
        const uint32_t rest = (uint32_t)(ranks[1] >> 16);
        memcpy(to, &first, 8);
        memcpy(to + 8, &rest, 4);
    }
}

static void count(uint32_t with_rank[HLL_RANKS], const uint8_t *registers)
{
    uint32_t part[8][HLL_RANKS] = {{0}}; /* parts: neighbours often have the same rank */
    for (int i = 0; i < HLL_REGISTERS; i += 8)
#pragma GCC unroll 8
        for (int j = 0; j < 8; j++) part[j][registers[i + j] & 63]++;
    for (int i = 0; i < 8 * HLL_RANKS; i++) with_rank[i % HLL_RANKS] += part[i / HLL_RANKS][i % HLL_RANKS];
}

const struct hll_kernels hll_portable_kernels = {merge, pack, count};

/* ---- AVX2: 32 registers are 24 packed bytes, and each 32-bit element holds four ---- */

#ifdef __x86_64__
#include <immintrin.h>

#define AVX2 __attribute__((target("avx2")))

AVX2 static inline __m256i load(const uint8_t *from)
{
    return _mm256_loadu_si256((const __m256i_u *)from);
}

AVX2 static void merge_avx2(uint8_t *registers, const uint8_t *packed)
{
    /* Both halves are loaded from 4 bytes before their 12, so nothing is read beyond the end. */
    const __m256i pairs =
        _mm256_broadcastsi128_si256(_mm_setr_epi8(4, 5, 5, 6, 7, 8, 8, 9, 10, 11, 11, 12, 13, 14, 14, 15));
    for (int i = 0; i < HLL_REGISTERS; i += 32, packed += 24) {
        __m256i x = _mm256_loadu2_m128i((const __m128i_u *)(packed + 8), (const __m128i_u *)(packed - 4));
        /* Two registers in the upper 12 bits of each 16. */
        x = _mm256_mullo_epi16(_mm256_shuffle_epi8(x, pairs), _mm256_set1_epi32(1 << 16 | 16));
        x = (_mm256_srli_epi16(x, 4) & _mm256_set1_epi16(0x003f)) |
            (_mm256_srli_epi16(x, 2) & _mm256_set1_epi16(0x3f00));
        _mm256_storeu_si256((__m256i_u *)(registers + i), _mm256_max_epu8(x, load(registers + i)));
    }
}

AVX2 static void pack_avx2(uint8_t *to, const uint8_t *registers)
{
    const __m256i bytes =
        _mm256_broadcastsi128_si256(_mm_setr_epi8(0, 1, 2, 4, 5, 6, 8, 9, 10, 12, 13, 14, 0, 0, 0, 0));
    const __m256i elements = _mm256_setr_epi32(0, 1, 2, 4, 5, 6, 0, 0);
    for (int i = 0; i < HLL_REGISTERS; i += 32, to += 24) {
        __m256i x = _mm256_maddubs_epi16(load(registers + i), _mm256_set1_epi16(64 << 8 | 1));
        x = _mm256_madd_epi16(x, _mm256_set1_epi32(4096 << 16 | 1));
        x = _mm256_permutevar8x32_epi32(_mm256_shuffle_epi8(x, bytes), elements);
        _mm_storeu_si128((__m128i_u *)to, _mm256_castsi256_si128(x));
        _mm_storel_epi64((__m128i_u *)(to + 16), _mm256_extracti128_si256(x, 1));
    }
}

#define BLOCK_REGISTERS 1024

/* Each rank is about half as common as the one below it, so a block has few, and gets a pass for each. */
AVX2 static void count_avx2(uint32_t with_rank[HLL_RANKS], const uint8_t *registers)
{
    for (const uint8_t *block = registers; block < registers + HLL_REGISTERS; block += BLOCK_REGISTERS) {
        uint8_t rank = HLL_RANKS;
        for (int i = 0; i < BLOCK_REGISTERS; i++) rank = block[i] < rank ? block[i] : rank;
        for (uint32_t left = BLOCK_REGISTERS; left && rank < HLL_RANKS; rank++) {
            __m256i sums = _mm256_setzero_si256();
#pragma GCC unroll 8
            for (int i = 0; i < BLOCK_REGISTERS; i += 32)
                sums =
                    _mm256_sub_epi8(sums, _mm256_cmpeq_epi8(load(block + i), _mm256_set1_epi8((char)rank)));
            sums = _mm256_sad_epu8(sums, _mm256_setzero_si256());
            const uint32_t found = (uint32_t)(sums[0] + sums[1] + sums[2] + sums[3]);
            with_rank[rank] += found;
            left -= found;
        }
    }
}

static const struct hll_kernels avx2_kernels = {merge_avx2, pack_avx2, count_avx2};
#endif

const struct hll_kernels *hll_kernels(void)
{
#ifdef __x86_64__
    if (__builtin_cpu_supports("avx2")) return &avx2_kernels;
#endif
    return &hll_portable_kernels;
}
