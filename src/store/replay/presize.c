/* See presize.h. */
#include "store/replay/presize.h"

#define KEYS_MIN 64 /* smaller tables grow cheaply */

void presize_begin(const struct presize *presize, struct partition *partition)
{
    if (!presize->before_last) return;
    for (unsigned db = 0; db < partition->databases; db++) {
        const uint64_t a = partition_keys(presize->last, (uint8_t)db);
        const uint64_t b = partition_keys(presize->before_last, (uint8_t)db);
        const uint64_t fewer = a < b ? a : b;
        const uint64_t more = a < b ? b : a;
        /* A tenth less, so that the table ends as dense as one that has grown. */
        if (fewer >= KEYS_MIN && more - fewer <= fewer / 4)
            partition_reserve_keys(partition, (uint8_t)db, (uint32_t)(fewer - fewer / 10));
    }
}

void presize_end(struct presize *presize, struct partition *partition)
{
    for (unsigned db = 0; db < partition->databases; db++) partition_reserve_keys(partition, (uint8_t)db, 0);
    *presize = (struct presize){.last = partition, .before_last = presize->last};
}
