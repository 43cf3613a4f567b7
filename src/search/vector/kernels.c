/* Dot products of digits. No digit is -128, so a digit can be negated, and two products fit in 16 bits. */
#include "search/vector/internal.h"

int32_t vector_dot_portable(const int8_t *a, const int8_t *b, size_t count)
{
    const size_t whole = count / VECTOR_BLOCK * VECTOR_BLOCK;
    int32_t sum = 0;
    for (size_t i = 0; i < whole; i++) sum += a[i] * b[i];
    for (size_t i = whole; i < count; i++) sum += a[i] * b[i];
    return sum;
}

#ifdef __x86_64__
#include <immintrin.h>

#define AVX2 __attribute__((target("avx2")))

/* The instruction multiplies unsigned by signed bytes, so the signs of `a` move to `b`. */
AVX2 static inline __m256i multiply_32(const int8_t *a, const int8_t *b)
{
    const __m256i x = _mm256_loadu_si256((const __m256i_u *)a), y = _mm256_loadu_si256((const __m256i_u *)b);
    return _mm256_madd_epi16(_mm256_maddubs_epi16(_mm256_abs_epi8(x), _mm256_sign_epi8(y, x)),
                             _mm256_set1_epi16(1));
}

AVX2 static int32_t dot_avx2(const int8_t *a, const int8_t *b, size_t count)
{
    __m256i sums = _mm256_setzero_si256();
    size_t at = 0;
#pragma GCC unroll 4
    for (; at < VECTOR_STRIPE; at += 32) {
        if (at + 32 > count) break;
        sums = _mm256_add_epi32(sums, multiply_32(a + at, b + at));
    }
    __m128i half = _mm_add_epi32(_mm256_castsi256_si128(sums), _mm256_extracti128_si256(sums, 1));
    half = _mm_add_epi32(half, _mm_srli_si128(half, 8));
    const int32_t sum = _mm_cvtsi128_si32(_mm_add_epi32(half, _mm_srli_si128(half, 4)));
    if (at == count) return sum;
    _mm256_zeroupper(); /* SSE code follows */
    return sum + vector_dot_portable(a + at, b + at, count - at);
}
#elif defined(__aarch64__)
#include <arm_neon.h>

static int32_t dot_neon(const int8_t *a, const int8_t *b, size_t count)
{
    int32x4_t sums = vdupq_n_s32(0);
    size_t at = 0;
    for (; at + 16 <= count; at += 16) {
        const int8x16_t x = vld1q_s8(a + at), y = vld1q_s8(b + at);
        sums = vpadalq_s16(sums, vmlal_high_s8(vmull_s8(vget_low_s8(x), vget_low_s8(y)), x, y));
    }
    return vaddvq_s32(sums) + vector_dot_portable(a + at, b + at, count - at);
}
#endif

vector_dot_kernel *vector_dot_fastest(void)
{
#ifdef __x86_64__
    return __builtin_cpu_supports("avx2") ? dot_avx2 : vector_dot_portable;
#elif defined(__aarch64__)
    return dot_neon;
#else
    return vector_dot_portable;
#endif
}
