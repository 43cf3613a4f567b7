/* Asks for a cache line that is going to be written to: this processor gets it for itself. */
#ifndef WEFT_BASE_PREFETCH_H
#define WEFT_BASE_PREFETCH_H

static inline void prefetch_to_write(const void *at)
{
#ifdef __x86_64__
    __asm__ volatile("prefetchw %0" ::"m"(*(const char *)at)); /* does nothing where it is not known */
#else
    __builtin_prefetch(at, 1);
#endif
}

#endif
