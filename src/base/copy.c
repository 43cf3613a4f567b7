/* See copy.h. */
#include "base/copy.h"

#include <stdint.h>
#include <string.h>

#ifdef __x86_64__
#include <immintrin.h>

#define LINE_BYTES 64

__attribute__((target("avx2"))) static void stream(char *to, const char *from, size_t len)
{
    size_t at = -(uintptr_t)to % LINE_BYTES;
    memcpy(to, from, at);
    for (; at + LINE_BYTES <= len; at += LINE_BYTES) {
        const __m256i low = _mm256_loadu_si256((const __m256i_u *)(from + at));
        const __m256i high = _mm256_loadu_si256((const __m256i_u *)(from + at) + 1);
        _mm256_stream_si256((__m256i *)(to + at), low);
        _mm256_stream_si256((__m256i *)(to + at) + 1, high);
    }
    memcpy(to + at, from + at, len - at);
    _mm_sfence(); /* releasing a lock does not order non-temporal stores */
}
#endif

void copy_to_cold(void *to, const void *from, size_t len)
{
#ifdef __x86_64__
    if (len >= COPY_STREAMED_MIN && __builtin_cpu_supports("avx2")) {
        stream(to, from, len);
        return;
    }
#endif
    memcpy(to, from, len);
}
