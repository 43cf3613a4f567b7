/* See copy.h. */
#include "base/copy.h"

#include <stdint.h>
#include <string.h>

#ifdef __x86_64__
#include <immintrin.h>

#define LINE_BYTES  64
#define AHEAD_BYTES 2048

__attribute__((target("avx2"))) static void copy_lines(char *to, const char *from, size_t len,
                                                       enum copy_method method)
{
    size_t at = -(uintptr_t)to % LINE_BYTES;
    memcpy(to, from, at);
    for (; at + LINE_BYTES <= len; at += LINE_BYTES) {
        const __m256i low = _mm256_loadu_si256((const __m256i_u *)(from + at));
        const __m256i high = _mm256_loadu_si256((const __m256i_u *)(from + at) + 1);
        if (method == COPY_STREAMING) {
            _mm256_stream_si256((__m256i *)(to + at), low);
            _mm256_stream_si256((__m256i *)(to + at) + 1, high);
            continue;
        }
        if (at + AHEAD_BYTES < len) __builtin_prefetch(to + at + AHEAD_BYTES, 1, 2);
        _mm256_store_si256((__m256i *)(to + at), low);
        _mm256_store_si256((__m256i *)(to + at) + 1, high);
    }
    memcpy(to + at, from + at, len - at);
    if (method == COPY_STREAMING) _mm_sfence(); /* releasing a lock does not order non-temporal stores */
}
#endif

void copy_to_cold_by(void *to, const void *from, size_t len, enum copy_method method)
{
#ifdef __x86_64__
    if (len >= COPY_STREAMED_MIN && __builtin_cpu_supports("avx2")) {
        copy_lines(to, from, len, method);
        return;
    }
#endif
    memcpy(to, from, len);
}

static enum copy_method fastest_method(void)
{
#ifdef __x86_64__
    /* On these Xeons, one core's non-temporal stores are slower than ordinary ones. */
    if (__builtin_cpu_is("skylake-avx512") || __builtin_cpu_is("cascadelake") ||
        __builtin_cpu_is("cooperlake"))
        return COPY_PREFETCHING;
#endif
    return COPY_STREAMING;
}

void copy_to_cold(void *to, const void *from, size_t len)
{
    copy_to_cold_by(to, from, len, fastest_method());
}
