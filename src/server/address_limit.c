/* See address_limit.h. */
#include "server/address_limit.h"

#include <stdio.h>

#include "base/check.h"
#include "io/world.h"
#include "store/partition.h"

/* A member's partition has three slabs: for its keys, for their CRDT metadata, and for its home keys. So has
 * that of a single node while it reads a member's files. */
#define MEMBER_SLABS (3 * PARTITION_COUNT)
/* The node's own, and the private ones of a backup, of the archive's merge and of DEBUG RELOAD. */
#define KEYSPACES_MAX 4
/* A slab reserves 1/256 more than it can hold for its page table, and a little under this besides. */
#define SLAB_EXTRA_BYTES (100U << 20)
/* Twice what the most shards take for forwarded values, which leaves enough for stacks, malloc's arenas and
 * the few partitions of a replica's snapshot. */
#define OTHER_BYTES (INT64_C(512) << 30)

#define REMEDY                                                                                               \
    "Remove the limit with `ulimit -v unlimited` in the shell, or LimitAS=infinity in a systemd unit"

/* No system call tells how large the address space is, so this tries. */
static unsigned count_reservable(unsigned slabs, size_t slab_bytes)
{
    void *reserved[MEMBER_SLABS];
    unsigned count = 0;
    CHECK(slabs <= MEMBER_SLABS);
    while (count < slabs && (reserved[count] = io_memory_reserve(slab_bytes)) != NULL) count++;
    for (unsigned i = 0; i < count; i++) io_memory_unreserve(reserved[i], slab_bytes);
    return count;
}

bool address_limit_check(size_t partition_bytes, bool is_member, char advice[ADDRESS_LIMIT_ADVICE_MAX])
{
    const size_t slab_bytes = partition_bytes + partition_bytes / 256 + SLAB_EXTRA_BYTES;
    const unsigned slabs = is_member ? MEMBER_SLABS : PARTITION_COUNT;
    /* The heap may grow to the machine's memory, so that memory runs out before addresses do. */
    const long long heap_bytes = io_memory_total(), limit_bytes = io_address_space();
    const long long start_bytes = (long long)slab_bytes * slabs + heap_bytes;
    const long long peak_bytes =
        (long long)slab_bytes * KEYSPACES_MAX * (long long)MEMBER_SLABS + OTHER_BYTES + heap_bytes;
    const long long peak_kb = (peak_bytes + 1023) >> 10;
    advice[0] = 0;
    if (limit_bytes < start_bytes) {
        snprintf(
            advice, ADDRESS_LIMIT_ADVICE_MAX,
            "The address space of this process is limited to %lld kB, and weft needs %lld kB: it reserves "
            "address space for each partition, which uses no memory. " REMEDY,
            limit_bytes >> 10, peak_kb);
        return false;
    }
    const unsigned reservable = count_reservable(slabs, slab_bytes);
    if (reservable < slabs) {
        snprintf(advice, ADDRESS_LIMIT_ADVICE_MAX,
                 "The kernel grants only %zu of the %zu GiB of address space that weft reserves for its "
                 "partitions. Use a kernel with virtual addresses of at least 47 bits, or set a lower memory "
                 "limit for weft's container or systemd unit, which makes it reserve less",
                 reservable * slab_bytes >> 30, slabs * slab_bytes >> 30);
        return false;
    }
    if (limit_bytes < peak_bytes)
        snprintf(
            advice, ADDRESS_LIMIT_ADVICE_MAX,
            "The address space of this process is limited to %lld kB. That is enough to start, but loading "
            "data, backups and the archive can need up to %lld kB. " REMEDY,
            limit_bytes >> 10, peak_kb);
    return true;
}
