/* notice: a struct that one thread puts up now and then, and that any other reads as a whole, without a lock.
 *
 * It is kept as words, behind one that counts its versions and is odd while they change. All zeros at first.
 * A reader tries again until it has seen one version, so a notice is small. */
#ifndef WEFT_BASE_NOTICE_H
#define WEFT_BASE_NOTICE_H

#include <stdatomic.h>
#include <stdint.h>
#include <string.h>

#include "base/relax.h"

/* Of the array of _Atomic uint64_t that holds one of this type, whose size is a multiple of 8. */
#define NOTICE_WORDS(type) (1 + sizeof(type) / 8)

static inline void notice_write(_Atomic uint64_t *notice, const void *from, size_t bytes)
{
    uint64_t version = atomic_load_explicit(notice, memory_order_relaxed), word;
    atomic_store_explicit(notice, version + 1, memory_order_relaxed);
    for (size_t i = 0; i < bytes / 8; i++) {
        memcpy(&word, (const char *)from + 8 * i, 8);
        atomic_store_explicit(&notice[1 + i], word, memory_order_release);
    }
    atomic_store_explicit(notice, version + 2, memory_order_release);
}

static inline void notice_read(const _Atomic uint64_t *notice, void *to, size_t bytes)
{
    for (;; cpu_relax()) {
        uint64_t version = atomic_load_explicit(notice, memory_order_acquire);
        for (size_t i = 0; i < bytes / 8; i++) {
            uint64_t word = atomic_load_explicit(&notice[1 + i], memory_order_acquire);
            memcpy((char *)to + 8 * i, &word, 8);
        }
        if (version % 2 == 0 && version == atomic_load_explicit(notice, memory_order_relaxed)) return;
    }
}

#endif
