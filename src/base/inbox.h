/* inbox: letters for one thread from any other, without a lock: a stack that all push to (Treiber, 1986)
 * and its owner empties in one go, so that no letter comes back while somebody compares with it.
 *
 * Letters stand in their senders' structs: pushing cannot fail, and a bound is the sender's business. All
 * that was written before a push is seen by who takes the letter. Tests: test/unit/base/inbox_test.c. */
#ifndef WEFT_BASE_INBOX_H
#define WEFT_BASE_INBOX_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct letter {
    struct letter *next;
    uint8_t kind; /* its users' business */
};

struct inbox {
    _Atomic(struct letter *) newest;
};

static inline void inbox_push(struct inbox *inbox, struct letter *letter)
{
    letter->next = atomic_load_explicit(&inbox->newest, memory_order_relaxed);
    while (!atomic_compare_exchange_weak_explicit(&inbox->newest, &letter->next, letter, memory_order_release,
                                                  memory_order_relaxed)) {
    }
}

static inline bool inbox_is_empty(const struct inbox *inbox)
{
    return !atomic_load_explicit(&inbox->newest, memory_order_relaxed);
}

/* All of them, the oldest first. */
static inline struct letter *inbox_take(struct inbox *inbox)
{
    struct letter *newest = atomic_exchange_explicit(&inbox->newest, NULL, memory_order_acquire);
    struct letter *oldest = NULL;
    for (struct letter *next; newest; newest = next) {
        next = newest->next;
        newest->next = oldest;
        oldest = newest;
    }
    return oldest;
}

#endif
