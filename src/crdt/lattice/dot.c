/* The table of origins. See dot.h. */
#include "crdt/lattice/dot.h"

#include "base/relax.h"

enum { IS_KNOWN = 1, IS_KEPT = 2, IS_RECYCLED = 4 };

/* Readers take the lock too. It is no part of the table's contents. */
static void lock(const struct origins *origins)
{
    while (atomic_flag_test_and_set_explicit((atomic_flag *)&origins->is_locked, memory_order_acquire))
        cpu_relax();
}

static void unlock(const struct origins *origins)
{
    atomic_flag_clear_explicit((atomic_flag *)&origins->is_locked, memory_order_release);
}

static uint16_t find(const struct origins *origins, uint64_t id)
{
    uint32_t alias = origins_last_alias(origins);
    while (alias > 0 && origins->ids[alias] != id) alias--;
    return (uint16_t)alias;
}

/* The lowest free alias keeps vectors short. */
static uint16_t add(struct origins *origins, uint64_t id)
{
    const uint32_t last = origins_last_alias(origins);
    uint32_t alias = 1;
    while (alias <= last && origins->flags[alias] & IS_KNOWN) alias++;
    if (alias == ORIGINS_MAX) return 0;
    __atomic_store_n(&origins->ids[alias], id, __ATOMIC_RELEASE);
    if (alias <= last)
        origins->flags[alias] = IS_RECYCLED;
    else
        atomic_store_explicit(&origins->last_alias, alias, memory_order_release);
    return (uint16_t)alias;
}

static uint16_t take(struct origins *origins, uint64_t id, uint8_t flags)
{
    lock(origins);
    uint16_t alias = find(origins, id);
    if (!alias) alias = add(origins, id);
    const uint8_t added = alias ? flags & ~origins->flags[alias] : 0;
    if (added) {
        origins->flags[alias] |= added;
        origins->versions[alias] = atomic_fetch_add(&origins->version, 1) + 1;
    }
    if (added & IS_KNOWN) atomic_fetch_add(&origins->known, 1);
    if (added & IS_KEPT) atomic_fetch_add(&origins->kept, 1);
    unlock(origins);
    return alias;
}

uint16_t origins_intern(struct origins *origins, uint64_t id)
{
    return take(origins, id, IS_KNOWN | IS_KEPT);
}

uint16_t origins_meet(struct origins *origins, uint64_t id)
{
    return take(origins, id, IS_KNOWN);
}

void origins_release(struct origins *origins, uint16_t alias)
{
    lock(origins);
    if ((origins->flags[alias] & (IS_KNOWN | IS_KEPT)) == IS_KNOWN) {
        origins->flags[alias] &= (uint8_t)~IS_KNOWN;
        atomic_fetch_sub(&origins->known, 1);
    }
    unlock(origins);
}

bool origins_next_changed(const struct origins *origins, uint32_t since, struct origin_entry *entry)
{
    lock(origins);
    const uint32_t last = origins_last_alias(origins);
    uint32_t alias = entry->alias + 1U;
    while (alias <= last && !(origins->versions[alias] > since && origins->flags[alias] & IS_KNOWN)) alias++;
    if (alias <= last)
        *entry = (struct origin_entry){.id = origins->ids[alias],
                                       .alias = (uint16_t)alias,
                                       .is_kept = origins->flags[alias] & IS_KEPT,
                                       .is_recycled = origins->flags[alias] & IS_RECYCLED};
    unlock(origins);
    return alias <= last;
}

bool origins_is_kept(const struct origins *origins, uint16_t alias)
{
    lock(origins);
    const bool is_kept = origins->flags[alias] & IS_KEPT;
    unlock(origins);
    return is_kept;
}
